//! Renders the events of a run as an HTML timeline.

use std::collections::BTreeMap;

use verdict_faults::Fault as Kind;
use verdict_page::{
    DeliveryStatus, LaneId, LaneKind, PartitionOffsets, StepId, StepKind, Timeline, render,
};

use super::action::dependency_of;
use super::action::kind_of;
use super::dependency::Exchange;
use super::descriptions;
use super::outcome::{RunOutcome, RunResult};
use super::plan::RehearsalPlan;
use super::process::{END_OF_RUN, ProcessEvent, ProcessEventKind, ProcessRole};
use super::schedule::Schedule;
use super::traffic::{RequestKey, Traffic, Write, WriteContents, key_of};
use crate::exactly_once_check::{MatchKey, abbreviate};
use crate::fault_injection::{Event, RequestInfo, TimedEvent};

/// The number of record keys or offsets that the line of a request shows.
const LISTED_MAX: usize = 4;

/// The APIs that the timeline treats as minor unless the response is an error or is lost.
const MINOR_APIS: [&str; 10] = [
    "ApiVersions",
    "ConsumerGroupHeartbeat",
    "Fetch",
    "FindCoordinator",
    "Heartbeat",
    "ListOffsets",
    "Metadata",
    "OffsetForLeaderEpoch",
    "SaslHandshake",
    "StreamsGroupHeartbeat",
];

/// Renders the page for a violation.
pub(super) fn page(
    plan: &RehearsalPlan,
    schedule: &Schedule,
    facts: Vec<(String, String)>,
    result: &RunResult,
) -> String {
    let title = schedule.title.as_str();
    let mut builder = TimelineBuilder::new(
        Timeline { facts, ..Timeline::new(title) },
        plan.brokers(),
        &result.traffic,
    );
    builder.has_process_lanes = plan.service.is_some();
    for event in &result.process_events {
        builder.add_process_event(event);
    }
    for event in &result.events {
        builder.add_event(event, schedule);
    }
    for exchange in &result.traffic.exchanges {
        builder.add_exchange(exchange);
    }
    let TimelineBuilder { mut timeline, first_fault, .. } = builder;
    let redactor = plan.redactor();
    let names = timeline.lanes.iter_mut().map(|lane| &mut lane.name);
    let steps = timeline.steps.iter_mut().flat_map(|step| [&mut step.text, &mut step.detail]);
    names.chain(steps).for_each(|text| *text = redactor.text(text));
    let found_by = match result.outcome {
        RunOutcome::Violated(_) => plan.expectation.name(),
        RunOutcome::CheckFailed(..) => "the check command",
        _ => "the command",
    };
    timeline.add_violation(found_by, title);
    if let Some(violation) = timeline.findings.last_mut() {
        violation.began = first_fault.or(violation.began);
    }
    render(&timeline)
}

struct TimelineBuilder<'a> {
    timeline: Timeline,
    traffic: &'a Traffic,
    /// Whether requests are shown by process instead of by client id.
    has_process_lanes: bool,
    brokers: Vec<LaneId>,
    clients: BTreeMap<String, LaneId>,
    partitions: BTreeMap<String, LaneId>,
    /// The requests that have no response yet.
    in_flight: BTreeMap<RequestKey, StepId>,
    /// The latest request of each API.
    last_requests: BTreeMap<&'static str, StepId>,
    /// The step of the first fault that fired.
    first_fault: Option<StepId>,
}

impl<'a> TimelineBuilder<'a> {
    fn new(mut timeline: Timeline, brokers: usize, traffic: &'a Traffic) -> Self {
        let name = |broker| if brokers == 1 { "broker".to_owned() } else { format!("b{broker}") };
        let brokers =
            (0..brokers).map(|it| timeline.lane(LaneKind::Broker, name(it), "")).collect();
        Self {
            timeline,
            traffic,
            has_process_lanes: false,
            brokers,
            clients: BTreeMap::new(),
            partitions: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            last_requests: BTreeMap::new(),
            first_fault: None,
        }
    }

