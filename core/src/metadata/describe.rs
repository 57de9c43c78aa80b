//! Resolves the effective value and source of configs for DescribeConfigs (Kafka's `ConfigHelper`
//! and `DynamicBrokerConfig`).

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

use super::synonyms::{MIN_INSYNC_REPLICAS, normalized, with_fallbacks};
use super::topic_configs::{DELETION_PROTECTION, INTERNAL_SEGMENT_BYTES, LEADER_RACK};
use super::{MetadataImage, TOPIC_CONFIGS, TopicConfigDef, TopicImage};
use crate::config::{
    DESCRIBE_ONLY_CONFIGS, DescribeOnlyConfig, PROPERTIES, PropertyDef, is_dynamic,
    is_dynamic_per_listener, is_internal,
};

/// Kafka's `ConfigSource`, with its wire ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ConfigSource {
    /// A topic override.
    Topic = 1,
    /// A dynamic config of this broker.
    DynamicBroker = 2,
    /// A dynamic cluster-wide default.
    DynamicDefaultBroker = 3,
    /// The broker's properties file or command line, or a value inherited from a move.
    StaticBroker = 4,
    /// The built-in default.
    Default = 5,
    /// A group override.
    Group = 8,
}

/// One candidate value of a config.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigSynonym {
    /// The name of the config that provides the value.
    pub name: &'static str,
    /// The value.
    pub value: String,
    /// The source of the value.
    pub source: ConfigSource,
}

/// One entry of a DescribeConfigs response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedConfig {
    /// The config name.
    pub name: &'static str,
    /// The effective value, or `None` if it is not set.
    pub value: Option<String>,
    /// The source of the effective value.
    pub source: ConfigSource,
    /// The `ConfigDef.Type` id.
    pub type_id: i8,
    /// Whether changing the config requires a restart.
    pub read_only: bool,
    /// The description.
    pub doc: &'static str,
    /// All candidate values in order of precedence, starting with the effective one.
    pub synonyms: Vec<ConfigSynonym>,
}

impl MetadataImage {
    pub(super) fn is_this_broker(&self, resource: &str) -> bool {
        resource.parse() == Ok(self.config.node_id)
    }

    /// Returns the value that one source has for a broker config.
    pub(super) fn broker_value(&self, source: ConfigSource, name: &str) -> Option<&str> {
        let values = match source {
            ConfigSource::DynamicBroker => &self.broker_configs,
            ConfigSource::DynamicDefaultBroker => &self.cluster_configs,
            ConfigSource::StaticBroker => {
                let own = self.config.static_configs.get(name).map(|value| &**value);
                return own.or_else(|| self.inherited_value(name));
            }
            ConfigSource::Default => return broker_default(name),
            ConfigSource::Topic | ConfigSource::Group => return None,
        };
        values.get(name).map(|value| &**value).or_else(|| {
            // Kafka's controller copies this config to the cluster-wide defaults (KIP-966).
            (source == ConfigSource::DynamicDefaultBroker && name == MIN_INSYNC_REPLICAS)
                .then(|| self.broker_value(ConfigSource::StaticBroker, name))?
                .or_else(|| broker_default(name))
        })
    }

    /// Returns the values of a broker config in order of precedence, without the default.
    fn broker_values<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (ConfigSource, &'a str)> {
        let configured = BROKER_SOURCES.into_iter().filter(|it| *it != ConfigSource::Default);
        configured.filter_map(move |source| Some((source, self.broker_value(source, name)?)))
    }

    /// Returns all values of `names`, by source and then by name. As in Kafka, the list starts at
    /// the first value of the first name, so it is empty if that name has no value.
    pub(super) fn candidates<'a>(
        &'a self,
        names: &[&'a str],
    ) -> Vec<(&'a str, &'a str, ConfigSource)> {
        let all = BROKER_SOURCES.into_iter().flat_map(|source| {
            names
                .iter()
                .filter_map(move |name| Some((*name, self.broker_value(source, name)?, source)))
        });
        all.skip_while(|(name, ..)| Some(name) != names.first()).collect()
    }

    /// Returns the synonyms of a broker config, including its fallbacks and the defaults.
    fn all_synonyms(&self, name: &'static str) -> Vec<ConfigSynonym> {
        let names = with_fallbacks(name);
        let synonym = |(found, value, source): (&str, &str, _)| {
            let name = names.iter().find(|name| **name == found)?;
            Some(ConfigSynonym { name, value: String::from(value), source })
        };
        self.candidates(&names).into_iter().filter_map(synonym).collect()
    }

