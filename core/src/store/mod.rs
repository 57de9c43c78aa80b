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
//! | `cleaning` | log compaction |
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

mod backpressure;
pub(crate) mod backup;
mod checkpoint;
mod cleaning;
mod config;
mod disk_full;
mod events;
pub mod export;
mod files;
pub mod fuzz;
pub mod import;
mod inspection;
mod invariants;
mod journal;
mod journal_erasure;
mod journal_growth;
mod log;
pub mod maintenance;
mod reading;
mod recovery;
mod scrub;
mod segment_cache;
#[cfg(test)]
mod testing;
#[deprecated]
#[doc(hidden)]
pub use crate::compat::store::*;
#[cfg(test)]
mod tests;
mod turns;
mod writing;

use alloc::collections::VecDeque;
use alloc::string::String;

use verdict_collections::ChunkMap;

pub use self::backpressure::StorePressure;
use self::checkpoint::CheckpointState;
pub use self::cleaning::CleanableRange;
use self::cleaning::CleaningState;
pub use self::config::{Durability, StoreConfig};
pub use self::events::{LogSnapshot, ReadId, ReadOutcome, StorageError, StoreEvent, TurnId};
use self::journal::Journal;
use self::journal_erasure::JournalErasure;
pub(crate) use self::journal_growth::GrowthLimits;
use self::journal_growth::JournalGrowth;
use self::log::registry::LogRegistry;
pub(crate) use self::log::remote_index::{CORRUPT_INDEX, RemoteIndex, RemoteIndexEntry};
pub(crate) use self::log::walk::{SegmentPart, SegmentSpan, SegmentWalk};
use self::reading::PendingReads;
use self::reading::damage::DamageState;
pub use self::reading::request::{ReadBatches, ReadRequest, SegmentRange};
use self::recovery::StorePhase;
pub use self::recovery::recovered;
pub use self::recovery::recovered::{BatchSummary, RecoveredLog, summary_of};
use self::recovery::unknown_dirs::UnknownDirs;
use self::scrub::ScrubState;
use self::writing::WritebackState;
use self::writing::removals::RemovalQueue;
use crate::io::{FileError, FileOp, FileResult, Ticket};
use crate::mark;
use crate::outstanding::OutstandingWork;
use crate::time::{Now, Timestamp};
use crate::types::PartitionId;

/// The purpose of an in-flight file operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum FileOpPurpose {
    Journal,
    /// Direct segment writes that precede a journal write.
    DirectWrite,
    Writeback(PartitionId),
    Removal,
    /// A sync that must precede this many removals.
    RemovalSync(usize),
    /// An operation of the cleaning run with this number.
    Cleaning(u64),
    Read(ReadId),
    Inspection,
    Scrub,
    Checkpoint,
    /// The write that records a clean shutdown.
    CleanShutdown,
    /// The write of the journal state for a new generation.
    JournalState,
    JournalGrowth,
    JournalErasure,
    Recovery,
    /// The rename that moves an unknown directory aside.
    SetAside,
    /// The sync that makes this rename durable.
    SetAsideSync,
    /// A write to the copy of the metadata log, which precedes the write to its segment.
    MetadataCopy,
    /// Best-effort cleanup. The result is ignored.
    Cleanup,
}

/// Retry state for failed writes.
#[derive(Clone, Copy, Debug)]
struct WriteRetryState {
    at: Option<Timestamp>,
    last_error: StorageError,
    is_disk_full: bool,
    /// The number of retries that were scheduled during shutdown.
    failed_while_stopping: u32,
}

/// Operations and events not yet polled, and the operations in flight.
#[derive(Clone, Debug)]
struct StoreOutbox {
    next_ticket: u64,
    in_flight: ChunkMap<Ticket, FileOpPurpose>,
    ops: VecDeque<(Ticket, FileOp)>,
    events: VecDeque<StoreEvent>,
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
    /// Shutdown was requested, so a final checkpoint is due.
    stopping: bool,
    /// A sync failed. All further appends are rejected.
    faulted: bool,
    journal: Journal,
    growth: JournalGrowth,
    erasure: JournalErasure,
    logs: LogRegistry,
    writing: WritebackState,
    removals: RemovalQueue,
    checkpoints: CheckpointState,
    cleanings: CleaningState,
    reads: PendingReads,
    unknown_dirs: UnknownDirs,
    damage: DamageState,
    scrub: ScrubState,
    retries: WriteRetryState,
    out: StoreOutbox,
}

