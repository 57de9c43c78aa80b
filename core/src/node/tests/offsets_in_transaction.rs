//! Tests offsets that are committed in a transaction.

use super::error_codes::UNSTABLE_OFFSET_COMMIT;
use super::requests::{
    ABORT, CLASSIC, COMMIT, LEGACY, TV2, TestProducer, end, ended, find_coordinator, txn_offset,
    txn_offsets,
};
use crate::node::testing::TestNode;

fn with_group_at_4(change: impl FnOnce(&mut crate::config::BrokerConfig)) -> TestNode {
    let mut node = TestNode::open_with(change);
    node.topic("in", 2);
    node.topic("t", 1);
    let p = node.init("first").unwrap();
    assert_eq!(node.commit_txn_offset(TV2, "first", p, "g", "in-0", 4), 0);
    node.end(5, "first", p, COMMIT).unwrap();
    assert_eq!(node.group_offset("g", "in-0", true), Ok(4));
    node
}

#[test]
fn add_offsets_to_txn_works_before_the_offsets_topic_exists() {
    let mut node = TestNode::with(|_| {});
    node.call(4, find_coordinator("a", 1));
    node.topic("in", 1);
    let p = node.init("a").unwrap();
    assert_eq!(node.add_offsets(3, "a", p, "g"), 0);
    node.call(4, find_coordinator("g", 0));
    assert_eq!(node.txn_offset(CLASSIC.offsets, "a", p, "g", "in-0", 7), 0);
    node.end(CLASSIC.end, "a", p, COMMIT).unwrap();
    assert_eq!(node.group_offset("g", "in-0", true), Ok(7));
}

#[test]
fn pending_offsets_are_unstable_until_the_transaction_ends() {
    for flavour in [LEGACY, CLASSIC, TV2] {
        for (decision, after) in [(COMMIT, 10), (ABORT, 4)] {
            for crash in [false, true] {
                let mut node = with_group_at_4(|_| {});
                let p = node.init("a").unwrap();
                assert_eq!(node.commit_txn_offset(flavour, "a", p, "g", "in-0", 10), 0);
                if crash {
                    node = node.crash();
                }
                assert_eq!(node.group_offset("g", "in-0", true), Err(UNSTABLE_OFFSET_COMMIT));
                assert_eq!(node.group_offset("g", "in-0", false), Ok(4));
                assert_eq!(node.group_offset("g", "in-1", true), Ok(-1), "another partition");
                node.end_with_retries(flavour.end, "a", p, decision).unwrap();
                for _ in 0..2 {
                    assert_eq!(node.group_offset("g", "in-0", true), Ok(after), "{flavour:?}");
                    node = node.crash();
                }
            }
        }
    }
}

#[test]
fn pending_offsets_are_aborted_when_the_transaction_times_out() {
    for flavour in [CLASSIC, TV2] {
        for crash_at_ms in [None, Some(0), Some(500), Some(2_000)] {
            let mut node = with_group_at_4(|config| {
                config.transaction_abort_timed_out_transaction_cleanup_interval_ms = 200;
            });
            let p = node.init_for("a", 1_000).unwrap();
            assert_eq!(node.commit_txn_offset(flavour, "a", p, "g", "in-0", 10), 0);
            node.write_as(flavour, "a", "t-0", p, 0, 1).unwrap();
            assert_eq!(node.group_offset("g", "in-0", true), Err(UNSTABLE_OFFSET_COMMIT));
            if let Some(ms) = crash_at_ms {
                // Time passes while the broker is down.
                node.now.wall_ms += i64::from(ms);
                node = node.crash();
            }
            assert_eq!(node.group_offset("g", "in-0", false), Ok(4));
            node.pass_ms(1_500);
            assert_eq!(node.group_offset("g", "in-0", true), Ok(4), "{crash_at_ms:?}");
            assert_eq!(node.ends("t-0"), (2, 2));
            assert_eq!(node.visible("t-0"), [0_i64; 0]);
        }
    }
}

#[test]
fn last_pending_offset_wins_in_an_offsets_only_transaction() {
    for flavour in [LEGACY, CLASSIC, TV2] {
        let mut node = with_group_at_4(|_| {});
        let p = node.init("a").unwrap();
        for offset in [5, 7, 6] {
            assert_eq!(node.commit_txn_offset(flavour, "a", p, "g", "in-0", offset), 0);
        }
        assert_eq!(node.commit_txn_offset(flavour, "a", p, "g", "in-1", 1), 0);
        assert_eq!(node.commit_txn_offset(flavour, "a", p, "other", "in-0", 3), 0);
        let p = node.end(flavour.end, "a", p, COMMIT).unwrap();
        assert_eq!(node.group_offset("g", "in-0", true), Ok(6));
        assert_eq!(node.group_offset("g", "in-1", true), Ok(1));
        assert_eq!(node.group_offset("other", "in-0", true), Ok(3));
        node.write_as(flavour, "a", "t-0", p, 0, 1).unwrap();
        node.end(flavour.end, "a", p, COMMIT).unwrap();
        assert_eq!(
            node.group_offset("g", "in-0", true),
            Ok(6),
            "the second transaction has no pending offset"
        );
    }
}

