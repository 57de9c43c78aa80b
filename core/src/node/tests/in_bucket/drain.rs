//! Tests `cordoned.log.dirs`.

use alloc::format;

use super::admin::assign;
use super::test_cluster::TestCluster;
use crate::node::tests::dynamic_config::alter_request_for_each;
use crate::wire::Response;

pub(super) fn cordon(cluster: &mut TestCluster, node: i32, dirs: &str) -> i16 {
    let request =
        alter_request_for_each(4, &[format!("{node}")], &[("cordoned.log.dirs", 0, Some(dirs))]);
    let Response::IncrementalAlterConfigs(response) = cluster.call(node, 1, request) else {
        panic!()
    };
    cluster.pass_ms(1_000);
    response.responses[0].error_code
}

fn counts(cluster: &TestCluster) -> [usize; 3] {
    [1, 2, 3].map(|node| (0..12).filter(|at| cluster.leader(&format!("t-{at}")) == node).count())
}

fn three_brokers() -> TestCluster {
    let mut cluster = TestCluster::start(&[1, 2, 3]);
    cluster.create(12, &[]);
    cluster
}

#[test]
fn cordoned_broker_leads_nothing_until_it_is_put_back() {
    let mut cluster = three_brokers();
    (0..12).for_each(|at| _ = cluster.produce_record(&format!("t-{at}"), 0, 10));
    assert_eq!(cordon(&mut cluster, 1, "*"), 0);
    assert_eq!(counts(&cluster), [0, 6, 6]);
    cluster.restart(1);
    cluster.pass_ms(20_000);
    assert_eq!(counts(&cluster), [0, 6, 6]);
    assert_eq!(cordon(&mut cluster, 1, ""), 0);
    cluster.pass_ms(8_000);
    assert_eq!(counts(&cluster), [4, 4, 4]);
    (0..12).for_each(|at| assert_eq!(cluster.read(&format!("t-{at}"), 0), [0]));
}

#[test]
fn drained_broker_is_healthy_and_gets_no_new_partition() {
    let mut cluster = TestCluster::start(&[1, 2, 3]);
    cordon(&mut cluster, 1, "*");
    cluster.create(12, &[]);
    assert_eq!(counts(&cluster)[0], 0);
    let [drained, other] = [1, 2].map(|node| cluster.brokers[&node].inner.view().health());
    assert!(drained.is_ready() && drained.problems().eq(other.problems()), "{drained:?}");
    assert!(drained.is_drained() && !other.is_drained());
}

#[test]
fn assigned_partition_moves_to_its_next_replica() {
    let mut cluster = three_brokers();
    assign(&mut cluster, Some([1, 3].into()));
    cluster.pass_ms(1_000);
    cordon(&mut cluster, 1, "*");
    assert_eq!(cluster.leader("t-0"), 3);
}

#[test]
fn last_broker_keeps_leading_although_it_is_cordoned() {
    let mut cluster = three_brokers();
    (1..=3).for_each(|node| _ = cordon(&mut cluster, node, "*"));
    cluster.pass_ms(20_000);
    assert_eq!(counts(&cluster), [0, 0, 12]);
    cluster.brokers.remove(&3);
    cluster.pass_ms(20_000);
    (0..12).for_each(|at| assert_eq!(cluster.produce_record(&format!("t-{at}"), 0, 10), 0));
}

#[test]
fn unknown_directory_is_rejected() {
    assert_eq!(cordon(&mut three_brokers(), 1, "/other"), 42);
}
