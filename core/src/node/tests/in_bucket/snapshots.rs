//! Tests snapshots of the cluster metadata.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::admin::{assign, described};
use super::backup::{back_up, restored};
use super::damage::SETTLE_MS;
use super::test_cluster::TestCluster;
use crate::backup::testing::TestBackups;
use crate::cluster::migration::{BucketDownload, BucketDownloadError};
use crate::cluster::testing::write_bundle;
use crate::damage::Impact;
use crate::node::tests::requests::{create_topics, delete_topics};

impl TestCluster {
    /// Appends at least this many metadata objects without growing the state.
    pub(super) fn add_history(&mut self, objects: usize) {
        for _ in 0..objects.div_ceil(2) {
            self.call(1, 7, create_topics("temporary", 4, &[("retention.ms", "1")]));
            self.call(1, 5, delete_topics("temporary"));
        }
    }

    fn remove_metadata_object(&mut self, number: u64) {
        self.bucket.objects.retain(|key, _| !key.starts_with(&format!("metadata/{number:020}")));
    }

    fn damaged_files(&self) -> Vec<String> {
        self.damage(1).into_iter().map(|damage| damage.file).collect()
    }
}

/// Returns a cluster with one record in `t-0`, whose history is longer than three intervals.
fn with_snapshots() -> TestCluster {
    let mut cluster = TestCluster::with(&[1], |config| config.metadata_snapshot_interval = 8);
    cluster.create(1, &[("retention.ms", "86400000")]);
    cluster.produce_record("t-0", 0, 1);
    cluster.add_history(26);
    cluster
}

/// Returns the GETs and the bytes read of a start, with 100 partitions and a history of this length.
fn startup_cost(objects: usize) -> (usize, usize) {
    let mut cluster = TestCluster::start(&[1]);
    cluster.create(100, &[]);
    cluster.add_history(objects - 128);
    // A snapshot lists the deleted topics until they are garbage collected.
    cluster.pass_ms(SETTLE_MS);
    cluster.add_history(128);
    cluster.pass_ms(SETTLE_MS);
    cluster.stop(1);
    (cluster.bucket_ops, cluster.read_bytes) = (Vec::new(), 0);
    cluster.join(1);
    assert_eq!(cluster.count("list", "metadata"), 0);
    (cluster.count("get", "") + cluster.count("read", ""), cluster.read_bytes)
}

#[test]
fn startup_cost_does_not_grow_with_the_history() {
    // Both histories end equally far after a snapshot.
    let (short, long) = (startup_cost(256), startup_cost(2_560));
    std::println!("GETs and bytes: {short:?} after 256 changes, {long:?} after 2,560");
    assert!(short.0 < 100 && long.0 <= short.0 + 5, "{short:?} {long:?}");
    assert!(long.1 < short.1 * 11 / 10, "{short:?} {long:?}");
}

#[test]
fn broker_that_starts_from_a_snapshot_has_the_same_metadata_as_the_others() {
    let mut cluster = with_snapshots();
    cluster.call(1, 7, create_topics("temporary", 2, &[]));
    (0..8).for_each(|at| _ = cluster.call(1, 7, create_topics(&format!("t{at}"), 1, &[])));
    cluster.bucket_ops.clear();
    cluster.join(2);
    assert_eq!(cluster.count("get", &format!("metadata/{:020}", 0)), 0);
    let [first, second] = [1, 2].map(|node| &cluster.brokers[&node].inner.broker);
    assert!(first.meta.topics().eq(second.meta.topics()));
    assert!(second.meta.is_successor(second.meta.topic("temporary").unwrap().id));
    assert_eq!(first.meta.features().epoch, second.meta.features().epoch);
    assert_eq!(first.metadata_end(), second.metadata_end());
}

#[test]
fn assignment_survives_a_start_from_a_snapshot() {
    let mut cluster = with_snapshots();
    cluster.join(2);
    assign(&mut cluster, Some([2, 1].into()));
    cluster.add_history(16);
    cluster.restart(1);
    assert_eq!(described(&mut cluster).1, [2, 1]);
}

#[test]
fn only_the_two_newest_snapshots_are_kept() {
    let keys = with_snapshots().keys("snapshots/");
    assert_eq!(keys, [16, 24].map(|number| format!("snapshots/{number:020}")));
}

#[test]
fn corrupt_snapshots_are_reported_and_the_broker_reads_older_metadata() {
    for corrupt in [1, 2] {
        let mut cluster = with_snapshots();
        let keys: Vec<_> = cluster.keys("snapshots/").into_iter().rev().take(corrupt).collect();
        keys.iter().for_each(|key| _ = cluster.corrupt(key));
        cluster.restart(1);
        assert_eq!(cluster.damaged_files(), keys);
        assert_eq!(cluster.read("t-0", 0), [0]);
        cluster.restart(1);
        assert_eq!(cluster.damage(1), [], "the previous start has written a snapshot");
    }
}

