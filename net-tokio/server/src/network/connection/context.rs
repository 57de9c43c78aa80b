//! The state that all connections of a server share: the handle to the node, limits and memory
//! pools.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use verdict_core::access::{ScramCredential, ScramMechanism};
use verdict_core::config::BrokerConfig;
use verdict_core::node::Figures;
use verdict_core::wire::Limits;

use super::LOGIN_TIME;
use crate::config::Settings;
use crate::dispatch::combiner::{Driven, Gone};
use crate::dispatch::events::{Event, Lookup};
use crate::hooks::Hooks;
use crate::metrics::Meters;
use crate::network::memory_pool::Budget;
use crate::node_driver::NodeMachine;
use crate::storage::Lights;

/// The number of inputs that a connection handles in a row while it drives the node.
const CONN_BUDGET: u32 = 32;

/// The size of the memory pool for unauthenticated clients.
const LOGIN_BYTES: usize = 32 * 1024 * 1024;

/// The state that all connections of a server share.
pub(crate) struct Shared {
    pub(super) limits: Limits,
    pub(super) max_idle: Option<Duration>,
    node: Arc<Driven<NodeMachine>>,
    pub(super) requests: Budget,
    /// A separate pool for unauthenticated clients, so that they cannot block authenticated ones.
    pub(super) logins: Budget,
    pub(super) answers: Budget,
    /// Indicates whether small requests are expected.
    pub(super) lights: Arc<Lights>,
    /// The server's metrics.
    pub(crate) meters: Arc<Meters>,
    /// The test hooks, if any.
    pub(crate) hooks: Option<Arc<dyn Hooks>>,
}

impl Shared {
    pub(crate) fn new(
        settings: &Settings,
        broker: &BrokerConfig,
        node: Arc<Driven<NodeMachine>>,
        (lights, meters, hooks): (Arc<Lights>, Arc<Meters>, Option<Arc<dyn Hooks>>),
    ) -> Self {
        let inflight = usize::try_from(broker.verdict_inflight_bytes).unwrap_or(usize::MAX);
        Self {
            limits: Limits::from(broker),
            max_idle: settings.max_idle(),
            requests: Budget::new(inflight),
            logins: Budget::new(inflight.min(LOGIN_BYTES)),
            answers: Budget::new(inflight),
            lights,
            meters,
            hooks,
            node,
        }
    }

    /// Submits an event to the node, and drives the node if no other thread does.
    pub(super) async fn tell(&self, event: Event) -> Result<(), Gone> {
        self.node.tell(event, CONN_BUDGET).await
    }

    /// Returns the timeout for the TLS handshake and for SASL authentication.
    pub(super) fn login_time(&self) -> Duration {
        self.max_idle.map_or(LOGIN_TIME, |idle| idle.min(LOGIN_TIME))
    }

    /// Looks up a user's SCRAM credential.
    pub(super) async fn credential(
        &self,
        mechanism: ScramMechanism,
        user: &str,
    ) -> Option<ScramCredential> {
        let (answer, answered) = oneshot::channel();
        let lookup = Lookup { mechanism, user: Arc::from(user), answer };
        self.tell(Event::Credential(lookup)).await.ok()?;
        answered.await.ok()?
    }

    /// Returns whether the node handles inputs. It may still be starting.
    pub(crate) async fn is_alive(&self) -> bool {
        let (answer, answered) = oneshot::channel();
        self.tell(Event::Ping(answer)).await.is_ok() && answered.await.is_ok()
    }

    /// Returns the broker's metrics and its wall clock time in milliseconds, or `None` if the node
    /// has stopped. The scan runs in steps, so that other requests are handled in between.
    pub(crate) async fn figures(&self) -> Option<(Figures, i64)> {
        let mut survey = Box::default();
        loop {
            let (answer, answered) = oneshot::channel();
            self.tell(Event::Look(survey, answer)).await.ok()?;
            let looked = answered.await.ok()?;
            if looked.is_all {
                return Some((looked.survey.into_figures(), looked.wall_ms));
            }
            survey = looked.survey;
        }
    }
}
