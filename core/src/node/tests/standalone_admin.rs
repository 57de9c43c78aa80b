//! Tests the admin APIs on a standalone node with no authorizer, quotas or credentials. The
//! expected error codes are those that Apache Kafka 4.4.0 returned for the same requests.

use alloc::boxed::Box;
use alloc::vec;
use alloc::vec::Vec;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kacrab_protocol::generated::describe_topic_partitions_request::{Cursor, TopicRequest};
use kacrab_protocol::generated::describe_user_scram_credentials_request::UserName;
use kacrab_protocol::generated::elect_leaders_request::TopicPartitions;
use kacrab_protocol::generated::metadata_request::MetadataRequestTopic;
use kacrab_protocol::generated::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kacrab_protocol::generated::{
    AlterPartitionReassignmentsRequestData, DescribeAclsRequestData,
    DescribeClientQuotasRequestData, DescribeClusterRequestData, DescribeLogDirsRequestData,
    DescribeQuorumRequestData, DescribeTopicPartitionsRequestData,
    DescribeTopicPartitionsResponseData, DescribeUserScramCredentialsRequestData,
    ElectLeadersRequestData, ListConfigResourcesRequestData, MetadataRequestData,
    OffsetForLeaderEpochRequestData, describe_quorum_request,
};

use super::requests::text;
use crate::error::ErrorCode;
use crate::node::testing::TestNode;
use crate::wire::{Request, Response};

#[test]
fn elect_leaders_returns_election_not_needed() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let requested = |topic: &str, id| TopicPartitions {
        topic: text(topic),
        partitions: vec![id],
        ..Default::default()
    };
    let mut elect = |election_type, topic_partitions| {
        let data =
            ElectLeadersRequestData { election_type, topic_partitions, ..Default::default() };
        let Response::ElectLeaders(response) = node.call(2, Request::ElectLeaders(data)) else {
            panic!("expected an ElectLeaders response")
        };
        let results = response.replica_election_results;
        let codes: Vec<i16> = results
            .iter()
            .flat_map(|one| &one.partition_result)
            .map(|one| one.error_code)
            .collect();
        (response.error_code, codes)
    };
    let all = Some(vec![requested("t", 0), requested("t", 7), requested("nope", 0)]);
    let codes = [ErrorCode::ElectionNotNeeded, ErrorCode::UnknownTopicOrPartition];
    let [not_needed, unknown] = codes.map(|code| code.code());
    for kind in [0, 1] {
        assert_eq!(elect(kind, all.clone()), (0, vec![not_needed, unknown, unknown]));
    }
    assert_eq!(elect(0, None), (0, vec![]));
    let invalid = ErrorCode::InvalidRequest.code();
    assert_eq!(elect(7, all), (invalid, vec![invalid; 3]));
}

#[test]
fn reassignment_accepts_only_the_single_broker() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let mut reassign = |topic: &str, partition_index, replicas: Option<&[i32]>| {
        let replicas = replicas.map(<[i32]>::to_vec);
        let partition = ReassignablePartition { partition_index, replicas, ..Default::default() };
        let topic = ReassignableTopic {
            name: text(topic),
            partitions: vec![partition],
            ..Default::default()
        };
        let data =
            AlterPartitionReassignmentsRequestData { topics: vec![topic], ..Default::default() };
        let request = Request::AlterPartitionReassignments(data);
        let Response::AlterPartitionReassignments(response) = node.call(1, request) else {
            panic!("expected an AlterPartitionReassignments response")
        };
        response.responses[0].partitions[0].error_code
    };
    let invalid = ErrorCode::InvalidReplicaAssignment.code();
    assert_eq!(reassign("t", 0, Some(&[1])), 0);
    for replicas in [&[9][..], &[1, 1], &[1, 2], &[]] {
        assert_eq!(reassign("t", 0, Some(replicas)), invalid, "{replicas:?}");
    }
    assert_eq!(reassign("t", 0, None), ErrorCode::NoReassignmentInProgress.code());
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    assert_eq!(reassign("t", 9, Some(&[1])), unknown);
    assert_eq!(reassign("nope", 0, Some(&[1])), unknown);
}

