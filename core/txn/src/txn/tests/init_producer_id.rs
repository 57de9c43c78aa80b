//! Tests each row of the InitProducerId tables.

use TxnDecision::{Abort, Commit};
use TxnError::{ConcurrentTransactions, ProducerFenced};

use super::*;

#[test]
fn init_bumps_epoch_and_recognises_retry() {
    let mut harness = TxnHarness::v2();
    assert_eq!(harness.init(), Ok((1000, 0)));
    assert_eq!(harness.init(), Ok((1000, 1)));
    assert_eq!(harness.init_with(Some((1000, 1))), Ok((1000, 2)), "bump");
    assert_eq!(harness.init_with(Some((1000, 1))), Ok((1000, 2)), "retry");
    assert_eq!(harness.init_with(Some((1000, 0))), Err(ProducerFenced));
    assert_eq!(harness.init_with(Some((7, 2))), Err(ProducerFenced));
}

#[test]
fn unknown_transactional_id_gets_new_producer_id() {
    let mut harness = TxnHarness::v2();
    assert_eq!(harness.init_with(Some((7, 3))), Ok((1000, 0)));
}

#[test]
fn invalid_init_requests_are_rejected() {
    let mut harness = TxnHarness::v2();
    let rejected = |harness: &mut TxnHarness, change: &dyn Fn(&mut InitProducerId)| {
        let to = harness.request();
        let mut request = plain_init();
        change(&mut request);
        harness.txn.init_producer_id(harness.now, to, request);
        harness.drain();
        match harness.reply_to(TxnReplyTo::Client(to)) {
            Some(TxnReply::InitProducerId(Err(error))) => error,
            other => panic!("{other:?}"),
        }
    };
    let mut check = |change: &dyn Fn(&mut InitProducerId), expected: TxnError| {
        assert_eq!(rejected(&mut harness, change), expected);
    };
    check(&|r| r.producer_id = 3, TxnError::InvalidRequest);
    check(&|r| r.producer_epoch = 3, TxnError::InvalidRequest);
    check(&|r| r.transactional_id = Some(Arc::from("")), TxnError::InvalidRequest);
    check(&|r| r.enable_2pc = true, TxnError::TwoPhaseCommitDisabled);
    check(
        &|r| (r.keep_prepared, r.producer_id, r.producer_epoch) = (true, 1000, 0),
        TxnError::InvalidRequest,
    );
    check(&|r| r.timeout_ms = 0, TxnError::InvalidTransactionTimeout);
    check(&|r| r.timeout_ms = 900_001, TxnError::InvalidTransactionTimeout);
}

#[test]
fn load_in_progress_is_distinguished_from_not_coordinator() {
    let mut harness = TxnHarness::v2();
    harness.txn.load(harness.now, 0, 1);
    assert_eq!(harness.init(), Err(TxnError::LoadInProgress));
    assert_eq!(harness.txn.list(0, &ListFilters::default()), Err(TxnError::LoadInProgress));
    harness.txn.resign(0);
    assert_eq!(harness.init(), Err(TxnError::NotCoordinator));
}

#[test]
fn init_aborts_open_transaction_and_bumps_epoch_twice() {
    for (level, marker_version) in [(0, 0), (1, 0), (2, 2)] {
        let mut harness =
            TxnHarness::new(TxnConfig { transaction_version: level, ..test_config() });
        let producer = harness.init().expect("init succeeds");
        harness.add(producer, &[0]).expect("added");
        let first = harness.send_init(None, 60_000);
        assert_eq!(
            harness.reply_to(TxnReplyTo::Client(first)),
            None,
            "no response before the abort is durable"
        );
        harness.persist();
        assert_eq!(
            harness.reply_to(TxnReplyTo::Client(first)),
            Some(TxnReply::InitProducerId(Err(ConcurrentTransactions)))
        );
        assert_eq!(harness.init(), Err(ConcurrentTransactions), "markers are in flight");
        harness.settle();
        let (_, marker) = harness.written.last().expect("a marker");
        assert_eq!((marker.producer_epoch, marker.decision), (1, Abort));
        assert_eq!(i16::from(marker.transaction_version), marker_version);
        assert_eq!(harness.init(), Ok((producer.0, 2)), "at level {level}");
    }
}

#[test]
fn exhausted_epoch_rotates_producer_id_on_init() {
    let mut harness = TxnHarness::v2();
    harness.init().expect("init succeeds");
    harness.preset(|metadata| metadata.producer_epoch = 32_766);
    assert_eq!(harness.init(), Ok((1001, 0)));
    harness.preset(|metadata| metadata.producer_epoch = 32_766);
    assert_eq!(harness.init_with(Some((1001, 32_766))), Ok((1002, 0)));
    for _ in 0..2 {
        let again = harness.init_with(Some((1001, 32_766)));
        assert_eq!(again, Ok((1002, 0)), "every retry gets the same response");
        harness.crash();
    }
    assert_eq!(harness.init_with(Some((1001, 32_765))), Err(ProducerFenced));
    assert_eq!(harness.init_with(Some((7, 32_766))), Err(ProducerFenced), "unrelated producer id");
    assert_eq!(harness.init(), Ok((1002, 1)), "new producer instance");
    assert_eq!(harness.init_with(Some((1001, 32_766))), Err(ProducerFenced));
}

