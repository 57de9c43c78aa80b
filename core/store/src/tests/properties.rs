//! Property tests with random operations and crashes at any point. The recovered state must be a
//! prefix of the turns that includes every persisted turn, byte for byte.

use alloc::vec::Vec;

use proptest::prelude::*;

use crate::io::{FileError, FileOp};
use crate::testing::world::{CONFIG, ModelChange, ModelState, World, apply, comparable_batches};
use crate::testing::{batch_at, marker};
use crate::types::TopicPartition;
use crate::{Durability, StoreConfig};

#[derive(Clone, Debug)]
enum StoreTestAction {
    Append { log: usize, records: u8, bytes: u16, logs: u8 },
    Create { name: u8 },
    Delete { log: usize },
    MoveStart { log: usize, part: u8 },
    Clean { log: usize },
    Steps { lane: u8, count: u8 },
    Fail { lane: u8, io: bool },
    Pass { ms: u16 },
    Read { log: usize, part: u8, max: u16 },
    Crash { random: u64, during: u8 },
    Kill { during: u8 },
}

fn action() -> impl Strategy<Value = StoreTestAction> {
    let log = 0..4_usize;
    prop_oneof![
        12 => (log.clone(), 1..4_u8, 0..900_u16, 1..4_u8)
            .prop_map(|(log, records, bytes, logs)| StoreTestAction::Append { log, records, bytes, logs }),
        2 => (0..3_u8).prop_map(|name| StoreTestAction::Create { name }),
        1 => log.clone().prop_map(|log| StoreTestAction::Delete { log }),
        1 => (log.clone(), any::<u8>()).prop_map(|(log, part)| StoreTestAction::MoveStart { log, part }),
        3 => log.clone().prop_map(|log| StoreTestAction::Clean { log }),
        14 => (0..4_u8, 1..12_u8).prop_map(|(lane, count)| StoreTestAction::Steps { lane, count }),
        2 => (0..3_u8, prop::bool::weighted(0.1)).prop_map(|(lane, io)| StoreTestAction::Fail { lane, io }),
        2 => (0..1500_u16).prop_map(|ms| StoreTestAction::Pass { ms }),
        3 => (log, any::<u8>(), 0..2000_u16)
            .prop_map(|(log, part, max)| StoreTestAction::Read { log, part, max }),
        2 => (any::<u64>(), 0..60_u8).prop_map(|(random, during)| StoreTestAction::Crash { random, during }),
    ]
}

/// Generates configurations with direct writes for large batches, all batches or none.
fn config() -> impl Strategy<Value = StoreConfig> {
    prop_oneof![Just(u64::MAX), Just(300), Just(0)]
        .prop_map(|direct_write_bytes_min| StoreConfig { direct_write_bytes_min, ..CONFIG })
}

/// Like `action`, plus process crashes without power loss.
fn action_or_kill() -> impl Strategy<Value = StoreTestAction> {
    let kill = (0..60_u8).prop_map(|during| StoreTestAction::Kill { during });
    prop_oneof![40 => action(), 2 => kill]
}

struct PropertyRun {
    world: World,
    next_id: u64,
    /// Makes values distinct, so that a value torn by a power loss is not completed by another's
    /// bytes.
    appended: u8,
}

impl PropertyRun {
    fn log(&self, log: usize) -> Option<crate::types::PartitionId> {
        let logs: Vec<_> = self.world.memory.keys().copied().collect();
        (!logs.is_empty()).then(|| logs[log % logs.len()])
    }

    fn append(&mut self, log: usize, records: u8, bytes: u16, logs: u8) {
        let mut state: ModelState = self.world.memory.clone();
        let mut turn = Vec::new();
        self.appended = self.appended.wrapping_add(1);
        for i in 0..usize::from(logs) {
            let Some(id) = self.log(log + i) else { return };
            let value = alloc::vec![self.appended; usize::from(bytes) / (i + 1)];
            let end = state[&id].end;
            let block = if bytes.is_multiple_of(7) {
                marker(end, bytes.is_multiple_of(2), 3)
            } else {
                batch_at(end, i32::from(records), &value, 1000 + end)
            };
            let change = ModelChange::Append(id, block);
            apply(&mut state, core::slice::from_ref(&change));
            turn.push(change);
        }
        self.world.turn(turn);
    }

