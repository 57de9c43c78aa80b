//! Metadata: the brokers, topics and partition leaders. Unknown topics are auto-created if allowed,
//! and the response waits for their creation.

use alloc::vec::Vec;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::MetadataRequestData;
use kacrab_protocol::generated::metadata_response::{
    MetadataResponseBroker, MetadataResponseData, MetadataResponsePartition, MetadataResponseTopic,
};
use verdict_collections::ChunkSet;

use crate::access::{AclResource, Operation};
use crate::api::context::RequestContext;
use crate::api::metadata_wait::MetadataWaiter;
use crate::api::state::ApiBroker;
use crate::api::{authorized_operations, reported_controller};
use crate::broker::ReplicaSet;
use crate::error::ErrorCode;
use crate::metadata::{MetadataError, TopicImage};
use crate::types::{PartitionId, TopicId, TopicName};
use crate::wire::{Request, Response};

/// The first version that reports the racks of the brokers.
const RACK_VERSION: i16 = 1;
/// The first version with the `allow_auto_topic_creation` field.
const AUTO_CREATE_FLAG_VERSION: i16 = 4;
/// The first version that reports offline replicas.
const OFFLINE_REPLICAS_VERSION: i16 = 5;

pub(crate) fn metadata(
    broker: &mut ApiBroker,
    context: RequestContext,
    request: MetadataRequestData,
) {
    let may_create = broker.config.auto_create_topics_enable
        && !broker.mode.has_external_metadata()
        && !context.resumed
        && (context.version < AUTO_CREATE_FLAG_VERSION || request.allow_auto_topic_creation);
    let created = if may_create { create_unknown(broker, &context, &request) } else { Vec::new() };
    if !created.is_empty() {
        let waiter =
            MetadataWaiter::resume_after_creation(context, Request::Metadata(request), created);
        return broker.api.purgatory.metadata_waiters.push(waiter);
    }
    respond(broker, &context, &request);
}

/// Starts creating the unknown topics of a request. Returns the names of those whose creation is in
/// flight.
fn create_unknown(
    broker: &mut ApiBroker,
    context: &RequestContext,
    request: &MetadataRequestData,
) -> Vec<TopicName> {
    let mut in_flight = Vec::new();
    if uses_topic_ids(request) {
        return in_flight;
    }
    for topic in request.topics.iter().flatten() {
        let Some(name) = topic.name.as_ref().map(KafkaString::as_str) else { continue };
        let may_create = broker.permissions(context.conn).is_none_or(|permissions| {
            permissions.may(Operation::Describe, AclResource::topic(name))
                && permissions.may_create_topic(name)
        });
        if broker.meta.topic(name).is_some() || !may_create {
            continue;
        }
        if create_one(broker, context, name).is_ok() {
            in_flight.push(TopicName::from(name));
        }
    }
    in_flight
}

fn create_one(
    broker: &mut ApiBroker,
    context: &RequestContext,
    name: &str,
) -> Result<(), MetadataError> {
    if broker.meta.is_being_created(name) {
        return Ok(());
    }
    if TopicName::from(name).is_internal() {
        return broker.create_internal_topic(name);
    }
    let plan = broker.plan_automatic_creation(name)?;
    // A rejected append rolls the plan back, and the response then reports the topic as unknown.
    let _ = broker.append_topic_creation(&plan, broker.api.origin(context));
    Ok(())
}

/// Returns whether the request identifies topics by id, in which case names are ignored. Clients
/// send an empty name along with the id (`KafkaApis.handleTopicMetadataRequest`).
fn uses_topic_ids(request: &MetadataRequestData) -> bool {
    request.topics.iter().flatten().any(|topic| !TopicId::from(topic.topic_id).is_zero())
}

