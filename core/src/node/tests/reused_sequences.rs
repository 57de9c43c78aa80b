//! Tests classic producers that give the sequence of an aborted batch to a new one.

use super::error_codes::{OUT_OF_ORDER_SEQUENCE_NUMBER, UNKNOWN_PRODUCER_ID};
use super::requests::{ABORT, CLASSIC, COMMIT, TestProducer, batch, produce, produced};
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

/// No restart, one that replays the log, and one that loads a snapshot.
const RESTARTS: [fn(TestNode) -> TestNode; 3] = [|node| node, TestNode::crash, TestNode::restart];

#[test]
fn batch_with_a_sequence_of_an_aborted_transaction_is_rejected() {
    for restart in RESTARTS {
        let (node, p) = after_abort(2);
        let mut node = restart(node);
        assert_eq!(write(&mut node, p, 1, "aborted"), Err(UNKNOWN_PRODUCER_ID));
        assert_eq!(write_at(&mut node, p, 2, "new", 5), Err(UNKNOWN_PRODUCER_ID));
        node.end(4, "a", p, COMMIT).unwrap();
        assert_eq!(node.visible("t-0"), [0]);
    }
}

#[test]
fn producer_that_keeps_its_sequences_continues_after_an_abort() {
    for restart in RESTARTS {
        let (node, p) = after_abort(2);
        let mut node = restart(node);
        assert_eq!(write(&mut node, p, 3, "new"), Ok(5));
        let mut node = restart(node);
        assert_eq!(write_at(&mut node, p, 3, "new", 5), Ok(5), "a retry with a new timestamp");
    }
}

#[test]
fn copy_of_a_committed_batch_is_deduplicated() {
    let (mut node, p) = after_abort(1);
    assert_eq!(write(&mut node, p, 0, "committed"), Ok(0));
}

#[test]
fn batch_is_not_acknowledged_as_a_late_one_with_its_sequence() {
    for before in RESTARTS {
        for after in RESTARTS {
            let (node, p) = after_abort(0);
            let mut node = before(node);
            assert_eq!(write(&mut node, p, 1, "late"), Ok(3));
            assert_eq!(write(&mut after(node), p, 1, "new"), Err(UNKNOWN_PRODUCER_ID));
        }
    }
}

#[test]
fn batch_is_not_acknowledged_as_a_late_one_in_the_middle_of_its_transaction() {
    let (mut node, p) = after_abort(0);
    assert_eq!(write(&mut node, p, 1, "first"), Ok(3));
    assert_eq!(write(&mut node, p, 2, "late"), Ok(4));
    assert_eq!(write(&mut node, p, 2, "second"), Err(UNKNOWN_PRODUCER_ID));
}

#[test]
fn batch_is_not_acknowledged_as_a_late_one_that_was_deleted() {
    let (mut node, p) = after_abort(0);
    assert_eq!(write(&mut node, p, 1, "late"), Ok(3));
    assert_eq!(node.delete_records("t-0", 4), Ok(4));
    assert_eq!(write(&mut node, p, 1, "late"), Ok(3));
    assert_eq!(write(&mut node, p, 1, "new"), Err(UNKNOWN_PRODUCER_ID));
}

#[test]
fn batch_is_not_acknowledged_as_a_late_one_that_was_partly_deleted() {
    let (mut node, p) = after_abort(0);
    assert_eq!(write(&mut node, p, 1, "first"), Ok(3));
    let send = |node: &mut TestNode, value: &[u8]| {
        let mut batch = BatchBuilder::new(1_000_000).producer(p.0, p.1, 2).transactional();
        (0..2).for_each(|_| batch.push(None, Some(value), &[]));
        let request = produce(11, Some("a"), "t-0", ValidatedRecords::Batch(batch.build()));
        produced(node.call(11, request))
    };
    assert_eq!(send(&mut node, b"late"), Ok(4));
    assert_eq!(node.delete_records("t-0", 5), Ok(5));
    assert_eq!(send(&mut node, b"late"), Ok(4));
    assert_eq!(send(&mut node, b"new"), Err(UNKNOWN_PRODUCER_ID));
}

#[test]
fn longer_batch_than_a_late_one_gets_an_abortable_error() {
    let (mut node, p) = after_abort(0);
    assert_eq!(write(&mut node, p, 1, "late"), Ok(3));
    let request = produce(11, Some("a"), "t-0", batch(p, 1, 2, true));
    assert_eq!(produced(node.call(11, request)), Err(UNKNOWN_PRODUCER_ID));
}

