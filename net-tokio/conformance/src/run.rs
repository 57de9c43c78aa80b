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

use crate::format::{Act, Ask, Line, Recording};
use crate::names::Names;
use crate::peer::{Answer, Peer, Restart, Snapshots};
use crate::verbs::{self, Call};

/// Step flag that disables retries.
const ONCE: &str = "once";
/// Step flag that defers reading the response to an `answer` step.
const LATER: &str = "later";
/// Prefix of the argument that repeats a step. The first and last responses are printed.
const TIMES: &str = "times=";
/// Name of the connection used for the runner's own requests.
const HIDDEN: &str = "";
/// How long to retry while the broker is busy.
const PATIENCE_MS: u64 = 10_000;
/// The retry timeout after a restart, while the broker loads its state.
const PATIENCE_AFTER_START_MS: u64 = 60_000;
/// Backoff between retries.
const PAUSE_MS: u64 = 20;
/// Errors that make the runner retry.
const BUSY: [&str; 6] = [
    "CONCURRENT_TRANSACTIONS",
    "COORDINATOR_LOAD_IN_PROGRESS",
    "COORDINATOR_NOT_AVAILABLE",
    "LEADER_NOT_AVAILABLE",
    "NOT_COORDINATOR",
    "NOT_LEADER_OR_FOLLOWER",
];

/// The response to one step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Heard {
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
) -> Result<Vec<Heard>, RunError> {
    let names = Names::new(suffix, peer.wall_ms());
    let mut talk = Talk { peer, names, found: BTreeSet::new(), patience_ms: PATIENCE_MS };
    let mut heard = Vec::new();
    for (number, line) in (1..).zip(&recording.lines) {
        let answer = talk.line(line).map_err(|fault| RunError {
            file: format!("{}.txt", recording.name),
            line: number,
            fault,
        })?;
        heard.extend(answer.map(|answer| Heard { line: number, answer }));
    }
    Ok(heard)
}

struct Talk<'a> {
    peer: &'a mut dyn Peer,
    names: Names,
    /// Transactional ids and groups whose coordinator was looked up since the broker last started.
    found: BTreeSet<(i8, String)>,
    patience_ms: u64,
}

fn text(error: impl fmt::Display) -> String {
    error.to_string()
}

fn is_busy(answer: &str) -> bool {
    answer.split([' ', ',']).any(|word| BUSY.contains(&word))
}

