//! Broker configuration, using Kafka's property names.
//!
//! A property that neither Kafka 4.4.0 nor Verdict defines is rejected. Apache Kafka only logs a
//! warning, but a misspelled property on an exactly-once broker should not go unnoticed. Kafka
//! properties that Verdict does not use are accepted with a warning, and so are well-known
//! properties of other software ([`is_foreign`]).

mod authorizer;
mod describe_only;
mod dynamic;
mod file;
pub(crate) mod group_keys;
mod ignored;
mod internal;
mod log_levels;
#[cfg(test)]
mod manual_tests;
mod node_limits;
mod per_address;
mod placeholders;
mod properties_macro;
mod racks;
mod server_keys;
mod suggest;
mod table;
#[cfg(test)]
mod tests;
pub(crate) mod topic_name;
mod unimplemented;
mod unrecognized_by_kafka;
mod value;

use alloc::string::String;
use alloc::vec::Vec;

use thiserror::Error;

pub use self::authorizer::{AuthorizerClass, Principals};
pub use self::describe_only::{
    ConfigDefType, DESCRIBE_ONLY_CONFIGS, DescribeOnlyConfig, DescribeOnlyValues,
};
pub(crate) use self::dynamic::{
    CORDONED_LOG_DIRS, check_names, check_value, find_describe_only, is_dynamic_per_listener,
    strip_listener_prefix,
};
pub use self::dynamic::{DYNAMIC, dynamic_without_effect, is_dynamic};
pub use self::file::{PropertyEntry, decode, entries, load, split};
pub use self::ignored::{IGNORED, is_ignored};
pub(crate) use self::internal::is_internal;
pub use self::log_levels::{LOGGERS, LogLevel, LogLevels, ROOT_LOGGER};
pub use self::node_limits::NodeLimits;
pub use self::per_address::ConnectionLimitOverrides;
pub use self::placeholders::placeholder_pattern;
pub use self::properties_macro::PropertyDef;
pub use self::server_keys::{SERVER_KEYS, is_server_key};
pub use self::suggest::suggest_property;
pub use self::table::{BrokerConfig, PROPERTIES};
pub use self::unimplemented::{UNIMPLEMENTED, has_no_effect};
pub use self::unrecognized_by_kafka::is_foreign;
use self::value::ValueError;
pub use self::value::{
    Assignors, CleanupPolicy, CompressionType, Durability, HostPort, MessageTimestampType,
    MigrationPolicy, Password, Ratio,
};
use crate::batch::ValidationLimits;
use crate::codec::STRING_BYTES_MAX;
use crate::wire::DecodeLimits;

/// An invalid configuration. Every variant names the offending property.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// The property does not exist.
    #[error("unknown property {name:?}{}", did_you_mean(name))]
    UnknownProperty {
        /// The property name.
        name: String,
    },
    /// A `\u` escape that is not followed by four hexadecimal digits.
    #[error("{name}: \\u must be followed by four hex digits; write a backslash as \\\\")]
    BadEscape {
        /// The property name.
        name: String,
    },
    /// A value of the wrong type.
    #[error("{name}: invalid value {value:?}, expected {expected}")]
    BadValue {
        /// The property name.
        name: String,
        /// The rejected value.
        value: String,
        /// The expected type.
        expected: &'static str,
    },
    /// A number outside the valid range.
    #[error("{name}: {value} is outside the valid range {min} to {max}")]
    OutOfBounds {
        /// The property name.
        name: String,
        /// The rejected value.
        value: String,
        /// The minimum, inclusive.
        min: i64,
        /// The maximum, inclusive.
        max: i64,
    },
    /// A value that conflicts with another property.
    #[error("{name}: {rule}")]
    Contradiction {
        /// The property to change.
        name: &'static str,
        /// The violated constraint.
        rule: &'static str,
    },
}

