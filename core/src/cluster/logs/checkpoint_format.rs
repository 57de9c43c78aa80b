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
//! Format 1 lacks the two lines between the segments and the tail. It stores the log state after
//! the batches of each segment, and its length (u32) in place of the first timestamp.

use alloc::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};

use super::image::{BucketLogImage, BucketLogImages, FlushedPrefix, LogStateRef};
use super::log_state::LogStateSnapshot;
use super::remote_segment::RemoteSegment;
use crate::batch::StoredBatch;
use crate::cluster::Leadership;
use crate::cluster::chain::changes::{put_batch, take_batch};
use crate::cluster::chain::envelope::BucketObjectKind;
use crate::codec::{
    RecordDecodeError, RecordReader, put_compact_length, put_compact_nullable_string,
};
use crate::time::{pack_offset_or_time, unpack_offset_or_time};
use crate::types::{Offset, PartitionId, TopicId};

/// An encoder for the content of a checkpoint.
#[derive(Debug, Default)]
pub(crate) struct CheckpointEncoder {
    parts: Vec<Bytes>,
    open: BytesMut,
}

impl CheckpointEncoder {
    pub(crate) fn put(
        &mut self,
        leadership: Leadership,
        log_start: Offset,
        prefix: &FlushedPrefix,
        tail: &[StoredBatch],
    ) {
        let Leadership { partition: id, epoch } = leadership;
        let open = &mut self.open;
        open.put_u128(id.topic_id.0);
        open.put_i32(id.partition);
        open.put_i32(epoch);
        open.put_i64(log_start);
        open.put_i64(prefix.clean_end);
        put_compact_length(open, prefix.segments.len());
        for segment in &prefix.segments {
            open.put_i64(segment.base);
            open.put_i64(segment.end);
            open.put_i32(segment.epoch);
            open.put_u64(segment.number);
            open.put_u64(segment.bytes);
            open.put_i64(segment.first_timestamp);
            open.put_i64(segment.max_timestamp.0);
            open.put_i64(pack_offset_or_time(segment.max_timestamp.1, segment.modified_ms));
        }
        open.put_i64(prefix.holes_end);
        open.put_i64(prefix.end);
        put_compact_nullable_string(
            open,
            prefix.log_state_ref.as_ref().map(|log_state_ref| log_state_ref.key.as_str()),
        );
        if let Some(log_state_ref) = &prefix.log_state_ref {
            open.put_u32(log_state_ref.length);
        } else {
            let log_state = prefix.log_state.encode();
            open.put_u32(
                u32::try_from(log_state.len())
                    .expect("a large log state is stored in a separate object"),
            );
            open.put_slice(&log_state);
        }
        put_compact_length(open, tail.len());
        for batch in tail {
            put_batch(&mut self.parts, open, batch);
        }
    }

    pub(crate) fn finish(mut self) -> Vec<Bytes> {
        self.parts.push(self.open.freeze());
        self.parts
    }
}

/// Decodes the content of a checkpoint.
pub(crate) fn decode(
    kind: BucketObjectKind,
    bytes: &Bytes,
) -> Result<BucketLogImages, RecordDecodeError> {
    let mut reader = RecordReader::new(bytes);
    let mut logs = BucketLogImages::new();
    while !reader.is_empty() {
        let topic_id = TopicId(reader.uuid()?);
        let id = PartitionId { topic_id, partition: reader.i32()? };
        let (epoch, log_start) = (reader.i32()?, reader.i64()?);
        let prefix = decode_prefix(&mut reader, id, kind == BucketObjectKind::CheckpointV1)?;
        let tail = reader.compact_array(|reader| take_batch(bytes, reader))?;
        logs.insert(
            Leadership::new(id, epoch),
            BucketLogImage { log_start, prefix, tail, ..BucketLogImage::default() },
        );
    }
    Ok(logs)
}

fn decode_prefix(
    reader: &mut RecordReader<'_>,
    id: PartitionId,
    is_format_1: bool,
) -> Result<FlushedPrefix, RecordDecodeError> {
    let clean_end = reader.i64()?;
    let mut log_state_bytes = 0;
    let segments = reader.compact_array(|reader| {
        let (base, end, epoch) = (reader.i64()?, reader.i64()?, reader.i32()?);
        let (number, bytes) = (reader.i64()?.cast_unsigned(), reader.i64()?.cast_unsigned());
        let first = if is_format_1 {
            log_state_bytes = reader.i32()?.cast_unsigned();
            None
        } else {
            Some(reader.i64()?)
        };
        let (timestamp, (offset, modified_ms)) =
            (reader.i64()?, unpack_offset_or_time(reader.i64()?));
        let max_timestamp = (timestamp, offset);
        let first_timestamp = first.unwrap_or(max_timestamp.0);
        Ok(RemoteSegment {
            base,
            end,
            epoch,
            number,
            bytes,
            first_timestamp,
            max_timestamp,
            modified_ms,
        })
    })?;
    let mut prefix =
        FlushedPrefix { segments, clean_end, holes_end: clean_end, ..FlushedPrefix::default() };
    if is_format_1 {
        if let Some(last) = prefix.segments.last() {
            prefix.end = last.end;
            prefix.log_state_ref = Some(LogStateRef {
                key: last.key(id),
                position: last.bytes,
                length: log_state_bytes,
            });
        }
        return Ok(prefix);
    }
    (prefix.holes_end, prefix.end) = (reader.i64()?, reader.i64()?);
    let (key, length) = (reader.compact_nullable_string()?, reader.i32()?.cast_unsigned());
    match key {
        Some(key) => {
            prefix.log_state_ref = Some(LogStateRef { key: key.into(), position: 0, length });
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

    #[test]
    fn checkpoint_round_trips_and_truncated_input_is_rejected() {
        let leadership = Leadership::new(PartitionId { topic_id: TopicId(5), partition: 2 }, 4);
        let (first_timestamp, max_timestamp) = (4, (5, 6));
        let segment = RemoteSegment {
            base: 3,
            end: 9,
            epoch: 1,
            number: 2,
            bytes: 7,
            first_timestamp,
            max_timestamp,
            modified_ms: None,
        };
        let log_state =
            LogStateSnapshot { leader_epochs: alloc::vec![(1, 3)], ..LogStateSnapshot::default() };
        let log_state_ref = LogStateRef { key: "a".into(), position: 0, length: 8 };
        for (log_state, log_state_ref) in
            [(log_state, None), (LogStateSnapshot::default(), Some(log_state_ref))]
        {
            let segments = alloc::vec![segment];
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
            let bytes = join(&encoder.finish());
            let read = &decode(BucketObjectKind::Checkpoint, &bytes).unwrap()[&leadership];
            assert_eq!((read.log_start, read.end(), &read.prefix), (4, 11, &prefix));
            for end in 1..300 {
                assert!(
                    decode(BucketObjectKind::Checkpoint, &bytes.slice(..end)).is_err(),
                    "{end}"
                );
            }
        }
    }
}
