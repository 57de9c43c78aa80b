//! Types and defaults of the Apache Kafka 4.4.0 properties that the core does not use.
//! DescribeConfigs still reports them, with the configured value if there is one, because tools
//! read them.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};

use super::BrokerConfig;

/// Kafka's `ConfigDef.Type`. The discriminants are the ids that DescribeConfigs returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigDefType {
    /// `true` or `false`.
    Boolean = 1,
    /// A string.
    Text = 2,
    /// A 32-bit integer.
    Int = 3,
    /// A 16-bit integer.
    Short = 4,
    /// A 64-bit integer.
    Long = 5,
    /// A floating-point number.
    Double = 6,
    /// A comma-separated list.
    List = 7,
    /// The name of a Java class.
    Class = 8,
    /// A sensitive value, which is never returned.
    Password = 9,
}

impl ConfigDefType {
    /// Returns Kafka's error message if `value` is not of this type.
    pub(crate) fn type_error(self, value: &str) -> Option<&'static str> {
        let value = value.trim();
        let (is_valid, message) = match self {
            Self::Boolean => {
                let is_valid = ["true", "false"].iter().any(|one| one.eq_ignore_ascii_case(value));
                (is_valid, "Expected value to be either true or false")
            }
            Self::Int => (value.parse::<i32>().is_ok(), "Not a number of type INT"),
            Self::Short => (value.parse::<i16>().is_ok(), "Not a number of type SHORT"),
            Self::Long => (value.parse::<i64>().is_ok(), "Not a number of type LONG"),
            Self::Double => (value.parse::<f64>().is_ok(), "Not a number of type DOUBLE"),
            Self::Text | Self::List | Self::Class | Self::Password => (true, ""),
        };
        (!is_valid).then_some(message)
    }
}

/// A property that the core does not use, but DescribeConfigs reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DescribeOnlyConfig {
    /// The property name.
    pub name: &'static str,
    /// The value type.
    pub kind: ConfigDefType,
    /// The default value, or "" if there is none.
    pub default: &'static str,
    /// Whether the property has a default. Distinguishes an empty default from none.
    pub has_default: bool,
}

use ConfigDefType::{Boolean, Class, Double, Int, List, Long, Password, Short, Text};

const fn row(name: &'static str, kind: ConfigDefType, default: &'static str) -> DescribeOnlyConfig {
    DescribeOnlyConfig { name, kind, default, has_default: true }
}

const fn unset(name: &'static str, kind: ConfigDefType) -> DescribeOnlyConfig {
    DescribeOnlyConfig { name, kind, default: "", has_default: false }
}

/// Configured values of the properties that the core does not use, by name.
pub type DescribeOnlyValues = BTreeMap<String, String>;

