//! Tests the objects that several logs share: their deletion, their damage and the tools.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::backup::{back_up, restored};
use super::test_cluster::TestCluster;
use crate::backup::testing::TestBackups;
use crate::batch::batches;
use crate::cluster::MetadataObserver;
use crate::cluster::migration::{BucketDownload, BucketDownloadError};
use crate::node::tests::queries::{UNCOMMITTED, fetch_request, fetched};
use crate::node::tests::requests::{TestProducer, delete_records, delete_topics};
use crate::wire::Request;

const SHARED: &str = "segments/shared";
/// With one record in each partition, the journal grows enough for a checkpoint.
const PARTITIONS: i32 = 100;
const RECORD_BYTES: usize = 240;
/// Enough time for copies, checkpoints and garbage collection.
const SETTLE_MS: u64 = 70_000;

/// Starts a broker that merges a generation after four checkpoints.
fn start() -> TestCluster {
    TestCluster::with(&[1], |config| config.verdict_journal_bytes = 32 << 10)
}

fn logs() -> impl Iterator<Item = String> {
    (0..PARTITIONS).map(|partition| format!("t-{partition}"))
}

fn write_rounds(cluster: &mut TestCluster, rounds: i64) {
    for _ in 0..rounds {
        logs().for_each(|log| _ = cluster.produce_record(&log, 0, RECORD_BYTES));
        cluster.pass_ms(10);
    }
}

fn filled(rounds: i64) -> TestCluster {
    let mut cluster = start();
    cluster.create(PARTITIONS, &[]);
    write_rounds(&mut cluster, rounds);
    assert!(!cluster.keys(SHARED).is_empty());
    cluster
}

fn assert_all_readable(cluster: &mut TestCluster, records: i64) {
    for log in logs() {
        assert!(cluster.read(&log, 0).into_iter().eq(0..records), "{log}");
    }
}

/// Asserts that the bucket soon has exactly the segment objects that the logs reference.
fn assert_no_garbage(cluster: &mut TestCluster) {
    let mut observer = MetadataObserver::default();
    for _ in 0..SETTLE_MS / 5_000 {
        let bucket = &cluster.bucket;
        while bucket.objects.get(&observer.next_key()).is_some_and(|it| observer.take(it)) {}
        let needed = observer.pieces(|op| bucket.peek(&op));
        if bucket.with_prefix("segments").map(|(key, _)| key).eq(&needed) {
            return;
        }
        cluster.pass_ms(5_000);
    }
    panic!("not all of {:?} are referenced, or an object is missing", cluster.keys("segments/"));
}

#[test]
fn small_segments_are_merged_until_each_log_has_its_own_object() {
    let mut cluster = filled(3);
    assert_eq!(cluster.count("create", "segments/"), cluster.count("create", SHARED));
    write_rounds(&mut cluster, 10);
    cluster.pass_ms(SETTLE_MS);
    let own = cluster.keys("segments/").len() - cluster.keys(SHARED).len();
    assert_eq!(own, logs().count());
    assert_no_garbage(&mut cluster);
    cluster.restart(1);
    assert_all_readable(&mut cluster, 13);
}

#[test]
fn new_leader_copies_its_segments_before_the_old_objects_are_deleted() {
    let mut cluster = filled(3);
    // The restart empties the tails, so that a checkpoint of a new leader needs no segment.
    cluster.restart(1);
    cluster.pass_ms(SETTLE_MS);
    let old = cluster.keys(SHARED);
    cluster.join(2);
    cluster.join(3);
    cluster.brokers.remove(&1);
    cluster.held_key = Some("segments/");
    cluster.pass_ms(SETTLE_MS);
    assert!(!old.is_empty() && old.iter().all(|key| cluster.bucket.objects.contains_key(key)));
    cluster.held_key = None;
    cluster.pass_ms(SETTLE_MS);
    assert!(old.iter().all(|key| !cluster.bucket.objects.contains_key(key)));
    assert!(cluster.keys("segments/").len() < 30);
    assert_no_garbage(&mut cluster);
    assert_all_readable(&mut cluster, 3);
}

#[test]
fn shared_object_outlives_a_checkpoint_that_completes_after_a_handover() {
    // The fourth checkpoint fills the generation, and the fifth drops its objects.
    let mut cluster = filled(4);
    let merged = cluster.keys(SHARED);
    cluster.held_key = Some("/checkpoint/");
    write_rounds(&mut cluster, 1);
    cluster.join(2);
    cluster.pass_ms(7_000);
    assert!(logs().any(|log| cluster.leader(&log) == 2));
    cluster.held_key = None;
    cluster.pass_ms(6_000);
    assert_all_readable(&mut cluster, 5);
    cluster.pass_ms(SETTLE_MS);
    assert!(!cluster.bucket.objects.contains_key(&merged[0]));
    assert_no_garbage(&mut cluster);
}

