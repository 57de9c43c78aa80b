//! Sends the console's requests to all brokers of a cluster, as the inter-broker principal.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kacrab_protocol::generated::{DescribeLogDirsRequestData, MetadataRequestData};
use tokio::time::timeout;
use verdict_client::Client;
use verdict_core::cluster::{Departure, KnownBroker, NodeId};
use verdict_core::error::ErrorCode;
use verdict_core::types::TopicPartition;
use verdict_core::wire::{Request, Response, code_name};

use crate::cluster::InterBrokerConfig;
use crate::network::connection::ConnectionContext;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// The reason why the console cannot show another broker's part of the cluster.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum ClusterError {
    #[error("this broker has not joined its cluster")]
    NotJoined,
    #[error("the other brokers did not respond in time")]
    TimedOut,
    #[error("broker {0} did not respond: {1}")]
    Unreachable(NodeId, String),
    #[error("broker {0} responded with {name}", name = code_name(*.1))]
    Rejected(NodeId, i16),
    #[error("the inter-broker principal lacks Describe or Read permissions; add it to super.users")]
    Denied,
}

/// Sends a request, and returns the body of its response.
macro_rules! call {
    ($client:expr, $node:expr, $api:ident $version:literal, $request:expr) => {
        match $client.call($node, $version, &verdict_core::wire::Request::$api($request)).await? {
            verdict_core::wire::Response::$api(body) => body,
            _ => unreachable!("the client decodes the response to its request"),
        }
    };
}
pub(super) use call;

pub(super) type Leaders = Arc<BTreeMap<TopicPartition, NodeId>>;

/// The result of [`ClusterClient::probe`] for one broker.
#[derive(Clone, Debug)]
pub(super) enum ProbeResult {
    /// `was_isolated` is from before the request. The metadata also marks a drained broker as isolated.
    Responded { is_drained: bool, was_isolated: bool },
    /// After a later departure, the failure says nothing about the broker's current process.
    Failed { error: ClusterError, last_departure: Option<Departure> },
}

/// Turns the failure of one broker into an empty result, so that the data of the others remains.
/// [`ClusterClient::failures`] has the cause.
pub(super) fn or_empty<T: Default>(result: Result<T, ClusterError>) -> Result<T, ClusterError> {
    match result {
        Err(ClusterError::Unreachable(..) | ClusterError::Rejected(..)) => Ok(T::default()),
        other => other,
    }
}

/// Connections to the live brokers, and the leaders of all partitions.
pub(super) struct ClusterClient {
    config: InterBrokerConfig,
    brokers: Vec<KnownBroker>,
    connections: BTreeMap<NodeId, Client>,
    pub(super) leaders: Leaders,
    /// The brokers whose data is incomplete. A page waits only once for one that does not respond.
    pub(super) failures: BTreeMap<NodeId, ClusterError>,
}

impl ClusterClient {
    pub(super) async fn connect(
        context: &ConnectionContext,
        config: &InterBrokerConfig,
    ) -> Result<Self, ClusterError> {
        let known = context.inspect(|view| (view.config().node_id, view.known_brokers())).await;
        let (own, mut brokers) = known.ok_or(ClusterError::NotJoined)?;
        brokers.retain(|it| it.is_member);
        let mut client = Self {
            config: config.clone(),
            brokers,
            connections: BTreeMap::new(),
            leaders: Leaders::default(),
            failures: BTreeMap::new(),
        };
        let mut leaders = BTreeMap::new();
        let request = MetadataRequestData::default().with_topics(None);
        for topic in call!(client, own, Metadata 9, request).topics {
            let name = topic.name.unwrap_or_default();
            for partition in topic.partitions {
                let key = TopicPartition::new(name.as_str(), partition.partition_index);
                leaders.insert(key, partition.leader_id);
            }
        }
        client.leaders = Arc::new(leaders);
        Ok(client)
    }

