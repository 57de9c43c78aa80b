//! Large batches in their segments, and what the journal says of them.

use alloc::vec::Vec;

use super::world::{CONFIG, Change, World};
use crate::io::{FileError, FileOp};
use crate::store::testing::batch_at;
use crate::store::{Durability, StoreConfig};
use crate::types::PartitionId;

const LARGE: StoreConfig = StoreConfig { place_bytes_min: 300, ..CONFIG };

/// A log that a durable checkpoint knows.
fn known_log(config: StoreConfig) -> (World, PartitionId) {
    let mut world = World::new(config);
    let id = world.create(1, "t");
    world.settle();
    world.pass(2000);
    world.settle();
    assert_eq!(world.checkpoints, 2);
    (world, id)
}

/// Paths and lengths of the writes in front of the next turn's end, one after the other.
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
fn a_large_batch_is_written_once_and_the_journal_names_its_place() {
    let (mut world, id) = known_log(LARGE);
    world.append(id, 1, &[7; 1000]);
    let writes = writes(&mut world);
    let [(segment, bytes), (journal, frame)] = &writes[..] else { panic!("{writes:?}") };
    assert_eq!((&segment[..], *bytes), ("t-0/00000000000000000000.log", 1078));
    assert!(journal.starts_with("journal-") && *frame < 150, "{journal}: {frame}");
    assert_eq!(world.confirmed[&id].end, 1);
}

#[test]
fn a_small_batch_behind_a_placed_one_is_placed_until_a_checkpoint_has_both() {
    let (mut world, id) = known_log(LARGE);
    for (value, placed) in [(10, false), (1000, true), (10, true)] {
        world.append(id, 1, &alloc::vec![7; value]);
        assert_eq!(writes(&mut world).len(), 1 + usize::from(placed), "{value}");
    }
    world.pass(2000);
    world.settle();
    world.append(id, 1, &[7; 10]);
    assert_eq!(writes(&mut world).len(), 1, "the checkpoint has the others");
}

#[test]
fn what_the_log_has_not_written_yet_goes_along() {
    let (mut world, id) = known_log(LARGE);
    world.append(id, 1, &[7; 100]);
    writes(&mut world);
    world.append(id, 1, &[7; 1000]);
    assert_eq!(writes(&mut world)[0].1, 178 + 1078, "from the file's start");
    world.crash(u64::MAX);
    world.recover();
    assert_eq!(world.confirmed[&id].end, 2);
}

#[test]
fn a_new_log_needs_no_checkpoint_to_be_placed() {
    let mut world = World::new(LARGE);
    let id = world.create(1, "t");
    world.settle();
    world.append(id, 1, &[7; 10]);
    assert_eq!(writes(&mut world).len(), 1);
    for value in [900, 1000, 800] {
        world.append(id, 1, &alloc::vec![7; value]);
        assert_eq!(writes(&mut world).len(), 2, "{value}");
    }
    assert_eq!(world.checkpoints, 1, "the one that ended the start");
    for _ in 0..2 {
        world.crash(u64::MAX);
        world.recover();
        assert_eq!(world.read_all(id).unwrap().len(), 4);
    }
}

#[test]
fn a_new_log_with_placed_batches_takes_nothing_from_a_deleted_one_of_its_name() {
    let (mut world, old) = known_log(LARGE);
    for value in [1000, 900, 800, 700] {
        world.append(old, 1, &alloc::vec![7; value]);
        writes(&mut world);
    }
    world.turn(alloc::vec![Change::Delete(old)]);
    world.settle();
    let id = world.create(2, "t");
    world.settle();
    world.append(id, 1, &[8; 600]);
    writes(&mut world);
    // What was removed is there again, but for what the new log has written over.
    let left = ["00000000000000000002.log", "00000000000000000001.snapshot", "verdict-log-start"];
    for name in left {
        let path = crate::io::FilePath::from(alloc::format!("t-0/{name}"));
        let data = alloc::vec![bytes::Bytes::from_static(b"5")];
        let lane = crate::io::Lane::Data;
        let write = FileOp::Write { path, position: 0, data, sync: true, lane };
        world.disk.perform(&write).unwrap();
    }
    world.crash(u64::MAX);
    world.recover();
    assert_eq!(world.read_all(id).unwrap().len(), 1);
    world.lose_checkpoints();
    world.begin_life();
    world.recover();
    assert_eq!(world.read_all(id).unwrap().len(), 1);
}

