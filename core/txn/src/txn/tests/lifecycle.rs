//! Tests complete transaction lifecycles as clients drive them.

use TxnDecision::{Abort, Commit};
use TxnError::{InvalidTxnState, ProducerFenced};

use super::*;

#[test]
fn commit_responds_before_markers_and_completes_after_them() {
    let mut harness = TxnHarness::v2();
    let producer = harness.init().expect("init succeeds");
    harness.add(producer, &[0, 1]).expect("added");
    let to = harness.send_end(producer, Commit, true);
    assert_eq!(harness.end_reply(to), None, "no response before the decision is durable");
    assert_eq!(harness.state(), TxnState::Ongoing);
    harness.persist();
    assert_eq!(harness.end_reply(to), Some(Ok((producer.0, 1))));
    assert_eq!(harness.state(), TxnState::PrepareCommit);
    assert_eq!(harness.markers.len(), 2);
    let again = harness.send_end(producer, Commit, true);
    assert_eq!(harness.end_reply(again), Some(Err(TxnError::ConcurrentTransactions)));
    harness.write_marker();
    assert!(harness.appends.is_empty(), "one marker is still outstanding");
    assert_eq!(harness.txn.describe(ID).expect("known").partitions, [topic(1)]);
    harness.write_marker();
    harness.persist();
    assert_eq!(harness.state(), TxnState::CompleteCommit);
    let (_, marker) = harness.written[0];
    assert_eq!((marker.producer_epoch, marker.transaction_version), (1, 2));
    assert_eq!(harness.end(producer, Commit), Ok((producer.0, 1)), "retry after a lost response");
    assert_eq!(harness.end(producer, Abort), Err(InvalidTxnState));
    harness.add((producer.0, 1), &[0]).expect("the next transaction");
    assert_eq!(harness.end(producer, Commit), Err(ProducerFenced));
    assert_eq!(harness.end(producer, Abort), Err(ProducerFenced));
    assert_eq!(harness.state(), TxnState::Ongoing);
}

#[test]
fn classic_end_txn_keeps_epoch_and_is_idempotent() {
    let mut harness = TxnHarness::v2();
    let producer = harness.init().expect("init succeeds");
    harness.add_as(producer, &[0], 0).expect("added");
    assert_eq!(harness.end_as(producer, Abort, false), Ok(producer));
    let (_, marker) = harness.written[0];
    assert_eq!((marker.producer_epoch, marker.transaction_version), (0, 0));
    assert_eq!(harness.end_as(producer, Abort, false), Ok(producer));
    assert_eq!(harness.end_as(producer, Commit, false), Err(InvalidTxnState));
    assert_eq!(harness.written.len(), 1);
}

#[test]
fn only_end_txn_v5_can_abort_empty_transaction() {
    let mut harness = TxnHarness::v2();
    let producer = harness.init().expect("init succeeds");
    assert_eq!(harness.end_as(producer, Commit, false), Err(InvalidTxnState));
    assert_eq!(harness.end_as(producer, Abort, false), Err(InvalidTxnState));
    assert_eq!(harness.end(producer, Commit), Err(InvalidTxnState));
    assert_eq!(harness.end(producer, Abort), Ok((producer.0, 1)));
    assert_eq!(harness.state(), TxnState::CompleteAbort);
    assert_eq!(harness.end((producer.0, 1), Abort), Ok((producer.0, 2)));
    assert_eq!(harness.end_as((producer.0, 2), Abort, false), Ok((producer.0, 2)));
    assert_eq!(harness.written, [], "no marker was written");
    harness.add((producer.0, 2), &[0]).expect("added");
    assert_eq!(harness.end((producer.0, 2), Commit), Ok((producer.0, 3)));
}

#[test]
fn transaction_without_partitions_ends_without_markers() {
    let mut harness = TxnHarness::v2();
    let producer = harness.init().expect("init succeeds");
    harness.add(producer, &[]).expect("added");
    assert_eq!(harness.state(), TxnState::Ongoing);
    assert_eq!(harness.add(producer, &[]), Ok(()));
    assert_eq!(harness.end_as(producer, Commit, false), Ok(producer));
    assert_eq!((harness.state(), harness.written.len()), (TxnState::CompleteCommit, 0));
}

#[test]
fn end_txn_at_exhausted_epoch_returns_new_producer_id() {
    let mut harness = TxnHarness::v2();
    let (pid, _) = harness.init().expect("init succeeds");
    harness.preset(|metadata| metadata.producer_epoch = 32_766);
    harness.add((pid, 32_766), &[0]).expect("added");
    let to = harness.send_end((pid, 32_766), Commit, true);
    harness.persist();
    assert_eq!(harness.end_reply(to), Some(Ok((1001, 0))));
    harness.crash();
    harness.settle();
    let (_, marker) = harness.written.last().expect("a marker");
    assert_eq!((marker.producer_id, marker.producer_epoch), (pid, i16::MAX));
    assert_eq!(harness.end((pid, 32_766), Commit), Ok((1001, 0)));
    assert_eq!(harness.end((pid, 32_766), Abort), Err(InvalidTxnState));
}

