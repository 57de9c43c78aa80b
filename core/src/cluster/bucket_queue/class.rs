//! The classes of bucket operations. Each class has its own queue, so an operation never waits for
//! a slot that another class holds.

use crate::cluster::{BucketOp, keys};

/// The purpose of an operation, as far as its key shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OpClass {
    /// A PUT of a journal object, which commits records and renews the lease.
    JournalWrite,
    /// A PUT of a metadata object.
    MetadataWrite,
    /// A read for the metadata, a failure detector, a takeover or the verification of a PUT.
    Lookup,
    /// A ranged read for a consumer or for compaction.
    Download,
    /// Any other PUT, such as that of a remote segment or a checkpoint.
    Upload,
    /// A DELETE, a LIST for garbage collection, or a request of the conditional PUT probe.
    Maintenance,
}

impl OpClass {
    /// All classes, in the order of their discriminants, which is the order of priority.
    pub(super) const ALL: [Self; 6] = [
        Self::JournalWrite,
        Self::MetadataWrite,
        Self::Lookup,
        Self::Download,
        Self::Upload,
        Self::Maintenance,
    ];

    pub(super) fn of(op: &BucketOp) -> Self {
        let key = op.key();
        match op {
            // A hedged probe would conflict with itself and falsify the result.
            _ if key.starts_with("probes/") => Self::Maintenance,
            BucketOp::Create { .. } if op.is_in_journal() => Self::JournalWrite,
            BucketOp::Create { .. } if key.starts_with(keys::METADATA) => Self::MetadataWrite,
            BucketOp::Create { .. } => Self::Upload,
            BucketOp::Read { length: 2.., .. } if !op.is_in_journal() => Self::Download,
            BucketOp::Get { .. } | BucketOp::Read { .. } => Self::Lookup,
            BucketOp::List { .. } if !key.starts_with("segments") => Self::Lookup,
            BucketOp::List { .. } | BucketOp::Delete { .. } => Self::Maintenance,
        }
    }

    /// Returns whether a client or the lease waits for the operation.
    pub(super) const fn is_urgent(self) -> bool {
        matches!(self, Self::JournalWrite | Self::MetadataWrite | Self::Lookup)
    }
}

impl BucketOp {
    /// Returns whether a client or the lease waits for the operation.
    #[doc(hidden)]
    #[must_use]
    pub fn is_urgent(&self) -> bool {
        OpClass::of(self).is_urgent()
    }
}
