//! Tests backups of a running cluster.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::damage::checkpointed;
use super::test_cluster::TestCluster;
use crate::backup::testing::{TestBackups, TestObserver, bucket_io, corrupt_object};
use crate::backup::{self, BackupError, BackupReport, Storage};
use crate::cluster::{BucketOp, BucketOutcome, MetadataObserver};
use crate::config::BrokerConfig;
use crate::in_memory::InMemoryBucket;
use crate::node::tests::leader_epochs::partition_t0;

/// Returns a cluster whose log has remote segments and a tail in the journal.
fn filled(nodes: &[i32]) -> TestCluster {
    let mut cluster = TestCluster::start(nodes);
    cluster.create(1, &[]);
    (0..300).for_each(|key| _ = cluster.produce_record("t-0", key, 5_000));
    cluster
}

pub(super) fn back_up(
    backups: &mut TestBackups,
    cluster: &mut TestCluster,
) -> Result<BackupReport, BackupError> {
    backups.create(Storage::Bucket(&mut bucket_io(&mut cluster.bucket)))
}

pub(super) fn restored(backups: &mut TestBackups) -> TestCluster {
    let mut cluster = TestCluster::start(&[]);
    backups.restore(Storage::Bucket(&mut bucket_io(&mut cluster.bucket))).unwrap();
    // Unlike the source's broker, so that the two do not generate the same ids.
    cluster.spawn(1);
    cluster.join(1);
    cluster.pass_ms(20_000);
    cluster
}

fn first_key(cluster: &TestCluster, part: &str) -> String {
    cluster.bucket.objects.keys().find(|key| key.contains(part)).unwrap().clone()
}

#[test]
fn idle_cluster_is_backed_up_without_a_write_to_its_bucket() {
    let (mut cluster, mut backups) = (filled(&[1, 2]), TestBackups::default());
    let before = cluster.bucket.clone();
    back_up(&mut backups, &mut cluster).unwrap();
    assert!(cluster.bucket == before);
    assert!(restored(&mut backups).read("t-0", 0).into_iter().eq(0..300));
}

#[test]
fn list_that_misses_every_checkpoint_does_not_shorten_a_backup() {
    let (mut cluster, mut backups) = (filled(&[1]), TestBackups::default());
    cluster.pass_ms(20_000);
    let mut incomplete_lists = 3;
    let report = backups.create(Storage::Bucket(&mut |ops: Vec<BucketOp>| {
        let perform = |op| cluster.perform_with_incomplete_list(op, &mut incomplete_lists);
        Ok(ops.into_iter().map(perform).collect())
    }));
    assert_eq!((report.unwrap().warnings, incomplete_lists), (Vec::new(), 0));
    assert!(restored(&mut backups).read("t-0", 0).into_iter().eq(0..300));
}

#[test]
fn list_that_misses_every_checkpoint_is_not_reported_as_damage() {
    let mut cluster = filled(&[1]);
    cluster.pass_ms(20_000);
    let mut incomplete_lists = 1;
    let mut perform = |op| Ok(cluster.perform_with_incomplete_list(op, &mut incomplete_lists));
    let report = crate::cluster::maintenance::check(&mut perform, &mut |_| {});
    assert_eq!((report.unwrap().damage, incomplete_lists), (Vec::new(), 0));
}

#[test]
fn journals_of_a_busy_cluster_are_cut_at_one_instant() {
    let (mut cluster, mut backups) = (TestCluster::start(&[1, 2]), TestBackups::default());
    cluster.create(2, &[]);
    assert_ne!(cluster.leader("t-0"), cluster.leader("t-1"));
    // A client writes to the two partitions in turn, each time after the previous response.
    let (mut pending, mut sent) = (None, 0);
    let mut write = |cluster: &mut TestCluster| {
        if pending.is_none_or(|(node, id)| cluster.broker(node).take(id).is_some()) {
            let to = ["t-0", "t-1"][sent % 2];
            let (node, record) = (cluster.leader(to), cluster.record(to, 0, 1));
            pending = Some((node, cluster.broker(node).send(12, record)));
            sent += 1;
        }
        cluster.pass_ms(10);
    };
    let report = backups.create(Storage::Bucket(&mut |ops: Vec<BucketOp>| {
        let outcomes = ops.into_iter().map(|op| {
            let is_slow = !matches!(op, BucketOp::Read { .. });
            (0..if is_slow { 4 } else { 1 }).for_each(|_| write(&mut cluster));
            cluster.bucket.perform(op)
        });
        Ok(outcomes.collect())
    }));
    assert!(report.is_ok(), "{report:?}");
    let mut restored = restored(&mut backups);
    let [first, second] = ["t-0", "t-1"].map(|to| restored.read(to, 0).len());
    assert!(second > 0 && (second..=second + 1).contains(&first), "{first} and {second} records");
}

