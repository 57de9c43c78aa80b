//! The leader's state for a partition: append validation and read bounds.
//!
//! This state machine holds no record data; the store does. It validates batches and markers,
//! assigns their offsets, and tracks how far consumers of each isolation level may read. All of its
//! state is derived from the log: [`Partition::recover`] rebuilds it from a snapshot and the
//! batches after it.
//!
//! An append takes effect immediately, like Kafka's log end offset, and becomes final with
//! [`Partition::persisted`]. [`Partition::roll_back`] undoes appends that failed to persist. See
//! Kafka's `UnifiedLog` and `ProducerStateManager`, and `docs/protocol.md` §2, §6.4, §7.2, §7.6 and
//! §8.

mod abort_streak;
mod aborted_index;
mod append;
mod append_times;
mod changed_producers;
mod cleaning;
mod config;
mod deleted_records;
mod describe;
mod error;
pub mod fuzz;
mod idle_producers;
mod initial_sequences;
mod last_stable_offset;
mod leader_epochs;
mod log_validator;
mod markers;
mod producers;
mod protections;
mod recompression;
mod recover;
mod recovered;
mod rollback;
pub mod snapshot;
mod verification;

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;

use verdict_collections::ChunkMap;

use self::aborted_index::AbortedIndex;
pub use self::aborted_index::AbortedTxn;
pub use self::append::{AppendOrigin, AppendOutcome, NewBatch};
use self::changed_producers::ChangedProducers;
pub use self::config::{LogConfig, TimestampType};
use self::deleted_records::DeletedRecords;
pub use self::describe::ProducerDescription;
pub use self::error::{AppendError, RecordError};
#[doc(hidden)]
pub use self::idle_producers::IdleProducers;
pub use self::initial_sequences::{InitialSequences, ProducerHistory};
use self::last_stable_offset::UnstableTransactions;
use self::leader_epochs::LeaderEpochCache;
pub use self::producers::{
    BatchMeta, ProducerStateEntry, RETAINED_BATCHES_MAX, RetainedBatches, is_sequence_after,
};
use self::protections::Protections;
pub use self::protections::SequenceConflict;
#[doc(hidden)]
pub use self::recompression::{RecompressedBatch, RecompressionTarget};
pub use self::recompression::{RecompressionJob, RecompressionResult};
pub use self::recovered::{BatchSummary, RecoveredLog};
use self::rollback::AppendUndo;
use self::verification::InFlightVerifications;
pub use self::verification::{VerificationGuard, VerificationRequirement};
use crate::outstanding::OutstandingWork;
use crate::types::{IsolationLevel, Offset, PartitionId, ProducerId, TopicPartition};

/// A partition that this node leads.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Partition {
    id: PartitionId,
    topic: TopicPartition,
    config: LogConfig,
    leader_epoch: i32,
    leader_epochs: LeaderEpochCache,
    log_start: Offset,
    /// The offset below which records are permanently deleted. It lags `log_start` until the
    /// cluster has agreed on the deletion.
    deleted_to: Offset,
    deleted_records: DeletedRecords,
    log_end: Offset,
    high_watermark: Offset,
    producers: ChunkMap<ProducerId, ProducerStateEntry>,
    /// No producer with a higher id has expired in this log.
    highest_expired_id: Option<ProducerId>,
    changed: Option<Box<ChangedProducers>>,
    verifications: InFlightVerifications,
    transactions: UnstableTransactions,
    aborted: AbortedIndex,
    /// Appends at or above the high watermark, oldest first.
    undo: VecDeque<AppendUndo>,
    /// The sequences that producers may start at while the log has never held a record.
    initial_sequences: InitialSequences,
    /// `None` if the partition follows Kafka's rules.
    protections: Option<Box<Protections>>,
}

impl Partition {
    /// Creates a partition with an empty log.
    #[must_use]
    pub fn new(
        id: PartitionId,
        topic: TopicPartition,
        config: LogConfig,
        leader_epoch: i32,
    ) -> Self {
        let mut leader_epochs = LeaderEpochCache::default();
        leader_epochs.assign(leader_epoch, 0);
        Self {
            id,
            topic,
            config,
            leader_epoch,
            leader_epochs,
            log_start: 0,
            deleted_to: 0,
            deleted_records: DeletedRecords::new(0..0),
            log_end: 0,
            high_watermark: 0,
            producers: ChunkMap::new(),
            highest_expired_id: None,
            changed: None,
            verifications: InFlightVerifications::new(leader_epoch),
            transactions: UnstableTransactions::default(),
            aborted: AbortedIndex::default(),
            undo: VecDeque::new(),
            initial_sequences: InitialSequences::NONE,
            protections: None,
        }
    }

    /// Returns the partition id.
    #[must_use]
    pub const fn id(&self) -> PartitionId {
        self.id
    }

    /// Returns the topic name and partition index.
    #[must_use]
    pub const fn topic(&self) -> &TopicPartition {
        &self.topic
    }

    /// Returns the log configuration.
    #[must_use]
    pub const fn config(&self) -> &LogConfig {
        &self.config
    }

    /// Replaces the log configuration for subsequent operations.
    pub fn set_config(&mut self, config: LogConfig) {
        self.config = config;
    }

    /// Returns the current leader epoch.
    #[must_use]
    pub const fn leader_epoch(&self) -> i32 {
        self.leader_epoch
    }

