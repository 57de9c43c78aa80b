//! Read-only views of groups for monitoring, designed to be read incrementally.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Bound;

use super::shard_state::Group;
use super::shard_state::GroupShard;
use super::{GroupCoordinator, GroupId, MemberId, ShardState};
use crate::outstanding::OutstandingWork;
use crate::types::{Offset, ProducerId, TopicId, TopicName, TopicPartition};

/// A summary of a group.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct GroupView {
    /// The group id.
    pub id: GroupId,
    /// The name of the group's state.
    pub state: &'static str,
    /// Whether the group uses the consumer protocol (KIP-848).
    pub is_consumer: bool,
    /// The number of members.
    pub members: usize,
}

/// A member and its assignment.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct MemberView {
    /// The member id.
    pub id: MemberId,
    /// The group instance id of a static member.
    pub instance: Option<Arc<str>>,
    /// The client id.
    pub client_id: Arc<str>,
    /// The client address.
    pub client_host: Arc<str>,
    /// The assigned partitions, by topic. Empty unless the assignment is a consumer's.
    pub partitions: Vec<(TopicName, Vec<i32>)>,
}

/// The generation, the members and the offsets of a group.
#[doc(hidden)]
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct GroupProgress {
    /// The name of the group's state.
    pub state: &'static str,
    /// The generation, or the epoch of a consumer group.
    pub generation: i32,
    /// The members.
    pub members: Vec<MemberView>,
    /// The committed offsets.
    pub committed: Vec<(TopicPartition, Offset)>,
    /// The offsets of open transactions.
    pub pending: Vec<(ProducerId, TopicPartition, Offset)>,
}

impl GroupCoordinator {
    /// Returns the whole state of a group. The cost follows the number of groups in its partition.
    pub(crate) fn progress(&self, group: &str) -> Option<GroupProgress> {
        let partition = self.partition_of(group);
        let view = self.group_views(partition).find(|view| &*view.id == group)?;
        let ShardState::Active(shard) = self.shards.get(&partition)? else { return None };
        let found = shard.group(group)?;
        let consumer = found.persisted_consumer();
        Some(GroupProgress {
            state: view.state,
            generation: consumer.map_or(found.classic.generation, |consumer| consumer.epoch),
            members: self.member_views(&view),
            committed: found
                .committed
                .iter()
                .map(|(tp, it)| (tp.clone(), it.value.offset))
                .collect(),
            pending: shard.pending_offsets(group).collect(),
        })
    }

    pub(crate) fn group_count(&self) -> usize {
        self.shards_in_memory().map(GroupShard::len).sum()
    }

    /// Returns an estimate of the memory of the groups, their offsets and their members.
    pub(crate) fn memory_bytes(&self) -> u64 {
        self.shards_in_memory().map(|shard| shard.bytes + shard.member_bytes).sum()
    }

    /// Returns an estimate of the memory of all members.
    pub(crate) fn member_bytes(&self) -> u64 {
        self.shards_in_memory().map(|shard| shard.member_bytes).sum()
    }

    /// Returns an estimate of the memory of a group's members, unless a join with these ids replaces one
    /// of them.
    pub(crate) fn member_bytes_before_join(
        &self,
        group: &str,
        member: &str,
        instance: Option<&str>,
    ) -> Option<u64> {
        let ShardState::Active(shard) = self.shards.get(&self.partition_of(group))? else {
            return None;
        };
        let Some(found) = shard.group(group) else { return Some(0) };
        let consumer = found.consumer.as_ref();
        let has_instance = |instance| {
            found.classic.static_members.contains_key(instance)
                || consumer.is_some_and(|it| it.static_member(instance).is_some())
        };
        let is_known = instance.is_some_and(has_instance)
            || consumer.is_some_and(|it| it.members.contains_key(member));
        (!is_known).then_some(found.member_bytes)
    }

    fn shards_in_memory(&self) -> impl Iterator<Item = &GroupShard> {
        self.shards.values().filter_map(|state| match state {
            ShardState::Loading(shard) | ShardState::Active(shard) => Some(shard),
            ShardState::Failed => None,
        })
    }

    /// Returns whether this coordinator serves a group id, and has no such group.
    pub(crate) fn would_create(&self, group: &str) -> bool {
        self.coordinator_for(group).is_ok_and(|partition| !self.has_group(partition, group))
    }

    /// Returns whether this coordinator has a group, but no offset of it in this partition.
    pub(crate) fn would_add_offset(&self, group: &str, tp: &TopicPartition) -> bool {
        let shard = self.shards.get(&self.partition_of(group));
        let Some(ShardState::Active(shard)) = shard else { return false };
        shard.group(group).is_some_and(|found| !found.committed.contains_key(tp))
    }

