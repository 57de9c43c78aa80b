//! What a member of a cluster knows beyond a sole node.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;

use kacrab_protocol::KafkaString;

use super::metadata::Proposal;
use crate::broker::after_turn::AfterTurn;
use crate::broker::message::Message;
use crate::cluster::{
    ConfirmId, Earlier, Lead, Leader, Member, NodeId, PeerRequestId, SharedChange, Stored,
};
use crate::store::TurnId;
use crate::txn::{MarkerToken, VerifyId};
use crate::types::{Marker, PartitionId, TopicPartition};

/// A member's knowledge of the others, and of its own part.
#[derive(Clone, Debug, Default)]
pub(in crate::broker) struct Cluster {
    /// Whether it shares metadata and logs with the others in a bucket.
    pub(super) is_in_bucket: bool,
    /// Everybody who is there; empty until the metadata are.
    pub(super) members: Vec<Member>,
    /// The newest leader known of each partition.
    pub(super) leaders: BTreeMap<PartitionId, Leader>,
    /// The nodes that operators want partitions on.
    pub(super) assigned: BTreeMap<PartitionId, Vec<NodeId>>,
    /// Members that do not reach the others.
    pub(super) aside: Vec<NodeId>,
    pub(super) imports: BTreeMap<PartitionId, Import>,
    /// Imports that wait for their turn, and those that write, with their bytes. Both may name some
    /// that are over.
    pub(super) to_import: VecDeque<PartitionId>,
    pub(super) importing: Vec<(PartitionId, u64)>,
    /// Changes of the open turn.
    pub(super) open_changes: Vec<SharedChange>,
    /// Changes of closed turns that are not persisted here yet, oldest first.
    pub(super) closed_changes: VecDeque<(TurnId, Vec<SharedChange>)>,
    pub(super) unconfirmed: VecDeque<Unconfirmed>,
    pub(super) next_confirm: u64,
    /// The newest turn that the transaction coordinator has gone ahead of.
    pub(super) ahead_of: Option<ConfirmId>,
    /// Too much waits for the bucket.
    pub(super) is_behind: bool,
    /// Changes of the metadata that were asked for, oldest first.
    pub(super) proposals: Vec<Proposal>,
    pub(super) next_proposal: u64,
    pub(super) peers: Peers,
}

impl Cluster {
    pub(in crate::broker) fn turn_closed(&mut self, turn: TurnId) {
        let changes = core::mem::take(&mut self.open_changes);
        if !changes.is_empty() {
            self.closed_changes.push_back((turn, changes));
        }
    }

    /// Turns from this one on are not on disk: nobody is asked to confirm them.
    pub(in crate::broker) fn turns_failed(&mut self, from: TurnId) {
        self.open_changes.clear();
        self.closed_changes.retain(|(turn, _)| *turn < from);
    }

    /// What waits for the newest turn that is not confirmed.
    pub(in crate::broker) fn newest_unconfirmed(&mut self) -> Option<&mut Vec<AfterTurn>> {
        self.unconfirmed.back_mut().map(|turn| &mut turn.waiting)
    }

    /// Whether the metadata are there.
    pub(in crate::broker) const fn has_metadata(&self) -> bool {
        !self.is_in_bucket || !self.members.is_empty()
    }

    pub(super) fn member(&self, id: NodeId) -> Option<&Member> {
        self.members.iter().find(|member| member.id == id)
    }
}

/// A turn that is persisted here and not confirmed.
#[derive(Clone, Debug)]
pub(super) struct Unconfirmed {
    pub(super) id: ConfirmId,
    /// The changed partitions, with the epoch of the change.
    pub(super) changed: Vec<(PartitionId, i32)>,
    pub(super) waiting: Vec<AfterTurn>,
    /// The transactional ids whose changes the coordinator has gone ahead of.
    pub(super) transactions: Vec<Arc<str>>,
    /// The refused partitions, once the answer is there.
    pub(super) answer: Option<Vec<PartitionId>>,
}

/// A log that is to be led here.
#[derive(Clone, Debug)]
pub(super) struct Import {
    pub(super) lead: Lead,
    pub(super) earlier: Option<Earlier>,
    /// What went to the bucket meanwhile.
    pub(super) stored: Vec<Stored>,
    pub(super) step: ImportStep,
    /// Turns up to this one may hold what an earlier import wrote: until they are decided nobody
    /// knows what this node's disk has of the partition, and its first batch could be there twice.
    pub(super) after: Option<TurnId>,
}

impl Import {
    pub(super) const fn is_writing(&self) -> bool {
        matches!(self.step, ImportStep::Creating | ImportStep::Writing(_))
    }
}

/// How far an import is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ImportStep {
    /// Waits for its topic, for the old log to be deleted, or for its files to be free.
    Clearing,
    /// The deletion of the old log is being persisted.
    Deleting,
    /// The creation of the log is being persisted; then it is given what is elsewhere.
    Creating,
    /// Batches below this are in turns; the last of these is being persisted.
    Writing(usize),
    /// A turn failed; a timer tries again from the start.
    Failed,
}

/// Requests to other members that are under way.
#[derive(Clone, Debug, Default)]
pub(super) struct Peers {
    pub(super) requests: BTreeMap<PeerRequestId, PeerRequest>,
    /// How many of them each way has, and what waits until it has fewer.
    pub(super) ways: BTreeMap<Way, (usize, Vec<Message>)>,
    pub(super) next: u64,
    /// Members that do not know WriteTxnMarkers v2, as long as the connection lasts.
    pub(super) without_markers_v2: BTreeSet<NodeId>,
}

/// What a request to another member is for.
#[derive(Clone, Debug)]
pub(super) enum PeerRequest {
    Markers { to: NodeId, markers: Vec<PeerMarker> },
    Verifications { to: NodeId, ids: Vec<(VerifyId, KafkaString)> },
}

impl PeerRequest {
    pub(super) const fn way(&self) -> Way {
        match self {
            Self::Markers { to, .. } => (*to, true),
            Self::Verifications { to, .. } => (*to, false),
        }
    }
}

/// A member, and whether it is markers that go there. Verifications may wait for markers, so they must
/// not stand in their way.
pub(super) type Way = (NodeId, bool);

/// A marker for another member's partition.
#[derive(Clone, Debug)]
pub(super) struct PeerMarker {
    pub(super) token: MarkerToken,
    pub(super) to: TopicPartition,
    pub(super) marker: Marker,
}
