//! Tests how many PUTs a transaction waits for, and that no result is visible before it is in the
//! bucket.

use crate::error::ErrorCode;
use crate::io::FileError;
use crate::node::testing::FailingOps;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::test_cluster::TestCluster;
use crate::node::tests::requests::{
    ABORT, COMMIT, LONG_MS, TestProducer, batch, end, ended, init, produce, produced,
};

const PUT_LATENCY_MS: u64 = 200;

/// Starts two brokers and a producer. Also returns the producer's coordinator, a partition that the
/// coordinator leads, and one that the other broker leads.
fn pair() -> (TestCluster, TestProducer, i32, [String; 2]) {
    let mut cluster = TestCluster::start(&[1, 2]);
    cluster.create(2, &[]);
    let (producer, node) = (cluster.init("a"), cluster.coordinator("a"));
    (cluster, producer, node, [node - 1, 2 - node].map(|at| format!("t-{at}")))
}

/// Runs one transaction and returns the number of sequential PUTs that it waited for.
fn commit(cluster: &mut TestCluster, producer: &mut TestProducer, node: i32, to: &str) -> u64 {
    let began = cluster.now.at;
    cluster.write(to, Some("a"), *producer, 0).unwrap();
    *producer = ended(cluster.call(node, 5, end("a", *producer, COMMIT))).unwrap();
    cluster.now.at.ms_since(began) / PUT_LATENCY_MS
}

#[test]
fn transaction_on_the_coordinators_partitions_takes_two_puts() {
    let (mut cluster, mut producer, node, [own, _]) = pair();
    cluster.put_latency_ms = PUT_LATENCY_MS;
    cluster.bucket_ops.clear();
    for count in 1..=3 {
        assert_eq!(commit(&mut cluster, &mut producer, node, &own), 2);
        assert_eq!(
            cluster.read(&own, 0).len(),
            count,
            "the marker is written in the same PUT as the decision"
        );
    }
    assert_eq!(cluster.count("create", ""), 6);
}

#[test]
fn transaction_on_another_brokers_partition_takes_three_or_four_puts() {
    let (mut cluster, mut producer, node, [_, others]) = pair();
    cluster.put_latency_ms = PUT_LATENCY_MS;
    assert_eq!([(); 3].map(|()| commit(&mut cluster, &mut producer, node, &others)), [3, 4, 4]);
}

#[test]
fn concurrent_producers_share_journal_puts() {
    let (mut cluster, ..) = pair();
    let ids = (0..100).map(|number| format!("p{number}"));
    let all: Vec<_> = ids.map(|id| (cluster.init(&id), cluster.coordinator(&id), id)).collect();
    cluster.put_latency_ms = PUT_LATENCY_MS;
    (0..8).for_each(|at| _ = cluster.produce_record(["t-0", "t-1"][at % 2], 0, 1));
    cluster.bucket_ops.clear();
    let write = |(producer, _, id): &(TestProducer, i32, String)| {
        produce(12, Some(id), "t-1", batch(*producer, 0, 1, true))
    };
    for id in all.iter().map(|one| cluster.broker(2).send(12, write(one))).collect::<Vec<_>>() {
        produced(cluster.await_response(2, id)).unwrap();
    }
    let ends = all.iter().map(|(producer, node, id)| {
        (*node, cluster.broker(*node).send(5, end(id, *producer, COMMIT)))
    });
    for (node, id) in ends.collect::<Vec<_>>() {
        ended(cluster.await_response(node, id)).unwrap();
    }
    cluster.pass_ms(4 * PUT_LATENCY_MS);
    assert_eq!(cluster.read("t-1", 4).len(), 100);
    assert!(cluster.count("create", "") <= 12, "{}", cluster.count("create", ""));
}

#[test]
fn decision_that_never_reaches_the_bucket_is_not_visible() {
    let (mut cluster, producer, node, both) = pair();
    for to in &both {
        cluster.write(to, Some("a"), producer, 0).unwrap();
    }
    cluster.cut_off = Some(node);
    let request_id = cluster.broker(node).send(5, end("a", producer, COMMIT));
    for ms in [1_000, 7_000] {
        cluster.pass_ms(ms);
        for to in &both {
            assert!(cluster.read(to, 0).is_empty(), "{to}");
        }
    }
    assert!(cluster.broker(node).was_disconnected(request_id));
    cluster.cut_off = None;
    cluster.pass_ms(2_000);
    assert!(
        ended(cluster.call(3 - node, 5, end("a", producer, ABORT))).is_ok(),
        "the transaction was still open"
    );
    for to in &both {
        assert!(cluster.read(to, 0).is_empty(), "{to}");
    }
}

#[test]
fn fence_that_never_reaches_the_bucket_rejects_no_request() {
    let (mut cluster, producer, node, [own, _]) = pair();
    cluster.cut_off = Some(node);
    cluster.broker(node).send(4, init(Some("a"), LONG_MS, TestProducer::NONE));
    let request_id =
        cluster.broker(node).send(12, produce(12, Some("a"), &own, batch(producer, 0, 1, true)));
    cluster.pass_ms(8_000);
    assert!(cluster.broker(node).was_disconnected(request_id));
    assert_eq!(cluster.write(&own, Some("a"), producer, 0), Ok(0));
}

