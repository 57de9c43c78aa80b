//! One log in memory: its segments, the batches not yet in them, and the recent ones.
//!
//! Everything here is persisted: a batch arrives when its turn's journal write was done.

pub(crate) mod block;
pub(crate) mod boundaries;
pub(crate) mod cache;
pub(crate) mod elsewhere;
pub(crate) mod logs;
pub(crate) mod segment;
pub(crate) mod sync_set;

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::file::Elsewhere;
use crate::partition::AbortedTxn;
use crate::store::files;
use crate::store::files::checkpoint::{LogImage, SegmentImage, SnapshotImage};
use crate::store::log::block::Block;
use crate::store::log::boundaries::Gap;
use crate::store::log::elsewhere::Away;
use crate::store::log::segment::{Limits, Segment};
use crate::types::{Offset, PartitionId, TopicPartition};

/// How far a log's folder has come into being.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Folder {
    /// To be created before the first write.
    Absent,
    /// It exists; its `partition.metadata` is to be written.
    Bare,
    /// Complete; whether `partition.metadata` is durable.
    Present { durable: bool },
}

/// A log's folder.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct LogFolder {
    pub(crate) name: String,
    pub(crate) state: Folder,
}

/// Where in a log's files bytes lie.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Location {
    /// The segment's base offset.
    pub(crate) segment: Offset,
    /// Bytes before them in the segment.
    pub(crate) position: u64,
}

/// A batch in memory.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Cached {
    pub(crate) block: Block,
    pub(crate) segment: Offset,
    pub(crate) position: u64,
}

impl Cached {
    /// Where it begins.
    pub(crate) const fn start(&self) -> Gap {
        Gap { offset: self.block.header.base_offset, position: self.position }
    }

    /// Where it ends.
    pub(crate) fn end(&self) -> Gap {
        let position = self.position.saturating_add(self.block.size());
        Gap { offset: self.block.end(), position }
    }
}

/// The newest batches, and how far they are on their way into the segment files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Recent {
    /// A gapless end of the log.
    pub(crate) batches: VecDeque<Cached>,
    /// How many of the last of them are not in the segment files yet.
    pub(crate) unwritten: usize,
    /// Bytes of those.
    pub(crate) unwritten_bytes: u64,
    /// How many of those are being written.
    pub(crate) in_flight: usize,
    /// Whether a write, or a step of creating the folder, is in flight.
    pub(crate) busy: bool,
    /// Whether the log is in line for writing.
    pub(crate) queued: bool,
}

/// What the last durable checkpoint says of a log, and what else is known to be on disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Durable {
    /// The snapshot that the checkpoint speaks of.
    pub(crate) snapshot: Option<SnapshotImage>,
    /// Offsets of the snapshot files there are, ascending.
    pub(crate) snapshots: Vec<Offset>,
    /// What [`files::LOG_START`] says; 0 without one.
    pub(crate) log_start: Offset,
    pub(crate) leader_epochs: Vec<(i32, Offset)>,
    /// What the checkpoint file says of the log, as it was described last; empty when it never was.
    pub(crate) entry: Bytes,
    /// The checkpoint ends here, and the segment it ends in begins at `base`; `None` when there is
    /// none.
    pub(crate) end: Offset,
    pub(crate) base: Option<Offset>,
    /// The segment whose name is durable because a batch went there before its turn was journaled.
    pub(crate) named_base: Option<Offset>,
    /// Where the last batch ends that the journal only refers to.
    pub(crate) referred_to: Offset,
}

/// What log cleaning has done to a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Cleaned {
    /// Everything below was cleaned.
    pub(crate) end: Offset,
    /// Cleanings may have left holes below; there are none from here on. At or above
    /// [`Cleaned::end`].
    pub(crate) holes_end: Offset,
    /// How often the log's files were replaced: a read that began before is to begin again.
    pub(crate) replaced: u32,
    /// A batch was found that cannot be read; the log is left alone in this life.
    pub(crate) impossible: bool,
}

