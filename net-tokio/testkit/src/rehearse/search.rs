//! The search for violations: executes runs, possibly in parallel, until a limit is reached.

use std::collections::{BTreeSet, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;
use verdict_server::lifecycle::LifecycleState;

use super::descriptions;
use super::fault_points::points;
use super::plan::RehearsalPlan;
use super::run::{RunError, RunOutcome, RunResult, run};
use super::schedule::Schedule;
use super::violation::{RehearsalViolation, ViolationSignatures, signature};
use crate::fault_injection::Fault;

/// The default timeout of the run without faults.
const BASELINE_TIMEOUT: Duration = Duration::from_secs(600);
/// By default, a run counts as hung after this time plus `HANG_TIMEOUT_FACTOR` times the duration of the run
/// without faults.
const HANG_TIMEOUT_BASE: Duration = Duration::from_secs(60);
const HANG_TIMEOUT_FACTOR: u32 = 5;
/// The maximum number of faults in a random schedule.
const FAULTS_MAX: usize = 4;
/// The number of runs of a schedule that measure how reliably it reproduces a violation.
pub(super) const REPRODUCTION_RUNS: u32 = 3;

/// A search for exactly-once violations in a program.
pub struct Rehearsal {
    /// The program and the check to apply to each run.
    pub plan: Arc<RehearsalPlan>,
    /// Ends the search early.
    pub stop: watch::Receiver<LifecycleState>,
    /// The maximum number of runs, including the run without faults.
    pub runs: u64,
    /// The time limit of the search.
    pub time: Duration,
    /// The number of parallel runs.
    pub jobs: usize,
    /// The directory in which violations are saved.
    pub save: PathBuf,
    /// The seed for random fault combinations.
    pub seed: u64,
    /// The number of violations after which the search ends.
    pub violations_max: usize,
    /// The callback that receives progress lines.
    pub on_progress: fn(&str),
}

/// The result of a rehearsal.
#[derive(Default)]
pub struct RehearsalReport {
    /// The number of completed runs.
    pub runs: u64,
    /// The number of runs in which at least one fault did not fire.
    pub unstruck: u64,
    /// The violations that were found.
    pub findings: Vec<RehearsalViolation>,
    /// Whether the search was interrupted.
    pub is_stopped: bool,
    /// The error that ended the search early, if any.
    pub error: Option<RunError>,
}

/// The parameters of later runs that are derived from the run without faults.
pub(super) struct Baseline {
    hang_timeout: Duration,
    groups: BTreeSet<String>,
    points: Vec<Fault>,
}

impl Rehearsal {
    /// Searches until the limit on time, runs or violations is reached.
    pub async fn rehearse(&self) -> Result<RehearsalReport, RunError> {
        let mut report = RehearsalReport { runs: 1, ..RehearsalReport::default() };
        let first = self.run_baseline().await?;
        if let Err(violation) = first {
            report.findings.push(violation);
            return Ok(report);
        }
        let Ok(baseline) = first else { return Ok(report) };
        let baseline = Arc::new(baseline);
        let started = Instant::now();
        let mut untried: VecDeque<Fault> = baseline.points.clone().into();
        let mut random = fastrand::Rng::with_seed(self.seed);
        let mut known = ViolationSignatures::new();
        let mut in_flight = JoinSet::new();
        loop {
            let is_over = started.elapsed() >= self.time || self.is_stopped();
            let is_done =
                report.findings.len() >= self.violations_max || baseline.points.is_empty();
            while !is_over && !is_done && report.runs < self.runs && in_flight.len() < self.jobs {
                report.runs += 1;
                let faults = match untried.pop_front() {
                    Some(fault) => vec![fault],
                    None => random_faults(&baseline.points, &mut random),
                };
                in_flight.spawn(self.attempt(Schedule::of(faults), Arc::clone(&baseline)));
            }
            let Some(done) = in_flight.join_next().await else { break };
            let (schedule, result) = match done {
                Ok((schedule, Ok(result))) => (schedule, result),
                Ok((_, Err(RunError::Stopped))) => continue,
                // Still report the violations found so far.
                Ok((_, Err(error))) => {
                    report.error = Some(error);
                    break;
                }
                Err(panic) => {
                    report.error = Some(RunError::Broker(panic.to_string()));
                    break;
                }
            };
            report.unstruck += u64::from(!result.all_fired);
            self.report_progress(&report, &schedule, &result);
            if result.outcome != RunOutcome::Passed
                && known.insert(signature(&result.outcome, &schedule))
            {
                let violation = self.shrink_and_save(schedule, result, &baseline, &mut known).await;
                report.findings.extend(violation);
            }
        }
        report.is_stopped = self.is_stopped();
        Ok(report)
    }

    /// Performs the run without faults, which must pass.
    async fn run_baseline(&self) -> Result<Result<Baseline, RehearsalViolation>, RunError> {
        let hang_timeout = self.plan.hang_timeout.unwrap_or(BASELINE_TIMEOUT);
        let result =
            run(&self.plan, &Schedule::default(), hang_timeout, &BTreeSet::new(), &self.stop)
                .await?;
        (self.on_progress)(&format!("run without faults: {:.1} s", result.duration.as_secs_f64()));
        if result.outcome != RunOutcome::Passed {
            let description = descriptions::describe_outcome(&result.outcome, &Schedule::default());
            let description = format!(
                "the run without faults failed: {description}\n{}",
                result.read_output_tail
            );
            return Ok(Err(RehearsalViolation {
                outcome: result.outcome,
                description,
                file: PathBuf::new(),
            }));
        }
        let hang_timeout = self
            .plan
            .hang_timeout
            .unwrap_or(HANG_TIMEOUT_BASE + result.duration * HANG_TIMEOUT_FACTOR);
        let points = points(&result.events);
        (self.on_progress)(&format!("{} fault points to try", points.len()));
        Ok(Ok(Baseline { hang_timeout, groups: result.offsets.into_keys().collect(), points }))
    }

    /// Runs one schedule several times and reports how often it reproduces a violation.
    pub async fn replay(&self, schedule: &Schedule) -> Result<RehearsalReport, RunError> {
        let mut report = RehearsalReport { runs: 1, ..RehearsalReport::default() };
        let baseline = match self.run_baseline().await? {
            Ok(baseline) => Arc::new(baseline),
            Err(violation) => {
                report.findings.push(violation);
                return Ok(report);
            }
        };
        let tries = self.runs.min(u64::from(REPRODUCTION_RUNS));
        let mut found = Vec::new();
        for _ in 0..tries {
            let (schedule, result) = self.attempt(schedule.clone(), Arc::clone(&baseline)).await;
            let result = match result {
                Err(RunError::Stopped) => break,
                result => result?,
            };
            report.runs += 1;
            report.unstruck += u64::from(!result.all_fired);
            self.report_progress(&report, &schedule, &result);
            found.extend(Some(result.outcome).filter(|outcome| *outcome != RunOutcome::Passed));
        }
        report.is_stopped = self.is_stopped();
        let status = found.len();
        report.findings.extend(found.into_iter().next().map(|outcome| {
            let description = descriptions::describe_outcome(&outcome, schedule);
            let description = format!("{description} (in {status} of {} runs)", report.runs - 1);
            RehearsalViolation { outcome, description, file: PathBuf::new() }
        }));
        Ok(report)
    }

    pub(super) fn attempt(
        &self,
        schedule: Schedule,
        baseline: Arc<Baseline>,
    ) -> impl Future<Output = (Schedule, Result<RunResult, RunError>)> + Send + 'static {
        let (plan, stop) = (Arc::clone(&self.plan), self.stop.clone());
        async move {
            let result =
                run(&plan, &schedule, baseline.hang_timeout, &baseline.groups, &stop).await;
            (schedule, result)
        }
    }

    fn report_progress(&self, report: &RehearsalReport, schedule: &Schedule, result: &RunResult) {
        let faults: Vec<String> =
            schedule.faults.iter().map(descriptions::describe_fault).collect();
        let status = match (&result.outcome, result.all_fired) {
            (RunOutcome::Passed, true) => "ok".to_owned(),
            (RunOutcome::Passed, false) => "ok, but not all faults fired".to_owned(),
            (outcome, _) => {
                format!(
                    "VIOLATION: {}",
                    descriptions::describe_outcome(outcome, &Schedule::default())
                )
            }
        };
        let (runs, seconds) = (report.runs, result.duration.as_secs_f64());
        (self.on_progress)(&format!(
            "{runs:>4}  {}: {status} ({seconds:.1} s)",
            faults.join(", then ")
        ));
    }

    fn is_stopped(&self) -> bool {
        *self.stop.borrow() != LifecycleState::Run
    }
}

/// Returns a random combination of faults.
fn random_faults(points: &[Fault], random: &mut fastrand::Rng) -> Vec<Fault> {
    let count = random.usize(2..=FAULTS_MAX);
    (0..count).filter_map(|_| random.choice(points).cloned()).collect()
}
