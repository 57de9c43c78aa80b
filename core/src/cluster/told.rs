//! What a node in a bucket hears from its own part in the cluster, and no driver can say.

use alloc::vec::Vec;

use bytes::Bytes;

use super::{ClusterInput, ConfirmId, Known, Lead, Leader, Member, NodeId};
use crate::file::Elsewhere;
use crate::partition::AbortedTxn;
use crate::types::{Offset, PartitionId};

/// A change of the metadata that a node asks for, numbered by the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ProposalId(pub(crate) u64);

/// What of a log is not given to its leader, but left where it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Earlier {
    /// The files that it is in, ascending.
    pub(crate) segments: Vec<Elsewhere>,
    /// The offset behind them.
    pub(crate) end: Offset,
    /// Below this offset compaction may have left holes.
    pub(crate) holes_end: Offset,
    /// What is known of them without reading them.
    pub(crate) known: Known,
}

/// New objects of a log, in place of those that have the same offsets.
#[derive(Clone, Debug)]
pub(crate) struct Stored {
    /// The partition, and the epoch of its leadership.
    pub(crate) of: (PartitionId, i32),
    pub(crate) segments: Vec<Elsewhere>,
    /// The offset behind them.
    pub(crate) end: Offset,
    /// If they were compacted: of the aborted transactions whose markers were there, these are left.
    pub(crate) aborted: Option<Vec<AbortedTxn>>,
}

/// News for the node.
#[derive(Clone, Debug)]
pub(crate) enum Told {
    /// What any member is told.
    Input(ClusterInput),
    /// Records of the metadata that all members share, in the order in which all of them get them.
    Metadata {
        /// The offset of the first.
        offset: Offset,
        records: Vec<Bytes>,
        /// What they were asked for by, if that was this node.
        proposal: Option<ProposalId>,
    },
    /// A change of the metadata came to nothing: somebody else changed the same meanwhile.
    Refused(ProposalId),
    /// Who is there, and the leaders of some partitions. The first says that the node may serve.
    Leaders { members: Vec<Member>, leaders: Vec<(PartitionId, Leader)> },
    /// This node leads a partition, whose first batches may stay where they are.
    Lead(Lead, Option<Earlier>),
    /// Logs that it leads have new objects.
    Stored(Vec<Stored>),
    /// Somebody else may lead these from now on; who does is not known yet.
    Lose(Vec<PartitionId>),
    /// The same of all that it leads: its life is over.
    Fell,
    /// All changes of a turn have their place in the journal, so whatever the node changes from here on
    /// is committed only if they are. Its transaction coordinator may go ahead as if they were, as long
    /// as nobody outside hears of it.
    InLine(ConfirmId),
    /// An operator wants a partition led by the first of these that is there; by anybody, if by none.
    Assigned(PartitionId, Vec<NodeId>),
    /// These members do not reach the others, and lead nothing meanwhile.
    Aside(Vec<NodeId>),
}
