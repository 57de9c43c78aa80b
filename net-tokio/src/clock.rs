//! Both clocks of the core, read in one place.

use tokio::sync::watch;
use tokio::time::{Duration, Instant};
use verdict_core::time::{Now, Timestamp};

/// Reads the clocks of one life of a broker: monotonic time counts from its creation.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    start: Instant,
}

impl Clock {
    /// A clock that starts now.
    #[must_use]
    pub fn start() -> Self {
        Self { start: Instant::now() }
    }

    /// Both clocks, now.
    #[must_use]
    pub fn now(&self) -> Now {
        let elapsed = Instant::now().saturating_duration_since(self.start);
        let at = Timestamp(micros(elapsed));
        Now { at, wall_ms: wall_ms() }
    }

    /// The runtime's instant of a point of the core's monotonic time.
    #[must_use]
    pub fn instant(&self, at: Timestamp) -> Instant {
        // Far beyond any uptime, and short of what an Instant can hold.
        const HORIZON_US: u64 = 100 * 365 * 24 * 3_600 * 1_000_000;
        self.start + Duration::from_micros(at.0.min(HORIZON_US))
    }
}

/// How far a rig has moved the clocks of a broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Moved {
    /// Both of them.
    pub(crate) ahead: Duration,
    /// The wall clock alone, in ms.
    pub(crate) wall_ms: i64,
}

/// The clocks as the node reads them: a rig may have moved them.
#[derive(Clone)]
pub(crate) struct NodeClock {
    clock: Clock,
    moved: Option<watch::Receiver<Moved>>,
}

impl NodeClock {
    /// Clocks that start now.
    pub(crate) fn start(moved: Option<watch::Receiver<Moved>>) -> Self {
        Self { clock: Clock::start(), moved }
    }

    /// Both clocks, now.
    pub(crate) fn now(&self) -> Now {
        let mut now = self.clock.now();
        if let Some(moved) = &self.moved {
            let moved = *moved.borrow();
            let ahead_ms = i64::try_from(moved.ahead.as_millis()).unwrap_or(i64::MAX);
            now.at.0 = now.at.0.saturating_add(micros(moved.ahead));
            now.wall_ms = now.wall_ms.saturating_add(ahead_ms).saturating_add(moved.wall_ms);
        }
        now
    }

    /// The monotonic one alone.
    pub(crate) fn at(&self) -> Timestamp {
        Timestamp(micros(self.clock.start.elapsed()).saturating_add(micros(self.ahead())))
    }

    /// The runtime's instant of a point of the core's monotonic time.
    pub(crate) fn instant(&self, at: Timestamp) -> Instant {
        self.clock.instant(Timestamp(at.0.saturating_sub(micros(self.ahead()))))
    }

    /// How far they are ahead.
    pub(crate) fn ahead(&self) -> Duration {
        self.moved.as_ref().map_or(Duration::ZERO, |moved| moved.borrow().ahead)
    }

    /// Returns when they were moved.
    pub(crate) async fn was_moved(&mut self) {
        let changed = match &mut self.moved {
            Some(moved) => moved.changed().await.is_ok(),
            None => false,
        };
        if !changed {
            std::future::pending::<()>().await;
        }
    }
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

/// Milliseconds since the Unix epoch; negative before it.
#[expect(clippy::disallowed_methods, reason = "this is the one place that reads the wall clock")]
pub(crate) fn wall_ms() -> i64 {
    let now = std::time::SystemTime::now();
    match now.duration_since(std::time::UNIX_EPOCH) {
        Ok(since) => i64::try_from(since.as_millis()).unwrap_or(i64::MAX),
        Err(before) => i64::try_from(before.duration().as_millis()).map_or(i64::MIN, |ms| -ms),
    }
}
