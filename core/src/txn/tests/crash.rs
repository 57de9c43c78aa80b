//! Tests crashes between any two effects of a transaction.

use super::*;
use Decision::{Abort, Commit};

/// Completes one pending append or marker. Returns `false` if there is none.
fn step(world: &mut World) -> bool {
    world.persist() || world.write_marker()
}

fn prepared_states(log: &Records) -> Vec<TxnState> {
    log.iter()
        .filter_map(|(_, value)| value.as_ref())
        .map(|value| records::decode_value(value).expect("value decodes").state)
        .filter(|state| state.is_prepared())
        .collect()
}

#[test]
fn crash_at_any_point_preserves_decision_and_resends_markers() {
    for decision in [Commit, Abort] {
        for v5 in [true, false] {
            for crash_at in 0..8 {
                for second_crash_at in 0..8 {
                    crash_twice(decision, v5, crash_at, second_crash_at);
                }
            }
        }
    }
}

fn crash_twice(decision: Decision, v5: bool, crash_at: usize, second_crash_at: usize) {
    let mut world = World::v2();
    let producer = world.init().expect("init succeeds");
    world.add_as(producer, &[0, 1, 2], if v5 { 2 } else { 0 }).expect("added");
    let to = world.send_end(producer, decision, v5);
    for _ in 0..crash_at {
        step(&mut world);
    }
    let decided = world.end_reply(to).is_some();
    world.crash();
    for _ in 0..second_crash_at {
        step(&mut world);
    }
    let completed = world.state().expires();
    world.written.retain(|_| completed);
    world.crash();
    if decided && !completed {
        assert_eq!(world.markers.len(), 3, "recovery resends every marker");
    }
    world.settle();
    if decided {
        let wanted =
            if decision == Commit { TxnState::CompleteCommit } else { TxnState::CompleteAbort };
        assert_eq!(world.state(), wanted);
        let again = world.end_as(producer, decision, v5);
        assert_eq!(again, Ok((producer.0, i16::from(v5))), "a retry gets the same response");
        for partition in 0..3 {
            assert!(world.written.iter().any(|(to, _)| *to == topic(partition)));
        }
        assert!(world.written.iter().all(|(_, marker)| marker.decision == decision));
        assert_eq!(prepared_states(&world.log).len(), 1);
    } else {
        assert_eq!(world.state(), TxnState::Ongoing);
        assert_eq!(world.written, []);
    }
    assert_eq!(world.replayed(), world.in_force());
}

#[test]
fn open_transaction_times_out_from_persisted_start_after_restart() {
    let mut world = World::v2();
    let producer = world.init().expect("init succeeds");
    world.add(producer, &[0, 1]).expect("added");
    world.pass(59_000);
    world.crash();
    assert_eq!(world.state(), TxnState::Ongoing);
    world.pass(500);
    world.pass(500);
    assert!(world.appends.is_empty());
    world.pass(500);
    world.settle();
    assert_eq!(world.state(), TxnState::CompleteAbort);
    assert_eq!(world.written.len(), 2);
}

#[test]
fn topic_recreation_during_load_is_applied_after_load() {
    let mut world = World::v2();
    let producer = world.init().expect("init succeeds");
    world.add_as(producer, &[0, 1], 2).expect("added");
    let half = world.log.len();
    assert_eq!(world.end(producer, Abort).map(|(id, _)| id), Ok(producer.0));
    world.settle();
    world.txn.load(world.now, 0, 1);
    for (at, (key, value)) in world.log.clone().iter().enumerate() {
        if at == half {
            world.txn.forget_partitions(&"t".into());
            world.drain();
            assert!(world.appends.is_empty(), "partially loaded state must not be written back");
        }
        world.txn.load_record(0, key, value.as_ref()).expect("record decodes");
    }
    world.txn.loaded(world.now, 0);
    world.drain();
    assert_eq!(world.state(), TxnState::CompleteAbort);
    assert!(world.appends.is_empty() && world.markers.is_empty());

    // With the log truncated halfway, the transaction is open and loses its partitions after
    // loading.
    world.log.truncate(half);
    world.txn.load(world.now, 0, 2);
    world.txn.forget_partitions(&"t".into());
    for (key, value) in world.log.clone() {
        world.txn.load_record(0, &key, value.as_ref()).expect("record decodes");
    }
    world.txn.loaded(world.now, 0);
    world.drain();
    assert_eq!((world.state(), world.appends.len()), (TxnState::Ongoing, 1));
    assert!(world.in_force().values().all(|metadata| metadata.partitions.is_empty()));
}
