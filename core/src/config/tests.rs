//! Tests of the broker configuration.

use std::string::String;

use super::*;

#[test]
fn every_default_matches_its_text_and_can_be_set() {
    let mut config = BrokerConfig::default();
    for property in PROPERTIES {
        assert_eq!(
            config.get(property.name).as_deref(),
            Some(property.default),
            "{}",
            property.name
        );
        config.set(property.name, property.default).unwrap();
    }
    assert_eq!(config.given.len(), PROPERTIES.len());
    config.given.clear();
    assert_eq!(config, BrokerConfig::default());
    config.validate().unwrap();
}

#[test]
fn defaults_match_kafka() {
    for (name, default) in [
        ("transaction.max.timeout.ms", "900000"),
        ("transactional.id.expiration.ms", "604800000"),
        ("transaction.state.log.num.partitions", "50"),
        ("transaction.state.log.replication.factor", "1"),
        ("add.partitions.to.txn.retry.backoff.ms", "20"),
        ("producer.id.expiration.ms", "86400000"),
        ("message.max.bytes", "1048588"),
        ("log.message.timestamp.before.max.ms", "9223372036854775807"),
        ("log.segment.bytes", "1073741824"),
        ("socket.request.max.bytes", "104857600"),
        ("group.consumer.migration.policy", "bidirectional"),
    ] {
        assert_eq!(BrokerConfig::default().get(name).as_deref(), Some(default), "{name}");
    }
}

#[test]
fn property_lists_are_sorted_unique_and_disjoint() {
    assert!(IGNORED.is_sorted());
    assert!(UNIMPLEMENTED.is_sorted());
    assert!(SERVER_KEYS.is_sorted());
    assert!(
        SERVER_KEYS.iter().all(|(name, _)| IGNORED.contains(name)),
        "the core must ignore every server key"
    );
    for name in UNIMPLEMENTED {
        assert!(PROPERTIES.iter().any(|property| property.name == *name), "{name}");
    }
    for property in PROPERTIES {
        assert!(!is_ignored(property.name), "{}", property.name);
        assert_eq!(PROPERTIES.iter().filter(|p| p.name == property.name).count(), 1);
        assert!(!property.doc.is_empty());
    }
}

#[test]
fn error_message_names_the_offending_property() {
    let mut config = BrokerConfig::default();
    let before = config.clone();
    for (name, value, message) in [
        ("num.partitons", "3", "unknown property \"num.partitons\"; did you mean num.partitions?"),
        ("no.such.key", "1", "unknown property \"no.such.key\""),
        ("num.partitions", "many", "num.partitions: invalid value \"many\", expected int"),
        (
            "num.partitions",
            "99999999999",
            "num.partitions: invalid value \"99999999999\", expected int",
        ),
        ("num.partitions", "0", "num.partitions: 0 is outside the valid range 1 to 2147483647"),
        (
            "delete.topic.enable",
            "yes",
            "delete.topic.enable: invalid value \"yes\", expected boolean",
        ),
        (
            "verdict.durability",
            "none",
            "verdict.durability: invalid value \"none\", expected one of fsync, os",
        ),
        (
            "verdict.feature.transaction.version",
            "3",
            "verdict.feature.transaction.version: 3 is outside the valid range 0 to 2",
        ),
    ] {
        assert_eq!(std::format!("{}", config.set(name, value).unwrap_err()), message);
    }
    assert!(matches!(
        config.set("num.partitions", "0"),
        Err(ConfigError::OutOfBounds { min: 1, .. })
    ));
    assert_eq!(config, before);
}

#[test]
fn zero_max_connections_per_ip_requires_overrides() {
    let mut config = BrokerConfig::default();
    config.set("max.connections.per.ip", "0").unwrap();
    let rejected = std::format!("{}", config.validate().unwrap_err());
    assert!(rejected.starts_with("max.connections.per.ip: "), "{rejected}");
    config.set("max.connections.per.ip.overrides", "10.0.0.1:5").unwrap();
    assert_eq!(config.validate(), Ok(()));
}

#[test]
fn assignors_accept_short_names_and_kafka_class_names() {
    let classes = "org.apache.kafka.coordinator.group.assignor.RangeAssignor , uniform";
    for (text, expected) in [
        ("uniform", Some(Assignors::Uniform)),
        ("range", Some(Assignors::Range)),
        ("uniform,range", Some(Assignors::UniformRange)),
        (classes, Some(Assignors::RangeUniform)),
        ("", None),
        ("range,range", None),
        ("org.example.Own", None),
    ] {
        let mut config = BrokerConfig::default();
        let set = config.set("group.consumer.assignors", text);
        assert_eq!(set.ok().map(|()| config.group_consumer_assignors), expected, "{text}");
    }
}

