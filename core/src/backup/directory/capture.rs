//! Reads a checkpoint and the turns after it as one consistent state.

use alloc::format;
use alloc::rc::Rc;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::{ChunkSet, IndirectSort};

use super::journal_tail::{JournalTail, Journals};
use crate::backup::error::{CopyError, SourceProblem};
use crate::backup::io::{FileIo, read_file, read_whole_file};
use crate::backup::manifest::FileEntry;
use crate::backup::writer::BackupWriter;
use crate::types::TopicPartition;
use verdict_store::files;
use verdict_store::files::checkpoint::CheckpointImage;
use verdict_store::journal::end_marker::JournalState;
use verdict_store::journal::frame::JournalEntry;

/// The length of a checkpoint's header, generation and sequence. The header has a CRC of the rest.
const CHECKPOINT_HEAD_BYTES: u64 = 26;

/// A checkpoint file.
#[derive(Debug)]
pub(super) struct CheckpointFile {
    pub(super) bytes: Bytes,
    pub(super) image: CheckpointImage,
}

/// Reads the current checkpoint, and decodes it only if it has changed.
#[derive(Debug, Default)]
pub(super) struct CheckpointReader {
    last: Option<Rc<CheckpointFile>>,
}

impl CheckpointReader {
    pub(super) fn newest(
        &mut self,
        files: &mut FileIo<'_>,
    ) -> Result<Rc<CheckpointFile>, CopyError> {
        let mut valid = Vec::new();
        for name in files::CHECKPOINTS {
            let Some(head) = read_file(files, &name.into(), 0, CHECKPOINT_HEAD_BYTES)? else {
                continue;
            };
            let is_same = |last: &&Rc<CheckpointFile>| {
                head.len() as u64 == CHECKPOINT_HEAD_BYTES && last.bytes.starts_with(&head)
            };
            if let Some(last) = self.last.iter().chain(&valid).find(is_same) {
                valid.push(Rc::clone(last));
            } else if let Some(bytes) = read_whole_file(files, &name.into())?
                && let Some(image) = CheckpointImage::decode(&bytes)
            {
                valid.push(Rc::new(CheckpointFile { bytes, image }));
            }
        }
        // The first file is renamed first, so it wins a tie.
        self.last =
            valid.into_iter().rev().max_by_key(|it| (it.image.sequence, it.image.generation));
        let problem = "and its copy are missing or corrupt";
        self.last
            .clone()
            .ok_or_else(|| SourceProblem::new(files::CHECKPOINTS[0], problem, 0).into())
    }
}

/// A checkpoint and the turns after it.
#[derive(Debug)]
pub(super) struct Capture {
    pub(super) checkpoint: Rc<CheckpointFile>,
    /// The frames of those turns, with the older journal file first.
    pub(super) tails: [JournalTail; 2],
    pub(super) journals: Journals,
}

fn missing_turns(file: usize, after: u64) -> CopyError {
    let problem = format!(
        "is corrupt or incomplete after turn {after} (after a machine crash, start the broker first)"
    );
    SourceProblem::new(files::JOURNAL[file], problem, 0).into()
}

/// Puts the tails in order, and returns their last turn. Fails if a turn before the newest one is missing.
fn last_turn(tails: &mut [JournalTail; 2], checkpoint: &CheckpointImage) -> Result<u64, CopyError> {
    tails.order_by_key(|tail| tail.first().map(|stamp| stamp.generation));
    let [older, newer] = tails;
    if let Some(first) = newer.first() {
        // Drop the remains of a failed write.
        older.drop_turns_after(first.previous);
    }
    let mut last = checkpoint.sequence;
    for tail in &*tails {
        if tail.first().is_some_and(|first| first.previous > last) {
            return Err(missing_turns(1 - tail.file, last));
        }
        last = tail.last_turn().unwrap_or(last);
    }
    match tails.iter().find(|tail| tail.last_unreachable > last) {
        Some(tail) => Err(missing_turns(tail.file, last)),
        None => Ok(last),
    }
}

impl Capture {
    /// Reads the checkpoint and then the journal.
    pub(super) fn read(
        files: &mut FileIo<'_>,
        checkpoints: &mut CheckpointReader,
        is_source_busy: bool,
    ) -> Result<Self, CopyError> {
        let checkpoint = checkpoints.newest(files)?;
        let state = read_file(files, &files::JOURNAL_STATE.into(), 0, JournalState::BYTES.into())?;
        let state = state.and_then(|bytes| JournalState::decode(&bytes));
        let image = &checkpoint.image;
        let journals = if is_source_busy { Journals::load(files)? } else { Journals::OnDisk };
        // The broker may have overwritten the turns that the newest checkpoint covers, but no others.
        let newest_after_load = is_source_busy.then(|| checkpoints.newest(files)).transpose()?;
        let mut scan = |file| JournalTail::scan(files, &journals, file, image);
        let mut tails = [scan(0)?, scan(1)?];
        let file_bytes = tails.each_ref().map(|tail| tail.file_bytes);
        let newest = newest_after_load.map_or_else(|| checkpoints.newest(files), Ok)?;
        let last = last_turn(&mut tails, image)?;
        if last < newest.image.sequence {
            return Err(SourceProblem::new("the journal", "was reused", last.into()).into());
        }
        // Recovery needs a log's journaled batches to precede its direct writes, which holds only
        // between two checkpoints.
        let has_direct_writes = tails
            .iter()
            .flat_map(JournalTail::entries)
            .any(|it| matches!(it, JournalEntry::Refer { .. }));
        if has_direct_writes && newest.bytes != checkpoint.bytes {
            let version = newest.image.sequence.into();
            return Err(SourceProblem::new(files::CHECKPOINTS[0], "was replaced", version).into());
        }
        if let Some(state) = state.filter(|state| state.generation >= image.generation) {
            let is_truncated = file_bytes[state.active] < state.journal_bytes;
            if state.previous > last || (is_truncated && !state.is_clean) {
                return Err(missing_turns(state.active ^ usize::from(state.previous > last), last));
            }
        }
        Ok(Self { checkpoint, tails, journals })
    }

    pub(super) fn copy_journals(
        &self,
        files: &mut FileIo<'_>,
        writer: &mut BackupWriter<'_, '_>,
    ) -> Result<Vec<FileEntry>, CopyError> {
        self.tails.iter().map(|tail| tail.copy(files, &self.journals, writer)).collect()
    }

    /// Returns the entries of the turns in order, without the records of topics.
    pub(super) fn entries(&self) -> impl Iterator<Item = &JournalEntry> {
        self.tails.iter().flat_map(JournalTail::entries)
    }

    /// Returns the directories of all logs that are mentioned, including deleted ones.
    pub(super) fn directories(&self) -> ChunkSet<String> {
        let image = &self.checkpoint.image;
        let created = self.entries().filter_map(|entry| match entry {
            JournalEntry::Create { id, topic, .. } => Some((id, topic)),
            _ => None,
        });
        let logs = image.logs.iter().map(|log| (&log.id, &log.topic)).chain(created);
        logs.map(|(id, topic)| files::dir_name(&TopicPartition::new(topic.clone(), id.partition)))
            .chain(image.removed.iter().map(|(_, dir)| dir.clone()))
            .collect()
    }
}
