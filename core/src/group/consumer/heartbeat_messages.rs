//! The ConsumerGroupHeartbeat request and response, and request validation.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::assignment_key::AssignmentKey;
use super::member::{
    LEAVE_GROUP_MEMBER_EPOCH, LEAVE_GROUP_STATIC_MEMBER_EPOCH, PartitionsByTopicId,
};
use crate::codec::STRING_BYTES_MAX;
use crate::config::Assignors;
use crate::group::{GroupError, GroupId, MemberId};
use crate::types::{TopicId, TopicName};

/// A ConsumerGroupHeartbeat request. Fields that are `None` are unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ConsumerHeartbeat {
    /// The request version. From version 1, members generate their own id.
    pub version: i16,
    /// The group.
    pub group: GroupId,
    /// The member id. Can be "" only in version 0, for a member that has no id yet.
    pub member: MemberId,
    /// The member epoch: 0 to join, -1 to leave, -2 for a static member that leaves temporarily.
    pub epoch: i32,
    /// The instance id of a static member.
    pub instance: Option<Arc<str>>,
    /// The rack id.
    pub rack: Option<Arc<str>>,
    /// The time allowed for revoking partitions, in ms; -1 if unchanged.
    pub rebalance_timeout_ms: i32,
    /// The topics subscribed to by name.
    pub topics: Option<Vec<TopicName>>,
    /// The subscribed regular expression; "" for none.
    pub regex: Option<Arc<str>>,
    /// The preferred server assignor.
    pub assignor: Option<Arc<str>>,
    /// The partitions that the member owns.
    pub owned: Option<Vec<(TopicId, Vec<i32>)>>,
    /// The client id.
    pub client_id: Arc<str>,
    /// The client address, in Kafka's format.
    pub client_host: Arc<str>,
}

/// The response to a [`ConsumerHeartbeat`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ConsumerHeartbeatReply {
    /// The member id.
    pub member: MemberId,
    /// The member epoch.
    pub epoch: i32,
    /// The heartbeat interval, in ms.
    pub interval_ms: i32,
    /// The member's assignment. Set if it changed, or in response to a join or a full request.
    pub assignment: Option<PartitionsByTopicId>,
}

impl ConsumerHeartbeat {
    pub(super) const fn joins(&self) -> bool {
        self.epoch == 0
    }

    pub(super) fn owned_by_key(&self) -> Option<Vec<(AssignmentKey, Vec<i32>)>> {
        let owned = self.owned.as_ref()?.iter();
        Some(owned.map(|(topic, all)| (AssignmentKey::Topic(*topic), all.clone())).collect())
    }

    /// Returns whether this is a full request, which gets a full response.
    pub(super) const fn is_full(&self) -> bool {
        self.rebalance_timeout_ms != -1
            && (self.topics.is_some() || self.regex.is_some())
            && self.owned.is_some()
    }

    /// Validates the request against the configured assignors, without using group state.
    pub(super) fn check(&self, assignors: Assignors) -> Result<(), GroupError> {
        let is_blank = |text: &str| text.trim().is_empty();
        let needs_id =
            self.version >= 1 || self.epoch > 0 || self.epoch == LEAVE_GROUP_MEMBER_EPOCH;
        let texts = [&self.instance, &self.rack];
        if (needs_id && is_blank(&self.member))
            || is_blank(&self.group)
            || texts.into_iter().flatten().any(|text| is_blank(text))
        {
            return Err(GroupError::InvalidRequest);
        }
        let is_invalid_join = self.rebalance_timeout_ms == -1
            || self.owned.as_ref().is_none_or(|owned| !owned.is_empty())
            || (self.topics.is_none() && self.regex.is_none());
        let is_invalid = match self.epoch {
            0 => is_invalid_join,
            LEAVE_GROUP_STATIC_MEMBER_EPOCH => self.instance.is_none(),
            epoch => epoch < LEAVE_GROUP_STATIC_MEMBER_EPOCH,
        };
        // These strings are part of record keys, which limits their length.
        let keys = [Some(&self.group), Some(&self.member), self.regex.as_ref()];
        let is_long = |key: &&Arc<str>| key.len() > STRING_BYTES_MAX;
        if is_invalid || keys.into_iter().flatten().any(|key| is_long(&key)) {
            return Err(GroupError::InvalidRequest);
        }
        if self.assignor.as_deref().is_some_and(|name| !assignors.names().contains(&name)) {
            return Err(GroupError::UnsupportedAssignor(assignors.listed()));
        }
        Ok(())
    }
}
