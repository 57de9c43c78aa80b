//! The data directory of a clustered broker, which is only a cache and is emptied at each start. A
//! marker in the lock file identifies it, so that no other directory is ever emptied.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::disk::LOCK_FILE;

/// The contents of the lock file in a cache directory.
const CACHE_MARKER: &[u8] = b"emptied at each start by a member of a cluster\n";

/// The files that a start keeps. They record what a database has acknowledged as the main bucket and as
/// the journal bucket.
pub(crate) const EVIDENCE_FILES: [&str; 2] =
    ["verdict-acknowledged-main", "verdict-acknowledged-journal"];

/// The marker file in a data directory whose records were exported to a bucket.
pub const MOVED_MARKER_FILE: &str = "verdict-moved";

/// Returns whether a directory is marked as a cache directory.
pub fn is_cache_dir(root: &Path) -> bool {
    fs::read(root.join(LOCK_FILE)).is_ok_and(|text| text == CACHE_MARKER)
}

/// Returns whether a directory is a cache directory or is empty.
pub(super) fn may_be_emptied(root: &Path) -> io::Result<bool> {
    Ok(is_cache_dir(root) || entries_except_lock(root)?.is_empty())
}

/// Marks a directory as a cache directory and empties it.
pub(super) fn mark_and_clear(root: &Path, lock: &File) -> io::Result<()> {
    lock.set_len(0)?;
    lock.write_all_at(CACHE_MARKER, 0)?;
    let entries = entries_except_lock(root)?;
    if !entries.is_empty() {
        // This takes seconds with thousands of partitions, and precedes the broker's other output.
        tracing::info!(path = %root.display(), entries = entries.len(), "emptying the cache directory");
    }
    for entry in entries {
        // Symbolic links are removed, not followed.
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else if !EVIDENCE_FILES.iter().any(|name| entry.file_name() == *name) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// Returns the entries of the directory other than the lock file and the `lost+found` of a new volume.
fn entries_except_lock(root: &Path) -> io::Result<Vec<fs::DirEntry>> {
    let entries = match fs::read_dir(root) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    let is_other = |entry: &io::Result<fs::DirEntry>| !matches!(entry, Ok(one) if one.file_name() == LOCK_FILE || one.file_name() == "lost+found");
    entries.filter(is_other).collect()
}

#[cfg(test)]
mod tests {
    use super::super::DataDir;
    use super::*;

    #[test]
    fn new_volume_counts_as_empty() {
        let root = tempfile::tempdir().expect("a temporary directory");
        fs::create_dir(root.path().join("lost+found")).expect("created");
        DataDir::open_cache(root.path()).expect("the volume is empty");
        assert!(root.path().join("lost+found").exists());
    }

    #[test]
    fn only_a_cache_directory_is_emptied() {
        let root = tempfile::tempdir().expect("a temporary directory");
        let [cache, data] = ["cache", "data"].map(|name| root.path().join(name));
        for _ in 0..2 {
            let dir = DataDir::open_cache(&cache).expect("the directory is new or already a cache");
            assert!(entries_except_lock(&cache).expect("readable").is_empty());
            fs::create_dir(cache.join("orders-0")).expect("created");
            fs::write(cache.join("orders-0/0.log"), "x").expect("written");
            assert!(DataDir::open_cache(&cache).is_err(), "the directory is locked");
            assert!(cache.join("orders-0/0.log").exists());
            drop(dir);
        }
        let error = DataDir::examine(&cache)
            .expect_err("a standalone broker must not use a cache directory");
        assert!(error.to_string().contains("its bucket"), "{error}");
        drop(DataDir::open(&data).expect("new"));
        fs::write(data.join("precious"), "x").expect("written");
        let error = DataDir::open_cache(&data).expect_err("the directory is not empty");
        assert!(error.to_string().contains("is not empty"), "{error}");
        assert!(data.join("precious").exists());
    }
}
