//! Rewrites batches for log compaction, with fewer or no records at the same offsets
//! (`MemoryRecords.filterTo`, KIP-534), and for recompression.

use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};

use super::build::put_record;
use super::{
    BatchAttributes, BatchHeader, CheckedBatch, Compression, Record, ValidationLimits, compress,
    crc_of, decompress, encode_header,
};

/// The attribute bits that are retained when a batch is rebuilt. Clients may not set a delete
/// horizon, and the remaining bits are unused.
const RETAINED_ATTRIBUTES: i16 =
    BatchAttributes::LOG_APPEND_TIME | BatchAttributes::TRANSACTIONAL | BatchAttributes::CONTROL;

/// Rebuilds a batch with a subset of its records, using its original codec. The records keep their
/// offsets and timestamps, and the batch keeps its offset range, producer and sequences.
/// `delete_horizon_ms` sets how long tombstones or the marker are retained. If it is `None`, any
/// existing delete horizon is kept.
///
/// Returns `None` if the codec is unknown or fails, or if the batch would exceed 2 GiB.
#[must_use]
pub fn rewrite(
    original: &BatchHeader,
    records: &[Record],
    delete_horizon_ms: Option<i64>,
) -> Option<CheckedBatch> {
    let mut header = *original;
    if let Some(horizon_ms) = delete_horizon_ms {
        header.attributes.0 |= BatchAttributes::DELETE_HORIZON;
        header.base_timestamp = horizon_ms;
    } else if header.delete_horizon_ms().is_none() {
        header.base_timestamp = records.first()?.timestamp;
    }
    let mut body = BytesMut::new();
    for record in records {
        put_record(&mut body, &header, record);
    }
    header.record_count = i32::try_from(records.len()).ok()?;
    header.max_timestamp = records.iter().map(|record| record.timestamp).max()?;
    let compressed = compress::compress(header.compression()?, None, &body)?;
    finish_batch(header, compressed.into())
}

/// Rebuilds a batch without records, to preserve a producer's sequences or the end offset of the
/// cleaned range. Never returns `None` for a header read from a log.
#[must_use]
pub fn emptied(original: &BatchHeader) -> Option<CheckedBatch> {
    let header = BatchHeader {
        attributes: BatchAttributes(original.attributes.0 & RETAINED_ATTRIBUTES),
        base_timestamp: original.max_timestamp,
        record_count: 0,
        ..*original
    };
    finish_batch(header, Bytes::new())
}

/// Recompresses a batch with another codec, keeping its record summary. Returns `None` if the
/// records cannot be decompressed within the limits or the codec fails.
#[must_use]
#[doc(hidden)]
pub fn recompressed(
    batch: &CheckedBatch,
    codec: Compression,
    level: Option<i32>,
) -> Option<CheckedBatch> {
    let mut header = *batch.header();
    let limit = ValidationLimits::STORED_BATCH_BYTES;
    let plain = decompress::decompress(
        header.compression()?,
        &batch.payload(),
        limit,
        decompress::Framing::Lenient,
    )
    .ok()?;
    let compressed = compress::compress(codec, level, &plain)?;
    header.attributes =
        BatchAttributes(header.attributes.0 & RETAINED_ATTRIBUTES).with_codec(codec);
    Some(CheckedBatch { facts: batch.facts, ..finish_batch(header, compressed.into())? })
}

fn finish_batch(mut header: BatchHeader, records: Bytes) -> Option<CheckedBatch> {
    let size = BatchHeader::LENGTH.checked_add(records.len())?;
    header.batch_length = i32::try_from(size - BatchHeader::LOG_OVERHEAD).ok()?;
    header.crc = crc_of(&header, &records);
    let parts: Vec<Bytes> = [encode_header(&header), records].into();
    Some(CheckedBatch { header, bytes: super::join(&parts), facts: None })
}
