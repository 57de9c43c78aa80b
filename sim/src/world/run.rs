//! Runs one seed: generates its world, runs it and checks the history. A panic in the core is
//! caught and reported as a failure.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use verdict_page::Timeline;

use super::{PlanRemovals, RunOutcome, Seed, World, WorldOverrides, WorldPlan, panic_site};
use crate::faults::choices::{ChoiceLog, ChoiceSource};
use crate::faults::scripted::ScriptedFaults;
use crate::history::History;
use crate::oracles::{Account, Assessment, Oracle, Violation, assess_history, oracle_label};
use crate::trace::{Trace, hash_bytes};
use crate::{exit_codes, marks};

/// The text between the message of a panic and its source location.
const PANIC_SITE_LABEL: &str = "\n  panicked at ";

/// The reason why a run failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RunFailure {
    /// The core panicked: one of its invariants broke.
    Panic(String),
    /// The oracles reported violations.
    Violations(Vec<Violation>),
    /// Two runs of one seed differ.
    Nondeterminism {
        /// The first run's hash.
        first: u64,
        /// The second run's hash.
        second: u64,
    },
    /// The world could not be built.
    Setup(String),
}

impl RunFailure {
    /// Returns the source of the failure: an oracle such as `O1`, `panic`, `nondeterminism` or
    /// `setup`.
    #[must_use]
    pub fn found_by(&self) -> String {
        match self {
            Self::Panic(_) => "panic".to_owned(),
            Self::Setup(_) => "setup".to_owned(),
            Self::Nondeterminism { .. } => "nondeterminism".to_owned(),
            Self::Violations(found) => {
                found.first().map_or_else(String::new, |first| format!("O{}", first.oracle))
            }
        }
    }

    /// Like [`Self::found_by`], but names an oracle as a scenario does.
    pub(crate) fn name(&self) -> String {
        self.oracle()
            .and_then(Oracle::from_number)
            .map_or_else(|| self.found_by(), |oracle| oracle.name().to_owned())
    }

    /// Like [`Self::found_by`], with the name of the oracle.
    pub(crate) fn source(&self) -> String {
        self.oracle().map_or_else(|| self.found_by(), oracle_label)
    }

    /// Returns the oracle that reported the first violation.
    pub(crate) fn oracle(&self) -> Option<u8> {
        if let Self::Violations(found) = self { Some(found.first()?.oracle) } else { None }
    }

    /// Returns a text that two failures share if the same check of the same oracle reported their
    /// first violation, or if they are panics at the same source location.
    #[must_use]
    pub fn kind(&self) -> String {
        match self {
            Self::Violations(found) => found.first().map(Violation::kind).unwrap_or_default(),
            Self::Panic(what) | Self::Setup(what) => match what.rsplit_once(PANIC_SITE_LABEL) {
                Some((_, site)) => format!("panic at {site}"),
                None => {
                    let message = what.lines().next().unwrap_or_default();
                    format!("{}: {}", self.found_by(), message.replace(char::is_numeric, ""))
                }
            },
            Self::Nondeterminism { .. } => self.found_by(),
        }
    }

    /// Returns the process exit code for this kind of failure.
    #[must_use]
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Panic(_) | Self::Setup(_) => exit_codes::BROKEN,
            Self::Violations(found) if found.iter().all(Violation::is_liveness) => {
                exit_codes::LIVENESS
            }
            Self::Violations(_) => exit_codes::SAFETY,
            Self::Nondeterminism { .. } => exit_codes::NONDETERMINISM,
        }
    }
}

