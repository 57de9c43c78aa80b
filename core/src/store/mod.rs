//! The storage of a node's logs. Its rooms, from the ground up:
//!
//! | room | holds |
//! |---|---|
//! | `files` | names and formats of the small files |
//! | `log` | one log in memory: segments, recent batches, what is durable of it |
//! | `journal` | turns as frames, and the two files they go to |
//! | `writing` | batches on their way into segment files, and files that are to go |
//! | `checkpoint` | segments made durable, so that the journal can go round |
//! | `reading` | batches for whoever asks |
//! | `cleaning` | compaction |
//! | `copies` | segments that go because a bucket has their batches |
//! | `load` | how much it has on its hands |
//! | `start` | from files to logs |
//! | `import` | Apache Kafka's files described as a checkpoint would |
//! | `export` | a checkpoint's logs as Apache Kafka has them |
//!
//! A sans-IO machine: it emits file operations and takes their results, and performs none.
//!
//! ```text
//!  append ──► open turn ──► journal (one write, one sync, many turns)
//!                              │ persisted
//!                              ▼
//!           cache ◄── log in memory ──► segment files (page cache) ──► checkpoint (synced)
//! ```
//!
//! Rules:
//! * A change of a log exists when its turn is persisted in the journal; never before.
//! * After a crash the state is a prefix of the turns that holds every persisted one. A turn whose
//!   write failed may be there as long as no later one was persisted: its caller was told "maybe".
//! * Segments, indexes and snapshots may be anything above what the checkpoint says, and are cut
//!   back to it at the start; the journal holds the rest. So no crash, also none during recovery,
//!   does harm.
//! * A failed sync is believed (fsyncgate): the store faults, and a restart reads the journal.
//! * Damage below the checkpoint is found and never served (as in KAFKA-10614).

mod checkpoint;
mod cleaning;
mod config;
mod copies;
mod events;
pub mod export;
mod files;
pub mod fuzz;
pub mod import;
mod journal;
mod load;
mod log;
mod reading;
mod start;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod turns;
mod writing;

use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::String;

use self::checkpoint::Checkpoints;
pub use self::cleaning::Cleanable;
use self::cleaning::Cleanings;
pub use self::config::{Durability, StoreConfig};
pub use self::events::{LogSnapshot, ReadId, ReadOutcome, StorageError, StoreEvent, TurnId};
use self::journal::Journal;
pub use self::load::Load;
use self::log::logs::Logs;
use self::reading::Reads;
pub use self::reading::batches::{Batches, Place, Wanted};
use self::start::Phase;
pub use self::start::recovered;
pub use self::start::recovered::{BatchSummary, RecoveredLog, summary_of};
use self::start::strangers::Strangers;
use self::writing::Writing;
use self::writing::removals::Removals;
use crate::io::{FileError, FileOp, FileResult, Ticket};
use crate::mark;
use crate::time::{Now, Timestamp};
use crate::types::PartitionId;

/// What a file operation in flight is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Purpose {
    Journal,
    /// Batches that go to their segments in front of a journal write.
    SegmentFirst,
    Writeback(PartitionId),
    Removal,
    /// In front of this many removals.
    RemovalSync(usize),
    /// Of the cleaning with this number.
    Cleaning(u64),
    Read(ReadId),
    Checkpoint,
    Start,
    /// A folder moves aside.
    SetAside,
    /// And that is made durable.
    SetAsideSync,
    /// Nobody waits for it.
    Tidy,
}

/// Failed writes, to be tried again.
#[derive(Clone, Copy, Debug)]
struct Retries {
    at: Option<Timestamp>,
    last_error: StorageError,
}

/// What is to be polled, and what is under way outside.
#[derive(Clone, Debug)]
struct Outbox {
    next_ticket: u64,
    in_flight: BTreeMap<Ticket, Purpose>,
    ops: VecDeque<(Ticket, FileOp)>,
    events: VecDeque<StoreEvent>,
}

/// The log storage of a node.
///
/// The node calls [`Store::append`] and its siblings during a turn, [`Store::end_turn`] after it,
/// and [`Store::flush`] when it has nothing else to do; then it polls operations and events until
/// there are none.
#[derive(Clone, Debug)]
pub struct Store {
    config: StoreConfig,
    phase: Phase,
    /// The last checkpoint is wanted.
    stopping: bool,
    /// A sync failed: nothing is appended any more.
    faulted: bool,
    journal: Journal,
    logs: Logs,
    writing: Writing,
    removals: Removals,
    checkpoints: Checkpoints,
    cleanings: Cleanings,
    reads: Reads,
    strangers: Strangers,
    retries: Retries,
    out: Outbox,
}

impl Store {
    /// A storage that has read nothing yet.
    #[must_use]
    pub fn new(config: StoreConfig) -> Self {
        Self {
            config,
            phase: Phase::New,
            stopping: false,
            faulted: false,
            journal: Journal::new(config.journal_bytes, config.place_bytes_min < u64::MAX),
            logs: Logs::new(config.cache_bytes),
            writing: Writing::default(),
            removals: Removals::default(),
            checkpoints: Checkpoints::default(),
            cleanings: Cleanings::default(),
            reads: Reads::default(),
            strangers: Strangers::default(),
            retries: Retries { at: None, last_error: StorageError::Io },
            out: Outbox {
                next_ticket: 1,
                in_flight: BTreeMap::new(),
                ops: VecDeque::new(),
                events: VecDeque::new(),
            },
        }
    }