#[test]
fn retry_after_an_abort_may_have_other_intervals_between_its_timestamps() {
    let (mut node, p) = after_abort(0);
    assert_eq!(node.add(CLASSIC.add, "a", p, &["t-0"]), [0]);
    for at_ms in [1_000_000, 1_000_300] {
        let mut batch = BatchBuilder::new(1_000_000).producer(p.0, p.1, 1).transactional();
        batch.push(None, Some(b"first"), &[]);
        let mut batch = batch.at(at_ms);
        batch.push(None, Some(b"second"), &[]);
        let request = produce(11, Some("a"), "t-0", ValidatedRecords::Batch(batch.build()));
        assert_eq!(produced(node.call(11, request)), Ok(3));
    }
}

#[test]
fn sequence_of_an_aborted_transaction_is_rejected_after_its_records_were_deleted() {
    for restart in RESTARTS {
        let (mut node, p) = after_abort(1);
        assert_eq!(node.delete_records("t-0", 4), Ok(4));
        assert_eq!(write(&mut restart(node), p, 1, "new"), Err(UNKNOWN_PRODUCER_ID));
    }
}

#[test]
fn sequence_of_an_aborted_transaction_is_rejected_after_compaction() {
    let mut node = TestNode::open();
    let configs = [
        ("cleanup.policy", "compact"),
        ("segment.ms", "1"),
        ("delete.retention.ms", "0"),
        ("min.cleanable.dirty.ratio", "0"),
    ];
    node.topic_with("t", 1, &configs);
    let p = node.init("a").unwrap();
    let other = node.init("b").unwrap();
    let write = |node: &mut TestNode, id, p: TestProducer, sequence| {
        let mut batch =
            BatchBuilder::new(node.wall_ms()).producer(p.0, p.1, sequence).transactional();
        batch.push(Some(b"key"), Some(b"value"), &[]);
        assert_eq!(node.add(CLASSIC.add, id, p, &["t-0"]), [0]);
        produced(
            node.call(11, produce(11, Some(id), "t-0", ValidatedRecords::Batch(batch.build()))),
        )
    };
    assert_eq!(write(&mut node, "a", p, 0), Ok(0));
    node.end(4, "a", p, ABORT).unwrap();
    for sequence in 0..6 {
        node.pass_ms(20_000);
        write(&mut node, "b", other, sequence).unwrap();
        node.end(4, "b", other, COMMIT).unwrap();
    }
    assert!(node.visible("t-0").len() < 6, "the log was compacted");
    assert_eq!(write(&mut node.clone().restart(), "a", p, 0), Err(UNKNOWN_PRODUCER_ID));
    assert_eq!(write(&mut node, "a", p, 0), Err(UNKNOWN_PRODUCER_ID));
}

#[test]
fn batch_is_not_acknowledged_as_an_aborted_one_behind_a_late_batch() {
    let (mut node, p) = after_abort(1);
    assert_eq!(write(&mut node, p, 2, "late"), Ok(4));
    assert_eq!(write(&mut node, p, 1, "new"), Err(UNKNOWN_PRODUCER_ID));
}

#[test]
fn batch_with_a_committed_sequence_is_a_duplicate_whatever_its_timestamp() {
    for timestamp_type in ["CreateTime", "LogAppendTime"] {
        let mut node = TestNode::open();
        node.topic_with("t", 1, &[("message.timestamp.type", timestamp_type)]);
        let p = node.init("a").unwrap();
        write_at(&mut node, p, 0, "committed", 5).unwrap();
        node.end(4, "a", p, COMMIT).unwrap();
        assert_eq!(write_at(&mut node, p, 0, "committed", 6), Ok(0), "{timestamp_type}");
    }
}

#[test]
fn longer_batch_with_a_committed_sequence_is_out_of_order() {
    let (mut node, p) = after_abort(1);
    assert_eq!(node.add(CLASSIC.add, "a", p, &["t-0"]), [0]);
    let request = produce(11, Some("a"), "t-0", batch(p, 0, 2, true));
    assert_eq!(produced(node.call(11, request)), Err(OUT_OF_ORDER_SEQUENCE_NUMBER));
}
