//! The in-memory state of one log: its segments, its unwritten batches and its cached recent
//! batches.
//!
//! Everything here is persisted. A batch is added only after its turn's journal write has
//! completed.

pub mod block;
pub(crate) mod boundaries;
pub(crate) mod cache;
pub(crate) mod damaged;
pub(crate) mod epoch_check;
pub(crate) mod registry;
pub(crate) mod remote;
pub(crate) mod remote_index;
pub(crate) mod segment;
pub(crate) mod sync_set;
pub(crate) mod walk;

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::files;
use crate::files::checkpoint::{LogImage, SegmentImage, SnapshotImage};
use crate::io::RemoteFile;
use crate::log::block::LogBatch;
use crate::log::boundaries::BatchBoundary;
use crate::log::remote::RemoteSegments;
use crate::log::segment::{RollPolicy, Segment};
use crate::partition::AbortedTxn;
use crate::time::retention_time;
use crate::types::{Offset, PartitionId, TopicPartition};

/// The progress of creating a log's directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum LogDirState {
    /// The directory must be created before the first write.
    Absent,
    /// The directory exists, but `partition.metadata` is not written yet.
    Bare,
    /// The directory is complete. `durable` is whether `partition.metadata` has been synced.
    Present { durable: bool },
}

/// A log's directory.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct PartitionDir {
    pub(crate) name: String,
    pub(crate) state: LogDirState,
}

/// A byte position in a log's segment files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SegmentLocation {
    /// The segment's base offset.
    pub segment: Offset,
    /// The byte position in the segment.
    pub position: u64,
}

/// A cached batch and its location.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct CachedBatch {
    pub(crate) block: LogBatch,
    pub(crate) segment: Offset,
    pub(crate) position: u64,
}

impl CachedBatch {
    /// Returns the boundary at the start of the batch.
    pub(crate) const fn start(&self) -> BatchBoundary {
        BatchBoundary { offset: self.block.header.base_offset, position: self.position }
    }

    /// Returns the boundary at the end of the batch.
    pub(crate) fn end(&self) -> BatchBoundary {
        let position = self.position.saturating_add(self.block.size());
        BatchBoundary { offset: self.block.end(), position }
    }
}

/// The most recent batches, and the progress of writing them to the segment files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct RecentBatches {
    /// A contiguous suffix of the log.
    pub(crate) batches: VecDeque<CachedBatch>,
    /// Number of trailing batches that are not in the segment files yet.
    pub(crate) unwritten: usize,
    /// Total size of the unwritten batches.
    pub(crate) unwritten_bytes: u64,
    /// Number of unwritten batches in the in-flight write.
    pub(crate) in_flight: usize,
    /// Whether a write, or a step of creating the directory, is in flight.
    pub(crate) busy: bool,
    /// Whether the log is in the write queue.
    pub(crate) queued: bool,
}

/// A log's state in the last durable checkpoint, and what else is known to be on disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct DurableLogState {
    /// The snapshot that the checkpoint references.
    pub(crate) snapshot: Option<SnapshotImage>,
    /// The offset up to which that snapshot has been extended.
    pub(crate) snapshot_end: Offset,
    /// The bytes that this process has appended to it.
    pub(crate) snapshot_changes_bytes: u32,
    /// How often the log's snapshot has been declared outdated, and (next field) that number when the
    /// snapshot was taken.
    pub(crate) wanted_snapshot_version: u32,
    pub(crate) snapshot_version: u32,
    /// Offsets of the existing snapshot files, in ascending order.
    pub(crate) snapshots: Vec<Offset>,
    /// The offset in [`files::LOG_START`], or 0 if there is no such file.
    pub(crate) log_start: Offset,
    pub(crate) leader_epochs: Vec<(i32, Offset)>,
    /// The log's encoded checkpoint entry as last captured. Empty if it was never captured.
    pub(crate) entry: Bytes,
    /// The log end offset in the checkpoint. `base` is the base offset of the checkpoint's last
    /// segment, or `None` if no checkpoint includes the log.
    pub(crate) end: Offset,
    pub(crate) base: Option<Offset>,
    /// End offset of the last batch for which the journal has only a reference.
    pub(crate) direct_write_end: Offset,
    /// The segment that recovery truncated. The removed bytes must not reappear after a power loss.
    pub(crate) truncated: Option<Offset>,
}

