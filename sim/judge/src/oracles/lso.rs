//! O6: the last stable offset.

use std::collections::BTreeMap;

use super::facts::Log;
use super::{Facts, Findings};
use crate::history::{Event, Fetch, Part};

/// The time of a response, and the highest last stable offset and high watermark up to that time.
type Highest = (u64, i64, i64);

pub(super) fn judge(facts: &Facts<'_>, findings: &mut Findings) {
    let mut seen: BTreeMap<(Part, usize), Vec<Highest>> = BTreeMap::new();
    for (at_us, fetch) in facts.fetches() {
        if !facts.bounds_first {
            bounds(at_us, fetch, findings);
        }
        let before = seen.entry((fetch.part, fetch.broker)).or_default();
        // Responses that arrived before this request was sent are a lower bound.
        let known = before.partition_point(|&(at, _, _)| at <= fetch.asked_us);
        let (_, stable, watermark) = known.checked_sub(1).map_or((0, -1, -1), |i| before[i]);
        let went_on = !facts.may_be_cut();
        if went_on && fetch.last_stable < stable {
            findings.add(6, || {
                format!(
                    "partition {}: the LSO decreased from {stable} to {} at {at_us} us",
                    fetch.part, fetch.last_stable
                )
            });
        }
        if went_on && fetch.high_watermark < watermark {
            findings.add(6, || {
                format!(
                    "partition {}: the high watermark decreased from {watermark} to {} at \
                         {at_us} us",
                    fetch.part, fetch.high_watermark
                )
            });
        }
        let (_, stable, watermark) = before.last().copied().unwrap_or((0, -1, -1));
        before.push((at_us, stable.max(fetch.last_stable), watermark.max(fetch.high_watermark)));
        if let Some(log) = facts.logs.get(&fetch.part) {
            exact(facts, log, at_us, fetch, findings);
        }
    }
    for entry in &facts.history.entries {
        listed(facts, entry.at_us, &entry.event, findings);
    }
}

/// Checks a ListOffsets result for the latest offset. With read_committed it must not pass a
/// transaction whose commit has not been requested yet. Otherwise it must include all acknowledged
/// records.
fn listed(facts: &Facts<'_>, at_us: u64, event: &Event, findings: &mut Findings) {
    let &Event::Listed { part, committed, offset, asked_us } = event else { return };
    let Some(log) = facts.logs.get(&part) else { return };
    let open = log.spans.iter().find(|span| {
        let app = span.batches.first().and_then(|&at| log.batches[at].apps.first());
        let txn = app.and_then(|app| facts.apps.get(app)?.txn).and_then(|txn| facts.txns.get(&txn));
        let committed = span.marker.is_some_and(|(_, commit)| commit);
        let asked = txn.and_then(|txn| txn.commit_asked_us);
        // The deleted part of an open transaction does not count as open.
        span.first.max(log.start) < offset
            && committed
            && asked.is_some_and(|asked_us| asked_us > at_us)
    });
    if let Some(span) = open.filter(|_| committed) {
        findings.add(6, || {
            format!(
                "partition {part}: ListOffsets with read_committed returned {offset} at \
                     {at_us} us, but the transaction starting at offset {} was still open",
                span.first
            )
        });
    }
    let known = facts.ends_acknowledged(part, asked_us);
    if !committed && offset < known {
        findings.add(1, || {
            format!(
                "partition {part}: ListOffsets returned end offset {offset} at {at_us} us, \
                 expected at least the acknowledged end offset {known}"
            )
        });
    }
}

fn bounds(at_us: u64, fetch: &Fetch, findings: &mut Findings) {
    if fetch.last_stable > fetch.high_watermark {
        findings.add(6, || {
            format!(
                "partition {}: LSO {} is greater than the high watermark {} at {at_us} us",
                fetch.part, fetch.last_stable, fetch.high_watermark
            )
        });
    }
    let bound = if fetch.committed { fetch.last_stable } else { fetch.high_watermark };
    if fetch.batches.last().is_some_and(|batch| batch.last >= bound) {
        findings.add(6, || {
            format!(
                "partition {}: a fetch at {at_us} us returned records at or past its LSO or \
                 high watermark {bound}",
                fetch.part
            )
        });
    }
}

/// Returns whether `stable` is the last stable offset for some high watermark at or above
/// `watermark`.
fn may_reach(log: &Log, watermark: i64, stable: i64) -> bool {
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
fn exact(facts: &Facts<'_>, log: &Log, at_us: u64, fetch: &Fetch, findings: &mut Findings) {
    let watermark = fetch.high_watermark;
    let open = log.spans.iter().find(|span| {
        span.first < watermark && span.marker.is_none_or(|(offset, _)| offset >= watermark)
    });
    let expected = open.map_or(watermark, |span| span.first.max(fetch.log_start));
    // Transactions below the final log start offset are no longer known.
    let deleted = log.start > 0 && fetch.last_stable <= log.start.max(fetch.log_start);
    // A compacted log does not contain every transaction that was written.
    let deleted = deleted || facts.compacted;
    // An unconfirmed deletion advances the log start offset for reads, but not the last stable
    // offset. The deletion may be lost, in which case the final log starts at its earlier offset.
    let pending = open.is_some_and(|span| fetch.last_stable >= span.first);
    // The LSO was read after the high watermark and may have advanced in between.
    let moved_on = facts.bounds_first && may_reach(log, watermark, fetch.last_stable);
    let goes_back = (deleted || pending) && fetch.last_stable < expected;
    if fetch.last_stable != expected && !goes_back && !moved_on {
        findings.add(6, || {
            format!(
                "partition {}: the LSO was {} at {at_us} us, expected {expected} from the \
                     final log (high watermark {watermark})",
                fetch.part, fetch.last_stable
            )
        });
    }
}
