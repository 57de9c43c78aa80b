//! Removes the files of deleted logs and segments.
//!
//! A file is not removed until the turn that deletes it is durable, because the last checkpoint may
//! still reference it. With `durability=os`, one sync precedes all the removals queued at that
//! time.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::format;
use alloc::string::String;

use super::{Purpose, Store};
use crate::io::{FileOp, FilePath, FileResult};
use crate::mark;
use crate::store::config::Durability;
use crate::store::files::SEGMENT_KINDS;
use crate::store::log::sync_set::SyncSet;
use crate::time::Timestamp;
use crate::types::{Offset, TopicId};

/// The queue of removals.
#[derive(Clone, Debug, Default)]
pub(crate) struct Removals {
    pub(crate) queue: VecDeque<Removal>,
    /// The directories in the queue, with the number of times that each occurs.
    pub(crate) folders: BTreeMap<String, u32>,
    /// The first removal, or the sync before it, is in flight.
    busy: bool,
    /// Number of leading removals whose turns are durable (`durability=os`).
    pub(crate) explained: usize,
}

/// A file or directory to remove.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Removal {
    /// For a directory: the deleted log's topic id and the directory name.
    pub(crate) folder: Option<(TopicId, String)>,
    op: FileOp,
}

impl Removal {
    /// Creates the removal of a deleted log's directory.
    pub(crate) fn folder(topic_id: TopicId, folder: String) -> Self {
        let op = FileOp::RemoveFolder { folder: FilePath::from(folder.as_str()) };
        Self { folder: Some((topic_id, folder)), op }
    }

    /// Creates the removals of a segment's files.
    pub(crate) fn segment(folder: &str, base: Offset) -> impl Iterator<Item = Self> {
        SEGMENT_KINDS.into_iter().map(move |kind| Self {
            folder: None,
            op: FileOp::Remove { path: kind.path(folder, base) },
        })
    }
}

impl Store {
    /// Queues the removal of a deleted log's directory.
    pub(crate) fn remove_folder(&mut self, removal: Removal) {
        if let Some((_, folder)) = &removal.folder {
            let count = self.removals.folders.entry(folder.clone()).or_default();
            *count = count.saturating_add(1);
        }
        self.removals.queue.push_back(removal);
    }

    /// Emits the next removal, or the sync that must precede it.
    pub(super) fn remove_next(&mut self) {
        let Some(removal) = self.removals.queue.front().filter(|_| !self.removals.busy) else {
            return;
        };
        let op = removal.op.clone();
        self.removals.busy = true;
        if self.config.durability == Durability::Os
            && self.is_running()
            && self.removals.explained == 0
        {
            mark!(RemovalsWaitForSync);
            let folders = alloc::vec![FilePath::from("")];
            let mut set = SyncSet { folders, ..SyncSet::default() };
            set.files.extend(self.replaced_segments());
            set.add_turns(self.logs.by_id.values());
            self.emit(Purpose::RemovalSync(self.removals.queue.len()), set.into_op());
        } else {
            self.emit(Purpose::Removal, op);
        }
    }

    /// Handles the result of the sync that precedes `removals` removals.
    pub(crate) fn removal_sync_done(&mut self, removals: usize, result: &FileResult) {
        self.removals.busy = false;
        match *result {
            Ok(_) => self.removals.explained = removals,
            Err(error) => self.fault(format!("sync failed before removing files: {error}")),
        }
    }

    /// Handles the result of a removal.
    pub(crate) fn removal_done(&mut self, now: Timestamp, result: &FileResult) {
        self.removals.busy = false;
        match *result {
            Ok(_) => {
                self.removals.explained = self.removals.explained.saturating_sub(1);
                let removal = self.removals.queue.pop_front();
                if let Some((_, folder)) = removal.and_then(|removal| removal.folder) {
                    self.folder_removed(&folder);
                }
            }
            Err(error) => self.retry_later(now, error),
        }
    }

    /// Queues any log that was waiting for this directory name to become free.
    fn folder_removed(&mut self, folder: &str) {
        if let Some(count) = self.removals.folders.get_mut(folder) {
            *count -= 1;
            if *count > 0 {
                return;
            }
        }
        self.removals.folders.remove(folder);
        if let Some(&id) = self.logs.folders.get(folder) {
            self.write_now(id);
        }
    }
}
