//! Tests what `read_committed` can see, by offset and by timestamp, and when a Fetch waits.

use super::error_codes::{NONE, OFFSET_OUT_OF_RANGE, UNKNOWN_TOPIC_OR_PARTITION};
use super::queries::{COMMITTED, UNCOMMITTED, fetch_request, fetched};
use super::requests::{ABORT, CLASSIC, COMMIT, LEGACY, TV2, batch, produce, produced};
use crate::batch::{BatchBuilder, ValidatedRecords};
use crate::node::testing::TestNode;
use crate::wire::Request;

#[test]
fn read_committed_stops_below_the_last_stable_offset() {
    for flavour in [LEGACY, CLASSIC, TV2] {
        let mut node = TestNode::open();
        node.topic("t", 1);
        let p = node.init("a").unwrap();
        assert_eq!(node.plain("t-0", 1), 0);
        assert_eq!(node.write_as(flavour, "a", "t-0", p, 0, 2), Ok(1));
        assert_eq!(node.plain("t-0", 1), 3);
        let fetch_result = node.fetch(COMMITTED, "t-0", 0);
        assert_eq!(
            (fetch_result.records, fetch_result.lso, fetch_result.high_watermark),
            ([0].into(), 1, 4)
        );
        assert_eq!(fetch_result.aborted, Some([].into()));
        for from in 1..=4 {
            let fetch_result = node.fetch(COMMITTED, "t-0", from);
            assert_eq!((fetch_result.code, fetch_result.records.len()), (0, 0), "from {from}");
        }
        assert_eq!(node.fetch(COMMITTED, "t-0", 5).code, OFFSET_OUT_OF_RANGE);
        assert_eq!(node.fetch(UNCOMMITTED, "t-0", 0).records, [0, 1, 2, 3]);
        assert_eq!(node.ends("t-0"), (1, 4));
        node.end(flavour.end, "a", p, ABORT).unwrap();
        let fetch_result = node.fetch(COMMITTED, "t-0", 0);
        assert_eq!(fetch_result.records, [0, 1, 2, 3]);
        assert_eq!(fetch_result.marker_offsets(), [4]);
        assert_eq!(fetch_result.aborted, Some([(p.0, 1)].into()));
        assert_eq!((fetch_result.visible, fetch_result.lso), ([0, 3].into(), 5));
    }
}

#[test]
fn earliest_open_transaction_determines_the_last_stable_offset() {
    for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
        let mut node = TestNode::open();
        node.topic("t", 1);
        let ids = ["a", "b", "c"];
        let producer = ids.map(|id| node.init(id).unwrap());
        for i in 0..3 {
            let at = i64::try_from(i).unwrap() * 2;
            assert_eq!(node.write_as(TV2, ids[i], "t-0", producer[i], 0, 2), Ok(at));
        }
        let mut open = alloc::vec![0, 1, 2];
        for (end, i) in (6_i64..).zip(order) {
            assert_eq!(node.ends("t-0"), (open[0] * 2, end), "{order:?}");
            node.end(5, ids[i], producer[i], COMMIT).unwrap();
            open.retain(|open| *open != i64::try_from(i).unwrap());
        }
        assert_eq!(node.ends("t-0"), (9, 9));
    }
}

fn produce_at(
    node: &mut TestNode,
    id: Option<&str>,
    producer: super::requests::TestProducer,
    sequence: i32,
    at: i64,
) {
    let mut builder = BatchBuilder::new(at).producer(producer.0, producer.1, sequence);
    if id.is_some() {
        builder = builder.transactional();
    }
    builder.push(None, Some(b"v"), &[]);
    let request = produce(12, id, "t-0", ValidatedRecords::Batch(builder.build()));
    produced(node.call(12, request)).unwrap();
}

