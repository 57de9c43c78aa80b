//! Runs a scenario that lists its clients: once, or as a bounded search with other latencies, random
//! faults and neighbouring triggers.

use super::format::{ClusterStart, ScenarioFile};
use super::random::fault_named;
use super::source::{ParseError, ParseResult, number};
use super::{CHECKS_ORACLE, Scenario};
use crate::faults::Fault;
use crate::faults::choices::ChoiceSource;
use crate::faults::event_log::EventLog;
use crate::faults::scripted::{ScriptedFault, ScriptedFaults};
use crate::oracles::{Account, Violation};
use crate::trace::Trace;
use crate::trace::names::Names;
use crate::world::World;
use crate::world::run::{RunFailure, RunResult, drive_world};

/// The largest number of runs of one file.
const RUNS_MAX: u32 = 100_000;

/// The largest number of faults for which a run is repeated without each.
pub(super) const EXPLAINED_FAULTS_MAX: usize = 16;
/// The largest number of runs of such a file, all of which must pass without a cause.
const EXPLAINED_RUNS_MAX: u64 = 500;

/// The runs of a scenario. Each seed is run with each variant.
#[derive(Clone, Debug)]
pub(super) struct Runs {
    seeds: u32,
    min_reached: u32,
    /// The value of `within` for each fault. A variant picks one occurrence from each.
    windows: Vec<u64>,
}

impl Runs {
    pub(super) fn parse(file: &ScenarioFile) -> ParseResult<Self> {
        let seeds = number(file.runs.as_ref(), 1, 1..=RUNS_MAX)?;
        let mut total = u64::from(seeds);
        let mut windows = Vec::new();
        for fault in &file.faults {
            let window = number(fault.within.as_ref(), 1, 1..=u64::from(RUNS_MAX) / total)?;
            total *= window;
            windows.push(window);
        }
        let is_single = file.steps.is_some() || file.clients.is_empty() || !file.counts.is_empty();
        if total > 1 && is_single {
            let message = "a file with steps, counts, a saved seed or a recorded run has one run";
            return Err(ParseError::at(&file.title, message));
        }
        Ok(Self { seeds, min_reached: number(file.min_reached.as_ref(), 1, 1..=seeds)?, windows })
    }

    pub(super) fn variants(&self) -> u64 {
        self.windows.iter().product()
    }
}

/// Identifies one run of a scenario.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RunId {
    seed: Option<u64>,
    variant: u64,
}

/// A run of a scenario that has ended.
pub(crate) struct FinishedRun {
    pub(crate) id: RunId,
    pub(crate) result: RunResult,
    /// Whether every scripted fault had its effect.
    pub(crate) has_all_faults: bool,
    /// The random faults of the file that did not fire.
    pub(crate) idle_faults: Vec<&'static str>,
    fault_times_us: Vec<Option<u64>>,
}

impl FinishedRun {
    /// Returns whether the run failed. The checks of a file describe the runs that follow its script.
    fn has_failed(&self) -> bool {
        match &self.result.failure {
            Some(RunFailure::Violations(found)) if !self.result.unused_pins.is_empty() => {
                found.iter().any(|violation| violation.oracle != CHECKS_ORACLE)
            }
            failure => failure.is_some(),
        }
    }
}

impl Scenario {
    /// Builds the world of the first run.
    pub(crate) fn world(&self, trace: Trace) -> Result<World, String> {
        self.world_with_seed(self.file.seed, trace)
    }

    pub(crate) fn world_with_seed(&self, seed: Option<u64>, trace: Trace) -> Result<World, String> {
        self.world_of(RunId { seed, variant: 0 }, trace)
    }

    fn faults_of(&self, mut variant: u64) -> Vec<ScriptedFault> {
        let mut faults = self.scripted_faults.clone();
        for (fault, window) in faults.iter_mut().zip(&self.runs.windows) {
            fault.nth += variant % window;
            variant /= window;
        }
        faults
    }

