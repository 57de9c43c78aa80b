//! The on-disk copy of one partition.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use verdict_core::batch::BatchHeader;

use bytes::Bytes;
use verdict_core::store::import::{
    CopiedLog, FileChange, ImportError, ImportedLog, KafkaLog, describe, folder_name, log_name,
    topic_id_of,
};
use verdict_core::types::{Offset, PartitionId, TopicPartition};
use verdict_server::storage::private_files;

use crate::import::{DiskPartitionDir, ImportFailure, write_files};

/// The position of the magic byte in a batch. [`MAGIC`] is the record format used since Kafka 0.11.
const MAGIC_OFFSET: usize = 16;
const MAGIC: u8 = 2;
/// The file that contains the topic id of a partition directory.
const PARTITION_METADATA: &str = "partition.metadata";

/// A partition that is being copied into the target directory.
pub(crate) struct PartitionCopy {
    root: PathBuf,
    dir: PathBuf,
    log: CopiedLog,
    /// The segment file that was last written to, and may not be synced yet.
    active: Option<PathBuf>,
    /// The source's high watermark in the latest Fetch response, or `None` before the first one.
    pub(super) high_watermark: Option<Offset>,
    /// Whether the copy was resumed or has caught up, so that any time may have passed since it read its last batch.
    has_waited: bool,
}

impl PartitionCopy {
    /// Resumes an existing copy of the partition, or starts a new one at offset `begin`.
    pub(crate) fn open(
        root: &Path,
        id: PartitionId,
        topic: &TopicPartition,
        begin: Offset,
    ) -> Result<Self, ImportFailure> {
        let dir = root.join(folder_name(topic));
        let log = KafkaLog {
            id,
            topic: topic.clone(),
            log_start: 0,
            clean_end: None,
            recovery_point: last_base_offset(&dir),
        };
        let metadata = fs::read(dir.join(PARTITION_METADATA)).ok();
        let is_same = metadata.and_then(|text| topic_id_of(&text)) == Some(id.topic_id);
        let is_resumed = is_same && log.recovery_point.is_some();
        let copied = if is_resumed {
            let previous = describe(&log, &DiskPartitionDir::new(root, topic))
                .map_err(|error| ImportFailure::Log { folder: dir.clone(), error })?;
            truncate_torn_tail(&dir, &previous)?;
            write_files(root, &previous)?;
            CopiedLog::resume(&log, previous)
        } else {
            // The directory does not exist, has no segments, or belongs to a deleted topic with the
            // same name.
            crate::import::ensure_own_dir(&dir)?;
            if dir.exists() {
                fs::remove_dir_all(&dir).map_err(ImportFailure::io(&dir))?;
            }
            private_files::create_dir(&dir).map_err(ImportFailure::io(&dir))?;
            let (_, empty) = CopiedLog::new(&log, 0).finish(0);
            write_files(root, &empty)?;
            CopiedLog::new(&log, begin)
        };
        let root = root.to_owned();
        Ok(Self {
            root,
            dir,
            log: copied,
            active: None,
            high_watermark: None,
            has_waited: is_resumed,
        })
    }

    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    pub(crate) const fn next_offset(&self) -> Offset {
        self.log.next_offset()
    }

    /// Returns the number of offsets that are known to remain to be copied.
    pub(super) fn lag(&self) -> Offset {
        self.high_watermark.map_or(0, |end| (end - self.next_offset()).max(0))
    }

    /// Returns whether the copy has reached the high watermark of the latest Fetch response.
    pub(super) fn is_caught_up(&self) -> bool {
        self.high_watermark.is_some() && self.lag() == 0
    }

    /// Returns whether compaction has removed something that the copy was waiting for. That may have been the tombstone of a
    /// key that it has, or the marker that aborts one of its records.
    pub(super) fn is_overtaken(&self, mut batches: &[u8]) -> bool {
        let mut next = self.next_offset();
        while self.has_waited
            && let Some(header) = BatchHeader::decode(batches)
        {
            if header.base_offset > next || header.record_count <= header.last_offset_delta {
                return true;
            }
            next = header.last_offset().saturating_add(1);
            batches = batches
                .get(BatchHeader::LOG_OVERHEAD + header.batch_length.unsigned_abs() as usize..)
                .unwrap_or_default();
        }
        false
    }

