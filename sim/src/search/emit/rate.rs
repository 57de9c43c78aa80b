//! Estimates the share of a scenario's runs that reproduce a result.

use std::cell::{Cell, RefCell};

use super::Goal;
use super::draft::Draft;
use super::situation::PassingRuns;
use crate::scenario::Scenario;
use crate::scenario::runs::FinishedRun;

/// The odds at which a sequential test accepts a draft, and (next constant) rejects it. A wrong
/// acceptance harms every later step, whereas a wrong rejection only leaves a line in the file.
const ACCEPTING_ODDS: f64 = 30.0;
const REJECTING_ODDS: f64 = 8.0;
/// The number of broker inputs by which a run may exceed twice the current length.
const SPARE_INPUTS: u64 = 1_000;

/// The seeds of a saved file are lower.
const FIRST_SEED: u32 = 1_000_000;
/// The number of reproducing seeds that a sample keeps.
const KEPT_SEEDS: usize = 4;
/// The rate below which a hit is unlikely to recur by chance.
pub(super) const RARE_RATE: f64 = 0.1;

impl Goal<'_> {
    /// Returns whether a run has the result after following its script.
    pub(super) fn is_met_by(self, run: &FinishedRun) -> bool {
        let result = &run.result;
        match (self, &result.failure) {
            (Self::Failure(wanted), Some(found)) => {
                run.has_all_faults && wanted.kind() == found.kind()
            }
            (Self::Marks(marks), None) => {
                result.unused_pins.is_empty()
                    && marks.iter().all(|&mark| result.marks[mark as usize] > 0)
            }
            _ => false,
        }
    }

    /// Returns the first run with this seed that has the result, or else the last.
    pub(super) fn run(self, scenario: &Scenario, seed_index: u32) -> FinishedRun {
        let mut last = None;
        for run in scenario.runs_of_seed(seed_index) {
            if self.is_met_by(&run) {
                return run;
            }
            last = Some(run);
        }
        last.expect("a seed has a run")
    }
}

/// The results of some runs of one draft.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sample {
    pub(super) runs: u32,
    pub(super) hits: u32,
    inputs: u64,
    /// The seeds of the first hits.
    seeds: [u32; KEPT_SEEDS],
}

impl Sample {
    /// Returns the share of hits, lowered for a small sample.
    pub(super) fn rate(self) -> f64 {
        (f64::from(self.hits) - 0.5).max(0.0) / f64::from(self.runs.max(1))
    }

    fn mean_inputs(self) -> u64 {
        self.inputs / u64::from(self.runs.max(1))
    }

    fn is_much_longer_than(self, other: Self) -> bool {
        self.mean_inputs() > 2 * other.mean_inputs() + SPARE_INPUTS
    }
}

/// Runs drafts. Rates are measured with new seeds, so that no draft is chosen for suiting some.
pub(super) struct Sampler<'a> {
    goal: Goal<'a>,
    pub(super) time_is_up: &'a dyn Fn() -> bool,
    last_seed: Cell<u32>,
    /// What the passing runs of all drafts have reached.
    pub(super) passing: RefCell<PassingRuns>,
}

impl<'a> Sampler<'a> {
    pub(super) fn new(goal: Goal<'a>, time_is_up: &'a dyn Fn() -> bool) -> Self {
        Self { goal, time_is_up, last_seed: Cell::new(FIRST_SEED), passing: RefCell::default() }
    }

    /// Returns the number of runs so far.
    pub(super) fn runs(&self) -> u32 {
        self.last_seed.get() - FIRST_SEED
    }

    fn add_run(&self, scenario: &Scenario, sample: &mut Sample) -> bool {
        self.last_seed.set(self.last_seed.get() + 1);
        self.add_seed(scenario, self.last_seed.get(), sample)
    }

    fn add_seed(&self, scenario: &Scenario, seed: u32, sample: &mut Sample) -> bool {
        let run = self.goal.run(scenario, seed);
        let is_hit = self.goal.is_met_by(&run);
        self.passing.borrow_mut().add(&run.result);
        if is_hit && let Some(kept) = sample.seeds.get_mut(sample.hits as usize) {
            *kept = seed;
        }
        sample.runs += 1;
        sample.hits += u32::from(is_hit);
        sample.inputs += run.result.inputs;
        is_hit
    }

    /// Returns whether the seeds that reproduced the result still do, more often than chance explains.
    /// That takes few runs however low the rate is, and holds if the change hardly affects the runs.
    pub(super) fn keeps_hits(&self, draft: &Draft, current: Sample) -> bool {
        let Some(scenario) = draft.parse() else { return false };
        let known = &current.seeds[..KEPT_SEEDS.min(current.hits as usize)];
        let needed = if current.rate() < RARE_RATE { known.len().min(2) } else { KEPT_SEEDS - 1 };
        let mut sample = Sample::default();
        for &seed in known {
            if sample.runs - sample.hits > 1 || (self.time_is_up)() {
                return false;
            }
            self.add_seed(&scenario, seed, &mut sample);
            if sample.hits as usize == needed {
                return !sample.is_much_longer_than(current);
            }
        }
        false
    }

    /// Adds up to `runs` runs to a sample, until it has `hits` hits.
    pub(super) fn extend(&self, draft: &Draft, mut sample: Sample, hits: u32, runs: u32) -> Sample {
        let Some(scenario) = draft.parse() else { return sample };
        for _ in 0..runs {
            if sample.hits >= hits || (self.time_is_up)() {
                break;
            }
            self.add_run(&scenario, &mut sample);
        }
        sample
    }

    /// Returns whether a draft's rate is `factor` times that of `current` rather than a third of
    /// that, by Wald's sequential probability ratio test. It also rejects much longer runs.
    pub(super) fn reaches(&self, draft: &Draft, current: Sample, factor: f64) -> bool {
        let Some(scenario) = draft.parse() else { return false };
        let high = (current.rate() * factor).clamp(0.001, 0.9);
        let low = high / 3.0;
        let mut sample = Sample::default();
        let mut odds = 1.0;
        while odds < ACCEPTING_ODDS {
            if odds * REJECTING_ODDS < 1.0 || (self.time_is_up)() {
                return false;
            }
            let is_hit = self.add_run(&scenario, &mut sample);
            odds *= if is_hit { high / low } else { (1.0 - high) / (1.0 - low) };
            if sample.runs > 2 && sample.is_much_longer_than(current) {
                return false;
            }
        }
        true
    }
}
