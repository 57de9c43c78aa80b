//! The state derived from the metadata chain: live brokers and partition leaders.
//!
//! Every broker applies the same objects in the same order and so reaches the same state. An entry
//! therefore records only an event and not its consequences: a single `End` entry reassigns all of
//! a broker's partitions, however many there are.
//!
//! Rules:
//! * A partition's epoch increases with every leader change.
//! * A partition tracks the incarnations whose journals are needed to rebuild its log
//!   ([`PartitionPlacement::previous_spans`]), until its leader's checkpoint covers it.
//! * A stale entry (from an ended incarnation, or for a partition that has moved) has no effect.
//! * The effect of an entry is part of the format: a later release must derive the same leaders.

use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};

use crate::cluster::metadata::entry::{BrokerProperties, FORMAT, FORMAT_2, MetadataEntry};
use crate::cluster::{BrokerRegistration, Incarnation, Leadership, NodeId, PartitionLeader};
use crate::metadata::assignment::PARTITION_CHANGE;
use crate::metadata::records::MetadataRecord;
use crate::metadata::{CompactedLog, LogRecord, assignment};
use crate::types::{Offset, PartitionId, ProducerId, TopicId, TopicName, TopicPartition};

/// A cap on a broker's load. It is above any real load, and low enough that the sum over all
/// brokers cannot overflow.
pub(super) const LOAD_MAX: u64 = 1 << 40;

/// The part of a log that is in the journal of a previous leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct JournalSpan {
    pub(crate) incarnation: Incarnation,
    /// The leader epoch.
    pub(crate) epoch: i32,
    /// The first journal object number that holds no changes to the log.
    pub(crate) end: u64,
}

/// The leader of a partition and the location of its log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PartitionPlacement {
    pub(crate) leader: Option<NodeId>,
    /// The leader epoch; -1 if the partition has never had a leader.
    pub(crate) epoch: i32,
    /// The number of the metadata object that assigned the current leader.
    pub(crate) since: u64,
    /// The journal spans needed in addition to the leader's own journal, oldest first.
    pub(crate) previous_spans: Vec<JournalSpan>,
    /// The brokers to which an operator has assigned the partition, the preferred one first.
    pub(crate) assigned: Vec<NodeId>,
}

/// A live broker and its incarnation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LiveBroker {
    pub(crate) registration: BrokerRegistration,
    pub(crate) properties: BrokerProperties,
    pub(crate) incarnation: Incarnation,
    /// The number of partitions that the broker leads.
    pub(crate) leader_count: u64,
    /// The last reported write rate to those partitions, in bytes per second.
    pub(crate) load: u64,
    /// Whether a fault keeps the broker from leading. At least one broker is always not isolated.
    pub(crate) is_isolated: bool,
}

/// A change that results from applying a metadata object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum MetadataDelta {
    /// Kafka metadata records, starting at `offset`.
    Records { offset: Offset, records: Vec<Bytes>, proposal: u64 },
    /// A partition has a new leader.
    LeaderChanged(PartitionId, PartitionLeader),
    /// An operator assigned a partition to these brokers.
    Assigned(PartitionId, Vec<NodeId>),
    /// Producer ids were allocated to the writer.
    ProducerIds { first: ProducerId, count: i64 },
}

/// The error for a bucket whose format this release does not support.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unsupported bucket format {0}; this release supports formats {FORMAT_2} to {FORMAT}")]
pub(crate) struct UnsupportedBucketFormat(i16);

