//! The in-memory state of one partition of `__consumer_offsets`: committed offsets, pending
//! transactional offsets per producer id, and the partitions that have pending offsets
//! (`docs/protocol.md` §9.4, Kafka's `OffsetMetadataManager`).
//!
//! Offsets change only through [`GroupShard::replay`] and [`GroupShard::marker`], which both apply persisted
//! records. Loading and normal operation use the same two methods, so the state equals a replay of
//! the log.

use alloc::boxed::Box;
use alloc::sync::Arc;
use core::ops::Bound;

use verdict_collections::{ChunkMap, ChunkSet};

use super::classic::{ClassicGroup, MemberId};
use super::consumer::{ConsumerGroup, ConsumerKey, ConsumerRecord, RollbackState, apply};
use super::metadata_record::GroupMetadata;
use super::records::{GroupKey, OffsetValue};
use super::timers::MemberTimeoutKind;
use super::{GroupId, LoadedBatch};
use crate::batch::BatchHeader;
use crate::codec::RecordDecodeError;
use crate::outstanding::OutstandingWork;
use crate::time::Timestamp;
use crate::types::{Offset, ProducerId, TopicName, TopicPartition, TxnDecision};

/// The memory of a group without members, apart from its id and its offsets.
const GROUP_BYTES: u64 = 1_400;
/// The memory of an offset, apart from its topic name and its metadata.
const OFFSET_BYTES: u64 = 200;

fn offset_bytes(tp: &TopicPartition, stored: &StoredOffset) -> u64 {
    OFFSET_BYTES + (tp.topic.as_str().len() + stored.value.metadata.len()) as u64
}

/// An offset, and the log offset of its record in `__consumer_offsets`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct StoredOffset {
    pub(super) record_offset: Offset,
    pub(super) value: OffsetValue,
    /// The time of the first commit of this offset. Clients repeat a commit while they make no progress.
    /// After a load, it is that of the first commit that compaction has left.
    pub(super) unchanged_since_ms: i64,
}

/// The members and offsets of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Group {
    /// The classic group state. Without members, this is what Kafka calls a simple classic group.
    pub(super) classic: ClassicGroup,
    /// The consumer group state, if this is a consumer group. Includes changes that are not
    /// persisted yet.
    pub(super) consumer: Option<Arc<ConsumerGroup>>,
    /// The state from before those unpersisted changes.
    pub(super) rollback: Option<Box<RollbackState>>,
    /// Deadlines of the consumer group's members.
    pub(super) member_deadlines: ChunkMap<(MemberTimeoutKind, MemberId), Timestamp>,
    /// The topic metadata version that the consumer group last processed.
    pub(super) topics_version: u64,
    /// Wall-clock time at which the last member left, in ms. It outlasts a change of the group's type.
    pub(super) emptied_ms: Option<i64>,
    /// The committed offsets, visible to OffsetFetch.
    pub(super) committed: ChunkMap<TopicPartition, StoredOffset>,
    /// For each partition, the producers that have a pending transactional offset for it.
    pub(super) pending_producers: ChunkMap<TopicPartition, ChunkSet<ProducerId>>,
    /// This group's part of [`GroupShard::member_bytes`].
    pub(super) member_bytes: u64,
}

impl Group {
    fn estimate_member_bytes(&self) -> u64 {
        self.classic.member_bytes() + self.consumer.as_ref().map_or(0, |it| it.member_bytes)
    }

    /// Keeps the time at which the classic group became empty, for a group that replaces it.
    pub(super) fn keep_classic_emptied_time(&mut self) {
        if self.classic.members.is_empty() {
            self.emptied_ms = self.emptied_ms.max(self.classic.state_since_ms);
        }
    }

    /// Returns the partitions of a topic that have a committed offset, and then those that have a
    /// pending one.
    pub(super) fn partitions_of(&self, topic: &TopicName) -> impl Iterator<Item = &TopicPartition> {
        let all = TopicPartition::new(topic.clone(), i32::MIN)
            ..=TopicPartition::new(topic.clone(), i32::MAX);
        let committed = self.committed.range(all.clone()).map(|(tp, _)| tp);
        committed.chain(self.pending_producers.range(all).map(|(tp, _)| tp))
    }
}

/// The pending offsets of one producer.
type PendingTxnOffsets = ChunkMap<(GroupId, TopicPartition), StoredOffset>;

/// The in-memory state of one partition of `__consumer_offsets`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct GroupShard {
    groups: ChunkMap<GroupId, Group>,
    pending: ChunkMap<ProducerId, PendingTxnOffsets>,
    /// The groups that have an offset in each topic.
    by_topic: ChunkMap<TopicName, ChunkSet<GroupId>>,
    /// An estimate of the memory of the groups and their offsets.
    pub(super) bytes: u64,
    /// An estimate of the memory of their members.
    pub(super) member_bytes: u64,
}

