//! Rebuilds a partition from its snapshot and the batches after it (`docs/protocol.md` §2.8).
//!
//! Batches in the log were already accepted, so they are not validated again (Kafka's REPLICATION
//! origin).

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use super::aborted_index::AbortedIndex;
use super::deleted_records::DeletedRecords;
use super::last_stable_offset::UnstableTransactions;
use super::leader_epochs::LeaderEpochCache;
use super::producers::ProducerStateEntry;
use super::recovered::{BatchSummary, RecoveredLog};
use super::verification::InFlightVerifications;
use super::{AbortedTxn, InitialSequences, LogConfig, Partition, snapshot};
use crate::mark;
use crate::types::{Offset, PartitionId, TopicPartition};

impl Partition {
    /// Rebuilds a partition from a recovered log, all of which is durable, and starts
    /// `leader_epoch` at the log end offset.
    ///
    /// An unreadable snapshot is ignored. The caller must check for that with [`snapshot::decode`]
    /// and, in that case, pass a tail that begins at the log start offset.
    #[must_use]
    pub fn recover(
        id: PartitionId,
        topic: TopicPartition,
        config: LogConfig,
        leader_epoch: i32,
        log: &RecoveredLog,
        now_ms: i64,
    ) -> Self {
        // A snapshot beyond the log end offset lists batches that the log no longer has. Their
        // retries would be acknowledged as duplicates.
        let snapshot = log.snapshot.as_ref().filter(|(offset, _)| *offset <= log.log_end);
        let decoded = snapshot.and_then(|(offset, bytes)| match snapshot::decode_map(bytes) {
            Ok(entries) => Some((*offset, entries)),
            // The checkpoint's checksum was valid, so a different version must have written the
            // snapshot.
            Err(_) => None,
        });
        let (replay_from, producers) = decoded.unwrap_or_default();
        let known_below = log.aborted.iter().map(|entry| entry.last_offset).max();
        // The replay below adds the aborted transactions from `replay_from` on, including those
        // that had not reached the index files.
        let kept = log
            .aborted
            .iter()
            .filter(|entry| entry.last_offset < replay_from && entry.last_offset >= log.log_start);
        let mut partition = Self {
            id,
            topic,
            config,
            leader_epoch,
            leader_epochs: LeaderEpochCache::default(),
            log_start: log.log_start,
            deleted_to: log.log_start,
            deleted_records: DeletedRecords::new(log.log_start..log.log_end),
            log_end: log.log_end,
            high_watermark: log.log_end,
            producers,
            highest_expired_id: None,
            changed: None,
            verifications: InFlightVerifications::new(leader_epoch),
            transactions: UnstableTransactions::default(),
            aborted: AbortedIndex::recovered(kept.copied(), log.log_end),
            undo: VecDeque::new(),
            initial_sequences: InitialSequences::NONE,
            protections: None,
        };
        partition.producers.retain(|&producer_id, entry| {
            if *entry == ProducerStateEntry::UNKNOWN
                || entry.is_expired(now_ms, partition.config.producer_id_expiration_ms)
            {
                partition.highest_expired_id = partition.highest_expired_id.max(Some(producer_id));
                return false;
            }
            if let Some(first_offset) = entry.current_txn_first_offset {
                partition.transactions.open(first_offset, producer_id);
            }
            true
        });
        for (epoch, start) in &log.leader_epochs {
            partition.leader_epochs.assign(*epoch, *start);
        }
        for batch in log.tail.iter().filter(|batch| batch.header.last_offset() >= replay_from) {
            partition.replay(batch);
        }
        // The replayed markers are already durable, so they must not hold back the last stable
        // offset until the next append.
        partition.transactions.replicated(log.log_end);
        partition.aborted.undrain_from(known_below.map_or(replay_from, |known| known + 1));
        partition.leader_epochs.assign(leader_epoch, log.log_end);
        partition
    }

    /// Applies the next batch of a log that is too long for one [`RecoveredLog`]. Returns the
    /// transaction that it aborts, if any, which the partition does not keep.
    #[doc(hidden)]
    pub fn replay_persisted(&mut self, batch: &BatchSummary) -> Vec<AbortedTxn> {
        self.replay(batch);
        self.log_end = batch.header.last_offset().saturating_add(1);
        self.high_watermark = self.log_end;
        self.deleted_records = DeletedRecords::new(self.log_start..self.log_end);
        self.transactions.replicated(self.log_end);
        let aborted = self.drain_new_aborted();
        self.aborted.remove_below(self.log_end);
        aborted
    }

    fn replay(&mut self, batch: &BatchSummary) {
        let header = &batch.header;
        self.leader_epochs.assign(header.partition_leader_epoch, header.base_offset);
        if !header.has_producer() {
            return;
        }
        let known = self.producers.get(&header.producer_id).copied();
        let mut entry = known.unwrap_or(ProducerStateEntry::UNKNOWN);
        match batch.marker {
            Some((decision, coordinator_epoch)) => {
                let first = entry.add_marker(
                    header.producer_epoch,
                    coordinator_epoch,
                    header.max_timestamp,
                );
                self.complete_transaction(
                    header.producer_id,
                    first,
                    header.last_offset(),
                    decision,
                );
            }
            // A marker emptied by the cleaner only preserves the producer epoch. Its transaction
            // has been removed.
            None if header.is_control() && header.record_count == 0 => {
                mark!(CleanedMarkerReplayed);
                entry.add_marker(
                    header.producer_epoch,
                    entry.coordinator_epoch,
                    header.max_timestamp,
                );
            }
            None if header.is_control() => return,
            None => {
                Self::add_data(&mut self.transactions, &mut entry, header);
            }
        }
        self.producers.insert(header.producer_id, entry);
    }

    /// Deletes records below `offset`, capped at the high watermark (DeleteRecords, retention).
    /// Producer state is kept, and an open transaction stays open even if its first record is
    /// deleted (`docs/protocol.md` §2.6, §8.8).
    pub fn delete_records_to(&mut self, offset: Offset) {
        self.begin_at(offset);
        self.deleted_to = self.deleted_to.max(offset.min(self.high_watermark));
    }

    /// Rejects reads below `offset`, like [`Partition::delete_records_to`], but does not make the
    /// deletion final. A new leader may still use the previous log start offset, and the last
    /// stable offset must never decrease.
    pub fn begin_at(&mut self, offset: Offset) {
        let offset = offset.min(self.high_watermark);
        if offset <= self.log_start {
            return;
        }
        if self.transactions.oldest_open().is_some_and(|first| first < offset) {
            mark!(OpenTransactionDeleted);
        }
        self.deleted_records.delete(self.log_start..offset);
        self.log_start = offset;
        self.aborted.remove_below(offset);
        self.leader_epochs.truncate_below(offset);
    }
}
