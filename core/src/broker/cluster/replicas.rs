//! The replicas that are reported to clients.
//!
//! Every broker can read every partition from the bucket, so a replica stores nothing. The replicas
//! that are in sync are a function of the leader and the live brokers, which makes them the same on all
//! brokers.

use alloc::string::String;
use alloc::vec::Vec;

use verdict_collections::IndirectSort;

use crate::cluster::{NodeId, placement_hash};
use crate::types::PartitionId;

/// The replicas of a partition, and those of them that could lead it now.
#[derive(Debug, Default)]
pub(crate) struct ReplicaSet {
    pub(crate) replicas: Vec<NodeId>,
    pub(crate) in_sync: Vec<NodeId>,
    /// The replicas that are not live.
    pub(crate) offline: Vec<NodeId>,
}

/// The result of [`Candidates::replicas`] for each partition of a topic. It is empty for a partition
/// without a leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TopicReplicas {
    pub(super) replication_factor: usize,
    pub(super) partitions: Vec<Vec<NodeId>>,
}

/// The brokers that can lead, in the order of their ids, each with the number of its rack.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Candidates {
    brokers: Vec<(NodeId, usize)>,
    racks: Vec<Option<String>>,
}

impl Candidates {
    pub(super) fn new<'a>(
        nodes: impl Iterator<Item = NodeId>,
        rack_of: impl Fn(NodeId) -> Option<&'a str>,
    ) -> Self {
        let mut all = Self::default();
        for node in nodes {
            let rack = all.number_of(rack_of(node));
            if rack == all.racks.len() {
                all.racks.push(rack_of(node).map(String::from));
            }
            all.brokers.push((node, rack));
        }
        all.brokers.order_by(Ord::cmp);
        all
    }

    fn number_of(&self, rack: Option<&str>) -> usize {
        self.racks.iter().position(|it| it.as_deref() == rack).unwrap_or(self.racks.len())
    }

    pub(super) fn contains(&self, node: NodeId) -> bool {
        self.brokers.binary_search_by_key(&node, |(it, _)| *it).is_ok()
    }

    /// Returns up to `count` replicas, the leader first, in as many racks as possible.
    pub(super) fn replicas(
        &self,
        id: PartitionId,
        leader: NodeId,
        leader_rack: Option<&str>,
        count: usize,
    ) -> Vec<NodeId> {
        let mut replicas = Vec::with_capacity(count.min(self.brokers.len() + 1));
        replicas.push(leader);
        if self.racks == [None] {
            // Without racks, a follower serves nothing, so the next brokers are as good as any.
            let (before, after) =
                self.brokers.split_at(self.brokers.partition_point(|(node, _)| *node <= leader));
            replicas.extend(
                after
                    .iter()
                    .chain(before)
                    .map(|(node, _)| *node)
                    .filter(|node| *node != leader)
                    .take(count - 1),
            );
            return replicas;
        }
        // Rendezvous hashing spreads the consumers, and a broker that joins or leaves changes few replicas.
        // A follower checks its own role, so all releases must compute the same.
        let mut per_rack = alloc::vec![0; self.racks.len() + 1];
        per_rack[self.number_of(leader_rack)] = 1;
        while replicas.len() < count {
            let mut best = (usize::MAX, 0, leader, 0);
            for &(node, rack) in &self.brokers {
                if per_rack[rack] <= best.0 {
                    let rank = (per_rack[rack], placement_hash(id, node), node, rack);
                    if rank < best && !replicas.contains(&node) {
                        best = rank;
                    }
                }
            }
            let (.., node, rack) = best;
            if node == leader {
                break;
            }
            per_rack[rack] += 1;
            replicas.push(node);
        }
        replicas
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;

    use super::*;
    use crate::types::TopicId;

    /// Returns three replicas out of the brokers `0..count`, which are in three racks. Broker 0 leads.
    fn replicas(partition: i32, count: NodeId) -> Vec<NodeId> {
        let id = PartitionId { topic_id: TopicId(9), partition };
        let rack_of = |node: NodeId| ["a", "b", "c"].get(node.unsigned_abs() as usize % 3).copied();
        Candidates::new(0..count, rack_of).replicas(id, 0, Some("a"), 3)
    }

    #[test]
    fn each_rack_gets_one_replica_before_any_gets_two() {
        for partition in 0..100 {
            let racks: BTreeSet<_> = replicas(partition, 8).iter().map(|node| node % 3).collect();
            assert_eq!(racks.len(), 3);
        }
    }

    #[test]
    fn followers_are_spread_evenly_within_a_rack() {
        for node in [1, 4, 7] {
            let count = (0..900).filter(|at| replicas(*at, 9).contains(&node)).count();
            assert!((250..350).contains(&count), "broker {node} follows {count} partitions");
        }
    }

    #[test]
    fn departure_changes_only_the_partitions_of_that_broker() {
        for partition in (0..100).filter(|at| !replicas(*at, 9).contains(&8)) {
            assert_eq!(replicas(partition, 9), replicas(partition, 8));
        }
    }
}
