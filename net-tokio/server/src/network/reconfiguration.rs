//! Applies dynamic listener and connection configuration, which the node stores in the metadata.
//!
//! When a listener's configuration changes, the listener is rebuilt and its files are read again.
//! If the new configuration is invalid, the error is logged, the listener keeps its previous
//! configuration, and the change is retried. At startup, a listener with TLS or SASL serves no
//! clients until the change succeeds. Existing connections keep their configuration until they
//! re-authenticate.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use verdict_transport::runtime;

use crate::config::ServerConfig;
use crate::config::connection_limits::ConnectionLimits;
use crate::config::dynamic::DynamicConfig;
use crate::config::listener_security::AuthRequirement;
use crate::lifecycle::{LifecycleState, reached};
use crate::network::connection_quotas::ConnectionQuotas;
use crate::network::listener_state::{ListenerState, ListenerStates};

/// The interval between attempts to apply an invalid listener configuration.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Starts a thread that applies configuration changes from the node until shutdown.
pub(crate) fn start(
    settings: ServerConfig,
    mut updates: watch::Receiver<Option<DynamicConfig>>,
    states: watch::Sender<ListenerStates>,
    quotas: Arc<ConnectionQuotas>,
    mut phase: watch::Receiver<LifecycleState>,
) -> std::io::Result<()> {
    let apply_updates = async move {
        let mut listeners: Vec<ListenerOverrides> =
            states.borrow().listeners.iter().map(|_| ListenerOverrides::default()).collect();
        loop {
            let must_retry = listeners.iter().any(|overrides| overrides.rejected.is_some());
            let mut has_changed = tokio::select! {
                biased;
                changed = updates.changed() => match changed {
                    Ok(()) => true,
                    Err(_) => return,
                },
                () = tokio::time::sleep(RETRY_INTERVAL), if must_retry => false,
            };
            let Some(config) = updates.borrow_and_update().clone() else { continue };
            let mut next = states.borrow().clone();
            for (index, overrides) in listeners.iter_mut().enumerate() {
                let listener = Arc::clone(&next.listeners[index]);
                let is_blocked = !next.are_configured[index];
                if let Some(listener) = overrides.apply(
                    &settings,
                    &listener,
                    is_blocked,
                    config.security_overrides(&listener.name),
                ) {
                    next.listeners[index] = listener;
                    has_changed = true;
                }
                next.are_configured[index] |= overrides.rejected.is_none();
            }
            // Publish the listeners first, because reading the limits may require DNS lookups.
            states.send_replace(next.clone());
            if has_changed {
                let listener_limits = next
                    .listeners
                    .iter()
                    .map(|listener| config.listener_limits(&listener.name, &listener.security))
                    .collect();
                let broker = config.apply_to(&settings.broker);
                let rates = config.rates.clone();
                quotas.set_limits(ConnectionLimits::read(
                    &broker,
                    listener_limits,
                    rates,
                    settings.connections_max,
                ));
            }
        }
    };
    // Use a dedicated thread, because reading files and resolving host names can block.
    runtime::dedicated("settings", async move {
        tokio::select! {
            biased;
            () = reached(&mut phase, LifecycleState::Stop) => {}
            () = apply_updates => {}
        }
    })
    .map(drop)
}

/// The dynamic configuration that has been applied to one listener.
#[derive(Default)]
struct ListenerOverrides {
    applied: Vec<(String, String)>,
    /// The most recent configuration, if it was invalid.
    rejected: Option<Vec<(String, String)>>,
}

impl ListenerOverrides {
    /// Returns a new listener state if the configuration has changed and is valid.
    fn apply(
        &mut self,
        settings: &ServerConfig,
        listener: &ListenerState,
        is_blocked: bool,
        config: Vec<(String, String)>,
    ) -> Option<Arc<ListenerState>> {
        let name = &listener.name;
        if config == self.applied {
            self.rejected = None;
            return None;
        }
        match settings.listener_security_with(name, config.iter()) {
            Ok(security) => {
                tracing::info!(listener = %name, "applied the new listener configuration");
                if security.auth_requirement() != AuthRequirement::Verified
                    && listener.security.auth_requirement() == AuthRequirement::Verified
                {
                    tracing::warn!(
                        listener = %name,
                        "the listener no longer requires authentication"
                    );
                }
                if let (Some(sasl), Some(previous)) = (&security.sasl, &listener.security.sasl) {
                    sasl.reuse_keys(previous);
                }
                (self.applied, self.rejected) = (config, None);
                Some(Arc::new(ListenerState {
                    security,
                    advertised: listener.advertised.clone(),
                    name: name.clone(),
                }))
            }
            Err(errors) => {
                // Log the errors once, not on every retry.
                if self.rejected.as_ref() != Some(&config) {
                    let effect = if is_blocked {
                        "the listener is blocked until it is fixed"
                    } else {
                        "keeping the previous configuration"
                    };
                    for error in errors {
                        tracing::error!(
                            listener = %name,
                            error = %error,
                            "invalid dynamic listener configuration; {effect}"
                        );
                    }
                }
                self.rejected = Some(config);
                None
            }
        }
    }
}
