//! O1: no acknowledged record is lost.

use std::collections::{BTreeMap, BTreeSet};

use super::compaction::match_after_compaction;
use super::history_index::FinalLog;
use super::{HistoryIndex, Violations};
use crate::history::{DeliveredRecord as Seen, Event, ObservedFetch, OpOutcome, deliver};

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    check_no_gaps(index, violations);
    if !index.has_logs() || index.damaged {
        return;
    }
    check_fetched_batches_remain(index, violations);
    check_checkpoints_survive(index, violations);
    let mut locations: BTreeMap<u64, (u16, i64)> = BTreeMap::new();
    let mut visible = BTreeSet::new();
    for (&part, log) in &index.logs {
        for batch in &log.batches {
            locations.extend(batch.records().map(|(at, app)| (app, (part, at))));
        }
        visible.extend(log.visible.iter().map(|&(_, app)| app));
    }
    for (&app, known) in &index.apps {
        let location = locations.get(&app);
        let start = index.logs.get(&known.part).map_or(0, |log| log.start);
        match (known.outcome, location, known.offset) {
            (OpOutcome::Ok, None, at) if index.may_be_compacted(app, at, &index.latest_offsets) => {
            }
            (OpOutcome::Ok, None, offset)
                if offset.map_or(start == 0, |offset| offset >= start) =>
            {
                violations.add(1, || {
                    let at =
                        offset.map_or_else(String::new, |offset| format!(" at offset {offset}"));
                    format!("record {app} was acknowledged{at}, but is missing from the log")
                });
            }
            (OpOutcome::Ok, Some(&(part, at)), Some(offset))
                if (part, at) != (known.part, offset) =>
            {
                violations.add(1, || {
                    format!(
                        "record {app} was acknowledged at {}-{offset}, but is stored at \
                             {part}-{at}",
                        known.part
                    )
                });
            }
            (OpOutcome::Failed, Some(&(part, at)), _) => violations
                .add(1, || format!("record {app} was rejected, but is in the log at {part}-{at}")),
            _ => {}
        }
    }
    for (txn, known) in &index.txns {
        if known.ended != Some((true, OpOutcome::Ok)) {
            continue;
        }
        for app in &known.apps {
            let Some(record) = index.apps.get(app) else { continue };
            let start = index.logs.get(&record.part).map_or(0, |log| log.start);
            let gone = record.offset.map_or(start > 0, |offset| offset < start);
            let cleaned = index.may_be_compacted(*app, record.offset, &index.latest_offsets);
            if record.outcome == OpOutcome::Ok && !visible.contains(app) && !gone && !cleaned {
                violations.add(1, || {
                    format!("transaction {txn} was committed, but its record {app} is not visible")
                });
            }
        }
    }
}

/// Checks that every batch that was ever fetched, acknowledged or not, is still at the same offset.
fn check_fetched_batches_remain(index: &HistoryIndex<'_>, violations: &mut Violations) {
    for (at_us, fetch) in index.fetches().filter(|(_, fetch)| !fetch.is_final) {
        let Some(log) = index.logs.get(&fetch.part).filter(|log| at_us <= log.read_us) else {
            continue;
        };
        if index.compacted {
            check_compacted_log(index, log, at_us, fetch, violations);
            continue;
        }
        for batch in fetch.batches.iter().filter(|batch| batch.base >= log.start) {
            let known = log.batch_at(batch.base);
            if known != Some(batch) {
                violations.add(1, || {
                    format!(
                        "a fetch of partition {} at {at_us} us returned the batch at offset \
                             {} with records {:?}, but the final log has {:?} there",
                        fetch.part,
                        batch.base,
                        batch.apps,
                        known.map(|known| &known.apps)
                    )
                });
            }
        }
    }
}

/// Checks a fetch against a compacted log. A remaining batch must have the same producer and record
/// offsets, a committed record may be missing only if compaction may remove it, and a marker must
/// not be removed before the records of its transaction.
fn check_compacted_log(
    index: &HistoryIndex<'_>,
    log: &FinalLog,
    at_us: u64,
    fetch: &ObservedFetch,
    violations: &mut Violations,
) {
    let part = fetch.part;
    for batch in fetch.batches.iter().filter(|batch| batch.base >= log.start) {
        if let Some(known) =
            log.batch_at(batch.base).filter(|known| !match_after_compaction(known, batch))
        {
            violations.add(1, || {
                format!(
                    "a fetch of partition {part} at {at_us} us returned {batch:?}, but the \
                     final log has {known:?}, which is not a compacted form of it"
                )
            });
        }
        if batch.kind.is_marker() {
            let unmarked = log.spans.iter().find(|span| {
                span.pid == batch.pid
                    && span.first < batch.base
                    && span.marker.is_none_or(|(offset, _)| offset > batch.base)
            });
            if let Some(span) = unmarked {
                violations.add(1, || {
                    format!(
                        "partition {part}: the marker at offset {} was removed, but its \
                             transaction still has records at offset {}",
                        batch.base, span.first
                    )
                });
            }
        }
    }
    let visible: BTreeSet<(i64, u64)> = log.visible.iter().copied().collect();
    for seen in deliver(fetch).iter().filter(|seen| fetch.committed && seen.offset >= log.start) {
        let Seen { offset, app } = *seen;
        if !visible.contains(&(offset, app))
            && !index.may_be_compacted(app, Some(offset), &index.latest_offsets)
        {
            violations.add(1, || {
                format!(
                    "a read_committed fetch returned record {app} at {part}-{offset} at {at_us} \
                     us, but compaction removed it although it should have been retained"
                )
            });
        }
    }
}

/// Checks that a power loss keeps everything that a checkpoint made durable, in every durability
/// mode.
fn check_checkpoints_survive(index: &HistoryIndex<'_>, violations: &mut Violations) {
    for entry in &index.history.entries {
        if let Event::PowerLost { since_us, lost_us, keeps_durable: false } = entry.event {
            violations.add(1, || {
                format!(
                    "the power loss at {lost_us} us discarded all writes since {since_us} us, \
                     including data that a checkpoint had made durable"
                )
            });
        }
    }
}

/// Checks that the batches in a Fetch response are contiguous from the fetch offset.
fn check_no_gaps(facts: &HistoryIndex<'_>, violations: &mut Violations) {
    for (at_us, fetch) in facts.fetches() {
        let mut next = fetch.from;
        for (batch_index, batch) in fetch.batches.iter().enumerate() {
            let fits = if batch_index == 0 {
                batch.base <= next && next <= batch.last
            } else {
                batch.base == next
            };
            // Compaction may remove entire batches.
            let fits = fits || (facts.compacted && next <= batch.base.max(batch.last));
            if !fits {
                violations.add(1, || {
                    format!(
                        "a fetch of partition {} from offset {} at {at_us} us has a gap: \
                             expected offset {next}, got offsets {} to {}",
                        fetch.part, fetch.from, batch.base, batch.last
                    )
                });
                break;
            }
            next = batch.last + 1;
        }
    }
}
