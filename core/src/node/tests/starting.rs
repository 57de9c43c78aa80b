//! Tests requests that arrive before the node is ready, and SASL requests on a listener without
//! SASL.

use kacrab_protocol::generated::{
    DescribeClusterRequestData, MetadataRequestData, SaslAuthenticateRequestData,
    SaslHandshakeRequestData,
};

use super::verbs::{create_topics, find_coordinator, text};
use crate::error::ErrorCode;
use crate::io::{ConnId, Input};
use crate::node::testing::Bench;
use crate::wire::{Request, Response};

/// Returns a restarted node whose recovery is blocked on the disk.
fn held() -> Bench {
    let mut bench = Bench::start();
    bench.topic("t", 1);
    bench.crash_and_hold(0)
}

#[test]
fn cluster_metadata_requests_wait_until_startup_completes() {
    let mut bench = held();
    assert!(!bench.ready);
    let all = || Request::Metadata(MetadataRequestData { topics: None, ..Default::default() });
    let metadata = bench.send_over(1, 12, all());
    let cluster = DescribeClusterRequestData { endpoint_type: 1, ..Default::default() };
    let cluster = bench.send_over(2, 1, Request::DescribeCluster(cluster));
    let created = bench.send_over(3, 7, create_topics("u", 1, &[]));
    let gone = bench.send_over(4, 12, all());
    bench.input(Input::ConnectionClosed { conn: ConnId(4) });
    let other = bench.send_over(5, 4, find_coordinator("g", 0));
    let Some(Response::FindCoordinator(found)) = bench.take(other) else {
        panic!("FindCoordinator must fail immediately, because clients retry it")
    };
    assert_eq!(found.coordinators[0].error_code, ErrorCode::CoordinatorNotAvailable.code());
    for id in [metadata, cluster, created] {
        assert_eq!(bench.take(id), None);
    }
    bench.release();
    bench.pass_ms(2_000);
    assert!(bench.ready, "{:?}", bench.faults);
    let Some(Response::Metadata(answer)) = bench.take(metadata) else {
        panic!("expected a Metadata response")
    };
    assert_eq!((answer.brokers.len(), answer.controller_id), (1, 1));
    assert_eq!(answer.topics.len(), 1);
    let Some(Response::DescribeCluster(answer)) = bench.take(cluster) else {
        panic!("expected a DescribeCluster response")
    };
    assert_eq!(answer.brokers.len(), 1);
    let Some(Response::CreateTopics(answer)) = bench.take(created) else {
        panic!("expected a CreateTopics response")
    };
    assert_eq!(answer.topics[0].error_code, 0);
    assert_eq!(bench.take(gone), None);
}

#[test]
fn sasl_requests_without_sasl_get_illegal_sasl_state() {
    let illegal = ErrorCode::IllegalSaslState.code();
    for mut bench in [Bench::start(), held()] {
        let handshake = SaslHandshakeRequestData { mechanism: text("PLAIN"), ..Default::default() };
        let id = bench.send(1, Request::SaslHandshake(handshake));
        let Some(Response::SaslHandshake(answer)) = bench.take(id) else {
            panic!("expected a SaslHandshake response")
        };
        assert_eq!((answer.error_code, answer.mechanisms.len()), (illegal, 0));
        let id = bench.send(2, Request::SaslAuthenticate(SaslAuthenticateRequestData::default()));
        let Some(Response::SaslAuthenticate(answer)) = bench.take(id) else {
            panic!("expected a SaslAuthenticate response")
        };
        assert_eq!(answer.error_code, illegal);
    }
}
