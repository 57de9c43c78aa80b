//! Minimizes a recorded run while it still has the same kind of failure ([`RunFailure::kind`]) or,
//! for a passing run, still hits the required marks.
//!
//! A change to the early part of a run shifts everything after it, which often makes the failure
//! disappear. The order of the passes follows from that:
//!
//! 1. Remove the faults and operations after the cause of the failure. This shifts nothing.
//! 2. Remove kinds of faults, clients, delays, brokers, transactions, single faults and single
//!    operations. If the failure disappears, retry with the remaining faults at their original time
//!    and in the same situation ([`TimedFault`]), and then at earlier times.
//! 3. When that makes no more progress, reset the remaining choices, and start again with more
//!    retries. Retries come last because they are cheap once the run is short.

mod choices;
mod faults;
mod plan;
#[cfg(test)]
mod tests;

use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::Xoshiro256PlusPlus;
use verdict_core::marks::Mark;

use crate::faults::choices::{ChoiceSource, DrawPoints, TimedFault};
use crate::faults::scripted::ScriptedFaults;
use crate::scenario::recorded_run::RecordedRun;
use crate::trace::Trace;
use crate::world::run::{RunFailure, RunResult, run_world};
use crate::world::{World, WorldOverrides, WorldPlan};

/// The result of shrinking.
#[derive(Clone, Debug)]
pub struct ShrinkResult {
    /// The smallest run found.
    pub run: RecordedRun,
    /// The number of runs tried.
    pub tries: u64,
    /// Whether shrinking stopped because no pass made progress, rather than at the time limit.
    pub finished: bool,
}

/// The number of retries per removal in each stage of the search.
const RETRIES: [u32; 3] = [1, 4, 16];

/// The size of a run. The fields are compared in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct RunCost {
    steps: usize,
    /// The brokers' inputs, which determine the length of the trace, plus the non-default choices.
    length: u64,
}

impl RunCost {
    fn of(run: &RecordedRun, inputs: u64) -> Self {
        Self { steps: run.steps(), length: inputs + run.choices.non_default_count() as u64 }
    }

    /// Returns whether the gain over `before` justifies repeating the passes.
    const fn is_well_below(self, before: Self) -> bool {
        self.steps < before.steps || self.length * 10 < before.length * 9
    }
}

pub(crate) struct Shrinker<'c> {
    best: RecordedRun,
    /// The points at which the choices of `best` were drawn.
    points: DrawPoints,
    cost: RunCost,
    /// Returns whether a run still reproduces the original result.
    reproduces: &'c dyn Fn(&RunResult) -> bool,
    tries: u64,
    /// The number of times that a removal is retried with the faults at other points.
    retries: u32,
    time_is_up: &'c dyn Fn() -> bool,
}

/// Shrinks a failing run within a time limit. Returns `None` if the run does not fail.
#[must_use]
#[allow(
    clippy::disallowed_methods,
    reason = "the time limit bounds shrinking and does not affect a run"
)]
pub fn shrink(run: &RecordedRun, limit: Duration) -> Option<ShrinkResult> {
    let began = std::time::Instant::now();
    let time_is_up = move || began.elapsed() >= limit;
    shrink_until(run, &time_is_up)
}

/// Shrinks a passing run while it still hits `marks`. Returns `None` if the run fails or misses a
/// mark.
#[must_use]
#[allow(
    clippy::disallowed_methods,
    reason = "the time limit bounds shrinking and does not affect a run"
)]
pub fn shrink_to_marks(run: &RecordedRun, marks: &[Mark], limit: Duration) -> Option<ShrinkResult> {
    let began = std::time::Instant::now();
    let time_is_up = move || began.elapsed() >= limit;
    shrink_to_marks_until(run, marks, &time_is_up)
}

#[doc(hidden)]
pub fn shrink_to_marks_until(
    run: &RecordedRun,
    marks: &[Mark],
    time_is_up: &dyn Fn() -> bool,
) -> Option<ShrinkResult> {
    let is_hit =
        |run: &RunResult, mark: &Mark| run.marks.get(*mark as usize).is_some_and(|&hits| hits > 0);
    let reproduces =
        |run: &RunResult| run.failure.is_none() && marks.iter().all(|mark| is_hit(run, mark));
    let first = run.run(Trace::quiet());
    reproduces(&first).then(|| shrink_while(run, first, &reproduces, time_is_up))
}

/// Shrinks a failing run until `time_is_up` returns `true`.
#[doc(hidden)]
pub fn shrink_until(run: &RecordedRun, time_is_up: &dyn Fn() -> bool) -> Option<ShrinkResult> {
    let first = run.run(Trace::quiet());
    let kind = first.failure.as_ref().map(RunFailure::kind)?;
    let reproduces =
        |run: &RunResult| run.failure.as_ref().is_some_and(|found| found.kind() == kind);
    Some(shrink_while(run, first, &reproduces, time_is_up))
}

