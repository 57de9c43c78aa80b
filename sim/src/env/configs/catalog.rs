//! The settings that change while a workload runs. A test compares the list with the core's tables.

/// The topics of the client that checks each element of its requests.
pub(crate) const MODEL_TOPICS: [&str; 2] = ["m0", "m1"];
/// The share group that starts with the defaults, and whose settings change.
pub(crate) const CHANGING_GROUP: &str = "changing";

/// The setting that drains one broker.
pub(crate) const DRAIN: &str = "cordoned.log.dirs";
/// A setting for which every word is valid.
pub(crate) const LEADER_RACK: &str = "verdict.leader.rack";

pub(crate) const DAY: &str = "86400000";
const WEEK: &str = "604800000";
const FOREVER: &str = "9223372036854775807";

/// Overrides with which a topic keeps all records, whatever the broker's defaults are.
pub(crate) const KEEPS_RECORDS: [(&str, &str); 3] =
    [("cleanup.policy", "delete"), ("retention.ms", "-1"), ("retention.bytes", "-1")];
/// Overrides with which the main topic stores batches as the oracles expect them.
pub(crate) const KEEPS_FORMAT: [(&str, &str); 3] = [
    ("compression.type", "producer"),
    ("message.timestamp.type", "CreateTime"),
    ("message.timestamp.after.max.ms", "3600000"),
];

/// What a setting affects. That decides where it is changed, and in which worlds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// When the main topic deletes records.
    Retention,
    /// Whether and when the main topic is compacted.
    Compaction,
    /// When the main topic begins a segment.
    Segments,
    /// Which batches the model topics accept, and how they store them.
    Batches,
    /// The broker as a whole.
    Broker,
    /// Whether classic batches are verified.
    Verification,
    /// What a share group delivers.
    Delivery,
    /// Which brokers of a cluster lead partitions.
    Placement,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Setting {
    /// A topic config also changes through its broker synonym.
    pub(crate) name: &'static str,
    pub(crate) effect: Effect,
    pub(crate) values: &'static [&'static str],
}

const fn row(name: &'static str, effect: Effect, values: &'static [&'static str]) -> Setting {
    Setting { name, effect, values }
}

pub(crate) const SETTINGS: &[Setting] = &[
    row("retention.ms", Effect::Retention, &["-1", "700", "3000", WEEK, FOREVER, "0"]),
    row("retention.bytes", Effect::Retention, &["-1", "900", "6000", "0", FOREVER]),
    row("cleanup.policy", Effect::Compaction, &["delete", "compact", "compact,delete"]),
    row("delete.retention.ms", Effect::Compaction, &[DAY, "0", "400", FOREVER]),
    row("min.compaction.lag.ms", Effect::Compaction, &["0", "1500", DAY]),
    row("max.compaction.lag.ms", Effect::Compaction, &[FOREVER, DAY, WEEK]),
    row("min.cleanable.dirty.ratio", Effect::Compaction, &["0", "0.5", "1"]),
    row("segment.ms", Effect::Segments, &[WEEK, "300", "2000", "1", FOREVER]),
    row("segment.bytes", Effect::Segments, &["1048576", "1073741824", "2147483647"]),
    row("max.message.bytes", Effect::Batches, &["1048588", "20000", "300", "700"]),
    row("message.timestamp.type", Effect::Batches, &["CreateTime", "LogAppendTime"]),
    row("message.timestamp.before.max.ms", Effect::Batches, &[FOREVER, DAY]),
    row("message.timestamp.after.max.ms", Effect::Batches, &["3600000", WEEK, FOREVER]),
    row("compression.type", Effect::Batches, &["producer", "uncompressed", "lz4", "snappy"]),
    // A shorter time would permit duplicates. It is lowered after the final read.
    row("producer.id.expiration.ms", Effect::Broker, &[DAY, WEEK, "2147483647"]),
    row("log.cleaner.backoff.ms", Effect::Broker, &["150", "300"]),
    row("log.cleaner.threads", Effect::Broker, &["1", "2"]),
    row("log.cleaner.dedupe.buffer.size", Effect::Broker, &["134217728", "1200"]),
    row("transaction.partition.verification.enable", Effect::Verification, &["true", "false"]),
    row("share.isolation.level", Effect::Delivery, &["read_uncommitted", "read_committed"]),
    row("share.auto.offset.reset", Effect::Delivery, &["latest", "earliest"]),
    row("share.delivery.count.limit", Effect::Delivery, &["5", "2", "3", "10"]),
    row("share.record.lock.duration.ms", Effect::Delivery, &["1000", "2500"]),
    row("share.partition.max.record.locks", Effect::Delivery, &["2000", "100"]),
    row("share.renew.acknowledge.enable", Effect::Delivery, &["true", "false"]),
    row("errors.deadletterqueue.copy.record.enable", Effect::Delivery, &["false", "true"]),
    row(DRAIN, Effect::Placement, &["*", ""]),
    row(LEADER_RACK, Effect::Placement, &["zone0", "zone1", "unknown"]),
];

#[cfg(test)]
mod tests {
    use verdict_core::config::DYNAMIC;
    use verdict_core::metadata::{GROUP_CONFIGS, TOPIC_CONFIGS, UNIMPLEMENTED_TOPIC_CONFIGS};

    use super::*;

    const UNCHANGED: &[&str] = &[
        // They affect only the size of the stored data.
        "compression.gzip.level",
        "compression.zstd.level",
        // The server applies them, not the core.
        "max.connection.creation.rate",
        "max.connections",
        "max.connections.per.ip",
        "max.connections.per.ip.overrides",
        // They are set once, because the broker discards dead letters while they do not match.
        "errors.deadletterqueue.group.enable",
        "errors.deadletterqueue.topic.name",
        "errors.deadletterqueue.topic.name.prefix",
        // They decide which member runs a task, not what it reads.
        "streams.acceptable.recovery.lag",
        "streams.assignor.name",
        "streams.initial.rebalance.delay.ms",
        "streams.num.standby.replicas",
        "streams.num.warmup.replicas",
        "streams.rack.aware.assignment.tags",
        "streams.task.offset.interval.ms",
    ];
    /// Every type of group has these settings for its membership.
    const UNCHANGED_SUFFIXES: &[&str] = &[
        ".assignment.interval.ms",
        ".assignor.offload.enable",
        ".heartbeat.interval.ms",
        ".session.timeout.ms",
    ];

    #[test]
    fn every_dynamic_setting_changes_or_has_a_reason_not_to() {
        let is_synonym =
            |name| TOPIC_CONFIGS.iter().any(|config| config.broker_synonym == Some(name));
        let broker = DYNAMIC.iter().copied().filter(|name| !is_synonym(*name));
        let topic = TOPIC_CONFIGS.iter().map(|config| config.name);
        for name in broker.chain(topic).chain(GROUP_CONFIGS.iter().map(|config| config.name)) {
            let is_excluded = UNCHANGED.contains(&name)
                || UNIMPLEMENTED_TOPIC_CONFIGS.contains(&name)
                || UNCHANGED_SUFFIXES.iter().any(|suffix| name.ends_with(suffix));
            let changes = SETTINGS.iter().any(|setting| setting.name == name);
            assert_ne!(changes, is_excluded, "list {name} in either SETTINGS or UNCHANGED");
        }
    }
}
