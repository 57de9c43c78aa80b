//! Searches for the faults that break a scenario.
//!
//! A *schedule* is a list of scripted faults that are added to the scenario, so every counterexample
//! is itself a scenario. The search runs a world, notes the *points* at which a fault can fire, and
//! continues from a copy of the world with a fault at such a point. [`Search::exhaust`] does this for
//! every point and fault. [`Search::explore`] picks some at random, and also draws the latencies.

mod candidates;
mod counterexample;
mod cursor;
mod remarks;
pub(crate) mod remedy;
mod sampling;
mod scope;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Mutex;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use clap::ValueEnum as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use self::candidates::Candidate;
pub use self::counterexample::Counterexample;
use self::cursor::Cursor;
#[doc(hidden)]
pub use self::remarks::{Remark, RemarkKind};
use crate::faults::Fault;
use crate::faults::scripted::FaultTrigger;
use crate::oracles::Account;
pub use crate::scenario::bounds::{Bounds, FAULTS_MAX, FaultKind};
use crate::scenario::{Scenario, ScenarioError};
use crate::trace::Trace;
use crate::world::BrokerProfile;
use crate::world::plan::properties::PROTECTIONS;

/// The keys of a scenario that describe one particular run.
const KEYS_OF_ONE_RUN: [&str; 8] =
    ["check", "marks", "counts", "expect", "expect_on_server", "oracle", "runs", "min_reached"];

/// The reason why a search cannot start, or cannot report its result.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SearchError {
    /// The scenario is invalid.
    #[error(transparent)]
    Invalid(#[from] ScenarioError),
    /// The file describes one run and no workload.
    #[error(
        "a search needs [[client]] tables, and cannot follow steps, a saved seed or a recorded run"
    )]
    NoWorkload,
    /// The file is a search of its own.
    #[error("a search adds its own faults, and cannot vary those of `[random]` or `within`")]
    VaryingFaults,
    /// No oracle judges what a service does, so the search would always succeed.
    #[error("a search around services needs an [[invariant]], such as exactly_once")]
    NoInvariant,
    /// The bounds allow no search.
    #[error("a search needs at least one kind of fault, and at most {FAULTS_MAX} faults")]
    Bounds,
    /// The scenario does not run as it is written.
    #[error("without added faults, {0}")]
    Stale(String),
    /// A schedule failed, but its scenario does not. This is a bug in the simulator.
    #[error("a schedule failed, but the failure does not reproduce from this scenario:\n{0}")]
    NotReproduced(String),
}

/// What a search has covered.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Coverage {
    /// What the schedules exercised. Each schedule is one run.
    pub account: Account,
    /// The number of simulated events.
    pub events: u64,
    /// The schedules whose clients did not finish within `cluster.work_ms`.
    pub unfinished: u64,
    /// The schedules in which a record of the workload was acknowledged.
    pub with_records: u64,
    /// One hash for each distinct content of the logs at the end of a schedule.
    pub outcomes: BTreeSet<u64>,
    /// The kinds of fault that had an effect.
    pub kinds: BTreeSet<FaultKind>,
    /// The partitions to which the workload sent a record.
    written: BTreeSet<u16>,
    scope: scope::Scope,
    remarks: remarks::Remarks,
}

impl Coverage {
    /// Adds what another search has covered.
    pub fn add(&mut self, other: Self) {
        self.account.add(&other.account);
        self.events += other.events;
        self.unfinished += other.unfinished;
        self.with_records += other.with_records;
        self.outcomes.extend(other.outcomes);
        self.kinds.extend(other.kinds);
        self.written.extend(other.written);
        self.scope.merge(other.scope);
        self.remarks.merge(other.remarks);
    }
}

/// The result of a search.
#[derive(Debug)]
#[non_exhaustive]
pub struct SearchReport {
    /// The schedules that were checked.
    pub coverage: Coverage,
    /// Whether every schedule was checked. [`Coverage::with_records`] says how many wrote a record.
    pub is_complete: bool,
    /// The first failing schedule. It does not depend on the number of threads.
    pub counterexample: Option<Counterexample>,
}

/// Is called before each schedule with the fraction of the tasks that have started, and returns
/// whether the search continues.
pub type Observer<'a> = &'a (dyn Fn(f64) -> bool + Sync);