/// A log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Log {
    pub(crate) id: PartitionId,
    /// No other log of this life has it, also none of the same id.
    pub(crate) number: u64,
    pub(crate) topic: TopicPartition,
    pub(crate) folder: LogFolder,
    pub(crate) limits: Limits,
    pub(crate) log_start: Offset,
    pub(crate) log_end: Offset,
    /// Ascending, never empty; the last is the one appended to.
    pub(crate) segments: Vec<Segment>,
    /// What it has outside its folder.
    pub(crate) away: Option<Box<Away>>,
    pub(crate) recent: Recent,
    pub(crate) durable: Durable,
    pub(crate) cleaned: Cleaned,
    /// Its bytes on disk are damaged: nothing of it is served.
    pub(crate) offline: bool,
}

impl Log {
    /// An empty log without files.
    pub(crate) fn new(id: PartitionId, topic: TopicPartition, segment_bytes: u32) -> Self {
        Self {
            id,
            number: 0,
            folder: LogFolder { name: files::folder(&topic), state: Folder::Absent },
            topic,
            limits: Limits { segment_bytes, segment_ms: i64::MAX, roll_next: false },
            log_start: 0,
            log_end: 0,
            segments: alloc::vec![Segment::new(0)],
            away: None,
            recent: Recent::default(),
            durable: Durable::default(),
            cleaned: Cleaned::default(),
            offline: false,
        }
    }

