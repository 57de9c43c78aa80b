//! This broker's view of the cluster's brokers and partition leaders.

use alloc::vec::Vec;

use crate::broker::{Broker, EventSink};
use crate::cluster::{BrokerEndpoint, ClusterPlacement, NodeId, PartitionLeader};
use crate::mark;
use crate::types::PartitionId;

impl<L: EventSink> Broker<L> {
    /// Returns the leader of a partition, as known to this broker.
    pub(crate) fn leader_of(&self, id: PartitionId) -> Option<PartitionLeader> {
        match &self.cluster {
            Some(cluster) => cluster.leaders.get(&id).copied(),
            None => {
                Some(PartitionLeader { node: self.config.node_id, epoch: self.meta.leader_epoch() })
            }
        }
    }

    /// Returns all live brokers, including this one.
    pub(crate) fn members(&self) -> Vec<BrokerEndpoint> {
        match &self.cluster {
            Some(cluster) if !cluster.members.is_empty() => cluster.members.clone(),
            _ => alloc::vec![self.own_endpoint()],
        }
    }

    /// Returns the address of a broker.
    pub(crate) fn member_of(&self, id: NodeId) -> Option<BrokerEndpoint> {
        let known = self.cluster.as_ref().and_then(|cluster| cluster.member(id).cloned());
        known.or_else(|| (id == self.config.node_id).then(|| self.own_endpoint()))
    }

    fn own_endpoint(&self) -> BrokerEndpoint {
        BrokerEndpoint {
            id: self.config.node_id,
            host: self.config.advertised_host.clone(),
            port: self.config.advertised_port,
        }
    }

    /// Returns the brokers to which an operator has assigned a partition.
    pub(crate) fn assigned(&self, id: PartitionId) -> &[NodeId] {
        let assigned = self.cluster.as_ref().and_then(|cluster| cluster.assigned.get(&id));
        assigned.map_or(&[], Vec::as_slice)
    }

    /// Returns whether a broker is live and not isolated.
    pub(crate) fn can_lead(&self, node: NodeId) -> bool {
        let cluster = self.cluster.as_ref();
        cluster.is_some_and(|it| it.member(node).is_some() && !it.isolated.contains(&node))
    }

    /// Applies the topics and leaders that the driver reports.
    pub(super) fn apply_placement(&mut self, placement: &ClusterPlacement) {
        let mut leaders = Vec::new();
        for topic in &placement.topics {
            let count = i32::try_from(topic.leaders.len()).unwrap_or(i32::MAX);
            if let Some(plan) = self.meta.plan_placed(&topic.name, topic.id, count, &topic.configs)
            {
                self.metadata_persisted(&plan.records, self.metadata_end);
            }
            let ids = (0..).map(|partition| PartitionId { topic_id: topic.id, partition });
            leaders.extend(ids.zip(topic.leaders.iter().copied()));
        }
        self.update_leaders(placement.members.clone(), leaders);
    }

    /// Updates the live brokers and the partition leaders. A leader is ignored unless its epoch is
    /// newer than the known one.
    pub(super) fn update_leaders(
        &mut self,
        members: Vec<BrokerEndpoint>,
        leaders: Vec<(PartitionId, PartitionLeader)>,
    ) {
        let node = self.config.node_id;
        let Some(cluster) = &mut self.cluster else { return };
        cluster.members = members;
        let mut lost = Vec::new();
        let mut cancelled = Vec::new();
        for (id, leader) in leaders {
            if cluster.leaders.get(&id).is_some_and(|known| known.epoch >= leader.epoch) {
                continue;
            }
            cluster.leaders.insert(id, leader);
            cluster.tails.remove(&id);
            cancelled.extend(cluster.is_loading(id).then_some(id));
            if self.partitions.contains_key(&id) {
                if leader.node != node {
                    mark!(LeadershipMovedAway);
                }
                lost.push(id);
            }
        }
        self.meta.set_nodes(cluster.members.iter().map(|member| member.id).collect());
        cancelled.into_iter().for_each(|id| self.cancel_leader_load(id));
        for id in lost {
            self.stop_leading(id);
        }
        self.write_boot_record();
    }
}
