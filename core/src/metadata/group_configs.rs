//! Alters, describes and applies the configs of a group (Kafka's `GroupConfigManager`).

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use alloc::{format, vec};

use bytes::Bytes;

use super::alter::{AlterConfigOp, ConfigMap, apply, config_records, to_config_map};
use super::describe::{
    ConfigSource, ConfigSynonym, DescribedConfig, default_synonym, property_entry,
};
use super::synonyms::normalized;
use super::{MetadataError, MetadataImage, RESOURCE_TYPE_GROUP, SHARE_VERSION};
use crate::config::group_keys::{GROUP_CONFIGS, GroupConfigKey, Values};
use crate::config::{BrokerConfig, PROPERTIES, is_internal};
use crate::group::{GroupConfigOverrides, StreamsSettings};
use crate::share::{OffsetReset, ShareConfig};
use crate::types::IsolationLevel;

fn key_of(name: &str) -> Option<&'static GroupConfigKey> {
    GROUP_CONFIGS.iter().find(|key| key.name == name)
}

impl MetadataImage {
    /// Returns the records that incrementally alter a group's configs.
    ///
    /// # Errors
    /// Fails if a config is unknown or its value is outside the range that the broker allows.
    pub(crate) fn plan_alter_group(
        &self,
        broker: &BrokerConfig,
        group: &str,
        ops: &[AlterConfigOp],
    ) -> Result<Vec<Bytes>, MetadataError> {
        let mut after = self.group_configs.get(group).cloned().unwrap_or_default();
        for op in ops {
            // No group config is a list.
            apply(&mut after, op, None)?;
        }
        check(broker, &after)?;
        Ok(config_records(RESOURCE_TYPE_GROUP, group, &after, ops.iter().map(|op| &*op.name)))
    }

    /// Returns the records that replace all config overrides of a group.
    ///
    /// # Errors
    /// See [`MetadataImage::plan_alter_group`].
    pub(crate) fn plan_replace_group(
        &self,
        broker: &BrokerConfig,
        group: &str,
        values: &[(String, String)],
    ) -> Result<Vec<Bytes>, MetadataError> {
        let after = to_config_map(values);
        check(broker, &after)?;
        let before = self.group_configs.get(group).into_iter().flat_map(ConfigMap::keys);
        let touched = before.chain(after.keys()).map(|name| &**name);
        Ok(config_records(RESOURCE_TYPE_GROUP, group, &after, touched))
    }

    /// Returns the groups that have config overrides.
    pub(crate) fn groups_with_configs(&self) -> impl Iterator<Item = &Arc<str>> {
        self.group_configs.keys()
    }

    /// Returns a group's overrides, clamped to the broker's current bounds.
    #[must_use]
    pub(crate) fn group_overrides(
        &self,
        broker: &BrokerConfig,
        group: &str,
    ) -> GroupConfigOverrides {
        self.membership_overrides(broker, group, "consumer")
    }

    /// Like [`Self::group_overrides`], for the configs with the prefix of a group type.
    pub(crate) fn membership_overrides(
        &self,
        broker: &BrokerConfig,
        group: &str,
        kind: &str,
    ) -> GroupConfigOverrides {
        let own =
            |name: &str| number(broker, self.group_configs.get(group)?, &format!("{kind}.{name}"));
        GroupConfigOverrides {
            session_timeout_ms: own("session.timeout.ms"),
            heartbeat_interval_ms: own("heartbeat.interval.ms"),
            assignment_interval_ms: own("assignment.interval.ms"),
        }
    }

    pub(crate) fn share_config(&self, broker: &BrokerConfig, group: &str) -> ShareConfig {
        let own = self.group_configs.get(group);
        let number = |name: &str, default: i32| {
            own.and_then(|own| number(broker, own, name)).unwrap_or(default)
        };
        let text = |name: &str| own.and_then(|own| own.get(name)).map_or("", |text| text.trim());
        let dead_letter_topic = Some(text("errors.deadletterqueue.topic.name"))
            .filter(|name| !name.is_empty() && self.feature_level(SHARE_VERSION) >= 2);
        let is_committed = text("share.isolation.level") == "read_committed";
        ShareConfig {
            lock_ms: number(
                "share.record.lock.duration.ms",
                broker.group_share_record_lock_duration_ms,
            ),
            delivery_limit: i16::try_from(number(
                "share.delivery.count.limit",
                broker.group_share_delivery_count_limit,
            ))
            .unwrap_or(i16::MAX),
            locks_max: number(
                "share.partition.max.record.locks",
                broker.group_share_partition_max_record_locks,
            )
            .into(),
            reset: OffsetReset::parse(text("share.auto.offset.reset"))
                .unwrap_or(OffsetReset::Latest),
            isolation: if is_committed {
                IsolationLevel::ReadCommitted
            } else {
                IsolationLevel::ReadUncommitted
            },
            allows_renewal: !text("share.renew.acknowledge.enable").eq_ignore_ascii_case("false"),
            dead_letter_topic: dead_letter_topic.map(Arc::from),
            copies_dead_letters: text("errors.deadletterqueue.copy.record.enable")
                .eq_ignore_ascii_case("true"),
        }
    }

