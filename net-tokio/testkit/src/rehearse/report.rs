//! The result of a rehearsal, as text and as JSON.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};

use super::action::ServiceAction;
use super::action::{kind_of, with_report_names};
use super::descriptions::describe_faults;
use super::diagnosis::{Cause, Diagnosis};
use super::error::RunError;
use super::exits::Exit;
use super::move_points::CLUSTER_KINDS;
use super::outcome::RunOutcome;
use super::outcome::RunResult;
use super::placement::RoleHistory;
use super::plan::RehearsalPlan;
use super::process::{ProcessEventKind, ProcessLog, ProcessRole, last_lines, repeated_exits};
use super::violation::Violation;
use crate::fault_injection::Fault;

/// The number of lines that are shown of the output of a process.
const SHOWN_LINES: usize = 8;
/// The number of exits that are shown of one run.
const SHOWN_EXITS: usize = 3;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RunStatus {
    Passed,
    /// A fault had no effect, for this reason, so the run proves nothing about it.
    Skipped(String),
    /// The run showed the violation with this index.
    Failed(usize),
}

/// A completed run, with redacted faults. Its number is one more than its position in the report.
pub(super) struct RunRecord {
    pub(super) faults: Vec<Fault>,
    pub(super) status: RunStatus,
    pub(super) duration: Duration,
    pub(super) brokers: usize,
    /// The processes that its faults have made fail, if the program then recovered.
    pub(super) exits: Vec<Exit>,
    /// The explanation of those exits, or of a long wait.
    pub(super) diagnosis: Diagnosis,
}

impl RunRecord {
    /// Returns a line for each exit, and those of the diagnosis.
    pub(super) fn describe_exits(&self) -> Vec<String> {
        let mut lines: Vec<String> =
            self.exits.iter().take(SHOWN_EXITS).map(Exit::to_string).collect();
        lines.extend(self.diagnosis.evidence.iter().map(|fact| format!("evidence: {fact}")));
        lines.extend(
            self.diagnosis.cause.map(|it| format!("likely cause: {}", it.id_and_advice().1)),
        );
        lines
    }

    fn json(&self, number: u64) -> Value {
        let (status, reason, violation) = match &self.status {
            RunStatus::Passed => ("passed", None, None),
            RunStatus::Skipped(reason) => ("skipped", Some(reason), None),
            RunStatus::Failed(index) => ("failed", None, Some(index)),
        };
        let exits = self.exits.iter().map(|Exit { process, status, error }| {
            json!({ "process": process, "status": status, "error": error })
        });
        let (cause, advice) = self.diagnosis.cause.map(Cause::id_and_advice).unzip();
        json!({
            "number": number, "description": describe_faults(&self.faults), "status": status,
            "faults": with_report_names(&self.faults), "brokers": self.brokers,
            "reason": reason, "violation": violation, "seconds": self.duration.as_secs_f64(),
            "exits": exits.collect::<Vec<_>>(), "cause": cause, "advice": advice,
        })
    }
}

/// The result of a rehearsal.
#[derive(Default)]
pub struct RehearsalReport {
    pub(super) runs: Vec<RunRecord>,
    pub(super) violations: Vec<Violation>,
    /// The number of fault points, and (next field) the number of those that no run has tried.
    pub(super) points: usize,
    pub(super) untried: usize,
    /// The number of further fault points that were taken to be equivalent to one of those.
    pub(super) omitted: usize,
    /// The names of the kinds of faults for which the run without faults has no point.
    pub(super) kinds_without_points: Vec<&'static str>,
    /// The reason why no run has several brokers, if none has.
    pub(super) lack_of_cluster: Option<String>,
    /// The roles in the cluster's run without faults.
    pub(super) roles: RoleHistory,
    /// Whether the search was interrupted.
    pub(super) is_stopped: bool,
    /// The events of the run without faults, if it has not finished.
    pub(super) first_run_log: Option<ProcessLog>,
    /// The output of the first additional instance that failed to start.
    failed_instance: Option<String>,
    /// Whether the options already give each instance its own port or number.
    has_instance_placeholder: bool,
    /// The error that ended the search, if any.
    pub error: Option<RunError>,
}

impl RehearsalReport {
    /// Returns the outcome of each violation.
    pub fn outcomes(&self) -> impl Iterator<Item = &RunOutcome> {
        self.violations.iter().map(|violation| &violation.outcome)
    }

    /// Keeps the output of the additional instance in a skipped run, if that instance failed.
    pub(super) fn note_failed_instance(
        &mut self,
        plan: &RehearsalPlan,
        faults: &[Fault],
        result: &RunResult,
    ) {
        let adds_instance = faults
            .iter()
            .filter_map(ServiceAction::of)
            .any(|it| matches!(it, ServiceAction::Zombie | ServiceAction::SecondInstance));
        let events = &result.process_events;
        let failed = events.iter().find(|it| matches!((it.role, &it.kind), (ProcessRole::Program(2..), ProcessEventKind::Exited(status)) if !status.success()));
        if adds_instance && let Some(failed) = failed {
            self.has_instance_placeholder =
                plan.uses_placeholder("instance") || plan.uses_placeholder("free-port");
            self.failed_instance
                .get_or_insert_with(|| last_lines(events, SHOWN_LINES, |role| role == failed.role));
        }
    }

