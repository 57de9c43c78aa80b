//! The journal frame format. A frame holds one turn and is recovered entirely or not at all.
//!
//! ```text
//!  0 magic       u32  "VJF1", or "VJS2" if the preceding frame was synced before this was written
//!  4 length      u32  length of the body
//!  8 crc         u32  CRC-32C from byte 12 to the end of the body
//! 12 generation  u64  the file's current use; lower values are stale data in a recycled file
//! 20 sequence    u64  the turn; unique within a generation
//! 28 previous    u64  sequence of the preceding frame
//! 36 body             the entries, concatenated
//!
//! entry: kind u8, topic id 16 bytes, partition i32, then by kind
//!   1 append     base offset i64, length u32, the batch
//!   2 create     segment bytes u32, name length u16, topic name
//!   3 delete
//!   4 log start  offset i64
//!   5 reference  base offset i64, offset after the last record i64, segment's base offset i64,
//!                position u64, length u64, the batch's crc u32, name length u16, topic name
//!   6 corrupt    as append, for a batch whose only copy is corrupt; only in a rebuilt journal
//! ```
//!
//! All integers are big endian. The entry kinds are persisted and must never be renumbered.
//!
//! `previous` is needed because, after a failed write, the next frame is written at the same
//! position. The remains of the failed write may include a valid frame, but its predecessor has
//! been overwritten, so a scan never accepts it. Likewise, the first frame of a file names the last
//! valid frame of the other file, so stale frames at the end of that file are dropped.

use alloc::vec::Vec;

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::batch::{BatchHeader, append_crc};
use crate::log::SegmentLocation;
use crate::log::block::LogBatch;
use crate::types::{Offset, PartitionId, TopicId, TopicName};

/// "VJF1".
const MAGIC: u32 = 0x564a_4631;
/// "VJS2". The CRC does not cover the magic, so the two values differ in several bits.
const MAGIC_AFTER_SYNC: u32 = 0x564a_5332;
/// Length of the frame header.
pub(crate) const HEADER_BYTES: u64 = 36;
/// Position of the first byte that the CRC covers.
const CRC_START: usize = 12;
/// Largest part of a batch that is copied into the frame's buffer. Larger parts are shared.
const COPIED_BYTES_MAX: usize = 2048;
/// Length of an entry's kind and partition id.
const ENTRY_HEAD: u64 = 21;

const KIND_APPEND: u8 = 1;
const KIND_CREATE: u8 = 2;
const KIND_DELETE: u8 = 3;
const KIND_LOG_START: u8 = 4;
const KIND_REFER: u8 = 5;
const KIND_CORRUPT: u8 = 6;

/// A reference to a batch that was written directly to its segment.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct BatchReference {
    /// Identifies the directory even if neither a checkpoint nor another journal entry does.
    pub(crate) topic: TopicName,
    pub location: SegmentLocation,
    pub base_offset: Offset,
    /// The offset after the last record.
    pub(crate) end: Offset,
    /// Size of the batch in bytes.
    pub size: u64,
    /// The CRC from the batch header. Distinguishes the batch from an earlier one at the same
    /// position.
    pub crc: u32,
}

/// One change to a log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum JournalEntry {
    /// Appends a batch.
    Append { id: PartitionId, block: LogBatch },
    /// Appends a batch that is already in its segment. `block` is set only until the turn is
    /// persisted.
    Refer { id: PartitionId, at: BatchReference, block: Option<LogBatch> },
    /// Creates an empty log.
    Create { id: PartitionId, topic: TopicName, segment_bytes: u32 },
    /// Deletes a log and its files.
    Delete { id: PartitionId },
    /// Deletes the records below the offset.
    LogStart { id: PartitionId, offset: Offset },
}

impl JournalEntry {
    /// Returns the log that the entry changes.
    pub const fn id(&self) -> PartitionId {
        match self {
            Self::Append { id, .. }
            | Self::Refer { id, .. }
            | Self::Create { id, .. }
            | Self::Delete { id }
            | Self::LogStart { id, .. } => *id,
        }
    }