    /// Returns the `nth` of each fault in the first variant that fails, or else in the first.
    pub(super) fn telling_occurrences(&self) -> impl Iterator<Item = u64> {
        let failing =
            (self.runs.variants() > 1).then(|| self.runs_of_seed(0).find(FinishedRun::has_failed));
        self.faults_of(failing.flatten().map_or(0, |run| run.id.variant))
            .into_iter()
            .map(|fault| fault.nth)
    }

    fn world_of(&self, id: RunId, trace: Trace) -> Result<World, String> {
        let choices = id.seed.map_or_else(ChoiceSource::all_default, ChoiceSource::seeded);
        let faults = self.faults_of(id.variant);
        let world = World::new(self.plan.clone(), choices, trace, ScriptedFaults::new(faults))?;
        let world = world.with_driver_features(self.driver_features);
        let world = world.with_observations(self.observations.clone());
        let is_formed = self.start == ClusterStart::Formed && self.plan.brokers.count > 1;
        Ok(if is_formed { world.with_formed_cluster() } else { world })
    }

    /// Runs the world of the first run to its end with `drive`, and evaluates the checks.
    pub(crate) fn run_with(&self, trace: Trace, drive: impl FnOnce(&mut World)) -> RunResult {
        self.run_one(self.first_run(), trace, drive).result
    }

    /// Repeats a run until its workload ends, and returns its events.
    pub(crate) fn log_of(&self, id: RunId) -> EventLog {
        let mut events = EventLog::default();
        let make = || self.world_of(id, Trace::quiet());
        drive_world(make, |world| events = world.run_with_fault_log().events);
        events
    }

    /// Returns the events of the first run.
    pub(crate) fn first_log(&self) -> EventLog {
        self.log_of(self.first_run())
    }

    /// Returns the names of the clients, including those that the first run adds.
    pub(crate) fn names_after_first_run(&self) -> Names {
        let mut names = self.names().clone();
        let make = || self.world_of(self.first_run(), Trace::quiet());
        drive_world(make, |world| {
            world.run();
            names.clone_from(&world.observations().names);
        });
        names
    }

    fn random_kinds(&self) -> impl Iterator<Item = Fault> {
        let names = self.file.random.iter().flat_map(|entry| entry.faults.keys());
        names.filter_map(|name| fault_named(name.get_ref()).ok())
    }

    fn run_one(&self, id: RunId, trace: Trace, drive: impl FnOnce(&mut World)) -> FinishedRun {
        let mut failed = Vec::new();
        let mut unfinished = None;
        let mut idle_faults = Vec::new();
        let mut fault_times_us = Vec::new();
        let mut names = self.names().clone();
        let mut result = drive_world(
            || self.world_of(id, trace),
            |world| {
                drive(world);
                fault_times_us = world.scripted_faults().fired_times_us();
                failed = self.evaluate(world).failed;
                names.clone_from(&world.observations().names);
                let story = || {
                    let waiting = world.observations().waiting.iter();
                    let waiting =
                        waiting.map(|client| format!("\n  c{client} is still in a `wait`"));
                    world.application().story(None, &|_| false) + &String::from_iter(waiting)
                };
                unfinished = world.observations().is_cut_short.then(story);
                let is_idle = |fault: &Fault| {
                    fault.row().rate.label.is_some_and(|label| !world.has_fired(label))
                };
                idle_faults.extend(self.random_kinds().filter(is_idle).map(Fault::name));
            },
        );
        let has_all_faults = result.unused_pins.is_empty();
        // Random faults may keep the clients from finishing.
        if let Some(story) = unfinished.filter(|_| self.file.random.is_none()) {
            let problem = "the clients did not finish their operations within cluster.work_ms";
            result.unused_pins.push(format!("{problem}{}", names.apply(&story)));
        }
        for what in failed {
            let failure = result.failure.get_or_insert_with(|| RunFailure::Violations(Vec::new()));
            if let RunFailure::Violations(found) = failure {
                found.push(Violation { oracle: CHECKS_ORACLE, what });
            }
        }
        if let Some(RunFailure::Violations(found)) = &mut result.failure {
            found.iter_mut().for_each(|violation| violation.what = names.apply(&violation.what));
        }
        if let Some(timeline) = &mut result.timeline {
            names.apply_to_timeline(timeline);
        }
        FinishedRun { id, result, has_all_faults, idle_faults, fault_times_us }
    }

