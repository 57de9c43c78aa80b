//! The clustered side of the broker: partition leadership, inter-broker requests and commit
//! confirmation (docs/decisions/0015).
//!
//! * The broker leads the partitions assigned by [`LeaderAssignment`](crate::cluster::LeaderAssignment) until there is a
//!   leader with a higher epoch or the shared store rejects one of its changes. It then drops the
//!   log and any coordinator state backed by it.
//! * A turn counts as persisted only once its changes are confirmed ([`uncommitted_turns`]). High watermarks,
//!   coordinator state and responses wait for the confirmation, so everything this broker acts on
//!   is in the log that the next leader starts from.
//! * Messages for state machines on other brokers are sent as Kafka's inter-broker requests
//!   ([`peers`]).

mod become_leader;
pub(super) mod inter_broker_requests;
mod metadata;
mod peers;
mod pipelining;
mod placement;
mod record_locations;
mod replicas;
pub(super) mod state;
mod uncommitted_turns;

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::on_persisted::{OnPersisted, PersistFailure};
use super::{Broker, BrokerEvent, EventSink};
use crate::cluster::{ClusterInput, ClusterOutput, LogChange, MembershipEvent, SharedChange};
use crate::config::BrokerConfig;
use crate::damage::Impact;
use crate::io::Output;
use crate::mark;
use crate::metadata::DefaultReplicationFactors;
use crate::partition::Partition;
use crate::types::{Offset, PartitionId};

impl<L: EventSink> Broker<L> {
    /// Creates a clustered broker, which leads only the partitions assigned to it.
    pub(crate) fn clustered(config: BrokerConfig, api: L) -> Self {
        // Disable direct segment writes. Becoming leader replaces a log's files, and that has not
        // been shown to be safe while the journal references positions in them.
        let config = BrokerConfig { verdict_place_bytes: i64::MAX, ..config };
        let mut broker = Self::new(config, api);
        broker.cluster = Some(Box::default());
        broker.txn.may_be_replaced();
        broker.meta.set_nodes(BTreeSet::from([broker.config.node_id]));
        broker
    }

    /// Creates a clustered broker that shares its metadata with the other brokers through a bucket
    /// and may change it.
    pub(crate) fn in_bucket(config: BrokerConfig, api: L) -> Self {
        let mut broker = Self::clustered(config, api);
        broker.cluster.get_or_insert_default().is_in_bucket = true;
        broker.txn.enable_lease();
        broker.meta.set_default_replication(DefaultReplicationFactors {
            topics: broker.config.default_replication_factor,
            consumer_offsets: broker.config.offsets_topic_replication_factor,
            transaction_state: broker.config.transaction_state_log_replication_factor,
        });
        broker
    }

