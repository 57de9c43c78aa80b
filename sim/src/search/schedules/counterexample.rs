//! Minimizes a failing schedule, and writes it as a scenario.

use toml::Table;

use super::candidates::Candidate;
use super::cursor::Cursor;
use super::{Search, SearchError};
use crate::faults::event_log::{Anchor, NamedTrigger, ProtocolEvent};
use crate::faults::scripted::{FaultTrigger, ServiceStep};
use crate::faults::{Action, Fault};
use crate::history::ClientId;
use crate::scenario::{Scenario, text};
use crate::search::emit::Goal;
use crate::search::emit::situation::{PassingRuns, Situation};
use crate::trace::Trace;
use crate::world::run::{RunFailure, RunResult};

/// The number of runs with other latencies in which a counterexample is measured, at most.
const MEASURED_RUNS_MAX: usize = 200;

/// A fault that the search has added.
struct AddedFault {
    trigger: NamedTrigger,
    action: Action,
}

impl AddedFault {
    /// Returns the fault with its occurrences counted from the start of the run.
    fn counted(fault: &Candidate) -> Self {
        let at = fault.trigger.clone();
        let trigger = NamedTrigger { at, after: None, nth: fault.nth, is_approximate: false };
        Self { trigger, action: fault.action }
    }

    fn sentence(&self, search: &Search, later: &[Self]) -> String {
        let Action { fault, client, .. } = self.action;
        let is_resumed = later
            .iter()
            .any(|it| it.action.fault == Fault::ResumeClient && it.action.client == client);
        let words = if fault == Fault::NewInstance && search.scenario.is_instance(client) {
            format!("a replacement starts while client {client} still runs")
        } else if fault == Fault::CrashBroker
            && matches!(self.trigger.at, FaultTrigger::Request { .. })
        {
            format!("the broker is down for {} ms", self.action.us / 1_000)
        } else if is_resumed && matches!(fault, Fault::PauseClient | Fault::Zombie) {
            // The later fault ends the pause, so its length would mislead.
            Action { us: Action::of(fault).us, ..self.action }.story()
        } else {
            self.action.story()
        };
        format!("At {}, {words}.", trigger_words(&self.trigger))
    }

    /// Returns the action in the syntax of a scenario.
    fn text(&self, search: &Search) -> String {
        let client = self.action.client;
        self.action
            .text(search.scenario.names().clients.get(&client).unwrap_or(&client.to_string()))
    }
}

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
    /// Returns the story of the failing run.
    #[must_use]
    pub fn story(&self) -> Option<String> {
        Scenario::parse(&self.scenario).ok()?.run(Trace::quiet().with_timeline()).story
    }

    /// Returns the settings of services without which the same faults do no harm, as a sentence.
    #[must_use]
    pub fn likely_mistake(&self) -> Option<String> {
        super::remedy::likely_mistake(&self.scenario)
    }

    /// Returns whether the same faults do no harm to a broker with the protections of `verdict serve`.
    #[must_use]
    pub fn is_prevented_by_protections(&self) -> bool {
        // A fault that no longer fires proves nothing.
        run_with_protections(&self.scenario)
            .is_some_and(|result| result.failure.is_none() && result.unused_pins.is_empty())
            && !super::remedy::fails_with_protections(&self.scenario)
    }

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
                    attempts.extend(
                        with_fewer_retries(&fewer).into_iter().map(|script| (seed, script)),
                    );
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
            return Ok(found.with_protocol_events(search, seed, &script));
        }
    }

    /// Names the triggers after protocol events, and states the situation. The counts of I/O
    /// operations stay only if the failure does not reproduce otherwise.
    fn with_protocol_events(
        self,
        search: &Search,
        seed: Option<u64>,
        script: &[Candidate],
    ) -> Self {
        let scenario = Scenario::parse(&self.scenario).expect("this text has been replayed");
        let log = scenario.first_log();
        let own =
            search.table.get("fault").and_then(|faults| faults.as_array()).map_or(0, Vec::len);
        let named = (own..).zip(script).map(|(index, fault)| {
            let trigger = log.names(log.trigger_of(index)?, index).into_iter().next()?;
            Some(AddedFault { trigger, ..AddedFault::counted(fault) })
        });
        let counted = Some(script.iter().map(AddedFault::counted).collect());
        let with_situation = |faults: Vec<AddedFault>| {
            let mut file = file_of(search, seed, &faults);
            let goal = Goal::Failure(&self.failure);
            file.extend(
                Situation::of(&file, goal, MEASURED_RUNS_MAX, PassingRuns::default())?.keys,
            );
            let faults = sentences_of(search, seed, &faults);
            let scenario = text::of_file(&file, &faults);
            let failure = Scenario::parse(&scenario).ok()?.run(Trace::quiet()).failure?;
            (failure.kind() == self.failure.kind()).then_some(Self { scenario, faults, failure })
        };
        let found = [named.collect(), counted].into_iter().flatten().find_map(with_situation);
        found.unwrap_or(self)
    }

    /// Returns the counterexample and the number of its faults without effect, if the run fails.
    fn replay(search: &Search, seed: Option<u64>, script: &[Candidate]) -> Option<(Self, usize)> {
        let scenario = scenario_text(search, seed, script);
        let run = Scenario::parse(&scenario).ok()?.run(Trace::quiet());
        let failure = run.failure?;
        let faults = sentences(search, seed, script);
        Some((Self { scenario, faults, failure }, run.unused_pins.len()))
    }
}