    /// Returns the encoded size.
    pub(crate) fn size(&self) -> u64 {
        ENTRY_HEAD
            + match self {
                Self::Append { block, .. } => 12 + block.size(),
                Self::Refer { at, .. } => 46 + at.topic.as_str().len() as u64,
                Self::Create { topic, .. } => 6 + topic.as_str().len() as u64,
                Self::Delete { .. } => 0,
                Self::LogStart { .. } => 8,
            }
    }

    /// Returns the encoded size of an entry that appends `batch`.
    pub(crate) fn append_size(batch: &LogBatch) -> u64 {
        ENTRY_HEAD + 12 + batch.size()
    }

    /// Decodes an append to a known log at the start of `bytes`, even if its batch is corrupt.
    pub(crate) fn find_append(
        bytes: &Bytes,
        is_known: impl Fn(PartitionId) -> bool,
    ) -> Option<(PartitionId, LogBatch)> {
        let mut head = bytes.strip_prefix(&[KIND_APPEND])?;
        let topic_id = TopicId(head.try_get_u128().ok()?);
        let id = Some(PartitionId { topic_id, partition: head.try_get_i32().ok()? });
        let id = id.filter(|id| is_known(*id))?;
        let base_offset = head.try_get_i64().ok()?;
        let length = head.try_get_u32().ok()?;
        let batch = bytes.slice_ref(head.get(..length as usize)?);
        let batch =
            LogBatch::split_from(&mut batch.clone()).ok().or_else(|| LogBatch::damaged(batch))?;
        (batch.header.base_offset == base_offset && batch.size() == u64::from(length))
            .then_some((id, batch))
    }

    /// Returns the part of the encoded size that is copied rather than shared.
    fn copied_bytes(&self) -> usize {
        let shared: usize = match self {
            Self::Append { block, .. } => {
                block.bytes().map(Bytes::len).filter(|length| *length > COPIED_BYTES_MAX).sum()
            }
            _ => 0,
        };
        usize::try_from(self.size()).unwrap_or(0).saturating_sub(shared)
    }

    /// Returns the header and the records of a batch whose records are a shared buffer of their own.
    fn shared_records(&self) -> Option<(&BatchHeader, &[u8])> {
        let Self::Append { block, .. } = self else { return None };
        let records = block.bytes().nth(1).filter(|records| records.len() > COPIED_BYTES_MAX)?;
        Some((&block.header, records))
    }

    /// Encodes the entry into `head`. Before a shared buffer is pushed to `out`, `head` is flushed
    /// to `out`.
    fn encode(&self, head: &mut BytesMut, out: &mut Vec<Bytes>) {
        head.put_u8(match self {
            Self::Append { block, .. } if block.is_damaged() => KIND_CORRUPT,
            Self::Append { .. } => KIND_APPEND,
            Self::Refer { .. } => KIND_REFER,
            Self::Create { .. } => KIND_CREATE,
            Self::Delete { .. } => KIND_DELETE,
            Self::LogStart { .. } => KIND_LOG_START,
        });
        head.put_u128(self.id().topic_id.0);
        head.put_i32(self.id().partition);
        match self {
            Self::Append { block, .. } => {
                head.put_i64(block.header.base_offset);
                head.put_u32(u32::try_from(block.size()).unwrap_or(u32::MAX));
                for part in block.bytes() {
                    if part.len() <= COPIED_BYTES_MAX {
                        head.put_slice(part);
                    } else {
                        out.push(head.split().freeze());
                        out.push(part.clone());
                    }
                }
            }
            Self::Refer { at, .. } => {
                head.put_i64(at.base_offset);
                head.put_i64(at.end);
                head.put_i64(at.location.segment);
                head.put_u64(at.location.position);
                head.put_u64(at.size);
                head.put_u32(at.crc);
                put_name(&at.topic, head);
            }
            Self::Create { topic, segment_bytes, .. } => {
                head.put_u32(*segment_bytes);
                put_name(topic, head);
            }
            Self::Delete { .. } => {}
            Self::LogStart { offset, .. } => head.put_i64(*offset),
        }
    }

