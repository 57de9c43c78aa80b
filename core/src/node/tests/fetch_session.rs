//! Tests fetch sessions (KIP-227) from a consumer's point of view.

use alloc::vec;
use alloc::vec::Vec;

use kacrab_protocol::generated::FetchRequestData;
use kacrab_protocol::generated::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};

use super::requests::{produce, split, text};
use crate::batch::{BatchBuilder, ValidatedRecords};
use crate::error::ErrorCode;
use crate::node::testing::TestNode;
use crate::wire::{FetchResponse, Request, Response};

fn request(session_id: i32, session_epoch: i32, from: &[(&str, i64)]) -> FetchRequestData {
    let topic = |(to, fetch_offset): &(&str, i64)| {
        let (topic, partition) = split(to);
        let partition = FetchPartition {
            partition,
            current_leader_epoch: -1,
            fetch_offset: *fetch_offset,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        };
        FetchTopic { topic: text(topic), partitions: vec![partition], ..Default::default() }
    };
    FetchRequestData {
        max_wait_ms: 10,
        min_bytes: 1,
        max_bytes: 1 << 20,
        session_id,
        session_epoch,
        topics: from.iter().map(topic).collect(),
        ..Default::default()
    }
}

fn partition_sizes(response: &FetchResponse) -> Vec<(i32, usize)> {
    let topics = response.data.responses.iter().zip(&response.records);
    topics
        .flat_map(|(topic, records)| {
            let sizes = records.iter().map(|parts| parts.iter().map(bytes::Bytes::len).sum());
            topic.partitions.iter().map(|part| part.partition_index).zip(sizes)
        })
        .collect()
}

impl TestNode {
    fn poll(&mut self, request: FetchRequestData) -> FetchResponse {
        let Response::Fetch(response) = self.call(12, Request::Fetch(request)) else {
            panic!("expected a Fetch response")
        };
        response
    }
}

#[test]
fn incremental_fetch_returns_only_changed_partitions() {
    let mut node = TestNode::open();
    node.topic("t", 3);
    let first = node.poll(request(0, 0, &[("t-0", 0), ("t-1", 0), ("t-2", 0)]));
    let id = first.data.session_id;
    assert!(id > 0);
    assert_eq!(partition_sizes(&first), [(0, 0), (1, 0), (2, 0)]);
    assert_eq!(partition_sizes(&node.poll(request(id, 1, &[]))), []);
    node.plain("t-1", 2);
    let update = node.poll(request(id, 2, &[]));
    assert_eq!((update.data.session_id, update.data.responses.len()), (id, 1));
    assert!(matches!(partition_sizes(&update)[..], [(1, size)] if size > 0));
    // The consumer advances its offset. Otherwise the session would fetch the old offset again.
    assert_eq!(partition_sizes(&node.poll(request(id, 3, &[("t-1", 2)]))), []);
}

#[test]
fn forgotten_partition_is_not_returned() {
    let mut node = TestNode::open();
    node.topic("t", 2);
    let id = node.poll(request(0, 0, &[("t-0", 0), ("t-1", 0)])).data.session_id;
    let forgotten = ForgottenTopic { topic: text("t"), partitions: vec![1], ..Default::default() };
    let forgetting =
        FetchRequestData { forgotten_topics_data: vec![forgotten], ..request(id, 1, &[]) };
    node.poll(forgetting);
    node.plain("t-1", 2);
    assert_eq!(partition_sizes(&node.poll(request(id, 2, &[]))), []);
}

#[test]
fn stale_session_epoch_and_unknown_session_are_rejected() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let id = node.poll(request(0, 0, &[("t-0", 0)])).data.session_id;
    let mut code = |id, epoch| node.poll(request(id, epoch, &[])).data.error_code;
    assert_eq!(code(id, 1), 0);
    assert_eq!(code(id, 1), ErrorCode::InvalidFetchSessionEpoch.code());
    assert_eq!(code(id ^ 1, 1), ErrorCode::FetchSessionIdNotFound.code());
    assert_eq!(code(0, 5), ErrorCode::FetchSessionIdNotFound.code());
    assert_eq!(code(id, 2), 0);
    // A full fetch with epoch -1 closes the session.
    let last = node.poll(request(id, -1, &[("t-0", 0)]));
    assert_eq!((last.data.session_id, last.data.error_code), (0, 0));
    let after = node.poll(request(id, 3, &[])).data.error_code;
    assert_eq!(after, ErrorCode::FetchSessionIdNotFound.code());
}

#[test]
fn deleted_topic_returns_an_error_on_every_incremental_fetch() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    node.topic("u", 1);
    let id = node.poll(request(0, 0, &[("t-0", 0), ("u-0", 0)])).data.session_id;
    node.delete_topic("u");
    for epoch in [1, 2] {
        let response = node.poll(request(id, epoch, &[]));
        let [topic] = &response.data.responses[..] else {
            panic!("expected one topic in the response")
        };
        assert_eq!(topic.partitions[0].error_code, ErrorCode::UnknownTopicOrPartition.code());
    }
}

