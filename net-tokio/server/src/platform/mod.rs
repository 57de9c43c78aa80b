//! The system calls that differ between operating systems.
//!
//! The default methods of [`Platform`] use only POSIX, and are what runs on macOS. Linux overrides
//! them, unless `VERDICT_PORTABLE_IO` is set, which lets tests on Linux run the portable code.
//!
//! Syncs need no method here: on macOS, `File::sync_all` and `File::sync_data` use `F_FULLFSYNC`,
//! which unlike `fsync` also flushes the disk's cache.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(test)]
mod tests;

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::os::unix::net::SocketAddr;
use std::path::Path;
use std::sync::LazyLock;
use std::time::Duration;

use memmap2::MmapMut;
use rustix::fs::FallocateFlags;
use rustix::io::Errno;
use rustix::net::SendFlags;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Whether `flock` and `fcntl` locks on a local file are independent. On macOS and the BSDs they
/// exclude each other, even within one process.
pub(crate) const HAS_INDEPENDENT_LOCKS: bool = cfg!(target_os = "linux");

/// `OPEN_MAX` of macOS, which its `setrlimit` accepts even if it rejects the unlimited hard limit.
const OPEN_MAX: u64 = 10_240;

/// Returns the implementation for this process.
pub fn platform() -> &'static dyn Platform {
    static SELECTED: LazyLock<&dyn Platform> = LazyLock::new(|| {
        #[cfg(target_os = "linux")]
        if std::env::var_os("VERDICT_PORTABLE_IO").is_none() {
            return &linux::Linux;
        }
        &Portable
    });
    *SELECTED
}

/// Raises the limit on open files as far as possible. It is only 256 by default on macOS.
///
/// # Errors
/// Fails if `setrlimit` fails.
pub fn raise_open_file_limit() -> io::Result<()> {
    Ok(raise(getrlimit(Resource::Nofile), |limit| setrlimit(Resource::Nofile, limit))?)
}

fn raise(limit: Rlimit, mut set: impl FnMut(Rlimit) -> Result<(), Errno>) -> Result<(), Errno> {
    // The broker derives its connection limit from this one, so it must stay finite.
    if limit.maximum.is_some() && set(Rlimit { current: limit.maximum, ..limit }).is_ok() {
        return Ok(());
    }
    if limit.current.is_none_or(|current| current >= OPEN_MAX) {
        return Ok(());
    }
    set(Rlimit { current: Some(OPEN_MAX), ..limit })
}

/// The resource usage of a process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProcessUsage {
    /// The user and system CPU time of all threads.
    pub cpu: Duration,
    /// Resident memory, in KiB.
    pub resident_kib: u64,
}

struct Portable;

impl Platform for Portable {}

/// Operations that Linux can do better than POSIX. Those without a portable equivalent return
/// `Unsupported`, `false` or `None`, and their callers have another way.
pub trait Platform: Sync {
    /// Reserves space for the first `length` bytes of a file. Never shortens it.
    fn allocate(&self, file: &File, length: u64) -> io::Result<()> {
        // On macOS, rustix emulates `fallocate` with `ftruncate`, which would cut a longer file.
        if file.metadata()?.len() >= length {
            return Ok(());
        }
        allocate_or_extend(file, length)
    }

    /// Opens a file for I/O that bypasses the page cache. `InvalidInput` means that the system or
    /// the file system cannot do that.
    fn open_direct(&self, _path: &Path) -> io::Result<File> {
        Err(io::Error::new(io::ErrorKind::InvalidInput, "it is implemented only for Linux"))
    }

    /// Requests contiguous memory for a buffer, which a disk transfers faster.
    fn prefer_huge_pages(&self, _buffer: &MmapMut) {}

    /// Writes back the dirty pages in a range and waits for completion. This flushes neither the
    /// file's metadata nor the disk's cache.
    fn write_out(&self, _file: &File, _bytes: &Range<u64>) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Returns whether [`Platform::sync_file_system`] is equivalent to a sync of every file, and
    /// reports every write-back error since `dir` was opened.
    fn can_sync_file_system(&self, _dir: &File) -> bool {
        false
    }

