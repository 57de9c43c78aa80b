//! A log's closed segments replaced by cleaned ones, one log at a time.
//!
//! ```text
//! read, twice ─► .cleaned files, synced ─► in memory ─► checkpoint ─► renamed, synced ─► checkpoint
//! ```
//!
//! Renamed means: the new files get their names, the folder is synced, what they replaced goes, the
//! folder is synced again.
//!
//! The checkpoint is the moment at which the new files count: a start before it removes them, one
//! after it puts them in their places (Apache Kafka renames to `.swap` there). Until they are,
//! readers find them under the cleaning's names; a read that was under way while files were
//! replaced begins again, so bytes and transaction index are always of the same age.

mod pieces;

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use super::{Purpose, Store};
use crate::clean::{CleanPlan, Cleaner, Job, JobDone};
use crate::io::{FileError, FileOp, FileOutcome, FilePath, FileResult, Ticket};
use crate::mark;
use crate::partition::AbortedTxn;
use crate::store::events::StoreEvent;
use crate::store::files::Kind;
use crate::store::files::SEGMENT_KINDS;
use crate::store::log::Log;
use crate::store::log::segment::Segment;
use crate::time::Timestamp;
use crate::types::{Offset, PartitionId};

/// The cleaning in progress, and the jobs that work for it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Cleanings {
    pub(crate) current: Option<Box<Cleaning>>,
    /// How many have begun in this life.
    pub(crate) begun: u64,
    /// A checkpoint of this life is durable, so that none speaks of cleanings of an earlier one.
    pub(crate) allowed: bool,
    pub(crate) jobs: VecDeque<(Ticket, Job)>,
}

/// What could be cleaned of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cleanable {
    /// Base offset of the first segment.
    pub start: Offset,
    /// Earlier cleanings have left holes below this offset only.
    pub holes_end: Offset,
    /// Everything below was cleaned before.
    pub first_dirty: Offset,
    /// Everything below may be: a segment's base offset.
    pub end: Offset,
    /// Bytes below `first_dirty`.
    pub clean_bytes: u64,
    /// Bytes from there to `end`.
    pub dirty_bytes: u64,
    /// Timestamp of the first batch of the first dirty segment in ms, -1 when unknown.
    pub dirty_since_ms: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Stage {
    /// Reading the dirty segments for their keys.
    Collect,
    /// Reading all of them for what stays.
    Filter,
    /// The files are there; a checkpoint that knows nothing of them is being written.
    Install,
    /// In use; waits for a checkpoint.
    Commit,
    /// Files get their names.
    Rename,
    /// They have them; waits for a checkpoint that says so. Before it is durable a start would
    /// take what the next cleaning of the log has begun to write for this one's.
    Settle,
}

/// A segment that is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Source {
    base: Offset,
    size: u64,
}

/// A cleaning in progress.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Cleaning {
    /// Tells its operations from those of an earlier one.
    number: u64,
    id: PartitionId,
    folder: String,
    segment_bytes: u32,
    end: Offset,
    clean_end: Offset,
    /// Where holes end, and whether the folder says so already.
    cleaned_to: (Offset, bool),
    /// `None` while a job has it.
    cleaner: Option<Box<Cleaner>>,
    sources: Vec<Source>,
    stage: Stage,
    /// The source that is read, and where.
    at: usize,
    position: u64,
    needed: u64,
    /// The new segment that is being written.
    output: Option<Segment>,
    outputs: Vec<Segment>,
    aborted: Vec<AbortedTxn>,
    /// The first one is under way while it is `busy`.
    queue: VecDeque<FileOp>,
    busy: bool,
    job: Option<Ticket>,
}

impl Store {
    /// What could be cleaned of a log whose records below `bound` are decided; `old_ms` leaves
    /// segments alone that have a later timestamp. `None` when there is nothing.
    #[must_use]
    pub fn cleanable(&self, id: PartitionId, bound: Offset, old_ms: i64) -> Option<Cleanable> {
        let log = self.logs.by_id.get(&id)?;
        if log.offline || log.cleaned.impossible {
            return None;
        }
        let count = cleanable_segments(log, bound, old_ms);
        let end = log.segments.get(count)?.base;
        let first_dirty = log.cleaned.end.max(log.log_start).min(end);
        let mut found = Cleanable {
            start: log.segments.first()?.base,
            holes_end: log.cleaned.holes_end,
            first_dirty,
            end,
            clean_bytes: 0,
            dirty_bytes: 0,
            dirty_since_ms: -1,
        };
        for (segment, next) in log.segments[..count].iter().zip(&log.segments[1..]) {
            if next.base <= first_dirty {
                found.clean_bytes += segment.size;
            } else {
                if found.dirty_bytes == 0 {
                    found.dirty_since_ms = segment.first_timestamp;
                }
                found.dirty_bytes += segment.size;
            }
        }
        (count > 0).then_some(found)
    }

