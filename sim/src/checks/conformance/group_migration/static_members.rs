//! Static members that rejoin with the other group protocol, and invalid requests from classic
//! members.

use kacrab_protocol::generated as k;
use verdict_core::wire::Request;

use super::{ClassicConsumer, assignment, describe_members, subscription};
use crate::checks::conformance::classic_group::list_group;
use crate::checks::conformance::consumer_group::{TestTopic, create_topics};
use crate::checks::conformance::harness::{check_eq, request};
use crate::checks::conformance::offsets::offset_delete_request;
use crate::checks::conformance::request_helpers::text;
use crate::checks::conformance::{
    BrokerHarness, CheckResult, classic_group, consumer_group, metrics,
};
use crate::workloads::client::error_codes::{
    FENCED_INSTANCE_ID, GROUP_ID_NOT_FOUND, GROUP_SUBSCRIBED_TO_TOPIC, ILLEGAL_GENERATION,
    INCONSISTENT_GROUP_PROTOCOL, NONE, UNKNOWN_MEMBER_ID,
};

/// Joins the group as a classic consumer with the given instance id.
fn join_classic(
    harness: &mut BrokerHarness<'_>,
    group: &str,
    topic: &str,
    instance: &str,
) -> CheckResult<ClassicConsumer> {
    let version = 1 + harness.pick(3) as i16;
    let mut client = classic_group::ClassicMember::new(group, &["range"], "");
    (client.protocol_type, client.instance) = ("consumer", Some(instance.to_owned()));
    client.protocols[0].1 = subscription(version, topic, &[], -1);
    let actual = request!(harness, 9, JoinGroup(client.join()));
    check_eq("error code of a static classic member's JoinGroup", actual.error_code, 0)?;
    (client.member, client.generation) =
        (actual.member_id.as_str().to_owned(), actual.generation_id);
    Ok(ClassicConsumer { client, version, topic: topic.to_owned() })
}

fn expect_stable(harness: &mut BrokerHarness<'_>, group: &str, kind: &str) -> CheckResult {
    let expected = ("consumer".to_owned(), "Stable".to_owned(), kind.to_owned());
    check_eq(
        "protocol type, state and group type in ListGroups",
        list_group(harness, group, "", "")?,
        Some(expected),
    )
}

/// Downgrades a group to the classic protocol member by member and upgrades it again. No member may
/// lose a partition.
pub(crate) fn rolling_migration(harness: &mut BrokerHarness<'_>) -> CheckResult {
    let group = harness.name("rolled");
    let topics = create_topics(harness, &[2, 1])?;
    let new = |member: &str, instance: &str| {
        let mut client = consumer_group::ConsumerMember::new(&group, member, &[0]);
        client.instance = Some(instance.to_owned());
        client
    };
    let mut clients = [new("a", "i0"), new("b", "i1")];
    let epoch = consumer_group::stabilize(harness, &mut clients, &topics)?;
    let mut classic_members = Vec::new();
    for (client, (instance, kind)) in clients.iter().zip([("i0", "consumer"), ("i1", "classic")]) {
        client.leave(harness, -2)?;
        let old = harness
            .with_write_fault(|harness| join_classic(harness, &group, &topics[0].name, instance))?;
        check_eq(
            "generation of a static member that rejoined with the classic protocol",
            old.client.generation,
            epoch,
        )?;
        old.expect_assignment(
            harness,
            &client.owned.values().flatten().copied().collect::<Vec<_>>(),
        )?;
        expect_stable(harness, &group, kind)?;
        check_rejections(harness, &old, &topics)?;
        classic_members.push(old);
    }
    metrics::check_metrics(harness)?;
    harness.maybe_restart()?;
    let mut back = new("c", "i0");
    harness.with_write_fault(|harness| back.heartbeat(harness, &topics))?;
    check_eq(
        "assignment and epoch of a static member that rejoined with the consumer protocol",
        (&back.owned, back.epoch),
        (&clients[0].owned, epoch),
    )?;
    expect_stable(harness, &group, "consumer")?;
    classic_members[0].expect_heartbeat(harness, FENCED_INSTANCE_ID)?;
    classic_members[1].expect_heartbeat(harness, NONE)?;
    metrics::check_metrics(harness)?;
    let id = classic_members[1].client.member.clone();
    let last = if harness.pick(2) == 0 { (&*id, None, NONE) } else { ("", Some("i1"), NONE) };
    for (member, instance, expected) in [
        ("x", None, UNKNOWN_MEMBER_ID),
        ("", Some("x"), UNKNOWN_MEMBER_ID),
        ("x", Some("i1"), FENCED_INSTANCE_ID),
        last,
    ] {
        let client = &mut classic_members[1].client;
        (client.member, client.instance) = (member.to_owned(), instance.map(str::to_owned));
        let actual = request!(harness, 5, LeaveGroup(client.leave()));
        check_eq(
            "member error code of a classic LeaveGroup",
            actual.members.first().map(|one| one.error_code),
            Some(expected),
        )?;
    }
    check_eq("member count after LeaveGroup", describe_members(harness, &group)?.len(), 1)?;
    check_upgrade_is_rejected(harness, &topics)
}

