//! Replays a recording against a broker.
//!
//! Besides the steps in the file, the runner sends only the requests needed to make responses
//! deterministic:
//!
//! * It looks up the coordinator of a transactional id or group before the first request for it.
//! * It waits until a new topic has a leader.
//! * It retries a request while the response says that the broker is busy.
//! * After EndTxn it waits for the transaction to complete, and after UpdateFeatures for the new
//!   feature level.
//!
//! A step with `once` is sent once, without retries or waits. The response to a step with `later`
//! is read by a subsequent `answer` step.

use std::collections::BTreeSet;
use std::fmt;

use kacrab_protocol::KafkaString;
use thiserror::Error;
use verdict_core::wire::{Request, Response};

use crate::format::{ActionStep, Recording, RecordingLine, RequestStep};
use crate::names::SymbolTable;
use crate::peer::{Peer, PeerOutcome, RestartKind, SnapshotDamage};
use crate::steps;
use crate::steps::VersionedRequest;

/// Step flag that disables retries.
const ONCE: &str = "once";
/// Step flag that defers reading the response to an `answer` step.
const LATER: &str = "later";
/// Step flag that prints more fields of a group response.
const FULL: &str = "full";
/// Prefix of the argument that repeats a step. The first and last responses are printed.
const TIMES: &str = "times=";
/// Name of the connection used for the runner's own requests.
const INTERNAL_CONN: &str = "";
/// How long to retry while the broker is busy.
const RETRY_TIMEOUT_MS: u64 = 10_000;
/// The retry timeout after a restart, while the broker loads its state.
const RETRY_TIMEOUT_AFTER_RESTART_MS: u64 = 60_000;
/// Backoff between retries.
const RETRY_BACKOFF_MS: u64 = 20;
/// Errors that make the runner retry.
const RETRIABLE_ERRORS: [&str; 6] = [
    "CONCURRENT_TRANSACTIONS",
    "COORDINATOR_LOAD_IN_PROGRESS",
    "COORDINATOR_NOT_AVAILABLE",
    "LEADER_NOT_AVAILABLE",
    "NOT_COORDINATOR",
    "NOT_LEADER_OR_FOLLOWER",
];

/// The response to one step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StepResult {
    /// The line number of the step, starting at 1.
    pub line: usize,
    /// The response, formatted as in a recording.
    pub answer: String,
}

/// An error that stopped the replay of a recording.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{file}:{line}: {fault}")]
pub struct RunError {
    /// The file name of the recording.
    pub file: String,
    /// The line number, starting at 1.
    pub line: usize,
    /// The error message.
    pub fault: String,
}

/// Replays a recording against `peer`, appending `suffix` to topic names, group ids and
/// transactional ids.
///
/// # Errors
/// Fails if a step is invalid, a request cannot be completed, or a response has an unexpected type.
pub fn run(
    recording: &Recording,
    peer: &mut dyn Peer,
    suffix: &str,
) -> Result<Vec<StepResult>, RunError> {
    let mut results = Vec::new();
    run_steps(recording, peer, suffix, |result| results.push(result))?;
    Ok(results)
}

fn run_steps(
    recording: &Recording,
    peer: &mut dyn Peer,
    suffix: &str,
    mut on_result: impl FnMut(StepResult),
) -> Result<(), RunError> {
    let names = SymbolTable::new(suffix, peer.wall_ms());
    let mut runner = Runner {
        peer,
        names,
        known_coordinators: BTreeSet::new(),
        retry_timeout_ms: RETRY_TIMEOUT_MS,
    };
    for (number, line) in (1..).zip(&recording.lines) {
        let answer = runner.line(line).map_err(|fault| RunError {
            file: format!("{}.txt", recording.name),
            line: number,
            fault,
        })?;
        if let Some(answer) = answer {
            on_result(StepResult { line: number, answer });
        }
    }
    Ok(())
}

/// Replays a recording, and describes each response that differs from the one expected of Verdict.
#[doc(hidden)]
pub fn differences(recording: &Recording, peer: &mut dyn Peer, suffix: &str) -> Vec<String> {
    let mut found = Vec::new();
    let ended = run_steps(recording, peer, suffix, |StepResult { line, answer }| {
        let step = &recording.lines[line - 1];
        if let RecordingLine::Ask(ask) = step
            && ask.expected() != answer
        {
            let location = format!("{}.txt:{line}: {}", recording.name, step.question());
            found.push(format!("{location}\n  - {}\n  + {answer}", ask.expected()));
        }
    });
    found.extend(ended.err().map(text));
    found
}

struct Runner<'a> {
    peer: &'a mut dyn Peer,
    names: SymbolTable,
    /// Transactional ids and groups whose coordinator was looked up since the broker last started.
    known_coordinators: BTreeSet<(i8, String)>,
    retry_timeout_ms: u64,
}

