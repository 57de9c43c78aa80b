//! What precedes the first request of a connection: the wait for its listener, and the TLS handshake.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;
use verdict_core::access::Principal;

use super::ConnectionContext;
use crate::config::listener_security::ListenerSecurity;
use crate::network::listener_state::{ListenerState, ListenerStates};
use crate::network::stream::ConnectionStream;

/// Returns the listener, the stream, and the principal if the client certificate determines it. Returns `None`
/// if the connection is closed instead, as it is when `turned_away` completes before the listener opens.
pub(super) async fn perform(
    context: &ConnectionContext,
    (stream, peer): (TcpStream, SocketAddr),
    (states, listener_index): &mut (watch::Receiver<ListenerStates>, usize),
    turned_away: impl Future<Output = ()>,
) -> Option<(Arc<ListenerState>, ConnectionStream, Option<Principal>)> {
    let limit = context.authentication_timeout();
    let listener = tokio::select! {
        biased;
        // The timeout keeps a client from holding a connection slot while the listener is blocked.
        listener = timeout(limit, wait_for_listener(states, *listener_index)) => listener,
        () = turned_away => {
            ConnectionStream::Plain(stream).reset_on_close();
            super::log_close(peer, None, &super::CloseReason::Starting);
            return None;
        }
    };
    let Ok(listener) = listener else {
        let reason = "the listener's dynamic configuration has not been applied yet";
        tracing::warn!(%peer, reason, "closed connection");
        return None;
    };
    match accept_tls(&listener.security, stream, limit).await {
        Ok((stream, principal)) => Some((listener, stream, principal)),
        Err(error) => {
            context.metrics.record_failed_authentication(*listener_index);
            let (listener, reason) = (&listener.name, error.to_string());
            tracing::warn!(%peer, listener, reason, "closed connection");
            None
        }
    }
}

/// Returns the current state of a listener. For a listener with TLS or SASL, first waits until its
/// dynamic configuration has been applied.
async fn wait_for_listener(
    listener_states: &mut watch::Receiver<ListenerStates>,
    listener_index: usize,
) -> Arc<ListenerState> {
    let listener = listener_states
        .wait_for(|states| states.is_open(listener_index))
        .await
        .map(|listener_states| Arc::clone(&listener_states.listeners[listener_index]))
        .ok();
    match listener {
        Some(listener) => listener,
        // The sender is dropped only at shutdown, which cancels this future.
        None => std::future::pending().await,
    }
}

/// The reason why a TLS connection is not accepted.
#[derive(Debug, thiserror::Error)]
enum TlsAcceptError {
    #[error("TLS handshake failed: {0}")]
    Handshake(std::io::Error),
    #[error("TLS handshake timed out")]
    TimedOut,
    #[error("no rule in ssl.principal.mapping.rules matches the certificate subject {0}")]
    UnmappedSubject(String),
}

/// Performs the TLS handshake if the listener requires one. Returns the stream, and the principal
/// if the client certificate determines it.
async fn accept_tls(
    security: &ListenerSecurity,
    stream: TcpStream,
    time: Duration,
) -> Result<(ConnectionStream, Option<Principal>), TlsAcceptError> {
    let Some(tls) = &security.tls else { return Ok((ConnectionStream::Plain(stream), None)) };
    let (stream, subject) = match timeout(time, tls.accept(stream)).await {
        Ok(Ok(accepted)) => accepted,
        Ok(Err((error, stream))) => {
            // Delay the close, as for a wrong password, to slow down brute-force attempts.
            tokio::time::sleep(security.failed_authentication_delay).await;
            drop(stream);
            return Err(TlsAcceptError::Handshake(error));
        }
        Err(_) => return Err(TlsAcceptError::TimedOut),
    };
    let stream = ConnectionStream::Encrypted(Box::new(stream));
    // With SASL, the principal comes from SASL, so the certificate's subject needs no mapping rule.
    match subject.filter(|_| security.sasl.is_none()) {
        None => Ok((stream, None)),
        Some(subject) => match security.principal(&subject) {
            Some(principal) => Ok((stream, Some(principal))),
            None => Err(TlsAcceptError::UnmappedSubject(subject)),
        },
    }
}
