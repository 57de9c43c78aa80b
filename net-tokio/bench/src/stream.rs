//! Workloads after the OpenMessaging Benchmark: producers write to all partitions of a topic as fast
//! as they can, while one `read_committed` consumer reads it. A run ends when the consumer has every
//! record.

use std::sync::OnceLock;
use std::thread;
use std::time::{Duration, Instant};

use verdict_core::types::IsolationLevel;

use super::produce::produce_unthrottled;
use super::reader::{BenchConsumer, FetchOptions};
use super::sample::RunSample;
use super::setup::{create_topic, init_producer};
use super::transactions::TxnProducer;
use crate::connection::{BlockingConnection, ConnectionError};
use crate::produce_template::{BatchShape, ProduceTemplate};
use crate::run_context::RunContext;

/// The time after which a transaction commits.
const COMMIT_INTERVAL: Duration = Duration::from_millis(100);
/// The time for which the consumer may receive nothing although records are missing.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// The parameters of a stream workload.
#[derive(Clone, Copy, Debug)]
pub(super) struct StreamWorkload {
    pub(super) producers: i32,
    /// Each request has one batch for each of these partitions, as with keyed records.
    pub(super) partitions: i32,
    pub(super) load: BatchShape,
    pub(super) is_transactional: bool,
}

/// A producer that runs until a deadline.
type Producer = Box<dyn FnOnce(Instant) -> Result<RunSample, ConnectionError> + Send>;

impl StreamWorkload {
    pub(super) fn run(self, run: &RunContext<'_>) -> Result<RunSample, ConnectionError> {
        let topic = run.name("stream");
        create_topic(&run.address, &topic, self.partitions)?;
        let producers = (0..self.producers).map(|index| self.producer(run, &topic, index));
        let producers = producers.collect::<Result<Vec<_>, _>>()?;
        let options = FetchOptions {
            max_wait_ms: 20,
            ..FetchOptions::kafka_defaults(IsolationLevel::ReadCommitted)
        };
        let connection = BlockingConnection::connect(&run.address)?;
        let mut consumer = BenchConsumer::new(connection, &topic, 0..self.partitions, options);
        let produced = OnceLock::new();
        let panicked = "a benchmark thread panicked";
        run.measure(|end| {
            thread::scope(|scope| {
                let start = Instant::now();
                let consuming = scope.spawn(|| consume_all(&mut consumer, &produced));
                let producing: Vec<_> =
                    producers.into_iter().map(|it| scope.spawn(move || it(end))).collect();
                let sum = producing.into_iter().try_fold(RunSample::default(), |sum, thread| {
                    thread.join().expect(panicked).map(|sample| sum.merge(&sample))
                });
                produced.get_or_init(|| sum.as_ref().map_or(0, |sum| sum.records));
                let consumed = consuming.join().expect(panicked);
                let sum = sum?;
                consumed.map(|()| RunSample { elapsed: start.elapsed(), ..sum })
            })
        })
    }

    fn producer(
        self,
        run: &RunContext<'_>,
        topic: &str,
        index: i32,
    ) -> Result<Producer, ConnectionError> {
        let partitions: Vec<i32> = (0..self.partitions).collect();
        if self.is_transactional {
            let id = run.name(&format!("producer-{index}"));
            let mut producer = TxnProducer::new(run, topic, &partitions, self.load, id)?;
            return Ok(Box::new(move |end| producer.run_with_commits(COMMIT_INTERVAL, end)));
        }
        let template = ProduceTemplate::new(topic, &partitions, self.load, None)?;
        let mut connection = BlockingConnection::connect(&run.address)?;
        let identity = init_producer(&mut connection, None)?;
        Ok(Box::new(move |end| produce_unthrottled(&mut connection, template, identity, end)))
    }
}

/// Fetches until the number of produced records is known and has been reached.
fn consume_all(
    consumer: &mut BenchConsumer,
    produced: &OnceLock<u64>,
) -> Result<(), ConnectionError> {
    let mut consumed = 0;
    let mut progressed_at = Instant::now();
    loop {
        let records = consumer.fetch()?.records;
        consumed += records;
        if records > 0 {
            progressed_at = Instant::now();
        }
        match produced.get() {
            Some(&produced) if consumed == produced => return Ok(()),
            Some(&produced) if consumed > produced || progressed_at.elapsed() > STALL_TIMEOUT => {
                let problem = format!("produced {produced} records, but consumed {consumed}");
                return Err(std::io::Error::other(problem).into());
            }
            _ => {}
        }
    }
}
