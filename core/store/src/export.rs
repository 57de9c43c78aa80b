//! Lists the logs of a stopped data directory in Apache Kafka's layout.
//!
//! The export is based on the final checkpoint of a clean shutdown. If the journal has turns after
//! the checkpoint, the segment files are incomplete and the export fails.

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::convert::Infallible;

use bytes::{Buf, Bytes};

use super::files::checkpoint::{CheckpointImage, LogImage, SegmentImage};
use super::files::{self, LogFileKind, SEGMENT_KINDS};
use super::journal::end_marker::JournalState;
use super::journal::reader::JournalReader;
use crate::types::{Offset, PartitionId, TopicPartition};

/// The reason why a directory cannot be exported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ExportError {
    /// The directory has no readable checkpoint.
    #[error(
        "the data directory has no readable checkpoint: start and stop `verdict serve` on it once, \
         with its usual properties"
    )]
    NoCheckpoint,
    /// The journal has turns that are not in the segment files.
    #[error(
        "the broker was not stopped cleanly: start and stop `verdict serve` on the data \
         directory once, with its usual properties"
    )]
    NotStopped,
}

/// A file to export from a partition directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExportedFile {
    /// The file name in the data directory.
    pub source: String,
    /// The file name in Apache Kafka's directory.
    pub target: String,
    /// The number of valid bytes.
    pub size: u64,
    /// Whether the file is a closed segment, which is never written again.
    pub is_closed: bool,
}

/// A log to export.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExportedLog {
    /// The topic id and partition index.
    pub id: PartitionId,
    /// The topic name and partition index.
    pub topic: TopicPartition,
    /// The log start offset.
    pub log_start: Offset,
    /// The log end offset.
    pub log_end: Offset,
    /// The cleaner's checkpoint offset, or 0 if the log was never cleaned.
    pub clean_end: Offset,
    /// The latest leader epoch.
    pub leader_epoch: i32,
    /// Whether the log is corrupt or its records are remote.
    pub is_damaged: bool,
    /// The files to export.
    pub files: Vec<ExportedFile>,
    /// The name of the active segment's time index, and the entry with which it must end. After a clean
    /// shutdown, Kafka takes that entry for the largest timestamp of the segment.
    pub last_time_entry: Option<(String, Vec<u8>)>,
    /// The files of an empty first segment, if compaction has removed the first segments. Kafka raises the
    /// log start offset to its first segment, and would reset the consumers below it.
    pub empty_files: Vec<String>,
}

/// Reads a position and a length of a file in a data directory. A missing file is empty.
pub type ReadFile<'a, E> = dyn FnMut(&str, u64, u32) -> Result<Bytes, E> + 'a;

/// Returns the logs of a data directory, or the reason why it cannot be exported.
///
/// # Errors
/// Returns the error of a read.
pub fn logs<E>(read: &mut ReadFile<'_, E>) -> Result<Result<Vec<ExportedLog>, ExportError>, E> {
    let mut images = Vec::new();
    for name in files::CHECKPOINTS {
        images.extend(CheckpointImage::decode(&read(name, 0, u32::MAX)?));
    }
    let Some(image) = images.into_iter().max_by_key(|image| image.sequence) else {
        return Ok(Err(ExportError::NoCheckpoint));
    };
    let state = read(files::JOURNAL_STATE, 0, JournalState::BYTES)?;
    let clean_stop = JournalState::decode(&state).filter(|state| {
        state.is_clean && state.generation >= image.generation && state.previous <= image.sequence
    });
    for name in files::JOURNAL {
        let mut read = |position, length| read(name, position, length);
        let mut journal = JournalReader::new(&mut read, 0);
        while let Some(frame) = journal.next_frame()? {
            // A failed write can leave valid frames. Recovery ignores them after a clean shutdown.
            let is_before_stop =
                clean_stop.is_some_and(|state| frame.stamp.generation <= state.generation);
            let is_covered = is_before_stop || frame.stamp.sequence <= image.sequence;
            if !is_covered && !frame.entries.is_empty() {
                return Ok(Err(ExportError::NotStopped));
            }
        }
    }
    // Only a shutdown replaces the extended snapshots, which Apache Kafka cannot read. It leaves that
    // of a deleted topic whose log is still there.
    let is_extended = |log: &LogImage| log.snapshot.is_some_and(|it| it.offset != log.log_end);
    if clean_stop.is_none() && image.logs.iter().any(is_extended) {
        return Ok(Err(ExportError::NotStopped));
    }
    Ok(Ok(image.logs.into_iter().map(ExportedLog::from).collect()))
}