#[test]
fn a_log_whose_journaled_batches_rolled_a_segment_asks_for_a_checkpoint_first() {
    let mut world = World::new(LARGE);
    let id = world.create(1, "t");
    world.settle();
    for _ in 0..9 {
        world.append(id, 1, &[7; 200]);
        writes(&mut world);
    }
    world.append(id, 1, &[7; 600]);
    assert_eq!(writes(&mut world).len(), 1, "where the last one lies the journal does not say");
    world.settle();
    assert_eq!(world.checkpoints, 2, "a sixteenth of the journal is used");
    world.append(id, 1, &[7; 600]);
    assert_eq!(writes(&mut world).len(), 2);
}

#[test]
fn a_failed_write_of_a_segment_fails_the_turns_that_wait_for_it() {
    let (mut world, id) = known_log(LARGE);
    world.append(id, 1, &[7; 1000]);
    world.flush();
    world.step(0, Some(FileError::NoSpace));
    assert_eq!(world.failures.len(), 1);
    assert_eq!(world.memory[&id].end, 0);
    world.pass(200);
    world.append(id, 1, &[8; 900]);
    world.settle();
    assert_eq!(world.confirmed[&id].end, 1);
}

#[test]
fn frames_of_a_failed_write_are_gone_before_their_places_are_written_again() {
    let (mut world, id) = known_log(LARGE);
    world.append(id, 1, &[7; 1000]);
    world.flush();
    world.step(0, None);
    world.step(2, None);
    // All of it is written, and the disk says it is full.
    let Some(FileOp::Write { path, position, data, lane, .. }) = world.next_op(0).cloned() else {
        panic!("the journal's write is next");
    };
    let sync = true;
    world.disk.perform(&FileOp::Write { path, position, data, sync, lane }).unwrap();
    world.step(0, Some(FileError::NoSpace));
    world.append(id, 1, &[8; 900]);
    world.flush();
    // The frame that covers it, then the segment, and the machine stops.
    world.step(0, None);
    world.step(0, None);
    world.crash(u64::MAX);
    world.recover();
    assert_eq!(world.confirmed[&id].end, 0);
}

