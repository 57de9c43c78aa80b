//! The record format of `__transaction_state`: Kafka's `TransactionLogKey` and
//! `TransactionLogValue`.
//!
//! This format is persisted, so fields must never be renumbered or reordered. See
//! `docs/protocol.md` §9.2.
//!
//! Key: int16 type 0, then the transactional id (int16 length and bytes).
//!
//! Value: int16 version, then producer id, epoch, timeout, status, partitions by topic, last
//! update, start. Version 1 is flexible: compact lengths, and the tags 0 previous_producer_id, 1
//! next_producer_id, 2 client_transaction_version, 3 next_producer_epoch (KIP-939: in Kafka's
//! schema, never written by 4.4.0). A null value is a tombstone.
//!
//! Verdict adds the tags [`LAST_EPOCH_TAG`], [`ABORTED_TAG`] and [`REPLACED_TAG`], which Kafka ignores
//! (docs/decisions/0016).

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};
use verdict_collections::ChunkSet;

use super::TxnState;
use super::metadata::{TV2, TransactionMetadata};
use crate::codec::{RecordDecodeError, RecordReader, put_uvarint};
use crate::types::{NO_PRODUCER_EPOCH, NO_PRODUCER_ID, TopicName, TopicPartition};

/// The tag for last_producer_epoch (int16), which identifies a retried InitProducerId. Apache Kafka
/// 4.4.0 does not persist that field (KAFKA-20357). The number is far above Kafka's tags to avoid
/// collisions.
const LAST_EPOCH_TAG: u32 = 1_000;
/// An empty tag whose presence means that the coordinator aborted the transaction.
const ABORTED_TAG: u32 = 1_001;
/// An empty tag whose presence means that a second instance has initialized the id.
const REPLACED_TAG: u32 = 1_002;

/// An error decoding a record of `__transaction_state`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum TxnRecordError {
    /// The key type or value version is from a newer Kafka. Loading skips an unknown key type, but
    /// fails on an unknown value version.
    #[error("unknown transaction log record version")]
    UnknownVersion,
    /// The record is corrupt.
    #[error("corrupt transaction log record")]
    Damaged,
}

/// Encodes the key for a transactional id. An id longer than 32767 bytes, the limit in requests, is
/// truncated.
pub(crate) fn encode_key(transactional_id: &str) -> Bytes {
    let mut out = BytesMut::with_capacity(4 + transactional_id.len());
    out.put_i16(0);
    put_string(&mut out, transactional_id);
    out.freeze()
}

/// Decodes the transactional id from the key of a transaction log record.
///
/// # Errors
/// Returns an error if the key is corrupt or of an unknown type.
pub fn decode_key(key: &Bytes) -> Result<Arc<str>, TxnRecordError> {
    let mut reader = RecordReader::new(key);
    if reader.i16().map_err(corrupt)? != 0 {
        return Err(TxnRecordError::UnknownVersion);
    }
    reader.string().map(Arc::from).map_err(corrupt)
}

/// Encodes metadata in the format for the cluster's transaction.version. A kept transaction, a
/// rotated producer id, a replaced instance and the fact that a decision bumped the epoch can only be stored in tagged
/// fields, so such records use value version 1 even at transaction.version 0.
pub(crate) fn encode_value(metadata: &TransactionMetadata, transaction_version: i16) -> Bytes {
    let has_next = metadata.next_producer_id != NO_PRODUCER_ID;
    // Otherwise the retry of EndTxn would look like the request of a fenced producer.
    let has_bumped = metadata.client_version == TV2
        && !matches!(metadata.state, TxnState::Empty | TxnState::Ongoing);
    let flexible = transaction_version >= 1
        || metadata.is_kept()
        || has_next
        || has_bumped
        || metadata.was_replaced;
    let mut out = BytesMut::with_capacity(64);
    out.put_i16(i16::from(flexible));
    out.put_i64(metadata.producer_id);
    out.put_i16(metadata.producer_epoch);
    out.put_i32(metadata.timeout_ms);
    out.put_u8(metadata.state.id());
    put_partitions(&mut out, metadata, flexible);
    out.put_i64(metadata.last_update_ms);
    out.put_i64(metadata.start_ms);
    if flexible {
        put_tags(&mut out, metadata);
    }
    out.freeze()
}