#[test]
fn txn_offset_commit_rejects_stale_epochs_and_unknown_partitions() {
    let mut node = with_group_at_4(|_| {});
    let p = node.init("a").unwrap();
    let p1 = node.init("a").unwrap();
    assert_eq!(node.add_offsets(3, "a", p1, "g"), 0);
    for version in [0, 2, 3, 4] {
        assert_eq!(node.txn_offset(version, "a", p, "g", "in-0", 9), 47, "v{version}");
        assert_eq!(node.txn_offset(version, "a", p1, "g", "nope-0", 9), 3);
        assert_eq!(node.txn_offset(version, "a", p1, "g", "in-7", 9), 3);
        assert_eq!(node.txn_offset(version, "a", p1, "elsewhere", "nope-0", 9), 3);
    }
    node.end(4, "a", p1, COMMIT).unwrap();
    for version in [0, 1, 2, 3] {
        assert_eq!(node.txn_offset(version, "a", p1, "g", "in-0", 9), 48, "after EndTxn");
    }
    assert_eq!(node.txn_offset(4, "a", p1, "g", "in-0", 9), 120);
    assert_eq!(node.group_offset("g", "in-0", true), Ok(4));
}

#[test]
fn rejected_txn_offset_commit_leaves_no_pending_offset() {
    for flavour in [CLASSIC, TV2] {
        let mut node = with_group_at_4(|_| {});
        let p = node.init("a").unwrap();
        if !flavour.is_tv2() {
            assert_eq!(node.add_offsets(3, "a", p, "g"), 0);
        }
        let long = "x".repeat(4_097);
        let request = txn_offset("a", p, "g", "in-0", 9, &long);
        assert_eq!(txn_offsets(node.call(flavour.offsets, request)), 12);
        assert_eq!(node.group_offset("g", "in-0", true), Ok(4));
        assert_eq!(node.commit_txn_offset(flavour, "a", p, "g", "in-0", 5), 0);
        assert!(node.end(flavour.end, "a", p, COMMIT).is_ok());
        assert_eq!(node.group_offset("g", "in-0", true), Ok(5));
    }
}

#[test]
fn transaction_with_only_rejected_offsets_can_end() {
    for flavour in [CLASSIC, TV2] {
        for decision in [COMMIT, ABORT] {
            let mut node = with_group_at_4(|_| {});
            let p = node.init("a").unwrap();
            if !flavour.is_tv2() {
                node.add_offsets(3, "a", p, "g");
            }
            let request = txn_offset("a", p, "g", "in-0", 9, &"x".repeat(4_097));
            assert_eq!(txn_offsets(node.call(flavour.offsets, request)), 12);
            assert!(node.end(flavour.end, "a", p, decision).is_ok(), "{flavour:?}");
            assert_eq!(node.group_offset("g", "in-0", true), Ok(4));
        }
    }
}

#[test]
fn next_transaction_starts_after_the_previous_offsets_are_committed() {
    for flavour in [CLASSIC, TV2] {
        for (decision, last) in [(COMMIT, 20), (ABORT, 10)] {
            let mut node = with_group_at_4(|_| {});
            let p = node.init("a").unwrap();
            assert_eq!(node.commit_txn_offset(flavour, "a", p, "g", "in-0", 10), 0);
            node.files.hold_after(0);
            let id = node.send(flavour.end, end("a", p, COMMIT));
            node.release();
            let p1 = match ended(node.await_response(id)).unwrap() {
                TestProducer::NONE => p,
                producer => producer,
            };
            // The decision is persisted, but the markers may still be waiting for the disk.
            while node.commit_txn_offset(flavour, "a", p1, "g", "in-0", 20) != 0 {
                node.pass_ms(20);
            }
            assert_eq!(node.group_offset("g", "in-0", false), Ok(10), "{flavour:?}");
            assert_eq!(node.group_offset("g", "in-0", true), Err(UNSTABLE_OFFSET_COMMIT));
            node.end(flavour.end, "a", p1, decision).unwrap();
            assert_eq!(node.group_offset("g", "in-0", true), Ok(last));
        }
    }
}

#[test]
fn back_to_back_transactions_commit_the_correct_offsets() {
    for flavour in [CLASSIC, TV2] {
        let mut node = with_group_at_4(|_| {});
        let mut p = node.init("a").unwrap();
        let mut committed = 4;
        for round in 0..200 {
            let offset = 100 + round;
            while node.commit_txn_offset(flavour, "a", p, "g", "in-0", offset) != 0 {
                node.pass_ms(20);
            }
            assert_eq!(node.group_offset("g", "in-0", false), Ok(committed));
            let decision = if round % 3 == 2 { ABORT } else { COMMIT };
            let id = node.send(flavour.end, end("a", p, decision));
            let after = ended(node.await_response(id)).unwrap();
            if flavour.is_tv2() {
                p = after;
            }
            if decision == COMMIT {
                committed = offset;
            }
        }
        assert_eq!(node.group_offset("g", "in-0", true), Ok(committed));
    }
}

#[test]
fn new_producer_instance_aborts_the_pending_offsets() {
    let mut node = with_group_at_4(|_| {});
    let p = node.init("a").unwrap();
    assert_eq!(node.commit_txn_offset(TV2, "a", p, "g", "in-0", 10), 0);
    let q = node.init_with_retries("a");
    assert_eq!(node.group_offset("g", "in-0", true), Ok(4));
    assert_eq!(node.txn_offset(5, "a", p, "g", "in-0", 11), 47);
    assert_eq!(node.group_offset("g", "in-0", true), Ok(4));
    assert_eq!(node.commit_txn_offset(TV2, "a", q, "g", "in-0", 12), 0);
    node.end(5, "a", q, COMMIT).unwrap();
    assert_eq!(node.group_offset("g", "in-0", true), Ok(12));
}
