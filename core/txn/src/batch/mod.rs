//! Record batches in message format v2 (magic 2), as sent by producers and stored in the log.
//!
//! A [`CheckedBatch`] can only be obtained by verifying length and CRC, so the core never receives
//! an unverified batch. A [`StoredBatch`] is a batch with its assigned offset. The base offset and
//! leader epoch are not covered by the CRC, so assigning them copies only the 61-byte header and
//! can share the payload.
//!
//! [`validate()`] runs on the connection's task and performs all validation that needs no topic
//! configuration, including decompression. [`records()`] iterates over a batch, and [`batches`]
//! over a segment. [`BatchBuilder`] and [`control_batch`] build the batches that the broker writes
//! itself (`docs/protocol.md` §6.6, §9.1).

mod buffers;
mod build;
mod compress;
mod continuity;
mod copy_buffer;
mod crc;
mod decompress;
mod error;
pub mod fuzz;
mod header;
mod records;
mod rewrite;
mod split;
mod validate;
mod view;

use bytes::Bytes;

pub use self::buffers::{BatchHeaderIter, headers, join};
#[doc(hidden)]
pub use self::build::put_varlong;
pub use self::build::{BatchBuilder, control_batch, parse_marker};
#[doc(hidden)]
pub use self::continuity::ContinuityCheck;
#[doc(hidden)]
pub use self::copy_buffer::CopyBuffer;
#[doc(hidden)]
pub use self::crc::append_crc;
pub use self::decompress::Compression;
pub use self::error::{BatchError, BatchErrorReason, BatchErrorScope};
pub use self::header::{BatchAttributes, BatchHeader, TimestampType};
pub use self::records::{Record, RecordHeader, RecordIter, RecordSource, records};
#[doc(hidden)]
pub use self::rewrite::recompressed;
pub use self::rewrite::{emptied, rewrite};
#[doc(hidden)]
pub use self::split::split_tombstones;
pub use self::validate::{BatchIter, ValidatedRecords, ValidationLimits, batches, validate};
use crate::types::Offset;

/// Exactly one complete batch whose length and CRC were verified.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct CheckedBatch {
    header: BatchHeader,
    bytes: Bytes,
    facts: Option<RecordSummary>,
}

/// A summary of a batch's records, so that the partition can validate them without parsing them
/// again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct RecordSummary {
    /// The smallest record timestamp, in ms.
    pub(crate) min_timestamp: i64,
    /// The largest record timestamp, in ms.
    pub(crate) max_timestamp: i64,
    /// Whether any record has a null key.
    pub(crate) has_null_key: bool,
}

