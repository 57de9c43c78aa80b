//! Minimizes a recorded run while it still fails the same oracle or, for a passing run, still hits
//! the required marks.
//!
//! Coarse passes come first: they remove whole clients, kinds of faults and transactions, then
//! single operations and faults. Later passes reset choices to their default, delete default
//! choices before a fault so that it fires earlier, and lower values. A removal makes later inputs
//! arrive earlier, so an unsuccessful one is retried with the remaining faults at other positions.
//! The passes repeat until none makes progress or the time limit is reached.

mod choices;
mod plan;
#[deprecated]
#[doc(hidden)]
pub use crate::compat::shrink::*;
#[cfg(test)]
mod tests;

use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use verdict_core::marks::Mark;

use crate::explore::{RunFailure, RunResult};
use crate::scenario::recorded_run::RecordedRun;
use crate::trace::Trace;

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

/// The size of a run, compared in order: steps, non-default choices, total choices.
type RunCost = (usize, usize, usize);

pub(crate) struct Shrinker<'c> {
    best: RecordedRun,
    cost: RunCost,
    /// Returns whether a run still reproduces the original result.
    reproduces: &'c dyn Fn(&RunResult) -> bool,
    tries: u64,
    random: Xoshiro256PlusPlus,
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

pub(crate) fn shrink_to_marks_until(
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
pub(crate) fn shrink_until(
    run: &RecordedRun,
    time_is_up: &dyn Fn() -> bool,
) -> Option<ShrinkResult> {
    let first = run.run(Trace::quiet());
    let found_by = first.failure.as_ref().map(RunFailure::found_by)?;
    let reproduces =
        |run: &RunResult| run.failure.as_ref().is_some_and(|found| found.found_by() == found_by);
    Some(shrink_while(run, first, &reproduces, time_is_up))
}

fn shrink_while(
    run: &RecordedRun,
    first: RunResult,
    reproduces: &dyn Fn(&RunResult) -> bool,
    time_is_up: &dyn Fn() -> bool,
) -> ShrinkResult {
    let mut best = run.clone();
    if let Some(recording) = first.recording {
        best.choices = recording.trimmed();
    }
    let cost = cost(&best);
    let random = Xoshiro256PlusPlus::seed_from_u64(1);
    let mut shrinker = Shrinker { best, cost, reproduces, tries: 1, random, time_is_up };
    let mut finished = false;
    while !time_is_up() && !finished {
        let before = shrinker.cost;
        shrinker.drop_clients();
        shrinker.drop_fault_kinds();
        shrinker.drop_transactions();
        shrinker.drop_steps();
        shrinker.reset_faults();
        shrinker.reset_streams();
        shrinker.fire_earlier();
        shrinker.lower_numbers();
        finished = shrinker.cost == before;
    }
    let finished = finished && !time_is_up();
    ShrinkResult { run: shrinker.best, tries: shrinker.tries, finished }
}

fn cost(run: &RecordedRun) -> RunCost {
    let length = run.choices.lanes().map(|(_, choices)| choices.len()).sum();
    (run.steps(), run.choices.non_default_count(), length)
}

impl Shrinker<'_> {
    /// Accepts a candidate if it is smaller and reproduces the original result.
    fn attempt(&mut self, candidate: RecordedRun) -> bool {
        if (self.time_is_up)() || candidate == self.best {
            return false;
        }
        self.tries += 1;
        let run = candidate.run(Trace::quiet());
        if !(self.reproduces)(&run) {
            return false;
        }
        // The new choice log omits the choices that the run did not draw.
        let choices = run.recording.map_or(candidate.choices, |recording| recording.trimmed());
        let normal = RecordedRun { choices, cuts: candidate.cuts };
        let cost = cost(&normal);
        if cost >= self.cost {
            return false;
        }
        (self.best, self.cost) = (normal, cost);
        true
    }

    /// Like [`Self::attempt`], but retries up to `times` times with the faults at other positions.
    fn attempt_moved(&mut self, candidate: RecordedRun, times: u32) -> bool {
        if self.attempt(candidate.clone()) {
            return true;
        }
        if candidate.choices.faults() == 0 {
            return false;
        }
        (0..times).any(|_| {
            let moved = self.with_faults_moved(&candidate);
            self.attempt(moved)
        })
    }

    /// Returns a random number below `n`. It affects only the search, not the runs.
    fn below(&mut self, n: usize) -> usize {
        self.random.random_range(0..n.max(1))
    }

    /// Calls `smaller` with ranges of `0..count`: first the whole range, then halves, and so on.
    fn spans(&mut self, count: usize, mut smaller: impl FnMut(&mut Self, usize, usize)) {
        let mut size = count;
        while size > 0 && !(self.time_is_up)() {
            let mut from = 0;
            while from < count {
                smaller(self, from, (from + size).min(count));
                from += size;
            }
            size /= 2;
        }
    }
}
