//! The envelope of journal, metadata and checkpoint objects: a header that identifies the writer,
//! and a trailing checksum.
//!
//! A writer recognizes its own object by the nonce. This is needed because the response to a PUT
//! may be lost, and a retried PUT may report `Exists` for the object that it has just created.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};

use crate::batch::{BatchHeader, append_crc};
use crate::cluster::Incarnation;
use crate::codec::{RecordDecodeError, RecordReader};

/// "VDB" followed by the format version.
const MAGIC: u32 = u32::from_be_bytes([b'V', b'D', b'B', 1]);
pub(crate) const HEAD_BYTES: usize = 4 + 1 + 8 + 16;
pub(crate) const CRC_BYTES: usize = 4;

/// The kind of a bucket object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum BucketObjectKind {
    /// Changes to a broker's partitions.
    Journal = 1,
    /// The end of an incarnation's journal, written by another broker or by the incarnation itself
    /// when it leaves.
    Seal = 2,
    /// Metadata entries.
    Metadata = 3,
    /// An object for probing the bucket.
    Probe = 5,
    /// A checkpoint of a journal below some object number, in format 2.
    Checkpoint = 6,
    /// A log state snapshot.
    LogState = 7,
    /// A bundle of consecutive metadata objects.
    Bundle = 8,
    /// A checkpoint in format 3.
    CheckpointV3 = 16,
    /// The list of the segments in a shared object.
    SharedObjectDirectory = 17,
    /// A snapshot of the cluster metadata.
    MetadataSnapshot = 24,
    /// A checkpoint in format 4 that references layers.
    LayeredCheckpoint = 32,
    /// Parts of the logs' entries, which several checkpoints share.
    CheckpointLayer = 33,
    /// The logs that a broker has handed over to another.
    Handover = 34,
}

/// The header of an object: its kind and its writer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ObjectHeader {
    pub(crate) kind: BucketObjectKind,
    /// The incarnation that wrote the object; 0 for a broker that has not joined yet.
    pub(crate) writer: Incarnation,
    /// A value that is unique among the objects of a chain.
    pub(crate) nonce: u128,
}

/// The reason why an object cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ObjectError {
    #[error("not a Verdict object, or written by an incompatible release")]
    Unknown,
    #[error("object checksum mismatch")]
    Corrupt,
    #[error("invalid object content: {0}")]
    Content(#[from] RecordDecodeError),
    #[error("the object was written under another key")]
    Misplaced,
}

impl ObjectError {
    /// Describes the error for [`Damage::problem`](crate::damage::Damage::problem).
    pub(crate) fn problem(self) -> String {
        alloc::format!("is corrupt ({self})")
    }
}

/// The [`Damage::problem`](crate::damage::Damage::problem) of an object that does not exist.
pub(crate) const MISSING: &str = "is missing";

/// Wraps `content` in a header and a checksum.
pub(crate) fn pack(header: ObjectHeader, content: Vec<Bytes>) -> Vec<Bytes> {
    pack_batches(header, content, core::iter::empty())
}

/// Like [`pack`], without reading the buffers of `content` that are the records of these batches.
pub(crate) fn pack_batches<'a>(
    header: ObjectHeader,
    content: Vec<Bytes>,
    batches: impl Iterator<Item = (&'a BatchHeader, &'a [u8])>,
) -> Vec<Bytes> {
    let mut head = BytesMut::with_capacity(HEAD_BYTES);
    head.put_u32(MAGIC);
    head.put_u8(header.kind as u8);
    head.put_u64(header.writer.0);
    head.put_u128(header.nonce);
    let mut parts = Vec::with_capacity(content.len() + 2);
    parts.push(head.freeze());
    parts.extend(content);
    let crc = append_crc(0, &parts, batches);
    parts.push(Bytes::copy_from_slice(&crc.to_be_bytes()));
    parts
}

/// Verifies an object and splits it into its header and content.
pub(crate) fn unpack(bytes: &Bytes) -> Result<(ObjectHeader, Bytes), ObjectError> {
    if bytes.len() < HEAD_BYTES + CRC_BYTES || bytes[..4] != MAGIC.to_be_bytes() {
        return Err(ObjectError::Unknown);
    }
    let (covered, crc) = bytes.split_at(bytes.len() - CRC_BYTES);
    if crc32c::crc32c(covered).to_be_bytes() != crc {
        return Err(ObjectError::Corrupt);
    }
    let mut reader = RecordReader::new(&covered[4..HEAD_BYTES]);
    let kind = match reader.i8()? {
        1 => BucketObjectKind::Journal,
        2 => BucketObjectKind::Seal,
        3 => BucketObjectKind::Metadata,
        5 => BucketObjectKind::Probe,
        6 => BucketObjectKind::Checkpoint,
        7 => BucketObjectKind::LogState,
        8 => BucketObjectKind::Bundle,
        16 => BucketObjectKind::CheckpointV3,
        17 => BucketObjectKind::SharedObjectDirectory,
        24 => BucketObjectKind::MetadataSnapshot,
        32 => BucketObjectKind::LayeredCheckpoint,
        33 => BucketObjectKind::CheckpointLayer,
        34 => BucketObjectKind::Handover,
        _ => return Err(ObjectError::Unknown),
    };
    let writer = Incarnation(reader.i64()?.cast_unsigned());
    let header = ObjectHeader { kind, writer, nonce: reader.uuid()? };
    Ok((header, bytes.slice(HEAD_BYTES..bytes.len() - CRC_BYTES)))
}

/// Returns whether an object is a seal.
pub(crate) fn is_seal(bytes: &Bytes) -> bool {
    unpack(bytes).is_ok_and(|(header, _)| header.kind == BucketObjectKind::Seal)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::join;

    #[test]
    fn object_header_round_trips_and_corruption_is_detected() {
        let header =
            ObjectHeader { kind: BucketObjectKind::Seal, writer: Incarnation(7), nonce: 9 };
        let parts = pack(header, alloc::vec![Bytes::from_static(b"ab"), Bytes::from_static(b"c")]);
        let bytes = join(&parts);
        assert_eq!(unpack(&bytes), Ok((header, Bytes::from_static(b"abc"))));
        assert_eq!(unpack(&bytes.slice(..3)), Err(ObjectError::Unknown));
        for at in 4..bytes.len() {
            let mut other = bytes.to_vec();
            other[at] ^= 1;
            assert_eq!(unpack(&other.into()), Err(ObjectError::Corrupt), "byte {at}");
        }
    }
}
