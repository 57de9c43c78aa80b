//! A single run: starts an empty broker, runs the command, and checks the topics.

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

/// A clock jump that exceeds the default `transaction.max.timeout.ms`, so that the broker aborts
/// any transaction that the command left open.
const ALL_IS_OVER: Duration = Duration::from_secs(16 * 60);
/// The timeout for each step of settling the broker after the command has exited.
const SETTLED_IN: Duration = Duration::from_secs(10);
/// The number of bytes to keep from the end of the command's output.
const LAST_WORDS_BYTES: u64 = 4_000;

/// The outcome of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The command succeeded and processed every record exactly once.
    Fine,
    /// The command exited with a non-zero status or was killed by a signal.
    Failed(String),
    /// The command did not finish within this time.
    Hung(Duration),
    /// The output violates exactly-once processing.
    Broken(Vec<Mismatch>),
}

/// The result of a run.
pub(crate) struct Ran {
    pub(crate) outcome: Outcome,
    pub(crate) events: Vec<Happened>,
    /// Whether all faults of the schedule fired.
    pub(crate) struck: bool,
    /// The end of the command's stdout and stderr.
    pub(crate) last_words: String,
    pub(crate) took: Duration,
    /// The final committed offsets of the groups whose offsets are consistent with the output.
    pub(crate) offsets: Offsets,
}

/// An error that prevented a run from being completed or checked.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    #[error("failed to run {program}: {error}")]
    Command { program: String, error: std::io::Error },
    #[error("the broker failed: {0}")]
    Broker(String),
    #[error("failed to read the topics after the run: {0}")]
    Unread(#[from] ClientError),
    #[error(
        "nothing to check: {0} had no committed records when the command finished; the \
             command must also produce its input"
    )]
    Nothing(String),
    /// The user interrupted the run.
    #[error("interrupted")]
    Stopped,
}

/// The way in which the command ended.
enum End {
    Exit(ExitStatus),
    Hung(Duration),
}

/// Runs the command under the faults of `schedule`. The committed offsets of `groups` must be
/// consistent with the output.
pub(super) async fn run(
    plan: &Plan,
    schedule: &Schedule,
    (hang, groups): (Duration, &BTreeSet<String>),
    stop: &watch::Receiver<Phase>,
) -> Result<Ran, RunError> {
    let rig = Arc::new(Rig::default());
    let (ready, is_ready) = oneshot::channel();
    let lives = fault_injection::live(plan.settings.clone(), Arc::clone(&rig), |at| {
        // This fails only if the run has been cancelled.
        let _ = ready.send(at);
    });
    let lives = tokio::spawn(lives);
    let Ok(broker) = is_ready.await else {
        let why = match lives.await {
            Ok(Err(error)) => error.to_string(),
            _ => "it stopped before it became ready".to_owned(),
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
    // The result of the run is already known, so a shutdown error is irrelevant.
    let _ = lives.await;
    ran
}

/// Returns the most severe outcome that applies. Missing output is a violation only if the command
/// succeeded.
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

/// The process group of the command. It is killed on drop, so that no child process outlives its
/// run.
struct Group(Option<Pid>);

impl Drop for Group {
    fn drop(&mut self) {
        if let Some(group) = self.0 {
            // This usually fails because all processes of the group have already exited.
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

/// Runs the command until it exits or hangs, restarting it as the plan allows, and kills any
/// remaining child processes.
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

/// Lets the broker end all open transactions, then compares the input with the output.
async fn left(
    plan: &Plan,
    rig: &Rig,
    broker: &str,
    (events, groups, is_first): (&[Happened], &BTreeSet<String>, bool),
) -> Result<(Vec<Mismatch>, Offsets), RunError> {
    // Requests that a fault has delayed must still take effect.
    rig.all_left(SETTLED_IN).await;
    if rig.has_failed_disk() {
        // The broker only recovers from a failed fsync by restarting.
        rig.crash(Duration::ZERO);
    }
    if !rig.serves(SETTLED_IN).await {
        return Err(RunError::Broker("it did not become ready again after the run".to_owned()));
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
    // Keep only the groups whose offsets cover all processed records. Later runs check these
    // groups.
    offsets.retain(|group, offsets| {
        let one = Offsets::from([(group.clone(), offsets.clone())]);
        offsets_behind(&inputs, &outputs, &one).is_empty()
    });
    Ok((mismatches, offsets))
}

/// Returns the groups that sent an OffsetCommit or TxnOffsetCommit request.
fn committing(events: &[Happened]) -> BTreeSet<String> {
    let group = |happened: &Happened| match &happened.event {
        Event::Request(request) if request.api.ends_with("OffsetCommit") => request.group.clone(),
        _ => None,
    };
    events.iter().filter_map(group).collect()
}
