//! Tests the requests that are large for the broker's memory limit.

use std::net::TcpStream;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::fetch_request::{FetchPartition, FetchTopic};
use kacrab_protocol::generated::list_offsets_request::ListOffsetsTopic;
use kacrab_protocol::generated::offset_fetch_request::OffsetFetchRequestTopic;
use kacrab_protocol::generated::{
    DescribeGroupsRequestData, FetchRequestData, ListOffsetsRequestData, MetadataRequestData,
    OffsetFetchRequestData, PartitionProduceData, ProduceRequestData, TopicProduceData,
};
use verdict_core::batch::{BatchBuilder, Compression, recompressed};
use verdict_core::in_memory::requests::{creatable_topic, create_topics};
use verdict_core::wire::{Request, Response, client};
use verdict_testkit::fault_injection::{Fault, FaultyBroker};
use verdict_testkit::test_broker::TestBroker;

use crate::support::{TIMEOUT, connection};

const MIB: usize = 1 << 20;
const MESSAGE_TOO_LARGE: i16 = 10;
const TOPIC: KafkaString = KafkaString::from_static("t");

/// Starts a broker that keeps requests of up to 8 MiB, with a topic that allows any record.
fn broker() -> (TestBroker, TcpStream) {
    let broker = TestBroker::start_with(&[
        ("verdict.memory.bytes", "67108864"),
        ("max.decompressed.message.bytes", "8388608"),
        ("verdict.inflight.bytes", "1048576"),
        ("verdict.journal.bytes", "1048576"),
    ]);
    let mut stream = connection::plain(&broker.bootstrap());
    let topic = creatable_topic("t", 3, &[("max.message.bytes", "100000000")]);
    call(&mut stream, 5, &create_topics(vec![topic])).expect("a response");
    (broker, stream)
}

fn call(stream: &mut TcpStream, version: i16, request: &Request) -> std::io::Result<Vec<u8>> {
    connection::round_trip(
        stream,
        &client::encode_request(request, version, 0, None).expect("valid"),
    )
}

/// Writes a record of each size to a partition of its own, and returns the error codes.
fn produce(stream: &mut TcpStream, version: i16, codec: Compression, sizes: &[usize]) -> Vec<i16> {
    let batches = sizes.iter().map(|bytes| {
        let mut batch = BatchBuilder::new(-1);
        batch.push(None, Some(&vec![7; *bytes]), &[]);
        batch
    });
    produce_batches(stream, version, codec, batches)
}

fn produce_batches(
    stream: &mut TcpStream,
    version: i16,
    codec: Compression,
    batches: impl IntoIterator<Item = BatchBuilder>,
) -> Vec<i16> {
    let partitions = (0..).zip(batches).map(|(index, batch)| {
        let records =
            Some(recompressed(&batch.build(), codec, None).expect("valid").bytes().clone());
        PartitionProduceData::default().with_index(index).with_records(records)
    });
    let topic =
        TopicProduceData::default().with_name(TOPIC).with_partition_data(partitions.collect());
    let data = ProduceRequestData::default().with_acks(-1).with_timeout_ms(600_000);
    let request = client::encode_produce(&data.with_topic_data(vec![topic]), version, 0, None);
    let frame = connection::round_trip(stream, &request.expect("valid")).expect("a response");
    let (_, response) = client::decode_response(0, version, frame.into()).expect("valid");
    let Response::Produce(response) = response else { panic!("unexpected response type") };
    response.responses[0].partition_responses.iter().map(|it| it.error_code).collect()
}

#[test]
fn record_that_is_larger_than_the_journal_and_the_budget_is_stored() {
    let (_broker, mut stream) = broker();
    for codec in [Compression::None, Compression::Zstd] {
        assert_eq!(produce(&mut stream, 9, codec, &[7 * MIB, 100]), [0, 0]);
    }
}

#[test]
fn only_the_record_that_exceeds_the_memory_is_rejected() {
    let (_broker, mut stream) = broker();
    for (version, codec) in [(7, Compression::None), (9, Compression::None), (9, Compression::Zstd)]
    {
        assert_eq!(produce(&mut stream, version, codec, &[17 * MIB, 100]), [MESSAGE_TOO_LARGE, 0]);
    }
}

#[test]
fn request_that_could_never_fit_closes_its_connection() {
    let (_broker, mut stream) = broker();
    let request = |partitions: i32| {
        let topic = OffsetFetchRequestTopic::default().with_name(TOPIC);
        let topic = topic.with_partition_indexes((0..partitions).collect());
        Request::OffsetFetch(OffsetFetchRequestData::default().with_topics(Some(vec![topic])))
    };
    assert!(call(&mut stream, 5, &request(70_000)).is_ok());
    assert!(call(&mut stream, 5, &request(90_000)).is_err());
}

#[test]
fn waiting_fetches_do_not_keep_a_producer_waiting_for_memory() {
    let (broker, mut stream) = broker();
    // Each request is charged more than its budget.
    let partitions = (0..1_500).map(|_| FetchPartition::default().with_partition(2));
    let topic = FetchTopic::default().with_topic(TOPIC).with_partitions(partitions.collect());
    let fetch = FetchRequestData::default().with_max_wait_ms(i32::MAX).with_min_bytes(i32::MAX);
    let fetch = Request::Fetch(fetch.with_topics(vec![topic]));
    let _waiting = [0, 1].map(|_| {
        let mut stream = connection::plain(&broker.bootstrap());
        let request = client::encode_request(&fetch, 11, 0, None).expect("valid");
        std::io::Write::write_all(&mut stream, &request).expect("sent");
        stream
    });
    for _ in 0..5 {
        assert_eq!(produce(&mut stream, 9, Compression::None, &[2 * MIB]), [0]);
    }
}