    fn decode(body: &mut Bytes) -> Option<Self> {
        let kind = body.try_get_u8().ok()?;
        let topic_id = TopicId(body.try_get_u128().ok()?);
        let id = PartitionId { topic_id, partition: body.try_get_i32().ok()? };
        match kind {
            KIND_APPEND | KIND_CORRUPT => {
                let base_offset = body.try_get_i64().ok()?;
                let length = body.try_get_u32().ok()? as usize;
                if length > body.len() {
                    return None;
                }
                let mut bytes = body.split_to(length);
                let block = match kind {
                    KIND_APPEND => LogBatch::split_from(&mut bytes).ok()?,
                    _ => LogBatch::damaged(core::mem::take(&mut bytes))?,
                };
                (bytes.is_empty() && block.header.base_offset == base_offset)
                    .then_some(Self::Append { id, block })
            }
            KIND_CREATE => {
                let segment_bytes = body.try_get_u32().ok()?;
                let topic = get_name(body)?;
                Some(Self::Create { id, topic, segment_bytes })
            }
            KIND_REFER => {
                let base_offset = body.try_get_i64().ok()?;
                let end = body.try_get_i64().ok()?;
                let segment = body.try_get_i64().ok()?;
                let position = body.try_get_u64().ok()?;
                let size = body.try_get_u64().ok()?;
                let crc = body.try_get_u32().ok()?;
                let location = SegmentLocation { segment, position };
                let at = BatchReference {
                    topic: get_name(body)?,
                    location,
                    base_offset,
                    end,
                    size,
                    crc,
                };
                Some(Self::Refer { id, at, block: None })
            }
            KIND_DELETE => Some(Self::Delete { id }),
            KIND_LOG_START => Some(Self::LogStart { id, offset: body.try_get_i64().ok()? }),
            _ => None,
        }
    }
}

fn put_name(topic: &TopicName, head: &mut BytesMut) {
    head.put_u16(u16::try_from(topic.as_str().len()).unwrap_or(u16::MAX));
    head.put_slice(topic.as_str().as_bytes());
}

fn get_name(body: &mut Bytes) -> Option<TopicName> {
    let length = usize::from(body.try_get_u16().ok()?);
    if length > body.len() {
        return None;
    }
    let name = body.split_to(length);
    Some(TopicName::from(core::str::from_utf8(&name).ok()?))
}

/// The header fields that place a frame in the journal's order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct FrameStamp {
    pub generation: u64,
    pub sequence: u64,
    pub previous: u64,
    /// Whether every turn up to `previous` was durable before this frame was written.
    pub(crate) follows_sync: bool,
}

/// A decoded frame.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct JournalFrame {
    pub stamp: FrameStamp,
    pub entries: Vec<JournalEntry>,
}

impl JournalFrame {
    /// Returns whether the header of the invalid frame in `bytes` explains why it is invalid.
    /// `expected` is what the neighbouring frames say about it.
    pub(crate) fn is_header_damaged(bytes: &Bytes, expected: FrameStamp) -> bool {
        let Some((header, body)) = bytes.split_at_checked(HEADER_BYTES as usize) else {
            return true;
        };
        let follows_sync = FrameScanner::peek(header).is_some_and(|stamp| stamp.follows_sync);
        let correct =
            encode_header(FrameStamp { follows_sync, ..expected }, &[bytes.slice_ref(body)]);
        // A changed body changes most bytes of the CRC.
        let crc = CRC_START - 4..CRC_START;
        header[crc.clone()].iter().zip(&correct[crc]).filter(|(a, b)| a != b).count() <= 1
    }
}

/// Appends the buffers of a frame to `out`. Large batches are shared. Everything else is copied
/// into one buffer, which is cheaper than many small ones.
pub(crate) fn encode(stamp: FrameStamp, entries: &[JournalEntry], out: &mut Vec<Bytes>) {
    let at = out.len();
    out.push(Bytes::new());
    let header_bytes = HEADER_BYTES as usize;
    let copied: usize = entries.iter().map(JournalEntry::copied_bytes).sum();
    let mut head = BytesMut::with_capacity(header_bytes + copied);
    head.put_bytes(0, header_bytes);
    // The header contains the CRC of the body, so it is filled in last.
    let mut header = head.split();
    for entry in entries {
        entry.encode(&mut head, out);
    }
    if !head.is_empty() {
        out.push(head.freeze());
    }
    write_header(stamp, &out[at + 1..], entries, &mut header);
    out[at] = header.freeze();
}