#[test]
fn a_start_takes_placed_batches_over_a_rolled_segment_for_what_they_are() {
    let (mut world, id) = known_log(LARGE);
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
fn a_place_that_lost_its_batch_is_damage_with_fsync_and_the_journals_end_without() {
    for durability in [Durability::Fsync, Durability::Os] {
        let (mut world, id) = known_log(StoreConfig { durability, ..LARGE });
        let other = world.create(2, "u");
        for (id, value) in [(id, 1000), (id, 800), (other, 10)] {
            world.append(id, 1, &alloc::vec![7; value]);
            writes(&mut world);
        }
        world.disk.damage("t-0/00000000000000000000.log", |bytes| bytes[1500] ^= 1);
        world.begin_life();
        world.settle();
        let ends: Vec<_> = world.recovered.iter().map(|log| (log.id, log.log_end)).collect();
        if durability == Durability::Fsync {
            assert_eq!(ends, [(other, 1)], "the log is not served");
            assert_eq!(world.faults.len(), 1);
        } else {
            assert_eq!(ends, [(id, 1), (other, 0)], "turns up to the one that is not whole");
            assert!(world.faults.is_empty());
        }
    }
}

#[test]
fn what_an_unsynced_turn_lost_is_no_damage_to_a_broker_that_syncs_by_now() {
    let (mut world, id) = known_log(StoreConfig { durability: Durability::Os, ..LARGE });
    let other = world.create(2, "u");
    for (id, value) in [(id, 1000), (id, 800), (other, 10)] {
        world.append(id, 1, &alloc::vec![7; value]);
        writes(&mut world);
    }
    world.disk.damage("t-0/00000000000000000000.log", |bytes| bytes[1500] ^= 1);
    world.config.durability = Durability::Fsync;
    world.begin_life();
    world.settle();
    assert_eq!(world.faults, Vec::<alloc::string::String>::new());
    let ends: Vec<_> = world.recovered.iter().map(|log| (log.id, log.log_end)).collect();
    assert_eq!(ends, [(id, 1), (other, 0)], "turns up to the one that is not whole");
}

#[test]
fn a_place_in_a_log_that_was_deleted_since_need_not_be_there() {
    let (mut world, id) = known_log(LARGE);
    world.append(id, 1, &[7; 1000]);
    writes(&mut world);
    world.turn(alloc::vec![Change::Delete(id)]);
    world.settle();
    world.begin_life();
    world.recover();
    assert!(world.confirmed.is_empty());
}

#[test]
fn a_turn_with_large_batches_for_two_logs_is_there_whole_or_not_at_all() {
    for stop in 0..4 {
        let (mut world, a) = known_log(LARGE);
        let b = world.create(2, "u");
        world.settle();
        world.pass(2000);
        world.settle();
        let block = || batch_at(0, 1, &[7; 500], 1000);
        world.turn(alloc::vec![Change::Append(a, block()), Change::Append(b, block())]);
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
fn without_a_checkpoint_the_journals_batch_counts_and_not_what_a_failed_turn_left_in_its_place() {
    let (mut world, id) = known_log(LARGE);
    world.append(id, 3, &[7; 1000]);
    world.flush();
    world.step(0, None);
    world.step(2, None);
    world.step(0, Some(FileError::NoSpace));
    world.append(id, 1, &[8; 10]);
    world.settle();
    assert_eq!(world.confirmed[&id].end, 1, "it is in the journal");
    world.lose_checkpoints();
    world.begin_life();
    world.recover();
    assert_eq!(world.confirmed[&id].end, 1);
}

#[test]
fn a_checkpoint_without_durability_covers_the_places_that_its_turns_name_in_other_logs() {
    for random in 0..8 {
        let mut world = World::new(StoreConfig { durability: Durability::Os, ..LARGE });
        // More than a checkpoint works on at once: the last one is described late.
        let logs: Vec<_> = (0..18).map(|n| world.create(n, &alloc::format!("t{n}"))).collect();
        world.settle();
        world.pass(2000);
        world.settle();
        for id in &logs[..17] {
            world.append(*id, 1, &[7; 10]);
        }
        world.flush();
        while world.step(0, None) {}
        world.pass(2000);
        assert!(world.store.checkpoints.current.is_some(), "it has begun");
        let (late, unchanged) = (logs[16], logs[17]);
        let small = Change::Append(late, batch_at(1, 1, &[7; 10], 1000));
        let large = Change::Append(unchanged, batch_at(0, 1, &[7; 1000], 1000));
        world.turn(alloc::vec![small, large]);
        world.flush();
        while world.step(0, None) {}
        assert_eq!(world.confirmed[&unchanged].end, 1);
        world.settle();
        world.crash(random << 60);
        world.recover();
        assert_eq!(world.confirmed[&late].end, 2, "it was in the checkpoint");
        assert_eq!(world.confirmed[&unchanged].end, 1, "it is of the same turn");
    }
}

#[test]
fn log_deleted_during_a_cleaning_stays_deleted_after_power_loss() {
    for random in 0..16 {
        let (mut world, cleaned) = known_log(StoreConfig { durability: Durability::Os, ..LARGE });
        let deleted = world.create(2, "u");
        world.append(deleted, 1, &[7; 10]);
        world.settle();
        world.pass(2000);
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
        world.turn(alloc::vec![Change::Delete(deleted)]);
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
fn what_is_placed_and_deleted_since_is_there_until_a_checkpoint_has_its_producers() {
    for (records_before, random) in [(0, 0), (0, u64::MAX), (1, 0), (1, u64::MAX)] {
        let (mut world, id) = known_log(LARGE);
        if records_before > 0 {
            world.append(id, records_before, &[7; 10]);
            world.settle();
            world.pass(2000);
            world.settle();
        }
        world.append(id, 1, &[7; 1000]);
        world.settle();
        let end = world.confirmed[&id].end;
        world.turn(alloc::vec![Change::MoveStart(id, end)]);
        world.settle();
        // The second start finds what the first one left when it died in its middle.
        world.begin_life();
        for _ in 0..40 {
            world.step(1, None);
        }
        world.crash(random);
        world.recover();
        let [log] = &world.recovered[..] else { panic!("one log") };
        let mut batches = log.tail.iter().map(|batch| batch.header.base_offset);
        assert_eq!(batches.next_back(), Some(end - 1), "{records_before} {random}");
    }
}

#[test]
fn what_a_start_is_told_of_placed_batches_outlasts_their_records() {
    let (mut world, id) = known_log(LARGE);
    for value in [10, 1000, 900, 800, 700] {
        world.append(id, 1, &alloc::vec![7; value]);
        writes(&mut world);
    }
    let checkpoints = world.checkpoints;
    world.turn(alloc::vec![Change::MoveStart(id, 5)]);
    world.settle();
    assert_eq!(world.checkpoints, checkpoints);
    world.crash(u64::MAX);
    world.recover();
    let log = world.recovered.iter().find(|log| log.id == id).expect("it was recovered");
    let told: Vec<_> = log.tail.iter().map(|batch| batch.header.base_offset).collect();
    assert_eq!(told, [0, 1, 2, 3, 4], "their producers are to be remembered");
}

#[test]
fn a_segment_that_a_placed_batch_closed_has_its_newest_time_in_its_index_after_a_crash() {
    let (mut world, id) = known_log(LARGE);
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
    world.pass(2000);
    world.settle();
}

/// How many batches a start finds of a log when both checkpoint files are lost.
fn batches_without_checkpoints(mut world: World, id: PartitionId) -> usize {
    world.settle();
    world.lose_checkpoints();
    world.begin_life();
    world.recover();
    assert!(world.faults.is_empty(), "{:?}", world.faults);
    world.read_all(id).unwrap().len()
}

#[test]
fn placed_batches_that_were_deleted_are_not_missed_when_the_checkpoint_is_lost() {
    for durability in [Durability::Fsync, Durability::Os] {
        let (mut world, id) = known_log(StoreConfig { durability, ..LARGE });
        for _ in 0..2 {
            world.append(id, 1, &[7; 1500]);
            world.settle();
        }
        checkpoint(&mut world);
        world.turn(alloc::vec![Change::MoveStart(id, 1)]);
        world.settle();
        assert_eq!(world.disk.file("t-0/00000000000000000000.log"), None);
        world.append(id, 1, &[7; 10]);
        assert_eq!(batches_without_checkpoints(world, id), 2, "{durability:?}");
    }
}

#[test]
fn a_log_that_followed_a_namesake_keeps_its_files_when_the_checkpoint_is_lost() {
    let mut world = World::new(StoreConfig { journal_bytes: 1 << 16, ..LARGE });
    let old = world.create(1, "t");
    world.turn(alloc::vec![Change::Delete(old)]);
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
fn a_start_without_a_checkpoint_never_removes_the_only_copy_of_a_placed_batch() {
    const FIRST: &str = "t-0/00000000000000000000.log";
    for is_gone in [false, true] {
        let (mut world, id) = known_log(LARGE);
        for value in [100, 1900] {
            world.append(id, 1, &alloc::vec![7; value]);
            world.settle();
        }
        world.lose_checkpoints();
        let path = FIRST.into();
        let harm =
            if is_gone { FileOp::Remove { path } } else { FileOp::Truncate { path, length: 9 } };
        world.disk.perform(&harm).unwrap();
        world.begin_life();
        world.settle();
        assert!(!world.faults.is_empty());
        assert!(world.disk.file("t-0/00000000000000000001.log").is_some(), "{is_gone}");
    }
}