    /// Whether a log is being cleaned; only one is at a time.
    #[must_use]
    pub const fn is_cleaning(&self) -> bool {
        self.cleanings.current.is_some()
    }

    /// Begins to clean a log below [`CleanPlan::end`], which [`Store::cleanable`] named. Ends with
    /// [`StoreEvent::CleaningEnded`].
    pub fn begin_cleaning(&mut self, id: PartitionId, plan: CleanPlan) {
        let Some(log) = self.logs.by_id.get(&id) else { return };
        if self.cleanings.current.is_some()
            || self.faulted
            || self.stopping
            || !self.cleanings.allowed
        {
            return;
        }
        let sources: Vec<Source> = log
            .segments
            .iter()
            .take_while(|segment| segment.base < plan.end)
            .map(|segment| Source { base: segment.base, size: segment.size })
            .collect();
        let (end, first_dirty) = (plan.end, plan.first_dirty);
        let dirty = sources.iter().skip(1).filter(|source| source.base <= first_dirty).count();
        self.cleanings.begun += 1;
        self.cleanings.current = Some(Box::new(Cleaning {
            number: self.cleanings.begun,
            id,
            folder: log.folder.name.clone(),
            segment_bytes: log.limits.segment_bytes,
            end,
            clean_end: first_dirty,
            cleaned_to: (log.cleaned.holes_end.max(end), log.cleaned.holes_end >= end),
            cleaner: Some(Box::new(Cleaner::new(plan))),
            at: if first_dirty >= end { sources.len() } else { dirty },
            sources,
            stage: Stage::Collect,
            position: 0,
            needed: 0,
            output: None,
            outputs: Vec::new(),
            aborted: Vec::new(),
            queue: VecDeque::new(),
            busy: false,
            job: None,
        }));
        mark!(CleaningBegun);
        self.pump();
    }

    /// The next job to be run.
    pub fn poll_job(&mut self) -> Option<(Ticket, Job)> {
        self.cleanings.jobs.pop_front()
    }

    /// A job has ended.
    pub fn job_done(&mut self, ticket: Ticket, done: JobDone) {
        if let Some(mut cleaning) = self.cleanings.current.take_if(|it| it.job == Some(ticket)) {
            cleaning.job = None;
            cleaning.cleaner = Some(done.cleaner);
            let taken = done
                .piece
                .map_err(|_| ())
                .and_then(|piece| cleaning.take_piece(piece, self.config.index_interval_bytes));
            let id = cleaning.id;
            self.cleanings.current = Some(cleaning);
            if taken.is_err() {
                mark!(CleaningFoundDamage);
                if let Some(log) = self.logs.by_id.get_mut(&id) {
                    log.cleaned.impossible = true;
                }
                self.abandon_cleaning();
            }
        }
        self.pump();
    }

    /// Goes on as far as that is possible.
    pub(crate) fn run_cleaning(&mut self) {
        if self.stopping
            && self.cleanings.current.as_ref().is_some_and(|it| it.stage < Stage::Commit)
        {
            self.abandon_cleaning();
        }
        while let Some(mut cleaning) = self.cleanings.current.take() {
            if cleaning.busy || cleaning.job.is_some() || self.retries.at.is_some() {
                self.cleanings.current = Some(cleaning);
                return;
            }
            if let Some(op) = cleaning.queue.front() {
                let op = op.clone();
                if cleaning.stage == Stage::Rename {
                    self.readers_follow(&cleaning, &op);
                }
                cleaning.busy = true;
                let number = cleaning.number;
                self.cleanings.current = Some(cleaning);
                self.emit(Purpose::Cleaning(number), op);
                return;
            }
            let waits = match cleaning.stage {
                Stage::Collect | Stage::Filter => {
                    cleaning.next_piece(self.config.scan_chunk_bytes);
                    false
                }
                Stage::Install if self.checkpoints.current.is_some() => true,
                Stage::Install => {
                    if !self.install(&mut cleaning) {
                        self.cleanings.current = Some(cleaning);
                        return self.abandon_cleaning();
                    }
                    cleaning.stage = Stage::Commit;
                    true
                }
                Stage::Commit => true,
                Stage::Rename if self.checkpoints.current.is_some() => true,
                Stage::Rename => {
                    self.files_renamed(cleaning.id);
                    cleaning.stage = Stage::Settle;
                    true
                }
                Stage::Settle => true,
            };
            self.cleanings.current = Some(cleaning);
            if waits {
                return;
            }
        }
    }

