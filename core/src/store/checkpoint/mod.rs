//! Checkpoints: segments, indexes and snapshots made durable, so that the journal can go round.
//!
//! 1. The turn that is persisted now is the one the journal will be replayed from.
//! 2. Log after log, [`LOGS_IN_WORK_MAX`] at a time: the node gives a snapshot, the log is
//!    described as it is at that moment, what it lacks is written to its files. Nothing is synced.
//! 3. One sync makes all of it durable, the folders too. When there is very much, a sync after each
//!    `sync_files_max` files goes before: what waits for the device meanwhile waits less long.
//! 4. The checkpoint file is written beside the old one, synced, renamed, its folder synced; and a
//!    copy of it, for the day on which one of them rots. Only then are journal files used again.
//!
//! A log that is described later than the turn of step 1 holds more than that turn: replaying the
//! journal passes over what a log has already. So nothing in here looks at all logs in one go, and
//! requests are served in between. A crash anywhere leaves the old checkpoint or the new one, and
//! the journal still holds what the old one needs; files are only added to, or replaced by a rename,
//! as long as the old one speaks of them.

mod log_files;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;

use self::log_files::LogFiles;
use super::{Purpose, Store};
use crate::io::{FileError, FileOp, FilePath, FileResult, Lane, Ticket};
use crate::mark;
use crate::store::config::Durability;
use crate::store::events::{LogSnapshot, StoreEvent};
use crate::store::files::checkpoint;
use crate::store::files::{self, Kind, replace_ops};
use crate::store::log::sync_set::SyncSet;
use crate::store::log::{Folder, Log};
use crate::time::Timestamp;
use crate::types::{Offset, PartitionId};

/// Logs that are asked about, or wait for their segment, at most.
const LOGS_IN_WORK_MAX: usize = 16;
/// Operations of a checkpoint under way at most, but for those of one log.
const OPS_IN_FLIGHT_MAX: usize = 64;
/// Snapshots kept per log, as Apache Kafka keeps them.
const SNAPSHOTS_KEPT: usize = 2;

/// The checkpoint in progress, and what the next one is for.
#[derive(Clone, Debug, Default)]
pub(crate) struct Checkpoints {
    pub(crate) current: Option<Box<Checkpoint>>,
    /// Logs that changed since the last one began.
    pub(crate) dirty: BTreeSet<PartitionId>,
    /// Something other than a log's contents changed: a log was deleted, a start is to be made.
    pub(crate) root_dirty: bool,
    /// The node was told that one is due.
    pub(crate) asked: bool,
    /// The last one failed.
    pub(crate) again: bool,
    /// When the last one was durable.
    pub(crate) last_at: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Stage {
    /// Changed logs are described and their files written.
    Logs,
    /// One sync for all of them is under way. What the checkpoint file will say is fixed.
    Sync(Bytes),
    /// The checkpoint file: what is left to do, one after the other.
    Root(VecDeque<(RootStep, FileOp)>),
    /// Durable; old snapshots of the logs from this one on are still to be removed.
    Tidy(usize),
}

/// What an operation on the checkpoint files does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum RootStep {
    /// Removes what an earlier try left.
    Clear,
    /// Writes one of them beside the old one, with a sync.
    Write,
    /// Gives the first one its name.
    FirstName,
    /// The same for its copy, or the sync of both names.
    LaterName,
}

impl RootStep {
    /// Whether only a restart is sure to mend its failure. Of a write that was to be synced the
    /// system does not say what failed, so the worse is assumed. Once one file has its name another
    /// try may not write over what that speaks of.
    fn is_final(self, error: FileError) -> bool {
        match self {
            Self::Clear | Self::FirstName => false,
            Self::Write => error != FileError::NoSpace,
            Self::LaterName => true,
        }
    }
}

/// What an operation under way is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Part {
    /// A file of a log; of which segment, if of one.
    Log(PartitionId, Option<Offset>),
    /// A sync of what was written so far.
    Sync,
    /// The checkpoint files.
    Root(RootStep),
}

