//! `verdict torture`: repeatedly kills a broker process under a transactional workload.
//!
//! The broker is either a child process of this program with a temporary data directory
//! ([`managed_broker`]), or an existing broker with shell commands that kill and start it
//! ([`external_broker`]). Its uptime varies from round to round. After the last restart, the log is
//! read back and the simulator's oracles check the history. Clusters are subjected to more kinds of
//! faults ([`cluster`]), and third-party clients to network faults ([`third_party`]).
//!
//! This crate is internal to Verdict, and can change in any release.

pub mod cluster;
mod external_broker;
#[cfg(not(madsim))]
pub mod local_cluster;
mod managed_broker;
#[doc(hidden)]
pub mod serve_process;
#[cfg(not(madsim))]
pub mod third_party;

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;
use verdict_client::history_recorder::{HistoryRecorder, HistorySummary};
use verdict_client::workload;
use verdict_client::workload::{RunError, WorkloadTarget};
use verdict_judge::history::Event;

pub use self::external_broker::{ExternalBroker, KillCommands};
use self::managed_broker::ManagedBroker;

/// The number of partitions of the workload's topic.
const PARTITIONS: u16 = 3;
/// The minimum uptime of the broker between two kills, in milliseconds.
const UPTIME_MIN_MS: u64 = 20;

/// The configuration of a torture run.
#[derive(Clone, Debug)]
pub struct Torture {
    /// The path of the `verdict` binary.
    pub program: PathBuf,
    /// The number of times that the broker is killed.
    pub rounds: u32,
    /// The number of producers. They are assigned the kinds of `workload::kind` round-robin.
    pub producers: u16,
    /// The maximum uptime of the broker between two kills, in milliseconds.
    pub life_ms: u64,
    /// Broker properties as `key=value`.
    pub settings: Vec<String>,
}

/// The reason why a torture run failed.
#[derive(Debug, thiserror::Error)]
pub enum TortureError {
    /// A broker process could not be started or controlled, or a cluster did not recover from a
    /// fault.
    #[error("torture run failed: {0}")]
    Process(#[from] io::Error),
    /// The log could not be read back, or the oracles found a violation.
    #[error("{0}")]
    Run(#[from] RunError),
    /// A client task panicked.
    #[error("a client task failed: {0}")]
    Producer(#[from] tokio::task::JoinError),
}

impl TortureError {
    /// Returns whether the broker violated a guarantee, as opposed to the test failing to run.
    #[must_use]
    pub fn is_violation(&self) -> bool {
        matches!(self, Self::Run(RunError::Violated(_)))
    }
}

/// The broker under test.
enum BrokerUnderTest<'a> {
    Managed(ManagedBroker<'a>),
    External(&'a ExternalBroker),
}

impl BrokerUnderTest<'_> {
    /// Kills and restarts the broker. Does nothing for an external broker without kill commands.
    async fn kill_and_restart(&mut self) -> io::Result<()> {
        match self {
            Self::Managed(managed) => managed.kill_and_restart(),
            Self::External(external) => external.kill_and_restart().await,
        }
    }
}

/// The running producers and consumer.
struct RunningWorkload {
    stop: watch::Sender<bool>,
    clients: JoinSet<()>,
}

impl RunningWorkload {
    async fn start(
        target: &WorkloadTarget,
        recorder: &HistoryRecorder,
        producers: u16,
    ) -> Result<Self, RunError> {
        workload::prepare(target).await?;
        let (stop, stopped) = watch::channel(false);
        let mut clients = JoinSet::new();
        clients.spawn(workload::read(target.clone(), recorder.clone(), stopped.clone()));
        for client in 1..=producers {
            let target = target.clone();
            let recorder = recorder.clone();
            clients.spawn(workload::produce(target, recorder, client, stopped.clone()));
        }
        for member in 1..=workload::MEMBERS {
            clients.spawn(workload::transform(
                target.clone(),
                recorder.clone(),
                producers + member,
                stopped.clone(),
            ));
        }
        // Without producers, the aborted records of the zombies would pass for a complete test.
        if producers > 0 {
            for client in (producers + workload::MEMBERS..=Self::last_client(producers)).skip(1) {
                let zombie =
                    workload::zombie(target.clone(), recorder.clone(), client, stopped.clone());
                clients.spawn(zombie);
            }
        }
        Ok(Self { stop, clients })
    }

    /// Returns the number of the last client that has a transactional id.
    const fn last_client(producers: u16) -> u16 {
        (producers + workload::MEMBERS).saturating_add(workload::ZOMBIES)
    }

    async fn stop(mut self) -> Result<(), TortureError> {
        self.stop.send_replace(true);
        while let Some(ended) = self.clients.join_next().await {
            ended?;
        }
        Ok(())
    }
}

/// Runs the torture test against a managed broker.
///
/// # Errors
/// Returns the violations that the oracles found, or the error that prevented the test from
/// running.
pub async fn run(torture: &Torture) -> Result<HistorySummary, TortureError> {
    run_recorded(torture, None, &HistoryRecorder::default()).await
}

/// Runs the torture test and records the history in `recorder`. If an external broker is given, it
/// is tested instead of a managed one, and `program` and `settings` are ignored.
///
/// # Errors
/// See [`run`].
pub async fn run_recorded(
    torture: &Torture,
    external: Option<&ExternalBroker>,
    recorder: &HistoryRecorder,
) -> Result<HistorySummary, TortureError> {
    let (mut broker, target) = match external {
        Some(external) => {
            // An external broker may determine the offsets of a Fetch response before it reads the
            // records.
            recorder.note(0, Event::BoundsFirst);
            (BrokerUnderTest::External(external), external.target()?)
        }
        None => {
            let managed = ManagedBroker::start(torture)?;
            let target = managed.target();
            (BrokerUnderTest::Managed(managed), target)
        }
    };
    let load = RunningWorkload::start(&target, recorder, torture.producers).await?;
    for round in 0..torture.rounds {
        // Uptime normally counts from readiness. In every fourth round it counts from the start, so
        // that the kill may interrupt recovery.
        if round % 4 != 3 {
            workload::wait_for_broker(&target).await?;
        }
        tokio::time::sleep(uptime(round, torture.life_ms)).await;
        if external.is_none_or(|it| it.deaths.is_some()) {
            recorder.note(0, Event::Crashed);
        }
        broker.kill_and_restart().await?;
    }
    workload::wait_for_broker(&target).await?;
    tokio::time::sleep(Duration::from_millis(torture.life_ms)).await;
    if torture.producers > 0 {
        recorder.wait_for_commit().await;
    }
    load.stop().await?;
    let summary =
        workload::judge(&target, recorder, RunningWorkload::last_client(torture.producers)).await?;
    if let BrokerUnderTest::Managed(managed) = broker {
        managed.kill()?;
    }
    Ok(summary)
}

/// Returns the uptime for a round. Multiples of the golden ratio cover the range evenly and have no
/// period that could align with the workload.
fn uptime(round: u32, longest_ms: u64) -> Duration {
    let spread = round.wrapping_mul(2_654_435_769) >> 16;
    let range_ms = longest_ms.saturating_sub(UPTIME_MIN_MS);
    Duration::from_millis(UPTIME_MIN_MS + range_ms * u64::from(spread) / 65_536)
}
