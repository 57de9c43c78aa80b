//! The system calls and `/proc` files that only Linux has.

use std::ffi::{OsStr, c_int, c_uint};
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use memmap2::{Advice, MmapMut};
use rustix::fs::{Mode, OFlags};
use rustix::io::{Errno, ReadWriteFlags};
use rustix::ioctl::{Getter, Opcode, ioctl};
use rustix::net::SendFlags;
use rustix::param::clock_ticks_per_second;
use rustix::thread::{disable_transparent_huge_pages, transparent_huge_pages_are_disabled};

use super::{Platform, ProcessUsage};

/// MIPS, PowerPC and SPARC have other numbers, and reject this one.
const SIOCOUTQ: Opcode = 0x5411;

/// The `SYNC_FILE_RANGE_` flags.
const WAIT_BEFORE: c_uint = 1;
const WRITE: c_uint = 2;
const WAIT_AFTER: c_uint = 4;

/// The `statfs` types of local file systems whose `syncfs` waits until all data is on the device.
const TRUSTED: [u32; 6] = [
    0xEF53,      // ext2, ext3, ext4
    0x5846_5342, // xfs
    0x9123_683E, // btrfs
    0xF2F5_2010, // f2fs
    0x0102_1994, // tmpfs: never durable anyway
    0x794C_7630, // overlayfs: delegates to the underlying file system
];

/// The numbers of fields in `/proc/PID/stat`, as in proc_pid_stat(5).
const USER_TICKS: usize = 14;
const SYSTEM_TICKS: usize = 15;
const START_TICKS: usize = 22;

pub(super) struct Linux;

impl Platform for Linux {
    fn allocate(&self, file: &File, length: u64) -> io::Result<()> {
        super::allocate_or_extend(file, length)
    }

    fn open_direct(&self, path: &Path) -> io::Result<File> {
        let flags = OFlags::RDWR | OFlags::DIRECT | OFlags::CLOEXEC;
        Ok(rustix::fs::open(path, flags, Mode::empty())?.into())
    }

    fn prefer_huge_pages(&self, buffer: &MmapMut) {
        // The allocator disables them for the whole process, so they are enabled while the buffer gets its pages.
        // It also works without them, so errors are ignored.
        let were_disabled = transparent_huge_pages_are_disabled().unwrap_or(false);
        let _ = disable_transparent_huge_pages(false);
        let _ = buffer.advise(Advice::HugePage).and_then(|()| buffer.advise(Advice::PopulateWrite));
        let _ = disable_transparent_huge_pages(were_disabled);
    }

    fn write_out(&self, file: &File, bytes: &Range<u64>) -> io::Result<()> {
        sync_range(file, bytes, WAIT_BEFORE | WRITE | WAIT_AFTER)
    }

    /// `syncfs` reports errors since Linux 5.8, and on overlayfs since 5.12.
    fn can_sync_file_system(&self, dir: &File) -> bool {
        // Use `uname`, because services and containers may have restricted access to /proc.
        let version = parse_version(&rustix::system::uname().release().to_string_lossy());
        let is_trusted = rustix::fs::fstatfs(dir)
            .is_ok_and(|stats| TRUSTED.iter().any(|kind| stats.f_type as u64 == u64::from(*kind)));
        is_trusted && version >= Some((5, 12))
    }

    fn sync_file_system(&self, dir: &File) -> io::Result<()> {
        Ok(rustix::fs::syncfs(dir)?)
    }

    fn clone_file(&self, from: &File, to: &File) -> bool {
        rustix::fs::ioctl_ficlone(to, from).is_ok()
    }

    fn is_cached(&self, file: &File, position: u64) -> bool {
        let mut byte = [0];
        let buffers = &mut [io::IoSliceMut::new(&mut byte)];
        rustix::io::preadv2(file, buffers, position, ReadWriteFlags::NOWAIT) != Err(Errno::AGAIN)
    }

    fn send_file(
        &self,
        socket: BorrowedFd<'_>,
        file: &File,
        mut position: u64,
        count: usize,
    ) -> io::Result<usize> {
        Ok(rustix::fs::sendfile(socket, file, Some(&mut position), count)?)
    }

    fn send_before_more(&self, socket: BorrowedFd<'_>, bytes: &[u8]) -> io::Result<usize> {
        Ok(rustix::net::send(socket, bytes, SendFlags::MORE)?)
    }

    #[expect(unsafe_code, reason = "rustix has no safe function for this ioctl")]
    fn unsent_bytes(&self, socket: BorrowedFd<'_>) -> Option<usize> {
        // SAFETY: For a socket, this request writes one `int`.
        let bytes = unsafe { ioctl(socket, Getter::<SIOCOUTQ, c_int>::new()) };
        usize::try_from(bytes.ok()?).ok()
    }

