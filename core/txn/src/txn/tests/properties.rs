//! Property test with arbitrary sequences of requests, timeouts, failures and crashes.

use proptest::prelude::*;
use verdict_collections::ChunkSet;

use super::*;

#[derive(Clone, Copy, Debug)]
enum TxnAction {
    Init {
        resume: bool,
        offset: i16,
    },
    Keep {
        two_phase: bool,
    },
    Add {
        partition: i32,
        client_version: i16,
        offset: i16,
    },
    End {
        commit: bool,
        v5: bool,
        offset: i16,
    },
    Persist,
    FailAppend(u8),
    WriteMarker,
    RetryMarker,
    Pass(u64),
    Crash,
    Level(i16),
    LastEpoch,
    /// Recreates the topic that all partitions belong to.
    Recreate,
}

fn any_action() -> impl Strategy<Value = TxnAction> {
    let offset = prop_oneof![6 => Just(0_i16), 2 => Just(-1_i16), 1 => Just(1_i16)];
    prop_oneof![
        2 => (any::<bool>(), offset.clone()).prop_map(|(resume, offset)| TxnAction::Init { resume, offset }),
        2 => any::<bool>().prop_map(|two_phase| TxnAction::Keep { two_phase }),
        4 => (0..3, prop_oneof![Just(0_i16), Just(2)], offset.clone())
            .prop_map(|(partition, client_version, offset)| TxnAction::Add { partition, client_version, offset }),
        4 => (any::<bool>(), any::<bool>(), offset)
            .prop_map(|(commit, v5, offset)| TxnAction::End { commit, v5, offset }),
        8 => Just(TxnAction::Persist),
        1 => (0..4_u8).prop_map(TxnAction::FailAppend),
        6 => Just(TxnAction::WriteMarker),
        1 => Just(TxnAction::RetryMarker),
        2 => prop_oneof![Just(500_u64), Just(61_000), Just(10_000_000)].prop_map(TxnAction::Pass),
        1 => Just(TxnAction::Crash),
        1 => (0..3_i16).prop_map(TxnAction::Level),
        1 => Just(TxnAction::LastEpoch),
        1 => Just(TxnAction::Recreate),
    ]
}

fn perform(harness: &mut TxnHarness, action: TxnAction) {
    let (pid, epoch) =
        harness.txn.shards[&0].get(ID).map_or((1000, 0), |entry| entry.metadata.client());
    match action {
        TxnAction::Init { resume, offset } => {
            let producer = resume.then_some((pid, epoch.saturating_add(offset).max(0)));
            harness.send_init(producer, 60_000);
        }
        TxnAction::Keep { two_phase } => {
            harness.send_init_as(InitProducerId {
                enable_2pc: two_phase,
                keep_prepared: true,
                ..plain_init()
            });
        }
        TxnAction::Add { partition, client_version, offset } => {
            harness.send_add((pid, epoch.saturating_add(offset)), &[partition], client_version);
        }
        TxnAction::End { commit, v5, offset } => {
            let decision = if commit { TxnDecision::Commit } else { TxnDecision::Abort };
            harness.send_end((pid, epoch.saturating_add(offset)), decision, v5);
        }
        TxnAction::Persist => {
            harness.persist();
        }
        TxnAction::FailAppend(which) => {
            if !harness.appends.is_empty() {
                harness.fail_append(match which {
                    0 => LogAppendError::Storage,
                    1 => LogAppendError::NotLeader,
                    2 => LogAppendError::TooLarge,
                    _ => LogAppendError::NotAvailable,
                });
            }
        }
        TxnAction::WriteMarker => {
            harness.write_marker();
        }
        TxnAction::RetryMarker => {
            if !harness.markers.is_empty() {
                harness.fail_marker(ErrorCode::NotLeaderOrFollower);
            }
        }
        TxnAction::Pass(ms) => harness.advance_time(ms),
        TxnAction::Crash => harness.crash(),
        TxnAction::Recreate => {
            harness.txn.forget_partitions(&"t".into());
            harness.drain();
        }
        TxnAction::Level(level) => harness.txn.set_transaction_version(level),
        TxnAction::LastEpoch => {
            let idle = harness.txn.shards[&0].get(ID).is_some_and(|entry| entry.pending.is_none());
            // An in-flight append would be written after the preset record and overwrite it with
            // older state.
            let idle = idle && harness.appends.is_empty();
            if idle && !harness.state().is_prepared() && epoch < 32_760 {
                harness.preset(|metadata| match metadata.is_kept() {
                    true => metadata.next_producer_epoch = 32_765,
                    false => metadata.producer_epoch = 32_765,
                });
            }
        }
    }
}

