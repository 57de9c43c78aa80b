//! Transfers one file into the target: by reflink if the file system supports it, by hard link if
//! the file is immutable, and otherwise by copying.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::io::Errno;
use verdict_server::platform::platform;
use verdict_server::storage::private_files;

use super::error::ImportFailure;

/// The method by which a file was transferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TransferMethod {
    /// A reflink: the files share their blocks until one is modified.
    Cloned,
    /// A hard link.
    Linked,
    /// A full copy.
    Copied,
}

/// Transfers the first `size` bytes of a file, or all of it if `size` is `None`. `is_closed` means
/// that neither side will modify the file, which allows a hard link.
pub(crate) fn transfer_file(
    source: &Path,
    target: &Path,
    size: Option<u64>,
    is_closed: bool,
) -> Result<TransferMethod, ImportFailure> {
    let from = File::open(source).map_err(ImportFailure::io(source))?;
    let metadata = from.metadata().map_err(ImportFailure::io(source))?;
    let size = size.unwrap_or(metadata.len());
    let to = private_files::options()
        .write(true)
        .create_new(true)
        .open(target)
        .map_err(ImportFailure::io(target))?;
    if platform().clone_file(&from, &to) {
        if metadata.len() > size {
            to.set_len(size).map_err(ImportFailure::io(target))?;
        }
        return Ok(TransferMethod::Cloned);
    }
    // Link only files that this user owns. Hard links share their owner, so a `chown` of the target
    // would also change the source.
    let is_owner = metadata.uid() == rustix::process::geteuid().as_raw();
    if is_closed && is_owner && metadata.len() == size {
        drop(to);
        fs::remove_file(target).map_err(ImportFailure::io(target))?;
        match fs::hard_link(source, target) {
            Ok(()) => return Ok(TransferMethod::Linked),
            // The target is on another file system, or hard links are not supported or permitted.
            Err(error) if is_link_unsupported(&error) => {}
            Err(error) => return Err(ImportFailure::Io { path: target.to_owned(), error }),
        }
    }
    let mut to = private_files::create(target).map_err(ImportFailure::io(target))?;
    let copied = io::copy(&mut from.take(size), &mut to).map_err(ImportFailure::io(target))?;
    if copied < size {
        let error =
            io::Error::new(io::ErrorKind::UnexpectedEof, "the file was truncated during the copy");
        return Err(ImportFailure::Io { path: source.to_owned(), error });
    }
    Ok(TransferMethod::Copied)
}

fn is_link_unsupported(error: &io::Error) -> bool {
    let codes =
        [Errno::XDEV, Errno::PERM, Errno::ACCESS, Errno::MLINK, Errno::OPNOTSUPP, Errno::NOTSUP];
    codes.iter().any(|code| error.raw_os_error() == Some(code.raw_os_error()))
}
