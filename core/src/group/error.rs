//! Errors of the group coordinator. `error_codes.rs` maps them to Kafka's error codes.

use crate::error::ErrorCode;

/// The reason why the coordinator rejects a request or one of its partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum GroupError {
    /// The group's partition of `__consumer_offsets` is still loading.
    #[error("the coordinator is still loading the group")]
    Loading,
    /// This node does not serve the group's partition of `__consumer_offsets`.
    #[error("this node is not the coordinator of the group")]
    NotCoordinator,
    /// The group is being deleted.
    #[error("the group is being deleted")]
    Dead,
    /// The group id is empty where that is not allowed, or too long to store.
    #[error("the group id is not valid")]
    InvalidGroupId,
    /// The generation is not the group's current one. Older request versions also get this error
    /// for an unknown group or a stale member epoch.
    #[error("the generation id is not valid for the group")]
    IllegalGeneration,
    /// The group does not exist.
    #[error("the group does not exist")]
    GroupIdNotFound,
    /// The member is not in the group.
    #[error("the member is not in the group")]
    UnknownMember,
    /// The group has members or pending transactional offsets.
    #[error("the group is not empty")]
    NonEmptyGroup,
    /// The session timeout is not between `group.min.session.timeout.ms` and
    /// `group.max.session.timeout.ms`.
    #[error("the session timeout is not within the allowed range")]
    InvalidSessionTimeout,
    /// The member's protocols are incompatible with those of the group.
    #[error("the member's protocols are incompatible with those of the group")]
    InconsistentProtocol,
    /// The member must rejoin with the member id in the response.
    #[error("the member must rejoin with the assigned member id")]
    MemberIdRequired,
    /// Another member has taken over the instance id.
    #[error("the instance id belongs to another member")]
    FencedInstance,
    /// The group is rebalancing, so the member must rejoin.
    #[error("the group is rebalancing")]
    RebalanceInProgress,
    /// `group.max.size` is reached.
    #[error("the group is full")]
    MaxSizeReached,
    /// A member subscribes to the topic.
    #[error("the group is subscribed to the topic")]
    SubscribedToTopic,
    /// A name in the request is blank or too long to store, or its fields do not fit its member epoch.
    #[error("a name is blank or too long, or the fields do not fit the member epoch")]
    InvalidRequest,
    /// The member epoch in the request is not the member's current epoch.
    #[error("the member epoch is fenced; the member must rejoin")]
    FencedMemberEpoch,
    /// The offset request carries an outdated member epoch.
    #[error("the member epoch is stale")]
    StaleMemberEpoch,
    /// The instance id belongs to a member that has not left.
    #[error("the instance id is still used by another member")]
    UnreleasedInstance,
    /// The server assignor is unknown. Holds the list of supported assignors.
    #[error("the assignor is not supported; supported assignors: {0}")]
    UnsupportedAssignor(&'static str),
    /// The regular expression is invalid or too complex.
    #[error("the regular expression is not valid")]
    InvalidRegularExpression,
    /// The request version is too old for a member of a consumer group.
    #[error("members of a consumer group must use OffsetCommit version 9 or later")]
    UnsupportedVersion,
    /// The offset metadata is longer than `offset.metadata.max.bytes`.
    #[error("the offset metadata is too large")]
    MetadataTooLarge,
    /// A StreamsGroupHeartbeat request breaks the rule that this names.
    #[error("{0}")]
    InvalidHeartbeat(&'static str),
    /// The topology of a streams group cannot be used, for the reason that this names.
    #[error("the topology is not valid: {0}")]
    InvalidTopology(&'static str),
    /// The append or the transaction verification failed with this code. The code is translated
    /// before it is returned to the client.
    #[error("failed to write to __consumer_offsets: {0:?}")]
    Log(ErrorCode),
}

impl From<crate::pattern::InvalidPattern> for GroupError {
    fn from(_: crate::pattern::InvalidPattern) -> Self {
        Self::InvalidRegularExpression
    }
}
