//! Takes backups at random moments of a run. The world keeps running between the operations of a
//! backup, with all its faults.
//!
//! A node then starts from the restored copy. O12 requires it to serve everything that clients had
//! seen before the backup began, and no transaction may be committed in part.

use std::cell::{Cell, RefCell};
use std::num::NonZeroUsize;

use verdict_collections::{ChunkMap, ChunkSet};
use verdict_core::backup::{self, BackupError, BackupOptions, Observer, Storage};
use verdict_core::cluster::{BucketOp, BucketOutcome};
use verdict_core::damage::Progress;
use verdict_core::in_memory::InMemoryBucket;
use verdict_core::io::{FileOp, FileResult};
use verdict_core::marks::Mark;

use super::shadow_recovery;
use super::shadow_retries::RetryDeadlines;
use crate::env::cluster::bucket::SimBucket;
use crate::env::disk::SimDisk;
use crate::faults::choices::{Choices, Label, owners};
use crate::history::{
    BatchKind, Event, Exemption, HistoryEntry, ObservedBatch, OpOutcome, TxnNumber, is_tombstone,
    key_of,
};
use crate::marks;
use crate::world::{RunPhase, World};

/// One in this many worlds takes backups.
const WORLDS_PER_BACKUP: u32 = 4;
const BACKUPS_MAX: u32 = 3;
/// The number of attempts after which a backup gives up.
const ATTEMPTS_MAX: u64 = 100;
/// The maximum number of events before each backup.
const EVENTS_BEFORE_MAX: u32 = 1_500;
/// The number of events in which the markers of a transaction are usually written.
const MARKER_EVENTS: u32 = 30;
/// A stall is aimed at one of the first operations, which decide what the backup contains.
const STALL_POSITIONS: u32 = 48;
/// The average time per operation above which a backup is slow. In an idle world, the few events
/// before each operation take that long, and a round of probes then always meets a heartbeat.
const SLOW_OP_US: u64 = 50_000;
/// The operations per broker that must fit into a pause: two rounds of probes and a listing.
const OPS_PER_BROKER_IN_PAUSE: u64 = 19;
/// With a shorter lease, a pause can end before all brokers have learned of it.
const RELIABLE_PAUSE_LEASE_MS_MIN: u64 = 1_000;

/// What happened to the source during a backup.
#[derive(Clone, Copy)]
enum Circumstances {
    Directory { stayed_healthy: bool, checkpoints: u64 },
    Bucket { could_pause: bool },
}

#[derive(Clone, Copy)]
enum Failure {
    Damaged,
    TooBusy,
    Other,
}

impl Failure {
    const fn of(error: &BackupError) -> Self {
        match error {
            BackupError::DamagedSource(_) => Self::Damaged,
            BackupError::SourceTooBusy(_) => Self::TooBusy,
            _ => Self::Other,
        }
    }
}

impl Circumstances {
    const fn exemption(self, error: Failure) -> Option<Exemption> {
        match (self, error) {
            // Until recovery has run, a directory can have the torn writes and damage of a crash.
            (Self::Directory { stayed_healthy: false, .. }, Failure::Damaged) => {
                Some(Exemption::BackupOfDamagedSource)
            }
            // A broker deletes or replaces files only after a checkpoint. A pause lasts at most a
            // third of the lease, which a slow bucket can use up, and a paused broker misses it.
            (
                Self::Directory { checkpoints: ATTEMPTS_MAX.., .. }
                | Self::Bucket { could_pause: false },
                Failure::TooBusy,
            ) => Some(Exemption::BackupOfBusySource),
            _ => None,
        }
    }
}

/// Gives a backup access to the world, which runs for a random number of events before each
/// operation.
#[derive(Clone, Copy)]
struct LiveWorld<'a, 'w> {
    world: &'a RefCell<&'w mut World>,
    events_per_op_max: u32,
    /// The number of operations until the one that waits for a whole transaction, or 0 if none does.
    ops_until_stall: &'a Cell<u32>,
}

impl LiveWorld<'_, '_> {
    fn run_events(self) {
        let mut world = self.world.borrow_mut();
        let events = world.env.choices.below(Label::Backup, self.events_per_op_max + 1);
        world.run_events(events);
        if self.ops_until_stall.replace(self.ops_until_stall.get().saturating_sub(1)) == 1 {
            world.run_until_new_commit();
        }
    }

