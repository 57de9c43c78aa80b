//! Removes the files of deleted logs and segments.
//!
//! A file is not removed until the turn that deletes it is durable, because the last checkpoint may
//! still reference it. With `durability=os`, one sync precedes all the removals queued at that
//! time.

use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use verdict_collections::ChunkMap;

use super::{FileOpPurpose, Store};
use crate::io::{FileOp, FilePath, FileResult};
use crate::mark;
use crate::store::config::Durability;
use crate::store::files::{self, SEGMENT_KINDS};
use crate::store::log::Log;
use crate::store::log::sync_set::SyncSet;
use crate::time::Timestamp;
use crate::types::{Offset, PartitionId, TopicId};

/// The queue of removals.
#[derive(Clone, Debug, Default)]
pub(crate) struct RemovalQueue {
    pub(crate) queue: VecDeque<FileRemoval>,
    /// The directories in the queue, with the number of times that each occurs.
    pub(crate) dirs: ChunkMap<String, u32>,
    /// The base offsets of the copies of metadata segments that recovery found.
    pub(crate) metadata_copies: Vec<Offset>,
    /// The first removal, or the sync before it, is in flight.
    busy: bool,
    /// The first removal has failed and waits for the retry timer.
    pub(crate) has_failed: bool,
    /// Number of leading removals whose turns are durable (`durability=os`).
    pub(crate) durable_count: usize,
}

/// A file or directory to remove.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct FileRemoval {
    /// For a directory: the deleted log's topic id and the directory name.
    pub(crate) dir: Option<(TopicId, String)>,
    op: FileOp,
}

impl FileRemoval {
    /// Creates the removal of a deleted log's directory.
    pub(crate) fn dir(topic_id: TopicId, dir: String) -> Self {
        let op = FileOp::RemoveFolder { folder: FilePath::from(dir.as_str()) };
        Self { dir: Some((topic_id, dir)), op }
    }

    /// Creates the removals of a segment's files.
    pub(crate) fn segment(log: &Log, base: Offset) -> impl Iterator<Item = Self> {
        let copy = (log.id == PartitionId::METADATA).then(|| files::metadata_copy(base));
        SEGMENT_KINDS
            .into_iter()
            .map(move |kind| kind.path(&log.dir.name, base))
            .chain(copy)
            .map(Self::file)
    }

    pub(crate) const fn file(path: FilePath) -> Self {
        Self { dir: None, op: FileOp::Remove { path } }
    }
}

impl Store {
    /// Queues the removal of a deleted log's directory.
    pub(crate) fn queue_dir_removal(&mut self, removal: FileRemoval) {
        if let Some((_, dir)) = &removal.dir {
            let count = self.removals.dirs.entry(dir.clone()).or_default();
            *count = count.saturating_add(1);
        }
        self.removals.queue.push_back(removal);
    }

    /// Removes the copies of metadata segments that no longer exist. A crash can leave them behind,
    /// and recovery can choose other segment boundaries.
    pub(crate) fn remove_obsolete_metadata_copies(&mut self) {
        let Some(log) = self.logs.by_id.get(&PartitionId::METADATA).filter(|log| !log.offline)
        else {
            return;
        };
        let deleted = self.removals.metadata_copies.extract_if(.., |base| *base < log.log_start);
        let obsolete = deleted.filter(|base| log.index_of(*base).is_none());
        self.removals.queue.extend(obsolete.map(files::metadata_copy).map(FileRemoval::file));
    }

    /// Emits the next removal, or the sync that must precede it.
    pub(super) fn remove_next(&mut self) {
        let is_ready = !self.removals.busy && !self.removals.has_failed;
        let Some(removal) = self.removals.queue.front().filter(|_| is_ready) else { return };
        let op = removal.op.clone();
        self.removals.busy = true;
        if self.config.durability == Durability::Os
            && self.is_running()
            && self.removals.durable_count == 0
        {
            mark!(RemovalsWaitForSync);
            let dirs = alloc::vec![FilePath::from("")];
            let mut set = SyncSet { dirs, ..SyncSet::default() };
            set.files.extend(self.replaced_segments());
            set.add_turns(self.logs.by_id.values());
            self.emit(FileOpPurpose::RemovalSync(self.removals.queue.len()), set.into_op());
        } else {
            self.emit(FileOpPurpose::Removal, op);
        }
    }

    /// Handles the result of the sync that precedes `removals` removals.
    pub(crate) fn removal_sync_done(&mut self, removals: usize, result: &FileResult) {
        self.removals.busy = false;
        match *result {
            Ok(_) => self.removals.durable_count = removals,
            Err(error) => self.fail_fatally(format!("sync failed before removing files: {error}")),
        }
    }

    /// Handles the result of a removal.
    pub(crate) fn removal_done(&mut self, now: Timestamp, result: &FileResult) {
        self.removals.busy = false;
        match *result {
            Ok(_) => {
                self.removals.durable_count = self.removals.durable_count.saturating_sub(1);
                let removal = self.removals.queue.pop_front();
                if let Some((_, dir)) = removal.and_then(|removal| removal.dir) {
                    self.on_dir_removed(&dir);
                }
            }
            Err(error) => {
                self.removals.has_failed = true;
                self.retry_later(now, error);
            }
        }
    }

    /// Queues any log that was waiting for this directory name to become free.
    fn on_dir_removed(&mut self, dir: &str) {
        if let Some(count) = self.removals.dirs.get_mut(dir) {
            *count -= 1;
            if *count > 0 {
                return;
            }
        }
        self.removals.dirs.remove(dir);
        if let Some(&id) = self.logs.by_dir.get(dir) {
            self.write_now(id);
        }
    }
}
