//! Builds the batches that the broker writes itself: coordinator records and transaction markers.

use bytes::{BufMut, Bytes, BytesMut};

use super::{
    BatchAttributes, BatchHeader, CheckedBatch, Record, RecordHeader, RecordSource, RecordSummary,
    crc_of, records,
};
use crate::types::{
    NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE, ProducerEpoch, ProducerId, TxnDecision,
    TxnMarker,
};

/// A builder for one uncompressed batch.
#[derive(Clone, Debug)]
pub struct BatchBuilder {
    header: BatchHeader,
    timestamp_ms: i64,
    records: BytesMut,
    facts: Option<RecordSummary>,
}

impl BatchBuilder {
    /// Creates an empty batch with no producer. Records get the timestamp `timestamp_ms`.
    #[must_use]
    pub fn new(timestamp_ms: i64) -> Self {
        let header = BatchHeader {
            base_offset: 0,
            batch_length: 0,
            partition_leader_epoch: -1,
            magic: 2,
            crc: 0,
            attributes: BatchAttributes::default(),
            last_offset_delta: -1,
            base_timestamp: timestamp_ms,
            max_timestamp: timestamp_ms,
            producer_id: NO_PRODUCER_ID,
            producer_epoch: NO_PRODUCER_EPOCH,
            base_sequence: NO_SEQUENCE,
            record_count: 0,
        };
        Self { header, timestamp_ms, records: BytesMut::new(), facts: None }
    }

    /// Sets the producer id, producer epoch and base sequence.
    #[must_use]
    pub const fn producer(
        mut self,
        producer_id: ProducerId,
        producer_epoch: ProducerEpoch,
        base_sequence: i32,
    ) -> Self {
        self.header.producer_id = producer_id;
        self.header.producer_epoch = producer_epoch;
        self.header.base_sequence = base_sequence;
        self
    }

    /// Marks the batch as transactional.
    #[must_use]
    pub const fn transactional(mut self) -> Self {
        self.header.attributes.0 |= BatchAttributes::TRANSACTIONAL;
        self
    }

    /// Marks the batch as a control batch.
    #[must_use]
    pub const fn control(mut self) -> Self {
        self.header.attributes.0 |= BatchAttributes::CONTROL;
        self
    }

    /// Sets the timestamp (ms) of records added from now on.
    #[must_use]
    pub const fn at(mut self, timestamp_ms: i64) -> Self {
        self.timestamp_ms = timestamp_ms;
        self
    }

    /// Adds a record.
    #[must_use]
    pub fn record(
        mut self,
        key: Option<Bytes>,
        value: Option<Bytes>,
        headers: &[RecordHeader],
    ) -> Self {
        self.push(key.as_deref(), value.as_deref(), headers);
        self
    }

    /// Adds a record without consuming the builder.
    pub fn push(&mut self, key: Option<&[u8]>, value: Option<&[u8]>, headers: &[RecordHeader]) {
        let timestamp_delta = self.timestamp_ms.wrapping_sub(self.header.base_timestamp);
        let offset_delta = self.header.record_count;
        put_parts(&mut self.records, timestamp_delta, offset_delta, key, value, headers);

        self.header.record_count += 1;
        self.header.last_offset_delta += 1;
        let before = self.facts;
        let at = self.timestamp_ms;
        let summary = RecordSummary {
            min_timestamp: before.map_or(at, |summary| summary.min_timestamp.min(at)),
            max_timestamp: before.map_or(at, |summary| summary.max_timestamp.max(at)),
            has_null_key: before.is_some_and(|summary| summary.has_null_key) || key.is_none(),
        };
        self.header.max_timestamp = summary.max_timestamp;
        self.facts = Some(summary);
    }

    /// Returns the current size of the batch in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        BatchHeader::LENGTH + self.records.len()
    }

    /// Builds the batch.
    ///
    /// # Panics
    ///
    /// Panics if the records exceed 2 GiB. Callers split their records into much smaller batches.
    #[must_use]
    pub fn build(mut self) -> CheckedBatch {
        self.header.batch_length = i32::try_from(self.size() - BatchHeader::LOG_OVERHEAD)
            .expect("callers split records into batches below max.message.bytes");
        self.header.crc = crc_of(&self.header, &self.records);
        let mut bytes = BytesMut::with_capacity(self.size());
        self.header.encode(&mut bytes);
        bytes.extend_from_slice(&self.records);
        CheckedBatch { header: self.header, bytes: bytes.freeze(), facts: self.facts }
    }
}

