//! Tests the space that logs use in the bucket and on local disk, and the cost of reading them.

use alloc::format;
use alloc::vec::Vec;

use super::test_cluster::TestCluster;
use crate::batch::{BatchBuilder, ValidatedRecords};
use crate::node::tests::dynamic_config::alter_request_for_each;
use crate::node::tests::queries::{UNCOMMITTED, fetch_request, fetched};
use crate::node::tests::requests::{
    ABORT, COMMIT, TestProducer, create_topics, delete_records, delete_topics, end, ended, produce,
    produced,
};
use crate::wire::Request;

/// Enough time for a log to be checked and rewritten, and for its old objects to be deleted.
const MAINTENANCE_MS: u64 = 60_000;
const COMPACTED: [(&str, &str); 3] =
    [("cleanup.policy", "compact"), ("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0")];

fn fill(cluster: &mut TestCluster, records: i64, bytes: usize) {
    (0..records).for_each(|key| _ = cluster.produce_record("t-0", key, bytes));
}

#[test]
fn full_cluster_restart_loses_no_records() {
    let mut cluster = TestCluster::start(&[1]);
    cluster.create(1, &[]);
    cluster.bucket_ops.clear();
    fill(&mut cluster, 600, 1);
    cluster.pass_ms(6_000);
    assert!(cluster.bucket.objects.len() < 300, "checkpoints keep the journal short");
    assert_eq!(cluster.count("create", "metadata/"), 0, "producing does not grow the metadata");
    for offset in 600..603 {
        cluster.join(1);
        assert_eq!(cluster.produce_record("t-0", 0, 1), offset);
    }
}

#[test]
fn checkpoints_rarely_write_the_state_of_many_idle_producers() {
    let mut cluster = TestCluster::start(&[1]);
    cluster.create(2, &[]);
    for id in 1_000..5_000 {
        cluster.write("t-0", None, TestProducer(id, 0), 0).unwrap();
    }
    cluster.bucket_ops.clear();
    let mut states = alloc::collections::BTreeSet::new();
    for sequence in 1..100 {
        cluster.write("t-0", None, TestProducer(1_000, 0), sequence).unwrap();
        cluster.produce_record("t-1", 0, 200_000);
        let is_state = |object: &bytes::Bytes| object[4] == 7 && object.len() > 100_000;
        let objects = cluster.bucket.objects.iter().filter(|(_, object)| is_state(object));
        states.extend(objects.map(|(key, _)| key.clone()));
    }
    let checkpoints = cluster
        .bucket_ops
        .iter()
        .filter(|it| it.0 == "create" && it.1.contains("checkpoint"))
        .count();
    assert!((1..checkpoints / 3).contains(&states.len()), "{states:?} in {checkpoints}");
    cluster.join(1);
    assert_eq!(cluster.write("t-0", None, TestProducer(1_007, 0), 0), Ok(7));
}

#[test]
fn takeover_reads_no_remote_segment_and_a_consumer_reads_each_once() {
    let mut cluster = TestCluster::start(&[1]);
    cluster.create(1, &[]);
    fill(&mut cluster, 1_000, 10_000);
    cluster.bucket_ops.clear();
    cluster.join(1);
    assert_eq!(cluster.count("read", "segments/") + cluster.count("get", "segments/"), 0);
    assert!(cluster.read("t-0", 0).into_iter().eq(0..1_000));
    let blocks = cluster.bucket.with_prefix("segments").map(|(_, it)| it.len().div_ceil(16 << 10));
    assert!(cluster.count("read", "segments/") <= blocks.sum());
}

