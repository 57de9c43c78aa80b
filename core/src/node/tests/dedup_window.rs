//! Tests the window of recent batches that a partition keeps per producer for deduplication.

use alloc::vec::Vec;

use super::error_codes::OUT_OF_ORDER_SEQUENCE_NUMBER;
use super::queries::COMMITTED;
use super::requests::{ABORT, CLASSIC, COMMIT, LEGACY, TV2, TestProducer};
use crate::node::testing::TestNode;

/// Writes six batches of three records. Each base offset equals the batch's base sequence.
fn six_batches(node: &mut TestNode, to: &str, producer: TestProducer) {
    for sequence in [0, 3, 6, 9, 12, 15] {
        assert_eq!(node.write(to, producer, sequence, 3), Ok(i64::from(sequence)));
    }
}

#[test]
fn retry_is_deduplicated_only_inside_the_window() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let p = node.idempotent();
    six_batches(&mut node, "t-0", p);
    for sequence in [15, 12, 9, 6, 3] {
        assert_eq!(node.write("t-0", p, sequence, 3), Ok(i64::from(sequence)));
    }
    assert_eq!(
        node.write("t-0", p, 0, 3),
        Err(OUT_OF_ORDER_SEQUENCE_NUMBER),
        "the sixth most recent batch is outside the window"
    );
    assert_eq!(node.write("t-0", p, 18, 3), Ok(18));
    let q = node.idempotent();
    assert_eq!(node.write("t-0", q, 0, 3), Ok(21));
    assert_eq!(node.write("t-0", p, 18, 3), Ok(18));
    assert_eq!(node.ends("t-0"), (24, 24));
}

#[test]
fn overlapping_sequence_range_is_not_a_duplicate() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let p = node.idempotent();
    six_batches(&mut node, "t-0", p);
    for (sequence, count) in [(3, 2), (4, 2), (15, 2), (16, 2), (17, 2), (12, 6), (15, 4), (14, 1)]
    {
        assert_eq!(
            node.write("t-0", p, sequence, count),
            Err(OUT_OF_ORDER_SEQUENCE_NUMBER),
            "{sequence} {count}"
        );
    }
    for (sequence, count) in [(19, 1), (21, 3), (100, 1)] {
        assert_eq!(
            node.write("t-0", p, sequence, count),
            Err(OUT_OF_ORDER_SEQUENCE_NUMBER),
            "a gap: {sequence} {count}"
        );
    }
    assert_eq!(node.ends("t-0"), (18, 18));
}

#[test]
fn windows_are_per_partition_and_per_producer() {
    let mut node = TestNode::open();
    node.topic("t", 3);
    let (p, q) = (node.idempotent(), node.idempotent());
    for to in ["t-0", "t-1", "t-2"] {
        six_batches(&mut node, to, p);
    }
    for sequence in [0, 1, 2] {
        assert_eq!(node.write("t-1", q, sequence, 1), Ok(18 + i64::from(sequence)));
    }
    for to in ["t-2", "t-0", "t-1"] {
        assert_eq!(node.write(to, p, 3, 3), Ok(3));
        assert_eq!(node.write(to, p, 0, 3), Err(OUT_OF_ORDER_SEQUENCE_NUMBER));
    }
    assert_eq!(node.write("t-1", q, 0, 1), Ok(18));
    assert_eq!(node.ends("t-1"), (21, 21));
}

#[test]
fn transactional_retry_is_deduplicated_in_every_protocol_version() {
    for flavour in [LEGACY, CLASSIC, TV2] {
        let mut node = TestNode::open();
        node.topic("t", 1);
        let p = node.init("a").unwrap();
        for i in 0..5 {
            let at = node.write_as(flavour, "a", "t-0", p, i * 2, 2);
            assert_eq!(at, Ok(i64::from(i) * 2));
        }
        for i in (0..5).rev() {
            let at = node.write_as(flavour, "a", "t-0", p, i * 2, 2);
            assert_eq!(at, Ok(i64::from(i) * 2));
        }
        node.end(flavour.end, "a", p, COMMIT).unwrap();
        assert_eq!(node.ends("t-0"), (11, 11));
        assert_eq!(node.visible("t-0"), (0..10).collect::<Vec<i64>>());
    }
}

