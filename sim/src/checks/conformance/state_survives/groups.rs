//! Groups of every type and their offsets. Each group is named after its type.

use serde_json::{Value, json};

use super::json::{error_code, field, int, items, text};
use super::table::Table;
use super::{CheckResult, LATEST, Model, Run, TOPICS, check_code, check_eq, check_that, configs};

/// A group that only has offsets.
pub(super) const SIMPLE: &str = "simple";
pub(super) const CLASSIC: &str = "classic";
pub(super) const CONSUMER: &str = "consumer";
pub(super) const SHARE: &str = "share";
pub(super) const STREAMS: &str = "streams";
const WITH_OFFSETS: [&str; 4] = [SIMPLE, CLASSIC, CONSUMER, STREAMS];
pub(super) const WITH_MEMBERS: [&str; 4] = [CLASSIC, CONSUMER, SHARE, STREAMS];

const SHUTDOWN_APPLICATION: i64 = 4;
const NON_EMPTY_GROUP: i64 = 68;
const GROUP_ID_NOT_FOUND: i64 = 69;
const MEMBER_ID_REQUIRED: i64 = 79;

#[derive(Clone)]
pub(super) struct Member {
    pub(super) group: &'static str,
    pub(super) id: Value,
    epoch: i64,
    /// The session timeout that applied to its last heartbeat.
    pub(super) session_ms: i64,
    /// The epoch of the next heartbeat, if the response with the current one counts as lost.
    old_epoch: Option<i64>,
    /// The fields that the description of the member must have.
    attributes: Value,
    /// The fields with which a heartbeat acknowledges the assignment.
    owned: Value,
}

impl Member {
    /// Returns whether a classic member is known not to read a topic.
    fn ignores(&self, topic: &str) -> bool {
        let is_subscribed = |topic: &str| self.attributes["member_metadata"] == subscription(topic);
        TOPICS.into_iter().any(is_subscribed) && !is_subscribed(topic)
    }
}

/// Encodes version 0 of a consumer's subscription to one topic.
fn subscription(topic: &str) -> String {
    format!("\0\0\0\0\0\u{1}\0{}{topic}\0\0\0\0", char::from(topic.len() as u8))
}

impl Model {
    /// Removes committed and pending offsets.
    pub(super) fn remove_offsets(&mut self, is_removed: &dyn Fn(&Value) -> bool) {
        let pending = self.transactions.values_mut().map(|txn| &mut txn.offsets);
        pending.chain([&mut self.offsets]).for_each(|table| table.0.retain(|row| !is_removed(row)));
    }

    pub(super) fn member_of(&self, group: &str) -> Option<Member> {
        self.members.iter().find(|member| member.group == group).cloned()
    }
}

/// Returns the topics of a commit, and its row.
pub(super) fn random_offset(run: &Run<'_>, group: &str) -> (Value, Value) {
    let at = run.partition();
    let offset = run.pick(&[0, 1 << 40]) + run.below(50);
    let epoch = run.pick(&[-1, 0, 7]);
    let metadata = run.pick(&["", "note", "another note"]);
    let topics = json!({"name": at.topic, "topic_id": at.id, "partitions": {
        "partition_index": at.index, "committed_offset": offset, "committed_leader_epoch": epoch,
        "committed_metadata": metadata}});
    (topics, json!([group, at.topic, at.index, offset, epoch, metadata]))
}

pub(super) fn commit_offset(run: &mut Run<'_>) -> CheckResult {
    let member = run.model.member_of(run.pick(&WITH_OFFSETS));
    let group = member.as_ref().map_or(SIMPLE, |member| member.group);
    let (topics, row) = random_offset(run, group);
    let request = json!({"group_id": group, "topics": topics,
        "retention_time_ms": run.pick(&[-1, 9_000_000]),
        "generation_id_or_member_epoch": member.as_ref().map_or(-1, |member| member.epoch),
        "member_id": member.map(|member| member.id)});
    let least = match group {
        CONSUMER | STREAMS => 9,
        _ if row[4] == -1 => 0,
        _ => 6,
    };
    run.call("OffsetCommit", least, &request)?;
    run.model.remove_offsets(&|other| items(other)[..3] == items(&row)[..3]);
    run.model.offsets.0.push(row);
    Ok(())
}

