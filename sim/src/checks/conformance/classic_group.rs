//! Classic groups: JoinGroup, SyncGroup, Heartbeat, LeaveGroup and the admin APIs.

use bytes::Bytes;
use kacrab_protocol::generated as k;
use verdict_collections::{ChunkMap, IndirectSort};
use verdict_core::wire::{Request, Response};

use super::harness::{RequestHandle, check_eq, check_that, request};
use super::request_helpers::text;
use super::{BrokerHarness, CheckFailure, CheckResult, HOUR_MS};
use crate::requests::{TOPIC, delete_groups};
use crate::workloads::client::error_codes::{
    FENCED_INSTANCE_ID, GROUP_ID_NOT_FOUND, GROUP_MAX_SIZE_REACHED, ILLEGAL_GENERATION,
    INCONSISTENT_GROUP_PROTOCOL, INVALID_SESSION_TIMEOUT, MEMBER_ID_REQUIRED, NON_EMPTY_GROUP,
    NONE, REBALANCE_IN_PROGRESS, UNKNOWN_MEMBER_ID,
};

/// The client-side state of a classic group member.
#[derive(Clone, Debug)]
pub(super) struct ClassicMember {
    pub(super) group: String,
    pub(super) member: String,
    pub(super) instance: Option<String>,
    pub(super) generation: i32,
    /// The protocol type.
    pub(super) protocol_type: &'static str,
    /// The supported protocols in order of preference, each with its metadata.
    pub(super) protocols: Vec<(&'static str, Bytes)>,
    /// The protocol that the group selected.
    pub(crate) protocol: &'static str,
    pub(crate) session_ms: i32,
    pub(crate) rebalance_ms: i32,
    /// The member's assignment.
    pub(crate) assignment: Bytes,
    /// A JoinGroup request that is waiting for the other members.
    pub(crate) pending_join: Option<RequestHandle>,
}

impl ClassicMember {
    pub(super) fn new(group: &str, protocols: &[&'static str], metadata: &str) -> Self {
        let metadata = |name: &&'static str| (*name, Bytes::from(format!("{metadata} {name}")));
        Self {
            group: group.to_owned(),
            member: String::new(),
            instance: None,
            generation: -1,
            protocol_type: "exam",
            protocols: protocols.iter().map(metadata).collect(),
            protocol: protocols[0],
            session_ms: 8_000,
            rebalance_ms: 4_000,
            assignment: Bytes::new(),
            pending_join: None,
        }
    }

    fn metadata_for(&self, protocol: &str) -> Bytes {
        let entry = self.protocols.iter().find(|(name, _)| *name == protocol);
        entry.map(|(_, metadata)| metadata.clone()).unwrap_or_default()
    }

    pub(super) fn join(&self) -> k::JoinGroupRequestData {
        let protocols = self.protocols.iter().map(|(name, metadata)| {
            k::join_group_request::JoinGroupRequestProtocol {
                name: text(name),
                metadata: metadata.clone(),
                ..Default::default()
            }
        });
        k::JoinGroupRequestData {
            group_id: text(&self.group),
            session_timeout_ms: self.session_ms,
            rebalance_timeout_ms: self.rebalance_ms,
            member_id: text(&self.member),
            group_instance_id: self.instance.as_deref().map(text),
            protocol_type: text(self.protocol_type),
            protocols: protocols.collect(),
            ..Default::default()
        }
    }

    pub(super) fn sync(&self, assignments: &[(String, Bytes)]) -> k::SyncGroupRequestData {
        let assignments = assignments.iter().map(|(member, assignment)| {
            k::sync_group_request::SyncGroupRequestAssignment {
                member_id: text(member),
                assignment: assignment.clone(),
                ..Default::default()
            }
        });
        k::SyncGroupRequestData {
            group_id: text(&self.group),
            generation_id: self.generation,
            member_id: text(&self.member),
            group_instance_id: self.instance.as_deref().map(text),
            protocol_type: Some(text(self.protocol_type)),
            protocol_name: Some(text(self.protocol)),
            assignments: assignments.collect(),
            ..Default::default()
        }
    }

    pub(super) fn heartbeat(&self) -> Request {
        Request::Heartbeat(k::HeartbeatRequestData {
            group_id: text(&self.group),
            generation_id: self.generation,
            member_id: text(&self.member),
            group_instance_id: self.instance.as_deref().map(text),
            ..Default::default()
        })
    }

    pub(super) fn leave(&self) -> k::LeaveGroupRequestData {
        let member = k::leave_group_request::MemberIdentity {
            member_id: text(&self.member),
            group_instance_id: self.instance.as_deref().map(text),
            ..Default::default()
        };
        let group_id = text(&self.group);
        let members = vec![member];
        k::LeaveGroupRequestData { group_id, members, ..Default::default() }
    }

    /// Obtains a member id through MEMBER_ID_REQUIRED, unless the member has one or is static.
    pub(super) fn obtain_member_id(&mut self, harness: &mut BrokerHarness<'_>) -> CheckResult {
        if !self.member.is_empty() || self.instance.is_some() {
            return Ok(());
        }
        let actual = request!(harness, 9, JoinGroup(self.join()));
        let expected = k::JoinGroupResponseData {
            error_code: MEMBER_ID_REQUIRED,
            generation_id: -1,
            protocol_name: None,
            member_id: actual.member_id.clone(),
            ..Default::default()
        };
        check_that(
            "member id must start with the client id",
            actual.member_id.as_str().starts_with("sim-"),
        )?;
        self.member = actual.member_id.as_str().to_owned();
        check_eq("response to the first JoinGroup", actual, expected)
    }
}

impl ClassicMember {
    /// Like [`Self::obtain_member_id`], for groups whose member ids have a different format.
    pub(super) fn obtain_any_member_id(&mut self, harness: &mut BrokerHarness<'_>) -> CheckResult {
        let actual = request!(harness, 9, JoinGroup(self.join()));
        self.member = actual.member_id.as_str().to_owned();
        check_eq("error code of the first JoinGroup", actual.error_code, MEMBER_ID_REQUIRED)
    }
}

pub(crate) fn await_join(
    harness: &mut BrokerHarness<'_>,
    sent: RequestHandle,
) -> CheckResult<k::JoinGroupResponseData> {
    match harness.wait(sent)? {
        Response::JoinGroup(data) => Ok(data),
        other => Err(CheckFailure(format!("expected a JoinGroup response, got {other:?}"))),
    }
}

/// Runs a rebalance: all members join, the given generation and protocol are expected, and the
/// leader distributes the assignments. Returns the index of the leader.
pub(crate) fn rebalance(
    harness: &mut BrokerHarness<'_>,
    clients: &mut [ClassicMember],
    generation: i32,
    protocol: &'static str,
) -> CheckResult<usize> {
    for client in clients.iter_mut() {
        client.obtain_member_id(harness)?;
    }
    let mut sent = Vec::new();
    for client in clients.iter_mut() {
        let waits = client.pending_join.take();
        sent.push(waits.unwrap_or_else(|| harness.send(9, Request::JoinGroup(client.join()))));
    }
    let mut actual = Vec::new();
    for sent in sent {
        actual.push(await_join(harness, sent)?);
    }
    let leader = actual[0].leader.clone();
    for (client, actual) in clients.iter_mut().zip(&actual) {
        client.member = actual.member_id.as_str().to_owned();
        (client.generation, client.protocol) = (generation, protocol);
    }
    let mut members: Vec<_> =
        clients.iter().map(|client| (client.member.clone(), client)).collect();
    members.order_by(|a, b| a.0.cmp(&b.0));
    let members: Vec<_> = members
        .into_iter()
        .map(|(member, client)| k::join_group_response::JoinGroupResponseMember {
            member_id: text(&member),
            group_instance_id: client.instance.as_deref().map(text),
            metadata: client.metadata_for(protocol),
            ..Default::default()
        })
        .collect();
    for (client, mut actual) in clients.iter().zip(actual) {
        actual.members.order_by(|a, b| a.member_id.as_str().cmp(b.member_id.as_str()));
        let expected = k::JoinGroupResponseData {
            generation_id: generation,
            protocol_type: Some(text("exam")),
            protocol_name: Some(text(protocol)),
            leader: leader.clone(),
            member_id: text(&client.member),
            members: if leader.as_str() == client.member { members.clone() } else { Vec::new() },
            ..Default::default()
        };
        check_eq("JoinGroup response", actual, expected)?;
    }
    let leader_index = clients.iter().position(|client| client.member == leader.as_str());
    let leader_index =
        leader_index.ok_or_else(|| CheckFailure("the group leader is not a member".to_owned()))?;
    sync_all(harness, clients, leader_index, protocol)?;
    Ok(leader_index)
}

/// Sends SyncGroup for all members and checks that each receives its own assignment. The followers
/// sync either before or after the leader.
fn sync_all(
    harness: &mut BrokerHarness<'_>,
    clients: &mut [ClassicMember],
    leader_index: usize,
    protocol: &str,
) -> CheckResult {
    for (at, client) in clients.iter_mut().enumerate() {
        client.assignment = Bytes::from(format!("share {at} of generation {}", client.generation));
    }
    let assignments: Vec<_> =
        clients.iter().map(|client| (client.member.clone(), client.assignment.clone())).collect();
    let waits = harness.pick(2) == 0;
    let mut order: Vec<usize> = (0..clients.len()).filter(|at| *at != leader_index).collect();
    order.insert(if waits { order.len() } else { 0 }, leader_index);
    let mut sent = Vec::new();
    for at in order {
        let assignments = if at == leader_index { assignments.as_slice() } else { &[] };
        sent.push((at, harness.send(5, Request::SyncGroup(clients[at].sync(assignments)))));
        harness.sleep(5)?;
    }
    for (at, sent) in sent {
        let expected = k::SyncGroupResponseData {
            protocol_type: Some(text("exam")),
            protocol_name: Some(text(protocol)),
            assignment: clients[at].assignment.clone(),
            ..Default::default()
        };
        match harness.wait(sent)? {
            Response::SyncGroup(actual) => check_eq("SyncGroup response", actual, expected)?,
            other => {
                return Err(CheckFailure(format!("expected a SyncGroup response, got {other:?}")));
            }
        }
    }
    Ok(())
}

/// Returns the expected DescribeGroups result for a stable group.
fn expected_description(
    group: &str,
    clients: &[ClassicMember],
    protocol: &str,
) -> k::describe_groups_response::DescribedGroup {
    let mut members: Vec<_> = clients
        .iter()
        .map(|client| k::describe_groups_response::DescribedGroupMember {
            member_id: text(&client.member),
            group_instance_id: client.instance.as_deref().map(text),
            client_id: text("sim"),
            member_metadata: client.metadata_for(protocol),
            member_assignment: client.assignment.clone(),
            ..Default::default()
        })
        .collect();
    members.order_by(|a, b| a.member_id.as_str().cmp(b.member_id.as_str()));
    k::describe_groups_response::DescribedGroup {
        group_id: text(group),
        group_state: text("Stable"),
        protocol_type: text("exam"),
        protocol_data: text(protocol),
        members,
        authorized_operations: i32::MIN,
        ..Default::default()
    }
}

pub(super) fn describe(
    harness: &mut BrokerHarness<'_>,
    group: &str,
) -> CheckResult<k::describe_groups_response::DescribedGroup> {
    let request = k::DescribeGroupsRequestData { groups: vec![text(group)], ..Default::default() };
    let mut actual = request!(harness, 6, DescribeGroups(request));
    let mut actual = actual
        .groups
        .pop()
        .ok_or_else(|| CheckFailure("DescribeGroups response contains no group".to_owned()))?;
    actual.members.order_by(|a, b| a.member_id.as_str().cmp(b.member_id.as_str()));
    Ok(actual)
}

/// Lists groups with a state filter and a type filter. Returns the group's protocol type, state and
/// type if it is listed.
pub(super) fn list_group(
    harness: &mut BrokerHarness<'_>,
    group: &str,
    state: &str,
    kind: &str,
) -> CheckResult<Option<(String, String, String)>> {
    let request = k::ListGroupsRequestData {
        states_filter: if state.is_empty() { Vec::new() } else { vec![text(state)] },
        types_filter: if kind.is_empty() { Vec::new() } else { vec![text(kind)] },
        ..Default::default()
    };
    let actual = request!(harness, 5, ListGroups(request));
    let found = actual.groups.iter().find(|listed| listed.group_id.as_str() == group);
    Ok(found.map(|listed| {
        let protocol = listed.protocol_type.as_str();
        let state = listed.group_state.as_str();
        (protocol.to_owned(), state.to_owned(), listed.group_type.as_str().to_owned())
    }))
}

/// Sends a heartbeat for each member and expects the given error code.
pub(crate) fn expect_heartbeats(
    harness: &mut BrokerHarness<'_>,
    clients: &[ClassicMember],
    expected: i16,
) -> CheckResult {
    clients.iter().try_for_each(|client| harness.expect_code(4, client.heartbeat(), expected))
}

/// Checks the lifecycle of a group: creation, a metadata change, members that leave or time out,
/// and deletion.
pub(super) fn lifecycle(harness: &mut BrokerHarness<'_>) -> CheckResult {
    let group = harness.name("classic");
    let mut clients = vec![
        ClassicMember::new(&group, &["p", "q"], "one"),
        ClassicMember::new(&group, &["q", "p"], "two"),
        ClassicMember::new(&group, &["r", "q", "p"], "three"),
    ];
    let invalid = k::JoinGroupRequestData { session_timeout_ms: 200, ..clients[0].join() };
    harness.expect_code(9, Request::JoinGroup(invalid), INVALID_SESSION_TIMEOUT)?;
    let invalid = k::JoinGroupRequestData { session_timeout_ms: 60_001, ..clients[0].join() };
    harness.expect_code(9, Request::JoinGroup(invalid), INVALID_SESSION_TIMEOUT)?;
    let invalid = k::JoinGroupRequestData { member_id: text("nobody"), ..clients[0].join() };
    harness.expect_code(9, Request::JoinGroup(invalid), UNKNOWN_MEMBER_ID)?;
    rebalance(harness, &mut clients, 1, "q")?;
    check_rejections(harness, &clients)?;
    check_commits(harness, &clients)?;
    harness.maybe_restart()?;
    expect_heartbeats(harness, &clients, NONE)?;
    check_eq(
        "description of the stable group",
        describe(harness, &group)?,
        expected_description(&group, &clients, "q"),
    )?;
    check_list_filters(harness, &group)?;
    harness.expect_code(2, delete_groups(&[&group]), NON_EMPTY_GROUP)?;
    // A member that rejoins with changed metadata triggers a rebalance.
    clients[1].protocols[0].1 = Bytes::from_static(b"something else");
    let changed = harness.send(9, Request::JoinGroup(clients[1].join()));
    harness.sleep(5)?;
    harness.expect_code(4, clients[0].heartbeat(), REBALANCE_IN_PROGRESS)?;
    check_that(
        "JoinGroup must not complete before all members have rejoined",
        harness.try_response(changed).is_none(),
    )?;
    clients[1].pending_join = Some(harness.send(9, Request::JoinGroup(clients[1].join())));
    await_join(harness, changed).and_then(|actual| {
        check_eq("error code of a superseded JoinGroup", actual.error_code, REBALANCE_IN_PROGRESS)
    })?;
    rebalance(harness, &mut clients, 2, "q")?;
    check_leave_and_session_expiry(harness, &mut clients)?;
    let empty = k::describe_groups_response::DescribedGroup {
        group_state: text("Empty"),
        protocol_data: text(""),
        ..expected_description(&group, &[], "")
    };
    harness.maybe_restart()?;
    check_eq("description of the empty group", describe(harness, &group)?, empty)?;
    check_eq(
        "ListGroups after all members left",
        list_group(harness, &group, "", "")?,
        Some(expected_listing("Empty")),
    )?;
    check_group_removal(harness, &group)
}

/// Returns the protocol type, state and group type that ListGroups reports for a classic group.
fn expected_listing(state: &str) -> (String, String, String) {
    ("exam".to_owned(), state.to_owned(), "classic".to_owned())
}

/// Checks the state and type filters of ListGroups against a stable group.
fn check_list_filters(harness: &mut BrokerHarness<'_>, group: &str) -> CheckResult {
    check_eq(
        "ListGroups with matching filters",
        list_group(harness, group, "stable", "Classic")?,
        Some(expected_listing("Stable")),
    )?;
    check_eq(
        "ListGroups filtered by another state",
        list_group(harness, group, "Empty", "")?,
        None,
    )?;
    check_eq(
        "ListGroups filtered by another group type",
        list_group(harness, group, "", "consumer")?,
        None,
    )
}

/// Checks that an empty group is removed, either by DeleteGroups or by expiry.
fn check_group_removal(harness: &mut BrokerHarness<'_>, group: &str) -> CheckResult {
    if harness.pick(2) == 1 {
        harness.expect_code(2, delete_groups(&[group]), NONE)?;
    } else {
        // The group expires with its offsets, one day after its last member left.
        harness.restart(22 * HOUR_MS)?;
        harness.sleep(1_500)?;
        check_eq(
            "ListGroups before the group expires",
            list_group(harness, group, "", "")?,
            Some(expected_listing("Empty")),
        )?;
        harness.restart(3 * HOUR_MS)?;
        harness.sleep(1_500)?;
    }
    harness.maybe_restart()?;
    harness.expect_code(2, delete_groups(&[group]), GROUP_ID_NOT_FOUND)?;
    check_eq("ListGroups after the group was removed", list_group(harness, group, "", "")?, None)
}

/// Builds an OffsetCommit request for the clients' topic from a member of the given generation.
pub(crate) fn commit(group: &str, member: &str, generation: i32) -> Request {
    let partition = k::offset_commit_request::OffsetCommitRequestPartition {
        committed_offset: 7,
        committed_leader_epoch: -1,
        ..Default::default()
    };
    let topic = k::offset_commit_request::OffsetCommitRequestTopic {
        name: text(TOPIC),
        partitions: vec![partition],
        ..Default::default()
    };
    Request::OffsetCommit(k::OffsetCommitRequestData {
        group_id: text(group),
        generation_id_or_member_epoch: generation,
        member_id: text(member),
        topics: vec![topic],
        ..Default::default()
    })
}

/// Checks that only members of the current generation can commit offsets.
fn check_commits(harness: &mut BrokerHarness<'_>, clients: &[ClassicMember]) -> CheckResult {
    let group = &clients[0].group;
    let member = &clients[0].member;
    let generation = clients[0].generation;
    harness.expect_code(8, commit(group, member, generation), NONE)?;
    harness.expect_code(8, commit(group, member, generation + 1), ILLEGAL_GENERATION)?;
    harness.expect_code(8, commit(group, "stranger", generation), UNKNOWN_MEMBER_ID)?;
    harness.expect_code(8, commit(group, "", -1), UNKNOWN_MEMBER_ID)
}

/// Checks that a stable group rejects invalid requests without changing its state.
fn check_rejections(harness: &mut BrokerHarness<'_>, clients: &[ClassicMember]) -> CheckResult {
    let older = ClassicMember { generation: 0, ..clients[0].clone() };
    harness.expect_code(4, older.heartbeat(), ILLEGAL_GENERATION)?;
    harness.expect_code(5, Request::SyncGroup(older.sync(&[])), ILLEGAL_GENERATION)?;
    let unknown = ClassicMember { member: "stranger".to_owned(), ..clients[0].clone() };
    harness.expect_code(4, unknown.heartbeat(), UNKNOWN_MEMBER_ID)?;
    harness.expect_code(5, Request::SyncGroup(unknown.sync(&[])), UNKNOWN_MEMBER_ID)?;
    let other = k::SyncGroupRequestData { protocol_name: Some(text("p")), ..clients[0].sync(&[]) };
    harness.expect_code(5, Request::SyncGroup(other), INCONSISTENT_GROUP_PROTOCOL)?;
    let full = ClassicMember { member: String::new(), ..clients[0].clone() };
    harness.expect_code(9, Request::JoinGroup(full.join()), GROUP_MAX_SIZE_REACHED)?;
    let wrong_type = k::JoinGroupRequestData { protocol_type: text("alien"), ..clients[0].join() };
    harness.expect_code(9, Request::JoinGroup(wrong_type), INCONSISTENT_GROUP_PROTOCOL)?;
    let expected = clients.iter().map(|client| (client.member.clone(), client.assignment.clone()));
    let expected: ChunkMap<String, Bytes> = expected.collect();
    for client in clients {
        let actual = request!(harness, 5, SyncGroup(client.sync(&[])));
        check_eq(
            "assignment in a repeated SyncGroup",
            actual.assignment,
            expected[&client.member].clone(),
        )?;
    }
    Ok(())
}

/// One member leaves, the session of another expires, and then the last one leaves.
fn check_leave_and_session_expiry(
    harness: &mut BrokerHarness<'_>,
    clients: &mut Vec<ClassicMember>,
) -> CheckResult {
    let gone = clients.remove(harness.pick(3) as usize);
    let actual = request!(harness, 5, LeaveGroup(gone.leave()));
    check_eq(
        "error codes of LeaveGroup",
        (actual.error_code, actual.members[0].error_code),
        (0, 0),
    )?;
    let actual = request!(harness, 5, LeaveGroup(gone.leave()));
    check_eq(
        "error codes of a repeated LeaveGroup",
        (actual.error_code, actual.members[0].error_code),
        (NONE, UNKNOWN_MEMBER_ID),
    )?;
    expect_heartbeats(harness, clients, REBALANCE_IN_PROGRESS)?;
    // A tied vote is decided by the iteration order of a Java HashMap.
    let protocol =
        if clients.iter().any(|client| client.protocols[0].0 == "p") { "p" } else { "q" };
    rebalance(harness, clients, 3, protocol)?;
    // One member lets its session expire. The other commits offsets, which counts as a heartbeat.
    for _ in 0..3 {
        harness.sleep(2_500)?;
        harness.expect_code(8, commit(&clients[0].group, &clients[0].member, 3), NONE)?;
    }
    harness.sleep(600)?;
    harness.expect_code(4, clients[0].heartbeat(), REBALANCE_IN_PROGRESS)?;
    harness.expect_code(4, clients[1].heartbeat(), UNKNOWN_MEMBER_ID)?;
    clients.truncate(1);
    let protocol = clients[0].protocols[0].0;
    rebalance(harness, clients, 4, protocol)?;
    let actual = request!(harness, 5, LeaveGroup(clients[0].leave()));
    check_eq("error code of the last member's LeaveGroup", actual.members[0].error_code, 0)
}

/// Checks that static members rejoin without a rebalance and fence the previous holder of their
/// instance id.
pub(super) fn static_membership(harness: &mut BrokerHarness<'_>) -> CheckResult {
    let group = harness.name("static");
    let named = |name: &str, metadata: &str| ClassicMember {
        instance: Some(name.to_owned()),
        // A protocol that is listed twice counts once.
        ..ClassicMember::new(&group, &["p", "p"], metadata)
    };
    let mut clients = vec![named("i1", "one"), named("i2", "two")];
    let leader_index = rebalance(harness, &mut clients, 1, "p")?;
    harness.maybe_restart()?;
    check_eq(
        "description of the group with static members",
        describe(harness, &group)?,
        expected_description(&group, &clients, "p"),
    )?;
    for at in [1 - leader_index, leader_index] {
        check_static_rejoin(harness, &mut clients[at], at == leader_index)?;
        harness.maybe_restart()?;
        check_eq(
            "description of the group after a static member rejoins",
            describe(harness, &group)?,
            expected_description(&group, &clients, "p"),
        )?;
    }
    expect_heartbeats(harness, &clients, NONE)?;
    // An admin client removes a member by its instance id alone.
    let by_name = ClassicMember { member: String::new(), ..clients[0].clone() };
    let actual = request!(harness, 5, LeaveGroup(by_name.leave()));
    check_eq(
        "error codes of LeaveGroup by instance id",
        (actual.error_code, actual.members[0].error_code),
        (0, 0),
    )?;
    harness.expect_code(4, clients[0].heartbeat(), UNKNOWN_MEMBER_ID)?;
    harness.expect_code(4, clients[1].heartbeat(), REBALANCE_IN_PROGRESS)?;
    clients.remove(0);
    rebalance(harness, &mut clients, 2, "p")?;
    // A static member rejoins with a different subscription.
    clients[0].member = String::new();
    clients[0].protocols[0].1 = Bytes::from_static(b"changed");
    clients[0].protocols.push(("q", Bytes::from_static(b"more")));
    let actual = request!(harness, 9, JoinGroup(clients[0].join()));
    check_eq(
        "error code of a static member's JoinGroup with a new subscription",
        actual.error_code,
        0,
    )?;
    clients[0].member = actual.member_id.as_str().to_owned();
    check_sync_timeout(harness)
}

/// Checks that a static member rejoins generation 1 with its assignment unchanged, and that its
/// previous member id is fenced.
fn check_static_rejoin(
    harness: &mut BrokerHarness<'_>,
    client: &mut ClassicMember,
    is_leader: bool,
) -> CheckResult {
    let old = client.clone();
    client.member = String::new();
    let actual = request!(harness, 9, JoinGroup(client.join()));
    check_that(
        "a rejoining static member must get a new member id",
        actual.member_id.as_str() != old.member,
    )?;
    client.member = actual.member_id.as_str().to_owned();
    check_eq(
        "error code and generation after a static member rejoins",
        (actual.error_code, actual.generation_id),
        (0, 1),
    )?;
    check_eq(
        "skip_assignment (set only for the leader) after a static member rejoins",
        actual.skip_assignment,
        is_leader,
    )?;
    let actual = request!(harness, 5, SyncGroup(client.sync(&[])));
    check_eq(
        "assignment after a static member rejoins",
        actual.assignment,
        old.assignment.clone(),
    )?;
    harness.expect_code(4, old.heartbeat(), FENCED_INSTANCE_ID)?;
    harness.expect_code(5, Request::SyncGroup(old.sync(&[])), FENCED_INSTANCE_ID)?;
    harness.expect_code(9, Request::JoinGroup(old.join()), FENCED_INSTANCE_ID)
}

/// Checks that a member that joins but never sends SyncGroup is removed after the rebalance
/// timeout.
fn check_sync_timeout(harness: &mut BrokerHarness<'_>) -> CheckResult {
    let group = harness.name("late");
    let mut clients =
        vec![ClassicMember::new(&group, &["p"], "one"), ClassicMember::new(&group, &["p"], "two")];
    for client in &mut clients {
        client.obtain_member_id(harness)?;
        client.pending_join = Some(harness.send(9, Request::JoinGroup(client.join())));
    }
    let mut leader_index = 0;
    for (at, client) in clients.iter_mut().enumerate() {
        let sent = client
            .pending_join
            .take()
            .ok_or_else(|| CheckFailure("no JoinGroup request is in flight".to_owned()))?;
        let actual = await_join(harness, sent)?;
        check_eq(
            "error code and generation of JoinGroup",
            (actual.error_code, actual.generation_id),
            (0, 1),
        )?;
        client.generation = 1;
        leader_index = if actual.leader.as_str() == client.member { at } else { leader_index };
    }
    let assignments: Vec<_> =
        clients.iter().map(|client| (client.member.clone(), Bytes::new())).collect();
    harness.expect_code(5, Request::SyncGroup(clients[leader_index].sync(&assignments)), NONE)?;
    harness.sleep(3_800)?;
    expect_heartbeats(harness, &clients, NONE)?;
    harness.sleep(400)?;
    harness.expect_code(4, clients[leader_index].heartbeat(), REBALANCE_IN_PROGRESS)?;
    harness.expect_code(4, clients[1 - leader_index].heartbeat(), UNKNOWN_MEMBER_ID)
}
