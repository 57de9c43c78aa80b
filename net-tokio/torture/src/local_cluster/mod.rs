//! A cluster of child processes on loopback, for torture and the bench.
//!
//! ```text
//!   clients ─────────────────► member ─► relay ─► bucket
//!   other members ─► relay ──►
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

/// How many members there can be: one has to be left to take over, and all need ports.
pub const MEMBERS: RangeInclusive<i64> = 2..=100;

/// What cluster.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The `verdict` program.
    pub program: PathBuf,
    /// How many members.
    pub members: u16,
    /// The bucket in which it gets a new folder; `None` for a temporary one.
    pub bucket: Option<String>,
    /// Settings of all members, `key=value`.
    pub settings: Vec<String>,
}

/// The processes and their files, which go when it is dropped.
pub struct Crowd {
    /// The broker processes.
    pub members: Vec<Member>,
    /// With the bucket as members are told it.
    plan: Plan,
    folder: TempDir,
}

impl Crowd {
    /// Starts all members at once, and waits until they serve.
    pub async fn start(plan: &Plan) -> io::Result<Self> {
        let folder = Self::folder()?;
        // Never the bucket itself: these must not join a cluster that lives there.
        let bucket = match &plan.bucket {
            Some(name) => format!("{}/trial-{:08x}", name.trim_end_matches('/'), entropy()? as u32),
            None => folder.path().join("bucket").display().to_string(),
        };
        tracing::info!(bucket, logs = %folder.path().display(), "members start");
        Self::begin(Plan { bucket: Some(bucket), ..plan.clone() }, folder).await
    }

    /// One broker on a data directory in its place, to compare with.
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

    /// A member with addresses of its own, which does not run yet.
    pub(crate) async fn another(&self, id: u16) -> io::Result<Member> {
        Member::new(&self.plan, id, self.folder.path()).await
    }

    pub(crate) async fn until_all_serve(&mut self) -> io::Result<()> {
        for member in &mut self.members {
            member.until_it_serves().await?;
        }
        Ok(())
    }

    /// The addresses for clients, with commas between them.
    pub fn bootstrap(&self) -> String {
        self.members.iter().map(Member::address).collect::<Vec<_>>().join(",")
    }

    /// Whether relays stand before the bucket.
    pub fn relays_bucket(&self) -> bool {
        self.members.iter().all(|member| member.to_bucket.is_some())
    }

    /// What becomes of everybody's requests to the bucket.
    pub fn to_bucket(&self, way: Way) {
        self.members.iter().flat_map(|member| &member.to_bucket).for_each(|relay| relay.set(way));
    }

    /// Ends the processes and leaves their files: where.
    pub(crate) fn keep(self) -> PathBuf {
        self.folder.keep()
    }
}

/// Drops the work at SIGINT or SIGTERM, and its crowd with it. A member that is paused would outlive
/// this process otherwise.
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
