//! Tests how takeovers and cold starts grow with the number of brokers.

use super::test_cluster::TestCluster;
use crate::io::Input;

fn filled(
    brokers: i32,
    partitions: i32,
    record_bytes: usize,
    configure: fn(&mut crate::config::BrokerConfig),
) -> TestCluster {
    let mut cluster = TestCluster::with(&Vec::from_iter(1..=brokers), configure);
    for first in (0..partitions).step_by(TOPIC_PARTITIONS as usize) {
        let topic = format!("t{}", first / TOPIC_PARTITIONS);
        cluster.call(
            1,
            7,
            crate::requests::create_topics(&topic, TOPIC_PARTITIONS.min(partitions - first), &[]),
        );
    }
    // Right after a join, brokers move partitions for any difference in load.
    cluster.pass_ms(20_000);
    assert_next_offsets(&mut cluster, partitions, record_bytes, 0);
    cluster
}

const TOPIC_PARTITIONS: i32 = 5_000;

/// Writes a record to every partition.
fn assert_next_offsets(cluster: &mut TestCluster, partitions: i32, bytes: usize, offset: i64) {
    let send = |at| {
        let to = format!("t{}-{}", at / TOPIC_PARTITIONS, at % TOPIC_PARTITIONS);
        let (node, request) = (cluster.leader(&to), cluster.record(&to, 0, bytes));
        (node, cluster.broker(node).send(12, request))
    };
    for (node, id) in (0..partitions).map(send).collect::<Vec<_>>() {
        let response =
            cluster.broker(node).take(id).unwrap_or_else(|| cluster.await_response(node, id));
        assert_eq!(crate::requests::produced(response), Ok(offset));
    }
}

/// Lets time pass, and returns the most partitions that one broker had loaded.
fn peak_partitions(cluster: &mut TestCluster, seconds: u64) -> usize {
    let peak = |_| {
        cluster.pass_ms(1_000);
        cluster.brokers.values().map(|it| it.inner.view().partitions().count()).max().unwrap()
    };
    (0..seconds).map(peak).max().unwrap()
}

fn stop_all(cluster: &mut TestCluster) {
    cluster.brokers.values_mut().for_each(|it| it.input(Input::Stop));
    while !cluster.brokers.is_empty() {
        cluster.pass_ms(10);
        cluster.brokers.retain(|_, it| !it.stopped);
    }
}

#[test]
fn joining_broker_reads_only_its_own_partitions() {
    let [small, large] = [3, 30].map(|brokers| {
        let mut cluster = filled(brokers, 30 * (brokers + 1), 100_000, |config| {
            config.verdict_journal_bytes = 64 << 20;
        });
        // Until those writes are old, partitions also move because of their load.
        cluster.pass_ms(150_000);
        cluster.read_bytes = 0;
        cluster.bucket_ops.clear();
        cluster.join(100);
        cluster.pass_ms(15_000);
        assert_eq!(cluster.brokers[&100].inner.view().partitions().count(), 30);
        super::bucket_requests::read_bytes_beyond_verification(&cluster)
    });
    println!("all brokers read {small} and {large} bytes");
    assert!(large <= 2 * small);
}

#[test]
fn first_broker_of_a_cold_start_leaves_partitions_to_the_others() {
    let mut cluster = filled(10, 10_000, 10, |_| {});
    stop_all(&mut cluster);
    let mut peak = 0;
    for node in 1..=10 {
        cluster.spawn(node);
        peak = peak.max(peak_partitions(&mut cluster, 2));
    }
    peak = peak.max(peak_partitions(&mut cluster, 30));
    assert!(peak <= 4_100, "{peak}");
    assert_next_offsets(&mut cluster, 10_000, 10, 1);
}

#[test]
fn rolling_restart_is_not_mistaken_for_a_cold_start() {
    let mut cluster = filled(2, 5_000, 10, |_| {});
    cluster.pass_ms(150_000);
    cluster.stop(1);
    cluster.join(1);
    cluster.pass_ms(10_000);
    assert_eq!(peak_partitions(&mut cluster, 1), 2_500);
    cluster.stop(2);
    assert_eq!(peak_partitions(&mut cluster, 1), 5_000);
}

#[test]
fn broker_that_stays_alone_after_a_cold_start_serves_all_partitions() {
    let mut cluster = filled(10, 5_000, 10, |_| {});
    stop_all(&mut cluster);
    cluster.spawn(1);
    cluster.pass_ms(20_000);
    assert_next_offsets(&mut cluster, 5_000, 10, 1);
}

#[test]
fn ten_brokers_survive_restarts_within_their_memory() {
    survive_restarts(10);
}

#[test]
#[ignore = "prints a table of docs/manual/reference/cluster-sizing.md, and needs 9 GB of memory"]
fn hundred_brokers_survive_restarts_within_their_memory() {
    survive_restarts(100);
}

/// The memory limit for which the server chooses a journal of 8 MiB.
const MEMORY_BYTES: i64 = 128 << 20;

/// The most that one broker has held.
#[derive(Default)]
struct Peak {
    partitions: usize,
    bytes: i64,
}

impl Peak {
    /// Measures the broker with the most partitions. A copy shares the buffers of records, so they are not counted.
    fn sample(&mut self, cluster: &TestCluster) {
        let counts =
            cluster.brokers.values().map(|it| (it.inner.view().partitions().count(), &it.inner));
        let (partitions, node) = counts.max_by_key(|(count, _)| *count).unwrap();
        let copy = allocation_counter::measure(|| drop(std::hint::black_box(node.clone())));
        self.partitions = self.partitions.max(partitions);
        self.bytes = self.bytes.max(copy.bytes_max.cast_signed());
    }
}

fn survive_restarts(brokers: i32) {
    let partitions = 1_000 * brokers;
    let mut cluster =
        filled(brokers, partitions, 100, |config| config.verdict_journal_bytes = 8 << 20);
    let mut offset = 0;
    let mut measure = |name: &str, seconds, event: &dyn Fn(&mut TestCluster, &mut Peak)| {
        cluster.bucket_ops.clear();
        cluster.read_bytes = 0;
        let mut peak = Peak::default();
        event(&mut cluster, &mut peak);
        for _ in 0..seconds {
            cluster.pass_ms(1_000);
            peak.sample(&cluster);
        }
        let [puts, lists, gets, reads] =
            ["create", "list", "get", "read"].map(|op| cluster.count(op, ""));
        println!(
            "| {brokers} | {name} | {seconds} | {puts} | {lists} | {} | {} | {} | {} |",
            gets + reads,
            cluster.read_bytes / 1_000_000,
            peak.partitions,
            peak.bytes >> 20
        );
        assert!(peak.bytes <= MEMORY_BYTES);
        offset += 1;
        assert_next_offsets(&mut cluster, partitions, 100, offset);
    };
    measure("idle", 20, &|_, _| {});
    measure("crash", 20, &|cluster, _| _ = cluster.brokers.remove(&1));
    measure("return", 20, &|cluster, _| cluster.spawn(1));
    measure("cold start", 60, &|cluster, _| {
        stop_all(cluster);
        (1..=brokers).for_each(|node| cluster.spawn(node));
    });
    measure("rolling restart", 20, &|cluster, peak| {
        for node in 1..=brokers {
            cluster.broker(node).input(Input::Stop);
            while !cluster.broker(node).stopped {
                cluster.pass_ms(10);
            }
            cluster.spawn(node);
            while !cluster.broker(node).inner.view().health().is_ready() {
                cluster.pass_ms(10);
            }
            peak.sample(cluster);
        }
    });
}