    fn file_op(self, op: &FileOp) -> FileResult {
        self.run_events();
        self.world.borrow().brokers[0].disk.peek(op)
    }

    fn bucket_op(self, op: BucketOp) -> BucketOutcome {
        self.run_events();
        self.world.borrow_mut().env.perform_bucket_op(op)
    }
}

impl Observer for LiveWorld<'_, '_> {
    fn progress(&mut self, _: Progress) {}

    fn now_ms(&mut self) -> u64 {
        self.world.borrow().env.now_us / 1_000
    }

    fn sleep_ms(&mut self, ms: u64) {
        let mut world = self.world.borrow_mut();
        let until_us = world.env.now_us + ms * 1_000;
        while world.env.now_us < until_us && world.step() {}
    }
}

fn bucket_io(
    bucket: &mut InMemoryBucket,
) -> impl FnMut(Vec<BucketOp>) -> Result<Vec<BucketOutcome>, String> {
    |ops| Ok(ops.into_iter().map(|op| bucket.perform(op)).collect())
}

impl World {
    /// Decides whether the world has backups.
    pub(crate) fn choose_backups(&mut self) -> bool {
        if let Some(takes_backups) = self.choose_driver_features().takes_backups {
            return takes_backups;
        }
        // A power loss rolls back the history, and a cluster without a bucket has nothing to copy.
        let is_supported =
            !self.env.settings.loses_power && (self.env.cluster.is_none() || self.env.has_bucket());
        is_supported && self.env.choices.below(Label::Backup, WORLDS_PER_BACKUP) == 1
    }

    /// Runs the first part of the world with backups, if it is to have any.
    pub(crate) fn run_with_backups(&mut self) {
        if !self.choose_backups() {
            return;
        }
        while self.phase == RunPhase::Create && self.step() {}
        let mut target = InMemoryBucket::default();
        for _ in 0..BACKUPS_MAX {
            let events = self.env.choices.below(Label::Backup, EVENTS_BEFORE_MAX);
            self.run_events(events);
            if self.phase != RunPhase::Over {
                self.check_backup(&mut target);
            }
        }
    }

    fn run_events(&mut self, events: u32) {
        for _ in 0..events {
            self.step();
        }
    }

    /// Runs until a transaction has begun, committed and probably written its markers.
    fn run_until_new_commit(&mut self) {
        let mut seen = self.env.history.entries.len();
        let mut begun = ChunkSet::new();
        for _ in 0..EVENTS_BEFORE_MAX {
            self.step();
            for entry in &self.env.history.entries[seen..] {
                match entry.event {
                    Event::Begun { txn, .. } => _ = begun.insert(txn),
                    Event::Ended { txn, commit: true, outcome: OpOutcome::Ok }
                        if begun.contains(&txn) =>
                    {
                        return self.run_events(MARKER_EVENTS);
                    }
                    _ => {}
                }
            }
            seen = self.env.history.entries.len();
        }
    }

