//! Tests how brokers handle objects that are corrupt or missing.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use bytes::Bytes;

use super::test_cluster::TestCluster;
use crate::cluster::testing::{seal_by_another_broker, write_bundle};
use crate::damage::{Damage, Impact};
use crate::node::tests::requests::{create_topics, produced};

/// Enough time for garbage collection, and for a damaged log to be read again.
pub(super) const SETTLE_MS: u64 = 40_000;

impl TestCluster {
    /// Produces one record and returns the key of the journal object that holds it.
    pub(super) fn journal_record(&mut self, to: &str) -> String {
        self.produce_record(to, 0, 100);
        self.last_journal_object()
    }

    pub(super) fn last_journal_object(&self) -> String {
        let mut puts = self.bucket_ops.iter().filter(|(op, _)| *op == "create");
        puts.rfind(|(_, key)| key.contains("/journal/")).unwrap().1.clone()
    }

    /// Flips a bit in the middle of an object and returns its original content.
    pub(super) fn corrupt(&mut self, key: &str) -> Bytes {
        let mut bytes = self.bucket.objects[key].to_vec();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        self.bucket.objects.insert(key.into(), bytes.into()).unwrap()
    }

    pub(super) fn remove(&mut self, key: &str) -> Bytes {
        self.bucket.objects.remove(key).unwrap()
    }

    pub(super) fn damage(&self, node: i32) -> Vec<Damage> {
        self.brokers[&node].inner.view().damage().since(0).cloned().collect()
    }

    pub(super) fn try_produce(&mut self, to: &str) -> Result<i64, i16> {
        produced(self.call(self.leader(to), 12, self.record(to, 0, 1)))
    }
}

/// Returns a broker with four records in each of two partitions, and the journal objects of `t-0`.
pub(super) fn journaled() -> (TestCluster, Vec<String>) {
    let mut cluster = TestCluster::start(&[1]);
    cluster.create(2, &[]);
    let write = |_| (cluster.journal_record("t-0"), cluster.journal_record("t-1")).0;
    let objects = (0..4).map(write).collect();
    (cluster, objects)
}

/// Returns a stopped cluster whose log `t-0` has 300 records in segments, a checkpoint and a
/// journal. The objects that the checkpoint covers are deleted.
pub(super) fn checkpointed() -> TestCluster {
    let mut cluster = TestCluster::start(&[1]);
    cluster.create(1, &[]);
    (0..300).for_each(|key| _ = cluster.produce_record("t-0", key, 8_000));
    cluster.pass_ms(10_000);
    cluster.stop(1);
    cluster
}

fn assert_offline(cluster: &mut TestCluster, file: &str) -> Damage {
    let [damage] = &cluster.damage(1)[..] else { panic!("{:?}", cluster.damage(1)) };
    assert_eq!((damage.file.as_str(), damage.impact), (file, Impact::Offline));
    assert_eq!(damage.partition.as_ref().unwrap().to_string(), "t-0");
    assert!(cluster.try_produce("t-0").is_err());
    assert_eq!(cluster.broker(1).faults, [""; 0]);
    damage.clone()
}

#[test]
fn missing_journal_object_is_not_taken_for_the_end() {
    let (mut cluster, objects) = journaled();
    cluster.remove(&objects[1]);
    cluster.restart(1);
    assert_eq!(assert_offline(&mut cluster, &objects[1]).offsets, Some(1..2));
}

#[test]
fn corrupt_journal_object_takes_only_its_partitions_offline() {
    let (mut cluster, objects) = journaled();
    cluster.corrupt(&objects[3]);
    cluster.restart(1);
    assert_eq!(assert_offline(&mut cluster, &objects[3]).offsets, Some(3..i64::MAX));
    assert_eq!(cluster.read("t-1", 0), [0, 1, 2, 3]);
}

#[test]
fn last_journal_object_before_a_clean_stop_is_required() {
    let (mut cluster, _) = journaled();
    let last = cluster.journal_record("t-0");
    cluster.stop(1);
    cluster.remove(&last);
    cluster.restart(1);
    assert_offline(&mut cluster, &last);
}

#[test]
fn seal_of_another_journal_in_place_of_a_committed_object_is_corrupt() {
    let (mut cluster, objects) = journaled();
    let number = objects[1].rsplit('/').next().unwrap().parse().unwrap();
    cluster.bucket.objects.insert(objects[1].clone(), seal_by_another_broker(number));
    cluster.restart(1);
    assert_eq!(assert_offline(&mut cluster, &objects[1]).offsets, Some(1..2));
}

#[test]
fn seal_that_only_corrupt_objects_follow_is_reported() {
    let (mut cluster, objects) = journaled();
    let number = objects[2].rsplit('/').next().unwrap().parse().unwrap();
    cluster.bucket.objects.insert(objects[2].clone(), seal_by_another_broker(number));
    for key in cluster.keys("/journal/").iter().filter(|key| **key > objects[2]) {
        cluster.corrupt(key);
    }
    cluster.restart(1);
    assert!(cluster.damage(1).iter().any(|it| it.impact != Impact::Recovered));
}

#[test]
fn journal_object_under_another_key_is_corrupt() {
    let (mut cluster, objects) = journaled();
    let heartbeat = cluster.bucket.objects[&cluster.keys("/journal/")[0]].clone();
    cluster.bucket.objects.insert(objects[3].clone(), heartbeat);
    cluster.restart(1);
    assert_offline(&mut cluster, &objects[3]);
}

