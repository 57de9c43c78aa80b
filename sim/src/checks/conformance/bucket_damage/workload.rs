//! Writes plain and transactional records, and remembers what consumers must see.

use bytes::Bytes;
use verdict_collections::ChunkMap;
use verdict_core::batch::BatchHeader;
use verdict_core::partition::Partition;
use verdict_core::types::{Offset, ProducerId, TopicPartition};
use verdict_core::wire::{Request, Response};

use super::copies::BatchId;
use super::setup::Sizes;
use crate::checks::conformance::bucket_objects::ObjectKind;
use crate::checks::conformance::harness::check_that;
use crate::checks::conformance::request_helpers::{TopicPartitionRef, produce_bytes};
use crate::checks::conformance::single_broker::{LEASE_MS, SingleBroker, TOPIC};
use crate::checks::conformance::{CheckFailure, CheckResult};
use crate::env::Env;
use crate::faults::choices::{Choices, Label, one_of};
use crate::requests::{
    ProducerIdAndEpoch, creatable_topic, create_topics, delete_records, end_txn, find_coordinator,
    init_producer_id,
};
use crate::workloads::client::records::{BatchProducer, NO_PRODUCER, padded};

pub(super) const PARTITIONS: usize = 4;
/// A further partition, whose records are deleted to cause checkpoints.
const SCRATCH_PARTITION: usize = PARTITIONS;
/// The errors of a coordinator that is loading or completing a transaction.
const COORDINATOR_BUSY: [i16; 4] = [14, 15, 16, 51];
/// The transaction timeout.
pub(super) const TIMEOUT_MS: i32 = 900_000;
/// The number of transactional producers.
const PRODUCERS: u32 = 2;

pub(super) fn pick(env: &mut Env, n: usize) -> usize {
    env.choices.below(Label::Exam, n as u32) as usize
}

pub(super) type WrittenLog = ChunkMap<Offset, WrittenBatch>;

/// An acknowledged batch of one record.
#[derive(Clone, Debug)]
pub(super) struct WrittenBatch {
    pub(super) id: BatchId,
    pub(super) payload: Bytes,
    /// The producer id and epoch of its transaction. Every transaction has its own epoch.
    pub(super) transaction: Option<(ProducerId, i16)>,
    /// The marker that has ended that transaction before the damage.
    pub(super) marker: Option<BatchId>,
    /// Whether it is plain or committed.
    pub(super) is_visible: bool,
}

impl WrittenBatch {
    pub(super) const fn is_open(&self) -> bool {
        self.transaction.is_some() && self.marker.is_none()
    }
}

/// A transactional producer, with the number of batches of its open transaction per partition.
#[derive(Clone, Copy, Debug)]
struct Producer {
    id: ProducerId,
    epoch: i16,
    sequences: [i32; PARTITIONS],
}

/// The clients' state and the acknowledged batches.
#[derive(Clone, Debug)]
pub(super) struct Workload {
    pub(super) written: [WrittenLog; PARTITIONS],
    sizes: Sizes,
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

fn produce(
    broker: &mut SingleBroker,
    transactional_id: Option<&str>,
    partition: usize,
    batch: Bytes,
) -> CheckResult<Offset> {
    let to = TopicPartitionRef::new(TOPIC, partition as i32);
    retry(broker, 12, &produce_bytes(transactional_id, to, batch), |response| {
        let Response::Produce(data) = response else { return None };
        let result = &data.responses[0].partition_responses[0];
        (result.error_code == 0).then_some(result.base_offset)
    })
}

/// Returns a partition. The first gets over half of the records, and the last is mostly idle.
fn pick_partition(env: &mut Env) -> usize {
    [0, 0, 0, 0, 0, 0, 1, 1, 2, 2, 3][pick(env, 11)]
}

impl Workload {
    pub(super) fn new(sizes: Sizes) -> Self {
        Self { written: Default::default(), sizes, producers: ChunkMap::new(), records: 0 }
    }

    /// Takes a random number of random steps, fewer than `limit`.
    pub(super) fn run_steps(
        &mut self,
        env: &mut Env,
        broker: &mut SingleBroker,
        limit: usize,
    ) -> CheckResult {
        for _ in 0..pick(env, limit) {
            let name = pick(env, PRODUCERS as usize) as u32;
            one_of! { |sum| pick(env, sum);
                weight 5 => _ = self.write(broker, None, pick_partition(env))?,
                weight 6 => _ = self.write(broker, Some(name), pick_partition(env))?,
                weight 3 => self.end(broker, name, pick(env, 3) < 2)?,
                weight 3 => self.cause_checkpoint(env, broker)?,
                weight 1 => broker.pass_ms(LEASE_MS)?,
            }
        }
        Ok(())
    }

    pub(super) fn end_transactions(
        &mut self,
        env: &mut Env,
        broker: &mut SingleBroker,
    ) -> CheckResult {
        (0..PRODUCERS).try_for_each(|name| self.end(broker, name, pick(env, 2) == 0))
    }

