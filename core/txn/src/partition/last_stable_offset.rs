//! Tracks the transactions that hold back the last stable offset (`docs/protocol.md` §8.1).
//!
//! A transaction is unstable from its first record until the high watermark passes its marker. It
//! is first open, and then completed but not yet replicated.

use alloc::collections::VecDeque;

use verdict_collections::ChunkMap;

use super::producers::ProducerStateEntry;
use crate::types::{Offset, ProducerId};

/// A completed transaction whose marker is not below the high watermark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct CompletedTxn {
    first_offset: Offset,
    /// Offset of the marker.
    last_offset: Offset,
}

/// Open transactions, and completed ones that are not replicated yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct UnstableTransactions {
    ongoing: ChunkMap<Offset, ProducerId>,
    /// In marker order, with one entry per marker in flight.
    unreplicated: VecDeque<CompletedTxn>,
}

impl UnstableTransactions {
    /// Opens a transaction whose first record was appended at `first_offset`.
    pub(super) fn open(&mut self, first_offset: Offset, producer_id: ProducerId) {
        self.ongoing.insert(first_offset, producer_id);
    }

    /// Undoes [`Self::open`].
    pub(super) fn cancel(&mut self, first_offset: Offset) {
        self.ongoing.remove(&first_offset);
    }

    /// Completes a transaction whose marker was appended. Returns the last stable offset at that
    /// point: the first offset of the oldest transaction still open, or else the offset after the
    /// marker.
    pub(super) fn complete(&mut self, first_offset: Offset, marker_offset: Offset) -> Offset {
        self.ongoing.remove(&first_offset);
        self.unreplicated.push_back(CompletedTxn { first_offset, last_offset: marker_offset });
        self.oldest_open().unwrap_or(marker_offset.saturating_add(1))
    }

    /// Undoes the latest [`Self::complete`].
    pub(super) fn reopen(&mut self, first_offset: Offset, producer_id: ProducerId) {
        self.unreplicated.pop_back();
        self.ongoing.insert(first_offset, producer_id);
    }

    /// Removes the completed transactions whose markers are below the high watermark.
    pub(super) fn replicated(&mut self, high_watermark: Offset) {
        while self.unreplicated.front().is_some_and(|done| done.last_offset < high_watermark) {
            self.unreplicated.pop_front();
        }
    }

    /// Returns the first offset of the oldest open transaction.
    pub(super) fn oldest_open(&self) -> Option<Offset> {
        self.ongoing.keys().next().copied()
    }

    /// Returns the producers of the open transactions, oldest first.
    pub(super) fn open_producers(&self) -> impl Iterator<Item = ProducerId> + '_ {
        self.ongoing.values().copied()
    }

    /// Returns the first unstable offset, without capping it at the high watermark.
    pub(super) fn first_unstable(&self) -> Option<Offset> {
        // A marker counts only once it is durable. Suppose that a transaction has offsets 10 and
        // 11, its marker is at 12, and the high watermark is 12. The result stays 10, because a
        // failed write or a crash can still remove the marker and reopen the transaction, after
        // consumers would have read it.
        //
        // The queue is in marker order, so its first entry need not have the lowest first offset.
        let completed = self.unreplicated.iter().map(|done| done.first_offset).min();
        self.oldest_open().into_iter().chain(completed).min()
    }

    pub(super) fn check_invariants(
        &self,
        producers: &ChunkMap<ProducerId, ProducerStateEntry>,
        unpersisted: core::ops::Range<Offset>,
    ) {
        let mut open = 0;
        for (id, entry) in producers {
            if let Some(first) = entry.current_txn_first_offset {
                assert_eq!(
                    self.ongoing.get(&first),
                    Some(id),
                    "an open transaction is not indexed"
                );
                open += 1;
            }
        }
        assert_eq!(
            self.ongoing.len(),
            open,
            "an ended transaction holds back the last stable offset"
        );
        for done in &self.unreplicated {
            assert!(
                unpersisted.contains(&done.last_offset),
                "the marker of {done:?} is not in flight"
            );
        }
    }
}
