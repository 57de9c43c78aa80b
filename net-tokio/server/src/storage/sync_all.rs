//! Syncs many files and directories at once.
//!
//! A few paths are synced sequentially. Up to about a thousand are synced in parallel, so that a
//! journaling file system commits them together. For more, `syncfs` is used where it is known to be
//! equivalent to an `fsync` of each file and to report every write-back error since the root
//! directory was opened. That requires a local file system and Linux 5.8, or 5.12 for overlayfs.
//!
//! `syncfs` also writes other processes' dirty pages on that file system, and their errors count as
//! ours, which is safe. It took seconds next to a process that wrote gigabytes, while the journal
//! filled up. It is therefore used only when individual syncs would take as long.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use crate::platform::platform;

/// The maximum number of paths that are synced sequentially.
const SEQUENTIAL_MAX: usize = 8;
/// The maximum number of paths that are synced in parallel if `syncfs` is available.
const PARALLEL_MAX: usize = 1_024;
/// The number of threads for parallel syncs.
const THREADS: usize = 16;

/// Syncs paths on the file system of a data directory.
#[derive(Debug)]
pub(super) struct BulkSyncer {
    /// Kept open from startup, so that `syncfs` reports all errors since then. `None` if `syncfs`
    /// is not reliable here.
    root: Option<File>,
}

impl BulkSyncer {
    /// Creates a syncer for the file system that contains `root`.
    pub(super) fn of(root: &Path) -> Self {
        let root = File::open(root).ok().filter(|root| platform().can_sync_file_system(root));
        tracing::debug!(syncfs = root.is_some(), "selected the sync method for large checkpoints");
        Self { root }
    }

    /// Syncs these paths. A missing path is not an error.
    pub(super) fn sync(&self, paths: &[PathBuf]) -> io::Result<()> {
        match &self.root {
            _ if paths.len() <= SEQUENTIAL_MAX => paths.iter().try_for_each(|path| sync(path)),
            Some(root) if paths.len() > PARALLEL_MAX => platform().sync_file_system(root),
            _ => sync_parallel(paths),
        }
    }
}

fn sync_parallel(paths: &[PathBuf]) -> io::Result<()> {
    std::thread::scope(|scope| {
        let share = paths.len().div_ceil(THREADS).max(1);
        let threads: Vec<_> = paths
            .chunks(share)
            .map(|paths| scope.spawn(|| paths.iter().try_for_each(|path| sync(path))))
            .collect();
        threads
            .into_iter()
            .map(|thread| thread.join().unwrap_or_else(|_| Err(io::ErrorKind::Other.into())))
            .fold(Ok(()), io::Result::and)
    })
}

fn sync(path: &Path) -> io::Result<()> {
    match File::open(path) {
        Ok(file) => file.sync_all(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sync_accepts_files_directories_and_missing_paths() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mut paths: Vec<PathBuf> =
            (0..PARALLEL_MAX).map(|number| dir.path().join(number.to_string())).collect();
        for path in &paths[..40] {
            std::fs::write(path, b"x").expect("write a file");
        }
        paths.push(dir.path().to_owned());
        let with = BulkSyncer::of(dir.path());
        let without = BulkSyncer { root: None };
        let all = paths.len();
        for (syncer, count) in [(&with, all), (&without, all), (&with, 42), (&with, 3), (&with, 0)]
        {
            syncer.sync(&paths[..count]).expect("synced");
        }
    }
}
