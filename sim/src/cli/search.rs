//! `explore` and `exhaust` with a scenario.

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use verdict_sim::search::FaultKind;

use verdict_sim::search::save::{commit, save_page};
use verdict_sim::search::{
    Bounds, Counterexample, Coverage, Remark, RemarkKind, Search, SearchError, SearchReport,
};
use verdict_sim::{say, stdout};

use super::args::SearchArgs;
use super::results::{Problem, ResultFiles, Results, TestCase, WriteError, shell_word};
use super::{stop_flag, timed};

/// The default bound on the faults of a random schedule.
const RANDOM_FAULTS: u8 = 4;
const PROGRESS_EVERY_S: u64 = 10;

/// The way in which a search picks its schedules.
pub(super) enum Strategy {
    Random { from: u64, seeds: u64 },
    Exhaustive { time_limit_s: Option<u64> },
}

/// A search as the command line describes it.
pub(super) struct SearchCommand<'a> {
    pub(super) file: &'a Path,
    pub(super) strategy: Strategy,
    pub(super) args: &'a SearchArgs,
    pub(super) jobs: usize,
    pub(super) save: Option<&'a Path>,
}

impl SearchCommand<'_> {
    pub(super) fn run(&self, files: &ResultFiles) -> Result<u8, WriteError> {
        let command =
            if matches!(self.strategy, Strategy::Random { .. }) { "explore" } else { "exhaust" };
        files.start(command)?;
        // A panic in the core is reported with its schedule.
        std::panic::set_hook(Box::new(|_| {}));
        let name = self.file.display().to_string();
        let mut results = Results::new(command);
        let (report, took) = timed(|| self.search());
        let case = match report {
            Err(error) => {
                eprintln!("{name}: {error}");
                TestCase::new(name, took, Some(Problem::new("invalid", error.to_string(), 2)))
            }
            Ok((search, report)) => {
                results.runs = report.coverage.account.runs;
                results.account.add(&report.coverage.account);
                let broker = Some(search.broker());
                TestCase { broker, ..self.conclude(name, &search, &report, took) }
            }
        };
        results.add_case(case);
        Ok(files.finish(&results))
    }

    fn search(&self) -> Result<(Search, SearchReport), SearchError> {
        let mut bounds = Bounds::default();
        bounds.faults = self.args.faults;
        bounds.kinds.clone_from(&self.args.kinds);
        let text = verdict_sim::scenario::read_file(self.file)?;
        let mut search = match self.args.broker {
            Some(profile) => Search::with_broker(&text, bounds, profile)?,
            None => Search::new(&text, bounds)?,
        };
        if self.args.protections {
            search = search.with_protections()?;
        }
        search.jobs = self.jobs;
        search.is_unreduced = self.args.unreduced;
        let is_random = matches!(self.strategy, Strategy::Random { .. });
        let faults = search.faults.unwrap_or(if is_random { RANDOM_FAULTS } else { 1 });
        let kinds: Vec<String> = search.kinds.iter().map(ToString::to_string).collect();
        say!("broker: {}", search.broker());
        search.cluster_notes().iter().for_each(|note| say!("{note}"));
        say!("bounds: --faults {faults} --kinds {}", kinds.join(","));
        say!(
            "checking all oracles and {} of the file",
            counted(search.invariants() as u64, "invariant")
        );
        if !is_random {
            say!("latencies: the same in every schedule; `explore` draws others");
        }
        if !search.ignored.is_empty() {
            say!("not applied, because they describe one run: {}", search.ignored.join(", "));
        }
        let report = match self.strategy {
            Strategy::Random { from, seeds } => {
                let seeds = from..from.saturating_add(seeds);
                say!("seeds {} to {}", seeds.start, seeds.end);
                let progress = Progress::start(None);
                search.explore(seeds, faults, &|started| progress.continues("seeds", started))
            }
            Strategy::Exhaustive { time_limit_s } => deepen(&search, faults, time_limit_s),
        };
        Ok((search, report?))
    }

    /// Prints the result of a search, and returns it as a test case.
    fn conclude(
        &self,
        name: String,
        search: &Search,
        report: &SearchReport,
        took: Duration,
    ) -> TestCase {
        let Coverage { account, events, outcomes, unfinished, .. } = &report.coverage;
        if let Some(found) = &report.counterexample {
            let case = TestCase::new(name, took, Some((&found.failure).into()));
            return match self.report_counterexample(found) {
                Some(command) => case.with_command(command),
                None => case,
            };
        }
        if search.has_services() && !super::is_verbose() {
            say!("{}", account.summary_without_oracles());
        } else {
            super::print_account(account);
        }
        let schedules = counted(account.runs, "schedule");
        say!(
            "{schedules}, {events} events, {} distinct final logs, {:.1} s",
            outcomes.len(),
            took.as_secs_f64()
        );
        print_scope(search, &report.coverage, &self.strategy);
        let mut command = None;
        for remark in search.remarks(&report.coverage) {
            command = self.report_remark(&remark).filter(|_| remark.kind == RemarkKind::Unfinished);
        }
        if report.is_complete
            && account.runs > 0
            && let Some(reason) = gap(search, &report.coverage)
        {
            say!("INCOMPLETE: {reason}");
            return TestCase::incomplete(name, took, "empty", &reason);
        }
        if report.is_complete && account.runs > 0 {
            match self.strategy {
                Strategy::Random { .. } => say!("no violation in these random schedules"),
                Strategy::Exhaustive { .. } => {
                    say!("complete: no schedule within the bounds has a violation");
                }
            }
            return TestCase::new(name, took, None);
        }
        let reason = match unfinished {
            0 => format!("the search stopped after {schedules}, at its time limit or on a signal"),
            _ => format!(
                "in {unfinished} schedules the clients did not finish within cluster.work_ms"
            ),
        };
        say!("INCOMPLETE: {reason}");
        let case = TestCase::incomplete(name, took, "stopped", &reason);
        match command {
            Some(command) => case.with_command(command),
            None => case,
        }
    }

    /// Writes a scenario and its timeline.
    fn save(&self, extension: &str, scenario: &str) -> SavedRun {
        let directory = self.save.unwrap_or(Path::new("found"));
        let mut path = directory.join(self.file.file_stem().unwrap_or_default());
        path.add_extension(extension);
        let page = std::fs::create_dir_all(directory)
            .and_then(|()| std::fs::write(&path, scenario))
            .and_then(|()| save_page(&path, &commit()));
        SavedRun { path, page }
    }

    /// Saves and prints a run that violates no invariant of the file, and returns the command that replays it.
    fn report_remark(&self, remark: &Remark) -> Option<String> {
        let text = &remark.text;
        let (extension, heading) = match remark.kind {
            RemarkKind::BehaviourOfKafka => (
                "kafka.toml",
                format!(
                    "warning: {text}\n  This is Apache Kafka's behaviour, which `verdict serve` prevents by \
                     default. The file's invariants hold."
                ),
            ),
            RemarkKind::LateOutput => ("late.toml", format!("warning: {text}")),
            _ => ("unfinished.toml", format!("a run that did not finish:{text}")),
        };
        let saved = self.save(extension, &remark.scenario);
        say!("{heading}");
        for fault in &remark.faults {
            say!("  {fault}");
        }
        saved.report(&remark.scenario)
    }

    /// Saves and prints a counterexample, and returns the command that replays it.
    fn report_counterexample(&self, found: &Counterexample) -> Option<String> {
        // Save before printing, because printing exits the process if stdout is closed.
        let saved = self.save("found.toml", &found.scenario);
        stdout::found(found.failure.exit_code());
        say!("{}", found.failure);
        say!(
            "counterexample:{}",
            if found.faults.is_empty() { " no added fault is needed" } else { "" }
        );
        for fault in &found.faults {
            say!("  {fault}");
        }
        if let Some(story) = found.story() {
            say!("\n{story}\n");
        }
        if let Some(mistake) = found.likely_mistake() {
            say!("likely mistake: {mistake}");
        }
        if found.is_prevented_by_protections() {
            say!(
                "This is Apache Kafka's behaviour. `verdict serve` prevents it by default; search that with --broker server."
            );
        }
        saved.report(&found.scenario)
    }
}

