//! Drives a store on a simulated disk, in place of a node.

use std::collections::BTreeMap;

use verdict_core::io::{FileError, FileOp, Lane};
use verdict_core::store::{
    Batches, ReadId, RecoveredLog, StorageError, Store, StoreConfig, StoreEvent, TurnId,
};
use verdict_core::time::{Now, Timestamp};
use verdict_core::types::PartitionId;

use super::book::Book;
use super::thrift::Thrift;
use crate::choices::{Choices, Label, Profile};
use crate::disk::{DiskFault, SimDisk};
use crate::world::Env;
use crate::world::exams::desk::holds;
use crate::world::exams::{Graded, Wrong};

/// An upper bound on the steps of any operation in these tests.
const STEPS_MAX: u32 = 20_000;

/// Lower and upper bounds on the offset up to which a log is compacted.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cleaned {
    pub(super) surely: i64,
    pub(super) maybe: i64,
}

/// The events and I/O of a store since it started.
#[derive(Debug, Default)]
pub(crate) struct Life {
    pub(crate) found: BTreeMap<PartitionId, RecoveredLog>,
    pub(crate) faults: Vec<String>,
    pub(crate) thrift: Thrift,
    pub(super) is_recovered: bool,
    pub(super) is_stopped: bool,
    pub(super) reads: BTreeMap<ReadId, Result<Batches, StorageError>>,
    /// Whether the last compaction completed successfully.
    pub(super) cleaned: Option<bool>,
    /// Whether an operation has failed, and whether one that makes data durable has.
    pub(super) has_failed: bool,
    pub(super) sync_failed: bool,
    /// Whether due checkpoints are ignored, as if they took longer than this incarnation.
    pub(super) is_slow: bool,
    /// The number of modifying file operations that succeed before one fails.
    pub(super) fails_in: Option<u32>,
    under_way: Vec<(u64, Lane)>,
}

/// A store with its disk and the model of its logs.
pub(crate) struct Bench<'e> {
    env: &'e mut Env,
    pub(crate) store: Store,
    pub(crate) disk: SimDisk,
    pub(crate) life: Life,
    pub(super) config: StoreConfig,
    pub(super) segment_bytes: u32,
    pub(super) book: Book,
    pub(super) cleaned: BTreeMap<PartitionId, Cleaned>,
    /// The last persisted turn, which the next start must recover.
    pub(super) promised: Option<TurnId>,
    /// A counter for topic ids and record contents.
    pub(super) made: u32,
    pub(super) now_us: u64,
    /// Whether turns or checkpoints were lost. Directories may then be orphaned, and segment limits
    /// were temporarily unknown.
    pub(super) has_lost: bool,
    /// A log that belongs to the store although it is not in the model.
    pub(super) adopted: Option<PartitionId>,
    profile: Profile,
}

impl<'e> Bench<'e> {
    /// Starts a store on the disk, without waiting for recovery.
    pub(crate) fn new(env: &'e mut Env, config: StoreConfig, disk: SimDisk) -> Self {
        let mut store = Store::new(config);
        store.start();
        env.say(0, || format!("{config:?}"));
        Self {
            env,
            store,
            disk,
            life: Life::default(),
            config,
            segment_bytes: u32::MAX,
            book: Book::default(),
            cleaned: BTreeMap::new(),
            promised: None,
            made: 0,
            adopted: None,
            now_us: 0,
            has_lost: false,
            profile: Profile::dull(),
        }
    }

    /// Recovers a log that was put on the disk from outside, such as by an import.
    pub(crate) fn open(&mut self, id: PartitionId) -> Graded {
        (self.adopted, self.life.is_slow) = (Some(id), true);
        self.settle()
    }

    pub(super) fn pick(&mut self, n: u32) -> u32 {
        self.env.choices.below(Label::Exam, n)
    }

    pub(super) fn one_of<T: Clone>(&mut self, all: &[T]) -> Option<T> {
        all.get(self.pick(all.len().max(1) as u32) as usize).cloned()
    }

    pub(super) fn say(&mut self, text: impl FnOnce() -> String) {
        self.env.say(0, text);
    }

    const fn now(&self) -> Now {
        Now { at: Timestamp(self.now_us), wall_ms: 0 }
    }

    /// Crashes the store and starts a new one, without waiting for recovery.
    pub(super) fn die(&mut self, loses_power: bool) {
        self.say(|| format!("crashes (power loss: {loses_power})"));
        let die = if loses_power { SimDisk::crash } else { SimDisk::kill };
        die(&mut self.disk, &mut self.env.choices);
        self.life = Life::default();
        self.store = Store::new(self.config);
        self.store.start();
    }

    /// Handles all pending events, jobs and file operations of the store.
    pub(super) fn poll(&mut self) -> Graded {
        for _ in 0..STEPS_MAX {
            self.store.flush();
            if let Some(event) = self.store.poll_event() {
                self.hear(event)?;
            } else if let Some((ticket, job)) = self.store.poll_job() {
                self.store.job_done(ticket, job.run());
            } else {
                return self.submit();
            }
        }
        Err(Wrong("step limit exceeded: the store keeps emitting events".to_owned()))
    }

