//! DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets, and the deletion of a
//! share group.

use crate::audit::audit;
use alloc::vec::Vec;

use kacrab_protocol::generated::{
    AlterShareGroupOffsetsRequestData, ApiKey, DeleteShareGroupOffsetsRequestData,
    DescribeShareGroupOffsetsRequestData, alter_share_group_offsets_response as altered,
    delete_share_group_offsets_response as deleted,
    describe_share_group_offsets_request as describe,
    describe_share_group_offsets_response as described,
};
use kacrab_protocol::{KafkaString, KafkaUuid};
use verdict_collections::{ChunkMap, IndirectSort};

use super::api_state::{Task, TaskKind};
use super::delayed::DelayedShareOffsets;
use super::tasks;
use crate::access::{AclResource, Operation};
use crate::api::context::RequestContext;
use crate::api::delayed_request_state::DelayedRequest;
use crate::api::state::ApiBroker;
use crate::error::ErrorCode;
use crate::group::{GroupError, GroupId};
use crate::io::RequestId;
use crate::types::{PartitionId, TopicId};
use crate::wire::Response;

fn partition_id(topic: KafkaUuid, partition: i32) -> PartitionId {
    PartitionId { topic_id: topic.into(), partition }
}

/// Returns the id of a topic on which the client may perform `operation`.
fn resolve(
    broker: &ApiBroker,
    context: &RequestContext,
    api: ApiKey,
    name: &KafkaString,
) -> Result<TopicId, ErrorCode> {
    let operation = if api == ApiKey::DescribeShareGroupOffsets {
        Operation::Describe
    } else {
        Operation::Read
    };
    if let Some(permissions) = broker.permissions(context.conn)
        && !permissions.may(operation, AclResource::topic(name.as_str()))
    {
        permissions.log_denial(api);
        return Err(ErrorCode::TopicAuthorizationFailed);
    }
    broker.meta.topic(name.as_str()).map(|topic| topic.id).ok_or(ErrorCode::UnknownTopicOrPartition)
}

fn respond_or_wait(
    broker: &mut ApiBroker,
    context: RequestContext,
    response: Response,
    pending: usize,
) {
    if pending == 0 {
        return broker.respond(context.id, response);
    }
    let state_bytes = response.state_memory_bytes(context.version);
    let delayed = DelayedShareOffsets { response, pending, state_bytes };
    broker.api.purgatory.insert(context, DelayedRequest::ShareOffsets(delayed.into()));
}

pub(in crate::api) fn describe(
    broker: &mut ApiBroker,
    context: RequestContext,
    request: &DescribeShareGroupOffsetsRequestData,
) {
    let mut groups = Vec::new();
    let mut pending = 0;
    for (part, requested) in request.groups.iter().enumerate() {
        let mut group = described::DescribeShareGroupOffsetsResponseGroup {
            group_id: requested.group_id.clone(),
            ..Default::default()
        };
        match described_topics(broker, &context, requested) {
            Ok(topics) => group.topics = topics,
            Err(error) => group.error_code = ErrorCode::from(&error).code(),
        }
        let all = group.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|it| partition_id(topic.topic_id, it.partition_index))
        });
        let existing: Vec<_> = all.filter(|id| broker.meta.has_partition(*id)).collect();
        let group_id = GroupId::from(requested.group_id.as_str());
        let has_started = tasks::describe(broker, &group_id, &existing, (context.id, part));
        if has_started {
            pending += 1;
        }
        groups.push(group);
    }
    let data = described::DescribeShareGroupOffsetsResponseData { groups, ..Default::default() };
    respond_or_wait(broker, context, Response::DescribeShareGroupOffsets(data), pending);
}

