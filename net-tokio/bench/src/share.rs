//! The share group workload: each member of a share group reads and accepts one partition.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use kacrab_protocol::generated::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kacrab_protocol::generated::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic,
};
use kacrab_protocol::generated::{
    ErrorCode, IncrementalAlterConfigsRequestData, ShareFetchRequestData,
    ShareGroupHeartbeatRequestData,
};
use kacrab_protocol::{KafkaString, KafkaUuid};
use verdict_core::wire::{Request, Response, code_of};

use super::produce::{IN_FLIGHT, ProduceSource, produce_round_robin};
use super::sample::RunSample;
use super::setup::{create_topic, find_group_coordinator, init_producer};
use crate::connection::{BlockingConnection, ConnectionError, check, retry};
use crate::produce_template::{BatchShape, ProduceTemplate};
use crate::run_context::{RunContext, run_concurrently};

/// The number of members, and of partitions.
const MEMBERS: i32 = 100;
const LOAD: BatchShape = BatchShape { records: 100, record_bytes: 100 };
/// The number of batches in each partition.
const BATCHES: usize = 500;
/// The default `max.poll.records` of the Java client.
const RECORDS_PER_FETCH: i32 = 500;

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);
const ASSIGNMENT_BACKOFF: Duration = Duration::from_millis(200);
const ASSIGNMENT_ATTEMPTS: u32 = 300;
/// The member epoch that leaves a group, and the session epoch that closes a session.
const FINAL_EPOCH: i32 = -1;
const GROUP_RESOURCE: i8 = 32;
const ACCEPT: i8 = 1;

#[derive(Clone)]
struct ShareMember {
    group: KafkaString,
    id: KafkaString,
    epoch: i32,
    assignment: Vec<(KafkaUuid, i32)>,
}

/// Runs a new group until the deadline, or until it has accepted the whole topic.
pub(super) fn run(run: &mut RunContext<'_>) -> Result<RunSample, ConnectionError> {
    let topic = filled_topic(run)?;
    let group = KafkaString::from(run.name("share"));
    let mut connection = BlockingConnection::connect(&run.address)?;
    start_at_earliest(&mut connection, &group)?;
    find_group_coordinator(&mut connection, group.as_str())?;
    let mut members = join_all(&mut connection, &group, &topic)?;
    let sample = run_concurrently(run, MEMBERS, |index| {
        let member = members[index.unsigned_abs() as usize].clone();
        let connection = BlockingConnection::connect(&run.address)?;
        let mut consumer = ShareConsumer { connection, member, session_epoch: 0, held: Vec::new() };
        // The first fetch loads the state of the partition, which is not measured.
        retry(|| consumer.fetch())?;
        Ok(move |end| consumer.consume(end))
    })?;
    for member in &mut members {
        member.epoch = FINAL_EPOCH;
        member.heartbeat(&mut connection, None)?;
    }
    Ok(sample)
}

/// Returns a topic with 5 million records, which is written once for all runs.
fn filled_topic(run: &mut RunContext<'_>) -> Result<String, ConnectionError> {
    let (topic, is_new) = run.shared_name("share");
    if is_new {
        create_topic(&run.address, &topic, MEMBERS)?;
        let partitions: Vec<i32> = (0..MEMBERS).collect();
        let templates = &mut [ProduceTemplate::new(&topic, &partitions, LOAD, None)?];
        let connection = &mut BlockingConnection::connect(&run.address)?;
        let identity = init_producer(connection, None)?;
        let sources = &mut [ProduceSource { template: 0, identity, sequence: 0 }];
        produce_round_robin(connection, templates, sources, IN_FLIGHT, |sent| sent >= BATCHES)?;
    }
    Ok(topic)
}

fn start_at_earliest(
    connection: &mut BlockingConnection,
    group: &KafkaString,
) -> Result<(), ConnectionError> {
    let config = AlterableConfig::default()
        .with_name(KafkaString::from_static("share.auto.offset.reset"))
        .with_value(Some(KafkaString::from_static("earliest")));
    let resource = AlterConfigsResource::default()
        .with_resource_type(GROUP_RESOURCE)
        .with_resource_name(group.clone())
        .with_configs(vec![config]);
    let data = IncrementalAlterConfigsRequestData::default().with_resources(vec![resource]);
    let response = connection.call(1, &Request::IncrementalAlterConfigs(data))?;
    check("IncrementalAlterConfigs", code_of(&response))
}

