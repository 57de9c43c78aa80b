//! Background tasks that reload TLS certificates when their files change and refresh JWKS keys from
//! their endpoint.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use verdict_transport::runtime;
use verdict_transport::sasl::Sasl;
use verdict_transport::tls::Tls;

use crate::lifecycle::{Phase, reached};
use crate::network::reconfiguration::Gates;

/// The interval at which certificate files are checked for changes.
const LOOK: Duration = Duration::from_secs(1);
/// The interval between warnings about certificates that expire soon.
const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Starts the tasks that these listeners need. Shutdown does not wait for them, because a request
/// to a remote endpoint could delay it.
pub(crate) fn start(
    gates: &watch::Receiver<Gates>,
    phase: &watch::Receiver<Phase>,
) -> std::io::Result<()> {
    let doors = gates.borrow().doors.clone();
    if doors.iter().any(|gate| gate.guard.tls.is_some()) {
        let (gates, mut phase) = (gates.clone(), phase.clone());
        runtime::dedicated("certificates", async move {
            tokio::select! {
                biased;
                () = reached(&mut phase, Phase::Stop) => {}
                () = look_after(&gates) => {}
            }
        })?;
    }
    for (door, _) in doors.iter().enumerate().filter(|(_, gate)| gate.guard.sasl.is_some()) {
        let (mut gates, mut phase) = (gates.clone(), phase.clone());
        runtime::dedicated("token keys", async move {
            tokio::select! {
                biased;
                () = reached(&mut phase, Phase::Stop) => {}
                () = fetch_keys(&mut gates, door) => {}
            }
        })?;
    }
    Ok(())
}

/// Refreshes the JWKS keys of a listener, and starts over whenever the listener is reconfigured.
async fn fetch_keys(gates: &mut watch::Receiver<Gates>, door: usize) {
    loop {
        let gate = Arc::clone(&gates.borrow_and_update().doors[door]);
        let fetching = async {
            match gate.guard.sasl.as_ref().and_then(Sasl::remote_keys) {
                Some(keys) => keys.fetch().await,
                None => std::future::pending().await,
            }
        };
        let is_another = |gates: &Gates| !Arc::ptr_eq(&gates.doors[door], &gate);
        tokio::select! {
            biased;
            changed = gates.wait_for(is_another) => if changed.is_err() { return },
            () = fetching => {}
        }
    }
}

async fn look_after(gates: &watch::Receiver<Gates>) {
    let mut since_warned = Duration::ZERO;
    loop {
        tokio::time::sleep(LOOK).await;
        let doors = gates.borrow().doors.clone();
        let all = || doors.iter().filter_map(|gate| gate.guard.tls.as_ref());
        all().for_each(Tls::refresh);
        since_warned += LOOK;
        if since_warned >= DAY {
            all().for_each(Tls::warn_of_expiry);
            since_warned = Duration::ZERO;
        }
    }
}
