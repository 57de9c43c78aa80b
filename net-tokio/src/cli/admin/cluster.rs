//! Retries a request until `--timeout` while leaders and coordinators move, and explains failures.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::time::Duration;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::metadata_response::MetadataResponseTopic;
use kacrab_protocol::generated::{
    ApiKey, DescribeGroupsRequestData, DescribeTransactionsRequestData, ErrorCode,
    ProduceRequestData,
};
use tokio::time::{Instant, sleep};
use verdict_client::consumer::ClusterReader;
pub(super) use verdict_client::routing::Target;
use verdict_client::routing::{FIND_COORDINATOR_VERSION, has_moved, metadata_request};
use verdict_client::{ClientError, ClientSecurity};
use verdict_core::error::is_retriable;
use verdict_core::types::TopicPartition;
use verdict_core::wire::{Request, Response, code_name};

use super::failure;
use super::settings::{ConnectionSettings, connection_error};
use crate::cli::CliError;

const BACKOFF: Duration = Duration::from_millis(50);
/// A read can fail with KAFKA_STORAGE_ERROR while its partition moves. Corrupt data keeps failing.
const STORAGE_ERROR_RETRY_TIME: Duration = Duration::from_secs(5);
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

/// A request. Produce has its own form, in which the batches are not decoded.
pub(super) enum Message<'a> {
    Request(&'a Request),
    Produce(&'a ProduceRequestData),
}

impl<'a> From<&'a Request> for Message<'a> {
    fn from(request: &'a Request) -> Self {
        Self::Request(request)
    }
}

impl<'a> From<&'a ProduceRequestData> for Message<'a> {
    fn from(data: &'a ProduceRequestData) -> Self {
        Self::Produce(data)
    }
}

/// The connections to a cluster.
pub(super) struct Cluster {
    reader: ClusterReader,
    security: ClientSecurity,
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
        ErrorCode::UnknownMemberId => "the group has members; stop its consumers first",
        ErrorCode::NonEmptyGroup => {
            "the group has members, or offsets in an open transaction; stop its clients first"
        }
        ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch => {
            "the transaction timed out, or another producer has its transactional id"
        }
        ErrorCode::MessageTooLarge => "a record exceeds the topic's max.message.bytes",
        ErrorCode::PolicyViolation => {
            "a policy forbids this; for a topic, check verdict.deletion.protection and cleanup.policy"
        }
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
                        let mut cluster =
                            Self { reader, security, brokers: BTreeSet::new(), timeout };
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

    pub(super) fn max_version(&self, api: ApiKey) -> Option<i16> {
        self.reader.max_version(api)
    }

    /// Returns whether the user may describe a topic, a group or a transactional id. Any broker checks that first, and
    /// unlike FindCoordinator, these requests create no internal topic.
    pub(super) async fn may_describe(&mut self, target: &Target) -> Result<bool, CliError> {
        use ErrorCode::{
            GroupAuthorizationFailed, TopicAuthorizationFailed, TransactionalIdAuthorizationFailed,
        };
        let request = match target {
            Target::GroupCoordinator(id) => Request::DescribeGroups(
                DescribeGroupsRequestData::default().with_groups(vec![id.clone().into()]),
            ),
            Target::TxnCoordinator(id) => Request::DescribeTransactions(
                DescribeTransactionsRequestData::default()
                    .with_transactional_ids(vec![id.clone().into()]),
            ),
            _ => target.lookup_request(),
        };
        let version = if matches!(request, Request::DescribeTransactions(_)) { 0 } else { 5 };
        let response = self
            .send_to_any(version, &request)
            .await
            .map_err(|(Attempt::Retry(error) | Attempt::Failed(error))| error)?;
        let mut may = true;
        response.for_each_error(|code| {
            may &= !matches!(
                code.into(),
                TopicAuthorizationFailed
                    | GroupAuthorizationFailed
                    | TransactionalIdAuthorizationFailed
            );
        });
        Ok(may)
    }

    pub(super) fn forget_leader(&mut self, partition: &TopicPartition) {
        self.reader.router.invalidate(&Target::Leader(partition.clone()));
    }

    pub(super) fn disconnect(&mut self) {
        self.reader.disconnect();
    }

