//! Direct writes: large batches are written to their segments first, and the journal stores only
//! references to them.
//!
//! Otherwise large batches would be written twice and fill the journal so fast that appends would
//! wait for checkpoints. First the batches of a group of turns are written to their segments (and
//! synced, with `fsync`). Then the group's frames are written to the journal, which persists the
//! group. A crash before the frames are written only leaves bytes after the log end offset, as any
//! segment write may. Recovery reads and verifies every referenced batch before accepting it
//! (`recovery::references`).
//!
//! Rules:
//! * After the last durable checkpoint, a log has one run of journaled batches followed by one run
//!   of directly written batches, which includes markers and small batches. Recovery only has to
//!   join these two runs.
//! * The journaled run lies within the checkpoint's last segment, so its position need not be
//!   recorded.
//! * A direct write includes the log's unwritten batches, so a file never has a hole.
//! * A log switches to direct writes only if the segment of its journaled batches is unambiguous:
//!   the last segment of a durable checkpoint, or the first segment of a log that has never rolled.
//!   Internal topics never switch, because their batches are small.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use super::{Purpose, Store};
use crate::io::{FileError, FileOp, FilePath, FileResult, Lane};
use crate::mark;
use crate::store::config::Durability;
use crate::store::events::StorageError;
use crate::store::files::{self, Kind};
use crate::store::journal::frame::{Entry, Reference};
use crate::store::journal::{JournalWrite, Turn};
use crate::store::log::block::Block;
use crate::store::log::segment::{Limits, Segment};
use crate::store::log::{Folder, Location, Log};
use crate::time::Timestamp;
use crate::types::{Offset, PartitionId, TopicName};

/// Fraction of a journal file that must be used before a checkpoint is requested to let a log
/// switch to direct writes.
const ASK_PARTS: u64 = 16;

/// The direct writes of one log for one group of turns.
#[derive(Debug)]
struct Run {
    /// The active segment as it will be once the group is persisted.
    tip: Segment,
    log_start: Offset,
    end: Offset,
    limits: Limits,
    topic: TopicName,
    folder: String,
    /// No durable checkpoint includes the directory, so its entry may not be durable.
    is_new: bool,
    writes: Vec<RunWrite>,
}

#[derive(Debug)]
struct RunWrite {
    location: Location,
    data: Vec<Bytes>,
    /// Whether the file's directory entry may not be durable.
    creates: bool,
}

impl Run {
    /// Starts at the end of the log, including its unwritten batches.
    fn begin(log: &Log) -> Self {
        let active = log.active();
        let mut tip = Segment::new(active.base);
        (tip.size, tip.first_timestamp) = (active.size, active.first_timestamp);
        let unwritten = log.recent.batches.range(log.recent.batches.len() - log.recent.unwritten..);
        let position = log.first_unwritten().map_or(active.size, |first| first.position);
        let data = unwritten.flat_map(|batch| batch.block.bytes().cloned()).collect();
        let location = Location { segment: active.base, position };
        let creates = active.durable == 0 && log.durable.named_base != Some(active.base);
        Self {
            tip,
            log_start: log.log_start,
            end: log.log_end,
            limits: log.limits,
            topic: log.topic.topic.clone(),
            folder: log.folder.name.clone(),
            is_new: log.folder.state != Folder::Present { durable: true }
                && log.durable.named_base.is_none(),
            writes: alloc::vec![RunWrite { location, data, creates }],
        }
    }

    /// Adds a batch and returns its future location, following the rules of [`Log::append`].
    fn add(&mut self, block: &Block) -> Location {
        let (header, size) = (&block.header, block.size());
        if let Some(new) = self.limits.roll(&self.tip, header, size) {
            self.tip = new;
        }
        // The indexes are built when the batch is appended to the log.
        let position = self.tip.add(header, size, u32::MAX);
        let location = Location { segment: self.tip.base, position };
        self.end = block.end();
        match self.writes.last_mut() {
            Some(write) if write.location.segment == location.segment => {
                write.data.extend(block.bytes().cloned());
            }
            _ => {
                let data = block.bytes().cloned().collect();
                self.writes.push(RunWrite { location, data, creates: true });
            }
        }
        location
    }

    /// Advances the log start offset, rolling the segment if no records remain, as
    /// [`Log::move_start`] does.
    fn move_start(&mut self, offset: Offset) {
        self.log_start = self.log_start.max(offset.min(self.end));
        if let Some(new) = self.tip.closed_at(self.log_start, self.end) {
            self.tip = new;
        }
    }
}