#[test]
fn data_directory_stays_within_the_cache_limit() {
    let mut cluster = TestCluster::with(&[1], |config| config.verdict_bucket_cache_bytes = 2 << 20);
    cluster.create(3, &[]);
    for key in 0..1_500 {
        cluster.produce_record(&format!("t-{}", key % 3), key, 10_000);
        let bytes = cluster.broker(1).inner.broker.store.segment_bytes();
        assert!(
            bytes < (2 << 20) + 2_200_000,
            "{bytes} bytes exceed the cache limit plus two journals"
        );
    }
    assert!(cluster.read("t-1", 0).into_iter().eq(0..500));
    assert!((5_000_000..5_100_000).contains(&cluster.broker(1).log_bytes("t")));
}

#[test]
fn small_remote_segments_are_merged() {
    let mut cluster = TestCluster::start(&[1]);
    cluster.create(1, &[]);
    for _ in 0..40 {
        cluster.produce_record("t-0", 0, 5_000);
        cluster.join(1);
    }
    cluster.pass_ms(MAINTENANCE_MS);
    let segments =
        cluster.bucket.with_prefix("segments").filter(|(key, _)| !key.contains("shared"));
    assert_eq!(segments.count(), 2 + 8);
    assert!(cluster.read("t-0", 0).into_iter().eq(0..40));
}

#[test]
fn deleted_records_are_removed_from_the_bucket() {
    for (retention_ms, below) in [("-1", 300), ("1000", 0)] {
        let mut cluster = TestCluster::with(&[1], |config| config.verdict_bucket_cache_bytes = 0);
        cluster.create(1, &[("retention.ms", retention_ms)]);
        fill(&mut cluster, 300, 10_000);
        cluster.call(1, 2, delete_records("t-0", below));
        cluster.pass_ms(MAINTENANCE_MS);
        assert!(cluster.bytes("segments") + cluster.bytes("lives") < 5_000, "{retention_ms}");
        cluster.join(1);
        assert_eq!(cluster.produce_record("t-0", 0, 1), 300);
    }
}

#[test]
fn topic_deleted_while_its_leader_is_down_is_removed_from_the_bucket() {
    let mut cluster = TestCluster::start(&[1, 2]);
    cluster.create(1, &[]);
    fill(&mut cluster, 300, 10_000);
    cluster.brokers.remove(&1);
    cluster.call(2, 5, delete_topics("t"));
    cluster.pass_ms(MAINTENANCE_MS);
    assert!(cluster.bytes("segments") + cluster.bytes("lives") < 5_000);
}

#[test]
fn compaction_of_many_remote_segments_survives_a_leader_change() {
    let mut cluster = TestCluster::start(&[1]);
    cluster.create(1, &COMPACTED);
    (0..3).for_each(|_| fill(&mut cluster, 200, 10_000));
    for _ in 0..2 {
        cluster.pass_ms(MAINTENANCE_MS);
        assert!(cluster.read("t-0", 0).into_iter().eq(400..600));
        assert!(cluster.bytes("segments") < 2_050_000);
        cluster.join(1);
    }
}

#[test]
fn log_size_shrinks_with_compaction_although_the_cache_has_the_old_records() {
    let mut cluster = TestCluster::start(&[1]);
    cluster.create(1, &[("cleanup.policy", "compact")]);
    (0..30).for_each(|_| fill(&mut cluster, 10, 10_000));
    cluster.pass_ms(MAINTENANCE_MS);
    let served = cluster.read("t-0", 0).len() as u64 * 10_000;
    assert!(served < 1_500_000);
    assert!((served..served + 100_000).contains(&cluster.broker(1).log_bytes("t")));
}

#[test]
fn compaction_respects_the_topic_lag_and_tombstone_retention() {
    let mut cluster = TestCluster::start(&[1]);
    let times = [("min.compaction.lag.ms", "70000"), ("delete.retention.ms", "1000")];
    cluster.create(1, &[&COMPACTED[..], &times].concat());
    for (key, bytes) in [(1, 1), (1, 0), (2, 1)] {
        cluster.produce_record("t-0", key, bytes);
    }
    for left in [&[0, 1, 2][..], &[1, 2]] {
        cluster.pass_ms(MAINTENANCE_MS);
        assert_eq!(cluster.read("t-0", 0), left);
    }
    cluster.produce_record("t-0", 3, 1);
    cluster.pass_ms(2 * MAINTENANCE_MS);
    assert_eq!(cluster.read("t-0", 0), [2, 3], "the tombstone was removed");
}

