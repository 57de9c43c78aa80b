//! What the node and the work in the background of its disk tell each other. Nobody waits here, and
//! no promise depends on it: a value that is out of date costs time only.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

/// Bytes that are written back at once when nobody is held up by it.
pub(crate) const WIDE_PIECE_BYTES: u64 = 2 << 20;

/// Signs between a node and its disk.
#[derive(Debug)]
pub struct Lights {
    small_waits: AtomicBool,
    is_gentle: AtomicBool,
    is_steady: AtomicBool,
    is_pressed: AtomicBool,
    piece_bytes: AtomicU64,
    is_behind: AtomicBool,
}

/// What a node wants of the work in the background.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Wish {
    /// A small request waits for the disk right now.
    pub(crate) small_waits: bool,
    /// Small requests come: the disk is to be given little at a time.
    pub(crate) is_gentle: bool,
    /// Files are written back behind their writers, and not only before their syncs.
    pub(crate) is_steady: bool,
    /// Syncs are waited for, and are to end as soon as they can.
    pub(crate) is_pressed: bool,
    /// Bytes to write back at once.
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

    /// Whether a sync waits for the disk to catch up with the writers, and they are too fast for it.
    pub(crate) fn is_behind(&self) -> bool {
        self.is_behind.load(Relaxed)
    }
}
