//! The transaction workload at maximum throughput: each producer repeatedly writes to its
//! partitions and commits.

use std::time::Instant;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::EndTxnRequestData;
use verdict_core::wire::Request;

use super::produce::produced;
use super::sample::Sample;
use super::setup::{create_topic, identity_of, init_producer};
use super::workload::{Run, beside};
use crate::connection::{Link, LinkError, persistently};
use crate::produce_template::{Identity, Load, Template};

/// The EndTxn version whose response contains the new epoch (KIP-890).
pub(super) const END_TXN_VERSION: i16 = 5;

/// The parameters of the transaction workload.
#[derive(Clone, Copy, Debug)]
pub(super) struct Transactions {
    /// The number of producers, each with its own connection.
    pub(super) producers: i32,
    /// The number of partitions per transaction. All producers write to the same partitions.
    pub(super) partitions: i32,
    /// The size of the batch for each partition.
    pub(super) load: Load,
}

impl Transactions {
    pub(super) fn run(self, run: &Run<'_>) -> Result<Sample, LinkError> {
        let topic = run.name("transactions");
        create_topic(&run.address, &topic, self.partitions)?;
        let partitions: Vec<i32> = (0..self.partitions).collect();
        beside(run, self.producers, |index| {
            let id = run.name(&format!("producer-{index}"));
            let mut producer = Writer::new(run, &topic, &partitions, self.load, id)?;
            Ok(move |end| producer.flat_out(end))
        })
    }
}

/// A transactional producer.
pub(super) struct Writer {
    link: Link,
    id: String,
    identity: Identity,
    template: Template,
    correlation_id: i32,
    /// The base sequence of the transaction's next batches.
    sequence: i32,
}

impl Writer {
    pub(super) fn new(
        run: &Run<'_>,
        topic: &str,
        partitions: &[i32],
        load: Load,
        id: String,
    ) -> Result<Self, LinkError> {
        let mut link = Link::connect(&run.address)?;
        let identity = init_producer(&mut link, Some(&id))?;
        let template = Template::new(topic, partitions, load, Some(&id))?;
        Ok(Self { link, id, identity, template, correlation_id: 0, sequence: 0 })
    }

    /// Creates a topic and fills it with `transactions` committed transactions of `requests`
    /// requests each. Every request has one batch per partition.
    pub(super) fn fill(
        run: &Run<'_>,
        topic: &str,
        partitions: i32,
        load: Load,
        (transactions, requests): (u32, u32),
    ) -> Result<(), LinkError> {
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

    fn flat_out(&mut self, end: Instant) -> Result<Sample, LinkError> {
        let begin = Instant::now();
        let mut sample = Sample::default();
        while Instant::now() < end {
            let since = Instant::now();
            self.transaction()?;
            sample.took(since);
            sample.operations += 1;
            sample.records += self.template.records();
            sample.bytes += self.template.bytes();
        }
        sample.elapsed = begin.elapsed();
        Ok(sample)
    }

    /// Runs one transaction, from its first record to the response to its commit.
    pub(super) fn transaction(&mut self) -> Result<(), LinkError> {
        self.produce()?;
        self.commit()
    }

    /// Writes the transaction's records. Retries while the broker is still completing the previous
    /// transaction.
    pub(super) fn produce(&mut self) -> Result<(), LinkError> {
        persistently(|| {
            self.correlation_id += 1;
            let (identity, sequence) = (self.identity, self.sequence);
            self.link.send(self.template.frame(self.correlation_id, identity, sequence))?;
            produced(&mut self.link)
        })?;
        self.sequence = self.template.next_sequence(self.sequence);
        Ok(())
    }

    /// Commits the transaction. The next one uses the epoch from the response.
    pub(super) fn commit(&mut self) -> Result<(), LinkError> {
        let request = commit_request(&self.id, self.identity);
        self.identity = persistently(|| identity_of(self.link.call(END_TXN_VERSION, &request)?))?;
        self.sequence = 0;
        Ok(())
    }

    pub(super) const fn link(&mut self) -> &mut Link {
        &mut self.link
    }

    pub(super) const fn identity(&self) -> Identity {
        self.identity
    }

    pub(super) fn id(&self) -> &str {
        &self.id
    }
}

pub(super) fn commit_request(id: &str, identity: Identity) -> Request {
    let data = EndTxnRequestData::default()
        .with_transactional_id(KafkaString::from(id.to_owned()))
        .with_producer_id(identity.producer_id)
        .with_producer_epoch(identity.producer_epoch)
        .with_committed(true);
    Request::EndTxn(data)
}
