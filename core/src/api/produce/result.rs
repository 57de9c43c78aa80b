//! The result for one partition of a Produce request.

use alloc::string::String;
use alloc::vec::Vec;

use crate::batch::BatchError;
use crate::broker::AppendRejection;
use crate::error::ErrorCode;
use crate::partition::AppendError;
use crate::types::Offset;

/// The fields of one partition's Produce response.
#[derive(Clone, Debug)]
pub(super) struct ProducePartitionResult {
    pub(super) code: ErrorCode,
    pub(super) base_offset: Offset,
    pub(super) log_append_time_ms: i64,
    pub(super) log_start: Offset,
    pub(super) message: Option<String>,
    pub(super) record_errors: Vec<(i32, String)>,
}

impl ProducePartitionResult {
    pub(super) fn code(code: ErrorCode) -> Self {
        Self {
            code,
            base_offset: -1,
            log_append_time_ms: -1,
            log_start: -1,
            message: None,
            record_errors: Vec::new(),
        }
    }

    pub(super) fn message(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { message: Some(message.into()), ..Self::code(code) }
    }

    /// Returns the result for an invalid batch. It has no per-record errors: Kafka reports those
    /// only for records that violate the topic's config.
    pub(super) fn invalid_batch(fault: &BatchError) -> Self {
        Self::message(fault.into(), alloc::format!("{fault}"))
    }

    /// Returns the result for a rejected append. Which errors include the log start offset follows
    /// Kafka.
    pub(super) fn rejected(rejection: &AppendRejection, log_start: Option<Offset>) -> Self {
        let code = ErrorCode::from(rejection);
        let bare = matches!(
            code,
            ErrorCode::MessageTooLarge
                | ErrorCode::RecordListTooLarge
                | ErrorCode::CorruptMessage
                | ErrorCode::NotLeaderOrFollower
                | ErrorCode::UnknownTopicOrPartition
                | ErrorCode::UnknownTopicId
                | ErrorCode::KafkaStorageError
        );
        let record_errors = match rejection {
            AppendRejection::Partition(AppendError::InvalidRecords { errors, .. }) => {
                errors.iter().map(|error| (error.index, String::from(&*error.message))).collect()
            }
            _ => Vec::new(),
        };
        Self {
            log_start: if bare { -1 } else { log_start.unwrap_or(-1) },
            message: (!bare).then(|| rejection.message()),
            record_errors,
            ..Self::code(code)
        }
    }
}
