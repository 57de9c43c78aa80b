//! LeaveGroup (`docs/protocol.md` §14.1; `classicGroupLeaveToClassicGroup`).

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::state::ClassicGroup;
use super::{GroupContext, LeaveReply, LeavingMember};
use crate::group::{AppendPurpose, GroupCoordinator, GroupError, GroupId, GroupReply, GroupState};
use crate::io::RequestId;
use crate::time::Now;

impl GroupCoordinator {
    /// Handles a LeaveGroup request and responds with [`GroupReply::Leave`]. If the last member
    /// leaves, the response waits until the empty group is persisted.
    pub fn leave(&mut self, now: Now, to: RequestId, group: &GroupId, leaving: Vec<LeavingMember>) {
        let partition = match self.membership_partition(group) {
            Ok(partition) => partition,
            Err(error) => {
                let reply = LeaveReply { result: Err(error), members: Vec::new() };
                return self.reply(to, GroupReply::Leave(Box::new(reply)));
            }
        };
        if self.is_consumer_group(partition, group) {
            return self.leave_consumer_group(now, partition, to, group, leaving);
        }
        let members = leaving.clone();
        let done = self.with_classic_group(now, partition, group, |classic, ctx| {
            classic.leave(ctx, to, members);
        });
        if done.is_none() {
            let unknown = |one| (one, Err(GroupError::UnknownMember));
            let members = leaving.into_iter().map(unknown).collect();
            let reply = LeaveReply { result: Ok(()), members };
            self.reply(to, GroupReply::Leave(Box::new(reply)));
        }
    }
}

impl ClassicGroup {
    fn leave(&mut self, ctx: &mut GroupContext<'_>, to: RequestId, leaving: Vec<LeavingMember>) {
        let mut members = Vec::with_capacity(leaving.len());
        for one in leaving {
            let result = self.leave_one(ctx, &one);
            members.push((one, result));
        }
        let reply = Box::new(LeaveReply { result: Ok(()), members });
        // A member that leaves an empty group was only a pending member, so no rebalance is needed.
        let is_empty = self.state == GroupState::Empty;
        if reply.members.iter().any(|(_, result)| result.is_ok()) && !is_empty {
            let left = reply.members.iter().find(|(_, result)| result.is_ok());
            let left = left.map_or("", |(one, _)| one.instance.as_deref().unwrap_or(&one.id));
            self.rebalance_or_complete(ctx, format_args!("member {left} left"));
        }
        // If the group became empty, respond only after its record is persisted.
        if let Some((_, AppendPurpose::Emptied { leaving })) = ctx.writes.last_mut() {
            *leaving = Some((to, reply));
        } else {
            ctx.reply(to, GroupReply::Leave(reply));
        }
    }

    fn leave_one(
        &mut self,
        ctx: &mut GroupContext<'_>,
        one: &LeavingMember,
    ) -> Result<(), GroupError> {
        if one.id.is_empty() {
            let named =
                one.instance.as_ref().and_then(|instance| self.static_members.get(instance));
            let id = named.cloned().ok_or(GroupError::UnknownMember)?;
            self.remove(ctx, &id, GroupError::UnknownMember);
        } else if self.pending_joins.contains_key(&one.id) {
            self.remove_pending_join(ctx, &one.id);
        } else {
            self.check_member(&one.id, one.instance.as_deref())?;
            self.remove(ctx, &one.id, GroupError::UnknownMember);
        }
        Ok(())
    }
}
