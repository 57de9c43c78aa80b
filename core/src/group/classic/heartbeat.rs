//! Heartbeat (`docs/protocol.md` §14.1; `classicGroupHeartbeatToClassicGroup`).

use super::state::ClassicGroup;
use super::{GroupContext, Heartbeat, MemberId};
use crate::group::{GroupCoordinator, GroupError, GroupState};
use crate::time::Now;

impl GroupCoordinator {
    /// Handles a Heartbeat request.
    ///
    /// # Errors
    /// Returns [`GroupError::RebalanceInProgress`] if the member must rejoin, or another error if
    /// its membership is not valid.
    pub fn heartbeat(&mut self, now: Now, request: &Heartbeat) -> Result<(), GroupError> {
        let partition = match self.membership_partition(&request.group) {
            // The heartbeat needs no group state, and the member should keep its assignment during
            // the load.
            Err(GroupError::Loading) => return Ok(()),
            found => found?,
        };
        if self.is_consumer_group(partition, &request.group) {
            return self.heartbeat_in_consumer_group(now, partition, request);
        }
        let done = self.with_classic_group(now, partition, &request.group, |classic, ctx| {
            classic.heartbeat(ctx, request)
        });
        done.unwrap_or(Err(GroupError::UnknownMember))
    }

    /// Refreshes a member's session, because an offset commit also counts as a heartbeat.
    pub(in crate::group) fn refresh_session_on_commit(
        &mut self,
        now: Now,
        partition: i32,
        group: &crate::group::GroupId,
        member: &MemberId,
    ) {
        self.with_classic_group(now, partition, group, |classic, ctx| {
            if matches!(classic.state, GroupState::Stable | GroupState::PreparingRebalance) {
                classic.refresh_session(ctx, member);
            }
        });
    }
}

impl ClassicGroup {
    fn heartbeat(
        &mut self,
        ctx: &mut GroupContext<'_>,
        request: &Heartbeat,
    ) -> Result<(), GroupError> {
        self.check_member(&request.member, request.instance.as_deref())?;
        if request.generation != self.generation {
            return Err(GroupError::IllegalGeneration);
        }
        match self.state {
            GroupState::Empty | GroupState::Dead => Err(GroupError::UnknownMember),
            GroupState::PreparingRebalance => {
                self.refresh_session(ctx, &request.member);
                Err(GroupError::RebalanceInProgress)
            }
            GroupState::CompletingRebalance | GroupState::Stable => {
                self.refresh_session(ctx, &request.member);
                Ok(())
            }
        }
    }
}
