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
mod expected_partitions;
pub(super) mod inter_broker_requests;
mod leader_loads;
mod metadata;
mod peers;
mod pipelining;
mod placement;
mod record_locations;
pub(super) mod replicas;
pub(super) mod state;
mod uncommitted_turns;

use crate::audit::Origin;
use alloc::collections::BTreeSet;

use super::on_persisted::PersistFailure;
use super::{Broker, BrokerEvent};
use crate::broker::mode::BrokerMode;
use crate::cluster::{ClusterInput, ClusterOutput, LogChange, MembershipEvent, SharedChange};
use crate::config::BrokerConfig;
use crate::damage::Impact;
use crate::io::Output;
use crate::mark;
use crate::metadata::DefaultReplicationFactors;
use crate::partition::Partition;
use crate::types::{Offset, PartitionId};

impl<A> Broker<A> {
    fn evict_cached_segments(&mut self) {
        self.store.evict_segments_to_fit(
            self.config.verdict_bucket_cache_bytes.saturating_sub(self.cluster.download_bytes),
        );
    }

    /// Creates a clustered broker, which leads only the partitions assigned to it.
    pub(crate) fn clustered(config: BrokerConfig, api: A) -> Self {
        // Disable direct segment writes. Becoming leader replaces a log's files, and that has not
        // been shown to be safe while the journal references positions in them.
        let config = BrokerConfig { verdict_direct_write_bytes: i64::MAX, ..config };
        let mut broker = Self::in_mode(config, BrokerMode::ExternalMetadata, api);
        broker.meta.set_nodes(BTreeSet::from([broker.config.node_id]));
        broker
    }

    /// Creates a clustered broker that shares its metadata with the other brokers through a bucket
    /// and may change it.
    pub(crate) fn in_bucket(config: BrokerConfig, api: A) -> Self {
        let mut broker = Self::clustered(config, api);
        broker.mode = BrokerMode::Bucket;
        broker.txn.enable_lease();
        broker.meta.set_default_replication(DefaultReplicationFactors {
            topics: broker.config.default_replication_factor,
            consumer_offsets: broker.config.offsets_topic_replication_factor,
            transaction_state: broker.config.transaction_state_log_replication_factor,
        });
        broker
    }

    /// Handles an event from this broker's cluster membership.
    pub(crate) fn on_membership_event(&mut self, event: MembershipEvent) {
        match event {
            MembershipEvent::Input(input) => self.cluster_input(input),
            MembershipEvent::Metadata { offset, records, proposal } => {
                self.on_metadata_committed(offset, &records, proposal);
            }
            MembershipEvent::MetadataSnapshot(records) => {
                self.apply_metadata_records(
                    records.iter().map(|(offset, it)| (it, *offset)),
                    &Origin::OtherBroker,
                );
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
                    self.evict_cached_segments();
                }
            }
            MembershipEvent::DownloadCacheResized(bytes) => {
                self.cluster.download_bytes = bytes;
                self.evict_cached_segments();
            }
            MembershipEvent::Sealed => {
                let imports = self.cluster.leader_loads.partitions();
                self.on_membership_event(MembershipEvent::LeadershipLost(
                    self.partitions.keys().chain(imports).copied().collect(),
                ));
                self.fail_peer_requests(|_, _| true);
            }
            MembershipEvent::Damage(damage) => self.store.damage_mut().report(damage),
            MembershipEvent::SegmentCorrupt(id, base) => {
                self.store.inspect_remote_segment(id, base);
            }
            MembershipEvent::NoLongerOffline(partition) => {
                self.store.damage_mut().resolve(&partition, |it| it.impact == Impact::Offline);
            }
            MembershipEvent::TurnSequenced(id) => self.on_turn_sequenced(id),
            MembershipEvent::Assigned(id, nodes) => {
                self.cluster.placement.assign(id, nodes);
            }
            MembershipEvent::Racks(racks) => self.cluster.placement.set_racks(racks),
            MembershipEvent::BatchesLocated(locations) => {
                self.cluster.locations.insert(locations, &self.config, &self.cluster.placement);
            }
            MembershipEvent::Isolated(nodes) => {
                self.cluster.placement.set_isolated(nodes);
                self.fail_peer_requests(|broker, to| !broker.placement().is_reachable(to));
            }
            MembershipEvent::ConnectionsReset(node) => self.fail_peer_requests(|_, to| to == node),
            MembershipEvent::Ended(node) => self.cluster.placement.add_former_member(node),
            MembershipEvent::Departed(brokers) => self.cluster.placement.set_departed(brokers),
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
                self.on_producer_ids_reserved(first, count);
            }
            ClusterInput::ProducerIds { .. } => self.txn.producer_ids_not_allocated(),
        }
    }

    /// Records an appended batch as a change to be committed to the shared store.
    pub(super) fn share_append(&mut self, id: PartitionId, batch: &crate::batch::StoredBatch) {
        if self.mode.is_clustered() {
            self.cluster.uncommitted.record(SharedChange {
                partition: id,
                epoch: batch.header().partition_leader_epoch,
                what: LogChange::Append(batch.clone()),
            });
        }
    }

    /// Advances the log start offset in the open turn.
    pub(crate) fn move_log_start(&mut self, id: PartitionId, offset: Offset) {
        self.store.move_log_start(id, offset);
        if self.mode.is_clustered()
            && let Some(epoch) = self.partitions.get(&id).map(Partition::leader_epoch)
        {
            let what = LogChange::LogStart(offset);
            self.cluster.uncommitted.record(SharedChange { partition: id, epoch, what });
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

    /// Returns whether the broker is writing the log of a partition that it is about to lead.
    pub(crate) fn is_loading_log(&self, id: PartitionId) -> bool {
        self.cluster.leader_loads.is_loading(id)
    }

    fn forget_leader(&mut self, id: PartitionId) {
        self.forget_placement(id);
        self.stop_leading(id);
    }

    /// Forgets the leader of a partition and cancels this broker's pending leadership of it. A log
    /// load that continued without its topic would block all other loads.
    pub(super) fn forget_placement(&mut self, id: PartitionId) {
        self.cluster.placement.forget(id, &self.meta);
        self.cluster.locations.forget(id);
        self.cancel_leader_load(id);
    }

    /// Stops leading a partition: drops its log and coordinator state, and fails the actions that
    /// wait for it.
    pub(super) fn stop_leading(&mut self, id: PartitionId) {
        let Some(partition) = self.partitions.remove(&id) else { return };
        self.delete_log(id);
        self.resign(partition.topic());
        if self.mode.is_clustered() {
            for action in self.cluster.uncommitted.take_waiting_for(id, &mut self.turns) {
                self.fail_one(action, PersistFailure::LeadershipLost);
            }
        }
        self.events.push_back(BrokerEvent::PartitionChanged { partition: id });
    }
}