/// The path of a scenario, and that of its timeline if both were written.
struct SavedRun {
    path: PathBuf,
    page: std::io::Result<PathBuf>,
}

impl SavedRun {
    /// Prints where the run is, or else its scenario. Returns the command that replays it.
    fn report(self, scenario: &str) -> Option<String> {
        match self.page {
            Ok(page) => {
                let command = format!("verdict-sim replay {} --trace", shell_word(&self.path));
                say!("timeline: {}\nto reproduce: {command}", page.display());
                Some(command)
            }
            Err(error) => {
                say!("failed to save {}: {error}\n{scenario}", self.path.display());
                None
            }
        }
    }
}

/// Searches with 0, 1, 2, ... faults, so that the first counterexample has the fewest.
fn deepen(
    search: &Search,
    faults_max: u8,
    time_limit_s: Option<u64>,
) -> Result<SearchReport, SearchError> {
    let progress = Progress::start(time_limit_s);
    let mut earlier = Coverage::default();
    let mut faults = 0;
    loop {
        let stage = format!("{faults} of {faults_max} faults");
        let began = progress.elapsed();
        let reached = Mutex::new(0.0_f64);
        let mut report = search.exhaust(faults, &|started| {
            *reached.lock().expect("no thread panics with the lock") = started;
            progress.continues(&stage, started) && progress.may_finish(began, started)
        })?;
        let is_too_large = !report.is_complete
            && report.counterexample.is_none()
            && report.coverage.unfinished == 0;
        if is_too_large && progress.continues(&stage, 0.0) {
            say!("{stage}: the schedules do not fit into the time limit; sampling them evenly");
            let in_order = report.coverage;
            report = search.sample(faults, &|_| progress.continues("sampling", progress.used()))?;
            let reached = reached.into_inner().expect("no thread panics with the lock");
            say!(
                "{stage}: {:.2}% of the first faults in order, and {} at random",
                reached * 100.0,
                counted(report.coverage.account.runs, "schedule")
            );
            report.coverage.add(in_order);
        }
        let schedules = counted(report.coverage.account.runs, "schedule");
        if report.is_complete {
            say!("{}: {schedules}, all safe", counted(faults.into(), "fault"));
        }
        report.coverage.add(earlier);
        if !report.is_complete || faults == faults_max {
            return Ok(report);
        }
        earlier = report.coverage;
        faults += 1;
    }
}

