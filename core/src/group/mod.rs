//! The group coordinator. Manages the members of classic and consumer groups and their committed
//! offsets, and stores both in `__consumer_offsets`.
//!
//! The coordinator never accesses a partition itself: callers invoke its methods and execute the
//! [`GroupEffect`]s that it produces. Membership is implemented in [`classic`] and [`consumer`]
//! (KIP-848). A group without members (Kafka's simple group) accepts offset commits that carry no
//! generation.
//!
//! # Invariants
//! * Offsets change only when their record is persisted: in [`GroupCoordinator::appended`] with
//!   `Ok`, in [`GroupCoordinator::marker`], and while loading. All three use the same replay code,
//!   so the in-memory state equals a replay of the log (`docs/protocol.md` §9.4). A failed append
//!   has no effect.
//! * As in Kafka, members of classic groups join and leave in memory only, and an assignment takes
//!   effect once it is persisted. Every change to a member of a consumer group is written to the
//!   log.
//! * The caller reports the persisted appends and markers of a partition in log order.
//! * Transactional offsets become visible at the commit marker, unless the log holds a newer
//!   commit.

mod classic;
mod commit;
mod consumer;
mod delete;
mod error;
mod expiry;
mod fetch;
pub mod fuzz;
mod ids;
mod in_flight;
mod inspect;
mod invariants;
mod metadata_record;
#[cfg(test)]
mod model_tests;
mod offset_audit;
mod offset_tombstones;
pub mod records;
mod shard_state;
pub mod summary;
#[cfg(test)]
mod tests;
mod timers;

use crate::audit::Origin;
use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};

use self::classic::{ClassicGroup, GroupTimers, PendingAssignment, StaticMemberReplacement};
pub use self::classic::{
    DescribedGroup, DescribedMember, Heartbeat, JoinGroup, JoinProtocol, JoinReply, JoinedMember,
    LeaveReply, LeavingMember, ListedGroup, MemberId, SyncGroup, SyncReply,
};
pub use self::commit::{CommitPartition, OffsetCommit, TxnOffsets};
pub use self::consumer::{
    ConsumerConfig, ConsumerHeartbeat, ConsumerHeartbeatReply, ConsumerKey, ConsumerState,
    DescribedConsumer, DescribedConsumerGroup, GroupConfigOverrides, PartitionsByTopicId,
    StreamsHeartbeatReply,
};
use self::consumer::{ConsumerRecord, GroupTopicsImage};
pub(crate) use self::consumer::{
    GroupKind, ShareChange, ShareHeartbeat, StreamsHeartbeat, StreamsSettings,
};
pub use self::error::GroupError;
pub use self::fetch::{FetchedOffset, FetchedPartition};
use self::in_flight::InFlightAppends;
pub use self::inspect::{GroupProgress, GroupView, MemberView};
use self::metadata_record::GroupMetadata;
use self::offset_tombstones::OffsetCleanup;
use self::records::{GroupKey, OffsetValue};
use self::shard_state::Group;
use self::shard_state::{GroupShard, load_into};
use crate::batch::BatchHeader;
use crate::codec::RecordDecodeError;
use crate::error::ErrorCode;
use crate::id_generator::IdGenerator;
use crate::io::RequestId;
use crate::time::Now;
use crate::types::{
    Offset, ProducerId, TopicId, TopicName, TopicPartition, TxnDecision, partition_for,
};

/// A group id. OffsetCommit and OffsetFetch accept "", TxnOffsetCommit does not.
pub type GroupId = Arc<str>;

/// Identifies an append of the group coordinator until its result is reported. Never reused within
/// one run of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AppendId(pub u64);

