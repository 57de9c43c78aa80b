//! Shrinks the schedule of a violation, measures how reliably it reproduces, and saves its files.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::run::{Outcome, Ran};
use super::schedule::Schedule;
use super::search::{Baseline, Rehearsal, TRIES};
use super::{messages, timeline};
use crate::exactly_once_check::Mismatch;

/// A failure of the rehearsed program.
pub struct Finding {
    pub outcome: Outcome,
    pub what: String,
    /// The path of the saved schedule, or an empty path if it was not saved.
    pub file: PathBuf,
}

/// The signatures of the violations found so far.
pub(super) type Kinds = BTreeSet<String>;

impl Rehearsal {
    /// Removes the faults that are not needed for the violation, measures how often it reproduces,
    /// and saves it. Returns `None` if the shrunk schedule shows a violation that is already known.
    pub(super) async fn settle(
        &self,
        mut schedule: Schedule,
        mut ran: Ran,
        baseline: &Arc<Baseline>,
        known: &mut Kinds,
    ) -> Option<Finding> {
        let before = kind(&ran.outcome, &schedule);
        let mut at = 0;
        while schedule.faults.len() > 1 && at < schedule.faults.len() {
            let mut smaller = schedule.clone();
            smaller.faults.remove(at);
            match self.attempt(smaller, Arc::clone(baseline)).await {
                (smaller, Ok(again)) if is_like(&again.outcome, &ran.outcome) => {
                    (schedule, ran) = (smaller, again);
                }
                (_, Ok(_)) => at += 1,
                // Keep the smallest schedule found so far.
                (_, Err(_)) => break,
            }
        }
        let after = kind(&ran.outcome, &schedule);
        if after != before {
            // The fault in the original signature was not needed for the violation.
            known.remove(&before);
            if !known.insert(after) {
                return None;
            }
        }
        let (mut came, mut tries) = (1, 1);
        while tries < TRIES {
            let (_, again) = self.attempt(schedule.clone(), Arc::clone(baseline)).await;
            let Ok(again) = again else { break };
            came += u32::from(is_like(&again.outcome, &ran.outcome));
            tries += 1;
        }
        let what = messages::finding(&ran.outcome, &schedule);
        schedule.title.clone_from(&what);
        schedule.came_in = Some((came, tries));
        schedule.command.clone_from(&self.plan.command);
        let mut what = format!("{what} (in {came} of {tries} runs)");
        let mut file = self.free_name();
        if let Err(error) = write(&file, &schedule, &ran) {
            what += &format!("\n  failed to save {}: {error}", file.display());
            file = PathBuf::new();
        }
        Some(Finding { outcome: ran.outcome, what, file })
    }

    /// Returns an unused file name, so that earlier results are not overwritten.
    fn free_name(&self) -> PathBuf {
        let name = |number: u32| self.save.join(format!("rehearsal-{number}.toml"));
        (1..).map(name).find(|file| !file.exists()).unwrap_or_else(|| name(0))
    }
}

fn write(file: &Path, schedule: &Schedule, ran: &Ran) -> std::io::Result<()> {
    schedule.write(file)?;
    std::fs::write(file.with_extension("log"), &ran.last_words)?;
    std::fs::write(file.with_extension("html"), timeline::page(file, schedule, ran))
}

/// Returns whether two runs failed in the same way.
fn is_like(one: &Outcome, other: &Outcome) -> bool {
    way(one) == way(other)
}

fn way(outcome: &Outcome) -> Vec<&'static str> {
    match outcome {
        Outcome::Fine => vec![],
        Outcome::Failed(_) => vec!["failed"],
        Outcome::Hung(_) => vec!["hung"],
        Outcome::Broken(mismatches) => {
            let ways: BTreeSet<_> = mismatches.iter().map(Mismatch::kind).collect();
            ways.into_iter().collect()
        }
    }
}

/// Returns the signature of a violation. Violations with the same signature are reported only once.
pub(super) fn kind(outcome: &Outcome, schedule: &Schedule) -> String {
    let first = schedule.faults.first().map(|fault| {
        let api = fault.at.request.as_ref().or(fault.at.response.as_ref());
        (api.cloned(), fault.at.request.is_some(), fault.act.clone())
    });
    format!("{:?} {first:?}", way(outcome))
}