/// The way the broker is stopped.
#[derive(Clone, Copy, Debug)]
enum StopKind {
    Clean,
    Crash,
    /// A checkpoint, which writes producer snapshots, then more batches, then a crash.
    CheckpointThenCrash,
}

const STOP_KINDS: [StopKind; 3] = [StopKind::Clean, StopKind::Crash, StopKind::CheckpointThenCrash];

#[derive(Clone, Copy, Debug)]
enum SnapshotDamage {
    Left,
    Empty,
    Cut,
    Gone,
    NewerThanTheLog,
    Damaged,
}

const SNAPSHOT_DAMAGES: [SnapshotDamage; 6] = [
    SnapshotDamage::Left,
    SnapshotDamage::Empty,
    SnapshotDamage::Cut,
    SnapshotDamage::Gone,
    SnapshotDamage::NewerThanTheLog,
    SnapshotDamage::Damaged,
];

fn tamper(files: &mut crate::node::testing::TestDisk, end: StopKind, damage: SnapshotDamage) {
    let snapshots = files.paths("t-0/").iter().filter(|path| path.ends_with(".snapshot")).count();
    assert!(snapshots > 0 || matches!(end, StopKind::Crash), "expected a snapshot to modify");
    match damage {
        SnapshotDamage::Left => {}
        SnapshotDamage::Empty => {
            files.tamper(".snapshot", |_| Some(Vec::new()));
        }
        SnapshotDamage::Cut => {
            files.tamper(".snapshot", |bytes| Some(bytes[..bytes.len() / 2].to_vec()));
        }
        SnapshotDamage::Gone => {
            files.tamper(".snapshot", |_| None);
        }
        SnapshotDamage::NewerThanTheLog => {
            for path in files.paths(".snapshot") {
                let bytes = files.get(&path).unwrap().clone();
                let dir = path.rsplit_once('/').unwrap().0;
                files.put(&alloc::format!("{dir}/00000000000000009999.snapshot"), bytes);
            }
        }
        SnapshotDamage::Damaged => {
            files.tamper(".snapshot", |mut bytes| {
                let at = bytes.len() / 2;
                bytes[at] ^= 0x40;
                Some(bytes)
            });
        }
    }
}

fn restart_with(mut node: TestNode, end: StopKind, damage: SnapshotDamage) -> TestNode {
    match end {
        StopKind::Clean => node.restart_after(|files| tamper(files, end, damage)),
        StopKind::Crash | StopKind::CheckpointThenCrash => {
            tamper(&mut node.files, end, damage);
            node.crash()
        }
    }
}

#[test]
fn dedup_window_survives_every_kind_of_restart() {
    for end in STOP_KINDS {
        for damage in SNAPSHOT_DAMAGES {
            let mut node = TestNode::open();
            node.topic("t", 1);
            let p = node.idempotent();
            for sequence in [0, 3, 6, 9, 12] {
                assert_eq!(node.write("t-0", p, sequence, 3), Ok(i64::from(sequence)));
                if sequence == 3 && matches!(end, StopKind::CheckpointThenCrash) {
                    node.pass_ms(120_000);
                }
            }
            for start in 0..2 {
                node = restart_with(node, end, damage);
                assert!(node.ready, "{end:?} {damage:?} {:?}", node.faults);
                for sequence in [12, 3, 0, 6, 9] {
                    let at = node.write("t-0", p, sequence, 3);
                    assert_eq!(at, Ok(i64::from(sequence)), "{end:?} {damage:?} start {start}");
                }
            }
            assert_eq!(node.write("t-0", p, 15, 3), Ok(15), "{end:?} {damage:?}");
            assert_eq!(node.ends("t-0"), (18, 18));
        }
    }
}

