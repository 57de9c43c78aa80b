//! ACLs with a reference authorizer, SCRAM credentials and delegation tokens.

use serde_json::{Value, json};

use super::json::{error_code, field, int, items, text};
use super::table::Table;
use super::{CheckResult, HOSTS, LATEST, Run, TOPICS, USERS, check_code, check_eq};

const ANY: i64 = 1;
const TOPIC: i64 = 2;
const GROUP: i64 = 3;
const CLUSTER: i64 = 4;
const TRANSACTION: i64 = 5;
const MATCH: i64 = 2;
const LITERAL: i64 = 3;
const PREFIXED: i64 = 4;
const DENY: i64 = 2;
const ALLOW: i64 = 3;
const ALL: i64 = 2;
const READ: i64 = 3;
const WRITE: i64 = 4;
const DELETE: i64 = 6;
const ALTER: i64 = 7;
const DESCRIBE: i64 = 8;
const CLUSTER_ACTION: i64 = 9;
const DESCRIBE_CONFIGS: i64 = 10;
const ALTER_CONFIGS: i64 = 11;
const CLUSTER_NAME: &str = "kafka-cluster";

const ACL_COLUMNS: &str =
    "resource_type resource_name pattern_type principal host operation permission_type";

/// Requests that change nothing, by the resource type and the operation that they need. `$` is the
/// name of the resource. No group or transactional id has the name of a topic.
#[rustfmt::skip]
const PROBES: &[(i64, i64, &str, &str)] = &[
    (TOPIC, READ, "DescribeProducers", r#"{"topics": {"name": $, "partition_indexes": 9}}"#),
    (TOPIC, READ, "Fetch", r#"{"replica_id": -1, "session_epoch": -1,
        "topics": {"topic": $, "partitions": {"partition": 9}}}"#),
    (TOPIC, WRITE, "Produce", r#"{"acks": 1, "topic_data": {"name": $, "partition_data": {}}}"#),
    (TOPIC, DELETE, "DeleteRecords", r#"{"topics": {"name": $, "partitions": {}}}"#),
    (TOPIC, ALTER, "CreatePartitions", r#"{"topics": {"name": $}}"#),
    (TOPIC, DESCRIBE, "Metadata", r#"{"topics": {"name": $}}"#),
    (TOPIC, DESCRIBE, "ListOffsets", r#"{"replica_id": -1,
        "topics": {"name": $, "partitions": {"partition_index": 9}}}"#),
    (TOPIC, DESCRIBE_CONFIGS, "DescribeConfigs",
        r#"{"resources": {"resource_type": 2, "resource_name": $, "configuration_keys": "x"}}"#),
    (TOPIC, ALTER_CONFIGS, "AlterConfigs IncrementalAlterConfigs",
        r#"{"resources": {"resource_type": 2, "resource_name": $}, "validate_only": 1}"#),
    (GROUP, READ, "JoinGroup SyncGroup Heartbeat LeaveGroup ConsumerGroupHeartbeat \
        ShareGroupHeartbeat StreamsGroupHeartbeat ShareFetch ShareAcknowledge",
        r#"{"group_id": $}"#),
    (GROUP, DELETE, "OffsetDelete DeleteShareGroupOffsets", r#"{"group_id": $}"#),
    (GROUP, DELETE, "DeleteGroups", r#"{"groups_names": $}"#),
    (GROUP, DESCRIBE, "DescribeGroups", r#"{"groups": $}"#),
    (GROUP, DESCRIBE, "FindCoordinator", r#"{"coordinator_keys": $}"#),
    (GROUP, DESCRIBE, "OffsetFetch DescribeShareGroupOffsets", r#"{"groups": {"group_id": $}}"#),
    (GROUP, DESCRIBE, "ConsumerGroupDescribe ShareGroupDescribe StreamsGroupDescribe",
        r#"{"group_ids": $}"#),
    (TRANSACTION, WRITE, "InitProducerId EndTxn", r#"{"transactional_id": $}"#),
    (TRANSACTION, DESCRIBE, "DescribeTransactions", r#"{"transactional_ids": $}"#),
    (CLUSTER, ALTER, "UpdateFeatures ElectLeaders AlterPartitionReassignments", "{}"),
    (CLUSTER, ALTER, "AlterUserScramCredentials", r#"{"deletions": {"name": $, "mechanism": 1}}"#),
    (CLUSTER, DESCRIBE, "DescribeUserScramCredentials DescribeLogDirs DescribeQuorum \
        ListPartitionReassignments", "{}"),
    (CLUSTER, CLUSTER_ACTION, "ReadShareGroupState WriteShareGroupState DeleteShareGroupState",
        r#"{"group_id": $, "topics": {"partitions": {"partition": -1}}}"#),
    (CLUSTER, DESCRIBE_CONFIGS, "DescribeClientQuotas ListConfigResources", "{}"),
    (CLUSTER, ALTER_CONFIGS, "AlterClientQuotas", r#"{"entries": {}}"#),
];

/// Often returns a probe that an existing ACL concerns, so that several ACLs decide together.
fn related_probe(run: &Run<'_>) -> (i64, i64, &'static str, &'static str) {
    let Some(acl) = run.maybe(&run.model.acls.0) else { return run.pick(PROBES) };
    let related =
        PROBES.iter().filter(|probe| acl[0] == probe.0 && (acl[5] == probe.1 || acl[5] == ALL));
    *run.pick(&related.collect::<Vec<_>>())
}

fn random_acl(run: &Run<'_>) -> Value {
    let (kind, operation, ..) = related_probe(run);
    let names = [
        ("*", LITERAL),
        ("orders", LITERAL),
        ("orders", PREFIXED),
        ("pay", PREFIXED),
        ("o", PREFIXED),
        ("oak", PREFIXED),
        ("orders.a", PREFIXED),
        ("pay.", PREFIXED),
    ];
    let (name, pattern) = if kind == CLUSTER { (CLUSTER_NAME, LITERAL) } else { run.pick(&names) };
    let principal = run.pick(&["User:alice", "User:*", "User:bob"]);
    let host = run.pick(&["*", "*", HOSTS[1]]);
    let operation = run.pick(&[operation, operation, operation, ALL]);
    json!([kind, name, pattern, principal, host, operation, run.pick(&[ALLOW, ALLOW, DENY])])
}

fn covers(acl: &Value, name: &str) -> bool {
    if acl[2] == PREFIXED {
        name.starts_with(text(&acl[1]))
    } else {
        acl[1] == name || acl[1] == "*"
    }
}

/// Returns a filter and the ACLs that it selects.
fn random_filter(run: &Run<'_>) -> (Value, Table) {
    let mut like = run.maybe(&run.model.acls.0).unwrap_or_else(|| random_acl(run));
    if run.one_in(2) {
        like[1] = run.pick(&TOPICS).into();
        like[2] = MATCH.into();
    }
    for at in (0..7).filter(|_| run.one_in(2)) {
        like[at] = if like[at].is_string() { Value::Null } else { ANY.into() };
    }
    let selected = run.model.acls.filter(&|acl| {
        (0..7).all(|at| match at {
            _ if like[at].is_null() || like[at] == ANY => true,
            1 if like[2] == MATCH => covers(acl, text(&like[1])),
            2 if like[2] == MATCH => true,
            _ => like[at] == acl[at],
        })
    });
    let filter = json!({"resource_type_filter": like[0], "resource_name_filter": like[1],
        "pattern_type_filter": like[2], "principal_filter": like[3], "host_filter": like[4],
        "operation": like[5], "permission_type": like[6]});
    (filter, selected)
}

pub(super) fn all_acls() -> Value {
    json!({"resource_type_filter": ANY, "pattern_type_filter": ANY, "operation": ANY,
        "permission_type": ANY})
}

pub(super) fn alter_acls(run: &mut Run<'_>) -> CheckResult {
    if run.one_in(3) {
        let (filter, selected) = random_filter(run);
        let response = run.call("DeleteAcls", 0, &json!({"filters": filter}))?;
        selected.0.iter().for_each(|acl| run.model.acls.remove(acl));
        return Table::of(&response, ACL_COLUMNS).check("deleted ACLs", &selected);
    }
    let mut creations = Vec::new();
    for _ in 0..=run.below(5) {
        let acl = random_acl(run);
        creations.push(json!({"resource_type": acl[0], "resource_name": acl[1],
            "resource_pattern_type": acl[2], "principal": acl[3], "host": acl[4],
            "operation": acl[5], "permission_type": acl[6]}));
        run.model.acls.put(7, acl);
    }
    run.call("CreateAcls", 0, &json!({"creations": creations})).map(drop)
}

/// Denies a user every operation on every resource.
pub(super) fn deny_everything(run: &mut Run<'_>, user: &str) -> CheckResult {
    let resources = [(TOPIC, "*"), (GROUP, "*"), (CLUSTER, CLUSTER_NAME), (TRANSACTION, "*")];
    let creations = resources.map(|(kind, name)| {
        let principal = format!("User:{user}");
        run.model.acls.put(7, json!([kind, name, LITERAL, principal, "*", ALL, DENY]));
        json!({"resource_type": kind, "resource_name": name, "resource_pattern_type": LITERAL,
            "principal": principal, "host": "*", "operation": ALL, "permission_type": DENY})
    });
    run.call("CreateAcls", 0, &json!({"creations": creations})).map(drop)
}

fn is_allowed(run: &Run<'_>, kind: i64, name: &str, operation: i64) -> bool {
    let acls = run.model.acls.filter(&|acl| acl[0] == kind && covers(acl, name)).0;
    if acls.is_empty() {
        return run.config.allow_everyone_if_no_acl_found;
    }
    let has = |permission: i64, implying: &[i64]| {
        acls.iter().any(|acl| {
            ["*", USERS[run.user]].contains(&&text(&acl[3])["User:".len()..])
                && ["*", HOSTS[run.user]].contains(&text(&acl[4]))
                && [ALL, operation].iter().chain(implying).any(|granted| acl[5] == *granted)
                && acl[6] == permission
        })
    };
    let implying: &[i64] = match operation {
        DESCRIBE => &[READ, WRITE, DELETE, ALTER],
        DESCRIBE_CONFIGS => &[ALTER_CONFIGS],
        _ => &[],
    };
    has(ALLOW, implying) && !has(DENY, &[])
}

pub(super) fn check_authorization(run: &mut Run<'_>) -> CheckResult {
    run.user = run.pick(&[1, 1, 2]);
    for _ in 0..8 {
        let (kind, operation, apis, body) = related_probe(run);
        let api = run.pick(&apis.split(' ').collect::<Vec<_>>());
        let name = if kind == CLUSTER { CLUSTER_NAME } else { run.pick(&TOPICS) };
        let body = body.replace('$', &format!("{name:?}")).parse().expect("a probe is valid JSON");
        run.model.has_produced |= api == "Produce";
        let response = match api {
            "Produce" | "Fetch" => run.send_at(api, run.version(4, 12), &body)?,
            _ => run.send(api, LATEST, &body)?,
        };
        let is_denied = [29, 30, 31, 53].contains(&error_code(&response));
        let what = format!("whether {} may send {api} for {name}", USERS[run.user]);
        check_eq(&what, !is_denied, is_allowed(run, kind, name, operation))?;
    }
    let listed = Table::of(&run.call("Metadata", 1, &Value::Null)?, "name");
    for name in run.model.topics.keys() {
        let expected = is_allowed(run, TOPIC, name, DESCRIBE);
        check_eq("whether Metadata lists a topic", listed.get(&json!(name)).is_some(), expected)?;
    }
    run.user = 0;
    Ok(())
}

pub(super) fn alter_scram(run: &mut Run<'_>) -> CheckResult {
    let name = run.pick(&USERS[1..]);
    let mechanism = run.pick(&[1, 2]);
    let key = json!([name, mechanism]);
    let request = if run.model.credentials.get(&key).is_some() && run.one_in(2) {
        run.model.credentials.remove(&key);
        json!({"deletions": {"name": name, "mechanism": mechanism}})
    } else {
        let iterations = run.pick(&[4_096, 5_000, 16_384]);
        run.model.credentials.put(2, json!([name, mechanism, iterations]));
        json!({"upsertions": {"name": name, "mechanism": mechanism, "iterations": iterations,
            "salt": run.pick(&["salt", "other salt"]),
            "salted_password": run.pick(&["a", "b"]).repeat(32 * mechanism)}})
    };
    run.call("AlterUserScramCredentials", 0, &request).map(drop)
}

const TOKEN_COLUMNS: &str =
    "hmac expiry_timestamp max_timestamp principal_name token_requester_principal_name renewers";
const DAY_MS: i64 = 86_400_000;

fn principal(name: &str) -> Value {
    json!({"principal_type": "User", "principal_name": name})
}

fn owns_or_renews(token: &Value, user: &str) -> bool {
    token[3] == user || items(&token[5]).contains(&principal(user))
}

pub(super) fn alter_tokens(run: &mut Run<'_>) -> CheckResult {
    let now_ms = run.broker.now.wall_ms;
    let period_ms = run.pick(&[DAY_MS / 2, DAY_MS / 3, 2 * DAY_MS, 9 * DAY_MS]);
    let Some(mut token) = run.maybe(&run.model.tokens.0) else {
        let owner = run.pick(&USERS);
        let renewers: Value = USERS.into_iter().filter(|_| run.one_in(3)).map(principal).collect();
        let request = json!({"owner_principal_type": "User", "owner_principal_name": owner,
            "renewers": renewers, "max_lifetime_ms": period_ms});
        let response = run.call("CreateDelegationToken", 3, &request)?;
        let [expiry, max] = [DAY_MS, 7 * DAY_MS].map(|limit| now_ms + period_ms.min(limit));
        run.model.tokens.put(1, json!([response["hmac"], expiry, max, owner, USERS[0], renewers]));
        return Ok(());
    };
    let (api, name, period_ms, limit_ms) = run.pick(&[
        ("RenewDelegationToken", "renew_period_ms", period_ms, DAY_MS),
        ("ExpireDelegationToken", "expiry_time_period_ms", period_ms, i64::MAX),
        ("ExpireDelegationToken", "expiry_time_period_ms", -1, 0),
    ]);
    run.user = run.pick(&[0, 1, 2]);
    let response = run.send(api, 0, &json!({"hmac": token[0], name: period_ms}))?;
    if !owns_or_renews(&token, USERS[std::mem::take(&mut run.user)]) {
        const OWNER_MISMATCH: i64 = 63;
        return check_code(api, &response, OWNER_MISMATCH);
    }
    check_code(api, &response, 0)?;
    if period_ms < 0 {
        run.model.tokens.remove(&token[0]);
        return Ok(());
    }
    token[1] = int(&token[2]).min(now_ms + period_ms.min(limit_ms)).into();
    run.model.tokens.put(1, token.clone());
    check_eq("expiry of a token", field(&response, "expiry_timestamp_ms"), &token[1])
}

pub(super) fn check(run: &mut Run<'_>) -> CheckResult {
    for (filter, selected) in [(all_acls(), run.model.acls.clone()), random_filter(run)] {
        Table::of(&run.call("DescribeAcls", 0, &filter)?, ACL_COLUMNS).check("ACLs", &selected)?;
    }
    let user = run.maybe(&USERS[1..]);
    let request = json!({"users": user.map(|name| json!({"name": name}))});
    let response = run.send("DescribeUserScramCredentials", 0, &request)?;
    let expected = run.model.credentials.filter(&|row| user.is_none_or(|user| row[0] == user));
    Table::of(&response, "user mechanism iterations").check("SCRAM credentials", &expected)?;
    let response =
        run.call("DescribeDelegationToken", 3, &json!({"owners": user.map(principal)}))?;
    let expected =
        run.model.tokens.filter(&|row| user.is_none_or(|user| owns_or_renews(row, user)));
    Table::of(&response, TOKEN_COLUMNS).check("delegation tokens", &expected)?;
    check_authorization(run)
}
