//! Tests that damage is reported, repaired from another copy if there is one, and not made worse.

use alloc::string::String;
use alloc::vec::Vec;

use verdict_collections::ChunkMap;

use super::corruption::{segments, stopped};
use crate::damage::{Damage, Impact};
use crate::io::{FileError, FileOp, IoQueue};
use crate::journal::frame::HEADER_BYTES;
use crate::testing::world::{CONFIG, ModelChange, World};
use crate::types::{METADATA_TOPIC, Offset, PartitionId, TopicPartition};
use crate::{Durability, StorageError, StoreConfig, files};

/// The size of a batch of one record with a 60-byte value.
const BATCH: usize = 137;

fn reports(world: &World) -> Vec<Damage> {
    world.store.damage().since(0).cloned().collect()
}

fn impacts(world: &World) -> Vec<(Impact, Option<core::ops::Range<Offset>>)> {
    reports(world).into_iter().map(|damage| (damage.impact, damage.offsets)).collect()
}

fn contents(world: &World) -> ChunkMap<String, Vec<u8>> {
    world.disk.paths().map(|path| (path.clone(), world.disk.file(path).unwrap().to_vec())).collect()
}

/// Builds a store with ten turns in `journal-0` and no checkpoint of them. Record `n` has the value
/// `[n + 1; 60]`.
fn with_journal(write_behind_bytes: u64) -> (World, PartitionId) {
    let mut world = World::new(StoreConfig { write_behind_bytes, cache_bytes: 1 << 20, ..CONFIG });
    let id = world.create(1, "t");
    world.settle();
    for value in 1..=10 {
        world.append(id, 1, &[value; 60]);
        world.settle();
    }
    (world, id)
}

/// Returns the position of a record's value in `journal-0`.
fn position_of(world: &World, value: u8) -> usize {
    world.disk.file("journal-0").unwrap().windows(60).position(|it| it == [value; 60]).unwrap()
}

#[test]
fn any_flipped_journal_byte_is_rebuilt_from_the_segment() {
    let (world, _) = with_journal(0);
    for at in position_of(&world, 3)..position_of(&world, 4) {
        let (mut world, _) = with_journal(0);
        world.disk.corrupt("journal-0", |bytes| bytes[at] ^= 4);
        world.restart();
        world.recover();
        assert_eq!(impacts(&world), [(Impact::Recovered, None)], "byte {at}");
        assert_eq!(world.disk.file(files::REBUILT_JOURNAL), None);
    }
}

#[test]
fn crash_while_the_journal_is_rebuilt_loses_nothing() {
    for steps in 0..70 {
        let (mut world, _) = with_journal(0);
        let at = position_of(&world, 3);
        world.disk.corrupt("journal-0", |bytes| bytes[at..at + 400].fill(0));
        world.disk.corrupt("t-0/00000000000000000000.log", |_| {});
        world.disk.perform(&FileOp::SyncFolder { folder: "t-0".into() }).unwrap();
        world.restart();
        for _ in 0..steps {
            let _ = (0..3).any(|lane| world.step(lane, None));
        }
        world.crash(steps);
        world.recover();
    }
}

#[test]
fn synced_turns_that_cannot_be_rebuilt_prevent_the_start_and_change_nothing() {
    let corruptions: [fn(&mut Vec<u8>); 3] =
        [|bytes| bytes[512..1024].fill(0), |bytes| bytes.truncate(900), Vec::clear];
    for corruption in corruptions {
        let (mut world, _) = with_journal(u64::MAX);
        let original = world.disk.file("journal-0").unwrap().to_vec();
        world.disk.corrupt("journal-0", corruption);
        let before = contents(&world);
        world.restart();
        world.settle();
        assert!(!world.ready);
        assert_eq!(
            (&*reports(&world)[0].file, reports(&world)[0].impact),
            ("journal-0", Impact::CannotStart)
        );
        assert_eq!(contents(&world), before);

        world.disk.corrupt("journal-0", |bytes| *bytes = original);
        world.restart();
        world.recover();
    }
}

