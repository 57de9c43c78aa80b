//! O4, O5 and O7: the records that read_committed consumers see.

use verdict_collections::{ChunkMap, ChunkSet};

use super::explanation::batch_text;
use super::history_index::{FinalLog, RecordInfo, TxnSpan};
use super::{HistoryIndex, Invariant, Oracle, Report, Subject, Violations};
use crate::history::{
    BatchKind, Event, ObservedBatch, ObservedFetch, OpOutcome, TxnNumber, deliver,
};

const ABORTED_IS_HIDDEN: Invariant = Invariant::new(
    Oracle::Isolation,
    "A read_committed consumer receives no record of an aborted transaction.",
);
const ABORTED_IS_LISTED: Invariant = Invariant::new(
    Oracle::AbortedTransactions,
    "A read_committed Fetch response lists every aborted transaction whose records it contains.",
);
const FETCHED_WAS_SENT: Invariant =
    Invariant::new(Oracle::Isolation, "A fetch returns only records that a client sent.");
const VISIBLE_AFTER_COMMIT_REQUEST: Invariant = Invariant::new(
    Oracle::Isolation,
    "read_committed returns a transactional record only after its producer has requested the \
     commit.",
);
const OPEN_IS_HIDDEN: Invariant = Invariant::new(
    Oracle::Isolation,
    "read_committed returns no record of a transaction whose marker is not below the high \
     watermark.",
);
const COMMITTED_IS_NOT_LISTED: Invariant = Invariant::new(
    Oracle::AbortedTransactions,
    "The list of aborted transactions in a Fetch response hides no committed record.",
);
const PLAIN_IS_VISIBLE: Invariant = Invariant::new(
    Oracle::AbortedTransactions,
    "read_committed hides no non-transactional record.",
);
const ALL_OR_NOTHING: Invariant = Invariant::new(
    Oracle::Atomicity,
    "read_committed consumers see either all acknowledged records of a transaction or none.",
);
const MARKERS_AGREE: Invariant =
    Invariant::new(Oracle::Atomicity, "All markers of a transaction carry the same decision.");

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
            violations.add(FETCHED_WAS_SENT, || {
                Report::new(format!(
                    "partition {} offset {}: a fetch returned record {}, which no client sent",
                    fetch.part, seen.offset, seen.app
                ))
                .expected("only records that were sent")
                .observed(format!("record {}", seen.app))
                .fetch(at_us, fetch)
            });
            continue;
        };
        let Some((number, txn)) = known.txn.and_then(|txn| index.txns.get_key_value(&txn)) else {
            continue;
        };
        let pid = known.pid;
        if txn.commit_asked_us.is_none_or(|asked| asked > at_us)
            && !may_have_lost_marker(index, known, at_us)
        {
            violations.add(VISIBLE_AFTER_COMMIT_REQUEST, || {
                Report::new(format!(
                    "read_committed returned record {} at {}-{}, but the commit of its \
                     transaction {number} had not been requested",
                    seen.app, fetch.part, seen.offset
                ))
                .expected(format!("record {} is not returned", seen.app))
                .observed(format!("it is returned at offset {}", seen.offset))
                .records([seen.app])
                .fetch(at_us, fetch)
                .events(1, at_us, move |event| is_marker_for(event, pid))
            });
        }
    }
}

/// Returns whether recovery may have truncated the abort marker of a record, and a later commit of
/// its producer may then have covered the record.
fn may_have_lost_marker(index: &HistoryIndex<'_>, record: &RecordInfo, at_us: u64) -> bool {
    let is_later_commit = |other: &RecordInfo| {
        let requested_us = other.txn.and_then(|txn| index.txns.get(&txn)?.commit_asked_us);
        other.pid == record.pid
            && requested_us.is_some_and(|us| (record.sent_us..=at_us).contains(&us))
    };
    index.may_be_truncated(record.part, at_us)
        && index.is_intact_at(record.sent_us)
        && index.was_corrupted(record.part)
        && index.apps.values().any(is_later_commit)
}

fn is_marker_for(event: &Event, producer: i64) -> bool {
    matches!(*event, Event::MarkerAsked { pid, .. } if pid == producer)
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
    let delivered: ChunkSet<i64> = deliver(fetch).iter().map(|seen| seen.offset).collect();
    // The fetch may lack records of the final log, if a crash later undid their compaction.
    let fetched: ChunkSet<(i64, u64)> =
        fetch.batches.iter().flat_map(ObservedBatch::records).collect();
    for span in &log.spans {
        if span.first > last.last {
            break;
        }
        let marker =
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
            FetchedBatch { at_us, fetch, span, batch, marker, is_delivered }.check(violations);
        }
    }
    let hidden = fetch.batches.iter().find(|batch| {
        batch.kind == BatchKind::Plain
            && batch.records().any(|(at, _)| at >= fetch.from && !delivered.contains(&at))
    });
    if let Some(batch) = hidden {
        violations.add(PLAIN_IS_VISIBLE, || {
            Report::new(format!(
                "at {at_us} us read_committed hid the non-transactional batch at {}-{}",
                fetch.part, batch.base
            ))
            .expected(format!("the consumer receives {}", batch_text(Some(batch))))
            .observed("it drops them")
            .offset(fetch.part, batch.base)
            .fetch(at_us, fetch)
        });
    }
}