    /// Runs with `drive`. If the run fails and has a timeline, also repeats it without each of its faults.
    pub(super) fn run_and_explain(
        &self,
        id: RunId,
        trace: Trace,
        drive: impl FnOnce(&mut World),
    ) -> RunResult {
        let FinishedRun { mut result, fault_times_us, .. } = self.run_one(id, trace, drive);
        if result.failure.is_some()
            && result.timeline.is_some()
            && fault_times_us.len() <= EXPLAINED_FAULTS_MAX
            && u64::from(self.runs.seeds) * self.runs.variants() <= EXPLAINED_RUNS_MAX
        {
            let fired = fault_times_us.into_iter().enumerate().filter(|(_, at_us)| at_us.is_some());
            let causes = fired.filter(|&(index, _)| {
                let mut without = self.clone();
                without.scripted_faults[index].is_disabled = true;
                without.run(Trace::quiet()).failure.is_none()
            });
            let description =
                |index: usize| self.names().apply(&self.scripted_faults[index].description);
            result.causes = causes.map(|(index, at_us)| (description(index), at_us)).collect();
        }
        result
    }

    pub(super) fn first_run(&self) -> RunId {
        RunId { seed: self.file.seed, variant: 0 }
    }

    /// Returns the runs with the file's seed number `index`, one for each variant. The first has the
    /// defaults unless the file sets `seed`.
    pub(crate) fn runs_of_seed(&self, index: u32) -> impl Iterator<Item = FinishedRun> {
        let later = self.file.seed.unwrap_or(0).wrapping_add(index.into());
        let seed = if index == 0 { self.file.seed } else { Some(later) };
        (0..self.runs.variants())
            .map(move |variant| self.run_one(RunId { seed, variant }, Trace::quiet(), World::run))
    }

