//! The recovery steps that precede the individual logs: reading the checkpoint, the journal, and
//! the directories that neither mentions.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};
use verdict_collections::{ChunkMap, ChunkSet};

use super::direct_writes::ReferenceChecker;
use super::journal_damage::{GapDecision, GapHandler};
use super::journal_files::JournalFiles;
use super::journal_gaps::MissingTurns;
use super::log::LogRecovery;
use super::plan::{self, LogOrigin, LogRecoveryPlan};
use super::resumable_step::{StepInterrupt, StepResults};
use super::unknown_dirs;
use crate::config::{Durability, StoreConfig};
use crate::damage::{Damage, Impact};
use crate::files;
use crate::files::checkpoint::{self, CheckpointImage};
use crate::io::{FileError, FileOp, FilePath};
use crate::journal::frame::{JournalEntry, JournalFrame};
use crate::mark;
use crate::types::{METADATA_TOPIC, PartitionId, TopicId, TopicPartition};
use crate::writing::removals::FileRemoval;

/// Maximum size of a `partition.metadata` file.
const METADATA_BYTES_MAX: u32 = 1024;

/// The steps of recovery, in their order. A crash between any two must lead to the same result.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum RecoveryStep {
    /// List the data directory.
    #[default]
    Root,
    /// Read one of the checkpoint files. They come first, because they say which turns are replayed.
    Checkpoint(usize),
    /// Read the journal state, and the rebuilt journal if there is one. The state distinguishes a torn
    /// end of the journal from a corrupt one.
    JournalState,
    /// Read one of the journal files.
    Journal(usize),
    /// Select the turns to replay. This needs both files, because either may have the later turns.
    Frames,
    /// Search the segments for the turns that are missing from the journal. No segment has been
    /// truncated to the checkpoint yet, which would remove those turns.
    Gaps(Box<GapHandler>),
    /// Write the rebuilt journal and the quarantine files. After the truncation, they are the only
    /// copy of those turns.
    SaveGaps(Box<GapDecision>),
    /// Remove the checkpoint file that is corrupt or older than the other, before the files to which
    /// it refers change.
    OtherCheckpoint,
    /// Check that the batches referenced by the turns exist. A missing one can end the journal
    /// early, for all logs, so this precedes the replay into any of them.
    References,
    /// Sync everything read so far. The later steps delete data on the strength of it.
    Sync,
    /// Find the directories that neither the checkpoint nor the journal mentions. The turns must be
    /// final, because a dropped turn no longer accounts for the directory that it created.
    FindUnknownDirs,
    /// Read the topic id of each of those directories.
    ReadUnknownDir,
    /// Build the list of logs to recover.
    Plan,
    /// Wait for the node to confirm which logs known only from their files belong to this broker.
    /// It needs the metadata log for that, and the other directories must not change until then.
    AwaitOwnership,
    /// Recover one log.
    Log(Box<LogRecovery>),
    /// Preallocate the journal files. This is last, so that the earlier steps see their true lengths,
    /// and a start that fails leaves no new journal behind.
    Allocate,
}

/// The state of the file that holds a rebuilt journal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum RebuiltJournal {
    #[default]
    Absent,
    /// The file exists, but is invalid or does not belong to the checkpoint.
    Unused,
    /// The turns after the checkpoint come from the file.
    InUse,
}

/// The progress of asking the node which logs belong to this broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum OwnershipCheck {
    #[default]
    NotRequested,
    /// `LogsUnjudged` has been emitted.
    Requested,
    Resolved,
}

/// The state of recovery.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct RecoveryState {
    pub(super) results: StepResults,
    pub(super) step: RecoveryStep,
    /// The number of batches that the scan of a log collects.
    pub(crate) tail_batches_max: usize,
    /// The damage found by the last step.
    pub(super) reports: Vec<Damage>,
    pub(super) names: Vec<String>,
    pub(super) checkpoint: Option<CheckpointImage>,
    checkpoint_bytes: BytesMut,
    /// The checkpoint file that is being read for the second time.
    reread_checkpoint: Option<usize>,
    /// The contents of the first checkpoint file, kept until the second has been read.
    first_checkpoint: Bytes,
    /// Index of the checkpoint file in use.
    checkpoint_file: usize,
    /// Whether the other checkpoint file differs from it.
    pub(super) has_other_checkpoint: bool,
    pub(super) journal: JournalFiles,
    /// The gaps in the journal, until the directories that they may have created are known.
    pub(super) gaps: MissingTurns,
    /// The turns after the checkpoint.
    pub(super) tail: Vec<JournalFrame>,
    pub(super) rebuilt_journal: RebuiltJournal,
    references: ReferenceChecker,
    /// Highest generation of a journal file.
    pub(super) generation: u64,
    /// A turn number higher than any that was read.
    pub(super) next_turn: u64,
    /// The last turn to replay.
    pub(super) last: u64,
    unknown: VecDeque<TopicPartition>,
    /// The log of each unknown directory, according to its `partition.metadata`.
    pub(super) unknown_ids: Vec<(TopicPartition, Option<PartitionId>)>,
    /// The unknown directories that no journal entry or pending removal accounts for.
    pub(super) unresolved: ChunkMap<String, Option<PartitionId>>,
    /// The logs in unknown directories that are to be recovered.
    found: Vec<(TopicPartition, TopicId)>,
    logs: VecDeque<LogRecoveryPlan>,
    pub(super) ownership: OwnershipCheck,
}

