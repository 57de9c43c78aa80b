//! CreatePartitions: plans the change against the persisted metadata, and responds once the
//! partitions exist.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::create_partitions_request::CreatePartitionsTopic;
use kacrab_protocol::generated::create_partitions_response::CreatePartitionsTopicResult;
use kacrab_protocol::generated::{CreatePartitionsRequestData, CreatePartitionsResponseData};

use crate::api::after_change::AfterChange;
use crate::api::changes;
use crate::api::clients::Broker;
use crate::api::context::Context;
use crate::api::controller;
use crate::api::delayed::DelayedChange;
use crate::api::refuse::refuse;
use crate::api::repeated::repeated;
use crate::error::ErrorCode;
use crate::meta::{MetaError, NewPartitions, PARTITIONS_PER_REQUEST_MAX};
use crate::wire::{Request, Response};

pub(crate) fn create_partitions(
    broker: &mut Broker,
    context: Context,
    request: CreatePartitionsRequestData,
) {
    if broker.is_changing() {
        let later = AfterChange::change(context, Request::CreatePartitions(request));
        return broker.clients.purgatory.after_change.push(later);
    }
    let twice = repeated(request.topics.iter().map(|topic| topic.name.as_str()));
    if added(broker, &request, &twice) > PARTITIONS_PER_REQUEST_MAX {
        let request = Request::CreatePartitions(request);
        return refuse(broker, &context, &request, ErrorCode::PolicyViolation);
    }
    let mut told = BTreeSet::new();
    let mut left = PARTITIONS_PER_REQUEST_MAX;
    let planned: Vec<(KafkaString, Result<Vec<Bytes>, MetaError>)> = request
        .topics
        .iter()
        .filter(|topic| told.insert(topic.name.as_str()))
        .map(|topic| {
            let plan = if twice.contains(topic.name.as_str()) {
                Err(MetaError::DuplicateInRequest)
            } else {
                broker.meta.plan_partitions(&wish(topic), &mut left)
            };
            (topic.name.clone(), plan)
        })
        .collect();
    let answer = |code: ErrorCode| {
        let results = planned.iter().map(|(name, plan)| result(name, plan, code)).collect();
        let data = CreatePartitionsResponseData { results, ..Default::default() };
        Response::CreatePartitions(data)
    };
    let change = DelayedChange {
        persisted: answer(ErrorCode::None),
        failed: answer(controller::not_made(broker)),
    };
    let plans = planned.iter().filter_map(|(_, plan)| plan.as_ref().ok());
    let validate_only = request.validate_only;
    let records = if validate_only { Vec::new() } else { plans.flatten().cloned().collect() };
    changes::append(broker, context, records, change);
}

/// Returns the number of partitions that the request would create.
fn added(broker: &Broker, request: &CreatePartitionsRequestData, twice: &BTreeSet<&str>) -> usize {
    let topics = request.topics.iter().filter(|topic| !twice.contains(topic.name.as_str()));
    let added = topics.filter_map(|topic| {
        let has = broker.meta.topic(topic.name.as_str())?.partitions;
        usize::try_from(topic.count.saturating_sub(has)).ok()
    });
    added.fold(0, usize::saturating_add)
}

fn wish(topic: &CreatePartitionsTopic) -> NewPartitions {
    NewPartitions {
        topic: String::from(topic.name.as_str()),
        count: topic.count,
        assignments: topic
            .assignments
            .as_ref()
            .map(|all| all.iter().map(|one| one.broker_ids.clone()).collect()),
    }
}

fn result(
    name: &KafkaString,
    plan: &Result<Vec<Bytes>, MetaError>,
    planned: ErrorCode,
) -> CreatePartitionsTopicResult {
    let (code, message) = match plan {
        Ok(_) => (planned, None),
        Err(error) => (ErrorCode::from(error), Some(KafkaString::from(alloc::format!("{error}")))),
    };
    CreatePartitionsTopicResult {
        name: name.clone(),
        error_code: code.code(),
        error_message: message,
        ..Default::default()
    }
}
