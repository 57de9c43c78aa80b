//! Tests the reported racks and replicas, and the topics that prefer leaders in a rack.

use alloc::vec::Vec;
use alloc::{format, vec};

use kacrab_protocol::generated::{MetadataRequestData, MetadataResponseData};
use verdict_collections::ChunkSet;

use super::test_cluster::TestCluster;
use crate::config::BrokerConfig;
use crate::node::testing::TestNode;
use crate::node::tests::dynamic_config::alter_request_for_each;
use crate::node::tests::requests::{create_topics, text};
use crate::wire::{Request, Response};

/// Puts the brokers 1 and 4 in rack `r1`, 2 and 5 in `r2`, and 3 and 6 in `r0`.
pub(super) fn in_racks(config: &mut BrokerConfig) {
    config.broker_rack = Some(format!("r{}", config.node_id % 3).into());
    config.default_replication_factor = 3;
}

/// Creates the topic `t` with the given replication factor.
pub(super) fn create(
    cluster: &mut TestCluster,
    partitions: i32,
    factor: i16,
    configs: &[(&str, &str)],
) {
    let Request::CreateTopics(mut data) = create_topics("t", partitions, configs) else { panic!() };
    data.topics[0].replication_factor = factor;
    let response = cluster.call(1, 7, Request::CreateTopics(data));
    let Response::CreateTopics(data) = response else { panic!("{response:?}") };
    assert_eq!(data.topics[0].error_code, 0, "{:?}", data.topics[0].error_message);
}

fn all_topics() -> Request {
    Request::Metadata(MetadataRequestData { topics: None, ..Default::default() })
}

fn metadata(cluster: &mut TestCluster, node: i32) -> MetadataResponseData {
    let Response::Metadata(data) = cluster.call(node, 12, all_topics()) else { panic!() };
    data
}

fn leaders(cluster: &mut TestCluster) -> Vec<i32> {
    let mut leaders: Vec<_> =
        metadata(cluster, 1).topics[0].partitions.iter().map(|it| it.leader_id).collect();
    leaders.sort_unstable();
    leaders
}

#[test]
fn standalone_broker_reports_its_rack() {
    let mut node = TestNode::open_with(in_racks);
    let Response::Metadata(data) = node.call(12, all_topics()) else { panic!() };
    assert_eq!(data.brokers[0].rack, Some(text("r1")));
}

#[test]
fn every_broker_reports_the_racks_of_all_brokers() {
    let mut cluster = TestCluster::with(&[1, 2], in_racks);
    for node in [1, 2] {
        let racks: Vec<_> =
            metadata(&mut cluster, node).brokers.into_iter().map(|it| it.rack).collect();
        assert_eq!(racks, [Some(text("r1")), Some(text("r2"))]);
    }
}

#[test]
fn replicas_start_with_the_leader_and_cover_all_racks() {
    let mut cluster = TestCluster::with(&[1, 2, 3, 4, 5], in_racks);
    create(&mut cluster, 10, 3, &[]);
    let topics = metadata(&mut cluster, 1).topics;
    for partition in &topics[0].partitions {
        let racks: ChunkSet<_> = partition.replica_nodes.iter().map(|node| node % 3).collect();
        assert_eq!((partition.replica_nodes.len(), racks.len()), (3, 3));
        assert_eq!(partition.replica_nodes[0], partition.leader_id);
        assert_eq!(partition.isr_nodes, partition.replica_nodes);
    }
    assert_eq!(metadata(&mut cluster, 4).topics, topics);
}

#[test]
fn earlier_metadata_requests_do_not_affect_the_replicas() {
    let mut cluster = TestCluster::with(&[1, 2, 3], in_racks);
    create(&mut cluster, 20, 3, &[]);
    for node in [4, 5, 6] {
        metadata(&mut cluster, 1);
        cluster.join(node);
        cluster.pass_ms(10_000);
        assert_eq!(metadata(&mut cluster, 1).topics, metadata(&mut cluster, node).topics);
    }
}