    /// Starts leader epoch `epoch` at the log end offset.
    pub fn lead(&mut self, epoch: i32) {
        self.leader_epoch = epoch;
        self.leader_epochs.assign(epoch, self.log_end);
    }

    /// Returns the leader epoch in which the record at `offset` was appended, or -1 if unknown.
    #[must_use]
    pub fn epoch_of(&self, offset: Offset) -> i32 {
        let epochs = self.leader_epochs.entries();
        let after = epochs.partition_point(|(_, start)| *start <= offset);
        after.checked_sub(1).and_then(|at| epochs.get(at)).map_or(-1, |(epoch, _)| *epoch)
    }

    /// Returns the leader epochs and their start offsets, in ascending order.
    #[must_use]
    pub fn leader_epochs(&self) -> &[(i32, Offset)] {
        self.leader_epochs.entries()
    }

    /// Returns the log start offset.
    #[must_use]
    pub const fn log_start(&self) -> Offset {
        self.log_start
    }

    /// Returns the offset below which the deletion of records is final. It may lag the log start
    /// offset.
    #[must_use]
    pub const fn deleted_to(&self) -> Offset {
        self.deleted_to
    }

    /// Returns the last offset below the log start offset that had a record for `read_committed`
    /// consumers, -1 if there is none, or `None` if that is unknown.
    #[doc(hidden)]
    #[must_use]
    pub const fn last_deleted_record(&self) -> Option<Offset> {
        self.deleted_records.last()
    }

    /// Returns the log end offset, which includes appends that are not yet persisted.
    #[must_use]
    pub const fn log_end(&self) -> Offset {
        self.log_end
    }

    /// Returns the high watermark. All records below it are persisted.
    #[must_use]
    pub const fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// Returns the last stable offset. All records below it are persisted and their transactions
    /// are complete (`docs/protocol.md` §8.1).
    #[must_use]
    pub fn last_stable_offset(&self) -> Offset {
        // A transaction's first record may already be deleted, or not yet persisted. The lower
        // bound is `deleted_to`, because a new leader can still revert the log start offset.
        match self.transactions.first_unstable() {
            Some(first) => first.max(self.deleted_to).min(self.high_watermark),
            None => self.high_watermark,
        }
    }

    /// Returns the exclusive upper bound of a fetch at the given isolation level
    /// (`docs/protocol.md` §8.3).
    #[must_use]
    pub fn fetch_bound(&self, isolation: IsolationLevel) -> Offset {
        match isolation {
            IsolationLevel::ReadUncommitted => self.high_watermark,
            IsolationLevel::ReadCommitted => self.last_stable_offset(),
        }
    }

    /// Returns the aborted transactions that a Fetch response from `fetch_offset` up to
    /// `upper_bound` must list (`docs/protocol.md` §8.2), sorted by first offset.
    ///
    /// A reader skips control batches, and each batch that has an entry's producer id and an offset
    /// in `first_offset..=last_offset`.
    #[must_use]
    pub fn aborted_in(&self, fetch_offset: Offset, upper_bound: Offset) -> Vec<AbortedTxn> {
        self.aborted.overlapping(fetch_offset, upper_bound)
    }

    /// Returns the aborted transactions whose markers became durable since the last call, in marker
    /// order, for the store's `.txnindex`. After recovery, this includes those missing from the
    /// files.
    pub fn drain_new_aborted(&mut self) -> Vec<AbortedTxn> {
        self.aborted.drain_below(self.high_watermark)
    }

    /// Returns the largest leader epoch not above `leader_epoch` and its end offset, or (-1, -1) if
    /// unknown (OffsetForLeaderEpoch).
    #[must_use]
    pub fn epoch_end(&self, leader_epoch: i32) -> (i32, Offset) {
        self.leader_epochs.end_of(leader_epoch, self.log_end)
    }

    #[doc(hidden)]
    pub fn count_outstanding(&self, work: &mut OutstandingWork) {
        work.add("appends above the high watermark", self.undo.len());
        work.add(
            "partitions with an open transaction",
            (self.last_stable_offset() < self.high_watermark).into(),
        );
    }

    #[doc(hidden)]
    pub fn check_invariants(&self) {
        let offsets = [self.deleted_to, self.log_start, self.high_watermark, self.log_end];
        assert!(offsets.is_sorted(), "{}: offsets are out of order: {offsets:?}", self.topic);
        let mut end = self.high_watermark;
        for undo in &self.undo {
            assert!(undo.last_offset >= end, "an undo record is obsolete or out of order");
            end = undo.last_offset.saturating_add(1);
        }
        assert_eq!(end, self.log_end, "the undo records do not end at the log end offset");
        for entry in self.producers.values() {
            let offsets = entry.window.batches().iter().map(|batch| batch.last_offset);
            assert!(
                offsets.chain([end]).is_sorted_by(|a, b| a < b),
                "a retained batch is not in the log"
            );
        }
        let epochs = self.leader_epochs();
        assert!(epochs.is_sorted_by(|a, b| a.0 < b.0 && a.1 < b.1), "leader epochs: {epochs:?}");
        self.transactions.check_invariants(&self.producers, self.high_watermark..end);
        self.aborted.check_invariants(end);
    }
}

#[cfg(test)]
mod tests;
