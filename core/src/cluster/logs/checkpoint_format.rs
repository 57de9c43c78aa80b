//! The persisted format of each log's entry in a checkpoint.
//!
//! ```text
//! topic id u128, partition i32, leader epoch i32, log start i64, clean end i64
//! segments [base i64, end i64, epoch i32, number u64, bytes u64,
//!           first timestamp i64, max timestamp i64, offset of max timestamp i64]
//! holes end i64, end of the segments i64
//! key of the log state object or null, log state length u32, log state (if the key is null)
//! tail [length i32, batch]
//! ```
//!
//! A segment without timestamps has its modification time in place of the offset
//! ([`pack_offset_or_time`]).
//!
//! That is format 2, which is only read. Formats 3 and 4 have many more segments, so they store their fields as zigzag varints, most of them as
//! differences (see `put_segment_v3`). The position u64 of the log state follows its length.

use alloc::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};

use super::image::{BucketLogImage, BucketLogImages, FlushedPrefix, LogStateRef};
use super::log_state::LogStateSnapshot;
use super::remote_segment::{RemoteSegment, SharedLocation};
use crate::batch::{StoredBatch, put_varlong};
use crate::cluster::batch_locations::BatchLocator;
use crate::cluster::chain::changes::{put_batch, take_batch};
use crate::cluster::chain::envelope::BucketObjectKind;
use crate::cluster::keys::SharedObjectId;
use crate::cluster::{Incarnation, Leadership};
use crate::codec::{
    RecordDecodeError, RecordReader, put_compact_length, put_compact_nullable_string,
};
use crate::time::{pack_offset_or_time, unpack_offset_or_time};
use crate::types::{Offset, PartitionId, TopicId};

/// A smaller part is not worth its header and its memory.
const PART_BYTES_MIN: u64 = 256;
const TAIL_PART_BYTES_MIN: u64 = 2_048;

/// The sections of an entry, in their order.
#[derive(Clone, Copy)]
enum Section {
    Head,
    Segments,
    State,
    TailLength,
    Tail,
}

/// Names a part of a log's entry by its first element. The parts in the order of their keys form the entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::cluster) struct PartKey {
    pub(in crate::cluster) leadership: Leadership,
    pub(super) section: i8,
    pub(super) offset: Offset,
}

impl PartKey {
    pub(in crate::cluster) const fn has_records(self) -> bool {
        self.section == Section::Tail as i8
    }

    /// Returns the log start offset in this part, if it is the head of an entry.
    pub(in crate::cluster) fn log_start(self, part: &[u8]) -> Option<Offset> {
        if self.section != Section::Head as i8 {
            return None;
        }
        let mut reader = RecordReader::new(part);
        take_leadership(&mut reader).ok()?;
        reader.i64().ok()
    }
}

/// An encoder for the content of a checkpoint.
#[derive(Debug, Default)]
pub(crate) struct CheckpointEncoder {
    parts: Vec<Bytes>,
    open: BytesMut,
    /// The positions of the inline batches.
    pub(crate) locator: BatchLocator,
    /// The positions at which a [layer](super::checkpoint_layers) may divide the content.
    pub(super) cuts: Vec<(PartKey, u64)>,
}

impl CheckpointEncoder {
    /// The kind of the object that must hold the content.
    pub(crate) const KIND: BucketObjectKind = BucketObjectKind::CheckpointV3;

    pub(crate) fn put(
        &mut self,
        leadership: Leadership,
        log_start: Offset,
        prefix: &FlushedPrefix,
        tail: &[StoredBatch],
    ) {
        let Leadership { partition: id, epoch } = leadership;
        self.cut(leadership, Section::Head, 0, 0);
        let open = &mut self.open;
        open.put_u128(id.topic_id.0);
        open.put_i32(id.partition);
        open.put_i32(epoch);
        open.put_i64(log_start);
        open.put_i64(prefix.clean_end);
        put_compact_length(open, prefix.segments.len());
        let mut previous = None;
        for segment in &prefix.segments {
            // One in 32 segments begins a part. That depends on its offset, so deleting segments moves no later cut.
            if segment.base.cast_unsigned().wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 59 == 0 {
                self.cut(leadership, Section::Segments, segment.base, PART_BYTES_MIN);
            }
            put_segment_v3(&mut self.open, segment, previous.replace(segment));
        }
        // A repack changes the segments of idle logs, and must not rewrite their large states.
        let has_large_state =
            prefix.log_state_ref.is_none() && prefix.log_state.bytes() >= PART_BYTES_MIN;
        self.cut(leadership, Section::State, 0, if has_large_state { 0 } else { PART_BYTES_MIN });
        let open = &mut self.open;
        open.put_i64(prefix.holes_end);
        open.put_i64(prefix.end);
        put_compact_nullable_string(
            open,
            prefix.log_state_ref.as_ref().map(|log_state_ref| log_state_ref.key.as_str()),
        );
        if let Some(log_state_ref) = &prefix.log_state_ref {
            open.put_u32(log_state_ref.length);
            open.put_u64(log_state_ref.position);
        } else {
            let log_state = prefix.log_state.encode();
            open.put_u32(
                u32::try_from(log_state.len())
                    .expect("a large log state is stored in a separate object"),
            );
            open.put_slice(&log_state);
        }
        self.put_tail(leadership, tail);
    }

