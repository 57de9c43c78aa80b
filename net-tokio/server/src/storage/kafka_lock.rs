//! Apache Kafka's kind of lock on a folder's `.lock` file (`fcntl`). Most file systems keep it apart from
//! `flock`, the kind that the standard library takes.

use std::fs::File;
use std::io;

use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::io::Errno;

/// Who may have the lock beside us.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockKind {
    /// Others who only read.
    Shared,
    /// Nobody.
    Exclusive,
}

/// Takes the lock until the file is closed, or any other of this process on the same name is; `false`
/// when a broker has it. Where the file system has no such locks no Apache Kafka can run, and it counts
/// as taken.
///
/// # Errors
/// What else the system says.
pub fn kafkas_lock(file: &File, kind: LockKind) -> io::Result<bool> {
    let operation = match kind {
        LockKind::Shared => FlockOperation::NonBlockingLockShared,
        LockKind::Exclusive => FlockOperation::NonBlockingLockExclusive,
    };
    match fcntl_lock(file, operation) {
        Ok(()) | Err(Errno::NOLCK | Errno::NOSYS | Errno::OPNOTSUPP) => Ok(true),
        Err(Errno::AGAIN | Errno::ACCESS) => Ok(false),
        Err(error) => Err(error.into()),
    }
}
