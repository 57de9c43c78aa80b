//! Tests direct segment writes of large batches, and the journal's references to them.

use alloc::vec::Vec;

use super::disk_full::settle_without_space;
use crate::io::{FileError, FileOp};
use crate::testing::batch_at;
use crate::testing::world::{CONFIG, ModelChange, World};
use crate::types::PartitionId;
use crate::{Durability, StorageError, Store, StoreConfig};

const LARGE: StoreConfig = StoreConfig { durability: Durability::Os, ..SYNCED };
/// Writes what releases up to 0.3.0 wrote with `fsync`.
const SYNCED: StoreConfig = StoreConfig { direct_write_bytes_min: 300, ..CONFIG };

/// Creates a log that is included in a durable checkpoint.
fn checkpointed_log(config: StoreConfig) -> (World, PartitionId) {
    let mut world = World::new(config);
    let id = world.create(1, "t");
    world.settle();
    world.advance_time(2000);
    world.settle();
    assert_eq!(world.checkpoints, 2);
    (world, id)
}

/// Persists the next turn and returns the path and length of each of its writes, in order.
fn writes(world: &mut World) -> Vec<(alloc::string::String, usize)> {
    let mut writes = Vec::new();
    world.flush();
    while let Some(op) = world.next_op(0).cloned() {
        if let FileOp::Write { path, data, .. } = op {
            let bytes = data.iter().map(bytes::Bytes::len).sum();
            writes.push((alloc::format!("{path}"), bytes));
        }
        world.step(0, None);
        while world.step(2, None) {}
    }
    writes
}

#[test]
fn large_batch_is_written_once_and_referenced_by_journal() {
    let (mut world, id) = checkpointed_log(LARGE);
    world.append(id, 1, &[7; 1000]);
    let writes = writes(&mut world);
    let [(segment, bytes), (journal, frame)] = &writes[..] else { panic!("{writes:?}") };
    assert_eq!((&segment[..], *bytes), ("t-0/00000000000000000000.log", 1078));
    assert!(journal.starts_with("journal-") && *frame < 150 + 512, "{journal}: {frame}");
    assert_eq!(world.confirmed[&id].end, 1);
}

#[test]
fn small_batches_after_direct_write_are_direct_until_checkpoint() {
    let (mut world, id) = checkpointed_log(LARGE);
    for (value, is_direct) in [(10, false), (1000, true), (10, true)] {
        world.append(id, 1, &alloc::vec![7; value]);
        assert_eq!(writes(&mut world).len(), 1 + usize::from(is_direct), "{value}");
    }
    world.advance_time(2000);
    world.settle();
    world.append(id, 1, &[7; 10]);
    assert_eq!(writes(&mut world).len(), 1, "the checkpoint covers the earlier batches");
}

#[test]
fn large_batch_is_journaled_with_fsync() {
    let (mut world, id) = checkpointed_log(SYNCED);
    world.new_store = Store::new;
    world.restart();
    world.recover();
    world.append(id, 1, &[7; 1000]);
    let writes = writes(&mut world);
    let is_journaled = |(path, bytes): &(alloc::string::String, usize)| {
        path.starts_with("journal-") && *bytes > 1000
    };
    assert!(writes.iter().any(is_journaled), "{writes:?}");
}

#[test]
fn earlier_direct_writes_do_not_continue_with_fsync_on_a_full_disk() {
    let (mut world, id) = checkpointed_log(SYNCED);
    world.append(id, 1, &[7; 1000]);
    writes(&mut world);
    world.new_store = Store::new;
    world.restart();
    settle_without_space(&mut world);
    world.append(id, 1, &[8; 10]);
    settle_without_space(&mut world);
    assert_eq!(
        (world.confirmed[&id].end, world.failures.last()),
        (1, Some(&StorageError::NoSpace))
    );
    world.advance_time(100);
    world.settle();
    world.append(id, 1, &[9; 10]);
    world.settle();
    world.crash(0);
    world.recover();
    assert_eq!(world.read_all(id).unwrap().len(), 2);
}

#[test]
fn direct_write_includes_earlier_unwritten_batches() {
    let (mut world, id) = checkpointed_log(SYNCED);
    world.append(id, 1, &[7; 100]);
    writes(&mut world);
    world.append(id, 1, &[7; 1000]);
    assert_eq!(writes(&mut world)[0].1, 178 + 1078, "the write begins at the start of the file");
    world.crash(u64::MAX);
    world.recover();
    assert_eq!(world.confirmed[&id].end, 2);
}

