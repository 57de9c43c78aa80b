//! Tests EndTxn in every state: commit and abort, first attempt and retry, v0-4 and v5.

use TxnDecision::{Abort, Commit};
use TxnError::{ConcurrentTransactions, InvalidProducerIdMapping, InvalidTxnState, ProducerFenced};
use TxnState::{CompleteAbort, CompleteCommit, Empty, Ongoing, PrepareAbort, PrepareCommit};

use super::*;
use crate::txn::end_txn::{EndTxnAction, validate_end_bumped, validate_end_classic};
use crate::txn::metadata::ProducerIdAndEpoch;

fn in_state(state: TxnState) -> TransactionMetadata {
    TransactionMetadata {
        state,
        producer_epoch: 5,
        previous_producer_id: 1,
        client_version: 2,
        ..TransactionMetadata::new(1, 60_000, EPOCH_MS)
    }
}

const APPEND: Result<EndTxnAction, TxnError> = Ok(EndTxnAction::Append);
const DONE: Result<EndTxnAction, TxnError> = Ok(EndTxnAction::Done);

#[test]
fn classic_end_txn_result_in_every_state() {
    let table = [
        (Ongoing, APPEND, APPEND),
        (CompleteCommit, DONE, Err(InvalidTxnState)),
        (CompleteAbort, Err(InvalidTxnState), DONE),
        (PrepareCommit, Err(ConcurrentTransactions), Err(InvalidTxnState)),
        (PrepareAbort, Err(InvalidTxnState), Err(ConcurrentTransactions)),
        (Empty, Err(InvalidTxnState), Err(InvalidTxnState)),
    ];
    for (state, commit, abort) in table {
        let metadata = in_state(state);
        assert_eq!(
            validate_end_classic(&metadata, false, ProducerIdAndEpoch::new(1, 5), Commit),
            commit,
            "{state:?}"
        );
        assert_eq!(
            validate_end_classic(&metadata, false, ProducerIdAndEpoch::new(1, 5), Abort),
            abort,
            "{state:?}"
        );
        for decision in [Commit, Abort] {
            let end = |pending, (id, epoch)| {
                validate_end_classic(
                    &metadata,
                    pending,
                    ProducerIdAndEpoch::new(id, epoch),
                    decision,
                )
            };
            assert_eq!(end(false, (2, 5)), Err(InvalidProducerIdMapping), "{state:?}");
            assert_eq!(end(false, (1, 4)), Err(ProducerFenced), "{state:?}");
            assert_eq!(end(false, (1, 6)), Err(ProducerFenced), "{state:?}");
            assert_eq!(end(true, (1, 5)), Err(ConcurrentTransactions), "{state:?}");
            // EndTxn v0-4 checks the producer before the pending transition.
            assert_eq!(end(true, (2, 5)), Err(InvalidProducerIdMapping), "{state:?}");
            assert_eq!(end(true, (1, 4)), Err(ProducerFenced), "{state:?}");
        }
    }
}

#[test]
fn end_txn_v5_result_in_every_state() {
    // State, then commit and abort with the epoch before the bump, then with the current epoch.
    let table = [
        (Ongoing, Err(ProducerFenced), Err(ProducerFenced), APPEND, APPEND),
        (Empty, Err(ProducerFenced), Err(ProducerFenced), Err(InvalidTxnState), APPEND),
        (CompleteCommit, DONE, Err(InvalidTxnState), Err(InvalidTxnState), APPEND),
        (CompleteAbort, Err(InvalidTxnState), DONE, Err(InvalidTxnState), APPEND),
        (
            PrepareCommit,
            Err(ConcurrentTransactions),
            Err(InvalidTxnState),
            Err(ProducerFenced),
            Err(ProducerFenced),
        ),
        (
            PrepareAbort,
            Err(InvalidTxnState),
            Err(ConcurrentTransactions),
            Err(ProducerFenced),
            Err(ProducerFenced),
        ),
    ];
    for (state, commit_again, abort_again, commit, abort) in table {
        let metadata = in_state(state);
        let end = |(id, epoch), decision| {
            validate_end_bumped(&metadata, false, ProducerIdAndEpoch::new(id, epoch), decision)
        };
        assert_eq!(end((1, 4), Commit), commit_again, "{state:?}");
        assert_eq!(end((1, 4), Abort), abort_again, "{state:?}");
        assert_eq!(end((1, 5), Commit), commit, "{state:?}");
        assert_eq!(end((1, 5), Abort), abort, "{state:?}");
        for decision in [Commit, Abort] {
            assert_eq!(end((2, 5), decision), Err(InvalidProducerIdMapping), "{state:?}");
            assert_eq!(end((1, 3), decision), Err(ProducerFenced), "{state:?}");
            assert_eq!(end((1, 6), decision), Err(ProducerFenced), "{state:?}");
            // EndTxn v5 checks the pending transition first, even for a zombie (KAFKA-18464).
            for producer in [(1, 5), (1, 3), (2, 5)] {
                let result = validate_end_bumped(
                    &metadata,
                    true,
                    ProducerIdAndEpoch::new(producer.0, producer.1),
                    decision,
                );
                assert_eq!(result, Err(ConcurrentTransactions), "{state:?}");
            }
        }
    }
}

