//! The `uniform` assignor for members with different subscriptions. Each member keeps its previous
//! partitions, and unassigned partitions go to the least loaded subscriber. Partitions then move
//! from each topic's most loaded subscriber to its least loaded one for as long as that improves
//! the balance.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use verdict_collections::{ChunkMap, ChunkSet, IndirectSort};

use super::GroupSpec;
use crate::group::MemberId;
use crate::group::consumer::member::PartitionsByTopicId;
use crate::types::TopicId;

/// Maximum number of balancing passes over all topics. Moving partitions of one topic can unbalance
/// another.
const PASSES_MAX: usize = 16;

pub(super) fn assign(group: &GroupSpec) -> ChunkMap<MemberId, PartitionsByTopicId> {
    let mut builder = HeterogeneousAssignmentBuilder::new(group);
    builder.retain_previous(group);
    let topics = builder.topics_in_order(group);
    for topic in &topics {
        builder.assign_remaining(group, *topic);
    }
    for _ in 0..PASSES_MAX {
        let moved: usize = topics.iter().map(|topic| builder.balance(*topic)).sum();
        if moved == 0 {
            break;
        }
    }
    builder.finish()
}

/// An assignment being built. Members are identified by their index in id order.
struct HeterogeneousAssignmentBuilder {
    ids: Vec<MemberId>,
    loads: Vec<usize>,
    owned: ChunkMap<TopicId, ChunkMap<usize, BTreeSet<i32>>>,
    subscribers: ChunkMap<TopicId, Vec<u32>>,
}

impl HeterogeneousAssignmentBuilder {
    fn new(group: &GroupSpec) -> Self {
        let subscribers = super::subscribers(group.members.values());
        let ids: Vec<MemberId> = group.members.keys().cloned().collect();
        Self { loads: alloc::vec![0; ids.len()], ids, owned: ChunkMap::new(), subscribers }
    }

    fn retain_previous(&mut self, group: &GroupSpec) {
        let mut taken = ChunkSet::new();
        for (index, member) in group.members.values().enumerate() {
            for (topic, partitions) in &member.target {
                if !member.topics.contains(topic) {
                    continue;
                }
                let existing = 0..group.partitions_of(*topic);
                for partition in partitions.iter().filter(|at| existing.contains(at)) {
                    if taken.insert((*topic, *partition)) {
                        self.give(*topic, *partition, index);
                    }
                }
            }
        }
    }

    fn give(&mut self, topic: TopicId, partition: i32, to: usize) {
        self.owned.entry(topic).or_default().entry(to).or_default().insert(partition);
        self.loads[to] += 1;
    }

    /// Returns the topics in assignment order: most partitions per subscriber first, then fewest
    /// subscribers, since those leave the least choice.
    fn topics_in_order(&self, group: &GroupSpec) -> Vec<TopicId> {
        let mut topics: Vec<(TopicId, u64, u64)> = self
            .subscribers
            .iter()
            .map(|(topic, all)| {
                let partitions = u64::from(group.partitions_of(*topic).unsigned_abs());
                (*topic, partitions, all.len() as u64)
            })
            .collect();
        topics.order_by(|(id, parts, subs), (other_id, other_parts, other_subs)| {
            // Compare parts / subs with other_parts / other_subs, descending, without division.
            let left = other_parts * subs;
            let right = parts * other_subs;
            left.cmp(&right).then(subs.cmp(other_subs)).then(id.cmp(other_id))
        });
        topics.into_iter().map(|(topic, ..)| topic).collect()
    }

    /// Returns the subscriber of a topic that has the fewest partitions.
    fn least_loaded(&self, topic: TopicId) -> usize {
        let subscribers = self.subscribers[&topic].iter().map(|index| *index as usize);
        subscribers.min_by_key(|index| self.loads[*index]).expect("a topic has a subscriber")
    }

    fn assign_remaining(&mut self, group: &GroupSpec, topic: TopicId) {
        let owned = self.owned.get(&topic).into_iter().flat_map(ChunkMap::values);
        let owned: ChunkSet<i32> = owned.flatten().copied().collect();
        for partition in (0..group.partitions_of(topic)).filter(|at| !owned.contains(at)) {
            self.give(topic, partition, self.least_loaded(topic));
        }
    }

    /// Balances one topic and returns the number of partitions moved.
    fn balance(&mut self, topic: TopicId) -> usize {
        let mut moved = 0;
        loop {
            let least = self.least_loaded(topic);
            let Some(owners) = self.owned.get_mut(&topic) else { return moved };
            let most = owners.keys().copied().max_by_key(|index| self.loads[*index]);
            let Some(most) = most.filter(|most| self.loads[*most] > self.loads[least] + 1) else {
                return moved;
            };
            let owned = owners.get_mut(&most).expect("it is an owner");
            let partition = owned.pop_last().expect("an owner has a partition");
            if owned.is_empty() {
                owners.remove(&most);
            }
            self.loads[most] -= 1;
            self.give(topic, partition, least);
            moved += 1;
        }
    }

    fn finish(self) -> ChunkMap<MemberId, PartitionsByTopicId> {
        let mut targets: Vec<PartitionsByTopicId> =
            self.ids.iter().map(|_| PartitionsByTopicId::new()).collect();
        for (topic, owners) in self.owned {
            for (index, partitions) in owners.into_iter().filter(|(_, all)| !all.is_empty()) {
                targets[index].insert(topic, partitions);
            }
        }
        self.ids.into_iter().zip(targets).collect()
    }
}
