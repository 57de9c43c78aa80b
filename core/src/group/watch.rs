//! Read-only views of groups for monitoring, designed to be read incrementally.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Bound;

use super::offsets::{Group, Shard};
use super::{GroupCoordinator, GroupId, MemberId, Phase};
use crate::types::{Offset, TopicId, TopicName, TopicPartition};

/// A summary of a group.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SeenGroup {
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
pub struct SeenMember {
    /// The member id.
    pub id: MemberId,
    /// The group instance id of a static member.
    pub instance: Option<Arc<str>>,
    /// The client id.
    pub client_id: Arc<str>,
    /// The client address.
    pub client_host: Arc<str>,
    /// The assigned partitions, by topic. Empty if the assignment cannot be decoded.
    pub partitions: Vec<(TopicName, Vec<i32>)>,
}

impl GroupCoordinator {
    /// Returns the active partitions of `__consumer_offsets`, starting at `partition`.
    pub(crate) fn served_from(&self, partition: i32) -> impl Iterator<Item = i32> {
        let served = self.shards.range(partition..);
        served.filter(|(_, phase)| matches!(phase, Phase::Active(_))).map(|(at, _)| *at)
    }

    /// Returns the groups of one partition.
    pub(crate) fn seen_in(&self, partition: i32) -> impl Iterator<Item = SeenGroup> {
        let shard = match self.shards.get(&partition) {
            Some(Phase::Active(shard)) => Some(shard),
            _ => None,
        };
        let groups = shard.into_iter().flat_map(Shard::groups);
        groups.filter(|(_, found)| !found.is_unborn()).map(|(id, found)| {
            let consumer = found.persisted_consumer();
            SeenGroup {
                id: id.clone(),
                state: match consumer {
                    Some(consumer) => consumer.state().name(),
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
    pub(crate) fn seen_members(&self, group: &SeenGroup) -> Vec<SeenMember> {
        if group.is_consumer {
            let found = self.describe_consumer(&group.id);
            let members = found.into_iter().flat_map(|found| found.members);
            let seen = members.map(|member| SeenMember {
                id: member.id,
                instance: member.instance,
                client_id: member.client_id,
                client_host: member.client_host,
                partitions: member.assignment.into_iter().map(|(_, name, at)| (name, at)).collect(),
            });
            return seen.collect();
        }
        let found = self.describe(&group.id);
        let members = found.into_iter().flat_map(|found| found.members);
        let seen = members.map(|member| SeenMember {
            id: member.id,
            instance: member.instance,
            client_id: member.client_id,
            client_host: member.client_host,
            partitions: super::consumer::assigned_partitions(&member.assignment),
        });
        seen.collect()
    }

    /// Returns up to `max` committed offsets of a group, for partitions after `after`. `topic_id`
    /// returns a topic's current id. The offset is `None` if its topic was deleted or recreated.
    pub(crate) fn seen_offsets(
        &self,
        group: &str,
        after: Option<&TopicPartition>,
        topic_id: impl Fn(&TopicName) -> Option<TopicId>,
        max: usize,
    ) -> Vec<(TopicPartition, Option<Offset>)> {
        let found = match self.shards.get(&self.partition_of(group)) {
            Some(Phase::Active(shard)) => shard.group(group),
            _ => None,
        };
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let behind = |found| {
            let Group { committed, .. }: &Group = found;
            committed.range::<TopicPartition, _>((from, Bound::Unbounded))
        };
        let seen = found.into_iter().flat_map(behind).take(max).map(|(tp, stored)| {
            let (kept, current) = (stored.value.topic_id, topic_id(&tp.topic));
            let counts = current.is_some_and(|id| kept.is_zero() || kept == id);
            (tp.clone(), counts.then_some(stored.value.offset))
        });
        seen.collect()
    }
}
