//! The harness for broker checks: sends requests, waits for responses, and crashes and restarts the
//! broker.

use kacrab_protocol::generated::ListTransactionsRequestData;
use verdict_core::config::BrokerConfig;
use verdict_core::io::ConnId;
use verdict_core::node::BrokerMetrics;
use verdict_core::txn::summary::TxnSummary;
use verdict_core::wire::{Request, Response, code_of};

use super::report::{abbreviate, is_change, mismatch};
use super::{CHECK_CONFIG, CheckFailure, CheckResult};
use crate::env::Env;
use crate::env::disk::MigrationMethod;
use crate::env::event_queue::ScheduledEvent;
use crate::faults::choices::{Choices, Label, one_of};
use crate::history::{ClientId, Exemption};
use crate::requests::find_coordinator;
use crate::trace::timeline::display::api_name;
use crate::workloads::ConformanceClient;
use crate::workloads::client::error_codes::{
    CONCURRENT_TRANSACTIONS, COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, NONE,
    NOT_COORDINATOR, NOT_LEADER_OR_FOLLOWER,
};
use crate::world::World;

/// Sends a request and returns the body of its response: `request!(harness, 9, JoinGroup(data))`.
macro_rules! request {
    ($desk:expr, $version:expr, $api:ident($request:expr)) => {
        match $desk.request($version, verdict_core::wire::Request::$api($request))? {
            verdict_core::wire::Response::$api(data) => data,
            other => {
                return Err(super::CheckFailure(format!("unexpected response type: {other:?}")))
            }
        }
    };
}
pub(super) use request;

/// A handle to a request in flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct RequestHandle {
    conn: ConnId,
    corr: u32,
}

/// Drives the world on behalf of a conformance check.
pub(crate) struct BrokerHarness<'w> {
    world: &'w mut World,
    client: ClientId,
    /// The value of `producer.id.expiration.ms` before the checks changed it.
    workload_expiration_ms: i32,
    /// Open connections without a request in flight.
    idle: Vec<ConnId>,
    next_corr: u32,
    /// The number of checks started so far.
    check_count: u32,
    /// The requests of the current check that may have changed the broker.
    pub(super) changes: Vec<Request>,
}

/// The timeout for a response, a restart or a shutdown, in simulated microseconds.
const TIMEOUT_US: u64 = 60_000_000;

/// The error codes that every client retries: NOT_LEADER_OR_FOLLOWER, COORDINATOR_LOAD_IN_PROGRESS,
/// COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR and CONCURRENT_TRANSACTIONS.
const RETRIABLE_CODES: [i16; 5] = [
    NOT_LEADER_OR_FOLLOWER,
    COORDINATOR_LOAD_IN_PROGRESS,
    COORDINATOR_NOT_AVAILABLE,
    NOT_COORDINATOR,
    CONCURRENT_TRANSACTIONS,
];

/// Returns whether the timestamp of a producer may be this much later than that of its last record.
fn may_postpone_expiry(
    env: &mut Env,
    config: &BrokerConfig,
    expiration_ms: i64,
    by_ms: i64,
) -> bool {
    let is_old = by_ms > expiration_ms / 2;
    env.exempts(
        Exemption::PostponedExpiry,
        is_old && config.verdict_protections_enable == Some(true),
    )
}

impl<'w> BrokerHarness<'w> {
    pub(super) fn new(world: &'w mut World, client: ClientId) -> Self {
        let workload_expiration_ms = world.brokers[0].config().producer_id_expiration_ms;
        Self {
            world,
            client,
            workload_expiration_ms,
            idle: Vec::new(),
            next_corr: 0,
            check_count: 0,
            changes: Vec::new(),
        }
    }

    /// Restarts the broker with the configuration for conformance checks.
    pub(super) fn set_up(&mut self) -> CheckResult {
        for (name, value) in CHECK_CONFIG {
            self.world.brokers[0].configure(name, value);
        }
        self.restart(1)?;
        // The first FindCoordinator request of each key type creates the internal topic.
        for kind in [0, 1] {
            self.expect_code(4, find_coordinator("x", kind), NONE)?;
        }
        Ok(())
    }

    /// Sets a property for the next start.
    pub(super) fn configure(&mut self, name: &str, value: &str) {
        self.world.brokers[0].configure(name, value);
    }

    pub(super) fn may_postpone_expiry(&mut self, by_ms: i64) -> bool {
        let config = self.world.brokers[0].config();
        may_postpone_expiry(
            &mut self.world.env,
            config,
            config.producer_id_expiration_ms.into(),
            by_ms,
        )
    }

    pub(super) fn begin(&mut self, name: &str) {
        self.check_count += 1;
        self.changes.clear();
        self.world.env.trace_line(self.client, || format!("conformance check: {name}"));
    }

    /// Returns a name that is unique to the current check.
    pub(super) fn name(&self, what: &str) -> String {
        format!("x{}-{what}", self.check_count)
    }

