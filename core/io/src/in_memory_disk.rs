//! In-memory files that distinguish written state from durable state, so that a test can simulate a
//! power loss.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use alloc::{format, vec};
use core::ops::Bound;

use bytes::Bytes;

use crate::in_memory_files::resize;
use crate::{FileError, FileOp, FileOutcome, FileResult};

/// The granularity of torn writes in bytes.
const SECTOR: usize = 512;

/// An in-memory disk. The contents of a file are durable once the file is synced, and its name once
/// its directory is synced.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct InMemoryDisk {
    files: BTreeMap<String, File>,
    /// The files that were removed, renamed or replaced since their directory was synced, by their
    /// durable path. A power loss can restore them.
    unlinked: BTreeMap<String, File>,
    dirs: BTreeSet<String>,
    durable_dirs: BTreeSet<String>,
    /// The source and target of each directory rename that is not durable, in order.
    renamed_dirs: Vec<(String, String)>,
}

#[derive(Clone, Debug, Default)]
struct File {
    live: Vec<u8>,
    durable: Vec<u8>,
    /// The changes that turn `durable` into `live`, in order.
    unsynced: Vec<Change>,
    entry: DirEntry,
}

/// The state of a file's entry in its directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum DirEntry {
    #[default]
    Unsynced,
    Durable,
    /// The entry is durable until the parent of its removed directory is synced.
    InRemovedDir,
}

#[derive(Clone, Debug)]
enum Change {
    Write { position: usize, data: Vec<u8> },
    Resize(usize),
}

impl Change {
    /// Applies the change. `keep` decides on each sector of a write.
    fn apply(&self, bytes: &mut Vec<u8>, keep: &mut dyn FnMut() -> bool) {
        match self {
            Self::Resize(_) if !keep() => {}
            // A zeroed allocation is cheaper than filling the vector.
            Self::Resize(length) if bytes.is_empty() => *bytes = vec![0; *length],
            Self::Resize(length) => resize(bytes, *length),
            Self::Write { position, data } => {
                let mut start = *position;
                for sector in data.chunks(SECTOR) {
                    let end = start + sector.len();
                    if keep() {
                        resize(bytes, bytes.len().max(end));
                        bytes[start..end].copy_from_slice(sector);
                    }
                    start = end;
                }
            }
        }
    }
}

impl File {
    fn change(&mut self, change: Change) {
        change.apply(&mut self.live, &mut || true);
        self.unsynced.push(change);
    }

    fn sync(&mut self) {
        for change in self.unsynced.drain(..) {
            change.apply(&mut self.durable, &mut || true);
        }
    }
}

impl InMemoryDisk {
    /// Performs one operation.
    ///
    /// # Errors
    ///
    /// Returns [`FileError::NotFound`] if the operation needs a missing file or directory.
    pub fn perform(&mut self, op: &FileOp) -> FileResult {
        match op {
            FileOp::List { folder: dir } => return Ok(FileOutcome::Names(self.list(dir.as_str()))),
            FileOp::Length { path } => {
                let length = self.files.get(path.as_str()).map(|file| file.live.len() as u64);
                return Ok(FileOutcome::Length(length));
            }
            FileOp::Read { path, position, length } => {
                let live = &self.open(path.as_str())?.live;
                let start = to_index(*position)?.min(live.len());
                let end = start.saturating_add(*length as usize).min(live.len());
                return Ok(FileOutcome::Bytes(Bytes::copy_from_slice(&live[start..end])));
            }
            FileOp::Write { path, position, data, sync, .. } => {
                let file = self.open_or_create(path.as_str())?;
                file.change(Change::Write { position: to_index(*position)?, data: data.concat() });
                if *sync {
                    file.sync();
                }
            }
            FileOp::Sync { path } => self.open(path.as_str())?.sync(),
            FileOp::SyncFolder { folder: dir } => self.sync_dir(dir.as_str()),
            FileOp::SyncAll { files, folders: dirs } => {
                for path in files {
                    // A missing file is not an error.
                    if let Ok(file) = self.open(path.as_str()) {
                        file.sync();
                    }
                }
                for dir in dirs {
                    self.sync_dir(dir.as_str());
                }
            }
            FileOp::Truncate { path, length } => {
                self.open(path.as_str())?.change(Change::Resize(to_index(*length)?));
            }
            FileOp::Allocate { path, length } => {
                let file = self.open_or_create(path.as_str())?;
                file.change(Change::Resize(to_index(*length)?.max(file.live.len())));
            }
            FileOp::Rename { source, target } => self.rename(source.as_str(), target.as_str())?,
            FileOp::Remove { path } => self.unlink(path.as_str()),
            FileOp::CreateFolder { folder: dir } => {
                self.dirs.insert(dir.as_str().into());
            }
            FileOp::RemoveFolder { folder: dir } => self.remove_dir(dir.as_str()),
        }
        Ok(FileOutcome::Done)
    }