    /// Asks all brokers at once, so that several silent ones delay a page no longer than one does.
    pub(super) async fn probe(&mut self) -> BTreeMap<NodeId, ProbeResult> {
        let probes = self.brokers.iter().map(|broker| {
            let (node, was_isolated, last_departure) =
                (broker.registration.id, broker.is_isolated, broker.departure);
            let mut client = self.with_own_connections();
            async move {
                let result = match client.is_drained(node).await {
                    Ok(is_drained) => ProbeResult::Responded { is_drained, was_isolated },
                    Err(error) => ProbeResult::Failed { error, last_departure },
                };
                (node, result, client)
            }
        });
        let mut results = BTreeMap::new();
        for (node, result, client) in join_all(probes.collect::<Vec<_>>()).await {
            self.connections.extend(client.connections);
            self.failures.extend(client.failures);
            results.insert(node, result);
        }
        results
    }

    async fn is_drained(&mut self, node: NodeId) -> Result<bool, ClusterError> {
        let request = DescribeLogDirsRequestData::default().with_topics(Some(Vec::new()));
        Ok(call!(self, node, DescribeLogDirs 5, request).results.iter().any(|it| it.is_cordoned))
    }

    /// Returns a client that can send requests at the same time as this one.
    pub(super) fn with_own_connections(&self) -> Self {
        Self {
            config: self.config.clone(),
            brokers: self.brokers.clone(),
            connections: BTreeMap::new(),
            leaders: Arc::clone(&self.leaders),
            failures: self.failures.clone(),
        }
    }

    pub(super) fn nodes(&self) -> Vec<NodeId> {
        self.brokers.iter().map(|broker| broker.registration.id).collect()
    }

    pub(super) fn leader(&self, partition: &TopicPartition) -> Option<NodeId> {
        self.leaders.get(partition).copied().filter(|node| *node >= 0)
    }

    /// Returns the partitions of a leader in order.
    pub(super) fn led_by(&self, node: NodeId) -> Vec<TopicPartition> {
        let led = self.leaders.iter().filter(|(_, leader)| **leader == node);
        led.map(|(partition, _)| partition.clone()).collect()
    }

    /// Fails if the response would be incomplete for lack of a permission or of a loaded coordinator.
    pub(super) async fn call(
        &mut self,
        node: NodeId,
        version: i16,
        request: &Request,
    ) -> Result<Response, ClusterError> {
        let mut brokers = self.brokers.iter().map(|it| &it.registration);
        let broker = brokers.find(|it| it.id == node).ok_or(ClusterError::NotJoined)?;
        if let Some(failure @ ClusterError::Unreachable(..)) = self.failures.get(&node) {
            return Err(failure.clone());
        }
        let exchange = async {
            let mut connection = match self.connections.remove(&node) {
                Some(connection) => connection,
                None => self.config.connect(broker, "verdict-console").await?,
            };
            let response = connection.call(version, request).await?;
            self.connections.insert(node, connection);
            Ok::<_, verdict_client::ClientError>(response)
        };
        let result = match timeout(REQUEST_TIMEOUT, exchange).await {
            Ok(result) => result.map_err(|error| error.to_string()),
            Err(_) => Err("the request timed out".into()),
        };
        let response = result.map_err(|reason| {
            let failure = ClusterError::Unreachable(node, reason);
            self.failures.insert(node, failure.clone());
            failure
        })?;
        let mut failure = None;
        response.for_each_error(|code| match code.into() {
            ErrorCode::TopicAuthorizationFailed
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed
            | ErrorCode::TransactionalIdAuthorizationFailed => failure = Some(ClusterError::Denied),
            ErrorCode::CoordinatorLoadInProgress => {
                failure = Some(ClusterError::Rejected(node, code));
            }
            _ => {}
        });
        self.failures.extend(failure.clone().map(|it| (node, it)));
        failure.map_or(Ok(response), Err)
    }
}
