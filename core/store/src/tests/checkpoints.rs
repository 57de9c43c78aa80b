//! Tests the I/O cost of a checkpoint, and concurrent changes and failures during one.

use alloc::format;

use bytes::Bytes;

use crate::export::{self, ExportError};
use crate::io::{FileError, FileOp, FilePath};
use crate::testing::world::{CONFIG, ModelChange, World};
use crate::types::TopicPartition;
use crate::{StoreConfig, files};

const LOGS: u64 = 500;

/// A journal large enough for the turns of that many logs.
const LARGE_JOURNAL: StoreConfig =
    StoreConfig { journal_bytes: 1 << 20, sync_files_max: 100_000, ..CONFIG };

fn world_with_logs() -> World {
    world_with_logs_and(LARGE_JOURNAL)
}

fn world_with_logs_and(config: StoreConfig) -> World {
    let mut world = World::new(config);
    for number in 0..LOGS {
        let id = world.create(number, &format!("t{number}"));
        world.append(id, 1, b"a");
    }
    world.settle();
    world
}

fn append_to_all(world: &mut World) {
    for number in 0..LOGS {
        world.append(World::id(number), 1, b"b");
    }
    world.settle();
}

#[test]
fn all_dirty_logs_are_synced_in_one_operation() {
    let mut world = world_with_logs();
    for _ in 0..3 {
        append_to_all(&mut world);
        world.synced.clear();
        world.advance_time(2000);
        world.settle();
        let [
            FileOp::SyncAll { files, folders },
            FileOp::Write { .. },
            FileOp::Write { .. },
            FileOp::SyncFolder { .. },
        ] = &world.synced[..]
        else {
            panic!("{:?}", world.synced)
        };
        let logs = files.iter().filter(|path| path.as_str().ends_with(".log")).count();
        assert_eq!((logs as u64, folders.len() as u64), (LOGS, LOGS + 1));
    }
}

#[test]
fn large_checkpoint_is_synced_in_several_operations() {
    let mut world = world_with_logs_and(StoreConfig { sync_files_max: 200, ..LARGE_JOURNAL });
    append_to_all(&mut world);
    world.synced.clear();
    world.advance_time(2000);
    world.settle();
    let sizes: alloc::vec::Vec<usize> = world
        .synced
        .iter()
        .filter_map(|op| match op {
            FileOp::SyncAll { files, .. } => Some(files.len()),
            _ => None,
        })
        .collect();
    assert!((5..20).contains(&sizes.len()), "{sizes:?}");
    assert!(sizes.iter().all(|size| *size < 300), "{sizes:?}");
    world.crash(3);
    world.recover();
}

#[test]
fn checkpoint_of_many_logs_limits_operations_in_flight() {
    let mut world = world_with_logs();
    append_to_all(&mut world);
    world.ops_at_once = 0;
    world.advance_time(2000);
    world.settle();
    assert!((1..200).contains(&world.ops_at_once), "{} operations at once", world.ops_at_once);
}

#[test]
fn checkpoint_syncs_only_changed_files() {
    let mut world = world_with_logs();
    world.advance_time(2000);
    world.settle();
    world.append(World::id(7), 1, b"b");
    world.settle();
    world.synced.clear();
    world.advance_time(2000);
    world.settle();
    let FileOp::SyncAll { files, .. } = &world.synced[0] else { panic!("{:?}", world.synced) };
    let names: alloc::vec::Vec<&str> = files.iter().map(FilePath::as_str).collect();
    assert_eq!(names, ["t7-0/00000000000000000000.log", "t7-0/00000000000000000002.snapshot"]);
}

/// Begins a checkpoint of all logs and performs `steps` of its operations.
fn mid_checkpoint(steps: usize) -> World {
    let mut world = world_with_logs();
    append_to_all(&mut world);
    world.advance_time(2000);
    for _ in 0..steps {
        assert!(world.step(1, None), "the checkpoint is still in progress");
    }
    world
}

