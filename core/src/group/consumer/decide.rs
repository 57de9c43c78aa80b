//! Runs an update of a consumer group and submits its records and timer changes.

use alloc::vec::Vec;

use super::plan::{Decided, Decision, Plan};
use crate::group::{GroupCoordinator, GroupError, GroupId, Phase};
use crate::io::RequestId;
use crate::time::Now;

impl GroupCoordinator {
    /// Runs `work` to update a consumer group. With `create`, a missing group is created and a
    /// classic group is upgraded if allowed. The response is sent once this update and all earlier
    /// ones are persisted.
    pub(super) fn decide(
        &mut self,
        now: Now,
        partition: i32,
        id: &GroupId,
        create: bool,
        to: Option<RequestId>,
        work: impl FnOnce(&mut Plan<'_>) -> Decided,
    ) -> Result<(), GroupError> {
        let Some(Phase::Active(shard)) = self.shards.get(&partition) else {
            return Err(GroupError::NotCoordinator);
        };
        let found = shard.group(id);
        let known = found.and_then(|found| found.consumer.clone());
        let upgrades = known.is_none();
        if upgrades && !create {
            return Err(GroupError::GroupIdNotFound);
        }
        let mut plan = Plan {
            now,
            id,
            topics: &self.topics,
            config: &self.config,
            consumer: self.consumer_config(id),
            ids: &mut self.ids,
            seen_topics: found.map_or(0, |found| found.seen_topics),
            group: known.unwrap_or_default(),
            match_topics: false,
            becomes: None,
            alarms: Vec::new(),
            entries: Vec::new(),
        };
        if let Some(found) = found.filter(|_| upgrades) {
            plan.upgrade(&found.classic)?;
        }
        let reply = work(&mut plan)?;
        let Plan { group, seen_topics, match_topics, becomes, alarms, entries, .. } = plan;
        if upgrades {
            self.retire_classic(now, partition, id);
        }
        let decision = Decision { group, seen_topics, becomes, entries };
        let answer = to.zip(reply);
        self.commit_decision(now, partition, id, decision, answer);
        for (alarm, member, setting) in alarms {
            self.set_alarm(now, partition, id, alarm, &member, setting);
        }
        if match_topics {
            self.match_topics(now, partition, id);
        }
        Ok(())
    }
}