/// The cluster metadata state, which is the same on all brokers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ClusterMetadata {
    /// The number of the next object.
    pub(super) next: u64,
    /// The newest format that a `Bootstrap` entry has set.
    pub(super) format: i16,
    /// The offset of the next record.
    pub(super) offset: Offset,
    pub(super) members: ChunkMap<NodeId, LiveBroker>,
    /// Ended incarnations that are not yet garbage collected, with the numbers of their seals.
    pub(super) ended: ChunkMap<Incarnation, u64>,
    /// The leases that those incarnations had published.
    pub(super) ended_leases: ChunkMap<Incarnation, u64>,
    pub(super) topics: ChunkMap<TopicId, (TopicName, i32)>,
    /// Deleted topics that are not yet garbage collected.
    pub(super) removed: ChunkSet<TopicId>,
    pub(super) partitions: ChunkMap<PartitionId, PartitionPlacement>,
    /// The partitions that have a leader and previous spans. After a crash, every broker records a
    /// checkpoint, and each of these entries would otherwise make every broker visit all partitions.
    pub(super) inherited: ChunkSet<(NodeId, PartitionId)>,
    pub(super) next_producer_id: ProducerId,
    /// The Kafka metadata records that still have an effect.
    pub(super) log: CompactedLog,
}

impl ClusterMetadata {
    /// Returns the number of the next object.
    pub(crate) const fn next(&self) -> u64 {
        self.next
    }

    /// Returns the newest format of any object in the bucket, or 0 before the first metadata object.
    pub(crate) const fn format(&self) -> i16 {
        self.format
    }

    pub(crate) const fn members(&self) -> &ChunkMap<NodeId, LiveBroker> {
        &self.members
    }

    pub(crate) const fn partitions(&self) -> &ChunkMap<PartitionId, PartitionPlacement> {
        &self.partitions
    }

    /// Returns the Kafka metadata records that a starting broker has to replay.
    pub(crate) fn records(&self) -> Vec<LogRecord> {
        self.log.records()
    }

    /// Returns the first producer id that is not allocated.
    pub(crate) const fn next_producer_id(&self) -> ProducerId {
        self.next_producer_id
    }

    /// Returns the longest lease that an incarnation has published and that is not yet garbage
    /// collected, or 0.
    pub(crate) fn longest_lease_ms(&self) -> u64 {
        let live = self.members.values().filter_map(|broker| broker.properties.lease_ms);
        live.chain(self.ended_leases.values().copied()).max().unwrap_or(0)
    }

    /// Returns the racks of the live brokers that have one.
    pub(crate) fn racks(&self) -> ChunkMap<NodeId, alloc::string::String> {
        let all = self.members.iter();
        all.filter_map(|(node, it)| Some((*node, it.properties.rack.clone()?))).collect()
    }

    /// Returns whether an incarnation is live.
    pub(crate) fn is_live(&self, incarnation: Incarnation) -> bool {
        self.members.values().any(|broker| broker.incarnation == incarnation)
    }

    /// Returns whether a broker is live and not isolated.
    pub(crate) fn can_lead(&self, node: NodeId) -> bool {
        self.members.get(&node).is_some_and(|broker| !broker.is_isolated)
    }

    /// Returns the first of a partition's assigned brokers that can lead it.
    pub(crate) fn preferred_leader(&self, placement: &PartitionPlacement) -> Option<NodeId> {
        placement.assigned.iter().copied().find(|node| self.can_lead(*node))
    }

    /// Returns the name of a topic.
    pub(crate) fn topic(&self, id: TopicId) -> Option<&TopicName> {
        self.topics.get(&id).map(|(name, _)| name)
    }

    /// Returns the topic name and index of a partition.
    pub(crate) fn topic_partition(&self, id: PartitionId) -> Option<TopicPartition> {
        Some(TopicPartition::new(self.topic(id.topic_id)?.clone(), id.partition))
    }

    pub(crate) const fn removed(&self) -> &ChunkSet<TopicId> {
        &self.removed
    }

    /// Returns the ended incarnations that no partition depends on, with the numbers of their
    /// seals.
    pub(crate) fn unneeded(&self) -> ChunkMap<Incarnation, u64> {
        let mut incarnations = self.ended.clone();
        if !incarnations.is_empty() {
            for span in self.partitions.values().flat_map(|placement| &placement.previous_spans) {
                incarnations.remove(&span.incarnation);
            }
        }
        incarnations
    }

    /// Returns the end of the journal of an incarnation that awaits garbage collection.
    pub(crate) fn journal_end(&self, incarnation: Incarnation) -> Option<u64> {
        self.ended.get(&incarnation).copied()
    }