/// A workload and the faults to try on it.
#[derive(Debug)]
pub struct Search {
    /// The file without its expectations for one particular run.
    table: toml::Table,
    start_note: Option<&'static str>,
    scenario: Scenario,
    /// The bound on the number of faults, if the file or the caller has set one.
    pub faults: Option<u8>,
    /// The kinds of fault.
    pub kinds: Vec<FaultKind>,
    /// The keys of the file that describe one run, and do not apply.
    pub ignored: Vec<&'static str>,
    /// The number of threads.
    pub jobs: usize,
    /// Whether polls, reads and lease renewals are points too, and `cluster.skip_idle_requests` is off.
    pub is_unreduced: bool,
    /// Whether the fault of an instance also ends at points that cannot affect it. Tests compare both searches.
    #[doc(hidden)]
    pub tries_every_ending: bool,
    /// If set, the search tries only these faults of its kinds.
    only_faults: Option<Vec<Fault>>,
}

/// The reason why a task ended early.
enum Halt {
    Stopped,
    Failed { seed: Option<u64>, schedule: Vec<Candidate> },
}

/// The state of one task.
struct Worker<'a> {
    search: &'a Search,
    /// A world without added faults, which the thread keeps from task to task.
    fault_free: &'a mut Option<Cursor>,
    coverage: Coverage,
    may_continue: &'a dyn Fn() -> bool,
}

impl Search {
    /// Prepares a search around the scenario in `text`. `bounds` overrides its `[search]` table.
    ///
    /// # Errors
    ///
    /// Fails if the scenario is invalid, has no workload, or is stale without added faults.
    pub fn new(text: &str, bounds: Bounds) -> Result<Self, SearchError> {
        let original = Scenario::parse(text)?;
        if !original.is_workload() {
            return Err(SearchError::NoWorkload);
        }
        if original.has_varying_faults() {
            return Err(SearchError::VaryingFaults);
        }
        if original.has_services() && original.invariant_count() == 0 {
            return Err(SearchError::NoInvariant);
        }
        let faults = bounds.faults.or(original.bounds().faults);
        let kinds = bounds.kinds.or(original.bounds().kinds);
        let kinds = kinds.unwrap_or_else(|| FaultKind::value_variants().to_vec());
        if kinds.is_empty() || faults > Some(FAULTS_MAX) {
            return Err(SearchError::Bounds);
        }
        let mut table: toml::Table = text.parse().expect("a scenario is a TOML table");
        let mut ignored = KEYS_OF_ONE_RUN.to_vec();
        ignored.retain(|key| table.remove(*key).is_some());
        table.entry("search").or_insert_with(|| toml::Table::new().into());
        original.state_defaults_in(&mut table);
        if original.has_services() && !table.contains_key("fault") {
            let cluster = table["cluster"].as_table_mut().expect("it states the broker");
            cluster.entry("skip_idle_requests").or_insert(true.into());
        }
        let scenario = Scenario::parse(&table.to_string())?;
        let run = scenario.run(Trace::quiet());
        if let (None, Some(problem)) = (&run.failure, run.unused_pins.first()) {
            // Only the original has the user's line numbers.
            let problems = original.run(Trace::quiet()).unused_pins;
            return Err(SearchError::Stale(problems.first().unwrap_or(problem).clone()));
        }
        Ok(Self {
            table,
            scenario,
            faults,
            kinds,
            ignored,
            start_note: original.start_note(),
            jobs: 1,
            is_unreduced: false,
            tries_every_ending: false,
            only_faults: None,
        })
    }

    /// Returns the lines of the report that describe the start and the placement of a cluster.
    #[must_use]
    pub fn cluster_notes(&self) -> Vec<String> {
        let run =
            self.scenario.is_clustered().then(|| self.scenario.run(Trace::quiet().with_timeline()));
        let placement = run.and_then(|run| run.placement).map(|text| format!("placement: {text}"));
        self.start_note.map(str::to_owned).into_iter().chain(placement).collect()
    }

    /// Searches a broker that has the protections of `verdict serve`, whatever the file says.
    ///
    /// # Errors
    ///
    /// Fails like [`Self::new`].
    pub fn with_protections(self) -> Result<Self, SearchError> {
        let text = with_protections(self.table).to_string();
        let protected = Self::new(&text, Bounds::default())?;
        Ok(Self { table: protected.table, scenario: protected.scenario, ..self })
    }

    /// Like [`Self::new`], but the brokers have this profile whatever the file says.
    ///
    /// # Errors
    ///
    /// Fails like [`Self::new`].
    pub fn with_broker(
        text: &str,
        bounds: Bounds,
        profile: BrokerProfile,
    ) -> Result<Self, SearchError> {
        Self::new(&crate::scenario::text_with_broker(text, profile)?, bounds)
    }