/// Returns the requested partitions, or all that the group has and the client may see, without offsets.
fn described_topics(
    broker: &ApiBroker,
    context: &RequestContext,
    requested: &describe::DescribeShareGroupOffsetsRequestGroup,
) -> Result<Vec<described::DescribeShareGroupOffsetsResponseTopic>, GroupError> {
    if requested.group_id.as_str().is_empty() {
        return Err(GroupError::InvalidGroupId);
    }
    let topic = |name: KafkaString, partitions: Vec<i32>| {
        let id = resolve(broker, context, ApiKey::DescribeShareGroupOffsets, &name);
        // An unknown topic is described like one in which the group has no offsets.
        let error_code = match id {
            Err(code @ ErrorCode::TopicAuthorizationFailed) => code.code(),
            _ => 0,
        };
        let partitions = partitions.into_iter().map(|partition_index| {
            described::DescribeShareGroupOffsetsResponsePartition {
                partition_index,
                start_offset: -1,
                error_code,
                ..Default::default()
            }
        });
        let topic_id = id.unwrap_or_default().to_kafka();
        described::DescribeShareGroupOffsetsResponseTopic {
            topic_name: name,
            topic_id,
            partitions: partitions.collect(),
            ..Default::default()
        }
    };
    if let Some(topics) = &requested.topics {
        return Ok(topics
            .iter()
            .map(|it| topic(it.topic_name.clone(), it.partitions.clone()))
            .collect());
    }
    let known = broker
        .group
        .share_topics(requested.group_id.as_str())?
        .into_iter()
        .filter_map(|id| broker.meta.topic_by_id(id));
    Ok(known
        .map(|it| topic(it.name.to_kafka(), (0..it.partitions).collect()))
        .filter(|it| !it.topic_id.is_nil())
        .collect())
}

pub(in crate::api) fn alter(
    broker: &mut ApiBroker,
    context: RequestContext,
    request: &AlterShareGroupOffsetsRequestData,
) -> Result<(), ErrorCode> {
    let mut starts = ChunkMap::new();
    let mut logged = Vec::new();
    let mut responses = Vec::new();
    for topic in &request.topics {
        let id = resolve(broker, &context, ApiKey::AlterShareGroupOffsets, &topic.topic_name);
        let partitions = topic.partitions.iter().map(|it| {
            let partition =
                id.map(|topic_id| PartitionId { topic_id, partition: it.partition_index });
            let code = match partition {
                Err(code) => code,
                Ok(partition) if !broker.meta.has_partition(partition) => {
                    ErrorCode::UnknownTopicOrPartition
                }
                Ok(_) if it.start_offset < -1 => ErrorCode::InvalidRequest,
                Ok(partition) => {
                    starts.insert(partition, it.start_offset);
                    logged.push(alloc::format!(
                        "{}:{}={}",
                        topic.topic_name,
                        it.partition_index,
                        it.start_offset
                    ));
                    ErrorCode::None
                }
            };
            altered::AlterShareGroupOffsetsResponsePartition {
                partition_index: it.partition_index,
                error_code: code.code(),
                ..Default::default()
            }
        });
        let topic_name = topic.topic_name.clone();
        let topic_id = id.unwrap_or_default().to_kafka();
        responses.push(altered::AlterShareGroupOffsetsResponseTopic {
            topic_name,
            topic_id,
            partitions: partitions.collect(),
            ..Default::default()
        });
    }
    let kind = TaskKind::Alter(starts.into_iter().collect());
    tasks::change(broker, &request.group_id.as_str().into(), kind, (context.id, 0))
        .map_err(|error| ErrorCode::from(&error))?;
    audit!(&broker.api.origin(&context), "share_offsets_set", group = %request.group_id, offsets = logged.join(","), "setting the offsets of a share group");
    let data = altered::AlterShareGroupOffsetsResponseData { responses, ..Default::default() };
    respond_or_wait(broker, context, Response::AlterShareGroupOffsets(data), 1);
    Ok(())
}

pub(in crate::api) fn delete(
    broker: &mut ApiBroker,
    context: RequestContext,
    request: &DeleteShareGroupOffsetsRequestData,
) -> Result<(), ErrorCode> {
    let group = GroupId::from(request.group_id.as_str());
    let mut topics = Vec::new();
    let known = broker.group.share_topics(&group).unwrap_or_default();
    let mut responses = Vec::new();
    for topic in &request.topics {
        let id = resolve(broker, &context, ApiKey::DeleteShareGroupOffsets, &topic.topic_name);
        let held = match id {
            Ok(id) if !known.contains(&id) => Err(ErrorCode::UnknownTopicOrPartition),
            other => other,
        };
        if let Ok(id) = held {
            topics.push(id);
        }
        responses.push(deleted::DeleteShareGroupOffsetsResponseTopic {
            topic_name: topic.topic_name.clone(),
            topic_id: id.unwrap_or_default().to_kafka(),
            error_code: held.err().map_or(0, |code| code.code()),
            error_message: (id != held)
                .then(|| KafkaString::from_static("The group has no offsets in this topic.")),
            ..Default::default()
        });
    }
    let data = deleted::DeleteShareGroupOffsetsResponseData { responses, ..Default::default() };
    topics.order_by(Ord::cmp);
    topics.dedup();
    tasks::change(broker, &group, TaskKind::Delete(topics), (context.id, 0))
        .map_err(|error| ErrorCode::from(&error))?;
    for topic in data.responses.iter().filter(|topic| topic.error_code == 0) {
        audit!(&broker.api.origin(&context), "share_offsets_deleted", %group, topic = %topic.topic_name, "deleting the offsets of a share group");
    }
    respond_or_wait(broker, context, Response::DeleteShareGroupOffsets(data), 1);
    Ok(())
}

