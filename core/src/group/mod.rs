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
mod cleanup;
mod commit;
mod consumer;
mod delete;
mod error;
mod expiry;
mod fetch;
pub mod fuzz;
mod ids;
mod metadata_record;
#[cfg(test)]
mod model_tests;
mod offsets;
pub mod records;
pub mod summary;
#[cfg(test)]
mod tests;
mod timers;
mod watch;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use self::classic::{Assignment, Classic, Replacing, Timers};
use self::consumer::{ConsumerRecord, Topics};
use self::metadata_record::GroupMetadata;
use self::offsets::{Group, Shard};
use self::records::{GroupKey, OffsetValue};
use crate::batch::BatchHeader;
use crate::codec::RecordFault;
use crate::error::ErrorCode;
use crate::ids::IdSource;
use crate::io::RequestId;
use crate::time::Now;
use crate::types::{
    Decision, Offset, ProducerId, TopicId, TopicName, TopicPartition, partition_for,
};

pub use self::classic::{
    DescribedGroup, DescribedMember, Heartbeat, JoinGroup, JoinReply, JoinedMember, LeaveReply,
    LeavingMember, ListedGroup, MemberId, Protocol, SyncGroup, Synced,
};
pub use self::commit::{CommitPartition, OffsetCommit, TxnOffsets};
pub use self::consumer::{
    ConsumerBeat, ConsumerConfig, ConsumerHeartbeat, ConsumerKey, ConsumerState, DescribedConsumer,
    DescribedConsumerGroup, OwnSettings, Partitions,
};
pub use self::error::GroupError;
pub use self::fetch::{Fetched, FetchedOffset};
pub use self::watch::{SeenGroup, SeenMember};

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
    Sync(Result<Synced, GroupError>),
    /// Response to [`GroupCoordinator::leave`].
    Leave(Box<LeaveReply>),
    /// Response to [`GroupCoordinator::consumer_heartbeat`].
    ConsumerHeartbeat(Box<Result<ConsumerBeat, GroupError>>),
}

impl GroupReply {
    /// Converts a membership response into the matching error response. Other responses are
    /// unchanged.
    fn refused(self, error: GroupError) -> Self {
        match self {
            Self::Join(reply) => Self::Join(Box::new(JoinReply::refused(reply.member, error))),
            Self::Sync(_) => Self::Sync(Err(error)),
            Self::Leave(_) => {
                Self::Leave(Box::new(LeaveReply { result: Err(error), members: Vec::new() }))
            }
            Self::ConsumerHeartbeat(_) => Self::ConsumerHeartbeat(Box::new(Err(error))),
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
    Marker(Decision),
}

/// The load state of a partition of `__consumer_offsets` on this node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Phase {
    Loading(Shard),
    Active(Shard),
    /// A record could not be decoded. Requests get NOT_COORDINATOR; partially loaded state is never
    /// served.
    Failed,
}

/// Returns a group of an active partition. Borrows only the shards, so that the caller can still
/// use the other fields of the coordinator.
fn group_in<'s>(
    shards: &'s mut BTreeMap<i32, Phase>,
    partition: i32,
    id: &str,
) -> Option<&'s mut Group> {
    let Some(Phase::Active(shard)) = shards.get_mut(&partition) else { return None };
    shard.group_mut(id)
}

/// A decoded record of `__consumer_offsets`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Entry {
    key: GroupKey,
    value: Option<Value>,
}

/// A decoded record value.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Value {
    Offset(OffsetValue),
    Group(Box<GroupMetadata>),
    Consumer(Box<ConsumerRecord>),
}

impl Entry {
    fn is_of(&self, group: &str) -> bool {
        match &self.key {
            GroupKey::Offset { group: other, .. }
            | GroupKey::Classic(other)
            | GroupKey::Consumer { group: other, .. } => **other == *group,
            GroupKey::Other(_) => false,
        }
    }
}

/// The operation that an in-flight append belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Purpose {
    Commit {
        to: RequestId,
        answer: PartitionResults,
    },
    Delete {
        to: RequestId,
        group: GroupId,
    },
    DeleteOffsets {
        to: RequestId,
        answer: PartitionResults,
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
        assignment: Assignment,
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
        replacing: Replacing,
    },
}

/// Maximum bytes of member metadata and assignments in one record. A larger record could not be
/// written.
const RECORD_BYTES_MAX: usize = 64 << 20;