    /// Returns whether a broker's incarnation has ended and has been garbage collected.
    pub(crate) fn is_collected(&self, incarnation: Incarnation) -> bool {
        incarnation.0 < self.next
            && !self.is_live(incarnation)
            && !self.ended.contains_key(&incarnation)
    }

    /// Returns whether `epoch` is the epoch of the partition's current leader.
    pub(crate) fn is_current(&self, leadership: Leadership) -> bool {
        let Leadership { partition: id, epoch } = leadership;
        self.partitions.get(&id).is_some_and(|it| it.leader.is_some() && it.epoch == epoch)
    }

    /// Returns whether the changes that an incarnation wrote to a partition at `epoch` are still
    /// needed.
    pub(crate) fn needs(&self, incarnation: Incarnation, leadership: Leadership) -> bool {
        let Leadership { partition: id, epoch } = leadership;
        let mut spans =
            self.partitions.get(&id).into_iter().flat_map(|placement| &placement.previous_spans);
        self.is_current(leadership)
            || spans.any(|it| (it.incarnation, it.epoch) == (incarnation, epoch))
    }

    /// Applies the entries of the next object and returns the resulting changes.
    pub(crate) fn apply(
        &mut self,
        writer: Incarnation,
        entries: Vec<MetadataEntry>,
    ) -> Result<Vec<MetadataDelta>, UnsupportedBucketFormat> {
        let mut deltas = Vec::new();
        for entry in entries {
            match entry {
                MetadataEntry::Bootstrap { format: format @ FORMAT_2..=FORMAT } => {
                    self.format = self.format.max(format);
                }
                MetadataEntry::PauseJournals { .. }
                | MetadataEntry::Health(_)
                | MetadataEntry::Challenge { .. }
                | MetadataEntry::Response { .. } => {}
                MetadataEntry::Bootstrap { format } => return Err(UnsupportedBucketFormat(format)),
                MetadataEntry::Join { member, properties, .. } => {
                    self.join(member, properties, &mut deltas);
                }
                MetadataEntry::End { incarnation, end } => self.end(incarnation, end, &mut deltas),
                MetadataEntry::Move { to, end } => self.hand_over(writer, &to, end, &mut deltas),
                MetadataEntry::IncarnationCollected { incarnation } => {
                    self.ended.remove(&incarnation);
                    self.ended_leases.remove(&incarnation);
                }
                MetadataEntry::TopicCollected { id } => {
                    self.removed.remove(&id);
                }
                MetadataEntry::Isolated { is_isolated } => self.set_isolated(writer, is_isolated),
                MetadataEntry::Load { node, change } => {
                    if let Some(broker) = self.members.get_mut(&node) {
                        broker.load = broker.load.saturating_add_signed(change).min(LOAD_MAX);
                    }
                }
                MetadataEntry::Imported { incarnation, epoch } => {
                    self.apply_imported(incarnation, epoch);
                }
                MetadataEntry::Checkpointed { through } => self.apply_checkpointed(writer, through),
                MetadataEntry::Records { proposal, records } => {
                    let offset = self.offset;
                    self.offset += i64::try_from(records.len()).unwrap_or(0);
                    for (at, record) in (offset..).zip(&records) {
                        self.log.apply(at, record);
                    }
                    // Emit the records first, because the leader of an unknown partition cannot be
                    // applied.
                    let of_records = records.clone();
                    deltas.push(MetadataDelta::Records { offset, records, proposal });
                    self.apply_records(&of_records, &mut deltas);
                }
                MetadataEntry::ProducerIds { count } => {
                    let first = self.next_producer_id;
                    self.next_producer_id = first.saturating_add(count.max(0));
                    deltas.push(MetadataDelta::ProducerIds { first, count });
                }
            }
        }
        self.next += 1;
        Ok(deltas)
    }

