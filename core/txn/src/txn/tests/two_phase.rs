//! Tests two-phase commit (KIP-939), in which an external coordinator decides the transaction.

use TxnDecision::{Abort, Commit};
use TxnError::{
    ConcurrentTransactions, InvalidProducerIdMapping, InvalidTxnState, ProducerFenced,
    VersionNotEnabled,
};

use super::*;

fn two_phase_harness() -> TxnHarness {
    TxnHarness::new(TxnConfig { two_phase_commit: true, ..test_config() })
}

impl TxnHarness {
    fn init_two_phase(&mut self, keep_prepared: bool) -> Result<InitProducerIdResult, TxnError> {
        let request = InitProducerId { enable_2pc: true, keep_prepared, ..plain_init() };
        let to = self.send_init_as(request);
        self.settle();
        self.init_reply(to)
    }

    /// Initialises a new instance with `keep_prepared`. Returns its producer id and epoch, and
    /// those of the kept transaction.
    fn keep(&mut self) -> (Producer, Option<Producer>) {
        let result = self.init_two_phase(true).expect("kept");
        ((result.producer_id, result.producer_epoch), result.ongoing)
    }

    /// Initialises an instance and opens a transaction on partitions 0 and 1.
    fn prepared(&mut self) -> Producer {
        let result = self.init_two_phase(true).expect("init succeeds");
        let producer = (result.producer_id, result.producer_epoch);
        self.add(producer, &[0, 1]).expect("added");
        producer
    }

    fn verify(&mut self, producer: Producer, partition: i32) -> Result<(), TxnError> {
        let to = TxnReplyTo::Verify(VerifyId(u64::MAX - self.next_request));
        self.next_request += 1;
        self.txn.verify_partitions(to, ID, producer.0, producer.1, vec![topic(partition)]);
        self.drain();
        match self.reply_to(to) {
            Some(TxnReply::Verify(results)) => results[0].1,
            other => panic!("expected a verification response, got {other:?}"),
        }
    }

    fn assert_memory_matches_log(&mut self) {
        assert_eq!(self.replayed(), self.in_memory());
    }
}

type Producer = (i64, i16);

#[test]
fn new_instance_ends_prepared_transaction_across_crashes() {
    for decision in [Commit, Abort] {
        for crash in [false, true] {
            let mut harness = two_phase_harness();
            let old = harness.prepared();
            let step = |harness: &mut TxnHarness| {
                harness.assert_memory_matches_log();
                if crash {
                    harness.crash();
                }
            };
            step(&mut harness);
            let (new, ongoing) = harness.keep();
            assert_eq!((new, ongoing), ((old.0, 1), Some(old)));
            step(&mut harness);
            assert_eq!(harness.state(), TxnState::Ongoing);
            assert_eq!(harness.end(old, decision), Err(ProducerFenced));
            assert_eq!(harness.end(new, decision), Ok((old.0, 2)));
            assert!(harness.written.iter().all(|(_, marker)| {
                (marker.producer_id, marker.producer_epoch) == (old.0, 1)
                    && marker.decision == decision
            }));
            assert_eq!(harness.written.len(), 2);
            step(&mut harness);
            assert_eq!(harness.end(new, decision), Ok((old.0, 2)), "retry after a lost response");
            assert_eq!(harness.end(old, decision), Err(ProducerFenced));
            harness.add((old.0, 2), &[0]).expect("the next transaction");
            assert_eq!(harness.end(new, decision), Err(ProducerFenced));
        }
    }
}

#[test]
fn keep_prepared_fences_previous_instance_and_returns_same_transaction() {
    let mut harness = two_phase_harness();
    let old = harness.prepared();
    let mut before = old;
    for epoch in 1..5 {
        let (new, ongoing) = harness.keep();
        assert_eq!((new, ongoing), ((old.0, epoch), Some(old)));
        assert_eq!(harness.end(before, Commit), Err(ProducerFenced));
        assert_eq!(harness.end_as(before, Commit, false), Err(ProducerFenced));
        assert_eq!(harness.add(before, &[0]), Err(ProducerFenced));
        assert_eq!(harness.verify(before, 0), Err(ProducerFenced));
        before = new;
        harness.crash();
    }
    assert_eq!(harness.end(before, Commit), Ok((old.0, 5)));
    let (_, marker) = harness.written[0];
    assert_eq!(marker.producer_epoch, 1, "the marker epoch is one above that of the records");
}

