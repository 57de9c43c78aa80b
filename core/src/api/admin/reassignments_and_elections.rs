//! Partition reassignments and leader elections.
//!
//! A bucket-backed broker does not replicate data, so a partition's replica list names its
//! candidate leaders, and the first is preferred if it is available. A standalone node has only one
//! possible assignment.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kacrab_protocol::generated::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kacrab_protocol::generated::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use kacrab_protocol::generated::{
    AlterPartitionReassignmentsRequestData, AlterPartitionReassignmentsResponseData,
    ElectLeadersRequestData, ElectLeadersResponseData, ListPartitionReassignmentsRequestData,
    ListPartitionReassignmentsResponseData,
};
use verdict_collections::{ChunkMap, ChunkSet};

use crate::api::context::RequestContext;
use crate::api::planned_change::PlannedChange;
use crate::api::state::ApiBroker;
use crate::config::topic_name::NAME_BYTES_MAX;
use crate::error::ErrorCode;
use crate::metadata::assignment;
use crate::types::{PartitionId, TopicName, TopicPartition};
use crate::wire::Response;

/// The election types: preferred and unclean.
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

/// The record to write for a partition, if any, or the error to return for it.
type PartitionPlan = Result<Option<Bytes>, (ErrorCode, String)>;

/// The planned changes of a request, by topic and partition.
type TopicPartitionPlans = Vec<(KafkaString, Vec<(i32, PartitionPlan)>)>;

fn records(plans: &TopicPartitionPlans) -> Vec<Bytes> {
    let all = plans.iter().flat_map(|(_, partitions)| partitions);
    all.filter_map(|(_, planned)| planned.as_ref().ok()?.clone()).collect()
}

/// Cuts a name that is too long for a topic, because the message of each partition repeats it.
fn shortened(topic: &str) -> &str {
    &topic[..topic.floor_char_boundary(NAME_BYTES_MAX)]
}

/// Returns a partition's error code and message, given the outcome of the metadata write.
fn error_fields(planned: &PartitionPlan, written: ErrorCode) -> (i16, Option<KafkaString>) {
    match planned {
        Ok(_) => (written.code(), None),
        Err((code, message)) => (code.code(), Some(message.clone().into())),
    }
}

pub(crate) fn elect(
    broker: &ApiBroker,
    context: &RequestContext,
    request: &ElectLeadersRequestData,
) -> Result<PlannedChange, ErrorCode> {
    // v0 has no election type field and supports only preferred elections.
    let kind = if context.version >= 1 { request.election_type } else { PREFERRED };
    if ![PREFERRED, UNCLEAN].contains(&kind) {
        return Err(ErrorCode::InvalidRequest);
    }
    let plan = |topic: &str, partition| (partition, plan_election(broker, kind, topic, partition));
    let mut plans = TopicPartitionPlans::new();
    for requested in request.topic_partitions.iter().flatten() {
        let partitions =
            requested.partitions.iter().map(|index| plan(requested.topic.as_str(), *index));
        plans.push((requested.topic.clone(), partitions.collect()));
    }
    // A null topic list means all topics. Partitions that need no election are then omitted from
    // the response.
    if request.topic_partitions.is_none() {
        for topic in broker.meta.topics() {
            let all = (0..topic.partitions).map(|index| plan(topic.name.as_str(), index));
            let needed =
                all.filter(|(_, it)| !matches!(it, Err((ErrorCode::ElectionNotNeeded, _))));
            plans.push((topic.name.to_kafka(), needed.collect()));
        }
    }
    Ok(PlannedChange::new(broker, records(&plans), |written| {
        let result = |(partition_id, planned): &(i32, PartitionPlan)| {
            let (error_code, error_message) = error_fields(planned, written);
            PartitionResult {
                partition_id: *partition_id,
                error_code,
                error_message,
                ..Default::default()
            }
        };
        let topics = plans.iter().map(|(topic, partitions)| ReplicaElectionResult {
            topic: topic.clone(),
            partition_result: partitions.iter().map(result).collect(),
            ..Default::default()
        });
        let replica_election_results = topics.collect();
        Response::ElectLeaders(ElectLeadersResponseData {
            replica_election_results,
            ..Default::default()
        })
    }))
}

/// Plans an election for one partition. Writing the same assignment again makes the current leader
/// hand the partition over immediately.
fn plan_election(broker: &ApiBroker, kind: i8, topic: &str, partition: i32) -> PartitionPlan {
    let unknown = |message| Err((ErrorCode::UnknownTopicOrPartition, message));
    if broker.meta.topic(topic).is_none() {
        return unknown(format!("No such topic as {}", shortened(topic)));
    }
    let Some(id) = broker.meta.partition_id(&TopicPartition::new(topic, partition)) else {
        return unknown(format!("No such partition as {topic}-{partition}"));
    };
    let assigned = broker.placement().assigned(id);
    let leader = broker.placement().leader_of(id).map(|leader| leader.node);
    match assigned.first().filter(|first| kind == PREFERRED && Some(**first) != leader) {
        Some(first) if broker.placement().can_lead(*first) => {
            Ok(Some(assignment::encode(id, assigned)))
        }
        Some(_) => Err((
            ErrorCode::PreferredLeaderNotAvailable,
            "The preferred leader was not available.".into(),
        )),
        None => Err((
            ErrorCode::ElectionNotNeeded,
            "Leader election not needed for topic partition.".into(),
        )),
    }
}

