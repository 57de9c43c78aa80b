//! Tests complete transaction lifecycles as clients drive them.

use super::*;
use Decision::{Abort, Commit};
use TxnError::{InvalidTxnState, ProducerFenced};

#[test]
fn commit_responds_before_markers_and_completes_after_them() {
    let mut world = World::v2();
    let producer = world.init().expect("init succeeds");
    world.add(producer, &[0, 1]).expect("added");
    let to = world.send_end(producer, Commit, true);
    assert_eq!(world.end_reply(to), None, "no response before the decision is durable");
    assert_eq!(world.state(), TxnState::Ongoing);
    world.persist();
    assert_eq!(world.end_reply(to), Some(Ok((producer.0, 1))));
    assert_eq!(world.state(), TxnState::PrepareCommit);
    assert_eq!(world.markers.len(), 2);
    let again = world.send_end(producer, Commit, true);
    assert_eq!(world.end_reply(again), Some(Err(TxnError::ConcurrentTransactions)));
    world.write_marker();
    assert!(world.appends.is_empty(), "one marker is still outstanding");
    assert_eq!(world.txn.describe(ID).expect("known").partitions, [topic(1)]);
    world.write_marker();
    world.persist();
    assert_eq!(world.state(), TxnState::CompleteCommit);
    let (_, marker) = world.written[0];
    assert_eq!((marker.producer_epoch, marker.transaction_version), (1, 2));
    assert_eq!(world.end(producer, Commit), Ok((producer.0, 1)), "retry after a lost response");
    assert_eq!(world.end(producer, Abort), Err(InvalidTxnState));
    world.add((producer.0, 1), &[0]).expect("the next transaction");
    assert_eq!(world.end(producer, Commit), Err(ProducerFenced));
    assert_eq!(world.end(producer, Abort), Err(ProducerFenced));
    assert_eq!(world.state(), TxnState::Ongoing);
}

#[test]
fn classic_end_txn_keeps_epoch_and_is_idempotent() {
    let mut world = World::v2();
    let producer = world.init().expect("init succeeds");
    world.add_as(producer, &[0], 0).expect("added");
    assert_eq!(world.end_as(producer, Abort, false), Ok(producer));
    let (_, marker) = world.written[0];
    assert_eq!((marker.producer_epoch, marker.transaction_version), (0, 0));
    assert_eq!(world.end_as(producer, Abort, false), Ok(producer));
    assert_eq!(world.end_as(producer, Commit, false), Err(InvalidTxnState));
    assert_eq!(world.written.len(), 1);
}

#[test]
fn only_end_txn_v5_can_abort_empty_transaction() {
    let mut world = World::v2();
    let producer = world.init().expect("init succeeds");
    assert_eq!(world.end_as(producer, Commit, false), Err(InvalidTxnState));
    assert_eq!(world.end_as(producer, Abort, false), Err(InvalidTxnState));
    assert_eq!(world.end(producer, Commit), Err(InvalidTxnState));
    assert_eq!(world.end(producer, Abort), Ok((producer.0, 1)));
    assert_eq!(world.state(), TxnState::CompleteAbort);
    assert_eq!(world.end((producer.0, 1), Abort), Ok((producer.0, 2)));
    assert_eq!(world.end_as((producer.0, 2), Abort, false), Ok((producer.0, 2)));
    assert_eq!(world.written, [], "no marker was written");
    world.add((producer.0, 2), &[0]).expect("added");
    assert_eq!(world.end((producer.0, 2), Commit), Ok((producer.0, 3)));
}

#[test]
fn transaction_without_partitions_ends_without_markers() {
    let mut world = World::v2();
    let producer = world.init().expect("init succeeds");
    world.add(producer, &[]).expect("added");
    assert_eq!(world.state(), TxnState::Ongoing);
    assert_eq!(world.add(producer, &[]), Ok(()));
    assert_eq!(world.end_as(producer, Commit, false), Ok(producer));
    assert_eq!((world.state(), world.written.len()), (TxnState::CompleteCommit, 0));
}

