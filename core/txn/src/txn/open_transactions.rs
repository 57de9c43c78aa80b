//! Lists open transactions one partition at a time, for incremental scans.

use alloc::sync::Arc;

use super::metadata::{NO_TIMEOUT_MS, TransactionMetadata};
use super::shard::TxnShard;
use super::{TxnCoordinator, TxnState};
use crate::types::{ProducerEpoch, ProducerId};

/// A transaction that has not completed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct OpenTransaction {
    /// The transactional id.
    pub transactional_id: Arc<str>,
    /// The producer id of its records.
    pub producer_id: ProducerId,
    /// The producer epoch of its records.
    pub producer_epoch: ProducerEpoch,
    /// The transaction state.
    pub state: TxnState,
    /// The wall-clock start time.
    pub start_ms: i64,
    /// The timeout in milliseconds, or `None` if it never times out.
    pub timeout_ms: Option<i32>,
    /// The number of partitions. Once the transaction is decided, only those whose marker is
    /// outstanding.
    pub partitions: usize,
}

/// The memory of a transactional id with its index entries, apart from its text. An open transaction
/// counts as much again.
pub(super) const ENTRY_BYTES: u64 = 512;

impl TxnCoordinator {
    /// Returns the number of transactional ids.
    #[must_use]
    pub fn id_count(&self) -> usize {
        self.shards.values().map(TxnShard::len).sum()
    }

    /// Returns an estimate of the memory that the transactional ids take, in bytes.
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        self.shards
            .values()
            .map(|shard| (shard.len() + shard.open_count()) as u64 * ENTRY_BYTES + shard.id_bytes)
            .sum()
    }

    /// Returns whether this coordinator serves a transactional id, and has no state for it.
    #[must_use]
    pub fn would_create(&self, transactional_id: &str) -> bool {
        self.active_shard(transactional_id)
            .is_ok_and(|(_, shard)| shard.get(transactional_id).is_none())
    }

    /// Iterates over the loaded partitions of `__transaction_state`, starting at `partition`.
    #[doc(hidden)]
    pub fn loaded_partitions_from(&self, partition: i32) -> impl Iterator<Item = i32> {
        let served = self.shards.range(partition..).filter(|(_, shard)| !shard.loading);
        served.map(|(partition, _)| *partition)
    }

    /// Returns the number of transactional ids in a partition, and its open transactions.
    #[doc(hidden)]
    pub fn open_transactions_in(
        &self,
        partition: i32,
    ) -> (usize, impl Iterator<Item = OpenTransaction>) {
        let shard = self.shards.get(&partition).filter(|shard| !shard.loading);
        let entries = || shard.into_iter().flat_map(TxnShard::entries);
        let is_open = |metadata: &TransactionMetadata| !metadata.state.expires();
        let open = entries().filter(move |(_, entry)| is_open(&entry.metadata));
        let open = open.map(|(id, entry)| {
            let metadata = &entry.metadata;
            let timeout_ms = metadata.timeout_ms;
            OpenTransaction {
                transactional_id: id.clone(),
                producer_id: metadata.producer_id,
                producer_epoch: metadata.producer_epoch,
                state: metadata.state,
                start_ms: metadata.start_ms,
                timeout_ms: (timeout_ms != NO_TIMEOUT_MS).then_some(timeout_ms),
                partitions: metadata.partitions.len(),
            }
        });
        (shard.map_or(0, TxnShard::len), open)
    }
}
