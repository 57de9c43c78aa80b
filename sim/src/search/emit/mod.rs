//! Converts a failing run to a scenario that keeps its meaning when the code changes.
//!
//! A recorded run locates a fault by counting random choices, so any additional file operation moves
//! it. A scenario describes the world instead, and ties its faults to protocol events. It does not
//! repeat the run, so the conversion is a search. Every draft is judged by the share of its runs that
//! reproduce the failure with new random latencies:
//!
//! 1. Describe the run's plan. Replace its random faults with scripted ones if that works.
//! 2. Move the faults or raise their rates while that makes the failure more frequent.
//! 3. Remove each part without which the failure stays about as frequent.
//! 4. Write the number of runs and the [`situation`] that they must reach.

mod draft;
mod placement;
mod rate;
pub(crate) mod situation;

use rand::SeedableRng;
use rand::rngs::Xoshiro256PlusPlus;
use toml::Table;
use verdict_core::marks::Mark;

use self::draft::{Draft, Part};
use self::placement::Placements;
use self::rate::{RARE_RATE, Sample, Sampler};
use self::situation::Situation;
use crate::faults::choices::{ChoiceSource, Label};
use crate::faults::scripted::ScriptedFaults;
use crate::scenario::describe::describe;
use crate::scenario::recorded_run::RecordedRun;
use crate::scenario::text;
use crate::trace::Trace;
use crate::world::fault_log::{FaultLog, RandomFault};
use crate::world::run::{RunFailure, drive_world, recorded_plan};
use crate::world::{World, WorldOverrides, WorldPlan};

/// The number of rounds after which the search for a first draft gives up, even without a time limit.
const ROUNDS_MAX: u32 = 400;
/// The number of runs that each kind of draft gets in a round.
const RUNS_PER_ROUND: u32 = 50;
/// The number of hits from which a rate is good enough to compare drafts, and (next) to test others.
const ROUGH_HITS: u32 = 4;
const PRECISE_HITS: u32 = 10;
/// The rate from which a draft is not made more likely to fail.
const GOOD_RATE: f64 = 0.4;
/// The rate below which the drafts of larger versions of the run are tried too.
const LARGE_DRAFT_RATE: f64 = 0.03;
/// The number of runs with which the final draft is measured, at most.
const MEASURED_RUNS_MAX: usize = 5_000;
/// The first line of a scenario whose simplification was cut short.
const TIME_LIMIT_COMMENT: &str =
    "# The time limit was reached, so this scenario may have parts that it does not need.\n";

/// The result that the scenario must reproduce.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Goal<'a> {
    /// The run has this kind of failure.
    Failure(&'a RunFailure),
    /// The run passes and hits these marks.
    Marks(&'a [Mark]),
}

/// No scenario reproduces the result of a run.
#[derive(Debug, thiserror::Error)]
#[error(
    "too few of {runs} runs of the same world with other timing had the same result; a longer time \
     limit may help"
)]
#[non_exhaustive]
pub struct NotExpressible {
    runs: u32,
}

/// A recorded run as a scenario would describe it.
struct DescribedRun {
    plan: WorldPlan,
    log: FaultLog,
    /// The plan with all its random faults.
    draft: Draft,
    /// The labels of the faults that fired.
    fired: Vec<Label>,
}

impl DescribedRun {
    fn of(recorded: &RecordedRun) -> Option<Self> {
        let plan = recorded_plan(&recorded.choices, &recorded.cuts);
        let make = || {
            let mut choices = ChoiceSource::recorded(&recorded.choices);
            choices.record();
            let plan =
                WorldPlan::draw(&mut choices, WorldOverrides::default()).without(&recorded.cuts);
            World::new(plan, choices, Trace::quiet(), ScriptedFaults::default())
        };
        let mut described = None;
        drive_world(make, |world| {
            let mut driver = world.choose_driver_features();
            driver.takes_backups = Some(world.choose_backups());
            let log = world.run_with_fault_log();
            let fired =
                Label::ALL.iter().copied().filter(|label| world.has_fired(*label)).collect();
            described = Some(Self { draft: Draft::new(describe(&plan, driver)), plan, log, fired });
        });
        described
    }

    /// Returns the draft without the random faults that did not fire. If a broker has crashed,
    /// `crash` stays, because its rate also enables those that are aimed at particular steps.
    fn with_fired_faults(&self) -> Draft {
        let has_crashed =
            self.log.faults.iter().any(|fault| matches!(fault.0, RandomFault::BrokerDown { .. }));
        let is_idle =
            |label: Label| !self.fired.contains(&label) && (label != Label::Crash || !has_crashed);
        self.draft.without_random_kinds(|kind| kind.row().rate.label.is_some_and(is_idle))
    }
}

