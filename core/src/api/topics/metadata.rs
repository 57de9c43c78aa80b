//! Metadata: the brokers, topics and partition leaders. Unknown topics are auto-created if allowed,
//! and the response waits for their creation.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::MetadataRequestData;
use kacrab_protocol::generated::metadata_response::{
    MetadataResponseBroker, MetadataResponseData, MetadataResponsePartition, MetadataResponseTopic,
};

use crate::access::{Operation, Resource};
use crate::api::after_change::AfterChange;
use crate::api::authorized_operations;
use crate::api::clients::Broker;
use crate::api::context::Context;
use crate::api::controller;
use crate::error::ErrorCode;
use crate::io::ConnId;
use crate::meta::{MetaError, Topic, TopicSpec};
use crate::types::{
    CONSUMER_OFFSETS_TOPIC, PartitionId, TRANSACTION_STATE_TOPIC, TopicId, TopicName,
};
use crate::wire::{Request, Response};

/// The first version with the `allow_auto_topic_creation` field.
const ASKS_FOR_CREATION: i16 = 4;

pub(crate) fn metadata(broker: &mut Broker, context: Context, request: MetadataRequestData) {
    let may_create = broker.config.auto_create_topics_enable
        && !broker.is_told_of_topics()
        && !context.resumed
        && (context.version < ASKS_FOR_CREATION || request.allow_auto_topic_creation);
    let created =
        if may_create { create_unknown(broker, context.conn, &request) } else { Vec::new() };
    if !created.is_empty() {
        let later = AfterChange::creation(context, Request::Metadata(request), created);
        return broker.clients.purgatory.after_change.push(later);
    }
    answer(broker, &context, &request);
}

/// Starts creating the unknown topics of a request. Returns the names of those whose creation is in
/// flight.
fn create_unknown(
    broker: &mut Broker,
    conn: ConnId,
    request: &MetadataRequestData,
) -> Vec<TopicName> {
    let mut under_way = Vec::new();
    if asks_by_id(request) {
        return under_way;
    }
    for topic in request.topics.iter().flatten() {
        let Some(name) = topic.name.as_ref().map(KafkaString::as_str) else { continue };
        let may_create = broker.rights(conn).is_none_or(|rights| {
            rights.may(Operation::Describe, Resource::topic(name)) && rights.may_create_topic(name)
        });
        if broker.meta.topic(name).is_some() || !may_create {
            continue;
        }
        if create_one(broker, name).is_ok() {
            under_way.push(TopicName::from(name));
        }
    }
    under_way
}

fn create_one(broker: &mut Broker, name: &str) -> Result<(), MetaError> {
    if broker.meta.is_being_created(name) {
        return Ok(());
    }
    if matches!(name, TRANSACTION_STATE_TOPIC | CONSUMER_OFFSETS_TOPIC) {
        return broker.create_internal_topic(name);
    }
    let plan = broker.meta.plan_create(&TopicSpec::named(name), false)?;
    // A rejected append rolls the plan back, and the response then reports the topic as unknown.
    let _ = broker.append_creation(&plan);
    Ok(())
}

/// Returns whether the request identifies topics by id, in which case names are ignored. Clients
/// send an empty name along with the id (`KafkaApis.handleTopicMetadataRequest`).
fn asks_by_id(request: &MetadataRequestData) -> bool {
    request.topics.iter().flatten().any(|topic| !TopicId::from(topic.topic_id).is_zero())
}

pub(super) fn answer(broker: &mut Broker, context: &Context, request: &MetadataRequestData) {
    let all = match &request.topics {
        None => true,
        Some(topics) => topics.is_empty() && context.version == 0,
    };
    let by_ids = asks_by_id(request);
    let mut told = BTreeSet::new();
    let mut topics: Vec<MetadataResponseTopic> = if all {
        broker.meta.topics().map(|topic| described(broker, topic)).collect()
    } else {
        request
            .topics
            .iter()
            .flatten()
            .filter(|asked| {
                let name = asked.name.as_ref().filter(|_| !by_ids).map(KafkaString::as_str);
                told.insert((name, TopicId::from(asked.topic_id)))
            })
            .filter_map(|asked| {
                let id = TopicId::from(asked.topic_id);
                match &asked.name {
                    _ if by_ids => (!id.is_zero()).then(|| by_id(broker, id)),
                    Some(name) => Some(by_name(broker, name)),
                    None => Some(by_id(broker, id)),
                }
            })
            .collect()
    };
    if request.include_topic_authorized_operations {
        // Skip unknown topic ids, which have no name.
        for topic in topics.iter_mut().filter(|topic| topic.name.is_some()) {
            topic.topic_authorized_operations = authorized_operations::OF_TOPICS;
        }
    }
    let data = MetadataResponseData {
        brokers: broker
            .members()
            .into_iter()
            .map(|member| MetadataResponseBroker {
                node_id: member.id,
                host: KafkaString::from(member.host),
                port: member.port,
                rack: None,
                ..Default::default()
            })
            .collect(),
        cluster_id: broker
            .meta
            .cluster_id()
            .map(|id| KafkaString::from(alloc::string::String::from(id))),
        controller_id: controller::id(broker),
        topics,
        cluster_authorized_operations: authorized_operations::if_asked(
            request.include_cluster_authorized_operations,
            authorized_operations::OF_CLUSTERS,
        ),
        ..Default::default()
    };
    broker.respond(context.id, Response::Metadata(data));
}

fn by_name(broker: &Broker, name: &KafkaString) -> MetadataResponseTopic {
    if let Some(topic) = broker.meta.topic(name.as_str()) {
        return described(broker, topic);
    }
    let code = match crate::meta::check_topic_name(name.as_str()) {
        Ok(()) => ErrorCode::UnknownTopicOrPartition,
        Err(_) => ErrorCode::InvalidTopicException,
    };
    MetadataResponseTopic {
        error_code: code.code(),
        name: Some(name.clone()),
        topic_authorized_operations: authorized_operations::NOT_ASKED,
        ..Default::default()
    }
}

fn by_id(broker: &Broker, id: TopicId) -> MetadataResponseTopic {
    if let Some(topic) = broker.meta.topic_by_id(id) {
        return described(broker, topic);
    }
    MetadataResponseTopic {
        error_code: ErrorCode::UnknownTopicId.code(),
        name: None,
        topic_id: id.to_kafka(),
        topic_authorized_operations: authorized_operations::NOT_ASKED,
        ..Default::default()
    }
}

fn described(broker: &Broker, topic: &Topic) -> MetadataResponseTopic {
    MetadataResponseTopic {
        name: Some(topic.name.to_kafka()),
        topic_id: topic.id.to_kafka(),
        is_internal: topic.name.is_internal(),
        partitions: (0..topic.partitions)
            .map(|partition| described_partition(broker, topic.id, partition))
            .collect(),
        topic_authorized_operations: authorized_operations::NOT_ASKED,
        ..Default::default()
    }
}

fn described_partition(
    broker: &Broker,
    topic_id: TopicId,
    partition: i32,
) -> MetadataResponsePartition {
    let id = PartitionId { topic_id, partition };
    let Some(leader) = broker.leader_of(id) else {
        return MetadataResponsePartition {
            error_code: ErrorCode::LeaderNotAvailable.code(),
            partition_index: partition,
            leader_id: -1,
            ..Default::default()
        };
    };
    let (replica_nodes, isr_nodes) = broker.replicas(id, leader.node);
    MetadataResponsePartition {
        partition_index: partition,
        leader_id: leader.node,
        leader_epoch: leader.epoch,
        replica_nodes,
        isr_nodes,
        ..Default::default()
    }
}