#[test]
fn heartbeats_during_every_round_of_probes_do_not_prevent_a_backup() {
    let (mut cluster, mut backups) = (filled(&[1, 2]), TestBackups::default());
    let report = backups.create(Storage::Bucket(&mut |ops: Vec<BucketOp>| {
        let is_probe = |op: &BucketOp| op.name() == "read" && op.key().contains("/journal/");
        if ops.iter().any(is_probe) {
            cluster.pass_ms(2_500);
        }
        bucket_io(&mut cluster.bucket)(ops)
    }));
    assert!(report.is_ok(), "{report:?}");
    assert!(restored(&mut backups).read("t-0", 0).into_iter().eq(0..300));
}

#[test]
fn second_backup_reads_no_remote_segment_again() {
    let (mut cluster, mut backups) = (filled(&[1]), TestBackups::default());
    back_up(&mut backups, &mut cluster).unwrap();
    cluster.produce_record("t-0", 0, 1);
    let report = backups.create(Storage::Bucket(&mut |ops| {
        assert!(ops.iter().all(|op| !op.key().starts_with("segments/")), "{ops:?}");
        bucket_io(&mut cluster.bucket)(ops)
    }));
    assert!(report.unwrap().uploaded_bytes < 20_000);
    assert!(restored(&mut backups).read("t-0", 0).into_iter().eq(0..301));
}

#[test]
fn corrupt_segment_or_checkpoint_fails_the_backup() {
    let mut cluster = filled(&[1]);
    cluster.pass_ms(10_000);
    for part in ["segments/", "/checkpoint/", "/journal/"] {
        let (mut bucket, key) = (cluster.bucket.clone(), first_key(&cluster, part));
        corrupt_object(&mut bucket, &key);
        let result = TestBackups::default().create(Storage::Bucket(&mut bucket_io(&mut bucket)));
        assert!(result.unwrap_err().to_string().contains(&alloc::format!("{key} is corrupt")));
    }
}

#[test]
fn missing_metadata_or_journal_object_fails_the_backup() {
    let mut cluster = filled(&[1]);
    cluster.pass_ms(10_000);
    for part in ["metadata/00000000000000000001", "/journal/"] {
        let (mut bucket, key) = (cluster.bucket.clone(), first_key(&cluster, part));
        bucket.objects.retain(|other, _| !other.starts_with(&key));
        let result = TestBackups::default().create(Storage::Bucket(&mut bucket_io(&mut bucket)));
        assert!(result.unwrap_err().to_string().contains(&alloc::format!("{key} is missing")));
    }
}

#[test]
fn bucket_with_a_cluster_is_not_restored_into() {
    let (mut cluster, mut backups) = (TestCluster::start(&[1]), TestBackups::default());
    back_up(&mut backups, &mut cluster).unwrap();
    let result = backups.restore(Storage::Bucket(&mut bucket_io(&mut cluster.bucket)));
    assert!(matches!(result, Err(BackupError::NotEmpty(_))), "{result:?}");
}

/// Returns a backup, and a bucket in which its restore failed at the last step.
fn interrupted_restore() -> (TestBackups, InMemoryBucket) {
    let (mut backups, mut bucket) = (TestBackups::default(), InMemoryBucket::default());
    back_up(&mut backups, &mut filled(&[1])).unwrap();
    let result = backups.restore(Storage::Bucket(&mut |ops: Vec<BucketOp>| match ops[0] {
        BucketOp::Delete { .. } => Err("interrupted".into()),
        _ => bucket_io(&mut bucket)(ops),
    }));
    assert!(result.is_err());
    (backups, bucket)
}

