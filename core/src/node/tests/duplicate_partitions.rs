//! Tests requests that list a partition twice, or a topic without partitions. Where Kafka collects
//! the entries into a map, the last entry wins and the response has one entry.

use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;

use kacrab_protocol::generated::create_partitions_request::CreatePartitionsTopic;
use kacrab_protocol::generated::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kacrab_protocol::generated::describe_quorum_request::{
    PartitionData as QuorumPartition, TopicData as QuorumTopic,
};
use kacrab_protocol::generated::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kacrab_protocol::generated::metadata_request::MetadataRequestTopic;
use kacrab_protocol::generated::offset_commit_request::OffsetCommitRequestTopic;
use kacrab_protocol::generated::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use kacrab_protocol::generated::{
    CreatePartitionsRequestData, CreateTopicsRequestData, DeleteRecordsRequestData,
    DescribeQuorumRequestData, ListOffsetsRequestData, MetadataRequestData,
    OffsetCommitRequestData, WriteTxnMarkersRequestData,
};

use super::error_codes::{INVALID_PRODUCER_ID_MAPPING, UNKNOWN_TOPIC_OR_PARTITION};
use super::queries::{UNCOMMITTED, fetch_request, fetched};
use super::requests::{TestProducer, add, added, batch, create_topics, produce, text};
use crate::error::ErrorCode;
use crate::in_memory::requests::produce_request;
use crate::node::testing::TestNode;
use crate::types::TopicId;
use crate::wire::Request;
use crate::wire::Response;

fn one_node() -> TestNode {
    let mut node = TestNode::open();
    node.topic("t", 2);
    node.plain("t-0", 3);
    node
}

/// Sends two Produce requests as one. Returns the error code and base offset of each entry.
fn produce_together(node: &mut TestNode, requests: [Request; 2]) -> Vec<(i16, i64)> {
    let [Request::Produce(mut first), Request::Produce(second)] = requests else {
        panic!("expected Produce requests")
    };
    first.topics.extend(second.topics);
    let Response::Produce(response) = node.call(12, Request::Produce(first)) else {
        panic!("expected a Produce response")
    };
    let entries = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    entries.map(|entry| (entry.error_code, entry.base_offset)).collect()
}

#[test]
fn produce_appends_both_entries_of_a_duplicate_partition_in_order() {
    let mut node = one_node();
    let entry = |count| produce(12, None, "t-0", batch(TestProducer::NONE, -1, count, false));
    assert_eq!(produce_together(&mut node, [entry(2), entry(1)]), [(0, 3), (0, 5)]);
    assert_eq!(node.plain("t-0", 1), 6);
}

#[test]
fn produce_rejects_transactional_batches_of_two_producers() {
    let mut node = one_node();
    let requests = ["a", "b"].map(|id| {
        let producer = node.init(id).unwrap();
        produce(12, Some(id), "t-0", batch(producer, 0, 1, true))
    });
    assert_eq!(produce_together(&mut node, requests), [(INVALID_PRODUCER_ID_MAPPING, -1); 2]);
    assert_eq!(node.plain("t-0", 1), 3);
}

#[test]
fn fetch_uses_the_last_entry_of_a_duplicate_partition() {
    let mut node = one_node();
    let mut request = fetch_request(UNCOMMITTED, &[("t-0", 9), ("t-1", 0), ("t-0", 3)]);
    request.topics.push(Default::default());
    let found = fetched(node.call(12, Request::Fetch(request)));
    let results: Vec<_> = found.iter().map(|one| (one.code, one.high_watermark)).collect();
    assert_eq!(results, [(0, 3), (0, 0)]);
}

#[test]
fn list_offsets_rejects_a_duplicate_partition_once() {
    let mut node = one_node();
    let part = |partition_index| ListOffsetsPartition {
        partition_index,
        current_leader_epoch: -1,
        timestamp: -1,
        ..Default::default()
    };
    let topic =
        |name, partitions| ListOffsetsTopic { name: text(name), partitions, ..Default::default() };
    let request = ListOffsetsRequestData {
        replica_id: -1,
        topics: vec![
            topic("t", vec![part(1), part(0)]),
            topic("u", vec![]),
            topic("t", vec![part(1)]),
        ],
        ..Default::default()
    };
    let Response::ListOffsets(response) = node.call(9, Request::ListOffsets(request)) else {
        panic!("expected a ListOffsets response")
    };
    let parts = response.topics.iter().flat_map(|topic| &topic.partitions);
    let results: Vec<_> = parts.map(|one| (one.partition_index, one.error_code)).collect();
    assert_eq!(results, [(0, 0), (1, ErrorCode::InvalidRequest.code())]);
}