/// Returns the text of a scenario that has been run and has reproduced `goal`. `runs` are versions
/// of one run that have that result, the smallest first.
///
/// # Errors
///
/// Fails if no such scenario is found.
pub fn scenario_text(
    runs: &[&RecordedRun],
    goal: Goal<'_>,
    title: &str,
    time_is_up: &dyn Fn() -> bool,
) -> Result<String, NotExpressible> {
    let sampler = Sampler::new(goal, time_is_up);
    let runs: Vec<_> = runs.iter().filter_map(|run| DescribedRun::of(run)).collect();
    let first = first_draft(&sampler, &runs).ok_or(NotExpressible { runs: sampler.runs() })?;
    first.finish(goal, title)
}

/// Like [`scenario_text`], for the tables of a scenario that already has the result in some runs.
pub(crate) fn simplified_text(
    file: Table,
    goal: Goal<'_>,
    title: &str,
    time_is_up: &dyn Fn() -> bool,
) -> Result<String, NotExpressible> {
    let sampler = Sampler::new(goal, time_is_up);
    let draft = Draft::new(file);
    let sample = sampler.extend(&draft, Sample::default(), ROUGH_HITS, ROUNDS_MAX * RUNS_PER_ROUND);
    if sample.hits == 0 {
        return Err(NotExpressible { runs: sampler.runs() });
    }
    Search::new(&sampler, draft, sample).finish(goal, title)
}

/// Runs the world of a recorded run with new choices, and returns the first failure.
pub(crate) fn find_failure(
    recorded: &RecordedRun,
    time_is_up: &dyn Fn() -> bool,
) -> Option<RunFailure> {
    let scenario = DescribedRun::of(recorded)?.draft.parse()?;
    let seeds = (1..=ROUNDS_MAX * RUNS_PER_ROUND).take_while(|_| !time_is_up());
    seeds.flat_map(|seed| scenario.runs_of_seed(seed)).find_map(|run| run.result.failure)
}

/// The best draft so far.
#[derive(Clone)]
struct Search<'a> {
    sampler: &'a Sampler<'a>,
    draft: Draft,
    sample: Sample,
    /// Whether a change is accepted only if the same seeds reproduce the result.
    is_quick: bool,
}

/// Gives runs to scripted and to random drafts in turn, until one has a known rate.
fn first_draft<'a>(sampler: &'a Sampler<'a>, runs: &[DescribedRun]) -> Option<Search<'a>> {
    let smallest = runs.first()?;
    let mut scripted = Placements::of(&smallest.log, &smallest.plan, &smallest.draft)
        .filter(|placements| !placements.is_empty())
        .map(|placements| ScriptedSearch::new(sampler, placements));
    let start = |draft| Search::new(sampler, draft, Sample::default());
    let fired = smallest.with_fired_faults();
    // A short run has few occasions for a fault.
    let boosted = fired.with_highest_rates(&fired.random_kinds());
    let mut drafts = vec![boosted, fired];
    drafts.dedup();
    let small_drafts = drafts.len();
    drafts.extend(runs[1..].iter().map(DescribedRun::with_fired_faults));
    let mut random: Vec<_> = drafts.into_iter().map(start).collect();
    for round in 0..ROUNDS_MAX {
        scripted.iter_mut().for_each(ScriptedSearch::add_round);
        let mut best =
            scripted.as_ref().and_then(|search| search.best.as_ref()).map(|best| best.0.clone());
        // Scripted faults explain the failure better, so they win unless they are much less reliable.
        let mut least = best.as_ref().map_or(0.0, |best| best.sample.rate() * 3.0);
        for (index, search) in random.iter_mut().enumerate() {
            // The larger drafts take longer to run and to simplify.
            let is_large = index >= small_drafts;
            if least < GOOD_RATE && !(is_large && (round == 0 || least > LARGE_DRAFT_RATE)) {
                let runs = if is_large { RUNS_PER_ROUND / 5 } else { RUNS_PER_ROUND };
                search.sample = sampler.extend(&search.draft, search.sample, ROUGH_HITS, runs);
            }
            let factor = if is_large { 3.0 } else { 1.0 };
            if search.sample.rate() > least * factor {
                least = search.sample.rate() * 2.0;
                best = Some(search.clone());
            }
        }
        // The rarer the failure is, the more each further hit costs.
        let hits = if round < 2 { ROUGH_HITS } else { 2 };
        let is_known = best.as_ref().is_some_and(|best| best.sample.hits >= hits);
        let is_searching = round < 2 && scripted.is_some();
        if (is_known && !is_searching) || (sampler.time_is_up)() {
            return best;
        }
    }
    None
}

/// A search for the placement of scripted faults.
struct ScriptedSearch<'a, 'p> {
    sampler: &'a Sampler<'a>,
    placements: Placements<'p>,
    random: Xoshiro256PlusPlus,
    best: Option<(Search<'a>, Vec<Option<Table>>)>,
}

impl<'a, 'p> ScriptedSearch<'a, 'p> {
    fn new(sampler: &'a Sampler<'a>, placements: Placements<'p>) -> Self {
        Self { sampler, placements, random: Xoshiro256PlusPlus::seed_from_u64(1), best: None }
    }

