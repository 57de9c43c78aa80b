//! OffsetCommit and OffsetFetch.

use alloc::sync::Arc;
use alloc::vec::Vec;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::offset_commit_response::{
    OffsetCommitResponseData, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kacrab_protocol::generated::offset_fetch_response::{
    OffsetFetchResponseData, OffsetFetchResponseGroup, OffsetFetchResponsePartition,
    OffsetFetchResponsePartitions, OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use kacrab_protocol::generated::{OffsetCommitRequestData, OffsetFetchRequestData};
use verdict_collections::ChunkMap;

use crate::api::context::RequestContext;
use crate::api::delayed_request_state::CommitTopic;
use crate::api::delayed_request_state::DelayedRequest;
use crate::api::error_response::reject;
use crate::api::held;
use crate::api::state::ApiBroker;
use crate::cluster::peer_protocol::PeerField;
use crate::error::ErrorCode;
use crate::group::{
    CommitPartition, FetchedOffset, FetchedPartition, GroupError, OffsetCommit, PartitionResults,
};
use crate::types::{TopicId, TopicName, TopicPartition};
use crate::wire::{Request, Response};

pub(in crate::api) fn commit(
    broker: &mut ApiBroker,
    context: RequestContext,
    request: OffsetCommitRequestData,
) {
    let by_id = context.version >= 10;
    let mut topics = Vec::new();
    let mut partitions = Vec::new();
    for topic in &request.topics {
        let known = resolve(broker, by_id, topic.name.as_str(), topic.topic_id.into());
        if is_omitted(known.as_ref(), &topic.partitions) {
            continue;
        }
        let mut codes = Vec::new();
        for part in &topic.partitions {
            let code = check_partition(broker, by_id, known.as_ref(), part.partition_index);
            if let (ErrorCode::None, Some((name, topic_id))) = (code, &known) {
                partitions.push(CommitPartition {
                    tp: TopicPartition { topic: name.clone(), partition: part.partition_index },
                    topic_id: *topic_id,
                    offset: part.committed_offset,
                    leader_epoch: part.committed_leader_epoch,
                    metadata: optional_str(part.committed_metadata.as_ref()),
                });
            }
            codes.push((part.partition_index, code));
        }
        let name = known.map_or_else(|| TopicName::from(topic.name.as_str()), |(name, _)| name);
        topics.push(CommitTopic { name, topic_id: topic.topic_id.into(), partitions: codes });
    }
    if partitions.is_empty() {
        return broker.respond(context.id, build_commit_response(topics));
    }
    let retention = (2..=4).contains(&context.version).then_some(request.retention_time_ms);
    let commit = OffsetCommit {
        group: Arc::from(request.group_id.as_str()),
        generation: request.generation_id_or_member_epoch,
        member: Arc::from(request.member_id.as_str()),
        instance: optional_str(request.group_instance_id.as_ref()),
        retention_ms: retention.filter(|ms| *ms >= 0),
        version: context.version,
        partitions,
    };
    if let Err(error) = broker.admit_offsets(&context, &commit.group, &commit.partitions) {
        let codes = topics.iter_mut().flat_map(|topic| &mut topic.partitions);
        codes.filter(|(_, code)| *code == ErrorCode::None).for_each(|it| it.1 = error.into());
        return broker.respond(context.id, build_commit_response(topics));
    }
    if may_be_reset(broker, &context, &commit) {
        broker.group.audited(&broker.api.origin(&context), |groups| {
            groups.commit(broker.now, context.id, &commit);
        });
    } else {
        broker.group.commit(broker.now, context.id, &commit);
    }
    broker.api.purgatory.insert(context, DelayedRequest::OffsetCommit(topics));
}

/// A reset is the same request as the commit of a consumer that assigns its own partitions. Such a consumer
/// keeps its connection, describes no groups and moves forward.
fn may_be_reset(broker: &mut ApiBroker, context: &RequestContext, commit: &OffsetCommit) -> bool {
    let is_routine =
        broker.api.set_group(context.conn, &commit.group) && !broker.api.is_admin(context.conn);
    let moves_back = |it: &CommitPartition| {
        broker.group.committed_offset(&commit.group, &it.tp) > Some(it.offset)
    };
    commit.member.is_empty() && (!is_routine || commit.partitions.iter().any(moves_back))
}

/// Resolves a topic, given by name or by id, to its name and current id.
pub(in crate::api) fn resolve(
    broker: &ApiBroker,
    by_id: bool,
    name: &str,
    id: TopicId,
) -> Option<(TopicName, TopicId)> {
    let topic = if by_id { broker.meta.topic_by_id(id) } else { broker.meta.topic(name) }?;
    Some((topic.name.clone(), topic.id))
}

/// Returns whether a topic is omitted from the response. Kafka includes a topic without partitions
/// only if the topic does not exist.
pub(in crate::api) const fn is_omitted<T>(
    known: Option<&(TopicName, TopicId)>,
    requested: &[T],
) -> bool {
    known.is_some() && requested.is_empty()
}

pub(in crate::api) fn check_partition(
    broker: &ApiBroker,
    by_id: bool,
    known: Option<&(TopicName, TopicId)>,
    partition: i32,
) -> ErrorCode {
    let Some((name, _)) = known else {
        return if by_id { ErrorCode::UnknownTopicId } else { ErrorCode::UnknownTopicOrPartition };
    };
    match broker.meta.partition_id(&TopicPartition { topic: name.clone(), partition }) {
        Some(_) => ErrorCode::None,
        None => ErrorCode::UnknownTopicOrPartition,
    }
}

pub(in crate::api) fn optional_str(value: Option<&KafkaString>) -> Option<Arc<str>> {
    value.map(|value| Arc::from(value.as_str()))
}

/// Builds the OffsetCommit response from the group coordinator's results.
pub(in crate::api) fn commit_response(
    mut topics: Vec<CommitTopic>,
    results: PartitionResults,
) -> Response {
    let codes: ChunkMap<_, _> = results
        .into_iter()
        .map(|(to, result)| (to, result.err().map_or(ErrorCode::None, |e| (&e).into())))
        .collect();
    for topic in &mut topics {
        for (partition, code) in &mut topic.partitions {
            let to = TopicPartition { topic: topic.name.clone(), partition: *partition };
            if *code == ErrorCode::None {
                *code = codes.get(&to).copied().unwrap_or(ErrorCode::None);
            }
        }
    }
    build_commit_response(topics)
}

fn build_commit_response(topics: Vec<CommitTopic>) -> Response {
    let topics = topics
        .into_iter()
        .map(|topic| OffsetCommitResponseTopic {
            name: topic.name.to_kafka(),
            topic_id: topic.topic_id.to_kafka(),
            partitions: topic
                .partitions
                .into_iter()
                .map(|(partition_index, code)| OffsetCommitResponsePartition {
                    partition_index,
                    error_code: code.code(),
                    ..Default::default()
                })
                .collect(),
            ..Default::default()
        })
        .collect();
    Response::OffsetCommit(OffsetCommitResponseData { topics, ..Default::default() })
}

/// One group of an OffsetFetch request and its requested topics; `None` means all topics.
struct OffsetFetchQuery {
    group: KafkaString,
    /// v9+: the member id, followed by the member epoch.
    member: Option<KafkaString>,
    epoch: i32,
    topics: Option<Vec<(TopicName, TopicId, Vec<i32>)>>,
}

pub(in crate::api) fn fetch(
    broker: &mut ApiBroker,
    context: &RequestContext,
    request: OffsetFetchRequestData,
) {
    let stable = context.version >= 7 && request.require_stable;
    // Pending offsets are about to become stable only if a marker is being written.
    let may_hold = stable && held::may_hold(broker, context) && broker.is_settling_offsets();
    let original = may_hold.then(|| request.clone());
    let hold = |broker: &mut ApiBroker, request| {
        held::hold(
            broker,
            context.clone(),
            held::OFFSET_MARKERS.into(),
            Request::OffsetFetch(request),
        );
    };
    if context.version < 8 {
        let topics = request.topics.as_ref().map(|topics| {
            topics
                .iter()
                .map(|topic| {
                    let name = TopicName::from(topic.name.as_str());
                    (name, TopicId::default(), topic.partition_indexes.clone())
                })
                .collect()
        });
        let query =
            OffsetFetchQuery { group: request.group_id.clone(), member: None, epoch: -1, topics };
        let group = fetch_group(broker, context, query, stable);
        if may_hold && is_unstable(&group) {
            return hold(broker, request);
        }
        return match ErrorCode::from(group.error_code) {
            ErrorCode::None => broker.respond(context.id, Response::OffsetFetch(top_level(group))),
            // Version 1 has no top-level error code and repeats the error in each partition.
            code => reject(broker, context, &Request::OffsetFetch(request), code),
        };
    }
    let wants_times = PeerField::UnchangedSince.is_in(&request._unknown_tagged_fields);
    let groups = request
        .groups
        .into_iter()
        .map(|group| {
            let topics = group.topics.map(|topics| {
                topics
                    .into_iter()
                    .map(|topic| {
                        let name = TopicName::from(topic.name.as_str());
                        (name, topic.topic_id.into(), topic.partition_indexes)
                    })
                    .collect()
            });
            let query = OffsetFetchQuery {
                group: group.group_id,
                member: group.member_id,
                epoch: group.member_epoch,
                topics,
            };
            let mut group = fetch_group(broker, context, query, stable);
            if wants_times {
                add_unchanged_since(broker, &mut group);
            }
            group
        })
        .collect();
    let data = OffsetFetchResponseData { groups, ..Default::default() };
    match original {
        Some(request) if data.groups.iter().any(is_unstable) => hold(broker, request),
        _ => broker.respond(context.id, Response::OffsetFetch(data)),
    }
}

fn add_unchanged_since(broker: &ApiBroker, group: &mut OffsetFetchResponseGroup) {
    for topic in &mut group.topics {
        let name = TopicName::from(topic.name.as_str());
        for it in topic.partitions.iter_mut().filter(|it| it.committed_offset >= 0) {
            let partition = TopicPartition::new(name.clone(), it.partition_index);
            let since = broker.group.unchanged_since_ms(group.group_id.as_str(), &partition);
            let field = since.map(|ms| PeerField::UnchangedSince.with(ms.to_be_bytes().to_vec()));
            it._unknown_tagged_fields.extend(field);
        }
    }
}

fn is_unstable(group: &OffsetFetchResponseGroup) -> bool {
    let mut partitions = group.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.any(|partition| partition.error_code == ErrorCode::UnstableOffsetCommit.code())
}

fn fetch_group(
    broker: &ApiBroker,
    context: &RequestContext,
    query: OffsetFetchQuery,
    stable: bool,
) -> OffsetFetchResponseGroup {
    let by_id = context.version >= 10;
    let group = query.group.as_str();
    let member = query.member.as_ref().map(KafkaString::as_str);
    let allowed = broker.group.check_fetch(group, member, query.epoch);
    let topics = allowed.and_then(|()| match query.topics {
        None => {
            let id_of = |name: &TopicName| {
                broker.meta.topic(name.as_str()).map(|topic| topic.id).unwrap_or_default()
            };
            broker.group.fetch_all(group, id_of, stable).map(|found| by_topic(broker, found))
        }
        Some(topics) => fetch_topics(broker, by_id, group, topics, stable),
    });
    match topics {
        Ok(mut topics) => {
            if broker.config.has_protections() && broker.api.resets_at_unstable_offset(context) {
                refer_to_stored_offsets(&mut topics);
            }
            OffsetFetchResponseGroup { group_id: query.group, topics, ..Default::default() }
        }
        Err(error) => OffsetFetchResponseGroup {
            group_id: query.group,
            error_code: ErrorCode::from(&error).code(),
            ..Default::default()
        },
    }
}

/// If its assignment changes while it retries UNSTABLE_OFFSET_COMMIT, librdkafka uses the offset beside that
/// error. For Kafka's -1 it applies `auto.offset.reset`, which skips or repeats records.
fn refer_to_stored_offsets(topics: &mut [OffsetFetchResponseTopics]) {
    /// `RD_KAFKA_OFFSET_STORED`, which makes it ask the coordinator again.
    const OFFSET_STORED: i64 = -1000;
    for partition in topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        if partition.error_code == ErrorCode::UnstableOffsetCommit.code() {
            partition.committed_offset = OFFSET_STORED;
        }
    }
}

fn fetch_topics(
    broker: &ApiBroker,
    by_id: bool,
    group: &str,
    topics: Vec<(TopicName, TopicId, Vec<i32>)>,
    stable: bool,
) -> Result<Vec<OffsetFetchResponseTopics>, GroupError> {
    let mut results = Vec::with_capacity(topics.len());
    broker.group.coordinator_for(group)?;
    for (name, requested_id, partitions) in topics {
        let known = resolve(broker, by_id, name.as_str(), requested_id);
        let found = match &known {
            None if by_id => partitions.iter().map(|p| unknown_id(*p)).collect(),
            _ => {
                let (name, id) = known.clone().unwrap_or((name.clone(), TopicId::default()));
                let requested: Vec<_> = partitions
                    .iter()
                    .map(|&partition| (TopicPartition { topic: name.clone(), partition }, id))
                    .collect();
                broker
                    .group
                    .fetch(group, &requested, stable)?
                    .into_iter()
                    .map(partition_of)
                    .collect()
            }
        };
        results.push(OffsetFetchResponseTopics {
            name: known.map_or(name, |(name, _)| name).to_kafka(),
            topic_id: requested_id.to_kafka(),
            partitions: found,
            ..Default::default()
        });
    }
    Ok(results)
}

fn by_topic(broker: &ApiBroker, found: Vec<FetchedPartition>) -> Vec<OffsetFetchResponseTopics> {
    let mut topics: ChunkMap<TopicName, Vec<_>> = ChunkMap::new();
    for one in found {
        topics.entry(one.0.topic.clone()).or_default().push(partition_of(one));
    }
    topics
        .into_iter()
        .map(|(name, partitions)| {
            let id = broker.meta.topic(name.as_str()).map(|topic| topic.id).unwrap_or_default();
            OffsetFetchResponseTopics {
                name: name.to_kafka(),
                topic_id: id.to_kafka(),
                partitions,
                ..Default::default()
            }
        })
        .collect()
}

fn unknown_id(partition_index: i32) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        error_code: ErrorCode::UnknownTopicId.code(),
        ..no_offset(partition_index)
    }
}

