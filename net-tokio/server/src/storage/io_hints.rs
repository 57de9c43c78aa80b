//! Hints exchanged between the request scheduler and background write-back. Access never blocks,
//! and a stale value affects only performance, not correctness.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

/// The write-back chunk size when write-back delays no request.
pub(crate) const LARGE_CHUNK_BYTES: u64 = 2 << 20;

/// The hints that the request scheduler and background write-back share.
#[derive(Debug)]
pub struct IoHints {
    small_pending: AtomicBool,
    expects_small: AtomicBool,
    is_continuous: AtomicBool,
    is_sync_urgent: AtomicBool,
    chunk_bytes: AtomicU64,
    is_behind: AtomicBool,
}

/// The scheduler's policy for background write-back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WriteBackPolicy {
    /// A small request is currently waiting for the disk.
    pub(crate) small_pending: bool,
    /// Small requests are expected, so the disk should be given little work at a time.
    pub(crate) expects_small: bool,
    /// Files are written back continuously, not only before they are synced.
    pub(crate) is_continuous: bool,
    /// Requests are waiting for syncs, which should complete as soon as possible.
    pub(crate) is_sync_urgent: bool,
    /// The number of bytes to write back at a time.
    pub(crate) chunk_bytes: u64,
}

impl Default for IoHints {
    fn default() -> Self {
        Self {
            small_pending: false.into(),
            expects_small: false.into(),
            is_continuous: true.into(),
            is_sync_urgent: false.into(),
            chunk_bytes: LARGE_CHUNK_BYTES.into(),
            is_behind: false.into(),
        }
    }
}

impl IoHints {
    pub(crate) fn set_policy(&self, policy: WriteBackPolicy) {
        self.small_pending.store(policy.small_pending, Relaxed);
        self.expects_small.store(policy.expects_small, Relaxed);
        self.is_continuous.store(policy.is_continuous, Relaxed);
        self.is_sync_urgent.store(policy.is_sync_urgent, Relaxed);
        self.chunk_bytes.store(policy.chunk_bytes, Relaxed);
    }

    pub(crate) fn policy(&self) -> WriteBackPolicy {
        WriteBackPolicy {
            small_pending: self.small_pending.load(Relaxed),
            expects_small: self.expects_small.load(Relaxed),
            is_continuous: self.is_continuous.load(Relaxed),
            is_sync_urgent: self.is_sync_urgent.load(Relaxed),
            chunk_bytes: self.chunk_bytes.load(Relaxed),
        }
    }

    pub(crate) fn set_behind(&self, is_behind: bool) {
        self.is_behind.store(is_behind, Relaxed);
    }

    /// Returns whether a sync is waiting for write-back while producers write faster than the disk
    /// can catch up.
    pub(crate) fn is_behind(&self) -> bool {
        self.is_behind.load(Relaxed)
    }
}
