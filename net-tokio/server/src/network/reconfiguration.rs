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

use crate::config::Settings;
use crate::config::connection_limits::Limits;
use crate::config::dynamic::LiveSettings;
use crate::config::listener_security::Asks;
use crate::lifecycle::{Phase, reached};
use crate::network::connection::Gate;
use crate::network::connection_quotas::Admission;

/// The interval between attempts to apply an invalid listener configuration.
const RETRY: Duration = Duration::from_secs(5);

/// The listener states that apply to new connections.
#[derive(Clone)]
pub(crate) struct Gates {
    /// One entry per listener.
    pub(crate) doors: Vec<Arc<Gate>>,
    /// Whether each listener's dynamic configuration has been applied. No client may authenticate
    /// before then, or a user that was removed could connect again after a restart.
    pub(crate) are_settled: Vec<bool>,
}

impl Gates {
    /// Creates the states from the static configuration.
    pub(crate) fn new(doors: Vec<Arc<Gate>>) -> Self {
        Self { are_settled: vec![false; doors.len()], doors }
    }
}

/// Starts a thread that applies configuration changes from the node until shutdown.
pub(crate) fn start(
    settings: Settings,
    mut said: watch::Receiver<Option<LiveSettings>>,
    gates: watch::Sender<Gates>,
    admission: Arc<Admission>,
    mut phase: watch::Receiver<Phase>,
) -> std::io::Result<()> {
    let obey = async move {
        let mut doors: Vec<Door> = gates.borrow().doors.iter().map(|_| Door::default()).collect();
        loop {
            let must_retry = doors.iter().any(|door| door.refused.is_some());
            let mut has_news = tokio::select! {
                biased;
                changed = said.changed() => match changed {
                    Ok(()) => true,
                    Err(_) => return,
                },
                () = tokio::time::sleep(RETRY), if must_retry => false,
            };
            let Some(now) = said.borrow_and_update().clone() else { continue };
            let mut next = gates.borrow().clone();
            for (at, door) in doors.iter_mut().enumerate() {
                let (gate, is_shut) = (Arc::clone(&next.doors[at]), !next.are_settled[at]);
                if let Some(gate) = door.take(&settings, &gate, is_shut, now.of_entry(&gate.name)) {
                    next.doors[at] = gate;
                    has_news = true;
                }
                next.are_settled[at] |= door.refused.is_none();
            }
            // Publish the listeners first, because reading the limits may require DNS lookups.
            gates.send_replace(next.clone());
            if has_news {
                let of_doors =
                    next.doors.iter().map(|gate| now.door(&gate.name, &gate.guard)).collect();
                let (broker, rates) = (now.over(&settings.broker), now.rates.clone());
                admission.set(Limits::read(&broker, of_doors, rates, settings.connections_max));
            }
        }
    };
    // Use a dedicated thread, because reading files and resolving host names can block.
    runtime::dedicated("settings", async move {
        tokio::select! {
            biased;
            () = reached(&mut phase, Phase::Stop) => {}
            () = obey => {}
        }
    })
    .map(drop)
}

/// The dynamic configuration that has been applied to one listener.
#[derive(Default)]
struct Door {
    taken: Vec<(String, String)>,
    /// The most recent configuration, if it was invalid.
    refused: Option<Vec<(String, String)>>,
}

impl Door {
    /// Returns a new listener state if the configuration has changed and is valid.
    fn take(
        &mut self,
        settings: &Settings,
        gate: &Gate,
        is_shut: bool,
        now: Vec<(String, String)>,
    ) -> Option<Arc<Gate>> {
        let name = &gate.name;
        if now == self.taken {
            self.refused = None;
            return None;
        }
        match settings.guard_with(name, now.iter()) {
            Ok(guard) => {
                tracing::info!(listener = %name, "applied the new listener configuration");
                if guard.asks() != Asks::Proof && gate.guard.asks() == Asks::Proof {
                    tracing::warn!(
                        listener = %name,
                        "the listener no longer requires authentication"
                    );
                }
                if let (Some(sasl), Some(before)) = (&guard.sasl, &gate.guard.sasl) {
                    sasl.keep_keys(before);
                }
                (self.taken, self.refused) = (now, None);
                Some(Arc::new(Gate {
                    guard,
                    advertised: gate.advertised.clone(),
                    name: name.clone(),
                }))
            }
            Err(refused) => {
                // Log the errors once, not on every retry.
                if self.refused.as_ref() != Some(&now) {
                    let effect = if is_shut {
                        "the listener is blocked until it is fixed"
                    } else {
                        "keeping the previous configuration"
                    };
                    for refusal in refused {
                        tracing::error!(
                            listener = %name,
                            error = %refusal,
                            "invalid dynamic listener configuration; {effect}"
                        );
                    }
                }
                self.refused = Some(now);
                None
            }
        }
    }
}
