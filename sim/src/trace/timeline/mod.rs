//! Builds the timeline of a run for the HTML page: the messages between clients and brokers, their
//! outcomes, and the partitions' offsets.
//!
//! The world feeds it at the same points as the trace. It is opt-in: without a [`TimelineBuilder`] it costs
//! nothing, and with one the run is unchanged.

pub(crate) mod bucket;
pub(crate) mod display;
mod events;
pub(crate) mod labels;
mod nodes;
pub(crate) mod story;
pub(crate) mod transactions;

use verdict_collections::{ChunkMap, ChunkSet};
use verdict_core::io::ConnId;
use verdict_core::wire::{Request, Response};
use verdict_page::{DeliveryStatus, LaneId, LaneKind, StepId, StepKind, Timeline};

use self::bucket::BucketLane;
use self::events::TransactionIndex;
use self::nodes::ObservedBrokers;
use self::story::Story;
use crate::history::{ClientId, PartitionNumber, TxnNumber};
use crate::requests::RequestKey;
use crate::trace::names::Names;

/// One incarnation of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BrokerIncarnation {
    /// The index of the broker.
    pub(crate) broker: usize,
    /// The incarnation number, which changes when the broker restarts.
    pub(crate) incarnation: u32,
}

/// A message that is in flight for longer than this is shown as late. Without a fault, delivery
/// takes at most a millisecond.
const LATE_US: u64 = 100_000;

/// Identifies a message by its connection, its correlation ID and whether it is a response.
pub(crate) type MessageKey = (ConnId, u32, bool);

/// A response and the name of its API.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ApiResponse<'a> {
    /// The name of the API.
    pub(crate) api: &'a str,
    /// The response.
    pub(crate) body: &'a Response,
}

/// Builds the timeline of a run.
#[derive(Clone, Debug, Default)]
pub(crate) struct TimelineBuilder {
    timeline: Timeline,
    clients: Vec<LaneId>,
    brokers: Vec<LaneId>,
    messages: ChunkMap<MessageKey, StepId>,
    /// For each sender, the recipient and the label of its last lost message.
    lost: ChunkMap<LaneId, (LaneId, String)>,
    /// The clients that have crashed and have not sent a request since.
    crashed: ChunkSet<ClientId>,
    txn_index: TransactionIndex,
    observed: ObservedBrokers,
    bucket: BucketLane,
    /// The coordinator and the current transaction of each transactional ID.
    coordinated: ChunkMap<String, (usize, Option<TxnNumber>)>,
    /// The simulator's own clients.
    observers: ChunkSet<ClientId>,
    /// The connections of duplicated requests.
    copies: ChunkSet<ConnId>,
    pub(crate) story: Story,
}

/// The name and description of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClientRole {
    /// A short name, not necessarily unique.
    pub(crate) name: String,
    /// A one-line description.
    pub(crate) description: &'static str,
    /// The transactional ID and its number in the history.
    pub(crate) id: Option<(String, u32)>,
    /// Whether it is the auditor or one of the simulator's own readers.
    pub(crate) is_observer: bool,
}

impl TimelineBuilder {
    /// Creates the swimlanes for the clients, brokers and partitions. Client 0 is the auditor.
    pub(crate) fn begin(&mut self, roles: &[ClientRole], brokers: usize, parts: PartitionNumber) {
        // The auditor acts last, so its swimlane comes last.
        self.clients = vec![0; roles.len()];
        for (at, role) in roles.iter().enumerate().skip(1).chain(roles.iter().enumerate().take(1)) {
            let is_unique = roles.iter().filter(|other| other.name == role.name).count() == 1;
            let name = if is_unique { role.name.clone() } else { format!("c{at} {}", role.name) };
            let description = format!("{}; c{at} in the trace", role.description);
            self.clients[at] = self.timeline.lane(LaneKind::Client, name, &description);
            self.txn_index.ids.extend(role.id.clone());
            self.observers.extend(role.is_observer.then_some(at as ClientId));
        }
        let lanes = (0..brokers)
            .map(|at| self.timeline.lane(LaneKind::Broker, format!("b{at}"), "a broker"))
            .collect();
        self.brokers = lanes;
        self.observed = ObservedBrokers::new(&mut self.timeline, brokers, parts);
    }