#[test]
fn replica_count_grows_to_a_default_replication_factor_and_stays_there() {
    let mut cluster = TestCluster::with(&[1], in_racks);
    create(&mut cluster, 2, -1, &[]);
    let count = |cluster: &mut TestCluster| {
        metadata(cluster, 1).topics[0].partitions[1].replica_nodes.len()
    };
    for (node, expected) in [(2, 2), (3, 3), (4, 3)] {
        cluster.join(node);
        assert_eq!(count(&mut cluster), expected);
    }
    for node in [2, 3] {
        cluster.stop(node);
        assert_eq!(count(&mut cluster), 3);
    }
    cluster.stop(4);
    cluster.restart(1);
    assert_eq!(count(&mut cluster), 3);
}

#[test]
fn broker_that_starts_from_a_later_snapshot_reports_an_offline_replica() {
    let mut cluster = TestCluster::with(&[1, 2, 3], in_racks);
    create(&mut cluster, 2, 3, &[]);
    cluster.stop(3);
    cluster.stop(2);
    for number in 0..130 {
        cluster.call(1, 7, create_topics(&format!("u{number}"), 1, &[]));
    }
    assert!(!cluster.keys("snapshots/").is_empty());
    cluster.join(4);
    for partition in &metadata(&mut cluster, 4).topics[0].partitions {
        assert_eq!((partition.replica_nodes.len(), partition.isr_nodes.len()), (3, 2));
        assert_eq!(partition.offline_replicas, [2]);
    }
}

#[test]
fn old_metadata_version_is_served_while_a_replica_is_offline() {
    let mut cluster = TestCluster::with(&[1, 2], in_racks);
    create(&mut cluster, 1, 2, &[]);
    cluster.stop(2);
    let Response::Metadata(data) = cluster.call(1, 4, all_topics()) else { panic!() };
    assert_eq!(data.topics[0].partitions[0].replica_nodes, [1, 2]);
}

#[test]
fn topic_with_a_leader_rack_is_spread_over_that_rack() {
    let mut cluster = TestCluster::with(&[1, 2, 3, 5], in_racks);
    create(&mut cluster, 6, 3, &[("verdict.leader.rack", "r2")]);
    cluster.pass_ms(1_000);
    let before = metadata(&mut cluster, 1).topics;
    assert_eq!(leaders(&mut cluster), [2, 2, 2, 5, 5, 5]);
    cluster.pass_ms(100_000);
    assert_eq!(metadata(&mut cluster, 1).topics, before, "the balancer must not move them again");
}

#[test]
fn leaders_leave_a_rack_without_brokers_and_return_to_it() {
    let mut cluster = TestCluster::with(&[1, 2, 3], in_racks);
    create(&mut cluster, 2, 3, &[("verdict.leader.rack", "r2")]);
    cluster.pass_ms(1_000);
    cluster.stop(2);
    cluster.pass_ms(10_000);
    assert_eq!((leaders(&mut cluster), cluster.produce_record("t-0", 0, 1)), (vec![1, 3], 0));
    cluster.join(2);
    cluster.pass_ms(10_000);
    assert_eq!((leaders(&mut cluster), cluster.produce_record("t-0", 0, 1)), (vec![2, 2], 1));
}

#[test]
fn changed_leader_rack_takes_effect_at_once() {
    let mut cluster = TestCluster::with(&[1, 2, 3], in_racks);
    create(&mut cluster, 3, 3, &[]);
    cluster.pass_ms(10_000);
    let change = [("verdict.leader.rack", 0, Some("r0"))];
    cluster.call(1, 1, alter_request_for_each(2, &["t".into()], &change));
    cluster.pass_ms(1_000);
    assert_eq!(leaders(&mut cluster), [3, 3, 3]);
}

#[test]
fn brokers_that_start_together_create_a_declared_topic_once_with_all_replicas() {
    let mut cluster = TestCluster::start(&[]);
    cluster.put_latency_ms = 30;
    for node in [1, 2, 3] {
        cluster.spawn(node);
        let topics = crate::metadata::DeclaredTopics::parse("t:6:3").unwrap();
        cluster.broker(node).inner.declare_topics(topics);
    }
    cluster.pass_ms(5_000);
    assert!(cluster.brokers.values().all(|broker| broker.ready));
    let topics = metadata(&mut cluster, 1).topics;
    assert_eq!((topics.len(), topics[0].partitions.len()), (1, 6));
    assert_eq!(topics[0].partitions[5].isr_nodes.len(), 3);
    assert_eq!(metadata(&mut cluster, 3).topics, topics);
}
