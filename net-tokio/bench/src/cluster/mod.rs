//! `verdict bench --members`: what a cluster over a bucket costs, in time and in requests.
//!
//! Each workload gets a new cluster of child processes. Relays before the bucket make every request to it
//! late, so a server on the same machine stands in for one that is far away. Requests are those that the
//! members count themselves ([`requests`]).

mod commits;
mod handover;
mod records;
mod requests;
mod topic;

use std::io::Write;
use std::time::Duration;

use regex::Regex;
use verdict_client::ClientError;
use verdict_torture::local_cluster::{Crowd, Plan, Way};

use self::requests::Requests;

/// Little happens in an idle cluster, so it is watched for so many rounds.
const IDLE_ROUNDS: u32 = 10;
/// The workloads of the second table.
const OTHERS: [&str; 3] = ["idle", "records", "handover"];

/// What to measure.
pub struct Members {
    /// The cluster to start.
    pub plan: Plan,
    /// What is added to each request to the bucket. Commits are measured at each, all else at the
    /// middle one.
    pub delays: Vec<Duration>,
    /// How long commits are counted for one row.
    pub round: Duration,
    /// Selects workloads by name.
    pub workloads: Regex,
}

/// What was measured, and what came out.
type Rows = Vec<(String, String)>;

impl Members {
    /// Whether any workload is asked for.
    pub fn has_work(&self) -> bool {
        OTHERS.iter().chain(&["commits"]).any(|name| self.workloads.is_match(name))
    }

    /// Measures, and writes tables in Markdown.
    pub async fn run(&self, out: &mut impl Write) -> Result<(), ClientError> {
        if self.workloads.is_match("commits") {
            commits::table(self, out).await?;
        }
        let asked = OTHERS.into_iter().filter(|name| self.workloads.is_match(name));
        for (at, name) in asked.enumerate() {
            let mut crowd = Crowd::start(&self.plan).await?;
            let delays = self.delays(&crowd);
            let delay = delays.get(delays.len() / 2).copied().unwrap_or_default();
            crowd.to_bucket(Way::Slow(delay));
            if at == 0 {
                writeln!(out, "| {} | |\n|---|---|", self.title(delay))?;
            }
            let rows = match name {
                "idle" => self.idle(&crowd).await?,
                "records" => records::rows(&mut crowd).await?,
                _ => handover::rows(&mut crowd).await?,
            };
            rows.iter().try_for_each(|(what, figure)| writeln!(out, "| {what} | {figure} |"))?;
        }
        Ok(())
    }

    /// A bucket without relays is measured as it is.
    fn delays(&self, crowd: &Crowd) -> &[Duration] {
        if crowd.relays_bucket() { &self.delays } else { &[Duration::ZERO] }
    }

    fn title(&self, delay: Duration) -> String {
        format!("{} members, bucket + {} ms", self.plan.members, delay.as_millis())
    }

    async fn idle(&self, crowd: &Crowd) -> Result<Rows, ClientError> {
        topic::create(crowd, self.plan.members.into()).await?;
        let before = Requests::of(crowd).await?;
        tokio::time::sleep(IDLE_ROUNDS * self.round).await;
        let requests = Requests::of(crowd).await?.since(&before);
        let minutes = before.at.elapsed().as_secs_f64() / 60.0 * f64::from(self.plan.members);
        Ok(vec![("requests of an idle member in a minute".to_owned(), requests.per(minutes))])
    }
}
