//! ShareGroupHeartbeat, with which members join, receive their assignment and leave.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::codec::STRING_BYTES_MAX;
use crate::group::consumer::member::{
    ConsumerMemberMetadata, CurrentAssignment, by_topic_id, with_epoch, without_epochs,
};
use crate::group::consumer::update::{ConsumerGroupUpdate, GroupUpdateResult, MemberTimeoutKind};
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
            && [Some(&self.group), self.rack.as_ref()]
                .iter()
                .flatten()
                .all(|text| !text.trim().is_empty())
            && self.group.len() <= STRING_BYTES_MAX
            && self.epoch >= -1
            && (self.epoch != 0 || has_topics)
    }
}

impl GroupCoordinator {
    /// Responds with [`GroupReply::ConsumerHeartbeat`] once the state in the response is persisted.
    pub(crate) fn share_heartbeat(&mut self, now: Now, to: RequestId, request: &ShareHeartbeat) {
        let access =
            GroupAccess { kind: GroupKind::Share, create: request.epoch == 0, to: Some(to) };
        let valid = request.is_valid().then_some(()).ok_or(GroupError::InvalidRequest);
        let done =
            valid.and_then(|()| self.membership_partition(&request.group)).and_then(|partition| {
                self.update_group(now, partition, &request.group, access, |update| {
                    update.share_heartbeat(request)
                })
            });
        if let Err(error) = done {
            self.reply(to, GroupReply::ConsumerHeartbeat(Box::new(Err(error))));
        }
    }
}

impl ConsumerGroupUpdate<'_> {
    fn share_heartbeat(&mut self, request: &ShareHeartbeat) -> GroupUpdateResult {
        let id = &request.member;
        let before = self.group.members.get(id).cloned();
        let mut reply = ConsumerHeartbeatReply {
            member: id.clone(),
            epoch: request.epoch,
            interval_ms: 0,
            assignment: None,
        };
        if request.epoch < 0 {
            before.ok_or(GroupError::UnknownMember)?;
            self.fence(&[id.clone()].into())?;
            return Ok(Some(GroupReply::ConsumerHeartbeat(Box::new(Ok(reply)))));
        }
        self.check_max_size(id, None)?;
        let before = before
            .or_else(|| (request.epoch == 0).then(Arc::default))
            .ok_or(GroupError::UnknownMember)?;
        let was_lost =
            request.epoch == before.current.previous_epoch && request.epoch != before.current.epoch;
        if request.epoch != 0 && request.epoch != before.current.epoch && !was_lost {
            return Err(GroupError::FencedMemberEpoch);
        }
        let metadata = ConsumerMemberMetadata {
            rack: request.rack.clone().or_else(|| before.metadata.rack.clone()),
            topics: request
                .topics
                .as_ref()
                .map_or_else(|| before.metadata.topics.clone(), |it| it.iter().cloned().collect()),
            client_id: request.client_id.clone(),
            client_host: request.client_host.clone(),
            ..ConsumerMemberMetadata::default()
        };
        let topics_changed = self.topics_version < self.topics.version;
        let subscription_changed = self.subscribe(id, &before.metadata, metadata)?;
        if topics_changed || subscription_changed {
            self.add_share_partitions();
        }
        let initialized = self.share_partitions().clone();
        self.assign_with(
            |_, topic| initialized.count(topic),
            |_, group| super::assign::assign(group),
        );
        let current = self.reconcile_share(id, subscription_changed);
        self.set_timer(
            MemberTimeoutKind::Session,
            id,
            Some(self.consumer_config.session_timeout_ms),
        );

        let assigned = without_epochs(&current.assigned);
        let is_news =
            request.topics.is_some() || assigned != without_epochs(&before.current.assigned);
        (reply.epoch, reply.assignment) = (current.epoch, is_news.then(|| by_topic_id(assigned)));
        reply.interval_ms = self.consumer_config.heartbeat_interval_ms;
        if !initialized.initializing.is_empty() {
            let soon_ms = self.consumer_config.assignment_interval_ms.max(INITIALIZING_INTERVAL_MS);
            reply.interval_ms = reply.interval_ms.min(soon_ms);
        }
        Ok(Some(GroupReply::ConsumerHeartbeat(Box::new(Ok(reply)))))
    }

    /// Gives a member its target assignment, and returns the result.
    fn reconcile_share(&mut self, id: &MemberId, subscription_changed: bool) -> CurrentAssignment {
        let member = self.group.members.get(id).cloned().unwrap_or_default();
        let epoch = self.group.target_epoch;
        if member.current.epoch == epoch && !subscription_changed {
            return member.current.clone();
        }
        let mut target = self.group.target(id);
        let subscribed = self.group.subscribed_keys(&member, self.topics);
        target.retain(|topic, _| subscribed.contains(topic));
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
