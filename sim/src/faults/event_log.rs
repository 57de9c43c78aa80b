//! Logs the events of a run, and names one of them so that the name outlives unrelated changes.
//!
//! The number of file operations, bucket operations and polls before a given one changes with
//! latencies and with the broker's code. Such an event is therefore named as the first of its kind
//! after a protocol event.

use verdict_core::marks::Mark;

use super::scripted::{FaultTrigger, is_write_api};
use crate::history::ClientId;
use crate::marks;

/// The number of hits up to which a mark outside the transaction coordinator is counted. A mark
/// with more hits usually follows I/O or a timer.
const MARK_HITS_MAX: u64 = 4;
/// The number of alternative names of an event.
const NAMES_MAX: usize = 4;

/// An event after which a fault waits for its trigger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ProtocolEvent {
    /// A client's request arrives at a broker.
    Arrival {
        api: String,
        client: Option<ClientId>,
    },
    /// A broker sends a response.
    Response {
        api: String,
        client: Option<ClientId>,
    },
    Mark(Mark),
    /// The fault that precedes this one in the file fires.
    PreviousFault,
}

/// One occurrence of a protocol event, counted from 1.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Anchor {
    pub(crate) event: ProtocolEvent,
    pub(crate) nth: u64,
}

/// A trigger with the occurrence at which it fires.
#[derive(Clone, Debug)]
pub(crate) struct NamedTrigger {
    pub(crate) at: FaultTrigger,
    pub(crate) after: Option<Anchor>,
    pub(crate) nth: u64,
    /// Whether `nth` counts I/O operations or polls, so that its neighbours must be tried too.
    pub(crate) is_approximate: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LoggedEvent {
    /// A fault could fire here.
    Trigger(FaultTrigger),
    Arrival {
        api: &'static str,
        client: ClientId,
    },
    /// The fault with this index fires.
    Fault(usize),
}

/// The events of a run, in order.
#[derive(Clone, Debug, Default)]
pub(crate) struct EventLog {
    events: Vec<LoggedEvent>,
    /// The number of logged hits of each mark, and (next field) of all marks.
    hits: Vec<u64>,
    total_hits: u64,
}

/// Returns whether clients or brokers repeat a request for as long as they are idle.
pub(crate) fn is_poll(api: &str) -> bool {
    let api = api.trim_start_matches("peer ");
    api.ends_with("Heartbeat")
        || matches!(api, "Fetch" | "ShareFetch" | "Metadata" | "ListOffsets" | "ApiVersions")
}

fn is_countable(mark: Mark, nth: u64) -> bool {
    nth <= MARK_HITS_MAX || mark.name().starts_with("txn.")
}

/// Shortens the path of an event to a part that does not depend on offsets or generated IDs.
fn generalized(event: &FaultTrigger) -> FaultTrigger {
    let mut event = event.clone();
    match &mut event {
        FaultTrigger::Disk { path, .. } => {
            let journal = path.starts_with("journal-").then_some("journal-".len());
            path.truncate(journal.or(path.find('/').map(|at| at + 1)).unwrap_or(path.len()));
        }
        FaultTrigger::Bucket { path, .. } => {
            let is_fixed = |part: &&str| !part.contains(char::is_numeric);
            let last = path.split_inclusive('/').rfind(is_fixed);
            *path = last.unwrap_or_default().to_owned();
        }
        _ => {}
    }
    event
}

impl EventLog {
    pub(crate) fn events(&self) -> &[LoggedEvent] {
        &self.events
    }

    pub(crate) fn push(&mut self, event: LoggedEvent) {
        self.add_marks();
        self.events.push(event);
    }

    /// Logs the marks that were hit since the last event.
    pub(crate) fn add_marks(&mut self) {
        if core::mem::replace(&mut self.total_hits, marks::total()) == self.total_hits {
            return;
        }
        self.hits.resize(Mark::ALL.len(), 0);
        for (&mark, hits) in Mark::ALL.iter().zip(&mut self.hits) {
            let new = core::mem::replace(hits, marks::count(mark))..*hits;
            self.events.extend(new.map(|_| LoggedEvent::Trigger(FaultTrigger::Mark(mark))));
        }
    }

    /// Returns the position of the trigger at which the fault with this index fired.
    pub(crate) fn trigger_of(&self, fault: usize) -> Option<usize> {
        let fired = self.events.iter().position(|event| *event == LoggedEvent::Fault(fault))?;
        self.events[..fired].iter().rposition(|event| matches!(event, LoggedEvent::Trigger(_)))
    }