fn put_partitions(out: &mut BytesMut, metadata: &TransactionMetadata, flexible: bool) {
    if metadata.state == TxnState::Empty {
        if flexible {
            out.put_u8(0);
        } else {
            out.put_i32(-1);
        }
        return;
    }
    // The set is ordered by topic.
    let partitions: Vec<&TopicPartition> = metadata.partitions.iter().collect();
    let topics = partitions.chunk_by(|one, next| one.topic == next.topic);
    put_length(out, topics.clone().count(), flexible);
    for of_topic in topics {
        let topic = &of_topic[0].topic;
        if flexible {
            put_length(out, topic.as_str().len(), true);
            out.put_slice(topic.as_str().as_bytes());
        } else {
            put_string(out, topic.as_str());
        }
        put_length(out, of_topic.len(), flexible);
        for partition in of_topic {
            out.put_i32(partition.partition);
        }
        if flexible {
            out.put_u8(0);
        }
    }
}

fn put_tags(out: &mut BytesMut, metadata: &TransactionMetadata) {
    let previous = metadata.previous_producer_id != NO_PRODUCER_ID;
    let next = metadata.next_producer_id != NO_PRODUCER_ID;
    let client = metadata.client_version != 0;
    let kept = metadata.is_kept();
    let last = metadata.last_producer_epoch != NO_PRODUCER_EPOCH;
    let aborted = metadata.aborted_by_coordinator;
    let replaced = metadata.was_replaced;
    let count =
        [previous, next, client, kept, last, aborted, replaced].into_iter().map(u8::from).sum();
    out.put_u8(count);
    if previous {
        out.put_slice(&[0, 8]);
        out.put_i64(metadata.previous_producer_id);
    }
    if next {
        out.put_slice(&[1, 8]);
        out.put_i64(metadata.next_producer_id);
    }
    if client {
        out.put_slice(&[2, 2]);
        out.put_i16(metadata.client_version);
    }
    if kept {
        out.put_slice(&[3, 2]);
        out.put_i16(metadata.next_producer_epoch);
    }
    if last {
        put_uvarint(out, LAST_EPOCH_TAG);
        out.put_u8(2);
        out.put_i16(metadata.last_producer_epoch);
    }
    if aborted {
        put_uvarint(out, ABORTED_TAG);
        out.put_u8(0);
    }
    if replaced {
        put_uvarint(out, REPLACED_TAG);
        out.put_u8(0);
    }
}

/// What a value says about its transaction, for a tool that reads the log.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordedTxn {
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub state: TxnState,
    pub partitions: Vec<TopicPartition>,
}

impl RecordedTxn {
    /// Decodes a value.
    pub fn decode(value: &Bytes) -> Result<Self, TxnRecordError> {
        let TransactionMetadata { producer_id, producer_epoch, state, partitions, .. } =
            decode_value(value)?;
        Ok(Self {
            producer_id,
            producer_epoch,
            state,
            partitions: partitions.into_iter().collect(),
        })
    }
}

