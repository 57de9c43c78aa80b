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

use super::test_cluster::TestCluster;
use crate::error::ErrorCode;
use crate::node::tests::requests::{
    ABORT, COMMIT, delete_topics, end, ended, find_coordinator, produced, text, txn_offset,
    txn_offsets,
};
use crate::types::{CONSUMER_OFFSETS_TOPIC, TopicPartition};
use crate::wire::{Request, Response};

/// Reassigns `t-0`, or cancels its reassignment if `replicas` is `None`.
pub(super) fn assign(cluster: &mut TestCluster, replicas: Option<Vec<i32>>) -> ErrorCode {
    assign_partition(cluster, "t", 0, replicas)
}

pub(super) fn assign_partition(
    cluster: &mut TestCluster,
    topic: &str,
    partition_index: i32,
    replicas: Option<Vec<i32>>,
) -> ErrorCode {
    let partitions =
        vec![ReassignablePartition { partition_index, replicas, ..Default::default() }];
    let topics = vec![ReassignableTopic { name: text(topic), partitions, ..Default::default() }];
    let data = AlterPartitionReassignmentsRequestData { topics, ..Default::default() };
    let response = cluster.call(1, 1, Request::AlterPartitionReassignments(data));
    let Response::AlterPartitionReassignments(data) = response else { panic!("{response:?}") };
    data.responses[0].partitions[0].error_code.into()
}

/// Returns the leader, replicas and ISR of `t-0`. Auto-creates the topic if necessary.
pub(super) fn described(cluster: &mut TestCluster) -> (i32, Vec<i32>, Vec<i32>) {
    let topics = Some(vec![MetadataRequestTopic { name: Some(text("t")), ..Default::default() }]);
    let data =
        MetadataRequestData { topics, allow_auto_topic_creation: true, ..Default::default() };
    let response = cluster.call(1, 12, Request::Metadata(data));
    let Response::Metadata(mut data) = response else { panic!("{response:?}") };
    let partition = data.topics[0].partitions.remove(0);
    (partition.leader_id, partition.replica_nodes, partition.isr_nodes)
}

/// Runs a preferred leader election for all partitions. Returns the error codes of those that were
/// not led by their preferred leader.
fn elect(cluster: &mut TestCluster) -> Vec<ErrorCode> {
    let data = ElectLeadersRequestData { topic_partitions: None, ..Default::default() };
    let response = cluster.call(1, 2, Request::ElectLeaders(data));
    let Response::ElectLeaders(data) = response else { panic!("{response:?}") };
    let all = data.replica_election_results.iter().flat_map(|topic| &topic.partition_result);
    all.map(|result| result.error_code.into()).collect()
}

fn is_being_reassigned(cluster: &mut TestCluster) -> bool {
    let data = ListPartitionReassignmentsRequestData { topics: None, ..Default::default() };
    let response = cluster.call(1, 0, Request::ListPartitionReassignments(data));
    let Response::ListPartitionReassignments(data) = response else { panic!("{response:?}") };
    !data.topics.is_empty()
}

#[test]
fn new_topic_is_served_by_all_brokers_once_create_topics_responds() {
    let mut cluster = TestCluster::start(&[1, 2, 3]);
    let before = cluster.now;
    cluster.create(6, &[]);
    for (at, leader) in [1, 2, 3, 1, 2, 3].into_iter().enumerate() {
        let to = format!("t-{at}");
        assert_eq!((cluster.leader(&to), cluster.produce_record(&to, 0, 1)), (leader, 0));
    }
    assert_eq!(cluster.now, before, "no broker waited for a metadata poll");
}

#[test]
fn auto_created_topic_has_a_leader_in_the_metadata_response() {
    assert_eq!(described(&mut TestCluster::start(&[1, 2])), (1, vec![1], vec![1]));
}

#[test]
fn topic_created_concurrently_by_all_brokers_is_created_once() {
    let mut cluster = TestCluster::start(&[1, 2, 3]);
    let before = cluster.bucket.with_prefix("metadata").count();
    for broker in cluster.brokers.values_mut() {
        broker.send(4, find_coordinator("a", 1));
    }
    cluster.pass_ms(2_000);
    assert_eq!(
        cluster.bucket.with_prefix("metadata").count(),
        before + 2,
        "one object and its copy"
    );
}

#[test]
fn topic_deletion_removes_offsets_held_by_another_broker() {
    let mut cluster = TestCluster::start(&[1, 2]);
    cluster.create(2, &[]);
    cluster.call(1, 4, find_coordinator("g", 0));
    let partition = cluster.broker(1).inner.broker.group.partition_of("g");
    let node = cluster.leader(&format!("{CONSUMER_OFFSETS_TOPIC}-{partition}"));
    let (producer, coordinator, others) =
        (cluster.init("a"), cluster.coordinator("a"), format!("t-{}", 2 - node));
    assert_eq!(
        txn_offsets(cluster.call(node, 5, txn_offset("a", producer, "g", &others, 7, ""))),
        0
    );
    cluster.call(coordinator, 5, end("a", producer, COMMIT));
    assert_eq!(cluster.broker(node).group_offset("g", &others, false), Ok(7));
    cluster.call(1, 5, delete_topics("t"));
    cluster.create(2, &[]);
    assert_eq!(cluster.broker(node).group_offset("g", &others, false), Ok(-1));
}