#[test]
fn transaction_timeout_fences_producer() {
    for level in [1, 2] {
        let mut harness =
            TxnHarness::new(TxnConfig { transaction_version: level, ..test_config() });
        let to = harness.send_init(None, 1_000);
        harness.settle();
        assert!(harness.reply_to(TxnReplyTo::Client(to)).is_some());
        assert_eq!(harness.txn.abort_sweep_at, None, "no transaction is open");
        let producer = harness.producer();
        harness.add(producer, &[0]).expect("added");
        harness.advance_time(500);
        harness.advance_time(500);
        harness.settle();
        assert_eq!(harness.state(), TxnState::Ongoing, "the deadline is reached but not exceeded");
        harness.advance_time(500);
        harness.settle();
        assert_eq!(harness.state(), TxnState::CompleteAbort);
        assert_eq!(harness.producer(), (producer.0, 1));
        assert_eq!(harness.add(producer, &[0]), Err(ProducerFenced));
        if level == 2 {
            assert_eq!(
                harness.end(producer, Commit),
                Err(ProducerFenced),
                "not INVALID_TXN_STATE as in Kafka"
            );
            assert_eq!(harness.end(producer, Abort), Ok((producer.0, 1)));
            assert_eq!(
                harness.init_with(Some(producer)),
                Ok((producer.0, 1)),
                "the producer may resume"
            );
        } else {
            assert_eq!(harness.end_as(producer, Commit, false), Err(ProducerFenced));
        }
        assert_eq!(harness.init(), Ok((producer.0, 2)));
    }
}

#[test]
fn wall_clock_jump_does_not_affect_transaction_timeout() {
    for jump_ms in [-3_600_000, -30_000, 30_000, 3_600_000] {
        let mut harness = TxnHarness::new(test_config());
        let to = harness.send_init(None, 1_000);
        harness.settle();
        assert!(harness.reply_to(TxnReplyTo::Client(to)).is_some());
        let producer = harness.producer();
        harness.add(producer, &[0]).expect("added");
        harness.now.wall_ms += jump_ms;
        harness.add(producer, &[1]).expect("added");
        harness.advance_time(500);
        harness.settle();
        assert_eq!(harness.state(), TxnState::Ongoing, "{jump_ms} ms");
        harness.advance_time(1_000);
        harness.settle();
        assert_eq!(harness.state(), TxnState::CompleteAbort, "{jump_ms} ms");
    }
}

#[test]
fn loaded_transaction_with_future_start_gets_full_timeout() {
    let mut harness = TxnHarness::new(test_config());
    let to = harness.send_init(None, 1_000);
    harness.settle();
    assert!(harness.reply_to(TxnReplyTo::Client(to)).is_some());
    harness.add(harness.producer(), &[0]).expect("added");
    harness.now.wall_ms -= 3_600_000;
    harness.crash();
    harness.advance_time(500);
    harness.settle();
    assert_eq!(harness.state(), TxnState::Ongoing);
    harness.advance_time(1_000);
    harness.settle();
    assert_eq!(harness.state(), TxnState::CompleteAbort);
}

#[test]
fn commit_after_client_abort_returns_invalid_txn_state() {
    let mut harness = TxnHarness::v2();
    let producer = harness.init().expect("init succeeds");
    harness.add(producer, &[0]).expect("added");
    assert_eq!(harness.end(producer, Abort), Ok((producer.0, 1)));
    assert_eq!(harness.end(producer, Commit), Err(InvalidTxnState));
}

#[test]
fn idle_id_expires_but_open_transaction_does_not() {
    let config =
        TxnConfig { id_expiration_ms: 3_000, max_tombstone_batch_bytes: 100, ..test_config() };
    let mut harness = TxnHarness::new(config);
    let producer = harness.init().expect("init succeeds");
    for number in 0..20_i64 {
        let mut metadata = TransactionMetadata::new(number, 60_000, EPOCH_MS);
        metadata.producer_epoch = 0;
        let id: Arc<str> = Arc::from(number.to_string().as_str());
        harness.txn.shards.get_mut(&0).expect("loaded").put(harness.now, &id, metadata);
    }
    harness.add(producer, &[0]).expect("added");
    harness.advance_time(4_000);
    assert!(harness.appends.len() > 1, "several batches");
    assert!(harness.appends.iter().all(|(_, batch)| batch.len() == 1));
    harness.fail_append(LogAppendError::NotAvailable);
    harness.settle();
    let left = harness.txn.list(0, &ListFilters::default()).expect("a list").transactions;
    assert_eq!(left.len(), 2, "expected the open id and the id whose tombstone failed: {left:?}");
    harness.advance_time(500);
    harness.settle();
    let left = harness.txn.list(0, &ListFilters::default()).expect("a list").transactions;
    assert_eq!(left.len(), 1, "the failed tombstone was retried: {left:?}");
    assert_eq!(&*left[0].transactional_id, ID);
    assert_eq!(harness.end(producer, Commit), Ok((producer.0, 1)));
    harness.advance_time(4_000);
    harness.settle();
    assert_eq!(harness.add(producer, &[0]), Err(TxnError::InvalidProducerIdMapping));
    assert_eq!(harness.end(producer, Commit), Err(TxnError::InvalidProducerIdMapping));
    assert_eq!(harness.txn.describe(ID), Err(TxnError::TransactionalIdNotFound));
    assert_eq!(harness.init_with(Some(producer)), Ok((1001, 0)), "a new producer id is assigned");
    assert_eq!(harness.replayed(), harness.in_memory());
}

