//! Replaces a log's closed segments with cleaned ones. The runs of different logs are
//! independent, but share their checkpoints ([`schedule`]).
//!
//! ```text
//! two passes ─► .cleaned files, synced ─► in memory ─► checkpoint ─► renamed, synced ─► checkpoint
//! ```
//!
//! The rename stage renames the new files, syncs the directory, removes the replaced files and
//! syncs the directory again.
//!
//! The first checkpoint is the commit point (Apache Kafka renames to `.swap` at this point).
//! Recovery removes the new files after a crash before it, and renames them into place after a
//! later crash. Until the rename, reads use the `.cleaned` names. A read that was in flight while
//! files were replaced is restarted, so its data and transaction index are always consistent.

mod chunks;
mod schedule;

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

pub(crate) use self::schedule::CleaningState;
use super::{FileOpPurpose, Store};
use crate::StoreStatus;
use crate::clean::{CleanPlan, Cleaner, CleanerJob, CleanerJobResult};
use crate::config::StoreConfig;
use crate::events::StoreEvent;
use crate::files::{LogFileKind, SEGMENT_KINDS};
use crate::io::{FileError, FileOp, FileOutcome, FilePath, FileResult, Ticket};
use crate::journal_erasure::JournalErasure;
use crate::log::Log;
use crate::log::registry::LogRegistry;
use crate::log::segment::Segment;
use crate::mark;
use crate::outbox::{StoreOutbox, WriteFailure};
use crate::partition::AbortedTxn;
use crate::repeated_read::{Agreement, RepeatedRead};
use crate::types::{Offset, PartitionId};
use verdict_txn::invariants::impossible;

/// The number of failed runs after which a log without known damage is skipped until the next
/// restart. A bad read fails only one.
const FAILED_RUNS_MAX: u8 = 3;

/// The cleanable range of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanableRange {
    /// Base offset of the first segment.
    pub start: Offset,
    /// Upper bound of the offset gaps left by earlier cleaning runs.
    pub holes_end: Offset,
    /// First dirty offset. Everything below it has already been cleaned.
    pub first_dirty: Offset,
    /// End of the cleanable range; the base offset of a segment.
    pub end: Offset,
    /// Bytes below `first_dirty`.
    pub clean_bytes: u64,
    /// Bytes from `first_dirty` to `end`.
    pub dirty_bytes: u64,
    /// Timestamp of the first batch of the first dirty segment in ms, -1 when unknown.
    pub dirty_since_ms: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum CleaningStage {
    /// First pass: building the offset map from the dirty segments.
    Collect,
    /// Second pass: copying the retained batches of all segments.
    Filter,
    /// The new files are written. Waiting for any running checkpoint, which does not include them.
    Install,
    /// The new segments are in use. Waiting for a checkpoint that includes them.
    Commit,
    /// Renaming the new files into place.
    Rename,
    /// Waiting for a checkpoint that records the rename. Until it is durable, recovery would
    /// mistake the files of the log's next cleaning run for those of this one.
    AwaitFinalCheckpoint,
}

/// An input segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct SourceSegment {
    base: Offset,
    size: u64,
}

/// A cleaning run in progress.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct CleaningRun {
    /// Distinguishes this run's operations from those of an earlier run.
    number: u64,
    id: PartitionId,
    dir: String,
    segment_bytes: u32,
    end: Offset,
    clean_end: Offset,
    /// The upper bound of offset gaps, and whether the log's directory already records it.
    cleaned_to: (Offset, bool),
    /// `None` while a job owns the cleaner.
    cleaner: Option<Box<Cleaner>>,
    sources: Vec<SourceSegment>,
    stage: CleaningStage,
    /// Index of the source being read. `position` is the byte position in it.
    source_index: usize,
    position: u64,
    needed: u64,
    /// The earlier reads of the current chunk.
    reads: RepeatedRead<Bytes>,
    /// The new segment that is being written.
    output: Option<Segment>,
    outputs: Vec<Segment>,
    aborted: Vec<AbortedTxn>,
    /// Pending file operations. The first is in flight while `busy` is set.
    queue: VecDeque<FileOp>,
    busy: bool,
    job: Option<Ticket>,
}

