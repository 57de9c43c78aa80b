//! Tests the server's connection handling: response order, invalid frames, limits and disconnects.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use kacrab_protocol::generated::FetchRequestData;
use kacrab_protocol::generated::fetch_request::FetchTopic;
use verdict_core::wire::{ApiVersionsRequest, Request, client};
use verdict_testkit::manual_clock::ManualClock;
use verdict_testkit::test_broker::TestBroker;

use crate::support::TIMEOUT;

const API_VERSIONS: i16 = 18;

fn connect(broker: &TestBroker) -> TcpStream {
    let stream = TcpStream::connect(broker.bootstrap()).expect("connected");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    stream
}

/// Encodes an ApiVersions v2 request, which has no body.
fn api_versions(correlation_id: i32) -> bytes::Bytes {
    let request = Request::ApiVersions(ApiVersionsRequest::default());
    client::encode_request(&request, 2, correlation_id, Some("sockets")).expect("encodable")
}

/// Encodes a request that is large enough to need memory from the pool.
fn pooled_request(correlation_id: i32) -> bytes::Bytes {
    // The broker ignores trailing bytes after an ApiVersions request.
    let mut frame = api_versions(correlation_id).to_vec();
    frame.resize(100_004, 0);
    frame[..4].copy_from_slice(&100_000_u32.to_be_bytes());
    frame.into()
}

/// Reads the next response and returns its correlation id.
fn read_correlation_id(stream: &mut TcpStream) -> i32 {
    let mut length = [0; 4];
    stream.read_exact(&mut length).expect("a length");
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut frame).expect("a frame");
    client::decode_response(API_VERSIONS, 2, frame.into()).expect("a response").0
}

fn is_closed(stream: &mut TcpStream) -> bool {
    match stream.read(&mut [0; 1]) {
        Ok(count) => count == 0,
        Err(error) => error.kind() == ErrorKind::ConnectionReset,
    }
}

#[test]
fn pipelined_requests_get_responses_in_order() {
    let broker = TestBroker::start();
    let mut stream = connect(&broker);
    let many: Vec<u8> = (0..500).flat_map(|id| api_versions(id).to_vec()).collect();
    stream.write_all(&many).expect("written");
    for id in 0..500 {
        assert_eq!(read_correlation_id(&mut stream), id);
    }
}

#[test]
fn request_may_arrive_byte_by_byte() {
    let broker = TestBroker::start();
    let mut stream = connect(&broker);
    stream.set_nodelay(true).expect("an option");
    for byte in api_versions(7) {
        stream.write_all(&[byte]).expect("written");
    }
    assert_eq!(read_correlation_id(&mut stream), 7);
}

#[test]
fn invalid_frame_closes_only_its_own_connection() {
    let broker = TestBroker::start_with(&[("socket.request.max.bytes", "1000")]);
    let mut witness = connect(&broker);
    let table: [(&str, &[u8]); 5] = [
        ("negative length", &[0xff, 0xff, 0xff, 0xff]),
        ("length zero", &[0, 0, 0, 0]),
        ("too long", &[0, 0, 0x03, 0xe9]),
        ("no header", &[0, 0, 0, 2, 1, 2]),
        ("unknown api", &[0, 0, 0, 10, 0x7f, 0, 0, 0, 0, 0, 0, 1, 0xff, 0xff]),
    ];
    for (name, bytes) in table {
        let mut stream = connect(&broker);
        stream.write_all(bytes).expect("written");
        assert!(is_closed(&mut stream), "{name}");
    }
    witness.write_all(&api_versions(1)).expect("written");
    assert_eq!(read_correlation_id(&mut witness), 1);
}

/// Returns whether the connection stays open for a short time without a response.
fn is_kept_waiting(stream: &mut TcpStream) -> bool {
    stream.set_read_timeout(Some(Duration::from_millis(200))).expect("a timeout");
    let read = stream.read(&mut [0; 1]);
    stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    read.is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
}

