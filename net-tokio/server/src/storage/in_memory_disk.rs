//! An in-memory disk that survives broker restarts and can simulate power loss.
//!
//! It distinguishes written state from durable state, both for file contents (until `Sync`) and for
//! directory entries (until `SyncFolder`). Each [`MemoryDisk::boot`] starts a new incarnation.
//! Operations of an earlier incarnation fail without effect, so the destructors of a killed broker
//! cannot write to the disk.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use verdict_core::io::{FileError, FileOp, FileOutcome, FileResult};

use super::FileSystem;

/// Identifies a file's contents independently of its path.
type Inode = u64;

/// The effect of a crash on data that was not synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PowerLoss {
    /// All unsynced data is lost, which is the worst case for a power loss.
    LosesUnsynced,
    /// All unsynced data is kept, as when only the process is killed.
    KeepsUnsynced,
}

/// An in-memory disk. Clones share the same state.
#[derive(Clone, Debug, Default)]
pub struct MemoryDisk {
    state: Arc<Mutex<MemoryDiskState>>,
}

#[derive(Debug, Default)]
struct MemoryDiskState {
    incarnation: u64,
    next_inode: Inode,
    contents: BTreeMap<Inode, FileContents>,
    live: DirEntries,
    durable: DirEntries,
}

/// The directory entries of a disk.
#[derive(Clone, Debug, Default)]
struct DirEntries {
    files: BTreeMap<String, Inode>,
    dirs: BTreeSet<String>,
}

impl DirEntries {
    fn rename(&mut self, source: &str, target: &str) -> Result<(), FileError> {
        if self.dirs.remove(source) {
            self.dirs.insert(target.to_owned());
            let files = std::mem::take(&mut self.files).into_iter();
            let moved = files.map(|(path, inode)| match path.strip_prefix(source) {
                Some(rest) if rest.starts_with('/') => (format!("{target}{rest}"), inode),
                _ => (path, inode),
            });
            self.files = moved.collect();
        } else {
            let inode = self.files.remove(source).ok_or(FileError::NotFound)?;
            self.files.insert(target.to_owned(), inode);
        }
        Ok(())
    }
}

#[derive(Debug, Default)]
struct FileContents {
    live: Vec<u8>,
    durable: Vec<u8>,
    /// The unsynced changes that turn `durable` into `live`.
    pending: Vec<FileChange>,
}

#[derive(Debug)]
enum FileChange {
    Write { position: usize, data: Bytes },
    Resize { length: usize },
}

impl FileChange {
    fn apply(&self, bytes: &mut Vec<u8>) {
        match self {
            Self::Write { position, data } => {
                let end = position + data.len();
                if bytes.len() < end {
                    bytes.resize(end, 0);
                }
                bytes[*position..end].copy_from_slice(data);
            }
            // A fresh zeroed allocation is cheaper than filling the vector.
            Self::Resize { length } if bytes.is_empty() => *bytes = vec![0; *length],
            Self::Resize { length } => bytes.resize(*length, 0),
        }
    }
}

impl FileContents {
    fn change(&mut self, change: FileChange) {
        change.apply(&mut self.live);
        self.pending.push(change);
    }

    fn sync(&mut self) {
        for change in self.pending.drain(..) {
            change.apply(&mut self.durable);
        }
    }
}

impl MemoryDisk {
    /// Creates an empty disk.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    fn state(&self) -> MutexGuard<'_, MemoryDiskState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts a new incarnation. Only the returned handle can use the disk from now on.
    /// `latency_us` is called once per operation and returns the delay before it starts, in
    /// microseconds.
    #[must_use]
    pub fn boot(&self, latency_us: fn() -> u64) -> MemoryFiles {
        let mut state = self.state();
        state.incarnation += 1;
        MemoryFiles { disk: self.clone(), incarnation: state.incarnation, latency_us }
    }