    /// Returns the behaviour of the brokers, like [`Scenario::broker`].
    #[must_use]
    pub fn broker(&self) -> String {
        self.scenario.broker()
    }

    /// Returns the search to run instead of this one, if `is_unreduced` overrides `cluster.skip_idle_requests`.
    fn with_idle_requests(&self) -> Result<Option<Self>, SearchError> {
        if !self.is_unreduced || !self.has_skip_idle_requests() {
            return Ok(None);
        }
        let mut table = self.table.clone();
        table["cluster"]["skip_idle_requests"] = false.into();
        let scenario = Self::new(&table.to_string(), Bounds::default())?.scenario;
        Ok(Some(Self {
            table,
            scenario,
            kinds: self.kinds.clone(),
            ignored: Vec::new(),
            only_faults: self.only_faults.clone(),
            ..*self
        }))
    }

    fn has_skip_idle_requests(&self) -> bool {
        self.table.get("cluster").and_then(|it| it.get("skip_idle_requests")) == Some(&true.into())
    }

    /// Returns whether the search omits idle requests and some checks of the broker.
    #[doc(hidden)]
    #[must_use]
    pub fn skips_idle_requests(&self) -> bool {
        !self.is_unreduced && self.has_skip_idle_requests()
    }

    /// Returns the number of the scenario's own invariants.
    #[must_use]
    pub const fn invariants(&self) -> usize {
        self.scenario.invariant_count()
    }

    /// Returns the durations of the outages, stalls and delays, in milliseconds.
    pub fn durations_ms(&self) -> impl Iterator<Item = u64> {
        self.scenario.durations_us().iter().map(|us| us / 1_000)
    }

    /// Returns the names of the services' partitions that got no record in any schedule.
    #[must_use]
    pub fn unused_partitions(&self, coverage: &Coverage) -> Vec<String> {
        let all = self.scenario.service_partitions().into_iter();
        all.filter(|(part, _)| !coverage.written.contains(part)).map(|(_, name)| name).collect()
    }

    /// Checks random schedules of [`Self::exhaust`] until the observer stops it. Each kind of fault and each
    /// client is equally likely.
    ///
    /// # Errors
    ///
    /// Fails if a counterexample does not reproduce.
    pub fn sample(&self, faults: u8, observer: Observer<'_>) -> Result<SearchReport, SearchError> {
        if let Some(full) = self.with_idle_requests()? {
            return full.sample(faults, observer);
        }
        let start = || Cursor::start(self, self.scenario.seed().map(|seed| seed.number));
        let first_faults = start()
            .and_then(|root| root.look_ahead(self, faults > 0))
            .map_or(Vec::new(), |(all, _)| all);
        if first_faults.is_empty() {
            return self.exhaust(faults, observer);
        }
        self.run_tasks(u64::MAX / 2, observer, &|worker, task| {
            worker.sample(start()?, &first_faults, faults, &mut ChaCha8Rng::seed_from_u64(task))
        })
    }

    /// Checks every schedule with exactly this number of faults.
    ///
    /// # Errors
    ///
    /// Fails if a counterexample does not reproduce.
    pub fn exhaust(&self, faults: u8, observer: Observer<'_>) -> Result<SearchReport, SearchError> {
        if let Some(full) = self.with_idle_requests()? {
            return full.exhaust(faults, observer);
        }
        let start = || Cursor::start(self, self.scenario.seed().map(|seed| seed.number));
        let Ok((mut first_faults, _)) = start().and_then(|root| root.look_ahead(self, faults > 0))
        else {
            // The task fails in the same way, and reports that.
            return self.run_tasks(1, observer, &|worker, _| worker.visit(start()?, 0));
        };
        if faults == 0 {
            return self.run_tasks(1, observer, &|worker, _| worker.visit(start()?, 0));
        }
        // The simplest kinds come first, because their counterexamples are easier to follow.
        // For a service, that is a fault of its own process.
        let own = [FaultKind::Instance, FaultKind::Exception, FaultKind::Replacement].map(Some);
        let is_simplest = |kind| self.scenario.has_services() && own.contains(&kind);
        // Only a fault at a message can be replayed against a real service.
        let is_at_step = |fault: &Candidate| matches!(fault.trigger, FaultTrigger::Step { .. });
        first_faults
            .sort_by_key(|it| (it.is_shift(), is_at_step(it), !is_simplest(it.kind), it.kind));
        self.run_tasks(first_faults.len() as u64, observer, &|worker, task| {
            let fault = &first_faults[task as usize];
            // The faults of one kind are in the order of their points.
            let root = worker.fault_free.take().filter(|root| !root.has_passed(fault));
            let branch = worker.fault_free.insert(root.map_or_else(start, Ok)?).branch(fault);
            worker.visit(branch, faults - u8::from(fault.kind.is_some()))
        })
    }