impl RecoveryState {
    pub(super) fn read_root(&mut self) -> Result<(), StepInterrupt> {
        self.names = self.results.run(|steps| {
            steps.perform(FileOp::CreateFolder { folder: FilePath::from("") })?;
            steps.list("")
        })?;
        self.step = RecoveryStep::Checkpoint(0);
        Ok(())
    }

    /// Reads one of the checkpoint files. The newer of the valid ones is used.
    pub(super) fn read_checkpoint(&mut self, file: usize, chunk: u32) -> Result<(), StepInterrupt> {
        let name = files::CHECKPOINTS[file];
        if self.names.iter().any(|existing| existing == name) {
            let path = FilePath::from(name);
            let position = self.checkpoint_bytes.len() as u64;
            let part = self.results.run(|steps| steps.read(&path, position, chunk))?;
            self.checkpoint_bytes.extend_from_slice(&part);
            if part.len() as u64 == u64::from(chunk) {
                return Ok(());
            }
        }
        let bytes = core::mem::take(&mut self.checkpoint_bytes).freeze();
        let image = CheckpointImage::decode(&bytes);
        let is_copy = file > 0;
        let name_exists = self.names.iter().any(|existing| existing == name);

        if image.is_none() && name_exists {
            if self.reread_checkpoint.replace(file) != Some(file) {
                return Ok(());
            }
            let problem = "is corrupt and will be replaced";
            self.reports.push(Damage::new(name, problem, Impact::Recovered));
        }
        if let Some(image) = image {
            // Compare generations too: a recovery may have dropped turns after the same sequence.
            let age = |image: &CheckpointImage| (image.sequence, image.generation);
            let newer = |known: &CheckpointImage| age(&image) > age(known);
            if self.checkpoint.as_ref().is_none_or(newer) {
                if is_copy {
                    mark!(RecoveryCheckpointCopy);
                }
                (self.checkpoint, self.checkpoint_file) = (Some(image), file);
            }
        }
        if is_copy && self.checkpoint.is_none() {
            mark!(RecoveryNoCheckpoint);
        }
        if !is_copy {
            (self.first_checkpoint, self.step) = (bytes, RecoveryStep::Checkpoint(1));
            return Ok(());
        }
        let is_same = core::mem::take(&mut self.first_checkpoint) == bytes;
        if let Some(version) = checkpoint::unknown_version(&bytes)
            && is_same
        {
            self.reports.clear();
            return Err(StepInterrupt::Corrupt(format!(
                "{name} has version {version}, so a newer release of Verdict wrote this directory"
            )));
        }
        self.has_other_checkpoint = !is_same && self.checkpoint.is_some();
        let other = files::CHECKPOINTS[1 - self.checkpoint_file];
        if self.has_other_checkpoint && self.names.iter().all(|name| name != other) {
            self.reports.push(Damage::new(
                other,
                "is missing and will be replaced",
                Impact::Recovered,
            ));
        }
        self.step = RecoveryStep::JournalState;
        Ok(())
    }

    /// Removes the checkpoint file that is not in use, before recovery changes any files.
    /// Completing a cleaning run removes files that the older checkpoint references, and that
    /// checkpoint would be used if the newer one were lost. The checkpoint that ends recovery
    /// writes both files. Rewriting it here would fail on a full disk.
    pub(super) fn remove_other_checkpoint(&mut self) -> Result<(), StepInterrupt> {
        let path = FilePath::from(files::CHECKPOINTS[1 - self.checkpoint_file]);
        if self.has_other_checkpoint {
            self.results.run(|steps| {
                steps.perform(FileOp::Remove { path })?;
                steps.perform(FileOp::SyncFolder { folder: FilePath::from("") })
            })?;
        }
        self.step = RecoveryStep::References;
        Ok(())
    }

