//! Tests that a starting broker names only brokers that use its bucket.

use alloc::vec::Vec;

use kacrab_protocol::generated::describe_quorum_request::{PartitionData, TopicData};
use kacrab_protocol::generated::{
    DescribeClusterRequestData, DescribeQuorumRequestData, MetadataRequestData,
};

use super::test_cluster::TestCluster;
use crate::error::ErrorCode;
use crate::io::{Input, RequestId};
use crate::node::tests::queries::{COMMITTED, fetch_request};
use crate::node::tests::requests::{create_topics, find_coordinator, text};
use crate::wire::{ApiVersionsRequest, Request, Response};

const LEASE_MS: u64 = 6_000;

fn original() -> TestCluster {
    let mut cluster = TestCluster::start(&[1, 2]);
    cluster.create(2, &[]);
    cluster.coordinator("txn");
    cluster.pass_ms(LEASE_MS);
    cluster
}

/// Returns a copy on which broker 9 has just joined. Its pings fail, as if the original rejected them.
fn copy() -> TestCluster {
    let mut copy = original().copy();
    copy.join(9);
    copy
}

fn metadata() -> Request {
    Request::Metadata(MetadataRequestData::default().with_topics(None))
}

fn named(response: Response) -> Vec<i32> {
    match response {
        Response::Metadata(data) => data.brokers.iter().map(|it| it.node_id).collect(),
        Response::DescribeCluster(data) => data.brokers.iter().map(|it| it.broker_id).collect(),
        Response::DescribeQuorum(data) => data.nodes.iter().map(|it| it.node_id).collect(),
        Response::FindCoordinator(data) => data.coordinators.iter().map(|it| it.node_id).collect(),
        other => panic!("{other:?}"),
    }
}

/// Returns the brokers that a response names, which must arrive within `ms`.
fn named_within(cluster: &mut TestCluster, node: i32, id: RequestId, ms: u64) -> Vec<i32> {
    cluster.pass_ms(ms);
    named(cluster.broker(node).take(id).expect("the response has arrived"))
}

#[test]
fn no_response_of_a_copy_names_a_broker_of_the_original() {
    let topic = TopicData::default()
        .with_topic_name(text(crate::types::METADATA_TOPIC))
        .with_partitions(alloc::vec![PartitionData::default()]);
    let quorum = DescribeQuorumRequestData::default().with_topics(alloc::vec![topic]);
    let mut copy = copy();
    let ids = [
        (12, metadata()),
        (0, Request::DescribeCluster(DescribeClusterRequestData::default())),
        (2, Request::DescribeQuorum(quorum)),
        (4, find_coordinator("txn", 1)),
    ]
    .map(|(version, request)| copy.broker(9).send(version, request));
    copy.pass_ms(LEASE_MS * 5 / 4);
    assert_eq!(ids.map(|id| named_within(&mut copy, 9, id, 0)), [[9]; 4]);
}

#[test]
fn request_from_before_the_join_also_waits() {
    let mut copy = original().copy();
    copy.spawn(9);
    let id = copy.broker(9).send(12, metadata());
    assert_eq!(named(copy.await_response(9, id)), [9]);
}

/// Returns the id and the port of each broker that a starting broker lists to librdkafka.
fn listed_to_librdkafka(cluster: &mut TestCluster, node: i32, release: &str) -> Vec<(i32, i32)> {
    let hello = ApiVersionsRequest {
        client_software_name: text("librdkafka"),
        client_software_version: text(release),
        ..Default::default()
    };
    let id = cluster.broker(node).send_over(7, 3, Request::ApiVersions(hello));
    assert!(cluster.broker(node).take(id).is_some(), "ApiVersions does not wait");
    let version = if release == "2.16.0" { 13 } else { 12 };
    let id = cluster.broker(node).send_over(7, version, metadata());
    let Response::Metadata(data) = cluster.await_response(node, id) else { panic!() };
    data.brokers.iter().map(|it| (it.node_id, it.port)).collect()
}

#[test]
fn copy_gives_librdkafka_no_address_of_the_original() {
    let mut listed = listed_to_librdkafka(&mut copy(), 9, "2.16.0");
    listed.retain(|(_, port)| *port != 0);
    assert!(matches!(listed[..], [(9, _)]), "{listed:?}");
}

#[test]
fn start_beside_a_crashed_broker_still_lists_its_id_to_librdkafka() {
    let mut cluster = original();
    cluster.brokers.remove(&2);
    cluster.join(3);
    for release in ["2.10.1", "2.16.0"] {
        let listed = listed_to_librdkafka(&mut cluster, 3, release);
        assert!(matches!(listed[..], [(1, 1..), (3, 1..), (2, 0)]), "{release}: {listed:?}");
    }
}

