//! Builds the timeline of a run for the HTML page: the messages between clients and brokers, their
//! outcomes, and the partitions' offsets.
//!
//! The world feeds it at the same points as the trace. It is opt-in: without a [`Teller`] it costs
//! nothing, and with one the run is unchanged.

mod events;
mod nodes;
mod words;

use std::collections::{BTreeMap, BTreeSet};

use verdict_core::io::ConnId;
use verdict_core::wire::{Request, Response};
use verdict_page::{Fate, Kind, LaneId, LaneKind, StepId, Story};

use self::events::Known;
use self::nodes::Seen;
use crate::clients::Client;
use crate::history::{ClientId, Part};

/// A message that is in flight for longer than this is shown as late. Without a fault, delivery
/// takes at most a millisecond.
const LATE_US: u64 = 100_000;

/// Identifies a message by its connection, its correlation ID and whether it is a response.
type Message = (ConnId, u32, bool);

/// Builds the timeline of a run.
#[derive(Clone, Debug, Default)]
pub struct Teller {
    story: Story,
    clients: Vec<LaneId>,
    brokers: Vec<LaneId>,
    messages: BTreeMap<Message, StepId>,
    /// For each sender, the recipient and the label of its last lost message.
    lost: BTreeMap<LaneId, (LaneId, String)>,
    /// The clients that have crashed and have not sent a request since.
    away: BTreeSet<ClientId>,
    known: Known,
    seen: Seen,
}

impl Teller {
    /// Creates the swimlanes for the clients, brokers and partitions. Client 0 is the auditor.
    pub(crate) fn begin(&mut self, clients: &[Client], brokers: usize, parts: Part) {
        let roles: Vec<_> = clients.iter().map(Client::role).collect();
        // The auditor acts last, so its swimlane comes last.
        self.clients = vec![0; roles.len()];
        for (at, role) in roles.iter().enumerate().skip(1).chain(roles.iter().enumerate().take(1)) {
            let is_one = roles.iter().filter(|other| other.name == role.name).count() == 1;
            let name = if is_one { role.name.clone() } else { format!("{} c{at}", role.name) };
            let about = format!("{}; c{at} in the trace", role.about);
            self.clients[at] = self.story.lane(LaneKind::Client, name, &about);
            self.known.ids.extend(role.id.clone());
        }
        let lanes = (0..brokers)
            .map(|at| self.story.lane(LaneKind::Broker, format!("b{at}"), "a broker"))
            .collect();
        self.brokers = lanes;
        self.seen = Seen::new(&mut self.story, brokers, parts);
    }

    /// Adds the heading of a new phase of the run.
    pub(crate) fn part(&mut self, now_us: u64, text: &str) {
        self.story.note(now_us, 0, Kind::Part, text);
    }

    /// Adds an event to a broker's swimlane.
    pub(crate) fn broker(&mut self, now_us: u64, broker: usize, kind: Kind, text: &str) {
        self.story.note(now_us, self.brokers[broker], kind, text);
    }

    /// Adds a routine event, marked as minor, to a broker's swimlane.
    pub(crate) fn broker_minor(&mut self, now_us: u64, broker: usize, text: &str) {
        let step = self.story.note(now_us, self.brokers[broker], Kind::Note, text);
        self.story.steps[step].is_minor = true;
    }

    /// Adds an event to a client's swimlane.
    pub(crate) fn client(&mut self, now_us: u64, client: ClientId, kind: Kind, text: &str) {
        if kind == Kind::Crash {
            self.away.insert(client);
        }
        self.story.note(now_us, self.clients[usize::from(client)], kind, text);
    }

    /// Adds a client's request. `arrives_us` is `None` if the request is lost.
    pub(crate) fn asks(
        &mut self,
        now_us: u64,
        client: ClientId,
        (conn, corr): (ConnId, u32),
        broker: usize,
        request: &Request,
        arrives_us: Option<u64>,
    ) {
        if self.away.remove(&client) {
            self.client(now_us, client, Kind::Ready, "has restarted");
        }
        let from = self.clients[usize::from(client)];
        let said = words::of_request(request, &self.known, client);
        self.leaves(now_us, (conn, corr, false), (from, self.brokers[broker]), said, arrives_us);
    }

    /// Adds a response to a client.
    pub(crate) fn answers(
        &mut self,
        now_us: u64,
        (broker, client): (usize, ClientId),
        (conn, corr): (ConnId, u32),
        (api, response): (&str, &Response),
        arrives_us: Option<u64>,
    ) {
        let way = (self.brokers[broker], self.clients[usize::from(client)]);
        let said = words::of_answer(api, response);
        self.leaves(now_us, (conn, corr, true), way, said, arrives_us);
    }

    /// Adds a request between brokers.
    pub(crate) fn broker_asks(
        &mut self,
        now_us: u64,
        (from, to): (usize, usize),
        conn: ConnId,
        request: &Request,
        arrives_us: Option<u64>,
    ) {
        let way = (self.brokers[from], self.brokers[to]);
        // Pass an ID that no client has, so that no client's transaction is looked up.
        let said = words::of_request(request, &self.known, ClientId::MAX);
        self.leaves(now_us, (conn, 0, false), way, said, arrives_us);
    }

    /// Adds a response between brokers.
    pub(crate) fn broker_answers(
        &mut self,
        now_us: u64,
        (from, to): (usize, usize),
        conn: ConnId,
        (api, response): (&str, &Response),
        arrives_us: Option<u64>,
    ) {
        let way = (self.brokers[from], self.brokers[to]);
        self.leaves(now_us, (conn, 0, true), way, words::of_answer(api, response), arrives_us);
    }

    fn leaves(
        &mut self,
        now_us: u64,
        message: Message,
        (from, to): (LaneId, LaneId),
        said: words::Said,
        arrives_us: Option<u64>,
    ) {
        let step = self.story.send(now_us, from, to, said.kind, said.text);
        self.story.steps[step].detail = said.detail;
        self.story.steps[step].is_minor = said.is_minor;
        let (conn, corr, is_answer) = message;
        if is_answer {
            self.story.steps[step].answer_to = self.messages.get(&(conn, corr, false)).copied();
        }
        self.messages.insert(message, step);
        match arrives_us {
            Some(at_us) => self.arrives(at_us, message),
            None => self.loses(message),
        }
    }

    /// Sets the arrival time of a message, which a pause may have delayed.
    pub(crate) fn arrives(&mut self, now_us: u64, message: Message) {
        let Some(&step) = self.messages.get(&message) else { return };
        if now_us > self.story.steps[step].at_us + LATE_US {
            self.story.arrive_late(step, now_us);
        } else {
            self.story.arrive(step, now_us);
        }
    }

    /// Marks a message as lost. If the sender repeats it to the same unreachable recipient, the
    /// repeats are marked as minor.
    pub(crate) fn loses(&mut self, message: Message) {
        let Some(&at) = self.messages.get(&message) else { return };
        let step = &mut self.story.steps[at];
        let Some(trip) = &mut step.trip else { return };
        trip.fate = Fate::Lost;
        let (lane, said) = (step.lane, (trip.to, step.text.clone()));
        let is_again = self.lost.insert(lane, said.clone()).is_some_and(|before| before == said);
        self.story.steps[at].is_minor |= is_again;
    }

    /// Returns the finished timeline.
    #[must_use]
    pub fn end(self) -> Story {
        self.story
    }
}