    /// Returns whether the broker is backed by a bucket.
    pub(crate) fn is_in_bucket(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| cluster.is_in_bucket)
    }

    /// Returns whether topics are created and deleted externally, so that this broker is only
    /// notified of them.
    pub(crate) fn has_external_metadata(&self) -> bool {
        self.is_clustered() && !self.is_in_bucket()
    }

    /// Returns whether the broker is clustered.
    pub(crate) const fn is_clustered(&self) -> bool {
        self.cluster.is_some()
    }

    /// Handles an event from this broker's cluster membership.
    pub(crate) fn on_membership_event(&mut self, event: MembershipEvent) {
        match event {
            MembershipEvent::Input(input) => self.cluster_input(input),
            MembershipEvent::Metadata { offset, records, proposal } => {
                self.on_metadata_committed(offset, &records, proposal);
            }
            MembershipEvent::MetadataSnapshot(records) => {
                self.apply_metadata_records(records.iter().map(|(offset, it)| (it, *offset)));
            }
            MembershipEvent::ProposalRejected(proposal) => self.on_proposal_rejected(proposal),
            MembershipEvent::Leaders { members, leaders } => self.update_leaders(members, leaders),
            MembershipEvent::BecomeLeader(lead, remote_prefix) => {
                self.become_leader(lead, remote_prefix);
            }
            MembershipEvent::SegmentsUploaded(all) => {
                // An eviction visits every log, and a compaction adds nothing that it could evict.
                let has_flush = all.iter().any(|stored| stored.aborted.is_none());
                all.into_iter().for_each(|stored| self.on_segments_uploaded(stored));
                if has_flush {
                    self.store.evict_segments_to_fit(self.config.verdict_bucket_cache_bytes);
                }
            }
            MembershipEvent::Sealed => {
                let imports = self.cluster.iter().flat_map(|cluster| cluster.leader_loads.keys());
                self.on_membership_event(MembershipEvent::LeadershipLost(
                    self.partitions.keys().chain(imports).copied().collect(),
                ));
                self.fail_peer_requests(|_, _| true);
            }
            MembershipEvent::Damage(damage) => self.store.damage_mut().report(damage),
            MembershipEvent::NoLongerOffline(partition) => {
                self.store.damage_mut().resolve(&partition, |it| it.impact == Impact::Offline);
            }
            MembershipEvent::TurnSequenced(id) => self.on_turn_sequenced(id),
            MembershipEvent::Assigned(id, nodes) => {
                self.cluster.get_or_insert_default().assigned.insert(id, nodes);
            }
            MembershipEvent::Racks(racks) => self.cluster.get_or_insert_default().racks = racks,
            MembershipEvent::BatchesLocated(locations) => self.on_batches_located(locations),
            MembershipEvent::Isolated(nodes) => {
                self.cluster.get_or_insert_default().isolated = nodes;
                self.fail_peer_requests(|broker, to| !broker.is_reachable(to));
            }
            MembershipEvent::LeadershipLost(ids) => {
                ids.into_iter().for_each(|id| self.forget_leader(id));
            }
        }
    }

    /// Handles a cluster input.
    pub(crate) fn cluster_input(&mut self, input: ClusterInput) {
        match input {
            // Bucket results are handled by the membership layer, in front of the broker.
            ClusterInput::Bucket { .. } => {}
            ClusterInput::Placement(placement) => self.apply_placement(&placement),
            ClusterInput::Lead(lead) => self.become_leader(lead, None),
            ClusterInput::Confirmed { id, fenced } => self.confirmed(id, fenced),
            ClusterInput::Answer { id, result } => self.on_peer_response(id, result),
            ClusterInput::ProducerIds { first, count } if count > 0 => {
                self.txn.producer_ids_allocated(first, count);
            }
            ClusterInput::ProducerIds { .. } => self.txn.producer_ids_not_allocated(),
        }
    }

    /// Records an appended batch as a change to be committed to the shared store.
    pub(super) fn share_append(&mut self, id: PartitionId, batch: &crate::batch::StoredBatch) {
        if self.cluster.is_some() {
            self.share(id, LogChange::Append(batch.clone()));
        }
    }

    /// Advances the log start offset in the open turn.
    pub(crate) fn move_log_start(&mut self, id: PartitionId, offset: Offset) {
        self.store.move_log_start(id, offset);
        self.share(id, LogChange::LogStart(offset));
    }

    fn share(&mut self, partition: PartitionId, what: LogChange) {
        let Some(cluster) = &mut self.cluster else { return };
        if let Some(epoch) = self.partitions.get(&partition).map(Partition::leader_epoch) {
            cluster.open_changes.push(SharedChange { partition, epoch, what });
        }
    }

    /// Resigns leadership of a partition because the disk no longer accepts any writes.
    ///
    /// A write that the disk merely rejects is rolled back instead. Otherwise the next leader would
    /// hit the same full journal and resign too, and the coordinator would move forever.
    pub(super) fn resign_leadership(&mut self, id: PartitionId) {
        let Some(epoch) = self.partitions.get(&id).map(Partition::leader_epoch) else { return };
        mark!(LeadershipGivenUp);
        self.stop_leading(id);
        self.output(Output::Cluster(ClusterOutput::Resigned { partition: id, epoch }));
    }

    fn forget_leader(&mut self, id: PartitionId) {
        self.forget_placement(id);
        self.stop_leading(id);
    }

    /// Forgets the leader of a partition and cancels this broker's pending leadership of it. A log
    /// load that continued without its topic would block all other loads.
    pub(super) fn forget_placement(&mut self, id: PartitionId) {
        if let Some(cluster) = &mut self.cluster {
            cluster.leaders.remove(&id);
            cluster.tails.remove(&id);
            if !self.meta.has_partition(id) {
                cluster.assigned.remove(&id);
            }
        }
        self.cancel_leader_load(id);
    }

    /// Stops leading a partition: drops its log and coordinator state, and fails the actions that
    /// wait for it.
    pub(super) fn stop_leading(&mut self, id: PartitionId) {
        let Some(partition) = self.partitions.remove(&id) else { return };
        self.delete_log(id);
        self.resign(partition.topic());
        for action in self.take_waiting_for(id) {
            self.fail_one(action, PersistFailure::LeadershipLost);
        }
        L::notify(self, BrokerEvent::PartitionChanged { partition: id });
    }

    /// Removes and returns all actions that wait for changes to a partition.
    fn take_waiting_for(&mut self, id: PartitionId) -> Vec<OnPersisted> {
        let Some(cluster) = &mut self.cluster else { return Vec::new() };
        let is_for_partition = |action: &OnPersisted| action.partition() == Some(id);
        cluster.open_changes.retain(|change| change.partition != id);
        for (_, changes) in &mut cluster.closed_changes {
            changes.retain(|change| change.partition != id);
        }
        let waiting = cluster.unconfirmed.iter_mut().map(|turn| &mut turn.waiting);
        let waiting = waiting.chain(self.unpersisted.iter_mut().map(|(_, waiting)| waiting));
        let mut taken = Vec::new();
        for waiting in waiting.chain([&mut self.open_turn]) {
            if waiting.iter().any(is_for_partition) {
                let (matching, others) =
                    core::mem::take(waiting).into_iter().partition(is_for_partition);
                *waiting = others;
                taken.extend::<Vec<_>>(matching);
            }
        }
        taken
    }
}