/// Plans the direct writes of a group of turns.
#[derive(Debug)]
pub(crate) struct SegmentFirst<'a> {
    logs: &'a BTreeMap<PartitionId, Log>,
    min_bytes: u64,
    runs: BTreeMap<PartitionId, Run>,
    /// A log could switch to direct writes after a checkpoint.
    is_wanted: bool,
}

impl<'a> SegmentFirst<'a> {
    /// Creates a planner that treats batches of at least `min_bytes` as large.
    pub(crate) const fn new(logs: &'a BTreeMap<PartitionId, Log>, min_bytes: u64) -> Self {
        Self { logs, min_bytes, runs: BTreeMap::new(), is_wanted: false }
    }

    /// Replaces the directly written batches in a group of turns with references.
    fn refer(&mut self, turns: &mut [Turn]) {
        turns.iter().for_each(|turn| self.choose(&turn.entries));
        if !self.runs.is_empty() {
            turns.iter_mut().for_each(|turn| self.locate(&mut turn.entries));
        }
    }

    /// Selects the logs that use direct writes.
    fn choose(&mut self, entries: &[Entry]) {
        for entry in entries {
            let Entry::Append { id, block } = entry else { continue };
            if self.runs.contains_key(id) {
                continue;
            }
            let Some(log) = self.logs.get(id) else { continue };
            let large = block.size() >= self.min_bytes && !log.topic.topic.is_internal();
            let known = is_known(log);
            if log.is_referred() || (large && known && !log.recent.busy) {
                self.runs.insert(*id, Run::begin(log));
            } else {
                self.is_wanted |= large && !known;
            }
        }
    }

    /// Assigns locations to one turn's batches and replaces them with references.
    fn locate(&mut self, entries: &mut [Entry]) {
        for entry in entries {
            match entry {
                Entry::LogStart { id, offset } => {
                    if let Some(run) = self.runs.get_mut(id) {
                        run.move_start(*offset);
                    }
                }
                Entry::Append { id, block } => {
                    let Some(run) = self.runs.get_mut(id) else { continue };
                    let at = Reference {
                        topic: run.topic.clone(),
                        location: run.add(block),
                        base_offset: block.header.base_offset,
                        end: block.end(),
                        size: block.size(),
                        crc: block.header.crc,
                    };
                    *entry = Entry::Refer { id: *id, at, block: Some(block.clone()) };
                }
                _ => {}
            }
        }
    }
}

/// Returns whether recovery can locate the log's journaled batches. They must be in the last
/// segment of a durable checkpoint, or in the only segment that the log has ever had.
fn is_known(log: &Log) -> bool {
    let base = log.active().base;
    let is_first = base == 0 && log.segments.len() == 1;
    let is_there = match log.folder.state {
        Folder::Present { durable } => durable || is_first,
        Folder::Absent | Folder::Bare => false,
    };
    is_there && !log.offline && (is_first || log.durable.base == Some(base))
}

/// A journal write that is deferred until its batches are in their segments.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct HeldWrite {
    journal: FileOp,
    /// The logs being written, each with the last segment written to.
    logs: BTreeMap<PartitionId, Offset>,
    /// Directories with a new file, to be synced after the writes.
    folders: BTreeSet<FilePath>,
    /// The directory syncs have begun.
    pub(crate) syncs_folders: bool,
    left: usize,
    failed: Option<FileError>,
}

impl Store {
    /// Emits the next journal write, after its direct segment writes if it has any.
    pub(crate) fn write_journal(&mut self) {
        let mut first = SegmentFirst::new(&self.logs.by_id, self.config.place_bytes_min);
        let max_bytes = self.config.journal_write_bytes;
        let Some(write) = self.journal.next_write(max_bytes, |turns| first.refer(turns)) else {
            return;
        };
        let SegmentFirst { runs, is_wanted, .. } = first;
        let is_late = write.position > self.config.journal_bytes / ASK_PARTS;
        if write.switched {
            mark!(JournalSwitched);
        }
        let JournalWrite { file, position, data, .. } = write;
        let sync = self.config.durability == Durability::Fsync;
        let path = FilePath::from(files::JOURNAL[file]);
        let journal = FileOp::Write { path, position, data, sync, lane: Lane::Journal };
        if runs.is_empty() {
            self.emit(Purpose::Journal, journal);
        } else {
            self.hold(journal, runs, sync);
        }
        if is_wanted && is_late {
            mark!(PlacingAsksForCheckpoint);
            self.ask_for_checkpoint();
        }
    }

