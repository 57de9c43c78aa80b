//! What all connections of one life share: the way to the node, and bounds on what they may hold.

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

/// Inputs of all connections that a connection handles in a row, before it goes back to its own.
const CONN_BUDGET: u32 = 32;

/// Bytes that clients may have under way together before they have logged in.
const LOGIN_BYTES: usize = 32 * 1024 * 1024;

/// What all connections of one life share.
pub(crate) struct Shared {
    pub(super) limits: Limits,
    pub(super) max_idle: Option<Duration>,
    node: Arc<Driven<NodeMachine>>,
    pub(super) requests: Budget,
    /// For frames of clients that have not logged in: they hold up nobody who has.
    pub(super) logins: Budget,
    pub(super) answers: Budget,
    /// Tells whether small requests are expected.
    pub(super) lights: Arc<Lights>,
    /// What is counted of all of them.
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

    /// Tells the node, and drives it on the way if nobody does.
    pub(super) async fn tell(&self, event: Event) -> Result<(), Gone> {
        self.node.tell(event, CONN_BUDGET).await
    }

    /// How long a client may take to encrypt its connection, and to log in.
    pub(super) fn login_time(&self) -> Duration {
        self.max_idle.map_or(LOGIN_TIME, |idle| idle.min(LOGIN_TIME))
    }

    /// What is known of a user's password.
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

    /// Whether the node takes what it is told; it may be starting.
    pub(crate) async fn is_alive(&self) -> bool {
        let (answer, answered) = oneshot::channel();
        self.tell(Event::Ping(answer)).await.is_ok() && answered.await.is_ok()
    }

    /// The broker in numbers, and the wall clock in ms; `None` when it is over. Others have their
    /// turns meanwhile.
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
