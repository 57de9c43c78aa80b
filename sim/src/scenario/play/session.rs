//! A world that the user is driving, and the steps that led to its current state.

use std::panic::{AssertUnwindSafe, catch_unwind};

use serde_json::{Value, json};

use super::catalogue::ENTRIES;
use super::{BUILT_IN, PlayError, save};
use crate::faults::{Action, Fault};
use crate::marks;
use crate::scenario::step::Step;
use crate::scenario::{Scenario, ScenarioError, step};
use crate::trace::Trace;
use crate::world::run::{RunFailure, panic_message};
use crate::world::{BrokerProfile, World};

/// The maximum number of steps. Each step replays all earlier ones for the oracles.
const MAX_STEPS: usize = 2_000;

/// A session. Coverage marks are counted per thread, so a thread can have only one at a time.
pub(super) struct Session {
    /// The scenario as one run, with its defaults stated.
    source: String,
    is_built_in: bool,
    scenario: Scenario,
    steps: Vec<Step>,
    /// The indexes of the steps that the session took by itself.
    automatic: Vec<usize>,
    /// The menu entry that is open, in the form that [`Self::of_menu`] takes.
    selection: String,
    /// The state after all steps, or before the last one if that one panicked.
    world: World,
    last_step_panicked: bool,
    /// The result of the oracles if the run is completed without further steps.
    failure: Option<RunFailure>,
}

/// Builds the world after the given steps.
fn replay(scenario: &Scenario, steps: &[Step]) -> Result<World, PlayError> {
    let _ = marks::take();
    let mut world = scenario.world(Trace::quiet().with_timeline()).map_err(PlayError::Scenario)?;
    catch_unwind(AssertUnwindSafe(|| step::start(&mut world, steps)))
        .map_err(|panic| PlayError::Step(RunFailure::Panic(panic_message(&*panic)).to_string()))?
        .map_err(|stale| PlayError::Step(format!("stale: {stale}")))?;
    if !world.is_working() {
        return Err(PlayError::Scenario("the brokers failed to create the topic".to_owned()));
    }
    Ok(world)
}

/// Returns the text of a scenario without the keys that repeat its run, and with its start and its broker.
fn single_run(text: &str, profile: Option<BrokerProfile>) -> Result<String, PlayError> {
    let invalid = |error: ScenarioError| PlayError::Scenario(error.to_string());
    let original = Scenario::parse(text).map_err(invalid)?;
    if original.is_generated() {
        return Err(PlayError::Generated);
    }
    let mut file: toml::Table = text.parse().expect("a scenario is a TOML table");
    original.state_defaults_in(&mut file);
    profile.inspect(|profile| profile.select_in(&mut file));
    file.retain(|key, _| !["runs", "min_reached", "expect_on_server"].contains(&key));
    let faults = file.get_mut("fault").and_then(toml::Value::as_array_mut).into_iter().flatten();
    for (fault, nth) in
        faults.filter_map(toml::Value::as_table_mut).zip(original.telling_occurrences())
    {
        if fault.remove("within").is_some() {
            fault.insert("nth".to_owned(), (nth as i64).into());
        }
    }
    Ok(file.to_string())
}

impl Session {
    /// Starts a session at the end of the scenario's steps, if it has any. Without a source, it has the
    /// built-in world. The brokers have the profile, if there is one.
    pub(super) fn new(
        source: Option<&str>,
        profile: Option<BrokerProfile>,
    ) -> Result<Self, PlayError> {
        let is_built_in = source.is_none();
        let source = single_run(source.unwrap_or(BUILT_IN), profile)?;
        let scenario =
            Scenario::parse(&source).map_err(|error| PlayError::Scenario(error.to_string()))?;
        let steps = scenario.steps().to_vec();
        replay(&scenario, &steps)?;
        let mut session = Self {
            source,
            is_built_in,
            world: replay(&scenario, &[])?,
            scenario,
            steps: Vec::new(),
            automatic: Vec::new(),
            selection: String::new(),
            last_step_panicked: false,
            failure: None,
        };
        for step in steps {
            if session.next_housekeeping().as_ref() == Some(&step) {
                session.automatic.push(session.steps.len());
            }
            session.apply(step)?;
        }
        session.check();
        Ok(session)
    }

    pub(super) fn broker(&self) -> String {
        self.scenario.broker()
    }

    /// Opens `NAME` or `NAME protected` from the catalogue, or the built-in world for no name.
    pub(super) fn of_menu(
        selection: &str,
        profile: Option<BrokerProfile>,
    ) -> Result<Self, PlayError> {
        let name = selection.trim_end_matches(" protected");
        let entry = ENTRIES.iter().find(|entry| entry.name == name);
        if entry.is_none() && !selection.is_empty() {
            return Err(PlayError::Scenario(format!("the catalogue has no entry {name:?}")));
        }
        let source = entry.map(|entry| entry.scenario(name != selection));
        let mut session = Self::new(source.as_deref(), profile)?;
        selection.clone_into(&mut session.selection);
        session.run_housekeeping();
        Ok(session)
    }

