//! Setup for workloads: creates topics, finds coordinators and initializes producers.

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::{
    CreatableTopic, CreatePartitionsRequestData, CreatePartitionsTopic, CreateTopicsRequestData,
    ErrorCode, FindCoordinatorRequestData, InitProducerIdRequestData, MetadataRequestData,
    MetadataRequestTopic,
};
use verdict_core::types::IsolationLevel;
use verdict_core::wire::{Request, Response};

use super::reader::{BenchConsumer, FetchOptions};
use crate::connection::{BlockingConnection, BrokerEndpoint, ConnectionError, check, retry};
use crate::produce_template::ProducerIdentity;

/// The key types of FindCoordinator.
const GROUP: i8 = 0;
pub(super) const TRANSACTION: i8 = 1;
/// The transaction timeout in milliseconds.
const TRANSACTION_TIMEOUT_MS: i32 = 60_000;
/// The number of partitions to create per request. Apache Kafka writes at most 10,000 metadata
/// records for one request.
const PARTITIONS_PER_REQUEST: i32 = 5_000;

/// Creates a topic and waits until all its partitions can be fetched. In Apache Kafka, the metadata
/// names a leader some time before that broker has become the leader.
pub(super) fn create_topic(
    address: &BrokerEndpoint,
    topic: &str,
    partitions: i32,
) -> Result<(), ConnectionError> {
    let connection = &mut BlockingConnection::connect(address)?;
    let Response::CreateTopics(response) = connection.call(5, &topic_request(topic, partitions))?
    else {
        return Err(ConnectionError::Unexpected);
    };
    let code = response.topics.first().map_or(0, |topic| topic.error_code);
    if code != ErrorCode::TopicAlreadyExists.code() {
        check("CreateTopics", code)?;
    }
    let mut count = PARTITIONS_PER_REQUEST;
    while count < partitions {
        retry(|| check_leaders(connection, topic, count))?;
        count = partitions.min(count + PARTITIONS_PER_REQUEST);
        add_partitions(connection, topic, count)?;
    }
    retry(|| check_leaders(connection, topic, partitions))?;
    let options = FetchOptions {
        max_wait_ms: 0,
        ..FetchOptions::kafka_defaults(IsolationLevel::ReadUncommitted)
    };
    let mut reader =
        BenchConsumer::new(BlockingConnection::connect(address)?, topic, 0..partitions, options);
    retry(|| reader.fetch())?;
    Ok(())
}

pub(super) fn topic_request(topic: &str, partitions: i32) -> Request {
    let creatable = CreatableTopic::default()
        .with_name(KafkaString::from(topic.to_owned()))
        .with_num_partitions(partitions.min(PARTITIONS_PER_REQUEST))
        .with_replication_factor(1);
    let data =
        CreateTopicsRequestData::default().with_topics(vec![creatable]).with_timeout_ms(30_000);
    Request::CreateTopics(data)
}

fn add_partitions(
    connection: &mut BlockingConnection,
    topic: &str,
    count: i32,
) -> Result<(), ConnectionError> {
    let topic = CreatePartitionsTopic::default()
        .with_name(KafkaString::from(topic.to_owned()))
        .with_count(count)
        .with_assignments(None);
    let data =
        CreatePartitionsRequestData::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    let Response::CreatePartitions(response) =
        connection.call(2, &Request::CreatePartitions(data))?
    else {
        return Err(ConnectionError::Unexpected);
    };
    check("CreatePartitions", response.results.first().map_or(0, |result| result.error_code))
}

fn check_leaders(
    connection: &mut BlockingConnection,
    topic: &str,
    partitions: i32,
) -> Result<(), ConnectionError> {
    let requested =
        MetadataRequestTopic::default().with_name(Some(KafkaString::from(topic.to_owned())));
    let data = MetadataRequestData::default()
        .with_topics(Some(vec![requested]))
        .with_allow_auto_topic_creation(false);
    let Response::Metadata(response) = connection.call(9, &Request::Metadata(data))? else {
        return Err(ConnectionError::Unexpected);
    };
    let topic = response.topics.first().ok_or(ConnectionError::Unexpected)?;
    check("Metadata", topic.error_code)?;
    let with_leader = topic.partitions.iter().filter(|partition| partition.error_code == 0).count();
    if with_leader < usize::try_from(partitions).unwrap_or(0) {
        return check("Metadata", ErrorCode::LeaderNotAvailable.code());
    }
    Ok(())
}

/// Waits until a transactional id has a coordinator.
pub(super) fn find_transaction_coordinator(
    connection: &mut BlockingConnection,
    id: &str,
) -> Result<(), ConnectionError> {
    find_coordinator(connection, id, TRANSACTION)
}

/// Waits until a group has a coordinator.
pub(super) fn find_group_coordinator(
    connection: &mut BlockingConnection,
    group: &str,
) -> Result<(), ConnectionError> {
    find_coordinator(connection, group, GROUP)
}

fn find_coordinator(
    connection: &mut BlockingConnection,
    key: &str,
    kind: i8,
) -> Result<(), ConnectionError> {
    let request = coordinator_request(key, kind);
    retry(|| match connection.call(4, &request)? {
        Response::FindCoordinator(response) => {
            let code = response.coordinators.first().map_or(0, |found| found.error_code);
            check("FindCoordinator", code)
        }
        _ => Err(ConnectionError::Unexpected),
    })
}

pub(super) fn coordinator_request(key: &str, kind: i8) -> Request {
    let data = FindCoordinatorRequestData::default()
        .with_key_type(kind)
        .with_coordinator_keys(vec![KafkaString::from(key.to_owned())]);
    Request::FindCoordinator(data)
}

/// Initializes a producer, which is transactional if `transactional_id` is set.
pub(super) fn init_producer(
    connection: &mut BlockingConnection,
    transactional_id: Option<&str>,
) -> Result<ProducerIdentity, ConnectionError> {
    if let Some(id) = transactional_id {
        find_transaction_coordinator(connection, id)?;
    }
    let request = init_request(transactional_id);
    retry(|| identity_of(connection.call(5, &request)?))
}

pub(super) fn init_request(transactional_id: Option<&str>) -> Request {
    let data = InitProducerIdRequestData::default()
        .with_transactional_id(transactional_id.map(|id| KafkaString::from(id.to_owned())))
        .with_transaction_timeout_ms(TRANSACTION_TIMEOUT_MS)
        .with_producer_id(-1)
        .with_producer_epoch(-1);
    Request::InitProducerId(data)
}

/// Extracts the producer id and epoch from an InitProducerId or EndTxn response.
pub(super) fn identity_of(response: Response) -> Result<ProducerIdentity, ConnectionError> {
    let (api, code, producer_id, producer_epoch) = match response {
        Response::InitProducerId(it) => {
            ("InitProducerId", it.error_code, it.producer_id, it.producer_epoch)
        }
        Response::EndTxn(it) => ("EndTxn", it.error_code, it.producer_id, it.producer_epoch),
        _ => return Err(ConnectionError::Unexpected),
    };
    check(api, code).map(|()| ProducerIdentity { producer_id, producer_epoch })
}
