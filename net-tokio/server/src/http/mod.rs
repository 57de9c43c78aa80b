//! The HTTP endpoint: the web console, `/metrics` for Prometheus, and the `/ready` and `/live`
//! health checks.
//!
//! HTTP requests must not slow down Kafka clients, regardless of their kind or rate. The endpoint
//! therefore runs on its own thread ([`listener`]), and scans the node at most once per second
//! ([`ttl_cache`]), in small steps. All routes are read-only.

mod cluster_client;
mod cluster_view;
mod console;
mod exposition;
mod listener;
mod local_client;
mod metrics;
mod one_minute_rates;
mod remote_lag;
mod snapshot;
mod throughput;
mod ttl_cache;

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::timeout;
use verdict_core::health::Health;
use verdict_transport::runtime;
use verdict_transport::runtime::WorkerHandle;

use self::cluster_client::{ClusterClient, ClusterError};
use self::cluster_view::ClusterSnapshot;
use self::one_minute_rates::RateSampler;
use self::snapshot::{BrokerSnapshot, NODE_TIMEOUT};
use self::throughput::ThroughputHistory;
use self::ttl_cache::TtlCache;
use crate::cluster::InterBrokerConfig;
use crate::error::ServeError;
use crate::network::acceptor;
use crate::network::connection::ConnectionContext;
use crate::network::listener_state::ListenerStates;

/// The client connection details that the console shows.
pub(crate) struct BootstrapInfo {
    /// The advertised bootstrap address.
    pub(crate) bootstrap: String,
    /// Whether that listener uses neither TLS nor SASL.
    pub(crate) is_plaintext: bool,
    /// Whether ACLs are enforced.
    pub(crate) has_authorizer: bool,
    /// The value of `verdict.console.public`.
    pub(crate) is_public: bool,
    /// The value of `verdict.console.records`.
    pub(crate) shows_records: bool,
    /// The host names under which users are authenticated and records are shown.
    pub(crate) hosts: Vec<String>,
    /// How to connect to the other brokers, in a cluster.
    pub(crate) inter_broker: Option<InterBrokerConfig>,
}

/// The state shared by the HTTP handlers.
#[derive(Clone)]
struct AppState {
    shared: Arc<ConnectionContext>,
    snapshot: TtlCache<Option<Arc<BrokerSnapshot>>>,
    /// The snapshot for the metrics. In a cluster, it has the lag in partitions of other brokers.
    with_all_lags: TtlCache<Option<Arc<BrokerSnapshot>>>,
    /// The snapshot of all brokers, in a cluster.
    cluster: Option<TtlCache<Result<Arc<ClusterSnapshot>, ClusterError>>>,
    alive: TtlCache<bool>,
    rates: RateSampler,
    throughput: ThroughputHistory,
    /// Whether the broker has started and is not shutting down.
    ready: watch::Receiver<bool>,
    listeners: watch::Receiver<ListenerStates>,
    bootstrap_info: Arc<BootstrapInfo>,
    /// The wall-clock time at which the broker started.
    started_ms: i64,
}

/// Binds to `address` and serves HTTP until the sender of `ready` is dropped.
///
/// # Errors
/// Fails if the address cannot be bound or the thread cannot be started.
pub(crate) async fn start(
    address: &str,
    shared: Arc<ConnectionContext>,
    ready: watch::Receiver<bool>,
    listeners: watch::Receiver<ListenerStates>,
    bootstrap_info: BootstrapInfo,
) -> Result<WorkerHandle, ServeError> {
    let listen_error = |error| ServeError::Listen { address: address.to_owned(), error };
    // Without a host, a machine that lacks IPv6 falls back to IPv4.
    let bound = acceptor::bind(address.strip_prefix("[::]").unwrap_or(address)).await;
    let (listener, local) = bound.map_err(listen_error)?;
    // Convert the socket so that it can move to the HTTP thread's runtime.
    let listener = listener.into_std().map_err(listen_error)?;
    let network = Handle::current().metrics();
    let mut shutdown = ready.clone();
    let work = async move {
        let Ok(listener) = TcpListener::from_std(listener) else { return };
        let rates = RateSampler::start(Arc::clone(&shared.metrics), network);
        let routes = routes(shared, rates, ready, listeners, bootstrap_info);
        tokio::select! {
            () = listener::serve(listener, routes) => {}
            // `changed` fails once the sender is dropped.
            () = async { while shutdown.changed().await.is_ok() {} } => {}
        }
    };
    let worker = runtime::dedicated_with_io("http", work).map_err(ServeError::Thread)?;
    let url = format!("http://{local}");
    tracing::info!(%url, "serving the console, metrics and health checks");
    Ok(worker)
}

