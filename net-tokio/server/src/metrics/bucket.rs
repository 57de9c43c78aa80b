//! Metrics for bucket operations and cluster membership.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI16, AtomicU64, AtomicUsize};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use verdict_core::cluster::{BrokerRegistration, BucketLag, BucketOutcome, NodeId};

use crate::metrics::histogram::Histogram;

/// The operation names, as returned by [`BucketOp::name`](verdict_core::cluster::BucketOp::name).
pub const OPS: [&str; 5] = ["create", "get", "read", "list", "delete"];
/// The values of the `result` label. `silent` means that the outcome is unknown, and
/// `cancelled` that another request of the same operation responded first.
pub(crate) const RESULTS: [&str; 5] = ["done", "exists", "absent", "silent", "cancelled"];

/// The bucket metrics of a clustered broker.
#[derive(Default)]
pub(crate) struct BucketMetrics {
    /// For each operation, its latencies and the count of each result.
    ops: [(Histogram, [AtomicU64; RESULTS.len()]); OPS.len()],
    /// The bytes sent in conditional PUTs.
    pub(crate) sent_bytes: AtomicU64,
    pub(crate) read_bytes: AtomicU64,
    pub(crate) hedges: AtomicU64,
    pub(crate) resumed_reads: AtomicU64,
    /// The limit on concurrent reads of remote segments.
    pub(crate) read_concurrency: AtomicU64,
    lag: Mutex<BucketLag>,
    joined: AtomicBool,
    format: AtomicI16,
    /// The number of brokers in the cluster.
    brokers: AtomicUsize,
    has_lowest_id: AtomicBool,
}

impl BucketMetrics {
    /// Records an operation. `outcome` is `None` if the outcome is unknown.
    pub(crate) fn record(&self, op: &str, outcome: Option<&BucketOutcome>, latency: Duration) {
        let result = match outcome {
            Some(BucketOutcome::Exists) => 1,
            Some(BucketOutcome::Absent) => 2,
            Some(_) => 0,
            None => 3,
        };
        let kind = OPS.iter().position(|name| *name == op);
        if let Some((times, results)) = kind.map(|kind| &self.ops[kind]) {
            times.add(latency);
            results[result].fetch_add(1, Relaxed);
        }
    }

    /// Records a request that was no longer needed. It has no latency.
    pub(crate) fn record_cancelled(&self, op: &str) {
        if let Some(kind) = OPS.iter().position(|name| *name == op) {
            self.ops[kind].1[4].fetch_add(1, Relaxed);
        }
    }

    /// Returns the name, latencies and result counts of each operation.
    pub(crate) fn ops(&self) -> impl Iterator<Item = (&'static str, &Histogram, [u64; 5])> {
        OPS.into_iter().zip(&self.ops).map(|(name, (times, results))| {
            (name, times, results.each_ref().map(|count| count.load(Relaxed)))
        })
    }

    /// Records whether this broker has joined the cluster, and the current brokers.
    pub(crate) fn set_membership(
        &self,
        has_joined: bool,
        brokers: &[BrokerRegistration],
        own: NodeId,
    ) {
        self.joined.store(has_joined, Relaxed);
        self.brokers.store(brokers.len(), Relaxed);
        self.has_lowest_id.store(brokers.iter().all(|broker| broker.id >= own), Relaxed);
    }

    /// Returns the number of brokers and whether this one has the lowest id. A standalone broker
    /// returns `(1, true)`.
    pub(crate) fn brokers(&self) -> (usize, bool) {
        if self.is_standalone() {
            return (1, true);
        }
        let brokers = self.brokers.load(Relaxed);
        (brokers, brokers > 0 && self.has_lowest_id.load(Relaxed))
    }

    /// Joining a cluster requires bucket operations, so a broker without any is standalone.
    pub(crate) fn is_standalone(&self) -> bool {
        self.ops().all(|(.., results)| results.iter().all(|count| *count == 0))
    }

    pub(crate) fn set_format(&self, format: Option<i16>) {
        self.format.store(format.unwrap_or(0), Relaxed);
    }

    /// Returns the format of the bucket, or 0 if it is not known yet.
    pub(crate) fn format(&self) -> i16 {
        self.format.load(Relaxed)
    }

    pub(crate) fn set_lag(&self, lag: BucketLag) {
        *self.lag.lock().unwrap_or_else(PoisonError::into_inner) = lag;
    }

    /// Returns the size and age of the changes that are not yet committed to the bucket.
    pub(crate) fn lag(&self) -> BucketLag {
        *self.lag.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether this broker has joined the cluster.
    pub(crate) fn has_joined(&self) -> bool {
        self.joined.load(Relaxed)
    }
}
