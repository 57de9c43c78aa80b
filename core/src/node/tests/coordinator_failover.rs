//! Tests a transaction coordinator that crashes, or cannot write, in the middle of a transaction.

use alloc::vec::Vec;

use super::error_codes::{
    CONCURRENT_TRANSACTIONS, COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE,
    INVALID_TXN_STATE, KAFKA_STORAGE_ERROR, NOT_COORDINATOR,
};
use super::queries::COMMITTED;
use super::requests::{ABORT, CLASSIC, COMMIT, LEGACY, TV2, TestProducer, TxnFlavour, end};
use crate::io::FileError;
use crate::node::testing::{FailingOps, TestNode};
use crate::types::TxnDecision;

/// Whether the steps of a transaction share a sync, as in the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Syncs {
    Shared,
    Separate,
}

/// Returns each flavour in both orders.
fn in_both_orders(flavours: &[TxnFlavour]) -> impl Iterator<Item = (TxnFlavour, Syncs)> {
    flavours.iter().flat_map(|&flavour| [(flavour, Syncs::Shared), (flavour, Syncs::Separate)])
}

/// Opens a transaction that spans two topics and a group's offsets.
fn open_transaction(flavour: TxnFlavour, syncs: Syncs) -> (TestNode, TestProducer) {
    let mut node = TestNode::open_with(|config| {
        config.shares_txn_syncs = syncs == Syncs::Shared;
        config.transaction_abort_timed_out_transaction_cleanup_interval_ms = 200;
    });
    node.topic("t", 1);
    node.topic("u", 2);
    node.topic("in", 1);
    let p = node.init("a").unwrap();
    for to in ["t-0", "u-0", "u-1"] {
        node.write_as(flavour, "a", to, p, 0, 2).unwrap();
    }
    assert_eq!(node.commit_txn_offset(flavour, "a", p, "g", "in-0", 10), 0);
    (node, p)
}

/// Asserts that all partitions and the group agree on the outcome and that nothing is left open.
/// Returns the outcome.
fn assert_atomic_outcome(node: &mut TestNode, case: &dyn core::fmt::Debug) -> TxnDecision {
    let offset = node.group_offset("g", "in-0", true);
    let decision = if offset == Ok(10) { COMMIT } else { ABORT };
    assert_eq!(offset, Ok(if decision == COMMIT { 10 } else { -1 }), "{case:?}");
    for to in ["t-0", "u-0", "u-1"] {
        let fetch_result = node.fetch_to_end(COMMITTED, to, 0);
        assert_eq!(fetch_result.lso, fetch_result.high_watermark, "{case:?} {to}");
        let visible: &[i64] = if decision == COMMIT { &[0, 1] } else { &[] };
        assert_eq!(fetch_result.visible, visible, "{case:?} {to}");
        assert!(fetch_result.markers.iter().all(|marker| marker.decision == decision));
        assert!(!fetch_result.markers.is_empty(), "{case:?} {to}");
    }
    decision
}

/// Returns the number of disk changes that an EndTxn causes. Each one is a crash point.
fn crash_points(flavour: TxnFlavour, syncs: Syncs, decision: TxnDecision) -> u32 {
    let (mut node, p) = open_transaction(flavour, syncs);
    let before = node.files.changes;
    node.end(flavour.end, "a", p, decision).unwrap();
    node.files.changes - before
}

