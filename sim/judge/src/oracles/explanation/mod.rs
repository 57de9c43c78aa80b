//! Explains a violation: the invariant, the expected and observed values, the clients and records
//! concerned, and the events that led to it.
//!
//! An oracle declares each of its checks as an [`Invariant`] and describes a failure with a
//! [`Report`]. The report only names its subjects. Their events are looked up when it is explained.

mod event_text;
mod related_events;

use core::fmt::Write as _;

use verdict_collections::ChunkSet;

use self::event_text::event_text;
pub(super) use self::event_text::{batch_text, error_name, request_text};
use self::related_events::{Subject, related_events};
use super::{HistoryIndex, Oracle};
use crate::history::{Event, HistoryEntry, ObservedFetch, PartitionNumber, TxnNumber};

/// The start of the line that states the invariant.
pub(super) const INVARIANT_LABEL: &str = "  invariant: ";
/// The start of the line that states the observed value.
pub(super) const OBSERVED_LABEL: &str = "  observed:  ";

/// One check of an oracle.
#[derive(Clone, Copy, Debug)]
pub(super) struct Invariant {
    pub(super) oracle: Oracle,
    /// One sentence, which no other check uses.
    statement: &'static str,
}

impl Invariant {
    pub(super) const fn new(oracle: Oracle, statement: &'static str) -> Self {
        Self { oracle, statement }
    }
}

/// The description of one failed check.
pub(super) struct Report {
    pub(super) summary: String,
    expected: String,
    /// `None` if the test harness wrote the summary, which is then the observation.
    observed: Option<String>,
    subjects: Vec<Subject>,
}

impl Report {
    /// Creates a report from a one-line summary.
    pub(super) const fn new(summary: String) -> Self {
        Self { summary, expected: String::new(), observed: None, subjects: Vec::new() }
    }

    pub(super) fn expected(mut self, text: impl Into<String>) -> Self {
        self.expected = text.into();
        self
    }

    pub(super) fn observed(mut self, text: impl Into<String>) -> Self {
        self.observed = Some(text.into());
        self
    }

    /// Adds records, with their transactions.
    pub(super) fn records(mut self, apps: impl IntoIterator<Item = u64>) -> Self {
        self.subjects.extend(apps.into_iter().take(2).map(Subject::Record));
        self
    }

    /// Adds the start and end of a transaction.
    pub(super) fn txn(mut self, txn: impl Into<Option<TxnNumber>>) -> Self {
        self.subjects.extend(txn.into().map(Subject::Txn));
        self
    }

    /// Adds the record at an offset of the final log or, for a marker, the producer's last record
    /// before it.
    pub(super) fn offset(mut self, part: PartitionNumber, offset: i64) -> Self {
        self.subjects.push(Subject::Offset { part, offset });
        self
    }

    /// Adds the last `count` events up to `until_us` that `is_related` accepts.
    pub(super) fn events(
        mut self,
        count: usize,
        until_us: u64,
        is_related: impl Fn(&Event) -> bool + 'static,
    ) -> Self {
        self.subjects.push(Subject::Events { count, until_us, is_related: Box::new(is_related) });
        self
    }

    /// Adds one entry of the history.
    pub(super) fn entry(self, entry: &HistoryEntry) -> Self {
        let event = entry.event.clone();
        self.events(1, entry.at_us, move |other| *other == event)
    }

    /// Adds the fetch whose response arrived at `at_us`.
    pub(super) fn fetch(self, at_us: u64, fetch: &ObservedFetch) -> Self {
        let fetch = fetch.clone();
        self.events(1, at_us, move |event| matches!(event, Event::Fetched(it) if **it == fetch))
    }

    /// Adds the fetch of a partition's final read that covers the first offset or record of this
    /// report, or else the last one.
    pub(super) fn final_read(mut self, part: PartitionNumber) -> Self {
        self.subjects.push(Subject::FinalRead(part));
        self
    }

    /// Returns the summary, followed by the explanation on indented lines.
    pub(super) fn explain(&self, invariant: Invariant, index: &HistoryIndex<'_>) -> String {
        let mut text = format!("{}\n{INVARIANT_LABEL}{}", self.summary, invariant.statement);
        if !self.expected.is_empty() {
            let _ = write!(text, "\n  expected:  {}", self.expected);
        }
        if let Some(observed) = &self.observed {
            let _ = write!(text, "\n{OBSERVED_LABEL}{observed}");
        }
        text + &self.event_lines(index)
    }

    pub(super) fn event_lines(&self, index: &HistoryIndex<'_>) -> String {
        let mut text = String::new();
        let entries = related_events(index, &self.subjects);
        if let Some(concerned) = concerned(&entries) {
            let _ = write!(text, "\n  concerns:  {concerned}");
        }
        if !entries.is_empty() {
            text.push_str("\n  events:");
        }
        for entry in entries {
            let seconds = entry.at_us / 1_000_000;
            let micros = entry.at_us % 1_000_000;
            let actor = if is_client_event(&entry.event) {
                format!("c{}", entry.client)
            } else {
                "-".to_owned()
            };
            let event = event_text(index, &entry.event);
            let _ = write!(text, "\n  {seconds:>5}.{micros:06} {actor:<3} {event}");
        }
        text
    }
}

/// Lists the clients of these events, each with the records that it sent.
fn concerned(entries: &[&HistoryEntry]) -> Option<String> {
    let of_clients = entries.iter().filter(|entry| is_client_event(&entry.event));
    let clients: ChunkSet<_> = of_clients.map(|entry| entry.client).collect();
    let describe = |client| {
        let sent = entries.iter().filter_map(|entry| match entry.event {
            Event::Sent { app, .. } if entry.client == client => Some(format!("record {app}")),
            _ => None,
        });
        let sent: Vec<String> = sent.collect();
        if sent.is_empty() {
            format!("client c{client}")
        } else {
            format!("client c{client} ({})", sent.join(", "))
        }
    };
    let clients: Vec<String> = clients.into_iter().map(describe).collect();
    (!clients.is_empty()).then(|| clients.join(", "))
}

/// Returns `false` for the events that the harness records about the brokers or the run.
const fn is_client_event(event: &Event) -> bool {
    !related_events::is_disruption(event)
        && !matches!(
            event,
            Event::Served
                | Event::Healed
                | Event::Recovered { .. }
                | Event::Unrecovered { .. }
                | Event::Misnamed { .. }
                | Event::Trespassed { .. }
                | Event::Overlarge
                | Event::EpochMoved { .. }
                | Event::Stuck { .. }
        )
}