    /// Returns the ways to name the trigger at a position, the most stable first. `fault` is the
    /// index of the fault that will use the name.
    pub(crate) fn names(&self, position: usize, fault: usize) -> Vec<NamedTrigger> {
        let LoggedEvent::Trigger(event) = &self.events[position] else { return Vec::new() };
        let at = generalized(event);
        let is_occurrence = |event: &LoggedEvent| match event {
            LoggedEvent::Trigger(trigger) => at.matches(trigger),
            _ => false,
        };
        let count_from = |from: usize| {
            self.events[from..=position].iter().filter(|event| is_occurrence(event)).count() as u64
        };
        let nth = count_from(0);
        let is_protocol_event = match &at {
            FaultTrigger::Request { api, .. } | FaultTrigger::Response { api, .. } => !is_poll(api),
            FaultTrigger::Mark(mark) => is_countable(*mark, nth),
            FaultTrigger::Step { .. } => true,
            _ => false,
        };
        if is_protocol_event {
            return vec![NamedTrigger { at, after: None, nth, is_approximate: false }];
        }
        let since =
            self.events[..position].iter().rposition(is_occurrence).map_or(0, |index| index + 1);
        let mut anchors: Vec<_> = (since..position)
            .rev()
            .filter_map(|index| self.anchor(index, fault))
            .take(16)
            .collect();
        // A request that arrives is the cause of the next write, whereas the others only precede it.
        anchors.sort_by_key(|anchor| match &anchor.event {
            ProtocolEvent::Arrival { api, .. } if is_write_api(api) => 0,
            ProtocolEvent::PreviousFault => 1,
            ProtocolEvent::Mark(_) => 2,
            _ => 3,
        });
        if anchors.is_empty() {
            let earlier =
                (0..since).rev().find_map(|index| Some((self.anchor(index, fault)?, index + 1)));
            let nth = count_from(earlier.as_ref().map_or(0, |found| found.1));
            let after = earlier.map(|found| found.0);
            return vec![NamedTrigger { at, after, nth, is_approximate: true }];
        }
        let name = |anchor| NamedTrigger {
            at: at.clone(),
            after: Some(anchor),
            nth: 1,
            is_approximate: false,
        };
        anchors.into_iter().take(NAMES_MAX).map(name).collect()
    }

    /// Returns the event at a position if it is a protocol event.
    fn anchor(&self, position: usize, fault: usize) -> Option<Anchor> {
        let logged = &self.events[position];
        let nth =
            || self.events[..=position].iter().filter(|event| *event == logged).count() as u64;
        let event = match logged {
            LoggedEvent::Fault(index) if index + 1 == fault => ProtocolEvent::PreviousFault,
            &LoggedEvent::Arrival { api, client } if !is_poll(api) => {
                ProtocolEvent::Arrival { api: api.to_owned(), client: Some(client) }
            }
            LoggedEvent::Trigger(FaultTrigger::Response { api, client }) if !is_poll(api) => {
                ProtocolEvent::Response { api: api.clone(), client: *client }
            }
            &LoggedEvent::Trigger(FaultTrigger::Mark(mark)) if is_countable(mark, nth()) => {
                ProtocolEvent::Mark(mark)
            }
            _ => return None,
        };
        Some(Anchor { event, nth: nth() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(path: &str) -> LoggedEvent {
        LoggedEvent::Trigger(FaultTrigger::Disk { op: "WriteSync".into(), path: path.into() })
    }

    fn name_of_last(events: Vec<LoggedEvent>) -> NamedTrigger {
        let position = events.len() - 1;
        EventLog { events, ..EventLog::default() }.names(position, 0).swap_remove(0)
    }

    const END: LoggedEvent = LoggedEvent::Arrival { api: "EndTxn", client: 1 };

    #[test]
    fn write_is_named_after_the_request_that_caused_it() {
        let poll = LoggedEvent::Arrival { api: "Fetch", client: 2 };
        let name = name_of_last(vec![END, write("journal-0"), END, poll, write("journal-1")]);
        let event = ProtocolEvent::Arrival { api: "EndTxn".into(), client: Some(1) };
        assert_eq!(name.after, Some(Anchor { event, nth: 2 }));
        assert_eq!((name.nth, name.is_approximate), (1, false));
    }

    #[test]
    fn write_that_only_a_count_identifies_is_approximate() {
        let name =
            name_of_last(vec![write("journal-0"), END, write("journal-0"), write("journal-0")]);
        assert_eq!((name.nth, name.is_approximate), (2, true));
    }
}
