//! The `verdict-sim` command line: explores seeds, runs a single seed, replays scenarios and
//! compares hashes.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use clap::{Parser, Subcommand};
use verdict_core::marks::Mark;
use verdict_sim::exhaust::{Schedule, SearchBound, TxnIdSharing, exhaust, run_schedule};
use verdict_sim::explore::{
    Exploration, ExplorationSummary, RunFailure, RunResult, explore, explore_until, history_of,
    run_seed,
};
use verdict_sim::history::History;
use verdict_sim::nightly::{NightlyConfig, worst};
use verdict_sim::oracles::check_history;
use verdict_sim::out;
use verdict_sim::page;
use verdict_sim::record::RecordedRun;
use verdict_sim::report::{averages, resident_mb, speed};
use verdict_sim::save::{commit, save_seed, save_shrunk, save_shrunk_to_marks, shrunk_name};
use verdict_sim::say;
use verdict_sim::scenario::Scenario;
use verdict_sim::trace::{Trace, TraceDetail};
use verdict_sim::world::{Seed, WorldOverrides, WorldSize};

/// A run makes millions of small allocations, so the allocator's speed matters.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Deterministic simulator for Verdict's core.
///
/// Exit codes: 127 broken invariant, 128 liveness violation, 129 safety violation, 130
/// nondeterminism.
#[derive(Parser)]
#[command(version, about)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Runs many seeds and checks each run for violations.
    Explore {
        /// Number of seeds.
        #[arg(long, default_value_t = 1_000)]
        seeds: u64,
        /// Number of threads.
        #[arg(long, default_value_t = 2)]
        jobs: usize,
        /// First seed.
        #[arg(long, default_value_t = 0)]
        from: u64,
        /// Generate only worlds of this size: small, medium or large.
        #[arg(long, value_parser = parse_size)]
        size: Option<WorldSize>,
        /// Run only the seeds that generate a cluster, about one in eight.
        #[arg(long, conflicts_with = "os")]
        clusters: bool,
        /// Run only single-broker worlds, all with durability=os.
        #[arg(long, conflicts_with = "bucket")]
        os: bool,
        /// Generate only worlds with one to three brokers that store their logs in a bucket.
        #[arg(long, conflicts_with = "clusters")]
        bucket: bool,
        /// Stop after this many failing seeds.
        #[arg(long, default_value_t = 10)]
        failures: usize,
        /// Run every Nth seed twice to check determinism (0 disables).
        #[arg(long, default_value_t = 50)]
        check_every: u64,
        /// Save each failing seed to this directory as `seed-N.toml`.
        #[arg(long)]
        save: Option<PathBuf>,
        /// Print the seeds that hit this coverage mark.
        #[arg(long, value_parser = parse_mark)]
        reaches: Option<Mark>,
    },
    /// Runs a single seed.
    Run {
        /// Seed to run.
        #[arg(long)]
        seed: u64,
        /// World size, if the seed was explored with `--size`.
        #[arg(long, value_parser = parse_size)]
        size: Option<WorldSize>,
        /// Use durability=os, if the seed was explored with `--os`.
        #[arg(long)]
        os: bool,
        /// Store logs in a bucket, if the seed was explored with `--bucket`.
        #[arg(long)]
        bucket: bool,
        /// Print one line per event; `--trace=disk` also prints every file operation.
        #[arg(long, value_enum, num_args = 0..=1, require_equals = true,
              default_missing_value = "events")]
        trace: Option<TraceLevel>,
        /// Write a timeline of the run to this HTML file.
        #[arg(long, value_name = "FILE")]
        page: Option<PathBuf>,
    },
    /// Minimizes a recorded run while the same oracle still reports a violation.
    Shrink {
        /// Recorded run, as written by `explore --save`, or a saved seed.
        file: PathBuf,
        /// Stop after this many seconds.
        #[arg(long, default_value_t = 60)]
        time_limit_s: u64,
        /// Output file. The default for `x.toml` is `x.shrunk.toml`.
        #[arg(long)]
        to: Option<PathBuf>,
    },
    /// Explores seeds for hours, checks the canary and determinism, and saves and shrinks failures.
    Nightly {
        /// Duration in hours.
        #[arg(long, default_value_t = 8.0)]
        hours: f64,
        /// Number of threads.
        #[arg(long, default_value_t = 2)]
        jobs: usize,
        /// First seed.
        #[arg(long, default_value_t = 0)]
        from: u64,
        /// Directory in which to save failing seeds.
        #[arg(long, default_value = "found")]
        save: PathBuf,
        /// Seconds between progress lines.
        #[arg(long, default_value_t = 60)]
        every_s: u64,
        /// Time limit for shrinking each failure, in seconds.
        #[arg(long, default_value_t = 120)]
        shrink_s: u64,
    },
    /// Runs a world with a deliberate defect, and fails if the oracles do not detect it.
    Canary {
        /// Save the run to this file.
        #[arg(long)]
        save: Option<PathBuf>,
    },
    /// Tries every schedule of a small world: two producers, two partitions, one crash.
    Exhaust {
        /// Stop after this many seconds.
        #[arg(long, default_value_t = 60)]
        time_limit_s: u64,
        /// Maximum number of delayed events per schedule. By default it grows until the time limit.
        #[arg(long)]
        late: Option<u32>,
        /// Run only this schedule, in the form printed with a failure.
        #[arg(long)]
        schedule: Option<Schedule>,
        /// Give both producers of that schedule the same transactional ID, so that one fences the
        /// other.
        #[arg(long, requires = "schedule")]
        takeover: bool,
        /// Print one line per event of that schedule.
        #[arg(long, requires = "schedule")]
        trace: bool,
        /// Write a timeline of that schedule to this HTML file.
        #[arg(long, value_name = "FILE", requires = "schedule")]
        page: Option<PathBuf>,
    },
    /// Runs scenario files, saved seeds and recorded runs.
    Replay {
        /// Files to run.
        #[arg(required = true)]
        files: Vec<PathBuf>,
        /// Print one line per event; `--trace=disk` also prints every file operation.
        #[arg(long, value_enum, num_args = 0..=1, require_equals = true,
              default_missing_value = "events")]
        trace: Option<TraceLevel>,
        /// Write a timeline of the run to this HTML file. Requires a single input file.
        #[arg(long, value_name = "FILE")]
        page: Option<PathBuf>,
    },
    /// Prints the history of a seed (the events that its clients observed) as JSON lines.
    History {
        /// Seed to run.
        #[arg(long)]
        seed: u64,
        /// World size, if the seed was explored with `--size`.
        #[arg(long, value_parser = parse_size)]
        size: Option<WorldSize>,
        /// Use durability=os, if the seed was explored with `--os`.
        #[arg(long)]
        os: bool,
        /// Store logs in a bucket, if the seed was explored with `--bucket`.
        #[arg(long)]
        bucket: bool,
    },
    /// Checks a history for violations. It may come from this simulator or from any broker.
    Judge {
        /// History file, in JSON lines format.
        file: PathBuf,
    },
    /// Prints a combined trace hash of many seeds, for comparison between processes.
    Hash {
        /// Number of seeds.
        #[arg(long, default_value_t = 1_000)]
        seeds: u64,
        /// Number of threads.
        #[arg(long, default_value_t = 2)]
        jobs: usize,
        /// First seed.
        #[arg(long, default_value_t = 0)]
        from: u64,
    },
}

