//! An in-memory disk that survives broker restarts and can simulate power loss.
//!
//! It shares an [`InMemoryDisk`] between threads. Each [`MemoryDisk::boot`] starts a new incarnation.
//! Operations of an earlier incarnation fail without effect, so the destructors of a killed broker
//! cannot write to the disk.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use verdict_core::in_memory::InMemoryDisk;
use verdict_core::io::{FileError, FileOp, FileResult};

use super::FileSystem;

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
    files: InMemoryDisk,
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
        if loss == PowerLoss::LosesUnsynced {
            state.files.lose_unsynced();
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
        state.files.perform(&op)
    }

    fn latency(&self, _op: &FileOp) -> Option<Duration> {
        Some(Duration::from_micros((self.latency_us)()))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use verdict_core::io::{FileOutcome, FilePath, IoQueue};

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
    fn removal_and_rename_of_a_directory_are_durable_once_its_parent_is_synced() {
        let sync_dir = |dir: &str| FileOp::SyncFolder { folder: dir.into() };
        let remove = FileOp::RemoveFolder { folder: "a".into() };
        let rename = FileOp::Rename { source: "a".into(), target: "b".into() };
        let table = [
            (&remove, false, [true, false]),
            (&remove, true, [false, false]),
            (&rename, false, [true, false]),
            (&rename, true, [false, true]),
        ];
        for (change, is_synced, expected) in table {
            let disk = MemoryDisk::new();
            let files = disk.boot(|| 0);
            let create = FileOp::CreateFolder { folder: "a".into() };
            for op in [create, write("a/log", "x", true), sync_dir("a"), sync_dir("")] {
                files.perform(op).unwrap();
            }
            files.perform(change.clone()).unwrap();
            if is_synced {
                files.perform(sync_dir("")).unwrap();
            }
            disk.crash(PowerLoss::LosesUnsynced);
            let exists = ["a/log", "b/log"].map(|path| read(&disk.boot(|| 0), path).is_some());
            assert_eq!(exists, expected, "{change:?}, synced: {is_synced}");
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
