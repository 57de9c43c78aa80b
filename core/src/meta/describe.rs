//! Resolves the effective value and source of configs for DescribeConfigs (Kafka's `ConfigHelper`
//! and `DynamicBrokerConfig`).

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

use super::configs::INTERNAL_SEGMENT_BYTES;
use super::{Meta, TOPIC_CONFIGS, Topic, TopicConfig};
use crate::config::{OTHERS, Other, PROPERTIES, Property, is_dynamic, is_internal};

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
pub struct Synonym {
    /// The name of the config that provides the value.
    pub name: &'static str,
    /// The value.
    pub value: String,
    /// The source of the value.
    pub source: ConfigSource,
}

/// One entry of a DescribeConfigs response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Described {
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
    pub synonyms: Vec<Synonym>,
}

impl Meta {
    pub(super) fn is_this_broker(&self, resource: &str) -> bool {
        resource.parse() == Ok(self.config.node_id)
    }

    /// Returns the values of a broker config in order of precedence, without the default.
    fn of_broker<'a>(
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
    pub(super) fn synonyms_of_broker(&self, name: &'static str) -> impl Iterator<Item = Synonym> {
        let of_broker = self.of_broker(name);
        of_broker.map(move |(source, value)| Synonym {
            name,
            value: String::from(&**value),
            source,
        })
    }

    /// Returns the topic's override if it has one, and otherwise the configured value of the broker
    /// synonym.
    pub(super) fn given_value<'a>(
        &'a self,
        topic: &'a Topic,
        config: &TopicConfig,
    ) -> Option<&'a str> {
        let of_broker = || {
            let holds = |source: &ConfigSource| {
                !self.passes_over_dynamic || *source == ConfigSource::StaticBroker
            };
            let values = self.of_broker(config.broker_synonym?);
            let mut values = values.filter(|(source, _)| holds(source));
            values.next().map(|(_, value)| value)
        };
        topic.configs.get(config.name).or_else(of_broker).map(|value| &**value)
    }

    /// Describes all configs of a topic.
    pub fn describe_topic<'a>(&'a self, topic: &'a Topic) -> impl Iterator<Item = Described> + 'a {
        self.describe_topic_with(&topic.configs)
    }

    /// Describes all configs of a topic that has the overrides `own`. An internal config is
    /// included only if it is set.
    pub fn describe_topic_with<'a>(
        &'a self,
        own: &'a alloc::collections::BTreeMap<Arc<str>, Arc<str>>,
    ) -> impl Iterator<Item = Described> + 'a {
        let internal = [&INTERNAL_SEGMENT_BYTES].into_iter();
        let internal = internal.filter(|config| own.contains_key(config.name));
        let told = TOPIC_CONFIGS.iter().chain(internal);
        told.map(|config| self.describe_topic_config(own, config))
    }

    /// Describes one config of a topic that has the overrides `own`.
    #[must_use]
    pub fn describe_topic_config(
        &self,
        own: &alloc::collections::BTreeMap<Arc<str>, Arc<str>>,
        config: &TopicConfig,
    ) -> Described {
        let mut synonyms = vec![];
        if let Some(value) = own.get(config.name) {
            synonyms.push(Synonym {
                name: config.name,
                value: String::from(&**value),
                source: ConfigSource::Topic,
            });
        }
        if let Some(name) = config.broker_synonym {
            synonyms.extend(self.synonyms_of_broker(name));
            let property = PROPERTIES.iter().find(|property| property.name == name);
            let other = OTHERS.iter().find(|other| other.name == name);
            let default = property.map(|property| property.default);
            let default = default.or_else(|| other.map(|other| other.default));
            synonyms.extend(default_synonym(name, default.unwrap_or(config.default)));
        }
        let holds = synonyms.first();
        let value = holds.map_or(config.default, |synonym| &synonym.value);
        Described {
            name: config.name,
            value: Some(String::from(value)),
            source: holds.map_or(ConfigSource::Default, |synonym| synonym.source),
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
        truth: &'a [(&'static str, String)],
    ) -> impl Iterator<Item = Described> + 'a {
        let known = PROPERTIES.iter().map(|property| {
            let mut synonyms: Vec<_> = self.synonyms_of_broker(property.name).collect();
            synonyms.extend(default_synonym(property.name, property.default));
            described(property, synonyms)
        });
        let others = OTHERS.iter().map(|other| {
            let truth = truth.iter().find(|(name, _)| *name == other.name);
            self.describe_other(other, truth.map(|(_, value)| value))
        });
        let is_told =
            |one: &Described| one.source != ConfigSource::Default || !is_internal(one.name);
        known.chain(others).filter(is_told)
    }

    /// Describes a config that the core does not use. The caller must redact sensitive values.
    fn describe_other(&self, other: &'static Other, truth: Option<&String>) -> Described {
        let default = other.has_default.then(|| Synonym {
            name: other.name,
            value: String::from(other.default),
            source: ConfigSource::Default,
        });
        let truth = truth.map(|value| Synonym {
            name: other.name,
            value: value.clone(),
            source: ConfigSource::StaticBroker,
        });
        let given = self.synonyms_of_broker(other.name).filter(|_| truth.is_none());
        let mut synonyms: Vec<_> = given.chain(default).collect();
        if let Some(truth) = truth {
            synonyms.insert(0, truth);
        }
        described_other(other, synonyms)
    }

    /// Describes the dynamic cluster-wide defaults.
    pub fn describe_cluster_defaults(&self) -> impl Iterator<Item = Described> + '_ {
        let given = |property: &'static Property| {
            let value = self.cluster_configs.get(property.name)?;
            let given = Synonym {
                name: property.name,
                value: String::from(&**value),
                source: ConfigSource::DynamicDefaultBroker,
            };
            Some(described(property, vec![given]))
        };
        let of_others = OTHERS.iter().filter_map(|other| {
            let value = self.cluster_configs.get(other.name)?;
            let given = Synonym {
                name: other.name,
                value: String::from(&**value),
                source: ConfigSource::DynamicDefaultBroker,
            };
            Some(described_other(other, vec![given]))
        });
        PROPERTIES.iter().filter_map(given).chain(of_others)
    }

    /// Returns the dynamic configs of this broker in the order in which to apply them, lowest
    /// precedence first.
    pub fn dynamic_configs(&self) -> impl Iterator<Item = (&str, &str)> {
        let all = self.cluster_configs.iter().chain(&self.broker_configs);
        let all = all.filter(|_| !self.passes_over_dynamic);
        all.map(|(name, value)| (&**name, &**value))
    }
}

