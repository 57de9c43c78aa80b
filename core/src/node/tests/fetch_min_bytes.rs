//! Tests when a Fetch has satisfied `min_bytes` and completes.

use super::queries::{COMMITTED, fetch_request, fetched};
use super::requests::{produce, produced};
use crate::batch::{BatchBuilder, ValidatedRecords};
use crate::node::testing::TestNode;
use crate::wire::Request;

/// The size limits of a Fetch.
struct FetchLimits {
    min_bytes: i32,
    max_bytes: i32,
    of_partition: i32,
}

impl TestNode {
    /// Produces one record with a value of `bytes` bytes.
    pub(super) fn produce_sized(&mut self, to: &str, bytes: usize) {
        let mut batch = BatchBuilder::new(self.wall_ms());
        batch.push(Some(b"k"), Some(&alloc::vec![b'v'; bytes]), &[]);
        let request = produce(11, None, to, ValidatedRecords::Batch(batch.build()));
        produced(self.call(11, request)).expect("the write succeeds");
    }

    /// Returns the number of records if the Fetch completes before `max_wait_ms`, otherwise `None`.
    fn fetch_before_deadline(
        &mut self,
        from: &[(&str, i64)],
        limits: &FetchLimits,
    ) -> Option<usize> {
        let mut request = fetch_request(COMMITTED, from);
        request.max_wait_ms = 10_000;
        (request.min_bytes, request.max_bytes) = (limits.min_bytes, limits.max_bytes);
        for topic in &mut request.topics {
            topic.partitions[0].partition_max_bytes = limits.of_partition;
        }
        let id = self.send(12, Request::Fetch(request));
        self.pass_ms(1_000);
        let response = self.take(id);
        if response.is_none() {
            self.pass_ms(10_000);
            self.take(id).expect("max_wait_ms has passed");
        }
        response.map(|response| fetched(response).iter().map(|part| part.records.len()).sum())
    }
}

#[test]
fn partition_counts_toward_min_bytes_up_to_its_limit() {
    let mut node = TestNode::open();
    node.topic("t", 2);
    for _ in 0..5 {
        node.produce_sized("t-0", 300);
    }
    const ALL: i32 = 1 << 20;
    for (min_bytes, max_bytes, of_partition, expected) in [
        // Two batches of about 370 bytes fit, and the partition counts as 1000 bytes.
        (1_000, ALL, 1_000, Some(2)),
        (1_001, ALL, 1_000, None),
        // `min_bytes` is capped at `max_bytes`.
        (ALL, 1_000, ALL, Some(2)),
        (ALL, 1_000, 900, None),
        // The first batch is returned regardless of its size.
        (200, ALL, 100, Some(1)),
        (3_000, ALL, ALL, None),
        (1, ALL, ALL, Some(5)),
    ] {
        let limits = FetchLimits { min_bytes, max_bytes, of_partition };
        let seen = node.fetch_before_deadline(&[("t-0", 0)], &limits);
        assert_eq!(
            seen, expected,
            "min_bytes {min_bytes}, max_bytes {max_bytes}, partition limit {of_partition}"
        );
    }
}

#[test]
fn fetch_from_an_older_segment_completes_immediately() {
    let mut node = TestNode::open();
    node.topic_with("t", 1, &[("segment.ms", "1000")]);
    node.produce_sized("t-0", 100);
    node.pass_ms(5_000);
    let limits = FetchLimits { min_bytes: 1 << 20, max_bytes: 2 << 20, of_partition: 1 << 20 };
    assert_eq!(node.fetch_before_deadline(&[("t-0", 0)], &limits), None);
    node.produce_sized("t-0", 100);
    assert_eq!(
        node.fetch_before_deadline(&[("t-0", 0)], &limits),
        Some(1),
        "there is a newer segment"
    );
    assert_eq!(node.fetch_before_deadline(&[("t-0", 1)], &limits), None);
}

