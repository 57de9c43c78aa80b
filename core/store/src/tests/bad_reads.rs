//! Tests that a bad read changes nothing, and that damage is forgotten once its file is intact again.

use alloc::vec::Vec;

use crate::StoreConfig;
use crate::testing::world::{BadRead, CONFIG, World};
use crate::types::PartitionId;

const FIRST_SEGMENT: &str = "t-0/00000000000000000000.log";
/// The base offset, the leader epoch and a record of a batch.
const POSITIONS: [usize; 3] = [7, 14, 100];

/// Returns a restarted store whose log has several segments.
fn filled() -> (World, PartitionId) {
    let mut world = World::new(StoreConfig { cache_bytes: 0, ..CONFIG });
    let id = world.create(1, "t");
    world.settle();
    for value in 0..60 {
        world.append(id, 1, &[value; 60]);
        world.settle();
    }
    world.store.stop();
    world.settle();
    world.restart();
    // A comparison with the model would read the segments, after which they are sent unread.
    world.settle();
    (world, id)
}

fn segment_bytes(world: &World) -> Vec<u8> {
    let paths = world.disk.paths().filter(|path| path.starts_with("t-0/") && path.contains(".log"));
    paths.flat_map(|path| world.disk.file(path).unwrap().to_vec()).collect()
}

/// Runs `action` after `prepare`, with each of its reads going bad in turn. It must find no damage,
/// and leave the same segments as without a fault.
fn assert_no_effect(
    positions: &[usize],
    prepare: impl Fn(&mut World, PartitionId),
    action: impl Fn(&mut World, PartitionId),
) {
    let run = |bad_read| {
        let (mut world, id) = filled();
        prepare(&mut world, id);
        world.bad_read = bad_read;
        action(&mut world, id);
        let has_happened = world.bad_read.take().is_none();
        let damage: Vec<_> = world.store.damage().since(0).cloned().collect();
        (has_happened, damage, segment_bytes(&world))
    };
    let (_, expected_damage, expected) = run(None);
    for &position in positions {
        for after in 0.. {
            let (has_happened, damage, segments) = run(Some(BadRead { after, position }));
            assert_eq!(damage, expected_damage, "byte {position} of read {after}");
            assert!(segments == expected, "byte {position} of read {after}");
            if !has_happened {
                assert!(after > 0, "the action reads nothing");
                break;
            }
        }
    }
}

fn append_without_checkpoint(world: &mut World, id: PartitionId) {
    for value in 0..3 {
        world.append(id, 1, &[value; 60]);
        world.settle();
    }
}

fn recover(world: &mut World, _: PartitionId) {
    world.restart();
    world.settle();
    // The comparison with the model reads as a consumer does, which cannot verify every byte.
    let pending = world.bad_read.take();
    world.recover();
    world.bad_read = pending;
}

#[test]
fn bad_read_does_not_fail_a_consumer() {
    assert_no_effect(
        &[100],
        |_, _| {},
        |world, id| assert_eq!(world.read_all(id).unwrap().len(), 60),
    );
}

#[test]
fn bad_read_does_not_change_a_recovery() {
    assert_no_effect(&[0, 7, 14, 30, 100, 250, usize::MAX], append_without_checkpoint, recover);
}

#[test]
fn bad_read_does_not_change_a_recovery_without_a_checkpoint() {
    assert_no_effect(&POSITIONS, |world, _| world.lose_checkpoints(), recover);
}

#[test]
fn bad_read_is_not_stored_by_a_compaction_and_does_not_end_it() {
    let compact = |world: &mut World, id| {
        for _ in 0..2 {
            world.clean(id);
            world.settle();
        }
        assert!(world.cleanings.1 > 0);
    };
    assert_no_effect(&POSITIONS, |_, _| {}, compact);
}

#[test]
fn segment_that_is_put_back_is_forgotten_and_compacted() {
    let (mut world, id) = filled();
    world.disk.corrupt(FIRST_SEGMENT, |bytes| bytes[100] ^= 1);
    let corrupt = segment_bytes(&world);
    assert!(world.read_all(id).is_err());
    for _ in 0..3 {
        world.clean(id);
        world.advance_time(10_000);
        world.settle();
    }
    assert_eq!((world.store.damage().since(0).count(), world.cleanings.1), (1, 0));
    assert!(segment_bytes(&world) == corrupt);

    world.disk.corrupt(FIRST_SEGMENT, |bytes| bytes[100] ^= 1);
    world.advance_time(10_000);
    world.settle();
    assert_eq!(world.store.damage().since(0).count(), 0);
    assert_eq!(world.read_all(id).unwrap().len(), 60);
    world.clean(id);
    world.settle();
    assert_eq!(world.cleanings.1, 1);
}
