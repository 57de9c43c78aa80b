//! Tests producer epoch bumps and fencing.

use std::sync::LazyLock;

use super::error_codes::{
    CONCURRENT_TRANSACTIONS, COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE,
    INVALID_PRODUCER_EPOCH, INVALID_PRODUCER_ID_MAPPING, INVALID_TXN_STATE, NOT_COORDINATOR,
    PRODUCER_FENCED,
};
use super::queries::COMMITTED;
use super::requests::{
    ABORT, CLASSIC, COMMIT, LEGACY, LONG_MS, TV2, TestProducer, TxnFlavour, end, ended, init,
    inited,
};
use crate::io::FileError;
use crate::node::testing::{FailingOps, TestNode};

fn with_200_ms_timeout_check() -> TestNode {
    TestNode::open_with(|config| {
        config.transaction_abort_timed_out_transaction_cleanup_interval_ms = 200;
    })
}

/// Returns the fencing error for a request version: INVALID_PRODUCER_EPOCH before `since`, then
/// PRODUCER_FENCED.
const fn fenced(since: i16, version: i16) -> i16 {
    if version < since { INVALID_PRODUCER_EPOCH } else { PRODUCER_FENCED }
}

#[test]
fn transaction_timeout_fences_the_producer() {
    for flavour in [CLASSIC, LEGACY] {
        let mut node = with_200_ms_timeout_check();
        node.topic("t", 1);
        let p = node.init_for("a", 1_000).unwrap();
        assert_eq!(node.write_as(flavour, "a", "t-0", p, 0, 3), Ok(0));
        node.pass_ms(1_500);
        let seen = node.fetch(COMMITTED, "t-0", 0);
        assert_eq!(seen.markers[0].offset, 3);
        assert_eq!(seen.markers[0].producer, p.next_epoch());
        assert_eq!(seen.markers[0].decision, ABORT);
        assert_eq!(
            node.write_in(flavour.produce, "a", "t-0", p, 3, 1),
            Err(INVALID_PRODUCER_EPOCH)
        );
        assert_eq!(node.add(flavour.add, "a", p, &["t-0"]), [fenced(2, flavour.add)]);
        assert_eq!(node.end(flavour.end, "a", p, COMMIT), Err(fenced(2, flavour.end)));
        assert_eq!(node.describe("a"), Ok(("CompleteAbort".into(), p.next_epoch(), [].into())));
        assert_eq!(node.init("a"), Ok(p.epoch(2)));
        assert_eq!(node.visible("t-0"), [0_i64; 0]);
        assert_eq!(node.ends("t-0"), (4, 4));
    }
}

#[test]
fn each_transaction_is_aborted_only_after_its_own_timeout() {
    let mut node = with_200_ms_timeout_check();
    node.topic("t", 1);
    let short = node.init_for("short", 1_000).unwrap();
    let long = node.init_for("long", 5_000).unwrap();
    assert_eq!(node.write_as(TV2, "long", "t-0", long, 0, 1), Ok(0));
    assert_eq!(node.write_as(TV2, "short", "t-0", short, 0, 1), Ok(1));
    node.pass_ms(900);
    assert_eq!(node.state("short"), "Ongoing");
    node.pass_ms(400);
    assert_eq!(node.state("short"), "CompleteAbort");
    assert_eq!(node.state("long"), "Ongoing");
    node.pass_ms(4_000);
    assert_eq!(node.state("long"), "CompleteAbort");
    assert_eq!(node.ends("t-0"), (4, 4));
}

#[test]
fn transaction_times_out_across_a_crash() {
    for flavour in [CLASSIC, TV2] {
        let mut node = with_200_ms_timeout_check();
        node.topic("t", 2);
        let p = node.init_for("a", 1_000).unwrap();
        node.write_as(flavour, "a", "t-0", p, 0, 1).unwrap();
        node.write_as(flavour, "a", "t-1", p, 0, 1).unwrap();
        node.pass_ms(700);
        let mut node = node.crash();
        node.pass_ms(1_000);
        assert_eq!(node.state("a"), "CompleteAbort", "{flavour:?}");
        for to in ["t-0", "t-1"] {
            assert_eq!(node.ends(to), (2, 2));
            assert_eq!(node.visible(to), [0_i64; 0]);
        }
    }
}