impl core::fmt::Display for RunFailure {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::Panic(what) => write!(f, "broken invariant: {what}"),
            Self::Setup(what) => write!(f, "setup failed: {what}"),
            Self::Nondeterminism { first, second } => {
                write!(f, "nondeterminism: two runs have the hashes {first:016x} and {second:016x}")
            }
            Self::Violations(found) => {
                for (index, violation) in found.iter().enumerate() {
                    if index > 0 {
                        writeln!(f)?;
                    }
                    // Further violations of an oracle usually have the same cause as its first.
                    if found[..index].iter().any(|earlier| earlier.oracle == violation.oracle) {
                        let what = violation.summary().to_owned();
                        write!(f, "{}", Violation { oracle: violation.oracle, what })?;
                    } else {
                        write!(f, "{violation}")?;
                    }
                }
                Ok(())
            }
        }
    }
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct RunResult {
    /// The failure, if any.
    pub failure: Option<RunFailure>,
    /// The trace hash.
    pub hash: u64,
    /// The number of inputs that nodes handled.
    pub inputs: u64,
    /// The number of requests that clients sent.
    pub operations: u64,
    /// The simulated duration.
    pub simulated: Duration,
    /// The number of broker starts.
    pub lives: u64,
    /// How often each mark was hit, in the order of `Mark::ALL`.
    pub marks: Vec<u64>,
    /// The scripted faults that never fired.
    pub unused_pins: Vec<String>,
    /// The trace lines, if they were stored.
    pub lines: Vec<String>,
    /// The timeline, if one was built.
    pub timeline: Option<Box<Timeline>>,
    /// The calls, faults, transitions and markers of the workload, and its records. It is built with the timeline.
    pub story: Option<String>,
    /// The roles of the brokers, if that story has several.
    pub placement: Option<String>,
    /// The faults without which the run passes, each with its time if that is known. Found with the timeline.
    pub causes: Vec<(String, Option<u64>)>,
    /// The choice log, if one was recorded.
    pub recording: Option<ChoiceLog>,
    /// What the run exercised and the oracles checked.
    pub account: Account,
}

/// Runs one seed.
#[must_use]
pub fn run_seed(seed: impl Into<Seed>, trace: Trace) -> RunResult {
    let Seed { number, given } = seed.into();
    run_world(|| {
        let mut choices = ChoiceSource::seeded(number);
        let plan = WorldPlan::draw(&mut choices, given);
        World::new(plan, choices, trace, ScriptedFaults::default())
    })
}

/// Runs one seed without the scripted checks at the end of its world.
pub(crate) fn run_without_checks(seed: Seed) -> RunResult {
    run_world(|| {
        let mut choices = ChoiceSource::seeded(seed.number);
        let mut plan = WorldPlan::draw(&mut choices, seed.given);
        plan.remove_checks();
        World::new(plan, choices, Trace::quiet(), ScriptedFaults::default())
    })
}

/// Runs one seed and records its choices.
#[must_use]
pub(crate) fn record_seed(seed: Seed, trace: Trace) -> RunResult {
    run_world(|| {
        let mut choices = ChoiceSource::seeded(seed.number);
        choices.record();
        let plan = WorldPlan::draw(&mut choices, seed.given);
        World::new(plan, choices, trace, ScriptedFaults::default())
    })
}

/// Replays a choice log with the given parts of the plan removed, and records the choices again.
#[must_use]
pub fn run_recorded(recording: &ChoiceLog, cuts: &PlanRemovals, trace: Trace) -> RunResult {
    run_world(|| {
        let mut choices = ChoiceSource::recorded(recording);
        choices.record();
        let plan = WorldPlan::draw(&mut choices, WorldOverrides::default()).without(cuts);
        World::new(plan, choices, trace, ScriptedFaults::default())
    })
}

/// Returns the plan that a choice log generates, with the given parts removed.
#[must_use]
pub(crate) fn recorded_plan(recording: &ChoiceLog, cuts: &PlanRemovals) -> WorldPlan {
    WorldPlan::draw(&mut ChoiceSource::recorded(recording), WorldOverrides::default()).without(cuts)
}

/// Returns whether a seed generates a cluster, that is, several brokers or a bucket.
#[must_use]
pub(crate) fn has_several_brokers(seed: Seed) -> bool {
    let brokers = WorldPlan::draw(&mut ChoiceSource::seeded(seed.number), seed.given).brokers;
    brokers.count > 1 || brokers.bucket
}

/// Returns a hash of a plan: its configuration, its clients and their operations, and its fault
/// rates.
#[must_use]
pub(crate) fn plan_hash(plan: &WorldPlan) -> u64 {
    hash_bytes(format!("{plan:?}").as_bytes())
}

/// Runs one seed and returns its history.
///
/// # Errors
///
/// Fails if the world cannot be built.
pub fn history_of(seed: impl Into<Seed>) -> Result<History, String> {
    let Seed { number, given } = seed.into();
    let mut choices = ChoiceSource::seeded(number);
    let plan = WorldPlan::draw(&mut choices, given);
    let mut world = World::new(plan, choices, Trace::quiet(), ScriptedFaults::default())?;
    world.run();
    Ok(world.outcome().history)
}

