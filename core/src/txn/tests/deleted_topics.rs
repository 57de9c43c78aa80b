//! Tests recreating a topic while transactions include partitions of the deleted one.

use super::*;
use Decision::Abort;

impl World {
    fn recreate(&mut self) {
        self.txn.forget_partitions(&"t".into());
        self.drain();
    }

    /// Returns the transaction's partitions, in memory and in the log.
    fn partitions(&self) -> (Vec<TopicPartition>, Vec<TopicPartition>) {
        let of = |all: BTreeMap<Arc<str>, Metadata>| {
            all.get(ID).map_or(Vec::new(), |metadata| metadata.partitions.iter().cloned().collect())
        };
        (of(self.in_force()), of(self.replayed()))
    }
}

fn with_an_open_transaction() -> (World, (i64, i16)) {
    let mut world = World::v2();
    let producer = world.init().expect("init succeeds");
    world.add(producer, &[0]).expect("added");
    (world, producer)
}

#[test]
fn partition_added_during_topic_recreation_is_removed() {
    let mut world = World::v2();
    let producer = world.init().expect("init succeeds");
    let to = world.send_add(producer, &[0, 1], 2);
    world.recreate();
    assert_eq!(world.appends.len(), 1, "only the original append is in flight");
    world.settle();
    assert_eq!(world.reply_to(to), Some(TxnReply::AddPartitions(Ok(()))));
    assert_eq!(world.partitions(), (vec![], vec![]));
    assert_eq!(world.end(producer, Abort), Ok((producer.0, 1)));
    assert_eq!(
        world.written,
        [],
        "the new topic gets no marker for a transaction on the deleted one"
    );
}

#[test]
fn deleted_partitions_are_removed_when_pending_append_fails() {
    let (mut world, producer) = with_an_open_transaction();
    world.send_add(producer, &[1], 2);
    world.recreate();
    world.fail_append(LogAppendError::NotAvailable);
    world.settle();
    assert_eq!(world.partitions(), (vec![], vec![]));
    assert_eq!(world.state(), TxnState::Ongoing);
}

#[test]
fn in_flight_decision_sends_no_marker_to_recreated_topic() {
    let (mut world, producer) = with_an_open_transaction();
    let to = world.send_end(producer, Abort, true);
    world.recreate();
    world.settle();
    assert_eq!(world.end_reply(to), Some(Ok((producer.0, 1))));
    assert_eq!((world.state(), world.written.len()), (TxnState::CompleteAbort, 0));
}

#[test]
fn rewrite_without_deleted_partitions_is_retried_until_persisted() {
    let (mut world, _) = with_an_open_transaction();
    world.recreate();
    for _ in 0..3 {
        world.fail_append(LogAppendError::NotAvailable);
        assert_eq!(world.partitions(), (vec![], vec![topic(0)]));
        assert!(world.appends.is_empty(), "no retry before the backoff expires");
        world.pass(1_000);
        assert_eq!(world.appends.len(), 1);
    }
    world.settle();
    assert_eq!(world.partitions(), (vec![], vec![]));
    world.crash();
    world.pass(60_001);
    world.pass(500);
    world.settle();
    assert_eq!((world.state(), world.written.len()), (TxnState::CompleteAbort, 0));
}

#[test]
fn rewrite_waits_for_pending_transition() {
    let (mut world, producer) = with_an_open_transaction();
    world.recreate();
    world.fail_append(LogAppendError::NotAvailable);
    world.send_add(producer, &[2], 2);
    world.pass(1_000);
    assert_eq!(world.appends.len(), 1, "only the AddPartitionsToTxn append is in flight");
    world.persist();
    world.pass(1_000);
    assert_eq!(world.appends.len(), 1, "the current metadata is rewritten");
    world.settle();
    assert_eq!(world.partitions(), (vec![topic(2)], vec![topic(2)]));
}

#[test]
fn rotated_producer_id_survives_rewrite_at_transaction_version_0() {
    let (mut world, (pid, _)) = with_an_open_transaction();
    world.preset(|metadata| metadata.producer_epoch = 32_766);
    let to = world.send_end((pid, 32_766), Abort, true);
    world.persist();
    assert_eq!(world.end_reply(to), Some(Ok((pid + 1, 0))));
    world.txn.set_transaction_version(0);
    world.recreate();
    world.persist();
    world.crash();
    world.settle();
    assert_eq!((world.state(), world.producer()), (TxnState::CompleteAbort, (pid + 1, 0)));
}
