//! Renders the events of a run as an HTML timeline.

use std::collections::BTreeMap;
use std::path::Path;

use verdict_page::{LaneId, LaneKind, PartitionOffsets, StepId, StepKind, Timeline, render};

use super::descriptions;
use super::run::{RunOutcome, RunResult};
use super::schedule::Schedule;
use crate::fault_injection::{Event, RequestInfo, TimedEvent};

/// The APIs that the timeline treats as minor unless the response is an error or is lost.
const MINOR_APIS: [&str; 9] = [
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
pub(super) fn page(file: &Path, schedule: &Schedule, result: &RunResult) -> String {
    let title = schedule.title.as_str();
    let mut timeline = Timeline::new(title);
    let replay_command = format!("verdict rehearse --replay {} …", file.display());
    timeline.facts.push(("replay with".to_owned(), replay_command));
    let mut builder = TimelineBuilder::new(timeline);
    for timed in &result.events {
        builder.add_event(timed, schedule);
    }
    let TimelineBuilder { mut timeline, first_fault, .. } = builder;
    let found_by = match result.outcome {
        RunOutcome::Violated(_) => "exactly-once",
        _ => "the command",
    };
    timeline.add_violation(found_by, title);
    if let Some(violation) = timeline.findings.last_mut() {
        violation.began = first_fault.or(violation.began);
    }
    render(&timeline)
}

struct TimelineBuilder {
    timeline: Timeline,
    broker: LaneId,
    clients: BTreeMap<String, LaneId>,
    partitions: BTreeMap<String, LaneId>,
    /// The requests that have no response yet, by client, API and request number.
    in_flight: BTreeMap<(String, &'static str, u64), StepId>,
    /// The step of the first fault that fired.
    first_fault: Option<StepId>,
}

impl TimelineBuilder {
    fn new(mut timeline: Timeline) -> Self {
        let broker = timeline.lane(LaneKind::Broker, "broker", "");
        let (clients, partitions) = (BTreeMap::new(), BTreeMap::new());
        Self {
            timeline,
            broker,
            clients,
            partitions,
            in_flight: BTreeMap::new(),
            first_fault: None,
        }
    }

    fn add_event(&mut self, TimedEvent { at_us, event }: &TimedEvent, schedule: &Schedule) {
        let (at_us, broker) = (*at_us, self.broker);
        match event {
            Event::Request(request) => {
                let client = self.client(request);
                let text = request_label(request);
                let step = self.timeline.send(at_us, client, broker, StepKind::Request, text);
                self.timeline.arrive(step, at_us);
                self.timeline.steps[step].is_minor = MINOR_APIS.contains(&request.api);
                self.in_flight.insert(key(request), step);
            }
            Event::Response { request, error, late_ms, lost } => {
                let client = self.client(request);
                let (kind, outcome) = match error {
                    Some(error) => (StepKind::Refused, error.as_str()),
                    None => (StepKind::Answer, "ok"),
                };
                let text = format!("{}: {outcome}", request.api);
                let sent_us = at_us.saturating_sub(late_ms * 1_000);
                let step = self.timeline.send(sent_us, broker, client, kind, text);
                match (lost, late_ms) {
                    (true, _) => {}
                    (false, 0) => self.timeline.arrive(step, at_us),
                    (false, _) => self.timeline.arrive_late(step, at_us),
                }
                let is_minor = MINOR_APIS.contains(&request.api) && error.is_none() && !lost;
                self.timeline.steps[step].is_minor = is_minor;
                self.timeline.steps[step].answer_to = self.in_flight.remove(&key(request));
            }
            Event::Fault { fault } => {
                let at = usize::try_from(*fault).unwrap_or_default().checked_sub(1);
                let fault = at.and_then(|at| schedule.faults.get(at));
                let text =
                    fault.map_or_else(|| "injected fault".to_owned(), descriptions::describe_fault);
                let step = self.timeline.note(at_us, broker, StepKind::Fault, text);
                self.first_fault.get_or_insert(step);
            }
            Event::Held { at } => self.note(at_us, StepKind::Note, format!("is held at {at}")),
            Event::Continued => self.note(at_us, StepKind::Note, "resumes".to_owned()),
            Event::Crashed => self.note(at_us, StepKind::Crash, "crashes".to_owned()),
            Event::Ready => self.note(at_us, StepKind::Ready, "is ready".to_owned()),
            Event::Offsets { topic, partition, last_stable, end } => {
                let lane = self.partition(format!("{topic}-{partition}"));
                let (last_stable, end) = (*last_stable, *end);
                self.timeline.offsets.push(PartitionOffsets { at_us, lane, last_stable, end });
            }
            Event::Advanced { ms } => {
                self.note(at_us, StepKind::Note, format!("clock advances by {} s", ms / 1_000));
            }
        }
    }

    fn note(&mut self, at_us: u64, kind: StepKind, text: String) {
        self.timeline.note(at_us, self.broker, kind, text);
    }

    fn partition(&mut self, name: String) -> LaneId {
        let timeline = &mut self.timeline;
        let lane = || timeline.lane(LaneKind::Partition, name.clone(), "");
        *self.partitions.entry(name.clone()).or_insert_with(lane)
    }

    fn client(&mut self, request: &RequestInfo) -> LaneId {
        let timeline = &mut self.timeline;
        let name = request.client.to_string();
        *self
            .clients
            .entry(name.clone())
            .or_insert_with(|| timeline.lane(LaneKind::Client, name, ""))
    }
}

fn key(request: &RequestInfo) -> (String, &'static str, u64) {
    (request.client.to_string(), request.api, request.nth)
}

fn request_label(request: &RequestInfo) -> String {
    let id = request.id.as_ref().map_or(String::new(), |id| format!(", transactional id {id}"));
    let group = request.group.as_ref().map_or(String::new(), |group| format!(", group {group}"));
    format!("{} #{}{id}{group}", request.api, request.nth)
}
