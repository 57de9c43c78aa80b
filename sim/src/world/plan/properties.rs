//! The broker properties that a feature needs, in generated worlds and in scenarios alike.

/// Turns on the rejection of stale requests, and the other protections that Apache Kafka lacks.
pub(crate) const PROTECTIONS: &str = "verdict.protections.enable";
pub(crate) const HELD_REQUESTS: &str = "sim.held.requests";
pub(crate) const SHARED_SYNCS: &str = "sim.shared.syncs";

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