    /// Begins recovery: the metadata log first, then `__transaction_state` and
    /// `__consumer_offsets`, then the others, each with its own [`StoreEvent::LogRecovered`].
    pub fn start(&mut self) {
        if self.phase == Phase::New {
            self.phase = Phase::Recovering(alloc::boxed::Box::default());
            self.recover();
        }
    }

    /// Emits a journal write for the turns that wait, unless one is in flight. To be called
    /// whenever the node has worked off an input.
    pub fn flush(&mut self) {
        self.write_journal();
        self.pump();
    }

    /// The last turn that has ended, and the last one that is persisted. A start that has read the
    /// journal has turns, and those persisted are the ones it found.
    #[must_use]
    pub const fn turns(&self) -> (TurnId, TurnId) {
        (TurnId(self.journal.ended()), TurnId(self.journal.persisted()))
    }

    /// Asks for the last checkpoint; ends with [`StoreEvent::Stopped`] after it. Turns that wait
    /// are written first.
    pub fn stop(&mut self) {
        self.stopping = true;
        self.checkpoints.root_dirty = true;
        if self.faulted || matches!(self.phase, Phase::Dead | Phase::New) {
            self.out.events.push_back(StoreEvent::Stopped);
        }
        self.pump();
    }

    /// The next file operation.
    pub fn poll_op(&mut self) -> Option<(Ticket, FileOp)> {
        self.out.ops.pop_front()
    }

    /// The next event.
    pub fn poll_event(&mut self) -> Option<StoreEvent> {
        let event = self.out.events.pop_front()?;
        if matches!(event, StoreEvent::TurnsFailed { .. }) {
            self.journal.failure_taken_in();
        }
        Some(event)
    }

    /// Whether [`Store::poll_event`] has something to say.
    #[must_use]
    pub fn has_events(&self) -> bool {
        !self.out.events.is_empty()
    }

    /// Forgets what was appended since the last turn ended: it builds on turns that failed.
    pub fn discard_open_turn(&mut self) {
        self.journal.discard_open_turn();
    }

    /// Takes the result of an operation.
    pub fn done(&mut self, now: Now, ticket: Ticket, result: FileResult) {
        match self.out.in_flight.remove(&ticket) {
            Some(Purpose::Journal) => self.journal_done(&result),
            Some(Purpose::SegmentFirst) => self.segment_first_done(now.at, &result),
            Some(Purpose::Writeback(id)) => self.write_done(now.at, id, &result),
            Some(Purpose::Removal) => self.removal_done(now.at, &result),
            Some(Purpose::RemovalSync(removals)) => self.removal_sync_done(removals, &result),
            Some(Purpose::Cleaning(number)) => self.cleaning_op_done(now.at, number, result),
            Some(Purpose::Read(id)) => self.read_done(id, result),
            Some(Purpose::Checkpoint) => self.checkpoint_op_done(now.at, ticket, &result),
            Some(Purpose::Start) => self.start_answered(now.at, result),
            Some(Purpose::SetAside) => self.set_aside_done(now.at, false, &result),
            Some(Purpose::SetAsideSync) => self.set_aside_done(now.at, true, &result),
            Some(Purpose::Tidy) | None => {}
        }
        self.pump();
    }

    /// When [`Store::tick`] is wanted.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Timestamp> {
        let due = (self.has_changes() && self.may_checkpoint())
            .then(|| self.checkpoints.last_at.after_ms(self.config.checkpoint_interval_ms));
        [self.retries.at, due].into_iter().flatten().min()
    }

    /// A point of time that [`Store::next_timeout`] named has passed.
    pub fn tick(&mut self, now: Now) {
        if self.retries.at.is_some_and(|at| at <= now.at) {
            self.retries.at = None;
        }
        let interval = self.checkpoints.last_at.after_ms(self.config.checkpoint_interval_ms);
        if self.has_changes() && interval <= now.at {
            self.ask_for_checkpoint();
        }
        self.pump();
    }

    fn has_changes(&self) -> bool {
        self.checkpoints.root_dirty || !self.checkpoints.dirty.is_empty()
    }

    fn may_checkpoint(&self) -> bool {
        self.phase == Phase::Running
            && self.checkpoints.current.is_none()
            && !self.checkpoints.asked
            && !self.faulted
            && self.retries.at.is_none()
    }

    fn ask_for_checkpoint(&mut self) {
        if self.may_checkpoint() {
            self.checkpoints.asked = true;
            self.out.events.push_back(StoreEvent::CheckpointDue);
        }
    }

    /// Everything that can go on by itself does.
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
        let last = self.stopping && !self.journal.is_busy();
        let much = self.journal.is_half_full() || self.much_is_referred();
        if last || stalled || self.checkpoints.again || much {
            self.ask_for_checkpoint();
        }
    }

    /// Nothing is appended any more until a restart.
    fn fault(&mut self, reason: String) {
        mark!(StoreSyncFailed);
        self.faulted = true;
        self.checkpoints.current = None;
        self.cleanings.current = None;
        self.journal.fault(StorageError::Faulted);
        self.report_failed_turns();
        self.out.events.push_back(StoreEvent::Fault(reason));
        if self.stopping {
            self.out.events.push_back(StoreEvent::Stopped);
        }
    }

    /// A write failed and is to be tried again.
    fn retry_later(&mut self, now: Timestamp, error: FileError) {
        self.retries.last_error = error.into();
        self.retries.at.get_or_insert(now.after_ms(self.config.retry_ms));
    }

    fn emit(&mut self, purpose: Purpose, op: FileOp) -> Ticket {
        let ticket = Ticket(self.out.next_ticket);
        self.out.next_ticket += 1;
        self.out.in_flight.insert(ticket, purpose);
        self.out.ops.push_back((ticket, op));
        ticket
    }
}
