//! The runs that a search reports although they violate no invariant of the file.

use std::collections::BTreeMap;

use super::candidates::{Candidate, Position};
use super::counterexample::{run_with_protections, scenario_text, sentences};
use super::cursor::Cursor;
use super::{Coverage, Search};
use crate::faults::Fault;

/// The reason why a search reports a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[doc(hidden)]
#[non_exhaustive]
pub enum RemarkKind {
    /// An oracle fails as it would on Apache Kafka.
    BehaviourOfKafka,
    /// An output becomes visible after its deadline.
    LateOutput,
    /// The clients do not finish.
    Unfinished,
}

/// One such run.
#[derive(Clone, Debug)]
#[doc(hidden)]
#[non_exhaustive]
pub struct Remark {
    /// The reason.
    pub kind: RemarkKind,
    /// What happened.
    pub text: String,
    /// The text of a scenario that replays the run.
    pub scenario: String,
    /// One sentence for each fault that the search added.
    pub faults: Vec<String>,
}

#[derive(Clone, Debug)]
pub(super) struct RemarkedRun {
    pub(super) seed: Option<u64>,
    pub(super) schedule: Vec<Candidate>,
    pub(super) text: String,
}

impl RemarkedRun {
    /// Returns an order that prefers few faults, and does not depend on the number of threads.
    fn rank(&self) -> (usize, Option<u64>, Vec<Position>) {
        (self.schedule.len(), self.seed, self.schedule.iter().map(|it| it.position).collect())
    }
}

/// The simplest run of each kind.
#[derive(Clone, Debug, Default)]
pub(super) struct Remarks(BTreeMap<RemarkKind, RemarkedRun>);

impl Remarks {
    pub(super) fn add(&mut self, kind: RemarkKind, run: RemarkedRun) {
        if self.0.get(&kind).is_none_or(|known| run.rank() < known.rank()) {
            self.0.insert(kind, run);
        }
    }

    pub(super) fn merge(&mut self, other: Self) {
        other.0.into_iter().for_each(|(kind, run)| self.add(kind, run));
    }
}

/// Returns whether a design's schedule violates an oracle only because its broker lacks the protections.
pub(super) fn is_behaviour_of_kafka(
    search: &Search,
    seed: Option<u64>,
    schedule: &[Candidate],
) -> bool {
    if !search.scenario.has_services() || search.scenario.has_protections() {
        return false;
    }
    let scenario = scenario_text(search, seed, &Cursor::script(search, seed, schedule));
    // A protection can remove the message at which a held request was to arrive.
    let is_late = schedule.iter().any(|it| it.action.fault == Fault::HoldRequest);
    run_with_protections(&scenario)
        .is_some_and(|run| run.failure.is_none() && (is_late || run.unused_pins.is_empty()))
}

impl Search {
    /// Returns one run for each kind of remark that applies.
    #[doc(hidden)]
    #[must_use]
    pub fn remarks(&self, coverage: &Coverage) -> Vec<Remark> {
        let remark = |(kind, run): (&RemarkKind, &RemarkedRun)| {
            let script = Cursor::script(self, run.seed, &run.schedule);
            Remark {
                kind: *kind,
                text: run.text.clone(),
                scenario: scenario_text(self, run.seed, &script),
                faults: sentences(self, run.seed, &script),
            }
        };
        coverage.remarks.0.iter().map(remark).collect()
    }
}