#[test]
fn broker_does_not_start_on_an_interrupted_restore() {
    let mut cluster = TestCluster::start(&[]);
    cluster.bucket = interrupted_restore().1;
    let before = cluster.bucket.clone();
    cluster.spawn(1);
    cluster.pass_ms(1_000);
    assert!(!cluster.broker(1).ready && cluster.bucket == before);
}

#[test]
fn interrupted_restore_can_be_repeated() {
    let (mut backups, mut bucket) = interrupted_restore();
    let mut expected = InMemoryBucket::default();
    for bucket in [&mut bucket, &mut expected] {
        backups.restore(Storage::Bucket(&mut bucket_io(bucket))).unwrap();
    }
    assert!(bucket == expected);
}

#[test]
fn restored_cluster_neither_lists_nor_contacts_the_original_brokers() {
    for configure in
        [|_: &mut BrokerConfig| {}, |it: &mut BrokerConfig| it.metadata_snapshot_interval = 2]
    {
        let mut original = TestCluster::with(&[1, 2, 3], configure);
        original.create(3, &[]);
        let partitions = ["t-0", "t-1", "t-2"];
        assert_eq!(partitions.map(|to| original.produce_record(to, 0, 1)), [0; 3]);
        let mut backups = TestBackups::default();
        back_up(&mut backups, &mut original).unwrap();
        let mut copy = TestCluster::start(&[]);
        backups.restore(Storage::Bucket(&mut bucket_io(&mut copy.bucket))).unwrap();
        copy.join(4);
        assert!(copy.broker(4).inner.view().members().iter().map(|it| it.id).eq([4]));
        assert_eq!(partitions.map(|to| copy.read(to, 0)), [[0]; 3]);
        assert_eq!(copy.peer_requests, 0);
    }
}

#[test]
fn restored_cluster_is_backed_up_to_the_target_of_the_original() {
    let mut backups = TestBackups::default();
    back_up(&mut backups, &mut TestCluster::start(&[1, 2])).unwrap();
    let mut copy = restored(&mut backups);
    assert_eq!(back_up(&mut backups, &mut copy).unwrap().backup.number, 2);
}

#[test]
fn emptied_bucket_with_a_configured_cluster_id_is_not_backed_up_to_the_same_target() {
    let mut cluster =
        TestCluster::with(&[1], |it| it.set("verdict.cluster.id", "fixed").map(drop).unwrap());
    let mut backups = TestBackups::default();
    back_up(&mut backups, &mut cluster).unwrap();
    cluster.bucket = InMemoryBucket::default();
    cluster.join(1);
    assert_eq!(cluster.broker(1).inner.view().cluster_id(), Some("fixed"));
    let result = back_up(&mut backups, &mut cluster);
    assert!(matches!(result, Err(BackupError::OtherCluster { .. })), "{result:?}");
}

#[test]
fn incremental_backup_reads_only_the_recent_metadata() {
    let mut cluster = TestCluster::with(&[1], |config| config.metadata_snapshot_interval = 8);
    let mut backups = TestBackups::default();
    cluster.add_history(100);
    cluster.take_daily_backup(&mut backups);
    for _ in 0..9 {
        cluster.add_history(6);
        cluster.take_daily_backup(&mut backups);
        assert!(cluster.count("get", "metadata/") < 45, "{:?}", cluster.bucket_ops);
    }
    assert_eq!(restored(&mut backups).check(), []);
}

#[test]
fn incremental_backup_reuses_no_metadata_of_another_history() {
    let mut cluster = TestCluster::with(&[1], |config| config.metadata_snapshot_interval = 8);
    let mut backups = TestBackups::default();
    let mut copy = cluster.copy();
    cluster.add_history(40);
    cluster.take_daily_backup(&mut backups);
    copy.configure = cluster.configure;
    copy.join(1);
    copy.add_history(60);
    copy.take_daily_backup(&mut backups);
    let restored = restored(&mut backups).bucket.objects;
    assert!(copy.bytes("metadata") > 0);
    assert!(copy.bucket.with_prefix("metadata").all(|(key, bytes)| restored[key] == bytes));
}

