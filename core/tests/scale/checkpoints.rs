//! Tests that the checkpoints of a cluster cost what has changed.

use super::test_cluster::TestCluster;
use crate::node::tests::requests::{ABORT, TestProducer, create_topics, end, ended, init, inited};

/// Asserts that with ten times the idle state, 100 checkpoints write at most 1.5 times the bytes,
/// while `t-0` gets small records.
fn assert_growth(size: i32, fill: fn(&mut TestCluster, i32)) {
    let [small, large] = [size, 10 * size].map(|size| {
        let mut cluster = TestCluster::with(&[1], |config| config.verdict_journal_bytes = 8 << 20);
        cluster.create(1, &[]);
        fill(&mut cluster, size);
        for checkpoints in [30, 100] {
            cluster.checkpoint_bytes = 0;
            (0..checkpoints * 256).for_each(|key| _ = cluster.produce_record("t-0", key, 100));
        }
        cluster.checkpoint_bytes / 100
    });
    println!("{small} and {large} bytes for each checkpoint");
    assert!(large * 2 <= small * 3);
}

fn write_with_new_producer(cluster: &mut TestCluster, topic: &str, partitions: i32) {
    let producer = inited(cluster.call(1, 4, init(None, 0, TestProducer::NONE))).unwrap();
    (0..partitions)
        .for_each(|at| _ = cluster.write(&format!("{topic}-{at}"), None, producer, 0).unwrap());
}

#[test]
fn idle_partitions_and_their_producers() {
    assert_growth(200, |cluster, partitions| {
        cluster.call(1, 7, create_topics("idle", partitions, &[]));
        (0..20).for_each(|_| write_with_new_producer(cluster, "idle", partitions));
    });
}

#[test]
fn idle_producers_of_the_active_partition() {
    assert_growth(2_000, |cluster, count| {
        (0..count).for_each(|_| write_with_new_producer(cluster, "t", 1));
    });
}

#[test]
fn aborted_transactions_of_the_active_partition() {
    assert_growth(2_000, |cluster, count| {
        let mut producer = cluster.init("a");
        for _ in 0..count {
            cluster.write("t-0", Some("a"), producer, 0).unwrap();
            producer = ended(cluster.call(1, 5, end("a", producer, ABORT))).unwrap();
        }
    });
}

#[test]
fn segments() {
    assert_growth(2_000, |cluster, count| {
        cluster.call(1, 7, create_topics("old", 1, &[("segment.ms", "1")]));
        for _ in 0..count {
            cluster.pass_ms(10);
            cluster.produce_record("old-0", 0, 100);
        }
    });
}
