//! Protects topics from deletion, from DeleteRecords and from configs that would keep fewer records.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use super::records::MetadataRecord;
use super::topic_configs::{
    DELETION_PROTECTION, EffectiveTopicConfig, TOPIC_CONFIGS, TopicConfigDef,
};
use super::{MetadataImage, RESOURCE_TYPE_BROKER, RESOURCE_TYPE_TOPIC, TopicImage};
use crate::types::TopicName;

pub(crate) const PROTECTED: &str =
    "The topic is protected; set its config verdict.deletion.protection to false first.";

/// Returns whether a change of a topic config can remove records that would otherwise be kept.
/// [`keeps_less`] compares the values of these.
const fn can_remove_records(name: &str) -> bool {
    match name.as_bytes() {
        b"cleanup.policy" | b"delete.retention.ms" | b"min.compaction.lag.ms"
        | b"retention.bytes" | b"retention.ms" => true,
        // These decide how soon a record is removed after the configs above have allowed it.
        b"file.delete.delay.ms" | b"max.compaction.lag.ms" | b"min.cleanable.dirty.ratio"
        | b"segment.bytes" | b"segment.index.bytes" | b"segment.jitter.ms" | b"segment.ms"
        // These concern only new records.
        | b"compression.gzip.level" | b"compression.lz4.level" | b"compression.type"
        | b"compression.zstd.level" | b"errors.deadletterqueue.group.enable" | b"flush.messages"
        | b"flush.ms" | b"index.interval.bytes" | b"max.decompressed.message.bytes"
        | b"max.message.bytes" | b"message.timestamp.after.max.ms"
        | b"message.timestamp.before.max.ms" | b"message.timestamp.type" | b"preallocate"
        // Verdict has neither replicas nor tiered storage.
        | b"follower.replication.throttled.replicas" | b"leader.replication.throttled.replicas"
        | b"local.retention.bytes" | b"local.retention.ms" | b"min.insync.replicas"
        | b"remote.copy.lag.bytes" | b"remote.copy.lag.ms" | b"remote.log.copy.disable"
        | b"remote.log.delete.on.disable" | b"remote.storage.enable"
        | b"unclean.leader.election.enable" => false,
        _ => panic!("decide whether the new topic config can remove records"),
    }
}

/// The rows of [`TOPIC_CONFIGS`] that can remove records. A row without a decision is a compile error.
const CAN_REMOVE_RECORDS: [bool; TOPIC_CONFIGS.len()] = {
    let mut decisions = [false; TOPIC_CONFIGS.len()];
    let mut at = 0;
    while at < decisions.len() {
        decisions[at] = can_remove_records(TOPIC_CONFIGS[at].name);
        at += 1;
    }
    decisions
};

/// Returns whether a topic config, or the broker config that is its default, can remove records.
fn affects_retention(name: &str) -> bool {
    let mut configs = TOPIC_CONFIGS.iter().zip(CAN_REMOVE_RECORDS);
    configs
        .any(|(it, can_remove)| can_remove && (it.name == name || it.broker_synonym == Some(name)))
}

impl MetadataImage {
    pub(crate) fn is_protected(&self, topic: &TopicImage) -> bool {
        let name = DELETION_PROTECTION.name;
        // Kafka Streams deletes the records of its repartition topics as it processes them.
        let default = self
            .config
            .static_configs
            .get(name)
            .filter(|_| !topic.name.as_str().ends_with("-repartition"));
        topic
            .configs
            .get(name)
            .or(default)
            .is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    }
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Scope {
    Topic(Arc<str>),
    Broker,
    Cluster,
}

/// The changes of retention in one request that have been accepted so far.
#[derive(Default)]
pub(crate) struct PlannedConfigs(BTreeMap<Scope, BTreeMap<Arc<str>, Option<Arc<str>>>>);

impl PlannedConfigs {
    /// Accepts the records of one resource, or returns a protected topic that would keep fewer records.
    pub(crate) fn add(
        &mut self,
        image: &MetadataImage,
        records: &[Bytes],
    ) -> Result<(), TopicName> {
        let mut changed = None;
        for record in records {
            if let Ok(MetadataRecord::Config { resource_type, resource, name, value }) =
                MetadataRecord::decode(record)
                && affects_retention(&name)
            {
                let scope = match resource_type {
                    RESOURCE_TYPE_TOPIC => Scope::Topic(resource),
                    RESOURCE_TYPE_BROKER if resource.is_empty() => Scope::Cluster,
                    RESOURCE_TYPE_BROKER => Scope::Broker,
                    _ => continue,
                };
                self.0.entry(scope.clone()).or_default().insert(name, value);
                changed = Some(scope);
            }
        }
        let Some(scope) = changed else { return Ok(()) };
        let topics: Vec<_> = match &scope {
            Scope::Topic(name) => image.topic(name).into_iter().collect(),
            Scope::Broker | Scope::Cluster => image.topics().collect(),
        };
        for topic in topics.into_iter().filter(|topic| image.is_protected(topic)) {
            let after = EffectiveTopicConfig::read(|config| self.value(image, topic, config));
            if keeps_less(&after, &image.settings(topic)) {
                self.0.remove(&scope);
                return Err(topic.name.clone());
            }
        }
        Ok(())
    }

    fn value<'a>(
        &'a self,
        image: &'a MetadataImage,
        topic: &'a TopicImage,
        config: &TopicConfigDef,
    ) -> Option<&'a str> {
        let synonym = config.broker_synonym.filter(|_| affects_retention(config.name))?;
        for (scope, name, current) in [
            (Scope::Topic(topic.name.as_str().into()), config.name, &topic.configs),
            (Scope::Broker, synonym, &image.broker_configs),
            (Scope::Cluster, synonym, &image.cluster_configs),
        ] {
            let planned = self.0.get(&scope).and_then(|values| values.get(name));
            if let Some(value) = planned.map_or(current.get(name), Option::as_ref) {
                return Some(value);
            }
        }
        let configured = image.config.static_configs.get(synonym);
        let configured = configured.or(image.config.fallback_values.get(synonym));
        configured.map(|value| &**value).or_else(|| image.inherited_value(synonym))
    }
}

fn keeps_less(after: &EffectiveTopicConfig, before: &EffectiveTopicConfig) -> bool {
    let limit = |config: &EffectiveTopicConfig, value: i64| {
        if config.delete && value >= 0 { value } else { i64::MAX }
    };
    let compacts_more = !before.compact
        || after.min_compaction_lag_ms < before.min_compaction_lag_ms
        || after.delete_retention_ms < before.delete_retention_ms;
    (after.compact && compacts_more)
        || limit(after, after.retention_ms) < limit(before, before.retention_ms)
        || limit(after, after.retention_bytes) < limit(before, before.retention_bytes)
}
