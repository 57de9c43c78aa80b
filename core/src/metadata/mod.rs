//! The metadata image: topics with their ids and configs, features, producer id blocks and broker
//! registrations. It is built from the metadata log (`PartitionId::METADATA`), whose records use
//! Kafka's KRaft schemas.
//!
//! # Invariants
//! * The image changes only in [`MetadataImage::replay`], one record at a time, after the record is
//!   persisted or when it is read during recovery. The planning functions (`plan_…`) return records
//!   to append. They track only what is in flight: topics being created or deleted, and producer
//!   ids being reserved.
//! * The records of one plan are appended in one batch, so that they are persisted atomically.
//! * A producer id block is handed out once, and only by the broker run that planned it.

mod alter;
pub(crate) mod assignment;
mod change_log;
mod client_metrics;
mod cluster_id_and_registration;
mod compacted_log;
mod create;
mod declared_topics;
mod delegation_tokens;
mod describe;
mod error;
mod features;
pub mod fuzz;
mod group_configs;
pub mod import;
mod listener_configs;
mod live_records;
pub(crate) mod protection;
pub mod records;
mod recreated_topics;
mod replication;
mod retention_defaults;
pub(crate) mod retention_pause;
mod synonyms;
#[cfg(test)]
mod tests;
mod topic_configs;
mod topic_scan;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};

pub use self::alter::{AlterConfigOp, AlterConfigOpType, BrokerConfigPlan, NewPartitions};
use self::client_metrics::ClientMetricsSubscriptions;
pub use self::cluster_id_and_registration::CLUSTER_ID_CONFIG;
pub(crate) use self::compacted_log::{CompactedLog, yield_same_image};
#[cfg(test)]
pub(crate) use self::create::topic_records;
pub use self::create::{PARTITIONS_PER_REQUEST_MAX, TopicPlan, TopicSpec, check_topic_name};
pub use self::declared_topics::{DeclaredTopics, InvalidDeclaration};
pub use self::describe::{ConfigSource, ConfigSynonym, DescribedConfig};
pub use self::error::MetadataError;
pub use self::features::{
    FinalizedFeatures, GROUP_VERSION, SUPPORTED_FEATURES, SupportedFeature, TRANSACTION_VERSION,
};
pub(crate) use self::features::{SHARE_VERSION, STREAMS_VERSION};
pub use self::listener_configs::ListenerConfigEntry;
pub(crate) use self::live_records::{
    LiveRecords, LogRecord, may_concern_secret, removal_of_secret, starts_snapshot,
};
use self::records::MetadataRecord;
use self::recreated_topics::RecreatedTopics;
pub(crate) use self::replication::{DefaultReplicationFactors, changes_leader_rack};
use self::retention_defaults::{CONFIGURED, INHERITED, RetentionDefaults};
use self::retention_pause::{PAUSE_CONFIG, RetentionPause};
pub(crate) use self::synonyms::fallback_values;
pub use self::topic_configs::{
    EffectiveTopicConfig, TOPIC_CONFIGS, TopicConfigDef, TopicConfigType,
    UNIMPLEMENTED_TOPIC_CONFIGS, topic_config,
};
use crate::access::{AccessImage, AccessRecord, Acl};
pub use crate::config::group_keys::{GROUP_CONFIGS, GroupConfigKey};
pub use crate::id_generator::IdGenerator;
use crate::quota::ClientQuotas;
use crate::types::{Offset, PartitionId, ProducerId, TopicId, TopicName, TopicPartition};

/// The number of producer ids in one block.
pub(crate) const PRODUCER_ID_BLOCK: i64 = 1_000;
/// Kafka's `ConfigResource.Type.TOPIC`.
const RESOURCE_TYPE_TOPIC: i8 = 2;
/// Kafka's `ConfigResource.Type.BROKER`.
const RESOURCE_TYPE_BROKER: i8 = 4;
/// Kafka's `ConfigResource.Type.GROUP`.
const RESOURCE_TYPE_GROUP: i8 = 32;
/// Kafka's `ConfigResource.Type.CLIENT_METRICS`.
const RESOURCE_TYPE_CLIENT_METRICS: i8 = 16;

