//! CreateTopics: plans the topics, appends them to the metadata log, and responds once they exist.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::CreateTopicsRequestData;
use kacrab_protocol::generated::create_topics_request::CreatableTopic;
use kacrab_protocol::generated::create_topics_response::{
    CreatableTopicConfigs, CreatableTopicResult, CreateTopicsResponseData,
};

use crate::api::after_change::AfterChange;
use crate::api::clients::Broker;
use crate::api::context::Context;
use crate::api::controller;
use crate::api::delayed::Delayed;
use crate::error::ErrorCode;
use crate::mark;
use crate::meta::{MetaError, TopicPlan, TopicSpec};
use crate::types::{TopicId, TopicName};
use crate::wire::{Request, Response};

/// The first version whose response includes the topic configs (KIP-525).
const TELLS_CONFIGS: i16 = 5;

pub(crate) fn create(broker: &mut Broker, context: Context, request: CreateTopicsRequestData) {
    // `TOPIC_ALREADY_EXISTS` may be returned only once the topic is durable, so wait for any
    // creation of the same name that is in flight.
    let under_way: Vec<TopicName> = request
        .topics
        .iter()
        .filter(|topic| broker.meta.is_being_created(topic.name.as_str()))
        .map(|topic| TopicName::from(topic.name.as_str()))
        .collect();
    if !under_way.is_empty() {
        mark!(CreationMetAnother);
        let request = Request::CreateTopics(request);
        let later = AfterChange::creation(context, request, under_way);
        return broker.clients.purgatory.after_change.push(later);
    }
    let specs: Vec<TopicSpec> = request.topics.iter().map(spec).collect();
    let plans = broker.meta.plan_create_all(&specs, request.validate_only);
    let mut names = Vec::new();
    for plan in plans.iter().flatten() {
        if !plan.records.is_empty() {
            names.push(plan.name.clone());
            // A rejected append rolls the plan back, and the response then reports the failure.
            let _ = broker.append_creation(plan);
        }
    }
    // A duplicate topic gets a single error entry.
    let mut told = BTreeSet::new();
    let topics = request.topics.into_iter().map(|topic| topic.name).zip(plans);
    let topics: Vec<_> =
        topics.filter(|(name, _)| told.insert(TopicName::from(name.as_str()))).collect();
    if names.is_empty() {
        return created(broker, &context, &topics);
    }
    let purgatory = &mut broker.clients.purgatory;
    purgatory.after_change.push(AfterChange::created(context.clone(), names));
    purgatory.insert(context, Delayed::CreateTopics(topics));
}

fn spec(topic: &CreatableTopic) -> TopicSpec {
    TopicSpec {
        name: topic.name.as_str().into(),
        partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: topic
            .assignments
            .iter()
            .map(|assignment| (assignment.partition_index, assignment.broker_ids.clone()))
            .collect(),
        configs: topic
            .configs
            .iter()
            .map(|config| {
                (
                    String::from(config.name.as_str()),
                    config.value.as_ref().map(|value| String::from(value.as_str())),
                )
            })
            .collect(),
    }
}

/// Sends the response once every creation has been persisted or has failed.
pub(crate) fn created(
    broker: &mut Broker,
    context: &Context,
    topics: &[(KafkaString, Result<TopicPlan, MetaError>)],
) {
    let topics = topics
        .iter()
        .map(|(name, plan)| match plan {
            Err(error) => refused(name, error.into(), alloc::format!("{error}")),
            Ok(plan) if plan.records.is_empty() || exists(broker, &plan.name, plan.id) => {
                made(broker, name, plan, context.version)
            }
            // Another broker created the topic first.
            Ok(plan) if broker.is_member() && broker.meta.topic(plan.name.as_str()).is_some() => {
                let error = &MetaError::TopicExists;
                refused(name, error.into(), alloc::format!("{error}"))
            }
            Ok(_) => refused(
                name,
                controller::not_made(broker),
                "the topic could not be written to the metadata log".into(),
            ),
        })
        .collect();
    let data = CreateTopicsResponseData { topics, ..Default::default() };
    broker.respond(context.id, Response::CreateTopics(data));
}

fn exists(broker: &Broker, name: &TopicName, id: TopicId) -> bool {
    broker.meta.topic(name.as_str()).is_some_and(|topic| topic.id == id)
}

fn refused(name: &KafkaString, code: ErrorCode, message: String) -> CreatableTopicResult {
    CreatableTopicResult {
        name: name.clone(),
        error_code: code.code(),
        error_message: Some(KafkaString::from(message)),
        num_partitions: -1,
        replication_factor: -1,
        configs: Some(Vec::new()),
        ..Default::default()
    }
}

fn made(
    broker: &Broker,
    name: &KafkaString,
    plan: &TopicPlan,
    version: i16,
) -> CreatableTopicResult {
    CreatableTopicResult {
        name: name.clone(),
        topic_id: plan.id.to_kafka(),
        num_partitions: plan.partitions,
        replication_factor: plan.replication_factor,
        configs: (version >= TELLS_CONFIGS).then(|| configs(broker, plan)),
        ..Default::default()
    }
}

fn configs(broker: &Broker, plan: &TopicPlan) -> Vec<CreatableTopicConfigs> {
    let told = broker.meta.describe_topic_with(&plan.configs);
    told.map(|described| CreatableTopicConfigs {
        name: KafkaString::from_static(described.name),
        value: described.value.map(KafkaString::from),
        config_source: described.source as i8,
        ..Default::default()
    })
    .collect()
}
