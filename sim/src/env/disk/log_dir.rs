//! Accesses log directories from outside the broker: copies them off the disk and writes files
//! back.

use std::ops::Bound;

use bytes::Bytes;
use verdict_collections::ChunkMap;
use verdict_core::io::{FileError, FileOp, FileOutcome, FilePath, FileResult};
use verdict_core::store::import::{FileChange, LogFolder};

use super::SimDisk;
use super::dir_entries::DirEntryChange;

/// An in-memory copy of a partition's directory: its files by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogDirCopy(pub(crate) ChunkMap<String, Bytes>);

impl LogFolder for LogDirCopy {
    type Error = String;

    fn names(&self) -> Result<Vec<String>, String> {
        Ok(self.0.keys().cloned().collect())
    }

    fn length(&self, name: &str) -> Result<u64, String> {
        Ok(self.file(name)?.len() as u64)
    }

    fn read(&self, name: &str, position: u64, length: u32) -> Result<Bytes, String> {
        let file = self.file(name)?;
        let start = (position as usize).min(file.len());
        Ok(file.slice(start..(start + length as usize).min(file.len())))
    }
}

impl LogDirCopy {
    pub(super) fn file(&self, name: &str) -> Result<&Bytes, String> {
        self.0.get(name).ok_or_else(|| format!("file {name} not found"))
    }

    /// Returns the contents of a file, or an empty slice if it does not exist.
    pub(crate) fn bytes(&self, name: &str) -> &[u8] {
        self.0.get(name).map_or(&[], |bytes| bytes)
    }

    pub(crate) fn append(&mut self, name: String, bytes: &[u8]) {
        let longer = [self.bytes(&name), bytes].concat();
        self.0.insert(name, longer.into());
    }

    pub(crate) fn change(&mut self, change: FileChange) {
        match change {
            FileChange::Append(name, bytes) => self.append(name, &bytes),
            FileChange::Write(name, bytes) => {
                self.0.insert(name, bytes);
            }
            FileChange::Remove(name) => {
                self.0.remove(&name);
            }
        }
    }

    /// Returns the batches of all segments, in order.
    pub(crate) fn batches(&self) -> Bytes {
        let logs = self.0.iter().filter(|(name, _)| name.ends_with(".log"));
        logs.map(|(_, bytes)| bytes.clone()).collect::<Vec<_>>().concat().into()
    }
}

impl SimDisk {
    /// Returns a copy of a directory's current contents.
    pub(crate) fn copy_dir(&self, name: &str) -> LogDirCopy {
        let prefix = format!("{name}/");
        let from = (Bound::Included(prefix.as_str()), Bound::Unbounded);
        let files = self.cached.files.range::<str, _>(from).map_while(|(path, inode)| {
            let name = path.as_str().strip_prefix(&prefix)?.to_owned();
            Some((name, Bytes::copy_from_slice(self.inodes.get(&inode.0)?.read(0, usize::MAX))))
        });
        LogDirCopy(files.collect())
    }

    /// Performs a read-only operation as another process would, immediately and without faults.
    pub(crate) fn peek(&self, op: &FileOp) -> FileResult {
        match op {
            FileOp::List { folder } => Ok(FileOutcome::Names(self.list(folder))),
            FileOp::Length { path } => {
                Ok(FileOutcome::Length(self.as_read(path, 0, u64::MAX).map(|all| all.len() as u64)))
            }
            FileOp::Read { path, position, length } => {
                let bytes =
                    self.as_read(path, *position, (*length).into()).ok_or(FileError::NotFound)?;
                Ok(FileOutcome::Bytes(Bytes::copy_from_slice(bytes)))
            }
            _ => panic!("{op:?} is not read-only"),
        }
    }

    /// Returns the names of all directories.
    pub(crate) fn dir_names(&self) -> impl Iterator<Item = &str> {
        self.cached.dirs.iter().map(FilePath::as_str)
    }

    /// Returns the current contents of a file, or an empty slice if it does not exist.
    pub(crate) fn bytes(&self, path: &str) -> &[u8] {
        let contents = self.cached.files.get(path).and_then(|inode| self.inodes.get(&inode.0));
        contents.map_or(&[], |contents| contents.read(0, usize::MAX))
    }

    /// Replaces a file, or deletes it if `bytes` is `None`, and makes the whole disk durable.
    pub(crate) fn replace(&mut self, path: &str, bytes: Option<Bytes>) {
        let path = FilePath::from(path);
        if !self.cached.has_dir(path.parent()) {
            self.change(DirEntryChange::CreateDir { folder: path.parent().into() });
        }
        self.change(DirEntryChange::Remove { path: path.clone() });
        if let Some(bytes) = bytes
            && self.create(&path).is_ok()
        {
            self.write(&path, 0, &[bytes], usize::MAX);
        }
        self.write_back();
    }
}
