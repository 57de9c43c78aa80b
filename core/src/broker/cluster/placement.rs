//! This broker's view of the cluster's brokers and partition leaders.

use crate::audit::Origin;
use alloc::string::String;
use alloc::vec::Vec;

use kacrab_protocol::KafkaString;
use verdict_collections::ChunkMap;

use super::replicas::{Candidates, ReplicaSet, TopicReplicas};
use crate::broker::mode::BrokerMode;
use crate::broker::{Broker, Message};
use crate::cluster::{BrokerEndpoint, ClusterPlacement, DepartedBroker, NodeId, PartitionLeader};
use crate::config::BrokerConfig;
use crate::mark;
use crate::metadata::MetadataImage;
use crate::txn::TxnCoordinator;
use crate::types::{PartitionId, TRANSACTION_STATE_TOPIC, TopicId, TopicPartition};

/// More than any replication factor in practice.
const FORMER_MEMBERS_MAX: usize = 100;

/// The brokers and partition leaders that the cluster has reported.
#[derive(Clone, Debug, Default)]
pub(in crate::broker) struct Placement {
    /// All live brokers; empty until the metadata has been received.
    members: Vec<BrokerEndpoint>,
    /// The newest known leader of each partition.
    leaders: ChunkMap<PartitionId, PartitionLeader>,
    /// The brokers to which operators have assigned each partition.
    assigned: ChunkMap<PartitionId, Vec<NodeId>>,
    /// Brokers that have a fault, and should lead no partitions.
    isolated: Vec<NodeId>,
    departed: Vec<DepartedBroker>,
    /// The brokers that have left or crashed since the metadata snapshot that this one loaded, the latest
    /// first. Some may be live again.
    former_members: Vec<NodeId>,
    /// The racks of the live brokers that have one.
    racks: ChunkMap<NodeId, String>,
    candidates: Candidates,
    /// The replicas of the topics that clients have asked for, if the brokers have racks. Choosing them
    /// then visits every broker for each partition.
    cached_replicas: ChunkMap<TopicId, TopicReplicas>,
}

impl Placement {
    pub(super) const fn view<'a>(
        &'a self,
        mode: BrokerMode,
        config: &'a BrokerConfig,
        meta: &'a MetadataImage,
    ) -> PlacementView<'a> {
        PlacementView { known: self, mode, config, meta }
    }

    pub(in crate::broker) const fn has_members(&self) -> bool {
        !self.members.is_empty()
    }

    fn member(&self, id: NodeId) -> Option<&BrokerEndpoint> {
        self.members.iter().find(|member| member.id == id)
    }

    fn set_members(&mut self, members: Vec<BrokerEndpoint>) {
        self.members = members;
        self.update_candidates();
    }

    fn update_candidates(&mut self) {
        let nodes = self.member_ids().filter(|node| !self.isolated.contains(node));
        let candidates = Candidates::new(nodes, |node| self.racks.get(&node).map(String::as_str));
        if candidates != self.candidates {
            self.candidates = candidates;
            self.cached_replicas.clear();
        }
    }

    fn member_ids(&self) -> impl Iterator<Item = NodeId> {
        self.members.iter().map(|member| member.id)
    }

    pub(super) fn leader(&self, id: PartitionId) -> Option<PartitionLeader> {
        self.leaders.get(&id).copied()
    }

    pub(super) fn set_leader(&mut self, id: PartitionId, leader: PartitionLeader) {
        self.leaders.insert(id, leader);
        self.cached_replicas.remove(&id.topic_id);
    }

    pub(super) fn assign(&mut self, id: PartitionId, nodes: Vec<NodeId>) {
        self.assigned.insert(id, nodes);
    }

    pub(super) fn set_isolated(&mut self, nodes: Vec<NodeId>) {
        self.isolated = nodes;
        self.update_candidates();
    }

    pub(super) fn set_departed(&mut self, brokers: Vec<DepartedBroker>) {
        self.departed = brokers;
    }

    pub(super) fn add_former_member(&mut self, node: NodeId) {
        self.former_members.retain(|other| *other != node);
        self.former_members.insert(0, node);
        self.former_members.truncate(FORMER_MEMBERS_MAX);
    }

    pub(super) fn has_racks(&self) -> bool {
        !self.racks.is_empty()
    }

    pub(super) fn set_racks(&mut self, racks: ChunkMap<NodeId, String>) {
        if racks != self.racks {
            // The rack of an isolated leader matters too.
            self.cached_replicas.clear();
            self.racks = racks;
            self.update_candidates();
        }
    }

    /// Forgets the leader of a partition, and also its assignment if its topic was deleted.
    pub(super) fn forget(&mut self, id: PartitionId, meta: &MetadataImage) {
        self.leaders.remove(&id);
        self.cached_replicas.remove(&id.topic_id);
        if !meta.has_partition(id) {
            self.assigned.remove(&id);
        }
    }
}

