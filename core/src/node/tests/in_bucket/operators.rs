//! Tests admin operations sent to one broker, and the resulting leadership.

use alloc::vec::Vec;
use alloc::{format, vec};

use kacrab_protocol::generated::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kacrab_protocol::generated::metadata_request::MetadataRequestTopic;
use kacrab_protocol::generated::{
    AlterPartitionReassignmentsRequestData, ElectLeadersRequestData,
    ListPartitionReassignmentsRequestData, MetadataRequestData,
};

use super::crowd::Crowd;
use crate::error::ErrorCode;
use crate::node::tests::verbs::{
    COMMIT, delete_topics, end, find_coordinator, text, txn_offset, txn_offsets,
};
use crate::types::CONSUMER_OFFSETS_TOPIC;
use crate::wire::{Request, Response};

/// Reassigns `t-0`, or cancels its reassignment if `replicas` is `None`.
fn assign(crowd: &mut Crowd, replicas: Option<Vec<i32>>) -> ErrorCode {
    let partitions = vec![ReassignablePartition { replicas, ..Default::default() }];
    let topics = vec![ReassignableTopic { name: text("t"), partitions, ..Default::default() }];
    let data = AlterPartitionReassignmentsRequestData { topics, ..Default::default() };
    let response = crowd.ask(1, 1, Request::AlterPartitionReassignments(data));
    let Response::AlterPartitionReassignments(data) = response else { panic!("{response:?}") };
    data.responses[0].partitions[0].error_code.into()
}

/// Returns the leader, replicas and ISR of `t-0`. Auto-creates the topic if necessary.
fn described(crowd: &mut Crowd) -> (i32, Vec<i32>, Vec<i32>) {
    let topics = Some(vec![MetadataRequestTopic { name: Some(text("t")), ..Default::default() }]);
    let data =
        MetadataRequestData { topics, allow_auto_topic_creation: true, ..Default::default() };
    let response = crowd.ask(1, 12, Request::Metadata(data));
    let Response::Metadata(mut data) = response else { panic!("{response:?}") };
    let partition = data.topics[0].partitions.remove(0);
    (partition.leader_id, partition.replica_nodes, partition.isr_nodes)
}

/// Runs a preferred leader election for all partitions. Returns the error codes of those that were
/// not led by their preferred leader.
fn elect(crowd: &mut Crowd) -> Vec<ErrorCode> {
    let data = ElectLeadersRequestData { topic_partitions: None, ..Default::default() };
    let response = crowd.ask(1, 2, Request::ElectLeaders(data));
    let Response::ElectLeaders(data) = response else { panic!("{response:?}") };
    let all = data.replica_election_results.iter().flat_map(|topic| &topic.partition_result);
    all.map(|result| result.error_code.into()).collect()
}

fn is_being_reassigned(crowd: &mut Crowd) -> bool {
    let data = ListPartitionReassignmentsRequestData { topics: None, ..Default::default() };
    let response = crowd.ask(1, 0, Request::ListPartitionReassignments(data));
    let Response::ListPartitionReassignments(data) = response else { panic!("{response:?}") };
    !data.topics.is_empty()
}

#[test]
fn new_topic_is_served_by_all_brokers_once_create_topics_responds() {
    let mut crowd = Crowd::start(&[1, 2, 3]);
    let before = crowd.now;
    crowd.create(6, &[]);
    for (at, leader) in [1, 2, 3, 1, 2, 3].into_iter().enumerate() {
        let to = format!("t-{at}");
        assert_eq!((crowd.leader(&to), crowd.put(&to, 0, 1)), (leader, 0));
    }
    assert_eq!(crowd.now, before, "no broker waited for a metadata poll");
}

#[test]
fn auto_created_topic_has_a_leader_in_the_metadata_response() {
    assert_eq!(described(&mut Crowd::start(&[1, 2])), (1, vec![1], vec![1]));
}

#[test]
fn topic_created_concurrently_by_all_brokers_is_created_once() {
    let mut crowd = Crowd::start(&[1, 2, 3]);
    let before = crowd.bucket.in_folder("metadata").count();
    for member in crowd.members.values_mut() {
        member.send(4, find_coordinator("a", 1));
    }
    crowd.pass_ms(2_000);
    assert_eq!(crowd.bucket.in_folder("metadata").count(), before + 1);
}

#[test]
fn topic_deletion_removes_offsets_held_by_another_broker() {
    let mut crowd = Crowd::start(&[1, 2]);
    crowd.create(2, &[]);
    crowd.ask(1, 4, find_coordinator("g", 0));
    let partition = crowd.member(1).node.broker.group.partition_of("g");
    let node = crowd.leader(&format!("{CONSUMER_OFFSETS_TOPIC}-{partition}"));
    let (who, coordinator, others) =
        (crowd.init("a"), crowd.coordinator("a"), format!("t-{}", 2 - node));
    assert_eq!(txn_offsets(crowd.ask(node, 5, txn_offset("a", who, "g", &others, 7, ""))), 0);
    crowd.ask(coordinator, 5, end("a", who, COMMIT));
    assert_eq!(crowd.member(node).group_offset("g", &others, false), Ok(7));
    crowd.ask(1, 5, delete_topics("t"));
    crowd.create(2, &[]);
    assert_eq!(crowd.member(node).group_offset("g", &others, false), Ok(-1));
}

#[test]
fn partition_is_led_by_its_first_live_replica() {
    let mut crowd = Crowd::start(&[1, 2, 3]);
    crowd.create(1, &[]);
    crowd.put("t-0", 0, 1);
    assert_eq!(assign(&mut crowd, Some(vec![3, 2])), ErrorCode::None);
    assert_eq!(described(&mut crowd), (3, vec![3, 2], vec![3, 2]));
    assert_eq!(elect(&mut crowd), []);
    crowd.stop(3);
    assert_eq!(described(&mut crowd), (2, vec![3, 2], vec![2]));
    assert_eq!(elect(&mut crowd), [ErrorCode::PreferredLeaderNotAvailable]);
    crowd.join(3);
    assert_eq!(elect(&mut crowd), [ErrorCode::None]);
    assert_eq!((crowd.leader("t-0"), crowd.put("t-0", 0, 1)), (3, 1));
}

#[test]
fn partition_without_live_replicas_is_reassigning_until_cancelled() {
    let mut crowd = Crowd::start(&[1, 2]);
    crowd.create(1, &[]);
    assign(&mut crowd, Some(vec![2]));
    assert!(!is_being_reassigned(&mut crowd));
    crowd.stop(2);
    assert!(is_being_reassigned(&mut crowd));
    assert_eq!(assign(&mut crowd, None), ErrorCode::None);
    assert_eq!(described(&mut crowd), (1, vec![1], vec![1]));
    assert_eq!(assign(&mut crowd, None), ErrorCode::NoReassignmentInProgress);
    for wrong in [vec![], vec![2], vec![1, 1]] {
        assert_eq!(assign(&mut crowd, Some(wrong)), ErrorCode::InvalidReplicaAssignment);
    }
}

#[test]
fn two_busy_partitions_are_moved_to_separate_brokers_once() {
    let mut crowd = Crowd::start(&[1, 2]);
    crowd.create(4, &[]);
    let mut leaders = Vec::new();
    for _ in 0..200 {
        leaders.push(["t-0", "t-2"].map(|to| {
            crowd.put(to, 0, 20_000);
            crowd.leader(to)
        }));
        crowd.pass_ms(1_000);
    }
    leaders.dedup();
    assert_eq!(leaders, [[1, 1], [1, 2]]);
}