    /// Adds a persisted batch at the end. Says whether a segment was rolled.
    pub(crate) fn append(&mut self, block: Block, interval: u32) -> bool {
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

    /// Adds a persisted batch that is in its segment already. Says whether a segment was rolled.
    pub(crate) fn append_referred(&mut self, block: Block, at: Location, interval: u32) -> bool {
        let size = block.size();
        let new = (self.active().base != at.segment).then(|| {
            self.limits.roll_next = false;
            Segment::new(at.segment)
        });
        let rolls = new.is_some();
        let is_at = self.add(block, new, interval);
        assert!(
            is_at == at && self.recent.unwritten == 0,
            "a batch in its segment follows what its log has in files: {at:?}"
        );
        self.durable.referred_to = self.log_end;
        let segment = self.active_mut();
        segment.written = segment.written.saturating_add(size);
        rolls
    }

    /// Adds a batch at the end, to the new segment if there is one; where it is then.
    fn add(&mut self, block: Block, new: Option<Segment>, interval: u32) -> Location {
        if let Some(new) = new {
            self.active_mut().index_time();
            self.segments.push(new);
        }
        self.log_end = block.end();
        let active = self.active_mut();
        let position = active.add(&block.header, block.size(), interval);
        let segment = active.base;
        self.recent.batches.push_back(Cached { block, segment, position });
        Location { segment, position }
    }

    /// Keeps where the newest batch begins, if no start is near ([`crate::store::log::boundaries`]).
    pub(crate) fn keep_boundary(&mut self, apart: u64) {
        if let Some(newest) = self.recent.batches.back() {
            let start = newest.start();
            self.active_mut().boundaries.appended(start, apart);
        }
    }

    /// Whether the journal only refers to batches since the last durable checkpoint: then it does so
    /// to all that follow.
    pub(crate) const fn is_referred(&self) -> bool {
        self.durable.referred_to > self.durable.end
    }

    /// Moves the log's start and returns the segments that lie wholly below it. When nothing is
    /// left, the last one is closed, so that it can go too.
    pub(crate) fn move_start(&mut self, offset: Offset) -> Vec<Segment> {
        self.log_start = self.log_start.max(offset.min(self.log_end));
        let start = self.log_start;
        if let Some(away) = &mut self.away {
            away.forget_below(start);
        }
        if let Some(new) = self.active().closed_at(start, self.log_end) {
            self.active_mut().index_time();
            self.segments.push(new);
        }
        let mut below = self.segments.windows(2).take_while(|pair| pair[1].base <= start).count();
        // What is not written yet stays until it is, so that writes keep their order.
        if let Some(unwritten) = self.first_unwritten().map(|batch| batch.segment) {
            below = below.min(self.segments.partition_point(|segment| segment.base < unwritten));
        }
        // What the journal only refers to stays until a checkpoint has it: a
        // start has to learn of its producers.
        if self.is_referred() {
            let known = self.segments.partition_point(|segment| segment.base <= self.durable.end);
            below = below.min(known.saturating_sub(1));
        }
        // What a cleaning is putting in its place stays until it is there.
        let aside = self.segments.iter().position(|segment| segment.cleaned);
        if aside.is_some_and(|aside| aside < below) {
            below = 0;
        }
        self.segments.drain(..below).collect()
    }

    /// Where the log may begin when its oldest segments go: those whose youngest record is older
    /// than `retention_ms` at `now_ms`, and those beyond `retention_bytes` from the end. None at or
    /// above `high_watermark` goes. `None` when nothing is to be done.
    pub(crate) fn retained_from(
        &mut self,
        now_ms: i64,
        retention_ms: i64,
        retention_bytes: i64,
        high_watermark: Offset,
    ) -> Option<Offset> {
        let ends = self.segments.iter().skip(1).map(|segment| segment.base);
        let here = ends.chain([self.log_end]).zip(&self.segments);
        let first = self.segments[0].base;
        let elsewhere = self.elsewhere().take_while(|file| file.base.max(self.log_start) < first);
        // The end, the bytes and the largest timestamp of each.
        let all: Vec<(Offset, u64, i64)> = elsewhere
            .map(|file| (file.end.min(first), file.bytes, file.max_timestamp))
            .chain(here.map(|(end, segment)| (end, segment.size, segment.max_timestamp)))
            .collect();
        let mut excess = u64::try_from(retention_bytes).ok().map(|keep| {
            // A file that reaches into the segments does not count: too much would go for it.
            let before = self.elsewhere().take_while(|file| file.end <= first);
            let sizes = self.segments.iter().map(|segment| segment.size);
            sizes.chain(before.map(|file| file.bytes)).sum::<u64>().saturating_sub(keep)
        });
        let mut gone = 0_usize;
        for (at, &(end, size, max_timestamp)) in all.iter().enumerate() {
            // A closed segment without batches has no age. It goes with a neighbour, and keeps none.
            if size == 0 && at + 1 < all.len() && end <= high_watermark {
                gone += usize::from(gone > 0);
                continue;
            }
            let expired = retention_ms >= 0
                && max_timestamp >= 0
                && now_ms.saturating_sub(max_timestamp) > retention_ms;
            let too_much = excess.is_some_and(|excess| excess > 0 && excess >= size);
            if size == 0 || end > high_watermark || !(expired || too_much) {
                break;
            }
            excess = excess.map(|excess| excess.saturating_sub(size));
            gone = at + 1;
        }
        // Below the start already, and kept so far because the log was written there.
        let left_over = self.segments.get(1).is_some_and(|next| next.base <= self.log_start);
        let Some(last) = gone.checked_sub(1) else {
            return left_over.then_some(self.log_start);
        };
        self.limits.roll_next |= gone == all.len();
        let start = all[last].0.max(self.log_start);
        (start > self.log_start || left_over).then_some(start)
    }

    /// Its files that are elsewhere, ascending.
    pub(crate) fn elsewhere(&self) -> impl DoubleEndedIterator<Item = &Elsewhere> {
        self.away.iter().flat_map(|away| &away.files)
    }

    /// Whether readers find an offset there, and not in a segment.
    pub(crate) fn is_elsewhere(&self, offset: Offset) -> bool {
        self.away.as_ref().is_some_and(|away| offset < away.holes_end.max(self.segments[0].base))
    }

    /// Adds an entry to the transaction index of the segment that holds its marker.
    pub(crate) fn record_aborted(&mut self, aborted: &AbortedTxn) -> bool {
        self.segment_of(aborted.last_offset)
            .is_some_and(|at| self.segments[at].add_aborted(aborted))
    }

    /// Index of the segment whose range holds `offset`.
    pub(crate) fn segment_of(&self, offset: Offset) -> Option<usize> {
        self.segments.partition_point(|segment| segment.base <= offset).checked_sub(1)
    }

    /// Index of the segment that begins at `base`.
    pub(crate) fn index_of(&self, base: Offset) -> Option<usize> {
        self.segments.binary_search_by_key(&base, |segment| segment.base).ok()
    }

    /// Where a segment ends, by its index.
    pub(crate) fn end_of(&self, at: usize) -> Option<Gap> {
        let offset = self.segments.get(at + 1).map_or(self.log_end, |next| next.base);
        Some(Gap { offset, position: self.segments.get(at)?.size })
    }

    /// The first batch that is not in the files yet.
    pub(crate) fn first_unwritten(&self) -> Option<&Cached> {
        self.recent.batches.get(self.recent.batches.len() - self.recent.unwritten)
    }

    /// Everything below this offset is in the files.
    pub(crate) fn written_end(&self) -> Offset {
        self.first_unwritten().map_or(self.log_end, |batch| batch.block.header.base_offset)
    }

    /// Index in the cache of the first batch that ends after `offset`, when memory covers it.
    pub(crate) fn cached_from(&self, offset: Offset) -> Option<usize> {
        if self.recent.batches.front()?.block.header.base_offset > offset {
            return None;
        }
        Some(self.recent.batches.partition_point(|batch| batch.block.end() <= offset))
    }

    /// What a checkpoint says of this log as it is now.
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
        self.segments.last().expect("a log always has a segment to append to")
    }

