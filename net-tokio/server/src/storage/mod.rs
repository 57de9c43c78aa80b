//! Access to the data directory: the file system trait, its implementation on disk, and an
//! in-memory implementation that can simulate power loss.

mod cache_dir;
mod dir_names;
mod direct_journal;
mod dirty_ranges;
mod disk;
pub(crate) mod disk_usage;
pub(crate) mod file_regions;
mod handle_cache;
mod in_memory_disk;
mod io_hints;
mod kafka_dir;
mod kafka_lock;
pub(crate) mod prefetch;
#[doc(hidden)]
pub mod private_files;
mod stopped_logs;
mod sync_all;
mod write_back;

use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use verdict_core::io::{FileOp, FileRegion, FileResult};

pub(crate) use self::cache_dir::EVIDENCE_FILES;
pub use self::cache_dir::MOVED_MARKER_FILE;
pub use self::cache_dir::is_cache_dir as is_cache;
#[doc(hidden)]
pub use self::dir_names::DirNames;
pub use self::disk::{DataDir, DataDirError, DiskFiles};
pub use self::in_memory_disk::MemoryDisk;
pub use self::in_memory_disk::MemoryFiles;
pub use self::in_memory_disk::PowerLoss;
pub use self::io_hints::IoHints;
pub(crate) use self::io_hints::{LARGE_CHUNK_BYTES, WriteBackPolicy};
pub use self::kafka_dir::{UNFINISHED_IMPORT, is_verdict_dir};
pub use self::kafka_lock::{LockKind, try_kafka_lock};
#[doc(hidden)]
pub use self::stopped_logs::stopped_logs;

/// Performs file operations. Several I/O workers call it concurrently.
pub trait FileSystem: Send + Sync + 'static {
    /// Performs one operation to completion. May block.
    fn perform(&self, op: FileOp) -> FileResult;

    /// Returns the simulated delay before an operation. Only in-memory disks return one, which lets
    /// a crash occur between two operations. An operation with a delay, even of zero, always goes
    /// through its I/O queue.
    fn latency(&self, _op: &FileOp) -> Option<Duration> {
        None
    }

    /// Opens a file region of a response for zero-copy sending. Must be called before the node
    /// receives another input, after which the path may refer to a different file. Returns `None`
    /// if the region cannot be opened; the caller must then read the bytes
    /// immediately.
    fn open(&self, _run: &FileRegion) -> Option<OpenRegion> {
        None
    }

    /// Returns the number of regions that may still be opened.
    fn free_regions(&self) -> usize {
        usize::MAX
    }

    /// Returns the hints that control background write-back, or `None` if there is no write-back.
    fn lights(&self) -> Option<Arc<IoHints>> {
        None
    }

    /// Returns the identity of a file that stays locked while this value exists. No other open file
    /// on this host has it.
    fn lock_id(&self) -> Option<String> {
        None
    }

    /// Returns the size of the volume that holds the files, or `None` if it is unknown.
    fn volume(&self) -> Option<VolumeUsage> {
        None
    }
}

/// The size of a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VolumeUsage {
    /// The total size in bytes.
    pub total_bytes: u64,
    /// The bytes that are available to the broker.
    pub usable_bytes: u64,
}

/// A region of an open file. It stays readable even if the file is renamed or removed.
pub struct OpenRegion {
    /// The file.
    pub file: Arc<File>,
    /// The position of the region in the file.
    pub position: u64,
    /// The length of the region in bytes.
    pub length: u64,
    pub(crate) prefetcher: Arc<prefetch::Prefetcher>,
    /// A token whose reference count is the number of open regions.
    _open: Arc<()>,
}
