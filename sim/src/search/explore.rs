//! Runs many seeds in parallel.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use verdict_collections::IndirectSort;
use verdict_core::marks::Mark;

use super::coverage::{ReachedBy, reached_by};
use crate::oracles::Account;
use crate::trace::{Trace, mix};
use crate::world::run::{RunFailure, RunResult, has_several_brokers, run_seed, run_without_checks};
use crate::world::{Seed, WorldOverrides};

/// The parameters of an exploration.
#[derive(Clone, Copy, Debug)]
pub struct Exploration {
    /// The first seed.
    pub from: u64,
    /// The settings that are fixed for all worlds instead of drawn from the seed.
    pub given: WorldOverrides,
    /// Whether to skip the seeds that do not generate a cluster.
    pub clusters: bool,
    /// The number of seeds.
    pub seeds: u64,
    /// The number of threads.
    pub jobs: usize,
    /// Every Nth seed is run twice to check determinism. 0 disables the check.
    pub check_every: u64,
    /// The number of failing seeds after which to stop.
    pub most_failures: usize,
}

impl Default for Exploration {
    /// Returns zero seeds, one thread, no determinism check and no limit on failures.
    fn default() -> Self {
        Self {
            from: 0,
            given: WorldOverrides::default(),
            clusters: false,
            seeds: 0,
            jobs: 1,
            check_every: 0,
            most_failures: usize::MAX,
        }
    }
}

/// The results of an exploration.
#[derive(Clone, Debug, Default)]
pub struct ExplorationSummary {
    /// The number of seeds run.
    pub seeds: u64,
    /// The number of inputs that nodes handled.
    pub inputs: u64,
    /// The number of requests that clients sent.
    pub operations: u64,
    /// The number of broker starts.
    pub lives: u64,
    /// The total simulated time.
    pub simulated: Duration,
    /// How often each mark was hit, in the order of `Mark::ALL`.
    pub marks: Vec<u64>,
    /// The failing seeds, ascending.
    pub failures: Vec<(u64, RunFailure)>,
    /// The sum of the seeds' hashes, each mixed with its seed. A sum is independent of the order of
    /// the runs and needs no storage per seed.
    pub hash: u64,
    /// What the runs exercised and the oracles checked.
    pub account: Account,
}

impl ExplorationSummary {
    fn add(&mut self, seed: u64, run: &RunResult) {
        self.seeds += 1;
        self.account.add(&run.account);
        self.inputs += run.inputs;
        self.operations += run.operations;
        self.lives += run.lives;
        self.simulated += run.simulated;
        self.marks.resize(Mark::ALL.len(), 0);
        for (sum, count) in self.marks.iter_mut().zip(&run.marks) {
            *sum += count;
        }
        self.hash = self.hash.wrapping_add(mix(mix(0, seed), run.hash));
        if let Some(failure) = &run.failure {
            self.failures.push((seed, failure.clone()));
        }
    }

    /// Returns the marks that no seed hit, although random worlds can reach them.
    pub fn marks_missed(&self) -> impl Iterator<Item = Mark> + '_ {
        let is_missed = |mark: Mark| self.marks.get(mark as usize).is_none_or(|&hits| hits == 0);
        let marks = Mark::ALL.iter().copied();
        marks.filter(move |&mark| is_missed(mark) && reached_by(mark) == ReachedBy::RandomWorlds)
    }
}

/// Runs the seeds of `plan`. `progress` is called as soon as a seed fails.
#[must_use]
pub fn explore(
    plan: Exploration,
    progress: impl Fn(u64, &RunFailure) + Sync,
) -> ExplorationSummary {
    explore_until(plan, &AtomicBool::new(false), progress, |_, _, _| {})
}

/// Like [`explore`], but returns early with the results so far if `stop` is set. `after` is called
/// after every seed, with the totals and that seed's run.
#[must_use]
pub fn explore_until(
    plan: Exploration,
    stop: &AtomicBool,
    progress: impl Fn(u64, &RunFailure) + Sync,
    after: impl Fn(&ExplorationSummary, u64, &RunResult) + Sync,
) -> ExplorationSummary {
    explore_with(|seed| run_seed(seed, Trace::quiet()), plan, stop, progress, after)
}

/// Like [`explore_until`], but leaves out the conformance and storage checks at the end of each
/// world. A seed that fails here also fails with them.
#[must_use]
pub fn explore_without_checks(
    plan: Exploration,
    stop: &AtomicBool,
    progress: impl Fn(u64, &RunFailure) + Sync,
    after: impl Fn(&ExplorationSummary, u64, &RunResult) + Sync,
) -> ExplorationSummary {
    explore_with(run_without_checks, plan, stop, progress, after)
}

fn explore_with(
    run_one: fn(Seed) -> RunResult,
    plan: Exploration,
    stop: &AtomicBool,
    progress: impl Fn(u64, &RunFailure) + Sync,
    after: impl Fn(&ExplorationSummary, u64, &RunResult) + Sync,
) -> ExplorationSummary {
    let next = AtomicU64::new(plan.from);
    let shared = Mutex::new(ExplorationSummary::default());
    let enough = AtomicBool::new(false);
    let end = plan.from.saturating_add(plan.seeds);
    std::thread::scope(|scope| {
        for _ in 0..plan.jobs.max(1) {
            scope.spawn(|| {
                while !stop.load(Ordering::Relaxed) && !enough.load(Ordering::Relaxed) {
                    let advance = |seed: u64| (seed < end).then(|| seed + 1);
                    let Ok(seed) = next.try_update(Ordering::Relaxed, Ordering::Relaxed, advance)
                    else {
                        break;
                    };
                    let numbered = Seed { number: seed, given: plan.given };
                    let is_of_one_kind = plan.clusters || plan.given.os == Some(true);
                    if is_of_one_kind && has_several_brokers(numbered) != plan.clusters {
                        continue;
                    }
                    let run = run_checked(run_one, numbered, plan.check_every);
                    if let Some(failure) = &run.failure {
                        progress(seed, failure);
                    }
                    let mut summary =
                        shared.lock().expect("the summary lock should not be poisoned");
                    summary.add(seed, &run);
                    after(&summary, seed, &run);
                    if summary.failures.len() >= plan.most_failures {
                        enough.store(true, Ordering::Relaxed);
                    }
                }
            });
        }
    });
    let mut summary = shared.into_inner().expect("the summary lock should not be poisoned");
    summary.failures.order_by_key(|&(seed, _)| seed);
    summary
}

/// Runs a seed. If its number is a multiple of `check_every`, runs it again and compares the
/// hashes.
fn run_checked(run_one: fn(Seed) -> RunResult, seed: Seed, check_every: u64) -> RunResult {
    let mut run = run_one(seed);
    if check_every > 0 && seed.number.is_multiple_of(check_every) && run.failure.is_none() {
        let again = run_one(seed);
        if again.hash != run.hash {
            run.failure = Some(RunFailure::Nondeterminism { first: run.hash, second: again.hash });
        }
    }
    run
}
