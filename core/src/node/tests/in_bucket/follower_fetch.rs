//! Tests fetching from a follower (KIP-392). Broker 1 leads `t-0`, and the consumer is in the rack
//! of broker 2.

use alloc::string::String;
use alloc::vec::Vec;
use alloc::{format, vec};

use kacrab_protocol::generated::FetchRequestData;

use super::racks::{create, in_racks};
use super::test_cluster::TestCluster;
use crate::access::Principal;
use crate::cluster::follower_protocol::{FollowerRequest, FollowerResponse, VERSION};
use crate::cluster::{BucketOp, ClusterOutput};
use crate::config::BrokerConfig;
use crate::error::ErrorCode;
use crate::io::{ConnId, Input, RequestId};
use crate::node::tests::queries::{
    COMMITTED, PartitionFetchResult, UNCOMMITTED, fetch_request, fetched,
};
use crate::node::tests::requests::{
    ABORT, COMMIT, TestProducer, create_topics, delete_records, end, ended, text,
};
use crate::types::TxnDecision;
use crate::wire::{Request, Response};

const LEADER: i32 = 1;
const FOLLOWER: i32 = 2;

fn start(partitions: i32, configure: fn(&mut BrokerConfig)) -> TestCluster {
    let mut cluster = TestCluster::with(&[1, 2, 3], configure);
    create(&mut cluster, partitions, 3, &[]);
    cluster
}

fn request(isolation: i8, from: &[(&str, i64)]) -> FetchRequestData {
    FetchRequestData { rack_id: text("r2"), ..fetch_request(isolation, from) }
}

fn fetch(cluster: &mut TestCluster, node: i32, request: FetchRequestData) -> PartitionFetchResult {
    fetched(cluster.call(node, 12, Request::Fetch(request))).remove(0)
}

/// Returns the preferred read replica that the leader of `t-0` reports.
fn redirect(cluster: &mut TestCluster, request: FetchRequestData) -> i32 {
    let response = cluster.call(cluster.leader("t-0"), 12, Request::Fetch(request));
    let Response::Fetch(response) = response else { panic!("{response:?}") };
    response.data.responses[0].partitions[0].preferred_read_replica
}

/// Reads `t-0` from the follower, and checks that it returns what the leader does.
fn assert_same_as_leader(cluster: &mut TestCluster, mut from: i64) {
    let (expected, mut visible) = (cluster.read("t-0", from), Vec::new());
    loop {
        let request =
            FetchRequestData { max_bytes: 30_000, ..request(COMMITTED, &[("t-0", from)]) };
        let result = fetch(cluster, FOLLOWER, request);
        assert_eq!(result.code, 0, "from {from}");
        assert!(result.bytes.len() <= 30_000);
        let Some(last) = crate::batch::batches(result.bytes).last() else { break };
        visible.extend(result.visible);
        from = last.unwrap().header().last_offset() + 1;
    }
    assert!(!expected.is_empty());
    assert_eq!(visible, expected);
}

fn finish(
    cluster: &mut TestCluster,
    producer: TestProducer,
    decision: TxnDecision,
) -> TestProducer {
    let coordinator = cluster.coordinator("a");
    let next = ended(cluster.call(coordinator, 5, end("a", producer, decision))).unwrap();
    cluster.pass_ms(20);
    next
}

fn long_poll(cluster: &mut TestCluster, request: FetchRequestData) -> RequestId {
    let request = FetchRequestData { max_wait_ms: 20_000, ..request };
    let id = cluster.broker(FOLLOWER).send(12, Request::Fetch(request));
    cluster.pass_ms(100);
    assert!(cluster.broker(FOLLOWER).take(id).is_none(), "the Fetch must wait");
    id
}

/// Returns the response to a long poll, which must arrive long before its deadline.
fn woken(cluster: &mut TestCluster, id: RequestId) -> Vec<PartitionFetchResult> {
    cluster.pass_ms(50);
    fetched(cluster.broker(FOLLOWER).take(id).expect("the Fetch must complete"))
}

#[test]
fn leader_redirects_only_to_a_replica_in_the_rack_of_the_consumer() {
    let mut cluster = start(1, in_racks);
    cluster.produce_record("t-0", 0, 1);
    for (rack, expected) in [("r2", 2), ("r1", -1), ("elsewhere", -1), ("", -1)] {
        let request = FetchRequestData { rack_id: text(rack), ..request(COMMITTED, &[("t-0", 0)]) };
        assert_eq!(redirect(&mut cluster, request), expected, "{rack}");
    }
}