#[test]
fn request_behind_a_waiting_fetch_keeps_no_other_waiting() {
    let (broker, mut stream) = broker();
    let topic = FetchTopic::default().with_topic(TOPIC).with_partitions(vec![Default::default()]);
    let fetch = FetchRequestData::default().with_max_wait_ms(i32::MAX).with_min_bytes(i32::MAX);
    let fetch = Request::Fetch(fetch.with_topics(vec![topic]));
    let topic =
        ListOffsetsTopic::default()
            .with_name(TOPIC)
            .with_partitions(vec![Default::default(); 1_500]);
    let list = ListOffsetsRequestData::default().with_replica_id(-1).with_topics(vec![topic]);
    let list = Request::ListOffsets(list);
    let _waiting = [(); 4].map(|()| {
        let mut stream = connection::plain(&broker.bootstrap());
        for (request, version) in [(&fetch, 11), (&list, 5)] {
            let request = client::encode_request(request, version, 0, None).expect("valid");
            std::io::Write::write_all(&mut stream, &request).expect("sent");
        }
        stream
    });
    for _ in 0..5 {
        assert_eq!(produce(&mut stream, 9, Compression::None, &[2 * MIB]), [0]);
        call(&mut stream, 5, &list).expect("a response");
    }
}

#[test]
fn batch_that_decompresses_to_more_than_the_largest_request_is_stored() {
    let (_broker, mut stream) = broker();
    let mut batch = BatchBuilder::new(-1);
    (0..14).for_each(|_| batch.push(None, Some(&vec![7; MIB]), &[]));
    assert_eq!(produce_batches(&mut stream, 9, Compression::Zstd, [batch]), [0]);
}

/// Sends DescribeGroups on a new connection, and does not read the response.
fn describe_groups(address: &str, count: usize, name_bytes: usize) -> TcpStream {
    let groups = (0..count).map(|at| format!("{at:0name_bytes$}").into()).collect();
    let request = Request::DescribeGroups(DescribeGroupsRequestData::default().with_groups(groups));
    let request = client::encode_request(&request, 4, 0, None).expect("valid");
    let mut stream = connection::plain(address);
    std::io::Write::write_all(&mut stream, &request).expect("sent");
    stream
}

#[test]
fn unread_description_of_many_groups_keeps_no_application_waiting() {
    let broker = TestBroker::start_with(&[("verdict.inflight.bytes", "1048576")]);
    // The response repeats the names, and is larger than the socket buffers.
    let mut tool = describe_groups(&broker.bootstrap(), 600, 30_000);
    tool.peek(&mut [0]).expect("the start of the response");

    let mut application = connection::plain(&broker.bootstrap());
    let metadata = Request::Metadata(MetadataRequestData::default());
    call(&mut application, 9, &metadata).expect("a response");
    // This request is larger than its budget.
    assert_eq!(produce(&mut application, 9, Compression::None, &[2 * MIB]).len(), 1);
    // The broker would have closed this connection if a request had waited for its memory.
    assert!(connection::frame(&mut tool).expect("the whole response").len() > 16 * MIB);
}

#[test]
fn waiting_description_of_many_groups_keeps_no_producer_waiting() {
    let broker = FaultyBroker::start_with(&[("verdict.inflight.bytes", "1048576")]);
    let fault = broker.fault(&Fault::at_request("DescribeGroups", "block"));
    // Both requests are charged more than its budget.
    let _tool = describe_groups(&broker.bootstrap(), 2_000, 20);
    assert!(broker.wait_for(fault, TIMEOUT).struck);
    let mut application = connection::plain(&broker.bootstrap());
    assert_eq!(produce(&mut application, 9, Compression::None, &[2 * MIB]).len(), 1);
}

#[test]
fn records_of_producers_that_close_without_acks_are_all_stored() {
    const PRODUCERS: usize = 8;
    const REQUESTS: usize = 30;
    let (broker, mut stream) = broker();
    let mut batch = BatchBuilder::new(-1);
    batch.push(None, Some(&vec![7; 400_000]), &[]);
    let partition =
        PartitionProduceData::default().with_records(Some(batch.build().bytes().clone()));
    let topic = TopicProduceData::default().with_name(TOPIC).with_partition_data(vec![partition]);
    let data = ProduceRequestData::default().with_acks(0).with_topic_data(vec![topic]);
    let request = client::encode_produce(&data, 9, 0, None).expect("valid");
    std::thread::scope(|scope| {
        for _ in 0..PRODUCERS {
            scope.spawn(|| {
                let mut stream = connection::plain(&broker.bootstrap());
                (0..REQUESTS)
                    .for_each(|_| std::io::Write::write_all(&mut stream, &request).expect("sent"));
                stream.shutdown(std::net::Shutdown::Write).expect("the stream is open");
                // The broker closes its side once it has handled the requests.
                assert!(connection::frame(&mut stream).is_err());
            });
        }
    });
    let frame = connection::round_trip(
        &mut stream,
        &client::encode_produce(&data.with_acks(-1), 9, 0, None).expect("valid"),
    );
    let (_, response) =
        client::decode_response(0, 9, frame.expect("a response").into()).expect("valid");
    let Response::Produce(response) = response else { panic!("unexpected response type") };
    assert_eq!(
        response.responses[0].partition_responses[0].base_offset,
        (PRODUCERS * REQUESTS) as i64
    );
}

#[test]
fn request_whose_batches_together_exceed_the_journal_is_stored() {
    let (_broker, mut stream) = broker();
    assert_eq!(produce(&mut stream, 9, Compression::None, &[900_000; 3]), [0; 3]);
}
