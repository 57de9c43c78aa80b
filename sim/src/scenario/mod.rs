//! Scenarios: scripted runs that inject faults at named points and use the default for all other
//! choices.
//!
//! A scenario states the situation that it must reach. If it no longer hits its coverage marks, or a
//! scripted fault has no effect, it is *stale* and fails. Otherwise it would keep passing without testing
//! the behaviour that it is named after. Its checks state the outcome.

mod actions;
mod background;
pub(crate) mod bounds;
mod checks;
mod client_properties;
mod clients;
mod cluster;
mod defaults;
pub(crate) mod describe;
mod faults;
mod features;
mod format;
pub(crate) mod guarantees;
mod invariants;
mod members;
mod outcome;
pub mod play;
pub(crate) mod random;
pub mod recorded_run;
mod roles;
pub(crate) mod runs;
#[cfg(test)]
mod service_tests;
mod services;
mod settings;
mod source;
pub(crate) mod step;
#[cfg(test)]
mod tests;
pub(crate) mod text;
mod topics;
mod written_checks;

use std::path::Path;

use verdict_core::marks::Mark;

use self::checks::Check;
use self::clients::ScenarioClients;
use self::cluster::ClusterSettings;
pub use self::format::RecordedFailure;
use self::format::{ClusterStart, ScenarioFile, Text};
use self::outcome::ScenarioOutcome;
use self::runs::Runs;
use self::source::{ParseError, ParseResult};
use self::step::Step;
use self::topics::Topology;
use crate::env::observations::{CheckPoint, Observations};
use crate::faults::scripted::{FaultTrigger, ScriptedFault};
use crate::history::ClientId;
use crate::oracles::{Oracle, Subject, oracle_label};
use crate::scenario::recorded_run::RecordedRun;
use crate::trace::Trace;
use crate::trace::names::Names;
use crate::workloads::{Client, ConformanceClient, OpError, Producer};
use crate::world::driver_features::DriverFeatures;
use crate::world::run::{RunFailure, RunResult, run_seed};
use crate::world::{BrokerProfile, Seed, World, WorldOverrides, WorldPlan, WorldSize};

/// The number of the oracle that reports failed checks.
pub(crate) const CHECKS_ORACLE: u8 = Oracle::Expectations.number();

/// An error in loading a scenario. Each variant holds the whole message, which begins with the line
/// and the column if they are known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScenarioError {
    /// The file cannot be read or parsed, or has an error for which there is no other variant.
    File(String),
    /// An unknown coverage mark.
    Mark(String),
    /// An unknown world size.
    Size(String),
    /// An invalid client.
    Client(String),
    /// An invalid fault.
    Fault(String),
    /// An invalid client operation.
    Op(OpError),
    /// An invalid check, or `expect` is neither `pass` nor `violates ORACLE`.
    Expect(String),
}

impl core::fmt::Display for ScenarioError {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        let (Self::File(message)
        | Self::Mark(message)
        | Self::Size(message)
        | Self::Client(message)
        | Self::Fault(message)
        | Self::Op(OpError(message))
        | Self::Expect(message)) = self;
        f.write_str(message)
    }
}

impl core::error::Error for ScenarioError {}

impl From<OpError> for ScenarioError {
    fn from(error: OpError) -> Self {
        Self::Op(error)
    }
}

/// The expected result of a scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpectedResult {
    /// The run has no failure.
    Pass,
    /// The oracle with this number reports a violation.
    Violates(u8),
}

/// How a finished run compares with the checks and invariants of its file.
#[derive(Debug, Default)]
pub(crate) struct Evaluation {
    /// A message for each that does not hold.
    pub(crate) failed: Vec<String>,
    /// What each guarantee, by its index, had records for.
    pub(crate) compared: Vec<(usize, guarantees::Aspect)>,
    /// Describes an output that was written within its deadline, but became visible after it.
    pub(crate) late_output: Option<String>,
}

