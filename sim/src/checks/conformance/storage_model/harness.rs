//! Drives a store on a simulated disk, in place of a node.

use verdict_collections::ChunkMap;
use verdict_core::io::{FileError, FileOp, IoQueue};
use verdict_core::store::{
    ReadBatches, ReadId, RecoveredLog, StorageError, Store, StoreConfig, StoreEvent, TurnId,
};
use verdict_core::time::{Now, Timestamp};
use verdict_core::types::PartitionId;

use super::io_audit::IoAudit;
use super::model::LogModel;
use crate::checks::conformance::harness::check_that;
use crate::checks::conformance::{CheckFailure, CheckResult};
use crate::env::Env;
use crate::env::disk::{DiskFault, SimDisk};
use crate::faults::FaultProfile;
use crate::faults::choices::{Choices, Label};

/// An upper bound on the steps of any operation in these tests.
const MAX_STEPS: u32 = 20_000;

/// Lower and upper bounds on the offset up to which a log is compacted.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CompactionBounds {
    pub(super) at_least: i64,
    pub(super) at_most: i64,
}

/// The events and I/O of a store since it started.
#[derive(Debug, Default)]
pub(crate) struct StoreIncarnation {
    pub(crate) recovered_logs: ChunkMap<PartitionId, RecoveredLog>,
    pub(crate) fatal_errors: Vec<String>,
    pub(crate) io_audit: IoAudit,
    pub(super) is_recovered: bool,
    pub(super) is_stopped: bool,
    pub(super) reads: ChunkMap<ReadId, Result<ReadBatches, StorageError>>,
    /// Whether the last compaction completed successfully.
    pub(super) cleaned: Option<bool>,
    /// Whether an operation has failed, and whether one that makes data durable has.
    pub(super) has_failed: bool,
    pub(super) sync_failed: bool,
    /// Whether due checkpoints are ignored, as if they took longer than this incarnation.
    pub(super) skips_checkpoints: bool,
    /// The number of modifying file operations that succeed before one fails.
    pub(super) ops_until_failure: Option<u32>,
    in_flight: Vec<(u64, IoQueue)>,
}

/// A store with its disk and the model of its logs.
pub(crate) struct StoreHarness<'e> {
    pub(super) env: &'e mut Env,
    pub(crate) store: Store,
    pub(crate) disk: SimDisk,
    pub(crate) incarnation: StoreIncarnation,
    pub(super) config: StoreConfig,
    pub(super) segment_bytes: u32,
    pub(super) model: LogModel,
    pub(super) cleaned: ChunkMap<PartitionId, CompactionBounds>,
    /// The last persisted turn, which the next start must recover.
    pub(super) acked_turn: Option<TurnId>,
    /// A counter for topic ids and record contents.
    pub(super) counter: u32,
    pub(super) now_us: u64,
    /// Whether turns or checkpoints were lost. Directories may then be orphaned, and segment limits
    /// were temporarily unknown.
    pub(super) lost_data: bool,
    /// A log that belongs to the store although it is not in the model.
    pub(super) adopted: Option<PartitionId>,
    /// A log whose last batches are corrupt in a way that recovery may take for a torn write.
    pub(super) may_be_shortened: Option<PartitionId>,
    profile: FaultProfile,
}

impl<'e> StoreHarness<'e> {
    /// Starts a store on the disk, without waiting for recovery.
    pub(crate) fn new(env: &'e mut Env, config: StoreConfig, disk: SimDisk) -> Self {
        let mut store = Store::new(config);
        store.start();
        env.trace_line(0, || format!("{config:?}"));
        Self {
            env,
            store,
            disk,
            incarnation: StoreIncarnation::default(),
            config,
            segment_bytes: u32::MAX,
            model: LogModel::default(),
            cleaned: ChunkMap::new(),
            acked_turn: None,
            counter: 0,
            adopted: None,
            may_be_shortened: None,
            now_us: 0,
            lost_data: false,
            profile: FaultProfile::no_faults(),
        }
    }

    /// Recovers a log that was put on the disk from outside, such as by an import.
    pub(crate) fn open(&mut self, id: PartitionId) -> CheckResult {
        (self.adopted, self.incarnation.skips_checkpoints) = (Some(id), true);
        self.drain()
    }

    pub(super) fn pick(&mut self, n: u32) -> u32 {
        self.env.choices.below(Label::Exam, n)
    }

    pub(super) fn pick_one<T: Clone>(&mut self, all: &[T]) -> Option<T> {
        all.get(self.pick(all.len().max(1) as u32) as usize).cloned()
    }

    pub(super) fn trace_line(&mut self, text: impl FnOnce() -> String) {
        self.env.trace_line(0, text);
    }

    const fn now(&self) -> Now {
        Now { at: Timestamp(self.now_us), wall_ms: 0 }
    }

    /// Crashes the store and starts a new one, without waiting for recovery.
    pub(super) fn crash(&mut self, loses_power: bool) {
        self.trace_line(|| format!("crashes (power loss: {loses_power})"));
        let apply = if loses_power { SimDisk::crash } else { SimDisk::kill };
        apply(&mut self.disk, &mut self.env.choices);
        self.incarnation = StoreIncarnation::default();
        self.store = Store::new(self.config);
        self.store.start();
    }

    /// Handles all pending events, jobs and file operations of the store.
    pub(super) fn poll(&mut self) -> CheckResult {
        for _ in 0..MAX_STEPS {
            self.store.flush();
            if let Some(event) = self.store.poll_event() {
                self.handle_event(event)?;
            } else if let Some((ticket, job)) = self.store.poll_job() {
                self.store.job_done(ticket, job.run());
            } else {
                return self.submit();
            }
        }
        Err(CheckFailure("step limit exceeded: the store keeps emitting events".to_owned()))
    }

