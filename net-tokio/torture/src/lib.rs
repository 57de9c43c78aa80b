//! `verdict torture`: a broker process is killed again and again under transactional load.
//!
//! The broker is a child process of this very program on a data directory of its own ([`managed_broker`]), or any
//! broker that is there already, with a command that kills it and one that starts it ([`external_broker`]). It
//! dies at a moment that differs from round to round. At the end it is started once more, the log is
//! read back, and the simulator's oracles have the word. A cluster has more ways to die ([`cluster`]).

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

/// Partitions of the topic under load.
const PARTITIONS: u16 = 3;
/// Shortest life of the broker, in ms.
const SHORTEST_LIFE_MS: u64 = 20;

/// What to do.
#[derive(Clone, Debug)]
pub struct Torture {
    /// The `verdict` program.
    pub program: PathBuf,
    /// How often the broker is killed.
    pub rounds: u32,
    /// How many producers run, of the kinds of `workload::kind` in turn.
    pub producers: u16,
    /// Longest life of the broker between two kills, in ms.
    pub life_ms: u64,
    /// Settings of the broker, `key=value`.
    pub settings: Vec<String>,
}

/// Why torture ends without a summary.
#[derive(Debug, thiserror::Error)]
pub enum TortureError {
    /// The broker process could not be run.
    #[error("cannot run the broker: {0}")]
    Process(#[from] io::Error),
    /// What clients were promised could not be read back, or is not so.
    #[error("{0}")]
    Run(#[from] RunError),
    /// A client's task ended by a panic.
    #[error("a client failed: {0}")]
    Producer(#[from] tokio::task::JoinError),
}

impl TortureError {
    /// Whether the broker broke its word, as opposed to something being in the way of the test.
    #[must_use]
    pub fn is_violation(&self) -> bool {
        matches!(self, Self::Run(RunError::Violated(_)))
    }
}

/// The broker under load.
enum Broker<'a> {
    Own(Own<'a>),
    There(&'a There),
}

impl Broker<'_> {
    /// It dies and comes back; one that nobody may kill lives on.
    async fn die_and_return(&mut self) -> io::Result<()> {
        match self {
            Self::Own(own) => own.die_and_return(),
            Self::There(there) => there.die_and_return().await,
        }
    }
}

/// Producers and a reader at work.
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

/// Runs it.
///
/// # Errors
/// The rules that were broken, or what was in the way.
pub async fn run(torture: &Torture) -> Result<Summary, TortureError> {
    run_recorded(torture, None, &Recorder::default()).await
}

/// Runs it into a history that the caller keeps. A broker that is there already is taken for one of its
/// own, if there is such; then `program` and `settings` have no meaning.
///
/// # Errors
/// As [`run`].
pub async fn run_recorded(
    torture: &Torture,
    there: Option<&There>,
    recorder: &Recorder,
) -> Result<Summary, TortureError> {
    let (mut broker, target) = match there {
        Some(there) => {
            // Nobody knows how it reads.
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
        // Most lives count from when it serves; one in four may end while it recovers.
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

/// Lives spread over the whole range without a pattern that the load could keep step with: the
/// golden ratio's multiples fill an interval evenly.
fn life(round: u32, longest_ms: u64) -> Duration {
    let spread = round.wrapping_mul(2_654_435_769) >> 16;
    let range_ms = longest_ms.saturating_sub(SHORTEST_LIFE_MS);
    Duration::from_millis(SHORTEST_LIFE_MS + range_ms * u64::from(spread) / 65_536)
}
