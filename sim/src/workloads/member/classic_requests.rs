//! Builds the requests of classic group members and extracts values from the responses.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kacrab_protocol::{KafkaString, generated as k};
use verdict_core::wire::Request;

use crate::history::PartitionNumber;
use crate::requests::{TOPIC, text};

/// The name of the only assignor.
const PROTOCOL: &str = "spread";

/// A member's view of its identity in the group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct MemberIdentity {
    pub(super) group: String,
    /// The member ID, empty until the coordinator assigns one.
    pub(super) member: String,
    pub(super) instance: Option<String>,
    pub(super) generation: i32,
}

/// A member's session and rebalance timeouts, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MemberTimeouts {
    /// `session.timeout.ms`.
    pub session_ms: i32,
    /// `max.poll.interval.ms`, which is the rebalance timeout.
    pub rebalance_ms: i32,
}

/// Builds a JoinGroup request. `variant` goes into the user data, so the coordinator sees each
/// value as a different subscription.
pub(super) fn join(membership: &MemberIdentity, timeouts: MemberTimeouts, variant: i32) -> Request {
    let mut metadata = BytesMut::with_capacity(16 + TOPIC.len());
    metadata.put_i16(0);
    metadata.put_i32(1);
    metadata.put_i16(TOPIC.len() as i16);
    metadata.put_slice(TOPIC.as_bytes());
    metadata.put_i32(4);
    metadata.put_i32(variant);
    let protocol = k::join_group_request::JoinGroupRequestProtocol {
        name: KafkaString::from_static(PROTOCOL),
        metadata: metadata.freeze(),
        ..Default::default()
    };
    Request::JoinGroup(k::JoinGroupRequestData {
        group_id: text(&membership.group),
        session_timeout_ms: timeouts.session_ms,
        rebalance_timeout_ms: timeouts.rebalance_ms,
        member_id: text(&membership.member),
        group_instance_id: membership.instance.as_deref().map(text),
        protocol_type: KafkaString::from_static("consumer"),
        protocols: vec![protocol],
        ..Default::default()
    })
}

/// Builds a SyncGroup request. `plan` is the leader's assignment for each member.
pub(super) fn sync(
    membership: &MemberIdentity,
    plan: &[(String, Vec<PartitionNumber>)],
) -> Request {
    let assignments =
        plan.iter().map(|(member, parts)| k::sync_group_request::SyncGroupRequestAssignment {
            member_id: text(member),
            assignment: assignment(parts),
            ..Default::default()
        });
    Request::SyncGroup(k::SyncGroupRequestData {
        group_id: text(&membership.group),
        generation_id: membership.generation,
        member_id: text(&membership.member),
        group_instance_id: membership.instance.as_deref().map(text),
        protocol_type: Some(KafkaString::from_static("consumer")),
        protocol_name: Some(KafkaString::from_static(PROTOCOL)),
        assignments: assignments.collect(),
        ..Default::default()
    })
}

pub(super) fn heartbeat(membership: &MemberIdentity) -> Request {
    Request::Heartbeat(k::HeartbeatRequestData {
        group_id: text(&membership.group),
        generation_id: membership.generation,
        member_id: text(&membership.member),
        group_instance_id: membership.instance.as_deref().map(text),
        ..Default::default()
    })
}

pub(super) fn leave(membership: &MemberIdentity) -> Request {
    let member = k::leave_group_request::MemberIdentity {
        member_id: text(&membership.member),
        group_instance_id: membership.instance.as_deref().map(text),
        ..Default::default()
    };
    Request::LeaveGroup(k::LeaveGroupRequestData {
        group_id: text(&membership.group),
        members: vec![member],
        ..Default::default()
    })
}

/// Adds the member ID and the generation to a TxnOffsetCommit request (KIP-447).
pub(super) fn add_group_metadata(request: &mut Request, membership: &MemberIdentity) {
    let Request::TxnOffsetCommit(commit) = request else { unreachable!("it commits offsets") };
    commit.generation_id = membership.generation;
    commit.member_id = text(&membership.member);
    commit.group_instance_id = membership.instance.as_deref().map(text);
}

/// Encodes a `ConsumerProtocolAssignment` of version 0, which the coordinator parses when it
/// converts a group to the consumer protocol.
fn assignment(parts: &[PartitionNumber]) -> Bytes {
    let mut bytes = BytesMut::with_capacity(20 + parts.len() * 4);
    bytes.put_i16(0);
    bytes.put_i32(1);
    bytes.put_i16(TOPIC.len() as i16);
    bytes.put_slice(TOPIC.as_bytes());
    bytes.put_i32(parts.len() as i32);
    parts.iter().for_each(|&part| bytes.put_i32(i32::from(part)));
    bytes.put_i32(-1);
    bytes.freeze()
}

/// Decodes the main topic's partitions from an assignment. An empty assignment has none.
pub(super) fn decode_assignment(mut bytes: Bytes) -> Vec<PartitionNumber> {
    let mut parts = Vec::new();
    let Ok(_version) = bytes.try_get_i16() else { return parts };
    for _ in 0..bytes.try_get_i32().unwrap_or(0) {
        let length = usize::from(bytes.try_get_u16().unwrap_or(0)).min(bytes.len());
        let topic = bytes.split_to(length);
        for _ in 0..bytes.try_get_i32().unwrap_or(0) {
            let Ok(part) = bytes.try_get_i32() else { return parts };
            if topic == TOPIC.as_bytes() {
                parts.push(part as PartitionNumber);
            }
        }
    }
    parts
}

/// Assigns the partitions to the members round-robin, beginning `shift` places after the first.
pub(super) fn assign_round_robin(
    mut members: Vec<String>,
    parts: &[PartitionNumber],
    shift: usize,
) -> Vec<(String, Vec<PartitionNumber>)> {
    members.sort();
    let count = members.len();
    members.rotate_left(shift % count.max(1));
    let parts_of = |at: usize| parts.iter().copied().skip(at).step_by(count).collect();
    members.into_iter().enumerate().map(|(at, member)| (member, parts_of(at))).collect()
}

/// Builds an OffsetCommit request that names the member.
pub(super) fn offset_commit(
    identity: &MemberIdentity,
    part: PartitionNumber,
    offset: i64,
) -> Request {
    let mut request = crate::requests::offset_commit(&identity.group, part, offset);
    if let Request::OffsetCommit(commit) = &mut request {
        commit.generation_id_or_member_epoch = identity.generation;
        commit.member_id = text(&identity.member);
        commit.group_instance_id = identity.instance.as_deref().map(text);
    }
    request
}
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_partition_is_assigned_to_one_member() {
        let plan = assign_round_robin(vec!["b".to_owned(), "a".to_owned()], &[0, 1, 2], 0);
        assert_eq!(plan, [("a".to_owned(), vec![0, 2]), ("b".to_owned(), vec![1])]);
    }

    #[test]
    fn assignment_round_trips() {
        let membership = MemberIdentity::default();
        let Request::SyncGroup(request) = sync(&membership, &[("a".to_owned(), vec![0, 258])])
        else {
            panic!("expected a SyncGroup request");
        };
        assert_eq!(decode_assignment(request.assignments[0].assignment.clone()), [0, 258]);
    }
}
