//! The directory entries of a simulated disk. An entry is durable only after its directory is
//! synced.

use verdict_collections::{ChunkMap, ChunkSet};
use verdict_core::io::FilePath;

use crate::faults::choices::{Choices, Label};

/// The identifier of a file's contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Inode(pub(super) u32);

/// All files and directories at one point in time.
#[derive(Clone, Debug, Default)]
pub(super) struct DirEntries {
    pub(super) files: ChunkMap<FilePath, Inode>,
    pub(super) dirs: ChunkSet<FilePath>,
}

/// A change to a directory entry that is not durable yet.
#[derive(Clone, Debug)]
pub(super) enum DirEntryChange {
    Create { path: FilePath, inode: Inode },
    Rename { source: FilePath, target: FilePath },
    Remove { path: FilePath },
    CreateDir { folder: FilePath },
    RemoveDir { folder: FilePath },
}

impl DirEntryChange {
    /// Returns whether the change may unlink an inode.
    pub(super) const fn may_unlink(&self) -> bool {
        matches!(self, Self::Rename { .. } | Self::Remove { .. } | Self::RemoveDir { .. })
    }

    /// Returns whether the change affects an entry in this directory.
    pub(super) fn is_in(&self, dir: &FilePath) -> bool {
        self.paths().into_iter().flatten().any(|path| path.is_in(dir.as_str()))
    }

    /// Returns whether the change removes this directory.
    pub(super) fn removes(&self, dir: &FilePath) -> bool {
        matches!(self, Self::RemoveDir { folder: gone } if gone == dir)
    }

    /// Returns whether the change creates or removes this directory.
    pub(super) fn creates_or_removes(&self, dir: &FilePath) -> bool {
        self.removes(dir) || matches!(self, Self::CreateDir { folder: made } if made == dir)
    }

    fn paths(&self) -> [Option<&FilePath>; 2] {
        match self {
            Self::Create { path, .. } | Self::Remove { path } => [Some(path), None],
            Self::Rename { source, target } => [Some(source), Some(target)],
            Self::CreateDir { folder: dir } | Self::RemoveDir { folder: dir } => [Some(dir), None],
        }
    }
}

impl DirEntries {
    pub(super) fn apply(&mut self, change: &DirEntryChange) {
        match change {
            DirEntryChange::Create { path, inode } => {
                self.files.insert(path.clone(), *inode);
            }
            DirEntryChange::Rename { source, target } => {
                if let Some(inode) = self.files.remove(source) {
                    self.files.insert(target.clone(), inode);
                } else if self.dirs.remove(source) {
                    self.dirs.insert(target.clone());
                    let within = |path: &FilePath| path.is_in(source.as_str());
                    let paths: Vec<_> = self.files.keys().filter(|p| within(p)).cloned().collect();
                    for path in paths {
                        if let Some(inode) = self.files.remove(&path) {
                            let moved = format!("{target}/{}", path.name());
                            self.files.insert(FilePath::from(moved), inode);
                        }
                    }
                }
            }
            DirEntryChange::Remove { path } => {
                self.files.remove(path);
            }
            DirEntryChange::CreateDir { folder: dir } => {
                self.dirs.insert(dir.clone());
            }
            DirEntryChange::RemoveDir { folder: dir } => {
                self.dirs.remove(dir);
                self.files.retain(|path, _| !path.is_in(dir.as_str()));
            }
        }
    }

    pub(super) fn has_dir(&self, dir: &str) -> bool {
        dir.is_empty() || self.dirs.contains(dir)
    }

    /// Applies a crash to the unsynced changes. Each is kept or dropped, and a change that depends
    /// on a dropped one is also dropped.
    pub(super) fn crash(&mut self, changes: &[DirEntryChange], choices: &mut impl Choices) {
        let mut dropped: ChunkSet<&FilePath> = ChunkSet::new();
        for change in changes {
            let builds_on_dropped = change.paths().iter().flatten().any(|path| {
                dropped.contains(path) || dropped.iter().any(|removed| path.is_in(removed.as_str()))
            });
            if builds_on_dropped || choices.below(Label::CrashName, 2) == 0 {
                dropped.extend(change.paths().into_iter().flatten());
            } else {
                self.apply(change);
            }
        }
    }
}
