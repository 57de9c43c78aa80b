//! The topic metadata that consumer groups need.
//!
//! Every change is pushed into this image. A group rechecks its subscribed topics when the image
//! version is newer than the one it last processed.

use alloc::vec::Vec;

use verdict_collections::{ChunkMap, ChunkSet};

use super::assignment_key::PartitionsByKey;
use crate::types::{TopicId, TopicName};

/// Ids, names and partition counts of all topics.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(in crate::group) struct GroupTopicsImage {
    by_name: ChunkMap<TopicName, (TopicId, i32)>,
    names: ChunkMap<TopicId, TopicName>,
    /// Increases with every change, also across restarts, because it stays ahead of the metadata
    /// log offset.
    pub(in crate::group) version: u64,
    /// The version at which a topic was last created.
    pub(in crate::group) created_version: u64,
}

impl GroupTopicsImage {
    pub(in crate::group) const fn new() -> Self {
        Self { by_name: ChunkMap::new(), names: ChunkMap::new(), version: 1, created_version: 1 }
    }

    /// Adds a topic or updates its partition count.
    pub(in crate::group) fn put(
        &mut self,
        name: &TopicName,
        id: TopicId,
        partitions: i32,
        at: u64,
    ) {
        self.version = self.version.max(at) + 1;
        if self.names.insert(id, name.clone()).is_none() {
            self.created_version = self.version;
        }
        self.by_name.insert(name.clone(), (id, partitions));
    }

    pub(in crate::group) fn remove(&mut self, id: TopicId, at: u64) {
        let Some(name) = self.names.remove(&id) else { return };
        self.version = self.version.max(at) + 1;
        if self.by_name.get(&name).is_some_and(|(current, _)| *current == id) {
            self.by_name.remove(&name);
        }
    }

    pub(in crate::group) fn id(&self, name: &TopicName) -> Option<TopicId> {
        self.by_name.get(name).map(|(id, _)| *id)
    }

    pub(in crate::group) fn name(&self, id: TopicId) -> Option<&TopicName> {
        self.names.get(&id)
    }

    /// Returns the partition count of a topic, or 0 if it does not exist.
    pub(in crate::group) fn partitions(&self, id: TopicId) -> i32 {
        let known = self.names.get(&id).and_then(|name| self.by_name.get(name));
        known.map_or(0, |(_, partitions)| *partitions)
    }

    pub(super) fn partitions_of(&self, name: &str) -> Option<i32> {
        self.by_name.get(name).map(|(_, partitions)| *partitions)
    }

    pub(in crate::group) fn ids(&self, names: &ChunkSet<TopicName>) -> ChunkSet<TopicId> {
        names.iter().filter_map(|name| self.id(name)).collect()
    }

    pub(super) fn all_names(&self) -> impl Iterator<Item = &TopicName> {
        self.by_name.keys()
    }

    /// Converts topic ids to names, as the classic protocol requires. Deleted topics are omitted.
    pub(super) fn named(&self, partitions: &PartitionsByKey) -> Vec<(TopicName, Vec<i32>)> {
        let named = partitions.iter().filter_map(|(key, one)| {
            Some((self.name(key.topic_id())?.clone(), one.iter().copied().collect()))
        });
        named.collect()
    }

    /// Returns a hash of the names, ids and partition counts of these topics, or 0 if none of them
    /// exists. Verdict uses FNV-1a. Kafka uses a different hash, so it rebalances once after
    /// loading this value.
    pub(super) fn hash(&self, names: &ChunkSet<TopicName>) -> i64 {
        let mut hash = 0xcbf2_9ce4_8422_2325_u64;
        let mut any = false;
        for name in names {
            let Some((id, partitions)) = self.by_name.get(name) else { continue };
            any = true;
            let parts: [&[u8]; 3] =
                [name.as_str().as_bytes(), &id.0.to_be_bytes(), &partitions.to_be_bytes()];
            for byte in parts.into_iter().flatten() {
                hash = (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
            }
        }
        if any { hash.cast_signed() } else { 0 }
    }
}
