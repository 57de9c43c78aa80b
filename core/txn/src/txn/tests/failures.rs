//! Tests failed appends, rejected markers and leadership changes.

use TxnDecision::{Abort, Commit};

use super::*;

const FAILURES: [(LogAppendError, TxnError); 4] = [
    (LogAppendError::NotAvailable, TxnError::NotAvailable),
    (LogAppendError::NotLeader, TxnError::NotCoordinator),
    (LogAppendError::Storage, TxnError::NotCoordinator),
    (LogAppendError::TooLarge, TxnError::Unknown),
];

#[test]
fn failed_append_clears_pending_transition() {
    for (failure, expected) in FAILURES {
        let mut harness = TxnHarness::v2();
        let to = harness.send_init(None, 60_000);
        harness.fail_append(failure);
        let reply = harness.reply_to(TxnReplyTo::Client(to));
        assert_eq!(reply, Some(TxnReply::InitProducerId(Err(expected))));
        let (pid, _) = harness.producer();
        assert_eq!(harness.add((pid, -1), &[0]), Err(TxnError::ProducerFenced), "no epoch yet");
        let producer = harness.init().expect("the retry succeeds");
        assert_eq!(producer, (pid, 0));
        let to = harness.send_add(producer, &[0], 2);
        harness.fail_append(failure);
        assert_eq!(harness.reply_to(to), Some(TxnReply::AddPartitions(Err(expected))));
        assert_eq!(harness.state(), TxnState::Empty, "in-memory state is never ahead of the log");
        harness.add(producer, &[0]).expect("the retry succeeds");
        for (decision, v5) in [(Commit, true), (Abort, true), (Commit, false), (Abort, false)] {
            let to = harness.send_end(producer, decision, v5);
            harness.fail_append(failure);
            assert_eq!(harness.end_reply(to), Some(Err(expected)));
        }
        assert_eq!(harness.end(producer, Commit), Ok((producer.0, 1)));
        assert_eq!(harness.replayed(), harness.in_memory());
    }
}

#[test]
fn repeated_failed_fences_bump_epoch_only_once() {
    for level in [1, 2] {
        let mut harness =
            TxnHarness::new(TxnConfig { transaction_version: level, ..test_config() });
        let producer = harness.init().expect("init succeeds");
        harness.add(producer, &[0]).expect("added");
        for _ in 0..40_000 {
            harness.send_init(None, 60_000);
            harness.fail_append(LogAppendError::NotAvailable);
        }
        assert_eq!(harness.init(), Err(TxnError::ConcurrentTransactions));
        assert_eq!(harness.init(), Ok((producer.0, 2)));
    }
}

#[test]
fn complete_record_is_retried_until_persisted() {
    for (failure, _) in FAILURES {
        let mut harness = TxnHarness::v2();
        let producer = harness.init().expect("init succeeds");
        harness.add(producer, &[0]).expect("added");
        harness.send_end(producer, Commit, true);
        harness.persist();
        harness.write_marker();
        for _ in 0..5 {
            harness.fail_append(failure);
            assert!(harness.appends.is_empty(), "no retry before the backoff expires");
            assert!(
                harness.txn.next_timeout().is_some_and(|at| at <= harness.now.at.after_ms(1_000))
            );
            assert_eq!(harness.init(), Err(TxnError::ConcurrentTransactions));
            harness.advance_time(1_000);
        }
        harness.settle();
        assert_eq!(harness.state(), TxnState::CompleteCommit);
        assert_eq!(harness.written.len(), 1, "the marker is not written again");
    }
}

#[test]
fn failed_marker_is_retried_and_never_skipped() {
    for error in [
        ErrorCode::UnknownTopicOrPartition,
        ErrorCode::NotLeaderOrFollower,
        ErrorCode::NotEnoughReplicas,
        ErrorCode::RequestTimedOut,
        ErrorCode::KafkaStorageError,
        ErrorCode::CorruptMessage,
        ErrorCode::UnknownServerError,
    ] {
        let mut harness = TxnHarness::v2();
        let producer = harness.init().expect("init succeeds");
        harness.add(producer, &[0, 1]).expect("added");
        harness.send_end(producer, Abort, true);
        harness.persist();
        let (first_token, ..) = harness.markers[0].clone();
        for _ in 0..12 {
            harness.fail_marker(error);
            harness.write_marker();
            assert!(harness.markers.is_empty() && harness.appends.is_empty());
            harness.advance_time(1_000);
            assert_eq!(harness.markers.len(), 1, "{error:?}");
        }
        harness.txn.marker_done(harness.now, first_token, Ok(()));
        assert_eq!(harness.state(), TxnState::PrepareAbort, "a late response is ignored");
        harness.settle();
        assert_eq!(harness.state(), TxnState::CompleteAbort);
    }
}