/// A parsed scenario file.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// A one-sentence description.
    pub title: String,
    /// The expected result.
    pub expect: ExpectedResult,
    /// The marks that must be hit.
    pub marks: Vec<Mark>,
    /// The marks that must be hit an exact number of times.
    pub counts: Vec<(Mark, u64)>,
    /// The recorded run, if the file contains one.
    pub recorded: Option<RecordedRun>,
    file: ScenarioFile,
    plan: WorldPlan,
    start: ClusterStart,
    driver_features: DriverFeatures,
    /// The oracle that must have something to check.
    oracle: Option<u8>,
    runs: Runs,
    scripted_faults: Vec<ScriptedFault>,
    checks: Vec<Check>,
    named_ops: std::collections::BTreeMap<String, clients::NamedOp>,
    invariants: Vec<invariants::Invariant>,
    guarantees: Vec<guarantees::Guarantee>,
    /// The producers that write the `records` of the topics.
    sources: Vec<ClientId>,
    /// The durations that a search tries, in ascending order.
    durations_us: Vec<u64>,
    observations: Observations,
    steps: Option<Vec<Step>>,
    /// Whether a run must reach the file's situation, which describes the file's own brokers.
    needs_situation: bool,
}

impl Scenario {
    /// Parses a scenario.
    ///
    /// # Errors
    ///
    /// Fails if the text is not a valid scenario.
    pub fn parse(text: &str) -> Result<Self, ScenarioError> {
        let file = toml::from_str(text).map_err(|error| ParseError::from_toml(&error));
        file.and_then(|file| Self::from_file(file, text)).map_err(|error| error.locate(text))
    }

    /// Parses a scenario, and gives its brokers this profile whatever the file says. If the file has
    /// `expect_on_server`, a run with the server's profile needs only that result.
    ///
    /// # Errors
    ///
    /// Fails if the text is not a valid scenario, or is a saved seed or a recorded run.
    pub fn parse_with(text: &str, profile: BrokerProfile) -> Result<Self, ScenarioError> {
        let original = Self::parse(text)?;
        if original.is_generated() {
            let message = "a saved seed or a recorded run generates its own brokers";
            return Err(ScenarioError::File(message.to_owned()));
        }
        let mut file: ScenarioFile = toml::from_str(text).expect("the text has been parsed");
        file.cluster.broker = Some(profile);
        file.cluster.low_latency = None;
        let properties = &mut file.cluster.properties;
        properties.retain(|key, _| !BrokerProfile::PROPERTIES.contains(&key.get_ref().as_str()));
        let needs_situation = profile != BrokerProfile::Server || file.expect_on_server.is_none();
        if !needs_situation {
            file.expect = file.expect_on_server.take();
            file.marks.clear();
            file.counts.clear();
            file.checks.clear();
            file.oracle = None;
        }
        let scenario = Self::from_file(file, text).map_err(|error| error.locate(text))?;
        Ok(Self { needs_situation, ..scenario })
    }

    /// Returns `server`, `kafka`, or the differences from `kafka`.
    #[must_use]
    pub fn broker(&self) -> String {
        if self.is_generated() {
            return "generated".to_owned();
        }
        self.plan.describe_brokers(self.driver_features.pipelines_requests)
    }