#[test]
fn connection_beyond_max_connections_waits_until_another_closes() {
    let mut broker = TestBroker::start_with(&[("max.connections", "1")]);
    let mut first = connect(&broker);
    first.write_all(&api_versions(1)).expect("written");
    assert_eq!(read_correlation_id(&mut first), 1);
    let mut second = connect(&broker);
    second.write_all(&api_versions(2)).expect("written");
    assert!(is_kept_waiting(&mut second));
    drop(first);
    assert_eq!(read_correlation_id(&mut second), 2, "the first connection's slot is free again");
    let mut third = connect(&broker);
    broker.restart();
    assert!(is_closed(&mut third), "a waiting connection does not block shutdown");
}

#[test]
fn connection_beyond_max_connections_per_ip_is_closed() {
    let broker = TestBroker::start_with(&[("max.connections.per.ip", "1")]);
    let mut first = connect(&broker);
    first.write_all(&api_versions(1)).expect("written");
    assert_eq!(read_correlation_id(&mut first), 1);
    assert!(is_closed(&mut connect(&broker)));
}

#[test]
fn idle_connection_is_closed() {
    let broker = TestBroker::start_with(&[("connections.max.idle.ms", "100")]);
    assert!(is_closed(&mut connect(&broker)));
}

#[test]
fn small_request_is_served_while_other_requests_hold_all_memory() {
    let clock = Arc::<ManualClock>::default();
    let properties = [("verdict.inflight.bytes", "1"), ("verdict.create.topics", "t")];
    let broker = TestBroker::start_with_clock(&properties, &clock);
    let topic = FetchTopic::default()
        .with_topic("t".to_owned().into())
        .with_partitions(vec![Default::default()]);
    let fetch = FetchRequestData::default()
        .with_min_bytes(1)
        .with_max_wait_ms(60_000)
        .with_topics(vec![topic]);
    let large =
        client::encode_request(&Request::Fetch(fetch), 12, 0, Some(&"c".repeat(30_000))).unwrap();
    // Each exceeds its budgets. Their time does not pass.
    let mut waiting = [connect(&broker), connect(&broker)];
    waiting.iter_mut().for_each(|stream| stream.write_all(&large).unwrap());
    clock.wait_for_requests(2);
    let mut stream = connect(&broker);
    stream.write_all(&api_versions(7)).unwrap();
    assert_eq!(read_correlation_id(&mut stream), 7);
}

#[test]
fn frame_larger_than_the_memory_pool_is_served() {
    let broker = TestBroker::start_with(&[("verdict.inflight.bytes", "1")]);
    let mut streams: Vec<TcpStream> = (0..20).map(|_| connect(&broker)).collect();
    for stream in &mut streams {
        stream.write_all(&pooled_request(3)).expect("written");
    }
    for stream in &mut streams {
        assert_eq!(read_correlation_id(stream), 3);
    }
}

#[test]
fn restarted_broker_listens_on_the_same_address() {
    let mut broker = TestBroker::start();
    for end in [TestBroker::restart, TestBroker::crash] {
        let mut before = connect(&broker);
        end(&mut broker);
        assert!(is_closed(&mut before));
        let mut after = connect(&broker);
        after.write_all(&api_versions(5)).expect("written");
        assert_eq!(read_correlation_id(&mut after), 5);
    }
}

/// 100 clients announce frames that they never send, against a memory pool of 1 MB.
#[test]
fn announced_frame_sizes_do_not_block_other_clients() {
    let broker = TestBroker::start_with(&[("verdict.inflight.bytes", "1000000")]);
    let mut claims: Vec<TcpStream> = (0..100).map(|_| connect(&broker)).collect();
    for stream in &mut claims {
        stream.write_all(&100_000_000_u32.to_be_bytes()).expect("written");
        stream.write_all(&pooled_request(0)[4..2_000]).expect("written");
    }
    let mut other = connect(&broker);
    for id in 0..10 {
        other.write_all(&pooled_request(id)).expect("written");
        assert_eq!(read_correlation_id(&mut other), id);
    }
}