#[test]
fn properties_file_is_parsed_with_java_syntax() {
    let mut config = BrokerConfig::default();
    let warnings = config
        .apply_properties(
            "# a comment\n! another\n\nnode.id=7\n num.partitions : 3 \n\
             transaction.max.timeout.ms 60000\r\nlog.dirs=/a,\\\n  /b\n\
             listeners=PLAINTEXT://:9092\nlog.retention.ms=\n\
             listener.name.x.ssl.key=1\nlog.cleanup.policy=compact, delete\n\
             verdict.durability=os\nlog.message.timestamp.type=LogAppendTime",
        )
        .unwrap();
    assert_eq!(config.node_id, 7);
    assert_eq!(config.num_partitions, 3);
    assert_eq!(config.transaction_max_timeout_ms, 60_000);
    assert_eq!(config.log_retention_ms, None);
    assert_eq!(config.log_cleanup_policy, CleanupPolicy { delete: true, compact: true });
    assert_eq!(config.verdict_durability, Durability::Os);
    assert_eq!(config.log_message_timestamp_type, MessageTimestampType::LogAppendTime);
    let names: Vec<String> = warnings.into_iter().map(|warning| warning.name).collect();
    assert_eq!(names, ["log.dirs", "listeners", "listener.name.x.ssl.key"]);
}

#[test]
fn file_with_one_invalid_line_changes_nothing() {
    let mut config = BrokerConfig::default();
    assert!(config.apply_properties("num.partitions=3\nnope=1").is_err());
    assert!(config.apply_properties("num.partitions=3\nlog.retention.hours=0").is_err());
    assert_eq!(config, BrokerConfig::default());
}

#[test]
fn finer_time_unit_takes_precedence() {
    let mut config = BrokerConfig::default();
    assert_eq!(config.effective_log_retention_ms(), 168 * 3_600_000);
    config.set("log.retention.minutes", "2").unwrap();
    assert_eq!(config.effective_log_retention_ms(), 120_000);
    config.set("log.retention.ms", "-1").unwrap();
    assert_eq!(config.effective_log_retention_ms(), -1);
}

proptest::proptest! {
    #[test]
    fn arbitrary_text_is_applied_or_rejected_without_panic(text: String, pick: usize, value: i64) {
        fuzz_properties(text.as_bytes());
        let property = &PROPERTIES[pick % PROPERTIES.len()];
        fuzz_properties(std::format!("{}={value}\n{text}", property.name).as_bytes());
    }
}

#[test]
fn spelling_of_saved_files_sets_the_minimum_size_of_a_direct_write() {
    let mut config = BrokerConfig::default();
    config.set("verdict.place.bytes", "4096").unwrap();
    assert_eq!(config.get("verdict.direct.write.bytes").as_deref(), Some("4096"));
}

#[test]
fn value_that_kafka_rejects_is_an_error_that_names_its_property() {
    let long_rack = "x".repeat(40_000);
    for (name, value) in [
        ("group.share.max.size", "5000"),
        ("group.share.max.size", "many"),
        ("group.share.session.timeout.ms", "10000"),
        ("group.streams.num.standby.replicas", "3"),
        ("delegation.token.max.lifetime.ms", "0"),
        ("compression.gzip.level", "0"),
        ("share.coordinator.state.topic.num.partitions", "-3"),
        ("broker.rack", &long_rack),
    ] {
        let error = BrokerConfig::default().apply_properties(&std::format!("{name}={value}"));
        assert!(std::format!("{}", error.unwrap_err()).contains(name), "{name}");
    }
}

#[test]
fn cleaner_has_one_thread_if_none_is_configured() {
    let mut config = BrokerConfig::default();
    config.apply_properties("log.cleaner.threads=0").unwrap();
    assert_eq!(config.cleaner_threads(), 1);
}

#[test]
fn only_the_server_defaults_enable_the_protections() {
    assert!(!BrokerConfig::default().has_protections());
    assert!(BrokerConfig::default().with_server_defaults().has_protections());
}

#[test]
fn older_bucket_format_is_an_error_that_says_to_remove_the_property() {
    let apply = |format| {
        BrokerConfig::default().apply_properties(&std::format!("verdict.bucket.format={format}"))
    };
    assert_eq!(apply(4), Ok([].into()));
    for format in [2, 3] {
        assert!(std::format!("{}", apply(format).unwrap_err()).contains("remove the property"));
    }
}
