//! Tests that clients that stall while holding memory are disconnected, so that they delay other
//! clients only briefly.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::FetchRequestData;
use kacrab_protocol::generated::fetch_request::{FetchPartition, FetchTopic};
use rdkafka::ClientConfig;
use rdkafka::producer::{FutureProducer, FutureRecord};
use verdict_core::wire::{ApiVersionsRequest, Request, client};
use verdict_testkit::test_broker::TestBroker;

/// A timeout below the 30 s that a client gets to transfer a frame when no other client is waiting
/// for memory.
const TIMEOUT: Duration = Duration::from_secs(20);

fn connect(broker: &TestBroker) -> TcpStream {
    let stream = TcpStream::connect(broker.bootstrap()).expect("connected");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    stream
}

/// Reads the next response and returns its size.
fn read_response_size(stream: &mut TcpStream) -> usize {
    let mut length = [0; 4];
    stream.read_exact(&mut length).expect("a length in time");
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut frame).expect("a frame in time");
    frame.len()
}

#[test]
fn stalled_senders_are_disconnected_when_others_wait_for_memory() {
    let broker = TestBroker::start_with(&[("verdict.inflight.bytes", "1000000")]);
    let mut stalled: Vec<TcpStream> = (0..6).map(|_| connect(&broker)).collect();
    let request = Request::ApiVersions(ApiVersionsRequest::default());
    // A smaller request would not wait for memory. The broker ignores the trailing bytes.
    let mut request = client::encode_request(&request, 2, 1, None).expect("encodable").to_vec();
    request.resize(100_004, 0);
    request[..4].copy_from_slice(&100_000_u32.to_be_bytes());
    for stream in &mut stalled {
        stream.write_all(&request[..90_000]).expect("written");
    }
    let mut other = connect(&broker);
    for _ in 0..10 {
        other.write_all(&request).expect("written");
        read_response_size(&mut other);
    }
}

/// Encodes a Fetch request for up to `max_bytes` of partition 0.
fn fetch(max_bytes: i32) -> bytes::Bytes {
    let partition = FetchPartition::default()
        .with_partition(0)
        .with_current_leader_epoch(-1)
        .with_fetch_offset(0)
        .with_partition_max_bytes(max_bytes);
    let topic = FetchTopic::default()
        .with_topic(KafkaString::from("large".to_owned()))
        .with_partitions(vec![partition]);
    let fetch = FetchRequestData::default()
        .with_replica_id(-1)
        .with_max_wait_ms(100)
        .with_min_bytes(1)
        .with_max_bytes(max_bytes)
        .with_topics(vec![topic]);
    client::encode_request(&Request::Fetch(fetch), 12, 1, Some("reader")).expect("encodable")
}

#[tokio::test]
async fn stalled_consumers_are_disconnected_when_others_wait_for_memory() {
    let broker = TestBroker::start_with(&[("verdict.inflight.bytes", "30000000")]);
    let mut config = ClientConfig::new();
    let producer: FutureProducer =
        config.set("bootstrap.servers", broker.bootstrap()).create().expect("a producer");
    for _ in 0..32 {
        let payload = vec![7; 900_000];
        let record = FutureRecord::<(), [u8]>::to("large").payload(&payload).partition(0);
        producer.send(record, TIMEOUT).await.expect("written");
    }
    // These responses are larger than the socket buffers.
    let mut stalled: Vec<TcpStream> = (0..4).map(|_| connect(&broker)).collect();
    for stream in &mut stalled {
        stream.write_all(&fetch(25_000_000)).expect("written");
    }
    let taken = tokio::task::spawn_blocking(move || {
        let mut other = connect(&broker);
        other.write_all(&fetch(5_000_000)).expect("written");
        read_response_size(&mut other)
    });
    assert!(taken.await.expect("no panic") > 4_000_000);
}