#[test]
fn timestamp_lookup_respects_the_last_stable_offset() {
    for decision in [COMMIT, ABORT] {
        let mut node = TestNode::open();
        node.topic("t", 1);
        let p = node.init("a").unwrap();
        produce_at(&mut node, None, super::requests::TestProducer::NONE, -1, 100);
        produce_at(&mut node, Some("a"), p, 0, 200);
        produce_at(&mut node, None, super::requests::TestProducer::NONE, -1, 300);
        for time in [150, 250] {
            assert_eq!(node.list_offset(COMMITTED, "t-0", time), Ok((-1, -1)));
        }
        assert_eq!(node.list_offset(COMMITTED, "t-0", 100), Ok((0, 100)));
        assert_eq!(node.list_offset(UNCOMMITTED, "t-0", 150), Ok((1, 200)));
        node.end(5, "a", p, decision).unwrap();
        assert_eq!(node.list_offset(COMMITTED, "t-0", 150), Ok((1, 200)));
        assert_eq!(node.list_offset(COMMITTED, "t-0", 250), Ok((2, 300)));
        let mut node = node.restart();
        assert_eq!(node.list_offset(COMMITTED, "t-0", 150), Ok((1, 200)));
        assert_eq!(node.list_offset(COMMITTED, "t-0", 301).unwrap().0, 3, "the marker's timestamp");
        assert_eq!(node.list_offset(COMMITTED, "t-0", i64::MAX), Ok((-1, -1)));
        assert_eq!(node.list_offset(COMMITTED, "t-0", -2), Ok((0, -1)));
    }
}

#[test]
fn fetch_waits_for_records_visible_at_its_isolation_level() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let p = node.init("a").unwrap();
    let wait = |isolation| {
        let mut request = fetch_request(isolation, &[("t-0", 0)]);
        request.max_wait_ms = 10_000;
        Request::Fetch(request)
    };
    let committed = node.send_over(7, 12, wait(COMMITTED));
    let uncommitted = node.send_over(8, 12, wait(UNCOMMITTED));
    node.pass_ms(100);
    assert!(node.take(uncommitted).is_none());
    node.write_as(TV2, "a", "t-0", p, 0, 1).unwrap();
    assert_eq!(fetched(node.take(uncommitted).unwrap())[0].records, [0]);
    assert!(
        node.take(committed).is_none(),
        "an uncommitted record must not complete a read_committed fetch"
    );
    node.end(5, "a", p, COMMIT).unwrap();
    assert_eq!(fetched(node.take(committed).unwrap())[0].visible, [0]);
}

#[test]
fn empty_fetch_completes_at_max_wait_ms() {
    let mut node = TestNode::open();
    node.topic("t", 2);
    let mut request = fetch_request(COMMITTED, &[("t-0", 0), ("t-1", 0)]);
    request.max_wait_ms = 500;
    let id = node.send(12, Request::Fetch(request.clone()));
    node.pass_ms(499);
    assert!(node.take(id).is_none());
    node.pass_ms(2);
    let fetch_result = fetched(node.take(id).unwrap());
    assert!(fetch_result.iter().all(|part| part.code == 0 && part.records.is_empty()));
    request.min_bytes = 0;
    let id = node.send(12, Request::Fetch(request));
    assert!(node.take(id).is_some(), "min_bytes=0 completes immediately");
}

#[test]
fn min_bytes_is_summed_over_all_partitions() {
    let mut node = TestNode::open();
    node.topic("t", 2);
    node.plain("t-0", 1);
    let size = i32::try_from(node.fetch(UNCOMMITTED, "t-0", 0).bytes.len()).unwrap();
    let mut request = fetch_request(UNCOMMITTED, &[("t-0", 0), ("t-1", 0)]);
    request.max_wait_ms = 60_000;
    request.min_bytes = size + 1;
    let id = node.send(12, Request::Fetch(request));
    node.pass_ms(1_000);
    assert!(node.take(id).is_none());
    node.plain("t-1", 1);
    let fetch_result = fetched(node.take(id).unwrap());
    assert_eq!(
        (fetch_result[0].records.as_slice(), fetch_result[1].records.as_slice()),
        (&[0][..], &[0][..])
    );
}

