//! The partition state that the log cleaner reads and updates.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::{AbortedTxn, Partition, ProducerStateEntry};
use crate::types::{Offset, ProducerEpoch, ProducerId};

impl Partition {
    /// Returns the last offsets of all batches retained in producer state, and the epochs of
    /// producers known only from a marker. Both include the state that a rollback of unpersisted
    /// appends would restore.
    #[must_use]
    pub fn remembered(&self) -> (BTreeSet<Offset>, BTreeMap<ProducerId, ProducerEpoch>) {
        // Collecting a vector is much faster than inserting each offset.
        let mut batches = Vec::new();
        let mut fenced = BTreeMap::new();
        let before = self.undo.iter().filter_map(|undo| {
            let producer = undo.producer.as_ref()?;
            Some((producer.producer_id, producer.entry.as_ref()?))
        });
        let now = self.producers.iter().map(|(id, entry)| (*id, entry));
        for (producer_id, entry) in before.chain(now) {
            let entry: &ProducerStateEntry = entry;
            batches.extend(entry.window.batches().iter().map(|batch| batch.last_offset));
            if entry.window.last().is_none() {
                fenced.insert(producer_id, entry.producer_epoch);
            }
        }
        (batches.into_iter().collect(), fenced)
    }

    /// Updates the aborted index after the log below `end` was cleaned. Of the transactions with
    /// markers in that range, only the given ones remain. Listing a transaction whose marker was
    /// removed would make consumers drop the same producer's later committed records.
    pub fn cleaned(&mut self, end: Offset, remaining: Vec<AbortedTxn>) {
        self.aborted.replace_below(end, remaining);
    }
}