#[test]
fn tv2_requests_after_a_timeout_are_fenced_except_abort() {
    let mut node = with_200_ms_timeout_check();
    node.topic("t", 2);
    let p = node.init_for("a", 1_000).unwrap();
    assert_eq!(node.write_as(TV2, "a", "t-0", p, 0, 3), Ok(0));
    node.pass_ms(1_500);
    let p1 = p.next_epoch();
    for _ in 0..2 {
        assert_eq!(node.end(5, "a", p, COMMIT), Err(PRODUCER_FENCED));
        assert_eq!(node.write_in(12, "a", "t-0", p, 3, 3), Err(INVALID_PRODUCER_EPOCH));
        assert_eq!(
            node.write_in(12, "a", "t-1", p, 0, 3),
            Err(INVALID_PRODUCER_EPOCH),
            "a partition that was never in the transaction"
        );
        assert_eq!(node.end(5, "a", p, ABORT), Ok(p1));
    }
    let seen = node.fetch(COMMITTED, "t-0", 0);
    assert_eq!((seen.marker_offsets(), seen.markers[0].producer), ([3].into(), p1));
    assert_eq!(node.write_as(TV2, "a", "t-0", p1, 0, 1), Ok(4));
    assert_eq!(node.end(5, "a", p1, COMMIT), Ok(p.epoch(2)));
    assert_eq!(node.visible("t-0"), [4]);
    assert_eq!(node.ends("t-1"), (0, 0));
}

#[test]
fn new_producer_instance_aborts_and_fences_the_old_one() {
    for flavour in [LEGACY, CLASSIC, TV2] {
        let mut node = TestNode::open();
        node.topic("t", 1);
        let p = node.init("a").unwrap();
        assert_eq!(node.write_as(flavour, "a", "t-0", p, 0, 2), Ok(0));
        assert_eq!(node.init("a"), Err(CONCURRENT_TRANSACTIONS));
        let q = node.init_with_retries("a");
        assert_eq!(q, p.epoch(2), "{flavour:?}");
        assert_eq!(
            node.write_in(flavour.produce, "a", "t-0", p, 2, 1),
            Err(INVALID_PRODUCER_EPOCH)
        );
        assert_eq!(node.end(flavour.end, "a", p, COMMIT), Err(fenced(2, flavour.end)));
        assert_eq!(node.add_offsets(1, "a", p, "g"), 47);
        assert_eq!(node.add_offsets(3, "a", p, "g"), 90);
        assert_eq!(node.init_as(3, "a", p), Err(INVALID_PRODUCER_EPOCH));
        assert_eq!(node.init_as(5, "a", p), Err(PRODUCER_FENCED));
        assert_eq!(node.visible("t-0"), [0_i64; 0]);
        assert_eq!(node.write_as(flavour, "a", "t-0", q, 0, 1), Ok(3));
        assert!(node.end(flavour.end, "a", q, COMMIT).is_ok());
        assert_eq!(node.visible("t-0"), [3]);
    }
}

#[test]
fn unknown_producer_id_and_wrong_epoch_return_different_errors() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let p = node.init("a").unwrap();
    let other = TestProducer(p.0 + 1_000, 0);
    assert_eq!(node.add(3, "a", other, &["t-0"]), [49]);
    assert_eq!(node.end(5, "a", other, COMMIT), Err(INVALID_PRODUCER_ID_MAPPING));
    assert_eq!(node.add_offsets(3, "b", p, "g"), 49, "an unknown transactional id");
    assert_eq!(node.end(4, "b", p, ABORT), Err(INVALID_PRODUCER_ID_MAPPING));
    assert_eq!(node.end(5, "a", p.epoch(7), ABORT), Err(PRODUCER_FENCED), "a future epoch");
}

/// Returns a node with an empty topic and a producer at epoch 32766. The result is cached, because
/// it is slow to build.
fn at_the_last_epoch(flavour: TxnFlavour) -> (TestNode, TestProducer) {
    static TV2_MADE: LazyLock<(TestNode, TestProducer)> = LazyLock::new(|| exhaust_epochs(TV2));
    static CLASSIC_MADE: LazyLock<(TestNode, TestProducer)> =
        LazyLock::new(|| exhaust_epochs(CLASSIC));
    if flavour.is_tv2() { TV2_MADE.clone() } else { CLASSIC_MADE.clone() }
}

