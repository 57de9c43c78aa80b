//! Tests how expiry, topic deletion and DeleteRecords affect producer and transaction state.

use super::error_codes::{
    INVALID_PRODUCER_ID_MAPPING, NOT_LEADER_OR_FOLLOWER, OUT_OF_ORDER_SEQUENCE_NUMBER,
    TRANSACTIONAL_ID_NOT_FOUND, UNKNOWN_TOPIC_OR_PARTITION,
};
use super::queries::{COMMITTED, UNCOMMITTED};
use super::requests::{
    ABORT, CLASSIC, COMMIT, LONG_MS, TV2, TestProducer, batch, init, name, produce, produced,
};
use crate::io::FileError;
use crate::node::testing::{FailingOps, TestNode};

fn with_short_producer_expiry() -> TestNode {
    TestNode::open_with(|config| {
        config.producer_id_expiration_ms = 2_000;
        config.producer_id_expiration_check_interval_ms = 500;
    })
}

#[test]
fn expired_producer_can_continue_with_its_next_sequence() {
    for crash in [false, true] {
        let mut node = with_short_producer_expiry();
        node.topic("t", 1);
        let p = node.idempotent();
        assert_eq!(node.write("t-0", p, 0, 5), Ok(0));
        node.pass_ms(3_000);
        if crash {
            node = node.crash();
            // Recovery cannot tell when a batch with an old timestamp was appended.
            node.pass_ms(3_000);
        }
        assert_eq!(node.producers("t-0").len(), 0, "the producer has expired, crash {crash}");
        assert_eq!(node.write("t-0", p, 5, 2), Ok(5));
        assert_eq!(node.write("t-0", p, 5, 2), Ok(5));
        assert_eq!(node.write("t-0", p, 9, 1), Err(OUT_OF_ORDER_SEQUENCE_NUMBER));
        assert_eq!(node.write("t-0", p, 7, 1), Ok(7));
    }
}

#[test]
fn producer_with_an_open_transaction_does_not_expire() {
    for flavour in [CLASSIC, TV2] {
        let mut node = with_short_producer_expiry();
        node.topic("t", 1);
        let p = node.init("a").unwrap();
        let q = node.idempotent();
        node.write_as(flavour, "a", "t-0", p, 0, 2).unwrap();
        node.write("t-0", q, 0, 1).unwrap();
        node.pass_ms(20_000);
        let known: alloc::vec::Vec<i64> =
            node.producers("t-0").iter().map(|one| one.producer_id).collect();
        assert_eq!(known, [p.0]);
        assert_eq!(node.write_in(flavour.produce, "a", "t-0", p, 2, 1), Ok(3));
        assert_eq!(node.write_in(flavour.produce, "a", "t-0", p, 0, 2), Ok(0), "a retry");
        node.end(flavour.end, "a", p, COMMIT).unwrap();
        assert_eq!(node.visible("t-0"), [0, 1, 2, 3]);
    }
}

#[test]
fn transaction_whose_records_are_deleted_stays_open_without_a_checkpoint() {
    let mut node = TestNode::open_with(|config| config.segment_bytes_max = 600);
    node.topic("t", 1);
    let p = node.init_for("a", 900_000).unwrap();
    node.write_as(TV2, "a", "t-0", p, 0, 2).unwrap();
    let other = node.idempotent();
    // These checkpoints remove the transaction's batch from the journal.
    for sequence in 0..12 {
        node.write("t-0", other, sequence, 1).unwrap();
        node.pass_ms(61_000);
    }
    node.delete_records("t-0", 14).unwrap();
    node.pass_ms(2_000);
    assert_eq!(node.files.length("t-0/00000000000000000000.log"), 0);
    node = node.restart_after(|disk| {
        disk.remove_all("verdict-checkpoint");
        disk.remove_all("verdict-checkpoint.copy");
    });
    let has_open_transaction = |node: &mut TestNode| {
        node.producers("t-0").iter().any(|it| it.current_txn_start_offset == 0)
    };
    assert!(has_open_transaction(&mut node));
    node.end(TV2.end, "a", p, COMMIT).unwrap();
    assert!(!has_open_transaction(&mut node));
}

