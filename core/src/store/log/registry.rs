//! All logs of a node.

use alloc::string::String;

use verdict_collections::{ChunkMap, ChunkSet};

use super::Log;
use super::cache::BatchCache;
use crate::types::PartitionId;

/// The logs, indexed by id and by directory name.
#[derive(Clone, Debug)]
pub(crate) struct LogRegistry {
    pub(crate) by_id: ChunkMap<PartitionId, Log>,
    /// Logs that exist but are not served because their durable data is corrupt.
    pub(crate) corrupt: ChunkSet<PartitionId>,
    /// The log that owns each directory.
    pub(crate) by_dir: ChunkMap<String, PartitionId>,
    /// Number of logs created since startup.
    pub(crate) created: u64,
    pub(crate) cache: BatchCache,
}

impl LogRegistry {
    /// Creates an empty registry with a batch cache of `cache_bytes`.
    pub(crate) const fn new(cache_bytes: u64) -> Self {
        Self {
            by_id: ChunkMap::new(),
            corrupt: ChunkSet::new(),
            by_dir: ChunkMap::new(),
            created: 0,
            cache: BatchCache::new(cache_bytes),
        }
    }

    /// Removes a log and its cached batches.
    pub(crate) fn remove(&mut self, id: PartitionId) -> Option<Log> {
        let log = self.by_id.remove(&id)?;
        self.cache.dropped(&log);
        self.by_dir.remove(&log.dir.name);
        Some(log)
    }
}