    /// Checks the next batch that the tail references. After the last one, records the last
    /// complete turn.
    pub(super) fn check_references(&mut self, durability: Durability) -> Result<(), StepInterrupt> {
        let checkpoint = self.checkpoint.as_ref();
        if self.references.step(&mut self.results, &mut self.tail, checkpoint, durability)? {
            let covered = checkpoint.map_or(0, |image| image.sequence);
            self.last = self.tail.last().map_or(covered, |frame| frame.stamp.sequence);
            self.step = RecoveryStep::Sync;
        }
        Ok(())
    }

    /// Syncs what recovery has read. After a process crash, turns and the renames of the checkpoint
    /// files may be only in the page cache. Recovery is about to change and remove files based on
    /// them, so they must survive a power loss.
    pub(super) fn sync_what_was_read(&mut self) -> Result<(), StepInterrupt> {
        let mut set = self.references.files();
        set.files.extend(files::JOURNAL.map(FilePath::from));
        set.dirs.push(FilePath::from(""));
        let rewrite = self.journal.rewrite_of_last_write();
        self.results.run(|steps| {
            match rewrite.map(|op| steps.perform(op)) {
                // A full copy-on-write file system must not prevent the start.
                None | Some(Ok(_) | Err(StepInterrupt::Failed(_, FileError::NoSpace))) => {}
                Some(Err(interrupt)) => return Err(interrupt),
            }
            steps.perform(set.into_op())
        })?;
        self.step = RecoveryStep::FindUnknownDirs;
        Ok(())
    }

    /// Finds the log directories that are neither in the checkpoint nor created in the journal.
    pub(super) fn find_unknown(&mut self) {
        let logs = self.checkpoint.iter().flat_map(|image| &image.logs);
        let known = logs
            .map(|log| files::dir_name(&TopicPartition::new(log.topic.clone(), log.id.partition)));
        let mut known: ChunkSet<String> = known.collect();
        if self.checkpoint.is_some() {
            // Without a checkpoint the last turns of the journal may be missing, so a log created
            // in the journal may have more data in its directory.
            known.extend(created_dirs(&self.tail));
        }
        self.read_dirs_except(&known);
    }

    /// Finds the log directories that belong to no log at the end of the tail. The turns in a gap
    /// may have created their logs, also under the name of a log that the tail has deleted.
    pub(super) fn find_dirs_without_live_log(&mut self) {
        // A directory belongs to the newest log with its name, even without a deletion.
        let mut owners: ChunkMap<TopicPartition, PartitionId> = ChunkMap::new();
        let mut deleted: ChunkSet<PartitionId> = ChunkSet::new();
        for log in self.checkpoint.iter().flat_map(|image| &image.logs) {
            owners.insert(TopicPartition::new(log.topic.clone(), log.id.partition), log.id);
        }
        for entry in self.tail.iter().flat_map(|frame| &frame.entries) {
            if let JournalEntry::Create { id, topic, .. } = entry {
                owners.insert(TopicPartition::new(topic.clone(), id.partition), *id);
            } else if let JournalEntry::Delete { id } = entry {
                deleted.insert(*id);
            }
        }
        let live = owners.iter().filter(|(_, id)| !deleted.contains(*id));
        let known: ChunkSet<String> = live.map(|(topic, _)| files::dir_name(topic)).collect();
        self.read_dirs_except(&known);
    }

    /// Begins to read the topic ids of the other log directories.
    pub(super) fn read_dirs_except(&mut self, known: &ChunkSet<String>) {
        self.unknown = self
            .names
            .iter()
            .filter(|name| !known.contains(*name))
            .filter_map(|name| files::parse_dir_name(name))
            .collect();
        self.step = RecoveryStep::ReadUnknownDir;
    }