impl GroupShard {
    /// Returns the offsets of a group in open transactions.
    pub(super) fn pending_offsets(
        &self,
        group: &str,
    ) -> impl Iterator<Item = (ProducerId, TopicPartition, Offset)> {
        self.pending.iter().flat_map(move |(producer, offsets)| {
            let own = offsets.iter().filter(move |((id, _), _)| &**id == group);
            own.map(|((_, tp), stored)| (*producer, tp.clone(), stored.value.offset))
        })
    }

    pub(super) fn group(&self, group: &str) -> Option<&Group> {
        self.groups.get(group)
    }

    /// Rebuilds what depends on the order of the loaded records, which compaction leaves incomplete.
    pub(super) fn finish_loading(&mut self) {
        for consumer in self.groups.values_mut().filter_map(|group| group.consumer.as_mut()) {
            Arc::make_mut(consumer).reindex_members();
        }
    }

    pub(super) fn group_mut(&mut self, group: &str) -> Option<&mut Group> {
        self.groups.get_mut(group)
    }

    /// Updates the estimate of the members' memory. This must follow every change of a group's members.
    pub(super) fn count_members(&mut self, group: &str) {
        let Some(found) = self.groups.get_mut(group) else { return };
        self.member_bytes -= found.member_bytes;
        found.member_bytes = found.estimate_member_bytes();
        self.member_bytes += found.member_bytes;
    }

    /// Creates the group if it does not exist, and returns whether it was created.
    pub(super) fn create(&mut self, group: &GroupId, now_ms: i64) -> bool {
        let created = !self.groups.contains_key(group);
        if created {
            self.group_or_new(group).classic.state_since_ms = Some(now_ms);
        }
        created
    }

    fn group_or_new(&mut self, group: &GroupId) -> &mut Group {
        self.groups.entry(group.clone()).or_insert_with(|| {
            self.bytes += GROUP_BYTES + group.len() as u64;
            Group::default()
        })
    }

    /// Replaces the classic group state with that of a loaded record. Must be called in log order.
    pub(super) fn load_group(&mut self, group: &GroupId, classic: ClassicGroup) {
        let found = self.group_or_new(group);
        found.classic = classic;
        found.keep_classic_emptied_time();
        self.count_members(group);
    }

    pub(super) fn groups(&self) -> impl Iterator<Item = (&GroupId, &Group)> {
        self.groups.iter()
    }

    pub(super) const fn len(&self) -> usize {
        self.groups.len()
    }

    pub(super) fn groups_from(&self, from: &str) -> impl Iterator<Item = (&GroupId, &Group)> {
        self.groups.range::<str, _>((Bound::Included(from), Bound::Unbounded))
    }

    /// Returns the topics in which a group has an offset.
    pub(super) fn topics(&self) -> impl Iterator<Item = &TopicName> {
        self.by_topic.keys()
    }

    /// Returns the groups that have an offset in a topic, starting at the id `from`.
    pub(super) fn groups_with_topic(
        &self,
        topic: &TopicName,
        from: &str,
    ) -> impl Iterator<Item = (&GroupId, &Group)> {
        let range = (Bound::Included(from), Bound::Unbounded);
        let ids = self.by_topic.get(topic).map(|ids| ids.range::<str, _>(range));
        ids.into_iter().flatten().map(|id| (id, &self.groups[id]))
    }

    /// Applies one record of the log. `producer` is the producer id if the batch is transactional.
    /// The first offset of a group, pending or committed, creates the group.
    pub(super) fn replay(
        &mut self,
        record_offset: Offset,
        producer: Option<ProducerId>,
        key: &GroupKey,
        value: Option<&OffsetValue>,
    ) {
        match (key, value) {
            (GroupKey::Offset { group, tp }, Some(value)) => {
                let previous = self.group(group).and_then(|it| it.committed.get(tp));
                let unchanged_since_ms = previous
                    .filter(|it| it.value.offset == value.offset)
                    .map_or(value.commit_timestamp_ms, |it| it.unchanged_since_ms);
                let stored =
                    StoredOffset { record_offset, value: value.clone(), unchanged_since_ms };
                self.put(producer, group, tp, stored);
            }
            (GroupKey::Offset { group, tp }, None) => self.remove_offset(group, tp),
            (GroupKey::Classic(group), None) => self.remove_classic_group(group),
            (_, None) => self.replay_consumer(key, None),
            (_, Some(_)) => {}
        }
    }