#[test]
fn new_log_allows_direct_writes_without_checkpoint() {
    let mut world = World::new(SYNCED);
    let id = world.create(1, "t");
    world.settle();
    world.append(id, 1, &[7; 10]);
    assert_eq!(writes(&mut world).len(), 1);
    for value in [900, 1000, 800] {
        world.append(id, 1, &alloc::vec![7; value]);
        assert_eq!(writes(&mut world).len(), 2, "{value}");
    }
    assert_eq!(world.checkpoints, 1, "only the checkpoint that ended recovery");
    for _ in 0..2 {
        world.crash(u64::MAX);
        world.recover();
        assert_eq!(world.read_all(id).unwrap().len(), 4);
    }
}

#[test]
fn recreated_log_with_direct_writes_ignores_files_of_deleted_log() {
    let (mut world, old) = checkpointed_log(SYNCED);
    for value in [1000, 900, 800, 700] {
        world.append(old, 1, &alloc::vec![7; value]);
        writes(&mut world);
    }
    world.turn(alloc::vec![ModelChange::Delete(old)]);
    world.settle();
    let id = world.create(2, "t");
    world.settle();
    world.append(id, 1, &[8; 600]);
    writes(&mut world);
    // The removed files reappear, except those that the new log has overwritten.
    let left = ["00000000000000000002.log", "00000000000000000001.snapshot", "verdict-log-start"];
    for name in left {
        let path = crate::io::FilePath::from(alloc::format!("t-0/{name}"));
        let data = alloc::vec![bytes::Bytes::from_static(b"5")];
        let lane = crate::io::IoQueue::Data;
        let write = FileOp::Write { path, position: 0, data, sync: true, lane };
        world.disk.perform(&write).unwrap();
    }
    world.crash(u64::MAX);
    world.recover();
    assert_eq!(world.read_all(id).unwrap().len(), 1);
    world.lose_checkpoints();
    world.restart();
    world.recover();
    assert_eq!(world.read_all(id).unwrap().len(), 1);
}

#[test]
fn direct_write_after_segment_roll_waits_for_checkpoint() {
    let mut world = World::new(LARGE);
    let id = world.create(1, "t");
    world.settle();
    for _ in 0..9 {
        world.append(id, 1, &[7; 200]);
        writes(&mut world);
    }
    world.append(id, 1, &[7; 600]);
    assert_eq!(writes(&mut world).len(), 1, "recovery could not locate the journaled batches");
    world.settle();
    assert_eq!(world.checkpoints, 2, "a sixteenth of the journal is used");
    world.append(id, 1, &[7; 600]);
    assert_eq!(writes(&mut world).len(), 2);
}

#[test]
fn failed_direct_write_fails_the_waiting_turns() {
    let (mut world, id) = checkpointed_log(LARGE);
    world.append(id, 1, &[7; 1000]);
    world.flush();
    world.step(0, Some(FileError::NoSpace));
    assert_eq!(world.failures.len(), 1);
    assert_eq!(world.memory[&id].end, 0);
    world.advance_time(200);
    world.append(id, 1, &[8; 900]);
    world.settle();
    assert_eq!(world.confirmed[&id].end, 1);
}

#[test]
fn failed_frames_are_overwritten_before_segment_position_is_reused() {
    let (mut world, id) = checkpointed_log(SYNCED);
    world.append(id, 1, &[7; 1000]);
    world.flush();
    world.step(0, None);
    world.step(2, None);
    // The write completes, but the disk reports that it is full.
    let Some(FileOp::Write { path, position, data, lane, .. }) = world.next_op(0).cloned() else {
        panic!("the next operation must be the journal write");
    };
    let sync = true;
    world.disk.perform(&FileOp::Write { path, position, data, sync, lane }).unwrap();
    world.step(0, Some(FileError::NoSpace));
    world.append(id, 1, &[8; 900]);
    world.flush();
    // Write the empty frame that overwrites it, then the segment, then crash.
    world.step(0, None);
    world.step(0, None);
    world.crash(u64::MAX);
    world.recover();
    assert_eq!(world.confirmed[&id].end, 0);
}

