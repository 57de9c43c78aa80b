//! Dynamic broker configs: which properties AlterConfigs can change at runtime, and which of them
//! only per listener or per broker. Follows Kafka's `DynamicBrokerConfig`.
//!
//! A property that is dynamic in Apache Kafka is dynamic here too. A change takes effect
//! immediately, unless the property has no effect in Verdict at all. The exception is the listener
//! addresses, which require a restart.

use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::ConfigDefType;
use super::placeholders::has_unresolvable_placeholder;
use super::{BrokerConfig, DESCRIBE_ONLY_CONFIGS, DescribeOnlyConfig};

pub(crate) const CORDONED_LOG_DIRS: &str = "cordoned.log.dirs";
const CLIENT_AUTH: &str = "ssl.client.auth";

/// Dynamic properties that take effect immediately, sorted by name.
pub const DYNAMIC: &[&str] = &[
    "compression.gzip.level",
    "compression.type",
    "compression.zstd.level",
    "errors.deadletterqueue.topic.name.prefix",
    "group.consumer.assignment.interval.ms",
    "group.share.assignment.interval.ms",
    "group.streams.assignment.interval.ms",
    "log.cleaner.backoff.ms",
    "log.cleaner.dedupe.buffer.size",
    "log.cleaner.delete.retention.ms",
    "log.cleaner.max.compaction.lag.ms",
    "log.cleaner.min.cleanable.ratio",
    "log.cleaner.min.compaction.lag.ms",
    "log.cleaner.threads",
    "log.cleanup.policy",
    "log.message.timestamp.after.max.ms",
    "log.message.timestamp.before.max.ms",
    "log.message.timestamp.type",
    "log.retention.bytes",
    "log.retention.ms",
    "log.roll.ms",
    "log.segment.bytes",
    "max.connection.creation.rate",
    "max.connections",
    "max.connections.per.ip",
    "max.connections.per.ip.overrides",
    "message.max.bytes",
    "min.insync.replicas",
    "producer.id.expiration.ms",
    "transaction.partition.verification.enable",
];

/// The expiration times that are dynamic only in Verdict, because they free memory at a limit on state.
const EXPIRATIONS: [&str; 2] = ["offsets.retention.minutes", "transactional.id.expiration.ms"];
const STATE_LIMITS: [&str; 4] = [
    "verdict.memory.aborted.transactions.bytes",
    "verdict.memory.groups.bytes",
    "verdict.memory.producers.bytes",
    "verdict.memory.transactional.ids.bytes",
];

/// Dynamic properties that have no effect in Verdict, sorted by name. They are accepted and
/// reported by DescribeConfigs.
const DYNAMIC_WITHOUT_EFFECT: &[&str] = &[
    "background.threads",
    "compression.lz4.level",
    "errors.deadletterqueue.auto.create.topics.enable",
    "follower.fetch.last.tiered.offset.enable",
    "follower.replication.throttled.rate",
    "group.coordinator.cached.buffer.max.bytes",
    "leader.replication.throttled.rate",
    "log.cleaner.io.buffer.load.factor",
    "log.cleaner.io.buffer.size",
    "log.cleaner.io.max.bytes.per.second",
    "log.flush.interval.messages",
    "log.flush.interval.ms",
    "log.index.size.max.bytes",
    "log.local.retention.bytes",
    "log.local.retention.ms",
    "log.preallocate",
    "log.remote.copy.lag.bytes",
    "log.remote.copy.lag.ms",
    "log.roll.jitter.ms",
    "log.segment.delete.delay.ms",
    "metric.reporters",
    "num.io.threads",
    "num.network.threads",
    "num.recovery.threads.per.data.dir",
    "num.replica.fetchers",
    "remote.fetch.max.wait.ms",
    "remote.list.offsets.request.timeout.ms",
    "remote.log.index.file.cache.total.size.bytes",
    "remote.log.manager.copier.thread.pool.size",
    "remote.log.manager.copy.max.bytes.per.second",
    "remote.log.manager.expiration.thread.pool.size",
    "remote.log.manager.fetch.max.bytes.per.second",
    "remote.log.manager.follower.thread.pool.size",
    "remote.log.reader.threads",
    "replica.alter.log.dirs.io.max.bytes.per.second",
    "sasl.kerberos.kinit.cmd",
    "sasl.kerberos.min.time.before.relogin",
    "sasl.kerberos.principal.to.local.rules",
    "sasl.kerberos.service.name",
    "sasl.kerberos.ticket.renew.jitter",
    "sasl.kerberos.ticket.renew.window.factor",
    "sasl.login.refresh.buffer.seconds",
    "sasl.login.refresh.min.period.seconds",
    "sasl.login.refresh.window.factor",
    "sasl.login.refresh.window.jitter",
    "share.coordinator.cached.buffer.max.bytes",
    "unclean.leader.election.enable",
];

