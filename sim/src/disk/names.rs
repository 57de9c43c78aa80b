//! The directory entries of a simulated disk. An entry is durable only after its directory is
//! synced.

use std::collections::{BTreeMap, BTreeSet};

use verdict_core::io::FilePath;

use crate::choices::{Choices, Label};

/// The identifier of a file's contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Inode(pub(super) u32);

/// All files and directories at one point in time.
#[derive(Clone, Debug, Default)]
pub(super) struct Names {
    pub(super) files: BTreeMap<FilePath, Inode>,
    pub(super) folders: BTreeSet<FilePath>,
}

/// A change to a directory entry that is not durable yet.
#[derive(Clone, Debug)]
pub(super) enum NameChange {
    Create { path: FilePath, inode: Inode },
    Rename { source: FilePath, target: FilePath },
    Remove { path: FilePath },
    CreateFolder { folder: FilePath },
    RemoveFolder { folder: FilePath },
}

impl NameChange {
    /// Returns whether the change may unlink an inode.
    pub(super) const fn unnames(&self) -> bool {
        matches!(self, Self::Rename { .. } | Self::Remove { .. } | Self::RemoveFolder { .. })
    }

    /// Returns whether the change affects an entry in this directory.
    pub(super) fn is_in(&self, folder: &FilePath) -> bool {
        self.paths().into_iter().flatten().any(|path| path.is_in(folder.as_str()))
    }

    /// Returns whether the change removes this directory.
    pub(super) fn removes(&self, folder: &FilePath) -> bool {
        matches!(self, Self::RemoveFolder { folder: gone } if gone == folder)
    }

    /// Returns whether the change creates or removes this directory.
    pub(super) fn is_of(&self, folder: &FilePath) -> bool {
        self.removes(folder)
            || matches!(self, Self::CreateFolder { folder: made } if made == folder)
    }

    fn paths(&self) -> [Option<&FilePath>; 2] {
        match self {
            Self::Create { path, .. } | Self::Remove { path } => [Some(path), None],
            Self::Rename { source, target } => [Some(source), Some(target)],
            Self::CreateFolder { folder } | Self::RemoveFolder { folder } => [Some(folder), None],
        }
    }
}

impl Names {
    pub(super) fn apply(&mut self, change: &NameChange) {
        match change {
            NameChange::Create { path, inode } => {
                self.files.insert(path.clone(), *inode);
            }
            NameChange::Rename { source, target } => {
                if let Some(inode) = self.files.remove(source) {
                    self.files.insert(target.clone(), inode);
                } else if self.folders.remove(source) {
                    self.folders.insert(target.clone());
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
            NameChange::Remove { path } => {
                self.files.remove(path);
            }
            NameChange::CreateFolder { folder } => {
                self.folders.insert(folder.clone());
            }
            NameChange::RemoveFolder { folder } => {
                self.folders.remove(folder);
                self.files.retain(|path, _| !path.is_in(folder.as_str()));
            }
        }
    }

    pub(super) fn has_folder(&self, folder: &str) -> bool {
        folder.is_empty() || self.folders.contains(folder)
    }

    /// Applies a crash to the unsynced changes. Each is kept or dropped, and a change that depends
    /// on a dropped one is also dropped.
    pub(super) fn crash(&mut self, changes: &[NameChange], choices: &mut impl Choices) {
        let mut dropped: BTreeSet<&FilePath> = BTreeSet::new();
        for change in changes {
            let builds_on_dropped = change.paths().iter().flatten().any(|path| {
                dropped.contains(path) || dropped.iter().any(|gone| path.is_in(gone.as_str()))
            });
            if builds_on_dropped || choices.below(Label::CrashName, 2) == 0 {
                dropped.extend(change.paths().into_iter().flatten());
            } else {
                self.apply(change);
            }
        }
    }
}