/// A log's cleaning state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct LogCleaningState {
    /// The offset below which the log has been cleaned.
    pub(crate) end: Offset,
    /// Upper bound of the offset gaps left by cleaning. At least [`LogCleaningState::end`].
    pub(crate) holes_end: Offset,
    /// Incremented whenever the log's files are replaced. A read that began earlier must restart.
    pub(crate) replaced: u32,
    /// The consecutive runs that found an unreadable batch which no inspection has confirmed.
    pub(crate) failed_runs: u8,
}

/// The in-memory state of a log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Log {
    pub(crate) id: PartitionId,
    /// Unique among all logs since startup, including recreated logs with the same id.
    pub(crate) number: u64,
    pub(crate) topic: TopicPartition,
    pub(crate) dir: PartitionDir,
    pub(crate) limits: RollPolicy,
    pub(crate) log_start: Offset,
    pub(crate) log_end: Offset,
    /// In ascending order and never empty. The last is the active segment.
    pub(crate) segments: Vec<Segment>,
    /// If the first batch of the active segment has no timestamp: the segment's base offset, and
    /// the time in ms at which a retention check first saw it. As in Kafka, this is not persisted.
    pub(crate) active_since: Option<(Offset, i64)>,
    /// The log's remote files, if any.
    pub(crate) remote: Option<Box<RemoteSegments>>,
    pub(crate) recent: RecentBatches,
    pub(crate) durable: DurableLogState,
    pub(crate) cleaned: LogCleaningState,
    /// The log is corrupt on disk and is not served.
    pub(crate) offline: bool,
    /// Set only while the registry lists the log as dirty, so that an append need not search there.
    pub(crate) is_marked_dirty: bool,
    /// The parts of its segments that are known to be unreadable.
    pub(crate) damaged: Vec<damaged::KnownDamage>,
}

impl Log {
    /// Creates an empty log without files.
    pub(crate) fn new(id: PartitionId, topic: TopicPartition, segment_bytes: u32) -> Self {
        Self {
            id,
            number: 0,
            dir: PartitionDir { name: files::dir_name(&topic), state: LogDirState::Absent },
            topic,
            limits: RollPolicy { segment_bytes, segment_ms: i64::MAX, roll_next: false },
            log_start: 0,
            log_end: 0,
            segments: alloc::vec![Segment::new(0)],
            active_since: None,
            remote: None,
            recent: RecentBatches::default(),
            durable: DurableLogState::default(),
            cleaned: LogCleaningState::default(),
            offline: false,
            is_marked_dirty: false,
            damaged: Vec::new(),
        }
    }

    /// Appends a persisted batch. Returns whether a segment was rolled.
    pub(crate) fn append(&mut self, block: LogBatch, interval: u32) -> bool {
        let size = block.size();
        let mut limits = self.limits;
        let new = limits.roll(self.active(), &block.header, size);
        self.limits = limits;
        let rolls = new.is_some();
        self.add(block, new, interval);
        self.recent.unwritten += 1;
        self.recent.unwritten_bytes = self.recent.unwritten_bytes.saturating_add(size);
        rolls
    }

    /// Appends a persisted batch that was written directly to its segment. Returns whether a
    /// segment was rolled.
    pub(crate) fn append_direct(
        &mut self,
        block: LogBatch,
        at: SegmentLocation,
        interval: u32,
    ) -> bool {
        let size = block.size();
        let new = (self.active().base != at.segment).then(|| {
            self.limits.roll_next = false;
            Segment::new(at.segment)
        });
        let rolls = new.is_some();
        let is_at = self.add(block, new, interval);
        assert!(
            is_at == at && self.recent.unwritten == 0,
            "a directly written batch must immediately follow the log's written data: {at:?}"
        );
        self.durable.direct_write_end = self.log_end;
        let segment = self.active_mut();
        segment.written = segment.written.saturating_add(size);
        rolls
    }

