//! The storage engine for a node's logs. Its modules, from the bottom up:
//!
//! | module | contents |
//! |---|---|
//! | `files` | file names, and the formats of the small files |
//! | `log` | in-memory state of one log: segments, cached batches, durability |
//! | `journal` | encodes turns as frames and writes them to the two journal files |
//! | `journal_erasure` | overwrites the journal's copies of deleted records |
//! | `writing` | writes batches to segment files and deletes obsolete files |
//! | `checkpoint` | syncs segments so that a journal file can be reused |
//! | `reading` | serves reads |
//! | `inspection` | locates the damage in a segment and restores it from another copy |
//! | `scrub` | verifies all segments in the background |
//! | `disk_full` | keeps the store usable without free space |
//! | `clean`, `cleaning` | log compaction: which records stay, and the rewriting of segments |
//! | `damage` | reports of corrupt or missing data |
//! | `segment_cache` | evicts local segments whose batches are in the bucket |
//! | `backpressure` | load indicators for the request scheduler |
//! | `recovery` | loads the logs from disk at startup |
//! | `maintenance` | checks and repairs a data directory |
//! | `import` | builds a checkpoint from Apache Kafka's files |
//! | `export` | lists a checkpoint's logs in Apache Kafka's layout |
//!
//! The store is a sans-IO state machine: it emits file operations and consumes their results.
//!
//! ```text
//!  append ──► open turn ──► journal (one write, one sync, many turns)
//!                              │ persisted
//!                              ▼
//!           cache ◄── log in memory ──► segment files (page cache) ──► checkpoint (synced)
//! ```
//!
//! Invariants:
//! * A change to a log takes effect only when its turn is persisted in the journal.
//! * The state after a crash is a prefix of the turns that includes every persisted turn. A turn
//!   whose write failed may be included, as long as no later turn was persisted. Its outcome was
//!   reported to the caller as unknown.
//! * Beyond what the checkpoint records, the contents of segments, indexes and snapshots are
//!   undefined. Recovery truncates them to the checkpoint and replays the journal, so a crash at
//!   any point is safe, including during recovery.
//! * A failed fsync is fatal and is never retried (fsyncgate). The store stops accepting appends,
//!   and a restart replays the journal.
//! * Corruption below the checkpoint is reported and never served (as in KAFKA-10614).
//!
//! This crate is internal to Verdict, and can change in any release. Use `verdict_core::store`.

#![no_std]
#![forbid(unsafe_code)]
#![expect(
    missing_docs,
    reason = "an internal item is documented if its name does not say everything"
)]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod backpressure;
mod checkpoint;
pub mod clean;
mod cleaning;
mod config;
pub mod damage;
mod disk_full;
mod events;
pub mod export;
pub mod files;
pub mod fuzz;
pub mod import;
mod index_limit;
mod inspection;
mod invariants;
pub mod journal;
mod journal_erasure;
mod journal_growth;
pub mod log;
pub mod maintenance;
mod metadata_log;
mod outbox;
mod reading;
mod recovery;
#[doc(hidden)]
pub mod repeated_read;
mod scrub;
mod segment_cache;
#[doc(hidden)]
pub mod testing;
#[cfg(test)]
mod tests;
mod turns;
mod writing;

use verdict_io as io;
use verdict_txn::{batch, codec, mark, outstanding, partition, time, txn, types};

use alloc::string::String;

pub use self::backpressure::StorePressure;
use self::checkpoint::CheckpointState;
pub use self::checkpoint::SnapshotKind;
pub use self::cleaning::CleanableRange;
use self::cleaning::CleaningState;
pub use self::config::{Durability, StoreConfig};
pub use self::events::{
    LogSnapshot, ReadId, ReadOutcome, StorageError, StoreEvent, TurnId, WriteProblem,
};
use self::index_limit::IndexLimit;
use self::journal::Journal;
use self::journal_erasure::JournalErasure;
pub use self::journal_growth::GrowthLimits;
use self::journal_growth::JournalGrowth;
pub use self::log::epoch_check::{ChangedEpoch, EpochCheck};
use self::log::registry::LogRegistry;
pub use self::log::remote_index::{CORRUPT_INDEX, RemoteIndex, RemoteIndexEntry};
pub use self::log::walk::{SegmentPart, SegmentSpan, SegmentWalk};
pub use self::metadata_log::{Metadata, MetadataFormat, SnapshotTest};
use self::reading::LogReader;
pub use self::reading::request::{ReadBatches, ReadRequest, SegmentRange};
use self::recovery::StorePhase;
pub use self::recovery::recovered;
pub use self::recovery::recovered::{BatchSummary, RecoveredLog, summary_of};
use self::recovery::unknown_dirs::UnknownDirs;
use self::scrub::Scrubber;
use self::writing::WritebackState;
use self::writing::removals::RemovalQueue;
use crate::io::{FileError, FileOp, FileResult, Ticket};
use crate::outbox::{FileOpPurpose, StoreOutbox, WriteFailure};
use crate::outstanding::OutstandingWork;
use crate::time::{Now, Timestamp};

