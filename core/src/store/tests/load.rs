//! What the storage says that it is busy with.

use alloc::vec::Vec;

use super::world::{CONFIG, World};
use crate::store::Load;

const JOURNAL: usize = 0;
const DATA: usize = 1;

/// The loads that follow one another while only these lanes work. In the end all do.
fn loads(lanes: &[usize], appends: usize) -> Vec<Load> {
    let mut world = World::new(CONFIG);
    let id = world.create(1, "t");
    world.settle();
    let mut loads = Vec::new();
    for _ in 0..appends {
        world.append(id, 1, &[7; 100]);
        world.flush();
        while lanes.iter().any(|lane| world.step(*lane, None)) {}
        loads.push(world.store.load());
    }
    world.settle();
    assert_eq!(world.store.load(), Load::default());
    loads.dedup();
    loads
}

#[test]
fn it_is_writing_until_a_turn_is_persisted() {
    assert_eq!(loads(&[], 1), [Load { is_writing: true, ..Load::default() }]);
}

#[test]
fn large_batches_get_half_of_the_room_for_waiting_turns() {
    let rooms: Vec<_> = loads(&[], 25).iter().map(|load| load.waiting_room_bytes).collect();
    assert!(matches!(rooms[..], [None, Some(3_000..4_096), .., Some(0)]), "{rooms:?}");
}

#[test]
fn it_is_crowded_when_batches_pile_up_in_front_of_their_segments() {
    let free = Load::default();
    assert_eq!(loads(&[JOURNAL], 10), [free, Load { is_crowded: true, ..free }]);
}

#[test]
fn a_slow_checkpoint_is_hurried_and_the_journals_end_is_kept_before_turns_have_to_wait() {
    let pressed = Load { is_pressed: true, ..Load::default() };
    let full = Load { is_full: true, ..pressed };
    let stalled = Load { is_writing: true, ..full };
    assert_eq!(loads(&[JOURNAL, DATA], 75)[..4], [Load::default(), pressed, full, stalled]);
}
