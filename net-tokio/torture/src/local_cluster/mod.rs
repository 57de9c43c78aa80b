//! A cluster of child processes on loopback, for `verdict torture` and `verdict bench`.
//!
//! ```text
//!   clients ─────────────────► broker ─► proxy ─► bucket
//!   other brokers ─► proxy ──►
//! ```

mod broker_process;
mod endpoint;
mod ports;
mod proxy;

use std::io;
use std::ops::RangeInclusive;
use std::path::PathBuf;

use tempfile::TempDir;
use tokio::signal::unix::{SignalKind, signal};
use verdict_transport::entropy::entropy;

pub use self::broker_process::Member;
pub use self::proxy::Way;

/// The valid numbers of brokers. One broker must remain to take over, and each broker needs its own
/// ports.
pub const MEMBERS: RangeInclusive<i64> = 2..=100;

/// The configuration of a local cluster.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The path of the `verdict` binary.
    pub program: PathBuf,
    /// The number of brokers.
    pub members: u16,
    /// The bucket in which the cluster gets a new prefix, or `None` for a temporary directory.
    pub bucket: Option<String>,
    /// Properties for all brokers as `key=value`.
    pub settings: Vec<String>,
}

/// A running cluster. Dropping it kills the processes and deletes their local files.
pub struct Crowd {
    /// The broker processes.
    pub members: Vec<Member>,
    /// The configuration, with the bucket location that is passed to the brokers.
    plan: Plan,
    folder: TempDir,
}

impl Crowd {
    /// Starts all brokers concurrently and waits until they are ready.
    pub async fn start(plan: &Plan) -> io::Result<Self> {
        let folder = Self::folder()?;
        // Always use a new prefix, so that the brokers cannot join an existing cluster in the
        // bucket.
        let bucket = match &plan.bucket {
            Some(name) => format!("{}/trial-{:08x}", name.trim_end_matches('/'), entropy()? as u32),
            None => folder.path().join("bucket").display().to_string(),
        };
        tracing::info!(bucket, logs = %folder.path().display(), "starting a local cluster");
        Self::begin(Plan { bucket: Some(bucket), ..plan.clone() }, folder).await
    }

    /// Starts a single standalone broker instead of a cluster, as a baseline for comparison.
    pub async fn alone(plan: &Plan) -> io::Result<Self> {
        Self::begin(Plan { members: 1, bucket: None, ..plan.clone() }, Self::folder()?).await
    }

    fn folder() -> io::Result<TempDir> {
        tempfile::Builder::new().prefix("verdict-members-").tempdir()
    }

    async fn begin(plan: Plan, folder: TempDir) -> io::Result<Self> {
        let mut crowd = Self { members: Vec::new(), plan, folder };
        for id in 1..=crowd.plan.members {
            crowd.members.push(crowd.another(id).await?);
        }
        crowd.members.iter_mut().try_for_each(Member::start)?;
        crowd.until_all_serve().await?;
        Ok(crowd)
    }

    /// Creates a broker with its own ports, without starting it.
    pub(crate) async fn another(&self, id: u16) -> io::Result<Member> {
        Member::new(&self.plan, id, self.folder.path()).await
    }

    pub(crate) async fn until_all_serve(&mut self) -> io::Result<()> {
        for member in &mut self.members {
            member.until_it_serves().await?;
        }
        Ok(())
    }

    /// Returns the comma-separated client addresses of the brokers.
    pub fn bootstrap(&self) -> String {
        self.members.iter().map(Member::address).collect::<Vec<_>>().join(",")
    }

    /// Returns whether the brokers reach the bucket through proxies.
    pub fn relays_bucket(&self) -> bool {
        self.members.iter().all(|member| member.to_bucket.is_some())
    }

    /// Sets the mode of every broker's proxy to the bucket.
    pub fn to_bucket(&self, way: Way) {
        self.members.iter().flat_map(|member| &member.to_bucket).for_each(|relay| relay.set(way));
    }

    /// Kills the processes, keeps their files, and returns the directory that holds them.
    pub(crate) fn keep(self) -> PathBuf {
        self.folder.keep()
    }
}

/// Runs `work` until it completes or SIGINT or SIGTERM arrives. A signal drops `work` and the
/// cluster that it owns; otherwise a paused broker would outlive this process.
pub async fn unless_interrupted<T>(work: impl Future<Output = T>) -> io::Result<T> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        biased;
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
        done = work => return Ok(done),
    }
    Err(io::ErrorKind::Interrupted.into())
}
