//! Finds the batches in a journal object, checkpoint, layer or handover object, even if it is corrupt.
//!
//! The CRC of a batch covers neither its partition nor its offset. These are trusted in a corrupt
//! object only if its damage has been located elsewhere, in one of two ways:
//!
//! * The checksum of the object shows that a single bit is flipped, and which one.
//! * The scan meets an invalid batch, an invalid element, a zeroed range or a zeroed checksum.

use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;
use verdict_collections::ChunkSet;

use crate::batch::{StoredBatch, batches};
use crate::cluster::Leadership;
use crate::cluster::chain::changes::{APPEND, LOG_START};
use crate::cluster::chain::envelope::{BucketObjectKind, CRC_BYTES};
use crate::cluster::logs::checkpoint_format::{self, PartKey};
use crate::codec::{RecordDecodeError, RecordReader};
use crate::types::{Offset, PartitionId, TopicId};

/// The CRC-32C polynomial, in reflected bit order.
const POLYNOMIAL: u32 = 0x82f6_3b78;
/// The position of a batch's CRC, which covers the bytes after it.
const BATCH_CRC_POSITION: usize = 17;
/// No valid entry has this many consecutive zero bytes outside of its batches.
const ZEROED_BYTES_MIN: usize = 256;
/// No log reaches this offset.
const OFFSET_MAX: Offset = 1 << 62;

/// Returns an envelope with the bit that explains its wrong checksum flipped back, and the position
/// of that bit's byte.
pub(super) fn undo_bit_flip(envelope: &[u8]) -> Option<(Vec<u8>, usize)> {
    let (covered, stored) = envelope.split_last_chunk::<4>()?;
    let difference = crc32c::crc32c(covered) ^ u32::from_be_bytes(*stored);
    let (position, bit) = if difference.is_power_of_two() {
        let bit = difference.trailing_zeros() as usize;
        (envelope.len() - 1 - bit / 8, bit % 8)
    } else {
        // A CRC is linear, so the difference depends only on the distance of the bit from the end.
        let mut effect = 1_u32;
        let bit = (0..covered.len() * 8).rev().find(|_| {
            effect = (effect >> 1) ^ ((effect & 1) * POLYNOMIAL);
            effect == difference
        })?;
        (bit / 8, bit % 8)
    };
    let mut original = envelope.to_vec();
    original[position] ^= 1 << bit;
    Some((original, position))
}

/// Returns whether a wrong checksum is zero from its first wrong byte on. The last sector of an object
/// may be short, so that a zeroed one leaves no other sign.
fn is_zeroed(checksum: &[u8], covered: &[u8]) -> bool {
    let right = crc32c::crc32c(covered).to_be_bytes();
    let intact = checksum.iter().zip(right).take_while(|(stored, right)| *stored == right).count();
    checksum[intact..].iter().all(|it| *it == 0)
}

/// The elements of which the content of an object consists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    Changes,
    Parts,
    /// The entries of a checkpoint of this kind.
    Entries(BucketObjectKind),
}

/// A batch with a valid CRC.
#[derive(Clone, Debug)]
pub(super) struct FoundBatch {
    pub(super) leadership: Leadership,
    pub(super) batch: StoredBatch,
    /// The positions of its CRC and of the bytes that the CRC covers.
    pub(super) checksummed: Range<usize>,
}

/// What a scan has found in one object.
#[derive(Debug, Default)]
pub(super) struct ObjectScan {
    pub(super) batches: Vec<FoundBatch>,
    pub(super) log_starts: Vec<(Leadership, Offset)>,
    /// The parts that hold no batches.
    pub(super) parts: Vec<(PartKey, Bytes)>,
    /// The position after the last valid element.
    valid_end: usize,
    /// The logs that have a batch with a wrong CRC.
    with_invalid_batch: ChunkSet<PartitionId>,
    has_zeroed_range: bool,
}

impl ObjectScan {
    /// Scans the elements at the positions `content` of an object with a valid checksum. Returns
    /// `None` if one of them is invalid.
    pub(super) fn of_intact(object: &Bytes, content: Range<usize>, layout: Layout) -> Option<Self> {
        let scan = Self::run(object, content.clone(), layout);
        (scan.valid_end == content.end && scan.with_invalid_batch.is_empty()).then_some(scan)
    }

    /// Returns the batches of a corrupt object that can be attributed to a log. After an invalid
    /// element, the scan continues at the next id of one of `topics`.
    pub(super) fn batches_of_corrupt(
        object: &Bytes,
        content: Range<usize>,
        layout: Layout,
        topics: &ChunkSet<TopicId>,
    ) -> Vec<FoundBatch> {
        let mut scan = Self::run(object, content.clone(), layout);
        if scan.valid_end == content.end {
            // A truncated object can have the beginning of the next element in place of its checksum.
            let checksum = object.get(content.end..content.end + CRC_BYTES).unwrap_or_default();
            let is_truncated = topics.iter().any(|id| id.0.to_be_bytes().starts_with(checksum));
            let is_located = !scan.with_invalid_batch.is_empty()
                || scan.has_zeroed_range
                || is_truncated
                || is_zeroed(checksum, &object[..content.end]);
            return if is_located { scan.batches } else { Vec::new() };
        }
        let mut start = scan.valid_end;
        while start < content.end {
            start = start.max(scan.batches.last().map_or(0, |it| it.checksummed.end));
            let topic = RecordReader::new(&object[start..]).uuid();
            let mut next = start + 1;
            if topic.is_ok_and(|id| topics.contains(&TopicId(id))) {
                let rest = Self::run(object, start..content.end, layout);
                scan.batches.extend(rest.batches);
                next = next.max(rest.valid_end);
            }
            start = next;
        }
        scan.batches
    }