    fn add_round(&mut self) {
        let sampler = self.sampler;
        if let Some((best, _)) = &mut self.best {
            best.sample = sampler.extend(&best.draft, best.sample, ROUGH_HITS, RUNS_PER_ROUND);
        }
        for attempt in 0..RUNS_PER_ROUND {
            let rate = self.best.as_ref().map_or(0.0, |(best, _)| best.sample.rate());
            if rate > 2.0 * GOOD_RATE {
                return;
            }
            let faults = match &self.best {
                Some((_, faults)) if attempt % 2 == 0 => {
                    self.placements.vary(faults, &mut self.random)
                }
                _ => self.placements.draw(&mut self.random),
            };
            let draft = self.placements.draft(&faults);
            if sampler.extend(&draft, Sample::default(), 1, 1).hits == 0 {
                continue;
            }
            // The first hit does not count, because the draft was chosen for it.
            let sample = sampler.extend(&draft, Sample::default(), 2 * ROUGH_HITS, 12);
            if self.best.is_none() || sample.rate() > rate {
                self.best = Some((Search::new(sampler, draft, sample), faults));
            }
        }
    }
}

impl<'a> Search<'a> {
    const fn new(sampler: &'a Sampler<'a>, draft: Draft, sample: Sample) -> Self {
        Self { sampler, draft, sample, is_quick: true }
    }

    fn finish(mut self, goal: Goal<'_>, title: &str) -> Result<String, NotExpressible> {
        self.simplify();
        self.is_quick = false;
        for draft in self.draft.with_restart_instead_of_checks() {
            if self.accept(draft) {
                self.measure();
                break;
            }
        }
        self.raise_rates();
        // Removing one part can make another unnecessary.
        for _ in 0..3 {
            let before = self.draft.clone();
            self.simplify();
            if self.draft == before {
                break;
            }
        }
        let comment = if (self.sampler.time_is_up)() { TIME_LIMIT_COMMENT } else { "" };
        let mut file = self.draft.to_table();
        file.insert("title".to_owned(), title.into());
        let situation = Situation::of(&file, goal, MEASURED_RUNS_MAX, self.sampler.passing.take());
        let Situation { keys, runs, hits, failure } =
            situation.ok_or(NotExpressible { runs: self.sampler.runs() })?;
        file.extend(keys);
        let result = if matches!(goal, Goal::Failure(_)) { "failed" } else { "hit the marks" };
        let mut origin = format!("# When this file was written, {hits} of {runs} runs {result}.\n");
        if let Some(failure) = failure {
            let summary: String =
                failure.to_string().chars().take_while(|c| !c.is_control()).take(300).collect();
            origin += &format!("# {summary}\n");
        }
        Ok(format!("{comment}{origin}{}", text::of_file(&file, &[])))
    }

    /// Measures the draft again, unless the time is up before there are enough hits.
    fn measure(&mut self) {
        let runs_max = 20 * self.sample.runs / self.sample.hits.max(1) * PRECISE_HITS;
        let sample = self.sampler.extend(&self.draft, Sample::default(), PRECISE_HITS, runs_max);
        if sample.hits >= ROUGH_HITS || !(self.sampler.time_is_up)() {
            self.sample = sample;
        }
    }

    fn simplify(&mut self) {
        let passes: [fn(&Draft) -> Vec<Part>; 9] = [
            Draft::scripted_faults,
            Draft::clients,
            Draft::random_faults,
            Draft::random_table,
            Draft::features,
            Draft::properties,
            Draft::transactions,
            Draft::operations,
            Draft::settings,
        ];
        for pass in passes {
            let before = self.clone();
            self.remove(&pass(&self.draft));
            if self.draft != before.draft && !self.is_quick {
                self.measure();
            }
            // Several small losses add up.
            if self.sample.rate() < (before.sample.rate() / 3.0).min(RARE_RATE) {
                *self = before;
            }
        }
        for index in (0..self.draft.simpler_values().len()).rev() {
            let draft = self.draft.simpler_values().swap_remove(index);
            self.accept(draft);
        }
        if self.is_quick {
            self.measure();
        }
    }

    fn raise_rates(&mut self) {
        for kind in self.draft.random_kinds() {
            let draft = self.draft.with_highest_rates(&[kind]);
            if self.sample.rate() < GOOD_RATE
                && draft != self.draft
                && self.sampler.reaches(&draft, self.sample, 2.5)
            {
                self.draft = draft;
                self.measure();
            }
        }
    }

    fn accept(&mut self, draft: Draft) -> bool {
        let is_as_good = match self.is_quick {
            true => self.sampler.keeps_hits(&draft, self.sample),
            false => self.sampler.reaches(&draft, self.sample, 1.0),
        };
        if is_as_good {
            self.draft = draft;
        }
        is_as_good
    }

    /// Tries to remove all parts, and then each half. The later half comes first, because its
    /// removal leaves the positions of the earlier parts unchanged.
    fn remove(&mut self, parts: &[Part]) {
        if parts.is_empty() || self.accept(self.draft.without(parts)) || parts.len() == 1 {
            return;
        }
        let (earlier, later) = parts.split_at(parts.len() / 2);
        self.remove(later);
        self.remove(earlier);
    }
}