fn did_you_mean(name: &str) -> String {
    suggest_property(name)
        .map_or_else(String::new, |known| alloc::format!("; did you mean {known}?"))
}

/// An invalid properties file.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum FileError {
    /// An error on one line.
    #[error("line {line}: {error}")]
    Line {
        /// The line number, starting at 1.
        line: usize,
        /// The error on that line.
        error: ConfigError,
    },
    /// A conflict between two properties.
    #[error(transparent)]
    Whole(#[from] ConfigError),
}

/// A warning about a property that was accepted but has no effect.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{name} has no effect in Verdict")]
pub struct ConfigWarning {
    /// The property name.
    pub name: String,
}

impl BrokerConfig {
    /// The durability of a clustered server's local files. Acknowledged data is durable in the bucket,
    /// so the cache needs no fsync.
    #[doc(hidden)]
    pub const CACHE_DURABILITY: Durability = Durability::Os;

    /// Enables the behaviour of `verdict serve`: shared syncs, held requests, offloaded recompression, and
    /// the protections unless their property is set. The default lacks it, because it asks more of a driver.
    ///
    /// The driver must handle [`Output::Recompress`](crate::io::Output::Recompress), and report each
    /// connection with [`Input::ConnectionOpened`](crate::io::Input::ConnectionOpened) in the order in which
    /// it accepted them.
    #[must_use]
    pub fn with_server_defaults(mut self) -> Self {
        self.verdict_protections_enable.get_or_insert(true);
        Self {
            offloads_recompression: true,
            shares_txn_syncs: true,
            holds_txn_requests: true,
            ..self
        }
    }

    /// Returns the lease that bounds the responses of a clustered broker, in ms.
    #[must_use]
    pub fn short_lease_ms(&self) -> u64 {
        self.verdict_lease_short_ms.unwrap_or(u64::MAX).min(self.verdict_lease_ms)
    }

    /// Returns how many producer ids this process skips before its first block.
    ///
    /// Producers can outlive the data that records their ids, if a broker is recreated empty or restored
    /// from a backup. A new producer with the same id would have its batches taken for duplicates.
    pub(crate) fn skipped_producer_ids(&self) -> i64 {
        let random = crate::id_generator::IdGenerator::new(!self.entropy).next_id().0 as u32;
        if self.has_protections() { i64::from(random) } else { 0 }
    }

    pub(crate) const fn has_protections(&self) -> bool {
        matches!(self.verdict_protections_enable, Some(true))
    }

