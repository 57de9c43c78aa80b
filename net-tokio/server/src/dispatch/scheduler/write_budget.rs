//! Estimates how many bytes of large requests one journal write may include, from the measured
//! write latency.
//!
//! A write has a fixed cost, which is measured on small writes, and a cost per byte. The budget is
//! the number of bytes that take twice the fixed cost. A disk with high latency therefore gets a
//! large budget, which adds little relative delay. Both estimates change in small steps, so that
//! one slow write has little effect.

use verdict_core::time::Timestamp;

use super::size_class::LARGE_BYTES;

/// The bounds of the budget.
const BYTES_MIN: u64 = 256 << 10;
pub(super) const BYTES_MAX: u64 = 8 << 20;
/// The time that the budget's bytes may always take, even if small writes are very fast.
const TIME_MIN_US: u64 = 300;

/// The write budget and the measurements from which it is derived.
pub(super) struct WriteBudget {
    bytes: u64,
    /// The estimated latency of an uncontended small write.
    small_us: Option<u64>,
    /// The start time and size of the write in flight.
    write: Option<(Timestamp, u64)>,
}

impl WriteBudget {
    pub(super) const fn new() -> Self {
        Self { bytes: BYTES_MIN, small_us: None, write: None }
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Records the start of a write, or an additional part of the write in flight.
    pub(super) fn on_write_started(&mut self, now: Timestamp, bytes: u64) {
        self.write.get_or_insert((now, 0)).1 += bytes;
    }

    /// Records the completion of the write in flight and returns its start time.
    pub(super) fn on_write_completed(&mut self, now: Timestamp) -> Option<Timestamp> {
        let (start, bytes) = self.write.take()?;
        let took_us = now.0.saturating_sub(start.0);
        if bytes < LARGE_BYTES {
            let estimate = self.small_us.unwrap_or(took_us);
            self.small_us =
                Some(took_us.clamp(estimate - estimate / 8, estimate + estimate / 64 + 1));
            return Some(start);
        }
        let small_us = self.small_us.unwrap_or(0);
        let allowed_us = TIME_MIN_US.max(2 * small_us);
        let fits = bytes.saturating_mul(allowed_us) / took_us.saturating_sub(small_us).max(1);
        let adjusted = fits.clamp(self.bytes - self.bytes / 8, self.bytes + self.bytes / 16);
        self.bytes = adjusted.clamp(BYTES_MIN, BYTES_MAX);
        Some(start)
    }
}
