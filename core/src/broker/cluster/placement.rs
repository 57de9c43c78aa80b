//! News of who leads what.

use alloc::vec::Vec;

use crate::broker::{Broker, Listener};
use crate::cluster::{Leader, Member, Placement};
use crate::mark;
use crate::types::PartitionId;

impl<L: Listener> Broker<L> {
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