    fn from_file(mut file: ScenarioFile, text: &str) -> ParseResult<Self> {
        let topology = Topology::extract(&mut file)?;
        check_kind_of_file(&file)?;
        file.expect_on_server.as_ref().map(expected_result).transpose()?;
        let cluster = ClusterSettings::parse(&file)?;
        let mut clients = ScenarioClients::parse(&file, &topology, cluster)?;
        let actions = file.faults.iter().map(|fault| fault.action.get_ref());
        let instances =
            actions.filter(|it| it.starts_with("new-instance") || it.starts_with("zombie"));
        clients.added = instances.take(1_000).count() as ClientId;
        let invariants = invariants::parse(&file.invariants, &clients)?;
        let guarantees = guarantees::parse(&file, &topology, &clients)?;
        let scope = roles::FileScope { cluster, clients: &clients, topology: &topology };
        let scripted_faults = faults::parse(&file.faults, scope, text)?;
        let is_released = !defaults::has_later_keys(&file, &clients, &scripted_faults);
        let start = defaults::apply(&mut file, cluster, is_released, &scripted_faults);
        let checks = checks::parse(&file.checks, cluster, &clients, text)?;
        let counts = file.counts.iter().map(|(name, count)| Ok((source::mark(name)?, *count)));
        let recorded = file.recorded.as_ref().map(RecordedRun::from_table).transpose();
        let step = |text: &Text| {
            text.get_ref().parse::<Step>().map_err(|error| ParseError::at(text, error.to_string()))
        };
        let steps = file.steps.as_ref().map(|steps| steps.get_ref().iter().map(step).collect());
        let mut observations = observations_of(&file, cluster, &clients, &checks, &scripted_faults);
        if cluster.is_searched && guarantees.iter().any(guarantees::Guarantee::has_deadline) {
            observations.stable_offsets = Some(Vec::new());
        }
        observations.awaits_transactions |= !is_released && file.random.is_none();
        observations.names = topology.names;
        observations.names.clients =
            clients.names.iter().map(|(name, id)| (*id, name.clone())).collect();
        let mut plan = cluster.plan(&file.cluster, clients.clients)?;
        plan.read_replacement_property().map_err(|message| ParseError::at(&file.title, message))?;
        file.random.as_ref().map(|entry| random::apply(entry, &mut plan)).transpose()?;
        features::check_combinations(&file, &plan)?;
        let durations_us = cluster.durations_us(&plan);
        if cluster.is_searched {
            observations.linger_us = Some(cluster.linger_us());
            plan.work_us += u64::from(bounds::FAULTS_MAX) * durations_us[durations_us.len() - 1];
        }
        Ok(Self {
            title: file.title.get_ref().clone(),
            expect: file.expect.as_ref().map_or(Ok(ExpectedResult::Pass), expected_result)?,
            marks: file.marks.iter().map(source::mark).collect::<ParseResult<_>>()?,
            counts: counts.collect::<ParseResult<_>>()?,
            recorded: recorded.map_err(|message| ParseError::at(&file.title, message))?,
            observations,
            driver_features: cluster.features.of_driver(&file),
            oracle: file.oracle.as_ref().map(|name| oracle(name, name.get_ref())).transpose()?,
            runs: Runs::parse(&file)?,
            plan,
            start,
            invariants,
            guarantees,
            sources: topology.sources,
            durations_us,
            scripted_faults,
            checks,
            named_ops: clients.ops,
            steps: steps.transpose()?,
            needs_situation: true,
            file,
        })
    }

    /// Reads and parses a scenario file.
    ///
    /// # Errors
    ///
    /// Fails if the file cannot be read or is not a valid scenario.
    pub fn load(path: &Path) -> Result<Self, ScenarioError> {
        Self::parse(&read_file(path)?)
    }

    /// Returns the scenario with the order of writes and responses of `verdict serve`: its brokers hold
    /// requests and share syncs, and do not sync the cache of a bucket. [`Self::parse_with`] also gives
    /// them the protections. Returns `None` if the file decides that itself, by setting `broker` or
    /// `low_latency`, or by describing a generated world.
    #[must_use]
    pub fn as_server(&self) -> Option<Self> {
        let cluster = &self.file.cluster;
        if self.file.clients.is_empty() || cluster.low_latency.is_some() || cluster.broker.is_some()
        {
            return None;
        }
        let mut properties = Vec::from(cluster::low_latency_properties());
        if self.plan.brokers.bucket {
            properties.push(("verdict.durability".to_owned(), "os".to_owned()));
        }
        // The file's own properties come later, and so take precedence.
        let mut scenario = self.clone();
        scenario.plan.properties.splice(..0, properties);
        Some(scenario)
    }

    /// Returns whether the file lists clients that run by themselves.
    pub(crate) const fn is_workload(&self) -> bool {
        !self.file.clients.is_empty() && self.steps.is_none()
    }

    /// Returns whether the file's own faults differ from run to run.
    pub(crate) fn has_varying_faults(&self) -> bool {
        self.file.random.is_some() || self.runs.variants() > 1
    }

