//! Finds the transactions that a log's damaged ranges affect, and the markers that must replace
//! lost ones.
//!
//! Without its marker, a transaction would merge with its producer's next one and share its outcome.
//! Where the outcome is unknown, the transaction is aborted, so aborted records never become visible.

use alloc::vec::Vec;
use core::ops::Range;

use verdict_collections::ChunkMap;

use crate::batch::BatchHeader;
use crate::log::walk::{DamagedRange, SegmentPart};
use crate::partition::Partition;
use crate::txn::history::OpenTxnOutcome;
use crate::types::{Offset, ProducerEpoch, ProducerId, TxnDecision};

/// The size of a marker batch.
const MARKER_BYTES: u64 = 78;

/// A run of one producer's transactional batches with no marker between them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TransactionRun {
    pub(super) producer_id: ProducerId,
    pub(super) epoch: ProducerEpoch,
    pub(super) offsets: Range<Offset>,
    /// `None` if the transaction is still open.
    pub(super) decision: Option<TxnDecision>,
    /// Whether it may have lost batches or its marker.
    pub(super) is_affected: bool,
    /// The index of the damaged range into which its marker must be written.
    pub(super) marker_in: Option<usize>,
}

impl TransactionRun {
    pub(super) const fn is_open(&self) -> bool {
        self.decision.is_none() && self.offsets.end == Offset::MAX
    }
}

/// The transactions of one log.
#[derive(Clone, Debug, Default)]
pub(super) struct TransactionScan {
    open: ChunkMap<ProducerId, TransactionRun>,
    /// The ended transactions that are affected.
    ended: Vec<TransactionRun>,
    /// The epoch and next sequence of each producer, and the number of ranges before its last batch.
    sequences: ChunkMap<ProducerId, (ProducerEpoch, i32, usize)>,
    range_count: usize,
    /// The offset and decision of each producer's first marker after a range and before the next.
    next_markers: ChunkMap<(ProducerId, usize), (Offset, TxnDecision)>,
}

impl TransactionScan {
    /// Processes the next part of the log. `state` is the partition, if the log is online and its
    /// snapshot and transaction index therefore show what happened in the damaged ranges.
    pub(super) fn visit(&mut self, part: &SegmentPart, state: Option<&Partition>) {
        match part {
            SegmentPart::Batch(batch) if batch.header.is_transactional() => {
                self.on_batch(&batch.header, batch.marker().map(|(decision, _)| decision));
            }
            SegmentPart::Batch(_) => {}
            SegmentPart::Damaged(range) => self.on_damage(range, state),
        }
    }

    fn on_batch(&mut self, header: &BatchHeader, decision: Option<TxnDecision>) {
        let producer_id = header.producer_id;
        let epoch = header.producer_epoch;
        let known = self.sequences.get(&producer_id).copied();
        let expected = known.filter(|it| it.0 == epoch).map_or(0, |it| it.1);
        let follows_damage = known.map_or(0, |it| it.2) < self.range_count;
        let lacks_start =
            follows_damage && (header.is_control() || header.base_sequence != expected);
        let next = if header.is_control() {
            expected
        } else {
            header.last_sequence().wrapping_add(1) & i32::MAX
        };
        self.sequences.insert(producer_id, (epoch, next, self.range_count));
        if let Some((range, decision)) = self.range_count.checked_sub(1).zip(decision) {
            self.next_markers.entry((producer_id, range)).or_insert((header.base_offset, decision));
        }
        let offsets = header.base_offset..Offset::MAX;
        let run = self.open.entry(producer_id).or_insert(TransactionRun {
            producer_id,
            epoch,
            offsets,
            decision: None,
            is_affected: lacks_start,
            marker_in: None,
        });
        run.epoch = epoch;
        if header.is_control()
            && let Some(mut run) = self.open.remove(&producer_id)
            && run.is_affected
        {
            (run.offsets.end, run.decision) = (header.last_offset() + 1, decision);
            self.ended.push(run);
        }
    }

