//! The state that all connections of a server share: the handle to the node, limits and the
//! memory of requests.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use tokio::sync::oneshot;
use verdict_core::access::{ScramCredential, ScramMechanism};
use verdict_core::config::BrokerConfig;
use verdict_core::node::{BrokerMetrics, NodeView};
use verdict_core::request_memory::Budgets;
use verdict_core::wire::DecodeLimits;
use verdict_transport::sasl::TokenCredential;

use super::AUTHENTICATION_TIMEOUT;
use super::token_credentials::TokenCredentialCache;
use crate::config::ServerConfig;
use crate::dispatch::combiner::{Combiner, CombinerClosed};
use crate::dispatch::events::NodeEvent;
use crate::dispatch::node_clock::NodeClock;
use crate::dispatch::shared_memory::SharedMemory;
use crate::hooks::Hooks;
use crate::metrics::ServerMetrics;
use crate::node_driver::NodeDriver;
use crate::storage::IoHints;

/// The number of inputs that a connection handles in a row while it drives the node.
const CONN_BUDGET: u32 = 32;

/// The state that all connections of a server share.
pub(crate) struct ConnectionContext {
    pub(super) limits: DecodeLimits,
    /// The same with a low limit on decompressed batches, which any number of threads can use at once.
    pub(super) uncharged_limits: DecodeLimits,
    pub(super) budgets: Budgets,
    pub(super) max_idle: Option<Duration>,
    node: Arc<Combiner<NodeDriver>>,
    token_credentials: TokenCredentialCache,
    /// The clock by which sessions and tokens expire.
    pub(super) clock: NodeClock,
    pub(crate) memory: Arc<SharedMemory>,
    /// Whether the node [turns clients away](NodeView::turns_waiting_clients_away) that have waited for its start.
    pub(crate) turns_clients_away: Arc<AtomicBool>,
    /// Indicates whether small requests are expected.
    pub(super) io_hints: Arc<IoHints>,
    /// The server's metrics.
    pub(crate) metrics: Arc<ServerMetrics>,
    /// The test hooks, if any.
    pub(crate) hooks: Option<Arc<dyn Hooks>>,
}

impl ConnectionContext {
    pub(crate) fn new(
        settings: &ServerConfig,
        broker: &BrokerConfig,
        node: Arc<Combiner<NodeDriver>>,
        io_hints: Arc<IoHints>,
        metrics: Arc<ServerMetrics>,
        hooks: Option<Arc<dyn Hooks>>,
    ) -> Self {
        let inflight = usize::try_from(broker.verdict_inflight_bytes).unwrap_or(usize::MAX);
        // Real clients renew their sessions in real time, so an injected jump must not end them.
        let clock = match &hooks {
            Some(hooks) if hooks.clock_stopped_at_ms().is_some() => {
                NodeClock::start(Some(hooks.clock_offset()), hooks.clock_stopped_at_ms())
            }
            _ => NodeClock::start(None, None),
        };
        let budgets = Budgets::new(broker);
        let mut limits = DecodeLimits::from(broker);
        let screen = &mut limits.screen;
        screen.max_decompressed_batch_bytes = screen
            .max_decompressed_batch_bytes
            .min(budgets.work_max().max(screen.max_decompressed_record_bytes));
        let mut uncharged_limits = limits.clone();
        uncharged_limits.screen.max_decompressed_batch_bytes =
            limits.screen.max_decompressed_batch_bytes.min((inflight / 8).max(2 << 20));
        Self {
            clock,
            limits,
            uncharged_limits,
            budgets,
            max_idle: settings.max_idle(),
            memory: SharedMemory::new(budgets),
            turns_clients_away: Arc::default(),
            io_hints,
            metrics,
            hooks,
            token_credentials: TokenCredentialCache::default(),
            node,
        }
    }

    /// Submits an event to the node, and drives the node if no other thread does.
    pub(crate) async fn submit(&self, event: NodeEvent) -> Result<(), CombinerClosed> {
        self.node.submit(event, CONN_BUDGET).await
    }

    /// Returns the timeout for the TLS handshake and for SASL authentication.
    pub(super) fn authentication_timeout(&self) -> Duration {
        self.max_idle.map_or(AUTHENTICATION_TIMEOUT, |idle| idle.min(AUTHENTICATION_TIMEOUT))
    }

    /// Looks up a user's SCRAM credential.
    pub(crate) async fn credential(
        &self,
        mechanism: ScramMechanism,
        user: &str,
    ) -> Option<ScramCredential> {
        let user = user.to_owned();
        self.look_up(move |view| view.access().scram(&user, mechanism).cloned()).await
    }

    /// Looks up the SCRAM credential of a delegation token that has not expired.
    pub(super) async fn token_credential(
        &self,
        mechanism: ScramMechanism,
        id: &str,
    ) -> Option<TokenCredential> {
        let owned_id = id.to_owned();
        let wall_ms = self.clock.now().wall_ms;
        let lookup = self.look_up(move |view| {
            let (token, hmac) = view.valid_delegation_token(&owned_id, wall_ms)?;
            Some((token.owner.name().to_owned(), token.expiry_ms, hmac))
        });
        let (owner, expiry_ms, hmac) = lookup.await?;
        let credential = self.token_credentials.get_or_derive(mechanism, id, &hmac);
        Some(TokenCredential { credential, owner, expiry_ms })
    }

    /// Reads from the node's metadata, once the node has loaded it.
    async fn look_up<T: Send + 'static>(
        &self,
        read: impl FnOnce(NodeView<'_>) -> Option<T> + Send + 'static,
    ) -> Option<T> {
        let (reply, result) = oneshot::channel();
        // The connection may have closed.
        let event = NodeEvent::Credential(Box::new(move |view| drop(reply.send(read(view)))));
        self.submit(event).await.ok()?;
        result.await.ok()?
    }

    /// Reads the state of the node, which may still be starting. Returns `None` if it has stopped.
    pub(crate) async fn inspect<T: Send + 'static>(
        &self,
        read: impl FnOnce(NodeView<'_>) -> T + Send + 'static,
    ) -> Option<T> {
        let (reply, result) = oneshot::channel();
        // The requester may have given up.
        let event = NodeEvent::Inspect(Box::new(move |view| drop(reply.send(read(view)))));
        self.submit(event).await.ok()?;
        result.await.ok()
    }

    /// Returns the broker's metrics and its wall clock time in milliseconds, or `None` if the node
    /// has stopped. The scan runs in steps, so that other requests are handled in between.
    pub(crate) async fn scan_metrics(&self) -> Option<(BrokerMetrics, i64)> {
        let mut scan = Box::default();
        loop {
            let (reply, result) = oneshot::channel();
            self.submit(NodeEvent::MetricsScan(scan, reply)).await.ok()?;
            let progress = result.await.ok()?;
            if progress.is_complete {
                return Some((progress.scan.into_metrics(), progress.wall_ms));
            }
            scan = progress.scan;
        }
    }
}