    /// Sets one property. A Kafka property that the core does not use ([`is_ignored`]) is only
    /// stored, so that DescribeConfigs can report it.
    ///
    /// # Errors
    ///
    /// Fails if the property is unknown or the value is invalid. The configuration is then
    /// unchanged.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), ConfigError> {
        // Files that `verdict-sim shrink` has saved can have this spelling.
        let canonical =
            if name == "verdict.place.bytes" { "verdict.direct.write.bytes" } else { name };
        match self.set_field(canonical, value) {
            Some(Ok(())) => {
                let known = PROPERTIES.iter().find(|property| property.name == canonical);
                self.given.extend(known.map(|property| property.name));
                Ok(())
            }
            Some(Err(ValueError::WrongType(expected))) => {
                Err(ConfigError::BadValue { name: name.into(), value: value.into(), expected })
            }
            Some(Err(ValueError::OutOfBounds { min, max })) => {
                Err(ConfigError::OutOfBounds { name: name.into(), value: value.into(), min, max })
            }
            None if is_ignored(name) => {
                self.given_others.insert(name.into(), value.into());
                Ok(())
            }
            None => Err(ConfigError::UnknownProperty { name: name.into() }),
        }
    }

    /// Applies a properties file atomically and validates the result. Returns a warning for each
    /// property that has no effect.
    ///
    /// # Errors
    ///
    /// Returns the first invalid line, or a conflict between two properties.
    pub fn apply_properties(&mut self, text: &str) -> Result<Vec<ConfigWarning>, FileError> {
        let mut changed = self.clone();
        let mut warnings = Vec::new();
        for entry in load(text) {
            let PropertyEntry { line, name, value } = entry?;
            changed.set(&name, &value).map_err(|error| FileError::Line { line, error })?;
            if has_no_effect(&name) {
                warnings.push(ConfigWarning { name });
            }
        }
        changed.validate()?;
        *self = changed;
        Ok(warnings)
    }

    /// Checks the constraints that involve more than one property.
    ///
    /// # Errors
    ///
    /// Returns the first [`ConfigError::Contradiction`] found.
    pub fn validate(&self) -> Result<(), ConfigError> {
        self.contradictions().into_iter().next().map_or(Ok(()), Err)
    }

    /// Returns every [`ConfigError::Contradiction`] between properties.
    #[must_use]
    pub fn contradictions(&self) -> Vec<ConfigError> {
        let consumer = |smallest, value, largest| smallest <= value && value <= largest;
        let rules = [
            (
                self.effective_log_retention_ms() != 0,
                "log.retention.ms",
                "must be -1 (unlimited) or at least 1; this also applies to \
                     log.retention.minutes and log.retention.hours",
            ),
            (self.log_roll_ms.is_none_or(|ms| ms >= 1), "log.roll.ms", "must be at least 1"),
            (
                self.group_min_session_timeout_ms <= self.group_max_session_timeout_ms,
                "group.min.session.timeout.ms",
                "must not exceed group.max.session.timeout.ms",
            ),
            (
                consumer(
                    self.group_consumer_min_session_timeout_ms,
                    self.group_consumer_session_timeout_ms,
                    self.group_consumer_max_session_timeout_ms,
                ),
                "group.consumer.session.timeout.ms",
                "must be between group.consumer.min.session.timeout.ms and \
                     group.consumer.max.session.timeout.ms",
            ),
            (
                consumer(
                    self.group_consumer_min_heartbeat_interval_ms,
                    self.group_consumer_heartbeat_interval_ms,
                    self.group_consumer_max_heartbeat_interval_ms,
                ),
                "group.consumer.heartbeat.interval.ms",
                "must be between group.consumer.min.heartbeat.interval.ms and \
                     group.consumer.max.heartbeat.interval.ms",
            ),
            (
                consumer(
                    self.group_consumer_min_assignment_interval_ms,
                    self.group_consumer_assignment_interval_ms,
                    self.group_consumer_max_assignment_interval_ms,
                ),
                "group.consumer.assignment.interval.ms",
                "must be between group.consumer.min.assignment.interval.ms and \
                     group.consumer.max.assignment.interval.ms",
            ),
            (
                self.group_consumer_heartbeat_interval_ms < self.group_consumer_session_timeout_ms,
                "group.consumer.heartbeat.interval.ms",
                "must be less than group.consumer.session.timeout.ms",
            ),
            (
                self.max_connections_per_ip > 0
                    || self.max_connections_per_ip_overrides.iter().next().is_some(),
                "max.connections.per.ip",
                "can be 0 only if max.connections.per.ip.overrides is set",
            ),
            (
                self.queued_max_request_bytes <= 0
                    || self.queued_max_request_bytes >= i64::from(self.socket_request_max_bytes),
                "queued.max.request.bytes",
                "must be at least socket.request.max.bytes",
            ),
        ];
        let violated = rules
            .into_iter()
            .chain(self.value_rules())
            .chain(self.group_rules())
            .filter(|(is_satisfied, ..)| !is_satisfied);
        violated.map(|(_, name, rule)| ConfigError::Contradiction { name, rule }).collect()
    }

    /// Returns the constraints on single properties that are no ranges, each with whether it is satisfied.
    fn value_rules(&self) -> [(bool, &'static str, &'static str); 3] {
        [
            (
                self.verdict_bucket_format.is_none_or(|format| format == 4),
                "verdict.bucket.format",
                "must be 4, the only format that brokers write; remove the property to let this broker \
                 upgrade the bucket, which releases before 0.3.0 then cannot open",
            ),
            (
                self.compression_gzip_level != 0,
                "compression.gzip.level",
                "must be -1 or between 1 and 9",
            ),
            (
                self.broker_rack.as_ref().is_none_or(|rack| rack.len() <= STRING_BYTES_MAX),
                "broker.rack",
                "must be at most 32767 bytes long",
            ),
        ]
    }

    /// Returns the constraints on the defaults of share and streams groups, each with whether it is satisfied.
    fn group_rules(&self) -> impl Iterator<Item = (bool, &'static str, &'static str)> {
        let bounded =
            group_keys::GROUP_CONFIGS.iter().filter(|key| !key.name.starts_with("consumer."));
        let bounded = bounded.filter_map(|key| {
            let is_within =
                key.bounds(self)?.contains(&self.get(key.broker_synonym)?.parse().ok()?);
            let rule = if key.name.starts_with("share.") {
                "must be between its group.share.min.* and group.share.max.* properties"
            } else {
                "must be between its group.streams.min.* and group.streams.max.* properties"
            };
            Some((is_within, key.broker_synonym, rule))
        });
        bounded.chain([
            (
                self.group_share_heartbeat_interval_ms < self.group_share_session_timeout_ms,
                "group.share.heartbeat.interval.ms",
                "must be less than group.share.session.timeout.ms",
            ),
            (
                self.group_streams_heartbeat_interval_ms < self.group_streams_session_timeout_ms,
                "group.streams.heartbeat.interval.ms",
                "must be less than group.streams.session.timeout.ms",
            ),
        ])
    }

    /// Returns the log retention time in ms, regardless of the unit it was configured in. -1 means
    /// unlimited.
    #[must_use]
    pub fn effective_log_retention_ms(&self) -> i64 {
        let hours = i64::from(self.log_retention_hours) * 3_600_000;
        let minutes = self.log_retention_minutes.map(|minutes| i64::from(minutes) * 60_000);
        let ms = self.log_retention_ms.or(minutes).unwrap_or(hours);
        if ms < 0 { -1 } else { ms }
    }

    /// Returns the maximum number of logs that are compacted at the same time.
    pub(crate) fn cleaner_threads(&self) -> usize {
        usize::try_from(self.log_cleaner_threads).unwrap_or(0).max(1)
    }

    /// Returns the maximum size of the offset map of one compaction, in bytes.
    pub(crate) fn cleaner_map_bytes(&self) -> usize {
        usize::try_from(self.log_cleaner_dedupe_buffer_size).unwrap_or(0) / self.cleaner_threads()
    }

    /// Returns the retention time for the offsets of an inactive group, in ms.
    #[must_use]
    pub(crate) fn offsets_retention_ms(&self) -> i64 {
        i64::from(self.offsets_retention_minutes) * 60_000
    }
}

/// Fuzz target body that parses arbitrary bytes as a properties file.
pub fn fuzz_properties(data: &[u8]) {
    let mut config = BrokerConfig::default();
    if config.apply_properties(&decode(data)).is_ok() {
        assert_eq!(config.validate(), Ok(()), "an applied configuration must be valid");
    }
}

impl From<&BrokerConfig> for DecodeLimits {
    /// Takes the limits from the broker configuration. Those without a Kafka property keep their
    /// defaults.
    fn from(config: &BrokerConfig) -> Self {
        Self {
            max_request_bytes: config.socket_request_max_bytes.unsigned_abs(),
            screen: ValidationLimits::of_record(
                usize::try_from(config.max_decompressed_message_bytes).unwrap_or(0),
            ),
            unstable_versions: config.unstable_api_versions_enable,
            ..Self::default()
        }
    }
}
