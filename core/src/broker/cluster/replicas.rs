//! The racks of the brokers, and the replicas that are reported to clients.
//!
//! Every broker can read every partition from the bucket, so a replica stores nothing. The replicas
//! are a function of the leader and the live brokers, which makes them the same on all brokers.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use kacrab_protocol::KafkaString;
use verdict_collections::IndirectSort;

use crate::broker::{Broker, EventSink};
use crate::cluster::{NodeId, placement_hash};
use crate::types::PartitionId;

impl<L: EventSink> Broker<L> {
    /// Returns the rack of a live broker.
    pub(crate) fn rack_of(&self, node: NodeId) -> Option<&str> {
        if node == self.config.node_id {
            return self.config.rack();
        }
        self.cluster.as_ref()?.racks.get(&node).map(|rack| &**rack)
    }

    /// Returns the rack of a live broker as the field of a response.
    pub(crate) fn reported_rack(&self, node: NodeId) -> Option<KafkaString> {
        self.rack_of(node).map(|rack| alloc::string::String::from(rack).into())
    }

    /// Returns the replicas and the ISR reported to clients. The ISR holds the replicas that could
    /// lead the partition now.
    pub(crate) fn replicas(&self, id: PartitionId, leader: NodeId) -> (Vec<NodeId>, Vec<NodeId>) {
        let mut replicas = self.assigned(id).to_vec();
        let count = self.meta.replication_factor(id.topic_id);
        if replicas.is_empty() && count > 1 {
            let members = self.cluster.iter().flat_map(|cluster| &cluster.members);
            let isolated = self.cluster.as_ref().map_or(&[][..], |cluster| &cluster.isolated);
            let others =
                members.map(|it| it.id).filter(|it| *it != leader && !isolated.contains(it));
            replicas = spread_over_racks(id, leader, others, |node| self.rack_of(node));
            replicas.truncate(count);
        } else if !replicas.contains(&leader) {
            replicas.push(leader);
        }
        let mut in_sync = replicas.clone();
        in_sync.retain(|node| *node == leader || self.can_lead(*node));
        (replicas, in_sync)
    }

    /// Returns the in-sync follower in `rack` of a partition that this broker leads.
    pub(crate) fn follower_in(&self, id: PartitionId, rack: &str) -> Option<NodeId> {
        let own = self.config.node_id;
        if !self.cluster.as_ref()?.racks.values().any(|other| other == rack) {
            return None;
        }
        let (_, in_sync) = self.replicas(id, own);
        let mut followers = in_sync.into_iter().filter(|node| *node != own);
        followers.find(|node| self.rack_of(*node) == Some(rack) && self.is_reachable(*node))
    }
}

/// Orders the brokers so that the leader is first and every prefix covers as many racks as possible.
/// The order comes from rendezvous hashing, so a broker that joins or leaves changes few replicas.
fn spread_over_racks<'a>(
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
        (*rank, *count) = (*count, *count + 1);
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