#[test]
fn corrupt_only_copy_of_a_batch_takes_just_its_log_offline() {
    let (mut world, id) = with_journal(u64::MAX);
    let other = world.create(2, "other");
    world.append(other, 1, &[99; 60]);
    world.settle();
    let at = position_of(&world, 3);
    world.disk.corrupt("journal-0", |bytes| bytes[at] ^= 1);
    for _ in 0..2 {
        world.restart();
        world.settle();
        assert_eq!(impacts(&world).last(), Some(&(Impact::Offline, Some(2..3))));
        assert!(reports(&world).iter().all(|it| it.impact != Impact::Recovered), "data is lost");
        assert_eq!(world.store.log_range(id), Some((0, 10)));
        assert_eq!(world.read_all(other).unwrap().len(), 1);
    }
}

#[test]
fn torn_last_write_is_reported_and_kept_in_the_quarantine() {
    let (mut world, id) = with_journal(u64::MAX);
    let at = position_of(&world, 10);
    world.disk.corrupt("journal-0", |bytes| bytes[at + 30..].fill(0));
    world.restart();
    world.settle();
    assert_eq!(world.store.log_range(id), Some((0, 9)));
    assert_eq!(impacts(&world), [(Impact::Discarded, None)]);
    let kept = world.disk.paths().find(|path| path.starts_with("quarantine/journal-0")).unwrap();
    assert!(world.disk.file(kept).unwrap().windows(30).any(|bytes| bytes == [10; 30]));
}

#[test]
fn magic_left_in_an_unwritten_sector_does_not_turn_a_torn_write_into_damage() {
    // The size of a frame with one record, without the record's value.
    const FRAME_OVERHEAD: usize = 147;
    for bytes_in_sector in 4..12 {
        let (mut world, id) = with_journal(u64::MAX);
        let first = position_of(&world, 10) + 61;
        let sector_end = (first + 1024).next_multiple_of(512);
        let second = sector_end - bytes_in_sector;
        world.append(id, 1, &alloc::vec![11; second - first - FRAME_OVERHEAD]);
        world.append(id, 1, &[12; 60]);
        world.flush();
        let write = world.next_op(0).unwrap().clone();
        world.disk.perform(&write).unwrap();
        world.disk.corrupt("journal-0", |bytes| {
            assert_eq!(&bytes[second..second + 4], b"VJF1", "both turns are in one write");
            // In an earlier use of the file, a write began at the position of the second frame.
            bytes[sector_end - 512..second].fill(0);
            bytes[second..second + 4].copy_from_slice(b"VJS2");
        });
        world.restart();
        world.settle();
        assert_eq!(impacts(&world), [(Impact::Discarded, None)], "{bytes_in_sector} bytes");
        assert_eq!(world.store.log_range(id), Some((0, 10)));
    }
}

/// Tears the last write and restarts. Every write to the quarantine fails with `error`.
fn with_failing_quarantine(error: FileError) -> World {
    let (mut world, _) = with_journal(u64::MAX);
    let at = position_of(&world, 10);
    world.disk.corrupt("journal-0", |bytes| bytes[at + 30..].fill(0));
    world.restart();
    while let Some(lane) = (0..3).find(|lane| world.next_op(*lane).is_some()) {
        let fails = world.next_op(lane).unwrap().path().starts_with("quarantine/");
        world.step(lane, fails.then_some(error));
    }
    world
}

#[test]
fn full_disk_that_prevents_the_quarantine_is_reported() {
    let world = with_failing_quarantine(FileError::NoSpace);
    assert!(world.ready);
    let report = reports(&world).pop().unwrap();
    assert!(report.file == "quarantine" && report.problem.contains("disk is full"), "{report}");
}

#[test]
fn io_error_in_the_quarantine_prevents_the_start_and_keeps_the_journal() {
    let world = with_failing_quarantine(FileError::Io);
    assert!(!world.ready);
    assert!(world.disk.file("journal-0").unwrap().windows(30).any(|bytes| bytes == [10; 30]));
}

