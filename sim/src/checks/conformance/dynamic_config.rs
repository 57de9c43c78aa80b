//! Dynamic group configuration: a change takes effect immediately and survives a crash.

use kacrab_protocol::generated as k;
use verdict_core::wire::{Request, Response};

use super::consumer_group::{ConsumerMember, create_topics};
use super::harness::{check_eq, request};
use super::request_helpers::text;
use super::{BrokerHarness, CheckFailure, CheckResult};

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

/// Checks that a group can override its heartbeat interval.
pub(super) fn group_config(harness: &mut BrokerHarness<'_>) -> CheckResult {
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
