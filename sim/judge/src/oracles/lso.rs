//! O6: the last stable offset.

use verdict_collections::ChunkMap;

use super::history_index::FinalLog;
use super::{HistoryIndex, Invariant, Oracle, Report, Subject, Violations};
use crate::history::{Event, Exemption, HistoryEntry, ObservedFetch, PartitionNumber};

const LSO_NEVER_DECREASES: Invariant = Invariant::new(
    Oracle::LastStableOffset,
    "The last stable offset that a broker reports for a partition never decreases.",
);
const WATERMARK_NEVER_DECREASES: Invariant = Invariant::new(
    Oracle::LastStableOffset,
    "The high watermark that a broker reports for a partition never decreases.",
);
const LISTED_LSO_IS_STABLE: Invariant = Invariant::new(
    Oracle::LastStableOffset,
    "ListOffsets with read_committed does not pass the first offset of an open transaction.",
);
const LISTED_END_IS_CURRENT: Invariant = Invariant::new(
    Oracle::Durability,
    "The end offset that ListOffsets returns includes every acknowledged record.",
);
const LSO_IS_BELOW_WATERMARK: Invariant = Invariant::new(
    Oracle::LastStableOffset,
    "The last stable offset is never greater than the high watermark.",
);
const FETCH_STOPS_AT_BOUND: Invariant = Invariant::new(
    Oracle::LastStableOffset,
    "A fetch returns only records below the high watermark or, with read_committed, below the \
     last stable offset.",
);
const LSO_IS_OLDEST_OPEN: Invariant = Invariant::new(
    Oracle::LastStableOffset,
    "The last stable offset is the first offset of the oldest open transaction, or else the high \
     watermark.",
);

/// The time of a response, and the highest last stable offset and high watermark up to that time.
type HighestOffsets = (u64, i64, i64);

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    let mut seen: ChunkMap<(PartitionNumber, usize), Vec<HighestOffsets>> = ChunkMap::new();
    for (at_us, fetch) in index.fetches() {
        if !index.exempts(Exemption::BoundsFirst, index.bounds_first) {
            check_bounds(at_us, fetch, violations);
        }
        let before = seen.entry((fetch.part, fetch.broker)).or_default();
        // Responses that arrived before this request was sent are a lower bound.
        let known = before.partition_point(|&(at, _, _)| at <= fetch.asked_us);
        let (_, stable, watermark) = known.checked_sub(1).map_or((0, -1, -1), |i| before[i]);
        let is_intact = !index.may_be_truncated(fetch.part, at_us);
        if is_intact && fetch.last_stable < stable {
            violations.add(LSO_NEVER_DECREASES, || {
                Report::new(format!(
                    "partition {}: the LSO decreased from {stable} to {} at {at_us} us",
                    fetch.part, fetch.last_stable
                ))
                .expected(format!("at least {stable}"))
                .observed(fetch.last_stable.to_string())
                .events(1, fetch.asked_us, earlier_fetch(fetch, move |it| it.last_stable == stable))
                .fetch(at_us, fetch)
            });
        }
        if is_intact && fetch.high_watermark < watermark {
            violations.add(WATERMARK_NEVER_DECREASES, || {
                Report::new(format!(
                    "partition {}: the high watermark decreased from {watermark} to {} at \
                     {at_us} us",
                    fetch.part, fetch.high_watermark
                ))
                .expected(format!("at least {watermark}"))
                .observed(fetch.high_watermark.to_string())
                .events(
                    1,
                    fetch.asked_us,
                    earlier_fetch(fetch, move |it| it.high_watermark == watermark),
                )
                .fetch(at_us, fetch)
            });
        }
        let (_, stable, watermark) = before.last().copied().unwrap_or((0, -1, -1));
        before.push((at_us, stable.max(fetch.last_stable), watermark.max(fetch.high_watermark)));
        if let Some(log) = index.logs.get(&fetch.part) {
            index.count_judged(Subject::Fetches, usize::from(fetch.high_watermark >= log.start));
            check_against_log(index, log, at_us, fetch, violations);
        }
    }
    for entry in &index.history.entries {
        check_list_offsets(index, entry, violations);
    }
}

/// Returns a filter for the fetches from the same partition and broker that `reported` accepts.
fn earlier_fetch<F: Fn(&ObservedFetch) -> bool>(
    fetch: &ObservedFetch,
    reported: F,
) -> impl Fn(&Event) -> bool + use<F> {
    let source = (fetch.part, fetch.broker);
    move |event| match event {
        Event::Fetched(it) => (it.part, it.broker) == source && reported(it),
        _ => false,
    }
}

