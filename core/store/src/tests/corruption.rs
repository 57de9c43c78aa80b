//! Tests that corruption of durable data is detected and never served.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::files::{
    CHECKPOINTS, CLEANED_TO, JOURNAL, JOURNAL_STATE, LEADER_EPOCHS, format_offset_file,
};
use crate::io::{FileError, FileOp, FilePath, IoQueue};
use crate::testing::batch;
use crate::testing::world::{CONFIG, ModelChange, World};
use crate::types::PartitionId;
use crate::{Durability, StorageError, StoreConfig};

/// Builds a stopped store with sixty checkpointed batches in several segments.
pub(super) fn stopped(cache_bytes: u64) -> (World, PartitionId) {
    let mut world = World::new(StoreConfig { cache_bytes, ..CONFIG });
    let id = world.create(1, "t");
    for _ in 0..60 {
        world.append(id, 1, &[1; 60]);
        world.settle();
    }
    world.store.stop();
    world.settle();
    assert!(world.stopped);
    (world, id)
}

/// Like `stopped`, plus 40 batches after the checkpoint whose segments are not synced.
pub(super) fn with_unsynced_batches() -> (World, PartitionId) {
    let (mut world, id) = stopped(0);
    world.restart();
    world.recover();
    world.advance_time(1000);
    world.settle();
    for _ in 0..40 {
        world.append(id, 1, &[1; 60]);
        world.settle();
    }
    (world, id)
}

fn find(world: &World, suffix: &str) -> String {
    world.disk.paths().find(|path| path.ends_with(suffix)).unwrap().clone()
}

pub(super) fn segments(world: &World) -> Vec<String> {
    world.disk.paths().filter(|path| path.ends_with(".log")).cloned().collect()
}

#[test]
fn empty_short_or_corrupt_snapshot_causes_full_log_scan() {
    let corruptions: [fn(&mut Vec<u8>); 3] = [Vec::clear, |b| b.truncate(5), |b| b[3] ^= 1];
    for corruption in corruptions {
        let (mut world, id) = stopped(0);
        let path = world.disk.paths().filter(|path| path.ends_with(".snapshot")).last();
        let path = path.unwrap().clone();
        world.disk.corrupt(&path, corruption);
        world.restart();
        world.recover();
        assert_eq!(world.recovered[0].snapshot, None);
        assert_eq!(world.recovered[0].tail.len(), 60);
        assert_eq!(world.recovered[0].id, id);
    }
}

#[test]
fn corrupt_index_is_rebuilt_from_segment() {
    for suffix in [".index", ".timeindex"] {
        let (mut world, _) = stopped(0);
        let path = find(&world, suffix);
        let good = world.disk.file(&path).unwrap().to_vec();
        world.disk.corrupt(&path, |bytes| bytes[1] ^= 1);
        world.restart();
        world.recover();
        assert!(world.recovered[0].snapshot.is_some(), "the snapshot is still valid");
        assert_eq!(
            world.disk.file(&path),
            Some(&good[..]),
            "{suffix} is rebuilt with the same contents"
        );
    }
}

#[test]
fn corrupt_checkpoint_file_falls_back_to_its_copy() {
    for name in ["verdict-checkpoint", "verdict-checkpoint.copy"] {
        for corruption in [Vec::clear, |bytes: &mut Vec<u8>| bytes[20] ^= 1] {
            let (mut world, _) = stopped(0);
            world.disk.corrupt(name, corruption);
            world.restart();
            while world.disk.file(name).is_some() {
                assert!(
                    world.step(1, None) || world.step(2, None),
                    "recovery removes the corrupt file"
                );
            }
            world.recover();
            assert!(world.disk.file(name).is_some_and(|bytes| bytes.len() > 20));
            assert_eq!(world.recovered[0].tail, []);
            assert!(world.recovered[0].snapshot.is_some());
        }
    }
}

#[test]
fn without_checkpoint_every_log_is_scanned() {
    let (mut world, _) = stopped(0);
    world.lose_checkpoints();
    world.restart();
    world.recover();
    assert_eq!(world.recovered[0].tail.len(), 60);
}

#[test]
fn without_checkpoint_log_start_offset_is_preserved() {
    // Start offsets in the middle of a segment and after all segments.
    for start in [20, 60] {
        let mut world = World::new(CONFIG);
        let id = world.create(1, "t");
        for _ in 0..60 {
            world.append(id, 1, &[1; 60]);
            world.settle();
        }
        world.turn(alloc::vec![ModelChange::MoveStart(id, start)]);
        world.settle();
        world.store.stop();
        world.settle();
        world.lose_checkpoints();
        world.lose_journal();
        world.restart();
        world.recover();
        assert_eq!(world.store.log_range(id), Some((start, 60)));
    }
}

