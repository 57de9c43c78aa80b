//! Storage configuration.

/// The point at which a turn counts as persisted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Durability {
    /// On disk: the journal write is followed by `fdatasync`.
    #[default]
    Fsync,
    /// In the operating system's page cache, as with Apache Kafka's defaults. Survives a process
    /// crash, but not a machine crash.
    Os,
}

/// Storage configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct StoreConfig {
    /// The point at which a turn counts as persisted.
    pub durability: Durability,
    /// Size of each of the two journal files. Also limits the size of one turn and the total size
    /// of the queued turns.
    pub journal_bytes: u64,
    /// Maximum bytes of turns per journal write. A single turn may be larger.
    pub journal_write_bytes: u64,
    /// Bytes between entries of the sparse indexes (`log.index.interval.bytes`).
    pub index_interval_bytes: u32,
    /// Size of the in-memory cache of recent batches, over all logs. Batches not yet written to a
    /// segment may exceed it, bounded by the journal size.
    pub cache_bytes: u64,
    /// Interval between checkpoints, if anything has changed.
    pub checkpoint_interval_ms: u64,
    /// Backoff before a failed segment or checkpoint write is retried.
    pub retry_ms: u64,
    /// Read size for file scans.
    pub scan_chunk_bytes: u32,
    /// Bytes that a log buffers in memory before they are written to its segment (0 writes
    /// immediately). A checkpoint or a full cache flushes the buffer. Until then the data is
    /// durable in the journal.
    pub write_behind_bytes: u64,
    /// Approximate maximum number of files that a checkpoint syncs at once.
    pub sync_files_max: usize,
    /// Minimum batch size for a direct write: the batch is written to its segment first, and the
    /// journal stores only a reference. `u64::MAX` disables direct writes, and so does
    /// [`Durability::Fsync`].
    pub direct_write_bytes_min: u64,
    /// Minimum size of a zero-copy read, which returns a file region instead of bytes. Also the
    /// spacing of the recorded batch boundaries at which such a region can begin. `u64::MAX`
    /// disables zero-copy reads.
    pub unread_bytes_min: u64,
}

impl Default for StoreConfig {
    fn default() -> Self {
        Self {
            durability: Durability::Fsync,
            journal_bytes: 64 << 20,
            journal_write_bytes: 8 << 20,
            index_interval_bytes: 4096,
            cache_bytes: 256 << 20,
            checkpoint_interval_ms: 60_000,
            retry_ms: 1_000,
            scan_chunk_bytes: 1 << 20,
            write_behind_bytes: 256 << 10,
            sync_files_max: 2_048,
            direct_write_bytes_min: u64::MAX,
            unread_bytes_min: u64::MAX,
        }
    }
}
