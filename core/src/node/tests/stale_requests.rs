//! Tests requests that arrive after their sender has moved to a newer connection. Scenarios cover
//! clusters.

use alloc::vec;
use alloc::vec::Vec;

use kacrab_protocol::generated::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kacrab_protocol::generated::{ConsumerGroupHeartbeatRequestData, OffsetCommitRequestData};

use super::queries::offset_fetch;
use super::requests::{
    ABORT, COMMIT, LONG_MS, TestProducer, add, add_offsets, batch, end, init, produce, text,
    txn_offset,
};
use crate::api::ClientProtection;
use crate::io::{ConnId, Input};
use crate::node::testing::TestNode;
use crate::wire::{ApiVersionsRequest, Request, Response, code_of};

const OLD: u64 = 2;
const NEW: u64 = 3;

const JAVA: &str = "apache-kafka-java";

fn start(has_protections: bool) -> (TestNode, TestProducer) {
    start_with(has_protections, JAVA)
}

/// Opens two connections of a client with this software name, or without one if it is empty.
fn start_with(has_protections: bool, software: &str) -> (TestNode, TestProducer) {
    let mut node =
        TestNode::open_with(|config| config.verdict_protections_enable = Some(has_protections));
    node.topic("t", 2);
    let producer = node.init("a").unwrap();
    for conn in [OLD, NEW] {
        node.connect(conn, software);
    }
    (node, producer)
}

impl TestNode {
    fn connect(&mut self, conn: u64, software: &str) {
        self.input(Input::ConnectionOpened { conn: ConnId(conn), host: "/10.0.0.1".into() });
        let request = ApiVersionsRequest {
            client_software_name: text(software),
            client_software_version: text("1"),
            ..Default::default()
        };
        let version = if software.is_empty() { 2 } else { 3 };
        assert_eq!(self.call_over(conn, version, Request::ApiVersions(request)), Some(0));
    }

    /// Returns the error code, or `None` if the connection was closed.
    fn call_over(&mut self, conn: u64, version: i16, request: Request) -> Option<i16> {
        let id = self.send_over(conn, version, request);
        if self.was_disconnected(id) {
            return None;
        }
        Some(code_of(&self.await_response(id)))
    }
}

fn commit(member_id: &str, epoch: i32, offset: i64) -> Request {
    let partition = OffsetCommitRequestPartition { committed_offset: offset, ..Default::default() };
    let topic = OffsetCommitRequestTopic {
        name: text("t"),
        partitions: vec![partition],
        ..Default::default()
    };
    Request::OffsetCommit(OffsetCommitRequestData {
        group_id: text("g"),
        member_id: text(member_id),
        generation_id_or_member_epoch: epoch,
        topics: vec![topic],
        ..Default::default()
    })
}

fn join(member_id: &str) -> Request {
    Request::ConsumerGroupHeartbeat(ConsumerGroupHeartbeatRequestData {
        group_id: text("g"),
        member_id: text(member_id),
        rebalance_timeout_ms: LONG_MS,
        subscribed_topic_names: Some(vec![text("t")]),
        topic_partitions: Some(vec![]),
        ..Default::default()
    })
}

/// Lets an abort arrive in the middle of the next transaction, and returns the visible debits.
fn debits_after_late_abort(has_protections: bool) -> usize {
    let (mut node, p) = start(has_protections);
    let record = |to| produce(11, Some("a"), to, batch(p, 0, 1, true));
    assert_eq!(node.call_over(OLD, 3, add("a", p, &["t-0"])), Some(0));
    assert_eq!(node.call_over(NEW, 3, end("a", p, ABORT)), Some(0));
    assert_eq!(node.call_over(NEW, 3, add("a", p, &["t-0"])), Some(0));
    assert_eq!(node.call_over(NEW, 11, record("t-0")), Some(0));
    node.call_over(OLD, 3, end("a", p, ABORT));
    assert_eq!(node.call_over(NEW, 3, add("a", p, &["t-1"])), Some(0));
    assert_eq!(node.call_over(NEW, 11, record("t-1")), Some(0));
    assert_eq!(node.call_over(NEW, 3, end("a", p, COMMIT)), Some(0));
    node.visible("t-0").len()
}

#[test]
fn late_abort_does_not_tear_the_next_transaction() {
    assert_eq!(debits_after_late_abort(true), 1);
}

#[test]
fn late_abort_tears_the_next_transaction_without_protections() {
    assert_eq!(debits_after_late_abort(false), 0);
}

