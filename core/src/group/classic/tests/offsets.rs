//! Tests for offset commit, deletion and expiry in a group with members.

use super::*;
use crate::group::classic::ClassicGroup;
use crate::group::metadata_record::GroupMetadata;
use crate::group::{CommitPartition, OffsetCommit, TxnOffsets};
use crate::types::{TopicId, TopicName, TopicPartition};

fn in0() -> TopicPartition {
    TopicPartition::new("in", 0)
}

pub(super) fn commit(
    member: &str,
    instance: Option<&str>,
    generation: i32,
    version: i16,
) -> OffsetCommit {
    OffsetCommit {
        group: Arc::from("g"),
        generation,
        member: Arc::from(member),
        instance: instance.map(Arc::from),
        retention_ms: None,
        version,
        partitions: vec![CommitPartition {
            tp: in0(),
            topic_id: TopicId(7),
            offset: 5,
            leader_epoch: -1,
            metadata: None,
        }],
    }
}

pub(super) fn code(harness: &mut ClassicHarness, to: RequestId) -> ErrorCode {
    match harness.responses.remove(&to) {
        Some(GroupReply::Commit(parts)) => {
            parts[0].1.as_ref().err().map_or(ErrorCode::None, ErrorCode::from)
        }
        other => panic!("expected a commit response, got {other:?}"),
    }
}

#[test]
fn commit_validation_for_group_with_members_p21() {
    use ErrorCode::{
        FencedInstanceId as Fenced, IllegalGeneration as Illegal, None as Ok,
        UnknownMemberId as Unknown,
    };
    let mut harness = ClassicHarness::new();
    let to = harness.join(&static_member("", "i"));
    harness.advance_ms(4_000);
    let client = harness.joined(to).member;
    let sync = harness.sync(&static_member(&client, "i"), 1, &[]);
    harness.synced(sync).unwrap();
    // member id, instance id, generation, transactional result, non-transactional result
    let table = [
        (&*client, Some("i"), 1, Ok, Ok),
        (&*client, None, 1, Ok, Ok),
        (&*client, Some("i"), 0, Illegal, Illegal),
        (&*client, Some("i"), 2, Illegal, Illegal),
        ("made-up", None, 1, Unknown, Unknown),
        ("", None, 1, Unknown, Unknown),
        (&*client, None, -1, Illegal, Illegal),
        ("made-up", None, -1, Unknown, Unknown),
        ("made-up", Some("i"), 1, Fenced, Fenced),
        (&*client, Some("j"), 1, Unknown, Unknown),
        ("", None, -1, Ok, Unknown),
    ];
    for row in table {
        let (member, instance, generation, transactional, plain) = row;
        let commit = commit(member, instance, generation, 3);
        let to = harness.next_request_id();
        let txn = TxnOffsets { producer_id: 5, producer_epoch: 0, guard: None };
        harness.groups.commit_txn(harness.now, to, &commit, txn);
        harness.run_effects();
        assert_eq!(code(&mut harness, to), transactional, "{row:?}");
        let to = harness.next_request_id();
        harness.groups.commit(harness.now, to, &commit);
        harness.run_effects();
        assert_eq!(code(&mut harness, to), plain, "{row:?}");
    }
}

#[test]
fn only_transactional_commits_succeed_in_completing_rebalance() {
    let mut harness = ClassicHarness::new();
    let (client, join) = harness.join_new(&member(""));
    harness.advance_ms(4_000);
    harness.joined(join);
    let commit = commit(&client.member, None, 1, 9);
    let (plain, transactional_commit) = (harness.next_request_id(), harness.next_request_id());
    harness.groups.commit(harness.now, plain, &commit);
    let txn = TxnOffsets { producer_id: 5, producer_epoch: 0, guard: None };
    harness.groups.commit_txn(harness.now, transactional_commit, &commit, txn);
    harness.run_effects();
    assert_eq!(code(&mut harness, plain), ErrorCode::RebalanceInProgress);
    assert_eq!(code(&mut harness, transactional_commit), ErrorCode::None);
}

/// A `ConsumerProtocolSubscription` (version 0) for the topic `in`.
const SUBSCRIBED: &str = "\0\0\0\0\0\x01\0\x02in\0\0\0\0";

/// Creates a Stable group with one member in generation 1, and commits offset 5 for `in`.
fn single_member_with_offset(harness: &mut ClassicHarness, client: &TestMember) -> TestMember {
    let (client, join) = harness.join_new(client);
    harness.advance_ms(4_000);
    harness.joined(join);
    let sync = harness.sync(&client, 1, &[]);
    harness.synced(sync).unwrap();
    let to = harness.next_request_id();
    harness.groups.commit(harness.now, to, &commit(&client.member, None, 1, 9));
    harness.run_effects();
    client
}

