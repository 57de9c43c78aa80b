//! The runs, one after the other or beside each other, until their time is over.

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

/// How long the run without faults may take.
const FIRST_RUN: Duration = Duration::from_secs(600);
/// A run counts as stuck after this time and so many times what it takes without faults.
const HANG: Duration = Duration::from_secs(60);
const HANG_TIMES: u32 = 5;
/// Faults of a drawn schedule at most.
const FAULTS_MAX: usize = 4;
/// How often a schedule is tried to see how often its finding comes.
pub(super) const TRIES: u32 = 3;

/// A program that is rehearsed.
pub struct Rehearsal {
    /// The program and the check to apply to each run.
    pub plan: Arc<Plan>,
    /// Ends the search early.
    pub stop: watch::Receiver<Phase>,
    /// Runs at most, with the one without faults.
    pub runs: u64,
    /// The time limit of the search.
    pub time: Duration,
    /// How many run beside each other.
    pub jobs: usize,
    /// Where findings go.
    pub save: PathBuf,
    /// The seed for random fault combinations.
    pub seed: u64,
    /// Ends after so many findings.
    pub findings_max: usize,
    /// Told how it goes on.
    pub tell: fn(&str),
}

/// What came of it.
#[derive(Default)]
pub struct Report {
    /// The number of completed runs.
    pub runs: u64,
    /// Runs whose faults did not all come up.
    pub unstruck: u64,
    /// The violations that were found.
    pub findings: Vec<Finding>,
    /// Whether it ended before its time.
    pub is_stopped: bool,
    /// What ended it before its time.
    pub error: Option<RunError>,
}

/// What the run without faults says of those with some.
pub(super) struct Baseline {
    hang: Duration,
    groups: BTreeSet<String>,
    points: Vec<Fault>,
}

impl Rehearsal {
    /// Runs until time, runs or findings are over.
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
                // What was found by now is told.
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

    /// The run without faults: it has to be right.
    async fn first(&self) -> Result<Result<Baseline, Finding>, RunError> {
        let none = (self.plan.hang.unwrap_or(FIRST_RUN), &BTreeSet::new());
        let ran = run(&self.plan, &Schedule::default(), none, &self.stop).await?;
        (self.tell)(&format!("without faults: {:.1} s", ran.took.as_secs_f64()));
        if ran.outcome != Outcome::Fine {
            let what = messages::finding(&ran.outcome, &Schedule::default());
            let what = format!("without any fault {what}\n{}", ran.last_words);
            return Ok(Err(Finding { outcome: ran.outcome, what, file: PathBuf::new() }));
        }
        let hang = self.plan.hang.unwrap_or(HANG + ran.took * HANG_TIMES);
        let points = points(&ran.events);
        (self.tell)(&format!("{} points where a fault can fall", points.len()));
        Ok(Ok(Baseline { hang, groups: ran.offsets.into_keys().collect(), points }))
    }

    /// Runs one schedule again and again, as often as it takes to say how often its finding comes.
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
            (Outcome::Fine, true) => "fine".to_owned(),
            (Outcome::Fine, false) => "fine; not all of that came up".to_owned(),
            (outcome, _) => format!("FOUND: {}", messages::finding(outcome, &Schedule::default())),
        };
        let (runs, seconds) = (report.runs, ran.took.as_secs_f64());
        (self.tell)(&format!("{runs:>4}  {}: {came} ({seconds:.1} s)", why.join(", then ")));
    }

    fn is_stopped(&self) -> bool {
        *self.stop.borrow() != Phase::Run
    }
}

/// Several faults at a time.
fn drawn(points: &[Fault], random: &mut fastrand::Rng) -> Vec<Fault> {
    let count = random.usize(2..=FAULTS_MAX);
    (0..count).filter_map(|_| random.choice(points).cloned()).collect()
}
