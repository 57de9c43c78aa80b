//! A human-readable summary of the transactional ids in a `__transaction_state` log.

use alloc::sync::Arc;
use core::fmt;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};

use super::records::{decode_key, decode_value};
use super::state::TxnState;
use crate::types::{ProducerId, TopicPartition};

/// The transactional ids of a log, and whether each has an open transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TxnSummary {
    ids: ChunkMap<Arc<str>, Option<OpenRecord>>,
}

/// The part of a record that describes an open transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
struct OpenRecord {
    /// The current and the previous producer id.
    producer_ids: [ProducerId; 2],
    partitions: ChunkSet<TopicPartition>,
}

impl TxnSummary {
    /// Returns whether a producer has an open transaction that includes a partition.
    #[doc(hidden)]
    pub fn is_open(&self, producer_id: ProducerId, partition: &TopicPartition) -> bool {
        let mut open = self.ids.values().flatten();
        open.any(|it| it.producer_ids.contains(&producer_id) && it.partitions.contains(partition))
    }

    /// Applies the next record. Unreadable records are ignored.
    pub fn replay(&mut self, key: &Bytes, value: Option<&Bytes>) {
        let Ok(id) = decode_key(key) else { return };
        match value.map(decode_value) {
            Some(Ok(metadata)) => {
                let is_open = metadata.state == TxnState::Ongoing || metadata.state.is_prepared();
                let producer_ids = [metadata.producer_id, metadata.previous_producer_id];
                let record = OpenRecord { producer_ids, partitions: metadata.partitions };
                self.ids.insert(id, is_open.then_some(record));
            }
            Some(Err(_)) => {}
            None => drop(self.ids.remove(&id)),
        }
    }
}

impl fmt::Display for TxnSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.ids.is_empty() {
            return Ok(());
        }
        let open = self.ids.values().flatten().count();
        writeln!(f, "{} transactional ids, {open} with an open transaction", self.ids.len())
    }
}
