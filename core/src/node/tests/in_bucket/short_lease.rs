//! Tests the short lease: when it hastens a seal, and what its lapse does to clients.

use super::test_cluster::TestCluster;
use crate::cluster::{ClusterInput, ClusterOutput};
use crate::config::BrokerConfig;
use crate::io::{ConnId, Input, Output, RequestId};
use crate::node::tests::queries::{COMMITTED, fetch_request, fetched};
use crate::time::Now;
use crate::wire::Request;

const SHORT_MS: u64 = 2_000;
const LONG_MS: u64 = 6_000;

fn short_lease(config: &mut BrokerConfig) {
    config.verdict_lease_short_ms = Some(SHORT_MS);
}

fn two_brokers() -> TestCluster {
    let mut cluster = TestCluster::with(&[1, 2], short_lease);
    cluster.pass_ms(1_000);
    cluster
}

fn kill(cluster: &mut TestCluster, node: i32) {
    cluster.brokers.remove(&node);
    cluster.refusing = Some(node);
}

/// Returns the time after which broker 2 has seen the end of broker 1.
fn failover_ms(cluster: &mut TestCluster) -> u64 {
    let is_alone = |cluster: &mut TestCluster| {
        cluster.pass_ms(10);
        cluster.broker(2).inner.view().members().len() == 1
    };
    (1..2_000).find(|_| is_alone(cluster)).expect("broker 1 is sealed") * 10
}

#[test]
fn killed_broker_is_sealed_after_its_short_lease() {
    let mut cluster = two_brokers();
    kill(&mut cluster, 1);
    let ms = failover_ms(&mut cluster);
    assert!((SHORT_MS..SHORT_MS * 3 / 2).contains(&ms), "{ms}");
}

#[test]
fn short_lease_is_known_to_a_broker_that_started_from_a_snapshot() {
    let mut cluster = TestCluster::with(&[1], |config| {
        short_lease(config);
        config.metadata_snapshot_interval = 2;
    });
    cluster.create(1, &[]);
    cluster.join(3);
    cluster.stop(3);
    cluster.pass_ms(1_000);
    cluster.bucket_ops.clear();
    cluster.join(2);
    cluster.pass_ms(1_000);
    assert_eq!(
        cluster.count("get", &crate::cluster::keys::metadata(1)),
        0,
        "broker 1 joined there"
    );
    kill(&mut cluster, 1);
    assert!(failover_ms(&mut cluster) < SHORT_MS * 3 / 2);
}

#[test]
fn silent_broker_is_sealed_only_after_its_long_lease() {
    let mut cluster = two_brokers();
    cluster.brokers.remove(&1);
    cluster.isolated = Some(1);
    assert!(failover_ms(&mut cluster) > LONG_MS - SHORT_MS / 3);
}

#[test]
fn silence_after_a_refusal_restores_the_long_lease() {
    let mut cluster = two_brokers();
    kill(&mut cluster, 1);
    cluster.pass_ms(SHORT_MS / 2);
    (cluster.refusing, cluster.isolated) = (None, Some(1));
    assert!(failover_ms(&mut cluster) > LONG_MS - SHORT_MS);
}

#[test]
fn broker_that_publishes_no_short_lease_keeps_its_long_one() {
    let mut cluster = TestCluster::start(&[1]);
    cluster.configure = short_lease;
    cluster.join(2);
    cluster.create(2, &[]);
    cluster.produce_record("t-0", 0, 1);
    cluster.produce_record("t-1", 0, 1);
    kill(&mut cluster, 1);
    assert!(failover_ms(&mut cluster) > LONG_MS);
}

#[test]
fn live_broker_whose_address_refuses_is_not_sealed() {
    let mut cluster = two_brokers();
    cluster.refusing = Some(1);
    cluster.pass_ms(10 * LONG_MS);
    assert!(!cluster.bucket.objects.values().any(crate::cluster::chain::envelope::is_seal));
}

/// Returns one broker with a record that a Fetch gets from its segment file.
fn broker_with_a_record_in_a_file() -> TestCluster {
    let mut cluster = TestCluster::with(&[1], |config| {
        short_lease(config);
        config.verdict_cache_bytes = 0;
    });
    cluster.create(1, &[]);
    cluster.produce_record("t-0", 0, 500_000);
    cluster.pass_ms(SHORT_MS);
    assert_eq!(cluster.read("t-0", 0), [0]);
    assert!(cluster.broker(1).zero_copy_responses > 0);
    cluster
}

#[test]
fn fetch_from_a_file_waits_while_the_short_lease_has_lapsed() {
    let mut cluster = broker_with_a_record_in_a_file();
    cluster.held_key = Some("/journal/");
    cluster.pass_ms(SHORT_MS);
    let id = cluster.broker(1).send(12, Request::Fetch(fetch_request(COMMITTED, &[("t-0", 0)])));
    cluster.pass_ms(SHORT_MS);
    assert!(cluster.broker(1).take(id).is_none() && !cluster.broker(1).was_disconnected(id));
    assert!(cluster.broker(1).inner.view().request_memory().reads > 500_000);
    assert!(cluster.broker(1).inner.view().health().is_ready());
    cluster.held_key = None;
    assert_eq!(fetched(cluster.await_response(1, id))[0].records.len(), 1);
    assert_eq!(cluster.broker(1).inner.view().request_memory().reads, 0);
}

#[test]
fn store_that_is_slower_than_the_short_lease_still_serves_fetches() {
    let mut cluster = broker_with_a_record_in_a_file();
    cluster.put_latency_ms = SHORT_MS + 200;
    cluster.pass_ms(2 * LONG_MS);
    assert_eq!(cluster.read("t-0", 0), [0]);
}

#[test]
fn lease_that_lapses_within_a_step_costs_a_fetch_its_records_but_not_its_connection() {
    let mut cluster = broker_with_a_record_in_a_file();
    let node = cluster.broker(1);
    let request = Request::Fetch(fetch_request(COMMITTED, &[("t-0", 0)]));
    let (id, conn) = (RequestId(1 << 40), ConnId(1));
    node.inner
        .handle(node.now, Input::Request { id, conn, version: 12, client_id: "".into(), request });
    node.now = Now { at: node.now.at.after_ms(SHORT_MS), wall_ms: node.now.wall_ms + 2_000 };
    let (mut node, bucket) = (cluster.brokers.remove(&1).unwrap(), &mut cluster.bucket);
    let mut results = alloc::collections::VecDeque::new();
    let response = loop {
        match node.inner.poll_output(node.now) {
            Some(Output::Respond { response, .. }) => break response,
            Some(Output::Cluster(ClusterOutput::Bucket { ticket, op })) => {
                results.push_back(ClusterInput::Bucket { ticket, result: Ok(bucket.perform(op)) });
            }
            Some(output) => assert!(matches!(output, Output::File { .. }), "{output:?}"),
            None => {
                node.inner.handle(node.now, Input::Cluster(results.pop_front().unwrap().into()));
            }
        }
    };
    assert!(response.files().is_empty());
    assert_eq!(fetched(response)[0].records, []);
}

#[test]
fn broker_leaves_although_its_heartbeats_overlap() {
    let mut cluster = two_brokers();
    cluster.put_latency_ms = SHORT_MS / 2;
    cluster.pass_ms(LONG_MS);
    cluster.broker(1).input(Input::Stop);
    cluster.pass_ms(3 * LONG_MS);
    assert!(cluster.broker(1).stopped);
}
