//! Tests which first sequence number a partition accepts from an unknown producer.

use super::error_codes::{
    INVALID_PRODUCER_EPOCH, MESSAGE_TOO_LARGE, NOT_ENOUGH_REPLICAS, OUT_OF_ORDER_SEQUENCE_NUMBER,
};
use super::requests::{CLASSIC, LEGACY, TV2, produce, produced};
use crate::batch::{BatchBuilder, ValidatedRecords};
use crate::node::testing::TestNode;

#[test]
fn new_log_accepts_only_sequence_zero_from_an_unknown_producer() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let p = node.idempotent();
    assert_eq!(
        node.write("t-0", p, 17, 5),
        Err(OUT_OF_ORDER_SEQUENCE_NUMBER),
        "the batch arrived before the first one"
    );
    assert_eq!(node.write("t-0", p, 0, 17), Ok(0));
    assert_eq!(node.write("t-0", p, 17, 5), Ok(17));
    assert_eq!(node.ends("t-0"), (22, 22));
}

#[test]
fn reordered_batches_are_appended_in_sequence_order() {
    for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
        let mut node = TestNode::open();
        node.topic("t", 1);
        let p = node.idempotent();
        let mut left = order.to_vec();
        while !left.is_empty() {
            left.retain(|&i| match node.write("t-0", p, i * 4, 4) {
                Ok(at) => {
                    assert_eq!(at, i64::from(i) * 4, "{order:?}");
                    false
                }
                Err(code) => {
                    assert_eq!(code, OUT_OF_ORDER_SEQUENCE_NUMBER);
                    true
                }
            });
        }
        assert_eq!(node.ends("t-0"), (12, 12));
    }
}

#[test]
fn used_log_accepts_any_first_sequence_without_tv2() {
    let mut node = TestNode::open();
    node.topic("u", 1);
    assert_eq!(node.plain("u-0", 1), 0);
    let q = node.idempotent();
    assert_eq!(node.write("u-0", q, 17, 5), Ok(1));
    assert_eq!(node.delete_records("u-0", -1), Ok(6));
    let r = node.idempotent();
    assert_eq!(node.write("u-0", r, 9, 1), Ok(6), "also after all records were deleted");
    for (flavour, id) in [(LEGACY, "old"), (CLASSIC, "classic")] {
        let producer = node.init_with_retries(id);
        assert!(node.write_as(flavour, id, "u-0", producer, 5, 1).is_ok(), "{flavour:?}");
    }
}

#[test]
fn tv2_transaction_must_start_at_sequence_zero() {
    let mut node = TestNode::open();
    node.topic("t", 2);
    node.plain("t-1", 3);
    let p = node.init("a").unwrap();
    for to in ["t-0", "t-1"] {
        assert_eq!(node.write_as(TV2, "a", to, p, 5, 1), Err(OUT_OF_ORDER_SEQUENCE_NUMBER));
        assert_eq!(node.open_on(to), [0_i64; 0]);
        assert!(node.write_as(TV2, "a", to, p, 0, 1).is_ok());
        assert_eq!(node.write_as(TV2, "a", to, p, 2, 1), Err(OUT_OF_ORDER_SEQUENCE_NUMBER));
        assert!(node.write_as(TV2, "a", to, p, 1, 1).is_ok());
    }
}

#[test]
fn new_epoch_must_start_at_sequence_zero() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let p = node.idempotent();
    assert_eq!(node.write("t-0", p, 0, 2), Ok(0));
    let p1 = p.next_epoch();
    for sequence in [2, 1, 7] {
        assert_eq!(node.write("t-0", p1, sequence, 1), Err(OUT_OF_ORDER_SEQUENCE_NUMBER));
    }
    assert_eq!(node.write("t-0", p1, 0, 1), Ok(2));
    assert_eq!(node.write("t-0", p, 2, 1), Err(INVALID_PRODUCER_EPOCH), "the old epoch is fenced");
    assert_eq!(node.write("t-0", p1, 1, 1), Ok(3));
}

#[test]
fn producer_continues_its_sequence_in_a_recreated_topic() {
    for restart in [false, true] {
        let mut node = TestNode::open();
        node.topic("t", 1);
        let (p, q) = (node.idempotent(), node.idempotent());
        for sequence in 0..7 {
            node.write("t-0", p, sequence, 1).unwrap();
        }
        assert_eq!(node.delete_topic("t"), 0);
        if restart {
            node = node.restart();
        }
        node.topic("t", 1);
        if !restart {
            assert_eq!(
                node.write("t-0", p, 8, 1),
                Err(OUT_OF_ORDER_SEQUENCE_NUMBER),
                "the batch arrived before its predecessor"
            );
            assert_eq!(
                node.write("t-0", q, 7, 1),
                Err(OUT_OF_ORDER_SEQUENCE_NUMBER),
                "this producer never wrote to the old topic"
            );
        }
        assert_eq!(node.write("t-0", p, 7, 1), Ok(0));
        assert_eq!(node.write("t-0", p, 8, 1), Ok(1));
        assert_eq!(node.ends("t-0"), (2, 2));
    }
}

#[test]
fn recreated_topic_accepts_existing_producers_after_a_restart() {
    let mut node = TestNode::open();
    for name in ["t", "new"] {
        node.topic(name, 1);
    }
    let p = node.idempotent();
    for sequence in 0..3 {
        node.write("t-0", p, sequence, 1).unwrap();
    }
    for _ in 0..2 {
        assert_eq!(node.delete_topic("t"), 0);
        node.topic("t", 1);
    }
    let mut node = node.crash();
    assert_eq!(node.write("t-0", p, 3, 1), Ok(0));
    assert_eq!(
        node.write("new-0", p, 3, 1),
        Err(NOT_ENOUGH_REPLICAS),
        "this topic was not recreated"
    );
}

#[test]
fn permanently_rejected_first_batch_does_not_block_later_batches() {
    let mut node = TestNode::open();
    node.topic_with("t", 1, &[("max.message.bytes", "200")]);
    let p = node.idempotent();
    let too_large = Err(MESSAGE_TOO_LARGE);
    assert_eq!(node.write("t-0", p, 0, 30), too_large);
    assert_eq!(
        node.write("t-0", p, 30, 1),
        Err(NOT_ENOUGH_REPLICAS),
        "the client will split the first batch and resend it"
    );
    let single = |sequence| {
        let mut batch = BatchBuilder::new(1).producer(p.0, p.1, sequence);
        batch.push(Some(b"k"), Some(&[b'v'; 300]), &[]);
        produce(11, None, "t-0", ValidatedRecords::Batch(batch.build()))
    };
    assert_eq!(produced(node.call(11, single(0))), too_large);
    assert_eq!(produced(node.call(11, single(1))), too_large);
    assert_eq!(node.write("t-0", p, 2, 1), Ok(0));
    assert_eq!(node.write("t-0", p, 3, 1), Ok(1));
}