    /// Adds the swimlane of a client that joins during the run.
    pub(crate) fn add_client(&mut self, name: &str, description: &str) {
        let description = format!("{description}; c{} in the trace", self.clients.len());
        self.clients.push(self.timeline.lane(LaneKind::Client, name, &description));
    }

    /// Adds a transactional ID that a client has chosen during the run.
    pub(crate) fn add_transactional_id(&mut self, id: &str, number: u32) {
        self.txn_index.ids.insert(id.to_owned(), number);
    }

    /// Adds the heading of a new phase of the run.
    pub(crate) fn phase(&mut self, now_us: u64, text: &str) {
        self.timeline.note(now_us, 0, StepKind::Part, text);
    }

    /// Adds an event to a broker's swimlane.
    pub(crate) fn broker(&mut self, now_us: u64, broker: usize, kind: StepKind, text: &str) {
        self.timeline.note(now_us, self.brokers[broker], kind, text);
        match kind {
            StepKind::Crash => self.story.broker_crash(now_us, broker),
            StepKind::Fault => self.story.fault(now_us, format!("b{broker} {text}")),
            StepKind::Ready => self.story.note(now_us, &format!("b{broker}"), "is running again"),
            _ => {}
        }
    }

    /// Adds the end of a broker's clean shutdown.
    pub(crate) fn broker_stop(&mut self, now_us: u64, broker: usize) {
        self.timeline.note(now_us, self.brokers[broker], StepKind::Crash, "has shut down");
        self.story.note(now_us, &format!("b{broker}"), "has shut down");
    }

    /// Ends the story. Later events belong to the simulator's own checks.
    pub(crate) fn end_story(&mut self) {
        self.story.end(self.observed.log_ends());
    }

    /// Returns the placement, if there are several brokers, and the story.
    pub(crate) fn story_text(&mut self, names: &Names) -> (Option<String>, String) {
        (self.story.placement(names), self.story.text(names, self.observed.log_ends()))
    }

    /// Adds a routine event, marked as minor, to a broker's swimlane.
    pub(crate) fn broker_minor(&mut self, now_us: u64, broker: usize, text: &str) {
        let step = self.timeline.note(now_us, self.brokers[broker], StepKind::Note, text);
        self.timeline.steps[step].is_minor = true;
    }

    /// Adds an event to a client's swimlane.
    pub(crate) fn client(&mut self, now_us: u64, client: ClientId, kind: StepKind, text: &str) {
        if kind == StepKind::Crash {
            self.crashed.insert(client);
            self.story.end_calls(client);
        }
        match kind {
            StepKind::Fault => self.story.fault(now_us, format!("c{client} {text}")),
            StepKind::Ready => {}
            _ => self.story.note(now_us, &format!("c{client}"), text),
        }
        self.timeline.note(now_us, self.clients[usize::from(client)], kind, text);
    }

    /// Adds a client's request. `arrives_us` is `None` if the request is lost.
    pub(crate) fn client_request(
        &mut self,
        now_us: u64,
        client: ClientId,
        key: RequestKey,
        broker: usize,
        request: &Request,
        arrives_us: Option<u64>,
    ) {
        if self.crashed.remove(&client) {
            self.client(now_us, client, StepKind::Ready, "has restarted");
        }
        if !self.observers.contains(&client) {
            self.story.request(now_us, client, key, request);
        }
        self.add_client_request(now_us, client, key, broker, request, arrives_us);
    }

    pub(crate) fn is_copy(&self, key: RequestKey) -> bool {
        self.copies.contains(&key.conn)
    }

