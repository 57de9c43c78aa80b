//! The canary: deliberate defects that the simulator must detect. It shows that a run without
//! violations is meaningful.
//!
//! There are two checks. A *history* that no exactly-once broker can produce verifies that the
//! oracles report violations. A *world* whose disk acknowledges syncs without performing them
//! verifies the whole path from the choices to the oracles: the broker acknowledges a record,
//! crashes and loses it.

use crate::history::{Event, History, ObservedFetch, OpOutcome};
use crate::oracles::{Oracle, assess_history};
use crate::scenario::recorded_run::RecordedRun;
use crate::trace::Trace;
use crate::world::run::{RunResult, recorded_plan};
use crate::world::{Seed, WorldOverrides, WorldSize};

/// The number of seeds within which the lying disk must be detected. Detection needs a crash, which
/// half of all seeds have.
const SEEDS: u64 = 100;

/// Runs both checks and returns the run in which the lying disk was detected.
///
/// # Errors
///
/// Returns a description of the defect that was not detected.
pub fn check() -> Result<(RecordedRun, RunResult), String> {
    if !assess_history(&lost_record()).violations.iter().any(|found| found.oracle == 1) {
        return Err(
            "the oracle durability did not report a history in which an acknowledged record is missing".to_owned()
        );
    }
    find().ok_or_else(|| {
        format!("no violation found in {SEEDS} seeds with a disk that ignores syncs")
    })
}

/// Returns a history in which an acknowledged record is missing from the final read.
fn lost_record() -> History {
    let mut history = History::default();
    let pid = 1;
    let epoch = 0;
    let sequence = 0;
    history.push(1, 1, Event::Sent { app: 1, part: 0, txn: None, pid, epoch, sequence });
    history.push(2, 1, Event::SendEnded { app: 1, outcome: OpOutcome::Ok, offset: Some(0) });
    for committed in [false, true] {
        let fetch = ObservedFetch {
            part: 0,
            committed,
            from: 0,
            asked_us: 3,
            high_watermark: 0,
            last_stable: 0,
            log_start: 0,
            aborted: Vec::new(),
            batches: Vec::new(),
            is_final: true,
            broker: 0,
        };
        history.push(4, 0, Event::Fetched(Box::new(fetch)));
    }
    history
}

/// Returns the run of the first seed in which O1 detects the lying disk. Its world is small, because the
/// manual shrinks it as an example.
fn find() -> Option<(RecordedRun, RunResult)> {
    let size = Some(WorldSize::Small);
    let given = WorldOverrides { size, os: Some(false), bucket: Some(false) };
    (0..SEEDS).find_map(|number| {
        let (mut recorded, _) = RecordedRun::of_seed(Seed { number, given });
        recorded.cuts.lying_disk = true;
        // The canary should name the lost record. Worlds with power loss report lost data as a
        // whole, and oracles that may report before O1 do not name a record either, so skip both.
        if recorded_plan(&recorded.choices, &recorded.cuts).loses_power {
            return None;
        }
        let mut run = recorded.run(Trace::quiet());
        if run
            .failure
            .as_ref()
            .is_none_or(|failure| failure.oracle() != Some(Oracle::Durability.number()))
        {
            return None;
        }
        recorded.choices = run.recording.take().unwrap_or_default();
        Some((recorded, run))
    })
}

/// Returns a small failing run for use in tests. Panics if there is none.
#[doc(hidden)]
pub fn failing_run() -> (RecordedRun, RunResult) {
    find().expect("the lying disk should be detected within 100 seeds")
}
