//! ShareGroupHeartbeat, with which members join, receive their assignment and leave.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::codec::STRING_BYTES_MAX;
use crate::group::consumer::member::{
    ConsumerMemberMetadata, CurrentAssignment, by_topic_id, with_epoch, without_epochs,
};
use crate::group::consumer::update::{ConsumerGroupUpdate, MemberTimeoutKind};
use crate::group::consumer::{ConsumerKey, ConsumerRecord, GroupAccess, GroupKind};
use crate::group::{
    ConsumerHeartbeatReply, GroupCoordinator, GroupError, GroupId, GroupReply, MemberId,
};
use crate::io::RequestId;
use crate::time::Now;
use crate::types::TopicName;

/// The shortest heartbeat interval for a member that waits for partitions to be initialized, in ms.
const INITIALIZING_INTERVAL_MS: i32 = 200;

/// A ShareGroupHeartbeat request. Fields that are `None` are unchanged.
#[derive(Clone, Debug)]
pub(crate) struct ShareHeartbeat {
    pub(crate) group: GroupId,
    pub(crate) member: MemberId,
    /// The member epoch: 0 to join, -1 to leave.
    pub(crate) epoch: i32,
    pub(crate) rack: Option<Arc<str>>,
    pub(crate) topics: Option<Vec<TopicName>>,
    pub(crate) client_id: Arc<str>,
    pub(crate) client_host: Arc<str>,
}

impl ShareHeartbeat {
    /// Returns whether a member id has the form that share groups require.
    pub(crate) fn is_member_id(id: &str) -> bool {
        !id.is_empty() && id.encode_utf16().count() <= 36
    }

    fn is_valid(&self) -> bool {
        let has_topics = self.topics.as_ref().is_some_and(|topics| !topics.is_empty());
        Self::is_member_id(&self.member)
            && !self.group.trim().is_empty()
            && self.rack.as_ref().is_none_or(|rack| !rack.trim().is_empty())
            && self.group.len() <= STRING_BYTES_MAX
            && self.epoch >= -1
            && (self.epoch != 0 || has_topics)
    }
}

impl GroupCoordinator {
    /// Responds with [`GroupReply::ConsumerHeartbeat`] once the state in the response is persisted.
    pub(crate) fn share_heartbeat(&mut self, now: Now, to: RequestId, request: &ShareHeartbeat) {
        if let Err(error) = self.try_share_heartbeat(now, to, request) {
            self.reply(to, GroupReply::ConsumerHeartbeat(Box::new(Err(error))));
        }
    }

    fn try_share_heartbeat(
        &mut self,
        now: Now,
        to: RequestId,
        request: &ShareHeartbeat,
    ) -> Result<(), GroupError> {
        if !request.is_valid() {
            return Err(GroupError::InvalidRequest);
        }
        let partition = self.membership_partition(&request.group)?;
        let access =
            GroupAccess { kind: GroupKind::Share, create: request.epoch == 0, to: Some(to) };
        self.update_group(now, partition, &request.group, access, |update| {
            let reply = if request.epoch < 0 {
                update.leave_share(request)?
            } else {
                update.share_heartbeat(request)?
            };
            Ok(Some(GroupReply::ConsumerHeartbeat(Box::new(Ok(reply)))))
        })
    }
}

impl ConsumerGroupUpdate<'_> {
    fn leave_share(
        &mut self,
        request: &ShareHeartbeat,
    ) -> Result<ConsumerHeartbeatReply, GroupError> {
        let member = request.member.clone();
        if !self.group.members.contains_key(&member) {
            return Err(GroupError::UnknownMember);
        }
        self.fence(&[member.clone()].into())?;
        Ok(ConsumerHeartbeatReply {
            member,
            epoch: request.epoch,
            interval_ms: 0,
            assignment: None,
        })
    }

    fn share_heartbeat(
        &mut self,
        request: &ShareHeartbeat,
    ) -> Result<ConsumerHeartbeatReply, GroupError> {
        let id = &request.member;
        let joins = request.epoch == 0;
        self.check_max_size(id, None)?;
        let before = match self.group.members.get(id) {
            Some(member) => member.clone(),
            None if joins => Arc::default(),
            None => return Err(GroupError::UnknownMember),
        };
        // The member still has its previous epoch if the response with the current one was lost.
        let is_known_epoch =
            request.epoch == before.current.epoch || request.epoch == before.current.previous_epoch;
        if !joins && !is_known_epoch {
            return Err(GroupError::FencedMemberEpoch);
        }
        let metadata = ConsumerMemberMetadata {
            rack: request.rack.clone().or_else(|| before.metadata.rack.clone()),
            topics: match &request.topics {
                Some(topics) => topics.iter().cloned().collect(),
                None => before.metadata.topics.clone(),
            },
            client_id: request.client_id.clone(),
            client_host: request.client_host.clone(),
            ..ConsumerMemberMetadata::default()
        };
        let subscription_changed = self.subscribe(id, &before.metadata, metadata)?;
        if self.topics_version < self.topics.version || subscription_changed {
            self.add_share_partitions();
        }
        let partitions = self.share_partitions().clone();
        self.assign_with(
            |_, topic| partitions.count(topic),
            |_, group| super::assign::assign(group),
        );
        let current = self.reconcile_share(id, subscription_changed);
        self.set_timer(
            MemberTimeoutKind::Session,
            id,
            Some(self.consumer_config.session_timeout_ms),
        );

        let assigned = without_epochs(&current.assigned);
        let send_assignment =
            request.topics.is_some() || assigned != without_epochs(&before.current.assigned);
        let mut interval_ms = self.consumer_config.heartbeat_interval_ms;
        if !partitions.initializing.is_empty() {
            // Only a heartbeat can deliver these partitions, so the next one should come early.
            let soon_ms = self.consumer_config.assignment_interval_ms.max(INITIALIZING_INTERVAL_MS);
            interval_ms = interval_ms.min(soon_ms);
        }
        Ok(ConsumerHeartbeatReply {
            member: id.clone(),
            epoch: current.epoch,
            interval_ms,
            assignment: send_assignment.then(|| by_topic_id(assigned)),
        })
    }

    /// Gives a member its target assignment, and returns the result.
    fn reconcile_share(&mut self, id: &MemberId, subscription_changed: bool) -> CurrentAssignment {
        let member = self.group.members.get(id).cloned().unwrap_or_default();
        let epoch = self.group.target_epoch;
        if member.current.epoch == epoch && !subscription_changed {
            return member.current.clone();
        }
        let mut target = self.group.target(id);
        {
            let subscribed = self.group.subscribed_keys(&member, self.topics);
            target.retain(|topic, _| subscribed(topic));
        }
        let previous_epoch = member.current.epoch;
        let assigned = with_epoch(&target, epoch);
        let current =
            CurrentAssignment { epoch, previous_epoch, assigned, ..CurrentAssignment::default() };
        self.put(
            ConsumerKey::Current(id.clone()),
            ConsumerRecord::Current(Arc::new(current.clone())),
        );
        current
    }
}
