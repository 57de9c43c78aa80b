//! What every object of ours begins and ends with: who wrote it, and that it is whole.
//!
//! A writer tells its own object from another's by the nonce: the bucket's answer may get lost, or
//! say "exists" of what it has just created.

use alloc::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};

use crate::cluster::Life;
use crate::codec::{Reader, RecordFault};

/// "VDB", and the version of the format.
const MAGIC: u32 = u32::from_be_bytes([b'V', b'D', b'B', 1]);
const HEAD_BYTES: usize = 4 + 1 + 8 + 16;
const CRC_BYTES: usize = 4;

/// What an object is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Kind {
    /// Changes of a member's partitions.
    Journal = 1,
    /// The end of a life's journal, written by another.
    Seal = 2,
    /// Entries of the metadata.
    Metadata = 3,
    /// A checkpoint of format 1.
    FirstCheckpoint = 4,
    /// Something to try the bucket with.
    Probe = 5,
    /// What a journal says below some number.
    Checkpoint = 6,
    /// What is known of a log.
    Known = 7,
    /// A run of the metadata's objects.
    Volume = 8,
}

/// Who wrote an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Stamp {
    pub(crate) kind: Kind,
    /// The life that wrote it; 0 for a member that has not joined yet.
    pub(crate) writer: Life,
    /// No other object of a chain has it.
    pub(crate) nonce: u128,
}

/// Why an object cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ObjectFault {
    #[error("it is not of Verdict, or of another release")]
    Unknown,
    #[error("it is damaged")]
    Damaged,
    #[error("it cannot be read: {0}")]
    Content(#[from] RecordFault),
}

/// Puts an object together.
pub(crate) fn pack(stamp: Stamp, content: Vec<Bytes>) -> Vec<Bytes> {
    let mut head = BytesMut::with_capacity(HEAD_BYTES);
    head.put_u32(MAGIC);
    head.put_u8(stamp.kind as u8);
    head.put_u64(stamp.writer.0);
    head.put_u128(stamp.nonce);
    let mut parts = Vec::with_capacity(content.len() + 2);
    parts.push(head.freeze());
    parts.extend(content);
    let crc = parts.iter().fold(0, |crc, part| crc32c::crc32c_append(crc, part));
    parts.push(Bytes::copy_from_slice(&crc.to_be_bytes()));
    parts
}

/// Takes an object apart.
pub(crate) fn unpack(bytes: &Bytes) -> Result<(Stamp, Bytes), ObjectFault> {
    if bytes.len() < HEAD_BYTES + CRC_BYTES || bytes[..4] != MAGIC.to_be_bytes() {
        return Err(ObjectFault::Unknown);
    }
    let (covered, crc) = bytes.split_at(bytes.len() - CRC_BYTES);
    if crc32c::crc32c(covered).to_be_bytes() != crc {
        return Err(ObjectFault::Damaged);
    }
    let mut reader = Reader::new(&covered[4..HEAD_BYTES]);
    let kind = match reader.i8()? {
        1 => Kind::Journal,
        2 => Kind::Seal,
        3 => Kind::Metadata,
        4 => Kind::FirstCheckpoint,
        5 => Kind::Probe,
        6 => Kind::Checkpoint,
        7 => Kind::Known,
        8 => Kind::Volume,
        _ => return Err(ObjectFault::Unknown),
    };
    let writer = Life(reader.i64()?.cast_unsigned());
    let stamp = Stamp { kind, writer, nonce: reader.uuid()? };
    Ok((stamp, bytes.slice(HEAD_BYTES..bytes.len() - CRC_BYTES)))
}

/// Whether an object is a seal.
pub(crate) fn is_seal(bytes: &Bytes) -> bool {
    unpack(bytes).is_ok_and(|(stamp, _)| stamp.kind == Kind::Seal)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::join;

    #[test]
    fn an_object_says_who_wrote_it_and_whether_it_is_whole() {
        let stamp = Stamp { kind: Kind::Seal, writer: Life(7), nonce: 9 };
        let parts = pack(stamp, alloc::vec![Bytes::from_static(b"ab"), Bytes::from_static(b"c")]);
        let bytes = join(&parts);
        assert_eq!(unpack(&bytes), Ok((stamp, Bytes::from_static(b"abc"))));
        assert_eq!(unpack(&bytes.slice(..3)), Err(ObjectFault::Unknown));
        for at in 4..bytes.len() {
            let mut other = bytes.to_vec();
            other[at] ^= 1;
            assert_eq!(unpack(&other.into()), Err(ObjectFault::Damaged), "byte {at}");
        }
    }
}
