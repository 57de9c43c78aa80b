//! What the fault injector knows about one broker, across its restarts.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::sync::watch;
use verdict_server::lifecycle::LifecycleState;
use verdict_server::storage::MemoryDisk;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum BrokerStage {
    /// No node of this broker exists.
    Down,
    Starting,
    Ready,
    /// It is shutting down, or has been killed.
    Stopping,
    /// A single broker failed to start for this reason, and stays down until the test restarts it.
    Failed(String),
}

pub(super) struct BrokerStatus {
    pub(super) stage: BrokerStage,
    /// The channel that stops or kills the broker, or `None` while it is down.
    pub(super) phase: Option<watch::Sender<LifecycleState>>,
    /// The time after which it starts again, once it has stopped.
    pub(super) downtime: Duration,
    pub(super) disk: MemoryDisk,
    /// The point at which the broker is held.
    pub(super) held: Option<&'static str>,
    /// The number of times that held work has been resumed.
    pub(super) releases: u64,
    /// The clock offset up to which the broker has handled all expired timers.
    pub(super) caught_up: Duration,
    /// In a cluster, the address of each listener. The last is for the other brokers.
    pub(super) addresses: Vec<SocketAddr>,
}

impl BrokerStatus {
    pub(super) fn new() -> Self {
        Self {
            stage: BrokerStage::Down,
            phase: None,
            downtime: Duration::ZERO,
            disk: MemoryDisk::new(),
            held: None,
            releases: 0,
            caught_up: Duration::ZERO,
            addresses: Vec::new(),
        }
    }

    pub(super) fn is_ready(&self) -> bool {
        self.stage == BrokerStage::Ready
    }

    pub(super) const fn release(&mut self) {
        self.held = None;
        self.releases += 1;
    }
}
