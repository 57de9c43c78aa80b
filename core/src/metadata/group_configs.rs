//! Consumer group configs (KIP-848): the values that a group can override, and the bounds that the
//! broker sets for them (Kafka's `GroupConfig` and `GroupConfigManager`). Configs of share and
//! streams groups are not supported and are rejected as unknown.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use alloc::{format, vec};
use core::ops::RangeInclusive;

use bytes::Bytes;

use super::alter::{AlterConfigOp, ConfigMap, apply, config_records, to_config_map};
use super::describe::{
    ConfigSource, ConfigSynonym, DescribedConfig, default_synonym, property_entry,
};
use super::{MetadataError, MetadataImage, RESOURCE_TYPE_GROUP};
use crate::config::{BrokerConfig, PROPERTIES};
use crate::group::GroupConfigOverrides;

/// The definition of a group config. All values are integers in milliseconds.
#[derive(Clone, Copy, Debug)]
pub struct GroupConfigKey {
    /// The config name.
    pub name: &'static str,
    /// The broker config that applies if the group has no override.
    pub broker_synonym: &'static str,
    /// Returns the range that the broker allows.
    bounds: fn(&BrokerConfig) -> RangeInclusive<i32>,
    /// The description.
    pub doc: &'static str,
}

const ASSIGNMENT_INTERVAL: &str = "consumer.assignment.interval.ms";
const HEARTBEAT_INTERVAL: &str = "consumer.heartbeat.interval.ms";
const SESSION_TIMEOUT: &str = "consumer.session.timeout.ms";

/// All group configs, sorted by name.
pub const GROUP_CONFIGS: [GroupConfigKey; 3] = [
    GroupConfigKey {
        name: ASSIGNMENT_INTERVAL,
        broker_synonym: "group.consumer.assignment.interval.ms",
        bounds: |config| {
            config.group_consumer_min_assignment_interval_ms
                ..=config.group_consumer_max_assignment_interval_ms
        },
        doc: "Minimum interval between two assignment computations for the group, in ms.",
    },
    GroupConfigKey {
        name: HEARTBEAT_INTERVAL,
        broker_synonym: "group.consumer.heartbeat.interval.ms",
        bounds: |config| {
            config.group_consumer_min_heartbeat_interval_ms
                ..=config.group_consumer_max_heartbeat_interval_ms
        },
        doc: "Heartbeat interval for members of the group, in ms.",
    },
    GroupConfigKey {
        name: SESSION_TIMEOUT,
        broker_synonym: "group.consumer.session.timeout.ms",
        bounds: |config| {
            config.group_consumer_min_session_timeout_ms
                ..=config.group_consumer_max_session_timeout_ms
        },
        doc: "Time without a heartbeat after which a member is removed from the group, in ms.",
    },
];

impl MetadataImage {
    /// Returns the records that incrementally alter a group's configs.
    ///
    /// # Errors
    /// Fails if a config is unknown or its value is outside the range that the broker allows.
    pub fn plan_alter_group(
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
    pub fn plan_replace_group(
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
    pub fn groups_with_configs(&self) -> impl Iterator<Item = &Arc<str>> {
        self.group_configs.keys()
    }

    /// Returns a group's overrides, clamped to the broker's current bounds.
    #[must_use]
    pub fn group_overrides(&self, broker: &BrokerConfig, group: &str) -> GroupConfigOverrides {
        let own = |name: &str| -> Option<i32> {
            let key = GROUP_CONFIGS.iter().find(|key| key.name == name)?;
            let value: i32 = self.group_configs.get(group)?.get(name)?.parse().ok()?;
            let bounds = (key.bounds)(broker);
            Some(value.max(*bounds.start()).min(*bounds.end()))
        };
        GroupConfigOverrides {
            session_timeout_ms: own(SESSION_TIMEOUT),
            heartbeat_interval_ms: own(HEARTBEAT_INTERVAL),
            assignment_interval_ms: own(ASSIGNMENT_INTERVAL),
        }
    }

    /// Describes all configs of a group. The group does not have to exist.
    pub fn describe_group<'a>(&'a self, group: &str) -> impl Iterator<Item = DescribedConfig> + 'a {
        let own = self.group_configs.get(group);
        GROUP_CONFIGS.iter().map(move |key| self.describe_group_config(own, key))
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
        synonyms.extend(self.broker_synonyms(key.broker_synonym));
        let property = PROPERTIES.iter().find(|property| property.name == key.broker_synonym);
        let property = property.expect("every group config has a broker synonym");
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

/// Validates group configs with Kafka's order and messages: first the names, then each value.
fn check(broker: &BrokerConfig, values: &ConfigMap) -> Result<(), MetadataError> {
    let key_of = |name: &str| GROUP_CONFIGS.iter().find(|key| key.name == name);
    if let Some(name) = values.keys().find(|name| key_of(name).is_none()) {
        return Err(MetadataError::Config(format!("Unknown group config name: {name}").into()));
    }
    for (name, text) in values {
        let Some(key) = key_of(name) else { continue };
        let Ok(value) = text.trim().parse::<i32>() else {
            let message =
                format!("Invalid value {text} for configuration {name}: Not a number of type INT");
            return Err(MetadataError::Config(message.into()));
        };
        let bounds = (key.bounds)(broker);
        if !bounds.contains(&value) {
            let (min, max) = bounds.into_inner();
            let message = format!("{name} must be in the range {min} to {max} inclusive.");
            return Err(MetadataError::Config(message.into()));
        }
    }
    let effective = |name: &str, broker_default: i32| {
        values.get(name).and_then(|text| text.trim().parse().ok()).unwrap_or(broker_default)
    };
    let heartbeat = effective(HEARTBEAT_INTERVAL, broker.group_consumer_heartbeat_interval_ms);
    if effective(SESSION_TIMEOUT, broker.group_consumer_session_timeout_ms) <= heartbeat {
        let message = format!("{SESSION_TIMEOUT} must be greater than {HEARTBEAT_INTERVAL}");
        return Err(MetadataError::Config(message.into()));
    }
    Ok(())
}