    fn check_backup(&mut self, target: &mut InMemoryBucket) {
        let began_at = self.env.history.entries.len();
        let at_us = self.env.now_us;
        let source = &self.brokers[0];
        // On a full disk, a broker serves before a checkpoint has completed its recovery.
        let is_full = source.node.as_ref().is_some_and(|node| node.view().is_disk_full());
        let incarnation = source.incarnation;
        let was_healthy = source.is_healthy() && !is_full;
        self.env.trace_line(0, || "a backup begins".to_owned());
        let ops = Cell::new(0);
        let checkpoints_before = marks::count(Mark::CheckpointDone);
        let result = self.take_backup(target, &ops);
        let checkpoints = marks::count(Mark::CheckpointDone) - checkpoints_before;
        self.env.trace_line(0, || format!("the backup ends: {result:?}"));
        let op_us = (self.env.now_us - at_us) / ops.get().max(1);
        let was_paused = self.brokers.iter().any(|broker| broker.paused_until_us() > at_us);
        // A broker that starts during a pause does not know of it.
        let has_restart =
            self.env.history.entries[began_at..].iter().any(|entry| entry.event == Event::Crashed);
        let leases_ms = self.brokers.iter().map(|broker| broker.config().verdict_lease_ms);
        let lease_ms = leases_ms.min().expect("a world has a broker");
        let needed_pause_us = op_us * OPS_PER_BROKER_IN_PAUSE * self.brokers.len() as u64;
        let is_slow = op_us > SLOW_OP_US || needed_pause_us > lease_ms * 1_000 / 3;
        let is_pause_short = lease_ms < RELIABLE_PAUSE_LEASE_MS_MIN;
        self.env.trace_line(0, || format!("the backup took {op_us} us per bucket operation"));
        let stayed_healthy = was_healthy
            && self.brokers[0].is_healthy()
            && self.brokers[0].incarnation == incarnation;
        let events = match result
            .and_then(|number| marks::without_counting(|| self.restore(target, number)))
        {
            Ok(events) => events,
            Err(error) => {
                let circumstances = match self.env.bucket() {
                    Some(bucket) => Circumstances::Bucket {
                        could_pause: !(bucket.is_slow()
                            || is_slow
                            || was_paused
                            || has_restart
                            || is_pause_short),
                    },
                    None => Circumstances::Directory { stayed_healthy, checkpoints },
                };
                if let Some(exemption) = circumstances.exemption(Failure::of(&error)) {
                    self.env.exempts(exemption, true);
                    return;
                }
                vec![Event::Unrecovered { reason: format!("backup: {error}") }]
            }
        };
        // The results are recorded at the start of the backup, before this damage.
        let is_damage = |entry: &HistoryEntry| {
            matches!(entry.event, Event::Corrupted { .. } | Event::Damaged { records: true })
        };
        let was_damaged = self.env.history.entries[began_at..].iter().any(is_damage);
        if self.env.exempts(Exemption::CorruptLog, was_damaged) {
            return;
        }
        let partial = find_partial_transaction(&self.env.history.entries, &events);
        let events = events.into_iter().chain(partial.map(|reason| Event::Unrecovered { reason }));
        let entries = events.map(|event| HistoryEntry { at_us, client: 0, event });
        let count = self.env.history.entries.len();
        self.env.history.entries.splice(began_at..began_at, entries);
        self.progress.skip_entries(self.env.history.entries.len() - count);
    }

    /// Takes a backup, deletes the older ones, and returns its number. Counts its bucket operations.
    fn take_backup(
        &mut self,
        target: &mut InMemoryBucket,
        op_count: &Cell<u64>,
    ) -> Result<u64, BackupError> {
        let mut options = BackupOptions::new(0, self.env.now_us.into());
        options.piece_bytes = 128 << self.env.choices.below(Label::Backup, 8);
        let events_per_op_max = 1 << self.env.choices.below(Label::Backup, 6);
        let has_bucket = self.env.has_bucket();
        let ops_until_stall = &Cell::new(
            self.env.choices.of(owners::BACKUP_STALL).below(Label::Backup, STALL_POSITIONS),
        );
        let world = RefCell::new(self);
        let live = LiveWorld { world: &world, events_per_op_max, ops_until_stall };
        let mut files = |op| live.file_op(&op);
        let mut bucket = |ops: Vec<BucketOp>| {
            op_count.set(op_count.get() + ops.len() as u64);
            Ok(ops.into_iter().map(|op| live.bucket_op(op)).collect())
        };
        let source =
            if has_bucket { Storage::Bucket(&mut bucket) } else { Storage::Directory(&mut files) };
        let report = backup::create(source, &mut bucket_io(target), options, &mut { live })?;
        backup::prune(&mut bucket_io(target), NonZeroUsize::MIN)?;
        Ok(report.backup.number)
    }

