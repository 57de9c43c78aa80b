//! The data directory: one trait, the real disk, and a disk in memory that can lose power.

mod cache_dir;
mod dirty_ranges;
mod disk;
pub(crate) mod disk_usage;
pub(crate) mod file_regions;
mod handle_cache;
mod io_hints;
mod kafka_dir;
mod kafka_lock;
mod memory;
mod sync_all;
mod sync_file_range;
mod write_back;

use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use verdict_core::io::{FileOp, FileResult, FileRun};

#[cfg(not(madsim))]
pub use self::cache_dir::MOVED;
#[cfg(not(madsim))]
pub use self::cache_dir::is_one as is_cache;
pub use self::disk::{DataDir, DataDirError, DiskFiles};
pub use self::io_hints::Lights;
pub(crate) use self::io_hints::{WIDE_PIECE_BYTES, Wish};
pub use self::kafka_dir::{UNFINISHED_IMPORT, is_verdicts};
pub use self::kafka_lock::{LockKind, kafkas_lock};
pub use self::memory::{MemoryDisk, MemoryFiles, PowerLoss};

/// Performs file operations, from two lanes at once.
pub trait Files: Send + Sync + 'static {
    /// Performs one operation to its end. May block.
    fn perform(&self, op: FileOp) -> FileResult;

    /// How long the lane is to wait before the operation is performed. Only disks in memory have an
    /// opinion; it is what lets a crash fall between two operations. Who has one goes through its lane,
    /// however short it is.
    fn latency(&self, _op: &FileOp) -> Option<Duration> {
        None
    }

    /// Opens the file in which an answer left bytes, so that they can be sent from there. To be
    /// called before the node is given anything else: afterwards the name may be another file's.
    /// `None` where that cannot be done, or too many are open: the bytes are to be read at once.
    fn open(&self, _run: &FileRun) -> Option<OpenRun> {
        None
    }

    /// The signs that its work in the background goes by; `None` where it has none.
    fn lights(&self) -> Option<Arc<Lights>> {
        None
    }

    /// The volume that the files are on; `None` where there is none, or it does not say.
    fn volume(&self) -> Option<Volume> {
        None
    }
}

/// How large a volume is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Volume {
    /// Bytes in all.
    pub total_bytes: u64,
    /// Bytes that the broker may still fill.
    pub usable_bytes: u64,
}

/// Bytes of an open file, which stay what they are whatever becomes of its name.
pub struct OpenRun {
    /// The file.
    pub file: Arc<File>,
    /// Where they begin.
    pub position: u64,
    /// How many they are.
    pub length: u64,
    /// Counts those that are open.
    _open: Arc<()>,
}