#[test]
fn multi_log_turns_during_checkpoint_are_atomic_after_crash() {
    for steps in [0, 3, 300, 900] {
        let mut world = mid_checkpoint(steps);
        for round in 0..20 {
            let changes = [0, 1, LOGS / 2, LOGS - 1].map(|number| {
                let id = World::id(number);
                let end = world.memory[&id].end;
                ModelChange::Append(id, crate::testing::batch_at(end, 1, b"c", 1000 + round))
            });
            world.turn(changes.to_vec());
        }
        world.settle();
        assert_eq!(world.memory, world.confirmed);
        world.crash(steps as u64);
        world.recover();
    }
}

#[test]
fn logs_deleted_and_recreated_during_checkpoint_survive_crash() {
    for (steps, random) in [(0, 1), (5, 2), (300, 3), (900, 4), (1200, 5)] {
        let mut world = mid_checkpoint(steps);
        for number in [0, LOGS / 2, LOGS - 1] {
            let (old, new) = (World::id(number), World::id(1000 + number));
            let topic = TopicPartition::new(&*format!("t{number}"), 0);
            let mut turn = alloc::vec![ModelChange::Delete(old)];
            if number > 0 {
                turn.push(ModelChange::Create(new, topic));
            }
            world.turn(turn);
            world.flush();
            while world.step(0, None) {}
            if number > 0 {
                world.append(new, 1, b"new");
            }
            for _ in 0..random {
                world.step(1, None);
            }
        }
        world.settle();
        world.crash(random);
        world.recover();
        assert!(!world.confirmed.contains_key(&World::id(0)));
    }
}

#[test]
fn failed_checkpoint_write_is_repaired_by_next_checkpoint() {
    for steps in [1, 70, 501, 800] {
        let mut world = mid_checkpoint(steps);
        world.step(1, Some(FileError::NoSpace));
        world.settle();
        assert!(world.faults.is_empty());
        for _ in 0..3 {
            world.advance_time(2000);
            world.settle();
        }
        world.store.stop();
        world.settle();
        assert!(world.stopped);
        world.crash(5);
        world.recover();
        assert!(
            world.recovered.iter().all(|log| log.tail.is_empty()),
            "the checkpoint covers every turn"
        );
    }
}

/// The operations are: a removal and a synced write for each file, two renames, and a directory
/// sync. A synced write does not report which part failed, and no retry is allowed after the first
/// rename.
#[test]
fn checkpoint_file_errors_are_fatal_unless_retry_is_safe() {
    let fatal_on_io = [false, true, false, true, false, true, true];
    let fatal_on_no_space = [false, false, false, false, false, true, true];
    for (error, table) in [(FileError::Io, fatal_on_io), (FileError::NoSpace, fatal_on_no_space)] {
        for (failing, is_fatal) in table.into_iter().enumerate() {
            let mut world = mid_checkpoint(0);
            while world.step(0, None) || world.step(1, None) {}
            world.step(2, None);
            for _ in 0..failing {
                assert!((0..3).any(|lane| world.step(lane, None)));
            }
            assert!((0..3).any(|lane| world.step(lane, Some(error))), "operation {failing}");
            world.settle();
            assert_eq!(!world.faults.is_empty(), is_fatal, "operation {failing}: {error}");
        }
    }
}

#[test]
fn failed_checkpoint_sync_rejects_appends_until_restart() {
    let mut world = mid_checkpoint(0);
    while world.step(0, None) || world.step(1, None) {}
    assert!(world.step(2, Some(FileError::Io)), "the sync of all logs is in flight");
    assert_eq!(world.faults.len(), 1, "{:?}", world.faults);
    world.append(World::id(1), 1, b"c");
    world.settle();
    assert_eq!(world.failures.len(), 1);
    world.crash(8);
    world.recover();
}

