//! Checks recovery after crashes, including when files were lost or damaged while the store was
//! down.

use bytes::Bytes;
use verdict_core::batch::BatchHeader;
use verdict_core::partition::snapshot;
use verdict_core::store::export::{JOURNAL_FILES, JOURNAL_STATE_FILE};
use verdict_core::store::import::CHECKPOINT_FILES;
use verdict_core::store::{Durability, ReadRequest, RecoveredLog, StorageError};
use verdict_core::types::{PartitionId, TopicId, TopicPartition};

use super::harness::StoreHarness;
use super::model::{COMPACTED, LogModel, ModelLog};
use super::workload::UNIT;
use crate::checks::conformance::files::ParsedSegment;
use crate::checks::conformance::harness::{check_eq, check_that};
use crate::checks::conformance::{CheckFailure, CheckResult, files};
use crate::faults::choices::{Choices, Label};
use crate::history::Exemption;

/// A fault that follows a crash.
#[derive(Clone, Copy)]
enum RecoveryFault {
    None,
    SecondCrash,
    DamagedCheckpoint,
    DamagedDerivedFile,
}

impl StoreHarness<'_> {
    /// Checks a completed recovery: the logs must match the model after some turn, and no
    /// acknowledged turn may be lost.
    pub(super) fn check_recovered(&mut self) -> CheckResult {
        let last = self.store.turns().1;
        check_that(
            "recovery must find every persisted turn",
            self.acked_turn.take() <= Some(last),
        )?;
        let mut logs = self.model.after(last);
        self.store.resolve_unknown_dirs(|id| logs.contains_key(&id) || self.adopted == Some(id));
        for (id, log) in &mut logs {
            let Some(found) = self.incarnation.recovered_logs.get(id) else { continue };
            let cleaned_to = self.cleaned.get(id).map_or(0, |cleaned| cleaned.at_most);
            // Without a checkpoint, a log starts at the first segment that compaction has left.
            let skipped =
                || log.batches_from(log.start).take_while(|batch| batch.base() < found.log_start);
            if self.lost_data && skipped().all(|batch| log.supersedes(batch, cleaned_to)) {
                std::rc::Rc::make_mut(log).start = found.log_start.clamp(log.start, log.end());
            }
            if self.may_be_shortened == Some(*id) {
                let log = std::rc::Rc::make_mut(log);
                let count = log.batches.len();
                // The log start offset may lie inside the first lost batch.
                log.batches.retain(|batch| batch.end() <= found.log_end.max(log.start));
                self.env.exempts(Exemption::UndetectableDamage, log.batches.len() < count);
            }
            check_recovered_log(log, found, cleaned_to).map_err(|CheckFailure(what)| {
                CheckFailure(format!("log {} after recovery: {what}", log.topic))
            })?;
            log.aborted(0).for_each(|txn| self.store.record_aborted(*id, &txn));
            self.store.set_segment_limits(*id, self.segment_bytes, i64::MAX);
        }
        self.model = LogModel::new(logs);
        self.incarnation.is_recovered = true;
        Ok(())
    }

    /// Waits for recovery, and checks that it finds exactly the expected logs and reports no
    /// damage.
    pub(super) fn await_recovery(&mut self) -> CheckResult {
        self.drain()?;
        check_eq("errors reported during recovery", &self.incarnation.fatal_errors, &Vec::new())?;
        check_that("recovery must complete", self.incarnation.is_recovered)?;
        check_that(
            "recovery must find exactly the persisted logs",
            self.incarnation.recovered_logs.keys().eq(self.model.persisted.keys()),
        )
    }

    pub(super) fn stop(&mut self) -> CheckResult {
        self.store.stop();
        self.run_until(|incarnation| incarnation.is_stopped)?;
        check_that("shutdown must complete", self.incarnation.is_stopped)
    }

    /// Crashes and restarts the store, sometimes with a damaged file or a second crash during
    /// recovery.
    pub(super) fn restart(&mut self, loses_power: bool) -> CheckResult {
        check_that(
            "only a failed sync may cause a fatal error",
            self.incarnation.fatal_errors.is_empty() || self.incarnation.sync_failed,
        )?;
        let loses_power = loses_power || self.disk.has_failed_sync();
        if loses_power && self.config.durability == Durability::Os {
            (self.acked_turn, self.lost_data) = (None, true);
        }
        self.crash(loses_power);
        let faults = [
            (3, RecoveryFault::None),
            (1, RecoveryFault::SecondCrash),
            (1, RecoveryFault::DamagedCheckpoint),
            (1, RecoveryFault::DamagedDerivedFile),
        ];
        match self.env.choices.weighted(Label::Exam, &faults) {
            RecoveryFault::DamagedDerivedFile => self.damage_derived_file(),
            RecoveryFault::DamagedCheckpoint => {
                let name = CHECKPOINT_FILES[self.pick(2) as usize];
                let [first, copy] = CHECKPOINT_FILES.map(|name| self.disk.bytes(name));
                if first == copy {
                    self.damage_file(name);
                }
            }
            RecoveryFault::SecondCrash => {
                for _ in 0..self.pick(60) {
                    self.step()?;
                }
                self.crash(loses_power);
            }
            RecoveryFault::None => {}
        }
        self.await_recovery()?;
        self.check_stray_dir()
    }

    /// Checks that a directory orphaned by a power loss during log creation is moved aside intact.
    fn check_stray_dir(&mut self) -> CheckResult {
        self.counter += 1;
        let id = PartitionId { topic_id: TopicId(self.counter.into()), partition: 0 };
        let topic = TopicPartition::new(COMPACTED, 0);
        if self.store.make_room(id, &topic) {
            return Ok(());
        }
        let before = self.disk.copy_dir(&topic.to_string());
        self.drain()?;
        check_that(
            "the log's directory name must be free after the orphaned directory was moved",
            self.store.make_room(id, &topic),
        )?;
        let mut stray = self.disk.dir_names().filter(|name| name.ends_with("-stray"));
        check_that(
            "the orphaned directory must be preserved as a -stray directory",
            stray.any(|name| self.disk.copy_dir(name) == before),
        )
    }

    /// Deletes, truncates or extends a file, or flips one of its bits.
    fn damage_file(&mut self, path: &str) {
        let mut bytes = self.disk.bytes(path).to_vec();
        let mode = self.pick(4);
        let at = self.pick(bytes.len().max(1) as u32) as usize;
        self.trace_line(|| format!("damages {path} (mode {mode}, position {at})"));
        match (mode, bytes.get_mut(at)) {
            (0, _) => return self.disk.replace(path, None),
            (1, Some(byte)) => *byte ^= 0x10,
            (2, _) => bytes.truncate(at),
            _ => bytes.extend([0; 24]),
        }
        self.disk.replace(path, Some(bytes.into()));
    }

    /// Damages an index or snapshot file, which the store can rebuild.
    fn damage_derived_file(&mut self) {
        let Some((_, log)) = self.any_log() else { return };
        let names = self.disk.copy_dir(&log.dir_name()).0.into_keys();
        let is_derived = |name: &String| name.ends_with("index") || name.ends_with(".snapshot");
        if let Some(name) = self.pick_one(&names.filter(is_derived).collect::<Vec<_>>()) {
            self.damage_file(&format!("{}/{name}", log.dir_name()));
        }
    }

    /// Crashes the store and deletes both checkpoint files. Recovery must either restore the logs
    /// from the segments and the journal, or report damage. Returns whether the store recovered.
    pub(super) fn restart_without_checkpoint(&mut self) -> CheckResult<bool> {
        // Only a checkpoint distinguishes a committed batch from one that was written directly to
        // its segment without its turn being persisted.
        while self.config.direct_write_bytes_min < u64::MAX
            && self.store.turns().0 > self.store.turns().1
            && self.step()?
        {}
        let loses_power = self.config.durability == Durability::Fsync && self.pick(3) > 0;
        // A checkpoint is also needed to distinguish the output files of a compaction from the
        // files that they replace, and to fill a hole before a directly written batch.
        let may_have_holes = loses_power
            || !self.cleaned.is_empty()
            || self.model.persisted.values().any(|log| log.start > 0);
        let may_fail = self.store.is_cleaning()
            || (self.config.direct_write_bytes_min < u64::MAX && may_have_holes);
        self.crash(loses_power);
        self.lose_checkpoints();
        self.drain()?;
        if may_fail && !self.incarnation.fatal_errors.is_empty() {
            return Ok(false);
        }
        self.await_recovery().map(|()| true)
    }

    /// Damages a segment in addition to losing the checkpoints. Recovery must restore its log from the
    /// journal, or take it offline and keep the segment. Only damage at the end of a log that the
    /// journal does not continue looks like a torn write.
    pub(super) fn damage_segment_without_checkpoint(&mut self) -> CheckResult {
        self.drain()?;
        let mut logs = self.model.persisted.iter().filter(|(_, log)| !log.is_compacted());
        let Some(id) = logs.next().map(|(id, _)| *id) else { return Ok(()) };
        let is_in_journal = self.pick(2) == 1;
        if is_in_journal {
            let batch = self.batch(UNIT, 0);
            self.append(id, batch)?;
            self.end_turn()?;
            self.drain()?;
        }
        let log = self.model.persisted[&id].clone();
        self.crash(false);
        let mut all = ParsedSegment::parse_all(&self.disk.copy_dir(&log.dir_name()))?;
        all.retain(|segment| segment.batches.last().is_some_and(|last| last.end() > log.start));
        let from = all.len().saturating_sub(2);
        let Some(segment) = self.pick_one(&all[from..]) else { return Ok(()) };
        let path = format!("{}/{}", log.dir_name(), files::file_name(segment.base, "log"));
        let mut bytes = segment.bytes().to_vec();
        let kept = self.pick(segment.batches.len() as u32) as usize;
        let start = segment.batches[..kept].iter().map(|batch| batch.bytes.len()).sum::<usize>();
        let is_truncated = self.pick(2) == 1;
        if is_truncated {
            bytes.truncate(start);
        } else {
            bytes[start + BatchHeader::LENGTH] ^= 1;
        }
        self.trace_line(|| format!("damages {path} at position {start}"));
        self.disk.replace(&path, Some(bytes.clone().into()));
        let is_last = all.last().is_some_and(|last| last.base == segment.base);
        if is_last && !is_in_journal {
            self.may_be_shortened = Some(id);
        }
        // A snapshot shows how long the log was, and without one only the journal does.
        if self.pick(2) == 1 {
            self.disk.lose_snapshots(false);
        }
        self.lose_checkpoints();
        self.drain()?;
        if self.incarnation.recovered_logs.contains_key(&id) {
            return self.check_random_read();
        }
        check_that("a damaged log must be reported", !self.incarnation.fatal_errors.is_empty())?;
        check_that(
            "a log that goes offline must keep the batches after the damage",
            is_truncated || self.disk.bytes(&path).starts_with(&bytes),
        )
    }

    fn lose_checkpoints(&mut self) {
        self.trace_line(|| "both checkpoint files are lost".to_owned());
        self.disk.lose_both_checkpoints();
        self.cleaned.values_mut().for_each(|cleaned| cleaned.at_least = 0);
        self.lost_data = true;
    }

    /// Shuts the store down, keeps only the log directories, tears the tail of one log, and
    /// restarts.
    pub(super) fn restart_from_log_dirs(&mut self) -> CheckResult {
        self.stop()?;
        self.crash(false);
        self.keep_only_log_dirs();
        if let Some((_, log)) = self.any_log()
            && let Some(last) =
                ParsedSegment::parse_all(&self.disk.copy_dir(&log.dir_name()))?.pop()
            && let Some(batch) = last.batches.first()
        {
            let torn = &batch.bytes[..self.pick(batch.size() as u32) as usize];
            let base = if self.pick(2) == 0 { last.base } else { log.end() };
            let path = format!("{}/{}", log.dir_name(), files::file_name(base, "log"));
            self.disk.replace(&path, Some([self.disk.bytes(&path), torn].concat().into()));
        }
        self.await_recovery()
    }

    fn keep_only_log_dirs(&mut self) {
        self.lose_checkpoints();
        for name in JOURNAL_FILES.into_iter().chain([JOURNAL_STATE_FILE]) {
            self.disk.replace(name, None);
        }
        (self.model, self.acked_turn) = (LogModel::new(self.model.persisted.clone()), None);
    }

    /// Corrupts records and checks that they are never served, that their log is neither truncated
    /// nor recreated, and that restoring the file restores the log.
    pub(super) fn damage_records(&mut self) -> CheckResult {
        let Some((id, log)) = self.any_log() else { return Ok(()) };
        let all = ParsedSegment::parse_all(&self.disk.copy_dir(&log.dir_name()))?;
        let Some(segment) = self.pick_one(&all) else { return Ok(()) };
        let last = segment.batches.last().filter(|last| last.end() > log.start);
        let Some(last) = last else { return Ok(()) };
        self.stop()?;
        self.crash(true);
        let path = format!("{}/{}", log.dir_name(), files::file_name(segment.base, "log"));
        let mut bytes = segment.bytes().to_vec();
        let (is_truncated, only_log_dirs) = (self.pick(2) == 0, self.pick(3) == 2);
        let byte = bytes.pop().filter(|_| !is_truncated);
        bytes.extend(byte.map(|byte| byte ^ 1));
        self.trace_line(|| format!("damages {path} (truncated: {is_truncated})"));
        self.disk.replace(&path, Some(Bytes::from(bytes)));
        if only_log_dirs {
            self.keep_only_log_dirs();
        } else {
            // The store would restore the batch from the journal.
            JOURNAL_FILES.into_iter().for_each(|name| self.disk.replace(name, None));
        }
        let is_active = all.last().is_some_and(|active| active.base == segment.base);
        for _ in 0..2 {
            self.drain()?;
            let is_noticed = (is_truncated && is_active) || only_log_dirs;
            check_eq(
                "number of logs reported as damaged",
                self.incarnation.fatal_errors.len(),
                is_noticed.into(),
            )?;
            check_eq(
                "whether the damaged log is served",
                self.incarnation.recovered_logs.contains_key(&id),
                !is_noticed,
            )?;
            check_that("a damaged log must not be treated as missing", self.store.holds(id))?;
            check_that(
                "the name of a damaged log must not be free",
                !self.store.is_free(id, &log.topic),
            )?;
            let actual = self.read(id, ReadRequest::all(last.end() - 1, log.end(), 1))?;
            let expected =
                if only_log_dirs { StorageError::UnknownLog } else { StorageError::Corrupt };
            check_eq("result of reading the damaged batch", actual, Err(expected))?;
            if log.is_compacted() && self.begin_cleaning().is_some_and(|(_, end)| last.end() <= end)
            {
                self.drain()?;
                check_eq(
                    "result of compacting the damaged log",
                    self.incarnation.cleaned,
                    (!is_noticed).then_some(false),
                )?;
                check_that(
                    "compaction of a damaged log must not be retried",
                    !is_noticed && self.begin_cleaning().is_none(),
                )?;
                let names = self.disk.copy_dir(&log.dir_name()).0.into_keys();
                check_eq(
                    "number of .cleaned files left by the failed compaction",
                    names.filter(|name| name.ends_with(".cleaned")).count(),
                    0,
                )?;
            }
            self.crash(false);
        }
        if only_log_dirs {
            return Ok(());
        }
        self.disk.replace(&path, Some(segment.bytes()));
        self.await_recovery()?;
        self.check_idle()
    }
}

