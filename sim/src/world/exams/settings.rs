//! Dynamic topic and group configuration: a change takes effect immediately and survives a crash.

use kacrab_protocol::generated as k;
use verdict_core::wire::{Request, Response};

use super::consumers::{Seat, topics_of};
use super::desk::{holds, request, same};
use super::logs::list;
use super::say::{create, produce, text};
use super::{Desk, Graded, Wrong};
use crate::clients::records::{Writer, padded};

/// Kafka's config resource types.
pub(super) const TOPIC: i8 = 2;
pub(super) const GROUP: i8 = 32;

/// Sets a config, or deletes it if `value` is `None`. Returns the error code.
pub(super) fn change(
    desk: &mut Desk<'_>,
    kind: i8,
    of: &str,
    name: &str,
    value: Option<&str>,
) -> Graded<i16> {
    let config = k::incremental_alter_configs_request::AlterableConfig {
        name: text(name),
        config_operation: i8::from(value.is_none()),
        value: value.map(text),
        ..Default::default()
    };
    let resource = k::incremental_alter_configs_request::AlterConfigsResource {
        resource_type: kind,
        resource_name: text(of),
        configs: vec![config],
        ..Default::default()
    };
    let resources = vec![resource];
    let request = k::IncrementalAlterConfigsRequestData { resources, ..Default::default() };
    let told = request!(desk, 1, IncrementalAlterConfigs(request));
    Ok(told.responses[0].error_code)
}

/// Returns the value of a config and its config source.
fn value(desk: &mut Desk<'_>, kind: i8, of: &str, name: &str) -> Graded<(String, i8)> {
    let resource = k::describe_configs_request::DescribeConfigsResource {
        resource_type: kind,
        resource_name: text(of),
        configuration_keys: Some(vec![text(name)]),
        ..Default::default()
    };
    let request = k::DescribeConfigsRequestData { resources: vec![resource], ..Default::default() };
    let told = request!(desk, 4, DescribeConfigs(request));
    let config = told.results.first().and_then(|result| result.configs.first());
    let config = config.ok_or_else(|| {
        Wrong(format!("DescribeConfigs response does not contain {name}: {told:?}"))
    })?;
    let value = config.value.as_ref().map_or("", |value| value.as_str());
    Ok((value.to_owned(), config.config_source))
}

pub(super) fn life(desk: &mut Desk<'_>) -> Graded {
    let topic = desk.name("settings");
    let nobody = Writer { pid: -1, epoch: -1, sequence: -1, transactional: false };
    // The limit is first one byte less than the batch size, and then equal to it.
    let size = padded(nobody, 0, &[1], 400).len();
    let (short, exact) = ((size - 1).to_string(), size.to_string());
    let first = [("cleanup.policy", "delete"), ("max.message.bytes", short.as_str())];
    create(desk, &topic, 1, &first)?;
    let large = |desk: &mut Desk<'_>, right: i16| {
        let at_ms = desk.wall_ms() - 5_000;
        desk.code(11, produce(None, (&topic, 0), nobody, at_ms, (&[1], 400)), right)
    };
    let limit = "max.message.bytes";
    large(desk, 10)?;
    same(
        "max.message.bytes after topic creation",
        value(desk, TOPIC, &topic, limit)?,
        (short.clone(), 1),
    )?;
    same(
        "error code of setting max.message.bytes",
        change(desk, TOPIC, &topic, limit, Some(&exact))?,
        0,
    )?;
    large(desk, 0)?;
    same(
        "error code of setting an invalid value",
        change(desk, TOPIC, &topic, limit, Some("many"))?,
        40,
    )?;
    desk.may_reopen()?;
    same(
        "max.message.bytes after the change",
        value(desk, TOPIC, &topic, limit)?,
        (exact.clone(), 1),
    )?;
    large(desk, 0)?;
    let kind = "message.timestamp.type";
    let before_ms = list(desk, (&topic, 0), -3, false)?.timestamp;
    holds(
        "with CreateTime a record must keep the producer's timestamp",
        before_ms <= desk.wall_ms() - 5_000,
    )?;
    same(
        "error code of setting message.timestamp.type",
        change(desk, TOPIC, &topic, kind, Some("LogAppendTime"))?,
        0,
    )?;
    desk.may_reopen()?;
    let began_ms = desk.wall_ms();
    large(desk, 0)?;
    let told = list(desk, (&topic, 0), -3, false)?;
    same("offset of the record with the largest timestamp", told.offset, 2)?;
    holds(
        "with LogAppendTime a record must have the broker's timestamp",
        (began_ms..=desk.wall_ms()).contains(&told.timestamp),
    )?;
    same(
        "error code of deleting message.timestamp.type",
        change(desk, TOPIC, &topic, kind, None)?,
        0,
    )?;
    same(
        "message.timestamp.type after the override was deleted",
        value(desk, TOPIC, &topic, kind)?,
        ("CreateTime".to_owned(), 5),
    )?;
    of_groups(desk)
}

/// Checks that a group can override its heartbeat interval.
fn of_groups(desk: &mut Desk<'_>) -> Graded {
    let group = desk.name("own-times");
    let topics = topics_of(desk, &[1])?;
    let name = "consumer.heartbeat.interval.ms";
    same(
        "error code of setting the group's heartbeat interval",
        change(desk, GROUP, &group, name, Some("700"))?,
        0,
    )?;
    desk.may_reopen()?;
    same(
        "heartbeat interval in DescribeConfigs",
        value(desk, GROUP, &group, name)?,
        ("700".to_owned(), 8),
    )?;
    let beat = Seat::new(&group, "m", &[0]).beat(&topics);
    match desk.ask(1, Request::ConsumerGroupHeartbeat(beat))? {
        Response::ConsumerGroupHeartbeat(told) => same(
            "error code and heartbeat interval of ConsumerGroupHeartbeat",
            (told.error_code, told.heartbeat_interval_ms),
            (0, 700),
        ),
        other => Err(Wrong(format!("expected a ConsumerGroupHeartbeat response, got {other:?}"))),
    }
}
