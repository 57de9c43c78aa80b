//! Runs the user's commands in process groups, and records their output.

use std::collections::VecDeque;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::process::{ExitStatus, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rustix::process::{Pid, Signal};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::net::unix::pipe;
use tokio::process::{Child, Command};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use verdict_core::printable::escape;
use verdict_transport::reserved_port::ReservedPort;

use super::descendants::{ProcessTree, new_marker};
use super::error::RunError;
use super::redaction::Redactor;
use crate::fault_injection::FaultInjector;

/// The number of events that a run keeps. The oldest lines of output are discarded first.
const EVENTS_MAX: usize = 5_000;
/// A longer line of output is split.
const LINE_BYTES_MAX: usize = 2_000;
/// The time to wait for the rest of the output. A process that has left the group may keep the pipe open.
const OUTPUT_TIMEOUT: Duration = Duration::from_millis(500);
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The reason for a kill that is not a fault.
pub(super) const END_OF_RUN: &str = "the run is over";

/// The number of a process of the program, starting at 1 in each run.
pub(super) type ProcessNumber = usize;

/// The command that a process runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ProcessRole {
    Companion(usize),
    Setup,
    Program(ProcessNumber),
    Check,
}

impl std::fmt::Display for ProcessRole {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Companion(number) => write!(f, "companion {number}"),
            Self::Setup => f.write_str("setup"),
            Self::Program(number) => write!(f, "process {number}"),
            Self::Check => f.write_str("check"),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ProcessEventKind {
    Started,
    /// A line on stdout or stderr, redacted and escaped.
    Line(String),
    Exited(ExitStatus),
    /// The process was killed, for this reason.
    Killed(&'static str),
    /// It was asked to exit, because the run is over.
    Terminated,
    Paused,
    Resumed,
}

impl std::fmt::Display for ProcessEventKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Started => f.write_str("starts"),
            Self::Line(line) => write!(f, "prints: {line}"),
            Self::Exited(status) => write!(f, "exits with {status}"),
            Self::Killed(reason) => write!(f, "is killed ({reason})"),
            Self::Terminated => f.write_str("gets SIGTERM"),
            Self::Paused => f.write_str("is paused"),
            Self::Resumed => f.write_str("resumes"),
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct ProcessEvent {
    /// The time in the broker's event log.
    pub(super) at_us: u64,
    pub(super) role: ProcessRole,
    pub(super) kind: ProcessEventKind,
}

/// Returns the last lines that the selected processes have printed.
pub(super) fn last_lines(
    events: &[ProcessEvent],
    count: usize,
    is_selected: impl Fn(ProcessRole) -> bool,
) -> String {
    let lines = events.iter().filter(|event| is_selected(event.role)).filter_map(|event| {
        match &event.kind {
            ProcessEventKind::Line(line) => Some(line.as_str()),
            _ => None,
        }
    });
    let lines: Vec<&str> = lines.collect();
    lines[lines.len().saturating_sub(count)..].join("\n")
}

/// Describes the exits of a program that has exited by itself more than once.
pub(super) fn repeated_exits(events: &[ProcessEvent]) -> Option<String> {
    let mut statuses = Vec::new();
    for event in events {
        if let ProcessRole::Program(_) = event.role
            && let ProcessEventKind::Exited(status) = event.kind
        {
            statuses.push(status);
        }
    }
    let [_, .., last] = statuses[..] else { return None };
    Some(format!("the service exited {} times, most recently with {last}", statuses.len()))
}

/// The events of all processes of a run.
#[derive(Clone)]
pub(super) struct ProcessLog {
    clock: Arc<FaultInjector>,
    redactor: Arc<Redactor>,
    events: Arc<Mutex<VecDeque<ProcessEvent>>>,
}

impl ProcessLog {
    pub(super) fn new(clock: Arc<FaultInjector>, redactor: Redactor) -> Self {
        Self { clock, redactor: Arc::new(redactor), events: Arc::default() }
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<ProcessEvent>> {
        self.events.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn add(&self, role: ProcessRole, kind: ProcessEventKind) {
        let at_us = self.clock.now_us();
        let mut events = self.lock();
        if events.len() == EVENTS_MAX {
            let line =
                events.iter().position(|event| matches!(event.kind, ProcessEventKind::Line(_)));
            events.remove(line.unwrap_or(0));
        }
        events.push_back(ProcessEvent { at_us, role, kind });
    }

    pub(super) fn events(&self) -> Vec<ProcessEvent> {
        self.lock().iter().cloned().collect()
    }

    async fn copy_lines(self, role: ProcessRole, pipe: pipe::Receiver) {
        let mut pipe = BufReader::new(pipe);
        let mut line = Vec::new();
        // The end of a long line is read with the value that it would split.
        let limit = LINE_BYTES_MAX + self.redactor.lookahead();
        loop {
            if !line.ends_with(b"\n") {
                let mut rest = (&mut pipe).take((limit - line.len()) as u64);
                // After an error, as at the end of the output, the rest is still recorded.
                let _ = rest.read_until(b'\n', &mut line).await;
            }
            if line.is_empty() {
                return;
            }
            let (text, used) = self.redactor.prefix(&line, LINE_BYTES_MAX);
            line.drain(..used);
            let text = anstream::adapter::strip_str(text.trim_ascii_end()).to_string();
            // Tabs indent stack traces.
            let columns: Vec<_> = text.split('\t').map(escape).collect();
            self.add(role, ProcessEventKind::Line(columns.join("\t")));
        }
    }
}

/// A command that is ready to be started.
pub(super) struct Launch<'a> {
    pub(super) role: ProcessRole,
    /// The program and its arguments. It is not empty.
    pub(super) command: Vec<String>,
    pub(super) env: Vec<(String, String)>,
    pub(super) directory: &'a Path,
    /// The value of `{free-port}`, which stays reserved while the process runs.
    pub(super) port: ReservedPort,
}

/// A running command. It is killed on drop with its descendants, so that none outlives its run.
pub(super) struct Process {
    role: ProcessRole,
    child: Child,
    /// `None` once the processes have been killed.
    tree: Option<ProcessTree>,
    output: JoinHandle<()>,
    log: ProcessLog,
    _port: ReservedPort,
}

impl Process {
    pub(super) fn start(launch: Launch<'_>, log: &ProcessLog) -> Result<Self, RunError> {
        let Launch { role, command, env, directory, port } = launch;
        let marker = new_marker();
        let spawn = || {
            let (reader, writer) = std::io::pipe()?;
            let reader = pipe::Receiver::from_owned_fd(OwnedFd::from(reader))?;
            let child = Command::new(&command[0])
                .args(&command[1..])
                .envs(env)
                .env(&marker, "1")
                .current_dir(directory)
                .stdin(Stdio::null())
                .stdout(writer.try_clone()?)
                .stderr(writer)
                .process_group(0)
                .kill_on_drop(true)
                .spawn()?;
            Ok((child, reader))
        };
        let (child, reader) =
            spawn().map_err(|error| RunError::Command(command[0].clone(), error))?;
        log.add(role, ProcessEventKind::Started);
        let group = child.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?));
        let output = tokio::spawn(log.clone().copy_lines(role, reader));
        let tree = group.map(|group| ProcessTree { group, marker });
        Ok(Self { role, child, tree, output, log: log.clone(), _port: port })
    }

    fn signal(&self, signal: Signal) {
        if let Some(tree) = &self.tree {
            tree.signal(signal);
        }
    }

    pub(super) fn pause(&self) {
        self.signal(Signal::STOP);
        self.log.add(self.role, ProcessEventKind::Paused);
    }

    pub(super) fn resume(&self) {
        self.log.add(self.role, ProcessEventKind::Resumed);
        self.signal(Signal::CONT);
    }

    pub(super) fn request_exit(&self) {
        self.log.add(self.role, ProcessEventKind::Terminated);
        self.signal(Signal::TERM);
    }

    pub(super) fn has_exited(&mut self) -> bool {
        !matches!(self.child.try_wait(), Ok(None))
    }

    /// Waits for the command to exit, and kills it if it has not after `limit`. Returns its status
    /// unless it was killed.
    pub(super) async fn wait(mut self, limit: Duration) -> Option<ExitStatus> {
        let status = timeout(limit, self.child.wait()).await.ok().and_then(Result::ok);
        self.end(
            status.map_or(ProcessEventKind::Killed("it did not exit"), ProcessEventKind::Exited),
        )
        .await;
        status
    }

    /// Waits until no process of the group has the output open. A shell exits on SIGTERM before the
    /// program that it has started does.
    pub(super) async fn wait_for_group(self, limit: Duration) {
        let deadline = Instant::now() + limit;
        while !self.output.is_finished() && Instant::now() < deadline {
            sleep(EXIT_POLL_INTERVAL).await;
        }
        self.wait(deadline.saturating_duration_since(Instant::now())).await;
    }

    pub(super) async fn kill(mut self, reason: &'static str) {
        self.end(ProcessEventKind::Killed(reason)).await;
    }

    async fn end(&mut self, event: ProcessEventKind) {
        self.signal(Signal::KILL);
        self.tree = None;
        // The files and ports of the process are free only once it has exited.
        let _ = self.child.wait().await;
        let _ = timeout(OUTPUT_TIMEOUT, &mut self.output).await;
        self.log.add(self.role, event);
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
        self.output.abort();
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;

    use super::*;

    #[test]
    fn only_repeated_exits_of_the_program_are_described() {
        let exit = |role, code: i32| ProcessEvent {
            at_us: 0,
            role,
            kind: ProcessEventKind::Exited(ExitStatus::from_raw(code << 8)),
        };
        let mut events = vec![exit(ProcessRole::Setup, 0), exit(ProcessRole::Program(1), 1)];
        assert_eq!(repeated_exits(&events), None);

        events.push(exit(ProcessRole::Program(2), 3));
        assert_eq!(
            repeated_exits(&events).as_deref(),
            Some("the service exited 2 times, most recently with exit status: 3")
        );
    }
}
