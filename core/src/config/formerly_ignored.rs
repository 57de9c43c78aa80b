//! Properties that an earlier release accepted with any value, because it ignored them.
//!
//! A configuration that started that release must still start this one. An invalid value of such a
//! property is therefore replaced with the nearest valid value, and the driver logs a warning. When
//! you implement a property that a release ignored, add it to [`FORMERLY_IGNORED`].

use alloc::format;
use alloc::string::{String, ToString};

use thiserror::Error;

use super::{BrokerConfig, ConfigError, GZIP_LEVEL_RULE, PROPERTIES};

/// The names, or prefixes of the names, of the properties that release 1a65ad1 ignored.
const FORMERLY_IGNORED: &[&str] = &[
    "broker.rack",
    "compression.gzip.level",
    "compression.zstd.level",
    "delegation.token.",
    "group.share.",
    "group.streams.",
    "log.cleaner.threads",
    "metadata.log.max.record.bytes.between.snapshots",
    "replica.selector.class",
    "share.coordinator.",
];

/// A warning about an invalid value that was replaced.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{problem}; using {name}={used}")]
pub struct ConfigAdjustment {
    /// The problem with the configured value.
    pub problem: String,
    /// The property that was changed.
    pub name: &'static str,
    /// Its new value.
    pub used: String,
}

fn was_ignored(name: &str) -> bool {
    FORMERLY_IGNORED.iter().any(|prefix| name.starts_with(prefix))
}

impl BrokerConfig {
    /// Handles a `value` that was rejected with `error`. If an earlier release ignored the property,
    /// sets the nearest valid number instead, or the default if the value is not a number.
    pub(super) fn set_nearest(
        &mut self,
        name: &str,
        value: &str,
        error: ConfigError,
    ) -> Result<(), ConfigError> {
        let known = PROPERTIES.iter().find(|property| property.name == name && was_ignored(name));
        let Some(property) = known else { return Err(error) };
        let type_max = match property.kind {
            "short" => i16::MAX.into(),
            "int" => i32::MAX.into(),
            _ => i64::MAX,
        };
        let min = property.min.unwrap_or(!type_max);
        let max = property.max.unwrap_or(type_max);
        let used = match value.trim().parse::<i128>() {
            // Tokens that expire after a millisecond would be useless.
            Ok(number) if !name.starts_with("delegation.token.") => {
                number.clamp(min.into(), max.into()).to_string()
            }
            _ => String::from(property.default),
        };
        self.replace(property.name, used, error.to_string());
        Ok(())
    }

    fn replace(&mut self, name: &'static str, used: String, problem: String) {
        // If this fails too, the property keeps its value, which the warning reports.
        let _ = self.set_exact(name, &used);
        let used = self.get(name).unwrap_or(used);
        self.adjustments.push(ConfigAdjustment { problem, name, used });
    }

    /// Resolves the contradictions between formerly ignored properties, and adds each change to
    /// [`Self::adjustments`]. Call this after all properties are set, before [`Self::validate`].
    pub fn adjust_formerly_ignored(&mut self) {
        for (name, used, problem) in self.invalid_rack_properties() {
            self.replace(name, used.into(), problem);
        }
        if self.compression_gzip_level == 0 {
            let (name, rule) = GZIP_LEVEL_RULE;
            self.replace(name, String::from("1"), format!("{name}: {rule}"));
        }
        let prefixes = FORMERLY_IGNORED.iter().filter(|prefix| prefix.starts_with("group."));
        for prefix in prefixes {
            let settings = PROPERTIES.iter().filter_map(|it| it.name.strip_prefix(prefix));
            for setting in settings {
                let [value, min, max] =
                    ["", "min.", "max."].map(|bound| format!("{prefix}{bound}{setting}"));
                self.raise(&max, &min, 0);
                self.raise(&value, &min, 0);
                self.lower(&value, &max, 0);
            }
            let [heartbeat, min_heartbeat, session, max_session] = [
                "heartbeat.interval.ms",
                "min.heartbeat.interval.ms",
                "session.timeout.ms",
                "max.session.timeout.ms",
            ]
            .map(|setting| format!("{prefix}{setting}"));
            self.lower(&heartbeat, &session, 1);
            self.lower(&min_heartbeat, &heartbeat, 0);
            // No heartbeat interval is less than a session timeout of 1 ms.
            self.raise(&session, &heartbeat, 1);
            self.raise(&max_session, &session, 0);
        }
        for role in ["standby", "warmup"] {
            let [value, max] =
                ["num", "max"].map(|it| format!("group.streams.{it}.{role}.replicas"));
            self.lower(&value, &max, 0);
        }
    }

