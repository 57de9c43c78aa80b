//! The consume workload: repeatedly reads an existing topic at either isolation level.

use std::time::Instant;

use verdict_core::types::IsolationLevel;

use super::reader::{BenchConsumer, FetchOptions};
use super::sample::RunSample;
use super::transactions::TxnProducer;
use crate::connection::{BlockingConnection, ConnectionError};
use crate::produce_template::BatchShape;
use crate::run_context::RunContext;
use crate::run_context::run_concurrently;

/// The number of partitions of the topic.
const PARTITIONS: i32 = 8;
/// The batches of the topic, about 16 KiB each.
const LOAD: BatchShape = BatchShape { records: 16, record_bytes: 1_000 };
/// The number of transactions that fill the topic, and of requests per transaction. Each request
/// has one batch per partition.
const TRANSACTIONS: u32 = 50;
const REQUESTS: u32 = 20;

/// The parameters of the consume workload.
#[derive(Clone, Copy, Debug)]
pub(super) struct ConsumeWorkload {
    pub(super) isolation: IsolationLevel,
    /// The number of consumers. Each has its own connection and a share of the partitions.
    pub(super) consumers: i32,
}

impl ConsumeWorkload {
    pub(super) fn run(self, run: &mut RunContext<'_>) -> Result<RunSample, ConnectionError> {
        let topic = filled_topic(run)?;
        let run = &*run;
        let mut options = FetchOptions::kafka_defaults(self.isolation);
        options.max_wait_ms = 0;
        run_concurrently(run, self.consumers, |index| {
            let share = (0..PARTITIONS).filter(move |part| part % self.consumers == index);
            let mut reader = BenchConsumer::new(
                BlockingConnection::connect(&run.address)?,
                &topic,
                share,
                options,
            );
            Ok(move |end| read_repeatedly(&mut reader, end))
        })
    }
}

/// Returns a topic with 128 MB of committed transactions, which is written once for all runs.
fn filled_topic(run: &mut RunContext<'_>) -> Result<String, ConnectionError> {
    let (topic, is_new) = run.shared_name("consume");
    if is_new {
        TxnProducer::fill(run, &topic, PARTITIONS, LOAD, TRANSACTIONS, REQUESTS)?;
    }
    Ok(topic)
}

fn read_repeatedly(reader: &mut BenchConsumer, end: Instant) -> Result<RunSample, ConnectionError> {
    let start = Instant::now();
    let mut sample = RunSample::default();
    while Instant::now() < end {
        let since = Instant::now();
        let fetched = reader.fetch()?;
        if fetched.bytes == 0 {
            reader.rewind();
            continue;
        }
        sample.record_latency(since);
        sample.operations += 1;
        sample.records += fetched.records;
        sample.bytes += fetched.bytes;
    }
    sample.elapsed = start.elapsed();
    Ok(sample)
}