#[test]
fn commit_after_coordinator_abort_is_fenced() {
    let mut metadata = in_state(CompleteAbort);
    metadata.aborted_by_coordinator = true;
    assert_eq!(
        validate_end_bumped(&metadata, false, ProducerIdAndEpoch::new(1, 4), Commit),
        Err(ProducerFenced)
    );
    assert_eq!(validate_end_bumped(&metadata, false, ProducerIdAndEpoch::new(1, 4), Abort), DONE);
    assert_eq!(
        validate_end_bumped(&metadata, false, ProducerIdAndEpoch::new(1, 5), Commit),
        Err(InvalidTxnState)
    );
}

#[test]
fn previous_epoch_is_fenced_after_legacy_end_txn() {
    let by_legacy_producer = |state| TransactionMetadata { client_version: 0, ..in_state(state) };
    for (state, decision) in [(CompleteCommit, Commit), (CompleteAbort, Abort)] {
        assert_eq!(
            validate_end_bumped(
                &by_legacy_producer(state),
                false,
                ProducerIdAndEpoch::new(1, 4),
                decision
            ),
            Err(ProducerFenced)
        );
    }
}

#[test]
fn end_txn_retry_is_recognised_after_producer_id_rotation() {
    let rotated = TransactionMetadata {
        previous_producer_id: 1,
        producer_id: 9,
        producer_epoch: 0,
        ..in_state(CompleteCommit)
    };
    assert_eq!(
        validate_end_bumped(&rotated, false, ProducerIdAndEpoch::new(1, 32_766), Commit),
        DONE
    );
    assert_eq!(
        validate_end_bumped(&rotated, false, ProducerIdAndEpoch::new(1, 32_766), Abort),
        Err(InvalidTxnState)
    );
    assert_eq!(
        validate_end_bumped(&rotated, false, ProducerIdAndEpoch::new(1, 32_765), Commit),
        Err(InvalidProducerIdMapping)
    );
}

#[test]
fn add_partitions_result_in_every_state() {
    for (state, expected) in [
        (Empty, Ok(())),
        (Ongoing, Ok(())),
        (CompleteCommit, Ok(())),
        (CompleteAbort, Ok(())),
        (PrepareCommit, Err(ConcurrentTransactions)),
        (PrepareAbort, Err(ConcurrentTransactions)),
    ] {
        let mut harness = TxnHarness::v2();
        let producer = harness.init().expect("init succeeds");
        harness.preset(|metadata| metadata.state = state);
        assert_eq!(harness.add((producer.0 + 1, 0), &[0]), Err(InvalidProducerIdMapping));
        assert_eq!(harness.add((producer.0, 1), &[0]), Err(ProducerFenced));
        assert_eq!(harness.add(producer, &[0]), expected, "{state:?}");
    }
}

#[test]
fn verification_result_in_every_state() {
    for (state, known, other) in [
        (Empty, Err(TxnError::TransactionAbortable), Err(TxnError::TransactionAbortable)),
        (Ongoing, Ok(()), Err(TxnError::TransactionAbortable)),
        (CompleteCommit, Err(TxnError::TransactionAbortable), Err(TxnError::TransactionAbortable)),
        (PrepareCommit, Err(ConcurrentTransactions), Err(ConcurrentTransactions)),
        (PrepareAbort, Err(ConcurrentTransactions), Err(ConcurrentTransactions)),
    ] {
        let mut harness = TxnHarness::v2();
        let producer = harness.init().expect("init succeeds");
        harness.add(producer, &[0]).expect("added");
        harness.preset(|metadata| {
            metadata.state = state;
            if state.expires() {
                metadata.partitions.clear();
            }
        });
        let to = TxnReplyTo::Verify(VerifyId(1));
        harness.txn.verify_partitions(to, ID, producer.0, producer.1, vec![topic(0), topic(1)]);
        harness.drain();
        let expected = TxnReply::Verify(vec![(topic(0), known), (topic(1), other)]);
        assert_eq!(harness.reply_to(to), Some(expected), "{state:?}");
    }
}

#[test]
fn only_abort_succeeds_at_max_epoch() {
    let mut harness = TxnHarness::v2();
    let (producer_id, _) = harness.init().expect("a new id");
    harness.preset(|metadata| metadata.producer_epoch = i16::MAX);
    let producer = (producer_id, i16::MAX);
    harness.add(producer, &[0]).expect("the producer is the owner");
    assert_eq!(harness.end(producer, Commit), Err(TxnError::Unknown));
    let (after, epoch) = harness.end(producer, Abort).expect("an abort needs no epoch bump");
    assert_ne!(after, producer_id, "the epoch is exhausted");
    assert_eq!((harness.state(), epoch), (CompleteAbort, 0));
}
