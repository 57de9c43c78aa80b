//! A broker with one topic, whose logs are vectors. Its writes wait in one queue until a sync.

use std::collections::VecDeque;
use std::error::Error;

use bytes::Bytes;
use verdict_txn::batch::{CheckedBatch, StoredBatch, parse_marker};
use verdict_txn::partition::{
    AppendOrigin, AppendOutcome, BatchSummary, LogConfig, NewBatch, Partition, RecoveredLog,
    VerificationRequirement,
};
use verdict_txn::stale::SenderConnections;
use verdict_txn::time::{Now, Timestamp};
use verdict_txn::txn::{
    AppendId, Deployment, InitProducerId, MarkerOutcome, MarkerToken, TxnConfig, TxnCoordinator,
    TxnEffect, TxnProducer, TxnProtocol, TxnReply, TxnReplyTo, VerifyId,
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

/// A write that is not durable yet.
enum PendingWrite {
    TransactionLog { id: AppendId, records: Vec<(Bytes, Option<Bytes>)> },
    Batch { index: usize, new: NewBatch, marker: Option<MarkerToken> },
}

pub(crate) struct Broker {
    pub(crate) disk: Disk,
    pub(crate) partitions: Vec<Partition>,
    pub(crate) syncs: u32,
    /// The connection of the next request. A newer connection has a higher number.
    pub(crate) connection: u64,
    senders: SenderConnections,
    coordinator: TxnCoordinator,
    pending: VecDeque<PendingWrite>,
    response: Option<TxnReply>,
}

impl Broker {
    /// Recovers from a disk, and completes the transactions that were decided.
    pub(crate) fn start(mut disk: Disk, is_ordered: bool) -> Result<Self> {
        disk.starts += 1;
        let partitions = (0..).zip(&disk.logs).map(|(index, log)| recover(index, log, disk.starts));
        let partitions = partitions.collect();
        let config = TxnConfig { partitions: 1, ..TxnConfig::default() };
        let mut coordinator = TxnCoordinator::for_deployment(config, Deployment::SingleNode);
        // All logs share the queue of writes, so this broker can offer either order.
        coordinator.set_ordered_log(is_ordered);
        coordinator.load(NOW, 0, disk.starts);
        for (key, value) in &disk.transaction_log {
            coordinator.load_record(0, key, value.as_ref())?;
        }
        coordinator.loaded(NOW, 0);
        coordinator.prefetch_producer_ids();
        let mut broker = Self {
            disk,
            partitions,
            syncs: 0,
            connection: 1,
            // A real broker needs a random number here.
            senders: SenderConnections::new(0),
            coordinator,
            pending: VecDeque::new(),
            response: None,
        };
        broker.sync_until_idle();
        Ok(broker)
    }

    pub(crate) fn init<'a>(&mut self, name: &'a str) -> Result<TxnProducer<'a>> {
        self.coordinator.init_producer_id(
            NOW,
            REQUEST,
            InitProducerId::transactional(name, 60_000),
        );
        let TxnReply::InitProducerId(result) = self.await_response() else { unreachable!() };
        self.sync_until_idle();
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
        let is_classic = producer.protocol != TxnProtocol::V2;
        if is_classic {
            self.senders.admit(&("batches", producer.id, producer.epoch), self.connection)?;
            self.partitions[index].check_reused_sequence(batch)?;
        }
        let partition = &mut self.partitions[index];
        let sequence = batch.header().base_sequence;
        let guard = match partition.begin_verification(
            NOW.wall_ms,
            producer.id,
            producer.epoch,
            sequence,
            !is_classic,
        )? {
            VerificationRequirement::NotNeeded => None,
            VerificationRequirement::Needed(guard) => {
                // This stands for a classic producer's own AddPartitionsToTxn too.
                let added = vec![partition.topic().clone()];
                self.coordinator.add(NOW, TxnReplyTo::Verify(VerifyId(0)), producer, added);
                // With an ordered log, this needs no sync.
                let TxnReply::AddPartitions(result) = self.await_response() else { unreachable!() };
                result?;
                Some(guard)
            }
        };
        let outcome =
            self.partitions[index].append(NOW.wall_ms, batch, AppendOrigin::Client, guard);
        if let Ok(AppendOutcome::New(new)) = &outcome {
            self.pending.push_back(PendingWrite::Batch { index, new: new.clone(), marker: None });
        }
        self.sync_until_idle();
        Ok(outcome?.base_offset())
    }

    /// Commits or aborts a transaction, and gives a version 2 producer its next epoch.
    pub(crate) fn end(
        &mut self,
        producer: &mut TxnProducer<'_>,
        decision: TxnDecision,
    ) -> Result<()> {
        if producer.protocol != TxnProtocol::V2 {
            self.senders.admit(&("transaction", producer.id, producer.epoch), self.connection)?;
        }
        self.coordinator.end(NOW, REQUEST, *producer, decision);
        let TxnReply::EndTxn(result) = self.await_response() else { unreachable!() };
        self.sync_until_idle();
        (producer.id, producer.epoch) = result?;
        Ok(())
    }

    /// Starts a commit, but makes only its first write durable, as a crash could.
    pub(crate) fn persist_only_prepare_commit(&mut self, producer: TxnProducer<'_>) {
        self.coordinator.end(NOW, REQUEST, producer, TxnDecision::Commit);
        self.run_effects();
        self.pending.truncate(1);
        self.sync();
    }

    fn await_response(&mut self) -> TxnReply {
        loop {
            self.run_effects();
            if let Some(response) = self.response.take() {
                return response;
            }
            assert!(!self.pending.is_empty(), "a request without a response waits for a write");
            self.sync();
        }
    }

    fn sync_until_idle(&mut self) {
        self.run_effects();
        while !self.pending.is_empty() {
            self.sync();
            self.run_effects();
        }
    }

    /// Carries out the coordinator's effects, up to its next response. Both orders use this code.
    fn run_effects(&mut self) {
        while let Some(effect) = self.coordinator.poll_effect() {
            match effect {
                TxnEffect::Reply { reply, .. } => {
                    // The batch that a response allows must be appended before the next effect.
                    self.response = Some(reply);
                    return;
                }
                TxnEffect::Append { id, records, .. } => {
                    self.pending.push_back(PendingWrite::TransactionLog { id, records });
                }
                TxnEffect::Marker { to, marker, token } => {
                    let index = to.partition as usize;
                    match self.partitions[index].append_marker(NOW.wall_ms, &marker) {
                        Ok(new) => {
                            self.pending.push_back(PendingWrite::Batch {
                                index,
                                new,
                                marker: Some(token),
                            });
                        }
                        Err(error) => {
                            self.coordinator.marker_completed(
                                NOW,
                                token,
                                MarkerOutcome::from(&error),
                            );
                        }
                    }
                }
                TxnEffect::AllocateProducerIds => {
                    let first = self.disk.next_producer_id;
                    self.disk.next_producer_id += 1_000;
                    self.coordinator.producer_ids_allocated(first, 1_000);
                }
            }
        }
    }

    /// Makes the pending writes durable, in order, and reports each.
    fn sync(&mut self) {
        self.syncs += 1;
        while let Some(write) = self.pending.pop_front() {
            match write {
                PendingWrite::TransactionLog { id, records } => {
                    self.disk.transaction_log.extend(records);
                    self.coordinator.appended(NOW, id, Ok(()));
                }
                PendingWrite::Batch { index, new, marker } => {
                    self.disk.logs[index].push(new.batch);
                    self.partitions[index].persisted(new.last_offset);
                    if let Some(token) = marker {
                        self.coordinator.marker_completed(NOW, token, MarkerOutcome::Done);
                    }
                }
            }
        }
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
    let mut partition = Partition::recover(
        log.id,
        log.topic.clone(),
        LogConfig::default(),
        leader_epoch,
        &log,
        NOW.wall_ms,
    );
    partition.enable_protections(NOW.wall_ms, &log.tail);
    partition
}
