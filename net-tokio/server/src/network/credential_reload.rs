//! Background tasks that reload TLS certificates when their files change and refresh JWKS keys from
//! their endpoint.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use verdict_transport::runtime;
use verdict_transport::sasl::SaslConfig;
use verdict_transport::tls::ListenerTls;

use crate::lifecycle::{LifecycleState, reached};
use crate::network::listener_state::ListenerStates;

/// The interval at which certificate files are checked for changes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between warnings about certificates that expire soon.
const EXPIRY_WARNING_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);

/// Starts the tasks that these listeners need. Shutdown does not wait for them, because a request
/// to a remote endpoint could delay it.
pub(crate) fn start(
    states: &watch::Receiver<ListenerStates>,
    phase: &watch::Receiver<LifecycleState>,
) -> std::io::Result<()> {
    let listeners = states.borrow().listeners.clone();
    if listeners.iter().any(|listener| listener.security.tls.is_some()) {
        let states = states.clone();
        let mut phase = phase.clone();
        runtime::dedicated("certificates", async move {
            tokio::select! {
                biased;
                () = reached(&mut phase, LifecycleState::Stop) => {}
                () = reload_certificates(&states) => {}
            }
        })?;
    }
    for (listener_index, _) in
        listeners.iter().enumerate().filter(|(_, listener)| listener.security.sasl.is_some())
    {
        let mut states = states.clone();
        let mut phase = phase.clone();
        runtime::dedicated("token keys", async move {
            tokio::select! {
                biased;
                () = reached(&mut phase, LifecycleState::Stop) => {}
                () = fetch_keys(&mut states, listener_index) => {}
            }
        })?;
    }
    Ok(())
}

/// Refreshes the JWKS keys of a listener, and starts over whenever the listener is reconfigured.
async fn fetch_keys(states: &mut watch::Receiver<ListenerStates>, listener_index: usize) {
    loop {
        let listener = Arc::clone(&states.borrow_and_update().listeners[listener_index]);
        let fetching = async {
            match listener.security.sasl.as_ref().and_then(SaslConfig::remote_keys) {
                Some(keys) => keys.fetch().await,
                None => std::future::pending().await,
            }
        };
        let is_reconfigured =
            |states: &ListenerStates| !Arc::ptr_eq(&states.listeners[listener_index], &listener);
        tokio::select! {
            biased;
            changed = states.wait_for(is_reconfigured) => if changed.is_err() { return },
            () = fetching => {}
        }
    }
}

async fn reload_certificates(states: &watch::Receiver<ListenerStates>) {
    let mut since_warned = Duration::ZERO;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let listeners = states.borrow().listeners.clone();
        let all = || listeners.iter().filter_map(|listener| listener.security.tls.as_ref());
        all().for_each(ListenerTls::refresh);
        since_warned += POLL_INTERVAL;
        if since_warned >= EXPIRY_WARNING_INTERVAL {
            all().for_each(ListenerTls::warn_of_expiry);
            since_warned = Duration::ZERO;
        }
    }
}
