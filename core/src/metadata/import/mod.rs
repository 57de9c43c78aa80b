//! Reads the metadata of an Apache Kafka cluster from its snapshot and log, and rewrites it for a
//! single node.
//!
//! Records for ACLs, quotas, SCRAM credentials and delegation tokens are copied unchanged, so that
//! they also survive an export back to Kafka.

mod in_sync;
mod retention;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

pub use self::retention::MissingKafkaProperties;
use super::assignment::PARTITION_CHANGE;
use super::records::{MetadataRecord, PartitionRecord, RegisterBrokerRecord};
use super::recreated_topics::RecreatedTopics;
pub use super::retention_defaults::{RetentionDefaults, RetentionFileError};
use super::retention_pause::PAUSE_CONFIG;
use super::{CLUSTER_ID_CONFIG, RESOURCE_TYPE_BROKER, RESOURCE_TYPE_TOPIC, SUPPORTED_FEATURES};
use crate::access::AccessRecord;
use crate::batch::BatchBuilder;
use crate::codec::{RecordDecodeError, RecordReader};
use crate::config::CORDONED_LOG_DIRS;
use crate::types::{PartitionId, ProducerId, TopicId, TopicName};

/// The maximum size of a batch of metadata records. Kafka's controller accepts eight times as much.
const BATCH_BYTES: usize = 1 << 20;
const BEGIN_TRANSACTION: u32 = 23;
const END_TRANSACTION: u32 = 24;
const ABORT_TRANSACTION: u32 = 25;
/// The types of records about the Kafka cluster's own nodes, such as registrations and fencing.
/// They are dropped, because those nodes no longer exist. Records of other types are kept.
const NODE_RECORD_TYPES: &[u32] = &[0, 1, 5, 7, 8, 17, 20, 21, 23, 24, 25, 27, 28, 29];

/// The part of a partition's state that determines which replica to import.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KafkaPartition {
    /// The ids of the replicas.
    pub replicas: Vec<i32>,
    /// The last leader, or -1 if there is none.
    pub leader: i32,
}

/// A topic of the Kafka cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KafkaTopic {
    /// The topic name.
    pub name: TopicName,
    /// The partitions by index.
    pub partitions: BTreeMap<i32, KafkaPartition>,
    /// The topic's config overrides.
    pub configs: BTreeMap<Arc<str>, Arc<str>>,
}

/// The metadata of an Apache Kafka cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct KafkaMetadata {
    topics: BTreeMap<TopicId, KafkaTopic>,
    by_name: BTreeMap<TopicName, TopicId>,
    /// The last ISR of each partition that was not empty.
    in_sync: BTreeMap<PartitionId, Vec<i32>>,
    /// Broker and group configs, by resource type, resource name and config name.
    configs: BTreeMap<(i8, Arc<str>, Arc<str>), Arc<str>>,
    features: BTreeMap<Arc<str>, i16>,
    next_producer_id: ProducerId,
    broker_epoch: i64,
    node_id: i32,
    passthrough: Vec<Bytes>,
    token_ids: BTreeSet<Arc<str>>,
    recreated: RecreatedTopics,
    /// The records of an open metadata transaction, which are applied atomically when it ends.
    pending: Option<Vec<Bytes>>,
}

impl KafkaMetadata {
    /// Applies the next record.
    ///
    /// # Errors
    /// Fails if the record cannot be decoded.
    pub fn apply(&mut self, record: &Bytes) -> Result<(), RecordDecodeError> {
        match (MetadataRecord::decode(record)?, &mut self.pending) {
            (MetadataRecord::Other(BEGIN_TRANSACTION), _) => self.pending = Some(Vec::new()),
            (MetadataRecord::Other(ABORT_TRANSACTION), _) => self.pending = None,
            (MetadataRecord::Other(END_TRANSACTION), _) => {
                for record in self.pending.take().unwrap_or_default() {
                    self.apply(&record)?;
                }
            }
            (_, Some(pending)) => pending.push(record.clone()),
            (decoded, None) => return self.apply_decoded(decoded, record),
        }
        Ok(())
    }