    /// Ends the current incarnation. With [`PowerLoss::LosesUnsynced`], also discards everything
    /// that is not durable.
    pub fn crash(&self, loss: PowerLoss) {
        let mut state = self.state();
        state.incarnation += 1;
        if loss == PowerLoss::KeepsUnsynced {
            return;
        }
        state.live = state.durable.clone();
        // Files without pending changes already match their durable contents.
        for contents in state.contents.values_mut().filter(|contents| !contents.pending.is_empty())
        {
            contents.live.clone_from(&contents.durable);
            contents.pending.clear();
        }
    }
}

/// One incarnation's handle to the disk.
#[derive(Clone, Debug)]
pub struct MemoryFiles {
    disk: MemoryDisk,
    incarnation: u64,
    latency_us: fn() -> u64,
}

impl FileSystem for MemoryFiles {
    fn perform(&self, op: FileOp) -> FileResult {
        let mut state = self.disk.state();
        if state.incarnation != self.incarnation {
            return Err(FileError::Io);
        }
        state.perform(op)
    }

    fn latency(&self, _op: &FileOp) -> Option<Duration> {
        Some(Duration::from_micros((self.latency_us)()))
    }
}

impl MemoryDiskState {
    fn perform(&mut self, op: FileOp) -> FileResult {
        match op {
            FileOp::List { folder: dir } => return Ok(FileOutcome::Names(self.list(dir.as_str()))),
            FileOp::Length { path } => {
                let length = self.find(path.as_str()).map(|contents| contents.live.len() as u64);
                return Ok(FileOutcome::Length(length.ok()));
            }
            FileOp::Read { path, position, length } => {
                let live = &self.find(path.as_str())?.live;
                let start = to_index(position)?.min(live.len());
                let end = start.saturating_add(to_index(u64::from(length))?).min(live.len());
                return Ok(FileOutcome::Bytes(Bytes::copy_from_slice(&live[start..end])));
            }
            FileOp::Write { path, position, data, sync, .. } => {
                let mut position = to_index(position)?;
                let contents = self.find_or_create(path.as_str())?;
                for data in data {
                    let length = data.len();
                    contents.change(FileChange::Write { position, data });
                    position += length;
                }
                if sync {
                    contents.sync();
                }
            }
            FileOp::Sync { path } => self.find(path.as_str())?.sync(),
            FileOp::SyncFolder { folder: dir } => self.sync_dir(dir.as_str()),
            FileOp::SyncAll { files, folders: dirs } => {
                for path in files {
                    // A missing file is not an error.
                    if let Ok(contents) = self.find(path.as_str()) {
                        contents.sync();
                    }
                }
                for dir in dirs {
                    self.sync_dir(dir.as_str());
                }
            }
            FileOp::Truncate { path, length } => {
                let length = to_index(length)?;
                self.find(path.as_str())?.change(FileChange::Resize { length });
            }
            FileOp::Allocate { path, length } => {
                let length = to_index(length)?;
                let contents = self.find_or_create(path.as_str())?;
                if contents.live.len() < length {
                    contents.change(FileChange::Resize { length });
                }
            }
            FileOp::Rename { source, target } => {
                self.live.rename(source.as_str(), target.as_str())?;
            }
            FileOp::Remove { path } => {
                self.live.files.remove(path.as_str());
            }
            FileOp::CreateFolder { folder: dir } => {
                self.live.dirs.insert(dir.as_str().to_owned());
            }
            FileOp::RemoveFolder { folder: dir } => {
                let dir = dir.as_str();
                self.live.files.retain(|path, _| !is_below(path, dir));
                self.live.dirs.retain(|path| path != dir && !is_below(path, dir));
            }
        }
        Ok(FileOutcome::Done)
    }

    fn find(&mut self, path: &str) -> Result<&mut FileContents, FileError> {
        let inode = self.live.files.get(path).ok_or(FileError::NotFound)?;
        Ok(self.contents.get_mut(inode).expect("every directory entry has contents"))
    }

