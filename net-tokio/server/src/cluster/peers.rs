//! Sends requests to other brokers and reports exactly one response or error for each.
//!
//! A broker handles one request per connection at a time, and writing a marker waits for the
//! bucket. Each concurrent request therefore gets its own connection, which is kept open for reuse.
//! Failed connection attempts are retried with exponential backoff.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use kacrab_protocol::KafkaString;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::{Instant, timeout};
use verdict_client::{Client, ClientError};
use verdict_collections::ChunkMap;
use verdict_core::cluster::{BrokerRegistration, ClusterInput, NodeId, PeerError, PeerRequestId};
use verdict_core::wire::{ApiVersionsRequest, Request, Response};

use super::InterBrokerConfig;

/// The maximum number of connections to one broker: the core's limit on requests in flight, plus a
/// margin for requests that the core has abandoned.
const CONNECTIONS_MAX: usize = 96;
/// The backoff after a failed connection attempt. It doubles with each consecutive failure.
const RECONNECT_BACKOFF: Duration = Duration::from_millis(50);
const BACKOFF_DOUBLINGS_MAX: u32 = 4;
/// The minimum interval between log lines about an unreachable broker.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// The ApiVersions version to send. All supported brokers accept it.
const API_VERSIONS: i16 = 3;

/// The state shared by all requests to other brokers.
pub(super) struct PeerContext {
    /// The listener and security configuration.
    pub(super) inter_broker: InterBrokerConfig,
    /// The request timeout.
    pub(super) request_timeout: Duration,
    /// The brokers in the cluster and their addresses.
    pub(super) brokers: watch::Receiver<Vec<BrokerRegistration>>,
}

/// A request to another broker.
pub(super) struct OutboundRequest {
    pub(super) id: PeerRequestId,
    pub(super) to: NodeId,
    pub(super) version: i16,
    pub(super) client_id: Arc<str>,
    pub(super) request: Box<Request>,
}

/// Sends requests until the node is dropped.
pub(super) async fn run(
    context: PeerContext,
    mut requests: mpsc::UnboundedReceiver<OutboundRequest>,
    submit: impl Fn(ClusterInput) -> bool,
) {
    let mut pools: ChunkMap<NodeId, Arc<PeerPool>> = ChunkMap::new();
    let mut in_flight = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            Some((id, result)) = in_flight.next() => {
                if !submit(ClusterInput::Answer { id, result }) {
                    return;
                }
            }
            next = requests.recv() => {
                let Some(request) = next else { return };
                let pool = pool_for(&mut pools, &context, request.to);
                in_flight.push(send_request(&context, pool, request));
            }
        }
    }
}

/// Returns the connection pool for a broker. Drops the pools of brokers that have left the cluster
/// or changed their address.
fn pool_for(
    pools: &mut ChunkMap<NodeId, Arc<PeerPool>>,
    context: &PeerContext,
    to: NodeId,
) -> Option<Arc<PeerPool>> {
    let brokers = context.brokers.borrow();
    pools.retain(|_, pool| brokers.contains(&pool.broker));
    let broker = brokers.iter().find(|broker| broker.id == to)?;
    let pool = pools.entry(to).or_insert_with(|| Arc::new(PeerPool::new(broker.clone())));
    Some(Arc::clone(pool))
}

async fn send_request(
    context: &PeerContext,
    pool: Option<Arc<PeerPool>>,
    OutboundRequest { id, version, client_id, request, .. }: OutboundRequest,
) -> (PeerRequestId, Result<Response, PeerError>) {
    let Some(pool) = pool else { return (id, Err(PeerError::Disconnected)) };
    let mut brokers = context.brokers.clone();
    let result = tokio::select! {
        biased;
        result = timeout(context.request_timeout, pool.send(context, version, &client_id, &request)) => {
            result.unwrap_or_else(|_| {
                pool.log_failure("the request timed out");
                Err(PeerError::Disconnected)
            })
        }
        // The broker left the cluster. Its host may have failed without closing the connection.
        _ = brokers.wait_for(|brokers| !brokers.contains(&pool.broker)) => {
            Err(PeerError::Disconnected)
        }
    };
    (id, result)
}