    pub(crate) fn streams_settings(&self, broker: &BrokerConfig, group: &str) -> StreamsSettings {
        let own = self.group_configs.get(group);
        let number = |name: &str| number(broker, own?, name);
        let text = |name: &str| Some(own?.get(name)?.trim());
        let tags = text("streams.rack.aware.assignment.tags")
            .unwrap_or(&broker.group_streams_rack_aware_assignment_tags);
        StreamsSettings {
            standby_replicas: number("streams.num.standby.replicas")
                .unwrap_or(broker.group_streams_num_standby_replicas),
            initial_delay_ms: number("streams.initial.rebalance.delay.ms")
                .unwrap_or(broker.group_streams_initial_rebalance_delay_ms),
            task_offset_interval_ms: number("streams.task.offset.interval.ms")
                .unwrap_or(broker.group_streams_task_offset_interval_ms),
            acceptable_recovery_lag: text("streams.acceptable.recovery.lag")
                .and_then(|lag| lag.parse().ok())
                .unwrap_or(broker.group_streams_acceptable_recovery_lag),
            rack_tags: tags
                .split(',')
                .map(str::trim)
                .filter(|tag| !tag.is_empty())
                .map(Arc::from)
                .collect(),
        }
    }

    /// Describes the configs of a group, except unset internal ones. The group need not exist.
    pub fn describe_group<'a>(&'a self, group: &str) -> impl Iterator<Item = DescribedConfig> + 'a {
        let own = self.group_configs.get(group);
        let all = GROUP_CONFIGS.iter().map(move |key| self.describe_group_config(own, key));
        all.filter(|config| config.source != ConfigSource::Default || !is_internal(config.name))
    }

    fn describe_group_config(
        &self,
        own: Option<&ConfigMap>,
        key: &GroupConfigKey,
    ) -> DescribedConfig {
        let mut synonyms = vec![];
        if let Some(value) = own.and_then(|own| own.get(key.name)) {
            let value = String::from(&**value);
            synonyms.push(ConfigSynonym { name: key.name, value, source: ConfigSource::Group });
        }
        let property = PROPERTIES.iter().find(|property| property.name == key.broker_synonym);
        // A group does not inherit the value of a property that the broker ignores.
        if let Some(property) = property {
            synonyms.extend(self.broker_synonyms(property.name));
        }
        if let Values::Text { type_id, default, .. } = key.values {
            let value = default.into();
            let source = ConfigSource::Default;
            let name = if key.broker_synonym.is_empty() { key.name } else { key.broker_synonym };
            synonyms.push(ConfigSynonym { name, value, source });
            let value = normalized(type_id, &synonyms[0].value);
            let source = synonyms[0].source;
            return DescribedConfig {
                name: key.name,
                value: Some(value),
                source,
                type_id,
                read_only: false,
                doc: key.doc,
                synonyms,
            };
        }
        let property = property.expect("every number has a broker synonym");
        synonyms.extend(default_synonym(key.broker_synonym, property.default));
        let read_only = false;
        DescribedConfig {
            name: key.name,
            doc: key.doc,
            read_only,
            ..property_entry(property, synonyms)
        }
    }
}

/// Returns a group's value for a number, clamped to the broker's current bounds.
fn number(broker: &BrokerConfig, own: &ConfigMap, name: &str) -> Option<i32> {
    let value: i32 = own.get(name)?.trim().parse().ok()?;
    let bounds = key_of(name)?.bounds(broker)?;
    Some(value.max(*bounds.start()).min(*bounds.end()))
}

/// Validates group configs with Kafka's order and messages: first the names, then each value.
fn check(broker: &BrokerConfig, values: &ConfigMap) -> Result<(), MetadataError> {
    if let Some(name) = values.keys().find(|name| key_of(name).is_none()) {
        return Err(MetadataError::Config(format!("Unknown group config name: {name}").into()));
    }
    for (name, text) in values {
        let bounds = match key_of(name).map(|key| key.values) {
            Some(Values::Bounded(bounds)) => bounds(broker),
            Some(Values::Text { is_valid, .. }) if !is_valid(text.trim()) => {
                return Err(MetadataError::Config(
                    format!("Invalid value {text} for configuration {name}").into(),
                ));
            }
            _ => continue,
        };
        let Ok(value) = text.trim().parse::<i32>() else {
            let message =
                format!("Invalid value {text} for configuration {name}: Not a number of type INT");
            return Err(MetadataError::Config(message.into()));
        };
        if !bounds.contains(&value) {
            let (min, max) = bounds.into_inner();
            let message = format!("{name} must be in the range {min} to {max} inclusive.");
            return Err(MetadataError::Config(message.into()));
        }
    }
    for kind in ["consumer", "share", "streams"] {
        let [heartbeat, session] =
            ["heartbeat.interval.ms", "session.timeout.ms"].map(|name| format!("{kind}.{name}"));
        let effective = |name: &str| {
            number(broker, values, name)
                .or_else(|| broker.get(&format!("group.{name}"))?.parse().ok())
        };
        if effective(&session) <= effective(&heartbeat) {
            return Err(MetadataError::Config(
                format!("{session} must be greater than {heartbeat}").into(),
            ));
        }
    }
    Ok(())
}
