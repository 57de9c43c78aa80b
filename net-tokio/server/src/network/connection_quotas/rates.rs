//! How many connections a second may come: together, by one listener, from one address.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use verdict_core::quota::{Meters, Payer, QuotaKey, Window};

/// What has come so far.
#[derive(Debug)]
pub(super) struct Rates {
    meters: Meters,
    began: Instant,
}

impl Rates {
    pub(super) fn new() -> Self {
        Self { meters: Meters::new(), began: Instant::now() }
    }

    /// Counts a connection; how long it has to wait so that the rate of `what` stays below its limit.
    pub(super) fn count(&mut self, what: &str, limit: f64, window: Window) -> Duration {
        let payer = Payer { user: Some(Arc::from(what)), client_id: None };
        let key = QuotaKey::ConnectionCreationRate;
        let now_ms = u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX);
        Duration::from_millis(self.meters.charge((key, payer), 1.0, limit, window, now_ms))
    }

    /// Counts one of an address. What is refused does not count, or who goes on trying would never be
    /// let in again.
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
