//! State that only a clustered broker has.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;

use kacrab_protocol::KafkaString;
use verdict_collections::{ChunkMap, ChunkSet};

use super::metadata::MetadataProposal;
use crate::broker::message::Message;
use crate::broker::on_persisted::OnPersisted;
use crate::cluster::batch_locations::BatchLocation;
use crate::cluster::{
    BrokerEndpoint, ConfirmId, LeaderAssignment, NodeId, PartitionLeader, PeerRequestId,
    RemotePrefix, SharedChange, UploadedSegments,
};
use crate::outstanding::OutstandingWork;
use crate::store::TurnId;
use crate::txn::{MarkerToken, VerifyId};
use crate::types::{PartitionId, TopicPartition, TxnMarker};

/// A clustered broker's view of the cluster, and its pending cluster work.
#[derive(Clone, Debug, Default)]
pub(in crate::broker) struct BrokerClusterState {
    /// Whether metadata and logs are shared through a bucket.
    pub(super) is_in_bucket: bool,
    /// All live brokers; empty until the metadata has been received.
    pub(super) members: Vec<BrokerEndpoint>,
    /// The newest known leader of each partition.
    pub(super) leaders: ChunkMap<PartitionId, PartitionLeader>,
    /// The brokers to which operators have assigned each partition.
    pub(super) assigned: ChunkMap<PartitionId, Vec<NodeId>>,
    /// Brokers that cannot reach the other brokers.
    pub(super) isolated: Vec<NodeId>,
    /// The racks of the live brokers that have one.
    pub(super) racks: ChunkMap<NodeId, alloc::string::String>,
    /// For each partition that this broker leads, the locations of the batches after its remote
    /// segments, in offset order. Empty if the broker has no rack.
    pub(super) tails: ChunkMap<PartitionId, VecDeque<BatchLocation>>,
    pub(super) leader_loads: ChunkMap<PartitionId, LeaderLoad>,
    /// Loads that are waiting to start, and (next field) loads that are writing, with their sizes
    /// in bytes. Both may contain loads that have ended.
    pub(super) queued_loads: VecDeque<PartitionId>,
    pub(super) writing_loads: Vec<(PartitionId, u64)>,
    /// Changes of the open turn.
    pub(super) open_changes: Vec<SharedChange>,
    /// Changes of closed turns that are not yet persisted locally, oldest first.
    pub(super) closed_changes: VecDeque<(TurnId, Vec<SharedChange>)>,
    pub(super) unconfirmed: VecDeque<UnconfirmedTurn>,
    pub(super) next_confirm: u64,
    /// The newest turn that the transaction coordinator has proceeded past.
    pub(super) newest_pipelined: Option<ConfirmId>,
    /// Whether the backlog of writes to the bucket is over its limit.
    pub(super) is_backlogged: bool,
    /// Proposed metadata changes, oldest first.
    pub(super) proposals: Vec<MetadataProposal>,
    pub(super) next_proposal: u64,
    pub(super) peers: PeerRequests,
}

impl BrokerClusterState {
    pub(in crate::broker) fn turn_closed(&mut self, turn: TurnId) {
        let changes = core::mem::take(&mut self.open_changes);
        if !changes.is_empty() {
            self.closed_changes.push_back((turn, changes));
        }
    }

    /// Discards the changes of the failed turn `from` and all later turns, so that they are never
    /// submitted for confirmation.
    pub(in crate::broker) fn turns_failed(&mut self, from: TurnId) {
        self.open_changes.clear();
        self.closed_changes.retain(|(turn, _)| *turn < from);
    }

    pub(in crate::broker) fn unconfirmed_actions(&self) -> impl Iterator<Item = &OnPersisted> {
        self.unconfirmed.iter().flat_map(|turn| &turn.waiting)
    }

    /// Returns the actions that wait for the newest unconfirmed turn.
    pub(in crate::broker) fn newest_unconfirmed(&mut self) -> Option<&mut Vec<OnPersisted>> {
        self.unconfirmed.back_mut().map(|turn| &mut turn.waiting)
    }

    /// Returns whether the cluster metadata has been received.
    pub(in crate::broker) const fn has_metadata(&self) -> bool {
        !self.is_in_bucket || !self.members.is_empty()
    }

    pub(super) fn member(&self, id: NodeId) -> Option<&BrokerEndpoint> {
        self.members.iter().find(|member| member.id == id)
    }

    /// Returns whether this broker is loading a partition in order to lead it.
    pub(in crate::broker) fn is_loading(&self, id: PartitionId) -> bool {
        self.leader_loads.contains_key(&id)
    }