#[test]
fn kept_transaction_can_only_be_ended() {
    let mut harness = two_phase_harness();
    let old = harness.prepared();
    let (new, _) = harness.keep();
    assert_eq!(harness.add(new, &[2]), Err(InvalidTxnState));
    assert_eq!(harness.add(new, &[0]), Err(InvalidTxnState), "even for a partition already added");
    assert_eq!(harness.verify(new, 0), Err(InvalidTxnState));
    assert_eq!(harness.end_as(new, Commit, false), Err(ProducerFenced), "EndTxn v5 is required");
    assert_eq!(harness.add((old.0 + 1, 0), &[0]), Err(InvalidProducerIdMapping));
    assert_eq!(harness.end(new, Commit), Ok((old.0, 2)));
}

#[test]
fn keep_prepared_without_open_transaction_initialises_normally() {
    let mut harness = two_phase_harness();
    let (first, ongoing) = harness.keep();
    assert_eq!((first, ongoing), ((1000, 0), None));
    harness.add(first, &[0]).expect("added");
    let to = harness.send_end(first, Commit, true);
    harness.persist();
    assert!(harness.end_reply(to).expect("EndTxn got a response").is_ok());
    let early = harness.send_init_as(InitProducerId { keep_prepared: true, ..plain_init() });
    assert_eq!(harness.init_reply(early), Err(ConcurrentTransactions), "markers are in flight");
    harness.settle();
    assert_eq!(harness.keep(), ((1000, 2), None), "the transaction has already ended");
    assert_eq!(harness.state(), TxnState::Empty);
}

#[test]
fn two_phase_transaction_never_times_out() {
    let mut harness = two_phase_harness();
    harness.prepared();
    let described = harness.txn.describe(ID).expect("known");
    assert_eq!(described.timeout_ms, i32::MAX);
    for _ in 0..3 {
        harness.advance_time(1_000_000_000);
        harness.crash();
    }
    assert!(harness.appends.is_empty());
    let described = harness.txn.describe(ID).expect("known");
    assert_eq!((described.state, described.start_ms), (TxnState::Ongoing, EPOCH_MS));
    let older = |ms| ListFilters { duration_ms: Some(ms), ..ListFilters::default() };
    let found =
        |ms| harness.txn.list(harness.now.wall_ms, &older(ms)).expect("a list").transactions.len();
    assert_eq!(
        (found(2_999_999_999), found(3_000_000_000)),
        (1, 0),
        "the duration filter uses its age"
    );
    harness.keep();
    assert_eq!(
        harness.txn.describe(ID).expect("known").start_ms,
        EPOCH_MS,
        "the start time is unchanged"
    );
}

#[test]
fn keep_prepared_can_remove_timeout_but_not_add_one() {
    let mut harness = two_phase_harness();
    let old = harness.init().expect("init succeeds");
    harness.add(old, &[0]).expect("added");
    let keep_without_2pc = InitProducerId { keep_prepared: true, timeout_ms: 7, ..plain_init() };
    harness.send_init_as(keep_without_2pc.clone());
    harness.settle();
    assert_eq!(harness.txn.describe(ID).expect("known").timeout_ms, 60_000);
    harness.keep();
    assert_eq!(harness.txn.describe(ID).expect("known").timeout_ms, i32::MAX);
    harness.send_init_as(keep_without_2pc);
    harness.settle();
    assert_eq!(harness.txn.describe(ID).expect("known").timeout_ms, i32::MAX);
    harness.advance_time(100_000_000);
    assert_eq!(harness.state(), TxnState::Ongoing);
}