impl Talk<'_> {
    fn line(&mut self, line: &Line) -> Result<Option<String>, String> {
        match line {
            Line::Text(_) | Line::Set(..) => Ok(None),
            Line::Act(act) => self.act(act).map(|()| None),
            Line::Ask(ask) => self.ask(ask),
        }
    }

    fn act(&mut self, act: &Act) -> Result<(), String> {
        match act {
            Act::Classic => self.names.classic = true,
            Act::Topic(words) => return self.create_topic(words),
            Act::Wait(ms) => self.peer.wait_ms(*ms),
            Act::Restart(snapshots) => return self.restart(Restart::Clean, *snapshots),
            Act::Crash(snapshots) => return self.restart(Restart::Crash, *snapshots),
        }
        Ok(())
    }

    fn restart(&mut self, how: Restart, snapshots: Snapshots) -> Result<(), String> {
        self.peer.restart(how, snapshots).map_err(text)?;
        self.found.clear();
        self.patience_ms = PATIENCE_AFTER_START_MS;
        Ok(())
    }

    fn ask(&mut self, ask: &Ask) -> Result<Option<String>, String> {
        let flag = |flag: &str| ask.words.iter().any(|word| word == flag);
        if ask.verb == verbs::ANSWER {
            let version = ask.words.iter().find_map(|word| word.strip_prefix('v')?.parse().ok());
            return self.hear(&ask.conn, version.unwrap_or(i16::MAX)).map(Some);
        }
        let words = ask.words.iter().map(String::as_str);
        let (times, words): (Vec<&str>, Vec<&str>) = words
            .filter(|word| ![ONCE, LATER].contains(word))
            .partition(|word| word.starts_with(TIMES));
        let times = times.first().map(|word| word[TIMES.len()..].parse::<u32>()).transpose();
        let times = times.map_err(|error| format!("{TIMES}N: {error}"))?;
        if ask.verb == "markers" {
            self.learn_coordinator_epoch(&words);
        }
        let call = verbs::build(&ask.verb, words, &mut self.names)?;
        self.find_coordinators(&call)?;
        if flag(LATER) {
            self.peer.send(&ask.conn, call.version, &call.request).map_err(text)?;
            return Ok(None);
        }
        if flag(ONCE) {
            return self.once(&ask.conn, &call).map(Some);
        }
        if let Some(times) = times {
            return self.repeatedly(&ask.conn, &call, times).map(Some);
        }
        let answer = self.persistently(&ask.conn, &call)?;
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
    fn once(&mut self, conn: &str, call: &Call) -> Result<String, String> {
        self.peer.send(conn, call.version, &call.request).map_err(text)?;
        self.hear(conn, call.version)
    }

    fn hear(&mut self, conn: &str, version: i16) -> Result<String, String> {
        match self.peer.receive(conn).map_err(text)? {
            Answer::Response(response) => verbs::show(version, &response, &mut self.names),
            Answer::Silent => Ok("silent".to_owned()),
            Answer::Closed => Ok("closed".to_owned()),
        }
    }

    /// Sends the request `times` times, each with retries, and returns the first and last
    /// responses.
    fn repeatedly(&mut self, conn: &str, call: &Call, times: u32) -> Result<String, String> {
        let first = self.persistently(conn, call)?;
        let mut last = first.clone();
        for _ in 1..times {
            last = self.persistently(conn, call)?;
        }
        Ok(format!("{first} … {last}"))
    }

    /// Sends the request, retrying while the broker is busy.
    fn persistently(&mut self, conn: &str, call: &Call) -> Result<String, String> {
        let mut waited_ms = 0;
        loop {
            let answer = self.once(conn, call)?;
            if !is_busy(&answer) || waited_ms >= self.patience_ms {
                return Ok(answer);
            }
            self.peer.wait_ms(PAUSE_MS);
            waited_ms += PAUSE_MS;
        }
    }

    /// Sends a request that is not a step of the recording.
    fn hidden(&mut self, call: &Call) -> Result<Response, String> {
        self.peer.send(HIDDEN, call.version, &call.request).map_err(text)?;
        match self.peer.receive(HIDDEN).map_err(text)? {
            Answer::Response(response) => Ok(*response),
            Answer::Silent | Answer::Closed => Err("the connection was closed".to_owned()),
        }
    }

    fn find_coordinators(&mut self, call: &Call) -> Result<(), String> {
        for (key_type, key) in verbs::coordinator_of(&call.request) {
            if self.found.insert((key_type, key.to_string())) {
                let request = verbs::find_request(key_type, vec![key]);
                self.persistently(HIDDEN, &Call { version: 4, request })?;
            }
        }
        Ok(())
    }

    /// Waits until a transaction is neither committing nor aborting.
    fn await_end(&mut self, id: &KafkaString) -> Result<(), String> {
        let call = Call { version: 0, request: verbs::describe_request(id.clone()) };
        for _ in 0..self.patience_ms / PAUSE_MS {
            let answer = self.persistently(HIDDEN, &call)?;
            if !answer.contains(" Prepare") {
                break;
            }
            self.peer.wait_ms(PAUSE_MS);
        }
        Ok(())
    }

    /// Waits until the broker reports the new feature level. The controller responds before the
    /// broker has applied it.
    fn await_level(&mut self, level: i16) -> Result<(), String> {
        let call = verbs::build("finalized", [], &mut self.names)?;
        let end = if level == 0 { "=absent".to_owned() } else { format!("={level}") };
        for _ in 0..self.patience_ms / PAUSE_MS {
            if self.once(HIDDEN, &call)?.ends_with(&end) {
                break;
            }
            self.peer.wait_ms(PAUSE_MS);
        }
        Ok(())
    }

    /// Reads the coordinator epoch from the partitions of a marker, using DescribeProducers.
    fn learn_coordinator_epoch(&mut self, words: &[&str]) {
        let places = words.iter().filter(|word| crate::args::place(word).is_some()).copied();
        if let Ok(call) = verbs::build("producers", places, &mut self.names) {
            // If this fails, the WriteTxnMarkers response shows the cause.
            let _ = self.persistently(HIDDEN, &call);
        }
    }

    fn create_topic(&mut self, words: &[String]) -> Result<(), String> {
        let (name, call) = verbs::create_topic(words, &self.names)?;
        let Response::CreateTopics(created) = self.hidden(&call)? else {
            return Err("expected a CreateTopics response".to_owned());
        };
        let code = created.topics.first().map_or(-1, |topic| topic.error_code);
        if code != 0 {
            return Err(format!("failed to create topic {name}: {}", verbs::code(code)));
        }
        let outside = self.names.outside(&name);
        for _ in 0..self.patience_ms / PAUSE_MS {
            let Response::Metadata(found) = self.hidden(&verbs::metadata(outside.clone()))? else {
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
            self.peer.wait_ms(PAUSE_MS);
        }
        Err(format!("timed out waiting for topic {name} to have a leader"))
    }

    /// Waits until the leader serves the topic. Metadata reports a leader before that leader is
    /// ready.
    fn await_leader(&mut self, name: &str) -> Result<(), String> {
        let place = format!("{name}-0");
        let words = [place.as_str(), "latest", "uncommitted"];
        let call = verbs::build("list", words, &mut self.names)?;
        for _ in 0..self.patience_ms / PAUSE_MS {
            if self.persistently(HIDDEN, &call)?.starts_with("NONE") {
                return Ok(());
            }
            self.peer.wait_ms(PAUSE_MS);
        }
        Err(format!("timed out waiting for the leader of topic {name} to become ready"))
    }
}