fn no_offset(partition_index: i32) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        partition_index,
        committed_offset: -1,
        committed_leader_epoch: -1,
        metadata: Some(KafkaString::default()),
        ..Default::default()
    }
}

fn partition_of((to, found): FetchedPartition) -> OffsetFetchResponsePartitions {
    let empty = no_offset(to.partition);
    match found {
        FetchedOffset::Committed { offset, leader_epoch, metadata } => {
            OffsetFetchResponsePartitions {
                committed_offset: offset,
                committed_leader_epoch: leader_epoch,
                metadata: Some(KafkaString::from(alloc::string::String::from(&*metadata))),
                ..empty
            }
        }
        FetchedOffset::None => empty,
        FetchedOffset::Unstable => OffsetFetchResponsePartitions {
            error_code: ErrorCode::UnstableOffsetCommit.code(),
            ..empty
        },
    }
}

/// Converts the result for one group to the layout of versions below 8, which have no group list.
fn top_level(group: OffsetFetchResponseGroup) -> OffsetFetchResponseData {
    OffsetFetchResponseData {
        topics: group
            .topics
            .into_iter()
            .map(|topic| OffsetFetchResponseTopic {
                name: topic.name,
                partitions: topic
                    .partitions
                    .into_iter()
                    .map(|part| OffsetFetchResponsePartition {
                        partition_index: part.partition_index,
                        committed_offset: part.committed_offset,
                        committed_leader_epoch: part.committed_leader_epoch,
                        metadata: part.metadata,
                        error_code: part.error_code,
                        ..Default::default()
                    })
                    .collect(),
                ..Default::default()
            })
            .collect(),
        ..Default::default()
    }
}