/// Decodes a value. Fields that version 0 lacks get their defaults.
pub(crate) fn decode_value(value: &Bytes) -> Result<TransactionMetadata, TxnRecordError> {
    let mut reader = RecordReader::new(value);
    let flexible = match reader.i16().map_err(corrupt)? {
        0 => false,
        1 => true,
        2.. => return Err(TxnRecordError::UnknownVersion),
        _ => return Err(TxnRecordError::Damaged),
    };
    let producer_id = reader.i64().map_err(corrupt)?;
    let producer_epoch = reader.i16().map_err(corrupt)?;
    let timeout_ms = reader.i32().map_err(corrupt)?;
    let status = reader.i8().map_err(corrupt)?;
    let state = match TxnState::from_id(status).ok_or(TxnRecordError::Damaged)? {
        // These states are only ever pending. Kafka never writes them, and loading could not resume
        // from them.
        TxnState::Dead | TxnState::PrepareEpochFence => return Err(TxnRecordError::Damaged),
        state => state,
    };
    let partitions = read_partitions(&mut reader, flexible).map_err(corrupt)?;
    let last_update_ms = reader.i64().map_err(corrupt)?;
    let start_ms = reader.i64().map_err(corrupt)?;
    let mut metadata = TransactionMetadata {
        producer_id,
        previous_producer_id: NO_PRODUCER_ID,
        next_producer_id: NO_PRODUCER_ID,
        producer_epoch,
        next_producer_epoch: NO_PRODUCER_EPOCH,
        last_producer_epoch: NO_PRODUCER_EPOCH,
        timeout_ms,
        state,
        partitions: if state == TxnState::Empty { ChunkSet::new() } else { partitions },
        start_ms,
        last_update_ms,
        client_version: 0,
        aborted_by_coordinator: false,
        was_replaced: false,
    };
    if flexible {
        read_tags(&mut reader, &mut metadata).map_err(corrupt)?;
    }
    let open = state == TxnState::Ongoing || state.is_prepared();
    if !open || metadata.next_producer_id < 0 || metadata.next_producer_epoch < 0 {
        metadata.next_producer_epoch = NO_PRODUCER_EPOCH;
    }
    Ok(metadata)
}

const fn corrupt(_: RecordDecodeError) -> TxnRecordError {
    TxnRecordError::Damaged
}

/// Reads an array length. Returns `None` for null.
fn read_length(
    reader: &mut RecordReader<'_>,
    flexible: bool,
) -> Result<Option<usize>, RecordDecodeError> {
    match if flexible { i64::from(reader.uvarint()?) - 1 } else { i64::from(reader.i32()?) } {
        -1 => Ok(None),
        length => usize::try_from(length).map(Some).map_err(|_| RecordDecodeError::BadLength),
    }
}

fn read_partitions(
    reader: &mut RecordReader<'_>,
    flexible: bool,
) -> Result<ChunkSet<TopicPartition>, RecordDecodeError> {
    let mut partitions = ChunkSet::new();
    // Nothing is preallocated for the untrusted length, and each element consumes input.
    for _ in 0..read_length(reader, flexible)?.unwrap_or(0) {
        let topic =
            TopicName::from(if flexible { reader.compact_string()? } else { reader.string()? });
        for _ in 0..read_length(reader, flexible)?.ok_or(RecordDecodeError::UnexpectedNull)? {
            partitions.insert(TopicPartition { topic: topic.clone(), partition: reader.i32()? });
        }
        if flexible {
            reader.tagged_fields(|_, _| Ok(()))?;
        }
    }
    Ok(partitions)
}

fn read_tags(
    reader: &mut RecordReader<'_>,
    metadata: &mut TransactionMetadata,
) -> Result<(), RecordDecodeError> {
    reader.tagged_fields(|tag, mut field| {
        match tag {
            0 => metadata.previous_producer_id = field.i64()?,
            1 => metadata.next_producer_id = field.i64()?,
            2 => metadata.client_version = field.i16()?,
            3 => metadata.next_producer_epoch = field.i16()?,
            LAST_EPOCH_TAG => metadata.last_producer_epoch = field.i16()?,
            ABORTED_TAG => metadata.aborted_by_coordinator = true,
            REPLACED_TAG => metadata.was_replaced = true,
            // Ignore tags from newer Kafka versions.
            _ => {}
        }
        Ok(())
    })
}

/// Writes an array length. With `flexible`, writes the compact form (length plus one), which
/// strings also use.
fn put_length(out: &mut BytesMut, length: usize, flexible: bool) {
    // Request size limits keep the actual lengths far below this limit.
    let length = u32::try_from(length).unwrap_or(u32::MAX - 1);
    if !flexible {
        out.put_u32(length);
        return;
    }
    put_uvarint(out, length + 1);
}

fn put_string(out: &mut BytesMut, text: &str) {
    let mut end = text.len().min(i16::MAX.unsigned_abs().into());
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    out.put_u16(end as u16);
    out.put_slice(&text.as_bytes()[..end]);
}

#[cfg(test)]
#[path = "records_tests.rs"]
mod tests;
