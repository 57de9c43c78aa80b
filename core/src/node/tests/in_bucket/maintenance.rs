//! Tests the check and the repair of a bucket.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use verdict_store::maintenance::NO_TIME;

use super::damage::{SETTLE_MS, checkpointed, journaled};
use super::test_cluster::TestCluster;
use crate::cluster::BucketOp;
use crate::cluster::maintenance::{MaintenanceError, check, repair};
use crate::cluster::testing::write_bundle;
use crate::damage::{Damage, Impact, RepairReport};
use crate::node::tests::error_codes::UNKNOWN_PRODUCER_ID;
use crate::node::tests::requests::{
    ABORT, COMMIT, TestProducer, batch, create_topics, end, ended, produce, produced,
};

impl TestCluster {
    pub(super) fn check(&self) -> Vec<Damage> {
        let mut perform = |op| match op {
            BucketOp::Create { .. } | BucketOp::Delete { .. } => panic!("a check changes nothing"),
            op => Ok(self.bucket.peek(&op)),
        };
        check(&mut perform, &mut |_| {}).unwrap().damage
    }

    pub(super) fn try_repair(&mut self, apply: bool) -> Result<RepairReport, MaintenanceError> {
        repair(&mut |op| Ok(self.bucket.perform(op)), apply, NO_TIME, &mut |_| {})
    }

    /// Repairs the bucket and starts a broker. Asserts that a dry run reports the same without
    /// changing anything, and that nothing is left to repair.
    pub(super) fn repair_and_start(&mut self) -> RepairReport {
        let before = self.bucket.clone();
        let planned = self.try_repair(false).unwrap();
        assert!(self.bucket == before && !planned.actions.is_empty());
        assert_eq!(self.try_repair(true).as_ref(), Ok(&planned));
        assert_eq!(self.check(), []);
        assert_eq!(self.try_repair(true), Ok(RepairReport::default()));
        self.restart(1);
        assert_eq!(self.damage(1), []);
        planned
    }
}

fn lost_offsets(report: &RepairReport) -> Vec<(i64, i64)> {
    report.lost.iter().map(|lost| (lost.offsets.start, lost.offsets.end)).collect()
}

/// Returns the offsets below `end` that a report does not list as lost.
fn remaining(report: &RepairReport, end: i64) -> Vec<i64> {
    (0..end).filter(|at| report.lost.iter().all(|lost| !lost.offsets.contains(at))).collect()
}

#[test]
fn check_of_a_busy_cluster_finds_no_damage() {
    let mut cluster = TestCluster::start(&[1, 2]);
    cluster.create(1, &[("cleanup.policy", "compact"), ("segment.ms", "1")]);
    for round in 0..12 {
        let mut perform = |op| {
            cluster.produce_record("t-0", 0, 30_000);
            cluster.pass_ms(round * 20);
            Ok(cluster.bucket.peek(&op))
        };
        assert_eq!(check(&mut perform, &mut |_| {}).unwrap().damage, []);
    }
}

#[test]
fn check_finds_a_gap_in_the_journal_of_a_running_broker() {
    let (mut cluster, objects) = journaled();
    cluster.remove(&objects[1]);
    assert!(cluster.check().iter().map(|it| &it.file).eq([&objects[1]]));
}

#[test]
fn repair_rejects_a_running_cluster() {
    assert_eq!(journaled().0.try_repair(true), Err(MaintenanceError::Running([1].into())));
}

#[test]
fn repair_leaves_a_gap_for_a_corrupt_journal_object_and_keeps_the_object() {
    let (mut cluster, objects) = journaled();
    cluster.stop(1);
    cluster.corrupt(&objects[1]);
    assert_eq!(lost_offsets(&cluster.repair_and_start()), [(1, 2)]);
    cluster.pass_ms(SETTLE_MS);
    assert_eq!(cluster.read("t-0", 0), [0, 2, 3]);
    assert_eq!(cluster.read("t-1", 0), [0, 1, 2, 3]);
    assert_eq!(cluster.keys(&format!("quarantine/{}", objects[1])).len(), 1);
}

#[test]
fn repair_does_not_reuse_offsets_that_may_have_been_assigned() {
    let (mut cluster, objects) = journaled();
    cluster.stop(1);
    cluster.remove(&objects[3]);
    let report = cluster.repair_and_start();
    assert!(!report.lost[0].is_certain);
    let next = cluster.try_produce("t-0").unwrap();
    assert!(next > 1_000_000);
    assert_eq!(cluster.read("t-0", 0), [0, 1, 2, next]);
}