    fn put_tail(&mut self, leadership: Leadership, tail: &[StoredBatch]) {
        self.cut(leadership, Section::TailLength, 0, PART_BYTES_MIN);
        put_compact_length(&mut self.open, tail.len());
        for (at, batch) in tail.iter().enumerate() {
            self.cut(
                leadership,
                Section::Tail,
                batch.base_offset(),
                if at == 0 { 0 } else { TAIL_PART_BYTES_MIN },
            );
            let position = self.locator.content_bytes(&self.parts, &self.open);
            self.locator.add(leadership, batch, position);
            put_batch(&mut self.parts, &mut self.open, batch);
        }
    }

    /// Begins a new part if the current one has at least `bytes_min` bytes.
    fn cut(&mut self, leadership: Leadership, section: Section, offset: Offset, bytes_min: u64) {
        let key = PartKey { leadership, section: section as i8, offset };
        let position = self.locator.content_bytes(&self.parts, &self.open);
        if self.cuts.last().is_none_or(|(last, start)| *last < key && position - start >= bytes_min)
        {
            self.cuts.push((key, position));
        }
    }

    pub(crate) fn finish(mut self) -> Vec<Bytes> {
        self.parts.push(self.open.freeze());
        self.parts
    }
}

/// Returns the offset and the timestamp to which a segment's fields are relative.
fn origin(previous: Option<&RemoteSegment>) -> (Offset, i64) {
    previous.map_or((0, 0), |it| (it.end, it.max_timestamp.0))
}

fn put_segment_v3(out: &mut BytesMut, segment: &RemoteSegment, previous: Option<&RemoteSegment>) {
    let (offset, timestamp) = origin(previous);
    let offset_or_time = pack_offset_or_time(segment.max_timestamp.1, segment.modified_ms);
    for value in [
        segment.base.wrapping_sub(offset),
        segment.end.wrapping_sub(segment.base),
        segment.epoch.into(),
        segment.number.cast_signed(),
        segment.bytes.cast_signed(),
        segment.index_bytes.into(),
        segment.first_timestamp.wrapping_sub(timestamp),
        segment.max_timestamp.0.wrapping_sub(segment.first_timestamp),
        segment.end.wrapping_sub(offset_or_time),
        segment.shared.map_or(0, |it| it.object.number.cast_signed()),
    ] {
        put_varlong(out, value);
    }
    if let Some(SharedLocation { object, position }) = segment.shared {
        put_varlong(out, object.owner.0.cast_signed());
        put_varlong(out, position.cast_signed());
    }
}

/// Decodes a zigzag varint.
fn take<T: TryFrom<i64>>(reader: &mut RecordReader<'_>) -> Result<T, RecordDecodeError> {
    reader.varlong()?.try_into().map_err(|_| RecordDecodeError::BadLength)
}

fn take_segment_v3(
    reader: &mut RecordReader<'_>,
    previous: Option<&RemoteSegment>,
) -> Result<RemoteSegment, RecordDecodeError> {
    let (offset, timestamp) = origin(previous);
    let base = offset.wrapping_add(take(reader)?);
    let end = base.wrapping_add(take(reader)?);
    let epoch = take(reader)?;
    let number = reader.varlong()?.cast_unsigned();
    let bytes = take(reader)?;
    let index_bytes = take(reader)?;
    let first_timestamp = timestamp.wrapping_add(take(reader)?);
    let timestamp = first_timestamp.wrapping_add(take(reader)?);
    let (offset, modified_ms) = unpack_offset_or_time(end.wrapping_sub(take(reader)?));
    let shared = match take(reader)? {
        0 => None,
        number => {
            let object = SharedObjectId { owner: Incarnation(take(reader)?), number };
            Some(SharedLocation { object, position: take(reader)? })
        }
    };
    let max_timestamp = (timestamp, offset);
    Ok(RemoteSegment {
        base,
        end,
        epoch,
        number,
        bytes,
        index_bytes,
        shared,
        first_timestamp,
        max_timestamp,
        modified_ms,
    })
}

/// Decodes the content of a checkpoint.
pub(crate) fn decode(
    kind: BucketObjectKind,
    bytes: &Bytes,
) -> Result<BucketLogImages, RecordDecodeError> {
    let mut reader = RecordReader::new(bytes);
    let mut logs = BucketLogImages::new();
    while !reader.is_empty() {
        let (leadership, mut image) = take_entry_head(&mut reader, kind)?;
        image.tail = reader.compact_array(|reader| take_batch(bytes, reader))?;
        logs.insert(leadership, image);
    }
    Ok(logs)
}

pub(in crate::cluster) fn take_leadership(
    reader: &mut RecordReader<'_>,
) -> Result<Leadership, RecordDecodeError> {
    let id = PartitionId { topic_id: TopicId(reader.uuid()?), partition: reader.i32()? };
    Ok(Leadership::new(id, reader.i32()?))
}

