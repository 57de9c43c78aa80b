//! Removes from a response the resources that the client is not authorized to see.

use alloc::string::String;
use alloc::vec::Vec;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated as kafka;
use kacrab_protocol::generated::consumer_group_describe_response::TopicPartitions;
use kacrab_protocol::generated::metadata_response::MetadataResponseTopic;
use kacrab_protocol::generated::offset_fetch_response::{
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};

use super::Rights;
use crate::access::Operation::{Describe, DescribeConfigs};
use crate::access::Resource;
use crate::api::authorized_operations::NOT_ASKED;
use crate::api::clients::Broker;
use crate::api::merge::merge;
use crate::api::watched::Asks;
use crate::error::ErrorCode;
use crate::io::RequestId;
use crate::meta::Meta;
use crate::types::TopicId;
use crate::wire::{Request, Response};

/// The first CreateTopics version whose response includes the topic configs.
const TELLS_CONFIGS: i16 = 5;
/// The first Metadata version that can identify topics by id.
const METADATA_BY_ID: i16 = 12;

/// Returns the request properties needed to filter its response, or `None` if the response needs no
/// filtering.
pub(super) fn asks(request: &Request, version: i16) -> Option<Asks> {
    let none = Asks::default;
    match request {
        Request::Metadata(request) => {
            let topics = request.topics.as_deref();
            Some(Asks {
                all: topics.is_none_or(|topics| topics.is_empty() && version == 0),
                by_id: topics
                    .into_iter()
                    .flatten()
                    .any(|topic| !TopicId::from(topic.topic_id).is_zero()),
                creation: version < 4 || request.allow_auto_topic_creation,
                ..none()
            })
        }
        Request::OffsetFetch(request) => {
            let all = request.groups.iter().filter(|group| group.topics.is_none());
            let all_of_groups = all.map(|group| String::from(group.group_id.as_str())).collect();
            Some(Asks { all: request.topics.is_none(), all_of_groups, ..none() })
        }
        Request::DescribeTopicPartitions(request) => {
            Some(Asks { all: request.topics.is_empty(), ..none() })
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
pub(in crate::api) fn review(broker: &mut Broker, id: RequestId, response: &mut Response) {
    let Some(mut watched) = broker.clients.watched.remove(&id) else { return };
    if let Some(rights) = broker.rights(watched.conn) {
        let creates = broker.config.auto_create_topics_enable;
        watched.asks.creation &= creates;
        if let Response::OffsetFetch(data) = response {
            offsets(&rights, &broker.meta, &watched.asks, data);
        }
        hide(&rights, &watched.asks, watched.version, response);
    }
    if let Some(refused) = watched.refused {
        merge(response, refused);
    }
    tell_wait(response, watched.wait_ms);
}

/// Sets the throttle time that results from the controller mutation quota.
pub(in crate::api) const fn tell_wait(response: &mut Response, wait_ms: i32) {
    match response {
        Response::CreateTopics(data) => data.throttle_time_ms = wait_ms,
        Response::DeleteTopics(data) => data.throttle_time_ms = wait_ms,
        Response::CreatePartitions(data) => data.throttle_time_ms = wait_ms,
        Response::Metadata(data) => data.throttle_time_ms = wait_ms,
        _ => {}
    }
}

fn hide(rights: &Rights<'_>, asks: &Asks, version: i16, response: &mut Response) {
    let may_describe = |name: &KafkaString| rights.may(Describe, Resource::topic(name.as_str()));
    match response {
        Response::Metadata(data) => {
            rights.limit_cluster(&mut data.cluster_authorized_operations);
            data.topics.retain_mut(|topic| metadata_topic(rights, asks, version, topic));
        }
        Response::DescribeCluster(data) => {
            rights.limit_cluster(&mut data.cluster_authorized_operations);
        }
        Response::DescribeTopicPartitions(data) => data.topics.retain_mut(|topic| {
            let Some(name) = &topic.name else { return true };
            rights.limit(&mut topic.topic_authorized_operations, Resource::topic(name.as_str()));
            !asks.all || may_describe(name)
        }),
        Response::CreateTopics(data) if version >= TELLS_CONFIGS => {
            for topic in data.topics.iter_mut().filter(|topic| topic.error_code == 0) {
                if !rights.may(DescribeConfigs, Resource::topic(topic.name.as_str())) {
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
            rights.may(Describe, Resource::transactional_id(transaction.transactional_id.as_str()))
        }),
        Response::ListGroups(data) if !rights.may(Describe, Resource::CLUSTER) => {
            let may = |group: &str| rights.may(Describe, Resource::group(group));
            data.groups.retain(|group| may(group.group_id.as_str()));
        }
        Response::DescribeGroups(data) => {
            for group in &mut data.groups {
                let on = Resource::group(group.group_id.as_str());
                rights.limit(&mut group.authorized_operations, on);
            }
        }
        Response::ConsumerGroupDescribe(data) => {
            data.groups.iter_mut().for_each(|group| consumer_group(rights, group));
        }
        _ => {}
    }
}

/// Filters one topic of a Metadata response. Returns whether the topic stays in the response.
fn metadata_topic(
    rights: &Rights<'_>,
    asks: &Asks,
    version: i16,
    topic: &mut MetadataResponseTopic,
) -> bool {
    let Some(name) = &topic.name else { return true };
    let on = Resource::topic(name.as_str());
    if rights.may(Describe, on) {
        rights.limit(&mut topic.topic_authorized_operations, on);
        let would_be_created =
            asks.creation && topic.error_code == ErrorCode::UnknownTopicOrPartition.code();
        if would_be_created && !rights.may_create_topic(name.as_str()) {
            topic.error_code = ErrorCode::TopicAuthorizationFailed.code();
        }
        return true;
    }
    let (name, topic_id) = match (asks.by_id, version >= METADATA_BY_ID) {
        (true, true) => (None, topic.topic_id),
        _ => (topic.name.take(), TopicId::default().to_kafka()),
    };
    *topic = MetadataResponseTopic {
        error_code: ErrorCode::TopicAuthorizationFailed.code(),
        name,
        topic_id,
        topic_authorized_operations: NOT_ASKED,
        ..Default::default()
    };
    !asks.all
}

/// Filters a described consumer group. The client also needs DESCRIBE on every topic assigned to
/// its members.
fn consumer_group(
    rights: &Rights<'_>,
    group: &mut kafka::consumer_group_describe_response::DescribedGroup,
) {
    rights.limit(&mut group.authorized_operations, Resource::group(group.group_id.as_str()));
    let assignments =
        group.members.iter().flat_map(|member| [&member.assignment, &member.target_assignment]);
    let mut topics = assignments.flat_map(|assignment| &assignment.topic_partitions);
    let may =
        |topic: &TopicPartitions| rights.may(Describe, Resource::topic(topic.topic_name.as_str()));
    if topics.all(may) {
        return;
    }
    drop(topics);
    let message = "The group has described topic(s) that the client is not authorized to describe.";
    *group = kafka::consumer_group_describe_response::DescribedGroup {
        error_code: ErrorCode::TopicAuthorizationFailed.code(),
        error_message: Some(KafkaString::from_static(message)),
        group_id: group.group_id.clone(),
        authorized_operations: NOT_ASKED,
        ..Default::default()
    };
}

fn offsets(
    rights: &Rights<'_>,
    meta: &Meta,
    asks: &Asks,
    data: &mut kafka::OffsetFetchResponseData,
) {
    let may = |name: &str| rights.may(Describe, Resource::topic(name));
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
    hide_partitions!(data.topics, by_name, asks.all);
    // An unknown topic id passes, since it reveals nothing.
    let by_id = |topic: &mut OffsetFetchResponseTopics| {
        let id = TopicId::from(topic.topic_id);
        let known = || meta.topic_by_id(id).is_none_or(|topic| may(topic.name.as_str()));
        if id.is_zero() { may(topic.name.as_str()) } else { known() }
    };
    for group in &mut data.groups {
        let all = asks.all_of_groups.contains(group.group_id.as_str());
        hide_partitions!(group.topics, by_id, all);
    }
}