/// Runs a transaction that writes to these partitions in turn. Returns the PUTs that the writes waited for.
fn write_in_turn(
    cluster: &mut TestCluster,
    producer: &mut TestProducer,
    partitions: &[&str],
) -> u64 {
    let began = cluster.now.at;
    for to in partitions {
        cluster.write(to, Some("a"), *producer, 0).unwrap();
    }
    let puts = cluster.now.at.ms_since(began) / PUT_LATENCY_MS;
    let node = cluster.coordinator("a");
    *producer = ended(cluster.call(node, 5, end("a", *producer, COMMIT))).unwrap();
    cluster.pass_ms(4 * PUT_LATENCY_MS);
    puts
}

#[test]
fn partition_of_the_last_two_transactions_is_added_without_a_put_of_its_own() {
    let (mut cluster, mut producer, _, [own, others]) = pair();
    cluster.put_latency_ms = PUT_LATENCY_MS;
    let puts = [(); 4].map(|()| write_in_turn(&mut cluster, &mut producer, &[&own, &others]));
    assert_eq!(puts, [3, 3, 2, 2]);
}

#[test]
fn partition_that_is_no_longer_used_gets_one_more_marker() {
    let (mut cluster, mut producer, _, [own, others]) = pair();
    for _ in 0..2 {
        write_in_turn(&mut cluster, &mut producer, &[&own, &others]);
    }
    for _ in 0..3 {
        write_in_turn(&mut cluster, &mut producer, &[&own]);
    }
    assert_eq!(cluster.produce_record(&others, 0, 1), 2 * 2 + 1);
}

#[test]
fn expected_partition_does_not_hold_back_the_last_stable_offset() {
    let (mut cluster, mut producer, _, [own, others]) = pair();
    for _ in 0..2 {
        write_in_turn(&mut cluster, &mut producer, &[&own, &others]);
    }
    cluster.write(&own, Some("a"), producer, 0).unwrap();
    let offset = cluster.produce_record(&others, 0, 1);
    assert_eq!(cluster.read(&others, offset).len(), 1);
}

#[test]
fn producer_that_alternates_between_partitions_causes_no_additional_marker() {
    let (mut cluster, mut producer, _, [own, others]) = pair();
    for to in [&own, &others, &own, &others, &own] {
        write_in_turn(&mut cluster, &mut producer, &[to]);
    }
    assert_eq!(cluster.produce_record(&others, 0, 1), 2 * 2);
}

/// Sends three batches of an idempotent producer, of which the last two wait for the disk together.
fn write_three(cluster: &mut TestCluster) -> Vec<Result<i64, i16>> {
    let request =
        |sequence| (12, produce(12, None, "t-0", batch(TestProducer(0, 0), sequence, 1, false)));
    let ids = cluster.broker(1).send_at_once((0..3).map(request).collect());
    ids.into_iter().map(|id| produced(cluster.await_response(1, id))).collect()
}

#[test]
fn requests_that_wait_for_the_disk_share_a_turn() {
    let mut cluster = TestCluster::start(&[1]);
    cluster.create(1, &[]);
    let (before, _) = cluster.broker(1).inner.view().turns();
    assert_eq!(write_three(&mut cluster), [Ok(0), Ok(1), Ok(2)]);
    assert_eq!(cluster.broker(1).inner.view().turns().0.0, before.0 + 2);
    cluster.restart(1);
    assert_eq!(cluster.read("t-0", 0), [0, 1, 2]);
}

#[test]
fn requests_that_share_a_turn_are_rolled_back_together() {
    let mut cluster = TestCluster::start(&[1]);
    cluster.create(1, &[]);
    cluster.broker(1).files.fail(FailingOps::Journal, FileError::NoSpace, Some(1));
    assert_eq!(write_three(&mut cluster), [Err(ErrorCode::KafkaStorageError.code()); 3]);
    cluster.restart(1);
    assert_eq!(cluster.read("t-0", 0), []);
}

/// Sends ten requests one after another, while the next PUT waits for the linger time. Also
/// returns the number of their turns.
fn write_ten_before_a_put() -> (TestCluster, u64) {
    let mut cluster = TestCluster::with(&[1], |config| config.verdict_bucket_linger_ms = 50);
    cluster.create(1, &[]);
    cluster.produce_record("t-0", 0, 1);
    cluster.bucket_ops.clear();
    let (before, _) = cluster.broker(1).inner.view().turns();
    let requests: Vec<_> = (1..=10).map(|key| cluster.record("t-0", key, 1)).collect();
    let ids: Vec<_> = requests.into_iter().map(|it| cluster.broker(1).send(12, it)).collect();
    for (offset, id) in (1..).zip(ids) {
        assert_eq!(produced(cluster.await_response(1, id)), Ok(offset));
    }
    let (after, _) = cluster.broker(1).inner.view().turns();
    (cluster, after.0 - before.0)
}

#[test]
fn requests_that_wait_for_the_same_put_share_a_turn() {
    let (_, turns) = write_ten_before_a_put();
    assert_eq!(turns, 2);
}

#[test]
fn deferred_write_joins_the_put_that_it_has_waited_for() {
    let (cluster, _) = write_ten_before_a_put();
    assert_eq!(cluster.count("create", ""), 1);
}