    /// An operation of the cleaning has ended.
    pub(crate) fn cleaning_op_done(&mut self, now: Timestamp, number: u64, result: FileResult) {
        let Some(cleaning) = self.cleanings.current.as_mut().filter(|it| it.number == number)
        else {
            return;
        };
        cleaning.busy = false;
        let Some(op) = cleaning.queue.pop_front() else { return };
        match (result, cleaning.stage) {
            (Ok(FileOutcome::Bytes(bytes)), Stage::Collect | Stage::Filter) => self.emit_job(bytes),
            // A rename that failed may have been done nevertheless.
            (Ok(_), _) | (Err(FileError::NotFound), Stage::Rename) => {}
            (Err(_), Stage::Rename) if matches!(op, FileOp::SyncFolder { .. }) => {
                self.fault(alloc::format!("a sync failed after a cleaning: {op:.80?}"));
            }
            (Err(error), Stage::Rename) => {
                mark!(CleaningRenameRetried);
                self.readers_stay(&op);
                if let Some(cleaning) = &mut self.cleanings.current {
                    cleaning.queue.push_front(op);
                }
                self.retry_later(now, error);
            }
            (Err(_), _) => self.abandon_cleaning(),
        }
    }

    fn emit_job(&mut self, bytes: Bytes) {
        let Some(cleaning) = self.cleanings.current.as_mut() else { return };
        let Some(cleaner) = cleaning.cleaner.take() else { return };
        let job = match cleaning.stage {
            Stage::Collect => Job::collect(cleaner, bytes),
            _ => Job::filter(cleaner, bytes),
        };
        let ticket = Ticket(self.out.next_ticket);
        self.out.next_ticket += 1;
        cleaning.job = Some(ticket);
        self.cleanings.jobs.push_back((ticket, job));
    }

    /// Nothing of it was taken into use: its files go, and it may be tried again.
    fn abandon_cleaning(&mut self) {
        let Some(cleaning) = self.cleanings.current.take() else { return };
        mark!(CleaningAbandoned);
        let written = cleaning.outputs.iter().chain(cleaning.output.as_ref());
        for base in written.map(|segment| segment.base).collect::<Vec<_>>() {
            for kind in SEGMENT_KINDS {
                let path = kind.cleaned_path(&cleaning.folder, base);
                self.emit(Purpose::Tidy, FileOp::Remove { path });
            }
        }
        self.out.events.push_back(StoreEvent::CleaningEnded { id: cleaning.id, done: false });
    }

    /// The log is gone; whatever is in flight for it comes to nothing.
    pub(crate) fn cleaning_lost_log(&mut self, id: PartitionId) {
        if self.cleanings.current.take_if(|cleaning| cleaning.id == id).is_some() {
            self.out.events.push_back(StoreEvent::CleaningEnded { id, done: false });
        }
    }

    /// Returns the segment files that a cleaning has replaced in memory but not yet in a durable
    /// checkpoint. Recovery still resolves the journal's references against them.
    pub(crate) fn replaced_segments(&self) -> impl Iterator<Item = FilePath> {
        let installed = self.cleanings.current.iter().filter(|it| it.stage == Stage::Commit);
        installed.flat_map(|cleaning| {
            cleaning.sources.iter().map(|source| Kind::Log.path(&cleaning.folder, source.base))
        })
    }

    /// Takes the new segments into use; `false` when the log has changed below them.
    fn install(&mut self, cleaning: &mut Cleaning) -> bool {
        let Some(log) = self.logs.by_id.get_mut(&cleaning.id) else { return false };
        let count = cleaning.sources.len();
        let same = log.segments.len() > count
            && log.segments.iter().zip(&cleaning.sources).all(|(segment, source)| {
                segment.base == source.base && segment.size == source.size
            })
            && log.segments[count].base == cleaning.end;
        if !same {
            mark!(CleaningOvertaken);
            return false;
        }
        let rest = log.segments.split_off(count);
        log.segments = cleaning.outputs.iter().cloned().chain(rest).collect();
        log.cleaned.end = cleaning.clean_end;
        log.cleaned.holes_end = cleaning.cleaned_to.0;
        log.cleaned.replaced = log.cleaned.replaced.wrapping_add(1);
        while log.recent.batches.front().is_some_and(|batch| batch.block.end() <= cleaning.end) {
            if let Some(batch) = log.recent.batches.pop_front() {
                self.logs.cache.removed(&batch.block);
            }
        }
        mark!(CleaningInstalled);
        self.checkpoints.dirty.insert(cleaning.id);
        self.out.events.push_back(StoreEvent::LogCleaned {
            id: cleaning.id,
            end: cleaning.end,
            aborted: core::mem::take(&mut cleaning.aborted),
        });
        self.ask_for_checkpoint();
        true
    }

