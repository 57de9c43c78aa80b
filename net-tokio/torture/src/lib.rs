//! `verdict torture`: repeatedly kills a broker process under a transactional workload.
//!
//! The broker is either a child process of this program with a temporary data directory
//! ([`managed_broker`]), or an existing broker with shell commands that kill and start it
//! ([`external_broker`]). Its uptime varies from round to round. After the last restart, the log is
//! read back and the simulator's oracles check the history. Clusters are subjected to more kinds of
//! faults ([`cluster`]).

pub mod cluster;
mod external_broker;
#[cfg(not(madsim))]
pub mod local_cluster;
mod managed_broker;

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;
use verdict_client::history_recorder::{Recorder, Summary};
use verdict_client::workload;
use verdict_client::workload::{RunError, Target};
use verdict_judge::history::Event;

pub use self::external_broker::{Deaths, There};
use self::managed_broker::Own;

/// The number of partitions of the workload's topic.
const PARTITIONS: u16 = 3;
/// The minimum uptime of the broker between two kills, in milliseconds.
const SHORTEST_LIFE_MS: u64 = 20;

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
enum Broker<'a> {
    Own(Own<'a>),
    There(&'a There),
}

impl Broker<'_> {
    /// Kills and restarts the broker. Does nothing for an external broker without kill commands.
    async fn die_and_return(&mut self) -> io::Result<()> {
        match self {
            Self::Own(own) => own.die_and_return(),
            Self::There(there) => there.die_and_return().await,
        }
    }
}

/// The running producers and consumer.
struct Load {
    stop: watch::Sender<bool>,
    clients: JoinSet<()>,
}

impl Load {
    async fn start(target: &Target, recorder: &Recorder, producers: u16) -> Result<Self, RunError> {
        workload::prepare(target).await?;
        let (stop, stopped) = watch::channel(false);
        let mut clients = JoinSet::new();
        clients.spawn(workload::read(target.clone(), recorder.clone(), stopped.clone()));
        for client in 1..=producers {
            let (target, recorder) = (target.clone(), recorder.clone());
            clients.spawn(workload::produce(target, recorder, client, stopped.clone()));
        }
        Ok(Self { stop, clients })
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
pub async fn run(torture: &Torture) -> Result<Summary, TortureError> {
    run_recorded(torture, None, &Recorder::default()).await
}

/// Runs the torture test and records the history in `recorder`. If an external broker is given, it
/// is tested instead of a managed one, and `program` and `settings` are ignored.
///
/// # Errors
/// See [`run`].
pub async fn run_recorded(
    torture: &Torture,
    there: Option<&There>,
    recorder: &Recorder,
) -> Result<Summary, TortureError> {
    let (mut broker, target) = match there {
        Some(there) => {
            // An external broker may determine the offsets of a Fetch response before it reads the
            // records.
            recorder.note(0, Event::BoundsFirst);
            (Broker::There(there), there.target()?)
        }
        None => {
            let own = Own::start(torture)?;
            let target = own.target();
            (Broker::Own(own), target)
        }
    };
    let load = Load::start(&target, recorder, torture.producers).await?;
    for round in 0..torture.rounds {
        // Uptime normally counts from readiness. In every fourth round it counts from the start, so
        // that the kill may interrupt recovery.
        if round % 4 != 3 {
            workload::until_it_serves(&target).await?;
        }
        tokio::time::sleep(life(round, torture.life_ms)).await;
        broker.die_and_return().await?;
    }
    workload::until_it_serves(&target).await?;
    tokio::time::sleep(Duration::from_millis(torture.life_ms)).await;
    load.stop().await?;
    let summary = workload::judge(&target, recorder, torture.producers).await?;
    if let Broker::Own(own) = broker {
        own.kill()?;
    }
    Ok(summary)
}

/// Returns the uptime for a round. Multiples of the golden ratio cover the range evenly and have no
/// period that could align with the workload.
fn life(round: u32, longest_ms: u64) -> Duration {
    let spread = round.wrapping_mul(2_654_435_769) >> 16;
    let range_ms = longest_ms.saturating_sub(SHORTEST_LIFE_MS);
    Duration::from_millis(SHORTEST_LIFE_MS + range_ms * u64::from(spread) / 65_536)
}
