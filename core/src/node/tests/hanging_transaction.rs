//! Tests that late writes do not cause hanging transactions (KAFKA-12671, KAFKA-14402).

use super::error_codes::{INVALID_PRODUCER_EPOCH, TRANSACTION_ABORTABLE};
use super::queries::COMMITTED;
use super::requests::{
    ABORT, CLASSIC, COMMIT, LEGACY, TV2, TxnFlavour, batch, end, ended, produce, produced,
};
use crate::node::testing::TestNode;
use crate::types::TxnDecision;

const V10: TxnFlavour = TxnFlavour { produce: 10, ..CLASSIC };

/// Returns the error that this Produce version uses for a partition that is not in the transaction.
const fn not_in_transaction(version: i16) -> i16 {
    if version >= 11 { 120 } else { 48 }
}

fn assert_no_hanging_transaction(node: &mut TestNode, to: &str) {
    assert_eq!(node.open_on(to), [0_i64; 0]);
    node.pass_ms(200_000);
    let (lso, high_watermark) = node.ends(to);
    assert_eq!(lso, high_watermark);
}

#[test]
fn classic_write_after_end_txn_is_rejected() {
    for flavour in [LEGACY, V10, CLASSIC] {
        for decision in [ABORT, COMMIT] {
            let mut node = TestNode::open();
            node.topic("t", 1);
            let p = node.init("a").unwrap();
            assert_eq!(node.add(flavour.add, "a", p, &["t-0"]), [0]);
            assert!(node.end(flavour.end, "a", p, decision).is_ok());
            assert_eq!(node.ends("t-0"), (1, 1), "the marker");
            let late = node.write_in(flavour.produce, "a", "t-0", p, 0, 3);
            assert_eq!(late, Err(not_in_transaction(flavour.produce)), "{flavour:?}");
            assert_no_hanging_transaction(&mut node, "t-0");
            assert_eq!(node.ends("t-0"), (1, 1));
            assert_eq!(node.write_as(flavour, "a", "t-0", p, 0, 3), Ok(1));
            assert!(node.end(flavour.end, "a", p, COMMIT).is_ok());
            assert_eq!(node.visible("t-0"), [1, 2, 3]);
        }
    }
}

#[test]
fn tv2_write_after_end_txn_is_rejected_for_its_stale_epoch() {
    for written in [false, true] {
        let mut node = TestNode::open();
        node.topic("t", 2);
        let p = node.init("a").unwrap();
        if written {
            assert_eq!(node.write_in(12, "a", "t-0", p, 0, 2), Ok(0));
        }
        let p1 = node.end(5, "a", p, ABORT).unwrap();
        assert_eq!(p1, p.next_epoch());
        let before = if written { (3, 3) } else { (0, 0) };
        assert_eq!(node.ends("t-0"), before, "an empty abort writes no marker");
        for (to, sequence) in [("t-0", 0), ("t-0", 2), ("t-1", 0), ("t-0", 5)] {
            assert_eq!(
                node.write_in(12, "a", to, p, sequence, 3),
                Err(INVALID_PRODUCER_EPOCH),
                "{to} {sequence}"
            );
        }
        assert_no_hanging_transaction(&mut node, "t-0");
        assert_no_hanging_transaction(&mut node, "t-1");
        assert_eq!(node.ends("t-0"), before);
        assert_eq!(node.ends("t-1"), (0, 0));
        let at = node.write_in(12, "a", "t-0", p1, 0, 3).unwrap();
        assert!(node.end(5, "a", p1, COMMIT).is_ok());
        assert_eq!(node.visible("t-0"), [at, at + 1, at + 2]);
    }
}

#[test]
fn write_to_a_partition_that_was_not_added_is_rejected() {
    for flavour in [LEGACY, V10, CLASSIC] {
        let mut node = TestNode::open();
        node.topic("t", 2);
        let p = node.init("a").unwrap();
        let rejected = Err(not_in_transaction(flavour.produce));
        assert_eq!(
            node.write_in(flavour.produce, "a", "t-0", p, 0, 1),
            rejected,
            "no partition was added"
        );
        assert_eq!(node.add(flavour.add, "a", p, &["t-0"]), [0]);
        assert_eq!(
            node.write_in(flavour.produce, "a", "t-1", p, 0, 1),
            rejected,
            "a different partition was added"
        );
        assert_eq!(node.write_in(flavour.produce, "a", "t-0", p, 0, 1), Ok(0));
        assert_no_hanging_transaction(&mut node, "t-1");
    }
}

