//! The security and advertised address that currently apply to each listener.

use std::sync::Arc;

use super::advertised_listener::AdvertisedListener;
use crate::config::listener_security::ListenerSecurity;

/// The configuration of a listener, as its connections use it.
pub(crate) struct ListenerState {
    pub(crate) name: String,
    pub(crate) security: Arc<ListenerSecurity>,
    /// The address to advertise instead of the node's own. `None` for the first listener.
    pub(crate) advertised: Option<AdvertisedListener>,
}

/// The listener states that apply to new connections.
#[derive(Clone)]
pub(crate) struct ListenerStates {
    /// One entry per listener.
    pub(crate) listeners: Vec<Arc<ListenerState>>,
    /// Whether each listener's dynamic configuration has been applied. No client may authenticate
    /// before then, or a user that was removed could connect again after a restart.
    pub(crate) are_configured: Vec<bool>,
}

impl ListenerStates {
    /// Creates the states from the static configuration.
    pub(crate) fn new(listeners: Vec<Arc<ListenerState>>) -> Self {
        Self { are_configured: vec![false; listeners.len()], listeners }
    }
}
