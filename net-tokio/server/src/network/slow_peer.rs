//! Detects peers that send or receive too slowly.
//!
//! A stalled peer keeps its reservation in the memory pool. While no other connection waits for
//! memory, this is harmless, and only the transfer timeout applies. Otherwise a peer that transfers
//! too few bytes in one window is disconnected.

use std::time::Duration;

/// The length of a measurement window.
pub(crate) const WINDOW: Duration = Duration::from_secs(2);
/// The minimum number of bytes per window, which corresponds to 64 KiB/s.
const WINDOW_BYTES_MIN: usize = 128 * 1024;

/// The progress of a transfer at the start of the current window.
#[derive(Default)]
pub(crate) struct Pace {
    began: Duration,
    crossed: usize,
}

impl Pace {
    /// Returns whether a window has just ended with too few bytes transferred. The arguments are
    /// totals since the start of the transfer.
    pub(crate) fn was_slow(&mut self, spent: Duration, crossed: usize) -> bool {
        if spent.saturating_sub(self.began) < WINDOW {
            return false;
        }
        let slow = crossed.saturating_sub(self.crossed) < WINDOW_BYTES_MIN;
        *self = Self { began: spent, crossed };
        slow
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    #[test]
    fn peer_is_slow_only_after_a_full_window_below_minimum() {
        let mut pace = Pace::default();
        let second = Duration::from_secs(1);
        assert!(!pace.was_slow(second, 0), "the window has not ended");
        assert!(!pace.was_slow(2 * second, WINDOW_BYTES_MIN), "enough");
        assert!(!pace.was_slow(3 * second, WINDOW_BYTES_MIN), "a new window has started");
        assert!(pace.was_slow(4 * second, 2 * WINDOW_BYTES_MIN - 1), "one byte short");
    }
}
