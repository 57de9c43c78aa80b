//! The `exhaust` subcommand: reorders the events of the built-in world.

use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use verdict_sim::search::event_orders::run_schedule;
use verdict_sim::search::event_orders::{Schedule, SearchBound, TxnIdSharing, exhaust};
use verdict_sim::trace::Trace;
use verdict_sim::{say, stdout};

use super::run::report_run;
use super::timed;

pub(super) fn replay_schedule(
    ids: TxnIdSharing,
    schedule: &Schedule,
    trace: Trace,
    page: Option<&Path>,
) -> ExitCode {
    let run = run_schedule(ids, schedule, false, trace);
    let command = schedule_command(ids, schedule);
    say!("{command}");
    if let (None, Some(problem)) = (&run.failure, run.unused_pins.first()) {
        say!("stale: {problem}");
        return ExitCode::FAILURE;
    }
    report_run(run, page, "A schedule of two producers", command)
}

fn schedule_command(ids: TxnIdSharing, schedule: &Schedule) -> String {
    let takeover = if ids == TxnIdSharing::Same { " --takeover" } else { "" };
    format!("verdict-sim exhaust --schedule \"{schedule}\"{takeover}")
}

/// Searches with 0, 1, 2, ... delayed events until all schedules are covered or the time limit is
/// reached.
pub(super) fn exhaust_and_report(limit: Duration, max_late: u32) -> ExitCode {
    // A panic is a failure and is reported with its schedule.
    std::panic::set_hook(Box::new(|_| {}));
    say!(
        "bounds: one broker, two version 2 producers with one commit each, and one crash within the first 8 outputs of an input"
    );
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
            let states = covered.states;
            let runs = covered.runs;
            let seconds = took.as_secs_f64();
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
                return if late == 0 { ExitCode::FAILURE } else { ExitCode::SUCCESS };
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