    /// Returns the violations and the summary.
    #[must_use]
    pub fn text(&self) -> String {
        let mut text = String::new();
        for violation in &self.violations {
            let failed = violation.reproduced;
            let tried = violation.attempts;
            text += &violation.title;
            if !violation.faults.is_empty() {
                text += &format!(" (in {failed} of {tried} runs)");
            }
            text += &format!("\n{}\n", violation.details());
        }
        text + &self.exits_text() + &self.summary()
    }

    /// Lists each fault that has ended or blocked a process of a program that then recovered.
    fn exits_text(&self) -> String {
        let mut text = String::new();
        for run in self.runs.iter().filter(|run| !run.describe_exits().is_empty()) {
            text += &format!("  {}\n", describe_faults(&run.faults));
            run.describe_exits().iter().for_each(|line| text += &format!("    {line}\n"));
        }
        if text.is_empty() {
            text
        } else {
            format!("the program exited or stalled after these faults, and recovered:\n{text}\n")
        }
    }

    /// Returns the lines that name the kinds of faults about which a pass says nothing.
    fn untested_kinds(&self) -> String {
        let mut text = String::new();
        let needs_cluster = |name: &&str| {
            self.lack_of_cluster.is_some() && CLUSTER_KINDS.iter().any(|kind| kind.name() == *name)
        };
        let (moves, others): (Vec<&str>, _) =
            self.kinds_without_points.iter().copied().partition(needs_cluster);
        let reasons = [Some("they had no fault point"), self.lack_of_cluster.as_deref()];
        for (reason, names) in reasons.into_iter().flatten().zip([others, moves]) {
            if !names.is_empty() {
                text += &format!("  not tested, because {reason}: {}\n", names.join(", "));
            }
        }
        let mut has_had_effect = BTreeMap::<&str, bool>::new();
        for run in &self.runs {
            for kind in run.faults.iter().filter_map(kind_of) {
                *has_had_effect.entry(kind.name()).or_default() |= run.status == RunStatus::Passed;
            }
        }
        has_had_effect.retain(|_, has_effect| !*has_effect);
        if !has_had_effect.is_empty() {
            let names = Vec::from_iter(has_had_effect.into_keys()).join(", ");
            text += &format!("  not tested, because all their runs were skipped: {names}\n");
        }
        text
    }

    /// Returns the number of fault points that sampling or a limit has left out.
    pub(super) const fn left_out(&self) -> usize {
        // A replay tries no fault points.
        if self.points == 0 { 0 } else { self.untried + self.omitted }
    }

    /// Returns the last line of a pass, which says how many fault points it has left out.
    fn left_out_line(&self) -> String {
        let mut reasons = Vec::new();
        if self.untried > 0 {
            reasons.push(format!("{} because the rehearsal ended early", self.untried));
        }
        if self.omitted > 0 {
            reasons
                .push(format!("{} at repeated requests, which --all-points tries", self.omitted));
        }
        let total = self.points + self.omitted;
        format!(
            "{} of {total} fault points were left out: {}\n",
            self.left_out(),
            reasons.join(", and ")
        )
    }

    fn summary(&self) -> String {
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
        if self.violations.is_empty() && self.error.is_none() {
            text += &self.untested_kinds();
        }
        if let Some(roles) = self.roles.describe() {
            text += &format!("  roles without faults: {roles}\n");
        }
        for (reason, count) in skipped {
            text += &format!("  {count} skipped, because the fault had no effect: {reason}\n");
        }
        let quote = |output: &str| {
            output.lines().fold(String::new(), |text, line| text + "  | " + line + "\n")
        };
        if let Some(output) = &self.failed_instance {
            text += if self.has_instance_placeholder {
                "  a second instance failed:\n"
            } else {
                "  a second instance failed; give each its own port or file with {free-port} or {instance}:\n"
            };
            text += &quote(output);
        }
        if let Some(log) = &self.first_run_log {
            text += "  the run without faults had not finished; a --hang below --time shows what it waits for\n";
            let events = log.events();
            if let Some(exits) = repeated_exits(&events) {
                text += &format!("  {exits}\n");
            }
            text += &quote(&last_lines(&events, SHOWN_LINES, |_| true));
        }
        if let Some(error) = &self.error
            && !self.violations.is_empty()
        {
            text += &format!("\nstopped early: {error}\n");
        }
        if self.violations.is_empty() && self.error.is_none() && self.left_out() > 0 {
            text += &self.left_out_line();
        }
        text
    }

    /// Returns the report for other programs.
    #[must_use]
    pub fn json(&self) -> Value {
        let runs = self.runs.iter().zip(1..).map(|(run, number)| run.json(number));
        let violations = self.violations.iter().map(|violation| {
            let (cause, advice) = violation.diagnosis.cause.map(Cause::id_and_advice).unzip();
            let file = violation.file.as_ref().and_then(|file| file.as_ref().ok()).map(|file| file.to_string_lossy());
            json!({
                "kind": violation.outcome.kind(), "title": violation.title,
                "faults": with_report_names(&violation.redacted_faults),
                "evidence": violation.diagnosis.evidence, "cause": cause, "advice": advice, "output": violation.output,
                "reproduced": violation.reproduced, "attempts": violation.attempts,
                "brokers": violation.brokers, "roles": violation.roles.0,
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
            "fault_points": self.points, "untried": self.untried, "omitted": self.omitted,
            "left_out": self.left_out(), "kinds_without_points": self.kinds_without_points,
            "roles": self.roles.0, "runs": runs.collect::<Vec<_>>(), "violations": violations.collect::<Vec<_>>(),
        })
    }
}
