//! Reads one object of the metadata chain, falling back to its copy.
//!
//! The writer of an object writes the copy afterwards. A copy therefore proves that the object has
//! existed, but an object may have no copy: its writer may have crashed, or be an earlier release.

use alloc::string::String;

use bytes::Bytes;

use super::brokers_and_leaders::{ClusterMetadata, UnsupportedBucketFormat};
use super::entry;
use crate::cluster::chain::envelope::{self, ObjectHeader};
use crate::cluster::chain::envelope::{BucketObjectKind, MISSING, ObjectError};
use crate::cluster::chain::evidence;
use crate::cluster::{BucketOp, Incarnation, keys};
use crate::codec::RecordDecodeError;
use crate::damage::{Damage, Impact};

/// A metadata object whose checksum has been verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct VerifiedObject {
    /// The whole object.
    pub(crate) bytes: Bytes,
    pub(crate) writer: Incarnation,
    /// The encoded entries.
    pub(crate) content: Bytes,
}

impl VerifiedObject {
    /// Verifies the metadata object with this number, or its copy.
    pub(crate) fn new(bytes: Bytes, number: u64) -> Result<Self, ObjectError> {
        let (header, content) = evidence::unpack_at(&bytes, number, &[BucketObjectKind::Metadata])?;
        Ok(Self { bytes, writer: header.writer, content })
    }

    pub(crate) fn header(&self) -> ObjectHeader {
        envelope::unpack(&self.bytes).expect("the object was verified").0
    }

    /// Returns the random nonce, which the objects that a repair writes do not have.
    pub(crate) fn nonce(&self, number: u64) -> Option<u128> {
        let nonce = self.header().nonce;
        (nonce != evidence::with_number(0, number)).then_some(nonce)
    }

    /// Applies the object to the state after its predecessor.
    pub(crate) fn apply_to(&self, state: &mut ClusterMetadata) -> Result<(), ApplyError> {
        state.apply(self.writer, entry::decode(&self.content)?)?;
        Ok(())
    }
}

/// The reason why this release cannot apply an intact metadata object.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ApplyError {
    #[error(transparent)]
    Decode(#[from] RecordDecodeError),
    #[error(transparent)]
    Format(#[from] UnsupportedBucketFormat),
}

/// The next read of a lookup.
#[derive(Clone, Debug)]
pub(super) enum LookupStep {
    /// Read the object, and its copy only if the object is corrupt.
    Object,
    /// Read the object, and its copy if the object is corrupt or missing.
    ObjectOrCopy,
    /// Read the copy. Holds the problem of the object if it is known to be corrupt.
    Copy(Option<String>),
    /// Read the object, which must exist because it has this copy.
    ObjectAfterCopy(Bytes),
}

/// The result of one read of a lookup.
#[derive(Clone, Debug)]
pub(super) enum LookupResult {
    Continue(LookupStep),
    /// The object was read. If the damage is set, it was read from its copy.
    Found(VerifiedObject, Option<Damage>),
    /// The object does not exist.
    Absent,
    /// The object has existed, but neither it nor its copy is readable.
    Lost(Damage),
}

impl LookupStep {
    pub(super) fn op(&self, number: u64) -> BucketOp {
        let is_copy = matches!(self, Self::Copy(_));
        BucketOp::Get {
            key: if is_copy { keys::metadata_copy(number) } else { keys::metadata(number) },
        }
    }

    /// Handles the bytes that the operation of this step has read. Invalid bytes must have been confirmed.
    pub(super) fn on_read(self, number: u64, bytes: Option<Bytes>) -> LookupResult {
        let verify = |bytes| VerifiedObject::new(bytes, number);
        let (problem, copy) = match (self, bytes) {
            (Self::Object | Self::Copy(None), None) => return LookupResult::Absent,
            (Self::ObjectOrCopy, None) => return LookupResult::Continue(Self::Copy(None)),
            (Self::Copy(None), Some(copy)) => {
                return LookupResult::Continue(Self::ObjectAfterCopy(copy));
            }
            (Self::Copy(Some(problem)), copy) => (problem, copy),
            (Self::ObjectAfterCopy(copy), None) => (MISSING.into(), Some(copy)),
            (_, Some(bytes)) => {
                return match verify(bytes) {
                    Ok(object) => LookupResult::Found(object, None),
                    Err(error) => LookupResult::Continue(Self::Copy(Some(error.problem()))),
                };
            }
        };
        match copy.map(verify) {
            Some(Ok(object)) => {
                let damage = Damage::new(keys::metadata(number), problem, Impact::Recovered);
                LookupResult::Found(object, Some(damage))
            }
            _ => LookupResult::Lost(lost(number, &problem)),
        }
    }
}

/// Returns the report for a metadata object that has no readable copy.
pub(crate) fn lost(number: u64, problem: &str) -> Damage {
    let problem = alloc::format!("{problem}, and it has no valid copy");
    Damage::new(keys::metadata(number), problem, Impact::CannotStart)
}

/// Returns whether a GET of a metadata object, copy, bundle or snapshot returned invalid bytes.
pub(crate) fn is_bad_read(op: &BucketOp, bytes: &Bytes) -> bool {
    let BucketOp::Get { key } = op else { return false };
    [keys::METADATA, keys::BUNDLES, keys::SNAPSHOTS].iter().any(|prefix| key.starts_with(prefix))
        && envelope::unpack(bytes).is_err()
}