fn print_scope(search: &Search, coverage: &Coverage, strategy: &Strategy) {
    let names = |is_covered| {
        let kinds = search.kinds.iter().filter(|kind| coverage.kinds.contains(kind) == is_covered);
        kinds.map(ToString::to_string).collect::<Vec<_>>().join(", ")
    };
    if !coverage.kinds.is_empty() {
        say!("injected: {}", names(true));
    }
    if coverage.kinds.contains(&FaultKind::Timeout) {
        say!(
            "durations in ms: {}",
            search.durations_ms().map(|ms| ms.to_string()).collect::<Vec<_>>().join(", ")
        );
    }
    if !names(false).is_empty() {
        say!("not injected: {}", names(false));
    }
    let unused = search.unused_settings(coverage);
    if !unused.is_empty() {
        say!("not exercised: {}", unused.join(", "));
    }
    if search.skips_idle_requests() {
        say!(
            "reduced: no idle requests, and the broker was checked less closely (skip_idle_requests)"
        );
    }
    let latencies = match strategy {
        Strategy::Random { .. } => "",
        Strategy::Exhaustive { .. } => " other latencies,",
    };
    say!("not covered: more faults, other records,{latencies} clock jumps and damaged data");
}

/// Returns why a search that has run all its schedules still cannot approve the file.
fn gap(search: &Search, coverage: &Coverage) -> Option<String> {
    let unused = search.unused_partitions(coverage);
    if coverage.with_records == 0 {
        Some("no schedule wrote a record, so the search checked almost nothing".to_owned())
    } else if coverage.kinds.is_empty() && search.faults != Some(0) {
        Some("no fault of the chosen kinds applies to this file".to_owned())
    } else if unused.is_empty() {
        search.idle_invariant(coverage)
    } else {
        Some(format!(
            "no record reached {}; add records or keys, set partition_by, or use fewer partitions",
            unused.join(", ")
        ))
    }
}

/// Prints the progress, and stops a search at its time limit or at Ctrl-C.
struct Progress {
    began: Instant,
    limit: Option<Duration>,
    stop: Arc<AtomicBool>,
    printed: AtomicU64,
}

#[allow(clippy::disallowed_methods, reason = "the time limit bounds a search, not a run")]
impl Progress {
    fn start(limit_s: Option<u64>) -> Self {
        Self {
            began: Instant::now(),
            limit: limit_s.map(Duration::from_secs),
            stop: stop_flag(),
            printed: AtomicU64::new(0),
        }
    }

    fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    /// Returns the share of the time limit that has passed.
    fn used(&self) -> f64 {
        self.limit.map_or(0.0, |limit| self.elapsed().div_duration_f64(limit))
    }

    fn continues(&self, stage: &str, done: f64) -> bool {
        let seconds = self.elapsed().as_secs();
        let interval = seconds / PROGRESS_EVERY_S;
        if self.printed.fetch_max(interval, Ordering::Relaxed) < interval {
            eprintln!("  {stage}: {:.0}% after {seconds} s", done * 100.0);
        }
        !self.stop.load(Ordering::Relaxed) && self.used() < 1.0
    }

    /// Returns whether a stage can end in time. Its first tasks can be its longest, so the estimate is generous.
    fn may_finish(&self, began: Duration, done: f64) -> bool {
        let Some(limit) = self.limit else { return true };
        let used =
            self.elapsed().saturating_sub(began).div_duration_f64(limit.saturating_sub(began));
        used < 0.02 || used < if used < 0.2 { 20.0 } else { 5.0 } * done
    }
}

fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