    /// Applies a loaded record of a consumer or streams group, whose batch has the given timestamp.
    ///
    /// No record has a field for the time at which the group became empty. The departure of the last
    /// member bumps the group epoch, also in Kafka, and compaction keeps that record while the group
    /// stays empty. Its timestamp is therefore the time of the departure.
    fn load_consumer(&mut self, key: &GroupKey, value: &ConsumerRecord, timestamp_ms: i64) {
        self.replay_consumer(key, Some(value));
        if let Some((_, group, ConsumerKey::Group)) = key.parts()
            && let Some(found) = self.groups.get_mut(group)
            && found.consumer.as_ref().is_some_and(|it| it.members.is_empty())
        {
            found.emptied_ms = Some(timestamp_ms);
        }
    }

    /// Applies a record of a consumer, share or streams group.
    fn replay_consumer(&mut self, key: &GroupKey, value: Option<&ConsumerRecord>) {
        let Some((kind, group, consumer_key)) = key.parts() else { return };
        if value.is_some() {
            apply(&mut self.group_or_new(group).consumer, kind, consumer_key, value);
        } else if let Some(found) = self.groups.get_mut(group) {
            apply(&mut found.consumer, kind, consumer_key, None);
            self.drop_unused(group);
        }
        self.count_members(group);
    }

    fn put(
        &mut self,
        producer: Option<ProducerId>,
        group: &GroupId,
        tp: &TopicPartition,
        stored: StoredOffset,
    ) {
        self.bytes += offset_bytes(tp, &stored);
        let entry = self.group_or_new(group);
        let is_indexed = entry.committed.contains_key(tp);
        let replaced = match producer {
            Some(producer) => {
                entry.pending_producers.entry(tp.clone()).or_default().insert(producer);
                let pending_offsets = self.pending.entry(producer).or_default();
                pending_offsets.insert((group.clone(), tp.clone()), stored)
            }
            None => entry.committed.insert(tp.clone(), stored),
        };
        self.bytes -= replaced.map_or(0, |old| offset_bytes(tp, &old));
        if !is_indexed {
            self.by_topic.entry(tp.topic.clone()).or_default().insert(group.clone());
        }
    }

    /// Applies an offset tombstone: removes the committed offset and all pending ones.
    fn remove_offset(&mut self, group: &GroupId, tp: &TopicPartition) {
        let Some(entry) = self.groups.get_mut(group) else { return };
        self.bytes -= entry.committed.remove(tp).map_or(0, |old| offset_bytes(tp, &old));
        for producer in entry.pending_producers.remove(tp).unwrap_or_default() {
            if let Some(pending_offsets) = self.pending.get_mut(&producer) {
                let removed = pending_offsets.remove(&(group.clone(), tp.clone()));
                self.bytes -= removed.map_or(0, |old| offset_bytes(tp, &old));
                if pending_offsets.is_empty() {
                    self.pending.remove(&producer);
                }
            }
        }
        self.unindex_if_unused(group, &tp.topic);
    }

    fn unindex_if_unused(&mut self, group: &GroupId, topic: &TopicName) {
        if self.groups[group].partitions_of(topic).next().is_none()
            && let Some(groups) = self.by_topic.get_mut(topic)
        {
            groups.remove(group);
            if groups.is_empty() {
                self.by_topic.remove(topic);
            }
        }
    }

    /// Applies a group tombstone, which removes no offsets. A deletion writes the offset tombstones
    /// first, and Kafka also writes a group tombstone when it upgrades a classic group to a
    /// consumer group, which keeps its offsets.
    fn remove_classic_group(&mut self, group: &GroupId) {
        let Some(found) = self.groups.get_mut(group) else { return };
        if found.classic.is_idle() {
            found.classic = ClassicGroup::default();
        }
        self.drop_unused(group);
    }

    /// Removes the group if it has no members and no offsets.
    pub(super) fn drop_unused(&mut self, group: &GroupId) {
        let unused = |found: &Group| {
            let has_no_offsets = found.committed.is_empty() && found.pending_producers.is_empty();
            let has_no_consumer_state = found.consumer.is_none() && found.rollback.is_none();
            has_no_offsets && has_no_consumer_state && found.classic.is_idle()
        };
        if self.groups.get(group).is_some_and(unused) {
            self.count_members(group);
            self.groups.remove(group);
            self.bytes -= GROUP_BYTES + group.len() as u64;
        }
    }