#[test]
fn marker_resets_the_producer_expiration() {
    let mut node = with_short_producer_expiry();
    node.topic("t", 1);
    let p = node.init("a").unwrap();
    node.write_as(CLASSIC, "a", "t-0", p, 0, 1).unwrap();
    node.pass_ms(5_000);
    node.end(4, "a", p, COMMIT).unwrap();
    node.pass_ms(1_400);
    assert_eq!(node.producers("t-0").len(), 1);
    node.pass_ms(1_600);
    assert_eq!(node.producers("t-0").len(), 0);
}

#[test]
fn expired_producer_is_not_restored_by_a_restart() {
    let mut node = with_short_producer_expiry();
    node.topic("t", 1);
    let p = node.idempotent();
    node.write("t-0", p, 0, 3).unwrap();
    node.pass_ms(3_000);
    let mut node = node.restart();
    assert_eq!(
        node.write("t-0", p, 7, 1),
        Ok(3),
        "an unknown producer may use any sequence, as before the restart"
    );
}

fn with_short_transactional_id_expiry() -> TestNode {
    TestNode::open_with(|config| {
        config.transactional_id_expiration_ms = 3_000;
        config.transaction_remove_expired_transaction_cleanup_interval_ms = 500;
    })
}

#[test]
fn expired_transactional_id_is_unknown_and_gets_a_new_producer_id() {
    for crash in [false, true] {
        let mut node = with_short_transactional_id_expiry();
        node.topic("t", 1);
        let a = node.init("a").unwrap();
        let b = node.init("b").unwrap();
        let c = node.init("c").unwrap();
        node.write_as(CLASSIC, "a", "t-0", a, 0, 1).unwrap();
        node.end(4, "a", a, COMMIT).unwrap();
        node.write_as(CLASSIC, "b", "t-0", b, 0, 1).unwrap();
        node.pass_ms(4_000);
        if crash {
            node = node.crash();
            node.pass_ms(1_000);
        }
        for (id, producer) in [("a", a), ("c", c)] {
            assert_eq!(node.add(3, id, producer, &["t-0"]), [49]);
            assert_eq!(node.end(4, id, producer, COMMIT), Err(INVALID_PRODUCER_ID_MAPPING));
            assert_eq!(node.end(5, id, producer, ABORT), Err(INVALID_PRODUCER_ID_MAPPING));
            assert_eq!(node.add_offsets(3, id, producer, "g"), 49);
            assert_eq!(
                node.write_in(12, id, "t-0", producer, 5, 1),
                Err(INVALID_PRODUCER_ID_MAPPING)
            );
            assert_eq!(node.describe(id), Err(TRANSACTIONAL_ID_NOT_FOUND));
        }
        let again = node.init("a").unwrap();
        assert!(again.0 != a.0 && again.1 == 0);
        let again = node.init_as(5, "c", c).unwrap();
        assert!(
            again.0 != c.0 && again.1 == 0,
            "also when the request contains the old producer id"
        );
        assert_eq!(node.state("b"), "Ongoing");
        assert!(node.end_with_retries(4, "b", b, COMMIT).is_ok());
    }
}

#[test]
fn ten_thousand_ids_expire_in_several_batches() {
    let mut node = with_short_transactional_id_expiry();
    for i in 0..10_000 {
        let id = name("some-transactional-id-", i);
        node.send(5, init(Some(&id), LONG_MS, TestProducer::NONE));
    }
    node.pass_ms(4_000);
    for i in [0, 1, 4_999, 9_999] {
        let id = name("some-transactional-id-", i);
        assert_eq!(node.describe(&id), Err(TRANSACTIONAL_ID_NOT_FOUND));
        assert_eq!(node.init(&id).unwrap().1, 0);
    }
}

#[test]
fn failed_expiry_write_leaves_no_transactional_id_stuck() {
    let mut node = with_short_transactional_id_expiry();
    node.topic("t", 1);
    let mut producer = alloc::vec::Vec::new();
    for i in 0..50 {
        producer.push(node.init(&name("x", i)).unwrap());
    }
    node.files.fail(FailingOps::Journal, FileError::NoSpace, None);
    node.pass_ms(5_000);
    node.files.clear_fault();
    // Each id is either unchanged or removed by a later successful check, never in between.
    assert_eq!(node.init("x7").map(|now| now.0), Ok(producer[7].0));
    assert_eq!(node.add(3, "x8", producer[8], &["t-0"]), [0]);
    node.pass_ms(1_500);
    assert_eq!(node.describe("x9"), Err(TRANSACTIONAL_ID_NOT_FOUND));
    assert_eq!(node.state("x8"), "Ongoing");
    assert!(node.end(4, "x8", producer[8], COMMIT).is_ok());
}

