//! Tests backups of a store that keeps running.

use alloc::string::ToString;
use core::num::NonZeroUsize;

use crate::backup::testing::{TestBackups, bucket_io};
use crate::backup::{BackupError, BackupReport, Storage, prune};
use crate::io::{FileOp, FileOutcome};
use crate::types::PartitionId;
use verdict_store::testing::FakeDisk;
use verdict_store::testing::world::{CONFIG, ModelChange, ModelState, World};
use verdict_store::{StoreConfig, files};

const FIRST_SEGMENT: &str = "a-0/00000000000000000000.log";

fn fill(world: &mut World, id: PartitionId, batches: usize, byte: u8) {
    for _ in 0..batches {
        world.append(id, 1, &[byte; 200]);
        world.settle();
    }
}

fn checkpoint(world: &mut World) {
    world.advance_time(2 * CONFIG.checkpoint_interval_ms);
    world.settle();
}

/// Returns a store whose log has several segments, and turns after its checkpoint.
fn filled(config: StoreConfig) -> (World, PartitionId) {
    let mut world = World::new(config);
    let id = world.create(1, "a");
    fill(&mut world, id, 30, 1);
    checkpoint(&mut world);
    fill(&mut world, id, 3, 2);
    (world, id)
}

fn back_up(backups: &mut TestBackups, world: &mut World) -> Result<BackupReport, BackupError> {
    backups.create(Storage::Directory(&mut |op| world.disk.perform(&op)))
}

/// Restores the newest backup and starts a store on it after a power loss.
fn restored(backups: &mut TestBackups, config: StoreConfig) -> World {
    let mut world = World::new(config);
    world.disk = FakeDisk::default();
    backups.restore(Storage::Directory(&mut |op| world.disk.perform(&op))).unwrap();
    world.disk.crash(|| false);
    world.restart();
    world.settle();
    assert!(world.ready && world.faults.is_empty(), "{:?}", world.faults);
    world
}

fn restored_state(backups: &mut TestBackups, config: StoreConfig) -> ModelState {
    restored(backups, config).read_all_logs()
}

/// Makes the change before each file operation of a backup in turn. Every backup must hold the
/// state before or after it.
fn assert_backup_survives(change: impl Fn(&mut World, PartitionId)) {
    let mut has_retried = false;
    for config in [CONFIG, StoreConfig { direct_write_bytes_min: 100, ..CONFIG }] {
        for change_at in 0.. {
            let ((mut world, id), mut backups) = (filled(config), TestBackups::default());
            let (before, mut ops) = (world.confirmed.clone(), 0);
            let report = backups.create(Storage::Directory(&mut |op| {
                if ops == change_at {
                    change(&mut world, id);
                }
                ops += 1;
                world.disk.perform(&op)
            }));
            has_retried |= report.unwrap().attempts > 1;
            let found = restored_state(&mut backups, config);
            assert!(found == before || found == world.confirmed, "change at operation {change_at}");
            if ops <= change_at {
                break;
            }
        }
    }
    assert!(has_retried);
}

#[test]
fn backup_does_not_store_a_bad_read() {
    let (mut world, _) = filled(CONFIG);
    // These are the base offset, the leader epoch and a record of a batch, and the end of a file.
    for position in [7, 14, 100, usize::MAX] {
        for bad_read in 0.. {
            let mut backups = TestBackups::default();
            let mut reads = 0;
            let report = backups.create(Storage::Directory(&mut |op| {
                let mut result = world.disk.perform(&op);
                if let Ok(FileOutcome::Bytes(bytes)) = &mut result
                    && !bytes.is_empty()
                {
                    let mut changed = bytes.to_vec();
                    changed[position.min(bytes.len() - 1)] ^= u8::from(reads == bad_read);
                    *bytes = changed.into();
                    reads += 1;
                }
                result
            }));
            report.unwrap();
            let mut copy = restored(&mut backups, CONFIG);
            assert!(copy.read_all_logs() == world.confirmed, "byte {position} of read {bad_read}");
            assert!(copy.disk.file(FIRST_SEGMENT) == world.disk.file(FIRST_SEGMENT));
            if reads <= bad_read {
                break;
            }
        }
    }
}