    pub(super) fn addresses(&self) -> impl Iterator<Item = &str> {
        self.brokers.iter().map(|id| self.reader.address(Some(*id)))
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
            let topics = match self.metadata(&metadata_request(names)).await {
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
        self.reader.router.route(&Target::Leader(partition.clone())).is_some()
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
            let leader = self.reader.router.route(&Target::Leader(partition.clone()));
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
            match self.send_to(&to, version, message).await {
                Ok(response) if is_last || !to.must_retry(&response) => return Ok(response),
                Err(Attempt::Failed(error)) => return Err(error),
                Err(Attempt::Retry(error)) if is_last => return Err(error),
                Ok(_) | Err(Attempt::Retry(_)) => self.reader.router.invalidate(&to),
            }
            sleep(BACKOFF).await;
        }
    }

    /// Sends one request about several partitions to each of their leaders. `collect` gets each
    /// response and returns the partitions that failed, with their error codes.
    pub(super) async fn call_leaders<R>(
        &mut self,
        partitions: &[TopicPartition],
        version: i16,
        request: impl Fn(&[TopicPartition]) -> R,
        mut collect: impl FnMut(Response) -> Vec<(TopicPartition, i16)>,
    ) -> Result<(), CliError>
    where
        for<'a> &'a R: Into<Message<'a>>,
    {
        let mut left = partitions.to_vec();
        let mut first_storage_error = None;
        let deadline = Instant::now() + self.timeout;
        while !left.is_empty() {
            let is_last = Instant::now() >= deadline;
            for group in self.by_leader(&std::mem::take(&mut left)) {
                let leader = Target::Leader(group[0].clone());
                match self.send_to(&leader, version, &(&request(&group)).into()).await {
                    Ok(response) => {
                        for (partition, code) in collect(response) {
                            let may_pass = code == ErrorCode::KafkaStorageError.code()
                                && first_storage_error.get_or_insert_with(Instant::now).elapsed()
                                    < STORAGE_ERROR_RETRY_TIME;
                            if is_last || !(has_moved(code) || may_pass) {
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

    /// Sends a request once, and looks up its target first if necessary.
    async fn send_to(
        &mut self,
        to: &Target,
        version: i16,
        message: &Message<'_>,
    ) -> Result<Response, Attempt> {
        match to {
            Target::Bootstrap => return self.send(None, version, message).await,
            Target::Broker(id) => return self.send(Some(*id), version, message).await,
            _ if self.reader.router.route(to).is_some() => {}
            Target::GroupCoordinator(id) => self.find_coordinator(to, "group", id).await?,
            Target::TxnCoordinator(id) => self.find_coordinator(to, "transactional id", id).await?,
            _ => drop(self.metadata(&to.lookup_request()).await?),
        }
        let Some(broker) = self.reader.router.route(to) else {
            return Err(Attempt::Retry(failure(match to {
                Target::Leader(partition) => format!("partition {partition} has no leader"),
                _ => "the cluster has no controller".to_owned(),
            })));
        };
        self.send(Some(broker), version, message).await
    }

    async fn find_coordinator(&mut self, to: &Target, kind: &str, id: &str) -> Result<(), Attempt> {
        let response = self.send_to_any(FIND_COORDINATOR_VERSION, &to.lookup_request()).await?;
        let Response::FindCoordinator(found) = response else { return Ok(()) };
        self.reader.router.on_coordinator(to, &found);
        let attempt = if has_moved(found.error_code) { Attempt::Retry } else { Attempt::Failed };
        check(format_args!("{kind} {id}"), found.error_code, None).map_err(attempt)
    }

    async fn metadata(&mut self, request: &Request) -> Result<Vec<MetadataResponseTopic>, Attempt> {
        let response = match self.send_to_any(12, request).await? {
            Response::Metadata(response) if !response.brokers.is_empty() => response,
            _ => {
                return Err(Attempt::Retry(failure(
                    "the broker has not loaded the cluster metadata",
                )));
            }
        };
        self.brokers = response.brokers.iter().map(|broker| broker.node_id).collect();
        self.reader.router.on_metadata(&response);
        Ok(response.topics)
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

const SASL_HINT: &str = "; the listener probably requires SASL authentication; set \
    security.protocol, sasl.mechanism, sasl.username and sasl.password with -X or --command-config";