/// Returns one request, with its version, for each kind that can be stale.
fn checked_requests(p: TestProducer) -> [(i16, Request); 8] {
    [
        (3, add("a", p, &["t-0"])),
        (3, add_offsets("a", p, "other")),
        (11, produce(11, Some("a"), "t-0", batch(p, 0, 1, true))),
        (3, txn_offset("a", p, "other", "t-0", 1, "")),
        (4, end("a", p, COMMIT)),
        (4, init(Some("a"), LONG_MS, TestProducer::NONE)),
        (1, join("m")),
        (9, commit("m", 2, 5)),
    ]
}

#[test]
fn each_kind_of_request_is_rejected_on_an_older_connection() {
    let (mut node, p) = start(true);
    for (version, request) in checked_requests(p) {
        assert!(node.call_over(NEW, version, request.clone()).is_some(), "{request:?}");
        assert_eq!(node.call_over(OLD, version, request.clone()), None, "{request:?}");
    }
    let counts = node.inner.view().stale_requests();
    assert_eq!(counts.len(), 1);
    assert_eq!((counts[0].client_id.as_deref(), counts[0].count), (Some("test"), 8));
}

#[test]
fn producer_may_send_batches_on_an_older_connection_than_its_coordinator_requests() {
    let (mut node, p) = start(true);
    assert_eq!(node.call_over(NEW, 3, add("a", p, &["t-0"])), Some(0));
    assert_eq!(
        node.call_over(OLD, 11, produce(11, Some("a"), "t-0", batch(p, 0, 1, true))),
        Some(0)
    );
    assert_eq!(node.call_over(NEW, 3, add_offsets("a", p, "g")), Some(0));
    assert_eq!(node.call_over(OLD, 3, txn_offset("a", p, "g", "t-0", 1, "")), Some(0));
}

#[test]
fn live_client_on_an_older_connection_succeeds_after_one_reconnect() {
    let (mut node, p) = start(true);
    assert_eq!(node.call_over(NEW, 3, add("a", p, &["t-0"])), Some(0));
    assert_eq!(node.call_over(OLD, 3, end("a", p, COMMIT)), None);
    node.connect(NEW + 1, JAVA);
    assert_eq!(node.call_over(NEW + 1, 3, end("a", p, COMMIT)), Some(0));
}

#[test]
fn unlisted_client_may_use_a_pool_of_connections() {
    for software in ["", "other"] {
        let (mut node, p) = start_with(true, software);
        for (version, request) in checked_requests(p) {
            for conn in [NEW, OLD] {
                assert!(node.call_over(conn, version, request.clone()).is_some(), "{request:?}");
            }
        }
    }
}

#[test]
fn superseded_request_of_an_unlisted_client_is_dropped_when_its_connection_ends() {
    let (mut node, p) = start_with(true, "");
    assert_eq!(node.call_over(NEW, 3, add("a", p, &["t-0"])), Some(0));
    node.send_over(OLD, 3, end("a", p, ABORT));
    node.pass_ms(90);
    node.input(Input::ConnectionClosed { conn: ConnId(OLD) });
    node.pass_ms(1_000);
    assert_eq!(node.call_over(NEW, 3, end("a", p, COMMIT)), Some(0));
    assert_eq!(node.inner.view().stale_requests()[0].count, 1);
}

/// Sends a request, and returns whether its response needed time to pass.
fn waits(node: &mut TestNode, conn: u64, version: i16, request: Request) -> bool {
    let id = node.send_over(conn, version, request);
    let response = node.take(id);
    let has_waited = response.is_none();
    assert_eq!(code_of(&response.unwrap_or_else(|| node.await_response(id))), 0);
    has_waited
}

#[test]
fn pooled_connection_waits_only_once() {
    let (mut node, p) = start_with(true, "");
    let waited = [NEW, OLD, NEW, OLD].map(|conn| waits(&mut node, conn, 3, add("a", p, &["t-0"])));
    assert_eq!(waited, [false, true, false, false]);
}

#[test]
fn connection_that_has_fenced_another_instance_is_not_taken_for_a_pool() {
    let (mut node, _) = start_with(true, "");
    for conn in [NEW, OLD] {
        assert_eq!(node.call_over(conn, 4, init(Some("a"), LONG_MS, TestProducer::NONE)), Some(0));
    }
    let p = node.init("a").unwrap();
    assert_eq!(node.call_over(NEW, 3, add("a", p, &["t-0"])), Some(0));
    assert!(waits(&mut node, OLD, 3, add("a", p, &["t-0"])));
}

