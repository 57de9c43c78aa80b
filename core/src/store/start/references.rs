//! Batches that the journal only refers to: each is read from its segment and checked, and a log's
//! files are taken for what they are up to the last of them. How batches come there:
//! [`crate::store::writing::segment_first`].
//!
//! Rules:
//! * A reference without its batch ends the journal with `durability=os`: that turn was not whole
//!   when the machine stopped. With `fsync` it is damage, and its log is not served.
//! * Where a later turn deleted the log there is nothing to look at. What is only below the log's
//!   start is there until a checkpoint has it.
//! * Without a checkpoint the journal also has turns that one had covered. Their batches may have been
//!   deleted or cleaned since, which is no loss.
//! * Nothing is cut below the last batch referred to, and what lies before the first one in the
//!   checkpoint's last segment is written there again from the journal: both give the same again
//!   after a crash in the middle.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;

use bytes::Bytes;

use crate::io::{FileOp, FilePath, Lane};
use crate::mark;
use crate::store::config::Durability;
use crate::store::files::checkpoint::{Image, LogImage, SegmentImage};
use crate::store::files::{self, Kind};
use crate::store::journal::frame::{Entry, Frame, Reference};
use crate::store::log::Location;
use crate::store::log::block::Block;
use crate::store::log::sync_set::SyncSet;
use crate::store::start::recovered::BatchSummary;
use crate::store::start::script::{Script, Stop};
use crate::types::{Offset, PartitionId, TopicId, TopicPartition};

/// A reference that was looked at.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct CheckedReference {
    pub(crate) at: Reference,
    /// The batch that is there; `None` where the log is damaged.
    found: Option<BatchSummary>,
}

/// The references in the journal's tail.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct References {
    /// Those to be looked at, and the frame of each; `None` before that is known.
    to_check: Option<VecDeque<(usize, PartitionId, Reference)>>,
    found: BTreeMap<PartitionId, Vec<CheckedReference>>,
    /// Logs in which something else is where a batch should be.
    damaged: BTreeSet<PartitionId>,
}

/// What a log's plan is told.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct LogReferences {
    pub(crate) blocks: Vec<CheckedReference>,
    pub(crate) damaged: bool,
}

impl References {
    /// Looks at the next reference, and shortens the tail to the turns that are whole. `true` when
    /// there is none left.
    pub(crate) fn step(
        &mut self,
        script: &mut Script,
        tail: &mut Vec<Frame>,
        checkpoint: Option<&Image>,
        durability: Durability,
    ) -> Result<bool, Stop> {
        let to_check = self.to_check.get_or_insert_with(|| places(tail, checkpoint));
        let Some((frame, id, at)) = to_check.front().cloned() else { return Ok(true) };
        let folder = files::folder(&TopicPartition::new(at.topic.clone(), id.partition));
        let path = Kind::Log.path(&folder, at.location.segment);
        let length = u32::try_from(at.size).unwrap_or(u32::MAX);
        let (found, is_outlived) = script.run(|script| {
            let found = batch_at(script.read(&path, at.location.position, length)?, &at);
            let may_be = found.is_none() && checkpoint.is_none();
            Ok((found, may_be && at.end <= outlived_to(script, &folder, id, tail)?))
        })?;
        if is_outlived {
            to_check.pop_front();
            return Ok(false);
        }
        if found.is_none() {
            if durability == Durability::Os {
                mark!(RecoveryPlaceEndsJournal);
                tail.truncate(frame);
                *self = Self::default();
                return Ok(false);
            }
            self.damaged.insert(id);
        }
        to_check.pop_front();
        self.found.entry(id).or_default().push(CheckedReference { at, found });
        Ok(false)
    }

    /// The segments that hold what was found, and their folders.
    pub(crate) fn files(&self) -> SyncSet {
        let (mut files, mut folders) = (BTreeSet::new(), BTreeSet::new());
        for (id, blocks) in &self.found {
            for CheckedReference { at, .. } in blocks {
                let folder = files::folder(&TopicPartition::new(at.topic.clone(), id.partition));
                files.insert(Kind::Log.path(&folder, at.location.segment));
                folders.insert(FilePath::from(folder));
            }
        }
        SyncSet { files: files.into_iter().collect(), folders: folders.into_iter().collect() }
    }

