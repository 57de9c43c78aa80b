//! Tests the recovery outcome of a log for every row of the table in [`crate::store::start`].

use alloc::vec::Vec;

use super::world::{CONFIG, Change, World};
use crate::store::{Durability, StoreConfig};
use crate::types::Offset;

/// The source from which the log is known.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Known {
    Checkpoint,
    Journal,
    Files,
}

/// The log's entries in the journal's tail.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Tail {
    Nothing,
    /// Two batches.
    Batches,
    /// References to two batches that are in the segment.
    References,
    Deletion,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Becomes {
    /// Served up to this offset.
    Served(Offset),
    /// The log exists but is offline.
    NotServed,
    /// There is no such log.
    Gone,
}

type Damage = fn(&mut Vec<u8>);

/// The file has more bytes than were persisted.
const LONGER: Damage = |bytes| bytes.extend([1; 50]);
/// Only the first batch is left.
const SHORT: Damage = |bytes| bytes.truncate(200);
/// The last batch is torn.
const TORN: Damage = |bytes| {
    bytes.pop();
};
const NONE: Damage = |_| {};

/// Recovers a log that either has three checkpointed batches or was created after the last
/// checkpoint.
fn start(known: Known, tail: Tail, damage: Damage, durability: Durability) -> Becomes {
    let place_bytes_min = if tail == Tail::References { 1 } else { u64::MAX };
    let mut world = World::new(StoreConfig { durability, place_bytes_min, ..CONFIG });
    let id = world.create(1, "t");
    world.settle();
    if known != Known::Journal {
        for _ in 0..3 {
            world.append(id, 1, &[1; 60]);
            world.settle();
        }
        world.pass(2_000);
        world.settle();
    }
    match tail {
        Tail::Nothing => {}
        Tail::Batches | Tail::References => {
            for _ in 0..2 {
                world.append(id, 1, &[1; 60]);
                world.settle();
            }
        }
        Tail::Deletion => {
            world.turn(alloc::vec![Change::Delete(id)]);
            // The turn is persisted, and the process crashes before the directory is removed.
            world.store.flush();
            world.poll();
            assert!(world.step(0, None));
        }
    }
    if known == Known::Files {
        world.lose_checkpoints();
        if tail == Tail::Nothing {
            world.lose_journal();
        }
    }
    let segment = "t-0/00000000000000000000.log";
    if world.disk.file(segment).is_some() {
        world.disk.damage(segment, damage);
    }
    world.begin_life();
    world.settle();
    let served = world.recovered.iter().find(|log| log.id == id);
    match served {
        Some(log) => {
            let end = log.log_end;
            assert_eq!(world.read_all(id).map(|batches| batches.len() as Offset), Ok(end));
            Becomes::Served(end)
        }
        None if world.faults.is_empty() => Becomes::Gone,
        None => Becomes::NotServed,
    }
}

#[test]
fn recovery_outcome_matches_documented_table() {
    use Becomes::{Gone, NotServed, Served};
    use Durability::{Fsync, Os};
    for (known, tail, damage, with_fsync, with_os) in [
        (Known::Checkpoint, Tail::Nothing, NONE, Served(3), Served(3)),
        (Known::Checkpoint, Tail::Nothing, LONGER, Served(3), Served(3)),
        (Known::Checkpoint, Tail::Nothing, SHORT, NotServed, NotServed),
        (Known::Checkpoint, Tail::Batches, NONE, Served(5), Served(5)),
        (Known::Checkpoint, Tail::Batches, LONGER, Served(5), Served(5)),
        (Known::Checkpoint, Tail::Batches, SHORT, NotServed, NotServed),
        (Known::Checkpoint, Tail::References, NONE, Served(5), Served(5)),
        (Known::Checkpoint, Tail::References, LONGER, Served(5), Served(5)),
        (Known::Checkpoint, Tail::References, TORN, NotServed, Served(4)),
        (Known::Checkpoint, Tail::Deletion, NONE, Gone, Gone),
        (Known::Journal, Tail::Nothing, NONE, Served(0), Served(0)),
        (Known::Journal, Tail::Batches, NONE, Served(2), Served(2)),
        (Known::Journal, Tail::Batches, SHORT, Served(2), Served(2)),
        (Known::Journal, Tail::References, NONE, Served(2), Served(2)),
        (Known::Journal, Tail::References, TORN, NotServed, Served(1)),
        (Known::Files, Tail::Nothing, NONE, Served(3), Served(3)),
        (Known::Files, Tail::Nothing, LONGER, Served(3), Served(3)),
        (Known::Files, Tail::Nothing, SHORT, NotServed, NotServed),
        (Known::Files, Tail::Batches, NONE, Served(5), Served(5)),
        (Known::Files, Tail::Batches, SHORT, Served(5), Served(5)),
    ] {
        for (durability, becomes) in [(Fsync, with_fsync), (Os, with_os)] {
            let found = start(known, tail, damage, durability);
            assert_eq!(found, becomes, "{known:?}, {tail:?}, {durability:?}");
        }
    }
}