    pub(super) fn run_all(&self, trace: Trace) -> RunResult {
        let mut idle_faults: Vec<_> = self.random_kinds().map(Fault::name).collect();
        if self.runs.seeds == 1 && self.runs.variants() == 1 && idle_faults.is_empty() {
            return self.run_and_explain(self.first_run(), trace, World::run);
        }
        let mut marks = Vec::new();
        let mut account = Account::default();
        let mut reached: Vec<RunId> = Vec::new();
        let mut last_reason = None;
        for index in 0..self.runs.seeds {
            let mut first_reaching = None;
            for run in self.runs_of_seed(index) {
                if run.has_failed() {
                    return self.run_and_explain(run.id, trace, World::run);
                }
                marks.resize(run.result.marks.len(), 0);
                marks.iter_mut().zip(&run.result.marks).for_each(|(sum, hits)| *sum += hits);
                account.add(&run.result.account);
                idle_faults.retain(|name| run.idle_faults.contains(name));
                match self.unreached(&run.result) {
                    Some(reason) => last_reason = Some(reason),
                    None => _ = first_reaching.get_or_insert(run.id),
                }
            }
            reached.extend(first_reaching);
        }
        let first = self.first_run();
        let shown = self.run_one(reached.first().copied().unwrap_or(first), trace, World::run);
        let idle = idle_faults.iter().map(|name| format!("the random fault {name} never fired"));
        let mut unused_pins: Vec<String> = idle.collect();
        if reached.len() < self.runs.min_reached as usize {
            unused_pins.push(format!(
                "{} of {} runs reached the situation, expected at least {}; in another one, {}",
                reached.len(),
                self.runs.seeds,
                self.runs.min_reached,
                last_reason.expect("a run did not reach the situation")
            ));
        }
        RunResult { failure: None, marks, account, unused_pins, ..shown.result }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TWO_COMMITS: &str = "[cluster]\nlow_latency = true\n[[client]]\nkind = 'v2'\nid = 't'\n\
        ops = ['begin', 'send p0 as a', 'commit', 'begin', 'send p0 as b', 'commit']";

    fn complaint(head: &str, tail: &str) -> Option<String> {
        match Scenario::parse(&format!("title = 't'\n{head}\n{TWO_COMMITS}\n{tail}")) {
            Ok(scenario) => scenario.complaint(&scenario.run(Trace::quiet())),
            Err(error) => Some(error.to_string()),
        }
    }

    #[track_caller]
    fn assert_complains(head: &str, tail: &str, expected: &str) {
        let found = complaint(head, tail);
        assert!(found.as_ref().is_some_and(|text| text.contains(expected)), "{found:?}");
    }

    fn tear_after(anchor: &str) -> String {
        format!(
            "[[fault]]\nafter = {{ {anchor} }}\nat = {{ disk = 'WriteSync', path = 'journal-' }}\ndo = 'tear 1'"
        )
    }

    #[test]
    fn write_after_a_request_has_its_decision_with_any_latencies() {
        let head = "runs = 4\nmin_reached = 4\nmarks = ['txn.recovery.prepare_commit']";
        assert_eq!(complaint(head, &tear_after("request = 'EndTxn', nth = 2")), None);
    }

    #[test]
    fn fault_whose_protocol_event_does_not_occur_is_stale() {
        assert_complains("", &tear_after("request = 'EndTxn', nth = 9"), "`after` did not occur");
    }

    #[test]
    fn within_tries_each_occurrence() {
        let fault = |within| {
            format!(
                "[[fault]]\nat = {{ response = 'Produce' }}\nwithin = {within}\ndo = 'pause 1 9000'\n\
                 [[invariant]]\nimplies = {{ a = ['b'] }}"
            )
        };
        assert_eq!(complaint("", &fault(1)), None);
        assert_complains("", &fault(3), "[expectations]");
    }

    #[test]
    fn too_few_runs_in_the_situation_are_stale() {
        let head = "runs = 3\nmin_reached = 3\nmarks = ['partition.dedup.hit']";
        assert_complains(head, "[random.faults]\nresponse-lost = 3000", "of 3 runs reached");
    }

    #[test]
    fn random_fault_that_never_fires_is_stale() {
        assert_complains("runs = 2", "[random.faults]\ncheckpoint-lost = 9000", "never fired");
    }

    #[test]
    fn oracle_with_nothing_to_check_is_stale() {
        assert_eq!(complaint("oracle = 'O4'", ""), None);
        assert_complains("oracle = 'O26'", "", "share-groups had nothing to check");
    }

    #[test]
    fn invalid_settings_are_rejected() {
        for (tail, expected) in [
            ("settings = { backof_ms = 1 }", "did you mean \"backoff_ms\""),
            ("settings = { own_partition = 9 }", "from 1 to 1"),
            ("[random.faults]\ncrash = 10001", "from 1 to 10000"),
            ("[random.faults]\nbucket-fails = 1", "needs several brokers or a bucket"),
            ("[random]\nevents = 5", "needs `commits`"),
            (&tear_after("previous_fault = true"), "no previous one"),
            (&tear_after("mark = 'PrepareCommit'"), "txn.prepare.persisted"),
            (&(tear_after("request = 'EndTxn'") + "\nwithin = 100001"), "from 1 to 100000"),
            (
                "[cluster.properties]\n'verdict.durability' = 'os'\n[random.faults]\nsync-fails = 1",
                "needs power-loss",
            ),
        ] {
            assert_complains("", tail, expected);
        }
    }
}
