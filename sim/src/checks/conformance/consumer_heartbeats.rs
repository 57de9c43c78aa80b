//! ConsumerGroupHeartbeat: validation, the contents of responses, and timeouts.

use kacrab_protocol::generated::ConsumerGroupHeartbeatRequestData as Beat;
use verdict_core::wire::Request;

use super::consumer_group::{
    ConsumerMember, REBALANCE_MS, TestTopic, create_topics, partition_count, stabilize,
};
use super::dynamic_config::{GROUP, alter_config};
use super::harness::{check_eq, request};
use super::request_helpers::{create, delete, list_group, text};
use super::{BrokerHarness, CheckResult};
use crate::workloads::client::error_codes::{
    FENCED_MEMBER_EPOCH, INVALID_REQUEST, NONE, UNKNOWN_MEMBER_ID,
};

pub(crate) fn heartbeat_handling(harness: &mut BrokerHarness<'_>) -> CheckResult {
    let group = harness.name("beats");
    let topics = create_topics(harness, &[2])?;
    let mut clients = vec![ConsumerMember::new(&group, "m1", &[0])];
    check_malformed(harness, &clients[0].heartbeat_request(&topics))?;
    let first = stabilize(harness, &mut clients, &topics)?;
    // A full request gets a full response.
    for fields in 0..16 {
        let heartbeat = clients[0].heartbeat_request(&topics);
        let heartbeat = Beat {
            rebalance_timeout_ms: if fields & 1 > 0 { REBALANCE_MS } else { -1 },
            topic_partitions: heartbeat.topic_partitions.clone().filter(|_| fields & 2 > 0),
            subscribed_topic_names: (fields & 4 > 0).then(|| vec![text(&topics[0].name)]),
            subscribed_topic_regex: (fields & 8 > 0).then(|| text("")),
            ..heartbeat
        };
        let actual = request!(harness, 1, ConsumerGroupHeartbeat(heartbeat));
        let expected = (fields, first, fields & 3 == 3 && fields > 3);
        check_eq(
            "request field mask, member epoch and presence of an assignment in the response",
            (fields, actual.member_epoch, actual.assignment.is_some()),
            expected,
        )?;
    }
    check_assignment_interval(harness, &mut clients, &topics)?;
    if harness.pick(2) == 1 {
        return check_rebalance_timeout(harness, &mut clients, &topics);
    }
    // The response with the new epoch is lost. The previous epoch is accepted only if the member
    // owns no partitions outside its assignment.
    let mut stale = clients[0].clone();
    clients[0].heartbeat(harness, &topics)?;
    let without_partitions = Beat { topic_partitions: None, ..stale.heartbeat_request(&topics) };
    harness.expect_code(
        1,
        Request::ConsumerGroupHeartbeat(without_partitions),
        FENCED_MEMBER_EPOCH,
    )?;
    ConsumerMember { owned: [(0, [0, 1].into())].into(), ..stale.clone() }.expect_heartbeat_code(
        harness,
        &topics,
        FENCED_MEMBER_EPOCH,
    )?;
    ConsumerMember { epoch: first - 1, ..stale.clone() }.expect_heartbeat_code(
        harness,
        &topics,
        FENCED_MEMBER_EPOCH,
    )?;
    stale.heartbeat(harness, &topics)?;
    check_eq("member epoch after a retry with the previous epoch", stale.epoch, first + 1)
}

fn check_malformed(harness: &mut BrokerHarness<'_>, join: &Beat) -> CheckResult {
    let changes: [fn(&mut Beat); 10] = [
        |heartbeat| heartbeat.member_id = text(" "),
        |heartbeat| heartbeat.group_id = text(" "),
        |heartbeat| heartbeat.instance_id = Some(text(" ")),
        |heartbeat| heartbeat.rack_id = Some(text("")),
        |heartbeat| heartbeat.topic_partitions = None,
        |heartbeat| heartbeat.topic_partitions = Some(vec![Default::default()]),
        |heartbeat| heartbeat.subscribed_topic_names = None,
        |heartbeat| heartbeat.member_epoch = -2,
        |heartbeat| heartbeat.member_epoch = -3,
        |heartbeat| heartbeat.member_id = text(&"m".repeat(40_000)),
    ];
    for change in changes {
        let mut heartbeat = join.clone();
        change(&mut heartbeat);
        harness.expect_code(1, Request::ConsumerGroupHeartbeat(heartbeat), INVALID_REQUEST)?;
    }
    // In version 0 the coordinator generates the member id.
    for (member_epoch, expected) in [(1, INVALID_REQUEST), (-1, INVALID_REQUEST), (0, NONE)] {
        let group_id = text(&harness.name("nameless"));
        let member_id = text("");
        let heartbeat = Beat { group_id, member_id, member_epoch, ..join.clone() };
        harness.expect_code(0, Request::ConsumerGroupHeartbeat(heartbeat), expected)?;
    }
    Ok(())
}

