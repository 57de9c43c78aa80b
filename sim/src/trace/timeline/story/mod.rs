//! The story of a run: its calls, faults, transitions and markers, and then the records of each partition.
//!
//! It has the same events as the timeline, and leaves out the simulator's own readers and final writes.

mod calls;
mod logs;

use verdict_collections::ChunkMap;
use verdict_core::txn::TxnState;
use verdict_core::types::TxnDecision;

use self::calls::OpenCall;
pub(crate) use self::calls::result_of;
use self::logs::Logs;
use super::transactions::{Transition, WrittenMarker};
use crate::history::{ClientId, Event, OpOutcome, deliver};
use crate::trace::names::Names;

/// A longer story keeps this many lines from its start, and as many from its end.
const HALF_LINES_MAX: usize = 60;

#[derive(Clone, Debug, PartialEq, Eq)]
enum Actor {
    /// A client, a broker or a partition, such as `c1`.
    Numbered(String),
    Coordinator(String),
    /// A partition, and the transactional ID of its marker.
    Marked(String, String),
    Fault,
}

#[derive(Clone, Debug)]
struct Line {
    at_us: u64,
    actor: Actor,
    /// The text before the names of the records, and (two fields on) the text after them.
    head: String,
    records: Vec<u64>,
    tail: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    SettingUp,
    Workload,
    /// Only the transactions that the workload has decided are still followed.
    Finishing,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Story {
    stage: Stage,
    placement: Option<String>,
    /// A line becomes `None` when a later attempt of its call replaces it.
    lines: Vec<Option<Line>>,
    calls: Vec<OpenCall>,
    /// The partitions without a marker, for each decided transaction that is not complete.
    unmarked: ChunkMap<String, Vec<String>>,
    logs: Logs,
    /// Whether the faults have stopped, so that a later change of roles is only the balancer's.
    pub(crate) is_winding_down: bool,
    /// The time and the broker of a crash whose data loss is not known yet.
    crash: Option<(u64, usize)>,
}

impl Story {
    pub(crate) fn begin(&mut self, placement: Option<String>) {
        (self.stage, self.placement) = (Stage::Workload, placement);
    }

    /// Ends the workload. `ends` are the log end offsets of the partitions.
    pub(in crate::trace) fn end(&mut self, ends: Vec<i64>) {
        if self.stage == Stage::Workload {
            self.stage = Stage::Finishing;
            self.logs.ends = ends;
        }
    }

    fn push(&mut self, at_us: u64, actor: Actor, head: String) {
        // Retries repeat their events.
        let mut recent = self.lines.iter().rev().flatten().take(2);
        if actor != Actor::Fault && recent.any(|line| (&line.actor, &line.head) == (&actor, &head))
        {
            return;
        }
        self.lines.push(Some(Line {
            at_us,
            actor,
            head,
            records: Vec::new(),
            tail: String::new(),
        }));
    }

    /// Adds an event of a client, a broker or a partition.
    pub(crate) fn note(&mut self, now_us: u64, actor: &str, text: &str) {
        if self.stage == Stage::Workload {
            self.push(now_us, Actor::Numbered(actor.to_owned()), text.to_owned());
        }
    }

    pub(crate) fn new_leader(&mut self, now_us: u64, partition: &str, text: &str) {
        if !self.is_winding_down || !self.unmarked.is_empty() {
            self.note(now_us, partition, text);
        }
    }

    pub(crate) fn fault(&mut self, now_us: u64, text: String) {
        if self.stage == Stage::Workload {
            self.push(now_us, Actor::Fault, text);
        }
    }

    pub(in crate::trace) fn broker_crash(&mut self, now_us: u64, broker: usize) {
        self.crash = Some((now_us, broker));
    }

    /// Adds the last crash of a broker, after the records that have survived it. Says how far a decided
    /// transaction has got.
    pub(crate) fn end_crash(&mut self) {
        let Some((now_us, broker)) = self.crash.take() else { return };
        let progress = match self.unmarked.values().next().map(Vec::as_slice) {
            None => String::new(),
            Some([]) => " after the last marker".to_owned(),
            Some([only]) => format!(" before {only} has its marker"),
            Some([first @ .., last]) => {
                format!(" before {} and {last} have their markers", first.join(", "))
            }
        };
        self.fault(now_us, format!("b{broker} crashes{progress}"));
    }

    fn follows(&self, id: Option<&str>) -> bool {
        self.stage == Stage::Workload || id.is_some_and(|id| self.unmarked.contains_key(id))
    }

    pub(in crate::trace) fn transition(&mut self, now_us: u64, transition: Transition<'_>) {
        let id = transition.id;
        if !self.follows(Some(id)) {
            return;
        }
        // The response to InitProducerId has the epoch.
        if transition.after.0 != TxnState::Empty {
            self.push(now_us, Actor::Coordinator(id.to_owned()), transition.text());
        }
        self.unmarked.remove(id);
        if transition.after.0.is_prepared() {
            self.unmarked.insert(id.to_owned(), transition.unmarked);
        }
    }

    pub(in crate::trace) fn coordinator(&mut self, now_us: u64, id: &str, text: &str) {
        if self.follows(Some(id)) {
            self.push(now_us, Actor::Coordinator(id.to_owned()), text.to_owned());
        }
    }