    pub(in crate::broker) fn count_outstanding(&self, work: &mut OutstandingWork) {
        work.add("partitions being loaded by their new leader", self.leader_loads.len());
        work.add("uncommitted turns", self.closed_changes.len() + self.unconfirmed.len());
        work.add("metadata proposals", self.proposals.len());
        work.add("inter-broker requests in flight", self.peers.requests.len());
        for (in_flight, waiting) in self.peers.channels.values() {
            work.add("inter-broker request slots in use", *in_flight);
            work.add("messages waiting for an inter-broker request slot", waiting.len());
        }
    }
}

/// A turn that is persisted locally but not yet confirmed.
#[derive(Clone, Debug)]
pub(super) struct UnconfirmedTurn {
    pub(super) id: ConfirmId,
    /// The changed partitions, with the epoch of the change.
    pub(super) changed: Vec<(PartitionId, i32)>,
    pub(super) waiting: Vec<OnPersisted>,
    /// The transactional ids whose changes in this turn the coordinator has already applied.
    pub(super) transactions: Vec<Arc<str>>,
    /// The fenced partitions, once the confirmation has arrived.
    pub(super) result: Option<Vec<PartitionId>>,
}

/// The log of a partition that this broker is about to lead, while it is written to the local
/// store.
#[derive(Clone, Debug)]
pub(super) struct LeaderLoad {
    pub(super) lead: LeaderAssignment,
    pub(super) remote_prefix: Option<RemotePrefix>,
    /// Remote segments that were uploaded during the load.
    pub(super) uploaded: Vec<UploadedSegments>,
    pub(super) step: LeaderLoadStep,
    /// Turns up to this one may contain writes of an earlier load. Until they complete, the local
    /// state of the partition is unknown and its first batch could be written twice.
    pub(super) after: Option<TurnId>,
}

impl LeaderLoad {
    pub(super) const fn is_writing(&self) -> bool {
        matches!(self.step, LeaderLoadStep::Creating | LeaderLoadStep::Writing(_))
    }
}

/// The progress of a log load for a new leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LeaderLoadStep {
    /// Waiting for the topic to exist, for the old log to be deleted, or for its files to be
    /// released.
    Clearing,
    /// The deletion of the old log is being persisted.
    Deleting,
    /// The creation of the log is being persisted. The remote segments are attached next.
    Creating,
    /// The batches before this index have been appended, and the last of their turns is being
    /// persisted.
    Writing(usize),
    /// A turn failed. A timer restarts the load.
    Failed,
}

/// In-flight inter-broker requests.
#[derive(Clone, Debug, Default)]
pub(super) struct PeerRequests {
    pub(super) requests: ChunkMap<PeerRequestId, PeerRequest>,
    /// The number of in-flight requests on each channel, and the messages that wait for a free
    /// slot.
    pub(super) channels: ChunkMap<PeerChannel, (usize, Vec<Message>)>,
    pub(super) next: u64,
    /// Brokers that do not support WriteTxnMarkers v2. An entry is removed when the connection is
    /// lost.
    pub(super) without_markers_v2: ChunkSet<NodeId>,
}

/// The contents of an in-flight inter-broker request.
#[derive(Clone, Debug)]
pub(super) enum PeerRequest {
    Markers { to: NodeId, markers: Vec<PeerMarker> },
    Verifications { to: NodeId, ids: Vec<(VerifyId, KafkaString)> },
    Call { to: NodeId, id: crate::io::RequestId },
    Follower { to: NodeId, id: crate::io::RequestId },
}

impl PeerRequest {
    pub(super) const fn channel(&self) -> PeerChannel {
        match self {
            Self::Markers { to, .. } => (*to, ChannelKind::Markers),
            Self::Verifications { to, .. } => (*to, ChannelKind::Verifications),
            Self::Call { to, .. } => (*to, ChannelKind::Calls),
            Self::Follower { to, .. } => (*to, ChannelKind::Follower),
        }
    }
}

/// A destination broker and a kind of requests.
pub(super) type PeerChannel = (NodeId, ChannelKind);

/// Each kind has its own channel. For example, verifications may wait for markers and so must not
/// block them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ChannelKind {
    Verifications,
    Markers,
    Calls,
    /// The API layer limits these requests itself.
    Follower,
}

/// A marker for a partition that another broker leads.
#[derive(Clone, Debug)]
pub(super) struct PeerMarker {
    pub(super) token: MarkerToken,
    pub(super) to: TopicPartition,
    pub(super) marker: TxnMarker,
}
