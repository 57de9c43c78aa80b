//! Loads a log's segments from its checkpoint entry and truncates their files to match it.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::ChunkSet;

use super::direct_writes::LogSuffix;
use super::resumable_step::{StepInterrupt, StepResults};
use crate::files::checkpoint::{LogImage, SegmentImage};
use crate::files::index::IndexFile;
use crate::files::{LogFileKind, SEGMENT_KINDS};
use crate::io::{FileOp, FilePath};
use crate::log::Log;
use crate::log::boundaries::SegmentBoundaries;
use crate::log::segment::Segment;
use crate::mark;
use crate::types::Offset;

/// Returns the segments of an image that are not entirely below the log start offset, or that
/// contain referenced batches. The files of the others may already be deleted. If no segment
/// remains, returns an empty one at the log end offset.
pub(super) fn live_segments(
    image: &LogImage,
    suffix: &LogSuffix,
    start: Offset,
) -> Vec<SegmentImage> {
    let segments = &image.segments;
    let first_referenced = suffix.first_referenced_segment();
    let start = first_referenced.map_or(start, |segment| start.min(segment));
    if start >= image.log_end && segments.iter().any(|segment| segment.size > 0) {
        return alloc::vec![SegmentImage::empty(image.log_end)];
    }
    let below = segments.windows(2).take_while(|pair| pair[1].base <= start).count();
    segments[below..].to_vec()
}

/// Resets a corrupt log's segments to their checkpointed sizes, so that the journal's tail is
/// appended after them and preserved.
pub(super) fn restore(log: &mut Log, image: &LogImage, sizes: &[u64]) {
    log.segments = image
        .segments
        .iter()
        .zip(sizes)
        .map(|(image, size)| {
            let mut segment = Segment::new(image.base);
            segment.size = *size;
            segment.written = *size;
            segment.durable = image.size;
            segment.max_timestamp = image.max_timestamp;
            segment.max_timestamp_offset = image.max_timestamp_offset;
            segment.modified_ms = image.modified_ms.filter(|_| *size == image.size);
            segment.first_timestamp = image.first_timestamp;
            segment
        })
        .collect();
    log.durable.snapshot = None;
}

/// Completes an interrupted cleaning run: renames each `.cleaned` file into place if the checkpoint
/// includes it, and removes it otherwise. Returns the resulting file names.
pub(super) fn finish_interrupted_cleaning(
    steps: &mut StepResults,
    dir: &str,
    images: &[SegmentImage],
) -> Result<ChunkSet<String>, StepInterrupt> {
    let names = steps.list(dir)?;
    // A crashed process may have renamed the files without syncing the directory. Sync it now,
    // because later checkpoints do not record the cleaning run.
    let replaced = images.iter().any(|image| image.cleaned);
    for image in images.iter().filter(|image| image.cleaned) {
        set_aside_source(steps, dir, &names, image)?;
    }
    let mut found = false;
    for (kind, offset) in names.iter().filter_map(|name| LogFileKind::parse_cleaned(name)) {
        let source = kind.cleaned_path(dir, offset);
        let is_committed = images.iter().any(|image| image.cleaned && image.base == offset);
        found = true;
        steps.perform(if is_committed {
            FileOp::Rename { source, target: kind.path(dir, offset) }
        } else {
            FileOp::Remove { path: source }
        })?;
    }
    if replaced {
        mark!(RecoveryCleaningEnded);
        steps.perform(FileOp::SyncFolder { folder: FilePath::from(dir) })?;
    }
    let names = if found { steps.list(dir)? } else { names };
    Ok(names.into_iter().collect())
}

/// Renames a source segment whose replacement was lost before its rename, so that the segment is
/// reported as missing. The source would be cut to the new size, and served with a transaction index
/// that no longer lists its aborted records.
fn set_aside_source(
    steps: &mut StepResults,
    dir: &str,
    names: &[String],
    image: &SegmentImage,
) -> Result<(), StepInterrupt> {
    let awaits_rename = |kind: LogFileKind| {
        let path = kind.cleaned_path(dir, image.base);
        names.iter().any(|name| name == path.name())
    };
    if awaits_rename(LogFileKind::Log) || !awaits_rename(LogFileKind::Index) {
        return Ok(());
    }
    let source = LogFileKind::Log.path(dir, image.base);
    if steps.length(&source)?.is_some_and(|length| length != image.size) {
        let target = FilePath::from(alloc::format!("{source}.uncompacted").as_str());
        tracing::warn!(file = %target, "the result of a compaction is missing; keeping its source");
        steps.perform(FileOp::Rename { source, target })?;
    }
    Ok(())
}

/// The result of loading a segment.
pub(super) struct LoadedSegment {
    pub(super) segment: Segment,
    /// Length of the file before truncation.
    pub(super) length: u64,
    /// Whether the offset and time indexes match the image.
    pub(super) indexed: bool,
    /// Whether the transaction index matches the image.
    pub(super) txn_good: bool,
}

/// Reads one segment's indexes and truncates its files: the indexes to their checkpointed lengths,
/// and the `.log` file to `kept` bytes.
pub(super) fn load_segment(
    steps: &mut StepResults,
    dir: &str,
    names: &ChunkSet<String>,
    image: &SegmentImage,
    kept: u64,
) -> Result<LoadedSegment, StepInterrupt> {
    let path = LogFileKind::Log.path(dir, image.base);
    let length = steps.length(&path)?.unwrap_or(0);
    if length > kept {
        steps.perform(FileOp::Truncate { path, length: kept })?;
    }
    let mut indexes = Vec::new();
    for (kind, file) in SEGMENT_KINDS[1..].iter().zip([image.index, image.time, image.txn]) {
        let path = kind.path(dir, image.base);
        let mut bytes = Bytes::new();
        if names.contains(path.name()) {
            // Read one extra byte to detect a file that is too long.
            let is_valid = |bytes: &Bytes| file.matching(bytes).is_some();
            bytes = steps.read_valid(&path, 0, file.length.saturating_add(1), is_valid)?;
        }
        let good = file.matching(&bytes).map(|good| bytes.slice_ref(good));
        if good.is_some() && bytes.len() > file.length as usize {
            steps.perform(FileOp::Truncate { path, length: u64::from(file.length) })?;
        }
        indexes.push(good);
    }
    let mut indexes = indexes.into_iter();
    let mut next = || indexes.next().flatten();
    let index = next();
    let time = next();
    let txn = next();
    let indexed = index.is_some() && time.is_some();
    let txn_good = txn.is_some();
    let segment = Segment {
        base: image.base,
        size: image.size,
        written: image.size,
        durable: image.size,
        max_timestamp: image.max_timestamp,
        max_timestamp_offset: image.max_timestamp_offset,
        modified_ms: image.modified_ms,
        first_timestamp: image.first_timestamp,
        cleaned: false,
        uses_cleaned_path: false,
        index: index
            .map_or_else(|| IndexFile::unread(image.index), |bytes| IndexFile::read(&bytes)),
        time: time.map_or_else(|| IndexFile::unread(image.time), |bytes| IndexFile::read(&bytes)),
        txn: IndexFile::read(&txn.unwrap_or_default()),
        boundaries: SegmentBoundaries::default(),
    };
    Ok(LoadedSegment { segment, length, indexed, txn_good })
}
