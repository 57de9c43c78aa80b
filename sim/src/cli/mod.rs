//! Parses the command line and dispatches to a subcommand.

mod args;
mod coverage;
mod exhaust;
mod explore;
mod history;
mod junit;
mod play;
mod results;
mod run;
mod search;
mod shrink;

use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use clap::Parser;
use verdict_sim::oracles::Account;
use verdict_sim::search::event_orders::TxnIdSharing;
use verdict_sim::search::explore::Exploration;
use verdict_sim::world::{Seed, WorldOverrides, WorldSize};
use verdict_sim::{exit_codes, say};

use self::args::SearchArgs;
use self::args::{Cli, Command, TraceLevel};
use self::coverage::check_coverage;
use self::exhaust::exhaust_and_report;
use self::explore::{branch_and_report, explore_and_report, run_nightly};
use self::history::{check_history_file, print_history};
use self::results::WriteError;
use self::run::{Brokers, make_trace, replay, run_canary, run_one};
use self::search::{SearchCommand, Strategy};

/// Whether `--verbose` was given.
static VERBOSE: AtomicBool = AtomicBool::new(false);

pub(crate) fn main() -> ExitCode {
    // Panics are caught per seed and reported with it.
    std::panic::set_hook(Box::new(|info| eprintln!("{info}")));
    verdict_sim::search::save::set_commit(args::COMMIT);
    let Cli { command, verbose } = Cli::parse();
    VERBOSE.store(verbose, Ordering::Relaxed);
    match command {
        Command::Explore(args) => exit_code(explore_and_report(&args)),
        Command::Branch(args) => branch_and_report(&args),
        Command::Run { seed, size, os, bucket, trace, page } => {
            run_one(Seed { number: seed, given: given(size, os, bucket) }, trace, page.as_deref())
        }
        Command::History { seed, size, os, bucket } => {
            print_history(Seed { number: seed, given: given(size, os, bucket) })
        }
        Command::Check { file } => check_history_file(&file),
        Command::Replay { files, broker, as_server, trace, page, write_checks, results } => {
            let files: Vec<_> = files.iter().flat_map(|path| run::scenario_files(path)).collect();
            if page.is_some() && files.len() > 1 {
                eprintln!("--page requires a single input file");
                return ExitCode::from(2);
            }
            if write_checks && !files.iter().all(|path| run::write_checks(path)) {
                return ExitCode::from(exit_codes::BROKEN);
            }
            let brokers = Brokers::of_flags(broker, as_server);
            exit_code(replay(&files, brokers, trace, page.as_deref(), &results))
        }
        Command::Coverage { files, minimums } => check_coverage(&files, minimums),
        Command::Marks => coverage::list_marks(),
        Command::Shrink(args) => shrink::shrink(&args),
        Command::Nightly(args) => exit_code(run_nightly(&args)),
        Command::Exhaust {
            search: ref args @ SearchArgs { scenario: Some(ref file), .. },
            jobs,
            ref save,
            ref results,
            time_limit_s,
            ..
        } => {
            let cores = std::thread::available_parallelism().map_or(1, usize::from);
            let strategy = Strategy::Exhaustive { time_limit_s };
            let jobs = jobs.unwrap_or(cores);
            exit_code(
                SearchCommand { file, strategy, args, jobs, save: save.as_deref() }.run(results),
            )
        }
        Command::Exhaust { results, .. } if !results.is_empty() => {
            eprintln!("--json and --junit require a scenario");
            ExitCode::from(2)
        }
        Command::Exhaust { schedule: Some(schedule), takeover, trace, page, .. } => {
            let trace = make_trace(trace.then_some(TraceLevel::Events), page.as_deref());
            let ids = if takeover { TxnIdSharing::Same } else { TxnIdSharing::Own };
            exhaust::replay_schedule(ids, &schedule, trace, page.as_deref())
        }
        Command::Exhaust { time_limit_s, late, .. } => exhaust_and_report(
            Duration::from_secs(time_limit_s.unwrap_or(60)),
            late.unwrap_or(u32::MAX),
        ),
        Command::Play { scenario, listen, broker } => {
            play::play(scenario.as_deref(), listen, broker)
        }
        Command::Canary { save } => run_canary(save.as_deref()),
        Command::Hash { seeds, jobs, from } => print_hash(from, seeds, jobs),
    }
}

fn print_hash(from: u64, seeds: u64, jobs: usize) -> ExitCode {
    let plan = Exploration { from, seeds, jobs, ..Exploration::default() };
    let summary = verdict_sim::search::explore::explore(plan, |_, _| {});
    say!("{:016x} over {} seeds from {from}", summary.hash, summary.seeds);
    if summary.seeds == 0 {
        say!("INCOMPLETE: no seed ran");
    }
    ExitCode::from(u8::from(summary.seeds == 0))
}

fn is_verbose() -> bool {
    VERBOSE.load(Ordering::Relaxed)
}

/// Prints what the runs exercised and checked, in the detail that was requested.
fn print_account(account: &Account) {
    say!("{}", if is_verbose() { account.to_string() } else { account.summary() });
}

fn exit_code(result: Result<u8, WriteError>) -> ExitCode {
    ExitCode::from(result.inspect_err(|error| eprintln!("{error}")).unwrap_or(1))
}

/// Builds the world overrides from the command line. Options that are not set are drawn from the
/// seed.
fn given(size: Option<WorldSize>, os: bool, bucket: bool) -> WorldOverrides {
    WorldOverrides { size, os: os.then_some(true), bucket: bucket.then_some(true) }
}

/// Returns a flag that Ctrl-C sets. A second Ctrl-C exits immediately.
fn stop_flag() -> Arc<AtomicBool> {
    let stop = Arc::new(AtomicBool::new(false));
    let set = Arc::clone(&stop);
    let installed = ctrlc::set_handler(move || {
        if set.swap(true, Ordering::Relaxed) {
            std::process::exit(exit_codes::NONDETERMINISM.into());
        }
        eprintln!("stopping; results so far are kept (press Ctrl-C again to exit immediately)");
    });
    if let Err(error) = installed {
        eprintln!("failed to install the Ctrl-C handler, so Ctrl-C will exit immediately: {error}");
    }
    stop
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
