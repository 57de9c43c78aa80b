//! Files that are no more, out of the way.
//!
//! No file goes before the turn is durable that explains it: the last checkpoint may still speak of
//! the file. With `durability=os` a sync goes before removals, one for all that wait by then.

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

/// What is to be removed, in order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Removals {
    pub(crate) queue: VecDeque<Removal>,
    /// Folders among them, and how often.
    pub(crate) folders: BTreeMap<String, u32>,
    /// The first one, or a sync before it, is under way.
    busy: bool,
    /// How many of the first ones have durable turns (`durability=os`).
    pub(crate) explained: usize,
}

/// Something to be removed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Removal {
    /// For a folder: the deleted log's topic id, and the folder.
    pub(crate) folder: Option<(TopicId, String)>,
    op: FileOp,
}

impl Removal {
    /// A deleted log's folder.
    pub(crate) fn folder(topic_id: TopicId, folder: String) -> Self {
        let op = FileOp::RemoveFolder { folder: FilePath::from(folder.as_str()) };
        Self { folder: Some((topic_id, folder)), op }
    }

    /// A segment's files.
    pub(crate) fn segment(folder: &str, base: Offset) -> impl Iterator<Item = Self> {
        SEGMENT_KINDS.into_iter().map(move |kind| Self {
            folder: None,
            op: FileOp::Remove { path: kind.path(folder, base) },
        })
    }
}

impl Store {
    /// Puts a deleted log's folder in line to be removed.
    pub(crate) fn remove_folder(&mut self, removal: Removal) {
        if let Some((_, folder)) = &removal.folder {
            let count = self.removals.folders.entry(folder.clone()).or_default();
            *count = count.saturating_add(1);
        }
        self.removals.queue.push_back(removal);
    }

    /// Emits the next removal, or the sync that has to go before it.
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

    /// The sync before this many removals has ended.
    pub(crate) fn removal_sync_done(&mut self, removals: usize, result: &FileResult) {
        self.removals.busy = false;
        match *result {
            Ok(_) => self.removals.explained = removals,
            Err(error) => self.fault(format!("a sync before a removal failed: {error}")),
        }
    }

    /// A removal has ended.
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

    /// A log of that name that waited for it may have its folder now.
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
