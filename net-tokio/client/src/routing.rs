//! Tracks which broker must get a request, and keeps the connections to the brokers.
//!
//! A [`Router`] sends no request by itself. Its caller decides when to look up a target and whether
//! to retry, because a client that records a history must see the outcome of every attempt.

use std::collections::BTreeMap;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::metadata_request::{MetadataRequestData, MetadataRequestTopic};
use kacrab_protocol::generated::{
    ErrorCode, FindCoordinatorRequestData, FindCoordinatorResponseData, MetadataResponseData,
};
use verdict_core::types::TopicPartition;
use verdict_core::wire::{Request, Response};
use verdict_transport::listeners;

use crate::{Client, ClientError, ClientSecurity, is_retriable};

/// The last version of FindCoordinator that has a single key.
pub const FIND_COORDINATOR_VERSION: i16 = 3;

/// The broker that must get a request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Target {
    /// The broker that the user named, at that address.
    Bootstrap,
    /// The controller, or any broker if the metadata names none.
    Controller,
    /// The broker with this id.
    Broker(i32),
    /// The leader of this partition.
    Leader(TopicPartition),
    /// The coordinator of this group.
    GroupCoordinator(String),
    /// The coordinator of this transactional id.
    TxnCoordinator(String),
}

impl Target {
    pub(crate) fn leader(topic: &str, partition: i32) -> Self {
        Self::Leader(TopicPartition::new(topic, partition))
    }

    /// Returns the Metadata or FindCoordinator request that finds this broker.
    #[must_use]
    pub fn lookup_request(&self) -> Request {
        let find_coordinator = |key: &String, key_type| {
            let data = FindCoordinatorRequestData::default().with_key(key.clone().into());
            Request::FindCoordinator(data.with_key_type(key_type))
        };
        match self {
            Self::GroupCoordinator(group) => find_coordinator(group, 0),
            Self::TxnCoordinator(id) => find_coordinator(id, 1),
            Self::Leader(partition) => metadata_request(Some(&[partition.topic.to_string()])),
            Self::Bootstrap | Self::Controller | Self::Broker(_) => metadata_request(Some(&[])),
        }
    }

    /// Returns whether a response of this broker has an error that a retry may resolve.
    #[must_use]
    pub fn must_retry(&self, response: &Response) -> bool {
        // Only a new leader or a coordinator may not know a topic that the metadata has.
        let lags = matches!(self, Self::Leader(_) | Self::TxnCoordinator(_));
        let mut must_retry = false;
        response.for_each_error(|code| {
            must_retry |=
                has_moved(code) && (lags || code != ErrorCode::UnknownTopicOrPartition.code());
        });
        must_retry
    }
}

/// Returns whether an error means that the request had no effect and may succeed later or elsewhere.
#[must_use]
pub fn has_moved(code: i16) -> bool {
    use ErrorCode::{FencedLeaderEpoch, NotController, OffsetNotAvailable};
    matches!(code.into(), FencedLeaderEpoch | NotController | OffsetNotAvailable)
        || is_retriable(&ClientError::Refused(code.into()))
}

/// Builds a Metadata request for the named topics, or for all topics. It creates no topic.
#[must_use]
pub fn metadata_request(names: Option<&[String]>) -> Request {
    let topic =
        |name: &String| MetadataRequestTopic::default().with_name(Some(name.clone().into()));
    let topics = names.map(|names| names.iter().map(topic).collect());
    let data = MetadataRequestData::default().with_topics(topics);
    Request::Metadata(data.with_allow_auto_topic_creation(false))
}

/// The known brokers, leaders and coordinators of a cluster, and one client's connections to them.
#[derive(Default)]
#[non_exhaustive]
pub struct Router {
    client_id: String,
    security: ClientSecurity,
    pub(crate) addresses: BTreeMap<i32, String>,
    pub(crate) routes: BTreeMap<Target, i32>,
    /// The connections without a request in flight, by address.
    pub(crate) idle: BTreeMap<String, Client>,
}

impl Router {
    pub(crate) fn new(client_id: &str, security: ClientSecurity) -> Self {
        Self { client_id: client_id.to_owned(), security, ..Self::default() }
    }

    /// Returns the id of a controller, leader or coordinator, if it is known.
    #[must_use]
    pub fn route(&self, to: &Target) -> Option<i32> {
        self.routes.get(to).copied()
    }

    /// Forgets a route that is out of date.
    pub fn invalidate(&mut self, to: &Target) {
        self.routes.remove(to);
    }

    /// Records the brokers, the controller and the leaders of a Metadata response.
    pub fn on_metadata(&mut self, response: &MetadataResponseData) {
        for broker in &response.brokers {
            self.add_broker(broker.node_id, &broker.host, broker.port);
        }
        let live = || response.brokers.iter().map(|broker| broker.node_id);
        if let Some(controller) = live().find(|id| *id == response.controller_id).or(live().min()) {
            self.routes.insert(Target::Controller, controller);
        }
        for topic in &response.topics {
            let name = topic.name.as_ref().map_or("", KafkaString::as_str);
            for partition in &topic.partitions {
                let target = Target::leader(name, partition.partition_index);
                if live().any(|id| id == partition.leader_id) {
                    self.routes.insert(target, partition.leader_id);
                } else {
                    self.invalidate(&target);
                }
            }
        }
    }

    /// Records the coordinator of a FindCoordinator response, unless the response has an error.
    pub fn on_coordinator(&mut self, to: &Target, found: &FindCoordinatorResponseData) {
        if found.error_code == 0 {
            self.add_broker(found.node_id, &found.host, found.port);
            self.routes.insert(to.clone(), found.node_id);
        }
    }

    pub(crate) fn add_broker(&mut self, id: i32, host: &KafkaString, port: i32) {
        let port = u16::try_from(port).unwrap_or(0);
        self.addresses.insert(id, listeners::address(&(host.to_string(), port)));
    }

    /// Takes the idle connection to an address, or opens one.
    pub(crate) async fn check_out(&mut self, address: &str) -> Result<Client, ClientError> {
        match self.idle.remove(address) {
            Some(client) => Ok(client),
            // Boxed, so that the state of the TLS handshake is not part of every request's future.
            None => {
                Box::pin(Client::connect_with_security(&self.security, address, &self.client_id))
                    .await
            }
        }
    }

    /// Sends a request once. After an error the connection is unusable, so it is not put back.
    pub(crate) async fn call(
        &mut self,
        address: String,
        version: i16,
        request: &Request,
    ) -> Result<Response, ClientError> {
        let mut client = self.check_out(&address).await?;
        let response = client.call(version, request).await?;
        self.idle.insert(address, client);
        Ok(response)
    }
}
