//! The `explore`, `branch` and `nightly` subcommands, which run many seeds and report the results.

use std::process::ExitCode;
use std::sync::atomic::Ordering;
use std::time::Duration;

use verdict_core::marks::Mark;
use verdict_sim::search::branching::explore_branches;
use verdict_sim::search::explore::{
    Exploration, ExplorationSummary, explore_until, explore_without_checks,
};
use verdict_sim::search::nightly::NightlyConfig;
use verdict_sim::search::report::{averages, resident_mb, speed};
use verdict_sim::search::save::{commit, save_branch, save_seed};
use verdict_sim::world::run::{RunFailure, RunResult};
use verdict_sim::world::{Seed, WorldOverrides};
use verdict_sim::{say, stdout};

use super::args::{BranchArgs, ExploreArgs, NightlyArgs};
use super::results::{Problem, Results, TestCase, WriteError, shell_word};
use super::search::{SearchCommand, Strategy};
use super::{given, is_verbose, print_account, stop_flag, timed};

pub(super) fn explore_and_report(args: &ExploreArgs) -> Result<u8, WriteError> {
    if let Some(file) = &args.search.scenario {
        let strategy = Strategy::Random { from: args.from, seeds: args.seeds };
        let save = args.save.as_deref();
        return SearchCommand { file, strategy, args: &args.search, jobs: args.jobs, save }
            .run(&args.results);
    }
    args.results.start("explore")?;
    let plan = Exploration {
        from: args.from,
        given: given(args.size, args.os, args.bucket),
        clusters: args.clusters,
        seeds: args.seeds,
        jobs: args.jobs,
        check_every: args.check_every,
        most_failures: args.failures.max(1),
    };
    let commit = commit();
    let stop = stop_flag();
    say!("seeds {} to {}, {} jobs", plan.from, plan.from.saturating_add(plan.seeds), plan.jobs);
    let failing = |number: u64, failure: &RunFailure| {
        let seed = Seed { number, given: plan.given };
        // Save before printing, because printing exits the process if stdout is closed.
        let saved = args.save.as_ref().map(|dir| save_seed(dir, seed, &commit));
        stdout::found(failure.exit_code());
        say!("seed {number}: {failure}");
        say!("  verdict-sim run {seed} --trace");
        match saved {
            Some(Ok(path)) => say!("  verdict-sim shrink {}", shell_word(&path)),
            Some(Err(error)) => say!("  failed to save the seed: {error}"),
            None => say!("  verdict-sim shrink {seed}"),
        }
    };
    let reached = |_: &ExplorationSummary, number: u64, run: &RunResult| {
        let count = |mark: Mark| run.marks.get(mark as usize).copied().unwrap_or(0);
        if let Some(mark) = args.reaches.filter(|&mark| count(mark) > 0) {
            say!("seed {number} hits {} {} times", mark.name(), count(mark));
        }
    };
    let (summary, took) = timed(|| match args.without_checks {
        false => explore_until(plan, &stop, failing, reached),
        true => explore_without_checks(plan, &stop, failing, reached),
    });
    let range = range_case(args, &summary, took, stop.load(Ordering::Relaxed));
    let incomplete = range.problem.as_ref().map(|problem| problem.message.clone());
    let code = args.results.finish(&results_of("explore", &summary, plan.given, range));
    report(&summary, took, plan.jobs);
    if let Some(reason) = incomplete {
        say!("INCOMPLETE: {reason}");
    }
    Ok(code)
}

/// Returns the test case that states whether the whole range of seeds ran.
fn range_case(
    args: &ExploreArgs,
    summary: &ExplorationSummary,
    took: Duration,
    interrupted: bool,
) -> TestCase {
    let size = args.size.map(|size| format!(" --size {}", size.name())).unwrap_or_default();
    let flags = [
        (args.clusters, " --clusters"),
        (args.os, " --os"),
        (args.bucket, " --bucket"),
        (args.without_checks, " --without-checks"),
    ];
    let flags: String = flags.iter().filter(|flag| flag.0).map(|flag| flag.1).collect();
    let range = format!("--from {} --seeds {}{size}{flags}", args.from, args.seeds);
    let name = format!("every seed ran: {range}");
    let command = format!("verdict-sim explore {range}");
    let progress = format!("after {} of {} seeds", summary.seeds, args.seeds);
    let (kind, message) = if summary.seeds == 0 && !interrupted {
        ("empty", "no seed ran: the range is empty, or no seed in it matches the options".into())
    } else if summary.seeds == args.seeds {
        return TestCase::new(name, took, None).with_command(command);
    } else if interrupted {
        ("interrupted", format!("interrupted {progress}"))
    } else if summary.failures.len() >= args.failures.max(1) {
        ("stopped", format!("stopped {progress}, at the limit set by --failures"))
    } else if args.from.checked_add(args.seeds).is_none() {
        ("stopped", format!("stopped {progress}, at the largest seed"))
    } else {
        // `--clusters` and `--os` skip the seeds that generate other worlds.
        return TestCase::new(name, took, None).with_command(command);
    };
    TestCase::incomplete(name, took, kind, &message).with_command(command)
}

