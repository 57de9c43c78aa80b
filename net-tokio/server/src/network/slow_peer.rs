//! Detects peers that send or receive too slowly.
//!
//! A stalled peer keeps its reservation in the memory pool. While no other connection waits for
//! memory, this is harmless, and only the transfer timeout applies. Otherwise a peer that transfers
//! too few bytes in one window is disconnected.

use std::time::Duration;

/// The length of a measurement window.
pub(crate) const WINDOW: Duration = Duration::from_secs(2);
/// The minimum number of bytes per window, which corresponds to 64 KiB/s.
pub(crate) const WINDOW_BYTES_MIN: usize = 128 * 1024;

/// The progress of a transfer at the start of the current window.
#[derive(Default)]
pub(crate) struct ProgressWindow {
    start: Duration,
    transferred: usize,
}

impl ProgressWindow {
    /// Returns whether a window has just ended with too few bytes transferred. The arguments are
    /// totals since the start of the transfer.
    pub(crate) fn was_slow(&mut self, elapsed: Duration, transferred: usize) -> bool {
        if elapsed.saturating_sub(self.start) < WINDOW {
            return false;
        }
        let slow = transferred.saturating_sub(self.transferred) < WINDOW_BYTES_MIN;
        *self = Self { start: elapsed, transferred };
        slow
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    #[test]
    fn peer_is_slow_only_after_a_full_window_below_minimum() {
        let mut window = ProgressWindow::default();
        let second = Duration::from_secs(1);
        assert!(!window.was_slow(second, 0), "the window has not ended");
        assert!(!window.was_slow(2 * second, WINDOW_BYTES_MIN), "enough");
        assert!(!window.was_slow(3 * second, WINDOW_BYTES_MIN), "a new window has started");
        assert!(window.was_slow(4 * second, 2 * WINDOW_BYTES_MIN - 1), "one byte short");
    }
}
