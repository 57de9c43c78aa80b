//! Settings of topics and groups that are changed while there is work: they count from then on, also
//! after the broker died.

use kacrab_protocol::generated as k;
use verdict_core::wire::{Request, Response};

use super::consumers::{Seat, topics_of};
use super::desk::{answer, holds, same};
use super::logs::list;
use super::say::{create, produce, text};
use super::{Desk, Graded, Wrong};
use crate::clients::records::{Writer, padded};

/// Kafka's numbers of what settings are of.
pub(super) const TOPIC: i8 = 2;
pub(super) const GROUP: i8 = 32;

/// Sets it, or with `None` takes it back.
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
    let told = answer!(desk, 1, IncrementalAlterConfigs(request));
    Ok(told.responses[0].error_code)
}

/// A setting's value, and Kafka's number of where it is from.
fn value(desk: &mut Desk<'_>, kind: i8, of: &str, name: &str) -> Graded<(String, i8)> {
    let resource = k::describe_configs_request::DescribeConfigsResource {
        resource_type: kind,
        resource_name: text(of),
        configuration_keys: Some(vec![text(name)]),
        ..Default::default()
    };
    let request = k::DescribeConfigsRequestData { resources: vec![resource], ..Default::default() };
    let told = answer!(desk, 4, DescribeConfigs(request));
    let config = told.results.first().and_then(|result| result.configs.first());
    let config = config.ok_or_else(|| Wrong(format!("{name} is not described: {told:?}")))?;
    let value = config.value.as_ref().map_or("", |value| value.as_str());
    Ok((value.to_owned(), config.config_source))
}

pub(super) fn life(desk: &mut Desk<'_>) -> Graded {
    let topic = desk.name("settings");
    let nobody = Writer { pid: -1, epoch: -1, sequence: -1, transactional: false };
    // One byte less than the batch has, and then as many as it has.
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
    same("a limit", value(desk, TOPIC, &topic, limit)?, (short.clone(), 1))?;
    same("a change", change(desk, TOPIC, &topic, limit, Some(&exact))?, 0)?;
    large(desk, 0)?;
    same("a change to nothing", change(desk, TOPIC, &topic, limit, Some("many"))?, 40)?;
    desk.may_reopen()?;
    same("a limit", value(desk, TOPIC, &topic, limit)?, (exact.clone(), 1))?;
    large(desk, 0)?;
    let kind = "message.timestamp.type";
    let before_ms = list(desk, (&topic, 0), -3, false)?.timestamp;
    holds("its writer says when a record is of", before_ms <= desk.wall_ms() - 5_000)?;
    same("a change", change(desk, TOPIC, &topic, kind, Some("LogAppendTime"))?, 0)?;
    desk.may_reopen()?;
    let began_ms = desk.wall_ms();
    large(desk, 0)?;
    let told = list(desk, (&topic, 0), -3, false)?;
    same("the newest record", told.offset, 2)?;
    holds("the log says when it is of", (began_ms..=desk.wall_ms()).contains(&told.timestamp))?;
    same("a way back", change(desk, TOPIC, &topic, kind, None)?, 0)?;
    same("a default", value(desk, TOPIC, &topic, kind)?, ("CreateTime".to_owned(), 5))?;
    of_groups(desk)
}

/// A group has times of its own.
fn of_groups(desk: &mut Desk<'_>) -> Graded {
    let group = desk.name("own-times");
    let topics = topics_of(desk, &[1])?;
    let name = "consumer.heartbeat.interval.ms";
    same("a change", change(desk, GROUP, &group, name, Some("700"))?, 0)?;
    desk.may_reopen()?;
    same("a group's own time", value(desk, GROUP, &group, name)?, ("700".to_owned(), 8))?;
    let beat = Seat::new(&group, "m", &[0]).beat(&topics);
    match desk.ask(1, Request::ConsumerGroupHeartbeat(beat))? {
        Response::ConsumerGroupHeartbeat(told) => {
            same("its heartbeats", (told.error_code, told.heartbeat_interval_ms), (0, 700))
        }
        other => Err(Wrong(format!("no answer to a heartbeat: {other:?}"))),
    }
}
