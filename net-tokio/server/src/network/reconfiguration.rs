//! Settings of listeners and connections that change while the broker runs: the node keeps them in
//! the metadata, and they are obeyed here.
//!
//! A listener is read anew, files and all, when a setting of its own changes. What cannot be used
//! leaves the listener as it was, with an error in the log, and is tried again; at a start the listener
//! stays shut until then. Connections keep what they began with, until they log in again.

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

/// Rest before a listener is read again whose settings could not be used.
const RETRY: Duration = Duration::from_secs(5);

/// What holds for who connects now.
#[derive(Clone)]
pub(crate) struct Gates {
    /// One for each listener.
    pub(crate) doors: Vec<Arc<Gate>>,
    /// Whether the metadata's word on each is in it. Until then nobody is asked for a login, or users
    /// who were taken out could come back at a restart.
    pub(crate) are_settled: Vec<bool>,
}

impl Gates {
    /// As the settings of the start have them.
    pub(crate) fn new(doors: Vec<Arc<Gate>>) -> Self {
        Self { are_settled: vec![false; doors.len()], doors }
    }
}

/// Obeys what the node says, as long as the broker lives.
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
            // Limits may have to look up names; nobody waits for that.
            gates.send_replace(next.clone());
            if has_news {
                let of_doors =
                    next.doors.iter().map(|gate| now.door(&gate.name, &gate.guard)).collect();
                let (broker, rates) = (now.over(&settings.broker), now.rates.clone());
                admission.set(Limits::read(&broker, of_doors, rates, settings.connections_max));
            }
        }
    };
    // It reads files and looks up names, which may take its time.
    runtime::dedicated("settings", async move {
        tokio::select! {
            biased;
            () = reached(&mut phase, Phase::Stop) => {}
            () = obey => {}
        }
    })
    .map(drop)
}

/// Which settings of a listener's own are in its gate.
#[derive(Default)]
struct Door {
    taken: Vec<(String, String)>,
    /// Those that could not be used.
    refused: Option<Vec<(String, String)>>,
}

impl Door {
    /// Makes a new gate if the settings are others than before, and can be used.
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
                tracing::info!("{name} has new settings from now on");
                if guard.asks() != Asks::Proof && gate.guard.asks() == Asks::Proof {
                    tracing::warn!("{name} asks nobody for a proof any more of who they are");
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
                // Once is enough, however often it is tried.
                if self.refused.as_ref() != Some(&now) {
                    let so = if is_shut { "stays shut until" } else { "is as before until" };
                    for refusal in refused {
                        tracing::error!("{name} {so} its new settings can be used: {refusal}");
                    }
                }
                self.refused = Some(now);
                None
            }
        }
    }
}
