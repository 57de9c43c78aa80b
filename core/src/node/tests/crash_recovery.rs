//! Tests recovery from crashes and disk failures.

use alloc::vec::Vec;

use verdict_collections::ChunkSet;

use super::error_codes::{
    COORDINATOR_LOAD_IN_PROGRESS, KAFKA_STORAGE_ERROR, OUT_OF_ORDER_SEQUENCE_NUMBER,
};
use super::queries::UNCOMMITTED;
use super::requests::{COMMIT, LONG_MS, TV2, TestProducer, batch, init, inited, produce, produced};
use crate::batch::{BatchBuilder, ValidatedRecords};
use crate::health::HealthProblem;
use crate::io::FileError;
use crate::node::testing::{FailingOps, TestNode};

#[test]
fn retry_of_a_torn_batch_is_appended_not_deduplicated() {
    for checkpoint in [false, true] {
        for torn in [0, 1, 40, 100, 150] {
            let mut node = TestNode::open();
            node.topic("t", 1);
            let p = node.idempotent();
            node.write("t-0", p, 0, 3).unwrap();
            node.write("t-0", p, 3, 3).unwrap();
            if checkpoint {
                node.pass_ms(70_000);
            }
            node.files.hold_after(0);
            let id = node.send(12, produce(12, None, "t-0", batch(p, 6, 3, false)));
            assert!(node.take(id).is_none());
            if checkpoint {
                node.pass_ms(70_000);
                assert!(
                    node.take(id).is_none(),
                    "the request timeout does not apply to the disk write"
                );
            }
            node.files.tear(torn);
            let mut node = node.crash();
            assert!(node.ready, "{:?}", node.faults);
            assert_eq!(node.ends("t-0"), (6, 6), "torn after {torn}");
            assert_eq!(node.write("t-0", p, 6, 3), Ok(6));
            assert_eq!(node.write("t-0", p, 3, 3), Ok(3));
            assert_eq!(node.write("t-0", p, 6, 3), Ok(6));
            assert_eq!(node.ends("t-0"), (9, 9));
        }
    }
}

#[test]
fn retry_of_a_failed_batch_is_appended_not_deduplicated() {
    for later in [1, 2] {
        let mut node = TestNode::open();
        node.topic("t", 1);
        let p = node.idempotent();
        let q = node.idempotent();
        node.write("t-0", p, 0, 3).unwrap();
        node.files.fail(FailingOps::Journal, FileError::NoSpace, None);
        // With several batches in flight, all those after the failed one fail too.
        let requests = (0..later)
            .map(|i| (12, produce(12, None, "t-0", batch(p, 3 + 3 * i, 3, false))))
            .chain([(12, produce(12, None, "t-0", batch(q, 0, 1, false)))])
            .collect();
        for id in node.send_at_once(requests) {
            assert_eq!(produced(node.await_response(id)), Err(KAFKA_STORAGE_ERROR));
        }
        assert_eq!(node.ends("t-0"), (3, 3));
        node.files.clear_fault();
        assert_eq!(node.write("t-0", p, 3, 3), Ok(3));
        assert_eq!(node.write("t-0", p, 3, 3), Ok(3));
        assert_eq!(node.write("t-0", q, 0, 1), Ok(6));
        let mut node = node.crash();
        assert_eq!(node.write("t-0", p, 3, 3), Ok(3));
        assert_eq!(node.ends("t-0"), (7, 7));
        assert_eq!(node.fetch(UNCOMMITTED, "t-0", 0).records, (0..7).collect::<Vec<i64>>());
    }
}

#[test]
fn acknowledged_writes_survive_a_crash_at_any_point() {
    let script = |node: &mut TestNode| {
        let mut acknowledged = Vec::new();
        let p = TestProducer(1, 0);
        for i in 0..6 {
            let id = node.send(12, produce(12, None, "t-0", batch(p, i, 1, false)));
            if let Some(response) = node.take(id) {
                acknowledged.push(produced(response).unwrap());
            }
            if i == 2 {
                node.pass_ms(70_000);
            }
        }
        acknowledged
    };
    let mut baseline = TestNode::open();
    baseline.topic("t", 1);
    let before = baseline.files.changes;
    let start = baseline.clone();
    assert_eq!(script(&mut baseline).len(), 6);
    for point in 0..=baseline.files.changes - before {
        let mut node = start.clone();
        node.files.hold_after(point);
        let acknowledged = i64::try_from(script(&mut node).len()).unwrap();
        for again in [None, Some(0), Some(3), Some(7)] {
            let node = node.clone();
            let mut node = match again {
                None => node.crash(),
                Some(changes) => node.crash_twice(changes),
            };
            assert!(node.ready, "{point} {again:?} {:?}", node.faults);
            let (_, end) = node.ends("t-0");
            assert!(end >= acknowledged, "{point}: {acknowledged} acknowledged, {end} kept");
            for i in 0..6 {
                let at = node.write("t-0", TestProducer(1, 0), i, 1);
                let forgotten = i64::from(i) < end - 5;
                let expected =
                    if forgotten { Err(OUT_OF_ORDER_SEQUENCE_NUMBER) } else { Ok(i64::from(i)) };
                assert_eq!(at, expected, "{point} {again:?}");
            }
            assert_eq!(node.ends("t-0"), (6, 6));
        }
    }
}

