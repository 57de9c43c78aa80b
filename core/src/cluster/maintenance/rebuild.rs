//! Builds a valid image of a damaged log from its remaining pieces.
//!
//! Lost offsets are taken by empty batches, so that they are never assigned again. Lost offsets
//! may also have held a transaction marker, and the [analysis](crate::txn::gaps) decides what became of it:
//!
//! * Where the saved log state covers them, a lost ABORT marker is written again at its offset. A
//!   commit needs no marker there, because the state lists the aborted transactions.
//! * Elsewhere, a lost COMMIT marker is written again. The earlier batches of an aborted transaction
//!   are removed, because its marker might not fit.

use alloc::vec::Vec;
use core::ops::Range;

use verdict_collections::{ChunkMap, ChunkSet, IndirectSort};

use super::access::{BucketAccess, MaintenanceError};
use super::pieces::{LogPieces, Piece};
use super::transactions::producers_with_marker;
use crate::batch::{BatchAttributes, BatchHeader, StoredBatch, emptied, parse_marker};
use crate::cluster::logs::assembly::AssembledLog;
use crate::cluster::logs::image::{BucketLogImage, FlushedPrefix};
use crate::cluster::logs::log_state::ProducerExpiry;
use crate::cluster::logs::remote_segment::{DEFAULT_INDEX_INTERVAL_BYTES, RemoteSegmentBuilder};
use crate::cluster::{BucketOp, Leadership, LogStateSnapshot};
use crate::damage::{AffectedTransaction, LostRecords};
use crate::partition::Partition;
use crate::txn::gaps::{Gap, GapAnalysis, LogEvidence, TransactionRun, repair_marker};
use crate::txn::history::{RemainingMarkers, TxnHistory};
use crate::types::{Offset, PartitionId, ProducerEpoch, ProducerId, TopicPartition, TxnDecision};

/// The number of offsets that are skipped if the end of a log is unknown. It is far more than the
/// records that fit in a journal object or in the tail of a checkpoint.
const SKIPPED_OFFSETS: Offset = 100_000_000;
/// A new segment is rolled at this size or (next constant) this number of offsets.
const SEGMENT_BYTES: u64 = 32 << 20;
const SEGMENT_OFFSETS: Offset = 1 << 26;

/// A log after its repair.
#[derive(Debug, Default)]
pub(super) struct RebuiltLog {
    pub(super) image: BucketLogImage,
    /// The PUTs of the new segments.
    pub(super) puts: Vec<BucketOp>,
    /// The intact batches that were removed because their outcome is unknown.
    pub(super) removed: Vec<StoredBatch>,
    pub(super) lost: Vec<LostRecords>,
    pub(super) transactions: Vec<AffectedTransaction>,
}

/// The state of rebuilding one log.
#[derive(Debug)]
pub(super) struct LogRebuilder<'a> {
    id: PartitionId,
    partition: TopicPartition,
    log_start: Offset,
    /// The log state, and (next field) the offset below which it was saved instead of replayed.
    state: LogStateSnapshot,
    saved_end: Offset,
    /// That saved state, until the analysis has passed its offset.
    saved: Option<Partition>,
    history: &'a TxnHistory,
    /// The offsets of the transaction markers in the log.
    markers: ChunkSet<Offset>,
    /// The offsets at which the batches of each producer are removed.
    removals: ChunkMap<ProducerId, Vec<Range<Offset>>>,
    /// The leader epoch and the timestamp of the latest batch, which new batches inherit.
    epoch: i32,
    timestamp: i64,
    /// The batches that take the lost offsets.
    fillers: Vec<StoredBatch>,
    rebuilt: RebuiltLog,
}

impl<'a> LogRebuilder<'a> {
    pub(super) fn new(
        id: PartitionId,
        partition: TopicPartition,
        log: &AssembledLog,
        history: &'a TxnHistory,
    ) -> Self {
        let saved = if log.is_state_lost { None } else { Some(&log.image.prefix) };
        Self {
            id,
            saved: saved.map(|prefix| {
                let log_start = log.image.log_start.min(prefix.end);
                prefix.log_state.partition(id, log_start, prefix.end, ProducerExpiry::NEVER)
            }),
            history,
            partition,
            log_start: log.image.log_start,
            state: saved.map(|prefix| prefix.log_state.clone()).unwrap_or_default(),
            saved_end: saved.map_or(0, |prefix| prefix.end),
            markers: ChunkSet::new(),
            removals: ChunkMap::new(),
            epoch: 0,
            timestamp: -1,
            fillers: Vec::new(),
            rebuilt: RebuiltLog::default(),
        }
    }