    fn apply_decoded(
        &mut self,
        decoded: MetadataRecord,
        record: &Bytes,
    ) -> Result<(), RecordDecodeError> {
        match decoded {
            MetadataRecord::RegisterBroker(broker) => {
                self.broker_epoch = self.broker_epoch.max(broker.broker_epoch);
                self.node_id = broker.broker_id;
            }
            MetadataRecord::Topic { name, id } => {
                let partitions = BTreeMap::new();
                let configs = BTreeMap::new();
                self.by_name.insert(name.clone(), id);
                self.recreated.on_created(&name, id);
                self.topics.insert(id, KafkaTopic { name, partitions, configs });
            }
            MetadataRecord::Partition(PartitionRecord {
                topic_id,
                partition,
                replicas,
                leader,
                ..
            }) => {
                if let Some(topic) = self.topics.get_mut(&topic_id) {
                    topic.partitions.insert(partition, KafkaPartition { replicas, leader });
                    let id = PartitionId { topic_id, partition };
                    self.in_sync.insert(id, in_sync::last_in_sync(record)?);
                }
            }
            MetadataRecord::Config { resource_type, resource, name, value } => {
                self.configure(resource_type, resource, name, value);
            }
            MetadataRecord::RemoveTopic { id } => {
                if let Some(topic) = self.topics.remove(&id) {
                    self.recreated.deleted_last(&topic.name, id);
                    for partition in topic.partitions.into_keys() {
                        self.in_sync.remove(&PartitionId { topic_id: id, partition });
                    }
                }
            }
            MetadataRecord::FeatureLevel { name, level } => drop(self.features.insert(name, level)),
            MetadataRecord::ProducerIds { next, .. } => {
                self.next_producer_id = self.next_producer_id.max(next);
            }
            MetadataRecord::Other(PARTITION_CHANGE) => self.change_partition(record)?,
            MetadataRecord::Other(kind) if NODE_RECORD_TYPES.contains(&kind) => {}
            MetadataRecord::Access(AccessRecord::Token(token)) => {
                self.token_ids.insert(token.id);
                self.passthrough.push(record.clone());
            }
            MetadataRecord::Access(AccessRecord::RemoveToken { id }) => {
                self.token_ids.remove(&id);
                self.passthrough.push(record.clone());
            }
            MetadataRecord::Access(_) | MetadataRecord::Quota(_) | MetadataRecord::Other(_) => {
                self.passthrough.push(record.clone());
            }
        }
        Ok(())
    }

    fn configure(
        &mut self,
        resource_type: i8,
        resource: Arc<str>,
        name: Arc<str>,
        value: Option<Arc<str>>,
    ) {
        if resource_type == RESOURCE_TYPE_TOPIC {
            let id = self.by_name.get(&*resource);
            let Some(topic) = id.and_then(|id| self.topics.get_mut(id)) else { return };
            match value {
                Some(value) => topic.configs.insert(name, value),
                None => topic.configs.remove(&name),
            };
            return;
        }
        let key = (resource_type, resource, name);
        match value {
            Some(value) => self.configs.insert(key, value),
            None => self.configs.remove(&key),
        };
    }

    /// Applies a `PartitionChangeRecord`, which contains only the fields that change.
    fn change_partition(&mut self, record: &[u8]) -> Result<(), RecordDecodeError> {
        let mut reader = RecordReader::new(record);
        for _frame in 0..3 {
            reader.uvarint()?;
        }
        let partition = reader.i32()?;
        let topic_id = TopicId(reader.uuid()?);
        let topic = self.topics.get_mut(&topic_id);
        let Some(known) = topic.and_then(|topic| topic.partitions.get_mut(&partition)) else {
            return Ok(());
        };
        reader.tagged_fields(|tag, mut field| {
            match tag {
                0 => {
                    let isr = field.compact_array(RecordReader::i32)?;
                    if !isr.is_empty() {
                        self.in_sync.insert(PartitionId { topic_id, partition }, isr);
                    }
                }
                1 => {
                    // -2 means that the leader is unchanged.
                    let leader = field.i32()?;
                    known.leader = if leader == -2 { known.leader } else { leader };
                }
                2 => known.replicas = field.compact_array(RecordReader::i32)?,
                _ => {}
            }
            Ok(())
        })
    }

    /// Returns the record that reserves all producer ids up to `id`, unless they are reserved.
    pub(crate) fn reservation_including(&self, id: ProducerId) -> Option<Bytes> {
        /// Producers that have not written yet may hold the rest of a lost block.
        const MARGIN: ProducerId = 1_000_000;
        let broker_id = self.node_id;
        let broker_epoch = self.broker_epoch;
        let next = id.checked_add(MARGIN)?;
        (id >= self.next_producer_id)
            .then(|| MetadataRecord::ProducerIds { broker_id, broker_epoch, next }.encode())
    }

    /// Returns the topics by id.
    #[must_use]
    pub const fn topics(&self) -> &BTreeMap<TopicId, KafkaTopic> {
        &self.topics
    }

    /// Returns the replicas of a partition that were last in sync, if the metadata names any.
    #[must_use]
    pub fn in_sync_replicas(&self, id: PartitionId) -> &[i32] {
        self.in_sync.get(&id).map_or(&[], Vec::as_slice)
    }

    /// Returns the id of the broker that registered last.
    #[must_use]
    pub const fn node_id(&self) -> i32 {
        self.node_id
    }

    /// Returns the cluster id if the log was written by Verdict, and "" otherwise.
    #[must_use]
    pub fn cluster_id(&self) -> &str {
        let key = (RESOURCE_TYPE_BROKER, Arc::from(""), Arc::from(CLUSTER_ID_CONFIG));
        self.configs.get(&key).map_or("", |id| &**id)
    }

    /// Returns the number of delegation tokens.
    #[must_use]
    pub fn delegation_token_count(&self) -> usize {
        self.token_ids.len()
    }

