//! Writes a session as a scenario: the original scenario plus the steps.
//!
//! The steps change the run, so the original expectations may no longer hold. Those that do not are
//! omitted, as are the faults that no longer fire. The result is verified by running it.

use core::fmt::Write as _;

use toml::{Table, Value};

use super::PlayError;
use crate::scenario::Scenario;
use crate::scenario::step::Step;
use crate::trace::Trace;
use crate::world::run::{RunFailure, RunResult};

/// The start of a saved title. The original title describes the run without the steps.
const TITLE_PREFIX: &str = "Played by hand, starting from: ";

/// A scenario file that is being written.
#[derive(Clone)]
struct Draft<'a> {
    table: Table,
    steps: &'a [Step],
    /// The result of the session, which the replay must have too.
    failure: Option<&'a RunFailure>,
}

fn failed(cause: impl core::fmt::Display) -> PlayError {
    PlayError::Scenario(format!("failed to save the run: {cause}"))
}

impl Draft<'_> {
    /// Returns the text, with the title first and one step per line.
    fn text(&self) -> Result<String, PlayError> {
        let mut text = String::new();
        let mut rest = self.table.clone();
        // Writing to a string cannot fail.
        for key in ["title", "expect", "marks"] {
            if let Some(value) = rest.remove(key) {
                let _ = writeln!(text, "{key} = {value}");
            }
        }
        text.push_str("steps = [\n");
        for step in self.steps {
            let _ = writeln!(text, "    {},", Value::from(step.to_string()));
        }
        Ok(format!("{text}]\n\n{}", toml::to_string(&rest).map_err(failed)?))
    }

    fn run(&self) -> Result<(Scenario, RunResult), PlayError> {
        let scenario = Scenario::parse(&self.text()?).map_err(failed)?;
        let run = scenario.run(Trace::quiet());
        Ok((scenario, run))
    }

    fn take_array(&mut self, key: &str) -> Vec<Value> {
        match self.table.remove(key) {
            Some(Value::Array(entries)) => entries,
            _ => Vec::new(),
        }
    }

    fn with_array(&self, key: &str, entries: Vec<Value>) -> Self {
        let mut draft = self.clone();
        draft.table.remove(key);
        if !entries.is_empty() {
            draft.table.insert(key.to_owned(), Value::Array(entries));
        }
        draft
    }

    /// Removes the faults that have no effect on the run.
    fn remove_unused_faults(&mut self) -> Result<(), PlayError> {
        let (_, mut run) = self.run()?;
        let mut faults = self.take_array("fault");
        for at in (0..faults.len()).rev() {
            if run.unused_pins.is_empty() {
                break;
            }
            let mut fewer = faults.clone();
            fewer.remove(at);
            let (_, other) = self.with_array("fault", fewer.clone()).run()?;
            if other.hash == run.hash && other.unused_pins.len() < run.unused_pins.len() {
                (faults, run) = (fewer, other);
            }
        }
        *self = self.with_array("fault", faults);
        Ok(())
    }

    /// Adds those of the expectations that the run meets.
    fn add_expectations(&mut self, key: &str, expectations: Vec<Value>) -> Result<(), PlayError> {
        let mut met = Vec::new();
        for expectation in expectations {
            let (scenario, run) = self.with_array(key, vec![expectation.clone()]).run()?;
            if run.failure.as_ref() == self.failure && scenario.complaint(&run).is_none() {
                met.push(expectation);
            }
        }
        *self = self.with_array(key, met);
        Ok(())
    }
}

/// Returns a comment for each key that has fewer entries than in the original scenario.
fn omission_comments(original: &Table, saved: &Table) -> String {
    let comments = ["marks", "counts", "check", "fault"].map(|key| {
        let entries = |table: &Table| match table.get(key) {
            Some(Value::Array(entries)) => entries.len(),
            Some(Value::Table(entries)) => entries.len(),
            _ => 0,
        };
        match entries(original) - entries(saved) {
            0 => String::new(),
            omitted => format!("# Omitted {omitted} of the original scenario's `{key}` entries.\n"),
        }
    });
    comments.concat()
}

/// Returns the scenario for a session whose run ends with `failure`.
pub(super) fn scenario_text(
    source: &str,
    steps: &[Step],
    failure: Option<&RunFailure>,
) -> Result<String, PlayError> {
    let original: Table = source.parse().map_err(failed)?;
    let mut draft = Draft { table: original.clone(), steps, failure };
    let marks = draft.take_array("marks");
    let checks = draft.take_array("check");
    for key in ["steps", "expect", "counts", "found", "oracle"] {
        draft.table.remove(key);
    }
    if let Some(Value::String(title)) = draft.table.get_mut("title")
        && !title.starts_with(TITLE_PREFIX)
    {
        title.insert_str(0, TITLE_PREFIX);
    }
    if let Some(violations @ RunFailure::Violations(_)) = failure {
        let expect = format!("violates {}", violations.name());
        draft.table.insert("expect".to_owned(), expect.into());
    }
    draft.remove_unused_faults()?;
    draft.add_expectations("marks", marks)?;
    draft.add_expectations("check", checks)?;
    let (scenario, run) = draft.run()?;
    if run.failure.as_ref() != failure {
        return Err(failed("its replay has a different result"));
    }
    // A scenario cannot expect a panic. Its replay fails, as the session does.
    match scenario.complaint(&run).filter(|_| !matches!(failure, Some(RunFailure::Panic(_)))) {
        Some(complaint) => Err(failed(complaint)),
        None => Ok(omission_comments(&original, &draft.table) + &draft.text()?),
    }
}
