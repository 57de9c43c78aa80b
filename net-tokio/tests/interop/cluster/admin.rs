//! Tests that admin clients get consistent responses from every broker, including for concurrent
//! requests.

use std::time::Duration;

use futures_util::future::join_all;
use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::describe_quorum_request::{PartitionData, TopicData};
use kacrab_protocol::generated::{
    CreatableTopic, CreatePartitionsRequestData, CreatePartitionsTopic, CreateTopicsRequestData,
    DescribeClusterRequestData, DescribeQuorumRequestData, ErrorCode, MetadataRequestData,
};
use tokio::time::{sleep, timeout};
use verdict_client::Client;
use verdict_core::wire::{Request, Response};

use super::TIMEOUT;
use super::test_cluster::{PARTITIONS, TOPIC, TestCluster};

/// Enough rounds that some of the requests race.
const RACES: i32 = 10;

/// Connects to each broker and waits until it knows the topic, and therefore all brokers that
/// joined before the topic was created.
async fn clients(cluster: &TestCluster) -> Vec<Client> {
    let request = Request::Metadata(MetadataRequestData::default().with_topics(None));
    let mut clients = Vec::new();
    for address in cluster.bootstrap().split(',') {
        let mut client = Client::connect(address, "admin").await.expect("the broker is listening");
        let known = async {
            while let Ok(Response::Metadata(data)) = client.call(9, &request).await
                && data.topics.is_empty()
            {
                sleep(Duration::from_millis(20)).await;
            }
        };
        timeout(TIMEOUT, known).await.expect("the broker learns of the topic");
        clients.push(client);
    }
    clients
}

async fn call_all(clients: &mut [Client], version: i16, request: Request) -> Vec<Response> {
    let responses = join_all(clients.iter_mut().map(|client| client.call(version, &request))).await;
    responses.into_iter().map(|response| response.expect("answered")).collect()
}

/// Asserts that exactly one request succeeded and that the others failed with one of `losses`.
fn assert_one_won(responses: &[Response], losses: &[ErrorCode]) {
    let codes = responses.iter().map(|response| match response {
        Response::CreateTopics(data) => data.topics[0].error_code,
        Response::CreatePartitions(data) => data.results[0].error_code,
        other => panic!("{other:?}"),
    });
    let lost: Vec<_> = codes.filter(|code| *code != 0).map(ErrorCode::from).collect();
    assert_eq!(lost.len(), responses.len() - 1, "{lost:?}");
    assert!(lost.iter().all(|code| losses.contains(code)), "{lost:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn all_brokers_report_the_same_controller_and_voters() {
    let cluster = TestCluster::start().await;
    let mut clients = clients(&cluster).await;
    let log = TopicData::default()
        .with_topic_name(KafkaString::from_static("__cluster_metadata"))
        .with_partitions(vec![PartitionData::default()]);
    for (version, request) in [
        (9, Request::Metadata(MetadataRequestData::default())),
        (0, Request::DescribeCluster(DescribeClusterRequestData::default())),
        (2, Request::DescribeQuorum(DescribeQuorumRequestData::default().with_topics(vec![log]))),
    ] {
        for response in call_all(&mut clients, version, request).await {
            let named = match &response {
                Response::Metadata(data) => (data.controller_id, data.brokers.len()),
                Response::DescribeCluster(data) => (data.controller_id, data.brokers.len()),
                Response::DescribeQuorum(data) => {
                    let quorum = &data.topics[0].partitions[0];
                    assert_eq!(data.nodes.len(), quorum.current_voters.len());
                    (quorum.leader_id, quorum.current_voters.len())
                }
                other => panic!("{other:?}"),
            };
            assert_eq!(named, (1, 3), "{response:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn losing_create_topics_race_returns_topic_already_exists() {
    let cluster = TestCluster::start().await;
    let mut clients = clients(&cluster).await;
    for race in 0..RACES {
        let topic = CreatableTopic::default()
            .with_name(KafkaString::from(format!("race-{race}")))
            .with_num_partitions(1)
            .with_replication_factor(1);
        let request = CreateTopicsRequestData::default().with_topics(vec![topic]);
        let responses = call_all(&mut clients, 5, Request::CreateTopics(request)).await;
        assert_one_won(&responses, &[ErrorCode::TopicAlreadyExists]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn losing_create_partitions_race_returns_not_controller() {
    let cluster = TestCluster::start().await;
    let mut clients = clients(&cluster).await;
    for race in 1..=RACES {
        let topic = CreatePartitionsTopic::default()
            .with_name(KafkaString::from_static(TOPIC))
            .with_count(PARTITIONS + race)
            .with_assignments(None);
        let request = CreatePartitionsRequestData::default().with_topics(vec![topic]);
        let request = Request::CreatePartitions(request.with_timeout_ms(30_000));
        let responses = call_all(&mut clients, 3, request).await;
        // `InvalidPartitions` is the error for a request that arrived after the race was decided.
        assert_one_won(&responses, &[ErrorCode::NotController, ErrorCode::InvalidPartitions]);
    }
}
