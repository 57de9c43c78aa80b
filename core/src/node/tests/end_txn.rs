//! Tests EndTxn requests that are retried, conflict with an earlier decision, or end an empty
//! transaction.

use super::error_codes::{CONCURRENT_TRANSACTIONS, INVALID_TXN_STATE, PRODUCER_FENCED};
use super::queries::COMMITTED;
use super::requests::{
    ABORT, CLASSIC, COMMIT, LEGACY, LONG_MS, TV2, TestProducer, end, ended, init, inited, name,
};
use crate::io::Input;
use crate::node::testing::TestNode;

const fn opposite(decision: crate::types::TxnDecision) -> crate::types::TxnDecision {
    match decision {
        COMMIT => ABORT,
        ABORT => COMMIT,
    }
}

#[test]
fn tv2_end_txn_retry_returns_the_same_response() {
    for decision in [COMMIT, ABORT] {
        for crash in [false, true] {
            let mut node = TestNode::open();
            node.topic("t", 1);
            let p = node.init("a").unwrap();
            node.write_as(TV2, "a", "t-0", p, 0, 3).unwrap();
            let p1 = p.next_epoch();
            assert_eq!(node.end(5, "a", p, decision), Ok(p1));
            if crash {
                node = node.crash();
            }
            for _ in 0..2 {
                assert_eq!(node.end_with_retries(5, "a", p, decision), Ok(p1));
                assert_eq!(node.end(5, "a", p, opposite(decision)), Err(INVALID_TXN_STATE));
            }
            assert_eq!(node.ends("t-0"), (4, 4), "one marker");
            assert_eq!(node.write_as(TV2, "a", "t-0", p1, 0, 3), Ok(4));
            for late in [COMMIT, ABORT] {
                assert_eq!(
                    node.end(5, "a", p, late),
                    Err(PRODUCER_FENCED),
                    "the next transaction is open"
                );
            }
            assert_eq!(node.ends("t-0"), (4, 7));
            assert_eq!(node.end(5, "a", p1, COMMIT), Ok(p.epoch(2)));
        }
    }
}

#[test]
fn concurrent_duplicate_tv2_end_txn_writes_one_marker() {
    for copies in [1, 3] {
        let mut node = TestNode::open();
        node.topic("t", 1);
        let p = node.init("a").unwrap();
        node.write_as(TV2, "a", "t-0", p, 0, 1).unwrap();
        let requests = (0..=copies).map(|_| (5, end("a", p, COMMIT))).collect();
        let ids = node.send_at_once(requests);
        assert_eq!(ended(node.await_response(ids[0])), Ok(p.next_epoch()));
        for id in &ids[1..] {
            let response = ended(node.await_response(*id));
            assert!(
                [Err(CONCURRENT_TRANSACTIONS), Ok(p.next_epoch())].contains(&response),
                "{response:?}"
            );
        }
        assert_eq!(node.ends("t-0"), (2, 2));
    }
}

#[test]
fn classic_end_txn_retry_writes_no_second_marker() {
    for flavour in [LEGACY, CLASSIC] {
        for decision in [ABORT, COMMIT] {
            let mut node = TestNode::open();
            node.topic("t", 1);
            let p = node.init("a").unwrap();
            let q = node.init("b").unwrap();
            node.write_as(flavour, "b", "t-0", q, 0, 1).unwrap();
            node.write_as(flavour, "a", "t-0", p, 0, 3).unwrap();
            assert!(node.end(flavour.end, "a", p, decision).is_ok());
            for _ in 0..3 {
                assert!(node.end(flavour.end, "a", p, decision).is_ok());
                assert_eq!(
                    node.end(flavour.end, "a", p, opposite(decision)),
                    Err(INVALID_TXN_STATE)
                );
            }
            assert_eq!(node.open_on("t-0"), [0], "the other producer's transaction is still open");
            assert_eq!(node.ends("t-0"), (0, 5));
            assert!(node.end(flavour.end, "b", q, COMMIT).is_ok());
            assert_eq!(node.ends("t-0"), (6, 6));
        }
    }
}