/// The broker configuration that the group coordinator uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct GroupConfig {
    /// Partition count of `__consumer_offsets`: `offsets.topic.num.partitions` until the topic
    /// exists, then its actual count.
    pub partitions: i32,
    /// Maximum size in bytes of a batch of cleanup tombstones.
    pub tombstone_batch_bytes_max: usize,
    /// `offset.metadata.max.bytes`, which Kafka counts in UTF-16 units.
    pub offset_metadata_units_max: usize,
    /// `offsets.retention.minutes`, in ms: how long an offset without an explicit expire timestamp
    /// is retained after its commit.
    pub offsets_retention_ms: i64,
    /// `group.initial.rebalance.delay.ms`: how long the first rebalance of an empty group waits for
    /// more members, in ms.
    pub initial_rebalance_delay_ms: i32,
    /// `group.min.session.timeout.ms`, in ms.
    pub session_timeout_min_ms: i32,
    /// `group.max.session.timeout.ms`, in ms.
    pub session_timeout_max_ms: i32,
    /// `group.max.size`: the maximum number of members in a group.
    pub members_max: usize,
    /// Configuration of consumer groups (KIP-848).
    pub consumer: ConsumerConfig,
    /// Configuration of the membership of share groups (KIP-932).
    pub share: ConsumerConfig,
    /// Configuration of the membership of streams groups (KIP-1071).
    pub streams: ConsumerConfig,
    /// Seed for generating member ids. Differs in each run of a node.
    pub entropy: u128,
}

impl Default for GroupConfig {
    fn default() -> Self {
        Self {
            partitions: 50,
            tombstone_batch_bytes_max: 16_384,
            offset_metadata_units_max: 4096,
            offsets_retention_ms: 10_080 * 60_000,
            initial_rebalance_delay_ms: 3_000,
            session_timeout_min_ms: 6_000,
            session_timeout_max_ms: 1_800_000,
            members_max: i32::MAX as usize,
            consumer: ConsumerConfig::default(),
            share: ConsumerConfig { members_max: 200, ..ConsumerConfig::default() },
            streams: ConsumerConfig::default(),
            entropy: 0,
        }
    }
}

/// An action that the coordinator needs its caller to perform.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum GroupEffect {
    /// Append one batch to a partition of `__consumer_offsets`, with the coordinator as its origin.
    /// The result is reported through [`GroupCoordinator::appended`].
    Append {
        /// The id to report with the result.
        id: AppendId,
        /// The partition of `__consumer_offsets`.
        partition: i32,
        /// Keys and values; a null value is a tombstone.
        records: Vec<(Bytes, Option<Bytes>)>,
        /// The producer, for transactional offsets. The batch is then transactional, with sequence
        /// -1.
        txn: Option<TxnOffsets>,
    },
    /// Send the response to a request.
    Reply {
        /// The request.
        to: RequestId,
        /// The response.
        reply: GroupReply,
    },
}

/// The result for each partition, in request order.
pub type PartitionResults = Vec<(TopicPartition, Result<(), GroupError>)>;

/// A response from the coordinator.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum GroupReply {
    /// Response to [`GroupCoordinator::commit`] and [`GroupCoordinator::commit_txn`]: one result
    /// per requested partition, in request order.
    Commit(PartitionResults),
    /// Response to [`GroupCoordinator::delete_group`]: the group id and the result.
    Deleted(GroupId, Result<(), GroupError>),
    /// Response to [`GroupCoordinator::delete_offsets`]: one result per requested partition.
    OffsetsDeleted(Result<PartitionResults, GroupError>),
    /// Response to [`GroupCoordinator::join`].
    Join(Box<JoinReply>),
    /// Response to [`GroupCoordinator::sync`].
    Sync(Result<SyncReply, GroupError>),
    /// Response to [`GroupCoordinator::leave`].
    Leave(Box<LeaveReply>),
    /// Response to [`GroupCoordinator::consumer_heartbeat`].
    ConsumerHeartbeat(Box<Result<ConsumerHeartbeatReply, GroupError>>),
    /// The group epoch after a change to the partitions of a share group.
    ShareChanged(Result<i32, GroupError>),
    /// Response to a StreamsGroupHeartbeat request.
    StreamsHeartbeat(Box<Result<StreamsHeartbeatReply, GroupError>>),
}

