//! Events that a bucket-backed broker receives from its membership state machine. A driver cannot
//! send these.

use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::ChunkMap;

use super::{
    BrokerEndpoint, BrokerRegistration, ClusterInput, ConfirmId, LeaderAssignment,
    LogStateSnapshot, NodeId, PartitionLeader,
};
use crate::cluster::Leadership;
use crate::damage::Damage;
use crate::metadata::LogRecord;
use crate::partition::AbortedTxn;
use crate::time::Timestamp;
use crate::types::{Offset, PartitionId, TopicPartition};
use verdict_io::RemoteFile;

/// The id of a proposed metadata change, assigned by the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ProposalId(pub(crate) u64);

/// The prefix of a log that stays in remote segments instead of being copied to a new leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RemotePrefix {
    /// The remote segments, in offset order.
    pub(crate) segments: Vec<RemoteFile>,
    /// The offset after the last segment.
    pub(crate) end: Offset,
    /// The offset below which compaction may have left gaps.
    pub(crate) holes_end: Offset,
    /// The log state as of `end`.
    pub(crate) log_state: LogStateSnapshot,
}

/// New remote segments of a log. They replace any segments with the same offsets.
#[derive(Clone, Debug)]
pub(crate) struct UploadedSegments {
    /// The partition and its leader epoch.
    pub(crate) leadership: Leadership,
    pub(crate) segments: Vec<RemoteFile>,
    /// The offset after the last segment.
    pub(crate) end: Offset,
    /// If the segments result from compaction, the remaining aborted transactions whose markers are
    /// in their range.
    pub(crate) aborted: Option<Vec<AbortedTxn>>,
}

/// A broker that has crashed. librdkafka hangs if a coordinator in its cache disappears from
/// Metadata responses (confluentinc/librdkafka#5511), so those to that client still list it.
#[derive(Clone, Debug)]
pub(crate) struct DepartedBroker {
    pub(crate) registration: BrokerRegistration,
    pub(crate) at: Timestamp,
}

impl DepartedBroker {
    /// Longer than a busy producer needs to look up the coordinator again after a takeover
    /// (`reconnect.backoff.max.ms`).
    const BUSY_PRODUCER_MS: u64 = 20_000;

    /// Sets the port to 0, on which nothing can listen, for a broker that may still be serving the original of
    /// a copied bucket. It may just as well have crashed, so its id must stay listed.
    pub(crate) fn make_unreachable(&mut self) {
        self.registration.port = 0;
        self.registration.listeners.clear();
    }

    /// Returns whether a Metadata response lists the broker. A longer time would stall admin clients,
    /// which send some requests to every broker.
    pub(crate) fn is_listed(&self, now: Timestamp) -> bool {
        now.ms_since(self.at) < Self::BUSY_PRODUCER_MS
    }

    pub(crate) fn has_address(&self) -> bool {
        self.registration.port != 0
    }

    /// Returns whether a broker has its id or one of its addresses. librdkafka takes two ids with one address
    /// for one broker.
    pub(crate) fn is_replaced_by(&self, live: &BrokerRegistration) -> bool {
        let own = &self.registration;
        let is_taken =
            |listener| live.listeners.split_terminator(',').any(|other| other == listener);
        own.id == live.id
            || (&own.host, own.port) == (&live.host, live.port)
            || own.listeners.split_terminator(',').any(is_taken)
    }
}

/// An event from the membership state machine to the broker.
#[derive(Clone, Debug)]
pub(crate) enum MembershipEvent {
    /// An input that any clustered broker can receive.
    Input(ClusterInput),
    /// Committed metadata records. All brokers receive them in the same order.
    Metadata {
        /// The offset of the first record.
        offset: Offset,
        records: Vec<Bytes>,
        /// The proposal that produced the records, if this broker made it.
        proposal: Option<ProposalId>,
    },
    /// The metadata records of a snapshot, which precede all other records.
    MetadataSnapshot(Vec<LogRecord>),
    /// A proposal was rejected because another broker made a conflicting change first.
    ProposalRejected(ProposalId),
    /// The live brokers, and the leaders of some partitions. The first such event allows the broker
    /// to serve.
    Leaders { members: Vec<BrokerEndpoint>, leaders: Vec<(PartitionId, PartitionLeader)> },
    /// This broker becomes the leader of a partition. A prefix of the log may stay in remote
    /// segments.
    BecomeLeader(LeaderAssignment, Option<RemotePrefix>),
    /// Logs that this broker leads have new remote segments.
    SegmentsUploaded(Vec<UploadedSegments>),
    /// These partitions may now have another leader, which is not yet known.
    LeadershipLost(Vec<PartitionId>),
    /// This incarnation has ended, so the broker loses all partitions that it leads.
    Sealed,
    /// Downloaded blocks take this many bytes of the cache on disk.
    DownloadCacheResized(u64),
    /// All changes of a turn are sequenced in the journal, so later changes can commit only if
    /// these do. The transaction coordinator may proceed as if they were committed, provided that
    /// nothing leaves the broker.
    TurnSequenced(ConfirmId),
    /// An operator assigned a partition to these brokers. The first live one should lead it; if
    /// none is live, any broker may.
    Assigned(PartitionId, Vec<NodeId>),
    /// These brokers have a fault, and should lead no partitions.
    Isolated(Vec<NodeId>),
    /// The requests in flight to this broker will probably get no response.
    ConnectionsReset(NodeId),
    /// The brokers that have crashed recently.
    Departed(Vec<DepartedBroker>),
    /// An incarnation of this broker has ended, possibly long before this broker started.
    Ended(NodeId),
    /// The racks of the live brokers that have one.
    Racks(ChunkMap<NodeId, alloc::string::String>),
    /// These batches are in a journal object or a checkpoint, which replaces their earlier
    /// locations. A journal object may not be committed yet.
    BatchesLocated(super::batch_locations::BatchLocations),
    /// An object in the bucket is corrupt or missing.
    Damage(Damage),
    /// The remote segment with this base offset could not be copied, because it is corrupt.
    SegmentCorrupt(PartitionId, Offset),
    /// A partition that was offline because of damage is readable again, or has another leader.
    NoLongerOffline(TopicPartition),
}
