//! Computes idle ratios and connection rates over the last minute.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::runtime::RuntimeMetrics;
use tokio::time::Instant;

use crate::metrics::{DoorMeter, Meters};

/// The sampling interval.
const STEP: Duration = Duration::from_secs(5);
/// The number of sampling intervals in a minute.
const STEPS: usize = 12;

/// The values of the counters at one point in time.
struct Moment {
    at: Instant,
    /// The total time spent running the node.
    node_busy: Duration,
    /// The total busy time of the network threads, averaged over the threads.
    network_busy: Duration,
    /// The number of connections opened and closed on each listener.
    doors: Vec<(u64, u64)>,
}

/// The counter samples of the last minute.
#[derive(Clone)]
pub(super) struct Minute {
    moments: Arc<Mutex<VecDeque<Moment>>>,
    meters: Arc<Meters>,
    network: RuntimeMetrics,
}

/// The ratios and rates over the last minute.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Pace {
    /// The fraction of time in which the node was idle.
    pub(super) node_idle: f64,
    /// The fraction of time in which the network threads were idle.
    pub(super) network_idle: f64,
    /// The connections opened and closed per second on each listener.
    pub(super) doors: Vec<(f64, f64)>,
}

impl Minute {
    /// Starts a task that samples the counters periodically. `network` has the metrics of the
    /// runtime that serves client connections.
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
        // Samples are pushed and popped whole, so a poisoned lock still holds valid data.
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

    /// Returns the rates since the oldest sample.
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
    fn ratios_and_rates_use_the_elapsed_time() {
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
