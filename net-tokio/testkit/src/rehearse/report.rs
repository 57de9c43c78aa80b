//! The result of a rehearsal, as text and as JSON.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};

use super::descriptions::describe_faults;
use super::error::RunError;
use super::outcome::RunOutcome;
use super::violation::Violation;
use crate::fault_injection::Fault;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RunStatus {
    Passed,
    /// A fault had no effect, for this reason, so the run proves nothing about it.
    Skipped(String),
    /// The run showed the violation with this index.
    Failed(usize),
}

/// A completed run. Its number is one more than its position in the report.
pub(super) struct RunRecord {
    pub(super) faults: Vec<Fault>,
    pub(super) status: RunStatus,
    pub(super) duration: Duration,
}

/// The result of a rehearsal.
#[derive(Default)]
pub struct RehearsalReport {
    pub(super) runs: Vec<RunRecord>,
    pub(super) violations: Vec<Violation>,
    /// The number of fault points, and (next field) the number of those that no run has tried.
    pub(super) points: usize,
    pub(super) untried: usize,
    /// Whether the search was interrupted.
    pub(super) is_stopped: bool,
    /// The error that ended the search, if any.
    pub error: Option<RunError>,
}

impl RehearsalReport {
    /// Returns the outcome of each violation.
    pub fn outcomes(&self) -> impl Iterator<Item = &RunOutcome> {
        self.violations.iter().map(|violation| &violation.outcome)
    }

    /// Returns the summary and the violations.
    #[must_use]
    pub fn text(&self) -> String {
        let mut skipped = BTreeMap::<&str, usize>::new();
        for run in &self.runs {
            if let RunStatus::Skipped(reason) = &run.status {
                *skipped.entry(reason.split(" (").next().unwrap_or_default()).or_default() += 1;
            }
        }
        let mut text =
            format!("{} runs{}", self.runs.len(), if self.is_stopped { ", stopped" } else { "" });
        if self.untried > 0 {
            text += &format!("; {} of {} fault points were not tried", self.untried, self.points);
        }
        if self.violations.is_empty() && self.error.is_none() {
            text += "; no violation found";
        }
        text.push('\n');
        for (reason, count) in skipped {
            text += &format!("  {count} skipped, because the fault had no effect: {reason}\n");
        }
        for violation in &self.violations {
            let (failed, tried) = violation.reproductions;
            let frequency = if violation.faults.is_empty() {
                String::new()
            } else {
                format!(" (in {failed} of {tried} runs)")
            };
            text += &format!("\n{}{frequency}\n{}", violation.title(), violation.details());
        }
        if let Some(error) = self.error.as_ref().filter(|_| !self.violations.is_empty()) {
            text += &format!("\nstopped early: {error}\n");
        }
        text
    }

    /// Returns the report for other programs.
    #[must_use]
    pub fn json(&self) -> Value {
        let runs = self.runs.iter().zip(1..).map(|(run, number): (_, u64)| {
            let (status, reason, violation) = match &run.status {
                RunStatus::Passed => ("passed", None, None),
                RunStatus::Skipped(reason) => ("skipped", Some(reason), None),
                RunStatus::Failed(index) => ("failed", None, Some(index)),
            };
            json!({
                "number": number, "description": describe_faults(&run.faults), "faults": run.faults, "status": status,
                "reason": reason, "violation": violation, "seconds": run.duration.as_secs_f64(),
            })
        });
        let violations = self.violations.iter().map(|violation| {
            let (cause, advice) = violation.diagnosis.cause.map(super::diagnosis::Cause::id_and_advice).unzip();
            let file = violation.file.as_ref().and_then(|file| file.as_ref().ok()).map(|file| file.to_string_lossy());
            json!({
                "kind": violation.outcome.kind(), "title": violation.title(), "faults": violation.faults,
                "evidence": violation.diagnosis.evidence, "cause": cause, "advice": advice, "output": violation.output,
                "reproduced": violation.reproductions.0, "attempts": violation.reproductions.1,
                "file": file, "replay": violation.replay_command(),
            })
        });
        let status = match &self.error {
            _ if !self.violations.is_empty() => "failed",
            Some(_) => "error",
            None if self.is_stopped && self.untried > 0 => "interrupted",
            None => "passed",
        };
        json!({
            "status": status, "error": self.error.as_ref().map(ToString::to_string), "stopped": self.is_stopped,
            "fault_points": self.points, "untried": self.untried,
            "runs": runs.collect::<Vec<_>>(), "violations": violations.collect::<Vec<_>>(),
        })
    }
}