fn exhaust_epochs(flavour: TxnFlavour) -> (TestNode, TestProducer) {
    let mut node = with_200_ms_timeout_check();
    node.topic("t", 1);
    let mut producer = node.init("a").unwrap();
    while producer.1 < 32_766 {
        producer = if flavour.is_tv2() {
            node.end(5, "a", producer, ABORT).unwrap()
        } else {
            node.init("a").unwrap()
        };
    }
    assert_eq!(producer.1, 32_766);
    (node, producer)
}

#[test]
fn end_txn_at_the_last_epoch_rotates_the_producer_id() {
    for (decision, other) in [(COMMIT, ABORT), (ABORT, COMMIT)] {
        let (mut node, p) = at_the_last_epoch(TV2);
        assert_eq!(node.write_as(TV2, "a", "t-0", p, 0, 2), Ok(0));
        let q = node.end(5, "a", p, decision).unwrap();
        assert_ne!(q.0, p.0);
        assert_eq!(q.1, 0);
        assert_eq!(node.end(5, "a", p, decision), Ok(q), "a retry");
        assert_eq!(node.end(5, "a", p, other), Err(INVALID_TXN_STATE));
        let seen = node.fetch(COMMITTED, "t-0", 0);
        assert_eq!(seen.markers[0].producer, p.epoch(32_767));
        assert_eq!(seen.marker_offsets(), [2]);
        assert_eq!(seen.visible.is_empty(), decision == ABORT);
        assert_eq!(node.write_in(12, "a", "t-0", p, 2, 1), Err(INVALID_PRODUCER_EPOCH));
        assert_eq!(
            node.write_in(12, "a", "t-0", p.epoch(32_767), 0, 1),
            Err(INVALID_PRODUCER_ID_MAPPING)
        );
        assert_eq!(node.add(3, "a", p, &["t-0"]), [49]);
        let mut node = node.crash();
        assert_eq!(node.end_with_retries(5, "a", p, decision), Ok(q), "a retry after a crash");
        assert_eq!(node.write_as(TV2, "a", "t-0", q, 0, 1), Ok(3));
        assert_eq!(node.end(5, "a", q, COMMIT), Ok(q.next_epoch()));
    }
}

#[test]
fn new_instance_at_the_last_epoch_gets_a_new_producer_id() {
    for flavour in [TV2, CLASSIC] {
        let (mut node, p) = at_the_last_epoch(flavour);
        node.write_as(flavour, "a", "t-0", p, 0, 2).unwrap();
        assert_eq!(node.init("a"), Err(CONCURRENT_TRANSACTIONS));
        let q = node.init_with_retries("a");
        assert_ne!(q.0, p.0);
        assert_eq!(q.1, 1, "{flavour:?}");
        assert_eq!(node.fetch(COMMITTED, "t-0", 0).markers[0].producer, p.epoch(32_767));
        assert_eq!(node.end(flavour.end, "a", p, COMMIT), Err(INVALID_PRODUCER_ID_MAPPING));
        assert_eq!(node.ends("t-0"), (3, 3));
        assert_eq!(node.visible("t-0"), [0_i64; 0]);
    }
}

#[test]
fn timeout_at_the_last_epoch_aborts_and_rotates_the_producer_id() {
    let (mut node, p) = at_the_last_epoch(TV2);
    node.write_as(TV2, "a", "t-0", p, 0, 2).unwrap();
    node.pass_ms(61_000);
    assert_eq!(node.fetch(COMMITTED, "t-0", 0).markers[0].producer, p.epoch(32_767));
    let (state, q, _) = node.describe("a").unwrap();
    assert_eq!((state.as_str(), q.1), ("CompleteAbort", 0));
    assert_ne!(q.0, p.0);
    for _ in 0..3 {
        assert_eq!(node.end(5, "a", p, ABORT), Ok(q));
        assert_eq!(node.end(5, "a", p, COMMIT), Err(INVALID_TXN_STATE));
    }
    assert_eq!(node.write_as(TV2, "a", "t-0", q, 0, 1), Ok(3));
}