#[test]
fn fenced_coordinator_stops_and_successor_resends_markers() {
    for error in [ErrorCode::TransactionCoordinatorFenced, ErrorCode::InvalidProducerEpoch] {
        let mut harness = TxnHarness::v2();
        let producer = harness.init().expect("init succeeds");
        harness.add(producer, &[0, 1]).expect("added");
        harness.send_end(producer, Abort, true);
        harness.persist();
        harness.fail_marker(error);
        harness.settle();
        harness.advance_time(10_000);
        assert_eq!(harness.state(), TxnState::PrepareAbort);
        assert!(harness.txn.timers.is_empty());
        harness.crash();
        assert_eq!(harness.markers.len(), 2);
        assert_eq!(harness.markers[0].2.coordinator_epoch, 1);
        harness.settle();
        assert_eq!(harness.state(), TxnState::CompleteAbort);
    }
}

#[test]
fn rejected_marker_does_not_affect_other_transactions() {
    let mut harness = TxnHarness::v2();
    let producer = harness.init().expect("init succeeds");
    harness.add(producer, &[0]).expect("added");
    let other =
        TxnReplyTo::Client(harness.send_init_as(InitProducerId {
            transactional_id: Some(Arc::from("y")),
            ..plain_init()
        }));
    harness.settle();
    let Some(TxnReply::InitProducerId(Ok(result))) = harness.reply_to(other) else {
        panic!("expected InitProducerId to succeed")
    };
    let (pid, epoch) = (result.producer_id, result.producer_epoch);
    let (add, end) = (TxnReplyTo::Client(harness.request()), harness.request());
    harness.txn.add(harness.now, add, sender("y", (pid, epoch), true), vec![topic(1)]);
    harness.drain();
    harness.settle();
    harness.send_end(producer, Abort, true);
    harness.txn.end(harness.now, end, sender("y", (pid, epoch), true), Commit);
    harness.drain();
    harness.persist();
    harness.persist();
    harness.fail_marker(ErrorCode::TransactionCoordinatorFenced);
    harness.settle();
    assert_eq!(
        harness.state(),
        TxnState::PrepareAbort,
        "completion is left to the newer coordinator"
    );
    assert_eq!(harness.end_reply(end), Some(Ok((pid, epoch + 1))));
    assert_eq!(harness.txn.describe("y").map(|other| other.state), Ok(TxnState::CompleteCommit));
}

#[test]
fn marker_backoff_doubles_up_to_maximum() {
    let mut harness = TxnHarness::v2();
    let producer = harness.init().expect("init succeeds");
    harness.add(producer, &[0]).expect("added");
    harness.send_end(producer, Commit, true);
    harness.persist();
    for backoff_ms in [20, 40, 80, 160, 320, 640, 1_000, 1_000] {
        harness.fail_marker(ErrorCode::NotLeaderOrFollower);
        harness.advance_time(backoff_ms - 1);
        assert!(harness.markers.is_empty(), "{backoff_ms} ms");
        harness.advance_time(1);
        assert_eq!(harness.markers.len(), 1, "{backoff_ms} ms");
    }
}

#[test]
fn append_completing_after_leadership_change_returns_not_coordinator() {
    for result in [Ok(()), Err(LogAppendError::NotAvailable)] {
        let mut harness = TxnHarness::v2();
        let producer = harness.init().expect("init succeeds");
        let to = harness.send_add(producer, &[0], 2);
        let (append, _) = harness.appends.pop_front().expect("an append");
        harness.txn.resign(0);
        harness.load();
        harness.txn.appended(harness.now, append, result);
        harness.drain();
        let rejected = TxnReply::AddPartitions(Err(TxnError::NotCoordinator));
        assert_eq!(harness.reply_to(to), Some(rejected));
        assert_eq!(harness.state(), TxnState::Empty);
        assert_eq!(harness.add(producer, &[0]), Ok(()));
    }
}

#[test]
fn markers_are_dropped_on_resignation() {
    let mut harness = TxnHarness::v2();
    let producer = harness.init().expect("init succeeds");
    harness.add(producer, &[0]).expect("added");
    harness.send_end(producer, Commit, true);
    harness.persist();
    let (token, ..) = harness.markers.pop_front().expect("a marker");
    harness.txn.marker_done(harness.now, token, Err(ErrorCode::NotLeaderOrFollower));
    harness.txn.resign(0);
    assert_eq!(harness.txn.next_timeout(), None);
    harness.advance_time(1_000);
    assert!(harness.markers.is_empty());
}

#[test]
fn load_rejects_bad_values_and_skips_unknown_key_types() {
    let mut harness = TxnHarness::v2();
    let key = records::encode_key(ID);
    harness.txn.load(harness.now, 0, 9);
    let newer = Bytes::from_static(&[0, 9, 1]);
    let corrupt = Bytes::from_static(&[0, 1, 1]);
    assert!(harness.txn.load_record(0, &key, Some(&newer)).is_err());
    assert!(harness.txn.load_record(0, &key, Some(&corrupt)).is_err());
    assert!(
        harness.txn.load_record(0, &corrupt, Some(&newer)).is_ok(),
        "an unknown key type is skipped"
    );
    harness.txn.loaded(harness.now, 0);
    assert_eq!(harness.init(), Ok((1000, 0)));
}