#[test]
fn batches_keep_their_order_behind_a_superseded_one() {
    let (mut node, p) = start_with(true, "");
    let record = |sequence| produce(11, Some("a"), "t-0", batch(p, sequence, 1, true));
    assert_eq!(node.call_over(NEW, 3, add("a", p, &["t-0"])), Some(0));
    assert_eq!(node.call_over(NEW, 11, record(0)), Some(0));
    let sent = [1, 2, 3].map(|sequence| {
        let id = node.send_over(OLD, 11, record(sequence));
        node.pass_ms(60);
        id
    });
    assert_eq!(sent.map(|id| code_of(&node.await_response(id))), [0; 3]);
}

#[test]
fn admin_client_may_fence_a_producer_that_has_a_newer_connection() {
    let (mut node, _) = start(true);
    assert_eq!(node.call_over(NEW, 4, init(Some("a"), LONG_MS, TestProducer::NONE)), Some(0));
    let id = node.send_from(OLD, "admin".into(), 4, init(Some("a"), LONG_MS, TestProducer::NONE));
    assert_eq!(code_of(&node.await_response(id)), 0);
}

#[test]
fn admin_client_may_share_the_client_id_of_the_producer_that_it_fences() {
    let (mut node, _) = start(true);
    for (conn, timeout_ms) in [(NEW, 60_000), (OLD, 30_000)] {
        let request = init(Some("a"), timeout_ms, TestProducer::NONE);
        assert_eq!(node.call_over(conn, 4, request), Some(0));
    }
}

#[test]
fn only_librdkafka_with_the_protections_is_referred_to_its_stored_offset() {
    for (has_protections, software, expected) in
        [(true, "librdkafka", -1000), (false, "librdkafka", -1), (true, JAVA, -1), (true, "", -1)]
    {
        let (mut node, p) = start_with(has_protections, software);
        assert_eq!(node.call_over(NEW, 3, add_offsets("a", p, "g")), Some(0));
        assert_eq!(node.call_over(NEW, 3, txn_offset("a", p, "g", "t-0", 1, "")), Some(0));
        let id = node.send_over(NEW, 9, offset_fetch("g", "t-0", true));
        let Response::OffsetFetch(response) = node.await_response(id) else { panic!() };
        let partition = &response.groups[0].topics[0].partitions[0];
        assert_eq!(
            (partition.error_code, partition.committed_offset),
            (88, expected),
            "{software}"
        );
    }
}

#[test]
fn franz_go_may_initialize_on_an_older_connection_than_another_instance() {
    let (mut node, _) = start_with(true, "kgo");
    for conn in [NEW, OLD] {
        assert_eq!(node.call_over(conn, 4, init(Some("a"), LONG_MS, TestProducer::NONE)), Some(0));
    }
}

#[test]
fn superseded_connection_of_franz_go_is_closed() {
    let (mut node, p) = start_with(true, "kgo");
    assert_eq!(node.call_over(NEW, 3, add("a", p, &["t-0"])), Some(0));
    assert_eq!(node.call_over(OLD, 3, end("a", p, ABORT)), None);
}

#[test]
fn admin_client_may_repeat_the_offset_reset_of_another() {
    let (mut node, _) = start(true);
    for (conn, offset) in [(OLD, 7), (NEW, 0), (NEW, 5), (OLD, 0)] {
        assert_eq!(node.call_over(conn, 9, commit("", -1, offset)), Some(0));
    }
    assert_eq!(node.group_offset("g", "t-0", false), Ok(0));
}

#[test]
fn view_lists_the_protection_of_each_kind_of_client() {
    let (mut node, p) = start(true);
    node.connect(NEW + 1, "");
    node.connect(NEW + 2, "idle");
    for conn in [OLD, NEW, NEW + 1] {
        assert_eq!(node.call_over(conn, 3, add("a", p, &["t-0"])), Some(0));
    }
    let clients = node.inner.view().connected_clients().unwrap();
    let clients: Vec<_> =
        clients.iter().map(|it| (it.software.as_deref(), it.protection, it.connections)).collect();
    assert_eq!(
        clients,
        [
            (None, ClientProtection::Unlisted, 1),
            (Some("apache-kafka-java 1"), ClientProtection::Full, 2)
        ]
    );
}
