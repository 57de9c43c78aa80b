//! The consume-transform-produce workload: each iteration fetches, and then produces and commits
//! offsets in a transaction.

use std::time::Instant;

use kacrab_protocol::KafkaString;
use verdict_core::types::{IsolationLevel, TopicId, TopicName};
use verdict_core::wire::{
    Request, Response, TxnOffsetCommitPartition, TxnOffsetCommitRequest, TxnOffsetCommitTopic,
};

use super::reader::{BenchConsumer, FetchOptions};
use super::sample::RunSample;
use super::setup::{create_topic, find_group_coordinator};
use super::transactions::TxnProducer;
use crate::connection::{BlockingConnection, ConnectionError, check, retry};
use crate::produce_template::BatchShape;
use crate::run_context::RunContext;
use crate::run_context::run_concurrently;

/// The first version that adds the offsets to the transaction implicitly (KIP-890).
const TXN_OFFSET_COMMIT_VERSION: i16 = 5;
/// The batch that an iteration reads and writes: 16 records of 1 kB.
const LOAD: BatchShape = BatchShape { records: 16, record_bytes: 1_000 };
/// The number of batches in each source partition.
const BATCHES: u32 = 500;
/// The fetch size, which fits one batch.
const FETCH_BYTES: i32 = 16 << 10;

/// The parameters of the transform workload. Each application has its own partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct TransformWorkload {
    pub(super) applications: i32,
}

impl TransformWorkload {
    pub(super) fn run(self, run: &mut RunContext<'_>) -> Result<RunSample, ConnectionError> {
        let (source, is_new) = run.shared_name("source");
        if is_new {
            TxnProducer::fill(run, &source, self.applications, LOAD, 1, BATCHES)?;
        }
        let target = run.name("target");
        create_topic(&run.address, &target, self.applications)?;
        let run = &*run;
        run_concurrently(run, self.applications, |index| {
            let mut options = FetchOptions::kafka_defaults(IsolationLevel::ReadCommitted);
            (options.partition_max_bytes, options.max_bytes) = (FETCH_BYTES, FETCH_BYTES);
            let partition = std::iter::once(index);
            let reader = BenchConsumer::new(
                BlockingConnection::connect(&run.address)?,
                &source,
                partition,
                options,
            );
            let id = run.name(&format!("application-{index}"));
            let mut writer = TxnProducer::new(run, &target, &[index], LOAD, id)?;
            let group = run.name(&format!("group-{index}"));
            find_group_coordinator(writer.connection(), &group)?;
            let application =
                TransformApplication { reader, writer, group, source: source.clone() };
            Ok(move |end| application.run_unthrottled(end))
        })
    }
}

struct TransformApplication {
    reader: BenchConsumer,
    writer: TxnProducer,
    group: String,
    source: String,
}

impl TransformApplication {
    fn run_unthrottled(mut self, end: Instant) -> Result<RunSample, ConnectionError> {
        let start = Instant::now();
        let mut sample = RunSample::default();
        while Instant::now() < end {
            let since = Instant::now();
            let fetched = self.reader.fetch()?;
            if fetched.records == 0 {
                self.reader.rewind();
                continue;
            }
            self.writer.produce()?;
            self.commit_offsets()?;
            self.writer.commit()?;
            sample.record_latency(since);
            sample.operations += 1;
            sample.records += fetched.records;
            sample.bytes += fetched.bytes;
        }
        sample.elapsed = start.elapsed();
        Ok(sample)
    }

    fn commit_offsets(&mut self) -> Result<(), ConnectionError> {
        let identity = self.writer.identity();
        let partitions =
            self.reader.offsets().iter().map(|(partition, offset)| TxnOffsetCommitPartition {
                partition: *partition,
                committed_offset: *offset,
                committed_leader_epoch: -1,
                committed_metadata: None,
            });
        let request = Request::TxnOffsetCommit(TxnOffsetCommitRequest {
            transactional_id: KafkaString::from(self.writer.id().to_owned()),
            group_id: KafkaString::from(self.group.clone()),
            producer_id: identity.producer_id,
            producer_epoch: identity.producer_epoch,
            generation_id: -1,
            member_id: KafkaString::default(),
            group_instance_id: None,
            topics: vec![TxnOffsetCommitTopic {
                name: TopicName::from(self.source.as_str()),
                topic_id: TopicId::default(),
                partitions: partitions.collect(),
            }],
        });
        let connection = self.writer.connection();
        retry(|| match connection.call(TXN_OFFSET_COMMIT_VERSION, &request)? {
            Response::TxnOffsetCommit(response) => {
                let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
                partitions.try_for_each(|(_, code)| check("TxnOffsetCommit", code.code()))
            }
            _ => Err(ConnectionError::Unexpected),
        })
    }
}
