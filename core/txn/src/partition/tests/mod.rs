//! Tests the partition against the specification, public bug reports and a reference model.

mod bug_reports;
mod leader_epochs;
mod model;
mod recovery;
mod rollback;

use std::vec::Vec;

use bytes::Bytes;

use super::*;
use crate::batch::{BatchBuilder, CheckedBatch, StoredBatch, parse_marker};
use crate::types::{PartitionId, ProducerEpoch, ProducerId, TxnDecision, TxnMarker};

/// A partition and the batches appended to it.
#[derive(Clone, Debug)]
struct TestLog {
    partition: Partition,
    batches: Vec<StoredBatch>,
}

/// The parameters of a data batch to send.
#[derive(Clone, Copy, Debug)]
struct BatchSpec {
    pid: ProducerId,
    epoch: ProducerEpoch,
    sequence: i32,
    count: i32,
    transactional: bool,
}

const NOW_MS: i64 = 1_000;

fn data(pid: ProducerId, epoch: ProducerEpoch, sequence: i32, count: i32) -> BatchSpec {
    BatchSpec { pid, epoch, sequence, count, transactional: false }
}

fn txn(pid: ProducerId, epoch: ProducerEpoch, sequence: i32, count: i32) -> BatchSpec {
    BatchSpec { transactional: true, ..data(pid, epoch, sequence, count) }
}

fn marker(pid: ProducerId, epoch: ProducerEpoch, decision: TxnDecision, version: i8) -> TxnMarker {
    TxnMarker {
        producer_id: pid,
        producer_epoch: epoch,
        decision,
        coordinator_epoch: 0,
        transaction_version: version,
    }
}

fn batch(data: BatchSpec, timestamp_ms: i64) -> CheckedBatch {
    let mut builder = BatchBuilder::new(timestamp_ms).producer(data.pid, data.epoch, data.sequence);
    if data.transactional {
        builder = builder.transactional();
    }
    for _ in 0..data.count {
        builder.push(Some(b"k"), Some(b"v"), &[]);
    }
    builder.build()
}

impl TestLog {
    fn with(config: LogConfig) -> Self {
        let topic = TopicPartition::new("t", 0);
        let partition = Partition::new(PartitionId::METADATA, topic, config, 0);
        Self { partition, batches: Vec::new() }
    }

    /// Creates a log with transaction verification disabled.
    fn new() -> Self {
        Self::with(LogConfig { verification_enabled: false, ..LogConfig::default() })
    }

    fn append(
        &mut self,
        data: BatchSpec,
        guard: Option<VerificationGuard>,
    ) -> Result<AppendOutcome, AppendError> {
        let timestamp_ms = NOW_MS + self.partition.log_end();
        let batch = batch(data, timestamp_ms);
        let done = self.partition.append(NOW_MS, &batch, AppendOrigin::Client, guard)?;
        if let AppendOutcome::New(new) = &done {
            self.batches.push(new.batch.clone());
        }
        Ok(done)
    }

    /// Sends a client batch and returns its base offset, whether it is new or a duplicate.
    fn send(&mut self, data: BatchSpec) -> Result<Offset, AppendError> {
        self.append(data, None).map(|done| match done {
            AppendOutcome::New(new) => new.base_offset,
            AppendOutcome::Duplicate { base_offset, .. } => base_offset,
        })
    }

    fn plain(&mut self, count: i32) -> Offset {
        self.send(data(-1, -1, -1, count)).expect("a batch without a producer is always accepted")
    }

    fn append_marker(&mut self, marker: &TxnMarker) -> Result<Offset, AppendError> {
        let new = self.partition.append_marker(NOW_MS + self.partition.log_end(), marker)?;
        self.batches.push(new.batch);
        Ok(new.base_offset)
    }

    fn persist(&mut self) {
        self.partition.persisted(self.partition.log_end() - 1);
    }

    fn lso(&self) -> Offset {
        self.partition.last_stable_offset()
    }

    /// Returns the producer id and first offset of each aborted transaction.
    fn aborted(&self, from: Offset) -> Vec<(ProducerId, Offset)> {
        let list = self.partition.aborted_in(from, self.lso());
        list.iter().map(|txn| (txn.producer_id, txn.first_offset)).collect()
    }

    /// Returns the partition as recovered after a restart.
    fn restarted(&self, snapshot: Option<(Offset, Bytes)>) -> Partition {
        let high_watermark = self.partition.high_watermark();
        let from = snapshot.as_ref().map_or(0, |snapshot| snapshot.0);
        let tail = self
            .batches
            .iter()
            .filter(|batch| batch.last_offset() < high_watermark && batch.last_offset() >= from);
        let log = RecoveredLog {
            id: self.partition.id(),
            topic: self.partition.topic().clone(),
            log_start: self.partition.log_start(),
            log_end: high_watermark,
            snapshot,
            tail: tail
                .map(|batch| BatchSummary { header: *batch.header(), marker: parse_marker(batch) })
                .collect(),
            aborted: self.partition.aborted.iter().copied().collect(),
            leader_epochs: Vec::new(),
        };
        let config = self.partition.config().clone();
        Partition::recover(log.id, log.topic.clone(), config, 1, &log, NOW_MS)
    }
}

fn is_out_of_order<T>(result: &Result<T, AppendError>) -> bool {
    matches!(result, Err(AppendError::OutOfOrderSequence { .. }))
}

fn is_fenced<T>(result: &Result<T, AppendError>) -> bool {
    matches!(result, Err(AppendError::InvalidProducerEpoch { .. }))
}