#[test]
fn leader_selector_disables_redirects() {
    let mut cluster = start(1, |config| {
        in_racks(config);
        config
            .set("replica.selector.class", "org.apache.kafka.common.replica.LeaderSelector")
            .unwrap();
    });
    assert_eq!(redirect(&mut cluster, request(COMMITTED, &[("t-0", 0)])), -1);
}

#[test]
fn broker_that_is_not_a_replica_neither_gets_nor_serves_consumers() {
    let mut cluster = TestCluster::with(&[1, 2], in_racks);
    create(&mut cluster, 1, 1, &[]);
    assert_eq!(redirect(&mut cluster, request(COMMITTED, &[("t-0", 0)])), -1);
    let result = fetch(&mut cluster, FOLLOWER, request(COMMITTED, &[("t-0", 0)]));
    assert_eq!(result.code, ErrorCode::NotLeaderOrFollower.code());
}

#[test]
fn follower_returns_transactions_as_the_leader_does() {
    let mut cluster = start(1, in_racks);
    let mut producer = cluster.init("a");
    for decision in [COMMIT, ABORT, COMMIT] {
        cluster.write("t-0", Some("a"), producer, 0).unwrap();
        producer = finish(&mut cluster, producer, decision);
    }
    cluster.write("t-0", Some("a"), producer, 0).unwrap();
    for (isolation, from) in [(COMMITTED, 0), (COMMITTED, 3), (COMMITTED, 6), (UNCOMMITTED, 0)] {
        let expected = fetch(&mut cluster, LEADER, fetch_request(isolation, &[("t-0", from)]));
        assert_eq!((expected.lso, expected.high_watermark), (6, 7));
        assert_eq!(fetch(&mut cluster, FOLLOWER, request(isolation, &[("t-0", from)])), expected);
    }
}

#[test]
fn follower_does_not_return_a_record_whose_put_is_in_flight() {
    let mut cluster = start(1, in_racks);
    cluster.produce_record("t-0", 0, 1);
    cluster.put_latency_ms = 500;
    let record = cluster.record("t-0", 1, 1);
    cluster.broker(LEADER).send_over(5, 12, record);
    cluster.pass_ms(100);
    let result = fetch(&mut cluster, FOLLOWER, request(UNCOMMITTED, &[("t-0", 0)]));
    assert_eq!((result.code, result.records), (0, vec![0]));
}

#[test]
fn follower_reads_segments_checkpoints_and_journal_objects() {
    let mut cluster = start(1, in_racks);
    (0..150).for_each(|key| _ = cluster.produce_record("t-0", key, 10_000));
    for _ in 0..2 {
        // These few small batches stay in the checkpoints that the heartbeats cause.
        (0..3).for_each(|key| _ = cluster.produce_record("t-0", key, 10));
        cluster.pass_ms(530_000);
    }
    cluster.produce_record("t-0", 0, 10);
    cluster.bucket_ops.clear();
    assert_same_as_leader(&mut cluster, 7);
    for kind in ["segments/", "/checkpoint/", "/journal/"] {
        assert!(
            cluster.bucket_ops.iter().any(|(op, key)| *op == "read" && key.contains(kind)),
            "{kind}"
        );
    }
}

#[test]
fn follower_uses_the_index_to_start_in_the_middle_of_a_segment() {
    let mut cluster = start(1, in_racks);
    (0..600).for_each(|key| _ = cluster.produce_record("t-0", key, 2_000));
    cluster.read_bytes = 0;
    let request = FetchRequestData { max_bytes: 5_000, ..request(COMMITTED, &[("t-0", 200)]) };
    assert_eq!(fetch(&mut cluster, FOLLOWER, request).visible[0], 200);
    assert!((1..200_000).contains(&cluster.read_bytes), "{}", cluster.read_bytes);
}

#[test]
fn follower_filters_many_aborted_transactions_in_a_segment() {
    let mut cluster = start(1, in_racks);
    let mut producer = cluster.init("a");
    for number in 0..400 {
        cluster.write("t-0", Some("a"), producer, 0).unwrap();
        producer = finish(&mut cluster, producer, if number % 10 == 0 { COMMIT } else { ABORT });
    }
    assert!(cluster.bytes("segments") > 0);
    assert_same_as_leader(&mut cluster, 0);
}

#[test]
fn follower_reads_a_compacted_log() {
    let mut cluster = TestCluster::with(&[1, 2], in_racks);
    create(&mut cluster, 1, 2, &[("cleanup.policy", "compact"), ("segment.ms", "1")]);
    (0..200).for_each(|key| _ = cluster.produce_record("t-0", key % 7, 1_000));
    cluster.pass_ms(60_000);
    assert!(cluster.read("t-0", 0).len() < 100);
    assert_same_as_leader(&mut cluster, 0);
}