#[test]
fn corrupt_journal_object_without_changes_is_reported_as_recovered() {
    let (mut cluster, _) = journaled();
    cluster.corrupt(&cluster.keys("/journal/")[0]);
    cluster.restart(1);
    assert!(cluster.damage(1).iter().map(|it| it.impact).eq([Impact::Recovered]));
    assert_eq!(cluster.read("t-0", 0), [0, 1, 2, 3]);
}

#[test]
fn damaged_journal_is_kept_until_its_object_is_put_back() {
    let (mut cluster, objects) = journaled();
    let saved = cluster.remove(&objects[0]);
    for _ in 0..2 {
        cluster.restart(1);
        cluster.pass_ms(SETTLE_MS);
    }
    cluster.bucket.objects.insert(objects[0].clone(), saved);
    cluster.pass_ms(SETTLE_MS);
    assert_eq!(cluster.read("t-0", 0), [0, 1, 2, 3]);
    assert_eq!(cluster.damage(1), []);
}

#[test]
fn offline_partition_does_not_prevent_rebalancing() {
    let (mut cluster, objects) = journaled();
    cluster.remove(&objects[0]);
    cluster.restart(1);
    cluster.join(2);
    cluster.pass_ms(SETTLE_MS);
    assert_ne!(cluster.leader("t-0"), cluster.leader("t-1"));
    let reported = |to| cluster.damage(cluster.leader(to)).len();
    assert_eq!((reported("t-0"), reported("t-1")), (1, 0));
}

#[test]
fn corrupt_checkpoint_takes_its_partitions_offline() {
    let mut cluster = checkpointed();
    let key = cluster.keys("/checkpoint/").remove(0);
    cluster.corrupt(&key);
    cluster.restart(1);
    assert_offline(&mut cluster, &key);
}

#[test]
fn missing_checkpoint_of_an_inherited_log_is_not_an_empty_log() {
    let (mut cluster, _) = journaled();
    cluster.restart(1);
    cluster.stop(1);
    cluster.remove(&cluster.keys("/checkpoint/")[0]);
    cluster.restart(1);
    assert!(cluster.try_produce("t-0").is_err());
    assert!(cluster.damage(1).iter().map(|it| it.impact).eq([Impact::Offline; 2]));
}

#[test]
fn journal_replaces_a_corrupt_checkpoint_while_it_is_complete() {
    let mut cluster = TestCluster::start(&[1]);
    cluster.create(1, &[]);
    (0..150).for_each(|key| _ = cluster.produce_record("t-0", key, 8_000));
    cluster.corrupt(&cluster.keys("/checkpoint/")[0]);
    cluster.restart(1);
    assert!(cluster.read("t-0", 0).into_iter().eq(0..150));
    assert!(cluster.damage(1).iter().map(|it| it.impact).eq([Impact::Recovered]));
}

#[test]
fn unreferenced_segment_is_kept_while_a_referenced_one_is_missing() {
    let mut cluster = checkpointed();
    let key = cluster.keys("segments/").remove(0);
    let (bytes, renamed) = (cluster.remove(&key), format!("{key}0"));
    cluster.bucket.objects.insert(renamed.clone(), bytes);
    cluster.restart(1);
    cluster.pass_ms(SETTLE_MS);
    assert!(cluster.bucket.objects.contains_key(&renamed));
}

#[test]
fn any_metadata_object_is_read_from_its_copy() {
    for number in 0..4 {
        for harm in [TestCluster::remove, TestCluster::corrupt] {
            let (mut cluster, _) = journaled();
            cluster.stop(1);
            let key = format!("metadata/{number:020}");
            harm(&mut cluster, &key);
            cluster.restart(1);
            assert_eq!(cluster.read("t-0", 0), [0, 1, 2, 3]);
            assert!(cluster.damage(1).iter().map(|it| &it.file).eq([&key]));
            assert!(cluster.bucket.objects.contains_key(&key));
        }
    }
}

#[test]
fn broker_does_not_start_on_a_gap_in_the_metadata() {
    for missing in [0..1, 1..2, 2..3, 1..4, 0..4] {
        let (mut cluster, _) = journaled();
        cluster.stop(1);
        for key in missing
            .clone()
            .flat_map(|it| cluster.keys(&format!("metadata/{it:020}")))
            .collect::<Vec<_>>()
        {
            cluster.remove(&key);
        }
        let before = cluster.bucket.clone();
        cluster.spawn(1);
        cluster.pass_ms(SETTLE_MS);
        assert!(cluster.broker(1).faults[0].contains(&format!("metadata/{:020}", missing.start)));
        assert!(!cluster.broker(1).ready && cluster.bucket == before);
    }
}

#[test]
fn starting_broker_adds_missing_metadata_copies() {
    let (mut cluster, _) = journaled();
    let copies = cluster.keys(".copy");
    copies.iter().for_each(|key| _ = cluster.remove(key));
    cluster.restart(1);
    assert!(cluster.keys(".copy").starts_with(&copies));
    assert_eq!(cluster.damage(1), []);
}

#[test]
fn corrupt_bundle_is_reported_as_recovered() {
    let mut cluster = TestCluster::start(&[1]);
    (0..130).for_each(|at| _ = cluster.call(1, 7, create_topics(&format!("t{at}"), 1, &[])));
    write_bundle(&mut cluster.bucket);
    cluster.remove(&cluster.keys("snapshots/")[0]);
    cluster.corrupt(&cluster.keys("volumes/")[0]);
    cluster.restart(1);
    assert_eq!(cluster.broker(1).inner.broker.meta.topic_count(), 130);
    assert!(cluster.damage(1).iter().map(|it| it.impact).eq([Impact::Recovered]));
}
