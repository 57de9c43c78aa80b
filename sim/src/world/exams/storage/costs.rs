//! Checks the I/O that a single operation causes on an otherwise idle store, to verify that each
//! config has its documented effect.

use verdict_core::store::Durability;

use super::bench::Bench;
use super::thrift::{FRAME_HEADER, Thrift};
use super::work::{AROUND_A_BATCH, UNIT};
use crate::world::exams::Graded;
use crate::world::exams::desk::{holds, same};
use crate::world::exams::files::{self, Segment};

/// The cache's accounting overhead per batch, in bytes.
const AROUND_A_CACHED_BATCH: u64 = 512;

impl Bench<'_> {
    /// Checks that one batch is written where and when the configuration requires.
    pub(super) fn one_batch(&mut self) -> Graded {
        let Some((id, log)) = self.any_log() else { return Ok(()) };
        let (folder, config) = (log.folder(), self.config);
        let before = self.disk.folder(&folder);
        let Some(active) = Segment::all(&before)?.pop() else { return Ok(()) };
        let Some(first) = active.batches.first() else { return Ok(()) };
        let (at_ms, size) = (log.batches.len() as i64, UNIT * (1 + self.pick(3)));
        let age_ms = at_ms - first.header.max_timestamp;
        let limit_ms = age_ms + 2 - i64::from(self.pick(4));
        self.store.set_segment_limits(id, self.segment_bytes, limit_ms);
        self.tick();
        same("next timeout of an idle store", self.store.next_timeout(), None)?;
        let batch = self.batch(size, at_ms);
        self.append(id, batch)?;
        self.end_turn()?;
        self.settle()?;
        self.tick();
        self.settle()?;
        self.store.set_segment_limits(id, self.segment_bytes, i64::MAX);

        let (size, thrift) = (u64::from(size), &self.life.thrift);
        let rolls = active.size() + size > self.segment_bytes.into()
            || (first.header.max_timestamp >= 0 && age_ms > limit_ms);
        let is_placed = size >= config.place_bytes_min;
        let is_journaled = thrift.journal_bytes >= FRAME_HEADER + AROUND_A_BATCH + size;
        same("whether the batch was written to the journal", is_journaled, !is_placed)?;
        let is_cached = size + AROUND_A_CACHED_BATCH <= config.cache_bytes;
        let told = self.store.peek(id, log.end(), i64::MAX, 0);
        same("whether the batch is cached", told.is_some(), is_cached)?;
        let is_written = is_placed || rolls || !is_cached || size >= config.write_behind_bytes;
        let file = files::name(if rolls { log.end() } else { active.base }, "log");
        let right = is_written.then_some(file.as_str());
        same("segment file that is written immediately", thrift.written_in(&folder).next(), right)?;
        let is_named = is_placed && rolls && config.durability == Durability::Fsync;
        same("number of directory syncs for the batch", thrift.folder_syncs, is_named.into())?;
        same("number of checkpoints before the checkpoint interval", thrift.checkpoints, 0)?;

        self.rest()?;
        same(
            "number of checkpoints after the checkpoint interval",
            self.life.thrift.checkpoints,
            1,
        )?;
        let after = self.disk.folder(&folder);
        let snapshots = after.0.keys().filter(|name| name.ends_with(".snapshot"));
        same("number of retained snapshots", snapshots.count(), 2)?;
        let cached = self.book.persisted.iter().flat_map(|(id, log)| {
            log.from(log.start).filter_map(|it| self.store.peek(*id, it.base(), it.end(), 0))
        });
        let cached: u64 = cached.map(|bytes| bytes as u64 + AROUND_A_CACHED_BATCH).sum();
        holds("the cache must not exceed its size limit", cached <= config.cache_bytes)?;
        let mut written = self.life.thrift.written_in(&folder);
        let again =
            written.find(|name| before.0.get(*name).is_some_and(|it| it == after.bytes(name)));
        same("file that was rewritten with unchanged contents", again, None)
    }

    /// Checks that an undisturbed compaction completes, and merges adjacent segments that fit in
    /// one.
    pub(super) fn one_cleaning(&mut self) -> Graded {
        let Some((id, end)) = self.begin_cleaning() else { return Ok(()) };
        let folder = self.book.persisted[&id].folder();
        let before = Segment::all(&self.disk.folder(&folder))?;
        holds("compaction must be in progress after it was started", self.store.is_cleaning())?;
        self.settle()?;
        same(
            "compaction result and in-progress flag",
            (self.life.cleaned, self.store.is_cleaning()),
            (Some(true), false),
        )?;
        self.cleaned.entry(id).or_default().surely = end;
        let after = Segment::all(&self.disk.folder(&folder))?;
        for pair in after.windows(2).filter(|pair| pair[1].base < end) {
            let next =
                before.iter().filter(|it| (pair[0].base + 1..=pair[1].base).contains(&it.base));
            let joined = pair[0].size() + next.map(Segment::size).max().unwrap_or(0);
            holds(
                "compaction must merge adjacent segments that fit in one",
                joined > self.segment_bytes.into(),
            )?;
        }
        self.inspect()
    }

    /// Checks that queued turns are combined into one write, and that a checkpoint starts when half
    /// of the journal is used.
    pub(super) fn many_turns(&mut self) -> Graded {
        let Some((id, log)) = self.any_log() else { return Ok(()) };
        let config = self.config;
        same("maximum turn size", self.store.max_turn_bytes(), config.journal_bytes)?;
        if config.place_bytes_min < u64::MAX || config.journal_bytes > 4_000 {
            return Ok(());
        }
        // The last checkpoint may have started before the last turn.
        self.move_start(id, log.start);
        self.end_turn()?;
        self.rest()?;
        self.life.thrift.checkpoints = 0;
        // Each turn is one eighth of a journal file.
        let turn = config.journal_bytes / 8;
        for round in 1..=3 {
            for _ in 0..4 {
                let size = turn - FRAME_HEADER - AROUND_A_BATCH;
                let batch = self.batch(size as u32, log.batches.len() as i64);
                self.append(id, batch)?;
                self.end_turn()?;
            }
            let before = self.life.thrift.journal_bytes;
            self.step()?;
            let right = (config.journal_write_bytes / turn).clamp(1, 3) * turn;
            same(
                "size of the journal write for three queued turns",
                self.life.thrift.journal_bytes - before,
                right,
            )?;
            self.settle()?;
            same("whether a checkpoint was started", self.life.thrift.checkpoints > 0, round == 3)?;
        }
        Ok(())
    }

    /// Checks that a clean shutdown leaves exportable logs, and that the next start reads no
    /// segment and modifies no log.
    pub(super) fn stop_and_start(&mut self) -> Graded {
        self.stop()?;
        let exported = self.disk.logs().map_err(crate::world::exams::Wrong)?;
        same("number of exported logs", exported.len(), self.book.persisted.len())?;
        for (told, (id, log)) in exported.iter().zip(&self.book.persisted) {
            let epoch = log.batches.last().map_or(-1, |last| last.header.partition_leader_epoch);
            same(
                "id, start, end, leader epoch and damage flag of an exported log",
                (told.id, told.log_start, told.log_end, told.leader_epoch, told.is_damaged),
                (*id, log.start, log.end(), epoch, false),
            )?;
            files::is_exported(&self.disk.folder(&log.folder()), told)?;
        }
        self.die(false);
        self.come_back()?;
        let Thrift { reads, touched, checkpoints, .. } = &self.life.thrift;
        same(
            "segment reads, modified log file and checkpoints of a start after a clean shutdown",
            (*reads, touched, *checkpoints),
            (0, &None, 1),
        )
    }
}
