//! A log's folder in the hands of somebody who is not its broker: copied out, and put back.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use verdict_core::io::FilePath;
use verdict_core::store::import::{FileChange, LogFolder};

use super::SimDisk;
use super::names::NameChange;

/// A partition's folder: its files by their names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Folder(pub(crate) BTreeMap<String, Bytes>);

impl LogFolder for Folder {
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

impl Folder {
    pub(super) fn file(&self, name: &str) -> Result<&Bytes, String> {
        self.0.get(name).ok_or_else(|| format!("there is no {name}"))
    }

    /// The bytes of a file; none of one that is not there.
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

    /// Its batches, in order.
    pub(crate) fn batches(&self) -> Bytes {
        let logs = self.0.iter().filter(|(name, _)| name.ends_with(".log"));
        logs.map(|(_, bytes)| bytes.clone()).collect::<Vec<_>>().concat().into()
    }
}

impl SimDisk {
    /// A copy of a folder, as reads find it.
    pub(crate) fn folder(&self, name: &str) -> Folder {
        let prefix = format!("{name}/");
        let from = (Bound::Included(prefix.as_str()), Bound::Unbounded);
        let files = self.cached.files.range::<str, _>(from).map_while(|(path, inode)| {
            let name = path.as_str().strip_prefix(&prefix)?.to_owned();
            Some((name, Bytes::copy_from_slice(self.inodes.get(&inode.0)?.read(0, usize::MAX))))
        });
        Folder(files.collect())
    }

    /// The names of all folders.
    pub(crate) fn folders(&self) -> impl Iterator<Item = &str> {
        self.cached.folders.iter().map(FilePath::as_str)
    }

    /// All of a file, as reads find it; nothing of one that is not there.
    pub(crate) fn bytes(&self, path: &str) -> &[u8] {
        let contents = self.cached.files.get(path).and_then(|inode| self.inodes.get(&inode.0));
        contents.map_or(&[], |contents| contents.read(0, usize::MAX))
    }

    /// A file is this from now on, or gone, and all is durable.
    pub(crate) fn replace(&mut self, path: &str, bytes: Option<Bytes>) {
        let path = FilePath::from(path);
        if !self.cached.has_folder(path.parent()) {
            self.change(NameChange::CreateFolder { folder: path.parent().into() });
        }
        self.change(NameChange::Remove { path: path.clone() });
        if let Some(bytes) = bytes.filter(|_| self.create(&path).is_ok()) {
            self.write(&path, 0, &[bytes], usize::MAX);
        }
        self.write_back();
    }
}