/// A transactional batch in a read_committed Fetch response.
struct FetchedBatch<'h> {
    at_us: u64,
    fetch: &'h ObservedFetch,
    span: &'h TxnSpan,
    batch: &'h ObservedBatch,
    /// The transaction's marker, if it is below the high watermark: its offset and whether it is a
    /// commit.
    marker: Option<(i64, bool)>,
    /// Whether the consumer's filter lets the batch through.
    is_delivered: bool,
}

impl FetchedBatch<'_> {
    fn check(&self, violations: &mut Violations) {
        let Self { at_us, fetch, span, batch, marker, is_delivered } = *self;
        match marker {
            None if is_delivered => violations.add(OPEN_IS_HIDDEN, || {
                Report::new(format!(
                    "at {at_us} us read_committed returned {}-{}, which belongs to an \
                     open transaction of producer {}",
                    fetch.part, batch.base, span.pid
                ))
                .expected(format!("no records from offset {} on", span.first))
                .observed(batch_text(Some(batch)))
                .offset(fetch.part, batch.base)
                .fetch(at_us, fetch)
            }),
            Some((_, false)) if is_delivered => {
                let named = fetch.aborted.contains(&(span.pid, span.first));
                let invariant = if named { ABORTED_IS_HIDDEN } else { ABORTED_IS_LISTED };
                violations.add(invariant, || {
                    Report::new(format!(
                        "at {at_us} us read_committed returned {}-{}, which belongs to \
                         the aborted transaction of producer {} starting at offset {}; \
                         the response's list of aborted transactions {} it",
                        fetch.part,
                        batch.base,
                        span.pid,
                        span.first,
                        if named { "includes" } else { "omits" }
                    ))
                    .expected(format!("the consumer drops offset {}", batch.base))
                    .observed(format!("it receives {}", batch_text(Some(batch))))
                    .offset(fetch.part, batch.base)
                    .fetch(at_us, fetch)
                });
            }
            Some((_, true)) if !is_delivered => violations.add(COMMITTED_IS_NOT_LISTED, || {
                Report::new(format!(
                    "at {at_us} us the response's list of aborted transactions hid \
                     {}-{}, which belongs to the committed transaction of producer {} \
                     starting at offset {}",
                    fetch.part, batch.base, span.pid, span.first
                ))
                .expected(format!("the consumer receives {}", batch_text(Some(batch))))
                .observed("it drops them as aborted")
                .offset(fetch.part, batch.base)
                .fetch(at_us, fetch)
            }),
            _ => {}
        }
    }
}

/// Checks O5: at the end, either all or none of a transaction is visible.
fn check_atomicity(facts: &HistoryIndex<'_>, violations: &mut Violations) {
    if !facts.has_logs() {
        return;
    }
    let visible: ChunkSet<u64> =
        facts.logs.values().flat_map(|log| log.visible.iter().map(|&(_, app)| app)).collect();
    for (txn, known) in &facts.txns {
        let is_read = known.apps.iter().all(|app| facts.logs.contains_key(&facts.apps[app].part));
        let has_ended = matches!(known.ended, Some((_, OpOutcome::Ok)));
        facts.count_judged(Subject::Transactions, usize::from(is_read && has_ended));
        let present = known.apps.iter().find(|app| visible.contains(app));
        let missing = known.apps.iter().find(|app| {
            !visible.contains(app)
                && !facts.may_be_compacted(**app, None, &facts.latest_offsets)
                && facts.apps.get(app).is_some_and(|record| {
                    let start = facts.readable_from(record.part);
                    record.outcome == OpOutcome::Ok
                        && record.offset.map_or(start == 0, |offset| offset >= start)
                })
        });
        if let (Some(present), Some(missing)) = (present, missing) {
            violations.add(ALL_OR_NOTHING, || {
                Report::new(format!(
                    "transaction {txn} is not atomic: record {present} is visible, but record \
                     {missing} is not"
                ))
                .expected(format!("both record {present} and record {missing}, or neither"))
                .observed(format!("only record {present}"))
                .records([*present, *missing])
                .final_read(facts.apps[missing].part)
            });
        }
    }
    let mut decisions: ChunkMap<TxnNumber, (bool, i64)> = ChunkMap::new();
    for (&part, log) in &facts.logs {
        for span in &log.spans {
            let Some((offset, commit)) = span.marker else { continue };
            let apps = span.batches.iter().filter_map(|&batch_index| log.batches.get(batch_index));
            let txns: ChunkSet<TxnNumber> = apps
                .flat_map(|batch| &batch.apps)
                .filter_map(|app| facts.apps.get(app)?.txn)
                .collect();
            for txn in txns {
                let (other, at) = *decisions.entry(txn).or_insert((commit, offset));
                if other != commit {
                    violations.add(MARKERS_AGREE, || {
                        Report::new(format!(
                            "transaction {txn} has both a COMMIT and an ABORT marker, at \
                             offsets {at} and {offset}"
                        ))
                        .expected("only COMMIT markers or only ABORT markers")
                        .observed("one of each")
                        .txn(txn)
                        .offset(part, span.first)
                        .final_read(part)
                    });
                }
            }
        }
    }
}
