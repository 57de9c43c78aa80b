//! The in-memory state of one partition of `__consumer_offsets`: committed offsets, pending
//! transactional offsets per producer id, and the partitions that have pending offsets
//! (`docs/protocol.md` §9.4, Kafka's `OffsetMetadataManager`).
//!
//! Offsets change only through [`Shard::replay`] and [`Shard::marker`], which both apply persisted
//! records. Loading and normal operation use the same two methods, so the state equals a replay of
//! the log.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;

use crate::time::Timestamp;
use crate::types::{Decision, Offset, ProducerId, TopicPartition};

use super::GroupId;
use super::classic::{Classic, MemberId};
use super::consumer::{Consumer, ConsumerKey, ConsumerRecord, Unpersisted, apply};
use super::records::{GroupKey, OffsetValue};
use super::timers::Alarm;

/// An offset, and the log offset of its record in `__consumer_offsets`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Stored {
    pub(super) record_offset: Offset,
    pub(super) value: OffsetValue,
}

/// The members and offsets of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Group {
    /// The classic group state. Without members, this is what Kafka calls a simple classic group.
    pub(super) classic: Classic,
    /// The consumer group state, if this is a consumer group. Includes changes that are not
    /// persisted yet.
    pub(super) consumer: Option<Arc<Consumer>>,
    /// The state from before those unpersisted changes.
    pub(super) unpersisted: Option<Box<Unpersisted>>,
    /// Deadlines of the consumer group's members.
    pub(super) alarms: BTreeMap<(Alarm, MemberId), Timestamp>,
    /// The topic metadata version that the consumer group last processed.
    pub(super) seen_topics: u64,
    /// The committed offsets, visible to OffsetFetch.
    pub(super) committed: BTreeMap<TopicPartition, Stored>,
    /// For each partition, the producers that have a pending transactional offset for it.
    pub(super) open: BTreeMap<TopicPartition, BTreeSet<ProducerId>>,
}

/// The pending offsets of one producer.
type Staged = BTreeMap<(GroupId, TopicPartition), Stored>;

/// The in-memory state of one partition of `__consumer_offsets`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Shard {
    groups: BTreeMap<GroupId, Group>,
    pending: BTreeMap<ProducerId, Staged>,
}

impl Shard {
    pub(super) fn group(&self, group: &str) -> Option<&Group> {
        self.groups.get(group)
    }

    pub(super) fn group_mut(&mut self, group: &str) -> Option<&mut Group> {
        self.groups.get_mut(group)
    }

    /// Creates the group if it does not exist, and returns whether it was created.
    pub(super) fn create(&mut self, group: &GroupId, now_ms: i64) -> bool {
        let created = !self.groups.contains_key(group);
        if created {
            let mut new = Group::default();
            new.classic.state_since_ms = Some(now_ms);
            self.groups.insert(group.clone(), new);
        }
        created
    }

    /// Replaces the classic group state with that of a loaded record. Must be called in log order.
    pub(super) fn load_group(&mut self, group: &GroupId, classic: Classic) {
        self.groups.entry(group.clone()).or_default().classic = classic;
    }

    pub(super) fn groups(&self) -> impl Iterator<Item = (&GroupId, &Group)> {
        self.groups.iter()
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
                let stored = Stored { record_offset, value: value.clone() };
                self.put(producer, group, tp, stored);
            }
            (GroupKey::Offset { group, tp }, None) => self.forget(group, tp),
            (GroupKey::Classic(group), None) => self.forget_group(group),
            (GroupKey::Consumer { group, what }, None) => self.replay_consumer(group, what, None),
            (GroupKey::Classic(_) | GroupKey::Other(_) | GroupKey::Consumer { .. }, _) => {}
        }
    }

    /// Applies a consumer group record.
    pub(super) fn replay_consumer(
        &mut self,
        group: &GroupId,
        what: &ConsumerKey,
        value: Option<&ConsumerRecord>,
    ) {
        if value.is_some() {
            apply(&mut self.groups.entry(group.clone()).or_default().consumer, what, value);
        } else if let Some(found) = self.groups.get_mut(group) {
            apply(&mut found.consumer, what, None);
            self.drop_unused(group);
        }
    }

    fn put(
        &mut self,
        producer: Option<ProducerId>,
        group: &GroupId,
        tp: &TopicPartition,
        stored: Stored,
    ) {
        let entry = self.groups.entry(group.clone()).or_default();
        match producer {
            Some(producer) => {
                entry.open.entry(tp.clone()).or_default().insert(producer);
                let staged = self.pending.entry(producer).or_default();
                staged.insert((group.clone(), tp.clone()), stored);
            }
            None => {
                entry.committed.insert(tp.clone(), stored);
            }
        }
    }

    /// Applies an offset tombstone: removes the committed offset and all pending ones.
    fn forget(&mut self, group: &GroupId, tp: &TopicPartition) {
        let Some(entry) = self.groups.get_mut(group) else { return };
        entry.committed.remove(tp);
        for producer in entry.open.remove(tp).unwrap_or_default() {
            if let Some(staged) = self.pending.get_mut(&producer) {
                staged.remove(&(group.clone(), tp.clone()));
                if staged.is_empty() {
                    self.pending.remove(&producer);
                }
            }
        }
    }

    /// Applies a group tombstone, which removes no offsets. A deletion writes the offset tombstones
    /// first, and Kafka also writes a group tombstone when it upgrades a classic group to a
    /// consumer group, which keeps its offsets.
    fn forget_group(&mut self, group: &GroupId) {
        let Some(found) = self.groups.get_mut(group) else { return };
        if found.classic.is_idle() {
            found.classic = Classic::default();
        }
        self.drop_unused(group);
    }

    /// Removes the group if it has no members and no offsets.
    pub(super) fn drop_unused(&mut self, group: &GroupId) {
        let unused = |found: &Group| {
            let holds_nothing = found.committed.is_empty() && found.open.is_empty();
            let is_nobodys = found.consumer.is_none() && found.unpersisted.is_none();
            holds_nothing && is_nobodys && found.classic.is_idle()
        };
        if self.groups.get(group).is_some_and(unused) {
            self.groups.remove(group);
        }
    }

    /// Applies the marker that ends the transaction of `producer`. On commit, each pending offset
    /// becomes committed unless the log holds a newer commit. On abort, the pending offsets are
    /// dropped.
    pub(super) fn marker(&mut self, producer: ProducerId, decision: Decision) {
        for ((group, tp), stored) in self.pending.remove(&producer).unwrap_or_default() {
            let Some(entry) = self.groups.get_mut(&group) else { continue };
            if let Some(open) = entry.open.get_mut(&tp) {
                open.remove(&producer);
                if open.is_empty() {
                    entry.open.remove(&tp);
                }
            }
            if decision == Decision::Abort {
                continue;
            }
            match entry.committed.get(&tp) {
                Some(newer) if newer.record_offset > stored.record_offset => {
                    crate::mark!(GroupPendingOlderThanCommitted);
                }
                _ => {
                    entry.committed.insert(tp, stored);
                }
            }
        }
    }
}