    /// Returns the name and level of a finalized feature that this release does not support, if
    /// there is one.
    #[must_use]
    pub fn too_new(&self) -> Option<(&str, i16)> {
        let known = |name: &str| SUPPORTED_FEATURES.iter().find(|feature| feature.name == name);
        let too_new = |(name, level): &(&Arc<str>, &i16)| {
            known(name).is_none_or(|feature| feature.max < **level) && **level > 0
        };
        self.features.iter().find(too_new).map(|(name, level)| (&**name, *level))
    }

    /// Omits the deleted topics from [`Self::records`]. Apache Kafka has no use for them.
    pub fn forget_deleted_topics(&mut self) {
        self.recreated = RecreatedTopics::new();
    }

    /// Returns the records of an equivalent metadata log for a single node. `leader_epoch` is the
    /// highest epoch in any imported log, and the node's epochs start above it.
    #[must_use]
    pub fn records(&self, node_id: i32, cluster_id: &str, leader_epoch: i32) -> Vec<Bytes> {
        let version = SUPPORTED_FEATURES[0];
        let level = self.features.get(version.name).copied().unwrap_or(version.max);
        let mut records: Vec<MetadataRecord> = Vec::new();
        // `metadata.version` comes first, as in every metadata log, because it determines how to
        // read the rest.
        let (first, others): (Vec<_>, Vec<_>) =
            self.features.iter().partition(|(name, _)| ***name == *SUPPORTED_FEATURES[0].name);
        records.extend(first.into_iter().chain(others).map(|(name, level)| {
            MetadataRecord::FeatureLevel { name: name.clone(), level: *level }
        }));
        let config = |resource_type, resource: &Arc<str>, name: &Arc<str>, value: &Arc<str>| {
            let (resource, name) = (resource.clone(), name.clone());
            MetadataRecord::Config { resource_type, resource, name, value: Some(value.clone()) }
        };
        let all_brokers = Arc::from("");
        let cluster_id = Arc::from(cluster_id);
        records.push(config(
            RESOURCE_TYPE_BROKER,
            &all_brokers,
            &Arc::from(CLUSTER_ID_CONFIG),
            &cluster_id,
        ));
        for ((resource_type, resource, name), value) in &self.configs {
            // A drain and a pause of retention concern the brokers that the data is leaving.
            if ![CLUSTER_ID_CONFIG, CORDONED_LOG_DIRS, PAUSE_CONFIG].contains(&&**name) {
                records.push(config(*resource_type, resource, name, value));
            }
        }
        // Register a previous run, so that the next start uses a leader epoch above all imported
        // ones.
        records.push(MetadataRecord::RegisterBroker(RegisterBrokerRecord {
            broker_id: node_id,
            incarnation: 0,
            broker_epoch: i64::from(leader_epoch).saturating_add(1).max(1),
            endpoints: Vec::new(),
            features: Vec::new(),
            fenced: true,
            log_dirs: Vec::new(),
        }));
        for (id, topic) in &self.topics {
            records.extend(self.recreated.records_before(&topic.name, *id));
            records.push(MetadataRecord::Topic { name: topic.name.clone(), id: *id });
            let resource: Arc<str> = Arc::from(topic.name.as_str());
            for (name, value) in &topic.configs {
                records.push(config(RESOURCE_TYPE_TOPIC, &resource, name, value));
            }
            for partition in topic.partitions.keys() {
                records.push(MetadataRecord::Partition(PartitionRecord {
                    topic_id: *id,
                    partition: *partition,
                    replicas: alloc::vec![node_id],
                    leader: node_id,
                    leader_epoch: leader_epoch.max(0),
                    directories: alloc::vec![0],
                }));
            }
        }
        records.extend(self.recreated.deletions().flatten());
        if self.next_producer_id > 0 {
            records.push(MetadataRecord::ProducerIds {
                broker_id: node_id,
                broker_epoch: self.broker_epoch,
                next: self.next_producer_id,
            });
        }
        records
            .iter()
            .map(|record| record.encode_at(level))
            .chain(self.passthrough.iter().cloned())
            .collect()
    }
}

/// Returns the first segment of a metadata log with these records.
#[must_use]
pub fn metadata_segment(records: &[Bytes], leader_epoch: i32, now_ms: i64) -> Bytes {
    let mut segment = Vec::new();
    let mut offset = 0;
    let mut put = |batch: BatchBuilder| {
        let stored = batch.build().store_at(offset, leader_epoch.max(0), None);
        offset = stored.last_offset() + 1;
        segment.extend_from_slice(&stored.to_bytes());
    };
    let mut batch = BatchBuilder::new(now_ms);
    for record in records {
        if batch.size() + record.len() > BATCH_BYTES {
            put(core::mem::replace(&mut batch, BatchBuilder::new(now_ms)));
        }
        batch.push(None, Some(record), &[]);
    }
    put(batch);
    segment.into()
}
