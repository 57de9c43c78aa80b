//! Administrators get the same answers whichever member they ask, also when they ask all at once.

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

use crate::TIMEOUT;
use crate::cluster::{Crowd, PARTITIONS, TOPIC};

/// Often enough that some of the requests race.
const RACES: i32 = 10;

/// A connection to each member, once it knows the topic and so all who joined before it.
async fn clients(crowd: &Crowd) -> Vec<Client> {
    let request = Request::Metadata(MetadataRequestData::default().with_topics(None));
    let mut clients = Vec::new();
    for address in crowd.bootstrap().split(',') {
        let mut client = Client::connect(address, "admin").await.expect("it listens");
        let known = async {
            while let Ok(Response::Metadata(data)) = client.call(9, &request).await
                && data.topics.is_empty()
            {
                sleep(Duration::from_millis(20)).await;
            }
        };
        timeout(TIMEOUT, known).await.expect("it hears of the topic");
        clients.push(client);
    }
    clients
}

async fn ask_all(clients: &mut [Client], version: i16, request: Request) -> Vec<Response> {
    let answers = join_all(clients.iter_mut().map(|client| client.call(version, &request))).await;
    answers.into_iter().map(|answer| answer.expect("answered")).collect()
}

/// One has succeeded, and the others are told one of these.
fn assert_one_won(answers: &[Response], losses: &[ErrorCode]) {
    let codes = answers.iter().map(|answer| match answer {
        Response::CreateTopics(data) => data.topics[0].error_code,
        Response::CreatePartitions(data) => data.results[0].error_code,
        other => panic!("{other:?}"),
    });
    let lost: Vec<_> = codes.filter(|code| *code != 0).map(ErrorCode::from).collect();
    assert_eq!(lost.len(), answers.len() - 1, "{lost:?}");
    assert!(lost.iter().all(|code| losses.contains(code)), "{lost:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn all_members_name_the_same_controller_and_the_same_voters() {
    let crowd = Crowd::start().await;
    let mut clients = clients(&crowd).await;
    let log = TopicData::default()
        .with_topic_name(KafkaString::from_static("__cluster_metadata"))
        .with_partitions(vec![PartitionData::default()]);
    for (version, request) in [
        (9, Request::Metadata(MetadataRequestData::default())),
        (0, Request::DescribeCluster(DescribeClusterRequestData::default())),
        (2, Request::DescribeQuorum(DescribeQuorumRequestData::default().with_topics(vec![log]))),
    ] {
        for answer in ask_all(&mut clients, version, request).await {
            let named = match &answer {
                Response::Metadata(data) => (data.controller_id, data.brokers.len()),
                Response::DescribeCluster(data) => (data.controller_id, data.brokers.len()),
                Response::DescribeQuorum(data) => {
                    let quorum = &data.topics[0].partitions[0];
                    assert_eq!(data.nodes.len(), quorum.current_voters.len());
                    (quorum.leader_id, quorum.current_voters.len())
                }
                other => panic!("{other:?}"),
            };
            assert_eq!(named, (1, 3), "{answer:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn who_loses_the_race_for_a_topic_is_told_that_it_exists() {
    let crowd = Crowd::start().await;
    let mut clients = clients(&crowd).await;
    for race in 0..RACES {
        let topic = CreatableTopic::default()
            .with_name(KafkaString::from(format!("race-{race}")))
            .with_num_partitions(1)
            .with_replication_factor(1);
        let request = CreateTopicsRequestData::default().with_topics(vec![topic]);
        let answers = ask_all(&mut clients, 5, Request::CreateTopics(request)).await;
        assert_one_won(&answers, &[ErrorCode::TopicAlreadyExists]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn who_loses_the_race_for_another_change_is_told_to_ask_again() {
    let crowd = Crowd::start().await;
    let mut clients = clients(&crowd).await;
    for race in 1..=RACES {
        let topic = CreatePartitionsTopic::default()
            .with_name(KafkaString::from_static(TOPIC))
            .with_count(PARTITIONS + race)
            .with_assignments(None);
        let request = CreatePartitionsRequestData::default().with_topics(vec![topic]);
        let request = Request::CreatePartitions(request.with_timeout_ms(30_000));
        let answers = ask_all(&mut clients, 3, request).await;
        // The second is for one that came too late to race.
        assert_one_won(&answers, &[ErrorCode::NotController, ErrorCode::InvalidPartitions]);
    }
}