    /// Simulates a power loss that discards every unsynced change of files and directories.
    pub fn lose_unsynced(&mut self) {
        self.crash_files(&mut || false);
        while let Some((source, target)) = self.renamed_dirs.pop() {
            self.move_files(&target, &source);
        }
        self.dirs.clone_from(&self.durable_dirs);
    }

    /// Discards the unsynced directory entries and sectors for which `keep` returns false.
    fn crash_files(&mut self, keep: &mut dyn FnMut() -> bool) {
        let paths: BTreeSet<_> = self.files.keys().chain(self.unlinked.keys()).cloned().collect();
        for path in paths {
            let current = self.files.remove(&path);
            let previous = self.unlinked.remove(&path);
            let is_durable = current.as_ref().is_some_and(|file| file.entry == DirEntry::Durable);
            let survivor = if is_durable || keep() { current } else { previous };
            let Some(mut file) = survivor else { continue };
            if !file.unsynced.is_empty() {
                for change in file.unsynced.drain(..) {
                    change.apply(&mut file.durable, keep);
                }
                file.live.clone_from(&file.durable);
            }
            file.entry = DirEntry::Durable;
            self.files.insert(path, file);
        }
    }

    fn open(&mut self, path: &str) -> Result<&mut File, FileError> {
        self.files.get_mut(path).ok_or(FileError::NotFound)
    }

    fn open_or_create(&mut self, path: &str) -> Result<&mut File, FileError> {
        let dir = parent(path);
        if !dir.is_empty() && !self.dirs.contains(dir) {
            return Err(FileError::NotFound);
        }
        Ok(self.files.entry(path.into()).or_default())
    }

    fn list(&self, dir: &str) -> Vec<String> {
        let mut names = BTreeSet::new();
        let files = self.files.range(below(dir)).map(|(path, _)| path);
        for path in files.chain(self.dirs.range(below(dir))) {
            if !path.is_empty() && parent(path) == dir {
                names.insert(path[dir.len()..].trim_start_matches('/'));
            }
        }
        names.into_iter().map(String::from).collect()
    }

    fn unlink(&mut self, path: &str) {
        let Some(file) = self.files.remove(path) else { return };
        if file.entry == DirEntry::Durable {
            self.unlinked.insert(path.into(), file);
        }
    }

    fn rename(&mut self, source: &str, target: &str) -> Result<(), FileError> {
        if self.dirs.contains(source) {
            self.dirs.remove(source);
            self.dirs.insert(target.into());
            self.move_files(source, target);
            self.renamed_dirs.push((source.into(), target.into()));
        } else {
            // The file is copied, because both names can survive a power loss.
            let file = File { entry: DirEntry::Unsynced, ..self.open(source)?.clone() };
            self.unlink(source);
            self.unlink(target);
            self.files.insert(target.into(), file);
        }
        Ok(())
    }