/// Decodes the key and the length of a part in a [layer](super::checkpoint_layers).
pub(in crate::cluster) fn take_part_header(
    reader: &mut RecordReader<'_>,
) -> Result<(PartKey, usize), RecordDecodeError> {
    let id = PartitionId { topic_id: TopicId(reader.uuid()?), partition: take(reader)? };
    let leadership = Leadership::new(id, take(reader)?);
    let key = PartKey { leadership, section: take(reader)?, offset: take(reader)? };
    Ok((key, take(reader)?))
}

/// Decodes an entry up to its tail.
pub(in crate::cluster) fn take_entry_head(
    reader: &mut RecordReader<'_>,
    kind: BucketObjectKind,
) -> Result<(Leadership, BucketLogImage), RecordDecodeError> {
    let leadership = take_leadership(reader)?;
    let log_start = reader.i64()?;
    let prefix = decode_prefix(reader, kind)?;
    Ok((leadership, BucketLogImage { log_start, prefix, ..BucketLogImage::default() }))
}

fn decode_prefix(
    reader: &mut RecordReader<'_>,
    kind: BucketObjectKind,
) -> Result<FlushedPrefix, RecordDecodeError> {
    let is_v3 = kind == BucketObjectKind::CheckpointV3;
    let clean_end = reader.i64()?;
    let mut previous = None;
    let segments = reader.compact_array(|reader| {
        if is_v3 {
            let segment = take_segment_v3(reader, previous.as_ref())?;
            previous = Some(segment);
            return Ok(segment);
        }
        let base = reader.i64()?;
        let end = reader.i64()?;
        let epoch = reader.i32()?;
        let number = reader.i64()?.cast_unsigned();
        let bytes = reader.i64()?.cast_unsigned();
        let first_timestamp = reader.i64()?;
        let timestamp = reader.i64()?;
        let (offset, modified_ms) = unpack_offset_or_time(reader.i64()?);
        let max_timestamp = (timestamp, offset);
        Ok(RemoteSegment {
            base,
            end,
            epoch,
            number,
            bytes,
            index_bytes: 0,
            shared: None,
            first_timestamp,
            max_timestamp,
            modified_ms,
        })
    })?;
    let holes_end = reader.i64()?;
    let end = reader.i64()?;
    let mut prefix =
        FlushedPrefix { segments, clean_end, holes_end, end, ..FlushedPrefix::default() };
    let key = reader.compact_nullable_string()?;
    let length = reader.i32()?.cast_unsigned();
    match key {
        Some(key) => {
            let position = if is_v3 { reader.i64()?.cast_unsigned() } else { 0 };
            prefix.log_state_ref = Some(LogStateRef { key: key.into(), position, length });
        }
        None => prefix.log_state = LogStateSnapshot::decode(reader.take(length as usize)?)?,
    }
    Ok(prefix)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::join;
    use crate::cluster::chain::changes::tests::batch;

    fn assert_round_trip(segments: &[RemoteSegment], position: u64) {
        let leadership = Leadership::new(PartitionId { topic_id: TopicId(5), partition: 2 }, 4);
        let log_state =
            LogStateSnapshot { leader_epochs: alloc::vec![(1, 3)], ..LogStateSnapshot::default() };
        let log_state_ref = LogStateRef { key: "a".into(), position, length: 8 };
        for (log_state, log_state_ref) in
            [(log_state, None), (LogStateSnapshot::default(), Some(log_state_ref))]
        {
            let segments = segments.to_vec();
            let prefix = FlushedPrefix {
                segments,
                end: 9,
                log_state,
                log_state_ref,
                clean_end: 5,
                holes_end: 7,
            };
            let mut encoder = CheckpointEncoder::default();
            encoder.put(leadership, 4, &prefix, &[batch(9, b"x"), batch(10, &[1; 5_000])]);
            let (kind, bytes) = (CheckpointEncoder::KIND, join(&encoder.finish()));
            let read = &decode(kind, &bytes).unwrap()[&leadership];
            assert_eq!((read.log_start, read.end(), &read.prefix), (4, 11, &prefix));
            for end in 1..300 {
                assert!(decode(kind, &bytes.slice(..end)).is_err(), "{end}");
            }
        }
    }

    #[test]
    fn checkpoint_round_trips_and_truncated_input_is_rejected() {
        let own = RemoteSegment {
            base: 3,
            end: 7,
            epoch: 1,
            number: 1 << 62,
            bytes: 7,
            index_bytes: 0,
            shared: None,
            first_timestamp: 4,
            max_timestamp: (i64::MAX, 6),
            modified_ms: None,
        };
        let object = SharedObjectId { owner: Incarnation(8), number: 300 };
        let shared = RemoteSegment {
            base: 7,
            end: 9,
            index_bytes: 28,
            shared: Some(SharedLocation { object, position: 70_000 }),
            first_timestamp: -1,
            max_timestamp: (-1, -1),
            modified_ms: Some(1_000_000),
            ..own
        };
        assert_round_trip(&[own, shared], 77);
    }
}
