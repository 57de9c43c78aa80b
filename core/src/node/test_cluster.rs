//! Lets a driver that runs all brokers of a cluster in one process move partitions, end brokers and
//! skip time. A server has no use for any of this.

use alloc::vec::Vec;

use super::{Node, NodeView};
use crate::cluster::NodeId;
use crate::types::TopicPartition;

impl Node {
    /// States by how much the driver has advanced the clocks that it passes with the next call. Sessions
    /// and transactions see that time, but leases do not, because the brokers could not renew them in it.
    #[doc(hidden)]
    pub fn set_skipped_time(&mut self, micros: u64) {
        if let Some(cluster) = &mut self.cluster {
            cluster.set_skipped_time(micros);
        }
    }

    /// Begins to hand a partition over to another broker, if this one leads it. Returns whether it did.
    /// The driver must then send [`Input::Tick`](crate::io::Input::Tick).
    #[doc(hidden)]
    pub fn hand_over(&mut self, partition: &TopicPartition, to: NodeId) -> bool {
        let id = self.broker.meta.partition_id(partition);
        self.cluster.as_mut().zip(id).is_some_and(|(it, id)| it.membership.hand_over(id, to))
    }

    /// Begins to seal a broker without waiting for its lease. Returns whether it did, in which case the
    /// driver must send [`Input::Tick`](crate::io::Input::Tick).
    ///
    /// No node with this id may exist, or it could respond to clients after the takeover.
    #[doc(hidden)]
    pub fn seal_dead_broker(&mut self, node: NodeId) -> bool {
        self.cluster.as_mut().is_some_and(|cluster| cluster.membership.seal_dead_broker(node))
    }
}

impl NodeView<'_> {
    /// Returns the leader of every partition, or `None` while one is moving to or from this node.
    #[doc(hidden)]
    #[must_use]
    pub fn settled_leaders(&self) -> Option<Vec<(TopicPartition, NodeId)>> {
        let (broker, membership) = (self.broker, &self.cluster?.membership);
        let mut leaders = Vec::new();
        for (id, partition) in broker.meta.partitions() {
            let leader = broker.placement().leader_of(id)?.node;
            let is_served = broker.partitions.contains_key(&id) && !broker.replays.is_replaying(id);
            if membership.is_moving(id, broker.is_loading_log(id))
                || is_served != (leader == broker.config.node_id)
            {
                return None;
            }
            leaders.push((partition, leader));
        }
        Some(leaders)
    }
}
