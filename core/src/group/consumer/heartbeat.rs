//! ConsumerGroupHeartbeat, the single request with which members join, report their owned
//! partitions, receive assignments and leave (`consumerGroupHeartbeat`).

use alloc::boxed::Box;
use alloc::string::ToString;
use alloc::sync::Arc;

use verdict_collections::ChunkSet;

use super::heartbeat_messages::ConsumerHeartbeat;
use super::heartbeat_messages::ConsumerHeartbeatReply;
use super::member::{
    ConsumerGroupMember, ConsumerMemberMetadata, CurrentAssignment,
    LEAVE_GROUP_STATIC_MEMBER_EPOCH, OwnedPartitions, by_topic_id, without_epochs,
};
use super::record::{ConsumerKey, ConsumerRecord};
use super::regex::RegexChange;
use super::update::{ConsumerGroupUpdate, GroupUpdateResult, MemberTimeoutKind};
use crate::group::{GroupCoordinator, GroupError, GroupReply, MemberId};
use crate::io::RequestId;
use crate::time::Now;
use crate::types::TopicName;

impl GroupCoordinator {
    /// Handles a ConsumerGroupHeartbeat request. Responds with [`GroupReply::ConsumerHeartbeat`]
    /// once the state in the response is persisted.
    ///
    /// If the heartbeat resolves the group's patterns, they match
    /// only the topics that its client may describe.
    pub(crate) fn consumer_heartbeat(
        &mut self,
        now: Now,
        to: RequestId,
        request: &ConsumerHeartbeat,
        may_describe: &dyn Fn(&TopicName) -> bool,
    ) {
        let done = request.check(self.config.consumer.assignors).and_then(|()| {
            let partition = self.membership_partition(&request.group)?;
            let create = request.joins();
            let mut refresh = false;
            self.update_consumer_group(
                now,
                partition,
                &request.group,
                create,
                Some(to),
                |update| {
                    if request.epoch < 0 {
                        return update.leave(request);
                    }
                    update.heartbeat(request).inspect(|_| refresh = update.needs_regex_refresh())
                },
            )?;
            if refresh {
                // A separate update, for which no request waits.
                self.update_consumer_group(
                    now,
                    partition,
                    &request.group,
                    false,
                    None,
                    |update| {
                        update.resolve_regexes(may_describe);
                        Ok(None)
                    },
                )?;
            }
            Ok(())
        });
        if let Err(error) = done {
            self.reply(to, GroupReply::ConsumerHeartbeat(Box::new(Err(error))));
        }
    }
}