impl GroupReply {
    /// Converts a membership response into the matching error response. Other responses are
    /// unchanged.
    fn into_error(self, error: GroupError) -> Self {
        match self {
            Self::Join(reply) => Self::Join(Box::new(JoinReply::rejected(reply.member, error))),
            Self::Sync(_) => Self::Sync(Err(error)),
            Self::Leave(_) => {
                Self::Leave(Box::new(LeaveReply { result: Err(error), members: Vec::new() }))
            }
            Self::ConsumerHeartbeat(_) => Self::ConsumerHeartbeat(Box::new(Err(error))),
            Self::StreamsHeartbeat(_) => Self::StreamsHeartbeat(Box::new(Err(error))),
            Self::ShareChanged(_) => Self::ShareChanged(Err(error)),
            Self::Commit(_) | Self::Deleted(..) | Self::OffsetsDeleted(_) => self,
        }
    }
}

/// The state of a classic group, using Kafka's names. A group that does not exist has no state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum GroupState {
    /// The group has no members.
    Empty,
    /// The coordinator is waiting for the members to join.
    PreparingRebalance,
    /// The members have joined and are waiting for the leader's assignment.
    CompletingRebalance,
    /// The assignment is persisted and available to the members.
    Stable,
    /// The deletion of the group is in flight.
    Dead,
}

impl GroupState {
    /// Returns the name of the state in the wire protocol.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Stable => "Stable",
            Self::Dead => "Dead",
        }
    }
}

/// One batch read while loading a partition.
#[derive(Clone, Copy, Debug)]
pub enum LoadedBatch<'a> {
    /// A data batch: offset, key and value of each record. Records without key are skipped.
    Records(&'a [(Offset, Option<Bytes>, Option<Bytes>)]),
    /// A control batch with a transaction marker.
    Marker(TxnDecision),
}

/// The load state of a partition of `__consumer_offsets` on this node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum ShardState {
    Loading(GroupShard),
    Active(GroupShard),
    /// A record could not be decoded. Requests get NOT_COORDINATOR; partially loaded state is never
    /// served.
    Failed,
}

/// Returns a group of an active partition. Borrows only the shards, so that the caller can still
/// use the other fields of the coordinator.
fn active_group_mut<'s>(
    shards: &'s mut ChunkMap<i32, ShardState>,
    partition: i32,
    id: &str,
) -> Option<&'s mut Group> {
    let Some(ShardState::Active(shard)) = shards.get_mut(&partition) else { return None };
    shard.group_mut(id)
}

/// A decoded record of `__consumer_offsets`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct GroupRecord {
    key: GroupKey,
    value: Option<GroupRecordValue>,
}

/// A decoded record value.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum GroupRecordValue {
    Offset(OffsetValue),
    Group(Box<GroupMetadata>),
    Consumer(Box<ConsumerRecord>),
}

/// The operation that an in-flight append belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum AppendPurpose {
    Commit {
        to: RequestId,
        results: PartitionResults,
    },
    Delete {
        to: RequestId,
        group: GroupId,
    },
    DeleteOffsets {
        to: RequestId,
        results: PartitionResults,
    },
    Cleanup,
    /// A JoinGroup request created the group.
    Created,
    /// The last member was removed. Holds the LeaveGroup request that removed it, if any.
    Emptied {
        leaving: Option<(RequestId, Box<LeaveReply>)>,
    },
    /// The assignment of a generation.
    Assigned {
        group: GroupId,
        assignment: PendingAssignment,
    },
    /// A change to a consumer group that is already applied in memory, and the responses that wait
    /// for it.
    Consumer {
        group: GroupId,
        waiting: Vec<(RequestId, GroupReply)>,
    },
    /// A static member rejoined under a new member id.
    Replaced {
        to: RequestId,
        join: Box<JoinGroup>,
        replacing: StaticMemberReplacement,
    },
}

/// Maximum bytes of member metadata and assignments in one record. A larger record could not be
/// written.
const RECORD_BYTES_MAX: usize = 64 << 20;

/// An append whose result is not known yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct InFlightAppend {
    partition: i32,
    txn: Option<TxnOffsets>,
    entries: Vec<GroupRecord>,
    purpose: AppendPurpose,
}

