//! The disk's work in the background: files are written back behind their writers, and synced.
//!
//! A sync of the journal waits for all that the disk was given before it. So the disk is given one
//! piece, or one file's sync, at a time, and none while a small request waits.
//!
//! Rules:
//! * Only a sync makes anything durable. Writing back is what the kernel may do at any time.
//! * The kernel tells of a failed write once. When writing back is told, every later sync fails.
//! * Giving way takes a third of the time at most, and a sync that is waited for gives none.

#![expect(clippy::disallowed_methods, reason = "a real disk is shared out in real time")]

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

/// The longest that it gives way at a stretch.
const PATIENCE_MAX: Duration = Duration::from_millis(5);
/// How often it looks whether the way is free.
const LOOK_AGAIN: Duration = Duration::from_micros(200);
/// After so long a sync takes the rest of its files at once.
const GENTLE_TIME_MAX: Duration = Duration::from_secs(5);
/// Pieces that go as one while no answer waits for the disk and no small request is expected.
const PIECES_UNFELT: u64 = 4;
/// What writers may add while a sync waits, before they are slowed down.
const SLACK_BYTES: u64 = 4 << 20;

/// Sends a part of a file to the disk.
pub(super) type WriteOut = Box<dyn Fn(&File, &Range<u64>) -> io::Result<()> + Send>;

/// Writes back and syncs the files below a folder. Its thread ends when it is dropped.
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
    /// Held while the disk is given something; taken before `work`.
    disk: Mutex<Disk>,
}

#[derive(Default)]
struct Work {
    backlog: Backlog,
    /// Syncs under way. They write back themselves, and the thread leaves the disk to them.
    syncs: usize,
    /// While a sync waits: the backlog beyond which writers are too fast.
    ceiling_bytes: Option<u64>,
    is_over: bool,
}

struct Disk {
    write_out: WriteOut,
    /// For how long it may give way.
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
            tracing::warn!(%error, "files are written back only before their syncs");
        }
        Self { shared, thread: thread.ok() }
    }

    pub(super) fn lights(&self) -> &Arc<Lights> {
        &self.shared.lights
    }

    /// These bytes are in the page cache.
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

    /// A file, or a folder with all that is in it, is gone.
    pub(super) fn forget(&self, path: &str) {
        let backlog = &mut lock(&self.shared.work).backlog;
        backlog.forget(path);
        backlog.forget_folder(path);
    }

    /// Makes these files and folders durable. One that is absent is no error.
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
        // The directory is somebody else's afterwards.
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
        // A single file does not wait for the bytes of all others.
        if paths.len() > 1 {
            self.catch_up(disk);
        }
        let began = Instant::now();
        loop {
            if let Some(error) = &disk.failed {
                return Err(io::Error::new(error.kind(), format!("writing back failed: {error}")));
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

    /// Writes back until a sync has little left. Writers are to add one byte for two that go; it
    /// gives up on those that do not keep to that.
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

    /// Writes back the next piece, if there is one; its bytes.
    fn write_piece(&self, disk: &mut Disk) -> Option<u64> {
        let wish = self.lights.wish();
        let pieces = if wish.is_gentle || wish.is_steady { 1 } else { PIECES_UNFELT };
        let (path, bytes) = lock(&self.work).backlog.next(pieces * wish.piece_bytes)?;
        // It may be gone. If it is not, its sync will say what is wrong.
        if let Ok(file) = File::open(self.root.join(&*path))
            && let Err(error) = self.in_turn(disk, |disk| (disk.write_out)(&file, &bytes))
        {
            tracing::error!(%path, %error, "writing back failed");
            disk.failed.get_or_insert(error);
        }
        Some(bytes.end - bytes.start)
    }

    /// Lets small requests go first, and then gives the disk something to do.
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
