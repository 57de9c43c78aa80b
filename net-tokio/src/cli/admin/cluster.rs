//! Sends each request to the right broker, and retries it while leaders and coordinators move.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::time::Duration;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::metadata_request::MetadataRequestTopic;
use kacrab_protocol::generated::metadata_response::MetadataResponseTopic;
use kacrab_protocol::generated::{
    ApiKey, ErrorCode, FindCoordinatorRequestData, MetadataRequestData, ProduceRequestData,
};
use tokio::time::{Instant, sleep};
use verdict_client::consumer::ClusterReader;
use verdict_client::{ClientError, ClientSecurity};
use verdict_core::error::is_retriable;
use verdict_core::types::TopicPartition;
use verdict_core::wire::{Request, Response, code_name};
use verdict_transport::listeners;

use super::settings::{ConnectionSettings, connection_error};
use super::{failure, text};
use crate::cli::CliError;

const BACKOFF: Duration = Duration::from_millis(50);
/// How long a topic may be unknown, because a broker has not yet learned of its creation.
const NEW_TOPIC_DELAY: Duration = Duration::from_secs(1);

/// Sends a request with [`Cluster::call`] and returns the response of the same API.
macro_rules! call {
    ($cluster:expr, $to:expr, $api:ident $version:literal, $data:expr) => {{
        let request = verdict_core::wire::Request::$api($data);
        match $cluster
            .call($to, $version, &$crate::cli::admin::cluster::Message::Request(&request))
            .await?
        {
            verdict_core::wire::Response::$api(response) => response,
            _ => unreachable!("a response is decoded as the API of its request"),
        }
    }};
}
pub(super) use call;

/// The broker that must get a request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Target {
    /// The broker that the user named, at that address.
    Bootstrap,
    Controller,
    Broker(i32),
    Leader(TopicPartition),
    GroupCoordinator(String),
    TxnCoordinator(String),
}