pub(super) fn check_zombie(run: &mut Run<'_>) -> CheckResult {
    match run.model.member_of(run.pick(&[CLASSIC, CONSUMER, STREAMS])) {
        Some(member) => check_zombie_of(run, &member),
        None => Ok(()),
    }
}

/// Checks that a commit is rejected if any part of the member's identity is wrong.
fn check_zombie_of(run: &mut Run<'_>, member: &Member) -> CheckResult {
    let (topics, _) = random_offset(run, member.group);
    let mut request = json!({"group_id": member.group, "member_id": member.id, "topics": topics,
        "generation_id_or_member_epoch": member.epoch});
    match run.below(3) {
        0 => request["member_id"] = "unknown".into(),
        // The other groups accept an older epoch for a partition that the member has kept.
        1 if member.group == CLASSIC => {
            request["generation_id_or_member_epoch"] = (member.epoch - 1).into();
        }
        _ => request["generation_id_or_member_epoch"] = (member.epoch + 1).into(),
    }
    run.on_copy(&mut |run| {
        let mut request = request.clone();
        let response = if run.one_in(3) {
            run.send("OffsetCommit", 9, &request)?
        } else {
            merge(&mut request, &begin_with_group(run, member.group)?);
            let newest = if run.model.transaction_version == 2 { 6 } else { 4 };
            run.send_at("TxnOffsetCommit", run.version(3, newest), &request)?
        };
        check_that(&format!("the commit {request} is rejected"), error_code(&response) != 0)
    })
}

/// Begins a transaction that the model does not follow, and adds a group to it. Returns the fields of
/// a TxnOffsetCommit request that identify both.
pub(super) fn begin_with_group(run: &mut Run<'_>, group: &str) -> CheckResult<Value> {
    let init = json!({"transactional_id": "other", "transaction_timeout_ms": 9_000,
        "producer_id": -1, "producer_epoch": -1});
    let producer = run.call("InitProducerId", 0, &init)?;
    let request = json!({"transactional_id": "other", "group_id": group,
        "producer_id": producer["producer_id"], "producer_epoch": producer["producer_epoch"]});
    run.call("AddOffsetsToTxn", 0, &request)?;
    Ok(request)
}

pub(super) fn delete_offset_or_group(run: &mut Run<'_>) -> CheckResult {
    if let Some(row) = run.maybe(&run.model.offsets.0) {
        let request = json!({"group_id": row[0],
            "topics": {"name": row[1], "partitions": {"partition_index": row[2]}}});
        let is_deleted = error_code(&run.send("OffsetDelete", 0, &request)?) == 0;
        if row[0] == CLASSIC
            && let Some(member) = run.model.member_of(CLASSIC)
        {
            check_eq(
                "whether a member allows OffsetDelete",
                is_deleted,
                member.ignores(text(&row[1])),
            )?;
        }
        if is_deleted {
            run.model.remove_offsets(&|other| items(other)[..3] == items(&row)[..3]);
            return Ok(());
        }
        return check_that(
            "only members prevent OffsetDelete",
            run.model.member_of(text(&row[0])).is_some(),
        );
    }
    let group = run.pick(&[SIMPLE, CLASSIC, CONSUMER, SHARE, STREAMS]);
    let response = run.send("DeleteGroups", 0, &json!({"groups_names": group}))?;
    let has_pending =
        group == SIMPLE && run.model.transactions.values().any(|txn| !txn.offsets.0.is_empty());
    let may_have_pending =
        group == SIMPLE && run.model.transactions.values().any(|txn| txn.has_sent_offsets);
    if may_have_pending && error_code(&response) == NON_EMPTY_GROUP {
        return Ok(());
    }
    if has_pending || run.model.member_of(group).is_some() {
        return check_code("DeleteGroups", &response, NON_EMPTY_GROUP);
    }
    if error_code(&response) != GROUP_ID_NOT_FOUND {
        check_code("DeleteGroups", &response, 0)?;
    }
    run.model.remove_offsets(&|row| row[0] == group);
    if group == SHARE {
        run.model.deliveries.0.clear();
    }
    let listed = Table::of(&run.call("ListGroups", 0, &Value::Null)?, "group_id");
    check_eq("a deleted group", listed.get(&group.into()), None)
}

