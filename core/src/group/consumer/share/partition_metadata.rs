//! The partitions for which the share coordinator has state of a group.

use verdict_collections::{ChunkMap, ChunkSet};

use crate::group::consumer::member::PartitionsByTopicId;
use crate::types::{PartitionId, TopicId, TopicName};

/// Kafka's `ShareGroupStatePartitionMetadata`. A partition is listed before its state is created, and
/// until that state has been deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(in crate::group) struct SharePartitions {
    pub(super) names: ChunkMap<TopicId, TopicName>,
    pub(super) initializing: PartitionsByTopicId,
    pub(super) initialized: PartitionsByTopicId,
    pub(super) deleting: ChunkSet<TopicId>,
}

pub(super) fn contains(partitions: &PartitionsByTopicId, id: PartitionId) -> bool {
    partitions.get(&id.topic_id).is_some_and(|of_topic| of_topic.contains(&id.partition))
}

pub(super) fn ids(partitions: &PartitionsByTopicId) -> impl Iterator<Item = PartitionId> {
    partitions.iter().flat_map(|(topic, all)| {
        all.iter().map(|&partition| PartitionId { topic_id: *topic, partition })
    })
}

impl SharePartitions {
    /// Returns how many of a topic's partitions, from partition 0 on, can be assigned.
    pub(super) fn count(&self, topic: TopicId) -> i32 {
        let Some(initialized) = self.initialized.get(&topic) else { return 0 };
        let mut count = 0;
        for partition in initialized {
            if *partition != count {
                break;
            }
            count += 1;
        }
        count
    }

    pub(super) fn begin_initializing(&mut self, id: PartitionId, name: &TopicName) {
        if !contains(&self.initialized, id) {
            self.names.insert(id.topic_id, name.clone());
            self.deleting.remove(&id.topic_id);
            self.initializing.entry(id.topic_id).or_default().insert(id.partition);
        }
    }

    pub(super) fn forget(&mut self, topic: TopicId) {
        self.names.remove(&topic);
        self.initializing.remove(&topic);
        self.initialized.remove(&topic);
        self.deleting.remove(&topic);
    }
}
