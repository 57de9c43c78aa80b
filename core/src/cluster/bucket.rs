//! What is asked of the bucket, and what it answers.
//!
//! Only names that are not there yet are written, so every object is written once. No failure says
//! whether an operation was done, or whether it still will be.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

/// An operation on the bucket, numbered by the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BucketTicket(pub u64);

/// One operation on the bucket.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum BucketOp {
    /// Creates an object if there is none of this name: [`BucketOutcome::Done`] or
    /// [`BucketOutcome::Exists`].
    Create {
        /// Its name.
        key: String,
        /// What is in it, one after the other.
        data: Vec<Bytes>,
    },
    /// Reads an object: [`BucketOutcome::Bytes`] or [`BucketOutcome::Absent`].
    Get {
        /// Its name.
        key: String,
    },
    /// Reads a part of an object: [`BucketOutcome::Bytes`], fewer than asked only at its end, or
    /// [`BucketOutcome::Absent`].
    Read {
        /// Its name.
        key: String,
        /// Where to begin.
        position: u64,
        /// How many bytes at most.
        length: u32,
    },
    /// Lists the objects whose names begin with a folder's and `/`: [`BucketOutcome::Keys`].
    List {
        /// The folder.
        folder: String,
    },
    /// Deletes an object, if it is there: [`BucketOutcome::Done`].
    Delete {
        /// Its name.
        key: String,
    },
}

impl BucketOp {
    /// Asks whether an object is there, without its bytes.
    #[must_use]
    pub const fn look_for(key: String) -> Self {
        Self::Read { key, position: 0, length: 1 }
    }

    /// The object or the folder.
    #[must_use]
    pub fn key(&self) -> &str {
        match self {
            Self::Create { key, .. }
            | Self::Get { key }
            | Self::Read { key, .. }
            | Self::Delete { key } => key,
            Self::List { folder } => folder,
        }
    }

    /// What it does, in a word.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Create { .. } => "create",
            Self::Get { .. } => "get",
            Self::Read { .. } => "read",
            Self::List { .. } => "list",
            Self::Delete { .. } => "delete",
        }
    }
}

/// What an operation brought.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum BucketOutcome {
    /// It is done.
    Done,
    /// There is an object of this name. Whoever wanted to create it may have done so: a request that
    /// is repeated on its way meets its own object.
    Exists,
    /// There is none.
    Absent,
    /// What is in an object.
    Bytes(Bytes),
    /// Names, ascending.
    Keys(Vec<String>),
}

impl BucketOutcome {
    /// What was read, if anything was.
    #[must_use]
    pub fn into_bytes(self) -> Option<Bytes> {
        if let Self::Bytes(bytes) = self { Some(bytes) } else { None }
    }
}

/// The bucket did not say what became of an operation: it may be done, or be done later.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, thiserror::Error)]
#[error("the bucket has not answered")]
pub struct BucketSilent;

/// How an operation ended.
pub type BucketResult = Result<BucketOutcome, BucketSilent>;