#[test]
fn id_whose_first_write_failed_expires_without_an_error() {
    let mut node = with_short_transactional_id_expiry();
    node.files.fail(FailingOps::Journal, FileError::NoSpace, None);
    assert!(node.init("c").is_err());
    node.files.clear_fault();
    let b = node.init_with_retries("b");
    node.pass_ms(5_000);
    assert_eq!(node.describe("c"), Err(TRANSACTIONAL_ID_NOT_FOUND));
    assert_eq!(node.describe("b"), Err(TRANSACTIONAL_ID_NOT_FOUND));
    assert!(node.init("c").is_ok());
    assert!(node.init("b").unwrap().0 != b.0);
    assert_eq!(node.faults, [""; 0]);
}

#[test]
fn transaction_completes_after_one_of_its_topics_is_deleted() {
    for flavour in [CLASSIC, TV2] {
        for decision in [COMMIT, ABORT] {
            for crash in [false, true] {
                let mut node = TestNode::open();
                node.topic("a", 2);
                node.topic("b", 1);
                let p = node.init("x").unwrap();
                for to in ["a-0", "a-1", "b-0"] {
                    node.write_as(flavour, "x", to, p, 0, 3).unwrap();
                }
                assert_eq!(node.delete_topic("a"), 0);
                if crash {
                    node = node.crash();
                }
                let p1 = node.end_with_retries(flavour.end, "x", p, decision).unwrap();
                node.pass_ms(1_000);
                let complete = if decision == COMMIT { "CompleteCommit" } else { "CompleteAbort" };
                assert_eq!(node.state("x"), complete);
                assert_eq!(node.visible("b-0").is_empty(), decision == ABORT);
                assert_eq!(node.ends("b-0"), (4, 4));
                let sequence = if flavour.is_tv2() { 0 } else { 3 };
                node.write_as(flavour, "x", "b-0", p1, sequence, 1).unwrap();
                node.end(flavour.end, "x", p1, COMMIT).unwrap();
                assert_eq!(node.ends("b-0"), (6, 6));
            }
        }
    }
}

/// The points at which the broker crashes in
/// `recreated_topic_gets_no_marker_from_the_old_topics_transaction`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CrashSchedule {
    Nothing,
    CrashAfterDeletion,
    CrashAfterCreation,
    CrashAfterBoth,
}

#[test]
fn recreated_topic_gets_no_marker_from_the_old_topics_transaction() {
    use CrashSchedule::{CrashAfterBoth, CrashAfterCreation, CrashAfterDeletion, Nothing};
    for flavour in [CLASSIC, TV2] {
        for decision in [COMMIT, ABORT] {
            for crashes in [Nothing, CrashAfterDeletion, CrashAfterCreation, CrashAfterBoth] {
                let case = (flavour, decision, crashes);
                let mut node = TestNode::open();
                node.topic("a", 2);
                node.topic("b", 1);
                let p = node.init("x").unwrap();
                for to in ["a-0", "a-1", "b-0"] {
                    node.write_as(flavour, "x", to, p, 0, 3).unwrap();
                }
                assert_eq!(node.delete_topic("a"), 0);
                if matches!(crashes, CrashAfterDeletion | CrashAfterBoth) {
                    node = node.crash();
                }
                node.topic("a", 1);
                if matches!(crashes, CrashAfterCreation | CrashAfterBoth) {
                    node = node.crash();
                }
                let p1 = node.end_with_retries(flavour.end, "x", p, decision).unwrap();
                node.pass_ms(1_000);
                assert_eq!(node.ends("a-0"), (0, 0), "{case:?}");
                assert_eq!(node.producers("a-0").len(), 0, "{case:?}");
                assert_eq!(node.ends("b-0"), (4, 4), "{case:?}");
                let sequence = if flavour.is_tv2() { 0 } else { 3 };
                node.write_as(flavour, "x", "b-0", p1, sequence, 1).unwrap();
                assert_eq!(node.write_as(flavour, "x", "a-0", p1, 0, 1), Ok(0), "{case:?}");
                node.end(flavour.end, "x", p1, COMMIT).unwrap();
                assert_eq!(node.visible("a-0"), [0]);
                assert_eq!(node.ends("a-0"), (2, 2));
            }
        }
    }
}