/// A request. Produce has its own form, in which the batches are not decoded.
pub(super) enum Message<'a> {
    Request(&'a Request),
    Produce(&'a ProduceRequestData),
}

/// The connections to a cluster.
pub(super) struct Cluster {
    reader: ClusterReader,
    security: ClientSecurity,
    routes: BTreeMap<Target, i32>,
    brokers: BTreeSet<i32>,
    pub(super) timeout: Duration,
}

/// Returns an error that names `subject` unless `code` is 0.
pub(super) fn check(
    subject: impl Display,
    code: i16,
    message: Option<&KafkaString>,
) -> Result<(), CliError> {
    let hint = match ErrorCode::from(code) {
        ErrorCode::None => return Ok(()),
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::GroupIdNotFound
        | ErrorCode::TransactionalIdNotFound => "it does not exist",
        ErrorCode::NonEmptyGroup | ErrorCode::UnknownMemberId => {
            "the group has members; stop its consumers first"
        }
        ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch => {
            "the transaction timed out, or another producer has its transactional id"
        }
        ErrorCode::MessageTooLarge => "a record exceeds the topic's max.message.bytes",
        ErrorCode::OffsetOutOfRange => "the offset is not in the log",
        ErrorCode::TopicAuthorizationFailed
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::ClusterAuthorizationFailed
        | ErrorCode::TransactionalIdAuthorizationFailed => "the ACLs do not allow this",
        _ => "the broker rejected the request",
    };
    let message = message.map(KafkaString::as_str).filter(|it| !it.is_empty()).unwrap_or(hint);
    Err(failure(format_args!("{subject}: {} ({})", message.trim_end_matches('.'), code_name(code))))
}

impl Cluster {
    /// Connects to the first broker that responds.
    pub(super) async fn connect(
        settings: ConnectionSettings,
        timeout: Option<Duration>,
    ) -> Result<Self, CliError> {
        let ConnectionSettings { bootstrap, security } = settings;
        let deadline = Instant::now() + timeout.unwrap_or_default();
        loop {
            let mut errors = Vec::new();
            let mut may_be_starting = false;
            for address in &bootstrap {
                match ClusterReader::connect(address, &security, "verdict-cli").await {
                    Ok(reader) => {
                        let timeout = timeout.unwrap_or(Duration::from_secs(30));
                        let mut cluster = Self {
                            reader,
                            security,
                            routes: BTreeMap::new(),
                            brokers: BTreeSet::new(),
                            timeout,
                        };
                        cluster.topics(Some(&[])).await?;
                        return Ok(cluster);
                    }
                    Err(error) => {
                        may_be_starting |= is_transient(&error);
                        errors.push(connection_error(address, &error, &security));
                    }
                }
            }
            if !may_be_starting || Instant::now() >= deadline {
                return Err(failure(errors.join("; ")));
            }
            sleep(BACKOFF).await;
        }
    }

    pub(super) fn supports(&self, api: ApiKey) -> bool {
        self.reader.max_version(api).is_some()
    }

    pub(super) fn disconnect(&mut self) {
        self.reader.disconnect();
    }

    pub(super) fn brokers(&self) -> Vec<i32> {
        self.brokers.iter().copied().collect()
    }

    /// Returns the named topics, which must exist, or all topics. They and their partitions are sorted.
    pub(super) async fn topics(
        &mut self,
        names: Option<&[String]>,
    ) -> Result<Vec<MetadataResponseTopic>, CliError> {
        let start = Instant::now();
        loop {
            let waited = start.elapsed();
            let topics = match self.metadata(names).await {
                Err(Attempt::Retry(_)) if waited < self.timeout => None,
                Err(Attempt::Retry(error) | Attempt::Failed(error)) => return Err(error),
                Ok(topics) => Some(topics),
            };
            let is_new = |topic: &MetadataResponseTopic| is_retriable(topic.error_code.into());
            if let Some(mut topics) =
                topics.filter(|it| waited >= NEW_TOPIC_DELAY || !it.iter().any(is_new))
            {
                topics.sort_by(|one, other| name(one).cmp(name(other)));
                for topic in &mut topics {
                    check(format_args!("topic {}", name(topic)), topic.error_code, None)?;
                    topic.partitions.sort_by_key(|partition| partition.partition_index);
                }
                return Ok(topics);
            }
            sleep(BACKOFF).await;
        }
    }

    /// Returns the partitions of the named topics, or of all topics.
    pub(super) async fn partitions(
        &mut self,
        names: Option<&[String]>,
    ) -> Result<Vec<TopicPartition>, CliError> {
        Ok(self.topics(names).await?.iter().flat_map(partitions_of).collect())
    }

    pub(super) fn has_leader(&self, partition: &TopicPartition) -> bool {
        self.routes.contains_key(&Target::Leader(partition.clone()))
    }

    /// Returns the partitions of the named topics that have one of these indexes, or all if there are none.
    pub(super) async fn select_partitions(
        &mut self,
        topics: &[String],
        indexes: &[i32],
    ) -> Result<Vec<TopicPartition>, CliError> {
        let mut partitions = self.partitions(Some(topics)).await?;
        if let Some(missing) =
            indexes.iter().find(|index| !partitions.iter().any(|it| it.partition == **index))
        {
            return Err(failure(format_args!(
                "there is no partition {missing} in {}",
                topics.join(", ")
            )));
        }
        partitions.retain(|it| indexes.is_empty() || indexes.contains(&it.partition));
        Ok(partitions)
    }

    /// Groups partitions by their leader, as far as it is known.
    pub(super) fn by_leader<'a>(
        &self,
        partitions: impl IntoIterator<Item = &'a TopicPartition>,
    ) -> Vec<Vec<TopicPartition>> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for partition in partitions {
            let leader = self.routes.get(&Target::Leader(partition.clone()));
            groups.entry(leader.ok_or(partition)).or_default().push(partition.clone());
        }
        groups.into_values().collect()
    }

    /// Sends a request with the highest version up to `version`. If a retriable error persists, the
    /// response has it.
    pub(super) async fn call(
        &mut self,
        to: Target,
        version: i16,
        message: &Message<'_>,
    ) -> Result<Response, CliError> {
        let deadline = Instant::now() + self.timeout;
        loop {
            let is_last = Instant::now() >= deadline;
            let response = match self.route(&to).await {
                Ok(_) if to == Target::Bootstrap => self.send(None, version, message).await,
                Ok(broker) => self.send(Some(broker), version, message).await,
                Err(error) => Err(error),
            };
            match response {
                Ok(response) if is_last || !must_retry(&to, &response) => return Ok(response),
                Err(Attempt::Failed(error)) => return Err(error),
                Err(Attempt::Retry(error)) if is_last => return Err(error),
                Ok(_) | Err(Attempt::Retry(_)) => self.routes.remove(&to),
            };
            sleep(BACKOFF).await;
        }
    }

    /// Sends one request about several partitions to each of their leaders. `collect` gets each
    /// response and returns the partitions that failed, with their error codes.
    pub(super) async fn call_leaders(
        &mut self,
        partitions: &[TopicPartition],
        version: i16,
        request: impl Fn(&[TopicPartition]) -> Request,
        mut collect: impl FnMut(Response) -> Vec<(TopicPartition, i16)>,
    ) -> Result<(), CliError> {
        let mut left = partitions.to_vec();
        let deadline = Instant::now() + self.timeout;
        while !left.is_empty() {
            let is_last = Instant::now() >= deadline;
            for group in self.by_leader(&std::mem::take(&mut left)) {
                let response = match self.route(&Target::Leader(group[0].clone())).await {
                    Ok(leader) => {
                        self.send(Some(leader), version, &Message::Request(&request(&group))).await
                    }
                    Err(error) => Err(error),
                };
                match response {
                    Ok(response) => {
                        for (partition, code) in collect(response) {
                            if is_last || !has_moved(code) {
                                check(format_args!("partition {partition}"), code, None)?;
                            }
                            left.push(partition);
                        }
                    }
                    Err(Attempt::Retry(_)) if !is_last => left.extend(group),
                    Err(Attempt::Retry(error) | Attempt::Failed(error)) => return Err(error),
                }
            }
            if !left.is_empty() {
                sleep(BACKOFF).await;
                let topics: BTreeSet<String> = left.iter().map(|it| it.topic.to_string()).collect();
                self.topics(Some(&Vec::from_iter(topics))).await?;
            }
        }
        Ok(())
    }

    async fn route(&mut self, to: &Target) -> Result<i32, Attempt> {
        if let Some(broker) = self.routes.get(to) {
            return Ok(*broker);
        }
        match to {
            Target::Broker(id) => return Ok(*id),
            Target::Bootstrap => return Ok(-1),
            Target::Controller => drop(self.metadata(Some(&[])).await?),
            Target::Leader(partition) => {
                drop(self.metadata(Some(&[partition.topic.to_string()])).await?);
            }
            Target::GroupCoordinator(id) => self.find_coordinator(to, 0, id).await?,
            Target::TxnCoordinator(id) => self.find_coordinator(to, 1, id).await?,
        }
        let missing = || match to {
            Target::Leader(partition) => {
                failure(format_args!("partition {partition} has no leader"))
            }
            _ => failure("the cluster has no controller"),
        };
        self.routes.get(to).copied().ok_or_else(|| Attempt::Retry(missing()))
    }

    async fn find_coordinator(
        &mut self,
        to: &Target,
        key_type: i8,
        id: &str,
    ) -> Result<(), Attempt> {
        let request =
            FindCoordinatorRequestData::default().with_key(text(id)).with_key_type(key_type);
        if let Response::FindCoordinator(found) =
            self.send_to_any(3, &Request::FindCoordinator(request)).await?
        {
            let subject =
                format_args!("{} {id}", if key_type == 0 { "group" } else { "transactional id" });
            check(subject, found.error_code, None).map_err(if has_moved(found.error_code) {
                Attempt::Retry
            } else {
                Attempt::Failed
            })?;
            self.add_broker(found.node_id, &found.host, found.port);
            self.routes.insert(to.clone(), found.node_id);
        }
        Ok(())
    }

    async fn metadata(
        &mut self,
        names: Option<&[String]>,
    ) -> Result<Vec<MetadataResponseTopic>, Attempt> {
        let topic = |name: &String| MetadataRequestTopic::default().with_name(Some(text(name)));
        let request = MetadataRequestData::default()
            .with_topics(names.map(|names| names.iter().map(topic).collect()))
            .with_allow_auto_topic_creation(false);
        let response = match self.send_to_any(12, &Request::Metadata(request)).await? {
            Response::Metadata(response) if !response.brokers.is_empty() => response,
            _ => {
                return Err(Attempt::Retry(failure(
                    "the broker has not loaded the cluster metadata",
                )));
            }
        };
        self.brokers = response.brokers.iter().map(|broker| broker.node_id).collect();
        response.brokers.iter().for_each(|it| self.add_broker(it.node_id, &it.host, it.port));
        let controller = self.brokers.get(&response.controller_id).or(self.brokers.first());
        self.routes.extend(controller.map(|id| (Target::Controller, *id)));
        for topic in &response.topics {
            for (partition, found) in partitions_of(topic).zip(&topic.partitions) {
                match self.brokers.get(&found.leader_id) {
                    Some(leader) => self.routes.insert(Target::Leader(partition), *leader),
                    None => self.routes.remove(&Target::Leader(partition)),
                };
            }
        }
        Ok(response.topics)
    }

    fn add_broker(&mut self, id: i32, host: &KafkaString, port: i32) {
        self.reader.add_broker(
            id,
            listeners::address(&(host.to_string(), u16::try_from(port).unwrap_or(0))),
        );
    }

    /// Sends a request to the bootstrap broker, or to another one if that is down.
    async fn send_to_any(&mut self, version: i16, request: &Request) -> Result<Response, Attempt> {
        let message = Message::Request(request);
        let mut result = self.send(None, version, &message).await;
        for broker in self.brokers() {
            if let Err(Attempt::Retry(_)) = result {
                result = self.send(Some(broker), version, &message).await;
            }
        }
        result
    }

    async fn send(
        &mut self,
        broker: Option<i32>,
        version: i16,
        message: &Message<'_>,
    ) -> Result<Response, Attempt> {
        let api = if let Message::Request(request) = message {
            request.api_key()
        } else {
            ApiKey::Produce
        };
        let unsupported = || {
            Attempt::Failed(failure(format_args!("the broker does not support {api:?} requests")))
        };
        let version = self.reader.max_version(api).ok_or_else(unsupported)?.min(version);
        let address = self.reader.address(broker).to_owned();
        let client = self.reader.connection(broker).await.map_err(|error| {
            let advertised = broker.map_or(String::new(), |id| {
                format!("; broker {id} advertises this address (advertised.listeners)")
            });
            let message = failure(connection_error(&address, &error, &self.security) + &advertised);
            if is_transient(&error) { Attempt::Retry(message) } else { Attempt::Failed(message) }
        })?;
        client.set_request_timeout(self.timeout + Duration::from_secs(5));
        let response = match message {
            Message::Request(request) => client.call(version, request).await,
            Message::Produce(data) => client.produce(version, data).await,
        };
        response.map_err(|error| {
            self.reader.disconnect();
            let message = format!("the {api:?} request to {address} failed: {error}");
            // Such a listener responds to ApiVersions, and closes the connection at any other request.
            if self.brokers.is_empty()
                && self.security.login.is_none()
                && matches!(error, ClientError::Closed)
            {
                return Attempt::Failed(failure(message + SASL_HINT));
            }
            match (is_transient(&error), is_repeatable(api)) {
                (true, true) => Attempt::Retry(failure(message)),
                (true, false) => Attempt::Failed(failure(message + "; it may have taken effect")),
                (false, _) => Attempt::Failed(failure(message)),
            }
        })
    }
}

