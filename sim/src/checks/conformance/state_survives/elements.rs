//! Checks that the elements of a request are independent. One copy of the broker receives them in a
//! single request, and another in one request each. Both must return the same results, and must then
//! describe the same state. This needs no model of an API, so a new one needs only a template.

use serde_json::{Value, json};
use verdict_collections::ChunkSet;
use verdict_core::batch::BatchBuilder;

use super::groups::{CLASSIC, SIMPLE};
use super::json::{difference, from_bytes, int, items, remove};
use super::{CheckFailure, CheckResult, Run, check_eq, describe, groups, transitions};

const TOPICS: &str = "orders orders.eu payments unknown";
const GROUPS: &str = "simple classic consumer share streams unknown";
const IDS: &str = "billing shipping unknown";

/// An API whose requests have several elements.
struct Case {
    apis: &'static str,
    versions: [i16; 2],
    /// The nested lists that hold the elements, from the outermost.
    path: &'static str,
    /// The names of which each element has another, unless their partitions differ.
    names: &'static str,
    /// A request with one element. [`expand`] replaces `{"any": […]}` and the strings that begin with
    /// `$`. The fields outside the path are those of the first element.
    template: &'static str,
}

const fn case(
    apis: &'static str,
    versions: [i16; 2],
    path: &'static str,
    names: &'static str,
    template: &'static str,
) -> Case {
    Case { apis, versions, path, names, template }
}

