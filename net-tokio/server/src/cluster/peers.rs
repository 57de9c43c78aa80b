//! Sends requests to other brokers and reports exactly one response or error for each.
//!
//! A broker handles one request per connection at a time, and writing a marker waits for the
//! bucket. Each concurrent request therefore gets its own connection, which is kept open for reuse.
//! A request takes the first connection that becomes free, because the other broker may accept no more.
//! Failed connection attempts are retried with exponential backoff. The core decides when the
//! connections to a broker are [replaced](verdict_core::node::NodeView::connection_generation).

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::oneshot;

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
use crate::metrics::ServerMetrics;

/// The maximum number of connections to one broker: the core's limit on requests in flight, plus a
/// margin for requests that the core has abandoned.
const CONNECTIONS_MAX: usize = 96;
/// The backoff after a failed connection attempt. It doubles with each consecutive failure, but stays
/// short, because a seal after the short lease needs a recent refusal.
const RECONNECT_BACKOFF: Duration = Duration::from_millis(50);
const BACKOFF_DOUBLINGS_MAX: u32 = 2;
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
    pub(super) metrics: Arc<ServerMetrics>,
}

/// A request to another broker.
pub(super) struct OutboundRequest {
    pub(super) id: PeerRequestId,
    pub(super) to: NodeId,
    pub(super) generation: u64,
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
    let context = Arc::new(context);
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
                let pool = pool_for(&mut pools, &context, &request);
                in_flight.push(send_request(&context, pool, request));
            }
        }
    }
}

/// Returns the connection pool for a request. Closes the pools of brokers that have left the
/// cluster, and that of an earlier generation.
fn pool_for(
    pools: &mut ChunkMap<NodeId, Arc<PeerPool>>,
    context: &PeerContext,
    request: &OutboundRequest,
) -> Option<Arc<PeerPool>> {
    let brokers = context.brokers.borrow();
    let mut log_limit = None;
    pools.retain(|node, pool| {
        let is_replaced = *node == request.to && pool.generation != request.generation;
        if is_replaced {
            log_limit = Some(Arc::clone(&pool.logged_at));
        }
        let stays = !is_replaced && brokers.contains(&pool.broker);
        if !stays {
            pool.is_closed.send_replace(true);
        }
        stays
    });
    let broker = brokers.iter().find(|broker| broker.id == request.to)?;
    let pool = pools.entry(request.to).or_insert_with(|| {
        Arc::new(PeerPool {
            broker: broker.clone(),
            generation: request.generation,
            is_closed: watch::Sender::new(false),
            permits: Semaphore::new(CONNECTIONS_MAX),
            state: Mutex::default(),
            logged_at: log_limit.unwrap_or_default(),
        })
    });
    Some(Arc::clone(pool))
}

async fn send_request(
    context: &Arc<PeerContext>,
    pool: Option<Arc<PeerPool>>,
    OutboundRequest { id, to, version, client_id, request, .. }: OutboundRequest,
) -> (PeerRequestId, Result<Response, PeerError>) {
    let Some(pool) = pool else { return (id, Err(PeerError::Disconnected)) };
    let sent_at = Instant::now();
    let mut is_closed = pool.is_closed.subscribe();
    let result = tokio::select! {
        biased;
        result = timeout(context.request_timeout, pool.send(context, version, &client_id, &request)) => {
            result.unwrap_or_else(|_| Err(pool.fail(context, "the request timed out")))
        }
        _ = is_closed.wait_for(|is_closed| *is_closed) => {
            Err(pool.fail(context, "the broker did not respond"))
        }
    };
    context.metrics.peers.record(to, result.is_ok().then(|| sent_at.elapsed()));
    (id, result)
}

/// Returns whether a new connection has failed as it does when no process listens. A proxy accepts such a
/// connection and then closes it. A timeout, a missing route or an unknown name says nothing about the process.
fn is_refusal(error: &ClientError) -> bool {
    use std::io::ErrorKind::{
        BrokenPipe, ConnectionAborted, ConnectionRefused, ConnectionReset, UnexpectedEof,
    };
    match error {
        ClientError::Closed => true,
        ClientError::Io(error) => matches!(
            error.kind(),
            ConnectionRefused | ConnectionReset | ConnectionAborted | BrokenPipe | UnexpectedEof
        ),
        ClientError::Timeout | ClientError::Protocol(_) | ClientError::Refused(_) => false,
    }
}

/// The pool of connections to one broker.
struct PeerPool {
    broker: BrokerRegistration,
    generation: u64,
    is_closed: watch::Sender<bool>,
    permits: Semaphore,
    state: Mutex<PeerPoolState>,
    /// The time of the last log line about the broker, which all generations share.
    logged_at: Arc<Mutex<Option<Instant>>>,
}

