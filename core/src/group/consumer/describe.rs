//! ConsumerGroupDescribe, which returns the persisted state of a consumer group.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::assignment_key::PartitionsByKey;
use super::member::{ConsumerGroupMember, without_epochs};
use super::state::{ConsumerGroup, ConsumerState};
use crate::group::{GroupCoordinator, GroupError, MemberId, ShardState};
use crate::types::{TopicId, TopicName};

/// A group in a ConsumerGroupDescribe response.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct DescribedConsumerGroup {
    /// The group state.
    pub state: ConsumerState,
    /// The group epoch.
    pub epoch: i32,
    /// The target assignment epoch.
    pub target_epoch: i32,
    /// The selected server assignor.
    pub assignor: Arc<str>,
    /// The members.
    pub members: Vec<DescribedConsumer>,
}

/// A member in a ConsumerGroupDescribe response. Partitions of deleted topics are omitted.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct DescribedConsumer {
    /// The member id.
    pub id: MemberId,
    /// The group instance id of a static member.
    pub instance: Option<Arc<str>>,
    /// The rack id.
    pub rack: Option<Arc<str>>,
    /// The member epoch.
    pub epoch: i32,
    /// The client id.
    pub client_id: Arc<str>,
    /// The client address.
    pub client_host: Arc<str>,
    /// The topics subscribed to by name.
    pub topics: Vec<TopicName>,
    /// The subscribed regular expression; "" for none.
    pub regex: Option<Arc<str>>,
    /// The assigned partitions, including those pending revocation.
    pub assignment: Vec<(TopicId, TopicName, Vec<i32>)>,
    /// The target assignment.
    pub target: Vec<(TopicId, TopicName, Vec<i32>)>,
    /// Whether the member uses the classic protocol.
    pub is_classic: bool,
}

impl GroupCoordinator {
    /// Describes a consumer group.
    ///
    /// # Errors
    /// Returns [`GroupError::GroupIdNotFound`] if the group does not exist or is a classic group.
    /// Also fails if its partition is loading or is not served by this node.
    pub(crate) fn describe_consumer(
        &self,
        group: &str,
    ) -> Result<DescribedConsumerGroup, GroupError> {
        self.describe_kind(group, super::GroupKind::Consumer)
    }

    pub(crate) fn describe_kind(
        &self,
        group: &str,
        kind: super::GroupKind,
    ) -> Result<DescribedConsumerGroup, GroupError> {
        let found = self
            .persisted_consumer(group)?
            .filter(|found| found.kind() == kind)
            .ok_or(GroupError::GroupIdNotFound)?;
        let members =
            found.members.iter().map(|(id, member)| self.describe_member(found, id, member));
        Ok(DescribedConsumerGroup {
            state: found.state(),
            epoch: found.epoch,
            target_epoch: found.target_epoch,
            assignor: Arc::from(found.assignor(self.config.consumer.assignors)),
            members: members.collect(),
        })
    }

    /// Returns whether this node coordinates a consumer group with this id.
    #[must_use]
    pub(crate) fn has_consumer_group(&self, group: &str) -> bool {
        self.persisted_consumer(group).is_ok_and(|found| found.is_some())
    }

    pub(super) fn persisted_consumer(
        &self,
        group: &str,
    ) -> Result<Option<&Arc<ConsumerGroup>>, GroupError> {
        let partition = self.coordinator_for(group)?;
        let Some(ShardState::Active(shard)) = self.shards.get(&partition) else {
            return Err(GroupError::NotCoordinator);
        };
        Ok(shard.group(group).and_then(|found| found.persisted_consumer()))
    }

    fn describe_member(
        &self,
        group: &ConsumerGroup,
        id: &MemberId,
        member: &ConsumerGroupMember,
    ) -> DescribedConsumer {
        let metadata = &member.metadata;
        let mut held = without_epochs(&member.current.assigned);
        for (topic, partitions) in without_epochs(&member.current.revoking) {
            held.entry(topic).or_default().extend(partitions);
        }
        DescribedConsumer {
            id: id.clone(),
            instance: metadata.instance.clone(),
            rack: metadata.rack.clone(),
            epoch: member.current.epoch,
            client_id: metadata.client_id.clone(),
            client_host: metadata.client_host.clone(),
            topics: metadata.topics.iter().cloned().collect(),
            regex: metadata.regex.clone(),
            assignment: self.with_names(&held),
            target: self.with_names(&group.target(id)),
            is_classic: member.is_classic(),
        }
    }

    fn with_names(&self, partitions: &PartitionsByKey) -> Vec<(TopicId, TopicName, Vec<i32>)> {
        let named = partitions.iter().filter_map(|(key, one)| {
            let topic = key.topic_id();
            let name = self.topics.name(topic)?.clone();
            Some((topic, name, one.iter().copied().collect()))
        });
        named.collect()
    }
}