pub(super) fn respond(
    broker: &mut ApiBroker,
    context: &RequestContext,
    request: &MetadataRequestData,
) {
    let version = context.version;
    let all = match &request.topics {
        None => true,
        Some(topics) => topics.is_empty() && version == 0,
    };
    cache_replicas(broker, request, all);
    let by_ids = uses_topic_ids(request);
    let mut seen = ChunkSet::new();
    let mut topics: Vec<MetadataResponseTopic> = if all {
        broker.meta.topics().map(|topic| described_topic(broker, topic, version)).collect()
    } else {
        request
            .topics
            .iter()
            .flatten()
            .filter(|requested| {
                let name =
                    if by_ids { None } else { requested.name.as_ref().map(KafkaString::as_str) };
                seen.insert((name, TopicId::from(requested.topic_id)))
            })
            .filter_map(|requested| {
                let id = TopicId::from(requested.topic_id);
                match &requested.name {
                    _ if by_ids => (!id.is_zero()).then(|| by_id(broker, id, version)),
                    Some(name) => Some(by_name(broker, name, version)),
                    None => Some(by_id(broker, id, version)),
                }
            })
            .collect()
    };
    if request.include_topic_authorized_operations {
        // Skip unknown topic ids, which have no name.
        for topic in topics.iter_mut().filter(|topic| topic.name.is_some()) {
            topic.topic_authorized_operations = authorized_operations::TOPIC_OPERATIONS;
        }
    }
    let mut brokers = broker.placement().members();
    let departed = broker.placement().departed().iter().filter(|it| {
        it.is_listed(broker.now.at)
            && broker.api.software(context.conn).needs_departed_broker(it, version)
    });
    brokers.extend(departed.map(|it| (&it.registration).into()));
    let data = MetadataResponseData {
        brokers: brokers
            .into_iter()
            .map(|member| MetadataResponseBroker {
                node_id: member.id,
                host: KafkaString::from(member.host),
                port: member.port,
                rack: if version >= RACK_VERSION {
                    broker.placement().reported_rack(member.id)
                } else {
                    None
                },
                ..Default::default()
            })
            .collect(),
        cluster_id: broker
            .meta
            .cluster_id()
            .map(|id| KafkaString::from(alloc::string::String::from(id))),
        controller_id: reported_controller::id(broker),
        topics,
        cluster_authorized_operations: authorized_operations::if_requested(
            request.include_cluster_authorized_operations,
            authorized_operations::CLUSTER_OPERATIONS,
        ),
        ..Default::default()
    };
    broker.respond(context.id, Response::Metadata(data));
}

fn cache_replicas(broker: &mut ApiBroker, request: &MetadataRequestData, all: bool) {
    if !broker.placement().has_racks() {
        return;
    }
    let ids: Vec<TopicId> = if all {
        broker.meta.topics().map(|topic| topic.id).collect()
    } else {
        let ids = request.topics.iter().flatten().map(|requested| {
            let named = requested.name.as_ref().and_then(|name| broker.meta.topic(name.as_str()));
            named.map_or(requested.topic_id.into(), |topic| topic.id)
        });
        ids.collect()
    };
    for id in ids {
        broker.cache_replicas(id);
    }
}

fn by_name(broker: &ApiBroker, name: &KafkaString, version: i16) -> MetadataResponseTopic {
    if let Some(topic) = broker.meta.topic(name.as_str()) {
        return described_topic(broker, topic, version);
    }
    let code = match crate::metadata::check_topic_name(name.as_str()) {
        Ok(()) => ErrorCode::UnknownTopicOrPartition,
        Err(_) => ErrorCode::InvalidTopicException,
    };
    MetadataResponseTopic {
        error_code: code.code(),
        name: Some(name.clone()),
        topic_authorized_operations: authorized_operations::OMITTED,
        ..Default::default()
    }
}

fn by_id(broker: &ApiBroker, id: TopicId, version: i16) -> MetadataResponseTopic {
    if let Some(topic) = broker.meta.topic_by_id(id) {
        return described_topic(broker, topic, version);
    }
    MetadataResponseTopic {
        error_code: ErrorCode::UnknownTopicId.code(),
        name: None,
        topic_id: id.to_kafka(),
        topic_authorized_operations: authorized_operations::OMITTED,
        ..Default::default()
    }
}

fn described_topic(broker: &ApiBroker, topic: &TopicImage, version: i16) -> MetadataResponseTopic {
    MetadataResponseTopic {
        name: Some(topic.name.to_kafka()),
        topic_id: topic.id.to_kafka(),
        is_internal: topic.name.is_internal(),
        partitions: (0..topic.partitions)
            .map(|partition| described_partition(broker, topic.id, partition, version))
            .collect(),
        topic_authorized_operations: authorized_operations::OMITTED,
        ..Default::default()
    }
}

fn described_partition(
    broker: &ApiBroker,
    topic_id: TopicId,
    partition: i32,
    version: i16,
) -> MetadataResponsePartition {
    let id = PartitionId { topic_id, partition };
    let Some(leader) = broker.placement().leader_of(id) else {
        return MetadataResponsePartition {
            error_code: ErrorCode::LeaderNotAvailable.code(),
            partition_index: partition,
            leader_id: -1,
            ..Default::default()
        };
    };
    let ReplicaSet { replicas: replica_nodes, in_sync: isr_nodes, offline } =
        broker.placement().replicas(id, leader.node);
    MetadataResponsePartition {
        partition_index: partition,
        leader_id: leader.node,
        leader_epoch: leader.epoch,
        replica_nodes,
        isr_nodes,
        offline_replicas: if version >= OFFLINE_REPLICAS_VERSION { offline } else { Vec::new() },
        ..Default::default()
    }
}