    /// Returns the suffix that makes the names of a recording unique to the current check.
    pub(super) fn suffix(&self) -> String {
        format!(".x{}", self.check_count)
    }

    pub(super) fn owns(&self, name: &str) -> bool {
        name.starts_with(&self.name("")) || name.ends_with(&self.suffix())
    }

    /// Returns a random number below `n`.
    pub(super) fn pick(&mut self, n: u32) -> u32 {
        self.world.env.choices.below(Label::Exam, n)
    }

    /// Returns the broker's wall-clock time in ms.
    pub(super) fn wall_ms(&self) -> i64 {
        self.world.brokers[0].wall_ms(&self.world.env)
    }

    /// Crashes the broker, restarts it after `down_ms`, and waits until it is ready.
    pub(super) fn restart(&mut self, down_ms: u64) -> CheckResult {
        self.idle.clear();
        self.world.brokers[0].crash(&mut self.world.env, down_ms * 1_000);
        self.await_ready(self.world.env.now_us + down_ms * 1_000 + TIMEOUT_US)
    }

    fn await_ready(&mut self, until_us: u64) -> CheckResult {
        while !self.world.brokers[0].ready {
            self.step(until_us, "timed out waiting for the broker to restart")?;
        }
        self.await_group_load()
    }

    /// Waits until the group coordinator has loaded its log. It responds to heartbeats even before
    /// that.
    fn await_group_load(&mut self) -> CheckResult {
        self.expect_code(5, Request::ListGroups(Default::default()), NONE)
    }

    /// Crashes and restarts the broker in half of the runs.
    pub(super) fn maybe_restart(&mut self) -> CheckResult {
        if self.pick(2) == 1 { self.restart(10) } else { Ok(()) }
    }

    /// Advances the wall clock of the running broker by `by_ms`.
    pub(super) fn advance_clock(&mut self, by_ms: u64) {
        let World { env, brokers, .. } = &mut *self.world;
        brokers[0].jump(env, by_ms as i64);
    }

    /// In one run in four, crashes and restarts the broker. In another one in four, shuts it down
    /// and migrates its logs to a new disk through Apache Kafka's format.
    pub(super) fn maybe_restart_or_migrate(&mut self) -> CheckResult {
        one_of! { |sum| self.pick(sum);
            weight 2 => Ok(()),
            weight 1 => self.restart(10),
            weight 1 => self.migrate(),
        }
    }

    /// Shuts the broker down and verifies its files.
    pub(super) fn tear_down(&mut self) -> CheckResult {
        let metrics = self.metrics();
        self.stop_for_export()?;
        let World { env, brokers, .. } = &mut *self.world;
        let config = brokers[0].config();
        // The files also hold the producers of the workload, which ran with its own settings.
        let expiration_ms =
            self.workload_expiration_ms.min(config.producer_id_expiration_ms).into();
        let mut may_postpone = |by_ms| may_postpone_expiry(env, config, expiration_ms, by_ms);
        super::files::check_all_logs(&brokers[0].disk, &mut may_postpone)?;
        let disk = &self.world.brokers[0].disk;
        super::metrics::check_import_summary(self, disk, metrics)
    }

    /// Returns the broker's current metrics.
    pub(super) fn metrics(&self) -> BrokerMetrics {
        self.world.brokers[0].node.as_ref().map(|node| node.view().metrics()).unwrap_or_default()
    }

    /// Runs `work`. In one run in three, its first journal write fails with a disk-full error.
    pub(super) fn with_write_fault<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> T {
        self.world.brokers[0].fails_next_turn = self.pick(3) == 2;
        let result = work(self);
        self.world.brokers[0].fails_next_turn = false;
        result
    }

    /// Shuts the broker down and restarts it with all producer epochs near exhaustion.
    pub(super) fn age_epochs(&mut self) -> CheckResult {
        self.stop()?;
        let World { env, brokers, .. } = &mut *self.world;
        brokers[0].disk.age_epochs(&mut env.choices);
        self.restart(10)
    }

    fn stop(&mut self) -> CheckResult {
        self.idle.clear();
        let World { env, brokers, .. } = &mut *self.world;
        brokers[0].stop(env);
        let until_us = env.now_us + TIMEOUT_US;
        while self.world.brokers[0].node.is_some() {
            self.step(until_us, "timed out waiting for the broker to shut down")?;
        }
        Ok(())
    }

    /// Stops the broker so that its logs can be exported.
    fn stop_for_export(&mut self) -> CheckResult {
        self.stop()?;
        // A crash can interrupt the rebuilding of a damaged file before its sync. The next process
        // finds the file intact, and a power loss damages it again. The export then asks for this.
        let disk = &self.world.brokers[0].disk;
        let needs_rebuild = disk.has_damaged_derived_file && !disk.has_exported_files();
        if self.world.env.exempts(Exemption::InterruptedRebuild, needs_rebuild) {
            self.await_ready(self.world.env.now_us + TIMEOUT_US)?;
            self.stop()?;
        }
        Ok(())
    }

