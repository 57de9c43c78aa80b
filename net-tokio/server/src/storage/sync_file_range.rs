//! A part of a file sent to its disk: `sync_file_range`, which neither std nor rustix has.
//!
//! It makes nothing durable. Neither the file's length nor the disk's own cache is looked after.

use std::fs::File;
use std::io;
use std::ops::Range;

/// Writes what the page cache has changed of these bytes, and waits for that.
#[cfg(target_os = "linux")]
pub(super) fn write_out(file: &File, bytes: &Range<u64>) -> io::Result<()> {
    use std::ffi::{c_int, c_uint};
    use std::os::fd::{AsFd, BorrowedFd};

    /// `SYNC_FILE_RANGE_WAIT_BEFORE`, `_WRITE` and `_WAIT_AFTER`.
    const WRITE_AND_WAIT: c_uint = 1 | 2 | 4;

    #[expect(
        unsafe_code,
        reason = "it takes an open file and numbers, and touches no memory of ours"
    )]
    unsafe extern "C" {
        safe fn sync_file_range(fd: BorrowedFd<'_>, from: i64, length: i64, flags: c_uint)
        -> c_int;
    }

    let (from, length) = (bytes.start.cast_signed(), (bytes.end - bytes.start).cast_signed());
    if sync_file_range(file.as_fd(), from, length, WRITE_AND_WAIT) == 0 {
        Ok(())
    } else {
        Err(io::Error::last_os_error())
    }
}

/// Other systems have nothing like it.
#[cfg(not(target_os = "linux"))]
pub(super) fn write_out(_file: &File, _bytes: &Range<u64>) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::os::fd::OwnedFd;

    use super::*;

    #[test]
    fn the_system_takes_a_part_of_a_file_and_says_what_it_does_not_take() {
        write_out(&tempfile::tempfile().unwrap(), &(5 << 30..6 << 30)).unwrap();
        let pipe = File::from(OwnedFd::from(io::pipe().unwrap().1));
        assert_eq!(write_out(&pipe, &(0..1)).unwrap_err().kind(), io::ErrorKind::NotSeekable);
    }
}