    /// Appends a batch, rolling to `new` first if it is set. Returns the batch's location.
    fn add(&mut self, block: LogBatch, new: Option<Segment>, interval: u32) -> SegmentLocation {
        if let Some(new) = new {
            self.active_mut().index_time();
            self.segments.push(new);
        }
        self.log_end = block.end();
        let active = self.active_mut();
        let position = active.add(&block.header, block.size(), interval);
        let segment = active.base;
        self.recent.batches.push_back(CachedBatch { block, segment, position });
        SegmentLocation { segment, position }
    }

    /// Records the start of the latest batch as a boundary, unless another is nearby
    /// ([`crate::log::boundaries`]).
    pub(crate) fn record_boundary(&mut self, spacing: u64) {
        if let Some(newest) = self.recent.batches.back() {
            let start = newest.start();
            self.active_mut().boundaries.appended(start, spacing);
        }
    }

    /// Returns whether the log has had direct writes since the last durable checkpoint. If so, all
    /// later batches are written directly too.
    pub(crate) const fn has_direct_writes(&self) -> bool {
        self.durable.direct_write_end > self.durable.end
    }

    /// Advances the log start offset, then removes and returns the segments entirely below it. If
    /// no records remain, the active segment is rolled so that it can be deleted too.
    pub(crate) fn move_start(&mut self, offset: Offset) -> Vec<Segment> {
        self.log_start = self.log_start.max(offset.min(self.log_end));
        let start = self.log_start;
        if let Some(remote) = &mut self.remote {
            remote.forget_below(start);
        }
        if let Some(new) = self.active().closed_at(start, self.log_end) {
            self.active_mut().index_time();
            self.segments.push(new);
        }
        let mut below = self.segments.windows(2).take_while(|pair| pair[1].base <= start).count();
        // Keep segments with unwritten batches, so that writes stay in order.
        if let Some(unwritten) = self.first_unwritten().map(|batch| batch.segment) {
            below = below.min(self.segments.partition_point(|segment| segment.base < unwritten));
        }
        // Keep directly written batches until a checkpoint covers them. Recovery needs them to
        // rebuild the producer state.
        if self.has_direct_writes() {
            let known = self.segments.partition_point(|segment| segment.base <= self.durable.end);
            below = below.min(known.saturating_sub(1));
        }
        // Keep cleaned segments until they have been renamed into place.
        let aside = self.segments.iter().position(|segment| segment.cleaned);
        if aside.is_some_and(|aside| aside < below) {
            below = 0;
        }
        self.segments.drain(..below).collect()
    }

    /// Treats the unwritten batches of the segments below the log start offset as written. Returns
    /// whether there were any.
    pub(crate) fn discard_unwritten_below_start(&mut self) -> bool {
        let first = self.segments[self.segment_of(self.log_start).unwrap_or(0)].base;
        let before = self.recent.unwritten;
        while let Some(batch) =
            self.first_unwritten().filter(|it| it.segment < first && !self.recent.busy)
        {
            self.recent.unwritten_bytes -= batch.block.size();
            self.recent.unwritten -= 1;
        }
        self.recent.unwritten < before
    }

    /// Applies the broker's clock to the segments whose records have no timestamps: sets their
    /// modification times, and rolls the active segment after `segment.ms`. Returns whether the log
    /// needs a checkpoint.
    pub(crate) fn age_segments_without_timestamps(&mut self, now_ms: i64) -> bool {
        let &Segment { base, size, first_timestamp, .. } = self.active();
        if size > 0 && first_timestamp < 0 {
            let known = self.active_since.filter(|(of, _)| *of == base);
            let (_, since_ms) = *self.active_since.insert(known.unwrap_or((base, now_ms)));
            self.limits.roll_next |= now_ms.saturating_sub(since_ms) > self.limits.segment_ms;
        }
        // Only files that an earlier release or a repair wrote lack a time.
        for file in self.remote.iter_mut().flat_map(|remote| &mut remote.files) {
            file.modified_ms.get_or_insert(now_ms);
        }
        let mut changed = false;
        for segment in &mut self.segments {
            if segment.size > 0 && segment.retention_time().is_none() {
                (segment.modified_ms, changed) = (Some(now_ms), true);
            }
        }
        changed
    }