/// TLS properties that require a restart. The other TLS properties are dynamic per listener and
/// broker.
const STATIC_TLS_KEYS: &[&str] =
    &["ssl.allow.dn.changes", "ssl.allow.san.changes", "ssl.principal.mapping.rules"];

/// Dynamic per-listener properties other than TLS. Those in the next list are also prefixed with a
/// SASL mechanism.
const PER_LISTENER_KEYS: &[&str] =
    &["max.connection.creation.rate", "max.connections", "sasl.enabled.mechanisms"];
const PER_MECHANISM_KEYS: &[&str] = &["connections.max.reauth.ms", "sasl.jaas.config"];

/// Returns Kafka's dynamic properties that have no effect in Verdict. They are only stored and
/// reported.
pub fn dynamic_without_effect() -> impl Iterator<Item = &'static str> {
    DYNAMIC_WITHOUT_EFFECT.iter().copied()
}

/// Returns whether a property can be changed at runtime under exactly this name.
#[must_use]
pub fn is_dynamic(name: &str) -> bool {
    DYNAMIC.binary_search(&name).is_ok()
        || name == CORDONED_LOG_DIRS
        || EXPIRATIONS.contains(&name)
        || STATE_LIMITS.contains(&name)
        || DYNAMIC_WITHOUT_EFFECT.binary_search(&name).is_ok()
        || strip_listener_prefix(name).is_some_and(|unprefixed| {
            is_dynamic_per_listener(unprefixed)
                || PER_MECHANISM_KEYS.iter().any(|known| has_key_suffix(unprefixed, known))
        })
}

/// Returns whether DescribeConfigs reports a property as writable because it can be changed with a
/// listener prefix. Kafka does not count `connections.max.reauth.ms`.
pub(crate) fn is_dynamic_per_listener(name: &str) -> bool {
    is_dynamic_tls_key(name) || PER_LISTENER_KEYS.contains(&name) || name == "sasl.jaas.config"
}

/// Strips the `listener.name.NAME.` prefix. Returns `None` if the name does not have one.
#[must_use]
pub(crate) fn strip_listener_prefix(name: &str) -> Option<&str> {
    Some(name.strip_prefix("listener.name.")?.split_once('.')?.1)
}

fn is_dynamic_tls_key(name: &str) -> bool {
    name.starts_with("ssl.")
        && !STATIC_TLS_KEYS.contains(&name)
        && DESCRIBE_ONLY_CONFIGS.iter().any(|other| other.name == name)
}

/// Looks up a property in [`DESCRIBE_ONLY_CONFIGS`], ignoring any listener and SASL mechanism prefix.
pub(crate) fn find_describe_only(name: &str) -> Option<&'static DescribeOnlyConfig> {
    let general = strip_listener_prefix(name).unwrap_or(name);
    DESCRIBE_ONLY_CONFIGS.iter().find(|other| has_key_suffix(general, other.name))
}

fn has_key_suffix(name: &str, last: &str) -> bool {
    name.strip_suffix(last).is_some_and(|before| before.is_empty() || before.ends_with('.'))
}

/// Validates the value of a property in [`DESCRIBE_ONLY_CONFIGS`] or of a property with a listener prefix.
pub(crate) fn check_value(name: &str, value: &str) -> Result<(), String> {
    // Kafka accepts 0 only in its static configuration.
    if name == "log.cleaner.threads" && value.trim().parse() == Ok(0) {
        return Err(alloc::format!(
            "Invalid value {value} for configuration {name}: Value must be at least 1"
        ));
    }
    if STATE_LIMITS.contains(&name) && value.trim().parse::<core::num::NonZeroU64>().is_err() {
        return Err(alloc::format!(
            "Invalid value {value} for configuration {name}: Not a positive number"
        ));
    }
    let general = strip_listener_prefix(name).unwrap_or(name);
    // In a file, an empty number means "not set". Here it would silently replace a retention, for example.
    let is_number = |it: &super::PropertyDef| {
        it.name == general && matches!(it.kind, "short" | "int" | "long" | "double")
    };
    if value.trim().is_empty() && super::PROPERTIES.iter().any(is_number) {
        return Err(alloc::format!("Invalid value {value} for configuration {name}: Not a number"));
    }
    let other = find_describe_only(name);
    if other.is_none() && general != name {
        // A property that exists both per listener and broker-wide.
        return BrokerConfig::default().set(general, value).map_err(|error| error.to_string());
    }
    // The server would reject it later, and would block the listener after a restart.
    if other.is_some_and(|it| it.kind == ConfigDefType::Password)
        && has_unresolvable_placeholder(value)
    {
        return Err(alloc::format!(
            "Invalid value for configuration {name}: It has a placeholder that names no config provider"
        ));
    }
    let is_unknown = general == CLIENT_AUTH
        && !["required", "requested", "none"].iter().any(|known| known.eq_ignore_ascii_case(value));
    let unknown = is_unknown.then_some("String must be one of: required, requested, none");
    match unknown.or_else(|| other.and_then(|other| other.kind.type_error(value))) {
        Some(reason) => {
            Err(alloc::format!("Invalid value {value} for configuration {name}: {reason}"))
        }
        None => Ok(()),
    }
}