    /// Tries to commit the open transactions. New instances of their producers then commit a record
    /// in every partition, with which any batch that has no marker would become visible.
    pub(super) fn resume_transactions(&mut self, broker: &mut SingleBroker) -> CheckResult {
        for (name, producer) in std::mem::take(&mut self.producers) {
            if producer.sequences == [0; PARTITIONS] {
                continue;
            }
            let identity = ProducerIdAndEpoch::new(producer.id, producer.epoch);
            let request = end_txn(&name.to_string(), identity, true);
            let is_committed = retry(broker, 5, &request, |response| match response {
                Response::EndTxn(data) if !COORDINATOR_BUSY.contains(&data.error_code) => {
                    Some(data.error_code == 0)
                }
                _ => None,
            })?;
            let batches = self.written.iter_mut().flat_map(|log| log.values_mut());
            for written in
                batches.filter(|it| it.transaction == Some((producer.id, producer.epoch)))
            {
                written.is_visible = is_committed;
            }
            for partition in 0..PARTITIONS {
                self.write(broker, Some(name), partition)?;
            }
            self.end(broker, name, true)?;
        }
        Ok(())
    }

    /// Deletes a record that is not yet in a segment, and waits for the checkpoint that drops it.
    pub(super) fn cause_checkpoint(&self, env: &mut Env, broker: &mut SingleBroker) -> CheckResult {
        let checkpoints = |broker: &SingleBroker| -> Vec<String> {
            ObjectKind::Checkpoint.keys_in(&broker.bucket).into_iter().cloned().collect()
        };
        let before = checkpoints(broker);
        // A small record makes the checkpoint put the small tails of other logs into a shared object.
        let pad = [0, self.sizes.record_bytes][pick(env, 2)];
        let batch = padded(NO_PRODUCER, broker.now.wall_ms, &[0], pad);
        let offset = produce(broker, None, SCRATCH_PARTITION, batch)?;
        broker.request(2, delete_records(TOPIC, SCRATCH_PARTITION as i32, offset + 1))?;
        for _ in 0..20 {
            broker.pass_ms(LEASE_MS / 6)?;
            if checkpoints(broker).iter().any(|key| !before.contains(key)) {
                return Ok(());
            }
        }
        Err(CheckFailure("no checkpoint follows the deletion of records".into()))
    }

    pub(super) fn create_topic(broker: &mut SingleBroker) -> CheckResult {
        let topic = creatable_topic(TOPIC, SCRATCH_PARTITION as i32 + 1, &[]);
        broker.request(7, create_topics(vec![topic]))?;
        broker.request(4, find_coordinator("0", 1)).map(drop)
    }

    fn producer(&mut self, broker: &mut SingleBroker, name: u32) -> CheckResult<Producer> {
        if let Some(producer) = self.producers.get(&name) {
            return Ok(*producer);
        }
        let request =
            init_producer_id(Some(&name.to_string()), TIMEOUT_MS, ProducerIdAndEpoch::NONE);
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
        let batch = padded(writer, broker.now.wall_ms, &[self.records], self.sizes.record_bytes);
        let id = name.map(|name| name.to_string());
        let offset = produce(broker, id.as_deref(), partition, batch.clone())?;
        let written = WrittenBatch {
            id: BatchId::of_record(&batch, offset),
            payload: batch.slice(BatchHeader::LENGTH..),
            transaction: name.map(|_| (writer.pid, writer.epoch)),
            marker: None,
            is_visible: name.is_none(),
        };
        self.written[partition].insert(offset, written);
        Ok(offset)
    }

    /// Ends the transaction of the named producer, if it has one.
    fn end(&mut self, broker: &mut SingleBroker, name: u32, committed: bool) -> CheckResult {
        let producer =
            self.producers.get_mut(&name).filter(|producer| producer.sequences != [0; PARTITIONS]);
        let Some(producer) = producer else { return Ok(()) };
        let identity = ProducerIdAndEpoch::new(producer.id, producer.epoch);
        let request = end_txn(&name.to_string(), identity, committed);
        let epoch = retry(broker, 5, &request, |response| match response {
            Response::EndTxn(data) if data.error_code == 0 => Some(data.producer_epoch),
            _ => None,
        })?;
        broker.pass_ms(5)?;
        let transaction = Some((producer.id, producer.epoch));
        for (partition, log) in (0..).zip(&mut self.written) {
            let name = TopicPartition::new(TOPIC, partition);
            let view = broker.node.view();
            let end =
                view.partitions().find(|it| *it.topic() == name).map_or(0, Partition::log_end);
            let has_marker = log.keys().all(|offset| offset + 1 < end);
            for written in log.values_mut().filter(|it| it.transaction == transaction) {
                check_that("a marker follows the end of a transaction", has_marker)?;
                written.marker =
                    Some(BatchId::Marker { offset: end - 1, producer: (producer.id, epoch) });
                written.is_visible = committed;
            }
        }
        producer.epoch = epoch;
        producer.sequences = [0; PARTITIONS];
        Ok(())
    }
}
