//! Tests zero-copy reads. [`World::find`] resolves their file regions, so the other store tests
//! also compare them with what was appended.

use alloc::vec::Vec;

use super::world::{CONFIG, Change, SEGMENT_BYTES, World};
use crate::io::FileRun;
use crate::store::{Batches, ReadOutcome, StorageError, StoreConfig, Wanted};
use crate::types::{Offset, PartitionId};

const ROOMY: StoreConfig = StoreConfig { cache_bytes: 1 << 20, ..CONFIG };
const TIGHT: StoreConfig = StoreConfig { cache_bytes: 0, ..CONFIG };
const LOG: &str = "t-0/00000000000000000000.log";
/// Size of each batch in these tests.
const BATCH: u64 = 178;

fn world_of(config: StoreConfig, batches: usize) -> (World, PartitionId) {
    let mut world = World::new(config);
    let id = world.create(1, "t");
    for _ in 0..batches {
        world.append(id, 1, &[7; 100]);
        world.settle();
    }
    (world, id)
}

/// Restarts a store with eight batches, after applying `change` to their segment.
fn started_again(change: impl FnOnce(&mut Vec<u8>)) -> (World, PartitionId) {
    let (mut world, id) = world_of(TIGHT, 8);
    world.store.stop();
    world.settle();
    world.disk.damage(LOG, change);
    world.begin_life();
    world.settle();
    (world, id)
}

fn wanted(offset: Offset) -> Wanted {
    Wanted { may_be_unread: true, ..Wanted::all(offset, i64::MAX, u32::MAX) }
}

/// Returns the result of a read that completes without file I/O.
fn at_once(world: &mut World, id: PartitionId, wanted: Wanted) -> Option<Batches> {
    match world.store.read(id, wanted) {
        ReadOutcome::Ready(found) => Some(found),
        ReadOutcome::Pending(_) => None,
        ReadOutcome::Error(error) => panic!("{error:?}"),
    }
}

fn run_of(world: &World, id: PartitionId, found: &Batches) -> Option<FileRun> {
    world.store.file_run(id, found.unread?)
}

#[test]
fn written_batches_are_zero_copy_and_the_rest_comes_from_cache() {
    // With a large cache, the last two batches stay unwritten until a third arrives.
    for (config, in_file) in [(ROOMY, 3), (TIGHT, 5)] {
        let (mut world, id) = world_of(config, 5);
        let written = world.disk.file(LOG).unwrap().len() as u64;
        assert_eq!(written, in_file * BATCH);
        for offset in 0..3 {
            let found =
                at_once(&mut world, id, wanted(offset)).expect("the read needs no file I/O");
            assert_eq!((found.bytes() as u64, found.end), ((5 - offset as u64) * BATCH, 5));
            let run = run_of(&world, id, &found).unwrap();
            let position = offset as u64 * BATCH;
            assert_eq!((run.path.as_str(), run.position), (LOG, position));
            assert_eq!(run.length, written - position);
        }
        let last = at_once(&mut world, id, wanted(4)).unwrap();
        assert_eq!((last.unread.is_some(), last.bytes() as u64), (in_file == 5, BATCH));
    }
}

#[test]
fn file_region_respects_bound_and_max_bytes() {
    for config in [ROOMY, TIGHT] {
        let (mut world, id) = world_of(config, 9);
        for (bound, max_bytes, batches) in [
            (i64::MAX, 2 * BATCH, 2),
            (i64::MAX, 3 * BATCH - 1, 2),
            (3, 5 * BATCH, 3),
            (1, 5 * BATCH, 1),
            (i64::MAX, BATCH, 1),
        ] {
            let max_bytes = max_bytes as u32;
            let found = at_once(&mut world, id, Wanted { bound, max_bytes, ..wanted(0) }).unwrap();
            assert_eq!((found.bytes() as u64, found.end), (batches * BATCH, batches as i64));
            assert!(found.unread.is_some());
        }
        let small = Wanted { max_bytes: 1, ..wanted(2) };
        let found = world.find(id, 2, i64::MAX, 1).unwrap();
        let bytes = found.parts.concat().len() as u64;
        assert_eq!((bytes, found.end), (BATCH, 3), "the first batch is returned despite the limit");
        let none = Wanted { at_least_one: false, ..small };
        assert!(at_once(&mut world, id, none).is_none_or(|found| found.bytes() == 0));
    }
}

#[test]
fn segment_is_verified_once_after_restart_then_zero_copy() {
    let (mut world, id) = started_again(|_| {});
    assert_eq!(
        at_once(&mut world, id, wanted(0)),
        None,
        "the segment has not been verified since the restart"
    );
    let first = world.find(id, 0, i64::MAX, u32::MAX).unwrap();
    for offset in 0..first.end {
        let found = at_once(&mut world, id, wanted(offset)).expect("the segment has been verified");
        assert!(found.unread.is_some(), "from {offset}");
    }
}

#[test]
fn corruption_before_restart_is_detected_before_zero_copy() {
    let (mut world, id) = started_again(|bytes| bytes[BATCH as usize + 100] ^= 1);
    let mut find = |offset| world.find(id, offset, i64::MAX, u32::MAX).map(|found| found.end);
    assert_eq!(find(0), Err(StorageError::Corrupt));
    assert_eq!(find(0), Ok(1), "the batch before the corrupt one was verified");
    assert_eq!(find(1), Err(StorageError::Corrupt));
}

#[test]
fn zero_copy_reads_name_the_correct_segment_file() {
    for config in [ROOMY, TIGHT] {
        let (mut world, id) = world_of(config, 40);
        let runs: Vec<_> = (0..40)
            .filter_map(|offset| {
                let found = at_once(&mut world, id, wanted(offset))?;
                run_of(&world, id, &found)
            })
            .collect();
        let paths: alloc::collections::BTreeSet<_> = runs.into_iter().map(|run| run.path).collect();
        assert!(paths.len() > 40 * 160 / SEGMENT_BYTES as usize, "{paths:?}");
    }
}

#[test]
fn reads_below_minimum_size_are_not_zero_copy() {
    let least = 3 * BATCH;
    let (mut world, id) = world_of(StoreConfig { unread_bytes_min: least, ..ROOMY }, 12);
    let mut found = |max_bytes| {
        let wanted = Wanted { max_bytes, ..wanted(0) };
        at_once(&mut world, id, wanted).unwrap().unread.map(|place| place.length)
    };
    assert_eq!(found(least as u32 - 1), None);
    assert_eq!(found(least as u32), Some(least));
}

#[test]
fn cleaned_or_deleted_log_is_not_served_zero_copy() {
    let (mut world, id) = world_of(ROOMY, 40);
    let found = at_once(&mut world, id, wanted(20)).unwrap();
    assert!(run_of(&world, id, &found).is_some());
    world.clean(id);
    world.settle();
    assert_eq!(world.cleanings, (1, 1));
    assert_eq!(run_of(&world, id, &found), None);
    let now = world.find(id, 20, i64::MAX, u32::MAX).unwrap();
    assert_eq!(now.unread, None, "new reads of a cleaned segment are not zero-copy");

    let (mut world, id) = world_of(ROOMY, 5);
    let found = at_once(&mut world, id, wanted(0)).unwrap();
    world.turn(alloc::vec![Change::Delete(id)]);
    world.settle();
    assert_eq!(run_of(&world, id, &found), None);
}
