//! The event log of a broker under fault injection.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use serde::Serialize;
use tokio::time::Instant;

use super::message_attributes::MessageAttributes;

/// The maximum number of retained events. The oldest are discarded first.
const RETAINED_MAX: usize = 500_000;

/// An event with its timestamp.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct TimedEvent {
    /// Microseconds since the fault injector was created.
    pub at_us: u64,
    /// The broker that the event concerns, if there are several.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub broker: Option<usize>,
    /// The event.
    #[serde(flatten)]
    pub event: Event,
}

/// An event that the fault injector observed or caused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "event", rename_all = "snake_case")]
#[non_exhaustive]
pub enum Event {
    /// A request arrived.
    Request(RequestInfo),
    /// A response was sent or dropped.
    Response {
        /// The request.
        #[serde(flatten)]
        request: RequestInfo,
        /// The Kafka name of the response's error code, if any.
        #[serde(skip_serializing_if = "Option::is_none")]
        error: Option<String>,
        /// The injected delay in milliseconds, or 0 if it was negligible.
        #[serde(skip_serializing_if = "is_nothing")]
        late_ms: u64,
        /// Whether the response was dropped before it reached the client.
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        lost: bool,
    },
    /// A fault fired.
    Fault {
        /// The number of the fault.
        fault: u64,
    },
    /// A `hold` fault blocked the broker or a message.
    Held {
        /// The name of the coverage mark, file operation or API.
        at: &'static str,
    },
    /// The held broker or messages were resumed.
    Continued,
    /// The broker crashed.
    Crashed,
    /// The broker began a clean shutdown.
    Stopping,
    /// The broker of a cluster has got a role, or a client has used that role for the first time.
    Role {
        /// The role, such as `leader(orders-0)` or `coordinator(group:billing)`.
        role: String,
    },
    /// The broker became ready.
    Ready,
    /// The offsets of a partition of a non-internal topic changed.
    Offsets {
        /// The topic.
        topic: String,
        /// The partition index.
        partition: i32,
        /// The last stable offset.
        last_stable: i64,
        /// The log end offset.
        end: i64,
    },
    /// The broker's clocks were advanced.
    Advanced {
        /// The amount in milliseconds.
        ms: u64,
    },
}

const fn is_nothing(ms: &u64) -> bool {
    *ms == 0
}

/// The description of a request in an event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RequestInfo {
    /// The `client.id`.
    pub client: Arc<str>,
    /// The connection id.
    pub connection: u64,
    /// The name of the API.
    pub api: &'static str,
    /// The position of the request among those with the same API and client, starting at 1.
    pub nth: u64,
    /// The `transactional.id`, if the request has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The group id, if the request has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
}

pub(super) struct EventLog {
    start: Instant,
    is_cluster: bool,
    /// The number of the oldest retained event.
    first: u64,
    retained: VecDeque<TimedEvent>,
    counts: BTreeMap<(&'static str, Arc<str>), u64>,
}

impl EventLog {
    pub(super) fn new(is_cluster: bool) -> Self {
        let (kept, counts) = (VecDeque::new(), BTreeMap::new());
        Self { start: Instant::now(), is_cluster, first: 0, retained: kept, counts }
    }

    pub(super) fn now_us(&self) -> u64 {
        Instant::now()
            .saturating_duration_since(self.start)
            .as_micros()
            .try_into()
            .unwrap_or(u64::MAX)
    }

    pub(super) fn add(&mut self, event: Event) {
        self.push(None, event);
    }

    pub(super) fn add_for(&mut self, broker: usize, event: Event) {
        self.push(self.is_cluster.then_some(broker), event);
    }

    fn push(&mut self, broker: Option<usize>, event: Event) {
        if self.retained.len() == RETAINED_MAX {
            self.retained.pop_front();
            self.first += 1;
        }
        self.retained.push_back(TimedEvent { at_us: self.now_us(), broker, event });
    }

    /// Records the arrival of a request and returns its description.
    pub(super) fn request(&mut self, connection: u64, message: &MessageAttributes) -> RequestInfo {
        let count = self.counts.entry((message.api, Arc::clone(&message.client))).or_default();
        *count += 1;
        let info = RequestInfo {
            client: Arc::clone(&message.client),
            connection,
            api: message.api,
            nth: *count,
            id: message.id.clone(),
            group: message.group.clone(),
        };
        self.add_for(message.broker, Event::Request(info.clone()));
        info
    }

    pub(super) fn since(&self, from: u64) -> (Vec<TimedEvent>, u64) {
        let skip = usize::try_from(from.saturating_sub(self.first)).unwrap_or(usize::MAX);
        let next = self.first + self.retained.len() as u64;
        (self.retained.iter().skip(skip).cloned().collect(), next)
    }
}
