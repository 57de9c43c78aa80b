//! Tests retention by time and by size.

use super::looks::{UNCOMMITTED, fetch_request, fetched};
use super::verbs::{delete_records, produce, produced};
use crate::batch::{BatchBuilder, Screened};
use crate::node::testing::Bench;
use crate::wire::Request;

/// The retention check interval in these tests.
const LOOK_MS: u64 = 1_000;

fn bench(configs: &[(&str, &str)]) -> Bench {
    let mut bench = Bench::open_with(|config| {
        config.log_initial_task_delay_ms = 1_000;
        config.log_retention_check_interval_ms = 1_000;
    });
    bench.topic_with("t", 1, configs);
    bench
}

impl Bench {
    /// Produces one record with the given age and size, and returns its offset.
    fn aged(&mut self, age_ms: i64, bytes: usize) -> i64 {
        let mut batch = BatchBuilder::new(self.wall_ms() - age_ms);
        batch.push(Some(b"k"), Some(&alloc::vec![b'v'; bytes]), &[]);
        let request = produce(11, None, "t-0", Screened::Batch(batch.build()));
        produced(self.ask(11, request)).expect("the write succeeds")
    }

    fn start_of_log(&mut self) -> i64 {
        self.pass_ms(2 * LOOK_MS);
        self.list_offset(UNCOMMITTED, "t-0", -2).unwrap().0
    }
}

#[test]
fn segment_is_deleted_when_its_newest_record_expires() {
    let mut bench = bench(&[("segment.ms", "10000"), ("retention.ms", "60000")]);
    for age_ms in [90_000, 85_000, 70_000, 30_000, 5_000] {
        bench.aged(age_ms, 10);
    }
    // The segments hold offsets [0, 1], [2], [3] and [4].
    assert_eq!(bench.start_of_log(), 3);
    bench.pass_ms(40_000);
    assert_eq!(bench.start_of_log(), 4);
    let mut bench = bench.crash();
    assert_eq!(bench.start_of_log(), 4, "the log start offset survives a crash");
    assert_eq!(bench.aged(0, 10), 5);
}

#[test]
fn fully_expired_log_is_emptied_and_accepts_new_writes() {
    let mut bench = bench(&[("retention.ms", "60000")]);
    bench.aged(90_000, 10);
    bench.aged(80_000, 10);
    assert_eq!(bench.start_of_log(), 2);
    assert_eq!(bench.log_bytes("t"), 0, "the active segment is deleted too");
    assert_eq!(bench.aged(0, 10), 2);
    assert_eq!(bench.start_of_log(), 2);
    let mut bench = bench.crash();
    assert_eq!(bench.start_of_log(), 2);
    assert_eq!(bench.ends("t-0"), (3, 3));
}

#[test]
fn oldest_segments_are_deleted_when_the_log_exceeds_retention_bytes() {
    let mut bench = bench(&[
        ("segment.bytes", "1048576"),
        ("retention.bytes", "1300000"),
        ("retention.ms", "-1"),
    ]);
    for _ in 0..10 {
        bench.aged(1_000_000, 400_000);
    }
    // There are five segments of two records each. The last two are kept, because the last one
    // alone would be smaller than `retention.bytes`.
    assert_eq!(bench.start_of_log(), 6);
}

#[test]
fn nothing_is_deleted_without_a_delete_policy_or_limits() {
    for configs in [
        &[("cleanup.policy", "compact"), ("retention.ms", "1")][..],
        &[("cleanup.policy", ""), ("retention.ms", "1")],
        &[("retention.ms", "-1"), ("retention.bytes", "-1")],
    ] {
        let mut bench = bench(configs);
        bench.aged(900_000, 10);
        assert_eq!(bench.start_of_log(), 0, "{configs:?}");
    }
}

#[test]
fn shorter_retention_takes_effect_without_a_restart() {
    let mut bench = bench(&[]);
    bench.aged(90_000, 10);
    assert_eq!(bench.start_of_log(), 0);
    assert_eq!(bench.alter(2, "t", &[("retention.ms", 0, Some("60000"))]), 0);
    assert_eq!(bench.start_of_log(), 1);
}

#[test]
fn fetch_rechecks_file_regions_after_waiting_for_another_read() {
    let mut bench = Bench::open_with(|config| {
        (config.verdict_cache_bytes, config.verdict_sendfile_min_bytes) = (0, 1);
    });
    for name in ["t", "u"] {
        bench.topic(name, 1);
    }
    bench.plain("t-0", 2);
    bench.plain("u-0", 3);
    let mut bench = bench.restart();
    assert_eq!(bench.fetch(UNCOMMITTED, "t-0", 0).records, [0, 1]);
    bench.files.hold_after(0);
    let deleting = bench.send_over(1, 2, delete_records("t-0", -1));
    let both = Request::Fetch(fetch_request(UNCOMMITTED, &[("t-0", 0), ("u-0", 0)]));
    let fetching = bench.send_over(2, 12, both);
    assert!(
        bench.take(fetching).is_none(),
        "u has not been read since the restart, so the fetch waits for the disk"
    );
    bench.release();
    bench.await_answer(deleting);
    let seen = fetched(bench.await_answer(fetching));
    assert_eq!(
        (seen[0].code, &seen[0].records[..]),
        (1, &[][..]),
        "the offset is now out of range"
    );
    assert_eq!((seen[1].code, &seen[1].records[..]), (0, &[0, 1, 2][..]));
}
