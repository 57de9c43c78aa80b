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

use super::dirty_ranges::Backlog;
use super::io_hints::Lights;
use super::sync_all::FileSystem;

/// The maximum time for which write-back yields at once.
const PATIENCE_MAX: Duration = Duration::from_millis(5);
/// The polling interval while write-back yields.
const LOOK_AGAIN: Duration = Duration::from_micros(200);
/// The time after which a sync stops going file by file and syncs the remaining files together.
const GENTLE_TIME_MAX: Duration = Duration::from_secs(5);
/// The number of chunks written back together while no response waits for the disk and no small
/// request is expected.
const PIECES_UNFELT: u64 = 4;
/// The bytes that producers may add while a sync waits, before they are throttled.
const SLACK_BYTES: u64 = 4 << 20;

/// A function that writes back a range of a file.
pub(super) type WriteOut = Box<dyn Fn(&File, &Range<u64>) -> io::Result<()> + Send>;

/// Writes back and syncs the files in a directory. Dropping it stops its thread.
pub(super) struct WriteBack {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

struct Shared {
    root: PathBuf,
    file_system: FileSystem,
    lights: Arc<Lights>,
    work: Mutex<Work>,
    has_work: Condvar,
    /// Held while I/O is submitted to the disk. Lock this before `work`.
    disk: Mutex<Disk>,
}

#[derive(Default)]
struct Work {
    backlog: Backlog,
    /// The number of syncs in progress. They do their own write-back, so the thread pauses.
    syncs: usize,
    /// The number of dirty bytes above which producers are throttled. Set while a sync waits.
    ceiling_bytes: Option<u64>,
    is_over: bool,
}

struct Disk {
    write_out: WriteOut,
    /// The remaining time for which write-back may yield.
    patience: Duration,
    failed: Option<io::Error>,
}

impl WriteBack {
    pub(super) fn start(root: PathBuf, write_out: WriteOut) -> Self {
        let shared = Arc::new(Shared {
            file_system: FileSystem::of(&root),
            root,
            lights: Arc::default(),
            work: Mutex::default(),
            has_work: Condvar::new(),
            disk: Mutex::new(Disk { write_out, patience: PATIENCE_MAX, failed: None }),
        });
        let (thread, its) = (std::thread::Builder::new(), Arc::clone(&shared));
        let thread = thread.name("write-back".to_owned()).spawn(move || its.run());
        if let Err(error) = &thread {
            tracing::warn!(
                %error,
                "failed to start the write-back thread; files are written back only when synced"
            );
        }
        Self { shared, thread: thread.ok() }
    }

    pub(super) fn lights(&self) -> &Arc<Lights> {
        &self.shared.lights
    }

    /// Records a write to the page cache.
    pub(super) fn written(&self, path: &str, bytes: Range<u64>) {
        let mut work = lock(&self.shared.work);
        let was_idle = work.backlog.due_bytes() == 0;
        work.backlog.add(path, bytes, self.shared.lights.wish().piece_bytes);
        self.shared.tell(&work);
        let wakes = was_idle && work.backlog.due_bytes() > 0;
        drop(work);
        if wakes {
            self.shared.has_work.notify_one();
        }
    }

    /// Stops tracking a removed file, or a removed directory and its contents.
    pub(super) fn forget(&self, path: &str) {
        let backlog = &mut lock(&self.shared.work).backlog;
        backlog.forget(path);
        backlog.forget_folder(path);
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
        lock(&self.shared.work).is_over = true;
        self.shared.has_work.notify_one();
        // Join the thread, because another process may lock the directory afterwards.
        drop(self.thread.take().map(JoinHandle::join));
    }
}

impl Shared {
    fn run(&self) {
        let rests = |work: &mut Work| {
            let has_work = work.backlog.due_bytes() > 0 && self.lights.wish().is_steady;
            !work.is_over && (work.syncs > 0 || !has_work)
        };
        while self.has_work.wait_while(lock(&self.work), rests).is_ok_and(|work| !work.is_over) {
            self.write_piece(&mut lock(&self.disk));
        }
    }

    fn sync(&self, disk: &mut Disk, mut paths: &[&str]) -> io::Result<()> {
        // The sync of a single file does not wait for the write-back of all others.
        if paths.len() > 1 {
            self.catch_up(disk);
        }
        let began = Instant::now();
        loop {
            if let Some(error) = &disk.failed {
                return Err(io::Error::new(
                    error.kind(),
                    format!("background write-back failed: {error}"),
                ));
            }
            let wish = self.lights.wish();
            let is_gentle = wish.is_gentle && !wish.is_pressed && began.elapsed() < GENTLE_TIME_MAX;
            let (now, later) =
                paths.split_at(if is_gentle { paths.len().min(1) } else { paths.len() });
            let places: Vec<PathBuf> = now.iter().map(|path| self.root.join(path)).collect();
            self.in_turn(disk, |_| {
                now.iter().for_each(|path| lock(&self.work).backlog.forget(path));
                self.file_system.sync(&places)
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
    fn catch_up(&self, disk: &mut Disk) {
        let at_first = lock(&self.work).backlog.due_bytes() + SLACK_BYTES;
        let mut written = 0;
        while written < 3 * at_first && !self.lights.wish().is_pressed {
            self.set_ceiling(Some(at_first.saturating_sub(written / 2)));
            let Some(bytes) = self.write_piece(disk) else { break };
            written += bytes;
        }
        self.set_ceiling(None);
    }

    fn set_ceiling(&self, bytes: Option<u64>) {
        let mut work = lock(&self.work);
        work.ceiling_bytes = bytes;
        self.tell(&work);
    }

    fn tell(&self, work: &Work) {
        let is_above = |ceiling| work.backlog.due_bytes() > ceiling;
        self.lights.set_behind(work.ceiling_bytes.is_some_and(is_above));
    }

    /// Writes back the next chunk, if any, and returns its size.
    fn write_piece(&self, disk: &mut Disk) -> Option<u64> {
        let wish = self.lights.wish();
        let pieces = if wish.is_gentle || wish.is_steady { 1 } else { PIECES_UNFELT };
        let (path, bytes) = lock(&self.work).backlog.next(pieces * wish.piece_bytes)?;
        // The file may have been removed. If opening it fails for another reason, its sync reports
        // the error.
        if let Ok(file) = File::open(self.root.join(&*path))
            && let Err(error) = self.in_turn(disk, |disk| (disk.write_out)(&file, &bytes))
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
    fn in_turn<T>(&self, disk: &mut Disk, work: impl FnOnce(&Disk) -> T) -> T {
        let came = Instant::now();
        let is_wanted = || {
            let wish = self.lights.wish();
            wish.small_waits && !wish.is_pressed
        };
        while is_wanted() && came.elapsed() + LOOK_AGAIN <= disk.patience {
            std::thread::sleep(LOOK_AGAIN);
        }
        let began = Instant::now();
        let done = work(disk);
        let left = disk.patience.saturating_sub(began - came);
        disk.patience = PATIENCE_MAX.min(left + began.elapsed() / 2);
        done
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests;
