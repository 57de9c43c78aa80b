//! Measures the cost of a request as the number of partitions, producers, connections or groups
//! grows.

use std::collections::VecDeque;
use std::time::Instant;

use super::paced::PacedWorkload;
use super::produce::{ProduceSource, produce_round_robin, receive_produce_response};
use super::sample::RunSample;
use super::setup::{create_topic, init_producer};
use crate::connection::{BlockingConnection, ConnectionError};
use crate::group_scaling::groups;
use crate::produce_template::{BatchShape, ProduceTemplate, ProducerIdentity};
use crate::run_context::RunContext;

/// One record of 100 bytes, so that the per-request overhead dominates.
const LOAD: BatchShape = BatchShape { records: 1, record_bytes: 100 };
/// The number of requests in flight.
const IN_FLIGHT: usize = 5;
/// The request rate of the paced producer.
const PACE_PER_SECOND: u32 = 200;
/// The first synthetic producer id. Brokers accept ids that they have not allocated.
const FIRST_PRODUCER_ID: i64 = 1_000_000_000;

/// The dimension that grows, and its size.
#[derive(Clone, Copy, Debug)]
pub(super) enum ScalingWorkload {
    /// Partitions that are written round-robin.
    Partitions(i32),
    /// Producers that write to one partition round-robin.
    Producers(i32),
    /// Connections with one request in flight each.
    Connections(i32),
    /// Single-member groups that commit round-robin.
    Groups(i32),
    /// Partitions that are written once. A paced producer then measures the latency impact of their
    /// checkpoint or other background work.
    PacedAfterWrites(i32),
}

impl ScalingWorkload {
    pub(super) fn run(self, run: &mut RunContext<'_>) -> Result<RunSample, ConnectionError> {
        match self {
            Self::Partitions(count) => partitions(run, count),
            Self::Producers(count) => producers(run, count),
            Self::Connections(count) => connections(run, count),
            Self::Groups(count) => groups(run, count),
            Self::PacedAfterWrites(count) => paced_after_writes(run, count),
        }
    }
}

fn partitions(run: &mut RunContext<'_>, count: i32) -> Result<RunSample, ConnectionError> {
    let (mut connection, mut templates, mut sources) = prepare(run, count)?;
    measure(run, &mut connection, &mut templates, &mut sources)
}

fn paced_after_writes(run: &mut RunContext<'_>, count: i32) -> Result<RunSample, ConnectionError> {
    let (mut connection, mut templates, mut sources) = prepare(run, count)?;
    let all = sources.len();
    produce_round_robin(&mut connection, &mut templates, &mut sources, IN_FLIGHT, |sent| {
        sent >= all
    })?;
    PacedWorkload::Produce { per_second: PACE_PER_SECOND }.run(run)
}

/// Creates `count` partitions and a request for each.
fn prepare(
    run: &mut RunContext<'_>,
    count: i32,
) -> Result<(BlockingConnection, Vec<ProduceTemplate>, Vec<ProduceSource>), ConnectionError> {
    let (topic, is_new) = run.shared_name(&format!("partitions-{count}"));
    let mut connection = BlockingConnection::connect(&run.address)?;
    if is_new {
        create_topic(&run.address, &topic, count)?;
    }
    let identity = init_producer(&mut connection, None)?;
    let templates = (0..count)
        .map(|partition| ProduceTemplate::new(&topic, &[partition], LOAD, None))
        .collect::<Result<Vec<_>, _>>()?;
    let sources = (0..templates.len())
        .map(|template| ProduceSource { template, identity, sequence: 0 })
        .collect();
    Ok((connection, templates, sources))
}

fn producers(run: &RunContext<'_>, count: i32) -> Result<RunSample, ConnectionError> {
    let topic = run.name("producers");
    let mut connection = BlockingConnection::connect(&run.address)?;
    create_topic(&run.address, &topic, 1)?;
    let mut template = [ProduceTemplate::new(&topic, &[0], LOAD, None)?];
    let source = |index| {
        let producer_id = FIRST_PRODUCER_ID + i64::from(index);
        let identity = ProducerIdentity { producer_id, producer_epoch: 0 };
        ProduceSource { template: 0, identity, sequence: 0 }
    };
    let mut sources: Vec<_> = (0..count).map(source).collect();
    measure(run, &mut connection, &mut template, &mut sources)
}

/// Sends once from every source to warm up the broker's state, and then measures.
fn measure(
    run: &RunContext<'_>,
    connection: &mut BlockingConnection,
    templates: &mut [ProduceTemplate],
    sources: &mut [ProduceSource],
) -> Result<RunSample, ConnectionError> {
    let all = sources.len();
    produce_round_robin(connection, templates, sources, IN_FLIGHT, |sent| sent >= all)?;
    run.measure(|end| {
        produce_round_robin(connection, templates, sources, IN_FLIGHT, |_| Instant::now() >= end)
    })
}

/// One thread serves all connections round-robin, because thousands of threads would not all start
/// before the round ends.
fn connections(run: &RunContext<'_>, count: i32) -> Result<RunSample, ConnectionError> {
    let topic = run.name("connections");
    create_topic(&run.address, &topic, 1)?;
    let mut template = ProduceTemplate::new(&topic, &[0], LOAD, None)?;
    let mut queue = VecDeque::new();
    for _ in 0..count {
        let mut connection = BlockingConnection::connect(&run.address)?;
        let identity = init_producer(&mut connection, None)?;
        queue.push_back((connection, identity, 0, None));
    }
    // Keep finished connections open, so that closing them is not measured.
    let mut done = Vec::new();
    run.measure(|end| {
        let start = Instant::now();
        let mut sample = RunSample::default();
        while let Some((mut connection, identity, sequence, sent)) = queue.pop_front() {
            if let Some(since) = sent {
                receive_produce_response(&mut connection)?;
                sample.record_latency(since);
                sample.operations += 1;
                sample.records += template.records();
                sample.bytes += template.bytes();
            }
            let now = Instant::now();
            if sent.is_some() && now >= end {
                done.push(connection);
            } else {
                connection.send(template.frame(sequence, identity, sequence))?;
                queue.push_back((
                    connection,
                    identity,
                    template.next_sequence(sequence),
                    Some(now),
                ));
            }
        }
        sample.elapsed = start.elapsed();
        Ok(sample)
    })
}
