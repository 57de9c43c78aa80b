//! The error returned when an append is rejected.

use alloc::string::String;

use crate::error::ErrorCode;
use crate::partition::AppendError;

/// The reason why an append was rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Refused {
    /// This broker has no open log for the partition: [`ErrorCode::NotLeaderOrFollower`].
    NotHere,
    /// The partition rejected the append.
    Partition(AppendError),
}

impl From<&Refused> for ErrorCode {
    fn from(refused: &Refused) -> Self {
        match refused {
            Refused::NotHere => Self::NotLeaderOrFollower,
            Refused::Partition(error) => error.into(),
        }
    }
}

impl Refused {
    /// Returns a human-readable error message.
    pub(crate) fn text(&self) -> String {
        match self {
            Self::NotHere => "this node does not lead the partition".into(),
            Self::Partition(error) => alloc::format!("{error}"),
        }
    }
}