impl InFlightAppend {
    /// Returns whether this append holds a change to the given consumer group.
    fn updates_consumer_group(&self, partition: i32, id: &GroupId) -> bool {
        let of_group =
            matches!(&self.purpose, AppendPurpose::Consumer { group, .. } if group == id);
        of_group && self.partition == partition
    }
}

/// The coordinator of every group whose partition of `__consumer_offsets` this node leads.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct GroupCoordinator {
    config: GroupConfig,
    shards: ChunkMap<i32, ShardState>,
    in_flight: InFlightAppends,
    cleanup: OffsetCleanup,
    next_append: u64,
    /// The `max.message.bytes` of `__consumer_offsets`.
    pub(crate) batch_bytes_max: usize,
    /// The appends that go to the audit log.
    origins: ChunkMap<AppendId, Origin>,
    effects: VecDeque<GroupEffect>,
    timers: GroupTimers,
    /// Groups whose deletion is in flight.
    deleting: ChunkSet<GroupId>,
    ids: IdGenerator,
    topics: GroupTopicsImage,
    /// Per-group configuration overrides.
    config_overrides: ChunkMap<(GroupKind, GroupId), GroupConfigOverrides>,
}

impl GroupCoordinator {
    /// Creates a coordinator that owns no partitions yet.
    #[must_use]
    pub const fn new(config: GroupConfig) -> Self {
        Self {
            config,
            shards: ChunkMap::new(),
            in_flight: InFlightAppends::new(),
            cleanup: OffsetCleanup::new(),
            next_append: 0,
            batch_bytes_max: usize::MAX,
            origins: ChunkMap::new(),
            effects: VecDeque::new(),
            timers: GroupTimers::new(),
            deleting: ChunkSet::new(),
            // XOR with a constant so that member ids differ from topic ids, which use the same
            // entropy.
            ids: IdGenerator::new(config.entropy ^ 0x6d65_6d62_6572_6964),
            topics: GroupTopicsImage::new(),
            config_overrides: ChunkMap::new(),
        }
    }

    /// Returns the next effect, in the order in which they were produced.
    pub fn poll_effect(&mut self) -> Option<GroupEffect> {
        self.effects.pop_front()
    }

    /// Starts loading a partition. Until [`Self::loaded`], its requests fail with
    /// [`GroupError::Loading`].
    pub fn load(&mut self, partition: i32) {
        self.resign(partition);
        self.shards.insert(partition, ShardState::Loading(GroupShard::default()));
    }

    /// Replays one batch of a loading partition. Batches must be passed in log order.
    ///
    /// # Errors
    /// Fails if a record cannot be decoded as its type. The partition is then not served, so that
    /// an unreadable offset is never reported as absent.
    pub(crate) fn load_batch(
        &mut self,
        partition: i32,
        header: &BatchHeader,
        batch: LoadedBatch<'_>,
    ) -> Result<(), RecordDecodeError> {
        let Some(ShardState::Loading(shard)) = self.shards.get_mut(&partition) else {
            return Ok(());
        };
        let loaded = load_into(shard, header, batch);
        if loaded.is_err() {
            crate::mark!(GroupLoadFailed);
            self.shards.insert(partition, ShardState::Failed);
        }
        loaded
    }

    /// Finishes loading a partition and starts serving it. Restarts the session timers of its
    /// members.
    pub fn loaded(&mut self, now: Now, partition: i32) {
        if let Some(shard_state) = self.shards.get_mut(&partition)
            && let ShardState::Loading(shard) = shard_state
        {
            shard.finish_loading();
            *shard_state = ShardState::Active(core::mem::take(shard));
            self.start_sessions(now, partition);
        }
    }

    /// Gives up a partition: drops its state and fails its pending requests with NOT_COORDINATOR.
    pub fn resign(&mut self, partition: i32) {
        self.drop_members(partition);
        self.shards.remove(&partition);
        let ids = self.in_flight.iter().filter(|(_, one)| one.partition == partition);
        let ids: Vec<AppendId> = ids.map(|(id, _)| *id).collect();
        for id in ids {
            if let Some(in_flight) = self.in_flight.remove(&id) {
                self.fail_append(in_flight.purpose, GroupError::NotCoordinator);
            }
        }
    }