    /// Returns the active partitions of `__consumer_offsets`, starting at `partition`.
    pub(crate) fn active_partitions_from(&self, partition: i32) -> impl Iterator<Item = i32> {
        let served = self.shards.range(partition..);
        served
            .filter(|(_, shard_state)| matches!(shard_state, ShardState::Active(_)))
            .map(|(at, _)| *at)
    }

    /// Returns the groups of one partition.
    pub(crate) fn group_views(&self, partition: i32) -> impl Iterator<Item = GroupView> {
        let shard = match self.shards.get(&partition) {
            Some(ShardState::Active(shard)) => Some(shard),
            _ => None,
        };
        let groups = shard.into_iter().flat_map(GroupShard::groups);
        groups.filter(|(_, found)| !found.is_creation_in_flight()).map(|(id, found)| {
            let consumer = found.persisted_consumer();
            GroupView {
                id: id.clone(),
                state: match consumer {
                    Some(consumer) => consumer.state_name(),
                    None => self.state_of(id, found).name(),
                },
                is_consumer: consumer.is_some(),
                members: match consumer {
                    Some(consumer) => consumer.members.len(),
                    None => found.classic.members.len(),
                },
            }
        })
    }

    /// Returns the members of a group, or none if the group no longer exists.
    pub(crate) fn member_views(&self, group: &GroupView) -> Vec<MemberView> {
        if let Some(views) = self.streams_member_views(&group.id) {
            return views;
        }
        if group.is_consumer {
            let found = self
                .describe_consumer(&group.id)
                .or_else(|_| self.describe_kind(&group.id, super::GroupKind::Share));
            let members = found.into_iter().flat_map(|found| found.members);
            let views = members.map(|member| MemberView {
                id: member.id,
                instance: member.instance,
                client_id: member.client_id,
                client_host: member.client_host,
                partitions: member.assignment.into_iter().map(|(_, name, at)| (name, at)).collect(),
            });
            return views.collect();
        }
        let Ok(found) = self.describe(&group.id) else { return Vec::new() };
        let is_consumer = &*found.protocol_type == super::ids::CONSUMER;
        let views = found.members.into_iter().map(|member| MemberView {
            id: member.id,
            instance: member.instance,
            client_id: member.client_id,
            client_host: member.client_host,
            partitions: if is_consumer {
                super::consumer::assigned_partitions(&member.assignment)
            } else {
                Vec::new()
            },
        });
        views.collect()
    }

    /// Returns up to `max` committed offsets of a group, for partitions after `after`. `topic_id`
    /// returns a topic's current id. The offset is `None` if its topic was deleted or recreated.
    pub(crate) fn committed_offsets_after(
        &self,
        group: &str,
        after: Option<&TopicPartition>,
        topic_id: impl Fn(&TopicName) -> Option<TopicId>,
        max: usize,
    ) -> Vec<(TopicPartition, Option<Offset>)> {
        let found = match self.shards.get(&self.partition_of(group)) {
            Some(ShardState::Active(shard)) => shard.group(group),
            _ => None,
        };
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let remaining = |found| {
            let Group { committed, .. }: &Group = found;
            committed.range::<TopicPartition, _>((from, Bound::Unbounded))
        };
        let views = found.into_iter().flat_map(remaining).take(max).map(|(tp, stored)| {
            let stored_id = stored.value.topic_id;
            let current = topic_id(&tp.topic);
            let is_current = current.is_some_and(|id| stored_id.is_zero() || stored_id == id);
            (tp.clone(), is_current.then_some(stored.value.offset))
        });
        views.collect()
    }

    /// Returns the time since which a committed offset has not changed.
    pub(crate) fn unchanged_since_ms(&self, group: &str, tp: &TopicPartition) -> Option<i64> {
        let ShardState::Active(shard) = self.shards.get(&self.partition_of(group))? else {
            return None;
        };
        Some(shard.group(group)?.committed.get(tp)?.unchanged_since_ms)
    }

    pub(crate) fn count_outstanding(&self, work: &mut OutstandingWork) {
        work.add("offsets topic appends in flight", self.in_flight.len());
        work.add("groups being deleted", self.deleting.len());
        self.timers.count_outstanding(work);
        for shard in self.shards.values() {
            match shard {
                ShardState::Active(shard) => shard.count_outstanding(work),
                ShardState::Loading(_) => work.add("offsets topic partitions being loaded", 1),
                ShardState::Failed => {}
            }
        }
    }
}