/// Retry state for failed writes.
#[derive(Clone, Copy, Debug)]
struct WriteRetryState {
    at: Option<Timestamp>,
    last_error: StorageError,
    /// The time of the last failure, and whether a retry had failed then.
    last_failure: Option<(Timestamp, bool)>,
    /// The failed writes to the journal since the last successful one. Only clients retry them.
    journal_failures: Option<FailureStreak>,
    is_disk_full: bool,
    /// The number of retries that were scheduled during shutdown.
    failed_while_stopping: u32,
}

#[derive(Clone, Copy, Debug)]
struct FailureStreak {
    first_at: Timestamp,
    last_at: Timestamp,
}

impl WriteRetryState {
    fn on_journal_write(&mut self, now: Timestamp, result: &FileResult) {
        // A lack of space is a problem of its own.
        let has_failed = result.as_ref().is_err_and(|error| *error != FileError::NoSpace);
        let first_at = self.journal_failures.map_or(now, |streak| streak.first_at);
        self.journal_failures = has_failed.then_some(FailureStreak { first_at, last_at: now });
    }
}

/// The conditions that stop or delay background work.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StoreStatus {
    /// Shutdown was requested, so a final checkpoint is due.
    stopping: bool,
    /// A sync failed. All further appends are rejected.
    faulted: bool,
    retries: WriteRetryState,
}

/// The log storage of a node.
///
/// The node calls [`Store::append`] and the other mutators during a turn, [`Store::end_turn`] at
/// its end, and [`Store::flush`] when it is idle. It then polls operations and events until there
/// are none.
#[derive(Clone, Debug)]
pub struct Store {
    config: StoreConfig,
    phase: StorePhase,
    status: StoreStatus,
    journal: Journal,
    growth: JournalGrowth,
    erasure: JournalErasure,
    index_limit: IndexLimit,
    logs: LogRegistry,
    writing: WritebackState,
    removals: RemovalQueue,
    checkpoints: CheckpointState,
    cleanings: CleaningState,
    reads: LogReader,
    unknown_dirs: UnknownDirs,
    scrub: Scrubber,
    starts_snapshot: SnapshotTest,
    out: StoreOutbox,
}

impl Store {
    /// Creates a store. No file is read until [`Store::start`].
    #[must_use]
    pub fn new(config: StoreConfig) -> Self {
        let direct_bytes_min = match config.durability {
            Durability::Fsync => u64::MAX,
            Durability::Os => config.direct_write_bytes_min,
        };
        Self::with_direct_writes(config, direct_bytes_min)
    }

    fn with_direct_writes(config: StoreConfig, direct_bytes_min: u64) -> Self {
        let mut journal = Journal::new(config.journal_bytes, direct_bytes_min < u64::MAX);
        journal.syncs = config.durability == Durability::Fsync;
        Self {
            config,
            phase: StorePhase::New,
            starts_snapshot: |_| false,
            journal,
            growth: JournalGrowth::default(),
            erasure: JournalErasure::default(),
            index_limit: IndexLimit::NONE,
            logs: LogRegistry::new(config.cache_bytes),
            writing: WritebackState { direct_bytes_min, ..WritebackState::default() },
            removals: RemovalQueue::default(),
            checkpoints: CheckpointState::default(),
            cleanings: CleaningState::default(),
            reads: LogReader::default(),
            unknown_dirs: UnknownDirs::default(),
            scrub: Scrubber::default(),
            status: StoreStatus {
                stopping: false,
                faulted: false,
                retries: WriteRetryState {
                    at: None,
                    last_error: StorageError::Io,
                    last_failure: None,
                    journal_failures: None,
                    is_disk_full: false,
                    failed_while_stopping: 0,
                },
            },
            out: StoreOutbox::default(),
        }
    }

