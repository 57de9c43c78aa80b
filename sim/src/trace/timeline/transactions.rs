//! Adds the coordinators' transitions and the markers to the timeline and the story.

use verdict_core::txn::TxnState;
use verdict_core::types::{TopicPartition, TxnDecision};
use verdict_page::StepKind;

use super::TimelineBuilder;

/// A durable change of the state or the epoch of a transactional ID.
#[derive(Clone, Debug)]
pub(crate) struct Transition<'a> {
    pub(crate) broker: usize,
    pub(crate) id: &'a str,
    pub(crate) before: Option<(TxnState, i16)>,
    pub(crate) after: (TxnState, i16),
    /// The partitions that must now get a marker.
    pub(crate) unmarked: Vec<String>,
    /// Whether this is an abort that no request has asked for.
    pub(crate) is_timeout: bool,
}

impl Transition<'_> {
    pub(crate) fn text(&self) -> String {
        let (state, epoch) = self.after;
        let earlier = self.before.filter(|(earlier, _)| *earlier != state);
        let from =
            earlier.map(|(earlier, _)| format!("{} -> ", earlier.name())).unwrap_or_default();
        let cause = if self.is_timeout { " (transaction timeout)" } else { "" };
        if self.before.is_some_and(|(_, earlier)| earlier == epoch) {
            format!("{from}{}{cause}", state.name())
        } else {
            format!("{from}{}, epoch {epoch}{cause}", state.name())
        }
    }
}

/// A marker that has become durable.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WrittenMarker<'a> {
    pub(crate) partition: &'a TopicPartition,
    /// The name of the partition in a scenario.
    pub(crate) label: &'a str,
    pub(crate) id: Option<&'a str>,
    pub(crate) offset: i64,
    pub(crate) decision: TxnDecision,
    /// Whether the coordinator has a decision for which the partition had no marker.
    pub(crate) is_awaited: bool,
    /// Whether the producer had records in the partition since its last marker.
    pub(crate) ends_records: bool,
}

impl WrittenMarker<'_> {
    pub(crate) fn text(&self) -> String {
        let decision = if self.decision == TxnDecision::Commit { "COMMIT" } else { "ABORT" };
        let remark = match (self.is_awaited, self.ends_records) {
            (true, _) => "",
            (false, false) => " (repeated, no effect)",
            (false, true) => " (ends a transaction that the coordinator has not decided)",
        };
        format!("{decision} marker, offset {}{remark}", self.offset)
    }
}

/// Returns the label of a state, or `None` if the client's own entries already show it.
const fn state_label(state: TxnState) -> Option<&'static str> {
    match state {
        TxnState::Ongoing => Some("is open"),
        TxnState::PrepareCommit => Some("is decided: commit"),
        TxnState::PrepareAbort => Some("is decided: abort"),
        TxnState::CompleteCommit => Some("is committed in all partitions"),
        TxnState::CompleteAbort => Some("is aborted in all partitions"),
        _ => None,
    }
}

impl TimelineBuilder {
    /// Returns the label of the current transaction of a transactional ID.
    fn transaction_of(&self, id: &str) -> String {
        let number = self.coordinated.get(id).and_then(|(_, number)| *number);
        number
            .map_or_else(|| format!("the transaction of {id}"), |txn| format!("transaction {txn}"))
    }

    pub(crate) fn transition(&mut self, now_us: u64, transition: Transition<'_>) {
        let Transition { broker, id, before, after: (state, _), .. } = transition;
        let is_same_txn = before.is_some_and(|(it, _)| it == TxnState::Ongoing || it.is_prepared());
        let entry = self.coordinated.entry(id.to_owned()).or_default();
        *entry = (broker, if is_same_txn { entry.1 } else { self.txn_index.begun(id) });
        if let Some(meaning) = state_label(state) {
            let text = format!("{} {meaning}", self.transaction_of(id));
            let step =
                self.timeline.note(now_us, self.observed.coordinator(broker), StepKind::Note, text);
            self.timeline.steps[step].detail = format!("state {}", transition.text());
        }
        self.story.transition(now_us, transition);
    }

    /// Adds the start of a coordinator that has the state of a transactional ID.
    pub(crate) fn coordinator(&mut self, now_us: u64, broker: usize, id: &str, text: &str) {
        self.coordinated.entry(id.to_owned()).or_default().0 = broker;
        let lane = self.observed.coordinator(broker);
        self.timeline.note(now_us, lane, StepKind::Note, format!("the coordinator of {id} {text}"));
        self.story.coordinator(now_us, id, text);
    }

    pub(crate) fn marker(&mut self, now_us: u64, marker: &WrittenMarker<'_>) {
        self.story.marker(now_us, marker);
        let Some((id, (broker, _))) = marker.id.and_then(|id| self.coordinated.get_key_value(id))
        else {
            return;
        };
        let Some(lane) = self.observed.partition_lane(marker.partition) else { return };
        let decision = if marker.decision == TxnDecision::Commit { "committed" } else { "aborted" };
        let text = if marker.is_awaited || marker.ends_records {
            format!("{} is {decision} in this partition", self.transaction_of(id))
        } else {
            "a marker is repeated, without effect".to_owned()
        };
        let step = self.timeline.send(
            now_us,
            self.observed.coordinator(*broker),
            lane,
            StepKind::Marker,
            text,
        );
        self.timeline.steps[step].detail = marker.text();
        self.timeline.arrive(step, now_us);
    }
}
