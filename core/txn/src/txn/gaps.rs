//! Decides the outcomes of the transactions that the lost offsets of a log affect. The repairs of a
//! directory and of a bucket both use it, and only apply its result.
//!
//! A gap may have held the marker of a transaction that was open before it. Without that marker, the
//! transaction would merge with its producer's next one and share its outcome. Each gap therefore decides:
//!
//! | evidence | the transaction |
//! |---|---|
//! | The saved state has it as aborted, with the marker in the gap. | ends with an abort |
//! | The saved state has it as open, or as aborted after the gap. | continues |
//! | The saved state has it as neither. | ends with a commit |
//! | No state covers the gap, and the [coordinator's logs](TxnHistory::outcome) show a later end. | continues |
//! | They show a commit. | ends with a commit |
//! | They show an abort, or nothing. | ends with an abort, so aborted records never become visible |
//!
//! It also continues if the gap cannot have held a marker, or if the producer's next marker has the same
//! decision and precedes the next gap. A transaction that may have committed shares a later abort only if the
//! repair would hide it in the same way.

use alloc::vec::Vec;
use core::ops::Range;

use verdict_collections::{ChunkMap, ChunkSet};

use super::history::{OpenTxnOutcome, RemainingMarkers, TxnHistory};
use crate::batch::{BatchHeader, CheckedBatch, control_batch};
use crate::partition::Partition;
use crate::types::{Offset, ProducerEpoch, ProducerId, TopicPartition, TxnDecision, TxnMarker};

/// Lost offsets, and what the store knows about them.
#[derive(Clone, Debug)]
pub struct Gap<'a> {
    /// The offsets. A damaged range of bytes can have none.
    pub offsets: Range<Offset>,
    /// False if the size of the lost bytes rules out a marker.
    pub may_have_marker: bool,
    /// The number of new COMMIT markers that fit. The outcome of a further commit counts as unknown.
    pub commits_max: u64,
    /// Whether the repair quarantines the batches of an unknown outcome, instead of leaving them as aborted.
    pub quarantines: bool,
    /// A state of the partition that was saved after these offsets were written.
    pub saved: Option<&'a Partition>,
}

/// A run of one producer's transactional batches with no marker between them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionRun {
    /// The producer.
    pub producer_id: ProducerId,
    /// The epoch of its last batch.
    pub epoch: ProducerEpoch,
    /// From its first batch to the end of its marker or of its gap, or to `Offset::MAX` if it is open.
    pub offsets: Range<Offset>,
    /// `None` if the transaction is still open, or if compaction has emptied its marker.
    pub decision: Option<TxnDecision>,
    /// Whether it may have lost batches or its marker.
    pub is_affected: bool,
    /// The index of the gap in which the repair must end it.
    pub ends_in_gap: Option<usize>,
}

impl TransactionRun {
    const fn open(producer_id: ProducerId, first: Offset, is_affected: bool) -> Self {
        let offsets = first..Offset::MAX;
        Self { producer_id, epoch: 0, offsets, decision: None, is_affected, ends_in_gap: None }
    }

    /// Returns whether nothing in the log ends it.
    #[must_use]
    pub const fn is_open(&self) -> bool {
        self.offsets.end == Offset::MAX
    }
}

/// What a first pass over a log has found.
#[derive(Clone, Copy, Debug)]
pub struct LogEvidence<'a> {
    /// The partition.
    pub partition: &'a TopicPartition,
    /// The coordinators' logs.
    pub history: &'a TxnHistory,
    /// The markers that remain in the log.
    pub markers: &'a RemainingMarkers,
    /// The first offset of each gap.
    pub gap_starts: &'a ChunkSet<Offset>,
}

/// A producer's last batch or marker.
#[derive(Clone, Copy, Debug, Default)]
struct LastBatch {
    epoch: ProducerEpoch,
    next_sequence: i32,
    /// The number of gaps before it.
    gaps: usize,
    /// Whether its transaction was ended in a later gap, so that the next batch may be the rest of it.
    was_cut: bool,
}