#[test]
fn crash_at_any_point_of_end_txn_is_atomic() {
    for (flavour, syncs) in in_both_orders(&[LEGACY, CLASSIC, TV2]) {
        for decision in [COMMIT, ABORT] {
            let points = crash_points(flavour, syncs, decision);
            assert_eq!(points >= 2, syncs == Syncs::Separate, "{points} writes");
            let mut outcomes = Vec::new();
            for point in 0..=points {
                let case = (flavour, syncs, decision, point);
                let (mut node, p) = open_transaction(flavour, syncs);
                node.files.hold_after(point);
                let id = node.send(flavour.end, end("a", p, decision));
                let responded = node.take(id).is_some();
                let mut node = node.crash();
                assert!(node.ready, "{case:?} {:?}", node.faults);
                node.pass_ms(1_000);
                let state = node.state("a");
                if state == "Ongoing" {
                    assert!(!responded, "{case:?}");
                    outcomes.push(None);
                    node.end_with_retries(flavour.end, "a", p, ABORT).unwrap();
                    assert_eq!(assert_atomic_outcome(&mut node, &case), ABORT);
                    continue;
                }
                assert_eq!(assert_atomic_outcome(&mut node, &case), decision);
                outcomes.push(Some(decision));
                let same = node.end_with_retries(flavour.end, "a", p, decision);
                assert_eq!(same, Ok(if flavour.is_tv2() { p.next_epoch() } else { p }));
                let other = if decision == COMMIT { ABORT } else { COMMIT };
                assert_eq!(
                    node.end(flavour.end, "a", p, other),
                    Err(INVALID_TXN_STATE),
                    "{case:?}"
                );
                let next = node.init_with_retries("a");
                assert!(next.1 > p.1);
                node.write_as(flavour, "a", "t-0", next, 0, 1).unwrap();
                node.end(flavour.end, "a", next, COMMIT).unwrap();
            }
            assert!(outcomes.contains(&None) && outcomes.contains(&Some(decision)));
            assert!(
                outcomes.is_sorted_by_key(Option::is_some),
                "a persisted decision must survive later crash points: {outcomes:?}"
            );
        }
    }
}

#[test]
fn crash_during_recovery_does_not_change_the_outcome() {
    for (flavour, syncs) in in_both_orders(&[CLASSIC, TV2]) {
        for decision in [COMMIT, ABORT] {
            let points = crash_points(flavour, syncs, decision);
            for point in 0..=points {
                let (mut node, p) = open_transaction(flavour, syncs);
                node.files.hold_after(point);
                node.send(flavour.end, end("a", p, decision));
                let recovery_changes = node.clone().crash().files.changes;
                for changes in 0..=recovery_changes.min(40) {
                    let case = (flavour, syncs, decision, point, changes);
                    let mut node = node.clone().crash_twice(changes);
                    assert!(node.ready, "{case:?} {:?}", node.faults);
                    node.pass_ms(1_000);
                    if node.state("a") == "Ongoing" {
                        node.end_with_retries(flavour.end, "a", p, decision).unwrap();
                    }
                    assert_eq!(assert_atomic_outcome(&mut node, &case), decision);
                }
            }
        }
    }
}

#[test]
fn responses_are_consistent_while_a_recovered_commit_completes() {
    for flavour in [CLASSIC, TV2] {
        let (mut node, p) = open_transaction(flavour, Syncs::Separate);
        node.files.hold_after(1);
        node.send(flavour.end, end("a", p, COMMIT));
        let mut node = node.crash();
        for _ in 0..50 {
            let abort = node.end(flavour.end, "a", p, ABORT);
            assert!(
                [
                    Err(COORDINATOR_LOAD_IN_PROGRESS),
                    Err(NOT_COORDINATOR),
                    Err(CONCURRENT_TRANSACTIONS),
                    Err(INVALID_TXN_STATE)
                ]
                .contains(&abort),
                "{abort:?}"
            );
            let state = node.state("a");
            if state == "CompleteCommit" {
                assert_eq!(assert_atomic_outcome(&mut node, &flavour), COMMIT);
            }
            node.pass_ms(1);
        }
        assert_eq!(node.state("a"), "CompleteCommit");
    }
}

#[test]
fn recovered_commit_completes_while_logs_open_incrementally() {
    for flavour in [CLASSIC, TV2] {
        let mut node = TestNode::open_with(|config| config.verdict_recovery_logs_per_turn = 1);
        node.inner.set_separate_syncs(true);
        node.topic("many", 30);
        let p = node.init("a").unwrap();
        for i in 0..30 {
            let to = super::requests::name("many-", i);
            node.write_as(flavour, "a", &to, p, 0, 1).unwrap();
        }
        node.files.hold_after(1);
        node.send(flavour.end, end("a", p, COMMIT));
        let mut node = node.crash();
        node.pass_ms(2_000);
        assert_eq!(node.state("a"), "CompleteCommit");
        for i in 0..30 {
            let to = super::requests::name("many-", i);
            assert_eq!(node.ends(&to), (2, 2), "{to}");
            assert_eq!(node.visible(&to), [0]);
        }
    }
}

