//! Handles session, join and sync timeouts.

use alloc::vec::Vec;

use super::state::Classic;
use super::{MemberId, TimerKey, Turn};
use crate::group::{GroupCoordinator, GroupError, GroupState};
use crate::time::{Now, Timestamp};

impl GroupCoordinator {
    /// Returns the next time at which [`Self::tick`] must be called.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Timestamp> {
        self.timers.next()
    }

    /// Processes all expired timers.
    pub fn tick(&mut self, now: Now) {
        while let Some((group, key)) = self.timers.pop(now.at) {
            let partition = self.partition_of(&group);
            if let TimerKey::Consumer(alarm, member) = &key {
                self.alarm_over(now, partition, &group, *alarm, member);
                continue;
            }
            self.in_group(now, partition, &group, |classic, turn| match key {
                TimerKey::Session(member) => classic.session_over(turn, &member),
                TimerKey::Join => classic.join_time_over(turn),
                TimerKey::Sync => classic.sync_time_over(turn),
                TimerKey::Consumer(..) => {}
            });
        }
    }
}

impl Classic {
    fn session_over(&mut self, turn: &mut Turn<'_>, id: &MemberId) {
        if self.pending_joins.remove(id).is_some() {
            crate::mark!(GroupPendingMemberExpired);
            return self.complete_if_all_joined(turn);
        }
        let Some(member) = self.members.get_mut(id) else { return };
        member.session_at = None;
        if member.is_gone_at_session_end() {
            crate::mark!(GroupMemberExpired);
            self.remove(turn, id, GroupError::UnknownMember);
            self.rebalance_or_complete(turn);
        }
    }

    /// Removes the members that did not send SyncGroup in time.
    fn sync_time_over(&mut self, turn: &mut Turn<'_>) {
        self.sync_at = None;
        let rebalances = matches!(self.state, GroupState::CompletingRebalance | GroupState::Stable);
        if !rebalances || self.pending_syncs.is_empty() {
            return;
        }
        crate::mark!(GroupMembersDidNotSync);
        for id in self.pending_syncs.iter().cloned().collect::<Vec<MemberId>>() {
            self.remove(turn, &id, GroupError::UnknownMember);
        }
        self.prepare(turn);
    }
}
