//! All logs of a node.

use alloc::string::String;
use alloc::vec::Vec;

use verdict_collections::{ChunkMap, ChunkSet, IndexedMap};

use super::Log;
use super::cache::BatchCache;
use crate::damage::DamageLog;
use crate::types::PartitionId;

/// The damage that the store has found.
#[derive(Clone, Debug, Default)]
pub(crate) struct DamageState {
    pub(crate) log: DamageLog,
    /// Whether the local segments are only a cache of logs that are stored elsewhere.
    pub(crate) is_cache: bool,
    /// The logs whose cached segments are corrupt.
    pub(crate) corrupt_caches: Vec<PartitionId>,
    /// The ranges of objects whose downloaded copies must not be used again.
    pub(crate) suspect_downloads: Vec<crate::io::FilePath>,
    pub(crate) rereads: crate::damage::rereads::Rereads,
    /// Whether recovery may skip journal turns that cannot be rebuilt. Only a repair sets this.
    pub(crate) accepts_loss: bool,
    /// Whether the file with a rebuilt journal must be removed after the next checkpoint.
    pub(crate) has_rebuilt_journal: bool,
}

/// The logs, indexed by id and by directory name.
#[derive(Clone, Debug)]
pub(crate) struct LogRegistry {
    pub(crate) by_id: IndexedMap<PartitionId, Log>,
    /// Logs that exist but are not served because their durable data is corrupt.
    pub(crate) corrupt: ChunkSet<PartitionId>,
    /// The log that owns each directory.
    pub(crate) by_dir: ChunkMap<String, PartitionId>,
    /// Number of logs created since startup.
    pub(crate) created: u64,
    pub(crate) cache: BatchCache,
    /// Logs that have changed since the last checkpoint began.
    pub(crate) dirty: ChunkSet<PartitionId>,
    pub(crate) damage: DamageState,
}

impl LogRegistry {
    /// Creates an empty registry with a batch cache of `cache_bytes`.
    pub(crate) fn new(cache_bytes: u64) -> Self {
        Self {
            dirty: ChunkSet::new(),
            damage: DamageState::default(),
            by_id: IndexedMap::default(),
            corrupt: ChunkSet::new(),
            by_dir: ChunkMap::new(),
            created: 0,
            cache: BatchCache::new(cache_bytes),
        }
    }

    /// Returns the dirty logs, and marks them as clean.
    pub(crate) fn take_dirty(&mut self) -> ChunkSet<PartitionId> {
        for id in &self.dirty {
            if let Some(log) = self.by_id.get_mut(id) {
                log.is_marked_dirty = false;
            }
        }
        core::mem::take(&mut self.dirty)
    }

    /// Removes a log and its cached batches.
    pub(crate) fn remove(&mut self, id: PartitionId) -> Option<Log> {
        let log = self.by_id.remove(&id)?;
        self.cache.dropped(&log);
        self.by_dir.remove(&log.dir.name);
        Some(log)
    }
}