    /// Makes the next leader of each partition continue after `epoch`. No broker may be live.
    pub(crate) fn skip_leader_epochs(&mut self, epoch: i32) {
        assert!(self.members.is_empty(), "the epoch of a leader is in its journal");
        // The first leader of a partition must have epoch 0, which shows that the log was empty.
        for placement in self.partitions.values_mut().filter(|placement| placement.epoch >= 0) {
            placement.epoch = placement.epoch.max(epoch);
        }
    }

    fn apply_imported(&mut self, incarnation: Incarnation, epoch: i32) {
        self.ended.insert(incarnation, 0);
        for placement in self.partitions.values_mut().filter(|placement| placement.epoch < 0) {
            placement.epoch = epoch;
            placement.previous_spans.push(JournalSpan { incarnation, epoch, end: 0 });
        }
    }

    fn join(
        &mut self,
        member: BrokerRegistration,
        properties: BrokerProperties,
        deltas: &mut Vec<MetadataDelta>,
    ) {
        // The previous incarnation must be sealed first.
        if self.members.contains_key(&member.id) {
            return;
        }
        let broker = LiveBroker {
            incarnation: Incarnation(self.next),
            leader_count: 0,
            load: 0,
            is_isolated: false,
            registration: member,
            properties,
        };
        self.members.insert(broker.registration.id, broker);
        self.assign_leaderless(deltas);
    }

    fn end(&mut self, incarnation: Incarnation, end: u64, deltas: &mut Vec<MetadataDelta>) {
        let Some(node) = self.node_of(incarnation) else { return };
        let lease_ms = self.members.remove(&node).and_then(|broker| broker.properties.lease_ms);
        if let Some(lease_ms) = lease_ms {
            self.ended_leases.insert(incarnation, lease_ms);
        }
        self.ended.insert(incarnation, end);
        if self.members.values().all(|broker| broker.is_isolated) {
            for broker in self.members.values_mut() {
                broker.is_isolated = false;
            }
        }
        for (id, placement) in self.partitions.iter_mut().filter(|(_, it)| it.leader == Some(node))
        {
            self.inherited.remove(&(node, *id));
            placement.previous_spans.push(JournalSpan { incarnation, epoch: placement.epoch, end });
            placement.leader = None;
        }
        self.assign_leaderless(deltas);
    }

    fn set_isolated(&mut self, writer: Incarnation, is_isolated: bool) {
        let is_needed = self.members.values().all(|it| it.is_isolated || it.incarnation == writer);
        if let Some(broker) = self.members.values_mut().find(|broker| broker.incarnation == writer)
        {
            broker.is_isolated = is_isolated && !is_needed;
        }
    }

    fn hand_over(
        &mut self,
        writer: Incarnation,
        to: &[(PartitionId, NodeId)],
        end: u64,
        deltas: &mut Vec<MetadataDelta>,
    ) {
        let Some(from) = self.node_of(writer) else { return };
        for (id, node) in to {
            let Some(placement) = self.partitions.get_mut(id) else { continue };
            if placement.leader != Some(from) {
                continue;
            }
            placement.previous_spans.push(JournalSpan {
                incarnation: writer,
                epoch: placement.epoch,
                end,
            });
            placement.leader = None;
            self.inherited.remove(&(from, *id));
            if let Some(broker) = self.members.get_mut(&from) {
                broker.leader_count -= 1;
            }
            // The intended leader may have left or become isolated.
            let to = self.can_lead(*node).then_some(*node);
            self.assign_leader(*id, to, deltas);
        }
    }

    fn apply_checkpointed(&mut self, writer: Incarnation, through: u64) {
        let Some(node) = self.node_of(writer) else { return };
        let first = PartitionId { topic_id: TopicId(0), partition: i32::MIN };
        let of_node =
            self.inherited.range((node, first)..).take_while(|(leader, _)| *leader == node);
        for id in Vec::from_iter(of_node.map(|(_, id)| *id)) {
            let placement = self.partitions.get_mut(&id).expect("an inherited partition exists");
            if placement.since < through {
                placement.previous_spans = Vec::new();
                self.inherited.remove(&(node, id));
            }
        }
    }