#[test]
fn direct_writes_across_segment_roll_are_recovered() {
    let (mut world, id) = checkpointed_log(SYNCED);
    for value in [1000, 900, 800, 700] {
        world.append(id, 1, &alloc::vec![7; value]);
        writes(&mut world);
    }
    for _ in 0..2 {
        world.crash(0);
        world.recover();
        assert_eq!(world.confirmed[&id].end, 4);
        assert_eq!(world.read_all(id).unwrap().len(), 4);
    }
}

#[test]
fn missing_referenced_batch_is_corruption_only_with_fsync() {
    for durability in [Durability::Fsync, Durability::Os] {
        let (mut world, id) = checkpointed_log(StoreConfig { durability, ..LARGE });
        let other = world.create(2, "u");
        for (id, value) in [(id, 1000), (id, 800), (other, 10)] {
            world.append(id, 1, &alloc::vec![7; value]);
            writes(&mut world);
        }
        world.disk.corrupt("t-0/00000000000000000000.log", |bytes| bytes[1500] ^= 1);
        world.restart();
        world.settle();
        let ends: Vec<_> = world.recovered.iter().map(|log| (log.id, log.log_end)).collect();
        if durability == Durability::Fsync {
            assert_eq!(ends, [(other, 1)], "the log is offline");
            assert_eq!(world.faults.len(), 1);
        } else {
            assert_eq!(ends, [(id, 1), (other, 0)], "the journal ends at the incomplete turn");
            assert!(world.faults.is_empty());
        }
    }
}

#[test]
fn lost_unsynced_turn_is_not_corruption_after_switch_to_fsync() {
    let (mut world, id) = checkpointed_log(LARGE);
    let other = world.create(2, "u");
    for (id, value) in [(id, 1000), (id, 800), (other, 10)] {
        world.append(id, 1, &alloc::vec![7; value]);
        writes(&mut world);
    }
    world.disk.corrupt("t-0/00000000000000000000.log", |bytes| bytes[1500] ^= 1);
    world.config.durability = Durability::Fsync;
    world.restart();
    world.settle();
    assert_eq!(world.faults, Vec::<alloc::string::String>::new());
    let ends: Vec<_> = world.recovered.iter().map(|log| (log.id, log.log_end)).collect();
    assert_eq!(ends, [(id, 1), (other, 0)], "the journal ends at the incomplete turn");
}

#[test]
fn references_to_deleted_log_are_not_checked() {
    let (mut world, id) = checkpointed_log(LARGE);
    world.append(id, 1, &[7; 1000]);
    writes(&mut world);
    world.turn(alloc::vec![ModelChange::Delete(id)]);
    world.settle();
    world.restart();
    world.recover();
    assert!(world.confirmed.is_empty());
}

#[test]
fn turn_with_direct_writes_to_two_logs_is_atomic() {
    for stop in 0..4 {
        let (mut world, a) = checkpointed_log(SYNCED);
        let b = world.create(2, "u");
        world.settle();
        world.advance_time(2000);
        world.settle();
        let block = || batch_at(0, 1, &[7; 500], 1000);
        world.turn(alloc::vec![ModelChange::Append(a, block()), ModelChange::Append(b, block())]);
        world.flush();
        for _ in 0..stop {
            let _ = world.step(0, None) || world.step(2, None);
        }
        world.crash(u64::MAX);
        world.recover();
        assert_eq!(world.confirmed[&a].end, world.confirmed[&b].end, "after {stop} operations");
    }
}

#[test]
fn without_checkpoint_journal_batch_supersedes_failed_direct_write() {
    let (mut world, id) = checkpointed_log(SYNCED);
    world.append(id, 3, &[7; 1000]);
    world.flush();
    world.step(0, None);
    world.step(2, None);
    world.step(0, Some(FileError::NoSpace));
    world.append(id, 1, &[8; 10]);
    world.settle();
    assert_eq!(world.confirmed[&id].end, 1, "the batch is in the journal");
    world.lose_checkpoints();
    world.restart();
    world.recover();
    assert_eq!(world.confirmed[&id].end, 1);
}