#[test]
fn describe_topic_partitions_paginates_by_topic_name() {
    let mut node = TestNode::start();
    for (name, partitions) in [("c", 1), ("a", 3), ("b", 2)] {
        node.topic(name, partitions);
    }
    let mut page = |names: &[&str], limit, from: Option<(&str, i32)>| {
        let topics =
            names.iter().map(|name| TopicRequest { name: text(name), ..Default::default() });
        let cursor = from.map(|(topic, partition_index)| {
            Box::new(Cursor { topic_name: text(topic), partition_index, ..Default::default() })
        });
        let data = DescribeTopicPartitionsRequestData {
            topics: topics.collect(),
            response_partition_limit: limit,
            cursor,
            ..Default::default()
        };
        let request = Request::DescribeTopicPartitions(data);
        let Response::DescribeTopicPartitions(response) = node.call(0, request) else {
            panic!("expected a DescribeTopicPartitions response")
        };
        page_of(&response)
    };
    let name = |name: &str| alloc::string::String::from(name);
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    let all = vec![(name("a"), 0, 3), (name("b"), 0, 2), (name("c"), 0, 1)];
    assert_eq!(page(&[], 100, None), (all, None));
    let (first, next) = page(&[], 4, None);
    assert_eq!(first, [(name("a"), 0, 3), (name("b"), 0, 1)]);
    assert_eq!(next, Some((name("b"), 1)));
    let rest = vec![(name("b"), 0, 1), (name("c"), 0, 1)];
    assert_eq!(page(&[], 100, Some(("b", 1))), (rest, None));
    let requested = vec![(name("c"), 0, 1), (name("x"), unknown, 0)];
    assert_eq!(page(&["x", "c", "c"], 100, None), (requested, None));
    assert_eq!(
        page(&[], 100, Some(("a", 99))).0[0],
        (name("a"), 0, 0),
        "a cursor past the last partition"
    );
    assert_eq!(
        page(&["a"], 100, Some(("a", -1))).0,
        [(name("a"), ErrorCode::InvalidRequest.code(), 0)]
    );
}

type Page = (Vec<(alloc::string::String, i16, usize)>, Option<(alloc::string::String, i32)>);

fn page_of(response: &DescribeTopicPartitionsResponseData) -> Page {
    let owned = |name: &KafkaString| alloc::string::String::from(name.as_str());
    let topics = response.topics.iter().map(|topic| {
        let name = topic.name.as_ref().map(owned).unwrap_or_default();
        (name, topic.error_code, topic.partitions.len())
    });
    let next = response.next_cursor.as_ref();
    (topics.collect(), next.map(|cursor| (owned(&cursor.topic_name), cursor.partition_index)))
}

#[test]
fn leader_epoch_ends_where_the_next_epoch_starts() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    node.plain("t-0", 3);
    let mut node = node.crash();
    node.plain("t-0", 2);
    let mut end_of = |topic: &str, current_leader_epoch, leader_epoch| {
        let partition = OffsetForLeaderPartition {
            partition: 0,
            current_leader_epoch,
            leader_epoch,
            ..Default::default()
        };
        let topic = OffsetForLeaderTopic {
            topic: text(topic),
            partitions: vec![partition],
            ..Default::default()
        };
        let data = OffsetForLeaderEpochRequestData { topics: vec![topic], ..Default::default() };
        let request = Request::OffsetForLeaderEpoch(data);
        let Response::OffsetForLeaderEpoch(response) = node.call(4, request) else {
            panic!("expected an OffsetForLeaderEpoch response")
        };
        let part = &response.topics[0].partitions[0];
        (part.error_code, part.leader_epoch, part.end_offset)
    };
    assert_eq!(end_of("t", -1, 0), (0, 0, 3));
    assert_eq!(end_of("t", 1, 1), (0, 1, 5));
    assert_eq!(end_of("t", -1, 9), (0, -1, -1));
    assert_eq!(end_of("t", 0, 0), (ErrorCode::FencedLeaderEpoch.code(), -1, -1));
    assert_eq!(end_of("t", 7, 0), (ErrorCode::UnknownLeaderEpoch.code(), -1, -1));
    assert_eq!(end_of("x", -1, 0), (ErrorCode::UnknownTopicOrPartition.code(), -1, -1));
}

#[test]
fn describe_quorum_reports_the_node_as_the_only_voter() {
    let mut node = TestNode::open();
    let mut describe = |topic: &str, partition_index| {
        let partition =
            describe_quorum_request::PartitionData { partition_index, ..Default::default() };
        let topic = describe_quorum_request::TopicData {
            topic_name: text(topic),
            partitions: vec![partition],
            ..Default::default()
        };
        let data = DescribeQuorumRequestData { topics: vec![topic], ..Default::default() };
        let Response::DescribeQuorum(response) = node.call(2, Request::DescribeQuorum(data)) else {
            panic!("expected a DescribeQuorum response")
        };
        let part = &response.topics[0].partitions[0];
        (part.error_code, part.leader_id, part.current_voters.len(), response.nodes.len())
    };
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    assert_eq!(describe("__cluster_metadata", 0), (0, 1, 1, 1));
    assert_eq!(describe("__cluster_metadata", 1), (unknown, 0, 0, 0));
    assert_eq!(describe("t", 0), (unknown, 0, 0, 0));
}