/// The failure of one attempt.
enum Attempt {
    Retry(CliError),
    Failed(CliError),
}

pub(super) fn name(topic: &MetadataResponseTopic) -> &str {
    topic.name.as_ref().map_or("", KafkaString::as_str)
}

pub(super) fn partitions_of(topic: &MetadataResponseTopic) -> impl Iterator<Item = TopicPartition> {
    topic
        .partitions
        .iter()
        .map(|partition| TopicPartition::new(name(topic), partition.partition_index))
}

fn is_transient(error: &ClientError) -> bool {
    match error {
        // TLS errors have this kind.
        ClientError::Io(error) => error.kind() != std::io::ErrorKind::InvalidData,
        ClientError::Closed | ClientError::Timeout => true,
        ClientError::Protocol(_) | ClientError::Refused(_) => false,
    }
}

/// Returns whether sending a request twice has the same result as sending it once.
const fn is_repeatable(api: ApiKey) -> bool {
    use ApiKey::{
        AlterUserScramCredentials, CreatePartitions, CreateTopics, DeleteAcls, DeleteGroups,
        DeleteTopics, WriteTxnMarkers,
    };
    !matches!(
        api,
        AlterUserScramCredentials
            | CreatePartitions
            | CreateTopics
            | DeleteAcls
            | DeleteGroups
            | DeleteTopics
            | WriteTxnMarkers
    )
}

/// Returns whether an error means that the request had no effect and may succeed later or elsewhere.
fn has_moved(code: i16) -> bool {
    matches!(
        ErrorCode::from(code),
        ErrorCode::ConcurrentTransactions
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::LeaderNotAvailable
            | ErrorCode::NotController
            | ErrorCode::NotCoordinator
            | ErrorCode::NotEnoughReplicas
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::OffsetNotAvailable
            | ErrorCode::UnknownTopicOrPartition
    )
}

fn must_retry(to: &Target, response: &Response) -> bool {
    // Only a new leader or a coordinator may not know a topic that the metadata has.
    let lags = matches!(to, Target::Leader(_) | Target::TxnCoordinator(_));
    let mut must_retry = false;
    response.for_each_error(|code| {
        must_retry |=
            has_moved(code) && (lags || code != ErrorCode::UnknownTopicOrPartition.code());
    });
    must_retry
}

const SASL_HINT: &str = "; the listener probably requires SASL authentication; set \
    security.protocol, sasl.mechanism, sasl.username and sasl.password with -X or --command-config";