#[test]
fn subscribed_offsets_are_retained_and_expire_after_group_empties() {
    let mut harness = ClassicHarness::new();
    let day_ms = 24 * 3_600_000;
    let consumer = TestMember { protocols: &[("range", SUBSCRIBED)], ..member("") };
    let client = single_member_with_offset(&mut harness, &consumer);
    harness.now.wall_ms += 8 * day_ms;
    harness.groups.expire_offsets(harness.now);
    harness.run_effects();
    let fetch = |harness: &ClassicHarness| {
        harness.groups.fetch_all("g", |_: &TopicName| TopicId(7), false).unwrap()
    };
    assert_eq!(fetch(&harness).len(), 1, "a member subscribes to the topic");
    let to = harness.next_request_id();
    harness.groups.delete_offsets(harness.now, to, &Arc::from("g"), vec![in0()]);
    let rejected = Ok(vec![(in0(), Err(GroupError::SubscribedToTopic))]);
    harness.run_effects();
    assert_eq!(harness.responses.remove(&to), Some(GroupReply::OffsetsDeleted(rejected)));
    harness.leave(&client);
    harness.now.wall_ms += 6 * day_ms;
    harness.groups.expire_offsets(harness.now);
    harness.run_effects();
    assert_eq!(fetch(&harness).len(), 1, "the group has been empty for only six days");
    harness.now.wall_ms += day_ms;
    harness.groups.expire_offsets(harness.now);
    harness.run_effects();
    assert_eq!(harness.state(), None);
}

/// Returns whether a Stable group with one member still has its offset for `in` after eight days.
fn keeps_its_offset(
    protocols: &'static [(&'static str, &'static str)],
    kind: &'static str,
) -> bool {
    let mut harness = ClassicHarness::new();
    harness.protocol_type = kind;
    single_member_with_offset(&mut harness, &TestMember { protocols, ..member("") });
    harness.now.wall_ms += 8 * 24 * 3_600_000;
    harness.groups.expire_offsets(harness.now);
    harness.run_effects();
    assert_eq!(harness.state(), Some(GroupState::Stable));
    !harness.groups.fetch_all("g", |_: &TopicName| TopicId(7), false).unwrap().is_empty()
}

#[test]
fn stable_group_expires_only_offsets_of_unsubscribed_topics() {
    const ANOTHER: &str = "\0\x01\0\0\0\x01\0\x02no\0\0\0\0";
    assert!(keeps_its_offset(&[("range", SUBSCRIBED)], "consumer"));
    assert!(!keeps_its_offset(&[("range", ANOTHER)], "consumer"));
    assert!(keeps_its_offset(&[("range", "m")], "consumer"), "the subscription cannot be decoded");
    assert!(
        keeps_its_offset(&[("v1", ANOTHER)], "connect"),
        "the protocol type has no subscriptions"
    );
}

#[test]
fn group_with_members_and_no_offsets_survives_expiry_and_restart() {
    let mut harness = ClassicHarness::new();
    let (leader, _) = harness.stable_group_of_two();
    harness.groups.expire_offsets(harness.now);
    harness.run_effects();
    let mut next = harness.crash();
    assert_eq!(next.state(), Some(GroupState::Stable));
    assert_eq!(next.heartbeat(&leader, 1), Ok(()));
}

#[test]
fn retention_of_empty_group_continues_across_restart() {
    let mut harness = ClassicHarness::new();
    let day_ms = 24 * 3_600_000;
    let client = single_member_with_offset(&mut harness, &member(""));
    harness.now.wall_ms += 8 * day_ms;
    harness.leave(&client);
    let mut harness = harness.crash();
    harness.now.wall_ms += 6 * day_ms;
    harness.groups.expire_offsets(harness.now);
    harness.run_effects();
    assert_eq!(
        harness.state(),
        Some(GroupState::Empty),
        "the group has been empty for only six days"
    );
    harness.now.wall_ms += day_ms;
    harness.groups.expire_offsets(harness.now);
    harness.run_effects();
    assert_eq!(harness.state(), None);
}

#[test]
fn unknown_state_timestamp_round_trips() {
    let record = |state_timestamp_ms| GroupMetadata {
        protocol_type: "consumer".into(),
        generation: 3,
        protocol: None,
        leader: None,
        state_timestamp_ms,
        members: vec![],
    };
    assert_eq!(ClassicGroup::from_record(record(-1)).state_since_ms, None);
    assert_eq!(ClassicGroup::from_record(record(7)).state_since_ms, Some(7));
    let again = ClassicGroup::from_record(record(-1)).record(|_, _| Bytes::new());
    assert_eq!(again, record(-1));
}

#[test]
fn offset_delete_succeeds_without_subscribers() {
    let mut harness = ClassicHarness::new();
    let to = harness.next_request_id();
    harness.groups.delete_offsets(harness.now, to, &Arc::from("g"), vec![in0()]);
    let unknown = GroupReply::OffsetsDeleted(Err(GroupError::GroupIdNotFound));
    harness.run_effects();
    assert_eq!(harness.responses.remove(&to), Some(unknown));
    let to = harness.next_request_id();
    harness.groups.commit(harness.now, to, &commit("", None, -1, 9));
    harness.run_effects();
    let to = harness.next_request_id();
    let other = TopicPartition::new("other", 1);
    harness.groups.delete_offsets(harness.now, to, &Arc::from("g"), vec![in0(), other.clone()]);
    harness.run_effects();
    let done = Ok(vec![(in0(), Ok(())), (other, Ok(()))]);
    assert_eq!(harness.responses.remove(&to), Some(GroupReply::OffsetsDeleted(done)));
    assert_eq!(harness.groups.fetch_all("g", |_: &TopicName| TopicId(7), false), Ok(vec![]));
}