/// Encodes a record for a batch with the given header.
pub(super) fn put_record(out: &mut BytesMut, header: &BatchHeader, record: &Record) {
    let timestamp_delta = record.timestamp.wrapping_sub(header.base_timestamp);
    let key = record.key.as_deref();
    let value = record.value.as_deref();
    put_parts(out, timestamp_delta, record.offset_delta, key, value, &record.headers);
}

fn put_parts(
    out: &mut BytesMut,
    timestamp_delta: i64,
    offset_delta: i32,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: &[RecordHeader],
) {
    let in_headers = headers
        .iter()
        .map(|header| nullable_bytes(Some(&header.key)) + nullable_bytes(header.value.as_deref()));
    let length = 1
        + varlong_bytes(timestamp_delta)
        + varlong_bytes(i64::from(offset_delta))
        + nullable_bytes(key)
        + nullable_bytes(value)
        + varlong_bytes(headers.len() as i64)
        + in_headers.sum::<usize>();
    out.reserve(varlong_bytes(length as i64) + length);
    put_varlong(out, length as i64);
    out.put_i8(0);
    put_varlong(out, timestamp_delta);
    put_varlong(out, i64::from(offset_delta));
    put_nullable(out, key);
    put_nullable(out, value);
    put_varlong(out, headers.len() as i64);
    for header in headers {
        put_nullable(out, Some(&header.key));
        put_nullable(out, header.value.as_deref());
    }
}

/// Zigzag-encodes `value`, so that small values of either sign have a short varlong.
const fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)).cast_unsigned()
}

/// Returns the number of bytes that [`put_varlong`] writes: one per seven bits.
const fn varlong_bytes(value: i64) -> usize {
    let bits = u64::BITS - (zigzag(value) | 1).leading_zeros();
    bits.div_ceil(7) as usize
}

/// Returns the number of bytes that [`put_nullable`] writes.
fn nullable_bytes(bytes: Option<&[u8]>) -> usize {
    bytes.map_or(varlong_bytes(-1), |bytes| varlong_bytes(bytes.len() as i64) + bytes.len())
}

/// Writes a signed varint in the zigzag encoding.
#[doc(hidden)]
pub fn put_varlong(out: &mut BytesMut, value: i64) {
    let mut rest = zigzag(value);
    while rest >= 0x80 {
        out.put_u8((rest as u8 & 0x7f) | 0x80);
        rest >>= 7;
    }
    out.put_u8(rest as u8);
}

fn put_nullable(out: &mut BytesMut, bytes: Option<&[u8]>) {
    match bytes {
        None => put_varlong(out, -1),
        Some(bytes) => {
            put_varlong(out, bytes.len() as i64);
            out.extend_from_slice(bytes);
        }
    }
}

// These values are persisted in control records and must never change.
const CONTROL_ABORT: i16 = 0;
const CONTROL_COMMIT: i16 = 1;
const CONTROL_VERSION: i16 = 0;

/// Builds the control batch for a marker (`docs/protocol.md` §6.6), with timestamp `now_ms`.
#[must_use]
pub fn control_batch(marker: &TxnMarker, now_ms: i64) -> CheckedBatch {
    let mut key = BytesMut::with_capacity(4);
    key.put_i16(CONTROL_VERSION);
    key.put_i16(match marker.decision {
        TxnDecision::Abort => CONTROL_ABORT,
        TxnDecision::Commit => CONTROL_COMMIT,
    });
    let mut value = BytesMut::with_capacity(6);
    value.put_i16(CONTROL_VERSION);
    value.put_i32(marker.coordinator_epoch);
    BatchBuilder::new(now_ms)
        .producer(marker.producer_id, marker.producer_epoch, NO_SEQUENCE)
        .transactional()
        .control()
        .record(Some(key.freeze()), Some(value.freeze()), &[])
        .build()
}

/// Returns the decision and coordinator epoch of a marker, or `None` for data batches and other
/// control record types. For newer value versions, only the first field is read.
#[must_use]
pub fn parse_marker(batch: &impl RecordSource) -> Option<(TxnDecision, i32)> {
    let (header, _) = batch.header_and_payload();
    if !header.is_control() || !header.has_producer() {
        return None;
    }
    let record = records(batch).next()?.ok()?;
    let key = record.key?;
    let decision = match i16::from_be_bytes(key.get(2..4)?.try_into().ok()?) {
        CONTROL_ABORT => TxnDecision::Abort,
        CONTROL_COMMIT => TxnDecision::Commit,
        _ => return None,
    };
    let value = record.value?;
    Some((decision, i32::from_be_bytes(value.get(2..6)?.try_into().ok()?)))
}
