//! Connection quotas: limits on the number of connections and on their creation rate, per broker,
//! per listener and per client address. The limits can change at run time.

mod rates;
mod slots;
#[cfg(all(test, not(madsim)))]
mod tests;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use self::rates::Rates;
use self::slots::Limit;
pub(crate) use self::slots::Permit;
use crate::config::connection_limits::Limits;

/// The connection limits of a broker and the current counts.
pub(crate) struct Admission {
    all: Arc<Limit>,
    doors: Vec<Arc<Limit>>,
    counts: Arc<Mutex<Counts>>,
}

#[derive(Debug)]
struct Counts {
    limits: Limits,
    by_ip: BTreeMap<IpAddr, usize>,
    rates: Rates,
}

/// The maximum time for which a connection that exceeded its address's rate is held before it is
/// closed.
const DELAY_MAX: Duration = Duration::from_secs(1);

/// The slot of one connection. Dropping it frees the slot.
#[derive(Debug)]
pub(crate) struct Place {
    counts: Arc<Mutex<Counts>>,
    peer: IpAddr,
    _free: Permit,
}

/// The reason for rejecting a connection.
#[derive(Debug)]
pub(crate) enum Refused {
    /// The client address has reached its connection limit.
    TooMany,
    /// The client address exceeded its connection creation rate. The connection keeps its slot and
    /// is closed after this delay, which slows down the client's next attempt.
    TooFast(Duration, Place),
}

impl Admission {
    pub(crate) fn new(limits: Limits) -> Self {
        let doors = limits.doors.iter().map(|(most, _)| Limit::new(*most)).collect();
        let all = Limit::new(limits.most);
        let counts = Counts { limits, by_ip: BTreeMap::new(), rates: Rates::new() };
        Self { all, doors, counts: Arc::new(Mutex::new(counts)) }
    }

    /// Applies new limits. Existing connections stay open.
    pub(crate) fn set(&self, limits: Limits) {
        self.all.set(limits.most);
        for (door, (most, _)) in self.doors.iter().zip(&limits.doors) {
            door.set(*most);
        }
        lock(&self.counts).limits = limits;
    }

    /// Waits until a listener is below its connection limit. Cancel safe.
    pub(crate) async fn at_door(&self, door: usize) -> Permit {
        self.doors[door].take().await
    }

    /// Records a new connection on a listener and returns the throttle time.
    pub(crate) fn came(&self, door: usize) -> Duration {
        let mut counts = lock(&self.counts);
        let Counts { limits, rates, .. } = &mut *counts;
        let of_all = limits.rate.map(|limit| rates.count("", limit, limits.window));
        let of_door = limits.doors[door].1.map(|limit| {
            let name = format!("listener {door}");
            rates.count(&name, limit, limits.window)
        });
        // Cap the throttle time at the total length of the quota windows, after which all samples
        // have expired.
        let whole = Duration::from_millis(limits.window.each_ms * u64::from(limits.window.count));
        of_all.max(of_door).unwrap_or_default().min(whole)
    }

    /// Waits until the broker is below `max.connections`. As in Apache Kafka, a client over the
    /// limit is not rejected but waits until another disconnects. Cancel safe.
    pub(crate) async fn free(&self) -> Permit {
        if self.all.is_full() {
            tracing::warn!(
                "connection limit reached (max.connections or the open file limit); new \
                 connections wait until others close"
            );
        }
        self.all.take().await
    }

    /// Assigns a slot to a connection, or rejects it because of the limits for its address.
    pub(crate) fn take(&self, free: Permit, peer: IpAddr) -> Result<Place, Refused> {
        let mut counts = lock(&self.counts);
        let Counts { limits, by_ip, rates } = &mut *counts;
        let of_peer = by_ip.get(&peer).copied().unwrap_or(0);
        if of_peer >= limits.of(peer) {
            return Err(Refused::TooMany);
        }
        by_ip.insert(peer, of_peer + 1);
        let limit = limits.rates_of.of(peer);
        let wait = limit.map(|limit| rates.count_of(peer, limit, limits.window));
        drop(counts);
        let place = Place { counts: Arc::clone(&self.counts), peer, _free: free };
        match wait.filter(|wait| !wait.is_zero()) {
            Some(wait) => Err(Refused::TooFast(wait.min(DELAY_MAX), place)),
            None => Ok(place),
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut counts = lock(&self.counts);
        if let Some(count) = counts.by_ip.get_mut(&self.peer) {
            *count -= 1;
            if *count == 0 {
                counts.by_ip.remove(&self.peer);
            }
        }
    }
}

fn lock(counts: &Mutex<Counts>) -> MutexGuard<'_, Counts> {
    counts.lock().unwrap_or_else(PoisonError::into_inner)
}