/// Runs a world and checks its history.
#[must_use]
pub fn run_world(make: impl FnOnce() -> Result<World, String>) -> RunResult {
    drive_world(make, World::run)
}

/// Builds a world, runs it to the end with `drive`, and checks its history.
pub(crate) fn drive_world(
    make: impl FnOnce() -> Result<World, String>,
    drive: impl FnOnce(&mut World),
) -> RunResult {
    marks::install();
    let _ = marks::take();
    panic_site::record();
    let mut world = match catch_unwind(AssertUnwindSafe(make)) {
        Ok(Ok(world)) => world,
        Ok(Err(why)) => return failed(RunFailure::Setup(why), marks::take()),
        Err(panic) => {
            return failed(RunFailure::Panic(panic_message(panic.as_ref())), marks::take());
        }
    };
    let panic = catch_unwind(AssertUnwindSafe(|| drive(&mut world))).err();
    let message = panic.map(|panic| {
        let env = &world.env;
        let text = panic_text(panic.as_ref());
        let events = env.cluster.as_ref().and_then(|cluster| cluster.bucket_events.about(text));
        let events = events
            .unwrap_or_else(|| crate::oracles::last_writes(&env.history, env.suspect_producer));
        panic_report(panic.as_ref(), &events)
    });
    let mut run = finished(world.outcome(), marks::take());
    if let Some(message) = message {
        run.failure = Some(RunFailure::Panic(message));
    }
    run
}

/// Returns the message of a panic that this thread has just caught, and its location if known.
pub(crate) fn panic_message(panic: &(dyn core::any::Any + Send)) -> String {
    panic_report(panic, "")
}

fn panic_report(panic: &(dyn core::any::Any + Send), events: &str) -> String {
    let site = panic_site::take().map(|site| format!("{PANIC_SITE_LABEL}{site}"));
    [panic_text(panic), events, &site.unwrap_or_default()].concat()
}

fn panic_text(panic: &(dyn core::any::Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied())
        .unwrap_or("panic with a non-string payload")
}

fn finished(mut outcome: RunOutcome, marks: Vec<u64>) -> RunResult {
    let Assessment { violations, account, .. } = assess_history(&outcome.history);
    RunResult {
        account,
        failure: (!violations.is_empty()).then_some(RunFailure::Violations(violations)),
        hash: outcome.trace.hash(),
        inputs: outcome.inputs,
        operations: outcome.operations,
        simulated: Duration::from_micros(outcome.simulated_us),
        lives: outcome.lives,
        marks,
        unused_pins: outcome.unused_pins,
        lines: outcome.trace.take_lines(),
        timeline: outcome.trace.take_timeline().map(Box::new),
        story: outcome.story,
        placement: outcome.placement,
        causes: Vec::new(),
        recording: outcome.choices.take_recording(),
    }
}

fn failed(failure: RunFailure, marks: Vec<u64>) -> RunResult {
    RunResult {
        failure: Some(failure),
        hash: 0,
        inputs: 0,
        operations: 0,
        simulated: Duration::ZERO,
        lives: 0,
        marks,
        unused_pins: Vec::new(),
        lines: Vec::new(),
        timeline: None,
        story: None,
        placement: None,
        causes: Vec::new(),
        recording: None,
        account: Account::default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn panic_kind(make: impl FnOnce() -> Result<World, String>) -> String {
        run_world(make).failure.expect("a panic should fail the run").kind()
    }

    #[test]
    fn panic_during_a_run_lists_the_last_requests() {
        let text =
            "title = 't'\n[[client]]\nkind = 'v2'\nid = 't'\nops = ['begin', 'send p0', 'commit']";
        let run =
            crate::scenario::Scenario::parse(text).unwrap().run_with(Trace::quiet(), |world| {
                world.run();
                panic!("planted");
            });
        let report = run.failure.unwrap().to_string();
        assert!(report.contains("EndTxn"), "{report}");
    }

    #[test]
    fn panics_at_one_site_have_the_same_kind() {
        let kind = |name: &str| panic_kind(|| panic!("no topic {name}"));
        assert_eq!(kind("orders"), kind("receipts"));
    }

    #[test]
    fn panics_at_different_sites_have_different_kinds() {
        let first = panic_kind(|| panic!("no topic"));
        assert_ne!(first, panic_kind(|| panic!("no topic")));
    }
}