/// A pass over the batches and the gaps of one log, in offset order.
#[derive(Debug)]
pub struct GapAnalysis<'a> {
    evidence: LogEvidence<'a>,
    open: ChunkMap<ProducerId, TransactionRun>,
    /// The ended transactions that are affected.
    ended: Vec<TransactionRun>,
    last_batches: ChunkMap<ProducerId, LastBatch>,
    gaps: usize,
    /// The offset after the last lost one.
    lost_end: Offset,
}

impl<'a> GapAnalysis<'a> {
    /// Begins the pass.
    #[must_use]
    pub const fn new(evidence: LogEvidence<'a>) -> Self {
        Self {
            evidence,
            open: ChunkMap::new(),
            ended: Vec::new(),
            last_batches: ChunkMap::new(),
            gaps: 0,
            lost_end: 0,
        }
    }

    /// Returns the latest epoch of a producer so far.
    #[must_use]
    pub fn epoch_of(&self, producer_id: ProducerId) -> ProducerEpoch {
        self.last_batches.get(&producer_id).map_or(0, |last| last.epoch)
    }

    /// Adds the next batch, with its decision if it is a marker.
    pub fn on_batch(&mut self, header: &BatchHeader, decision: Option<TxnDecision>) {
        if !header.is_transactional() {
            return;
        }
        let BatchHeader { producer_id, producer_epoch: epoch, .. } = *header;
        let last = self.last_batches.entry(producer_id).or_default();
        let expected = if last.epoch == epoch { last.next_sequence } else { 0 };
        let lacks_start = last.gaps < self.gaps
            && (last.was_cut || header.is_control() || header.base_sequence != expected);
        // A sequence wraps from `i32::MAX` to 0.
        let after_batch = || header.last_sequence().wrapping_add(1) & i32::MAX;
        let next_sequence = if header.is_control() { expected } else { after_batch() };
        *last = LastBatch { epoch, next_sequence, gaps: self.gaps, was_cut: false };
        let new = TransactionRun::open(producer_id, header.base_offset, lacks_start);
        self.open.entry(producer_id).or_insert(new).epoch = epoch;
        if header.is_control()
            && let Some(mut run) = self.open.remove(&producer_id)
            && run.is_affected
        {
            (run.offsets.end, run.decision) = (header.last_offset() + 1, decision);
            self.ended.push(run);
        }
    }

    /// Adds the next gap. Returns the transactions that the repair must end in it.
    pub fn on_gap(&mut self, gap: &Gap<'_>) -> &[TransactionRun] {
        let first_ended = self.ended.len();
        let mut commits_left = gap.commits_max;
        for (producer_id, mut run) in core::mem::take(&mut self.open) {
            run.is_affected |= !gap.offsets.is_empty();
            let must_end = |it: &TxnDecision| !self.shares_next_marker(&run, gap, *it);
            let decision = self.decide(&run, gap).filter(must_end).map(|decision| {
                let fits = decision == TxnDecision::Commit && commits_left > 0;
                commits_left -= u64::from(fits);
                if fits { TxnDecision::Commit } else { TxnDecision::Abort }
            });
            if decision.is_none() {
                self.open.insert(producer_id, run);
                continue;
            }
            (run.offsets.end, run.decision) = (gap.offsets.end, decision);
            run.ends_in_gap = Some(self.gaps);
            self.last_batches.entry(producer_id).or_default().was_cut = true;
            self.ended.push(run);
        }
        self.gaps += 1;
        if !gap.offsets.is_empty() {
            self.lost_end = gap.offsets.end;
        }
        &self.ended[first_ended..]
    }

    /// Returns the decision with which an open transaction may have ended in a gap.
    fn decide(&self, run: &TransactionRun, gap: &Gap<'_>) -> Option<TxnDecision> {
        if let Some(saved) = gap.saved {
            let decision = saved_decision(saved, run, gap.offsets.end)?;
            // The index of aborted transactions names the offset of the marker, whatever the size says.
            let is_in_index = decision == TxnDecision::Abort && !gap.offsets.is_empty();
            return (is_in_index || gap.may_have_marker).then_some(decision);
        }
        let LogEvidence { partition, history, markers, .. } = self.evidence;
        let producer = (run.producer_id, run.epoch);
        match history.outcome(partition, markers, producer, gap.offsets.end) {
            _ if !gap.may_have_marker => None,
            OpenTxnOutcome::Continues => None,
            OpenTxnOutcome::Committed => Some(TxnDecision::Commit),
            OpenTxnOutcome::Unknown => Some(TxnDecision::Abort),
        }
    }

