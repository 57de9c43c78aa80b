//! The monotonic clock and the wall clock that are passed to the core.

use tokio::time::{Duration, Instant};
use verdict_core::time::{Now, Timestamp};

/// The clocks of one run of a broker. Monotonic time counts from the creation of this value.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    start: Instant,
}

impl Clock {
    /// Starts the monotonic clock at zero.
    #[must_use]
    pub fn start() -> Self {
        Self { start: Instant::now() }
    }

    /// Reads both clocks.
    #[must_use]
    pub fn now(&self) -> Now {
        Now { at: self.monotonic(), wall_ms: wall_ms() }
    }

    /// Reads only the monotonic clock.
    #[must_use]
    pub fn monotonic(&self) -> Timestamp {
        Timestamp(micros(self.start.elapsed()))
    }

    /// Converts a monotonic timestamp of the core to a runtime instant.
    #[must_use]
    pub fn instant(&self, at: Timestamp) -> Instant {
        // Longer than any uptime, but small enough not to overflow an `Instant`.
        const HORIZON_US: u64 = 100 * 365 * 24 * 3_600 * 1_000_000;
        self.start + Duration::from_micros(at.0.min(HORIZON_US))
    }
}

/// Converts a duration to microseconds, saturating.
#[must_use]
pub fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

/// Returns the milliseconds since the Unix epoch, which are negative before it.
#[expect(clippy::disallowed_methods, reason = "this is the one place that reads the wall clock")]
pub fn wall_ms() -> i64 {
    let now = std::time::SystemTime::now();
    match now.duration_since(std::time::UNIX_EPOCH) {
        Ok(since) => i64::try_from(since.as_millis()).unwrap_or(i64::MAX),
        Err(before) => i64::try_from(before.duration().as_millis()).map_or(i64::MIN, |ms| -ms),
    }
}