/// The part of the broker configuration that the metadata image needs.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct MetadataImageConfig {
    /// `node.id`.
    pub node_id: i32,
    /// The host advertised to clients.
    pub advertised_host: Arc<str>,
    /// The port advertised to clients.
    pub advertised_port: u16,
    /// `num.partitions`.
    pub num_partitions: i32,
    /// The level at which a new cluster finalizes `transaction.version`.
    pub transaction_version: i16,
    /// The log directory id for registration and partition records, or 0 if unassigned.
    pub directory_id: u128,
    /// The broker's validated static configs that differ from their defaults.
    pub static_configs: BTreeMap<Arc<str>, Arc<str>>,
    /// The durations that are configured in another unit, converted to ms, by their `ms` name.
    pub fallback_values: BTreeMap<&'static str, Arc<str>>,
}

impl Default for MetadataImageConfig {
    fn default() -> Self {
        Self {
            node_id: 1,
            advertised_host: Arc::from("localhost"),
            advertised_port: 9092,
            num_partitions: 1,
            transaction_version: 2,
            directory_id: 0,
            static_configs: BTreeMap::new(),
            fallback_values: BTreeMap::new(),
        }
    }
}

/// A topic in the metadata image.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TopicImage {
    /// The topic name.
    pub name: TopicName,
    /// The topic id.
    pub id: TopicId,
    /// The number of partitions.
    pub partitions: i32,
    /// The topic's config overrides. Other configs come from the broker or the defaults.
    pub configs: BTreeMap<Arc<str>, Arc<str>>,
}

impl TopicImage {
    /// Returns the id of a partition, or `None` if it does not exist.
    pub(crate) fn partition_id(&self, partition: i32) -> Option<PartitionId> {
        (0..self.partitions)
            .contains(&partition)
            .then_some(PartitionId { topic_id: self.id, partition })
    }
}

/// The effect of a persisted metadata record that the node must act on.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum MetadataChange {
    /// A topic was created. Its partition records follow.
    TopicCreated {
        /// The topic id.
        id: TopicId,
        /// The topic name.
        name: TopicName,
    },
    /// A partition was created. The node must create its log.
    PartitionCreated {
        /// The partition, by topic id.
        id: PartitionId,
        /// The partition, by topic name.
        topic: TopicPartition,
    },
    /// A topic was deleted. The node must delete the logs of partitions `0..partitions`.
    TopicDeleted {
        /// The topic id.
        id: TopicId,
        /// The topic name.
        name: TopicName,
        /// The number of partitions that the topic had.
        partitions: i32,
    },
    /// A topic config changed.
    TopicConfigChanged {
        /// The topic name.
        name: TopicName,
    },
    /// A dynamic config that applies to this broker changed.
    BrokerConfigChanged,
    /// A group config changed.
    GroupConfigChanged {
        /// The group id.
        group: Arc<str>,
    },
    /// A producer id block that was planned since the last restart is ready for use.
    ProducerIds {
        /// The first id of the block.
        first: ProducerId,
        /// The number of ids in the block.
        count: i64,
    },
    /// A feature was finalized.
    Feature {
        /// The feature name.
        name: Arc<str>,
        /// The level, or 0 if the feature is disabled.
        level: i16,
    },
    /// A broker registration was persisted. Partitions use this leader epoch from now on.
    Booted {
        /// The leader epoch.
        epoch: i32,
    },
    /// The record requires no action.
    Other,
}

