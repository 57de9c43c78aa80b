//! Dynamic topic and group configuration: a change takes effect immediately and survives a crash.

use kacrab_protocol::generated as k;
use verdict_core::wire::{Request, Response};

use super::consumer_group::{ConsumerMember, create_topics};
use super::harness::{check_eq, check_that, request};
use super::logs::list_offset;
use super::request_helpers::TopicPartitionRef;
use super::request_helpers::create;
use super::request_helpers::produce;
use super::request_helpers::text;
use super::{BrokerHarness, CheckFailure, CheckResult};
use crate::clients::records::{BatchProducer, padded};

/// Kafka's config resource types.
pub(super) const TOPIC: i8 = 2;
pub(super) const GROUP: i8 = 32;

/// Sets a config, or deletes it if `value` is `None`. Returns the error code.
pub(super) fn alter_config(
    harness: &mut BrokerHarness<'_>,
    kind: i8,
    resource_name: &str,
    name: &str,
    value: Option<&str>,
) -> CheckResult<i16> {
    let config = k::incremental_alter_configs_request::AlterableConfig {
        name: text(name),
        config_operation: i8::from(value.is_none()),
        value: value.map(text),
        ..Default::default()
    };
    let resource = k::incremental_alter_configs_request::AlterConfigsResource {
        resource_type: kind,
        resource_name: text(resource_name),
        configs: vec![config],
        ..Default::default()
    };
    let resources = vec![resource];
    let request = k::IncrementalAlterConfigsRequestData { resources, ..Default::default() };
    let actual = request!(harness, 1, IncrementalAlterConfigs(request));
    Ok(actual.responses[0].error_code)
}

/// Returns the value of a config and its config source.
fn describe_config(
    harness: &mut BrokerHarness<'_>,
    kind: i8,
    resource_name: &str,
    name: &str,
) -> CheckResult<(String, i8)> {
    let resource = k::describe_configs_request::DescribeConfigsResource {
        resource_type: kind,
        resource_name: text(resource_name),
        configuration_keys: Some(vec![text(name)]),
        ..Default::default()
    };
    let request = k::DescribeConfigsRequestData { resources: vec![resource], ..Default::default() };
    let actual = request!(harness, 4, DescribeConfigs(request));
    let config = actual.results.first().and_then(|result| result.configs.first());
    let config = config.ok_or_else(|| {
        CheckFailure(format!("DescribeConfigs response does not contain {name}: {actual:?}"))
    })?;
    let value = config.value.as_ref().map_or("", |value| value.as_str());
    Ok((value.to_owned(), config.config_source))
}

pub(super) fn topic_and_group_config(harness: &mut BrokerHarness<'_>) -> CheckResult {
    let topic = harness.name("settings");
    let no_producer = BatchProducer { pid: -1, epoch: -1, sequence: -1, transactional: false };
    // The limit is first one byte less than the batch size, and then equal to it.
    let size = padded(no_producer, 0, &[1], 400).len();
    let (short, exact) = ((size - 1).to_string(), size.to_string());
    let first = [("cleanup.policy", "delete"), ("max.message.bytes", short.as_str())];
    create(harness, &topic, 1, &first)?;
    let large = |harness: &mut BrokerHarness<'_>, expected: i16| {
        let at_ms = harness.wall_ms() - 5_000;
        harness.expect_code(
            11,
            produce(None, TopicPartitionRef::new(&topic, 0), no_producer, at_ms, &[1], 400),
            expected,
        )
    };
    let limit = "max.message.bytes";
    large(harness, 10)?;
    check_eq(
        "max.message.bytes after topic creation",
        describe_config(harness, TOPIC, &topic, limit)?,
        (short.clone(), 1),
    )?;
    check_eq(
        "error code of setting max.message.bytes",
        alter_config(harness, TOPIC, &topic, limit, Some(&exact))?,
        0,
    )?;
    large(harness, 0)?;
    check_eq(
        "error code of setting an invalid value",
        alter_config(harness, TOPIC, &topic, limit, Some("many"))?,
        40,
    )?;
    harness.maybe_restart()?;
    check_eq(
        "max.message.bytes after the change",
        describe_config(harness, TOPIC, &topic, limit)?,
        (exact.clone(), 1),
    )?;
    large(harness, 0)?;
    let kind = "message.timestamp.type";
    let before_ms = list_offset(harness, TopicPartitionRef::new(&topic, 0), -3, false)?.timestamp;
    check_that(
        "with CreateTime a record must keep the producer's timestamp",
        before_ms <= harness.wall_ms() - 5_000,
    )?;
    check_eq(
        "error code of setting message.timestamp.type",
        alter_config(harness, TOPIC, &topic, kind, Some("LogAppendTime"))?,
        0,
    )?;
    harness.maybe_restart()?;
    let began_ms = harness.wall_ms();
    large(harness, 0)?;
    let actual = list_offset(harness, TopicPartitionRef::new(&topic, 0), -3, false)?;
    check_eq("offset of the record with the largest timestamp", actual.offset, 2)?;
    check_that(
        "with LogAppendTime a record must have the broker's timestamp",
        (began_ms..=harness.wall_ms()).contains(&actual.timestamp),
    )?;
    check_eq(
        "error code of deleting message.timestamp.type",
        alter_config(harness, TOPIC, &topic, kind, None)?,
        0,
    )?;
    check_eq(
        "message.timestamp.type after the override was deleted",
        describe_config(harness, TOPIC, &topic, kind)?,
        ("CreateTime".to_owned(), 5),
    )?;
    check_group_config(harness)
}

/// Checks that a group can override its heartbeat interval.
fn check_group_config(harness: &mut BrokerHarness<'_>) -> CheckResult {
    let group = harness.name("own-times");
    let topics = create_topics(harness, &[1])?;
    let name = "consumer.heartbeat.interval.ms";
    check_eq(
        "error code of setting the group's heartbeat interval",
        alter_config(harness, GROUP, &group, name, Some("700"))?,
        0,
    )?;
    harness.maybe_restart()?;
    check_eq(
        "heartbeat interval in DescribeConfigs",
        describe_config(harness, GROUP, &group, name)?,
        ("700".to_owned(), 8),
    )?;
    let heartbeat = ConsumerMember::new(&group, "m", &[0]).heartbeat_request(&topics);
    match harness.request(1, Request::ConsumerGroupHeartbeat(heartbeat))? {
        Response::ConsumerGroupHeartbeat(actual) => check_eq(
            "error code and heartbeat interval of ConsumerGroupHeartbeat",
            (actual.error_code, actual.heartbeat_interval_ms),
            (0, 700),
        ),
        other => {
            Err(CheckFailure(format!("expected a ConsumerGroupHeartbeat response, got {other:?}")))
        }
    }
}
