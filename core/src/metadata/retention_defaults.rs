//! The broker-wide retention and cleanup properties, which follow the data when it is moved.
//!
//! A broker records the properties that its operator has set. A restore or a conversion turns that
//! record into inherited values, which rank between the broker's own properties and the built-in
//! defaults. An ordinary start does not, so that deleting a line from the properties file has an effect.
//!
//! Both sets are stored as configs of brokers whose names are not numbers. No API can reach those,
//! and earlier releases ignore them.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;

use super::records::MetadataRecord;
use super::{MetadataChange, MetadataImage, RESOURCE_TYPE_BROKER};
use crate::config::{self, BrokerConfig, ConfigError, FileError, PropertyEntry};

/// The resource name of the properties that the brokers of this data have.
pub(super) const CONFIGURED: &str = "configured";
/// The resource name of the properties that the source of this data had.
pub(super) const INHERITED: &str = "inherited";

const RETENTION_MS: &str = "log.retention.ms";
const RETENTION_HOURS: &str = "log.retention.hours";
const RETENTION_MINUTES: &str = "log.retention.minutes";
const CLEANUP_POLICY: &str = "log.cleanup.policy";
pub(super) const CLEANER_ENABLE: &str = "log.cleaner.enable";
pub(super) const OFFSETS_RETENTION: &str = "offsets.retention.minutes";

/// The properties that follow the data. The retention time is always stored in ms.
pub(super) const NAMES: [&str; 9] = [
    "log.cleaner.delete.retention.ms",
    CLEANER_ENABLE,
    "log.cleaner.max.compaction.lag.ms",
    "log.cleaner.min.cleanable.ratio",
    "log.cleaner.min.compaction.lag.ms",
    CLEANUP_POLICY,
    "log.retention.bytes",
    RETENTION_MS,
    OFFSETS_RETENTION,
];

/// The reason why the retention of a Kafka broker cannot be read from a file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RetentionFileError {
    /// A value is invalid, or is a placeholder.
    #[error("{0}; pass a file that has the value in effect")]
    Invalid(#[from] FileError),
    /// The file has the variables of a container.
    #[error("{variable} is an environment variable; write it as the property {property}")]
    Variable {
        /// The name in the file.
        variable: String,
        /// The property that the variable sets.
        property: String,
    },
    /// The file is that of a node without partitions.
    #[error("process.roles does not include broker; pass the properties file of a broker")]
    NotBroker,
}

/// Values of the broker-wide retention and cleanup properties.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct RetentionDefaults(BTreeMap<&'static str, Arc<str>>);

impl RetentionDefaults {
    pub(super) const fn new() -> Self {
        Self(BTreeMap::new())
    }

    /// Reads the properties file of a Kafka broker. Other properties are neither read nor validated.
    ///
    /// # Errors
    /// Fails if a value is invalid, or if the file is evidently not a broker's.
    pub fn from_properties(text: &str) -> Result<Self, RetentionFileError> {
        let is_read = |name: &str| {
            NAMES.contains(&name) || [RETENTION_HOURS, RETENTION_MINUTES].contains(&name)
        };
        // As in Java, the last line with a name wins.
        let mut values = BTreeMap::new();
        for PropertyEntry { line, name, value } in config::entries(text) {
            if is_read(&name) {
                values.insert(name, (line, value));
            } else if name == "process.roles" && value == "controller" {
                return Err(RetentionFileError::NotBroker);
            } else {
                // In a script or a Compose file, the variable follows `export` or `-`.
                let words = value.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
                for word in words.chain([&*name]) {
                    if let Some(property) = property_of_variable(word).filter(|it| is_read(it)) {
                        return Err(RetentionFileError::Variable {
                            variable: word.into(),
                            property,
                        });
                    }
                }
            }
        }
        let mut config = BrokerConfig::default();
        for (name, (line, value)) in values {
            config.set(&name, &value).map_err(|error| FileError::Line { line, error })?;
        }
        config.validate().map_err(|error: ConfigError| FileError::Whole(error))?;
        Ok(Self::of(&config))
    }

    /// Returns the values that a configuration sets.
    pub(crate) fn of(config: &BrokerConfig) -> Self {
        let defaults = BrokerConfig::default();
        let is_set = |name| config.given.contains(name) || config.get(name) != defaults.get(name);
        let has_time = config.log_retention_ms.is_some()
            || config.log_retention_minutes.is_some()
            || is_set(RETENTION_HOURS);
        let set = NAMES.into_iter().filter(|name| match *name {
            RETENTION_MS => has_time,
            _ => is_set(name),
        });
        Self(set.map(|name| (name, value_in(config, name).into())).collect())
    }

    /// Returns whether no property has a value.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(|value| &**value)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.0.iter().map(|(name, value)| (*name, &**value))
    }

    /// Sets or removes a value. A property that only a later release records is ignored.
    pub(super) fn put(&mut self, name: &str, value: Option<Arc<str>>) {
        let Some(name) = NAMES.into_iter().find(|known| *known == name) else { return };
        match value {
            Some(value) => self.0.insert(name, value),
            None => self.0.remove(name),
        };
    }

    /// Returns the records that replace these values of `resource` with `next`.
    pub(super) fn records_to(&self, next: &Self, resource: &str) -> Vec<Bytes> {
        let changed = NAMES.into_iter().filter(|name| self.get(name) != next.get(name));
        let record = |name: &str| MetadataRecord::Config {
            resource_type: RESOURCE_TYPE_BROKER,
            resource: resource.into(),
            name: name.into(),
            value: next.0.get(name).cloned(),
        };
        changed.map(|name| record(name).encode()).collect()
    }
}