#[test]
fn backup_reads_a_segment_of_one_batch_once() {
    let mut world = World::new(CONFIG);
    let id = world.create(1, "a");
    fill(&mut world, id, 1, 1);
    checkpoint(&mut world);
    let mut reads = 0;
    let report = TestBackups::default().create(Storage::Directory(&mut |op| {
        reads += usize::from(matches!(op, FileOp::Read { .. }) && op.path() == FIRST_SEGMENT);
        world.disk.perform(&op)
    }));
    report.unwrap();
    assert_eq!(reads, 1);
}

#[test]
fn backup_survives_reuse_of_the_journal() {
    assert_backup_survives(|world, id| fill(world, id, 80, 3));
}

#[test]
fn backup_completes_although_the_broker_overtakes_every_scan_in_pieces() {
    let config = StoreConfig { journal_bytes: 3 << 20, ..CONFIG };
    let mut world = World::new(config);
    let id = world.create(1, "a");
    checkpoint(&mut world);
    let mut backups = TestBackups::default();
    let report = backups.create(Storage::Directory(&mut |op| {
        let result = world.disk.perform(&op);
        if matches!(op, FileOp::Read { position: 0, length: 0x10_0000, .. })
            && files::JOURNAL.contains(&op.path())
        {
            for _ in 0..3 {
                world.append(id, 1, &alloc::vec![2; 500_000]);
                world.settle();
            }
        }
        result
    }));
    assert_eq!(report.unwrap().attempts, 2);
    assert!(restored_state(&mut backups, config) == world.confirmed);
}

#[test]
fn backup_survives_a_checkpoint_that_ends_direct_writes() {
    let config = StoreConfig { direct_write_bytes_min: 200, journal_bytes: 1 << 20, ..CONFIG };
    for change_at in 0..12 {
        let ((mut world, id), mut backups) = (filled(config), TestBackups::default());
        let (before, mut ops) = (world.confirmed.clone(), 0);
        let report = backups.create(Storage::Directory(&mut |op| {
            if ops == change_at {
                checkpoint(&mut world);
                world.append(id, 1, b"small");
                world.settle();
                fill(&mut world, id, 1, 3);
            }
            ops += 1;
            world.disk.perform(&op)
        }));
        report.unwrap();
        let found = restored_state(&mut backups, config);
        assert!(found == before || found == world.confirmed, "change at operation {change_at}");
    }
}

#[test]
fn backup_survives_retention() {
    assert_backup_survives(|world, id| {
        world.turn(alloc::vec![ModelChange::MoveStart(id, 20)]);
        world.settle();
    });
}

#[test]
fn backup_survives_log_cleaning() {
    assert_backup_survives(|world, id| {
        world.clean(id);
        world.settle();
    });
}

#[test]
fn backup_survives_recreation_of_a_topic() {
    assert_backup_survives(|world, id| {
        world.turn(alloc::vec![ModelChange::Delete(id)]);
        let new = world.create(2, "a");
        fill(world, new, 33, 9);
        checkpoint(world);
    });
}

#[test]
fn backup_completes_while_the_store_keeps_writing_and_deleting() {
    let ((mut world, id), mut backups) = (filled(CONFIG), TestBackups::default());
    let end = world.confirmed[&id].end;
    let report = backups.create(Storage::Directory(&mut |op| {
        // The store writes a batch while the backup reads one or more.
        if matches!(op, FileOp::Read { length: 200.., .. }) {
            fill(&mut world, id, 1, 4);
            let start = world.confirmed[&id].end - 30;
            world.turn(alloc::vec![ModelChange::MoveStart(id, start)]);
            world.settle();
        }
        world.disk.perform(&op)
    }));
    assert!(report.is_ok(), "{report:?}");
    assert!(restored_state(&mut backups, CONFIG)[&id].end >= end);
}

#[test]
fn second_backup_stores_only_what_is_new() {
    let ((mut world, id), mut backups) = (filled(CONFIG), TestBackups::default());
    fill(&mut world, id, 200, 3);
    let first = back_up(&mut backups, &mut world).unwrap();
    fill(&mut world, id, 2, 4);
    checkpoint(&mut world);
    let second = back_up(&mut backups, &mut world).unwrap();
    assert!(second.uploaded_bytes < first.uploaded_bytes / 2, "{first:?} {second:?}");
    assert_eq!(restored_state(&mut backups, CONFIG), world.confirmed);
}