#[test]
fn rejected_write_succeeds_after_the_partition_is_added() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let p = node.init("a").unwrap();
    for _ in 0..3 {
        assert_eq!(node.write_in(11, "a", "t-0", p, 0, 2), Err(TRANSACTION_ABORTABLE));
    }
    assert_eq!(node.write_as(CLASSIC, "a", "t-0", p, 0, 2), Ok(0));
    assert!(node.end(4, "a", p, COMMIT).is_ok());
    assert_eq!(node.visible("t-0"), [0, 1]);
}

#[test]
fn write_racing_with_end_txn_joins_the_transaction_or_is_rejected() {
    let decisions: [TxnDecision; 2] = [COMMIT, ABORT];
    for flavour in [CLASSIC, TV2] {
        for decision in decisions {
            for end_first in [false, true] {
                let mut node = TestNode::open();
                node.topic("t", 2);
                let p = node.init("a").unwrap();
                node.write_as(flavour, "a", "t-0", p, 0, 1).unwrap();
                if !flavour.is_tv2() {
                    node.add(3, "a", p, &["t-1"]);
                }
                let write = produce(flavour.produce, Some("a"), "t-1", batch(p, 0, 2, true));
                let mut requests =
                    alloc::vec![(flavour.produce, write), (flavour.end, end("a", p, decision))];
                if end_first {
                    requests.reverse();
                }
                let mut ids = node.send_at_once(requests);
                if end_first {
                    ids.reverse();
                }
                let written = produced(node.await_response(ids[0]));
                let ended = ended(node.await_response(ids[1]));
                let case = (flavour, decision, end_first, written, ended);
                node.pass_ms(200_000);
                for to in ["t-0", "t-1"] {
                    let (lso, high_watermark) = node.ends(to);
                    assert_eq!(lso, high_watermark, "{case:?}");
                }
                if written.is_err() {
                    assert_eq!(node.fetch(COMMITTED, "t-1", 0).records, [0_i64; 0], "{case:?}");
                }
                let committed = ended.is_ok() && decision == COMMIT;
                assert_eq!(!node.visible("t-0").is_empty(), committed, "{case:?}");
                let both = committed && written.is_ok();
                assert_eq!(!node.visible("t-1").is_empty(), both, "{case:?}");
            }
        }
    }
}

#[test]
fn transactional_batch_without_a_transactional_id_is_rejected() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let p = node.init("a").unwrap();
    let request = produce(12, None, "t-0", batch(p, 0, 1, true));
    let id = node.send(12, request);
    let response = produced(node.await_response(id));
    assert!(response.is_err(), "{response:?}");
    assert_no_hanging_transaction(&mut node, "t-0");
    assert_eq!(node.ends("t-0"), (0, 0));
}

#[test]
fn operator_can_abort_a_hanging_transaction_when_verification_is_off() {
    let mut node = TestNode::open_with(|config| {
        config.transaction_partition_verification_enable = false;
    });
    node.topic("t", 1);
    let p = node.init("a").unwrap();
    node.add(3, "a", p, &["t-0"]);
    node.end(4, "a", p, ABORT).unwrap();
    assert_eq!(
        node.write_in(11, "a", "t-0", p, 0, 1),
        Ok(1),
        "the late write starts a hanging transaction"
    );
    assert_eq!(node.ends("t-0"), (1, 2));
    let epoch = node.producers("t-0")[0].coordinator_epoch;
    assert_eq!(node.marker(1, p, ABORT, epoch, "t-0"), 0);
    assert_eq!(node.ends("t-0"), (3, 3));
    assert_eq!(node.visible("t-0"), [0_i64; 0]);
}
