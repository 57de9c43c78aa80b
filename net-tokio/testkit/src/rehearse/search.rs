//! The search for violations: executes runs, possibly in parallel, until a limit is reached.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use verdict_server::lifecycle::{LifecycleState, reached};

use super::action::kind_of;
use super::baseline::Baseline;
use super::descriptions::{describe_faults, describe_outcome};
use super::diagnosis::{Cause, Diagnosis, diagnose};
use super::error::RunError;
use super::exits::exits;
use super::fault_points::{is_slow, kinds_without_points};
use super::outcome::{RunOutcome, RunResult};
use super::pass::{Pass, Point};
use super::placement::RoleHistory;
use super::plan::RehearsalPlan;
use super::redaction::Redactor;
use super::report::{RehearsalReport, RunRecord, RunStatus};
use super::run::run;
use super::run::run_first;
use super::schedule::Schedule;
use super::violation::Violation;
use crate::exactly_once_check::summarize;
use crate::fault_injection::Fault;

/// The maximum number of faults in a random schedule.
const FAULTS_MAX: usize = 4;
/// The number of runs of a schedule that measure how reliably it reproduces a violation.
const REPRODUCTION_RUNS: u32 = 3;
/// The longest time without a line of progress is twice this.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
const USUAL_CLIENT_TIMEOUT_S: f64 = 45.0;

/// A search for violations in a program.
pub struct Rehearsal {
    /// The program and the check to apply to each run.
    pub plan: Arc<RehearsalPlan>,
    /// Ends the search early.
    pub stop: watch::Receiver<LifecycleState>,
    /// The maximum number of runs, including those without faults. With this limit or the next,
    /// the search continues with random combinations after one pass over the fault points.
    pub runs: Option<u64>,
    /// The time limit.
    pub time: Option<Duration>,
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

/// The state of a search. It may be cancelled at any await, so the report is always complete.
struct Search<'a> {
    rehearsal: &'a Rehearsal,
    report: &'a mut RehearsalReport,
    has_printed: &'a AtomicBool,
    redactor: Redactor,
    started: Instant,
}

/// A run with faults.
struct FinishedRun<'a> {
    plan: &'a RehearsalPlan,
    faults: &'a [Fault],
    result: &'a RunResult,
    baseline: &'a Baseline,
}

impl Rehearsal {
    /// Tries the fault points, or only the given schedule.
    pub async fn rehearse(&self, replayed: Option<&Schedule>) -> RehearsalReport {
        let mut report = RehearsalReport::default();
        let has_printed = AtomicBool::new(false);
        let started = Instant::now();
        let search = Search {
            rehearsal: self,
            report: &mut report,
            has_printed: &has_printed,
            redactor: self.plan.redactor(),
            started,
        };
        let show_progress = async {
            loop {
                sleep(PROGRESS_INTERVAL).await;
                let was_silent = !has_printed.swap(false, Ordering::Relaxed);
                if was_silent {
                    (self.on_progress)(&format!(
                        "      still running after {} s",
                        started.elapsed().as_secs()
                    ));
                }
            }
        };
        let mut stop = self.stop.clone();
        let (error, is_stopped) = tokio::select! {
            biased;
            () = reached(&mut stop, LifecycleState::Stop) => (None, true),
            () = sleep(self.time.unwrap_or(Duration::MAX)) => (None, false),
            result = search.run(replayed) => (result.err(), false),
            () = show_progress => (None, false),
        };
        report.error = error.map(|error| error.redacted(&self.plan.redactor()));
        report.is_stopped = is_stopped;
        if report.error.is_none() && report.violations.is_empty() {
            report.error = self.reason_for_no_test(&report).map(RunError::NothingTested);
        }
        report
    }