#[test]
fn end_txn_racing_with_the_timeout_check_has_one_outcome() {
    for flavour in [CLASSIC, TV2] {
        for sweep_first in [false, true] {
            let mut node = TestNode::open_with(|config| {
                config.transaction_abort_timed_out_transaction_cleanup_interval_ms = 200;
            });
            node.topic("t", 2);
            let p = node.init_for("a", 1_000).unwrap();
            for to in ["t-0", "t-1"] {
                node.write_as(flavour, "a", to, p, 0, 2).unwrap();
            }
            // The timeout has passed, but the periodic check has not run yet.
            let before = node.now.at.after_ms(2_000);
            node.now.at = before;
            node.files.hold_after(0);
            let id = if sweep_first {
                node.now.at = before.after_ms(200);
                node.input(Input::Tick);
                node.send(flavour.end, end("a", p, COMMIT))
            } else {
                let id = node.send(flavour.end, end("a", p, COMMIT));
                node.now.at = before.after_ms(200);
                node.input(Input::Tick);
                id
            };
            node.release();
            let response = ended(node.await_response(id));
            node.pass_ms(1_000);
            let committed = node.state("a") == "CompleteCommit";
            match response {
                Ok(_) => assert!(committed),
                Err(code) => {
                    assert!(
                        [PRODUCER_FENCED, CONCURRENT_TRANSACTIONS, INVALID_TXN_STATE]
                            .contains(&code),
                        "{code}"
                    );
                    assert_eq!(node.state("a"), "CompleteAbort");
                }
            }
            assert_eq!(committed, !sweep_first, "{flavour:?}");
            for to in ["t-0", "t-1"] {
                assert_eq!(node.ends(to), (3, 3));
                assert_eq!(node.visible(to).is_empty(), !committed);
                assert_eq!(node.fetch(COMMITTED, to, 0).markers.len(), 1);
            }
        }
    }
}

#[test]
fn concurrent_transactions_on_the_same_partitions_all_complete() {
    for flavour in [CLASSIC, TV2] {
        let mut node = TestNode::open();
        node.topic("t", 2);
        let mut producers: alloc::vec::Vec<TestProducer> =
            (0..4).map(|i| node.init(&name("x", i)).unwrap()).collect();
        for round in 0..10 {
            for (i, producer) in producers.iter().enumerate() {
                for to in ["t-0", "t-1"] {
                    let sequence = if flavour.is_tv2() { 0 } else { round };
                    node.write_as(flavour, &name("x", i), to, *producer, sequence, 1).unwrap();
                }
            }
            let requests = producers
                .iter()
                .enumerate()
                .map(|(i, producer)| (flavour.end, end(&name("x", i), *producer, COMMIT)))
                .collect();
            let ids = node.send_at_once(requests);
            for (producer, id) in producers.iter_mut().zip(ids) {
                let after = ended(node.await_response(id)).unwrap();
                if flavour.is_tv2() {
                    assert_eq!(after, producer.next_epoch());
                    *producer = after;
                }
            }
        }
        for to in ["t-0", "t-1"] {
            assert_eq!(node.ends(to), (80, 80));
            assert_eq!(node.visible(to).len(), 40);
        }
    }
}

#[test]
fn classic_end_txn_without_a_transaction_is_rejected() {
    for flavour in [LEGACY, CLASSIC] {
        let mut node = TestNode::open();
        node.topic("t", 1);
        let p = node.init("a").unwrap();
        for decision in [COMMIT, ABORT, COMMIT] {
            assert_eq!(node.end(flavour.end, "a", p, decision), Err(INVALID_TXN_STATE));
            assert_eq!(node.describe("a"), Ok(("Empty".into(), p, [].into())));
        }
        node.write_as(flavour, "a", "t-0", p, 0, 1).unwrap();
        assert!(node.end(flavour.end, "a", p, COMMIT).is_ok());
        assert_eq!(node.visible("t-0"), [0]);
    }
}

