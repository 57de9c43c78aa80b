//! The timers of all groups, ordered by deadline.

use verdict_collections::ChunkSet;

use super::GroupId;
use super::ids::MemberId;
use crate::outstanding::OutstandingWork;
use crate::time::Timestamp;

/// The kind of timeout for a member of a consumer group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum MemberTimeoutKind {
    /// The member must send a heartbeat.
    Session,
    /// The member must revoke partitions.
    Rebalance,
    /// A classic-protocol member must rejoin.
    Join,
    /// A classic-protocol member must send SyncGroup.
    Sync,
}

impl MemberTimeoutKind {
    pub(super) const ALL: [Self; 4] = [Self::Session, Self::Rebalance, Self::Join, Self::Sync];
}

/// Identifies a timer within a group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum GroupTimerKey {
    /// Session timeout of a classic member, or of a pending member that was only given an id.
    Session(MemberId),
    /// Timeout for the members to send JoinGroup.
    Join,
    /// Timeout for the members to send SyncGroup.
    Sync,
    /// A timeout of a consumer group member.
    Consumer(MemberTimeoutKind, MemberId),
}

/// The timer queue. Setting, cancelling and popping a timer take logarithmic time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct GroupTimers {
    due: ChunkSet<(Timestamp, GroupId, GroupTimerKey)>,
}

impl GroupTimers {
    pub(super) const fn new() -> Self {
        Self { due: ChunkSet::new() }
    }

    pub(super) fn set(&mut self, at: Timestamp, group: &GroupId, key: GroupTimerKey) {
        self.due.insert((at, group.clone(), key));
    }

    pub(super) fn cancel(&mut self, at: Timestamp, group: &GroupId, key: GroupTimerKey) {
        self.due.remove(&(at, group.clone(), key));
    }

    pub(super) fn next(&self) -> Option<Timestamp> {
        self.due.first().map(|(at, ..)| *at)
    }

    /// Removes and returns the earliest expired timer.
    pub(super) fn pop(&mut self, now: Timestamp) -> Option<(GroupId, GroupTimerKey)> {
        if self.next()? > now {
            return None;
        }
        self.due.pop_first().map(|(_, group, key)| (group, key))
    }

    pub(super) fn count_outstanding(&self, work: &mut OutstandingWork) {
        work.add("group timers", self.due.len());
    }

    pub(super) fn is_set(
        &self,
        at: Option<Timestamp>,
        group: &GroupId,
        key: GroupTimerKey,
    ) -> bool {
        at.is_some_and(|at| self.due.contains(&(at, group.clone(), key)))
    }
}
