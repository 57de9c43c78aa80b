//! The data recovered from a log's files, which is enough to rebuild the partition's state.

use alloc::vec::Vec;

use bytes::Bytes;

use super::AbortedTxn;
use crate::batch::BatchHeader;
use crate::types::{Offset, PartitionId, TopicPartition, TxnDecision};

/// One batch of a log, without its records.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct BatchSummary {
    /// Its header.
    pub header: BatchHeader,
    /// For a transaction marker, its decision and coordinator epoch (`batch::parse_marker`).
    pub marker: Option<(TxnDecision, i32)>,
}

/// A log as recovered from its files.
///
/// If `tail` has the whole log, `aborted` and `leader_epochs` may be empty, and are rebuilt.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RecoveredLog {
    /// The partition id.
    pub id: PartitionId,
    /// The topic name and partition index.
    pub topic: TopicPartition,
    /// The log start offset.
    pub log_start: Offset,
    /// The offset after the last durable record.
    pub log_end: Offset,
    /// The offset and bytes of the latest valid snapshot that is not above `log_end`.
    pub snapshot: Option<(Offset, Bytes)>,
    /// The batches from the snapshot's offset on, or all batches if there is no snapshot.
    pub tail: Vec<BatchSummary>,
    /// The entries of the `.txnindex` files, in marker order.
    pub aborted: Vec<AbortedTxn>,
    /// The leader epochs with their first offsets.
    pub leader_epochs: Vec<(i32, Offset)>,
}