#[test]
fn tv2_empty_abort_bumps_the_epoch_and_empty_commit_is_rejected() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let p = node.init("a").unwrap();
    assert_eq!(node.end(5, "a", p, COMMIT), Err(INVALID_TXN_STATE), "a new transactional id");
    let p1 = p.next_epoch();
    assert_eq!(node.end(5, "a", p, ABORT), Ok(p1));
    assert_eq!(node.end(5, "a", p, ABORT), Ok(p1), "repeated");
    assert_eq!(node.end(5, "a", p1, COMMIT), Err(INVALID_TXN_STATE), "after an empty abort");
    assert!(node.end(4, "a", p1, ABORT).is_ok(), "a classic retry");
    assert_eq!(node.end(4, "a", p1, COMMIT), Err(INVALID_TXN_STATE));
    let p2 = node.end(5, "a", p1, ABORT).unwrap();
    assert_eq!(p2, p.epoch(2));
    assert_eq!(node.ends("t-0"), (0, 0), "no marker is written");
    node.write_as(TV2, "a", "t-0", p2, 0, 1).unwrap();
    let p3 = node.end(5, "a", p2, COMMIT).unwrap();
    assert_eq!(node.end(5, "a", p3, COMMIT), Err(INVALID_TXN_STATE), "after a commit");
    assert_eq!(node.end(5, "a", p3, ABORT), Ok(p.epoch(4)));
    assert_eq!(node.ends("t-0"), (2, 2));
}

#[test]
fn end_txn_writes_markers_to_added_partitions_without_records() {
    for decision in [COMMIT, ABORT] {
        let mut node = TestNode::open();
        node.topic("t", 2);
        let p = node.init("a").unwrap();
        node.add(3, "a", p, &["t-0", "t-1"]);
        assert!(node.end(4, "a", p, decision).is_ok());
        for to in ["t-0", "t-1"] {
            assert_eq!(node.ends(to), (1, 1));
        }
    }
}

#[test]
fn requests_during_end_txn_get_concurrent_transactions_unless_they_are_held() {
    let mut node = TestNode::open_with(|config| config.holds_txn_requests = false);
    node.topic("t", 1);
    let p = node.init("a").unwrap();
    node.write_as(CLASSIC, "a", "t-0", p, 0, 1).unwrap();
    let requests = alloc::vec![
        (4, end("a", p, COMMIT)),
        (4, end("a", p, COMMIT)),
        (4, end("a", p, ABORT)),
        (5, init(Some("a"), LONG_MS, TestProducer::NONE)),
    ];
    let ids = node.send_at_once(requests);
    assert!(ended(node.await_response(ids[0])).is_ok());
    assert_eq!(ended(node.await_response(ids[1])), Err(CONCURRENT_TRANSACTIONS));
    assert_eq!(
        ended(node.await_response(ids[2])),
        Err(CONCURRENT_TRANSACTIONS),
        "the abort must not succeed"
    );
    assert_eq!(inited(node.await_response(ids[3])), Err(CONCURRENT_TRANSACTIONS));
    assert_eq!(node.visible("t-0"), [0]);
}

#[test]
fn end_txn_responds_before_markers_are_written() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let p = node.init("a").unwrap();
    node.write_as(TV2, "a", "t-0", p, 0, 3).unwrap();
    node.input(Input::HoldMarkers(true));
    assert_eq!(node.end(5, "a", p, COMMIT), Ok(p.next_epoch()));
    assert_eq!(node.ends("t-0"), (0, 3), "nothing is visible");
    assert_eq!(node.init("a"), Err(CONCURRENT_TRANSACTIONS), "the next transaction has to wait");
    node.input(Input::HoldMarkers(false));
    assert_eq!(node.ends("t-0"), (4, 4));
}