    /// Raises the property `name` to at least `gap` above the property `bound`, if both exist.
    fn raise(&mut self, name: &str, bound: &str, gap: i64) {
        self.move_to(name, bound, |value, bound| value.max(bound.saturating_add(gap)));
    }

    /// Lowers the property `name` to at least `gap` below the property `bound`, if both exist.
    fn lower(&mut self, name: &str, bound: &str, gap: i64) {
        self.move_to(name, bound, |value, bound| value.min(bound.saturating_sub(gap)));
    }

    fn move_to(&mut self, name: &str, bound: &str, nearest: impl Fn(i64, i64) -> i64) {
        let number = |name| self.get(name)?.parse::<i64>().ok();
        if let Some(property) = PROPERTIES.iter().find(|property| property.name == name)
            && let Some((value, limit)) = number(name).zip(number(bound))
            && nearest(value, limit) != value
        {
            let name = property.name;
            let used = nearest(value, limit);
            let used = used.max(property.min.unwrap_or(used)).to_string();
            self.replace(name, used, format!("{name}: {value} conflicts with {bound}={limit}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn invalid_value_of_a_formerly_ignored_property_is_replaced_with_a_warning() {
        for (name, value, used) in [
            ("group.share.max.size", "5000", "1000"),
            ("group.share.max.size", "0", "1"),
            ("delegation.token.max.lifetime.ms", "0", "604800000"),
            ("delegation.token.expiry.time.ms", "-1", "86400000"),
            ("delegation.token.expiry.check.interval.ms", "0", "3600000"),
            ("compression.gzip.level", "0", "1"),
            ("group.share.max.share.sessions", "99999999999", "2147483647"),
            ("group.share.max.size", "many", "200"),
            ("group.share.session.timeout.ms", "10000", "45000"),
            ("group.share.heartbeat.interval.ms", "20000", "15000"),
            ("share.coordinator.state.topic.num.partitions", "-3", "1"),
        ] {
            let mut config = BrokerConfig::default();
            config.apply_properties(&format!("{name}={value}")).unwrap();
            assert_eq!(config.get(name).as_deref(), Some(used));
            let [warning] = &config.adjustments[..] else { panic!("{:?}", config.adjustments) };
            assert!(warning.to_string().ends_with(&format!("; using {name}={used}")), "{warning}");
        }
    }

    #[test]
    fn valid_values_are_not_adjusted() {
        let mut config = BrokerConfig::default();
        let text = "group.share.session.timeout.ms=10000\ngroup.share.min.session.timeout.ms=6000";
        config.apply_properties(text).unwrap();
        assert_eq!(
            (config.group_share_session_timeout_ms, config.adjustments),
            (10_000, [].into())
        );
    }

    #[test]
    fn invalid_value_of_a_released_property_is_rejected() {
        for text in ["num.partitions=0", "group.consumer.session.timeout.ms=10000"] {
            assert!(BrokerConfig::default().apply_properties(text).is_err(), "{text}");
        }
    }

    proptest! {
        #[test]
        fn any_combination_of_formerly_ignored_values_is_accepted(
            values in prop::collection::vec(
                prop::option::of(prop_oneof![-2..30_i64, 0..100_000_i64, any::<i64>()]),
                PROPERTIES.iter().filter(|it| was_ignored(it.name)).count(),
            )
        ) {
            let names = PROPERTIES.iter().map(|it| it.name).filter(|name| was_ignored(name));
            let lines = names.zip(values).filter_map(|(name, value)| Some(format!("{name}={}\n", value?)));
            let applied = BrokerConfig::default().apply_properties(&lines.collect::<Vec<_>>().concat());
            prop_assert_eq!(applied.err(), None);
        }
    }
}
