//! Timeouts of consumer group members.

use super::member::MemberState;
use super::plan::{Alarm, Leaving, Plan, Setting};
use crate::group::classic::TimerKey;
use crate::group::{GroupCoordinator, GroupId, MemberId, group_in};
use crate::time::Now;

impl Plan<'_> {
    /// Cancels all timers of a member.
    pub(super) fn silence(&mut self, member: &MemberId) {
        for alarm in Alarm::ALL {
            self.alarm(alarm, member, None);
        }
    }
}

impl GroupCoordinator {
    /// Sets or cancels a member's timer.
    pub(super) fn set_alarm(
        &mut self,
        now: Now,
        partition: i32,
        id: &GroupId,
        alarm: Alarm,
        member: &MemberId,
        setting: Setting,
    ) {
        let Some(found) = group_in(&mut self.shards, partition, id) else { return };
        let key = || TimerKey::Consumer(alarm, member.clone());
        let slot = (alarm, member.clone());
        if matches!(setting, Setting::InUnlessSet(_)) && found.alarms.contains_key(&slot) {
            return;
        }
        if let Some(at) = found.alarms.remove(&slot) {
            self.timers.cancel(at, id, key());
        }
        if let Setting::In(ms) | Setting::InUnlessSet(ms) = setting {
            let at = now.at.after_ms(u64::try_from(ms).unwrap_or(0));
            self.timers.set(at, id, key());
            found.alarms.insert(slot, at);
        }
    }

    /// Cancels all member timers of a group.
    pub(in crate::group) fn drop_alarms(&mut self, partition: i32, id: &GroupId) {
        let Some(found) = group_in(&mut self.shards, partition, id) else { return };
        for ((alarm, member), at) in core::mem::take(&mut found.alarms) {
            self.timers.cancel(at, id, TimerKey::Consumer(alarm, member));
        }
    }

    /// Handles an expired timer by removing the member from the group.
    pub(in crate::group) fn alarm_over(
        &mut self,
        now: Now,
        partition: i32,
        id: &GroupId,
        alarm: Alarm,
        member: &MemberId,
    ) {
        if let Some(found) = group_in(&mut self.shards, partition, id) {
            found.alarms.remove(&(alarm, member.clone()));
        }
        // No request waits for the result, and there is nothing to do if the group or member no
        // longer exists.
        let _ = self.decide(now, partition, id, false, None, |plan| {
            let known = plan.group.members.get(member);
            let is_late = known.is_some_and(|known| {
                alarm != Alarm::Rebalance || known.holding.state == MemberState::Unrevoked
            });
            if is_late {
                match alarm {
                    Alarm::Session => crate::mark!(ConsumerSessionOver),
                    Alarm::Rebalance => crate::mark!(ConsumerRebalanceOver),
                    Alarm::Join | Alarm::Sync => crate::mark!(ConsumerClassicMemberLate),
                }
                plan.fence(&Leaving::from([member.clone()]))?;
            }
            Ok(None)
        });
    }
}
