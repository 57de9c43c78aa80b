//! Tests the space that logs use in the bucket and on local disk, and the cost of reading them.

use alloc::format;
use alloc::vec::Vec;

use super::crowd::Crowd;
use crate::node::tests::verbs::{ABORT, COMMIT, delete_records, delete_topics, end, ended};

/// Enough time for a log to be checked and rewritten, and for its old objects to be deleted.
const UPKEEP_MS: u64 = 60_000;
const COMPACTED: [(&str, &str); 3] =
    [("cleanup.policy", "compact"), ("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0")];

fn fill(crowd: &mut Crowd, records: i64, bytes: usize) {
    (0..records).for_each(|key| _ = crowd.put("t-0", key, bytes));
}

#[test]
fn full_cluster_restart_loses_no_records() {
    let mut crowd = Crowd::start(&[1]);
    crowd.create(1, &[]);
    crowd.asked.clear();
    fill(&mut crowd, 600, 1);
    crowd.pass_ms(6_000);
    assert!(crowd.bucket.objects.len() < 300, "checkpoints keep the journal short");
    assert_eq!(crowd.count("create", "metadata/"), 0, "producing does not grow the metadata");
    for offset in 600..603 {
        crowd.join(1);
        assert_eq!(crowd.put("t-0", 0, 1), offset);
    }
}

#[test]
fn takeover_reads_no_remote_segment_and_a_consumer_reads_each_once() {
    let mut crowd = Crowd::start(&[1]);
    crowd.create(1, &[]);
    fill(&mut crowd, 1_000, 10_000);
    crowd.asked.clear();
    crowd.join(1);
    assert_eq!(crowd.count("read", "segments/") + crowd.count("get", "segments/"), 0);
    assert!(crowd.read("t-0", 0).into_iter().eq(0..1_000));
    let blocks = crowd.bucket.in_folder("segments").map(|(_, it)| it.len().div_ceil(16 << 10));
    assert!(crowd.count("read", "segments/") <= blocks.sum());
}

#[test]
fn data_directory_stays_within_the_cache_limit() {
    let mut crowd = Crowd::with(&[1], |config| config.verdict_bucket_cache_bytes = 2 << 20);
    crowd.create(3, &[]);
    for key in 0..1_500 {
        crowd.put(&format!("t-{}", key % 3), key, 10_000);
        let bytes = crowd.member(1).node.broker.store.segment_bytes();
        assert!(
            bytes < (2 << 20) + 2_200_000,
            "{bytes} bytes exceed the cache limit plus two journals"
        );
    }
    assert!(crowd.read("t-1", 0).into_iter().eq(0..500));
    assert!((5_000_000..5_100_000).contains(&crowd.member(1).log_bytes("t")));
}

#[test]
fn small_remote_segments_are_merged() {
    let mut crowd = Crowd::start(&[1]);
    crowd.create(1, &[]);
    for _ in 0..40 {
        crowd.put("t-0", 0, 5_000);
        crowd.join(1);
    }
    crowd.pass_ms(UPKEEP_MS);
    let pieces = crowd.bucket.in_folder("segments").filter(|(key, _)| !key.contains("known"));
    assert_eq!(pieces.count(), 2 + 8);
    assert!(crowd.read("t-0", 0).into_iter().eq(0..40));
}

#[test]
fn deleted_records_are_removed_from_the_bucket() {
    for (retention_ms, below) in [("-1", 300), ("1000", 0)] {
        let mut crowd = Crowd::with(&[1], |config| config.verdict_bucket_cache_bytes = 0);
        crowd.create(1, &[("retention.ms", retention_ms)]);
        fill(&mut crowd, 300, 10_000);
        crowd.ask(1, 2, delete_records("t-0", below));
        crowd.pass_ms(UPKEEP_MS);
        assert!(crowd.bytes("segments") + crowd.bytes("lives") < 5_000, "{retention_ms}");
        crowd.join(1);
        assert_eq!(crowd.put("t-0", 0, 1), 300);
    }
}

#[test]
fn topic_deleted_while_its_leader_is_down_is_removed_from_the_bucket() {
    let mut crowd = Crowd::start(&[1, 2]);
    crowd.create(1, &[]);
    fill(&mut crowd, 300, 10_000);
    crowd.members.remove(&1);
    crowd.ask(2, 5, delete_topics("t"));
    crowd.pass_ms(UPKEEP_MS);
    assert!(crowd.bytes("segments") + crowd.bytes("lives") < 5_000);
}

#[test]
fn compaction_of_many_remote_segments_survives_a_leader_change() {
    let mut crowd = Crowd::start(&[1]);
    crowd.create(1, &COMPACTED);
    (0..3).for_each(|_| fill(&mut crowd, 200, 10_000));
    for _ in 0..2 {
        crowd.pass_ms(UPKEEP_MS);
        assert!(crowd.read("t-0", 0).into_iter().eq(400..600));
        assert!(crowd.bytes("segments") < 2_050_000);
        crowd.join(1);
    }
}

#[test]
fn compaction_respects_the_topic_lag_and_tombstone_retention() {
    let mut crowd = Crowd::start(&[1]);
    let times = [("min.compaction.lag.ms", "70000"), ("delete.retention.ms", "1000")];
    crowd.create(1, &[&COMPACTED[..], &times].concat());
    for (key, bytes) in [(1, 1), (1, 0), (2, 1)] {
        crowd.put("t-0", key, bytes);
    }
    for left in [&[0, 1, 2][..], &[1, 2]] {
        crowd.pass_ms(UPKEEP_MS);
        assert_eq!(crowd.read("t-0", 0), left);
    }
    crowd.put("t-0", 3, 1);
    crowd.pass_ms(2 * UPKEEP_MS);
    assert_eq!(crowd.read("t-0", 0), [2, 3], "the tombstone was removed");
}

#[test]
fn log_that_always_has_an_open_transaction_is_compacted_up_to_it() {
    let mut crowd = Crowd::start(&[1]);
    crowd.create(1, &COMPACTED);
    let mut who = crowd.init("a");
    crowd.write("t-0", Some("a"), who, 0).unwrap();
    for decision in [COMMIT, COMMIT, ABORT, ABORT] {
        who = ended(crowd.ask(1, 5, end("a", who, decision))).unwrap();
        crowd.write("t-0", Some("a"), who, 0).unwrap();
        crowd.pass_ms(20_000);
    }
    crowd.join(1);
    assert_eq!(crowd.read("t-0", 0), [2]);
}

#[test]
fn repeated_handover_of_a_compacted_log_loses_and_leaks_nothing() {
    let mut crowd = Crowd::start(&[1, 2]);
    crowd.create(1, &COMPACTED);
    for round in 0..20 {
        let newest: Vec<i64> = (0..30).map(|key| crowd.put("t-0", key, 10_000)).collect();
        crowd.pass_ms(round * 1_000);
        let leader = crowd.leader("t-0");
        crowd.stop(leader);
        assert!(crowd.read("t-0", 0).ends_with(&newest), "round {round}");
        crowd.join(leader);
    }
    crowd.pass_ms(UPKEEP_MS);
    assert!(crowd.bytes("segments") + crowd.bytes("lives") < 310_000);
}