#[test]
fn idle_classic_producer_at_the_last_epoch_gets_a_new_id() {
    let (mut node, p) = at_the_last_epoch(CLASSIC);
    let q = node.init("a").unwrap();
    assert_ne!(q.0, p.0);
    assert_eq!(q.1, 0);
}

#[test]
fn failed_fencing_writes_do_not_consume_epochs() {
    for attempts in [1, 3, 200] {
        let mut node = TestNode::open();
        node.topic("t", 1);
        let p = node.init("a").unwrap();
        node.write_as(CLASSIC, "a", "t-0", p, 0, 1).unwrap();
        node.files.fail(FailingOps::Journal, FileError::NoSpace, None);
        for _ in 0..attempts {
            let code = node.init("a").unwrap_err();
            assert!([COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR].contains(&code), "{code}");
            let code = node.end(4, "a", p, COMMIT).unwrap_err();
            assert!(
                [
                    COORDINATOR_NOT_AVAILABLE,
                    NOT_COORDINATOR,
                    CONCURRENT_TRANSACTIONS,
                    PRODUCER_FENCED
                ]
                .contains(&code),
                "{code}"
            );
        }
        node.files.clear_fault();
        node.pass_ms(2_000);
        assert_eq!(node.init("a"), Err(CONCURRENT_TRANSACTIONS));
        assert_eq!(node.init_with_retries("a"), p.epoch(2), "{attempts} attempts");
        assert_eq!(node.visible("t-0"), [0_i64; 0]);
        assert_eq!(node.ends("t-0"), (2, 2));
    }
}

#[test]
fn crash_after_failed_fencing_restores_the_persisted_epoch() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let p = node.init("a").unwrap();
    node.write_as(CLASSIC, "a", "t-0", p, 0, 1).unwrap();
    node.files.fail(FailingOps::Journal, FileError::NoSpace, None);
    for _ in 0..5 {
        assert!(node.init("a").is_err());
    }
    let mut node = node.crash();
    assert_eq!(node.describe("a"), Ok(("Ongoing".into(), p, ["t-0".into()].into())));
    assert!(
        node.end_with_retries(4, "a", p, COMMIT).is_ok(),
        "no successful request fenced the producer"
    );
    assert_eq!(node.visible("t-0"), [0]);
}

#[test]
fn concurrent_init_producer_id_returns_distinct_epochs_or_an_error() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    node.init("a").unwrap();
    let requests = (0..5).map(|_| (5, init(Some("a"), LONG_MS, TestProducer::NONE))).collect();
    let ids = node.send_at_once(requests);
    let mut seen = alloc::vec::Vec::new();
    for id in ids {
        match inited(node.await_response(id)) {
            Ok(producer) => {
                assert!(!seen.contains(&producer));
                seen.push(producer);
            }
            Err(code) => assert_eq!(code, CONCURRENT_TRANSACTIONS),
        }
    }
    assert!(!seen.is_empty());
    let last = node.init("a").unwrap();
    assert!(seen.iter().all(|who| who.1 < last.1));
}

#[test]
fn end_txn_racing_with_init_producer_id_has_one_outcome() {
    for init_first in [false, true] {
        for (flavour, holds) in [(CLASSIC, true), (TV2, true), (CLASSIC, false), (TV2, false)] {
            let mut node = TestNode::open_with(|config| config.holds_txn_requests = holds);
            node.topic("t", 1);
            let p = node.init("a").unwrap();
            node.write_as(flavour, "a", "t-0", p, 0, 1).unwrap();
            let mut requests = alloc::vec![
                (flavour.end, end("a", p, COMMIT)),
                (5, init(Some("a"), LONG_MS, TestProducer::NONE)),
            ];
            if init_first {
                requests.reverse();
            }
            let mut ids = node.send_at_once(requests);
            if init_first {
                ids.reverse();
            }
            let committed = ended(node.await_response(ids[0])).is_ok();
            let fence = inited(node.await_response(ids[1]));
            // A request that aborts the open transaction is never held.
            assert_eq!(fence.err(), (init_first || !holds).then_some(CONCURRENT_TRANSACTIONS));
            assert_eq!(committed, !init_first, "{flavour:?}");
            node.init_with_retries("a");
            assert_eq!(node.visible("t-0").len(), usize::from(committed));
            assert_eq!(node.ends("t-0"), (2, 2));
        }
    }
}

