//! Looks up the leader of a partition or the coordinator of a transactional id or a group.

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::FindCoordinatorRequestData;
use kacrab_protocol::generated::metadata_request::{MetadataRequestData, MetadataRequestTopic};
use verdict_core::wire::{Request, Response};
use verdict_transport::listeners;

use super::{Client, ClientError, unexpected};

/// The last version of FindCoordinator that has a single key.
pub(super) const FIND_COORDINATOR_VERSION: i16 = 3;
const METADATA_VERSION: i16 = 9;

/// The destination of a request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Destination {
    /// The leader of this partition of this topic.
    Leader(String, i32),
    /// The coordinator of this transactional id.
    Coordinator(String),
    /// The coordinator of this group.
    Group(String),
}

impl Destination {
    pub(crate) fn leader(topic: &str, partition: i32) -> Self {
        Self::Leader(topic.to_owned(), partition)
    }
}

/// The id and address of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct BrokerAddress {
    pub(super) id: i32,
    pub(super) address: String,
}

impl BrokerAddress {
    fn new(id: i32, host: &KafkaString, port: i32) -> Option<Self> {
        let address = listeners::address(&(host.as_str().to_owned(), port.try_into().ok()?));
        Some(Self { id, address })
    }
}

pub(super) fn find_coordinator(transactional_id: &str) -> Request {
    const TRANSACTION: i8 = 1;
    Request::FindCoordinator(
        FindCoordinatorRequestData::default()
            .with_key(KafkaString::from(transactional_id.to_owned()))
            .with_key_type(TRANSACTION),
    )
}

pub(super) fn find_group_coordinator(group: &str) -> Request {
    Request::FindCoordinator(
        FindCoordinatorRequestData::default().with_key(group.to_owned().into()),
    )
}

/// Queries a broker for a destination. For a leader, returns all partitions of the topic that have
/// one.
pub(super) async fn look_up(
    client: &mut Client,
    to: &Destination,
) -> Result<Vec<(Destination, BrokerAddress)>, ClientError> {
    let request = match to {
        Destination::Leader(topic, _) => return leaders(client, topic).await,
        Destination::Coordinator(id) => find_coordinator(id),
        Destination::Group(id) => find_group_coordinator(id),
    };
    match client.call(FIND_COORDINATOR_VERSION, &request).await? {
        Response::FindCoordinator(found) => {
            let node = BrokerAddress::new(found.node_id, &found.host, found.port);
            let node = node.filter(|_| found.error_code == 0);
            Ok(node.map(|node| (to.clone(), node)).into_iter().collect())
        }
        other => Err(unexpected(&other)),
    }
}

async fn leaders(
    client: &mut Client,
    topic: &str,
) -> Result<Vec<(Destination, BrokerAddress)>, ClientError> {
    let name = KafkaString::from(topic.to_owned());
    let request = MetadataRequestData::default()
        .with_topics(Some(vec![MetadataRequestTopic::default().with_name(Some(name))]))
        .with_allow_auto_topic_creation(false);
    let response = match client.call(METADATA_VERSION, &Request::Metadata(request)).await? {
        Response::Metadata(response) => response,
        other => return Err(unexpected(&other)),
    };
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    let leaders = partitions.filter_map(|partition| {
        let broker =
            response.brokers.iter().find(|broker| broker.node_id == partition.leader_id)?;
        let node = BrokerAddress::new(broker.node_id, &broker.host, broker.port)?;
        Some((Destination::leader(topic, partition.partition_index), node))
    });
    Ok(leaders.collect())
}
