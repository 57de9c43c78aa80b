//! The transactions in the state of a log.

use alloc::vec::Vec;

use crate::cluster::LogStateSnapshot;
use crate::partition::snapshot;
use crate::types::{Offset, ProducerEpoch, ProducerId};

/// A transaction without a marker.
#[derive(Clone, Copy, Debug)]
pub(super) struct OpenTransaction {
    pub(super) producer_id: ProducerId,
    pub(super) producer_epoch: ProducerEpoch,
    pub(super) first_offset: Offset,
    /// The timestamp of its last batch.
    pub(super) timestamp_ms: i64,
}

/// Returns the transactions that are open in a log state.
pub(super) fn open_transactions(state: &LogStateSnapshot) -> Vec<OpenTransaction> {
    // The snapshot is empty if the log has no producers.
    let producers = snapshot::decode(&state.producers).unwrap_or_default();
    let open = producers.into_iter().filter_map(|(producer_id, entry)| {
        let first_offset = entry.current_txn_first_offset?;
        let producer_epoch = entry.producer_epoch;
        let timestamp_ms = entry.last_timestamp_ms;
        Some(OpenTransaction { producer_id, producer_epoch, first_offset, timestamp_ms })
    });
    open.collect()
}

/// Returns the producers that have ended a transaction in the log, according to its state.
pub(super) fn producers_with_marker(state: &LogStateSnapshot) -> impl Iterator<Item = ProducerId> {
    let producers = snapshot::decode(&state.producers).unwrap_or_default();
    producers.into_iter().filter(|(_, entry)| entry.coordinator_epoch >= 0).map(|(id, _)| id)
}
