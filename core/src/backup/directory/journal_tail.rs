//! Scans and copies the frames of one journal file that a checkpoint does not cover.

use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;

use crate::backup::error::{BackupError, CopyError, SourceProblem};
use crate::backup::io::{FileIo, read_file, read_whole_file};
use crate::backup::manifest::FileEntry;
use crate::backup::writer::BackupWriter;
use crate::types::PartitionId;
use verdict_store::files;
use verdict_store::files::checkpoint::CheckpointImage;
use verdict_store::journal::frame::{FrameStamp, JournalEntry};
use verdict_store::journal::reader::JournalReader;

/// The consecutive valid frames of a journal file that the checkpoint does not cover.
#[derive(Debug, Default)]
pub(super) struct JournalTail {
    pub(super) file: usize,
    pub(super) file_bytes: u64,
    /// The position of the first frame.
    start: u64,
    first: Option<FrameStamp>,
    /// The turn of each frame, with the position after it.
    turns: Vec<(u64, u64)>,
    /// The entries with their turns, without the records of topics.
    entries: Vec<(u64, JournalEntry)>,
    /// The last turn that is written after the consecutive valid frames.
    pub(super) last_unreachable: u64,
}

/// Where the journal files are read from.
#[derive(Debug)]
pub(super) enum Journals {
    /// They are read in pieces, and their tails a second time, so that memory does not grow with them.
    OnDisk,
    /// Each was read at once, which leaves a busy broker the least time to change it.
    InMemory([Bytes; 2]),
}

impl Journals {
    pub(super) fn load(files: &mut FileIo<'_>) -> Result<Self, BackupError> {
        let mut load =
            |name: &str| read_whole_file(files, &name.into()).map(Option::unwrap_or_default);
        Ok(Self::InMemory([load(files::JOURNAL[0])?, load(files::JOURNAL[1])?]))
    }

    fn read(
        &self,
        files: &mut FileIo<'_>,
        file: usize,
        range: Range<u64>,
    ) -> Result<Bytes, BackupError> {
        let Self::InMemory(contents) = self else {
            let path = files::JOURNAL[file].into();
            return Ok(
                read_file(files, &path, range.start, range.end - range.start)?.unwrap_or_default()
            );
        };
        let [start, end] =
            [range.start, range.end].map(|at| at.min(contents[file].len() as u64) as usize);
        Ok(contents[file].slice(start..end))
    }
}

impl JournalTail {
    pub(super) fn scan(
        files: &mut FileIo<'_>,
        journals: &Journals,
        file: usize,
        checkpoint: &CheckpointImage,
    ) -> Result<Self, BackupError> {
        let mut tail = Self { file, ..Self::default() };
        let mut read = |at, length| journals.read(files, file, at..at + u64::from(length));
        let mut reader = JournalReader::new(&mut read, 0);
        while let Some(frame) = reader.next_frame()? {
            let FrameStamp { generation, sequence, .. } = frame.stamp;
            if sequence <= checkpoint.sequence || generation < checkpoint.generation {
                tail.start = reader.position();
                continue;
            }
            tail.first.get_or_insert(frame.stamp);
            tail.turns.push((sequence, reader.position()));
            let entries = frame.entries.into_iter().filter(|entry| {
                !matches!(entry, JournalEntry::Append { id, .. } if *id != PartitionId::METADATA)
            });
            tail.entries.extend(entries.map(|entry| (sequence, entry)));
        }
        (tail.last_unreachable, tail.file_bytes) =
            reader.search_rest(|generation| generation >= checkpoint.generation)?;
        Ok(tail)
    }

    pub(super) fn first(&self) -> Option<FrameStamp> {
        self.first.filter(|_| !self.turns.is_empty())
    }

    pub(super) fn last_turn(&self) -> Option<u64> {
        self.turns.last().map(|(turn, _)| *turn)
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = &JournalEntry> {
        self.entries.iter().map(|(_, entry)| entry)
    }

    pub(super) fn range(&self) -> Range<u64> {
        self.start..self.turns.last().map_or(self.start, |(_, end)| *end)
    }

    pub(super) fn drop_turns_after(&mut self, last: u64) {
        self.turns.retain(|(turn, _)| *turn <= last);
        self.entries.retain(|(turn, _)| *turn <= last);
    }

    /// Stores the frames, which it verifies again.
    pub(super) fn copy(
        &self,
        files: &mut FileIo<'_>,
        journals: &Journals,
        writer: &mut BackupWriter<'_, '_>,
    ) -> Result<FileEntry, CopyError> {
        let (name, range) = (files::JOURNAL[self.file], self.range());
        let mut chunks = Vec::new();
        let mut read = |at: u64, length| {
            let bytes =
                journals.read(files, self.file, at..range.end.min(at + u64::from(length)))?;
            if !bytes.is_empty() {
                chunks.push(writer.add(bytes.clone())?);
                writer.advance(bytes.len() as u64);
            }
            Ok::<_, BackupError>(bytes)
        };
        let mut reader = JournalReader::new(&mut read, range.start);
        let generation = self.first.map(|stamp| stamp.generation);
        for &(turn, end) in &self.turns {
            let stamp = reader.next_frame()?.map(|frame| frame.stamp);
            let found = stamp.map(|it| (Some(it.generation), it.sequence, reader.position()));
            if found != Some((generation, turn, end)) {
                return Err(SourceProblem::new(name, "was reused", turn.into()).into());
            }
        }
        Ok(FileEntry { path: name.into(), chunks, ..FileEntry::default() })
    }
}