/// A checkpoint in progress.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Checkpoint {
    generation: u64,
    sequence: u64,
    stage: Stage,
    /// Changed logs nobody has asked about.
    to_do: VecDeque<PartitionId>,
    /// Logs whose snapshot is asked for.
    asked: BTreeSet<PartitionId>,
    /// Described logs whose segment file is behind; their place in `logs`.
    waiting: BTreeMap<PartitionId, usize>,
    /// Described logs.
    logs: Vec<LogFiles>,
    /// Operations under way.
    in_flight: BTreeMap<Ticket, Part>,
    set: SyncSet,
    sync_files_max: usize,
    /// Began when the node was stopping.
    last: bool,
}

impl Checkpoint {
    /// Whether it waits for a log's segment file.
    pub(crate) fn waits_for(&self, id: PartitionId) -> bool {
        self.waiting.contains_key(&id)
    }

    /// Whether there are changed logs that it has not come to.
    pub(crate) fn has_logs_to_come(&self) -> bool {
        !self.to_do.is_empty()
    }

    /// Whether so much was written that it is to be synced before there is more.
    const fn must_sync(&self) -> bool {
        self.set.files.len() >= self.sync_files_max
    }

    /// A log was deleted: there is nothing to make durable any more.
    pub(crate) fn forget(&mut self, id: PartitionId) {
        self.asked.remove(&id);
        self.waiting.remove(&id);
    }
}

impl Store {
    /// Begins a checkpoint of the persisted state. A [`StoreEvent::SnapshotWanted`] follows for
    /// every log that changed since the last one. Ignored while one is in progress.
    pub fn begin_checkpoint(&mut self) {
        if self.checkpoints.current.is_some() || self.faulted {
            return;
        }
        self.checkpoints.asked = false;
        self.checkpoints.again = false;
        self.checkpoints.root_dirty = false;
        self.writing.referred_bytes = 0;
        self.checkpoints.current = Some(Box::new(Checkpoint {
            generation: self.journal.generation(),
            sequence: self.journal.persisted(),
            stage: Stage::Logs,
            to_do: core::mem::take(&mut self.checkpoints.dirty).into_iter().collect(),
            asked: BTreeSet::new(),
            waiting: BTreeMap::new(),
            logs: Vec::new(),
            in_flight: BTreeMap::new(),
            set: SyncSet::default(),
            sync_files_max: self.config.sync_files_max,
            last: self.stopping && !self.journal.is_busy(),
        }));
        self.pump();
    }

    /// The answer to [`StoreEvent::SnapshotWanted`]: the log is described as it is now. Without a
    /// snapshot as of its persisted end it is read as a whole at the next start.
    pub fn snapshot_taken(&mut self, id: PartitionId, snapshot: Option<LogSnapshot>) {
        let Some(checkpoint) = self.checkpoints.current.as_mut() else { return };
        let Some(log) = self.logs.by_id.get_mut(&id) else { return };
        if !checkpoint.asked.remove(&id) {
            return;
        }
        self.checkpoints.dirty.remove(&id);
        let files = LogFiles::describe(log, snapshot);
        checkpoint.waiting.insert(id, checkpoint.logs.len());
        checkpoint.logs.push(files);
        if is_behind(log, log.log_end) {
            self.write_now(id);
        }
        self.segment_written(id);
        self.pump();
    }

    /// A log's segment file has grown: if a checkpoint waited for that, the log's other files are
    /// written now.
    pub(crate) fn segment_written(&mut self, id: PartitionId) {
        let Some(checkpoint) = self.checkpoints.current.as_mut() else { return };
        let (Some(&at), Some(log)) = (checkpoint.waiting.get(&id), self.logs.by_id.get(&id)) else {
            return;
        };
        let files = &mut checkpoint.logs[at];
        if is_behind(log, files.image.log_end) {
            return;
        }
        checkpoint.waiting.remove(&id);
        let ops = files.write(log, &mut checkpoint.set);
        for op in ops {
            self.emit_for_checkpoint(Part::Log(id, log_files::segment_of(&op)), op);
        }
    }

    fn emit_for_checkpoint(&mut self, part: Part, op: FileOp) {
        let ticket = self.emit(Purpose::Checkpoint, op);
        if let Some(checkpoint) = self.checkpoints.current.as_mut() {
            checkpoint.in_flight.insert(ticket, part);
        }
    }

