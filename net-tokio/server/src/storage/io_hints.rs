//! Hints exchanged between the request scheduler and background write-back. Access never blocks,
//! and a stale value affects only performance, not correctness.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

/// The write-back chunk size when write-back delays no request.
pub(crate) const WIDE_PIECE_BYTES: u64 = 2 << 20;

/// The hints that the request scheduler and background write-back share.
#[derive(Debug)]
pub struct Lights {
    small_waits: AtomicBool,
    is_gentle: AtomicBool,
    is_steady: AtomicBool,
    is_pressed: AtomicBool,
    piece_bytes: AtomicU64,
    is_behind: AtomicBool,
}

/// The scheduler's policy for background write-back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Wish {
    /// A small request is currently waiting for the disk.
    pub(crate) small_waits: bool,
    /// Small requests are expected, so the disk should be given little work at a time.
    pub(crate) is_gentle: bool,
    /// Files are written back continuously, not only before they are synced.
    pub(crate) is_steady: bool,
    /// Requests are waiting for syncs, which should complete as soon as possible.
    pub(crate) is_pressed: bool,
    /// The number of bytes to write back at a time.
    pub(crate) piece_bytes: u64,
}

impl Default for Lights {
    fn default() -> Self {
        Self {
            small_waits: false.into(),
            is_gentle: false.into(),
            is_steady: true.into(),
            is_pressed: false.into(),
            piece_bytes: WIDE_PIECE_BYTES.into(),
            is_behind: false.into(),
        }
    }
}

impl Lights {
    pub(crate) fn set_wish(&self, wish: Wish) {
        self.small_waits.store(wish.small_waits, Relaxed);
        self.is_gentle.store(wish.is_gentle, Relaxed);
        self.is_steady.store(wish.is_steady, Relaxed);
        self.is_pressed.store(wish.is_pressed, Relaxed);
        self.piece_bytes.store(wish.piece_bytes, Relaxed);
    }

    pub(crate) fn wish(&self) -> Wish {
        Wish {
            small_waits: self.small_waits.load(Relaxed),
            is_gentle: self.is_gentle.load(Relaxed),
            is_steady: self.is_steady.load(Relaxed),
            is_pressed: self.is_pressed.load(Relaxed),
            piece_bytes: self.piece_bytes.load(Relaxed),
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
