//! Finds the brokers that lead partitions or coordinate, and assigns those roles as an operator would.

use kacrab_protocol::generated::AlterPartitionReassignmentsRequestData;
use kacrab_protocol::generated::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use verdict_core::cluster::PeerRequestId;
use verdict_core::types::{PartitionId, TRANSACTION_STATE_TOPIC, TopicPartition};
use verdict_core::wire::Request;

use super::{BrokerIncarnation, SimCluster};
use crate::env::Env;
use crate::faults::Action;
use crate::faults::action::{BrokerRole, MovedTopic};
use crate::history::PartitionNumber;
use crate::requests::TOPIC;

/// An incarnation that no broker has. Responses addressed to it are dropped.
const NO_INCARNATION: u32 = u32::MAX;

impl SimCluster {
    pub(crate) fn name_of(&self, id: PartitionId) -> TopicPartition {
        TopicPartition::new(self.topic_of(id), id.partition)
    }

    /// A partition without a leader has the epoch -1.
    fn leading_broker(&self, id: PartitionId) -> Option<usize> {
        self.leader(id).filter(|leader| leader.epoch >= 0).map(|leader| leader.node as usize - 1)
    }
}

impl Env {
    pub(crate) fn has_partition(&self, topic: MovedTopic, partition: PartitionNumber) -> bool {
        self.cluster
            .as_ref()
            .is_some_and(|it| it.partition_named(topic.name(), partition.into()).is_some())
    }

    pub(crate) fn leader_of(&self, topic: MovedTopic, partition: PartitionNumber) -> Option<usize> {
        let Some(cluster) = &self.cluster else { return Some(0) };
        cluster.leading_broker(cluster.partition_named(topic.name(), partition.into())?)
    }

    /// Replaces the roles in an action with the brokers that have them now.
    pub(crate) fn resolve_roles(&self, mut action: Action) -> Result<Action, &'static str> {
        let size = self.cluster.as_ref().map_or(1, |cluster| cluster.size);
        let (topic, partition) = (action.topic, action.partition);
        let broker = |role| {
            let found = match role {
                BrokerRole::Leader(topic, partition) => self.leader_of(topic, partition),
                BrokerRole::NextLeader => {
                    self.leader_of(topic, partition).map(|leader| (leader + 1) % size)
                }
            };
            found.ok_or("no broker had the role")
        };
        if let Some(role) = action.broker_role.take() {
            action.broker = Some(broker(role)?);
        }
        if let Some(role) = action.peer_role.take() {
            action.peer = broker(role)?;
        }
        Ok(action)
    }

    /// Chooses a leader before the brokers of a cluster without a bucket start.
    pub(crate) fn assign_first_leader(
        &mut self,
        topic: MovedTopic,
        partition: PartitionNumber,
        broker: usize,
    ) {
        let cluster = self.cluster_mut();
        let id = cluster.partition_named(topic.name(), partition.into());
        let leader = id.and_then(|id| cluster.leader_mut(id));
        leader.expect("such a cluster starts with all partitions").node = broker as i32 + 1;
    }

    /// Sends AlterPartitionReassignments to a broker that uses a bucket.
    pub(crate) fn reassign(&mut self, broker: usize, leaders: &[(TopicPartition, usize)]) {
        let topics = leaders.chunk_by(|one, other| one.0.topic == other.0.topic).map(|leaders| {
            let partitions = leaders.iter().map(|(partition, to)| ReassignablePartition {
                partition_index: partition.partition,
                replicas: Some(vec![*to as i32 + 1]),
                ..Default::default()
            });
            let name = leaders[0].0.topic.as_str().to_owned().into();
            ReassignableTopic { name, partitions: partitions.collect(), ..Default::default() }
        });
        let data = AlterPartitionReassignmentsRequestData {
            topics: topics.collect(),
            ..Default::default()
        };
        self.send_as_operator(broker, 1, Request::AlterPartitionReassignments(data));
    }

    /// Sends a request to a broker, and ignores the response.
    pub(crate) fn send_as_operator(&mut self, broker: usize, version: i16, request: Request) {
        let sender = BrokerIncarnation { broker, incarnation: NO_INCARNATION };
        self.send_to_peer(
            sender,
            PeerRequestId(0),
            broker as i32 + 1,
            version,
            None,
            Box::new(request),
        );
    }

    /// Reports the new leader of a partition.
    pub(crate) fn report_leader(&mut self, id: PartitionId) {
        let Some((cluster, durable)) = self.cluster.as_ref().zip(self.durable.as_ref()) else {
            return;
        };
        let Some(broker) = cluster.leading_broker(id) else { return };
        let partition = cluster.name_of(id);
        let label = durable.label(&partition);
        let text = match partition.topic.as_str() {
            TRANSACTION_STATE_TOPIC => {
                return self.note_coordinator_start(broker, Some(id.partition), "starts on");
            }
            TOPIC => format!("b{broker} becomes its leader"),
            _ if durable.has_group(&partition) => format!("b{broker} becomes its coordinator"),
            _ => return,
        };
        self.trace.update_story(|story| story.new_leader(self.now_us, &label, &text));
    }
}