#[test]
fn failed_write_leaves_no_pending_state_for_any_request() {
    let codes = [
        COORDINATOR_LOAD_IN_PROGRESS,
        COORDINATOR_NOT_AVAILABLE,
        NOT_COORDINATOR,
        CONCURRENT_TRANSACTIONS,
    ];
    for times in [1, 2] {
        let mut node = TestNode::open();
        node.topic("t", 1);
        node.topic("in", 1);
        let fail = |node: &mut TestNode| {
            node.files.fail(FailingOps::Journal, FileError::NoSpace, Some(times));
        };
        fail(&mut node);
        assert!(codes.contains(&node.init("a").unwrap_err()));
        node.files.clear_fault();
        let p = node.init_with_retries("a");

        fail(&mut node);
        assert!(codes.contains(&node.add(3, "a", p, &["t-0"])[0]));
        node.files.clear_fault();
        assert_eq!(node.describe("a"), Ok(("Empty".into(), p, [].into())), "nothing was added");
        assert_eq!(node.add(3, "a", p, &["t-0"]), [0]);

        fail(&mut node);
        assert!(codes.contains(&node.add_offsets(3, "a", p, "g")));
        node.files.clear_fault();
        assert_eq!(node.add_offsets(3, "a", p, "g"), 0);

        fail(&mut node);
        assert_eq!(node.write_in(11, "a", "t-0", p, 0, 1), Err(KAFKA_STORAGE_ERROR));
        node.files.clear_fault();
        assert_eq!(node.open_on("t-0"), [0_i64; 0]);
        assert_eq!(node.write_in(11, "a", "t-0", p, 0, 1), Ok(0));

        fail(&mut node);
        assert!(codes.contains(&node.txn_offset(4, "a", p, "g", "in-0", 5)));
        node.files.clear_fault();
        assert_eq!(node.group_offset("g", "in-0", true), Ok(-1), "no offset is pending");
        assert_eq!(node.txn_offset(4, "a", p, "g", "in-0", 6), 0);

        fail(&mut node);
        assert!(codes.contains(&node.end(4, "a", p, ABORT).unwrap_err()));
        node.files.clear_fault();
        assert!(
            node.end_with_retries(4, "a", p, COMMIT).is_ok(),
            "either decision is allowed until one is persisted"
        );
        assert_eq!(node.end(4, "a", p, ABORT), Err(INVALID_TXN_STATE));
        assert_eq!(node.visible("t-0"), [0]);
        assert_eq!(node.group_offset("g", "in-0", true), Ok(6));
    }
}

#[test]
fn tv2_requests_succeed_after_the_log_failure_clears() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    node.topic("in", 1);
    let p = node.init("a").unwrap();
    node.files.fail(FailingOps::Journal, FileError::NoSpace, None);
    assert!(node.write_in(12, "a", "t-0", p, 0, 1).is_err());
    assert_ne!(node.txn_offset(5, "a", p, "g", "in-0", 5), 0);
    assert!(node.end(5, "a", p, ABORT).is_err());
    node.files.clear_fault();
    assert_eq!(node.describe("a"), Ok(("Empty".into(), p, [].into())));
    assert_eq!(node.write_in(12, "a", "t-0", p, 0, 1), Ok(0));
    assert_eq!(node.txn_offset(5, "a", p, "g", "in-0", 5), 0);
    node.files.fail(FailingOps::Journal, FileError::NoSpace, None);
    for decision in [COMMIT, ABORT, COMMIT] {
        assert!(node.end(5, "a", p, decision).is_err());
    }
    node.files.clear_fault();
    assert_eq!(node.end_with_retries(5, "a", p, COMMIT), Ok(p.next_epoch()));
    assert_eq!(node.visible("t-0"), [0]);
    assert_eq!(node.group_offset("g", "in-0", true), Ok(5));
}

