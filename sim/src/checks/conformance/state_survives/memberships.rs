//! What the members of every type of group are assigned, and when they expire.

use serde_json::{Value, json};
use verdict_collections::IndirectSort;

use super::groups::{CLASSIC, CONSUMER, Member, SHARE, STREAMS, WITH_MEMBERS};
use super::json::{field, int, items, text};
use super::reconfigured::Setting;
use super::table::Table;
use super::{
    CheckResult, LATEST, Run, TOPICS, check_eq, check_that, configs, groups, reconfigured,
    transitions,
};

const WITH_ASSIGNORS: [&str; 3] = [CONSUMER, SHARE, STREAMS];
/// Enough for a revocation and an assignment, even if every other response counts as lost.
const HEARTBEATS_MAX: usize = 12;
/// The subtopologies of the streams group. The second has a state store and two tasks.
const STATELESS: &str = "a";
const STATEFUL: &str = "b";

fn describe(run: &mut Run<'_>, group: &str) -> CheckResult<Value> {
    let mut requests = groups::describe_requests().into_iter();
    let (_, api, request) = requests.find(|entry| entry.0 == group).expect("the group has members");
    Ok(run.send(api, LATEST, &request)?["groups"][0].take())
}

/// Checks that heartbeats lead to the assignment that the current topics and settings call for.
pub(super) fn check_assignment(run: &mut Run<'_>) -> CheckResult {
    let group = run.pick(&WITH_ASSIGNORS);
    if run.one_in(2) {
        configs::alter_group_config(run, group)?;
    }
    if run.model.member_of(group).is_none() {
        return Ok(());
    }
    let mut result = Ok(());
    for _ in 0..HEARTBEATS_MAX {
        groups::heartbeat_all(run, group)?;
        let described = describe(run, group)?;
        let members = items(&described["members"]);
        result = if group == STREAMS {
            check_tasks(run, members)
        } else {
            check_partitions(run, group, members)
        };
        if result.is_ok() {
            break;
        }
        run.broker.pass_ms(20)?;
    }
    result
}

fn check_partitions(run: &Run<'_>, group: &str, members: &[Value]) -> CheckResult {
    for at in run.partitions() {
        let names_topic =
            |member: &&Value| items(&member["subscribed_topic_names"]).contains(&at.topic.into());
        let is_owner = |member: &&Value| {
            let owned = Table::of(&member["assignment"], "topic_name partitions");
            owned.get(&at.topic.into()).is_some_and(|row| items(&row[1]).contains(&at.index.into()))
        };
        let owners: Vec<_> = members.iter().filter(is_owner).collect();
        let what = format!("{}-{} in the {group} group", at.topic, at.index);
        // A pattern is evaluated only at intervals.
        let may_own = |member: &&Value| {
            names_topic(member) || !text(&member["subscribed_topic_regex"]).is_empty()
        };
        check_that(&format!("only subscribers own {what}"), owners.iter().all(may_own))?;
        check_that(&format!("{what} has at most one owner"), group == SHARE || owners.len() <= 1)?;
        let has_part = |member: &Value| {
            Table::of(&member["assignment"], "topic_name").get(&at.topic.into()).is_some()
        };
        let is_subscribed = members.iter().any(|member| names_topic(&member) || has_part(member));
        // As in Kafka, a member that changes its pattern releases its partitions at once, but keeps
        // its target until the new pattern has been evaluated.
        let has_outdated_target = |member: &Value| {
            let target = Table::of(&member["target_assignment"], "topic_name partitions");
            let row = target.get(&at.topic.into());
            let is_target = row.is_some_and(|row| items(&row[1]).contains(&at.index.into()));
            is_target && may_own(&member) && !names_topic(&member) && !has_part(member)
        };
        let is_assigned = !owners.is_empty() || members.iter().any(has_outdated_target);
        check_that(&format!("{what} is assigned"), !is_subscribed || is_assigned)?;
    }
    Ok(())
}

fn check_tasks(run: &Run<'_>, members: &[Value]) -> CheckResult {
    let count = |role: &str, subtopology: &str| -> usize {
        let tasks = members.iter().flat_map(|member| items(&member["assignment"][role]));
        let tasks = tasks.filter(|task| task["subtopology_id"] == subtopology);
        tasks.map(|task| items(&task["partitions"]).len()).sum()
    };
    let inputs = run.model.topics.get(TOPICS[0]).map_or(0, |topic| topic.logs.len());
    let stateful = if inputs == 0 { 0 } else { 2 };
    check_eq("stateless tasks", count("active_tasks", STATELESS), inputs)?;
    check_eq("stateful tasks", count("active_tasks", STATEFUL), stateful)?;
    let has_two_processes =
        members.iter().any(|member| member["process_id"] != members[0]["process_id"]);
    let replicas = configs::of_group(run, STREAMS, "num.standby.replicas").unwrap_or(0);
    let standbys = if has_two_processes && replicas > 0 { stateful } else { 0 };
    check_eq("standby tasks", count("standby_tasks", STATEFUL), standbys)
}

/// Checks that each silent member is removed after its own session timeout.
pub(super) fn check_session_timeouts(run: &mut Run<'_>) -> CheckResult {
    const MARGIN_MS: i64 = 1_500;
    for group in WITH_MEMBERS.repeat(2) {
        if group != CLASSIC && run.one_in(2) {
            let name = format!("{group}.session.timeout.ms");
            let value = run.pick(&["46000", "60000"]);
            reconfigured::set_for_group(run, group, &name, &value)?;
            run.model.configs.put(3, json!([configs::GROUP, group, name, value]));
        }
        groups::heartbeat_all(run, group)?;
    }
    if run.one_in(2) {
        transitions::crash(run)?;
    }
    let began_ms = run.broker.now.wall_ms;
    let members = run.model.members.clone();
    let mut times: Vec<_> = members
        .iter()
        .flat_map(|member| [member.session_ms - MARGIN_MS, member.session_ms + MARGIN_MS])
        .collect();
    times.order_by_key(|ms| *ms);
    for ms in times {
        run.broker.pass_ms((began_ms + ms - run.broker.now.wall_ms).max(0) as u64)?;
        for Member { group, id, session_ms, .. } in &members {
            let described = Table::of(&describe(run, group)?, "member_id");
            let what = format!(
                "whether a {group} member with a session of {session_ms} ms exists after {ms} ms"
            );
            check_eq(&what, described.get(id).is_some(), ms < *session_ms)?;
        }
    }
    Ok(())
}

/// Checks that a group computes its next assignment when its interval has passed, and not before.
pub(super) fn check_assignment_interval(run: &mut Run<'_>) -> CheckResult {
    const INTERVAL_MS: u64 = 3_000;
    let group = run.pick(&WITH_ASSIGNORS);
    let attributes = match group {
        STREAMS => json!({"process_id": "process"}),
        _ => json!({"subscribed_topic_names": TOPICS}),
    };
    groups::join_with(run, group, "early".into(), attributes.clone())?;
    let setting =
        Setting::new(&format!("{group}.assignment.interval.ms"), &INTERVAL_MS, &["0", "14000"]);
    reconfigured::group(run, group, &[setting])?;
    groups::join_with(run, group, "late".into(), attributes)?;
    for is_due in [false, true] {
        groups::heartbeat_all(run, group)?;
        let described = describe(run, group)?;
        let is_current =
            int(field(&described, "assignment_epoch")) == int(&described["group_epoch"]);
        check_eq(&format!("whether the {group} group has a new assignment"), is_current, is_due)?;
        run.broker.pass_ms(INTERVAL_MS)?;
    }
    Ok(())
}