#[test]
fn open_and_aborted_transactions_survive_every_kind_of_restart() {
    for end in STOP_KINDS {
        for damage in SNAPSHOT_DAMAGES {
            let mut node =
                TestNode::open_with(|config| config.verdict_checkpoint_interval_ms = 1_000);
            node.topic("t", 1);
            let p = node.init("a").unwrap();
            let q = node.init("b").unwrap();
            assert_eq!(node.write_in(12, "a", "t-0", p, 0, 2), Ok(0));
            let p = node.end(5, "a", p, ABORT).unwrap();
            assert_eq!(node.write_in(12, "b", "t-0", q, 0, 2), Ok(3));
            if matches!(end, StopKind::CheckpointThenCrash) {
                node.pass_ms(3_000);
            }
            assert_eq!(node.write_in(12, "a", "t-0", p, 0, 1), Ok(5));
            let p = node.end(5, "a", p, COMMIT).unwrap();
            let before = node.fetch(COMMITTED, "t-0", 0);
            assert_eq!((before.lso, before.high_watermark), (3, 7));
            assert_eq!(before.aborted, Some(alloc::vec![(p.0, 0)]));
            let mut node = restart_with(node, end, damage);
            assert!(node.ready, "{end:?} {damage:?} {:?}", node.faults);
            let after = node.fetch(COMMITTED, "t-0", 0);
            assert_eq!(before, after, "{end:?} {damage:?}");
            assert_eq!(node.open_on("t-0"), [3]);
            assert_eq!(node.write_in(12, "b", "t-0", q, 0, 2), Ok(3), "a retry");
            assert_eq!(node.write_in(12, "b", "t-0", q, 2, 1), Ok(7), "{end:?} {damage:?}");
            assert!(node.end_with_retries(5, "b", q, COMMIT).is_ok());
            assert_eq!(node.visible("t-0"), [3, 4, 5, 7]);
            assert_eq!(node.ends("t-0"), (9, 9));
        }
    }
}

#[test]
fn sequence_wraps_to_zero_after_the_maximum() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    assert_eq!(node.plain("t-0", 1), 0);
    let p = node.idempotent();
    assert_eq!(node.write("t-0", p, 2_147_483_640, 5), Ok(1));
    assert_eq!(node.write("t-0", p, 2_147_483_645, 5), Ok(6));
    assert_eq!(node.write("t-0", p, 2, 2), Ok(11));
    assert_eq!(node.producers("t-0")[0].last_sequence, 3);
    assert_eq!(node.write("t-0", p, 0, 1), Err(OUT_OF_ORDER_SEQUENCE_NUMBER));
    assert_eq!(node.write("t-0", p, 2_147_483_645, 5), Ok(6), "a retry across the wraparound");
    let mut node = node.crash();
    assert_eq!(
        node.write("t-0", p, 2_147_483_645, 5),
        Ok(6),
        "a retry across the wraparound after a crash"
    );
    assert_eq!(node.write("t-0", p, 4, 1), Ok(13));
}

#[test]
fn batch_ending_at_the_maximum_sequence_is_followed_by_zero() {
    for last in [1, 2, 7] {
        let mut node = TestNode::open();
        node.topic("t", 1);
        node.plain("t-0", 1);
        let p = node.idempotent();
        assert_eq!(node.write("t-0", p, i32::MAX - last + 1, last), Ok(1));
        assert_eq!(node.producers("t-0")[0].last_sequence, i32::MAX);
        assert_eq!(node.write("t-0", p, 1, 1), Err(OUT_OF_ORDER_SEQUENCE_NUMBER));
        assert_eq!(node.write("t-0", p, 0, 1), Ok(1 + i64::from(last)));
    }
}

/// Returns a node that has lost the newer of two snapshots, and all records that they cover.
fn with_only_the_older_snapshot() -> (TestNode, TestProducer) {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let p = node.idempotent();
    assert_eq!(node.write("t-0", p, 0, 1), Ok(0));
    let mut node = node.restart();
    assert_eq!(node.write("t-0", p, 1, 1), Ok(1));
    (lose_records_and_newest_snapshot(node), p)
}

fn lose_records_and_newest_snapshot(mut node: TestNode) -> TestNode {
    assert_eq!(node.delete_records("t-0", -1), Ok(2));
    node.pass_ms(40_000);
    node.restart_after(|files| {
        let snapshots = files.paths("t-0/").into_iter().filter(|it| it.ends_with(".snapshot"));
        let [_, newest] = &snapshots.collect::<Vec<_>>()[..] else { panic!() };
        files.truncate_last_byte(newest);
    })
}

#[test]
fn older_snapshot_deduplicates_a_retry_if_the_newest_is_damaged() {
    let (mut node, p) = with_only_the_older_snapshot();
    assert_eq!(node.write("t-0", p, 0, 1), Ok(0));
}

