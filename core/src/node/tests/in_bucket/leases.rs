//! Tests clusters whose brokers have different leases.

use super::test_cluster::TestCluster;
use crate::cluster::testing::join_as_former_release;
use crate::cluster::{BucketOutcome, ClusterInput};
use crate::config::BrokerConfig;

fn short_lease(config: &mut BrokerConfig) {
    config.verdict_lease_ms = 600;
}

fn long_lease(config: &mut BrokerConfig) {
    config.verdict_lease_ms = 15_000;
}

/// Returns a cluster in which broker 1 has a short lease and broker 2 has a long one.
fn mixed() -> TestCluster {
    let mut cluster = TestCluster::with(&[1], short_lease);
    cluster.configure = long_lease;
    cluster.join(2);
    cluster.create(2, &[]);
    cluster.pass_ms(1_000);
    cluster
}

fn brokers(cluster: &mut TestCluster, node: i32) -> usize {
    cluster.broker(node).inner.view().members().len()
}

#[test]
fn healthy_brokers_with_different_leases_are_neither_sealed_nor_isolated() {
    let mut cluster = mixed();
    cluster.bucket_ops.clear();
    cluster.pass_ms(60_000);
    assert_eq!(cluster.count("create", "metadata/"), 0);
}

#[test]
fn broker_with_a_short_lease_is_replaced_after_that_lease() {
    let mut cluster = mixed();
    cluster.brokers.remove(&1);
    cluster.pass_ms(800);
    assert_eq!(brokers(&mut cluster, 2), 1);
}

#[test]
fn broker_with_a_long_lease_is_replaced_only_after_that_lease() {
    let mut cluster = mixed();
    cluster.produce_record("t-1", 0, 1);
    cluster.brokers.remove(&2);
    cluster.pass_ms(15_000);
    assert_eq!(brokers(&mut cluster, 1), 2);
    cluster.pass_ms(3_000);
    assert_eq!(brokers(&mut cluster, 1), 1);
}

#[test]
fn second_process_with_a_shorter_lease_does_not_replace_a_healthy_broker() {
    let mut cluster = TestCluster::with(&[1], long_lease);
    cluster.configure = |config| (config.node_id, config.verdict_lease_ms) = (1, 600);
    cluster.spawn(2);
    cluster.pass_ms(30_000);
    assert!(!cluster.broker(2).ready);
}

#[test]
fn journal_of_a_broker_with_a_long_lease_is_deleted_only_after_that_lease() {
    let mut cluster = mixed();
    cluster.stop(2);
    // Broker 1 is incarnation 1.
    let objects = |cluster: &TestCluster| cluster.keys("lives/").len() - cluster.keys("-1/").len();
    cluster.pass_ms(14_000);
    assert!(objects(&cluster) > 1);
    cluster.pass_ms(20_000);
    assert_eq!(objects(&cluster), 1, "only the seal remains");
}

#[test]
fn broker_that_publishes_no_lease_gets_at_least_the_default() {
    let mut cluster = TestCluster::with(&[1], short_lease);
    join_as_former_release(&mut cluster.bucket, 2);
    cluster.pass_ms(6_000);
    assert_eq!(brokers(&mut cluster, 1), 2);
    cluster.pass_ms(3_000);
    assert_eq!(brokers(&mut cluster, 1), 1);
}

#[test]
fn late_result_for_a_replaced_failure_detector_is_ignored() {
    let mut cluster = TestCluster::with(&[1, 2], short_lease);
    // Broker 1 is incarnation 1, so this is a read by the failure detector of broker 2.
    cluster.lost_read = Some(Err("-1/journal/"));
    cluster.pass_ms(200);
    let ticket = cluster.lost_read.unwrap().unwrap();
    cluster.cut_off = Some(2);
    cluster.pass_ms(2_000);
    cluster.cut_off = None;
    cluster.pass_ms(5_000);
    assert_eq!(brokers(&mut cluster, 1), 2);
    let result = Ok(BucketOutcome::Bytes("x".into()));
    cluster.send_input(2, ClusterInput::Bucket { ticket, result });
    assert!(cluster.broker(2).cluster_outputs.is_empty());
}

#[test]
fn description_that_waits_for_a_commit_counts_as_memory() {
    let mut cluster = TestCluster::start(&[1]);
    cluster.create(1, &[]);
    let producer = cluster.init("a");
    cluster.put_latency_ms = 200;
    cluster.broker(1).send_over(2, 3, crate::node::tests::requests::add("a", producer, &["t-0"]));
    cluster.pass_ms(20);
    let list = crate::wire::Request::ListTransactions(Default::default());
    let id = cluster.broker(1).send(1, list);
    assert!(cluster.broker(1).inner.view().request_memory().descriptions > 0);
    cluster.await_response(1, id);
    assert_eq!(cluster.broker(1).inner.view().request_memory().descriptions, 0);
}
