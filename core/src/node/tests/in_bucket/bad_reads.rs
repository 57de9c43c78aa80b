//! Tests that a bad download changes nothing, and that damage of a segment is neither copied nor
//! remembered after the object is intact again.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use super::backup::restored;
use super::damage::{SETTLE_MS, checkpointed};
use super::test_cluster::{BadRead, TestCluster};
use crate::backup::Storage;
use crate::backup::testing::{TestBackups, bucket_io};
use crate::batch::batches;
use crate::cluster::migration::{BucketDownload, BucketDownloadError, DownloadableLog};
use crate::cluster::{BucketOp, BucketOutcome};
use crate::damage::Impact;
use crate::node::tests::queries::{UNCOMMITTED, fetch_request, fetched};
use crate::node::tests::requests::delete_records;
use crate::wire::Request;

/// Positions in a batch. Its CRC covers only the last.
const BASE_OFFSET: usize = 7;
const LEADER_EPOCH: usize = 14;
const RECORD: usize = 100;

const fn bad_segment_read(after: usize, position: usize) -> Option<BadRead> {
    Some(BadRead { prefix: "segments/", after, position })
}

fn fetch(cluster: &mut TestCluster, from: &str, offset: i64) -> Result<Bytes, i16> {
    let request = Request::Fetch(fetch_request(UNCOMMITTED, &[(from, offset)]));
    let partition = fetched(cluster.call(1, 12, request)).remove(0);
    if partition.code == 0 { Ok(partition.bytes) } else { Err(partition.code) }
}

/// Returns all batches of a log as a consumer gets them.
fn contents(cluster: &mut TestCluster, log: &str) -> Vec<u8> {
    let mut all = Vec::new();
    let mut offset = 0;
    loop {
        let bytes = fetch(cluster, log, offset).unwrap();
        let Some(last) = batches(bytes.clone()).last() else { return all };
        offset = last.unwrap().header().last_offset() + 1;
        all.extend_from_slice(&bytes);
    }
}

fn own_segments(cluster: &TestCluster) -> Vec<String> {
    cluster.keys("segments/").into_iter().filter(|key| !key.contains("shared")).collect()
}

/// Adds segments of one record each.
fn add_segments(cluster: &mut TestCluster, count: usize) {
    for _ in 0..count {
        cluster.produce_record("t-0", 0, 5_000);
        cluster.join(1);
    }
}

/// Runs `scenario` with each of its reads going bad in turn, and compares the results with that of
/// a run without a fault.
fn assert_no_effect<T: PartialEq>(
    prefix: &'static str,
    position: usize,
    scenario: impl Fn(Option<BadRead>) -> (TestCluster, T),
) {
    let (_, expected) = scenario(None);
    let mut after = 0;
    loop {
        let (cluster, result) = scenario(Some(BadRead { prefix, after, position }));
        assert!(result == expected, "byte {position} of read {after}");
        if cluster.bad_read.is_some() {
            assert!(after > 0, "the scenario reads nothing");
            return;
        }
        after += 1;
    }
}

/// Returns a log as it is in the bucket.
fn stored_contents(cluster: &TestCluster, log: &str) -> Vec<u8> {
    let mut copy = cluster.copy();
    copy.restart(1);
    contents(&mut copy, log)
}

#[test]
fn merge_does_not_store_a_bad_download() {
    let merged = |position: Option<usize>| {
        let mut cluster = TestCluster::start(&[1]);
        cluster.create(1, &[]);
        add_segments(&mut cluster, 3);
        let prefix = &*own_segments(&cluster).remove(0).leak();
        cluster.bad_read = position.map(|position| BadRead { prefix, after: 0, position });
        add_segments(&mut cluster, 17);
        cluster.pass_ms(SETTLE_MS);
        assert_eq!((cluster.bad_read.is_some(), cluster.damage(1)), (false, Vec::new()));
        (own_segments(&cluster).len(), stored_contents(&cluster, "t-0"))
    };
    let expected = merged(None);
    assert_eq!(expected.0, 1 + 4);
    for position in [BASE_OFFSET, LEADER_EPOCH, RECORD] {
        assert!(merged(Some(position)) == expected, "byte {position}");
    }
}

#[test]
fn corrupt_segment_is_not_merged_but_later_ones_are_and_deletion_removes_it() {
    let mut cluster = TestCluster::start(&[1]);
    cluster.create(1, &[]);
    add_segments(&mut cluster, 3);
    let key = own_segments(&cluster).remove(0);
    cluster.corrupt(&key);
    let corrupt = cluster.bucket.objects[&key].clone();
    add_segments(&mut cluster, 17);
    cluster.pass_ms(SETTLE_MS);
    assert_eq!(cluster.bucket.objects.get(&key), Some(&corrupt));
    assert_eq!(own_segments(&cluster).len(), 1 + 1 + 3);
    assert!(cluster.read("t-0", 1).into_iter().eq(1..20));

    cluster.call(1, 2, delete_records("t-0", 1));
    cluster.pass_ms(2 * SETTLE_MS);
    assert_eq!((cluster.keys(&key), cluster.damage(1)), (Vec::new(), Vec::new()));
}

