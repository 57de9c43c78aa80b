//! Bucket operations and their results.
//!
//! Every write is a conditional PUT to a key that does not exist yet, so objects are immutable.
//! After a failure it is unknown whether the operation was applied, or may still be applied later.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_store::repeated_read::{UNSTABLE, read_until_confirmed};

/// The id of a bucket operation, assigned by the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BucketTicket(pub u64);

/// An operation on the bucket.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum BucketOp {
    /// A conditional PUT, which creates the object only if the key does not exist. Yields
    /// [`BucketOutcome::Done`] or [`BucketOutcome::Exists`].
    Create {
        /// The object key.
        key: String,
        /// The content, as buffers to be concatenated.
        data: Vec<Bytes>,
    },
    /// A GET of a whole object. Yields [`BucketOutcome::Bytes`] or [`BucketOutcome::Absent`].
    Get {
        /// The object key.
        key: String,
    },
    /// A ranged GET. Yields [`BucketOutcome::Bytes`], which is short only at the end of the object,
    /// or [`BucketOutcome::Absent`].
    Read {
        /// The object key.
        key: String,
        /// The position of the first byte.
        position: u64,
        /// The maximum number of bytes to read.
        length: u32,
    },
    /// A LIST of the keys that start with `folder` followed by `/`. Yields [`BucketOutcome::Keys`].
    /// It is not a snapshot: a key that is created or deleted meanwhile may be missing.
    List {
        /// The key prefix, without the trailing `/`.
        folder: String,
    },
    /// A DELETE of an object, which need not exist. Yields [`BucketOutcome::Done`].
    Delete {
        /// The object key.
        key: String,
    },
}

/// Sends the conditional PUT of an offline tool. Returns whether the key then has these contents, and
/// not those of another writer.
///
/// # Errors
/// Fails if an operation fails, or if the bucket keeps rejecting the PUT of an absent object.
#[doc(hidden)]
pub fn create_object(
    perform: &mut dyn FnMut(BucketOp) -> Result<BucketOutcome, String>,
    put: &BucketOp,
) -> Result<bool, String> {
    if perform(put.clone())? == BucketOutcome::Done {
        Ok(true)
    } else {
        resolve_rejected_put(perform, put)
    }
}

/// Like [`create_object`], after the first PUT was rejected. That also happens to a retry of a PUT
/// that has succeeded, and to concurrent PUTs of which neither does.
pub(crate) fn resolve_rejected_put(
    perform: &mut dyn FnMut(BucketOp) -> Result<BucketOutcome, String>,
    put: &BucketOp,
) -> Result<bool, String> {
    const RETRIES_MAX: u32 = 7;
    let BucketOp::Create { key, data } = put else { unreachable!("the operation is a PUT") };
    for _ in 0..RETRIES_MAX {
        let read = || perform(BucketOp::Get { key: key.clone() }).map(BucketOutcome::into_bytes);
        let is_own = |existing: &Bytes| *existing == data.concat();
        let is_final = |existing: &Option<Bytes>| existing.as_ref().is_none_or(is_own);
        let unstable = || alloc::format!("{key} {UNSTABLE}");
        if let Some(existing) = read_until_confirmed(read, is_final, unstable)? {
            return Ok(is_own(&existing));
        }
        if perform(put.clone())? == BucketOutcome::Done {
            return Ok(true);
        }
    }
    Err(alloc::format!(
        "failed to create {key}: the conditional PUT was rejected, but the object does not exist"
    ))
}

impl BucketOp {
    /// Returns an operation that checks whether an object exists by reading its first byte.
    #[must_use]
    pub const fn look_for(key: String) -> Self {
        Self::Read { key, position: 0, length: 1 }
    }

    /// Returns the object key, or the prefix of a LIST.
    #[must_use]
    pub fn key(&self) -> &str {
        match self {
            Self::Create { key, .. }
            | Self::Get { key }
            | Self::Read { key, .. }
            | Self::Delete { key } => key,
            Self::List { folder: prefix } => prefix,
        }
    }

    /// Returns whether the operation accesses a single journal object or seal.
    #[must_use]
    pub fn is_in_journal(&self) -> bool {
        !matches!(self, Self::List { .. }) && Self::is_journal_key(self.key())
    }

    /// Returns whether the operation goes to the journal bucket, if the cluster has one.
    #[doc(hidden)]
    #[must_use]
    pub fn is_for_journal_bucket(&self) -> bool {
        self.is_in_journal() || self.key().starts_with(super::keys::JOURNAL_PROBES)
    }

    /// Returns the prefixes of the checkpoints and of the journal, if this is a LIST of all objects
    /// of a broker. A node does not need the journal keys up to [`BucketOp::journal_list_start`] in
    /// its result. They have been deleted, but many stores would still have to scan them.
    #[must_use]
    pub fn journal_list_prefixes(&self) -> Option<[String; 2]> {
        let Self::List { folder } = self else { return None };
        let is_incarnation = folder.strip_prefix("lives/").is_some_and(|it| !it.contains('/'));
        is_incarnation.then(|| ["checkpoint", "journal"].map(|it| alloc::format!("{folder}/{it}")))
    }

    /// Returns the key of the last journal object that the oldest of these checkpoints covers. Other
    /// keys are ignored.
    #[must_use]
    pub fn journal_list_start(keys: &[String]) -> Option<String> {
        let checkpoints = keys.iter().filter_map(|key| {
            let (incarnation, number) = key.split_once("/checkpoint/")?;
            Some((number.parse::<u64>().ok()?, incarnation))
        });
        let (number, incarnation) = checkpoints.min()?;
        Some(alloc::format!("{incarnation}/journal/{:020}", number.checked_sub(1)?))
    }

    /// Returns whether a key is that of a journal object or seal.
    #[must_use]
    pub fn is_journal_key(key: &str) -> bool {
        key.starts_with("lives/") && key.split('/').nth(2) == Some("journal")
    }

    /// Returns the size of a PUT or the length of a ranged GET, and 0 for other operations.
    #[must_use]
    pub fn known_size(&self) -> u64 {
        match self {
            Self::Create { data, .. } => data.iter().map(|part| part.len() as u64).sum(),
            Self::Read { length, .. } => u64::from(*length),
            Self::Get { .. } | Self::List { .. } | Self::Delete { .. } => 0,
        }
    }

    /// Returns the name of the operation.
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

/// The outcome of a bucket operation.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum BucketOutcome {
    /// The operation succeeded.
    Done,
    /// The key already exists. The caller may have created the object itself: a PUT that is retried
    /// in transit finds the object from its first attempt.
    Exists,
    /// The object does not exist.
    Absent,
    /// The bytes that were read.
    Bytes(Bytes),
    /// The listed keys, in ascending order.
    Keys(Vec<String>),
}

impl BucketOutcome {
    /// Returns the bytes that were read, if any.
    #[must_use]
    pub fn into_bytes(self) -> Option<Bytes> {
        if let Self::Bytes(bytes) = self { Some(bytes) } else { None }
    }

    /// Returns the keys that were listed.
    pub(crate) fn into_keys(self) -> Vec<String> {
        if let Self::Keys(keys) = self { keys } else { Vec::new() }
    }
}

/// The outcome of an operation is unknown. It may have been applied, or may be applied later.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, thiserror::Error)]
#[error("the outcome of the bucket operation is unknown")]
pub struct UnknownOutcome;

/// The result of a bucket operation.
pub type BucketResult = Result<BucketOutcome, UnknownOutcome>;