#[test]
fn misdirected_copy_of_later_frames_does_not_hide_the_turns_after_them() {
    for source in (1024..1800).step_by(16) {
        let (mut world, id) = with_journal(0);
        world.disk.corrupt("journal-0", |bytes| bytes.copy_within(source..source + 512, 512));
        world.restart();
        world.recover();
        assert_eq!(world.store.log_range(id), Some((0, 10)), "from byte {source}");
        assert_eq!(impacts(&world), [(Impact::Recovered, None)], "from byte {source}");
    }
}

#[test]
fn torn_frame_after_unused_turn_numbers_is_not_taken_for_rebuilt() {
    let (mut world, _) = with_journal(u64::MAX);
    let journal = world.disk.file("journal-0").unwrap();
    let frame = journal.windows(4).rposition(|magic| magic == b"VJS2").unwrap();
    let at = position_of(&world, 10);
    world.disk.corrupt("journal-0", |bytes| {
        // The last byte of the frame's turn number.
        bytes[frame + 27] += 20;
        bytes[at + 30..].fill(0);
    });
    world.restart();
    world.settle();
    assert_eq!(impacts(&world), [(Impact::Discarded, None)]);
}

#[test]
fn failed_write_of_the_journal_state_is_repeated() {
    let (mut world, id) = with_journal(0);
    world.advance_time(2 * CONFIG.checkpoint_interval_ms);
    world.settle();
    world.state_write_error = Some(FileError::NoSpace);
    world.append(id, 1, &[11; 60]);
    world.settle();
    assert_eq!(world.state_write_error, None, "the journal has switched files");
    world.append(id, 1, &[12; 60]);
    world.settle();
    world.disk.perform(&FileOp::Remove { path: "journal-1".into() }).unwrap();
    world.restart();
    world.settle();
    assert_eq!(reports(&world)[0].impact, Impact::CannotStart);
}

/// Returns a store with a complete frame of a failed write at the end of `journal-0`, and later turns of
/// another log in `journal-1`.
fn with_failed_write_before_a_switch() -> (World, PartitionId) {
    let (mut world, id) = with_journal(0);
    let other = world.create(2, "u");
    world.settle();
    world.append(id, 1, &[11; 60]);
    world.flush();
    let write = world.next_op(0).unwrap().clone();
    world.disk.perform(&write).unwrap();
    world.step(0, Some(FileError::NoSpace));
    // The first batch does not fit into the file, and no checkpoint completes.
    for value in [&[12; 6500][..], &[13; 60]] {
        world.append(other, 1, value);
        world.flush();
        while world.step(0, None) {}
    }
    (world, id)
}

#[test]
fn offset_of_a_failed_write_is_reported_as_lost_if_the_next_file_is_missing() {
    let (mut world, _) = with_failed_write_before_a_switch();
    world.disk.corrupt("journal-1", Vec::clear);
    world.restart();
    world.settle();
    let of_log =
        reports(&world).into_iter().find(|it| it.partition == Some(TopicPartition::new("t", 0)));
    assert_eq!(of_log.and_then(|it| it.offsets).map(|it| it.start), Some(10));
}

#[test]
fn failed_write_stays_dropped_if_the_first_turn_of_the_next_file_is_damaged() {
    for at in 0..150 {
        let (mut world, id) = with_failed_write_before_a_switch();
        world.disk.corrupt("journal-1", |bytes| bytes[at] ^= 4);
        world.restart();
        world.settle();
        if world.ready {
            assert_eq!(world.read_all_logs()[&id].end, 10, "byte {at}");
        } else {
            assert_eq!(reports(&world)[0].impact, Impact::CannotStart, "byte {at}");
        }
    }
}

#[test]
fn journal_is_not_rebuilt_from_the_segment_of_another_topic_with_the_same_name() {
    let (mut world, _) = with_journal(0);
    let other = files::partition_metadata(World::id(2).topic_id);
    world.disk.corrupt("t-0/partition.metadata", |bytes| *bytes = other.into_bytes());
    let at = position_of(&world, 3);
    world.disk.corrupt("journal-0", |bytes| bytes[at..at + 400].fill(0));
    world.restart();
    world.settle();
    assert_eq!(reports(&world)[0].impact, Impact::CannotStart);
}

