//! What a start reads before it comes to the logs: the checkpoint, the journal, and the folders that
//! neither speaks of.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};

use super::log::StartLog;
use super::plan::{self, LogPlan, Origin};
use super::references::References;
use super::script::{Script, Stop};
use super::strangers;
use crate::io::{FileOp, FilePath};
use crate::mark;
use crate::store::config::Durability;
use crate::store::files;
use crate::store::files::checkpoint::Image;
use crate::store::journal::frame::{Entry, Frame, Scan, Scanned};
use crate::store::writing::removals::Removal;
use crate::types::{METADATA_TOPIC, PartitionId, TopicId, TopicPartition};

/// Bytes of a `partition.metadata` at most.
const METADATA_BYTES_MAX: u32 = 1024;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum Step {
    /// The data folder.
    #[default]
    Root,
    /// One of the checkpoint files.
    Checkpoint(usize),
    /// The checkpoint file that is damaged, or older than the other.
    OtherCheckpoint,
    /// One of the journal files.
    Journal(usize),
    /// Which of their turns count.
    Frames,
    /// Whether the batches are there that the turns refer to.
    References,
    /// What was read so far made durable.
    Sync,
    /// Which folders nothing read so far speaks of.
    Folders,
    /// Whose those folders are, one after the other.
    Unknown,
    /// What logs there are.
    Plan,
    /// Whose the logs are that only their files speak of. Nothing in their folders is touched before.
    Judgement,
    /// One log.
    Log(Box<StartLog>),
    /// Space for the journal files.
    Allocate,
}

/// Recovery as far as it has come.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Recovery {
    pub(super) script: Script,
    pub(super) step: Step,
    names: Vec<String>,
    checkpoint: Option<Image>,
    checkpoint_bytes: BytesMut,
    /// What the first checkpoint file holds, until the other was read.
    first_checkpoint: Bytes,
    /// Which of them counts.
    checkpoint_file: usize,
    scan: Scan,
    scanned: u64,
    /// What each journal file holds.
    frames: [Vec<Frame>; 2],
    /// The turns after the checkpoint.
    tail: Vec<Frame>,
    references: References,
    /// Highest generation of a journal file.
    pub(super) generation: u64,
    /// A turn number above all that were read.
    pub(super) next_turn: u64,
    /// The last turn that counts.
    pub(super) last: u64,
    unknown: VecDeque<TopicPartition>,
    /// Whose log each of those folders is, by its own words.
    named: Vec<(TopicPartition, Option<PartitionId>)>,
    /// Those of them that nothing speaks of.
    pub(super) unjudged: BTreeMap<String, Option<PartitionId>>,
    /// The logs in them that are to be read.
    found: Vec<(TopicPartition, TopicId)>,
    logs: VecDeque<LogPlan>,
    /// Whether somebody was asked whose they are, and has answered.
    pub(super) asked: bool,
    judged: bool,
}

impl Recovery {
    pub(super) fn read_root(&mut self) -> Result<(), Stop> {
        self.names = self.script.run(|script| {
            script.ask(FileOp::CreateFolder { folder: FilePath::from("") })?;
            script.list("")
        })?;
        self.step = Step::Checkpoint(0);
        Ok(())
    }

