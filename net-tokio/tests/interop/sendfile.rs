//! Tests that consumers receive exactly the bytes in the segment files.

use std::fs::{self, OpenOptions};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::FetchRequestData;
use kacrab_protocol::generated::fetch_request::{FetchPartition, FetchTopic};
use rdkafka::ClientConfig;
use rdkafka::producer::{FutureProducer, FutureRecord};
use verdict_core::wire::{Request, Response, client};
use verdict_testkit::test_broker::TestBroker;

use crate::support::{TIMEOUT, connection};

const FETCH: i16 = 1;
const TOPIC: &str = "sent";
const RECORDS: u32 = 64;
const RECORD_BYTES: usize = 60_000;

fn fetch(from: i64) -> Bytes {
    let partition = FetchPartition::default()
        .with_partition(0)
        .with_current_leader_epoch(-1)
        .with_fetch_offset(from)
        .with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default()
        .with_topic(KafkaString::from(TOPIC.to_owned()))
        .with_partitions(vec![partition]);
    let request = FetchRequestData::default()
        .with_replica_id(-1)
        .with_max_wait_ms(100)
        .with_min_bytes(1)
        .with_max_bytes(8 << 20)
        .with_session_epoch(-1)
        .with_topics(vec![topic]);
    client::encode_request(&Request::Fetch(request), 12, 1, Some("sent")).expect("encodable")
}

/// Fetches the whole log, up to 1 MiB at a time. Returns an error if the broker closes the
/// connection.
fn consume(broker: &TestBroker) -> io::Result<Vec<u8>> {
    consume_over(connection::plain(&broker.bootstrap()))
}

fn consume_over(mut stream: impl Read + Write) -> io::Result<Vec<u8>> {
    let (mut all, mut next) = (Vec::new(), 0);
    while next < i64::from(RECORDS) {
        let frame = connection::round_trip(&mut stream, &fetch(next))?;
        let (_, response) = client::decode_response(FETCH, 12, frame.into()).expect("a response");
        let Response::Fetch(mut response) = response else { panic!("unexpected response type") };
        let bytes = response.records.remove(0).remove(0).concat();
        let batches = verdict_judge::history::parse_batches(bytes.clone().into());
        let last = batches.expect("whole batches").last().expect("some records").last;
        (next, all) = (last + 1, [all, bytes].concat());
    }
    Ok(all)
}

fn consumed(broker: &TestBroker) -> Vec<u8> {
    consume(broker).expect("the whole log")
}

async fn produce(broker: &TestBroker) {
    let producer: FutureProducer = ClientConfig::new()
        .set("bootstrap.servers", broker.bootstrap())
        .set("batch.size", "100000")
        .create()
        .expect("a producer");
    for number in 0..RECORDS {
        let payload: Vec<u8> = (0..RECORD_BYTES).map(|at| (at as u32 ^ number) as u8).collect();
        let record = FutureRecord::<(), _>::to(TOPIC).partition(0).payload(&payload);
        producer.send(record, TIMEOUT).await.expect("produced");
    }
}

fn segments(data: &Path) -> Vec<PathBuf> {
    let dir = fs::read_dir(data.join("sent-0")).expect("the log directory");
    let paths = dir.map(|entry| entry.expect("an entry").path());
    let mut logs: Vec<PathBuf> =
        paths.filter(|path| path.extension().is_some_and(|kind| kind == "log")).collect();
    logs.sort();
    logs
}

fn stored(data: &Path) -> Vec<u8> {
    segments(data).iter().flat_map(|path| fs::read(path).expect("a segment")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn consumer_receives_the_stored_bytes_from_memory_and_from_files() {
    let settings = [("log.segment.bytes", "1048576"), ("num.partitions", "1")];
    let mut broker = TestBroker::start_with(&settings);
    produce(&broker).await;
    let first = consumed(&broker);
    assert!(first.len() > RECORDS as usize * RECORD_BYTES);
    // A clean shutdown flushes everything, and the restarted broker has nothing cached.
    broker.restart();
    assert!(segments(broker.data()).len() > 3);
    for read in ["first read after the restart", "second read after the restart"] {
        assert!(consumed(&broker) == first, "{read}");
    }
    assert!(stored(broker.data()) == first);
}

#[tokio::test(flavor = "multi_thread")]
async fn tls_consumer_receives_the_same_bytes() {
    let (own, port) = (connection::store("server.pem"), crate::support::reserved_port());
    let mut broker = TestBroker::start_with(&[
        ("num.partitions", "1"),
        ("listeners", &format!("PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:{port}")),
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", own.to_str().expect("UTF-8")),
    ]);
    produce(&broker).await;
    broker.restart();
    let stream = connection::encrypted(&format!("127.0.0.1:{port}"), None).expect("encrypted");
    assert!(consume_over(stream).expect("the whole log") == consumed(&broker));
}

#[tokio::test(flavor = "multi_thread")]
async fn consumer_is_disconnected_when_segments_are_truncated_externally() {
    let settings = [("log.segment.bytes", "1048576"), ("num.partitions", "1")];
    let broker = TestBroker::start_with(&settings);
    produce(&broker).await;
    assert!(consume(&broker).is_ok());
    for path in segments(broker.data()) {
        let file = OpenOptions::new().write(true).open(path).expect("a segment");
        file.set_len(300_000).expect("cut");
    }
    let cut_off = consume(&broker).expect_err("the first segment is short");
    assert_eq!(cut_off.kind(), io::ErrorKind::UnexpectedEof);
}