#[rustfmt::skip]
const CASES: &[Case] = &[
    case("Produce", [3, 12], "topic_data partition_data", TOPICS,
        r#"{"acks": -1, "timeout_ms": 5000, "topic_data": {"name": "$name", "partition_data":
            {"index": "$partition", "records": {"any": ["$batch", "$batch", "$future_batch", "corrupt"]}}}}"#),
    case("Fetch", [4, 18], "topics partitions", TOPICS,
        r#"{"replica_id": -1, "max_bytes": 50000000, "session_epoch": -1, "isolation_level": {"any": [0, 1]},
            "topics": {"topic": "$name", "topic_id": "$id", "partitions": {"partition": "$partition",
            "fetch_offset": {"any": [0, 2, 7]}, "current_leader_epoch": {"any": [-1, -1, -1, 999]},
            "last_fetched_epoch": -1, "log_start_offset": -1, "partition_max_bytes": 1000000}}}"#),
    case("ListOffsets", [7, 10], "topics partitions", TOPICS,
        r#"{"replica_id": -1, "isolation_level": {"any": [0, 1]}, "timeout_ms": 5000, "topics": {"name": "$name",
            "partitions": {"partition_index": "$partition", "timestamp": {"any": [-1, -2, -3, 0, "$recent"]},
            "current_leader_epoch": {"any": [-1, -1, -1, 999]}}}}"#),
    case("DeleteRecords", [0, 2], "topics partitions", TOPICS,
        r#"{"timeout_ms": 5000, "topics": {"name": "$name",
            "partitions": {"partition_index": "$partition", "offset": {"any": [0, 1, 3, 999]}}}}"#),
    case("OffsetForLeaderEpoch", [2, 4], "topics partitions", TOPICS,
        r#"{"replica_id": -1, "topics": {"topic": "$name", "partitions": {"partition": "$partition",
            "current_leader_epoch": {"any": [-1, -1, 999]}, "leader_epoch": {"any": [0, 1, 2, 99]}}}}"#),
    case("DescribeProducers", [0, 0], "topics partition_indexes", TOPICS,
        r#"{"topics": {"name": "$name", "partition_indexes": "$partition"}}"#),
    case("Metadata", [4, 12], "topics", TOPICS, r#"{"topics": {"name": "$name"}}"#),
    case("DescribeTopicPartitions", [0, 0], "topics", TOPICS,
        r#"{"response_partition_limit": 99, "topics": {"name": "$name"}}"#),
    case("CreateTopics", [2, 7], "topics", "new-1 new-2 new-3 payments invalid/name",
        r#"{"timeout_ms": 5000, "validate_only": {"any": [0, 0, 0, 1]}, "topics": {"name": "$name",
            "num_partitions": {"any": [1, 2, 3, 0]}, "replication_factor": 1,
            "configs": {"name": "retention.ms", "value": {"any": ["-1", "8000000", "9000000", "invalid"]}}}}"#),
    case("DeleteTopics", [1, 5], "topic_names", "spare-1 spare-2 spare-3 unknown",
        r#"{"timeout_ms": 5000, "topic_names": "$name"}"#),
    case("CreatePartitions", [0, 3], "topics", TOPICS,
        r#"{"timeout_ms": 5000, "topics": {"name": "$name", "count": {"any": [1, 3, 4]}}}"#),
    case("DescribeConfigs", [1, 4], "resources", TOPICS,
        r#"{"resources": {"resource_type": {"any": [2, 2, 32, 4]}, "resource_name": "$name",
            "configuration_keys": {"any": ["retention.ms", "segment.ms", "share.auto.offset.reset"]}}}"#),
    case("AlterConfigs IncrementalAlterConfigs", [0, 1], "resources", "orders orders.eu payments share unknown",
        r#"{"resources": {"resource_type": {"any": [2, 2, 32]}, "resource_name": "$name", "configs": {"any": [
            {"name": "retention.ms", "value": {"any": ["8000000", "9000000", "invalid"]}},
            [{"name": "segment.ms", "value": "8000000"}, {"name": "compression.type", "value": {"any": ["lz4", "?"]}}],
            {"name": "share.auto.offset.reset", "value": "earliest"}]}}}"#),
    case("CreateAcls", [1, 3], "creations", "spare-1 spare-2 spare-3 new-1 new-2",
        r#"{"creations": {"resource_type": {"any": [2, 2, 3, 4]}, "resource_name": "$name", "resource_pattern_type": 3,
            "principal": {"any": ["User:bob", "User:bob", "bob"]}, "host": "*", "operation": 3, "permission_type": 3}}"#),
    case("DeleteAcls", [1, 3], "filters", "spare-1 spare-2 spare-3 unknown",
        r#"{"filters": {"resource_type_filter": 2, "resource_name_filter": "$name", "pattern_type_filter": 3,
            "principal_filter": "User:bob", "operation": 1, "permission_type": 1}}"#),
    case("AlterClientQuotas", [0, 1], "entries", "one two three",
        r#"{"entries": {"entity": {"entity_type": "user", "entity_name": "$name"}, "ops":
            {"key": {"any": ["producer_byte_rate", "consumer_byte_rate", "unknown"]}, "value": "$rate"}}}"#),
    case("AlterUserScramCredentials", [0, 0], "upsertions", "one two three",
        r#"{"upsertions": {"name": "$name", "mechanism": 1, "iterations": {"any": [4096, 5000, 1]}, "salt": "salt",
            "salted_password": "01234567890123456789012345678901"}}"#),
    case("FindCoordinator", [4, 6], "coordinator_keys", GROUPS,
        r#"{"key_type": {"any": [0, 1]}, "coordinator_keys": "$name"}"#),
    case("DescribeTransactions", [0, 0], "transactional_ids", IDS, r#"{"transactional_ids": "$name"}"#),
    case("AddPartitionsToTxn", [4, 5], "transactions", IDS,
        r#"{"transactions": {"transactional_id": "$name", "producer_id": "$producer_id", "verify_only": 1,
            "producer_epoch": {"any": ["$producer_epoch", "$producer_epoch", 999]},
            "topics": [{"name": "orders", "partitions": 0}, {"name": "payments", "partitions": 0}]}}"#),
    case("WriteTxnMarkers", [1, 2], "markers topics partition_indexes", TOPICS,
        r#"{"markers": {"producer_id": {"any": [777001, 777002]}, "transaction_result": {"any": [0, 1]},
            "topics": {"name": "$name", "partition_indexes": "$partition"}}}"#),
    case("OffsetCommit", [2, 10], "topics partitions", TOPICS,
        r#"{"group_id": {"any": ["simple", "simple", "consumer"]}, "generation_id_or_member_epoch": -1,
            "retention_time_ms": -1, "topics": {"name": "$name", "topic_id": "$id", "partitions": {
            "partition_index": "$partition", "committed_offset": {"any": [1, 2, 3]},
            "committed_leader_epoch": {"any": [-1, 4]}, "committed_metadata": {"any": ["", "a", "b", "$large"]}}}}"#),
    case("TxnOffsetCommit", [2, 6], "topics partitions", TOPICS,
        r#"{"transactional_id": "billing", "group_id": "simple", "generation_id_or_member_epoch": -1,
            "producer_id": "$producer_id", "producer_epoch": {"any": ["$producer_epoch", "$producer_epoch", 999]},
            "topics": {"name": "$name", "topic_id": "$id", "partitions": {"partition_index": "$partition",
            "committed_offset": {"any": [1, 2, 3]}, "committed_metadata": {"any": ["", "a", "b", "$large"]}}}}"#),
    case("OffsetFetch", [8, 9], "groups", GROUPS,
        r#"{"require_stable": {"any": [0, 1]}, "groups": {"group_id": "$name", "member_epoch": -1, "topics": {"any": [
            null, [{"name": "orders", "partition_indexes": [1, 0]}, {"name": "payments", "partition_indexes": 0}]]}}}"#),
    case("OffsetFetch", [2, 7], "topics partition_indexes", TOPICS,
        r#"{"group_id": {"any": ["simple", "consumer"]}, "require_stable": {"any": [0, 1]},
            "topics": {"name": "$name", "partition_indexes": "$partition"}}"#),
    case("OffsetDelete", [0, 0], "topics partitions", TOPICS,
        r#"{"group_id": {"any": ["simple", "classic", "consumer", "streams"]},
            "topics": {"name": "$name", "partitions": {"partition_index": "$partition"}}}"#),
    case("DeleteGroups", [0, 2], "groups_names", GROUPS, r#"{"groups_names": "$name"}"#),
    case("DescribeGroups", [0, 6], "groups", GROUPS, r#"{"groups": "$name"}"#),
    case("ConsumerGroupDescribe ShareGroupDescribe StreamsGroupDescribe", [1, 1], "group_ids", GROUPS,
        r#"{"group_ids": "$name"}"#),
    case("LeaveGroup", [3, 5], "members", "$member other third",
        r#"{"group_id": "classic", "members": {"member_id": "$name"}}"#),
    case("LeaveGroup", [3, 5], "members", "first second unknown",
        r#"{"group_id": "consumer", "members": {"member_id": "$name"}}"#),
    case("DescribeShareGroupOffsets", [0, 1], "groups", GROUPS,
        r#"{"groups": {"group_id": "$name", "topics": {"any": [null, {"topic_name": "unknown", "partitions": 0},
            [{"topic_name": "orders", "partitions": [1, 0]}, {"topic_name": "payments", "partitions": 0}]]}}}"#),
    case("AlterShareGroupOffsets", [0, 0], "topics partitions", TOPICS,
        r#"{"group_id": "share", "topics": {"topic_name": "$name",
            "partitions": {"partition_index": "$partition", "start_offset": {"any": [0, 1, 2]}}}}"#),
    case("DeleteShareGroupOffsets", [0, 0], "topics", TOPICS,
        r#"{"group_id": "share", "topics": {"topic_name": "$name"}}"#),
    case("InitializeShareGroupState", [0, 0], "topics partitions", TOPICS,
        r#"{"group_id": "direct", "topics": {"topic_id": "$id", "partitions": {"partition": "$partition",
            "state_epoch": {"any": [0, 9000000]}, "start_offset": {"any": [0, 1, 2]}}}}"#),
    case("ReadShareGroupState ReadShareGroupStateSummary DeleteShareGroupState", [0, 0], "topics partitions", TOPICS,
        r#"{"group_id": "direct", "topics": {"topic_id": "$id", "partitions": {"partition": "$partition"}}}"#),
];