    /// Returns the only logs that lose changes with a corrupt journal object, if all its damage is in
    /// their batches.
    pub(super) fn affected_logs(
        object: &Bytes,
        content: Range<usize>,
    ) -> Option<ChunkSet<PartitionId>> {
        let scan = Self::run(object, content.clone(), Layout::Changes);
        let is_located = scan.valid_end == content.end && !scan.with_invalid_batch.is_empty();
        is_located.then_some(scan.with_invalid_batch)
    }

    /// Scans up to the first invalid element.
    fn run(object: &Bytes, content: Range<usize>, layout: Layout) -> Self {
        // In a truncated object, the content extends into what should be the checksum.
        let reader = RecordReader::new(object.get(content.start..).unwrap_or_default());
        let found = Self { valid_end: content.start, ..Self::default() };
        let mut scanner = Scanner { object, reader, found };
        while scanner.found.valid_end < content.end {
            let result = match layout {
                Layout::Changes => scanner.change(),
                Layout::Parts => scanner.part(),
                Layout::Entries(kind) => scanner.entry(kind),
            };
            if result.is_err() {
                break;
            }
            scanner.found.valid_end = scanner.position();
        }
        scanner.found
    }
}

/// Scans arbitrary bytes as a corrupt object of each layout, for the fuzz target.
pub(in crate::cluster) fn scan_any_object(object: &Bytes) {
    let topics = RecordReader::new(object).uuid().into_iter().map(TopicId).collect();
    let entries = [BucketObjectKind::Checkpoint, BucketObjectKind::CheckpointV3];
    for layout in entries.map(Layout::Entries).into_iter().chain([Layout::Changes, Layout::Parts]) {
        let content = 0..object.len().saturating_sub(CRC_BYTES);
        ObjectScan::batches_of_corrupt(object, content, layout, &topics);
    }
    undo_bit_flip(object);
}

/// Decodes the number of batches that follows the head of a checkpoint entry.
pub(super) fn take_tail_length(reader: &mut RecordReader<'_>) -> Result<u32, RecordDecodeError> {
    reader.uvarint()?.checked_sub(1).ok_or(RecordDecodeError::BadLength)
}

struct Scanner<'a> {
    object: &'a Bytes,
    reader: RecordReader<'a>,
    found: ObjectScan,
}

