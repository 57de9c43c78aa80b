//! Measures latency at a fixed request rate, far below the broker's capacity.
//!
//! Latency is measured from each operation's scheduled start time, even if the client or the broker
//! was late. This avoids coordinated omission.

use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use verdict_core::types::IsolationLevel;

use super::produce::receive_produce_response;
use super::reader::{BenchConsumer, FetchOptions};
use super::sample::RunSample;
use super::setup::{create_topic, init_producer};
use super::transactions::TxnProducer;
use crate::connection::{BlockingConnection, ConnectionError};
use crate::produce_template::{BatchShape, ProduceTemplate, ProducerIdentity};
use crate::run_context::RunContext;

/// One record of 1 kB.
const LOAD: BatchShape = BatchShape { records: 1, record_bytes: 1_000 };

/// The operation to run at a fixed rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PacedWorkload {
    /// A Produce request, measured until its response.
    Produce { per_second: u32 },
    /// A Produce request, measured until a consumer receives the record.
    EndToEnd { per_second: u32 },
    /// A transaction, measured from its Produce request to the response to its commit.
    Transaction { per_second: u32, partitions: i32 },
}

/// A schedule of evenly spaced start times.
struct Pacer {
    next: Instant,
    step: Duration,
}

impl Pacer {
    fn new(per_second: u32) -> Self {
        Self { next: Instant::now(), step: Duration::from_secs(1) / per_second.max(1) }
    }

    /// Sleeps until the next scheduled time and returns it. Returns immediately if that time has
    /// passed.
    fn wait(&mut self) -> Instant {
        self.next += self.step;
        thread::sleep(self.next.saturating_duration_since(Instant::now()));
        self.next
    }
}

impl PacedWorkload {
    pub(super) fn run(self, run: &RunContext<'_>) -> Result<RunSample, ConnectionError> {
        let topic = run.name("paced");
        let mut connection = BlockingConnection::connect(&run.address)?;
        match self {
            Self::Transaction { per_second, partitions } => {
                create_topic(&run.address, &topic, partitions)?;
                let all: Vec<i32> = (0..partitions).collect();
                let mut writer = TxnProducer::new(run, &topic, &all, LOAD, run.name("writer"))?;
                run.measure(|end| transactions(&mut writer, per_second, end))
            }
            Self::Produce { per_second } | Self::EndToEnd { per_second } => {
                create_topic(&run.address, &topic, 1)?;
                let identity = init_producer(&mut connection, None)?;
                let template = ProduceTemplate::new(&topic, &[0], LOAD, None)?;
                let responses = connection.reader()?;
                let sender = PacedSender { connection, template, identity, per_second };
                if self == (Self::Produce { per_second }) {
                    return run.measure(|end| until_acknowledged(sender, responses, end));
                }
                let options = FetchOptions::kafka_defaults(IsolationLevel::ReadUncommitted);
                let consumer = BlockingConnection::connect(&run.address)?;
                let reader = BenchConsumer::new(consumer, &topic, std::iter::once(0), options);
                run.measure(|end| until_consumed(sender, responses, reader, end))
            }
        }
    }
}

fn transactions(
    writer: &mut TxnProducer,
    per_second: u32,
    end: Instant,
) -> Result<RunSample, ConnectionError> {
    let start = Instant::now();
    let mut sample = RunSample::default();
    let mut pacer = Pacer::new(per_second);
    while Instant::now() < end {
        let intended = pacer.wait();
        writer.transaction()?;
        sample.record_latency(intended);
        sample.operations += 1;
    }
    sample.elapsed = start.elapsed();
    Ok(sample)
}

struct PacedSender {
    connection: BlockingConnection,
    template: ProduceTemplate,
    identity: ProducerIdentity,
    per_second: u32,
}

impl PacedSender {
    /// Sends requests at the fixed rate. Sends each request's scheduled time to `listeners` first.
    fn run(
        mut self,
        end: Instant,
        listeners: &[mpsc::Sender<Instant>],
    ) -> Result<(), ConnectionError> {
        let mut pacer = Pacer::new(self.per_second);
        let mut sequence = 0;
        while Instant::now() < end {
            let intended = pacer.wait();
            // A receiver is gone only if its thread failed, and that error is reported instead.
            if listeners.iter().any(|listeners| listeners.send(intended).is_err()) {
                break;
            }
            self.connection.send(self.template.frame(sequence, self.identity, sequence))?;
            sequence = self.template.next_sequence(sequence);
        }
        Ok(())
    }
}

fn until_acknowledged(
    sender: PacedSender,
    mut responses: BlockingConnection,
    end: Instant,
) -> Result<RunSample, ConnectionError> {
    let start = Instant::now();
    let (sent, intended) = mpsc::channel();
    thread::scope(|scope| {
        let sending = scope.spawn(move || sender.run(end, &[sent]));
        let mut sample = RunSample::default();
        for intended in intended {
            receive_produce_response(&mut responses)?;
            sample.record_latency(intended);
            sample.operations += 1;
        }
        sample.elapsed = start.elapsed();
        sending.join().expect("a benchmark thread panicked")?;
        Ok(sample)
    })
}

fn until_consumed(
    sender: PacedSender,
    mut responses: BlockingConnection,
    mut reader: BenchConsumer,
    end: Instant,
) -> Result<RunSample, ConnectionError> {
    let start = Instant::now();
    let (to_responses, expected_responses) = mpsc::channel();
    let (to_consuming, intended) = mpsc::channel();
    thread::scope(|scope| {
        let sending = scope.spawn(move || sender.run(end, &[to_responses, to_consuming]));
        let receiving = scope.spawn(move || {
            expected_responses.iter().try_for_each(|_| receive_produce_response(&mut responses))
        });
        let mut sample = RunSample::default();
        loop {
            let fetched = reader.fetch()?;
            for _ in 0..fetched.batches {
                let intended = intended.recv().map_err(|_| ConnectionError::Unexpected)?;
                sample.record_latency(intended);
                sample.operations += 1;
            }
            // The last record arrives long before a fetch times out empty.
            if Instant::now() >= end && fetched.batches == 0 {
                break;
            }
        }
        sample.elapsed = start.elapsed();
        sending.join().expect("a benchmark thread panicked")?;
        receiving.join().expect("a benchmark thread panicked")?;
        Ok(sample)
    })
}