/// An append whose result is not known yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct InFlight {
    partition: i32,
    txn: Option<TxnOffsets>,
    entries: Vec<Entry>,
    purpose: Purpose,
}

impl InFlight {
    /// Returns whether this append holds a change to the given consumer group.
    fn decides(&self, partition: i32, id: &GroupId) -> bool {
        let of_group = matches!(&self.purpose, Purpose::Consumer { group, .. } if group == id);
        of_group && self.partition == partition
    }
}

/// The coordinator of every group whose partition of `__consumer_offsets` this node leads.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct GroupCoordinator {
    config: GroupConfig,
    shards: BTreeMap<i32, Phase>,
    in_flight: BTreeMap<AppendId, InFlight>,
    next_append: u64,
    effects: VecDeque<GroupEffect>,
    timers: Timers,
    /// Groups whose deletion is in flight.
    dying: BTreeSet<GroupId>,
    ids: IdSource,
    topics: Topics,
    /// Per-group configuration overrides.
    own_settings: BTreeMap<GroupId, OwnSettings>,
}

impl GroupCoordinator {
    /// Creates a coordinator that owns no partitions yet.
    #[must_use]
    pub const fn new(config: GroupConfig) -> Self {
        Self {
            config,
            shards: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            next_append: 0,
            effects: VecDeque::new(),
            timers: Timers::new(),
            dying: BTreeSet::new(),
            // XOR with a constant so that member ids differ from topic ids, which use the same
            // entropy.
            ids: IdSource::new(config.entropy ^ 0x6d65_6d62_6572_6964),
            topics: Topics::new(),
            own_settings: BTreeMap::new(),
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
        self.shards.insert(partition, Phase::Loading(Shard::default()));
    }

    /// Replays one batch of a loading partition. Batches must be passed in log order.
    ///
    /// # Errors
    /// Fails if a record cannot be decoded as its type. The partition is then not served, so that
    /// an unreadable offset is never reported as absent.
    pub fn load_batch(
        &mut self,
        partition: i32,
        header: &BatchHeader,
        batch: LoadedBatch<'_>,
    ) -> Result<(), RecordFault> {
        let Some(Phase::Loading(shard)) = self.shards.get_mut(&partition) else {
            return Ok(());
        };
        let loaded = load_into(shard, header, batch);
        if loaded.is_err() {
            crate::mark!(GroupLoadFailed);
            self.shards.insert(partition, Phase::Failed);
        }
        loaded
    }

    /// Finishes loading a partition and starts serving it. Restarts the session timers of its
    /// members.
    pub fn loaded(&mut self, now: Now, partition: i32) {
        if let Some(phase) = self.shards.get_mut(&partition)
            && let Phase::Loading(shard) = phase
        {
            *phase = Phase::Active(core::mem::take(shard));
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
                self.refuse(in_flight.purpose, GroupError::NotCoordinator);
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
    pub fn coordinator_for(&self, group: &str) -> Result<i32, GroupError> {
        let partition = self.partition_of(group);
        match self.shards.get(&partition) {
            Some(Phase::Active(_)) => Ok(partition),
            Some(Phase::Loading(_)) => Err(GroupError::Loading),
            Some(Phase::Failed) | None => Err(GroupError::NotCoordinator),
        }
    }

    /// Returns the state of a classic group, or `None` if it does not exist or this node is not its
    /// coordinator.
    #[must_use]
    pub fn state(&self, group: &str) -> Option<GroupState> {
        let partition = self.partition_of(group);
        let Some(Phase::Active(shard)) = self.shards.get(&partition) else { return None };
        let found = shard.group(group).filter(|found| found.consumer.is_none());
        found.map(|found| self.state_of(group, found))
    }

    /// Records that a topic was created or that its partition count changed, at offset `at` of the
    /// metadata log.
    pub fn topic_changed(&mut self, name: &TopicName, id: TopicId, partitions: i32, at: Offset) {
        self.topics.put(name, id, partitions, u64::try_from(at).unwrap_or(0));
    }

    /// Records that a topic was deleted, at offset `at` of the metadata log.
    pub fn topic_gone(&mut self, id: TopicId, at: Offset) {
        self.topics.remove(id, u64::try_from(at).unwrap_or(0));
    }

    /// Replaces the configuration overrides of a group. Running timers keep their deadlines.
    pub fn settings_changed(&mut self, group: &GroupId, own: OwnSettings) {
        if own == OwnSettings::default() {
            self.own_settings.remove(group);
        } else {
            self.own_settings.insert(group.clone(), own);
        }
    }

    /// Sets the minimum interval between target assignments, for consumer groups that do not
    /// override it.
    pub const fn set_assignment_interval(&mut self, ms: i32) {
        self.config.consumer.assignment_interval_ms = ms;
    }

    /// Returns the effective configuration of a consumer group.
    fn consumer_config(&self, group: &str) -> ConsumerConfig {
        let own = self.own_settings.get(group);
        own.map_or(self.config.consumer, |own| self.config.consumer.with(own))
    }

    fn state_of(&self, group: &str, found: &Group) -> GroupState {
        if self.dying.contains(group) { GroupState::Dead } else { found.classic.state }
    }

    fn knows(&self, partition: i32, group: &str) -> bool {
        matches!(self.shards.get(&partition), Some(Phase::Active(shard)) if shard.group(group).is_some())
    }

    /// Handles the result of an append: the base offset of the persisted batch, or the log's error
    /// code. An unknown id is ignored, because the coordinator may have resigned from the
    /// partition.
    pub fn appended(&mut self, now: Now, id: AppendId, result: Result<Offset, ErrorCode>) {
        let Some(in_flight) = self.in_flight.remove(&id) else { return };
        let outcome = match result {
            Ok(base_offset) => {
                if let Purpose::Delete { group, .. } = &in_flight.purpose {
                    self.in_group(now, in_flight.partition, group, Classic::drop_pending);
                }
                let producer = in_flight.txn.map(|txn| txn.producer_id);
                let is_decided = matches!(in_flight.purpose, Purpose::Consumer { .. });
                if !is_decided
                    && let Some(Phase::Active(shard)) = self.shards.get_mut(&in_flight.partition)
                {
                    for (offset, entry) in (base_offset..).zip(&in_flight.entries) {
                        match &entry.value {
                            // Membership changes are applied in memory before their record is
                            // written.
                            Some(Value::Group(_) | Value::Consumer(_)) => {}
                            Some(Value::Offset(value)) => {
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
                if in_flight.purpose == Purpose::Cleanup && too_large.contains(&code) {
                    crate::mark!(OwnRecordsTooLarge);
                }
                Err(GroupError::Log(code))
            }
        };
        if let Purpose::Consumer { group, .. } = &in_flight.purpose {
            let (partition, entries) = (in_flight.partition, &in_flight.entries);
            self.decision_written(now, partition, group, (id, entries), outcome);
        }
        self.answer(now, in_flight.partition, in_flight.purpose, outcome);
    }

    /// Applies a transaction marker that was persisted in a partition of `__consumer_offsets`.
    pub fn marker(&mut self, partition: i32, producer_id: ProducerId, decision: Decision) {
        if let Some(Phase::Active(shard)) = self.shards.get_mut(&partition) {
            shard.marker(producer_id, decision);
        }
    }

    fn append(&mut self, now: Now, in_flight: InFlight) {
        let id = AppendId(self.next_append);
        self.next_append += 1;
        let too_large = in_flight.entries.iter().any(|entry| {
            let bytes = match &entry.value {
                Some(Value::Group(group)) => group.payload_bytes(),
                Some(Value::Consumer(record)) => record.payload_bytes(),
                Some(Value::Offset(_)) | None => 0,
            };
            bytes > RECORD_BYTES_MAX
        });
        if too_large {
            self.in_flight.insert(id, in_flight);
            return self.appended(now, id, Err(ErrorCode::RecordListTooLarge));
        }
        let encode = |entry: &Entry| {
            let value = entry.value.as_ref().map(|value| match value {
                Value::Offset(offset) => offset.encode(),
                Value::Group(group) => group.encode(),
                Value::Consumer(record) => record.encode(),
            });
            (entry.key.encode(), value)
        };
        self.effects.push_back(GroupEffect::Append {
            id,
            partition: in_flight.partition,
            records: in_flight.entries.iter().map(encode).collect(),
            txn: in_flight.txn,
        });
        if let Purpose::Delete { group, .. } = &in_flight.purpose {
            self.dying.insert(group.clone());
        }
        self.in_flight.insert(id, in_flight);
    }

    /// Completes the operation that was waiting for an append.
    fn answer(
        &mut self,
        now: Now,
        partition: i32,
        purpose: Purpose,
        outcome: Result<(), GroupError>,
    ) {
        match (purpose, outcome) {
            (Purpose::Assigned { group, assignment }, outcome) => {
                self.assigned(now, partition, &group, &assignment, outcome);
            }
            (purpose, Err(error)) => {
                if let Purpose::Replaced { replacing, .. } = &purpose {
                    self.not_replaced(now, replacing);
                }
                self.refuse(purpose, error);
            }
            (Purpose::Consumer { waiting, .. }, Ok(())) => {
                for (to, reply) in waiting {
                    self.reply(to, reply);
                }
            }
            (Purpose::Commit { to, answer }, Ok(())) => self.reply(to, GroupReply::Commit(answer)),
            (Purpose::Delete { to, group }, Ok(())) => {
                self.dying.remove(&group);
                self.reply(to, GroupReply::Deleted(group, Ok(())));
            }
            (Purpose::DeleteOffsets { to, answer }, Ok(())) => {
                self.reply(to, GroupReply::OffsetsDeleted(Ok(answer)));
            }
            (Purpose::Emptied { leaving: Some((to, reply)) }, Ok(())) => {
                self.reply(to, GroupReply::Leave(reply));
            }
            (Purpose::Replaced { to, join, replacing }, Ok(())) => {
                self.replaced(now, to, *join, &replacing);
            }
            (Purpose::Cleanup | Purpose::Created | Purpose::Emptied { .. }, Ok(())) => {}
        }
    }

    /// Sends an error response to the requests waiting for a failed append. Does not change
    /// membership.
    fn refuse(&mut self, purpose: Purpose, error: GroupError) {
        match purpose {
            Purpose::Commit { to, mut answer } => {
                for (_, result) in &mut answer {
                    *result = result.and(Err(error));
                }
                self.reply(to, GroupReply::Commit(answer));
            }
            Purpose::Delete { to, group } => {
                self.dying.remove(&group);
                self.reply(to, GroupReply::Deleted(group, Err(error)));
            }
            Purpose::DeleteOffsets { to, .. } => {
                self.reply(to, GroupReply::OffsetsDeleted(Err(error)));
            }
            Purpose::Emptied { leaving: Some((to, mut reply)) } => {
                *reply = LeaveReply { result: Err(error), members: Vec::new() };
                self.reply(to, GroupReply::Leave(reply));
            }
            Purpose::Consumer { waiting, .. } => {
                for (to, reply) in waiting {
                    self.reply(to, reply.refused(error));
                }
            }
            Purpose::Replaced { to, join, .. } => {
                let reply = Box::new(JoinReply::refused(join.member, error));
                self.reply(to, GroupReply::Join(reply));
            }
            // The JoinGroup that created the group continues: the group is written again with its
            // assignment.
            Purpose::Created
            | Purpose::Emptied { .. }
            | Purpose::Assigned { .. }
            | Purpose::Cleanup => {}
        }
    }

    fn reply(&mut self, to: RequestId, reply: GroupReply) {
        self.effects.push_back(GroupEffect::Reply { to, reply });
    }
}

fn load_into(
    shard: &mut Shard,
    header: &BatchHeader,
    batch: LoadedBatch<'_>,
) -> Result<(), RecordFault> {
    match batch {
        LoadedBatch::Marker(decision) => shard.marker(header.producer_id, decision),
        LoadedBatch::Records(records) => {
            let transactional = header.is_transactional() && header.has_producer();
            let producer = transactional.then_some(header.producer_id);
            for (offset, key, value) in records {
                let Some(key) = key else { continue };
                let key = GroupKey::decode(key)?;
                match (&key, value) {
                    (GroupKey::Offset { .. }, Some(value)) => {
                        let value = OffsetValue::decode(value)?;
                        shard.replay(*offset, producer, &key, Some(&value));
                    }
                    (GroupKey::Classic(group), Some(value)) => {
                        shard
                            .load_group(group, Classic::from_record(GroupMetadata::decode(value)?));
                    }
                    (GroupKey::Classic(group), None) => {
                        shard.load_group(group, Classic::default());
                        shard.replay(*offset, producer, &key, None);
                    }
                    (GroupKey::Consumer { group, what }, Some(value)) => {
                        let value = ConsumerRecord::decode(what, value)?;
                        shard.replay_consumer(group, what, Some(&value));
                    }
                    (_, None) => shard.replay(*offset, producer, &key, None),
                    (GroupKey::Other(_), Some(_)) => {}
                }
            }
        }
    }
    Ok(())
}
