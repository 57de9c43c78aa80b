//! An LRU cache of open files.
//!
//! Closing a handle does not lose errors: since Linux 4.17, an unreported write-back error is
//! reported to the next handle that syncs the file.
//!
//! Files are never opened or closed while the lock is held. Both can block on the disk, and the
//! last close of a removed segment frees all its blocks, which would delay journal writes.

use std::collections::BTreeMap;
use std::fs::File;
use std::ops::Bound::{Excluded, Included};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A bounded set of open files by path.
pub(super) struct HandleCache {
    capacity: usize,
    state: Mutex<HandleCacheState>,
}

#[derive(Default)]
struct HandleCacheState {
    /// Each file with the number of its last use.
    files: BTreeMap<String, (Arc<File>, u64)>,
    uses: u64,
    /// The number of invalidations so far.
    invalidations: u64,
}

impl HandleCacheState {
    /// Removes the eighth of the files that were used longest ago, so that few insertions need a scan.
    fn remove_oldest(&mut self) -> Vec<(String, (Arc<File>, u64))> {
        let mut uses: Vec<u64> = self.files.values().map(|(_, used)| *used).collect();
        let newest_removed = *uses.select_nth_unstable(self.files.len() / 8).1;
        self.files.extract_if(.., |_, (_, used)| *used <= newest_removed).collect()
    }
}

impl HandleCache {
    pub(super) fn new(capacity: usize) -> Self {
        Self { capacity, state: Mutex::default() }
    }

    /// Returns the cached handle for a path, or opens the file with `open`.
    pub(super) fn get(
        &self,
        path: &str,
        open: impl FnOnce() -> std::io::Result<File>,
    ) -> std::io::Result<Arc<File>> {
        let mut state = self.lock();
        state.uses += 1;
        let HandleCacheState { uses, invalidations, .. } = *state;
        if let Some((file, used)) = state.files.get_mut(path) {
            *used = uses;
            return Ok(Arc::clone(file));
        }
        drop(state);
        let file = Arc::new(open()?);
        let mut state = self.lock();
        // After a concurrent invalidation the path may refer to a different file, so do not cache
        // the handle.
        if state.invalidations == invalidations {
            state.files.entry(path.to_owned()).or_insert_with(|| (Arc::clone(&file), uses));
        }
        let oldest = (state.files.len() > self.capacity).then(|| state.remove_oldest());
        drop(state);
        drop(oldest);
        Ok(file)
    }

    /// Returns the handle for a path if it is cached.
    pub(super) fn get_cached(&self, path: &str) -> Option<Arc<File>> {
        self.lock().files.get(path).map(|(file, _)| Arc::clone(file))
    }

    /// Invalidates a path and all files below it.
    pub(super) fn forget(&self, path: &str) {
        // The character after the slash is the digit zero.
        let below = (Included(format!("{path}/")), Excluded(format!("{path}0")));
        let mut state = self.lock();
        state.invalidations += 1;
        let removed = state.files.remove(path);
        let removed_below: Vec<_> = state.files.extract_if(below, |_, _| true).collect();
        drop(state);
        drop((removed, removed_below));
    }

    fn lock(&self) -> MutexGuard<'_, HandleCacheState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lock_is_not_held_while_a_file_is_opened() {
        let handles = HandleCache::new(64);
        let open = || {
            assert!(handles.state.try_lock().is_ok());
            tempfile::tempfile()
        };
        let file = handles.get("t-0/a", open).unwrap();
        assert!(Arc::ptr_eq(&file, &handles.get_cached("t-0/a").unwrap()));
    }

    #[test]
    fn full_cache_closes_the_files_that_were_used_longest_ago() {
        let handles = HandleCache::new(3);
        for path in ["a", "b", "c", "a", "d"] {
            handles.get(path, tempfile::tempfile).unwrap();
        }
        assert_eq!(
            ["a", "b", "c", "d"].map(|it| handles.get_cached(it).is_some()),
            [true, false, true, true]
        );
    }

    #[test]
    fn forgetting_a_directory_keeps_those_whose_name_starts_alike() {
        let handles = HandleCache::new(64);
        let paths = ["t-1/a", "t-10/a", "t-1-0/a"];
        for path in paths {
            handles.get(path, tempfile::tempfile).unwrap();
        }
        handles.forget("t-1");
        assert_eq!(paths.map(|it| handles.get_cached(it).is_some()), [false, true, true]);
    }

    #[test]
    fn file_removed_while_being_opened_is_not_cached() {
        let handles = HandleCache::new(64);
        handles.get("t-0/a", || tempfile::tempfile().inspect(|_| handles.forget("t-0"))).unwrap();
        assert!(handles.get_cached("t-0/a").is_none());
    }
}