#[test]
fn compaction_does_not_store_a_bad_download() {
    let compacted = |bad_read| {
        let mut cluster = TestCluster::start(&[1]);
        let eager = ("min.cleanable.dirty.ratio", "0");
        cluster.create(1, &[("cleanup.policy", "compact"), ("segment.ms", "1"), eager]);
        cluster.bad_read = bad_read;
        // The second round reads the gaps that the first has left.
        for keys in [&[0, 0, 0, 0, 0, 1][..], &[2]] {
            keys.iter().for_each(|key| _ = cluster.produce_record("t-0", *key, 2_000));
            cluster.pass_ms(SETTLE_MS);
        }
        assert_eq!(cluster.read("t-0", 0), [4, 5, 6]);
        let result = (stored_contents(&cluster, "t-0"), cluster.damage(1));
        (cluster, result)
    };
    // A consumer cannot verify these fields, so only the cleaner's first reads go bad.
    let (_, expected) = compacted(None);
    for position in [BASE_OFFSET, LEADER_EPOCH, RECORD] {
        for after in 0..4 {
            let (cluster, result) = compacted(bad_segment_read(after, position));
            assert!(cluster.bad_read.is_none() && result == expected, "{position} of {after}");
        }
    }
}

#[test]
fn repack_does_not_store_a_bad_download() {
    let repacked = |bad_read| {
        let mut cluster = TestCluster::with(&[1], |it| it.verdict_journal_bytes = 32 << 10);
        cluster.create(100, &[]);
        for at in 0..300 {
            cluster.produce_record(&format!("t-{}", at % 100), 0, 240);
        }
        cluster.pass_ms(100);
        cluster.restart(1);
        cluster.pass_ms(SETTLE_MS);
        cluster.stop(1);
        // The next leader copies the segments out of the shared objects.
        let is_layer = |key: &String| cluster.layers().contains(key);
        let source = cluster.keys("segments/shared").into_iter().find(|key| !is_layer(key));
        let prefix = String::leak(source.unwrap());
        cluster.bad_read = Option::map(bad_read, |position| BadRead { prefix, after: 0, position });
        cluster.restart(1);
        cluster.pass_ms(2 * SETTLE_MS);
        assert!(cluster.bad_read.is_none() && cluster.keys(prefix).is_empty());
        (0..100).map(|at| contents(&mut cluster, &format!("t-{at}"))).collect::<Vec<_>>()
    };
    let expected = repacked(None);
    for position in [LEADER_EPOCH, RECORD] {
        assert!(repacked(Some(position)) == expected, "byte {position}");
    }
}

#[test]
fn fetch_reads_a_bad_download_again() {
    let stopped = checkpointed();
    // The second offset needs the index.
    for from in [0, 20] {
        let mut cluster = stopped.copy();
        cluster.restart(1);
        cluster.bad_read = bad_segment_read(0, RECORD);
        assert!(cluster.read("t-0", from).into_iter().eq(from..300));
        assert!(cluster.bad_read.is_none());
        assert_eq!(cluster.broker(1).inner.view().damage().count(), 0);
    }
}

#[test]
fn segment_that_is_put_back_is_forgotten_without_a_consumer_and_then_served() {
    for harm in [TestCluster::corrupt, TestCluster::remove] {
        let mut cluster = checkpointed();
        cluster.restart(1);
        let key = own_segments(&cluster).remove(0);
        let original = harm(&mut cluster, &key);
        assert!((0..300).any(|offset| fetch(&mut cluster, "t-0", offset).is_err()));
        cluster.pass_ms(SETTLE_MS);
        let [damage] = &cluster.damage(1)[..] else { panic!("{:?}", cluster.damage(1)) };
        assert_eq!((&damage.file, damage.impact), (&key, Impact::Unreadable));

        cluster.bucket.objects.insert(key, original);
        cluster.pass_ms(30_000);
        assert_eq!(cluster.damage(1), []);
        assert!(cluster.read("t-0", 0).into_iter().eq(0..300));
    }
}

#[test]
fn bad_read_of_metadata_without_a_copy_is_not_damage() {
    let mut stopped = TestCluster::with(&[1], |config| config.metadata_snapshot_interval = 2);
    stopped.create(1, &[]);
    stopped.stop(1);
    stopped.bucket.objects.retain(|key, _| !key.contains(".copy"));
    for prefix in ["metadata/", "snapshots/"] {
        assert_no_effect(prefix, RECORD, |bad_read| {
            let mut cluster = stopped.copy();
            cluster.bad_read = bad_read;
            cluster.restart(1);
            // This broker learns of the next one by polling.
            cluster.held_key = Some(".copy");
            cluster.restart(2);
            cluster.pass_ms(2_000);
            let result =
                [1, 2].map(|node| (cluster.damage(node), cluster.broker(node).faults.clone()));
            (cluster, result)
        });
    }
}

