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
use verdict_server::lifecycle::{LifecycleState, reached};

use super::plan::RehearsalPlan;
use super::schedule::Schedule;
use crate::exactly_once_check::{
    GroupOffsets, Mismatch, TopicReader, TxnOutcome, compare, offsets_behind,
};
use crate::fault_injection::{Event, FaultInjector, INJECTOR_CLIENT_ID, TimedEvent};
use crate::{control, fault_injection};

/// A clock jump that exceeds the default `transaction.max.timeout.ms`, so that the broker aborts
/// any transaction that the command left open.
const EXPIRE_ALL_TRANSACTIONS: Duration = Duration::from_secs(16 * 60);
/// The timeout for each step of settling the broker after the command has exited.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of bytes to keep from the end of the command's output.
const OUTPUT_TAIL_BYTES: u64 = 4_000;

/// The outcome of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RunOutcome {
    /// The command succeeded and processed every record exactly once.
    Passed,
    /// The command exited with a non-zero status or was killed by a signal.
    Failed(String),
    /// The command did not finish within this time.
    Hung(Duration),
    /// The output violates exactly-once processing.
    Violated(Vec<Mismatch>),
}

/// The result of a run.
pub(crate) struct RunResult {
    pub(crate) outcome: RunOutcome,
    pub(crate) events: Vec<TimedEvent>,
    /// Whether all faults of the schedule fired.
    pub(crate) all_fired: bool,
    /// The end of the command's stdout and stderr.
    pub(crate) read_output_tail: String,
    pub(crate) duration: Duration,
    /// The final committed offsets of the groups whose offsets are consistent with the output.
    pub(crate) offsets: GroupOffsets,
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
enum CommandEnd {
    Exit(ExitStatus),
    Hung(Duration),
}

/// Runs the command under the faults of `schedule`. The committed offsets of `groups` must be
/// consistent with the output.
pub(super) async fn run(
    plan: &RehearsalPlan,
    schedule: &Schedule,
    hang_timeout: Duration,
    groups: &BTreeSet<String>,
    stop: &watch::Receiver<LifecycleState>,
) -> Result<RunResult, RunError> {
    let injector = Arc::new(FaultInjector::default());
    let (ready, is_ready) = oneshot::channel();
    let supervisor =
        fault_injection::supervise(plan.settings.clone(), Arc::clone(&injector), |at| {
            // This fails only if the run has been cancelled.
            let _ = ready.send(at);
        });
    let supervisor = tokio::spawn(supervisor);
    let Ok(broker) = is_ready.await else {
        let reason = match supervisor.await {
            Ok(Err(error)) => error.to_string(),
            _ => "it stopped before it became ready".to_owned(),
        };
        return Err(RunError::Broker(reason));
    };
    let broker_error = |error: std::io::Error| RunError::Broker(error.to_string());
    let listener = TcpListener::bind("127.0.0.1:0").await.map_err(broker_error)?;
    let at = listener.local_addr().map_err(broker_error)?;
    let control = tokio::spawn(control::serve(listener, Arc::clone(&injector), broker));
    let addresses = [
        ("KAFKA_BOOTSTRAP_SERVERS", broker.to_string()),
        ("VERDICT_CONTROL", format!("http://{at}")),
    ];
    let result = async {
        for fault in &schedule.faults {
            injector.fault(fault).map_err(|error| RunError::Broker(error.to_string()))?;
        }
        let started = Instant::now();
        let (end, output_tail) = run_command(plan, &addresses, hang_timeout, stop).await?;
        let duration = started.elapsed();
        let all_fired = injector.faults().iter().all(|status| status.struck);
        let (events, _) = injector.events(0);
        let (mismatches, offsets) = check_topics(
            plan,
            &injector,
            &broker.to_string(),
            &events,
            groups,
            schedule.faults.is_empty(),
        )
        .await?;
        Ok(RunResult {
            outcome: classify(end, mismatches),
            events,
            all_fired,
            read_output_tail: output_tail,
            duration,
            offsets,
        })
    };
    let result = result.await;
    control.abort();
    injector.kill();
    // The result of the run is already known, so a shutdown error is irrelevant.
    let _ = supervisor.await;
    result
}

/// Returns the most severe outcome that applies. Missing output is a violation only if the command
/// succeeded.
fn classify(end: CommandEnd, mismatches: Vec<Mismatch>) -> RunOutcome {
    let is_missing = |mismatch: &Mismatch| matches!(mismatch, Mismatch::Missing { .. });
    match end {
        _ if !mismatches.iter().all(is_missing) => RunOutcome::Violated(mismatches),
        CommandEnd::Exit(status) if !status.success() => {
            RunOutcome::Failed(format!("failed with {status}"))
        }
        CommandEnd::Hung(time) => RunOutcome::Hung(time),
        CommandEnd::Exit(_) if !mismatches.is_empty() => RunOutcome::Violated(mismatches),
        CommandEnd::Exit(_) => RunOutcome::Passed,
    }
}

/// The process group of the command. It is killed on drop, so that no child process outlives its
/// run.
struct ProcessGroup(Option<Pid>);

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if let Some(group) = self.0 {
            // This usually fails because all processes of the group have already exited.
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

/// Runs the command until it exits or hangs, restarting it as the plan allows, and kills any
/// remaining child processes.
async fn run_command(
    plan: &RehearsalPlan,
    addresses: &[(&str, String)],
    hang_timeout: Duration,
    stop: &watch::Receiver<LifecycleState>,
) -> Result<(CommandEnd, String), RunError> {
    let command_error = |error| RunError::Command { program: plan.command[0].clone(), error };
    let mut output = tempfile::tempfile().map_err(command_error)?;
    let mut restarts = 0;
    let deadline = Instant::now() + hang_timeout;
    let end = loop {
        let (out, err) = (
            output.try_clone().map_err(command_error)?,
            output.try_clone().map_err(command_error)?,
        );
        let mut child = Command::new(&plan.command[0])
            .args(&plan.command[1..])
            .envs(addresses.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::null())
            .stdout(out)
            .stderr(err)
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
            .map_err(command_error)?;
        let group = ProcessGroup(child.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?)));
        let mut stop = stop.clone();
        let ended = tokio::select! {
            biased;
            () = reached(&mut stop, LifecycleState::Stop) => Err(RunError::Stopped),
            status = child.wait() => status.map(CommandEnd::Exit).map_err(command_error),
            () = tokio::time::sleep_until(deadline) => Ok(CommandEnd::Hung(hang_timeout)),
        };
        drop(group);
        match ended? {
            CommandEnd::Exit(status) if !status.success() && restarts < plan.restarts => {
                restarts += 1;
            }
            end => break end,
        }
    };
    Ok((end, read_output_tail(&mut output).unwrap_or_default()))
}

