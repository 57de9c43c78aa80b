//! Errors of metadata changes. `error_codes.rs` maps them to Kafka error codes.

use alloc::sync::Arc;

use crate::codec::RecordDecodeError;

/// The reason why a metadata change was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum MetadataError {
    /// The name violates Kafka's rules for topic names.
    #[error("Topic name is invalid: {0}")]
    InvalidName(&'static str),
    /// The name collides with another topic's in metric names, where `.` and `_` are equivalent.
    #[error("topic name collides with existing topic: {0}")]
    NameCollision(Arc<str>),
    /// The topic exists or is being created.
    #[error("topic already exists")]
    TopicExists,
    /// The name appears more than once in the request.
    #[error("duplicate topic name")]
    DuplicateInRequest,
    /// Clients cannot create or delete this topic, or add partitions to it.
    #[error("the operation is not allowed on an internal topic")]
    Internal,
    /// No topic has this name, or the topic is being deleted.
    #[error("This server does not host this topic-partition.")]
    UnknownTopic,
    /// No topic has this id, or the topic is being deleted.
    #[error("unknown topic id")]
    UnknownTopicId,
    /// The number of partitions is neither positive nor -1.
    #[error("number of partitions was set to an invalid non-positive value")]
    InvalidPartitions,
    /// The request creates too many partitions.
    #[error("Excessively large number of partitions per request.")]
    TooManyPartitions,
    /// The replication factor is neither -1 nor between 1 and the number of brokers.
    #[error(
        "replication factor must be between 1 and the number of brokers, or -1 to use the \
         default value"
    )]
    InvalidReplicationFactor,
    /// The manual assignment is invalid.
    #[error("The manual partition assignment is invalid: {0}.")]
    InvalidAssignment(&'static str),
    /// The request has both a manual assignment and a partition count or replication factor.
    #[error(
        "a manual partition assignment cannot be combined with a partition count or replication \
         factor"
    )]
    AssignmentWithCounts,
    /// A topic config is null, unsupported, or conflicts with another one.
    #[error("invalid value for configuration {name}: {reason}")]
    InvalidConfig {
        /// The config name.
        name: Arc<str>,
        /// The reason why it is invalid.
        reason: &'static str,
    },
    /// An invalid config change, with Kafka's error message.
    #[error("{0}")]
    Config(Arc<str>),
    /// The new partition count is not an increase. Contains Kafka's error message.
    #[error("{0}")]
    PartitionCount(Arc<str>),
    /// The number of assignments differs from the number of new partitions. Contains Kafka's error
    /// message.
    #[error("{0}")]
    PartitionAssignment(Arc<str>),
    /// All producer ids have been allocated.
    #[error("producer ids are exhausted")]
    ProducerIdsExhausted,
    /// A record of the metadata log could not be decoded.
    #[error("failed to decode a metadata log record: {0}")]
    Damaged(#[from] RecordDecodeError),
}
