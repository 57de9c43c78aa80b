//! O10: once a new epoch is acknowledged, no later write from the fenced producer is accepted.

use verdict_collections::ChunkMap;

use super::{HistoryIndex, Invariant, Oracle, Report, Violations};
use crate::history::{Event, OpOutcome};

const FENCED_CANNOT_WRITE: Invariant = Invariant::new(
    Oracle::Fencing,
    "Once a new epoch is acknowledged, no write from an older epoch of that producer is accepted.",
);

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    let mut fences: ChunkMap<i64, Vec<(u64, i16)>> = ChunkMap::new();
    for entry in &index.history.entries {
        if let Event::Initialized { pid, epoch, .. } = entry.event {
            fences.entry(pid).or_default().push((entry.at_us, epoch));
        }
    }
    for (app, known) in &index.apps {
        if known.txn.is_none() {
            continue;
        }
        let fence = fences.get(&known.pid).and_then(|fences| {
            fences.iter().find(|&&(at, epoch)| at < known.sent_us && epoch > known.epoch)
        });
        if let Some(&(at, epoch)) = fence {
            index.has_zombie_writes.set(true);
            if known.outcome != OpOutcome::Ok {
                continue;
            }
            let producer = known.pid;
            let is_init = move |event: &Event| match *event {
                Event::Initialized { pid, .. } => pid == producer,
                _ => false,
            };
            violations.add(FENCED_CANNOT_WRITE, || {
                Report::new(format!(
                    "record {app} from producer {producer} epoch {} was sent at {} us and \
                     accepted, but epoch {epoch} had fenced that producer at {at} us",
                    known.epoch, known.sent_us
                ))
                .expected("INVALID_PRODUCER_EPOCH or PRODUCER_FENCED")
                .observed(format!("record {app} was acknowledged"))
                .records([*app])
                .events(1, at, is_init)
            });
        }
    }
}