#[test]
fn creation_of_a_log_with_the_name_of_a_deleted_one_is_rebuilt_from_its_directory() {
    for (is_checkpointed, journal) in [(false, "journal-0"), (true, "journal-1")] {
        let (mut world, old) = with_journal(0);
        let metadata = PartitionId::METADATA;
        world.turn([ModelChange::Create(metadata, TopicPartition::new(METADATA_TOPIC, 0))].into());
        world.settle();
        if is_checkpointed {
            world.advance_time(2 * CONFIG.checkpoint_interval_ms);
            world.settle();
        }
        world.turn([ModelChange::Delete(old)].into());
        world.settle();
        // Recovery adopts a directory only if the metadata log has its topic id.
        world.append(metadata, 1, &World::id(2).topic_id.0.to_be_bytes());
        world.settle();
        let new = world.create(2, "t");
        world.settle();
        let written = world.disk.file(journal).unwrap();
        let frame = written.windows(4).rposition(|magic| magic == b"VJS2").unwrap();
        world.append(new, 1, &[11; 60]);
        world.settle();
        world.disk.corrupt(journal, |bytes| bytes[frame + HEADER_BYTES as usize + 5] ^= 1);
        world.restart();
        world.settle();
        assert_eq!(impacts(&world), [(Impact::Recovered, None)], "{journal}");
        assert_eq!(world.store.log_range(old), None);
        assert_eq!(world.read_all(new).unwrap().len(), 1);
    }
}

#[test]
fn undamaged_restarts_report_nothing() {
    let (mut world, _) = with_journal(0);
    for is_clean in [false, true, false] {
        if is_clean {
            world.store.stop();
            world.settle();
        }
        world.restart();
        world.recover();
        assert_eq!(reports(&world), []);
    }
}

#[test]
fn corrupt_batch_fails_only_its_own_reads() {
    let (mut world, id) = stopped(0);
    world.disk.corrupt(&segments(&world)[0], |bytes| bytes[5 * BATCH + 100] ^= 1);
    world.lose_journal();
    world.restart();
    world.settle();
    for offset in 0..10 {
        let found = world.find(id, offset, offset + 1, 1000).map(|found| found.end);
        assert_eq!(found, if offset == 5 { Err(StorageError::Corrupt) } else { Ok(offset + 1) });
    }
    assert_eq!(impacts(&world), [(Impact::Unreadable, Some(5..6))]);
}

#[test]
fn batch_whose_base_offset_is_the_end_of_the_damage_is_not_served_at_another_offset() {
    for (first, wrong_offset) in [(0, 0_i64), (1, 1), (1, 2)] {
        let (mut world, id) = stopped(0);
        world.disk.corrupt(&segments(&world)[0], |bytes| {
            bytes[first * BATCH..4 * BATCH].fill(0);
            bytes[4 * BATCH..][..8].copy_from_slice(&wrong_offset.to_be_bytes());
        });
        world.lose_journal();
        world.restart();
        world.settle();
        let lost = first as Offset..5;
        for offset in 0..10 {
            let found = world.find(id, offset, offset + 1, 1000).map(|found| found.end);
            let expected =
                if lost.contains(&offset) { Err(StorageError::Corrupt) } else { Ok(offset + 1) };
            assert_eq!(found, expected, "offset {offset}, base offset {wrong_offset}");
        }
        assert_eq!(impacts(&world), [(Impact::Unreadable, Some(lost))]);
    }
}

#[test]
fn corrupt_batch_is_restored_from_the_journal() {
    let (mut world, _) = with_journal(0);
    world.store.stop();
    world.settle();
    world.disk.corrupt(&segments(&world)[0], |bytes| bytes[5 * BATCH + 100] ^= 1);
    world.restart();
    world.recover();
    assert_eq!(impacts(&world), [(Impact::Recovered, Some(5..6))]);
}

#[test]
fn truncated_segment_is_restored_around_the_batches_that_the_journal_lacks() {
    let (mut world, _) = with_journal(0);
    // This write proves that the last batch was synced.
    world.create(2, "u");
    world.settle();
    world.store.stop();
    world.settle();
    world.disk.corrupt(&segments(&world)[0], |bytes| bytes.truncate(2 * BATCH + 70));
    let position = position_of(&world, 5);
    world.disk.corrupt("journal-0", |bytes| bytes[position] ^= 1);
    world.restart();
    world.settle();
    let restored = |offsets| (Impact::Recovered, Some(offsets));
    assert_eq!(impacts(&world), [restored(2..3), restored(5..10), (Impact::Offline, Some(3..5))]);
}

