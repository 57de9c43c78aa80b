//! What the server counts of itself while it serves. Nobody waits for anybody here.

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

/// All counters of one life.
pub(crate) struct Meters {
    /// How long requests took.
    pub(crate) requests: RequestTimes,
    /// How long syncs of files took.
    pub(crate) syncs: Histogram,
    /// Operations on the bucket, where there is one.
    pub(crate) bucket: BucketMeter,
    /// What clients say that they are.
    pub(crate) software: Software,
    /// How long the node was driven, in ns.
    busy_ns: AtomicU64,
    /// Those of each listener, in order.
    pub(crate) doors: Vec<DoorMeter>,
}

/// The connections of one listener.
pub(crate) struct DoorMeter {
    pub(crate) name: String,
    opened: AtomicU64,
    closed: AtomicU64,
}

impl Meters {
    /// Counters at 0, for listeners of these names.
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

    /// The node was driven for so long.
    pub(crate) fn was_busy(&self, time: Duration) {
        self.busy_ns.fetch_add(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX), Relaxed);
    }

    /// How long the node was driven so far.
    pub(crate) fn busy(&self) -> Duration {
        Duration::from_nanos(self.busy_ns.load(Relaxed))
    }

    /// A connection came by a listener.
    pub(crate) fn opened(&self, door: usize) {
        if let Some(door) = self.doors.get(door) {
            door.opened.fetch_add(1, Relaxed);
        }
    }

    /// It is gone.
    pub(crate) fn closed(&self, door: usize) {
        if let Some(door) = self.doors.get(door) {
            door.closed.fetch_add(1, Relaxed);
        }
    }
}

impl DoorMeter {
    /// How many connections came so far, and how many went.
    pub(crate) fn counts(&self) -> (u64, u64) {
        // In this order: none has gone that had not come.
        let closed = self.closed.load(Relaxed);
        (self.opened.load(Relaxed).max(closed), closed)
    }
}
