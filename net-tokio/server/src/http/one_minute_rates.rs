//! Computes idle ratios and connection rates over the last minute.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::runtime::RuntimeMetrics;
use tokio::time::Instant;

use crate::metrics::{ListenerMetrics, ServerMetrics};

/// The sampling interval.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
/// The number of sampling intervals in a minute.
const SAMPLES_PER_MINUTE: usize = 12;

/// The values of the counters at one point in time.
struct CounterSample {
    at: Instant,
    /// The total time spent running the node.
    node_busy: Duration,
    /// The total busy time of the network threads, averaged over the threads.
    network_busy: Duration,
    /// The number of connections opened and closed on each listener.
    listeners: Vec<(u64, u64)>,
}

/// The counter samples of the last minute.
#[derive(Clone)]
pub(super) struct RateSampler {
    samples: Arc<Mutex<VecDeque<CounterSample>>>,
    metrics: Arc<ServerMetrics>,
    network: RuntimeMetrics,
}

/// The ratios and rates over the last minute.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct MinuteRates {
    /// The fraction of time in which the node was idle.
    pub(super) node_idle: f64,
    /// The fraction of time in which the network threads were idle.
    pub(super) network_idle: f64,
    /// The connections opened and closed per second on each listener.
    pub(super) listeners: Vec<(f64, f64)>,
}

impl RateSampler {
    /// Starts a task that samples the counters periodically. `network` has the metrics of the
    /// runtime that serves client connections.
    pub(super) fn start(metrics: Arc<ServerMetrics>, network: RuntimeMetrics) -> Self {
        let sampler = Self { samples: Arc::default(), metrics, network };
        let task_sampler = sampler.clone();
        tokio::spawn(async move {
            loop {
                let sample = task_sampler.sample();
                {
                    let mut samples = task_sampler.lock();
                    if samples.len() > SAMPLES_PER_MINUTE {
                        samples.pop_front();
                    }
                    samples.push_back(sample);
                }
                tokio::time::sleep(SAMPLE_INTERVAL).await;
            }
        });
        sampler
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, VecDeque<CounterSample>> {
        // Samples are pushed and popped whole, so a poisoned lock still holds valid data.
        self.samples.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn sample(&self) -> CounterSample {
        let workers = self.network.num_workers();
        let busy = (0..workers).map(|worker| self.network.worker_total_busy_duration(worker));
        let threads = u32::try_from(workers).unwrap_or(1).max(1);
        CounterSample {
            at: Instant::now(),
            node_busy: self.metrics.busy_time(),
            network_busy: busy.sum::<Duration>() / threads,
            listeners: self.metrics.listeners.iter().map(ListenerMetrics::counts).collect(),
        }
    }

    /// Returns the rates since the oldest sample.
    pub(super) fn rates_between(&self) -> MinuteRates {
        let now = self.sample();
        let samples = self.lock();
        samples.front().map(|before| rates_between(before, &now)).unwrap_or_default()
    }
}

fn rates_between(before: &CounterSample, now: &CounterSample) -> MinuteRates {
    let elapsed = now.at.duration_since(before.at).as_secs_f64().max(0.001);
    let idle = |before: Duration, now: Duration| {
        (1.0 - now.saturating_sub(before).as_secs_f64() / elapsed).clamp(0.0, 1.0)
    };
    let rate = |before: u64, now: u64| now.saturating_sub(before) as f64 / elapsed;
    let listeners = before.listeners.iter().zip(&now.listeners);
    MinuteRates {
        node_idle: idle(before.node_busy, now.node_busy),
        network_idle: idle(before.network_busy, now.network_busy),
        listeners: listeners.map(|(old, new)| (rate(old.0, new.0), rate(old.1, new.1))).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratios_and_rates_use_the_elapsed_time() {
        let at = Instant::now();
        let sample = |seconds, busy_ms, listeners| CounterSample {
            at: at + Duration::from_secs(seconds),
            node_busy: Duration::from_millis(busy_ms),
            network_busy: Duration::from_millis(busy_ms * 2),
            listeners: vec![listeners],
        };
        let found = rates_between(&sample(0, 500, (5, 1)), &sample(10, 3_000, (25, 11)));
        let expected =
            MinuteRates { node_idle: 0.75, network_idle: 0.5, listeners: vec![(2.0, 1.0)] };
        assert_eq!(found, expected);
    }
}