#[test]
fn delayed_fetch_applies_the_same_partition_limits() {
    let mut node = TestNode::open();
    node.topic("t", 2);
    let mut request = fetch_request(COMMITTED, &[("t-0", 0), ("t-1", 0)]);
    (request.max_wait_ms, request.min_bytes, request.max_bytes) = (60_000, 1_000, 1 << 20);
    for topic in &mut request.topics {
        topic.partitions[0].partition_max_bytes = 500;
    }
    let id = node.send(12, Request::Fetch(request));
    for _ in 0..3 {
        node.produce_sized("t-0", 300);
        assert!(node.take(id).is_none(), "one partition counts for at most 500 bytes");
    }
    node.produce_sized("t-1", 300);
    assert!(node.take(id).is_none());
    node.produce_sized("t-1", 300);
    assert_eq!(fetched(node.take(id).expect("both partitions have reached their limit")).len(), 2);
}

#[test]
fn truncated_batch_counts_against_max_bytes_for_later_partitions() {
    let mut node = TestNode::open();
    node.topic("t", 3);
    for (to, bytes) in [("t-0", 300), ("t-0", 300), ("t-1", 20), ("t-2", 300)] {
        node.produce_sized(to, bytes);
    }
    let none = Some(alloc::vec![]);
    for (next, of_partition, expected) in [
        // The second batch does not fit, but still uses up the remaining bytes.
        ("t-1", 600, (0, none.clone())),
        ("t-1", 400, (1, none.clone())),
        // If a batch is truncated, Kafka's response has no aborted transaction list.
        ("t-2", 400, (0, None)),
        ("t-2", 600, (0, none)),
    ] {
        let mut request = fetch_request(COMMITTED, &[("t-0", 0), (next, 0)]);
        request.max_bytes = 600;
        request.topics[0].partitions[0].partition_max_bytes = of_partition;
        let response = fetched(node.call(12, Request::Fetch(request)));
        assert_eq!(response[0].records.len(), 1);
        let second = (response[1].records.len(), response[1].aborted.clone());
        assert_eq!(second, expected, "{next} after a partition limit of {of_partition} bytes");
    }
}

#[test]
fn negative_fetch_limit_is_an_invalid_request() {
    let mut node = TestNode::open();
    node.topic("t", 2);
    for to in ["t-0", "t-1"] {
        node.produce_sized(to, 20);
    }
    let invalid = crate::error::ErrorCode::InvalidRequest.code();
    for (max_bytes, of_partition, expected) in
        [(1_000, -1, [(invalid, 0), (0, 1)]), (-1, 1_000, [(invalid, 0), (0, 1)])]
    {
        let mut request = fetch_request(COMMITTED, &[("t-0", 0), ("t-1", 0)]);
        request.max_bytes = max_bytes;
        request.topics[0].partitions[0].partition_max_bytes = of_partition;
        let response = fetched(node.call(12, Request::Fetch(request)));
        let seen: alloc::vec::Vec<_> =
            response.iter().map(|part| (part.code, part.records.len())).collect();
        assert_eq!(seen, expected, "partition limit {of_partition}, max_bytes {max_bytes}");
    }
}

#[test]
fn waiting_fetch_returns_every_partition_of_one_write() {
    let mut node = TestNode::open();
    node.topic("t", 2);
    let mut fetch = fetch_request(COMMITTED, &[("t-0", 0), ("t-1", 0)]);
    (fetch.max_wait_ms, fetch.min_bytes) = (10_000, 1);
    let id = node.send(12, Request::Fetch(fetch));

    let mut batch = BatchBuilder::new(node.wall_ms());
    batch.push(None, Some(b"v"), &[]);
    let records = ValidatedRecords::Batch(batch.build());
    let Request::Produce(mut both) = produce(11, None, "t-0", records.clone()) else {
        panic!("expected a Produce")
    };
    both.topics[0].partitions.push((1, records));
    node.call(11, Request::Produce(both));

    let partitions = fetched(node.take(id).expect("the write completes the Fetch"));
    assert_eq!(partitions.iter().map(|it| it.records.len()).sum::<usize>(), 2);
}

#[test]
fn fetch_does_not_wait_for_more_bytes_than_the_memory_limit_allows() {
    let mut node = TestNode::open_with(|config| config.verdict_inflight_bytes = 8_000);
    node.topic("t", 1);
    (0..20).for_each(|_| node.produce_sized("t-0", 500));
    let limits = FetchLimits { min_bytes: 5_000, max_bytes: 1 << 20, of_partition: 1 << 20 };
    assert_eq!(node.fetch_before_deadline(&[("t-0", 0)], &limits), Some(3));
    assert_eq!(node.fetch_before_deadline(&[("t-0", 19)], &limits), None);
}
