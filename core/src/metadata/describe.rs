//! Resolves the effective value and source of configs for DescribeConfigs (Kafka's `ConfigHelper`
//! and `DynamicBrokerConfig`).

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

use super::topic_configs::INTERNAL_SEGMENT_BYTES;
use super::{MetadataImage, TOPIC_CONFIGS, TopicConfigDef, TopicImage};
use crate::config::{
    DESCRIBE_ONLY_CONFIGS, DescribeOnlyConfig, PROPERTIES, PropertyDef, is_dynamic, is_internal,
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
    /// The broker's properties file or command line.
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

    /// Returns the values of a broker config in order of precedence, without the default.
    fn broker_values<'a>(
        &'a self,
        name: &'a str,
    ) -> impl Iterator<Item = (ConfigSource, &'a Arc<str>)> {
        let layers = [
            (ConfigSource::DynamicBroker, &self.broker_configs),
            (ConfigSource::DynamicDefaultBroker, &self.cluster_configs),
            (ConfigSource::StaticBroker, &self.config.static_configs),
        ];
        layers.into_iter().filter_map(move |(source, values)| Some((source, values.get(name)?)))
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
            value: String::from(&**value),
            source,
        })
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
            let values = self.broker_values(config.broker_synonym?);
            let mut values = values.filter(|(source, _)| effective(source));
            values.next().map(|(_, value)| value)
        };
        topic.configs.get(config.name).or_else(of_broker).map(|value| &**value)
    }

    /// Describes all configs of a topic.
    pub fn describe_topic<'a>(
        &'a self,
        topic: &'a TopicImage,
    ) -> impl Iterator<Item = DescribedConfig> + 'a {
        self.describe_topic_with(&topic.configs)
    }

    /// Describes all configs of a topic that has the overrides `own`. An internal config is
    /// included only if it is set.
    pub fn describe_topic_with<'a>(
        &'a self,
        own: &'a alloc::collections::BTreeMap<Arc<str>, Arc<str>>,
    ) -> impl Iterator<Item = DescribedConfig> + 'a {
        let internal = [&INTERNAL_SEGMENT_BYTES].into_iter();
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
        if let Some(name) = config.broker_synonym {
            synonyms.extend(self.broker_synonyms(name));
            let property = PROPERTIES.iter().find(|property| property.name == name);
            let other = DESCRIBE_ONLY_CONFIGS.iter().find(|other| other.name == name);
            let default = property.map(|property| property.default);
            let default = default.or_else(|| other.map(|other| other.default));
            synonyms.extend(default_synonym(name, default.unwrap_or(config.default)));
        }
        let effective = synonyms.first();
        let value = effective.map_or(config.default, |synonym| &synonym.value);
        DescribedConfig {
            name: config.name,
            value: Some(String::from(value)),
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
        let known = PROPERTIES.iter().map(|property| {
            let mut synonyms: Vec<_> = self.broker_synonyms(property.name).collect();
            synonyms.extend(default_synonym(property.name, property.default));
            property_entry(property, synonyms)
        });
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
        let default = other.has_default.then(|| ConfigSynonym {
            name: other.name,
            value: String::from(other.default),
            source: ConfigSource::Default,
        });
        let actual = actual.map(|value| ConfigSynonym {
            name: other.name,
            value: value.clone(),
            source: ConfigSource::StaticBroker,
        });
        let configured = self.broker_synonyms(other.name).filter(|_| actual.is_none());
        let mut synonyms: Vec<_> = configured.chain(default).collect();
        if let Some(actual) = actual {
            synonyms.insert(0, actual);
        }
        describe_only_entry(other, synonyms)
    }

    /// Describes the dynamic cluster-wide defaults.
    pub fn describe_cluster_defaults(&self) -> impl Iterator<Item = DescribedConfig> + '_ {
        let configured = |property: &'static PropertyDef| {
            let value = self.cluster_configs.get(property.name)?;
            let configured = ConfigSynonym {
                name: property.name,
                value: String::from(&**value),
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
    pub fn dynamic_configs(&self) -> impl Iterator<Item = (&str, &str)> {
        let all = self.cluster_configs.iter().chain(&self.broker_configs);
        let all = all.filter(|_| !self.ignores_dynamic_configs);
        all.map(|(name, value)| (&**name, &**value))
    }
}

/// Returns the synonym for a default value, or `None` if the config has no default.
pub(super) fn default_synonym(name: &'static str, default: &str) -> Option<ConfigSynonym> {
    let value = String::from(default);
    // "" means no default, except for the one config whose default is the empty string.
    let has_default = !default.is_empty() || name == "authorizer.class.name";
    has_default.then_some(ConfigSynonym { name, value, source: ConfigSource::Default })
}

fn describe_only_entry(
    other: &'static DescribeOnlyConfig,
    synonyms: Vec<ConfigSynonym>,
) -> DescribedConfig {
    let effective = synonyms.first();
    DescribedConfig {
        name: other.name,
        value: effective.map(|synonym| synonym.value.clone()),
        source: effective.map_or(ConfigSource::Default, |synonym| synonym.source),
        type_id: other.kind as i8,
        read_only: !is_dynamic(other.name),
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
        value: effective.map(|synonym| synonym.value.clone()),
        source: effective.map_or(ConfigSource::Default, |synonym| synonym.source),
        type_id: property.type_id(),
        read_only: !property.is_dynamic(),
        doc: property.doc,
        synonyms,
    }
}
