//! Errors of the transaction coordinator and of appends to the transaction log.

/// The error for a request that the coordinator rejected. It converts to a Kafka error code
/// ([`crate::error`]).
///
/// Older request versions support fewer codes, so the API layer translates the response:
/// [`ProducerFenced`](Self::ProducerFenced) becomes INVALID_PRODUCER_EPOCH for InitProducerId
/// before v4 and for AddPartitionsToTxn, AddOffsetsToTxn and EndTxn before v2 (`docs/protocol.md`
/// §3.1, §4.2 to §4.4).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum TxnError {
    /// The transactional id is missing or empty, or only one of producer id and epoch is set.
    #[error("the request is malformed")]
    InvalidRequest,
    /// The id's partition is still loading.
    #[error("the coordinator is loading")]
    LoadInProgress,
    /// This node does not lead the id's partition, or its log has failed.
    #[error("this broker is not the coordinator for the transactional id")]
    NotCoordinator,
    /// The append to the transaction log failed. A retry may succeed.
    #[error("the transaction log is temporarily unavailable")]
    NotAvailable,
    /// No block of producer ids has been allocated yet.
    #[error("no producer id is available yet")]
    ProducerIdsNotAvailable,
    /// The id is unknown (never used, or expired) or belongs to another producer id.
    #[error("the producer id does not belong to the transactional id")]
    InvalidProducerIdMapping,
    /// A newer producer instance or the coordinator has fenced the producer.
    #[error("the producer is fenced")]
    ProducerFenced,
    /// Another transition is in progress. The client should retry.
    #[error("another operation on the transactional id is in progress")]
    ConcurrentTransactions,
    /// The request is not valid in the transaction's current state.
    #[error("the request is invalid in the current transaction state")]
    InvalidTxnState,
    /// The timeout is not between 1 ms and `transaction.max.timeout.ms`.
    #[error("the transaction timeout must be between 1 ms and transaction.max.timeout.ms")]
    InvalidTransactionTimeout,
    /// `transaction.two.phase.commit.enable` is off.
    #[error("two-phase commit is not enabled")]
    TwoPhaseCommitDisabled,
    /// A TV2 request, or `keep_prepared_txn`, on a cluster whose transaction.version is below 2.
    #[error("the cluster's transaction.version is below 2")]
    VersionNotEnabled,
    /// Verification found that the partition is not part of the transaction, which must be aborted.
    #[error("the partition is not part of the transaction")]
    TransactionAbortable,
    /// DescribeTransactions was called for an unknown id.
    #[error("transactional id not found")]
    TransactionalIdNotFound,
    /// The ListTransactions pattern is invalid or too large.
    #[error("the pattern is not a valid regular expression or is too large")]
    InvalidRegularExpression,
    /// A case in which Kafka returns an internal error.
    #[error("internal coordinator error")]
    Unknown,
}

/// The error of a failed append to `__transaction_state` (`docs/protocol.md` §5.4).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, thiserror::Error)]
pub enum LogAppendError {
    /// A storage error occurred, and no part of the batch is in the log.
    #[error("storage error")]
    Storage,
    /// This node no longer leads the partition.
    #[error("this broker is not the leader of the partition")]
    NotLeader,
    /// The batch exceeds the topic's limits.
    #[error("the batch exceeds the size limit of the transaction log")]
    TooLarge,
    /// A retriable error: unknown partition, too few replicas, or a timeout.
    #[error("cannot append to the transaction log: its partition is temporarily unavailable")]
    NotAvailable,
}

impl From<LogAppendError> for TxnError {
    fn from(error: LogAppendError) -> Self {
        match error {
            LogAppendError::NotAvailable => Self::NotAvailable,
            LogAppendError::NotLeader | LogAppendError::Storage => Self::NotCoordinator,
            LogAppendError::TooLarge => Self::Unknown,
        }
    }
}

impl From<crate::pattern::InvalidPattern> for TxnError {
    fn from(_: crate::pattern::InvalidPattern) -> Self {
        Self::InvalidRegularExpression
    }
}
