//! The open partitions, with an index of the compacted ones so that the cleaner does not have to
//! scan them all.

use alloc::vec::Vec;
use core::ops::Deref;

use verdict_collections::{ChunkMap, ChunkSet, IndexedMap};

use super::OnPersisted;
use super::component_configs::segment_bytes;
use crate::config::BrokerConfig;
use crate::partition::{AbortedTxn, LogConfig, Partition};
use crate::store::Store;
use crate::types::{Offset, PartitionId, ProducerId};

/// The open partitions.
#[derive(Clone, Debug, Default)]
pub(crate) struct OpenPartitions {
    all: IndexedMap<PartitionId, Partition>,
    compacted: ChunkSet<PartitionId>,
    /// The partitions that another process or an earlier leader epoch has served, each with the number
    /// of connections that were opened before this leader took over from another broker.
    inherited: ChunkMap<PartitionId, u64>,
    /// Whether any partition has had a `compression.type` other than `producer` since startup.
    may_recompress: bool,
    /// The sum of [`Partition::producer_count`].
    producer_count: usize,
    /// The sum of [`Partition::aborted_count`].
    aborted_count: usize,
    /// The highest producer id that was loaded, or admitted below the limit on producers.
    pub(crate) highest_admitted_id: ProducerId,
    /// Whether producers have been forgotten that the checkpoints in a bucket still have.
    pub(crate) has_forgotten_producers: bool,
}

impl Deref for OpenPartitions {
    type Target = IndexedMap<PartitionId, Partition>;

    fn deref(&self) -> &Self::Target {
        &self.all
    }
}

impl OpenPartitions {
    /// Returns a partition for a change that adds and removes no producer or aborted transaction.
    pub(crate) fn get_mut(&mut self, id: &PartitionId) -> Option<&mut Partition> {
        self.all.get_mut(id)
    }

    /// Applies a change that may add or remove producers or aborted transactions.
    #[inline]
    pub(super) fn update<T>(
        &mut self,
        id: PartitionId,
        change: impl FnOnce(&mut Partition) -> T,
    ) -> Option<T> {
        let partition = self.all.get_mut(&id)?;
        self.producer_count -= partition.producer_count();
        self.aborted_count -= partition.aborted_count();
        let result = change(partition);
        self.aborted_count += partition.aborted_count();
        self.producer_count += partition.producer_count();
        Some(result)
    }

    /// Forgets the producers that have been idle longest, and at least since `idle_since_ms`, until at most
    /// `count` are left. Each step takes all of one partition's oldest interval.
    pub(crate) fn forget_idle_producers(
        &mut self,
        count: usize,
        idle_since_ms: i64,
        store: &mut Store,
    ) {
        let oldest = |(id, log): (&PartitionId, &Partition)| {
            Some((log.longest_idle_since_ms().filter(|since| *since <= idle_since_ms)?, *id))
        };
        let mut candidates: ChunkSet<_> = self.all.iter().filter_map(oldest).collect();
        while self.producer_count > count
            && let Some((_, id)) = candidates.pop_first()
        {
            let before = self.producer_count;
            let next = self.update(id, |log| {
                log.forget_longest_idle(idle_since_ms);
                oldest((&id, log))
            });
            candidates.extend(next.flatten());
            if self.producer_count < before {
                // A restart would otherwise load them again.
                store.renew_snapshot(id);
                self.has_forgotten_producers = true;
            }
        }
    }

    pub(crate) const fn producer_count(&self) -> usize {
        self.producer_count
    }

    pub(crate) const fn aborted_count(&self) -> usize {
        self.aborted_count
    }

    fn uncount(&mut self, old: &Partition) {
        self.producer_count -= old.producer_count();
        self.aborted_count -= old.aborted_count();
    }

    pub(super) fn insert(&mut self, id: PartitionId, partition: Partition) {
        self.set_compacted(id, partition.config().compacted);
        self.may_recompress |= partition.config().compression.is_some();
        self.highest_admitted_id =
            self.highest_admitted_id.max(partition.highest_producer_id().unwrap_or(0));
        self.producer_count += partition.producer_count();
        self.aborted_count += partition.aborted_count();
        if let Some(old) = self.all.insert(id, partition) {
            self.uncount(&old);
        }
    }

    pub(super) fn remove(&mut self, id: &PartitionId) -> Option<Partition> {
        self.compacted.remove(id);
        self.inherited.remove(id);
        self.all.remove(id).inspect(|old| self.uncount(old))
    }