/// Runs the faults of a scenario against a broker with the protections of `verdict serve`.
pub(super) fn run_with_protections(scenario: &str) -> Option<RunResult> {
    let mut file = scenario.parse::<Table>().ok()?;
    // The other keys describe the failing run.
    file.retain(|key, _| !super::KEYS_OF_ONE_RUN.contains(&key));
    Some(Scenario::parse(&super::with_protections(file).to_string()).ok()?.run(Trace::quiet()))
}

/// Returns one sentence for each fault of a script.
pub(super) fn sentences(search: &Search, seed: Option<u64>, script: &[Candidate]) -> Vec<String> {
    sentences_of(search, seed, &Vec::from_iter(script.iter().map(AddedFault::counted)))
}

fn sentences_of(search: &Search, seed: Option<u64>, faults: &[AddedFault]) -> Vec<String> {
    // The number of a replacement depends on the order in which the faults fire.
    let names = match Scenario::parse(&file_of(search, seed, faults).to_string()) {
        Ok(scenario) => scenario.names_after_first_run(),
        Err(_) => search.scenario.names().clone(),
    };
    let sentence = |(index, fault): (usize, &AddedFault)| {
        names.apply(&fault.sentence(search, &faults[index + 1..]))
    };
    faults.iter().enumerate().map(sentence).collect()
}

/// Removes a fault, and renumbers the held requests after it.
fn remove(script: &mut Vec<Candidate>, index: usize) {
    if script.remove(index).action.fault != Fault::HoldRequest {
        return;
    }
    let earlier =
        script[..index].iter().filter(|earlier| earlier.action.fault == Fault::HoldRequest).count();
    for Candidate { action, .. } in script {
        if action.fault == Fault::ReleaseRequest && action.number > earlier + 1 {
            action.number -= 1;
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
    let faults: Vec<_> = script.iter().map(AddedFault::counted).collect();
    text::of_file(&file_of(search, seed, &faults), &[])
}

fn file_of(search: &Search, seed: Option<u64>, faults: &[AddedFault]) -> Table {
    let mut file = search.table.clone();
    file.remove("seed");
    file.extend(seed.map(|seed| ("seed".to_owned(), (seed as i64).into())));
    let names = &search.scenario.names().clients;
    let name = |client: ClientId| {
        names.get(&client).map_or_else(|| i64::from(client).into(), |name| name.as_str().into())
    };
    let added =
        faults.iter().map(|fault| text::fault_keys(&fault.trigger, &fault.text(search), &name));
    let all = file.entry("fault").or_insert_with(|| Vec::<Table>::new().into());
    all.as_array_mut().expect("the faults are a list").extend(added.map(Into::into));
    file
}

fn message_words(kind: &str, api: &str, nth: &str, sender: Option<ClientId>) -> String {
    let relation = if kind == "request" { "from" } else { "to" };
    let name = api.trim_start_matches("peer ");
    let role = if name == api { "client" } else { "broker" };
    format!("{name} {kind}{nth} {relation} {role} {}", sender.unwrap_or(0))
}

fn anchor_words(Anchor { event, nth }: &Anchor) -> String {
    match event {
        ProtocolEvent::Arrival { api, client } => {
            message_words("request", api, &format!(" {nth}"), *client)
        }
        ProtocolEvent::Response { api, client } => {
            message_words("response", api, &format!(" {nth}"), *client)
        }
        ProtocolEvent::Mark(mark) => format!("hit {nth} of {}", mark.name()),
        ProtocolEvent::PreviousFault => "the previous fault".to_owned(),
    }
}

fn trigger_words(trigger: &NamedTrigger) -> String {
    let is_counted = trigger.after.is_none() && !trigger.is_approximate;
    let nth = if is_counted { format!(" {}", trigger.nth) } else { String::new() };
    let event = match &trigger.at {
        FaultTrigger::Request { api, client } => message_words("request", api, &nth, *client),
        FaultTrigger::Response { api, client } => message_words("response", api, &nth, *client),
        FaultTrigger::Step { step, client } => {
            let end = if *step == ServiceStep::Assignment { "" } else { "the end of " };
            format!("{end}step \"{}\"{nth} of client {}", step.name(), client.unwrap_or(0))
        }
        FaultTrigger::Disk { op, path }
            if path.starts_with("journal-") && op.starts_with("Write") =>
        {
            format!("journal write{nth}")
        }
        FaultTrigger::Disk { op, path } => format!("{op}{nth} of \"{path}\""),
        FaultTrigger::Bucket { op, path, member: Some(broker) } => {
            let op = if op == "create" { "put" } else { op };
            format!("{}{nth} of \"{path}\" by broker {broker}", op.to_uppercase())
        }
        other => unreachable!("{other:?} is not a point"),
    };
    let after = trigger.after.as_ref().map(|anchor| format!(" after {}", anchor_words(anchor)));
    let after = after.unwrap_or_default();
    if is_counted {
        event
    } else if trigger.is_approximate {
        format!("a {event} among the first {}{after}", text::window(trigger))
    } else {
        format!("the first {event}{after}")
    }
}