    /// Returns the scenario without the checks that describe its own run.
    pub(crate) fn without_checks(&self) -> Self {
        Self { checks: Vec::new(), ..self.clone() }
    }

    pub(crate) const fn is_clustered(&self) -> bool {
        self.plan.brokers.bucket || self.plan.brokers.count > 1
    }

    pub(crate) fn bounds(&self) -> bounds::Bounds {
        self.file.search.clone().unwrap_or_default()
    }

    pub(crate) const fn invariant_count(&self) -> usize {
        self.invariants.len() + self.guarantees.len()
    }

    pub(crate) const fn has_services(&self) -> bool {
        !self.file.services.is_empty()
    }

    pub(crate) const fn names(&self) -> &Names {
        &self.observations.names
    }

    pub(crate) fn is_instance(&self, client: ClientId) -> bool {
        let listed = usize::from(client).checked_sub(1).and_then(|at| self.plan.clients.get(at));
        listed.is_some_and(|client| client.as_service().is_some())
    }

    /// Returns whether a client only writes the `records` of a topic.
    pub(crate) fn is_source(&self, client: ClientId) -> bool {
        self.sources.contains(&client)
    }

    pub(crate) fn durations_us(&self) -> &[u64] {
        &self.durations_us
    }

    /// Returns the partitions that a service reads or has in `writes`, with their names.
    pub(crate) fn service_partitions(&self) -> std::collections::BTreeMap<u16, String> {
        let services = self.plan.clients.iter().filter_map(|it| it.as_service()?.service_config());
        let parts = services.flat_map(|it| {
            it.outputs.iter().flat_map(|topic| topic.parts.clone()).chain(it.inputs.iter().copied())
        });
        parts.map(|part| (part, self.names().partition(part))).collect()
    }

    /// Returns the first producer with each transactional ID.
    pub(crate) fn transactional_producers(&self) -> impl Iterator<Item = ClientId> {
        let mut first = std::collections::BTreeMap::new();
        for (number, client) in (1..).zip(&self.plan.clients) {
            if client.is::<Producer>()
                && let Some((_, id)) = client.transactional_id()
            {
                first.entry(id).or_insert(number);
            }
        }
        first.into_values()
    }

    pub(crate) fn has_protections(&self) -> bool {
        self.plan.has_protections()
    }

    /// Returns the faults of the file.
    pub(crate) fn faults(&self) -> impl Iterator<Item = crate::faults::Action> {
        self.scripted_faults.iter().map(|fault| fault.action)
    }

    pub(crate) fn guarantees(&self) -> &[guarantees::Guarantee] {
        &self.guarantees
    }

    /// Checks a finished run.
    pub(crate) fn evaluate(&self, world: &mut World) -> Evaluation {
        let mut evaluation = Evaluation::default();
        if self.checks.is_empty() && self.invariant_count() == 0 {
            return evaluation;
        }
        world.note_checked(Oracle::Expectations);
        let outcome = ScenarioOutcome::of(world);
        let mut failed = outcome.failures(&self.checks);
        if outcome.is_read() {
            failed.extend(
                self.invariants.iter().filter_map(|invariant| invariant.violation(&outcome)),
            );
            let log = world.application();
            failed.extend(
                self.guarantees.iter().filter_map(|guarantee| guarantee.violation(&outcome, log)),
            );
            for (index, guarantee) in self.guarantees.iter().enumerate() {
                let compared = guarantee.compared(&outcome, log).into_iter();
                evaluation.compared.extend(compared.map(|aspect| (index, aspect)));
            }
            evaluation.late_output =
                self.guarantees.iter().find_map(|guarantee| guarantee.late_output(&outcome, log));
        } else if self.invariant_count() > 0 {
            failed.push(
                "the invariants cannot be checked, because the run has no final read".to_owned(),
            );
        }
        let has_delivery =
            self.guarantees.iter().any(|it| !matches!(it, guarantees::Guarantee::NeverFenced(_)));
        let may_repeat = has_delivery && outcome.has_duplicates();
        world.env.exempts(crate::history::Exemption::PlainRetry, may_repeat);
        Evaluation { failed, ..evaluation }
    }