#[test]
fn end_txn_at_exhausted_epoch_returns_new_producer_id() {
    let mut world = World::v2();
    let (pid, _) = world.init().expect("init succeeds");
    world.preset(|metadata| metadata.producer_epoch = 32_766);
    world.add((pid, 32_766), &[0]).expect("added");
    let to = world.send_end((pid, 32_766), Commit, true);
    world.persist();
    assert_eq!(world.end_reply(to), Some(Ok((1001, 0))));
    world.crash();
    world.settle();
    let (_, marker) = world.written.last().expect("a marker");
    assert_eq!((marker.producer_id, marker.producer_epoch), (pid, i16::MAX));
    assert_eq!(world.end((pid, 32_766), Commit), Ok((1001, 0)));
    assert_eq!(world.end((pid, 32_766), Abort), Err(InvalidTxnState));
}

#[test]
fn transaction_timeout_fences_producer() {
    for level in [1, 2] {
        let mut world = World::new(TxnConfig { transaction_version: level, ..test_config() });
        let to = world.send_init(None, 1_000);
        world.settle();
        assert!(world.reply_to(TxnReplyTo::Client(to)).is_some());
        assert_eq!(world.txn.abort_sweep_at, None, "no transaction is open");
        let producer = world.producer();
        world.add(producer, &[0]).expect("added");
        world.pass(500);
        world.pass(500);
        world.settle();
        assert_eq!(world.state(), TxnState::Ongoing, "the deadline is reached but not exceeded");
        world.pass(500);
        world.settle();
        assert_eq!(world.state(), TxnState::CompleteAbort);
        assert_eq!(world.producer(), (producer.0, 1));
        assert_eq!(world.add(producer, &[0]), Err(ProducerFenced));
        if level == 2 {
            assert_eq!(
                world.end(producer, Commit),
                Err(ProducerFenced),
                "not INVALID_TXN_STATE as in Kafka"
            );
            assert_eq!(world.end(producer, Abort), Ok((producer.0, 1)));
            assert_eq!(
                world.init_with(Some(producer)),
                Ok((producer.0, 1)),
                "the producer may resume"
            );
        } else {
            assert_eq!(world.end_as(producer, Commit, false), Err(ProducerFenced));
        }
        assert_eq!(world.init(), Ok((producer.0, 2)));
    }
}

#[test]
fn wall_clock_jump_does_not_affect_transaction_timeout() {
    for jump_ms in [-3_600_000, -30_000, 30_000, 3_600_000] {
        let mut world = World::new(test_config());
        let to = world.send_init(None, 1_000);
        world.settle();
        assert!(world.reply_to(TxnReplyTo::Client(to)).is_some());
        let producer = world.producer();
        world.add(producer, &[0]).expect("added");
        world.now.wall_ms += jump_ms;
        world.add(producer, &[1]).expect("added");
        world.pass(500);
        world.settle();
        assert_eq!(world.state(), TxnState::Ongoing, "{jump_ms} ms");
        world.pass(1_000);
        world.settle();
        assert_eq!(world.state(), TxnState::CompleteAbort, "{jump_ms} ms");
    }
}

#[test]
fn loaded_transaction_with_future_start_gets_full_timeout() {
    let mut world = World::new(test_config());
    let to = world.send_init(None, 1_000);
    world.settle();
    assert!(world.reply_to(TxnReplyTo::Client(to)).is_some());
    world.add(world.producer(), &[0]).expect("added");
    world.now.wall_ms -= 3_600_000;
    world.crash();
    world.pass(500);
    world.settle();
    assert_eq!(world.state(), TxnState::Ongoing);
    world.pass(1_000);
    world.settle();
    assert_eq!(world.state(), TxnState::CompleteAbort);
}

#[test]
fn commit_after_client_abort_returns_invalid_txn_state() {
    let mut world = World::v2();
    let producer = world.init().expect("init succeeds");
    world.add(producer, &[0]).expect("added");
    assert_eq!(world.end(producer, Abort), Ok((producer.0, 1)));
    assert_eq!(world.end(producer, Commit), Err(InvalidTxnState));
}

