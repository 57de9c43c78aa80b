//! Tags that identify the purpose of each in-flight bucket operation.

use alloc::string::String;

use bytes::Bytes;

use crate::cluster::keys::SharedObjectId;
use crate::cluster::logs::block_cache::BlockId;
use crate::cluster::logs::{repack, rewrite, takeover};
use crate::cluster::{Incarnation, Leadership};

/// The purpose of a bucket operation.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum BucketOpKind {
    Probe,
    DeleteProbe(String),
    Predecessor,
    Seal,
    Metadata,
    Journal(Incarnation, u64),
    FailureDetector(Incarnation),
    /// The failure detector of a broker that has not responded to the check of the journal bucket.
    AskedBroker(Incarnation),
    /// The failure detector of a member that cannot read the newest bucket format.
    OlderMember(Incarnation),
    /// One attempt of the retried operation with this id.
    RetriedOpKind(u64),
}

/// The purpose of an operation that is retried until its outcome is known.
#[derive(Clone, Debug)]
pub(super) enum RetriedOpKind {
    ListProbes,
    /// An operation of the current stage of reading the metadata at startup.
    Prefetch(u64),
    /// A read that looks for evidence that the metadata object with this number has existed.
    ProbePastEnd(u64),
    /// A read of the copy of this metadata object.
    CheckCopy(u64, Bytes),
    /// A read of the metadata object in which the previous incarnation joined.
    ReadPredecessor,
    /// A read of the metadata object in which this incarnation of another broker joined.
    ReadShortLease(Incarnation),
    ReadRetirementMarker(u64),
    JournalCheck(CheckOpKind),
    WriteCopy,
    WriteSnapshot,
    /// A LIST that finds the snapshots to delete.
    ListSnapshots,
    DeleteSnapshot,
    Read(BlockId),
    Gc(String),
    Takeover(u64, takeover::TakeoverOpKind),
    ReadHandover(SharedObjectId),
    WriteHandover(SharedObjectId),
    Checkpoint,
    /// The read with this id, which verifies an object that this broker has written.
    Verify(u64),
    Rewrite(Leadership, rewrite::RewriteOpKind),
    Repack(u64, repack::RepackOpKind),
    DeleteGarbage(String),
    ListOrphans(Leadership),
}

/// The purpose of an operation of the check of the journal bucket.
#[derive(Clone, Copy, Debug)]
pub(super) enum CheckOpKind {
    WriteToken(u128),
    ReadReply(Exchange),
    /// The operations of the broker that responds.
    ReadToken(Exchange),
    WriteReply(Exchange),
}

/// One broker's response to one challenge.
#[derive(Clone, Copy, Debug)]
pub(super) struct Exchange {
    pub(super) token: u128,
    pub(super) from: Incarnation,
}

impl RetriedOpKind {
    /// Returns whether the operation is cancelled when the incarnation that started it ends.
    pub(super) const fn ends_with_incarnation(&self) -> bool {
        !matches!(
            self,
            Self::ListProbes
                | Self::Prefetch(_)
                | Self::ProbePastEnd(_)
                | Self::CheckCopy(..)
                | Self::ReadPredecessor
                | Self::ReadShortLease(_)
                | Self::ReadRetirementMarker(_)
                | Self::JournalCheck(_)
                | Self::WriteCopy
                | Self::WriteSnapshot
                | Self::ListSnapshots
                | Self::DeleteSnapshot
                | Self::Read(_)
                | Self::Gc(_)
        )
    }
}
