//! Tests the enlargement of the journal files.

use super::disk_full::settle_without_space;
use crate::GrowthLimits;
use crate::files::JOURNAL;
use crate::io::{FileError, FileOp};
use crate::journal::end_marker::file_length;
use crate::testing::world::{CONFIG, ModelChange, World};

const BYTES_MAX: u64 = 4 * CONFIG.journal_bytes;
const DATA_QUEUE: usize = 1;

fn world() -> World {
    let mut world = World::new(CONFIG);
    world.store.allow_growth(GrowthLimits {
        journal_bytes: BYTES_MAX,
        cache_bytes: 0,
        batch_bytes: BYTES_MAX,
        request_bytes: 0,
    });
    world.create(0, "t");
    world.settle();
    world
}

fn lengths(world: &World) -> [u64; 2] {
    JOURNAL.map(|name| world.disk.file(name).unwrap().len() as u64)
}

/// Writes about `bytes` bytes to the journal, and returns the number of checkpoints that they caused.
fn write(world: &mut World, bytes: u64) -> u32 {
    let before = world.checkpoints;
    for _ in 0..bytes / 1_000 {
        world.append(World::id(0), 1, &[7; 850]);
        world.settle();
    }
    world.checkpoints - before
}

#[test]
fn grown_journal_needs_fewer_checkpoints() {
    let mut world = world();
    write(&mut world, 2 * CONFIG.journal_bytes);
    assert_eq!(lengths(&world), [file_length(BYTES_MAX); 2]);
    assert!(write(&mut world, 3 * BYTES_MAX) <= 3);
}

#[test]
fn start_returns_the_excess_of_a_grown_journal() {
    let mut world = world();
    write(&mut world, 2 * CONFIG.journal_bytes);
    world.store.stop();
    world.settle();
    world.restart();
    world.recover();
    assert_eq!(lengths(&world), [file_length(CONFIG.journal_bytes); 2]);
    assert_eq!(world.faults, [""; 0]);
}

#[test]
fn periodic_checkpoint_does_not_enlarge_the_journal() {
    let mut world = world();
    world.advance_time(2 * CONFIG.checkpoint_interval_ms);
    world.settle();
    assert_eq!(lengths(&world), [file_length(CONFIG.journal_bytes); 2]);
}

#[test]
fn turns_beyond_the_configured_size_survive_a_power_loss() {
    for thousands in (8..60).step_by(3) {
        let mut world = world();
        write(&mut world, thousands * 1_000);
        world.crash(thousands);
        world.recover();
        assert_eq!(world.faults, [""; 0]);
    }
}

#[test]
fn failed_allocation_frees_the_space_and_keeps_the_size() {
    let mut world = world();
    let is_second =
        |op: &FileOp| matches!(op, FileOp::Allocate { path, .. } if path.as_str() == JOURNAL[1]);
    while !world.next_op(DATA_QUEUE).is_some_and(is_second) {
        if !(0..3).any(|queue| world.step(queue, None)) {
            world.append(World::id(0), 1, &[7; 850]);
            world.flush();
        }
    }
    world.step(DATA_QUEUE, Some(FileError::NoSpace));
    write(&mut world, BYTES_MAX);
    assert_eq!(lengths(&world), [file_length(CONFIG.journal_bytes); 2]);
    assert_eq!(world.failures, []);
}

#[test]
fn grown_journal_accepts_deletions_after_a_restart_without_space() {
    let mut world = world();
    write(&mut world, 2 * CONFIG.journal_bytes);
    world.advance_time(CONFIG.checkpoint_interval_ms);
    world.settle();
    for _ in 0..48 {
        world.append(World::id(0), 1, &[7; 850]);
        settle_without_space(&mut world);
    }
    world.restart();
    settle_without_space(&mut world);
    // The first write has failed during recovery. The journal resumes when its retry fails.
    world.advance_time(CONFIG.retry_ms);
    settle_without_space(&mut world);
    assert!(world.ready && world.store.is_disk_full());
    world.turn(alloc::vec![ModelChange::MoveStart(World::id(0), 20)]);
    settle_without_space(&mut world);
    assert_eq!(world.failures, []);
    assert_eq!(world.store.log_range(World::id(0)).unwrap().0, 20);
}

#[test]
fn journal_grows_for_a_batch_that_exceeds_its_files() {
    let mut world = world();
    world.append(World::id(0), 1, b"before");
    world.append(World::id(0), 1, &alloc::vec![7; 3 * CONFIG.journal_bytes as usize]);
    world.append(World::id(0), 1, b"after");
    world.store.stop();
    world.settle();
    assert_eq!(world.confirmed[&World::id(0)].batches.len(), 3);
    world.restart();
    world.recover();
}

#[test]
fn large_batch_is_recovered_from_the_journal_after_a_crash() {
    let mut world = world();
    world.append(World::id(0), 1, &alloc::vec![7; 3 * CONFIG.journal_bytes as usize]);
    world.flush();
    while world.confirmed[&World::id(0)].batches.is_empty() {
        assert!((0..3).any(|queue| world.step(queue, None)));
    }
    world.crash(1);
    world.recover();
    assert_eq!(world.read_all(World::id(0)).unwrap().len(), 1);
}

#[test]
fn large_batch_fails_if_the_journal_cannot_grow() {
    let mut world = world();
    world.append(World::id(0), 1, &alloc::vec![7; 3 * CONFIG.journal_bytes as usize]);
    world.flush();
    while !matches!(world.next_op(DATA_QUEUE), Some(FileOp::Allocate { .. })) {
        assert!(world.step(DATA_QUEUE, None) || world.step(0, None));
    }
    world.step(DATA_QUEUE, Some(FileError::NoSpace));
    world.settle();
    assert_eq!(world.failures, [crate::StorageError::NoSpace]);
    world.append(World::id(0), 1, b"fits");
    world.settle();
    assert_eq!(world.confirmed[&World::id(0)].batches.len(), 1);
}
