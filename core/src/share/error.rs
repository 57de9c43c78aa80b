//! Errors of share partitions and of the share coordinator. `error_codes.rs` maps them to Kafka's
//! error codes.

use crate::error::ErrorCode;

/// The reason why an acknowledgement or an operation on stored state is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ShareError {
    #[error("the share coordinator is still loading")]
    Loading,
    #[error("this broker is not the share coordinator")]
    NotCoordinator,
    #[error("the topic or partition does not exist")]
    UnknownPartition,
    #[error("the share partition is not initialized")]
    Uninitialized,
    #[error("the state epoch is outdated")]
    FencedStateEpoch,
    #[error("the leader epoch is outdated")]
    FencedLeaderEpoch,
    #[error("{0}")]
    Invalid(&'static str),
    #[error("a record is not acquired by this member; its lock may have expired")]
    NotAcquired,
    #[error("failed to write to __share_group_state: {0:?}")]
    Log(ErrorCode),
}
