//! Configs and client quotas.

use serde_json::{Value, json};

use super::json::{field, int, items, text};
use super::table::Table;
use super::{CLIENT_IDS, CheckResult, Run, USERS, check_eq, check_that, groups};

pub(super) const TOPIC: i64 = 2;
pub(super) const BROKER: i64 = 4;
pub(super) const CLIENT_METRICS: i64 = 16;
pub(super) const GROUP: i64 = 32;

pub(super) const SET: i64 = 0;
pub(super) const DELETE: i64 = 1;
pub(super) const APPEND: i64 = 2;

/// Configs with two values each.
type Configs = &'static [(&'static str, [&'static str; 2])];

pub(super) const TOPIC_CONFIGS: Configs = &[
    ("retention.ms", ["-1", "99000000"]),
    ("message.timestamp.type", ["LogAppendTime", "CreateTime"]),
    ("segment.ms", ["20", "9000000"]),
    ("compression.type", ["lz4", "uncompressed"]),
    ("leader.replication.throttled.replicas", ["0:1", "1:1"]),
];
const BROKER_CONFIGS: Configs = &[
    ("log.retention.ms", ["77000000", "88000000"]),
    ("log.message.timestamp.type", ["LogAppendTime", "CreateTime"]),
    ("message.max.bytes", ["500000", "600000"]),
];
const METRICS_CONFIGS: Configs = &[
    ("interval.ms", ["1000", "60000"]),
    ("metrics", ["org.producer", "org.consumer"]),
    ("match", ["client_id=a.*", "client_software_name=b"]),
];
const GROUP_CONFIGS: Configs = &[
    ("consumer.heartbeat.interval.ms", ["6000", "7000"]),
    ("share.heartbeat.interval.ms", ["8000", "9000"]),
    ("streams.heartbeat.interval.ms", ["10000", "11000"]),
    ("consumer.session.timeout.ms", ["50000", "58000"]),
    ("share.session.timeout.ms", ["50000", "58000"]),
    ("streams.session.timeout.ms", ["50000", "58000"]),
    ("share.auto.offset.reset", ["earliest", "by_duration:PT1H"]),
    ("streams.num.standby.replicas", ["1", "0"]),
    ("streams.task.offset.interval.ms", ["20000", "30000"]),
    ("streams.acceptable.recovery.lag", ["5", "50"]),
];
const LISTS: [&str; 1] = ["leader.replication.throttled.replicas"];

#[derive(Clone)]
struct Resource {
    kind: i64,
    name: &'static str,
    /// The `config_source` of its own configs.
    source: i64,
    configs: Configs,
}

fn resources(run: &Run<'_>) -> Vec<Resource> {
    let of = |kind, source, configs| move |name| Resource { kind, name, source, configs };
    let mut all = vec![of(BROKER, 2, BROKER_CONFIGS)("1"), of(BROKER, 3, BROKER_CONFIGS)("")];
    all.extend(["orders", "metrics"].map(of(CLIENT_METRICS, 7, METRICS_CONFIGS)));
    all.extend([groups::CONSUMER, groups::SHARE, groups::STREAMS].map(of(GROUP, 8, GROUP_CONFIGS)));
    all.extend(run.model.topics.keys().copied().map(of(TOPIC, 1, TOPIC_CONFIGS)));
    all
}

pub(super) fn describe_request(run: &Run<'_>) -> Value {
    let resources = resources(run).into_iter().map(|resource| {
        let keys: Value = resource.configs.iter().map(|(name, _)| *name).collect();
        json!({"resource_type": resource.kind, "resource_name": resource.name,
            "configuration_keys": keys})
    });
    json!({"resources": resources.collect::<Value>(), "include_synonyms": true})
}

pub(super) fn alter_configs(run: &mut Run<'_>) -> CheckResult {
    let resource = run.pick(&resources(run));
    for _ in 0..=run.below(4) {
        alter_config(run, &resource)?;
        if [BROKER, TOPIC].contains(&resource.kind) {
            super::topics::produce(run)?;
        }
    }
    Ok(())
}

pub(super) fn alter_group_config(run: &mut Run<'_>, group: &str) -> CheckResult {
    let resource = resources(run)
        .into_iter()
        .find(|resource| resource.kind == GROUP && resource.name == group);
    alter_config(run, &resource.expect("the group has configs"))
}

fn alter_config(run: &mut Run<'_>, resource: &Resource) -> CheckResult {
    let is_relevant =
        |config: &&(&str, _)| resource.kind != GROUP || config.0.starts_with(resource.name);
    let &(name, values) =
        run.pick(&resource.configs.iter().filter(is_relevant).collect::<Vec<_>>());
    let value = run.pick(&values);
    let validate_only = run.one_in(6);
    let mut request = json!({"validate_only": validate_only, "resources": {
        "resource_type": resource.kind, "resource_name": resource.name,
        "configs": {"name": name, "value": value}}});
    let key = json!([resource.kind, resource.name, name]);
    let mut configs = run.model.configs.clone();
    let mut operation = SET;
    if run.one_in(6) {
        run.call("AlterConfigs", 0, &request)?;
        configs.remove(&json!([resource.kind, resource.name]));
    } else {
        operation =
            if LISTS.contains(&name) { run.below(4) } else { run.pick(&[SET, SET, DELETE]) };
        request["resources"]["configs"]["config_operation"] = operation.into();
        run.call("IncrementalAlterConfigs", 0, &request)?;
    }
    let old = configs.get(&key).map_or("", |row| text(&row[3]));
    let mut list: Vec<&str> = old.split_terminator(',').collect();
    match operation {
        SET => list = vec![value],
        APPEND if list.contains(&value) => {}
        APPEND => list.push(value),
        _ => list.retain(|item| *item != value),
    }
    let row = json!([resource.kind, resource.name, name, list.join(",")]);
    if operation == DELETE {
        configs.remove(&key);
    } else {
        configs.put(3, row);
    }
    if !validate_only {
        run.model.configs = configs;
    }
    Ok(())
}

/// Returns a group's override of a number. `name` lacks the prefix for the type of the group.
pub(super) fn of_group(run: &Run<'_>, group: &str, name: &str) -> Option<i64> {
    let row = run.model.configs.get(&json!([GROUP, group, format!("{group}.{name}")]))?;
    text(&row[3]).parse().ok()
}

/// Returns the entities that apply to a client, the most specific first.
fn quota_entities(user: &str, client_id: &str) -> Vec<Value> {
    let parts = |kind, name| {
        let part = |name: Option<&str>| Some(json!({"entity_type": kind, "entity_name": name}));
        [part(Some(name)), part(None), None]
    };
    let entities = parts("user", user).into_iter().flat_map(|user| {
        parts("client-id", client_id).map(|id| id.iter().chain(&user).cloned().collect())
    });
    entities.take(8).collect()
}

pub(super) fn alter_quotas(run: &mut Run<'_>) -> CheckResult {
    let mut entity =
        run.pick(&quota_entities(run.pick(&["admin", "admin", "bob"]), run.pick(&CLIENT_IDS)));
    let others = ["consumer_byte_rate", "request_percentage", "controller_mutation_rate"];
    let mut key = json!(run.maybe(&others).unwrap_or("producer_byte_rate"));
    if run.one_in(8) {
        entity = json!([{"entity_type": "ip", "entity_name": run.maybe(&["10.0.0.9"])}]);
        key = "connection_creation_rate".into();
    }
    let mut remove = false;
    if run.one_in(2)
        && let Some(row) = run.maybe(&run.model.quotas.0)
    {
        entity = row[0].clone();
        key = row[1].clone();
        remove = run.one_in(2);
    }
    // Only producers are throttled.
    let scale = if key == "producer_byte_rate" { 1.0 } else { 1e8_f64 };
    let value = (scale * run.pick(&[1.0, 2.0, 4.0, 8.0, 16.0])).to_bits();
    let validate_only = run.one_in(6);
    let request = json!({"validate_only": validate_only,
        "entries": {"entity": entity, "ops": {"key": key, "value": value, "remove": remove}}});
    run.call("AlterClientQuotas", 0, &request)?;
    match (validate_only, remove) {
        (true, _) => {}
        (false, true) => run.model.quotas.remove(&json!([entity, key])),
        (false, false) => run.model.quotas.put(2, json!([entity, key, value])),
    }
    Ok(())
}

/// Checks that the most specific timestamp type and quota were applied to a batch.
pub(super) fn check_produce(
    run: &mut Run<'_>,
    topic: &str,
    bytes: i64,
    response: &Value,
) -> CheckResult {
    let name = "log.message.timestamp.type";
    let keys = json!([[TOPIC, topic, name[4..]], [BROKER, "1", name], [BROKER, "", name]]);
    let config = items(&keys).iter().find_map(|key| run.model.configs.get(key));
    let has_append_time = int(field(response, "log_append_time_ms")) >= 0;
    check_eq(
        "LogAppendTime",
        has_append_time,
        config.is_some_and(|row| row[3] == "LogAppendTime"),
    )?;
    let is_first = !std::mem::replace(&mut run.model.has_produced, true);
    let throttle_ms = int(&response["throttle_time_ms"]);
    let mut entities = quota_entities(USERS[0], run.client_id).into_iter();
    let Some(quota) =
        entities.find_map(|entity| run.model.quotas.get(&json!([entity, "producer_byte_rate"])))
    else {
        return check_eq("throttle time without a quota", throttle_ms, 0);
    };
    // The quota of ten windows is free. The request is a little larger than its batch.
    let charged = (throttle_ms + 10_000) * f64::from_bits(int(&quota[2]) as u64) as i64 / 1_000;
    let what = format!("{bytes} bytes are throttled for {throttle_ms} ms under the quota {quota}");
    check_that(&what, !is_first || (bytes - 1..bytes + 100).contains(&charged))
}

pub(super) fn check(run: &mut Run<'_>) -> CheckResult {
    let response = run.call("DescribeConfigs", 0, &describe_request(run))?;
    let mut own = Table::default();
    for row in Table::of(&response, "resource_type resource_name name value config_source").0 {
        if resources(run).iter().any(|resource| {
            row[0] == resource.kind && row[1] == resource.name && row[4] == resource.source
        }) {
            own.0.push(items(&row)[..4].into());
        }
    }
    own.check("configs", &run.model.configs)?;
    let kind = run.pick(&[CLIENT_METRICS, GROUP]);
    let mut expected = Table::default();
    own.filter(&|row| row[0] == kind)
        .0
        .iter()
        .for_each(|row| expected.put(2, json!([kind, row[1]])));
    let response = run.call("ListConfigResources", 1, &json!({"resource_types": kind}))?;
    Table::of(&response, "resource_type resource_name").check("config resources", &expected)?;

    let columns = "entity key value";
    let response = run.call("DescribeClientQuotas", 0, &Value::Null)?;
    Table::of(&response, columns).check("quotas", &run.model.quotas)?;
    let (kind, name) = run.pick(&[("user", "admin"), ("client-id", "app"), ("ip", "10.0.0.9")]);
    let (match_type, name) = run.pick(&[(0, json!(name)), (1, Value::Null), (2, Value::Null)]);
    let strict = run.one_in(2);
    let request = json!({"strict": strict,
        "components": {"entity_type": kind, "match_type": match_type, "match": name}});
    let matches = |part: &Value| {
        part["entity_type"] == kind && (match_type == 2 || part["entity_name"] == name)
    };
    let expected = run.model.quotas.filter(&|row| {
        items(&row[0]).iter().any(matches) && (!strict || items(&row[0]).len() == 1)
    });
    Table::of(&run.call("DescribeClientQuotas", 0, &request)?, columns)
        .check("filtered quotas", &expected)
}