    /// Completes the writes that hold no records. Before the first step, it also waits until the
    /// brokers serve. These are ordinary steps in a saved scenario.
    pub(super) fn run_housekeeping(&mut self) {
        const STEPS_MAX: usize = 300;
        let before = self.steps.len();
        while self.steps.len() < before + STEPS_MAX && !self.last_step_panicked {
            let Some(step) = self.next_housekeeping() else { break };
            if self.apply(step).is_err() {
                break;
            }
            self.automatic.push(self.steps.len() - 1);
        }
        if self.steps.len() > before {
            self.check();
        }
    }

    fn next_housekeeping(&self) -> Option<Step> {
        let is_starting =
            self.steps.len() == self.automatic.len() && !self.world.serves_every_partition();
        let wait = Step::Fault {
            action: Action { us: 5_000, ..Action::of(Fault::AdvanceClock) },
            target: String::new(),
        };
        self.world.next_housekeeping(is_starting).map(Step::Deliver).or(is_starting.then_some(wait))
    }

    /// Undoes the user's last step.
    pub(super) fn undo(&mut self) -> Result<(), PlayError> {
        let kept = self.chosen_steps().count().checked_sub(1);
        self.rewind(kept.ok_or_else(|| PlayError::Step("there is no step to undo".to_owned()))?)
    }

    /// Returns the indexes of the user's steps.
    fn chosen_steps(&self) -> impl Iterator<Item = usize> {
        (0..self.steps.len()).filter(|index| self.automatic.binary_search(index).is_err())
    }

    /// Applies a step. A step that makes the core panic is kept, so that the run can be saved.
    pub(super) fn step(&mut self, text: &str) -> Result<(), PlayError> {
        let step = text.parse::<Step>().map_err(|error| PlayError::Step(error.to_string()))?;
        self.apply(step)?;
        self.check();
        Ok(())
    }

    fn apply(&mut self, step: Step) -> Result<(), PlayError> {
        if self.last_step_panicked {
            return Err(PlayError::Step("the last step broke an invariant; undo it".to_owned()));
        }
        if self.steps.len() >= MAX_STEPS {
            return Err(PlayError::Step(format!("a run is limited to {MAX_STEPS} steps")));
        }
        match catch_unwind(AssertUnwindSafe(|| step.apply(&mut self.world))) {
            Ok(result) => result.map_err(|error| PlayError::Step(error.to_string()))?,
            Err(_) => {
                // `check` reproduces the panic and reports its message.
                self.world = replay(&self.scenario, &self.steps)?;
                self.last_step_panicked = true;
            }
        }
        self.steps.push(step);
        Ok(())
    }

    /// Undoes all steps after the first `count`.
    pub(super) fn rewind(&mut self, count: usize) -> Result<(), PlayError> {
        let Some(count) = self.chosen_steps().nth(count) else {
            return Err(PlayError::Step(format!("there is no step after step {count}")));
        };
        self.automatic.retain(|index| *index < count);
        self.world = replay(&self.scenario, &self.steps[..count])?;
        self.steps.truncate(count);
        self.last_step_panicked = false;
        self.check();
        Ok(())
    }

    /// Runs the oracles. Most of them need the final logs, so a second world repeats the steps and
    /// runs to the end.
    fn check(&mut self) {
        let mut stale = None;
        let run = marks::without_counting(|| {
            self.scenario.without_checks().run_with(Trace::quiet(), |world| {
                stale = step::run(world, &self.steps).err();
            })
        });
        let diverged = stale.map(|stale| RunFailure::Setup(format!("the replay differs: {stale}")));
        self.failure = diverged.or(run.failure);
    }

    /// Returns the failure, unless it may still lie ahead.
    fn past_failure(&self) -> Option<&RunFailure> {
        self.failure.as_ref().filter(|_| self.last_step_panicked || self.world.has_played_out())
    }

    /// Returns the state that the page shows.
    pub(super) fn state(&self) -> Value {
        let failures: Vec<String> = match &self.failure {
            Some(RunFailure::Violations(all)) => all.iter().map(ToString::to_string).collect(),
            other => other.iter().map(ToString::to_string).collect(),
        };
        let menu = ENTRIES.map(
            |entry| json!({ "name": entry.name, "protection": entry.protection, "faults": entry.faults() }),
        );
        json!({
            "menu": menu,
            "selection": self.selection,
            "title": self.scenario.title,
            "broker": self.broker(),
            "is_built_in": self.is_built_in,
            "steps": self.chosen_steps().map(|at| self.steps[at].to_string()).collect::<Vec<_>>(),
            "failures": failures,
            "has_failed": self.past_failure().is_some(),
            "waiting_faults": Vec::from_iter(self.world.env.scripted_faults.waiting().map(|text| self.scenario.names().apply(text))),
            "world": self.world.view(),
        })
    }

    /// Returns the timeline page of the run so far.
    pub(super) fn timeline_page(&self, is_condensed: bool) -> String {
        let mut timeline = self.world.timeline_so_far(is_condensed);
        timeline.title.clone_from(&self.scenario.title);
        if let Some(failure) = self.past_failure() {
            timeline.add_violation(failure.name(), failure.to_string());
        }
        timeline.is_unfinished = true;
        verdict_page::render(&timeline)
    }

    /// Returns a scenario that replays the session.
    pub(super) fn save(&self) -> Result<String, PlayError> {
        marks::without_counting(|| {
            save::scenario_text(&self.source, &self.steps, self.failure.as_ref())
        })
    }
}
