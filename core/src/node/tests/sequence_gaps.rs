//! Tests the error for a batch that follows a rejected batch of a producer that the log knows.

use super::error_codes::{
    KAFKA_STORAGE_ERROR, NOT_ENOUGH_REPLICAS, NOT_LEADER_OR_FOLLOWER, OUT_OF_ORDER_SEQUENCE_NUMBER,
};
use super::requests::TestProducer;
use crate::io::FileError;
use crate::node::testing::{FailingOps, TestNode};

fn with_first_batch() -> (TestNode, TestProducer) {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let producer = node.idempotent();
    assert_eq!(node.write("t-0", producer, 0, 1), Ok(0));
    (node, producer)
}

fn with_failed_second_batch() -> (TestNode, TestProducer) {
    let (mut node, producer) = with_first_batch();
    node.files.fail(FailingOps::Journal, FileError::NoSpace, None);
    assert_eq!(node.write("t-0", producer, 1, 1), Err(KAFKA_STORAGE_ERROR));
    node.files.clear_fault();
    node.pass_ms(1_000);
    (node, producer)
}

#[test]
fn batches_after_a_failed_write_get_a_retriable_error_even_if_they_arrive_late() {
    for delay_ms in [0, 10_000] {
        let (mut node, p) = with_failed_second_batch();
        node.pass_ms(delay_ms);
        for sequence in 2..5 {
            assert_eq!(node.write("t-0", p, sequence, 1), Err(NOT_ENOUGH_REPLICAS));
        }
        for sequence in 1..5 {
            assert_eq!(node.write("t-0", p, sequence, 1), Ok(sequence.into()));
        }
    }
}

#[test]
fn batch_after_one_that_a_starting_broker_rejected_gets_a_retriable_error() {
    let (node, p) = with_first_batch();
    let mut node = node.crash_and_hold(0);
    assert_eq!(node.write("t-0", p, 1, 1), Err(NOT_LEADER_OR_FOLLOWER));
    node.release();
    node.pass_ms(100);
    assert_eq!(node.write("t-0", p, 2, 1), Err(NOT_ENOUGH_REPLICAS));
}

#[test]
fn late_copy_of_an_earlier_batch_does_not_end_the_wait_for_a_retry() {
    for late in 0..2 {
        let (mut node, p) = with_failed_second_batch();
        assert_eq!(node.write("t-0", p, 2, 1), Err(NOT_ENOUGH_REPLICAS));
        assert_eq!(node.write("t-0", p, late, 1), Ok(late.into()));
        assert_eq!(node.write("t-0", p, 3, 1), Err(NOT_ENOUGH_REPLICAS));
    }
}

#[test]
fn producer_that_gives_up_a_batch_learns_of_the_gap() {
    let (mut node, p) = with_failed_second_batch();
    node.pass_ms(3_000);
    assert_eq!(node.write("t-0", p, 2, 1), Err(NOT_ENOUGH_REPLICAS));
    assert_eq!(node.write("t-0", p, 2, 1), Err(OUT_OF_ORDER_SEQUENCE_NUMBER));
}

#[test]
fn gap_after_a_successful_retry_is_out_of_order() {
    let (mut node, p) = with_failed_second_batch();
    assert_eq!(node.write("t-0", p, 1, 1), Ok(1));
    assert_eq!(node.write("t-0", p, 3, 1), Err(OUT_OF_ORDER_SEQUENCE_NUMBER));
}