    /// Returns whether the producer's next marker has the effect of ending a transaction in a gap.
    fn shares_next_marker(
        &self,
        run: &TransactionRun,
        gap: &Gap<'_>,
        decision: TxnDecision,
    ) -> bool {
        let LogEvidence { partition, history, .. } = self.evidence;
        let needs_quarantine = gap.quarantines
            && decision == TxnDecision::Abort
            && history.may_have_committed(partition, (run.producer_id, run.epoch));
        !needs_quarantine && self.next_decision(run.producer_id, gap) == Some(decision)
    }

    /// Returns the decision of a producer's first marker between this gap and the next.
    fn next_decision(&self, producer_id: ProducerId, gap: &Gap<'_>) -> Option<TxnDecision> {
        let (offset, _, decision) = self.evidence.markers.next(producer_id, gap.offsets.end)?;
        self.evidence
            .gap_starts
            .range(gap.offsets.end..=offset)
            .next()
            .is_none()
            .then_some(decision)
    }

    /// Takes the open transactions from a state that was saved at `offset`, which the pass has reached. The
    /// state also knows those whose first batches are lost or deleted.
    pub fn on_saved_state(&mut self, saved: &Partition, offset: Offset) {
        let found = core::mem::take(&mut self.open);
        for producer in saved.producers().filter(|it| it.current_txn_start_offset >= 0) {
            let (id, first) = (producer.producer_id, producer.current_txn_start_offset);
            let is_affected =
                first < self.lost_end || found.get(&id).is_some_and(|run| run.is_affected);
            let epoch = i16::try_from(producer.producer_epoch).unwrap_or(i16::MAX);
            self.open.insert(
                id,
                TransactionRun { epoch, ..TransactionRun::open(id, first, is_affected) },
            );
        }
        // The batches before those belong to a transaction that has ended, although its marker is lost.
        for mut run in found.into_values().filter(|run| run.is_affected) {
            run.offsets.end = self.open.get(&run.producer_id).map_or(offset, |it| it.offsets.start);
            if !run.offsets.is_empty() {
                run.decision = saved_decision(saved, &run, offset);
                self.ended.push(run);
            }
        }
    }

    /// Returns the affected and the open transactions.
    #[must_use]
    pub fn finish(self) -> Vec<TransactionRun> {
        self.ended.into_iter().chain(self.open.into_values()).collect()
    }
}

/// Returns a marker that a repair writes in place of a coordinator.
#[must_use]
pub fn repair_marker(
    producer_id: ProducerId,
    producer_epoch: ProducerEpoch,
    decision: TxnDecision,
    timestamp_ms: i64,
) -> CheckedBatch {
    let marker = TxnMarker {
        producer_id,
        producer_epoch,
        decision,
        coordinator_epoch: 0,
        transaction_version: 0,
    };
    control_batch(&marker, timestamp_ms)
}

/// Returns the decision of a transaction, unless the saved state shows that it continues at `offset`.
fn saved_decision(saved: &Partition, run: &TransactionRun, offset: Offset) -> Option<TxnDecision> {
    let producer_id = run.producer_id;
    let first = run.offsets.start;
    let aborted = saved.aborted_in(first, first + 1);
    let is_open = saved.producers().any(|it| {
        it.producer_id == producer_id && (0..=first).contains(&it.current_txn_start_offset)
    });
    match aborted.iter().find(|it| {
        it.producer_id == producer_id && it.first_offset <= first && it.last_offset > first
    }) {
        Some(aborted) => (aborted.last_offset < offset).then_some(TxnDecision::Abort),
        // The index has no entry for a transaction whose records are all deleted.
        None if offset <= saved.log_start() => Some(TxnDecision::Abort),
        None => (!is_open).then_some(TxnDecision::Commit),
    }
}

#[cfg(test)]
mod tests {
    use TxnDecision::{Abort, Commit};

    use super::*;
    use crate::batch::BatchBuilder;
    use crate::partition::{BatchSummary, LogConfig};
    use crate::types::PartitionId;

    enum Part {
        /// A batch with this sequence.
        Records(i32),
        Marker(TxnDecision),
        /// A lost offset, and whether it may have been a marker.
        Lost(bool),
    }
    use Part::{Lost, Marker, Records};