    /// Rebuilds the log. New segments are named after the leader epoch `epoch` and `number`.
    pub(super) fn run(
        mut self,
        bucket: &mut BucketAccess<'_, '_>,
        log: &AssembledLog,
        mut pieces: LogPieces,
        epoch: i32,
        number: u64,
    ) -> Result<RebuiltLog, MaintenanceError> {
        pieces.by_start.retain(|_, piece| piece.end() > self.log_start);
        let mut markers = RemainingMarkers::default();
        let mut gap_starts = ChunkSet::new();
        for piece in pieces.by_start.values() {
            for batch in piece.batches(bucket, self.id)? {
                markers.add(batch.header(), parse_marker(&batch).map(|(decision, _)| decision));
            }
            gap_starts.extend(Some(piece.end()).filter(|end| !pieces.by_start.contains_key(end)));
        }
        let partition = self.partition.clone();
        let mut analysis = GapAnalysis::new(LogEvidence {
            partition: &partition,
            history: self.history,
            markers: &markers,
            gap_starts: &gap_starts,
        });
        let first = pieces.by_start.keys().next().copied();
        let start = first.unwrap_or(Offset::MAX).min(self.log_start);
        let mut next = start;
        for (at, piece) in &pieces.by_start {
            self.lose(&mut analysis, next..*at, true);
            self.replay(&mut analysis, &piece.batches(bucket, self.id)?);
            next = piece.end();
        }
        let known_end = log.image.end().max(pieces.end()).max(self.log_start);
        let end = known_end + if log.is_end_unknown { SKIPPED_OFFSETS } else { 0 };
        self.lose(&mut analysis, next..known_end, true);
        self.lose(&mut analysis, known_end..end, false);
        for filler in core::mem::take(&mut self.fillers) {
            pieces.add_batch(filler.base_offset(), filler);
        }
        let untraced = self.untraced_transactions(&markers);
        // Lost offsets at the start become deleted offsets, as after retention.
        self.log_start = self.log_start.max(first.unwrap_or(end));
        self.write_segments(bucket, &pieces, Leadership::new(self.id, epoch), number)?;
        // A consumer that never sees the marker would skip the producer's later transactions.
        self.state.aborted.retain(|aborted| self.markers.contains(&aborted.last_offset));
        let Self { mut rebuilt, log_start, state: log_state, .. } = self;
        let segments = rebuilt.image.prefix.segments;
        let clean_end = log.image.prefix.clean_end;
        let prefix = FlushedPrefix {
            segments,
            end,
            log_state,
            log_state_ref: None,
            clean_end,
            holes_end: end,
        };
        rebuilt.image = BucketLogImage { log_start, prefix, ..BucketLogImage::default() };
        // A transaction that is still open may yet be committed.
        let listed = |run: TransactionRun| AffectedTransaction {
            partition: partition.clone(),
            producer_id: run.producer_id,
            offsets: run.offsets.start..run.offsets.end.min(end),
            is_visible: run.decision != Some(TxnDecision::Abort),
        };
        let affected = analysis.finish().into_iter().filter(|run| run.is_affected);
        rebuilt.transactions = affected.map(listed).collect();
        rebuilt.transactions.extend(untraced);
        rebuilt.lost.order_by_key(|lost| lost.offsets.start);
        Ok(rebuilt)
    }