#[test]
fn recreated_topic_joins_the_transaction_when_written_again() {
    for flavour in [CLASSIC, TV2] {
        let mut node = TestNode::open();
        node.topic("a", 1);
        let p = node.init("x").unwrap();
        node.write_as(flavour, "x", "a-0", p, 0, 3).unwrap();
        assert_eq!(node.delete_topic("a"), 0);
        node.topic("a", 1);
        assert_eq!(node.write_as(flavour, "x", "a-0", p, 0, 1), Ok(0));
        assert_eq!(node.ends("a-0"), (0, 1));
        node.end(flavour.end, "x", p, COMMIT).unwrap();
        assert_eq!(node.ends("a-0"), (2, 2));
        assert_eq!(node.visible("a-0"), [0]);
    }
}

#[test]
fn pending_produce_completes_when_its_topic_is_deleted() {
    let mut node = TestNode::open();
    node.topic("a", 1);
    let p = node.init("x").unwrap();
    node.files.hold_after(0);
    let write = produce(12, Some("x"), "a-0", batch(p, 0, 1, true));
    let id = node.send(12, write);
    let delete = node.send(5, super::requests::delete_topics("a"));
    node.release();
    assert!(matches!(node.await_response(delete), crate::wire::Response::DeleteTopics(_)));
    let written = produced(node.await_response(id));
    assert!(
        matches!(written, Ok(0) | Err(UNKNOWN_TOPIC_OR_PARTITION | NOT_LEADER_OR_FOLLOWER)),
        "{written:?}"
    );
    node.end_with_retries(5, "x", p, ABORT).unwrap();
    node.topic("a", 1);
    assert_eq!(node.ends("a-0"), (0, 0));
}

#[test]
fn delete_records_keeps_the_producer_state() {
    for crash in [false, true] {
        let mut node = TestNode::open();
        node.topic("t", 1);
        let p = node.idempotent();
        for sequence in [0, 3, 6] {
            node.write("t-0", p, sequence, 3).unwrap();
        }
        assert_eq!(node.delete_records("t-0", -1), Ok(9));
        if crash {
            node = node.crash();
        }
        assert_eq!(node.write("t-0", p, 6, 3), Ok(6), "a retry, crash {crash}");
        assert_eq!(node.write("t-0", p, 10, 1), Err(OUT_OF_ORDER_SEQUENCE_NUMBER));
        assert_eq!(node.write("t-0", p, 9, 1), Ok(9));
        assert_eq!(node.fetch(COMMITTED, "t-0", 9).records, [9]);
    }
}

/// Deletes a topic that has an open transaction, recreates it and ends the transaction. It does not
/// wait for responses, because the disk may be held.
fn delete_create_end(node: &mut TestNode, flavour: super::requests::TxnFlavour, p: TestProducer) {
    node.send(5, super::requests::delete_topics("a"));
    node.send(7, super::requests::create_topics("a", 1, &[]));
    node.send(flavour.end, super::requests::end("x", p, COMMIT));
}

#[test]
fn recreated_topic_gets_no_old_marker_at_any_crash_point() {
    for (flavour, shares) in [(CLASSIC, true), (TV2, true), (CLASSIC, false), (TV2, false)] {
        let mut start = TestNode::open_with(|config| config.shares_txn_syncs = shares);
        start.topic("a", 2);
        start.topic("b", 1);
        let p = start.init("x").unwrap();
        for to in ["a-0", "a-1", "b-0"] {
            start.write_as(flavour, "x", to, p, 0, 3).unwrap();
        }
        let mut baseline = start.clone();
        delete_create_end(&mut baseline, flavour, p);
        let points = baseline.files.changes - start.files.changes;
        assert!(points >= 3);
        for point in 0..=points {
            for at_once in [false, true] {
                let mut node = start.clone();
                node.files.hold_after(point);
                delete_create_end(&mut node, flavour, p);
                let mut node = node.crash();
                if !at_once {
                    node.pass_ms(1_000);
                }
                let latest = node.list_offset(UNCOMMITTED, "a-0", -1);
                let old = latest.is_ok_and(|(end, _)| end == 3);
                if old {
                    assert_eq!(node.delete_topic("a"), 0);
                }
                if latest.is_err() || old {
                    node.topic("a", 1);
                }
                node.end_with_retries(flavour.end, "x", p, COMMIT).unwrap();
                node.pass_ms(1_000);
                assert_eq!(node.state("x"), "CompleteCommit");
                assert_eq!(node.ends("a-0"), (0, 0), "{flavour:?} {point}");
                assert_eq!(node.visible("b-0"), [0, 1, 2]);
            }
        }
    }
}

