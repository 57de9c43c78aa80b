//! Tests the effects that do not wait for their cause if the log is ordered.

use TxnDecision::Commit;

use super::*;

/// Returns a coordinator with an ordered log, and a producer whose transaction has two partitions.
fn with_open_transaction() -> (TxnHarness, (i64, i16)) {
    let mut harness = TxnHarness::v2();
    harness.txn.set_ordered_log(true);
    let producer = harness.init().unwrap();
    harness.add(producer, &[0, 1]).unwrap();
    (harness, producer)
}

const LEADER: TxnReplyTo = TxnReplyTo::Verify(VerifyId(7));

fn add_for_leader(harness: &mut TxnHarness, producer: (i64, i16)) {
    harness.txn.add(harness.now, LEADER, sender(ID, producer, true), vec![topic(2)]);
}

fn poll_append(harness: &mut TxnHarness) -> AppendId {
    let Some(TxnEffect::Append { id, .. }) = harness.txn.poll_effect() else { panic!() };
    id
}

#[test]
fn end_txn_response_follows_the_completion_record() {
    let (mut harness, producer) = with_open_transaction();
    let to = harness.send_end(producer, Commit, true);
    assert_eq!((harness.appends.len(), harness.markers.len()), (2, 2));
    assert!(harness.persist() && harness.write_marker() && harness.write_marker());
    assert_eq!((harness.state(), harness.end_reply(to)), (TxnState::Ongoing, None));
    harness.persist();
    assert_eq!(harness.end_reply(to), Some(Ok((producer.0, 1))));
    assert_eq!(harness.state(), TxnState::CompleteCommit);
    assert!(harness.appends.is_empty() && harness.markers.is_empty());
    assert_eq!(harness.replayed(), harness.in_memory());
}

#[test]
fn leader_gets_one_response_before_the_addition_is_durable() {
    let (mut harness, producer) = with_open_transaction();
    add_for_leader(&mut harness, producer);
    harness.drain();
    assert_eq!(harness.reply_to(LEADER), Some(TxnReply::AddPartitions(Ok(()))));
    harness.settle();
    assert_eq!(harness.replies.iter().filter(|(to, _)| *to == LEADER).count(), 1);
}

#[test]
fn client_gets_no_response_before_the_addition_is_durable() {
    let (mut harness, producer) = with_open_transaction();
    let to = harness.send_add(producer, &[2], 0);
    assert_eq!(harness.reply_to(to), None);
}

#[test]
fn rejected_addition_is_not_reported_as_a_success() {
    let (mut harness, producer) = with_open_transaction();
    add_for_leader(&mut harness, producer);
    let append = poll_append(&mut harness);
    harness.txn.appended(harness.now, append, Err(LogAppendError::Storage));
    harness.drain();
    assert!(matches!(harness.reply_to(LEADER), Some(TxnReply::AddPartitions(Err(_)))));
}

#[test]
fn rejected_marker_stops_the_completion_until_the_decision_is_durable() {
    let (mut harness, producer) = with_open_transaction();
    harness.txn.end(harness.now, RequestId(99), sender(ID, producer, true), Commit);
    let decision = poll_append(&mut harness);
    let Some(TxnEffect::Marker { token, .. }) = harness.txn.poll_effect() else { panic!() };
    harness.txn.marker_completed(harness.now, token, MarkerOutcome::Retry);
    assert_eq!(harness.txn.poll_effect(), None);
    harness.txn.appended(harness.now, decision, Ok(()));
    harness.drain();
    assert_eq!((harness.state(), harness.markers.len()), (TxnState::PrepareCommit, 2));
}

#[test]
fn failed_completion_record_repeats_the_markers() {
    let (mut harness, producer) = with_open_transaction();
    let to = harness.send_end(producer, Commit, true);
    assert!(harness.persist() && harness.write_marker() && harness.write_marker());
    harness.fail_append(LogAppendError::Storage);
    assert_eq!((harness.end_reply(to), harness.markers.len()), (Some(Ok((producer.0, 1))), 2));
    harness.settle();
    assert_eq!(harness.state(), TxnState::CompleteCommit);
}

#[test]
fn failed_decision_leaves_the_transaction_open_whichever_failure_is_reported_first() {
    for is_reversed in [false, true] {
        let (mut harness, producer) = with_open_transaction();
        let to = harness.send_end(producer, Commit, true);
        if is_reversed {
            harness.appends.swap(0, 1);
        }
        harness.fail_append(LogAppendError::Storage);
        (0..2).for_each(|_| harness.fail_marker(ErrorCode::KafkaStorageError));
        harness.fail_append(LogAppendError::Storage);
        assert!(matches!(harness.end_reply(to), Some(Err(_))));
        assert_eq!((harness.state(), harness.markers.len()), (TxnState::Ongoing, 0));
        assert_eq!(harness.end(producer, Commit), Ok((producer.0, 1)));
    }
}

#[test]
fn verification_is_rejected_once_the_markers_are_emitted() {
    let (mut harness, producer) = with_open_transaction();
    harness.send_end(producer, Commit, false);
    harness.txn.verify_partitions(LEADER, ID, producer.0, producer.1, vec![topic(0)]);
    harness.drain();
    let rejected = vec![(topic(0), Err(TxnError::ConcurrentTransactions))];
    assert_eq!(harness.reply_to(LEADER), Some(TxnReply::Verify(rejected)));
}

#[test]
fn markers_of_an_abort_by_the_coordinator_wait_for_the_decision() {
    for is_timeout in [false, true] {
        let (mut harness, _) = with_open_transaction();
        if is_timeout {
            harness.advance_time(61_000);
        } else {
            harness.send_init(None, 60_000);
        }
        assert_eq!((harness.appends.len(), harness.markers.len()), (1, 0));
    }
}

#[test]
fn resigned_coordinator_does_not_apply_a_completion() {
    let (mut harness, producer) = with_open_transaction();
    let to = harness.send_end(producer, Commit, true);
    harness.persist();
    harness.txn.resign(0);
    harness.settle();
    assert_eq!(harness.end_reply(to), Some(Err(TxnError::NotCoordinator)));
    assert!(harness.txn.appends.is_empty());
}

#[test]
#[should_panic = "an ordered log requires a single node"]
fn replicated_coordinator_rejects_an_ordered_log() {
    TxnCoordinator::for_deployment(test_config(), Deployment::Replicated).set_ordered_log(true);
}