    /// Runs the scenario. If it has several runs, returns the first that fails, or else one that
    /// reaches its situation, with the marks and the account of all.
    #[must_use]
    pub fn run(&self, trace: Trace) -> RunResult {
        if let Some(recorded) = &self.recorded {
            return recorded.run(trace);
        }
        if self.file.explored {
            return run_seed(self.seed().unwrap_or(Seed::from(0)), trace);
        }
        match &self.steps {
            Some(steps) => step::run_scenario(self, steps, trace),
            None => self.run_all(trace),
        }
    }

    /// Returns the steps of a run that was played by hand.
    pub(crate) fn steps(&self) -> &[Step] {
        self.steps.as_deref().unwrap_or_default()
    }

    /// Returns the file's seed, with the world overrides from the file.
    #[must_use]
    pub fn seed(&self) -> Option<Seed> {
        let size = self.file.size.as_ref().and_then(|size| WorldSize::from_name(size.get_ref()));
        let [os, bucket] = [&self.file.os, &self.file.bucket]
            .map(|flag| Some(flag.as_ref().is_some_and(|flag| *flag.get_ref())));
        self.file.seed.map(|number| Seed { number, given: WorldOverrides { size, os, bucket } })
    }

    /// Returns the failure that the run originally had, if the file records one.
    #[must_use]
    pub const fn found(&self) -> Option<&RecordedFailure> {
        self.file.found.as_ref()
    }

    /// Returns whether the file is a saved seed or a recorded run.
    #[must_use]
    pub const fn is_generated(&self) -> bool {
        self.file.explored || self.recorded.is_some()
    }

    /// Returns whether one run stands for the file. With random faults, each run is different.
    #[must_use]
    pub const fn has_story(&self) -> bool {
        !self.is_generated() && self.file.random.is_none()
    }

    /// Returns whether the whole world is generated from `seed`.
    #[must_use]
    pub const fn is_explored(&self) -> bool {
        self.file.explored
    }

    /// Returns the differences between a recorded run's file and this replay: the commit, the
    /// configuration hash, the trace hash and required marks that were not hit.
    /// [`Self::complaint`] decides whether the run fails.
    #[must_use]
    pub fn differences(&self, commit: &str, run: &RunResult) -> Vec<String> {
        let (Some(table), Some(recorded)) = (&self.file.recorded, &self.recorded) else {
            return Vec::new();
        };
        let mut found = Vec::new();
        if let Some(on) = self.file.found.as_ref().map(|found| &found.commit)
            && on != commit
        {
            found.push(format!("recorded on commit {on}, this is {commit}"));
        }
        let config = recorded.config();
        if table.config != config {
            found.push(format!(
                "the configuration hash was {} when recorded and is now {config}",
                table.config
            ));
        }
        let hash = format!("{:016x}", run.hash);
        if table.hash != hash {
            found
                .push(format!("the trace hash was {} when recorded and is now {hash}", table.hash));
        }
        found.extend(self.missed(run).map(|mark| format!("the mark {} was not hit", mark.name())));
        found
    }

    fn missed(&self, run: &RunResult) -> impl Iterator<Item = &Mark> {
        self.marks.iter().filter(|&&mark| run.marks.get(mark as usize) == Some(&0))
    }

