//! Tests two live processes with the same node id and address, on different hosts.

use super::test_cluster::TestCluster;
use crate::config::BrokerConfig;
use crate::node::tests::requests::produced;

/// The keys of the two processes in the test cluster. Both have node id 1.
const OLD: i32 = 1;
const NEW: i32 = 2;
const LEASE_MS: u64 = 6_000;

fn on_another_host(config: &mut BrokerConfig) {
    config.node_id = 1;
    config.advertised_host = "b1".into();
    config.log_dir = "another host".into();
}

fn with_one_record() -> TestCluster {
    let mut cluster = TestCluster::with(&[OLD], |config| config.advertised_host = "b1".into());
    cluster.create(1, &[]);
    assert_eq!(cluster.produce_record("t-0", 0, 1), 0);
    cluster.configure = on_another_host;
    cluster
}

/// Returns whether the old and the new process are in the cluster.
fn members(cluster: &mut TestCluster) -> [bool; 2] {
    [OLD, NEW].map(|at| cluster.broker(at).inner.view().is_in_bucket())
}

fn produce(cluster: &mut TestCluster, process: i32) -> Result<i64, i16> {
    produced(cluster.call(process, 12, cluster.record("t-0", 0, 1)))
}

#[test]
fn process_on_another_host_waits_for_the_lease_of_a_silent_predecessor() {
    let mut cluster = with_one_record();
    cluster.cut_off = Some(OLD);
    cluster.spawn(NEW);
    cluster.pass_ms(LEASE_MS);
    assert!(!cluster.broker(NEW).ready);
    cluster.pass_ms(LEASE_MS / 2);
    assert_eq!(produce(&mut cluster, NEW), Ok(1));
}

#[test]
fn healthy_predecessor_leaves_for_good_when_its_successor_starts() {
    let mut cluster = with_one_record();
    cluster.spawn(NEW);
    cluster.pass_ms(LEASE_MS / 2);
    assert_eq!(produce(&mut cluster, NEW), Ok(1));
    for _ in 0..60 {
        cluster.pass_ms(1_000);
        assert_eq!(members(&mut cluster), [false, true]);
    }
}

#[test]
fn successor_takes_the_node_id_back_after_an_outage() {
    let mut cluster = with_one_record();
    cluster.spawn(NEW);
    cluster.pass_ms(LEASE_MS);
    cluster.cut_off = Some(NEW);
    cluster.pass_ms(6 * LEASE_MS);
    assert_eq!(produce(&mut cluster, OLD), Ok(1));
    cluster.cut_off = None;
    cluster.pass_ms(2 * LEASE_MS);
    assert_eq!(members(&mut cluster), [false, true]);
    assert_eq!(produce(&mut cluster, NEW), Ok(2));
}

#[test]
fn replaced_process_leaves_its_crashed_successor_time_to_restart() {
    let mut cluster = with_one_record();
    cluster.spawn(NEW);
    cluster.pass_ms(4 * LEASE_MS);
    cluster.brokers.remove(&NEW);
    cluster.pass_ms(2 * LEASE_MS);
    assert!(!cluster.broker(OLD).inner.view().is_in_bucket());
    cluster.pass_ms(2 * LEASE_MS);
    assert_eq!(produce(&mut cluster, OLD), Ok(1));
}

#[test]
fn replaced_process_stops_when_it_is_asked_to() {
    let mut cluster = with_one_record();
    cluster.spawn(NEW);
    cluster.pass_ms(LEASE_MS);
    cluster.stop(OLD);
    assert_eq!(produce(&mut cluster, NEW), Ok(1));
}