    fn unix_address(&self, name: &OsStr) -> io::Result<SocketAddr> {
        match name.as_bytes() {
            [b'@', name @ ..] => SocketAddr::from_abstract_name(name),
            _ => SocketAddr::from_pathname(name),
        }
    }

    fn boot_id(&self) -> Option<String> {
        Some(read_proc("sys/kernel/random/boot_id").trim().to_owned()).filter(|id| !id.is_empty())
    }

    fn network_namespace(&self) -> Option<u64> {
        fs::metadata("/proc/thread-self/ns/net").ok().map(|namespace| namespace.ino())
    }

    fn cgroups(&self) -> String {
        read_proc("self/cgroup")
    }

    fn process_usage(&self, pid: u32) -> Option<ProcessUsage> {
        let stat = read_proc(&format!("{pid}/stat"));
        let ticks = stat_field(&stat, USER_TICKS)? + stat_field(&stat, SYSTEM_TICKS)?;
        Some(ProcessUsage {
            cpu: Duration::from_millis(ticks * 1_000 / clock_ticks_per_second()),
            resident_kib: named_value(&read_proc(&format!("{pid}/status")), "VmRSS:")?,
        })
    }

    fn start_seconds(&self) -> Option<u64> {
        let ticks = stat_field(&read_proc("self/stat"), START_TICKS)?;
        Some(named_value(&read_proc("stat"), "btime")? + ticks / clock_ticks_per_second())
    }

    fn open_files(&self) -> Option<usize> {
        Some(fs::read_dir("/proc/self/fd").ok()?.count())
    }

    fn disk_bytes(&self) -> Option<(u64, u64)> {
        let io = read_proc("self/io");
        named_value(&io, "read_bytes:").zip(named_value(&io, "write_bytes:"))
    }
}

/// Calls `sync_file_range`, which neither std nor rustix provides.
fn sync_range(file: &File, bytes: &Range<u64>, flags: c_uint) -> io::Result<()> {
    #[expect(
        unsafe_code,
        reason = "the call takes only a file descriptor and integers, and accesses no memory"
    )]
    unsafe extern "C" {
        safe fn sync_file_range(fd: BorrowedFd<'_>, from: i64, length: i64, flags: c_uint)
        -> c_int;
    }

    let length = (bytes.end - bytes.start).cast_signed();
    if sync_file_range(file.as_fd(), bytes.start.cast_signed(), length, flags) == 0 {
        Ok(())
    } else {
        Err(io::Error::last_os_error())
    }
}

/// Parses the major and minor version of a kernel release.
fn parse_version(release: &str) -> Option<(u32, u32)> {
    let mut numbers = release.split(|c: char| !c.is_ascii_digit());
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

/// Returns an empty text if the file cannot be read.
fn read_proc(path: &str) -> String {
    String::from_utf8_lossy(&fs::read(Path::new("/proc").join(path)).unwrap_or_default()).into()
}

fn stat_field(stat: &str, number: usize) -> Option<u64> {
    // The second field is the command in parentheses, which may contain any character.
    let (_, from_third) = stat.rsplit_once(')')?;
    from_third.split_whitespace().nth(number - 3)?.parse().ok()
}

fn named_value(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::os::fd::OwnedFd;

    use super::*;

    #[test]
    fn kernel_version_is_parsed() {
        assert_eq!(parse_version("5.8.0-generic"), Some((5, 8)));
        assert_eq!(parse_version("6.18.44-fc-v657\n"), Some((6, 18)));
        assert_eq!(parse_version("x"), None);
    }

    #[test]
    fn write_out_accepts_a_file_and_rejects_a_pipe() {
        Linux.write_out(&tempfile::tempfile().unwrap(), &(5 << 30..6 << 30)).unwrap();
        let pipe = File::from(OwnedFd::from(io::pipe().unwrap().1));
        assert_eq!(Linux.write_out(&pipe, &(0..1)).unwrap_err().kind(), io::ErrorKind::NotSeekable);
    }

    #[test]
    fn usage_of_current_process_is_readable() {
        assert!(Linux.process_usage(std::process::id()).unwrap().resident_kib > 0);
        assert!(Linux.start_seconds().unwrap() > 1_000_000_000);
    }

    #[test]
    fn command_name_does_not_shift_the_fields_of_stat() {
        let stat = "1 (a) b) S 4 5 6 7 8 9 10 11 12 13 14 15";
        assert_eq!(stat_field(stat, USER_TICKS), Some(14));
    }
}