impl CheckedBatch {
    /// Returns the decoded header.
    #[must_use]
    pub const fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// Returns the entire batch as it was received.
    #[must_use]
    pub const fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Returns the size of the batch in bytes.
    #[must_use]
    pub const fn size(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the bytes after the header, which may be compressed.
    #[must_use]
    pub fn payload(&self) -> Bytes {
        self.bytes.slice(BatchHeader::LENGTH..)
    }

    /// Returns the record summary, or one derived from the header if the records were never parsed.
    pub(crate) fn facts(&self) -> RecordSummary {
        self.facts.unwrap_or(RecordSummary {
            min_timestamp: self.header.base_timestamp,
            max_timestamp: self.header.max_timestamp,
            has_null_key: false,
        })
    }

    /// Moves the batch to a buffer of its own, so that it does not keep a larger one in memory.
    #[doc(hidden)]
    pub fn unshare(&mut self) {
        self.bytes = Bytes::copy_from_slice(&self.bytes);
    }

    /// Assigns the batch its offset and leader epoch. A large payload is shared. A small one is
    /// copied into a new buffer with the header, which is cheaper than passing two buffers around
    /// and avoids retaining a connection's buffer.
    ///
    /// With `log_append_time_ms` (LogAppendTime topics), every record gets that timestamp.
    /// Otherwise the batch is CreateTime and its max timestamp is taken from its records. The CRC
    /// is recomputed only if a field that it covers changes.
    #[must_use]
    pub fn store_at(
        self,
        base_offset: Offset,
        leader_epoch: i32,
        log_append_time_ms: Option<i64>,
    ) -> StoredBatch {
        self.to_stored(base_offset, leader_epoch, log_append_time_ms, &mut CopyBuffer::default())
    }

    /// Like [`Self::store_at`], for a borrowed batch.
    pub(crate) fn to_stored(
        &self,
        base_offset: Offset,
        leader_epoch: i32,
        log_append_time_ms: Option<i64>,
        copies: &mut CopyBuffer,
    ) -> StoredBatch {
        let mut header = self.header;
        header.base_offset = base_offset;
        header.partition_leader_epoch = leader_epoch;
        header.attributes = header.attributes.with_timestamp_type(match log_append_time_ms {
            Some(_) => TimestampType::LogAppendTime,
            None => TimestampType::CreateTime,
        });
        header.max_timestamp = log_append_time_ms.unwrap_or(self.facts().max_timestamp);
        let mut copy = copies.copy(&self.bytes);
        if header.attributes == self.header.attributes
            && header.max_timestamp == self.header.max_timestamp
        {
            header.write_assigned_fields(&mut copy);
        } else {
            header.crc = crc_of(&header, &self.bytes[BatchHeader::LENGTH..]);
            copy[..BatchHeader::LENGTH].copy_from_slice(&header.bytes());
        }
        let shared = if is_stored_shared(self.size()) { self.payload() } else { Bytes::new() };
        StoredBatch { header, parts: [copy.freeze(), shared] }
    }
}

/// Largest payload that is copied rather than shared.
const COPIED_BYTES_MAX: usize = 4096;

/// Returns whether the log keeps the buffer of a batch of this size instead of a copy.
#[doc(hidden)]
pub const fn is_stored_shared(size: usize) -> bool {
    size > BatchHeader::LENGTH + COPIED_BYTES_MAX
}

/// A batch as stored in the log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct StoredBatch {
    header: BatchHeader,
    /// The batch's bytes: either the entire batch and an empty buffer, or the header and the
    /// payload.
    parts: [Bytes; 2],
}

impl StoredBatch {
    /// Returns the decoded header.
    #[must_use]
    pub const fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// Returns the batch's buffers in write order. The second is empty if the first holds the
    /// entire batch. The header never spans both.
    #[must_use]
    pub fn parts(&self) -> [Bytes; 2] {
        self.parts.clone()
    }

    /// Like [`Self::parts`], without cloning them.
    #[doc(hidden)]
    #[must_use]
    pub const fn as_parts(&self) -> &[Bytes; 2] {
        &self.parts
    }

    /// Converts the batch into its [`Self::parts`].
    #[must_use]
    #[inline]
    pub fn into_parts(self) -> [Bytes; 2] {
        self.parts
    }

    /// Moves the batch to buffers of its own, so that it does not keep larger ones in memory.
    #[doc(hidden)]
    pub fn unshare(&mut self) {
        for part in &mut self.parts {
            *part = Bytes::copy_from_slice(part);
        }
    }

    /// Returns the bytes after the header, which may be compressed.
    #[must_use]
    pub fn payload(&self) -> Bytes {
        let [first, second] = &self.parts;
        if second.is_empty() { first.slice(BatchHeader::LENGTH..) } else { second.clone() }
    }

    /// Returns the offset of the first record.
    #[must_use]
    pub const fn base_offset(&self) -> Offset {
        self.header.base_offset
    }

    /// Returns the offset of the last record.
    #[must_use]
    pub const fn last_offset(&self) -> Offset {
        self.header.last_offset()
    }

    /// Returns the size of the batch in bytes.
    #[must_use]
    pub const fn size(&self) -> usize {
        self.parts[0].len() + self.parts[1].len()
    }

    /// Returns the batch as one contiguous buffer, which may require a copy.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        join(&self.parts)
    }
}

impl From<CheckedBatch> for StoredBatch {
    /// Converts a batch read from a log, which already has its offset, without copying.
    fn from(batch: CheckedBatch) -> Self {
        Self { header: batch.header, parts: [batch.bytes, Bytes::new()] }
    }
}

fn encode_header(header: &BatchHeader) -> Bytes {
    Bytes::copy_from_slice(&header.bytes())
}

/// Computes the CRC-32C of a batch with this header and payload.
fn crc_of(header: &BatchHeader, records: &[u8]) -> u32 {
    let covered = crc32c::crc32c(&header.bytes()[BatchHeader::CRC_START..]);
    crc32c::crc32c_append(covered, records)
}

#[cfg(test)]
mod tests;