#[test]
fn older_snapshot_does_not_reject_the_next_batch_of_its_producer() {
    let (node, p) = with_only_the_older_snapshot();
    let mut node = node.restart();
    assert_eq!(node.write("t-0", p, 2, 1), Ok(2));
    assert_eq!(node.write("t-0", p, 4, 1), Err(OUT_OF_ORDER_SEQUENCE_NUMBER));
}

#[test]
fn producer_state_that_only_the_damaged_snapshot_had_is_reported_as_lost() {
    let (node, _) = with_only_the_older_snapshot();
    let report = node.inner.view().damage().since(0).next().unwrap();
    assert_eq!((report.impact, &report.offsets), (crate::damage::Impact::Discarded, &Some(1..2)));
}

#[test]
fn marker_after_the_older_snapshot_does_not_block_the_next_transaction() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let p = node.init("a").unwrap();
    node.write_as(CLASSIC, "a", "t-0", p, 0, 1).unwrap();
    let mut node = node.restart();
    node.write_as(CLASSIC, "a", "t-0", p, 1, 1).unwrap();
    let mut node = lose_records_and_newest_snapshot(node);
    node.end(CLASSIC.end, "a", p, COMMIT).unwrap();
    assert_eq!(node.write_as(CLASSIC, "a", "t-0", p, 2, 1), Ok(3));
}

#[test]
fn older_snapshot_is_used_if_only_the_journal_has_the_deletion() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let p = node.idempotent();
    assert_eq!(node.write("t-0", p, 0, 1), Ok(0));
    let mut node = node.restart();
    node.plain("t-0", 1);
    let mut node = node.restart();
    assert_eq!(node.delete_records("t-0", -1), Ok(2));
    node.files.truncate_last_byte("t-0/00000000000000000002.snapshot");
    assert_eq!(node.crash().write("t-0", p, 0, 1), Ok(0));
}

/// Returns a node on which a producer has just written a record that is two days old.
fn after_old_record() -> (TestNode, TestProducer) {
    let mut node = TestNode::open();
    node.now.wall_ms += 2 * 86_400_000;
    node.topic("t", 1);
    let p = node.idempotent();
    assert_eq!(node.write("t-0", p, 0, 1), Ok(0));
    (node, p)
}

#[test]
fn retry_of_a_batch_with_old_timestamps_is_deduplicated() {
    let restarts: [fn(TestNode) -> TestNode; 3] = [|node| node, TestNode::crash, TestNode::restart];
    for restart in restarts {
        let (node, p) = after_old_record();
        let mut node = restart(node);
        node.pass_ms(700_000);
        assert_eq!(node.write("t-0", p, 0, 1), Ok(0));
    }
}

#[test]
fn retry_with_old_timestamps_is_deduplicated_after_the_scan_of_a_long_log() {
    let (mut node, p) = after_old_record();
    // With a journal of 1 MiB, the scan replaces more than 256 batches by a snapshot.
    for _ in 0..300 {
        node.plain("t-0", 1);
    }
    let mut node = node.restart_after(|files| files.remove_all(".snapshot"));
    assert_eq!(node.write("t-0", p, 0, 1), Ok(0));
    assert_eq!(node.restart().write("t-0", p, 0, 1), Ok(0));
}

#[test]
fn retry_with_old_timestamps_is_deduplicated_after_a_tool_has_rebuilt_the_snapshot() {
    let (node, p) = after_old_record();
    let now_ms = node.wall_ms();
    let mut node = node.restart_after(|files| {
        files.remove_all(".snapshot");
        let perform = &mut |op| files.perform(op);
        let report = crate::store::maintenance::repair(perform, true, now_ms, &mut |_| {});
        assert_ne!(report.unwrap().actions.len(), 0);
    });
    assert_eq!(node.write("t-0", p, 0, 1), Ok(0));
}

#[test]
fn restart_with_an_intact_snapshot_does_not_postpone_expiry() {
    let (mut node, _) = after_old_record();
    node = node.restart();
    node.now.wall_ms += 86_400_000;
    assert_eq!(node.restart().producers("t-0").len(), 0);
}

#[test]
fn producer_with_old_timestamps_expires_a_day_after_its_append() {
    let (mut node, _) = after_old_record();
    node.now.wall_ms += 86_400_000;
    node.pass_ms(700_000);
    assert_eq!(node.producers("t-0").len(), 0);
}