    fn on_damage(&mut self, range: &DamagedRange, state: Option<&Partition>) {
        let bytes = range.bytes.end - range.bytes.start;
        let offsets = range.offsets.end - range.offsets.start;
        // A bare header stands for lost journal turns, whose size is unknown.
        let is_size_unknown = bytes == BatchHeader::LENGTH as u64;
        // A range can be too small for its offsets, if a misdirected write put a later batch there.
        let may_have_marker =
            offsets > 1 || (offsets == 1 && (is_size_unknown || bytes == MARKER_BYTES));
        for (producer_id, mut run) in core::mem::take(&mut self.open) {
            run.is_affected |= offsets > 0;
            let decision = match state {
                Some(partition) => known_decision(partition, &run, range),
                None => Some(TxnDecision::Abort),
            };
            let is_in_index =
                offsets > 0 && state.is_some() && decision == Some(TxnDecision::Abort);
            if is_in_index || (may_have_marker && decision.is_some()) {
                (run.offsets.end, run.decision, run.marker_in) =
                    (range.offsets.end, decision, Some(self.range_count));
                self.ended.push(run);
            } else {
                self.open.insert(producer_id, run);
            }
        }
        self.range_count += 1;
    }

    /// Replaces the aborts that were chosen for lack of the partition's state, where `outcome` knows better.
    pub(super) fn resolve(&mut self, outcome: impl Fn(&TransactionRun) -> OpenTxnOutcome) {
        for run in &mut self.ended {
            let Some(range) = run.marker_in else { continue };
            let has_marker = self.next_markers.contains_key(&(run.producer_id, range));
            match outcome(run) {
                OpenTxnOutcome::Committed => run.decision = Some(TxnDecision::Commit),
                OpenTxnOutcome::Continues if has_marker => run.decision = Some(TxnDecision::Commit),
                OpenTxnOutcome::Continues if range + 1 == self.range_count => {
                    run.decision = None;
                    run.marker_in = None;
                }
                // An abort marker in a later range would hide the records without naming them.
                OpenTxnOutcome::Continues | OpenTxnOutcome::Unknown => {}
            }
        }
    }

    /// Returns the affected and the open transactions. A marker is dropped from the plan if the
    /// producer's next marker has the same decision.
    pub(super) fn finish(self) -> Vec<TransactionRun> {
        let mut runs = self.ended;
        for run in &mut runs {
            let next =
                run.marker_in.and_then(|range| self.next_markers.get(&(run.producer_id, range)));
            if let Some((offset, _)) = next.filter(|(_, decision)| Some(*decision) == run.decision)
            {
                (run.offsets.end, run.marker_in) = (offset + 1, None);
            }
        }
        runs.into_iter().chain(self.open.into_values()).collect()
    }
}

/// Returns the marker that a range needs for a transaction that was open before it, if any.
fn known_decision(
    partition: &Partition,
    run: &TransactionRun,
    range: &DamagedRange,
) -> Option<TxnDecision> {
    let producer_id = run.producer_id;
    let first = run.offsets.start;
    let aborted = partition.aborted_in(first, first + 1);
    let is_open = partition.producers().any(|it| {
        it.producer_id == producer_id && (0..=first).contains(&it.current_txn_start_offset)
    });
    match aborted.iter().find(|it| {
        it.producer_id == producer_id && it.first_offset <= first && it.last_offset > first
    }) {
        Some(aborted) => (aborted.last_offset < range.offsets.end).then_some(TxnDecision::Abort),
        // The index has no entry for a transaction whose records are all deleted.
        None if range.offsets.end <= partition.log_start() => Some(TxnDecision::Abort),
        None => (!is_open).then_some(TxnDecision::Commit),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{BatchBuilder, control_batch};
    use crate::types::TxnMarker;

    #[test]
    fn range_that_is_too_small_for_its_offsets_may_have_had_a_marker() {
        let records =
            BatchBuilder::new(0).producer(1, 0, 0).transactional().record(None, None, &[]);
        let commit = TxnMarker {
            producer_id: 1,
            producer_epoch: 0,
            decision: TxnDecision::Commit,
            coordinator_epoch: 0,
            transaction_version: 0,
        };
        let mut scan = TransactionScan::default();
        for part in [
            SegmentPart::Batch(records.build().store_at(7, 0, None).into()),
            SegmentPart::Damaged(DamagedRange {
                bytes: 491..537,
                offsets: 8..21,
                file_length: None,
            }),
            SegmentPart::Batch(control_batch(&commit, 0).store_at(21, 0, None).into()),
        ] {
            scan.visit(&part, None);
        }
        let first = scan.finish().remove(0);
        assert_eq!((first.offsets, first.decision), (7..21, Some(TxnDecision::Abort)));
    }
}