    fn add_process_event(&mut self, ProcessEvent { at_us, role, kind }: &ProcessEvent) {
        let step_kind = match kind {
            ProcessEventKind::Started | ProcessEventKind::Resumed => StepKind::Ready,
            ProcessEventKind::Exited(status) if !status.success() => StepKind::Crash,
            ProcessEventKind::Line(_)
            | ProcessEventKind::Exited(_)
            | ProcessEventKind::Terminated
            | ProcessEventKind::Killed(END_OF_RUN) => StepKind::Note,
            ProcessEventKind::Killed(_) => StepKind::Crash,
            ProcessEventKind::Paused => StepKind::Fault,
        };
        let lane = self.lane(role.to_string());
        let step = self.timeline.note(*at_us, lane, step_kind, abbreviate(&kind.to_string()));
        if let ProcessEventKind::Line(line) = kind {
            self.timeline.steps[step].detail.clone_from(line);
        }
    }

    fn add_event(&mut self, TimedEvent { at_us, broker, event }: &TimedEvent, schedule: &Schedule) {
        let at_us = *at_us;
        let broker = self.brokers[broker.unwrap_or(0)];
        let mut note = |kind, text: &str| _ = self.timeline.note(at_us, broker, kind, text);
        match event {
            Event::Request(request) => {
                let client = self.client(request);
                let text = request_label(request, self.traffic.write_of(request));
                let step = self.timeline.send(at_us, client, broker, StepKind::Request, text);
                self.last_requests.insert(request.api, step);
                self.timeline.arrive(step, at_us);
                self.timeline.steps[step].is_minor = self.is_minor(request);
                self.timeline.steps[step].detail = format!("client.id {}", request.client);
                self.in_flight.insert(key_of(request), step);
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
                let is_minor = self.is_minor(request) && error.is_none() && !lost;
                self.timeline.steps[step].is_minor = is_minor;
                self.timeline.steps[step].answer_to = self.in_flight.remove(&key_of(request));
            }
            Event::Fault { fault } => self.add_fault(at_us, broker, *fault, schedule),
            Event::Held { at } => note(StepKind::Note, &format!("is held at {at}")),
            Event::Continued => note(StepKind::Note, "resumes"),
            Event::Crashed => note(StepKind::Crash, "crashes"),
            Event::Stopping => note(StepKind::Crash, "shuts down"),
            Event::Role { role } => note(StepKind::Note, &format!("is {role}")),
            Event::Ready => note(StepKind::Ready, "is ready"),
            Event::Offsets { topic, partition, last_stable, end } => {
                let lane = self.partition(format!("{topic}-{partition}"));
                let last_stable = *last_stable;
                let end = *end;
                self.timeline.offsets.push(PartitionOffsets { at_us, lane, last_stable, end });
            }
            Event::Advanced { ms } => {
                note(StepKind::Note, &format!("clock advances by {} s", ms / 1_000));
            }
        }
    }

    fn add_fault(&mut self, at_us: u64, broker: LaneId, number: u64, schedule: &Schedule) {
        // The injector numbers its faults from 1, and does not know those at dependencies.
        let at_broker = schedule.faults.iter().filter(|fault| dependency_of(fault).is_none());
        let mut text = "injected fault".to_owned();
        if let Some((_, fault)) = (1..).zip(at_broker).find(|(nth, _)| *nth == number) {
            text = descriptions::describe_fault(fault);
            // The broker never handled the request that triggered such a fault.
            if matches!(
                kind_of(fault),
                Some(Kind::LoseRequest | Kind::CrashClient | Kind::CrashBroker | Kind::Shutdown)
            ) && let Some(api) = fault.at.request.as_deref()
                && let Some(&request) = self.last_requests.get(api)
                && let Some(trip) = &mut self.timeline.steps[request].trip
            {
                trip.fate = DeliveryStatus::Lost;
            }
        }
        let step = self.timeline.note(at_us, broker, StepKind::Fault, text);
        self.first_fault.get_or_insert(step);
    }