impl ConsumerGroupUpdate<'_> {
    fn heartbeat(&mut self, request: &ConsumerHeartbeat) -> GroupUpdateResult {
        let id = match &*request.member {
            "" => Arc::from(self.ids.next_id().to_kafka().to_string()),
            _ => request.member.clone(),
        };
        let owned = request.owned_by_key();
        let before = self.heartbeating_member(&id, request, owned.as_deref())?;
        let metadata =
            metadata_from_heartbeat(before.as_ref().map(|member| &member.metadata), request);
        let before = before.unwrap_or_default();
        let subscription_changed = self.subscribe(&id, &before.metadata, metadata)?;
        self.assign();
        self.reconcile(&id, subscription_changed, owned.as_deref())?;
        let session_ms = self.consumer_config.session_timeout_ms;
        self.set_timer(MemberTimeoutKind::Session, &id, Some(session_ms));
        let now = self.group.members.get(&id).map(|member| member.current.clone());
        let now = now.unwrap_or_default();
        let send_assignment =
            request.joins() || request.is_full() || now.assigned != before.current.assigned;
        let reply = ConsumerHeartbeatReply {
            member: id,
            epoch: now.epoch,
            interval_ms: self.consumer_config.heartbeat_interval_ms,
            assignment: send_assignment.then(|| by_topic_id(without_epochs(&now.assigned))),
        };
        Ok(Some(GroupReply::ConsumerHeartbeat(Box::new(Ok(reply)))))
    }

    /// Checks the identity and the epoch of a heartbeat, and returns its member unless that is new.
    pub(super) fn heartbeating_member(
        &mut self,
        id: &MemberId,
        request: &ConsumerHeartbeat,
        owned: OwnedPartitions<'_>,
    ) -> Result<Option<ConsumerGroupMember>, GroupError> {
        self.check_max_size(id, request.instance.as_deref())?;
        match &request.instance {
            None => self.dynamic_member(id, request, owned),
            Some(instance) => self.static_member_of(instance, id, request, owned),
        }
    }

    pub(super) fn check_max_size(
        &self,
        id: &str,
        instance: Option<&str>,
    ) -> Result<(), GroupError> {
        let is_returning = instance.is_some_and(|one| self.group.static_member(one).is_some());
        let is_known = is_returning || self.group.members.contains_key(id);
        if !is_known && self.group.members.len() >= self.consumer_config.members_max {
            crate::mark!(ConsumerGroupFull);
            return Err(GroupError::MaxSizeReached);
        }
        Ok(())
    }

    fn dynamic_member(
        &self,
        id: &MemberId,
        request: &ConsumerHeartbeat,
        owned: OwnedPartitions<'_>,
    ) -> Result<Option<ConsumerGroupMember>, GroupError> {
        match self.group.members.get(id) {
            Some(member) => {
                check_epoch(&member.current, request, owned)?;
                Ok(Some((**member).clone()))
            }
            None if request.joins() => Ok(None),
            None => Err(GroupError::UnknownMember),
        }
    }

    fn static_member_of(
        &mut self,
        instance: &Arc<str>,
        id: &MemberId,
        request: &ConsumerHeartbeat,
        owned: OwnedPartitions<'_>,
    ) -> Result<Option<ConsumerGroupMember>, GroupError> {
        if !request.joins() {
            let id = self.static_member(instance, id)?;
            return self.dynamic_member(&id, request, owned);
        }
        let Some(old) = self.group.static_member(instance).cloned() else {
            return Ok(self.group.members.get(id).map(|member| (**member).clone()));
        };
        let known = self.group.members.get(&old);
        let has_left = known.is_some_and(|one| {
            one.is_classic() || one.current.epoch == LEAVE_GROUP_STATIC_MEMBER_EPOCH
        });
        if has_left {
            crate::mark!(ConsumerStaticReturned);
            return Ok(self.replace(&old, id));
        }
        // A member repeats its join if the response was lost or its epoch was fenced. Kafka rejects
        // that too, with an error that is fatal in clients.
        if old != *id {
            return Err(GroupError::UnreleasedInstance);
        }
        self.dynamic_member(id, request, owned)
    }

    /// Moves a returning static member to a new member id, keeping its assignment.
    pub(super) fn replace(
        &mut self,
        old: &MemberId,
        new: &MemberId,
    ) -> Option<ConsumerGroupMember> {
        let mut member = self.group.members.get(old).map(|member| (**member).clone())?;
        member.current.epoch = 0;
        member.current.previous_epoch = 0;
        let target = Arc::new(self.group.target(old));
        self.remove_member(old);
        self.cancel_member_timers(old);
        let metadata = ConsumerRecord::Member(Arc::new(member.metadata.clone()));
        self.put(ConsumerKey::Member(new.clone()), metadata);
        self.put(ConsumerKey::Target(new.clone()), ConsumerRecord::Target(target));
        let current = ConsumerRecord::Current(Arc::new(member.current.clone()));
        self.put(ConsumerKey::Current(new.clone()), current);
        Some(member)
    }

    /// Stores a member's metadata, and bumps the group epoch if the change requires a new
    /// assignment. Returns whether the member's subscription changed.
    pub(super) fn subscribe(
        &mut self,
        id: &MemberId,
        before: &ConsumerMemberMetadata,
        metadata: ConsumerMemberMetadata,
    ) -> Result<bool, GroupError> {
        let assignor: Arc<str> = Arc::from(self.group.assignor(self.consumer_config.assignors));
        let topics_changed = metadata.topics != before.topics;
        let old = before.regex().cloned();
        let new = metadata.regex().cloned();
        let is_classic = metadata.classic.is_some();
        let is_known = self.group.members.contains_key(id);
        if !is_known || metadata != *before {
            self.put(ConsumerKey::Member(id.clone()), ConsumerRecord::Member(Arc::new(metadata)));
        }
        let regex = self.regex_changed(old.as_ref(), new.as_ref())?;
        let regex_needs_bump = match is_classic {
            true => regex != RegexChange::None,
            false => regex == RegexChange::Resolved,
        };
        let bump = topics_changed
            || regex_needs_bump
            || *self.group.assignor(self.consumer_config.assignors) != *assignor;
        if bump || self.topics_version < self.topics.version {
            self.put_epoch(
                bump.then_some(format_args!("a member joined or changed its subscription")),
            );
        }
        Ok(topics_changed || regex != RegexChange::None)
    }
}

/// Returns the member's metadata, updated from a heartbeat.
pub(super) fn metadata_from_heartbeat(
    before: Option<&ConsumerMemberMetadata>,
    request: &ConsumerHeartbeat,
) -> ConsumerMemberMetadata {
    let mut metadata = before.cloned().unwrap_or_default();
    let text = |old: &mut Option<Arc<str>>, new: &Option<Arc<str>>| {
        if new.is_some() {
            old.clone_from(new);
        }
    };
    text(&mut metadata.instance, &request.instance);
    text(&mut metadata.rack, &request.rack);
    text(&mut metadata.assignor, &request.assignor);
    text(&mut metadata.regex, &request.regex);
    if let Some(topics) = &request.topics {
        metadata.topics = topics.iter().cloned().collect::<ChunkSet<_>>();
    }
    if request.rebalance_timeout_ms != -1 {
        metadata.rebalance_timeout_ms = request.rebalance_timeout_ms;
    }
    metadata.client_id.clone_from(&request.client_id);
    metadata.client_host.clone_from(&request.client_host);
    metadata.classic = None;
    metadata
}

/// Validates the member epoch. The previous epoch is also accepted, since the response with the new
/// one may have been lost, provided that the member owns only partitions that are assigned to it.
fn check_epoch(
    current: &CurrentAssignment,
    request: &ConsumerHeartbeat,
    owned: OwnedPartitions<'_>,
) -> Result<(), GroupError> {
    if request.joins() || request.epoch == current.epoch {
        return Ok(());
    }
    let is_behind = request.epoch < current.epoch
        && request.epoch == current.previous_epoch
        && current.covers(owned);
    if is_behind {
        crate::mark!(ConsumerEpochAnswerLost);
        return Ok(());
    }
    Err(GroupError::FencedMemberEpoch)
}
