//! Determines the files that recovery needs in addition to a checkpoint and the turns after it.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use verdict_collections::ChunkMap;

use super::capture::Capture;
use crate::backup::error::{BackupError, SourceProblem};
use crate::backup::manifest::digest;
use crate::io::FilePath;
use crate::types::{Offset, PartitionId, TopicPartition};
use verdict_store::files::checkpoint::{CheckpointImage, LogImage, SegmentImage};
use verdict_store::files::index::FileImage;
use verdict_store::files::{self, LogFileKind, SEGMENT_KINDS};
use verdict_store::journal::frame::{BatchReference, JournalEntry};

/// An index or a snapshot.
#[derive(Debug)]
pub(super) struct SmallFile {
    pub(super) path: FilePath,
    /// The name that the file has until log cleaning renames it.
    pub(super) cleaned_path: Option<FilePath>,
    pub(super) image: FileImage,
    /// Whether this is a snapshot that may have been replaced by one without its expired producers.
    may_shrink: bool,
    pub(super) version: u128,
}

/// A segment and its indexes.
#[derive(Debug)]
pub(super) struct SegmentPlan {
    pub(super) path: FilePath,
    /// The name that the file has until log cleaning renames it.
    pub(super) cleaned_path: Option<FilePath>,
    pub(super) base: Offset,
    pub(super) version: u128,
    /// The size according to the checkpoint, and (next field) the end of its offsets.
    pub(super) stable_bytes: u64,
    pub(super) stable_end: Offset,
    /// The size including the batches that the journal references.
    pub(super) bytes: u64,
    /// The CRC of each of those batches, by position.
    pub(super) references: ChunkMap<u64, u32>,
    /// The offset below which the log may have gaps.
    pub(super) holes_end: Offset,
    pub(super) indexes: Vec<SmallFile>,
}

/// The files of one log.
#[derive(Debug)]
pub(super) struct LogPlan {
    pub(super) id: PartitionId,
    pub(super) dir: String,
    /// Whether the log was created after the checkpoint.
    pub(super) is_new: bool,
    pub(super) segments: Vec<SegmentPlan>,
    pub(super) snapshot: Option<SmallFile>,
    /// The leader epochs up to the checkpoint, with their start offsets.
    pub(super) leader_epochs: Vec<(i32, Offset)>,
    /// Files that repeat the checkpoint, by name. They are generated, because those on disk may be
    /// newer.
    pub(super) text_files: Vec<(&'static str, String)>,
}

/// A log of the checkpoint or the journal, with the changes of the journal that affect its files.
struct LogChanges<'a> {
    image: LogImage,
    is_new: bool,
    log_start: Offset,
    references: Vec<&'a BatchReference>,
}

/// Returns the logs that exist after the last turn.
pub(super) fn plan_logs(capture: &Capture) -> Result<Vec<LogPlan>, BackupError> {
    let mut logs = ChunkMap::new();
    let mut owners = ChunkMap::new();
    let mut add = |logs: &mut ChunkMap<_, _>, image: LogImage, is_new| {
        let id = image.id;
        let log_start = image.log_start;
        // A new log replaces an older one with the same name.
        if let Some(older) = owners.insert(dir_of(&image), id).filter(|older| *older != id) {
            logs.remove(&older);
        }
        logs.entry(id).or_insert(LogChanges { image, is_new, log_start, references: Vec::new() });
    };
    for image in &capture.checkpoint.image.logs {
        add(&mut logs, image.clone(), false);
    }
    for entry in capture.entries() {
        match (entry, logs.get_mut(&entry.id())) {
            (JournalEntry::Create { id, topic, segment_bytes }, _) => {
                add(&mut logs, LogImage::empty(*id, topic.clone(), *segment_bytes), true);
            }
            (JournalEntry::Delete { id }, _) => drop(logs.remove(id)),
            (JournalEntry::LogStart { offset, .. }, Some(log)) => {
                log.log_start = log.log_start.max(*offset);
            }
            (JournalEntry::Refer { at, .. }, Some(log)) if at.base_offset >= log.image.log_end => {
                log.references.push(at);
            }
            _ => {}
        }
    }
    if let Some(offline) = logs.values().find(|log| log.image.offline) {
        let problem = SourceProblem::new(dir_of(&offline.image), "is offline", 0);
        return Err(BackupError::DamagedSource(problem));
    }
    Ok(logs.values().map(LogPlan::new).collect())
}

fn dir_of(image: &LogImage) -> String {
    files::dir_name(&TopicPartition::new(image.topic.clone(), image.id.partition))
}

/// Returns a value that stays the same while the segment is only appended to.
fn segment_version(log: &LogImage, segment: &SegmentImage) -> u128 {
    let is_closed = log.segments.last().is_some_and(|last| last.base > segment.base);
    let mut text = format!("{:x}", log.id.topic_id.0);
    if is_closed && segment.base < log.cleaned_to {
        let SegmentImage { size, index, cleaned, .. } = segment;
        text += &format!(" {} {} {size} {} {cleaned}", log.clean_end, log.cleaned_to, index.crc);
    }
    digest(text.as_bytes())
}

