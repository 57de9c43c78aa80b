//! Checks an idle store: its files contain the logs, and everything that it reports is consistent
//! with the files.

use verdict_core::store::Cleanable;
use verdict_core::types::PartitionId;

use super::bench::Bench;
use super::book::Log;
use super::thrift::Thrift;
use super::work::UNIT;
use crate::world::exams::desk::{holds, same};
use crate::world::exams::files::{self, ABORTED_BYTES, Batch, Segment};
use crate::world::exams::{Graded, Wrong};

impl Bench<'_> {
    /// Runs the store until it is idle, then checks all logs.
    pub(super) fn inspect(&mut self) -> Graded {
        self.life.fails_in = None;
        self.rest()?;
        if !self.life.faults.is_empty() {
            self.restart(true)?;
            self.rest()?;
        }
        let logs = self.book.persisted.clone();
        for (id, log) in &logs {
            self.inspect_log(*id, log)
                .map_err(|Wrong(what)| Wrong(format!("idle log {}: {what}", log.topic)))?;
        }
        if !self.has_lost {
            same("number of log directories", self.disk.folders().count(), logs.len())?;
        }
        self.life.thrift = Thrift::watched();
        Ok(())
    }

    fn inspect_log(&mut self, id: PartitionId, log: &Log) -> Graded {
        same("log start and end offset", self.store.log_range(id), Some((log.start, log.end())))?;
        let mut folder = self.disk.folder(&log.folder());
        if self.life.has_failed {
            // Files left by a failed turn or deletion are only removed at the next start.
            return (0..3).try_for_each(|_| self.read_any());
        }
        // Segments whose deletion was deferred are deleted by the next retention check.
        if let Some(start) = self.store.retained_from(id, 0, -1, -1, log.end()) {
            same("log start offset with unlimited retention", start, log.start)?;
            self.move_start(id, start);
            self.end_turn()?;
            self.rest()?;
            let before = core::mem::replace(&mut folder, self.disk.folder(&log.folder()));
            holds(
                "retention must only report a start offset if there are files to delete",
                before != folder,
            )?;
        }
        let all = files::in_order(&folder, self.config.index_interval_bytes)?;
        let batches = || all.iter().flat_map(|segment| &segment.batches);
        self.follow((id, log), log.start, batches().filter(|batch| batch.end() > log.start))?;
        same(
            "end offset of the segment files",
            batches().next_back().map_or(log.start, Batch::end),
            log.end(),
        )?;
        holds(
            "segments below the log start offset must be deleted",
            all.get(1).is_none_or(|second| second.base > log.start),
        )?;
        for segment in &all {
            let fits = segment.size() <= self.segment_bytes.into() || segment.batches.len() == 1;
            holds("a segment must not exceed the segment size", fits || self.has_lost)?;
            let markers = segment.batches.iter().filter(|batch| batch.header.is_control());
            let aborted = folder.bytes(&files::name(segment.base, "txnindex")).len();
            same("size of the transaction index", aborted, markers.count() * ABORTED_BYTES)?;
        }
        self.knows(id, log.start, &all)?;
        for _ in 0..4 {
            self.read_exactly(id, log, &all)?;
            self.retains(id, log, &all)?;
            self.finds_dirt(id, log, &all)?;
        }
        self.read_twice(id, log, &all)
    }

    /// Checks that the store's sizes and timestamps match the segments.
    pub(crate) fn knows(&mut self, id: PartitionId, start: i64, all: &[Segment]) -> Graded {
        same("log size in bytes", self.store.log_bytes(id), all.iter().map(Segment::size).sum())?;
        let newest = all.iter().filter_map(Segment::newest).rev().max_by_key(|(ms, _)| *ms);
        same("largest timestamp and its offset", self.store.max_timestamp(id), newest)?;
        for ms in 0..newest.map_or(1, |(ms, _)| ms + 2) {
            let right = all.iter().find_map(|segment| {
                let batch = segment.batches.iter().find(|it| it.header.max_timestamp >= ms)?;
                Some(segment.base.max(start)..=(batch.end() - 1).max(start))
            });
            match (self.store.offset_for_timestamp(id, ms), right) {
                (Some(told), Some(right)) if right.contains(&told) => {}
                (None, None) => {}
                (told, right) => {
                    return Err(Wrong(format!(
                        "offset for timestamp {ms}: expected {right:?}, got {told:?}"
                    )));
                }
            }
        }
        Ok(())
    }

    /// Checks that retention selects the oldest segments that exceed the time or size limit. The
    /// active segment is excluded, because including it would roll it.
    fn retains(&mut self, id: PartitionId, log: &Log, all: &[Segment]) -> Graded {
        let Some(bound) = self.one_of(&bases(all)) else { return Ok(()) };
        let now_ms = log.batches.len() as i64;
        let mut left: u64 = all.iter().map(Segment::size).sum();
        let (ms, bytes) = match self.pick(2) {
            0 => (i64::from(self.pick(now_ms as u32 + 1)), -1),
            _ => (-1, i64::from(self.pick(left as u32 / UNIT + 1) * UNIT)),
        };
        let gone = all.windows(2).take_while(|pair| {
            left -= pair[0].size();
            let is_old = ms >= 0 && pair[0].newest().is_some_and(|(at_ms, _)| now_ms - at_ms > ms);
            pair[1].base <= bound && (is_old || (0..=left as i64).contains(&bytes))
        });
        let right = gone.last().map(|pair| pair[1].base);
        let told = self.store.retained_from(id, now_ms, ms, bytes, bound);
        same(
            "retention time, retention size and new log start offset",
            (ms, bytes, told),
            (ms, bytes, right),
        )
    }

    /// Checks that the cleanable segments are the closed ones that are below the last stable offset
    /// and old enough.
    fn finds_dirt(&mut self, id: PartitionId, log: &Log, all: &[Segment]) -> Graded {
        let Some(bound) = self.one_of(&bases(all)) else { return Ok(()) };
        let old_ms = i64::from(self.pick(2 * log.batches.len() as u32 + 1));
        let may = |pair: &&[Segment]| {
            pair[1].base <= bound && pair[0].newest().is_none_or(|(ms, _)| ms <= old_ms)
        };
        let count = all.windows(2).take_while(may).count();
        let Some(told) = self.store.cleanable(id, bound, old_ms) else {
            return same("number of cleanable segments", 0, count);
        };
        holds("a cleanable range must contain at least one eligible segment", count > 0)?;
        let (end, cleaned) = (all[count].base, self.cleaned.get(&id).copied().unwrap_or_default());
        let [least, most] = [cleaned.surely, cleaned.maybe].map(|to| to.max(log.start).min(end));
        let first_dirty = told.first_dirty.clamp(least, most);
        let clean = all[1..=count].partition_point(|next| next.base <= first_dirty);
        let (clean, dirty) = all[..count].split_at(clean);
        let right = Cleanable {
            start: all[0].base,
            holes_end: told.holes_end.clamp(cleaned.surely, cleaned.maybe),
            first_dirty,
            end,
            clean_bytes: clean.iter().map(Segment::size).sum(),
            dirty_bytes: dirty.iter().map(Segment::size).sum(),
            dirty_since_ms: dirty.first().map_or(-1, |first| first.batches[0].header.max_timestamp),
        };
        same("cleanable range", told, right)
    }
}

fn bases(all: &[Segment]) -> Vec<i64> {
    all.iter().map(|segment| segment.base).collect()
}