#[test]
fn without_checkpoint_leader_epochs_come_from_batches() {
    let (mut world, _) = stopped(0);
    let path = find(&world, LEADER_EPOCHS);
    world.disk.corrupt(&path, |bytes| *bytes = b"0\n2\n7 0\n9 31\n".to_vec());
    world.lose_checkpoints();
    world.restart();
    world.recover();
    assert_eq!(world.recovered[0].leader_epochs, [(0, 0)]);
}

#[test]
fn without_checkpoint_torn_segment_is_truncated_unless_below_snapshot() {
    for has_snapshots in [true, false] {
        let (mut world, _) = stopped(0);
        world.lose_checkpoints();
        world.lose_journal();
        let paths: Vec<String> = world.disk.paths().cloned().collect();
        let last = paths.iter().rfind(|path| path.ends_with(".log")).unwrap();
        world.disk.corrupt(last, |bytes| bytes.truncate(bytes.len() - 3));
        for path in paths.iter().filter(|path| path.ends_with(".snapshot") && !has_snapshots) {
            let path = FilePath::from(path.as_str());
            world.disk.perform(&FileOp::Remove { path }).unwrap();
        }
        world.restart();
        world.settle();
        if has_snapshots {
            assert!(world.faults[0].contains("is corrupt at byte"), "{:?}", world.faults);
            assert!(world.recovered.is_empty());
        } else {
            assert!(world.faults.is_empty());
            assert_eq!(world.recovered[0].log_end, 59);
        }
    }
}

/// Builds a store with one segment, whose journal has only the last of its batches. Its checkpoints and
/// snapshots are lost. Returns it with the path of the segment.
fn with_only_the_last_batches_in_the_journal() -> (World, String) {
    let mut world = World::new(CONFIG);
    let id = world.create(1, "t");
    for _ in 0..3 {
        world.append(id, 1, &[1; 10]);
        world.settle();
    }
    world.store.stop();
    world.settle();
    world.lose_journal();
    world.restart();
    world.recover();
    world.append(id, 1, &[1; 10]);
    world.settle();
    world.lose_checkpoints();
    let paths: Vec<String> = world.disk.paths().cloned().collect();
    for path in paths.iter().filter(|path| path.ends_with(".snapshot")) {
        world.disk.perform(&FileOp::Remove { path: FilePath::from(path.as_str()) }).unwrap();
    }
    let segment = find(&world, ".log");
    (world, segment)
}

#[test]
fn without_checkpoint_corrupt_batch_below_the_journal_does_not_truncate_the_segment() {
    let (mut world, segment) = with_only_the_last_batches_in_the_journal();
    world.disk.corrupt(&segment, |bytes| bytes[65] ^= 1);
    let before = world.disk.file(&segment).unwrap().to_vec();
    world.restart();
    world.settle();
    assert!(world.faults[0].contains("is corrupt at byte"), "{:?}", world.faults);
    assert_eq!(world.disk.file(&segment), Some(&before[..]));
}

#[test]
fn without_checkpoint_journal_is_not_appended_after_a_gap() {
    let (mut world, segment) = with_only_the_last_batches_in_the_journal();
    world.disk.corrupt(&segment, Vec::clear);
    world.restart();
    world.settle();
    assert!(world.faults[0].contains("the journal continues it at offset 3"), "{:?}", world.faults);
}

#[test]
fn without_checkpoint_emptied_first_segment_does_not_remove_the_next() {
    let (mut world, _) = stopped(0);
    world.lose_checkpoints();
    world.lose_journal();
    let kept = segments(&world)[..2].to_vec();
    let paths: Vec<String> = world.disk.paths().cloned().collect();
    let is_lost = |path: &&String| {
        path.ends_with(".snapshot") || (path.ends_with(".log") && !kept.contains(path))
    };
    for path in paths.iter().filter(is_lost) {
        world.disk.perform(&FileOp::Remove { path: FilePath::from(path.as_str()) }).unwrap();
    }
    world.disk.corrupt(&kept[0], Vec::clear);
    world.restart();
    world.settle();
    assert_eq!(segments(&world), kept);
    assert!(world.recovered.is_empty(), "{:?}", world.faults);
}

#[test]
fn without_checkpoint_log_that_ends_below_its_snapshot_is_corrupt() {
    let (mut world, _) = stopped(0);
    world.lose_checkpoints();
    world.lose_journal();
    let last = segments(&world).pop().unwrap();
    world.disk.corrupt(&last, Vec::clear);
    world.restart();
    world.settle();
    assert!(world.faults[0].contains("a producer snapshot at offset 60"), "{:?}", world.faults);
}

