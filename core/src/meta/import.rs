//! The metadata of an Apache Kafka cluster, read record by record from its snapshot and its log, and
//! written anew for one node.
//!
//! What this release has no use for but Apache Kafka has (access control lists, quotas, SCRAM users,
//! delegation tokens) comes along as it was written, so that the way back has it too.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use super::assignment::PARTITION_CHANGE;
use super::records::{MetaRecord, PartitionRecord, RegisterBroker};
use super::unenforced::Unenforced;
use super::{CLUSTER_ID_CONFIG, CONFIG_OF_BROKER, CONFIG_OF_TOPIC, SUPPORTED};
use crate::codec::{Reader, RecordFault};
use crate::types::{ProducerId, TopicId, TopicName};

const BEGIN_TRANSACTION: u32 = 23;
const END_TRANSACTION: u32 = 24;
const ABORT_TRANSACTION: u32 = 25;
/// Registrations, fences and the like of Apache Kafka's nodes: those are gone. What else there is is
/// kept.
const OF_ITS_NODES: &[u32] = &[0, 1, 5, 7, 8, 17, 20, 21, 23, 24, 25, 27, 28, 29];

/// A partition, as far as it says whose files are the right ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KafkaPartition {
    /// The nodes that hold it.
    pub replicas: Vec<i32>,
    /// The node that led it last, -1 for none.
    pub leader: i32,
}

/// A topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KafkaTopic {
    /// Its name.
    pub name: TopicName,
    /// Its partitions by index.
    pub partitions: BTreeMap<i32, KafkaPartition>,
    /// Its own settings.
    pub configs: BTreeMap<Arc<str>, Arc<str>>,
}

/// A cluster's metadata.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct KafkaMetadata {
    topics: BTreeMap<TopicId, KafkaTopic>,
    by_name: BTreeMap<TopicName, TopicId>,
    /// Settings of brokers and groups, by type, resource and name.
    configs: BTreeMap<(i8, Arc<str>, Arc<str>), Arc<str>>,
    features: BTreeMap<Arc<str>, i16>,
    next_producer_id: ProducerId,
    broker_epoch: i64,
    node_id: i32,
    kept: Vec<Bytes>,
    unenforced: Unenforced,
    /// Records of a transaction that has not ended: all of them count, or none.
    pending: Option<Vec<Bytes>>,
}

impl KafkaMetadata {
    /// Takes the next record.
    ///
    /// # Errors
    /// When the record cannot be read.
    pub fn apply(&mut self, record: &Bytes) -> Result<(), RecordFault> {
        match (MetaRecord::decode(record)?, &mut self.pending) {
            (MetaRecord::Other(BEGIN_TRANSACTION), _) => self.pending = Some(Vec::new()),
            (MetaRecord::Other(ABORT_TRANSACTION), _) => self.pending = None,
            (MetaRecord::Other(END_TRANSACTION), _) => {
                for record in self.pending.take().unwrap_or_default() {
                    self.apply(&record)?;
                }
            }
            (_, Some(pending)) => pending.push(record.clone()),
            (decoded, None) => return self.take(decoded, record),
        }
        Ok(())
    }

