//! Tests crashes between any two effects of a transaction.

use TxnDecision::{Abort, Commit};

use super::*;

/// Completes one pending append or marker. Returns `false` if there is none.
fn step(harness: &mut TxnHarness) -> bool {
    harness.persist() || harness.write_marker()
}

fn prepared_states(log: &LogRecords) -> Vec<TxnState> {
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

fn crash_twice(decision: TxnDecision, v5: bool, crash_at: usize, second_crash_at: usize) {
    let mut harness = TxnHarness::v2();
    let producer = harness.init().expect("init succeeds");
    harness.add_as(producer, &[0, 1, 2], if v5 { 2 } else { 0 }).expect("added");
    let to = harness.send_end(producer, decision, v5);
    for _ in 0..crash_at {
        step(&mut harness);
    }
    let decided = harness.end_reply(to).is_some();
    harness.crash();
    for _ in 0..second_crash_at {
        step(&mut harness);
    }
    let completed = harness.state().expires();
    harness.written.retain(|_| completed);
    harness.crash();
    if decided && !completed {
        assert_eq!(harness.markers.len(), 3, "recovery resends every marker");
    }
    harness.settle();
    if decided {
        let expected =
            if decision == Commit { TxnState::CompleteCommit } else { TxnState::CompleteAbort };
        assert_eq!(harness.state(), expected);
        let again = harness.end_as(producer, decision, v5);
        assert_eq!(again, Ok((producer.0, i16::from(v5))), "a retry gets the same response");
        for partition in 0..3 {
            assert!(harness.written.iter().any(|(to, _)| *to == topic(partition)));
        }
        assert!(harness.written.iter().all(|(_, marker)| marker.decision == decision));
        assert_eq!(prepared_states(&harness.log).len(), 1);
    } else {
        assert_eq!(harness.state(), TxnState::Ongoing);
        assert_eq!(harness.written, []);
    }
    assert_eq!(harness.replayed(), harness.in_memory());
}

#[test]
fn open_transaction_times_out_from_persisted_start_after_restart() {
    let mut harness = TxnHarness::v2();
    let producer = harness.init().expect("init succeeds");
    harness.add(producer, &[0, 1]).expect("added");
    harness.advance_time(59_000);
    harness.crash();
    assert_eq!(harness.state(), TxnState::Ongoing);
    harness.advance_time(500);
    harness.advance_time(500);
    assert!(harness.appends.is_empty());
    harness.advance_time(500);
    harness.settle();
    assert_eq!(harness.state(), TxnState::CompleteAbort);
    assert_eq!(harness.written.len(), 2);
}

#[test]
fn topic_recreation_during_load_is_applied_after_load() {
    let mut harness = TxnHarness::v2();
    let producer = harness.init().expect("init succeeds");
    harness.add_as(producer, &[0, 1], 2).expect("added");
    let half = harness.log.len();
    assert_eq!(harness.end(producer, Abort).map(|(id, _)| id), Ok(producer.0));
    harness.settle();
    harness.txn.load(harness.now, 0, 1);
    for (at, (key, value)) in harness.log.clone().iter().enumerate() {
        if at == half {
            harness.txn.forget_partitions(&"t".into());
            harness.drain();
            assert!(harness.appends.is_empty(), "partially loaded state must not be written back");
        }
        harness.txn.load_record(0, key, value.as_ref()).expect("record decodes");
    }
    harness.txn.loaded(harness.now, 0);
    harness.drain();
    assert_eq!(harness.state(), TxnState::CompleteAbort);
    assert!(harness.appends.is_empty() && harness.markers.is_empty());

    // With the log truncated halfway, the transaction is open and loses its partitions after
    // loading.
    harness.log.truncate(half);
    harness.txn.load(harness.now, 0, 2);
    harness.txn.forget_partitions(&"t".into());
    for (key, value) in harness.log.clone() {
        harness.txn.load_record(0, &key, value.as_ref()).expect("record decodes");
    }
    harness.txn.loaded(harness.now, 0);
    harness.drain();
    assert_eq!((harness.state(), harness.appends.len()), (TxnState::Ongoing, 1));
    assert!(harness.in_memory().values().all(|metadata| metadata.partitions.is_empty()));
}