#[test]
fn log_that_always_has_an_open_transaction_is_compacted_up_to_it() {
    let mut cluster = TestCluster::start(&[1]);
    cluster.create(1, &COMPACTED);
    let mut producer = cluster.init("a");
    cluster.write("t-0", Some("a"), producer, 0).unwrap();
    for decision in [COMMIT, COMMIT, ABORT, ABORT] {
        producer = ended(cluster.call(1, 5, end("a", producer, decision))).unwrap();
        cluster.write("t-0", Some("a"), producer, 0).unwrap();
        cluster.pass_ms(20_000);
    }
    cluster.join(1);
    assert_eq!(cluster.read("t-0", 0), [2]);
}

#[test]
fn repeated_handover_of_a_compacted_log_loses_and_leaks_nothing() {
    let mut cluster = TestCluster::start(&[1, 2]);
    cluster.create(1, &COMPACTED);
    for round in 0..20 {
        let newest: Vec<i64> =
            (0..30).map(|key| cluster.produce_record("t-0", key, 10_000)).collect();
        cluster.pass_ms(round * 1_000);
        let leader = cluster.leader("t-0");
        cluster.stop(leader);
        assert!(cluster.read("t-0", 0).ends_with(&newest), "round {round}");
        cluster.join(leader);
    }
    cluster.pass_ms(MAINTENANCE_MS);
    assert!(cluster.bytes("segments") + cluster.bytes("lives") < 310_000);
}

#[test]
fn records_without_timestamps_expire_across_leader_changes() {
    let mut cluster = TestCluster::with(&[1], |config| {
        config.log_initial_task_delay_ms = 1_000;
        config.log_retention_check_interval_ms = 1_000;
    });
    cluster.create(1, &[("retention.ms", "200000")]);
    let mut batch = BatchBuilder::new(-1);
    batch.push(None, Some(b"v"), &[]);
    let request = produce(12, None, "t-0", ValidatedRecords::Batch(batch.build()));
    produced(cluster.call(1, 12, request)).unwrap();
    for log_start in [0, 0, 1] {
        cluster.pass_ms(75_000);
        cluster.join(1);
        cluster.pass_ms(3_000);
        let earliest = cluster.broker(1).list_offset(UNCOMMITTED, "t-0", -2);
        assert_eq!(earliest.unwrap().0, log_start);
    }
}

#[test]
fn log_cleaner_threads_limits_the_remote_logs_that_are_compacted_at_once() {
    for (threads, at_once) in [("1", 1), ("2", 2)] {
        let mut cluster = TestCluster::start(&[1]);
        let change = [("log.cleaner.threads", 0, Some(threads))];
        cluster.call(1, 1, alter_request_for_each(4, &["".into()], &change));
        cluster.create(3, &COMPACTED);
        let logs = ["t-0", "t-1", "t-2"];
        cluster.broker(1).held_jobs = Some(Vec::new());
        for log in logs.repeat(2) {
            cluster.produce_record(log, 0, 1);
        }
        cluster.pass_ms(MAINTENANCE_MS);
        assert_eq!(cluster.broker(1).release_jobs(), at_once);
        cluster.pass_ms(MAINTENANCE_MS);
        cluster.join(1);
        for log in logs {
            assert_eq!(cluster.read(log, 0), [1]);
        }
    }
}

