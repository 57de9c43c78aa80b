//! Ends the wait of a client for a broker that takes long to start.
//!
//! The broker keeps its ports open during its start, because other brokers may share the listener, and it
//! delays ApiVersions. A Java client would wait for its whole request timeout before it tries another broker.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use verdict_core::node::NodeView;

use super::ConnectionContext;

/// Returns once the connection must be reset.
pub(super) async fn expires(context: &ConnectionContext, is_broker: &AtomicBool) {
    tokio::time::sleep(Duration::from_millis(NodeView::START_WAIT_MS)).await;
    if is_broker.load(Ordering::Relaxed) || !context.turns_clients_away.load(Ordering::Relaxed) {
        std::future::pending::<()>().await;
    }
}
