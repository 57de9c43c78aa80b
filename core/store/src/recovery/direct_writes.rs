//! Recovers batches that the journal only references. Each is read from its segment and verified,
//! and the log's files are accepted up to the last of them. See
//! [`crate::writing::direct_write`] for how they are written.
//!
//! Rules:
//! * With `durability=os`, a reference without its batch ends the journal, because that turn was
//!   incomplete when the machine crashed. With `fsync` it is corruption, and the log stays offline.
//! * References to a log that a later turn deleted are not checked. Batches that are merely below
//!   the log start offset stay on disk until a checkpoint covers them.
//! * Without a checkpoint, the journal also has turns that the lost checkpoint covered. Their
//!   batches may have been deleted or cleaned since, which is not data loss.
//! * Nothing is truncated below the last referenced batch. Batches before the first one in the
//!   checkpoint's last segment are rewritten from the journal. Both are idempotent, so a crash
//!   during recovery is safe.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};

use crate::config::Durability;
use crate::files::checkpoint::{CheckpointImage, LogImage, SegmentImage};
use crate::files::{self, LogFileKind};
use crate::io::{FileOp, FilePath, IoQueue};
use crate::journal::frame::{BatchReference, JournalEntry, JournalFrame};
use crate::log::SegmentLocation;
use crate::log::block::LogBatch;
use crate::log::sync_set::SyncSet;
use crate::mark;
use crate::recovery::recovered::BatchSummary;
use crate::recovery::resumable_step::{StepInterrupt, StepResults};
use crate::types::{Offset, PartitionId, TopicId, TopicPartition};

/// A reference that has been checked.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct CheckedReference {
    pub(crate) at: BatchReference,
    /// The batch, or `None` if the log is corrupt.
    found: Option<BatchSummary>,
}

/// The references in the journal's tail.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct ReferenceChecker {
    /// The references left to check, each with the index of its frame. `None` until they are
    /// collected.
    to_check: Option<VecDeque<(usize, PartitionId, BatchReference)>>,
    found: ChunkMap<PartitionId, Vec<CheckedReference>>,
    /// Logs in which a referenced batch is missing.
    corrupt: ChunkSet<PartitionId>,
}

/// The checked references of one log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct LogReferences {
    pub(crate) blocks: Vec<CheckedReference>,
    pub(crate) is_corrupt: bool,
}

impl ReferenceChecker {
    /// Checks the next reference and truncates the tail to the complete turns. Returns `true` if
    /// none is left.
    pub(crate) fn step(
        &mut self,
        steps: &mut StepResults,
        tail: &mut Vec<JournalFrame>,
        checkpoint: Option<&CheckpointImage>,
        durability: Durability,
    ) -> Result<bool, StepInterrupt> {
        let to_check = self.to_check.get_or_insert_with(|| references_to_check(tail, checkpoint));
        let Some((frame, id, at)) = to_check.front().cloned() else { return Ok(true) };
        let dir = files::dir_name(&TopicPartition::new(at.topic.clone(), id.partition));
        let path = LogFileKind::Log.path(&dir, at.location.segment);
        let length = u32::try_from(at.size).unwrap_or(u32::MAX);
        let (found, is_obsolete) = steps.run(|steps| {
            let mut found = batch_at(steps.read(&path, at.location.position, length)?, &at);
            if found.is_none() {
                found = batch_at(steps.read(&path, at.location.position, length)?, &at);
            }
            let may_be = found.is_none() && checkpoint.is_none();
            Ok((found, may_be && at.end <= obsolete_below(steps, &dir, id, tail)?))
        })?;
        if is_obsolete {
            to_check.pop_front();
            return Ok(false);
        }
        if found.is_none() {
            // The frames show whether the turn was synced, which the configuration may not.
            let generation = tail[frame].stamp.generation;
            let was_synced =
                tail.iter().any(|it| it.stamp.follows_sync && it.stamp.generation >= generation);
            if durability == Durability::Os && !was_synced {
                mark!(RecoveryPlaceEndsJournal);
                tail.truncate(frame);
                *self = Self::default();
                return Ok(false);
            }
            self.corrupt.insert(id);
        }
        to_check.pop_front();
        self.found.entry(id).or_default().push(CheckedReference { at, found });
        Ok(false)
    }