#[test]
fn dynamic_cleaner_backoff_applies_to_remote_logs() {
    let mut cluster = TestCluster::with(&[1], |config| config.log_cleaner_backoff_ms = 30_000);
    let change = [("log.cleaner.backoff.ms", 0, Some("1000"))];
    cluster.call(1, 1, alter_request_for_each(4, &["".into()], &change));
    cluster.create(1, &COMPACTED);
    cluster.broker(1).held_jobs = Some(Vec::new());
    cluster.pass_ms(31_000);
    cluster.produce_record("t-0", 0, 1);
    cluster.produce_record("t-0", 0, 1);
    cluster.pass_ms(15_000);
    assert_eq!(cluster.broker(1).release_jobs(), 1);
}

#[test]
fn checkpoint_keeps_producers_for_the_dynamic_expiration_time() {
    let mut cluster = TestCluster::with(&[1], |config| config.producer_id_expiration_ms = 2_000);
    let change = [("producer.id.expiration.ms", 0, Some("3600000"))];
    cluster.call(1, 1, alter_request_for_each(4, &["".into()], &change));
    cluster.create(1, &[]);
    let producer = TestProducer(0, 0);
    assert_eq!(cluster.write("t-0", None, producer, 0), Ok(0));
    // Each round is large enough for a checkpoint.
    for _ in 0..2 {
        fill(&mut cluster, 200, 10_000);
        cluster.pass_ms(10_000);
    }
    cluster.join(1);
    assert_eq!(cluster.write("t-0", None, producer, 0), Ok(0), "the retry is deduplicated");
}

#[test]
fn second_batch_waits_for_a_first_batch_that_the_previous_leader_has_not_stored() {
    let mut cluster = TestCluster::start(&[1, 2]);
    cluster.create(1, &[]);
    cluster.produce_record("t-0", 0, 1);
    let producer = cluster.init("a");
    cluster.stop(cluster.leader("t-0"));
    let deferred = crate::error::ErrorCode::NotEnoughReplicas.code();
    assert_eq!(cluster.write("t-0", None, producer, 1), Err(deferred));
    assert_eq!(cluster.write("t-0", None, producer, 0), Ok(1));
    assert_eq!(cluster.write("t-0", None, producer, 1), Ok(2));
}

#[test]
fn deletes_in_flight_grow_with_their_backlog() {
    let mut cluster = TestCluster::start(&[1]);
    cluster.create(1, &[]);
    cluster.pass_ms(10_000);
    cluster.hanging_deletes = Some(0);
    let in_flight = [(); 2].map(|()| {
        for key in 0..300 {
            cluster.produce_record("t-0", key, 1);
        }
        cluster.pass_ms(4_000);
        cluster.hanging_deletes.unwrap()
    });
    assert!(in_flight[0] > 20 && in_flight[1] > 50, "{in_flight:?}");
}

#[test]
fn fetch_that_is_sent_from_files_does_not_wait_with_a_metadata_change() {
    let mut cluster = TestCluster::with(&[1], |config| {
        (config.verdict_cache_bytes, config.verdict_sendfile_min_bytes) = (0, 1);
    });
    cluster.create(1, &[]);
    cluster.call(1, 7, create_topics("u", 1, &[]));
    (0..3).for_each(|key| _ = cluster.produce_record("t-0", key, 1_000));
    cluster.join(2);
    let mut request = fetch_request(UNCOMMITTED, &[("t-0", 0), ("u-0", 0)]);
    (request.min_bytes, request.max_wait_ms) = (1 << 20, 20_000);
    let fetch = cluster.broker(1).send_over(1, 12, Request::Fetch(request));
    cluster.pass_ms(100);
    // The change waits for this broker, and the files could be removed in that time.
    cluster.isolated = Some(2);
    let delete = cluster.broker(1).send_over(2, 5, delete_topics("u"));
    cluster.pass_ms(20);
    assert!(cluster.broker(1).take(delete).is_none());
    let response = cluster.broker(1).take(fetch).expect("the Fetch has completed");
    assert_eq!(fetched(response)[0].records, [0, 1, 2]);
    assert_eq!(cluster.broker(1).zero_copy_responses, 1);
}
