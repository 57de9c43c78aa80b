//! Runs an update of a consumer group and submits its records and timer changes.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::kind::GroupKind;
use super::state::ConsumerGroup;
use super::update::{ConsumerGroupUpdate, FinishedGroupUpdate, GroupUpdateResult};
use crate::group::{GroupCoordinator, GroupError, GroupId, GroupState, ShardState};
use crate::io::RequestId;
use crate::time::Now;

/// The kind of group that an update expects, and the request that waits for it.
#[derive(Clone, Copy, Debug)]
pub(super) struct GroupAccess {
    pub(super) kind: GroupKind,
    pub(super) create: bool,
    pub(super) to: Option<RequestId>,
}

impl GroupCoordinator {
    /// Runs `work` to update a consumer group. With `create`, a missing group is created and a
    /// classic group is upgraded if allowed. The response is sent once this update and all earlier
    /// ones are persisted.
    pub(super) fn update_consumer_group(
        &mut self,
        now: Now,
        partition: i32,
        id: &GroupId,
        create: bool,
        to: Option<RequestId>,
        work: impl FnOnce(&mut ConsumerGroupUpdate<'_>) -> GroupUpdateResult,
    ) -> Result<(), GroupError> {
        self.update_group(
            now,
            partition,
            id,
            GroupAccess { kind: GroupKind::Consumer, create, to },
            work,
        )
    }

    /// Like [`Self::update_consumer_group`], for any kind of group. A share group replaces no other,
    /// and a streams group only a classic group without members.
    pub(super) fn update_group(
        &mut self,
        now: Now,
        partition: i32,
        id: &GroupId,
        GroupAccess { kind, create, to }: GroupAccess,
        work: impl FnOnce(&mut ConsumerGroupUpdate<'_>) -> GroupUpdateResult,
    ) -> Result<(), GroupError> {
        let Some(ShardState::Active(shard)) = self.shards.get(&partition) else {
            return Err(GroupError::NotCoordinator);
        };
        let found = shard.group(id);
        let known = found.and_then(|found| found.consumer.clone());
        let upgrades = known.is_none();
        let is_taken = match (&known, kind) {
            (Some(known), _) => known.kind() != kind,
            (None, GroupKind::Consumer) => false,
            (None, GroupKind::Share) => found.is_some(),
            (None, GroupKind::Streams) => {
                found.is_some_and(|it| it.classic.state != GroupState::Empty)
            }
        };
        if is_taken || (upgrades && !create) {
            return Err(GroupError::GroupIdNotFound);
        }
        let mut update = ConsumerGroupUpdate {
            now,
            id,
            topics: &self.topics,
            config: &self.config,
            consumer_config: self.membership_config(kind, id),
            ids: &mut self.ids,
            topics_version: found.map_or(0, |found| found.topics_version),
            group: known.unwrap_or_else(|| Arc::new(ConsumerGroup::new(kind))),
            downgraded: None,
            timer_changes: Vec::new(),
            entries: Vec::new(),
        };
        if upgrades && let Some(found) = found {
            update.upgrade(&found.classic)?;
        }
        let reply = work(&mut update)?;
        let ConsumerGroupUpdate {
            group, topics_version, downgraded, timer_changes, entries, ..
        } = update;
        if upgrades {
            self.save_classic_for_upgrade(now, partition, id);
        }
        let finished = FinishedGroupUpdate { group, topics_version, downgraded, entries };
        let response = to.zip(reply);
        self.commit_update(now, partition, id, finished, response);
        for (kind, member, change) in timer_changes {
            self.set_member_timer(now, partition, id, kind, &member, change);
        }
        Ok(())
    }
}
