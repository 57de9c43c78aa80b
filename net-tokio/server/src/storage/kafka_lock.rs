//! The `fcntl` lock that Apache Kafka takes on a directory's `.lock` file. On most file systems it
//! is independent of `flock`, which the standard library uses.

use std::fs::File;
use std::io;

use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::io::Errno;

/// The mode of a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockKind {
    /// A read lock, which other readers can hold at the same time.
    Shared,
    /// A write lock, which excludes all other processes.
    Exclusive,
}

/// Tries to take the lock, and returns false if another process holds it. The lock is released when
/// this process closes any descriptor of the file. Returns true on a file system without `fcntl`
/// locks, because Apache Kafka cannot run there.
///
/// # Errors
/// Any other error from `fcntl`.
pub fn try_kafka_lock(file: &File, kind: LockKind) -> io::Result<bool> {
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
