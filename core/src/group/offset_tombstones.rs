//! Writes tombstones for expired offsets and for offsets of deleted topics. No request waits
//! for them.
//!
//! The tombstones need not be written atomically, so they are split into as many batches as the
//! topic's size limits require. If a batch fails, its offsets remain until the next cleanup.
//! The work for many groups is spread over several ticks. A coordinator that loads a partition
//! continues the cleanups for deleted topics that a restart or a handover has interrupted.

use crate::audit::Origin;
use alloc::vec::Vec;

use verdict_collections::{ChunkMap, ChunkSet};

use super::records::GroupKey;
use super::{AppendPurpose, GroupCoordinator, GroupId, GroupRecord, InFlightAppend, ShardState};
use crate::batch::split_tombstones;
use crate::mark;
use crate::time::{Now, Timestamp};
use crate::types::TopicName;

/// The number of groups and offsets that one step visits.
const ITEMS_PER_STEP: usize = 1_000;
/// The time from the start of one step to the next. Writing and applying the tombstones of a step takes
/// several milliseconds. If steps came faster, their writes would accumulate and requests would wait.
const STEP_INTERVAL_MS: u64 = 20;

/// The group at which a cleanup continues.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct GroupCursor {
    pub(super) partition: i32,
    pub(super) group: GroupId,
}

impl GroupCursor {
    pub(super) fn first() -> Self {
        Self { partition: 0, group: GroupId::from("") }
    }

    /// Returns the lowest group id to visit in this or a later partition.
    pub(super) fn group_in(&self, partition: i32) -> &str {
        if partition == self.partition { &self.group } else { "" }
    }
}

/// The cleanup for one deleted topic.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct DeletedTopic {
    at: Now,
    next: GroupCursor,
}

/// The cleanups that are in progress.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct OffsetCleanup {
    pub(super) expiry: Option<GroupCursor>,
    deleted: ChunkMap<TopicName, DeletedTopic>,
    pub(super) next_step_at: Option<Timestamp>,
    /// The time of the latest deletion. The topics of one request have the same, and share a step.
    deleted_at: Option<Timestamp>,
    /// The number of groups and offsets that this step may still visit.
    items_left: usize,
    pub(super) step_items: usize,
}

impl OffsetCleanup {
    pub(super) const fn new() -> Self {
        Self {
            expiry: None,
            deleted: ChunkMap::new(),
            next_step_at: None,
            deleted_at: None,
            items_left: 0,
            step_items: ITEMS_PER_STEP,
        }
    }

    /// Keeps the time of a pending step, which frequent deletions would otherwise postpone forever.
    fn schedule(&mut self, now: Now) {
        let has_work = self.expiry.is_some() || !self.deleted.is_empty();
        let at = self.next_step_at.unwrap_or_else(|| now.at.after_ms(STEP_INTERVAL_MS));
        self.next_step_at = has_work.then_some(at);
    }
}

impl GroupCoordinator {
    pub(crate) fn limit_step_items(&mut self, items: usize) {
        self.cleanup.step_items = self.cleanup.step_items.min(items);
    }

    /// Removes the committed and pending offsets of a deleted topic from every group on this
    /// node. No request waits for the write. If it fails the offsets remain, but their topic id
    /// prevents them from being served for a recreated topic with the same name.
    pub(crate) fn topic_deleted(&mut self, now: Now, topic: &TopicName) {
        if self.cleanup.deleted_at.replace(now.at) != Some(now.at) {
            self.cleanup.items_left = self.cleanup.step_items;
        }
        self.finish_deleted_topic(topic);
        let deleted = DeletedTopic { at: now, next: GroupCursor::first() };
        self.cleanup.items_left =
            self.remove_deleted_offsets(topic, deleted, self.cleanup.items_left);
        self.cleanup.schedule(now);
    }

    /// Schedules a cleanup for each deleted topic that has offsets in a loaded partition.
    /// Topics and leaders are in one log, so the metadata is no older than the loaded offsets.
    pub(crate) fn resume_cleanups(
        &mut self,
        now: Now,
        partition: i32,
        is_deleted: impl Fn(&TopicName) -> bool,
    ) {
        let Some(ShardState::Active(shard)) = self.shards.get(&partition) else { return };
        for topic in shard.topics().filter(|it| is_deleted(it)) {
            let deleted = DeletedTopic { at: now, next: GroupCursor::first() };
            self.cleanup.deleted.insert(topic.clone(), deleted);
        }
        self.cleanup.schedule(now);
    }

    /// Completes the cleanup for a name before it gets offsets of another topic.
    pub(super) fn finish_deleted_topic(&mut self, topic: &TopicName) {
        if let Some(deleted) = self.cleanup.deleted.remove(topic) {
            self.remove_deleted_offsets(topic, deleted, usize::MAX);
        }
    }

    /// Runs one step of a cleanup.
    pub(super) fn continue_cleanup(&mut self, now: Now) {
        self.cleanup.next_step_at = None;
        let mut items = self.cleanup.step_items;
        while items > 0
            && let Some((topic, deleted)) = self.cleanup.deleted.pop_first()
        {
            items = self.remove_deleted_offsets(&topic, deleted, items).saturating_sub(1);
        }
        if items > 0
            && let Some(from) = self.cleanup.expiry.take()
        {
            self.cleanup.expiry = self.expire_some_offsets(now, &from, items);
        }
        self.cleanup.schedule(now);
    }

    /// Visits about `items` groups and offsets, and returns how many of those it has not needed.
    fn remove_deleted_offsets(
        &mut self,
        topic: &TopicName,
        deleted: DeletedTopic,
        mut items: usize,
    ) -> usize {
        let mut by_partition: ChunkMap<i32, Vec<GroupRecord>> = ChunkMap::new();
        let mut next = None;
        'shards: for (partition, shard_state) in self.shards.range(deleted.next.partition..) {
            let ShardState::Active(shard) = shard_state else { continue };
            for (group, found) in shard.groups_with_topic(topic, deleted.next.group_in(*partition))
            {
                if items == 0 {
                    next = Some(GroupCursor { partition: *partition, group: group.clone() });
                    break 'shards;
                }
                let held: ChunkSet<_> = found.partitions_of(topic).collect();
                items = items.saturating_sub(1 + held.len());
                let tombstones = held.into_iter().map(|tp| GroupRecord {
                    key: GroupKey::Offset { group: group.clone(), tp: tp.clone() },
                    value: None,
                });
                by_partition.entry(*partition).or_default().extend(tombstones);
            }
        }
        for (partition, entries) in by_partition {
            self.audited(&Origin::TopicDeletion, |this| {
                this.write_tombstones(deleted.at, partition, entries);
            });
        }
        if let Some(next) = next {
            self.cleanup.deleted.insert(topic.clone(), DeletedTopic { next, ..deleted });
        }
        items
    }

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
