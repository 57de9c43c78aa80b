//! Sync operations. A sync covers the state of its files and directories at the time it was
//! submitted.

use verdict_core::io::{FileError, FileOp, FilePath};

use super::SimDisk;
use super::dir_entries::{DirEntryChange, Inode};
use super::file::UnsyncedData;
use crate::faults::choices::{ChoiceSource, Choices, Label};

/// Returns whether an operation is a pure sync.
pub(super) const fn is_sync(op: &FileOp) -> bool {
    matches!(op, FileOp::Sync { .. } | FileOp::SyncFolder { .. } | FileOp::SyncAll { .. })
}

/// The state that a sync covers, captured when it is submitted.
#[derive(Clone, Debug, Default)]
pub(super) struct SyncSnapshot {
    /// The sequence number of the first directory change that is not covered.
    pub(super) names: u64,
    files: Vec<(Inode, UnsyncedData)>,
}

impl SimDisk {
    /// Captures the state that an operation would cover if it were submitted now.
    pub(super) fn sync_snapshot(&self, op: &FileOp) -> SyncSnapshot {
        let paths = match op {
            FileOp::Sync { path } => std::slice::from_ref(path),
            FileOp::SyncAll { files, .. } => files,
            _ => &[],
        };
        let files = paths.iter().filter_map(|path| {
            let inode = *self.cached.files.get(path)?;
            Some((inode, self.inodes.get(&inode.0)?.unsynced()))
        });
        SyncSnapshot { names: self.next_change, files: files.collect() }
    }

    /// Performs a sync.
    pub(super) fn sync(&mut self, op: &FileOp, snapshot: SyncSnapshot) -> Result<(), FileError> {
        let dirs: &[FilePath] = match op {
            FileOp::Sync { path } => {
                self.contents(path)?;
                &[]
            }
            FileOp::SyncFolder { folder: dir } => std::slice::from_ref(dir),
            FileOp::SyncAll { folders: dirs, .. } => dirs,
            _ => &[],
        };
        for dir in dirs {
            self.sync_dir(dir, snapshot.names);
        }
        self.sync_files(snapshot);
        Ok(())
    }

    fn sync_files(&mut self, snapshot: SyncSnapshot) {
        for (inode, unsynced) in snapshot.files {
            if let Some(contents) = self.inodes.get_mut(&inode.0) {
                contents.sync_as_of(&unsynced);
            }
        }
    }

    /// Simulates a failed sync. Some files may have been synced. The others lose their data,
    /// although their pages are marked clean.
    pub(super) fn fail_sync(&mut self, snapshot: &SyncSnapshot, choices: &mut ChoiceSource) {
        self.sync_failed = true;
        let is_single_file = snapshot.files.len() == 1;
        for (inode, unsynced) in &snapshot.files {
            let Some(contents) = self.inodes.get_mut(&inode.0) else { continue };
            if !is_single_file && choices.below(Label::PartialSync, 2) == 1 {
                contents.sync_as_of(unsynced);
            } else {
                contents.fail_sync();
            }
        }
    }

    /// Makes the changes in a directory durable, up to but excluding sequence number `until`.
    fn sync_dir(&mut self, dir: &FilePath, until: u64) {
        let changes = self.changes.iter().filter(|(at, _)| *at < until);
        // If the directory was recreated, the entries belong to the new one. A pending removal of
        // the old one must become durable first, or it would delete them later.
        let recreated = changes.clone().any(|(_, change)| change.removes(dir));
        let durable = &mut self.durable;
        let mut unlinked = false;
        let mut gone: Vec<(u64, FilePath)> = Vec::new();
        self.changes.retain(|(at, change)| {
            let synced =
                *at < until && (change.is_in(dir) || (recreated && change.creates_or_removes(dir)));
            if synced {
                durable.apply(change);
                unlinked |= change.may_unlink();
                if let DirEntryChange::RemoveDir { folder: dir } = change {
                    gone.push((*at, dir.clone()));
                }
            }
            !synced
        });
        // The entries of a removed directory are removed with it and do not appear in a recreated
        // one.
        let is_gone = |at: u64, change: &DirEntryChange| {
            gone.iter().any(|(removed, dir)| at < *removed && change.is_in(dir))
        };
        self.changes.retain(|(at, change)| !is_gone(*at, change));
        if unlinked {
            self.drop_unlinked_inodes();
        }
    }
}