    fn hold(&mut self, journal: FileOp, runs: BTreeMap<PartitionId, Run>, sync: bool) {
        mark!(BatchesPlaced);
        let (mut held, mut ops) = (HeldWrite::new(journal), Vec::new());
        for (id, run) in runs {
            if let Some(log) = self.logs.by_id.get_mut(&id) {
                log.recent.busy = true;
                log.recent.in_flight = log.recent.unwritten;
            }
            for RunWrite { location, data, creates } in run.writes {
                if data.is_empty() {
                    continue;
                }
                if creates && sync {
                    held.folders.insert(FilePath::from(run.folder.as_str()));
                }
                if run.is_new && sync {
                    held.folders.insert(FilePath::from(""));
                }
                held.logs.insert(id, location.segment);
                let path = Kind::Log.path(&run.folder, location.segment);
                let position = location.position;
                ops.push(FileOp::Write { path, position, data, sync, lane: Lane::Journal });
            }
        }
        held.left = ops.len();
        self.writing.held = Some(alloc::boxed::Box::new(held));
        for op in ops {
            self.emit(Purpose::SegmentFirst, op);
        }
    }

    /// Handles the result of a direct write or of a directory sync that precedes a journal write.
    pub(crate) fn segment_first_done(&mut self, now: Timestamp, result: &FileResult) {
        let Some(held) = self.writing.held.as_mut() else { return };
        held.left = held.left.saturating_sub(1);
        if let Err(error) = *result {
            // If several operations fail, prefer an error other than `NoSpace`, because it is more
            // severe.
            held.failed = held.failed.filter(|known| *known != FileError::NoSpace).or(Some(error));
        }
        if held.left > 0 {
            return;
        }
        if held.failed.is_none() && !held.folders.is_empty() {
            let folders = core::mem::take(&mut held.folders);
            held.left = folders.len();
            held.syncs_folders = true;
            for folder in folders {
                self.emit(Purpose::SegmentFirst, FileOp::SyncFolder { folder });
            }
            return;
        }
        let Some(held) = self.writing.held.take() else { return };
        for (id, segment) in &held.logs {
            let Some(log) = self.logs.by_id.get_mut(id) else { continue };
            log.recent.busy = false;
            if held.failed.is_none() {
                super::advance(log);
                log.durable.named_base = Some(*segment);
            } else {
                log.recent.in_flight = 0;
            }
            self.segment_written(*id);
            self.want_write(*id);
        }
        match held.failed {
            None => {
                self.emit(Purpose::Journal, held.journal);
            }
            Some(error) => {
                mark!(PlacingFailed);
                self.journal_write_failed(error);
                self.report_failed_turns();
                if !self.faulted {
                    self.retry_later(now, error);
                }
            }
        }
    }

    /// Applies a directly written batch to the in-memory log once its turn is persisted.
    pub(crate) fn apply_referred(&mut self, id: PartitionId, location: Location, block: Block) {
        let Some(log) = self.logs.by_id.get_mut(&id) else { return };
        self.logs.cache.added(id, &block);
        self.writing.referred_bytes = self.writing.referred_bytes.saturating_add(block.size());
        let rolls = log.append_referred(block, location, self.config.index_interval_bytes);
        log.keep_boundary(self.config.unread_bytes_min);
        if rolls {
            mark!(SegmentRolled);
        }
        self.checkpoints.dirty.insert(id);
        self.evict();
    }

    /// Returns whether the journal references so much data that verifying it after a crash would
    /// take long. The limit is higher with `durability=os`, where a checkpoint's sync is the only
    /// thing that keeps the disk busy.
    pub(crate) const fn much_is_referred(&self) -> bool {
        let journal_files = match self.config.durability {
            Durability::Fsync => 4,
            Durability::Os => 16,
        };
        self.writing.referred_bytes > self.config.journal_bytes.saturating_mul(journal_files)
    }

    /// Handles the failure of a journal write, or of a direct write that preceded it.
    pub(crate) fn journal_write_failed(&mut self, error: FileError) {
        // A combined write and sync does not report which part failed, so assume that the sync did.
        if error != FileError::NoSpace && self.config.durability == Durability::Fsync {
            self.journal.fail(StorageError::Io);
            self.fault(String::from("failed to write and sync the journal"));
        } else {
            mark!(StoreWriteFailed);
            if error != FileError::NoSpace {
                mark!(JournalFailureSurvived);
            }
            self.journal.fail(error.into());
        }
    }
}

impl HeldWrite {
    /// Returns whether the given log is being written.
    pub(crate) fn is_of(&self, id: PartitionId) -> bool {
        self.logs.contains_key(&id)
    }

    const fn new(journal: FileOp) -> Self {
        Self {
            journal,
            logs: BTreeMap::new(),
            folders: BTreeSet::new(),
            syncs_folders: false,
            left: 0,
            failed: None,
        }
    }
}