#[test]
fn repair_of_a_corrupt_segment_loses_only_the_corrupt_batch() {
    let mut cluster = checkpointed();
    cluster.corrupt(&cluster.keys("segments/")[1]);
    assert_eq!(cluster.check()[0].impact, Impact::Unreadable);
    let report = cluster.repair_and_start();
    assert_eq!(remaining(&report, 300).len(), 299);
    assert_eq!(cluster.read("t-0", 0), remaining(&report, 300));
}

#[test]
fn repair_keeps_a_producer_with_old_timestamps() {
    let mut cluster =
        TestCluster::with(&[1], |config| config.verdict_protections_enable = Some(true));
    cluster.create(1, &[("retention.ms", "-1")]);
    cluster.now.wall_ms += 2 * 86_400_000;
    cluster.broker(1).now.wall_ms += 2 * 86_400_000;
    (0..300).for_each(|key| _ = cluster.produce_record("t-0", key, 8_000));
    cluster.pass_ms(10_000);
    let producer = TestProducer(7, 0);
    assert_eq!(cluster.write("t-0", None, producer, 0), Ok(300));
    cluster.stop(1);
    cluster.corrupt(&cluster.keys("segments/")[1]);
    let now_ms = cluster.now.wall_ms;
    repair(&mut |op| Ok(cluster.bucket.perform(op)), true, now_ms, &mut |_| {}).unwrap();
    cluster.restart(1);
    assert_eq!(cluster.write("t-0", None, producer, 0), Ok(300));
}

#[test]
fn batch_is_not_acknowledged_as_one_that_a_repair_has_removed() {
    let mut cluster = TestCluster::with(&[1], |config| {
        config.verdict_protections_enable = Some(true);
        // The coordinator's log is lost with the checkpoint.
        config.transaction_partition_verification_enable = false;
    });
    cluster.create(1, &[]);
    let write = |cluster: &mut TestCluster| {
        let records = batch(TestProducer(7, 0), 0, 1, true);
        produced(cluster.call(1, 11, produce(11, Some("a"), "t-0", records)))
    };
    assert_eq!(write(&mut cluster), Ok(0));
    (0..300).for_each(|key| _ = cluster.produce_record("t-0", key, 8_000));
    cluster.pass_ms(10_000);
    cluster.stop(1);
    cluster.remove(&cluster.keys("segments/")[1]);
    let checkpoint = cluster.keys("/checkpoint/").remove(0);
    cluster.remove(&checkpoint);
    let report = cluster.repair_and_start();
    assert!(lost_offsets(&report).contains(&(0, 1)), "{report:?}");
    cluster.pass_ms(SETTLE_MS);
    assert_eq!(write(&mut cluster), Err(UNKNOWN_PRODUCER_ID));
}

#[test]
fn repair_accepts_the_removal_of_the_oldest_segment() {
    let mut cluster = checkpointed();
    cluster.remove(&cluster.keys("segments/")[0]);
    let [(0, start)] = lost_offsets(&cluster.repair_and_start())[..] else { panic!() };
    assert_eq!(cluster.broker(1).inner.view().partitions().next().unwrap().log_start(), start);
    assert!(cluster.read("t-0", start).into_iter().eq(start..300));
}

#[test]
fn repair_rebuilds_a_lost_checkpoint_from_the_segments() {
    for harm in [TestCluster::remove, TestCluster::corrupt] {
        let mut cluster = checkpointed();
        let key = cluster.keys("/checkpoint/").remove(0);
        harm(&mut cluster, &key);
        assert_eq!(cluster.repair_and_start().lost, []);
        cluster.pass_ms(SETTLE_MS);
        assert!(cluster.read("t-0", 0).into_iter().eq(0..300));
    }
}

/// Returns a stopped cluster whose log has an aborted record at offset 1 and a committed one at
/// offset 3, and the journal object with the ABORT marker between them.
fn aborted_then_committed(filler_records: i64) -> (TestCluster, String) {
    let mut cluster = TestCluster::start(&[1]);
    cluster.create(1, &[]);
    cluster.produce_record("t-0", 0, 1);
    let mut producer = cluster.init("a");
    let mut markers = Vec::new();
    for decision in [ABORT, COMMIT] {
        cluster.write("t-0", Some("a"), producer, 0).unwrap();
        let known = cluster.keys("/journal/").len();
        producer = ended(cluster.call(1, 5, end("a", producer, decision))).unwrap();
        cluster.pass_ms(50);
        markers.push(cluster.keys("/journal/")[known..].to_vec());
    }
    (0..filler_records).for_each(|key| _ = cluster.produce_record("t-0", key, 8_000));
    cluster.stop(1);
    let topic_id = cluster.bucket.objects[&cluster.keys("/journal/")[1]].slice(29..45);
    let has_marker =
        |key: &String| cluster.bucket.objects[key].windows(16).any(|it| *it == topic_id);
    let marker = markers.remove(0).into_iter().find(has_marker).unwrap();
    (cluster, marker)
}

