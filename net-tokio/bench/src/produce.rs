//! The idempotent produce workload at maximum throughput, with few connections and several requests
//! in flight on each.

use std::collections::VecDeque;
use std::time::Instant;

use kacrab_protocol::generated::produce_response::ProduceResponseData;
use verdict_core::wire::{Response, client};

use super::sample::RunSample;
use super::setup::{create_topic, init_producer};
use crate::connection::{BlockingConnection, ConnectionError, check};
use crate::produce_template::{
    BatchShape, PRODUCE, PRODUCE_VERSION, ProduceTemplate, ProducerIdentity,
};
use crate::run_context::RunContext;
use crate::run_context::run_concurrently;

/// The number of requests in flight per connection.
pub(super) const IN_FLIGHT: usize = 5;

/// The parameters of the produce workload.
#[derive(Clone, Copy, Debug)]
pub(super) struct ProduceWorkload {
    /// The number of connections. Each has its own producer and its own partitions.
    pub(super) connections: i32,
    /// The number of partitions per request.
    pub(super) partitions: i32,
    /// The size of the batches.
    pub(super) load: BatchShape,
}

impl ProduceWorkload {
    pub(super) fn run(self, run: &RunContext<'_>) -> Result<RunSample, ConnectionError> {
        let topic = run.name("produce");
        create_topic(&run.address, &topic, self.connections * self.partitions)?;
        run_concurrently(run, self.connections, |index| {
            let first = index * self.partitions;
            let partitions: Vec<i32> = (first..first + self.partitions).collect();
            let template = ProduceTemplate::new(&topic, &partitions, self.load, None)?;
            let mut connection = BlockingConnection::connect(&run.address)?;
            let identity = init_producer(&mut connection, None)?;
            Ok(move |end| produce_unthrottled(&mut connection, template, identity, end))
        })
    }
}

/// The state of one of the producers that send round-robin.
#[derive(Clone, Copy, Debug)]
pub(super) struct ProduceSource {
    /// The index of the request template.
    pub(super) template: usize,
    pub(super) identity: ProducerIdentity,
    /// The base sequence of the next batches.
    pub(super) sequence: i32,
}

/// Sends one template as one producer, as fast as possible, until `end`.
pub(super) fn produce_unthrottled(
    connection: &mut BlockingConnection,
    template: ProduceTemplate,
    identity: ProducerIdentity,
    end: Instant,
) -> Result<RunSample, ConnectionError> {
    let mut source = [ProduceSource { template: 0, identity, sequence: 0 }];
    produce_round_robin(connection, &mut [template], &mut source, IN_FLIGHT, |_| {
        Instant::now() >= end
    })
}

/// Sends requests round-robin from `sources` until `is_over` returns true for the number sent so
/// far. Then waits for the requests in flight.
pub(super) fn produce_round_robin(
    connection: &mut BlockingConnection,
    templates: &mut [ProduceTemplate],
    sources: &mut [ProduceSource],
    in_flight_max: usize,
    is_over: impl Fn(usize) -> bool,
) -> Result<RunSample, ConnectionError> {
    let start = Instant::now();
    let mut sample = RunSample::default();
    let mut in_flight = VecDeque::with_capacity(in_flight_max);
    let mut sent = 0;
    let mut correlation_id = 0_i32;
    let records = templates[0].records();
    let bytes = templates[0].bytes();
    loop {
        while in_flight.len() < in_flight_max && !is_over(sent) {
            let source = &mut sources[sent % sources.len()];
            let template = &mut templates[source.template];
            sent += 1;
            correlation_id = correlation_id.wrapping_add(1);
            in_flight.push_back(Instant::now());
            connection.send(template.frame(correlation_id, source.identity, source.sequence))?;
            source.sequence = template.next_sequence(source.sequence);
        }
        let Some(since) = in_flight.pop_front() else { break };
        receive_produce_response(connection)?;
        sample.record_latency(since);
        sample.operations += 1;
        sample.records += records;
        sample.bytes += bytes;
    }
    sample.elapsed = start.elapsed();
    Ok(sample)
}

/// Receives a Produce response and checks it for errors.
pub(super) fn receive_produce_response(
    connection: &mut BlockingConnection,
) -> Result<(), ConnectionError> {
    let (_, response) = client::decode_response(PRODUCE, PRODUCE_VERSION, connection.receive()?)?;
    check_produce_response(response)
}

/// Checks that no partition of a Produce response has an error.
pub(super) fn check_produce_response(response: Response) -> Result<(), ConnectionError> {
    let Response::Produce(ProduceResponseData { responses, .. }) = response else {
        return Err(ConnectionError::Unexpected);
    };
    let mut codes = responses.iter().flat_map(|topic| &topic.partition_responses);
    codes.try_for_each(|partition| check("Produce", partition.error_code))
}