    /// Reads the topic id of the next unknown directory. Its log is recovered if there is no
    /// checkpoint, or if an earlier recovery flagged it as corrupt, since nothing else may
    /// reference such a log.
    pub(super) fn read_unknown(
        &mut self,
        config: &StoreConfig,
        accepts_loss: bool,
    ) -> Result<(), StepInterrupt> {
        let Some(topic) = self.unknown.front().cloned() else {
            if self.gaps.is_empty() {
                self.step = RecoveryStep::Plan;
            } else {
                self.found.clear();
                self.begin_gaps(config, accepts_loss);
            }
            return Ok(());
        };
        let dir = topic.to_string();
        let has_checkpoint = self.checkpoint.is_some();
        let (should_recover, text) = self.results.run(|steps| {
            let marked = files::path_in_dir(&dir, files::DAMAGED);
            let should_recover = !has_checkpoint || steps.length(&marked)?.is_some();
            let path = files::path_in_dir(&dir, files::PARTITION_METADATA);
            Ok((should_recover, steps.read_confirmed(&path, 0, METADATA_BYTES_MAX)?))
        })?;
        // There is only one metadata log, regardless of its `partition.metadata`.
        let is_metadata = topic.topic.as_str() == METADATA_TOPIC && topic.partition == 0;
        let topic_id = if is_metadata {
            Some(PartitionId::METADATA.topic_id)
        } else {
            files::parse_partition_metadata(&text)
        };
        if let Some(topic_id) = topic_id
            && should_recover
        {
            self.found.push((topic.clone(), topic_id));
        }
        let partition = topic.partition;
        self.unknown_ids
            .push((topic, topic_id.map(|topic_id| PartitionId { topic_id, partition })));
        self.unknown.pop_front();
        Ok(())
    }

    /// Determines the logs to recover. Returns the directories to remove.
    pub(super) fn plan(&mut self) -> Vec<FileRemoval> {
        if !self.tail.is_empty() {
            mark!(RecoveryReplayed);
        }
        if self.checkpoint.is_none() && !self.found.is_empty() {
            let problem = "and its copy are missing or corrupt, so every log is read in full";
            self.reports.push(Damage::new(files::CHECKPOINTS[0], problem, Impact::Recovered));
        }
        let mut explained: ChunkSet<String> = created_dirs(&self.tail).collect();
        let image = self.checkpoint.take().unwrap_or_default();
        let found = core::mem::take(&mut self.found);
        let tail = core::mem::take(&mut self.tail);
        let (logs, removals) = plan::plan(image, found, tail, &mut self.references);
        explained.extend(removals.iter().filter_map(|it| Some(it.dir.clone()?.1)));
        let named = core::mem::take(&mut self.unknown_ids);
        self.unresolved = unknown_dirs::unresolved(named, |dir| explained.contains(dir));
        self.logs = logs;
        removals
    }

    /// Logs what recovery is about to do. Call this before [`Self::plan`].
    pub(super) fn log_plan(&self) {
        let logs = self.checkpoint.as_ref().map_or(0, |image| image.logs.len());
        let journal_entries = self.tail.len();
        let unlisted_logs = self.found.len();
        if journal_entries > 0 || unlisted_logs > 0 {
            tracing::info!(
                logs,
                unlisted_logs,
                journal_entries,
                "recovery is replaying the journal after the last checkpoint"
            );
        } else if logs > 0 {
            tracing::info!(
                logs,
                "recovery is loading the last checkpoint; the journal has nothing to replay"
            );
        }
    }

    pub(super) fn next_log(&mut self) {
        if self.ownership != OwnershipCheck::Resolved
            && self.logs.front().is_some_and(needs_ownership_check)
        {
            self.step = RecoveryStep::AwaitOwnership;
            return;
        }
        self.step = match self.logs.pop_front() {
            Some(plan) => {
                RecoveryStep::Log(Box::new(LogRecovery::new(plan, self.tail_batches_max)))
            }
            None => RecoveryStep::Allocate,
        };
    }

    /// Continues recovery without the logs that do not belong to this broker.
    pub(super) fn resolve_ownership(&mut self, is_ours: impl Fn(PartitionId) -> bool) {
        self.ownership = OwnershipCheck::Resolved;
        self.logs.retain(|plan| !needs_ownership_check(plan) || is_ours(plan.id));
        if matches!(self.step, RecoveryStep::AwaitOwnership) {
            self.next_log();
        }
    }
}

/// Returns whether only the metadata can confirm that the log belongs to this broker.
fn needs_ownership_check(plan: &LogRecoveryPlan) -> bool {
    plan.origin == LogOrigin::Files && plan.id != PartitionId::METADATA
}

/// Returns the directories of the logs created in these turns. Each is wiped of whatever an earlier
/// log with the same name left.
fn created_dirs(frames: &[JournalFrame]) -> impl Iterator<Item = String> {
    frames.iter().flat_map(|frame| &frame.entries).filter_map(|entry| match entry {
        JournalEntry::Create { id, topic, .. } => {
            Some(files::dir_name(&TopicPartition::new(topic.clone(), id.partition)))
        }
        _ => None,
    })
}