#[test]
fn epoch_bump_retry_is_recognised_after_crash() {
    let mut harness = TxnHarness::v2();
    let (pid, _) = harness.init().expect("init succeeds");
    assert_eq!(harness.init_with(Some((pid, 0))), Ok((pid, 1)), "first attempt, response lost");
    harness.crash();
    assert_eq!(harness.init_with(Some((pid, 0))), Ok((pid, 1)), "retry");
    harness.add((pid, 1), &[0]).expect("added");
    assert_eq!(harness.end((pid, 1), Commit), Ok((pid, 2)), "first attempt, response lost");
    harness.crash();
    assert_eq!(harness.init_with(Some((pid, 1))), Ok((pid, 2)));
    assert_eq!(harness.init_with(Some((pid, 0))), Err(ProducerFenced));
}

#[test]
fn epoch_bump_retry_is_fenced_after_crash_at_transaction_version_0() {
    let mut harness = TxnHarness::new(TxnConfig { transaction_version: 0, ..test_config() });
    let (pid, _) = harness.init().expect("init succeeds");
    assert_eq!(harness.init_with(Some((pid, 0))), Ok((pid, 1)));
    assert_eq!(harness.init_with(Some((pid, 0))), Ok((pid, 1)));
    harness.crash();
    assert_eq!(harness.init_with(Some((pid, 0))), Err(ProducerFenced));
}

#[test]
fn commit_after_timeout_is_fenced_across_crashes() {
    let mut harness = TxnHarness::v2();
    let producer = harness.init().expect("init succeeds");
    harness.add(producer, &[0]).expect("added");
    harness.advance_time(60_001);
    harness.advance_time(500);
    harness.persist();
    harness.crash();
    harness.settle();
    assert_eq!(harness.state(), TxnState::CompleteAbort);
    for _ in 0..2 {
        assert_eq!(harness.end(producer, Commit), Err(ProducerFenced));
        assert_eq!(harness.end(producer, Abort), Ok((producer.0, 1)));
        harness.crash();
    }
    let again = harness.init_with(Some(producer));
    assert_eq!(
        again,
        Ok((producer.0, 1)),
        "the producer resumes with the epoch bumped by the abort"
    );
}

#[test]
fn fence_at_exhausted_epoch_aborts_and_rotates_producer_id() {
    let mut harness = TxnHarness::v2();
    let (pid, _) = harness.init().expect("init succeeds");
    harness.preset(|metadata| metadata.producer_epoch = 32_766);
    harness.add((pid, 32_766), &[0]).expect("added");
    assert_eq!(harness.init(), Err(ConcurrentTransactions));
    let (_, marker) = harness.written.last().expect("a marker");
    assert_eq!((marker.producer_id, marker.producer_epoch), (pid, i16::MAX));
    assert_eq!(harness.producer(), (1001, 0));
    assert_eq!(harness.end((pid, 32_766), Abort), Ok((1001, 0)), "treated as a retry");
    assert_eq!(harness.end((pid, 32_766), Commit), Err(TxnError::InvalidTxnState));
    assert_eq!(harness.init(), Ok((1001, 1)));
    assert_eq!(harness.end((pid, 32_766), Abort), Err(TxnError::InvalidProducerIdMapping));
}

#[test]
fn stale_instance_cannot_abort_after_producer_id_rotation() {
    let mut harness = TxnHarness::v2();
    let (pid, _) = harness.init().expect("init succeeds");
    harness.preset(|metadata| metadata.producer_epoch = 32_766);
    let producer = harness.init().expect("the next producer id");
    assert_eq!(producer, (1001, 0));
    for old in [(pid, 5), (7, 32_766)] {
        harness.preset(|metadata| metadata.state = TxnState::Ongoing);
        assert_eq!(harness.init_with(Some(old)), Err(ProducerFenced));
        assert_eq!(harness.state(), TxnState::Ongoing);
    }
    assert_eq!(
        harness.init_with(Some((pid, 32_766))),
        Err(ConcurrentTransactions),
        "retry by the owner"
    );
    assert_eq!(harness.state(), TxnState::CompleteAbort);
}

#[test]
fn classic_fence_at_exhausted_epoch_rotates_on_next_init() {
    let mut harness = TxnHarness::new(TxnConfig { transaction_version: 1, ..test_config() });
    let (pid, _) = harness.init().expect("init succeeds");
    harness.preset(|metadata| metadata.producer_epoch = 32_766);
    harness.add((pid, 32_766), &[0]).expect("added");
    assert_eq!(harness.init(), Err(ConcurrentTransactions));
    assert_eq!(harness.producer(), (pid, i16::MAX));
    assert_eq!(harness.init(), Ok((1001, 0)));
}

#[test]
fn init_without_producer_id_block_returns_retriable_error() {
    let mut txn = TxnCoordinator::for_deployment(test_config(), Deployment::SingleNode);
    let request = InitProducerId { transactional_id: None, timeout_ms: 0, ..plain_init() };
    txn.init_producer_id(Now::default(), RequestId(1), request);
    assert_eq!(txn.poll_effect(), Some(TxnEffect::AllocateProducerIds));
    let to = TxnReplyTo::Client(RequestId(1));
    let reply = TxnReply::InitProducerId(Err(TxnError::ProducerIdsNotAvailable));
    assert_eq!(txn.poll_effect(), Some(TxnEffect::Reply { to, reply }));
    assert_eq!(txn.poll_effect(), None);
}