/// The level of detail of `--trace`.
#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum TraceLevel {
    /// Client events, requests, responses, broker restarts and faults.
    Events,
    /// All events and every file operation.
    Disk,
}

fn parse_size(name: &str) -> Result<WorldSize, String> {
    WorldSize::from_name(name)
        .ok_or_else(|| format!("unknown world size \"{name}\": expected small, medium or large"))
}

/// Builds the world overrides from the command line. Options that are not set are drawn from the
/// seed.
fn given(size: Option<WorldSize>, os: bool, bucket: bool) -> WorldOverrides {
    WorldOverrides { size, os: os.then_some(true), bucket: bucket.then_some(true) }
}

fn parse_mark(name: &str) -> Result<Mark, String> {
    Mark::from_name(name).ok_or_else(|| format!("unknown coverage mark \"{name}\""))
}

fn make_trace(wanted: Option<TraceLevel>, page: Option<&Path>) -> Trace {
    let trace = match wanted {
        None => Trace::quiet(),
        Some(TraceLevel::Events) => Trace::printed(TraceDetail::Events),
        Some(TraceLevel::Disk) => Trace::printed(TraceDetail::Disk),
    };
    if page.is_some() { trace.with_timeline() } else { trace }
}

/// Writes the HTML timeline of a run if `path` is set. Returns `false` if the write fails.
fn write_page(path: Option<&Path>, title: &str, command: String, run: &mut RunResult) -> bool {
    let Some(path) = path else { return true };
    let facts = [("to reproduce:", command), ("commit", commit())];
    match page::write(path, title, &facts, run) {
        Ok(()) => {
            say!("wrote the timeline to {}; open it in a browser", path.display());
            true
        }
        Err(error) => {
            eprintln!("failed to write {}: {error}", path.display());
            false
        }
    }
}

