//! Determines which files of a dirty log a checkpoint must write and sync.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::io::{FileOp, FilePath, Lane};
use crate::mark;
use crate::store::events::LogSnapshot;
use crate::store::files::checkpoint::{LogImage, SnapshotImage};
use crate::store::files::index::FileImage;
use crate::store::files::replace_ops;
use crate::store::files::{self, Kind};
use crate::store::log::sync_set::SyncSet;
use crate::store::log::{Folder, Log};
use crate::types::Offset;

/// The state of a log as captured for a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct LogFiles {
    pub(crate) image: LogImage,
    /// The snapshot to write, and whether a file with its name already exists.
    snapshot: Option<(Bytes, bool)>,
    /// The leader epoch file to write.
    leader_epochs: Option<Bytes>,
}

impl LogFiles {
    /// Captures the log's current state and updates its entry for the checkpoint file.
    pub(crate) fn describe(log: &mut Log, snapshot: Option<LogSnapshot>) -> Self {
        let end = log.log_end;
        let (mut to_write, mut epochs_text) = (None, None);
        let mut epochs = log.durable.leader_epochs.clone();
        let mut named = log.durable.snapshot.filter(|old| old.offset == end);
        if let Some(taken) = snapshot {
            if named.is_some() {
                // The last checkpoint references this file, so it must not be overwritten. The same
                // records give the same producer state, apart from producers that have since
                // expired.
                mark!(SnapshotKept);
            } else if taken.offset == end {
                let length = u32::try_from(taken.bytes.len()).unwrap_or(u32::MAX);
                let file = FileImage { length, crc: crc32c::crc32c(&taken.bytes) };
                named = Some(SnapshotImage { offset: end, file });
                let place = log.durable.snapshots.binary_search(&end);
                to_write = Some((taken.bytes, place.is_ok()));
                if let Err(place) = place {
                    log.durable.snapshots.insert(place, end);
                }
            }
            if taken.leader_epochs != epochs || log.durable.entry.is_empty() {
                epochs_text = Some(Bytes::from(files::leader_epochs(&taken.leader_epochs)));
            }
            epochs = taken.leader_epochs;
        }
        let image = log.image(named, epochs);
        log.durable.entry = image.entry();
        Self { image, snapshot: to_write, leader_epochs: epochs_text }
    }

    /// Returns the writes for the log's files other than the segments, which must already be
    /// written. Adds the files to sync to `set`.
    pub(crate) fn write(&mut self, log: &Log, set: &mut SyncSet) -> Vec<FileOp> {
        let folder = log.folder.name.as_str();
        let mut ops = Vec::new();
        if log.folder.state == (Folder::Present { durable: false }) {
            set.files.push(files::in_folder(folder, files::PARTITION_METADATA));
        }
        for segment in &self.image.segments {
            let Some(place) = log.index_of(segment.base) else { continue };
            let live = &log.segments[place];
            if segment.size > live.durable {
                set.files.push(Kind::Log.path(folder, segment.base));
            }
            for (kind, missing) in [
                (Kind::Index, live.index.lacks(segment.index)),
                (Kind::TimeIndex, live.time.lacks(segment.time)),
                (Kind::TxnIndex, live.txn.lacks(segment.txn)),
            ] {
                if let Some((position, new)) = missing {
                    let path = kind.path(folder, segment.base);
                    write_index(&path, position, new, &mut ops);
                    set.files.push(path);
                }
            }
        }
        if let (Some((bytes, is_there)), Some(image)) = (self.snapshot.take(), self.image.snapshot)
        {
            let path = Kind::Snapshot.path(folder, image.offset);
            if is_there {
                // The file is from a failed attempt and may be longer. No checkpoint references it.
                ops.push(FileOp::Remove { path: path.clone() });
            }
            ops.push(write(path.clone(), 0, bytes));
            set.files.push(path);
        }
        if let Some(text) = self.leader_epochs.take() {
            replace(files::in_folder(folder, files::LEADER_EPOCHS), text, &mut ops, set);
        }
        if self.image.log_start != log.durable.log_start {
            let text = Bytes::from(files::one_offset(self.image.log_start));
            replace(files::in_folder(folder, files::LOG_START), text, &mut ops, set);
        }
        set.folders.push(FilePath::from(folder));
        ops
    }

    /// Records that the log's files are durable up to the captured state.
    pub(crate) fn made_durable(&self, log: &mut Log) {
        log.folder.state = Folder::Present { durable: true };
        log.durable.snapshot = self.image.snapshot;
        log.durable.leader_epochs.clone_from(&self.image.leader_epochs);
        log.durable.log_start = self.image.log_start;
        log.durable.end = self.image.log_end;
        log.durable.base = self.image.segments.last().map(|segment| segment.base);
        for segment in &self.image.segments {
            let Some(place) = log.index_of(segment.base) else { continue };
            let live = &mut log.segments[place];
            live.durable = live.durable.max(segment.size);
            live.index.made_durable(segment.index);
            live.time.made_durable(segment.time);
            live.txn.made_durable(segment.txn);
        }
    }
}

/// Returns the base offset of the segment that an operation targets, if any.
pub(crate) fn segment_of(op: &FileOp) -> Option<Offset> {
    let (FileOp::Write { path, .. } | FileOp::Remove { path }) = op else { return None };
    let (_, name) = path.as_str().rsplit_once('/')?;
    Kind::parse(name).filter(|(kind, _)| *kind != Kind::Snapshot).map(|(_, base)| base)
}

fn write_index(path: &FilePath, position: u64, new: Bytes, ops: &mut Vec<FileOp>) {
    if position == 0 {
        // A file left by an earlier run may be longer.
        ops.push(FileOp::Remove { path: path.clone() });
    }
    ops.push(write(path.clone(), position, new));
}

/// Replaces a file by rename and adds it to the files to sync.
fn replace(path: FilePath, text: Bytes, ops: &mut Vec<FileOp>, set: &mut SyncSet) {
    ops.extend(replace_ops(path.clone(), text, false, Lane::Data));
    set.files.push(path);
}

fn write(path: FilePath, position: u64, bytes: Bytes) -> FileOp {
    let data = alloc::vec![bytes];
    FileOp::Write { path, position, data, sync: false, lane: Lane::Data }
}
