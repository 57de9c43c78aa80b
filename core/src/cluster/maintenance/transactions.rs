//! Finds the transactions that may have had batches at the lost offsets of a log.

use alloc::vec::Vec;
use core::ops::Range;

use verdict_collections::ChunkMap;

use crate::batch::{CheckedBatch, StoredBatch, control_batch, parse_marker};
use crate::cluster::LogStateSnapshot;
use crate::damage::AffectedTransaction;
use crate::partition::snapshot;
use crate::types::{Offset, ProducerEpoch, ProducerId, TopicPartition, TxnDecision, TxnMarker};

/// A transaction without a marker.
#[derive(Clone, Copy, Debug)]
pub(super) struct OpenTransaction {
    pub(super) producer_id: ProducerId,
    pub(super) producer_epoch: ProducerEpoch,
    pub(super) first_offset: Offset,
    /// The timestamp of its last batch.
    pub(super) timestamp_ms: i64,
}

impl OpenTransaction {
    pub(super) fn marker(&self, decision: TxnDecision, timestamp_ms: i64) -> CheckedBatch {
        let marker = TxnMarker {
            producer_id: self.producer_id,
            producer_epoch: self.producer_epoch,
            decision,
            coordinator_epoch: 0,
            transaction_version: 0,
        };
        control_batch(&marker, timestamp_ms)
    }
}

/// Returns the transactions that are open in a log state.
pub(super) fn open_transactions(state: &LogStateSnapshot) -> Vec<OpenTransaction> {
    // The snapshot is empty if the log has no producers.
    let producers = snapshot::decode(&state.producers).unwrap_or_default();
    let open = producers.into_iter().filter_map(|(producer_id, entry)| {
        let first_offset = entry.current_txn_first_offset?;
        let producer_epoch = entry.producer_epoch;
        let timestamp_ms = entry.last_timestamp_ms;
        Some(OpenTransaction { producer_id, producer_epoch, first_offset, timestamp_ms })
    });
    open.collect()
}

/// Returns the producers that have ended a transaction in the log, according to its state.
pub(super) fn producers_with_marker(state: &LogStateSnapshot) -> impl Iterator<Item = ProducerId> {
    let producers = snapshot::decode(&state.producers).unwrap_or_default();
    producers.into_iter().filter(|(_, entry)| entry.coordinator_epoch >= 0).map(|(id, _)| id)
}

/// What is known about a transactional producer from its batches so far.
#[derive(Clone, Copy, Debug, Default)]
struct ProducerHistory {
    epoch: ProducerEpoch,
    next_sequence: i32,
    /// The offset after the producer's last batch or marker.
    end: Offset,
    /// The first offset of its open transaction.
    first_offset: Option<Offset>,
    /// Whether its current transaction may have begun before or at lost offsets.
    is_incomplete: bool,
}

/// A pass over the remaining batches of a log, in offset order.
#[derive(Debug)]
pub(super) struct TransactionTracker {
    partition: TopicPartition,
    producers: ChunkMap<ProducerId, ProducerHistory>,
    /// The end of the latest lost offsets.
    gap_end: Offset,
    affected: Vec<AffectedTransaction>,
}

impl TransactionTracker {
    pub(super) const fn new(partition: TopicPartition) -> Self {
        Self { partition, producers: ChunkMap::new(), gap_end: 0, affected: Vec::new() }
    }

    /// Returns the latest epoch of a producer.
    pub(super) fn epoch_of(&self, producer_id: ProducerId) -> ProducerEpoch {
        self.producers.get(&producer_id).map_or(0, |producer| producer.epoch)
    }

    pub(super) fn on_batch(&mut self, batch: &StoredBatch) {
        let header = batch.header();
        if !header.is_transactional() {
            return;
        }
        let producer = self.producers.entry(header.producer_id).or_default();
        let follows_gap = producer.end < self.gap_end;
        if header.producer_epoch != producer.epoch {
            producer.epoch = header.producer_epoch;
            producer.next_sequence = 0;
        }
        producer.end = header.last_offset() + 1;
        let Some((decision, _)) = parse_marker(batch) else {
            producer.is_incomplete |= follows_gap && header.base_sequence != producer.next_sequence;
            producer.first_offset.get_or_insert(header.base_offset);
            producer.next_sequence = header.last_sequence().wrapping_add(1);
            return;
        };
        let offsets = producer.first_offset.take().unwrap_or(header.base_offset)..producer.end;
        let was_incomplete = core::mem::take(&mut producer.is_incomplete);
        if was_incomplete || follows_gap {
            self.name(header.producer_id, offsets, decision == TxnDecision::Commit);
        }
    }

    /// Names the transactions that are open at lost offsets. `is_visible` returns whether
    /// consumers will see the batch of a producer at an offset.
    pub(super) fn on_gap(
        &mut self,
        gap: &Range<Offset>,
        is_visible: impl Fn(ProducerId, Offset) -> bool,
    ) {
        self.gap_end = gap.end;
        self.name_open(gap.end, |_| true, is_visible);
    }

    fn name_open(
        &mut self,
        end: Offset,
        is_affected: impl Fn(&ProducerHistory) -> bool,
        is_visible: impl Fn(ProducerId, Offset) -> bool,
    ) {
        let mut open = Vec::new();
        for (id, producer) in self.producers.iter_mut().filter(|(_, it)| is_affected(it)) {
            if let Some(first_offset) = producer.first_offset.take() {
                producer.is_incomplete = true;
                open.push((*id, first_offset));
            }
        }
        for (id, first_offset) in open {
            self.name(id, first_offset..end, is_visible(id, first_offset));
        }
    }

    fn name(&mut self, producer_id: ProducerId, offsets: Range<Offset>, is_visible: bool) {
        let partition = self.partition.clone();
        self.affected.push(AffectedTransaction { partition, producer_id, offsets, is_visible });
    }

    /// Returns the affected transactions of a log that ends at `end`. One that is still open may
    /// yet be committed.
    pub(super) fn finish(mut self, end: Offset) -> Vec<AffectedTransaction> {
        self.name_open(end, |producer| producer.is_incomplete, |_, _| true);
        self.affected
    }
}
