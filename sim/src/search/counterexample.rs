//! Minimizes a failing schedule, and writes it as a scenario.

use std::fmt::Write as _;

use toml::{Table, Value};

use super::candidates::{Candidate, RESTART_US};
use super::cursor::Cursor;
use super::{Search, SearchError};
use crate::env::scripted_faults::{FaultAction, FaultTrigger};
use crate::explore::RunFailure;
use crate::scenario::Scenario;
use crate::trace::Trace;

/// A schedule that violates an oracle or an invariant.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Counterexample {
    /// The text of a scenario that replays it.
    pub scenario: String,
    /// One sentence for each fault that the search added.
    pub faults: Vec<String>,
    /// The result of that replay.
    pub failure: RunFailure,
}

impl Counterexample {
    pub(super) fn of(
        search: &Search,
        mut seed: Option<u64>,
        schedule: &[Candidate],
    ) -> Result<Self, SearchError> {
        let mut script = Cursor::script(search, seed, schedule);
        let Some((mut found, unused)) = Self::replay(search, seed, &script) else {
            return Err(SearchError::NotReproduced(scenario_text(search, seed, &script)));
        };
        // Each attempt removes the seed, one fault, or two, such as a hold and its release.
        'minimize: loop {
            let mut attempts = Vec::new();
            for first in 0..script.len() {
                for second in first..script.len() {
                    let mut fewer = script.clone();
                    remove(&mut fewer, second);
                    if first < second {
                        remove(&mut fewer, first);
                    }
                    attempts.extend(with_fewer_retries(&fewer).into_iter().map(|it| (seed, it)));
                }
            }
            if seed.is_some() {
                attempts.push((None, script.clone()));
            }
            for attempt in attempts {
                if let Some((other, other_unused)) = Self::replay(search, attempt.0, &attempt.1)
                    && other.failure.kind() == found.failure.kind()
                    && other_unused <= unused
                {
                    (seed, script) = attempt;
                    found = other;
                    continue 'minimize;
                }
            }
            return Ok(found);
        }
    }

    /// Returns the counterexample and the number of its faults without effect, if the run fails.
    fn replay(search: &Search, seed: Option<u64>, script: &[Candidate]) -> Option<(Self, usize)> {
        let scenario = scenario_text(search, seed, script);
        let run = Scenario::parse(&scenario).ok()?.run(Trace::quiet());
        let faults = script.iter().map(sentence).collect();
        Some((Self { scenario, faults, failure: run.failure? }, run.unused_pins.len()))
    }
}

/// Removes a fault, and renumbers the held requests after it.
fn remove(script: &mut Vec<Candidate>, index: usize) {
    if script.remove(index).action != FaultAction::Hold {
        return;
    }
    let earlier = script[..index].iter().filter(|it| it.action == FaultAction::Hold).count();
    for fault in script {
        if let FaultAction::Release(number) = &mut fault.action
            && *number > earlier + 1
        {
            *number -= 1;
        }
    }
}

/// Returns a script and its variants in which a trigger occurs earlier, because a fault that was
/// removed no longer causes retries.
fn with_fewer_retries(script: &[Candidate]) -> Vec<Vec<Candidate>> {
    let mut variants = vec![script.to_vec()];
    for (index, fault) in script.iter().enumerate() {
        for nth in (1..fault.nth).rev().take(4) {
            let mut variant = script.to_vec();
            variant[index].nth = nth;
            variants.push(variant);
        }
    }
    variants
}

pub(super) fn scenario_text(search: &Search, seed: Option<u64>, script: &[Candidate]) -> String {
    let mut text = format!("title = {}\n", search.table["title"]);
    // Writing to a string cannot fail.
    if let Some(seed) = seed {
        let _ = writeln!(text, "seed = {seed}");
    }
    for key in ["search", "cluster", "client", "invariant", "fault"] {
        match search.table.get(key) {
            Some(Value::Table(table)) => write_table(&mut text, &format!("[{key}]"), table),
            Some(Value::Array(tables)) => {
                for table in tables.iter().filter_map(Value::as_table) {
                    write_table(&mut text, &format!("[[{key}]]"), table);
                }
            }
            _ => {}
        }
    }
    for fault in script {
        let at = trigger_texts(fault).0;
        let nth = if fault.nth > 1 { format!("nth = {}\n", fault.nth) } else { String::new() };
        let action = action_texts(fault.action).0;
        let _ = write!(
            text,
            "\n# {}\n[[fault]]\nat = {{ {at} }}\n{nth}do = \"{action}\"\n",
            sentence(fault)
        );
    }
    text
}