/// Checks that a new member does not trigger an assignment before the group's assignment interval
/// has elapsed.
fn check_assignment_interval(
    harness: &mut BrokerHarness<'_>,
    clients: &mut Vec<ConsumerMember>,
    topics: &[TestTopic],
) -> CheckResult {
    let group = clients[0].group.clone();
    let name = "consumer.assignment.interval.ms";
    check_eq(
        "error code of setting the group's assignment interval",
        alter_config(harness, GROUP, &group, name, Some("15000"))?,
        0,
    )?;
    clients.push(ConsumerMember::new(&group, "m2", &[0]));
    for (state, keeps) in [("Assigning", 2), ("Reconciling", 1)] {
        clients[1].heartbeat(harness, topics)?;
        clients[0].heartbeat(harness, topics)?;
        check_eq(
            "partition counts of the two members",
            (partition_count(&clients[0]), partition_count(&clients[1])),
            (keeps, 0),
        )?;
        check_eq(
            "group state",
            list_group(harness, &group)?.map(|group| group.group_state),
            Some(text(state)),
        )?;
        harness.advance_clock(15_000);
    }
    Ok(())
}

/// Checks that a member that does not revoke its partitions within the rebalance timeout is fenced,
/// even though it sends heartbeats.
fn check_rebalance_timeout(
    harness: &mut BrokerHarness<'_>,
    clients: &mut [ConsumerMember],
    topics: &[TestTopic],
) -> CheckResult {
    clients[0].owned = [(0, [0, 1].into())].into();
    harness.maybe_restart()?;
    for (ms, code, owned) in [(REBALANCE_MS as u64 - 500, NONE, 0), (600, UNKNOWN_MEMBER_ID, 2)] {
        harness.sleep(ms)?;
        clients[0].expect_heartbeat_code(harness, topics, code)?;
        clients[1].heartbeat(harness, topics)?;
        check_eq("partition count of the other member", partition_count(&clients[1]), owned)?;
    }
    Ok(())
}

/// Checks that regexes are resolved when they are new or when topics change, at most every ten
/// seconds, and that each change of the matched topics bumps the epoch once.
pub(crate) fn regex_refresh(harness: &mut BrokerHarness<'_>) -> CheckResult {
    let group = harness.name("matched");
    let mut topics = create_topics(harness, &[2])?;
    let client = |member, pattern| ConsumerMember {
        pattern: Some(pattern),
        ..ConsumerMember::new(&group, member, &[])
    };
    let mut clients = vec![ConsumerMember::new(&group, "m0", &[0])];
    let mut epoch = stabilize(harness, &mut clients, &topics)?;
    let mut then = |harness: &mut BrokerHarness<'_>,
                    clients: &mut [ConsumerMember],
                    topics: &[TestTopic],
                    (more, all)| {
        epoch += more;
        stabilize(harness, clients, topics)?;
        let actual = (
            stabilize(harness, clients, topics)?,
            clients.iter().map(partition_count).sum::<usize>(),
        );
        check_eq("group epoch and number of assigned partitions", actual, (epoch, all))
    };
    for member in ["m1", "m2"] {
        clients.push(client(member, harness.name("topic-.*")));
        then(harness, &mut clients, &topics, (1, 2))?;
    }
    let name = harness.name("topic-later");
    let id = create(harness, &name, 1, &[])?;
    topics.push(TestTopic { name: name.clone(), id, partitions: 1 });
    then(harness, &mut clients, &topics, (0, 2))?;
    harness.advance_clock(10_001);
    then(harness, &mut clients, &topics, (1, 3))?;
    clients.remove(2).leave(harness, -1)?;
    harness.advance_clock(10_001);
    then(harness, &mut clients, &topics, (1, 3))?;
    clients.push(client("m3", harness.name("topic-0")));
    then(harness, &mut clients, &topics, (1, 3))?;
    delete(harness, &name)?;
    then(harness, &mut clients, &topics, (1, 2))?;
    // The periodic refresh detects that the topic was deleted.
    harness.advance_clock(600_001);
    then(harness, &mut clients, &topics, (1, 2))
}
