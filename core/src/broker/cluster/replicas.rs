//! The replicas that are reported to clients.
//!
//! Every broker can read every partition from the bucket, so a replica stores nothing. The replicas
//! that are in sync are a function of the leader and the live brokers, which makes them the same on all
//! brokers.

use alloc::collections::BTreeMap;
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

/// Orders the brokers so that the leader is first and every prefix covers as many racks as possible.
/// The order comes from rendezvous hashing, so a broker that joins or leaves changes few replicas.
pub(super) fn spread_over_racks<'a>(
    id: PartitionId,
    leader: NodeId,
    others: impl Iterator<Item = NodeId>,
    rack_of: impl Fn(NodeId) -> Option<&'a str>,
) -> Vec<NodeId> {
    let mut others: Vec<_> = others.map(|node| (placement_hash(id, node), node)).collect();
    others.order_by(Ord::cmp);
    let mut per_rack = BTreeMap::from([(rack_of(leader), 1)]);
    for (rank, node) in &mut others {
        let count = per_rack.entry(rack_of(*node)).or_default();
        *rank = *count;
        *count += 1;
    }
    others.order_by_key(|(rank, _)| *rank);
    [leader].into_iter().chain(others.into_iter().map(|(_, node)| node)).collect()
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
        spread_over_racks(id, 0, 1..count, rack_of)[..3].to_vec()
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
