//! Direct writes: large batches are written to their segments first, and the journal stores only
//! references to them.
//!
//! Otherwise large batches would be written twice and fill the journal so fast that appends would
//! wait for checkpoints. First the batches of a group of turns are written to their segments.
//! Then the group's frames are written to the journal, which persists the
//! group. A crash before the frames are written only leaves bytes after the log end offset, as any
//! segment write may. Recovery reads and verifies every referenced batch before accepting it
//! (`recovery::direct_writes`).
//!
//! Rules:
//! * There are no direct writes with `fsync`. The write and a checkpoint would both sync the segment,
//!   and the kernel reports a lost write to only one of them.
//! * After the last durable checkpoint, a log has one run of journaled batches followed by one run
//!   of directly written batches, which includes markers and small batches. Recovery only has to
//!   join these two runs.
//! * The journaled run lies within the checkpoint's last segment, so its position need not be
//!   recorded.
//! * A direct write includes the log's unwritten batches, so a file never has a hole.
//! * A log switches to direct writes only if the segment of its journaled batches is unambiguous:
//!   the last segment of a durable checkpoint, or the first segment of a log that has never rolled.
//!   Internal topics never switch, because their batches are small. Neither does the metadata log,
//!   whose copy is written with its segments.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet, IndexedMap};

use super::{FileOpPurpose, Store};
use crate::config::{Durability, StoreConfig};
use crate::events::StorageError;
use crate::files::{self, LogFileKind};
use crate::io::{FileError, FileOp, FilePath, FileResult, IoQueue};
use crate::journal::frame::{BatchReference, JournalEntry};
use crate::journal::{EndedTurn, JournalWrite};
use crate::log::block::LogBatch;
use crate::log::registry::LogRegistry;
use crate::log::segment::{RollPolicy, Segment};
use crate::log::{Log, LogDirState, SegmentLocation};
use crate::mark;
use crate::outbox::StoreOutbox;
use crate::time::Timestamp;
use crate::types::{Offset, PartitionId, TopicName};
use crate::writing::WritebackState;
use verdict_txn::invariants::impossible;

/// Fraction of a journal file that must be used before a checkpoint is requested to let a log
/// switch to direct writes.
const CHECKPOINT_REQUEST_DIVISOR: u64 = 16;

/// The number of journal files whose size the referenced batches may reach before a checkpoint.
const REFERENCED_JOURNAL_FILES_MAX: u64 = 16;

/// The direct writes of one log for one group of turns.
#[derive(Debug)]
struct LogDirectWrites {
    /// The active segment as it will be once the group is persisted.
    tip: Segment,
    log_start: Offset,
    end: Offset,
    limits: RollPolicy,
    topic: TopicName,
    dir: String,
    writes: Vec<DirectSegmentWrite>,
}

#[derive(Debug)]
struct DirectSegmentWrite {
    location: SegmentLocation,
    data: Vec<Bytes>,
}

impl LogDirectWrites {
    /// Starts at the end of the log, including its unwritten batches.
    fn begin(log: &Log) -> Self {
        let active = log.active();
        let mut tip = Segment::new(active.base);
        (tip.size, tip.first_timestamp) = (active.size, active.first_timestamp);
        let unwritten = log.recent.batches.range(log.recent.batches.len() - log.recent.unwritten..);
        let position = log.first_unwritten().map_or(active.size, |first| first.position);
        let data = unwritten.flat_map(|batch| batch.block.bytes().cloned()).collect();
        let location = SegmentLocation { segment: active.base, position };
        Self {
            tip,
            log_start: log.log_start,
            end: log.log_end,
            limits: log.limits,
            topic: log.topic.topic.clone(),
            dir: log.dir.name.clone(),
            writes: alloc::vec![DirectSegmentWrite { location, data }],
        }
    }