/// Returns a flag that Ctrl-C sets. A second Ctrl-C exits immediately.
fn stop_flag() -> Arc<AtomicBool> {
    let stop = Arc::new(AtomicBool::new(false));
    let set = Arc::clone(&stop);
    let installed = ctrlc::set_handler(move || {
        if set.swap(true, Ordering::Relaxed) {
            std::process::exit(130);
        }
        eprintln!("stopping; results so far are kept (press Ctrl-C again to exit immediately)");
    });
    if let Err(error) = installed {
        eprintln!("failed to install the Ctrl-C handler, so Ctrl-C will exit immediately: {error}");
    }
    stop
}

fn main() -> ExitCode {
    // Panics are caught per seed and reported with it.
    std::panic::set_hook(Box::new(|info| eprintln!("{info}")));
    match Cli::parse().command {
        Command::Explore {
            seeds,
            jobs,
            from,
            size,
            clusters,
            os,
            bucket,
            failures,
            check_every,
            save,
            reaches,
        } => {
            let most_failures = failures.max(1);
            let given = given(size, os, bucket);
            let plan =
                Exploration { from, given, clusters, seeds, jobs, check_every, most_failures };
            explore_and_report(plan, save.as_deref(), reaches)
        }
        Command::Run { seed, size, os, bucket, trace, page } => {
            run_one(Seed { number: seed, given: given(size, os, bucket) }, trace, page.as_deref())
        }
        Command::History { seed, size, os, bucket } => {
            print_history(Seed { number: seed, given: given(size, os, bucket) })
        }
        Command::Judge { file } => check_history_file(&file),
        Command::Replay { files, page: Some(_), .. } if files.len() > 1 => {
            eprintln!("--page requires a single input file");
            ExitCode::from(2)
        }
        Command::Replay { files, trace, page } => replay(&files, trace, page.as_deref()),
        Command::Shrink { file, time_limit_s, to } => {
            shrink_file(&file, Duration::from_secs(time_limit_s), to)
        }
        Command::Nightly { hours, jobs, from, save, every_s, shrink_s } => {
            // Panics are saved as failures, so the nightly run does not print each one.
            std::panic::set_hook(Box::new(|_| {}));
            let nightly = NightlyConfig {
                time: Duration::from_secs_f64(hours.clamp(0.0, 1_000.0) * 3_600.0),
                jobs,
                from,
                save,
                every: Duration::from_secs(every_s),
                shrink: Duration::from_secs(shrink_s),
                sample: 100,
            };
            ExitCode::from(nightly.run(&stop_flag()).exit_code)
        }
        Command::Exhaust { schedule: Some(schedule), takeover, trace, page, .. } => {
            let trace = make_trace(trace.then_some(TraceLevel::Events), page.as_deref());
            let ids = if takeover { TxnIdSharing::Same } else { TxnIdSharing::Own };
            let run = run_schedule(ids, &schedule, false, trace);
            let command = schedule_command(ids, &schedule);
            say!("{command}");
            report_run(run, page.as_deref(), "A schedule of two producers", command)
        }
        Command::Exhaust { time_limit_s, late, .. } => {
            // A panic is a failure and is reported with its schedule.
            std::panic::set_hook(Box::new(|_| {}));
            exhaust_and_report(Duration::from_secs(time_limit_s), late.unwrap_or(u32::MAX))
        }
        Command::Canary { save } => run_canary(save.as_deref()),
        Command::Hash { seeds, jobs, from } => {
            let plan = Exploration { from, seeds, jobs, ..Exploration::default() };
            let summary = explore(plan, |_, _| {});
            say!("{:016x} over {} seeds from {from}", summary.hash, summary.seeds);
            ExitCode::SUCCESS
        }
    }
}