/// Checks the invariants that the log must satisfy after any sequence of actions.
fn check_log(log: &LogRecords) {
    let mut last: Option<TransactionMetadata> = None;
    for (_, value) in log {
        let Some(value) = value else {
            last = None;
            continue;
        };
        let next = records::decode_value(value).expect("value decodes");
        // Detects a rewrite that only removes the partitions of a deleted topic.
        let is_rewrite = |last: &TransactionMetadata| {
            let identity = |of: &TransactionMetadata| {
                (of.state, of.client(), of.producer_epoch, of.last_update_ms)
            };
            next.partitions.is_subset(&last.partitions) && identity(&next) == identity(last)
        };
        if let Some(last) = last.as_ref().filter(|last| !is_rewrite(last)) {
            if next.producer_id == last.producer_id {
                assert!(next.producer_epoch >= last.producer_epoch, "producer epoch decreased");
            } else {
                assert!(next.producer_id > last.producer_id, "producer id was reused");
                assert!(next.producer_epoch == 0 || last.is_kept());
            }
            if last.is_kept() && next.is_kept() {
                assert!(next.client() > last.client(), "previous owner was not fenced");
                assert!(
                    next.partitions.is_subset(&last.partitions),
                    "a kept transaction gained partitions"
                );
            }
            if last.is_kept() && next.state.expires() {
                assert_eq!((next.producer_id, next.producer_epoch), last.client());
            }
            match last.state {
                TxnState::PrepareCommit => assert_eq!(next.state, TxnState::CompleteCommit),
                TxnState::PrepareAbort => assert_eq!(next.state, TxnState::CompleteAbort),
                // The test's `preset` may repeat a state.
                _ => assert!(
                    next.state == last.state
                        || next.state.legal_predecessors().contains(&last.state),
                    "{:?} -> {:?}",
                    last.state,
                    next.state
                ),
            }
        }
        last = Some(next);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn memory_matches_log_and_decisions_are_final(
        acts in proptest::collection::vec(any_action(), 1..80),
    ) {
        let mut world = TxnHarness::new(TxnConfig { two_phase_commit: true, ..test_config() });
        for act in acts {
            perform(&mut world, act);
            let only_open_ones_are_kept = world.txn.shards[&0].entries().all(|(_, entry)| {
                let state = entry.metadata.state;
                !entry.metadata.is_kept() || state == TxnState::Ongoing || state.is_prepared()
            });
            prop_assert!(only_open_ones_are_kept);
        }
        // No external coordinator will end a two-phase transaction, so abort it as an administrator
        // would.
        world.settle();
        if world.txn.shards[&0].get(ID).is_some_and(|entry| entry.metadata.is_two_phase()) {
            world.send_init(None, 60_000);
        }
        // Without further faults, every open transaction ends within its timeout plus one sweep.
        for _ in 0..4 {
            world.settle();
            world.advance_time(61_000);
        }
        world.settle();
        check_log(&world.log);
        prop_assert_eq!(world.replayed(), world.in_memory());
        let shard = &world.txn.shards[&0];
        prop_assert!(shard.entries().all(|(_, entry)| entry.pending.is_none()));
        prop_assert!(shard.entries().all(|(_, entry)| entry.metadata.state.expires()));
        prop_assert!(world.txn.appends.is_empty() && world.txn.markers.is_empty());
        prop_assert!(world.txn.timers.is_empty());
        prop_assert!(world.init().is_ok(), "a new producer can initialise");
        // No request got more than one response.
        let answered: ChunkSet<_> = world.replies.iter().map(|(to, _)| *to).collect();
        prop_assert_eq!(answered.len(), world.replies.len());
    }
}
