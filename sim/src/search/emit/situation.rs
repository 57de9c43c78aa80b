//! Decides how many runs a saved scenario has, and which situation they must reach.
//!
//! The number of runs makes it unlikely that an unrelated change hides the failure. The situation
//! must also be reached once the bug is fixed, so it leaves out the marks that the bug may have caused.

use toml::{Table, Value};
use verdict_core::marks::Mark;

use super::Goal;
use crate::faults::event_log::LoggedEvent;
use crate::faults::scripted::FaultTrigger;
use crate::oracles::{Account, Oracle};
use crate::scenario::runs::FinishedRun;
use crate::scenario::{Scenario, text};
use crate::trace::Trace;
use crate::world::run::{RunFailure, RunResult};

/// The expected number of failing runs in a file. All pass with a probability of about e^-12.
const HITS: usize = 12;
/// The number of consecutive hits after which a single run is enough.
const CERTAIN_HITS: usize = 24;
/// The values of `runs`. They are coarse, so that a repeated search usually writes the same file.
const RUN_COUNTS: [usize; 10] = [20, 30, 50, 100, 200, 300, 500, 1_000, 2_000, 5_000];
/// A file is stale if the number of runs that reach its situation falls by this factor.
const TOLERANCE: usize = 6;
const MARKS_MAX: usize = 3;

/// The first oracle that the simulator applies regardless of what the broker has done. Some checks of
/// O20 count only when they fail.
const FIRST_UNCONDITIONAL_ORACLE: u8 = Oracle::Damage.number();

/// Faults that most failures need, and whose marks therefore identify none.
const ORDINARY_FAULTS: &str = "random.faults = { crash-broker = 150, lose-response = 1000 }";
/// A client with an ordinary transaction, whose marks identify no situation.
const ORDINARY: &str = "[[client]]\nkind = 'v2'\nid = 't'\nops = ['begin', 'send p0', 'commit']";

/// What passing runs have reached, which is therefore no effect of the failure.
#[derive(Debug, Default)]
pub(crate) struct PassingRuns {
    /// The runs that hit each mark, in ascending order.
    marks: Vec<Vec<u64>>,
    account: Account,
}

impl PassingRuns {
    /// Selects among the marks of a failing run, which are in the order of their first hits.
    ///
    /// Each selected mark rules out a third of the passing runs that the earlier ones leave. Some must
    /// remain, because the bug may have caused a mark that hardly any passing run has.
    fn distinguishing(&self, mut marks: Vec<Mark>) -> Vec<Mark> {
        let least = (self.account.runs as usize / 4).clamp(1, HITS);
        let mut common: Vec<u64> = (0..self.account.runs).collect();
        // Of equally rare marks, the later one is nearer to the violation.
        marks.reverse();
        marks.sort_by_key(|&mark| self.with(mark).len());
        marks.retain(|&mark| {
            let mut left = common.clone();
            left.retain(|run| self.with(mark).binary_search(run).is_ok());
            let distinguishes = (least..=common.len() * 2 / 3).contains(&left.len());
            if distinguishes {
                common = left;
            }
            distinguishes
        });
        marks.truncate(MARKS_MAX);
        marks
    }

    pub(super) fn add(&mut self, run: &RunResult) {
        if run.failure.is_none() {
            self.marks.resize(run.marks.len(), Vec::new());
            for (runs, hits) in self.marks.iter_mut().zip(&run.marks) {
                runs.extend((*hits > 0).then_some(self.account.runs));
            }
            self.account.add(&run.account);
        }
    }

    fn with(&self, mark: Mark) -> &[u64] {
        self.marks.get(mark as usize).map_or(&[], Vec::as_slice)
    }
}

/// The keys that state a file's runs and its situation.
pub(crate) struct Situation {
    pub(crate) keys: Table,
    /// The number of seeds that were run, and (next field) of those that reproduced the result.
    pub(crate) runs: usize,
    pub(crate) hits: usize,
    /// The failure of the first such run.
    pub(crate) failure: Option<RunFailure>,
}

struct Measurement {
    hits: Vec<FinishedRun>,
    others: Vec<FinishedRun>,
    /// The passing runs of this scenario if it has any, and otherwise those of similar ones.
    passing: PassingRuns,
}

fn has_hit(run: &FinishedRun, mark: Mark) -> bool {
    run.result.marks[mark as usize] > 0
}

