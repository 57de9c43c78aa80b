//! Expires offsets after `offsets.retention.minutes` (`docs/protocol.md` §9.4, §14.1).
//!
//! In a group that never had members, retention starts at the commit of each offset. In a classic
//! group that became empty, it starts when the group became empty. In a Stable classic group of
//! consumers, offsets of topics that are no longer subscribed expire by their commit time. Other
//! classic groups with members keep all offsets.
//!
//! A consumer or streams group keeps the offsets of subscribed topics. For the others, retention
//! starts at the commit or when the group last became empty, whichever is later. Kafka counts from
//! the commit, so a short stop of an application deletes the offsets of its quiet partitions.
//!
//! An explicit expire timestamp takes precedence over the retention time.
//!
//! An offset does not expire while its partition has a pending transactional offset, or while the
//! group has an append in flight.

use crate::audit::Origin;
use crate::audit::audit;
use alloc::vec::Vec;

use super::offset_tombstones::GroupCursor;
use super::records::{GroupKey, OffsetValue};
use super::shard_state::Group;
use super::shard_state::StoredOffset;
use super::{GroupCoordinator, GroupId, GroupRecord, GroupState, ShardState};
use crate::time::Now;
use crate::types::TopicPartition;

impl GroupCoordinator {
    /// Performs a whole expiry at once.
    #[cfg(test)]
    pub(crate) fn expire_offsets(&mut self, now: Now) {
        self.expire_some_offsets(now, &GroupCursor::first(), usize::MAX);
    }

    /// Writes tombstones for expired offsets and for empty groups that have no offsets left, and leaves the
    /// work beyond one step to later ticks. Must be called every `offsets.retention.check.interval.ms`.
    pub(crate) fn begin_offset_expiry(&mut self, now: Now) {
        self.cleanup.expiry.get_or_insert_with(GroupCursor::first);
        self.continue_cleanup(now);
    }

    /// Visits about `items` groups and offsets. Returns where to continue, if any group is left.
    pub(super) fn expire_some_offsets(
        &mut self,
        now: Now,
        from: &GroupCursor,
        mut items: usize,
    ) -> Option<GroupCursor> {
        let mut tombstones = Vec::new();
        let mut empty_groups = Vec::new();
        let mut next = None;
        for (partition, shard_state) in self.shards.range(from.partition..) {
            let ShardState::Active(shard) = shard_state else { continue };
            let mut entries: Vec<GroupRecord> = Vec::new();
            for (group, found) in shard.groups_from(from.group_in(*partition)) {
                if items == 0 {
                    next = Some(GroupCursor { partition: *partition, group: group.clone() });
                    break;
                }
                items = items.saturating_sub(1 + found.committed.len());
                if self.has_append_in_flight(group) {
                    continue;
                }
                let expired = self.expiry_tombstones(now, group, found);
                if found.consumer.is_some() && found.is_empty_after_expiry(expired.len()) {
                    empty_groups.push((*partition, group.clone()));
                }
                entries.extend(expired);
            }
            if !entries.is_empty() {
                tombstones.push((*partition, entries));
            }
            if next.is_some() {
                break;
            }
        }
        for (partition, entries) in tombstones {
            crate::mark!(GroupOffsetsExpired);
            self.audited(&Origin::Expiry, |this| this.write_tombstones(now, partition, entries));
        }
        for (partition, group) in empty_groups {
            audit!(&Origin::Expiry, "group_deleted", %group, former = "", "deleted group");
            self.drop_empty_consumer_group(now, partition, &group, None);
        }
        next
    }

    pub(super) fn has_append_in_flight(&self, group: &str) -> bool {
        self.in_flight.of_group(group).next().is_some()
    }

    /// Returns the time at which a group last became empty, if it has offsets.
    pub(super) fn emptied_time_for_offsets(&self, partition: i32, group: &str) -> Option<i64> {
        let Some(ShardState::Active(shard)) = self.shards.get(&partition) else { return None };
        let found = shard.group(group)?;
        let has_offsets = !found.committed.is_empty() || !found.pending_producers.is_empty();
        found.emptied_ms.filter(|_| has_offsets)
    }

    fn expiry_tombstones(&self, now: Now, group: &GroupId, found: &Group) -> Vec<GroupRecord> {
        let old = |tp: &TopicPartition, stored: &StoredOffset| {
            !found.pending_producers.contains_key(tp)
                && self.is_expired(now, found, tp, &stored.value)
        };
        let expired = found.committed.iter().filter(|(tp, stored)| old(tp, stored));
        let expired =
            expired.map(|(tp, _)| GroupKey::Offset { group: group.clone(), tp: tp.clone() });
        let mut keys: Vec<GroupKey> = expired.collect();
        let is_idle = found.pending_producers.is_empty()
            && found.classic.is_idle()
            && found.consumer.is_none();
        if is_idle && keys.len() == found.committed.len() {
            keys.push(GroupKey::Classic(group.clone()));
        }
        keys.into_iter().map(|key| GroupRecord { key, value: None }).collect()
    }

    fn is_expired(
        &self,
        now: Now,
        found: &Group,
        tp: &TopicPartition,
        value: &OffsetValue,
    ) -> bool {
        let committed_ms = value.commit_timestamp_ms;
        let last_used_ms = committed_ms.max(found.emptied_ms.unwrap_or(committed_ms));
        let classic = &found.classic;
        let since_ms = match (&classic.protocol_type, classic.state) {
            // An earlier release could leave a classic group behind in an upgrade.
            _ if found.consumer.is_some() => {
                if found.consumer.as_ref().is_some_and(|one| one.is_subscribed(&tp.topic)) {
                    return false;
                }
                last_used_ms
            }
            (None, _) => last_used_ms,
            (Some(_), GroupState::Empty) => classic.state_since_ms.unwrap_or(committed_ms),
            (Some(_), GroupState::Stable) if classic.subscribed.is_some() => {
                if classic.is_subscribed(&tp.topic) {
                    return false;
                }
                committed_ms
            }
            (Some(_), _) => return false,
        };
        let by_age_ms = since_ms.saturating_add(self.config.offsets_retention_ms);
        now.wall_ms >= value.expire_timestamp_ms.unwrap_or(by_age_ms)
    }
}

impl Group {
    /// Returns whether the group has no members and no offsets after `expired` offsets are removed.
    fn is_empty_after_expiry(&self, expired: usize) -> bool {
        let has_members = self.consumer.as_ref().is_some_and(|one| !one.members.is_empty());
        !has_members && self.pending_producers.is_empty() && self.committed.len() == expired
    }
}
