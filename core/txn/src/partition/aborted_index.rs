//! The index of a partition's aborted transactions, used for Fetch responses (`docs/protocol.md`
//! §8.2).
//!
//! Entries are stored in marker order, as in Kafka's `.txnindex`. Kafka also returns them in that
//! order, which makes clients that assume a sorted list expose aborted records. Verdict therefore
//! sorts the response by first offset.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::types::{Offset, ProducerId};

/// One aborted transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AbortedTxn {
    /// The producer id.
    pub producer_id: ProducerId,
    /// Offset of its first record.
    pub first_offset: Offset,
    /// Offset of its ABORT marker.
    pub last_offset: Offset,
    /// The last stable offset at the time of the marker: the first offset of the oldest transaction
    /// still open, or else the offset after the marker.
    pub last_stable_offset: Offset,
}

/// The aborted transactions whose markers are in the log, in marker order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct AbortedIndex {
    entries: VecDeque<AbortedTxn>,
    /// Entries with a marker below this offset have been returned by `drain_below`.
    drained: Offset,
}

impl AbortedIndex {
    /// Iterates over the entries in marker order.
    #[cfg(test)]
    pub(super) fn iter(&self) -> impl Iterator<Item = &AbortedTxn> {
        self.entries.iter()
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Creates an index from entries that the store already has. They are not drained again.
    pub(super) fn recovered(entries: impl Iterator<Item = AbortedTxn>, log_end: Offset) -> Self {
        let mut index = Self::default();
        entries.for_each(|entry| index.push(entry));
        index.drained = log_end;
        index
    }

    /// Adds the entry for a new marker. An entry that is not after the last one is a duplicate and
    /// is ignored.
    pub(super) fn push(&mut self, entry: AbortedTxn) {
        if self.entries.back().is_none_or(|last| last.last_offset < entry.last_offset) {
            self.entries.push_back(entry);
        }
    }

    /// Removes the entries with a marker at or above `offset`.
    pub(super) fn truncate(&mut self, offset: Offset) {
        while self.entries.back().is_some_and(|last| last.last_offset >= offset) {
            self.entries.pop_back();
        }
    }

    /// Removes the entries that no fetch at or above `log_start` can overlap.
    pub(super) fn remove_below(&mut self, log_start: Offset) {
        while self.entries.front().is_some_and(|first| first.last_offset < log_start) {
            self.entries.pop_front();
        }
    }

    /// Replaces the entries with a marker below `end`.
    pub(super) fn replace_below(&mut self, end: Offset, remaining: Vec<AbortedTxn>) {
        let above = self.entries.split_off(self.entries.partition_point(|it| it.last_offset < end));
        self.entries = remaining.into_iter().chain(above).collect();
    }

    /// Returns the entries with a marker below `offset` that have not been drained yet.
    pub(super) fn drain_below(&mut self, offset: Offset) -> Vec<AbortedTxn> {
        // This runs after every append, and few of them abort a transaction.
        if self.entries.back().is_none_or(|newest| newest.last_offset < self.drained) {
            self.drained = self.drained.max(offset);
            return Vec::new();
        }
        let from = self.entries.partition_point(|entry| entry.last_offset < self.drained);
        let to = self.entries.partition_point(|entry| entry.last_offset < offset);
        self.drained = self.drained.max(offset);
        self.entries.range(from..to.max(from)).copied().collect()
    }

    /// Makes entries from `offset` on drainable again, so that a rebuilt part of the index is
    /// written to its file.
    pub(super) fn undrain_from(&mut self, offset: Offset) {
        self.drained = self.drained.min(offset);
    }

    /// Returns the transactions with a marker at or above `fetch_offset` and a first record below
    /// `upper_bound`, sorted by first offset.
    pub(super) fn overlapping(&self, fetch_offset: Offset, upper_bound: Offset) -> Vec<AbortedTxn> {
        let from = self.entries.partition_point(|entry| entry.last_offset < fetch_offset);
        let mut found = Vec::new();
        for entry in self.entries.range(from..) {
            if entry.first_offset < upper_bound {
                found.push(*entry);
            }
            // All transactions that ended later started at or above this last stable offset.
            if entry.last_stable_offset >= upper_bound {
                break;
            }
        }
        found.sort_unstable_by_key(|entry| (entry.first_offset, entry.last_offset));
        found
    }

    /// Returns whether an aborted transaction of a producer includes an offset.
    pub(super) fn contains(&self, producer_id: ProducerId, offset: Offset) -> bool {
        self.overlapping(offset, offset.saturating_add(1))
            .iter()
            .any(|it| it.producer_id == producer_id)
    }

    pub(super) fn check_invariants(&self, log_end: Offset) {
        let mut next_marker = log_end;
        for entry in self.entries.iter().rev() {
            assert!(
                (entry.first_offset..next_marker).contains(&entry.last_offset),
                "{entry:?} is out of order"
            );
            next_marker = entry.last_offset;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const P: AbortedTxn =
        AbortedTxn { producer_id: 1, first_offset: 0, last_offset: 3, last_stable_offset: 4 };
    const Q: AbortedTxn =
        AbortedTxn { producer_id: 2, first_offset: 1, last_offset: 2, last_stable_offset: 0 };

    #[test]
    fn aborted_list_is_sorted_by_first_offset() {
        let mut index = AbortedIndex::default();
        index.push(Q);
        index.push(P);
        assert_eq!(index.overlapping(0, 4), [P, Q]);
        assert_eq!(index.overlapping(3, 4), [P]);
        assert_eq!(index.overlapping(4, 4), []);
        assert_eq!(index.overlapping(0, 1), [P]);
    }

    #[test]
    fn entry_is_drained_once_when_marker_is_below_offset() {
        let mut index = AbortedIndex::default();
        index.push(Q);
        index.push(P);
        assert_eq!(index.drain_below(2), []);
        assert_eq!(index.drain_below(3), [Q]);
        assert_eq!(index.drain_below(4), [P]);
        assert_eq!(index.drain_below(9), []);
    }

    #[test]
    fn entry_with_marker_at_end_of_cleaned_range_is_kept() {
        let mut index = AbortedIndex::default();
        index.push(Q);
        index.push(P);
        index.replace_below(P.last_offset, Vec::new());
        assert_eq!(index.overlapping(0, 4), [P]);
        index.replace_below(P.last_offset + 1, Vec::new());
        assert_eq!(index.overlapping(0, 4), []);
    }

    #[test]
    fn only_entries_below_log_start_are_removed() {
        let mut index = AbortedIndex::default();
        index.push(Q);
        index.push(P);
        index.remove_below(Q.last_offset);
        assert_eq!(index.overlapping(0, 4), [P, Q], "a marker at the log start offset is kept");
        index.remove_below(P.last_offset);
        assert_eq!(index.overlapping(0, 4), [P]);
    }
}