#[test]
fn producer_ids_are_never_reused() {
    let mut seen = ChunkSet::new();
    let mut node = TestNode::open();
    for run in 0..3 {
        for i in 0..2_500 {
            let id = (i % 10 == 0).then(|| super::requests::name("x", run * 2_500 + i));
            let request = init(id.as_deref(), LONG_MS, TestProducer::NONE);
            let producer = inited(node.call(5, request)).unwrap();
            assert!(producer.0 >= 0 && seen.insert(producer.0), "{producer:?}");
        }
        node = node.crash();
    }
    node.topic("t", 1);
    let last = TestProducer(*seen.last().unwrap(), 0);
    assert_eq!(node.write("t-0", last, 0, 3), Ok(0));
}

#[test]
fn crash_during_producer_id_block_reservation_does_not_reuse_ids() {
    let mut start = TestNode::open();
    let mut allocated = ChunkSet::new();
    for _ in 0..890 {
        assert!(allocated.insert(start.idempotent().0));
    }
    for point in 0..4 {
        let mut node = start.clone();
        let mut seen = allocated.clone();
        node.files.hold_after(point);
        let mut waiting = 0;
        for _ in 0..200 {
            let id = node.send(5, init(None, LONG_MS, TestProducer::NONE));
            match node.take(id).map(inited) {
                Some(Ok(producer)) => assert!(seen.insert(producer.0)),
                Some(Err(code)) => assert_eq!(
                    code, COORDINATOR_LOAD_IN_PROGRESS,
                    "expected COORDINATOR_LOAD_IN_PROGRESS"
                ),
                None => waiting += 1,
            }
        }
        assert_eq!(waiting, 0, "allocating an id does not wait for a write");
        for _ in 0..3 {
            node = node.crash();
            for _ in 0..3 {
                let producer = node.idempotent();
                assert!(seen.insert(producer.0), "{producer:?} after a crash at {point}");
            }
        }
    }
}

#[test]
fn producer_id_allocation_resumes_after_a_failed_block_reservation() {
    let mut node = TestNode::open();
    let mut seen = ChunkSet::new();
    node.files.fail(FailingOps::Journal, FileError::NoSpace, None);
    let mut rejected = 0;
    for _ in 0..2_200 {
        match inited(node.call(5, init(None, LONG_MS, TestProducer::NONE))) {
            Ok(producer) => assert!(seen.insert(producer.0)),
            Err(code) => {
                assert_eq!(code, COORDINATOR_LOAD_IN_PROGRESS);
                rejected += 1;
            }
        }
    }
    assert!(rejected > 0);
    node.files.clear_fault();
    let mut allocated = 0;
    for _ in 0..10 {
        if let Ok(producer) = inited(node.call(5, init(None, LONG_MS, TestProducer::NONE))) {
            assert!(seen.insert(producer.0));
            allocated += 1;
        }
    }
    assert!(allocated >= 9, "{allocated}");
}

#[test]
fn requests_fail_on_a_full_disk_and_succeed_once_space_is_freed() {
    for checkpoint in [false, true] {
        let mut node = TestNode::open();
        node.topic("t", 1);
        let p = node.init("a").unwrap();
        assert_eq!(node.write_as(TV2, "a", "t-0", p, 0, 1), Ok(0));
        node.files.fail(FailingOps::Journal, FileError::NoSpace, None);
        if checkpoint {
            node.files.fail(FailingOps::Data, FileError::NoSpace, None);
            node.pass_ms(200_000);
            node.files.fail(FailingOps::Journal, FileError::NoSpace, None);
        }
        let plain = produce(9, None, "t-0", batch(TestProducer::NONE, -1, 1, false));
        assert_eq!(produced(node.call(9, plain)), Err(KAFKA_STORAGE_ERROR));
        assert!(node.delete_records("t-0", 0).is_err());
        assert_ne!(node.delete_topic("t"), 0);
        assert!(node.init("new").is_err());
        assert_eq!(node.fetch(UNCOMMITTED, "t-0", 0).records, [0]);
        node.files.clear_fault();
        node.pass_ms(5_000);
        let plain = produce(9, None, "t-0", batch(TestProducer::NONE, -1, 1, false));
        let plain = produced(node.call(9, plain));
        assert!(plain.is_ok(), "{plain:?} checkpoint {checkpoint} {:?}", node.faults);
        node.topic("more", 1);
        assert_eq!(node.plain("more-0", 1), 0);
        assert!(node.init("new").is_ok());
        assert_eq!(node.faults, [""; 0], "checkpoint {checkpoint}");
        let mut node = node.restart();
        assert_eq!(node.ends("t-0").1, node.fetch(UNCOMMITTED, "t-0", 0).high_watermark);
    }
}

