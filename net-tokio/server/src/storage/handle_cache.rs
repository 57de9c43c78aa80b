//! An LRU cache of open files.
//!
//! Closing a handle does not lose errors: since Linux 4.17, an unreported write-back error is
//! reported to the next handle that syncs the file.
//!
//! Files are never opened or closed while the lock is held. Both can block on the disk, and the
//! last close of a removed segment frees all its blocks, which would delay journal writes.

use std::fs::File;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The capacity of the cache: enough for the two journal files, and the log and index files of a
/// dozen partitions.
const OPEN_FILES_MAX: usize = 64;

/// A bounded set of open files by path.
#[derive(Default)]
pub(super) struct HandleCache(Mutex<HandleCacheState>);

#[derive(Default)]
struct HandleCacheState {
    /// Ordered with the most recently used last. The list is short, so a scan is cheaper than a
    /// map.
    files: Vec<(Box<str>, Arc<File>)>,
    /// The number of invalidations so far.
    invalidations: u64,
}

impl HandleCache {
    /// Returns the cached handle for a path, or opens the file with `open`.
    pub(super) fn get(
        &self,
        path: &str,
        open: impl FnOnce() -> std::io::Result<File>,
    ) -> std::io::Result<Arc<File>> {
        let mut state = self.lock();
        if let Some(index) = state.files.iter().rposition(|(name, _)| **name == *path) {
            let file = Arc::clone(&state.files[index].1);
            state.files[index..].rotate_left(1);
            return Ok(file);
        }
        let invalidations = state.invalidations;
        drop(state);
        let file = Arc::new(open()?);
        let mut state = self.lock();
        // After a concurrent invalidation the path may refer to a different file, so do not cache
        // the handle.
        if state.invalidations == invalidations {
            state.files.push((path.into(), Arc::clone(&file)));
        }
        let oldest = (state.files.len() > OPEN_FILES_MAX).then(|| state.files.remove(0));
        drop(state);
        drop(oldest);
        Ok(file)
    }

    /// Returns the handle for a path if it is cached.
    pub(super) fn get_cached(&self, path: &str) -> Option<Arc<File>> {
        let state = self.lock();
        state.files.iter().rev().find(|(name, _)| **name == *path).map(|(_, file)| Arc::clone(file))
    }

    /// Invalidates a path and all files below it.
    pub(super) fn forget(&self, path: &str) {
        let is_gone = |name: &str| {
            name.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        let mut state = self.lock();
        state.invalidations += 1;
        let removed: Vec<_> = state.files.extract_if(.., |(name, _)| is_gone(name)).collect();
        drop(state);
        drop(removed);
    }

    fn lock(&self) -> MutexGuard<'_, HandleCacheState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lock_is_not_held_while_a_file_is_opened() {
        let handles = HandleCache::default();
        let open = || {
            assert!(handles.0.try_lock().is_ok());
            tempfile::tempfile()
        };
        let file = handles.get("t-0/a", open).unwrap();
        assert!(Arc::ptr_eq(&file, &handles.get_cached("t-0/a").unwrap()));
    }

    #[test]
    fn file_removed_while_being_opened_is_not_cached() {
        let handles = HandleCache::default();
        handles.get("t-0/a", || tempfile::tempfile().inspect(|_| handles.forget("t-0"))).unwrap();
        assert!(handles.get_cached("t-0/a").is_none());
    }
}