#[test]
fn os_durability_checkpoint_syncs_referenced_batches_of_other_logs() {
    for random in 0..8 {
        let mut world = World::new(LARGE);
        // More logs than a checkpoint processes at once, so the last one is captured late.
        let logs: Vec<_> = (0..18).map(|n| world.create(n, &alloc::format!("t{n}"))).collect();
        world.settle();
        world.advance_time(2000);
        world.settle();
        for id in &logs[..17] {
            world.append(*id, 1, &[7; 10]);
        }
        world.flush();
        while world.step(0, None) {}
        world.advance_time(2000);
        assert!(world.store.checkpoints.current.is_some(), "the checkpoint has begun");
        let (late, unchanged) = (logs[16], logs[17]);
        let small = ModelChange::Append(late, batch_at(1, 1, &[7; 10], 1000));
        let large = ModelChange::Append(unchanged, batch_at(0, 1, &[7; 1000], 1000));
        world.turn(alloc::vec![small, large]);
        world.flush();
        while world.step(0, None) {}
        assert_eq!(world.confirmed[&unchanged].end, 1);
        world.settle();
        world.crash(random << 60);
        world.recover();
        assert_eq!(world.confirmed[&late].end, 2, "the batch is in the checkpoint");
        assert_eq!(
            world.confirmed[&unchanged].end, 1,
            "the other batch of the same turn is recovered too"
        );
    }
}

#[test]
fn log_deleted_during_a_cleaning_stays_deleted_after_power_loss() {
    for random in 0..16 {
        let (mut world, cleaned) = checkpointed_log(LARGE);
        let deleted = world.create(2, "u");
        world.append(deleted, 1, &[7; 10]);
        world.settle();
        world.advance_time(2000);
        world.settle();
        for _ in 0..4 {
            world.append(cleaned, 1, &[7; 900]);
            world.settle();
        }
        world.clean(cleaned);
        while world.store.checkpoints.current.is_none() {
            assert!((0..3).any(|lane| world.step(lane, None)), "the cleaning starts a checkpoint");
        }
        // The directory is removed before the checkpoint that names the cleaned segments is durable.
        world.turn(alloc::vec![ModelChange::Delete(deleted)]);
        world.flush();
        while world.step(0, None) || world.step(2, None) {}
        while world.step(1, None) {}
        assert!(world.step(2, None) && world.store.checkpoints.current.is_some());
        world.crash(random << 60);
        world.recover();
        assert!(!world.confirmed.contains_key(&deleted));
    }
}

#[test]
fn deleted_direct_batches_are_kept_until_checkpoint_covers_producers() {
    for (records_before, random) in [(0, 0), (0, u64::MAX), (1, 0), (1, u64::MAX)] {
        let (mut world, id) = checkpointed_log(SYNCED);
        if records_before > 0 {
            world.append(id, records_before, &[7; 10]);
            world.settle();
            world.advance_time(2000);
            world.settle();
        }
        world.append(id, 1, &[7; 1000]);
        world.settle();
        let end = world.confirmed[&id].end;
        world.turn(alloc::vec![ModelChange::MoveStart(id, end)]);
        world.settle();
        // Crash in the middle of the first recovery, and recover again.
        world.restart();
        for _ in 0..40 {
            world.step(1, None);
        }
        world.crash(random);
        world.recover();
        let [log] = &world.recovered[..] else { panic!("expected one recovered log") };
        let mut batches = log.tail.iter().map(|batch| batch.header.base_offset);
        assert_eq!(batches.next_back(), Some(end - 1), "{records_before} {random}");
    }
}

#[test]
fn recovery_reports_direct_batches_below_log_start_offset() {
    let (mut world, id) = checkpointed_log(SYNCED);
    for value in [10, 1000, 900, 800, 700] {
        world.append(id, 1, &alloc::vec![7; value]);
        writes(&mut world);
    }
    let checkpoints = world.checkpoints;
    world.turn(alloc::vec![ModelChange::MoveStart(id, 5)]);
    world.settle();
    assert_eq!(world.checkpoints, checkpoints);
    world.crash(u64::MAX);
    world.recover();
    let log = world.recovered.iter().find(|log| log.id == id).expect("the log was recovered");
    let reported: Vec<_> = log.tail.iter().map(|batch| batch.header.base_offset).collect();
    assert_eq!(reported, [0, 1, 2, 3, 4], "the batches are needed for producer state");
}