/// The image of the metadata log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct MetadataImage {
    config: MetadataImageConfig,
    /// The node ids of the cluster, or `None` for a standalone node.
    nodes: Option<BTreeSet<i32>>,
    ids: IdGenerator,
    topics: ChunkMap<TopicName, TopicImage>,
    by_id: ChunkMap<TopicId, TopicName>,
    /// The replication factors above 1.
    first_replicas: ChunkMap<TopicId, Vec<i32>>,
    default_replication: DefaultReplicationFactors,
    /// Cluster-wide dynamic broker configs. The next field has the per-broker ones.
    cluster_configs: BTreeMap<Arc<str>, Arc<str>>,
    broker_configs: BTreeMap<Arc<str>, Arc<str>>,
    /// Whether dynamic broker configs are only reported and not applied.
    ignores_dynamic_configs: bool,
    /// Group config overrides, including those of groups that do not exist.
    group_configs: ChunkMap<Arc<str>, BTreeMap<Arc<str>, Arc<str>>>,
    /// Client metrics subscriptions (KIP-714).
    subscriptions: ClientMetricsSubscriptions,
    access: AccessImage,
    quotas: ClientQuotas,
    /// The ids of the delegation tokens, by the hash of their HMACs. With the HMAC itself as the
    /// key, the duration of a lookup would reveal parts of it.
    token_ids: ChunkMap<Vec<u8>, Arc<str>>,
    features: ChunkMap<Arc<str>, i16>,
    features_epoch: Offset,
    cluster_id: Option<Arc<str>>,
    broker_epoch: i64,
    /// The directory id of the last registration.
    directory_id: Option<u128>,
    next_producer_id: ProducerId,
    skipped_producer_ids: i64,
    /// Topics whose creation is planned but not yet persisted.
    creating: ChunkMap<TopicName, TopicId>,
    /// Topics whose deletion is planned but not yet persisted.
    deleting: ChunkSet<TopicId>,
    /// Planned producer id blocks that are not yet persisted. Maps a block's exclusive end to its
    /// first id.
    reserving: ChunkMap<ProducerId, ProducerId>,
    /// The exclusive end of the last planned block. Never decreases.
    next_planned_producer_id: ProducerId,
    recreated_topics: RecreatedTopics,
    /// The retention and cleanup properties that a broker has recorded, for a later move.
    configured_retention: RetentionDefaults,
    /// Those of the source from which the data was moved.
    inherited_retention: RetentionDefaults,
    pub(crate) retention_pause: RetentionPause,
}

/// Sets or removes a config of a resource. A resource with no configs left is removed from the map.
fn put_config(
    all: &mut ChunkMap<Arc<str>, BTreeMap<Arc<str>, Arc<str>>>,
    of: Arc<str>,
    name: Arc<str>,
    value: Option<Arc<str>>,
) {
    let configs = all.entry(of.clone()).or_default();
    match value {
        Some(value) => configs.insert(name, value),
        None => configs.remove(&name),
    };
    if configs.is_empty() {
        all.remove(&of);
    }
}

impl MetadataImage {
    /// Creates the image of an empty log.
    #[must_use]
    pub const fn new(config: MetadataImageConfig, ids: IdGenerator) -> Self {
        Self {
            config,
            nodes: None,
            ids,
            topics: ChunkMap::new(),
            by_id: ChunkMap::new(),
            first_replicas: ChunkMap::new(),
            default_replication: DefaultReplicationFactors::STANDALONE,
            cluster_configs: BTreeMap::new(),
            broker_configs: BTreeMap::new(),
            ignores_dynamic_configs: false,
            group_configs: ChunkMap::new(),
            subscriptions: ClientMetricsSubscriptions::new(),
            access: AccessImage::new(),
            quotas: ClientQuotas::new(),
            token_ids: ChunkMap::new(),
            features: ChunkMap::new(),
            features_epoch: -1,
            cluster_id: None,
            broker_epoch: 0,
            directory_id: None,
            next_producer_id: 0,
            skipped_producer_ids: 0,
            creating: ChunkMap::new(),
            deleting: ChunkSet::new(),
            reserving: ChunkMap::new(),
            next_planned_producer_id: 0,
            configured_retention: RetentionDefaults::new(),
            inherited_retention: RetentionDefaults::new(),
            retention_pause: RetentionPause::None,
            recreated_topics: RecreatedTopics::new(),
        }
    }

    /// Applies a persisted record at the given offset of the metadata log. Records must be applied
    /// in log order.
    ///
    /// # Errors
    /// Fails if the record cannot be decoded. The image then no longer matches the log, and the
    /// node must not serve from it.
    pub fn replay(
        &mut self,
        offset: Offset,
        record: &[u8],
    ) -> Result<MetadataChange, MetadataError> {
        Ok(match MetadataRecord::decode(record)? {
            MetadataRecord::RegisterBroker(record) => {
                self.broker_epoch = self.broker_epoch.max(record.broker_epoch);
                self.directory_id = Some(record.directory_id());
                MetadataChange::Booted { epoch: self.leader_epoch() }
            }
            MetadataRecord::Topic { name, id } => self.replay_topic(name, id),
            MetadataRecord::Partition(record) => {
                self.replay_replication_factor(&record);
                self.replay_partition(record.topic_id, record.partition)
            }
            MetadataRecord::Config { resource_type, resource, name, value } => {
                self.replay_config(resource_type, &resource, name, value)
            }
            MetadataRecord::RemoveTopic { id } => self.replay_removal(offset, id),
            MetadataRecord::FeatureLevel { name, level } => {
                self.features_epoch = offset;
                self.features.insert(name.clone(), level);
                MetadataChange::Feature { name, level }
            }
            MetadataRecord::ProducerIds { next, .. } => self.replay_producer_ids(next),
            MetadataRecord::Access(record) => {
                self.index_token(&record);
                self.access.replay(record);
                MetadataChange::Other
            }
            MetadataRecord::Quota(record) => {
                self.quotas.replay(record);
                MetadataChange::Other
            }
            MetadataRecord::Other(_) => MetadataChange::Other,
        })
    }

