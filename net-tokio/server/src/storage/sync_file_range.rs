//! A binding for `sync_file_range`, which neither std nor rustix provides.
//!
//! It does not make data durable, because it flushes neither the file's metadata nor the disk's
//! write cache.

use std::ffi::c_uint;
use std::fs::File;
use std::io;
use std::ops::Range;

/// The `SYNC_FILE_RANGE_` flags.
const WAIT_BEFORE: c_uint = 1;
const WRITE: c_uint = 2;
const WAIT_AFTER: c_uint = 4;

/// Writes back the dirty pages in a range and waits for completion.
pub(super) fn write_out(file: &File, bytes: &Range<u64>) -> io::Result<()> {
    call(file, bytes, WAIT_BEFORE | WRITE | WAIT_AFTER)
}

/// Starts to write back the dirty pages in a range. Only a call that waits consumes a write error, so
/// the file's next sync still reports it.
pub(super) fn start_write_out(file: &File, bytes: &Range<u64>) {
    let _ = call(file, bytes, WRITE);
}

#[cfg(target_os = "linux")]
fn call(file: &File, bytes: &Range<u64>, flags: c_uint) -> io::Result<()> {
    use std::ffi::c_int;
    use std::os::fd::{AsFd, BorrowedFd};

    #[expect(
        unsafe_code,
        reason = "the call takes only a file descriptor and integers, and accesses no memory"
    )]
    unsafe extern "C" {
        safe fn sync_file_range(fd: BorrowedFd<'_>, from: i64, length: i64, flags: c_uint)
        -> c_int;
    }

    let (from, length) = (bytes.start.cast_signed(), (bytes.end - bytes.start).cast_signed());
    if sync_file_range(file.as_fd(), from, length, flags) == 0 {
        Ok(())
    } else {
        Err(io::Error::last_os_error())
    }
}

/// Returns `Unsupported`, because other systems have no equivalent.
#[cfg(not(target_os = "linux"))]
fn call(_file: &File, _bytes: &Range<u64>, _flags: c_uint) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::os::fd::OwnedFd;

    use super::*;

    #[test]
    fn write_out_accepts_a_file_and_rejects_a_pipe() {
        write_out(&tempfile::tempfile().unwrap(), &(5 << 30..6 << 30)).unwrap();
        let pipe = File::from(OwnedFd::from(io::pipe().unwrap().1));
        assert_eq!(write_out(&pipe, &(0..1)).unwrap_err().kind(), io::ErrorKind::NotSeekable);
    }
}
