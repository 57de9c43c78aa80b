//! One partition's copy on disk.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use verdict_core::store::import::{
    CopiedLog, FileChange, ImportError, ImportedLog, KafkaLog, describe, folder_name, log_name,
    topic_id_of,
};
use verdict_core::types::{Offset, PartitionId, TopicPartition};

use crate::import::{DiskFolder, ImportFailure, write_files};

/// Where in a batch its format's number is, and that of the only one since Kafka 0.11.
const MAGIC_AT: usize = 16;
const MAGIC: u8 = 2;
/// What says whose log a folder has.
const PARTITION_METADATA: &str = "partition.metadata";

/// The copy.
pub(crate) struct Copy {
    root: PathBuf,
    folder: PathBuf,
    log: CopiedLog,
    /// The segment file that was written to last, and may not be on disk yet.
    active: Option<PathBuf>,
    /// Where the source's log ended when it was asked last; `None` before.
    pub(super) high_watermark: Option<Offset>,
}

impl Copy {
    /// Goes on with what is there of this partition, else begins at the source's first record.
    pub(crate) fn open(
        root: &Path,
        id: PartitionId,
        topic: &TopicPartition,
        begin: Offset,
    ) -> Result<Self, ImportFailure> {
        let folder = root.join(folder_name(topic));
        let log = KafkaLog {
            id,
            topic: topic.clone(),
            log_start: 0,
            clean_end: None,
            recovery_point: last_base(&folder),
        };
        let known = fs::read(folder.join(PARTITION_METADATA)).ok();
        let is_same = known.and_then(|text| topic_id_of(&text)) == Some(id.topic_id);
        let copied = if is_same && log.recovery_point.is_some() {
            let before = describe(&log, &DiskFolder::new(root, topic))
                .map_err(|error| ImportFailure::Log { folder: folder.clone(), error })?;
            cut(&folder, &before)?;
            write_files(root, &before)?;
            CopiedLog::resume(&log, before)
        } else {
            // Of an older topic of that name, or nothing.
            if folder.exists() {
                fs::remove_dir_all(&folder).map_err(ImportFailure::io(&folder))?;
            }
            fs::create_dir(&folder).map_err(ImportFailure::io(&folder))?;
            let (_, empty) = CopiedLog::new(&log, 0).finish(0);
            write_files(root, &empty)?;
            CopiedLog::new(&log, begin)
        };
        let root = root.to_owned();
        Ok(Self { root, folder, log: copied, active: None, high_watermark: None })
    }

    pub(super) fn folder(&self) -> &Path {
        &self.folder
    }

    pub(crate) const fn next_offset(&self) -> Offset {
        self.log.next_offset()
    }

    /// How many offsets are missing, as far as is known.
    pub(super) fn behind(&self) -> Offset {
        self.high_watermark.map_or(0, |end| (end - self.next_offset()).max(0))
    }

    /// Whether nothing is missing of what the source had when it was asked last.
    pub(super) fn is_whole(&self) -> bool {
        self.high_watermark.is_some() && self.behind() == 0
    }

    pub(super) fn skip_to(&mut self, offset: Offset) -> Result<(), ImportFailure> {
        let changes = self.log.skip_to(offset);
        self.active = None;
        self.change(changes)
    }

    pub(crate) fn take(&mut self, batches: Bytes) -> Result<(), ImportFailure> {
        if batches.get(MAGIC_AT).is_some_and(|magic| *magic < MAGIC) {
            let error = ImportError::OldFormat(String::from("the source"));
            return Err(ImportFailure::Log { folder: self.folder.clone(), error });
        }
        let changes = self.log.append(batches);
        self.change(changes)
    }

    /// Makes the segment that came before durable when a new one begins: whoever goes on after a power loss
    /// reads the last one again and believes the others.
    fn write_to(&mut self, path: &Path) -> Result<(), ImportFailure> {
        if self.active.as_deref() != Some(path)
            && let Some(before) = self.active.replace(path.to_owned())
        {
            File::open(&before)
                .and_then(|file| file.sync_all())
                .map_err(ImportFailure::io(&before))?;
        }
        Ok(())
    }

    fn change(&mut self, changes: Vec<FileChange>) -> Result<(), ImportFailure> {
        for change in changes {
            let (path, done) = match change {
                FileChange::Write(name, bytes) => {
                    let path = self.folder.join(name);
                    let done = fs::write(&path, bytes);
                    (path, done)
                }
                FileChange::Remove(name) => {
                    let path = self.folder.join(name);
                    let done = match fs::remove_file(&path) {
                        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
                        _ => Ok(()),
                    };
                    (path, done)
                }
                FileChange::Append(name, bytes) => {
                    let path = self.folder.join(name);
                    self.write_to(&path)?;
                    let file = OpenOptions::new().create(true).append(true).open(&path);
                    let done = file.and_then(|mut file| file.write_all(&bytes));
                    (path, done)
                }
            };
            done.map_err(ImportFailure::io(&path))?;
        }
        Ok(())
    }

    /// Says what its producers are, where the source knows more of them than the batches.
    pub(crate) fn remember(&mut self, snapshot: Bytes) {
        self.log.remember(snapshot);
    }

    /// Ends it.
    pub(crate) fn finish(mut self, log_start: Offset) -> Result<ImportedLog, ImportFailure> {
        let (changes, log) = self.log.clone().finish(log_start);
        self.change(changes)?;
        write_files(&self.root, &log)?;
        Ok(log)
    }
}

/// The base offset of a folder's last segment; `None` without one.
fn last_base(folder: &Path) -> Option<Offset> {
    let names =
        fs::read_dir(folder).ok()?.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    names.filter_map(|name| name.strip_suffix(".log")?.parse().ok()).max()
}

/// Cuts what a process that died had begun to write, and makes the rest durable.
fn cut(folder: &Path, log: &ImportedLog) -> Result<(), ImportFailure> {
    let Some(last) = log.segments.last() else { return Ok(()) };
    let path = folder.join(log_name(last.base));
    let file = OpenOptions::new().write(true).open(&path).map_err(ImportFailure::io(&path))?;
    file.set_len(last.size).and_then(|()| file.sync_all()).map_err(ImportFailure::io(&path))
}