#[test]
fn failed_sync_is_fatal_even_if_its_checkpoint_has_already_failed() {
    let mut world = World::new(StoreConfig { sync_files_max: 1, ..CONFIG });
    for (number, name) in [(1, "t"), (2, "u")] {
        let id = world.create(number, name);
        world.append(id, 1, b"a");
    }
    world.settle();
    world.store.request_checkpoint();
    world.poll();
    while world.next_op(2).is_none() {
        assert!(world.step(0, None) || world.step(1, None), "the first log is synced on its own");
    }
    while world.store.checkpoints.current.is_some() {
        let op = world.next_op(1).expect("the second log is written during that sync");
        let is_snapshot = op.path().ends_with(".snapshot");
        world.step(1, is_snapshot.then_some(FileError::Io));
    }
    assert!(world.faults.is_empty());
    world.step(2, Some(FileError::Io));
    assert_eq!(world.faults.len(), 1);
}

/// Starts a checkpoint of two logs, and persists a turn for the second before it is described.
fn turn_during_checkpoint(begin: impl FnOnce(&mut World)) -> World {
    let mut world = World::new(StoreConfig { sync_files_max: 1, ..CONFIG });
    let logs = [world.create(1, "t"), world.create(2, "u")];
    world.settle();
    begin(&mut world);
    world.poll();
    assert!(world.store.checkpoints.current.is_some());
    world.append(logs[1], 1, &[7; 10]);
    world.flush();
    while world.step(0, None) {}
    world.settle();
    world
}

#[test]
fn recovery_restores_a_batch_that_is_both_in_the_checkpoint_and_after_it() {
    let mut world = turn_during_checkpoint(|world| world.advance_time(2000));
    let segment = "u-0/00000000000000000000.log";
    let intact = world.disk.file(segment).unwrap().to_vec();
    world.disk.corrupt(segment, |bytes| bytes.fill(0));
    world.restart();
    world.settle();
    assert_eq!(world.disk.file(segment).unwrap().to_vec(), intact);
}

#[test]
fn clean_stop_covers_a_turn_persisted_during_its_last_checkpoint() {
    let world = turn_during_checkpoint(|world| world.store.stop());
    assert_eq!(exportable(&world), Ok(()));
}

#[test]
fn idle_store_covers_a_turn_persisted_during_a_checkpoint() {
    let mut world = turn_during_checkpoint(|world| world.advance_time(2000));
    world.advance_time(2000);
    world.settle();
    assert_eq!(exportable(&world), Ok(()));
}

/// Fails a journal write whose frame reaches the file, and then stops the store.
fn stopped_after_failed_write() -> World {
    let mut world = World::new(CONFIG);
    let id = world.create(1, "t");
    world.settle();
    world.append(id, 1, b"a");
    world.flush();
    let write = world.next_op(0).unwrap().clone();
    world.disk.perform(&write).unwrap();
    world.step(0, Some(FileError::NoSpace));
    world.store.stop();
    world.settle();
    world.advance_time(2000);
    world.settle();
    assert!(world.stopped);
    world
}

#[test]
fn export_ignores_a_failed_write_before_a_clean_stop() {
    assert_eq!(exportable(&stopped_after_failed_write()), Ok(()));
}

#[test]
fn export_rejects_later_turns_if_the_state_is_from_an_earlier_clean_stop() {
    let mut world = stopped_after_failed_write();
    let state = world.disk.file(files::JOURNAL_STATE).unwrap().to_vec();
    world.restart();
    world.recover();
    world.append(World::id(1), 1, b"b");
    world.settle();
    world.disk.corrupt(files::JOURNAL_STATE, |bytes| *bytes = state);
    assert_eq!(exportable(&world), Err(ExportError::NotStopped));
}

/// Export accepts a directory only if its checkpoint covers the whole journal.
fn exportable(world: &World) -> Result<(), ExportError> {
    export::logs_in_memory(|name| Bytes::copy_from_slice(world.disk.file(name).unwrap())).map(drop)
}