    type Run = (Range<Offset>, Option<TxnDecision>, Option<usize>);

    /// Analyses a log of one producer without any history, in which each part takes one offset.
    fn runs(parts: &[Part]) -> Vec<Run> {
        let batch = |(offset, part): (Offset, &Part)| {
            let (batch, decision) = match *part {
                Records(sequence) => {
                    let builder = BatchBuilder::new(0).producer(1, 0, sequence).transactional();
                    (builder.record(None, None, &[]).build(), None)
                }
                Marker(decision) => (repair_marker(1, 0, decision, 0), Some(decision)),
                Lost(may_have_marker) => return Err((offset, may_have_marker)),
            };
            Ok((*batch.store_at(offset, 0, None).header(), decision))
        };
        let log: Vec<_> = (0..).zip(parts).map(batch).collect();
        let mut markers = RemainingMarkers::default();
        log.iter().flatten().for_each(|(header, decision)| markers.add(header, *decision));
        let mut starts = ChunkSet::new();
        starts.extend(log.iter().filter_map(|part| Some(part.as_ref().err()?.0)));
        let (partition, history) = (&TopicPartition::new("t", 0), &TxnHistory::default());
        let mut analysis = GapAnalysis::new(LogEvidence {
            partition,
            history,
            markers: &markers,
            gap_starts: &starts,
        });
        for part in log {
            match part {
                Ok((header, decision)) => analysis.on_batch(&header, decision),
                Err((at, may_have_marker)) => {
                    analysis.on_gap(&Gap {
                        offsets: at..at + 1,
                        may_have_marker,
                        commits_max: 1,
                        quarantines: false,
                        saved: None,
                    });
                }
            }
        }
        analysis
            .finish()
            .into_iter()
            .map(|run| (run.offsets, run.decision, run.ends_in_gap))
            .collect()
    }

    #[test]
    fn unknown_outcome_does_not_share_the_next_commit_and_both_parts_are_listed() {
        let found = runs(&[Records(0), Lost(true), Records(1), Marker(Commit)]);
        assert_eq!(found, [(0..2, Some(Abort), Some(0)), (2..4, Some(Commit), None)]);
    }

    #[test]
    fn transaction_continues_across_a_gap_that_cannot_have_held_a_marker() {
        assert_eq!(runs(&[Records(0), Lost(false), Marker(Commit)]), [(0..3, Some(Commit), None)]);
    }

    #[test]
    fn next_abort_hides_an_unknown_outcome_unless_another_gap_precedes_it() {
        assert_eq!(runs(&[Records(0), Lost(true), Marker(Abort)]), [(0..3, Some(Abort), None)]);
        let found = runs(&[Records(0), Lost(true), Lost(true), Marker(Abort)]);
        assert_eq!(found[0], (0..2, Some(Abort), Some(0)));
    }

    #[test]
    fn transaction_whose_start_only_the_saved_state_knows_is_affected() {
        let header = |sequence: i32| {
            let builder = BatchBuilder::new(0).producer(1, 0, sequence).transactional();
            *builder.record(None, None, &[]).build().store_at(sequence.into(), 0, None).header()
        };
        let partition = &TopicPartition::new("t", 0);
        let mut saved =
            Partition::new(PartitionId::METADATA, partition.clone(), LogConfig::default(), 0);
        saved.replay_persisted(&BatchSummary { header: header(0), marker: None });
        let (history, markers, gap_starts) = &Default::default();
        let mut analysis =
            GapAnalysis::new(LogEvidence { partition, history, markers, gap_starts });
        let gap = Gap {
            offsets: 0..1,
            may_have_marker: true,
            commits_max: 1,
            quarantines: false,
            saved: Some(&saved),
        };
        analysis.on_gap(&gap);
        analysis.on_saved_state(&saved, 1);
        analysis.on_batch(&header(1), None);
        assert_eq!(analysis.finish(), [TransactionRun::open(1, 0, true)]);
    }

    #[test]
    fn sequence_that_wraps_is_no_sign_of_lost_batches() {
        assert_eq!(
            runs(&[Records(i32::MAX), Marker(Commit), Lost(true), Records(0), Marker(Commit)]),
            []
        );
    }
}
