//! Sync operations. A sync covers the state of its files and directories at the time it was
//! submitted.

use verdict_core::io::{FileError, FileOp, FilePath};

use super::SimDisk;
use super::file::Unsynced;
use super::names::{Inode, NameChange};
use crate::choices::{Choices, Label, Source};

/// Returns whether an operation is a pure sync.
pub(super) const fn is_sync(op: &FileOp) -> bool {
    matches!(op, FileOp::Sync { .. } | FileOp::SyncFolder { .. } | FileOp::SyncAll { .. })
}

/// The state that a sync covers, captured when it is submitted.
#[derive(Clone, Debug, Default)]
pub(super) struct AsOf {
    /// The sequence number of the first directory change that is not covered.
    pub(super) names: u64,
    files: Vec<(Inode, Unsynced)>,
}

impl SimDisk {
    /// Captures the state that an operation would cover if it were submitted now.
    pub(super) fn as_of(&self, op: &FileOp) -> AsOf {
        let paths = match op {
            FileOp::Sync { path } => std::slice::from_ref(path),
            FileOp::SyncAll { files, .. } => files,
            _ => &[],
        };
        let files = paths.iter().filter_map(|path| {
            let inode = *self.cached.files.get(path)?;
            Some((inode, self.inodes.get(&inode.0)?.unsynced()))
        });
        AsOf { names: self.next_change, files: files.collect() }
    }

    /// Performs a sync.
    pub(super) fn sync(&mut self, op: &FileOp, as_of: AsOf) -> Result<(), FileError> {
        let folders: &[FilePath] = match op {
            FileOp::Sync { path } => {
                self.contents(path)?;
                &[]
            }
            FileOp::SyncFolder { folder } => std::slice::from_ref(folder),
            FileOp::SyncAll { folders, .. } => folders,
            _ => &[],
        };
        for folder in folders {
            self.sync_folder(folder, as_of.names);
        }
        self.sync_files(as_of);
        Ok(())
    }

    fn sync_files(&mut self, as_of: AsOf) {
        for (inode, then) in as_of.files {
            if let Some(contents) = self.inodes.get_mut(&inode.0) {
                contents.sync_as_of(&then);
            }
        }
    }

    /// Simulates a failed sync. Some files may have been synced. The others lose their data,
    /// although their pages are marked clean.
    pub(super) fn fail_sync(&mut self, as_of: &AsOf, choices: &mut Source) {
        self.sync_failed = true;
        let alone = as_of.files.len() == 1;
        for (inode, then) in &as_of.files {
            let Some(contents) = self.inodes.get_mut(&inode.0) else { continue };
            if !alone && choices.below(Label::PartialSync, 2) == 1 {
                contents.sync_as_of(then);
            } else {
                contents.fail_sync();
            }
        }
    }

    /// Makes the changes in a directory durable, up to but excluding sequence number `until`.
    fn sync_folder(&mut self, folder: &FilePath, until: u64) {
        let changes = self.changes.iter().filter(|(at, _)| *at < until);
        // If the directory was recreated, the entries belong to the new one. A pending removal of
        // the old one must become durable first, or it would delete them later.
        let made_anew = changes.clone().any(|(_, change)| change.removes(folder));
        let durable = &mut self.durable;
        let mut unnamed = false;
        let mut gone: Vec<(u64, FilePath)> = Vec::new();
        self.changes.retain(|(at, change)| {
            let synced =
                *at < until && (change.is_in(folder) || (made_anew && change.is_of(folder)));
            if synced {
                durable.apply(change);
                unnamed |= change.unnames();
                if let NameChange::RemoveFolder { folder } = change {
                    gone.push((*at, folder.clone()));
                }
            }
            !synced
        });
        // The entries of a removed directory are removed with it and do not appear in a recreated
        // one.
        let is_gone = |at: u64, change: &NameChange| {
            gone.iter().any(|(removed, folder)| at < *removed && change.is_in(folder))
        };
        self.changes.retain(|(at, change)| !is_gone(*at, change));
        if unnamed {
            self.forget_unnamed();
        }
    }
}
