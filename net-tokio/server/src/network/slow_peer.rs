//! Detects peers that send or receive too slowly.
//!
//! A slow peer keeps the memory of its request or response. Only the transfer timeout applies to it, unless
//! it [blocks](verdict_core::request_memory::RequestMemory::is_blocking) another request.

use std::time::Duration;

use verdict_core::io::ConnId;

use crate::dispatch::shared_memory::SharedMemory;

/// The length of a measurement window.
pub(crate) const WINDOW: Duration = Duration::from_secs(2);
/// The minimum number of bytes per window, which corresponds to 64 KiB/s.
const WINDOW_BYTES_MIN: usize = 128 * 1024;
/// The most that a reader can save up. Clients that read only between their other work may then pause for 6 s.
const CREDIT_BYTES_MAX: usize = 3 * WINDOW_BYTES_MIN;

/// Tells the accounts whether a peer is slow, for the duration of one transfer.
pub(crate) struct PeerPace<'m> {
    memory: &'m SharedMemory,
    conn: ConnId,
    is_slow: bool,
}

impl<'m> PeerPace<'m> {
    pub(crate) const fn new(memory: &'m SharedMemory, conn: ConnId) -> Self {
        Self { memory, conn, is_slow: false }
    }

    /// Records the result of a window, and returns whether the peer must be disconnected.
    pub(crate) fn is_blocking(&mut self, is_slow: bool) -> bool {
        self.is_slow = is_slow;
        self.memory.with(|memory| {
            memory.set_slow(self.conn, is_slow);
            is_slow && memory.is_blocking(self.conn)
        })
    }
}

impl Drop for PeerPace<'_> {
    fn drop(&mut self) {
        if self.is_slow {
            self.memory.with(|memory| memory.set_slow(self.conn, false));
        }
    }
}

/// The progress of a transfer at the start of the current window.
#[derive(Default)]
pub(crate) struct ProgressWindow {
    start: Duration,
    transferred: usize,
}

impl ProgressWindow {
    /// If a window has just ended, returns whether too few bytes were transferred. The arguments are
    /// totals since the start of the transfer.
    pub(crate) fn was_slow(&mut self, elapsed: Duration, transferred: usize) -> Option<bool> {
        if elapsed.saturating_sub(self.start) < WINDOW {
            return None;
        }
        let slow = transferred.saturating_sub(self.transferred) < WINDOW_BYTES_MIN;
        *self = Self { start: elapsed, transferred };
        Some(slow)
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
        assert_eq!(window.was_slow(second, 0), None, "the window has not ended");
        assert_eq!(window.was_slow(2 * second, WINDOW_BYTES_MIN), Some(false), "enough");
        assert_eq!(window.was_slow(3 * second, WINDOW_BYTES_MIN), None, "a new window has started");
        assert_eq!(
            window.was_slow(4 * second, 2 * WINDOW_BYTES_MIN - 1),
            Some(true),
            "one byte short"
        );
    }
}
