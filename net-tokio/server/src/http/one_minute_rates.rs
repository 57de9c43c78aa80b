//! Shares and rates over the last minute, for those who want them ready made.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::runtime::RuntimeMetrics;
use tokio::time::Instant;

use crate::metrics::{DoorMeter, Meters};

/// How often is looked.
const STEP: Duration = Duration::from_secs(5);
/// Looks that make a minute.
const STEPS: usize = 12;

/// What the counters said at a time.
struct Moment {
    at: Instant,
    /// How long the node was driven.
    node_busy: Duration,
    /// How long the threads that serve connections were busy, on average.
    network_busy: Duration,
    /// How many connections came by each listener, and went.
    doors: Vec<(u64, u64)>,
}

/// The last minute.
#[derive(Clone)]
pub(super) struct Minute {
    moments: Arc<Mutex<VecDeque<Moment>>>,
    meters: Arc<Meters>,
    network: RuntimeMetrics,
}

/// What happened in it.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Pace {
    /// The share of time in which nobody drove the node.
    pub(super) node_idle: f64,
    /// The share of time in which the threads that serve connections had nothing to do.
    pub(super) network_idle: f64,
    /// Connections that came by each listener in a second, and went.
    pub(super) doors: Vec<(f64, f64)>,
}

impl Minute {
    /// Looks every few seconds from here on. `network` is of the runtime that serves connections.
    pub(super) fn start(meters: Arc<Meters>, network: RuntimeMetrics) -> Self {
        let minute = Self { moments: Arc::default(), meters, network };
        let looking = minute.clone();
        tokio::spawn(async move {
            loop {
                let moment = looking.moment();
                {
                    let mut moments = looking.lock();
                    if moments.len() > STEPS {
                        moments.pop_front();
                    }
                    moments.push_back(moment);
                }
                tokio::time::sleep(STEP).await;
            }
        });
        minute
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, VecDeque<Moment>> {
        // Whole moments are put in and taken out.
        self.moments.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn moment(&self) -> Moment {
        let workers = self.network.num_workers();
        let busy = (0..workers).map(|worker| self.network.worker_total_busy_duration(worker));
        let threads = u32::try_from(workers).unwrap_or(1).max(1);
        Moment {
            at: Instant::now(),
            node_busy: self.meters.busy(),
            network_busy: busy.sum::<Duration>() / threads,
            doors: self.meters.doors.iter().map(DoorMeter::counts).collect(),
        }
    }

    /// What happened since the oldest look.
    pub(super) fn pace(&self) -> Pace {
        let now = self.moment();
        let moments = self.lock();
        moments.front().map(|before| pace(before, &now)).unwrap_or_default()
    }
}

fn pace(before: &Moment, now: &Moment) -> Pace {
    let passed = now.at.duration_since(before.at).as_secs_f64().max(0.001);
    let idle = |before: Duration, now: Duration| {
        (1.0 - now.saturating_sub(before).as_secs_f64() / passed).clamp(0.0, 1.0)
    };
    let rate = |before: u64, now: u64| now.saturating_sub(before) as f64 / passed;
    let doors = before.doors.iter().zip(&now.doors);
    Pace {
        node_idle: idle(before.node_busy, now.node_busy),
        network_idle: idle(before.network_busy, now.network_busy),
        doors: doors.map(|(was, is)| (rate(was.0, is.0), rate(was.1, is.1))).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_and_rates_are_of_the_time_that_passed() {
        let at = Instant::now();
        let moment = |seconds, busy_ms, doors| Moment {
            at: at + Duration::from_secs(seconds),
            node_busy: Duration::from_millis(busy_ms),
            network_busy: Duration::from_millis(busy_ms * 2),
            doors: vec![doors],
        };
        let found = pace(&moment(0, 500, (5, 1)), &moment(10, 3_000, (25, 11)));
        let expected = Pace { node_idle: 0.75, network_idle: 0.5, doors: vec![(2.0, 1.0)] };
        assert_eq!(found, expected);
    }
}
