//! Checks that reject a whole request regardless of the node's state.

use alloc::vec::Vec;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::metadata_request::MetadataRequestTopic;

use crate::error::ErrorCode;
use crate::wire::Request;

/// The first Metadata version that can identify topics by id.
const METADATA_BY_ID_VERSION: i16 = 12;

/// The state of each share partition, and each request about it, has a copy of its group's id.
const SHARE_GROUP_ID_BYTES_MAX: usize = 1_024;

/// Returns the error code if the request must be rejected.
pub(super) fn check(version: i16, request: &Request) -> Option<ErrorCode> {
    match request {
        Request::ListOffsets(request)
            if !matches!(request.isolation_level, 0 | 1) && !request.topics.is_empty() =>
        {
            Some(ErrorCode::UnknownServerError)
        }
        Request::Metadata(request) => {
            let topics = request.topics.as_deref().unwrap_or_default();
            has_invalid_topics(version, topics).then_some(ErrorCode::InvalidRequest)
        }
        Request::ShareGroupHeartbeat(request) => check_share_group(&request.group_id),
        Request::AlterShareGroupOffsets(request) => check_share_group(&request.group_id),
        Request::InitializeShareGroupState(request) => check_share_group(&request.group_id),
        Request::DescribeShareGroupOffsets(request) => {
            request.groups.iter().find_map(|group| check_share_group(&group.group_id))
        }
        change => is_already_expired(change).then_some(ErrorCode::RequestTimedOut),
    }
}

fn check_share_group(id: &KafkaString) -> Option<ErrorCode> {
    (id.len() > SHARE_GROUP_ID_BYTES_MAX).then_some(ErrorCode::InvalidGroupId)
}

/// Returns whether the topic names and ids of a Metadata request are invalid for its version.
fn has_invalid_topics(version: i16, topics: &[MetadataRequestTopic]) -> bool {
    let has_nameless = topics.iter().any(|one| one.name.is_none());
    let has_id = topics.iter().any(|one| !one.topic_id.is_nil());
    // If any topic has an id, names are ignored. Brokers have never accepted ids in older versions.
    if version < METADATA_BY_ID_VERSION { has_nameless || has_id } else { has_nameless && !has_id }
}

/// Returns whether a non-empty admin request has a timeout of zero or less. Kafka's controller does
/// not start such a request.
fn is_already_expired(request: &Request) -> bool {
    let (timeout_ms, is_empty) = match request {
        Request::CreateTopics(request) => (request.timeout_ms, request.topics.is_empty()),
        Request::DeleteTopics(request) => {
            let mut validity =
                request.topics.iter().map(|one| one.name.is_some() == one.topic_id.is_nil());
            (
                request.timeout_ms,
                request.topic_names.is_empty() && !validity.any(|is_valid| is_valid),
            )
        }
        Request::CreatePartitions(request) => (request.timeout_ms, request.topics.is_empty()),
        Request::AlterPartitionReassignments(request) => {
            (request.timeout_ms, request.topics.is_empty())
        }
        Request::ElectLeaders(request) => {
            (request.timeout_ms, request.topic_partitions.as_ref().is_some_and(Vec::is_empty))
        }
        _ => return false,
    };
    timeout_ms <= 0 && !is_empty
}
