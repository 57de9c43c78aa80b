//! One run: an empty broker, the command, and what it left.

use std::collections::BTreeSet;
use std::io::{Read, Seek, SeekFrom};
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::net::TcpListener;
use tokio::process::Command;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, timeout};
use verdict_client::ClientError;
use verdict_server::lifecycle::{Phase, reached};

use super::plan::Plan;
use super::schedule::Schedule;
use crate::exactly_once_check::{Fate, Mismatch, Offsets, Reading, compare, offsets_behind};
use crate::fault_injection::{Event, Happened, OWN_CLIENT, Rig};
use crate::{control, fault_injection};

/// Longer than a transaction may be open: what the command left so is aborted.
const ALL_IS_OVER: Duration = Duration::from_secs(16 * 60);
/// How long the broker may take to end what is open.
const SETTLED_IN: Duration = Duration::from_secs(10);
/// Bytes of the command's last words that are kept.
const LAST_WORDS_BYTES: u64 = 4_000;

/// How a run ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Exactly-once, and the command says so too.
    Fine,
    /// The command ended otherwise than with 0.
    Failed(String),
    /// It did not end.
    Hung(Duration),
    /// It was not exactly-once.
    Broken(Vec<Mismatch>),
}

/// What is known of a run.
pub(crate) struct Ran {
    pub(crate) outcome: Outcome,
    pub(crate) events: Vec<Happened>,
    /// Whether all of its faults struck.
    pub(crate) struck: bool,
    /// The end of what the command wrote.
    pub(crate) last_words: String,
    pub(crate) took: Duration,
    /// Where groups were at the end.
    pub(crate) offsets: Offsets,
}

/// Why there was no run.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    #[error("cannot run {program}: {error}")]
    Command { program: String, error: std::io::Error },
    #[error("the broker cannot serve: {0}")]
    Broker(String),
    #[error("what the command left cannot be read: {0}")]
    Unread(#[from] ClientError),
    #[error(
        "there is no committed record in {0} when the command has ended: nothing can be judged"
    )]
    Nothing(String),
    /// Somebody wants it to end.
    #[error("stopped")]
    Stopped,
}

/// How the command ended.
enum End {
    Exit(ExitStatus),
    Hung(Duration),
}

/// Runs the command under these faults; `groups` are those whose offsets have to go with the output.
pub(super) async fn run(
    plan: &Plan,
    schedule: &Schedule,
    (hang, groups): (Duration, &BTreeSet<String>),
    stop: &watch::Receiver<Phase>,
) -> Result<Ran, RunError> {
    let rig = Arc::new(Rig::default());
    let (ready, is_ready) = oneshot::channel();
    let lives = fault_injection::live(plan.settings.clone(), Arc::clone(&rig), |at| {
        ready.send(at).unwrap_or(())
    });
    let lives = tokio::spawn(lives);
    let Ok(broker) = is_ready.await else {
        let why = match lives.await {
            Ok(Err(error)) => error.to_string(),
            _ => "it ended".to_owned(),
        };
        return Err(RunError::Broker(why));
    };
    let unserved = |error: std::io::Error| RunError::Broker(error.to_string());
    let listener = TcpListener::bind("127.0.0.1:0").await.map_err(unserved)?;
    let at = listener.local_addr().map_err(unserved)?;
    let control = tokio::spawn(control::serve(listener, Arc::clone(&rig), broker));
    let addresses = [
        ("KAFKA_BOOTSTRAP_SERVERS", broker.to_string()),
        ("VERDICT_CONTROL", format!("http://{at}")),
    ];
    let ran = async {
        for fault in &schedule.faults {
            rig.fault(fault).map_err(|error| RunError::Broker(error.to_string()))?;
        }
        let began = Instant::now();
        let (end, last_words) = command(plan, &addresses, hang, stop).await?;
        let took = began.elapsed();
        let struck = rig.faults().iter().all(|known| known.struck);
        let (events, _) = rig.events(0);
        let (mismatches, offsets) =
            left(plan, &rig, &broker.to_string(), (&events, groups, schedule.faults.is_empty()))
                .await?;
        Ok(Ran { outcome: judge(end, mismatches), events, struck, last_words, took, offsets })
    };
    let ran = ran.await;
    control.abort();
    rig.kill();
    lives.await.unwrap_or(Ok(())).unwrap_or(());
    ran
}

/// What came out, the worst first. Who did not get to the end may have left something undone.
fn judge(end: End, mismatches: Vec<Mismatch>) -> Outcome {
    let is_undone = |mismatch: &Mismatch| matches!(mismatch, Mismatch::Missing { .. });
    match end {
        _ if !mismatches.iter().all(is_undone) => Outcome::Broken(mismatches),
        End::Exit(status) if !status.success() => Outcome::Failed(format!("failed with {status}")),
        End::Hung(time) => Outcome::Hung(time),
        End::Exit(_) if !mismatches.is_empty() => Outcome::Broken(mismatches),
        End::Exit(_) => Outcome::Fine,
    }
}

