//! Checks recovery after crashes, including when files were lost or damaged while the store was
//! down.

use bytes::Bytes;
use verdict_core::store::import::CHECKPOINT_FILES;
use verdict_core::store::{Durability, RecoveredLog, StorageError, Wanted};
use verdict_core::types::{PartitionId, TopicId, TopicPartition};

use super::bench::Bench;
use super::book::{Book, COMPACTED, Log};
use crate::world::exams::desk::{holds, same};
use crate::world::exams::files::{self, Segment};
use crate::world::exams::{Graded, Wrong};

impl Bench<'_> {
    /// Checks a completed recovery: the logs must match the model after some turn, and no
    /// acknowledged turn may be lost.
    pub(super) fn recovered(&mut self) -> Graded {
        let last = self.store.turns().1;
        holds("recovery must find every persisted turn", self.promised.take() <= Some(last))?;
        let mut logs = self.book.after(last);
        self.store.judge_strangers(|id| logs.contains_key(&id) || self.adopted == Some(id));
        for (id, log) in &mut logs {
            let Some(found) = self.life.found.get(id) else { continue };
            let cleaned_to = self.cleaned.get(id).map_or(0, |cleaned| cleaned.maybe);
            // Without a checkpoint, a log starts at the first segment that compaction has left.
            let skipped = || log.from(log.start).take_while(|it| it.base() < found.log_start);
            if self.has_lost && skipped().all(|batch| log.supersedes(batch, cleaned_to)) {
                std::rc::Rc::make_mut(log).start = found.log_start.max(log.start);
            }
            is_found(log, found, cleaned_to).map_err(|Wrong(what)| {
                Wrong(format!("log {} after recovery: {what}", log.topic))
            })?;
            log.aborted(0).for_each(|txn| self.store.record_aborted(*id, &txn));
            self.store.set_segment_limits(*id, self.segment_bytes, i64::MAX);
        }
        self.book = Book::new(logs);
        self.life.is_recovered = true;
        Ok(())
    }

    /// Waits for recovery, and checks that it finds exactly the expected logs and reports no
    /// damage.
    pub(super) fn come_back(&mut self) -> Graded {
        self.settle()?;
        same("errors reported during recovery", &self.life.faults, &Vec::new())?;
        holds("recovery must complete", self.life.is_recovered)?;
        holds(
            "recovery must find exactly the persisted logs",
            self.life.found.keys().eq(self.book.persisted.keys()),
        )
    }

    pub(super) fn stop(&mut self) -> Graded {
        self.store.stop();
        self.until(|life| life.is_stopped)?;
        holds("shutdown must complete", self.life.is_stopped)
    }

    /// Crashes and restarts the store, sometimes with a damaged file or a second crash during
    /// recovery.
    pub(super) fn restart(&mut self, loses_power: bool) -> Graded {
        holds(
            "only a failed sync may cause a fatal error",
            self.life.faults.is_empty() || self.life.sync_failed,
        )?;
        let loses_power = loses_power || self.disk.has_failed_sync();
        if loses_power && self.config.durability == Durability::Os {
            (self.promised, self.has_lost) = (None, true);
        }
        self.die(loses_power);
        match self.pick(6) {
            5 => self.harm_derived(),
            4 => {
                let name = CHECKPOINT_FILES[self.pick(2) as usize];
                let [first, copy] = CHECKPOINT_FILES.map(|name| self.disk.bytes(name));
                if first == copy {
                    self.harm(name);
                }
            }
            3 => {
                for _ in 0..self.pick(60) {
                    self.step()?;
                }
                self.die(loses_power);
            }
            _ => {}
        }
        self.come_back()?;
        self.make_room()
    }

    /// Checks that a directory orphaned by a power loss during log creation is moved aside intact.
    fn make_room(&mut self) -> Graded {
        self.made += 1;
        let id = PartitionId { topic_id: TopicId(self.made.into()), partition: 0 };
        let topic = TopicPartition::new(COMPACTED, 0);
        if self.store.make_room(id, &topic) {
            return Ok(());
        }
        let before = self.disk.folder(&topic.to_string());
        self.settle()?;
        holds(
            "the log's directory name must be free after the orphaned directory was moved",
            self.store.make_room(id, &topic),
        )?;
        let mut aside = self.disk.folders().filter(|name| name.ends_with("-stray"));
        holds(
            "the orphaned directory must be preserved as a -stray directory",
            aside.any(|name| self.disk.folder(name) == before),
        )
    }

    /// Deletes, truncates or extends a file, or flips one of its bits.
    fn harm(&mut self, path: &str) {
        let mut bytes = self.disk.bytes(path).to_vec();
        let (how, at) = (self.pick(4), self.pick(bytes.len().max(1) as u32) as usize);
        self.say(|| format!("damages {path} (mode {how}, position {at})"));
        match (how, bytes.get_mut(at)) {
            (0, _) => return self.disk.replace(path, None),
            (1, Some(byte)) => *byte ^= 0x10,
            (2, _) => bytes.truncate(at),
            _ => bytes.extend([0; 24]),
        }
        self.disk.replace(path, Some(bytes.into()));
    }

    /// Damages an index or snapshot file, which the store can rebuild.
    fn harm_derived(&mut self) {
        let Some((_, log)) = self.any_log() else { return };
        let names = self.disk.folder(&log.folder()).0.into_keys();
        let is_derived = |name: &String| name.ends_with("index") || name.ends_with(".snapshot");
        if let Some(name) = self.one_of(&names.filter(is_derived).collect::<Vec<_>>()) {
            self.harm(&format!("{}/{name}", log.folder()));
        }
    }

    /// Crashes the store and deletes both checkpoint files. Recovery must either restore the logs
    /// from the segments and the journal, or report damage. Returns whether the store recovered.
    pub(super) fn restart_without_checkpoint(&mut self) -> Graded<bool> {
        // Only a checkpoint distinguishes a committed batch from one that was written directly to
        // its segment without its turn being persisted.
        while self.config.place_bytes_min < u64::MAX
            && self.store.turns().0 > self.store.turns().1
            && self.step()?
        {}
        let loses_power = self.config.durability == Durability::Fsync && self.pick(3) > 0;
        // A checkpoint is also needed to distinguish the output files of a compaction from the
        // files that they replace, and to fill a hole before a directly written batch.
        let may_have_holes = loses_power
            || !self.cleaned.is_empty()
            || self.book.persisted.values().any(|log| log.start > 0);
        let may_refuse =
            self.store.is_cleaning() || (self.config.place_bytes_min < u64::MAX && may_have_holes);
        self.die(loses_power);
        self.lose_checkpoints();
        self.settle()?;
        if may_refuse && !self.life.faults.is_empty() {
            return Ok(false);
        }
        self.come_back().map(|()| true)
    }

    fn lose_checkpoints(&mut self) {
        self.say(|| "both checkpoint files are lost".to_owned());
        self.disk.lose_both_checkpoints();
        self.cleaned.values_mut().for_each(|cleaned| cleaned.surely = 0);
        self.has_lost = true;
    }

    /// Shuts the store down, keeps only the log directories, tears the tail of one log, and
    /// restarts.
    pub(super) fn restart_from_folders(&mut self) -> Graded {
        self.stop()?;
        self.die(false);
        self.keep_only_folders();
        if let Some((_, log)) = self.any_log()
            && let Some(last) = Segment::all(&self.disk.folder(&log.folder()))?.pop()
            && let Some(batch) = last.batches.first()
        {
            let torn = &batch.bytes[..self.pick(batch.size() as u32) as usize];
            let base = if self.pick(2) == 0 { last.base } else { log.end() };
            let path = format!("{}/{}", log.folder(), files::name(base, "log"));
            self.disk.replace(&path, Some([self.disk.bytes(&path), torn].concat().into()));
        }
        self.come_back()
    }

    fn keep_only_folders(&mut self) {
        self.lose_checkpoints();
        for name in verdict_core::store::export::JOURNAL_FILES {
            self.disk.replace(name, None);
        }
        (self.book, self.promised) = (Book::new(self.book.persisted.clone()), None);
    }

    /// Corrupts records and checks that they are never served, that their log is neither truncated
    /// nor recreated, and that restoring the file restores the log.
    pub(super) fn damage_records(&mut self) -> Graded {
        let Some((id, log)) = self.any_log() else { return Ok(()) };
        let all = Segment::all(&self.disk.folder(&log.folder()))?;
        let Some(segment) = self.one_of(&all) else { return Ok(()) };
        let last = segment.batches.last().filter(|last| last.end() > log.start);
        let Some(last) = last else { return Ok(()) };
        self.stop()?;
        self.die(true);
        let path = format!("{}/{}", log.folder(), files::name(segment.base, "log"));
        let mut bytes = segment.bytes().to_vec();
        let (is_cut, is_alone) = (self.pick(2) == 0, self.pick(3) == 2);
        let byte = bytes.pop().filter(|_| !is_cut);
        bytes.extend(byte.map(|byte| byte ^ 1));
        self.say(|| format!("damages {path} (truncated: {is_cut})"));
        self.disk.replace(&path, Some(Bytes::from(bytes)));
        if is_alone {
            self.keep_only_folders();
        }
        for _ in 0..2 {
            self.settle()?;
            let is_noticed = is_cut || is_alone;
            same("number of logs reported as damaged", self.life.faults.len(), is_noticed.into())?;
            same(
                "whether the damaged log is served",
                self.life.found.contains_key(&id),
                !is_noticed,
            )?;
            holds("a damaged log must not be treated as missing", self.store.holds(id))?;
            holds(
                "the name of a damaged log must not be free",
                !self.store.is_free(id, &log.topic),
            )?;
            let told = self.read(id, Wanted::all(last.end() - 1, log.end(), 1))?;
            let right = if is_alone { StorageError::UnknownLog } else { StorageError::Corrupt };
            same("result of reading the damaged batch", told, Err(right))?;
            if log.is_compacted() && self.begin_cleaning().is_some_and(|(_, end)| last.end() <= end)
            {
                self.settle()?;
                same(
                    "result of compacting the damaged log",
                    self.life.cleaned,
                    Some(false).filter(|_| !is_noticed),
                )?;
                holds(
                    "compaction of a damaged log must not be retried",
                    !is_noticed && self.begin_cleaning().is_none(),
                )?;
                let names = self.disk.folder(&log.folder()).0.into_keys();
                same(
                    "number of .cleaned files left by the failed compaction",
                    names.filter(|name| name.ends_with(".cleaned")).count(),
                    0,
                )?;
            }
            self.die(false);
        }
        if is_alone {
            return Ok(());
        }
        self.disk.replace(&path, Some(segment.bytes()));
        self.come_back()?;
        self.inspect()
    }
}