    fn apply_action(&mut self, action: &StoreTestAction) {
        let world = &mut self.world;
        match *action {
            StoreTestAction::Append { log, records, bytes, logs } => {
                self.append(log, records, bytes, logs);
            }
            StoreTestAction::Create { name } => {
                let topic = TopicPartition::new(&*alloc::format!("t{name}"), 0);
                if world.memory.values().all(|log| log.topic != alloc::format!("{topic}")) {
                    self.next_id += 1;
                    world.turn(alloc::vec![ModelChange::Create(World::id(self.next_id), topic)]);
                }
            }
            StoreTestAction::Delete { log } => {
                if let Some(id) = self.log(log) {
                    self.world.turn(alloc::vec![ModelChange::Delete(id)]);
                }
            }
            StoreTestAction::MoveStart { log, part } => {
                if let Some(id) = self.log(log) {
                    let Some(end) = self.world.confirmed.get(&id).map(|log| log.end) else {
                        return;
                    };
                    let offset = end * i64::from(part) / 255;
                    self.world.turn(alloc::vec![ModelChange::MoveStart(id, offset)]);
                }
            }
            StoreTestAction::Clean { log } => {
                if let Some(id) = self.log(log) {
                    self.world.clean(id);
                }
            }
            StoreTestAction::Steps { lane, count } => {
                world.flush();
                for i in 0..count {
                    let lane = if lane == 3 { usize::from(i % 3) } else { usize::from(lane) };
                    world.step(lane, None);
                }
            }
            StoreTestAction::Fail { lane, io } => {
                world.flush();
                let lane = usize::from(lane);
                let harmless = matches!(world.next_op(lane), Some(FileOp::Write { .. }));
                if world.ready && (harmless || io) {
                    let error = if io { FileError::Io } else { FileError::NoSpace };
                    world.step(lane, Some(error));
                }
            }
            StoreTestAction::Pass { ms } => world.advance_time(u64::from(ms)),
            StoreTestAction::Read { log, part, max } => self.read(log, part, max),
            StoreTestAction::Crash { random, during } => {
                world.crash(random);
                for _ in 0..during {
                    let _ = world.step(1, None) || world.step(2, None);
                }
                if during % 2 == 1 {
                    world.crash(random.rotate_left(17));
                }
                world.recover();
            }
            StoreTestAction::Kill { during } => {
                world.restart();
                for _ in 0..during {
                    let _ = world.step(1, None) || world.step(2, None);
                }
                if during % 2 == 1 {
                    world.restart();
                }
                world.recover();
            }
        }
    }

    fn read(&mut self, log: usize, part: u8, max: u16) {
        let Some(id) = self.log(log) else { return };
        let Some(log) = self.world.confirmed.get(&id).cloned() else { return };
        let offset = log.start + (log.end - log.start) * i64::from(part) / 255;
        let Ok(parts) = self.world.read(id, offset, log.end, u32::from(max)) else {
            assert!(!self.world.faults.is_empty() || !self.world.confirmed.contains_key(&id));
            return;
        };
        let got = comparable_batches(&parts);
        let want: Vec<_> = log.batches.iter().filter(|(end, _)| *end > offset).cloned().collect();
        assert!(want.starts_with(&got), "a read returns what was appended");
        assert_eq!(got.is_empty(), want.is_empty(), "a read returns at least one batch");
    }
}

/// Runs the actions, crashes and recovers without the checkpoint files. Deletion and cleaning are
/// skipped, because only the checkpoint records them.
fn without_checkpoints(config: StoreConfig, actions: &[StoreTestAction], random: u64) -> World {
    let mut run = PropertyRun { world: World::new(config), next_id: 0, appended: 0 };
    let needs_checkpoint = |action: &&StoreTestAction| {
        matches!(action, StoreTestAction::Delete { .. } | StoreTestAction::Clean { .. })
    };
    for action in actions.iter().filter(|action| !needs_checkpoint(action)) {
        run.apply_action(action);
    }
    run.world.crash(random);
    run.world.lose_checkpoints();
    run.world.restart();
    run.world.settle();
    run.world
}

