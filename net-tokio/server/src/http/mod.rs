//! The HTTP endpoint: the web console, `/metrics` for Prometheus, and the `/ready` and `/live`
//! health checks.
//!
//! HTTP requests must not slow down Kafka clients, regardless of their kind or rate. The endpoint
//! therefore runs on its own thread ([`listener`]), and scans the node at most once per second
//! ([`ttl_cache`]), in small steps. All routes are read-only.

mod console;
mod exposition;
mod listener;
mod metrics;
mod one_minute_rates;
mod snapshot;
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
use verdict_transport::runtime;
use verdict_transport::runtime::Worker;

use self::one_minute_rates::Minute;
use self::snapshot::{PATIENCE, Seen};
use self::ttl_cache::Kept;
use crate::error::ServeError;
use crate::network::connection::Shared;

/// The client connection details that the console shows.
pub(crate) struct About {
    /// The advertised bootstrap address.
    pub(crate) bootstrap: String,
    /// Whether that listener uses neither TLS nor SASL.
    pub(crate) is_open: bool,
}

/// The state shared by the HTTP handlers.
#[derive(Clone)]
struct Watched {
    shared: Arc<Shared>,
    seen: Kept<Option<Arc<Seen>>>,
    alive: Kept<bool>,
    minute: Minute,
    /// Whether the broker is serving clients.
    ready: watch::Receiver<bool>,
    about: Arc<About>,
}

/// Binds to `address` and serves HTTP until the sender of `ready` is dropped.
///
/// # Errors
/// Fails if the address cannot be bound or the thread cannot be started.
pub(crate) async fn start(
    address: &str,
    shared: Arc<Shared>,
    ready: watch::Receiver<bool>,
    about: About,
) -> Result<Worker, ServeError> {
    let refused = |error| ServeError::Listen { address: address.to_owned(), error };
    let listener = TcpListener::bind(address).await.map_err(refused)?;
    let local = listener.local_addr().map_err(refused)?;
    // Convert the socket so that it can move to the HTTP thread's runtime.
    let listener = listener.into_std().map_err(refused)?;
    let network = Handle::current().metrics();
    let mut over = ready.clone();
    let work = async move {
        let Ok(listener) = TcpListener::from_std(listener) else { return };
        let minute = Minute::start(Arc::clone(&shared.meters), network);
        let routes = routes(shared, minute, ready, about);
        tokio::select! {
            () = listener::serve(listener, routes) => {}
            // `changed` fails once the sender is dropped.
            () = async { while over.changed().await.is_ok() {} } => {}
        }
    };
    let worker = runtime::serving("http", work).map_err(ServeError::Thread)?;
    let url = format!("http://{local}");
    tracing::info!(%url, "serving the console, metrics and health checks");
    Ok(worker)
}

fn routes(
    shared: Arc<Shared>,
    minute: Minute,
    ready: watch::Receiver<bool>,
    about: About,
) -> Router {
    let looking = Arc::clone(&shared);
    let asking = Arc::clone(&shared);
    let watched = Watched {
        seen: Kept::new(move || Seen::look(Arc::clone(&looking))),
        alive: Kept::new(move || is_alive(Arc::clone(&asking))),
        shared,
        minute,
        ready,
        about: Arc::new(about),
    };
    Router::new()
        .route("/metrics", get(metrics))
        .route("/ready", get(is_ready))
        .route("/live", get(live))
        .merge(console::routes())
        .with_state(watched)
}

async fn is_alive(shared: Arc<Shared>) -> bool {
    timeout(PATIENCE, shared.is_alive()).await.unwrap_or(false)
}

const SILENT: (StatusCode, &str) =
    (StatusCode::SERVICE_UNAVAILABLE, "the broker is not responding\n");

async fn metrics(State(watched): State<Watched>) -> Response {
    match watched.seen.get().await.flatten() {
        Some(seen) => {
            let text = seen.metrics(&watched.shared, &watched.minute);
            ([(CONTENT_TYPE, exposition::CONTENT_TYPE)], text).into_response()
        }
        None => SILENT.into_response(),
    }
}

async fn is_ready(State(watched): State<Watched>) -> (StatusCode, &'static str) {
    if *watched.ready.borrow() {
        (StatusCode::OK, "ready\n")
    } else {
        (
            StatusCode::SERVICE_UNAVAILABLE,
            "not ready: the broker is starting, shutting down, or not joined to its cluster\n",
        )
    }
}

async fn live(State(watched): State<Watched>) -> (StatusCode, &'static str) {
    match watched.alive.get().await {
        Some(true) => (StatusCode::OK, "alive\n"),
        _ => SILENT,
    }
}
