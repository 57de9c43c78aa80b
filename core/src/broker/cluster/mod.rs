//! A member of a cluster: what it leads, whom it asks, and what it may call committed
//! (docs/decisions/0015).
//!
//! * It leads what [`Lead`](crate::cluster::Lead) told it to, until somebody at a higher epoch
//!   does, or the store outside refuses its change. It then drops the log and whatever of a
//!   coordinator lived on it.
//! * A turn is not persisted before its changes are confirmed ([`confirm`]): high watermarks,
//!   coordinators' memory and answers wait for that, so that what is believed here is in the log
//!   that the next leader begins with.
//! * Messages for machines elsewhere leave as Kafka's inter-broker requests ([`peers`]).

mod ahead;
mod confirm;
mod import;
mod metadata;
mod peers;
mod placement;
mod requests;
pub(super) mod state;

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::after_turn::{AfterTurn, Failure};
use super::{Broker, Listener, Notice};
use crate::cluster::{Change, ClusterInput, ClusterOutput, SharedChange, Told};
use crate::config::BrokerConfig;
use crate::io::Output;
use crate::mark;
use crate::partition::Partition;
use crate::types::{CONSUMER_OFFSETS_TOPIC, Offset, PartitionId, TRANSACTION_STATE_TOPIC};

impl<L: Listener> Broker<L> {
    /// A broker that leads what it is told to lead, as one of several.
    pub(crate) fn member(config: BrokerConfig, clients: L) -> Self {
        // An import replaces a log's files: what that means for places that the journal names is
        // not proven.
        let config = BrokerConfig { verdict_place_bytes: i64::MAX, ..config };
        let mut broker = Self::new(config, clients);
        broker.cluster = Some(Box::default());
        broker.txn.may_be_replaced();
        broker.meta.set_nodes(BTreeSet::from([broker.config.node_id]));
        broker
    }

    /// A member that shares its metadata with the others, and may change them.
    pub(crate) fn in_bucket(config: BrokerConfig, clients: L) -> Self {
        let mut broker = Self::member(config, clients);
        broker.cluster.get_or_insert_default().is_in_bucket = true;
        broker.txn.answers_within_a_lease();
        broker
    }

