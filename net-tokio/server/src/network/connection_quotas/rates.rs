//! Measures connection creation rates per broker, per listener and per client address.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use verdict_core::quota::{Meters, Payer, QuotaKey, Window};

/// The measured connection creation rates.
#[derive(Debug)]
pub(super) struct Rates {
    meters: Meters,
    began: Instant,
}

impl Rates {
    pub(super) fn new() -> Self {
        Self { meters: Meters::new(), began: Instant::now() }
    }

    /// Records a connection and returns the throttle time that keeps the rate of `entity` within
    /// `limit`.
    pub(super) fn count(&mut self, what: &str, limit: f64, window: Window) -> Duration {
        let payer = Payer { user: Some(Arc::from(what)), client_id: None };
        let key = QuotaKey::ConnectionCreationRate;
        let now_ms = u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX);
        Duration::from_millis(self.meters.charge((key, payer), 1.0, limit, window, now_ms))
    }

    /// Records a connection from an address. A rejected connection is not counted, or a client that
    /// keeps retrying would never be admitted again.
    pub(super) fn count_of(&mut self, peer: IpAddr, limit: f64, window: Window) -> Duration {
        let what = peer.to_string();
        let wait = self.count(&what, limit, window);
        if !wait.is_zero() {
            let payer = Payer { user: Some(Arc::from(what)), client_id: None };
            self.meters.refund(QuotaKey::ConnectionCreationRate, &payer, 1.0);
        }
        wait
    }
}