    /// Returns the reason why a run does not meet this scenario's expectations, or `None` if it
    /// does.
    #[must_use]
    pub fn complaint(&self, run: &RunResult) -> Option<String> {
        match (self.expect, &run.failure) {
            // A fault without an effect, or an unfinished workload, explains the failed checks.
            (ExpectedResult::Pass, Some(RunFailure::Violations(found)))
                if !run.unused_pins.is_empty()
                    && found.iter().all(|other| other.oracle == CHECKS_ORACLE) => {}
            (ExpectedResult::Pass, Some(failure)) => return Some(failure.to_string()),
            (ExpectedResult::Violates(oracle), Some(RunFailure::Violations(found)))
                if found.iter().any(|violation| violation.oracle == oracle) =>
            {
                let failed = found.iter().find(|violation| violation.oracle == CHECKS_ORACLE);
                if let Some(failed) = failed.filter(|_| oracle != CHECKS_ORACLE) {
                    return Some(failed.to_string());
                }
            }
            (ExpectedResult::Violates(oracle), found) => {
                return Some(format!(
                    "expected a violation of {}, found: {}",
                    oracle_label(oracle),
                    found.as_ref().map_or("nothing".to_owned(), ToString::to_string)
                ));
            }
            (ExpectedResult::Pass, None) => {}
        }
        let reason = self.drift(run).or_else(|| self.unreached(run));
        reason.or_else(|| self.unproven(run)).map(|reason| format!("stale: {reason}"))
    }

    /// Returns the first part of the file's situation that a run did not reach.
    fn unreached(&self, run: &RunResult) -> Option<String> {
        if let Some(problem) = run.unused_pins.first().filter(|_| self.needs_situation) {
            return Some(problem.clone());
        }
        let hits = |mark: Mark| run.marks.get(mark as usize).copied().unwrap_or(0);
        if let Some(&(mark, count)) = self.counts.iter().find(|&&(mark, count)| hits(mark) != count)
        {
            let name = mark.name();
            return Some(format!("the mark {name} was hit {} times, expected {count}", hits(mark)));
        }
        if let Some(mark) = self.missed(run).next() {
            return Some(format!("the mark {} was not hit", mark.name()));
        }
        let idle = self.oracle.filter(|oracle| !run.account.has_checked(*oracle));
        idle.map(|oracle| format!("{} had nothing to check", oracle_label(oracle)))
    }

    /// Returns whether the file is a recorded run whose choices now produce another run.
    #[must_use]
    pub fn has_drifted(&self, run: &RunResult) -> bool {
        self.file
            .recorded
            .as_ref()
            .is_some_and(|recorded| recorded.hash != format!("{:016x}", run.hash))
    }

    fn drift(&self, run: &RunResult) -> Option<String> {
        if !self.has_drifted(run) {
            return None;
        }
        let commit = self.found().map_or("that recorded it", |found| &found.commit);
        Some(format!(
            "the run differs from the recorded one, so its result says nothing about the bug. To \
             replace the file with a scenario, check out the commit {commit} or restore the bug, \
             and run `verdict-sim shrink` on it"
        ))
    }

    /// Returns why a file that states no situation may have tested nothing.
    fn unproven(&self, run: &RunResult) -> Option<String> {
        let has_proof = !self.marks.is_empty()
            || self.counts.iter().any(|&(_, count)| count > 0)
            || self.oracle.is_some()
            || self.expect != ExpectedResult::Pass;
        if has_proof || self.recorded.is_some() {
            return None;
        }
        // A seed generates another world after unrelated changes.
        if self.file.explored {
            let remedy = "list the marks that identify its situation in `marks`";
            return Some(format!("the seed requires no mark; {remedy}"));
        }
        let has_records =
            run.account.judged.get(&Subject::Records).is_some_and(|count| count.total > 0);
        let has_checks = !self.checks.is_empty()
            || self.plan.clients.iter().any(Client::is::<ConformanceClient>);
        (!has_records && !has_checks).then(|| {
            "the run checked nothing: no record was written, and the file has no marks or checks"
                .to_owned()
        })
    }
}

