//! Tests what a broker remembers about the brokers that have left.

use alloc::vec::Vec;

use super::test_cluster::TestCluster;

/// Returns each broker's id, whether it is a member, and whether its departure was clean.
fn known_to(cluster: &mut TestCluster, node: i32) -> Vec<(i32, bool, Option<bool>)> {
    let known = cluster.broker(node).inner.view().known_brokers().into_iter();
    known.map(|it| (it.registration.id, it.is_member, it.departure.map(|it| it.is_clean))).collect()
}

fn after_a_stop_and_a_crash() -> TestCluster {
    let mut cluster = TestCluster::start(&[1, 2, 3]);
    cluster.create(3, &[]);
    cluster.stop(2);
    cluster.brokers.remove(&3);
    cluster.pass_ms(20_000);
    cluster
}

#[test]
fn clean_stop_is_distinguished_from_a_crash() {
    let known = known_to(&mut after_a_stop_and_a_crash(), 1);
    assert_eq!(known, [(1, true, None), (2, false, Some(true)), (3, false, Some(false))]);
}

#[test]
fn departures_from_before_the_start_are_not_taken_for_recent_ones() {
    let mut cluster = after_a_stop_and_a_crash();
    cluster.join(4);
    assert_eq!(known_to(&mut cluster, 4), [(1, true, None), (4, true, None)]);
}

#[test]
fn departure_is_forgotten_after_a_day() {
    let mut cluster = after_a_stop_and_a_crash();
    cluster.join(2);
    assert_eq!(known_to(&mut cluster, 1)[1], (2, true, Some(true)));
    cluster.broker(1).now.wall_ms += 86_400_000;
    cluster.pass_ms(2_000);
    assert_eq!(known_to(&mut cluster, 1), [(1, true, None), (2, true, None)]);
}

#[test]
fn quick_restarts_after_crashes_are_counted() {
    let mut cluster = TestCluster::start(&[1, 2]);
    for _ in 0..3 {
        cluster.restart(2);
        cluster.pass_ms(3_000);
    }
    cluster.stop(2);
    cluster.pass_ms(3_000);
    let departure = cluster.broker(1).inner.view().known_brokers()[1].departure.unwrap();
    assert_eq!((departure.count, departure.unclean_count), (4, 3));
}
