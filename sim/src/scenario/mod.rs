//! Scenarios: scripted runs that inject faults at named points and use the default for all other
//! choices.
//!
//! A scenario lists the coverage marks that it must hit. If it no longer hits them, or a scripted
//! fault no longer fires, it is *stale* and fails. Otherwise it would keep passing without testing
//! the behaviour that it is named after.

mod format;
mod members;
pub mod recorded_run;

use core::fmt;
use std::path::Path;

use verdict_core::marks::Mark;

pub use self::format::RecordedFailure;
use self::format::ScenarioFile;
use crate::choices::ChoiceSource;
use crate::clients::OpError;
#[deprecated]
#[doc(hidden)]
pub use crate::compat::scenario::*;
use crate::env::scripted_faults::{ScriptedFault, ScriptedFaults};
use crate::explore::{RunFailure, RunResult, run_seed, run_world};
use crate::scenario::recorded_run::RecordedRun;
use crate::trace::Trace;
use crate::world::{BrokerPlan, Plan, Seed, World, WorldOverrides, WorldSize, base_properties};

/// An error in loading a scenario.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScenarioError {
    /// The file cannot be read or parsed.
    File(String),
    /// An unknown coverage mark.
    Mark(String),
    /// An unknown world size.
    Size(String),
    /// An unknown kind of client.
    Client(String),
    /// An invalid fault.
    Fault(String),
    /// An invalid client operation.
    Op(OpError),
    /// `expect` is neither `pass` nor `violates On`.
    Expect(String),
}

impl fmt::Display for ScenarioError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(why) => write!(f, "{why}"),
            Self::Mark(name) => write!(f, "unknown coverage mark \"{name}\""),
            Self::Size(name) => {
                write!(f, "unknown world size \"{name}\": expected small, medium or large")
            }
            Self::Client(kind) => write!(f, "unknown client kind \"{kind}\""),
            Self::Fault(text) => write!(f, "invalid fault: {text}"),
            Self::Op(error) => write!(f, "{error}"),
            Self::Expect(text) => write!(
                f,
                "invalid expect value \"{text}\": expected \"pass\" or \"violates O<number>\""
            ),
        }
    }
}

impl core::error::Error for ScenarioError {}

impl From<OpError> for ScenarioError {
    fn from(error: OpError) -> Self {
        Self::Op(error)
    }
}

/// The expected result of a scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpectedResult {
    /// The run has no failure.
    Pass,
    /// The oracle with this number reports a violation.
    Violates(u8),
}

/// A parsed scenario file.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// A one-sentence description.
    pub title: String,
    /// The expected result.
    pub expect: ExpectedResult,
    /// The marks that must be hit.
    pub marks: Vec<Mark>,
    /// The marks that must be hit an exact number of times.
    pub counts: Vec<(Mark, u64)>,
    /// The recorded run, if the file contains one.
    pub recorded: Option<RecordedRun>,
    file: ScenarioFile,
    scripted_faults: Vec<ScriptedFault>,
}

impl Scenario {
    /// Parses a scenario.
    ///
    /// # Errors
    ///
    /// Fails if the text is not a valid scenario.
    pub fn parse(text: &str) -> Result<Self, ScenarioError> {
        let file: ScenarioFile =
            toml::from_str(text).map_err(|error| ScenarioError::File(error.to_string()))?;
        let expect = match file.expect.as_str() {
            "pass" => ExpectedResult::Pass,
            other => ExpectedResult::Violates(
                other
                    .strip_prefix("violates O")
                    .and_then(|number| number.parse().ok())
                    .ok_or_else(|| ScenarioError::Expect(other.to_owned()))?,
            ),
        };
        if let Some(size) = file.size.as_deref().filter(|size| WorldSize::from_name(size).is_none())
        {
            return Err(ScenarioError::Size(size.to_owned()));
        }
        file.make_clients()?;
        let (pins, marks) = (file.make_scripted_faults()?, file.make_marks()?);
        let counts = file.make_counts()?;
        let recorded = file.recorded.as_ref().map(RecordedRun::from_table).transpose();
        let recorded = recorded.map_err(ScenarioError::File)?;
        Ok(Self {
            title: file.title.clone(),
            expect,
            marks,
            counts,
            recorded,
            file,
            scripted_faults: pins,
        })
    }

    /// Reads and parses a scenario file.
    ///
    /// # Errors
    ///
    /// Fails if the file cannot be read or is not a valid scenario.
    pub fn load(path: &Path) -> Result<Self, ScenarioError> {
        let text = std::fs::read_to_string(path)
            .map_err(|error| ScenarioError::File(format!("{}: {error}", path.display())))?;
        Self::parse(&text)
    }