impl Situation {
    /// Runs the seeds of a file that has no situation yet, at most `runs_max` of them. Returns `None`
    /// if none reproduces the result. `similar` has runs of scenarios that differ in a few parts.
    pub(crate) fn of(
        file: &Table,
        goal: Goal<'_>,
        runs_max: usize,
        similar: PassingRuns,
    ) -> Option<Self> {
        let mut file = file.clone();
        let has_seed = file.contains_key("seed");
        file.insert("runs".to_owned(), 1.into());
        let scenario = Scenario::parse(&text::of_file(&file, &[])).ok()?;
        let mut found =
            Measurement { hits: Vec::new(), others: Vec::new(), passing: PassingRuns::default() };
        for index in 0..runs_max as u32 {
            let run = goal.run(&scenario, index);
            found.passing.add(&run.result);
            if goal.is_met_by(&run) { &mut found.hits } else { &mut found.others }.push(run);
            if found.hits.len() >= if found.others.is_empty() { CERTAIN_HITS } else { HITS } {
                break;
            }
        }
        if found.passing.account.runs == 0 {
            found.passing = similar;
        }
        let first = found.hits.first()?;
        let runs = found.hits.len() + found.others.len();
        let marks = match goal {
            Goal::Marks(marks) => marks.to_vec(),
            Goal::Failure(_) => found.marks(&scenario, &file),
        };
        let oracle = first.result.failure.as_ref().and_then(RunFailure::oracle);
        let oracle = oracle.filter(|&oracle| {
            found.hits.iter().all(|run| run.result.account.has_checked(oracle))
                && (oracle >= FIRST_UNCONDITIONAL_ORACLE
                    || found.passing.account.has_checked(oracle))
        });
        let mut keys = Table::new();
        if !marks.is_empty() {
            keys.insert(
                "marks".to_owned(),
                marks.iter().map(|mark| mark.name()).collect::<Vec<_>>().into(),
            );
        }
        keys.extend(
            oracle
                .and_then(Oracle::from_number)
                .map(|oracle| ("oracle".to_owned(), oracle.name().into())),
        );
        if !found.others.is_empty() || has_seed || file.contains_key("random") {
            let count = found.run_count();
            let reaches = |run: &&FinishedRun| {
                run.has_all_faults && marks.iter().all(|mark| has_hit(run, *mark))
            };
            let reached = found.hits.iter().chain(&found.others).filter(reaches).count();
            let least = reached * count / runs / TOLERANCE;
            keys.insert("runs".to_owned(), Value::Integer(count as i64));
            keys.extend(
                (least > 1).then(|| ("min_reached".to_owned(), Value::Integer(least as i64))),
            );
        }
        Some(Self { keys, runs, hits: found.hits.len(), failure: first.result.failure.clone() })
    }
}

impl Measurement {
    fn run_count(&self) -> usize {
        let runs = self.hits.len() + self.others.len();
        // A result that only the first run has cannot be made more likely.
        let needed = if self.hits.len() == 1 { runs } else { runs * HITS / self.hits.len() };
        RUN_COUNTS.into_iter().find(|count| *count >= needed).unwrap_or(runs.max(5_000))
    }

    /// Returns the marks that set the failing runs apart. There may be none: the file then still requires
    /// its faults to fire and its oracle to check something, and an unrelated mark would only make it stale.
    fn marks(&self, scenario: &Scenario, file: &Table) -> Vec<Mark> {
        let mut marks = self.in_order(scenario);
        marks.retain(|&mark| self.hits.iter().all(|run| has_hit(run, mark)));
        // A bug that loses writes decides what recovery finds, also in the runs that pass.
        let oracle = self.hits[0].result.failure.as_ref().and_then(RunFailure::oracle);
        if oracle == Some(Oracle::Durability.number()) {
            marks.retain(|mark| !mark.name().starts_with("store.recovery."));
        }
        let mut ordinary = ordinary_workload(file);
        ordinary.extend(ORDINARY_FAULTS.parse::<Table>().expect("the text is valid"));
        remove_marks_of(ordinary, 12, &mut marks);
        if self.passing.account.runs > 0 {
            return self.passing.distinguishing(marks);
        }
        // Without passing runs, nothing separates the effects of the bug from its causes. The first
        // mark that a fault causes is unlikely to be an effect.
        let mut without_faults = file.clone();
        without_faults.remove("fault");
        without_faults.get_mut("random").and_then(|random| random.as_table_mut()?.remove("faults"));
        remove_marks_of(without_faults, 3, &mut marks);
        marks.truncate(1);
        marks
    }

    /// Returns the marks of the first hit, in the order in which they first occur.
    fn in_order(&self, scenario: &Scenario) -> Vec<Mark> {
        let mut marks = Vec::new();
        for event in scenario.log_of(self.hits[0].id).events() {
            if let &LoggedEvent::Trigger(FaultTrigger::Mark(mark)) = event
                && !marks.contains(&mark)
            {
                marks.push(mark);
            }
        }
        marks
    }
}

/// Returns a scenario with one transaction on the same kind of broker.
fn ordinary_workload(file: &Table) -> Table {
    let mut ordinary: Table = ORDINARY.parse().expect("the text is valid");
    let mut cluster = file.get("cluster").and_then(Value::as_table).cloned().unwrap_or_default();
    cluster.retain(|key, _| ["bucket", "brokers", "broker", "low_latency", "start"].contains(&key));
    ordinary.extend([("title".to_owned(), "".into()), ("cluster".to_owned(), cluster.into())]);
    ordinary
}

fn remove_marks_of(mut file: Table, runs: i64, marks: &mut Vec<Mark>) {
    file.insert("runs".to_owned(), runs.into());
    if !marks.is_empty()
        && let Ok(scenario) = Scenario::parse(&text::of_file(&file, &[]))
    {
        let hits = scenario.run(Trace::quiet()).marks;
        marks.retain(|&mark| hits[mark as usize] == 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_mark_that_sets_failing_runs_apart_is_required() {
        let runs_with_mark = [100, 20, 20, 1];
        let mut passing = PassingRuns {
            marks: runs_with_mark.map(|runs| (0..runs).collect()).into(),
            ..PassingRuns::default()
        };
        passing.account.runs = 100;
        assert_eq!(passing.distinguishing(Mark::ALL[..4].to_vec()), [Mark::ALL[2]]);
    }
}
