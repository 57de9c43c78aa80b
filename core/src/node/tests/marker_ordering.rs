//! Tests which WriteTxnMarkers requests a partition accepts, from coordinators and from operators.

use super::queries::COMMITTED;
use super::requests::{ABORT, CLASSIC, COMMIT, TV2, TestProducer};
use crate::node::testing::TestNode;

#[test]
fn late_marker_does_not_end_the_next_transaction() {
    for count in [1, 3] {
        let mut node = TestNode::open();
        node.topic("t", 1);
        let p = node.init("a").unwrap();
        assert_eq!(node.write_in(12, "a", "t-0", p, 0, count), Ok(0));
        let p1 = node.end(5, "a", p, COMMIT).unwrap();
        let n = i64::from(count);
        assert_eq!(node.write_in(12, "a", "t-0", p1, 0, count), Ok(n + 1));
        let epoch = node.producers("t-0")[0].coordinator_epoch;
        for decision in [COMMIT, ABORT] {
            assert_eq!(node.marker(2, p1, decision, epoch, "t-0"), 47);
            assert_eq!(node.marker(2, p, decision, epoch, "t-0"), 47);
        }
        assert_eq!(node.ends("t-0"), (n + 1, 2 * n + 1));
        let p2 = node.end(5, "a", p1, ABORT).unwrap();
        assert_eq!(p2, p.epoch(2));
        let fetch_result = node.fetch(COMMITTED, "t-0", 0);
        assert_eq!(fetch_result.marker_offsets(), [n, 2 * n + 1]);
        assert_eq!((fetch_result.markers[0].producer, fetch_result.markers[1].producer), (p1, p2));
        assert_eq!(fetch_result.aborted, Some([(p.0, n + 1)].into()));
        assert_eq!(fetch_result.visible, (0..n).collect::<alloc::vec::Vec<_>>());
    }
}

#[test]
fn v1_marker_with_the_current_epoch_is_accepted() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let p = node.init("a").unwrap();
    assert_eq!(node.write_in(12, "a", "t-0", p, 0, 3), Ok(0));
    let p1 = node.end(5, "a", p, COMMIT).unwrap();
    assert_eq!(node.write_in(12, "a", "t-0", p1, 0, 3), Ok(4));
    let epoch = node.producers("t-0")[0].coordinator_epoch;
    assert_eq!(node.marker(1, p1, COMMIT, epoch, "t-0"), 0);
    assert_eq!(node.ends("t-0"), (8, 8));
    assert_eq!(node.end(5, "a", p1, ABORT), Ok(p.epoch(2)));
    let fetch_result = node.fetch(COMMITTED, "t-0", 0);
    assert_eq!(fetch_result.marker_offsets(), [3, 7, 8]);
    assert_eq!(
        fetch_result.aborted,
        Some([].into()),
        "the abort marker has no open transaction to abort"
    );
    assert_eq!(fetch_result.visible, [0, 1, 2, 4, 5, 6]);
}

#[test]
fn marker_with_an_older_producer_epoch_is_rejected() {
    for version in [1, 2] {
        let mut node = TestNode::open();
        node.topic("t", 1);
        let p = node.init("a").unwrap();
        let p1 = node.init("a").unwrap();
        node.write_as(CLASSIC, "a", "t-0", p1, 0, 1).unwrap();
        assert_eq!(node.marker(version, p, ABORT, 1, "t-0"), 47);
        assert_eq!(node.ends("t-0"), (0, 1));
    }
}

#[test]
fn duplicate_marker_is_accepted_and_has_no_effect() {
    for crash in [false, true] {
        for decision in [COMMIT, ABORT] {
            let mut node = TestNode::open();
            node.topic("t", 1);
            let p = node.init("a").unwrap();
            assert_eq!(node.write_in(12, "a", "t-0", p, 0, 3), Ok(0));
            let p1 = node.end(5, "a", p, decision).unwrap();
            let before = node.fetch(COMMITTED, "t-0", 0);
            let epoch = node.producers("t-0")[0].coordinator_epoch;
            if crash {
                node = node.crash();
            }
            for (again, epoch) in [(COMMIT, epoch), (ABORT, epoch), (decision, epoch + 1)] {
                assert_eq!(node.marker(2, p1, again, epoch, "t-0"), 0);
                let after = node.fetch(COMMITTED, "t-0", 0);
                assert_eq!(after.visible, before.visible);
                assert_eq!(after.aborted, before.aborted);
                assert_eq!(after.lso, after.high_watermark);
            }
            assert_eq!(node.init_with_retries("a"), p.epoch(2));
            assert_eq!(node.state("a"), "Empty");
        }
    }
}

