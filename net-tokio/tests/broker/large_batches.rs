//! Tests that the request scheduler's queuing of large batches affects only latency.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};

use bytes::Bytes;
use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::{
    CreatableTopic, CreateTopicsRequestData, PartitionProduceData, ProduceRequestData,
    TopicProduceData,
};
use verdict_core::batch::BatchBuilder;
use verdict_core::wire::{Request, Response, client};
use verdict_testkit::test_broker::TestBroker;

use crate::support::connection;

const PARTITIONS: i32 = 4;
const LARGE: usize = 300_000;
const SMALL: usize = 100;

fn broker(durability: &str, journal_bytes: &str) -> TestBroker {
    let broker = TestBroker::start_with(&[
        ("verdict.durability", durability),
        ("verdict.journal.bytes", journal_bytes),
        ("verdict.cache.bytes", "500000"),
    ]);
    let topic = CreatableTopic::default()
        .with_name(KafkaString::from_static("t"))
        .with_num_partitions(PARTITIONS)
        .with_replication_factor(1);
    let create =
        CreateTopicsRequestData::default().with_topics(vec![topic]).with_timeout_ms(20_000);
    let create = client::encode_request(&Request::CreateTopics(create), 5, 0, None);
    connection::round_trip(
        &mut connection::plain(&broker.bootstrap()),
        &create.expect("encodable"),
    )
    .expect("created");
    broker
}

/// Encodes a Produce request with one record from an idempotent producer.
fn produce(partition: i32, sequence: i32, bytes: usize, acks: i16) -> Bytes {
    let mut batch = BatchBuilder::new(-1).producer(7, 0, sequence);
    batch.push(None, Some(&vec![7; bytes]), &[]);
    let records = Some(batch.build().bytes().clone());
    let partition = PartitionProduceData::default().with_index(partition).with_records(records);
    let topic = TopicProduceData::default()
        .with_name(KafkaString::from_static("t"))
        .with_partition_data(vec![partition]);
    let data = ProduceRequestData::default()
        .with_acks(acks)
        .with_timeout_ms(20_000)
        .with_topic_data(vec![topic]);
    client::encode_produce(&data, 9, sequence, None).expect("encodable")
}

/// Reads the next Produce response and returns its error code and base offset.
fn read_produce_response(stream: &mut TcpStream) -> (i16, i64) {
    let frame = connection::frame(stream).expect("a response in time");
    let (_, response) = client::decode_response(0, 9, frame.into()).expect("a response");
    let Response::Produce(response) = response else { panic!("unexpected response type") };
    let partition = &response.responses[0].partition_responses[0];
    (partition.error_code, partition.base_offset)
}

#[test]
fn writes_that_outpace_the_journal_succeed_in_order_and_survive_a_crash() {
    const SENT: i32 = 60;
    for durability in ["fsync", "os"] {
        // Three large batches fill a journal of this size.
        let mut broker = broker(durability, "1048576");
        let address = &broker.bootstrap();
        std::thread::scope(|scope| {
            for partition in 0..PARTITIONS {
                scope.spawn(move || {
                    let mut stream = connection::plain(address);
                    for sequence in 0..SENT {
                        let bytes = if sequence % (partition + 1) == 0 { SMALL } else { LARGE };
                        stream.write_all(&produce(partition, sequence, bytes, -1)).expect("sent");
                    }
                    for offset in 0..SENT {
                        assert_eq!(
                            read_produce_response(&mut stream),
                            (0, offset.into()),
                            "{durability}"
                        );
                    }
                });
            }
        });
        broker.crash();
        let mut stream = connection::plain(address);
        for partition in 0..PARTITIONS {
            stream.write_all(&produce(partition, SENT, LARGE, -1)).expect("sent");
            assert_eq!(read_produce_response(&mut stream), (0, SENT.into()), "{durability}");
        }
    }
}

#[test]
fn acks_0_records_are_stored_when_the_producer_disconnects_immediately() {
    let broker = broker("fsync", "67108864");
    for partition in 0..PARTITIONS {
        let bytes = |sequence| if sequence < 30 { LARGE } else { SMALL };
        let all: Vec<_> = (0..60).map(|at| produce(partition, at, bytes(at), 0)).collect();
        let mut stream = connection::plain(&broker.bootstrap());
        stream.write_all(&all.concat()).expect("sent");
        stream.shutdown(Shutdown::Write).expect("hung up");
        assert_eq!(stream.read(&mut [0]).expect("the broker closes the connection"), 0);
        // The node may handle the disconnect slightly later, so retry.
        let mut stream = connection::plain(&broker.bootstrap());
        let follows = (0..100).any(|_| {
            stream.write_all(&produce(partition, 60, LARGE, -1)).expect("sent");
            read_produce_response(&mut stream) == (0, 60)
        });
        assert!(follows);
    }
}
