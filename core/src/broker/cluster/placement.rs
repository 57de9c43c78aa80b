//! Who is there and who leads what, as far as this node has heard.

use alloc::vec::Vec;

use crate::broker::{Broker, Listener};
use crate::cluster::{Leader, Member, NodeId, Placement};
use crate::mark;
use crate::types::PartitionId;

impl<L: Listener> Broker<L> {
    /// Who leads a partition, as far as this node has heard.
    pub(crate) fn leader_of(&self, id: PartitionId) -> Option<Leader> {
        match &self.cluster {
            Some(cluster) => cluster.leaders.get(&id).copied(),
            None => Some(Leader { node: self.config.node_id, epoch: self.meta.leader_epoch() }),
        }
    }

    /// Everybody who is there, this node included.
    pub(crate) fn members(&self) -> Vec<Member> {
        match &self.cluster {
            Some(cluster) if !cluster.members.is_empty() => cluster.members.clone(),
            _ => alloc::vec![self.itself()],
        }
    }

    /// Where a node is found.
    pub(crate) fn member_of(&self, id: NodeId) -> Option<Member> {
        let known = self.cluster.as_ref().and_then(|cluster| cluster.member(id).cloned());
        known.or_else(|| (id == self.config.node_id).then(|| self.itself()))
    }

    fn itself(&self) -> Member {
        Member {
            id: self.config.node_id,
            host: self.config.advertised_host.clone(),
            port: self.config.advertised_port,
        }
    }

    /// The nodes that an operator wants a partition on.
    pub(crate) fn assigned(&self, id: PartitionId) -> &[NodeId] {
        let assigned = self.cluster.as_ref().and_then(|cluster| cluster.assigned.get(&id));
        assigned.map_or(&[], Vec::as_slice)
    }

    /// Whether a member is there, and has not stepped aside.
    pub(crate) fn takes_partitions(&self, node: NodeId) -> bool {
        let cluster = self.cluster.as_ref();
        cluster.is_some_and(|it| it.member(node).is_some() && !it.aside.contains(&node))
    }

    /// What clients are told are a partition's replicas, and those in sync: whoever could lead it now.
    pub(crate) fn replicas(&self, id: PartitionId, leader: NodeId) -> (Vec<NodeId>, Vec<NodeId>) {
        let mut replicas = self.assigned(id).to_vec();
        if !replicas.contains(&leader) {
            replicas.push(leader);
        }
        let mut in_sync = replicas.clone();
        in_sync.retain(|node| *node == leader || self.takes_partitions(*node));
        (replicas, in_sync)
    }

    /// The driver says what topics there are, and who leads them.
    pub(super) fn placed(&mut self, placement: &Placement) {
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
        self.led_by(placement.members.clone(), leaders);
    }

    /// Who is there and who leads what. Of each partition only what is newer counts.
    pub(super) fn led_by(&mut self, members: Vec<Member>, leaders: Vec<(PartitionId, Leader)>) {
        let node = self.config.node_id;
        let Some(cluster) = &mut self.cluster else { return };
        cluster.members = members;
        let mut lost = Vec::new();
        for (id, leader) in leaders {
            if cluster.leaders.get(&id).is_some_and(|known| known.epoch >= leader.epoch) {
                continue;
            }
            cluster.leaders.insert(id, leader);
            cluster.imports.remove(&id);
            if self.partitions.contains_key(&id) {
                if leader.node != node {
                    mark!(LeadershipMovedAway);
                }
                lost.push(id);
            }
        }
        self.meta.set_nodes(cluster.members.iter().map(|member| member.id).collect());
        for id in lost {
            self.lose(id);
        }
        self.write_boot_record();
    }
}