#[test]
fn broker_does_not_start_if_the_chain_ends_before_a_corrupt_snapshot() {
    let mut cluster = with_snapshots();
    cluster.corrupt(&cluster.keys("snapshots/")[1]);
    (20..40).for_each(|number| cluster.remove_metadata_object(number));
    cluster.spawn(1);
    cluster.pass_ms(1_000);
    assert!(!cluster.broker(1).ready);
    assert!(cluster.broker(1).faults[0].contains(&format!("metadata/{:020}", 20)));
}

#[test]
fn broker_does_not_start_on_a_gap_after_the_snapshot() {
    let mut cluster = with_snapshots();
    cluster.remove_metadata_object(24);
    cluster.spawn(1);
    cluster.pass_ms(1_000);
    assert!(!cluster.broker(1).ready);
    assert!(cluster.broker(1).faults[0].contains(&format!("metadata/{:020}", 24)));
}

#[test]
fn first_start_on_a_bucket_of_an_earlier_release_reads_bundles_and_writes_a_snapshot() {
    let mut cluster = TestCluster::start(&[1]);
    cluster.add_history(140);
    write_bundle(&mut cluster.bucket);
    cluster.remove(&cluster.keys("snapshots/")[0]);
    cluster.bucket_ops.clear();
    cluster.restart(1);
    assert_eq!(cluster.count("get", &format!("metadata/{:020}", 0)), 0);
    assert_eq!(cluster.keys("snapshots/").len(), 1);
}

#[test]
fn repair_deletes_a_corrupt_snapshot() {
    let mut cluster = with_snapshots();
    cluster.stop(1);
    let key = cluster.keys("snapshots/").remove(1);
    cluster.corrupt(&key);
    assert!(cluster.repair_and_start().damage.iter().map(|it| &it.file).eq([&key]));
    assert_eq!(cluster.read("t-0", 0), [0]);
}

#[test]
fn check_reports_a_snapshot_of_another_history() {
    let (mut cluster, mut other) = (with_snapshots(), TestCluster::start(&[]));
    other.configure = cluster.configure;
    other.join(1);
    other.add_history(26);
    let key = cluster.keys("snapshots/").remove(1);
    cluster.bucket.objects.insert(key.clone(), other.remove(&key));
    assert!(cluster.check().iter().map(|it| &it.file).eq([&key]));
}

#[test]
fn lost_object_that_a_snapshot_covers_is_repairable() {
    let mut cluster = with_snapshots();
    cluster.stop(1);
    cluster.remove_metadata_object(2);
    assert!(cluster.check().iter().map(|it| it.impact).eq([Impact::Recovered]));
    cluster.repair_and_start();
    assert_eq!(cluster.read("t-0", 0), [0]);
}

#[test]
fn placeholder_is_never_applied() {
    let mut cluster = with_snapshots();
    cluster.stop(1);
    cluster.remove_metadata_object(2);
    cluster.repair_and_start();
    cluster.bucket.objects.retain(|key, _| !key.starts_with("snapshots/"));
    assert!(cluster.check().iter().map(|it| it.impact).eq([Impact::CannotStart]));
    cluster.spawn(1);
    cluster.pass_ms(1_000);
    assert!(cluster.broker(1).faults[0].contains(&format!("metadata/{:020}", 2)));
}

#[test]
fn lost_object_that_a_snapshot_covers_does_not_prevent_a_backup() {
    let (mut cluster, mut backups) = (with_snapshots(), TestBackups::default());
    cluster.remove_metadata_object(2);
    assert_eq!(back_up(&mut backups, &mut cluster).unwrap().warnings.len(), 1);
    let mut restored = restored(&mut backups);
    assert_eq!((restored.read("t-0", 0), restored.check()), ([0].into(), Vec::new()));
}

#[test]
fn lost_object_that_a_snapshot_covers_does_not_prevent_an_import() {
    let mut cluster = with_snapshots();
    cluster.stop(1);
    cluster.remove_metadata_object(2);
    let mut perform = |op| Ok::<_, BucketDownloadError>(cluster.bucket.peek(&op));
    let logs = BucketDownload::read(&mut perform).unwrap().logs;
    assert!(logs.iter().any(|log| log.topic.topic.as_str() == "t" && log.tail.len() == 1));
}

#[test]
fn backup_takes_a_lost_metadata_object_from_its_bundle() {
    let (mut cluster, mut backups) = (TestCluster::start(&[1]), TestBackups::default());
    cluster.add_history(140);
    write_bundle(&mut cluster.bucket);
    cluster.remove_metadata_object(24);
    cluster.bucket.objects.retain(|key, _| !key.starts_with("snapshots/"));
    back_up(&mut backups, &mut cluster).unwrap();
    assert!(restored(&mut backups).broker(1).ready);
}