fn text(error: impl fmt::Display) -> String {
    error.to_string()
}

fn is_busy(answer: &str) -> bool {
    answer.split([' ', ',']).any(|word| RETRIABLE_ERRORS.contains(&word))
}

impl Runner<'_> {
    fn line(&mut self, line: &RecordingLine) -> Result<Option<String>, String> {
        match line {
            RecordingLine::Text(_) | RecordingLine::Set(..) => Ok(None),
            RecordingLine::Act(act) => self.run_action(act).map(|()| None),
            RecordingLine::Ask(ask) => self.run_request(ask),
        }
    }

    fn run_action(&mut self, act: &ActionStep) -> Result<(), String> {
        match act {
            ActionStep::Classic => self.names.classic = true,
            ActionStep::Topic(words) => return self.create_topic(words),
            ActionStep::Wait(ms) => self.peer.wait_ms(*ms),
            ActionStep::Restart(snapshots) => return self.restart(RestartKind::Clean, *snapshots),
            ActionStep::Crash(snapshots) => return self.restart(RestartKind::Crash, *snapshots),
        }
        Ok(())
    }

    fn restart(&mut self, how: RestartKind, snapshots: SnapshotDamage) -> Result<(), String> {
        self.peer.restart(how, snapshots).map_err(text)?;
        self.known_coordinators.clear();
        self.retry_timeout_ms = RETRY_TIMEOUT_AFTER_RESTART_MS;
        Ok(())
    }

    fn run_request(&mut self, ask: &RequestStep) -> Result<Option<String>, String> {
        let flag = |flag: &str| ask.words.iter().any(|word| word == flag);
        self.names.is_full = flag(FULL);
        if ask.verb == steps::ANSWER {
            let version = ask.words.iter().find_map(|word| word.strip_prefix('v')?.parse().ok());
            return self.receive(&ask.conn, version.unwrap_or(i16::MAX)).map(Some);
        }
        let words = ask.words.iter().map(String::as_str);
        let (times, words): (Vec<&str>, Vec<&str>) = words
            .filter(|word| ![ONCE, LATER, FULL].contains(word))
            .partition(|word| word.starts_with(TIMES));
        let times = times.first().map(|word| word[TIMES.len()..].parse::<u32>()).transpose();
        let times = times.map_err(|error| format!("{TIMES}N: {error}"))?;
        if ask.verb == "markers" {
            self.learn_coordinator_epoch(&words);
        }
        let call = steps::build(&ask.verb, words, &mut self.names)?;
        self.find_coordinators(&call)?;
        if flag(LATER) {
            self.peer.send(&ask.conn, call.version, &call.request).map_err(text)?;
            return Ok(None);
        }
        if flag(ONCE) {
            return self.send_once(&ask.conn, &call).map(Some);
        }
        if let Some(times) = times {
            return self.send_repeatedly(&ask.conn, &call, times).map(Some);
        }
        let answer = self.send_with_retries(&ask.conn, &call)?;
        match &call.request {
            Request::EndTxn(end) => self.await_end(&end.transactional_id)?,
            Request::UpdateFeatures(update) if answer.starts_with("NONE") => {
                let levels = update.feature_updates.iter().map(|update| update.max_version_level);
                self.await_level(levels.max().unwrap_or_default())?;
            }
            _ => {}
        }
        Ok(Some(answer))
    }

    /// Sends one request and returns its response.
    fn send_once(&mut self, conn: &str, call: &VersionedRequest) -> Result<String, String> {
        self.peer.send(conn, call.version, &call.request).map_err(text)?;
        self.receive(conn, call.version)
    }

    fn receive(&mut self, conn: &str, version: i16) -> Result<String, String> {
        match self.peer.receive(conn).map_err(text)? {
            PeerOutcome::Response(response) => steps::show(version, &response, &mut self.names),
            PeerOutcome::Silent => Ok("silent".to_owned()),
            PeerOutcome::Closed => Ok("closed".to_owned()),
        }
    }

    /// Sends the request `times` times, each with retries, and returns the first and last
    /// responses.
    fn send_repeatedly(
        &mut self,
        conn: &str,
        call: &VersionedRequest,
        times: u32,
    ) -> Result<String, String> {
        let first = self.send_with_retries(conn, call)?;
        let mut last = first.clone();
        for _ in 1..times {
            last = self.send_with_retries(conn, call)?;
        }
        Ok(format!("{first} … {last}"))
    }

    /// Sends the request, retrying while the broker is busy.
    fn send_with_retries(&mut self, conn: &str, call: &VersionedRequest) -> Result<String, String> {
        let mut waited_ms = 0;
        loop {
            let answer = self.send_once(conn, call)?;
            if !is_busy(&answer) || waited_ms >= self.retry_timeout_ms {
                return Ok(answer);
            }
            self.peer.wait_ms(RETRY_BACKOFF_MS);
            waited_ms += RETRY_BACKOFF_MS;
        }
    }

    /// Sends a request that is not a step of the recording.
    fn send_internal(&mut self, call: &VersionedRequest) -> Result<Response, String> {
        self.peer.send(INTERNAL_CONN, call.version, &call.request).map_err(text)?;
        match self.peer.receive(INTERNAL_CONN).map_err(text)? {
            PeerOutcome::Response(response) => Ok(*response),
            PeerOutcome::Silent | PeerOutcome::Closed => {
                Err("the connection was closed".to_owned())
            }
        }
    }

    fn find_coordinators(&mut self, call: &VersionedRequest) -> Result<(), String> {
        for (key_type, key) in steps::coordinator_of(&call.request) {
            if self.known_coordinators.insert((key_type, key.to_string())) {
                let request = steps::find_request(key_type, vec![key]);
                self.send_with_retries(INTERNAL_CONN, &VersionedRequest { version: 4, request })?;
            }
        }
        Ok(())
    }

    /// Waits until a transaction is neither committing nor aborting.
    fn await_end(&mut self, id: &KafkaString) -> Result<(), String> {
        let call = VersionedRequest { version: 0, request: steps::describe_request(id.clone()) };
        for _ in 0..self.retry_timeout_ms / RETRY_BACKOFF_MS {
            let answer = self.send_with_retries(INTERNAL_CONN, &call)?;
            if !answer.contains(" Prepare") {
                break;
            }
            self.peer.wait_ms(RETRY_BACKOFF_MS);
        }
        Ok(())
    }

    /// Waits until the broker reports the new feature level. The controller responds before the
    /// broker has applied it.
    fn await_level(&mut self, level: i16) -> Result<(), String> {
        let call = steps::build("finalized", [], &mut self.names)?;
        let end = if level == 0 { "=absent".to_owned() } else { format!("={level}") };
        for _ in 0..self.retry_timeout_ms / RETRY_BACKOFF_MS {
            if self.send_once(INTERNAL_CONN, &call)?.ends_with(&end) {
                break;
            }
            self.peer.wait_ms(RETRY_BACKOFF_MS);
        }
        Ok(())
    }

    /// Reads the coordinator epoch from the partitions of a marker, using DescribeProducers.
    fn learn_coordinator_epoch(&mut self, words: &[&str]) {
        let partitions = words.iter().filter(|word| crate::args::place(word).is_some()).copied();
        if let Ok(call) = steps::build("producers", partitions, &mut self.names) {
            // If this fails, the WriteTxnMarkers response shows the cause.
            let _ = self.send_with_retries(INTERNAL_CONN, &call);
        }
    }

    fn create_topic(&mut self, words: &[String]) -> Result<(), String> {
        let (name, call) = steps::create_topic(words, &self.names)?;
        let Response::CreateTopics(created) = self.send_internal(&call)? else {
            return Err("expected a CreateTopics response".to_owned());
        };
        let code = created.topics.first().map_or(-1, |topic| topic.error_code);
        if code != 0 {
            return Err(format!("failed to create topic {name}: {}", steps::code(code)));
        }
        let outside = self.names.outside(&name);
        for _ in 0..self.retry_timeout_ms / RETRY_BACKOFF_MS {
            let Response::Metadata(found) =
                self.send_internal(&steps::metadata(outside.clone()))?
            else {
                break;
            };
            let topic = found.topics.first().filter(|topic| topic.error_code == 0);
            let led =
                |topic: &kacrab_protocol::generated::metadata_response::MetadataResponseTopic| {
                    topic.partitions.iter().all(|partition| partition.error_code == 0)
                };
            if let Some(topic) = topic.filter(|topic| led(topic)) {
                self.names.learn_topic(&name, topic.topic_id.into());
                return self.await_leader(&name);
            }
            self.peer.wait_ms(RETRY_BACKOFF_MS);
        }
        Err(format!("timed out waiting for topic {name} to have a leader"))
    }

    /// Waits until the leader serves the topic. Metadata reports a leader before that leader is
    /// ready.
    fn await_leader(&mut self, name: &str) -> Result<(), String> {
        let place = format!("{name}-0");
        let words = [place.as_str(), "latest", "uncommitted"];
        let call = steps::build("list", words, &mut self.names)?;
        for _ in 0..self.retry_timeout_ms / RETRY_BACKOFF_MS {
            if self.send_with_retries(INTERNAL_CONN, &call)?.starts_with("NONE") {
                return Ok(());
            }
            self.peer.wait_ms(RETRY_BACKOFF_MS);
        }
        Err(format!("timed out waiting for the leader of topic {name} to become ready"))
    }
}