impl Store {
    /// Creates a store. No file is read until [`Store::start`].
    #[must_use]
    pub fn new(config: StoreConfig) -> Self {
        let mut journal = Journal::new(config.journal_bytes, config.place_bytes_min < u64::MAX);
        journal.syncs = config.durability == Durability::Fsync;
        Self {
            config,
            phase: StorePhase::New,
            stopping: false,
            faulted: false,
            journal,
            growth: JournalGrowth::default(),
            erasure: JournalErasure::default(),
            logs: LogRegistry::new(config.cache_bytes),
            writing: WritebackState::default(),
            removals: RemovalQueue::default(),
            checkpoints: CheckpointState::default(),
            cleanings: CleaningState::default(),
            reads: PendingReads::default(),
            unknown_dirs: UnknownDirs::default(),
            damage: DamageState::default(),
            scrub: ScrubState::default(),
            retries: WriteRetryState {
                at: None,
                last_error: StorageError::Io,
                is_disk_full: false,
                failed_while_stopping: 0,
            },
            out: StoreOutbox {
                next_ticket: 1,
                in_flight: ChunkMap::new(),
                ops: VecDeque::new(),
                events: VecDeque::new(),
            },
        }
    }

    /// Sets a random value that differs for each run. Call this before [`Store::start`].
    pub(crate) const fn set_entropy(&mut self, entropy: u128) {
        self.journal.entropy = (entropy ^ (entropy >> 64)) as u32;
    }

    /// Returns whether recovery or a sync has failed, so that all appends are rejected.
    pub(crate) const fn has_failed(&self) -> bool {
        self.faulted
    }

    /// Begins recovery: the metadata log first, then `__transaction_state` and
    /// `__consumer_offsets`, then the others, each with its own [`StoreEvent::LogRecovered`].
    pub fn start(&mut self) {
        if self.phase == StorePhase::New {
            self.phase = StorePhase::Recovering(alloc::boxed::Box::default());
            self.recover();
        }
    }

    /// Emits a journal write for the queued turns, unless one is in flight. Call this after the
    /// node has processed an input.
    pub fn flush(&mut self) {
        self.continue_erasure();
        self.write_journal();
        self.pump();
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
        self.stopping = true;
        self.checkpoints.root_dirty = true;
        if self.faulted || matches!(self.phase, StorePhase::Failed | StorePhase::New) {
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
        match self.out.in_flight.remove(&ticket) {
            Some(FileOpPurpose::Journal) => self.journal_done(&result),
            Some(FileOpPurpose::DirectWrite) => self.direct_write_done(now.at, &result),
            Some(FileOpPurpose::Writeback(id)) => self.write_done(now.at, id, &result),
            Some(FileOpPurpose::Removal) => self.removal_done(now.at, &result),
            Some(FileOpPurpose::RemovalSync(removals)) => self.removal_sync_done(removals, &result),
            Some(FileOpPurpose::Cleaning(number)) => self.cleaning_op_done(now.at, number, result),
            Some(FileOpPurpose::Read(id)) => self.read_done(id, result),
            Some(FileOpPurpose::Inspection) => self.inspection_op_done(result),
            Some(FileOpPurpose::Scrub) => self.scrub_read_done(result),
            Some(FileOpPurpose::CleanShutdown) => self.out.events.push_back(StoreEvent::Stopped),
            Some(FileOpPurpose::Checkpoint) => self.checkpoint_op_done(now.at, ticket, &result),
            Some(FileOpPurpose::Recovery) => self.recovery_op_done(now.at, result),
            Some(FileOpPurpose::SetAside) => self.set_aside_done(now.at, false, &result),
            Some(FileOpPurpose::SetAsideSync) => self.set_aside_done(now.at, true, &result),
            Some(FileOpPurpose::JournalState) => self.journal.state_written(result.is_ok()),
            Some(FileOpPurpose::JournalGrowth) => self.growth_step_done(&result),
            Some(FileOpPurpose::JournalErasure) => self.erasure_op_done(&result),
            Some(FileOpPurpose::MetadataCopy) => self.writing.copy_error = result.err(),
            Some(FileOpPurpose::Cleanup) | None => {}
        }
        self.pump();
    }

    /// Returns when [`Store::tick`] should next be called.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Timestamp> {
        let due = (self.has_changes() && self.may_checkpoint())
            .then(|| self.checkpoints.last_at.after_ms(self.config.checkpoint_interval_ms));
        [self.retries.at, due].into_iter().flatten().min()
    }

