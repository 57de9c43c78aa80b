//! Writes plain and transactional records, and remembers what consumers must see.

use bytes::Bytes;
use verdict_collections::ChunkMap;
use verdict_core::batch::BatchHeader;
use verdict_core::types::{Offset, ProducerId};
use verdict_core::wire::{Request, Response};

use crate::checks::conformance::request_helpers::{TopicPartitionRef, produce_bytes};
use crate::checks::conformance::single_broker::{SingleBroker, TOPIC};
use crate::checks::conformance::{CheckFailure, CheckResult};
use crate::requests::{
    ProducerIdAndEpoch, creatable_topic, create_topics, end_txn, find_coordinator, init_producer_id,
};
use crate::workloads::client::records::{BatchProducer, NO_PRODUCER, padded};

pub(super) const PARTITIONS: usize = 2;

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
        broker.request(7, create_topics(vec![creatable_topic(TOPIC, PARTITIONS as i32, &[])]))?;
        broker.request(4, find_coordinator("0", 1)).map(drop)
    }

    fn producer(&mut self, broker: &mut SingleBroker, name: u32) -> CheckResult<Producer> {
        if let Some(producer) = self.producers.get(&name) {
            return Ok(*producer);
        }
        let request = init_producer_id(Some(&name.to_string()), 600_000, ProducerIdAndEpoch::NONE);
        retry(broker, 4, &request, |response| match response {
            Response::InitProducerId(data) if data.error_code == 0 => Some(Producer {
                id: data.producer_id,
                epoch: data.producer_epoch,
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
        let mut writer = NO_PRODUCER;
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
        let id = name.map(|name| name.to_string());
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
        let producer =
            self.producers.get_mut(&name).filter(|producer| producer.sequences != [0; PARTITIONS]);
        let Some(producer) = producer else { return Ok(()) };
        let identity = ProducerIdAndEpoch::new(producer.id, producer.epoch);
        let request = end_txn(&name.to_string(), identity, committed);
        let epoch = retry(broker, 5, &request, |response| match response {
            Response::EndTxn(data) if data.error_code == 0 => Some(data.producer_epoch),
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
