//! The end of a copy: what the source is asked once nothing is missing, and the directory that comes of
//! it. The source is asked for all of it first, so that a refusal can be followed by another try.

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
/// Producer ids that brokers may have been given and not used.
const PRODUCER_IDS_AHEAD: i64 = 1_000_000;

/// What the source says at last.
pub(super) struct Last {
    /// The settings that each topic was given.
    configs: BTreeMap<TopicId, BTreeMap<String, String>>,
    log_starts: BTreeMap<TopicPartition, Offset>,
    next_producer_id: i64,
}

/// Topics whose settings are asked for at the beginning.
const TRIED_MAX: usize = 100;

/// Asks what the end will ask. A refusal should come now, and not when the clients have been stopped.
pub(super) async fn rehearse(source: &mut Source, overview: &Overview) -> Result<(), ClientError> {
    let topics: BTreeSet<&str> =
        overview.partitions.keys().map(|topic| topic.topic.as_str()).collect();
    for topic in topics.into_iter().take(TRIED_MAX) {
        is_allowed(source.configs(topic).await)?;
    }
    is_allowed(source.producer_id().await)
}

/// Whatever else is wrong may pass until the end: a broker that has just started has no producer ids.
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

    /// Ends every copy, and writes the metadata of one node with these topics.
    pub(super) fn write(
        mut self,
        target: Target,
        features: &BTreeMap<String, i16>,
        cluster_id: &str,
        copies: Copies,
    ) -> Result<Report, ImportFailure> {
        let mut kafka = KafkaMetadata::default();
        let mut note = |record: MetaRecord| {
            kafka.apply(&record.encode()).expect("a record that was just written can be read");
        };
        for (name, initial) in SUPPORTED.iter().map(|feature| (feature.name, feature.initial)) {
            // A cluster of ZooKeeper's time has none; the metadata log is ours.
            let is_ours = features.is_empty() || name == SUPPORTED[0].name;
            let told = features.get(name).copied().unwrap_or(0);
            let level = if is_ours { initial } else { told.min(initial) };
            note(MetaRecord::FeatureLevel { name: name.into(), level });
        }
        let mut logs = Vec::new();
        let mut report = Report::default();
        for ((topic, id), copy) in copies {
            // They are there until its first partition has taken them.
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
