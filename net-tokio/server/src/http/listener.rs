//! Accepts HTTP connections. They are limited in number and duration and run on a dedicated thread,
//! so that they cannot delay Kafka clients.

use std::collections::VecDeque;
use std::time::Duration;

use axum::{Extension, Router};
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::AbortHandle;
use tokio::time::timeout;

/// The maximum number of concurrent connections. A new connection evicts the oldest, so that idle
/// connections cannot block health checks.
const CONNECTIONS_MAX: usize = 64;
/// The timeout for reading the request headers.
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for the whole connection.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum size of the request headers.
const HEADER_BYTES_MAX: usize = 16 * 1024;
/// The backoff after a failed `accept`, which usually means that file descriptors are exhausted.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Accepts and serves connections until the future is dropped.
pub(super) async fn serve(listener: TcpListener, routes: Router) {
    let mut open: VecDeque<AbortHandle> = VecDeque::new();
    loop {
        let Ok((stream, mut peer)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_BACKOFF).await;
            continue;
        };
        open.retain(|connection| !connection.is_finished());
        if open.len() >= CONNECTIONS_MAX
            && let Some(oldest) = open.pop_front()
        {
            oldest.abort();
        }
        // A dual-stack socket reports IPv4 clients with IPv4-mapped IPv6 addresses.
        peer.set_ip(peer.ip().to_canonical());
        let routes = routes.clone().layer(Extension(peer));
        open.push_back(tokio::spawn(serve_connection(stream, routes)).abort_handle());
    }
}

/// Serves one request and closes the connection.
async fn serve_connection(stream: TcpStream, routes: Router) {
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .max_buf_size(HEADER_BYTES_MAX)
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(routes));
    match timeout(CONNECTION_TIMEOUT, connection).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::debug!(%error, "HTTP request failed"),
        Err(_) => tracing::debug!("HTTP connection timed out"),
    }
}