    fn migrate(&mut self) -> CheckResult {
        self.stop_for_export()?;
        let until_us = self.world.env.now_us + TIMEOUT_US;
        let method = [MigrationMethod::Clean, MigrationMethod::Torn, MigrationMethod::Fetched]
            [self.pick(3) as usize];
        self.world
            .env
            .trace_line(self.client, || format!("migrates the logs to a new disk: {method:?}"));
        let (moved, actual) = self.world.brokers[0].disk.migrate(method).map_err(CheckFailure)?;
        self.world.brokers[0].disk = moved;
        self.await_ready(until_us)?;
        self.check_txn_summary(&actual)
    }

    /// Checks the import's transaction summary against ListTransactions.
    fn check_txn_summary(&mut self, actual: &TxnSummary) -> CheckResult {
        let every = ListTransactionsRequestData { duration_filter: -1, ..Default::default() };
        let listed = request!(self, 2, ListTransactions(every)).transaction_states;
        let is_open = |state: &str| state == "Ongoing" || state.starts_with("Prepare");
        let open = listed.iter().filter(|one| is_open(one.transaction_state.as_str())).count();
        let expected = match listed.len() {
            0 => String::new(),
            ids => format!("{ids} transactional ids, {open} with an open transaction\n"),
        };
        check_eq("transaction summary of the import", actual.to_string(), expected)
    }

    /// Advances the simulated time by `ms`.
    pub(super) fn sleep(&mut self, ms: u64) -> CheckResult {
        let until_us = self.world.env.now_us + ms * 1_000;
        self.world.env.queue.push(until_us, ScheduledEvent::Wake { client: self.client });
        while self.world.env.now_us < until_us {
            self.step(u64::MAX, "")?;
        }
        Ok(())
    }

    fn step(&mut self, until_us: u64, timeout_message: &str) -> CheckResult {
        if self.world.env.now_us > until_us {
            return Err(CheckFailure(timeout_message.to_owned()));
        }
        if self.world.step() {
            Ok(())
        } else {
            Err(CheckFailure("the simulation ended while the check was waiting".to_owned()))
        }
    }

    /// Sends a request on a connection that has no other request in flight.
    pub(super) fn send(&mut self, version: i16, request: Request) -> RequestHandle {
        if is_change(api_name(&request)) {
            self.changes.push(request.clone());
        }
        let env = &mut self.world.env;
        let conn = self.idle.pop().unwrap_or_else(|| env.connect(self.client, 0));
        let corr = self.next_corr;
        self.next_corr += 1;
        env.send(conn, corr, version, request);
        RequestHandle { conn, corr }
    }

    /// Takes the response to a request, if it has arrived.
    fn try_response(&mut self, sent: RequestHandle) -> Option<Response> {
        let client = self.world.clients[usize::from(self.client)].get_mut::<ConformanceClient>()?;
        let response = client.take(sent.conn, sent.corr)?;
        if !client.is_closed(sent.conn) {
            self.idle.push(sent.conn);
        }
        Some(response)
    }

    /// Waits for the response to a request.
    pub(super) fn wait(&mut self, sent: RequestHandle) -> CheckResult<Response> {
        let until_us = self.world.env.now_us + TIMEOUT_US;
        loop {
            if let Some(response) = self.try_response(sent) {
                return Ok(response);
            }
            self.step(until_us, "timed out waiting for a response")?;
        }
    }

    /// Sends a request and waits for the response, retrying on retriable errors as a client would.
    pub(super) fn request(&mut self, version: i16, request: Request) -> CheckResult<Response> {
        for _ in 0..500 {
            let sent = self.send(version, request.clone());
            let response = self.wait(sent)?;
            if !RETRIABLE_CODES.contains(&code_of(&response)) {
                return Ok(response);
            }
            self.sleep(20)?;
        }
        Err(CheckFailure(format!(
            "request still fails with a retriable error after 500 attempts: {request:?}"
        )))
    }

    /// Sends a request and expects the given error code.
    pub(super) fn expect_code(
        &mut self,
        version: i16,
        request: Request,
        expected: i16,
    ) -> CheckResult {
        let response = self.request(version, request.clone())?;
        if code_of(&response) == expected {
            return Ok(());
        }
        Err(CheckFailure(abbreviate(&format!(
            "expected {} for {:?}, got {}; the response was {response:?} for {request:?}",
            verdict_core::wire::code_name(expected),
            request.api_key(),
            verdict_core::wire::code_name(code_of(&response))
        ))))
    }
}

/// Fails the check unless the actual value equals the expected one.
pub(super) fn check_eq<T: PartialEq + core::fmt::Debug>(
    what: &str,
    actual: T,
    expected: T,
) -> CheckResult {
    if actual == expected {
        return Ok(());
    }
    Err(mismatch(what, &expected, &actual))
}

/// Fails the check with the given message unless the condition holds.
pub(super) fn check_that(what: &str, condition: bool) -> CheckResult {
    if condition { Ok(()) } else { Err(CheckFailure(what.to_owned())) }
}