    /// Whether it is such a one.
    pub(crate) fn is_in_bucket(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| cluster.is_in_bucket)
    }

    /// Whether topics are created and deleted elsewhere, so that it only hears of them.
    pub(crate) fn is_told_of_topics(&self) -> bool {
        self.is_member() && !self.is_in_bucket()
    }

    /// Whether it is one of several.
    pub(crate) const fn is_member(&self) -> bool {
        self.cluster.is_some()
    }

    /// Takes news from its own part in the cluster.
    pub(crate) fn hear(&mut self, told: Told) {
        match told {
            Told::Input(input) => self.cluster_input(input),
            Told::Metadata { offset, records, proposal } => {
                self.metadata_shared(offset, &records, proposal);
            }
            Told::Refused(proposal) => self.proposal_refused(proposal),
            Told::Leaders { members, leaders } => self.led_by(members, leaders),
            Told::Lead(lead, earlier) => self.lead(lead, earlier),
            Told::Stored(all) => {
                all.into_iter().for_each(|stored| self.stored(stored));
                self.store.keep_within(self.config.verdict_bucket_cache_bytes);
            }
            Told::Fell => {
                let imports = self.cluster.iter().flat_map(|cluster| cluster.imports.keys());
                self.hear(Told::Lose(self.partitions.keys().chain(imports).copied().collect()));
                self.give_up_requests(|_, _| true);
            }
            Told::InLine(id) => self.go_ahead(id),
            Told::Assigned(id, nodes) => {
                self.cluster.get_or_insert_default().assigned.insert(id, nodes);
            }
            Told::Aside(nodes) => {
                self.cluster.get_or_insert_default().aside = nodes;
                self.give_up_requests(|broker, to| !broker.reaches(to));
            }
            Told::Lose(ids) => ids.into_iter().for_each(|id| self.forget_leader(id)),
        }
    }

    /// Takes news for a member.
    pub(crate) fn cluster_input(&mut self, input: ClusterInput) {
        match input {
            // For its part in the cluster, which stands before it.
            ClusterInput::Bucket { .. } => {}
            ClusterInput::Placement(placement) => self.placed(&placement),
            ClusterInput::Lead(lead) => self.lead(lead, None),
            ClusterInput::Confirmed { id, fenced } => self.confirmed(id, fenced),
            ClusterInput::Answer { id, result } => self.peer_answered(id, result),
            ClusterInput::ProducerIds { first, count } if count > 0 => {
                self.txn.producer_ids_allocated(first, count);
            }
            ClusterInput::ProducerIds { .. } => self.txn.producer_ids_not_allocated(),
        }
    }

    /// Takes note that a batch is to be committed.
    pub(super) fn share_append(&mut self, id: PartitionId, batch: &crate::batch::StoredBatch) {
        if self.cluster.is_some() {
            self.share(id, Change::Append(batch.clone()));
        }
    }

    /// Moves a log's first readable offset up with the open turn.
    pub(crate) fn move_log_start(&mut self, id: PartitionId, offset: Offset) {
        self.store.move_log_start(id, offset);
        self.share(id, Change::LogStart(offset));
    }

    fn share(&mut self, partition: PartitionId, what: Change) {
        let Some(cluster) = &mut self.cluster else { return };
        if let Some(epoch) = self.partitions.get(&partition).map(Partition::leader_epoch) {
            cluster.open_changes.push(SharedChange { partition, epoch, what });
        }
    }

    /// Gives up a partition because the disk takes no changes any more. A change that a disk only
    /// refuses is taken back instead: the next leader would meet the same full journal, and go as
    /// this one did, and the coordinator would move for ever.
    pub(super) fn give_up(&mut self, id: PartitionId) {
        let Some(epoch) = self.partitions.get(&id).map(Partition::leader_epoch) else { return };
        mark!(LeadershipGivenUp);
        self.lose(id);
        self.output(Output::Cluster(ClusterOutput::Resigned { partition: id, epoch }));
    }

    fn forget_leader(&mut self, id: PartitionId) {
        self.forget_placement(id);
        self.lose(id);
    }

    /// Nobody leads a partition, as far as this node knows, and it is not about to. An import that
    /// went on without its topic would keep all others waiting.
    pub(super) fn forget_placement(&mut self, id: PartitionId) {
        if let Some(cluster) = &mut self.cluster {
            cluster.leaders.remove(&id);
            cluster.imports.remove(&id);
            if !self.meta.has_partition(id) {
                cluster.assigned.remove(&id);
            }
        }
    }

    /// This node leads a partition no longer: its log and coordinator go, and who waits is told.
    pub(super) fn lose(&mut self, id: PartitionId) {
        let Some(partition) = self.partitions.remove(&id) else { return };
        self.store.delete_log(id);
        match partition.topic().topic.as_str() {
            TRANSACTION_STATE_TOPIC => self.txn.resign(partition.topic().partition),
            CONSUMER_OFFSETS_TOPIC => self.group.resign(partition.topic().partition),
            _ => {}
        }
        for one in self.take_waiting_for(id) {
            self.fail_one(one, Failure::Lost);
        }
        L::notify(self, Notice::PartitionMoved { partition: id });
    }

    /// Everything that waits for changes of a partition.
    fn take_waiting_for(&mut self, id: PartitionId) -> Vec<AfterTurn> {
        let Some(cluster) = &mut self.cluster else { return Vec::new() };
        let is_of = |one: &AfterTurn| one.partition() == Some(id);
        cluster.open_changes.retain(|change| change.partition != id);
        for (_, changes) in &mut cluster.closed_changes {
            changes.retain(|change| change.partition != id);
        }
        let waiting = cluster.unconfirmed.iter_mut().map(|turn| &mut turn.waiting);
        let waiting = waiting.chain(self.unpersisted.iter_mut().map(|(_, waiting)| waiting));
        let mut taken = Vec::new();
        for waiting in waiting.chain([&mut self.open_turn]) {
            if waiting.iter().any(is_of) {
                let (of_it, others) = core::mem::take(waiting).into_iter().partition(is_of);
                *waiting = others;
                taken.extend::<Vec<_>>(of_it);
            }
        }
        taken
    }
}