fn shrink_while(
    run: &RecordedRun,
    first: RunResult,
    reproduces: &dyn Fn(&RunResult) -> bool,
    time_is_up: &dyn Fn() -> bool,
) -> ShrinkResult {
    let recording = first.recording.unwrap_or_else(|| run.choices.clone());
    let best = RecordedRun { choices: recording.trimmed(), cuts: run.cuts.clone() };
    let (points, cost) = (recording.points, RunCost::of(&best, first.inputs));
    let mut shrinker =
        Shrinker { best, points, cost, reproduces, tries: 1, retries: 0, time_is_up };
    for retries in RETRIES {
        shrinker.retries = retries;
        while shrinker.gains_from(Shrinker::remove_steps) || shrinker.gains_from(Shrinker::simplify)
        {
        }
    }
    ShrinkResult { run: shrinker.best, tries: shrinker.tries, finished: !time_is_up() }
}

impl Shrinker<'_> {
    fn gains_from(&mut self, passes: fn(&mut Self)) -> bool {
        let before = self.cost;
        if !(self.time_is_up)() {
            passes(self);
        }
        self.cost.is_well_below(before)
    }

    fn remove_steps(&mut self) {
        self.drop_extra_checks();
        self.reset_after_cause();
        self.drop_last_operations();
        self.drop_fault_kinds();
        self.drop_clients();
        self.reset_timing();
        self.shrink_cluster();
        self.fire_earlier();
        self.drop_operations(true);
        self.drop_faults();
        self.drop_operations(false);
    }

    fn simplify(&mut self) {
        self.reset_streams();
        self.lower_numbers();
    }

    /// Accepts a candidate if it is smaller and reproduces the original result.
    fn attempt(&mut self, candidate: RecordedRun) -> bool {
        self.attempt_timed(candidate, None)
    }

    /// Like [`Self::attempt`], but retries with the faults at their original times, then earlier.
    fn attempt_with_retries(&mut self, candidate: RecordedRun) -> bool {
        if candidate.cuts == self.best.cuts && candidate.choices.trimmed() == self.best.choices {
            return false;
        }
        if self.attempt(candidate.clone()) {
            return true;
        }
        !(self.time_is_up)()
            && (0..self.retries).any(|retry| {
                let faults = self.timed_faults(&candidate, retry > 0);
                !faults.is_empty() && self.attempt_timed(candidate.clone(), Some(faults))
            })
    }

    /// Like [`Self::attempt`]. If `faults` is set, they replace the faults of the candidate.
    fn attempt_timed(&mut self, candidate: RecordedRun, faults: Option<Vec<TimedFault>>) -> bool {
        if (faults.is_none() && candidate == self.best) || (self.time_is_up)() {
            return false;
        }
        let RecordedRun { choices, cuts } = plan::without_invalid_operations(candidate);
        self.tries += 1;
        let run = run_world(|| {
            let mut source = ChoiceSource::recorded(&choices);
            if let Some(faults) = faults {
                source = source.with_timed_faults(faults);
            }
            source.record();
            let plan = WorldPlan::draw(&mut source, WorldOverrides::default()).without(&cuts);
            World::new(plan, source, Trace::quiet(), ScriptedFaults::default())
        });
        if !(self.reproduces)(&run) {
            return false;
        }
        // The new log has the faults where they fired, so it replays without their times.
        let Some(recording) = run.recording else { return false };
        let smaller = RecordedRun { choices: recording.trimmed(), cuts };
        let cost = RunCost::of(&smaller, run.inputs);
        if cost >= self.cost {
            return false;
        }
        (self.best, self.points, self.cost) = (smaller, recording.points, cost);
        true
    }

    /// Returns a generator that differs for each attempt. It affects only the search, not the runs.
    fn random(&self) -> Xoshiro256PlusPlus {
        Xoshiro256PlusPlus::seed_from_u64(self.tries)
    }

    /// Tries to remove all items, then halves, and so on down to ranges of `least` items. Later
    /// ranges come first, because their removal shifts less. The items are listed again after each
    /// removal.
    fn remove_ranges<T>(
        &mut self,
        least: usize,
        list: impl Fn(&Self) -> Vec<T>,
        remove: impl Fn(&mut Self, &[T]) -> bool,
    ) {
        let mut items = list(self);
        let mut size = items.len();
        while size >= least.max(1) && !(self.time_is_up)() {
            let mut end = items.len();
            // Building a candidate copies the whole run, even if it is not tried.
            while end > 0 && !(self.time_is_up)() {
                let start = end.saturating_sub(size);
                if remove(self, &items[start..end]) {
                    items = list(self);
                }
                end = start.min(items.len());
            }
            size = if size == 1 { 0 } else { size.div_ceil(2).min(items.len()) };
        }
    }
}