#[test]
fn kept_transaction_with_timeout_is_aborted_and_owner_fenced() {
    let mut harness = two_phase_harness();
    let old = harness.init().expect("init succeeds");
    harness.add(old, &[0]).expect("added");
    let to = harness.send_init_as(InitProducerId { keep_prepared: true, ..plain_init() });
    harness.settle();
    let kept = harness.init_reply(to).expect("kept");
    assert_eq!(kept.ongoing, Some(old));
    harness.advance_time(60_001);
    harness.advance_time(500);
    harness.settle();
    assert_eq!(harness.state(), TxnState::CompleteAbort);
    let new = (kept.producer_id, kept.producer_epoch);
    harness.crash();
    assert_eq!(harness.end(new, Commit), Err(ProducerFenced));
    assert_eq!(harness.end(new, Abort), Ok((old.0, 2)));
    assert_eq!(harness.end(old, Abort), Err(ProducerFenced));
}

#[test]
fn init_without_keep_prepared_aborts_kept_transaction() {
    for level in [0, 1, 2] {
        let mut harness = two_phase_harness();
        let old = harness.prepared();
        let (new, _) = harness.keep();
        harness.txn.set_transaction_version(level);
        assert_eq!(harness.init_two_phase(false), Err(ConcurrentTransactions));
        assert_eq!(harness.state(), TxnState::CompleteAbort);
        assert!(harness.written.iter().all(|(_, marker)| marker.decision == Abort));
        assert_eq!(harness.end(new, Commit), Err(ProducerFenced));
        let next = harness.init_two_phase(false).expect("free");
        assert_eq!((next.producer_id, next.producer_epoch), (old.0, 3), "at level {level}");
        assert_eq!(next.ongoing, None);
    }
}

#[test]
fn fenced_owner_cannot_abort_prepared_transaction_by_resuming() {
    let mut harness = two_phase_harness();
    let old = harness.prepared();
    let (new, _) = harness.keep();
    assert_eq!(harness.init_with(Some(old)), Err(ProducerFenced));
    assert_eq!(harness.state(), TxnState::Ongoing);
    assert_eq!(harness.end(new, Commit), Ok((old.0, 2)));
    // The same holds for a transaction that was not kept but opened after an epoch bump.
    harness.add((old.0, 2), &[0]).expect("added");
    assert_eq!(harness.init_with(Some(new)), Err(ProducerFenced));
    assert_eq!(harness.state(), TxnState::Ongoing);
    assert_eq!(
        harness.init_with(Some((old.0, 2))),
        Err(ConcurrentTransactions),
        "the owner may abort"
    );
    assert_eq!(harness.state(), TxnState::CompleteAbort);
}

#[test]
fn exhausted_epoch_rotates_producer_id_of_kept_transaction() {
    // Columns: the records' epoch, the number of keeps, the resulting owner, the marker epoch, and
    // the producer after EndTxn.
    for (epoch, keeps, owner, marker_epoch, after) in [
        (32_765, 1, (1000, 32_766), 32_766, (1001, 0)),
        (32_765, 2, (1001, 0), 32_766, (1001, 1)),
        (32_766, 1, (1001, 0), 32_767, (1001, 1)),
        (32_766, 2, (1001, 1), 32_767, (1001, 2)),
    ] {
        for decision in [Commit, Abort] {
            let mut harness = two_phase_harness();
            harness.init_two_phase(true).expect("init succeeds");
            harness.preset(|metadata| metadata.producer_epoch = epoch);
            let old = (1000, epoch);
            harness.add(old, &[0, 1]).expect("added");
            for _ in 1..keeps {
                harness.keep();
                harness.crash_but_keep_ids();
            }
            assert_eq!(harness.keep(), (owner, Some(old)));
            harness.crash_but_keep_ids();
            assert_eq!(harness.end(old, decision), Err(ProducerFenced));
            let to = harness.send_end(owner, decision, true);
            harness.persist();
            assert_eq!(harness.end_reply(to), Some(Ok(after)), "{epoch} {keeps}");
            harness.crash_but_keep_ids();
            harness.settle();
            let (_, marker) = harness.written[0];
            assert_eq!((marker.producer_id, marker.producer_epoch), (1000, marker_epoch));
            for _ in 0..2 {
                assert_eq!(harness.end(owner, decision), Ok(after), "retry after a lost response");
                harness.crash_but_keep_ids();
            }
            assert!(harness.end(old, decision).is_err());
            harness.add(after, &[0]).expect("the next transaction");
            harness.assert_memory_matches_log();
        }
    }
}

