//! Defines which records compaction may remove: records of uncommitted transactions, records
//! superseded by a newer committed record with the same key, and expired tombstones together with
//! the records that they superseded.

use verdict_collections::ChunkMap;

use super::HistoryIndex;
use crate::history::{Exemption, ObservedBatch, OpOutcome, PartitionNumber, is_tombstone, key_of};

/// The offset of the latest existing record for each partition and key.
#[derive(Clone, Debug, Default)]
pub(super) struct LatestOffsets(ChunkMap<(PartitionNumber, u64), i64>);

impl LatestOffsets {
    /// Adds an existing record.
    pub(super) fn add(&mut self, part: PartitionNumber, offset: i64, app: u64) {
        let newest = self.0.entry((part, key_of(app))).or_insert(offset);
        *newest = (*newest).max(offset);
    }

    /// Builds the map from the batches of one partition.
    pub(super) fn of(part: PartitionNumber, batches: &[ObservedBatch]) -> Self {
        let mut newest = Self::default();
        for (offset, app) in batches.iter().flat_map(ObservedBatch::records) {
            newest.add(part, offset, app);
        }
        newest
    }
}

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

    fn is_removable(&self, app: u64, at: Option<i64>, newest: &LatestOffsets) -> bool {
        let (Some(known), true) = (self.apps.get(&app), self.compacted) else { return false };
        if known.txn.and_then(|txn| self.txns.get(&txn)).is_some_and(|txn| !txn.is_committed) {
            return true;
        }
        let at = at.or(known.offset).or(known.fetched_offset).unwrap_or(-1);
        let key = (known.part, key_of(app));
        if newest.0.get(&key).is_some_and(|&newer| newer > at) {
            return true;
        }
        let above = |other: &u64| {
            let other = self.apps.get(other);
            other.is_some_and(|it| {
                it.outcome != OpOutcome::Failed && it.offset.is_none_or(|offset| offset > at)
            })
        };
        self.tombstones_expire
            && (is_tombstone(app)
                || self.tombstones.get(&key).is_some_and(|those| those.iter().any(above)))
    }
}
