//! Tests retention by time and by size.

use super::queries::{UNCOMMITTED, fetch_request, fetched};
use super::requests::{delete_records, produce, produced};
use crate::batch::{BatchBuilder, ValidatedRecords};
use crate::node::testing::TestNode;
use crate::wire::Request;

/// The retention check interval in these tests.
const CHECK_INTERVAL_MS: u64 = 1_000;

fn start_with_topic(configs: &[(&str, &str)]) -> TestNode {
    let mut node = TestNode::open_with(|config| {
        config.log_initial_task_delay_ms = 1_000;
        config.log_retention_check_interval_ms = 1_000;
    });
    node.topic_with("t", 1, configs);
    node
}

impl TestNode {
    /// Produces one record with the given age and size, and returns its offset.
    fn produce_aged(&mut self, age_ms: i64, bytes: usize) -> i64 {
        let mut batch = BatchBuilder::new(self.wall_ms() - age_ms);
        batch.push(Some(b"k"), Some(&alloc::vec![b'v'; bytes]), &[]);
        let request = produce(11, None, "t-0", ValidatedRecords::Batch(batch.build()));
        produced(self.call(11, request)).expect("the write succeeds")
    }

    fn log_start_after_check(&mut self) -> i64 {
        self.pass_ms(2 * CHECK_INTERVAL_MS);
        self.list_offset(UNCOMMITTED, "t-0", -2).unwrap().0
    }
}

#[test]
fn segment_is_deleted_when_its_newest_record_expires() {
    let mut node = start_with_topic(&[("segment.ms", "10000"), ("retention.ms", "60000")]);
    for age_ms in [90_000, 85_000, 70_000, 30_000, 5_000] {
        node.produce_aged(age_ms, 10);
    }
    // The segments hold offsets [0, 1], [2], [3] and [4].
    assert_eq!(node.log_start_after_check(), 3);
    node.pass_ms(40_000);
    assert_eq!(node.log_start_after_check(), 4);
    let mut node = node.crash();
    assert_eq!(node.log_start_after_check(), 4, "the log start offset survives a crash");
    assert_eq!(node.produce_aged(0, 10), 5);
}

#[test]
fn fully_expired_log_is_emptied_and_accepts_new_writes() {
    let mut node = start_with_topic(&[("retention.ms", "60000")]);
    node.produce_aged(90_000, 10);
    node.produce_aged(80_000, 10);
    assert_eq!(node.log_start_after_check(), 2);
    assert_eq!(node.log_bytes("t"), 0, "the active segment is deleted too");
    assert_eq!(node.produce_aged(0, 10), 2);
    assert_eq!(node.log_start_after_check(), 2);
    let mut node = node.crash();
    assert_eq!(node.log_start_after_check(), 2);
    assert_eq!(node.ends("t-0"), (3, 3));
}

#[test]
fn oldest_segments_are_deleted_when_the_log_exceeds_retention_bytes() {
    let mut node = start_with_topic(&[
        ("segment.bytes", "1048576"),
        ("retention.bytes", "1300000"),
        ("retention.ms", "-1"),
    ]);
    for _ in 0..10 {
        node.produce_aged(1_000_000, 400_000);
    }
    // There are five segments of two records each. The last two are kept, because the last one
    // alone would be smaller than `retention.bytes`.
    assert_eq!(node.log_start_after_check(), 6);
}

#[test]
fn nothing_is_deleted_without_a_delete_policy_or_limits() {
    for configs in [
        &[("cleanup.policy", "compact"), ("retention.ms", "1")][..],
        &[("cleanup.policy", ""), ("retention.ms", "1")],
        &[("retention.ms", "-1"), ("retention.bytes", "-1")],
    ] {
        let mut node = start_with_topic(configs);
        node.produce_aged(900_000, 10);
        assert_eq!(node.log_start_after_check(), 0, "{configs:?}");
    }
}

#[test]
fn shorter_retention_takes_effect_without_a_restart() {
    let mut node = start_with_topic(&[]);
    node.produce_aged(90_000, 10);
    assert_eq!(node.log_start_after_check(), 0);
    assert_eq!(node.alter(2, "t", &[("retention.ms", 0, Some("60000"))]), 0);
    assert_eq!(node.log_start_after_check(), 1);
}