#[test]
fn librdkafka_that_cannot_bootstrap_again_keeps_the_address_of_a_crashed_broker() {
    let mut cluster = original();
    cluster.brokers.remove(&2);
    cluster.join(3);
    let listed = listed_to_librdkafka(&mut cluster, 3, "2.8.0");
    assert!(matches!(listed[..], [(1, 1..), (3, 1..)]), "{listed:?}");
}

#[test]
fn rejections_of_a_copy_do_not_name_the_leader() {
    let mut original = original();
    let Response::Metadata(listed) = original.call(1, 12, metadata()) else { panic!() };
    let topic = listed.topics.iter().find(|it| it.name == Some(text("t"))).unwrap();
    let mut copy = original.copy();
    copy.join(9);
    let rejected = ErrorCode::NotLeaderOrFollower.code();
    let Response::Produce(data) = copy.call(9, 12, copy.record("t-0", 0, 1)) else { panic!() };
    let partition = &data.responses[0].partition_responses[0];
    assert_eq!((partition.error_code, partition.current_leader.leader_id), (rejected, -1));
    assert_eq!(data.node_endpoints, []);

    let mut request = fetch_request(COMMITTED, &[("t-0", 0)]);
    request.topics[0].topic_id = topic.topic_id;
    let Response::Fetch(fetch) = copy.call(9, 16, Request::Fetch(request)) else { panic!() };
    let partition = &fetch.data.responses[0].partitions[0];
    assert_eq!((partition.error_code, partition.current_leader.leader_id), (rejected, -1));
    assert_eq!(fetch.data.node_endpoints, []);
}

#[test]
fn seal_by_another_broker_on_the_copy_confirms_nothing() {
    let mut copy = copy();
    copy.pass_ms(LEASE_MS / 2);
    copy.join(10);
    let id = copy.broker(10).send(12, metadata());
    // Broker 9 seals the journals, but cannot record that yet.
    copy.held_key = Some("metadata/");
    copy.pass_ms(LEASE_MS);
    copy.held_key = None;
    assert_eq!(named(copy.await_response(10, id)), [9, 10]);
}

#[test]
fn objects_past_a_gap_in_the_copy_confirm_nothing() {
    let mut original = TestCluster::start(&[1]);
    original.pass_ms(4 * LEASE_MS);
    let mut copy = original.copy();
    let missing = copy.keys("/journal/").remove(2);
    copy.bucket.objects.remove(&missing);
    copy.join(9);
    assert_eq!(named(copy.call(9, 12, metadata())), [9]);
}

#[test]
fn ordinary_start_waits_for_one_ping() {
    let mut cluster = original();
    cluster.join(3);
    let id = cluster.broker(3).send(12, metadata());
    assert_eq!(named_within(&mut cluster, 3, id, 10), [1, 2, 3]);
}

#[test]
fn unreachable_brokers_are_confirmed_by_their_writes() {
    // A broker ordinarily monitors only three others.
    let mut cluster = TestCluster::start(&[1, 2, 3, 4, 5]);
    cluster.isolated = Some(6);
    cluster.join(6);
    let id = cluster.broker(6).send(12, metadata());
    assert_eq!(named_within(&mut cluster, 6, id, LEASE_MS * 5 / 4), [1, 2, 3, 4, 5, 6]);
}

#[test]
fn unreachable_broker_is_confirmed_by_a_metadata_change() {
    let mut cluster = TestCluster::start(&[1]);
    cluster.isolated = Some(2);
    cluster.join(2);
    let id = cluster.broker(2).send(12, metadata());
    cluster.broker(1).send(7, create_topics("t", 1, &[]));
    assert_eq!(named_within(&mut cluster, 2, id, LEASE_MS / 4), [1, 2]);
}

#[test]
fn waiting_client_is_disconnected_if_the_bucket_fails() {
    let mut copy = copy();
    let id = copy.broker(9).send(12, metadata());
    copy.is_bucket_down = true;
    copy.pass_ms(2 * LEASE_MS);
    assert!(copy.broker(9).was_disconnected(id));
}

#[test]
fn waiting_client_is_disconnected_if_the_broker_stops() {
    let mut copy = copy();
    let id = copy.broker(9).send(12, metadata());
    copy.broker(9).input(Input::Stop);
    copy.pass_ms(LEASE_MS / 2);
    assert!(copy.broker(9).was_disconnected(id));
}
