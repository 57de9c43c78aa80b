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
    subscribers: ChunkMap<TopicId, Vec<usize>>,
}

impl HeterogeneousAssignmentBuilder {
    fn new(group: &GroupSpec) -> Self {
        let mut subscribers: ChunkMap<TopicId, Vec<usize>> = ChunkMap::new();
        for (index, member) in group.members.values().enumerate() {
            for topic in &member.topics {
                subscribers.entry(*topic).or_default().push(index);
            }
        }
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

    /// Returns a topic's subscribers, ordered by load.
    fn by_load(&self, topic: TopicId) -> ChunkSet<(usize, usize)> {
        let subscribers = self.subscribers.get(&topic).into_iter().flatten();
        subscribers.map(|index| (self.loads[*index], *index)).collect()
    }

    fn assign_remaining(&mut self, group: &GroupSpec, topic: TopicId) {
        let owned = self.owned.get(&topic).into_iter().flat_map(ChunkMap::values);
        let owned: ChunkSet<i32> = owned.flatten().copied().collect();
        let mut by_load = self.by_load(topic);
        for partition in (0..group.partitions_of(topic)).filter(|at| !owned.contains(at)) {
            let Some((load, index)) = by_load.pop_first() else { return };
            self.give(topic, partition, index);
            by_load.insert((load + 1, index));
        }
    }

    /// Balances one topic and returns the number of partitions moved.
    fn balance(&mut self, topic: TopicId) -> usize {
        let mut by_load = self.by_load(topic);
        let mut moved = 0;
        // The members that own partitions of this topic, ordered by load.
        let mut donors: ChunkSet<(usize, usize)> = by_load
            .iter()
            .filter(|(_, index)| self.owned.get(&topic).is_some_and(|all| all.contains_key(index)))
            .copied()
            .collect();
        while let (Some(most), Some(least)) = (donors.last().copied(), by_load.first().copied()) {
            if most.0 <= least.0 + 1 {
                break;
            }
            let Some(owned) = self.owned.get_mut(&topic) else { break };
            let Some(partition) = owned.get_mut(&most.1).and_then(BTreeSet::pop_last) else {
                break;
            };
            owned.retain(|_, all| !all.is_empty());
            self.loads[most.1] -= 1;
            self.give(topic, partition, least.1);
            moved += 1;
            for one in [most, least] {
                by_load.remove(&one);
                donors.remove(&one);
                let now = (self.loads[one.1], one.1);
                by_load.insert(now);
                if self.owned.get(&topic).is_some_and(|all| all.contains_key(&one.1)) {
                    donors.insert(now);
                }
            }
        }
        moved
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
