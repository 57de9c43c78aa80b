//! Tests batches that leave a gap in their producer's sequence after a change of leader.

use super::test_cluster::TestCluster;
use crate::io::Input;
use crate::node::tests::error_codes::{
    INVALID_REQUIRED_ACKS, NOT_ENOUGH_REPLICAS, NOT_LEADER_OR_FOLLOWER,
    OUT_OF_ORDER_SEQUENCE_NUMBER,
};
use crate::node::tests::requests::{TestProducer, batch, produce, produced};
use crate::types::TopicPartition;
use crate::wire::Request;

fn with_first_batch() -> (TestCluster, TestProducer) {
    let mut cluster = TestCluster::start(&[1, 2]);
    cluster.create(1, &[]);
    let p = cluster.init("id");
    assert_eq!(cluster.write("t-0", None, p, 0), Ok(0));
    (cluster, p)
}

fn move_leader(cluster: &mut TestCluster) {
    let old = cluster.leader("t-0");
    assert!(cluster.broker(old).inner.hand_over(&TopicPartition::new("t", 0), 3 - old));
    cluster.broker(old).input(Input::Tick);
    cluster.pass_ms(500);
    assert_eq!(cluster.leader("t-0"), 3 - old);
}

#[test]
fn new_leader_lets_a_producer_retry_its_batches_with_their_sequences() {
    let (mut cluster, p) = with_first_batch();
    let new = 3 - cluster.leader("t-0");
    for sequence in 0..2 {
        let request = produce(12, None, "t-0", batch(p, sequence, 1, false));
        assert_eq!(produced(cluster.call(new, 12, request)), Err(NOT_LEADER_OR_FOLLOWER));
    }
    move_leader(&mut cluster);
    assert_eq!(cluster.write("t-0", None, p, 2), Err(NOT_ENOUGH_REPLICAS));
    for sequence in 0..3 {
        assert_eq!(cluster.write("t-0", None, p, sequence), Ok(sequence.into()));
    }
}

#[test]
fn batches_that_overtake_a_retry_from_the_former_leader_get_a_retriable_error() {
    let (mut cluster, p) = with_first_batch();
    move_leader(&mut cluster);
    assert_eq!(cluster.write("t-0", None, p, 1), Ok(1));
    assert_eq!(cluster.write("t-0", None, p, 3), Err(NOT_ENOUGH_REPLICAS));
    assert_eq!(cluster.write("t-0", None, p, 2), Ok(2));
    assert_eq!(cluster.write("t-0", None, p, 4), Err(NOT_ENOUGH_REPLICAS));
    for sequence in 3..5 {
        assert_eq!(cluster.write("t-0", None, p, sequence), Ok(sequence.into()));
    }
}

#[test]
fn producer_that_skips_a_batch_learns_of_the_gap_from_its_first_retry() {
    let (mut cluster, p) = with_first_batch();
    move_leader(&mut cluster);
    for code in [NOT_ENOUGH_REPLICAS, OUT_OF_ORDER_SEQUENCE_NUMBER] {
        assert_eq!(cluster.write("t-0", None, p, 2), Err(code));
        assert_eq!(cluster.write("t-0", None, p, 3), Err(code));
    }
}

#[test]
fn new_leader_reports_the_gap_of_a_permanently_rejected_batch_at_once() {
    let (mut cluster, p) = with_first_batch();
    move_leader(&mut cluster);
    let Request::Produce(mut request) = produce(12, None, "t-0", batch(p, 1, 1, false)) else {
        unreachable!("the request is a Produce request")
    };
    request.acks = 2;
    let leader = cluster.leader("t-0");
    let response = cluster.call(leader, 12, Request::Produce(request));
    assert_eq!(produced(response), Err(INVALID_REQUIRED_ACKS));
    for sequence in 2..4 {
        assert_eq!(cluster.write("t-0", None, p, sequence), Err(OUT_OF_ORDER_SEQUENCE_NUMBER));
    }
}

#[test]
fn new_leader_reports_a_gap_in_a_transaction_at_once() {
    let mut cluster = TestCluster::start(&[1, 2]);
    cluster.create(1, &[]);
    let p = cluster.init("id");
    assert_eq!(cluster.write("t-0", Some("id"), p, 0), Ok(0));
    move_leader(&mut cluster);
    assert_eq!(cluster.write("t-0", Some("id"), p, 2), Err(OUT_OF_ORDER_SEQUENCE_NUMBER));
}

#[test]
fn first_leader_reports_a_gap_at_once() {
    let (mut cluster, p) = with_first_batch();
    assert_eq!(cluster.write("t-0", None, p, 2), Err(OUT_OF_ORDER_SEQUENCE_NUMBER));
}

#[test]
fn new_leader_reports_a_batch_before_the_deduplication_window_at_once() {
    let (mut cluster, p) = with_first_batch();
    for sequence in 1..7 {
        assert_eq!(cluster.write("t-0", None, p, sequence), Ok(sequence.into()));
    }
    move_leader(&mut cluster);
    assert_eq!(cluster.write("t-0", None, p, 0), Err(OUT_OF_ORDER_SEQUENCE_NUMBER));
}
