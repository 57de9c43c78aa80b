//! Heartbeat (`docs/protocol.md` §14.1; `classicGroupHeartbeatToClassicGroup`).

use super::state::Classic;
use super::{Heartbeat, MemberId, Turn};
use crate::group::{GroupCoordinator, GroupError, GroupState};
use crate::time::Now;

impl GroupCoordinator {
    /// Handles a Heartbeat request.
    ///
    /// # Errors
    /// Returns [`GroupError::RebalanceInProgress`] if the member must rejoin, or another error if
    /// its membership is not valid.
    pub fn heartbeat(&mut self, now: Now, beat: &Heartbeat) -> Result<(), GroupError> {
        let partition = match self.members_partition(&beat.group) {
            // The heartbeat needs no group state, and the member should keep its assignment during
            // the load.
            Err(GroupError::Loading) => return Ok(()),
            found => found?,
        };
        if self.is_consumer_group(partition, &beat.group) {
            return self.heartbeat_in_consumer_group(now, partition, beat);
        }
        let done = self
            .in_group(now, partition, &beat.group, |classic, turn| classic.heartbeat(turn, beat));
        done.unwrap_or(Err(GroupError::UnknownMember))
    }

    /// Refreshes a member's session, because an offset commit also counts as a heartbeat.
    pub(in crate::group) fn committed_by(
        &mut self,
        now: Now,
        partition: i32,
        group: &crate::group::GroupId,
        member: &MemberId,
    ) {
        self.in_group(now, partition, group, |classic, turn| {
            if matches!(classic.state, GroupState::Stable | GroupState::PreparingRebalance) {
                classic.refresh_session(turn, member);
            }
        });
    }
}

impl Classic {
    fn heartbeat(&mut self, turn: &mut Turn<'_>, beat: &Heartbeat) -> Result<(), GroupError> {
        self.check_member(&beat.member, beat.instance.as_deref())?;
        if beat.generation != self.generation {
            return Err(GroupError::IllegalGeneration);
        }
        match self.state {
            GroupState::Empty | GroupState::Dead => Err(GroupError::UnknownMember),
            GroupState::PreparingRebalance => {
                self.refresh_session(turn, &beat.member);
                Err(GroupError::RebalanceInProgress)
            }
            GroupState::CompletingRebalance | GroupState::Stable => {
                self.refresh_session(turn, &beat.member);
                Ok(())
            }
        }
    }
}