    /// Returns the new log start offset under the retention limits, or `None` if there is nothing
    /// to delete. The oldest segments are deleted if their [`retention_time`] is more than
    /// `retention_ms` before `now_ms`, or if they are more than `retention_bytes` from the end.
    /// Records at or above `high_watermark` are never deleted.
    pub(crate) fn retained_from(
        &mut self,
        now_ms: i64,
        retention_ms: i64,
        retention_bytes: i64,
        high_watermark: Offset,
    ) -> Option<Offset> {
        let ends = self.segments.iter().skip(1).map(|segment| segment.base);
        let local = ends.chain([self.log_end]).zip(&self.segments);
        let first = self.segments[0].base;
        let remote_files =
            self.remote_files().take_while(|file| file.base.max(self.log_start) < first);
        // End offset, size and retention time of each remote file and segment.
        let all: Vec<(Offset, u64, Option<i64>)> = remote_files
            .map(|file| {
                let time_ms = retention_time(file.max_timestamp, file.modified_ms);
                (file.end.min(first), file.bytes, time_ms)
            })
            .chain(local.map(|(end, segment)| (end, segment.size, segment.retention_time())))
            .collect();
        let mut excess = u64::try_from(retention_bytes).ok().map(|keep| {
            // Do not count a remote file that overlaps the local segments, or too much would be
            // deleted.
            let before = self.remote_files().take_while(|file| file.end <= first);
            let sizes = self.segments.iter().map(|segment| segment.size);
            sizes.chain(before.map(|file| file.bytes)).sum::<u64>().saturating_sub(keep)
        });
        let mut deletable = 0_usize;
        for (at, &(end, size, time_ms)) in all.iter().enumerate() {
            // An empty closed segment has no age. It is deleted with a neighbour and never blocks
            // deletion.
            if size == 0 && at + 1 < all.len() && end <= high_watermark {
                deletable += usize::from(deletable > 0);
                continue;
            }
            let expired = retention_ms >= 0
                && time_ms.is_some_and(|time_ms| now_ms.saturating_sub(time_ms) > retention_ms);
            let over_size = excess.is_some_and(|excess| excess > 0 && excess >= size);
            if size == 0 || end > high_watermark || !(expired || over_size) {
                break;
            }
            excess = excess.map(|excess| excess.saturating_sub(size));
            deletable = at + 1;
        }
        // A segment is already below the log start offset, but was kept because of pending writes.
        let left_over = self.segments.get(1).is_some_and(|next| next.base <= self.log_start);
        let Some(last) = deletable.checked_sub(1) else {
            return left_over.then_some(self.log_start);
        };
        self.limits.roll_next |= deletable == all.len();
        let start = all[last].0.max(self.log_start);
        (start > self.log_start || left_over).then_some(start)
    }

    /// Returns the size of the local batches below an offset, rounded down to an index entry.
    pub(crate) fn local_bytes_below(&self, offset: Offset) -> u64 {
        let Some(at) = self.segment_of(offset) else { return 0 };
        let segment = &self.segments[at];
        let within =
            if offset >= self.log_end { segment.size } else { segment.position_for(offset) };
        within + self.segments[..at].iter().map(|segment| segment.size).sum::<u64>()
    }

    /// Returns the log's remote files in ascending order.
    pub(crate) fn remote_files(&self) -> impl DoubleEndedIterator<Item = &RemoteFile> {
        self.remote.iter().flat_map(|remote| &remote.files)
    }

    /// Returns whether an offset must be read from a remote file rather than a local segment.
    pub(crate) fn is_remote(&self, offset: Offset) -> bool {
        self.remote
            .as_ref()
            .is_some_and(|remote| offset < remote.holes_end.max(self.segments[0].base))
    }

    /// Adds an entry to the transaction index of the segment that holds its marker.
    pub(crate) fn record_aborted(&mut self, aborted: &AbortedTxn) -> bool {
        self.segment_of(aborted.last_offset)
            .is_some_and(|at| self.segments[at].add_aborted(aborted))
    }

    /// Returns the index of the segment whose range contains `offset`.
    pub(crate) fn segment_of(&self, offset: Offset) -> Option<usize> {
        self.segments.partition_point(|segment| segment.base <= offset).checked_sub(1)
    }

