//! Maps this crate's errors to the codes that Apache Kafka 4.4.0 returns for them.

pub use kacrab_protocol::generated::ErrorCode;

use crate::batch::{BatchError, BatchErrorReason};
use crate::partition::{AppendError, SequenceConflict};
use crate::txn::TxnError;

impl From<&BatchError> for ErrorCode {
    fn from(error: &BatchError) -> Self {
        match error.reason {
            BatchErrorReason::BadLength(_)
            | BatchErrorReason::UnknownMagic(_)
            | BatchErrorReason::DamagedSecond
            | BatchErrorReason::TooShort(_)
            | BatchErrorReason::Crc => Self::CorruptMessage,
            // Kafka hits an unexpected exception here and returns UNKNOWN_SERVER_ERROR. Malformed
            // input is a client error, so Verdict reports it as one.
            BatchErrorReason::LengthOverflow(_) => Self::CorruptMessage,
            BatchErrorReason::UnknownCodec(_) | BatchErrorReason::ZstdTooOld => {
                Self::UnsupportedCompressionType
            }
            // The client can succeed by sending smaller batches.
            BatchErrorReason::DecompressedTooLarge | BatchErrorReason::ExceedsMemory => {
                Self::MessageTooLarge
            }
            BatchErrorReason::Undecodable => Self::InvalidRecord,
            _ => Self::InvalidRecord,
        }
    }
}

impl From<SequenceConflict> for ErrorCode {
    fn from(_: SequenceConflict) -> Self {
        // librdkafka treats OUT_OF_ORDER_SEQUENCE_NUMBER as fatal, and keeps its epoch after other errors.
        Self::UnknownProducerId
    }
}

impl From<&AppendError> for ErrorCode {
    fn from(error: &AppendError) -> Self {
        match error {
            AppendError::MessageTooLarge { .. } => Self::MessageTooLarge,
            AppendError::RecordListTooLarge { .. } => Self::RecordListTooLarge,
            AppendError::InvalidRecords { timestamp: true, .. } => Self::InvalidTimestamp,
            AppendError::InvalidRecords { timestamp: false, .. } | AppendError::ControlBatch => {
                Self::InvalidRecord
            }
            AppendError::InvalidProducerEpoch { .. } => Self::InvalidProducerEpoch,
            AppendError::OutOfOrderSequence { .. } => Self::OutOfOrderSequenceNumber,
            AppendError::NotVerified { .. } | AppendError::NotTransactional { .. } => {
                Self::InvalidTxnState
            }
            AppendError::CoordinatorFenced { .. } => Self::TransactionCoordinatorFenced,
            AppendError::Recompression => Self::CorruptMessage,
            AppendError::OffsetsExhausted => Self::KafkaStorageError,
            // Matches Kafka, which fails to build the marker in this case.
            AppendError::MarkerOfNobody { .. } => Self::UnknownServerError,
        }
    }
}

impl From<&TxnError> for ErrorCode {
    fn from(error: &TxnError) -> Self {
        (*error).into()
    }
}

impl From<TxnError> for ErrorCode {
    fn from(error: TxnError) -> Self {
        match error {
            TxnError::InvalidRequest => Self::InvalidRequest,
            TxnError::LoadInProgress | TxnError::ProducerIdsNotAvailable => {
                Self::CoordinatorLoadInProgress
            }
            TxnError::NotCoordinator => Self::NotCoordinator,
            TxnError::NotAvailable => Self::CoordinatorNotAvailable,
            TxnError::InvalidProducerIdMapping => Self::InvalidProducerIdMapping,
            TxnError::ProducerFenced => Self::ProducerFenced,
            TxnError::ConcurrentTransactions => Self::ConcurrentTransactions,
            TxnError::InvalidTxnState => Self::InvalidTxnState,
            TxnError::InvalidTransactionTimeout => Self::InvalidTransactionTimeout,
            TxnError::TwoPhaseCommitDisabled => Self::TransactionalIdAuthorizationFailed,
            TxnError::VersionNotEnabled => Self::UnsupportedVersion,
            TxnError::TransactionAbortable => Self::TransactionAbortable,
            TxnError::TransactionalIdNotFound => Self::TransactionalIdNotFound,
            TxnError::InvalidRegularExpression => Self::InvalidRegularExpression,
            TxnError::Unknown => Self::UnknownServerError,
        }
    }
}