#[test]
fn marker_with_an_older_coordinator_epoch_is_fenced() {
    for version in [1, 2] {
        let mut node = TestNode::open();
        node.topic("t", 1);
        let p = node.init("a").unwrap();
        node.write_as(TV2, "a", "t-0", p, 0, 1).unwrap();
        let p1 = node.end(5, "a", p, COMMIT).unwrap();
        assert_eq!(node.marker(version, p1, COMMIT, 50, "t-0"), 0);
        node.write_as(TV2, "a", "t-0", p1, 0, 1).unwrap();
        let end = node.ends("t-0");
        assert_eq!(node.marker(version, p1.next_epoch(), COMMIT, 49, "t-0"), 52);
        assert_eq!(node.ends("t-0"), end, "nothing was appended");
        assert_eq!(node.marker(version, p1.next_epoch(), COMMIT, 50, "t-0"), 0);
        assert_eq!(node.ends("t-0"), (end.1 + 1, end.1 + 1));
    }
}

#[test]
fn marker_for_an_unknown_partition_is_rejected() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let p = node.init("a").unwrap();
    for version in [1, 2] {
        for to in ["t-1", "nope-0"] {
            assert_eq!(node.marker(version, p, ABORT, 0, to), 3);
        }
    }
}

#[test]
fn marker_with_a_negative_producer_id_or_epoch_is_rejected() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let p = node.init("a").unwrap();
    for version in [1, 2] {
        for producer in
            [TestProducer(-1, 0), TestProducer(-1, -1), TestProducer(-7, 3), p.epoch(-1)]
        {
            assert_eq!(node.marker(version, producer, ABORT, 0, "t-0"), -1);
            assert_eq!(node.marker(version, producer, COMMIT, 0, "t-9"), 3);
        }
    }
    assert_eq!(node.ends("t-0"), (0, 0));
}

#[test]
fn marker_without_records_adds_no_open_or_aborted_transaction() {
    for decision in [ABORT, COMMIT] {
        for crash in [false, true] {
            let mut node = TestNode::open();
            node.topic("t", 1);
            let p = node.init("a").unwrap();
            let q = node.init("b").unwrap();
            assert_eq!(node.add(3, "a", p, &["t-0"]), [0]);
            assert!(node.end(4, "a", p, decision).is_ok());
            node.write_as(CLASSIC, "b", "t-0", q, 0, 3).unwrap();
            assert!(node.end(4, "b", q, COMMIT).is_ok());
            if crash {
                node = node.crash();
            }
            let fetch_result = node.fetch(COMMITTED, "t-0", 0);
            assert_eq!(fetch_result.marker_offsets(), [0, 4]);
            assert_eq!(fetch_result.aborted, Some([].into()));
            assert_eq!(fetch_result.visible, [1, 2, 3]);
            assert_eq!(fetch_result.lso, 5);
            assert_eq!(node.open_on("t-0"), [0_i64; 0]);
        }
    }
}

#[test]
fn marker_is_encoded_as_a_kafka_control_record() {
    for (decision, kind) in [(COMMIT, 1), (ABORT, 0)] {
        let mut node = TestNode::open();
        node.topic("t", 1);
        let p = node.init("a").unwrap();
        node.write_as(TV2, "a", "t-0", p, 0, 1).unwrap();
        node.end(5, "a", p, decision).unwrap();
        let bytes = node.fetch(super::queries::UNCOMMITTED, "t-0", 1).bytes;
        let batches: alloc::vec::Vec<_> =
            crate::batch::batches(bytes).collect::<Result<_, _>>().unwrap();
        let header = batches[0].header();
        assert_eq!((header.base_offset, header.base_sequence, header.record_count), (1, -1, 1));
        assert!(header.is_transactional() && header.is_control());
        assert_eq!((header.producer_id, header.producer_epoch), (p.0, p.1 + 1));
        assert_eq!(header.base_timestamp, node.now.wall_ms);
        let record = crate::batch::records(&batches[0]).next().unwrap().unwrap();
        assert_eq!(record.key.as_deref(), Some(&[0, 0, 0, kind][..]));
        let value = record.value.unwrap();
        assert_eq!(value.len(), 6);
        assert_eq!(value[..2], [0, 0]);
    }
}
