//! Tests the store's load indicators.

use alloc::vec::Vec;

use super::world::{CONFIG, World};
use crate::store::Load;

const JOURNAL: usize = 0;
const DATA: usize = 1;

/// Returns the sequence of distinct loads while only these I/O queues make progress. Afterwards all
/// queues are drained.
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
fn is_writing_is_set_until_turn_is_persisted() {
    assert_eq!(loads(&[], 1), [Load { is_writing: true, ..Load::default() }]);
}

#[test]
fn large_batches_may_use_half_of_the_turn_queue() {
    let rooms: Vec<_> = loads(&[], 25).iter().map(|load| load.waiting_room_bytes).collect();
    assert!(matches!(rooms[..], [None, Some(3_000..4_096), .., Some(0)]), "{rooms:?}");
}

#[test]
fn is_crowded_is_set_when_unwritten_batches_accumulate() {
    let free = Load::default();
    assert_eq!(loads(&[JOURNAL], 10), [free, Load { is_crowded: true, ..free }]);
}

#[test]
fn slow_checkpoint_reports_pressed_then_full_before_turns_stall() {
    let pressed = Load { is_pressed: true, ..Load::default() };
    let full = Load { is_full: true, ..pressed };
    let stalled = Load { is_writing: true, ..full };
    assert_eq!(loads(&[JOURNAL, DATA], 75)[..4], [Load::default(), pressed, full, stalled]);
}