    /// Goes on with the checkpoint as far as it can.
    pub(crate) fn run_checkpoint(&mut self) {
        let Some(checkpoint) = self.checkpoints.current.as_mut() else { return };
        match &mut checkpoint.stage {
            Stage::Logs => {
                self.ask_for_snapshots();
                self.sync_logs();
            }
            Stage::Root(queue) if checkpoint.in_flight.is_empty() => {
                if let Some((step, op)) = queue.pop_front() {
                    self.emit_for_checkpoint(Part::Root(step), op);
                }
            }
            Stage::Sync(_) | Stage::Root(_) => {}
            Stage::Tidy(_) => self.tidy_snapshots(),
        }
    }

    fn ask_for_snapshots(&mut self) {
        let Some(checkpoint) = self.checkpoints.current.as_mut() else { return };
        // With a small journal they are described one after the other, as those of many are.
        let in_work_max = LOGS_IN_WORK_MAX.min(checkpoint.sync_files_max);
        while checkpoint.asked.len() + checkpoint.waiting.len() < in_work_max
            && checkpoint.in_flight.len() < OPS_IN_FLIGHT_MAX
            && !checkpoint.must_sync()
        {
            let Some(id) = checkpoint.to_do.pop_front() else { return };
            if self.logs.by_id.contains_key(&id) {
                checkpoint.asked.insert(id);
                self.out.events.push_back(StoreEvent::SnapshotWanted { id });
            }
        }
    }

    /// All logs are written: one sync for all. What the checkpoint file says is put together here,
    /// before the sync begins: a log deleted from now on is still in it, and its deletion in the
    /// journal behind it.
    fn sync_logs(&mut self) {
        let Some(checkpoint) = self.checkpoints.current.as_mut() else { return };
        let busy = !checkpoint.asked.is_empty()
            || !checkpoint.waiting.is_empty()
            || !checkpoint.in_flight.is_empty();
        let all = checkpoint.to_do.is_empty();
        if busy || !(all || checkpoint.must_sync()) {
            return;
        }
        let mut set = core::mem::take(&mut checkpoint.set);
        if !all {
            return self.emit_for_checkpoint(Part::Sync, set.into_op());
        }
        // New folders of partitions, and removals.
        set.folders.push(FilePath::from(""));
        if self.config.durability == Durability::Os {
            // What the logs hold must not outlast what the journal says of other logs.
            set.add_turns(self.logs.by_id.values());
        }
        let entries = self.logs.by_id.values().map(|log| &log.durable.entry);
        let removed: Vec<_> =
            self.removals.queue.iter().filter_map(|removal| removal.folder.clone()).collect();
        let (generation, sequence) = (checkpoint.generation, checkpoint.sequence);
        // Nothing follows the last one.
        let follow = if checkpoint.last { Durability::Fsync } else { self.config.durability };
        let follow = self.strangers.durability_to_come(follow);
        let file = checkpoint::encode(generation, sequence, entries, &removed, follow);
        checkpoint.stage = Stage::Sync(file);
        self.emit_for_checkpoint(Part::Sync, set.into_op());
    }

    /// One operation of the checkpoint has ended.
    pub(crate) fn checkpoint_op_done(
        &mut self,
        now: Timestamp,
        ticket: Ticket,
        result: &FileResult,
    ) {
        let Some(checkpoint) = self.checkpoints.current.as_mut() else { return };
        let Some(part) = checkpoint.in_flight.remove(&ticket) else { return };
        let gone = match part {
            Part::Log(id, segment) => self.logs.by_id.get(&id).is_none_or(|log| {
                // Deleted, or below the log's start by now.
                segment.is_some_and(|base| base < log.segments[0].base)
            }),
            Part::Sync | Part::Root(_) => false,
        };
        match (result, &mut checkpoint.stage) {
            (_, Stage::Tidy(_)) => {}
            (Err(FileError::NotFound), _) if gone => {}
            (Err(error), _) => self.checkpoint_failed(now, part, *error),
            (Ok(_), Stage::Sync(file)) => {
                checkpoint.stage = Stage::Root(root_ops(file));
            }
            (Ok(_), Stage::Root(queue)) if queue.is_empty() => self.checkpoint_durable(now),
            (Ok(_), _) => {}
        }
    }