    /// Returns the segments that contain the referenced batches, and their directories.
    pub(crate) fn files(&self) -> SyncSet {
        let mut files = ChunkSet::new();
        let mut dirs = ChunkSet::new();
        for (id, blocks) in &self.found {
            for CheckedReference { at, .. } in blocks {
                let dir = files::dir_name(&TopicPartition::new(at.topic.clone(), id.partition));
                files.insert(LogFileKind::Log.path(&dir, at.location.segment));
                dirs.insert(FilePath::from(dir));
            }
        }
        SyncSet { files: files.into_iter().collect(), dirs: dirs.into_iter().collect() }
    }

    /// Removes and returns the results for one log.
    pub(crate) fn take(&mut self, id: PartitionId) -> LogReferences {
        let blocks = self.found.remove(&id).unwrap_or_default();
        LogReferences { blocks, is_corrupt: self.corrupt.contains(&id) }
    }
}

/// Returns the offset below which a log's batches may have been cleaned or deleted.
fn obsolete_below(
    steps: &mut StepResults,
    dir: &str,
    id: PartitionId,
    tail: &[JournalFrame],
) -> Result<Offset, StepInterrupt> {
    /// Upper bound on the size of an offset file.
    const BYTES_MAX: u32 = 64;
    let cleaned =
        steps.read_confirmed(&files::path_in_dir(dir, files::CLEANED_TO), 0, BYTES_MAX)?;
    let starts = tail.iter().flat_map(|frame| &frame.entries).filter_map(|entry| match entry {
        JournalEntry::LogStart { id: of, offset } if *of == id => Some(*offset),
        _ => None,
    });
    Ok(starts.fold(files::parse_offset_file(&cleaned).unwrap_or(0), Offset::max))
}

/// Returns the references above the checkpoint, for logs that still exist at the end of the tail.
fn references_to_check(
    tail: &[JournalFrame],
    checkpoint: Option<&CheckpointImage>,
) -> VecDeque<(usize, PartitionId, BatchReference)> {
    let mut ends: ChunkMap<PartitionId, Offset> = ChunkMap::new();
    for log in checkpoint.iter().flat_map(|image| &image.logs) {
        ends.insert(log.id, log.log_end);
    }
    let entries = || {
        let frames = tail.iter().enumerate();
        frames.flat_map(|(frame, turn)| turn.entries.iter().map(move |entry| (frame, entry)))
    };
    let mut deleted: ChunkSet<PartitionId> = ChunkSet::new();
    let mut owners: ChunkMap<TopicPartition, TopicId> = ChunkMap::new();
    for (_, entry) in entries() {
        match entry {
            JournalEntry::Delete { id } => {
                deleted.insert(*id);
            }
            JournalEntry::Create { id, topic, .. } => {
                owners.insert(TopicPartition::new(topic.clone(), id.partition), id.topic_id);
            }
            _ => {}
        }
    }
    let needs_check = |id: &PartitionId, at: &BatchReference| {
        let topic = TopicPartition::new(at.topic.clone(), id.partition);
        let owner = owners.get(&topic);
        let known = match (ends.get(id), checkpoint) {
            (Some(end), _) => at.base_offset >= *end,
            // The log was created after the checkpoint.
            (None, Some(_)) => owner.is_some(),
            (None, None) => true,
        };
        known && !deleted.contains(id) && owner.is_none_or(|owner| *owner == id.topic_id)
    };
    entries()
        .filter_map(|(frame, entry)| match entry {
            JournalEntry::Refer { id, at, .. } if needs_check(id, at) => {
                Some((frame, *id, at.clone()))
            }
            _ => None,
        })
        .collect()
}

/// Removes everything except the segments from the directory of a log created after the checkpoint.
/// The other files may belong to a deleted log with the same name, and are rewritten.
pub(crate) fn remove_all_but_segments(
    steps: &mut StepResults,
    dir: &str,
    images: &[SegmentImage],
) -> Result<(), StepInterrupt> {
    for name in steps.list(dir)? {
        let segment = LogFileKind::parse(&name).filter(|(kind, _)| *kind == LogFileKind::Log);
        if !segment.is_some_and(|(_, base)| images.iter().any(|image| image.base == base)) {
            steps.perform(FileOp::Remove { path: files::path_in_dir(dir, &name) })?;
        }
    }
    Ok(())
}

/// Returns the batch in `bytes` if it matches the reference.
fn batch_at(mut bytes: Bytes, at: &BatchReference) -> Option<BatchSummary> {
    let block = LogBatch::split_from(&mut bytes).ok()?;
    let matches_reference = block.header.base_offset == at.base_offset
        && block.size() == at.size
        && block.header.crc == at.crc;
    matches_reference.then(|| BatchSummary::from(&block))
}

