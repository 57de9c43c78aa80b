//! What happened to a broker on a rig, in order.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use serde::Serialize;
use tokio::time::Instant;

use super::message::Message;

/// Events that are kept; the oldest go.
const KEPT_MAX: usize = 500_000;

/// Something that happened, and when.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Happened {
    /// Microseconds since the rig was set up.
    pub at_us: u64,
    /// What.
    #[serde(flatten)]
    pub event: Event,
}

/// What can happen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "event", rename_all = "snake_case")]
#[non_exhaustive]
pub enum Event {
    /// A request came.
    Request(Passed),
    /// A request was answered, or its answer was lost.
    Response {
        /// The request.
        #[serde(flatten)]
        request: Passed,
        /// The error in the answer, by Kafka's name.
        #[serde(skip_serializing_if = "Option::is_none")]
        error: Option<String>,
        /// How much later than it could have been it went, if that is much.
        #[serde(skip_serializing_if = "is_nothing")]
        late_ms: u64,
        /// Whether the client was not told.
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        lost: bool,
    },
    /// A fault struck.
    Fault {
        /// Its number.
        fault: u64,
    },
    /// The broker is held at a point, or a message is.
    Held {
        /// The name of the point, of the file operation, or of the API.
        at: &'static str,
    },
    /// What was held goes on.
    Continued,
    /// The broker died.
    Crashed,
    /// It serves.
    Ready,
    /// A partition of clients' records is as far as this.
    Offsets {
        /// The topic.
        topic: String,
        /// Its number.
        partition: i32,
        /// Up to where read_committed may read.
        last_stable: i64,
        /// The offset behind the last record.
        end: i64,
    },
    /// Its clocks were moved.
    Advanced {
        /// By so much.
        ms: u64,
    },
}

const fn is_nothing(ms: &u64) -> bool {
    *ms == 0
}

/// A request that passed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Passed {
    /// The `client.id`.
    pub client: Arc<str>,
    /// Which connection.
    pub connection: u64,
    /// The API's name.
    pub api: &'static str,
    /// The how manyth of this API and client it is, from 1 on.
    pub nth: u64,
    /// The `transactional.id`, if it says one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The group, if it says one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
}

pub(super) struct Events {
    start: Instant,
    /// The number of the oldest that is kept.
    first: u64,
    kept: VecDeque<Happened>,
    counts: BTreeMap<(&'static str, Arc<str>), u64>,
}

impl Events {
    pub(super) fn new() -> Self {
        let (kept, counts) = (VecDeque::new(), BTreeMap::new());
        Self { start: Instant::now(), first: 0, kept, counts }
    }

    pub(super) fn now_us(&self) -> u64 {
        Instant::now()
            .saturating_duration_since(self.start)
            .as_micros()
            .try_into()
            .unwrap_or(u64::MAX)
    }

    pub(super) fn add(&mut self, event: Event) {
        if self.kept.len() == KEPT_MAX {
            self.kept.pop_front();
            self.first += 1;
        }
        self.kept.push_back(Happened { at_us: self.now_us(), event });
    }

    /// A request came.
    pub(super) fn request(&mut self, connection: u64, message: &Message) -> Passed {
        let count = self.counts.entry((message.api, Arc::clone(&message.client))).or_default();
        *count += 1;
        let passed = Passed {
            client: Arc::clone(&message.client),
            connection,
            api: message.api,
            nth: *count,
            id: message.id.clone(),
            group: message.group.clone(),
        };
        self.add(Event::Request(passed.clone()));
        passed
    }

    pub(super) fn from(&self, from: u64) -> (Vec<Happened>, u64) {
        let skip = usize::try_from(from.saturating_sub(self.first)).unwrap_or(usize::MAX);
        let next = self.first + self.kept.len() as u64;
        (self.kept.iter().skip(skip).cloned().collect(), next)
    }
}

impl Passed {
    /// As faults look at it.
    pub(super) fn message(&self) -> Message {
        let Self { client, api, id, group, .. } = self;
        Message { api, client: Arc::clone(client), id: id.clone(), group: group.clone() }
    }
}
