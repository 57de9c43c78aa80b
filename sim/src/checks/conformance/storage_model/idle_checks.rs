//! Checks an idle store: its files contain the logs, and everything that it reports is consistent
//! with the files.

use verdict_core::store::CleanableRange;
use verdict_core::types::PartitionId;

use super::harness::StoreHarness;
use super::io_audit::IoAudit;
use super::model::ModelLog;
use super::workload::UNIT;
use crate::checks::conformance::files::{ABORTED_BYTES, ParsedBatch, ParsedSegment};
use crate::checks::conformance::harness::{check_eq, check_that};
use crate::checks::conformance::{CheckFailure, CheckResult, files};

impl StoreHarness<'_> {
    /// Runs the store until it is idle, then checks all logs.
    pub(super) fn check_idle(&mut self) -> CheckResult {
        self.incarnation.ops_until_failure = None;
        self.run_until_idle()?;
        if !self.incarnation.fatal_errors.is_empty() {
            self.restart(true)?;
            self.run_until_idle()?;
        }
        let logs = self.model.persisted.clone();
        for (id, log) in &logs {
            self.check_idle_log(*id, log).map_err(|CheckFailure(what)| {
                CheckFailure(format!("idle log {}: {what}", log.topic))
            })?;
        }
        // A retention check gives segments without timestamps a time, which needs a checkpoint.
        self.run_until_idle()?;
        if !self.lost_data {
            let dirs = self.disk.dir_names().filter(|name| *name != "quarantine");
            check_eq("number of log directories", dirs.count(), logs.len())?;
        }
        self.incarnation.io_audit = IoAudit::strict();
        Ok(())
    }

    fn check_idle_log(&mut self, id: PartitionId, log: &ModelLog) -> CheckResult {
        check_eq(
            "log start and end offset",
            self.store.log_range(id),
            Some((log.start, log.end())),
        )?;
        let mut dir = self.disk.copy_dir(&log.dir_name());
        if self.incarnation.has_failed {
            // Files left by a failed turn or deletion are only removed at the next start.
            return (0..3).try_for_each(|_| self.check_random_read());
        }
        // Segments whose deletion was deferred are deleted by the next retention check.
        if let Some(start) = self.store.retained_from(id, 0, -1, -1, log.end()) {
            check_eq("log start offset with unlimited retention", start, log.start)?;
            self.move_start(id, start);
            self.end_turn()?;
            self.run_until_idle()?;
            let before = core::mem::replace(&mut dir, self.disk.copy_dir(&log.dir_name()));
            check_that(
                "retention must only report a start offset if there are files to delete",
                before != dir,
            )?;
        }
        let segments = files::check_log_dir(&dir, self.config.index_interval_bytes)?;
        let batches = || segments.iter().flat_map(|segment| &segment.batches);
        self.check_batches(id, log, log.start, batches().filter(|batch| batch.end() > log.start))?;
        check_eq(
            "end offset of the segment files",
            batches().next_back().map_or(log.start, ParsedBatch::end),
            log.end(),
        )?;
        check_that(
            "segments below the log start offset must be deleted",
            segments.get(1).is_none_or(|second| second.base > log.start),
        )?;
        for segment in &segments {
            let fits = segment.size() <= self.segment_bytes.into() || segment.batches.len() == 1;
            check_that("a segment must not exceed the segment size", fits || self.lost_data)?;
            let markers = segment.batches.iter().filter(|batch| batch.header.is_control());
            let aborted = dir.bytes(&files::file_name(segment.base, "txnindex")).len();
            check_eq("size of the transaction index", aborted, markers.count() * ABORTED_BYTES)?;
        }
        self.check_sizes_and_timestamps(id, log.start, &segments)?;
        for _ in 0..4 {
            self.check_exact_read(id, log, &segments)?;
            self.check_retention(id, log, &segments)?;
            self.check_cleanable(id, log, &segments)?;
        }
        self.check_zero_copy_reread(id, log, &segments)
    }

    /// Checks that the store's sizes and timestamps match the segments.
    pub(crate) fn check_sizes_and_timestamps(
        &mut self,
        id: PartitionId,
        start: i64,
        segments: &[ParsedSegment],
    ) -> CheckResult {
        check_eq(
            "log size in bytes",
            self.store.log_bytes(id),
            segments.iter().map(ParsedSegment::size).sum(),
        )?;
        let newest = segments
            .iter()
            .filter_map(ParsedSegment::max_timestamp)
            .rev()
            .max_by_key(|(ms, _)| *ms);
        check_eq("largest timestamp and its offset", self.store.max_timestamp(id), newest)?;
        for ms in 0..newest.map_or(1, |(ms, _)| ms + 2) {
            let expected = segments.iter().find_map(|segment| {
                let batch =
                    segment.batches.iter().find(|batch| batch.header.max_timestamp >= ms)?;
                Some(segment.base.max(start)..=(batch.end() - 1).max(start))
            });
            match (self.store.offset_for_timestamp(id, ms), expected) {
                (Some(actual), Some(expected)) if expected.contains(&actual) => {}
                (None, None) => {}
                (actual, expected) => {
                    return Err(CheckFailure(format!(
                        "offset for timestamp {ms}: expected {expected:?}, got {actual:?}"
                    )));
                }
            }
        }
        Ok(())
    }

    /// Checks that retention selects the oldest segments that exceed the time or size limit. The
    /// active segment is excluded, because including it would roll it.
    fn check_retention(
        &mut self,
        id: PartitionId,
        log: &ModelLog,
        segments: &[ParsedSegment],
    ) -> CheckResult {
        let Some(bound) = self.pick_one(&bases(segments)) else { return Ok(()) };
        let now_ms = log.batches.len() as i64;
        let total: u64 = segments.iter().map(ParsedSegment::size).sum();
        let (ms, bytes) = match self.pick(2) {
            0 => (i64::from(self.pick(now_ms as u32 + 1)), -1),
            _ => (-1, i64::from(self.pick(total as u32 / UNIT + 1) * UNIT)),
        };
        let start_if_modified_at = |modified_ms: i64| {
            let mut left = total;
            let expired = segments.windows(2).take_while(|pair| {
                left -= pair[0].size();
                let at_ms = pair[0].max_timestamp().map_or(modified_ms, |(at_ms, _)| at_ms);
                let is_old = ms >= 0 && now_ms - at_ms > ms;
                pair[1].base <= bound && (is_old || (0..=left as i64).contains(&bytes))
            });
            expired.last().map(|pair| pair[1].base)
        };
        // A segment without timestamps got its time from the check at time 0, unless compaction
        // gave it the time of a record that it removed.
        let latest_ms = if log.is_compacted() { now_ms } else { 0 };
        let actual = self.store.retained_from(id, now_ms, ms, bytes, bound);
        let expected = actual.clamp(start_if_modified_at(latest_ms), start_if_modified_at(0));
        check_eq(
            "retention time, retention size and new log start offset",
            (ms, bytes, actual),
            (ms, bytes, expected),
        )
    }

    /// Checks that the cleanable segments are the closed ones that are below the last stable offset
    /// and old enough.
    fn check_cleanable(
        &mut self,
        id: PartitionId,
        log: &ModelLog,
        segments: &[ParsedSegment],
    ) -> CheckResult {
        let Some(bound) = self.pick_one(&bases(segments)) else { return Ok(()) };
        let old_ms = i64::from(self.pick(2 * log.batches.len() as u32 + 1));
        let is_eligible = |pair: &&[ParsedSegment]| {
            pair[1].base <= bound && pair[0].max_timestamp().is_none_or(|(ms, _)| ms <= old_ms)
        };
        let count = segments.windows(2).take_while(is_eligible).count();
        let Some(actual) = self.store.cleanable(id, bound, old_ms) else {
            return check_eq("number of cleanable segments", 0, count);
        };
        check_that("a cleanable range must contain at least one eligible segment", count > 0)?;
        let end = segments[count].base;
        let cleaned = self.cleaned.get(&id).copied().unwrap_or_default();
        let [min, max] = [cleaned.at_least, cleaned.at_most].map(|to| to.max(log.start).min(end));
        let first_dirty = actual.first_dirty.clamp(min, max);
        let clean = segments[1..=count].partition_point(|next| next.base <= first_dirty);
        let (clean, dirty) = segments[..count].split_at(clean);
        // Recovery without a checkpoint takes every file for a segment, including an empty one.
        let dir = self.disk.copy_dir(&log.dir_name());
        let has_file = dir.0.contains_key(&files::file_name(actual.start, "log"));
        let is_empty_segment = self.lost_data && has_file && actual.start < segments[0].base;
        let start = if is_empty_segment { actual.start } else { segments[0].base };
        let expected = CleanableRange {
            start,
            holes_end: actual.holes_end.clamp(cleaned.at_least, cleaned.at_most),
            first_dirty,
            end,
            clean_bytes: clean.iter().map(ParsedSegment::size).sum(),
            dirty_bytes: dirty.iter().map(ParsedSegment::size).sum(),
            dirty_since_ms: dirty.first().map_or(-1, |first| first.batches[0].header.max_timestamp),
        };
        check_eq("cleanable range", actual, expected)
    }
}

fn bases(segments: &[ParsedSegment]) -> Vec<i64> {
    segments.iter().map(|segment| segment.base).collect()
}