#[test]
fn backup_does_not_store_a_bad_download() {
    let stopped = checkpointed();
    let copied = |bad_read| {
        let mut cluster = stopped.copy();
        cluster.bad_read = bad_read;
        let mut backups = TestBackups::default();
        let mut source = |ops: Vec<BucketOp>| -> Result<Vec<BucketOutcome>, String> {
            Ok(ops.into_iter().map(|op| cluster.perform_for_tool(op)).collect())
        };
        let warnings = backups.create(Storage::Bucket(&mut source)).unwrap().warnings;
        let mut copy = TestCluster::start(&[]);
        backups.restore(Storage::Bucket(&mut bucket_io(&mut copy.bucket))).unwrap();
        (cluster, (warnings, copy.bucket.objects))
    };
    assert_no_effect("", usize::MAX, copied);
    assert_no_effect("segments/", LEADER_EPOCH, copied);
}

/// Returns a stopped cluster in which a later leader has copied segments of one batch each.
fn copied_by_a_later_leader() -> TestCluster {
    let mut cluster = TestCluster::with(&[1], |it| it.verdict_journal_bytes = 32 << 10);
    cluster.create(100, &[]);
    for at in 0..100 {
        cluster.produce_record(&format!("t-{at}"), 0, 720);
    }
    cluster.pass_ms(100);
    let is_layer = |key: &String| cluster.layers().contains(key);
    let source = cluster.keys("segments/shared").into_iter().find(|key| !is_layer(key)).unwrap();
    cluster.stop(1);
    cluster.restart(1);
    cluster.pass_ms(2 * SETTLE_MS);
    assert!(cluster.keys(&source).is_empty());
    cluster.stop(1);
    cluster
}

#[test]
fn backup_downloads_the_batches_of_an_earlier_leader_once() {
    let mut cluster = copied_by_a_later_leader();
    cluster.take_daily_backup(&mut TestBackups::default());
    let segments = cluster.keys("segments/");
    let gets = |key: &String| cluster.bucket_ops.iter().filter(|(_, it)| it == key).count();
    assert_eq!(segments.iter().map(gets).max(), Some(1));
}

#[test]
fn repack_does_not_store_a_bad_download_that_has_the_epoch_of_the_last_copier() {
    let stopped = copied_by_a_later_leader();
    let is_layer = |key: &String| stopped.layers().contains(key);
    let source = stopped.keys("segments/shared").into_iter().find(|key| !is_layer(key));
    let prefix = &*source.unwrap().leak();
    // The bad bit turns epoch 0 into 1.
    assert_no_effect(prefix, LEADER_EPOCH + 1, |bad_read| {
        let mut cluster = stopped.copy();
        cluster.bad_read = bad_read;
        cluster.restart(1);
        cluster.pass_ms(2 * SETTLE_MS);
        assert!(cluster.keys(prefix).is_empty());
        let logs: Vec<_> = (0..100).map(|at| contents(&mut cluster, &format!("t-{at}"))).collect();
        (cluster, logs)
    });
}

#[test]
fn restore_reads_a_bad_download_again() {
    let mut backups = TestBackups::default();
    super::backup::back_up(&mut backups, &mut checkpointed()).unwrap();
    let expected = restored(&mut backups).read("t-0", 0);
    let mut seen = Vec::new();
    let mut source = |ops: Vec<BucketOp>| -> Result<Vec<BucketOutcome>, String> {
        let respond = |op: BucketOp| match backups.0.peek(&op) {
            BucketOutcome::Bytes(bytes) if !seen.contains(&op) => {
                seen.push(op);
                BucketOutcome::Bytes(bytes.iter().map(|byte| !byte).collect())
            }
            outcome => outcome,
        };
        Ok(ops.into_iter().map(respond).collect())
    };
    let mut copy = TestCluster::start(&[]).copy();
    let observer = &mut crate::backup::testing::TestObserver::default();
    crate::backup::restore(
        &mut source,
        1,
        Storage::Bucket(&mut bucket_io(&mut copy.bucket)),
        0,
        observer,
    )
    .unwrap();
    copy.restart(1);
    copy.pass_ms(20_000);
    assert_eq!(copy.read("t-0", 0), expected);
}

#[test]
fn download_of_a_bucket_does_not_return_a_bad_read() {
    let mut stopped = checkpointed();
    stopped.bucket.objects.retain(|key, _| !key.contains(".copy"));
    let downloaded = |bad_read| {
        let mut cluster = stopped.copy();
        cluster.bad_read = bad_read;
        let mut perform = |op| Ok::<_, BucketDownloadError>(cluster.perform_for_tool(op));
        let log = BucketDownload::read(&mut perform).unwrap().logs.remove(0);
        let read = |(op, end): &(BucketOp, i64)| {
            let read = || Ok(perform(op.clone())?.into_bytes().unwrap());
            DownloadableLog::read_segment(*end, read, || panic!("no two reads agree"))
        };
        let segments: Vec<Result<_, BucketDownloadError>> = log.pieces.iter().map(read).collect();
        (cluster, segments)
    };
    assert_no_effect("metadata/", RECORD, downloaded);
    let segments = own_segments(&stopped).remove(0).leak();
    for position in [BASE_OFFSET, LEADER_EPOCH, RECORD] {
        assert_no_effect(segments, position, downloaded);
    }
}