    /// Runs the scenario.
    #[must_use]
    pub fn run(&self, trace: Trace) -> RunResult {
        if let Some(recorded) = &self.recorded {
            return recorded.run(trace);
        }
        if self.file.explored {
            return run_seed(self.seed().unwrap_or(Seed::from(0)), trace);
        }
        run_world(|| {
            let choices =
                self.file.seed.map_or_else(ChoiceSource::all_default, ChoiceSource::seeded);
            let cluster = &self.file.cluster;
            let mut properties = base_properties();
            let pipeline = self.file.has_members();
            if pipeline {
                properties.extend(members::properties(cluster.session_ms));
            }
            properties.extend(cluster.properties.clone());
            let plan = Plan {
                properties,
                parts: self.file.parts(),
                groups: cluster.groups + u16::from(pipeline),
                clients: self.file.make_clients().map_err(|error| error.to_string())?,
                work_us: cluster.work_ms * 1_000,
                pipeline,
                late_groups: cluster.late_groups,
                timeout_ms: cluster.timeout_ms,
                brokers: BrokerPlan {
                    count: cluster.brokers,
                    of_old: cluster.legacy_brokers.clone(),
                    first_leader: 0,
                    asked: cluster.discover_leaders || cluster.bucket,
                    bucket: cluster.bucket,
                },
                ..Plan::dull()
            };
            World::new(plan, choices, trace, ScriptedFaults::new(self.scripted_faults.clone()))
        })
    }

    /// Returns the file's seed, with the world overrides from the file.
    #[must_use]
    pub fn seed(&self) -> Option<Seed> {
        let size = self.file.size.as_deref().and_then(WorldSize::from_name);
        let (os, bucket) = (Some(self.file.os), Some(self.file.bucket));
        self.file.seed.map(|number| Seed { number, given: WorldOverrides { size, os, bucket } })
    }

    /// Returns the failure that the run originally had, if the file records one.
    #[must_use]
    pub const fn found(&self) -> Option<&RecordedFailure> {
        self.file.found.as_ref()
    }

    /// Returns whether the whole world is generated from `seed`.
    #[must_use]
    pub const fn is_explored(&self) -> bool {
        self.file.explored
    }

    /// Returns the differences between a recorded run's file and this replay: the commit, the
    /// configuration hash, the trace hash and marks that were not hit. They are not failures.
    #[must_use]
    pub fn differences(&self, commit: &str, run: &RunResult) -> Vec<String> {
        let (Some(table), Some(recorded)) = (&self.file.recorded, &self.recorded) else {
            return Vec::new();
        };
        let mut found = Vec::new();
        if let Some(on) = self.file.found.as_ref().map(|found| &found.commit)
            && on != commit
        {
            found.push(format!("recorded on commit {on}, this is {commit}"));
        }
        let config = recorded.config();
        if table.config != config {
            found.push(format!(
                "the configuration hash was {} when recorded and is now {config}",
                table.config
            ));
        }
        let hash = format!("{:016x}", run.hash);
        if table.hash != hash {
            found
                .push(format!("the trace hash was {} when recorded and is now {hash}", table.hash));
        }
        found.extend(self.missed(run).map(|mark| format!("the mark {} was not hit", mark.name())));
        found
    }

    fn missed(&self, run: &RunResult) -> impl Iterator<Item = &Mark> {
        self.marks.iter().filter(|&&mark| run.marks.get(mark as usize) == Some(&0))
    }

    /// Returns the reason why a run does not meet this scenario's expectations, or `None` if it
    /// does.
    #[must_use]
    pub fn complaint(&self, run: &RunResult) -> Option<String> {
        match (self.expect, &run.failure) {
            (ExpectedResult::Pass, Some(failure)) => return Some(failure.to_string()),
            (ExpectedResult::Violates(oracle), Some(RunFailure::Violations(found)))
                if found.iter().any(|violation| violation.oracle == oracle) => {}
            (ExpectedResult::Violates(oracle), found) => {
                return Some(format!(
                    "expected a violation of O{oracle}, found: {}",
                    found.as_ref().map_or("nothing".to_owned(), ToString::to_string)
                ));
            }
            (ExpectedResult::Pass, None) => {}
        }
        if let Some(pin) = run.unused_pins.first() {
            return Some(format!("stale: the fault at {pin} never fired"));
        }
        let hits = |mark: Mark| run.marks.get(mark as usize).copied().unwrap_or(0);
        if let Some(&(mark, count)) = self.counts.iter().find(|&&(mark, count)| hits(mark) != count)
        {
            return Some(format!(
                "stale: the mark {} was hit {} times, expected {count}",
                mark.name(),
                hits(mark)
            ));
        }
        if self.recorded.is_some() {
            // Recorded choices go out of step as soon as the broker performs one more file
            // operation, so missed marks are not a failure.
            return None;
        }
        self.missed(run).next().map(|mark| format!("stale: the mark {} was not hit", mark.name()))
    }
}