#[test]
fn without_checkpoint_lost_segment_is_refilled_from_journal() {
    for left in [0, 100] {
        let (mut world, id) = with_unsynced_batches();
        // These segments are not synced, so a crash may lose all or part of one and keep later
        // ones.
        let logs = segments(&world);
        world.disk.corrupt(&logs[logs.len() - 2], |bytes| bytes.truncate(left));
        world.lose_checkpoints();
        world.restart();
        world.recover();
        assert_eq!(world.read_all(id).unwrap().len(), 100);
    }
}

#[test]
fn without_checkpoint_segment_lost_in_cleaned_range_is_refilled_from_journal() {
    let (mut world, id) = with_unsynced_batches();
    // A cleaning run of the whole log recorded its upper bound for gaps and was then interrupted.
    let data = alloc::vec![Bytes::from(format_offset_file(100))];
    let path = FilePath::from(alloc::format!("t-0/{CLEANED_TO}").as_str());
    let noted = FileOp::Write { path, position: 0, data, sync: true, lane: IoQueue::Data };
    world.disk.perform(&noted).unwrap();
    let logs = segments(&world);
    let path = FilePath::from(logs[logs.len() - 2].as_str());
    world.disk.perform(&FileOp::Remove { path }).unwrap();
    world.lose_checkpoints();
    world.restart();
    world.recover();
    assert_eq!(world.read_all(id).unwrap().len(), 100);
}

/// Builds a log of two segments and no checkpoint, whose first batch is valid but differs from the
/// journal's.
fn with_superseded_batch() -> (World, PartitionId) {
    let mut world = World::new(StoreConfig { write_behind_bytes: 0, ..CONFIG });
    let id = world.create(1, "t");
    for _ in 0..16 {
        world.append(id, 1, &[1; 60]);
        world.settle();
    }
    assert_eq!(segments(&world).len(), 2);
    let other: Vec<u8> = batch(0, 1, &[2; 60]).bytes().flatten().copied().collect();
    world.disk.corrupt(&segments(&world)[0], |bytes| bytes[..other.len()].copy_from_slice(&other));
    world.lose_checkpoints();
    (world, id)
}

#[test]
fn without_checkpoint_superseded_batch_in_closed_segment_is_replaced_from_journal() {
    let (mut world, id) = with_superseded_batch();
    world.restart();
    world.recover();
    assert_eq!(world.read_all(id).unwrap().len(), 16);
}

#[test]
fn without_checkpoint_superseded_batch_does_not_remove_batches_that_journal_lacks() {
    let (mut world, _) = with_superseded_batch();
    let last = segments(&world).remove(1);
    world.disk.corrupt(&last, |bytes| bytes.extend(batch(16, 1, &[3; 60]).bytes().flatten()));
    let before = world.disk.file(&last).unwrap().to_vec();
    world.restart();
    world.settle();
    assert!(!world.ready);
    assert_eq!(world.disk.file(&last), Some(&before[..]));
}

/// Cleans a log up to the directory sync that follows the removal of the replaced files.
fn clean_up_to_the_last_sync(world: &mut World, id: PartitionId) {
    world.clean(id);
    let mut removed = false;
    loop {
        for op in (0..3).filter_map(|lane| world.next_op(lane)) {
            match op {
                FileOp::Remove { path } => removed |= path.name().ends_with(".log"),
                FileOp::SyncFolder { .. } if removed => return,
                _ => {}
            }
        }
        assert!(
            (0..3).rev().any(|lane| world.step(lane, None)),
            "the cleaning run is still in progress"
        );
    }
}

#[test]
fn without_checkpoint_crash_during_cleaning_rename_loses_no_records() {
    let mut served = 0;
    for random in 0..64 {
        let (mut world, id) = stopped(0);
        world.restart();
        world.recover();
        clean_up_to_the_last_sync(&mut world, id);
        // A crash may undo any of the unsynced renames and removals.
        world.crash(random << 40);
        world.lose_checkpoints();
        world.settle();
        if world.faults.is_empty() {
            assert_eq!(world.read_all(id).unwrap().len(), 60);
            served += 1;
        }
    }
    assert!(served > 0);
}

#[test]
fn without_checkpoint_gap_not_in_journal_takes_log_offline() {
    for lost in [1, 2] {
        let (mut world, id) = stopped(0);
        let logs = segments(&world);
        world.lose_checkpoints();
        world.lose_journal();
        world.disk.corrupt(&logs[logs.len() - 1 - lost], Vec::clear);
        world.restart();
        world.settle();
        assert_eq!(world.faults.len(), 1, "{:?}", world.faults);
        assert_eq!(world.read_all(id), Err(StorageError::UnknownLog));
    }
}

