//! Deletes logs, and keeps their producer state for a recreated log of the same name.

use verdict_collections::ChunkMap;

use super::{Broker, BrokerTimer, OnPersisted, OpenPartitions};
use crate::metadata::MetadataImage;
use crate::partition::{InitialSequences, Partition};
use crate::types::{PartitionId, TopicPartition};

/// The maximum combined number of logs and producers that are retained.
const ENTRIES_MAX: usize = 20_000;
/// The delay before a failed deletion of a log is retried, in ms.
const DELETION_RETRY_MS: u64 = 2_000;

/// The sequences at which the producers of deleted logs may continue.
#[derive(Clone, Debug, Default)]
pub(super) struct DeletedLogProducers {
    logs: ChunkMap<TopicPartition, InitialSequences>,
    /// The number of logs plus the number of producers in `logs`.
    size: usize,
}

impl DeletedLogProducers {
    fn insert(&mut self, partition: Partition) {
        let topic = partition.topic().clone();
        let sequences = partition.into_initial_sequences();
        self.remove(&topic);
        self.size += 1 + sequences.producers();
        self.logs.insert(topic, sequences);
        // Any entry may be evicted: the recreated log then behaves as it would after a restart.
        while self.size > ENTRIES_MAX {
            let Some((_, evicted)) = self.logs.pop_first() else { break };
            self.size -= 1 + evicted.producers();
        }
    }

    fn remove(&mut self, topic: &TopicPartition) -> Option<InitialSequences> {
        let sequences = self.logs.remove(topic)?;
        self.size -= 1 + sequences.producers();
        Some(sequences)
    }

    /// Records the producer state of a deleted log.
    pub(super) fn record(&mut self, partition: Partition) {
        if !partition.topic().topic.is_internal() {
            self.insert(partition);
        }
    }

    /// Sets the initial sequences that producers may use in a log that has never held a record.
    pub(super) fn set_initial_sequences(
        &mut self,
        id: PartitionId,
        meta: &MetadataImage,
        partitions: &mut OpenPartitions,
    ) {
        let Some(partition) = partitions.get_mut(&id) else { return };
        let deleted = self.remove(partition.topic());
        let is_successor = meta.is_successor(id.topic_id);
        let unknown =
            if is_successor { InitialSequences::ANYWHERE } else { InitialSequences::NONE };
        partition.set_initial_sequences(deleted.unwrap_or(unknown));
    }
}

impl<A> Broker<A> {
    /// Deletes a log in the open turn, and again later if that turn fails.
    pub(super) fn delete_log(&mut self, id: PartitionId) {
        self.store.delete_log(id);
        self.turns.when_persisted(OnPersisted::LogDeleted { partition: id });
    }

    pub(super) fn delete_log_if_unused(&mut self, id: PartitionId) {
        self.undeleted_logs.remove(&id);
        let is_used = if self.mode.is_clustered() {
            self.partitions.contains_key(&id) || self.cluster.leader_loads.is_loading(id)
        } else {
            self.meta.has_partition(id)
        };
        if is_used || !self.store.can_delete(id) {
            return;
        }
        if self.is_serving() {
            self.delete_log(id);
        } else {
            self.retry_log_deletion(id);
        }
    }

    /// Schedules another attempt to delete a log.
    pub(super) fn retry_log_deletion(&mut self, id: PartitionId) {
        self.undeleted_logs.insert(id);
        self.timers.set(self.now.at.after_ms(DELETION_RETRY_MS), BrokerTimer::DeleteLog(id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::LogConfig;

    #[test]
    fn deleted_log_producer_state_is_bounded() {
        let mut deleted = DeletedLogProducers::default();
        for n in 0..ENTRIES_MAX + 5 {
            let topic = TopicPartition::new("t", i32::try_from(n).unwrap());
            let partition = Partition::new(PartitionId::METADATA, topic, LogConfig::default(), 0);
            deleted.insert(partition.clone());
            deleted.insert(partition);
        }
        assert_eq!((deleted.size, deleted.logs.len()), (ENTRIES_MAX, ENTRIES_MAX));
        assert!(deleted.remove(&TopicPartition::new("t", 9)).is_some());
        assert_eq!(deleted.size, ENTRIES_MAX - 1);
    }
}
