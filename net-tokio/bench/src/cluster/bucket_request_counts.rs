//! Counts the bucket requests of all brokers, from their metrics.

use std::io;
use std::time::Duration;

use tokio::time::Instant;
use verdict_server::metrics::bucket::OPS;
use verdict_torture::local_cluster::LocalCluster;

/// A wait that is longer than the time for which metrics are cached.
const FRESH_AFTER: Duration = Duration::from_millis(1_100);

#[derive(Clone, Copy)]
pub(super) struct BucketRequestCounts {
    /// The time at which the counts were read.
    pub(super) at: Instant,
    /// In the order of [`OPS`].
    counts: [f64; OPS.len()],
    /// The total time of all PUTs in milliseconds.
    puts_ms: f64,
}

impl BucketRequestCounts {
    /// Reads the counts since the brokers started.
    pub(super) async fn read(cluster: &LocalCluster) -> io::Result<Self> {
        tokio::time::sleep(FRESH_AFTER).await;
        let mut metrics = String::new();
        for broker in &cluster.brokers {
            metrics += &broker.http_get("/metrics").await?;
        }
        let sum = |name: &str, op: &str| -> f64 {
            let start = format!("verdict_bucket_{name}{{operation=\"{op}\"");
            let lines = metrics.lines().filter(|line| line.starts_with(&start));
            lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum()
        };
        let counts = OPS.map(|op| sum("operations_total", op));
        Ok(Self { at: Instant::now(), counts, puts_ms: sum("operation_time_ms_sum", "create") })
    }

    pub(super) fn since(self, before: &Self) -> Self {
        let counts = std::array::from_fn(|op| self.counts[op] - before.counts[op]);
        Self { counts, puts_ms: self.puts_ms - before.puts_ms, ..self }
    }

    /// Returns the number of PUTs and their mean time in milliseconds, or `None` if there were
    /// none.
    pub(super) fn puts(&self) -> Option<(f64, f64)> {
        let [puts, ..] = self.counts;
        (puts > 0.0).then(|| (puts, self.puts_ms / puts))
    }

    /// Formats the counts by the request types that object stores bill, each divided by `units`.
    pub(super) fn per(&self, units: f64) -> String {
        let [puts, gets, reads, lists, deletes] = self.counts.map(|count| count / units);
        format!("{puts:.0} PUT, {:.0} GET, {lists:.0} LIST, {deletes:.0} DELETE", gets + reads)
    }
}