    /// Returns the transactions that may have lain entirely within the lost offsets.
    fn untraced_transactions(&self, markers: &RemainingMarkers) -> Vec<AffectedTransaction> {
        let lost = &self.rebuilt.lost;
        let Some((first, last)) = lost.first().zip(lost.last()) else { return Vec::new() };
        let partition = &self.partition;
        let ended = producers_with_marker(&self.state);
        let producers = self.history.producers_without_trace(partition, markers, ended);
        let transaction = |producer_id| AffectedTransaction {
            partition: partition.clone(),
            producer_id,
            offsets: first.offsets.start..last.offsets.end,
            is_visible: true,
        };
        producers.into_iter().map(transaction).collect()
    }

    fn replay(&mut self, analysis: &mut GapAnalysis<'_>, batches: &[StoredBatch]) {
        for batch in batches {
            let header = batch.header();
            if header.base_offset >= self.saved_end {
                self.pass_saved_state(analysis);
            }
            analysis.on_batch(header, parse_marker(batch).map(|(decision, _)| decision));
            if header.is_control() {
                self.markers.insert(header.base_offset);
            }
            self.epoch = header.partition_leader_epoch;
            self.timestamp = header.max_timestamp;
        }
        let saved = batches.partition_point(|batch| batch.base_offset() < self.saved_end);
        self.state = self.state_after(&batches[saved..]);
    }

    /// Returns the log state after more batches. No producer expires.
    fn state_after(&self, batches: &[StoredBatch]) -> LogStateSnapshot {
        let from = batches.first().map_or(0, StoredBatch::base_offset);
        self.state.after(self.id, self.log_start.min(from), from, batches, ProducerExpiry::NEVER)
    }

    fn pass_saved_state(&mut self, analysis: &mut GapAnalysis<'_>) {
        if let Some(saved) = self.saved.take() {
            analysis.on_saved_state(&saved, self.saved_end);
        }
    }

    fn lose(&mut self, analysis: &mut GapAnalysis<'_>, offsets: Range<Offset>, is_certain: bool) {
        if offsets.is_empty() {
            return;
        }
        let unsaved = self.saved_end.clamp(offsets.start, offsets.end)..offsets.end;
        let mut next = offsets.start;
        if next < unsaved.start {
            let (offsets, saved) = (next..unsaved.start, self.saved.as_ref());
            analysis.on_gap(&Gap {
                offsets,
                may_have_marker: true,
                commits_max: u64::MAX,
                quarantines: false,
                saved,
            });
        }
        let lost_aborts = self.state.aborted.iter().filter(|it| offsets.contains(&it.last_offset));
        for aborted in Vec::from_iter(lost_aborts.cloned()) {
            let producer = (aborted.producer_id, analysis.epoch_of(aborted.producer_id));
            self.fill(next..aborted.last_offset);
            self.fillers.push(self.marker(producer, TxnDecision::Abort, aborted.last_offset));
            self.markers.insert(aborted.last_offset);
            next = aborted.last_offset + 1;
        }
        let commits_start = if unsaved.is_empty() {
            offsets.end
        } else {
            self.pass_saved_state(analysis);
            let commits_max = unsaved.end.abs_diff(unsaved.start);
            let gap = Gap {
                offsets: unsaved,
                may_have_marker: true,
                commits_max,
                quarantines: true,
                saved: None,
            };
            self.end_transactions(analysis.on_gap(&gap), offsets.end)
        };
        self.fill(next..commits_start);
        let partition = self.partition.clone();
        self.rebuilt.lost.push(LostRecords { partition, offsets, is_certain });
    }

    /// Ends transactions in the lost offsets before `end`. The last of them take the new COMMIT markers, and
    /// the result is the first of those.
    fn end_transactions(&mut self, runs: &[TransactionRun], end: Offset) -> Offset {
        let (committed, hidden): (Vec<_>, Vec<_>) =
            runs.iter().partition(|run| run.decision == Some(TxnDecision::Commit));
        let start = end - committed.len() as Offset;
        let marker = |(offset, run): (Offset, &TransactionRun)| {
            self.marker((run.producer_id, run.epoch), TxnDecision::Commit, offset)
        };
        let commits: Vec<_> = (start..).zip(committed).map(marker).collect();
        self.state = self.state_after(&commits);
        self.fillers.extend(commits);
        for run in hidden {
            self.removals.entry(run.producer_id).or_default().push(run.offsets.clone());
            // The marker only closes the transaction in the producer state. It is not written.
            let marker = self.marker((run.producer_id, run.epoch), TxnDecision::Abort, end - 1);
            self.state.producers = self.state_after(&[marker]).producers;
        }
        start
    }

