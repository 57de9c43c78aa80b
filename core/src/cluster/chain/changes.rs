//! The content of a journal object: changes to the broker's partitions, in order.
//!
//! ```text
//! topic id u128, partition i32, leader epoch i32, kind i8
//!   1 append: length i32, the batch in Kafka's format
//!   2 new log start offset: offset i64
//! ```

use alloc::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};

use crate::batch::{BatchHeader, StoredBatch, batches};
use crate::cluster::batch_locations::BatchLocator;
use crate::cluster::{Leadership, LogChange, SharedChange};
use crate::codec::{RecordDecodeError, RecordReader};
use crate::types::{PartitionId, TopicId};

pub(in crate::cluster) const APPEND: i8 = 1;
pub(in crate::cluster) const LOG_START: i8 = 2;
/// The size of the header of a change.
const HEAD_BYTES: usize = 16 + 4 + 4 + 1;
/// Payloads of at least this size are shared instead of copied.
const SHARED_BYTES_MIN: usize = 4096;

/// Returns the encoded size of a change, in bytes.
pub(crate) fn size_of(change: &SharedChange) -> usize {
    HEAD_BYTES
        + match &change.what {
            LogChange::Append(batch) => 4 + batch.size(),
            LogChange::LogStart(_) => 8,
        }
}

/// Encodes changes.
pub(crate) fn encode(changes: &[SharedChange]) -> Vec<Bytes> {
    let mut parts = Vec::new();
    let mut open = BytesMut::with_capacity(
        changes.iter().map(size_of).filter(|size| *size < SHARED_BYTES_MIN).sum(),
    );
    for SharedChange { partition, epoch, what } in changes {
        open.put_u128(partition.topic_id.0);
        open.put_i32(partition.partition);
        open.put_i32(*epoch);
        match what {
            LogChange::Append(batch) => {
                open.put_i8(APPEND);
                put_batch(&mut parts, &mut open, batch);
            }
            LogChange::LogStart(offset) => {
                open.put_i8(LOG_START);
                open.put_i64(*offset);
            }
        }
    }
    parts.push(open.freeze());
    parts
}

/// Returns the positions of the batches in the encoding of `changes`.
pub(crate) fn locate(changes: &[SharedChange]) -> BatchLocator {
    let mut locator = BatchLocator::default();
    let mut position = 0;
    for change in changes {
        if let LogChange::Append(batch) = &change.what {
            let leadership = Leadership::new(change.partition, change.epoch);
            locator.add(leadership, batch, (position + HEAD_BYTES) as u64);
        }
        position += size_of(change);
    }
    locator
}

/// Encodes a length-prefixed batch. Large payloads are shared instead of copied.
pub(crate) fn put_batch(parts: &mut Vec<Bytes>, open: &mut BytesMut, batch: &StoredBatch) {
    let size = u32::try_from(batch.size()).expect("a batch is at most 2 GiB");
    open.put_u32(size);
    for part in batch.as_parts() {
        if part.len() < SHARED_BYTES_MIN {
            open.put_slice(part);
        } else {
            parts.extend([open.split().freeze(), part.clone()]);
        }
    }
}

/// Decodes a length-prefixed batch. `reader` must be reading from `whole`.
pub(crate) fn take_batch(
    whole: &Bytes,
    reader: &mut RecordReader<'_>,
) -> Result<StoredBatch, RecordDecodeError> {
    let size = usize::try_from(reader.i32()?).map_err(|_| RecordDecodeError::BadLength)?;
    let bytes = whole.slice_ref(reader.take(size)?);
    match batches(bytes).next() {
        Some(Ok(batch)) if batch.size() == size => Ok(batch.into()),
        _ => Err(RecordDecodeError::BadLength),
    }
}

/// Returns the batches whose records are a buffer of their own in the encoding of `changes`.
pub(crate) fn shared_records(
    changes: &[SharedChange],
) -> impl Iterator<Item = (&BatchHeader, &[u8])> {
    changes.iter().filter_map(|change| {
        let LogChange::Append(batch) = &change.what else { return None };
        let [_, records] = batch.as_parts();
        (records.len() >= SHARED_BYTES_MIN).then_some((batch.header(), &records[..]))
    })
}

/// Decodes changes.
pub(crate) fn decode(bytes: &Bytes) -> Result<Vec<SharedChange>, RecordDecodeError> {
    let mut reader = RecordReader::new(bytes);
    let mut changes = Vec::new();
    while !reader.is_empty() {
        let topic_id = TopicId(reader.uuid()?);
        let partition = PartitionId { topic_id, partition: reader.i32()? };
        let epoch = reader.i32()?;
        let what = match reader.i8()? {
            APPEND => LogChange::Append(take_batch(bytes, &mut reader)?),
            LOG_START => LogChange::LogStart(reader.i64()?),
            kind => return Err(RecordDecodeError::UnknownVersion(kind.into())),
        };
        changes.push(SharedChange { partition, epoch, what });
    }
    Ok(changes)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::batch::{BatchBuilder, join};

    /// Returns a batch with one record.
    pub(in crate::cluster) fn batch(base_offset: i64, value: &[u8]) -> StoredBatch {
        let mut batch = BatchBuilder::new(1);
        batch.push(None, Some(value), &[]);
        batch.build().store_at(base_offset, 3, None)
    }

    #[test]
    fn small_and_large_changes_round_trip() {
        let partition = PartitionId { topic_id: TopicId(7), partition: 2 };
        let change = |what| SharedChange { partition, epoch: 4, what };
        let changes = [
            change(LogChange::Append(batch(0, b"small"))),
            change(LogChange::Append(batch(1, &[7; 9_000]))),
            change(LogChange::LogStart(1)),
        ];
        let bytes = join(&encode(&changes));
        assert_eq!(bytes.len(), changes.iter().map(size_of).sum::<usize>());
        let read = decode(&bytes).unwrap();
        assert_eq!(encode(&read).concat(), bytes);
        assert_eq!(read.len(), 3);
        for end in (1..bytes.len()).step_by(97) {
            let cut = decode(&bytes.slice(..end));
            assert!(cut.is_err() || cut.unwrap().len() < 3, "{end}");
        }
    }
}
