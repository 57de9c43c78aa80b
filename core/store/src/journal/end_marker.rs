//! The two records that show where the journal ends, so that recovery can distinguish a torn write
//! from corruption. All integers are big endian, and each CRC-32C covers the preceding bytes.
//!
//! ```text
//! trailer: magic "VJT2", generation u64, synced turn u64, last turn u64, start u64, end u64, crc
//! state:   magic "VJH2", generation u64, previous turn u64, file length u64, flags u8, crc
//! ```

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::frame::HEADER_BYTES;
use crate::files::JOURNAL_STATE;
use crate::io::{FileOp, IoQueue};

const TRAILER_MAGIC: [u8; 4] = *b"VJT2";
const STATE_MAGIC: [u8; 4] = *b"VJH2";
pub(super) const TRAILER_BYTES: u64 = 48;
const SECTOR_BYTES: u64 = 4096;
/// The sector size for journals below the smallest configurable size, which only tests use.
const SMALL_SECTOR_BYTES: u64 = 512;
static ZEROS: [u8; (SECTOR_BYTES + HEADER_BYTES) as usize] = [0; _];

/// Describes the synced write that it is part of.
///
/// It follows the write's frames at the next sector boundary, so the loss of a sector cannot erase
/// both an earlier write and the evidence that the write existed. The next write overwrites it.
/// A driver that uses direct I/O may fill the rest of the trailer's 4 KiB block with zeros.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct WriteTrailer {
    pub(crate) generation: u64,
    /// The last turn that was durable before the write began.
    pub(crate) synced: u64,
    /// The last turn of the write.
    pub last: u64,
    /// The position of the write's first frame.
    pub(crate) start: u64,
    /// The position after its last frame.
    pub(crate) end: u64,
}

/// Returns the position of the trailer of a write that ends at `end`.
pub(crate) const fn trailer_position(end: u64, journal_bytes: u64) -> u64 {
    let sector = if journal_bytes >= 1 << 20 { SECTOR_BYTES } else { SMALL_SECTOR_BYTES };
    (end.saturating_add(HEADER_BYTES).div_ceil(sector)).saturating_mul(sector)
}

/// Returns the length of a journal file that has room for `journal_bytes` of frames.
pub(crate) const fn file_length(journal_bytes: u64) -> u64 {
    trailer_position(journal_bytes, journal_bytes).saturating_add(TRAILER_BYTES)
}

impl WriteTrailer {
    /// Returns the padding and the trailer, which follow the frames in the same write. The
    /// trailer is taken from the spare capacity of `buffer`, which must be empty.
    pub(crate) fn encode(self, journal_bytes: u64, buffer: &mut BytesMut) -> [Bytes; 2] {
        let padding = trailer_position(self.end, journal_bytes) - self.end;
        if buffer.capacity() < TRAILER_BYTES as usize {
            *buffer = BytesMut::with_capacity(SECTOR_BYTES as usize);
        }
        // Every synced write has a trailer, and each call that appends to `buffer` is expensive.
        let mut trailer = [0; TRAILER_BYTES as usize];
        let (magic, rest) = trailer.split_at_mut(TRAILER_MAGIC.len());
        magic.copy_from_slice(&TRAILER_MAGIC);
        let fields = [self.generation, self.synced, self.last, self.start, self.end];
        for (bytes, field) in rest.as_chunks_mut().0.iter_mut().zip(fields) {
            *bytes = field.to_be_bytes();
        }
        let (covered, crc) = trailer.split_at_mut(TRAILER_BYTES as usize - 4);
        crc.copy_from_slice(&crc32c::crc32c(covered).to_be_bytes());
        buffer.extend_from_slice(&trailer);
        [Bytes::from_static(&ZEROS[..padding as usize]), buffer.split().freeze()]
    }

    /// Decodes the trailer at the beginning of `bytes`.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut fields = checked(bytes.get(..TRAILER_BYTES as usize)?, TRAILER_MAGIC)?;
        let [generation, synced, last, start, end] = [(); 5].map(|()| fields.get_u64());
        (start <= end && synced < last).then_some(Self { generation, synced, last, start, end })
    }
}