/// Builds results with one case for the exploration as a whole and one for each failing seed.
fn results_of(
    command: &str,
    summary: &ExplorationSummary,
    given: WorldOverrides,
    whole: TestCase,
) -> Results {
    let mut results = Results::new(command);
    results.add_runs(summary.seeds, &summary.marks);
    results.account.add(&summary.account);
    results.add_case(whole);
    for &(number, ref failure) in &summary.failures {
        let case = TestCase::new(format!("seed {number}"), Duration::ZERO, Some(failure.into()));
        let seed = Seed { number, given };
        results.add_case(case.with_command(format!("verdict-sim run {seed} --trace")));
    }
    results
}

pub(super) fn branch_and_report(args: &BranchArgs) -> ExitCode {
    let first = Seed { number: args.from, given: given(None, false, args.bucket) };
    let (summary, took) = timed(|| explore_branches(first, args.runs, args.jobs));
    let totals = format!(
        "{} runs in {:.1} s, {} of them branches",
        summary.runs,
        took.as_secs_f64(),
        summary.branches
    );
    let Some((run, failure)) = summary.failure else {
        say!("{totals}; none failed");
        return ExitCode::SUCCESS;
    };
    // Save before printing, because printing exits the process if stdout is closed.
    let saved = save_branch(&args.save, &run, &commit());
    stdout::found(failure.exit_code());
    say!("seed {} with {} branches: {failure}", run.seed().number, run.depth());
    match saved {
        Ok(path) => say!("  verdict-sim replay {} --trace", shell_word(&path)),
        Err(error) => say!("  failed to save the run: {error}"),
    }
    say!("{totals}");
    ExitCode::from(failure.exit_code())
}

pub(super) fn run_nightly(args: &NightlyArgs) -> Result<u8, WriteError> {
    args.results.start("nightly")?;
    // Panics are saved as failures, so the nightly run does not print each one.
    std::panic::set_hook(Box::new(|_| {}));
    let nightly = NightlyConfig {
        time: Duration::from_secs_f64(args.hours.clamp(0.0, 1_000.0) * 3_600.0),
        jobs: args.jobs,
        from: args.from,
        save: args.save.clone(),
        every: Duration::from_secs(args.every_s),
        shrink: Duration::from_secs(args.shrink_s),
        sample: 100,
    };
    let (night, took) = timed(|| nightly.run(&stop_flag()));
    print_account(&night.summary.account);
    let problem = (night.exit_code != 0)
        .then(|| Problem::new("nightly", night.complaints.join("\n"), night.exit_code));
    let whole = TestCase::new(format!("nightly --from {}", args.from), took, problem);
    let given = WorldOverrides::default();
    Ok(args.results.finish(&results_of("nightly", &night.summary, given, whole)))
}

fn report(summary: &ExplorationSummary, took: Duration, jobs: usize) {
    let missed: Vec<&str> = summary.marks_missed().map(Mark::name).collect();
    if is_verbose() {
        say!("marks:");
        for (mark, count) in Mark::ALL.iter().zip(&summary.marks) {
            say!("  {count:>12} {}", mark.name());
        }
        if !missed.is_empty() {
            say!("NEVER HIT ({}): {}", missed.len(), missed.join(" "));
        }
        say!("{}", averages(summary));
        if let Some(mb) = resident_mb() {
            say!("{mb} MB resident");
        }
    }
    say!("{}", speed(summary, took, jobs));
    say!("hash {:016x}", summary.hash);
    print_account(&summary.account);
    if !is_verbose() {
        say!("{} reachable coverage marks were not hit; --verbose lists them", missed.len());
    }
    say!("{} failing seeds", summary.failures.len());
}
