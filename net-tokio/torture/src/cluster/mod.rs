//! `verdict torture --brokers`: runs a local cluster on one bucket and injects the faults of
//! [`nemesis`].
//!
//! Each round injects one fault. A round ends when all brokers are ready and every client has made
//! progress, so each client stall can be attributed to one kind of fault ([`stalls`]).

mod nemesis;
mod stalls;

use std::collections::BTreeMap;
use std::time::Duration;
use std::{fmt, io};

use clap::ValueEnum;
use verdict_client::history_recorder::{Recorder, Summary};
use verdict_client::workload;
use verdict_client::workload::Target;

pub use self::nemesis::Death;
use self::stalls::{Stuck, Waits};
use super::{Deaths, Load, Torture, TortureError, life};
use crate::local_cluster::{Crowd, Plan};

const LEASE: &str = "verdict.lease.ms";
/// A lease that is shorter than the broker's default, because most rounds wait for it to expire.
const LEASE_MS: u64 = 2_000;
/// The time that a client may stall, in addition to two leases, before the run fails.
const PATIENCE: Duration = Duration::from_secs(90);

/// The options that a cluster needs in addition to a [`Torture`].
pub struct Members {
    /// The number of brokers, at least two.
    pub count: u16,
    /// The bucket, or `None` for a temporary directory.
    pub bucket: Option<String>,
    /// The commands that kill and start the object store.
    pub bucket_deaths: Option<Deaths>,
    /// The kinds of faults to cycle through. If empty, all applicable kinds are used.
    pub deaths: Vec<Death>,
}

/// The number of rounds and the longest stall for each kind of fault.
type Toll = BTreeMap<Death, (u32, Stuck)>;

/// The result of a run without violations.
pub struct Report {
    toll: Toll,
    lease: Duration,
    summary: Summary,
}

/// A run in progress.
struct Trial<'a> {
    torture: &'a Torture,
    members: &'a Members,
    lease: Duration,
    crowd: Crowd,
    waits: Waits,
}

/// Runs the torture test against a local cluster.
pub async fn run(
    torture: &Torture,
    members: &Members,
    recorder: &Recorder,
) -> Result<Report, TortureError> {
    let mut settings = vec![format!("{LEASE}={LEASE_MS}")];
    settings.extend_from_slice(&torture.settings);
    // If the lease is not a number, the brokers reject it at startup.
    let given = settings.iter().filter_map(|setting| setting.split_once('='));
    let given = given.rev().find(|(name, _)| name.trim() == LEASE);
    let lease_ms = given.and_then(|(_, ms)| ms.trim().parse().ok()).unwrap_or(LEASE_MS);
    let lease = Duration::from_millis(lease_ms);
    let (program, bucket) = (torture.program.clone(), members.bucket.clone());
    let crowd = Crowd::start(&Plan { program, members: members.count, bucket, settings }).await?;
    let waits = Waits::new(recorder, torture.producers, members.count, 2 * lease + PATIENCE);
    let mut trial = Trial { torture, members, lease, crowd, waits };
    let deaths = trial.kinds()?;
    let report = trial.run(&deaths, recorder).await;
    if report.is_err() {
        let folder = trial.crowd.keep();
        tracing::error!(log_dir = %folder.display(), "the run failed; keeping the broker logs");
    }
    report
}

impl Trial<'_> {
    /// Returns the kinds of faults to cycle through.
    fn kinds(&self) -> io::Result<Vec<Death>> {
        let asked = &self.members.deaths[..];
        let mut kinds = Vec::new();
        for &death in if asked.is_empty() { Death::value_variants() } else { asked } {
            match self.lacks(death) {
                None => kinds.push(death),
                Some(what) if asked.is_empty() => {
                    tracing::info!(%death, requires = what, "skipping an unavailable fault");
                }
                Some(what) => {
                    return Err(io::Error::other(format!("fault `{death}` requires {what}")));
                }
            }
        }
        Ok(kinds)
    }

    async fn run(&mut self, deaths: &[Death], recorder: &Recorder) -> Result<Report, TortureError> {
        let (address, topic) = (self.crowd.bootstrap(), "torture".to_owned());
        let target = Target { address, topic, partitions: self.members.count };
        let load = Load::start(&target, recorder, self.torture.producers).await?;
        self.waits.until_all_get_on().await?;
        self.waits.take();
        let mut toll = Toll::new();
        for (round, &death) in (1..=self.torture.rounds).zip(deaths.iter().cycle()) {
            let stuck = self.round(round, death).await;
            let stuck = stuck.map_err(|error| {
                io::Error::other(format!("round {round}, fault `{death}`: {error}"))
            })?;
            let (times, longest) = toll.entry(death).or_default();
            *times += 1;
            longest.raise(stuck);
        }
        load.stop().await?;
        let summary = workload::judge(&target, recorder, self.torture.producers).await?;
        self.crowd.members.iter_mut().try_for_each(|member| member.living().map(drop))?;
        Ok(Report { toll, lease: self.lease, summary })
    }

    async fn round(&mut self, round: u32, death: Death) -> io::Result<Stuck> {
        let at = fastrand::usize(..self.crowd.members.len());
        let member = self.crowd.members[at].id;
        tracing::debug!(round, %death, member, "injecting a fault");
        self.strike(death, at).await?;
        self.heal()?;
        self.waits.healed();
        self.crowd.until_all_serve().await?;
        self.waits.until_all_get_on().await?;
        tokio::time::sleep(life(round, self.torture.life_ms)).await;
        // A broker that was paused or disconnected may only now discover that it has to rejoin.
        self.crowd.until_all_serve().await?;
        self.waits.until_all_get_on().await?;
        let stuck = self.waits.take();
        tracing::info!(round, %death, member, stall_ms = stuck.in_all.as_millis(), "clients recovered");
        Ok(stuck)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "fault           count  longest stall  after the fault")?;
        let (mut deaths, mut longest) = (0, Stuck::default());
        for (death, (times, stuck)) in &self.toll {
            let (in_all, healed) = (stuck.in_all.as_secs_f64(), stuck.healed.as_secs_f64());
            writeln!(f, "{death:<15} {times:>5} {in_all:>12.1} s {healed:>14.1} s")?;
            deaths += times;
            longest.raise(*stuck);
        }
        let (longest, lease) = (longest.in_all.as_secs_f64(), self.lease.as_secs_f64());
        writeln!(f, "the longest client stall was {longest:.1} s; the lease is {lease:.1} s")?;
        write!(f, "{deaths} faults survived: {}", self.summary)
    }
}
