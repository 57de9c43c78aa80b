//! Removes members that leave or time out.

use alloc::boxed::Box;
use alloc::sync::Arc;

use verdict_collections::ChunkSet;

use super::heartbeat_messages::ConsumerHeartbeat;
use super::heartbeat_messages::ConsumerHeartbeatReply;
use super::member::{AssignmentEpochs, LEAVE_GROUP_STATIC_MEMBER_EPOCH};
use super::record::{ConsumerKey, ConsumerRecord};
use super::update::{ConsumerGroupUpdate, GroupUpdateResult, LeavingMemberIds};
use crate::group::{GroupError, GroupReply, MemberId};
use crate::invariants::impossible;

impl ConsumerGroupUpdate<'_> {
    /// Handles a heartbeat with member epoch -1 or -2.
    pub(super) fn remove_leaving(&mut self, request: &ConsumerHeartbeat) -> Result<(), GroupError> {
        let id = match &request.instance {
            None if self.group.members.contains_key(&request.member) => request.member.clone(),
            None => return Err(GroupError::UnknownMember),
            Some(instance) => self.static_member(instance, &request.member)?,
        };
        if request.instance.is_some() && request.epoch == LEAVE_GROUP_STATIC_MEMBER_EPOCH {
            self.leave_static(&id);
        } else {
            self.fence(&LeavingMemberIds::from([id]))?;
        }
        Ok(())
    }

    pub(super) fn leave(&mut self, request: &ConsumerHeartbeat) -> GroupUpdateResult {
        self.remove_leaving(request)?;
        let reply = ConsumerHeartbeatReply {
            member: request.member.clone(),
            epoch: request.epoch,
            interval_ms: 0,
            assignment: None,
        };
        Ok(Some(GroupReply::ConsumerHeartbeat(Box::new(Ok(reply)))))
    }

    /// Returns the member id for a static instance id, and checks that it equals `member`.
    pub(super) fn static_member(
        &self,
        instance: &str,
        member: &str,
    ) -> Result<MemberId, GroupError> {
        let known = self.group.static_member(instance).ok_or(GroupError::UnknownMember)?;
        if **known == *member { Ok(known.clone()) } else { Err(GroupError::FencedInstance) }
    }

    /// Handles the temporary leave of a static member. It keeps its partitions until its session
    /// expires. Their assignment epochs are reset to 0, so that they are valid in whichever epoch
    /// it returns.
    fn leave_static(&mut self, id: &MemberId) {
        let Some(member) = self.group.members.get(id) else {
            return impossible("the member does not exist");
        };
        let mut current = member.current.clone();
        current.epoch = LEAVE_GROUP_STATIC_MEMBER_EPOCH;
        current.revoking = AssignmentEpochs::new();
        for partitions in current.assigned.values_mut() {
            partitions.values_mut().for_each(|epoch| *epoch = 0);
        }
        self.put(ConsumerKey::Current(id.clone()), ConsumerRecord::Current(Arc::new(current)));
    }

    /// Removes members. If only classic-protocol members remain, downgrades the group if the
    /// migration policy allows it.
    pub(super) fn fence(&mut self, leaving: &LeavingMemberIds) -> Result<(), GroupError> {
        if leaving.is_empty() {
            return Ok(());
        }
        for id in leaving {
            self.cancel_member_timers(id);
        }
        if self.group.kind() == super::GroupKind::Consumer && self.may_downgrade_without(leaving) {
            return self.downgrade(leaving, true);
        }
        let is_last = leaving.len() == self.group.members.len();
        let members = leaving.iter().filter_map(|id| self.group.members.get(id));
        let regexes: ChunkSet<Arc<str>> =
            members.filter_map(|member| member.metadata.regex().cloned()).collect();
        for id in leaving {
            self.remove_member(id);
        }
        for regex in regexes {
            if self.group.subscribers(&regex) == 0 {
                self.put_tombstone(ConsumerKey::Regex(regex));
            }
        }
        self.put_epoch(Some(format_args!("members {leaving:?} left or timed out")));
        if is_last {
            let epoch = self.group.epoch;
            self.put(ConsumerKey::TargetEpoch, ConsumerRecord::TargetEpoch { epoch, at_ms: 0 });
        }
        Ok(())
    }

    pub(super) fn remove_member(&mut self, id: &MemberId) {
        self.put_tombstone(ConsumerKey::Current(id.clone()));
        self.put_tombstone(ConsumerKey::Target(id.clone()));
        self.put_tombstone(ConsumerKey::Member(id.clone()));
    }
}
