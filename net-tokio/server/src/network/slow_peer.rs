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
/// The most that a reader can save up. Clients that read only between their other work may then pause for 6 s.
const CREDIT_BYTES_MAX: usize = 3 * WINDOW_BYTES_MIN;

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

/// The progress of a peer that reads a response.
#[derive(Default)]
pub(crate) struct ReaderProgress {
    /// `None` during the first window, which only fills the socket's buffers.
    undelivered: Option<usize>,
    /// The bytes by which earlier windows exceeded the minimum.
    credit: usize,
}

impl ReaderProgress {
    /// Ends a window, and returns whether the peer has fallen below the minimum rate.
    pub(crate) fn was_slow(&mut self, undelivered: usize) -> bool {
        let Some(before) = self.undelivered.replace(undelivered) else { return false };
        let bytes = self.credit + before.saturating_sub(undelivered);
        self.credit = bytes.saturating_sub(WINDOW_BYTES_MIN).min(CREDIT_BYTES_MAX);
        bytes < WINDOW_BYTES_MIN
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    fn slow_windows(read_kib: &[usize]) -> Vec<bool> {
        let mut progress = ReaderProgress::default();
        let mut undelivered = 100 << 20;
        let window = |kib: &usize| {
            undelivered -= kib << 10;
            progress.was_slow(undelivered)
        };
        read_kib.iter().map(window).collect()
    }

    #[test]
    fn reader_that_reads_nothing_is_slow_after_two_windows() {
        assert_eq!(slow_windows(&[4_000, 0]), [false, true]);
    }

    #[test]
    fn reader_may_pause_for_three_windows_after_a_burst() {
        assert_eq!(slow_windows(&[0, 900, 0, 0, 0, 0]), [false, false, false, false, false, true]);
    }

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