/// Like [`logs`], for a directory whose files are in memory.
///
/// # Errors
/// [`ExportError`] if there is no readable checkpoint, or the journal has later turns.
#[doc(hidden)]
pub fn logs_in_memory(
    mut file: impl FnMut(&str) -> Bytes,
) -> Result<Vec<ExportedLog>, ExportError> {
    let Ok(result) = logs::<Infallible>(&mut |name, position, length| {
        let mut bytes = file(name);
        bytes.advance(bytes.len().min(usize::try_from(position).unwrap_or(usize::MAX)));
        bytes.truncate(length as usize);
        Ok(bytes)
    });
    result
}

impl From<LogImage> for ExportedLog {
    fn from(image: LogImage) -> Self {
        let mut files = Vec::new();
        let count = image.segments.len();
        // Segments entirely below the log start offset may have been deleted since the checkpoint.
        let deleted = image.segments.iter().skip(1).take_while(|next| next.base <= image.log_start);
        for (at, segment) in image.segments.iter().enumerate().skip(deleted.count()) {
            files.extend(files_of(segment, at + 1 < count));
        }
        if let Some(snapshot) = image.snapshot.filter(|it| it.offset == image.log_end) {
            let name = name(LogFileKind::Snapshot, snapshot.offset);
            let size = u64::from(snapshot.file.length);
            files.push(ExportedFile { source: name.clone(), target: name, size, is_closed: false });
        }
        let last_time_entry =
            image.segments.last().filter(|it| it.max_timestamp >= 0).and_then(|it| {
                let relative = u32::try_from(it.max_timestamp_offset.checked_sub(it.base)?).ok()?;
                let entry = [&it.max_timestamp.to_be_bytes()[..], &relative.to_be_bytes()].concat();
                Some((name(LogFileKind::TimeIndex, it.base), entry))
            });
        let has_gap = image.segments.first().is_some_and(|first| first.base > image.log_start);
        let empty_files = [LogFileKind::Log, LogFileKind::Index, LogFileKind::TimeIndex];
        let empty_files = empty_files.into_iter().filter(|_| has_gap);
        Self {
            empty_files: empty_files.map(|kind| name(kind, image.log_start)).collect(),
            last_time_entry,
            topic: TopicPartition::new(image.topic, image.id.partition),
            id: image.id,
            log_start: image.log_start,
            log_end: image.log_end,
            clean_end: image.clean_end,
            leader_epoch: image.leader_epochs.last().map_or(-1, |(epoch, _)| *epoch),
            is_damaged: image.offline,
            files,
        }
    }
}

fn files_of(segment: &SegmentImage, is_closed: bool) -> impl Iterator<Item = ExportedFile> {
    let sizes = [segment.size, segment.index.length.into(), segment.time.length.into()];
    let sizes = sizes.into_iter().chain([u64::from(segment.txn.length)]);
    let base = segment.base;
    let cleaned = segment.cleaned;
    SEGMENT_KINDS
        .into_iter()
        .zip(sizes)
        .filter(|(kind, size)| *size > 0 || *kind != LogFileKind::TxnIndex)
        .map(move |(kind, size)| ExportedFile {
            // A cleaned segment may still have its temporary file names.
            source: if cleaned {
                kind.cleaned_path("", base).name().to_string()
            } else {
                name(kind, base)
            },
            target: name(kind, base),
            size,
            is_closed: is_closed && kind == LogFileKind::Log,
        })
}

fn name(kind: LogFileKind, offset: Offset) -> String {
    kind.path("", offset).name().to_string()
}

/// The names of the journal files.
pub const JOURNAL_FILES: [&str; 2] = files::JOURNAL;
/// The name of the file that records which journal file is in use.
pub const JOURNAL_STATE_FILE: &str = files::JOURNAL_STATE;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_below_log_start_offset_are_not_exported() {
        let segments =
            [0, 5, 9].map(|base| SegmentImage { size: 100, ..SegmentImage::empty(base) }).into();
        let empty = LogImage::empty(PartitionId::METADATA, "t".into(), 100);
        let log = ExportedLog::from(LogImage { segments, log_start: 5, log_end: 12, ..empty });
        let logs = log.files.into_iter().filter(|file| file.target.ends_with(".log"));
        let logs: Vec<_> = logs.map(|file| (file.target, file.is_closed)).collect();
        assert_eq!(logs, [(name(LogFileKind::Log, 5), true), (name(LogFileKind::Log, 9), false)]);
    }

    #[test]
    fn empty_segment_keeps_the_start_offset_of_a_compacted_log() {
        for (log_start, expected) in [(2, Some(name(LogFileKind::Log, 2))), (5, None), (6, None)] {
            let segments = [SegmentImage { size: 100, ..SegmentImage::empty(5) }].into();
            let empty = LogImage::empty(PartitionId::METADATA, "t".into(), 100);
            let log = ExportedLog::from(LogImage { segments, log_start, log_end: 12, ..empty });
            assert_eq!(log.empty_files.first(), expected.as_ref());
        }
    }
}