    /// Sets a random value that differs for each run. Call this before [`Store::start`].
    #[doc(hidden)]
    pub const fn set_entropy(&mut self, entropy: u128) {
        self.journal.entropy = (entropy ^ (entropy >> 64)) as u32;
    }

    /// Returns whether recovery or a sync has failed, so that all appends are rejected.
    #[doc(hidden)]
    pub const fn has_failed(&self) -> bool {
        self.status.faulted
    }

    /// Begins recovery: the metadata log first, then `__transaction_state` and
    /// `__consumer_offsets`, then the others, each with its own [`StoreEvent::LogRecovered`].
    pub fn start(&mut self) {
        self.start_with_tails_up_to(usize::MAX);
    }

    /// Like [`Store::start`]. If a log has to be scanned, a snapshot replaces the start of a
    /// [`RecoveredLog::tail`] that is much longer than `batches`.
    #[doc(hidden)]
    pub fn start_with_tails_up_to(&mut self, batches: usize) {
        if self.phase == StorePhase::New {
            let mut recovery = alloc::boxed::Box::<recovery::RecoveryState>::default();
            recovery.tail_batches_max = batches.max(1);
            self.phase = StorePhase::Recovering(recovery);
            self.recover();
        }
    }

    /// Emits a journal write for the queued turns, unless one is in flight. Call this after the
    /// node has processed an input.
    pub fn flush(&mut self) {
        self.checkpoints.root_dirty |=
            self.erasure.advance(&self.status, &mut self.journal, &mut self.out);
        if self.journal.wants_write() {
            self.grow_for_next_turn();
            self.write_journal();
        }
        self.pump();
    }

    /// Like [`Store::flush`], but leaves the queued turns for a later call.
    #[doc(hidden)]
    pub fn flush_without_journal(&mut self) {
        self.pump();
    }

    /// Returns the size of the journal write that [`Store::flush`] would emit.
    #[doc(hidden)]
    pub fn next_write_bytes(&self) -> Option<u64> {
        self.journal.wants_write().then(|| self.journal.waiting_bytes())
    }

    /// Returns the last ended turn and the last persisted turn. After recovery has read the
    /// journal, the turns that it found count as persisted.
    #[must_use]
    pub const fn turns(&self) -> (TurnId, TurnId) {
        (TurnId(self.journal.ended()), TurnId(self.journal.persisted()))
    }

    /// Begins shutdown: writes the queued turns and a final checkpoint, then emits
    /// [`StoreEvent::Stopped`].
    pub fn stop(&mut self) {
        self.status.stopping = true;
        self.checkpoints.root_dirty = true;
        if self.status.faulted || matches!(self.phase, StorePhase::Failed | StorePhase::New) {
            self.out.events.push_back(StoreEvent::Stopped);
        }
        self.pump();
    }

    /// Returns the next file operation.
    pub fn poll_op(&mut self) -> Option<(Ticket, FileOp)> {
        self.out.ops.pop_front()
    }

    /// Returns the next event.
    pub fn poll_event(&mut self) -> Option<StoreEvent> {
        let event = self.out.events.pop_front()?;
        if matches!(event, StoreEvent::TurnsFailed { .. }) {
            self.journal.acknowledge_failure();
        }
        Some(event)
    }

    /// Returns whether [`Store::poll_event`] would return an event.
    #[must_use]
    pub fn has_events(&self) -> bool {
        !self.out.events.is_empty()
    }

    /// Discards the open turn. Used when it depends on turns that failed.
    pub fn discard_open_turn(&mut self) {
        self.journal.discard_open_turn();
    }

    /// Handles the result of a file operation.
    pub fn done(&mut self, now: Now, ticket: Ticket, result: FileResult) {
        if let Some(purpose) = self.out.in_flight.remove(&ticket) {
            match self.dispatch_result(now.at, ticket, purpose, result) {
                Ok(()) => {}
                Err(WriteFailure::Fatal(reason)) => self.fail_fatally(reason),
                Err(WriteFailure::Retry(error)) => self.retry_later(now.at, error),
            }
        }
        self.logs.damage.rereads.schedule(now.at);
        self.pump();
    }