    fn find_or_create(&mut self, path: &str) -> Result<&mut FileContents, FileError> {
        let dir = parent(path);
        if !dir.is_empty() && !self.live.dirs.contains(dir) {
            return Err(FileError::NotFound);
        }
        let next = &mut self.next_inode;
        let inode = *self.live.files.entry(path.to_owned()).or_insert_with(|| {
            *next += 1;
            *next
        });
        Ok(self.contents.entry(inode).or_default())
    }

    fn list(&self, dir: &str) -> Vec<String> {
        let files = self.live.files.keys();
        let mut names: Vec<String> = files
            .chain(&self.live.dirs)
            .filter(|path| !path.is_empty() && parent(path) == dir)
            .map(|path| path.rsplit('/').next().unwrap_or(path).to_owned())
            .collect();
        names.sort_unstable();
        names
    }

    fn sync_dir(&mut self, dir: &str) {
        let DirEntries { files, dirs } = &mut self.durable;
        files.retain(|path, _| parent(path) != dir);
        dirs.retain(|path| parent(path) != dir);
        let live = self.live.files.iter().filter(|(path, _)| parent(path) == dir);
        files.extend(live.map(|(path, inode)| (path.clone(), *inode)));
        dirs.extend(self.live.dirs.iter().filter(|path| parent(path) == dir).cloned());
    }
}

fn to_index(position: u64) -> Result<usize, FileError> {
    usize::try_from(position).map_err(|_| FileError::NoSpace)
}

fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(dir, _)| dir)
}

fn is_below(path: &str, dir: &str) -> bool {
    path.strip_prefix(dir).is_some_and(|rest| rest.starts_with('/'))
}

#[cfg(test)]
mod tests {
    use verdict_core::io::{FilePath, IoQueue};

    use super::*;

    fn write(path: &str, text: &'static str, sync: bool) -> FileOp {
        FileOp::Write {
            path: FilePath::from(path),
            position: 0,
            data: vec![Bytes::from_static(text.as_bytes())],
            sync,
            lane: IoQueue::Data,
        }
    }

    fn read(files: &MemoryFiles, path: &str) -> Option<Vec<u8>> {
        let op = FileOp::Read { path: FilePath::from(path), position: 0, length: 100 };
        match files.perform(op) {
            Ok(FileOutcome::Bytes(bytes)) => Some(bytes.to_vec()),
            _ => None,
        }
    }

    #[test]
    fn power_loss_discards_unsynced_data_and_directory_entries() {
        let table = [
            (false, false, None),
            (true, false, None),
            (false, true, Some(vec![])),
            (true, true, Some(b"new".to_vec())),
        ];
        for (sync, sync_dir, expected) in table {
            let disk = MemoryDisk::new();
            let files = disk.boot(|| 0);
            files.perform(write("log", "new", sync)).expect("write succeeds");
            if sync_dir {
                files.perform(FileOp::SyncFolder { folder: "".into() }).expect("sync succeeds");
            }
            disk.crash(PowerLoss::LosesUnsynced);
            assert_eq!(
                read(&disk.boot(|| 0), "log"),
                expected,
                "file synced: {sync}, directory synced: {sync_dir}"
            );
        }
    }

    #[test]
    fn process_kill_keeps_unsynced_data() {
        let disk = MemoryDisk::new();
        disk.boot(|| 0).perform(write("log", "new", false)).expect("write succeeds");
        disk.crash(PowerLoss::KeepsUnsynced);
        assert_eq!(read(&disk.boot(|| 0), "log"), Some(b"new".to_vec()));
    }

    #[test]
    fn crashed_incarnation_cannot_write() {
        let disk = MemoryDisk::new();
        let dead = disk.boot(|| 0);
        disk.crash(PowerLoss::KeepsUnsynced);
        assert_eq!(dead.perform(write("log", "ghost", true)), Err(FileError::Io));
        assert_eq!(read(&disk.boot(|| 0), "log"), None);
    }
}
