//! The inputs and outputs of a clustered node (docs/decisions/0015).
//!
//! A *clustered* node ([`Node::member`](crate::node::Node::member)) leads the partitions that are
//! assigned to it. Leadership and committed records are kept in a shared store that accepts appends
//! only from the newest leader. A standalone node uses none of this and leads every partition.
//!
//! A [bucket-backed](crate::node::Node::in_bucket) node implements that store itself:
//!
//! | module | contents |
//! |---|---|
//! | [`chain`] | the journal of a broker incarnation, and its seal |
//! | [`logs`] | checkpoints, remote segments, takeovers |
//! | [`metadata`] | live brokers and partition leaders |
//! | [`membership`] | the state machine that combines these |
//! | [`maintenance`] | the check and the repair of a bucket |
//! | [`migration`] | migration of a data directory into and out of a bucket |

mod bad_reads;
pub(crate) mod batch_locations;
mod bucket;
mod bucket_queue;
pub(crate) mod chain;
mod confirmed_read;
pub(crate) mod follower_protocol;
pub mod fuzz;
pub(crate) mod keys;
pub(crate) mod logs;
pub mod maintenance;
mod membership;
mod membership_event;
pub(crate) mod metadata;
pub mod migration;
mod observer;
pub(crate) mod peer_identity;
pub(crate) mod peer_ping;
pub(crate) mod peer_protocol;
mod retry_queue;
#[cfg(test)]
pub(crate) mod testing;

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

pub(crate) use self::bucket::resolve_rejected_put;
pub use self::bucket::{
    BucketOp, BucketOutcome, BucketResult, BucketTicket, UnknownOutcome, create_object,
};
pub use self::bucket_queue::{BucketAction, BucketQueue, ObjectVersion, RequestCause};
pub use self::keys::PROBES;
#[doc(hidden)]
pub use self::keys::RETIRED_KEY;
pub(crate) use self::logs::log_state::LogStateSnapshot;
pub use self::membership::probe::{ConditionalPutProbe, ProbeResult};
#[doc(hidden)]
pub use self::membership::roster::{Departure, KnownBroker};
pub(crate) use self::membership::{BrokerView, Membership, MembershipConfig, MembershipOutput};
pub(crate) use self::membership_event::{
    DepartedBroker, MembershipEvent, ProposalId, RemotePrefix, UploadedSegments,
};
pub(crate) use self::metadata::balance::LeaderRacks;
pub use self::observer::MetadataObserver;
#[doc(hidden)]
pub use self::peer_ping::is_handshake;
use crate::batch::StoredBatch;
use crate::time::Timestamp;
use crate::types::{Offset, PartitionId, ProducerId, TopicId, TopicName};
use crate::wire::Response;

/// A partition and a leader epoch, ordered by partition and then by epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Leadership {
    /// The partition.
    pub(crate) partition: PartitionId,
    /// The leader epoch.
    pub(crate) epoch: i32,
}

impl Leadership {
    /// Pairs a partition with a leader epoch.
    pub(crate) const fn new(partition: PartitionId, epoch: i32) -> Self {
        Self { partition, epoch }
    }
}

/// One incarnation of a broker, from joining the cluster until it leaves or is sealed. The value is
/// the number of the metadata object in which it joined.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Incarnation(pub u64);

impl Incarnation {
    /// The bit that marks the incarnation of an upload. No metadata object number has it.
    const SYNTHETIC: u64 = 1 << 62;

    /// Returns whether the incarnation holds uploaded logs and never was a broker.
    const fn is_synthetic(self) -> bool {
        self.0 & Self::SYNTHETIC != 0
    }
}

/// Exponential backoff after consecutive failures.
#[derive(Clone, Copy, Debug, Default)]
struct Backoff {
    failures: u32,
}

impl Backoff {
    const FIRST_MS: u64 = 10;
    const DOUBLINGS_MAX: u32 = 6;

    /// Records a failure and returns the time of the next attempt.
    fn next(&mut self, now: Timestamp) -> Timestamp {
        let ms = Self::FIRST_MS << self.failures.min(Self::DOUBLINGS_MAX);
        self.failures += 1;
        now.after_ms(ms)
    }
}

/// The `node.id` of a broker.
pub type NodeId = i32;

/// Returns a pseudorandom rank of a broker for a partition, which is the same on all brokers.
pub(crate) const fn placement_hash(id: PartitionId, node: NodeId) -> u64 {
    let topic = (id.topic_id.0 >> 64) as u64 ^ id.topic_id.0 as u64;
    let pair = ((id.partition.cast_unsigned() as u64) << 32) | node.cast_unsigned() as u64;
    // The finalizer of SplitMix64.
    let mut hash = topic.wrapping_add(pair.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    hash = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    hash = (hash ^ (hash >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    hash ^ (hash >> 31)
}

/// The address at which clients and other brokers reach a broker.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct BrokerEndpoint {
    /// The broker's `node.id`.
    pub id: NodeId,
    /// The advertised host.
    pub host: String,
    /// The advertised port.
    pub port: i32,
}

/// The advertised endpoints of a bucket-backed broker.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct BrokerRegistration {
    /// The broker's `node.id`.
    pub id: NodeId,
    /// The host of the first listener.
    pub host: String,
    /// The port of the first listener.
    pub port: i32,
    /// All advertised listeners, in the format of `advertised.listeners`.
    pub listeners: String,
}

impl From<&BrokerRegistration> for BrokerEndpoint {
    fn from(registration: &BrokerRegistration) -> Self {
        Self { id: registration.id, host: registration.host.clone(), port: registration.port }
    }
}

/// The lag of the bucket behind a broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BucketLag {
    /// The size of the uncommitted changes, in bytes.
    pub bytes: u64,
    /// The age of the oldest uncommitted change, in ms.
    pub ms: u64,
    /// The bytes written to the journal since the last checkpoint began.
    pub tail_bytes: u64,
}

