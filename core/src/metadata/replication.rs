//! The replication factor of topics, and the rack in which a topic prefers its leaders.
//!
//! The brokers of a cluster compute the replicas of a partition from the live brokers, so only the
//! number of replicas is stored. It is the length of the replica list in the record of the topic's
//! first partition. That list names brokers that were live then, and is padded with -1. Release
//! 1a65ad1 reads only the leader of that record.

use super::records::{MetadataRecord, NO_LEADER, PartitionRecord};
use super::topic_configs::LEADER_RACK;
use super::{MetadataImage, TopicImage, TopicSpec};
use crate::types::{CONSUMER_OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC, TopicId};

/// The replication factors of topics that are created without one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct DefaultReplicationFactors {
    pub(crate) topics: i32,
    pub(crate) consumer_offsets: i16,
    pub(crate) transaction_state: i16,
}

impl DefaultReplicationFactors {
    pub(super) const STANDALONE: Self =
        Self { topics: 1, consumer_offsets: 1, transaction_state: 1 };
    /// The limit on a default, which bounds the size of a partition record.
    const MAX: i16 = 1_000;
}

impl MetadataImage {
    pub(crate) const fn set_default_replication(&mut self, factors: DefaultReplicationFactors) {
        self.default_replication = factors;
    }

    /// Returns the replication factor with which a topic was created.
    pub(crate) fn replication_factor(&self, id: TopicId) -> usize {
        self.first_replicas.get(&id).map_or(1, alloc::vec::Vec::len)
    }

    /// Returns up to as many of the brokers that were live when a topic was created.
    pub(crate) fn brokers_at_creation(&self, id: TopicId) -> impl Iterator<Item = i32> {
        self.first_replicas.get(&id).into_iter().flatten().copied().filter(|node| *node >= 0)
    }

    /// Returns the replication factor of a valid new topic. A default may exceed the number of live
    /// brokers, because the first broker of a cluster may create topics before the others start.
    pub(super) fn planned_replication_factor(&self, spec: &TopicSpec) -> i16 {
        if let Some((_, replicas)) = spec.assignments.iter().find(|(index, _)| *index == 0) {
            return i16::try_from(replicas.len()).unwrap_or(i16::MAX);
        }
        if spec.replication_factor > 0 {
            return spec.replication_factor;
        }
        let default = match spec.name.as_str() {
            CONSUMER_OFFSETS_TOPIC => self.default_replication.consumer_offsets,
            TRANSACTION_STATE_TOPIC => self.default_replication.transaction_state,
            _ => i16::try_from(self.default_replication.topics.max(1)).unwrap_or(i16::MAX),
        };
        default.clamp(1, DefaultReplicationFactors::MAX)
    }

    pub(super) fn replay_replication_factor(&mut self, record: &PartitionRecord) {
        let count = record.replicas.len();
        if record.partition == 0 && count > 1 && self.by_id.contains_key(&record.topic_id) {
            self.first_replicas.insert(record.topic_id, record.replicas.clone());
        }
    }

    /// Stores a topic's replication factor in the record of its first partition.
    pub(super) fn with_replication_factor(
        &self,
        mut record: MetadataRecord,
        factor: i16,
    ) -> MetadataRecord {
        let count = usize::try_from(factor).unwrap_or(1);
        if let MetadataRecord::Partition(first @ PartitionRecord { partition: 0, .. }) = &mut record
            && count > 1
        {
            if let Some(nodes) = &self.nodes {
                first.replicas = nodes.iter().copied().collect();
            }
            first.replicas.resize(count, NO_LEADER);
            first.directories.resize(count, 0);
        }
        record
    }
}

/// Returns whether a record changes the `verdict.leader.rack` of a topic.
pub(crate) fn changes_leader_rack(record: &[u8]) -> bool {
    matches!(MetadataRecord::decode(record), Ok(MetadataRecord::Config { name, .. }) if &*name == LEADER_RACK.name)
}

impl TopicImage {
    /// Returns the value of `verdict.leader.rack`.
    pub(crate) fn leader_rack(&self) -> Option<&str> {
        self.configs.get(LEADER_RACK.name).map(|rack| rack.trim()).filter(|rack| !rack.is_empty())
    }
}