impl Scanner<'_> {
    fn position(&self) -> usize {
        self.object.len() - self.reader.remaining()
    }

    fn change(&mut self) -> Result<(), RecordDecodeError> {
        let leadership = checkpoint_format::take_leadership(&mut self.reader)?;
        match self.reader.i8()? {
            APPEND => self.batch(leadership)?,
            LOG_START => self.found.log_starts.push((leadership, self.reader.i64()?)),
            kind => return Err(RecordDecodeError::UnknownVersion(kind.into())),
        }
        Ok(())
    }

    fn part(&mut self) -> Result<(), RecordDecodeError> {
        let (key, length) = checkpoint_format::take_part_header(&mut self.reader)?;
        // A zeroed range would otherwise be a sequence of empty parts.
        if key.leadership.partition.topic_id == TopicId(0) {
            return Err(RecordDecodeError::BadLength);
        }
        let start = self.position();
        let end = start.saturating_add(length);
        if key.has_records() {
            while self.position() < end {
                self.batch(key.leadership)?;
            }
            return if self.position() == end { Ok(()) } else { Err(RecordDecodeError::BadLength) };
        }
        self.reader.take(length)?;
        self.look_for_zeroes(start);
        let bytes = self.object.slice(start..end);
        self.found.log_starts.extend(key.log_start(&bytes).map(|it| (key.leadership, it)));
        self.found.parts.push((key, bytes));
        Ok(())
    }

    fn entry(&mut self, kind: BucketObjectKind) -> Result<(), RecordDecodeError> {
        let start = self.position();
        let (leadership, image) = checkpoint_format::take_entry_head(&mut self.reader, kind)?;
        self.look_for_zeroes(start);
        self.found.log_starts.push((leadership, image.log_start));
        (0..take_tail_length(&mut self.reader)?).try_for_each(|_| self.batch(leadership))
    }

    fn look_for_zeroes(&mut self, start: usize) {
        let mut runs = self.object[start..self.position()].split(|byte| *byte != 0);
        self.found.has_zeroed_range |= runs.any(|run| run.len() >= ZEROED_BYTES_MIN);
    }

    /// Reads a length-prefixed batch, and skips it if it is invalid.
    fn batch(&mut self, leadership: Leadership) -> Result<(), RecordDecodeError> {
        let size = usize::try_from(self.reader.i32()?).ok().filter(|it| *it > BATCH_CRC_POSITION);
        let size = size.ok_or(RecordDecodeError::BadLength)?;
        let start = self.position();
        self.reader.take(size)?;
        match batches(self.object.slice(start..start + size)).next() {
            Some(Ok(batch))
                if batch.size() == size
                    && (0..OFFSET_MAX).contains(&batch.header().base_offset) =>
            {
                let checksummed = start + BATCH_CRC_POSITION..start + size;
                let batch = batch.into();
                self.found.batches.push(FoundBatch { leadership, batch, checksummed });
            }
            _ => {
                self.found.with_invalid_batch.insert(leadership.partition);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::join;
    use crate::cluster::chain::changes::{self, tests::batch};
    use crate::cluster::chain::envelope::{self, HEAD_BYTES, ObjectHeader};
    use crate::cluster::{Incarnation, LogChange, SharedChange};

    fn change(partition: i32, what: LogChange) -> SharedChange {
        let partition = PartitionId { topic_id: TopicId(u128::MAX / 7), partition };
        SharedChange { partition, epoch: 3, what }
    }

    fn appends() -> impl Iterator<Item = SharedChange> {
        (0..8).map(|it| change(it, LogChange::Append(batch((it * 10).into(), &[9; 40]))))
    }

    /// Returns a journal object in which the partitions 0 to 7 have a batch at ten times their number.
    fn journal_object() -> Vec<u8> {
        object_of(appends())
    }

    fn object_of(changes: impl Iterator<Item = SharedChange>) -> Vec<u8> {
        let content = changes::encode(&Vec::from_iter(changes));
        let kind = BucketObjectKind::Journal;
        join(&envelope::pack(ObjectHeader { kind, writer: Incarnation(1), nonce: 2 }, content))
            .into()
    }

    /// Returns the number of batches that are found, and asserts that each has the right place.
    fn salvaged(object: Vec<u8>) -> usize {
        let content = HEAD_BYTES..object.len().saturating_sub(4);
        let topics = ChunkSet::from_iter([TopicId(u128::MAX / 7)]);
        let mut found =
            ObjectScan::batches_of_corrupt(&object.into(), content, Layout::Changes, &topics);
        found.retain(|it| topics.contains(&it.leadership.partition.topic_id));
        for FoundBatch { leadership, batch, .. } in &found {
            assert_eq!(batch.base_offset(), i64::from(leadership.partition.partition) * 10);
        }
        found.len()
    }

    #[test]
    fn every_flipped_bit_is_located() {
        let original = journal_object();
        for bit in 0..original.len() * 8 {
            let mut object = original.clone();
            object[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(undo_bit_flip(&object), Some((original.clone(), bit / 8)));
        }
    }

    #[test]
    fn zeroed_range_costs_only_the_batches_that_it_touches() {
        let original = journal_object();
        for start in HEAD_BYTES..original.len() - 100 {
            let mut object = original.clone();
            object[start..start + 100].fill(0);
            assert!(salvaged(object) >= 6, "from byte {start}");
        }
    }

    #[test]
    fn zeroed_end_costs_only_the_batches_that_it_touches() {
        // The last element has no CRC of its own, and is still valid if its end is zeroed.
        let original = object_of(appends().chain([change(0, LogChange::LogStart(5))]));
        let batches_end = journal_object().len() - CRC_BYTES;
        for start in batches_end..original.len() {
            let mut object = original.clone();
            object[start..].fill(0);
            assert_eq!(salvaged(object), 8, "from byte {start}");
        }
    }

    #[test]
    fn batches_between_two_zeroed_ranges_are_found() {
        let mut object = journal_object();
        object[HEAD_BYTES..HEAD_BYTES + 100].fill(0);
        let end = object.len();
        object[end - 130..].fill(0);
        assert_eq!(salvaged(object), 6);
    }

    proptest::proptest! {
        #[test]
        fn no_layout_panics_on_arbitrary_damage(
            edits in proptest::collection::vec((0..1_200_usize, 0..=u8::MAX), 0..40),
            length in 0..1_300_usize,
        ) {
            let mut object = journal_object();
            object.resize(1_300, 0);
            for (at, byte) in edits {
                object[at] = byte;
            }
            scan_any_object(&Bytes::from(object).slice(HEAD_BYTES.min(length)..length));
        }
    }

    #[test]
    fn truncated_object_keeps_its_complete_batches() {
        let original = journal_object();
        let change_bytes = (original.len() - HEAD_BYTES - 4) / 8;
        for length in 0..original.len() {
            let complete = length.saturating_sub(HEAD_BYTES) / change_bytes;
            assert_eq!(salvaged(original[..length].to_vec()), complete, "{length} bytes");
        }
    }

    #[test]
    fn overwritten_byte_moves_no_batch_to_another_partition_or_offset() {
        let original = journal_object();
        for at in 0..original.len() {
            let mut object = original.clone();
            object[at] ^= 3;
            assert!(salvaged(object) < 8);
        }
    }
}