/// Clients fill the memory pool with partial frames, stall, and then disconnect.
#[test]
fn stalled_frames_release_their_memory_on_disconnect() {
    let broker = TestBroker::start_with(&[("verdict.inflight.bytes", "1000000")]);
    let mut stalled: Vec<TcpStream> = (0..8).map(|_| connect(&broker)).collect();
    for stream in &mut stalled {
        stream.write_all(&50_000_000_u32.to_be_bytes()).expect("written");
        stream.write_all(&pooled_request(0)[4..]).expect("written");
    }
    let mut other = connect(&broker);
    drop(stalled);
    for id in 0..10 {
        other.write_all(&pooled_request(id)).expect("written");
        assert_eq!(read_correlation_id(&mut other), id);
    }
}

#[test]
fn concurrent_frames_larger_than_the_memory_pool_all_complete() {
    let broker = TestBroker::start_with(&[("verdict.inflight.bytes", "1000000")]);
    let address = broker.bootstrap();
    let senders = (0..6).map(|id| {
        let address = address.clone();
        std::thread::spawn(move || {
            let mut stream = TcpStream::connect(address).expect("connected");
            // The broker ignores trailing bytes after an ApiVersions request.
            let mut frame = api_versions(id).to_vec();
            frame.resize(2_000_000, 0);
            let length = u32::try_from(frame.len() - 4).expect("small");
            frame[..4].copy_from_slice(&length.to_be_bytes());
            stream.write_all(&frame).expect("written");
            assert_eq!(read_correlation_id(&mut stream), id);
        })
    });
    for sender in senders.collect::<Vec<_>>() {
        sender.join().expect("answered");
    }
}

#[test]
fn listener_without_a_host_serves_ipv4_and_ipv6() {
    let broker = TestBroker::start_with(&[("listeners", "PLAINTEXT://:0")]);
    let port = broker.bootstrap().rsplit(':').next().expect("a port").to_owned();
    let has_v6 = std::net::TcpListener::bind("[::1]:0").is_ok();
    for host in ["127.0.0.1", "[::1]"].into_iter().take(if has_v6 { 2 } else { 1 }) {
        let mut stream = TcpStream::connect(format!("{host}:{port}")).expect(host);
        stream.write_all(&api_versions(5)).expect("written");
        assert_eq!(read_correlation_id(&mut stream), 5, "{host}");
    }
}

/// Returns whether a request to this address gets a response.
fn is_served(host: &str, port: u16) -> bool {
    let Ok(mut stream) = TcpStream::connect((host, port)) else { return false };
    stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    stream.write_all(&api_versions(5)).is_ok() && stream.read_exact(&mut [0; 8]).is_ok()
}

fn has_ipv6() -> bool {
    let has_ipv6 = std::net::TcpListener::bind("[::1]:0").is_ok();
    if !has_ipv6 {
        crate::support::report_skipped(
            "IPv6 connections, because there is no IPv6 loopback address",
        );
    }
    has_ipv6
}

#[test]
fn ipv4_wildcard_also_serves_ipv6() {
    let port = crate::support::reserved_port();
    let _broker = TestBroker::start_with(&[("listeners", &format!("PLAINTEXT://0.0.0.0:{port}"))]);
    assert!(is_served("127.0.0.1", port));
    assert!(!has_ipv6() || is_served("::1", port));
}

#[test]
fn ipv4_client_of_a_wildcard_listener_has_its_ipv4_address() {
    let port = crate::support::reserved_port();
    let _broker = TestBroker::start_with(&[
        ("listeners", &format!("PLAINTEXT://0.0.0.0:{port}")),
        ("max.connections.per.ip.overrides", "127.0.0.1:0"),
    ]);
    assert!(!is_served("127.0.0.1", port));
}

#[test]
fn listeners_of_both_families_share_a_port() {
    let pairs = [["0.0.0.0", "[::1]"], ["[::]", "0.0.0.0"], ["127.0.0.1", "[::]"]];
    for [first, second] in pairs.into_iter().filter(|_| has_ipv6()) {
        let port = crate::support::reserved_port();
        let _broker = TestBroker::start_with(&[
            ("listeners", &format!("PLAINTEXT://{first}:{port},OTHER://{second}:{port}")),
            ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,OTHER:PLAINTEXT"),
        ]);
        assert!(is_served("127.0.0.1", port) && is_served("::1", port), "{first} and {second}");
    }
}