#[test]
fn tombstone_batches_fill_but_never_exceed_size_limit() {
    let overhead = |id: &str| records::encode_key(id).len() + 21;
    for (max_tombstone_batch_bytes, per_batch) in
        [(1, 1), (61 + 2 * overhead("0"), 2), (61 + 3 * overhead("0") - 1, 2)]
    {
        let config =
            TxnConfig { id_expiration_ms: 3_000, max_tombstone_batch_bytes, ..test_config() };
        let mut harness = TxnHarness::new(config);
        harness.init().expect("init succeeds for an id as long as the others");
        for number in 0..3_i64 {
            let mut metadata = TransactionMetadata::new(number, 60_000, EPOCH_MS);
            metadata.producer_epoch = 0;
            let id: Arc<str> = Arc::from(number.to_string().as_str());
            harness.txn.shards.get_mut(&0).expect("loaded").put(harness.now, &id, metadata);
        }
        harness.advance_time(4_000);
        let batches: Vec<usize> = harness.appends.iter().map(|(_, batch)| batch.len()).collect();
        assert_eq!(batches, vec![per_batch; 4 / per_batch], "{max_tombstone_batch_bytes} bytes");
    }
}

#[test]
fn tv2_request_is_rejected_below_transaction_version_2() {
    for level in [0, 1] {
        let mut harness =
            TxnHarness::new(TxnConfig { transaction_version: level, ..test_config() });
        let producer = harness.init().expect("init succeeds");
        assert_eq!(harness.add_as(producer, &[0], 2), Err(TxnError::VersionNotEnabled));
        assert_eq!(harness.add_as(producer, &[0], 0), Ok(()));
        assert_eq!(harness.end(producer, Commit), Err(TxnError::VersionNotEnabled));
        assert_eq!(harness.end_as(producer, Commit, false), Ok(producer));
        assert_eq!(harness.init(), Ok((producer.0, 1)));
    }
}

#[test]
fn list_transactions_applies_filters() {
    let mut harness = TxnHarness::v2();
    harness.init().expect("init succeeds");
    let list = |filters: ListFilters| {
        let listing = harness.txn.list(EPOCH_MS, &filters)?;
        Ok((listing.transactions.len(), listing.unknown_states))
    };
    let pattern = |text: &str| ListFilters {
        transactional_id_pattern: text.to_string(),
        ..ListFilters::default()
    };
    let states = |names: &[&str]| ListFilters {
        states: names.iter().map(ToString::to_string).collect(),
        ..ListFilters::default()
    };
    assert_eq!(list(ListFilters::default()), Ok((1, vec![])));
    assert_eq!(list(pattern("x")), Ok((1, vec![])));
    assert_eq!(list(pattern("(x|y)")), Ok((1, vec![])));
    assert_eq!(list(pattern("xy?z*")), Ok((1, vec![])));
    assert_eq!(list(pattern("xx")), Ok((0, vec![])));
    for bad in ["(unclosed", "a)(b", "((a{1000}){1000}){1000}"] {
        assert_eq!(list(pattern(bad)), Err(TxnError::InvalidRegularExpression), "{bad}");
    }
    assert_eq!(list(states(&["Empty", "Odd"])), Ok((1, vec!["Odd".to_string()])));
    assert_eq!(list(states(&["Odd"])), Ok((0, vec!["Odd".to_string()])));
    assert_eq!(list(states(&["Ongoing"])), Ok((0, vec![])));
    assert_eq!(
        list(ListFilters { duration_ms: Some(1), ..ListFilters::default() }),
        Ok((1, vec![]))
    );
    assert_eq!(
        list(ListFilters { producer_ids: vec![1], ..ListFilters::default() }),
        Ok((0, vec![]))
    );
}

#[test]
fn describe_rejects_empty_transactional_id() {
    assert_eq!(TxnHarness::v2().txn.describe(""), Err(TxnError::InvalidRequest));
}