    /// Sets the node ids of the cluster that this node belongs to.
    pub(crate) fn set_nodes(&mut self, nodes: BTreeSet<i32>) {
        self.nodes = Some(nodes);
    }

    fn node_count(&self) -> usize {
        self.nodes.as_ref().map_or(1, BTreeSet::len)
    }

    fn has_node(&self, id: i32) -> bool {
        self.nodes.as_ref().map_or(id == self.config.node_id, |nodes| nodes.contains(&id))
    }

    /// Stops applying dynamic broker configs. They are still reported, so that an operator can
    /// delete them.
    pub(crate) const fn ignore_dynamic_configs(&mut self) {
        self.ignores_dynamic_configs = true;
    }

    /// Returns the ACLs, SCRAM credentials and delegation tokens.
    #[must_use]
    pub const fn access(&self) -> &AccessImage {
        &self.access
    }

    /// Returns the client quotas.
    #[must_use]
    pub const fn quotas(&self) -> &ClientQuotas {
        &self.quotas
    }

    fn replay_topic(&mut self, name: TopicName, id: TopicId) -> MetadataChange {
        self.creating.remove(&name);
        self.recreated_topics.on_created(&name, id);
        self.by_id.insert(id, name.clone());
        let configs = BTreeMap::new();
        let topic = TopicImage { name: name.clone(), id, partitions: 0, configs };
        self.topics.insert(name.clone(), topic);
        MetadataChange::TopicCreated { id, name }
    }

    fn replay_partition(&mut self, topic_id: TopicId, partition: i32) -> MetadataChange {
        let Some(topic) = self.by_id.get(&topic_id).and_then(|name| self.topics.get_mut(name))
        else {
            return MetadataChange::Other;
        };
        topic.partitions = topic.partitions.max(partition.saturating_add(1));
        MetadataChange::PartitionCreated {
            id: PartitionId { topic_id, partition },
            topic: TopicPartition { topic: topic.name.clone(), partition },
        }
    }

    fn replay_config(
        &mut self,
        resource_type: i8,
        resource: &str,
        name: Arc<str>,
        value: Option<Arc<str>>,
    ) -> MetadataChange {
        if resource_type == RESOURCE_TYPE_BROKER && &*name == CLUSTER_ID_CONFIG {
            self.cluster_id = value;
            return MetadataChange::Other;
        }
        if resource_type == RESOURCE_TYPE_BROKER && &*name == PAUSE_CONFIG {
            self.retention_pause = RetentionPause::decode(value.as_deref());
            return MetadataChange::Other;
        }
        let (configs, change) = match resource_type {
            RESOURCE_TYPE_TOPIC => {
                let Some(topic) = self.topics.get_mut(resource) else {
                    return MetadataChange::Other;
                };
                let name = topic.name.clone();
                (&mut topic.configs, MetadataChange::TopicConfigChanged { name })
            }
            RESOURCE_TYPE_BROKER if resource.is_empty() => {
                (&mut self.cluster_configs, MetadataChange::BrokerConfigChanged)
            }
            RESOURCE_TYPE_BROKER if self.is_this_broker(resource) => {
                (&mut self.broker_configs, MetadataChange::BrokerConfigChanged)
            }
            RESOURCE_TYPE_BROKER if [CONFIGURED, INHERITED].contains(&resource) => {
                return self.replay_retention_default(resource, &name, value);
            }
            RESOURCE_TYPE_GROUP => return self.replay_group_config(resource, name, value),
            RESOURCE_TYPE_CLIENT_METRICS => {
                self.replay_subscription(resource, name, value);
                return MetadataChange::Other;
            }
            _ => return MetadataChange::Other,
        };
        match value {
            Some(value) => configs.insert(name, value),
            None => configs.remove(&name),
        };
        change
    }

