//! The broker properties that a feature needs, in generated worlds and in scenarios alike.

/// Turns on the rejection of stale requests, and the other protections that Apache Kafka lacks.
pub(crate) const PROTECTIONS: &str = "verdict.protections.enable";

/// Retention is checked often enough to happen within a run.
pub(crate) const RETENTION_CHECKS: [(&str, &str); 3] = [
    ("offsets.retention.check.interval.ms", "400"),
    ("log.initial.task.delay.ms", "400"),
    ("log.retention.check.interval.ms", "400"),
];

/// The expiration is longer than a batch can be in flight, unless a fault delays it.
pub(crate) const PRODUCER_EXPIRY: [(&str, &str); 2] =
    [("producer.id.expiration.ms", "16000"), ("producer.id.expiration.check.interval.ms", "300")];

/// Producers expire after seven days, like transactional ids, offsets and records by default. The
/// intervals equal [`super::EXPIRATION_CHECK_MS`].
pub(crate) const DAYS_PASS: [(&str, &str); 3] = [
    ("producer.id.expiration.ms", "604800000"),
    ("producer.id.expiration.check.interval.ms", "500"),
    ("transaction.remove.expired.transaction.cleanup.interval.ms", "500"),
];

/// Every client that does not authenticate is a super user.
pub(crate) const AUTHORIZER: [(&str, &str); 2] = [
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS"),
];

/// A compacted log is cleaned several times within a run.
pub(crate) const FREQUENT_COMPACTION: [(&str, &str); 3] = [
    ("log.cleaner.backoff.ms", "150"),
    ("log.cleaner.min.cleanable.ratio", "0"),
    ("sim.segment.bytes.max", "1500"),
];