/// Joins all members, and waits until each has a partition of its own.
fn join_all(
    connection: &mut BlockingConnection,
    group: &KafkaString,
    topic: &str,
) -> Result<Vec<ShareMember>, ConnectionError> {
    let member = |index| {
        let id = KafkaString::from(format!("member-{index}"));
        ShareMember { group: group.clone(), id, epoch: 0, assignment: Vec::new() }
    };
    let mut members: Vec<_> = (0..MEMBERS).map(member).collect();
    for _ in 0..ASSIGNMENT_ATTEMPTS {
        for member in &mut members {
            retry(|| member.heartbeat(connection, Some(topic)))?;
        }
        let assigned: BTreeSet<i32> =
            members.iter().flat_map(|it| &it.assignment).map(|(_, partition)| *partition).collect();
        if assigned.len() == members.len() && members.iter().all(|it| it.assignment.len() == 1) {
            return Ok(members);
        }
        std::thread::sleep(ASSIGNMENT_BACKOFF);
    }
    Err(ConnectionError::Refused { api: "ShareGroupHeartbeat", code: ErrorCode::RequestTimedOut })
}

impl ShareMember {
    fn heartbeat(
        &mut self,
        connection: &mut BlockingConnection,
        topic: Option<&str>,
    ) -> Result<(), ConnectionError> {
        let data = ShareGroupHeartbeatRequestData::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone())
            .with_member_epoch(self.epoch)
            .with_subscribed_topic_names(topic.map(|it| vec![KafkaString::from(it.to_owned())]));
        let Response::ShareGroupHeartbeat(response) =
            connection.call(1, &Request::ShareGroupHeartbeat(data))?
        else {
            return Err(ConnectionError::Unexpected);
        };
        check("ShareGroupHeartbeat", response.error_code)?;
        self.epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.iter();
            self.assignment =
                topics.flat_map(|it| it.partitions.iter().map(|at| (it.topic_id, *at))).collect();
        }
        Ok(())
    }
}

struct ShareConsumer {
    connection: BlockingConnection,
    member: ShareMember,
    session_epoch: i32,
    /// The acquired records, which the next request accepts.
    held: Vec<AcknowledgementBatch>,
}

impl ShareConsumer {
    /// Counts each record when the broker has confirmed its acceptance.
    fn consume(mut self, end: Instant) -> Result<RunSample, ConnectionError> {
        let start = Instant::now();
        let mut sample = RunSample::default();
        let mut heartbeat = start;
        let total = BATCHES as u64 * u64::from(LOAD.records);
        let mut is_last = false;
        while !is_last {
            if heartbeat.elapsed() > HEARTBEAT_INTERVAL {
                self.member.heartbeat(&mut self.connection, None)?;
                heartbeat = Instant::now();
            }
            let held = self.held.iter().map(|it| it.last_offset.abs_diff(it.first_offset) + 1);
            sample.records += held.sum::<u64>();
            let since = Instant::now();
            is_last = since >= end || sample.records >= total;
            if is_last {
                self.session_epoch = FINAL_EPOCH;
            }
            sample.bytes += self.fetch()?;
            sample.record_latency(since);
        }
        (sample.operations, sample.elapsed) = (sample.records, start.elapsed());
        Ok(sample)
    }

    /// Accepts the acquired records and acquires the next ones. Returns the size of their batches.
    fn fetch(&mut self) -> Result<u64, ConnectionError> {
        let &(topic_id, partition) =
            self.member.assignment.first().ok_or(ConnectionError::Unexpected)?;
        let partition = FetchPartition::default()
            .with_partition_index(partition)
            .with_acknowledgement_batches(std::mem::take(&mut self.held));
        let topic = FetchTopic::default().with_topic_id(topic_id).with_partitions(vec![partition]);
        let data = ShareFetchRequestData {
            group_id: Some(self.member.group.clone()),
            member_id: Some(self.member.id.clone()),
            share_session_epoch: self.session_epoch,
            max_wait_ms: 500,
            min_bytes: 1,
            max_bytes: 50 << 20,
            max_records: RECORDS_PER_FETCH,
            batch_size: RECORDS_PER_FETCH,
            topics: vec![topic],
            ..Default::default()
        };
        let Response::ShareFetch(response) = self.connection.call(1, &Request::ShareFetch(data))?
        else {
            return Err(ConnectionError::Unexpected);
        };
        check("ShareFetch", response.error_code)?;
        self.session_epoch += 1;
        let mut bytes = 0;
        for partition in response.responses.iter().flat_map(|topic| &topic.partitions) {
            check("ShareFetch", partition.error_code)?;
            check("ShareFetch", partition.acknowledge_error_code)?;
            bytes += partition.records.as_ref().map_or(0, |it| it.len() as u64);
            self.held.extend(partition.acquired_records.iter().map(|it| AcknowledgementBatch {
                first_offset: it.first_offset,
                last_offset: it.last_offset,
                acknowledge_types: vec![ACCEPT],
                ..Default::default()
            }));
        }
        Ok(bytes)
    }
}