#[allow(
    clippy::disallowed_methods,
    reason = "elapsed time is only reported and does not affect a run"
)]
fn timed<T>(act: impl FnOnce() -> T) -> (T, Duration) {
    let began = Instant::now();
    let result = act();
    (result, began.elapsed())
}

fn explore_and_report(plan: Exploration, save: Option<&Path>, reaches: Option<Mark>) -> ExitCode {
    let commit = commit();
    say!("seeds {} to {}, {} jobs", plan.from, plan.from + plan.seeds, plan.jobs);
    let stop = stop_flag();
    let failing = |number: u64, failure: &RunFailure| {
        let seed = Seed { number, given: plan.given };
        // Save before printing, because printing exits the process if stdout is closed.
        let saved = save.map(|dir| save_seed(dir, seed, &commit));
        out::found(failure.exit_code());
        say!("seed {number}: {failure}");
        say!("  verdict-sim run {seed} --trace");
        match saved {
            Some(Ok(path)) => say!("  verdict-sim shrink {}", path.display()),
            Some(Err(error)) => say!("  failed to save the seed: {error}"),
            None => {}
        }
    };
    let reached = |_: &ExplorationSummary, number: u64, run: &RunResult| {
        let count = |mark: Mark| run.marks.get(mark as usize).copied().unwrap_or(0);
        if let Some(mark) = reaches.filter(|&mark| count(mark) > 0) {
            say!("seed {number} hits {} {} times", mark.name(), count(mark));
        }
    };
    let (summary, took) = timed(|| explore_until(plan, &stop, failing, reached));
    report(&summary, took, plan.jobs);
    ExitCode::from(worst(summary.failures.iter().map(|(_, failure)| failure.exit_code())))
}

fn report(summary: &ExplorationSummary, took: Duration, jobs: usize) {
    say!("marks:");
    for (mark, count) in Mark::ALL.iter().zip(&summary.marks) {
        say!("  {count:>12} {}", mark.name());
    }
    let missed: Vec<&str> = summary.marks_missed().map(Mark::name).collect();
    if !missed.is_empty() {
        say!("NEVER HIT ({}): {}", missed.len(), missed.join(" "));
    }
    say!("{}", speed(summary, took, jobs));
    say!("{}", averages(summary));
    if let Some(mb) = resident_mb() {
        say!("{mb} MB resident");
    }
    say!("hash {:016x}", summary.hash);
    say!("{} failing seeds", summary.failures.len());
}

/// Returns the file's recorded run, or records the explored seed that the file names.
fn recorded_run(scenario: &Scenario) -> Option<RecordedRun> {
    let of_seed = || scenario.seed().filter(|_| scenario.is_explored());
    scenario.recorded.clone().or_else(|| of_seed().map(|seed| RecordedRun::of_seed(seed).0))
}