    fn dispatch_result(
        &mut self,
        now: Timestamp,
        ticket: Ticket,
        purpose: FileOpPurpose,
        result: FileResult,
    ) -> Result<(), WriteFailure> {
        match purpose {
            FileOpPurpose::Journal => {
                self.status.retries.on_journal_write(now, &result);
                self.journal_done(&result);
            }
            FileOpPurpose::DirectWrite => self.direct_write_done(now, &result),
            FileOpPurpose::Writeback(id) => self.write_done(now, id, &result),
            FileOpPurpose::Removal => {
                // A new log may be waiting for the name of the removed directory.
                let freed = self.removals.on_result(&result)?;
                if let Some(&id) = freed.and_then(|dir| self.logs.by_dir.get(&dir)) {
                    self.writing.queue_now(id, &mut self.logs);
                }
            }
            FileOpPurpose::RemovalSync(removals) => {
                self.removals.on_sync_result(removals, &result)?;
            }
            FileOpPurpose::Cleaning(number) => {
                self.cleanings.on_result(number, result, &mut self.logs, &mut self.out)?;
            }
            FileOpPurpose::Read(id) => {
                self.reads.on_result(id, result, &self.config, &mut self.logs, &mut self.out);
            }
            FileOpPurpose::Inspection => {
                self.reads.on_inspection_result(
                    result,
                    &self.config,
                    &mut self.logs,
                    &mut self.out,
                );
            }
            FileOpPurpose::Scrub => {
                if let Some((id, span)) = self.scrub.on_result(result, &self.logs) {
                    self.reads.inspect(id, span, None, &self.config, &mut self.logs, &mut self.out);
                }
                self.scrub.advance(&self.config, &self.status, &self.logs, &mut self.out);
            }
            FileOpPurpose::CleanShutdown => self.out.events.push_back(StoreEvent::Stopped),
            FileOpPurpose::Checkpoint => {
                let is_durable = self.checkpoints.on_result(ticket, &result, &mut self.logs)?;
                if is_durable {
                    self.checkpoint_durable(now);
                }
            }
            FileOpPurpose::Recovery => self.recovery_op_done(now, result),
            FileOpPurpose::SetAside => self.set_aside_done(now, false, &result),
            FileOpPurpose::SetAsideSync => self.set_aside_done(now, true, &result),
            FileOpPurpose::JournalState => self.journal.state_written(result.is_ok()),
            FileOpPurpose::JournalGrowth => {
                self.growth.on_result(&result, &self.status, &mut self.journal, &mut self.out)?;
                self.report_failed_turns();
            }
            FileOpPurpose::JournalErasure => {
                self.erasure.on_result(&result, &self.status, &self.journal, &mut self.out)?;
            }
            FileOpPurpose::MetadataCopy => self.writing.copy_error = result.err(),
            FileOpPurpose::Cleanup => {}
        }
        Ok(())
    }