    fn active_mut(&mut self) -> &mut Segment {
        self.segments.last_mut().expect("a log always has a segment to append to")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::testing::batch_at;
    use crate::types::TopicId;

    /// Segments of one batch of two records each, written, with these timestamps in ms.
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
    fn segments_go_that_lie_wholly_below_the_start() {
        for (start, gone, left) in [
            (0, &[][..], &[0, 2, 4][..]),
            (1, &[], &[0, 2, 4]),
            (2, &[0], &[2, 4]),
            (3, &[0], &[2, 4]),
            (6, &[0, 2, 4], &[6]),
            (9, &[0, 2, 4], &[6]),
        ] {
            let mut log = log_of(&[1, 2, 3]);
            let below = log.move_start(start);
            assert_eq!((bases(&below), log.log_start), (gone.to_vec(), start.min(6)));
            assert_eq!(bases(&log.segments), left);
            assert!(log.move_start(start).is_empty());
            assert_eq!(bases(&log.segments), left, "an empty segment is not closed");
        }
    }

    #[test]
    fn what_is_not_written_yet_and_what_a_cleaning_replaces_stays() {
        let mut log = log_of(&[1, 2, 3]);
        log.recent.unwritten = 2;
        assert_eq!(bases(&log.move_start(6)), [0]);
        for (start, gone) in [(2, &[0][..]), (4, &[]), (6, &[])] {
            let mut log = log_of(&[1, 2, 3]);
            log.segments[1].cleaned = true;
            assert_eq!(bases(&log.move_start(start)), gone, "{start}");
        }
    }

    #[test]
    fn a_segment_is_closed_when_that_is_wanted_and_something_is_in_it() {
        let mut log = log_of(&[]);
        log.limits.segment_bytes = 1 << 20;
        log.limits.roll_next = true;
        let next = |log: &mut Log| log.append(batch_at(log.log_end, 2, b"", 1), 100);
        assert!(!next(&mut log), "it was empty");
        assert!(next(&mut log));
        assert!(!next(&mut log), "once");
        assert_eq!(bases(&log.segments), [0, 2]);
    }

    #[test]
    fn retention_names_the_end_of_the_last_segment_that_goes() {
        let size = log_of(&[1]).segments[0].size.cast_signed();
        // Now, how long, how many bytes, the high watermark; where the log may begin.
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
    fn retention_leaves_what_has_no_timestamp_and_takes_what_a_deletion_left_over() {
        let mut log = log_of(&[-1, 2_000]);
        assert_eq!(log.retained_from(i64::MAX, 0, -1, 4), None);
        assert_eq!(log_of(&[]).retained_from(i64::MAX, 0, 0, 0), None, "there is nothing");
        log.log_start = 2;
        assert_eq!(log.retained_from(0, -1, -1, 4), Some(2));
        log.log_start = 3;
        assert_eq!(log.retained_from(0, -1, -1, 4), Some(3));
        let mut log = log_of(&[1_000, 2_000]);
        log.log_start = 1;
        assert_eq!(log.retained_from(i64::MAX, -1, -1, 4), None, "it has records still");
        assert_eq!(log.retained_from(1_001, 0, -1, 4), Some(2));
    }

    #[test]
    fn an_empty_segment_does_not_keep_those_behind_it_from_retention() {
        for (empty, base) in [(0, 0), (1, 2)] {
            let mut log = log_of(&[10, 20, 30, 1_000]);
            log.segments[empty] = Segment::new(base);
            assert_eq!(log.retained_from(1_000, 5_000, -1, 8), None);
            assert_eq!(log.retained_from(1_000, 100, -1, 8), Some(6));
            assert_eq!(log.retained_from(1_000, -1, 0, 6), Some(6));
        }
    }
}