/// The leader of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct PartitionLeader {
    /// The leader's node id.
    pub node: NodeId,
    /// The leader epoch. It increases with every leader change, even to the same node. For a
    /// partition of `__transaction_state` it is also the coordinator epoch.
    pub epoch: i32,
}

/// A topic and the leaders of its partitions.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PlacedTopic {
    /// The topic name.
    pub name: TopicName,
    /// The topic id.
    pub id: TopicId,
    /// The topic-level config overrides.
    pub configs: Vec<(String, String)>,
    /// The leaders, indexed by partition.
    pub leaders: Vec<PartitionLeader>,
}

/// A snapshot of the live brokers and partition leaders. A leader with a stale epoch is ignored, so
/// snapshots may arrive in any order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ClusterPlacement {
    /// All live brokers.
    pub members: Vec<BrokerEndpoint>,
    /// All topics.
    pub topics: Vec<PlacedTopic>,
}

/// The assignment of a partition's leadership to this node, with the committed log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderAssignment {
    /// The partition.
    pub partition: PartitionId,
    /// The leader epoch.
    pub epoch: i32,
    /// The log start offset.
    pub log_start: Offset,
    /// Every committed batch, in order.
    pub batches: Vec<StoredBatch>,
}

/// A change to a partition that is on the local disk and has yet to be committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharedChange {
    /// The partition.
    pub partition: PartitionId,
    /// The leader epoch at which the change was made.
    pub epoch: i32,
    /// The change.
    pub what: LogChange,
}

/// A change to a partition's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogChange {
    /// A batch was appended.
    Append(StoredBatch),
    /// The log start offset advanced.
    LogStart(Offset),
}

/// Identifies the changes of one turn. The node assigns ascending ids and expects confirmations in
/// the same order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConfirmId(pub u64);

/// The id of an inter-broker request, assigned by the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PeerRequestId(pub u64);

/// The reason why an inter-broker request got no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum PeerError {
    /// The connection was lost, or `request.timeout.ms` passed. The request may have been
    /// applied, or may still arrive.
    #[error("no response from the other broker: the connection was lost or the request timed out")]
    Disconnected,
    /// A new connection was refused, or closed before any response. Nothing was applied.
    #[error("the other broker refused the connection")]
    Refused,
    /// The broker does not support this request version. Nothing was applied.
    #[error("unsupported request version")]
    UnsupportedVersion,
}

/// An input that only a clustered node receives.
#[derive(Clone, Debug)]
pub enum ClusterInput {
    /// The current brokers and partition leaders.
    Placement(Arc<ClusterPlacement>),
    /// This node becomes the leader of a partition.
    Lead(LeaderAssignment),
    /// The changes of a [`ClusterOutput::Confirm`] are committed, except those of the `fenced`
    /// partitions, which now have another leader.
    Confirmed {
        /// The id from the confirmation request.
        id: ConfirmId,
        /// The partitions whose changes were rejected.
        fenced: Vec<PartitionId>,
    },
    /// The completion of a [`ClusterOutput::Request`]. Each request completes exactly once.
    Answer {
        /// The request id.
        id: PeerRequestId,
        /// The response, or the reason why there is none.
        result: Result<Response, PeerError>,
    },
    /// The completion of a [`ClusterOutput::Bucket`]. Each operation completes exactly once.
    Bucket {
        /// The ticket of the operation.
        ticket: BucketTicket,
        /// The result of the operation.
        result: BucketResult,
    },
    /// A block of producer ids reserved for this node.
    ProducerIds {
        /// The first id of the block.
        first: ProducerId,
        /// The number of ids; 0 if none are available now.
        count: i64,
    },
}

/// An output that only a clustered node produces.
#[derive(Clone, Debug)]
pub enum ClusterOutput {
    /// Commit the changes of one turn, and complete with [`ClusterInput::Confirmed`]. Nothing that
    /// depends on the changes leaves the node until then.
    Confirm {
        /// The id to return with the confirmation.
        id: ConfirmId,
        /// The changes, in order. All changes to one partition have the same epoch.
        changes: Vec<SharedChange>,
    },
    /// Perform a bucket operation, and complete with [`ClusterInput::Bucket`].
    Bucket {
        /// The ticket to return with the result.
        ticket: BucketTicket,
        /// The operation.
        op: BucketOp,
    },
    /// Send a request to another broker, and complete with [`ClusterInput::Answer`]. Its client id is
    /// [`NodeView::inter_broker_client_id`](crate::node::NodeView::inter_broker_client_id).
    Request {
        /// The id to return with the response.
        id: PeerRequestId,
        /// The destination broker.
        to: NodeId,
        /// The request's version.
        version: i16,
        /// The request.
        request: alloc::boxed::Box<crate::wire::Request>,
    },
    /// The node can no longer lead a partition, because its disk accepts no writes until a restart.
    /// A new leader, possibly the same node, must be chosen at a higher epoch.
    Resigned {
        /// The partition.
        partition: PartitionId,
        /// The leader epoch that ends.
        epoch: i32,
    },
    /// Allocate a block of producer ids, and complete with [`ClusterInput::ProducerIds`].
    WantProducerIds,
}
