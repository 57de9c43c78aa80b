//! A violation: its description, and the files that reproduce it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::action::kind_of;
use super::descriptions::{describe_faults, describe_outcome};
use super::diagnosis::{Diagnosis, diagnose};
use super::outcome::{RunOutcome, RunResult};
use super::placement::RoleHistory;
use super::plan::{Expectation, RehearsalPlan};
use super::process::{ProcessEventKind, ProcessRole, last_lines};
use super::schedule::Schedule;
use super::timeline;
use super::traffic::Write;
use crate::fault_injection::Fault;

/// The number of lines that are shown of the output of a program that failed or hung.
const SHOWN_LINES: usize = 12;

/// The broker cannot see which setting or call has made a program skip its input.
pub(super) const SKIPPED_INPUT_ADVICE: &str = "the program skips its input, because it starts at the end of a partition; \
    make it start at the committed offset of its group, or else at the beginning";

/// A failure of the rehearsed program. Its texts are redacted and escaped.
pub(super) struct Violation {
    /// The outcome and the faults in one line.
    pub(super) title: String,
    /// The outcome and (next field) the faults are not redacted, so they must not be printed.
    pub(super) outcome: RunOutcome,
    pub(super) faults: Vec<Fault>,
    /// The faults for reports.
    pub(super) redacted_faults: Vec<Fault>,
    pub(super) diagnosis: Diagnosis,
    pub(super) brokers: usize,
    pub(super) roles: RoleHistory,
    /// The output that shows what went wrong, if any.
    pub(super) output: String,
    /// The number of runs with these faults.
    pub(super) attempts: u32,
    /// The number of those runs that failed in this way.
    pub(super) reproduced: u32,
    /// The faults of the other runs that failed for the same cause.
    pub(super) other_faults: Vec<String>,
    /// The saved schedule, or the reason why it was not saved.
    pub(super) file: Option<Result<PathBuf, String>>,
    /// A suggestion for the options, if the run without faults failed.
    pub(super) hint: Option<String>,
}

impl Violation {
    pub(super) fn new(plan: &RehearsalPlan, faults: &[Fault], result: &RunResult) -> Self {
        let program = || {
            last_lines(&result.process_events, SHOWN_LINES, |role| {
                matches!(role, ProcessRole::Program(_))
            })
        };
        let output = match &result.outcome {
            RunOutcome::CheckFailed(_, output) if faults.is_empty() => {
                [program(), output.clone()].join("\n").trim().to_owned()
            }
            RunOutcome::CheckFailed(_, output) => output.clone(),
            RunOutcome::Violated(_) if !faults.is_empty() => String::new(),
            _ => program(),
        };
        let redactor = plan.redactor();
        // Without a fault, a mismatch more likely means that the expectation does not fit the program.
        let (mut diagnosis, hint) = if faults.is_empty() {
            (Diagnosis::default(), hint_for_baseline(plan, result))
        } else {
            (diagnose(plan, faults, result), None)
        };
        diagnosis.evidence.iter_mut().for_each(|fact| *fact = redactor.line(fact));
        Self {
            title: redactor.line(&title(&result.outcome, faults, plan.brokers())),
            brokers: plan.brokers(),
            roles: RoleHistory::of(&result.events, |role| redactor.line(role)),
            outcome: result.outcome.clone(),
            faults: faults.to_vec(),
            redacted_faults: redactor.faults(faults),
            diagnosis,
            output,
            attempts: 1,
            reproduced: 1,
            other_faults: Vec::new(),
            file: None,
            hint: hint.map(|hint| redactor.line(&hint)),
        }
    }

    /// Returns whether two violations are reported as one.
    pub(super) fn has_same_cause(&self, other: &Self) -> bool {
        // A former name covers the same fault at a request and at a response.
        let kinds = |of: &Self| {
            of.faults
                .iter()
                .map(|fault| kind_of(fault)?.spellings(verdict_faults::Tool::Rehearse).last())
                .collect::<Vec<_>>()
        };
        match (self.diagnosis.cause, other.diagnosis.cause) {
            (None, None) => {
                self.outcome.kind() == other.outcome.kind() && kinds(self) == kinds(other)
            }
            (one, other) => one == other,
        }
    }

    /// Returns the command that runs the saved schedule.
    pub(super) fn replay_command(&self) -> Option<String> {
        let file = self.file.as_ref()?.as_ref().ok()?.to_string_lossy();
        Some(format!("verdict rehearse --replay {}", shlex::try_quote(&file).ok()?))
    }

