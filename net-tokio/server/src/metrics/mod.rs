//! The counters and histograms that the server updates while it runs. Those on the request path are
//! lock-free.

pub mod bucket;
pub(crate) mod client_software;
pub(crate) mod cpu_time;
pub(crate) mod database;
pub(crate) mod histogram;
pub(crate) mod overload;
pub(crate) mod peers;
#[cfg(not(madsim))]
pub mod process;
pub(crate) mod requests;
pub(crate) mod storage;
pub(crate) mod turns;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use verdict_core::health::Health;

use self::bucket::BucketMetrics;
use self::peers::PeerMetrics;
use crate::metrics::client_software::ClientSoftwareCounts;
use crate::metrics::histogram::Histogram;
use crate::metrics::requests::RequestMetrics;
use crate::metrics::storage::StorageHealth;

/// All metrics of one run of the server.
pub(crate) struct ServerMetrics {
    /// Request latencies.
    pub(crate) requests: RequestMetrics,
    /// File sync latencies.
    pub(crate) syncs: Histogram,
    /// Bucket operations of a clustered broker.
    pub(crate) bucket: BucketMetrics,
    pub(crate) peers: PeerMetrics,
    health: Mutex<Health>,
    pub(crate) databases: std::sync::OnceLock<Vec<Arc<database::DatabaseMonitor>>>,
    pub(crate) overload: Arc<overload::Overload>,
    /// Connection counts by client software.
    pub(crate) software: ClientSoftwareCounts,
    /// The health of the storage as of the last metrics scan.
    storage: Mutex<StorageHealth>,
    /// The memory of the state as of the last metrics scan.
    state: Mutex<StateMemory>,
    pub(crate) turns: turns::LongestTurns,
    /// The total time spent running the node, in ns.
    busy_ns: AtomicU64,
    cpu_ns: AtomicU64,
    /// The Fetch responses whose files the node has read itself.
    blocking_fetches: AtomicU64,
    /// The connection counters of each listener, in listener order.
    pub(crate) listeners: Vec<ListenerMetrics>,
}

/// The memory of the state that clients create.
#[derive(Clone, Default)]
pub(crate) struct StateMemory {
    pub(crate) kinds: Vec<verdict_core::node::StateUsage>,
    pub(crate) index_bytes: u64,
}

/// The connection counters of one listener.
#[derive(Default)]
pub(crate) struct ListenerMetrics {
    pub(crate) name: String,
    opened: AtomicU64,
    closed: AtomicU64,
    failed_authentications: AtomicU64,
}

impl ServerMetrics {
    /// Creates zeroed metrics for listeners with the given names.
    pub(crate) fn new(listeners: impl IntoIterator<Item = String>) -> Self {
        let listener = |name| ListenerMetrics { name, ..ListenerMetrics::default() };
        Self {
            requests: RequestMetrics::new(),
            syncs: Histogram::default(),
            bucket: BucketMetrics::default(),
            peers: PeerMetrics::default(),
            health: Mutex::default(),
            databases: std::sync::OnceLock::new(),
            overload: Arc::default(),
            software: ClientSoftwareCounts::default(),
            storage: Mutex::default(),
            state: Mutex::default(),
            turns: turns::LongestTurns::default(),
            busy_ns: AtomicU64::new(0),
            cpu_ns: AtomicU64::new(0),
            blocking_fetches: AtomicU64::new(0),
            listeners: listeners.into_iter().map(listener).collect(),
        }
    }

    pub(crate) fn with_overload(self, overload: &Arc<overload::Overload>) -> Self {
        Self { overload: Arc::clone(overload), ..self }
    }

    pub(crate) fn set_health(&self, health: Health) {
        *self.health.lock().unwrap_or_else(PoisonError::into_inner) = health;
    }

    /// Returns the node's health as of its last input, and that of its databases.
    pub(crate) fn health(&self) -> Health {
        let mut health = *self.health.lock().unwrap_or_else(PoisonError::into_inner);
        self.databases().iter().for_each(|database| database.report_health(&mut health));
        health
    }

    pub(crate) fn databases(&self) -> &[Arc<database::DatabaseMonitor>] {
        self.databases.get().map_or(&[], Vec::as_slice)
    }

    pub(crate) fn set_storage_health(&self, health: StorageHealth) {
        *self.storage.lock().unwrap_or_else(PoisonError::into_inner) = health;
    }

    /// Updates the count for the health check, which does not wait for a scan of the metrics.
    pub(crate) fn set_healed_objects(&self, healed: u64) {
        self.set_storage_health(StorageHealth { healed, ..self.storage_health() });
    }

    pub(crate) fn storage_health(&self) -> StorageHealth {
        self.storage.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set_state_memory(&self, memory: StateMemory) {
        *self.state.lock().unwrap_or_else(PoisonError::into_inner) = memory;
    }

    pub(crate) fn state_memory(&self) -> StateMemory {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Adds to the time spent running the node.
    pub(crate) fn add_busy_time(&self, time: Duration) {
        self.busy_ns.fetch_add(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX), Relaxed);
    }

    /// Returns the total time spent running the node.
    pub(crate) fn busy_time(&self) -> Duration {
        Duration::from_nanos(self.busy_ns.load(Relaxed))
    }

    pub(crate) fn add_cpu_time(&self, time: Duration) {
        self.cpu_ns.fetch_add(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX), Relaxed);
    }

    pub(crate) fn cpu_time(&self) -> Duration {
        Duration::from_nanos(self.cpu_ns.load(Relaxed))
    }

    pub(crate) fn add_blocking_fetch(&self) {
        self.blocking_fetches.fetch_add(1, Relaxed);
    }

    pub(crate) fn blocking_fetches(&self) -> u64 {
        self.blocking_fetches.load(Relaxed)
    }

    /// Records a new connection on a listener.
    pub(crate) fn record_opened(&self, listener: usize) {
        if let Some(listener) = self.listeners.get(listener) {
            listener.opened.fetch_add(1, Relaxed);
        }
    }

    /// Records a failed TLS handshake or SASL authentication on a listener.
    pub(crate) fn record_failed_authentication(&self, listener: usize) {
        if let Some(listener) = self.listeners.get(listener) {
            listener.failed_authentications.fetch_add(1, Relaxed);
        }
    }

    /// Records a closed connection on a listener.
    pub(crate) fn record_closed(&self, listener: usize) {
        if let Some(listener) = self.listeners.get(listener) {
            listener.closed.fetch_add(1, Relaxed);
        }
    }
}

impl ListenerMetrics {
    pub(crate) fn failed_authentications(&self) -> u64 {
        self.failed_authentications.load(Relaxed)
    }

    /// Returns the total numbers of opened and closed connections.
    pub(crate) fn counts(&self) -> (u64, u64) {
        // Read `closed` first, so that the result never has more closed than opened connections.
        let closed = self.closed.load(Relaxed);
        (self.opened.load(Relaxed).max(closed), closed)
    }
}