    /// Reads one of the checkpoint files; of those that are whole the newer one counts.
    pub(super) fn read_checkpoint(&mut self, file: usize, chunk: u32) -> Result<(), Stop> {
        let name = files::CHECKPOINTS[file];
        if self.names.iter().any(|there| there == name) {
            let path = FilePath::from(name);
            let position = self.checkpoint_bytes.len() as u64;
            let part = self.script.run(|script| script.read(&path, position, chunk))?;
            self.checkpoint_bytes.extend_from_slice(&part);
            if part.len() as u64 == u64::from(chunk) {
                return Ok(());
            }
        }
        let bytes = core::mem::take(&mut self.checkpoint_bytes).freeze();
        let image = Image::decode(&bytes);
        let is_copy = file > 0;
        if let Some(image) = image {
            // A start may have dropped turns behind the same last one.
            let age = |image: &Image| (image.sequence, image.generation);
            let newer = |known: &Image| age(&image) > age(known);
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
        self.step = if !is_copy {
            self.first_checkpoint = bytes;
            Step::Checkpoint(1)
        } else if core::mem::take(&mut self.first_checkpoint) == bytes || self.checkpoint.is_none()
        {
            Step::Journal(0)
        } else {
            Step::OtherCheckpoint
        };
        Ok(())
    }

    /// Removes the checkpoint file that does not count, before anything is done that only the other
    /// knows of: a cleaning put in place takes files away that an older one
    /// speaks of, and the older one would count when the newer one is lost. The checkpoint that ends
    /// the start writes both; to write it here would take space that a full disk does not have.
    pub(super) fn remove_other_checkpoint(&mut self) -> Result<(), Stop> {
        let path = FilePath::from(files::CHECKPOINTS[1 - self.checkpoint_file]);
        self.script.run(|script| {
            script.ask(FileOp::Remove { path })?;
            script.ask(FileOp::SyncFolder { folder: FilePath::from("") })
        })?;
        self.step = Step::Journal(0);
        Ok(())
    }

    pub(super) fn read_journal(&mut self, file: usize, chunk: u32) -> Result<(), Stop> {
        let path = FilePath::from(files::JOURNAL[file]);
        let position = self.scanned;
        let part = self.script.run(|script| script.read(&path, position, chunk))?;
        let bytes = part.len() as u64;
        self.scanned += bytes;
        self.scan.push(part);
        let covered = self.checkpoint.as_ref().map_or(0, |image| image.sequence);
        loop {
            match self.scan.next() {
                // Its batches would keep all that was read in memory.
                Scanned::Frame(Frame { stamp, .. }) if stamp.sequence <= covered => {
                    self.frames[file].push(Frame { stamp, entries: Vec::new() });
                }
                Scanned::Frame(frame) => self.frames[file].push(frame),
                Scanned::More if bytes == u64::from(chunk) => return Ok(()),
                Scanned::More | Scanned::End => break,
            }
        }
        if self.scan.is_torn() {
            mark!(JournalTornTail);
        }
        self.scan = Scan::default();
        self.scanned = 0;
        self.step = if file == 0 { Step::Journal(1) } else { Step::Frames };
        Ok(())
    }

    /// What the turns after the checkpoint promised. The settings may have changed since: what a loss
    /// of power took from a broker that did not sync is no damage to one that does.
    pub(super) fn durability(&self, now: Durability) -> Durability {
        let then = self.checkpoint.as_ref().map(|image| image.durability);
        if now == Durability::Fsync && then == Some(Durability::Os) {
            mark!(RecoveryUnsyncedBefore);
            return Durability::Os;
        }
        now
    }

    /// Takes the turns after the checkpoint out of the journal's files, in order, and notes the
    /// last one that counts.
    pub(super) fn take_tail(&mut self, durability: Durability) -> Result<(), Stop> {
        let covered = self.checkpoint.as_ref().map_or(0, |image| image.sequence);
        let begun = self.checkpoint.as_ref().map_or(0, |image| image.generation);
        let stamps = || self.frames.iter().flatten().map(|frame| frame.stamp);
        self.generation = stamps().map(|stamp| stamp.generation).fold(begun, u64::max);
        let highest = stamps().map(|stamp| stamp.sequence).fold(covered, u64::max);
        self.next_turn = highest.saturating_add(1);
        let [mut older, mut newer] = core::mem::take(&mut self.frames);
        // A turn that was torn, and dropped by the start before, is whole again where a later write
        // has put the same bytes over its missing part and the rest of that write was lost.
        for frames in [&mut older, &mut newer] {
            frames.retain(|frame| frame.stamp.generation >= begun);
        }
        let generation = |frames: &[Frame]| frames.first().map_or(0, |f| f.stamp.generation);
        if generation(&older) > generation(&newer) {
            core::mem::swap(&mut older, &mut newer);
        }
        let mut last = covered;
        if let Some(first) = newer.first().map(|frame| frame.stamp) {
            // Leftovers of a failed write behind the last frame that counts.
            older.retain(|frame| frame.stamp.sequence <= first.previous);
        }
        let mut tail = Vec::new();
        let fresh = self.checkpoint.is_none();
        for frame in older.into_iter().chain(newer) {
            let Frame { stamp, .. } = frame;
            if stamp.sequence <= last {
                continue;
            }
            let follows = match tail.last() {
                None => fresh || stamp.previous <= last,
                Some(_) => stamp.previous == last,
            };
            if !follows && fresh {
                // Room is used again when a checkpoint covers what is in it. So the one that was
                // lost covered all turns before this one, or those in between could be read.
                mark!(RecoveryOlderTurnsCovered);
                tail.clear();
            } else if !follows && durability == Durability::Os {
                mark!(RecoveryHoleEndsJournal);
                break;
            } else if !follows {
                return Err(Stop::Damaged(format!(
                    "the journal lacks turns {} to {}",
                    last.saturating_add(1),
                    stamp.previous
                )));
            }
            last = stamp.sequence;
            tail.push(frame);
        }
        (self.tail, self.last) = (tail, last);
        Ok(())
    }

    /// Looks at the next batch that the tail refers to, and notes the last turn that is whole.
    pub(super) fn check_references(&mut self, durability: Durability) -> Result<(), Stop> {
        let checkpoint = self.checkpoint.as_ref();
        if self.references.step(&mut self.script, &mut self.tail, checkpoint, durability)? {
            let covered = checkpoint.map_or(0, |image| image.sequence);
            self.last = self.tail.last().map_or(covered, |frame| frame.stamp.sequence);
            self.step = Step::Sync;
        }
        Ok(())
    }

    /// What a process wrote that died may be in the page cache only: turns, and the names of the
    /// checkpoint files. From here on files are changed, and removed, by what they say, and a loss of
    /// power may not take them back.
    pub(super) fn sync_what_was_read(&mut self) -> Result<(), Stop> {
        let mut set = self.references.files();
        set.files.extend(files::JOURNAL.map(FilePath::from));
        set.folders.push(FilePath::from(""));
        self.script.run(|script| script.ask(set.into_op()))?;
        self.step = Step::Folders;
        Ok(())
    }

    /// Finds the folders of logs that neither the checkpoint knows nor the journal creates.
    pub(super) fn find_unknown(&mut self) {
        let logs = self.checkpoint.iter().flat_map(|image| &image.logs);
        let known = logs
            .map(|log| files::folder(&TopicPartition::new(log.topic.clone(), log.id.partition)));
        let mut known: BTreeSet<String> = known.collect();
        if self.checkpoint.is_some() {
            // Without a checkpoint the last turns of the journal may be missing, and a log that
            // they created may have more in its folder.
            known.extend(created_folders(&self.tail));
        }
        self.unknown = self
            .names
            .iter()
            .filter(|name| !known.contains(*name))
            .filter_map(|name| files::parse_folder(name))
            .filter(|topic| !files::JOURNAL.contains(&topic.to_string().as_str()))
            .collect();
        self.step = Step::Unknown;
    }

    /// Reads whose log the next unknown folder has. It is read itself when there is no checkpoint, or
    /// when an earlier start found it damaged: nobody else may ever speak of such a one.
    pub(super) fn read_unknown(&mut self) -> Result<(), Stop> {
        let Some(topic) = self.unknown.front().cloned() else {
            self.step = Step::Plan;
            return Ok(());
        };
        let folder = topic.to_string();
        let has_checkpoint = self.checkpoint.is_some();
        let (is_wanted, text) = self.script.run(|script| {
            let marked = files::in_folder(&folder, files::DAMAGED);
            let is_wanted = !has_checkpoint || script.length(&marked)?.is_some();
            let path = files::in_folder(&folder, files::PARTITION_METADATA);
            Ok((is_wanted, script.read(&path, 0, METADATA_BYTES_MAX)?))
        })?;
        // There is one metadata log, whatever its folder says.
        let is_metadata = topic.topic.as_str() == METADATA_TOPIC && topic.partition == 0;
        let topic_id = if is_metadata {
            Some(PartitionId::METADATA.topic_id)
        } else {
            files::parse_partition_metadata(&text)
        };
        if let Some(topic_id) = topic_id.filter(|_| is_wanted) {
            self.found.push((topic.clone(), topic_id));
        }
        let partition = topic.partition;
        self.named.push((topic, topic_id.map(|topic_id| PartitionId { topic_id, partition })));
        self.unknown.pop_front();
        Ok(())
    }

    /// Finds out which logs there are. Returns the folders to be removed.
    pub(super) fn plan(&mut self) -> Vec<Removal> {
        if !self.tail.is_empty() {
            mark!(RecoveryReplayed);
        }
        let mut explained: BTreeSet<String> = created_folders(&self.tail).collect();
        let image = self.checkpoint.take().unwrap_or_default();
        let (found, tail) = (core::mem::take(&mut self.found), core::mem::take(&mut self.tail));
        let (logs, removals) = plan::plan(image, found, tail, &mut self.references);
        explained.extend(removals.iter().filter_map(|it| Some(it.folder.clone()?.1)));
        let named = core::mem::take(&mut self.named);
        self.unjudged = strangers::unjudged(named, |folder| explained.contains(folder));
        self.logs = logs;
        removals
    }

    pub(super) fn next_log(&mut self) {
        if !self.judged && self.logs.front().is_some_and(is_unsure) {
            self.step = Step::Judgement;
            return;
        }
        self.step = match self.logs.pop_front() {
            Some(plan) => Step::Log(Box::new(StartLog::new(plan))),
            None => Step::Allocate,
        };
    }

    /// Goes on without the logs that are not ours.
    pub(super) fn judge(&mut self, is_ours: impl Fn(PartitionId) -> bool) {
        self.judged = true;
        self.logs.retain(|plan| !is_unsure(plan) || is_ours(plan.id));
        if matches!(self.step, Step::Judgement) {
            self.next_log();
        }
    }
}

/// Whether only the metadata can say that a log is ours.
fn is_unsure(plan: &LogPlan) -> bool {
    plan.origin == Origin::Files && plan.id != PartitionId::METADATA
}

/// The folders of logs that are created in these turns. Each is wiped for its log, whatever an
/// earlier one of that name has left.
fn created_folders(frames: &[Frame]) -> impl Iterator<Item = String> {
    frames.iter().flat_map(|frame| &frame.entries).filter_map(|entry| match entry {
        Entry::Create { id, topic, .. } => {
            Some(files::folder(&TopicPartition::new(topic.clone(), id.partition)))
        }
        _ => None,
    })
}