#[test]
fn failed_marker_writes_are_retried() {
    for flavour in [CLASSIC, TV2] {
        for crash in [false, true] {
            let (mut node, p) = open_transaction(flavour, Syncs::Separate);
            // The disk fills up after the decision is written.
            node.files.hold_after(1);
            let id = node.send(flavour.end, end("a", p, COMMIT));
            node.files.fail(FailingOps::Journal, FileError::NoSpace, None);
            node.release();
            node.await_response(id);
            node.pass_ms(3_000);
            assert_eq!(node.state("a"), "PrepareCommit");
            assert_eq!(node.end(flavour.end, "a", p, ABORT), Err(CONCURRENT_TRANSACTIONS));
            assert_eq!(node.init("a"), Err(CONCURRENT_TRANSACTIONS));
            node.files.clear_fault();
            if crash {
                node = node.crash();
            }
            node.pass_ms(3_000);
            assert_eq!(node.state("a"), "CompleteCommit", "{flavour:?} crash {crash}");
            assert_eq!(assert_atomic_outcome(&mut node, &flavour), COMMIT);
        }
    }
}

#[test]
fn failed_fsync_is_fatal_until_restart() {
    let (mut node, p) = open_transaction(TV2, Syncs::Shared);
    node.files.fail(FailingOps::Journal, FileError::Io, Some(1));
    assert!(node.end(5, "a", p, COMMIT).is_err());
    node.files.clear_fault();
    assert!(!node.faults.is_empty(), "a fatal error is reported");
    for _ in 0..3 {
        node.pass_ms(1_000);
        assert!(node.end(5, "a", p, COMMIT).is_err());
        assert!(node.init("a").is_err());
        assert!(node.write("t-0", TestProducer(9_999, 0), 0, 1).is_err());
    }
    assert_eq!(
        node.fetch(super::queries::UNCOMMITTED, "t-0", 0).records,
        [0, 1],
        "reads still succeed"
    );
    let mut node = node.crash();
    assert!(node.ready);
    assert_eq!(node.end_with_retries(5, "a", p, COMMIT), Ok(p.next_epoch()));
    assert_eq!(assert_atomic_outcome(&mut node, &"after the restart"), COMMIT);
}

#[test]
fn torn_journal_write_is_atomic_at_any_byte() {
    for (flavour, syncs) in in_both_orders(&[CLASSIC, TV2]) {
        let points = crash_points(flavour, syncs, COMMIT);
        for point in 0..points {
            for bytes in (0..1_500).step_by(137) {
                let case = (flavour, syncs, point, bytes);
                let (mut node, p) = open_transaction(flavour, syncs);
                node.files.hold_after(point);
                node.send(flavour.end, end("a", p, COMMIT));
                node.files.tear(bytes);
                let mut node = node.crash();
                assert!(node.ready, "{case:?} {:?}", node.faults);
                node.pass_ms(1_000);
                if node.state("a") == "Ongoing" {
                    assert_eq!(point, 0, "{case:?}");
                    node.end_with_retries(flavour.end, "a", p, ABORT).unwrap();
                    assert_eq!(assert_atomic_outcome(&mut node, &case), ABORT);
                } else {
                    assert_eq!(assert_atomic_outcome(&mut node, &case), COMMIT);
                }
            }
        }
    }
}

#[test]
fn end_txn_completes_when_the_client_disconnects_before_the_response() {
    for (flavour, syncs) in in_both_orders(&[CLASSIC, TV2]) {
        let (mut node, p) = open_transaction(flavour, syncs);
        node.files.hold_after(0);
        let id = node.send_over(5, flavour.end, end("a", p, COMMIT));
        node.input(crate::io::Input::ConnectionClosed { conn: crate::io::ConnId(5) });
        node.release();
        assert!(node.take(id).is_none());
        assert_eq!(node.state("a"), "CompleteCommit");
        assert_eq!(assert_atomic_outcome(&mut node, &flavour), COMMIT);
        assert!(
            node.end(flavour.end, "a", p, COMMIT).is_ok(),
            "a retry on a new connection succeeds"
        );
    }
}

#[test]
fn open_transactions_complete_after_a_transaction_version_downgrade() {
    for level in [0, 1] {
        let (mut node, p) = open_transaction(TV2, Syncs::Shared);
        node.configure(|config| config.transaction_version = level);
        let mut node = node.restart();
        node.pass_ms(100);
        let ended = node.end_with_retries(5, "a", p, COMMIT);
        if ended.is_err() {
            node.pass_ms(100_000);
            assert_eq!(assert_atomic_outcome(&mut node, &level), ABORT, "timed out");
        } else {
            assert_eq!(assert_atomic_outcome(&mut node, &level), COMMIT);
        }
        let next = node.init_with_retries("a");
        assert!(next.1 > p.1);
    }
}
