//! `verdict bench --brokers`: measures the latency and the bucket requests of a cluster.
//!
//! Each workload gets a new cluster of child processes. Proxies in front of the bucket delay every
//! request, so that a local object store can stand in for a remote one. The request counts come
//! from the brokers' own metrics (see `requests`).

mod bucket_request_counts;
mod commits;
mod handover;
mod leader_failover;
mod topic;

use std::io::Write;
use std::time::Duration;

use regex::Regex;
use verdict_client::ClientError;
use verdict_torture::local_cluster::{LocalCluster, LocalClusterConfig, ProxyMode};

use self::bucket_request_counts::BucketRequestCounts;

/// The number of rounds for which an idle cluster is measured, because it sends few requests.
const IDLE_ROUNDS: u32 = 10;
/// The workloads of the second table.
const OTHER_WORKLOADS: [&str; 3] = ["idle", "records", "handover"];

/// The configuration of a cluster benchmark.
pub struct ClusterBench {
    /// The cluster to start.
    pub plan: LocalClusterConfig,
    /// The delays to add to each bucket request. Commits are measured at every delay, and the other
    /// workloads at the middle one.
    pub delays: Vec<Duration>,
    /// The duration of the measurement for one row of the commit table.
    pub round: Duration,
    /// Selects workloads by name.
    pub workloads: Regex,
}

/// Table rows of a description and a result.
type ResultRows = Vec<(String, String)>;

impl ClusterBench {
    /// Returns whether the pattern selects any workload.
    pub fn has_work(&self) -> bool {
        OTHER_WORKLOADS.iter().chain(&["commits"]).any(|name| self.workloads.is_match(name))
    }

    /// Runs the selected workloads and writes Markdown tables.
    pub async fn run(&self, out: &mut impl Write) -> Result<(), ClientError> {
        if self.workloads.is_match("commits") {
            commits::table(self, out).await?;
        }
        let selected = OTHER_WORKLOADS.into_iter().filter(|name| self.workloads.is_match(name));
        for (index, name) in selected.enumerate() {
            let mut cluster = LocalCluster::start(&self.plan).await?;
            let delays = self.delays(&cluster);
            let delay = delays.get(delays.len() / 2).copied().unwrap_or_default();
            cluster.set_bucket_mode(ProxyMode::Slow(delay));
            if index == 0 {
                writeln!(out, "| {} | |\n|---|---|", self.title(delay))?;
            }
            let rows = match name {
                "idle" => self.idle(&cluster).await?,
                "records" => leader_failover::rows(&mut cluster).await?,
                _ => handover::rows(&mut cluster).await?,
            };
            rows.iter().try_for_each(|(what, figure)| writeln!(out, "| {what} | {figure} |"))?;
        }
        Ok(())
    }

    /// Returns the delays to measure. Without proxies, no delay can be added.
    fn delays(&self, cluster: &LocalCluster) -> &[Duration] {
        if cluster.has_bucket_proxies() { &self.delays } else { &[Duration::ZERO] }
    }

    fn title(&self, delay: Duration) -> String {
        format!("{} brokers, bucket + {} ms", self.plan.brokers, delay.as_millis())
    }

    async fn idle(&self, cluster: &LocalCluster) -> Result<ResultRows, ClientError> {
        topic::create(cluster, self.plan.brokers.into()).await?;
        let before = BucketRequestCounts::read(cluster).await?;
        tokio::time::sleep(IDLE_ROUNDS * self.round).await;
        let requests = BucketRequestCounts::read(cluster).await?.since(&before);
        let minutes = before.at.elapsed().as_secs_f64() / 60.0 * f64::from(self.plan.brokers);
        Ok(vec![("requests per minute of an idle broker".to_owned(), requests.per(minutes))])
    }
}
