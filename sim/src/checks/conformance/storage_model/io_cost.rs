//! Checks the I/O that a single operation causes on an otherwise idle store, to verify that each
//! config has its documented effect.

use super::harness::StoreHarness;
use super::io_audit::{FRAME_HEADER, IoAudit};
use super::workload::{JOURNAL_ENTRY_OVERHEAD, UNIT};
use crate::checks::conformance::files::ParsedSegment;
use crate::checks::conformance::harness::{check_eq, check_that};
use crate::checks::conformance::{CheckResult, files};

/// The cache's accounting overhead per batch, in bytes.
const CACHE_ENTRY_OVERHEAD: u64 = 512;

impl StoreHarness<'_> {
    /// Checks that one batch is written where and when the configuration requires.
    pub(super) fn check_single_batch(&mut self) -> CheckResult {
        let Some((id, log)) = self.any_log() else { return Ok(()) };
        let dir = log.dir_name();
        let config = self.config;
        let before = self.disk.copy_dir(&dir);
        let Some(active) = ParsedSegment::parse_all(&before)?.pop() else { return Ok(()) };
        let Some(first) = active.batches.first() else { return Ok(()) };
        let at_ms = log.batches.len() as i64;
        let size = UNIT * (1 + self.pick(3));
        let age_ms = at_ms - first.header.max_timestamp;
        let limit_ms = age_ms + 2 - i64::from(self.pick(4));
        self.store.set_segment_limits(id, self.segment_bytes, limit_ms);
        self.tick();
        check_eq("next timeout of an idle store", self.store.next_timeout(), None)?;
        let batch = self.batch(size, at_ms);
        self.append(id, batch)?;
        self.end_turn()?;
        self.drain()?;
        self.tick();
        self.drain()?;
        self.store.set_segment_limits(id, self.segment_bytes, i64::MAX);

        let size = u64::from(size);
        let audit = &self.incarnation.io_audit;
        let rolls = active.size() + size > self.segment_bytes.into()
            || (first.header.max_timestamp >= 0 && age_ms > limit_ms);
        let is_direct = size >= config.direct_write_bytes_min;
        let is_journaled = audit.journal_bytes >= FRAME_HEADER + JOURNAL_ENTRY_OVERHEAD + size;
        check_eq("whether the batch was written to the journal", is_journaled, !is_direct)?;
        let is_cached = size + CACHE_ENTRY_OVERHEAD <= config.cache_bytes;
        let actual = self.store.peek(id, log.end(), i64::MAX, 0);
        check_eq("whether the batch is cached", actual.is_some(), is_cached)?;
        let is_written = is_direct || rolls || !is_cached || size >= config.write_behind_bytes;
        let file = files::file_name(if rolls { log.end() } else { active.base }, "log");
        let expected = is_written.then_some(file.as_str());
        check_eq(
            "segment file that is written immediately",
            audit.written_in(&dir).next(),
            expected,
        )?;
        check_eq("number of directory syncs for the batch", audit.dir_syncs, 0)?;
        check_eq("number of checkpoints before the checkpoint interval", audit.checkpoints, 0)?;

        self.run_until_idle()?;
        check_eq(
            "number of checkpoints after the checkpoint interval",
            self.incarnation.io_audit.checkpoints,
            1,
        )?;
        let after = self.disk.copy_dir(&dir);
        let snapshots = after.0.keys().filter(|name| name.ends_with(".snapshot"));
        check_eq("number of retained snapshots", snapshots.count(), 2)?;
        let cached = self.model.persisted.iter().flat_map(|(id, log)| {
            log.batches_from(log.start)
                .filter_map(|batch| self.store.peek(*id, batch.base(), batch.end(), 0))
        });
        let cached: u64 = cached.map(|bytes| bytes as u64 + CACHE_ENTRY_OVERHEAD).sum();
        check_that("the cache must not exceed its size limit", cached <= config.cache_bytes)?;
        let mut written = self.incarnation.io_audit.written_in(&dir);
        let rewritten = written
            .find(|name| before.0.get(*name).is_some_and(|bytes| bytes == after.bytes(name)));
        check_eq("file that was rewritten with unchanged contents", rewritten, None)
    }

    /// Checks that an undisturbed compaction completes, and merges adjacent segments that fit in
    /// one.
    pub(super) fn check_single_compaction(&mut self) -> CheckResult {
        let Some((id, end)) = self.begin_cleaning() else { return Ok(()) };
        let dir = self.model.persisted[&id].dir_name();
        let before = ParsedSegment::parse_all(&self.disk.copy_dir(&dir))?;
        check_that(
            "compaction must be in progress after it was started",
            self.store.is_cleaning(),
        )?;
        self.drain()?;
        check_eq(
            "compaction result and in-progress flag",
            (self.incarnation.cleaned, self.store.is_cleaning()),
            (Some(true), false),
        )?;
        self.cleaned.entry(id).or_default().at_least = end;
        let after = ParsedSegment::parse_all(&self.disk.copy_dir(&dir))?;
        for pair in after.windows(2).filter(|pair| pair[1].base < end) {
            let next = before
                .iter()
                .filter(|segment| (pair[0].base + 1..=pair[1].base).contains(&segment.base));
            let joined = pair[0].size() + next.map(ParsedSegment::size).max().unwrap_or(0);
            check_that(
                "compaction must merge adjacent segments that fit in one",
                joined > self.segment_bytes.into(),
            )?;
        }
        self.check_idle()
    }

    /// Checks that queued turns are combined into one write, and that a checkpoint starts when half
    /// of the journal is used.
    pub(super) fn check_group_commit(&mut self) -> CheckResult {
        let Some((id, log)) = self.any_log() else { return Ok(()) };
        let config = self.config;
        check_eq("maximum turn size", self.store.max_turn_bytes(), config.journal_bytes)?;
        if config.direct_write_bytes_min < u64::MAX || config.journal_bytes > 4_000 {
            return Ok(());
        }
        // The last checkpoint may have started before the last turn.
        self.move_start(id, log.start);
        self.end_turn()?;
        self.run_until_idle()?;
        self.incarnation.io_audit.checkpoints = 0;
        // Each turn is one eighth of a journal file.
        let turn = config.journal_bytes / 8;
        for round in 1..=3 {
            for _ in 0..4 {
                let size = turn - FRAME_HEADER - JOURNAL_ENTRY_OVERHEAD;
                let batch = self.batch(size as u32, log.batches.len() as i64);
                self.append(id, batch)?;
                self.end_turn()?;
            }
            let before = self.incarnation.io_audit.journal_bytes;
            // The first write to a journal file follows a write of the journal state.
            while self.incarnation.io_audit.journal_bytes == before && self.step()? {}
            let expected = (config.journal_write_bytes / turn).clamp(1, 3) * turn;
            check_eq(
                "size of the journal write for three queued turns",
                self.incarnation.io_audit.journal_bytes - before,
                expected,
            )?;
            self.drain()?;
            check_eq(
                "whether a checkpoint was started",
                self.incarnation.io_audit.checkpoints > 0,
                round == 3,
            )?;
        }
        Ok(())
    }

    /// Checks that a clean shutdown leaves exportable logs, and that the next start reads no
    /// segment and modifies no log.
    pub(super) fn check_clean_restart(&mut self) -> CheckResult {
        self.stop()?;
        let exported = self.disk.logs().map_err(crate::checks::conformance::CheckFailure)?;
        check_eq("number of exported logs", exported.len(), self.model.persisted.len())?;
        for (actual, (id, log)) in exported.iter().zip(&self.model.persisted) {
            let epoch = log.batches.last().map_or(-1, |last| last.header.partition_leader_epoch);
            check_eq(
                "id, start, end, leader epoch and damage flag of an exported log",
                (
                    actual.id,
                    actual.log_start,
                    actual.log_end,
                    actual.leader_epoch,
                    actual.is_damaged,
                ),
                (*id, log.start, log.end(), epoch, false),
            )?;
            files::check_export(&self.disk.copy_dir(&log.dir_name()), actual)?;
        }
        self.crash(false);
        self.await_recovery()?;
        let IoAudit { reads, touched, checkpoints, .. } = &self.incarnation.io_audit;
        check_eq(
            "segment reads, modified log file and checkpoints of a start after a clean shutdown",
            (*reads, touched, *checkpoints),
            (0, &None, 1),
        )
    }
}