#[test]
fn fetch_with_small_limits_returns_at_least_one_batch() {
    let mut node = TestNode::open();
    node.topic("t", 2);
    for to in ["t-0", "t-1"] {
        for _ in 0..4 {
            node.plain(to, 1);
        }
    }
    let size = i32::try_from(node.fetch(UNCOMMITTED, "t-0", 3).bytes.len()).unwrap();
    for (max_bytes, partition_bytes, counts) in [
        (1, 1 << 20, [1, 0]),
        (0, 1 << 20, [1, 0]),
        (1 << 20, 1, [1, 0]),
        (size * 2, 1 << 20, [2, 0]),
        (size * 5, 1 << 20, [4, 1]),
        (1 << 20, size * 2, [2, 2]),
    ] {
        let mut request = fetch_request(UNCOMMITTED, &[("t-0", 0), ("t-1", 0)]);
        request.max_bytes = max_bytes;
        for topic in &mut request.topics {
            topic.partitions[0].partition_max_bytes = partition_bytes;
        }
        let fetch_result = fetched(node.call(12, Request::Fetch(request)));
        let found = [fetch_result[0].records.len(), fetch_result[1].records.len()];
        assert_eq!(found, counts, "{max_bytes} {partition_bytes}");
    }
}

#[test]
fn partition_error_does_not_affect_other_partitions_of_a_fetch() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    node.plain("t-0", 2);
    let from = [("nope-0", 0), ("t-0", 1), ("t-7", 0)];
    let mut request = fetch_request(COMMITTED, &from);
    request.max_wait_ms = 60_000;
    request.min_bytes = 1 << 20;
    let id = node.send(12, Request::Fetch(request.clone()));
    node.pass_ms(59_000);
    assert!(node.take(id).is_none(), "an unknown partition does not complete the fetch early");
    let fetch_result = fetched(node.await_response(id));
    assert_eq!(
        [fetch_result[0].code, fetch_result[1].code, fetch_result[2].code],
        [UNKNOWN_TOPIC_OR_PARTITION, NONE, UNKNOWN_TOPIC_OR_PARTITION]
    );
    assert_eq!(fetch_result[1].records, [0, 1], "the batch that contains the offset");
    node.topic("u", 1);
    request.topics[2].topic = super::requests::text("u");
    request.topics[2].partitions[0].partition = 0;
    request.topics[2].partitions[0].fetch_offset = 99;
    let id = node.send(12, Request::Fetch(request));
    let fetch_result = fetched(node.take(id).expect("a log error completes the fetch immediately"));
    assert_eq!(
        [fetch_result[0].code, fetch_result[1].code, fetch_result[2].code],
        [UNKNOWN_TOPIC_OR_PARTITION, NONE, OFFSET_OUT_OF_RANGE]
    );
}

#[test]
fn delayed_fetch_is_dropped_when_its_connection_closes() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let mut request = fetch_request(COMMITTED, &[("t-0", 0)]);
    request.max_wait_ms = 1_000;
    let id = node.send_over(9, 12, Request::Fetch(request));
    node.input(crate::io::Input::ConnectionClosed { conn: crate::io::ConnId(9) });
    node.plain("t-0", 1);
    node.pass_ms(2_000);
    assert!(node.take(id).is_none());
}

#[test]
fn unpersisted_records_are_not_visible() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    node.plain("t-0", 1);
    node.files.hold_after(0);
    let write = produce(9, None, "t-0", batch(super::requests::TestProducer::NONE, -1, 2, false));
    let id = node.send(9, write);
    assert!(node.take(id).is_none());
    assert_eq!(node.ends("t-0"), (1, 1));
    assert_eq!(node.fetch(UNCOMMITTED, "t-0", 0).records, [0]);
    node.release();
    assert_eq!(produced(node.take(id).unwrap()), Ok(1));
    assert_eq!(node.ends("t-0"), (3, 3));
}