/// Checks rejections that are the same in classic groups and consumer groups.
fn check_rejections(
    harness: &mut BrokerHarness<'_>,
    old: &ClassicConsumer,
    topics: &[TestTopic],
) -> CheckResult {
    let sync = old.client.sync(&[]);
    let other = Some(text("other"));
    for (invalid, expected) in [
        (k::SyncGroupRequestData { generation_id: 77, ..sync.clone() }, ILLEGAL_GENERATION),
        (
            k::SyncGroupRequestData { protocol_type: other.clone(), ..sync.clone() },
            INCONSISTENT_GROUP_PROTOCOL,
        ),
        (
            k::SyncGroupRequestData { protocol_name: other, ..sync.clone() },
            INCONSISTENT_GROUP_PROTOCOL,
        ),
        (k::SyncGroupRequestData { member_id: text("x"), ..sync }, FENCED_INSTANCE_ID),
    ] {
        harness.expect_code(5, Request::SyncGroup(invalid), expected)?;
    }
    let [mut wrong_type, mut wrong_protocol] = [old.client.join(), old.client.join()];
    (wrong_type.protocol_type, wrong_protocol.protocols[0].name) = (text("other"), text("other"));
    harness.expect_code(9, Request::JoinGroup(wrong_type), INCONSISTENT_GROUP_PROTOCOL)?;
    harness.expect_code(9, Request::JoinGroup(wrong_protocol), INCONSISTENT_GROUP_PROTOCOL)?;
    harness.expect_code(
        0,
        offset_delete_request(&old.client.group, &topics[0].name, 0),
        GROUP_SUBSCRIBED_TO_TOPIC,
    )?;
    harness.expect_code(0, offset_delete_request(&old.client.group, &topics[1].name, 0), NONE)?;
    old.expect_heartbeat(harness, NONE)
}

/// Checks that a group is not upgraded if an assignment has user data from a custom assignor, which
/// would be lost.
fn check_upgrade_is_rejected(harness: &mut BrokerHarness<'_>, topics: &[TestTopic]) -> CheckResult {
    let group = harness.name("own-assignor");
    let old = join_classic(harness, &group, &topics[0].name, "i")?;
    let assigned = assignment(old.version, &old.topic, &[0, 1]);
    let assigned = [&assigned[..assigned.len() - 4], &[0, 0, 0, 1, 7]].concat().into();
    harness.expect_code(
        5,
        Request::SyncGroup(old.client.sync(&[(old.client.member.clone(), assigned)])),
        NONE,
    )?;
    let heartbeat =
        consumer_group::ConsumerMember::new(&group, "new", &[0]).heartbeat_request(topics);
    harness.expect_code(1, Request::ConsumerGroupHeartbeat(heartbeat), GROUP_ID_NOT_FOUND)?;
    expect_stable(harness, &group, "classic")
}