/// Returns the frame header for a body.
pub(crate) fn encode_header(stamp: FrameStamp, body: &[Bytes]) -> Bytes {
    let mut header = BytesMut::zeroed(HEADER_BYTES as usize);
    write_header(stamp, body, &[], &mut header);
    header.freeze()
}

fn write_header(
    stamp: FrameStamp,
    body: &[Bytes],
    entries: &[JournalEntry],
    mut header: &mut [u8],
) {
    let length: usize = body.iter().map(Bytes::len).sum();
    let mut tail = [0; HEADER_BYTES as usize - CRC_START];
    let mut fields = &mut tail[..];
    fields.put_u64(stamp.generation);
    fields.put_u64(stamp.sequence);
    fields.put_u64(stamp.previous);
    let shared = entries.iter().filter_map(JournalEntry::shared_records);
    let crc = append_crc(crc32c::crc32c(&tail), body, shared);
    header.put_u32(if stamp.follows_sync { MAGIC_AFTER_SYNC } else { MAGIC });
    header.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
    header.put_u32(crc);
    header.put_slice(&tail);
}

/// The result of [`FrameScanner::next_frame`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FrameScanResult {
    /// The next turn.
    JournalFrame(JournalFrame),
    /// More bytes of the file are needed.
    More,
    /// The file has no further frame of this generation.
    End,
}

/// Reads a journal file from the start and stops at the first invalid frame: zeros, a torn frame,
/// an older generation or a wrong predecessor.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct FrameScanner {
    bytes: Bytes,
    last: Option<FrameStamp>,
}

impl FrameScanner {
    /// Adds the next bytes of the file.
    pub fn push(&mut self, bytes: Bytes) {
        let left = core::mem::take(&mut self.bytes);
        if left.is_empty() {
            self.bytes = bytes;
            return;
        }
        // For a frame that spans many reads, the buffer is copied once and then grown in place.
        let mut all = BytesMut::from(left);
        all.extend_from_slice(&bytes);
        self.bytes = all.freeze();
    }

    /// Returns the bytes after the last frame.
    pub const fn rest(&self) -> &Bytes {
        &self.bytes
    }

    /// Decodes the frame header at the start of `bytes`, without verifying it.
    pub(crate) fn peek(bytes: &[u8]) -> Option<FrameStamp> {
        let mut head = bytes.get(..HEADER_BYTES as usize)?;
        let magic = head.get_u32();
        head.advance(CRC_START - 4);
        let [generation, sequence, previous] = [(); 3].map(|()| head.get_u64());
        let follows_sync = magic == MAGIC_AFTER_SYNC;
        (follows_sync || magic == MAGIC).then_some(FrameStamp {
            generation,
            sequence,
            previous,
            follows_sync,
        })
    }

    /// Returns the size that the frame header at the start of `bytes` states.
    pub(crate) fn stated_size(bytes: &[u8]) -> Option<u64> {
        Some(HEADER_BYTES + u64::from(bytes.get(4..)?.try_get_u32().ok()?))
    }