    /// Returns the values of a broker config as synonyms, in order of precedence and without the
    /// default.
    pub(super) fn broker_synonyms(
        &self,
        name: &'static str,
    ) -> impl Iterator<Item = ConfigSynonym> {
        let of_broker = self.broker_values(name);
        of_broker.map(move |(source, value)| ConfigSynonym {
            name,
            value: String::from(value),
            source,
        })
    }

    /// Returns the value in ms that a broker config takes from its fallbacks.
    fn fallback_value(&self, name: &str) -> Option<&str> {
        self.config.fallback_values.get(name).map(|value| &**value)
    }

    /// Returns the topic's override if it has one, and otherwise the configured value of the broker
    /// synonym.
    pub(super) fn configured_value<'a>(
        &'a self,
        topic: &'a TopicImage,
        config: &TopicConfigDef,
    ) -> Option<&'a str> {
        let of_broker = || {
            let effective = |source: &ConfigSource| {
                !self.ignores_dynamic_configs || *source == ConfigSource::StaticBroker
            };
            let name = config.broker_synonym?;
            let mut values = self.broker_values(name).filter(|(source, _)| effective(source));
            values.next().map(|(_, value)| value).or_else(|| self.fallback_value(name))
        };
        topic.configs.get(config.name).map(|value| &**value).or_else(of_broker)
    }

    /// Describes all configs of a topic.
    pub(crate) fn describe_topic<'a>(
        &'a self,
        topic: &'a TopicImage,
    ) -> impl Iterator<Item = DescribedConfig> + 'a {
        self.describe_topic_with(&topic.configs)
    }

    /// Describes all configs of a topic that has the overrides `own`. An internal config is
    /// included only if it is set.
    pub(crate) fn describe_topic_with<'a>(
        &'a self,
        own: &'a alloc::collections::BTreeMap<Arc<str>, Arc<str>>,
    ) -> impl Iterator<Item = DescribedConfig> + 'a {
        let internal = [&INTERNAL_SEGMENT_BYTES, &DELETION_PROTECTION, &LEADER_RACK].into_iter();
        let internal = internal.filter(|config| own.contains_key(config.name));
        let reported = TOPIC_CONFIGS.iter().chain(internal);
        reported.map(|config| self.describe_topic_config(own, config))
    }

    /// Describes one config of a topic that has the overrides `own`.
    #[must_use]
    pub fn describe_topic_config(
        &self,
        own: &alloc::collections::BTreeMap<Arc<str>, Arc<str>>,
        config: &TopicConfigDef,
    ) -> DescribedConfig {
        let mut synonyms = vec![];
        if let Some(value) = own.get(config.name) {
            synonyms.push(ConfigSynonym {
                name: config.name,
                value: String::from(&**value),
                source: ConfigSource::Topic,
            });
        }
        synonyms.extend(config.broker_synonym.into_iter().flat_map(|name| self.all_synonyms(name)));
        let effective = synonyms.first();
        let value = effective.map(|synonym| synonym.value.as_str());
        let value = value.or_else(|| self.fallback_value(config.broker_synonym?));
        DescribedConfig {
            name: config.name,
            value: Some(normalized(config.type_id(), value.unwrap_or(config.default))),
            source: effective.map_or(ConfigSource::Default, |synonym| synonym.source),
            type_id: config.type_id(),
            read_only: false,
            doc: config.doc,
            synonyms,
        }
    }

    /// Describes all configs of this broker. `actual` has the real values of some describe-only
    /// configs, which replace the configured values.
    pub fn describe_broker<'a>(
        &'a self,
        actual: &'a [(&'static str, String)],
    ) -> impl Iterator<Item = DescribedConfig> + 'a {
        let known = PROPERTIES
            .iter()
            .map(|property| property_entry(property, self.all_synonyms(property.name)));
        let others = DESCRIBE_ONLY_CONFIGS.iter().map(|other| {
            let actual = actual.iter().find(|(name, _)| *name == other.name);
            self.describe_unused_config(other, actual.map(|(_, value)| value))
        });
        let is_reported =
            |one: &DescribedConfig| one.source != ConfigSource::Default || !is_internal(one.name);
        known.chain(others).filter(is_reported)
    }

    /// Describes a config that the core does not use. The caller must redact sensitive values.
    fn describe_unused_config(
        &self,
        other: &'static DescribeOnlyConfig,
        actual: Option<&String>,
    ) -> DescribedConfig {
        let mut synonyms = self.all_synonyms(other.name);
        if let Some(value) = actual.cloned() {
            synonyms.retain(|synonym| synonym.source == ConfigSource::Default);
            let source = ConfigSource::StaticBroker;
            synonyms.insert(0, ConfigSynonym { name: other.name, value, source });
        }
        describe_only_entry(other, synonyms)
    }

    /// Describes the dynamic cluster-wide defaults.
    pub(crate) fn describe_cluster_defaults(&self) -> impl Iterator<Item = DescribedConfig> + '_ {
        let configured = |property: &'static PropertyDef| {
            let value = self.broker_value(ConfigSource::DynamicDefaultBroker, property.name)?;
            let configured = ConfigSynonym {
                name: property.name,
                value: String::from(value),
                source: ConfigSource::DynamicDefaultBroker,
            };
            Some(property_entry(property, vec![configured]))
        };
        let describe_only = DESCRIBE_ONLY_CONFIGS.iter().filter_map(|other| {
            let value = self.cluster_configs.get(other.name)?;
            let configured = ConfigSynonym {
                name: other.name,
                value: String::from(&**value),
                source: ConfigSource::DynamicDefaultBroker,
            };
            Some(describe_only_entry(other, vec![configured]))
        });
        PROPERTIES.iter().filter_map(configured).chain(describe_only)
    }

    /// Returns the dynamic configs of this broker in the order in which to apply them, lowest
    /// precedence first.
    pub(crate) fn dynamic_configs(&self) -> impl Iterator<Item = (&str, &str)> {
        let all = self.cluster_configs.iter().chain(&self.broker_configs);
        let all = all.filter(|_| !self.ignores_dynamic_configs);
        all.map(|(name, value)| (&**name, &**value))
    }

    /// Returns a property that is set for this broker, dynamically or else statically.
    pub(crate) fn own_broker_config(&self, name: &str) -> Option<&str> {
        self.broker_configs.get(name).or(self.config.static_configs.get(name)).map(|value| &**value)
    }
}