pub(crate) fn reassign(
    broker: &ApiBroker,
    request: &AlterPartitionReassignmentsRequestData,
) -> PlannedChange {
    let mut plans = TopicPartitionPlans::new();
    for topic in &request.topics {
        let name = TopicName::from(topic.name.as_str());
        let partitions = topic.partitions.iter().map(|requested| {
            let to = TopicPartition::new(name.clone(), requested.partition_index);
            (to.partition, plan_reassignment(broker, &to, requested.replicas.as_deref()))
        });
        plans.push((topic.name.clone(), partitions.collect()));
    }
    PlannedChange::new(broker, records(&plans), |written| {
        let result = |(index, planned): &(i32, PartitionPlan)| {
            let (error_code, error_message) = error_fields(planned, written);
            ReassignablePartitionResponse {
                partition_index: *index,
                error_code,
                error_message,
                ..Default::default()
            }
        };
        let topics = plans.iter().map(|(name, partitions)| ReassignableTopicResponse {
            name: name.clone(),
            partitions: partitions.iter().map(result).collect(),
            ..Default::default()
        });
        Response::AlterPartitionReassignments(AlterPartitionReassignmentsResponseData {
            responses: topics.collect(),
            allow_replication_factor_change: request.allow_replication_factor_change,
            ..Default::default()
        })
    })
}

fn plan_reassignment(
    broker: &ApiBroker,
    to: &TopicPartition,
    replicas: Option<&[i32]>,
) -> PartitionPlan {
    let unknown = |message| Err((ErrorCode::UnknownTopicOrPartition, message));
    let topic = to.topic.as_str();
    if broker.meta.topic(topic).is_none() {
        return unknown(format!("Unable to find a topic named {}.", shortened(topic)));
    }
    let Some(id) = broker.meta.partition_id(to) else {
        return unknown(format!("Unable to find partition {topic}:{}.", to.partition));
    };
    let Some(replicas) = replicas else {
        if broker.placement().assigned(id).is_empty() {
            let message = "No partition reassignment is in progress.".into();
            return Err((ErrorCode::NoReassignmentInProgress, message));
        }
        return Ok(Some(assignment::encode(id, &[])));
    };
    let is_registered = |node| {
        node == broker.config.node_id
            || (broker.mode.is_in_bucket() && broker.placement().member_of(node).is_some())
    };
    let mut seen = ChunkSet::new();
    let problem = if replicas.is_empty() {
        "an empty replica list".into()
    } else if let Some(other) = replicas.iter().find(|node| !is_registered(**node)) {
        format!("broker {other}, but no such broker is registered")
    } else if let Some(duplicate) = replicas.iter().find(|node| !seen.insert(**node)) {
        format!("the broker {duplicate} more than once")
    } else {
        return Ok(broker.mode.is_in_bucket().then(|| assignment::encode(id, replicas)));
    };
    let message = format!("The manual partition assignment includes {problem}.");
    Err((ErrorCode::InvalidReplicaAssignment, message))
}

/// Handles ListPartitionReassignments. A reassignment is in progress while the partition's leader
/// is not one of its assigned brokers.
pub(crate) fn list_reassignments(
    broker: &ApiBroker,
    request: &ListPartitionReassignmentsRequestData,
) -> Response {
    let mut requested: ChunkMap<&str, ChunkSet<i32>> = ChunkMap::new();
    for topic in request.topics.iter().flatten() {
        requested
            .entry(topic.name.as_str())
            .or_default()
            .extend(topic.partition_indexes.iter().copied());
    }
    let is_requested =
        |name: &str, partition| requested.get(name).is_none_or(|it| it.contains(&partition));
    let all = broker.meta.topics().take_while(|_| request.topics.is_none());
    let named = requested.keys().filter_map(|name| broker.meta.topic(name));
    let topics = all.chain(named).filter_map(|topic| {
        let ongoing = (0..topic.partitions).filter_map(|partition| {
            let id = PartitionId { topic_id: topic.id, partition };
            let assigned = broker.placement().assigned(id);
            let leader = broker.placement().leader_of(id)?.node;
            let in_progress = !assigned.is_empty() && !assigned.contains(&leader);
            (in_progress && is_requested(topic.name.as_str(), partition)).then(|| {
                OngoingPartitionReassignment {
                    partition_index: partition,
                    replicas: broker.placement().replicas(id, leader).replicas,
                    adding_replicas: assigned.to_vec(),
                    removing_replicas: alloc::vec![leader],
                    ..Default::default()
                }
            })
        });
        let partitions = Some(ongoing.collect::<Vec<_>>()).filter(|all| !all.is_empty())?;
        Some(OngoingTopicReassignment {
            name: topic.name.to_kafka(),
            partitions,
            ..Default::default()
        })
    });
    let data =
        ListPartitionReassignmentsResponseData { topics: topics.collect(), ..Default::default() };
    Response::ListPartitionReassignments(data)
}
