//! Background write-back and syncing of files.
//!
//! A journal sync waits for all I/O that the disk received before it. This module therefore submits
//! one chunk or one file sync at a time, and yields while a small request is waiting.
//!
//! Rules:
//! * Only a sync makes data durable. Write-back does only what the kernel may do at any time.
//! * The kernel reports a write error only once. If write-back receives it, every later sync fails.
//! * Write-back yields for at most a third of the time, and not at all while requests wait for a
//!   sync.

#![expect(clippy::disallowed_methods, reason = "scheduling a real disk requires the real clock")]

use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use super::dirty_ranges::DirtyRanges;
use super::io_hints::IoHints;
use super::sync_all::BulkSyncer;

/// The maximum time for which write-back yields at once.
const YIELD_MAX: Duration = Duration::from_millis(5);
/// The polling interval while write-back yields.
const POLL_INTERVAL: Duration = Duration::from_micros(200);
/// The time after which a sync stops going file by file and syncs the remaining files together.
const INCREMENTAL_SYNC_TIME_MAX: Duration = Duration::from_secs(5);
/// The number of chunks written back together while no response waits for the disk and no small
/// request is expected.
const UNCONTENDED_CHUNKS: u64 = 4;
/// The bytes that producers may add while a sync waits, before they are throttled.
const SLACK_BYTES: u64 = 4 << 20;

/// A function that writes back a range of a file.
pub(super) type WriteOut = Box<dyn Fn(&File, &Range<u64>) -> io::Result<()> + Send>;

/// Writes back and syncs the files in a directory. Dropping it stops its thread.
pub(super) struct WriteBack {
    shared: Arc<WriteBackShared>,
    thread: Option<JoinHandle<()>>,
}

struct WriteBackShared {
    root: PathBuf,
    syncer: BulkSyncer,
    io_hints: Arc<IoHints>,
    work: Mutex<WriteBackState>,
    has_work: Condvar,
    /// Held while I/O is submitted to the disk. Lock this before `work`.
    disk: Mutex<DiskState>,
}

#[derive(Default)]
struct WriteBackState {
    dirty: DirtyRanges,
    /// The number of syncs in progress. They do their own write-back, so the thread pauses.
    syncs: usize,
    /// The number of dirty bytes above which producers are throttled. Set while a sync waits.
    ceiling_bytes: Option<u64>,
    is_stopped: bool,
}

struct DiskState {
    write_out: WriteOut,
    /// The remaining time for which write-back may yield.
    yield_budget: Duration,
    failed: Option<io::Error>,
}

impl WriteBack {
    pub(super) fn start(root: PathBuf, write_out: WriteOut) -> Self {
        let shared = Arc::new(WriteBackShared {
            syncer: BulkSyncer::of(&root),
            root,
            io_hints: Arc::default(),
            work: Mutex::default(),
            has_work: Condvar::new(),
            disk: Mutex::new(DiskState { write_out, yield_budget: YIELD_MAX, failed: None }),
        });
        let thread = std::thread::Builder::new();
        let thread_shared = Arc::clone(&shared);
        let thread = thread.name("write-back".to_owned()).spawn(move || thread_shared.run());
        if let Err(error) = &thread {
            tracing::warn!(
                %error,
                "failed to start the write-back thread; files are written back only when synced"
            );
        }
        Self { shared, thread: thread.ok() }
    }

    pub(super) fn io_hints(&self) -> &Arc<IoHints> {
        &self.shared.io_hints
    }

    /// Records a write to the page cache.
    pub(super) fn record_write(&self, path: &str, bytes: Range<u64>) {
        let mut work = lock(&self.shared.work);
        let was_idle = work.dirty.due_bytes() == 0;
        work.dirty.add(path, bytes, self.shared.io_hints.policy().chunk_bytes);
        self.shared.publish_lag(&work);
        let should_wake = was_idle && work.dirty.due_bytes() > 0;
        drop(work);
        if should_wake {
            self.shared.has_work.notify_one();
        }
    }

    /// Stops tracking a removed file, or a removed directory and its contents.
    pub(super) fn forget(&self, path: &str) {
        let dirty = &mut lock(&self.shared.work).dirty;
        dirty.forget(path);
        dirty.forget_dir(path);
    }

    /// Syncs these files and directories. A missing path is not an error.
    pub(super) fn sync(&self, paths: &[&str]) -> io::Result<()> {
        lock(&self.shared.work).syncs += 1;
        let synced = self.shared.sync(&mut lock(&self.shared.disk), paths);
        lock(&self.shared.work).syncs -= 1;
        self.shared.has_work.notify_one();
        synced
    }
}

