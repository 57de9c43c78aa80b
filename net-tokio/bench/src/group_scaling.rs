//! Measures the cost of a request as the number of groups grows. Each group has one member, and the
//! members commit offsets round-robin.

use std::time::Instant;

use bytes::Bytes;
use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::join_group_request::JoinGroupRequestProtocol;
use kacrab_protocol::generated::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kacrab_protocol::generated::sync_group_request::SyncGroupRequestAssignment;
use kacrab_protocol::generated::{
    HeartbeatRequestData, JoinGroupRequestData, OffsetCommitRequestData, SyncGroupRequestData,
};
use verdict_core::wire::{Request, Response};

use super::sample::RunSample;
use super::setup::{create_topic, find_group_coordinator};
use crate::connection::{BlockingConnection, ConnectionError, check, retry};
use crate::run_context::RunContext;

/// The last versions in which a member can join without first obtaining a member id.
const JOIN_GROUP: i16 = 3;
const SYNC_GROUP: i16 = 2;
const HEARTBEAT: i16 = 2;
const OFFSET_COMMIT: i16 = 6;
/// The session timeout in milliseconds, which is longer than a benchmark.
const SESSION_TIMEOUT_MS: i32 = 300_000;
/// The number of commits between heartbeats.
const COMMITS_PER_HEARTBEAT: usize = 10;

struct GroupMember {
    group: KafkaString,
    id: KafkaString,
    generation: i32,
}

/// Runs `count` single-member groups that commit round-robin over one connection.
pub(super) fn groups(run: &mut RunContext<'_>, count: i32) -> Result<RunSample, ConnectionError> {
    let topic = run.name("groups");
    create_topic(&run.address, &topic, 1)?;
    let mut connection = BlockingConnection::connect(&run.address)?;
    find_group_coordinator(&mut connection, &topic)?;
    let members = join_all(run, &topic, count)?;
    run.measure(|end| {
        let start = Instant::now();
        let mut sample = RunSample::default();
        while Instant::now() < end {
            let at = sample.operations as usize;
            let member = &members[at % members.len()];
            let since = Instant::now();
            commit(&mut connection, &topic, member, at as i64)?;
            sample.record_latency(since);
            sample.operations += 1;
            if at.is_multiple_of(COMMITS_PER_HEARTBEAT) {
                heartbeat(&mut connection, member)?;
            }
        }
        sample.elapsed = start.elapsed();
        Ok(sample)
    })
}

/// Joins one member to each group. The coordinator delays the first JoinGroup response
/// (`group.initial.rebalance.delay.ms`), so all members join concurrently.
fn join_all(
    run: &RunContext<'_>,
    topic: &str,
    count: i32,
) -> Result<Vec<GroupMember>, ConnectionError> {
    let mut connections = Vec::new();
    for index in 0..count {
        let group = KafkaString::from(format!("{topic}-{index}"));
        let mut connection = BlockingConnection::connect(&run.address)?;
        // Wait for a response on each connection, or the connections would overflow the listen
        // backlog.
        find_group_coordinator(&mut connection, topic)?;
        send_join(&mut connection, &group)?;
        connections.push((group, connection));
    }
    connections
        .into_iter()
        .map(|(group, mut connection)| finish_join(&mut connection, group))
        .collect()
}

fn join(group: &KafkaString) -> Request {
    let protocol = JoinGroupRequestProtocol::default()
        .with_name(KafkaString::from_static("range"))
        .with_metadata(Bytes::from_static(&[0, 1, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff]));
    let data = JoinGroupRequestData::default()
        .with_group_id(group.clone())
        .with_session_timeout_ms(SESSION_TIMEOUT_MS)
        .with_rebalance_timeout_ms(SESSION_TIMEOUT_MS)
        .with_protocol_type(KafkaString::from_static("consumer"))
        .with_protocols(vec![protocol]);
    Request::JoinGroup(data)
}

fn send_join(
    connection: &mut BlockingConnection,
    group: &KafkaString,
) -> Result<(), ConnectionError> {
    connection.send_request(JOIN_GROUP, &join(group))
}

fn finish_join(
    connection: &mut BlockingConnection,
    group: KafkaString,
) -> Result<GroupMember, ConnectionError> {
    let Response::JoinGroup(first) = connection.receive_response(JOIN_GROUP, &join(&group))? else {
        return Err(ConnectionError::Unexpected);
    };
    let mut response = Some(first);
    // A coordinator that is still loading returns a retriable error.
    let response = retry(|| {
        let response = match response.take() {
            Some(response) => response,
            None => match connection.call(JOIN_GROUP, &join(&group))? {
                Response::JoinGroup(response) => response,
                _ => return Err(ConnectionError::Unexpected),
            },
        };
        check("JoinGroup", response.error_code).map(|()| response)
    })?;
    let member = GroupMember { group, id: response.member_id, generation: response.generation_id };
    let assignment = SyncGroupRequestAssignment::default()
        .with_member_id(member.id.clone())
        .with_assignment(Bytes::from_static(&[0, 1, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff]));
    let data = SyncGroupRequestData::default()
        .with_group_id(member.group.clone())
        .with_generation_id(member.generation)
        .with_member_id(member.id.clone())
        .with_assignments(vec![assignment]);
    match connection.call(SYNC_GROUP, &Request::SyncGroup(data))? {
        Response::SyncGroup(response) => check("SyncGroup", response.error_code).map(|()| member),
        _ => Err(ConnectionError::Unexpected),
    }
}

fn commit(
    connection: &mut BlockingConnection,
    topic: &str,
    member: &GroupMember,
    offset: i64,
) -> Result<(), ConnectionError> {
    let partition = OffsetCommitRequestPartition::default()
        .with_partition_index(0)
        .with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(KafkaString::from(topic.to_owned()))
        .with_partitions(vec![partition]);
    let data = OffsetCommitRequestData::default()
        .with_group_id(member.group.clone())
        .with_generation_id_or_member_epoch(member.generation)
        .with_member_id(member.id.clone())
        .with_topics(vec![topic]);
    let Response::OffsetCommit(response) =
        connection.call(OFFSET_COMMIT, &Request::OffsetCommit(data))?
    else {
        return Err(ConnectionError::Unexpected);
    };
    let mut codes = response.topics.iter().flat_map(|topic| &topic.partitions);
    codes.try_for_each(|partition| check("OffsetCommit", partition.error_code))
}

fn heartbeat(
    connection: &mut BlockingConnection,
    member: &GroupMember,
) -> Result<(), ConnectionError> {
    let data = HeartbeatRequestData::default()
        .with_group_id(member.group.clone())
        .with_generation_id(member.generation)
        .with_member_id(member.id.clone());
    match connection.call(HEARTBEAT, &Request::Heartbeat(data))? {
        Response::Heartbeat(response) => check("Heartbeat", response.error_code),
        _ => Err(ConnectionError::Unexpected),
    }
}
