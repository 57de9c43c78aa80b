//! SyncGroup (`docs/protocol.md` §14.1; `classicGroupSyncToClassicGroup`).

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use super::state::ClassicGroup;
use super::{GroupContext, MemberId, SyncGroup, SyncReply};
use crate::group::{AppendPurpose, GroupCoordinator, GroupError, GroupId, GroupReply, GroupState};
use crate::invariants::impossible;
use crate::io::RequestId;
use crate::time::Now;

impl GroupCoordinator {
    /// Handles a SyncGroup request. Responds with [`GroupReply::Sync`] once the leader's assignment
    /// is persisted.
    pub fn sync(&mut self, now: Now, to: RequestId, sync: SyncGroup) {
        let group = sync.group.clone();
        let rejection = match self.membership_partition(&group) {
            Ok(partition) if self.is_consumer_group(partition, &group) => {
                return self.sync_consumer_group(now, partition, to, &sync);
            }
            Ok(partition) => {
                let done = self.with_classic_group(now, partition, &group, |classic, ctx| {
                    classic.sync(ctx, to, sync);
                });
                done.is_none().then_some(GroupError::UnknownMember)
            }
            Err(error) => Some(error),
        };
        if let Some(error) = rejection {
            self.reply(to, GroupReply::Sync(Err(error)));
        }
    }

    /// Handles the result of appending the leader's assignment.
    pub(in crate::group) fn on_assignment_appended(
        &mut self,
        now: Now,
        partition: i32,
        group: &GroupId,
        assignment: &PendingAssignment,
        outcome: Result<(), GroupError>,
    ) {
        self.with_classic_group(now, partition, group, |classic, ctx| {
            classic.on_assignment_appended(ctx, assignment, outcome);
        });
    }
}

/// An assignment whose record is in flight.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(in crate::group) struct PendingAssignment {
    pub(in crate::group) generation: i32,
    pub(in crate::group) members: BTreeMap<MemberId, Bytes>,
}

impl ClassicGroup {
    fn sync(&mut self, ctx: &mut GroupContext<'_>, to: RequestId, sync: SyncGroup) {
        if let Err(error) = self.check_sync(&sync) {
            return ctx.reply_sync(to, Err(error));
        }
        let id = sync.member;
        match self.state {
            GroupState::Empty | GroupState::Dead => {
                ctx.reply_sync(to, Err(GroupError::UnknownMember));
            }
            GroupState::PreparingRebalance => {
                ctx.reply_sync(to, Err(GroupError::RebalanceInProgress));
            }
            GroupState::CompletingRebalance => {
                self.wait_for_assignment(ctx, to, &id);
                if self.is_leader(&id) {
                    self.write_assignment(ctx, sync.assignments);
                }
            }
            GroupState::Stable => {
                self.mark_synced(ctx, &id);
                let assignment = self.members.get(&id).map(|one| one.assignment.clone());
                let synced = self.sync_reply(assignment.unwrap_or_default());
                ctx.reply_sync(to, Ok(synced));
            }
        }
    }

    fn check_sync(&self, sync: &SyncGroup) -> Result<(), GroupError> {
        self.check_member(&sync.member, sync.instance.as_deref())?;
        if sync.generation != self.generation {
            return Err(GroupError::IllegalGeneration);
        }
        let differs = |requested: &Option<Arc<str>>, actual: &Option<Arc<str>>| {
            requested.is_some() && requested != actual
        };
        if differs(&sync.protocol_type, &self.protocol_type)
            || differs(&sync.protocol, &self.protocol)
        {
            return Err(GroupError::InconsistentProtocol);
        }
        Ok(())
    }

    fn wait_for_assignment(&mut self, ctx: &mut GroupContext<'_>, to: RequestId, id: &MemberId) {
        self.mark_synced(ctx, id);
        let Some(member) = self.members.get_mut(id) else {
            return impossible("the member does not exist");
        };
        if let Some(older) = member.sync.replace(to) {
            crate::mark!(GroupSyncTwice);
            ctx.reply_sync(older, Err(GroupError::RebalanceInProgress));
        }
    }

    fn mark_synced(&mut self, ctx: &mut GroupContext<'_>, id: &MemberId) {
        self.pending_syncs.remove(id);
        if self.pending_syncs.is_empty() {
            self.set_sync_timer(ctx, None);
        }
    }

    /// Writes the leader's assignment. Members that it omits get an empty assignment.
    fn write_assignment(
        &mut self,
        ctx: &mut GroupContext<'_>,
        assigned: BTreeMap<MemberId, Bytes>,
    ) {
        let of = |id: &MemberId| assigned.get(id).cloned().unwrap_or_default();
        let record = self.record(|id, _| of(id));
        let members = self.members.keys().map(|id| (id.clone(), of(id))).collect();
        let assignment = PendingAssignment { generation: self.generation, members };
        let group = ctx.group.clone();
        ctx.write(record, AppendPurpose::Assigned { group, assignment });
    }

    fn on_assignment_appended(
        &mut self,
        ctx: &mut GroupContext<'_>,
        assignment: &PendingAssignment,
        outcome: Result<(), GroupError>,
    ) {
        // A group that was deleted and created again repeats generations, but not member ids.
        let is_current = self.state == GroupState::CompletingRebalance
            && self.generation == assignment.generation
            && assignment.members.keys().any(|id| self.members.contains_key(id));
        if !is_current {
            crate::mark!(GroupMovedOnBeforeAssignment);
            return;
        }
        if let Err(error) = outcome {
            crate::mark!(GroupAssignmentNotWritten);
            self.fail_assignment(ctx, error);
            return self.prepare_rebalance(ctx, format_args!("the assignment could not be stored"));
        }
        for (id, assigned) in &assignment.members {
            if let Some(member) = self.members.get_mut(id) {
                member.assignment = assigned.clone();
            }
        }
        self.transition(ctx, GroupState::Stable);
        for id in self.members.keys().cloned().collect::<Vec<MemberId>>() {
            let Some(member) = self.members.get_mut(&id) else { continue };
            let waiting = member.sync.take();
            let assigned = member.assignment.clone();
            if let Some(to) = waiting {
                let synced = self.sync_reply(assigned);
                ctx.reply_sync(to, Ok(synced));
                self.refresh_session(ctx, &id);
            }
        }
    }

    fn sync_reply(&self, assignment: Bytes) -> SyncReply {
        SyncReply {
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            assignment,
        }
    }
}
