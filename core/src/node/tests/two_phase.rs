//! Request-level tests of two-phase commit with an external coordinator (KIP-939), including
//! crashes.

use alloc::vec::Vec;

use kacrab_protocol::generated::{
    DescribeTransactionsRequestData, InitProducerIdRequestData, ListTransactionsRequestData,
};

use super::error_codes::{
    CONCURRENT_TRANSACTIONS, COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE,
    INVALID_PRODUCER_EPOCH, INVALID_TRANSACTION_TIMEOUT, INVALID_TXN_STATE, NOT_COORDINATOR,
    PRODUCER_FENCED, TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
};
use super::queries::COMMITTED;
use super::requests::{ABORT, COMMIT, LONG_MS, TV2, TestProducer, inited, ok, text};
use crate::node::testing::TestNode;
use crate::wire::{ApiVersionsRequest, Request, Response};

/// The result of InitProducerId with `keep_prepared_txn`: the new producer, and the producer of the
/// ongoing transaction.
type KeepPreparedResult = (TestProducer, TestProducer);

fn init_v6(enable2_pc: bool, keep_prepared_txn: bool, timeout_ms: i32) -> Request {
    Request::InitProducerId(InitProducerIdRequestData {
        transactional_id: Some(text("a")),
        transaction_timeout_ms: timeout_ms,
        producer_id: -1,
        producer_epoch: -1,
        enable2_pc,
        keep_prepared_txn,
        ..Default::default()
    })
}

impl TestNode {
    fn open_two_phase() -> Self {
        let mut node = Self::open_with(|config| {
            config.transaction_two_phase_commit_enable = true;
            config.unstable_api_versions_enable = true;
            config.transaction_abort_timed_out_transaction_cleanup_interval_ms = 200;
        });
        node.topic("t", 2);
        node
    }

    /// Sends InitProducerId with `keep_prepared_txn`, retrying while the coordinator is not ready.
    fn init_keeping_prepared(&mut self) -> Result<KeepPreparedResult, i16> {
        for _ in 0..100 {
            let response = self.call(6, init_v6(true, true, -5));
            let Response::InitProducerId(reply) = response else { panic!("{response:?}") };
            match ok(reply.error_code) {
                Err(
                    COORDINATOR_LOAD_IN_PROGRESS
                    | COORDINATOR_NOT_AVAILABLE
                    | NOT_COORDINATOR
                    | CONCURRENT_TRANSACTIONS,
                ) => self.pass_ms(20),
                result => {
                    let new = TestProducer(reply.producer_id, reply.producer_epoch);
                    let found = TestProducer(
                        reply.ongoing_txn_producer_id,
                        reply.ongoing_txn_producer_epoch,
                    );
                    return result.map(|()| (new, found));
                }
            }
        }
        panic!("InitProducerId kept failing with a retriable error");
    }

    /// Prepares a transaction with records in both partitions and a pending offset.
    fn prepare(&mut self) -> TestProducer {
        let (producer, found) = self.init_keeping_prepared().unwrap();
        assert_eq!(found, TestProducer::NONE);
        for to in ["t-0", "t-1"] {
            self.write_as(TV2, "a", to, producer, 0, 2).unwrap();
        }
        assert_eq!(self.commit_txn_offset(TV2, "a", producer, "g", "t-0", 7), 0);
        producer
    }
}

#[test]
fn next_instance_ends_a_prepared_transaction_after_crashes() {
    for decision in [COMMIT, ABORT] {
        let mut node = TestNode::open_two_phase();
        let old = node.prepare();
        let mut node = node.crash();
        assert_eq!(node.init_keeping_prepared(), Ok((old.next_epoch(), old)));
        let mut node = node.crash();
        let (new, found) = node.init_keeping_prepared().unwrap();
        assert_eq!((new, found), (old.epoch(2), old));
        assert_eq!(node.end(5, "a", old, decision), Err(PRODUCER_FENCED));
        let mut node = node.crash();
        assert_eq!(node.ends("t-0").1, 2, "the records survive");
        assert_eq!(node.fetch(COMMITTED, "t-0", 0).lso, 0, "the records are not yet stable");
        let next = node.end_with_retries(5, "a", new, decision).unwrap();
        assert_eq!(next, old.epoch(3));
        let mut node = node.crash();
        assert_eq!(node.end_with_retries(5, "a", new, decision), Ok(next), "a retry after a crash");
        let expected: &[i64] = if decision == COMMIT { &[0, 1] } else { &[] };
        for to in ["t-0", "t-1"] {
            assert_eq!(node.visible(to), expected);
            assert_eq!(node.fetch(COMMITTED, to, 0).markers[0].producer, old.next_epoch());
        }
        let offset = if decision == COMMIT { 7 } else { -1 };
        assert_eq!(node.group_offset("g", "t-0", true), Ok(offset));
        assert_eq!(node.write_as(TV2, "a", "t-0", next, 0, 1), Ok(3));
        assert!(node.end(5, "a", next, COMMIT).is_ok());
    }
}

#[test]
fn kept_transaction_rejects_further_writes() {
    let mut node = TestNode::open_two_phase();
    let old = node.prepare();
    let (new, _) = node.init_keeping_prepared().unwrap();
    for to in ["t-0", "t-1"] {
        assert_eq!(
            node.write_in(12, "a", to, new, 0, 1),
            Err(INVALID_TXN_STATE),
            "the new instance cannot write either"
        );
    }
    assert_eq!(node.add(3, "a", new, &["t-0"]), [48]);
    assert_eq!(node.txn_offset(5, "a", new, "g", "t-0", 9), 48);
    assert_eq!(node.add(3, "a", old, &["t-0"]), [90]);
    node.end(5, "a", new, COMMIT).unwrap();
    assert_eq!(node.visible("t-0"), [0, 1]);
    assert_eq!(node.group_offset("g", "t-0", true), Ok(7));
    assert_eq!(
        node.write_in(12, "a", "t-0", old, 2, 1),
        Err(INVALID_PRODUCER_EPOCH),
        "fenced by the marker"
    );
}