impl fmt::Display for RetentionDefaults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pairs: Vec<String> =
            self.iter().map(|(name, value)| format!("{name}={value}")).collect();
        f.write_str(&pairs.join(" "))
    }
}

fn property_of_variable(name: &str) -> Option<String> {
    let name = name.strip_prefix("KAFKA_CFG_").or_else(|| name.strip_prefix("KAFKA_"))?;
    Some(name.to_ascii_lowercase().replace('_', "."))
}

fn value_in(config: &BrokerConfig, name: &str) -> String {
    match name {
        RETENTION_MS => config.effective_log_retention_ms().to_string(),
        _ => config.get(name).expect("every name is a property"),
    }
}

/// Returns the built-in default of one of [`NAMES`], which is also Apache Kafka's.
pub(super) fn default_value(name: &str) -> String {
    value_in(&BrokerConfig::default(), name)
}

/// Returns whether a value of one of [`NAMES`] keeps data that `other` removes.
pub(super) fn keeps_more(name: &str, value: &str, other: &str) -> bool {
    let deletes = |policy: &str| policy.split(',').any(|word| word.trim() == "delete");
    // A negative limit means that there is none.
    let limit =
        |text: &str| text.trim().parse().ok().map(|it: i64| u64::try_from(it).unwrap_or(u64::MAX));
    match name {
        CLEANUP_POLICY => deletes(other) && !deletes(value),
        CLEANER_ENABLE => value == "false" && other == "true",
        _ => limit(value).zip(limit(other)).is_some_and(|(value, other)| value > other),
    }
}

impl MetadataImage {
    pub(super) fn replay_retention_default(
        &mut self,
        resource: &str,
        name: &str,
        value: Option<Arc<str>>,
    ) -> MetadataChange {
        if resource == INHERITED {
            self.inherited_retention.put(name, value);
            MetadataChange::BrokerConfigChanged
        } else {
            self.configured_retention.put(name, value);
            MetadataChange::Other
        }
    }

    /// Returns the records that store the properties of this broker, unless they are stored.
    pub(crate) fn plan_retention_defaults(&self, config: &BrokerConfig) -> Vec<Bytes> {
        self.configured_retention.records_to(&RetentionDefaults::of(config), CONFIGURED)
    }

    /// Returns an inherited value, unless the broker has the property in any unit.
    pub(super) fn inherited_value(&self, name: &str) -> Option<&str> {
        self.inherited_retention.get(name).filter(|_| {
            !self.config.static_configs.contains_key(name)
                && !self.config.fallback_values.contains_key(name)
        })
    }

    /// Returns the inherited values that neither a property nor a dynamic config replaces.
    pub(crate) fn inherited_retention_in_effect(&self) -> RetentionDefaults {
        let mut values = self.inherited_retention.clone();
        values.0.retain(|name, _| {
            self.inherited_value(name).is_some()
                && self.dynamic_configs().all(|(dynamic, _)| dynamic != *name)
        });
        values
    }

    /// Returns whether this broker has the lowest id of the live ones.
    pub(crate) fn is_first_node(&self) -> bool {
        self.nodes.as_ref().is_none_or(|nodes| nodes.first() == Some(&self.config.node_id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> String {
        RetentionDefaults::from_properties(text)
            .map_or_else(|it| it.to_string(), |it| it.to_string())
    }

    #[test]
    fn retention_time_is_read_in_any_unit() {
        for (text, expected) in [
            ("", ""),
            ("log.retention.hours=-1", "log.retention.ms=-1"),
            ("log.retention.hours=168", "log.retention.ms=604800000"),
            ("log.retention.minutes=2\nlog.retention.hours=-1", "log.retention.ms=120000"),
            (
                "log.retention.ms=x\nlog.retention.ms=5\nlog.retention.minutes=2",
                "log.retention.ms=5",
            ),
        ] {
            assert_eq!(read(text), expected);
        }
    }

    #[test]
    fn empty_cleanup_policy_is_a_value() {
        assert_eq!(read("log.cleanup.policy="), "log.cleanup.policy=");
    }

    #[test]
    fn other_properties_are_not_read() {
        let text = "\u{feff}log.cleanup.policy = compact\r\nvendor.key=${x}\r\nnode.id=no\r\npath=C:\\users";
        assert_eq!(read(text), "log.cleanup.policy=compact");
    }

    #[test]
    fn file_that_does_not_give_the_retention_is_rejected() {
        for (text, reason) in [
            ("\nlog.retention.hours=${env:HOURS}", "line 2: log.retention.hours"),
            ("log.retention.ms=0", "must be -1"),
            ("KAFKA_CFG_LOG_RETENTION_HOURS=-1", "the property log.retention.hours"),
            ("- KAFKA_LOG_RETENTION_MS=-1\n- KAFKA_NODE_ID=1", "the property log.retention.ms"),
            ("process.roles=controller", "properties file of a broker"),
        ] {
            assert!(read(text).contains(reason), "{}", read(text));
        }
    }
}