#[test]
fn follower_serves_a_partition_after_its_leader_has_changed() {
    let mut cluster = start(3, in_racks);
    (0..5).for_each(|key| _ = cluster.produce_record("t-0", key, 10));
    let id = long_poll(&mut cluster, request(COMMITTED, &[("t-0", 5)]));
    cluster.join(4);
    cluster.stop(LEADER);
    assert_eq!(woken(&mut cluster, id)[0].code, ErrorCode::NotLeaderOrFollower.code());
    cluster.pass_ms(100);
    assert_eq!((cluster.leader("t-0"), cluster.produce_record("t-0", 0, 10)), (4, 5));
    assert_same_as_leader(&mut cluster, 0);
}

#[test]
fn follower_returns_the_errors_of_the_leader() {
    let mut cluster = start(1, in_racks);
    (0..5).for_each(|key| _ = cluster.produce_record("t-0", key, 10));
    cluster.call(LEADER, 2, delete_records("t-0", 2));
    for (offset, epoch, code) in [
        (5, 0, ErrorCode::None),
        (1, 0, ErrorCode::OffsetOutOfRange),
        (6, 0, ErrorCode::OffsetOutOfRange),
        (5, 1, ErrorCode::UnknownLeaderEpoch),
    ] {
        let mut request = request(COMMITTED, &[("t-0", offset)]);
        request.topics[0].partitions[0].current_leader_epoch = epoch;
        assert_eq!(fetch(&mut cluster, FOLLOWER, request).code, code.code(), "{offset} {epoch}");
    }
}

#[test]
fn offset_above_the_remembered_high_watermark_is_checked_with_the_leader() {
    let mut cluster = start(1, in_racks);
    fetch(&mut cluster, FOLLOWER, request(COMMITTED, &[("t-0", 0)]));
    (0..2).for_each(|key| _ = cluster.produce_record("t-0", key, 10));
    assert_eq!(fetch(&mut cluster, FOLLOWER, request(COMMITTED, &[("t-0", 1)])).records, [1]);
}

#[test]
fn long_poll_on_a_follower_completes_when_the_transaction_commits() {
    let mut cluster = start(1, in_racks);
    let producer = cluster.init("a");
    let id = long_poll(&mut cluster, request(COMMITTED, &[("t-0", 0)]));
    cluster.write("t-0", Some("a"), producer, 0).unwrap();
    cluster.pass_ms(5_000);
    assert!(cluster.broker(FOLLOWER).take(id).is_none());
    finish(&mut cluster, producer, COMMIT);
    assert_eq!(woken(&mut cluster, id)[0].visible, [0]);
}

#[test]
fn long_poll_on_a_follower_waits_for_min_bytes_of_led_and_followed_partitions() {
    let mut cluster = start(3, in_racks);
    let all = [("t-0", 0), ("t-1", 0), ("t-2", 0)];
    let id =
        long_poll(&mut cluster, FetchRequestData { min_bytes: 3_000, ..request(COMMITTED, &all) });
    for (to, _) in all {
        cluster.pass_ms(100);
        assert!(cluster.broker(FOLLOWER).take(id).is_none());
        cluster.produce_record(to, 0, 1_000);
    }
    assert!(woken(&mut cluster, id).iter().all(|result| result.records == [0]));
}

#[test]
fn incremental_fetch_on_a_follower_returns_only_the_changed_partition() {
    let mut cluster = start(3, in_racks);
    let full =
        FetchRequestData { session_epoch: 0, ..request(COMMITTED, &[("t-0", 0), ("t-2", 0)]) };
    let Response::Fetch(first) = cluster.call(FOLLOWER, 12, Request::Fetch(full)) else { panic!() };
    let session_id = first.data.session_id;
    let id = long_poll(
        &mut cluster,
        FetchRequestData { session_id, session_epoch: 1, ..request(COMMITTED, &[]) },
    );
    cluster.produce_record("t-2", 0, 1);
    let records: Vec<_> = woken(&mut cluster, id).into_iter().map(|it| it.records).collect();
    assert_eq!(records, [[0]]);
}

#[test]
fn fetches_of_unchanged_partitions_cause_no_requests_to_the_leader() {
    let mut cluster = start(30, in_racks);
    let names: Vec<String> = (0..30).map(|at| format!("t-{at}")).collect();
    let all: Vec<_> = names.iter().map(|name| (name.as_str(), 0)).collect();
    fetch(&mut cluster, FOLLOWER, request(COMMITTED, &all));
    let before = cluster.peer_requests;
    (0..100).for_each(|_| _ = fetch(&mut cluster, FOLLOWER, request(COMMITTED, &all)));
    assert_eq!(cluster.peer_requests, before);
}

