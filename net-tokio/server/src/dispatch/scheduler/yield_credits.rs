//! Limits how often large requests yield to small ones.
//!
//! Each write that includes large requests earns a credit, and yielding costs credits. A constant
//! stream of small requests therefore cannot starve large ones.

use verdict_core::time::Timestamp;

use super::size_class::SizeClass;

/// The time after a small request during which more are expected.
const EXPECTED_MS: u64 = 1_000;

const CREDITS_MAX: u32 = 24;
/// The cost of one write that excludes large requests.
const SKIP_CREDITS: u32 = 2;
/// The time to wait for the next request of a transaction.
const LINGER_US: u64 = 500;
/// The additional cost of lingering if no request arrives, because the disk was idle in the
/// meantime.
const IDLE_LINGER_CREDITS: u32 = 6;
/// The minimum balance for lingering. Credits below it are reserved for skipping writes.
const LINGER_CREDITS_MIN: u32 = 16;

/// The share of the CPUs that large requests may use when no fsync slows them down.
const CPU_PERCENT: u64 = 40;
/// The approximate number of bytes that one CPU receives, validates and writes back per
/// microsecond.
const BYTES_PER_US: u64 = 600;
/// The maximum duration of a write that counts as CPU time. The rest was spent waiting.
const WORK_MAX_US: u64 = 2_000;
/// The maximum throttle time. It also applies after rejected requests that wrote nothing.
const THROTTLE_MAX_MS: u64 = 10;
/// The maximum timer delay that the throttle compensates for.
const TIMER_SLACK_US: u64 = 1_000;

/// The credit balance of large requests and the times until which they yield.
pub(super) struct YieldCredits {
    credits: u32,
    expects_until: Timestamp,
    /// Whether the last small request was a step of a transaction.
    was_step: bool,
    lingers_until: Timestamp,
    throttled_until: Timestamp,
}

impl YieldCredits {
    pub(super) const fn new() -> Self {
        Self {
            credits: CREDITS_MAX,
            expects_until: Timestamp(0),
            was_step: false,
            lingers_until: Timestamp(0),
            throttled_until: Timestamp(0),
        }
    }

    pub(super) fn on_small_request(&mut self, now: Timestamp, size_class: SizeClass) {
        if self.lingers(now) {
            self.lingers_until = now;
            self.earn(IDLE_LINGER_CREDITS);
        }
        self.expects_until = now.after_ms(EXPECTED_MS);
        self.was_step = size_class == SizeClass::TxnStep;
    }

    pub(super) fn expects_small(&self, now: Timestamp) -> bool {
        now < self.expects_until
    }

    pub(super) fn earn(&mut self, credits: u32) {
        self.credits = CREDITS_MAX.min(self.credits + credits);
    }

    /// Spends credits to exclude large requests from the next write. Returns false if there are too
    /// few or no small request is expected.
    pub(super) fn try_skip_write(&mut self, now: Timestamp) -> bool {
        let can = self.expects_small(now) && self.credits >= SKIP_CREDITS;
        self.credits -= if can { SKIP_CREDITS } else { 0 };
        can
    }

    /// Called when no small request is pending. Starts lingering if a transaction's next request
    /// may follow and a large request would delay it.
    pub(super) fn on_no_small_pending(&mut self, now: Timestamp, large_queued: bool) {
        if std::mem::take(&mut self.was_step) && large_queued && self.credits >= LINGER_CREDITS_MIN
        {
            self.credits -= SKIP_CREDITS + IDLE_LINGER_CREDITS;
            self.lingers_until = now + LINGER_US;
        }
    }

    pub(super) fn lingers(&self, now: Timestamp) -> bool {
        now < self.lingers_until
    }

    /// Throttles large requests after a write to the page cache. On busy CPUs a small request waits
    /// milliseconds for the OS scheduler at each step, so large requests must leave some CPU time
    /// unused.
    pub(super) fn throttle(
        &mut self,
        start: Timestamp,
        now: Timestamp,
        bytes: u64,
        processors: u64,
    ) {
        if self.expects_small(now) {
            let work_us = WORK_MAX_US.min(now.0.saturating_sub(start.0)) + bytes / BYTES_PER_US;
            let from = self.throttled_until.max(Timestamp(start.0.saturating_sub(TIMER_SLACK_US)));
            self.throttled_until = from + work_us * 100 / (CPU_PERCENT * processors);
            self.throttled_until = self.throttled_until.min(now.after_ms(THROTTLE_MAX_MS));
        }
    }

    /// Returns the time until which large requests are paused, even if the journal is idle.
    pub(super) fn paused_until(&self, now: Timestamp) -> Option<Timestamp> {
        Some(self.lingers_until.max(self.throttled_until)).filter(|until| now < *until)
    }
}
