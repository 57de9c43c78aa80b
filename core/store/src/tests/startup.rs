//! Tests the recovery outcome of a log for every row of the table in [`crate::recovery`].

use alloc::vec::Vec;

use crate::testing::world::{CONFIG, ModelChange, World};
use crate::types::Offset;
use crate::{Durability, StoreConfig};

/// The source from which the log is known.
#[derive(Clone, Copy, Debug, PartialEq)]
enum KnownFrom {
    Checkpoint,
    Journal,
    Files,
}

/// The log's entries in the journal's tail.
#[derive(Clone, Copy, Debug, PartialEq)]
enum JournalTailKind {
    Nothing,
    /// Two batches.
    Batches,
    /// References to two batches that are in the segment.
    References,
    Deletion,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum LogRecoveryOutcome {
    /// Served up to this offset.
    Served(Offset),
    /// The log exists but is offline.
    NotServed,
    /// There is no such log.
    Gone,
}

type Corruption = fn(&mut Vec<u8>);

/// The file has more bytes than were persisted.
const LONGER: Corruption = |bytes| bytes.extend([1; 50]);
/// Only the first batch is left.
const SHORT: Corruption = |bytes| bytes.truncate(200);
/// The last batch is torn.
const TORN: Corruption = |bytes| {
    bytes.pop();
};
const NONE: Corruption = |_| {};

/// Recovers a log that either has three checkpointed batches or was created after the last
/// checkpoint.
fn recover_log(
    known: KnownFrom,
    tail: JournalTailKind,
    corruption: Corruption,
    durability: Durability,
) -> LogRecoveryOutcome {
    let direct_write_bytes_min = if tail == JournalTailKind::References { 1 } else { u64::MAX };
    let mut world = World::new(StoreConfig { durability, direct_write_bytes_min, ..CONFIG });
    let id = world.create(1, "t");
    world.settle();
    if known != KnownFrom::Journal {
        for _ in 0..3 {
            world.append(id, 1, &[1; 60]);
            world.settle();
        }
        world.advance_time(2_000);
        world.settle();
    }
    match tail {
        JournalTailKind::Nothing => {}
        JournalTailKind::Batches | JournalTailKind::References => {
            for _ in 0..2 {
                world.append(id, 1, &[1; 60]);
                world.settle();
            }
        }
        JournalTailKind::Deletion => {
            world.turn(alloc::vec![ModelChange::Delete(id)]);
            // The turn is persisted, and the process crashes before the directory is removed.
            world.store.flush();
            world.poll();
            assert!(world.step(0, None));
        }
    }
    if known == KnownFrom::Files {
        world.lose_checkpoints();
        if tail == JournalTailKind::Nothing {
            world.lose_journal();
        }
    }
    let segment = "t-0/00000000000000000000.log";
    if world.disk.file(segment).is_some() {
        world.disk.corrupt(segment, corruption);
    }
    world.restart();
    world.settle();
    let served = world.recovered.iter().find(|log| log.id == id);
    match served {
        Some(log) => {
            let end = log.log_end;
            assert_eq!(world.read_all(id).map(|batches| batches.len() as Offset), Ok(end));
            LogRecoveryOutcome::Served(end)
        }
        None if world.faults.is_empty() => LogRecoveryOutcome::Gone,
        None => LogRecoveryOutcome::NotServed,
    }
}

#[test]
fn recovery_outcome_matches_documented_table() {
    use Durability::{Fsync, Os};
    use LogRecoveryOutcome::{Gone, NotServed, Served};
    for (known, tail, corruption, with_fsync, with_os) in [
        (KnownFrom::Checkpoint, JournalTailKind::Nothing, NONE, Served(3), Served(3)),
        (KnownFrom::Checkpoint, JournalTailKind::Nothing, LONGER, Served(3), Served(3)),
        (KnownFrom::Checkpoint, JournalTailKind::Nothing, SHORT, NotServed, NotServed),
        (KnownFrom::Checkpoint, JournalTailKind::Batches, NONE, Served(5), Served(5)),
        (KnownFrom::Checkpoint, JournalTailKind::Batches, LONGER, Served(5), Served(5)),
        (KnownFrom::Checkpoint, JournalTailKind::Batches, SHORT, NotServed, NotServed),
        (KnownFrom::Checkpoint, JournalTailKind::References, NONE, Served(5), Served(5)),
        (KnownFrom::Checkpoint, JournalTailKind::References, LONGER, Served(5), Served(5)),
        (KnownFrom::Checkpoint, JournalTailKind::References, TORN, NotServed, Served(4)),
        (KnownFrom::Checkpoint, JournalTailKind::Deletion, NONE, Gone, Gone),
        (KnownFrom::Journal, JournalTailKind::Nothing, NONE, Served(0), Served(0)),
        (KnownFrom::Journal, JournalTailKind::Batches, NONE, Served(2), Served(2)),
        (KnownFrom::Journal, JournalTailKind::Batches, SHORT, Served(2), Served(2)),
        (KnownFrom::Journal, JournalTailKind::References, NONE, Served(2), Served(2)),
        (KnownFrom::Journal, JournalTailKind::References, TORN, NotServed, Served(1)),
        (KnownFrom::Files, JournalTailKind::Nothing, NONE, Served(3), Served(3)),
        (KnownFrom::Files, JournalTailKind::Nothing, LONGER, Served(3), Served(3)),
        (KnownFrom::Files, JournalTailKind::Nothing, SHORT, NotServed, NotServed),
        (KnownFrom::Files, JournalTailKind::Batches, NONE, Served(5), Served(5)),
        (KnownFrom::Files, JournalTailKind::Batches, SHORT, Served(5), Served(5)),
    ] {
        for (durability, expected) in [(Fsync, with_fsync), (Os, with_os)] {
            let found = recover_log(known, tail, corruption, durability);
            assert_eq!(found, expected, "{known:?}, {tail:?}, {durability:?}");
        }
    }
}
