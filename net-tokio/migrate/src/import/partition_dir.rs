//! Gives the core read access to a partition directory on disk.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use verdict_core::store::import::{LogFolder, folder_name};
use verdict_core::types::TopicPartition;

/// A partition directory whose files are opened read-only.
pub(crate) struct DiskPartitionDir {
    path: PathBuf,
}

impl DiskPartitionDir {
    pub(crate) fn new(root: &Path, topic: &TopicPartition) -> Self {
        Self { path: root.join(folder_name(topic)) }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }
}

impl LogFolder for DiskPartitionDir {
    type Error = io::Error;

    fn names(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            // Skip names that are not UTF-8, because they cannot be log files.
            names.extend(entry?.file_name().into_string());
        }
        names.sort_unstable();
        Ok(names)
    }

    fn length(&self, name: &str) -> io::Result<u64> {
        Ok(fs::metadata(self.path.join(name))?.len())
    }

    fn read(&self, name: &str, position: u64, length: u32) -> io::Result<Bytes> {
        let file = File::open(self.path.join(name))?;
        let available = file.metadata()?.len().saturating_sub(position).min(u64::from(length));
        let mut bytes = vec![0; usize::try_from(available).unwrap_or(usize::MAX)];
        file.read_exact_at(&mut bytes, position)?;
        Ok(bytes.into())
    }
}
