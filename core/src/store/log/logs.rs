//! All logs of a node.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;

use super::Log;
use super::cache::Cache;
use crate::types::PartitionId;

/// The logs, indexed by id and by directory name.
#[derive(Clone, Debug)]
pub(crate) struct Logs {
    pub(crate) by_id: BTreeMap<PartitionId, Log>,
    /// Logs that exist but are not served because their durable data is corrupt.
    pub(crate) damaged: BTreeSet<PartitionId>,
    /// The log that owns each directory.
    pub(crate) folders: BTreeMap<String, PartitionId>,
    /// Number of logs created since startup.
    pub(crate) created: u64,
    pub(crate) cache: Cache,
}

impl Logs {
    /// Creates an empty registry with a batch cache of `cache_bytes`.
    pub(crate) const fn new(cache_bytes: u64) -> Self {
        Self {
            by_id: BTreeMap::new(),
            damaged: BTreeSet::new(),
            folders: BTreeMap::new(),
            created: 0,
            cache: Cache::new(cache_bytes),
        }
    }

    /// Removes a log and its cached batches.
    pub(crate) fn remove(&mut self, id: PartitionId) -> Option<Log> {
        let log = self.by_id.remove(&id)?;
        self.cache.dropped(&log);
        self.folders.remove(&log.folder.name);
        Some(log)
    }
}