/// The classic group has at most one member, because requests are sequential.
pub(super) fn change_classic_member(run: &mut Run<'_>) -> CheckResult {
    if let Some(Member { id, .. }) = run.model.member_of(CLASSIC) {
        run.model.members.retain(|member| member.group != CLASSIC);
        let request = json!({"group_id": CLASSIC, "member_id": id, "members": {"member_id": id}});
        return run.call("LeaveGroup", 0, &request).map(drop);
    }
    let instance = run.maybe(&["static-1", "static-2"]);
    let protocol_type = run.pick(&["connect", "consumer"]);
    let topic = run.pick(&TOPICS);
    let metadata = if protocol_type == "consumer" { subscription(topic) } else { topic.to_owned() };
    let assignment = run.pick(&["assignment", "other assignment"]);
    let session_ms = run.pick(&[50_000, 90_000]);
    let mut request = json!({"group_id": CLASSIC, "group_instance_id": instance,
        "session_timeout_ms": session_ms, "rebalance_timeout_ms": 70_000,
        "protocol_type": protocol_type,
        "protocols": {"name": run.pick(&["eager", "sticky"]), "metadata": metadata}});
    let mut joined = run.send("JoinGroup", if instance.is_some() { 5 } else { 0 }, &request)?;
    let id = joined["member_id"].clone();
    if error_code(&joined) == MEMBER_ID_REQUIRED {
        request["member_id"] = id.clone();
        joined = run.call("JoinGroup", 4, &request)?;
    }
    let epoch = int(&joined["generation_id"]);
    let request = json!({"group_id": CLASSIC, "generation_id": epoch, "member_id": id,
        "protocol_type": request["protocol_type"], "protocol_name": joined["protocol_name"],
        "assignments": {"member_id": id, "assignment": assignment}});
    let attributes = json!({"group_instance_id": instance, "client_id": run.client_id,
        "member_metadata": metadata, "member_assignment": assignment});
    let member = Member {
        group: CLASSIC,
        id,
        epoch,
        session_ms,
        old_epoch: None,
        attributes,
        owned: Value::Null,
    };
    check_zombie_of(run, &member)?;
    run.call("SyncGroup", 0, &request)?;
    run.model.members.push(member);
    Ok(())
}

/// Lets a member of the consumer, share or streams group join, change, reconcile or leave.
pub(super) fn change_member(run: &mut Run<'_>) -> CheckResult {
    let group = run.pick(&[CONSUMER, SHARE, STREAMS]);
    let id = json!(run.pick(&["first", "second"]));
    let Some(at) =
        run.model.members.iter().position(|member| member.group == group && member.id == id)
    else {
        return join(run, group, id);
    };
    let mut member = run.model.members.remove(at);
    match run.below(3) {
        0 => member.epoch = -1,
        1 => merge(&mut member.attributes, &random_attributes(run, group)),
        _ => {}
    }
    heartbeat(run, member, json!({}))
}

fn merge(target: &mut Value, fields: &Value) {
    for (name, value) in fields.as_object().into_iter().flatten().filter(|field| !field.1.is_null())
    {
        target[name] = value.clone();
    }
}

fn random_attributes(run: &Run<'_>, group: &str) -> Value {
    let topics = run.pick(&[&TOPICS[..], &TOPICS[..], &TOPICS[..1], &TOPICS[1..]]);
    let mut attributes = match group {
        CONSUMER if run.one_in(3) => {
            json!({"subscribed_topic_names": [], "subscribed_topic_regex": run.pick(&["orders.*", "pay.*"])})
        }
        CONSUMER => json!({"subscribed_topic_names": topics,
            "subscribed_topic_regex": run.maybe(&["orders.*", "pay.*"])}),
        SHARE => json!({"subscribed_topic_names": topics}),
        _ => json!({"process_id": run.pick(&["process-1", "process-2"]),
            "user_endpoint": {"host": run.pick(&["a", "b"]), "port": run.pick(&[80, 8_080])},
            "client_tags": [{"key": "zone", "value": run.pick(&["east", "west"])}]}),
    };
    attributes["rack_id"] = run.maybe(&["rack-1", "rack-2"]).into();
    attributes
}