    /// Adds a request that is no call of its client, because the network has duplicated it.
    pub(crate) fn client_request_copy(
        &mut self,
        now_us: u64,
        client: ClientId,
        key: RequestKey,
        broker: usize,
        request: &Request,
        arrives_us: Option<u64>,
    ) {
        self.copies.insert(key.conn);
        self.add_client_request(now_us, client, key, broker, request, arrives_us);
    }

    fn add_client_request(
        &mut self,
        now_us: u64,
        client: ClientId,
        key: RequestKey,
        broker: usize,
        request: &Request,
        arrives_us: Option<u64>,
    ) {
        let RequestKey { conn, corr } = key;
        let from = self.clients[usize::from(client)];
        let label = labels::request_label(request, &self.txn_index, client);
        self.add_message(
            now_us,
            (conn, corr, false),
            from,
            self.brokers[broker],
            label,
            arrives_us,
        );
    }

    /// Adds a response to a client.
    pub(crate) fn client_response(
        &mut self,
        now_us: u64,
        broker: usize,
        client: ClientId,
        key: RequestKey,
        response: ApiResponse<'_>,
        arrives_us: Option<u64>,
    ) {
        let ApiResponse { api, body: response } = response;
        let RequestKey { conn, corr } = key;
        let sender = self.brokers[broker];
        let receiver = self.clients[usize::from(client)];
        let label = labels::response_label(api, response);
        self.add_message(now_us, (conn, corr, true), sender, receiver, label, arrives_us);
    }

    /// Adds a request between brokers.
    pub(crate) fn broker_request(
        &mut self,
        now_us: u64,
        from: usize,
        to: usize,
        conn: ConnId,
        request: &Request,
        arrives_us: Option<u64>,
    ) {
        let sender = self.brokers[from];
        let receiver = self.brokers[to];
        // Pass an ID that no client has, so that no client's transaction is looked up.
        let label = labels::request_label(request, &self.txn_index, ClientId::MAX);
        self.add_message(now_us, (conn, 0, false), sender, receiver, label, arrives_us);
    }

    /// Adds a response between brokers.
    pub(crate) fn broker_response(
        &mut self,
        now_us: u64,
        from: usize,
        to: usize,
        conn: ConnId,
        response: ApiResponse<'_>,
        arrives_us: Option<u64>,
    ) {
        let ApiResponse { api, body: response } = response;
        let sender = self.brokers[from];
        let receiver = self.brokers[to];
        self.add_message(
            now_us,
            (conn, 0, true),
            sender,
            receiver,
            labels::response_label(api, response),
            arrives_us,
        );
    }

    fn add_message(
        &mut self,
        now_us: u64,
        message: MessageKey,
        from: LaneId,
        to: LaneId,
        label: labels::MessageLabel,
        arrives_us: Option<u64>,
    ) {
        let step = self.timeline.send(now_us, from, to, label.kind, label.text);
        self.timeline.steps[step].detail = label.detail;
        self.timeline.steps[step].is_minor = label.is_minor;
        let (conn, corr, is_response) = message;
        if is_response {
            self.timeline.steps[step].answer_to = self.messages.get(&(conn, corr, false)).copied();
        }
        self.messages.insert(message, step);
        match arrives_us {
            Some(at_us) => self.mark_arrived(at_us, message),
            None => self.mark_lost(message),
        }
    }

    /// Notes that a held request continues on another connection.
    pub(crate) fn move_request(&mut self, key: RequestKey, to: ConnId) {
        if let Some(&step) = self.messages.get(&(key.conn, key.corr, false)) {
            self.messages.insert((to, 0, false), step);
        }
    }