    /// Restores a backup and returns what a node serves from the copy.
    fn restore(
        &mut self,
        target: &mut InMemoryBucket,
        number: u64,
    ) -> Result<Vec<Event>, BackupError> {
        let config = self.brokers[0].config().clone();
        let wall_ms = self.brokers[0].wall_ms(&self.env);
        let parts = self.env.settings.parts;
        let has_bucket = self.env.has_bucket();
        let world = RefCell::new(self);
        let backups = &mut bucket_io(target);
        let observer =
            &mut LiveWorld { world: &world, events_per_op_max: 0, ops_until_stall: &Cell::new(0) };
        if has_bucket {
            let mut bucket = InMemoryBucket::default();
            backup::restore(
                backups,
                number,
                Storage::Bucket(&mut bucket_io(&mut bucket)),
                wall_ms,
                observer,
            )?;
            return Ok(shadow_recovery::take_over(
                &config,
                SimBucket::with_objects(bucket),
                wall_ms,
                parts,
                &RetryDeadlines::default(),
            ));
        }
        let mut disk = SimDisk::default();
        let files = Storage::Directory(&mut |op| disk.perform_now(op));
        backup::restore(backups, number, files, wall_ms, observer)?;
        // A restore is durable with every setting of the broker.
        disk.crash(&mut world.borrow_mut().env.choices);
        Ok(shadow_recovery::recover(&config, &disk, wall_ms, parts, &RetryDeadlines::default()))
    }
}

/// Returns the records of a log that a commit marker follows.
fn committed_records(batches: &[ObservedBatch]) -> Vec<u64> {
    let (mut open, mut committed) = (ChunkMap::<i64, Vec<u64>>::new(), Vec::new());
    for batch in batches {
        match batch.kind {
            BatchKind::Transactional => open.entry(batch.pid).or_default().extend(&batch.apps),
            BatchKind::CommitMarker => {
                committed.extend(open.remove(&batch.pid).unwrap_or_default());
            }
            BatchKind::AbortMarker => drop(open.remove(&batch.pid)),
            BatchKind::Plain => {}
        }
    }
    committed
}

/// Describes a transaction that is committed in one of the restored logs, although another lacks a
/// record of it.
fn find_partial_transaction(history: &[HistoryEntry], restored: &[Event]) -> Option<String> {
    let mut committed = ChunkSet::new();
    let mut present = ChunkSet::<u64>::new();
    let mut starts = ChunkMap::new();
    for event in restored {
        if let Event::Recovered { part, log_start, batches } = event {
            committed.extend(committed_records(batches));
            present.extend(batches.iter().flat_map(|batch| &batch.apps));
            starts.insert(*part, *log_start);
        }
    }
    let (mut sent, mut missing) = (ChunkMap::new(), ChunkMap::<TxnNumber, u64>::new());
    let mut is_compacted = false;
    for entry in history {
        match entry.event {
            Event::Compacts { .. } => is_compacted = true,
            // Compaction keeps every record that has a key of its own.
            Event::Sent { app, .. }
                if is_compacted && (is_tombstone(app) || key_of(app) <= app) => {}
            Event::Sent { app, part, txn: Some(txn), .. } => drop(sent.insert(app, (txn, part))),
            Event::SendEnded { app, outcome: OpOutcome::Ok, offset: Some(offset) }
                if !present.contains(&app) =>
            {
                let retained =
                    |(_, part): &&_| starts.get(part).is_some_and(|start| offset >= *start);
                missing.extend(sent.get(&app).filter(retained).map(|(txn, _)| (*txn, app)));
            }
            _ => {}
        }
    }
    committed.iter().find_map(|app| {
        let (txn, _) = sent.get(app)?;
        let lost = missing.get(txn)?;
        Some(format!(
            "the backup has record {app} of transaction {txn} committed, but lacks record {lost}"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backup_may_give_up_only_if_its_source_was_busy() {
        let error = Failure::TooBusy;
        let directory =
            |checkpoints| Circumstances::Directory { stayed_healthy: false, checkpoints };
        assert!(directory(100).exemption(error).is_some());
        assert!(directory(99).exemption(error).is_none());
        assert!(Circumstances::Bucket { could_pause: true }.exemption(error).is_none());
    }

    #[test]
    fn backup_may_find_damage_only_in_the_directory_of_a_failed_broker() {
        let error = Failure::Damaged;
        let directory =
            |stayed_healthy| Circumstances::Directory { stayed_healthy, checkpoints: 100 };
        assert!(directory(false).exemption(error).is_some());
        assert!(directory(true).exemption(error).is_none());
        assert!(Circumstances::Bucket { could_pause: false }.exemption(error).is_none());
    }
}