#[test]
fn security_is_disabled_and_no_quotas_or_credentials_exist() {
    let mut node = TestNode::open();
    let request = Request::DescribeAcls(DescribeAclsRequestData::default());
    let Response::DescribeAcls(response) = node.call(3, request) else { panic!() };
    assert_eq!(response.error_code, ErrorCode::SecurityDisabled.code());
    let request = Request::DescribeClientQuotas(DescribeClientQuotasRequestData::default());
    let Response::DescribeClientQuotas(response) = node.call(1, request) else { panic!() };
    assert_eq!((response.error_code, response.entries), (0, Some(vec![])));
    let mut scram = |users: Option<&[&str]>| {
        let user = |name: &&str| UserName { name: text(name), ..Default::default() };
        let users = users.map(|names| names.iter().map(user).collect());
        let data = DescribeUserScramCredentialsRequestData { users, ..Default::default() };
        let request = Request::DescribeUserScramCredentials(data);
        let Response::DescribeUserScramCredentials(response) = node.call(0, request) else {
            panic!()
        };
        response.results.iter().map(|one| one.error_code).collect::<Vec<_>>()
    };
    assert_eq!(scram(None), []);
    let (missing, duplicate) = (ErrorCode::ResourceNotFound, ErrorCode::DuplicateResource);
    assert_eq!(scram(Some(&["b", "a", "b"])), [missing.code(), duplicate.code()]);
}

#[test]
fn describe_log_dirs_reports_the_size_of_every_partition() {
    let mut node = TestNode::open();
    node.topic("t", 2);
    node.plain("t-1", 3);
    let size = node.log_bytes("t");
    assert_eq!(size, 0);
    let data = DescribeLogDirsRequestData { topics: None, ..Default::default() };
    let Response::DescribeLogDirs(response) = node.call(5, Request::DescribeLogDirs(data)) else {
        panic!("expected a DescribeLogDirs response")
    };
    let [dir] = &response.results[..] else { panic!("expected one log directory") };
    let topic = dir.topics.iter().find(|topic| topic.name.as_str() == "t").unwrap();
    let sizes: Vec<i64> = topic.partitions.iter().map(|part| part.partition_size).collect();
    assert!(sizes[0] == 0 && sizes[1] > 0, "{sizes:?}");
}

#[test]
fn list_config_resources_filters_by_resource_type() {
    let mut node = TestNode::start();
    node.topic("t", 1);
    let mut list = |version, resource_types: &[i8]| {
        let resource_types = resource_types.to_vec();
        let data = ListConfigResourcesRequestData { resource_types, ..Default::default() };
        let Response::ListConfigResources(response) =
            node.call(version, Request::ListConfigResources(data))
        else {
            panic!("expected a ListConfigResources response")
        };
        let kinds = response.config_resources.iter().map(|one| one.resource_type);
        (response.error_code, kinds.collect::<Vec<_>>())
    };
    assert_eq!(list(0, &[]), (0, vec![]));
    assert_eq!(list(1, &[]), (0, vec![2, 4, 8]));
    assert_eq!(list(1, &[4]), (0, vec![4]));
    assert_eq!(list(1, &[32]), (0, vec![]));
    assert_eq!(list(1, &[99]), (ErrorCode::UnsupportedVersion.code(), vec![]));
}

#[test]
fn authorized_operations_are_returned_only_on_request() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    for (requested, topic, cluster) in [(true, 3_576, 8_096), (false, i32::MIN, i32::MIN)] {
        let topics = ["t", "none"]
            .map(|name| MetadataRequestTopic { name: Some(text(name)), ..Default::default() });
        let data = MetadataRequestData {
            topics: Some(topics.into()),
            include_topic_authorized_operations: requested,
            include_cluster_authorized_operations: requested,
            ..Default::default()
        };
        let Response::Metadata(response) = node.call(10, Request::Metadata(data)) else {
            panic!("expected a Metadata response")
        };
        let of_topics: Vec<i32> =
            response.topics.iter().map(|topic| topic.topic_authorized_operations).collect();
        assert_eq!(of_topics, [topic, topic]);
        assert_eq!(response.cluster_authorized_operations, cluster);
        let data = DescribeClusterRequestData {
            include_cluster_authorized_operations: requested,
            endpoint_type: 1,
            ..Default::default()
        };
        let Response::DescribeCluster(response) = node.call(1, Request::DescribeCluster(data))
        else {
            panic!("expected a DescribeCluster response")
        };
        assert_eq!(response.cluster_authorized_operations, cluster);
    }
}
