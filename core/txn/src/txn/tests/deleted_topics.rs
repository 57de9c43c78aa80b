//! Tests recreating a topic while transactions include partitions of the deleted one.

use TxnDecision::Abort;
use verdict_collections::ChunkMap;

use super::*;

impl TxnHarness {
    fn recreate(&mut self) {
        self.txn.forget_partitions(&"t".into());
        self.drain();
    }

    /// Returns the transaction's partitions, in memory and in the log.
    fn partitions(&self) -> (Vec<TopicPartition>, Vec<TopicPartition>) {
        let of = |all: ChunkMap<Arc<str>, TransactionMetadata>| {
            all.get(ID).map_or(Vec::new(), |metadata| metadata.partitions.iter().cloned().collect())
        };
        (of(self.in_memory()), of(self.replayed()))
    }
}

fn with_an_open_transaction() -> (TxnHarness, (i64, i16)) {
    let mut harness = TxnHarness::v2();
    let producer = harness.init().expect("init succeeds");
    harness.add(producer, &[0]).expect("added");
    (harness, producer)
}

#[test]
fn partition_added_during_topic_recreation_is_removed() {
    let mut harness = TxnHarness::v2();
    let producer = harness.init().expect("init succeeds");
    let to = harness.send_add(producer, &[0, 1], 2);
    harness.recreate();
    assert_eq!(harness.appends.len(), 1, "only the original append is in flight");
    harness.settle();
    assert_eq!(harness.reply_to(to), Some(TxnReply::AddPartitions(Ok(()))));
    assert_eq!(harness.partitions(), (vec![], vec![]));
    assert_eq!(harness.end(producer, Abort), Ok((producer.0, 1)));
    assert_eq!(
        harness.written,
        [],
        "the new topic gets no marker for a transaction on the deleted one"
    );
}

#[test]
fn deleted_partitions_are_removed_when_pending_append_fails() {
    let (mut harness, producer) = with_an_open_transaction();
    harness.send_add(producer, &[1], 2);
    harness.recreate();
    harness.fail_append(LogAppendError::NotAvailable);
    harness.settle();
    assert_eq!(harness.partitions(), (vec![], vec![]));
    assert_eq!(harness.state(), TxnState::Ongoing);
}

#[test]
fn in_flight_decision_sends_no_marker_to_recreated_topic() {
    let (mut harness, producer) = with_an_open_transaction();
    let to = harness.send_end(producer, Abort, true);
    harness.recreate();
    harness.settle();
    assert_eq!(harness.end_reply(to), Some(Ok((producer.0, 1))));
    assert_eq!((harness.state(), harness.written.len()), (TxnState::CompleteAbort, 0));
}

#[test]
fn rewrite_without_deleted_partitions_is_retried_until_persisted() {
    let (mut harness, _) = with_an_open_transaction();
    harness.recreate();
    for _ in 0..3 {
        harness.fail_append(LogAppendError::NotAvailable);
        assert_eq!(harness.partitions(), (vec![], vec![topic(0)]));
        assert!(harness.appends.is_empty(), "no retry before the backoff expires");
        harness.advance_time(1_000);
        assert_eq!(harness.appends.len(), 1);
    }
    harness.settle();
    assert_eq!(harness.partitions(), (vec![], vec![]));
    harness.crash();
    harness.advance_time(60_001);
    harness.advance_time(500);
    harness.settle();
    assert_eq!((harness.state(), harness.written.len()), (TxnState::CompleteAbort, 0));
}

#[test]
fn rewrite_waits_for_pending_transition() {
    let (mut harness, producer) = with_an_open_transaction();
    harness.recreate();
    harness.fail_append(LogAppendError::NotAvailable);
    harness.send_add(producer, &[2], 2);
    harness.advance_time(1_000);
    assert_eq!(harness.appends.len(), 1, "only the AddPartitionsToTxn append is in flight");
    harness.persist();
    harness.advance_time(1_000);
    assert_eq!(harness.appends.len(), 1, "the current metadata is rewritten");
    harness.settle();
    assert_eq!(harness.partitions(), (vec![topic(2)], vec![topic(2)]));
}

#[test]
fn rotated_producer_id_survives_rewrite_at_transaction_version_0() {
    let (mut harness, (pid, _)) = with_an_open_transaction();
    harness.preset(|metadata| metadata.producer_epoch = 32_766);
    let to = harness.send_end((pid, 32_766), Abort, true);
    harness.persist();
    assert_eq!(harness.end_reply(to), Some(Ok((pid + 1, 0))));
    harness.txn.set_transaction_version(0);
    harness.recreate();
    harness.persist();
    harness.crash();
    harness.settle();
    assert_eq!((harness.state(), harness.producer()), (TxnState::CompleteAbort, (pid + 1, 0)));
}