    /// Checks one random schedule for each seed, with up to this number of faults.
    ///
    /// # Errors
    ///
    /// Fails if a counterexample does not reproduce.
    pub fn explore(
        &self,
        seeds: Range<u64>,
        faults: u8,
        observer: Observer<'_>,
    ) -> Result<SearchReport, SearchError> {
        if let Some(full) = self.with_idle_requests()? {
            return full.explore(seeds, faults, observer);
        }
        self.run_tasks(seeds.end.saturating_sub(seeds.start), observer, &|worker, task| {
            // A TOML integer is signed.
            let seed = (seeds.start + task) & i64::MAX as u64;
            let mut random = ChaCha8Rng::seed_from_u64(seed);
            let faults = random.random_range(faults.min(1)..=faults);
            worker.walk(Cursor::start(self, Some(seed))?, faults, &mut random)
        })
    }

    /// Runs numbered tasks in parallel, up to the first that fails.
    fn run_tasks(
        &self,
        tasks: u64,
        observer: Observer<'_>,
        run: &(dyn Fn(&mut Worker<'_>, u64) -> Result<(), Halt> + Sync),
    ) -> Result<SearchReport, SearchError> {
        let next = AtomicU64::new(0);
        // Tasks before a halted one continue, so that the same failure is always the first.
        let end = AtomicU64::new(tasks);
        let results = Mutex::new((Coverage::default(), Vec::new()));
        let work = |fault_free: &mut Option<Cursor>| loop {
            let task = next.fetch_add(1, Relaxed);
            if task >= end.load(Relaxed) {
                return;
            }
            let may_continue = || task < end.load(Relaxed) && observer(task as f64 / tasks as f64);
            let coverage = Coverage::default();
            let mut worker =
                Worker { search: self, fault_free, coverage, may_continue: &may_continue };
            let result = run(&mut worker, task);
            let (coverage, failures) =
                &mut *results.lock().expect("no thread panics with the lock");
            coverage.add(worker.coverage);
            if result.is_err() {
                end.fetch_min(task, Relaxed);
            }
            if let Err(Halt::Failed { seed, schedule }) = result {
                failures.push((task, seed, schedule));
            }
        };
        std::thread::scope(|scope| {
            for _ in 0..self.jobs.clamp(1, 1_024) {
                scope.spawn(|| work(&mut None));
            }
        });
        let (coverage, failures) = results.into_inner().expect("no thread panics with the lock");
        let counterexample = match failures.into_iter().min_by_key(|(task, ..)| *task) {
            Some((_, seed, schedule)) => Some(Counterexample::of(self, seed, &schedule)?),
            None => None,
        };
        let is_complete = end.into_inner() == tasks && coverage.unfinished == 0;
        Ok(SearchReport { coverage, is_complete, counterexample })
    }
}

/// Turns the protections on in a valid scenario file.
fn with_protections(mut file: toml::Table) -> toml::Table {
    // Kafka's profile only restates the defaults, and the server's has the protections.
    if let Some(toml::Value::Table(cluster)) = file.get_mut("cluster")
        && let Some(profile) = cluster.get("broker")
    {
        if profile.as_str() == Some(BrokerProfile::Server.name()) {
            return file;
        }
        cluster.remove("broker");
        cluster.insert("low_latency".to_owned(), false.into());
    }
    let mut table = &mut file;
    for key in ["cluster", "properties"] {
        let inner = table.entry(key).or_insert_with(|| toml::Table::new().into());
        table = inner.as_table_mut().expect("the file has been parsed as a scenario");
    }
    table.insert(PROTECTIONS.to_owned(), true.into());
    file
}

impl Worker<'_> {
    /// Checks every schedule that extends the cursor's by exactly `faults` faults.
    fn visit(&mut self, mut cursor: Cursor, faults: u8) -> Result<(), Halt> {
        if !(self.may_continue)() {
            return Err(Halt::Stopped);
        }
        if faults == 0 && !cursor.may_have_free_choices() {
            return cursor.check(self.search, &mut self.coverage);
        }
        let (candidates, ahead) = cursor.look_ahead(self.search, faults > 0)?;
        if faults == 0 {
            ahead.check(self.search, &mut self.coverage)?;
        }
        for candidate in &candidates {
            self.visit(cursor.branch(candidate), faults - u8::from(candidate.kind.is_some()))?;
        }
        Ok(())
    }
}