#[test]
fn log_without_a_closed_segment_is_served_and_accepts_the_file_back() {
    let (mut world, id) = stopped(0);
    let path = segments(&world).swap_remove(0);
    let original = world.disk.file(&path).unwrap().to_vec();
    world.disk.corrupt(&path, Vec::clear);
    world.lose_journal();
    world.restart();
    world.settle();
    assert_eq!(impacts(&world), [(Impact::Unreadable, Some(0..14))]);
    assert_eq!(world.find(id, 14, 15, 1000).map(|found| found.end), Ok(15));

    world.disk.corrupt(&path, |bytes| *bytes = original);
    world.restart();
    world.recover();
}

#[test]
fn scrubber_finds_corruption_that_no_read_has_touched() {
    let (mut world, _) = stopped(0);
    world.disk.corrupt(&segments(&world)[1], |bytes| bytes[100] ^= 1);
    world.lose_journal();
    world.restart();
    world.settle();
    let mut ticks = 0;
    while world.store.scrub(1) {
        world.settle();
        ticks += 1;
        assert!(ticks > 1 || world.store.scrubbed_bytes() <= 700, "the rate is limited");
    }
    assert_eq!(impacts(&world), [(Impact::Unreadable, Some(14..15))]);
}

#[test]
fn checkpoint_of_a_newer_release_prevents_the_start() {
    let (mut world, _) = stopped(0);
    files::CHECKPOINTS.into_iter().for_each(|name| world.disk.corrupt(name, |bytes| bytes[5] = 9));
    let before = contents(&world);
    world.restart();
    world.settle();
    assert!(world.faults[0].contains("a newer release"), "{:?}", world.faults);
    assert_eq!(contents(&world), before);
}

#[test]
fn batch_of_a_later_turn_does_not_stand_in_for_a_lost_one_of_the_same_size() {
    let mut world =
        World::new(StoreConfig { durability: Durability::Os, write_behind_bytes: 0, ..CONFIG });
    let (first, second) = (world.create(1, "a"), world.create(2, "b"));
    for (id, value) in [(first, 1), (second, 2)] {
        world.append(id, 1, &[value; 60]);
        world.settle();
    }
    let at = position_of(&world, 1);
    world.disk.corrupt("journal-0", |bytes| bytes[at..].fill(0));
    world.disk.corrupt("a-0/00000000000000000000.log", Vec::clear);
    world.restart();
    world.settle();
    assert_eq!([first, second].map(|id| world.store.log_range(id)), [Some((0, 0)); 2]);
}

#[test]
fn direct_write_does_not_stand_in_for_a_torn_turn_of_the_same_size() {
    for bytes in 1..80 {
        let mut world = World::new(StoreConfig { direct_write_bytes_min: 0, ..CONFIG });
        let id = world.create(1, "t");
        world.settle();
        world.append(id, 1, b"first");
        world.settle();
        let others = [2, 3].map(World::id);
        let before = world.disk.file("journal-0").unwrap().to_vec();
        // The batch is in its segment, and the entries of the frame are lost.
        let batch = crate::testing::batch_at(1, 1, &alloc::vec![7; bytes], 1000);
        let mut turn = alloc::vec![ModelChange::Append(id, batch)];
        turn.extend(others.map(ModelChange::Delete));
        world.turn(turn);
        world.settle();
        world.disk.corrupt("journal-0", |bytes| {
            let start = bytes.iter().zip(&before).position(|(new, old)| new != old).unwrap();
            let entries = start + HEADER_BYTES as usize;
            bytes[entries..entries + 16].fill(0xff);
        });
        world.restart();
        world.settle();
        assert_eq!(world.store.log_range(id), Some((0, 1)), "a record of {bytes} bytes");
    }
}