    /// Returns the partition of `__consumer_offsets` that `group` maps to, regardless of its
    /// leader.
    #[must_use]
    pub fn partition_of(&self, group: &str) -> i32 {
        partition_for(group, self.config.partitions)
    }

    /// Returns the partition of `__consumer_offsets` for `group`, if this node is its coordinator.
    ///
    /// # Errors
    /// Fails if that partition is loading or is not served by this node.
    pub(crate) fn coordinator_for(&self, group: &str) -> Result<i32, GroupError> {
        let partition = self.partition_of(group);
        match self.shards.get(&partition) {
            Some(ShardState::Active(_)) => Ok(partition),
            Some(ShardState::Loading(_)) => Err(GroupError::Loading),
            Some(ShardState::Failed) | None => Err(GroupError::NotCoordinator),
        }
    }

    /// Returns the state of a classic group, or `None` if it does not exist or this node is not its
    /// coordinator.
    #[must_use]
    pub fn state(&self, group: &str) -> Option<GroupState> {
        let partition = self.partition_of(group);
        let Some(ShardState::Active(shard)) = self.shards.get(&partition) else { return None };
        let found = shard.group(group).filter(|found| found.consumer.is_none());
        found.map(|found| self.state_of(group, found))
    }

    /// Records that a topic was created or that its partition count changed, at offset `at` of the
    /// metadata log.
    pub(crate) fn topic_changed(
        &mut self,
        name: &TopicName,
        id: TopicId,
        partitions: i32,
        at: Offset,
    ) {
        self.finish_deleted_topic(name);
        self.topics.put(name, id, partitions, u64::try_from(at).unwrap_or(0));
    }

    /// Records that a topic was deleted, at offset `at` of the metadata log.
    pub(crate) fn topic_gone(&mut self, id: TopicId, at: Offset) {
        self.topics.remove(id, u64::try_from(at).unwrap_or(0));
    }

    /// Replaces the configuration overrides of a group. Running timers keep their deadlines.
    pub(crate) fn settings_changed(&mut self, group: &GroupId, overrides: GroupConfigOverrides) {
        self.set_overrides(GroupKind::Consumer, group, overrides);
    }

    pub(crate) fn set_overrides(
        &mut self,
        kind: GroupKind,
        group: &GroupId,
        overrides: GroupConfigOverrides,
    ) {
        if overrides == GroupConfigOverrides::default() {
            self.config_overrides.remove(&(kind, group.clone()));
        } else {
            self.config_overrides.insert((kind, group.clone()), overrides);
        }
    }

    pub(crate) const fn set_share_assignment_interval(&mut self, ms: i32) {
        self.config.share.assignment_interval_ms = ms;
    }

    pub(crate) const fn set_streams_assignment_interval(&mut self, ms: i32) {
        self.config.streams.assignment_interval_ms = ms;
    }

    /// Sets the minimum interval between target assignments, for consumer groups that do not
    /// override it.
    pub(crate) const fn set_assignment_interval(&mut self, ms: i32) {
        self.config.consumer.assignment_interval_ms = ms;
    }

    pub(crate) const fn set_offsets_retention(&mut self, ms: i64) {
        self.config.offsets_retention_ms = ms;
    }

    /// Returns the effective configuration of a consumer, share or streams group.
    fn membership_config(&self, kind: GroupKind, group: &GroupId) -> ConsumerConfig {
        let defaults = match kind {
            GroupKind::Consumer => self.config.consumer,
            GroupKind::Share => self.config.share,
            GroupKind::Streams => self.config.streams,
        };
        self.config_overrides
            .get(&(kind, group.clone()))
            .map_or(defaults, |overrides| defaults.with(overrides))
    }

    fn state_of(&self, group: &str, found: &Group) -> GroupState {
        if self.deleting.contains(group) { GroupState::Dead } else { found.classic.state }
    }

    fn has_group(&self, partition: i32, group: &str) -> bool {
        matches!(self.shards.get(&partition), Some(ShardState::Active(shard)) if shard.group(group).is_some())
    }

