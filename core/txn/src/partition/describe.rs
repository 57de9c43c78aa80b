//! Describes a partition's producers (DescribeProducers, `docs/protocol.md` §8.5).

use super::{Partition, ProducerStateEntry};
use crate::types::{Offset, ProducerId};

/// The state of one producer on a partition, as reported by DescribeProducers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ProducerDescription {
    /// The producer id.
    pub producer_id: ProducerId,
    /// Its epoch in the partition.
    pub producer_epoch: i32,
    /// Sequence of its last record, or -1 if no batch is retained.
    pub last_sequence: i32,
    /// Time of its last batch or marker, in ms.
    pub last_timestamp_ms: i64,
    /// Coordinator epoch of its last marker, or -1 if there has been none.
    pub coordinator_epoch: i32,
    /// First offset of its open transaction, or -1 if there is none.
    pub current_txn_start_offset: Offset,
}

impl ProducerDescription {
    fn of(producer_id: ProducerId, entry: &ProducerStateEntry) -> Self {
        Self {
            producer_id,
            producer_epoch: i32::from(entry.producer_epoch),
            last_sequence: entry.last_sequence(),
            last_timestamp_ms: entry.last_timestamp_ms,
            coordinator_epoch: if entry.is_incomplete() { -1 } else { entry.coordinator_epoch },
            current_txn_start_offset: entry.current_txn_first_offset.unwrap_or(-1),
        }
    }
}

impl Partition {
    /// Iterates over the partition's producers in ascending order of producer id.
    pub fn producers(&self) -> impl Iterator<Item = ProducerDescription> + '_ {
        self.producers.iter().map(|(id, entry)| ProducerDescription::of(*id, entry))
    }

    /// Returns the number of producers that the partition has state for.
    #[must_use]
    pub const fn producer_count(&self) -> usize {
        self.producers.len()
    }

    /// Returns the number of aborted transactions that the partition has an index entry for.
    #[must_use]
    pub fn aborted_count(&self) -> usize {
        self.aborted.len()
    }

    /// Returns the highest id of the producers that the partition has state for.
    #[must_use]
    pub fn highest_producer_id(&self) -> Option<ProducerId> {
        self.producers.last_key_value().map(|(id, _)| *id)
    }

    /// Returns the state of one producer.
    #[must_use]
    pub fn producer(&self, id: ProducerId) -> Option<ProducerDescription> {
        self.producers.get(&id).map(|entry| ProducerDescription::of(id, entry))
    }

    /// Returns the producers of the open transactions, oldest first.
    pub fn open_transactions(&self) -> impl Iterator<Item = ProducerId> + '_ {
        self.transactions.open_producers()
    }

    /// Returns the producer of the oldest open transaction, which holds back the last stable
    /// offset.
    #[must_use]
    pub fn holder(&self) -> Option<ProducerDescription> {
        // A transaction whose first batch is not persisted hides nothing yet.
        if self.transactions.oldest_open()? >= self.high_watermark {
            return None;
        }
        self.producer(self.open_transactions().next()?)
    }
}