#[test]
fn direct_write_before_a_later_frame_does_not_stand_in_for_a_lost_batch() {
    for (bytes, next_min) in (260..276).flat_map(|bytes| [(bytes, 300), (bytes, u64::MAX)]) {
        let config = StoreConfig { direct_write_bytes_min: 300, journal_bytes: 1 << 16, ..CONFIG };
        let mut world =
            World::new(StoreConfig { durability: Durability::Os, write_behind_bytes: 0, ..config });
        let (direct, journaled) = (world.create(1, "t"), world.create(2, "u"));
        world.settle();
        let mut append = |id, value: &[u8]| {
            world.append(id, 1, value);
            world.settle();
        };
        append(direct, b"first");
        append(journaled, &[2; 200]);
        append(direct, &alloc::vec![3; bytes]);
        append(direct, b"last");
        let journal = world.disk.file("journal-0").unwrap();
        let frames: Vec<_> =
            (0..journal.len()).filter(|at| journal[*at..].starts_with(b"VJF1")).collect();
        let &[.., first_lost, _, last] = &frames[..] else { panic!("{frames:?}") };
        world.disk.corrupt("journal-0", |bytes| bytes[first_lost..last].fill(0));
        world.disk.corrupt("u-0/00000000000000000000.log", Vec::clear);
        world.config.direct_write_bytes_min = next_min;
        world.restart();
        world.settle();
        let ranges = [direct, journaled].map(|id| world.store.log_range(id));
        assert_eq!(ranges, [Some((0, 1)), Some((0, 0))], "a record of {bytes} bytes, {next_min}");
    }
}

#[test]
fn corrupt_direct_write_of_a_synced_turn_discards_nothing_after_a_change_to_os_durability() {
    let mut world = World::new(StoreConfig { direct_write_bytes_min: 200, ..CONFIG });
    let (id, other) = (world.create(1, "t"), world.create(2, "u"));
    world.settle();
    for (id, value) in [(id, &[1; 200][..]), (other, &[2; 60])] {
        world.append(id, 1, value);
        world.settle();
    }
    world.disk.corrupt("t-0/00000000000000000000.log", |bytes| bytes[100] ^= 1);
    world.config.durability = Durability::Os;
    world.restart();
    world.settle();
    assert_eq!(world.store.log_range(other), Some((0, 1)));
    assert!(impacts(&world).iter().any(|it| it.0 == Impact::Offline), "{:?}", reports(&world));
}

#[test]
fn misdirected_batches_in_the_metadata_log_are_replaced_from_its_copy() {
    let (mut world, id) = (World::new(CONFIG), PartitionId::METADATA);
    world.turn([ModelChange::Create(id, TopicPartition::new(METADATA_TOPIC, 0))].into());
    for value in 1..=8 {
        world.append(id, 1, &[value; 60]);
        world.settle();
    }
    world.store.stop();
    world.settle();
    let path = "__cluster_metadata-0/00000000000000000000.log";
    let original = world.disk.file(path).unwrap().to_vec();
    world.disk.corrupt(path, |bytes| bytes.copy_within(5 * BATCH..6 * BATCH, BATCH + 50));
    world.restart();
    world.settle();
    assert_eq!(impacts(&world), [(Impact::Recovered, Some(1..6))]);
    assert_eq!(
        [path, files::METADATA_COPY].map(|it| world.disk.file(it)),
        [Some(&original[..]); 2]
    );
}

#[test]
fn failed_write_to_the_copy_of_the_metadata_log_is_retried() {
    let (mut world, id) =
        (World::new(StoreConfig { write_behind_bytes: 0, ..CONFIG }), PartitionId::METADATA);
    world.turn([ModelChange::Create(id, TopicPartition::new(METADATA_TOPIC, 0))].into());
    world.settle();
    world.append(id, 1, &[1; 60]);
    world.flush();
    let (journal, data) = (IoQueue::Journal as usize, IoQueue::Data as usize);
    while world.step(journal, None) {}
    assert_eq!(world.next_op(data).unwrap().path(), files::METADATA_COPY);
    world.step(data, Some(FileError::Io));
    world.settle();
    world.advance_time(CONFIG.retry_ms);
    world.settle();
    assert_eq!(
        world.disk.file(files::METADATA_COPY),
        world.disk.file("__cluster_metadata-0/00000000000000000000.log")
    );
}

