//! What a rig keeps: its faults, and where the broker stands.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Serialize, Serializer};
use tokio::sync::watch;
use tokio::time::Instant;
use verdict_core::marks::Mark;
use verdict_core::types::{Offset, TopicPartition};
use verdict_server::lifecycle::Phase;

use super::Next;
use super::events::Events;
use super::fault::Fault;
use super::history::Recorder;
use super::parse::{Act, Place};

pub(super) struct State {
    pub(super) faults: Faults,
    pub(super) events: Events,
    pub(super) recorder: Recorder,
    /// Clients of which nothing passes until then.
    pub(super) paused: BTreeMap<String, Instant>,
    /// The point at which the broker is held.
    pub(super) held: Option<&'static str>,
    /// How often what was held went on.
    pub(super) releases: u64,
    /// Ends the broker's life; none while it is down.
    pub(super) life: Option<watch::Sender<Phase>>,
    pub(super) next: Next,
    /// Whether there is to be no other life.
    pub(super) is_over: bool,
    /// Whether everything that is held up goes on at once.
    pub(super) is_hurried: bool,
    /// Whether a file operation failed by a fault.
    pub(super) has_failed_disk: bool,
    /// Connections of clients.
    pub(super) connections: usize,
    pub(super) serves: bool,
    /// Last stable offset and end of partitions.
    pub(super) offsets: BTreeMap<TopicPartition, (Offset, Offset)>,
    /// Up to which jump of the clock nothing is due.
    pub(super) caught_up: Duration,
}

impl State {
    pub(super) fn new() -> Self {
        Self {
            faults: Faults::default(),
            events: Events::new(),
            recorder: Recorder::default(),
            paused: BTreeMap::new(),
            held: None,
            releases: 0,
            life: None,
            next: Next::End,
            is_over: false,
            is_hurried: false,
            has_failed_disk: false,
            connections: 0,
            serves: false,
            offsets: BTreeMap::new(),
            caught_up: Duration::ZERO,
        }
    }
}

/// A fault, and whether it has struck.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Known {
    /// Its number.
    pub fault: u64,
    /// What was asked for.
    #[serde(flatten)]
    pub asked: Fault,
    /// Whether it has struck.
    #[serde(flatten, serialize_with = "serialize_fired")]
    pub struck: bool,
}

/// Writes the flag under its current name and under the name that released clients read.
fn serialize_fired<S: Serializer>(fired: &bool, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map([("fired", fired), ("struck", fired)])
}

struct Pin {
    known: Known,
    place: Place,
    /// Nothing counts before this point is passed.
    after: Option<Mark>,
    act: Act,
    /// How many occasions there were.
    seen: u64,
}

/// The faults, by number.
#[derive(Default)]
pub(super) struct Faults {
    last: u64,
    pins: BTreeMap<u64, Pin>,
}

impl Faults {
    pub(super) fn add(
        &mut self,
        asked: Fault,
        (place, after, act): (Place, Option<Mark>, Act),
    ) -> u64 {
        self.last += 1;
        let known = Known { fault: self.last, asked, struck: place == Place::Now };
        self.pins.insert(self.last, Pin { known, place, after, act, seen: 0 });
        self.last
    }

    pub(super) fn known(&self) -> Vec<Known> {
        self.pins.values().map(|pin| pin.known.clone()).collect()
    }

    pub(super) fn forget(&mut self, number: Option<u64>) -> bool {
        let before = self.pins.len();
        self.pins.retain(|of, _| number.is_some_and(|number| number != *of));
        self.pins.len() < before
    }

    /// Whether there is such a fault that has not struck.
    pub(super) fn is_awaited(&self, is: impl Fn(&Place, &Act) -> bool) -> bool {
        self.pins.values().any(|pin| !pin.known.struck && is(&pin.place, &pin.act))
    }

    pub(super) fn passed(&mut self, mark: Mark) {
        for pin in self.pins.values_mut().filter(|pin| pin.after == Some(mark)) {
            pin.after = None;
        }
    }

    /// An occasion: what strikes there.
    pub(super) fn strike(&mut self, fits: impl Fn(&Place) -> bool) -> Vec<(u64, Act)> {
        let mut striking = Vec::new();
        for (number, pin) in &mut self.pins {
            if pin.known.struck || pin.after.is_some() || !fits(&pin.place) {
                continue;
            }
            pin.seen += 1;
            if pin.seen == pin.known.asked.nth {
                pin.known.struck = true;
                striking.push((*number, pin.act.clone()));
            }
        }
        striking
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn occasions_count_from_when_a_fault_was_asked_for() {
        let mark = Mark::TxnPreparePersisted;
        let mut faults = Faults::default();
        faults.passed(mark);
        let mut asked = Fault::at_answer("EndTxn", "drop").nth(2);
        asked.at.after = Some(mark.name().to_owned());
        let read = asked.read().expect("good");
        faults.add(asked, read);
        let mut strikes = || faults.strike(|place| matches!(place, Place::Message { .. })).len();
        assert_eq!((strikes(), strikes(), strikes()), (0, 0, 0), "the point is to come");
        faults.passed(mark);
        let mut strikes = || faults.strike(|place| matches!(place, Place::Message { .. })).len();
        assert_eq!((strikes(), strikes(), strikes()), (0, 1, 0), "the second one, once");
    }
}
