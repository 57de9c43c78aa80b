//! Records the steps by which the state of a group is created and deleted in the share coordinator.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::partition_metadata::{SharePartitions, contains, ids};
use crate::codec::STRING_BYTES_MAX;
use crate::group::consumer::update::ConsumerGroupUpdate;
use crate::group::consumer::{ConsumerGroup, ConsumerKey, ConsumerRecord, GroupAccess, GroupKind};
use crate::group::{GroupCoordinator, GroupError, GroupId, GroupReply};
use crate::io::RequestId;
use crate::time::Now;
use crate::types::{Offset, PartitionId, TopicId};

/// A step before or after the state of a group is changed in the share coordinator.
#[derive(Clone, Debug)]
pub(crate) enum ShareChange {
    /// The start offsets of these partitions are about to be set. Creates the group if necessary.
    Alter(Vec<PartitionId>),
    /// The state of these topics is about to be deleted.
    Delete(Vec<TopicId>),
    Initialized(Vec<PartitionId>),
    Deleted(Vec<TopicId>),
}

/// The state that the share coordinator must create.
#[derive(Clone, Debug)]
pub(crate) struct ShareInitialization {
    pub(crate) state_epoch: i32,
    pub(crate) starts: Vec<(PartitionId, Offset)>,
}

impl GroupCoordinator {
    /// Returns a share group with its changes that are not persisted yet.
    fn newest_share_group(&self, id: &str) -> Option<&ConsumerGroup> {
        self.find(id).ok()??.consumer.as_deref().filter(|group| group.kind() == GroupKind::Share)
    }

    pub(crate) fn is_share_group(&self, id: &str) -> bool {
        self.newest_share_group(id).is_some()
    }

    pub(crate) fn has_share_members(&self, id: &str) -> bool {
        self.newest_share_group(id).is_some_and(|group| !group.members.is_empty())
    }

    /// Returns the topics for which a group may have state.
    pub(crate) fn share_topics(&self, id: &str) -> Result<Vec<TopicId>, GroupError> {
        let group = self.find(id)?.and_then(|found| found.persisted_consumer());
        let Some(partitions) = group.and_then(|group| group.share_partitions()) else {
            return Ok(Vec::new());
        };
        Ok(partitions.names.keys().copied().collect())
    }

    pub(crate) fn initialized_share_partitions(&self, id: &str) -> Vec<PartitionId> {
        match self.newest_share_group(id).and_then(ConsumerGroup::share_partitions) {
            Some(partitions) => ids(&partitions.initialized).collect(),
            None => Vec::new(),
        }
    }

    /// Returns the partitions that must be initialized before they can be assigned, if there are any.
    pub(crate) fn share_initialization(&self, id: &str) -> Option<ShareInitialization> {
        let found = self.find(id).ok()??;
        let group = found.persisted_consumer()?;
        let persisted = group.share_partitions()?;
        let newest = found.consumer.as_ref()?.share_partitions()?;
        // A partition that is added to a topic starts at 0, so that the group misses no record.
        let start =
            |id: PartitionId| if persisted.initialized.contains_key(&id.topic_id) { 0 } else { -1 };
        let pending = ids(&persisted.initializing).filter(|id| contains(&newest.initializing, *id));
        let starts: Vec<_> = pending.map(|id| (id, start(id))).collect();
        (!starts.is_empty()).then_some(ShareInitialization { state_epoch: group.epoch, starts })
    }

    /// Records a step. Responds with [`GroupReply::ShareChanged`] once it is persisted.
    pub(crate) fn change_share_group(
        &mut self,
        now: Now,
        to: RequestId,
        id: &GroupId,
        change: &ShareChange,
    ) {
        if id.len() > STRING_BYTES_MAX {
            return self.reply(to, GroupReply::ShareChanged(Err(GroupError::InvalidGroupId)));
        }
        let access = GroupAccess {
            kind: GroupKind::Share,
            create: matches!(change, ShareChange::Alter(_)),
            to: Some(to),
        };
        let done = self.membership_partition(id).and_then(|partition| {
            self.update_group(now, partition, id, access, |update| {
                update.change_share_partitions(change)?;
                Ok(Some(GroupReply::ShareChanged(Ok(update.group.epoch))))
            })
        });
        if let Err(error) = done {
            self.reply(to, GroupReply::ShareChanged(Err(error)));
        }
    }
}

impl ConsumerGroupUpdate<'_> {
    pub(super) fn share_partitions(&self) -> &Arc<SharePartitions> {
        self.group.share_partitions().expect("`update_group` checked the kind of the group")
    }

    /// Lists the new partitions of the subscribed topics as initializing.
    pub(super) fn add_share_partitions(&mut self) {
        self.topics_version = self.topics.version;
        let mut partitions = SharePartitions::clone(self.share_partitions());
        for name in self.group.subscribed() {
            let Some(topic_id) = self.topics.id(&name) else { continue };
            for partition in 0..self.topics.partitions(topic_id) {
                partitions.begin_initializing(PartitionId { topic_id, partition }, &name);
            }
        }
        self.put_share_partitions(partitions);
    }

    fn change_share_partitions(&mut self, change: &ShareChange) -> Result<(), GroupError> {
        if matches!(change, ShareChange::Alter(_) | ShareChange::Delete(_))
            && !self.group.members.is_empty()
        {
            return Err(GroupError::NonEmptyGroup);
        }
        let mut partitions = SharePartitions::clone(self.share_partitions());
        match change {
            ShareChange::Alter(ids) => {
                for id in ids {
                    if let Some(name) = self.topics.name(id.topic_id) {
                        partitions.begin_initializing(*id, name);
                    }
                }
            }
            ShareChange::Delete(topics) => {
                for topic in topics {
                    if !partitions.names.contains_key(topic) {
                        continue;
                    }
                    partitions.initializing.remove(topic);
                    partitions.initialized.remove(topic);
                    partitions.deleting.insert(*topic);
                }
            }
            ShareChange::Initialized(ids) => {
                for id in ids {
                    let Some(initializing) = partitions.initializing.get_mut(&id.topic_id) else {
                        continue;
                    };
                    let was_initializing = initializing.remove(&id.partition);
                    if was_initializing {
                        partitions.initialized.entry(id.topic_id).or_default().insert(id.partition);
                    }
                }
                partitions.initializing.retain(|_, of_topic| !of_topic.is_empty());
            }
            ShareChange::Deleted(topics) => {
                for topic in topics {
                    if partitions.deleting.contains(topic) {
                        partitions.forget(*topic);
                    }
                }
            }
        }
        // The group epoch is the next state epoch, and it triggers the assignment of new partitions.
        self.put_epoch(Some(format_args!("the share partitions changed")));
        // The next heartbeat checks the subscribed topics for new partitions.
        self.topics_version = 0;
        self.put_share_partitions(partitions);
        Ok(())
    }

    fn put_share_partitions(&mut self, mut partitions: SharePartitions) {
        // The share coordinator deletes the state of a deleted topic by itself.
        let known = partitions.names.clone().into_iter();
        for (topic, name) in known.filter(|(topic, _)| self.topics.name(*topic).is_none()) {
            tracing::debug!(group = %self.id, topic = %name, "forgetting a deleted topic");
            partitions.forget(topic);
        }
        if partitions != **self.share_partitions() {
            self.put(ConsumerKey::Topics, ConsumerRecord::SharePartitions(Arc::new(partitions)));
        }
    }
}