    fn replay_group_config(
        &mut self,
        group: &str,
        name: Arc<str>,
        value: Option<Arc<str>>,
    ) -> MetadataChange {
        let group: Arc<str> = Arc::from(group);
        put_config(&mut self.group_configs, group.clone(), name, value);
        MetadataChange::GroupConfigChanged { group }
    }

    fn replay_removal(&mut self, offset: Offset, id: TopicId) -> MetadataChange {
        self.deleting.remove(&id);
        self.first_replicas.remove(&id);
        let removed = self.by_id.remove(&id).and_then(|name| self.topics.remove(&name));
        if let Some(topic) = &removed {
            self.recreated_topics.deleted(offset, &topic.name, id);
        }
        removed.map_or(MetadataChange::Other, |topic| MetadataChange::TopicDeleted {
            id,
            name: topic.name,
            partitions: topic.partitions,
        })
    }

    /// Hands out a block only if it was planned since the last restart. Blocks that are replayed
    /// during recovery may already be in use.
    fn replay_producer_ids(&mut self, next: ProducerId) -> MetadataChange {
        self.next_producer_id = self.next_producer_id.max(next);
        self.reserving.remove(&next).map_or(MetadataChange::Other, |first| {
            MetadataChange::ProducerIds { first, count: next.saturating_sub(first) }
        })
    }

    /// Leaves this many ids unused before the next block.
    pub(crate) const fn skip_producer_ids(&mut self, count: i64) {
        self.skipped_producer_ids = count;
    }

    /// Reserves the next producer id block. [`MetadataChange::ProducerIds`] hands it out once the
    /// record is persisted. A failed write only leaves a gap in the ids.
    ///
    /// # Errors
    /// Fails if the producer ids are exhausted.
    pub(crate) fn plan_producer_ids(&mut self) -> Result<Vec<Bytes>, MetadataError> {
        let unused = self.next_producer_id.max(self.next_planned_producer_id);
        let first = unused.saturating_add(core::mem::take(&mut self.skipped_producer_ids));
        let next =
            first.checked_add(PRODUCER_ID_BLOCK).ok_or(MetadataError::ProducerIdsExhausted)?;
        self.next_planned_producer_id = next;
        self.reserving.insert(next, first);
        let broker_id = self.config.node_id;
        let record =
            MetadataRecord::ProducerIds { broker_id, broker_epoch: self.broker_epoch, next };
        Ok(vec![self.encode(&record)])
    }

    /// Returns the record that adds an ACL.
    pub(crate) fn plan_acl(&mut self, acl: Acl) -> Bytes {
        AccessRecord::Acl { id: self.ids.next_id().0, acl }.encode()
    }

    /// Encodes a record for the cluster's metadata version, so that the data can be exported back
    /// to an Apache Kafka release of that version.
    fn encode(&self, record: &MetadataRecord) -> Bytes {
        let level = self
            .features
            .get(SUPPORTED_FEATURES[0].name)
            .copied()
            .unwrap_or(SUPPORTED_FEATURES[0].max);
        record.encode_at(level)
    }

    /// Plans the deletion of a topic by name.
    ///
    /// # Errors
    /// Fails if the topic does not exist, is already being deleted, or is internal.
    pub(crate) fn plan_delete(&mut self, name: &str) -> Result<Vec<Bytes>, MetadataError> {
        let topic = self.topics.get(name).ok_or(MetadataError::UnknownTopic)?;
        let id = topic.id;
        if topic.name.is_internal() {
            return Err(MetadataError::Internal);
        }
        if !self.deleting.insert(id) {
            return Err(MetadataError::UnknownTopic);
        }
        Ok(vec![MetadataRecord::RemoveTopic { id }.encode()])
    }

