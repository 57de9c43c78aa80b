//! Creates the files and directories that hold a broker's data, without any permission for other users.
//!
//! The umask still decides what the group gets, and existing files keep their mode. Changing the umask
//! instead would affect reports, and the other files of a program that embeds the server.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;

const FILE_MODE: u32 = 0o660;
const DIR_MODE: u32 = 0o770;

/// Like [`File::options`].
#[must_use]
pub fn options() -> OpenOptions {
    let mut options = File::options();
    options.mode(FILE_MODE);
    options
}

/// Like [`File::create`].
///
/// # Errors
/// Any error from the file system.
pub fn create(path: &Path) -> io::Result<File> {
    options().write(true).create(true).truncate(true).open(path)
}

/// Like [`fs::write`].
///
/// # Errors
/// Any error from the file system.
pub fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    create(path)?.write_all(bytes)
}

/// Like [`fs::create_dir`].
///
/// # Errors
/// Any error from the file system.
pub fn create_dir(path: &Path) -> io::Result<()> {
    DirBuilder::new().mode(DIR_MODE).create(path)
}

/// Like [`fs::create_dir_all`].
///
/// # Errors
/// Any error from the file system.
pub fn create_dir_all(path: &Path) -> io::Result<()> {
    DirBuilder::new().mode(DIR_MODE).recursive(true).create(path)
}

/// Creates a directory that the operator has named, unless it exists. Missing ancestors get the usual
/// mode, because the directory may later be given to another user.
///
/// # Errors
/// Any error from the file system.
pub fn create_root(path: &Path) -> io::Result<()> {
    if !path.exists() {
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
    }
    create_dir_all(path)
}
