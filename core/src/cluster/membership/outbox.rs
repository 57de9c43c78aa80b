//! Collects the bucket operations, metadata entries and events that the components emit.

use alloc::collections::VecDeque;

use verdict_collections::ChunkMap;

use super::MembershipOutput;
use super::op_kind::{BucketOpKind, RetriedOpKind};
use super::view::ClusterView;
use crate::cluster::batch_locations::BatchLocations;
use crate::cluster::chain::journal::PendingTurn;
use crate::cluster::metadata::writer::MetadataChain;
use crate::cluster::retry_queue::RetryQueue;
use crate::cluster::{BucketOp, BucketTicket, ClusterInput, MembershipEvent};

#[derive(Clone, Debug)]
pub(super) struct Outbox {
    pub(super) metadata: MetadataChain,
    pub(super) retries: RetryQueue<RetriedOpKind>,
    pub(super) in_flight: ChunkMap<BucketTicket, BucketOpKind>,
    pub(super) outputs: VecDeque<MembershipOutput>,
    /// The number of damaged objects that have been reported as replaced.
    pub(super) healed_objects: u64,
    /// The last id assigned to an operation, job, ping or takeover.
    last_number: u64,
}

impl Outbox {
    pub(super) fn new() -> Self {
        Self {
            metadata: MetadataChain::default(),
            retries: RetryQueue::new(),
            in_flight: ChunkMap::new(),
            outputs: VecDeque::new(),
            healed_objects: 0,
            last_number: 0,
        }
    }

    /// Notifies the broker that turns are committed, except for their fenced partitions.
    pub(super) fn confirmed(&mut self, turns: impl IntoIterator<Item = PendingTurn>) {
        for PendingTurn { id, fenced, .. } in turns {
            self.outputs.push_back(MembershipOutput::Event(MembershipEvent::Input(
                ClusterInput::Confirmed { id, fenced },
            )));
        }
    }

    pub(super) fn notify_broker(&mut self, event: MembershipEvent) {
        self.outputs.push_back(MembershipOutput::Event(event));
    }

    /// Reports to the broker which object holds these batches. Only a leader with a rack has followers.
    pub(super) fn notify_batch_locations(&mut self, locations: BatchLocations, view: &ClusterView) {
        if !locations.is_empty() && view.config.properties.rack.is_some() {
            self.notify_broker(MembershipEvent::BatchesLocated(locations));
        }
    }

    pub(super) const fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    pub(super) fn emit(&mut self, kind: BucketOpKind, op: BucketOp) {
        let ticket = BucketTicket(self.next_number());
        self.in_flight.insert(ticket, kind);
        self.outputs.push_back(MembershipOutput::Op(ticket, op));
    }

    /// Ignores the results of the operations in flight for this purpose. A failure detector that
    /// replaces another must not mistake them for the results of its own operations.
    pub(super) fn ignore_results(&mut self, is_stale: impl Fn(&BucketOpKind) -> bool) {
        self.in_flight.retain(|_, kind| !is_stale(kind));
    }
}
