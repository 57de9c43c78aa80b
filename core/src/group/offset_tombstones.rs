//! Writes tombstones for expired offsets and for offsets of deleted partitions. No request waits
//! for them.
//!
//! The tombstones need not be written atomically, so they are split into as many batches as the
//! topic's size limits require. If a batch fails, its offsets remain until the next cleanup.

use alloc::vec::Vec;

use super::{AppendPurpose, GroupCoordinator, GroupRecord, InFlightAppend};
use crate::batch::split_tombstones;
use crate::mark;
use crate::time::Now;

impl GroupCoordinator {
    /// Updates the partition count of `__consumer_offsets` and the maximum size of a tombstone
    /// batch. The configured count applies only when the topic is created. A batch always holds at
    /// least one tombstone.
    pub fn own_topic_changed(&mut self, partitions: i32, tombstone_batch_bytes_max: usize) {
        self.config.partitions = partitions;
        self.config.tombstone_batch_bytes_max = tombstone_batch_bytes_max;
    }

    /// Writes tombstones to a partition of `__consumer_offsets`.
    pub(super) fn write_tombstones(&mut self, now: Now, partition: i32, entries: Vec<GroupRecord>) {
        let bytes_max = self.config.tombstone_batch_bytes_max;
        let batches = split_tombstones(entries, bytes_max, |entry| entry.key.encode().len());
        if batches.len() > 1 {
            mark!(GroupCleanupSeveralBatches);
        }
        for entries in batches {
            let purpose = AppendPurpose::Cleanup;
            self.append(now, InFlightAppend { partition, txn: None, entries, purpose });
        }
    }
}
