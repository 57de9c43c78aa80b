//! The context of one run of a workload against one broker.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use verdict_server::metrics::process::{ProcessUsage, usage};

use super::sample::RunSample;
use crate::connection::{BrokerEndpoint, ConnectionError};

/// The broker, duration and unique names of one run.
pub(super) struct RunContext<'a> {
    pub(super) address: BrokerEndpoint,
    /// The broker's process id, if it runs on this machine.
    pub(super) pid: Option<u32>,
    pub(super) time: Duration,
    /// A tag that is unique to this run.
    pub(super) tag: String,
    /// The names of the topics that earlier runs created on this broker.
    pub(super) prepared: &'a mut BTreeSet<String>,
    /// A tag that is unique to this benchmark.
    pub(super) bench_tag: String,
    /// The broker's resource usage during the measurement.
    pub(super) broker_usage: Cell<Option<ProcessUsage>>,
    /// This process's resource usage during the measurement.
    pub(super) client_usage: Cell<Option<ProcessUsage>>,
}

impl RunContext<'_> {
    /// Returns a name that no other run uses.
    pub(super) fn name(&self, suffix: &str) -> String {
        format!("bench-{}-{suffix}", self.tag)
    }

    /// Returns a name that all runs of this benchmark share, and whether this is its first use.
    pub(super) fn shared_name(&mut self, suffix: &str) -> (String, bool) {
        let name = format!("bench-{}-{suffix}", self.bench_tag);
        let is_new = self.prepared.insert(name.clone());
        (name, is_new)
    }

    /// Runs `work`, passing it the deadline, and records the resource usage of the broker and the
    /// client.
    pub(super) fn measure<T>(&self, work: impl FnOnce(Instant) -> T) -> T {
        let read_usage = || (self.pid.and_then(usage), usage(std::process::id()));
        let (before, client_before) = read_usage();
        let done = work(Instant::now() + self.time);
        let (after, client_after) = read_usage();
        self.broker_usage.set(difference(before, after));
        self.client_usage.set(difference(client_before, client_after));
        done
    }
}

fn difference(before: Option<ProcessUsage>, after: Option<ProcessUsage>) -> Option<ProcessUsage> {
    let before = before?;
    let after = after?;
    Some(ProcessUsage {
        cpu: after.cpu.saturating_sub(before.cpu),
        resident_kib: after.resident_kib,
    })
}

/// Prepares `count` workers sequentially and then runs them on concurrent threads.
pub(super) fn run_concurrently<W>(
    run: &RunContext<'_>,
    count: i32,
    prepare: impl FnMut(i32) -> Result<W, ConnectionError>,
) -> Result<RunSample, ConnectionError>
where
    W: FnOnce(Instant) -> Result<RunSample, ConnectionError> + Send,
{
    let workers = (0..count).map(prepare).collect::<Result<Vec<_>, _>>()?;
    run.measure(|end| {
        thread::scope(|scope| {
            let threads: Vec<_> =
                workers.into_iter().map(|worker| scope.spawn(move || worker(end))).collect();
            let mut sum = RunSample::default();
            for thread in threads {
                sum = sum.merge(&thread.join().expect("a benchmark thread panicked")?);
            }
            Ok(sum)
        })
    })
}