impl Drop for WriteBack {
    fn drop(&mut self) {
        lock(&self.shared.work).is_stopped = true;
        self.shared.has_work.notify_one();
        // Join the thread, because another process may lock the directory afterwards.
        drop(self.thread.take().map(JoinHandle::join));
    }
}

impl WriteBackShared {
    fn run(&self) {
        let should_wait = |work: &mut WriteBackState| {
            let has_work = work.dirty.due_bytes() > 0 && self.io_hints.policy().is_continuous;
            !work.is_stopped && (work.syncs > 0 || !has_work)
        };
        while self
            .has_work
            .wait_while(lock(&self.work), should_wait)
            .is_ok_and(|work| !work.is_stopped)
        {
            self.write_chunk(&mut lock(&self.disk));
        }
    }

    fn sync(&self, disk: &mut DiskState, mut paths: &[&str]) -> io::Result<()> {
        // The sync of a single file does not wait for the write-back of all others.
        if paths.len() > 1 {
            self.catch_up(disk);
        }
        let start = Instant::now();
        loop {
            if let Some(error) = &disk.failed {
                return Err(io::Error::new(
                    error.kind(),
                    format!("background write-back failed: {error}"),
                ));
            }
            let policy = self.io_hints.policy();
            let is_incremental = policy.expects_small
                && !policy.is_sync_urgent
                && start.elapsed() < INCREMENTAL_SYNC_TIME_MAX;
            let (now, later) =
                paths.split_at(if is_incremental { paths.len().min(1) } else { paths.len() });
            let full_paths: Vec<PathBuf> = now.iter().map(|path| self.root.join(path)).collect();
            self.after_yielding(disk, |_| {
                now.iter().for_each(|path| lock(&self.work).dirty.forget(path));
                self.syncer.sync(&full_paths)
            })?;
            if later.is_empty() {
                return Ok(());
            }
            paths = later;
            self.catch_up(disk);
        }
    }

    /// Writes back until little is left for a sync to do. Producers are throttled to one new byte
    /// for every two written back. Gives up if they exceed that rate.
    fn catch_up(&self, disk: &mut DiskState) {
        let initial_bytes = lock(&self.work).dirty.due_bytes() + SLACK_BYTES;
        let mut written = 0;
        while written < 3 * initial_bytes && !self.io_hints.policy().is_sync_urgent {
            self.set_ceiling(Some(initial_bytes.saturating_sub(written / 2)));
            let Some(bytes) = self.write_chunk(disk) else { break };
            written += bytes;
        }
        self.set_ceiling(None);
    }

    fn set_ceiling(&self, bytes: Option<u64>) {
        let mut work = lock(&self.work);
        work.ceiling_bytes = bytes;
        self.publish_lag(&work);
    }

    fn publish_lag(&self, work: &WriteBackState) {
        let is_above = |ceiling| work.dirty.due_bytes() > ceiling;
        self.io_hints.set_behind(work.ceiling_bytes.is_some_and(is_above));
    }

    /// Writes back the next chunk, if any, and returns its size.
    fn write_chunk(&self, disk: &mut DiskState) -> Option<u64> {
        let policy = self.io_hints.policy();
        let chunks =
            if policy.expects_small || policy.is_continuous { 1 } else { UNCONTENDED_CHUNKS };
        let (path, bytes) = lock(&self.work).dirty.next(chunks * policy.chunk_bytes)?;
        // The file may have been removed. If opening it fails for another reason, its sync reports
        // the error.
        if let Ok(file) = File::open(self.root.join(&*path))
            && let Err(error) = self.after_yielding(disk, |disk| (disk.write_out)(&file, &bytes))
        {
            tracing::error!(
                %path,
                %error,
                "background write-back failed; all further syncs will fail"
            );
            disk.failed.get_or_insert(error);
        }
        Some(bytes.end - bytes.start)
    }

    /// Yields to small requests, and then runs `work`.
    fn after_yielding<T>(&self, disk: &mut DiskState, work: impl FnOnce(&DiskState) -> T) -> T {
        let arrived = Instant::now();
        let should_yield = || {
            let policy = self.io_hints.policy();
            policy.small_pending && !policy.is_sync_urgent
        };
        while should_yield() && arrived.elapsed() + POLL_INTERVAL <= disk.yield_budget {
            std::thread::sleep(POLL_INTERVAL);
        }
        let start = Instant::now();
        let done = work(disk);
        let remaining = disk.yield_budget.saturating_sub(start - arrived);
        disk.yield_budget = YIELD_MAX.min(remaining + start.elapsed() / 2);
        done
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests;