    fn marker(
        &self,
        (producer_id, producer_epoch): (ProducerId, ProducerEpoch),
        decision: TxnDecision,
        offset: Offset,
    ) -> StoredBatch {
        let marker = repair_marker(producer_id, producer_epoch, decision, self.timestamp);
        marker.store_at(offset, self.epoch, None)
    }

    fn fill(&mut self, offsets: Range<Offset>) {
        let mut start = offsets.start;
        while start < offsets.end {
            let end = offsets.end.min(start.saturating_add(1 << 30));
            self.fillers.push(empty_batch(start..end, self.epoch, self.timestamp));
            start = end;
        }
    }

    /// Lists the intact segments and puts all other pieces into new ones.
    fn write_segments(
        &mut self,
        bucket: &mut BucketAccess<'_, '_>,
        pieces: &LogPieces,
        leadership: Leadership,
        number: u64,
    ) -> Result<(), MaintenanceError> {
        let mut base = pieces.by_start.keys().next().copied().unwrap_or(0);
        let mut builder =
            RemoteSegmentBuilder::new(leadership, number, base, Some(DEFAULT_INDEX_INTERVAL_BYTES));
        for (start, piece) in &pieces.by_start {
            let mut removals = self.removals.values().flatten();
            let has_removal = removals.any(|it| it.start < piece.end() && *start < it.end);
            if let Piece::Segment(segment) = piece
                && !has_removal
            {
                self.roll(&mut builder);
                self.rebuilt.image.prefix.segments.push(*segment);
                base = segment.end;
                builder = RemoteSegmentBuilder::new(
                    leadership,
                    number,
                    base,
                    Some(DEFAULT_INDEX_INTERVAL_BYTES),
                );
                continue;
            }
            for batch in piece.batches(bucket, self.id)? {
                builder.add(&self.keep_or_remove(batch));
            }
            let end = piece.end();
            if builder.bytes() >= SEGMENT_BYTES
                || end - base >= SEGMENT_OFFSETS
                || end == self.log_start
            {
                self.roll(&mut builder);
                base = end;
            }
        }
        self.roll(&mut builder);
        Ok(())
    }

    fn roll(&mut self, builder: &mut RemoteSegmentBuilder) {
        let Some((segment, put)) = builder.roll() else { return };
        if segment.end > self.log_start {
            self.rebuilt.image.prefix.segments.push(segment);
            self.rebuilt.puts.push(put);
        }
    }

    /// Returns the batch, or an empty one in its place if its transaction has an unknown outcome.
    fn keep_or_remove(&mut self, batch: StoredBatch) -> StoredBatch {
        let header = *batch.header();
        let mut removals = self.removals.get(&header.producer_id).into_iter().flatten();
        if header.is_control() || !removals.any(|it| it.contains(&header.base_offset)) {
            return batch;
        }
        let partition = self.partition.clone();
        let offsets = header.base_offset..header.last_offset() + 1;
        self.rebuilt.removed.push(batch);
        self.rebuilt.lost.push(LostRecords {
            partition,
            offsets: offsets.clone(),
            is_certain: true,
        });
        empty_batch(offsets, header.partition_leader_epoch, header.max_timestamp)
    }
}

/// Returns a batch without records, as compaction leaves them.
fn empty_batch(offsets: Range<Offset>, epoch: i32, timestamp: i64) -> StoredBatch {
    let header = BatchHeader {
        base_offset: offsets.start,
        batch_length: 0,
        partition_leader_epoch: epoch,
        magic: 2,
        crc: 0,
        attributes: BatchAttributes(0),
        last_offset_delta: i32::try_from(offsets.end - 1 - offsets.start)
            .expect("the offsets fit in one batch"),
        base_timestamp: timestamp,
        max_timestamp: timestamp,
        producer_id: -1,
        producer_epoch: -1,
        base_sequence: -1,
        record_count: 0,
    };
    emptied(&header).expect("an empty batch is not too large").into()
}