/// Checks a ListOffsets result for the latest offset. With read_committed it must not pass a
/// transaction whose commit has not been requested yet. Otherwise it must include all acknowledged
/// records.
fn check_list_offsets(index: &HistoryIndex<'_>, entry: &HistoryEntry, violations: &mut Violations) {
    let Event::Listed { part, committed, offset, asked_us } = entry.event else { return };
    let at_us = entry.at_us;
    let Some(log) = index.logs.get(&part) else { return };
    let open = log.spans.iter().find(|span| {
        let app = span.batches.first().and_then(|&at| log.batches[at].apps.first());
        let txn = app.and_then(|app| index.apps.get(app)?.txn).and_then(|txn| index.txns.get(&txn));
        let committed = span.marker.is_some_and(|(_, commit)| commit);
        let asked = txn.and_then(|txn| txn.commit_asked_us);
        // The deleted part of an open transaction does not count as open.
        span.first.max(log.start) < offset
            && committed
            && asked.is_some_and(|asked_us| asked_us > at_us)
    });
    if let Some(span) = open
        && committed
    {
        violations.add(LISTED_LSO_IS_STABLE, || {
            Report::new(format!(
                "partition {part}: ListOffsets with read_committed returned {offset} at \
                 {at_us} us, but the transaction starting at offset {} was still open",
                span.first
            ))
            .expected(format!("at most {}", span.first))
            .observed(offset.to_string())
            .offset(part, span.first)
            .entry(entry)
        });
    }
    let known = index.acknowledged_end_offset(part, asked_us);
    if !committed && offset < known {
        violations.add(LISTED_END_IS_CURRENT, || {
            Report::new(format!(
                "partition {part}: ListOffsets returned end offset {offset} at {at_us} us, \
                 expected at least the acknowledged end offset {known}"
            ))
            .expected(format!("at least {known}"))
            .observed(offset.to_string())
            .offset(part, known - 1)
            .entry(entry)
        });
    }
}

fn check_bounds(at_us: u64, fetch: &ObservedFetch, violations: &mut Violations) {
    if fetch.last_stable > fetch.high_watermark {
        violations.add(LSO_IS_BELOW_WATERMARK, || {
            Report::new(format!(
                "partition {}: LSO {} is greater than the high watermark {} at {at_us} us",
                fetch.part, fetch.last_stable, fetch.high_watermark
            ))
            .expected(format!("at most {}", fetch.high_watermark))
            .observed(fetch.last_stable.to_string())
            .fetch(at_us, fetch)
        });
    }
    let bound = if fetch.committed { fetch.last_stable } else { fetch.high_watermark };
    if let Some(last) = fetch.batches.last().filter(|batch| batch.last >= bound) {
        violations.add(FETCH_STOPS_AT_BOUND, || {
            Report::new(format!(
                "partition {}: a fetch at {at_us} us returned records at or past its LSO or \
                 high watermark {bound}",
                fetch.part
            ))
            .expected(format!("offsets below {bound}"))
            .observed(format!("offsets up to {}", last.last))
            .offset(fetch.part, last.base)
            .fetch(at_us, fetch)
        });
    }
}

/// Returns whether `stable` is the last stable offset for some high watermark at or above
/// `watermark`.
fn may_reach(log: &FinalLog, watermark: i64, stable: i64) -> bool {
    let before = log.spans.iter().filter(|span| span.first < stable);
    // All transactions that start before that offset must have ended.
    let ended = before
        .map(|span| span.marker.map(|(offset, _)| offset + 1))
        .try_fold(watermark, |latest, ended| ended.map(|ended| latest.max(ended)));
    ended.is_some_and(|ended| {
        let is_open =
            |marker: Option<(i64, bool)>| marker.is_none_or(|(offset, _)| offset >= ended);
        stable >= ended || log.spans.iter().any(|span| span.first == stable && is_open(span.marker))
    })
}

/// Checks the LSO against the final log: it must be the first offset of the oldest transaction that
/// was open at the high watermark.
fn check_against_log(
    index: &HistoryIndex<'_>,
    log: &FinalLog,
    at_us: u64,
    fetch: &ObservedFetch,
    violations: &mut Violations,
) {
    let watermark = fetch.high_watermark;
    let open = log.spans.iter().find(|span| {
        span.first < watermark && span.marker.is_none_or(|(offset, _)| offset >= watermark)
    });
    let expected = open.map_or(watermark, |span| span.first.max(fetch.log_start));
    // Transactions below the final log start offset are no longer known.
    let deleted = log.start > 0 && fetch.last_stable <= log.start.max(fetch.log_start);
    // A compacted log does not contain every transaction that was written.
    let is_removed =
        log.batch_at(fetch.last_stable).is_none_or(|it| it.apps.is_empty() && !it.kind.is_marker());
    let deleted = deleted || (index.compacted && is_removed);
    // An unconfirmed deletion advances the log start offset for reads, but not the last stable
    // offset. The deletion may be lost, in which case the final log starts at its earlier offset.
    let pending = open.is_some_and(|span| fetch.last_stable >= span.first);
    // The LSO was read after the high watermark and may have advanced in between.
    let has_advanced = index.bounds_first && may_reach(log, watermark, fetch.last_stable);
    let may_lag = (deleted || pending) && fetch.last_stable < expected;
    // The LSO was read before the last marker below the high watermark had released it.
    let precedes_last_marker = || {
        index.bounds_first
            && fetch.last_stable < expected
            && log.spans.iter().any(|span| {
                span.first == fetch.last_stable
                    && span.marker.is_some_and(|(offset, _)| offset + 1 == watermark)
            })
    };
    if fetch.last_stable != expected
        && !may_lag
        && !has_advanced
        && !index.exempts(Exemption::BoundsFirst, precedes_last_marker())
    {
        violations.add(LSO_IS_OLDEST_OPEN, || {
            Report::new(format!(
                "partition {}: the LSO was {} at {at_us} us, expected {expected} from the \
                 final log (high watermark {watermark})",
                fetch.part, fetch.last_stable
            ))
            .expected(expected.to_string())
            .observed(fetch.last_stable.to_string())
            .offset(fetch.part, expected.min(fetch.last_stable))
            .fetch(at_us, fetch)
            .final_read(fetch.part)
        });
    }
}
