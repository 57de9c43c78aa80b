//! The part of an object that a read has received, from which another request can resume.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::batch::join;
use crate::cluster::BucketOp;

/// Distinguishes an object from another one that had the same key before it was deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObjectVersion {
    /// The size of the whole object.
    pub size: u64,
    /// A checksum of the entity tag.
    pub tag: u32,
}

impl ObjectVersion {
    /// Returns the version of an object with this size and entity tag.
    #[must_use]
    pub fn new(size: u64, entity_tag: &[u8]) -> Self {
        Self { size, tag: crc32c::crc32c(entity_tag) }
    }
}

#[derive(Clone, Debug)]
pub(super) struct PartialRead {
    pub(super) version: ObjectVersion,
    parts: Vec<Bytes>,
    /// The position of the next byte in the object.
    position: u64,
    end: u64,
}

impl PartialRead {
    pub(super) fn new(op: &BucketOp, version: ObjectVersion) -> Self {
        let (position, end) = match *op {
            BucketOp::Read { position, length, .. } => {
                (position, position.saturating_add(length.into()))
            }
            _ => (0, u64::MAX),
        };
        Self { version, parts: Vec::new(), position, end: end.min(version.size) }
    }

    pub(super) fn append(&mut self, bytes: Bytes) {
        self.position += bytes.len() as u64;
        self.parts.push(bytes);
    }

    pub(super) const fn is_complete(&self) -> bool {
        self.position >= self.end
    }

    pub(super) fn bytes(&self) -> Bytes {
        join(&self.parts)
    }

    /// Returns the request for the bytes that are missing.
    pub(super) fn rest(&self, key: &str) -> BucketOp {
        let length = u32::try_from(self.end.saturating_sub(self.position)).unwrap_or(u32::MAX);
        BucketOp::Read { key: key.into(), position: self.position, length }
    }
}
