//! Tests what transactional producers see while the coordinator of their group moves or stops.

use super::test_cluster::TestCluster;
use crate::error::ErrorCode;
use crate::io::Input;
use crate::node::tests::requests::{TestProducer, find_coordinator, txn_offset, txn_offsets};
use crate::types::{CONSUMER_OFFSETS_TOPIC, TopicPartition};
use crate::wire::Response;

/// Two brokers, and a producer that has just committed an offset for the group `g`.
struct BusyGroup {
    cluster: TestCluster,
    producer: TestProducer,
    /// The group's first coordinator, and (next field) the other broker.
    first: i32,
    other: i32,
}

impl BusyGroup {
    fn start() -> Self {
        let mut cluster = TestCluster::with(&[1, 2], |config| config.holds_txn_requests = true);
        cluster.create(1, &[]);
        cluster.call(1, 4, find_coordinator("g", 0));
        let producer = cluster.init("id");
        let mut group = Self { cluster, producer, first: 1, other: 2 };
        if group.commit(1) != 0 {
            (group.first, group.other) = (2, 1);
        }
        assert_eq!(group.commit(group.first), 0);
        group
    }

    fn commit(&mut self, node: i32) -> i16 {
        self.commit_for("g", node)
    }

    fn commit_for(&mut self, group: &str, node: i32) -> i16 {
        let request = txn_offset("id", self.producer, group, "t-0", 1, "");
        txn_offsets(self.cluster.call(node, 5, request))
    }

    fn hand_over(&mut self, from: i32, to: i32) {
        let broker = self.cluster.broker(from);
        let partition = broker.inner.broker.group.partition_of("g");
        assert!(
            broker.inner.hand_over(&TopicPartition::new(CONSUMER_OFFSETS_TOPIC, partition), to)
        );
        broker.input(Input::Tick);
    }

    /// Returns the error code and the coordinator.
    fn look_up(&mut self, node: i32, version: i16) -> (i16, i32) {
        let response = self.cluster.call(node, version, find_coordinator("g", 0));
        let Response::FindCoordinator(data) = response else { panic!("{response:?}") };
        let batched = data.coordinators.first();
        batched.map_or((data.error_code, data.node_id), |it| (it.error_code, it.node_id))
    }
}

#[test]
fn stopping_coordinator_redirects_transactional_offset_commits_before_it_leaves() {
    let mut group = BusyGroup::start();
    group.cluster.broker(group.first).input(Input::Stop);
    group.cluster.pass_ms(500);
    assert_eq!(group.commit(group.first), ErrorCode::NotCoordinator.code());
    assert_eq!(group.commit(group.other), 0);
    group.cluster.pass_ms(6_000);
    assert!(group.cluster.broker(group.first).stopped);
}

#[test]
fn slow_move_does_not_shorten_the_redirection() {
    let mut group = BusyGroup::start();
    group.cluster.put_latency_ms = 700;
    group.cluster.broker(group.first).input(Input::Stop);
    while group.look_up(group.first, 4) != (0, group.other) {
        group.cluster.pass_ms(100);
    }
    group.cluster.put_latency_ms = 0;
    group.cluster.pass_ms(2_300);
    assert!(!group.cluster.broker(group.first).stopped);
}

#[test]
fn stopping_broker_moves_a_group_that_arrives_late_and_redirects_again() {
    let mut group = BusyGroup::start();
    group.cluster.broker(group.first).input(Input::Stop);
    group.cluster.pass_ms(2_000);
    group.hand_over(group.other, group.first);
    group.cluster.pass_ms(500);
    assert_eq!(group.commit(group.other), 0);
    group.cluster.pass_ms(2_000);
    assert!(!group.cluster.broker(group.first).stopped);
    assert_eq!(group.commit(group.first), ErrorCode::NotCoordinator.code());
    group.cluster.pass_ms(2_000);
    assert!(group.cluster.broker(group.first).stopped);
}

#[test]
fn brokers_that_stop_together_do_not_keep_exchanging_a_group() {
    let mut group = BusyGroup::start();
    // Without a busy group of its own, the other broker would leave at once.
    let other = group.other;
    assert!(["a", "b", "c", "d", "e", "f"].iter().any(|name| group.commit_for(name, other) == 0));
    group.cluster.brokers.values_mut().for_each(|broker| broker.input(Input::Stop));
    group.cluster.pass_ms(5_000);
    assert!(group.cluster.brokers.values().all(|broker| broker.stopped));
}

#[test]
fn coordinator_lookup_fails_at_most_once_during_a_slow_move() {
    for version in [2, 4] {
        let mut group = BusyGroup::start();
        group.cluster.put_latency_ms = 700;
        group.hand_over(group.first, group.other);
        let mut failures = 0;
        for _ in 0..40 {
            failures += usize::from(group.look_up(group.first, version).0 != 0);
            group.cluster.pass_ms(100);
        }
        assert_eq!(failures, 1, "version {version}");
        assert_eq!(group.look_up(group.first, version), (0, group.other));
    }
}

#[test]
fn coordinator_lookup_fails_at_most_once_while_a_broker_leaves() {
    let mut group = BusyGroup::start();
    // The group is no longer busy, so it stays until the broker leaves.
    group.cluster.pass_ms(16_000);
    group.cluster.put_latency_ms = 700;
    group.cluster.broker(group.first).input(Input::Stop);
    let mut failures = 0;
    while !group.cluster.broker(group.first).stopped {
        let (code, coordinator) = group.look_up(group.first, 4);
        if coordinator == group.other {
            break;
        }
        failures += usize::from(code != 0);
        group.cluster.pass_ms(100);
    }
    assert_eq!(failures, 1);
}