    /// Handles the result of an append: the base offset of the persisted batch, or the log's error
    /// code. An unknown id is ignored, because the coordinator may have resigned from the
    /// partition.
    pub fn appended(&mut self, now: Now, id: AppendId, result: Result<Offset, ErrorCode>) {
        let origin = self.origins.remove(&id);
        let Some(in_flight) = self.in_flight.remove(&id) else { return };
        if let Some(origin) = origin
            && result.is_ok()
        {
            self.log_append(&in_flight, &origin);
        }
        let outcome = match result {
            Ok(base_offset) => {
                if let AppendPurpose::Delete { group, .. } = &in_flight.purpose {
                    self.with_classic_group(
                        now,
                        in_flight.partition,
                        group,
                        ClassicGroup::remove_pending_members,
                    );
                }
                let producer = in_flight.txn.map(|txn| txn.producer_id);
                let is_already_applied =
                    matches!(in_flight.purpose, AppendPurpose::Consumer { .. });
                if !is_already_applied
                    && let Some(ShardState::Active(shard)) =
                        self.shards.get_mut(&in_flight.partition)
                {
                    for (offset, entry) in (base_offset..).zip(&in_flight.entries) {
                        match &entry.value {
                            // Membership changes are applied in memory before their record is
                            // written.
                            Some(GroupRecordValue::Group(_) | GroupRecordValue::Consumer(_)) => {}
                            Some(GroupRecordValue::Offset(value)) => {
                                shard.replay(offset, producer, &entry.key, Some(value));
                            }
                            None => shard.replay(offset, producer, &entry.key, None),
                        }
                    }
                }
                Ok(())
            }
            Err(code) => {
                crate::mark!(GroupAppendFailed);
                let too_large = [ErrorCode::MessageTooLarge, ErrorCode::RecordListTooLarge];
                if in_flight.purpose == AppendPurpose::Cleanup && too_large.contains(&code) {
                    crate::mark!(OwnRecordsTooLarge);
                }
                Err(GroupError::Log(code))
            }
        };
        if let AppendPurpose::Consumer { group, .. } = &in_flight.purpose {
            let (partition, entries) = (in_flight.partition, &in_flight.entries);
            self.on_update_appended(now, partition, group, id, entries, outcome);
        }
        self.complete_append(now, in_flight.partition, in_flight.purpose, outcome);
    }

    /// Applies a transaction marker that was persisted in a partition of `__consumer_offsets`.
    pub fn marker(&mut self, partition: i32, producer_id: ProducerId, decision: TxnDecision) {
        if let Some(ShardState::Active(shard)) = self.shards.get_mut(&partition) {
            shard.marker(producer_id, decision);
        }
    }

    fn append(&mut self, now: Now, in_flight: InFlightAppend) {
        let id = AppendId(self.next_append);
        self.next_append += 1;
        let too_large = in_flight.entries.iter().any(|entry| {
            let bytes = match &entry.value {
                Some(GroupRecordValue::Group(group)) => group.payload_bytes(),
                Some(GroupRecordValue::Consumer(record)) => record.payload_bytes(),
                Some(GroupRecordValue::Offset(_)) | None => 0,
            };
            bytes > RECORD_BYTES_MAX
        });
        // Each key repeats the group's id, so a small request can ask for a very large batch.
        let group_bytes = in_flight.entries.iter().map(|entry| match &entry.key {
            GroupKey::Offset { group, .. } => group.len(),
            _ => 0,
        });
        let is_commit = matches!(in_flight.purpose, AppendPurpose::Commit { .. });
        if is_commit && group_bytes.sum::<usize>() > self.batch_bytes_max {
            self.in_flight.insert(id, in_flight);
            return self.appended(now, id, Err(ErrorCode::MessageTooLarge));
        }
        if too_large {
            self.in_flight.insert(id, in_flight);
            return self.appended(now, id, Err(ErrorCode::RecordListTooLarge));
        }
        let encode = |entry: &GroupRecord| {
            let value = entry.value.as_ref().map(|value| match value {
                GroupRecordValue::Offset(offset) => offset.encode(),
                GroupRecordValue::Group(group) => group.encode(),
                GroupRecordValue::Consumer(record) => match &entry.key {
                    GroupKey::Share { .. } => record.encode_share(),
                    GroupKey::Streams { group, .. } => {
                        record.encode_streams(&self.topology_of(in_flight.partition, group))
                    }
                    _ => record.encode(),
                },
            });
            (entry.key.encode(), value)
        };
        let records = in_flight.entries.iter().map(encode).collect();
        self.effects.push_back(GroupEffect::Append {
            id,
            partition: in_flight.partition,
            records,
            txn: in_flight.txn,
        });
        if let AppendPurpose::Delete { group, .. } = &in_flight.purpose {
            self.deleting.insert(group.clone());
        }
        self.in_flight.insert(id, in_flight);
    }

