//! What is made of a finding: as few faults as it needs, how often it comes, and its files.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::run::{Outcome, Ran};
use super::schedule::Schedule;
use super::search::{Baseline, Rehearsal, TRIES};
use super::{messages, timeline};
use crate::exactly_once_check::Mismatch;

/// Something that is wrong with the program.
pub struct Finding {
    pub outcome: Outcome,
    pub what: String,
    /// Where it is saved; nowhere if that is empty.
    pub file: PathBuf,
}

/// The kinds of findings that are known.
pub(super) type Kinds = BTreeSet<String>;

impl Rehearsal {
    /// Makes a finding's schedule as small as it can be, counts how often it comes, and saves it; nothing
    /// if it turns out to be a known one.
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
                // What is known by now is kept.
                (_, Err(_)) => break,
            }
        }
        let after = kind(&ran.outcome, &schedule);
        if after != before {
            // The fault that it was known by had no part in it.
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
            what += &format!("\n  not saved: {}: {error}", file.display());
            file = PathBuf::new();
        }
        Some(Finding { outcome: ran.outcome, what, file })
    }

    /// What was found before stays.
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

/// Whether two runs went wrong in the same way.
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

/// Findings of one kind are told once.
pub(super) fn kind(outcome: &Outcome, schedule: &Schedule) -> String {
    let first = schedule.faults.first().map(|fault| {
        let api = fault.at.request.as_ref().or(fault.at.response.as_ref());
        (api.cloned(), fault.at.request.is_some(), fault.act.clone())
    });
    format!("{:?} {first:?}", way(outcome))
}
