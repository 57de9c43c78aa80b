//! Maps the errors of the state machines to Kafka error codes.
//!
//! Each state machine defines its own error enum. This module converts each error to the code that
//! Apache Kafka 4.4.0 returns for it.

use crate::error::ErrorCode;
use crate::group::GroupError;
use crate::metadata::MetadataError;
use crate::share::ShareError;

impl From<&GroupError> for ErrorCode {
    fn from(error: &GroupError) -> Self {
        match error {
            GroupError::Loading => Self::CoordinatorLoadInProgress,
            GroupError::NotCoordinator => Self::NotCoordinator,
            GroupError::Dead => Self::CoordinatorNotAvailable,
            GroupError::InvalidGroupId => Self::InvalidGroupId,
            GroupError::IllegalGeneration => Self::IllegalGeneration,
            GroupError::GroupIdNotFound => Self::GroupIdNotFound,
            GroupError::UnknownMember => Self::UnknownMemberId,
            GroupError::NonEmptyGroup => Self::NonEmptyGroup,
            GroupError::InvalidSessionTimeout => Self::InvalidSessionTimeout,
            GroupError::InconsistentProtocol => Self::InconsistentGroupProtocol,
            GroupError::MemberIdRequired => Self::MemberIdRequired,
            GroupError::FencedInstance => Self::FencedInstanceId,
            GroupError::RebalanceInProgress => Self::RebalanceInProgress,
            GroupError::MaxSizeReached => Self::GroupMaxSizeReached,
            GroupError::SubscribedToTopic => Self::GroupSubscribedToTopic,
            GroupError::InvalidRequest | GroupError::InvalidHeartbeat(_) => Self::InvalidRequest,
            GroupError::InvalidTopology(_) => Self::StreamsInvalidTopology,
            GroupError::FencedMemberEpoch => Self::FencedMemberEpoch,
            GroupError::StaleMemberEpoch => Self::StaleMemberEpoch,
            GroupError::UnreleasedInstance => Self::UnreleasedInstanceId,
            GroupError::UnsupportedAssignor(_) => Self::UnsupportedAssignor,
            GroupError::InvalidRegularExpression => Self::InvalidRegularExpression,
            GroupError::UnsupportedVersion => Self::UnsupportedVersion,
            GroupError::MetadataTooLarge => Self::OffsetMetadataTooLarge,
            GroupError::Log(code) => offsets_write_code(*code),
        }
    }
}

impl From<&ShareError> for ErrorCode {
    fn from(error: &ShareError) -> Self {
        match error {
            ShareError::Loading => Self::CoordinatorLoadInProgress,
            ShareError::NotCoordinator => Self::NotCoordinator,
            ShareError::UnknownPartition => Self::UnknownTopicOrPartition,
            ShareError::Uninitialized | ShareError::Invalid(_) => Self::InvalidRequest,
            ShareError::FencedStateEpoch => Self::FencedStateEpoch,
            ShareError::FencedLeaderEpoch => Self::FencedLeaderEpoch,
            ShareError::NotAcquired => Self::InvalidRecordState,
            ShareError::Log(code) => offsets_write_code(*code),
        }
    }
}

/// Maps the error of a failed verification or append to the code returned to a client of the group
/// coordinator (Kafka's `CoordinatorOperationExceptionHelper`).
fn offsets_write_code(code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::NetworkException => ErrorCode::CoordinatorLoadInProgress,
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::NotEnoughReplicas
        | ErrorCode::RequestTimedOut => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError => ErrorCode::NotCoordinator,
        ErrorCode::MessageTooLarge
        | ErrorCode::RecordListTooLarge
        | ErrorCode::InvalidFetchSize => ErrorCode::UnknownServerError,
        other => other,
    }
}

impl From<&MetadataError> for ErrorCode {
    fn from(error: &MetadataError) -> Self {
        match error {
            MetadataError::InvalidName(_) | MetadataError::NameCollision(_) => {
                Self::InvalidTopicException
            }
            MetadataError::TopicExists => Self::TopicAlreadyExists,
            MetadataError::DuplicateInRequest
            | MetadataError::Internal
            | MetadataError::AssignmentWithCounts => Self::InvalidRequest,
            MetadataError::UnknownTopic => Self::UnknownTopicOrPartition,
            MetadataError::UnknownTopicId => Self::UnknownTopicId,
            MetadataError::InvalidPartitions | MetadataError::PartitionCount(_) => {
                Self::InvalidPartitions
            }
            MetadataError::TooManyPartitions => Self::PolicyViolation,
            MetadataError::InvalidReplicationFactor => Self::InvalidReplicationFactor,
            MetadataError::InvalidAssignment(_) | MetadataError::PartitionAssignment(_) => {
                Self::InvalidReplicaAssignment
            }
            MetadataError::InvalidConfig { .. } | MetadataError::Config(_) => Self::InvalidConfig,
            MetadataError::ProducerIdsExhausted | MetadataError::Damaged(_) => {
                Self::UnknownServerError
            }
        }
    }
}
