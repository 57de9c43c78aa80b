//! Tests that the state of a share group is read. `share-groups/make.py` generated the fixtures.

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::share_fetch_request::{FetchPartition, FetchTopic};
use kacrab_protocol::generated::{ShareFetchRequestData, describe_share_group_offsets_request};
use verdict_client::{Client, ClientSecurity};
use verdict_core::wire::{Request, Response, code_of};
use verdict_migrate::mirror::ClusterMirror;
use verdict_testkit::test_broker::TestBroker;

use super::buckets::ClusteredBroker;
use super::{FixtureBroker, open, unpack};

const GROUP: KafkaString = KafkaString::from_static("workers");
/// Apache Kafka stores a new start offset only with the next write.
const KAFKA_START: i64 = 0;

/// Repeats a request while the coordinators are loading.
async fn call(broker: &impl FixtureBroker, request: &Request) -> Response {
    let mut response = None;
    for _ in 0..100 {
        let mut client = Client::connect(&broker.bootstrap(), "test").await.expect("connected");
        match client.call(1, request).await.expect("a response") {
            succeeded if code_of(&succeeded) == 0 => return succeeded,
            failed => response = Some(failed),
        }
        tokio::time::sleep(std::time::Duration::from_millis(200)).await;
    }
    panic!("the request keeps failing: {response:?}");
}

/// Asserts the group's start offset, lag and config, and that it receives only the released records.
async fn assert_share_group(broker: &impl FixtureBroker, start: i64) {
    use describe_share_group_offsets_request as describe;
    let group = describe::DescribeShareGroupOffsetsRequestGroup::default()
        .with_group_id(GROUP)
        .with_topics(None);
    let data = describe::DescribeShareGroupOffsetsRequestData::default().with_groups(vec![group]);
    let response = call(broker, &Request::DescribeShareGroupOffsets(data)).await;
    let Response::DescribeShareGroupOffsets(data) = response else { panic!("{response:?}") };
    let topic = &data.groups[0].topics[0];
    assert_eq!((topic.partitions[0].start_offset, topic.partitions[0].lag), (start, 2));

    let partitions = vec![FetchPartition::default()];
    let data = ShareFetchRequestData {
        group_id: Some(GROUP),
        member_id: Some(KafkaString::from_static("member")),
        max_wait_ms: 10_000,
        max_bytes: 1 << 20,
        max_records: 10,
        batch_size: 10,
        topics: vec![
            FetchTopic::default().with_topic_id(topic.topic_id).with_partitions(partitions),
        ],
        ..Default::default()
    };
    let response = call(broker, &Request::ShareFetch(data)).await;
    let Response::ShareFetch(data) = response else { panic!("{response:?}") };
    let acquired = data.responses[0].partitions[0].acquired_records.iter();
    let acquired: Vec<_> =
        acquired.map(|it| (it.first_offset, it.last_offset, it.delivery_count)).collect();
    assert_eq!(acquired, [(1, 1, 2), (4, 4, 2)]);
    assert_eq!(data.acquisition_lock_timeout_ms, 45_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn share_group_is_read_from_a_directory() {
    assert_share_group(&open(|data| unpack("share-groups/killed", data)), 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn share_group_is_read_from_a_bucket() {
    let root = tempfile::tempdir().expect("a temporary directory");
    std::fs::create_dir(root.path().join("bucket")).expect("created");
    unpack("share-groups/bucket", &root.path().join("bucket"));
    assert_share_group(&ClusteredBroker::start(root.path()), 1).await;
}

fn import_from_kafka() -> TestBroker {
    let source = tempfile::tempdir().expect("a temporary directory");
    unpack("share-groups/kafka", source.path());
    open(|data| {
        super::importer(vec![source.path().to_owned()], data).run().expect("imported");
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn share_group_is_imported_from_kafka() {
    assert_share_group(&import_from_kafka(), KAFKA_START).await;
}

#[test]
fn share_group_is_mirrored() {
    let source = import_from_kafka();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let broker = open(|data| {
        let (from, target) = (source.bootstrap(), data.to_owned());
        let mirror = ClusterMirror { from, target, entry: ClientSecurity::default() };
        runtime.block_on(mirror.run(|| true, |_, _| {})).expect("copied");
    });
    runtime.block_on(assert_share_group(&broker, KAFKA_START));
}