/// Returns what the runs of a file must record, and how long they last.
fn observations_of(
    file: &ScenarioFile,
    cluster: ClusterSettings,
    clients: &ScenarioClients,
    checks: &[Check],
    faults: &[ScriptedFault],
) -> Observations {
    let mut points: Vec<_> = checks.iter().map(|check| check.point).collect();
    if cluster.is_searched || !file.invariants.is_empty() {
        points.push(CheckPoint::End);
    }
    let ops = clients.ops.iter().map(|(name, op)| (op.key, name.clone()));
    let mut observations = Observations::new(ops, &points);
    observations.scripts_end_us = members::scripts_end_us(&file.clients, cluster);
    observations.idle.is_skipped = cluster.skips_idle_requests;
    observations.transactional_ids = clients.ordered_ids.as_slice().into();
    // Marks, seeds and steps describe the run as it is, including the simulator's own final writes.
    observations.awaits_transactions = file.marks.is_empty()
        && file.counts.is_empty()
        && file.random.is_none()
        && file.steps.is_none()
        && file.seed.is_none()
        && file.expect.as_ref().is_none_or(|expect| expect.get_ref() == "pass");
    // A service never finishes, so it is still there for a fault at a later time.
    for fault in faults.iter().filter(|_| !file.services.is_empty()) {
        if let FaultTrigger::Time(at_us) = fault.at {
            observations.scripts_end_us = observations.scripts_end_us.max(at_us + 1);
        }
    }
    observations
}

/// Returns the text of a scenario whose brokers have this profile.
pub(crate) fn text_with_broker(
    text: &str,
    profile: BrokerProfile,
) -> Result<String, ScenarioError> {
    // Only the original has the user's line numbers.
    Scenario::parse_with(text, profile)?;
    let mut table = text.parse().expect("a scenario is a TOML table");
    profile.select_in(&mut table);
    Ok(table.to_string())
}

/// Reads the text of a scenario.
///
/// # Errors
///
/// Fails if the file cannot be read.
pub fn read_file(path: &Path) -> Result<String, ScenarioError> {
    std::fs::read_to_string(path)
        .map_err(|error| ScenarioError::File(format!("cannot read the file: {error}")))
}

fn oracle(place: &Text, name: &str) -> ParseResult<u8> {
    let known = Oracle::ALL.iter().map(|oracle| oracle.name());
    let oracle = Oracle::from_name(name).map(Oracle::number);
    oracle.ok_or_else(|| ParseError::at(place, source::unknown("oracle", name, known)))
}

fn expected_result(text: &Text) -> ParseResult<ExpectedResult> {
    let result = match text.get_ref().strip_prefix("violates ") {
        Some(name) => oracle(text, name).map(ExpectedResult::Violates),
        None if text.get_ref() == "pass" => Ok(ExpectedResult::Pass),
        None => Err(ParseError::at(
            text,
            "expected \"pass\", or a violation such as \"violates atomicity\"",
        )),
    };
    result.map_err(|error| error.of_kind(ScenarioError::Expect))
}

/// Rejects the keys that a run of this file would ignore. A file either describes its world, or has
/// a seed or recorded choices that generate it.
fn check_kind_of_file(file: &ScenarioFile) -> ParseResult<()> {
    const GENERATED: &str = "an explored seed or a recorded run has no clients, faults or checks";
    const EXPLORED: &str = "this key applies only with explored = true";
    let sizes = ["small", "medium", "large"].map(|name| (name, ()));
    let size = file.size.as_ref().map(|size| source::resolve("world size", size, sizes));
    size.transpose().map_err(|error| error.of_kind(ScenarioError::Size))?;
    let error = if file.explored || file.recorded.is_some() {
        let clients = file.clients.iter().map(|client| ParseError::at(&client.kind, GENERATED));
        let faults = file.faults.iter().map(|fault| ParseError::at(&fault.at, GENERATED));
        clients
            .chain(faults)
            .chain(file.steps.iter().map(|step| {
                ParseError::at(step, "steps need [[client]] tables, not a seed or a recorded run")
            }))
            .chain(file.checks.iter().map(|check| ParseError::at(check, GENERATED)))
            .chain(file.random.iter().map(|_| ParseError::at(&file.title, GENERATED)))
            .next()
    } else if file.clients.is_empty() {
        Some(ParseError::at(
            &file.title,
            "the scenario has no [[client]] table, and no topic with `records`",
        ))
    } else {
        let flags = [&file.os, &file.bucket].into_iter().flatten().filter(|flag| *flag.get_ref());
        let size = file.size.iter().map(|size| ParseError::at(size, EXPLORED));
        size.chain(flags.map(|flag| ParseError::at(flag, EXPLORED))).next()
    };
    error.map_or(Ok(()), Err)
}
