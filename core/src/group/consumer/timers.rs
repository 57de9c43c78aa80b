//! Timeouts of consumer group members.

use super::member::MemberState;
use super::update::{ConsumerGroupUpdate, LeavingMemberIds, MemberTimeoutKind, TimerChange};
use crate::group::classic::GroupTimerKey;
use crate::group::{GroupCoordinator, GroupId, MemberId, active_group_mut};
use crate::time::Now;

impl ConsumerGroupUpdate<'_> {
    /// Cancels all timers of a member.
    pub(super) fn cancel_member_timers(&mut self, member: &MemberId) {
        for kind in MemberTimeoutKind::ALL {
            self.set_timer(kind, member, None);
        }
    }
}

impl GroupCoordinator {
    /// Sets or cancels a member's timer.
    pub(super) fn set_member_timer(
        &mut self,
        now: Now,
        partition: i32,
        id: &GroupId,
        kind: MemberTimeoutKind,
        member: &MemberId,
        change: TimerChange,
    ) {
        let Some(found) = active_group_mut(&mut self.shards, partition, id) else { return };
        let key = || GroupTimerKey::Consumer(kind, member.clone());
        let slot = (kind, member.clone());
        if matches!(change, TimerChange::InUnlessSet(_))
            && found.member_deadlines.contains_key(&slot)
        {
            return;
        }
        if let Some(at) = found.member_deadlines.remove(&slot) {
            self.timers.cancel(at, id, key());
        }
        if let TimerChange::In(ms) | TimerChange::InUnlessSet(ms) = change {
            let at = now.at.after_ms(u64::try_from(ms).unwrap_or(0));
            self.timers.set(at, id, key());
            found.member_deadlines.insert(slot, at);
        }
    }

    /// Cancels all member timers of a group.
    pub(in crate::group) fn cancel_consumer_timers(&mut self, partition: i32, id: &GroupId) {
        let Some(found) = active_group_mut(&mut self.shards, partition, id) else { return };
        for ((kind, member), at) in core::mem::take(&mut found.member_deadlines) {
            self.timers.cancel(at, id, GroupTimerKey::Consumer(kind, member));
        }
    }

    /// Handles an expired timer by removing the member from the group.
    pub(in crate::group) fn on_member_timeout(
        &mut self,
        now: Now,
        partition: i32,
        id: &GroupId,
        kind: MemberTimeoutKind,
        member: &MemberId,
    ) {
        let Some(found) = active_group_mut(&mut self.shards, partition, id) else { return };
        found.member_deadlines.remove(&(kind, member.clone()));
        let Some(group) = &found.consumer else { return };
        let access = super::GroupAccess { kind: group.kind(), create: false, to: None };
        // No request waits for the result, and there is nothing to do if the group or member no
        // longer exists.
        let _ = self.update_group(now, partition, id, access, |update| {
            let known = update.group.members.get(member);
            let is_late = known.is_some_and(|known| {
                kind != MemberTimeoutKind::Rebalance
                    || known.current.state == MemberState::Unrevoked
            });
            if is_late {
                tracing::info!(group = %id, %member, timeout = ?kind, "removing a member that timed out");
                match kind {
                    MemberTimeoutKind::Session => crate::mark!(ConsumerSessionOver),
                    MemberTimeoutKind::Rebalance => crate::mark!(ConsumerRebalanceOver),
                    MemberTimeoutKind::Join | MemberTimeoutKind::Sync => {
                        crate::mark!(ConsumerClassicMemberLate);
                    }
                }
                update.fence(&LeavingMemberIds::from([member.clone()]))?;
            }
            Ok(None)
        });
    }
}
