//! The settings that a node describes, and the behaviour that they call for.

use core::fmt::Debug;
use core::str::FromStr;

use verdict_collections::ChunkMap;
use verdict_core::batch::{Compression, TimestampType};
use verdict_core::metadata::{ConfigSource, DescribedConfig, TRANSACTION_VERSION, topic_config};
use verdict_core::node::NodeView;
use verdict_core::partition::LogConfig;

use super::Resource;
use super::catalog::{CHANGING_GROUP, MODEL_TOPICS, SETTINGS};
use crate::requests::TOPIC;

/// The description of one topic or group.
pub(super) struct Description(pub(super) Vec<DescribedConfig>);

impl Description {
    /// Describes the topics that exist and the group.
    pub(super) fn all(node: NodeView<'_>) -> Vec<(Resource, Self)> {
        let metadata = node.metadata();
        let group = Self(metadata.describe_group(CHANGING_GROUP).collect());
        let mut all = vec![(Resource::Group, group)];
        for name in [TOPIC].into_iter().chain(MODEL_TOPICS) {
            let Some(topic) = metadata.topic(name) else { continue };
            let configs = SETTINGS.iter().filter_map(|setting| topic_config(setting.name));
            let configs =
                configs.map(|config| metadata.describe_topic_config(&topic.configs, config));
            all.push((Resource::Topic(name), Self(configs.collect())));
        }
        all
    }

    fn config(&self, name: &str) -> &DescribedConfig {
        self.0
            .iter()
            .find(|config| config.name == name)
            .expect("the catalog has only known settings")
    }

    fn text(&self, name: &str) -> &str {
        self.config(name).value.as_deref().unwrap_or_default()
    }

    fn parse<T: FromStr<Err: Debug>>(&self, name: &str) -> T {
        self.text(name).parse().expect("a broker describes only valid values")
    }

    fn log_config(&self, node: NodeView<'_>) -> LogConfig {
        let compacted = self.text("cleanup.policy").contains("compact");
        let max_compaction_lag_ms: i64 = self.parse("max.compaction.lag.ms");
        let segment_ms: i64 = self.parse("segment.ms");
        let appends_time = self.text("message.timestamp.type") == "LogAppendTime";
        LogConfig {
            max_message_bytes: self.parse("max.message.bytes"),
            timestamp_type: if appends_time {
                TimestampType::LogAppendTime
            } else {
                TimestampType::CreateTime
            },
            timestamp_before_max_ms: self.parse("message.timestamp.before.max.ms"),
            timestamp_after_max_ms: self.parse("message.timestamp.after.max.ms"),
            verification_enabled: node.config().transaction_partition_verification_enable,
            producer_id_expiration_ms: node.config().producer_id_expiration_ms.into(),
            // `sim.segment.bytes` is not described.
            segment_bytes: if is_dynamic(self.config("segment.bytes")) {
                self.parse("segment.bytes")
            } else {
                node.config().log_segment_bytes.unsigned_abs()
            },
            compacted,
            compression: Compression::of_topic(self.text("compression.type")),
            deleted: self.text("cleanup.policy").contains("delete"),
            retention_ms: self.parse("retention.ms"),
            retention_bytes: self.parse("retention.bytes"),
            segment_ms: if compacted { segment_ms.min(max_compaction_lag_ms) } else { segment_ms },
            delete_retention_ms: self.parse("delete.retention.ms"),
            min_compaction_lag_ms: self.parse("min.compaction.lag.ms"),
            max_compaction_lag_ms,
            min_cleanable_dirty_ppm: (self.parse::<f64>("min.cleanable.dirty.ratio") * 1e6) as u32,
            ..LogConfig::default()
        }
    }
}

pub(super) const fn is_dynamic(config: &DescribedConfig) -> bool {
    !matches!(config.source, ConfigSource::StaticBroker | ConfigSource::Default)
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TopicSettings {
    pub(crate) partitions: i32,
    pub(crate) log: LogConfig,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DeliverySettings {
    pub(crate) reads_committed: bool,
    pub(crate) starts_earliest: bool,
    pub(crate) limit: i16,
    pub(crate) lock_ms: i32,
    pub(crate) allows_renewal: bool,
}

/// The settings by which one node must act.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NodeSettings {
    pub(crate) topics: ChunkMap<&'static str, TopicSettings>,
    pub(crate) delivery: DeliverySettings,
    pub(crate) transaction_version: i16,
}

impl NodeSettings {
    pub(super) fn of(node: NodeView<'_>, descriptions: &[(Resource, Description)]) -> Self {
        let transaction_version = node.metadata().feature_level(TRANSACTION_VERSION);
        let mut settings = Self { transaction_version, ..Self::default() };
        for (resource, description) in descriptions {
            if let Resource::Topic(name) = *resource {
                let partitions = node.metadata().topic(name).expect("it was described").partitions;
                let log = description.log_config(node);
                settings.topics.insert(name, TopicSettings { partitions, log });
                continue;
            }
            settings.delivery = DeliverySettings {
                reads_committed: description.text("share.isolation.level") == "read_committed",
                starts_earliest: description.text("share.auto.offset.reset") == "earliest",
                limit: description.parse("share.delivery.count.limit"),
                lock_ms: description.parse("share.record.lock.duration.ms"),
                allows_renewal: description.parse("share.renew.acknowledge.enable"),
            };
        }
        settings
    }

    pub(crate) fn log(&self, topic: &str) -> Option<&LogConfig> {
        self.topics.get(topic).map(|topic| &topic.log)
    }

    /// Checks that every open partition has the settings of its topic.
    pub(super) fn check_partitions(&self, node: NodeView<'_>) -> Result<(), String> {
        for partition in node.partitions() {
            let Some(expected) = self.log(partition.topic().topic.as_str()) else { continue };
            if partition.config() == expected {
                continue;
            }
            let actual = format!("{:?}", partition.config());
            let expected = format!("{expected:?}");
            let mut fields = actual.split(", ").zip(expected.split(", "));
            let (actual, expected) = fields.find(|(a, b)| a != b).expect("some field differs");
            return Err(format!(
                "{} uses {actual}, but its topic has {expected}",
                partition.topic()
            ));
        }
        Ok(())
    }
}