fn read_output_tail(output: &mut std::fs::File) -> std::io::Result<String> {
    let length = output.seek(SeekFrom::End(0))?;
    output.seek(SeekFrom::Start(length.saturating_sub(OUTPUT_TAIL_BYTES)))?;
    let mut tail = Vec::new();
    output.read_to_end(&mut tail)?;
    Ok(String::from_utf8_lossy(&tail).into_owned())
}

/// Lets the broker end all open transactions, then compares the input with the output.
async fn check_topics(
    plan: &RehearsalPlan,
    injector: &FaultInjector,
    broker: &str,
    events: &[TimedEvent],
    groups: &BTreeSet<String>,
    is_first: bool,
) -> Result<(Vec<Mismatch>, GroupOffsets), RunError> {
    // Requests that a fault has delayed must still take effect.
    injector.drain_connections(SETTLE_TIMEOUT).await;
    if injector.has_failed_disk() {
        // The broker only recovers from a failed fsync by restarting.
        injector.crash(Duration::ZERO);
    }
    if !injector.serves(SETTLE_TIMEOUT).await {
        return Err(RunError::Broker("it did not become ready again after the run".to_owned()));
    }
    injector.advanced(EXPIRE_ALL_TRANSACTIONS).await;
    let read = async {
        loop {
            let mut reader = TopicReader::connect(broker, INJECTOR_CLIENT_ID).await?;
            let inputs = reader.records(&plan.check.from, &plan.check.by).await?;
            let outputs = reader.records(&plan.check.to, &plan.check.by).await?;
            if !inputs.iter().chain(&outputs).any(|found| found.outcome == TxnOutcome::Open) {
                return Ok::<_, ClientError>((inputs, outputs, reader));
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let read = timeout(SETTLE_TIMEOUT, read).await.map_err(|_| ClientError::Timeout)?;
    let (inputs, outputs, mut reader) = read?;
    if !inputs.iter().any(|found| found.outcome == TxnOutcome::Committed) && is_first {
        return Err(RunError::Nothing(plan.check.from.join(" and ")));
    }
    let mut offsets = reader.offsets(&committing_groups(events)).await?;
    let mut mismatches = compare(&inputs, &outputs);
    let to_check = offsets.iter().filter(|(group, _)| groups.contains(*group));
    let to_check = to_check.map(|(group, offsets)| (group.clone(), offsets.clone())).collect();
    mismatches.extend(offsets_behind(&inputs, &outputs, &to_check));
    // Keep only the groups whose offsets cover all processed records. Later runs check these
    // groups.
    offsets.retain(|group, offsets| {
        let one = GroupOffsets::from([(group.clone(), offsets.clone())]);
        offsets_behind(&inputs, &outputs, &one).is_empty()
    });
    Ok((mismatches, offsets))
}

/// Returns the groups that sent an OffsetCommit or TxnOffsetCommit request.
fn committing_groups(events: &[TimedEvent]) -> BTreeSet<String> {
    let group = |timed: &TimedEvent| match &timed.event {
        Event::Request(request) if request.api.ends_with("OffsetCommit") => request.group.clone(),
        _ => None,
    };
    events.iter().filter_map(group).collect()
}