fn shrink_file(file: &Path, limit: Duration, to: Option<PathBuf>) -> ExitCode {
    std::panic::set_hook(Box::new(|_| {}));
    let scenario = match Scenario::load(file) {
        Ok(scenario) => scenario,
        Err(error) => {
            say!("{}: {error}", file.display());
            return ExitCode::from(127);
        }
    };
    let Some(recorded) = recorded_run(&scenario) else {
        say!("{}: not a recorded run or a saved seed", file.display());
        return ExitCode::from(127);
    };
    let target = to.unwrap_or_else(|| shrunk_name(file));
    let (result, took) = timed(|| -> std::io::Result<_> {
        let seed = scenario.seed().map(|seed| seed.number);
        match save_shrunk(&target, &recorded, seed, &commit(), limit)? {
            Some((shrunk, failure)) => Ok(Some((shrunk, failure.to_string()))),
            None if scenario.marks.is_empty() => Ok(None),
            None => {
                let shrunk = save_shrunk_to_marks(&target, &scenario, &recorded, limit)?;
                Ok(shrunk
                    .map(|shrunk| (shrunk, "the shrunk run hits all required marks".to_owned())))
            }
        }
    });
    match result {
        Ok(Some((shrunk, shows))) => {
            say!(
                "{} steps, shrunk to {} in {} runs and {:.1} s{}",
                recorded.steps(),
                shrunk.run.steps(),
                shrunk.tries,
                took.as_secs_f64(),
                if shrunk.finished { "" } else { " (time limit reached)" }
            );
            say!("{shows}");
            say!("  verdict-sim replay {} --trace", target.display());
            ExitCode::SUCCESS
        }
        Ok(None) => {
            say!("{}: the run does not fail, so there is nothing to shrink", file.display());
            ExitCode::from(1)
        }
        Err(error) => {
            say!("failed to write {}: {error}", target.display());
            ExitCode::from(127)
        }
    }
}

fn print_history(seed: Seed) -> ExitCode {
    match history_of(seed) {
        Ok(history) => match history.write_json_lines(&mut std::io::stdout().lock()) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) if error.kind() == ErrorKind::BrokenPipe => ExitCode::SUCCESS,
            Err(error) => {
                eprintln!("failed to write the history: {error}");
                ExitCode::FAILURE
            }
        },
        Err(why) => {
            eprintln!("{why}");
            ExitCode::FAILURE
        }
    }
}

fn schedule_command(ids: TxnIdSharing, schedule: &Schedule) -> String {
    let takeover = if ids == TxnIdSharing::Same { " --takeover" } else { "" };
    format!("verdict-sim exhaust --schedule \"{schedule}\"{takeover}")
}

/// Searches with 0, 1, 2, ... delayed events until all schedules are covered or the time limit is
/// reached.
fn exhaust_and_report(limit: Duration, max_late: u32) -> ExitCode {
    let has_time_left = time_left(limit);
    for late in 0..=max_late {
        let mut is_all = true;
        for (ids, who) in
            [(TxnIdSharing::Own, "two producers"), (TxnIdSharing::Same, "shared transactional ID")]
        {
            let (covered, took) =
                timed(|| exhaust(SearchBound { ids, late, lying_disk: false }, &has_time_left));
            let covered = match covered {
                Ok(covered) => covered,
                Err(why) => {
                    eprintln!("{why}");
                    return ExitCode::FAILURE;
                }
            };
            let (states, runs, seconds) = (covered.states, covered.runs, took.as_secs_f64());
            let done = if covered.is_done { "" } else { ", not finished" };
            say!("{who}, {late} delayed: {states} states, {runs} runs, {seconds:.1} s{done}");
            if let Some((schedule, failure)) = covered.found {
                out::found(failure.exit_code());
                say!("{failure}");
                say!("  {} --page found.html", schedule_command(ids, &schedule));
                return ExitCode::from(failure.exit_code());
            }
            if !covered.is_done {
                say!(
                    "no violations found; time limit reached before all schedules with {late} \
                     delayed events were tried"
                );
                return ExitCode::SUCCESS;
            }
            is_all &= covered.is_all;
        }
        if is_all {
            say!("no violations found; all schedules were tried");
            return ExitCode::SUCCESS;
        }
    }
    say!("no violations found; schedules with more delayed events were not tried");
    ExitCode::SUCCESS
}

/// Returns a closure that returns `true` until `limit` has elapsed.
#[allow(
    clippy::disallowed_methods,
    reason = "the time limit bounds the search and does not affect a run"
)]
fn time_left(limit: Duration) -> impl Fn() -> bool {
    let began = Instant::now();
    move || began.elapsed() < limit
}