    /// Discards the copy, including the state of its producers, and starts again at offset `begin`.
    pub(super) fn restart(
        &mut self,
        id: PartitionId,
        topic: &TopicPartition,
        begin: Offset,
    ) -> Result<(), ImportFailure> {
        // Without this file, the directory counts as that of another topic.
        let metadata = self.dir.join(PARTITION_METADATA);
        fs::remove_file(&metadata).map_err(ImportFailure::io(&metadata))?;
        *self = Self::open(&self.root, id, topic, begin)?;
        Ok(())
    }

    pub(crate) fn append(&mut self, batches: Bytes) -> Result<(), ImportFailure> {
        if batches.get(MAGIC_OFFSET).is_some_and(|magic| *magic < MAGIC) {
            let error = ImportError::OldFormat(String::from("the source"));
            return Err(ImportFailure::Log { folder: self.dir.clone(), error });
        }
        let changes = self.log.append(batches);
        self.has_waited |= self.is_caught_up();
        self.apply_changes(changes)
    }

    /// Makes `path` the active segment and syncs the previous one. After a power loss, only the
    /// last segment is validated again.
    fn set_active_segment(&mut self, path: &Path) -> Result<(), ImportFailure> {
        if self.active.as_deref() != Some(path)
            && let Some(previous) = self.active.replace(path.to_owned())
        {
            File::open(&previous)
                .and_then(|file| file.sync_all())
                .map_err(ImportFailure::io(&previous))?;
        }
        Ok(())
    }

    fn apply_changes(&mut self, changes: Vec<FileChange>) -> Result<(), ImportFailure> {
        for change in changes {
            let (path, result) = match change {
                FileChange::Write(name, bytes) => {
                    let path = self.dir.join(name);
                    let result = private_files::write(&path, &bytes);
                    (path, result)
                }
                FileChange::Remove(name) => {
                    let path = self.dir.join(name);
                    let result = match fs::remove_file(&path) {
                        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
                        _ => Ok(()),
                    };
                    (path, result)
                }
                FileChange::Append(name, bytes) => {
                    let path = self.dir.join(name);
                    self.set_active_segment(&path)?;
                    let file = private_files::options().create(true).append(true).open(&path);
                    let result = file.and_then(|mut file| file.write_all(&bytes));
                    (path, result)
                }
            };
            result.map_err(ImportFailure::io(&path))?;
        }
        Ok(())
    }

    /// Sets the producer state from a snapshot, which may include producers that the batches do not
    /// show.
    pub(crate) fn set_producer_snapshot(&mut self, snapshot: Bytes) {
        self.log.remember(snapshot);
    }

    /// Completes the copy and writes the log's auxiliary files.
    pub(crate) fn finish(mut self, log_start: Offset) -> Result<ImportedLog, ImportFailure> {
        let (changes, log) = self.log.clone().finish(log_start);
        self.apply_changes(changes)?;
        write_files(&self.root, &log)?;
        Ok(log)
    }
}

/// Returns the base offset of the last segment in a directory, if there is one.
fn last_base_offset(dir: &Path) -> Option<Offset> {
    let names =
        fs::read_dir(dir).ok()?.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    names.filter_map(|name| name.strip_suffix(".log")?.parse().ok()).max()
}

/// Truncates a torn write left by a crash from the last segment, and syncs the segment.
fn truncate_torn_tail(dir: &Path, log: &ImportedLog) -> Result<(), ImportFailure> {
    let Some(last) = log.segments.last() else { return Ok(()) };
    let path = dir.join(log_name(last.base));
    let file = OpenOptions::new().write(true).open(&path).map_err(ImportFailure::io(&path))?;
    file.set_len(last.size).and_then(|()| file.sync_all()).map_err(ImportFailure::io(&path))
}
