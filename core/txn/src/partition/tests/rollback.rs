//! Property tests: a rollback is equivalent to never having appended, and recovery reproduces the
//! live state.

use proptest::prelude::*;

use super::*;

#[derive(Clone, Copy, Debug)]
enum LogStep {
    Send(BatchSpec),
    Mark(TxnMarker),
    /// Persists this many quarters of the in-flight appends.
    Persist(i64),
    /// Rolls back this many quarters of the in-flight appends.
    RollBack(i64),
    Snapshot,
}

fn any_step() -> impl Strategy<Value = LogStep> {
    let next = (0..3_i64, 0..3_i16, 0..6_i32, 1..4_i32, any::<bool>());
    let send = next.prop_map(|(pid, epoch, sequence, count, transactional)| {
        LogStep::Send(BatchSpec { pid, epoch, sequence, count, transactional })
    });
    let mark = (0..3_i64, 0..3_i16, any::<bool>(), 0..3_i32, 0..3_i8);
    let mark = mark.prop_map(|(pid, epoch, commit, coordinator_epoch, version)| {
        let decision = if commit { TxnDecision::Commit } else { TxnDecision::Abort };
        LogStep::Mark(TxnMarker { coordinator_epoch, ..marker(pid, epoch, decision, version) })
    });
    prop_oneof![
        6 => send,
        3 => mark,
        2 => (1..5_i64).prop_map(LogStep::Persist),
        2 => (1..5_i64).prop_map(LogStep::RollBack),
        1 => Just(LogStep::Snapshot),
    ]
}

/// A log and the steps that appended to it, each with its last offset.
struct LogRun {
    log: TestLog,
    accepted: Vec<(LogStep, Offset)>,
    snapshot: Option<(Offset, Bytes)>,
}

fn run(steps: &[LogStep]) -> LogRun {
    let mut run = LogRun { log: TestLog::new(), accepted: Vec::new(), snapshot: None };
    for step in steps {
        let log = &mut run.log;
        let before = log.partition.log_end();
        match step {
            LogStep::Send(data) => {
                // Use the producer's next sequence for multi-record batches, so that many batches
                // are accepted.
                let mut data = *data;
                if let Some(entry) =
                    log.partition.producers.get(&data.pid).filter(|_| data.count > 1)
                {
                    data.sequence = entry.next_sequence();
                    data.epoch = entry.producer_epoch;
                }
                let _ = log.send(data);
                if log.partition.log_end() > before {
                    run.accepted.push((LogStep::Send(data), log.partition.log_end() - 1));
                }
            }
            LogStep::Mark(marker) => {
                if log.append_marker(marker).is_ok() {
                    run.accepted.push((*step, before));
                }
            }
            LogStep::Persist(quarters) => {
                let high_watermark = log.partition.high_watermark();
                let reach = high_watermark + (before - high_watermark) * quarters / 4;
                let last = run.accepted.iter().rev().find(|(_, last)| *last < reach);
                if let Some((_, last)) = last {
                    log.partition.persisted(*last);
                }
            }
            LogStep::RollBack(quarters) => {
                let high_watermark = log.partition.high_watermark();
                let from = before - (before - high_watermark) * quarters / 4;
                log.partition.roll_back(from);
                run.accepted.retain(|(_, last)| *last < from);
                log.batches.retain(|batch| batch.last_offset() < from);
            }
            LogStep::Snapshot => {
                run.snapshot = Some((log.partition.high_watermark(), log.partition.snapshot()));
            }
        }
    }
    run
}

fn replayed(accepted: &[(LogStep, Offset)]) -> TestLog {
    let mut log = TestLog::new();
    for (step, last) in accepted {
        match step {
            LogStep::Send(data) => {
                log.send(*data).expect("batch was accepted in the original run");
            }
            LogStep::Mark(marker) => {
                log.append_marker(marker).expect("marker was accepted in the original run");
            }
            _ => {}
        }
        assert_eq!(log.partition.log_end(), last + 1);
    }
    if !accepted.is_empty() {
        log.persist();
    }
    log
}

proptest! {
    #[test]
    fn rollback_is_equivalent_to_never_appending(
        steps in prop::collection::vec(any_step(), 1..60),
    ) {
        let mut run = run(&steps);
        let high_watermark = run.log.partition.high_watermark();
        run.accepted.retain(|(_, last)| *last < high_watermark);
        let only_persisted = replayed(&run.accepted);
        prop_assert_eq!(run.log.partition.snapshot(), only_persisted.partition.snapshot());
        run.log.partition.roll_back(0);
        prop_assert_eq!(run.log.partition, only_persisted.partition);
    }

    #[test]
    fn recovered_state_equals_live_state(
        steps in prop::collection::vec(any_step(), 1..60),
        with_snapshot in any::<bool>(),
    ) {
        let mut run = run(&steps);
        run.log.partition.roll_back(0);
        let live = &run.log.partition;
        let recovered = run.log.restarted(run.snapshot.filter(|_| with_snapshot));
        prop_assert_eq!(&recovered.producers, &live.producers);
        prop_assert_eq!(&recovered.transactions, &live.transactions);
        prop_assert!(recovered.aborted.iter().eq(live.aborted.iter()));
        prop_assert_eq!(recovered.last_stable_offset(), live.last_stable_offset());
        prop_assert_eq!(recovered.high_watermark(), live.log_end());
        prop_assert_eq!(recovered.snapshot(), live.snapshot());
    }

    #[test]
    fn aborted_list_matches_full_scan(
        steps in prop::collection::vec(any_step(), 1..60),
    ) {
        let mut log = run(&steps).log;
        log.persist();
        let stable = log.lso();
        for from in 0..=stable {
            for bound in from..=stable {
                let mut all: Vec<AbortedTxn> = log
                    .partition
                    .aborted
                    .iter()
                    .filter(|txn| txn.last_offset >= from && txn.first_offset < bound)
                    .copied()
                    .collect();
                all.sort_by_key(|txn| txn.first_offset);
                prop_assert_eq!(log.partition.aborted_in(from, bound), all);
            }
        }
    }

    #[test]
    fn last_stable_offset_never_decreases(steps in prop::collection::vec(any_step(), 1..60)) {
        let mut before = 0;
        for end in 1..=steps.len() {
            let stable = run(&steps[..end]).log.lso();
            prop_assert!(stable >= before, "{} after {}", stable, before);
            before = stable;
        }
    }
}
