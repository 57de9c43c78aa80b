//! O12: a node started from only the durable data serves everything that was acknowledged or
//! fetched.

use verdict_collections::ChunkMap;

use super::compaction::match_after_compaction;
use super::explanation::batch_text;
use super::history_index::LatestOffsets;
use super::{HistoryIndex, Invariant, Oracle, Report, Violations};
use crate::history::{Event, HistoryEntry, ObservedBatch, OpOutcome, PartitionNumber};

const FETCHED_IS_DURABLE: Invariant =
    Invariant::new(Oracle::Recovery, "A batch is durable before a consumer can fetch it.");
const ACKNOWLEDGED_IS_DURABLE: Invariant =
    Invariant::new(Oracle::Recovery, "A record is durable before it is acknowledged.");
const RECOVERY_SUCCEEDS: Invariant = Invariant::new(
    Oracle::Recovery,
    "A node that starts from only the durable data serves every partition.",
);

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    let mut seen: ChunkMap<PartitionNumber, ChunkMap<i64, &ObservedBatch>> = ChunkMap::new();
    let mut acknowledged: ChunkMap<PartitionNumber, ChunkMap<i64, u64>> = ChunkMap::new();
    for entry in index.intact {
        match &entry.event {
            Event::Fetched(fetch) => {
                let of = seen.entry(fetch.part).or_default();
                of.extend(fetch.batches.iter().map(|batch| (batch.base, batch)));
            }
            &Event::SendEnded { app, outcome: OpOutcome::Ok, offset: Some(offset) } => {
                if let Some(known) = index.apps.get(&app) {
                    acknowledged.entry(known.part).or_default().insert(offset, app);
                }
            }
            Event::Recovered { part, log_start, batches } => {
                let newest = LatestOffsets::of(index, *part, batches);
                let recovered: ChunkMap<i64, &ObservedBatch> =
                    batches.iter().map(|batch| (batch.base, batch)).collect();
                let fetched = seen.entry(*part).or_default().range(log_start..);
                let differs = fetched.filter(|(base, batch)| {
                    !is_recovered(index, batch, recovered.get(base), &newest)
                });
                for (base, batch) in differs {
                    violations.add(FETCHED_IS_DURABLE, || {
                        lost_batch(entry, *part, batch, recovered.get(base).copied())
                    });
                }
                let acked = acknowledged.entry(*part).or_default().range(log_start..);
                let lost = acked.filter(|&(&at, &app)| match record_at(&recovered, at) {
                    None => !index.may_be_compacted(app, Some(at), &newest),
                    found => found != Some(app),
                });
                for (&offset, &app) in lost {
                    violations.add(ACKNOWLEDGED_IS_DURABLE, || {
                        let found = record_at(&recovered, offset)
                            .map_or_else(|| "no record".to_owned(), |app| format!("record {app}"));
                        Report::new(format!(
                            "at {} us the recovered log of partition {part} has {found} at offset \
                             {offset}, expected the acknowledged record {app}",
                            entry.at_us
                        ))
                        .expected(format!("record {app} at offset {offset}"))
                        .observed(found)
                        .records([app])
                        .entry(entry)
                    });
                }
            }
            Event::Unrecovered { reason } if !index.is_corrupt_at(entry.at_us) => {
                violations.add(RECOVERY_SUCCEEDS, || {
                    Report::new(format!("at {} us recovery failed: {reason}", entry.at_us))
                        .entry(entry)
                });
            }
            _ => {}
        }
    }
}

fn lost_batch(
    entry: &HistoryEntry,
    part: PartitionNumber,
    batch: &ObservedBatch,
    found: Option<&ObservedBatch>,
) -> Report {
    let base = batch.base;
    Report::new(format!(
        "at {} us the recovered log of partition {part} lacks the batch at \
         offset {base}: a consumer had fetched {}, but recovery found {}",
        entry.at_us,
        batch_text(Some(batch)),
        batch_text(found)
    ))
    .expected(batch_text(Some(batch)))
    .observed(batch_text(found))
    .records(batch.apps.first().copied())
    .events(1, entry.at_us, fetch_of(part, base))
    .entry(entry)
}

/// Returns a filter for the fetches that returned the batch at `base`.
fn fetch_of(part: PartitionNumber, base: i64) -> impl Fn(&Event) -> bool {
    move |event| {
        let Event::Fetched(fetch) = event else { return false };
        fetch.part == part && fetch.batches.iter().any(|batch| batch.base == base)
    }
}

fn record_at(batches: &ChunkMap<i64, &ObservedBatch>, offset: i64) -> Option<u64> {
    let (_, batch) = batches.range(..=offset).next_back()?;
    batch.records().find_map(|(at, app)| (at == offset).then_some(app))
}

/// Returns whether a fetched batch was recovered in full, except for records that compaction may
/// have removed.
fn is_recovered(
    index: &HistoryIndex<'_>,
    batch: &ObservedBatch,
    recovered: Option<&&ObservedBatch>,
    newest: &LatestOffsets,
) -> bool {
    if !index.compacted || recovered == Some(&batch) {
        return recovered == Some(&batch);
    }
    recovered.is_none_or(|it| match_after_compaction(it, batch))
        && batch.records().all(|(at, app)| {
            recovered.is_some_and(|it| it.records().any(|one| one == (at, app)))
                || index.may_be_compacted(app, Some(at), newest)
        })
}
