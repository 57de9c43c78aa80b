//! Builds a valid image of a damaged log from its remaining pieces.
//!
//! Lost offsets are taken by empty batches, so that they are never assigned again. Lost offsets
//! may also have held a transaction marker:
//!
//! * Where the saved log state covers them, the outcome of every transaction is known, and a lost
//!   ABORT marker is written again.
//! * Elsewhere, an open transaction is kept if the coordinator's log shows that it was not aborted,
//!   and a lost COMMIT marker is written again.
//! * The earlier batches of any other open transaction are removed. They would otherwise share the
//!   outcome of the producer's next transaction.

use alloc::vec::Vec;
use core::ops::Range;

use verdict_collections::{ChunkMap, ChunkSet, IndirectSort};

use super::access::{BucketAccess, MaintenanceError};
use super::pieces::{LogPieces, Piece};
use super::transactions::{
    OpenTransaction, TransactionTracker, open_transactions, producers_with_marker,
};
use crate::batch::{BatchAttributes, BatchHeader, StoredBatch, emptied, parse_marker};
use crate::cluster::logs::assembly::AssembledLog;
use crate::cluster::logs::image::{BucketLogImage, FlushedPrefix};
use crate::cluster::logs::log_state::ProducerExpiry;
use crate::cluster::logs::remote_segment::{DEFAULT_INDEX_INTERVAL_BYTES, RemoteSegmentBuilder};
use crate::cluster::metadata::entry::FORMAT_2;
use crate::cluster::{BucketOp, Leadership, LogStateSnapshot};
use crate::damage::{AffectedTransaction, LostRecords};
use crate::txn::history::{OpenTxnOutcome, RemainingMarkers, TxnHistory};
use crate::types::{Offset, PartitionId, ProducerId, TopicPartition, TxnDecision};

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
    tracker: TransactionTracker,
    history: &'a TxnHistory,
    remaining_markers: RemainingMarkers,
    /// The offsets of the transaction markers in the log.
    markers: ChunkSet<Offset>,
    /// The offsets at which the batches of each producer are removed.
    removals: ChunkMap<ProducerId, Vec<Range<Offset>>>,
    /// The leader epoch and the timestamp of the latest batch, which new batches inherit.
    epoch: i32,
    timestamp: i64,
    /// The batches that take the lost offsets.
    fillers: Vec<StoredBatch>,
    index_interval_bytes: Option<u64>,
    rebuilt: RebuiltLog,
}

