//! `explore` and `exhaust` with a scenario.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use verdict_sim::save::{commit, save_page};
use verdict_sim::search::{Bounds, Counterexample, Coverage, Search, SearchError, SearchReport};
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
            Ok(report) => {
                results.runs = report.coverage.account.runs;
                results.account.add(&report.coverage.account);
                self.conclude(name, &report, took)
            }
        };
        results.add_case(case);
        Ok(files.finish(&results))
    }

    fn search(&self) -> Result<SearchReport, SearchError> {
        let mut bounds = Bounds::default();
        bounds.faults = self.args.faults;
        bounds.kinds.clone_from(&self.args.kinds);
        let mut search = Search::new(&verdict_sim::scenario::read_file(self.file)?, bounds)?;
        if self.args.protections {
            search = search.with_protections()?;
        }
        search.jobs = self.jobs;
        search.is_unreduced = self.args.unreduced;
        let is_random = matches!(self.strategy, Strategy::Random { .. });
        let faults = search.faults.unwrap_or(if is_random { RANDOM_FAULTS } else { 1 });
        let kinds: Vec<String> = search.kinds.iter().map(ToString::to_string).collect();
        say!("bounds: --faults {faults} --kinds {}", kinds.join(","));
        say!(
            "checking all oracles and {} of the file",
            counted(search.invariants() as u64, "invariant")
        );
        if !search.ignored.is_empty() {
            say!("not applied, because they describe one run: {}", search.ignored.join(", "));
        }
        match self.strategy {
            Strategy::Random { from, seeds } => {
                let seeds = from..from.saturating_add(seeds);
                say!("seeds {} to {}", seeds.start, seeds.end);
                search.explore(seeds, faults, &observer(None))
            }
            Strategy::Exhaustive { time_limit_s } => deepen(&search, faults, time_limit_s),
        }
    }

    /// Prints the result of a search, and returns it as a test case.
    fn conclude(&self, name: String, report: &SearchReport, took: Duration) -> TestCase {
        let Coverage { account, events, outcomes, unfinished, with_records, .. } = &report.coverage;
        if let Some(found) = &report.counterexample {
            let case = TestCase::new(name, took, Some((&found.failure).into()));
            return match self.report_counterexample(found) {
                Some(command) => case.with_command(command),
                None => case,
            };
        }
        super::print_account(account);
        let schedules = counted(account.runs, "schedule");
        say!(
            "{schedules}, {events} events, {} distinct final logs, {:.1} s",
            outcomes.len(),
            took.as_secs_f64()
        );
        if report.is_complete && account.runs > 0 && *with_records == 0 {
            let reason = "no schedule wrote a record, so the search checked almost nothing";
            say!("INCOMPLETE: {reason}");
            return TestCase::incomplete(name, took, "empty", reason);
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
        TestCase::incomplete(name, took, "stopped", &reason)
    }

    /// Saves and prints a counterexample, and returns the command that replays it.
    fn report_counterexample(&self, found: &Counterexample) -> Option<String> {
        let directory = self.save.unwrap_or(Path::new("found"));
        let mut path = directory.join(self.file.file_stem().unwrap_or_default());
        path.add_extension("found.toml");
        // Save before printing, because printing exits the process if stdout is closed.
        let page = std::fs::create_dir_all(directory)
            .and_then(|()| std::fs::write(&path, &found.scenario))
            .and_then(|()| save_page(&path, &commit()));
        stdout::found(found.failure.exit_code());
        say!("{}", found.failure);
        say!(
            "counterexample:{}",
            if found.faults.is_empty() { " no added fault is needed" } else { "" }
        );
        for fault in &found.faults {
            say!("  {fault}");
        }
        if found.is_prevented_by_protections() {
            say!(
                "This is Apache Kafka's behaviour. `verdict serve` prevents it by default; add --protections to search that."
            );
        }
        match page {
            Ok(page) => {
                let command = format!("verdict-sim replay {} --trace", shell_word(&path));
                say!("timeline: {}\nto reproduce: {command}", page.display());
                Some(command)
            }
            Err(error) => {
                say!("failed to save {}: {error}\n{}", path.display(), found.scenario);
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
    let observer = observer(time_limit_s);
    let mut earlier = Coverage::default();
    let mut faults = 0;
    loop {
        let mut report = search.exhaust(faults, &observer)?;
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

/// Returns an observer that prints the progress, and stops at the time limit or at Ctrl-C.
#[allow(clippy::disallowed_methods, reason = "the time limit bounds a search, not a run")]
fn observer(time_limit_s: Option<u64>) -> impl Fn(f64) -> bool + Sync {
    let began = Instant::now();
    let stop = stop_flag();
    let printed = AtomicU64::new(0);
    move |started| {
        let seconds = began.elapsed().as_secs();
        let interval = seconds / PROGRESS_EVERY_S;
        if printed.fetch_max(interval, Ordering::Relaxed) < interval {
            eprintln!("  {:.0}% after {seconds} s", started * 100.0);
        }
        !stop.load(Ordering::Relaxed) && time_limit_s.is_none_or(|limit| seconds < limit)
    }
}

fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
