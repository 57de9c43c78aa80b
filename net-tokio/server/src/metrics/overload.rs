//! Tracks the resources for which clients wait. Overload is no fault, so it does not affect the
//! broker's health or its partitions.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// An overload is reported for this long after the last wait, so that a scrape does not miss it.
const REPORT_TIME: Duration = Duration::from_secs(60);

/// A resource that the clients share.
pub(crate) struct SharedResource {
    pub(crate) name: &'static str,
    pub(crate) remedy: &'static str,
    waits: Mutex<Waits>,
}

#[derive(Default)]
struct Waits {
    current: usize,
    last_ended_at: Option<Instant>,
}

impl Waits {
    fn are_recent(&self) -> bool {
        self.current > 0 || self.last_ended_at.is_some_and(|at| at.elapsed() < REPORT_TIME)
    }
}

impl SharedResource {
    pub(crate) fn new(name: &'static str, remedy: &'static str) -> Arc<Self> {
        Arc::new(Self { name, remedy, waits: Mutex::default() })
    }

    fn waits(&self) -> MutexGuard<'_, Waits> {
        self.waits.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts a client as waiting until the guard is dropped.
    pub(crate) fn wait(&self) -> WaitGuard<'_> {
        let mut waits = self.waits();
        if !waits.are_recent() {
            tracing::warn!(resource = self.name, "overload: {}", self.remedy);
        }
        waits.current += 1;
        WaitGuard(self)
    }

    pub(crate) fn is_overloaded(&self) -> bool {
        self.waits().are_recent()
    }
}

pub(crate) struct WaitGuard<'a>(&'a SharedResource);

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        let mut waits = self.0.waits();
        waits.current -= 1;
        waits.last_ended_at = Some(Instant::now());
    }
}

/// The shared resources of one broker.
pub(crate) struct Overload {
    pub(crate) connections: Arc<SharedResource>,
    pub(crate) request_memory: Arc<SharedResource>,
    pub(crate) fetch_memory: Arc<SharedResource>,
    pub(crate) login_memory: Arc<SharedResource>,
}

impl Default for Overload {
    fn default() -> Self {
        Self {
            connections: SharedResource::new(
                "connections",
                "connection limit reached, so new connections wait; raise max.connections, the memory or \
                 the open file limit, and give brokers their own listener (inter.broker.listener.name)",
            ),
            request_memory: SharedResource::new(
                "request_memory",
                "requests wait for memory, as when producers send faster than the storage writes; add brokers or set quotas",
            ),
            fetch_memory: SharedResource::new(
                "fetch_memory",
                "clients wait for the memory of their responses; raise verdict.inflight.bytes or add brokers",
            ),
            login_memory: SharedResource::new(
                "login_memory",
                "clients wait for memory to authenticate; set max.connections.per.ip",
            ),
        }
    }
}

impl Overload {
    pub(crate) fn resources(&self) -> [&SharedResource; 4] {
        [&self.connections, &self.request_memory, &self.fetch_memory, &self.login_memory]
    }

    pub(crate) fn current(&self) -> impl Iterator<Item = &SharedResource> {
        self.resources().into_iter().filter(|resource| resource.is_overloaded())
    }
}