#[test]
fn leader_accepts_the_old_instances_records_until_the_marker() {
    // This follows KIP-939: an instance that has prepared sends nothing more, and records from one
    // that has not prepared are aborted with the rest of the transaction.
    let mut node = TestNode::open_two_phase();
    let old = node.prepare();
    let (new, _) = node.init_keeping_prepared().unwrap();
    assert_eq!(node.write_in(12, "a", "t-0", old, 2, 1), Ok(2));
    assert_eq!(node.write_in(12, "a", "t-0", old, 0, 2), Ok(0), "a retry is still deduplicated");
    node.end(5, "a", new, ABORT).unwrap();
    assert_eq!(node.visible("t-0"), [0_i64; 0]);
    assert_eq!(node.write_in(12, "a", "t-0", old, 3, 1), Err(INVALID_PRODUCER_EPOCH));
}

#[test]
fn prepared_transaction_never_times_out_and_reports_its_age() {
    let mut node = TestNode::open_two_phase();
    let producer = node.prepare();
    let day_ms = 86_400_000;
    node.pass_ms(3 * day_ms);
    let mut node = node.crash();
    node.pass_ms(1_000);
    let transactional_ids = [text("a")].into();
    let data = DescribeTransactionsRequestData { transactional_ids, ..Default::default() };
    let request = Request::DescribeTransactions(data);
    let Response::DescribeTransactions(reply) = node.call(0, request) else { panic!() };
    let described = &reply.transaction_states[0];
    assert_eq!(described.transaction_state.as_str(), "Ongoing");
    assert_eq!(described.transaction_timeout_ms, i32::MAX);
    assert_eq!((described.producer_id, described.producer_epoch), (producer.0, producer.1));
    let start_ms = described.transaction_start_time_ms;
    let mut older_than = |duration_filter| {
        let data = ListTransactionsRequestData { duration_filter, ..Default::default() };
        let request = Request::ListTransactions(data);
        let Response::ListTransactions(reply) = node.call(1, request) else { panic!() };
        reply.transaction_states.len()
    };
    assert_eq!(older_than(i64::try_from(3 * day_ms).unwrap()), 1);
    assert_eq!(older_than(i64::try_from(4 * day_ms).unwrap()), 0);
    node.init_keeping_prepared().unwrap();
    let Response::DescribeTransactions(reply) = node.call(
        0,
        Request::DescribeTransactions(DescribeTransactionsRequestData {
            transactional_ids: [text("a")].into(),
            ..Default::default()
        }),
    ) else {
        panic!()
    };
    assert_eq!(reply.transaction_states[0].transaction_start_time_ms, start_ms);
    assert_eq!(
        reply.transaction_states[0].producer_epoch, producer.1,
        "the epoch that the records were written with"
    );
}

#[test]
fn force_terminate_aborts_a_prepared_transaction() {
    // `kafka-transactions forceTerminate` sends a stable version of InitProducerId with its own
    // timeout.
    let mut node = TestNode::open_two_phase();
    let old = node.prepare();
    let (owner, _) = node.init_keeping_prepared().unwrap();
    assert_eq!(node.init_for("a", LONG_MS), Err(CONCURRENT_TRANSACTIONS));
    let next = node.init_with_retries("a");
    assert_eq!(next, old.epoch(3));
    assert_eq!(node.visible("t-0"), [0_i64; 0]);
    assert_eq!(node.ends("t-0"), (3, 3));
    assert_eq!(node.end(5, "a", owner, COMMIT), Err(PRODUCER_FENCED));
    assert_eq!(node.init_keeping_prepared(), Ok((old.epoch(4), TestProducer::NONE)));
}

#[test]
fn disabled_2pc_rejects_enable_2pc_but_allows_keep_prepared_txn() {
    let mut node = TestNode::open_with(|config| config.unstable_api_versions_enable = true);
    node.topic("t", 1);
    assert_eq!(
        inited(node.call(6, init_v6(true, false, LONG_MS))),
        Err(TRANSACTIONAL_ID_AUTHORIZATION_FAILED)
    );
    assert_eq!(
        inited(node.call(6, init_v6(true, true, LONG_MS))),
        Err(TRANSACTIONAL_ID_AUTHORIZATION_FAILED)
    );
    let plain = inited(node.call(6, init_v6(false, true, LONG_MS))).unwrap();
    assert_eq!(node.write_as(TV2, "a", "t-0", plain, 0, 1), Ok(0));
    assert_eq!(inited(node.call(6, init_v6(false, true, LONG_MS))), Ok(plain.next_epoch()));
    assert_eq!(node.state("a"), "Ongoing");
    assert_eq!(
        inited(node.call(6, init_v6(false, true, 0))),
        Err(INVALID_TRANSACTION_TIMEOUT),
        "the timeout is still validated"
    );
}

#[test]
fn init_producer_id_v6_is_advertised_only_with_unstable_versions() {
    let advertised = |node: &mut TestNode| {
        let request = Request::ApiVersions(ApiVersionsRequest::default());
        let Response::ApiVersions(reply) = node.call(2, request) else { panic!() };
        let mut ranges: Vec<(i16, i16)> =
            reply.api_keys.iter().map(|api| (api.api_key, api.max_version)).collect();
        ranges.retain(|(key, _)| *key == 22);
        ranges
    };
    assert_eq!(advertised(&mut TestNode::open()), [(22, 5)]);
    assert_eq!(advertised(&mut TestNode::open_two_phase()), [(22, 6)]);
}
