//! The transaction coordinator: one sans-IO state machine for all partitions of
//! `__transaction_state` that this node leads.
//!
//! It is driven by method calls and emits [`TxnEffect`]s. It never accesses a partition, the store
//! or a group directly. See Kafka's `TransactionCoordinator`, `TransactionStateManager` and
//! `TransactionMarkerChannelManager`, and `docs/protocol.md` §3 to §6, §8.6, §8.7 and §9.2.
//!
//! # Invariants
//!
//! * In-memory state changes only when its record is persisted ([`TxnCoordinator::appended`]).
//!   Until then the transition is pending, and a failed write clears it (KAFKA-5351, KAFKA-7519).
//! * A persisted decision never changes. Its markers are retried until every partition has
//!   acknowledged them, and only then is CompleteCommit or CompleteAbort written.
//! * The EndTxn response is sent when the decision is persisted, before the markers are written.
//!   With an [ordered log](TxnCoordinator::set_ordered_log), the decision, the markers and the
//!   completion record are appended together, and the response follows them.
//! * The legal transitions between the eight states are defined in one table:
//!   [`state::LEGAL_PREDECESSORS`].

mod add_partitions;
mod append;
#[doc(hidden)]
pub mod corrections;
mod deleted_topics;
mod describe;
mod end_txn;
mod error;
mod expiry;
pub mod fuzz;
#[doc(hidden)]
pub mod gaps;
#[doc(hidden)]
pub mod history;
mod in_flight;
mod init_producer_id;
mod invariants;
mod leadership;
mod list;
mod markers;
mod metadata;
mod open_transactions;
mod ordered_log;
mod producer_ids;
mod records;
mod requests;
mod shard;
mod stale_read_check;
pub mod state;
pub mod summary;
#[cfg(test)]
mod tests;
mod timeout;

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};

pub use self::describe::TxnDescription;
pub use self::error::{LogAppendError, TxnError};
use self::in_flight::{InFlightTxnAppend, MarkerTask, RetryTimer};
pub use self::init_producer_id::{InitProducerId, InitProducerIdResult};
pub use self::list::{ListFilters, ListedTxn, TxnListing};
pub use self::markers::MarkerOutcome;
pub use self::open_transactions::OpenTransaction;
use self::ordered_log::OrderedLog;
use self::producer_ids::ProducerIdManager;
pub use self::records::{RecordedTxn, TxnRecordError, decode_key};
pub use self::requests::{TxnProducer, TxnProtocol};
use self::shard::{TxnEntry, TxnShard};
pub use self::stale_read_check::Deployment;
pub use self::state::TxnState;
use crate::outstanding::OutstandingWork;
use crate::time::{Now, Timestamp};
use crate::types::RequestId;
use crate::types::{ProducerEpoch, ProducerId, TopicPartition, TxnMarker, partition_for};