    fn reason_for_no_test(&self, report: &RehearsalReport) -> Option<&'static str> {
        let mut with_faults = report.runs.iter().filter(|run| !run.faults.is_empty()).peekable();
        if with_faults.peek().is_some() {
            let has_tested = with_faults.any(|run| run.status == RunStatus::Passed);
            return if has_tested { None } else { Some("none of the faults had an effect") };
        }
        if report.is_stopped {
            return Some("the rehearsal was interrupted first");
        }
        if self.runs.is_some_and(|runs| runs <= report.runs.len() as u64) {
            // The user's limit allows only the runs without faults.
            return None;
        }
        if report.points == 0 && !report.runs.is_empty() && self.time.is_none() {
            return Some("the run without faults has no fault points");
        }
        Some("the time limit expired first")
    }
}

impl Search<'_> {
    fn print(&self, line: &str) {
        self.has_printed.store(true, Ordering::Relaxed);
        (self.rehearsal.on_progress)(&self.redactor.line(line));
    }

    async fn run(mut self, replayed: Option<&Schedule>) -> Result<(), RunError> {
        let Some((baseline, first)) = self.run_baseline().await? else { return Ok(()) };
        if let Some(schedule) = replayed {
            return self.replay(&schedule.faults, &baseline).await;
        }
        let mut pass = Pass::of(&self.rehearsal.plan, &first);
        if self.rehearsal.plan.brokers() == 1 {
            self.report.lack_of_cluster = self.add_moves(&mut pass, &baseline).await.err();
        }
        self.report.omitted = pass.omitted;
        self.try_points(pass.points, Arc::new(baseline)).await
    }

    /// Adds the points of a cluster to a pass on one broker, or returns the reason why it gets none.
    async fn add_moves(&mut self, pass: &mut Pass, baseline: &Baseline) -> Result<(), String> {
        let own = &self.rehearsal.plan;
        let Some(plan) = own.for_moves().map(Arc::new) else {
            let option =
                if own.has_fixed_port() { "a free port or --brokers 3" } else { "--brokers 3" };
            return Err(format!("they need a cluster ({option})"));
        };
        if !self.may_start(0) || Pass::skips_all_moves(&plan) {
            return Err("the options leave them out".to_owned());
        }
        let result = run(&plan, &[], baseline).await;
        let result =
            result.map_err(|error| self.redactor.line(&format!("on a cluster, {error}")))?;
        let is_wrong = match &result.outcome {
            RunOutcome::Passed => false,
            RunOutcome::CheckFailed(..) => true,
            RunOutcome::Violated(_) if !plan.expectation.compares_contents() => true,
            // The service may reach only one address, or its output may depend on the order of its input.
            other => {
                let problem = self.redactor.line(&describe_outcome(other));
                return Err(format!("without faults on a cluster (--brokers 3), {problem}"));
            }
        };
        if is_wrong {
            self.record_baseline(&plan, &result);
            let violation = self.report.violations.last_mut().expect("the run has failed");
            violation.save(&plan, &self.rehearsal.save, &result);
            return Err("the run without faults failed on a cluster".to_owned());
        }
        // It is not among the runs, so that --runs reaches the same points with and without a cluster.
        self.print_baseline(&plan, &result);
        pass.add_moves(&plan, &result);
        Ok(())
    }

    fn may_start(&self, in_flight: usize) -> bool {
        self.rehearsal.runs.is_none_or(|runs| ((self.report.runs.len() + in_flight) as u64) < runs)
    }

    /// Performs the runs without faults. Returns `None` if the program fails in them.
    async fn run_baseline(&mut self) -> Result<Option<(Baseline, RunResult)>, RunError> {
        let plan = &*self.rehearsal.plan;
        let first = run_first(plan, &mut self.report.first_run_log).await;
        self.report.first_run_log = None;
        let first = first?;
        if first.traffic.has_started_at_end(&plan.preloaded_topics()) {
            self.print("warning: the program skips input records, which are therefore not tested");
        } else if !first.traffic.preset_topics.is_empty() {
            self.print("the program skipped its input, as with auto.offset.reset=latest, so its groups start with a committed offset of 0");
        }
        self.record_baseline(plan, &first);
        if first.outcome != RunOutcome::Passed {
            return Ok(None);
        }
        for dependency in plan.dependencies() {
            let name = dependency.name;
            if first.traffic.exchanges.iter().all(|it| it.dependency != name) {
                let advice = plan.advice_for_address(&name);
                return Err(RunError::NothingToCheck(format!(
                    "the service sent nothing to dependency {name}; {advice}"
                )));
            }
        }
        let baseline = Baseline::of(plan, &first);
        let is_reference = plan.expectation.compares_contents()
            || (plan.check.from.is_empty() && !plan.check.to.is_empty());
        // Later runs are compared with the first, so its output must be reproducible.
        if is_reference && self.may_start(0) {
            let second = run(plan, &[], &baseline).await?;
            if let RunOutcome::Violated(mismatches) = &second.outcome {
                return Err(RunError::Nondeterministic(summarize(mismatches)));
            }
            self.record_baseline(plan, &second);
            if second.outcome != RunOutcome::Passed {
                return Ok(None);
            }
        }
        Ok(Some((baseline, first)))
    }

    fn print_baseline(&mut self, plan: &RehearsalPlan, result: &RunResult) {
        let seconds = result.duration.as_secs_f64();
        match plan.brokers() {
            1 => self.print(&format!("run without faults: {seconds:.1} s")),
            brokers => {
                self.print(&format!("run without faults on {brokers} brokers: {seconds:.1} s"));
            }
        }
        self.report.roles = RoleHistory::of(&result.events, |role| self.redactor.line(role));
    }

    fn record_baseline(&mut self, plan: &RehearsalPlan, result: &RunResult) {
        self.print_baseline(plan, result);
        let mut status = RunStatus::Passed;
        if result.outcome != RunOutcome::Passed {
            status = RunStatus::Failed(self.report.violations.len());
            self.report.violations.push(Violation::new(plan, &[], result));
        }
        self.report.runs.push(RunRecord {
            faults: Vec::new(),
            status,
            duration: result.duration,
            brokers: plan.brokers(),
            exits: Vec::new(),
            diagnosis: Diagnosis::default(),
        });
    }

    async fn replay(&mut self, faults: &[Fault], baseline: &Baseline) -> Result<(), RunError> {
        let plan = &*self.rehearsal.plan;
        let mut failed = 0;
        for tried in 1..=REPRODUCTION_RUNS {
            if !self.may_start(0) {
                break;
            }
            let result = run(plan, faults, baseline).await?;
            if result.outcome != RunOutcome::Passed {
                failed += 1;
                if self.report.violations.is_empty() {
                    self.report.violations.push(Violation::new(plan, faults, &result));
                }
            }
            self.record(&FinishedRun { plan, faults, result: &result, baseline }, 0, "");
            if let Some(violation) = self.report.violations.first_mut() {
                violation.reproduced = failed;
                violation.attempts = tried;
            }
        }
        Ok(())
    }

    async fn try_points(
        &mut self,
        points: Vec<Point>,
        baseline: Arc<Baseline>,
    ) -> Result<(), RunError> {
        let rehearsal = self.rehearsal;
        self.report.points = points.len();
        self.report.untried = points.len();
        let faults: Vec<Fault> = points.iter().map(|point| point.fault.clone()).collect();
        self.report.kinds_without_points =
            kinds_without_points(&faults, &rehearsal.plan.skipped_kinds);
        self.print(&format!("{} fault points to try", points.len()));
        let has_limit = rehearsal.runs.is_some() || rehearsal.time.is_some();
        // Random combinations never run out, so only a search with a limit tries them.
        let mut combined = Vec::new();
        if has_limit {
            combined.extend(points.iter().filter(|point| !is_slow(&point.fault)).cloned());
        }
        let mut slow_points = faults.iter().filter(|fault| is_slow(fault)).count();
        let mut untried = VecDeque::from(points);
        let mut random = fastrand::Rng::with_seed(rehearsal.seed);
        let mut in_flight = JoinSet::new();
        while self.report.violations.len() < rehearsal.violations_max {
            while in_flight.len() < rehearsal.jobs && self.may_start(in_flight.len()) {
                let next = untried.pop_front().map(|point| (point.plan, vec![point.fault]));
                let Some((plan, faults)) = next.or_else(|| random_faults(&combined, &mut random))
                else {
                    break;
                };
                let baseline = Arc::clone(&baseline);
                in_flight.spawn(async move {
                    run(&plan, &faults, &baseline).await.map(|result| (plan, faults, result))
                });
            }
            let Some(done) = in_flight.join_next().await else { break };
            let (plan, faults, result) =
                done.map_err(|panic| RunError::Broker(panic.to_string()))??;
            // A random combination has at least two faults.
            if faults.len() == 1 {
                self.report.untried -= 1;
            }
            if faults.iter().any(is_slow) {
                slow_points -= 1;
            }
            let estimate = self.estimate(slow_points);
            let finished =
                FinishedRun { plan: &plan, faults: &faults, result: &result, baseline: &baseline };
            if result.outcome == RunOutcome::Passed {
                self.record(&finished, 0, &estimate);
                continue;
            }
            if let (RunOutcome::Hung(_), [hung]) = (&result.outcome, &*faults) {
                // The other faults of this kind probably take as long, so they are tried last.
                untried.make_contiguous().sort_by_key(|it| kind_of(&it.fault) == kind_of(hung));
            }
            let is_new = self.record_violation(&finished, &estimate);
            if is_new {
                if self.report.violations.len() == rehearsal.violations_max {
                    in_flight.shutdown().await;
                }
                self.shrink_and_save(&plan, result, &baseline).await?;
            }
        }
        Ok(())
    }

    /// Adds a failed run to the report. Returns whether no earlier violation has the same cause.
    fn record_violation(&mut self, run: &FinishedRun<'_>, estimate: &str) -> bool {
        let violation = Violation::new(run.plan, run.faults, run.result);
        let known =
            self.report.violations.iter().position(|known| known.has_same_cause(&violation));
        self.record(run, known.unwrap_or(self.report.violations.len()), estimate);
        match known {
            Some(index) => {
                let description = self.redactor.line(&describe_faults(run.faults));
                self.report.violations[index].other_faults.push(description);
            }
            None => self.report.violations.push(violation),
        }
        known.is_none()
    }

    /// Removes the faults that the newest violation does not need, and measures how often it reproduces.
    async fn shrink_and_save(
        &mut self,
        plan: &RehearsalPlan,
        mut result: RunResult,
        baseline: &Baseline,
    ) -> Result<(), RunError> {
        let Rehearsal { save, jobs, .. } = self.rehearsal;
        let violation =
            self.report.violations.last_mut().expect("the caller has added a violation");
        violation.save(plan, save, &result);
        // Each repetition would wait for the timeout again, instead of trying other faults.
        if matches!(result.outcome, RunOutcome::Hung(_)) && self.report.untried > 0 {
            return Ok(());
        }
        let mut at = 0;
        while violation.faults.len() > 1 && at < violation.faults.len() {
            let mut faults = violation.faults.clone();
            faults.remove(at);
            let rerun = run(plan, &faults, baseline).await?;
            if rerun.outcome.kind() == result.outcome.kind() {
                *violation = Violation {
                    file: violation.file.take(),
                    ..Violation::new(plan, &faults, &rerun)
                };
                result = rerun;
                violation.save(plan, save, &result);
            } else {
                at += 1;
            }
        }
        while violation.attempts < REPRODUCTION_RUNS {
            let count = (*jobs).min((REPRODUCTION_RUNS - violation.attempts) as usize);
            let reruns = join_all((0..count).map(|_| run(plan, &violation.faults, baseline))).await;
            for rerun in reruns {
                if rerun?.outcome.kind() == result.outcome.kind() {
                    violation.reproduced += 1;
                }
                violation.attempts += 1;
            }
        }
        violation.save(plan, save, &result);
        Ok(())
    }

    /// Adds a run to the report and prints it. If it failed, it showed the violation with this index.
    fn record(&mut self, run: &FinishedRun<'_>, violation: usize, estimate: &str) {
        let FinishedRun { plan, faults, result, baseline } = *run;
        let mut exits = exits(&result.process_events);
        let is_pass = result.outcome == RunOutcome::Passed && result.lack_of_effect.is_none();
        if !is_pass || exits.len() <= baseline.exits {
            exits.clear();
        }
        // A client can also block for a long time without failing.
        let may_have_stalled = is_pass && plan.brokers() > 1;
        let mut diagnosis = Diagnosis::default();
        if may_have_stalled || !exits.is_empty() {
            diagnosis = diagnose(plan, faults, result);
        }
        if exits.is_empty() && diagnosis.cause != Some(Cause::StalledAbort) {
            diagnosis = Diagnosis::default();
        }
        diagnosis.evidence.iter_mut().for_each(|fact| *fact = self.redactor.line(fact));
        let (status, text) = match (&result.outcome, &result.lack_of_effect) {
            (RunOutcome::Passed, None) => (RunStatus::Passed, "ok".to_owned()),
            (RunOutcome::Passed, Some(reason)) => {
                self.report.note_failed_instance(plan, faults, result);
                (RunStatus::Skipped(self.redactor.line(reason)), format!("skipped, {reason}"))
            }
            (outcome, _) => {
                (RunStatus::Failed(violation), format!("VIOLATION: {}", describe_outcome(outcome)))
            }
        };
        self.report.runs.push(RunRecord {
            faults: self.redactor.faults(faults),
            status,
            duration: result.duration,
            brokers: plan.brokers(),
            exits,
            diagnosis,
        });
        let number = self.report.runs.len();
        let seconds = result.duration.as_secs_f64();
        self.print(&format!(
            "{number:>4}  {}: {text} ({seconds:.1} s{estimate})",
            describe_faults(faults)
        ));
    }

    /// Estimates the remaining time from the average duration of a run, and from the number of
    /// remaining faults that wait for a timeout.
    fn estimate(&self, slow_points: usize) -> String {
        let Rehearsal { runs, time, jobs, .. } = *self.rehearsal;
        let done = &self.report.runs;
        let average = done.iter().map(|run| run.duration.as_secs_f64()).sum::<f64>()
            / done.len().max(1) as f64;
        let remaining_runs = match (runs, time) {
            (Some(runs), _) => runs.saturating_sub(done.len() as u64 + 1),
            (None, Some(_)) => u64::MAX,
            (None, None) => self.report.untried as u64,
        };
        let reaches_slow_points = remaining_runs >= self.report.untried as u64;
        let waiting =
            if reaches_slow_points { slow_points as f64 * USUAL_CLIENT_TIMEOUT_S } else { 0.0 };
        let by_runs =
            Duration::try_from_secs_f64((average * remaining_runs as f64 + waiting) / jobs as f64)
                .unwrap_or(Duration::MAX);
        let by_time =
            time.map_or(Duration::MAX, |time| time.saturating_sub(self.started.elapsed()));
        format!("; about {} left", format_time(by_runs.min(by_time)))
    }
}

fn format_time(time: Duration) -> String {
    match time.as_secs() {
        seconds @ ..120 => format!("{seconds} s"),
        seconds => format!("{} min", seconds.div_ceil(60)),
    }
}

/// Returns a random combination of faults for one number of brokers, or `None` if there are no points.
fn random_faults(
    points: &[Point],
    random: &mut fastrand::Rng,
) -> Option<(Arc<RehearsalPlan>, Vec<Fault>)> {
    let count = random.usize(2..=FAULTS_MAX);
    let first = random.choice(points)?;
    let alike: Vec<&Point> =
        points.iter().filter(|it| Arc::ptr_eq(&it.plan, &first.plan)).collect();
    let others = (1..count).filter_map(|_| random.choice(&alike).copied());
    let faults = std::iter::once(first).chain(others).map(|point| point.fault.clone());
    Some((Arc::clone(&first.plan), faults.collect()))
}