#[test]
fn session_remembers_the_name_of_a_deleted_topic() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let topic_id = node.inner.broker.meta.topic("t").unwrap().id.to_kafka();
    let mut by_id = request(0, 0, &[("t-0", 0)]);
    by_id.topics[0].topic = text("");
    by_id.topics[0].topic_id = topic_id;
    let fetch = |node: &mut TestNode, request| {
        let Response::Fetch(response) = node.call(13, Request::Fetch(request)) else {
            panic!("expected a Fetch response")
        };
        (response.data.session_id, response.data.responses[0].partitions[0].error_code)
    };
    let (id, code) = fetch(&mut node, by_id.clone());
    assert_eq!(code, 0);
    node.delete_topic("t");
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    assert_eq!(fetch(&mut node, request(id, 1, &[])).1, unknown);
    assert_eq!(fetch(&mut node, by_id).1, ErrorCode::UnknownTopicId.code());
}

#[test]
fn session_reports_that_its_topic_was_recreated() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let mut by_id = request(0, 0, &[("t-0", 0)]);
    by_id.topics[0].topic = text("");
    by_id.topics[0].topic_id = node.inner.broker.meta.topic("t").unwrap().id.to_kafka();
    let Response::Fetch(first) = node.call(13, Request::Fetch(by_id)) else { panic!() };
    node.delete_topic("t");
    node.topic("t", 1);
    let next = Request::Fetch(request(first.data.session_id, 1, &[]));
    let Response::Fetch(second) = node.call(13, next) else { panic!() };
    let code = second.data.responses[0].partitions[0].error_code;
    assert_eq!(code, ErrorCode::InconsistentTopicId.code());
}

#[test]
fn no_session_is_created_without_cache_slots() {
    let mut node =
        TestNode::open_with(|config| config.max_incremental_fetch_session_cache_slots = 0);
    node.topic("t", 1);
    assert_eq!(node.poll(request(0, 0, &[("t-0", 0)])).data.session_id, 0);
}

/// Returns a node with a session that has read both partitions of `t` to their end, and the id of a
/// waiting Fetch in that session.
fn waiting_in_idle_session() -> (TestNode, crate::io::RequestId) {
    let mut node = TestNode::open();
    node.topic("t", 2);
    node.plain("t-1", 2);
    let id = node.poll(request(0, 0, &[("t-0", 0), ("t-1", 2)])).data.session_id;
    node.poll(request(id, 1, &[]));
    let waiting = FetchRequestData { max_wait_ms: 60_000, ..request(id, 2, &[]) };
    let waiting = node.send(12, Request::Fetch(waiting));
    assert!(node.take(waiting).is_none());
    (node, waiting)
}

#[test]
fn append_to_an_idle_partition_completes_the_waiting_fetch() {
    let (mut node, waiting) = waiting_in_idle_session();
    node.plain("t-1", 2);
    let Some(Response::Fetch(response)) = node.take(waiting) else { panic!("no response") };
    assert!(matches!(partition_sizes(&response)[..], [(1, size)] if size > 0));
}

#[test]
fn deletion_of_an_idle_topic_completes_the_waiting_fetch() {
    let (mut node, waiting) = waiting_in_idle_session();
    node.delete_topic("t");
    let Some(Response::Fetch(response)) = node.take(waiting) else { panic!("no response") };
    let code = response.data.responses[0].partitions[0].error_code;
    assert_eq!(code, ErrorCode::UnknownTopicOrPartition.code());
}

#[test]
fn new_log_start_offset_of_an_idle_partition_is_reported() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    node.plain("t-0", 2);
    let id = node.poll(request(0, 0, &[("t-0", 2)])).data.session_id;
    node.poll(request(id, 1, &[]));
    node.delete_records("t-0", 1).unwrap();
    let response = node.poll(request(id, 2, &[]));
    assert_eq!(response.data.responses[0].partitions[0].log_start_offset, 1);
}

#[test]
fn append_during_the_read_of_another_partition_is_returned_by_the_next_fetch() {
    let mut node = TestNode::open();
    node.topic("t", 2);
    node.plain("t-1", 2);
    let mut node = node.restart();
    let id = node.poll(request(0, 0, &[("t-0", 0), ("t-1", 2)])).data.session_id;
    node.files.hold_after(0);
    let mut batch = BatchBuilder::new(0);
    batch.push(None, Some(b"x"), &[]);
    node.send_over(7, 12, produce(12, None, "t-0", ValidatedRecords::Batch(batch.build())));
    let reading = node.send(12, Request::Fetch(request(id, 1, &[("t-1", 0)])));
    assert!(node.take(reading).is_none());
    node.release();
    node.await_response(reading);
    let next = node.poll(request(id, 2, &[("t-1", 2)]));
    assert!(matches!(partition_sizes(&next)[..], [(0, size)] if size > 0));
}