/// Runs the actions, simulates a power loss, and checks the recovered state against the model.
fn run_and_crash(config: StoreConfig, actions: &[StoreTestAction], random: u64) {
    let mut run = PropertyRun { world: World::new(config), next_id: 0, appended: 0 };
    for action in actions {
        run.apply_action(action);
    }
    run.world.crash(random);
    run.world.recover();
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, max_shrink_iters: 4000, ..ProptestConfig::default() })]

    #[test]
    fn recovery_yields_prefix_that_includes_all_persisted_turns(
        actions in prop::collection::vec(action_or_kill(), 1..120),
        random in any::<u64>(),
        config in config(),
    ) {
        run_and_crash(config, &actions, random);
    }

    #[test]
    fn os_durability_recovery_yields_prefix_that_includes_last_checkpoint(
        actions in prop::collection::vec(action_or_kill(), 1..120),
        random in any::<u64>(),
        config in config(),
    ) {
        let config = StoreConfig { durability: Durability::Os, ..config };
        run_and_crash(config, &actions, random);
    }

    #[test]
    fn recovery_without_checkpoint_yields_same_state(
        actions in prop::collection::vec(action(), 1..120),
        random in any::<u64>(),
    ) {
        let mut world = without_checkpoints(CONFIG, &actions, random);
        world.recover();
    }

    #[test]
    fn recovery_without_checkpoint_keeps_directly_written_batches(
        actions in prop::collection::vec(action(), 1..120),
        random in any::<u64>(),
        config in config(),
    ) {
        let mut world = without_checkpoints(config, &actions, random);
        // A batch of an in-flight turn may be recovered without the rest of that turn, or be
        // treated as corruption. A log that is served must have all its persisted batches.
        let whole = world.faults.is_empty();
        prop_assert!(!whole || world.recovered.len() >= world.confirmed.len());
        for (id, log) in world.read_all_logs() {
            // The log start offset may have been advanced by an in-flight turn.
            let want = world.confirmed.get(&id).map(|want| want.batches.iter());
            let want = want.into_iter().flatten().filter(|(end, _)| *end > log.start);
            let there = log.batches.iter().take(want.clone().count());
            prop_assert!(there.eq(want), "{:?} from {} to {}", id, log.start, log.end);
        }
    }

    #[test]
    fn all_turns_complete_and_clean_shutdown_leaves_nothing_to_replay(
        actions in prop::collection::vec(action(), 1..80),
        config in config(),
    ) {
        let mut run = PropertyRun { world: World::new(config), next_id: 0, appended: 0 };
        for action in &actions {
            run.apply_action(action);
        }
        if run.world.faults.is_empty() {
            for _ in 0..6 {
                run.world.settle();
                run.world.advance_time(200);
            }
            run.world.store.stop();
            run.world.settle();
            prop_assert!(run.world.stopped, "shutdown completes");
            prop_assert_eq!(&run.world.memory, &run.world.confirmed);
            run.world.crash(0);
            run.world.recover();
            for log in &run.world.recovered {
                // A turn whose write failed may still be on disk.
                let all = log.tail.is_empty() || !run.world.failures.is_empty();
                prop_assert!(all, "the checkpoint covers every turn");
            }
        }
    }
}

#[test]
fn power_loss_while_a_recreated_topic_takes_over_its_directory_is_no_damage() {
    use StoreTestAction::{Crash, Create, Delete, Steps};
    let append = |records, bytes, logs| StoreTestAction::Append { log: 0, records, bytes, logs };
    let actions = [
        Create { name: 0 },
        append(2, 393, 2),
        append(2, 164, 3),
        Steps { lane: 0, count: 1 },
        Crash { random: 0, during: 0 },
        append(2, 96, 3),
        Steps { lane: 0, count: 1 },
        append(2, 96, 3),
        append(3, 584, 2),
        Delete { log: 0 },
        Create { name: 0 },
        append(1, 648, 3),
        append(1, 71, 1),
        Steps { lane: 3, count: 4 },
        append(3, 331, 2),
        Steps { lane: 1, count: 4 },
    ];
    for random in (0..40).chain([10_739_300_069_698_512_365]) {
        run_and_crash(CONFIG, &actions, random);
    }
}