    fn submit(&mut self) -> Graded {
        while let Some((ticket, op)) = self.store.poll_op() {
            self.life.thrift.asked(&op, &self.disk, &self.config)?;
            let (profile, choices) = (&self.profile, &mut self.env.choices);
            let changes = !matches!(op, FileOp::Read { .. });
            if let Some(left) = self.life.fails_in.take_if(|_| changes) {
                self.life.fails_in = left.checked_sub(1);
                if left == 0 {
                    let writes = matches!(op, FileOp::Write { .. });
                    let is_full = writes && choices.below(Label::Exam, 2) == 0;
                    self.disk.pin(ticket, if is_full { DiskFault::NoSpace } else { DiskFault::Io });
                }
            }
            let (lane, end_us) = self.disk.submit(self.now_us, ticket, op, profile, choices);
            self.life.under_way.push((end_us, lane));
        }
        Ok(())
    }

    fn hear(&mut self, event: StoreEvent) -> Graded {
        self.say(|| format!("{event:?}").chars().take(200).collect());
        match event {
            StoreEvent::TurnsPersisted { through } => {
                let logs = self.book.after(through);
                for (id, log) in &logs {
                    let known = self.book.persisted.get(id).map_or(0, |log| log.end());
                    log.aborted(known).for_each(|txn| self.store.record_aborted(*id, &txn));
                }
                (self.book.persisted, self.promised) = (logs, self.book.last(through));
            }
            StoreEvent::TurnsFailed { from, error } => {
                let may = self.life.has_failed || error == StorageError::JournalFull;
                holds("a turn must not fail without an I/O error or a full journal", may)?;
                self.book.fail(from);
            }
            StoreEvent::LogRecovered(log) => drop(self.life.found.insert(log.id, *log)),
            StoreEvent::LogsUnjudged => {
                let logs = self.book.after(self.store.turns().1);
                self.store.judge_logs(|id| logs.contains_key(&id) || self.adopted == Some(id));
            }
            StoreEvent::Recovered => self.recovered()?,
            StoreEvent::ReadDone { id, result } => drop(self.life.reads.insert(id, result)),
            StoreEvent::CheckpointDue if self.life.is_slow => {}
            StoreEvent::CheckpointDue => {
                self.life.thrift.checkpoints += 1;
                self.store.begin_checkpoint();
            }
            StoreEvent::SnapshotWanted { id } => {
                let log = self.book.persisted.get(&id).filter(|_| self.life.faults.is_empty());
                self.store.snapshot_taken(id, log.map(|log| log.snapshot(log.end())));
            }
            StoreEvent::LogCleaned { .. } => {}
            StoreEvent::CleaningEnded { done, .. } => self.life.cleaned = Some(done),
            StoreEvent::Stopped => self.life.is_stopped = true,
            StoreEvent::Fault(reason) => self.life.faults.push(reason),
        }
        Ok(())
    }

    /// Completes the next file operation. Returns `false` if none is in flight.
    pub(super) fn step(&mut self) -> Graded<bool> {
        self.poll()?;
        let under_way = &mut self.life.under_way;
        let Some(next) = (0..under_way.len()).min_by_key(|at| under_way[*at].0) else {
            return Ok(false);
        };
        let (end_us, lane) = under_way.remove(next);
        self.now_us = self.now_us.max(end_us);
        let done = self.disk.complete(self.now_us, lane, &self.profile, &mut self.env.choices);
        if let Some((ticket, op, result)) = done {
            let error = result.as_ref().err().copied();
            self.say(|| format!("{} {} {error:?}", op.name(), op.path()));
            if error.is_some_and(|error| error != FileError::NotFound) {
                self.life.has_failed = true;
                self.life.thrift.is_watched = false;
                // After the first checkpoint file has been renamed, a failure is also fatal.
                self.life.sync_failed |= op.name() == "Rename" && op.path().contains(".copy");
                self.life.sync_failed |= op.name().contains("Sync") && error == Some(FileError::Io);
            }
            self.store.done(self.now(), ticket, result);
        }
        self.poll().map(|()| true)
    }

    /// Completes file operations until the condition holds or none is in flight.
    pub(super) fn until(&mut self, holds: impl Fn(&Life) -> bool) -> Graded {
        for _ in 0..STEPS_MAX {
            if holds(&self.life) || !self.step()? {
                return Ok(());
            }
        }
        Err(Wrong("step limit exceeded: the store keeps submitting file operations".to_owned()))
    }

    /// Completes all file operations in flight.
    pub(crate) fn settle(&mut self) -> Graded {
        self.until(|_| false)
    }

    /// Advances the time until the store is idle, which means that a checkpoint covers everything.
    pub(super) fn rest(&mut self) -> Graded {
        for _ in 0..10 {
            self.settle()?;
            let Some(at) = self.store.next_timeout() else { return Ok(()) };
            self.now_us = self.now_us.max(at.0);
            self.tick();
        }
        Err(Wrong("the store did not become idle".to_owned()))
    }

    pub(super) fn tick(&mut self) {
        self.store.tick(self.now());
    }
}