/// A command and what it started. Nothing of it goes on beside the next run, nor after the last one.
struct Group(Option<Pid>);

impl Drop for Group {
    fn drop(&mut self) {
        if let Some(group) = self.0 {
            // Mostly nobody is left.
            kill_process_group(group, Signal::KILL).unwrap_or(());
        }
    }
}

/// Runs the command to its end, and its children's.
async fn command(
    plan: &Plan,
    addresses: &[(&str, String)],
    hang: Duration,
    stop: &watch::Receiver<Phase>,
) -> Result<(End, String), RunError> {
    let refused = |error| RunError::Command { program: plan.command[0].clone(), error };
    let mut output = tempfile::tempfile().map_err(refused)?;
    let mut restarts = 0;
    let over = Instant::now() + hang;
    let end = loop {
        let (out, err) =
            (output.try_clone().map_err(refused)?, output.try_clone().map_err(refused)?);
        let mut child = Command::new(&plan.command[0])
            .args(&plan.command[1..])
            .envs(addresses.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::null())
            .stdout(out)
            .stderr(err)
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
            .map_err(refused)?;
        let group = Group(child.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?)));
        let mut stop = stop.clone();
        let ended = tokio::select! {
            biased;
            () = reached(&mut stop, Phase::Stop) => Err(RunError::Stopped),
            status = child.wait() => status.map(End::Exit).map_err(refused),
            () = tokio::time::sleep_until(over) => Ok(End::Hung(hang)),
        };
        drop(group);
        match ended? {
            End::Exit(status) if !status.success() && restarts < plan.restarts => restarts += 1,
            end => break end,
        }
    };
    Ok((end, last_words(&mut output).unwrap_or_default()))
}

fn last_words(output: &mut std::fs::File) -> std::io::Result<String> {
    let length = output.seek(SeekFrom::End(0))?;
    output.seek(SeekFrom::Start(length.saturating_sub(LAST_WORDS_BYTES)))?;
    let mut words = Vec::new();
    output.read_to_end(&mut words)?;
    Ok(String::from_utf8_lossy(&words).into_owned())
}

/// Lets the broker end what is open, and compares what is there.
async fn left(
    plan: &Plan,
    rig: &Rig,
    broker: &str,
    (events, groups, is_first): (&[Happened], &BTreeSet<String>, bool),
) -> Result<(Vec<Mismatch>, Offsets), RunError> {
    // What is late still counts.
    rig.all_left(SETTLED_IN).await;
    if rig.has_failed_disk() {
        // After a failed sync only a restart helps.
        rig.crash(Duration::ZERO);
    }
    if !rig.serves(SETTLED_IN).await {
        return Err(RunError::Broker("it does not serve again".to_owned()));
    }
    rig.advanced(ALL_IS_OVER).await;
    let read = async {
        loop {
            let mut reading = Reading::begin(broker, OWN_CLIENT).await?;
            let inputs = reading.records(&plan.pairing.from, &plan.pairing.by).await?;
            let outputs = reading.records(&plan.pairing.to, &plan.pairing.by).await?;
            if !inputs.iter().chain(&outputs).any(|found| found.fate == Fate::Open) {
                return Ok::<_, ClientError>((inputs, outputs, reading));
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let read = timeout(SETTLED_IN, read).await.map_err(|_| ClientError::Timeout)?;
    let (inputs, outputs, mut reading) = read?;
    if !inputs.iter().any(|found| found.fate == Fate::Committed) && is_first {
        return Err(RunError::Nothing(plan.pairing.from.join(" and ")));
    }
    let mut offsets = reading.offsets(&committing(events)).await?;
    let mut mismatches = compare(&inputs, &outputs);
    let to_judge = offsets.iter().filter(|(group, _)| groups.contains(*group));
    let to_judge = to_judge.map(|(group, offsets)| (group.clone(), offsets.clone())).collect();
    mismatches.extend(offsets_behind(&inputs, &outputs, &to_judge));
    // Only a group that has them all goes with the output.
    offsets.retain(|group, offsets| {
        let one = Offsets::from([(group.clone(), offsets.clone())]);
        offsets_behind(&inputs, &outputs, &one).is_empty()
    });
    Ok((mismatches, offsets))
}

/// The groups that committed offsets.
fn committing(events: &[Happened]) -> BTreeSet<String> {
    let group = |happened: &Happened| match &happened.event {
        Event::Request(request) if request.api.ends_with("OffsetCommit") => request.group.clone(),
        _ => None,
    };
    events.iter().filter_map(group).collect()
}