    /// Records the arrival of a request. One that is late also gets a row at the broker.
    pub(crate) fn request_arrives(&mut self, now_us: u64, key: RequestKey) {
        let Some(&id) = self.messages.get(&(key.conn, key.corr, false)) else { return };
        let step = self.timeline.steps[id].clone();
        let trip = step.trip.expect("a request has a recipient");
        let was_held = trip.fate == DeliveryStatus::Lost;
        if !was_held && now_us <= step.at_us + LATE_US {
            return self.timeline.arrive(id, now_us);
        }
        self.timeline.arrive_late(id, now_us);
        if !step.is_minor {
            let sender = &self.timeline.lanes[step.lane].name;
            let text = format!("receives late from {sender}: {}", step.text);
            let row = self.timeline.note(now_us, trip.to, StepKind::Fault, text);
            self.timeline.steps[row].detail = step.detail;
        }
    }

    /// Sets the arrival time of a message, which a pause may have delayed.
    pub(crate) fn mark_arrived(&mut self, now_us: u64, message: MessageKey) {
        if let Some(&step) = self.messages.get(&message) {
            self.mark_step_arrived(now_us, step);
        }
    }

    fn mark_step_arrived(&mut self, now_us: u64, step: StepId) {
        if now_us > self.timeline.steps[step].at_us + LATE_US {
            self.timeline.arrive_late(step, now_us);
        } else {
            self.timeline.arrive(step, now_us);
        }
    }

    /// Marks a message as lost. If the sender repeats it to the same unreachable recipient, the
    /// repeats are marked as minor.
    pub(crate) fn mark_lost(&mut self, message: MessageKey) {
        if let Some(&step) = self.messages.get(&message) {
            self.mark_step_lost(step);
        }
    }

    fn mark_step_lost(&mut self, at: StepId) {
        let step = &mut self.timeline.steps[at];
        let Some(trip) = &mut step.trip else { return };
        trip.fate = DeliveryStatus::Lost;
        let lane = step.lane;
        let label = (trip.to, step.text.clone());
        let is_repeat = self.lost.insert(lane, label.clone()).is_some_and(|before| before == label);
        self.timeline.steps[at].is_minor |= is_repeat;
    }

    /// Returns the timeline so far. The given messages are labelled as in flight.
    pub(crate) fn snapshot(
        &self,
        now_us: u64,
        in_flight: impl Iterator<Item = MessageKey>,
    ) -> Timeline {
        let mut timeline = self.timeline.clone();
        for &step in in_flight.filter_map(|message| self.messages.get(&message)) {
            timeline.steps[step].text.push_str(" (in flight)");
            // The arrow ends below the last row.
            let was_held = timeline.steps[step]
                .trip
                .is_some_and(|trip| !matches!(trip.fate, DeliveryStatus::Arrived(_)));
            if was_held || now_us > timeline.steps[step].at_us + LATE_US {
                timeline.arrive_late(step, now_us + 1);
            } else {
                timeline.arrive(step, now_us + 1);
            }
        }
        self.bucket.fold(&mut timeline);
        timeline
    }

    /// Removes the routine steps and the steps of the given clients from a snapshot.
    pub(crate) fn condense(&self, timeline: &mut Timeline, clients: &[ClientId]) {
        let is_hidden = |lane| clients.iter().any(|&at| self.clients[usize::from(at)] == lane);
        let mut new_ids = ChunkMap::new();
        for (id, mut step) in core::mem::take(&mut timeline.steps).into_iter().enumerate() {
            let has_hidden_lane =
                is_hidden(step.lane) || step.trip.is_some_and(|trip| is_hidden(trip.to));
            if !step.is_minor && !has_hidden_lane {
                step.answer_to = step.answer_to.and_then(|request| new_ids.get(&request).copied());
                new_ids.insert(id, timeline.steps.len());
                timeline.steps.push(step);
            }
        }
    }

    /// Returns the finished timeline.
    #[must_use]
    pub(crate) fn end(mut self) -> Timeline {
        self.bucket.fold(&mut self.timeline);
        self.timeline
    }
}
