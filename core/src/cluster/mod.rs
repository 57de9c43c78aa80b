//! What a node of a cluster and the world around it tell each other (docs/decisions/0015).
//!
//! A *member* ([`Node::member`](crate::node::Node::member)) leads what it is told to lead. Who leads
//! what, and the records that are committed, are kept outside: by a store that takes an append only
//! from the newest leader. A node that is no member knows nothing of this; it leads everything.
//!
//! A node [in a bucket](crate::node::Node::in_bucket) brings that store along:
//!
//! | room | holds |
//! |---|---|
//! | [`chain`] | the journal of a member's life, and its seal |
//! | [`logs`] | checkpoints, the objects of a log, takeovers |
//! | [`metadata`] | who is there and who leads what |
//! | [`membership`] | all of these as one machine |
//! | [`moving`] | a data directory into a bucket, and out again |

mod bucket;
mod chain;
mod errands;
pub mod fuzz;
pub(crate) mod greeting;
mod keys;
mod logs;
mod membership;
mod metadata;
pub mod moving;
mod observer;
mod told;

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

pub use self::bucket::{BucketOp, BucketOutcome, BucketResult, BucketSilent, BucketTicket};
pub(crate) use self::logs::known::Known;
pub(crate) use self::membership::{Membership, MembershipConfig, NodeState, Said};
pub use self::observer::Observer;
pub(crate) use self::told::{Earlier, ProposalId, Stored, Told};

use crate::batch::StoredBatch;
use crate::time::Timestamp;
use crate::types::{Offset, PartitionId, ProducerId, TopicId, TopicName};
use crate::wire::Response;

/// One life of a member, from its start to its end: the number of the metadata that announced it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Life(pub u64);

/// How long to wait after failures that follow each other.
#[derive(Clone, Copy, Debug, Default)]
struct Pause {
    failures: u32,
}

impl Pause {
    const FIRST_MS: u64 = 10;
    const DOUBLED_MAX: u32 = 6;

    /// When to try again after one more failure.
    fn next(&mut self, now: Timestamp) -> Timestamp {
        let ms = Self::FIRST_MS << self.failures.min(Self::DOUBLED_MAX);
        self.failures += 1;
        now.after_ms(ms)
    }
}

/// `node.id` of a member.
pub type NodeId = i32;

/// Where clients and other members find a member.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Member {
    /// Its `node.id`.
    pub id: NodeId,
    /// Its advertised host.
    pub host: String,
    /// Its advertised port.
    pub port: i32,
}

/// Where a member over a bucket is found, by each of its listeners.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Contact {
    /// Its `node.id`.
    pub id: NodeId,
    /// The host of its first listener.
    pub host: String,
    /// The port of that.
    pub port: i32,
    /// All its advertised listeners, as `advertised.listeners` has them.
    pub listeners: String,
}

impl From<&Contact> for Member {
    fn from(contact: &Contact) -> Self {
        Self { id: contact.id, host: contact.host.clone(), port: contact.port }
    }
}

/// How far the bucket is behind a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lag {
    /// Bytes of changes that are not committed.
    pub bytes: u64,
    /// How long the oldest of them has waited.
    pub ms: u64,
    /// Bytes of its journal that no checkpoint has begun to cover.
    pub tail_bytes: u64,
}

/// Who leads a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Leader {
    /// The leader.
    pub node: NodeId,
    /// Its epoch; every change of leader, also to the same node, has a higher one. For a partition
    /// of `__transaction_state` it is the coordinator epoch.
    pub epoch: i32,
}

/// A topic, and who leads its partitions.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PlacedTopic {
    /// Its name.
    pub name: TopicName,
    /// Its id.
    pub id: TopicId,
    /// Its own settings.
    pub configs: Vec<(String, String)>,
    /// The leaders of partitions `0..`.
    pub leaders: Vec<Leader>,
}