    fn submit(&mut self) -> CheckResult {
        while let Some((ticket, op)) = self.store.poll_op() {
            self.incarnation.io_audit.on_submit(&op, &self.disk, &self.config)?;
            let profile = &self.profile;
            let choices = &mut self.env.choices;
            let changes = !matches!(op, FileOp::Read { .. });
            if let Some(left) = self.incarnation.ops_until_failure.take_if(|_| changes) {
                self.incarnation.ops_until_failure = left.checked_sub(1);
                if left == 0 {
                    let writes = matches!(op, FileOp::Write { .. });
                    let is_full = writes && choices.below(Label::Exam, 2) == 0;
                    self.disk.pin(ticket, if is_full { DiskFault::NoSpace } else { DiskFault::Io });
                }
            }
            let (lane, end_us) = self.disk.submit(self.now_us, ticket, op, profile, choices);
            self.incarnation.in_flight.push((end_us, lane));
        }
        Ok(())
    }

    fn handle_event(&mut self, event: StoreEvent) -> CheckResult {
        self.trace_line(|| format!("{event:?}").chars().take(200).collect());
        match event {
            StoreEvent::TurnsPersisted { through } => {
                let logs = self.model.after(through);
                for (id, log) in &logs {
                    let known = self.model.persisted.get(id).map_or(0, |log| log.end());
                    log.aborted(known).for_each(|txn| self.store.record_aborted(*id, &txn));
                }
                (self.model.persisted, self.acked_turn) = (logs, self.model.last(through));
            }
            StoreEvent::TurnsFailed { from, error } => {
                let is_expected = self.incarnation.has_failed || error == StorageError::JournalFull;
                check_that(
                    "a turn must not fail without an I/O error or a full journal",
                    is_expected,
                )?;
                self.model.fail(from);
            }
            StoreEvent::LogRecovered(log) => {
                drop(self.incarnation.recovered_logs.insert(log.id, *log));
            }
            StoreEvent::LogsUnjudged => {
                let logs = self.model.after(self.store.turns().1);
                self.store
                    .resolve_log_ownership(|id| logs.contains_key(&id) || self.adopted == Some(id));
            }
            StoreEvent::Recovered => self.check_recovered()?,
            StoreEvent::ReadDone { id, result } => drop(self.incarnation.reads.insert(id, result)),
            StoreEvent::CheckpointDue if self.incarnation.skips_checkpoints => {}
            StoreEvent::CheckpointDue => {
                self.incarnation.io_audit.checkpoints += 1;
                self.store.begin_checkpoint();
            }
            StoreEvent::SnapshotWanted { id } => {
                let log = self
                    .model
                    .persisted
                    .get(&id)
                    .filter(|_| self.incarnation.fatal_errors.is_empty());
                self.store.snapshot_taken(id, log.map(|log| log.snapshot(log.end())));
            }
            StoreEvent::LogCleaned { .. } => {}
            StoreEvent::CleaningEnded { done, .. } => self.incarnation.cleaned = Some(done),
            StoreEvent::Stopped => self.incarnation.is_stopped = true,
            StoreEvent::Fault(reason) => self.incarnation.fatal_errors.push(reason),
        }
        Ok(())
    }

    /// Completes the next file operation. Returns `false` if none is in flight.
    pub(super) fn step(&mut self) -> CheckResult<bool> {
        self.poll()?;
        let in_flight = &mut self.incarnation.in_flight;
        let Some(next) = (0..in_flight.len()).min_by_key(|at| in_flight[*at].0) else {
            return Ok(false);
        };
        let (end_us, lane) = in_flight.remove(next);
        self.now_us = self.now_us.max(end_us);
        let done = self.disk.complete(self.now_us, lane, &self.profile, &mut self.env.choices);
        if let Some((ticket, op, result)) = done {
            let error = result.as_ref().err().copied();
            self.trace_line(|| format!("{} {} {error:?}", op.name(), op.path()));
            if error.is_some_and(|error| error != FileError::NotFound) {
                self.incarnation.has_failed = true;
                self.incarnation.io_audit.on_failure();
                // After the first checkpoint file has been renamed, a failure is also fatal.
                self.incarnation.sync_failed |=
                    op.name() == "Rename" && op.path().contains(".copy");
                self.incarnation.sync_failed |=
                    op.name().contains("Sync") && error == Some(FileError::Io);
            }
            self.store.done(self.now(), ticket, result);
        }
        self.poll().map(|()| true)
    }

    /// Completes file operations until the condition holds or none is in flight.
    pub(super) fn run_until(
        &mut self,
        condition: impl Fn(&StoreIncarnation) -> bool,
    ) -> CheckResult {
        for _ in 0..MAX_STEPS {
            if condition(&self.incarnation) || !self.step()? {
                return Ok(());
            }
        }
        Err(CheckFailure(
            "step limit exceeded: the store keeps submitting file operations".to_owned(),
        ))
    }

    /// Completes all file operations in flight.
    pub(crate) fn drain(&mut self) -> CheckResult {
        self.run_until(|_| false)
    }

    /// Advances the time until the store is idle, which means that a checkpoint covers everything.
    pub(super) fn run_until_idle(&mut self) -> CheckResult {
        for _ in 0..10 {
            self.drain()?;
            let Some(at) = self.store.next_timeout() else { return Ok(()) };
            self.now_us = self.now_us.max(at.0);
            self.tick();
        }
        Err(CheckFailure("the store did not become idle".to_owned()))
    }

    pub(super) fn tick(&mut self) {
        self.store.tick(self.now());
    }
}