#[test]
fn segment_rolled_by_direct_write_has_final_time_index_entry_after_crash() {
    let (mut world, id) = checkpointed_log(SYNCED);
    world.append(id, 1, &[7; 1500]);
    checkpoint(&mut world);
    world.append(id, 1, &[7; 1500]);
    world.settle();
    world.crash(u64::MAX);
    world.recover();
    assert_eq!(world.disk.file("t-0/00000000000000000000.timeindex").map(<[u8]>::len), Some(12));
}

fn checkpoint(world: &mut World) {
    world.settle();
    world.advance_time(2000);
    world.settle();
}

/// Returns the number of batches recovered for a log when both checkpoint files are lost.
fn batches_without_checkpoints(mut world: World, id: PartitionId) -> usize {
    world.settle();
    world.lose_checkpoints();
    world.restart();
    world.recover();
    assert!(world.faults.is_empty(), "{:?}", world.faults);
    world.read_all(id).unwrap().len()
}

#[test]
fn without_checkpoint_deleted_direct_batches_are_not_reported_missing() {
    for durability in [Durability::Fsync, Durability::Os] {
        let (mut world, id) = checkpointed_log(StoreConfig { durability, ..LARGE });
        for _ in 0..2 {
            world.append(id, 1, &[7; 1500]);
            world.settle();
        }
        checkpoint(&mut world);
        world.turn(alloc::vec![ModelChange::MoveStart(id, 1)]);
        world.settle();
        assert_eq!(world.disk.file("t-0/00000000000000000000.log"), None);
        world.append(id, 1, &[7; 10]);
        assert_eq!(batches_without_checkpoints(world, id), 2, "{durability:?}");
    }
}

#[test]
fn without_checkpoint_recreated_log_keeps_its_files() {
    let mut world = World::new(StoreConfig { journal_bytes: 1 << 16, ..SYNCED });
    let old = world.create(1, "t");
    world.turn(alloc::vec![ModelChange::Delete(old)]);
    let id = world.create(2, "t");
    for _ in 0..10 {
        world.append(id, 1, &[7; 200]);
        world.settle();
    }
    checkpoint(&mut world);
    world.append(id, 1, &[7; 1000]);
    assert_eq!(batches_without_checkpoints(world, id), 11);
}

#[test]
fn without_checkpoint_recovery_never_removes_only_copy_of_direct_batch() {
    const FIRST: &str = "t-0/00000000000000000000.log";
    for is_gone in [false, true] {
        let (mut world, id) = checkpointed_log(SYNCED);
        for value in [100, 1900] {
            world.append(id, 1, &alloc::vec![7; value]);
            world.settle();
        }
        world.lose_checkpoints();
        let path = FIRST.into();
        let corruption =
            if is_gone { FileOp::Remove { path } } else { FileOp::Truncate { path, length: 9 } };
        world.disk.perform(&corruption).unwrap();
        world.restart();
        world.settle();
        assert!(!world.faults.is_empty());
        assert!(world.disk.file("t-0/00000000000000000001.log").is_some(), "{is_gone}");
    }
}

#[test]
fn direct_write_is_not_confirmed_after_another_sync_has_failed() {
    let (mut world, id) = checkpointed_log(LARGE);
    world.append(id, 1, &[7; 1000]);
    world.flush();
    world.store.status.faulted = true;
    writes(&mut world);
    assert_eq!(world.confirmed[&id].end, 0);
}

#[test]
fn without_checkpoint_batch_at_the_log_start_survives_a_deleted_direct_write() {
    for steps in 0..40 {
        let (mut world, id) = checkpointed_log(SYNCED);
        for value in [10, 1000] {
            world.append(id, 1, &alloc::vec![7; value]);
            writes(&mut world);
        }
        world.advance_time(2000);
        world.settle();
        world.turn(alloc::vec![ModelChange::MoveStart(id, 2)]);
        writes(&mut world);
        for _ in 0..steps {
            let _ = world.step(1, None) || world.step(2, None);
        }
        world.append(id, 3, &[8; 10]);
        world.turn(alloc::vec![ModelChange::MoveStart(id, 3)]);
        writes(&mut world);
        world.lose_checkpoints();
        world.restart();
        world.recover();
        assert_eq!((world.confirmed[&id].start, world.confirmed[&id].end), (3, 5), "{steps}");
    }
}