/// Returns the synonym for a default value, or `None` if the config has no default.
pub(super) fn default_synonym(name: &'static str, default: &str) -> Option<Synonym> {
    let value = String::from(default);
    // "" means no default, except for the one config whose default is the empty string.
    let has_default = !default.is_empty() || name == "authorizer.class.name";
    has_default.then_some(Synonym { name, value, source: ConfigSource::Default })
}

fn described_other(other: &'static Other, synonyms: Vec<Synonym>) -> Described {
    let holds = synonyms.first();
    Described {
        name: other.name,
        value: holds.map(|synonym| synonym.value.clone()),
        source: holds.map_or(ConfigSource::Default, |synonym| synonym.source),
        type_id: other.kind as i8,
        read_only: !is_dynamic(other.name),
        doc: "An Apache Kafka config. See Verdict's configuration reference for whether it has \
             an effect.",
        synonyms,
    }
}

pub(super) fn described(property: &'static Property, synonyms: Vec<Synonym>) -> Described {
    let holds = synonyms.first();
    Described {
        name: property.name,
        value: holds.map(|synonym| synonym.value.clone()),
        source: holds.map_or(ConfigSource::Default, |synonym| synonym.source),
        type_id: property.type_id(),
        read_only: !property.is_dynamic(),
        doc: property.doc,
        synonyms,
    }
}