fn routes(
    shared: Arc<ConnectionContext>,
    rates: RateSampler,
    ready: watch::Receiver<bool>,
    listeners: watch::Receiver<ListenerStates>,
    bootstrap_info: BootstrapInfo,
) -> Router {
    let for_snapshot = Arc::clone(&shared);
    let for_liveness = Arc::clone(&shared);
    let readiness = ready.clone();
    let snapshot = TtlCache::new(move || {
        BrokerSnapshot::capture(Arc::clone(&for_snapshot), *readiness.borrow())
    });
    let cluster = bootstrap_info.inter_broker.clone().map(|config| {
        let shared = Arc::clone(&shared);
        let local = snapshot.clone();
        TtlCache::new(move || capture_cluster(Arc::clone(&shared), config.clone(), local.clone()))
    });
    let with_all_lags = match bootstrap_info.inter_broker.clone() {
        Some(config) => {
            let shared = Arc::clone(&shared);
            let local = snapshot.clone();
            TtlCache::new(move || capture_lags(Arc::clone(&shared), config.clone(), local.clone()))
        }
        None => snapshot.clone(),
    };
    let state = AppState {
        snapshot,
        with_all_lags,
        cluster,
        alive: TtlCache::new(move || is_alive(Arc::clone(&for_liveness))),
        throughput: ThroughputHistory::start(Arc::clone(&shared)),
        shared,
        rates,
        ready,
        listeners,
        bootstrap_info: Arc::new(bootstrap_info),
        started_ms: verdict_transport::clock::wall_ms(),
    };
    Router::new()
        .route("/metrics", get(metrics))
        .route("/ready", get(is_ready))
        .route("/live", get(live))
        .merge(console::routes(&state))
        .with_state(state)
}

async fn capture_cluster(
    shared: Arc<ConnectionContext>,
    config: InterBrokerConfig,
    local: TtlCache<Option<Arc<BrokerSnapshot>>>,
) -> Result<Arc<ClusterSnapshot>, ClusterError> {
    let local = local.get().await.flatten().ok_or(ClusterError::NotJoined)?;
    cluster_view::capture(ClusterClient::connect(&shared, &config).await?, &local).await
}

async fn capture_lags(
    shared: Arc<ConnectionContext>,
    config: InterBrokerConfig,
    local: TtlCache<Option<Arc<BrokerSnapshot>>>,
) -> Option<Arc<BrokerSnapshot>> {
    let local = local.get().await.flatten()?;
    Some(remote_lag::complete(&shared, &config, local).await)
}

async fn is_alive(shared: Arc<ConnectionContext>) -> bool {
    matches!(timeout(NODE_TIMEOUT, shared.inspect(|_| ())).await, Ok(Some(())))
}

const UNRESPONSIVE: (StatusCode, &str) =
    (StatusCode::SERVICE_UNAVAILABLE, "the broker is not responding\n");

async fn metrics(State(state): State<AppState>) -> Response {
    match state.with_all_lags.get().await.flatten() {
        Some(snapshot) => {
            let text = snapshot.metrics_text(|snapshot| {
                let listeners = state.listeners.borrow().clone();
                metrics::render(
                    snapshot,
                    &state.shared.metrics,
                    &state.rates.rates_between(),
                    &listeners,
                )
            });
            ([(CONTENT_TYPE, exposition::CONTENT_TYPE)], text).into_response()
        }
        None => UNRESPONSIVE.into_response(),
    }
}

/// Describes each problem on a line of its own.
fn describe(health: Health) -> String {
    let lines = health.problems().map(|it| [it.name(), ": ", it.description(), "\n"]);
    lines.flatten().collect()
}

async fn is_ready(State(state): State<AppState>) -> (StatusCode, String) {
    let health = state.shared.metrics.health();
    let obstacle = if !*state.ready.borrow() {
        Some("the broker is starting or shutting down".to_owned())
    } else if health.is_ready() {
        state.listeners.borrow().problem()
    } else if health.problems().any(|it| it != verdict_core::health::HealthProblem::SingleCopy) {
        Some("the broker cannot serve clients".to_owned())
    } else {
        Some("the other brokers have not reached this one yet".to_owned())
    };
    let mut problems = describe(health);
    if health.is_drained() {
        problems += "drained: this broker gets no partitions until `verdict broker resume`\n";
    }
    problems.extend(
        state.shared.metrics.overload.current().flat_map(|it| ["overload: ", it.remedy, "\n"]),
    );
    problems.extend(state.shared.metrics.databases().iter().filter_map(|it| it.describe()));
    problems.extend(state.shared.metrics.storage_health().describe_healed());
    match obstacle {
        None => (StatusCode::OK, format!("ready\n{problems}")),
        Some(it) => (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {it}\n{problems}")),
    }
}

async fn live(State(state): State<AppState>) -> Response {
    let health = state.shared.metrics.health();
    if !health.is_live() {
        let text = format!("the broker needs a restart\n{}", describe(health));
        return (StatusCode::SERVICE_UNAVAILABLE, text).into_response();
    }
    match state.alive.get().await {
        Some(true) => (StatusCode::OK, "alive\n").into_response(),
        _ => UNRESPONSIVE.into_response(),
    }
}
