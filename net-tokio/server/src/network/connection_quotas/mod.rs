//! Who may connect: so many at a time, by one listener and from one address, and so many a second.
//! The limits change while the broker runs.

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

/// All that is counted.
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

/// How long one is kept that came too fast.
const DELAY_MAX: Duration = Duration::from_secs(1);

/// The place of one connection, until it is dropped.
#[derive(Debug)]
pub(crate) struct Place {
    counts: Arc<Mutex<Counts>>,
    peer: IpAddr,
    _free: Permit,
}

/// Why a connection is closed at once, or after a while.
#[derive(Debug)]
pub(crate) enum Refused {
    /// Its address has too many.
    TooMany,
    /// Too many came from its address. It is closed after this time, so that the next one comes late, and
    /// keeps its place until then.
    TooFast(Duration, Place),
}

impl Admission {
    pub(crate) fn new(limits: Limits) -> Self {
        let doors = limits.doors.iter().map(|(most, _)| Limit::new(*most)).collect();
        let all = Limit::new(limits.most);
        let counts = Counts { limits, by_ip: BTreeMap::new(), rates: Rates::new() };
        Self { all, doors, counts: Arc::new(Mutex::new(counts)) }
    }

    /// Other limits hold from here on; who is connected stays.
    pub(crate) fn set(&self, limits: Limits) {
        self.all.set(limits.most);
        for (door, (most, _)) in self.doors.iter().zip(&limits.doors) {
            door.set(*most);
        }
        lock(&self.counts).limits = limits;
    }

    /// Waits until one more may come by a door. May be dropped half way.
    pub(crate) async fn at_door(&self, door: usize) -> Permit {
        self.doors[door].take().await
    }

    /// Counts one that came by a door; how long it has to wait there.
    pub(crate) fn came(&self, door: usize) -> Duration {
        let mut counts = lock(&self.counts);
        let Counts { limits, rates, .. } = &mut *counts;
        let of_all = limits.rate.map(|limit| rates.count("", limit, limits.window));
        let of_door = limits.doors[door].1.map(|limit| {
            let name = format!("door {door}");
            rates.count(&name, limit, limits.window)
        });
        // Who has to wait longer waits no longer than it takes to forget what was before.
        let whole = Duration::from_millis(limits.window.each_ms * u64::from(limits.window.count));
        of_all.max(of_door).unwrap_or_default().min(whole)
    }

    /// Waits for a place. As in Apache Kafka a client beyond `max.connections` is not turned away,
    /// but accepted when another leaves. May be dropped half way.
    pub(crate) async fn free(&self) -> Permit {
        if self.all.is_full() {
            tracing::warn!("all connections are taken that there may be; further clients wait");
        }
        self.all.take().await
    }

    /// Gives a place to a connection, or says why its address gets none.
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
