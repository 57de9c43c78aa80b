//! Benchmarks the core without sockets or a disk: the number of requests that one thread handles
//! per second.
//!
//! Only the time inside the node is measured, because in the server, connections decode, validate
//! and encode concurrently with it. Each request gets its own journal write here, whereas the
//! requests of a busy broker share one.

use std::io::Write;
use std::time::{Duration, Instant};

use bytes::Bytes;
use regex::Regex;
use verdict_core::config::BrokerConfig;
use verdict_core::in_memory::{InMemoryDriver, InMemoryFiles};
use verdict_core::time::{Now, Timestamp};
use verdict_core::wire::{DecodeLimits, Request, Response, decode_request};

use super::BenchError;
use super::produce::check_produce_response;
use super::report::median;
use super::setup::{TRANSACTION, coordinator_request, identity_of, init_request, topic_request};
use super::transactions::{END_TXN_VERSION, commit_request};
use crate::connection::ConnectionError;
use crate::produce_template::{BatchShape, PRODUCE_VERSION, ProduceTemplate};

const LOAD: BatchShape = BatchShape { records: 1, record_bytes: 100 };
/// The maximum number of records per round, because the files are kept in memory.
const RECORDS_MAX: u64 = 1_000_000;

/// The workloads: name, partitions per request, and the transactional id if each Produce is
/// followed by a commit.
const WORKLOADS: [(&str, i32, Option<&str>); 4] = [
    ("produce-100b-x1", 1, None),
    ("produce-100b-x1-12p", 12, None),
    ("transactions-1x1p", 1, Some("writer")),
    ("transactions-1x20p", 20, Some("writer")),
];

/// Writes a table of the medians over `rounds` rounds, each lasting at most `time`.
pub fn run(
    pattern: &Regex,
    rounds: u32,
    time: Duration,
    out: &mut impl Write,
) -> Result<(), BenchError> {
    let names = WORKLOADS.map(|(name, ..)| name);
    if !names.iter().any(|name| pattern.is_match(name)) {
        return Err(BenchError::NoWorkload(names.join(", ")));
    }
    writeln!(out, "| workload | per second | µs in the core |\n|---|---:|---:|")?;
    for (name, partitions, id) in WORKLOADS.into_iter().filter(|(name, ..)| pattern.is_match(name))
    {
        let times =
            (0..rounds.max(1)).map(|_| round(partitions, id, time)).collect::<Result<_, _>>();
        let workload = name.to_owned();
        let address = "the core".to_owned();
        let times = times.map_err(|error| BenchError::Workload { workload, address, error })?;
        let us = median(times).expect("at least one round ran");
        writeln!(out, "| {name} | {:.0} | {us:.2} |", 1e6 / us)?;
    }
    Ok(())
}

/// Runs one round on a new node and returns the microseconds spent in the node per operation.
fn round(partitions: i32, id: Option<&str>, time: Duration) -> Result<f64, ConnectionError> {
    let now = Now { at: Timestamp(1), wall_ms: verdict_transport::clock::wall_ms() };
    let config = BrokerConfig::default().with_server_defaults();
    let node = &mut InMemoryDriver::start(config, InMemoryFiles::default(), now);
    call(node, 5, topic_request("alone", partitions))?;
    if let Some(id) = id {
        call(node, 4, coordinator_request(id, TRANSACTION))?;
    }
    let mut identity = identity_of(call(node, 5, init_request(id))?)?;
    let mut template = ProduceTemplate::new("alone", &Vec::from_iter(0..partitions), LOAD, id)?;
    node.meter = Some(|work| {
        let start = Instant::now();
        work();
        u64::try_from(start.elapsed().as_nanos()).unwrap_or(u64::MAX)
    });
    let start = Instant::now();
    let limits = DecodeLimits::default();
    let mut done = 0;
    let mut sequence = 0;
    while done == 0 || (start.elapsed() < time && done * template.records() < RECORDS_MAX) {
        let frame = Bytes::copy_from_slice(&template.frame(0, identity, sequence)[4..]);
        check_produce_response(call(
            node,
            PRODUCE_VERSION,
            decode_request(frame, &limits)?.request,
        )?)?;
        match id {
            Some(id) => {
                identity = identity_of(call(node, END_TXN_VERSION, commit_request(id, identity))?)?;
            }
            None => sequence = template.next_sequence(sequence),
        }
        done += 1;
    }
    Ok(node.counted as f64 / 1e3 / done as f64)
}

fn call(
    node: &mut InMemoryDriver,
    version: i16,
    request: Request,
) -> Result<Response, ConnectionError> {
    let id = node.send(1, version, request);
    node.take(id).ok_or(ConnectionError::Unexpected)
}