    /// Returns the next frame.
    pub fn next_frame(&mut self) -> FrameScanResult {
        if self.bytes.len() < HEADER_BYTES as usize {
            return FrameScanResult::More;
        }
        let Some(stamp) = Self::peek(&self.bytes) else { return FrameScanResult::End };
        let mut head = &self.bytes[4..];
        let length = head.get_u32() as usize;
        let crc = head.get_u32();
        let follows = self.last.is_none_or(|last| {
            last.generation == stamp.generation && last.sequence == stamp.previous
        });
        if !follows || stamp.sequence <= stamp.previous {
            return FrameScanResult::End;
        }
        let Some(size) = length.checked_add(HEADER_BYTES as usize) else {
            return FrameScanResult::End;
        };
        if self.bytes.len() < size {
            return FrameScanResult::More;
        }
        if crc32c::crc32c(&self.bytes[CRC_START..size]) != crc {
            return FrameScanResult::End;
        }
        let mut body = self.bytes.slice(HEADER_BYTES as usize..size);
        // Most turns have one entry, and recovery keeps all turns in memory.
        let mut entries = Vec::with_capacity(1);
        while !body.is_empty() {
            let Some(entry) = JournalEntry::decode(&mut body) else { return FrameScanResult::End };
            entries.push(entry);
        }
        self.bytes.advance(size);
        self.last = Some(stamp);
        FrameScanResult::JournalFrame(JournalFrame { stamp, entries })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::batch;

    const ID: PartitionId = PartitionId { topic_id: TopicId(0x0a0b), partition: 7 };

    fn stamp(generation: u64, sequence: u64, previous: u64) -> FrameStamp {
        FrameStamp { generation, sequence, previous, follows_sync: false }
    }

    fn written(stamp: FrameStamp, entries: &[JournalEntry]) -> Vec<u8> {
        let mut out = Vec::new();
        encode(stamp, entries, &mut out);
        out.concat()
    }

    fn scan(bytes: &[u8]) -> Vec<u64> {
        let mut scan = FrameScanner::default();
        scan.push(Bytes::copy_from_slice(bytes));
        let mut found = Vec::new();
        while let FrameScanResult::JournalFrame(frame) = scan.next_frame() {
            found.push(frame.stamp.sequence);
        }
        found
    }

    fn start(offset: Offset) -> Vec<JournalEntry> {
        alloc::vec![JournalEntry::LogStart { id: ID, offset }]
    }

    #[test]
    fn scan_leaves_the_bytes_after_the_last_frame() {
        let frame = written(stamp(1, 1, 0), &start(3));
        let next = written(stamp(1, 2, 1), &start(4));
        let corrupt = [&next[..40], &[1]].concat();
        for rest in [&[][..], &[0; 200], &next[..1], &next[..next.len() - 1], &corrupt] {
            let mut scan = FrameScanner::default();
            scan.push([&frame, rest].concat().into());
            assert!(matches!(scan.next_frame(), FrameScanResult::JournalFrame(_)));
            assert!(!matches!(scan.next_frame(), FrameScanResult::JournalFrame(_)));
            assert_eq!(scan.rest(), rest);
        }
    }

    #[test]
    fn frame_encoding_matches_golden_bytes() {
        let entries = [
            JournalEntry::Create { id: ID, topic: TopicName::from("t"), segment_bytes: 1024 },
            JournalEntry::LogStart { id: ID, offset: 5 },
            JournalEntry::Delete { id: ID },
        ];
        let golden = "564a46310000004efb7b889b00000000000000020000000000000009\
                      00000000000000080200000000000000000000000000000a0b000000\
                      070000040000017404000000000000000000000000000\
                      00a0b0000000700000000000000050300000000000000000000000000000a0b00000007";
        let golden: std::string::String = golden.split_whitespace().collect();
        let bytes = written(stamp(2, 9, 8), &entries);
        let hex: std::string::String = bytes.iter().map(|b| std::format!("{b:02x}")).collect();
        assert_eq!(hex, golden);
        let mut scan = FrameScanner::default();
        scan.push(bytes.into());
        let frame = JournalFrame { stamp: stamp(2, 9, 8), entries: entries.to_vec() };
        assert_eq!(scan.next_frame(), FrameScanResult::JournalFrame(frame));
    }

    #[test]
    fn append_entry_is_entry_header_followed_by_batch() {
        let entry = JournalEntry::Append { id: ID, block: batch(40, 1, b"x") };
        let (mut bytes, mut shared) = (BytesMut::new(), Vec::new());
        entry.encode(&mut bytes, &mut shared);
        assert!(shared.is_empty(), "a small batch is copied");
        let head = "0100000000000000000000000000000a0b000000070000000000000028";
        let hex: std::string::String = bytes.iter().map(|b| std::format!("{b:02x}")).collect();
        assert_eq!(&hex[..58], head);
        // A batch with one 16-byte record is 77 bytes long, and is encoded as in the segment.
        assert_eq!(&hex[58..66], "0000004d");
        assert_eq!(&hex[66..90], "000000000000002800000041");
        assert_eq!(bytes.len(), 33 + 0x4d);
    }

    #[test]
    fn batch_round_trips_byte_for_byte() {
        let entry = JournalEntry::Append { id: ID, block: batch(40, 3, b"hello") };
        let mut bytes = Bytes::from(written(stamp(1, 1, 0), core::slice::from_ref(&entry)));
        assert_eq!(bytes.len() as u64, HEADER_BYTES + entry.size());
        bytes.advance(HEADER_BYTES as usize);
        match (JournalEntry::decode(&mut bytes), &entry) {
            (
                Some(JournalEntry::Append { block, .. }),
                JournalEntry::Append { block: want, .. },
            ) => {
                assert_eq!(block.header, want.header);
                assert_eq!(
                    block.bytes().cloned().collect::<Vec<_>>().concat(),
                    want.bytes().cloned().collect::<Vec<_>>().concat()
                );
            }
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn frame_with_shared_and_copied_batches_has_a_valid_crc() {
        let entries = [20_000, 10, 2_000, 5_000, 3_000, 70_003].map(|size| {
            let mut builder = crate::batch::BatchBuilder::new(1);
            builder.push(None, Some(&alloc::vec![size as u8; size]), &[]);
            JournalEntry::Append { id: ID, block: builder.build().store_at(0, 0, Some(7)).into() }
        });
        assert_eq!(entries.iter().filter_map(JournalEntry::shared_records).count(), 3);
        assert_eq!(scan(&written(stamp(1, 1, 0), &entries)), [1]);
    }

    #[test]
    fn batch_of_a_few_kilobytes_is_not_copied() {
        let block = batch(0, 1, &[7; 2_000]);
        let records = block.bytes().last().expect("a batch has bytes").as_ptr();
        let mut out = Vec::new();
        encode(stamp(1, 1, 0), &[JournalEntry::Append { id: ID, block }], &mut out);
        assert!(out.iter().any(|part| part.as_ptr() == records));
    }

    #[test]
    fn scan_stops_at_first_invalid_frame() {
        let first = written(stamp(3, 5, 4), &start(1));
        let second = written(stamp(3, 6, 5), &start(2));
        let torn = &second[..second.len() - 1];
        let mut flipped = second.clone();
        flipped[40] ^= 1;
        for (name, tail, want) in [
            ("next", second.clone(), alloc::vec![5, 6]),
            ("sequence gap", written(stamp(3, 9, 5), &start(2)), alloc::vec![5, 9]),
            ("zeros", alloc::vec![0; 64], alloc::vec![5]),
            ("torn", torn.to_vec(), alloc::vec![5]),
            ("bad crc", flipped, alloc::vec![5]),
            ("older generation", written(stamp(1, 6, 5), &start(2)), alloc::vec![5]),
            ("wrong predecessor", written(stamp(3, 7, 6), &start(2)), alloc::vec![5]),
            ("decreasing sequence", written(stamp(3, 4, 5), &start(2)), alloc::vec![5]),
        ] {
            assert_eq!(scan(&[first.clone(), tail].concat()), want, "{name}");
        }
    }

    #[test]
    fn scan_ignores_stale_frame_of_failed_write() {
        // Frames 5 and 6 were one failed write. Frame 7 has the same length as 5 and overwrites it.
        let stale =
            [written(stamp(1, 5, 4), &start(1)), written(stamp(1, 6, 5), &start(2))].concat();
        let new = written(stamp(1, 7, 4), &start(3));
        let mut file = stale.clone();
        file[..new.len()].copy_from_slice(&new);
        assert_eq!(scan(&file), [7]);
        assert_eq!(scan(&stale), [5, 6]);
    }
}
