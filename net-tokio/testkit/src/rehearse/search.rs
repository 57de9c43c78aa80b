//! The search for violations: executes runs, possibly in parallel, until a limit is reached.

use std::collections::{BTreeSet, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;
use verdict_server::lifecycle::Phase;

use super::fault_points::points;
use super::messages;
use super::plan::Plan;
use super::run::{Outcome, Ran, RunError, run};
use super::schedule::Schedule;
use super::violation::{Finding, Kinds, kind};
use crate::fault_injection::Fault;

/// The default timeout of the run without faults.
const FIRST_RUN: Duration = Duration::from_secs(600);
/// By default, a run counts as hung after this time plus `HANG_TIMES` times the duration of the run
/// without faults.
const HANG: Duration = Duration::from_secs(60);
const HANG_TIMES: u32 = 5;
/// The maximum number of faults in a random schedule.
const FAULTS_MAX: usize = 4;
/// The number of runs of a schedule that measure how reliably it reproduces a violation.
pub(super) const TRIES: u32 = 3;

/// A search for exactly-once violations in a program.
pub struct Rehearsal {
    /// The program and the check to apply to each run.
    pub plan: Arc<Plan>,
    /// Ends the search early.
    pub stop: watch::Receiver<Phase>,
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
    pub findings_max: usize,
    /// The callback that receives progress lines.
    pub tell: fn(&str),
}

/// The result of a rehearsal.
#[derive(Default)]
pub struct Report {
    /// The number of completed runs.
    pub runs: u64,
    /// The number of runs in which at least one fault did not fire.
    pub unstruck: u64,
    /// The violations that were found.
    pub findings: Vec<Finding>,
    /// Whether the search was interrupted.
    pub is_stopped: bool,
    /// The error that ended the search early, if any.
    pub error: Option<RunError>,
}

/// The parameters of later runs that are derived from the run without faults.
pub(super) struct Baseline {
    hang: Duration,
    groups: BTreeSet<String>,
    points: Vec<Fault>,
}

impl Rehearsal {
    /// Searches until the limit on time, runs or violations is reached.
    pub async fn rehearse(&self) -> Result<Report, RunError> {
        let mut report = Report { runs: 1, ..Report::default() };
        let first = self.first().await?;
        if let Err(finding) = first {
            report.findings.push(finding);
            return Ok(report);
        }
        let Ok(baseline) = first else { return Ok(report) };
        let baseline = Arc::new(baseline);
        let began = Instant::now();
        let mut waiting: VecDeque<Fault> = baseline.points.clone().into();
        let mut random = fastrand::Rng::with_seed(self.seed);
        let mut known = Kinds::new();
        let mut under_way = JoinSet::new();
        loop {
            let is_over = began.elapsed() >= self.time || self.is_stopped();
            let is_done = report.findings.len() >= self.findings_max || baseline.points.is_empty();
            while !is_over && !is_done && report.runs < self.runs && under_way.len() < self.jobs {
                report.runs += 1;
                let faults = match waiting.pop_front() {
                    Some(fault) => vec![fault],
                    None => drawn(&baseline.points, &mut random),
                };
                under_way.spawn(self.attempt(Schedule::of(faults), Arc::clone(&baseline)));
            }
            let Some(done) = under_way.join_next().await else { break };
            let (schedule, ran) = match done {
                Ok((schedule, Ok(ran))) => (schedule, ran),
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
            report.unstruck += u64::from(!ran.struck);
            self.say(&report, &schedule, &ran);
            if ran.outcome != Outcome::Fine && known.insert(kind(&ran.outcome, &schedule)) {
                let finding = self.settle(schedule, ran, &baseline, &mut known).await;
                report.findings.extend(finding);
            }
        }
        report.is_stopped = self.is_stopped();
        Ok(report)
    }

    /// Performs the run without faults, which must pass.
    async fn first(&self) -> Result<Result<Baseline, Finding>, RunError> {
        let none = (self.plan.hang.unwrap_or(FIRST_RUN), &BTreeSet::new());
        let ran = run(&self.plan, &Schedule::default(), none, &self.stop).await?;
        (self.tell)(&format!("run without faults: {:.1} s", ran.took.as_secs_f64()));
        if ran.outcome != Outcome::Fine {
            let what = messages::finding(&ran.outcome, &Schedule::default());
            let what = format!("the run without faults failed: {what}\n{}", ran.last_words);
            return Ok(Err(Finding { outcome: ran.outcome, what, file: PathBuf::new() }));
        }
        let hang = self.plan.hang.unwrap_or(HANG + ran.took * HANG_TIMES);
        let points = points(&ran.events);
        (self.tell)(&format!("{} fault points to try", points.len()));
        Ok(Ok(Baseline { hang, groups: ran.offsets.into_keys().collect(), points }))
    }

    /// Runs one schedule several times and reports how often it reproduces a violation.
    pub async fn replay(&self, schedule: &Schedule) -> Result<Report, RunError> {
        let mut report = Report { runs: 1, ..Report::default() };
        let baseline = match self.first().await? {
            Ok(baseline) => Arc::new(baseline),
            Err(finding) => {
                report.findings.push(finding);
                return Ok(report);
            }
        };
        let tries = self.runs.min(u64::from(TRIES));
        let mut found = Vec::new();
        for _ in 0..tries {
            let (schedule, ran) = self.attempt(schedule.clone(), Arc::clone(&baseline)).await;
            let ran = match ran {
                Err(RunError::Stopped) => break,
                ran => ran?,
            };
            report.runs += 1;
            report.unstruck += u64::from(!ran.struck);
            self.say(&report, &schedule, &ran);
            found.extend(Some(ran.outcome).filter(|outcome| *outcome != Outcome::Fine));
        }
        report.is_stopped = self.is_stopped();
        let came = found.len();
        report.findings.extend(found.into_iter().next().map(|outcome| {
            let what = messages::finding(&outcome, schedule);
            let what = format!("{what} (in {came} of {} runs)", report.runs - 1);
            Finding { outcome, what, file: PathBuf::new() }
        }));
        Ok(report)
    }

    pub(super) fn attempt(
        &self,
        schedule: Schedule,
        baseline: Arc<Baseline>,
    ) -> impl Future<Output = (Schedule, Result<Ran, RunError>)> + Send + 'static {
        let (plan, stop) = (Arc::clone(&self.plan), self.stop.clone());
        async move {
            let ran = run(&plan, &schedule, (baseline.hang, &baseline.groups), &stop).await;
            (schedule, ran)
        }
    }

    fn say(&self, report: &Report, schedule: &Schedule, ran: &Ran) {
        let why: Vec<String> = schedule.faults.iter().map(messages::fault).collect();
        let came = match (&ran.outcome, ran.struck) {
            (Outcome::Fine, true) => "ok".to_owned(),
            (Outcome::Fine, false) => "ok, but not all faults fired".to_owned(),
            (outcome, _) => {
                format!("VIOLATION: {}", messages::finding(outcome, &Schedule::default()))
            }
        };
        let (runs, seconds) = (report.runs, ran.took.as_secs_f64());
        (self.tell)(&format!("{runs:>4}  {}: {came} ({seconds:.1} s)", why.join(", then ")));
    }

    fn is_stopped(&self) -> bool {
        *self.stop.borrow() != Phase::Run
    }
}

/// Returns a random combination of faults.
fn drawn(points: &[Fault], random: &mut fastrand::Rng) -> Vec<Fault> {
    let count = random.usize(2..=FAULTS_MAX);
    (0..count).filter_map(|_| random.choice(points).cloned()).collect()
}