    /// Completes the operation that was waiting for an append.
    fn complete_append(
        &mut self,
        now: Now,
        partition: i32,
        purpose: AppendPurpose,
        outcome: Result<(), GroupError>,
    ) {
        match (purpose, outcome) {
            (AppendPurpose::Assigned { group, assignment }, outcome) => {
                self.on_assignment_appended(now, partition, &group, &assignment, outcome);
            }
            (purpose, Err(error)) => {
                if let AppendPurpose::Replaced { replacing, .. } = &purpose {
                    self.revert_replacement(now, replacing);
                }
                self.fail_append(purpose, error);
            }
            (AppendPurpose::Consumer { waiting, .. }, Ok(())) => {
                for (to, reply) in waiting {
                    self.reply(to, reply);
                }
            }
            (AppendPurpose::Commit { to, results }, Ok(())) => {
                self.reply(to, GroupReply::Commit(results));
            }
            (AppendPurpose::Delete { to, group }, Ok(())) => {
                self.deleting.remove(&group);
                self.reply(to, GroupReply::Deleted(group, Ok(())));
            }
            (AppendPurpose::DeleteOffsets { to, results }, Ok(())) => {
                self.reply(to, GroupReply::OffsetsDeleted(Ok(results)));
            }
            (AppendPurpose::Emptied { leaving: Some((to, reply)) }, Ok(())) => {
                self.reply(to, GroupReply::Leave(reply));
            }
            (AppendPurpose::Replaced { to, join, replacing }, Ok(())) => {
                self.complete_replacement(now, to, *join, &replacing);
            }
            (
                AppendPurpose::Cleanup | AppendPurpose::Created | AppendPurpose::Emptied { .. },
                Ok(()),
            ) => {}
        }
    }

    /// Sends an error response to the requests waiting for a failed append. Does not change
    /// membership.
    fn fail_append(&mut self, purpose: AppendPurpose, error: GroupError) {
        match purpose {
            AppendPurpose::Commit { to, mut results } => {
                for (_, result) in &mut results {
                    *result = result.and(Err(error));
                }
                self.reply(to, GroupReply::Commit(results));
            }
            AppendPurpose::Delete { to, group } => {
                self.deleting.remove(&group);
                self.reply(to, GroupReply::Deleted(group, Err(error)));
            }
            AppendPurpose::DeleteOffsets { to, .. } => {
                self.reply(to, GroupReply::OffsetsDeleted(Err(error)));
            }
            AppendPurpose::Emptied { leaving: Some((to, mut reply)) } => {
                *reply = LeaveReply { result: Err(error), members: Vec::new() };
                self.reply(to, GroupReply::Leave(reply));
            }
            AppendPurpose::Consumer { waiting, .. } => {
                for (to, reply) in waiting {
                    self.reply(to, reply.into_error(error));
                }
            }
            AppendPurpose::Replaced { to, join, .. } => {
                let reply = Box::new(JoinReply::rejected(join.member, error));
                self.reply(to, GroupReply::Join(reply));
            }
            // The JoinGroup that created the group continues: the group is written again with its
            // assignment.
            AppendPurpose::Created
            | AppendPurpose::Emptied { .. }
            | AppendPurpose::Assigned { .. }
            | AppendPurpose::Cleanup => {}
        }
    }

    fn reply(&mut self, to: RequestId, reply: GroupReply) {
        self.effects.push_back(GroupEffect::Reply { to, reply });
    }
}