fn write_table(text: &mut String, heading: &str, table: &Table) {
    let _ = writeln!(text, "\n{heading}");
    for (key, value) in table {
        let _ = writeln!(text, "{key} = {value}");
    }
}

fn sentence(fault: &Candidate) -> String {
    format!("At {}, {}.", trigger_texts(fault).1, action_texts(fault.action).1)
}

/// Returns a trigger in the syntax of a scenario, and in words.
fn trigger_texts(fault: &Candidate) -> (String, String) {
    let nth = fault.nth;
    match &fault.trigger {
        FaultTrigger::Request { api, client: Some(sender) }
        | FaultTrigger::Response { api, client: Some(sender) } => {
            let is_request = matches!(fault.trigger, FaultTrigger::Request { .. });
            let (key, relation) = if is_request { ("request", "from") } else { ("response", "to") };
            let name = api.trim_start_matches("peer ");
            let role = if name == api { "client" } else { "broker" };
            (
                format!("{key} = \"{api}\", {role} = {sender}"),
                format!("{name} {key} {nth} {relation} {role} {sender}"),
            )
        }
        FaultTrigger::Disk { op, path } => {
            (format!("disk = \"{op}\", path = \"{path}\""), format!("{op} {nth} of \"{path}\""))
        }
        FaultTrigger::Bucket { op, path, member: Some(broker) } => {
            let op = if op == "create" { "put" } else { op };
            (
                format!("bucket = \"{op}\", path = \"{path}\", broker = {broker}"),
                format!("{} {nth} of \"{path}\" by broker {broker}", op.to_uppercase()),
            )
        }
        other => unreachable!("{other:?} is not a point"),
    }
}

/// Returns an action in the syntax of a scenario, and in words.
fn action_texts(action: FaultAction) -> (String, String) {
    let fixed = |syntax: &str, words: &str| (syntax.to_owned(), words.to_owned());
    let timed = |syntax: &str, words: &str, us: u64| match us {
        0 | RESTART_US => fixed(syntax, words),
        _ => (format!("{syntax} {}", us / 1_000), format!("{words} for {} ms", us / 1_000)),
    };
    match action {
        FaultAction::Drop => fixed("drop", "the message is lost"),
        FaultAction::Hold => {
            fixed("hold", "the connection closes and the network holds the request")
        }
        FaultAction::Release(1) => fixed("release", "the first held request arrives"),
        FaultAction::Release(n) => (format!("release {n}"), format!("held request {n} arrives")),
        FaultAction::Crash(us) => {
            timed("crash", "the operation completes and the broker loses power", us)
        }
        FaultAction::PowerOff(us) => timed("power-off", "the broker loses power", us),
        FaultAction::Kill(us) => timed("kill", "the broker's process is killed", us),
        FaultAction::Tear(turns, _) => (
            format!("tear {turns}"),
            format!("the broker loses power after turn {turns} of the write"),
        ),
        FaultAction::Delay(us) => timed("stall", "the write stalls", us),
        FaultAction::DiskIo => fixed("io", "the write fails with an I/O error"),
        FaultAction::DiskNoSpace => fixed("no-space", "the disk is full"),
        FaultAction::Unheard(0) => fixed("lose-response", "the response is lost"),
        FaultAction::Unheard(us) => {
            timed("lose-response", "the request fails but stays in flight", us)
        }
        FaultAction::Cut(us) => timed("cut", "the bucket is unreachable", us),
        FaultAction::PauseClient(n, us) => {
            timed(&format!("pause {n}"), &format!("client {n} pauses"), us)
        }
        FaultAction::ResumeClient(n) => {
            (format!("resume {n}"), format!("client {n} resumes early"))
        }
        FaultAction::CrashClient(n) => (format!("crash-client {n}"), format!("client {n} crashes")),
        FaultAction::NewInstance(n) => {
            (format!("new-instance {n}"), format!("a second instance of client {n} starts"))
        }
        other => unreachable!("a search does not try {other:?}"),
    }
}
