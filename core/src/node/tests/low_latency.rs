//! Tests held transaction requests and shared syncs.

use alloc::vec::Vec;

use super::error_codes::{INVALID_TXN_STATE, OUT_OF_ORDER_SEQUENCE_NUMBER, UNSTABLE_OFFSET_COMMIT};
use super::queries::{fetched_offset, offset_fetch};
use super::requests::{
    ABORT, CLASSIC, COMMIT, LONG_MS, TV2, TestProducer, batch, end, ended, init, inited, produce,
    produced, txn_offset, txn_offsets,
};
use crate::node::testing::TestNode;
use crate::wire::Request;

fn open() -> TestNode {
    let mut node = TestNode::open();
    node.topic("t", 2);
    node
}

#[test]
fn batch_does_not_overtake_a_request_that_waits_to_add_another_partition() {
    let mut node = open();
    let producer = node.init("a").unwrap();
    let request = |sequence| produce(12, Some("a"), "t-0", batch(producer, sequence, 1, true));
    let Request::Produce(mut second) = request(1) else { panic!() };
    second.topics[0].partitions.push((1, batch(producer, 0, 1, true)));
    node.files.hold_after(0);
    let ids =
        [request(0), Request::Produce(second), request(2)].map(|it| node.send_over(1, 12, it));
    node.release();
    assert_eq!(ids.map(|id| produced(node.await_response(id))), [Ok(0), Ok(1), Ok(2)]);
}

#[test]
fn second_partition_waits_for_a_slow_sync_without_an_error() {
    let mut node = open();
    let producer = node.init("a").unwrap();
    node.files.hold_after(0);
    let ids = ["t-0", "t-1"]
        .map(|to| node.send(12, produce(12, Some("a"), to, batch(producer, 0, 1, true))));
    for _ in 0..15 {
        node.pass_ms(20);
    }
    assert!(ids.iter().all(|id| node.take(*id).is_none()));
    node.release();
    assert_eq!(ids.map(|id| produced(node.await_response(id))), [Ok(0), Ok(0)]);
}

#[test]
fn rejected_batch_gets_its_response_once_its_partition_has_been_added() {
    let mut node = open();
    let producer = node.init("a").unwrap();
    node.files.hold_after(0);
    let id = node.send(12, produce(12, Some("a"), "t-0", batch(producer, 5, 1, true)));
    assert!(node.take(id).is_none());
    node.release();
    assert_eq!(produced(node.await_response(id)), Err(OUT_OF_ORDER_SEQUENCE_NUMBER));
}

#[test]
fn deleted_topic_does_not_repeat_the_markers_of_other_partitions() {
    let mut node = open();
    node.topic("u", 1);
    let producer = node.init("a").unwrap();
    for to in ["t-0", "u-0"] {
        assert_eq!(node.write_in(12, "a", to, producer, 0, 1), Ok(0));
    }
    assert_eq!(node.delete_topic("u"), 0);
    node.end(5, "a", producer, COMMIT).unwrap();
    assert_eq!(node.plain("t-0", 1), 2);
}

/// Returns a node on which a transaction has committed offset 7, but whose sync does not complete.
fn with_commit_in_flight() -> TestNode {
    let mut node = open();
    let producer = node.init("a").unwrap();
    assert_eq!(node.commit_txn_offset(TV2, "a", producer, "g", "t-0", 7), 0);
    node.files.hold_after(0);
    node.send(5, end("a", producer, COMMIT));
    node
}

#[test]
fn stable_offset_fetch_waits_for_the_marker_that_is_being_written() {
    let mut node = with_commit_in_flight();
    let id = node.send(9, offset_fetch("g", "t-0", true));
    assert!(node.take(id).is_none());
    node.release();
    assert_eq!(fetched_offset(node.await_response(id)), Ok(7));
}

#[test]
fn stable_offset_fetch_is_rejected_if_the_marker_takes_too_long() {
    let mut node = with_commit_in_flight();
    let id = node.send(9, offset_fetch("g", "t-0", true));
    node.pass_ms(499);
    assert!(node.take(id).is_none());
    node.pass_ms(1);
    assert_eq!(node.take(id).map(fetched_offset), Some(Err(UNSTABLE_OFFSET_COMMIT)));
}

#[test]
fn offset_commit_waits_for_a_partition_that_is_being_added() {
    let mut node = open();
    let producer = node.init("a").unwrap();
    node.files.hold_after(0);
    node.send(12, produce(12, Some("a"), "t-0", batch(producer, 0, 1, true)));
    let id = node.send(5, txn_offset("a", producer, "g", "t-0", 7, ""));
    assert!(node.take(id).is_none());
    node.release();
    assert_eq!(txn_offsets(node.await_response(id)), 0);
}

#[test]
fn requests_that_are_held_during_end_txn_see_its_outcome() {
    let mut node = open();
    let producer = node.init("a").unwrap();
    node.write_as(CLASSIC, "a", "t-0", producer, 0, 1).unwrap();
    let ids = node.send_at_once(Vec::from([
        (4, end("a", producer, COMMIT)),
        (4, end("a", producer, COMMIT)),
        (4, end("a", producer, ABORT)),
        (5, init(Some("a"), LONG_MS, TestProducer::NONE)),
    ]));
    let results = [0, 1, 2].map(|index| ended(node.await_response(ids[index])).map(drop));
    assert_eq!(results, [Ok(()), Ok(()), Err(INVALID_TXN_STATE)]);
    assert_eq!(inited(node.await_response(ids[3])), Ok(producer.next_epoch()));
    assert_eq!(node.visible("t-0"), [0]);
}

#[test]
fn held_request_resumes_with_the_sync_that_completes_the_transaction() {
    let mut node = with_commit_in_flight();
    let id = node.send(5, init(Some("a"), LONG_MS, TestProducer::NONE));
    node.release();
    assert!(node.take(id).map(inited).is_some_and(|it| it.is_ok()));
}

#[test]
fn markers_wait_for_the_decision_if_batches_are_written_directly() {
    let mut node = TestNode::open_with(|config| {
        config.verdict_durability = crate::config::Durability::Os;
        config.verdict_direct_write_bytes = 0;
    });
    node.topic("t", 1);
    let producer = node.init("a").unwrap();
    node.write_in(12, "a", "t-0", producer, 0, 1).unwrap();
    node.files.hold_after(0);
    node.send(5, end("a", producer, COMMIT));
    let view = node.inner.view();
    let mut partitions = view.partitions();
    assert_eq!(partitions.find(|it| it.topic().topic.as_str() == "t").unwrap().log_end(), 1);
}
