//! A broker with one topic, whose logs are vectors. A push to a vector counts as a durable write.

use std::error::Error;

use bytes::Bytes;
use verdict_txn::batch::{CheckedBatch, StoredBatch, parse_marker};
use verdict_txn::partition::{
    AppendOrigin, AppendOutcome, BatchSummary, LogConfig, NewBatch, Partition, RecoveredLog,
    VerificationRequirement,
};
use verdict_txn::time::{Now, Timestamp};
use verdict_txn::txn::{
    Deployment, InitProducerId, MarkerOutcome, TxnConfig, TxnCoordinator, TxnEffect, TxnProducer,
    TxnProtocol, TxnReply, TxnReplyTo,
};
use verdict_txn::types::{PartitionId, RequestId, TopicId, TopicPartition, TxnDecision};

pub(crate) type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// Time does not advance here. A real broker reads its clocks, and calls `TxnCoordinator::tick`.
const NOW: Now = Now { at: Timestamp(0), wall_ms: 0 };
/// Each request completes before the next, so they can share an id.
const REQUEST: RequestId = RequestId(0);

/// Everything that survives a crash.
#[derive(Default)]
pub(crate) struct Disk {
    pub(crate) logs: [Vec<StoredBatch>; 2],
    transaction_log: Vec<(Bytes, Option<Bytes>)>,
    next_producer_id: i64,
    starts: i32,
}

pub(crate) struct Broker {
    pub(crate) disk: Disk,
    pub(crate) partitions: Vec<Partition>,
    coordinator: TxnCoordinator,
}

impl Broker {
    /// Recovers from a disk, and completes the transactions that were decided.
    pub(crate) fn start(mut disk: Disk) -> Result<Self> {
        disk.starts += 1;
        let partitions = (0..).zip(&disk.logs).map(|(index, log)| recover(index, log, disk.starts));
        let partitions = partitions.collect();
        let config = TxnConfig { partitions: 1, ..TxnConfig::default() };
        let mut coordinator = TxnCoordinator::for_deployment(config, Deployment::SingleNode);
        coordinator.load(NOW, 0, disk.starts);
        for (key, value) in &disk.transaction_log {
            coordinator.load_record(0, key, value.as_ref())?;
        }
        coordinator.loaded(NOW, 0);
        coordinator.prefetch_producer_ids();
        let mut broker = Self { disk, partitions, coordinator };
        broker.run_effects();
        Ok(broker)
    }

    pub(crate) fn init<'a>(&mut self, name: &'a str) -> Result<TxnProducer<'a>> {
        self.run_effects();
        self.coordinator.init_producer_id(
            NOW,
            REQUEST,
            InitProducerId::transactional(name, 60_000),
        );
        let Some(TxnReply::InitProducerId(result)) = self.run_effects() else { unreachable!() };
        let result = result?;
        Ok(TxnProducer::new(name, result.producer_id, result.producer_epoch, TxnProtocol::V2))
    }

    /// Appends a transactional batch, and returns its offset.
    pub(crate) fn produce(
        &mut self,
        producer: TxnProducer<'_>,
        index: usize,
        batch: &CheckedBatch,
    ) -> Result<i64> {
        self.run_effects();
        let partition = &mut self.partitions[index];
        let sequence = batch.header().base_sequence;
        let guard = match partition.begin_verification(
            NOW.wall_ms,
            producer.id,
            producer.epoch,
            sequence,
            true,
        )? {
            VerificationRequirement::NotNeeded => None,
            VerificationRequirement::Needed(guard) => {
                let added = vec![partition.topic().clone()];
                self.coordinator.add(NOW, TxnReplyTo::Client(REQUEST), producer, added);
                let Some(TxnReply::AddPartitions(result)) = self.run_effects() else {
                    unreachable!()
                };
                result?;
                Some(guard)
            }
        };
        let outcome =
            self.partitions[index].append(NOW.wall_ms, batch, AppendOrigin::Client, guard)?;
        let offset = outcome.base_offset();
        if let AppendOutcome::New(new) = outcome {
            self.store(index, new);
        }
        Ok(offset)
    }

    /// Makes a decision durable, and gives the producer its next epoch. The markers are still due.
    pub(crate) fn end(
        &mut self,
        producer: &mut TxnProducer<'_>,
        decision: TxnDecision,
    ) -> Result<()> {
        self.run_effects();
        self.coordinator.end(NOW, REQUEST, *producer, decision);
        let Some(TxnReply::EndTxn(result)) = self.run_effects() else { unreachable!() };
        (producer.id, producer.epoch) = result?;
        Ok(())
    }

    /// Carries out the coordinator's effects, up to its next response. A real broker would go on,
    /// but stopping here lets the example crash between a decision and its markers.
    fn run_effects(&mut self) -> Option<TxnReply> {
        loop {
            match self.coordinator.poll_effect()? {
                TxnEffect::Reply { reply, .. } => return Some(reply),
                TxnEffect::Append { id, records, .. } => {
                    self.disk.transaction_log.extend(records);
                    self.coordinator.appended(NOW, id, Ok(()));
                }
                TxnEffect::Marker { to, marker, token } => {
                    let index = to.partition as usize;
                    let outcome = match self.partitions[index].append_marker(NOW.wall_ms, &marker) {
                        Ok(new) => {
                            self.store(index, new);
                            MarkerOutcome::Done
                        }
                        Err(error) => MarkerOutcome::from(&error),
                    };
                    self.coordinator.marker_completed(NOW, token, outcome);
                }
                TxnEffect::AllocateProducerIds => {
                    let first = self.disk.next_producer_id;
                    self.disk.next_producer_id += 1_000;
                    self.coordinator.producer_ids_allocated(first, 1_000);
                }
            }
        }
    }

    fn store(&mut self, index: usize, new: NewBatch) {
        self.disk.logs[index].push(new.batch);
        self.partitions[index].persisted(new.last_offset);
    }
}

/// Rebuilds a partition from its whole log. A real broker starts from a snapshot.
fn recover(index: i32, batches: &[StoredBatch], leader_epoch: i32) -> Partition {
    let summary =
        |batch: &StoredBatch| BatchSummary { header: *batch.header(), marker: parse_marker(batch) };
    let log = RecoveredLog {
        id: PartitionId { topic_id: TopicId(1), partition: index },
        topic: TopicPartition::new("payments", index),
        log_start: 0,
        log_end: batches.last().map_or(0, |batch| batch.last_offset() + 1),
        snapshot: None,
        tail: batches.iter().map(summary).collect(),
        aborted: Vec::new(),
        leader_epochs: Vec::new(),
    };
    Partition::recover(
        log.id,
        log.topic.clone(),
        LogConfig::default(),
        leader_epoch,
        &log,
        NOW.wall_ms,
    )
}
