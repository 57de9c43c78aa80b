//! Properties that appear in real broker configuration files although Apache Kafka 4.4.0 does not
//! read them. Kafka ignores them, and so does Verdict. Listing them distinguishes them from typos.

/// The names, sorted. They come from older Kafka versions, Kafka's bundled authorizers, container
/// images and clients. None has any effect in a broker's file.
const FOREIGN: &[&str] = &[
    "acks",
    "advertised.host.name",
    "advertised.port",
    "allow.auto.create.topics",
    "auto.commit.interval.ms",
    "auto.include.jmx.reporter",
    "auto.offset.reset",
    "batch.size",
    "bootstrap.servers",
    "broker.id.command",
    "broker.id.generation.enable",
    "buffer.memory",
    "check.crcs",
    "client.dns.lookup",
    "client.id",
    "client.rack",
    "control.plane.listener.name",
    "controlled.shutdown.max.retries",
    "controlled.shutdown.retry.backoff.ms",
    "create.topics",
    "default.api.timeout.ms",
    "delegation.token.master.key",
    "delivery.timeout.ms",
    "eligible.leader.replicas.enable",
    "enable.auto.commit",
    "enable.idempotence",
    "exclude.internal.topics",
    "fetch.max.wait.ms",
    "fetch.min.bytes",
    "group.coordinator.new.enable",
    "group.id",
    "group.instance.id",
    "group.protocol",
    "group.share.enable",
    "group.share.max.groups",
    "heartbeat.interval.ms",
    "host.name",
    "inter.broker.protocol.version",
    "interceptor.classes",
    "isolation.level",
    "key.deserializer",
    "key.serializer",
    "leader.imbalance.per.broker.percentage",
    "linger.ms",
    "log.message.downconversion.enable",
    "log.message.format.version",
    "log.message.timestamp.difference.max.ms",
    "max.block.ms",
    "max.in.flight.requests.per.connection",
    "max.partition.fetch.bytes",
    "max.poll.interval.ms",
    "max.poll.records",
    "max.request.size",
    "metadata.log.segment.min.bytes",
    "metadata.max.age.ms",
    "offsets.commit.required.acks",
    "partition.assignment.strategy",
    "partitioner.class",
    "port",
    "quota.consumer.default",
    "quota.producer.default",
    "receive.buffer.bytes",
    "reconnect.backoff.max.ms",
    "reconnect.backoff.ms",
    "reserved.broker.max.id",
    "retries",
    "retry.backoff.max.ms",
    "retry.backoff.ms",
    "sasl.mechanism",
    "security.protocol",
    "send.buffer.bytes",
    "session.timeout.ms",
    "transaction.timeout.ms",
    "transactional.id",
    "value.deserializer",
    "value.serializer",
];

/// Name prefixes used by ZooKeeper, vendors, container images and plugins.
const FOREIGN_PREFIXES: &[&str] = &[
    "client.quota.callback.static.",
    "confluent.",
    "cruise.control.",
    "io.confluent.",
    "jmx.",
    "log4j.",
    "opa.authorizer.",
    "password.encoder.",
    "ranger.",
    "strimzi.",
    "zookeeper.",
];

/// Returns whether a property belongs to other software and is also ignored by Apache Kafka 4.4.0.
#[must_use]
pub fn is_foreign(name: &str) -> bool {
    FOREIGN.binary_search(&name).is_ok()
        || FOREIGN_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{IGNORED, PROPERTIES};

    #[test]
    fn foreign_properties_are_sorted_and_not_kafka_properties() {
        assert!(FOREIGN.is_sorted() && FOREIGN_PREFIXES.is_sorted());
        let known = PROPERTIES.iter().map(|property| property.name);
        for name in known.chain(IGNORED.iter().copied()) {
            assert!(!is_foreign(name), "{name}");
        }
    }
}