#[test]
fn consumer_falls_back_to_the_leader_if_an_object_is_missing_or_corrupt() {
    for is_deleted in [false, true] {
        let mut cluster = start(1, in_racks);
        cluster.produce_record("t-0", 0, 500);
        let objects = &mut cluster.bucket.objects;
        let (key, bytes) =
            objects.iter().find(|(_, it)| it.windows(500).any(|it| it == [b'x'; 500])).unwrap();
        let (key, mut bytes) = (key.clone(), bytes.to_vec());
        bytes[300] ^= 1;
        objects.insert(key.clone(), bytes.into());
        objects.retain(|other, _| *other != key || !is_deleted);
        let request = || request(COMMITTED, &[("t-0", 0)]);
        assert_eq!(redirect(&mut cluster, request()), FOLLOWER);
        assert_eq!(
            fetch(&mut cluster, FOLLOWER, request()).code,
            ErrorCode::NotLeaderOrFollower.code()
        );
        assert_eq!(fetch(&mut cluster, LEADER, request()).records, [0]);
        cluster.pass_ms(7_000);
        assert_eq!(redirect(&mut cluster, request()), FOLLOWER, "the leader tries again later");
    }
}

#[test]
fn follower_does_not_keep_a_bad_download() {
    let mut cluster = start(1, in_racks);
    cluster.produce_record("t-0", 0, 500);
    let request = || request(COMMITTED, &[("t-0", 0)]);
    let mut objects = cluster.bucket.objects.iter();
    let (key, _) = objects.find(|(_, it)| it.windows(500).any(|it| it == [b'x'; 500])).unwrap();
    let prefix = key.clone().leak();
    cluster.bad_read = Some(super::test_cluster::BadRead { prefix, after: 0, position: 300 });
    assert_eq!(
        fetch(&mut cluster, FOLLOWER, request()).code,
        ErrorCode::NotLeaderOrFollower.code()
    );
    assert_eq!(fetch(&mut cluster, FOLLOWER, request()).records, [0]);
}

#[test]
fn follower_that_cannot_reach_the_leader_fails_the_fetch() {
    let mut cluster = start(1, in_racks);
    let id = long_poll(&mut cluster, request(COMMITTED, &[("t-0", 0)]));
    cluster.isolated = Some(FOLLOWER);
    cluster.pass_ms(6_000);
    assert_eq!(woken(&mut cluster, id)[0].code, ErrorCode::NotLeaderOrFollower.code());
}

#[test]
fn client_without_acls_gets_neither_records_nor_locations() {
    let mut cluster = start(1, |config| {
        in_racks(config);
        config
            .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
            .unwrap();
        config.set("super.users", "User:ANONYMOUS").unwrap();
    });
    cluster.produce_record("t-0", 0, 1);
    assert_eq!(fetch(&mut cluster, FOLLOWER, request(COMMITTED, &[("t-0", 0)])).records, [0]);
    let mut as_bob = |node, version, request| {
        cluster
            .broker(node)
            .input(Input::LoggedIn { conn: ConnId(7), principal: Principal::user("bob") });
        let id = cluster.broker(node).send_over(7, version, request);
        cluster.await_response(node, id)
    };
    let result =
        fetched(as_bob(FOLLOWER, 12, Request::Fetch(request(COMMITTED, &[("t-0", 0)])))).remove(0);
    assert_eq!((result.code, result.records), (ErrorCode::TopicAuthorizationFailed.code(), vec![]));
    let locate =
        FollowerRequest::Locate { subscription: 1, queries: Vec::new() }.to_request(FOLLOWER);
    assert_eq!(FollowerResponse::from_response(&as_bob(LEADER, VERSION, locate)), None);
}

#[test]
fn follower_that_finds_its_seal_while_stopping_does_not_report_offsets() {
    let mut cluster = start(1, in_racks);
    let request = FetchRequestData { max_wait_ms: 150, ..request(COMMITTED, &[("t-0", 0)]) };
    let id = cluster.broker(FOLLOWER).send(12, Request::Fetch(request));
    // The follower keeps running until broker 3 has read this change.
    cluster.isolated = Some(3);
    cluster.broker(FOLLOWER).send(7, create_topics("u", 1, &[]));
    cluster.pass_ms(100);
    cluster.broker(FOLLOWER).input(Input::Stop);
    for output in cluster.broker(FOLLOWER).cluster_outputs.clone() {
        if let ClusterOutput::Bucket { op: BucketOp::Create { key, .. }, .. } = output {
            // Any object of another writer ends the journal.
            cluster.bucket.objects.insert(key, bytes::Bytes::new());
        }
    }
    cluster.pass_ms(100);
    let follower = cluster.broker(FOLLOWER);
    assert!(follower.was_disconnected(id), "{:?}", follower.take(id));
}