impl Store {
    /// Returns the cleanable range of a log, or `None` if it is empty. All transactions below
    /// `bound` must be decided. Segments with a timestamp after `old_ms` are excluded.
    #[must_use]
    pub fn cleanable(&self, id: PartitionId, bound: Offset, old_ms: i64) -> Option<CleanableRange> {
        let log = self.logs.by_id.get(&id)?;
        if log.offline || log.has_damaged_segment() || log.cleaned.failed_runs >= FAILED_RUNS_MAX {
            return None;
        }
        let count = cleanable_segments(log, bound, old_ms);
        let end = log.segments.get(count)?.base;
        let first_dirty = log.cleaned.end.max(log.log_start).min(end);
        let mut found = CleanableRange {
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

    /// Returns whether any log is being cleaned.
    #[must_use]
    pub const fn is_cleaning(&self) -> bool {
        self.cleanings.count() > 0
    }

    /// Limits the number of logs that are copied at once.
    #[doc(hidden)]
    pub const fn set_cleaner_threads(&mut self, threads: usize) {
        self.cleanings.threads = threads;
    }

    /// Returns whether another log can join the cleaning runs in progress.
    #[doc(hidden)]
    pub fn has_room_for_cleaning(&self) -> bool {
        self.cleanings.has_room()
    }

    #[doc(hidden)]
    pub fn is_cleaning_log(&self, id: PartitionId) -> bool {
        self.cleanings.has_log(id)
    }

    /// Begins cleaning a log below [`CleanPlan::end`], which must come from [`Store::cleanable`].
    /// Emits [`StoreEvent::CleaningEnded`] when the run ends.
    pub fn begin_cleaning(&mut self, id: PartitionId, plan: CleanPlan) {
        let Some(log) = self.logs.by_id.get(&id) else { return };
        if self.is_cleaning_log(id)
            || self.status.faulted
            || self.status.stopping
            || !self.cleanings.allowed
        {
            return;
        }
        let sources: Vec<SourceSegment> = log
            .segments
            .iter()
            .take_while(|segment| segment.base < plan.end)
            .map(|segment| SourceSegment { base: segment.base, size: segment.size })
            .collect();
        let end = plan.end;
        let first_dirty = plan.first_dirty;
        let dirty = sources.iter().skip(1).filter(|source| source.base <= first_dirty).count();
        self.cleanings.begun += 1;
        if self.is_cleaning() {
            mark!(CleaningConcurrent);
        }
        self.cleanings.enqueue(CleaningRun {
            number: self.cleanings.begun,
            id,
            dir: log.dir.name.clone(),
            segment_bytes: log.limits.segment_bytes,
            end,
            clean_end: first_dirty,
            cleaned_to: (log.cleaned.holes_end.max(end), log.cleaned.holes_end >= end),
            cleaner: Some(Box::new(Cleaner::new(plan))),
            source_index: if first_dirty >= end { sources.len() } else { dirty },
            sources,
            stage: CleaningStage::Collect,
            position: 0,
            needed: 0,
            reads: RepeatedRead::default(),
            output: None,
            outputs: Vec::new(),
            aborted: Vec::new(),
            queue: VecDeque::new(),
            busy: false,
            job: None,
        });
        mark!(CleaningBegun);
        self.pump();
    }

    /// Returns whether a file operation or a job is in flight.
    #[doc(hidden)]
    pub fn awaits_driver(&self) -> bool {
        !self.out.in_flight.is_empty() || self.cleanings.active.iter().any(|run| run.job.is_some())
    }

    /// Returns the next job to run.
    pub fn poll_job(&mut self) -> Option<(Ticket, CleanerJob)> {
        self.cleanings.jobs.pop_front()
    }

    /// Handles the result of a job.
    pub fn job_done(&mut self, ticket: Ticket, done: CleanerJobResult) {
        if let Some(mut cleaning) = self.cleanings.take_active(|it| it.job == Some(ticket)) {
            cleaning.job = None;
            cleaning.cleaner = Some(done.cleaner);
            let taken = done
                .piece
                .map_err(|_| ())
                .and_then(|chunk| cleaning.on_chunk_done(chunk, self.config.index_interval_bytes));
            let id = cleaning.id;
            let source = cleaning.sources.get(cleaning.source_index).copied();
            if taken.is_ok() {
                self.cleanings.active.push(cleaning);
            } else {
                mark!(CleaningFoundDamage);
                if let Some(log) = self.logs.by_id.get_mut(&id) {
                    log.cleaned.failed_runs = log.cleaned.failed_runs.saturating_add(1);
                    if let Some(span) = source.and_then(|source| log.span_at(source.base, false)) {
                        self.reads.inspect(
                            id,
                            span,
                            None,
                            &self.config,
                            &mut self.logs,
                            &mut self.out,
                        );
                    }
                }
                self.cleanings.abandon(&cleaning, &mut self.out);
            }
        }
        self.pump();
    }
}

impl CleaningState {
    /// Advances the cleaning runs as far as possible. Returns whether they wait for a new checkpoint.
    pub(crate) fn advance(
        &mut self,
        is_checkpointing: bool,
        config: &StoreConfig,
        status: &StoreStatus,
        logs: &mut LogRegistry,
        out: &mut StoreOutbox,
    ) -> bool {
        if self.count() == 0 {
            return false;
        }
        if status.stopping {
            for cleaning in self.take_all(|run| run.stage < CleaningStage::Commit) {
                self.abandon(&cleaning, out);
            }
        }
        if status.retries.at.is_some() {
            return false;
        }
        while let Some(cleaning) = self.take_runnable() {
            self.advance_run(cleaning, config, logs, out);
        }
        if is_checkpointing {
            return false;
        }
        for mut cleaning in core::mem::take(&mut self.written) {
            if cleaning.stage == CleaningStage::Rename {
                logs.files_renamed(cleaning.id);
                cleaning.stage = CleaningStage::AwaitFinalCheckpoint;
            } else if logs.install_cleaned(&mut cleaning, out) {
                cleaning.stage = CleaningStage::Commit;
            } else {
                self.abandon(&cleaning, out);
                continue;
            }
            self.awaiting_checkpoint.push(cleaning);
        }
        self.needs_checkpoint()
    }

    /// Starts the next file operation of a run, if its stage has one.
    fn advance_run(
        &mut self,
        mut cleaning: CleaningRun,
        config: &StoreConfig,
        logs: &mut LogRegistry,
        out: &mut StoreOutbox,
    ) {
        while cleaning.queue.is_empty() && cleaning.stage < CleaningStage::Install {
            cleaning.next_chunk(config.scan_chunk_bytes);
        }
        let Some(op) = cleaning.queue.front().cloned() else {
            // The next run needs the memory of the offset map.
            cleaning.cleaner = None;
            return self.written.push(cleaning);
        };
        if cleaning.stage == CleaningStage::Rename {
            logs.read_from_final_path(&cleaning, &op);
        }
        cleaning.busy = true;
        out.emit(FileOpPurpose::Cleaning(cleaning.number), op);
        self.active.push(cleaning);
    }

    /// Handles the result of a file operation of a cleaning run.
    pub(crate) fn on_result(
        &mut self,
        number: u64,
        result: FileResult,
        logs: &mut LogRegistry,
        out: &mut StoreOutbox,
    ) -> Result<(), WriteFailure> {
        let Some(mut cleaning) = self.take_active(|it| it.number == number) else {
            return Ok(());
        };
        cleaning.busy = false;
        let op = cleaning.queue.pop_front().expect("the first operation was in flight");
        match (result, cleaning.stage) {
            (Ok(FileOutcome::Bytes(bytes)), CleaningStage::Collect | CleaningStage::Filter) => {
                match cleaning.on_chunk_read(&bytes, logs) {
                    Agreement::Confirmed => self.emit_job(&mut cleaning, bytes, out),
                    Agreement::ReadAgain => cleaning.queue.push_front(op),
                    Agreement::Unstable => {
                        self.abandon(&cleaning, out);
                        return Ok(());
                    }
                }
            }
            // `NotFound` means that an earlier attempt was reported as failed but did rename the
            // file.
            (Ok(_), _) | (Err(FileError::NotFound), CleaningStage::Rename) => {}
            (Err(_), CleaningStage::Rename) if matches!(op, FileOp::SyncFolder { .. }) => {
                return Err(WriteFailure::Fatal(alloc::format!(
                    "sync failed after log cleaning: {op:.80?}"
                )));
            }
            (Err(error), CleaningStage::Rename) => {
                mark!(CleaningRenameRetried);
                logs.read_from_cleaned_path(&cleaning, &op);
                cleaning.queue.push_front(op);
                self.active.push(cleaning);
                return Err(WriteFailure::Retry(error));
            }
            (Err(_), _) => {
                self.abandon(&cleaning, out);
                return Ok(());
            }
        }
        self.active.push(cleaning);
        Ok(())
    }

    fn emit_job(&mut self, cleaning: &mut CleaningRun, bytes: Bytes, out: &mut StoreOutbox) {
        let Some(cleaner) = cleaning.cleaner.take() else {
            return impossible("another job has the cleaner");
        };
        let job = match cleaning.stage {
            CleaningStage::Collect => CleanerJob::collect(cleaner, bytes),
            _ => CleanerJob::filter(cleaner, bytes),
        };
        let ticket = out.next_ticket();
        cleaning.job = Some(ticket);
        self.jobs.push_back((ticket, job));
    }

    /// Aborts a run whose segments are not installed yet and removes its files. It may be retried.
    fn abandon(&mut self, cleaning: &CleaningRun, out: &mut StoreOutbox) {
        mark!(CleaningAbandoned);
        let written = cleaning.outputs.iter().chain(cleaning.output.as_ref());
        for base in written.map(|segment| segment.base).collect::<Vec<_>>() {
            for kind in SEGMENT_KINDS {
                let path = kind.cleaned_path(&cleaning.dir, base);
                out.emit(FileOpPurpose::Cleanup, FileOp::Remove { path });
            }
        }
        self.finish(cleaning.id, false, out);
    }

    fn finish(&mut self, id: PartitionId, done: bool, out: &mut StoreOutbox) {
        self.end(id);
        out.events.push_back(StoreEvent::CleaningEnded { id, done });
    }

    /// Ends the run if its log was deleted. Results of operations in flight are ignored.
    pub(crate) fn cancel(&mut self, id: PartitionId, out: &mut StoreOutbox) {
        if self.has_log(id) {
            self.take_all(|cleaning| cleaning.id == id);
            self.finish(id, false, out);
        }
    }

    /// Returns the segment files that a cleaning has replaced in memory but not yet in a durable
    /// checkpoint. Recovery still resolves the journal's references against them.
    pub(crate) fn replaced_segments(&self) -> impl Iterator<Item = FilePath> {
        let installed =
            self.awaiting_checkpoint.iter().filter(|it| it.stage == CleaningStage::Commit);
        installed.flat_map(|cleaning| {
            cleaning.sources.iter().map(|source| LogFileKind::Log.path(&cleaning.dir, source.base))
        })
    }

    /// Handles a durable checkpoint. Begins the rename of the runs whose new segments it includes,
    /// and ends the runs whose rename it records.
    pub(crate) fn on_checkpoint_durable(
        &mut self,
        erasure: &mut JournalErasure,
        out: &mut StoreOutbox,
    ) {
        self.allowed = true;
        for mut cleaning in core::mem::take(&mut self.awaiting_checkpoint) {
            if cleaning.stage == CleaningStage::Commit {
                cleaning.begin_rename();
                self.to_rename.push(cleaning);
            } else {
                mark!(CleaningDone);
                erasure.note_deletion();
                self.finish(cleaning.id, true, out);
            }
        }
    }
}

impl LogRegistry {
    /// Installs the new segments. Returns `false` if the source segments have changed meanwhile.
    fn install_cleaned(&mut self, cleaning: &mut CleaningRun, out: &mut StoreOutbox) -> bool {
        let Some(log) = self.by_id.get_mut(&cleaning.id) else { return false };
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
        inherit_modification_times(&mut cleaning.outputs, &log.segments);
        log.segments = cleaning.outputs.iter().cloned().chain(rest).collect();
        log.cleaned.end = cleaning.clean_end;
        log.cleaned.failed_runs = 0;
        log.cleaned.holes_end = cleaning.cleaned_to.0;
        log.cleaned.replaced = log.cleaned.replaced.wrapping_add(1);
        while log.recent.batches.front().is_some_and(|batch| batch.block.end() <= cleaning.end) {
            if let Some(batch) = log.recent.batches.pop_front() {
                self.cache.removed(&batch.block);
            }
        }
        mark!(CleaningInstalled);
        self.dirty.insert(cleaning.id);
        out.events.push_back(StoreEvent::LogCleaned {
            id: cleaning.id,
            end: cleaning.end,
            aborted: core::mem::take(&mut cleaning.aborted),
        });
        true
    }

    /// Switches reads to the final file name. Operations in one I/O queue are ordered, so later
    /// reads run after the rename. Reads in flight are restarted if the rename fails.
    fn read_from_final_path(&mut self, cleaning: &CleaningRun, op: &FileOp) {
        let FileOp::Rename { source, .. } = op else { return };
        let Some(log) = self.by_id.get_mut(&cleaning.id) else { return };
        for segment in &mut log.segments {
            if *source == LogFileKind::Log.cleaned_path(&cleaning.dir, segment.base) {
                segment.uses_cleaned_path = false;
                log.cleaned.replaced = log.cleaned.replaced.wrapping_add(1);
            }
        }
    }

    /// Switches reads back to the `.cleaned` name after a failed rename.
    fn read_from_cleaned_path(&mut self, cleaning: &CleaningRun, op: &FileOp) {
        let FileOp::Rename { source, .. } = op else { return };
        let Some(log) = self.by_id.get_mut(&cleaning.id) else { return };
        for segment in &mut log.segments {
            if *source == LogFileKind::Log.cleaned_path(&cleaning.dir, segment.base) {
                segment.uses_cleaned_path = true;
                log.cleaned.replaced = log.cleaned.replaced.wrapping_add(1);
            }
        }
    }

    /// Records that all renames are durable.
    fn files_renamed(&mut self, id: PartitionId) {
        if let Some(log) = self.by_id.get_mut(&id) {
            for segment in &mut log.segments {
                segment.cleaned = false;
                segment.uses_cleaned_path = false;
            }
            self.dirty.insert(id);
        }
    }
}

/// Returns the number of leading segments that are closed, written, decided and old enough.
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

/// Gives each new segment without timestamps the latest time of its sources, so that cleaning does
/// not delay retention.
fn inherit_modification_times(outputs: &mut [Segment], mut sources: &[Segment]) {
    for output in outputs.iter_mut().rev() {
        let (earlier, own) = sources.split_at(sources.partition_point(|it| it.base < output.base));
        sources = earlier;
        if output.max_timestamp < 0 {
            let mut own = own.iter().filter(|source| source.size > 0);
            output.modified_ms =
                own.try_fold(0, |ms, source| Some(source.retention_time()?.max(ms)));
        }
    }
}