impl BrokerConfig {
    /// Returns the actual values of some [`DESCRIBE_ONLY_CONFIGS`] properties. They take precedence over the
    /// configured values.
    #[must_use]
    pub(crate) fn actual_describe_only_values(&self) -> [(&'static str, String); 5] {
        let or = |given: &String, one: String| if given.is_empty() { one } else { given.clone() };
        let address = format!("PLAINTEXT://{}:{}", self.advertised_host, self.advertised_port);
        let listeners = match self.listen_address.as_str() {
            "" => address.clone(),
            own => format!("PLAINTEXT://{own}"),
        };
        [
            ("advertised.listeners", or(&self.advertised_listeners, address)),
            ("broker.id", self.node_id.to_string()),
            ("listeners", or(&self.listeners, listeners)),
            ("log.dirs", self.log_dir.clone()),
            ("process.roles", String::from("broker,controller")),
        ]
    }
}

/// All describe-only properties, sorted by name.
#[rustfmt::skip] // keep one row per line
pub const DESCRIBE_ONLY_CONFIGS: &[DescribeOnlyConfig] = &[
    unset("advertised.listeners", List),
    unset("alter.config.policy.class.name", Class),
    row("alter.log.dirs.replication.quota.window.num", Int, "11"),
    row("alter.log.dirs.replication.quota.window.size.seconds", Int, "1"),
    row("auto.leader.rebalance.enable", Boolean, "true"),
    row("background.threads", Int, "10"),
    row("broker.heartbeat.interval.ms", Int, "2000"),
    row("broker.id", Int, "-1"),
    row("broker.session.timeout.ms", Int, "9000"),
    unset("client.quota.callback.class", Class),
    row("compression.lz4.level", Int, "9"),
    row("config.providers", List, ""),
    row("connection.failed.authentication.delay.ms", Int, "100"),
    row("connections.max.reauth.ms", Long, "0"),
    row("controlled.shutdown.enable", Boolean, "true"),
    unset("controller.listener.names", List),
    row("controller.quorum.append.linger.ms", Int, "25"),
    row("controller.quorum.auto.join.enable", Boolean, "false"),
    row("controller.quorum.bootstrap.servers", List, ""),
    row("controller.quorum.election.backoff.max.ms", Int, "1000"),
    row("controller.quorum.election.timeout.ms", Int, "1000"),
    row("controller.quorum.fetch.max.bytes", Int, "1048576"),
    row("controller.quorum.fetch.snapshot.max.bytes", Int, "1048576"),
    row("controller.quorum.fetch.timeout.ms", Int, "2000"),
    row("controller.quorum.request.timeout.ms", Int, "2000"),
    row("controller.quorum.retry.backoff.ms", Int, "20"),
    row("controller.quorum.voters", List, ""),
    row("controller.socket.timeout.ms", Int, "30000"),
    row("cordoned.log.dirs", List, ""),
    unset("create.topic.policy.class.name", Class),
    row("delete.records.purgatory.purge.interval.requests", Int, "1"),
    unset("early.start.listeners", List),
    row("errors.deadletterqueue.auto.create.topics.enable", Boolean, "false"),
    row("fetch.purgatory.purge.interval.requests", Int, "1000"),
    row("follower.fetch.last.tiered.offset.enable", Boolean, "false"),
    unset("follower.replication.throttled.rate", Long),
    row("group.coordinator.append.linger.ms", Int, "-1"),
    row("group.coordinator.background.threads", Int, "2"),
    row("group.coordinator.cached.buffer.max.bytes", Int, "1048588"),
    row("group.coordinator.rebalance.protocols", List, "classic,consumer,streams"),
    row("group.coordinator.threads", Int, "4"),
    row("group.share.assignors", List, "simple"),
    row("group.streams.assignors", List, "sticky"),
    unset("group.streams.topology.description.plugin.class", Class),
    row("initial.broker.registration.timeout.ms", Int, "60000"),
    unset("inter.broker.listener.name", Text),
    row("kafka.metrics.polling.interval.secs", Int, "10"),
    row("kafka.metrics.reporters", List, ""),
    row("leader.imbalance.check.interval.seconds", Long, "300"),
    unset("leader.replication.throttled.rate", Long),
    row("listener.security.protocol.map", Text, "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT"),
    row("listeners", List, "PLAINTEXT://:9092"),
    row("log.cleaner.io.buffer.load.factor", Double, "0.9"),
    row("log.cleaner.io.buffer.size", Int, "524288"),
    row("log.cleaner.io.max.bytes.per.second", Double, "1.7976931348623157E308"),
    row("log.dir", List, "/tmp/kafka-logs"),
    row("log.dir.failure.timeout.ms", Long, "30000"),
    unset("log.dirs", List),
    row("log.flush.interval.messages", Long, "9223372036854775807"),
    unset("log.flush.interval.ms", Long),
    row("log.flush.offset.checkpoint.interval.ms", Int, "60000"),
    row("log.flush.scheduler.interval.ms", Long, "9223372036854775807"),
    row("log.flush.start.offset.checkpoint.interval.ms", Int, "60000"),
    row("log.local.retention.bytes", Long, "-2"),
    row("log.local.retention.ms", Long, "-2"),
    row("log.preallocate", Boolean, "false"),
    row("log.remote.copy.lag.bytes", Long, "-1"),
    row("log.remote.copy.lag.ms", Long, "0"),
    row("log.roll.jitter.hours", Int, "0"),
    unset("log.roll.jitter.ms", Long),
    unset("metadata.log.dir", Text),
    row("metadata.log.max.snapshot.interval.ms", Long, "3600000"),
    row("metadata.log.segment.ms", Long, "604800000"),
    row("metadata.max.idle.interval.ms", Int, "500"),
    row("metadata.max.retention.bytes", Long, "104857600"),
    row("metadata.max.retention.ms", Long, "604800000"),
    row("metric.reporters", List, "org.apache.kafka.common.metrics.JmxReporter"),
    row("metrics.num.samples", Int, "2"),
    row("metrics.recording.level", Text, "INFO"),
    row("metrics.sample.window.ms", Long, "30000"),
    row("num.io.threads", Int, "8"),
    row("num.network.threads", Int, "3"),
    row("num.recovery.threads.per.data.dir", Int, "2"),
    unset("num.replica.alter.log.dirs.threads", Int),
    row("num.replica.fetchers", Int, "1"),
    row("offsets.topic.compression.codec", Int, "0"),
    row("principal.builder.class", Class, "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"),
    unset("process.roles", List),
    row("producer.purgatory.purge.interval.requests", Int, "1000"),
    row("remote.fetch.max.wait.ms", Int, "500"),
    row("remote.list.offsets.request.timeout.ms", Long, "30000"),
    row("remote.log.index.file.cache.total.size.bytes", Long, "1073741824"),
    row("remote.log.manager.copier.thread.pool.size", Int, "10"),
    row("remote.log.manager.copy.max.bytes.per.second", Long, "9223372036854775807"),
    row("remote.log.manager.copy.quota.window.num", Int, "11"),
    row("remote.log.manager.copy.quota.window.size.seconds", Int, "1"),
    row("remote.log.manager.expiration.thread.pool.size", Int, "10"),
    row("remote.log.manager.fetch.max.bytes.per.second", Long, "9223372036854775807"),
    row("remote.log.manager.fetch.quota.window.num", Int, "11"),
    row("remote.log.manager.fetch.quota.window.size.seconds", Int, "1"),
    row("remote.log.manager.follower.thread.pool.size", Int, "2"),
    row("remote.log.manager.task.interval.ms", Long, "30000"),
    row("remote.log.manager.thread.pool.size", Int, "2"),
    row("remote.log.metadata.custom.metadata.max.bytes", Int, "128"),
    row("remote.log.metadata.manager.class.name", Text, "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager"),
    unset("remote.log.metadata.manager.class.path", Text),
    row("remote.log.metadata.manager.impl.prefix", Text, "rlmm.config."),
    unset("remote.log.metadata.manager.listener.name", Text),
    row("remote.log.reader.max.pending.tasks", Int, "100"),
    row("remote.log.reader.threads", Int, "10"),
    unset("remote.log.storage.manager.class.name", Text),
    unset("remote.log.storage.manager.class.path", Text),
    row("remote.log.storage.manager.impl.prefix", Text, "rsm.config."),
    row("remote.log.storage.system.enable", Boolean, "false"),
    unset("replica.alter.log.dirs.io.max.bytes.per.second", Long),
    row("replica.fetch.backoff.ms", Int, "1000"),
    row("replica.high.watermark.checkpoint.interval.ms", Long, "5000"),
    row("replica.socket.receive.buffer.bytes", Int, "65536"),
    row("replica.socket.timeout.ms", Int, "30000"),
    row("replication.quota.window.num", Int, "11"),
    row("replication.quota.window.size.seconds", Int, "1"),
    unset("sasl.client.callback.handler.class", Class),
    row("sasl.enabled.mechanisms", List, "GSSAPI"),
    unset("sasl.jaas.config", Password),
    row("sasl.kerberos.kinit.cmd", Text, "/usr/bin/kinit"),
    row("sasl.kerberos.min.time.before.relogin", Long, "60000"),
    row("sasl.kerberos.principal.to.local.rules", List, "DEFAULT"),
    unset("sasl.kerberos.service.name", Text),
    row("sasl.kerberos.ticket.renew.jitter", Double, "0.05"),
    row("sasl.kerberos.ticket.renew.window.factor", Double, "0.8"),
    unset("sasl.login.callback.handler.class", Class),
    unset("sasl.login.class", Class),
    unset("sasl.login.connect.timeout.ms", Int),
    unset("sasl.login.read.timeout.ms", Int),
    row("sasl.login.refresh.buffer.seconds", Short, "300"),
    row("sasl.login.refresh.min.period.seconds", Short, "60"),
    row("sasl.login.refresh.window.factor", Double, "0.8"),
    row("sasl.login.refresh.window.jitter", Double, "0.05"),
    row("sasl.login.retry.backoff.max.ms", Long, "10000"),
    row("sasl.login.retry.backoff.ms", Long, "100"),
    row("sasl.mechanism.controller.protocol", Text, "GSSAPI"),
    row("sasl.mechanism.inter.broker.protocol", Text, "GSSAPI"),
    row("sasl.oauthbearer.allow.unverified.audience", Boolean, "false"),
    row("sasl.oauthbearer.allow.unverified.issuer", Boolean, "false"),
    row("sasl.oauthbearer.assertion.algorithm", Text, "RS256"),
    unset("sasl.oauthbearer.assertion.claim.aud", Text),
    row("sasl.oauthbearer.assertion.claim.exp.seconds", Int, "300"),
    unset("sasl.oauthbearer.assertion.claim.iss", Text),
    row("sasl.oauthbearer.assertion.claim.jti.include", Boolean, "false"),
    row("sasl.oauthbearer.assertion.claim.nbf.seconds", Int, "60"),
    unset("sasl.oauthbearer.assertion.claim.sub", Text),
    unset("sasl.oauthbearer.assertion.file", Text),
    unset("sasl.oauthbearer.assertion.private.key.file", Text),
    unset("sasl.oauthbearer.assertion.private.key.passphrase", Password),
    unset("sasl.oauthbearer.assertion.template.file", Text),
    unset("sasl.oauthbearer.client.credentials.client.id", Text),
    unset("sasl.oauthbearer.client.credentials.client.secret", Password),
    row("sasl.oauthbearer.clock.skew.seconds", Int, "30"),
    row("sasl.oauthbearer.expected.audience", List, ""),
    unset("sasl.oauthbearer.expected.issuer", Text),
    row("sasl.oauthbearer.jwks.endpoint.refresh.ms", Long, "3600000"),
    row("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", Long, "10000"),
    row("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", Long, "100"),
    unset("sasl.oauthbearer.jwks.endpoint.url", Text),
    row("sasl.oauthbearer.jwt.retriever.class", Class, "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever"),
    row("sasl.oauthbearer.jwt.validator.class", Class, "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator"),
    unset("sasl.oauthbearer.scope", Text),
    row("sasl.oauthbearer.scope.claim.name", Text, "scope"),
    row("sasl.oauthbearer.sub.claim.name", Text, "sub"),
    unset("sasl.oauthbearer.token.endpoint.url", Text),
    unset("sasl.server.callback.handler.class", Class),
    row("sasl.server.max.receive.size", Int, "524288"),
    row("security.inter.broker.protocol", Text, "PLAINTEXT"),
    unset("security.providers", Text),
    row("share.coordinator.append.linger.ms", Int, "-1"),
    row("share.coordinator.cached.buffer.max.bytes", Int, "1048588"),
    row("share.coordinator.load.buffer.size", Int, "5242880"),
    row("share.coordinator.state.topic.compression.codec", Int, "0"),
    row("share.coordinator.state.topic.min.isr", Short, "1"),
    row("share.coordinator.state.topic.replication.factor", Short, "1"),
    row("share.coordinator.threads", Int, "1"),
    row("share.fetch.purgatory.purge.interval.requests", Int, "1000"),
    row("socket.connection.setup.timeout.max.ms", Long, "30000"),
    row("socket.connection.setup.timeout.ms", Long, "10000"),
    row("socket.listen.backlog.size", Int, "50"),
    row("socket.receive.buffer.bytes", Int, "102400"),
    row("socket.send.buffer.bytes", Int, "102400"),
    row("ssl.allow.dn.changes", Boolean, "false"),
    row("ssl.allow.san.changes", Boolean, "false"),
    row("ssl.cipher.suites", List, ""),
    row("ssl.client.auth", Text, "none"),
    row("ssl.enabled.protocols", List, "TLSv1.2,TLSv1.3"),
    row("ssl.endpoint.identification.algorithm", Text, "https"),
    unset("ssl.engine.factory.class", Class),
    unset("ssl.key.password", Password),
    row("ssl.keymanager.algorithm", Text, "SunX509"),
    unset("ssl.keystore.certificate.chain", Password),
    unset("ssl.keystore.key", Password),
    unset("ssl.keystore.location", Text),
    unset("ssl.keystore.password", Password),
    row("ssl.keystore.type", Text, "JKS"),
    row("ssl.principal.mapping.rules", Text, "DEFAULT"),
    row("ssl.protocol", Text, "TLSv1.3"),
    unset("ssl.provider", Text),
    unset("ssl.secure.random.implementation", Text),
    row("ssl.trustmanager.algorithm", Text, "PKIX"),
    unset("ssl.truststore.certificates", Password),
    unset("ssl.truststore.location", Text),
    unset("ssl.truststore.password", Password),
    row("ssl.truststore.type", Text, "JKS"),
    row("telemetry.max.bytes", Int, "1048576"),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{PROPERTIES, is_ignored};

    #[test]
    fn describe_only_configs_are_ignored_and_listed_only_once() {
        assert!(DESCRIBE_ONLY_CONFIGS.is_sorted_by_key(|other| other.name));
        for other in DESCRIBE_ONLY_CONFIGS {
            assert!(is_ignored(other.name), "{}", other.name);
            assert!(
                PROPERTIES.iter().all(|property| property.name != other.name),
                "{}",
                other.name
            );
        }
    }

    #[test]
    fn defaults_match_their_types_and_invalid_values_do_not() {
        for other in DESCRIBE_ONLY_CONFIGS.iter().filter(|other| other.has_default) {
            assert_eq!(other.kind.type_error(other.default), None, "{}", other.name);
        }
        for kind in [Boolean, Int, Short, Long, Double] {
            assert!(kind.type_error("x").is_some(), "{kind:?}");
        }
    }

    #[test]
    fn configured_values_are_stored_and_actual_values_are_reported() {
        let mut config = BrokerConfig { node_id: 7, ..BrokerConfig::default() };
        config.set("num.io.threads", "3").unwrap();
        config.set("broker.id", "5").unwrap();
        config.listen_address = String::from("0.0.0.0:9092");
        assert_eq!(config.given_others.get("num.io.threads").map(String::as_str), Some("3"));
        let actual = config.actual_describe_only_values();
        assert!(
            actual
                .iter()
                .all(|(name, _)| DESCRIBE_ONLY_CONFIGS.iter().any(|other| other.name == *name))
        );
        let actual = actual.map(|(_, value)| value);
        let expected = ["PLAINTEXT://localhost:9092", "7", "PLAINTEXT://0.0.0.0:9092"];
        assert_eq!(actual[..3], expected);
        config.listeners = String::from("IN://0.0.0.0:1,OUT://0.0.0.0:2");
        assert_eq!(config.actual_describe_only_values()[2].1, config.listeners);
    }
}