#[test]
fn read_error_is_not_fatal() {
    let mut node = TestNode::open_with(|config| config.verdict_cache_bytes = 0);
    node.topic("t", 1);
    node.plain("t-0", 3);
    node.pass_ms(70_000);
    let mut node = node.restart();
    node.files.fail(FailingOps::Reads, FileError::Io, None);
    let seen = node.fetch(UNCOMMITTED, "t-0", 0);
    assert!(seen.code == KAFKA_STORAGE_ERROR || seen.records.len() == 3, "{seen:?}");
    node.files.clear_fault();
    assert_eq!(node.fetch(UNCOMMITTED, "t-0", 0).records, [0, 1, 2]);
}

#[test]
fn report_of_a_read_error_is_withdrawn_after_compaction_has_replaced_the_segment() {
    let mut node = TestNode::open_with(|config| {
        config.verdict_cache_bytes = 0;
        config.log_cleaner_backoff_ms = 500;
    });
    let configs =
        [("cleanup.policy", "compact"), ("segment.ms", "100"), ("min.compaction.lag.ms", "75000")];
    node.topic_with("t", 1, &configs);
    // Each segment has two batches. The cleaner's reads begin at the first, and the failed one at the second.
    for offset in 0..8 {
        let mut batch = BatchBuilder::new(node.now.wall_ms);
        batch.push(Some(b"key"), Some(b"value"), &[]);
        let request = produce(12, None, "t-0", ValidatedRecords::Batch(batch.build()));
        produced(node.call(12, request)).unwrap();
        node.pass_ms(offset % 2 * 200);
    }
    node.pass_ms(70_000);
    let mut node = node.restart();
    node.files.fail(FailingOps::Reads, FileError::Io, None);
    assert_eq!(node.fetch(UNCOMMITTED, "t-0", 3).code, KAFKA_STORAGE_ERROR);
    node.files.clear_fault();
    assert!(node.inner.view().health().has(HealthProblem::CorruptData));
    (0..300).for_each(|_| node.pass_ms(100));
    assert!(!node.inner.view().health().has(HealthProblem::CorruptData));
}

#[test]
fn write_error_is_not_fatal_without_fsync() {
    let mut node = TestNode::open_with(|config| {
        config.verdict_durability = crate::config::Durability::Os;
    });
    node.topic("t", 1);
    let p = node.init("a").unwrap();
    node.files.fail(FailingOps::Journal, FileError::Io, Some(1));
    assert!(node.write_as(TV2, "a", "t-0", p, 0, 1).is_err());
    node.files.clear_fault();
    assert_eq!(node.write_as(TV2, "a", "t-0", p, 0, 1), Ok(0));
    assert_eq!(node.end(5, "a", p, COMMIT), Ok(p.next_epoch()));
    assert_eq!(node.visible("t-0"), [0]);
}

#[test]
fn journal_reuse_loses_no_data() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let p = node.idempotent();
    let mut sequence = 0;
    for round in 0..12 {
        for _ in 0..40 {
            let at = node.write("t-0", p, sequence, 50).unwrap();
            assert_eq!(at, i64::from(sequence));
            sequence += 50;
        }
        node = if round % 3 == 0 { node.restart() } else { node.crash() };
        assert!(node.ready);
        assert_eq!(node.write("t-0", p, sequence - 50, 50), Ok(i64::from(sequence) - 50));
    }
    assert_eq!(node.ends("t-0"), (i64::from(sequence), i64::from(sequence)));
}

#[test]
fn failed_checkpoint_fsync_is_fatal_and_loses_no_data() {
    for error in [FileError::Io, FileError::NoSpace] {
        let mut node = TestNode::open();
        node.topic("t", 1);
        let p = node.idempotent();
        node.write("t-0", p, 0, 3).unwrap();
        node.files.fail(FailingOps::Syncs, error, Some(1));
        node.pass_ms(70_000);
        node.files.clear_fault();
        assert!(!node.faults.is_empty());
        assert_eq!(node.write("t-0", p, 3, 1), Err(KAFKA_STORAGE_ERROR));
        assert_eq!(node.fetch(UNCOMMITTED, "t-0", 0).records, [0, 1, 2]);
        let mut node = node.crash();
        assert_eq!(node.write("t-0", p, 3, 1), Ok(3));
        assert_eq!(node.fetch(UNCOMMITTED, "t-0", 0).records, [0, 1, 2, 3]);
    }
}