    /// Returns the index of the segment that begins at `base`.
    pub(crate) fn index_of(&self, base: Offset) -> Option<usize> {
        self.segments.binary_search_by_key(&base, |segment| segment.base).ok()
    }

    /// Returns the end of the segment with this index.
    pub(crate) fn end_of(&self, at: usize) -> Option<BatchBoundary> {
        let offset = self.segments.get(at + 1).map_or(self.log_end, |next| next.base);
        Some(BatchBoundary { offset, position: self.segments.get(at)?.size })
    }

    /// Returns the first batch that is not in the segment files yet.
    pub(crate) fn first_unwritten(&self) -> Option<&CachedBatch> {
        self.recent.batches.get(self.recent.batches.len() - self.recent.unwritten)
    }

    /// Returns the offset below which all batches are in the segment files.
    pub(crate) fn written_end(&self) -> Offset {
        self.first_unwritten().map_or(self.log_end, |batch| batch.block.header.base_offset)
    }

    /// Returns the cache index of the first batch that ends after `offset`, if the cache covers it.
    pub(crate) fn cached_from(&self, offset: Offset) -> Option<usize> {
        let batches = &self.recent.batches;
        // Most reads are of the newest batches, and each step of a binary search is a cache miss.
        for index in (batches.len().saturating_sub(4)..batches.len()).rev() {
            let batch = &batches[index].block;
            if batch.header.base_offset <= offset {
                return Some(index + usize::from(offset >= batch.end()));
            }
        }
        if batches.front()?.block.header.base_offset > offset {
            return None;
        }
        Some(batches.partition_point(|batch| batch.block.end() <= offset))
    }

    /// Builds the checkpoint entry for the log's current state.
    pub(crate) fn image(
        &self,
        snapshot: Option<SnapshotImage>,
        leader_epochs: Vec<(i32, Offset)>,
    ) -> LogImage {
        LogImage {
            id: self.id,
            topic: self.topic.topic.clone(),
            segment_bytes: self.limits.segment_bytes,
            log_start: self.log_start,
            log_end: self.log_end,
            offline: self.offline,
            snapshot,
            leader_epochs,
            segments: self
                .segments
                .iter()
                .map(|segment| SegmentImage {
                    base: segment.base,
                    size: segment.size,
                    max_timestamp: segment.max_timestamp,
                    max_timestamp_offset: segment.max_timestamp_offset,
                    modified_ms: segment.modified_ms,
                    index: segment.index.image(),
                    time: segment.time.image(),
                    txn: segment.txn.image(),
                    first_timestamp: segment.first_timestamp,
                    cleaned: segment.cleaned,
                })
                .collect(),
            clean_end: self.cleaned.end,
            cleaned_to: self.cleaned.holes_end,
        }
    }

    pub(crate) fn active(&self) -> &Segment {
        self.segments.last().expect("a log always has an active segment")
    }

