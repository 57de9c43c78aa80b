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

/// The maximum number of paths that are synced sequentially.
const SEQUENTIAL_MAX: usize = 8;
/// The maximum number of paths that are synced in parallel if `syncfs` is available.
const PARALLEL_MAX: usize = 1_024;
/// The number of threads for parallel syncs.
const THREADS: usize = 16;

/// The `statfs` types of local file systems whose `syncfs` waits until all data is on the device.
#[cfg(target_os = "linux")]
const TRUSTED: [u32; 6] = [
    0xEF53,      // ext2, ext3, ext4
    0x5846_5342, // xfs
    0x9123_683E, // btrfs
    0xF2F5_2010, // f2fs
    0x0102_1994, // tmpfs: never durable anyway
    0x794C_7630, // overlayfs: delegates to the underlying file system
];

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
        let root = File::open(root).ok().filter(is_trusted);
        tracing::debug!(syncfs = root.is_some(), "selected the sync method for large checkpoints");
        Self { root }
    }

    /// Syncs these paths. A missing path is not an error.
    pub(super) fn sync(&self, paths: &[PathBuf]) -> io::Result<()> {
        match &self.root {
            _ if paths.len() <= SEQUENTIAL_MAX => paths.iter().try_for_each(|path| sync(path)),
            Some(root) if paths.len() > PARALLEL_MAX => syncfs(root),
            _ => sync_parallel(paths),
        }
    }
}

#[cfg(target_os = "linux")]
fn syncfs(root: &File) -> io::Result<()> {
    Ok(rustix::fs::syncfs(root)?)
}

#[cfg(not(target_os = "linux"))]
fn syncfs(_root: &File) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(target_os = "linux")]
fn is_trusted(root: &File) -> bool {
    // Use `uname`, because services and containers may have restricted access to /proc.
    let uname = rustix::system::uname();
    let version = uname.release().to_string_lossy();
    let known = rustix::fs::fstatfs(root)
        .is_ok_and(|stats| TRUSTED.iter().any(|kind| stats.f_type as u64 == u64::from(*kind)));
    known && parse_version(&version).is_some_and(|version| version >= (5, 12))
}

#[cfg(not(target_os = "linux"))]
fn is_trusted(_root: &File) -> bool {
    false
}

/// Parses the major and minor version of a kernel release.
#[cfg(target_os = "linux")]
fn parse_version(release: &str) -> Option<(u32, u32)> {
    let mut numbers = release.split(|c: char| !c.is_ascii_digit());
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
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

    #[cfg(target_os = "linux")]
    #[test]
    fn kernel_version_is_parsed() {
        assert_eq!(parse_version("5.8.0-generic"), Some((5, 8)));
        assert_eq!(parse_version("6.18.44-fc-v657\n"), Some((6, 18)));
        assert_eq!(parse_version("x"), None);
    }
}
