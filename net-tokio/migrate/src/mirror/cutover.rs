//! The final step of a mirror: reads the remaining state from the source and completes the data
//! directory. All requests are made before anything is written, so that a failed request can be
//! retried.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use kacrab_protocol::generated::ErrorCode;
use verdict_client::ClientError;
use verdict_client::consumer::{ClusterMetadata, ClusterReader, GroupConfigs};
use verdict_core::metadata::SUPPORTED_FEATURES;
use verdict_core::metadata::import::{KafkaMetadata, RetentionDefaults};
use verdict_core::metadata::records::{MetadataRecord, PartitionRecord};
use verdict_core::types::{Offset, TopicId, TopicPartition};

use super::PartitionCopies;
use crate::import::{ImportFailure, MigratedMetadata, MigrationReport, TargetDir};

/// `ConfigResource.Type` of topics.
const TOPIC: i8 = 2;
/// `ConfigResource.Type` of groups.
const GROUP: i8 = 32;
/// The number of producer ids to skip, because brokers may have reserved ids that they have not
/// used yet.
const PRODUCER_ID_GAP: i64 = 1_000_000;

/// The state that is read from the source at cutover.
pub(super) struct CutoverState {
    /// The config overrides of each topic.
    configs: BTreeMap<TopicId, BTreeMap<String, String>>,
    /// `None` if the user may not read them.
    group_configs: Option<GroupConfigs>,
    /// `None` if the source does not describe it.
    offsets_retention: Option<RetentionDefaults>,
    log_starts: BTreeMap<TopicPartition, Offset>,
    next_producer_id: i64,
}

/// Sends the requests that the cutover needs, so that an authorization failure is reported at
/// startup and not after the clients have been stopped.
pub(super) async fn check_permissions(
    source: &mut ClusterReader,
    overview: &ClusterMetadata,
) -> Result<(), ClientError> {
    let topics: BTreeSet<&str> =
        overview.partitions.keys().map(|topic| topic.topic.as_str()).collect();
    for topic in topics {
        check_authorized(source.configs(topic).await)?;
    }
    if matches!(group_configs(source).await, Ok(None)) {
        tracing::warn!("{GROUP_CONFIGS_DENIED}");
    }
    check_authorized(source.producer_id().await)
}

const GROUP_CONFIGS_DENIED: &str = "group configs, such as share.isolation.level, are not migrated \
    because the user lacks DESCRIBE_CONFIGS on the cluster or on a group; set them again before the \
    clients start";

/// Returns the group configs, or `None` if the user may not read them.
async fn group_configs(source: &mut ClusterReader) -> Result<Option<GroupConfigs>, ClientError> {
    use ErrorCode::{ClusterAuthorizationFailed, GroupAuthorizationFailed};
    match source.group_configs().await {
        Err(ClientError::Refused(ClusterAuthorizationFailed | GroupAuthorizationFailed)) => {
            Ok(None)
        }
        result => result.map(Some),
    }
}

const OFFSETS_RETENTION: &str = "offsets.retention.minutes";
const OFFSETS_RETENTION_UNKNOWN: &str = "the source does not describe offsets.retention.minutes; set \
    it if idle groups must keep their offsets for more than 7 days";

/// Returns the only retention default that no topic config can replace, or `None` if the source
/// does not describe it, as some managed services do not.
async fn offsets_retention(
    source: &mut ClusterReader,
    overview: &ClusterMetadata,
) -> Result<Option<RetentionDefaults>, ClientError> {
    let Some(broker) = overview.partitions.values().map(|it| it.leader).find(|id| *id >= 0) else {
        return Ok(Some(RetentionDefaults::default()));
    };
    let configs = match source.broker_configs(broker).await {
        Err(ClientError::Refused(_)) => return Ok(None),
        result => result?,
    };
    let line = configs.get(OFFSETS_RETENTION).map(|value| format!("{OFFSETS_RETENTION}={value}"));
    Ok(RetentionDefaults::from_properties(&line.unwrap_or_default()).ok())
}

/// Fails only on authorization errors. Other errors may be transient: for example, a broker that
/// has just started has no producer ids yet.
fn check_authorized<T>(result: Result<T, ClientError>) -> Result<(), ClientError> {
    use ErrorCode::{ClusterAuthorizationFailed, TopicAuthorizationFailed};
    match result {
        Err(ClientError::Refused(TopicAuthorizationFailed | ClusterAuthorizationFailed)) => {
            result.map(drop)
        }
        _ => Ok(()),
    }
}