    pub(super) fn set_inherited(&mut self, id: PartitionId, earlier_connections: u64) {
        self.inherited.insert(id, earlier_connections);
    }

    /// Returns whether another broker may have led a partition since a connection was opened.
    pub(crate) fn has_moved_since(&self, id: PartitionId, connection: u64) -> bool {
        self.inherited.get(&id).is_some_and(|earlier| connection <= *earlier)
    }

    pub(crate) fn had_earlier_leader(&self, id: PartitionId) -> bool {
        self.inherited.contains_key(&id)
    }

    /// Sets the configuration of a partition if it is open. All config changes must go through this
    /// method to keep the index current.
    pub(super) fn set_config(&mut self, id: PartitionId, config: &LogConfig) {
        if let Some(partition) = self.all.get_mut(&id) {
            partition.set_config(config.clone());
            self.set_compacted(id, config.compacted);
            self.may_recompress |= config.compression.is_some();
        }
    }

    /// Returns `false` if no batch needs, or waits for, recompression.
    pub(crate) const fn may_recompress(&self) -> bool {
        self.may_recompress
    }

    /// Returns the partitions whose log is compacted.
    pub(super) fn compacted(&self) -> impl Iterator<Item = &Partition> {
        self.compacted.iter().filter_map(|id| self.all.get(id))
    }

    fn set_compacted(&mut self, id: PartitionId, compacted: bool) {
        if compacted {
            self.compacted.insert(id);
        } else {
            self.compacted.remove(&id);
        }
    }

    pub(super) fn log_cleaned(&mut self, id: PartitionId, end: Offset, left: Vec<AbortedTxn>) {
        self.update(id, |partition| partition.cleaned(end, left));
    }

    /// Applies new log start offsets as soon as the turn is on the local disk, because the log's
    /// files are trimmed at that point. A fetch below the new start must then be rejected instead
    /// of being served from the remaining data.
    pub(super) fn apply_log_start_offsets(&mut self, waiting: &[OnPersisted]) {
        for action in waiting {
            if let &OnPersisted::LogStart { partition, offset, .. } = action {
                self.update(partition, |log| log.begin_at(offset));
            }
        }
    }

    /// Passes the segment roll limits of a log to the store.
    pub(super) fn set_segment_limits(
        &self,
        id: PartitionId,
        config: &BrokerConfig,
        store: &mut Store,
    ) {
        if let Some(partition) = self.get(&id) {
            let log = partition.config();
            store.set_segment_limits(id, segment_bytes(log, config), log.segment_ms);
        }
    }

    pub(super) fn check_invariants(&self) {
        let producers: usize = self.all.values().map(Partition::producer_count).sum();
        assert_eq!(self.producer_count, producers, "the number of producers");
        let aborted: usize = self.all.values().map(Partition::aborted_count).sum();
        assert_eq!(self.aborted_count, aborted, "the number of aborted transactions");
        for (id, partition) in self.all.iter() {
            partition.check_invariants();
            let log = partition.config();
            assert_eq!(self.compacted.contains(id), log.compacted, "cleanup.policy of {id:?}");
            assert!(self.may_recompress || log.compression.is_none(), "compression.type of {id:?}");
        }
    }

    pub(super) fn check_segment_limits(&self, config: &BrokerConfig, store: &Store) {
        // The metadata log rolls only for a snapshot.
        for (id, partition) in self.all.iter().filter(|(id, _)| **id != PartitionId::METADATA) {
            let log = partition.config();
            store.check_segment_limits(*id, segment_bytes(log, config), log.segment_ms);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{TopicId, TopicPartition};

    #[test]
    fn compacted_index_follows_partition_config() {
        let id = |partition| PartitionId { topic_id: TopicId(1), partition };
        let config = |compacted| LogConfig { compacted, ..LogConfig::default() };
        let mut partitions = OpenPartitions::default();
        for (partition, compacted) in [(0, true), (1, false), (2, true)] {
            let topic = TopicPartition::new("t", partition);
            let new = Partition::new(id(partition), topic, config(compacted), 0);
            partitions.insert(id(partition), new);
        }
        let compacted = |partitions: &OpenPartitions| -> Vec<i32> {
            partitions.compacted().map(|partition| partition.id().partition).collect()
        };
        assert_eq!(compacted(&partitions), [0, 2]);
        partitions.set_config(id(1), &config(true));
        partitions.set_config(id(2), &config(false));
        partitions.set_config(id(9), &config(true));
        assert_eq!(compacted(&partitions), [0, 1]);
        partitions.remove(&id(0));
        assert_eq!(compacted(&partitions), [1]);
    }
}
