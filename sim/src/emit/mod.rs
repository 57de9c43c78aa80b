//! Converts a recorded run to a scenario.
//!
//! A recorded run locates a fault by counting random choices, so any additional file operation moves
//! it. A scenario ties the fault to a named event instead. The two runs are never identical, because
//! a scenario has default latencies and its own readers. The conversion is therefore a search: it
//! tries the events near each fault until a run of the scenario has the same result, and then
//! removes what that result does not need.

mod draft;
mod placement;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use toml::{Table, Value};
use verdict_collections::IndirectSort;
use verdict_core::marks::Mark;

use self::draft::Draft;
use self::placement::Placements;
use crate::choices::ChoiceSource;
use crate::env::scripted_faults::ScriptedFaults;
use crate::explore::{RunFailure, RunResult, drive_world, plan_of};
use crate::marks::names_hit;
use crate::scenario::Scenario;
use crate::scenario::recorded_run::RecordedRun;
use crate::trace::Trace;
use crate::world::fault_log::FaultLog;
use crate::world::{Plan, World, WorldOverrides};

/// The maximum number of scenarios that the search tries.
const ATTEMPTS_MAX: u32 = 4_000;
/// The number of attempts before the search also tries scenarios with a `seed`. Those can depend on
/// latencies and on the data that a crash discards, but they are less stable.
const UNSEEDED_ATTEMPTS: u32 = 300;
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

/// No scenario reproduces the result of a recorded run.
#[derive(Debug, thiserror::Error)]
#[error("{}{}", attempts_text(*attempts), omitted_text(omitted))]
#[non_exhaustive]
pub struct NotExpressible {
    attempts: u32,
    /// The parts of the run that the scenarios lack.
    omitted: Vec<String>,
}

fn attempts_text(attempts: u32) -> String {
    match attempts {
        0 => "the run has no producer that a scenario can express".to_owned(),
        _ => format!("none of {attempts} placements of the faults had the same result"),
    }
}

fn omitted_text(omitted: &[String]) -> String {
    match omitted {
        [] => String::new(),
        _ => format!("; the conversion left out {}", omitted.join(", ")),
    }
}

/// Returns the text of a scenario that has been run and has reproduced `goal`.
pub fn scenario_text(
    recorded: &RecordedRun,
    goal: Goal<'_>,
    title: &str,
    time_is_up: &dyn Fn() -> bool,
) -> Result<String, NotExpressible> {
    let plan = plan_of(&recorded.choices, &recorded.cuts);
    let mut omitted = Vec::new();
    let workload = Draft::of_plan(&plan, &mut omitted);
    let faults = placement::of_log(&fault_log(recorded), &plan, &workload, &mut omitted);
    let head = Table::from_iter([("title".to_owned(), title.into())]);
    let search = Search { goal, head, time_is_up };
    let found = search.place_faults(&workload, &faults).map_err(|attempts| {
        omitted.order_by(Ord::cmp);
        omitted.dedup();
        NotExpressible { attempts, omitted }
    })?;
    let simplified = search.simplify(found);
    let comment = if time_is_up() { TIME_LIMIT_COMMENT } else { "" };
    Ok(format!("{comment}{}", search.finish(&simplified)))
}

fn fault_log(recorded: &RecordedRun) -> FaultLog {
    let mut log = FaultLog::default();
    let make = || {
        let mut choices = ChoiceSource::recorded(&recorded.choices);
        choices.record();
        let plan = Plan::draw(&mut choices, WorldOverrides::default()).without(&recorded.cuts);
        World::new(plan, choices, Trace::quiet(), ScriptedFaults::default())
    };
    drive_world(make, |world| world.run_with_fault_log(&mut log));
    log
}

struct Search<'a> {
    goal: Goal<'a>,
    head: Table,
    time_is_up: &'a dyn Fn() -> bool,
}