#[test]
fn segment_corruption_fails_the_read() {
    // Flip bits in a record, and in the base offset, which the CRC does not cover.
    for (at, bit) in [(100, 1), (7, 1), (6, 0x80), (0, 0x80)] {
        let (mut world, id) = stopped(0);
        let path = find(&world, ".log");
        world.disk.corrupt(&path, |bytes| bytes[at] ^= bit);
        world.lose_journal();
        world.restart();
        world.settle();
        assert_eq!(world.read_all(id), Err(StorageError::Corrupt), "byte {at}");
    }
}

#[test]
fn active_segment_missing_durable_bytes_takes_log_offline() {
    let (mut world, id) = stopped(0);
    let path = segments(&world).pop().unwrap();
    world.disk.corrupt(&path, |bytes| bytes.truncate(200));
    world.lose_journal();
    for _ in 0..2 {
        world.restart();
        world.settle();
        assert_eq!(world.faults.len(), 1, "{:?}", world.faults);
        assert!(world.recovered.is_empty() && world.ready);
        assert_eq!(world.read_all(id), Err(StorageError::Corrupt));
    }
}

#[test]
fn recovery_fails_if_journal_is_missing_earlier_turns() {
    let mut world = World::new(CONFIG);
    let id = world.create(1, "t");
    world.settle();
    // Fill the first file and continue in the second, without a checkpoint in between.
    for _ in 0..20 {
        world.append(id, 1, &[1; 500]);
        world.flush();
        while world.step(0, None) {}
    }
    let generations = ["journal-0", "journal-1"].map(|name| world.disk.file(name).unwrap()[19]);
    let older = if generations[0] < generations[1] { "journal-0" } else { "journal-1" };
    world.disk.corrupt(older, |bytes| bytes.truncate(2000));
    world.restart();
    world.settle();
    assert!(!world.ready);
    assert!(world.faults[0].contains("cannot be rebuilt"), "{:?}", world.faults);
}

#[test]
fn torn_turn_dropped_by_recovery_is_never_replayed_later() {
    for durability in [Durability::Fsync, Durability::Os] {
        let mut world = World::new(StoreConfig { durability, ..CONFIG });
        let id = world.create(1, "t");
        world.settle();
        world.append(id, 1, &[7; 500]);
        world.flush();
        while world.step(0, None) {}
        let holds = |bytes: &[u8]| bytes.windows(500).position(|part| part == [7; 500]);
        let held = |name: &&str| world.disk.file(name).is_some_and(|bytes| holds(bytes).is_some());
        let journal = JOURNAL.into_iter().find(held).expect("the turn is in a journal file");
        let at = holds(world.disk.file(journal).unwrap()).unwrap();
        for _ in 0..2 {
            // The frame is invalid for the first recovery and valid again for the second.
            world.disk.corrupt(journal, |bytes| bytes[at] ^= 1);
            world.restart();
            world.settle();
            let ends: Vec<_> = world.recovered.iter().map(|log| (log.id, log.log_end)).collect();
            assert_eq!(ends, [(id, 0)], "{durability:?}");
        }
    }
}

#[test]
fn log_with_lost_creation_is_not_reported_corrupt_after_repeated_restarts() {
    let mut world = World::new(StoreConfig { durability: Durability::Os, ..CONFIG });
    world.create(1, "t");
    world.settle();
    world.create(2, "lost");
    world.flush();
    while world.step(0, None) || world.step(1, None) {}
    let holds = |bytes: &[u8]| bytes.windows(4).position(|part| part == b"lost");
    let held = |name: &&str| world.disk.file(name).is_some_and(|bytes| holds(bytes).is_some());
    let journal = JOURNAL.into_iter().find(held).expect("the creation is in a journal file");
    world.disk.corrupt(journal, |bytes| {
        let at = holds(bytes).expect("the topic name is in the file");
        bytes[at - 60..].fill(0);
    });
    world.config.durability = Durability::Fsync;
    for _ in 0..3 {
        // Each run ends before the unknown directory is moved aside.
        world.restart();
        world.settle();
        assert_eq!(world.faults, [""; 0]);
        assert_eq!(world.recovered.len(), 1, "{:?}", world.recovered);
    }
}

