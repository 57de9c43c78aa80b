//! The counters and histograms that the server updates while it runs. Those on the request path are
//! lock-free.

pub mod bucket;
pub(crate) mod client_software;
pub(crate) mod histogram;
#[cfg(not(madsim))]
pub mod process;
pub(crate) mod requests;

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use self::bucket::BucketMeter;
use crate::metrics::client_software::Software;
use crate::metrics::histogram::Histogram;
use crate::metrics::requests::RequestTimes;

/// All metrics of one run of the server.
pub(crate) struct Meters {
    /// Request latencies.
    pub(crate) requests: RequestTimes,
    /// File sync latencies.
    pub(crate) syncs: Histogram,
    /// Bucket operations of a clustered broker.
    pub(crate) bucket: BucketMeter,
    /// Connection counts by client software.
    pub(crate) software: Software,
    /// The total time spent running the node, in ns.
    busy_ns: AtomicU64,
    /// The connection counters of each listener, in listener order.
    pub(crate) doors: Vec<DoorMeter>,
}

/// The connection counters of one listener.
pub(crate) struct DoorMeter {
    pub(crate) name: String,
    opened: AtomicU64,
    closed: AtomicU64,
}

impl Meters {
    /// Creates zeroed metrics for listeners with the given names.
    pub(crate) fn new(doors: impl IntoIterator<Item = String>) -> Self {
        let door = |name| DoorMeter { name, opened: AtomicU64::new(0), closed: AtomicU64::new(0) };
        Self {
            requests: RequestTimes::new(),
            syncs: Histogram::default(),
            bucket: BucketMeter::default(),
            software: Software::default(),
            busy_ns: AtomicU64::new(0),
            doors: doors.into_iter().map(door).collect(),
        }
    }

    /// Adds to the time spent running the node.
    pub(crate) fn was_busy(&self, time: Duration) {
        self.busy_ns.fetch_add(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX), Relaxed);
    }

    /// Returns the total time spent running the node.
    pub(crate) fn busy(&self) -> Duration {
        Duration::from_nanos(self.busy_ns.load(Relaxed))
    }

    /// Records a new connection on a listener.
    pub(crate) fn opened(&self, door: usize) {
        if let Some(door) = self.doors.get(door) {
            door.opened.fetch_add(1, Relaxed);
        }
    }

    /// Records a closed connection on a listener.
    pub(crate) fn closed(&self, door: usize) {
        if let Some(door) = self.doors.get(door) {
            door.closed.fetch_add(1, Relaxed);
        }
    }
}

impl DoorMeter {
    /// Returns the total numbers of opened and closed connections.
    pub(crate) fn counts(&self) -> (u64, u64) {
        // Read `closed` first, so that the result never has more closed than opened connections.
        let closed = self.closed.load(Relaxed);
        (self.opened.load(Relaxed).max(closed), closed)
    }
}
