//! DescribeTransactions (`docs/protocol.md` §8.6).

use alloc::vec::Vec;

use super::{TxnCoordinator, TxnError, TxnState};
use crate::types::{ProducerEpoch, ProducerId, TopicPartition};

/// The current state of a transactional id, excluding any pending transition.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TxnDescription {
    /// The state.
    pub state: TxnState,
    /// The producer id.
    pub producer_id: ProducerId,
    /// The producer epoch.
    pub producer_epoch: ProducerEpoch,
    /// The transaction timeout in milliseconds.
    pub timeout_ms: i32,
    /// The wall-clock start time of the last transaction, or -1 if there is none.
    pub start_ms: i64,
    /// The transaction's partitions. While markers are being written, only those still without one.
    pub partitions: Vec<TopicPartition>,
}

impl TxnCoordinator {
    /// Describes a transactional id.
    ///
    /// # Errors
    ///
    /// Fails if the id is empty or unknown, or if its partition is loading or not led by this node
    /// (`docs/protocol.md` §8.6).
    pub fn describe(&self, transactional_id: &str) -> Result<TxnDescription, TxnError> {
        if transactional_id.is_empty() {
            return Err(TxnError::InvalidRequest);
        }
        let (_, shard) = self.active_shard(transactional_id)?;
        let entry = shard.get(transactional_id).ok_or(TxnError::TransactionalIdNotFound)?;
        let metadata = &entry.metadata;
        Ok(TxnDescription {
            state: metadata.state,
            producer_id: metadata.producer_id,
            producer_epoch: metadata.producer_epoch,
            timeout_ms: metadata.timeout_ms,
            start_ms: metadata.start_ms,
            partitions: metadata.partitions.iter().cloned().collect(),
        })
    }
}
