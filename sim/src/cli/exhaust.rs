//! The `exhaust` subcommand: tries every schedule of a small world.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use verdict_sim::exhaust::{Schedule, SearchBound, TxnIdSharing, exhaust};
use verdict_sim::{say, stdout};

use super::timed;

pub(super) fn schedule_command(ids: TxnIdSharing, schedule: &Schedule) -> String {
    let takeover = if ids == TxnIdSharing::Same { " --takeover" } else { "" };
    format!("verdict-sim exhaust --schedule \"{schedule}\"{takeover}")
}

/// Searches with 0, 1, 2, ... delayed events until all schedules are covered or the time limit is
/// reached.
pub(super) fn exhaust_and_report(limit: Duration, max_late: u32) -> ExitCode {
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
                stdout::found(failure.exit_code());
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
