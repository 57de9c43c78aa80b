//! The server-side assignors of KIP-848.
//!
//! # Invariants
//! * Every partition of a subscribed topic is assigned to exactly one of its subscribers.
//! * The same members, topics and previous targets produce the same assignment, because members and
//!   topics are processed in id order (Kafka uses hash map order).

mod range;
#[cfg(test)]
mod tests;
mod uniform;
mod uniform_heterogeneous;

use alloc::sync::Arc;
use alloc::vec::Vec;

use verdict_collections::{ChunkMap, ChunkSet};

use super::member::PartitionsByTopicId;
use crate::group::MemberId;
use crate::types::TopicId;

/// The name of the range assignor. Any other name selects `uniform`, which is balanced and sticky.
const RANGE: &str = "range";

/// A member, as input to an assignor.
#[derive(Clone, Debug, Default)]
pub(super) struct MemberSpec {
    pub(super) instance: Option<Arc<str>>,
    /// The subscribed topics that exist. Members with the same subscription share them.
    pub(super) topics: Arc<ChunkSet<TopicId>>,
    /// The previous target assignment.
    pub(super) target: PartitionsByTopicId,
}

/// The input of an assignor: the members and the partitions to assign.
#[derive(Clone, Debug, Default)]
pub(super) struct GroupSpec {
    pub(super) members: ChunkMap<MemberId, MemberSpec>,
    /// The partition count of each subscribed topic.
    pub(super) partitions: ChunkMap<TopicId, i32>,
}

impl GroupSpec {
    fn partitions_of(&self, topic: TopicId) -> i32 {
        self.partitions.get(&topic).copied().unwrap_or(0).max(0)
    }

    /// Returns whether all members subscribe to the same topics.
    fn is_homogeneous(&self) -> bool {
        let mut topics = self.members.values().map(|member| &member.topics);
        let first = topics.next();
        topics.all(|other| Some(other) == first)
    }
}

/// Returns the positions in `members` of the subscribers of each topic, in ascending order.
fn subscribers<'a>(members: impl Iterator<Item = &'a MemberSpec>) -> ChunkMap<TopicId, Vec<u32>> {
    let mut subscriptions: Vec<(&Arc<ChunkSet<TopicId>>, Vec<u32>)> = Vec::new();
    for (index, member) in (0..).zip(members) {
        match subscriptions.iter_mut().find(|(topics, _)| Arc::ptr_eq(topics, &member.topics)) {
            Some((_, same)) => same.push(index),
            None => subscriptions.push((&member.topics, alloc::vec![index])),
        }
    }
    let mut subscribers: ChunkMap<TopicId, Vec<u32>> = ChunkMap::new();
    for (topics, indexes) in &subscriptions {
        for topic in topics.iter() {
            subscribers.entry(*topic).or_default().extend_from_slice(indexes);
        }
    }
    if subscriptions.len() > 1 {
        // This merges the ascending runs.
        subscribers.values_mut().for_each(|indexes| indexes.sort());
    }
    subscribers
}

/// Computes the new target assignment of each member.
pub(super) fn assign(assignor: &str, group: &GroupSpec) -> ChunkMap<MemberId, PartitionsByTopicId> {
    match assignor {
        RANGE => range::assign(group),
        _ if group.is_homogeneous() => uniform::assign(group),
        _ => uniform_heterogeneous::assign(group),
    }
}