#[test]
fn log_recreated_after_failed_deletion_keeps_its_directory() {
    let mut world = World::new(CONFIG);
    let old = world.create(1, "t");
    world.append(old, 1, &[1; 60]);
    world.settle();
    world.turn(alloc::vec![ModelChange::Delete(old)]);
    world.flush();
    world.step(0, Some(FileError::NoSpace));
    let new = world.create(2, "t");
    world.append(new, 1, &[2; 60]);
    world.settle();
    assert!(!world.store.holds(old), "a directory belongs to the newest log with its name");
    // The old log is no longer in the metadata, so the node deletes it again.
    world.store.delete_log(old);
    let _ = world.store.end_turn();
    world.settle();
    world.append(new, 1, &[3; 60]);
    world.settle();
    world.store.stop();
    world.settle();
    world.restart();
    world.settle();
    assert!(world.ready && world.faults.is_empty(), "{:?}", world.faults);
    assert_eq!(world.store.log_range(new), Some((0, 2)));
    assert_eq!(world.store.log_range(old), None);
}

#[test]
fn without_checkpoint_segment_below_log_start_is_ignored_for_producer_state() {
    let mut world = World::new(CONFIG);
    let id = world.create(1, "t");
    for _ in 0..60 {
        world.append(id, 1, &[1; 60]);
        world.settle();
    }
    let path = "t-0/00000000000000000000.log";
    let old = world.disk.file(path).expect("the first segment exists").to_vec();
    world.turn(alloc::vec![ModelChange::MoveStart(id, 60)]);
    world.settle();
    world.advance_time(2000);
    world.settle();
    world.append(id, 1, &[2; 60]);
    world.settle();
    assert_eq!(world.disk.file(path), None);
    // The removal of this segment was not durable, but that of the others was.
    let (data, lane) = (alloc::vec![old.into()], IoQueue::Data);
    let write = FileOp::Write { path: path.into(), position: 0, data, sync: true, lane };
    world.disk.perform(&write).expect("written");
    world.lose_checkpoints();
    world.restart();
    world.recover();
    let reported = world.recovered[0].tail.iter().map(|batch| batch.header.base_offset);
    assert_eq!(
        reported.collect::<Vec<_>>(),
        (40..=60).collect::<Vec<_>>(),
        "only the journal's batches are reported"
    );
}

#[test]
fn stale_frame_after_lost_frame_does_not_follow_its_replacement() {
    let mut world = World::new(StoreConfig { durability: Durability::Os, ..CONFIG });
    // Write the turn to the journal and perform no other operation.
    let create = |world: &mut World, number, name| {
        world.create(number, name);
        world.flush();
        assert!(world.step(0, None));
    };
    create(&mut world, 1, "a");
    create(&mut world, 2, "b");
    world.disk.corrupt(JOURNAL[0], |bytes| bytes[..40].fill(0));
    world.restart();
    world.settle();
    assert!(world.recovered.is_empty(), "both logs are lost");
    create(&mut world, 3, "c");
    world.restart();
    world.settle();
    let found: Vec<_> = world.recovered.iter().map(|log| log.id).collect();
    assert_eq!(found, [World::id(3)]);
}

#[test]
fn corrupt_log_without_checkpoint_entry_keeps_files_across_restarts() {
    for durability in [Durability::Fsync, Durability::Os] {
        let mut world = World::new(StoreConfig { durability, ..CONFIG });
        let id = world.create(1, "t");
        for _ in 0..60 {
            world.append(id, 1, &[1; 60]);
            world.settle();
        }
        world.store.stop();
        world.settle();
        world.lose_checkpoints();
        world.lose_journal();
        let first = "t-0/00000000000000000000.log";
        world.disk.corrupt(first, |bytes| bytes[200] ^= 1);
        for _ in 0..3 {
            world.restart();
            world.settle();
            assert_eq!(world.faults.len(), 1, "{durability:?}: the log is offline");
            assert!(
                world.disk.file(first).is_some(),
                "{durability:?}: the segment file still exists"
            );
        }
    }
}

#[test]
fn clean_stop_does_not_depend_on_the_journal_or_the_previous_checkpoint() {
    let corruptions: [fn(&mut Vec<u8>); 3] =
        [Vec::clear, |bytes| bytes.fill(0), |bytes| bytes.iter_mut().for_each(|it| *it ^= 1)];
    for corruption in corruptions {
        let (mut world, id) = with_unsynced_batches();
        for name in JOURNAL.into_iter().chain(CHECKPOINTS).chain([JOURNAL_STATE]) {
            world.disk.corrupt(name, corruption);
        }
        world.store.stop();
        world.settle();
        assert!(world.stopped);
        world.restart();
        world.recover();
        assert_eq!(world.read_all(id).unwrap().len(), 100);
    }
}