    /// Plans the deletion of a topic by id.
    ///
    /// # Errors
    /// Fails if the topic does not exist, is already being deleted, or is internal.
    pub(crate) fn plan_delete_by_id(&mut self, id: TopicId) -> Result<Vec<Bytes>, MetadataError> {
        let name = self.by_id.get(&id).cloned().ok_or(MetadataError::UnknownTopicId)?;
        self.plan_delete(name.as_str()).map_err(|error| match error {
            MetadataError::UnknownTopic => MetadataError::UnknownTopicId,
            other => other,
        })
    }

    /// Cancels a planned topic deletion whose record could not be written.
    pub(crate) fn deletion_failed(&mut self, id: TopicId) {
        crate::mark!(MetaDeletionFailed);
        self.deleting.remove(&id);
    }

    /// Returns whether a topic's deletion is planned but not yet persisted.
    #[must_use]
    pub(crate) fn is_being_deleted(&self, id: TopicId) -> bool {
        self.deleting.contains(&id)
    }

    /// Cancels the plan for a record that could not be written. Returns true if the record was a
    /// producer id block, which leaves a gap in the ids.
    pub(crate) fn append_failed(&mut self, record: &[u8]) -> bool {
        match MetadataRecord::decode(record) {
            Ok(MetadataRecord::Topic { name, .. }) => self.creation_failed(&name),
            Ok(MetadataRecord::RemoveTopic { id }) => self.deletion_failed(id),
            Ok(MetadataRecord::ProducerIds { next, .. }) => {
                self.reserving.remove(&next);
                return true;
            }
            _ => {}
        }
        false
    }

    /// Returns every partition of every topic, by id and by name.
    #[must_use]
    pub fn partitions(&self) -> Vec<(PartitionId, TopicPartition)> {
        let topic_partitions = |topic: &TopicImage| {
            let (topic_id, name) = (topic.id, topic.name.clone());
            (0..topic.partitions).map(move |partition| {
                let topic = name.clone();
                (PartitionId { topic_id, partition }, TopicPartition { topic, partition })
            })
        };
        self.topics.values().flat_map(topic_partitions).collect()
    }

    /// Returns whether the partition exists.
    #[must_use]
    pub fn has_partition(&self, id: PartitionId) -> bool {
        self.topic_by_id(id.topic_id)
            .is_some_and(|topic| (0..topic.partitions).contains(&id.partition))
    }

    /// Returns all topics in name order.
    pub fn topics(&self) -> impl Iterator<Item = &TopicImage> {
        self.topics.values()
    }

    /// Returns the number of topics.
    #[must_use]
    pub(crate) fn topic_count(&self) -> usize {
        self.topics.len()
    }

    /// Looks up a topic by name.
    #[must_use]
    pub fn topic(&self, name: &str) -> Option<&TopicImage> {
        self.topics.get(name)
    }

    /// Looks up a topic by id.
    #[must_use]
    pub(crate) fn topic_by_id(&self, id: TopicId) -> Option<&TopicImage> {
        self.by_id.get(&id).and_then(|name| self.topics.get(name))
    }

    /// Returns the id of a partition, or `None` if it does not exist.
    #[must_use]
    pub fn partition_id(&self, tp: &TopicPartition) -> Option<PartitionId> {
        self.topics.get(&tp.topic)?.partition_id(tp.partition)
    }

    /// Returns a topic's effective config in typed form. The node derives the log config of its
    /// partitions from it.
    #[must_use]
    pub fn settings(&self, topic: &TopicImage) -> EffectiveTopicConfig {
        EffectiveTopicConfig::read(|config| self.configured_value(topic, config))
    }

    /// Returns the record that sets a feature level.
    #[must_use]
    pub(crate) fn plan_feature(&self, name: &str, level: i16) -> Bytes {
        MetadataRecord::FeatureLevel { name: Arc::from(name), level }.encode()
    }

    /// Returns the supported and finalized features for ApiVersions.
    #[must_use]
    pub fn features(&self) -> FinalizedFeatures {
        let finalized = self.features.iter().filter(|(_, level)| **level > 0);
        FinalizedFeatures {
            supported: SUPPORTED_FEATURES,
            finalized: finalized.map(|(name, level)| (name.clone(), *level)).collect(),
            epoch: self.features_epoch,
        }
    }

    /// Returns the finalized level of a feature, or 0 if it is disabled.
    #[must_use]
    pub fn feature_level(&self, name: &str) -> i16 {
        self.features.get(name).copied().unwrap_or(0)
    }
}