#[test]
fn delete_records_uses_the_last_entry_of_a_duplicate_partition() {
    let mut node = one_node();
    let to = |offset| DeleteRecordsPartition { partition_index: 0, offset, ..Default::default() };
    let topic = |name, partitions| DeleteRecordsTopic {
        name: text(name),
        partitions,
        ..Default::default()
    };
    let request = DeleteRecordsRequestData {
        topics: vec![topic("t", vec![to(3), to(1)]), topic("u", vec![])],
        timeout_ms: 1_000,
        ..Default::default()
    };
    let Response::DeleteRecords(response) = node.call(2, Request::DeleteRecords(request)) else {
        panic!("expected a DeleteRecords response")
    };
    let [topic] = &response.topics[..] else { panic!("{response:?}") };
    let [part] = &topic.partitions[..] else { panic!("{response:?}") };
    assert_eq!((part.error_code, part.low_watermark), (0, 1));
    assert_eq!(node.fetch(UNCOMMITTED, "t-0", 1).log_start, 1);
}

#[test]
fn add_partitions_to_txn_reports_a_duplicate_unknown_partition_once() {
    let mut node = one_node();
    let p = node.init("a").unwrap();
    let codes = added(node.call(3, add("a", p, &["t-0", "t-1", "t-0"])));
    assert_eq!(codes, [0, 0, 0], "the coordinator's result is repeated for every requested entry");
    assert_eq!(added(node.call(3, add("a", p, &["t-9", "t-9"]))), [3]);
}

#[test]
fn duplicate_topic_gets_one_response_entry() {
    let mut node = one_node();
    let requested = || MetadataRequestTopic { name: Some(text("t")), ..Default::default() };
    let topics = Some(vec![requested(), requested()]);
    let request = Request::Metadata(MetadataRequestData { topics, ..Default::default() });
    let Response::Metadata(response) = node.call(9, request) else {
        panic!("expected a Metadata response")
    };
    assert_eq!(response.topics.len(), 1);

    let Request::CreateTopics(mut request) = create_topics("new", 1, &[]) else { panic!() };
    request.topics.push(request.topics[0].clone());
    let Response::CreateTopics(response) = node.call(7, Request::CreateTopics(request)) else {
        panic!("expected a CreateTopics response")
    };
    let codes: Vec<_> = response.topics.iter().map(|one| one.error_code).collect();
    assert_eq!(codes, [ErrorCode::InvalidRequest.code()]);

    let more = || CreatePartitionsTopic { name: text("t"), count: 3, ..Default::default() };
    let request = CreatePartitionsRequestData {
        topics: vec![more(), more()],
        timeout_ms: 1_000,
        ..Default::default()
    };
    let Response::CreatePartitions(response) = node.call(3, Request::CreatePartitions(request))
    else {
        panic!("expected a CreatePartitions response")
    };
    let codes: Vec<_> = response.results.iter().map(|one| one.error_code).collect();
    assert_eq!(codes, [ErrorCode::InvalidRequest.code()]);
}

#[test]
fn partition_limit_error_takes_precedence_over_other_errors() {
    let mut node = one_node();
    let too_many = ErrorCode::PolicyViolation.code();
    let Request::CreateTopics(request) = create_topics("t", 10_001, &[]) else { panic!() };
    let Response::CreateTopics(response) = node.call(7, Request::CreateTopics(request)) else {
        panic!("expected a CreateTopics response")
    };
    assert_eq!(response.topics[0].error_code, too_many);
    let entry =
        |name, count| CreatePartitionsTopic { name: text(name), count, ..Default::default() };
    let request = CreatePartitionsRequestData {
        topics: vec![entry("t", 10_003), entry("nope", 1)],
        timeout_ms: 1_000,
        ..Default::default()
    };
    let Response::CreatePartitions(response) = node.call(3, Request::CreatePartitions(request))
    else {
        panic!("expected a CreatePartitions response")
    };
    let codes: Vec<_> = response.results.iter().map(|one| one.error_code).collect();
    assert_eq!(codes, [too_many; 2]);
}

