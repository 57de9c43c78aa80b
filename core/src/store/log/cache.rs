//! Recent batches in memory, bounded over all logs, first in first out.
//!
//! The batches are in their logs; here is their order and their sum. What is not in a segment file
//! yet is never dropped, and nothing that came after it is: bounded by the journal.

use alloc::collections::{BTreeMap, VecDeque};

use crate::store::log::Log;
use crate::store::log::block::Block;
use crate::types::{Offset, PartitionId};

/// Headers, references and list entries of one batch, rounded up.
const AROUND_A_BATCH_BYTES: u64 = 512;

/// Batches for which a log may keep room without having them.
const ROOM_KEPT: usize = 64;

/// The order in which batches were persisted.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Cache {
    max_bytes: u64,
    bytes: u64,
    /// Log and base offset; entries of dropped logs are skipped when their turn comes.
    order: VecDeque<(PartitionId, Offset)>,
}

impl Cache {
    /// An empty cache.
    pub(crate) const fn new(max_bytes: u64) -> Self {
        Self { max_bytes, bytes: 0, order: VecDeque::new() }
    }

    /// What it holds beyond its bound, because that is not in segment files yet.
    pub(crate) const fn excess_bytes(&self) -> u64 {
        self.bytes.saturating_sub(self.max_bytes)
    }

    /// A batch is being added to its log.
    pub(crate) fn added(&mut self, id: PartitionId, block: &Block) {
        self.bytes = self.bytes.saturating_add(cost(block));
        self.order.push_back((id, block.header.base_offset));
    }

    /// A batch was taken out of its log.
    pub(crate) fn removed(&mut self, block: &Block) {
        self.bytes = self.bytes.saturating_sub(cost(block));
    }

    /// A log goes, and its batches with it.
    pub(crate) fn dropped(&mut self, log: &Log) {
        let bytes: u64 = log.recent.batches.iter().map(|batch| cost(&batch.block)).sum();
        self.bytes = self.bytes.saturating_sub(bytes);
    }

    /// Drops the oldest batches until the rest fits. Names the log that keeps it from that,
    /// because its oldest batch is not in its segment yet.
    pub(crate) fn evict(&mut self, logs: &mut BTreeMap<PartitionId, Log>) -> Option<PartitionId> {
        while self.bytes > self.max_bytes {
            let (id, base_offset) = self.order.front()?;
            if let Some(log) = logs.get_mut(id)
                && let Some(oldest) = log.recent.batches.front()
                && oldest.block.header.base_offset == *base_offset
            {
                if log.recent.batches.len() == log.recent.unwritten {
                    return Some(*id);
                }
                self.bytes = self.bytes.saturating_sub(cost(&oldest.block));
                log.recent.batches.pop_front();
                give_back_room(log);
            }
            self.order.pop_front();
        }
        None
    }
}

/// Gives back the room of batches that went: a log that was busy once would keep megabytes for good.
fn give_back_room(log: &mut Log) {
    let (count, room) = (log.recent.batches.len(), log.recent.batches.capacity());
    if room > ROOM_KEPT && count < room / 4 {
        log.recent.batches.shrink_to(count * 2);
    }
}

/// What a batch takes in memory: its bytes, and what is kept around them.
fn cost(block: &Block) -> u64 {
    block.size().saturating_add(AROUND_A_BATCH_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::testing::batch;
    use crate::types::{TopicId, TopicPartition};

    #[test]
    fn what_a_cleaning_takes_out_is_given_back_whole() {
        let mut cache = Cache::new(1_000_000);
        let block = batch(0, 3, b"value");
        let id = PartitionId { topic_id: TopicId(1), partition: 0 };
        cache.added(id, &block);
        cache.removed(&block);
        assert_eq!(cache.bytes, 0);
    }

    #[test]
    fn a_log_that_was_busy_keeps_no_room_for_it() {
        let id = PartitionId { topic_id: TopicId(1), partition: 0 };
        let mut cache = Cache::new(2_000);
        let mut log = Log::new(id, TopicPartition::new("t", 0), 1 << 30);
        for offset in 0..1_000 {
            let block = batch(offset, 1, b"value");
            cache.added(id, &block);
            log.append(block, 4_096);
        }
        log.recent.unwritten = 0;
        let mut logs = BTreeMap::from([(id, log)]);
        assert_eq!(cache.evict(&mut logs), None);
        let left = &logs[&id].recent.batches;
        assert!(left.len() < 4 && left.capacity() <= ROOM_KEPT, "{}", left.capacity());
    }
}
