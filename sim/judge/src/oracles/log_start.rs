//! O1 for the log start offset: it advances only as far as a recorded deletion or retention setting
//! allows. The other oracles rely on this when they ignore records below it.

use super::Oracle;
use verdict_collections::ChunkMap;

use super::explanation::Invariant;
use super::explanation::Report;
use super::{HistoryIndex, Violations};
use crate::history::{Deletions, Event, HistoryEntry, OpOutcome, PartitionNumber};

const ONLY_REQUESTED_DELETIONS: Invariant = Invariant::new(
    Oracle::Durability,
    "The log start offset passes a record only after DeleteRecords, or when retention allows it.",
);

/// Returns whether a cluster may have deleted a record before the group's offset was seen beyond
/// it. The leader hides such a record at once, and the next leader has it again if the deletion
/// never reached the bucket.
pub(super) fn may_have_been_hidden(
    index: &HistoryIndex<'_>,
    from_group: u16,
    app: u64,
    at: i64,
) -> bool {
    let Some(record) = index.apps.get(&app) else { return false };
    let count = index.intact.iter().position(|entry| match entry.event {
        Event::OffsetSeen { group, part, offset, .. } => {
            group == from_group && part == record.part && offset > at
        }
        _ => false,
    });
    let earlier = &index.intact[..count.unwrap_or(index.intact.len())];
    let until_us = earlier.last().map_or(0, |entry| entry.at_us);
    let end = index.logs.get(&record.part).map_or(at, |log| log.end);
    let cause = Deletions::new(earlier, record.part, until_us).cause(at, record.sent_us, end);
    cause.is_some_and(|cause| index.exempts(cause, index.history.is_clustered()))
}

/// A log start offset that a broker reported.
struct ReportedStart<'h> {
    part: PartitionNumber,
    offset: i64,
    end: i64,
    /// The latest time at which the broker can have read it.
    by_us: u64,
    entry: &'h HistoryEntry,
}

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    let last_us = index.history.entries.last().map_or(0, |entry| entry.at_us);
    let mut checked = ChunkMap::new();
    for entry in index.intact {
        let start = match &entry.event {
            Event::Fetched(fetch) => ReportedStart {
                part: fetch.part,
                offset: fetch.log_start,
                end: fetch.high_watermark,
                by_us: entry.at_us,
                entry,
            },
            // A backup is recorded when it begins, and its copy is read later.
            &Event::Recovered { part, log_start, ref batches } => {
                let end = batches.last().map_or(log_start, |batch| batch.last + 1);
                ReportedStart { part, offset: log_start, end, by_us: last_us, entry }
            }
            _ => continue,
        };
        let highest = checked.entry((start.part, start.by_us == last_us)).or_insert(0);
        if start.offset > *highest {
            *highest = start.offset;
            check_start(index, &start, violations);
        }
    }
}

fn check_start(index: &HistoryIndex<'_>, start: &ReportedStart<'_>, violations: &mut Violations) {
    let part = start.part;
    let deletions = Deletions::new(index.deletions.iter().copied(), part, start.by_us);
    // Retention also counts the records above the high watermark.
    let end = index.logs.get(&part).map_or(i64::MAX, |log| log.end).max(start.end);
    for (&app, record) in index.apps.iter().filter(|(_, record)| record.part == part) {
        let offset = match record.offset.or(record.fetched_offset) {
            Some(offset) if offset < start.offset => offset,
            // No response has shown where this record is, so assume that it was the first.
            None if record.outcome == OpOutcome::Ok && index.deletions.is_empty() => 0,
            _ => continue,
        };
        let cause = deletions.cause(offset, record.sent_us, end);
        if cause.is_some_and(|cause| index.exempts(cause, true))
            || index.may_be_compacted(app, Some(offset), &index.latest_offsets)
            || index.may_be_replaced(app, offset, start.by_us)
        {
            continue;
        }
        return violations.add(ONLY_REQUESTED_DELETIONS, || {
            Report::new(format!(
                "partition {part} starts at offset {}, but no recorded deletion or retention \
                 setting explains the loss of record {app}",
                start.offset
            ))
            .expected(format!("a log start offset of at most {offset}"))
            .observed(start.offset.to_string())
            .records([app])
            .entry(start.entry)
        });
    }
}