/// Who is there and who leads what, as of some time. Older news of a partition (by its epoch) are
/// ignored, so these may arrive in any order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Placement {
    /// All members.
    pub members: Vec<Member>,
    /// All topics.
    pub topics: Vec<PlacedTopic>,
}

/// A partition that this node leads from now on, with everything that was committed of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lead {
    /// The partition.
    pub partition: PartitionId,
    /// The epoch of this leadership.
    pub epoch: i32,
    /// First readable offset.
    pub log_start: Offset,
    /// Every committed batch, in order.
    pub batches: Vec<StoredBatch>,
}

/// A change of a partition that is on this node's disk and wants to be committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharedChange {
    /// The partition.
    pub partition: PartitionId,
    /// The epoch of the leadership that made the change.
    pub epoch: i32,
    /// What changed.
    pub what: Change,
}

/// What changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// A batch was appended.
    Append(StoredBatch),
    /// The first readable offset moved up.
    LogStart(Offset),
}

/// The changes of one turn, numbered by the node, ascending; answered in that order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConfirmId(pub u64);

/// A request to another member, numbered by the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PeerRequestId(pub u64);

/// Why a request to another member has no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum PeerError {
    /// The connection was lost, or `request.timeout.ms` passed. The request may have been
    /// applied, or may still arrive.
    #[error("no answer")]
    Disconnected,
    /// The member does not know this version of the request; nothing was applied.
    #[error("the version is not supported")]
    UnsupportedVersion,
}

/// What only a member is told.
#[derive(Clone, Debug)]
pub enum ClusterInput {
    /// Who leads what.
    Placement(Arc<Placement>),
    /// This node leads a partition.
    Lead(Lead),
    /// What [`ClusterOutput::Confirm`] asked for is committed, but for the changes of these
    /// partitions: somebody else leads them now.
    Confirmed {
        /// What was asked for.
        id: ConfirmId,
        /// Partitions whose changes were refused.
        fenced: Vec<PartitionId>,
    },
    /// The end of a [`ClusterOutput::Request`]; exactly one for each.
    Answer {
        /// The request.
        id: PeerRequestId,
        /// Its answer.
        result: Result<Response, PeerError>,
    },
    /// The end of a [`ClusterOutput::Bucket`]; exactly one for each.
    Bucket {
        /// The operation.
        ticket: BucketTicket,
        /// How it ended.
        result: BucketResult,
    },
    /// Producer ids for this node alone.
    ProducerIds {
        /// The first.
        first: ProducerId,
        /// How many; 0 when there are none to be had now.
        count: i64,
    },
}

/// What only a member asks for.
#[derive(Clone, Debug)]
pub enum ClusterOutput {
    /// Commit what one turn changed; [`ClusterInput::Confirmed`] answers. Nothing that depends on
    /// it leaves the node before.
    Confirm {
        /// Comes back with the answer.
        id: ConfirmId,
        /// The changes, in order; of one partition always at one epoch.
        changes: Vec<SharedChange>,
    },
    /// Perform an operation on the bucket; [`ClusterInput::Bucket`] ends it.
    Bucket {
        /// Comes back with the result.
        ticket: BucketTicket,
        /// What to do.
        op: BucketOp,
    },
    /// Send a request to another member; [`ClusterInput::Answer`] ends it.
    Request {
        /// Comes back with the answer.
        id: PeerRequestId,
        /// Whom to.
        to: NodeId,
        /// The request's version.
        version: i16,
        /// The request.
        request: alloc::boxed::Box<crate::wire::Request>,
    },
    /// The node cannot lead a partition any more (its disk takes no changes until a restart):
    /// somebody, maybe this node again, is to lead it at a higher epoch.
    Resigned {
        /// The partition.
        partition: PartitionId,
        /// The epoch of the leadership that ends.
        epoch: i32,
    },
    /// A block of producer ids is wanted; [`ClusterInput::ProducerIds`] answers.
    WantProducerIds,
}