    /// Adds a batch and returns its future location, following the rules of [`Log::append`].
    fn add(&mut self, block: &LogBatch) -> SegmentLocation {
        let header = &block.header;
        let size = block.size();
        if let Some(new) = self.limits.roll(&self.tip, header, size) {
            self.tip = new;
        }
        // The indexes are built when the batch is appended to the log.
        let position = self.tip.add(header, size, u32::MAX);
        let location = SegmentLocation { segment: self.tip.base, position };
        self.end = block.end();
        match self.writes.last_mut() {
            Some(write) if write.location.segment == location.segment => {
                write.data.extend(block.bytes().cloned());
            }
            _ => {
                let data = block.bytes().cloned().collect();
                self.writes.push(DirectSegmentWrite { location, data });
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
pub(crate) struct DirectWritePlanner<'a> {
    logs: &'a IndexedMap<PartitionId, Log>,
    min_bytes: u64,
    runs: ChunkMap<PartitionId, LogDirectWrites>,
    /// A log could switch to direct writes after a checkpoint.
    needs_checkpoint: bool,
}

impl<'a> DirectWritePlanner<'a> {
    /// Creates a planner that treats batches of at least `min_bytes` as large.
    pub(crate) const fn new(logs: &'a IndexedMap<PartitionId, Log>, min_bytes: u64) -> Self {
        Self { logs, min_bytes, runs: ChunkMap::new(), needs_checkpoint: false }
    }

    /// Replaces the directly written batches in a group of turns with references.
    fn replace_with_references(&mut self, turns: &mut [EndedTurn]) {
        turns.iter().for_each(|turn| self.choose(&turn.entries));
        if !self.runs.is_empty() {
            turns.iter_mut().for_each(|turn| self.locate(&mut turn.entries));
        }
    }

    /// Selects the logs that use direct writes.
    fn choose(&mut self, entries: &[JournalEntry]) {
        for entry in entries {
            let JournalEntry::Append { id, block } = entry else { continue };
            if self.runs.contains_key(id) {
                continue;
            }
            let Some(log) = self.logs.get(id) else { continue };
            let large = block.size() >= self.min_bytes
                && !log.topic.topic.is_internal()
                && *id != PartitionId::METADATA;
            let known = allows_direct_writes(log);
            if log.has_direct_writes() || (large && known && !log.recent.busy) {
                self.runs.insert(*id, LogDirectWrites::begin(log));
            } else {
                self.needs_checkpoint |= large && !known;
            }
        }
    }

    /// Assigns locations to one turn's batches and replaces them with references.
    fn locate(&mut self, entries: &mut [JournalEntry]) {
        for entry in entries {
            match entry {
                JournalEntry::LogStart { id, offset } => {
                    if let Some(run) = self.runs.get_mut(id) {
                        run.move_start(*offset);
                    }
                }
                JournalEntry::Append { id, block } => {
                    let Some(run) = self.runs.get_mut(id) else { continue };
                    let at = BatchReference {
                        topic: run.topic.clone(),
                        location: run.add(block),
                        base_offset: block.header.base_offset,
                        end: block.end(),
                        size: block.size(),
                        crc: block.header.crc,
                    };
                    *entry = JournalEntry::Refer { id: *id, at, block: Some(block.clone()) };
                }
                _ => {}
            }
        }
    }
}

/// Returns whether recovery can locate the log's journaled batches. They must be in the last
/// segment of a durable checkpoint, or in the only segment that the log has ever had.
fn allows_direct_writes(log: &Log) -> bool {
    let base = log.active().base;
    let is_first = base == 0 && log.segments.len() == 1;
    let dir_ready = match log.dir.state {
        LogDirState::Present { durable } => durable || is_first,
        LogDirState::Absent | LogDirState::Bare => false,
    };
    dir_ready && !log.offline && (is_first || log.durable.base == Some(base))
}

/// A journal write that is deferred until its batches are in their segments.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct DeferredJournalWrite {
    journal: FileOp,
    /// The logs being written.
    logs: ChunkSet<PartitionId>,
    in_flight: usize,
    failed: Option<FileError>,
}

impl Store {
    /// Emits the next journal write, after its direct segment writes if it has any.
    pub(crate) fn write_journal(&mut self) {
        let min_bytes = self.writing.direct_bytes_min;
        let mut first = DirectWritePlanner::new(&self.logs.by_id, min_bytes);
        let max_bytes = self.config.journal_write_bytes;
        let Some(write) =
            self.journal.next_write(max_bytes, |turns| first.replace_with_references(turns))
        else {
            return;
        };
        let DirectWritePlanner { runs, needs_checkpoint, .. } = first;
        let is_late = write.position > self.config.journal_bytes / CHECKPOINT_REQUEST_DIVISOR;
        if write.switched {
            mark!(JournalSwitched);
        }
        let JournalWrite { file, position, data, state, .. } = write;
        if let Some((state, sync)) = state {
            self.out.emit(FileOpPurpose::JournalState, state.write_op(sync));
        }
        let sync = self.config.durability == Durability::Fsync;
        let path = FilePath::from(files::JOURNAL[file]);
        let journal = FileOp::Write { path, position, data, sync, lane: IoQueue::Journal };
        if runs.is_empty() {
            self.out.emit(FileOpPurpose::Journal, journal);
        } else if sync && min_bytes == u64::MAX {
            // Recovery has found direct writes to this log, and has had no space for the checkpoint
            // that ends them. Until then, the log can use neither the journal nor its segment.
            self.fail_turns(FileError::NoSpace);
            self.report_failed_turns();
        } else {
            self.writing.defer_journal_write(journal, runs, &mut self.logs, &mut self.out);
        }
        if needs_checkpoint && is_late {
            mark!(PlacingAsksForCheckpoint);
            self.request_checkpoint();
        }
    }

    /// Handles the result of a direct write.
    pub(crate) fn direct_write_done(&mut self, now: Timestamp, result: &FileResult) {
        let Some(deferred) = self.writing.deferred.as_mut() else {
            return impossible("no journal write is deferred");
        };
        deferred.in_flight = deferred.in_flight.saturating_sub(1);
        if let Err(error) = *result {
            // If several operations fail, prefer an error other than `NoSpace`, because it is more
            // severe.
            deferred.failed =
                deferred.failed.filter(|known| *known != FileError::NoSpace).or(Some(error));
        }
        if deferred.in_flight > 0 {
            return;
        }
        // The kernel reports a lost write only once, so a checkpoint may have received its error.
        if self.status.faulted {
            deferred.failed.get_or_insert(FileError::Io);
        }
        let Some(deferred) = self.writing.deferred.take() else {
            return impossible("no journal write is deferred");
        };
        for id in &deferred.logs {
            let Some(log) = self.logs.by_id.get_mut(id) else { continue };
            log.recent.busy = false;
            if deferred.failed.is_none() {
                super::advance(log);
            } else {
                log.recent.in_flight = 0;
            }
            self.checkpoints.on_segment_written(*id, &self.logs, &mut self.out);
            self.writing.queue_if_due(*id, &self.config, &self.checkpoints, &mut self.logs);
        }
        match deferred.failed {
            None => {
                self.out.emit(FileOpPurpose::Journal, deferred.journal);
            }
            Some(error) => {
                mark!(PlacingFailed);
                self.fail_turns(error);
                self.report_failed_turns();
                if !self.status.faulted {
                    self.retry_later(now, error);
                }
            }
        }
    }

    /// Handles the failure of a journal write.
    pub(crate) fn journal_write_failed(&mut self, error: FileError) {
        // A combined write and sync does not report which part failed, so assume that the sync did.
        if error != FileError::NoSpace && self.config.durability == Durability::Fsync {
            self.journal.fail(StorageError::Io);
            self.fail_fatally(alloc::format!("failed to write and sync the journal: {error}"));
        } else {
            self.fail_turns(error);
        }
    }

    /// Fails the unpersisted turns after an error that later writes can recover from.
    fn fail_turns(&mut self, error: FileError) {
        mark!(StoreWriteFailed);
        if error != FileError::NoSpace {
            mark!(JournalFailureSurvived);
        }
        self.journal.fail(error.into());
    }
}

impl WritebackState {
    fn defer_journal_write(
        &mut self,
        journal: FileOp,
        runs: ChunkMap<PartitionId, LogDirectWrites>,
        logs: &mut LogRegistry,
        out: &mut StoreOutbox,
    ) {
        mark!(BatchesPlaced);
        let mut deferred =
            DeferredJournalWrite { journal, logs: ChunkSet::new(), in_flight: 0, failed: None };
        for (id, run) in runs {
            if let Some(log) = logs.by_id.get_mut(&id) {
                log.recent.busy = true;
                log.recent.in_flight = log.recent.unwritten;
            }
            deferred.logs.insert(id);
            for DirectSegmentWrite { location, data } in run.writes {
                if data.is_empty() {
                    continue;
                }
                let path = LogFileKind::Log.path(&run.dir, location.segment);
                let position = location.position;
                let write =
                    FileOp::Write { path, position, data, sync: false, lane: IoQueue::Journal };
                out.emit(FileOpPurpose::DirectWrite, write);
                deferred.in_flight += 1;
            }
        }
        self.deferred = Some(alloc::boxed::Box::new(deferred));
    }

    /// Applies a directly written batch to the in-memory log once its turn is persisted.
    pub(crate) fn apply_direct(
        &mut self,
        id: PartitionId,
        location: SegmentLocation,
        block: LogBatch,
        config: &StoreConfig,
        logs: &mut LogRegistry,
    ) {
        let Some(log) = logs.by_id.get_mut(&id) else { return };
        logs.cache.added(id, &block);
        self.direct_write_bytes = self.direct_write_bytes.saturating_add(block.size());
        let rolls = log.append_direct(block, location, config.index_interval_bytes);
        log.record_boundary(config.unread_bytes_min);
        if rolls {
            mark!(SegmentRolled);
        }
        logs.dirty.insert(id);
        self.evict(logs);
    }

    /// Returns whether the journal references so much data that verifying it after a crash would
    /// take long.
    pub(crate) const fn exceeds_direct_write_limit(&self, config: &StoreConfig) -> bool {
        self.direct_write_bytes > config.journal_bytes.saturating_mul(REFERENCED_JOURNAL_FILES_MAX)
    }
}

impl DeferredJournalWrite {
    /// Returns whether the given log is being written.
    pub(crate) fn is_of(&self, id: PartitionId) -> bool {
        self.logs.contains(&id)
    }
}
