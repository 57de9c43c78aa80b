//! Rolls back appends that failed to persist.
//!
//! An append updates the log end offset and producer state immediately, so that the next batch of a
//! pipelining producer is validated correctly. The previous state is kept in an undo log until the
//! append is durable, and a failed write restores it. Snapshots use the same undo log, so they
//! never contain state that a crash could lose.

use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};

use super::deleted_records::BatchContent;
use super::producers::ProducerStateEntry;
use super::verification::VerificationState;
use super::{Partition, snapshot};
use crate::mark;
use crate::types::{Offset, ProducerId};

/// The effect of an append on the open transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum TxnChange {
    None,
    /// The append opened a transaction at this offset.
    Opened(Offset),
    /// The append completed the transaction with this first offset.
    Completed(Offset),
}

/// A producer's state before an append.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct ProducerUndo {
    pub(super) producer_id: ProducerId,
    pub(super) entry: Option<ProducerStateEntry>,
    pub(super) verification: Option<VerificationState>,
    pub(super) transaction: TxnChange,
}

/// The undo record of an append that is not yet persisted.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct AppendUndo {
    pub(super) last_offset: Offset,
    pub(super) content: BatchContent,
    /// `None` for a batch without a producer.
    pub(super) producer: Option<ProducerUndo>,
}

impl Partition {
    /// Marks everything up to and including `last_offset` as durable, which advances the high
    /// watermark and the last stable offset. Does nothing if the offset was already persisted or
    /// was rolled back.
    pub fn persisted(&mut self, last_offset: Offset) {
        let reached = last_offset.saturating_add(1).min(self.log_end);
        if reached <= self.high_watermark {
            return;
        }
        self.high_watermark = reached;
        while let Some(undo) = self.undo.front().filter(|undo| undo.last_offset < reached) {
            self.deleted_records.append(undo.last_offset, undo.content);
            self.undo.pop_front();
        }
        self.transactions.replicated(reached);
    }

    /// Rolls back the append that contains `from` and all later ones, except those already
    /// persisted. This restores the earlier state, but keeps verifications that started in the
    /// meantime. Earlier appends may still become persisted: on a clustered broker they can be on
    /// disk but not yet confirmed.
    pub fn roll_back(&mut self, from: Offset) {
        if self.log_end <= from.max(self.high_watermark) {
            return;
        }
        mark!(PartitionRolledBack);
        // The producer state must be restored too, or the retry of a lost batch would be
        // acknowledged as a duplicate. Each undo record has the state before its own append, so the
        // newest is applied first.
        while let Some(undo) = self.undo.pop_back_if(|undo| undo.last_offset >= from) {
            let Some(undo) = undo.producer else { continue };
            match undo.transaction {
                TxnChange::None => {}
                TxnChange::Opened(first_offset) => self.transactions.cancel(first_offset),
                TxnChange::Completed(first_offset) => {
                    self.transactions.reopen(first_offset, undo.producer_id);
                }
            }
            match undo.entry {
                Some(entry) => self.producers.insert(undo.producer_id, entry),
                None => self.producers.remove(&undo.producer_id),
            };
            if let Some(state) = undo.verification {
                self.verifications.restore(undo.producer_id, state);
            }
        }
        let before = self.undo.back().map(|undo| undo.last_offset.saturating_add(1));
        if before.is_some() {
            mark!(PartitionRolledBackInPart);
        }
        self.log_end = before.unwrap_or(self.high_watermark);
        self.aborted.truncate(self.log_end);
    }

    /// Returns the producer state at [`Partition::high_watermark`], in Kafka's snapshot format.
    #[must_use]
    pub fn snapshot(&self) -> Bytes {
        // A crash can lose a batch that is in flight. If the snapshot listed it, the recovered
        // partition would acknowledge its retry as a duplicate, and the records would be lost.
        let before = self.entries_before_appends();
        let expired = self.expired_entry();
        if before.is_empty() {
            let entries = self.producers.iter().map(|(id, entry)| (*id, entry));
            return snapshot::encode(entries.chain(expired));
        }
        mark!(SnapshotWithAppendsInFlight);
        debug_assert!(
            before
                .values()
                .flatten()
                .filter_map(|entry| entry.window.last())
                .all(|last| last.last_offset < self.high_watermark()),
            "a producer snapshot has a batch that is not persisted"
        );
        // Producers with an append in flight never expire, so the live table contains all of them.
        let entries = self.producers.iter().filter_map(|(id, entry)| match before.get(id) {
            Some(before) => before.map(|entry| (*id, entry)),
            None => Some((*id, entry)),
        });
        snapshot::encode(entries.chain(expired))
    }

