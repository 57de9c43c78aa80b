//! Tests classic producers that give the sequence of an aborted batch to a new one.

use super::error_codes::UNKNOWN_PRODUCER_ID;
use super::requests::{ABORT, CLASSIC, COMMIT, TestProducer, produce, produced};
use crate::batch::{BatchBuilder, ValidatedRecords};
use crate::node::testing::TestNode;

/// Writes one record. All have the same timestamp, so only their values differ.
fn write(node: &mut TestNode, p: TestProducer, sequence: i32, value: &str) -> Result<i64, i16> {
    write_at(node, p, sequence, value, 1_000_000)
}

fn write_at(
    node: &mut TestNode,
    p: TestProducer,
    sequence: i32,
    value: &str,
    at_ms: i64,
) -> Result<i64, i16> {
    let mut batch = BatchBuilder::new(at_ms).producer(p.0, p.1, sequence).transactional();
    batch.push(None, Some(value.as_bytes()), &[]);
    assert_eq!(node.add(CLASSIC.add, "a", p, &["t-0"]), [0]);
    let request = produce(11, Some("a"), "t-0", ValidatedRecords::Batch(batch.build()));
    produced(node.call(11, request))
}

/// Commits sequence 0 at offset 0, and aborts this many further batches.
fn after_abort(stored: i32) -> (TestNode, TestProducer) {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let p = node.init("a").unwrap();
    write(&mut node, p, 0, "committed").unwrap();
    node.end(4, "a", p, COMMIT).unwrap();
    assert_eq!(node.add(CLASSIC.add, "a", p, &["t-0"]), [0]);
    for sequence in 1..=stored {
        write(&mut node, p, sequence, "aborted").unwrap();
    }
    node.end(4, "a", p, ABORT).unwrap();
    (node, p)
}

#[test]
fn batches_with_the_sequences_of_aborted_ones_are_stored() {
    let restarts: [fn(TestNode) -> TestNode; 3] = [|node| node, TestNode::crash, TestNode::restart];
    for restart in restarts {
        let (node, p) = after_abort(2);
        let mut node = restart(node);
        assert_eq!(write(&mut node, p, 1, "aborted"), Ok(5));
        let mut node = restart(node);
        assert_eq!(write(&mut node, p, 2, "new"), Ok(6));
        node.end(4, "a", p, COMMIT).unwrap();
        assert_eq!(node.visible("t-0"), [0, 5, 6]);
    }
}

#[test]
fn retry_of_a_batch_with_a_reused_sequence_is_deduplicated() {
    let (mut node, p) = after_abort(1);
    assert_eq!(write(&mut node, p, 1, "new"), Ok(4));
    assert_eq!(write(&mut node, p, 1, "new"), Ok(4));
    assert_eq!(write(&mut node.crash(), p, 1, "new"), Ok(4));
}

#[test]
fn copy_of_a_committed_batch_is_deduplicated() {
    let (mut node, p) = after_abort(1);
    assert_eq!(write(&mut node, p, 0, "committed"), Ok(0));
}

#[test]
fn batch_is_not_acknowledged_as_a_late_one_with_its_sequence() {
    let (mut node, p) = after_abort(0);
    assert_eq!(write(&mut node, p, 1, "late"), Ok(3));
    assert_eq!(write(&mut node.clone().crash(), p, 1, "new"), Err(UNKNOWN_PRODUCER_ID));
    assert_eq!(write(&mut node, p, 1, "new"), Err(UNKNOWN_PRODUCER_ID));
}

#[test]
fn batch_is_not_acknowledged_as_an_aborted_one_behind_a_late_batch() {
    let (mut node, p) = after_abort(1);
    assert_eq!(write(&mut node, p, 2, "late"), Ok(4));
    assert_eq!(write(&mut node, p, 1, "new"), Err(UNKNOWN_PRODUCER_ID));
}

/// The times of a producer whose clock is behind the broker's, equal to it, and ahead of it.
const PRODUCER_TIMES_MS: [i64; 3] = [5, 1_000_000, 4_000_000_000_000];

fn after_commit_with_log_append_time(at_ms: i64) -> (TestNode, TestProducer) {
    let mut node = TestNode::open();
    node.topic_with("t", 1, &[("message.timestamp.type", "LogAppendTime")]);
    let p = node.init("a").unwrap();
    node.pass_ms(5);
    write_at(&mut node, p, 0, "committed", at_ms).unwrap();
    node.end(4, "a", p, COMMIT).unwrap();
    (node, p)
}

#[test]
fn copy_of_a_committed_batch_is_deduplicated_with_log_append_time() {
    for at_ms in PRODUCER_TIMES_MS {
        let (mut node, p) = after_commit_with_log_append_time(at_ms);
        assert_eq!(write_at(&mut node, p, 0, "committed", at_ms), Ok(0), "{at_ms}");
    }
}

#[test]
fn new_batch_with_a_committed_sequence_is_stored_with_log_append_time() {
    for at_ms in PRODUCER_TIMES_MS {
        let (mut node, p) = after_commit_with_log_append_time(at_ms);
        assert_eq!(write_at(&mut node, p, 0, "new", at_ms + 1), Ok(2), "{at_ms}");
    }
}
