//! Request-level tests of classic groups, using in-memory files.

use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;
use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::join_group_request::JoinGroupRequestProtocol;
use kacrab_protocol::generated::leave_group_request::MemberIdentity;
use kacrab_protocol::generated::sync_group_request::SyncGroupRequestAssignment;
use kacrab_protocol::generated::{
    DeleteGroupsRequestData, DescribeGroupsRequestData, FindCoordinatorRequestData,
    HeartbeatRequestData, JoinGroupRequestData, JoinGroupResponseData, LeaveGroupRequestData,
    ListGroupsRequestData, SyncGroupRequestData,
};

use super::testing::TestNode;
use crate::error::ErrorCode;
use crate::io::{ConnId, Input, RequestId};
use crate::wire::{Request, Response};

const G: KafkaString = KafkaString::from_static("g");

fn join(member: &KafkaString) -> Request {
    Request::JoinGroup(JoinGroupRequestData {
        group_id: G,
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 30_000,
        member_id: member.clone(),
        protocol_type: KafkaString::from_static("consumer"),
        protocols: vec![JoinGroupRequestProtocol {
            name: KafkaString::from_static("range"),
            metadata: Bytes::from_static(b"meta"),
            ..Default::default()
        }],
        ..Default::default()
    })
}

fn sync(
    member: &KafkaString,
    generation_id: i32,
    assignments: &[(&KafkaString, &'static [u8])],
) -> Request {
    let assignments = assignments.iter().map(|(member, assignment)| SyncGroupRequestAssignment {
        member_id: (*member).clone(),
        assignment: Bytes::from_static(assignment),
        ..Default::default()
    });
    Request::SyncGroup(SyncGroupRequestData {
        group_id: G,
        generation_id,
        member_id: member.clone(),
        protocol_type: Some(KafkaString::from_static("consumer")),
        protocol_name: Some(KafkaString::from_static("range")),
        assignments: assignments.collect(),
        ..Default::default()
    })
}

fn heartbeat(node: &mut TestNode, member: &KafkaString, generation_id: i32) -> ErrorCode {
    let request = Request::Heartbeat(HeartbeatRequestData {
        group_id: G,
        generation_id,
        member_id: member.clone(),
        ..Default::default()
    });
    let Response::Heartbeat(response) = node.call(4, request) else { panic!() };
    ErrorCode::from(response.error_code)
}

/// Starts a node that is ready to coordinate groups. As in Kafka, FindCoordinator creates the
/// offsets topic.
fn start_coordinator() -> TestNode {
    let mut node = TestNode::start();
    let coordinator_keys = vec![G];
    let request = FindCoordinatorRequestData { coordinator_keys, ..Default::default() };
    let id = node.send(4, Request::FindCoordinator(request));
    node.pass_ms(1_000);
    let Some(Response::FindCoordinator(found)) = node.take(id) else { panic!() };
    assert_eq!(found.coordinators.len(), 1);
    node
}

fn joined(node: &mut TestNode, id: RequestId) -> JoinGroupResponseData {
    let Some(Response::JoinGroup(response)) = node.take(id) else {
        panic!("expected a JoinGroup response")
    };
    response
}

/// Obtains a member id and sends a JoinGroup. Returns the member id and the pending request.
fn start_join(node: &mut TestNode) -> (KafkaString, RequestId) {
    let Response::JoinGroup(response) = node.call(9, join(&KafkaString::default())) else {
        panic!()
    };
    assert_eq!(response.error_code, ErrorCode::MemberIdRequired.code());
    assert_eq!((response.generation_id, response.protocol_name), (-1, None));
    let id = node.send(9, join(&response.member_id));
    (response.member_id, id)
}

fn assignment(node: &mut TestNode, id: RequestId) -> Bytes {
    let Some(Response::SyncGroup(response)) = node.take(id) else {
        panic!("expected a SyncGroup response")
    };
    assert_eq!(response.error_code, 0);
    response.assignment
}

#[test]
fn group_survives_a_crash_and_is_deleted_after_members_leave() {
    let mut node = start_coordinator();
    let conn = ConnId(1);
    node.input(Input::ConnectionOpened { conn, host: Arc::from("/10.0.0.1") });
    let ((a, join_a), (b, join_b)) = (start_join(&mut node), start_join(&mut node));
    node.pass_ms(7_000);
    let (reply_a, reply_b) = (joined(&mut node, join_a), joined(&mut node, join_b));
    assert_eq!(reply_a.leader, reply_b.leader);
    let (leader, other) = if reply_a.leader == a { (a, b) } else { (b, a) };
    let waiting = node.send(5, sync(&other, 1, &[]));
    let led = node.send(5, sync(&leader, 1, &[(&leader, b"L"), (&other, b"O")]));
    assert_eq!(assignment(&mut node, led), "L");
    assert_eq!(assignment(&mut node, waiting), "O");

    let mut node = node.crash();
    assert_eq!(heartbeat(&mut node, &other, 1), ErrorCode::None);
    let again = node.send(5, sync(&other, 1, &[]));
    assert_eq!(assignment(&mut node, again), "O");
    let request = DescribeGroupsRequestData { groups: vec![G], ..Default::default() };
    let described = node.call(6, Request::DescribeGroups(request));
    let Response::DescribeGroups(described) = described else { panic!() };
    let group = &described.groups[0];
    assert_eq!((group.group_state.as_str(), group.protocol_data.as_str()), ("Stable", "range"));
    assert_eq!(group.members[0].client_host.as_str(), "/10.0.0.1");
    assert_eq!(group.members[0].member_metadata, "meta");

    for member in [&leader, &other] {
        let members = vec![MemberIdentity { member_id: member.clone(), ..Default::default() }];
        let request = LeaveGroupRequestData { group_id: G, members, ..Default::default() };
        let Response::LeaveGroup(left) = node.call(5, Request::LeaveGroup(request)) else {
            panic!()
        };
        assert_eq!((left.error_code, left.members[0].error_code), (0, 0));
    }
    node.pass_ms(60_000);
    let Response::ListGroups(listed) =
        node.call(5, Request::ListGroups(ListGroupsRequestData::default()))
    else {
        panic!()
    };
    assert_eq!(listed.groups[0].group_state.as_str(), "Empty");
    let groups_names = vec![G, KafkaString::from_static("none")];
    let request = DeleteGroupsRequestData { groups_names, ..Default::default() };
    let Response::DeleteGroups(deleted) = node.call(3, Request::DeleteGroups(request)) else {
        panic!()
    };
    let codes: Vec<i16> = deleted.results.iter().map(|one| one.error_code).collect();
    assert_eq!(codes, [0, ErrorCode::GroupIdNotFound.code()]);
}

#[test]
fn member_that_disconnects_during_join_stays_until_session_timeout() {
    let mut node = start_coordinator();
    let (member, join) = start_join(&mut node);
    node.input(Input::ConnectionClosed { conn: ConnId(1) });
    node.pass_ms(7_000);
    assert_eq!(node.take(join), None);
    assert_eq!(heartbeat(&mut node, &member, 1), ErrorCode::None);
    node.pass_ms(60_000);
    assert_eq!(heartbeat(&mut node, &member, 1), ErrorCode::UnknownMemberId);
}