/// Checks that a recovered log has everything that a partition needs to rebuild its producer state
/// and leader epochs.
fn is_found(log: &Log, found: &RecoveredLog, cleaned_to: i64) -> Graded {
    same("log start and end offset", (found.log_start, found.log_end), (log.start, log.end()))?;
    let known = found.snapshot.as_ref().map_or(0, |(offset, _)| *offset);
    if let Some((_, bytes)) = &found.snapshot {
        same("producer snapshot", bytes, &log.snapshot(known).bytes)?;
        same(
            "leader epochs at the snapshot",
            &found.leader_epochs,
            &log.snapshot(known).leader_epochs,
        )?;
    }
    let from = if found.snapshot.is_some() { known } else { log.start.max(cleaned_to) };
    let tail = found.tail.iter().filter(|it| known > 0 || it.header.last_offset() >= from);
    let told: Vec<_> = tail.map(|it| (it.header.base_offset, it.marker.is_some())).collect();
    let right = log.from(from).map(|batch| (batch.base(), batch.header.is_control()));
    same("batches after the snapshot", told, right.collect())?;
    let right = log.snapshot(log.end()).leader_epochs;
    let is_wrong = |epoch: &&(i32, i64)| epoch.1 > from && !right.contains(epoch);
    same("leader epoch that the log never had", found.leader_epochs.iter().find(is_wrong), None)?;
    let told = found.aborted.iter().filter(|txn| (log.start..known).contains(&txn.last_offset));
    let right = log.aborted(log.start).filter(|txn| txn.last_offset < known);
    same("aborted transactions", told.copied().collect::<Vec<_>>(), right.collect())
}
