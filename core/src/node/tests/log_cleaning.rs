//! Tests log compaction, retention by time and size, and time-based segment rolling through the
//! whole node.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::error_codes::OUT_OF_ORDER_SEQUENCE_NUMBER;
use super::queries::{COMMITTED, UNCOMMITTED, fetch_request, fetched};
use super::requests::{ABORT, COMMIT, TV2, TestProducer, produce, produced};
use crate::batch::{self, BatchBuilder, BatchHeader, ValidatedRecords};
use crate::config::BrokerConfig;
use crate::node::testing::TestNode;
use crate::types::{PartitionId, TopicPartition};
use crate::wire::Request;

/// Configures small segments and frequent cleaner and retention runs.
fn frequent_cleaning(config: &mut BrokerConfig) {
    config.segment_bytes_max = 600;
    config.log_cleaner_backoff_ms = 1_000;
    config.log_cleaner_min_cleanable_ratio.ppm = 0;
    config.log_initial_task_delay_ms = 1_000;
    config.log_retention_check_interval_ms = 1_000;
}

const COMPACT: [(&str, &str); 2] = [("cleanup.policy", "compact"), ("delete.retention.ms", "0")];

impl TestNode {
    fn partition(&self, to: &str) -> PartitionId {
        let (topic, partition) = super::requests::split(to);
        self.inner.broker.meta.partition_id(&TopicPartition::new(topic, partition)).unwrap()
    }

    /// Returns the offset and value of every record that is visible at this isolation level.
    fn contents(&mut self, isolation: i8, to: &str) -> Vec<(i64, String)> {
        let mut next = self.list_offset(isolation, to, -2).unwrap().0;
        let end = self.list_offset(isolation, to, -1).unwrap().0;
        let mut all = Vec::new();
        while next < end {
            let seen = self.fetch(isolation, to, next);
            assert_eq!(seen.code, 0);
            let last = batch::headers(core::slice::from_ref(&seen.bytes)).last();
            all.extend(seen.visible.iter().copied().zip(seen.values.iter().cloned()));
            next = last
                .map(|last: BatchHeader| last.last_offset() + 1)
                .expect("the response contains a batch");
        }
        all
    }

    /// Produces non-idempotent records with the same key, one per batch.
    fn fill(&mut self, to: &str, key: &str, values: core::ops::Range<i32>) {
        for value in values {
            let batch = BatchBuilder::new(self.now.wall_ms).record(
                Some(key.to_string().into()),
                Some(alloc::format!("{key}{value}").into()),
                &[],
            );
            let batch = ValidatedRecords::Batch(batch.build());
            produced(self.call(9, produce(9, None, to, batch))).unwrap();
        }
    }
}

#[test]
fn compaction_keeps_the_last_committed_value_of_every_key() {
    for crash in [false, true] {
        let mut node = TestNode::open_with(frequent_cleaning);
        node.topic_with("t", 1, &COMPACT);
        node.fill("t-0", "a", 0..20);
        let mut p = node.init("p").unwrap();
        node.write_as(TV2, "p", "t-0", p, 0, 1).unwrap();
        p = node.end(5, "p", p, COMMIT).unwrap();
        let committed = node.contents(COMMITTED, "t-0").last().cloned().unwrap();
        for _ in 0..6 {
            node.write_as(TV2, "p", "t-0", p, 0, 2).unwrap();
            p = node.end(5, "p", p, ABORT).unwrap();
        }
        node.fill("t-0", "b", 0..20);
        let before = node.inner.broker.store.log_bytes(node.partition("t-0"));
        node.pass_ms(20_000);
        if crash {
            node = node.crash();
            node.pass_ms(20_000);
        }
        for isolation in [COMMITTED, UNCOMMITTED] {
            let seen = node.contents(isolation, "t-0");
            let has = |value: &str| seen.iter().any(|(_, seen)| seen == value);
            assert!(has("a19") && has("b19") && seen.contains(&committed), "{seen:?}");
            assert!(!has("a0") && !has("a18"), "{seen:?}");
        }
        let after = node.inner.broker.store.log_bytes(node.partition("t-0"));
        assert!(after < before / 2, "{after} bytes after, {before} before");
        assert_eq!(node.faults, [""; 0]);
        node.write_as(TV2, "p", "t-0", p, 0, 1).unwrap();
        node.end(5, "p", p, COMMIT).unwrap();
        assert!(node.contents(COMMITTED, "t-0").last().unwrap().1.ends_with("/0"));
    }
}