fn run_canary(save: Option<&Path>) -> ExitCode {
    let (recorded, run) = match verdict_sim::canary::check() {
        Ok(found) => found,
        Err(reason) => {
            say!("CANARY: {reason}");
            return ExitCode::from(1);
        }
    };
    let Some(failure) = &run.failure else { return ExitCode::from(1) };
    say!("canary detected as expected: {failure}");
    let text = save.map(|path| {
        let text = recorded.to_file(None, &run, failure, &commit());
        text.map_err(std::io::Error::other).and_then(|text| std::fs::write(path, text))
    });
    if let Some(Err(error)) = text {
        say!("failed to save the run: {error}");
        return ExitCode::from(1);
    }
    ExitCode::SUCCESS
}

/// Checks a history file and prints one line per violation.
fn check_history_file(file: &Path) -> ExitCode {
    let read = std::fs::read_to_string(file).map_err(|error| error.to_string());
    let history =
        read.and_then(|text| History::from_json_lines(&text).map_err(|error| error.to_string()));
    match history {
        Err(why) => {
            eprintln!("failed to read history {}: {why}", file.display());
            ExitCode::FAILURE
        }
        Ok(history) => {
            let found = check_history(&history);
            let failure = (!found.is_empty()).then(|| RunFailure::Violations(found.clone()));
            out::found(failure.map_or(0, |failure| failure.exit_code()));
            found.iter().for_each(|violation| say!("{violation}"));
            say!("{} events, {} violations", history.entries.len(), found.len());
            if found.is_empty() {
                ExitCode::SUCCESS
            } else {
                ExitCode::from(RunFailure::Violations(found).exit_code())
            }
        }
    }
}

fn run_one(seed: Seed, trace: Option<TraceLevel>, page: Option<&Path>) -> ExitCode {
    say!("{seed}");
    let run = run_seed(seed, make_trace(trace, page));
    say!(
        "hash {:016x}, {} inputs, {} operations, {} broker starts, {:.3} simulated s",
        run.hash,
        run.inputs,
        run.operations,
        run.lives,
        run.simulated.as_secs_f64()
    );
    let hit = Mark::ALL.iter().zip(&run.marks).filter(|&(_, &count)| count > 0);
    for (mark, count) in hit {
        say!("  {count:>8} {}", mark.name());
    }
    let command = format!("verdict-sim run {seed}");
    report_run(run, page, &format!("Seed {}", seed.number), command)
}

/// Writes the HTML timeline if requested, prints the failure if there is one, and returns the exit
/// code.
fn report_run(mut run: RunResult, page: Option<&Path>, title: &str, command: String) -> ExitCode {
    let written = write_page(page, title, command, &mut run);
    match run.failure {
        Some(failure) => {
            out::found(failure.exit_code());
            say!("{failure}");
            ExitCode::from(failure.exit_code())
        }
        None if !written => ExitCode::FAILURE,
        None => ExitCode::SUCCESS,
    }
}

fn replay(files: &[PathBuf], trace: Option<TraceLevel>, page: Option<&Path>) -> ExitCode {
    let mut code = ExitCode::SUCCESS;
    for path in files {
        let scenario = match Scenario::load(path) {
            Ok(scenario) => scenario,
            Err(error) => {
                say!("{}: {error}", path.display());
                code = ExitCode::from(127);
                continue;
            }
        };
        say!("{}: {}", path.display(), scenario.title);
        let mut run = scenario.run(make_trace(trace, page));
        let command = format!("verdict-sim replay {}", path.display());
        if !write_page(page, &scenario.title, command, &mut run) {
            code = ExitCode::FAILURE;
        }
        for difference in scenario.differences(&commit(), &run) {
            say!("  note: {difference}");
        }
        if let Some(complaint) = scenario.complaint(&run) {
            let failed = run.failure.as_ref().map_or(129, RunFailure::exit_code);
            out::found(failed);
            say!("  FAILED {complaint}");
            code = ExitCode::from(failed);
        }
    }
    code
}
