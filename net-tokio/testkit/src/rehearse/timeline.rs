//! Renders the events of a run as an HTML timeline.

use std::collections::BTreeMap;
use std::path::Path;

use verdict_page::{Kind, LaneId, LaneKind, Offsets, StepId, Story, render};

use super::messages;
use super::run::{Outcome, Ran};
use super::schedule::Schedule;
use crate::fault_injection::{Event, Happened, Passed};

/// The APIs that the timeline treats as minor unless the response is an error or is lost.
const MINOR: [&str; 9] = [
    "ApiVersions",
    "ConsumerGroupHeartbeat",
    "Fetch",
    "FindCoordinator",
    "Heartbeat",
    "ListOffsets",
    "Metadata",
    "OffsetForLeaderEpoch",
    "SaslHandshake",
];

/// Renders the page for a violation.
pub(super) fn page(file: &Path, schedule: &Schedule, ran: &Ran) -> String {
    let what = schedule.title.as_str();
    let mut story = Story::new(what);
    let again = format!("verdict rehearse --replay {} …", file.display());
    story.facts.push(("replay with".to_owned(), again));
    let mut teller = Teller::new(story);
    for happened in &ran.events {
        teller.tell(happened, schedule);
    }
    let Teller { mut story, struck, .. } = teller;
    let by = match ran.outcome {
        Outcome::Broken(_) => "exactly-once",
        _ => "the command",
    };
    story.find(by, what);
    if let Some(finding) = story.findings.last_mut() {
        finding.began = struck.or(finding.began);
    }
    render(&story)
}

struct Teller {
    story: Story,
    broker: LaneId,
    clients: BTreeMap<String, LaneId>,
    partitions: BTreeMap<String, LaneId>,
    /// The requests that have no response yet, by client, API and request number.
    asked: BTreeMap<(String, &'static str, u64), StepId>,
    /// The step of the first fault that fired.
    struck: Option<StepId>,
}

impl Teller {
    fn new(mut story: Story) -> Self {
        let broker = story.lane(LaneKind::Broker, "broker", "");
        let (clients, partitions) = (BTreeMap::new(), BTreeMap::new());
        Self { story, broker, clients, partitions, asked: BTreeMap::new(), struck: None }
    }

    fn tell(&mut self, Happened { at_us, event }: &Happened, schedule: &Schedule) {
        let (at_us, broker) = (*at_us, self.broker);
        match event {
            Event::Request(request) => {
                let client = self.client(request);
                let text = said(request);
                let step = self.story.send(at_us, client, broker, Kind::Request, text);
                self.story.arrive(step, at_us);
                self.story.steps[step].is_minor = MINOR.contains(&request.api);
                self.asked.insert(key(request), step);
            }
            Event::Response { request, error, late_ms, lost } => {
                let client = self.client(request);
                let (kind, outcome) = match error {
                    Some(error) => (Kind::Refused, error.as_str()),
                    None => (Kind::Answer, "ok"),
                };
                let text = format!("{}: {outcome}", request.api);
                let left_us = at_us.saturating_sub(late_ms * 1_000);
                let step = self.story.send(left_us, broker, client, kind, text);
                match (lost, late_ms) {
                    (true, _) => {}
                    (false, 0) => self.story.arrive(step, at_us),
                    (false, _) => self.story.arrive_late(step, at_us),
                }
                let is_minor = MINOR.contains(&request.api) && error.is_none() && !lost;
                self.story.steps[step].is_minor = is_minor;
                self.story.steps[step].answer_to = self.asked.remove(&key(request));
            }
            Event::Fault { fault } => {
                let at = usize::try_from(*fault).unwrap_or_default().checked_sub(1);
                let fault = at.and_then(|at| schedule.faults.get(at));
                let text = fault.map_or_else(|| "injected fault".to_owned(), messages::fault);
                let step = self.story.note(at_us, broker, Kind::Fault, text);
                self.struck.get_or_insert(step);
            }
            Event::Held { at } => self.note(at_us, Kind::Note, format!("is held at {at}")),
            Event::Continued => self.note(at_us, Kind::Note, "resumes".to_owned()),
            Event::Crashed => self.note(at_us, Kind::Crash, "crashes".to_owned()),
            Event::Ready => self.note(at_us, Kind::Ready, "is ready".to_owned()),
            Event::Offsets { topic, partition, last_stable, end } => {
                let lane = self.partition(format!("{topic}-{partition}"));
                let (last_stable, end) = (*last_stable, *end);
                self.story.offsets.push(Offsets { at_us, lane, last_stable, end });
            }
            Event::Advanced { ms } => {
                self.note(at_us, Kind::Note, format!("clock advances by {} s", ms / 1_000));
            }
        }
    }

    fn note(&mut self, at_us: u64, kind: Kind, text: String) {
        self.story.note(at_us, self.broker, kind, text);
    }

    fn partition(&mut self, name: String) -> LaneId {
        let story = &mut self.story;
        let lane = || story.lane(LaneKind::Partition, name.clone(), "");
        *self.partitions.entry(name.clone()).or_insert_with(lane)
    }

    fn client(&mut self, request: &Passed) -> LaneId {
        let story = &mut self.story;
        let name = request.client.to_string();
        *self.clients.entry(name.clone()).or_insert_with(|| story.lane(LaneKind::Client, name, ""))
    }
}

fn key(request: &Passed) -> (String, &'static str, u64) {
    (request.client.to_string(), request.api, request.nth)
}

fn said(request: &Passed) -> String {
    let id = request.id.as_ref().map_or(String::new(), |id| format!(", transactional id {id}"));
    let group = request.group.as_ref().map_or(String::new(), |group| format!(", group {group}"));
    format!("{} #{}{id}{group}", request.api, request.nth)
}