    fn take(&mut self, decoded: MetaRecord, record: &Bytes) -> Result<(), RecordFault> {
        match decoded {
            MetaRecord::RegisterBroker(broker) => {
                self.broker_epoch = self.broker_epoch.max(broker.broker_epoch);
                self.node_id = broker.broker_id;
            }
            MetaRecord::Topic { name, id } => {
                let (partitions, configs) = (BTreeMap::new(), BTreeMap::new());
                self.by_name.insert(name.clone(), id);
                self.topics.insert(id, KafkaTopic { name, partitions, configs });
            }
            MetaRecord::Partition(PartitionRecord {
                topic_id,
                partition,
                replicas,
                leader,
                ..
            }) => {
                if let Some(topic) = self.topics.get_mut(&topic_id) {
                    topic.partitions.insert(partition, KafkaPartition { replicas, leader });
                }
            }
            MetaRecord::Config { resource_type, resource, name, value } => {
                self.configure(resource_type, resource, name, value);
            }
            MetaRecord::RemoveTopic { id } => drop(self.topics.remove(&id)),
            MetaRecord::FeatureLevel { name, level } => drop(self.features.insert(name, level)),
            MetaRecord::ProducerIds { next, .. } => {
                self.next_producer_id = self.next_producer_id.max(next);
            }
            MetaRecord::Other(PARTITION_CHANGE) => self.change_partition(record)?,
            MetaRecord::Other(kind) if OF_ITS_NODES.contains(&kind) => {}
            MetaRecord::Access(_) | MetaRecord::Quota(_) => self.kept.push(record.clone()),
            MetaRecord::Other(_) => {
                self.unenforced.replay(record)?;
                self.kept.push(record.clone());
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
        if resource_type == CONFIG_OF_TOPIC {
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

    /// `PartitionChangeRecord`: what does not change is left out.
    fn change_partition(&mut self, record: &[u8]) -> Result<(), RecordFault> {
        let mut reader = Reader::new(record);
        for _frame in 0..3 {
            reader.uvarint()?;
        }
        let partition = reader.i32()?;
        let topic_id = TopicId(reader.uuid()?);
        let topic = self.topics.get_mut(&topic_id);
        let Some(known) = topic.and_then(|topic| topic.partitions.get_mut(&partition)) else {
            return Ok(());
        };
        reader.tagged(|tag, mut field| {
            match tag {
                1 => {
                    // -2 says that it stays.
                    let leader = field.i32()?;
                    known.leader = if leader == -2 { known.leader } else { leader };
                }
                2 => known.replicas = field.compact_array(Reader::i32)?,
                _ => {}
            }
            Ok(())
        })
    }

    /// The topics, by id.
    #[must_use]
    pub const fn topics(&self) -> &BTreeMap<TopicId, KafkaTopic> {
        &self.topics
    }

    /// The node that registered last.
    #[must_use]
    pub const fn node_id(&self) -> i32 {
        self.node_id
    }

    /// The cluster's id, as Verdict's own log has it; else empty.
    #[must_use]
    pub fn cluster_id(&self) -> &str {
        let key = (CONFIG_OF_BROKER, Arc::from(""), Arc::from(CLUSTER_ID_CONFIG));
        self.configs.get(&key).map_or("", |id| &**id)
    }

    /// What Apache Kafka enforces and this release does not.
    #[must_use]
    pub const fn unenforced(&self) -> &Unenforced {
        &self.unenforced
    }

    /// A finalized feature that this release does not know at that level, with the level.
    #[must_use]
    pub fn too_new(&self) -> Option<(&str, i16)> {
        let known = |name: &str| SUPPORTED.iter().find(|feature| feature.name == name);
        let too_new = |(name, level): &(&Arc<str>, &i16)| {
            known(name).is_none_or(|feature| feature.max < **level) && **level > 0
        };
        self.features.iter().find(too_new).map(|(name, level)| (&**name, *level))
    }

    /// The records of a log that says the same for one node. Its leader epochs begin above `leader_epoch`, the highest that any log has.
    #[must_use]
    pub fn records(&self, node_id: i32, cluster_id: &str, leader_epoch: i32) -> Vec<Bytes> {
        let level = self.features.get(SUPPORTED[0].name).copied().unwrap_or(SUPPORTED[0].max);
        let mut records: Vec<MetaRecord> = Vec::new();
        // The metadata version first, as in every metadata log: it says how to read the rest.
        let (first, others): (Vec<_>, Vec<_>) =
            self.features.iter().partition(|(name, _)| ***name == *SUPPORTED[0].name);
        records.extend(
            first.into_iter().chain(others).map(|(name, level)| MetaRecord::FeatureLevel {
                name: name.clone(),
                level: *level,
            }),
        );
        let config = |resource_type, resource: &Arc<str>, name: &Arc<str>, value: &Arc<str>| {
            let (resource, name) = (resource.clone(), name.clone());
            MetaRecord::Config { resource_type, resource, name, value: Some(value.clone()) }
        };
        let all_brokers = Arc::from("");
        let cluster_id = Arc::from(cluster_id);
        records.push(config(
            CONFIG_OF_BROKER,
            &all_brokers,
            &Arc::from(CLUSTER_ID_CONFIG),
            &cluster_id,
        ));
        for ((resource_type, resource, name), value) in &self.configs {
            if &**name != CLUSTER_ID_CONFIG {
                records.push(config(*resource_type, resource, name, value));
            }
        }
        // The number of a boot that was: the next one leads above every epoch there is.
        records.push(MetaRecord::RegisterBroker(RegisterBroker {
            broker_id: node_id,
            incarnation: 0,
            broker_epoch: i64::from(leader_epoch).saturating_add(1).max(1),
            endpoints: Vec::new(),
            features: Vec::new(),
            fenced: true,
            log_dirs: Vec::new(),
        }));
        for (id, topic) in &self.topics {
            records.push(MetaRecord::Topic { name: topic.name.clone(), id: *id });
            let resource: Arc<str> = Arc::from(topic.name.as_str());
            for (name, value) in &topic.configs {
                records.push(config(CONFIG_OF_TOPIC, &resource, name, value));
            }
            for partition in topic.partitions.keys() {
                records.push(MetaRecord::Partition(PartitionRecord {
                    topic_id: *id,
                    partition: *partition,
                    replicas: alloc::vec![node_id],
                    leader: node_id,
                    leader_epoch: leader_epoch.max(0),
                    directories: alloc::vec![0],
                }));
            }
        }
        if self.next_producer_id > 0 {
            records.push(MetaRecord::ProducerIds {
                broker_id: node_id,
                broker_epoch: self.broker_epoch,
                next: self.next_producer_id,
            });
        }
        records
            .iter()
            .map(|record| record.encode_at(level))
            .chain(self.kept.iter().cloned())
            .collect()
    }
}