    pub(in crate::trace) fn marker(&mut self, now_us: u64, marker: &WrittenMarker<'_>) {
        if !self.follows(marker.id) {
            return;
        }
        if let Some(unmarked) = marker.id.and_then(|id| self.unmarked.get_mut(id)) {
            unmarked.retain(|label| label != marker.label);
        }
        self.logs.add_marker(marker.partition, marker.offset);
        self.push(
            now_us,
            Actor::Marked(marker.label.to_owned(), marker.id.unwrap_or("no ID").to_owned()),
            marker.text(),
        );
    }

    /// Adds an event of the history. `is_observer` says whether the client is one of the simulator's own.
    pub(in crate::trace) fn event(
        &mut self,
        now_us: u64,
        client: ClientId,
        is_observer: bool,
        event: &Event,
    ) {
        let actor = format!("c{client}");
        match event {
            Event::Fetched(fetch) => {
                self.logs.add_fetch(fetch);
                let records = Vec::from_iter(deliver(fetch).iter().map(|record| record.app));
                if !is_observer && !records.is_empty() && self.stage == Stage::Workload {
                    let (head, tail) = ("read ".to_owned(), format!(" from p{}", fetch.part));
                    let actor = Actor::Numbered(actor);
                    self.lines.push(Some(Line { at_us: now_us, actor, head, records, tail }));
                }
            }
            &Event::SendEnded { app, outcome: OpOutcome::Failed | OpOutcome::Maybe, .. } => {
                self.calls.retain(|call| !call.records.contains(&app));
            }
            Event::Ended { outcome: OpOutcome::Failed | OpOutcome::Maybe, .. }
            | Event::Begun { .. } => {
                self.end_calls(client);
            }
            &Event::OffsetAsked { group, part, .. }
                if !is_observer && self.stage == Stage::Workload =>
            {
                self.logs.group_offsets.insert((group, part), None);
            }
            // The final read would show the result of the simulator's own writes.
            &Event::OffsetAsked { group, part, .. } if self.stage == Stage::Finishing => {
                self.logs.group_offsets.remove(&(group, part));
            }
            &Event::OffsetSeen { group, part, offset, is_final: true, .. } => {
                self.logs
                    .group_offsets
                    .get_mut(&(group, part))
                    .into_iter()
                    .for_each(|it| *it = Some(offset));
            }
            &Event::Decided { commit, .. } => {
                let decision = if commit { TxnDecision::Commit } else { TxnDecision::Abort };
                self.note(now_us, &actor, &format!("its database decides: {decision:?}"));
            }
            _ => {}
        }
    }

    /// Returns the text, without a final newline. `ends` apply if the run has ended during its workload.
    pub(in crate::trace) fn text(&mut self, names: &Names, ends: Vec<i64>) -> String {
        self.end(ends);
        let lines = Vec::from_iter(self.lines.iter().flatten());
        let mut ids = lines.iter().filter_map(|line| match &line.actor {
            Actor::Coordinator(id) => Some(id),
            _ => None,
        });
        let has_one_id = ids.next().is_none_or(|first| ids.all(|id| id == first));
        let rows = Vec::from_iter(lines.iter().map(|line| {
            let actor = match &line.actor {
                Actor::Numbered(name) | Actor::Marked(name, _) => names.apply(name),
                Actor::Coordinator(_) if has_one_id => "coordinator".to_owned(),
                Actor::Coordinator(id) => format!("coordinator({id:.40})"),
                Actor::Fault => "FAULT".to_owned(),
            };
            let records = record_list(names, &line.records, "record ");
            let text = format!("{}{records}{}", names.apply(&line.head), names.apply(&line.tail));
            let text = match &line.actor {
                Actor::Marked(_, id) if !has_one_id => format!("{id:.40}: {text}"),
                _ => text,
            };
            ((line.at_us / 1_000).to_string(), actor, text)
        }));
        let time_width = rows.iter().map(|row| row.0.len()).max().unwrap_or(0);
        let width = rows.iter().map(|row| row.1.chars().count()).max().unwrap_or(0);
        let mut text = Vec::from_iter(
            rows.iter()
                .map(|(ms, actor, text)| format!("{ms:>time_width$} ms  {actor:<width$}  {text}")),
        );
        if let Some(omitted @ 2..) = text.len().checked_sub(2 * HALF_LINES_MAX) {
            let note = format!("... {omitted} more lines; --trace prints all events");
            text.splice(HALF_LINES_MAX..HALF_LINES_MAX + omitted, [note]);
        }
        let placement = self.placement(names).map(|text| format!("placement: {text}"));
        let logs = self.logs.text(names);
        let gap = (!logs.is_empty() && !text.is_empty()).then(String::new);
        Vec::from_iter(placement.into_iter().chain(text).chain(gap).chain(logs)).join("\n")
    }

    pub(in crate::trace) fn placement(&self, names: &Names) -> Option<String> {
        self.placement.as_ref().map(|text| names.apply(text))
    }
}

/// Lists records by their names. One without a name has its number, after `prefix`.
fn record_list(names: &Names, records: &[u64], prefix: &str) -> String {
    const SHOWN_MAX: usize = 8;
    let name =
        |app: &u64| names.records.get(app).cloned().unwrap_or_else(|| format!("{prefix}{app}"));
    let mut all = Vec::from_iter(records.iter().take(SHOWN_MAX).map(name));
    all.extend((records.len() > SHOWN_MAX).then(|| format!("{} more", records.len() - SHOWN_MAX)));
    all.join(", ")
}
