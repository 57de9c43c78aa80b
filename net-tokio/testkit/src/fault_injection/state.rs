//! The state of the fault injector: its faults and the status of the broker.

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
    /// The paused clients, each with the time until which its messages are held.
    pub(super) paused: BTreeMap<String, Instant>,
    /// The point at which the broker is held.
    pub(super) held: Option<&'static str>,
    /// The number of times that held work has been resumed.
    pub(super) releases: u64,
    /// The channel that stops or kills the running broker, or `None` while the broker is down.
    pub(super) life: Option<watch::Sender<Phase>>,
    pub(super) next: Next,
    /// Whether the broker must not be restarted.
    pub(super) is_over: bool,
    /// Whether delays and pauses end immediately.
    pub(super) is_hurried: bool,
    /// Whether a fault has made a file operation fail.
    pub(super) has_failed_disk: bool,
    /// The number of open client connections.
    pub(super) connections: usize,
    pub(super) serves: bool,
    /// The last stable offset and log end offset of each partition.
    pub(super) offsets: BTreeMap<TopicPartition, (Offset, Offset)>,
    /// The clock offset up to which the broker has handled all expired timers.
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

/// A registered fault and whether it has fired.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Known {
    /// The number of the fault.
    pub fault: u64,
    /// The fault as it was specified.
    #[serde(flatten)]
    pub asked: Fault,
    /// Whether the fault has fired.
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
    /// The mark that the broker must reach before occurrences are counted.
    after: Option<Mark>,
    act: Act,
    /// The number of occurrences of the trigger so far.
    seen: u64,
}

/// The registered faults, by number.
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

    /// Returns whether a fault that has not fired yet satisfies the predicate.
    pub(super) fn is_awaited(&self, is: impl Fn(&Place, &Act) -> bool) -> bool {
        self.pins.values().any(|pin| !pin.known.struck && is(&pin.place, &pin.act))
    }

    pub(super) fn passed(&mut self, mark: Mark) {
        for pin in self.pins.values_mut().filter(|pin| pin.after == Some(mark)) {
            pin.after = None;
        }
    }

    /// Counts an occurrence for each matching trigger, and returns the numbers and actions of the
    /// faults that fire.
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
    fn occurrences_are_counted_from_fault_registration() {
        let mark = Mark::TxnPreparePersisted;
        let mut faults = Faults::default();
        faults.passed(mark);
        let mut asked = Fault::at_answer("EndTxn", "drop").nth(2);
        asked.at.after = Some(mark.name().to_owned());
        let read = asked.read().expect("valid fault");
        faults.add(asked, read);
        let mut strikes = || faults.strike(|place| matches!(place, Place::Message { .. })).len();
        assert_eq!(
            (strikes(), strikes(), strikes()),
            (0, 0, 0),
            "the mark has not been reached since registration"
        );
        faults.passed(mark);
        let mut strikes = || faults.strike(|place| matches!(place, Place::Message { .. })).len();
        assert_eq!(
            (strikes(), strikes(), strikes()),
            (0, 1, 0),
            "fires once, at the second occurrence"
        );
    }
}