#[test]
fn max_timestamp_lookup_handles_out_of_order_timestamps() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let no_producer = super::requests::TestProducer::NONE;
    for at in [100, 400, 200] {
        produce_at(&mut node, None, no_producer, -1, at);
    }
    assert_eq!(node.list_offset(UNCOMMITTED, "t-0", -3), Ok((1, 400)));
    assert_eq!(node.list_offset(UNCOMMITTED, "t-0", 150), Ok((1, 400)));
    assert_eq!(node.list_offset(UNCOMMITTED, "t-0", 401), Ok((-1, -1)));
    assert_eq!(node.delete_records("t-0", 2), Ok(2));
    assert_eq!(node.list_offset(UNCOMMITTED, "t-0", 0), Ok((2, 200)));
    assert_eq!(node.list_offset(UNCOMMITTED, "t-0", -2), Ok((2, -1)));
    let mut node = node.restart();
    assert_eq!(node.list_offset(UNCOMMITTED, "t-0", 0), Ok((2, 200)));
    assert_eq!(node.list_offset(UNCOMMITTED, "t-9", 0), Err(UNKNOWN_TOPIC_OR_PARTITION));
}

#[test]
fn timestamp_lookup_skips_deleted_records() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    // Two batches of three records. The first batch has the larger timestamp.
    for at in [300, 200] {
        let mut builder = BatchBuilder::new(at);
        (0..3).for_each(|_| builder.push(None, Some(b"v"), &[]));
        produced(node.call(12, produce(12, None, "t-0", ValidatedRecords::Batch(builder.build()))))
            .unwrap();
    }
    for (start, largest, at_least_100) in [(2, (2, 300), (2, 300)), (4, (4, 200), (4, 200))] {
        assert_eq!(node.delete_records("t-0", start), Ok(start));
        assert_eq!(node.list_offset(UNCOMMITTED, "t-0", -3), Ok(largest));
        assert_eq!(node.list_offset(UNCOMMITTED, "t-0", 100), Ok(at_least_100));
    }
    assert_eq!(node.list_offset(UNCOMMITTED, "t-0", 250), Ok((-1, -1)));
}

#[test]
fn empty_fetch_lists_no_aborted_transactions() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let (p, q) = (node.init("a").unwrap(), node.init("b").unwrap());
    assert_eq!(node.write_as(TV2, "a", "t-0", p, 0, 3), Ok(0));
    assert_eq!(node.write_as(TV2, "b", "t-0", q, 0, 1), Ok(3));
    node.end(5, "a", p, ABORT).unwrap();
    assert_eq!(node.fetch(COMMITTED, "t-0", 2).aborted, Some([(p.0, 0)].into()));
    for offset in [3, 4, 5] {
        let fetch_result = node.fetch(COMMITTED, "t-0", offset);
        assert_eq!(
            (fetch_result.code, fetch_result.lso, fetch_result.aborted),
            (0, 3, Some([].into()))
        );
    }
}

#[test]
fn delayed_fetch_does_not_block_other_requests_on_its_connection() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let mut request = fetch_request(COMMITTED, &[("t-0", 0)]);
    request.max_wait_ms = 10_000;
    let fetch = node.send(12, Request::Fetch(request));
    let p = node.init("a").unwrap();
    node.write_as(TV2, "a", "t-0", p, 0, 1).unwrap();
    assert!(node.take(fetch).is_none());
    node.end(5, "a", p, ABORT).unwrap();
    let fetch_result = fetched(node.take(fetch).expect("the marker completes the fetch"));
    assert_eq!((fetch_result[0].visible.len(), fetch_result[0].lso), (0, 2));
    assert_eq!(fetch_result[0].aborted, Some([(p.0, 0)].into()));
}