fn config_record(
    resource_type: i8,
    resource: &str,
    (name, value): (String, String),
) -> MetadataRecord {
    let resource = resource.into();
    let name = name.into();
    let value = Some(value.into());
    MetadataRecord::Config { resource_type, resource, name, value }
}

impl CutoverState {
    pub(super) async fn fetch(
        source: &mut ClusterReader,
        overview: &ClusterMetadata,
        copies: &PartitionCopies,
    ) -> Result<Self, ClientError> {
        let mut configs = BTreeMap::new();
        let mut log_starts = BTreeMap::new();
        for (topic, id) in copies.keys() {
            if let Entry::Vacant(vacant) = configs.entry(id.topic_id) {
                vacant.insert(source.equivalent_configs(topic.topic.as_str()).await?);
            }
            let leader = overview.partitions.get(topic).map_or(-1, |led| led.leader);
            log_starts.insert(topic.clone(), source.log_start(leader, topic).await?);
        }
        let next_producer_id = source.producer_id().await?.saturating_add(PRODUCER_ID_GAP);
        let group_configs = group_configs(source).await?;
        let offsets_retention = offsets_retention(source, overview).await?;
        Ok(Self { configs, group_configs, offsets_retention, log_starts, next_producer_id })
    }

    /// Completes every copy and writes single-node metadata with the copied topics.
    pub(super) fn write(
        mut self,
        target: &TargetDir,
        features: &BTreeMap<String, i16>,
        cluster_id: &str,
        copies: PartitionCopies,
    ) -> Result<MigrationReport, ImportFailure> {
        let mut kafka = KafkaMetadata::default();
        let mut apply = |record: MetadataRecord| {
            kafka.apply(&record.encode()).expect("a record that was just encoded can be decoded");
        };
        for (name, initial) in
            SUPPORTED_FEATURES.iter().map(|feature| (feature.name, feature.initial))
        {
            // A ZooKeeper-based cluster has no feature levels. The metadata version is always
            // Verdict's, because Verdict writes the metadata log.
            let use_default = features.is_empty() || name == SUPPORTED_FEATURES[0].name;
            let source_level = features.get(name).copied().unwrap_or(0);
            let level = if use_default { initial } else { source_level.min(initial) };
            apply(MetadataRecord::FeatureLevel { name: name.into(), level });
        }
        let mut logs = Vec::new();
        let mut report = MigrationReport::default();
        for ((topic, id), copy) in copies {
            // The topic's first partition removes the configs, so the topic records are written
            // once.
            if let Some(configs) = self.configs.remove(&id.topic_id) {
                apply(MetadataRecord::Topic { name: topic.topic.clone(), id: id.topic_id });
                let name = topic.topic.as_str();
                configs.into_iter().for_each(|it| apply(config_record(TOPIC, name, it)));
            }
            apply(MetadataRecord::Partition(PartitionRecord {
                topic_id: id.topic_id,
                partition: id.partition,
                replicas: vec![1],
                leader: 1,
                leader_epoch: 0,
                directories: vec![0],
            }));
            let log = copy.finish(self.log_starts.get(&topic).copied().unwrap_or(0))?;
            report.add(target.root(), &log)?;
            logs.push(log);
        }
        if self.group_configs.is_none() {
            report.add_note(GROUP_CONFIGS_DENIED);
        }
        for (group, configs) in self.group_configs.unwrap_or_default() {
            configs.into_iter().for_each(|it| apply(config_record(GROUP, &group, it)));
        }
        let next = self.next_producer_id;
        apply(MetadataRecord::ProducerIds { broker_id: 1, broker_epoch: 0, next });
        match &self.offsets_retention {
            Some(properties) => kafka.import_retention(properties),
            None => report.add_note(OFFSETS_RETENTION_UNKNOWN),
        }
        let metadata = MigratedMetadata { kafka, node_id: 1, cluster_id: cluster_id.to_owned() };
        logs.push(target.write_metadata(&metadata, report.leader_epoch())?);
        target.complete_files(&logs)?;
        Ok(report)
    }
}