pub(super) fn join(run: &mut Run<'_>, group: &'static str, id: Value) -> CheckResult {
    let mut attributes = json!({});
    merge(&mut attributes, &random_attributes(run, group));
    join_with(run, group, id, attributes)
}

pub(super) fn join_with(
    run: &mut Run<'_>,
    group: &'static str,
    id: Value,
    mut attributes: Value,
) -> CheckResult {
    let mut request = json!({});
    let mut owned = json!({});
    if group == CONSUMER {
        attributes["instance_id"] = run.maybe(&[format!("static-{}", text(&id))]).into();
        request["server_assignor"] = run.maybe(&["range", "uniform"]).into();
        owned = json!({"topic_partitions": []});
    } else if group == STREAMS {
        request["topology"] = json!({"epoch": 3, "subtopologies": [
            {"subtopology_id": "a", "source_topics": TOPICS[0], "repartition_sink_topics": "keyed"},
            {"subtopology_id": "b", "repartition_source_topics": {"name": "keyed", "partitions": 2},
                "state_changelog_topics": {"name": "changelog", "replication_factor": 1,
                    "topic_configs": {"key": "retention.ms", "value": "55000000"}}}]});
        run.model.may_shut_down &= run.model.member_of(STREAMS).is_some();
        owned = json!({"active_tasks": [], "standby_tasks": [], "warmup_tasks": []});
    }
    heartbeat(
        run,
        Member { group, id, epoch: 0, session_ms: 0, old_epoch: None, attributes, owned },
        request,
    )
}

/// Sends a heartbeat, and adds the member to the model unless it has left.
fn heartbeat(run: &mut Run<'_>, mut member: Member, mut request: Value) -> CheckResult {
    let api = match member.group {
        CONSUMER => "ConsumerGroupHeartbeat",
        SHARE => "ShareGroupHeartbeat",
        _ => "StreamsGroupHeartbeat",
    };
    let header = json!({"group_id": member.group, "member_id": member.id,
        "member_epoch": member.epoch});
    [&header, &member.attributes, &member.owned]
        .iter()
        .for_each(|fields| merge(&mut request, fields));
    if let Some(epoch) = member.old_epoch.take()
        && member.epoch > 0
    {
        request["member_epoch"] = epoch.into();
        for (name, _) in member.owned.as_object().into_iter().flatten() {
            request[name] = json!([]);
        }
    }
    if member.group != SHARE {
        request["rebalance_timeout_ms"] = 80_000.into();
    }
    if member.group == STREAMS && run.one_in(6) {
        request["shutdown_application"] = true.into();
        run.model.may_shut_down = true;
    }
    let response = run.call(api, (member.group == CONSUMER).into(), &request)?;
    let shuts_down = items(&response["status"])
        .iter()
        .any(|status| status["status_code"] == SHUTDOWN_APPLICATION);
    check_that("a shutdown was requested", !shuts_down || run.model.may_shut_down)?;
    if member.epoch < 0 {
        return Ok(());
    }
    if member.epoch > 0 && run.one_in(2) {
        member.old_epoch = Some(member.epoch);
    }
    member.epoch = int(&response["member_epoch"]);
    for (name, owned) in member.owned.as_object_mut().into_iter().flatten() {
        if let assigned @ Value::Array(_) = field(&response, name) {
            *owned = assigned.clone();
        }
    }
    let config = |name, default| configs::of_group(run, member.group, name).unwrap_or(default);
    member.session_ms = config("session.timeout.ms", 45_000);
    if member.group == STREAMS {
        let interval = int(&response["task_offset_interval_ms"]);
        check_eq("task offset interval", interval, config("task.offset.interval.ms", 60_000))?;
        let lag = config("acceptable.recovery.lag", 10_000);
        // Only version 1 has the field.
        check_eq("recovery lag", response["acceptable_recovery_lag"].as_i64().unwrap_or(lag), lag)?;
    }
    let expected = config("heartbeat.interval.ms", 5_000);
    let interval = int(&response["heartbeat_interval_ms"]);
    // A share member polls faster while its partitions are initialized.
    let is_polling = member.group == SHARE && interval < 5_000;
    run.model.members.push(member);
    if is_polling { Ok(()) } else { check_eq("heartbeat interval", interval, expected) }
}

