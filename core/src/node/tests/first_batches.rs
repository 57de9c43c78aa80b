//! Tests that a producer's second batch never becomes its first in a log that has other records.

use super::error_codes::{
    KAFKA_STORAGE_ERROR, MESSAGE_TOO_LARGE, NOT_ENOUGH_REPLICAS, UNKNOWN_TOPIC_OR_PARTITION,
};
use super::requests::{TestProducer, batch, produce, produced};
use crate::io::FileError;
use crate::node::testing::{FailingOps, TestNode};

const DEFERRAL_MS: u64 = 3_000;

fn used_log() -> (TestNode, TestProducer) {
    let mut node = TestNode::open_with(|config| {
        config.producer_id_expiration_ms = 60_000;
        config.producer_id_expiration_check_interval_ms = 1_000;
    });
    node.topic_with("t", 1, &[("max.message.bytes", "200")]);
    node.plain("t-0", 1);
    let producer = node.idempotent();
    (node, producer)
}

fn fail_first_batch(node: &mut TestNode, producer: TestProducer) {
    node.files.fail(FailingOps::Journal, FileError::NoSpace, None);
    assert_eq!(node.write("t-0", producer, 0, 1), Err(KAFKA_STORAGE_ERROR));
    node.files.clear_fault();
    node.pass_ms(1_000);
}

#[test]
fn second_batch_waits_for_a_first_batch_whose_write_failed() {
    let (mut node, p) = used_log();
    fail_first_batch(&mut node, p);
    assert_eq!(node.write("t-0", p, 1, 1), Err(NOT_ENOUGH_REPLICAS));
    assert_eq!(node.write("t-0", p, 0, 1), Ok(1));
    assert_eq!(node.write("t-0", p, 1, 1), Ok(2));
}

#[test]
fn second_batch_waits_for_a_first_batch_that_preceded_its_topic() {
    let (mut node, p) = used_log();
    assert_eq!(node.write("u-0", p, 0, 1), Err(UNKNOWN_TOPIC_OR_PARTITION));
    node.topic("u", 1);
    node.plain("u-0", 1);
    assert_eq!(node.write("u-0", p, 1, 1), Err(NOT_ENOUGH_REPLICAS));
    assert_eq!(node.write("u-0", p, 0, 1), Ok(1));
}

#[test]
fn second_batch_waits_for_a_first_batch_that_was_rejected_before_a_crash() {
    let (mut node, p) = used_log();
    fail_first_batch(&mut node, p);
    let mut node = node.crash();
    assert_eq!(node.write("t-0", p, 1, 1), Err(NOT_ENOUGH_REPLICAS));
    assert_eq!(node.write("t-0", p, 0, 1), Ok(1));
    assert_eq!(node.write("t-0", p, 1, 1), Ok(2));
}

#[test]
fn producer_that_gives_up_its_first_batch_continues_after_a_delay() {
    let (mut node, p) = used_log();
    fail_first_batch(&mut node, p);
    node.pass_ms(DEFERRAL_MS);
    // Clients abort on other errors, and some retry only a few times.
    let in_flight = [1, 2]
        .map(|sequence| node.send(12, produce(12, None, "t-0", batch(p, sequence, 1, false))));
    for id in in_flight {
        assert_eq!(produced(node.await_response(id)), Err(NOT_ENOUGH_REPLICAS));
    }
    assert_eq!(node.write("t-0", p, 1, 1), Ok(1));
    assert_eq!(node.write("t-0", p, 2, 1), Ok(2));
}

/// Returns an empty broker, and a producer that has written to its predecessor.
fn recreated_broker() -> (TestNode, TestProducer) {
    let survivor = TestNode::open_with(|config| config.entropy = 1).idempotent();
    let mut node = TestNode::open_with(|config| config.entropy = 2);
    node.topic("t", 1);
    (node, survivor)
}

#[test]
fn producer_continues_on_a_broker_that_was_recreated_empty() {
    let (mut node, survivor) = recreated_broker();
    assert_eq!(node.write("t-0", survivor, 7, 1), Err(NOT_ENOUGH_REPLICAS));
    assert_eq!(node.write("t-0", survivor, 7, 1), Ok(0));
}

#[test]
fn second_batch_of_a_survivor_waits_for_its_first() {
    let (mut node, survivor) = recreated_broker();
    assert_eq!(node.write("t-0", survivor, 1, 1), Err(NOT_ENOUGH_REPLICAS));
    assert_eq!(node.write("t-0", survivor, 0, 1), Ok(0));
    assert_eq!(node.write("t-0", survivor, 1, 1), Ok(1));
}

#[test]
fn new_producer_is_not_taken_for_a_survivor() {
    let (mut node, survivor) = recreated_broker();
    assert_eq!(node.write("t-0", survivor, 0, 1), Ok(0));
    let new = node.idempotent();
    assert_eq!(node.write("t-0", new, 0, 1), Ok(1));
}

#[test]
fn second_batch_follows_a_permanently_rejected_first_batch_at_once() {
    let (mut node, p) = used_log();
    assert_eq!(node.write("t-0", p, 0, 30), Err(MESSAGE_TOO_LARGE));
    assert_eq!(node.write("t-0", p, 30, 1), Ok(1));
}

#[test]
fn producer_that_skips_an_oversized_first_batch_continues_in_an_empty_log() {
    let mut node = TestNode::open();
    node.topic_with("t", 1, &[("max.message.bytes", "200")]);
    let p = node.idempotent();
    assert_eq!(node.write("t-0", p, 0, 30), Err(MESSAGE_TOO_LARGE));
    // The client may be splitting the first batch.
    assert_eq!(node.write("t-0", p, 30, 1), Err(NOT_ENOUGH_REPLICAS));
    node.pass_ms(DEFERRAL_MS);
    assert_eq!(node.write("t-0", p, 30, 1), Ok(0));
}

#[test]
fn expired_producer_continues_at_once_after_two_restarts() {
    let (mut node, p) = used_log();
    assert_eq!(node.write("t-0", p, 0, 1), Ok(1));
    node.pass_ms(70_000);
    node.plain("t-0", 1);
    let mut node = node.restart().restart();
    assert_eq!(node.producers("t-0").len(), 0);
    assert_eq!(node.write("t-0", p, 1, 1), Ok(3));
}
