//! Limits the threads that the requests to a bucket in a directory take.
//!
//! Each request runs on a thread of its own, and the allocator keeps memory for each thread. The core
//! sends up to 160 DELETEs at once, which suits an object store.

use tokio::sync::{Semaphore, SemaphorePermit};
use verdict_core::cluster::BucketOp;

/// The limits of one directory. Those of two directories leave some of the runtime's threads to the
/// writes of the journal and the metadata.
pub(super) struct DirectoryThreads {
    deletes: Semaphore,
    transfers: Semaphore,
    lookups: Semaphore,
}

impl DirectoryThreads {
    pub(super) const fn new() -> Self {
        Self {
            deletes: Semaphore::const_new(4),
            transfers: Semaphore::const_new(6),
            lookups: Semaphore::const_new(6),
        }
    }

    /// Waits until the operation may take a thread. An urgent write never waits.
    pub(super) async fn acquire(&self, op: &BucketOp) -> Option<SemaphorePermit<'_>> {
        let threads = match op {
            BucketOp::Delete { .. } => &self.deletes,
            _ if !op.is_urgent() => &self.transfers,
            BucketOp::Create { .. } => return None,
            _ => &self.lookups,
        };
        Some(threads.acquire().await.expect("the semaphore is never closed"))
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn journal_write_does_not_wait_for_deletes_and_transfers() {
        let threads = DirectoryThreads::new();
        let create = |key: &str| BucketOp::Create { key: key.into(), data: Vec::new() };
        let others = [BucketOp::Delete { key: "segments/1".into() }, create("segments/2")];
        let attempts = others.iter().flat_map(|op| (0..160).map(|_| threads.acquire(op)));
        let started: Vec<_> = attempts.filter_map(FutureExt::now_or_never).collect();
        assert_eq!(started.len(), 10);
        assert!(threads.acquire(&create("lives/1/journal/1")).now_or_never().is_some());
    }
}