/// The APIs whose results name no element, with the list that has them in request order.
const BY_POSITION: [[&str; 2]; 2] = [["CreateAcls", "results"], ["DeleteAcls", "filter_results"]];
/// The fields that depend on the number of requests.
const COUNTING_FIELDS: [&str; 5] =
    ["throttle_time_ms", "state_epoch", "group_epoch", "assignment_epoch", "member_epoch"];

/// The requests that one user sends, either combined or one by one.
struct Trial {
    api: &'static str,
    version: i16,
    user: usize,
    path: Vec<&'static str>,
    singles: Vec<Value>,
}

#[derive(Clone, Copy)]
struct Element {
    name: &'static str,
    partition: usize,
}

pub(super) fn check(run: &mut Run<'_>) -> CheckResult {
    run.on_copy(&mut |run| {
        prepare(run)?;
        let trials: Vec<_> = (0..12).map(|_| draw(run)).collect();
        let restarts = run.one_in(3);
        let combined = run.on_copy(&mut |run| outcome(run, &trials, Trial::combined, restarts))?;
        let separate = outcome(run, &trials, |trial| trial.singles.clone(), restarts)?;
        for (trial, (combined, separate)) in
            trials.iter().zip(combined.results.iter().zip(&separate.results))
        {
            let only_in =
                |one: &Rows, other: &Rows| one.iter().find(|row| !other.contains(*row)).cloned();
            let what = format!(
                "{} v{} {}: result in one request",
                trial.api,
                trial.version,
                trial.combined()[0]
            );
            // An element by itself may be rejected before the cause of that error is reached.
            let is_rejected = combined.first().is_some_and(|row| row.starts_with(REJECTED));
            let missing = only_in(separate, combined).filter(|_| !is_rejected);
            check_eq(&what, only_in(combined, separate), missing)?;
        }
        if combined.state == separate.state {
            return Ok(());
        }
        let apis: Vec<_> = trials.iter().map(|trial| trial.api).collect();
        let change = difference(&separate.state, &combined.state);
        Err(CheckFailure(format!("after combining the elements of {apis:?}: {change}")))
    })
}