/// Checks that a recovered log has everything that a partition needs to rebuild its producer state
/// and leader epochs.
fn check_recovered_log(log: &ModelLog, found: &RecoveredLog, cleaned_to: i64) -> CheckResult {
    check_eq("log start and end offset", (found.log_start, found.log_end), (log.start, log.end()))?;
    // Without a checkpoint, the store derives real producer state from the deleted markers in its journal.
    let is_derived = |(offset, bytes): &&(i64, Bytes)| {
        snapshot::decode(bytes).is_ok()
            && log.batches_from(0).any(|it| it.header.is_control() && it.end() <= *offset)
    };
    let stored = found.snapshot.as_ref().filter(|it| !is_derived(it));
    let known = stored.map_or(0, |(offset, _)| *offset);
    if let Some((_, bytes)) = stored {
        check_eq("producer snapshot", bytes, &log.snapshot(known).bytes)?;
        check_eq(
            "leader epochs at the snapshot",
            &found.leader_epochs,
            &log.snapshot(known).leader_epochs,
        )?;
    }
    let from = if stored.is_some() { known } else { log.start.max(cleaned_to) };
    let tail = found.tail.iter().filter(|batch| known > 0 || batch.header.last_offset() >= from);
    let actual: Vec<_> =
        tail.map(|batch| (batch.header.base_offset, batch.marker.is_some())).collect();
    let expected = log.batches_from(from).map(|batch| (batch.base(), batch.header.is_control()));
    check_eq("batches after the snapshot", actual, expected.collect())?;
    let expected = log.snapshot(log.end()).leader_epochs;
    let is_wrong = |epoch: &&(i32, i64)| epoch.1 > from && !expected.contains(epoch);
    check_eq(
        "leader epoch that the log never had",
        found.leader_epochs.iter().find(is_wrong),
        None,
    )?;
    let actual = found.aborted.iter().filter(|txn| (log.start..known).contains(&txn.last_offset));
    let expected = log.aborted(log.start).filter(|txn| txn.last_offset < known);
    check_eq("aborted transactions", actual.copied().collect::<Vec<_>>(), expected.collect())
}