    /// A checkpoint is durable: when it knows of the new segments, their files get their names;
    /// when it knows that they have them, the cleaning is over.
    pub(crate) fn cleaning_checkpointed(&mut self) {
        self.cleanings.allowed = true;
        if let Some(cleaning) = self.cleanings.current.take_if(|it| it.stage == Stage::Settle) {
            mark!(CleaningDone);
            self.out.events.push_back(StoreEvent::CleaningEnded { id: cleaning.id, done: true });
        }
        let Some(cleaning) = self.cleanings.current.as_mut().filter(|it| it.stage == Stage::Commit)
        else {
            return;
        };
        cleaning.stage = Stage::Rename;
        let folder = &cleaning.folder;
        for segment in &cleaning.outputs {
            for kind in SEGMENT_KINDS {
                let target = kind.path(folder, segment.base);
                cleaning.queue.push_back(
                    if kind == Kind::TxnIndex && segment.txn.last().is_none() {
                        FileOp::Remove { path: target }
                    } else {
                        let source = kind.cleaned_path(folder, segment.base);
                        FileOp::Rename { source, target }
                    },
                );
            }
        }
        // What is not synced is lost in any order. Without a checkpoint nobody would know that the
        // one file is missing whose place another was to take.
        let folder_now = FilePath::from(folder.as_str());
        cleaning.queue.push_back(FileOp::SyncFolder { folder: folder_now });
        for source in &cleaning.sources {
            if cleaning.outputs.iter().all(|segment| segment.base != source.base) {
                for kind in SEGMENT_KINDS {
                    let path = kind.path(folder, source.base);
                    cleaning.queue.push_back(FileOp::Remove { path });
                }
            }
        }
        let folder = FilePath::from(folder.as_str());
        cleaning.queue.push_back(FileOp::SyncFolder { folder });
    }

    /// Operations of a lane keep their order, so what is read from here on finds the new name;
    /// what was under way before a failed rename begins again.
    fn readers_follow(&mut self, cleaning: &Cleaning, op: &FileOp) {
        let FileOp::Rename { source, .. } = op else { return };
        let Some(log) = self.logs.by_id.get_mut(&cleaning.id) else { return };
        for segment in &mut log.segments {
            if *source == Kind::Log.cleaned_path(&cleaning.folder, segment.base) {
                segment.aside = false;
                log.cleaned.replaced = log.cleaned.replaced.wrapping_add(1);
            }
        }
    }

    /// The file has the cleaning's name still.
    fn readers_stay(&mut self, op: &FileOp) {
        let (FileOp::Rename { source, .. }, Some(cleaning)) = (op, &self.cleanings.current) else {
            return;
        };
        let Some(log) = self.logs.by_id.get_mut(&cleaning.id) else { return };
        for segment in &mut log.segments {
            if *source == Kind::Log.cleaned_path(&cleaning.folder, segment.base) {
                segment.aside = true;
                log.cleaned.replaced = log.cleaned.replaced.wrapping_add(1);
            }
        }
    }

    /// All files have their names, durably.
    fn files_renamed(&mut self, id: PartitionId) {
        if let Some(log) = self.logs.by_id.get_mut(&id) {
            for segment in &mut log.segments {
                segment.cleaned = false;
                segment.aside = false;
            }
            self.checkpoints.dirty.insert(id);
        }
        self.ask_for_checkpoint();
    }
}

/// How many of a log's first segments are closed, written, decided and old enough.
fn cleanable_segments(log: &Log, bound: Offset, old_ms: i64) -> usize {
    log.segments
        .iter()
        .zip(log.segments.iter().skip(1))
        .take_while(|(segment, next)| {
            next.base <= bound
                && segment.written == segment.size
                && segment.max_timestamp <= old_ms
                && !segment.cleaned
        })
        .count()
}
