//! O12: a node started from only the durable data serves everything that was acknowledged or
//! fetched.

use std::collections::BTreeMap;

use super::compaction::{LatestOffsets, match_after_compaction};
use super::{HistoryIndex, Violations};
use crate::history::{Event, ObservedBatch, OpOutcome, PartitionNumber};

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    if index.damaged {
        return;
    }
    let mut seen: BTreeMap<PartitionNumber, BTreeMap<i64, &ObservedBatch>> = BTreeMap::new();
    let mut acknowledged: BTreeMap<PartitionNumber, BTreeMap<i64, u64>> = BTreeMap::new();
    for entry in &index.history.entries {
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
                let newest = LatestOffsets::of(*part, batches);
                let recovered: BTreeMap<i64, &ObservedBatch> =
                    batches.iter().map(|batch| (batch.base, batch)).collect();
                let fetched = seen.entry(*part).or_default().range(log_start..);
                let differs = fetched.filter(|(base, batch)| {
                    !is_recovered(index, batch, recovered.get(base), &newest)
                });
                for (base, batch) in differs {
                    violations.add(12, || {
                        format!(
                            "at {} us the recovered log of partition {part} lacks the batch \
                                 at offset {base}: a consumer had fetched records {:?}, but \
                                 recovery found {:?}",
                            entry.at_us,
                            batch.apps,
                            recovered.get(base).map(|known| &known.apps)
                        )
                    });
                }
                let acked = acknowledged.entry(*part).or_default().range(log_start..);
                let lost = acked.filter(|&(&at, &app)| match record_at(&recovered, at) {
                    None => !index.may_be_compacted(app, Some(at), &newest),
                    found => found != Some(app),
                });
                for (&offset, &app) in lost {
                    violations.add(12, || {
                        format!(
                            "at {} us the recovered log of partition {part} has {:?} at \
                                 offset {offset}, expected the acknowledged record {app}",
                            entry.at_us,
                            record_at(&recovered, offset)
                        )
                    });
                }
            }
            Event::Unrecovered { reason } => {
                violations.add(12, || format!("at {} us recovery failed: {reason}", entry.at_us));
            }
            _ => {}
        }
    }
}

fn record_at(batches: &BTreeMap<i64, &ObservedBatch>, offset: i64) -> Option<u64> {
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
