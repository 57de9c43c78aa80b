//! The `explore` subcommand: runs a range of seeds and prints a summary.

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use verdict_core::marks::Mark;
use verdict_sim::explore::{Exploration, ExplorationSummary, RunFailure, RunResult, explore_until};
use verdict_sim::nightly::worst;
use verdict_sim::report::{averages, resident_mb, speed};
use verdict_sim::save::{commit, save_seed};
use verdict_sim::world::Seed;
use verdict_sim::{say, stdout};

use super::{stop_flag, timed};

pub(super) fn explore_and_report(
    plan: Exploration,
    save: Option<&Path>,
    reaches: Option<Mark>,
) -> ExitCode {
    let commit = commit();
    say!("seeds {} to {}, {} jobs", plan.from, plan.from + plan.seeds, plan.jobs);
    let stop = stop_flag();
    let failing = |number: u64, failure: &RunFailure| {
        let seed = Seed { number, given: plan.given };
        // Save before printing, because printing exits the process if stdout is closed.
        let saved = save.map(|dir| save_seed(dir, seed, &commit));
        stdout::found(failure.exit_code());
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
