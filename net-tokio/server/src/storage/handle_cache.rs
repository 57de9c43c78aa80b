//! Open files, the least recently used closed first.
//!
//! Closing a handle loses no error: since Linux 4.17 a write-back error that nobody was told of
//! is reported to the next handle that syncs the file.
//!
//! No file is opened or closed under the lock. Either may wait for the disk, and the last close of a
//! removed segment frees all of it, while the journal wants its handle.

use std::fs::File;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// How many files stay open. Two journals, and a log and its indexes for a dozen partitions.
const OPEN_FILES_MAX: usize = 64;

/// A bounded set of open files by path.
#[derive(Default)]
pub(super) struct Handles(Mutex<Open>);

#[derive(Default)]
struct Open {
    /// The most recently used last. Short enough that a scan is cheaper than a map.
    files: Vec<(Box<str>, Arc<File>)>,
    /// How often a path was forgotten.
    forgotten: u64,
}

impl Handles {
    /// The open file of a path, opened by `open` when there is none yet.
    pub(super) fn get(
        &self,
        path: &str,
        open: impl FnOnce() -> std::io::Result<File>,
    ) -> std::io::Result<Arc<File>> {
        let mut known = self.lock();
        if let Some(index) = known.files.iter().rposition(|(name, _)| **name == *path) {
            let file = Arc::clone(&known.files[index].1);
            known.files[index..].rotate_left(1);
            return Ok(file);
        }
        let forgotten = known.forgotten;
        drop(known);
        let file = Arc::new(open()?);
        let mut known = self.lock();
        // Else the path may name another file by now.
        if known.forgotten == forgotten {
            known.files.push((path.into(), Arc::clone(&file)));
        }
        let oldest = (known.files.len() > OPEN_FILES_MAX).then(|| known.files.remove(0));
        drop(known);
        drop(oldest);
        Ok(file)
    }

    /// The file of a path if it is open.
    pub(super) fn open_one(&self, path: &str) -> Option<Arc<File>> {
        let known = self.lock();
        known.files.iter().rev().find(|(name, _)| **name == *path).map(|(_, file)| Arc::clone(file))
    }

    /// Forgets a path that no longer names what it did, and every file below it.
    pub(super) fn forget(&self, path: &str) {
        let is_gone = |name: &str| {
            name.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        let mut known = self.lock();
        known.forgotten += 1;
        let gone: Vec<_> = known.files.extract_if(.., |(name, _)| is_gone(name)).collect();
        drop(known);
        drop(gone);
    }

    fn lock(&self) -> MutexGuard<'_, Open> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn others_get_their_files_while_one_is_opened() {
        let handles = Handles::default();
        let open = || {
            assert!(handles.0.try_lock().is_ok());
            tempfile::tempfile()
        };
        let file = handles.get("t-0/a", open).unwrap();
        assert!(Arc::ptr_eq(&file, &handles.open_one("t-0/a").unwrap()));
    }

    #[test]
    fn a_file_that_was_removed_while_it_was_opened_is_not_kept() {
        let handles = Handles::default();
        handles.get("t-0/a", || tempfile::tempfile().inspect(|_| handles.forget("t-0"))).unwrap();
        assert!(handles.open_one("t-0/a").is_none());
    }
}
