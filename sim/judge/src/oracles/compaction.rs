//! Defines which records compaction may remove: records of uncommitted transactions, records
//! superseded by a newer committed record with the same key, and expired tombstones together with
//! the records that they superseded. O1: a deleted key does not return.

use verdict_collections::ChunkMap;

use super::history_index::{FinalLog, LatestOffsets};
use super::{HistoryIndex, Invariant, Oracle, Report, Subject, Violations};
use crate::history::{Exemption, ObservedBatch, PartitionNumber, is_tombstone, key_of};

const KEY_STAYS_DELETED: Invariant = Invariant::new(
    Oracle::Durability,
    "Compaction removes a tombstone only after the earlier values of its key.",
);

/// Returns whether one batch may be the compacted form of the other. Either order is possible,
/// because a crash can undo a compaction.
pub(super) fn match_after_compaction(one: &ObservedBatch, other: &ObservedBatch) -> bool {
    let same = one.identity() == other.identity();
    let emptied = one.is_emptied_marker() || other.is_emptied_marker();
    let moved = || {
        let records: ChunkMap<i64, u64> = one.records().collect();
        other.records().any(|(at, app)| records.get(&at).is_some_and(|known| *known != app))
    };
    one.base == other.base && one.last == other.last && (same || emptied) && !moved()
}

impl HistoryIndex<'_> {
    /// Returns whether compaction may have removed the record at offset `at`, given the latest
    /// offset of each key.
    pub(super) fn may_be_compacted(
        &self,
        app: u64,
        at: Option<i64>,
        newest: &LatestOffsets,
    ) -> bool {
        self.exempts(Exemption::Compacted, self.is_removable(app, at, newest))
    }

    pub(super) fn is_removable(&self, app: u64, at: Option<i64>, newest: &LatestOffsets) -> bool {
        let (Some(known), true) = (self.apps.get(&app), self.compacted) else { return false };
        if known.txn.and_then(|txn| self.txns.get(&txn)).is_some_and(|txn| !txn.is_committed) {
            return true;
        }
        let at = at.or(known.offset).or(known.fetched_offset).unwrap_or(-1);
        let key = (known.part, key_of(app));
        if newest.0.get(&key).is_some_and(|&newer| newer > at) {
            return true;
        }
        (self.tombstones_expire && is_tombstone(app)) || self.may_expire_after(key, at)
    }

    /// Returns whether a record that may have committed had replaced the value at an offset by this
    /// time. The final log lacks that record if it was deleted in turn.
    pub(super) fn may_be_replaced(&self, app: u64, at: i64, by_us: u64) -> bool {
        let part = self.apps[&app].part;
        let is_replaced = self.compacted
            && self.apps.iter().any(|(&other, record)| {
                (record.part, key_of(other)) == (part, key_of(app))
                    && record.sent_us <= by_us
                    && record.offset.or(record.fetched_offset).is_some_and(|offset| offset > at)
                    && self.may_be_committed(other)
            });
        self.exempts(Exemption::Compacted, is_replaced)
    }

    /// Returns whether a committed tombstone may have deleted the value at an offset, and expired.
    fn may_expire_after(&self, key: (PartitionNumber, u64), at: i64) -> bool {
        let is_later = |app: &u64| {
            let tombstone = &self.apps[app];
            let offset = tombstone.offset.or(tombstone.fetched_offset);
            self.may_be_committed(*app) && offset.is_none_or(|offset| offset > at)
        };
        self.tombstones_expire
            && self.tombstones.get(&key).is_some_and(|it| it.iter().any(is_later))
    }
}

/// Compares each key with its last record that is known to be committed. `durability` reports a
/// missing value.
pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    if !index.compacted {
        return;
    }
    let mut last = ChunkMap::new();
    for (&app, record) in &index.apps {
        let Some(offset) = record.offset.or(record.fetched_offset) else { continue };
        let is_deleted = index.logs.get(&record.part).is_some_and(|log| offset < log.start);
        if !is_deleted && record.txn.is_none_or(|txn| index.txns[&txn].is_committed) {
            let known = last.entry((record.part, key_of(app))).or_insert((offset, app));
            *known = (offset, app).max(*known);
        }
    }
    index.tallies.borrow_mut().entry(Subject::CompactedKeys).or_default().total = last.len() as u64;
    for (key @ (part, _), (offset, app)) in last {
        let Some(log) = index.logs.get(&part) else { continue };
        if !is_tombstone(app) {
            let is_required = !index.may_expire_after(key, offset);
            index.count_judged(Subject::CompactedKeys, usize::from(is_required));
            continue;
        }
        index.count_judged(Subject::CompactedKeys, 1);
        let Some(&visible) = index.latest_offsets.0.get(&key) else { continue };
        // Compaction can overtake one pass of the final read between the value and its tombstone,
        // but the other pass then has both or neither.
        if let Some(value) = record_at(log, visible)
            && visible < offset
            && !is_tombstone(value)
            && record_at(log, offset).is_none()
        {
            violations.add(KEY_STAYS_DELETED, || {
                Report::new(format!(
                    "partition {part}: the tombstone at offset {offset} is gone, but the value that \
                     it deleted remains at offset {visible}"
                ))
                .expected("no value for this key")
                .observed(format!("record {value}"))
                .records([value, app])
                .final_read(part)
            });
        }
    }
}

fn record_at(log: &FinalLog, offset: i64) -> Option<u64> {
    let batch = log.batches.get(log.batches.partition_point(|batch| batch.last < offset))?;
    batch.records().find(|&(at, _)| at == offset).map(|(_, app)| app)
}
