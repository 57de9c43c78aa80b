//! The security and advertised address that currently apply to each listener.

use std::sync::Arc;

use verdict_transport::listeners::SecurityProtocol;
use verdict_transport::sasl::SaslConfig;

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

    /// Returns whether a listener accepts clients. One with TLS or SASL needs its dynamic
    /// configuration first.
    pub(crate) fn is_open(&self, index: usize) -> bool {
        self.are_configured[index]
            || self.listeners[index].security.protocol == SecurityProtocol::Plaintext
    }

    /// Returns the reason why a listener would reject a valid client, if there is one.
    pub(crate) fn problem(&self) -> Option<String> {
        self.listeners.iter().enumerate().find_map(|(index, listener)| {
            let keys = listener.security.sasl.as_ref().and_then(SaslConfig::remote_keys);
            let problem = if !self.is_open(index) {
                "is blocked until its dynamic configuration is applied; the log has the error"
            } else if keys.is_some_and(|keys| !keys.has_keys()) {
                "has not yet fetched the keys from sasl.oauthbearer.jwks.endpoint.url"
            } else {
                return None;
            };
            Some(format!("listener {} {problem}", listener.name))
        })
    }
}