/// The pool of connections to one broker.
struct PeerPool {
    broker: BrokerRegistration,
    permits: Semaphore,
    state: Mutex<PeerPoolState>,
}

/// The mutable state of a pool.
#[derive(Default)]
struct PeerPoolState {
    /// Open connections without a request in flight.
    idle: Vec<PeerConnection>,
    /// The number of consecutive failed connection attempts.
    failures: u32,
    /// The earliest time for the next connection attempt.
    backoff_until: Option<Instant>,
    logged_at: Option<Instant>,
}

/// A connection to another broker.
struct PeerConnection {
    client: Client,
    /// The broker's supported version range for each API key.
    api_versions: ChunkMap<i16, (i16, i16)>,
}

impl PeerPool {
    fn new(broker: BrokerRegistration) -> Self {
        Self { broker, permits: Semaphore::new(CONNECTIONS_MAX), state: Mutex::default() }
    }

    fn state(&self) -> MutexGuard<'_, PeerPoolState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn send(
        &self,
        context: &PeerContext,
        version: i16,
        client_id: &str,
        request: &Request,
    ) -> Result<Response, PeerError> {
        let _permit = self.permits.acquire().await;
        let mut connection = match self.take_idle() {
            Some(connection) => connection,
            None => self.connect(context).await?,
        };
        let versions = connection.api_versions.get(&(request.key()));
        if !versions.is_some_and(|(from, to)| (*from..=*to).contains(&version)) {
            self.state().idle.push(connection);
            return Err(PeerError::UnsupportedVersion);
        }
        connection.client.set_client_id(client_id);
        match connection.client.call(version, request).await {
            Ok(response) => {
                self.state().idle.push(connection);
                Ok(response)
            }
            Err(error) => {
                self.log_failure(&error.to_string());
                Err(PeerError::Disconnected)
            }
        }
    }

    /// Takes an idle connection that is still open.
    fn take_idle(&self) -> Option<PeerConnection> {
        let mut state = self.state();
        while let Some(mut connection) = state.idle.pop() {
            if connection.client.is_quiet() {
                return Some(connection);
            }
        }
        None
    }

    async fn connect(&self, context: &PeerContext) -> Result<PeerConnection, PeerError> {
        let backoff_until = self.state().backoff_until;
        if let Some(until) = backoff_until {
            tokio::time::sleep_until(until).await;
        }
        match self.handshake(context).await {
            Ok(connection) => {
                let mut state = self.state();
                (state.failures, state.backoff_until) = (0, None);
                Ok(connection)
            }
            Err(error) => {
                {
                    let mut state = self.state();
                    let backoff = RECONNECT_BACKOFF
                        .saturating_mul(1 << state.failures.min(BACKOFF_DOUBLINGS_MAX));
                    state.failures += 1;
                    state.backoff_until = Some(Instant::now() + backoff);
                }
                self.log_failure(&error.to_string());
                Err(PeerError::Disconnected)
            }
        }
    }

    async fn handshake(&self, context: &PeerContext) -> Result<PeerConnection, ClientError> {
        let mut client = context.inter_broker.connect(&self.broker, "").await?;
        client.set_request_timeout(context.request_timeout);
        let request = ApiVersionsRequest {
            client_software_name: KafkaString::from_static("verdict"),
            client_software_version: KafkaString::from_static(env!("CARGO_PKG_VERSION")),
            ..Default::default()
        };
        match client.call(API_VERSIONS, &Request::ApiVersions(request)).await? {
            Response::ApiVersions(data) if data.error_code == 0 => {
                let versions = data
                    .api_keys
                    .iter()
                    .map(|api| (api.api_key, (api.min_version, api.max_version)));
                Ok(PeerConnection { client, api_versions: versions.collect() })
            }
            _ => Err(ClientError::Protocol("the ApiVersions request failed".to_owned())),
        }
    }

    fn log_failure(&self, reason: &str) {
        let mut state = self.state();
        if state.logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            state.logged_at = Some(Instant::now());
            let BrokerRegistration { id, host, port, .. } = &self.broker;
            tracing::warn!(
                node_id = id,
                %host,
                port = *port,
                reason,
                "request to another broker failed"
            );
        }
    }
}