/// Adds pending offsets and resources to delete, and lets the second user access most resources.
fn prepare(run: &mut Run<'_>) -> CheckResult {
    const ACLS: &str = r#"[
        [2, "*", "alice", 3], [3, "*", "alice", 3], [5, "*", "alice", 3],
        [2, {"any": ["orders", "payments"]}, "alice", 2], [2, "new-2", "alice", 2],
        [2, "spare-2", "alice", 2], [3, {"any": ["simple", "streams", "unknown"]}, "alice", 2],
        [5, "billing", "alice", 2],
        [2, "spare-1", "bob", 3], [2, "spare-2", "bob", 3], [2, "spare-3", "bob", 3]]"#;
    let acls = expand(run, &parse(ACLS), Element { name: "", partition: 0 });
    let creations = items(&acls).iter().map(|acl| {
        json!({"resource_type": acl[0], "resource_name": acl[1], "resource_pattern_type": 3,
            "principal": format!("User:{}", super::json::text(&acl[2])), "host": "*", "operation": 2,
            "permission_type": acl[3]})
    });
    run.call("CreateAcls", 0, &json!({"creations": creations.collect::<Value>()}))?;
    if run.one_in(2) {
        let mut request = groups::begin_with_group(run, SIMPLE)?;
        request["generation_id_or_member_epoch"] = (-1).into();
        request["topics"] = (0..2).map(|_| groups::random_offset(run, SIMPLE).0).collect();
        run.send_at("TxnOffsetCommit", 4, &request)?;
    }
    ["spare-1", "spare-2", "spare-3"]
        .into_iter()
        .try_for_each(|name| super::topics::create_with(run, name, &[]).map(drop))
}

fn parse(template: &str) -> Value {
    template.parse().expect("a template is valid JSON")
}

fn draw(run: &Run<'_>) -> Trial {
    let case = &CASES[run.below(CASES.len() as i64) as usize];
    let partitions = if case.template.contains("$partition") { 3 } else { 1 };
    let names = case.names.split(' ');
    let elements =
        names.flat_map(|name| (0..partitions).map(move |partition| Element { name, partition }));
    let template = parse(case.template);
    let path: Vec<_> = case.path.split(' ').collect();
    let mut singles: Vec<Value> = Vec::new();
    for element in run.some(elements.collect()) {
        let mut request = expand(run, &template, element);
        if let Some(first) = singles.first() {
            let own = request[path[0]].take();
            request = first.clone();
            request[path[0]] = own;
        }
        singles.push(request);
    }
    Trial {
        api: run.pick(&case.apis.split(' ').collect::<Vec<_>>()),
        version: run.version(case.versions[0], case.versions[1]),
        user: run.pick(&[0, 0, 1]),
        path,
        singles,
    }
}