#[test]
fn fetch_rechecks_file_regions_after_waiting_for_another_read() {
    let mut node = TestNode::open_with(|config| {
        (config.verdict_cache_bytes, config.verdict_sendfile_min_bytes) = (0, 1);
    });
    for name in ["t", "u"] {
        node.topic(name, 1);
    }
    node.plain("t-0", 2);
    node.plain("u-0", 3);
    let mut node = node.restart();
    assert_eq!(node.fetch(UNCOMMITTED, "t-0", 0).records, [0, 1]);
    node.files.hold_after(0);
    let deleting = node.send_over(1, 2, delete_records("t-0", -1));
    let both = Request::Fetch(fetch_request(UNCOMMITTED, &[("t-0", 0), ("u-0", 0)]));
    let fetching = node.send_over(2, 12, both);
    assert!(
        node.take(fetching).is_none(),
        "u has not been read since the restart, so the fetch waits for the disk"
    );
    node.release();
    node.await_response(deleting);
    let fetch_result = fetched(node.await_response(fetching));
    assert_eq!(
        (fetch_result[0].code, &fetch_result[0].records[..]),
        (1, &[][..]),
        "the offset is now out of range"
    );
    assert_eq!((fetch_result[1].code, &fetch_result[1].records[..]), (0, &[0, 1, 2][..]));
}

#[test]
fn fetch_that_is_evaluated_again_drops_the_file_regions_of_its_first_attempt() {
    let mut node = TestNode::open_with(|config| {
        (config.verdict_cache_bytes, config.verdict_sendfile_min_bytes) = (0, 1);
    });
    for name in ["s", "t", "u"] {
        node.topic(name, 1);
        node.plain(&alloc::format!("{name}-0"), 2);
    }
    let mut node = node.restart();
    for to in ["s-0", "t-0"] {
        assert_eq!(node.fetch(UNCOMMITTED, to, 0).records, [0, 1]);
    }
    node.files.hold_after(0);
    // The segment of s stays, and that of t is removed.
    let requests = [delete_records("s-0", 1), delete_records("t-0", -1)];
    let [Request::DeleteRecords(mut delete), Request::DeleteRecords(other)] = requests else {
        panic!()
    };
    delete.topics.extend(other.topics);
    node.send_over(1, 2, Request::DeleteRecords(delete));
    let all = fetch_request(UNCOMMITTED, &[("s-0", 0), ("t-0", 0), ("u-0", 0)]);
    let fetching = node.send_over(2, 12, Request::Fetch(all));
    node.release();
    let results = fetched(node.await_response(fetching));
    assert_eq!((results[0].code, &results[0].records[..]), (1, &[][..]));
}

impl TestNode {
    fn produce_without_timestamp(&mut self, key: &[u8]) {
        let mut batch = BatchBuilder::new(-1);
        batch.push(Some(key), Some(b"v"), &[]);
        let request = produce(11, None, "t-0", ValidatedRecords::Batch(batch.build()));
        produced(self.call(11, request)).expect("the write succeeds");
    }
}

#[test]
fn segment_without_timestamps_expires_across_restarts() {
    for restart in [TestNode::restart, TestNode::crash] {
        let mut node = start_with_topic(&[("retention.ms", "300000")]);
        node.produce_without_timestamp(b"k");
        for _ in 0..2 {
            node.pass_ms(140_000);
            node = restart(node);
            assert_eq!(node.log_start_after_check(), 0);
        }
        node.pass_ms(20_000);
        assert_eq!(node.log_start_after_check(), 1);
    }
}

#[test]
fn append_that_is_only_in_the_journal_restarts_retention_without_timestamps() {
    let mut node = start_with_topic(&[("retention.ms", "300000")]);
    node.produce_without_timestamp(b"k");
    node.pass_ms(290_000);
    node.produce_without_timestamp(b"k");
    let mut node = node.crash();
    node.pass_ms(290_000);
    assert_eq!(node.log_start_after_check(), 0);
    node.pass_ms(20_000);
    assert_eq!(node.log_start_after_check(), 2);
}

#[test]
fn segment_without_timestamps_is_rolled_by_the_broker_clock() {
    let mut node = start_with_topic(&[("segment.ms", "15000"), ("retention.ms", "60000")]);
    for _ in 0..9 {
        node.produce_without_timestamp(b"k");
        node.pass_ms(10_000);
    }
    assert_eq!(node.log_start_after_check(), 4);
}

#[test]
fn compaction_does_not_restart_retention_without_timestamps() {
    let mut node = start_with_topic(&[
        ("cleanup.policy", "compact,delete"),
        ("segment.ms", "1000"),
        ("retention.ms", "100000"),
    ]);
    node.produce_without_timestamp(b"a");
    node.produce_without_timestamp(b"a");
    let bytes = node.log_bytes("t");
    node.pass_ms(50_000);
    node.produce_without_timestamp(b"b");
    node.pass_ms(30_000);
    assert_eq!(node.log_bytes("t"), bytes, "the first record was compacted away");
    assert_eq!(node.log_start_after_check(), 0);
    node.pass_ms(25_000);
    assert_eq!(node.log_start_after_check(), 2);
}