#[test]
fn shared_object_without_a_checkpoint_is_deleted_after_a_crash() {
    let mut cluster = filled(1);
    cluster.held_key = Some("/checkpoint/");
    write_rounds(&mut cluster, 1);
    cluster.brokers.remove(&1);
    cluster.join(2);
    cluster.pass_ms(10_000);
    cluster.held_key = None;
    cluster.pass_ms(SETTLE_MS);
    assert_no_garbage(&mut cluster);
    assert_all_readable(&mut cluster, 2);
}

#[test]
fn shared_objects_of_a_deleted_topic_are_deleted() {
    let mut cluster = filled(3);
    cluster.call(1, 5, delete_topics("t"));
    cluster.pass_ms(SETTLE_MS);
    assert_eq!(cluster.keys("segments/"), [""; 0]);
}

#[test]
fn mostly_deleted_shared_objects_are_rewritten() {
    let mut cluster = filled(3);
    let before = cluster.bytes("segments");
    for log in logs().filter(|log| !log.ends_with('0')) {
        cluster.call(1, 2, delete_records(&log, 3));
    }
    cluster.pass_ms(SETTLE_MS);
    assert!(cluster.bytes("segments") < before / 5);
    cluster.restart(1);
    assert_eq!(cluster.read("t-50", 0), [0, 1, 2]);
}

#[test]
fn deleted_records_leave_a_mostly_needed_object_after_an_hour() {
    let mut cluster = filled(2);
    let first = cluster.keys(SHARED).remove(0);
    cluster.call(1, 2, delete_records("t-0", 2));
    cluster.pass_ms(SETTLE_MS);
    assert!(cluster.bucket.objects.contains_key(&first));
    cluster.broker(1).now.wall_ms += 3_600_000;
    cluster.pass_ms(SETTLE_MS);
    assert!(!cluster.bucket.objects.contains_key(&first));
}

#[test]
fn compaction_releases_shared_objects() {
    let mut cluster = start();
    let ratio = ("min.cleanable.dirty.ratio", "0");
    cluster.create(PARTITIONS, &[("cleanup.policy", "compact"), ("segment.ms", "1000"), ratio]);
    write_rounds(&mut cluster, 3);
    assert_ne!(cluster.keys(SHARED), cluster.layers());
    cluster.pass_ms(SETTLE_MS);
    assert_eq!(cluster.keys(SHARED), cluster.layers());
    assert!(logs().all(|log| cluster.read(&log, 0) == [2]));
}

#[test]
fn large_log_states_share_an_object_and_survive_leader_changes() {
    let mut cluster = start();
    cluster.create(PARTITIONS, &[]);
    let write =
        |cluster: &mut TestCluster, log: &str, id| cluster.write(log, None, TestProducer(id, 0), 0);
    for id in 0..12 {
        logs().for_each(|log| assert_eq!(write(&mut cluster, &log, id), Ok(id)));
    }
    for _ in 0..2 {
        cluster.restart(1);
        cluster.pass_ms(SETTLE_MS);
        assert_no_garbage(&mut cluster);
    }
    assert!(cluster.count("create", "segments/") < logs().count());
    assert!(cluster.bytes("lives") < 300 * logs().count(), "the states are not inline");
    let mut cluster = {
        let mut backups = TestBackups::default();
        back_up(&mut backups, &mut cluster).unwrap();
        restored(&mut backups)
    };
    logs().for_each(|log| assert_eq!(write(&mut cluster, &log, 1), Ok(1), "a duplicate"));
}

/// Returns the logs whose first Fetch fails.
fn unreadable_logs(cluster: &mut TestCluster) -> Vec<String> {
    let fails = |log: &String| {
        let request = Request::Fetch(fetch_request(UNCOMMITTED, &[(log, 0)]));
        fetched(cluster.call(1, 12, request))[0].code != 0
    };
    logs().filter(fails).collect()
}

#[test]
fn damaged_shared_object_is_reported_and_kept_until_it_is_put_back() {
    for harm in [TestCluster::remove, TestCluster::corrupt] {
        let mut cluster = filled(3);
        let key = cluster.keys(SHARED).remove(0);
        let original = harm(&mut cluster, &key);
        cluster.restart(1);
        cluster.pass_ms(SETTLE_MS);
        let unreadable = unreadable_logs(&mut cluster).len();
        assert!(unreadable > 0);
        assert_eq!(cluster.damage(1).iter().filter(|it| it.file == key).count(), unreadable);
        assert_eq!(cluster.check().iter().filter(|it| it.file == key).count(), unreadable);
        cluster.bucket.objects.insert(key, original);
        cluster.pass_ms(SETTLE_MS);
        assert_all_readable(&mut cluster, 3);
        assert_no_garbage(&mut cluster);
    }
}

