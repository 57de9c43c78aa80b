//! The context of one run of a workload against one broker.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use verdict_server::metrics::process::{Usage, usage};

use super::sample::Sample;
use crate::connection::{Address, LinkError};

/// The broker, duration and unique names of one run.
pub(super) struct Run<'a> {
    pub(super) address: Address,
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
    pub(super) used: Cell<Option<Usage>>,
    /// This process's resource usage during the measurement.
    pub(super) used_here: Cell<Option<Usage>>,
}

impl Run<'_> {
    /// Returns a name that no other run uses.
    pub(super) fn name(&self, what: &str) -> String {
        format!("bench-{}-{what}", self.tag)
    }

    /// Returns a name that all runs of this benchmark share, and whether this is its first use.
    pub(super) fn shared_name(&mut self, what: &str) -> (String, bool) {
        let name = format!("bench-{}-{what}", self.bench_tag);
        let is_new = self.prepared.insert(name.clone());
        (name, is_new)
    }

    /// Runs `work`, passing it the deadline, and records the resource usage of the broker and the
    /// client.
    pub(super) fn measured<T>(&self, work: impl FnOnce(Instant) -> T) -> T {
        let look = || (self.pid.and_then(usage), usage(std::process::id()));
        let (before, here) = look();
        let done = work(Instant::now() + self.time);
        let (after, here_after) = look();
        self.used.set(difference(before, after));
        self.used_here.set(difference(here, here_after));
        done
    }
}

fn difference(before: Option<Usage>, after: Option<Usage>) -> Option<Usage> {
    let (before, after) = (before?, after?);
    Some(Usage { cpu: after.cpu.saturating_sub(before.cpu), resident_kib: after.resident_kib })
}

/// Prepares `count` workers sequentially and then runs them on concurrent threads.
pub(super) fn beside<W>(
    run: &Run<'_>,
    count: i32,
    prepare: impl FnMut(i32) -> Result<W, LinkError>,
) -> Result<Sample, LinkError>
where
    W: FnOnce(Instant) -> Result<Sample, LinkError> + Send,
{
    let workers = (0..count).map(prepare).collect::<Result<Vec<_>, _>>()?;
    run.measured(|end| {
        thread::scope(|scope| {
            let threads: Vec<_> =
                workers.into_iter().map(|worker| scope.spawn(move || worker(end))).collect();
            let mut sum = Sample::default();
            for thread in threads {
                sum = sum.beside(&thread.join().expect("a benchmark thread panicked")?);
            }
            Ok(sum)
        })
    })
}