/// Sends a heartbeat of each member of a group.
pub(super) fn heartbeat_all(run: &mut Run<'_>, group: &str) -> CheckResult {
    let members: Vec<_> =
        run.model.members.extract_if(.., |member| member.group == group).collect();
    for member in members {
        if group == CLASSIC {
            let request =
                json!({"group_id": CLASSIC, "member_id": member.id, "generation_id": member.epoch});
            run.call("Heartbeat", 0, &request)?;
            run.model.members.push(member);
        } else {
            heartbeat(run, member, json!({}))?;
        }
    }
    Ok(())
}

/// Returns each group with the API and the request that describe it.
pub(super) fn describe_requests() -> [(&'static str, &'static str, Value); 4] {
    [
        (CLASSIC, "DescribeGroups", json!({"groups": CLASSIC})),
        (CONSUMER, "ConsumerGroupDescribe", json!({"group_ids": CONSUMER})),
        (SHARE, "ShareGroupDescribe", json!({"group_ids": SHARE})),
        (STREAMS, "StreamsGroupDescribe", json!({"group_ids": STREAMS})),
    ]
}

pub(super) fn offset_fetch(require_stable: bool) -> Value {
    let groups = WITH_OFFSETS.map(|group| json!({"group_id": group, "member_epoch": -1}));
    json!({"groups": groups, "require_stable": require_stable})
}

pub(super) fn check(run: &mut Run<'_>) -> CheckResult {
    let response = run.send_at("OffsetFetch", run.version(8, 9), &offset_fetch(false))?;
    let columns = "group_id name partition_index committed_offset committed_leader_epoch metadata";
    Table::of(&response, columns).check("committed offsets", &run.model.offsets)?;
    for (group, api, request) in describe_requests() {
        let response = run.send(api, LATEST, &request)?;
        let described = items(field(&response, "members"));
        let members: Vec<_> =
            run.model.members.iter().filter(|member| member.group == group).collect();
        check_eq("number of members", described.len(), members.len())?;
        for member in members {
            let actual = described.iter().find(|other| other["member_id"] == member.id);
            for (name, value) in member.attributes.as_object().into_iter().flatten() {
                check_eq(name, actual.map(|found| &found[name]), Some(value))?;
            }
        }
    }
    let columns = "group_id group_state group_type";
    let all = Table::of(&run.call("ListGroups", LATEST, &Value::Null)?, columns);
    let state = run.maybe(&["Stable", "Empty", "Reconciling"]);
    let kind = run.maybe(&[CLASSIC, CONSUMER, SHARE, STREAMS]);
    let response =
        run.call("ListGroups", LATEST, &json!({"states_filter": state, "types_filter": kind}))?;
    let expected = all.filter(&|row| {
        state.is_none_or(|state| row[1] == state) && kind.is_none_or(|kind| row[2] == kind)
    });
    Table::of(&response, columns).check("filtered groups", &expected)?;
    for group in WITH_MEMBERS {
        if run.model.member_of(group).is_some() {
            let listed = all.get(&group.into()).map(|row| text(&row[2]));
            check_eq("type of a listed group", listed, Some(group))?;
        }
        heartbeat_all(run, group)?;
    }
    let Some(member) = run.model.member_of(CLASSIC) else { return Ok(()) };
    let topic = run.partition().topic;
    let request = json!({"group_id": CLASSIC, "topics": {"name": topic, "partitions": {}}});
    let is_deleted = error_code(&run.send("OffsetDelete", 0, &request)?) == 0;
    if is_deleted {
        run.model.offsets.remove(&json!([CLASSIC, topic, 0]));
    }
    check_eq("whether a loaded member allows OffsetDelete", is_deleted, member.ignores(topic))
}
