//! Explores with coverage marks as feedback: repeats a run up to the event at which it hit a rare
//! mark, and continues from there with other choices.
//!
//! Runs are made in rounds, and each round depends only on the earlier ones. The result is therefore
//! the same for any number of threads.

use std::sync::atomic::{AtomicUsize, Ordering};

use verdict_collections::ChunkMap;
use verdict_core::marks::Mark;

use crate::faults::choices::{BranchPoint, ChoiceSource};
use crate::faults::scripted::ScriptedFaults;
use crate::marks;
use crate::scenario::recorded_run::RecordedRun;
use crate::trace::{Trace, mix};
use crate::world::run::{RunFailure, RunResult, run_world};
use crate::world::{PlanRemovals, Seed, World, WorldPlan};

/// The number of new seeds in a round. A round has up to as many branches.
const SEEDS_PER_ROUND: u64 = 50;
/// A mark is rare if fewer than one in this many seeds hit it during their work phase.
const RARITY: u64 = 20;
/// The number of runs that are kept for each mark.
const RUNS_PER_MARK: usize = 8;

/// A seed and the points at which its run branches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BranchedRun {
    seed: Seed,
    branches: Vec<BranchPoint>,
}

impl BranchedRun {
    fn run(&self, is_recorded: bool) -> RunResult {
        run_world(|| {
            let mut choices =
                ChoiceSource::seeded(self.seed.number).with_branches(self.branches.clone());
            if is_recorded {
                choices.record();
            }
            let plan = WorldPlan::draw(&mut choices, self.seed.given);
            World::new(plan, choices, Trace::quiet(), ScriptedFaults::default())
        })
    }

    /// Repeats the run and records its choices, so that it can be saved, replayed and shrunk.
    #[must_use]
    pub(crate) fn record(&self) -> (RecordedRun, RunResult) {
        let mut run = self.run(true);
        let choices = run.recording.take().unwrap_or_default();
        (RecordedRun { choices, cuts: PlanRemovals::default() }, run)
    }

    /// Returns the seed that the run starts with.
    #[must_use]
    pub const fn seed(&self) -> Seed {
        self.seed
    }

    /// Returns how often the run branches.
    #[must_use]
    pub const fn depth(&self) -> usize {
        self.branches.len()
    }
}

/// The result of [`explore_branches`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BranchingSummary {
    /// The number of runs, up to and including the failing one.
    pub runs: u64,
    /// How many of them were branches.
    pub branches: u64,
    /// The first run that failed.
    pub failure: Option<(BranchedRun, RunFailure)>,
}

/// What a run contributes to the search.
struct Observation {
    failure: Option<RunFailure>,
    /// The marks that the run first hit during its work phase, with the numbers of those events.
    hits: Vec<(Mark, u64)>,
}

/// The runs that have hit one mark.
#[derive(Debug, Default)]
struct MarkRuns {
    /// The number of runs without a branch that hit it.
    seeds: u64,
    /// The newest runs that hit it, each with the number of the event.
    newest: Vec<(BranchedRun, u64)>,
}

/// Makes `runs` runs, starting with seed `first`, and stops at the first failure.
#[must_use]
pub fn explore_branches(first: Seed, runs: u64, jobs: usize) -> BranchingSummary {
    let mut summary = BranchingSummary::default();
    let mut by_mark: ChunkMap<usize, MarkRuns> = ChunkMap::new();
    while summary.runs < runs {
        let seeds = summary.runs - summary.branches;
        let new = (seeds..seeds + SEEDS_PER_ROUND).map(|at| BranchedRun {
            seed: Seed { number: first.number.wrapping_add(at), ..first },
            branches: Vec::new(),
        });
        let mut round: Vec<_> = new.chain(next_branches(&by_mark, seeds)).collect();
        round.truncate(usize::try_from(runs - summary.runs).unwrap_or(usize::MAX));
        for (run, Observation { failure, hits }) in round.iter().zip(observe_all(&round, jobs)) {
            summary.runs += 1;
            summary.branches += u64::from(run.depth() > 0);
            if let Some(failure) = failure {
                summary.failure = Some((run.clone(), failure));
                return summary;
            }
            // Earlier hits belong to the run that this one branched from.
            let branched_at = run.branches.last().map_or(0, |branch| branch.event);
            for (mark, event) in hits.into_iter().filter(|(_, event)| *event >= branched_at) {
                let known = by_mark.entry(mark as usize).or_default();
                known.seeds += u64::from(run.depth() == 0);
                known.newest.insert(0, (run.clone(), event));
                known.newest.truncate(RUNS_PER_MARK);
            }
        }
    }
    summary
}