/// Checks that the properties can be changed dynamically for one broker, or as a cluster-wide
/// default. Errors use Kafka's messages.
pub(crate) fn check_names(
    values: &BTreeMap<Arc<str>, Arc<str>>,
    is_cluster_default: bool,
) -> Result<(), String> {
    let reject = |reason: &str, is_match: &dyn Fn(&str) -> bool| {
        let names: Vec<&str> =
            values.keys().map(|name| &**name).filter(|one| is_match(one)).collect();
        if names.is_empty() {
            return Ok(());
        }
        Err(alloc::format!("{reason}: [{}]", names.join(", ")))
    };
    reject("Cannot update these configs dynamically", &|name| {
        !is_dynamic(name) && !is_dynamic_tls_key(name)
    })?;
    reject(
        "These security configs can be dynamically updated only per-listener using the listener prefix",
        &is_dynamic_tls_key,
    )?;
    reject(
        "Cannot update these configs at default cluster level, broker id must be specified",
        &|name| {
            is_cluster_default
                && (name == CORDONED_LOG_DIRS
                    || strip_listener_prefix(name)
                        .is_some_and(|unprefixed| !is_connection_limit(unprefixed)))
        },
    )
}

fn is_connection_limit(unprefixed: &str) -> bool {
    unprefixed.starts_with("max.connection")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{BrokerConfig, has_no_effect};

    #[test]
    fn dynamic_lists_are_sorted_and_match_the_static_tables() {
        for names in [DYNAMIC, DYNAMIC_WITHOUT_EFFECT] {
            assert!(names.is_sorted(), "{names:?}");
        }
        for name in DYNAMIC {
            assert!(BrokerConfig::default().get(name).is_some(), "{name}");
        }
        for name in DYNAMIC_WITHOUT_EFFECT {
            assert!(has_no_effect(name), "{name}");
        }
    }

    #[test]
    fn listener_value_is_validated_like_the_unprefixed_property() {
        for (name, value, is_match) in [
            ("listener.name.inside.max.connections", "5", true),
            ("listener.name.inside.max.connections", "x", false),
            ("listener.name.inside.ssl.client.auth", "REQUIRED", true),
            ("listener.name.inside.ssl.client.auth", "require", false),
            ("listener.name.inside.plain.connections.max.reauth.ms", "soon", false),
            ("num.io.threads", "2", true),
            ("num.io.threads", "two", false),
        ] {
            assert_eq!(check_value(name, value).is_ok(), is_match, "{name}={value}");
        }
    }

    #[test]
    fn empty_value_is_not_a_number() {
        for name in ["log.retention.ms", "log.roll.ms", "max.connections"] {
            assert!(check_value(name, " ").is_err(), "{name}");
        }
        assert_eq!(check_value("log.cleanup.policy", ""), Ok(()));
    }

    #[test]
    fn non_dynamic_properties_are_rejected_by_name() {
        let rejected = |names: &[&str], is_cluster_default| {
            let values = names.iter().map(|name| (Arc::from(*name), Arc::from("1"))).collect();
            check_names(&values, is_cluster_default).err().unwrap_or_default()
        };
        let keystore = "listener.name.inside.ssl.keystore.location";
        let jaas = "listener.name.inside.plain.sasl.jaas.config";
        for names in [["max.connections", "log.cleaner.threads"], [keystore, jaas]] {
            assert_eq!(rejected(&names, false), "");
        }
        let fixed = ["advertised.listeners", "listeners", "log.cleaner.threads"];
        let expected = "Cannot update these configs dynamically: [advertised.listeners, listeners]";
        assert_eq!(rejected(&fixed, false), expected);
        assert!(rejected(&["ssl.keystore.location"], false).contains("listener prefix: [ssl.k"));
        assert!(
            rejected(&[keystore], true).contains("broker id must be specified: [listener.name")
        );
        assert_eq!(rejected(&["listener.name.inside.max.connections"], true), "");
        assert_ne!(rejected(&["listener.name.inside.xsasl.jaas.config"], false), "");
    }

    #[test]
    fn secret_with_a_placeholder_is_rejected_unless_a_provider_can_resolve_it() {
        let name = "listener.name.inside.plain.sasl.jaas.config";
        for secret in ["${NEW}", "${NEW:-x}", "$(NEW)", "$NEW_PASSWORD"] {
            let module = alloc::format!("a.B required user_a=\"{secret}\";");
            assert!(!check_value(name, &module).unwrap_err().contains("NEW"));
        }
        assert_eq!(check_value(name, "a.B required user_a=\"${env:NEW}\";"), Ok(()));
    }
}