/// The coordinator's configuration, with Kafka's names and defaults (`docs/protocol.md` §10).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TxnConfig {
    /// `transaction.state.log.num.partitions`, or the actual partition count once the topic exists.
    pub partitions: i32,
    /// `transaction.max.timeout.ms`.
    pub max_timeout_ms: i32,
    /// `transactional.id.expiration.ms`.
    pub id_expiration_ms: i64,
    /// `transaction.abort.timed.out.transaction.cleanup.interval.ms`.
    pub abort_sweep_ms: u64,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`.
    pub expiry_sweep_ms: u64,
    /// `transaction.two.phase.commit.enable`.
    pub two_phase_commit: bool,
    /// The cluster's finalized transaction.version, 0 to 2. Every version accepts classic producers.
    pub transaction_version: i16,
    /// The maximum size in bytes of a batch of expiration tombstones: the smaller of 16384 and
    /// `max.message.bytes`. A batch always holds at least one tombstone.
    pub max_tombstone_batch_bytes: usize,
}

impl Default for TxnConfig {
    fn default() -> Self {
        Self {
            partitions: 50,
            max_timeout_ms: 900_000,
            id_expiration_ms: 604_800_000,
            abort_sweep_ms: 10_000,
            expiry_sweep_ms: 3_600_000,
            two_phase_commit: false,
            transaction_version: 2,
            max_tombstone_batch_bytes: 16_384,
        }
    }
}

/// The id of an append to `__transaction_state`, assigned by the coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AppendId(pub u64);

/// The id of one attempt to write a marker, assigned by the coordinator. Each retry gets a new
/// token, so that a late response to an earlier attempt can be ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MarkerToken(pub u64);

/// The id of a verification request from a partition leader or group coordinator (KIP-890),
/// assigned by the requester.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct VerifyId(pub u64);

/// The recipient of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TxnReplyTo {
    /// A client's request.
    Client(RequestId),
    /// A leader that verifies or adds a partition on behalf of a producer.
    Verify(VerifyId),
}

/// A response from the coordinator.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum TxnReply {
    /// The InitProducerId response: the producer id and epoch, and any kept transaction.
    InitProducerId(Result<InitProducerIdResult, TxnError>),
    /// The AddPartitionsToTxn or AddOffsetsToTxn response: one result for all partitions.
    AddPartitions(Result<(), TxnError>),
    /// The verification response: one result per requested partition.
    Verify(Vec<(TopicPartition, Result<(), TxnError>)>),
    /// The EndTxn response: the producer id and epoch to use next, which only EndTxn v5 and later
    /// return to the client.
    EndTxn(Result<(ProducerId, ProducerEpoch), TxnError>),
}

/// An action that the coordinator requests from the broker.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum TxnEffect {
    /// Write one batch to a partition of `__transaction_state`, and pass the result to
    /// [`TxnCoordinator::appended`].
    Append {
        /// The id to return with the result.
        id: AppendId,
        /// The partition of `__transaction_state`.
        partition: i32,
        /// Keys and values; a missing value is a tombstone.
        records: Vec<(Bytes, Option<Bytes>)>,
    },
    /// Send a response.
    Reply {
        /// The recipient.
        to: TxnReplyTo,
        /// The response.
        reply: TxnReply,
    },
    /// Send a marker to a partition's leader, and pass the result to
    /// [`TxnCoordinator::marker_completed`].
    Marker {
        /// The partition to write the marker to.
        to: TopicPartition,
        /// The marker.
        marker: TxnMarker,
        /// The token to return with the result.
        token: MarkerToken,
    },
    /// Reserve a block of producer ids, and then call [`TxnCoordinator::producer_ids_allocated`] or
    /// [`TxnCoordinator::producer_ids_not_allocated`].
    ///
    /// The caller chooses the size. Blocks must never overlap, even across restarts.
    AllocateProducerIds,
}

/// The transaction coordinator.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TxnCoordinator {
    config: TxnConfig,
    /// Whether another node can take over a partition before this node learns of it.
    replaceable: bool,
    /// Whether responses are sent only while this node holds a valid lease.
    is_leased: bool,
    ordered_log: OrderedLog,
    /// The epoch that a new transactional id gets.
    first_epoch: i16,
    shards: ChunkMap<i32, TxnShard>,
    pids: ProducerIdManager,
    effects: VecDeque<TxnEffect>,
    appends: ChunkMap<AppendId, InFlightTxnAppend>,
    markers: ChunkMap<MarkerToken, MarkerTask>,
    /// The marker that has been failing the longest. Once it ends, the next failure names another.
    longest_failing: Option<MarkerToken>,
    timers: ChunkSet<(Timestamp, RetryTimer)>,
    abort_sweep_at: Option<Timestamp>,
    expiry_sweep_at: Option<Timestamp>,
    swept_ids_max: usize,
    next_append: u64,
    next_token: u64,
    next_generation: u64,
}

impl TxnCoordinator {
    /// Creates a coordinator that leads no partitions.
    #[must_use]
    pub fn for_deployment(config: TxnConfig, deployment: Deployment) -> Self {
        Self {
            config,
            replaceable: deployment == Deployment::Replicated,
            is_leased: false,
            ordered_log: OrderedLog::default(),
            first_epoch: 0,
            shards: ChunkMap::new(),
            pids: ProducerIdManager::default(),
            effects: VecDeque::new(),
            appends: ChunkMap::new(),
            markers: ChunkMap::new(),
            longest_failing: None,
            timers: ChunkSet::new(),
            abort_sweep_at: None,
            expiry_sweep_at: None,
            swept_ids_max: SWEPT_IDS_MAX,
            next_append: 0,
            next_token: 0,
            next_generation: 0,
        }
    }

    /// Makes new transactional ids start at this epoch, so that a simulation can exhaust it.
    #[doc(hidden)]
    pub const fn with_first_epoch(mut self, epoch: i16) -> Self {
        self.first_epoch = epoch;
        self
    }

    /// Returns the configuration.
    #[must_use]
    pub const fn config(&self) -> &TxnConfig {
        &self.config
    }

    /// Updates the actual partition count of `__transaction_state`, since the configured count
    /// applies only at creation, and the size limit for a batch of tombstones.
    pub fn own_topic_changed(&mut self, partitions: i32, tombstone_batch_bytes_max: usize) {
        self.config.partitions = partitions;
        self.config.max_tombstone_batch_bytes = tombstone_batch_bytes_max;
    }

    /// Sets the cluster's finalized transaction.version. New records use its format, and operations
    /// in progress continue unchanged.
    pub fn set_transaction_version(&mut self, level: i16) {
        self.config.transaction_version = level;
    }

    /// Requests a block of producer ids if one is needed, so that the first client does not have to
    /// retry.
    pub fn prefetch_producer_ids(&mut self) {
        if self.pids.wants_block() {
            self.effects.push_back(TxnEffect::AllocateProducerIds);
        }
    }

    /// Adds a block of `count` producer ids starting at `first`, durably reserved for this node.
    pub fn producer_ids_allocated(&mut self, first: ProducerId, count: i64) {
        self.pids.add_block(first, count);
    }

    /// Reports that reserving a block failed. The next request that needs an id retries the
    /// reservation.
    pub fn producer_ids_not_allocated(&mut self) {
        self.pids.block_failed();
    }

    /// Returns the next pending effect.
    pub fn poll_effect(&mut self) -> Option<TxnEffect> {
        self.poll_independent_effect().or_else(|| self.poll_dependent_effect())
    }

    /// Returns whether this id has an open transaction with no record being written, which an
    /// InitProducerId request would therefore abort.
    #[must_use]
    pub fn is_idle_in_transaction(&self, transactional_id: &str) -> bool {
        let entry = self.lookup_entry(transactional_id);
        entry.is_ok_and(|(_, it)| it.metadata.state == TxnState::Ongoing && it.pending.is_none())
    }

    /// Returns when [`tick`](Self::tick) should next be called, if ever.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Timestamp> {
        // This runs after every input, so the partitions are visited only if a sweep is scheduled.
        let shards = || self.shards.values();
        Timestamp::earliest(&[
            self.timers.first().map(|(at, _)| *at),
            self.abort_sweep_at.filter(|_| shards().any(TxnShard::has_deadlines)),
            self.expiry_sweep_at.filter(|_| shards().any(TxnShard::has_idle)),
        ])
    }

    /// Runs the due retries, the timeout sweep and the expiration sweep.
    pub fn tick(&mut self, now: Now) {
        self.fire_timers(now);
        self.sweep_timeouts(now);
        self.sweep_expired(now);
    }

    /// Returns the partition of `__transaction_state` that a transactional id maps to.
    #[must_use]
    pub fn partition_of(&self, transactional_id: &str) -> i32 {
        partition_for(transactional_id, self.config.partitions)
    }

    /// Returns the shard for an id after the checks common to all requests: the id is not empty,
    /// and its partition is led by this node and loaded.
    fn active_shard(&self, transactional_id: &str) -> Result<(i32, &TxnShard), TxnError> {
        if transactional_id.is_empty() {
            return Err(TxnError::InvalidRequest);
        }
        let partition = self.partition_of(transactional_id);
        match self.shards.get(&partition) {
            None => Err(TxnError::NotCoordinator),
            Some(shard) if shard.loading => Err(TxnError::LoadInProgress),
            Some(shard) => Ok((partition, shard)),
        }
    }

    /// Returns the entry for an id. Fails like [`active_shard`](Self::active_shard), or if the id is unknown.
    fn lookup_entry(&self, transactional_id: &str) -> Result<(i32, &TxnEntry), TxnError> {
        let (partition, shard) = self.active_shard(transactional_id)?;
        let entry = shard.get(transactional_id).ok_or(TxnError::InvalidProducerIdMapping)?;
        Ok((partition, entry))
    }

    fn take_producer_id(&mut self) -> Result<ProducerId, TxnError> {
        let id = self.pids.take();
        self.prefetch_producer_ids();
        id
    }

    fn reply(&mut self, to: TxnReplyTo, reply: TxnReply) {
        self.effects.push_back(TxnEffect::Reply { to, reply });
    }

    /// Schedules each sweep that may have work to do. An existing deadline is kept even if it has
    /// passed, and only the sweep resets it, so that a stream of requests cannot postpone the
    /// sweep.
    fn schedule_sweeps(&mut self, now: Now) {
        if self.abort_sweep_at.is_none() && self.shards.values().any(TxnShard::has_deadlines) {
            self.abort_sweep_at = Some(now.at.after_ms(self.config.abort_sweep_ms));
        }
        if self.expiry_sweep_at.is_none() && self.shards.values().any(TxnShard::has_idle) {
            self.expiry_sweep_at = Some(now.at.after_ms(self.config.expiry_sweep_ms));
        }
    }

    #[doc(hidden)]
    pub fn count_outstanding(&self, work: &mut OutstandingWork) {
        work.add("transaction log appends in flight", self.appends.len());
        work.add("markers in flight", self.markers.len());
        work.add("transaction coordinator retry timers", self.timers.len());
        self.shards.values().for_each(|shard| shard.count_outstanding(work));
    }
}

/// A sweep handles this many ids in one tick, so that it does not delay requests.
const SWEPT_IDS_MAX: usize = 250;
/// The time after which it continues. This also limits the rate at which failed appends are retried.
const SWEEP_PAUSE_MS: u64 = 20;

/// A transactional id, as stored in the coordinator's tables.
type TransactionalId = Arc<str>;