#[test]
fn duplicate_markers_get_one_response_entry() {
    let mut node = one_node();
    let marker = |topic| WritableTxnMarker {
        producer_id: 7,
        topics: vec![WritableTxnMarkerTopic {
            name: text(topic),
            partition_indexes: vec![9, 9],
            ..Default::default()
        }],
        ..Default::default()
    };
    let without_topics = WritableTxnMarker { producer_id: 8, ..Default::default() };
    let markers = vec![marker("t"), marker("t"), without_topics];
    let request = WriteTxnMarkersRequestData { markers, ..Default::default() };
    let Response::WriteTxnMarkers(response) = node.call(1, Request::WriteTxnMarkers(request))
    else {
        panic!("expected a WriteTxnMarkers response")
    };
    let [marker] = &response.markers[..] else { panic!("{response:?}") };
    let codes: Vec<_> = marker.topics[0].partitions.iter().map(|one| one.error_code).collect();
    assert_eq!(codes, [ErrorCode::UnknownTopicOrPartition.code()]);
}

#[test]
fn topic_without_partitions_is_returned_only_if_unknown() {
    let mut node = one_node();
    let topic = |name| OffsetCommitRequestTopic { name: text(name), ..Default::default() };
    let request = OffsetCommitRequestData {
        group_id: text("g"),
        topics: vec![topic("t"), topic("nope")],
        ..Default::default()
    };
    let Response::OffsetCommit(response) = node.call(8, Request::OffsetCommit(request)) else {
        panic!("expected an OffsetCommit response")
    };
    let results: Vec<String> =
        response.topics.iter().map(|one| one.name.as_str().to_string()).collect();
    assert_eq!(results, ["nope"]);

    let request =
        Request::Produce(produce_request(None, 1_000, [("t", Vec::new()), ("nope", Vec::new())]));
    let Response::Produce(response) = node.call(9, request) else {
        panic!("expected a Produce response")
    };
    assert_eq!(response.responses.len(), 0);
}

#[test]
fn describe_quorum_accepts_only_the_single_metadata_partition() {
    let mut node = one_node();
    let mut codes = |topic: &str, indexes: &[i32]| -> Vec<i16> {
        let part =
            |&partition_index: &i32| QuorumPartition { partition_index, ..Default::default() };
        let topic = QuorumTopic {
            topic_name: text(topic),
            partitions: indexes.iter().map(part).collect(),
            ..Default::default()
        };
        let request = DescribeQuorumRequestData { topics: vec![topic], ..Default::default() };
        let Response::DescribeQuorum(response) = node.call(2, Request::DescribeQuorum(request))
        else {
            panic!("expected a DescribeQuorum response")
        };
        response.topics[0].partitions.iter().map(|one| one.error_code).collect()
    };
    assert_eq!(codes("__cluster_metadata", &[0]), [0]);
    assert_eq!(
        codes("__cluster_metadata", &[0, 0]),
        [UNKNOWN_TOPIC_OR_PARTITION, UNKNOWN_TOPIC_OR_PARTITION]
    );
    assert_eq!(codes("__cluster_metadata", &[1]), [UNKNOWN_TOPIC_OR_PARTITION]);
    assert_eq!(codes("t", &[0]), [UNKNOWN_TOPIC_OR_PARTITION]);
}

#[test]
fn create_topics_with_a_non_positive_timeout_creates_nothing() {
    let mut node = one_node();
    for timeout_ms in [0, -1] {
        let Request::CreateTopics(request) = create_topics("new", 1, &[]) else { panic!() };
        let request = CreateTopicsRequestData { timeout_ms, ..request };
        let Response::CreateTopics(response) = node.call(7, Request::CreateTopics(request)) else {
            panic!("expected a CreateTopics response")
        };
        assert_eq!(response.topics[0].error_code, ErrorCode::RequestTimedOut.code());
        assert!(node.inner.broker.meta.topic("new").is_none());
    }
}

#[test]
fn validate_only_create_topics_returns_an_unused_topic_id() {
    let mut node = one_node();
    let Request::CreateTopics(request) = create_topics("new", 1, &[]) else { panic!() };
    let request = CreateTopicsRequestData { validate_only: true, ..request };
    let Response::CreateTopics(response) = node.call(7, Request::CreateTopics(request)) else {
        panic!("expected a CreateTopics response")
    };
    let id = TopicId::from(response.topics[0].topic_id);
    assert!(response.topics[0].error_code == 0 && !id.is_zero());
    assert!(node.inner.broker.meta.topic_by_id(id).is_none());
    assert!(node.inner.broker.meta.topic("new").is_none());
}