    fn active_mut(&mut self) -> &mut Segment {
        self.segments.last_mut().expect("a log always has an active segment")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::batch_at;
    use crate::types::TopicId;

    /// Builds a log with one fully written segment per timestamp (ms), each holding one batch of
    /// two records.
    fn log_of(timestamps_ms: &[i64]) -> Log {
        let id = PartitionId { topic_id: TopicId(1), partition: 0 };
        let mut log = Log::new(id, TopicPartition::new("t", 0), 1);
        for ms in timestamps_ms {
            log.append(batch_at(log.log_end, 2, b"", *ms), 100);
        }
        (log.recent.unwritten, log.recent.unwritten_bytes) = (0, 0);
        log
    }

    fn bases(segments: &[Segment]) -> Vec<Offset> {
        segments.iter().map(|segment| segment.base).collect()
    }

    #[test]
    fn segments_entirely_below_log_start_offset_are_removed() {
        for (start, deletable, left) in [
            (0, &[][..], &[0, 2, 4][..]),
            (1, &[], &[0, 2, 4]),
            (2, &[0], &[2, 4]),
            (3, &[0], &[2, 4]),
            (6, &[0, 2, 4], &[6]),
            (9, &[0, 2, 4], &[6]),
        ] {
            let mut log = log_of(&[1, 2, 3]);
            let below = log.move_start(start);
            assert_eq!((bases(&below), log.log_start), (deletable.to_vec(), start.min(6)));
            assert_eq!(bases(&log.segments), left);
            assert!(log.move_start(start).is_empty());
            assert_eq!(bases(&log.segments), left, "an empty segment is not rolled");
        }
    }

    #[test]
    fn unwritten_and_not_yet_renamed_segments_are_not_removed() {
        let mut log = log_of(&[1, 2, 3]);
        log.recent.unwritten = 2;
        assert_eq!(bases(&log.move_start(6)), [0]);
        for (start, deletable) in [(2, &[0][..]), (4, &[]), (6, &[])] {
            let mut log = log_of(&[1, 2, 3]);
            log.segments[1].cleaned = true;
            assert_eq!(bases(&log.move_start(start)), deletable, "{start}");
        }
    }

    #[test]
    fn roll_next_rolls_only_a_non_empty_segment() {
        let mut log = log_of(&[]);
        log.limits.segment_bytes = 1 << 20;
        log.limits.roll_next = true;
        let next = |log: &mut Log| log.append(batch_at(log.log_end, 2, b"", 1), 100);
        assert!(!next(&mut log), "the active segment was empty");
        assert!(next(&mut log));
        assert!(!next(&mut log), "once");
        assert_eq!(bases(&log.segments), [0, 2]);
    }

    #[test]
    fn retention_returns_end_of_last_deletable_segment() {
        let size = log_of(&[1]).segments[0].size.cast_signed();
        // Current time, retention time, retention size, high watermark, expected log start offset.
        for (now_ms, retention_ms, retention_bytes, high_watermark, start) in [
            (9_000, -1, -1, 6, None),
            (1_500, 500, -1, 6, None),
            (1_501, 500, -1, 6, Some(2)),
            (2_501, 500, -1, 6, Some(4)),
            (9_000, 500, -1, 6, Some(6)),
            (9_000, 500, -1, 3, Some(2)),
            (9_000, 0, -1, 0, None),
            (0, -1, 3 * size, 6, None),
            (0, -1, 2 * size + 1, 6, None),
            (0, -1, 2 * size, 6, Some(2)),
            (0, -1, 2 * size - 1, 6, Some(2)),
            (0, -1, size, 6, Some(4)),
            (0, -1, 0, 6, Some(6)),
            (1_501, 500, size, 6, Some(4)),
        ] {
            let mut log = log_of(&[1_000, 2_000, 3_000]);
            let found = log.retained_from(now_ms, retention_ms, retention_bytes, high_watermark);
            let case = (now_ms, retention_ms, retention_bytes, high_watermark);
            assert_eq!(found, start, "{case:?}");
            assert_eq!(log.limits.roll_next, start == Some(6), "{case:?}");
        }
    }

    #[test]
    fn retention_skips_segments_of_unknown_age_and_deletes_leftover_segments() {
        let mut log = log_of(&[-1, 2_000]);
        assert_eq!(log.retained_from(i64::MAX, 0, -1, 4), None);
        assert_eq!(log_of(&[]).retained_from(i64::MAX, 0, 0, 0), None, "the log is empty");
        log.log_start = 2;
        assert_eq!(log.retained_from(0, -1, -1, 4), Some(2));
        log.log_start = 3;
        assert_eq!(log.retained_from(0, -1, -1, 4), Some(3));
        let mut log = log_of(&[1_000, 2_000]);
        log.log_start = 1;
        assert_eq!(
            log.retained_from(i64::MAX, -1, -1, 4),
            None,
            "the first segment still has records"
        );
        assert_eq!(log.retained_from(1_001, 0, -1, 4), Some(2));
    }

    #[test]
    fn empty_segment_does_not_block_retention_of_later_segments() {
        for (empty, base) in [(0, 0), (1, 2)] {
            let mut log = log_of(&[10, 20, 30, 1_000]);
            log.segments[empty] = Segment::new(base);
            assert_eq!(log.retained_from(1_000, 5_000, -1, 8), None);
            assert_eq!(log.retained_from(1_000, 100, -1, 8), Some(6));
            assert_eq!(log.retained_from(1_000, -1, 0, 6), Some(6));
        }
    }
}
