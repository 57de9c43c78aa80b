//! Runs an update of a consumer group and submits its records and timer changes.

use alloc::vec::Vec;

use super::update::{ConsumerGroupUpdate, FinishedGroupUpdate, GroupUpdateResult};
use crate::group::{GroupCoordinator, GroupError, GroupId, ShardState};
use crate::io::RequestId;
use crate::time::Now;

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
        let Some(ShardState::Active(shard)) = self.shards.get(&partition) else {
            return Err(GroupError::NotCoordinator);
        };
        let found = shard.group(id);
        let known = found.and_then(|found| found.consumer.clone());
        let upgrades = known.is_none();
        if upgrades && !create {
            return Err(GroupError::GroupIdNotFound);
        }
        let mut update = ConsumerGroupUpdate {
            now,
            id,
            topics: &self.topics,
            config: &self.config,
            consumer_config: self.consumer_config(id),
            ids: &mut self.ids,
            topics_version: found.map_or(0, |found| found.topics_version),
            group: known.unwrap_or_default(),
            refresh_regexes: false,
            downgraded: None,
            timer_changes: Vec::new(),
            entries: Vec::new(),
        };
        if let Some(found) = found.filter(|_| upgrades) {
            update.upgrade(&found.classic)?;
        }
        let reply = work(&mut update)?;
        let ConsumerGroupUpdate {
            group,
            topics_version,
            refresh_regexes,
            downgraded,
            timer_changes,
            entries,
            ..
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
        if refresh_regexes {
            self.refresh_regexes(now, partition, id);
        }
        Ok(())
    }
}
