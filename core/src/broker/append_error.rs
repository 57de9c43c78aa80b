//! The error returned when an append is rejected.

use alloc::string::String;

use crate::error::ErrorCode;
use crate::partition::AppendError;

/// The reason why an append was rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AppendRejection {
    /// This broker has no open log for the partition: [`ErrorCode::NotLeaderOrFollower`].
    NotLeader,
    /// The disk is full: [`ErrorCode::KafkaStorageError`].
    DiskFull,
    /// The partition rejected the append.
    Partition(AppendError),
}

impl From<&AppendRejection> for ErrorCode {
    fn from(rejection: &AppendRejection) -> Self {
        match rejection {
            AppendRejection::NotLeader => Self::NotLeaderOrFollower,
            AppendRejection::DiskFull => Self::KafkaStorageError,
            AppendRejection::Partition(error) => error.into(),
        }
    }
}

impl AppendRejection {
    /// Returns a human-readable error message.
    pub(crate) fn message(&self) -> String {
        match self {
            Self::NotLeader => "this node does not lead the partition".into(),
            Self::DiskFull => "the disk is full".into(),
            Self::Partition(error) => alloc::format!("{error}"),
        }
    }
}