    fn add_exchange(&mut self, exchange: &Exchange) {
        let Exchange { nth, request_us, request_bytes, response_us, .. } = *exchange;
        let process = self.lane(ProcessRole::Program(exchange.process).to_string());
        let dependency = self.lane(exchange.dependency.clone());
        let text = format!("request #{nth}, {request_bytes} bytes");
        let request = self.timeline.send(request_us, process, dependency, StepKind::Request, text);
        let zombie = exchange.fault.as_ref().filter(|fault| kind_of(fault) == Some(Kind::Zombie));
        let is_request_held = zombie.is_some_and(|fault| fault.at.request.is_some());
        let mut last = request;
        if let Some(at_us) = response_us {
            self.timeline.arrive(request, if is_request_held { at_us } else { request_us });
            last = self.timeline.send(
                at_us,
                dependency,
                process,
                StepKind::Answer,
                format!("response #{nth}"),
            );
            self.timeline.steps[last].answer_to = Some(request);
        }
        let at_us = response_us.unwrap_or(request_us);
        // The message of a zombie is only held.
        if exchange.fault.is_none() || zombie.is_some() {
            self.timeline.arrive(last, at_us);
        }
        if let Some(fault) = &exchange.fault {
            let at_us = if is_request_held { request_us } else { at_us };
            let text = descriptions::describe_fault(fault);
            let step = self.timeline.note(at_us, dependency, StepKind::Fault, text);
            self.first_fault.get_or_insert(step);
        }
    }

    fn partition(&mut self, name: String) -> LaneId {
        let timeline = &mut self.timeline;
        let lane = || timeline.lane(LaneKind::Partition, name.clone(), "");
        *self.partitions.entry(name.clone()).or_insert_with(lane)
    }

    fn is_minor(&self, request: &RequestInfo) -> bool {
        MINOR_APIS.contains(&request.api) || self.traffic.exempt.contains(&key_of(request))
    }

    fn client(&mut self, request: &RequestInfo) -> LaneId {
        if self.has_process_lanes
            && let Some(number) = self.traffic.senders.get(&key_of(request))
        {
            return self.lane(ProcessRole::Program(*number).to_string());
        }
        self.lane(request.client.to_string())
    }

    fn lane(&mut self, name: String) -> LaneId {
        let timeline = &mut self.timeline;
        *self
            .clients
            .entry(name.clone())
            .or_insert_with(|| timeline.lane(LaneKind::Client, name, ""))
    }
}

fn list(items: impl Iterator<Item = String>) -> String {
    let mut items: Vec<String> = items.take(LISTED_MAX + 1).collect();
    if let Some(last) = items.get_mut(LISTED_MAX) {
        "…".clone_into(last);
    }
    items.join(", ")
}

fn request_label(request: &RequestInfo, write: Option<&Write>) -> String {
    let contents = match write.map(|write| &write.contents) {
        Some(WriteContents::Produce(batches)) => {
            let key = |record| {
                MatchKey::Key.extract(&record).map_or("no key".to_owned(), |key| abbreviate(&key))
            };
            let batches = batches.iter().map(|sent| {
                let keys = list(sent.records().map(key));
                format!("{keys} to {}", sent.partition)
            });
            format!(": {}", list(batches))
        }
        Some(WriteContents::Offsets(offsets)) => {
            let offsets =
                offsets.iter().map(|(partition, offset)| format!("offset {offset} of {partition}"));
            format!(": {}", list(offsets))
        }
        Some(WriteContents::EndTxn { is_commit }) => {
            format!(": {}", if *is_commit { "commit" } else { "abort" })
        }
        Some(WriteContents::Init { .. }) | None => String::new(),
    };
    let id = request.id.as_ref().map_or(String::new(), |id| format!(", transactional id {id}"));
    let group = request.group.as_ref().map_or(String::new(), |group| format!(", group {group}"));
    format!("{} #{}{contents}{id}{group}", request.api, request.nth)
}