/// Looks up brokers, leaders and replicas, on a standalone or a clustered broker.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PlacementView<'a> {
    known: &'a Placement,
    mode: BrokerMode,
    config: &'a BrokerConfig,
    meta: &'a MetadataImage,
}

impl<'a> PlacementView<'a> {
    /// Returns the leader of a partition, as known to this broker.
    pub(crate) fn leader_of(&self, id: PartitionId) -> Option<PartitionLeader> {
        if self.mode.is_clustered() {
            return self.known.leader(id);
        }
        Some(PartitionLeader { node: self.config.node_id, epoch: self.meta.leader_epoch() })
    }

    /// Returns all live brokers, including this one.
    pub(crate) fn members(&self) -> Vec<BrokerEndpoint> {
        if self.known.has_members() {
            self.known.members.clone()
        } else {
            alloc::vec![self.own_endpoint()]
        }
    }

    /// Returns the brokers that have crashed recently.
    pub(crate) fn departed(&self) -> &'a [DepartedBroker] {
        &self.known.departed
    }

    /// Returns the address of a broker.
    pub(crate) fn member_of(&self, id: NodeId) -> Option<BrokerEndpoint> {
        let known = self.known.member(id).cloned();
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
    pub(crate) fn assigned(&self, id: PartitionId) -> &'a [NodeId] {
        self.known.assigned.get(&id).map_or(&[], Vec::as_slice)
    }

    /// Returns whether a broker is live and not isolated.
    pub(crate) fn can_lead(&self, node: NodeId) -> bool {
        self.known.candidates.contains(node)
    }

    /// Returns whether `to` is considered reachable, that is, neither it nor this broker is
    /// isolated.
    pub(super) fn is_reachable(&self, to: NodeId) -> bool {
        !self.known.isolated.iter().any(|node| [to, self.config.node_id].contains(node))
    }

    /// Returns the broker that a message is addressed to, if it is known.
    pub(super) fn destination(&self, message: &Message, txn: &TxnCoordinator) -> Option<NodeId> {
        let to = match message {
            Message::Verify(request) => {
                let partition = txn.partition_of(&request.transactional_id);
                TopicPartition::new(TRANSACTION_STATE_TOPIC, partition)
            }
            Message::WriteMarker { to, .. } => to.clone(),
            Message::Call(call) => call.to.clone(),
            Message::Verified { .. } | Message::MarkerWritten { .. } | Message::CallDone { .. } => {
                return None;
            }
        };
        Some(self.leader_of(self.meta.partition_id(&to)?)?.node)
    }

    /// Returns the rack of a live broker.
    pub(crate) fn rack_of(&self, node: NodeId) -> Option<&'a str> {
        if node == self.config.node_id {
            return self.config.rack();
        }
        self.known.racks.get(&node).map(|rack| &**rack)
    }

    /// Returns the rack of a live broker as the field of a response.
    pub(crate) fn reported_rack(&self, node: NodeId) -> Option<KafkaString> {
        self.rack_of(node).map(|rack| String::from(rack).into())
    }

    /// Returns the replicas and the ISR reported to clients. The ISR holds the replicas that could
    /// lead the partition now.
    pub(crate) fn replicas(&self, id: PartitionId, leader: NodeId) -> ReplicaSet {
        let mut replicas = self.assigned(id).to_vec();
        let count = self.meta.replication_factor(id.topic_id);
        if replicas.is_empty() && count > 1 {
            replicas = match self.cached_replicas(id, leader, count) {
                Some(cached) => cached.clone(),
                None => self.choose_replicas(id, leader, count),
            };
            if replicas.len() < count && self.mode.is_clustered() {
                self.add_unavailable_replicas(&mut replicas, id, count);
            }
        } else if !replicas.contains(&leader) {
            replicas.push(leader);
        }
        let mut in_sync = replicas.clone();
        in_sync.retain(|node| *node == leader || self.can_lead(*node));
        let offline = replicas
            .iter()
            .copied()
            .filter(|node| !in_sync.contains(node) && self.known.member(*node).is_none())
            .collect();
        ReplicaSet { replicas, in_sync, offline }
    }

    fn cached_replicas(
        &self,
        id: PartitionId,
        leader: NodeId,
        count: usize,
    ) -> Option<&Vec<NodeId>> {
        let topic = self.known.cached_replicas.get(&id.topic_id)?;
        let replicas = topic.partitions.get(usize::try_from(id.partition).ok()?)?;
        (topic.replication_factor == count && replicas.first() == Some(&leader)).then_some(replicas)
    }

    fn choose_replicas(&self, id: PartitionId, leader: NodeId, count: usize) -> Vec<NodeId> {
        self.known.candidates.replicas(id, leader, self.rack_of(leader), count)
    }

    fn choose_topic_replicas(
        &self,
        topic_id: TopicId,
        partitions: usize,
        count: usize,
    ) -> TopicReplicas {
        let partitions = (0..).take(partitions).map(|partition| {
            let id = PartitionId { topic_id, partition };
            let leader = self.known.leader(id);
            leader.map_or_else(Vec::new, |leader| self.choose_replicas(id, leader.node, count))
        });
        TopicReplicas { replication_factor: count, partitions: partitions.collect() }
    }

    /// Returns whether any live broker of a cluster has a rack.
    pub(crate) fn has_racks(&self) -> bool {
        self.known.has_racks()
    }

    pub(in crate::broker) fn check_invariants(&self) {
        for (id, cached) in &self.known.cached_replicas {
            let partitions = cached.partitions.len();
            let chosen = self.choose_topic_replicas(*id, partitions, cached.replication_factor);
            assert_eq!(*cached, chosen, "the cached replicas of {id:?}");
            assert!(self.meta.topic_by_id(*id).is_some(), "a deleted topic has cached replicas");
        }
    }

    /// Tools such as Terraform take the length of the list for the replication factor, so it must not
    /// shrink while a broker is down.
    fn add_unavailable_replicas(&self, replicas: &mut Vec<NodeId>, id: PartitionId, count: usize) {
        let known = self.known.member_ids().chain(self.known.former_members.iter().copied());
        for node in known.chain(self.meta.brokers_at_creation(id.topic_id)) {
            if replicas.len() < count && !replicas.contains(&node) {
                replicas.push(node);
            }
        }
    }

    /// Returns the in-sync follower in `rack` of a partition that this broker leads.
    pub(crate) fn follower_in(&self, id: PartitionId, rack: &str) -> Option<NodeId> {
        let own = self.config.node_id;
        if !self.known.racks.values().any(|other| other == rack) {
            return None;
        }
        let in_sync = self.replicas(id, own).in_sync;
        let mut followers = in_sync.into_iter().filter(|node| *node != own);
        followers.find(|node| self.rack_of(*node) == Some(rack) && self.is_reachable(*node))
    }
}