/// Starts to delete the state of a share group for a DeleteGroups request. The group is deleted next.
pub(in crate::api) fn delete_group(
    broker: &mut ApiBroker,
    request: RequestId,
    group: &GroupId,
) -> Result<(), GroupError> {
    let topics = broker.group.share_topics(group)?;
    tasks::change(broker, group, TaskKind::Delete(topics), (request, 0))
}

pub(super) fn on_task_done(broker: &mut ApiBroker, task: &Task, result: Result<(), GroupError>) {
    let Some((request, part)) = task.waiter else { return };
    match broker.api.purgatory.take(request) {
        Some((context, DelayedRequest::DeleteGroups(groups))) => {
            let failed = task.results.values().find_map(|it| it.error).map(GroupError::Log);
            match result.err().or(failed) {
                Some(error) => broker.group.fail_deletion(request, &task.group, error),
                None => broker.group.audited(&broker.api.origin(&context), |groups| {
                    groups.delete_group(broker.now, request, &task.group);
                }),
            }
            broker.api.purgatory.insert(context, DelayedRequest::DeleteGroups(groups));
        }
        Some((context, DelayedRequest::ShareOffsets(mut delayed))) => {
            let error_code = result.err().map_or(0, |error| ErrorCode::from(&error).code());
            fill_in(&mut delayed.response, part, task, error_code);
            // Version 0 has no lag field.
            if context.version == 0
                && let Response::DescribeShareGroupOffsets(data) = &mut delayed.response
            {
                let topics = data.groups.iter_mut().flat_map(|group| &mut group.topics);
                for partition in topics.flat_map(|topic| &mut topic.partitions) {
                    partition.lag = -1;
                }
            }
            respond_or_wait(broker, context, delayed.response, delayed.pending - 1);
        }
        _ => {}
    }
}

/// Writes the results of a task into a response. `error_code` applies to the whole task.
fn fill_in(response: &mut Response, part: usize, task: &Task, error_code: i16) {
    let result_of =
        |topic: KafkaUuid, partition: i32| task.results.get(&partition_id(topic, partition));
    match response {
        Response::AlterShareGroupOffsets(data) if error_code != 0 => {
            data.error_code = error_code;
            data.responses = Vec::new();
        }
        Response::DeleteShareGroupOffsets(data) if error_code != 0 => {
            data.error_code = error_code;
            data.responses = Vec::new();
        }
        Response::AlterShareGroupOffsets(data) => {
            for topic in &mut data.responses {
                for entry in &mut topic.partitions {
                    let error =
                        result_of(topic.topic_id, entry.partition_index).and_then(|it| it.error);
                    if let Some(error) = error {
                        entry.error_code = error.code();
                    }
                }
            }
        }
        Response::DeleteShareGroupOffsets(data) => {
            for topic in &mut data.responses {
                if let Some(error) = task.error_in(topic.topic_id.into()) {
                    topic.error_code = error.code();
                }
            }
        }
        Response::DescribeShareGroupOffsets(data) => {
            for topic in &mut data.groups[part].topics {
                for entry in &mut topic.partitions {
                    let Some(result) = result_of(topic.topic_id, entry.partition_index) else {
                        continue;
                    };
                    entry.error_code = result.error.map_or(0, |code| code.code());
                    entry.start_offset = result.start;
                    entry.leader_epoch = result.leader_epoch;
                    entry.lag = match result.high_watermark {
                        Some(end) if result.complete >= 0 => {
                            (end - result.start - i64::from(result.complete)).max(0)
                        }
                        _ => -1,
                    };
                }
            }
        }
        _ => {}
    }
}
