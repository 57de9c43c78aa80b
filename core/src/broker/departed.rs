//! Producer state of logs deleted since startup, kept for a recreated log of the same name.

use alloc::collections::BTreeMap;

use super::{Broker, Listener};
use crate::partition::{Beginnings, Partition};
use crate::types::{PartitionId, TopicPartition};

/// The maximum combined number of logs and producers that are retained.
const REMEMBERED_MAX: usize = 20_000;

/// The sequences at which the producers of deleted logs may continue.
#[derive(Clone, Debug, Default)]
pub(super) struct Departed {
    logs: BTreeMap<TopicPartition, Beginnings>,
    /// The number of logs plus the number of producers in `logs`.
    size: usize,
}

impl Departed {
    fn insert(&mut self, partition: Partition) {
        let topic = partition.topic().clone();
        let beginnings = partition.beginnings_of_successor();
        self.remove(&topic);
        self.size += 1 + beginnings.producers();
        self.logs.insert(topic, beginnings);
        // Any entry may be evicted: the recreated log then behaves as it would after a restart.
        while self.size > REMEMBERED_MAX
            && let Some((_, forgotten)) = self.logs.pop_first()
        {
            self.size -= 1 + forgotten.producers();
        }
    }

    fn remove(&mut self, topic: &TopicPartition) -> Option<Beginnings> {
        let beginnings = self.logs.remove(topic)?;
        self.size -= 1 + beginnings.producers();
        Some(beginnings)
    }
}

impl<L: Listener> Broker<L> {
    /// Records the producer state of a deleted log.
    pub(super) fn log_departed(&mut self, partition: Partition) {
        if !partition.topic().topic.is_internal() {
            self.departed.insert(partition);
        }
    }

    /// Sets the initial sequences that producers may use in a log that has never held a record.
    pub(super) fn tell_beginnings(&mut self, id: PartitionId) {
        let Some(partition) = self.partitions.get_mut(&id) else { return };
        let departed = self.departed.remove(partition.topic());
        let is_successor = self.meta.is_successor(id.topic_id);
        let unknown = if is_successor { Beginnings::ANYWHERE } else { Beginnings::NONE };
        partition.succeed(departed.unwrap_or(unknown));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::LogConfig;

    #[test]
    fn deleted_log_producer_state_is_bounded() {
        let mut departed = Departed::default();
        for n in 0..REMEMBERED_MAX + 5 {
            let topic = TopicPartition::new("t", i32::try_from(n).unwrap());
            let partition = Partition::new(PartitionId::METADATA, topic, LogConfig::default(), 0);
            departed.insert(partition.clone());
            departed.insert(partition);
        }
        assert_eq!((departed.size, departed.logs.len()), (REMEMBERED_MAX, REMEMBERED_MAX));
        assert!(departed.remove(&TopicPartition::new("t", 9)).is_some());
        assert_eq!(departed.size, REMEMBERED_MAX - 1);
    }
}
