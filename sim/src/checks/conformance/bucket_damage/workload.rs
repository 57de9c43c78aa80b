//! Writes plain and transactional records, and remembers what consumers must see.

use bytes::Bytes;
use kacrab_protocol::generated as k;
use verdict_collections::ChunkMap;
use verdict_core::batch::BatchHeader;
use verdict_core::types::{Offset, ProducerId};
use verdict_core::wire::{Request, Response};

use crate::checks::conformance::request_helpers::{TopicPartitionRef, produce_bytes};
use crate::checks::conformance::single_broker::{SingleBroker, TOPIC};
use crate::checks::conformance::{CheckFailure, CheckResult};
use crate::requests::text;
use crate::workloads::client::records::{BatchProducer, padded};

pub(super) const PARTITIONS: usize = 2;
const PLAIN: BatchProducer =
    BatchProducer { pid: -1, epoch: -1, sequence: -1, transactional: false };

/// An acknowledged batch of one record.
#[derive(Clone, Debug)]
pub(super) struct WrittenBatch {
    pub(super) payload: Bytes,
    /// The producer id and epoch of its transaction. Every transaction has its own epoch.
    pub(super) transaction: Option<(ProducerId, i16)>,
    /// Whether it is plain or committed.
    pub(super) is_visible: bool,
}

/// A transactional producer, with the number of batches of its open transaction per partition.
#[derive(Clone, Copy, Debug)]
struct Producer {
    id: ProducerId,
    epoch: i16,
    sequences: [i32; PARTITIONS],
}

/// The clients' state and the acknowledged batches.
#[derive(Debug, Default)]
pub(super) struct Workload {
    pub(super) written: [ChunkMap<Offset, WrittenBatch>; PARTITIONS],
    producers: ChunkMap<u32, Producer>,
    records: u64,
}

/// Sends a request until `extract` accepts the response, because coordinators load asynchronously.
fn retry<T>(
    broker: &mut SingleBroker,
    version: i16,
    request: &Request,
    extract: impl Fn(&Response) -> Option<T>,
) -> CheckResult<T> {
    let mut response = None;
    for _ in 0..20 {
        if let Some(result) = extract(response.insert(broker.request(version, request.clone())?)) {
            return Ok(result);
        }
        broker.pass_ms(20)?;
    }
    Err(CheckFailure(format!("a request keeps failing: {response:?}")))
}

impl Workload {
    pub(super) fn create_topic(broker: &mut SingleBroker) -> CheckResult {
        let topic = k::create_topics_request::CreatableTopic {
            name: text(TOPIC),
            num_partitions: PARTITIONS as i32,
            replication_factor: 1,
            ..Default::default()
        };
        let topics = vec![topic];
        let timeout_ms = 5_000;
        let request = k::CreateTopicsRequestData { topics, timeout_ms, ..Default::default() };
        broker.request(7, Request::CreateTopics(request))?;
        let coordinator_keys = vec![text("0")];
        let request =
            k::FindCoordinatorRequestData { key_type: 1, coordinator_keys, ..Default::default() };
        broker.request(4, Request::FindCoordinator(request)).map(drop)
    }

    fn producer(&mut self, broker: &mut SingleBroker, name: u32) -> CheckResult<Producer> {
        if let Some(producer) = self.producers.get(&name) {
            return Ok(*producer);
        }
        let request = Request::InitProducerId(k::InitProducerIdRequestData {
            transactional_id: Some(text(&name.to_string())),
            transaction_timeout_ms: 600_000,
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        });
        retry(broker, 4, &request, |response| match response {
            Response::InitProducerId(it) if it.error_code == 0 => Some(Producer {
                id: it.producer_id,
                epoch: it.producer_epoch,
                sequences: [0; PARTITIONS],
            }),
            _ => None,
        })
    }

    /// Writes one record, in the transaction of the named producer if there is one. Returns its
    /// offset.
    pub(super) fn write(
        &mut self,
        broker: &mut SingleBroker,
        name: Option<u32>,
        partition: usize,
    ) -> CheckResult<Offset> {
        let mut writer = PLAIN;
        if let Some(name) = name {
            let mut producer = self.producer(broker, name)?;
            let pid = producer.id;
            let epoch = producer.epoch;
            let sequence = producer.sequences[partition];
            writer = BatchProducer { pid, epoch, sequence, transactional: true };
            producer.sequences[partition] += 1;
            self.producers.insert(name, producer);
        }
        self.records += 1;
        let batch = padded(writer, broker.now.wall_ms, &[self.records], 900);
        let id = name.map(|it| it.to_string());
        let to = TopicPartitionRef::new(TOPIC, partition as i32);
        let request = produce_bytes(id.as_deref(), to, batch.clone());
        let offset = retry(broker, 12, &request, |response| {
            let Response::Produce(data) = response else { return None };
            let result = &data.responses[0].partition_responses[0];
            (result.error_code == 0).then_some(result.base_offset)
        })?;
        let payload = batch.slice(BatchHeader::LENGTH..);
        let transaction = name.map(|_| (writer.pid, writer.epoch));
        let written = WrittenBatch { payload, transaction, is_visible: name.is_none() };
        self.written[partition].insert(offset, written);
        Ok(offset)
    }

    /// Ends the transaction of the named producer, if it has one.
    pub(super) fn end(
        &mut self,
        broker: &mut SingleBroker,
        name: u32,
        committed: bool,
    ) -> CheckResult {
        let producer = self.producers.get_mut(&name).filter(|it| it.sequences != [0; PARTITIONS]);
        let Some(producer) = producer else { return Ok(()) };
        let request = Request::EndTxn(k::EndTxnRequestData {
            transactional_id: text(&name.to_string()),
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            committed,
            ..Default::default()
        });
        let epoch = retry(broker, 5, &request, |response| match response {
            Response::EndTxn(it) if it.error_code == 0 => Some(it.producer_epoch),
            _ => None,
        })?;
        for written in self.written.iter_mut().flat_map(ChunkMap::values_mut) {
            written.is_visible |=
                committed && written.transaction == Some((producer.id, producer.epoch));
        }
        (producer.epoch, producer.sequences) = (epoch, [0; PARTITIONS]);
        broker.pass_ms(5)
    }
}
