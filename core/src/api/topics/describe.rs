//! DescribeTopicPartitions (KIP-966): describes topics by name, with pagination.

use alloc::boxed::Box;
use alloc::vec::Vec;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::DescribeTopicPartitionsRequestData;
use kacrab_protocol::generated::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponseData, DescribeTopicPartitionsResponsePartition,
    DescribeTopicPartitionsResponseTopic,
};
use verdict_collections::ChunkSet;

use crate::access::{AclResource, Operation};
use crate::api::authorized_operations;
use crate::api::context::RequestContext;
use crate::api::state::ApiBroker;
use crate::broker::ReplicaSet;
use crate::error::ErrorCode;
use crate::metadata::TopicImage;
use crate::types::PartitionId;
use crate::wire::Response;

pub(crate) fn describe_partitions(
    broker: &ApiBroker,
    context: &RequestContext,
    request: &DescribeTopicPartitionsRequestData,
) -> Result<Response, ErrorCode> {
    let (from, first) = match &request.cursor {
        Some(cursor) => (cursor.topic_name.as_str(), cursor.partition_index),
        None => ("", 0),
    };
    if first < 0 {
        return Err(ErrorCode::InvalidRequest);
    }
    let names: ChunkSet<&str> = if request.topics.is_empty() {
        // Skip unauthorized topics before paginating, so that they affect neither the page nor the
        // cursor.
        let permissions = broker.permissions(context.conn);
        let may_describe = |name: &&str| {
            permissions.as_ref().is_none_or(|permissions| {
                permissions.may(Operation::Describe, AclResource::topic(name))
            })
        };
        let names = broker.meta.topics().map(|topic| topic.name.as_str());
        names.filter(|name| *name >= from).filter(may_describe).collect()
    } else {
        let requested = request.topics.iter().map(|topic| topic.name.as_str());
        requested.filter(|name| *name >= from).collect()
    };
    let limit =
        broker.config.max_request_partition_size_limit.min(request.response_partition_limit);
    let mut left = limit.max(1);
    let mut topics = Vec::new();
    let mut next_cursor = None;
    for name in names {
        let cursor = |partition_index| {
            let topic_name = KafkaString::from(alloc::string::String::from(name));
            Some(Box::new(Cursor { topic_name, partition_index, ..Default::default() }))
        };
        if left == 0 {
            next_cursor = cursor(0);
            break;
        }
        let Some(topic) = broker.meta.topic(name) else {
            // A request for all topics lists only those that exist.
            if !request.topics.is_empty() {
                topics.push(unknown_topic(name));
            }
            continue;
        };
        let begin = if name == from { first.min(topic.partitions) } else { 0 };
        let end = topic.partitions.min(begin.saturating_add(left));
        left -= end - begin;
        topics.push(described_topic(broker, topic, begin..end));
        if end < topic.partitions {
            next_cursor = cursor(end);
            break;
        }
    }
    let data = DescribeTopicPartitionsResponseData { topics, next_cursor, ..Default::default() };
    Ok(Response::DescribeTopicPartitions(data))
}

fn unknown_topic(name: &str) -> DescribeTopicPartitionsResponseTopic {
    let code = match crate::metadata::check_topic_name(name) {
        Ok(()) => ErrorCode::UnknownTopicOrPartition,
        Err(_) => ErrorCode::InvalidTopicException,
    };
    DescribeTopicPartitionsResponseTopic {
        error_code: code.code(),
        name: Some(KafkaString::from(alloc::string::String::from(name))),
        topic_authorized_operations: authorized_operations::TOPIC_OPERATIONS,
        ..Default::default()
    }
}

fn described_topic(
    broker: &ApiBroker,
    topic: &TopicImage,
    partitions: core::ops::Range<i32>,
) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic {
        name: Some(topic.name.to_kafka()),
        topic_id: topic.id.to_kafka(),
        is_internal: topic.name.is_internal(),
        partitions: partitions
            .map(|partition_index| {
                let id = PartitionId { topic_id: topic.id, partition: partition_index };
                let leader = broker.placement().leader_of(id);
                let ReplicaSet { replicas: replica_nodes, in_sync: isr_nodes, offline } = leader
                    .map(|leader| broker.placement().replicas(id, leader.node))
                    .unwrap_or_default();
                let code =
                    if leader.is_some() { ErrorCode::None } else { ErrorCode::LeaderNotAvailable };
                DescribeTopicPartitionsResponsePartition {
                    error_code: code.code(),
                    partition_index,
                    leader_id: leader.map_or(-1, |leader| leader.node),
                    leader_epoch: leader.map_or(-1, |leader| leader.epoch),
                    replica_nodes,
                    isr_nodes,
                    offline_replicas: offline,
                    eligible_leader_replicas: Some(Vec::new()),
                    last_known_elr: Some(Vec::new()),
                    ..Default::default()
                }
            })
            .collect(),
        topic_authorized_operations: authorized_operations::TOPIC_OPERATIONS,
        ..Default::default()
    }
}
