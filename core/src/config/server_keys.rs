//! Properties that the core ignores and the server uses: listeners, storage location, node identity
//! and security.

/// The server's properties with their descriptions, sorted by name.
#[rustfmt::skip] // keep one row per line
pub const SERVER_KEYS: &[(&str, &str)] = &[
    ("advertised.listeners", "The address advertised to clients for each listener."),
    ("alter.config.policy.class.name", "Rejected unless it is empty, because Verdict cannot run the plugin."),
    ("broker.id", "The node id, if `node.id` is not set."),
    ("client.quota.callback.class", "Rejected unless it is empty, because Verdict cannot run the plugin."),
    ("config.providers", "The names of the config providers that resolve `${name:…}` references in values."),
    ("connection.failed.authentication.delay.ms", "Delay before responding to a failed authentication, in ms. Default: 100."),
    ("connections.max.reauth.ms", "Time after which a client must re-authenticate on its connection, in ms. 0 disables re-authentication."),
    ("controller.listener.names", "The names of the controller listeners. Verdict does not serve clients on them."),
    ("cordoned.log.dirs", "With `*` or the data directory, a clustered broker is [drained](cluster.md#draining-a-broker). It can be changed at runtime for one broker."),
    ("create.topic.policy.class.name", "Rejected unless it is empty, because Verdict cannot run the plugin."),
    ("inter.broker.listener.name", "The listener used for communication between the brokers of a cluster."),
    ("listener.security.protocol.map", "The security protocol of each listener: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL."),
    ("listeners", "Comma-separated list of addresses to listen on, each as `NAME://HOST:PORT`."),
    ("log.dir", "The data directory, if `log.dirs` is not set."),
    ("log.dirs", "The data directory. Only one is supported. `--data` overrides it."),
    ("principal.builder.class", "Rejected unless it names Apache Kafka's built-in class."),
    ("process.roles", "Rejected if `controller` is the only role. Otherwise it has no effect."),
    ("sasl.enabled.mechanisms", "The enabled SASL mechanisms: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER."),
    ("sasl.jaas.config", "The JAAS configuration (users and options) for one listener and mechanism."),
    ("sasl.mechanism.inter.broker.protocol", "The SASL mechanism for inter-broker connections: PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512."),
    ("sasl.oauthbearer.allow.unverified.audience", "Whether to accept tokens for any audience if no expected audience is configured."),
    ("sasl.oauthbearer.allow.unverified.issuer", "Whether to accept tokens from any issuer if no expected issuer is configured."),
    ("sasl.oauthbearer.clock.skew.seconds", "Allowed clock skew between the token issuer and the broker, in seconds. Default: 30."),
    ("sasl.oauthbearer.expected.audience", "The accepted audiences. A token must contain at least one of them."),
    ("sasl.oauthbearer.expected.issuer", "The required issuer of a token."),
    ("sasl.oauthbearer.jwks.endpoint.refresh.ms", "Interval between JWKS refreshes, in ms. Default: one hour."),
    ("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", "Maximum backoff between attempts to fetch the JWKS, in ms."),
    ("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", "Initial backoff after a failed attempt to fetch the JWKS, in ms. It doubles after each failure."),
    ("sasl.oauthbearer.jwks.endpoint.url", "The `https:` or `file:` URL of the JWKS used to verify token signatures."),
    ("sasl.oauthbearer.jwt.validator.class", "Rejected unless it names one of Apache Kafka's built-in classes."),
    ("sasl.oauthbearer.scope.claim.name", "The name of the scope claim. Default: `scope`."),
    ("sasl.oauthbearer.sub.claim.name", "The name of the claim that contains the user name. Default: `sub`."),
    ("sasl.server.callback.handler.class", "The handler that validates tokens and passwords. Only Apache Kafka's built-in classes are supported."),
    ("sasl.server.max.receive.size", "Maximum request size before authentication completes, in bytes. Default: 524288."),
    ("security.inter.broker.protocol", "The security protocol between brokers, such as `SSL`. Brokers use the listener \
        with this name, unless `inter.broker.listener.name` is set."),
    ("security.providers", "Rejected unless it is empty, because Verdict cannot run the plugin."),
    ("ssl.cipher.suites", "The enabled cipher suites, by their Java names. Default: all secure suites."),
    ("ssl.client.auth", "Whether clients must present a certificate: `required`, `requested` or `none`."),
    ("ssl.enabled.protocols", "The enabled TLS versions: `TLSv1.2`, `TLSv1.3` or both (the default)."),
    ("ssl.endpoint.identification.algorithm", "Brokers verify each other's host names against their certificates, unless this is set to an empty string."),
    ("ssl.engine.factory.class", "Rejected unless it names Apache Kafka's built-in class."),
    ("ssl.key.password", "The password of the private key."),
    ("ssl.keystore.certificate.chain", "The broker's certificate chain, in PEM format."),
    ("ssl.keystore.key", "The private key, in PEM format."),
    ("ssl.keystore.location", "The path of the keystore file, which contains the private key and its certificate chain."),
    ("ssl.keystore.password", "The password of the keystore file."),
    ("ssl.keystore.type", "The keystore format: `PEM`, `PKCS12` or `JKS` (the default)."),
    ("ssl.principal.mapping.rules", "Rules that map the subject of a client certificate to a user name."),
    ("ssl.trustmanager.algorithm", "Rejected unless it names a standard algorithm, such as `PKIX` or `SunX509`."),
    ("ssl.truststore.certificates", "The trusted CA certificates for verifying client certificates, in PEM format."),
    ("ssl.truststore.location", "The path of the truststore file, which contains the trusted CA certificates."),
    ("ssl.truststore.password", "The password of the truststore file."),
    ("ssl.truststore.type", "The truststore format: `PEM`, `PKCS12` or `JKS` (the default)."),
    ("verdict.bucket", "The bucket shared by the brokers of a cluster: `s3://NAME`, `gs://NAME`, `az://NAME`, [`postgres://USER@HOST/DATABASE?durability=VALUE`](postgresql.md) or a directory."),
    ("verdict.bucket.journal", "A second, low-latency [bucket for the journals](object-stores.md#journal-bucket). It can be set only when a cluster is created."),
    ("verdict.cluster.id", "The cluster id of a new data directory or bucket. Default: a random id. An existing cluster keeps its id."),
    ("verdict.console.hosts", "Further host names under which the console authenticates users and shows records, separated by commas. IP addresses, `localhost` and the advertised host names are always accepted."),
    ("verdict.console.public", "Whether a broker with an authorizer shows all topics, groups and transactions in the [console](monitoring.md#access) without authentication. Default: `false`."),
    ("verdict.console.records", "Whether the [console](monitoring.md#browsing-records) shows the contents of records. Default: `false`."),
    ("verdict.create.topics", "The [topics to create at startup](containers.md#creating-topics-at-startup), such as `orders:6,users:3:1:compact`."),
    ("verdict.deletion.protection", "Whether topics are [protected](incidents.md#protecting-a-topic) unless their own config of this name is `false`. Default: `false`."),
    ("verdict.memory.aborted.transactions.bytes", "The memory for aborted transactions from which partitions that have many [reject new transactions](operations.md#limits-on-state), in bytes. Default: 1/8 of the memory limit."),
    ("verdict.memory.bytes", "The [memory limit](operations.md#memory) from which the broker derives the sizes of its buffers, in bytes. Default: the limit of the cgroup or the process."),
    ("verdict.memory.groups.bytes", "The memory for groups, their offsets and their members from which the broker [rejects new ones](operations.md#limits-on-state), in bytes. Default: 1/8 of the memory limit."),
    ("verdict.memory.producers.bytes", "The memory for the state of producers in all partitions from which the broker [rejects new ones](operations.md#limits-on-state), in bytes. Default: 3/16 of the memory limit."),
    ("verdict.memory.transactional.ids.bytes", "The memory for transactional ids from which the broker [expires idle ones early](operations.md#limits-on-state), in bytes. Default: 1/8 of the memory limit."),
    ("verdict.retention.pause.ms", "The time after the start in which retention [only reports](migration.md#the-first-start) what it would delete, and no offsets expire. Default: 0, or the rest of the first day after a migration."),
    ("verdict.scram.users", "SCRAM users in the syntax of PLAIN's JAAS configuration: `MODULE required user_NAME=\"PASSWORD\";`. A credential in the metadata takes precedence."),
];