/// Returns the branches of the next round, taking the rare marks in turn.
fn next_branches(by_mark: &ChunkMap<usize, MarkRuns>, seeds: u64) -> Vec<BranchedRun> {
    let rare = by_mark.values().filter(|known| known.seeds * RARITY < seeds);
    let numbered = rare.cycle().zip(seeds..seeds + SEEDS_PER_ROUND);
    let branch = |(known, number): (&MarkRuns, u64)| {
        let seed = mix(mix(1, number), known.newest[0].0.seed.number);
        let (mut run, event) = known.newest[(seed >> 32) as usize % known.newest.len()].clone();
        run.branches.push(BranchPoint { event: event + 1, seed });
        run
    };
    numbered.map(branch).collect()
}

/// Makes the runs in parallel, and returns their observations in the same order.
fn observe_all(runs: &[BranchedRun], jobs: usize) -> Vec<Observation> {
    let next = AtomicUsize::new(0);
    let work = || {
        let indexes = core::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        indexes.map_while(|at| Some((at, observe(runs.get(at)?)))).collect::<Vec<_>>()
    };
    let all: ChunkMap<usize, Observation> = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..jobs.max(1)).map(|_| scope.spawn(work)).collect();
        workers
            .into_iter()
            .flat_map(|worker| worker.join().expect("a run catches its panics"))
            .collect()
    });
    all.into_values().collect()
}

fn observe(run: &BranchedRun) -> Observation {
    let RunResult { failure, marks, .. } = run.run(false);
    let hit = Mark::ALL.iter().zip(marks).filter(|(_, count)| *count > 0);
    let hits = hit.filter_map(|(&mark, _)| Some((mark, marks::first_hit(mark)?))).collect();
    Observation { failure, hits }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a run, and a branch of it that starts after its first hit of a mark.
    fn run_and_branch() -> (BranchedRun, BranchedRun, (Mark, u64)) {
        let with_hit = |seed: u64| {
            let run = BranchedRun { seed: seed.into(), branches: Vec::new() };
            Some((run.clone(), observe(&run).hits.into_iter().min_by_key(|(_, event)| *event)?))
        };
        let (run, hit) = (0..20).find_map(with_hit).unwrap();
        let branches = vec![BranchPoint { event: hit.1 + 1, seed: 7 }];
        (run.clone(), BranchedRun { branches, ..run }, hit)
    }

    #[test]
    #[ignore = "a long simulated run; `.ci/run builds` runs it"]
    fn branch_hits_the_mark_at_the_same_event_and_then_differs() {
        let (run, branch, hit) = run_and_branch();
        assert!(observe(&branch).hits.contains(&hit));
        assert_ne!(branch.run(false).hash, run.run(false).hash);
    }

    #[test]
    fn recorded_branch_replays_with_the_same_hash() {
        let (_, branch, _) = run_and_branch();
        assert_eq!(branch.record().0.run(Trace::quiet()).hash, branch.run(false).hash);
    }

    #[test]
    fn only_runs_that_hit_a_rare_mark_are_branched() {
        let runs = |number: u64, seeds| MarkRuns {
            seeds,
            newest: vec![(BranchedRun { seed: number.into(), branches: Vec::new() }, 9)],
        };
        let branches = next_branches(&ChunkMap::from([(0, runs(1, 40)), (1, runs(2, 1))]), 100);
        assert_eq!(branches.len() as u64, SEEDS_PER_ROUND);
        assert!(branches.iter().all(|run| run.seed.number == 2 && run.branches[0].event == 10));
    }
}
