//! Tests how the number of bucket requests scales with brokers and partitions.

use super::test_cluster::TestCluster;

/// The bucket requests of all brokers together, and the bytes that they read.
#[derive(Debug)]
struct BucketCost {
    puts: usize,
    lists: usize,
    reads: usize,
    /// Without the verification of checkpoints.
    read_bytes: usize,
}

/// Returns the bytes that were read, less the 1 MiB that each checkpoint may verify.
pub(super) fn read_bytes_beyond_verification(cluster: &TestCluster) -> usize {
    let is_checkpoint = |op: &&(&str, String)| op.0 == "create" && op.1.contains("/checkpoint/");
    let checkpoints = cluster.bucket_ops.iter().filter(is_checkpoint).count();
    cluster.read_bytes.saturating_sub(checkpoints << 20)
}

fn cost_of(cluster: &mut TestCluster, action: impl FnOnce(&mut TestCluster)) -> BucketCost {
    cluster.bucket_ops.clear();
    cluster.read_bytes = 0;
    action(cluster);
    let count = |op| cluster.count(op, "");
    BucketCost {
        puts: count("create"),
        lists: count("list"),
        reads: count("get") + count("read"),
        read_bytes: read_bytes_beyond_verification(cluster),
    }
}

/// Starts an idle cluster with one 100-byte record in each partition.
fn idle_cluster(brokers: i32, partitions: i32) -> TestCluster {
    let nodes: Vec<_> = (1..=brokers).collect();
    let mut cluster = TestCluster::with(&nodes, |config| config.verdict_journal_bytes = 64 << 20);
    cluster.create(partitions, &[]);
    (0..partitions)
        .for_each(|at| assert_eq!(cluster.produce_record(&format!("t-{at}"), 0, 100), 0));
    cluster.pass_ms(12_000);
    cluster
}

fn crash_one_broker(cluster: &mut TestCluster) {
    cluster.brokers.remove(&1);
    cluster.pass_ms(10_000);
}

#[test]
fn idle_bucket_requests_per_broker_do_not_grow_with_cluster_size() {
    for brokers in [4, 40] {
        let mut cluster = idle_cluster(brokers, 1);
        let cost = cost_of(&mut cluster, |cluster| cluster.pass_ms(20_000));
        let [puts, lists, reads] =
            [cost.puts, cost.lists, cost.reads].map(|all| all / cluster.brokers.len());
        assert!(puts <= 10 && lists == 0 && reads <= 115, "{brokers}: {cost:?}");
    }
}

#[test]
fn failover_does_not_need_a_request_per_partition() {
    let cost = cost_of(&mut idle_cluster(3, 3_000), crash_one_broker);
    assert!(cost.puts < 30 && cost.lists < 100 && cost.reads < 700, "{cost:?}");
    assert!(cost.read_bytes < 1 << 20, "{cost:?}");
}

#[test]
fn rebalancing_to_a_new_broker_causes_few_metadata_conflicts() {
    let mut cluster = idle_cluster(15, 240);
    cluster.join(16);
    cluster.bucket_ops.clear();
    cluster.pass_ms(9_000);
    assert_eq!((0..240).filter(|at| cluster.leader(&format!("t-{at}")) == 16).count(), 15);
    // Each broker writes a test entry before its move, and may need a few attempts for the two.
    assert!(cluster.count("create", "metadata/") < 75, "{}", cluster.count("create", "metadata/"));
}
