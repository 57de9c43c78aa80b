//! Tests the metrics and health endpoints, including with misbehaving HTTP clients.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::{InitProducerIdRequestData, MetadataRequestData};
use verdict_core::wire::{Request, client};

use crate::support::http::{broker, get};

/// A timeout that is far longer than any response takes.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Sends a Kafka request and waits for the response, which it discards.
fn round_trip(stream: &mut TcpStream, request: &[u8]) {
    stream.write_all(request).expect("the write succeeds");
    let mut length = [0; 4];
    stream.read_exact(&mut length).expect("the broker responds");
    let mut response = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut response).expect("the whole response");
}

#[test]
fn broker_serves_health_and_metrics() {
    let (broker, address) = broker();
    let reported = |path| {
        let response = get(&address, path);
        (response.status, response.body)
    };
    assert_eq!(reported("/ready"), (200, "ready\n".to_owned()));
    assert_eq!(reported("/live"), (200, "alive\n".to_owned()));
    assert_eq!(reported("/nothing").0, 404);
    let mut stream = TcpStream::connect(broker.bootstrap()).expect("the broker is listening");
    let id = KafkaString::from_static("an \"id\"");
    let init = InitProducerIdRequestData::default()
        .with_transactional_id(Some(id))
        .with_transaction_timeout_ms(1_000);
    for (version, request) in
        [(9, Request::Metadata(MetadataRequestData::default())), (4, Request::InitProducerId(init))]
    {
        let frame = client::encode_request(&request, version, 7, Some("http")).expect("encodable");
        round_trip(&mut stream, &frame);
    }
    let (status, text) = reported("/metrics");
    assert_eq!(status, 200);
    for line in [
        "kafka_controller_kafkacontroller_activecontrollercount 1",
        "kafka_network_requestmetrics_requests_total{request=\"Metadata\"} 1",
        "kafka_network_requestmetrics_requestspersec{request=\"Metadata\",version=\"9\"} 1",
        "kafka_network_requestmetrics_localtimems_count{request=\"Metadata\"} 1",
        "kafka_server_socketservermetrics_connection_count{listener=\"PLAINTEXT\"} 1",
        "verdict_open_transactions 0",
    ] {
        assert!(text.lines().any(|known| known == line), "{line}\n{text}");
    }
    assert!(get(&address, "/metrics").head.contains("text/plain; version=0.0.4"));
    // Each metric must be declared only once, or scrapers reject the whole response.
    let mut names: Vec<&str> = text.lines().filter(|line| line.starts_with("# TYPE ")).collect();
    let count = names.len();
    names.sort_unstable();
    names.dedup();
    assert_eq!(names.len(), count);
}

#[test]
fn liveness_check_succeeds_despite_many_idle_connections() {
    let (_broker, address) = broker();
    let connect = |_| {
        let mut stream = TcpStream::connect(&address).expect("the broker is listening");
        // Send an incomplete request header.
        stream.write_all(b"GET /metrics HTTP/1.1\r\nHost:").expect("the write succeeds");
        stream
    };
    let silent: Vec<TcpStream> = (0..200).map(connect).collect();
    assert_eq!(get(&address, "/live").status, 200);
    for mut stream in silent {
        stream.set_read_timeout(Some(TIMEOUT)).expect("it can be set");
        let mut rest = Vec::new();
        // The broker must close or reset the connection.
        if let Err(error) = stream.read_to_end(&mut rest) {
            assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset);
        }
    }
}

#[test]
fn endless_request_header_is_rejected() {
    let (_broker, address) = broker();
    let mut stream = TcpStream::connect(&address).expect("the broker is listening");
    stream.set_write_timeout(Some(TIMEOUT)).expect("it can be set");
    stream.write_all(b"GET / HTTP/1.1\r\n").expect("the write succeeds");
    let line = format!("X: {}\r\n", "x".repeat(1_000));
    let sent = (0..100_000).take_while(|_| stream.write_all(line.as_bytes()).is_ok()).count();
    assert!(sent < 100_000, "the server accepted a 100 MB request header");
    assert_eq!(get(&address, "/live").status, 200);
}