    /// What was found of a log.
    pub(crate) fn take(&mut self, id: PartitionId) -> LogReferences {
        let blocks = self.found.remove(&id).unwrap_or_default();
        LogReferences { blocks, damaged: self.damaged.contains(&id) }
    }
}

/// Below which offset a log's batches need not be where they were written.
fn outlived_to(
    script: &mut Script,
    folder: &str,
    id: PartitionId,
    tail: &[Frame],
) -> Result<Offset, Stop> {
    /// More than a file of one offset has.
    const BYTES_MAX: u32 = 64;
    let cleaned = script.read(&files::in_folder(folder, files::CLEANED_TO), 0, BYTES_MAX)?;
    let starts = tail.iter().flat_map(|frame| &frame.entries).filter_map(|entry| match entry {
        Entry::LogStart { id: of, offset } if *of == id => Some(*offset),
        _ => None,
    });
    Ok(starts.fold(files::parse_one_offset(&cleaned).unwrap_or(0), Offset::max))
}

/// The references to logs that are still there at the tail's end, above what the checkpoint knows.
fn places(tail: &[Frame], checkpoint: Option<&Image>) -> VecDeque<(usize, PartitionId, Reference)> {
    let mut ends: BTreeMap<PartitionId, Offset> = BTreeMap::new();
    for log in checkpoint.iter().flat_map(|image| &image.logs) {
        ends.insert(log.id, log.log_end);
    }
    let entries = || {
        let frames = tail.iter().enumerate();
        frames.flat_map(|(frame, turn)| turn.entries.iter().map(move |entry| (frame, entry)))
    };
    let mut gone: BTreeSet<PartitionId> = BTreeSet::new();
    let mut owners: BTreeMap<TopicPartition, TopicId> = BTreeMap::new();
    for (_, entry) in entries() {
        match entry {
            Entry::Delete { id } => {
                gone.insert(*id);
            }
            Entry::Create { id, topic, .. } => {
                owners.insert(TopicPartition::new(topic.clone(), id.partition), id.topic_id);
            }
            _ => {}
        }
    }
    let is_there = |id: &PartitionId, at: &Reference| {
        let topic = TopicPartition::new(at.topic.clone(), id.partition);
        let owner = owners.get(&topic);
        let known = match (ends.get(id), checkpoint) {
            (Some(end), _) => at.base_offset >= *end,
            // Created since.
            (None, Some(_)) => owner.is_some(),
            (None, None) => true,
        };
        known && !gone.contains(id) && owner.is_none_or(|owner| *owner == id.topic_id)
    };
    entries()
        .filter_map(|(frame, entry)| match entry {
            Entry::Refer { id, at, .. } if is_there(id, at) => Some((frame, *id, at.clone())),
            _ => None,
        })
        .collect()
}

/// Removes what is in the folder of a log that was created since the checkpoint, but for its segments.
/// The rest may be of a deleted log of that name, and is written again.
pub(crate) fn keep_segments(
    script: &mut Script,
    folder: &str,
    images: &[SegmentImage],
) -> Result<(), Stop> {
    for name in script.list(folder)? {
        let segment = Kind::parse(&name).filter(|(kind, _)| *kind == Kind::Log);
        if !segment.is_some_and(|(_, base)| images.iter().any(|image| image.base == base)) {
            script.ask(FileOp::Remove { path: files::in_folder(folder, &name) })?;
        }
    }
    Ok(())
}

/// The batch that is to be there, if it is.
fn batch_at(mut bytes: Bytes, at: &Reference) -> Option<BatchSummary> {
    let block = Block::split_from(&mut bytes).ok()?;
    let is_it = block.header.base_offset == at.base_offset
        && block.size() == at.size
        && block.header.crc == at.crc;
    is_it.then(|| BatchSummary::from(&block))
}

