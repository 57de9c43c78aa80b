//! Recovery at startup: reads the checkpoint, then the journal, then each log.
//!
//! Recovery reads before it writes. Its writes (truncating files to the checkpoint, replaying the
//! journal's tail into the segments) are idempotent, so a crash during recovery is safe. The
//! journal is not written until the checkpoint that ends recovery is durable.
//!
//! The outcome for each log (`store/tests/startup.rs` has a test for every row):
//!
//! | known from | journal's tail | the log's files | outcome |
//! |---|---|---|---|
//! | the checkpoint | anything | lack checkpointed data | restored from the journal if possible; otherwise offline, or only unreadable if a closed segment lacks it |
//! | the checkpoint | nothing, or batches | have the checkpointed data; the rest is ignored | the batches are appended |
//! | the checkpoint | references | also have the referenced batches | the batches are appended |
//! | the checkpoint | references | lack a referenced batch | offline; with `durability=os` the journal ends there |
//! | the checkpoint | its deletion | anything | deleted with its directory |
//! | its creation in the journal | nothing, or batches | are wiped | rebuilt from the journal |
//! | its creation in the journal | references | as above | as above |
//! | its files only (both checkpoint files are lost) | nothing | are valid up to a torn end | truncated there |
//! | its files only | nothing | end before their snapshot, or are corrupt before the end | offline |
//! | its files only | batches | are valid up to the first of those | the batches are appended |
//! | its files only, and the partition is not in the metadata | anything | are left unchanged | unknown directory ([`unknown_dirs`]) |
//! | nothing, although there is a checkpoint | | are left unchanged | unknown directory |

mod checkpoint_and_journal;
mod deleted_producers;
mod direct_writes;
mod journal_damage;
mod journal_files;
mod journal_gaps;
mod journal_tail;
mod log;
mod log_damage;
mod plan;
pub mod recovered;
mod resumable_step;
mod salvage;
mod scan_dir;
mod scanned_batches;
mod segments;
pub(crate) mod unknown_dirs;
mod without_checkpoint;

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;

use bytes::Bytes;

pub(crate) use self::checkpoint_and_journal::RecoveryState;
use self::checkpoint_and_journal::{OwnershipCheck, RebuiltJournal, RecoveryStep};
use self::log::LogRecoveryResult;
use self::recovered::BatchSummary;
use self::resumable_step::{StepInterrupt, StepResults};
use super::{FileOpPurpose, Store};
use crate::config::Durability;
use crate::damage::{Damage, Impact};
use crate::events::{StorageError, StoreEvent};
use crate::files;
use crate::io::{FileOp, FilePath, FileResult, IoQueue};
use crate::journal::end_marker::{JournalState, file_length};
use crate::journal::frame::JournalEntry;
use crate::log::registry::LogRegistry;
use crate::mark;
use crate::time::Timestamp;
use crate::types::{PartitionId, TopicPartition};
use verdict_txn::invariants::impossible;

/// The lifecycle phase of the store.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum StorePhase {
    New,
    Recovering(Box<RecoveryState>),
    Running,
    /// Recovery failed.
    Failed,
}

impl Store {
    /// Returns whether recovery has completed. The state that it read is durable.
    pub(super) fn is_running(&self) -> bool {
        matches!(self.phase, StorePhase::Running)
    }

    /// Advances recovery until it needs the result of a file operation.
    pub(crate) fn recover(&mut self) {
        while matches!(self.phase, StorePhase::Recovering(_)) {
            let phase = core::mem::replace(&mut self.phase, StorePhase::New);
            let StorePhase::Recovering(mut recovery) = phase else {
                return impossible("the store is not recovering");
            };
            let result = self.recovery_step(&mut recovery);
            recovery.reports.drain(..).for_each(|damage| self.logs.damage.log.report(damage));
            match result {
                Ok(true) => {
                    self.phase = StorePhase::Running;
                    self.removals.metadata_copies = recovery
                        .names
                        .iter()
                        .filter_map(|name| files::parse_metadata_copy(name))
                        .collect();
                    self.removals.remove_obsolete_metadata_copies(&self.logs);
                    // The turns behind these removals were synced in `RecoveryStep::Sync`.
                    self.removals.durable_count = self.removals.queue.len();
                    self.checkpoints.root_dirty = true;
                    // The node must have seen every log before the checkpoint asks for its snapshot.
                    self.out.events.push_back(StoreEvent::Recovered);
                    self.request_checkpoint();
                    return;
                }
                Ok(false) => self.phase = StorePhase::Recovering(recovery),
                Err(StepInterrupt::NeedsIo(op)) => {
                    self.phase = StorePhase::Recovering(recovery);
                    self.out.emit(FileOpPurpose::Recovery, op);
                    return;
                }
                Err(StepInterrupt::AwaitOwnership) => {
                    self.phase = StorePhase::Recovering(recovery);
                    return;
                }
                Err(StepInterrupt::Failed(op, error)) => {
                    return self.recovery_failed(format!(
                        "{} of `{}` failed during recovery: {error}",
                        op.name(),
                        op.path()
                    ));
                }
                Err(StepInterrupt::Corrupt(reason)) => {
                    mark!(RecoveryDamageFound);
                    return self.recovery_failed(reason);
                }
            }
        }
    }