impl TxnHarness {
    /// Like [`crash`](TxnHarness::crash), but the next block starts right after the last used producer
    /// id, so that tests can predict the ids.
    fn crash_but_keep_ids(&mut self) {
        let used = self.replayed().values().map(|m| m.producer_id.max(m.next_producer_id)).max();
        self.next_producer_id = used.expect("a producer id") + 1;
        self.crash();
    }
}

#[test]
fn exhausted_owner_epoch_rotates_producer_id_again() {
    let mut harness = two_phase_harness();
    harness.init_two_phase(true).expect("init succeeds");
    harness.preset(|metadata| metadata.producer_epoch = 32_766);
    harness.add((1000, 32_766), &[0]).expect("added");
    assert_eq!(harness.keep().0, (1001, 0));
    harness.preset(|metadata| metadata.next_producer_epoch = 32_766);
    assert_eq!(harness.end((1001, 32_766), Commit), Ok((1002, 0)));
    assert_eq!(harness.end((1001, 32_766), Commit), Ok((1002, 0)), "retry after a lost response");
    assert_eq!(harness.end((1001, 32_766), Abort), Err(InvalidTxnState));
    assert_eq!(harness.end((1000, 32_766), Commit), Err(InvalidProducerIdMapping));
}

#[test]
fn keep_prepared_requires_tv2_but_kept_transaction_ends_after_downgrade() {
    for level in [0, 1] {
        for decision in [Commit, Abort] {
            let mut harness = two_phase_harness();
            let old = harness.prepared();
            let (new, _) = harness.keep();
            harness.txn.set_transaction_version(level);
            assert_eq!(harness.init_two_phase(true), Err(VersionNotEnabled));
            harness.crash();
            assert_eq!(harness.end(new, decision), Ok((old.0, 2)), "at level {level}");
            assert_eq!(harness.written[0].1.decision, decision);
            assert_eq!(harness.producer(), (old.0, 2));
        }
    }
}

#[test]
fn previous_owner_remains_until_keep_is_durable() {
    let mut harness = two_phase_harness();
    let old = harness.prepared();
    let keep = InitProducerId { enable_2pc: true, keep_prepared: true, ..plain_init() };
    harness.send_init_as(keep.clone());
    harness.crash();
    assert_eq!(harness.verify(old, 0), Ok(()));
    let failed = harness.send_init_as(keep);
    let meanwhile = harness.send_end(old, Commit, true);
    assert_eq!(harness.end_reply(meanwhile), Some(Err(ConcurrentTransactions)));
    harness.fail_append(LogAppendError::NotAvailable);
    assert_eq!(harness.init_reply(failed), Err(TxnError::NotAvailable));
    assert_eq!(harness.end(old, Commit), Ok((old.0, 1)));
}

#[test]
fn keep_prepared_result_in_every_state() {
    for (state, expected) in [
        (TxnState::Empty, Ok(None)),
        (TxnState::Ongoing, Ok(Some((1000, 0)))),
        (TxnState::PrepareCommit, Err(ConcurrentTransactions)),
        (TxnState::PrepareAbort, Err(ConcurrentTransactions)),
        (TxnState::CompleteCommit, Ok(None)),
        (TxnState::CompleteAbort, Ok(None)),
    ] {
        let mut harness = two_phase_harness();
        harness.init().expect("init succeeds");
        harness.preset(|metadata| metadata.state = state);
        assert_eq!(harness.init_two_phase(true).map(|given| given.ongoing), expected, "{state:?}");
    }
}
