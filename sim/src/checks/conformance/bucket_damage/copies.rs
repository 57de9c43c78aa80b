//! Finds the intact copies of batches in a bucket.
//!
//! The search knows only Kafka's batch format, and tries every position of every object. It shares no
//! code with the broker's readers, so it does not miss what they miss.

use verdict_collections::ChunkSet;
use verdict_core::types::{Offset, ProducerId};

/// The size of a batch's header.
const HEADER_BYTES: usize = 61;
/// The position of the first byte that the CRC covers.
const CRC_START: usize = 21;
const CONTROL_FLAG: u8 = 0x20;

/// Identifies a batch of the workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum BatchId {
    /// No two records of the workload have the same content.
    Record { offset: Offset, crc: u32 },
    /// The markers of one transaction in different partitions can be equal.
    Marker { offset: Offset, producer: (ProducerId, i16) },
}

impl BatchId {
    /// Returns the identity that a produced batch has at this offset.
    pub(super) fn of_record(batch: &[u8], offset: Offset) -> Self {
        let crc = field(batch, 17).expect("a batch has a header");
        Self::Record { offset, crc: u32::from_be_bytes(crc) }
    }

    /// Parses the batch at the start of `bytes`, if there is one with a valid CRC.
    fn parse(bytes: &[u8]) -> Option<Self> {
        if bytes.get(16) != Some(&2) {
            return None;
        }
        let size = 12 + u32::from_be_bytes(field(bytes, 8)?) as usize;
        let batch = bytes.get(..size).filter(|_| size >= HEADER_BYTES)?;
        let crc = u32::from_be_bytes(field(batch, 17)?);
        if crc32c::crc32c(&batch[CRC_START..]) != crc {
            return None;
        }
        let offset = i64::from_be_bytes(field(batch, 0)?);
        if batch[22] & CONTROL_FLAG == 0 {
            return Some(Self::Record { offset, crc });
        }
        let producer =
            (i64::from_be_bytes(field(batch, 43)?), i16::from_be_bytes(field(batch, 51)?));
        Some(Self::Marker { offset, producer })
    }
}

fn field<const N: usize>(bytes: &[u8], position: usize) -> Option<[u8; N]> {
    bytes.get(position..)?.first_chunk().copied()
}

/// Returns the intact batches in some objects.
pub(super) fn batches_in<'a>(objects: impl IntoIterator<Item = &'a [u8]>) -> ChunkSet<BatchId> {
    let mut found = ChunkSet::new();
    for object in objects {
        found.extend((0..object.len()).filter_map(|position| BatchId::parse(&object[position..])));
    }
    found
}

/// Returns the intact batches of an object that have an older leader epoch than its newest.
pub(super) fn inherited_batches_in(object: &[u8]) -> impl Iterator<Item = BatchId> {
    let with_epoch = |position: usize| {
        let bytes = &object[position..];
        Some((BatchId::parse(bytes)?, i32::from_be_bytes(field(bytes, 12)?)))
    };
    let batches: Vec<_> = (0..object.len()).filter_map(with_epoch).collect();
    let newest = batches.iter().map(|(_, epoch)| *epoch).max();
    batches.into_iter().filter(move |(_, epoch)| Some(*epoch) < newest).map(|(id, _)| id)
}

/// Returns the end of the first run of adjacent batches that ends at or after `position`. Outside a
/// segment, only the bytes before a run name its partition.
pub(super) fn end_of_run(object: &[u8], position: usize) -> usize {
    const LENGTH_PREFIX_BYTES: usize = 4;
    let end_of_batch = |start: usize| {
        let bytes = object.get(start..)?;
        BatchId::parse(bytes)?;
        Some(start + 12 + u32::from_be_bytes(field(bytes, 8)?) as usize)
    };
    let mut ends = (0..object.len()).filter_map(end_of_batch);
    let last =
        ends.find(|end| *end >= position && end_of_batch(end + LENGTH_PREFIX_BYTES).is_none());
    last.unwrap_or(object.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workloads::client::records::{NO_PRODUCER, batch};

    #[test]
    fn batch_is_found_at_any_position_unless_a_bit_is_flipped() {
        let batch = batch(NO_PRODUCER, 1, &[7]);
        let mut object = [b"header", &batch[..], b"trailer"].concat();
        let found = Vec::from_iter(batches_in([&object[..]]));
        assert_eq!(found, [BatchId::of_record(&batch, 0)]);
        object[batch.len()] ^= 1;
        assert!(batches_in([&object[..]]).is_empty());
    }
}
