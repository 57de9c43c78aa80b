//! Shrinks the schedule of a violation, measures how reliably it reproduces, and saves its files.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::descriptions;
use super::run::{RunOutcome, RunResult};
use super::schedule::Schedule;
use super::search::{Baseline, REPRODUCTION_RUNS, Rehearsal};
use super::timeline;
use crate::exactly_once_check::Mismatch;

/// A failure of the rehearsed program.
pub struct RehearsalViolation {
    pub outcome: RunOutcome,
    pub description: String,
    /// The path of the saved schedule, or an empty path if it was not saved.
    pub file: PathBuf,
}

/// The signatures of the violations found so far.
pub(super) type ViolationSignatures = BTreeSet<String>;

impl Rehearsal {
    /// Removes the faults that are not needed for the violation, measures how often it reproduces,
    /// and saves it. Returns `None` if the shrunk schedule shows a violation that is already known.
    pub(super) async fn shrink_and_save(
        &self,
        mut schedule: Schedule,
        mut result: RunResult,
        baseline: &Arc<Baseline>,
        known: &mut ViolationSignatures,
    ) -> Option<RehearsalViolation> {
        let before = signature(&result.outcome, &schedule);
        let mut at = 0;
        while schedule.faults.len() > 1 && at < schedule.faults.len() {
            let mut smaller = schedule.clone();
            smaller.faults.remove(at);
            match self.attempt(smaller, Arc::clone(baseline)).await {
                (smaller, Ok(rerun)) if is_same_failure(&rerun.outcome, &result.outcome) => {
                    (schedule, result) = (smaller, rerun);
                }
                (_, Ok(_)) => at += 1,
                // Keep the smallest schedule found so far.
                (_, Err(_)) => break,
            }
        }
        let after = signature(&result.outcome, &schedule);
        if after != before {
            // The fault in the original signature was not needed for the violation.
            known.remove(&before);
            if !known.insert(after) {
                return None;
            }
        }
        let (mut reproduced, mut tries) = (1, 1);
        while tries < REPRODUCTION_RUNS {
            let (_, rerun) = self.attempt(schedule.clone(), Arc::clone(baseline)).await;
            let Ok(rerun) = rerun else { break };
            reproduced += u32::from(is_same_failure(&rerun.outcome, &result.outcome));
            tries += 1;
        }
        let description = descriptions::describe_outcome(&result.outcome, &schedule);
        schedule.title.clone_from(&description);
        schedule.came_in = Some((reproduced, tries));
        schedule.command.clone_from(&self.plan.command);
        let mut description = format!("{description} (in {reproduced} of {tries} runs)");
        let mut file = self.unused_path();
        if let Err(error) = write(&file, &schedule, &result) {
            description += &format!("\n  failed to save {}: {error}", file.display());
            file = PathBuf::new();
        }
        Some(RehearsalViolation { outcome: result.outcome, description, file })
    }

    /// Returns an unused file name, so that earlier results are not overwritten.
    fn unused_path(&self) -> PathBuf {
        let name = |number: u32| self.save.join(format!("rehearsal-{number}.toml"));
        (1..).map(name).find(|file| !file.exists()).unwrap_or_else(|| name(0))
    }
}

fn write(file: &Path, schedule: &Schedule, result: &RunResult) -> std::io::Result<()> {
    schedule.write(file)?;
    std::fs::write(file.with_extension("log"), &result.read_output_tail)?;
    std::fs::write(file.with_extension("html"), timeline::page(file, schedule, result))
}

/// Returns whether two runs failed in the same way.
fn is_same_failure(one: &RunOutcome, other: &RunOutcome) -> bool {
    failure_kinds(one) == failure_kinds(other)
}

fn failure_kinds(outcome: &RunOutcome) -> Vec<&'static str> {
    match outcome {
        RunOutcome::Passed => vec![],
        RunOutcome::Failed(_) => vec!["failed"],
        RunOutcome::Hung(_) => vec!["hung"],
        RunOutcome::Violated(mismatches) => {
            let kinds: BTreeSet<_> = mismatches.iter().map(Mismatch::kind).collect();
            kinds.into_iter().collect()
        }
    }
}

/// Returns the signature of a violation. Violations with the same signature are reported only once.
pub(super) fn signature(outcome: &RunOutcome, schedule: &Schedule) -> String {
    let first = schedule.faults.first().map(|fault| {
        let api = fault.at.request.as_ref().or(fault.at.response.as_ref());
        (api.cloned(), fault.at.request.is_some(), fault.act.clone())
    });
    format!("{:?} {first:?}", failure_kinds(outcome))
}