    /// Returns the persisted state of each producer that has an append in flight.
    pub(super) fn entries_before_appends(
        &self,
    ) -> ChunkMap<ProducerId, Option<&ProducerStateEntry>> {
        let mut before = ChunkMap::new();
        for undo in self.undo.iter().rev().filter_map(|undo| undo.producer.as_ref()) {
            before.insert(undo.producer_id, undo.entry.as_ref());
        }
        before
    }

    /// Returns whether any producer has ever expired here.
    #[doc(hidden)]
    #[must_use]
    pub const fn has_expired_producers(&self) -> bool {
        self.highest_expired_id.is_some()
    }

    /// Removes the producers that have expired in a later state of the same log.
    #[doc(hidden)]
    pub fn expire_like(&mut self, later: &Self) {
        self.producers.retain(|id, entry| {
            let is_kept =
                later.producers.contains_key(id) || entry.current_txn_first_offset.is_some();
            if !is_kept {
                self.highest_expired_id = self.highest_expired_id.max(Some(*id));
            }
            is_kept
        });
    }

    /// Returns the snapshot entry that stands for all expired producers. The highest of them may
    /// have returned, and an id can have only one entry.
    pub(super) fn expired_entry(&self) -> Option<(ProducerId, &'static ProducerStateEntry)> {
        let mut ids = self.highest_expired_id?..=ProducerId::MAX;
        let unused = ids.find(|id| !self.producers.contains_key(id))?;
        Some((unused, &ProducerStateEntry::UNKNOWN))
    }

    /// Removes producers that have no open transaction and have been idle for
    /// `producer.id.expiration.ms`, and verifications of that age (`docs/protocol.md` §2.6).
    /// Producers with an append in flight are kept.
    pub fn expire_producers(&mut self, now_ms: i64) {
        self.expire_some_producers(now_ms, ProducerId::MIN, usize::MAX);
    }

    /// Like [`Self::expire_producers`], for the first `count` producers with an id of at least `from`.
    /// Returns the id at which to continue, if any.
    pub fn expire_some_producers(
        &mut self,
        now_ms: i64,
        from: ProducerId,
        count: usize,
    ) -> Option<ProducerId> {
        let expiration_ms = self.config.producer_id_expiration_ms;
        let next = self.producers.range(from..).nth(count).map(|(id, _)| *id);
        self.remove_producers(from, count, |entry| entry.is_expired(now_ms, expiration_ms));
        if next.is_none() {
            self.verifications.expire(now_ms, expiration_ms);
            self.expire_initial_sequences(now_ms);
        }
        next
    }

    /// Removes those that `is_removed` selects among `count` producers, unless they have an append in flight.
    pub(super) fn remove_producers(
        &mut self,
        from: ProducerId,
        count: usize,
        is_removed: impl Fn(&ProducerStateEntry) -> bool,
    ) {
        let in_flight: ChunkSet<ProducerId> =
            self.undo.iter().filter_map(|undo| Some(undo.producer.as_ref()?.producer_id)).collect();
        let mut expired = Vec::new();
        self.producers.retain_some(&from, count, |id, entry| {
            let is_kept = in_flight.contains(id) || !is_removed(entry);
            if !is_kept {
                expired.push(*id);
            }
            is_kept
        });
        let highest = expired.last().copied();
        if highest.is_some() {
            mark!(ProducerExpired);
        }
        self.highest_expired_id = self.highest_expired_id.max(highest);
        for id in expired {
            self.note_change(id, self.log_end);
            if let Some(protections) = &mut self.protections {
                protections.forget(id);
            }
        }
    }
}