#[test]
fn producer_can_reinitialize_with_its_epoch_after_a_timeout() {
    for flavour in [CLASSIC, TV2] {
        let mut node = with_200_ms_timeout_check();
        node.topic("t", 1);
        let p = node.init_for("a", 1_000).unwrap();
        node.write_as(flavour, "a", "t-0", p, 0, 1).unwrap();
        node.pass_ms(1_500);
        let p1 = node.init_as(5, "a", p).unwrap();
        assert_eq!(p1, p.next_epoch(), "{flavour:?}");
        assert_eq!(node.write_as(flavour, "a", "t-0", p1, 0, 1), Ok(2));
        node.end(flavour.end, "a", p1, COMMIT).unwrap();
        assert_eq!(node.visible("t-0"), [2]);
    }
}

#[test]
fn wall_clock_jump_does_not_abort_a_transaction() {
    for jump_ms in [-3_600_000, 3_600_000] {
        let mut node = with_200_ms_timeout_check();
        node.topic("t", 1);
        let p = node.init_for("a", 1_000).unwrap();
        node.write_as(TV2, "a", "t-0", p, 0, 1).unwrap();
        node.now.wall_ms += jump_ms;
        node.pass_ms(500);
        assert_eq!(node.state("a"), "Ongoing");
        let q = node.init_with_retries("a");
        node.write_as(TV2, "a", "t-0", q, 0, 1).unwrap();
        node.end(5, "a", q, COMMIT).unwrap();
        assert_eq!(node.ends("t-0"), (4, 4));
    }
}

#[test]
fn epoch_bump_retry_is_recognized_after_a_crash_and_id_rotation() {
    // KAFKA-20357: Apache Kafka 4.4.0 returns PRODUCER_FENCED for all of these.
    let mut node = TestNode::open();
    let p = node.init("a").unwrap();
    assert_eq!(
        node.init_as(5, "a", p),
        Ok(p.next_epoch()),
        "the first attempt, whose response is lost"
    );
    let mut node = node.crash();
    assert_eq!(node.init_until_as("a", p), Ok(p.next_epoch()));

    let (mut node, p) = at_the_last_epoch(TV2);
    let q = node.init_as(5, "a", p).unwrap();
    assert_ne!(q.0, p.0);
    let mut node = node.crash();
    for _ in 0..3 {
        assert_eq!(node.init_until_as("a", p), Ok(q));
    }
    assert_eq!(node.init_as(5, "a", p.epoch(32_765)), Err(PRODUCER_FENCED));
    assert_eq!(node.write_as(TV2, "a", "t-0", q, 0, 1), Ok(0));
    let next = node.end(5, "a", q, COMMIT).unwrap();
    let mut node = node.crash();
    assert_eq!(
        node.init_until_as("a", p),
        Err(PRODUCER_FENCED),
        "the producer has since moved to a later epoch"
    );
    assert_eq!(node.init_as(5, "a", q), Ok(next), "the commit bumped the epoch");
}

#[test]
fn commit_after_a_timeout_is_fenced_after_a_crash() {
    let mut node = with_200_ms_timeout_check();
    node.topic("t", 1);
    let p = node.init_for("a", 1_000).unwrap();
    assert_eq!(node.write_as(TV2, "a", "t-0", p, 0, 3), Ok(0));
    node.pass_ms(1_500);
    assert_eq!(node.state("a"), "CompleteAbort");
    let mut node = node.crash();
    assert_eq!(node.end_with_retries(5, "a", p, COMMIT), Err(PRODUCER_FENCED));
    assert_eq!(node.end(5, "a", p, ABORT), Ok(p.next_epoch()));
}

impl TestNode {
    /// Sends InitProducerId with the current producer id and epoch, retrying while the coordinator
    /// loads.
    fn init_until_as(&mut self, id: &str, producer: TestProducer) -> Result<TestProducer, i16> {
        for _ in 0..100 {
            match self.init_as(5, id, producer) {
                Err(COORDINATOR_LOAD_IN_PROGRESS | COORDINATOR_NOT_AVAILABLE | NOT_COORDINATOR) => {
                    self.pass_ms(20);
                }
                other => return other,
            }
        }
        panic!("timed out waiting for the coordinator to load {id}");
    }
}