/// Once the abort marker is removed, the transaction must leave the aborted list. Otherwise a
/// consumer would never see it end, and would drop the producer's later records.
#[test]
fn committed_records_stay_visible_after_an_earlier_abort_marker_is_cleaned() {
    let mut node = TestNode::open_with(frequent_cleaning);
    node.topic_with("t", 1, &COMPACT);
    let mut p = node.init("p").unwrap();
    for decision in [ABORT, COMMIT] {
        node.write_as(TV2, "p", "t-0", p, 0, 2).unwrap();
        p = node.end(5, "p", p, decision).unwrap();
    }
    let committed = node.contents(COMMITTED, "t-0");
    assert!(!committed.is_empty());
    let id = node.partition("t-0");
    let aborted =
        |node: &TestNode| node.inner.broker.partitions.get(&id).unwrap().aborted_in(0, 1 << 40);
    assert_eq!(aborted(&node).len(), 1);
    for round in 0..4 {
        node.fill("t-0", "b", 20 * round..20 * (round + 1));
        node.pass_ms(20_000);
    }
    assert_eq!(aborted(&node), [], "the abort marker was cleaned");
    let seen = node.contents(COMMITTED, "t-0");
    let left: Vec<_> = committed.iter().filter(|one| seen.contains(one)).collect();
    assert!(!left.is_empty(), "{seen:?}");
}

#[test]
fn compaction_stops_at_the_last_stable_offset() {
    let mut node = TestNode::open_with(frequent_cleaning);
    node.topic_with("t", 1, &COMPACT);
    let p = node.init("p").unwrap();
    node.write_as(TV2, "p", "t-0", p, 0, 1).unwrap();
    node.fill("t-0", "a", 0..30);
    node.pass_ms(20_000);
    assert_eq!(node.contents(UNCOMMITTED, "t-0").len(), 31);
    node.end(5, "p", p, COMMIT).unwrap();
    node.fill("t-0", "a", 30..31);
    node.pass_ms(20_000);
    assert!(node.contents(UNCOMMITTED, "t-0").len() < 12);
}

#[test]
fn retry_is_deduplicated_after_its_record_is_compacted() {
    let mut node = TestNode::open_with(frequent_cleaning);
    node.topic_with("t", 1, &COMPACT);
    let p = node.idempotent();
    for sequence in 0..5 {
        assert_eq!(node.write("t-0", p, sequence, 1), Ok(i64::from(sequence)));
    }
    node.fill("t-0", "k", 0..30);
    node.pass_ms(20_000);
    assert!(node.contents(UNCOMMITTED, "t-0").iter().all(|(offset, _)| *offset > 4));
    // Without the snapshot, the producer state must be rebuilt from the log.
    let mut node = node.restart_after(|files| files.remove_all(".snapshot"));
    for sequence in [0, 2, 4] {
        assert_eq!(node.write("t-0", p, sequence, 1), Ok(i64::from(sequence)), "{sequence}");
    }
    assert_eq!(node.write("t-0", p, 6, 1), Err(OUT_OF_ORDER_SEQUENCE_NUMBER));
    assert_eq!(node.write("t-0", p, 5, 1), Ok(35));
}

#[test]
fn fetch_skips_the_empty_batches_that_compaction_keeps_for_producers() {
    let mut node = TestNode::open_with(frequent_cleaning);
    node.topic_with("t", 1, &COMPACT);
    for _ in 0..8 {
        let p = node.idempotent();
        (0..5).for_each(|sequence| _ = node.write("t-0", p, sequence, 1).unwrap());
    }
    node.fill("t-0", "k", 0..30);
    node.pass_ms(20_000);
    let mut node = node.restart();
    for max_bytes in [1, 200, 1 << 20] {
        let mut request = fetch_request(UNCOMMITTED, &[("t-0", 0)]);
        request.topics[0].partitions[0].partition_max_bytes = max_bytes;
        let bytes = [fetched(node.call(12, Request::Fetch(request))).remove(0).bytes];
        let counts: Vec<_> = batch::headers(&bytes).map(|it| it.record_count).collect();
        assert!(!counts.is_empty() && !counts.contains(&0), "{max_bytes}: {counts:?}");
        assert!(max_bytes > 1 || counts.len() == 1, "{counts:?}");
    }
}

#[test]
fn compaction_shrinks_coordinator_logs_and_preserves_their_state() {
    let mut node = TestNode::open_with(frequent_cleaning);
    node.topic("t", 1);
    let mut p = node.init("p").unwrap();
    for offset in 0..60 {
        assert_eq!(node.commit_txn_offset(TV2, "p", p, "g", "t-0", offset), 0);
        p = node.end(5, "p", p, if offset % 3 == 2 { ABORT } else { COMMIT }).unwrap();
    }
    let sizes = |node: &TestNode| -> Vec<u64> {
        [
            "__consumer_offsets-0",
            "__consumer_offsets-1",
            "__transaction_state-0",
            "__transaction_state-1",
        ]
        .map(|to| node.inner.broker.store.log_bytes(node.partition(to)))
        .to_vec()
    };
    let before: u64 = sizes(&node).iter().sum();
    node.pass_ms(60_000);
    let after: u64 = sizes(&node).iter().sum();
    assert!(after < before / 3, "{after} bytes after, {before} before");
    let mut node = node.crash();
    node.pass_ms(1_000);
    assert_eq!(node.group_offset("g", "t-0", true), Ok(58));
    assert_eq!(node.describe("p").unwrap().1, TestProducer(p.0, p.1));
    assert_eq!(node.commit_txn_offset(TV2, "p", p, "g", "t-0", 99), 0);
    node.end(5, "p", p, COMMIT).unwrap();
    assert_eq!(node.group_offset("g", "t-0", true), Ok(99));
}