    /// Applies the marker that ends the transaction of `producer`. On commit, each pending offset
    /// becomes committed unless the log holds a newer commit. On abort, the pending offsets are
    /// dropped.
    pub(super) fn marker(&mut self, producer: ProducerId, decision: TxnDecision) {
        for ((group, tp), stored) in self.pending.remove(&producer).unwrap_or_default() {
            let Some(entry) = self.groups.get_mut(&group) else { continue };
            // The partition stays unstable while another producer has a pending offset for it.
            if let Some(open) = entry.pending_producers.get_mut(&tp) {
                open.remove(&producer);
                if open.is_empty() {
                    entry.pending_producers.remove(&tp);
                }
            }
            self.bytes -= offset_bytes(&tp, &stored);
            if decision == TxnDecision::Abort {
                self.unindex_if_unused(&group, &tp.topic);
                continue;
            }
            // The order of the offset records decides, not that of the markers. With a pending
            // offset at log offset 20, a plain commit at 21 and the marker at 22, the plain commit
            // wins. Compaction keeps only record 21, so any other result would change on a reload.
            match entry.committed.get(&tp) {
                Some(newer) if newer.record_offset > stored.record_offset => {
                    crate::mark!(GroupPendingOlderThanCommitted);
                }
                _ => {
                    self.bytes += offset_bytes(&tp, &stored);
                    let replaced = entry.committed.insert(tp.clone(), stored);
                    self.bytes -= replaced.map_or(0, |old| offset_bytes(&tp, &old));
                }
            }
        }
    }

    pub(super) fn count_outstanding(&self, work: &mut OutstandingWork) {
        work.add("producers with pending transactional offsets", self.pending.len());
        for group in self.groups.values() {
            let consumers = group.consumer.as_ref().map_or(0, |consumer| consumer.members.len());
            work.add("group members", group.classic.members.len() + consumers);
            work.add("static group members", group.classic.static_members.len());
            work.add("pending group members", group.classic.pending_joins.len());
            work.add("group member deadlines", group.member_deadlines.len());
            work.add("groups with unpersisted changes", group.rollback.is_some().into());
            work.add(
                "partitions with pending transactional offsets",
                group.pending_producers.len(),
            );
        }
    }

    pub(super) fn check_invariants(&self) {
        let mut indexed = 0;
        for (id, group) in &self.groups {
            for (tp, producers) in &group.pending_producers {
                let key = (id.clone(), tp.clone());
                let has_offset =
                    |producer| self.pending.get(producer).is_some_and(|it| it.contains_key(&key));
                assert!(
                    !producers.is_empty() && producers.iter().all(has_offset),
                    "{key:?} stays unstable"
                );
                indexed += producers.len();
            }
        }
        let pending: usize = self.pending.values().map(ChunkMap::len).sum();
        assert_eq!(indexed, pending, "a pending transactional offset is not indexed");
        self.check_derived_state();
    }

    fn check_derived_state(&self) {
        let mut by_topic: ChunkMap<TopicName, ChunkSet<GroupId>> = ChunkMap::new();
        let pending = self.pending.values().flatten();
        let mut bytes: u64 = pending.map(|((_, tp), stored)| offset_bytes(tp, stored)).sum();
        for (id, group) in &self.groups {
            bytes += GROUP_BYTES + id.len() as u64;
            bytes += group.committed.iter().map(|(tp, it)| offset_bytes(tp, it)).sum::<u64>();
            for tp in group.committed.keys().chain(group.pending_producers.keys()) {
                by_topic.entry(tp.topic.clone()).or_default().insert(id.clone());
            }
        }
        assert_eq!(self.bytes, bytes, "the memory of the groups");
        let member_bytes: u64 = self.groups.values().map(Group::estimate_member_bytes).sum();
        assert_eq!(self.member_bytes, member_bytes, "the memory of the members");
        assert_eq!(self.by_topic, by_topic, "the groups of each topic");
    }
}

/// Replays one batch of a partition that is being loaded.
pub(super) fn load_into(
    shard: &mut GroupShard,
    header: &BatchHeader,
    batch: LoadedBatch<'_>,
) -> Result<(), RecordDecodeError> {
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
                        shard.load_group(
                            group,
                            ClassicGroup::from_record(GroupMetadata::decode(value)?),
                        );
                    }
                    (GroupKey::Classic(group), None) => {
                        shard.load_group(group, ClassicGroup::default());
                        shard.replay(*offset, producer, &key, None);
                    }
                    (GroupKey::Consumer { what, .. }, Some(value)) => {
                        let value = ConsumerRecord::decode(what, value)?;
                        shard.load_consumer(&key, &value, header.max_timestamp);
                    }
                    (GroupKey::Share { what, .. }, Some(value)) => {
                        shard.replay_consumer(
                            &key,
                            Some(&ConsumerRecord::decode_share(what, value)?),
                        );
                    }
                    (GroupKey::Streams { what, .. }, Some(value)) => {
                        let value = ConsumerRecord::decode_streams(what, value)?;
                        shard.load_consumer(&key, &value, header.max_timestamp);
                    }
                    (_, None) => shard.replay(*offset, producer, &key, None),
                    (GroupKey::Other(_), Some(_)) => {}
                }
            }
        }
    }
    Ok(())
}
