//! The benchmark topic. Finds the broker that serves each partition by sending it a request,
//! instead of relying on the metadata.

use std::time::Duration;

use bytes::Bytes;
use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequestData, ListOffsetsTopic,
};
use kacrab_protocol::generated::{PartitionProduceData, ProduceRequestData, TopicProduceData};
use tokio::time::{Instant, sleep};
use verdict_client::{Client, ClientError, Producer, check, unexpected};
use verdict_core::batch::BatchBuilder;
use verdict_core::wire::{Request, Response};
use verdict_torture::local_cluster::{BrokerProcess, LocalCluster};
use verdict_transport::clock;

pub(super) const TOPIC: &str = "bench";
pub(super) const RECORD_BYTES: usize = 100;

const LIST_OFFSETS_VERSION: i16 = 6;
const LATEST: i64 = -1;
/// The time to wait for partitions to get a leader, and the polling interval.
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) async fn connect(broker: &BrokerProcess) -> Result<Client, ClientError> {
    let mut client = Client::connect(&broker.address(), "bench").await?;
    client.set_request_timeout(TIMEOUT);
    Ok(client)
}

/// Creates the topic and returns the partitions that each broker serves.
pub(super) async fn create(
    cluster: &LocalCluster,
    partitions: i32,
) -> Result<Vec<Vec<i32>>, ClientError> {
    Producer::create_topic(&mut connect(&cluster.brokers[0]).await?, TOPIC, partitions).await?;
    until_served(&cluster.brokers, (0..partitions).collect()).await
}

/// Waits until these brokers serve all `missing` partitions, and returns the partitions of each
/// broker.
pub(super) async fn until_served(
    brokers: &[BrokerProcess],
    mut missing: Vec<i32>,
) -> Result<Vec<Vec<i32>>, ClientError> {
    let start = Instant::now();
    let mut all = vec![Vec::new(); brokers.len()];
    while start.elapsed() < TIMEOUT {
        for (broker, partitions) in brokers.iter().zip(&mut all) {
            partitions.extend(served(broker, &missing).await?);
            partitions.sort_unstable();
            missing.retain(|partition| partitions.binary_search(partition).is_err());
        }
        if missing.is_empty() {
            return Ok(all);
        }
        sleep(POLL_INTERVAL).await;
    }
    Err(ClientError::Protocol(format!(
        "timed out waiting for {} partitions to get a leader",
        missing.len()
    )))
}

async fn served(broker: &BrokerProcess, partitions: &[i32]) -> Result<Vec<i32>, ClientError> {
    let partitions = partitions.iter().map(|index| {
        let partition = ListOffsetsPartition::default().with_partition_index(*index);
        partition.with_current_leader_epoch(-1).with_timestamp(LATEST)
    });
    let topic = ListOffsetsTopic::default().with_name(name()).with_partitions(partitions.collect());
    let request = ListOffsetsRequestData::default().with_replica_id(-1).with_topics(vec![topic]);
    match connect(broker).await?.call(LIST_OFFSETS_VERSION, &Request::ListOffsets(request)).await? {
        Response::ListOffsets(response) => {
            let all = response.topics.iter().flat_map(|topic| &topic.partitions);
            Ok(all.filter(|one| one.error_code == 0).map(|one| one.partition_index).collect())
        }
        other => Err(unexpected(&other)),
    }
}

/// Builds a Produce request with `records` records for each partition.
pub(super) fn produce(partitions: &[i32], records: usize) -> ProduceRequestData {
    let batch = batch(records);
    let partitions = partitions.iter().map(|index| {
        PartitionProduceData::default().with_index(*index).with_records(Some(batch.clone()))
    });
    let topic =
        TopicProduceData::default().with_name(name()).with_partition_data(partitions.collect());
    ProduceRequestData::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![topic])
}

/// Checks that no partition of a Produce response has an error.
pub(super) fn check_produce_response(response: &Response) -> Result<(), ClientError> {
    let Response::Produce(response) = response else { return Err(unexpected(response)) };
    let mut all = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    all.try_for_each(|partition| check(partition.error_code))
}

fn batch(records: usize) -> Bytes {
    let mut builder = BatchBuilder::new(clock::wall_ms());
    let mut value = [0; RECORD_BYTES];
    for _ in 0..records {
        fastrand::fill(&mut value);
        builder.push(None, Some(&value), &[]);
    }
    builder.build().bytes().clone()
}

fn name() -> KafkaString {
    KafkaString::from(TOPIC.to_owned())
}
