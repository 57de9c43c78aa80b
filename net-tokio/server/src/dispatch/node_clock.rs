//! The clocks of the node, which a test hook can move forward.

use tokio::sync::watch;
use tokio::time::{Duration, Instant};
use verdict_core::time::{Now, Timestamp};
use verdict_transport::clock::{Clock, micros};

/// The offset by which a test hook has moved a broker's clocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClockOffset {
    /// The offset of both the monotonic clock and the wall clock.
    pub ahead: Duration,
    /// An additional offset of the wall clock, in milliseconds.
    pub wall_ms: i64,
}

/// The node's monotonic clock and wall clock, including any offset from a test hook.
#[derive(Clone)]
pub(crate) struct NodeClock {
    clock: Clock,
    offset: Option<watch::Receiver<ClockOffset>>,
    /// If set, real time has no effect on the clocks, and this is the wall clock without the offset.
    stopped_at_ms: Option<i64>,
}

impl NodeClock {
    /// Starts the clocks.
    pub(crate) fn start(
        offset: Option<watch::Receiver<ClockOffset>>,
        stopped_at_ms: Option<i64>,
    ) -> Self {
        Self { clock: Clock::start(), offset, stopped_at_ms }
    }

    /// Reads both clocks.
    pub(crate) fn now(&self) -> Now {
        self.now_and_ahead().0
    }

    /// Reads both clocks, and the offset that they both include.
    pub(crate) fn now_and_ahead(&self) -> (Now, Duration) {
        let mut now = match self.stopped_at_ms {
            Some(wall_ms) => Now { at: Timestamp(0), wall_ms },
            None => self.clock.now(),
        };
        let Some(offset) = &self.offset else { return (now, Duration::ZERO) };
        let offset = *offset.borrow();
        let ahead_ms = i64::try_from(offset.ahead.as_millis()).unwrap_or(i64::MAX);
        now.at.0 = now.at.0.saturating_add(micros(offset.ahead));
        now.wall_ms = now.wall_ms.saturating_add(ahead_ms).saturating_add(offset.wall_ms);
        (now, offset.ahead)
    }

    /// Reads the monotonic clock.
    pub(crate) fn at(&self) -> Timestamp {
        if self.stopped_at_ms.is_some() {
            return self.now().at;
        }
        Timestamp(self.clock.monotonic().0.saturating_add(micros(self.ahead())))
    }

    /// Converts a monotonic timestamp of the core to a runtime instant.
    pub(crate) fn instant(&self, at: Timestamp) -> Instant {
        let clock = if self.stopped_at_ms.is_some() { Clock::start() } else { self.clock };
        clock.instant(Timestamp(at.0.saturating_sub(micros(self.ahead()))))
    }

    /// Returns the offset that applies to both clocks.
    pub(crate) fn ahead(&self) -> Duration {
        self.offset.as_ref().map_or(Duration::ZERO, |offset| offset.borrow().ahead)
    }

    /// Waits until the offset changes.
    pub(crate) async fn offset_changed(&mut self) {
        let changed = match &mut self.offset {
            Some(offset) => offset.changed().await.is_ok(),
            None => false,
        };
        if !changed {
            std::future::pending::<()>().await;
        }
    }
}