    fn apply_records(&mut self, records: &[Bytes], deltas: &mut Vec<MetadataDelta>) {
        for record in records {
            match MetadataRecord::decode(record) {
                Ok(MetadataRecord::Topic { name, id }) => {
                    self.topics.insert(id, (name, 0));
                }
                Ok(MetadataRecord::Partition(record)) => {
                    let Some((_, count)) = self.topics.get_mut(&record.topic_id) else { continue };
                    *count = (*count).max(record.partition.saturating_add(1));
                    let id = PartitionId { topic_id: record.topic_id, partition: record.partition };
                    let new = PartitionPlacement {
                        leader: None,
                        epoch: -1,
                        since: self.next,
                        previous_spans: Vec::new(),
                        assigned: Vec::new(),
                    };
                    self.partitions.entry(id).or_insert(new);
                    self.assign_leader(
                        id,
                        Some(record.leader).filter(|node| self.can_lead(*node)),
                        deltas,
                    );
                }
                Ok(MetadataRecord::Other(PARTITION_CHANGE)) => {
                    if let Ok((id, nodes)) = assignment::decode(record) {
                        self.assign(id, nodes, deltas);
                    }
                }
                Ok(MetadataRecord::RemoveTopic { id }) => self.remove(id),
                _ => {}
            }
        }
    }

    fn assign(&mut self, id: PartitionId, nodes: Vec<NodeId>, deltas: &mut Vec<MetadataDelta>) {
        if let Some(placement) = self.partitions.get_mut(&id) {
            placement.assigned.clone_from(&nodes);
            deltas.push(MetadataDelta::Assigned(id, nodes));
        }
    }

    fn remove(&mut self, topic_id: TopicId) {
        let Some((_, count)) = self.topics.remove(&topic_id) else { return };
        self.removed.insert(topic_id);
        for partition in 0..count {
            let id = PartitionId { topic_id, partition };
            let Some(leader) = self.partitions.remove(&id).and_then(|it| it.leader) else {
                continue;
            };
            self.inherited.remove(&(leader, id));
            if let Some(broker) = self.members.get_mut(&leader) {
                broker.leader_count -= 1;
            }
        }
    }

    fn assign_leaderless(&mut self, deltas: &mut Vec<MetadataDelta>) {
        let leaderless = self.partitions.iter().filter(|(_, placement)| placement.leader.is_none());
        let leaderless: Vec<PartitionId> = leaderless.map(|(id, _)| *id).collect();
        for id in leaderless {
            self.assign_leader(id, None, deltas);
        }
    }

    /// Assigns a leaderless partition to `to`, or else to its preferred leader, or else to the
    /// broker that leads the fewest partitions.
    fn assign_leader(
        &mut self,
        id: PartitionId,
        to: Option<NodeId>,
        deltas: &mut Vec<MetadataDelta>,
    ) {
        let least = || {
            self.members
                .iter()
                .min_by_key(|(node, broker)| (broker.is_isolated, broker.leader_count, **node))
        };
        let to = to.or_else(|| self.preferred_leader(self.partitions.get(&id)?));
        let Some(node) = to.or_else(|| least().map(|(node, _)| *node)) else { return };
        let Some(placement) = self.partitions.get_mut(&id).filter(|it| it.leader.is_none()) else {
            return;
        };
        placement.leader = Some(node);
        placement.epoch = placement.epoch.saturating_add(1);
        placement.since = self.next;
        if !placement.previous_spans.is_empty() {
            self.inherited.insert((node, id));
        }
        let leader = PartitionLeader { node, epoch: placement.epoch };
        if let Some(broker) = self.members.get_mut(&node) {
            broker.leader_count += 1;
        }
        deltas.push(MetadataDelta::LeaderChanged(id, leader));
    }

    pub(crate) fn node_of(&self, incarnation: Incarnation) -> Option<NodeId> {
        let found = self.members.iter().find(|(_, broker)| broker.incarnation == incarnation);
        found.map(|(node, _)| *node)
    }
}