/// The mutable state of a pool.
#[derive(Default)]
struct PeerPoolState {
    /// Open connections without a request in flight.
    idle: Vec<PeerConnection>,
    /// The requests that wait for a connection, oldest first.
    waiting: VecDeque<oneshot::Sender<Result<PeerConnection, PeerError>>>,
    /// The number of connection attempts in progress.
    connecting: usize,
    /// The number of consecutive failed connection attempts.
    failures: u32,
    /// The earliest time for the next connection attempt.
    backoff_until: Option<Instant>,
}

impl PeerPoolState {
    fn release(&mut self, connection: PeerConnection) {
        let mut offer = Ok(connection);
        while let Some(waiter) = self.waiting.pop_front() {
            match waiter.send(offer) {
                Ok(()) => return,
                Err(unused) => offer = unused,
            }
        }
        self.idle.extend(offer);
    }
}

/// A connection to another broker.
struct PeerConnection {
    client: Client,
    /// The broker's supported version range for each API key.
    api_versions: ChunkMap<i16, (i16, i16)>,
}

impl PeerPool {
    fn state(&self) -> MutexGuard<'_, PeerPoolState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn send(
        self: &Arc<Self>,
        context: &Arc<PeerContext>,
        version: i16,
        client_id: &str,
        request: &Request,
    ) -> Result<Response, PeerError> {
        let _permit = self.permits.acquire().await;
        let mut connection = match self.take_idle() {
            Some(connection) => connection,
            None => {
                self.wait_for_connection(context).await.map_err(|_| PeerError::Disconnected)??
            }
        };
        let versions = connection.api_versions.get(&(request.key()));
        if !versions.is_some_and(|(from, to)| (*from..=*to).contains(&version)) {
            self.state().release(connection);
            return Err(PeerError::UnsupportedVersion);
        }
        connection.client.set_client_id(client_id);
        match connection.client.call(version, request).await {
            Ok(response) => {
                self.state().release(connection);
                Ok(response)
            }
            Err(error) => {
                // What has broken this connection has probably broken the others too.
                self.state().idle.clear();
                Err(self.fail(context, &error.to_string()))
            }
        }
    }

    fn wait_for_connection(
        self: &Arc<Self>,
        context: &Arc<PeerContext>,
    ) -> oneshot::Receiver<Result<PeerConnection, PeerError>> {
        let (sender, receiver) = oneshot::channel();
        let mut state = self.state();
        state.waiting.retain(|waiter| !waiter.is_closed());
        state.waiting.push_back(sender);
        if state.connecting < state.waiting.len() {
            state.connecting += 1;
            tokio::spawn(Arc::clone(self).grow(Arc::clone(context)));
        }
        receiver
    }

    /// Adds a connection, or fails a request for which no other attempt is in progress.
    async fn grow(self: Arc<Self>, context: Arc<PeerContext>) {
        let mut is_closed = self.is_closed.subscribe();
        let result = tokio::select! {
            biased;
            result = timeout(context.request_timeout, self.connect(&context)) => result,
            _ = is_closed.wait_for(|is_closed| *is_closed) => return,
        };
        let mut state = self.state();
        state.connecting -= 1;
        match result.unwrap_or(Err(PeerError::Disconnected)) {
            Ok(connection) => state.release(connection),
            Err(error) if state.connecting < state.waiting.len() => {
                let waiter = state.waiting.pop_front().expect("the queue is not empty");
                // The request may have timed out.
                let _ = waiter.send(Err(error));
            }
            Err(_) => {}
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
                let failure = self.fail(context, &error.to_string());
                Err(if is_refusal(&error) { PeerError::Refused } else { failure })
            }
        }
    }

    async fn handshake(&self, context: &PeerContext) -> Result<PeerConnection, ClientError> {
        let mut client = context.inter_broker.connect(&self.broker, "").await?;
        client.set_request_timeout(context.request_timeout);
        let request = ApiVersionsRequest {
            // A broker without a lease recognizes this name, and still accepts the connection.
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

    /// Logs the failure of a request, unless another was logged recently.
    fn fail(&self, context: &PeerContext, reason: &str) -> PeerError {
        let mut logged_at = self.logged_at.lock().unwrap_or_else(PoisonError::into_inner);
        if logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            *logged_at = Some(Instant::now());
            let address = context.inter_broker.address(&self.broker).unwrap_or_default();
            let node_id = self.broker.id;
            tracing::warn!(node_id, %address, reason, "request to another broker failed");
        }
        PeerError::Disconnected
    }
}
