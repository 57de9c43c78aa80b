//! Iteration over the records of a batch, and their validation.

use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;

use super::decompress::{DecompressError, Framing};
use super::view::{RecordCursor, can_hold};
use super::{
    BatchError, BatchErrorReason, BatchHeader, CheckedBatch, Compression, RecordSummary,
    StoredBatch, TimestampType, ValidationLimits, decompress,
};

/// A record's header.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RecordHeader {
    /// The header key. UTF-8 by convention, but not checked.
    pub key: Bytes,
    /// The header value.
    pub value: Option<Bytes>,
}

/// A record. Its fields are slices of the batch or of its decompressed payload.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Record {
    /// The offset relative to the batch's base offset.
    pub offset_delta: i32,
    /// The timestamp in ms. With LogAppendTime, this is the batch's max timestamp.
    pub timestamp: i64,
    /// The key.
    pub key: Option<Bytes>,
    /// The value; `None` deletes the key in a compacted topic.
    pub value: Option<Bytes>,
    /// The headers.
    pub headers: Vec<RecordHeader>,
}

/// An iterator over the records of a batch. It ends after the first error.
#[derive(Clone, Debug)]
pub struct RecordIter {
    header: BatchHeader,
    decompressed: Result<Bytes, BatchErrorReason>,
    position: usize,
    index: u32,
    remaining: i32,
}

/// A batch whose records can be iterated.
pub trait RecordSource {
    /// Returns the batch's header and payload.
    fn header_and_payload(&self) -> (&BatchHeader, Bytes);
}

impl RecordSource for CheckedBatch {
    fn header_and_payload(&self) -> (&BatchHeader, Bytes) {
        (self.header(), self.payload())
    }
}

impl RecordSource for StoredBatch {
    fn header_and_payload(&self) -> (&BatchHeader, Bytes) {
        (self.header(), self.payload())
    }
}

/// Decompresses an already accepted batch and iterates over its records.
pub fn records(batch: &impl RecordSource) -> RecordIter {
    let (header, payload) = batch.header_and_payload();
    let limit = ValidationLimits::STORED_BATCH_BYTES;
    RecordIter {
        header: *header,
        decompressed: decompress_payload(header, &payload, limit, Framing::Lenient),
        position: 0,
        index: 0,
        remaining: header.record_count,
    }
}

impl Iterator for RecordIter {
    type Item = Result<Record, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.remaining <= 0 {
            return None;
        }
        match self.decompressed.as_ref().map_err(|reason| *reason).and_then(|all| self.read(all)) {
            Ok((record, at)) => {
                self.position = at;
                self.index = self.index.saturating_add(1);
                self.remaining -= 1;
                Some(Ok(record))
            }
            Err(reason) => {
                self.remaining = 0;
                Some(Err(BatchError::in_batch(reason, &self.header)))
            }
        }
    }
}

impl RecordIter {
    fn read(&self, all: &Bytes) -> Result<(Record, usize), BatchErrorReason> {
        let malformed = BatchErrorReason::BadRecord(self.index);
        let mut cursor = RecordCursor::new(all, self.position);
        let view = cursor.record().ok_or(malformed)?;
        let slice = |range: Range<usize>| all.slice(range);
        let mut header_cursor = RecordCursor::within(all, view.headers);
        let headers = (0..view.header_count).map(|_| {
            let (key, value) = header_cursor.header()?;
            Some(RecordHeader { key: slice(key), value: value.map(slice) })
        });
        let headers = headers.collect::<Option<Vec<_>>>().ok_or(malformed)?;
        let record = Record {
            offset_delta: view.offset_delta,
            timestamp: timestamp_of(&self.header, view.timestamp_delta),
            key: view.key.map(slice),
            value: view.value.map(slice),
            headers,
        };
        Ok((record, cursor.position()))
    }
}

fn timestamp_of(header: &BatchHeader, delta: i64) -> i64 {
    match header.timestamp_type() {
        TimestampType::CreateTime => header.base_timestamp.wrapping_add(delta),
        TimestampType::LogAppendTime => header.max_timestamp,
    }
}

/// Returns the decompressed payload.
fn decompress_payload(
    header: &BatchHeader,
    payload: &Bytes,
    limit: usize,
    framing: Framing,
) -> Result<Bytes, BatchErrorReason> {
    match header.compression() {
        None => Err(BatchErrorReason::UnknownCodec(header.attributes.codec())),
        Some(Compression::None) => Ok(payload.clone()),
        Some(codec) => match decompress::decompress(codec, payload, limit, framing) {
            Ok(bytes) => Ok(bytes.into()),
            Err(DecompressError::Corrupt) => Err(BatchErrorReason::Undecodable),
            Err(DecompressError::TooLarge) => Err(BatchErrorReason::DecompressedTooLarge),
        },
    }
}

/// Validates every record of a producer's batch (`docs/protocol.md` §2.1, rows 19 and 20) without
/// materializing them.
///
/// This is stricter than Apache Kafka in one respect. Kafka accepts wrong offset deltas in an
/// uncompressed batch, which gives the records wrong offsets. Verdict rejects them.
pub(super) fn validate_records(
    header: &BatchHeader,
    payload: &Bytes,
    limits: &ValidationLimits,
) -> Result<RecordSummary, BatchErrorReason> {
    let all =
        decompress_payload(header, payload, limits.max_decompressed_batch_bytes, Framing::Strict)?;
    let count = u32::try_from(header.record_count).unwrap_or(0);
    if !can_hold(all.len(), count as usize) {
        return Err(BatchErrorReason::BadRecord(count.saturating_sub(1)));
    }
    let mut cursor = RecordCursor::new(&all, 0);
    let mut summary =
        RecordSummary { min_timestamp: i64::MAX, max_timestamp: i64::MIN, has_null_key: false };
    for index in 0..count {
        let record = cursor.record().ok_or(BatchErrorReason::BadRecord(index))?;
        if record.body_length > limits.max_decompressed_record_bytes {
            return Err(BatchErrorReason::RecordTooLarge(index));
        }
        if i64::from(record.offset_delta) != i64::from(index) {
            return Err(BatchErrorReason::BadOffsetDelta(index));
        }
        let timestamp = timestamp_of(header, record.timestamp_delta);
        summary.min_timestamp = summary.min_timestamp.min(timestamp);
        summary.max_timestamp = summary.max_timestamp.max(timestamp);
        summary.has_null_key |= record.key.is_none();
    }
    match cursor.remaining() {
        0 => Ok(summary),
        left => Err(BatchErrorReason::TrailingBytes(left)),
    }
}