    fn checkpoint_failed(&mut self, now: Timestamp, part: Part, error: FileError) {
        let Some(checkpoint) = self.checkpoints.current.take() else { return };
        // What a failed sync was to make durable may be lost while the page looks clean, so only
        // reading the journal again at a restart is sure to bring it back.
        let is_final = match part {
            Part::Log(..) => false,
            Part::Sync => true,
            Part::Root(step) => step.is_final(error),
        };
        if is_final {
            return self.fault(format!("a sync failed during a checkpoint: {error}"));
        }
        mark!(CheckpointRetried);
        let described = checkpoint.logs.iter().map(|files| files.image.id);
        let again = described.chain(checkpoint.to_do).chain(checkpoint.asked);
        self.checkpoints.dirty.extend(again.filter(|id| self.logs.by_id.contains_key(id)));
        self.checkpoints.root_dirty = true;
        self.checkpoints.again = true;
        self.retry_later(now, error);
    }

    fn checkpoint_durable(&mut self, now: Timestamp) {
        let Some(checkpoint) = self.checkpoints.current.as_mut() else { return };
        mark!(CheckpointDone);
        self.checkpoints.last_at = now;
        self.journal.checkpointed(checkpoint.sequence);
        checkpoint.stage = Stage::Tidy(0);
        self.cleaning_checkpointed();
    }

    /// Takes note of what is durable, and removes snapshots that no checkpoint speaks of.
    fn tidy_snapshots(&mut self) {
        loop {
            let Some(checkpoint) = self.checkpoints.current.as_mut() else { return };
            let Stage::Tidy(at) = &mut checkpoint.stage else { return };
            if checkpoint.in_flight.len() >= OPS_IN_FLIGHT_MAX {
                return;
            }
            let Some(files) = checkpoint.logs.get(*at) else {
                if checkpoint.in_flight.is_empty() {
                    self.end_checkpoint();
                }
                return;
            };
            *at += 1;
            let id = files.image.id;
            let Some(log) = self.logs.by_id.get_mut(&id) else { continue };
            files.made_durable(log);
            let old = log.durable.snapshots.len().saturating_sub(SNAPSHOTS_KEPT);
            let old: Vec<Offset> = log.durable.snapshots.drain(..old).collect();
            let folder = log.folder.name.clone();
            for offset in old {
                let path = Kind::Snapshot.path(&folder, offset);
                self.emit_for_checkpoint(Part::Log(id, None), FileOp::Remove { path });
            }
        }
    }

    fn end_checkpoint(&mut self) {
        let Some(checkpoint) = self.checkpoints.current.take() else { return };
        // A log described late in the checkpoint is clean although it includes later turns. Only
        // another checkpoint releases those turns from the journal.
        self.checkpoints.root_dirty |= self.journal.persisted() > checkpoint.sequence;
        if !self.stopping {
            return;
        }
        let last = checkpoint.last && self.cleanings.current.is_none();
        if last && !self.has_changes() && !self.journal.is_busy() {
            self.out.events.push_back(StoreEvent::Stopped);
            self.stopping = false;
        } else {
            self.checkpoints.root_dirty = true;
        }
    }
}

/// Whether a log's folder or segment files lack something below `end`.
fn is_behind(log: &Log, end: Offset) -> bool {
    log.written_end() < end || !matches!(log.folder.state, Folder::Present { .. })
}

/// What makes the checkpoint file durable. Both are written before either has its name: until then
/// nothing speaks of what a try that fails has written.
fn root_ops(file: &Bytes) -> VecDeque<(RootStep, FileOp)> {
    let (mut ops, mut names) = (VecDeque::new(), Vec::new());
    for (name, step) in
        files::CHECKPOINTS.into_iter().zip([RootStep::FirstName, RootStep::LaterName])
    {
        let path = FilePath::from(name);
        let [removal, write, rename] = replace_ops(path, file.clone(), true, Lane::Sync);
        ops.extend([(RootStep::Clear, removal), (RootStep::Write, write)]);
        names.push((step, rename));
    }
    names.push((RootStep::LaterName, FileOp::SyncFolder { folder: FilePath::from("") }));
    ops.extend(names);
    ops
}
