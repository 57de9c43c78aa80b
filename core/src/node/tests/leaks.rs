//! Tests that failed and abandoned work leaves nothing behind.

use kacrab_protocol::generated::DeleteTopicsRequestData;

use super::requests::{COMMIT, TV2, batch, produce, text};
use crate::io::{ConnId, FileError, Input};
use crate::node::testing::{FailingOps, TestNode};
use crate::wire::Request;

impl TestNode {
    fn has_outstanding(&self, kind: &str) -> bool {
        self.inner.view().outstanding_work().iter().any(|(known, _)| known == kind)
    }
}

fn with_failed_log_deletion() -> TestNode {
    let mut node = TestNode::open();
    node.topic("t", 1);
    // The first journal write deletes the topic from the metadata, and the second deletes its log.
    node.files.hold_after(1);
    let request = DeleteTopicsRequestData {
        topic_names: alloc::vec![text("t")],
        timeout_ms: 1_000,
        ..Default::default()
    };
    node.send(5, Request::DeleteTopics(request));
    node.files.fail(FailingOps::Journal, FileError::NoSpace, Some(1));
    node.release();
    assert!(node.inner.broker.meta.topic("t").is_none() && node.files.has_dir("t-0"));
    node
}

#[test]
fn files_of_a_deleted_topic_are_removed_after_the_first_attempt_failed() {
    let mut node = with_failed_log_deletion();
    node.pass_ms(5_000);
    assert!(!node.files.has_dir("t-0"));
}

#[test]
fn clean_stop_repeats_a_failed_deletion_of_a_log() {
    let mut node = with_failed_log_deletion();
    node.input(Input::Stop);
    node.pass_ms(5_000);
    assert!(!node.files.has_dir("t-0"));
}

#[test]
fn produce_that_waits_for_markers_is_forgotten_when_its_connection_closes() {
    const WAITING: &str = "transactional ids with requests waiting to retry";
    let mut node = TestNode::open();
    node.topic("t", 2);
    let producer = node.init("a").unwrap();
    node.write_as(TV2, "a", "t-0", producer, 0, 1).unwrap();
    node.input(Input::HoldMarkers(true));
    let next = node.end(5, "a", producer, COMMIT).unwrap();
    let request = produce(12, Some("a"), "t-1", batch(next, 0, 1, true));
    node.send_over(7, 12, request);
    assert!(node.has_outstanding(WAITING));
    node.input(Input::ConnectionClosed { conn: ConnId(7) });
    assert!(!node.has_outstanding(WAITING));
}