#[test]
fn transaction_completes_when_a_topic_is_deleted_before_its_marker() {
    for flavour in [CLASSIC, TV2] {
        for recreate in [false, true] {
            for crash in [false, true] {
                let mut node = TestNode::open();
                node.topic("a", 1);
                node.topic("b", 1);
                let p = node.init("x").unwrap();
                for to in ["a-0", "b-0"] {
                    node.write_as(flavour, "x", to, p, 0, 3).unwrap();
                }
                // The decision is persisted but the markers are not. The deletion follows
                // immediately.
                node.inner.set_separate_syncs(true);
                node.files.hold_after(1);
                node.send(flavour.end, super::requests::end("x", p, COMMIT));
                node.files.fail(FailingOps::Journal, FileError::NoSpace, Some(1));
                node.release();
                assert_eq!(node.state("x"), "PrepareCommit");
                assert_eq!(node.delete_topic("a"), 0);
                if recreate {
                    node.topic("a", 1);
                }
                if crash {
                    node = node.crash();
                }
                node.pass_ms(2_000);
                assert_eq!(node.state("x"), "CompleteCommit");
                assert_eq!(node.ends("b-0"), (4, 4));
                if recreate {
                    assert_eq!(node.ends("a-0"), (0, 0), "{flavour:?} crash {crash}");
                }
            }
        }
    }
}

#[test]
fn topic_deletion_during_a_pending_transition_does_not_block_the_transaction() {
    for flavour in [CLASSIC, TV2] {
        let mut node = TestNode::open();
        node.topic("a", 2);
        node.topic("b", 1);
        let p = node.init("x").unwrap();
        node.write_as(flavour, "x", "a-0", p, 0, 1).unwrap();
        node.write_as(flavour, "x", "b-0", p, 0, 1).unwrap();
        let ids = node.send_at_once(alloc::vec![
            (5, super::requests::delete_topics("a")),
            (3, super::requests::add("x", p, &["a-1"])),
        ]);
        for id in ids {
            node.await_response(id);
        }
        node.topic("a", 2);
        assert_eq!(node.describe("x").unwrap().2, ["b-0"]);
        let mut node = node.crash();
        node.end_with_retries(flavour.end, "x", p, ABORT).unwrap();
        node.pass_ms(1_000);
        assert_eq!(node.state("x"), "CompleteAbort");
        for to in ["a-0", "a-1"] {
            assert_eq!(node.ends(to), (0, 0), "{flavour:?}");
        }
    }
}

#[test]
fn delayed_fetch_completes_when_its_topic_is_deleted() {
    let mut node = TestNode::open();
    node.topic("a", 1);
    let mut request = super::queries::fetch_request(COMMITTED, &[("a-0", 0)]);
    request.max_wait_ms = 100_000;
    let id = node.send_over(3, 12, crate::wire::Request::Fetch(request));
    assert_eq!(node.delete_topic("a"), 0);
    let fetch_result =
        super::queries::fetched(node.take(id).expect("the fetch completes immediately"));
    assert_eq!(fetch_result[0].code, UNKNOWN_TOPIC_OR_PARTITION);
}

#[test]
fn unused_transactional_ids_expire_and_active_ones_do_not() {
    let mut node = with_short_transactional_id_expiry();
    node.topic("t", 1);
    let busy = node.init("busy").unwrap();
    node.init("idle").unwrap();
    let mut producer = busy;
    for _ in 0..5 {
        node.pass_ms(2_000);
        node.write_as(TV2, "busy", "t-0", producer, 0, 1).unwrap();
        producer = node.end(5, "busy", producer, COMMIT).unwrap();
    }
    assert_eq!(node.describe("idle"), Err(TRANSACTIONAL_ID_NOT_FOUND));
    assert_eq!(node.state("busy"), "CompleteCommit");
}