    fn move_files(&mut self, source: &str, target: &str) {
        for files in [&mut self.files, &mut self.unlinked] {
            let moved: Vec<_> = files.extract_if(.., |path, _| is_below(path, source)).collect();
            for (path, file) in moved {
                files.insert(format!("{target}{}", &path[source.len()..]), file);
            }
        }
    }

    fn remove_dir(&mut self, dir: &str) {
        self.dirs.retain(|path| path != dir && !is_below(path, dir));
        let removed = self.files.extract_if(.., |path, _| is_below(path, dir));
        self.unlinked.extend(removed.filter(|(_, file)| file.entry == DirEntry::Durable));
        for (path, file) in &mut self.unlinked {
            if is_below(path, dir) {
                file.entry = DirEntry::InRemovedDir;
            }
        }
    }

    fn sync_dir(&mut self, dir: &str) {
        for (path, file) in self.files.range_mut(below(dir)) {
            if parent(path) == dir {
                file.entry = DirEntry::Durable;
            }
        }
        self.unlinked.retain(|path, _| parent(path) != dir);
        // The removal of a subdirectory is now durable, even if its name is in use again.
        self.unlinked.retain(|path, file| {
            file.entry != DirEntry::InRemovedDir || parent(parent(path)) != dir
        });
        self.renamed_dirs.retain(|(source, _)| parent(source) != dir);
        self.durable_dirs.extract_if(below(dir), |path| parent(path) == dir).for_each(drop);
        let children = self.dirs.range(below(dir)).filter(|path| parent(path) == dir);
        self.durable_dirs.extend(children.cloned());
    }
}

/// For tests.
#[doc(hidden)]
impl InMemoryDisk {
    /// Simulates a power loss in which `keep` decides on each unsynced sector, and on each creation,
    /// rename and removal of a file. A directory survives if one of its files does.
    pub fn crash(&mut self, mut keep: impl FnMut() -> bool) {
        // A recreated directory is a new inode, so its name leads to the old files or to the new ones.
        let removed = self.unlinked.iter().filter(|(_, file)| file.entry == DirEntry::InRemovedDir);
        let removed: BTreeSet<String> = removed.map(|(path, _)| parent(path).into()).collect();
        for dir in removed.intersection(&self.dirs) {
            let lost = if keep() { &mut self.unlinked } else { &mut self.files };
            lost.retain(|path, _| !is_below(path, dir));
        }
        self.crash_files(&mut keep);
        self.renamed_dirs.clear();
        self.dirs = self.files.keys().map(|path| parent(path).into()).collect();
        self.durable_dirs.clone_from(&self.dirs);
    }

    /// Returns the current contents of a file.
    pub fn file(&self, path: &str) -> Option<&[u8]> {
        self.files.get(path).map(|file| &file.live[..])
    }

    /// Corrupts the durable contents of a file without the store's knowledge.
    pub fn corrupt(&mut self, path: &str, change: impl FnOnce(&mut Vec<u8>)) {
        let file = self.files.get_mut(path).expect("the file exists");
        change(&mut file.live);
        file.durable = file.live.clone();
        file.unsynced.clear();
    }

    /// Returns the paths of all files.
    pub fn paths(&self) -> impl Iterator<Item = &String> {
        self.files.keys()
    }
}

fn to_index(position: u64) -> Result<usize, FileError> {
    usize::try_from(position).map_err(|_| FileError::NoSpace)
}

fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(dir, _)| dir)
}

/// Returns the range of all paths below a directory. `0` is the character after `/`.
fn below(dir: &str) -> (Bound<String>, Bound<String>) {
    if dir.is_empty() {
        return (Bound::Unbounded, Bound::Unbounded);
    }
    (Bound::Included(format!("{dir}/")), Bound::Excluded(format!("{dir}0")))
}

fn is_below(path: &str, dir: &str) -> bool {
    path.strip_prefix(dir).is_some_and(|rest| rest.starts_with('/'))
}