    /// Returns the indented lines that follow the title.
    pub(super) fn details(&self) -> String {
        let mut lines: Vec<String> =
            self.diagnosis.evidence.iter().map(|fact| format!("evidence: {fact}")).collect();
        lines.extend(
            self.diagnosis.cause.map(|cause| format!("likely cause: {}", cause.id_and_advice().1)),
        );
        lines.extend(self.roles.describe().map(|roles| format!("roles: {roles}")));
        lines.extend(self.hint.as_ref().map(|hint| format!("hint: {hint}")));
        lines.extend(self.output.lines().map(|line| format!("| {line}")));
        if let Some(first) = self.other_faults.first() {
            lines.push(format!(
                "the same in {} more of the runs, such as: {first}",
                self.other_faults.len()
            ));
        }
        lines.extend(self.replay_command().map(|command| format!("to reproduce: {command}")));
        lines.extend(self.file.as_ref().map(|file| match file {
            Ok(file) => format!("timeline: {}", file.with_extension("html").display()),
            Err(problem) => problem.clone(),
        }));
        lines.iter().fold(String::new(), |text, line| text + "  " + line + "\n")
    }

    /// Writes the schedule, the output and the timeline. A second call overwrites the same files.
    pub(super) fn save(&mut self, plan: &RehearsalPlan, directory: &Path, result: &RunResult) {
        let name = |number: u32| directory.join(format!("rehearsal-{number}.toml"));
        let known = self.file.take().and_then(Result::ok);
        let file = known
            .or_else(|| (1..).map(name).find(|file| !file.exists()))
            .unwrap_or_else(|| name(0));
        self.file = Some(Ok(file.clone()));
        let schedule = Schedule {
            title: self.title.clone(),
            came_in: Some((self.reproduced, self.attempts)),
            ..Schedule::without_values(plan, &self.faults)
        };
        let mut facts: Vec<_> = self
            .diagnosis
            .evidence
            .iter()
            .map(|fact| ("evidence".to_owned(), fact.clone()))
            .collect();
        facts.extend(
            self.diagnosis
                .cause
                .map(|cause| ("likely cause".to_owned(), cause.id_and_advice().1.to_owned())),
        );
        facts.extend(self.roles.describe().map(|roles| ("roles".to_owned(), roles)));
        facts.extend(self.replay_command().map(|command| ("replay with".to_owned(), command)));
        let written = schedule
            .write(&file)
            .and_then(|()| std::fs::write(file.with_extension("log"), log_text(result)))
            .and_then(|()| {
                std::fs::write(
                    file.with_extension("html"),
                    timeline::page(plan, &schedule, facts, result),
                )
            });
        if let Err(error) = written {
            self.file = Some(Err(format!("failed to save {}: {error}", file.display())));
        }
    }
}

fn title(outcome: &RunOutcome, faults: &[Fault], brokers: usize) -> String {
    let outcome = describe_outcome(outcome);
    if faults.is_empty() {
        let cluster = if brokers > 1 { format!(" on {brokers} brokers") } else { String::new() };
        format!("the run without faults{cluster} failed: {outcome}")
    } else {
        format!("{outcome}: {}", describe_faults(faults))
    }
}

/// Suggests the option that a run without faults most likely failed for.
fn hint_for_baseline(plan: &RehearsalPlan, result: &RunResult) -> Option<String> {
    let batches = result.traffic.writes.iter().flat_map(Write::batches);
    let written: BTreeSet<&str> = batches.map(|it| it.partition.topic.as_str()).collect();
    let to = &plan.check.to;
    let hint = match (&result.outcome, plan.expectation) {
        _ if result.traffic.has_started_at_end(&plan.check.from) => SKIPPED_INPUT_ADVICE,
        (RunOutcome::Violated(_), _)
            if !written.is_empty() && to.iter().all(|it| !written.contains(it.as_str())) =>
        {
            let written = Vec::from_iter(written).join(", ");
            return Some(format!(
                "the program wrote nothing to {}, but it wrote to {written}; see --to",
                to.join(" or ")
            ));
        }
        (RunOutcome::Violated(_), Expectation::AtLeastOnce) => {
            "each input record must have an output record with the same match key; see --match"
        }
        (RunOutcome::Violated(_), _) => {
            "unless each input record has one output record with the same key, use --match, --expect same-as-baseline or --expect last-per-key"
        }
        _ if plan.service.is_none() => return None,
        (RunOutcome::CheckFailed(..), _) => {
            "if the service was stopped while it still had work, raise --settle"
        }
        (RunOutcome::Failed(_), _) => {
            "the service runs in a new directory; add the files that no command names with --link"
        }
        _ => return None,
    };
    Some(hint.to_owned())
}

fn log_text(result: &RunResult) -> String {
    result.process_events.iter().fold(String::new(), |text, event| match &event.kind {
        ProcessEventKind::Line(line) => text + line + "\n",
        other => {
            text + &format!("--- {} {other} at {:.2} s\n", event.role, event.at_us as f64 / 1e6)
        }
    })
}