fn expand(run: &Run<'_>, template: &Value, element: Element) -> Value {
    let now_ms = run.broker.now.wall_ms;
    let batch = |ms| {
        let value = format!("{}-{}", element.name, element.partition);
        from_bytes(BatchBuilder::new(ms).record(None, Some(value.into()), &[]).build().bytes())
    };
    let id = if element.name == "shipping" { element.name } else { "billing" };
    let producer = || run.model.transactions.get(id).map(|txn| txn.producer).unwrap_or_default();
    match template {
        Value::Array(all) => all.iter().map(|item| expand(run, item, element)).collect(),
        Value::Object(_) if template["any"].is_array() => {
            expand(run, &run.pick(items(&template["any"])), element)
        }
        Value::Object(map) => {
            map.iter().map(|(name, field)| (name.clone(), expand(run, field, element))).collect()
        }
        Value::String(text) => match text.as_str() {
            "$name" => expand(run, &element.name.into(), element),
            "$partition" => element.partition.into(),
            "$id" => run
                .model
                .topics
                .get(element.name)
                .map_or_else(|| element.name.into(), |topic| topic.id.clone()),
            "$member" => {
                run.model.member_of(CLASSIC).map_or_else(|| "none".into(), |member| member.id)
            }
            "$producer_id" => producer().id.into(),
            "$producer_epoch" => producer().epoch.into(),
            "$batch" => batch(now_ms),
            "$future_batch" => batch(now_ms + 86_400_000),
            "$recent" => (now_ms - run.below(2_000)).into(),
            "$large" => "x".repeat(5_000).into(),
            "$rate" => run.pick(&[1e6_f64, 2e6]).to_bits().into(),
            _ => template.clone(),
        },
        _ => template.clone(),
    }
}

impl Trial {
    fn combined(&self) -> Vec<Value> {
        let mut request = self.singles[0].clone();
        request[self.path[0]] = json!([]);
        self.singles.iter().for_each(|single| insert(&mut request, single, &self.path));
        vec![request]
    }
}

/// Adds the element of `single` to the list at the end of the path.
fn insert(target: &mut Value, single: &Value, path: &[&str]) {
    let list = target[path[0]].as_array_mut().expect("the path consists of lists");
    let mut entry = single[path[0]].clone();
    let Some(&inner) = path.get(1) else { return list.push(entry) };
    entry[inner] = json!([]);
    let fields = entry.as_object().expect("an outer list has objects");
    let is_same =
        |other: &Value| fields.iter().all(|(name, field)| name == inner || other[name] == *field);
    let at = list.iter().position(is_same).unwrap_or(list.len());
    if at == list.len() {
        list.push(entry);
    }
    insert(&mut list[at], &single[path[0]], &path[1..]);
}

/// The objects of a response, each with the plain fields of those around it.
type Rows = ChunkSet<String>;
/// The only row of a request that fails as a whole begins with this.
const REJECTED: &str = "rejected with";

fn add_rows(value: &Value, outer: &str, rows: &mut Rows) {
    let is_nested = |field: &Value| field.is_array() && items(field).iter().all(Value::is_object);
    for map in items(value).iter().filter_map(Value::as_object) {
        let plain = map.iter().filter(|field| !is_nested(field.1));
        let row =
            plain.fold(outer.to_owned(), |row, (name, field)| format!("{row} {name}={field}"));
        map.values().filter(|field| is_nested(field)).for_each(|field| add_rows(field, &row, rows));
        rows.insert(row);
    }
}

struct Outcome {
    /// The results of each trial.
    results: Vec<Rows>,
    state: Value,
}

fn outcome(
    run: &mut Run<'_>,
    trials: &[Trial],
    requests_of: fn(&Trial) -> Vec<Value>,
    restarts: bool,
) -> CheckResult<Outcome> {
    let mut results = Vec::new();
    for trial in trials {
        run.user = trial.user;
        let mut rows = Rows::new();
        let mut position = 0;
        for request in requests_of(trial) {
            let mut response = run.send_at(trial.api, trial.version, &request)?;
            COUNTING_FIELDS.iter().for_each(|name| remove(&mut response, name));
            for [_, list] in BY_POSITION.iter().filter(|entry| entry[0] == trial.api) {
                for result in response[*list].as_array_mut().into_iter().flatten() {
                    result["position"] = position.into();
                    position += 1;
                }
            }
            match int(&response["error_code"]) {
                0 => add_rows(&response, "", &mut rows),
                code => _ = rows.insert(format!("{REJECTED} {code}")),
            }
        }
        results.push(rows);
        run.broker.pass_ms(1)?;
    }
    run.user = 0;
    if restarts {
        transitions::crash(run)?;
    }
    let mut state = describe::everything(run, 0)?;
    COUNTING_FIELDS.iter().for_each(|name| remove(&mut state, name));
    Ok(Outcome { results, state })
}