    /// Handles the expiry of the deadline returned by [`Store::next_timeout`].
    pub fn tick(&mut self, now: Now) {
        if self.retries.at.is_some_and(|at| at <= now.at) {
            self.retries.at = None;
            self.removals.has_failed = false;
        }
        let interval = self.checkpoints.last_at.after_ms(self.config.checkpoint_interval_ms);
        if self.has_changes() && interval <= now.at {
            self.request_checkpoint();
        }
        self.pump();
    }

    fn has_changes(&self) -> bool {
        self.checkpoints.root_dirty || !self.checkpoints.dirty.is_empty()
    }

    fn may_checkpoint(&self) -> bool {
        self.phase == StorePhase::Running
            && self.checkpoints.current.is_none()
            && !self.checkpoints.requested
            && !self.faulted
            && self.retries.at.is_none()
    }

    fn request_checkpoint(&mut self) {
        if self.may_checkpoint() {
            self.checkpoints.requested = true;
            self.out.events.push_back(StoreEvent::CheckpointDue);
        }
    }

    /// Advances all background work: write-back, checkpoint and cleaning.
    fn pump(&mut self) {
        self.write_back();
        self.run_checkpoint();
        self.run_cleaning();
        let stalled = self.journal.is_stalled();
        if stalled {
            mark!(JournalStalled);
        }
        if stalled && self.retries.at.is_some() {
            self.journal.fail(self.retries.last_error);
            self.report_failed_turns();
        }
        self.abandon_final_checkpoint();
        let last = self.stopping && !self.journal.is_busy();
        let journal_filling = self.journal.is_half_full() || self.exceeds_direct_write_limit();
        if last || stalled || self.checkpoints.needs_retry || journal_filling {
            self.request_checkpoint();
        }
    }

    /// Handles a fatal error. All appends are rejected until a restart.
    fn fail_fatally(&mut self, reason: String) {
        mark!(StoreSyncFailed);
        self.faulted = true;
        self.checkpoints.current = None;
        self.cleanings = CleaningState::default();
        self.journal.fail_fatally(StorageError::Faulted);
        self.report_failed_turns();
        self.out.events.push_back(StoreEvent::Fault(reason));
        if self.stopping {
            self.out.events.push_back(StoreEvent::Stopped);
        }
    }

    /// Schedules a retry after a failed write.
    fn retry_later(&mut self, now: Timestamp, error: FileError) {
        self.retries.last_error = error.into();
        self.retries.failed_while_stopping += u32::from(self.stopping && self.retries.at.is_none());
        self.retries.at.get_or_insert(now.after_ms(self.config.retry_ms));
        if error == FileError::NoSpace {
            self.on_disk_full();
        }
    }

    fn emit(&mut self, purpose: FileOpPurpose, op: FileOp) -> Ticket {
        let ticket = Ticket(self.out.next_ticket);
        self.out.next_ticket += 1;
        self.out.in_flight.insert(ticket, purpose);
        self.out.ops.push_back((ticket, op));
        ticket
    }

    pub(crate) fn count_outstanding(&self, work: &mut OutstandingWork) {
        work.add("file operations in flight", self.out.in_flight.len());
        work.add("log reads", self.reads.pending.len());
        work.add("queued file removals", self.removals.queue.len() + self.removals.dirs.len());
        work.add("logs queued for writeback", self.writing.queue.len());
        work.add("writeback slots in use", self.writing.in_flight as usize);
        work.add("checkpoints in progress", self.checkpoints.current.is_some().into());
        work.add("log cleanings in progress", self.cleanings.count());
        work.add("storage retry timers", self.retries.at.is_some().into());
    }
}