/// The prefix of config provider properties.
const PROVIDERS_PREFIX: &str = "config.providers.";

/// The prefix of per-listener properties.
const LISTENER_PREFIX: &str = "listener.name.";
/// Properties that belong to the core when set broker-wide, and to the server when set per
/// listener.
const PER_LISTENER_LIMITS: [&str; 2] = ["max.connection.creation.rate", "max.connections"];

/// Returns whether the server uses a property. That is the case for those in [`SERVER_KEYS`],
/// also with a listener prefix (`listener.name.NAME.…`) or a listener and mechanism prefix
/// (`listener.name.NAME.MECHANISM.…`).
#[must_use]
pub fn is_server_key(name: &str) -> bool {
    let is_listed = |name: &str| SERVER_KEYS.binary_search_by_key(&name, |(name, _)| name).is_ok();
    let is_listed_after_dot =
        |name: &str| name.split_once('.').is_some_and(|(_, rest)| is_listed(rest));
    is_listed(name)
        || name.starts_with(PROVIDERS_PREFIX)
        || name.strip_prefix(LISTENER_PREFIX).is_some_and(|unprefixed| {
            is_listed_after_dot(unprefixed)
                || unprefixed
                    .split_once('.')
                    .is_some_and(|(_, rest)| PER_LISTENER_LIMITS.contains(&rest))
                || unprefixed.split_once('.').is_some_and(|(_, rest)| is_listed_after_dot(rest))
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_keys_are_recognized_with_listener_and_mechanism_prefixes() {
        for (name, expected) in [
            ("ssl.client.auth", true),
            ("listener.name.inside.ssl.client.auth", true),
            ("listener.name.inside.plain.sasl.jaas.config", true),
            ("listener.name.inside.max.connections", true),
            ("listener.name.inside.num.network.threads", false),
            ("listener.name.inside", false),
            ("num.network.threads", false),
        ] {
            assert_eq!(is_server_key(name), expected, "{name}");
        }
    }
}