/// Returns a stopped cluster with several segments, and its backup.
fn with_backup() -> (TestCluster, TestBackups) {
    let (mut cluster, mut backups) = (checkpointed(), TestBackups::default());
    back_up(&mut backups, &mut cluster).unwrap();
    (cluster, backups)
}

#[test]
fn damage_in_the_target_does_not_outlive_seven_backups() {
    let (mut cluster, backups) = with_backup();
    backups.assert_damage_ends(|backups| back_up(backups, &mut cluster).unwrap());
}

#[test]
fn incremental_backup_reads_only_a_share_of_the_target() {
    let (mut cluster, mut backups) = with_backup();
    let stored: usize = backups.0.objects.values().map(bytes::Bytes::len).sum();
    for _ in 0..7 {
        let mut read = 0;
        let mut target = |ops| {
            let outcomes = bucket_io(&mut backups.0)(ops)?;
            let objects = outcomes.iter().cloned().filter_map(BucketOutcome::into_bytes);
            read += objects.map(|bytes| bytes.len()).sum::<usize>();
            Ok(outcomes)
        };
        let source = Storage::Bucket(&mut bucket_io(&mut cluster.bucket));
        backup::create(source, &mut target, TestBackups::OPTIONS, &mut TestObserver::default())
            .unwrap();
        assert!(read < stored / 2, "{read} of {stored}");
    }
}

/// Restores the first backup at this time, and starts a broker.
fn restored_at(backups: &mut TestBackups, minute: i64) -> TestCluster {
    let mut cluster = TestCluster::start(&[]);
    let (target, observer) = (&mut bucket_io(&mut backups.0), &mut TestObserver::default());
    backup::restore(
        target,
        1,
        Storage::Bucket(&mut bucket_io(&mut cluster.bucket)),
        minute * 60_000,
        observer,
    )
    .unwrap();
    cluster.spawn(1);
    cluster.join(1);
    cluster
}

#[test]
fn every_epoch_used_after_a_backup_ends_where_the_restored_log_does() {
    let (mut cluster, mut backups) = (filled(&[1]), TestBackups::default());
    back_up(&mut backups, &mut cluster).unwrap();
    for minute in 1..3 {
        (0..20).for_each(|_| cluster.restart(1));
        let seen = partition_t0(cluster.broker(1)).leader_epoch();
        cluster = restored_at(&mut backups, minute);
        assert_eq!(cluster.produce_record("t-0", 0, 1), 300);
        cluster.restart(1);
        assert_eq!(partition_t0(cluster.broker(1)).epoch_end(seen), (0, 300));
    }
}

#[test]
fn restored_bucket_has_no_damage() {
    assert_eq!(restored_at(&mut with_backup().1, 1).check(), []);
}

#[test]
fn skipped_epochs_survive_the_loss_of_a_snapshot() {
    let mut cluster = restored_at(&mut with_backup().1, 1);
    cluster.produce_record("t-0", 300, 1);
    cluster.stop(1);
    for key in cluster.keys("snapshots/") {
        let mut copy = cluster.copy();
        copy.corrupt(&key);
        copy.restart(1);
        assert!(partition_t0(copy.broker(1)).leader_epoch() > 120);
        assert_eq!(copy.read("t-0", 300), [300]);
    }
}

#[test]
fn observer_follows_the_metadata_of_a_restored_bucket() {
    let mut cluster = restored_at(&mut with_backup().1, 1);
    let epoch = partition_t0(cluster.broker(1)).leader_epoch();
    let (bucket, mut observer) = (&cluster.bucket, MetadataObserver::default());
    while let Some(object) = bucket.objects.get(&observer.next_key()) {
        assert!(observer.take(object) || observer.skip_placeholder(|op| bucket.peek(&op)));
    }
    assert!(observer.leaders().any(|(_, _, leader)| leader.is_some_and(|it| it.epoch == epoch)));
}