/// One batch behind what the checkpoint says of a log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Behind {
    location: Location,
    size: u64,
    end: Offset,
    summary: Option<BatchSummary>,
    /// To be written there again; empty for one that the journal refers to.
    bytes: Vec<Bytes>,
}

/// What lies in a log's files behind what the checkpoint says, up to the last batch that the journal
/// refers to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Stretch {
    blocks: Vec<Behind>,
}

impl Stretch {
    /// Of a log that the checkpoint knows; `None` when the batches do not follow one another.
    pub(crate) fn of(
        image: &LogImage,
        entries: &[Entry],
        placed: Vec<CheckedReference>,
    ) -> Option<Self> {
        let (Some(first), Some(last)) = (placed.first(), image.segments.last()) else {
            return Some(Self::default());
        };
        let begin = first.at.base_offset;
        let mut location = Location { segment: last.base, position: last.size };
        let mut blocks = Vec::new();
        let mut expected = image.log_end;
        for entry in entries {
            let Entry::Append { block, .. } = entry else { continue };
            let base = block.header.base_offset;
            if base < image.log_end || base >= begin {
                continue;
            }
            if base != expected {
                return None;
            }
            let (size, bytes) = (block.size(), block.bytes().cloned().collect());
            let summary = Some(BatchSummary::from(block));
            blocks.push(Behind { location, size, end: block.end(), summary, bytes });
            location.position = location.position.saturating_add(size);
            expected = block.end();
        }
        for CheckedReference { at, found } in placed {
            let new = at.location == Location { segment: at.base_offset, position: 0 };
            if at.base_offset != expected || !(at.location == location || new) {
                return None;
            }
            let (size, bytes) = (at.size, Vec::new());
            blocks.push(Behind { location: at.location, size, end: at.end, summary: found, bytes });
            location =
                Location { position: at.location.position.saturating_add(size), ..at.location };
            expected = at.end;
        }
        Some(Self { blocks })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    /// Offset behind the last batch.
    pub(crate) fn end(&self) -> Option<Offset> {
        self.blocks.last().map(|block| block.end)
    }

    /// Adds the segments that the checkpoint does not know.
    pub(crate) fn extend(&self, segments: &mut Vec<SegmentImage>) {
        for block in &self.blocks {
            if segments.last().is_none_or(|last| last.base < block.location.segment) {
                segments.push(SegmentImage::empty(block.location.segment));
            }
        }
    }

    /// Bytes of a segment, of which the checkpoint knows `known`.
    pub(crate) fn size_of(&self, segment: Offset, known: u64) -> u64 {
        let ends = self.blocks.iter().filter(|block| block.location.segment == segment);
        ends.map(|block| block.location.position.saturating_add(block.size)).max().unwrap_or(known)
    }

    /// Writes again what the journal holds of it.
    pub(crate) fn write(
        &self,
        script: &mut Script,
        folder: &str,
        segments: &[SegmentImage],
    ) -> Result<(), Stop> {
        for block in self.blocks.iter().filter(|block| !block.bytes.is_empty()) {
            if segments.iter().all(|segment| segment.base != block.location.segment) {
                continue;
            }
            let path: FilePath = Kind::Log.path(folder, block.location.segment);
            script.ask(FileOp::Write {
                path,
                position: block.location.position,
                data: block.bytes.clone(),
                sync: false,
                lane: Lane::Data,
            })?;
        }
        Ok(())
    }

    /// The segment of the first batch that the journal refers to.
    pub(crate) fn first_referred(&self) -> Option<Offset> {
        self.blocks.iter().find(|block| block.bytes.is_empty()).map(|block| block.location.segment)
    }

    /// The batches in order, each with its segment and its size.
    pub(crate) fn batches(&self) -> impl Iterator<Item = (Offset, u64, &BatchSummary)> {
        let whole = self.blocks.iter().filter_map(|block| Some((block, block.summary.as_ref()?)));
        whole.map(|(block, summary)| (block.location.segment, block.size, summary))
    }
}
