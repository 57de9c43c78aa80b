//! Resolves the names by which a fault refers to partitions, coordinators and leaders.

use verdict_core::types::{TopicPartition, partition_for};

use super::clients::ScenarioClients;
use super::cluster::ClusterSettings;
use super::source::{look_up, unknown};
use super::topics::Topology;
use crate::faults::action::{BrokerRole, MovedTopic};
use crate::history::PartitionNumber;

/// What a file defines before its faults.
#[derive(Clone, Copy)]
pub(super) struct FileScope<'a> {
    pub(super) cluster: ClusterSettings,
    pub(super) clients: &'a ScenarioClients,
    pub(super) topology: &'a Topology,
}

impl FileScope<'_> {
    pub(super) fn partition(&self, word: &str) -> Result<PartitionNumber, String> {
        self.cluster.partition(&self.topology.partition_word(word)).map_err(|error| {
            let names = &self.topology.names.partitions;
            if names.is_empty() {
                error
            } else {
                unknown("partition", word, names.values().map(String::as_str))
            }
        })
    }

    /// Returns the partition of `__consumer_offsets` that has a group.
    fn offsets_partition(&self, word: &str) -> Option<PartitionNumber> {
        let group = self.cluster.group(&self.topology.group_word(word)).ok()?;
        Some(partition_for(&format!("g{group}"), self.cluster.offsets_partitions) as PartitionNumber)
    }

    /// Returns the partition that gets the marker of a partition or of a group.
    pub(super) fn marked(&self, word: &str) -> Result<TopicPartition, String> {
        let (topic, partition) = match (self.partition(word), self.offsets_partition(word)) {
            (Err(_), Some(partition)) => (MovedTopic::Offsets, partition),
            (partition, _) => (MovedTopic::Records, partition?),
        };
        Ok(TopicPartition::new(topic.name(), partition.into()))
    }

    pub(super) fn transactional_id(&self, word: &str) -> Result<&str, String> {
        let ids = self.clients.transactional_ids.iter();
        look_up("transactional ID", word, ids.map(|(name, id)| (name.as_str(), id.as_str())))
    }

    /// Returns the partition whose leader coordinates a transactional ID, or else a group.
    pub(super) fn coordinated(&self, word: &str) -> Result<(MovedTopic, PartitionNumber), String> {
        if let Ok(id) = self.transactional_id(word) {
            return Ok((
                MovedTopic::Transactions,
                partition_for(id, self.cluster.txn_partitions) as PartitionNumber,
            ));
        }
        self.offsets_partition(word).map(|partition| (MovedTopic::Offsets, partition)).ok_or_else(
            || {
                let groups = Vec::from_iter(
                    (0..self.cluster.all_groups()).map(|group| self.topology.names.group(group)),
                );
                let known = self.clients.transactional_ids.keys().chain(&groups);
                unknown("transactional ID or group", word, known.map(String::as_str))
            },
        )
    }

    /// Parses `coordinator(NAME)` or `leader(PARTITION)`. Returns `None` for any other word.
    pub(super) fn role(&self, word: &str) -> Option<Result<BrokerRole, String>> {
        let (role, name) = word.strip_suffix(')')?.split_once('(')?;
        let led = match role {
            "coordinator" => self.coordinated(name),
            "leader" => self.partition(name).map(|partition| (MovedTopic::Records, partition)),
            _ => Err(unknown("role", role, ["coordinator", "leader"])),
        };
        Some(led.map(|(topic, partition)| BrokerRole::Leader(topic, partition)))
    }
}