#[test]
fn idle_id_expires_but_open_transaction_does_not() {
    let config =
        TxnConfig { id_expiration_ms: 3_000, max_tombstone_batch_bytes: 100, ..test_config() };
    let mut world = World::new(config);
    let producer = world.init().expect("init succeeds");
    for number in 0..20_i64 {
        let mut metadata = Metadata::new(number, 60_000, EPOCH_MS);
        metadata.producer_epoch = 0;
        let id: Arc<str> = Arc::from(number.to_string().as_str());
        world.txn.shards.get_mut(&0).expect("loaded").put(world.now, &id, metadata);
    }
    world.add(producer, &[0]).expect("added");
    world.pass(4_000);
    assert!(world.appends.len() > 1, "several batches");
    assert!(world.appends.iter().all(|(_, batch)| batch.len() == 1));
    world.fail_append(LogAppendError::NotAvailable);
    world.settle();
    let left = world.txn.list(0, &ListFilters::default()).expect("a list").transactions;
    assert_eq!(left.len(), 2, "expected the open id and the id whose tombstone failed: {left:?}");
    world.pass(500);
    world.settle();
    let left = world.txn.list(0, &ListFilters::default()).expect("a list").transactions;
    assert_eq!(left.len(), 1, "the failed tombstone was retried: {left:?}");
    assert_eq!(&*left[0].transactional_id, ID);
    assert_eq!(world.end(producer, Commit), Ok((producer.0, 1)));
    world.pass(4_000);
    world.settle();
    assert_eq!(world.add(producer, &[0]), Err(TxnError::InvalidProducerIdMapping));
    assert_eq!(world.end(producer, Commit), Err(TxnError::InvalidProducerIdMapping));
    assert_eq!(world.txn.describe(ID), Err(TxnError::TransactionalIdNotFound));
    assert_eq!(world.init_with(Some(producer)), Ok((1001, 0)), "a new producer id is assigned");
    assert_eq!(world.replayed(), world.in_force());
}

#[test]
fn tombstone_batches_fill_but_never_exceed_size_limit() {
    let overhead = |id: &str| records::encode_key(id).len() + 21;
    for (max_tombstone_batch_bytes, of_batch) in
        [(1, 1), (61 + 2 * overhead("0"), 2), (61 + 3 * overhead("0") - 1, 2)]
    {
        let config =
            TxnConfig { id_expiration_ms: 3_000, max_tombstone_batch_bytes, ..test_config() };
        let mut world = World::new(config);
        world.init().expect("init succeeds for an id as long as the others");
        for number in 0..3_i64 {
            let mut metadata = Metadata::new(number, 60_000, EPOCH_MS);
            metadata.producer_epoch = 0;
            let id: Arc<str> = Arc::from(number.to_string().as_str());
            world.txn.shards.get_mut(&0).expect("loaded").put(world.now, &id, metadata);
        }
        world.pass(4_000);
        let batches: Vec<usize> = world.appends.iter().map(|(_, batch)| batch.len()).collect();
        assert_eq!(batches, vec![of_batch; 4 / of_batch], "{max_tombstone_batch_bytes} bytes");
    }
}

#[test]
fn tv2_request_is_rejected_below_transaction_version_2() {
    for level in [0, 1] {
        let mut world = World::new(TxnConfig { transaction_version: level, ..test_config() });
        let producer = world.init().expect("init succeeds");
        assert_eq!(world.add_as(producer, &[0], 2), Err(TxnError::VersionNotEnabled));
        assert_eq!(world.add_as(producer, &[0], 0), Ok(()));
        assert_eq!(world.end(producer, Commit), Err(TxnError::VersionNotEnabled));
        assert_eq!(world.end_as(producer, Commit, false), Ok(producer));
        assert_eq!(world.init(), Ok((producer.0, 1)));
    }
}

#[test]
fn list_transactions_applies_filters() {
    let mut world = World::v2();
    world.init().expect("init succeeds");
    let list = |filters: ListFilters| {
        let listing = world.txn.list(EPOCH_MS, &filters)?;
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
    assert_eq!(World::v2().txn.describe(""), Err(TxnError::InvalidRequest));
}
