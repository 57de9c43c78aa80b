//! Derives producer state from a log's batches, in Apache Kafka's file formats.

use bytes::BufMut;
use verdict_collections::ChunkMap;

use super::ParsedBatch;

/// The sizes of a producer entry in a `.snapshot` and of an aborted transaction in a `.txnindex`.
const PRODUCER_BYTES: usize = 46;
pub(crate) const ABORTED_BYTES: usize = 34;

#[derive(Clone, Copy, Debug)]
struct ModelProducer {
    epoch: i16,
    /// The producer's last batch in this epoch.
    last: LastBatch,
    at_ms: i64,
    coordinator_epoch: i32,
    open_since: Option<i64>,
}

#[derive(Clone, Copy, Debug)]
struct LastBatch {
    sequence: i32,
    offset: i64,
    offset_delta: i32,
}

const NEW: ModelProducer = ModelProducer {
    epoch: -1,
    last: LastBatch { sequence: -1, offset: -1, offset_delta: 0 },
    at_ms: -1,
    coordinator_epoch: -1,
    open_since: None,
};

/// The producer state derived from all batches of a log.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProducerModel(ChunkMap<i64, ModelProducer>);

/// Returns whether a marker is an abort, and its coordinator epoch. Returns `None` for other
/// batches.
fn marker(batch: &ParsedBatch) -> Option<(bool, i32)> {
    // From the end: a header count of 0, a six-byte value, its length, and the marker type in the
    // key.
    let &[kind, _, _, _, a, b, c, d, _] = batch.bytes.last_chunk()?;
    let is_one = batch.header.is_control() && batch.header.record_count > 0;
    is_one.then(|| (kind == 0, i32::from_be_bytes([a, b, c, d])))
}

impl ProducerModel {
    /// Applies the next batch. Returns the `.txnindex` entry if it aborts a transaction.
    pub(crate) fn add(&mut self, batch: &ParsedBatch) -> Option<Vec<u8>> {
        let header = Some(&batch.header).filter(|header| header.has_producer())?;
        let producer = self.0.entry(header.producer_id).or_insert(NEW);
        if core::mem::replace(&mut producer.epoch, header.producer_epoch) != header.producer_epoch {
            producer.last = NEW.last;
        }
        producer.at_ms = header.max_timestamp;
        let Some((aborts, coordinator_epoch)) = marker(batch) else {
            producer.last = LastBatch {
                sequence: header.last_sequence(),
                offset: batch.end() - 1,
                offset_delta: header.last_offset_delta,
            };
            if header.is_transactional() && header.record_count > 0 {
                producer.open_since.get_or_insert(batch.base());
            }
            return None;
        };
        producer.coordinator_epoch = coordinator_epoch;
        let first = producer.open_since.take().filter(|_| aborts)?;
        let stable = self.0.values().filter_map(|other| other.open_since).min();
        let mut entry = vec![0, 0];
        for number in [header.producer_id, first, batch.base(), stable.unwrap_or(batch.end())] {
            entry.put_i64(number);
        }
        Some(entry)
    }

    /// Encodes the state as a `.snapshot` file.
    pub(crate) fn snapshot(&self) -> Vec<u8> {
        let mut body = (self.0.len() as i32).to_be_bytes().to_vec();
        for (id, producer) in &self.0 {
            body.put_i64(*id);
            body.put_i16(producer.epoch);
            body.put_i32(producer.last.sequence);
            body.put_i64(producer.last.offset);
            body.put_i32(producer.last.offset_delta);
            body.put_i64(producer.at_ms);
            body.put_i32(producer.coordinator_epoch);
            body.put_i64(producer.open_since.unwrap_or(-1));
        }
        [&[0, 1], &crc32c::crc32c(&body).to_be_bytes()[..], &body].concat()
    }
}

/// Returns the producer entries of a `.snapshot` file, or `None` if Apache Kafka could not read it.
pub(crate) fn parse_snapshot(bytes: &[u8]) -> Option<&[[u8; PRODUCER_BYTES]]> {
    let (crc, body) = bytes.strip_prefix(&[0, 1])?.split_first_chunk()?;
    let (count, entries) = body.split_first_chunk()?;
    let entries = entries.as_chunks().0.get(..u32::from_be_bytes(*count) as usize)?;
    (crc32c::crc32c(body) == u32::from_be_bytes(*crc)).then_some(entries)
}
