//! Classic group rebalances: what triggers one, and which members it waits for.

use verdict_core::wire::Request;

use super::classic_group::{
    ClassicMember, await_join, commit, describe, expect_heartbeats, rebalance,
};
use super::harness::{check_eq, check_that, request};
use super::{BrokerHarness, CheckResult, metrics};
use crate::workloads::client::error_codes::{
    FENCED_INSTANCE_ID, GROUP_ID_NOT_FOUND, GROUP_MAX_SIZE_REACHED, INCONSISTENT_GROUP_PROTOCOL,
    INVALID_GROUP_ID, INVALID_REQUEST, NONE, REBALANCE_IN_PROGRESS, UNKNOWN_MEMBER_ID,
};

fn expect_state(
    harness: &mut BrokerHarness<'_>,
    group: &str,
    expected: (&str, usize),
) -> CheckResult {
    let actual = describe(harness, group)?;
    check_eq(
        "group state and member count",
        (actual.group_state.as_str(), actual.members.len()),
        expected,
    )
}

/// Sends JoinGroup without waiting for the response, then advances the time by `ms`.
fn join(harness: &mut BrokerHarness<'_>, client: &mut ClassicMember, ms: u64) -> CheckResult {
    client.obtain_member_id(harness)?;
    client.pending_join = Some(harness.send(9, Request::JoinGroup(client.join())));
    harness.sleep(ms)
}

pub(crate) fn rebalances(harness: &mut BrokerHarness<'_>) -> CheckResult {
    let group = harness.name("rounds");
    let client = |metadata| ClassicMember {
        rebalance_ms: 900,
        ..ClassicMember::new(&group, &["p"], metadata)
    };
    for (invalid, expected) in [
        (ClassicMember { group: String::new(), ..client("") }, INVALID_GROUP_ID),
        (ClassicMember { group: "g".repeat(40_000), ..client("") }, INVALID_GROUP_ID),
        (ClassicMember { instance: Some("i".repeat(32_731)), ..client("") }, INVALID_REQUEST),
        (ClassicMember { protocol_type: "", ..client("") }, INCONSISTENT_GROUP_PROTOCOL),
        (ClassicMember { protocols: Vec::new(), ..client("") }, INCONSISTENT_GROUP_PROTOCOL),
    ] {
        harness.expect_code(9, Request::JoinGroup(invalid.join()), expected)?;
    }
    check_eq(
        "error code of DescribeGroups after only invalid joins",
        describe(harness, &group)?.error_code,
        GROUP_ID_NOT_FOUND,
    )?;
    // The first rebalance waits for 200 ms, and again if another member joined in the meantime.
    let mut clients = vec![client("one"), client("two")];
    join(harness, &mut clients[0], 50)?;
    join(harness, &mut clients[1], 220)?;
    expect_state(harness, &group, ("PreparingRebalance", 2))?;
    harness.sleep(180)?;
    expect_state(harness, &group, ("CompletingRebalance", 2))?;
    harness.expect_code(8, commit(&group, &clients[0].member, 1), REBALANCE_IN_PROGRESS)?;
    let again = request!(harness, 9, JoinGroup(clients[0].join()));
    check_eq(
        "generation and member count of a retried JoinGroup",
        (again.generation_id, again.members.len()),
        (1, 2),
    )?;
    check_eq("index of the group leader", rebalance(harness, &mut clients, 1, "p")?, 0)?;
    check_eq(
        "generation after a follower rejoins",
        request!(harness, 9, JoinGroup(clients[1].join())).generation_id,
        1,
    )?;
    harness.expect_code(
        9,
        Request::JoinGroup(ClassicMember::new(&group, &["q"], "").join()),
        INCONSISTENT_GROUP_PROTOCOL,
    )?;
    expect_heartbeats(harness, &clients, NONE)?;
    metrics::check_metrics(harness)?;

    // The rebalance waits for a pending member until it leaves or its session expires.
    let mut pending = ClassicMember { session_ms: 300, ..client("three") };
    pending.obtain_member_id(harness)?;
    clients.iter_mut().try_for_each(|client| join(harness, client, 20))?;
    expect_state(harness, &group, ("PreparingRebalance", 2))?;
    match harness.pick(2) {
        0 => harness.expect_code(5, Request::LeaveGroup(pending.leave()), NONE)?,
        _ => harness.sleep(300)?,
    }
    expect_state(harness, &group, ("CompletingRebalance", 2))?;
    rebalance(harness, &mut clients, 2, "p")?;

    // The leader does not rejoin. It is removed, and a member that joined in time takes its slot.
    let leader = clients.remove(0);
    clients.extend([client("four"), client("five")]);
    clients.iter_mut().rev().try_for_each(|client| join(harness, client, 20))?;
    harness.expect_code(9, Request::JoinGroup(client("six").join()), GROUP_MAX_SIZE_REACHED)?;
    harness.expect_code(5, Request::SyncGroup(leader.sync(&[])), REBALANCE_IN_PROGRESS)?;
    rebalance(harness, &mut clients, 3, "p")?;
    harness.expect_code(4, leader.heartbeat(), UNKNOWN_MEMBER_ID)?;
    check_single_static_member(harness)
}

/// Checks that a single static member waits for only one initial delay, and can rejoin repeatedly.
fn check_single_static_member(harness: &mut BrokerHarness<'_>) -> CheckResult {
    let group = harness.name("alone");
    let new =
        ClassicMember { instance: Some("i".to_owned()), ..ClassicMember::new(&group, &["p"], "") };
    let mut clients = [new.clone()];
    join(harness, &mut clients[0], 280)?;
    expect_state(harness, &group, ("CompletingRebalance", 1))?;
    rebalance(harness, &mut clients, 1, "p")?;
    let actual = harness.with_write_fault(|harness| {
        let sent = harness.send(5, Request::JoinGroup(new.join()));
        await_join(harness, sent)
    })?;
    expect_heartbeats(
        harness,
        &clients,
        if actual.error_code == NONE { FENCED_INSTANCE_ID } else { NONE },
    )?;
    // Below version 9 the response names another leader, so that the member does not compute a new
    // assignment.
    check_that(
        "JoinGroup v5 response to a rejoining static leader must not list members",
        actual.members.is_empty(),
    )?;
    let other =
        ClassicMember { protocols: ClassicMember::new("", &["q", "p"], "").protocols, ..new };
    rebalance(harness, &mut [other], 2, "q").map(drop)
}