    /// Returns when [`Store::tick`] should next be called.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Timestamp> {
        let due = (self.has_changes() && self.may_checkpoint())
            .then(|| self.checkpoints.last_at.after_ms(self.config.checkpoint_interval_ms));
        let rereads = &self.logs.damage.rereads;
        Timestamp::earliest(&[self.status.retries.at, rereads.at, rereads.probe_at, due])
    }

    /// Handles the expiry of the deadline returned by [`Store::next_timeout`].
    pub fn tick(&mut self, now: Now) {
        if self.status.retries.at.is_some_and(|at| at <= now.at) {
            self.status.retries.at = None;
            self.removals.has_failed = false;
        }
        if self.logs.damage.rereads.at.take_if(|at| *at <= now.at).is_some()
            && !self.status.stopping
        {
            self.reread_failed_segments();
        }
        if self.logs.damage.rereads.probe_at.take_if(|at| *at <= now.at).is_some()
            && !self.status.stopping
        {
            self.probe_known_damage();
            self.logs.damage.rereads.schedule(now.at);
        }
        let interval = self.checkpoints.last_at.after_ms(self.config.checkpoint_interval_ms);
        if self.has_changes() && interval <= now.at {
            self.request_checkpoint();
        }
        self.pump();
    }

    fn has_changes(&self) -> bool {
        self.checkpoints.root_dirty || !self.logs.dirty.is_empty()
    }

    fn may_checkpoint(&self) -> bool {
        self.is_running()
            && self.checkpoints.current.is_none()
            && !self.checkpoints.requested
            && !self.status.faulted
            && self.status.retries.at.is_none()
    }

    fn request_checkpoint(&mut self) {
        if self.may_checkpoint() {
            self.checkpoints.requested = true;
            self.out.events.push_back(StoreEvent::CheckpointDue);
        }
    }

    /// Advances all background work: write-back, checkpoint and cleaning.
    fn pump(&mut self) {
        if !self.status.faulted {
            // Removals free the space that failed writes are waiting for, so they do not wait for a retry.
            let has_unsynced_turns = self.config.durability == Durability::Os && self.is_running();
            self.removals.advance(has_unsynced_turns, &self.cleanings, &self.logs, &mut self.out);
            if self.status.retries.at.is_none() {
                self.writing.advance(&self.removals, &mut self.logs, &mut self.out);
            }
        }
        self.run_checkpoint();
        let needs_checkpoint = self.cleanings.advance(
            self.checkpoints.current.is_some(),
            &self.config,
            &self.status,
            &mut self.logs,
            &mut self.out,
        );
        if needs_checkpoint {
            self.request_checkpoint();
        }
        let stalled = self.journal.is_stalled();
        if stalled {
            mark!(JournalStalled);
        }
        if stalled && self.status.retries.at.is_some() {
            self.journal.fail(self.status.retries.last_error);
            self.report_failed_turns();
        }
        self.abandon_final_checkpoint();
        let last = self.status.stopping && !self.journal.is_busy();
        let journal_filling =
            self.journal.is_half_full() || self.writing.exceeds_direct_write_limit(&self.config);
        if last || stalled || self.checkpoints.needs_retry || journal_filling {
            self.request_checkpoint();
        }
    }

    /// Handles a fatal error. All appends are rejected until a restart.
    fn fail_fatally(&mut self, reason: String) {
        mark!(StoreSyncFailed);
        self.status.faulted = true;
        self.checkpoints.current = None;
        self.cleanings = CleaningState::default();
        self.journal.fail_fatally(StorageError::Faulted);
        self.report_failed_turns();
        self.out.events.push_back(StoreEvent::Fault(reason));
        if self.status.stopping {
            self.out.events.push_back(StoreEvent::Stopped);
        }
    }

    /// Lets recovery recognize the start of a metadata snapshot, if the journal has lost it.
    #[doc(hidden)]
    #[must_use]
    pub fn with_snapshot_test(self, starts_snapshot: SnapshotTest) -> Self {
        Self { starts_snapshot, ..self }
    }

    /// Returns why writes fail, apart from a single failure that has not been retried yet.
    #[doc(hidden)]
    pub fn problem(&self, now: Timestamp) -> Option<WriteProblem> {
        if self.has_failed() {
            Some(WriteProblem::Failed)
        } else if self.is_disk_full() {
            Some(WriteProblem::DiskFull)
        } else {
            let is_failing = self.recent_failure(now) == Some(true)
                && self.status.retries.last_error != StorageError::NoSpace;
            let retry_ms = self.config.retry_ms;
            let is_journal_failing = self.status.retries.journal_failures.is_some_and(|streak| {
                streak.last_at.ms_since(streak.first_at) >= retry_ms
                    && now.ms_since(streak.last_at) < 3 * retry_ms
            });
            (is_failing || is_journal_failing).then_some(WriteProblem::DiskFailing)
        }
    }

    /// Returns whether the last failure was that of a retry, or `None` if its own retry has
    /// presumably succeeded.
    fn recent_failure(&self, now: Timestamp) -> Option<bool> {
        let (at, was_retry) = self.status.retries.last_failure?;
        (now.ms_since(at) < 3 * self.config.retry_ms).then_some(was_retry)
    }

    /// Schedules a retry after a failed write.
    fn retry_later(&mut self, now: Timestamp, error: FileError) {
        self.status.retries.last_error = error.into();
        if self.status.retries.at.is_none() {
            self.status.retries.last_failure = Some((now, self.recent_failure(now).is_some()));
        }
        self.status.retries.failed_while_stopping +=
            u32::from(self.status.stopping && self.status.retries.at.is_none());
        self.status.retries.at.get_or_insert(now.after_ms(self.config.retry_ms));
        if error == FileError::NoSpace {
            self.on_disk_full();
        }
    }

    #[doc(hidden)]
    pub fn count_outstanding(&self, work: &mut OutstandingWork) {
        work.add("file operations in flight", self.out.in_flight.len());
        work.add("log reads", self.reads.pending.len());
        work.add("queued file removals", self.removals.queue.len() + self.removals.dirs.len());
        work.add("logs queued for writeback", self.writing.queue.len());
        work.add("writeback slots in use", self.writing.in_flight as usize);
        work.add("checkpoints in progress", self.checkpoints.current.is_some().into());
        work.add("log cleanings in progress", self.cleanings.count());
        work.add("storage retry timers", self.status.retries.at.is_some().into());
    }
}