impl SmallFile {
    /// Returns whether recovery accepts these contents for the file.
    pub(super) fn accepts(&self, bytes: &bytes::Bytes) -> bool {
        self.image.matching(bytes).is_some()
            || (self.may_shrink && crate::partition::snapshot::is_shrunk(bytes, self.image.length))
    }

    fn new(
        log: &LogImage,
        path: FilePath,
        cleaned_path: Option<FilePath>,
        image: FileImage,
    ) -> Self {
        let text = format!("{:x} {} {}", log.id.topic_id.0, image.length, image.crc);
        Self { path, cleaned_path, image, may_shrink: false, version: digest(text.as_bytes()) }
    }
}

impl LogPlan {
    fn new(changes: &LogChanges<'_>) -> Self {
        let LogChanges { image, is_new, .. } = changes;
        let dir = dir_of(image);
        let mut text_files = Vec::new();
        if !is_new {
            text_files
                .push((files::PARTITION_METADATA, files::partition_metadata(image.id.topic_id)));
            text_files.push((files::LEADER_EPOCHS, files::leader_epochs(&image.leader_epochs)));
        }
        for (name, offset) in
            [(files::LOG_START, image.log_start), (files::CLEANED_TO, image.cleaned_to)]
        {
            text_files.extend((offset > 0).then(|| (name, files::format_offset_file(offset))));
        }
        let snapshot = image.snapshot.map(|snapshot| {
            let path = LogFileKind::Snapshot.path(&dir, snapshot.offset);
            SmallFile {
                may_shrink: snapshot.offset == image.log_end,
                ..SmallFile::new(image, path, None, snapshot.file)
            }
        });
        let segments = plan_segments(changes, &dir);
        let leader_epochs = image.leader_epochs.clone();
        Self { id: image.id, dir, is_new: *is_new, segments, snapshot, leader_epochs, text_files }
    }

    pub(super) fn bytes(&self) -> u64 {
        let small = self.segments.iter().flat_map(|it| &it.indexes).chain(&self.snapshot);
        let small = small.map(|file| u64::from(file.image.length));
        small.chain(self.segments.iter().map(|segment| segment.bytes)).sum()
    }
}

fn plan_segments(changes: &LogChanges<'_>, dir: &str) -> Vec<SegmentPlan> {
    let LogChanges { image, is_new, references, .. } = changes;
    let mut segments = ChunkMap::new();
    // Recovery needs every referenced batch, even below the log start offset.
    let start =
        references.iter().map(|it| it.location.segment).fold(changes.log_start, Offset::min);
    let ends = image.segments.iter().skip(1).map(|next| next.base).chain([image.log_end]);
    for (segment, end) in image.segments.iter().zip(ends) {
        let is_active = end == image.log_end && segment.size == 0;
        if (end > start || is_active) && (!is_new || !references.is_empty()) {
            segments.insert(segment.base, SegmentPlan::new(image, dir, segment, end));
        }
    }
    for BatchReference { location, size, crc, .. } in references {
        let base = location.segment;
        let new = || SegmentPlan::new(image, dir, &SegmentImage::empty(base), base);
        let segment = segments.entry(base).or_insert_with(new);
        segment.bytes = segment.bytes.max(location.position.saturating_add(*size));
        segment.references.insert(location.position, *crc);
    }
    segments.into_values().collect()
}

impl SegmentPlan {
    fn new(log: &LogImage, dir: &str, segment: &SegmentImage, stable_end: Offset) -> Self {
        let base = segment.base;
        let cleaned_path =
            |kind: LogFileKind| segment.cleaned.then(|| kind.cleaned_path(dir, base));
        let indexes = SEGMENT_KINDS[1..].iter().zip([segment.index, segment.time, segment.txn]);
        let indexes = indexes.filter(|(_, image)| image.length > 0).map(|(kind, image)| {
            SmallFile::new(log, kind.path(dir, base), cleaned_path(*kind), image)
        });
        Self {
            path: LogFileKind::Log.path(dir, base),
            cleaned_path: cleaned_path(LogFileKind::Log),
            base,
            version: segment_version(log, segment),
            stable_bytes: segment.size,
            stable_end,
            bytes: segment.size,
            references: ChunkMap::new(),
            holes_end: log.cleaned_to,
            indexes: indexes.collect(),
        }
    }

    /// Returns whether a later checkpoint shows that log cleaning has not replaced the segment.
    pub(super) fn is_unchanged_in(&self, checkpoint: &CheckpointImage, id: PartitionId) -> bool {
        // The logs of a checkpoint that the broker wrote are sorted.
        let sorted = checkpoint.logs.binary_search_by_key(&id, |log| log.id).ok();
        let at = sorted.or_else(|| checkpoint.logs.iter().position(|log| log.id == id));
        let Some(log) = at.map(|at| &checkpoint.logs[at]) else { return true };
        let current = log.segments.iter().find(|segment| segment.base == self.base);
        log.cleaned_to <= self.base
            || current.is_some_and(|it| segment_version(log, it) == self.version)
    }

    pub(super) fn problem(&self, problem: impl Into<String>) -> SourceProblem {
        SourceProblem::new(self.path.as_str(), problem, self.version)
    }
}
