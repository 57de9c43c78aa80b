//! Recorded runs: a failing run saved as a file that any build can replay.
//!
//! The file is a scenario file with a `[recorded]` table, which has the hash of the run's trace. On
//! another commit the same choices may generate a different run, and the file is then stale.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::faults::choices::ChoiceLog;
use crate::marks::names_hit;
use crate::scenario::{RecordedFailure, Scenario};
use crate::trace::Trace;
use crate::world::run::{
    RunFailure, RunResult, plan_hash, record_seed, recorded_plan, run_recorded,
};
use crate::world::{PlanRemovals, Seed};

/// A run that can be replayed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordedRun {
    /// The choice log.
    pub choices: ChoiceLog,
    /// The parts of the plan that shrinking removed.
    pub cuts: PlanRemovals,
}

/// The `[recorded]` table of a file.
#[derive(Clone, Debug, Deserialize, Serialize, PartialEq, Eq)]
#[serde(deny_unknown_fields)]
pub struct RecordedTable {
    /// The hash of the plan that the choices generate.
    pub config: String,
    /// The hash of the run's trace.
    pub hash: String,
    /// The number of remaining client operations and faults.
    pub steps: u64,
    /// The parts of the plan that shrinking removed.
    #[serde(default)]
    pub cuts: Vec<String>,
    /// The marks that the run hits.
    #[serde(default)]
    pub marks: Vec<String>,
    /// The choices, by choice stream.
    pub choices: BTreeMap<String, String>,
}

/// The serialized form of a recorded run.
#[derive(Clone, Debug, Serialize)]
struct RecordedFile {
    title: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    marks: Vec<String>,
    seed: Option<u64>,
    found: Option<RecordedFailure>,
    recorded: RecordedTable,
}

impl RecordedRun {
    /// Runs a seed and records its choices.
    #[must_use]
    pub fn of_seed(seed: impl Into<Seed>) -> (Self, RunResult) {
        let mut run = record_seed(seed.into(), Trace::quiet());
        let choices = run.recording.take().unwrap_or_default();
        (Self { choices, cuts: PlanRemovals::default() }, run)
    }

    /// Replays the run.
    #[must_use]
    pub fn run(&self, trace: Trace) -> RunResult {
        run_recorded(&self.choices, &self.cuts, trace)
    }

    /// Returns the number of steps: planned client operations that were not removed, plus faults
    /// that fired.
    #[must_use]
    pub fn steps(&self) -> usize {
        recorded_plan(&self.choices, &self.cuts).size() + self.choices.faults()
    }

    /// Returns the hash of the run's plan.
    #[must_use]
    pub fn config(&self) -> String {
        format!("{:016x}", plan_hash(&recorded_plan(&self.choices, &self.cuts)))
    }

    /// Builds a recorded run from a `[recorded]` table.
    ///
    /// # Errors
    ///
    /// Returns a message if an entry of `choices` or `cuts` is invalid.
    pub(crate) fn from_table(table: &RecordedTable) -> Result<Self, String> {
        let choices = ChoiceLog::from_texts(&table.choices).map_err(|error| error.to_string())?;
        let cuts = PlanRemovals::from_texts(&table.cuts).ok_or("invalid entry in recorded.cuts")?;
        Ok(Self { choices, cuts })
    }

    /// Builds the `[recorded]` table for this run.
    #[must_use]
    pub fn to_table(&self, run: &RunResult) -> RecordedTable {
        RecordedTable {
            config: self.config(),
            hash: format!("{:016x}", run.hash),
            steps: self.steps() as u64,
            cuts: self.cuts.to_texts(),
            marks: names_hit(&run.marks),
            choices: self.choices.to_texts(),
        }
    }

    /// Serializes the run and its failure as TOML.
    ///
    /// # Errors
    ///
    /// Fails if serialization fails.
    pub fn to_file(
        &self,
        seed: Option<u64>,
        run: &RunResult,
        failure: &RunFailure,
        commit: &str,
    ) -> Result<String, toml::ser::Error> {
        let by = failure.found_by();
        let origin =
            seed.map_or_else(|| "a recorded run".to_owned(), |seed| format!("seed {seed}"));
        let plan = recorded_plan(&self.choices, &self.cuts);
        let faults = plan.profile.enabled().map(|(fault, rate)| {
            format!("{} {rate}", fault.row().recorded_as.unwrap_or(fault.name()))
        });
        toml::to_string_pretty(&RecordedFile {
            title: format!("{origin}: found by {}", failure.source()),
            marks: Vec::new(),
            seed,
            found: Some(RecordedFailure {
                by,
                what: failure.to_string(),
                commit: commit.to_owned(),
                faults: faults.collect(),
            }),
            recorded: self.to_table(run),
        })
    }

    /// Serializes the run as a replacement for the scenario `kept`, preserving its title, its
    /// required marks and its original failure.
    ///
    /// # Errors
    ///
    /// Fails if serialization fails.
    pub(crate) fn to_kept_file(
        &self,
        kept: &Scenario,
        run: &RunResult,
    ) -> Result<String, toml::ser::Error> {
        toml::to_string_pretty(&RecordedFile {
            title: kept.title.clone(),
            marks: kept.marks.iter().map(|mark| mark.name().to_owned()).collect(),
            seed: None,
            found: kept.found().cloned(),
            recorded: self.to_table(run),
        })
    }
}