    /// Handles the result of a file operation of recovery.
    pub(crate) fn recovery_op_done(&mut self, now: Timestamp, result: FileResult) {
        self.checkpoints.last_at = now;
        if let StorePhase::Recovering(recovery) = &mut self.phase {
            if let (Ok(crate::io::FileOutcome::Bytes(bytes)), RecoveryStep::Log(loading)) =
                (&result, &mut recovery.step)
            {
                self.index_limit.on_read(bytes.len(), &mut self.logs, &mut loading.log);
            }
            recovery.results.push_result(result);
            self.recover();
        }
    }

    fn recovery_failed(&mut self, reason: String) {
        self.phase = StorePhase::Failed;
        self.journal.fail_fatally(StorageError::Faulted);
        self.status.faulted = true;
        self.report_failed_turns();
        self.out.events.push_back(StoreEvent::Fault(reason));
        if self.status.stopping {
            self.out.events.push_back(StoreEvent::Stopped);
        }
    }

    /// Runs one step. Returns `true` if it was the last.
    fn recovery_step(&mut self, recovery: &mut RecoveryState) -> Result<bool, StepInterrupt> {
        match &mut recovery.step {
            RecoveryStep::Root => recovery.read_root()?,
            RecoveryStep::Checkpoint(file) => {
                let file = *file;
                recovery.read_checkpoint(file, self.config.scan_chunk_bytes)?;
            }
            RecoveryStep::OtherCheckpoint => recovery.remove_other_checkpoint()?,
            RecoveryStep::JournalState => recovery.read_journal_state()?,
            RecoveryStep::Journal(file) => {
                let file = *file;
                recovery.read_journal(file, self.config.scan_chunk_bytes)?;
            }
            RecoveryStep::Frames => {
                self.unknown_dirs.durability = recovery.durability(self.config.durability);
                recovery.take_tail(self.unknown_dirs.durability, self.logs.damage.accepts_loss)?;
            }
            RecoveryStep::Gaps(_) => {
                recovery.handle_gaps(
                    &self.config,
                    self.logs.damage.accepts_loss,
                    self.starts_snapshot,
                )?;
            }
            RecoveryStep::SaveGaps(_) => recovery.save_gaps()?,
            RecoveryStep::References => recovery.check_references(self.unknown_dirs.durability)?,
            RecoveryStep::Sync => recovery.sync_what_was_read()?,
            RecoveryStep::FindUnknownDirs => recovery.find_unknown(),
            RecoveryStep::ReadUnknownDir => {
                recovery.read_unknown(&self.config, self.logs.damage.accepts_loss)?;
            }
            RecoveryStep::Plan => {
                self.journal.recovered(recovery.recovered_journal());
                self.logs.damage.has_rebuilt_journal =
                    recovery.rebuilt_journal != RebuiltJournal::Absent;
                recovery.log_plan();
                for removal in recovery.plan() {
                    self.removals.push_dir(removal);
                }
                self.unknown_dirs.unresolved = core::mem::take(&mut recovery.unresolved);

                recovery.next_log();
            }
            RecoveryStep::AwaitOwnership => {
                if recovery.ownership == OwnershipCheck::NotRequested {
                    recovery.ownership = OwnershipCheck::Requested;
                    self.out.events.push_back(StoreEvent::LogsUnjudged);
                }
                return Err(StepInterrupt::AwaitOwnership);
            }
            RecoveryStep::Log(log) => {
                let end = log.step(&mut recovery.results, &self.config)?;
                if let Some(end) = end {
                    self.log_recovered(end)?;
                    recovery.next_log();
                }
            }
            RecoveryStep::Allocate => {
                let bytes = self.config.journal_bytes;
                let is_unused = recovery.journal.covered == [true; 2];
                recovery.results.run(|steps| allocate(steps, bytes, is_unused))?;
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Registers a recovered log, replays its part of the journal's tail and notifies the node.
    fn log_recovered(&mut self, end: LogRecoveryResult) -> Result<(), StepInterrupt> {
        let LogRecoveryResult { log, mut recovered, entries, corruption: damage, changed, reports } =
            end;
        reports
            .into_iter()
            .for_each(|report| self.logs.report_recovery_damage(recovered.id, report));
        let id = recovered.id;
        if let Some(reason) = &damage {
            mark!(RecoveryDamageFound);
            self.logs.corrupt.insert(id);
            self.out.events.push_back(StoreEvent::Fault(format!("{}: {reason}", recovered.topic)));
        }
        let Some(mut log) = log else {
            // The log is unusable, and its batches in the journal must not be dropped.
            let lost = entries.iter().any(|entry| {
                matches!(entry, JournalEntry::Append { .. } | JournalEntry::Refer { .. })
            });
            if lost {
                let reason = format!(
                    "{}: the log is corrupt and the journal has batches that cannot be appended \
                     to it",
                    recovered.topic
                );
                return Err(StepInterrupt::Corrupt(reason));
            }
            if self.config.durability == Durability::Os {
                self.out.emit(FileOpPurpose::Cleanup, mark_corrupt(&recovered.topic));
            }
            return Ok(());
        };
        let known_end = log.log_end;
        let offline = log.offline;
        let changed = changed || log.has_outdated_snapshot();
        log.durable.entry =
            log.image(log.durable.snapshot, log.durable.leader_epochs.clone()).entry();
        if log.has_damaged_segment() && !offline {
            self.logs.damage.rereads.damaged_logs.insert(id);
        }
        self.logs.by_dir.insert(log.dir.name.clone(), id);
        self.logs.by_id.insert(id, log);
        if changed {
            self.logs.dirty.insert(id);
            self.writing.queue_if_due(id, &self.config, &self.checkpoints, &mut self.logs);
        }
        // The log is registered first, because a replayed entry takes the same path as a new one.
        for entry in entries {
            if let JournalEntry::Append { block, .. } = &entry {
                if block.header.base_offset < known_end {
                    continue;
                }
                recovered.tail.push(BatchSummary::from(block));
            }
            self.apply(entry);
        }
        if let Some(log) = self.logs.by_id.get(&id)
            && !offline
        {
            if self.removals.defer_if_needed(log) {
                self.checkpoints.root_dirty = true;
            }
            recovered.log_start = log.log_start;
            recovered.log_end = log.log_end;
            self.out.events.push_back(StoreEvent::LogRecovered(Box::new(recovered)));
        }
        Ok(())
    }
}

impl LogRegistry {
    fn report_recovery_damage(&mut self, id: PartitionId, mut damage: Damage) {
        if self.damage.is_cache && damage.impact.needs_operator() {
            // A clustered broker replaces its cached logs when it becomes their leader.
            damage.impact = Impact::Recovered;
        } else if id == PartitionId::METADATA && damage.impact.needs_operator() {
            damage.impact = Impact::CannotStart;
        }
        self.damage.log.report(damage);
    }
}

/// Returns the operation that writes the `DAMAGED` flag file into a log's directory.
fn mark_corrupt(topic: &TopicPartition) -> FileOp {
    FileOp::Write {
        path: files::path_in_dir(&files::dir_name(topic), files::DAMAGED),
        position: 0,
        data: alloc::vec![Bytes::from_static(b"not served\n")],
        sync: true,
        lane: IoQueue::Data,
    }
}

/// Gives both journal files their configured size. Unless `is_unused`, they keep their contents and their excess:
/// a broker without space for the checkpoint that ends recovery continues with them as they are.
fn allocate(steps: &mut StepResults, bytes: u64, is_unused: bool) -> Result<(), StepInterrupt> {
    for name in files::JOURNAL {
        let path = FilePath::from(name);
        let length = steps.length(&path)?.unwrap_or(0);
        if length < file_length(bytes) {
            let op = FileOp::Allocate { path: path.clone(), length: file_length(bytes) };
            // The files of earlier releases lack only the room for the last trailer.
            if length >= bytes {
                drop(steps.attempt(op)?);
            } else {
                steps.perform(op)?;
            }
            steps.perform(FileOp::Sync { path })?;
        } else if is_unused && length > file_length(bytes) {
            drop(steps.attempt(FileOp::Truncate { path, length: file_length(bytes) })?);
        }
    }
    let path = FilePath::from(files::JOURNAL_STATE);
    let length = JournalState::BYTES.into();
    if steps.length(&path)?.is_none() {
        drop(steps.attempt(FileOp::Allocate { path, length })?);
    }
    // A sync of the journal does not cover its name, which must be durable before the first turn is.
    steps.perform(FileOp::SyncFolder { folder: FilePath::from("") })?;
    Ok(())
}