impl<A> Broker<A> {
    pub(crate) const fn placement(&self) -> PlacementView<'_> {
        self.cluster.placement.view(self.mode, &self.config, &self.meta)
    }

    /// Keeps the replicas of a topic until its leaders or the brokers change.
    pub(crate) fn cache_replicas(&mut self, id: TopicId) {
        let Some(topic) = self.meta.topic_by_id(id) else { return };
        let partitions = topic.partitions.unsigned_abs() as usize;
        let count = self.meta.replication_factor(id);
        let cached = self.cluster.placement.cached_replicas.get(&id);
        let is_current = cached
            .is_some_and(|it| it.replication_factor == count && it.partitions.len() == partitions);
        if count > 1 && !is_current && self.placement().has_racks() {
            let chosen = self.placement().choose_topic_replicas(id, partitions, count);
            self.cluster.placement.cached_replicas.insert(id, chosen);
        }
    }

    /// Applies the topics and leaders that the driver reports.
    pub(super) fn apply_placement(&mut self, placement: &ClusterPlacement) {
        let mut leaders = Vec::new();
        for topic in &placement.topics {
            let count = i32::try_from(topic.leaders.len()).unwrap_or(i32::MAX);
            if let Some(plan) = self.meta.plan_placed(&topic.name, topic.id, count, &topic.configs)
            {
                self.metadata_persisted(&plan.records, self.metadata_end, &Origin::OtherBroker);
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
        if self.mode.is_standalone() {
            return;
        }
        let cluster = &mut self.cluster;
        cluster.placement.set_members(members);
        let mut lost = Vec::new();
        let mut cancelled = Vec::new();
        for (id, leader) in leaders {
            if cluster.placement.leader(id).is_some_and(|known| known.epoch >= leader.epoch) {
                continue;
            }
            cluster.placement.set_leader(id, leader);
            cluster.locations.forget(id);
            if cluster.leader_loads.is_loading(id) {
                cancelled.push(id);
            }
            if self.partitions.contains_key(&id) {
                if leader.node != node {
                    mark!(LeadershipMovedAway);
                }
                lost.push(id);
            }
        }
        let was_first = self.meta.is_first_node();
        self.meta.set_nodes(cluster.placement.member_ids().collect());
        if !was_first && self.is_serving() {
            self.record_retention_defaults();
        }
        cancelled.into_iter().for_each(|id| self.cancel_leader_load(id));
        for id in lost {
            self.stop_leading(id);
        }
        self.write_boot_record();
    }
}
