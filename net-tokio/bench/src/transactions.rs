//! The transaction workload at maximum throughput: each producer repeatedly writes to its
//! partitions and commits.

use std::time::{Duration, Instant};

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::EndTxnRequestData;
use verdict_core::wire::Request;

use super::produce::receive_produce_response;
use super::sample::RunSample;
use super::setup::{create_topic, identity_of, init_producer};
use crate::connection::{BlockingConnection, ConnectionError, retry};
use crate::produce_template::{BatchShape, ProduceTemplate, ProducerIdentity};
use crate::run_context::RunContext;
use crate::run_context::run_concurrently;

/// The EndTxn version whose response contains the new epoch (KIP-890).
pub(super) const END_TXN_VERSION: i16 = 5;

/// The parameters of the transaction workload.
#[derive(Clone, Copy, Debug)]
pub(super) struct TransactionWorkload {
    /// The number of producers, each with its own connection.
    pub(super) producers: i32,
    /// The number of partitions per transaction. All producers write to the same partitions.
    pub(super) partitions: i32,
    /// The size of the batch for each partition.
    pub(super) load: BatchShape,
}

impl TransactionWorkload {
    pub(super) fn run(self, run: &RunContext<'_>) -> Result<RunSample, ConnectionError> {
        let topic = run.name("transactions");
        create_topic(&run.address, &topic, self.partitions)?;
        let partitions: Vec<i32> = (0..self.partitions).collect();
        run_concurrently(run, self.producers, |index| {
            let id = run.name(&format!("producer-{index}"));
            let mut producer = TxnProducer::new(run, &topic, &partitions, self.load, id)?;
            Ok(move |end| producer.run_unthrottled(end))
        })
    }
}

/// A transactional producer.
pub(super) struct TxnProducer {
    connection: BlockingConnection,
    id: String,
    identity: ProducerIdentity,
    template: ProduceTemplate,
    correlation_id: i32,
    /// The base sequence of the transaction's next batches.
    sequence: i32,
}

impl TxnProducer {
    pub(super) fn new(
        run: &RunContext<'_>,
        topic: &str,
        partitions: &[i32],
        load: BatchShape,
        id: String,
    ) -> Result<Self, ConnectionError> {
        let mut connection = BlockingConnection::connect(&run.address)?;
        let identity = init_producer(&mut connection, Some(&id))?;
        let template = ProduceTemplate::new(topic, partitions, load, Some(&id))?;
        Ok(Self { connection, id, identity, template, correlation_id: 0, sequence: 0 })
    }

    /// Creates a topic and fills it with `transactions` committed transactions of `requests`
    /// requests each. Every request has one batch per partition.
    pub(super) fn fill(
        run: &RunContext<'_>,
        topic: &str,
        partitions: i32,
        load: BatchShape,
        transactions: u32,
        requests: u32,
    ) -> Result<(), ConnectionError> {
        create_topic(&run.address, topic, partitions)?;
        let partitions: Vec<i32> = (0..partitions).collect();
        let mut writer = Self::new(run, topic, &partitions, load, run.name("filler"))?;
        for _ in 0..transactions {
            for _ in 0..requests {
                writer.produce()?;
            }
            writer.commit()?;
        }
        Ok(())
    }

    fn run_unthrottled(&mut self, end: Instant) -> Result<RunSample, ConnectionError> {
        let start = Instant::now();
        let mut sample = RunSample::default();
        while Instant::now() < end {
            let since = Instant::now();
            self.transaction()?;
            sample.record_latency(since);
            sample.operations += 1;
            sample.records += self.template.records();
            sample.bytes += self.template.bytes();
        }
        sample.elapsed = start.elapsed();
        Ok(sample)
    }

    /// Produces until `end`, and commits after each `interval`. An operation is one Produce request.
    pub(super) fn run_with_commits(
        &mut self,
        interval: Duration,
        end: Instant,
    ) -> Result<RunSample, ConnectionError> {
        let mut sample = RunSample::default();
        let mut begun = Instant::now();
        loop {
            let since = Instant::now();
            self.produce()?;
            sample.record_latency(since);
            sample.operations += 1;
            sample.records += self.template.records();
            sample.bytes += self.template.bytes();
            if Instant::now() >= end {
                return self.commit().map(|()| sample);
            } else if begun.elapsed() >= interval {
                self.commit()?;
                begun = Instant::now();
            }
        }
    }

    /// Runs one transaction, from its first record to the response to its commit.
    pub(super) fn transaction(&mut self) -> Result<(), ConnectionError> {
        self.produce()?;
        self.commit()
    }

    /// Writes the transaction's records. Retries while the broker is still completing the previous
    /// transaction.
    pub(super) fn produce(&mut self) -> Result<(), ConnectionError> {
        retry(|| {
            self.correlation_id += 1;
            let identity = self.identity;
            let sequence = self.sequence;
            self.connection.send(self.template.frame(self.correlation_id, identity, sequence))?;
            receive_produce_response(&mut self.connection)
        })?;
        self.sequence = self.template.next_sequence(self.sequence);
        Ok(())
    }

    /// Commits the transaction. The next one uses the epoch from the response.
    pub(super) fn commit(&mut self) -> Result<(), ConnectionError> {
        let request = commit_request(&self.id, self.identity);
        self.identity = retry(|| identity_of(self.connection.call(END_TXN_VERSION, &request)?))?;
        self.sequence = 0;
        Ok(())
    }

    pub(super) const fn connection(&mut self) -> &mut BlockingConnection {
        &mut self.connection
    }

    pub(super) const fn identity(&self) -> ProducerIdentity {
        self.identity
    }

    pub(super) fn id(&self) -> &str {
        &self.id
    }
}

pub(super) fn commit_request(id: &str, identity: ProducerIdentity) -> Request {
    let data = EndTxnRequestData::default()
        .with_transactional_id(KafkaString::from(id.to_owned()))
        .with_producer_id(identity.producer_id)
        .with_producer_epoch(identity.producer_epoch)
        .with_committed(true);
    Request::EndTxn(data)
}