/// The sources of a broker config, in order of precedence.
const BROKER_SOURCES: [ConfigSource; 4] = [
    ConfigSource::DynamicBroker,
    ConfigSource::DynamicDefaultBroker,
    ConfigSource::StaticBroker,
    ConfigSource::Default,
];

/// Returns the default of a broker config, if it has one.
fn broker_default(name: &str) -> Option<&'static str> {
    match PROPERTIES.iter().find(|property| property.name == name) {
        Some(property) => is_default(name, property.default).then_some(property.default),
        None => {
            let other = DESCRIBE_ONLY_CONFIGS.iter().find(|other| other.name == name)?;
            other.has_default.then_some(other.default)
        }
    }
}

/// "" means no default, except for the configs whose default is the empty string.
fn is_default(name: &str, text: &str) -> bool {
    !text.is_empty()
        || matches!(
            name,
            "authorizer.class.name"
                | "group.streams.rack.aware.assignment.tags"
                | "max.connections.per.ip.overrides"
        )
}

/// Returns the synonym for a default value, or `None` if the config has no default.
pub(super) fn default_synonym(name: &'static str, default: &str) -> Option<ConfigSynonym> {
    let value = String::from(default);
    is_default(name, default).then_some(ConfigSynonym {
        name,
        value,
        source: ConfigSource::Default,
    })
}

fn describe_only_entry(
    other: &'static DescribeOnlyConfig,
    synonyms: Vec<ConfigSynonym>,
) -> DescribedConfig {
    let effective = synonyms.first();
    DescribedConfig {
        name: other.name,
        value: effective.map(|synonym| normalized(other.kind as i8, &synonym.value)),
        source: effective.map_or(ConfigSource::Default, |synonym| synonym.source),
        type_id: other.kind as i8,
        read_only: !is_dynamic(other.name) && !is_dynamic_per_listener(other.name),
        doc: "An Apache Kafka config. See Verdict's configuration reference for whether it has \
             an effect.",
        synonyms,
    }
}

pub(super) fn property_entry(
    property: &'static PropertyDef,
    synonyms: Vec<ConfigSynonym>,
) -> DescribedConfig {
    let effective = synonyms.first();
    DescribedConfig {
        name: property.name,
        value: effective.map(|synonym| normalized(property.type_id(), &synonym.value)),
        source: effective.map_or(ConfigSource::Default, |synonym| synonym.source),
        type_id: property.type_id(),
        read_only: !property.is_dynamic(),
        doc: property.doc,
        synonyms,
    }
}