#[test]
fn backup_after_a_restore_of_an_older_state_has_the_new_records() {
    let ((mut world, id), mut backups) = (filled(CONFIG), TestBackups::default());
    let (mut other, _) = filled(CONFIG);
    for (world, byte) in [(&mut world, 3), (&mut other, 4)] {
        fill(world, id, 20, byte);
        checkpoint(world);
        back_up(&mut backups, world).unwrap();
    }
    assert_eq!(restored_state(&mut backups, CONFIG), other.confirmed);
}

#[test]
fn pruned_target_does_not_grow_while_retention_limits_the_log() {
    let ((mut world, id), mut backups) = (filled(CONFIG), TestBackups::default());
    for round in 0..40 {
        fill(&mut world, id, 10, round);
        world.turn(alloc::vec![ModelChange::MoveStart(id, world.confirmed[&id].end - 30)]);
        world.settle();
        let report = back_up(&mut backups, &mut world).unwrap();
        prune(&mut bucket_io(&mut backups.0), NonZeroUsize::MIN).unwrap();
        let stored: usize = backups.0.with_prefix("pieces").map(|(_, bytes)| bytes.len()).sum();
        assert!(stored as u64 <= 2 * report.backup.bytes, "{stored} bytes in round {round}");
    }
    assert_eq!(restored_state(&mut backups, CONFIG), world.confirmed);
}

fn assert_damage_is_reported(path: &str, damage: impl FnOnce(&mut alloc::vec::Vec<u8>)) {
    let ((mut world, _), mut backups) = (filled(CONFIG), TestBackups::default());
    world.disk.corrupt(path, damage);
    let result = back_up(&mut backups, &mut world);
    let Err(BackupError::DamagedSource(problem)) = &result else { panic!("{result:?}") };
    assert!(problem.to_string().starts_with(path), "{problem}");
    assert_eq!(backups.0.with_prefix("backups").count(), 0);
}

#[test]
fn corrupt_batch_fails_the_backup() {
    assert_damage_is_reported(FIRST_SEGMENT, |bytes| bytes[400] ^= 1);
}

#[test]
fn corrupt_base_offset_fails_the_backup() {
    assert_damage_is_reported(FIRST_SEGMENT, |bytes| bytes[7] ^= 1);
}

#[test]
fn truncated_segment_fails_the_backup() {
    assert_damage_is_reported(FIRST_SEGMENT, |bytes| bytes.truncate(100));
}

/// Returns the journal file that has the turns after the checkpoint, and a position in the first.
fn uncovered_turn() -> (&'static str, usize) {
    let (world, _) = filled(CONFIG);
    let find = |name| world.disk.file(name)?.windows(100).position(|bytes| bytes == [2; 100]);
    files::JOURNAL.into_iter().find_map(|name| Some((name, find(name)?))).unwrap()
}

#[test]
fn corrupt_journal_frame_fails_the_backup() {
    let (name, position) = uncovered_turn();
    assert_damage_is_reported(name, |bytes| bytes[position] ^= 1);
}

#[test]
fn truncated_journal_fails_the_backup() {
    let (name, position) = uncovered_turn();
    assert_damage_is_reported(name, |bytes| bytes.truncate(position));
}

#[test]
fn segment_deleted_since_the_checkpoint_is_not_needed_for_later_direct_writes() {
    let config = StoreConfig { direct_write_bytes_min: 200, journal_bytes: 1 << 16, ..CONFIG };
    let (mut world, mut backups) = (World::new(config), TestBackups::default());
    let id = world.create(1, "a");
    fill(&mut world, id, 1, 1);
    checkpoint(&mut world);
    for _ in 0..40 {
        world.append(id, 1, &[2; 60]);
        world.settle();
    }
    fill(&mut world, id, 1, 3);
    world.turn([ModelChange::MoveStart(id, 41)].into());
    world.settle();
    assert_eq!(world.disk.file(FIRST_SEGMENT), None);
    back_up(&mut backups, &mut world).unwrap();
    assert_eq!(restored_state(&mut backups, config), world.confirmed);
}
