//! Removes from a response the resources that the client is not authorized to see.

use alloc::string::String;
use alloc::vec::Vec;

use kacrab_protocol::generated::consumer_group_describe_response::TopicPartitions;
use kacrab_protocol::generated::metadata_response::MetadataResponseTopic;
use kacrab_protocol::generated::offset_fetch_response::{
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use kacrab_protocol::{KafkaString, generated as kafka};

use super::Permissions;
use crate::access::AclResource;
use crate::access::Operation::{Describe, DescribeConfigs};
use crate::api::authorized_operations::OMITTED;
use crate::api::merge::merge;
use crate::api::pending_authorization::RequestedDetails;
use crate::api::state::ApiBroker;
use crate::error::ErrorCode;
use crate::io::RequestId;
use crate::metadata::MetadataImage;
use crate::types::TopicId;
use crate::wire::{Request, Response};

/// The first CreateTopics version whose response includes the topic configs.
const CONFIGS_IN_RESPONSE_VERSION: i16 = 5;
/// The first Metadata version that can identify topics by id.
const METADATA_BY_ID_VERSION: i16 = 12;

/// Returns the request properties needed to filter its response, or `None` if the response needs no
/// filtering.
pub(super) fn requested_details(request: &Request, version: i16) -> Option<RequestedDetails> {
    let none = RequestedDetails::default;
    match request {
        Request::Metadata(request) => {
            let topics = request.topics.as_deref();
            Some(RequestedDetails {
                all: topics.is_none_or(|topics| topics.is_empty() && version == 0),
                by_id: topics
                    .into_iter()
                    .flatten()
                    .any(|topic| !TopicId::from(topic.topic_id).is_zero()),
                auto_create: version < 4 || request.allow_auto_topic_creation,
                ..none()
            })
        }
        Request::OffsetFetch(request) => {
            let all = request.groups.iter().filter(|group| group.topics.is_none());
            let all_topics_groups =
                all.map(|group| String::from(group.group_id.as_str())).collect();
            Some(RequestedDetails { all: request.topics.is_none(), all_topics_groups, ..none() })
        }
        Request::DescribeTopicPartitions(request) => {
            Some(RequestedDetails { all: request.topics.is_empty(), ..none() })
        }
        Request::CreateTopics(_)
        | Request::DescribeGroups(_)
        | Request::ConsumerGroupDescribe(_)
        | Request::ListGroups(_)
        | Request::ListTransactions(_)
        | Request::DescribeTransactions(_)
        | Request::DescribeCluster(_) => Some(none()),
        _ => None,
    }
}

/// Filters a response by the client's permissions, merges in the errors for rejected entries, and
/// sets the throttle time.
pub(in crate::api) fn filter_response(
    broker: &mut ApiBroker,
    id: RequestId,
    response: &mut Response,
) {
    let Some(mut pending) = broker.api.pending_authorizations.remove(&id) else { return };
    if let Some(permissions) = broker.permissions(pending.conn) {
        let creates = broker.config.auto_create_topics_enable;
        pending.requested.auto_create &= creates;
        if let Response::OffsetFetch(data) = response {
            filter_offsets(&permissions, &broker.meta, &pending.requested, data);
        }
        hide_unauthorized(&permissions, &pending.requested, pending.version, response);
    }
    if let Some(rejected) = pending.rejected {
        merge(response, rejected);
    }
    set_throttle_time(response, pending.throttle_time_ms);
}

/// Sets the throttle time that results from the controller mutation quota.
pub(in crate::api) const fn set_throttle_time(response: &mut Response, throttle_time_ms: i32) {
    match response {
        Response::CreateTopics(data) => data.throttle_time_ms = throttle_time_ms,
        Response::DeleteTopics(data) => data.throttle_time_ms = throttle_time_ms,
        Response::CreatePartitions(data) => data.throttle_time_ms = throttle_time_ms,
        Response::Metadata(data) => data.throttle_time_ms = throttle_time_ms,
        _ => {}
    }
}

fn hide_unauthorized(
    permissions: &Permissions<'_>,
    requested: &RequestedDetails,
    version: i16,
    response: &mut Response,
) {
    let may_describe =
        |name: &KafkaString| permissions.may(Describe, AclResource::topic(name.as_str()));
    match response {
        Response::Metadata(data) => {
            permissions.restrict_cluster_mask(&mut data.cluster_authorized_operations);
            data.topics
                .retain_mut(|topic| filter_metadata_topic(permissions, requested, version, topic));
        }
        Response::DescribeCluster(data) => {
            permissions.restrict_cluster_mask(&mut data.cluster_authorized_operations);
        }
        Response::DescribeTopicPartitions(data) => data.topics.retain_mut(|topic| {
            let Some(name) = &topic.name else { return true };
            permissions.restrict_mask(
                &mut topic.topic_authorized_operations,
                AclResource::topic(name.as_str()),
            );
            !requested.all || may_describe(name)
        }),
        Response::CreateTopics(data) if version >= CONFIGS_IN_RESPONSE_VERSION => {
            for topic in data.topics.iter_mut().filter(|topic| topic.error_code == 0) {
                if !permissions.may(DescribeConfigs, AclResource::topic(topic.name.as_str())) {
                    topic.topic_config_error_code = ErrorCode::TopicAuthorizationFailed.code();
                    (topic.num_partitions, topic.replication_factor) = (-1, -1);
                    topic.configs = Some(Vec::new());
                }
            }
        }
        Response::DescribeTransactions(data) => {
            for transaction in &mut data.transaction_states {
                transaction.topics.retain(|topic| may_describe(&topic.topic));
            }
        }
        Response::ListTransactions(data) => data.transaction_states.retain(|transaction| {
            permissions
                .may(Describe, AclResource::transactional_id(transaction.transactional_id.as_str()))
        }),
        Response::ListGroups(data) if !permissions.may(Describe, AclResource::CLUSTER) => {
            let may = |group: &str| permissions.may(Describe, AclResource::group(group));
            data.groups.retain(|group| may(group.group_id.as_str()));
        }
        Response::DescribeGroups(data) => {
            for group in &mut data.groups {
                let on = AclResource::group(group.group_id.as_str());
                permissions.restrict_mask(&mut group.authorized_operations, on);
            }
        }
        Response::ConsumerGroupDescribe(data) => {
            data.groups.iter_mut().for_each(|group| filter_consumer_group(permissions, group));
        }
        _ => {}
    }
}

/// Filters one topic of a Metadata response. Returns whether the topic stays in the response.
fn filter_metadata_topic(
    permissions: &Permissions<'_>,
    requested: &RequestedDetails,
    version: i16,
    topic: &mut MetadataResponseTopic,
) -> bool {
    let Some(name) = &topic.name else { return true };
    let on = AclResource::topic(name.as_str());
    if permissions.may(Describe, on) {
        permissions.restrict_mask(&mut topic.topic_authorized_operations, on);
        let would_be_created =
            requested.auto_create && topic.error_code == ErrorCode::UnknownTopicOrPartition.code();
        if would_be_created && !permissions.may_create_topic(name.as_str()) {
            topic.error_code = ErrorCode::TopicAuthorizationFailed.code();
            permissions.log_denial(kafka::ApiKey::Metadata);
        }
        return true;
    }
    if !requested.all {
        permissions.log_denial(kafka::ApiKey::Metadata);
    }
    let (name, topic_id) = match (requested.by_id, version >= METADATA_BY_ID_VERSION) {
        (true, true) => (None, topic.topic_id),
        _ => (topic.name.take(), TopicId::default().to_kafka()),
    };
    *topic = MetadataResponseTopic {
        error_code: ErrorCode::TopicAuthorizationFailed.code(),
        name,
        topic_id,
        topic_authorized_operations: OMITTED,
        ..Default::default()
    };
    !requested.all
}

/// Filters a described consumer group. The client also needs DESCRIBE on every topic assigned to
/// its members.
fn filter_consumer_group(
    permissions: &Permissions<'_>,
    group: &mut kafka::consumer_group_describe_response::DescribedGroup,
) {
    permissions.restrict_mask(
        &mut group.authorized_operations,
        AclResource::group(group.group_id.as_str()),
    );
    let assignments =
        group.members.iter().flat_map(|member| [&member.assignment, &member.target_assignment]);
    let mut topics = assignments.flat_map(|assignment| &assignment.topic_partitions);
    let may = |topic: &TopicPartitions| {
        permissions.may(Describe, AclResource::topic(topic.topic_name.as_str()))
    };
    if topics.all(may) {
        return;
    }
    drop(topics);
    let message = "The group has described topic(s) that the client is not authorized to describe.";
    *group = kafka::consumer_group_describe_response::DescribedGroup {
        error_code: ErrorCode::TopicAuthorizationFailed.code(),
        error_message: Some(KafkaString::from_static(message)),
        group_id: group.group_id.clone(),
        authorized_operations: OMITTED,
        ..Default::default()
    };
}

fn filter_offsets(
    permissions: &Permissions<'_>,
    meta: &MetadataImage,
    requested: &RequestedDetails,
    data: &mut kafka::OffsetFetchResponseData,
) {
    let may = |name: &str| permissions.may(Describe, AclResource::topic(name));
    let code = ErrorCode::TopicAuthorizationFailed.code();
    macro_rules! hide_partitions {
        ($topics:expr, $may:expr, $all:expr) => {
            $topics.retain_mut(|topic| {
                if $may(topic) {
                    return true;
                }
                for partition in &mut topic.partitions {
                    partition.error_code = code;
                    partition.committed_offset = -1;
                    partition.committed_leader_epoch = -1;
                    partition.metadata = Some(KafkaString::default());
                }
                !$all
            })
        };
    }
    let by_name = |topic: &mut OffsetFetchResponseTopic| may(topic.name.as_str());
    hide_partitions!(data.topics, by_name, requested.all);
    // An unknown topic id passes, since it reveals nothing.
    let by_id = |topic: &mut OffsetFetchResponseTopics| {
        let id = TopicId::from(topic.topic_id);
        let known = || meta.topic_by_id(id).is_none_or(|topic| may(topic.name.as_str()));
        if id.is_zero() { may(topic.name.as_str()) } else { known() }
    };
    for group in &mut data.groups {
        let all = requested.all_topics_groups.contains(group.group_id.as_str());
        hide_partitions!(group.topics, by_id, all);
    }
}
