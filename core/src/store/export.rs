//! The logs of a stopped data directory, as Apache Kafka is to have them.
//!
//! Goes by the checkpoint, which a clean stop ends with. When the journal has more than that, the files
//! lack it, and there is nothing to export yet.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use bytes::Bytes;

use super::files::checkpoint::{Image, LogImage, SegmentImage};
use super::files::{self, Kind, SEGMENT_KINDS};
use super::journal::frame::{Scan, Scanned};
use crate::types::{Offset, PartitionId, TopicPartition};

/// Why a directory cannot be exported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ExportError {
    /// No checkpoint that can be read.
    #[error("it has no checkpoint that can be read: start and stop `verdict serve` on it once")]
    NoCheckpoint,
    /// Turns that are in the journal alone.
    #[error("it was not stopped cleanly: start and stop `verdict serve` on it once")]
    NotStopped,
}

/// A file of a partition's folder that Apache Kafka is to have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExportedFile {
    /// What its name is.
    pub source: String,
    /// What it is to be.
    pub target: String,
    /// Bytes of it that count.
    pub size: u64,
    /// Whether nobody writes to it any more.
    pub is_closed: bool,
}

/// A log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExportedLog {
    /// Its identity.
    pub id: PartitionId,
    /// Its name.
    pub topic: TopicPartition,
    /// The offset of its first record.
    pub log_start: Offset,
    /// The offset behind its last.
    pub log_end: Offset,
    /// Where its cleaner came to; 0 when it never was here.
    pub clean_end: Offset,
    /// The epoch of its leader.
    pub leader_epoch: i32,
    /// It was found damaged, or its records are elsewhere.
    pub is_damaged: bool,
    /// Its files.
    pub files: Vec<ExportedFile>,
}

/// The logs of a directory with these checkpoint and journal files.
///
/// # Errors
/// [`ExportError`] when its files do not hold all of them.
pub fn logs(checkpoints: &[Bytes], journals: Vec<Bytes>) -> Result<Vec<ExportedLog>, ExportError> {
    let images = checkpoints.iter().filter_map(|bytes| Image::decode(bytes));
    let image = images.max_by_key(|image| image.sequence).ok_or(ExportError::NoCheckpoint)?;
    for journal in journals {
        let mut scan = Scan::default();
        scan.push(journal);
        while let Scanned::Frame(frame) = scan.next() {
            if frame.stamp.sequence > image.sequence && !frame.entries.is_empty() {
                return Err(ExportError::NotStopped);
            }
        }
    }
    Ok(image.logs.into_iter().map(ExportedLog::from).collect())
}

impl From<LogImage> for ExportedLog {
    fn from(image: LogImage) -> Self {
        let mut files = Vec::new();
        let count = image.segments.len();
        // The files of those that are wholly deleted may have gone since the log was described.
        let gone = image.segments.iter().skip(1).take_while(|next| next.base <= image.log_start);
        for (at, segment) in image.segments.iter().enumerate().skip(gone.count()) {
            files.extend(files_of(segment, at + 1 < count));
        }
        if let Some(snapshot) = image.snapshot {
            let name = name(Kind::Snapshot, snapshot.offset);
            let size = u64::from(snapshot.file.length);
            files.push(ExportedFile { source: name.clone(), target: name, size, is_closed: false });
        }
        Self {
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
    let (base, cleaned) = (segment.base, segment.cleaned);
    SEGMENT_KINDS
        .into_iter()
        .zip(sizes)
        .filter(|(kind, size)| *size > 0 || *kind != Kind::TxnIndex)
        .map(move |(kind, size)| ExportedFile {
            // A cleaning's files may still have its names.
            source: if cleaned {
                kind.cleaned_path("", base).name().to_string()
            } else {
                name(kind, base)
            },
            target: name(kind, base),
            size,
            is_closed: is_closed && kind == Kind::Log,
        })
}

fn name(kind: Kind, offset: Offset) -> String {
    kind.path("", offset).name().to_string()
}

/// The journal's files.
pub const JOURNAL_FILES: [&str; 2] = files::JOURNAL;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_below_the_start_of_a_log_are_not_exported() {
        let segments =
            [0, 5, 9].map(|base| SegmentImage { size: 100, ..SegmentImage::empty(base) }).into();
        let empty = LogImage::empty(PartitionId::METADATA, "t".into(), 100);
        let log = ExportedLog::from(LogImage { segments, log_start: 5, log_end: 12, ..empty });
        let logs = log.files.into_iter().filter(|file| file.target.ends_with(".log"));
        let logs: Vec<_> = logs.map(|file| (file.target, file.is_closed)).collect();
        assert_eq!(logs, [(name(Kind::Log, 5), true), (name(Kind::Log, 9), false)]);
    }
}
