//! The final step of a mirror: reads the remaining state from the source and completes the data
//! directory. All requests are made before anything is written, so that a failed request can be
//! retried.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use kacrab_protocol::generated::ErrorCode;
use verdict_client::ClientError;
use verdict_client::consumer::{Overview, Source};
use verdict_core::meta::SUPPORTED;
use verdict_core::meta::import::KafkaMetadata;
use verdict_core::meta::records::{MetaRecord, PartitionRecord};
use verdict_core::types::{Offset, TopicId, TopicPartition};

use super::Copies;
use crate::import::{ImportFailure, Metadata, Report, Target};

/// `ConfigResource.Type` of topics.
const TOPIC: i8 = 2;
/// The number of producer ids to skip, because brokers may have reserved ids that they have not
/// used yet.
const PRODUCER_IDS_AHEAD: i64 = 1_000_000;

/// The state that is read from the source at cutover.
pub(super) struct Last {
    /// The config overrides of each topic.
    configs: BTreeMap<TopicId, BTreeMap<String, String>>,
    log_starts: BTreeMap<TopicPartition, Offset>,
    next_producer_id: i64,
}

/// The maximum number of topics whose configs are requested in the permission check.
const TRIED_MAX: usize = 100;

/// Sends the requests that the cutover needs, so that an authorization failure is reported at
/// startup and not after the clients have been stopped.
pub(super) async fn rehearse(source: &mut Source, overview: &Overview) -> Result<(), ClientError> {
    let topics: BTreeSet<&str> =
        overview.partitions.keys().map(|topic| topic.topic.as_str()).collect();
    for topic in topics.into_iter().take(TRIED_MAX) {
        is_allowed(source.configs(topic).await)?;
    }
    is_allowed(source.producer_id().await)
}

/// Fails only on authorization errors. Other errors may be transient: for example, a broker that
/// has just started has no producer ids yet.
fn is_allowed<T>(answer: Result<T, ClientError>) -> Result<(), ClientError> {
    use ErrorCode::{ClusterAuthorizationFailed, TopicAuthorizationFailed};
    match answer {
        Err(ClientError::Refused(TopicAuthorizationFailed | ClusterAuthorizationFailed)) => {
            answer.map(drop)
        }
        _ => Ok(()),
    }
}

impl Last {
    pub(super) async fn ask(
        source: &mut Source,
        overview: &Overview,
        copies: &Copies,
    ) -> Result<Self, ClientError> {
        let (mut configs, mut log_starts) = (BTreeMap::new(), BTreeMap::new());
        for (topic, id) in copies.keys() {
            if let Entry::Vacant(unknown) = configs.entry(id.topic_id) {
                unknown.insert(source.configs(topic.topic.as_str()).await?);
            }
            let leader = overview.partitions.get(topic).map_or(-1, |led| led.leader);
            log_starts.insert(topic.clone(), source.log_start(leader, topic).await?);
        }
        let next_producer_id = source.producer_id().await?.saturating_add(PRODUCER_IDS_AHEAD);
        Ok(Self { configs, log_starts, next_producer_id })
    }

    /// Completes every copy and writes single-node metadata with the copied topics.
    pub(super) fn write(
        mut self,
        target: Target,
        features: &BTreeMap<String, i16>,
        cluster_id: &str,
        copies: Copies,
    ) -> Result<Report, ImportFailure> {
        let mut kafka = KafkaMetadata::default();
        let mut note = |record: MetaRecord| {
            kafka.apply(&record.encode()).expect("a record that was just encoded can be decoded");
        };
        for (name, initial) in SUPPORTED.iter().map(|feature| (feature.name, feature.initial)) {
            // A ZooKeeper-based cluster has no feature levels. The metadata version is always
            // Verdict's, because Verdict writes the metadata log.
            let is_ours = features.is_empty() || name == SUPPORTED[0].name;
            let told = features.get(name).copied().unwrap_or(0);
            let level = if is_ours { initial } else { told.min(initial) };
            note(MetaRecord::FeatureLevel { name: name.into(), level });
        }
        let mut logs = Vec::new();
        let mut report = Report::default();
        for ((topic, id), copy) in copies {
            // The topic's first partition removes the configs, so the topic records are written
            // once.
            if let Some(configs) = self.configs.remove(&id.topic_id) {
                note(MetaRecord::Topic { name: topic.topic.clone(), id: id.topic_id });
                for (key, value) in configs {
                    note(MetaRecord::Config {
                        resource_type: TOPIC,
                        resource: topic.topic.as_str().into(),
                        name: key.into(),
                        value: Some(value.into()),
                    });
                }
            }
            note(MetaRecord::Partition(PartitionRecord {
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
        let next = self.next_producer_id;
        note(MetaRecord::ProducerIds { broker_id: 1, broker_epoch: 0, next });
        let metadata = Metadata { kafka, node_id: 1, cluster_id: cluster_id.to_owned() };
        let epoch = logs.iter().map(|log| log.leader_epoch).max().unwrap_or(-1);
        logs.push(target.write_metadata(&metadata, epoch)?);
        target.finish(&logs)?;
        Ok(report)
    }
}