#[test]
fn partition_is_led_by_its_first_live_replica() {
    let mut cluster = TestCluster::start(&[1, 2, 3]);
    cluster.create(1, &[]);
    cluster.produce_record("t-0", 0, 1);
    assert_eq!(assign(&mut cluster, Some(vec![3, 2])), ErrorCode::None);
    assert_eq!(described(&mut cluster), (3, vec![3, 2], vec![3, 2]));
    assert_eq!(elect(&mut cluster), []);
    cluster.stop(3);
    assert_eq!(described(&mut cluster), (2, vec![3, 2], vec![2]));
    assert_eq!(elect(&mut cluster), [ErrorCode::PreferredLeaderNotAvailable]);
    cluster.join(3);
    assert_eq!(elect(&mut cluster), [ErrorCode::None]);
    assert_eq!((cluster.leader("t-0"), cluster.produce_record("t-0", 0, 1)), (3, 1));
}

#[test]
fn partition_without_live_replicas_is_reassigning_until_cancelled() {
    let mut cluster = TestCluster::start(&[1, 2]);
    cluster.create(1, &[]);
    assign(&mut cluster, Some(vec![2]));
    assert!(!is_being_reassigned(&mut cluster));
    cluster.stop(2);
    assert!(is_being_reassigned(&mut cluster));
    assert_eq!(assign(&mut cluster, None), ErrorCode::None);
    assert_eq!(described(&mut cluster), (1, vec![1], vec![1]));
    assert_eq!(assign(&mut cluster, None), ErrorCode::NoReassignmentInProgress);
    for wrong in [vec![], vec![2], vec![1, 1]] {
        assert_eq!(assign(&mut cluster, Some(wrong)), ErrorCode::InvalidReplicaAssignment);
    }
}

#[test]
fn two_busy_partitions_are_moved_to_separate_brokers_once() {
    let mut cluster = TestCluster::start(&[1, 2]);
    cluster.create(4, &[]);
    let mut leaders = Vec::new();
    for _ in 0..200 {
        leaders.push(["t-0", "t-2"].map(|to| {
            cluster.produce_record(to, 0, 20_000);
            cluster.leader(to)
        }));
        cluster.pass_ms(1_000);
    }
    leaders.dedup();
    assert_eq!(leaders, [[1, 1], [1, 2]]);
}

#[test]
fn traffic_that_rises_on_all_partitions_moves_none() {
    for idle_ms in [7_000, 19_000, 28_000] {
        let mut cluster = TestCluster::start(&[1]);
        for node in [2, 3] {
            cluster.pass_ms(4_000);
            cluster.join(node);
        }
        cluster.create(12, &[]);
        cluster.pass_ms(idle_ms);
        let names: Vec<_> = (0..12).map(|partition| format!("t-{partition}")).collect();
        let leaders =
            |cluster: &TestCluster| Vec::from_iter(names.iter().map(|name| cluster.leader(name)));
        let before = leaders(&cluster);
        for second in (0..120).step_by(2) {
            for name in &names {
                cluster.produce_record(name, 0, 10_000);
            }
            cluster.pass_ms(2_000);
            assert_eq!(leaders(&cluster), before, "{second} s after an idle time of {idle_ms} ms");
        }
    }
}

#[test]
fn producer_needs_at_most_two_retries_while_its_partition_moves() {
    let mut cluster = TestCluster::with(&[1], |config| config.holds_txn_requests = true);
    cluster.create(2, &[]);
    cluster.join(2);
    cluster.put_latency_ms = 400;
    let mut leader = 1;
    let mut failures = 0;
    for _ in 0..30 {
        if produced(cluster.call(leader, 12, cluster.record("t-1", 0, 1))).is_err() {
            failures += 1;
            cluster.pass_ms(100);
            leader =
                cluster.broker(2).inner.view().leader_of(&TopicPartition::new("t", 1)).unwrap();
        }
    }
    assert_eq!(leader, 2);
    assert!(failures <= 2, "{failures}");
}

#[test]
fn restarted_broker_follows_the_clusters_transaction_version_0() {
    let mut cluster = TestCluster::with(&[1], |config| config.transaction_version = 0);
    cluster.configure = |config| config.transaction_version = 2;
    cluster.restart(1);
    let producer = cluster.init("a");
    let response = ended(cluster.call(1, 5, end("a", producer, ABORT)));
    assert_eq!(response.map_err(ErrorCode::from), Err(ErrorCode::UnsupportedVersion));
}