/// The contents of the journal state file, which names the journal file that must exist.
///
/// It is overwritten in place before the first frame of each generation, and after the final
/// checkpoint of a clean shutdown. It is only evidence: recovery works without it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct JournalState {
    pub generation: u64,
    /// The last turn that was persisted when the state was written.
    pub previous: u64,
    /// The configured size of a journal file.
    pub journal_bytes: u64,
    /// The file in use: 0 or 1.
    pub active: usize,
    /// Whether the broker syncs each write.
    pub(crate) syncs: bool,
    /// Whether the broker has shut down and a checkpoint covers every turn.
    pub is_clean: bool,
    /// Whether a batch in a segment proves that its turn was synced, because there are no direct
    /// writes.
    pub(crate) precedes_segments: bool,
}

impl JournalState {
    pub const BYTES: u32 = 33;

    pub(crate) fn encode(self) -> Bytes {
        let out = &mut BytesMut::with_capacity(Self::BYTES as usize);
        out.put_slice(&STATE_MAGIC);
        for field in [self.generation, self.previous, self.journal_bytes] {
            out.put_u64(field);
        }
        out.put_u8(
            u8::from(self.active == 1)
                | u8::from(self.syncs) << 1
                | u8::from(self.is_clean) << 2
                | u8::from(self.precedes_segments) << 3,
        );
        with_crc(out)
    }

    /// Returns the write of the state file, which is ordered with the writes of the journal.
    pub(crate) fn write_op(self, sync: bool) -> FileOp {
        let path = JOURNAL_STATE.into();
        let data = alloc::vec![self.encode()];
        FileOp::Write { path, position: 0, data, sync, lane: IoQueue::Journal }
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut fields = checked(bytes.get(..Self::BYTES as usize)?, STATE_MAGIC)?;
        let [generation, previous, journal_bytes] = [(); 3].map(|()| fields.get_u64());
        let flags = fields.get_u8();
        Some(Self {
            generation,
            previous,
            journal_bytes,
            active: usize::from(flags & 1),
            syncs: flags & 2 != 0,
            is_clean: flags & 4 != 0,
            precedes_segments: flags & 8 != 0,
        })
    }
}

fn with_crc(out: &mut BytesMut) -> Bytes {
    out.put_u32(crc32c::crc32c(out));
    out.split().freeze()
}

/// Returns the fields between the magic and the CRC, if both are correct.
fn checked(bytes: &[u8], magic: [u8; 4]) -> Option<&[u8]> {
    let (covered, crc) = bytes.split_last_chunk::<4>()?;
    let fields = covered.strip_prefix(&magic)?;
    (crc32c::crc32c(covered).to_be_bytes() == *crc).then_some(fields)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trailer_begins_in_a_later_sector_than_the_frames_and_fits_in_the_file() {
        for end in [1, 4_060, 4_061, 4_096, 1 << 20] {
            let trailer = WriteTrailer { generation: 3, synced: 7, last: 9, start: 0, end };
            let [padding, bytes] = trailer.encode(1 << 20, &mut BytesMut::new());
            let position = end + padding.len() as u64;
            assert!(position.is_multiple_of(SECTOR_BYTES) && position > end);
            assert!(position + bytes.len() as u64 <= file_length(1 << 20));
            assert_eq!(WriteTrailer::decode(&bytes), Some(trailer));
        }
    }

    #[test]
    fn state_with_any_bit_flipped_is_rejected() {
        let state = JournalState {
            precedes_segments: true,
            generation: 5,
            previous: 6,
            journal_bytes: 7,
            active: 1,
            syncs: false,
            is_clean: true,
        };
        let bytes = state.encode();
        assert_eq!(JournalState::decode(&bytes), Some(state));
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.to_vec();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(JournalState::decode(&flipped), None);
        }
    }
}