/// A batch after the end of a log's checkpoint entry.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct SuffixBatch {
    location: SegmentLocation,
    size: u64,
    end: Offset,
    summary: Option<BatchSummary>,
    /// The bytes to rewrite. Empty for a batch that the journal only references.
    bytes: Vec<Bytes>,
}

/// The batches in a log's files after the end of its checkpoint entry, up to the last referenced
/// batch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct LogSuffix {
    blocks: Vec<SuffixBatch>,
}

impl LogSuffix {
    /// Builds the suffix after `image`. Returns `None` if the batches are not contiguous.
    pub(crate) fn of(
        image: &LogImage,
        entries: &[JournalEntry],
        references: Vec<CheckedReference>,
    ) -> Option<Self> {
        let (Some(first), Some(last)) = (references.first(), image.segments.last()) else {
            return Some(Self::default());
        };
        let begin = first.at.base_offset;
        let mut location = SegmentLocation { segment: last.base, position: last.size };
        let mut blocks = Vec::new();
        let mut expected = image.log_end;
        for entry in entries {
            let JournalEntry::Append { block, .. } = entry else { continue };
            let base = block.header.base_offset;
            if base < image.log_end || base >= begin {
                continue;
            }
            if base != expected {
                return None;
            }
            let size = block.size();
            let bytes = block.bytes().cloned().collect();
            let summary = Some(BatchSummary::from(block));
            blocks.push(SuffixBatch { location, size, end: block.end(), summary, bytes });
            location.position = location.position.saturating_add(size);
            expected = block.end();
        }
        for CheckedReference { at, found } in references {
            let new = at.location == SegmentLocation { segment: at.base_offset, position: 0 };
            if at.base_offset != expected || !(at.location == location || new) {
                return None;
            }
            let size = at.size;
            let bytes = Vec::new();
            blocks.push(SuffixBatch {
                location: at.location,
                size,
                end: at.end,
                summary: found,
                bytes,
            });
            location = SegmentLocation {
                position: at.location.position.saturating_add(size),
                ..at.location
            };
            expected = at.end;
        }
        Some(Self { blocks })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    /// Returns the offset after the last batch.
    pub(crate) fn end(&self) -> Option<Offset> {
        self.blocks.last().map(|block| block.end)
    }

    /// Appends the segments that the checkpoint does not include.
    pub(crate) fn extend(&self, segments: &mut Vec<SegmentImage>) {
        for block in &self.blocks {
            if segments.last().is_none_or(|last| last.base < block.location.segment) {
                segments.push(SegmentImage::empty(block.location.segment));
            }
        }
    }

    /// Returns the size of a segment whose checkpointed size is `known`.
    pub(crate) fn size_of(&self, segment: Offset, known: u64) -> u64 {
        let ends = self.blocks.iter().filter(|block| block.location.segment == segment);
        ends.map(|block| block.location.position.saturating_add(block.size)).max().unwrap_or(known)
    }

    /// Rewrites the batches that are stored in the journal.
    pub(crate) fn write(
        &self,
        steps: &mut StepResults,
        dir: &str,
        segments: &[SegmentImage],
    ) -> Result<(), StepInterrupt> {
        for block in self.blocks.iter().filter(|block| !block.bytes.is_empty()) {
            if segments.iter().all(|segment| segment.base != block.location.segment) {
                continue;
            }
            let path: FilePath = LogFileKind::Log.path(dir, block.location.segment);
            steps.perform(FileOp::Write {
                path,
                position: block.location.position,
                data: block.bytes.clone(),
                sync: false,
                lane: IoQueue::Data,
            })?;
        }
        Ok(())
    }

    /// Returns the segment of the first referenced batch.
    pub(crate) fn first_referenced_segment(&self) -> Option<Offset> {
        self.blocks.iter().find(|block| block.bytes.is_empty()).map(|block| block.location.segment)
    }

    /// Returns the batches in order, each with its segment and size.
    pub(crate) fn batches(&self) -> impl Iterator<Item = (Offset, u64, &BatchSummary)> {
        let whole = self.blocks.iter().filter_map(|block| Some((block, block.summary.as_ref()?)));
        whole.map(|(block, summary)| (block.location.segment, block.size, summary))
    }
}
