//! Tests the requests of a classic producer on a connection that is older than a move.

use alloc::vec::Vec;

use super::admin::{assign, assign_partition};
use super::test_cluster::TestCluster;
use crate::io::{ConnId, Input};
use crate::node::tests::requests::{ABORT, TestProducer, add, batch, end, produce, text};
use crate::types::TRANSACTION_STATE_TOPIC;
use crate::wire::{ApiVersionsRequest, Request, code_of};

const CONN: u64 = 77;
const NOT_ENOUGH_REPLICAS: i16 = 19;

struct Moved {
    cluster: TestCluster,
    node: i32,
    producer: TestProducer,
}

impl Moved {
    fn with_client(software: &str) -> Self {
        let mut cluster =
            TestCluster::with(&[1, 2], |config| config.verdict_protections_enable = Some(true));
        cluster.create(1, &[]);
        cluster.produce_record("t-0", 0, 1);
        let producer = cluster.init("a");
        let coordinator = cluster.coordinator("a");
        assert_eq!(code_of(&cluster.call(coordinator, 3, add("a", producer, &["t-0"]))), 0);
        let node = 3 - cluster.leader("t-0");
        cluster
            .broker(node)
            .input(Input::ConnectionOpened { conn: ConnId(CONN), host: "/10.0.0.1".into() });
        let hello = ApiVersionsRequest {
            client_software_name: text(software),
            client_software_version: text("1"),
            ..Default::default()
        };
        cluster.broker(node).send_over(CONN, 3, Request::ApiVersions(hello));
        let mut moved = Self { cluster, node, producer };
        moved.move_to(node);
        moved
    }

    fn move_to(&mut self, node: i32) {
        assign(&mut self.cluster, Some([node].into()));
        self.cluster.pass_ms(2_000);
        assert_eq!(self.cluster.leader("t-0"), node);
    }

    fn move_coordinator_here(&mut self) {
        let index = self.cluster.broker(1).inner.view().txn().partition_of("a");
        for node in [3 - self.node, self.node] {
            assign_partition(
                &mut self.cluster,
                TRANSACTION_STATE_TOPIC,
                index,
                Some([node].into()),
            );
            self.cluster.pass_ms(2_000);
            assert_eq!(self.cluster.coordinator("a"), node);
        }
    }

    fn send(&mut self, sequence: i32) -> Option<i16> {
        self.call(10, produce(10, Some("a"), "t-0", batch(self.producer, sequence, 1, true)))
    }

    /// Returns the error code, or `None` if the connection was closed.
    fn call(&mut self, version: i16, request: Request) -> Option<i16> {
        let id = self.cluster.broker(self.node).send_over(CONN, version, request);
        if self.cluster.broker(self.node).was_disconnected(id) {
            return None;
        }
        Some(code_of(&self.cluster.await_response(self.node, id)))
    }
}

#[test]
fn librdkafka_keeps_its_connection_by_retrying() {
    let mut moved = Moved::with_client("librdkafka");
    assert_eq!(
        [0, 1, 0, 1].map(|it| moved.send(it)),
        [NOT_ENOUGH_REPLICAS, NOT_ENOUGH_REPLICAS, 0, 0].map(Some)
    );
}

#[test]
fn requested_retry_is_counted() {
    let mut moved = Moved::with_client("librdkafka");
    moved.send(0);
    moved.send(0);
    let counts = moved.cluster.broker(moved.node).inner.view().stale_requests();
    let counts: Vec<_> = counts.iter().map(|it| (it.reason, it.count)).collect();
    assert_eq!(counts, [("retry_requested", 1)]);
}

#[test]
fn retry_does_not_verify_a_later_move() {
    let mut moved = Moved::with_client("librdkafka");
    moved.send(0);
    moved.move_to(3 - moved.node);
    moved.move_to(moved.node);
    assert_eq!(moved.send(0), Some(NOT_ENOUGH_REPLICAS));
}

#[test]
fn connection_is_closed_if_the_retry_never_arrives() {
    let mut moved = Moved::with_client("librdkafka");
    moved.send(0);
    moved.cluster.pass_ms(3_000);
    assert_eq!(moved.send(1), None);
}

#[test]
fn connection_of_another_client_is_closed() {
    assert_eq!(Moved::with_client("kafkajs").send(0), None);
}

#[test]
fn only_librdkafka_may_add_a_partition_after_its_coordinator_has_moved() {
    for (software, expected) in [("librdkafka", Some(0)), ("kafkajs", None)] {
        let mut moved = Moved::with_client(software);
        moved.move_coordinator_here();
        assert_eq!(moved.call(3, add("a", moved.producer, &["t-0"])), expected);
    }
}

#[test]
fn added_partition_does_not_verify_the_connection() {
    let mut moved = Moved::with_client("librdkafka");
    moved.move_coordinator_here();
    assert_eq!(moved.call(3, add("a", moved.producer, &["t-0"])), Some(0));
    assert_eq!(moved.call(3, end("a", moved.producer, ABORT)), None);
}