impl Search<'_> {
    /// Runs the text of a draft. Returns `None` if the parser rejects it, for example because an
    /// action cannot apply at its trigger.
    fn run(&self, draft: &Draft) -> Option<RunResult> {
        Scenario::parse(&draft.to_toml(&self.head)).ok().map(|it| it.run(Trace::quiet()))
    }

    fn reproduces(&self, draft: &Draft) -> bool {
        let Some(run) = self.run(draft).filter(|run| run.unused_pins.is_empty()) else {
            return false;
        };
        match (self.goal, &run.failure) {
            (Goal::Failure(wanted), Some(found)) => wanted.kind() == found.kind(),
            (Goal::Marks(marks), None) => marks.iter().all(|&mark| run.marks[mark as usize] > 0),
            _ => false,
        }
    }

    /// Returns the first draft that reproduces the goal, or the number of attempts.
    fn place_faults(&self, workload: &Draft, faults: &[Placements]) -> Result<Draft, u32> {
        let mut random = Xoshiro256PlusPlus::seed_from_u64(1);
        if workload.producers.is_empty() {
            return Err(0);
        }
        let unseeded = if faults.is_empty() { 1 } else { UNSEEDED_ATTEMPTS };
        for attempt in 0..ATTEMPTS_MAX {
            let mut draft = workload.clone();
            draft.seed = (attempt >= unseeded && (faults.is_empty() || attempt % 2 == 0))
                .then(|| random.random_range(0..1_000_000));
            for fault in faults {
                // A fault can be a consequence of another, such as a restart after a failed sync.
                if attempt == 0 || random.random_range(0..8) > 0 {
                    fault.apply(&mut draft, (attempt > 0).then_some(&mut random));
                }
            }
            if self.reproduces(&draft) {
                return Ok(draft);
            }
            if (self.time_is_up)() {
                return Err(attempt + 1);
            }
        }
        Err(ATTEMPTS_MAX)
    }

    /// Removes each part of a draft that the goal does not need. Removing one part can make another
    /// unnecessary, so the passes repeat until nothing changes.
    fn simplify(&self, mut draft: Draft) -> Draft {
        loop {
            let before = draft.to_toml(&self.head);
            self.remove_each(&mut draft, |draft| &mut draft.faults);
            self.remove_each(&mut draft, |draft| &mut draft.producers);
            for producer in 0..draft.producers.len() {
                self.remove_each(&mut draft, |draft| &mut draft.producers[producer].ops);
            }
            self.remove_each(&mut draft, |draft| &mut draft.properties);
            let unseeded = Draft { seed: None, ..draft.clone() };
            if draft.seed.is_some() && self.reproduces(&unseeded) {
                draft = unseeded;
            }
            if draft.to_toml(&self.head) == before {
                return draft;
            }
        }
    }

    fn remove_each<T>(&self, draft: &mut Draft, list: impl Fn(&mut Draft) -> &mut Vec<T>) {
        for index in (0..list(draft).len()).rev().take_while(|_| !(self.time_is_up)()) {
            let mut smaller = draft.clone();
            list(&mut smaller).remove(index);
            if self.reproduces(&smaller) {
                *draft = smaller;
            }
        }
    }

    /// Returns the text with its required marks. For a failure, they are the marks that the
    /// scenario hits only because of its faults.
    fn finish(&self, draft: &Draft) -> String {
        let hit = |draft| self.run(draft).map(|run| names_hit(&run.marks)).unwrap_or_default();
        let marks: Vec<String> = match self.goal {
            Goal::Marks(marks) => marks.iter().map(|mark| mark.name().to_owned()).collect(),
            Goal::Failure(_) => {
                let without_faults = Draft { faults: Vec::new(), ..draft.clone() };
                let usual = hit(&without_faults);
                hit(draft).into_iter().filter(|mark| !usual.contains(mark)).collect()
            }
        };
        let mut head = self.head.clone();
        head.extend((!marks.is_empty()).then(|| ("marks".to_owned(), Value::from(marks))));
        draft.to_toml(&head)
    }
}
