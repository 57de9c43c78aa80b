//! What is counted of the operations on a bucket, and of the member that asks for them.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use verdict_core::cluster::{BucketOutcome, Contact, Lag, NodeId};

use crate::metrics::histogram::Histogram;

/// Operations as [`BucketOp::name`](verdict_core::cluster::BucketOp::name) calls them.
pub const OPS: [&str; 5] = ["create", "get", "read", "list", "delete"];
/// How they end. After `silent` nobody knows whether the operation was done.
pub(crate) const RESULTS: [&str; 4] = ["done", "exists", "absent", "silent"];

/// Those of one life of a member.
#[derive(Default)]
pub(crate) struct BucketMeter {
    /// For each kind how long they took, and how many ended in which way.
    ops: [(Histogram, [AtomicU64; RESULTS.len()]); OPS.len()],
    /// Bytes that were sent in creations, and that reads brought.
    pub(crate) sent_bytes: AtomicU64,
    pub(crate) read_bytes: AtomicU64,
    lag: Mutex<Lag>,
    is_member: AtomicBool,
    /// How many members there are, and whether this one has the lowest id.
    members: AtomicUsize,
    is_first: AtomicBool,
}

impl BucketMeter {
    /// Counts an operation; without an outcome the bucket was silent.
    pub(crate) fn add(&self, op: &str, outcome: Option<&BucketOutcome>, took: Duration) {
        let result = match outcome {
            Some(BucketOutcome::Exists) => 1,
            Some(BucketOutcome::Absent) => 2,
            Some(_) => 0,
            None => 3,
        };
        if let Some(BucketOutcome::Bytes(bytes)) = outcome {
            self.read_bytes.fetch_add(bytes.len() as u64, Relaxed);
        }
        let kind = OPS.iter().position(|name| *name == op);
        if let Some((times, results)) = kind.map(|kind| &self.ops[kind]) {
            times.add(took);
            results[result].fetch_add(1, Relaxed);
        }
    }

    /// For each kind of operation how long they took, and how many ended in which way.
    pub(crate) fn ops(&self) -> impl Iterator<Item = (&'static str, &Histogram, [u64; 4])> {
        OPS.into_iter().zip(&self.ops).map(|(name, (times, results))| {
            (name, times, results.each_ref().map(|count| count.load(Relaxed)))
        })
    }

    /// Others know this one as a member, or do not any more; and who is there.
    pub(crate) fn is_member(&self, is_member: bool, members: &[Contact], own: NodeId) {
        self.is_member.store(is_member, Relaxed);
        self.members.store(members.len(), Relaxed);
        self.is_first.store(members.iter().all(|member| member.id >= own), Relaxed);
    }

    /// How many brokers there are, and whether this one is the first. Who is alone is.
    pub(crate) fn members(&self) -> (usize, bool) {
        let members = self.members.load(Relaxed);
        (members.max(1), members == 0 || self.is_first.load(Relaxed))
    }

    pub(crate) fn set_lag(&self, lag: Lag) {
        *self.lag.lock().unwrap_or_else(PoisonError::into_inner) = lag;
    }

    /// What waits for the bucket.
    pub(crate) fn lag(&self) -> Lag {
        *self.lag.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether it is one.
    pub(crate) fn was_member(&self) -> bool {
        self.is_member.load(Relaxed)
    }
}
