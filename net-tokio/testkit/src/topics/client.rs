//! The test kit's own client. It reaches a single broker at the given address, and finds the leaders and
//! coordinators of a cluster, which a fault may move at any time.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use kacrab_protocol::generated::{ListTransactionsRequestData, ProduceRequestData};
use tokio::time::{Instant, sleep};
use verdict_client::consumer::{
    ClusterReader, FetchedPartition, IsolationLevel, fetch_request, list_offsets_request,
};
use verdict_client::routing::{FIND_COORDINATOR_VERSION, Target, metadata_request};
use verdict_client::{ClientError, ClientSecurity, check, unexpected};
use verdict_core::types::{Offset, TopicPartition};
use verdict_core::wire::{Request, Response, code_of};

use super::INJECTOR_CLIENT_ID;

const METADATA_VERSION: i16 = 9;
/// The last version of Fetch that identifies topics by name.
const FETCH_VERSION: i16 = 12;
/// From this version on, Produce adds the partition to the transaction.
const PRODUCE_VERSION: i16 = 12;
const LIST_OFFSETS_VERSION: i16 = 5;
const EARLIEST_TIMESTAMP: i64 = -2;
const RETRY_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_BACKOFF: Duration = Duration::from_millis(5);
/// The longest wait for the markers of a transaction, which a fault may hold.
const MARKER_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Copy)]
enum Message<'a> {
    Request(i16, &'a Request),
    Produce(&'a ProduceRequestData),
}

/// A client whose requests are exempt from faults.
pub(crate) struct KitClient {
    connections: ClusterReader,
    /// The ids of the brokers, or none if there is only one.
    brokers: Vec<i32>,
}

impl KitClient {
    pub(crate) async fn connect(bootstrap: SocketAddr) -> Result<Self, ClientError> {
        let (address, security) = (bootstrap.to_string(), ClientSecurity::default());
        let connections = ClusterReader::connect(&address, &security, INJECTOR_CLIENT_ID).await?;
        let mut client = Self { connections, brokers: Vec::new() };
        let request = metadata_request(Some(&[]));
        match client.send(None, Message::Request(METADATA_VERSION, &request)).await? {
            Response::Metadata(data) if data.brokers.len() > 1 => {
                client.brokers = data.brokers.iter().map(|broker| broker.node_id).collect();
                client.connections.router.on_metadata(&data);
            }
            _ => {}
        }
        Ok(client)
    }

    /// Sends a request, and again while its broker is moving or busy.
    pub(crate) async fn call(
        &mut self,
        to: &Target,
        version: i16,
        request: &Request,
    ) -> Result<Response, ClientError> {
        self.retry(to, Message::Request(version, request)).await
    }

    pub(crate) async fn produce(
        &mut self,
        partition: &TopicPartition,
        data: &ProduceRequestData,
    ) -> Result<Response, ClientError> {
        self.retry(&Target::Leader(partition.clone()), Message::Produce(data)).await
    }

    /// Looks up a coordinator, which creates its topic if that does not exist.
    pub(crate) async fn find_coordinator(&mut self, of: &Target) -> Result<(), ClientError> {
        let find = of.lookup_request();
        check(code_of(&self.call(&Target::Bootstrap, FIND_COORDINATOR_VERSION, &find).await?))
    }

    /// Returns the partitions of all topics.
    pub(crate) async fn partitions(&mut self) -> Result<BTreeSet<TopicPartition>, ClientError> {
        let request = metadata_request(None);
        let response = self.call(&Target::Bootstrap, METADATA_VERSION, &request).await?;
        let Response::Metadata(data) = response else { return Err(unexpected(&response)) };
        self.connections.router.on_metadata(&data);
        let mut partitions = BTreeSet::new();
        for (topic, name) in data.topics.iter().filter_map(|it| Some((it, it.name.as_ref()?))) {
            let indices = topic.partitions.iter().map(|it| it.partition_index);
            partitions.extend(indices.map(|index| TopicPartition::new(name.as_str(), index)));
        }
        Ok(partitions)
    }

    pub(crate) async fn log_start(&mut self, of: &TopicPartition) -> Result<Offset, ClientError> {
        let isolation = IsolationLevel::Uncommitted;
        let data = list_offsets_request(std::slice::from_ref(of), EARLIEST_TIMESTAMP, isolation);
        let (leader, request) = (Target::Leader(of.clone()), Request::ListOffsets(data));
        let response = self.call(&leader, LIST_OFFSETS_VERSION, &request).await?;
        check(code_of(&response))?;
        let Response::ListOffsets(data) = &response else { return Err(unexpected(&response)) };
        let found = data.topics.iter().flat_map(|topic| &topic.partitions).next();
        found.map(|it| it.offset).ok_or_else(|| unexpected(&response))
    }

    /// Fetches without waiting for records.
    pub(crate) async fn fetch(
        &mut self,
        partition: &TopicPartition,
        offset: Offset,
        isolation: IsolationLevel,
    ) -> Result<Option<FetchedPartition>, ClientError> {
        let request = Request::Fetch(fetch_request(&[(partition.clone(), offset)], 0, isolation));
        let response =
            self.call(&Target::Leader(partition.clone()), FETCH_VERSION, &request).await?;
        let Response::Fetch(data) = response else { return Err(unexpected(&response)) };
        let fetched = FetchedPartition::all_of(data).into_iter().next();
        fetched.iter().try_for_each(|it| check(it.error_code))?;
        Ok(fetched)
    }

    /// Returns the transactional ids whose transactions are in one of these states.
    pub(crate) async fn transactions(
        &mut self,
        states: &[&str],
    ) -> Result<BTreeSet<String>, ClientError> {
        let states = states.iter().map(|state| (*state).to_owned().into()).collect();
        let request = Request::ListTransactions(
            ListTransactionsRequestData::default().with_state_filters(states),
        );
        let mut ids = BTreeSet::new();
        let brokers: Vec<_> = self.brokers.iter().copied().map(Some).collect();
        for broker in if brokers.is_empty() { vec![None] } else { brokers } {
            let response = self.send(broker, Message::Request(0, &request)).await?;
            let Response::ListTransactions(data) = &response else {
                return Err(unexpected(&response));
            };
            check(data.error_code)?;
            ids.extend(data.transaction_states.iter().map(|it| it.transactional_id.to_string()));
        }
        Ok(ids)
    }

    /// Waits until the transactions that have ended are visible. In a cluster, the markers reach the
    /// other brokers after the producer's commit has returned.
    pub(crate) async fn wait_for_markers(&mut self) {
        let deadline = Instant::now() + MARKER_TIMEOUT;
        let mut pending: Option<BTreeSet<String>> = None;
        while !self.brokers.is_empty() && Instant::now() < deadline {
            // After an error, a broker has stopped, and the read shows whether that matters.
            let Ok(now) = self.transactions(&["PrepareCommit", "PrepareAbort"]).await else {
                return;
            };
            let pending = pending.get_or_insert_with(|| now.clone());
            pending.retain(|id| now.contains(id));
            if pending.is_empty() {
                return;
            }
            sleep(RETRY_BACKOFF).await;
        }
    }

    async fn retry(&mut self, to: &Target, message: Message<'_>) -> Result<Response, ClientError> {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        let is_cluster = !self.brokers.is_empty();
        // A single broker has no group coordinator until a client has looked for one.
        let may_wait = is_cluster || !matches!(to, Target::GroupCoordinator(_));
        loop {
            let (result, may_repeat) = match self.reach(to).await {
                Ok(broker) => {
                    (self.send(broker, message).await, matches!(message, Message::Request(..)))
                }
                Err(error) => (Err(error), true),
            };
            let must_retry = match &result {
                Ok(response) => may_wait && to.must_retry(response),
                Err(_) => is_cluster && may_repeat,
            };
            if !must_retry || Instant::now() >= deadline {
                return result;
            }
            self.connections.router.invalidate(to);
            sleep(RETRY_BACKOFF).await;
        }
    }

    /// Connects to the broker of a target. Returns its id, or `None` for the bootstrap address.
    async fn reach(&mut self, to: &Target) -> Result<Option<i32>, ClientError> {
        if self.brokers.is_empty() || *to == Target::Bootstrap {
            return Ok(None);
        }
        if self.connections.router.route(to).is_none() {
            let request = to.lookup_request();
            let is_find = matches!(request, Request::FindCoordinator(_));
            let version = if is_find { FIND_COORDINATOR_VERSION } else { METADATA_VERSION };
            match self.send(None, Message::Request(version, &request)).await? {
                Response::Metadata(data) => self.connections.router.on_metadata(&data),
                Response::FindCoordinator(data) => {
                    self.connections.router.on_coordinator(to, &data);
                }
                other => return Err(unexpected(&other)),
            }
        }
        // Without a route, any broker responds with the reason.
        let broker = self.connections.router.route(to);
        self.connections.connection(broker).await?;
        Ok(broker)
    }

    async fn send(
        &mut self,
        broker: Option<i32>,
        message: Message<'_>,
    ) -> Result<Response, ClientError> {
        let client = self.connections.connection(broker).await?;
        let result = match message {
            Message::Request(version, request) => client.call(version, request).await,
            Message::Produce(data) => client.produce(PRODUCE_VERSION, data).await,
        };
        result.inspect_err(|_| self.connections.disconnect())
    }
}