    /// Syncs the file system that contains `dir`.
    fn sync_file_system(&self, _dir: &File) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Syncs a directory, its entry in its parent, and everything in it.
    fn sync_tree(&self, root: &Path) -> io::Result<()> {
        let dir = File::open(root)?;
        if self.can_sync_file_system(&dir) {
            return self.sync_file_system(&dir);
        }
        let mut pending = vec![root.to_owned()];
        while let Some(path) = pending.pop() {
            if path.is_dir() {
                for entry in fs::read_dir(&path)? {
                    let entry = entry?;
                    // Closing the lock file would release this process's `fcntl` lock on it, and
                    // only root can read `lost+found`.
                    if entry.file_name() != ".lock" && entry.file_name() != "lost+found" {
                        pending.push(entry.path());
                    }
                }
            }
            // The last sync flushes the disk's cache once for all files.
            rustix::fs::fsync(File::open(path)?)?;
        }
        File::open(root.join(".."))?.sync_all()?;
        dir.sync_all()
    }

    /// Makes the empty file `to` share the blocks of `from`. Returns whether that is possible.
    fn clone_file(&self, _from: &File, _to: &File) -> bool {
        false
    }

    /// Returns whether a byte can be read without waiting for the disk, or `true` if that is unknown.
    fn is_cached(&self, _file: &File, _position: u64) -> bool {
        true
    }

    /// Sends up to `count` bytes of a file to a socket or a device without copying them.
    fn send_file(
        &self,
        _socket: BorrowedFd<'_>,
        _file: &File,
        _position: u64,
        _count: usize,
    ) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Sends bytes that more will follow immediately, so that they need no packet of their own.
    fn send_before_more(&self, socket: BorrowedFd<'_>, bytes: &[u8]) -> io::Result<usize> {
        Ok(rustix::net::send(socket, bytes, SendFlags::empty())?)
    }

    /// Returns the bytes in a socket's send buffer. Linux reports a socket as writable only when a third of
    /// that buffer is free, so its writes do not show the progress of a slow reader.
    fn unsent_bytes(&self, _socket: BorrowedFd<'_>) -> Option<usize> {
        None
    }

    /// Parses the address of a Unix socket. On Linux, a leading `@` selects the abstract namespace.
    fn unix_address(&self, name: &OsStr) -> io::Result<SocketAddr> {
        SocketAddr::from_pathname(name)
    }

    /// Returns a random id that the kernel has chosen at boot.
    fn boot_id(&self) -> Option<String> {
        let mut sysctl = std::process::Command::new("/usr/sbin/sysctl");
        let output = sysctl.args(["-n", "kern.bootsessionuuid"]).output().ok()?;
        let id = String::from_utf8(output.stdout).ok()?.trim().to_owned();
        (output.status.success() && !id.is_empty()).then_some(id)
    }

    /// Returns the id of the namespace of abstract Unix sockets, if the system has those.
    fn network_namespace(&self) -> Option<u64> {
        None
    }

    /// Returns the cgroups of this process, one in each line.
    fn cgroups(&self) -> String {
        String::new()
    }

    /// Returns the resource usage of a process.
    fn process_usage(&self, _pid: u32) -> Option<ProcessUsage> {
        None
    }

    /// Returns the start time of this process, in seconds since the Unix epoch.
    fn start_seconds(&self) -> Option<u64> {
        None
    }

    /// Returns the number of open file descriptors of this process.
    fn open_files(&self) -> Option<usize> {
        Some(fs::read_dir("/dev/fd").ok()?.count())
    }

    /// Returns the bytes that this process has read from and written to disk.
    fn disk_bytes(&self) -> Option<(u64, u64)> {
        None
    }

    /// Returns whether this process ignores SIGHUP, as under `nohup`.
    fn ignores_hangup(&self) -> bool {
        // A child inherits ignored signals, and reading the disposition directly needs unsafe code.
        let child = std::process::Command::new("/bin/sh").args(["-c", "kill -HUP $$"]).output();
        child.is_ok_and(|child| child.status.success())
    }
}

fn allocate_or_extend(file: &File, length: u64) -> io::Result<()> {
    match rustix::fs::fallocate(file, FallocateFlags::empty(), 0, length) {
        // The two codes differ on macOS.
        Err(error) if [Errno::OPNOTSUPP, Errno::NOTSUP].contains(&error) => {
            file.set_len(length.max(file.metadata()?.len()))
        }
        result => Ok(result?),
    }
}