impl<'a> LogRebuilder<'a> {
    pub(super) fn new(
        id: PartitionId,
        partition: TopicPartition,
        log: &AssembledLog,
        format: i16,
        history: &'a TxnHistory,
    ) -> Self {
        let saved = if log.is_state_lost { None } else { Some(&log.image.prefix) };
        Self {
            id,
            tracker: TransactionTracker::new(partition.clone()),
            history,
            remaining_markers: RemainingMarkers::default(),
            partition,
            log_start: log.image.log_start,
            state: saved.map(|prefix| prefix.log_state.clone()).unwrap_or_default(),
            saved_end: saved.map_or(0, |prefix| prefix.end),
            markers: ChunkSet::new(),
            removals: ChunkMap::new(),
            epoch: 0,
            timestamp: -1,
            fillers: Vec::new(),
            index_interval_bytes: (format > FORMAT_2).then_some(DEFAULT_INDEX_INTERVAL_BYTES),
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
        for piece in pieces.by_start.values() {
            for batch in piece.batches(bucket, self.id)? {
                let decision = parse_marker(&batch).map(|(decision, _)| decision);
                self.remaining_markers.add(batch.header(), decision);
            }
        }
        let first = pieces.by_start.keys().next().copied();
        let start = first.unwrap_or(Offset::MAX).min(self.log_start);
        let mut next = start;
        for (at, piece) in &pieces.by_start {
            self.lose(next..*at, true);
            self.replay(&piece.batches(bucket, self.id)?);
            next = piece.end();
        }
        let known_end = log.image.end().max(pieces.end()).max(self.log_start);
        let end = known_end + if log.is_end_unknown { SKIPPED_OFFSETS } else { 0 };
        self.lose(next..known_end, true);
        self.lose(known_end..end, false);
        for filler in core::mem::take(&mut self.fillers) {
            pieces.add_batch(filler.base_offset(), filler);
        }
        let untraced = self.untraced_transactions();
        // Lost offsets at the start become deleted offsets, as after retention.
        self.log_start = self.log_start.max(first.unwrap_or(end));
        self.write_segments(bucket, &pieces, Leadership::new(self.id, epoch), number)?;
        // A consumer that never sees the marker would skip the producer's later transactions.
        self.state.aborted.retain(|aborted| self.markers.contains(&aborted.last_offset));
        let Self { mut rebuilt, log_start, state: log_state, tracker, .. } = self;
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
        rebuilt.transactions = tracker.finish(end);
        rebuilt.transactions.extend(untraced);
        rebuilt.lost.order_by_key(|lost| lost.offsets.start);
        Ok(rebuilt)
    }

    /// Returns the transactions that may have lain entirely within the lost offsets.
    fn untraced_transactions(&self) -> Vec<AffectedTransaction> {
        let lost = &self.rebuilt.lost;
        let Some((first, last)) = lost.first().zip(lost.last()) else { return Vec::new() };
        let partition = &self.partition;
        let ended = producers_with_marker(&self.state);
        let producers =
            self.history.producers_without_trace(partition, &self.remaining_markers, ended);
        let transaction = |producer_id| AffectedTransaction {
            partition: partition.clone(),
            producer_id,
            offsets: first.offsets.start..last.offsets.end,
            is_visible: true,
        };
        producers.into_iter().map(transaction).collect()
    }

    fn replay(&mut self, batches: &[StoredBatch]) {
        for batch in batches {
            let header = batch.header();
            self.tracker.on_batch(batch);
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

    fn lose(&mut self, offsets: Range<Offset>, is_certain: bool) {
        if offsets.is_empty() {
            return;
        }
        let is_saved = offsets.end <= self.saved_end;
        let open = if is_saved { Vec::new() } else { open_transactions(&self.state) };
        let aborted = self.state.aborted.clone();
        let (open, commits_start) = self.keep_unaborted(open, &offsets);
        self.tracker.on_gap(&offsets, |producer_id, offset| {
            let mut aborted = aborted.iter().filter(|it| it.producer_id == producer_id);
            !aborted.any(|it| (it.first_offset..it.last_offset).contains(&offset))
                && !open.iter().any(|it| it.producer_id == producer_id && it.first_offset <= offset)
        });
        let mut next = offsets.start;
        for aborted in aborted.iter().filter(|it| offsets.contains(&it.last_offset)) {
            let producer_id = aborted.producer_id;
            let first_offset = aborted.first_offset;
            let producer_epoch = self.tracker.epoch_of(producer_id);
            let timestamp_ms = self.timestamp;
            let transaction =
                OpenTransaction { producer_id, producer_epoch, first_offset, timestamp_ms };
            self.fill(next..aborted.last_offset);
            self.fillers.push(self.marker(transaction, TxnDecision::Abort, aborted.last_offset));
            self.markers.insert(aborted.last_offset);
            next = aborted.last_offset + 1;
        }
        self.fill(next..commits_start);
        for transaction in open {
            let removals = self.removals.entry(transaction.producer_id).or_default();
            removals.push(transaction.first_offset..offsets.end);
            // The marker only closes the transaction in the producer state. It is not written.
            let marker = self.marker(transaction, TxnDecision::Abort, offsets.end - 1);
            self.state.producers = self.state_after(&[marker]).producers;
        }
        let partition = self.partition.clone();
        self.rebuilt.lost.push(LostRecords { partition, offsets, is_certain });
    }

    /// Keeps the open transactions that are known not to be aborted. Returns the others, and the first
    /// of the last lost offsets, which take the new COMMIT markers.
    fn keep_unaborted(
        &mut self,
        open: Vec<OpenTransaction>,
        lost: &Range<Offset>,
    ) -> (Vec<OpenTransaction>, Offset) {
        let aborts = self.state.aborted.iter().map(|it| it.last_offset);
        let last_abort = aborts.filter(|offset| lost.contains(offset)).max();
        let free_start = last_abort.map_or(lost.start, |offset| offset + 1).max(self.saved_end);
        let mut unknown = Vec::new();
        let mut committed = Vec::new();
        let mut start = lost.end;
        for transaction in open {
            let producer = (transaction.producer_id, transaction.producer_epoch);
            let markers = &self.remaining_markers;
            match self.history.outcome(&self.partition, markers, producer, lost.end) {
                OpenTxnOutcome::Continues => {}
                OpenTxnOutcome::Committed if start > free_start => {
                    start -= 1;
                    committed.push(self.marker(transaction, TxnDecision::Commit, start));
                }
                OpenTxnOutcome::Committed | OpenTxnOutcome::Unknown => unknown.push(transaction),
            }
        }
        committed.reverse();
        self.state = self.state_after(&committed);
        self.fillers.extend(committed);
        (unknown, start)
    }

    fn marker(
        &self,
        transaction: OpenTransaction,
        decision: TxnDecision,
        offset: Offset,
    ) -> StoredBatch {
        transaction.marker(decision, self.timestamp).store_at(offset, self.epoch, None)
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
            RemoteSegmentBuilder::new(leadership, number, base, self.index_interval_bytes);
        for (start, piece) in &pieces.by_start {
            let mut removals = self.removals.values().flatten();
            let has_removal = removals.any(|it| it.start < piece.end() && *start < it.end);
            if let Piece::Segment(segment) = piece
                && !has_removal
            {
                self.roll(&mut builder);
                self.rebuilt.image.prefix.segments.push(*segment);
                base = segment.end;
                builder =
                    RemoteSegmentBuilder::new(leadership, number, base, self.index_interval_bytes);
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