#[test]
fn retention_deletes_segments_by_time_and_size() {
    let mut node = TestNode::open_with(frequent_cleaning);
    node.topic_with("old", 1, &[("retention.ms", "5000")]);
    node.topic_with("big", 1, &[("retention.bytes", "1500")]);
    node.topic_with("kept", 1, &[("retention.ms", "-1")]);
    for to in ["old-0", "big-0", "kept-0"] {
        node.fill(to, "k", 0..30);
    }
    node.pass_ms(2_000);
    assert_eq!(node.list_offset(COMMITTED, "old-0", -2), Ok((0, -1)));
    let size = node.inner.broker.store.log_bytes(node.partition("big-0"));
    assert!((1_500..2_100).contains(&size), "{size}");
    node.fill("old-0", "k", 30..31);
    node.pass_ms(8_000);
    let node = &mut node.crash();
    assert_eq!(
        node.list_offset(COMMITTED, "old-0", -2),
        Ok((31, -1)),
        "the active segment is deleted too"
    );
    assert_eq!(node.inner.broker.store.log_bytes(node.partition("old-0")), 0);
    assert_eq!(node.list_offset(COMMITTED, "kept-0", -2), Ok((0, -1)));
    node.fill("old-0", "k", 31..32);
    assert_eq!(node.contents(COMMITTED, "old-0"), [(31, "k31".into())]);
}

#[test]
fn segment_rolls_after_segment_ms() {
    let mut node = TestNode::open_with(|config| {
        frequent_cleaning(config);
        config.segment_bytes_max = 0;
    });
    node.topic_with("t", 1, &[("segment.ms", "1000")]);
    node.fill("t-0", "k", 0..3);
    node.now.wall_ms += 1_001;
    node.fill("t-0", "k", 3..4);
    // Segments are written asynchronously, at the latest by the next checkpoint.
    node.pass_ms(120_000);
    let path = "t-0/00000000000000000003.log";
    assert!(node.files.length(path) > 0);
}

#[test]
fn log_cleaner_threads_limits_the_logs_that_are_compacted_at_once() {
    for (threads, at_once) in [("1", 1), ("2", 2), ("8", 3)] {
        let mut node = TestNode::open_with(frequent_cleaning);
        assert_eq!(node.alter(4, "", &[("log.cleaner.threads", 0, Some(threads))]), 0);
        node.topic_with("t", 3, &COMPACT);
        let logs = ["t-0", "t-1", "t-2"];
        for log in logs {
            node.fill(log, "a", 0..20);
        }
        node.held_jobs = Some(Vec::new());
        node.pass_ms(5_000);
        assert_eq!(node.release_jobs(), at_once);
        node.pass_ms(5_000);
        let mut node = node.crash();
        for log in logs {
            let values: Vec<_> = node.contents(COMMITTED, log).into_iter().map(|it| it.1).collect();
            assert!(values.len() < 12 && values.contains(&"a19".into()), "{values:?}");
        }
    }
}

/// Returns the number of checkpoints with which a node compacts this many partitions.
fn checkpoints_to_compact(partitions: i32) -> u32 {
    let mut node = TestNode::open_with(frequent_cleaning);
    node.topic_with("t", partitions, &COMPACT);
    let logs: Vec<_> = (0..partitions).map(|index| alloc::format!("t-{index}")).collect();
    logs.iter().for_each(|log| node.fill(log, "a", 0..10));
    let before = node.files.checkpoints;
    node.pass_ms(1_500);
    assert!(logs.iter().all(|log| node.contents(COMMITTED, log).len() < 10));
    node.files.checkpoints - before
}

#[test]
fn compactions_share_their_two_checkpoints() {
    assert_eq!([1, 10, 100].map(checkpoints_to_compact), [2; 3]);
}

#[test]
fn largest_timestamp_is_found_before_a_batch_that_compaction_has_emptied() {
    let mut node = TestNode::open_with(frequent_cleaning);
    node.topic_with("t", 1, &COMPACT);
    let p = node.idempotent();
    let largest = node.now.wall_ms + 500;
    for (sequence, key, at) in [(0, "kept", largest), (1, "k", largest + 1)] {
        let mut batch = BatchBuilder::new(at).producer(p.0, p.1, sequence);
        batch.push(Some(key.as_bytes()), Some(b"v"), &[]);
        let request = produce(9, None, "t-0", ValidatedRecords::Batch(batch.build()));
        produced(node.call(9, request)).unwrap();
    }
    node.fill("t-0", "k", 0..30);
    node.pass_ms(20_000);
    assert_eq!(node.list_offset(UNCOMMITTED, "t-0", -3), Ok((0, largest)));
}
