//! The clocks of the node, which a test hook can move forward.

use tokio::sync::watch;
use tokio::time::{Duration, Instant};
use verdict_core::time::{Now, Timestamp};
use verdict_transport::clock::{Clock, micros};

/// How far a rig has moved the clocks of a broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Moved {
    /// Both of them.
    pub ahead: Duration,
    /// The wall clock alone, in ms.
    pub wall_ms: i64,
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
        Timestamp(self.clock.monotonic().0.saturating_add(micros(self.ahead())))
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
