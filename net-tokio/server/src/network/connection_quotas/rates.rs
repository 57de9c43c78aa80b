//! Measures connection creation rates per broker, per listener and per client address.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use verdict_core::quota::{QuotaEntityKey, QuotaKey, QuotaMeters, QuotaWindow};

/// The measured connection creation rates.
#[derive(Debug)]
pub(super) struct ConnectionRates {
    meters: QuotaMeters,
    start: Instant,
}

impl ConnectionRates {
    pub(super) fn new() -> Self {
        Self { meters: QuotaMeters::new(), start: Instant::now() }
    }

    /// Records a connection and returns the throttle time that keeps the rate of `entity` within
    /// `limit`.
    pub(super) fn record(&mut self, entity: &str, limit: f64, window: QuotaWindow) -> Duration {
        let entity_key = QuotaEntityKey { user: Some(Arc::from(entity)), client_id: None };
        let key = QuotaKey::ConnectionCreationRate;
        let now_ms = u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX);
        Duration::from_millis(self.meters.charge((key, entity_key), 1.0, limit, window, now_ms))
    }

    /// Records a connection from an address. A rejected connection is not counted, or a client that
    /// keeps retrying would never be admitted again.
    pub(super) fn record_address(
        &mut self,
        peer: IpAddr,
        limit: f64,
        window: QuotaWindow,
    ) -> Duration {
        let entity = peer.to_string();
        let throttle = self.record(&entity, limit, window);
        if !throttle.is_zero() {
            let entity_key = QuotaEntityKey { user: Some(Arc::from(entity)), client_id: None };
            self.meters.refund(QuotaKey::ConnectionCreationRate, &entity_key, 1.0);
        }
        throttle
    }
}