#[test]
fn aborted_records_stay_hidden_when_their_marker_is_lost_from_the_journal() {
    let (mut cluster, marker) = aborted_then_committed(0);
    cluster.remove(&marker);
    let report = cluster.repair_and_start();
    assert_eq!(cluster.read("t-0", 0), [0, 3]);
    assert!(report.transactions.iter().any(|it| it.offsets.contains(&1) && !it.is_visible));
}

#[test]
fn abort_marker_that_is_lost_from_a_segment_is_written_again() {
    let (mut cluster, _) = aborted_then_committed(150);
    cluster.restart(1);
    cluster.pass_ms(SETTLE_MS);
    cluster.stop(1);
    let key =
        cluster.keys("segments/").into_iter().max_by_key(|it| cluster.bucket.objects[it].len());
    let first = format!("{}/{:020}-", key.unwrap().rsplit_once('/').unwrap().0, 0);
    let key = cluster.keys(&first).remove(0);
    let mut bytes = cluster.bucket.objects[&key].to_vec();
    let batches = crate::batch::batches(cluster.bucket.objects[&key].clone());
    bytes[batches.take(3).map(|it| it.unwrap().size()).sum::<usize>() - 1] ^= 1;
    cluster.bucket.objects.insert(key, bytes.into());
    assert_eq!(lost_offsets(&cluster.repair_and_start()), [(2, 3)]);
    assert_eq!(cluster.read("t-0", 0)[..3], [0, 3, 5]);
}

#[test]
fn repair_restores_metadata_objects_and_deletes_a_corrupt_bundle() {
    let mut cluster = TestCluster::start(&[1]);
    (0..130).for_each(|at| _ = cluster.call(1, 7, create_topics(&format!("t{at}"), 1, &[])));
    cluster.stop(1);
    let before = cluster.bucket.clone();
    write_bundle(&mut cluster.bucket);
    for key in [
        format!("metadata/{:020}", 5),
        format!("metadata/{:020}.copy", 129),
        format!("volumes/{:020}", 0),
    ] {
        cluster.corrupt(&key);
    }
    cluster.remove(&format!("metadata/{:020}", 130));
    assert!(cluster.check().iter().map(|it| it.impact).eq([Impact::Recovered; 4]));
    cluster.try_repair(true).unwrap();
    cluster.bucket.objects.retain(|key, _| !key.starts_with("quarantine/"));
    assert!(cluster.bucket == before);
}

#[test]
fn metadata_object_without_a_copy_is_unrepairable() {
    let (mut cluster, objects) = journaled();
    cluster.stop(1);
    cluster.corrupt(&objects[0]);
    cluster.keys(&format!("metadata/{:020}", 2)).iter().for_each(|key| _ = cluster.remove(key));
    let before = cluster.bucket.clone();
    assert_eq!(cluster.try_repair(true).unwrap().unrepairable.len(), 1);
    assert!(cluster.bucket == before);
}

#[test]
fn interrupted_repair_can_be_run_again_with_or_without_a_start_in_between() {
    for (writes, starts) in (0..9).flat_map(|writes| [(writes, false), (writes, true)]) {
        let (mut cluster, objects) = journaled();
        cluster.stop(1);
        cluster.corrupt(&objects[1]);
        let mut left = writes;
        let mut perform = |op| {
            left -= i32::from(matches!(op, BucketOp::Create { .. }));
            if left < 0 { Err("interrupted".into()) } else { Ok(cluster.bucket.perform(op)) }
        };
        let _interrupted = repair(&mut perform, true, NO_TIME, &mut |_| {});
        if starts {
            cluster.restart(1);
            cluster.pass_ms(SETTLE_MS);
            cluster.stop(1);
        }
        cluster.try_repair(true).unwrap();
        assert_eq!(cluster.check(), []);
        cluster.restart(1);
        assert_eq!(cluster.read("t-0", 0), [0, 2, 3], "after {writes} writes");
    }
}