#[test]
fn repair_of_a_corrupt_shared_object_loses_only_the_corrupt_batch() {
    let mut cluster = filled(3);
    // The old journal would have a copy of the batch.
    cluster.pass_ms(10_000);
    cluster.stop(1);
    cluster.corrupt(&cluster.keys(SHARED)[0]);
    let [lost] = &cluster.repair_and_start().lost[..] else { panic!() };
    assert_eq!(lost.offsets, 0..1);
    cluster.pass_ms(SETTLE_MS);
    assert_no_garbage(&mut cluster);
    let records: usize = logs().map(|log| cluster.read(&log, 1).len()).sum();
    assert_eq!((records, unreadable_logs(&mut cluster).len()), (2 * logs().count(), 1));
}

#[test]
fn repair_rebuilds_a_lost_checkpoint_from_the_shared_objects() {
    let mut cluster = filled(6);
    cluster.pass_ms(10_000);
    cluster.stop(1);
    cluster.remove(&cluster.keys("/checkpoint/")[0]);
    assert!(cluster.repair_and_start().lost.iter().all(|lost| !lost.is_certain));
    cluster.pass_ms(SETTLE_MS);
    assert_all_readable(&mut cluster, 6);
}

#[test]
fn repair_quarantines_a_shared_object_whose_directory_is_lost() {
    let mut cluster = filled(6);
    cluster.pass_ms(10_000);
    cluster.stop(1);
    cluster.remove(&cluster.keys("/checkpoint/")[0]);
    let key = cluster.keys(SHARED).remove(0);
    let object = cluster.bucket.objects.get_mut(&key).unwrap();
    object.truncate(object.len() - 1);
    cluster.repair_and_start();
    assert_eq!(cluster.keys(&format!("quarantine/{key}")).len(), 1);
}

#[test]
fn backup_restores_shared_objects() {
    let (mut cluster, mut backups) = (filled(6), TestBackups::default());
    back_up(&mut backups, &mut cluster).unwrap();
    assert_all_readable(&mut restored(&mut backups), 6);
}

#[test]
fn corrupt_shared_object_fails_the_backup() {
    let mut cluster = filled(2);
    let key = cluster.keys(SHARED).remove(0);
    cluster.corrupt(&key);
    let error = back_up(&mut TestBackups::default(), &mut cluster).unwrap_err();
    assert!(format!("{error}").contains(&format!("{key} is corrupt")), "{error}");
}

#[test]
fn download_reads_only_the_batches_of_each_log() {
    let mut cluster = filled(6);
    cluster.stop(1);
    let download =
        BucketDownload::read(&mut |op| Ok::<_, BucketDownloadError>(cluster.bucket.peek(&op)));
    for log in download.unwrap().logs {
        let read = log.pieces.iter().map(|(op, _)| cluster.bucket.peek(op).into_bytes().unwrap());
        let remote = read.flat_map(batches).map(|batch| batch.unwrap().header().base_offset);
        assert!(remote.chain(log.tail.iter().map(|it| it.header().base_offset)).eq(0..6));
    }
}

#[test]
fn object_that_cannot_be_deleted_does_not_stop_the_collection_of_others() {
    let mut cluster = filled(1);
    let stuck = cluster.keys("/checkpoint/").pop().unwrap();
    cluster.undeletable = Some(stuck.clone());
    cluster.call(1, 5, delete_topics("t"));
    cluster.restart(1);
    cluster.pass_ms(SETTLE_MS);
    // The collector keeps running, because a restart would begin a new round.
    cluster.join(2);
    cluster.pass_ms(5_000);
    cluster.brokers.remove(&2);
    let later = cluster.keys("/journal/").pop().unwrap();
    cluster.pass_ms(2 * SETTLE_MS);
    assert!(cluster.bucket.objects.contains_key(&stuck));
    assert!(!cluster.bucket.objects.contains_key(&later));
    cluster.undeletable = None;
    cluster.pass_ms(2 * SETTLE_MS);
    assert!(!cluster.bucket.objects.contains_key(&stuck));
}

#[test]
fn deleted_records_are_not_copied_into_later_checkpoints() {
    let mut cluster = TestCluster::start(&[1]);
    cluster.create(1, &[]);
    cluster.produce_record("t-0", i64::from_be_bytes(*b"obsolete"), 10);
    cluster.produce_record("t-0", 0, 10);
    let is_stored = |cluster: &TestCluster| {
        cluster.bucket.objects.values().any(|bytes| bytes.windows(8).any(|it| it == b"obsolete"))
    };
    assert!(is_stored(&cluster));
    cluster.call(1, 2, delete_records("t-0", 1));
    cluster.pass_ms(2 * SETTLE_MS);
    assert!(!is_stored(&cluster));
    cluster.restart(1);
    assert_eq!(cluster.read("t-0", 1), [1]);
}
