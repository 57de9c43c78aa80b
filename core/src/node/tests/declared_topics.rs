//! Tests the topics that a node creates at startup.

use kacrab_protocol::generated::MetadataRequestData;
use kacrab_protocol::generated::metadata_request::MetadataRequestTopic;

use super::requests::text;
use crate::io::FileError;
use crate::node::testing::{FailingOps, TestNode};
use crate::wire::{Request, Response};

/// Returns a restarted node whose topic `a.b` has two partitions, and whose recovery is blocked.
fn declaring(topics: &str) -> TestNode {
    let mut node = TestNode::start();
    node.topic("a.b", 2);
    node.crash_and_declare(topics, 0)
}

fn metadata_of_new_topic() -> Request {
    let topic = MetadataRequestTopic::default().with_name(Some(text("new")));
    let request = MetadataRequestData::default().with_topics(Some(alloc::vec![topic]));
    Request::Metadata(request.with_allow_auto_topic_creation(true))
}

/// Returns a node that has failed to write its declared topic `new`, because its disk is full.
fn declaring_on_a_full_disk() -> TestNode {
    let mut nodes = (0..100).map(|changes| TestNode::start().crash_and_declare("new:3", changes));
    let mut node = nodes.find(|node| node.inner.broker.is_serving()).unwrap();
    node.files.fail(FailingOps::Journal, FileError::NoSpace, None);
    node.release();
    node
}

fn partitions(node: &TestNode, topic: &str) -> Option<i32> {
    node.inner.broker.meta.topic(topic).map(|it| it.partitions)
}

#[test]
fn existing_topic_is_not_changed() {
    for topics in ["a.b:1", "a.b:3:1:compact"] {
        let mut node = declaring(topics);
        node.release();
        assert!(node.ready);
        assert_eq!(partitions(&node, "a.b"), Some(2));
        assert!(node.inner.broker.meta.topic("a.b").unwrap().configs.is_empty());
    }
}

#[test]
fn client_that_waits_for_the_start_does_not_create_a_declared_topic() {
    let mut node = declaring("new:3:3");
    let id = node.send(12, metadata_of_new_topic());
    node.release();
    let Response::Metadata(data) = node.await_response(id) else { panic!() };
    assert_eq!(data.topics[0].partitions.len(), 3);
}

#[test]
fn node_is_not_ready_until_a_full_disk_lets_it_create_its_topics() {
    let mut node = declaring_on_a_full_disk();
    node.pass_ms(2_000);
    assert!(!node.ready);
    node.files.clear_fault();
    node.pass_ms(10_000);
    assert!(node.ready);
    assert_eq!(partitions(&node, "new"), Some(3));
}

#[test]
fn automatic_creation_after_a_failed_write_follows_the_declaration() {
    let mut node = declaring_on_a_full_disk();
    node.files.clear_fault();
    for _ in 0..1_000 {
        let id = node.send(12, metadata_of_new_topic());
        node.await_response(id);
        node.pass_ms(10);
    }
    assert!(node.ready);
    assert_eq!(partitions(&node, "new"), Some(3));
}

#[test]
fn name_that_collides_with_an_existing_topic_fails_the_start() {
    let mut node = declaring("a_b");
    node.release();
    assert!(!node.ready && node.inner.view().has_failed_to_start());
    assert!(node.faults[0].contains("cannot create the topic a_b"), "{:?}", node.faults);
}
