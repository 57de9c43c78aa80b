//! Scans and copies the frames of one journal file that a checkpoint does not cover.
//!
//! A large tail is read twice, so that it need not fit into memory. A busy broker may reuse the file in
//! between, and only then is the whole tail kept from the scan.

use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;

use crate::backup::error::BackupError;
use crate::backup::io::{FileIo, read_file};
use crate::backup::manifest::FileEntry;
use crate::backup::writer::BackupWriter;
use crate::types::PartitionId;
use verdict_store::files;
use verdict_store::files::checkpoint::CheckpointImage;
use verdict_store::journal::frame::{FrameStamp, JournalEntry};
use verdict_store::journal::reader::JournalReader;

/// The chunk size of the journal and the checkpoint.
pub(super) const LARGE_CHUNK_BYTES: usize = 1 << 20;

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
    /// The frames, unless they exceed the size in the next field.
    bytes: Option<Vec<u8>>,
    kept_bytes_max: u64,
    /// The last turn that is written after the consecutive valid frames.
    pub(super) last_unreachable: u64,
}

fn read_journal(
    files: &mut FileIo<'_>,
    file: usize,
    position: u64,
    length: u64,
) -> Result<Bytes, BackupError> {
    Ok(read_file(files, &files::JOURNAL[file].into(), position, length)?.unwrap_or_default())
}

impl JournalTail {
    pub(super) fn scan(
        files: &mut FileIo<'_>,
        file: usize,
        checkpoint: &CheckpointImage,
        kept_bytes_max: u64,
    ) -> Result<Self, BackupError> {
        let mut tail = Self { file, kept_bytes_max, bytes: Some(Vec::new()), ..Self::default() };
        let mut read = |position, length: u32| read_journal(files, file, position, length.into());
        let mut reader = JournalReader::new(&mut read, 0);
        tail.add_frames(&mut reader, checkpoint)?;
        (tail.last_unreachable, tail.file_bytes) =
            reader.search_rest(|generation| generation >= checkpoint.generation)?;
        Ok(tail)
    }

    /// Adds the frames that the broker has written since the scan passed their position.
    pub(super) fn catch_up(
        &mut self,
        files: &mut FileIo<'_>,
        checkpoint: &CheckpointImage,
    ) -> Result<(), BackupError> {
        if self.turns.is_empty() {
            // The broker may have begun to use this file.
            (self.start, self.first) = (0, None);
        }
        let (file, range) = (self.file, self.range());
        if let Some(kept) = &mut self.bytes {
            kept.truncate((range.end - range.start) as usize);
        }
        let mut read = |position, length: u32| read_journal(files, file, position, length.into());
        self.add_frames(&mut JournalReader::new(&mut read, range.end), checkpoint)
    }

    fn add_frames(
        &mut self,
        reader: &mut JournalReader<'_, BackupError>,
        checkpoint: &CheckpointImage,
    ) -> Result<(), BackupError> {
        while let Some((frame, bytes)) = reader.next_frame()? {
            let FrameStamp { generation, sequence, previous, .. } = frame.stamp;
            let last = self.first.map(|first| first.generation).zip(self.last_turn());
            if last.is_some_and(|last| last != (generation, previous)) {
                break;
            }
            if sequence <= checkpoint.sequence || generation < checkpoint.generation {
                self.start = reader.position();
                continue;
            }
            self.first.get_or_insert(frame.stamp);
            self.turns.push((sequence, reader.position()));
            let entries = frame.entries.into_iter().filter(|entry| {
                !matches!(entry, JournalEntry::Append { id, .. } if *id != PartitionId::METADATA)
            });
            self.entries.extend(entries.map(|entry| (sequence, entry)));
            self.bytes.take_if(|_| reader.position() - self.start > self.kept_bytes_max);
            if let Some(kept) = &mut self.bytes {
                kept.extend_from_slice(&bytes);
            }
        }
        Ok(())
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

    /// Stores the frames. Returns `None` if the file no longer has them.
    pub(super) fn copy(
        &mut self,
        files: &mut FileIo<'_>,
        writer: &mut BackupWriter<'_, '_>,
    ) -> Result<Option<FileEntry>, BackupError> {
        let (name, range) = (files::JOURNAL[self.file], self.range());
        if let Some(mut bytes) = self.bytes.take() {
            bytes.truncate((range.end - range.start) as usize);
            writer.advance(bytes.len() as u64);
            return writer.add_file(name, &bytes.into(), LARGE_CHUNK_BYTES).map(Some);
        }
        let mut chunks = Vec::new();
        let mut read = |position: u64, length: u32| {
            let length = (range.end - position).min(length.into());
            let bytes = read_journal(files, self.file, position, length)?;
            if !bytes.is_empty() {
                chunks.push(writer.add(bytes.clone())?);
                writer.advance(bytes.len() as u64);
            }
            Ok::<_, BackupError>(bytes)
        };
        let mut reader = JournalReader::new(&mut read, range.start);
        let generation = self.first.map(|stamp| stamp.generation);
        for &(turn, end) in &self.turns {
            let stamp = reader.next_frame()?.map(|(frame, _)| frame.stamp);
            let found = stamp.map(|it| (Some(it.generation), it.sequence, reader.position()));
            if found != Some((generation, turn, end)) {
                return Ok(None);
            }
        }
        Ok(Some(FileEntry { path: name.into(), chunks, ..FileEntry::default() }))
    }
}
