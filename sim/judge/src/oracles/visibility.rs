//! O4, O5 and O7: the records that read_committed consumers see.

use std::collections::{BTreeMap, BTreeSet};

use super::history_index::FinalLog;
use super::{HistoryIndex, Violations};
use crate::history::{BatchKind, ObservedBatch, ObservedFetch, OpOutcome, TxnNumber, deliver};

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    for (at_us, fetch) in index.fetches().filter(|(_, fetch)| fetch.committed) {
        check_against_requests(index, at_us, fetch, violations);
        if let Some(log) = index.logs.get(&fetch.part) {
            check_against_log(index, log, at_us, fetch, violations);
        }
    }
    check_atomicity(index, violations);
}

/// Checks O4 against the client requests: a visible record was sent, and its commit was requested
/// before the fetch completed.
fn check_against_requests(
    index: &HistoryIndex<'_>,
    at_us: u64,
    fetch: &ObservedFetch,
    violations: &mut Violations,
) {
    for seen in deliver(fetch) {
        let Some(known) = index.apps.get(&seen.app) else {
            violations.add(4, || {
                format!(
                    "partition {} offset {}: a fetch returned record {}, which no client sent",
                    fetch.part, seen.offset, seen.app
                )
            });
            continue;
        };
        let Some(txn) = known.txn.and_then(|txn| index.txns.get(&txn)) else { continue };
        if txn.commit_asked_us.is_none_or(|asked| asked > at_us) {
            violations.add(4, || {
                format!(
                    "read_committed returned record {} at {}-{}, but the commit of its \
                         transaction {:?} had not been requested",
                    seen.app, fetch.part, seen.offset, known.txn
                )
            });
        }
    }
}

/// Checks O4 and O7 against the final log: the client's filter drops exactly the aborted
/// transactions.
fn check_against_log(
    facts: &HistoryIndex<'_>,
    log: &FinalLog,
    at_us: u64,
    fetch: &ObservedFetch,
    violations: &mut Violations,
) {
    let (Some(first), Some(last)) = (fetch.batches.first(), fetch.batches.last()) else { return };
    let delivered: BTreeSet<i64> = deliver(fetch).iter().map(|seen| seen.offset).collect();
    // The fetch may lack records of the final log, if a crash later undid their compaction.
    let fetched: BTreeSet<(i64, u64)> =
        fetch.batches.iter().flat_map(ObservedBatch::records).collect();
    for span in &log.spans {
        if span.first > last.last {
            break;
        }
        let closed_before_watermark =
            span.marker.filter(|&(offset, _)| offset < fetch.high_watermark || facts.bounds_first);
        for batch in span.batches.iter().filter_map(|&batch_index| log.batches.get(batch_index)) {
            if batch.last < first.base || batch.base > last.last || batch.last < fetch.from {
                continue;
            }
            let mut wanted = batch
                .records()
                .filter(|one| one.0 >= fetch.from && fetched.contains(one))
                .peekable();
            if wanted.peek().is_none() {
                continue;
            }
            let is_delivered = wanted.any(|(at, _)| delivered.contains(&at));
            match closed_before_watermark {
                None if is_delivered => violations.add(4, || {
                    format!(
                        "at {at_us} us read_committed returned {}-{}, which belongs to an \
                             open transaction of producer {}",
                        fetch.part, batch.base, span.pid
                    )
                }),
                Some((_, false)) if is_delivered => {
                    let named = fetch.aborted.contains(&(span.pid, span.first));
                    let oracle = if named { 4 } else { 7 };
                    violations.add(oracle, || {
                        format!(
                            "at {at_us} us read_committed returned {}-{}, which belongs to \
                                 the aborted transaction of producer {} starting at offset {}; \
                                 the response's list of aborted transactions {} it",
                            fetch.part,
                            batch.base,
                            span.pid,
                            span.first,
                            if named { "includes" } else { "omits" }
                        )
                    });
                }
                Some((_, true)) if !is_delivered => violations.add(7, || {
                    format!(
                        "at {at_us} us the response's list of aborted transactions hid \
                             {}-{}, which belongs to the committed transaction of producer {} \
                             starting at offset {}",
                        fetch.part, batch.base, span.pid, span.first
                    )
                }),
                _ => {}
            }
        }
    }
    let hidden = fetch.batches.iter().find(|batch| {
        batch.kind == BatchKind::Plain
            && batch.records().any(|(at, _)| at >= fetch.from && !delivered.contains(&at))
    });
    if let Some(batch) = hidden {
        violations.add(7, || {
            format!(
                "at {at_us} us read_committed hid the non-transactional batch at {}-{}",
                fetch.part, batch.base
            )
        });
    }
}

/// Checks O5: at the end, either all or none of a transaction is visible.
fn check_atomicity(facts: &HistoryIndex<'_>, violations: &mut Violations) {
    if !facts.has_logs() || facts.damaged {
        return;
    }
    let visible: BTreeSet<u64> =
        facts.logs.values().flat_map(|log| log.visible.iter().map(|&(_, app)| app)).collect();
    for (txn, known) in &facts.txns {
        let present = known.apps.iter().find(|app| visible.contains(app));
        let missing = known.apps.iter().find(|app| {
            !visible.contains(app)
                && !facts.may_be_compacted(**app, None, &facts.latest_offsets)
                && facts.apps.get(app).is_some_and(|record| {
                    let start = facts.logs.get(&record.part).map_or(0, |log| log.start);
                    record.outcome == OpOutcome::Ok
                        && record.offset.map_or(start == 0, |offset| offset >= start)
                })
        });
        if let (Some(present), Some(missing)) = (present, missing) {
            violations.add(5, || {
                format!(
                    "transaction {txn} is not atomic: record {present} is visible, but record \
                     {missing} is not"
                )
            });
        }
    }
    let mut decisions: BTreeMap<TxnNumber, (bool, i64)> = BTreeMap::new();
    for log in facts.logs.values() {
        for span in &log.spans {
            let Some((offset, commit)) = span.marker else { continue };
            let apps = span.batches.iter().filter_map(|&batch_index| log.batches.get(batch_index));
            let txns: BTreeSet<TxnNumber> = apps
                .flat_map(|batch| &batch.apps)
                .filter_map(|app| facts.apps.get(app)?.txn)
                .collect();
            for txn in txns {
                let (other, at) = *decisions.entry(txn).or_insert((commit, offset));
                if other != commit {
                    violations.add(5, || {
                        format!(
                            "transaction {txn} has both a COMMIT and an ABORT marker, at \
                             offsets {at} and {offset}"
                        )
                    });
                }
            }
        }
    }
}
