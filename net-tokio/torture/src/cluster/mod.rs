//! `verdict torture --members`: a cluster of its own over one bucket, and [`nemesis`] of every kind.
//!
//! A round is one death. It ends when all members serve and every client has got on, so each wait
//! belongs to one kind of death ([`stalls`]).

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
/// Shorter than a broker's own, since most rounds wait for it.
const LEASE_MS: u64 = 2_000;
/// How much longer than two leases a client may be stuck before the run is given up.
const PATIENCE: Duration = Duration::from_secs(90);

/// What a cluster needs beside a [`Torture`].
pub struct Members {
    /// How many; two at least.
    pub count: u16,
    /// Their bucket; `None` for a temporary folder.
    pub bucket: Option<String>,
    /// How the bucket's server dies.
    pub bucket_deaths: Option<Deaths>,
    /// The kinds of death, in turn; none for all that are possible.
    pub deaths: Vec<Death>,
}

/// How often each kind of death struck, and what it cost.
type Toll = BTreeMap<Death, (u32, Stuck)>;

/// What a run without a violation comes to.
pub struct Report {
    toll: Toll,
    lease: Duration,
    summary: Summary,
}

/// A run under way.
struct Trial<'a> {
    torture: &'a Torture,
    members: &'a Members,
    lease: Duration,
    crowd: Crowd,
    waits: Waits,
}

/// Runs it.
pub async fn run(
    torture: &Torture,
    members: &Members,
    recorder: &Recorder,
) -> Result<Report, TortureError> {
    let mut settings = vec![format!("{LEASE}={LEASE_MS}")];
    settings.extend_from_slice(&torture.settings);
    // One that is no number is refused by the members.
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
        tracing::error!(folder = %folder.display(), "the members' logs are kept");
    }
    report
}

impl Trial<'_> {
    /// The kinds of death that take turns.
    fn kinds(&self) -> io::Result<Vec<Death>> {
        let asked = &self.members.deaths[..];
        let mut kinds = Vec::new();
        for &death in if asked.is_empty() { Death::value_variants() } else { asked } {
            match self.lacks(death) {
                None => kinds.push(death),
                Some(what) if asked.is_empty() => {
                    tracing::info!("`{death}` is left out: it needs {what}");
                }
                Some(what) => return Err(io::Error::other(format!("`{death}` needs {what}"))),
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
            let stuck = stuck
                .map_err(|error| io::Error::other(format!("death {round}, {death}: {error}")))?;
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
        tracing::debug!(round, %death, member, "strikes");
        self.strike(death, at).await?;
        self.heal()?;
        self.waits.healed();
        self.crowd.until_all_serve().await?;
        self.waits.until_all_get_on().await?;
        tokio::time::sleep(life(round, self.torture.life_ms)).await;
        // Who was woken or cut off learns only now that it has to join anew.
        self.crowd.until_all_serve().await?;
        self.waits.until_all_get_on().await?;
        let stuck = self.waits.take();
        tracing::info!(round, %death, member, stuck_ms = stuck.in_all.as_millis(), "clients got on");
        Ok(stuck)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "death       times  longest wait  after the fault")?;
        let (mut deaths, mut longest) = (0, Stuck::default());
        for (death, (times, stuck)) in &self.toll {
            let (in_all, healed) = (stuck.in_all.as_secs_f64(), stuck.healed.as_secs_f64());
            writeln!(f, "{death:<11} {times:>5} {in_all:>11.1} s {healed:>14.1} s")?;
            deaths += times;
            longest.raise(*stuck);
        }
        let (longest, lease) = (longest.in_all.as_secs_f64(), self.lease.as_secs_f64());
        writeln!(f, "a client was stuck for {longest:.1} s at most; the lease is {lease:.1} s")?;
        write!(f, "{deaths} deaths survived: {}", self.summary)
    }
}