#[test]
fn log_that_restarts_from_the_journal_keeps_no_empty_later_segment() {
    let (mut world, id) = stopped(0);
    world.restart();
    world.recover();
    for _ in 0..10 {
        world.append(id, 1, &[1; 60]);
        world.settle();
    }
    world.turn([ModelChange::MoveStart(id, 67)].into());
    world.settle();
    for path in segments(&world) {
        world.disk.perform(&FileOp::Remove { path: path.as_str().into() }).unwrap();
    }
    let empty = "t-0/00000000000000000067.log";
    let create = FileOp::Write {
        path: empty.into(),
        position: 0,
        data: Vec::new(),
        sync: true,
        lane: IoQueue::Data,
    };
    world.disk.perform(&create).unwrap();
    world.lose_checkpoints();
    world.restart();
    world.recover();
    assert_eq!(world.store.log_range(id), Some((67, 70)));
    assert_eq!(world.disk.file(empty), None);
}

/// Flips a bit in the only turn in the journal file that has its batch, between direct writes.
fn with_direct_writes(record_bytes: usize) -> (World, PartitionId) {
    let mut world = World::new(StoreConfig {
        direct_write_bytes_min: 200,
        journal_bytes: 1 << 20,
        write_behind_bytes: 0,
        ..CONFIG
    });
    let (id, other) = (world.create(1, "t"), world.create(2, "u"));
    world.settle();
    let large = alloc::vec![9; record_bytes];
    for (id, value) in [(id, &large[..]), (other, &[2; 60]), (id, &[9; 200]), (id, &[9; 200])] {
        world.append(id, 1, value);
        world.settle();
    }
    let at = position_of(&world, 2);
    world.disk.corrupt("journal-0", |bytes| bytes[at] ^= 1);
    world.restart();
    (world, id)
}

#[test]
fn journal_with_direct_writes_is_rebuilt_from_the_segment() {
    let (mut world, id) = with_direct_writes(200);
    world.recover();
    assert_eq!(world.store.log_range(id), Some((0, 3)));
    assert_eq!(impacts(&world), [(Impact::Recovered, None)]);
}

#[test]
fn journal_with_too_many_direct_writes_to_rebuild_reports_no_lost_records() {
    let (mut world, _) = with_direct_writes(200_000);
    world.settle();
    assert_eq!(impacts(&world), [(Impact::CannotStart, None)]);
    assert!(reports(&world)[0].problem.contains("too much data"));
}

#[test]
fn damage_to_a_checkpointed_turn_does_not_discard_later_direct_writes() {
    let mut world =
        World::new(StoreConfig { direct_write_bytes_min: 200, journal_bytes: 1 << 16, ..CONFIG });
    let id = world.create(1, "t");
    for value in 1..=3 {
        world.append(id, 1, &[value; 60]);
        world.settle();
    }
    world.advance_time(2 * CONFIG.checkpoint_interval_ms);
    // A turn during the checkpoint keeps the journal in the same file.
    world.append(id, 1, &[4; 60]);
    world.settle();
    for _ in 0..2 {
        world.append(id, 1, &[9; 200]);
        world.settle();
    }
    let at = position_of(&world, 2);
    world.disk.corrupt("journal-0", |bytes| bytes[at] ^= 1);
    world.restart();
    world.recover();
    assert_eq!(world.store.log_range(id), Some((0, 6)));
    assert_eq!(impacts(&world), [(Impact::Recovered, None)]);
}

#[test]
fn zeroed_end_of_the_journal_is_damage_if_a_segment_has_its_batches() {
    let (world, _) = with_journal(0);
    for from in position_of(&world, 3)..position_of(&world, 4) {
        let (mut world, _) = with_journal(0);
        world.disk.corrupt("journal-0", |bytes| bytes[from..].fill(0));
        let before = contents(&world);
        world.restart();
        world.settle();
        assert!(!world.ready, "from byte {from}");
        assert_eq!(reports(&world)[0].impact, Impact::CannotStart);
        assert_eq!(contents(&world), before);
    }
}
