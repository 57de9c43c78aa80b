//! The harness for broker checks: sends requests, waits for responses, and crashes and restarts the
//! broker.

use kacrab_protocol::generated::ListTransactionsRequestData;
use verdict_core::io::ConnId;
use verdict_core::node::Figures;
use verdict_core::txn::summary::TxnSummary;
use verdict_core::wire::{Request, Response};

use super::{Graded, SETTINGS, Wrong};
use crate::choices::{Choices, Label};
use crate::clients::{Client, find_coordinator};
use crate::disk::Way;
use crate::history::{ClientId, Event};
use crate::world::World;
use crate::world::queue::Happening;

/// Sends a request and returns the body of its response: `request!(harness, 9, JoinGroup(data))`.
macro_rules! request {
    ($desk:expr, $version:expr, $api:ident($request:expr)) => {
        match $desk.ask($version, verdict_core::wire::Request::$api($request))? {
            verdict_core::wire::Response::$api(data) => data,
            other => {
                return Err(crate::world::exams::Wrong(format!(
                    "unexpected response type: {other:?}"
                )))
            }
        }
    };
}
pub(super) use request;

/// A handle to a request in flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sent {
    conn: ConnId,
    corr: u32,
}

/// Drives the world on behalf of a conformance check.
pub(super) struct Desk<'w> {
    world: &'w mut World,
    client: ClientId,
    /// Open connections without a request in flight.
    idle: Vec<ConnId>,
    next_corr: u32,
    /// The number of checks started so far.
    exams: u32,
}

/// The timeout for a response, a restart or a shutdown, in simulated microseconds.
const PATIENCE_US: u64 = 60_000_000;

/// The error codes that every client retries: NOT_LEADER_OR_FOLLOWER, COORDINATOR_LOAD_IN_PROGRESS,
/// COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR and CONCURRENT_TRANSACTIONS.
const AGAIN: [i16; 5] = [6, 14, 15, 16, 51];

/// Returns the first error code in a response, or 0 if there is none.
fn code_of(response: &Response) -> i16 {
    let first = |mut codes: Vec<i16>| {
        codes.retain(|code| *code != 0);
        codes.first().copied().unwrap_or(0)
    };
    match response {
        Response::DeleteGroups(data) => {
            first(data.results.iter().map(|group| group.error_code).collect())
        }
        Response::DeleteTopics(data) => {
            first(data.responses.iter().map(|topic| topic.error_code).collect())
        }
        Response::DeleteRecords(data) => {
            let partitions = data.topics.iter().flat_map(|topic| &topic.partitions);
            first(partitions.map(|partition| partition.error_code).collect())
        }
        Response::OffsetDelete(data) => {
            let partitions = data.topics.iter().flat_map(|topic| &topic.partitions);
            let codes = partitions.map(|partition| partition.error_code);
            first(core::iter::once(data.error_code).chain(codes).collect())
        }
        Response::ListTransactions(data) => data.error_code,
        Response::ListGroups(data) => data.error_code,
        Response::DescribeGroups(data) => {
            first(data.groups.iter().map(|group| group.error_code).collect())
        }
        Response::ConsumerGroupDescribe(data) => {
            first(data.groups.iter().map(|group| group.error_code).collect())
        }
        other => verdict_core::wire::code_of(other),
    }
}

impl<'w> Desk<'w> {
    pub(super) fn new(world: &'w mut World, client: ClientId) -> Self {
        Self { world, client, idle: Vec::new(), next_corr: 0, exams: 0 }
    }

    /// Restarts the broker with the configuration for conformance checks.
    pub(super) fn open(&mut self) -> Graded {
        for (name, value) in SETTINGS {
            self.world.brokers[0].configure(name, value);
        }
        self.reopen(1)?;
        // The first FindCoordinator request of each key type creates the internal topic.
        for kind in [0, 1] {
            self.code(4, find_coordinator("x", kind), 0)?;
        }
        Ok(())
    }

    pub(super) fn begin(&mut self, name: &str) {
        self.exams += 1;
        self.world.env.say(self.client, || format!("conformance check: {name}"));
    }

    /// Returns a name that is unique to the current check.
    pub(super) fn name(&self, what: &str) -> String {
        format!("x{}-{what}", self.exams)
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
    pub(super) fn reopen(&mut self, down_ms: u64) -> Graded {
        self.idle.clear();
        self.world.brokers[0].crash(&mut self.world.env, down_ms * 1_000);
        let until_us = self.world.env.now_us + down_ms * 1_000 + PATIENCE_US;
        while !self.world.brokers[0].ready {
            self.step(until_us, "timed out waiting for the broker to restart")?;
        }
        self.has_read()
    }

    /// Waits until the group coordinator has loaded its log. It responds to heartbeats even before
    /// that.
    fn has_read(&mut self) -> Graded {
        self.code(5, Request::ListGroups(Default::default()), 0)
    }

    /// Crashes and restarts the broker in half of the runs.
    pub(super) fn may_reopen(&mut self) -> Graded {
        if self.pick(2) == 1 { self.reopen(10) } else { Ok(()) }
    }

    /// Advances the wall clock of the running broker by `by_ms`.
    pub(super) fn set_clock(&mut self, by_ms: u64) {
        let World { env, brokers, .. } = &mut *self.world;
        brokers[0].jump(env, by_ms as i64);
    }

    /// In one run in four, crashes and restarts the broker. In another one in four, shuts it down
    /// and migrates its logs to a new disk through Apache Kafka's format.
    pub(super) fn may_move(&mut self) -> Graded {
        match self.pick(4) {
            3 => self.move_house(),
            2 => self.reopen(10),
            _ => Ok(()),
        }
    }

    /// Shuts the broker down and verifies its files, unless a fault has damaged them.
    pub(super) fn close(&mut self) -> Graded {
        let mut events = self.world.env.history.entries.iter().map(|entry| &entry.event);
        if events.any(|event| matches!(event, Event::Damaged { .. })) {
            return Ok(());
        }
        let figures = self.figures();
        self.stop()?;
        let disk = &self.world.brokers[0].disk;
        super::files::inspect(disk)?;
        super::operator::reads_of_groups(self, disk, figures)
    }

    /// Returns the broker's current metrics.
    pub(super) fn figures(&self) -> Figures {
        self.world.brokers[0].node.as_ref().map(|node| node.view().figures()).unwrap_or_default()
    }

    /// Runs `work`. In one run in three, its first journal write fails with a disk-full error.
    pub(super) fn may_fail_a_write<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> T {
        self.world.brokers[0].fails_next_turn = self.pick(3) == 2;
        let result = work(self);
        self.world.brokers[0].fails_next_turn = false;
        result
    }

    /// Shuts the broker down and restarts it with all producer epochs near exhaustion.
    pub(super) fn age_epochs(&mut self) -> Graded {
        self.stop()?;
        let World { env, brokers, .. } = &mut *self.world;
        brokers[0].disk.age_epochs(&mut env.choices);
        self.reopen(10)
    }

    fn stop(&mut self) -> Graded {
        self.idle.clear();
        let World { env, brokers, .. } = &mut *self.world;
        brokers[0].stop(env);
        let until_us = env.now_us + PATIENCE_US;
        while self.world.brokers[0].node.is_some() {
            self.step(until_us, "timed out waiting for the broker to shut down")?;
        }
        Ok(())
    }

    fn move_house(&mut self) -> Graded {
        self.stop()?;
        let until_us = self.world.env.now_us + PATIENCE_US;
        let way = [Way::Clean, Way::Torn, Way::Fetched][self.pick(3) as usize];
        self.world.env.say(self.client, || format!("migrates the logs to a new disk: {way:?}"));
        let (moved, told) = self.world.brokers[0].disk.moved(way).map_err(Wrong)?;
        self.world.brokers[0].disk = moved;
        while !self.world.brokers[0].ready {
            self.step(
                until_us,
                "timed out waiting for the broker to start from the migrated disk",
            )?;
        }
        self.has_read()?;
        self.is_told(&told)
    }

    /// Checks the import's transaction summary against ListTransactions.
    fn is_told(&mut self, told: &TxnSummary) -> Graded {
        let every = ListTransactionsRequestData { duration_filter: -1, ..Default::default() };
        let listed = request!(self, 2, ListTransactions(every)).transaction_states;
        let is_open = |state: &str| state == "Ongoing" || state.starts_with("Prepare");
        let open = listed.iter().filter(|one| is_open(one.transaction_state.as_str())).count();
        let right = match listed.len() {
            0 => String::new(),
            ids => format!("{ids} transactional ids, {open} with an open transaction\n"),
        };
        same("transaction summary of the import", told.to_string(), right)
    }

    /// Advances the simulated time by `ms`.
    pub(super) fn rest(&mut self, ms: u64) -> Graded {
        let until_us = self.world.env.now_us + ms * 1_000;
        self.world.env.queue.push(until_us, Happening::Wake { client: self.client });
        while self.world.env.now_us < until_us {
            self.step(u64::MAX, "")?;
        }
        Ok(())
    }

    fn step(&mut self, until_us: u64, why: &str) -> Graded {
        if self.world.env.now_us > until_us {
            return Err(Wrong(why.to_owned()));
        }
        if self.world.step() {
            Ok(())
        } else {
            Err(Wrong("the simulation ended while the check was waiting".to_owned()))
        }
    }

    /// Sends a request on a connection that has no other request in flight.
    pub(super) fn send(&mut self, version: i16, request: Request) -> Sent {
        let env = &mut self.world.env;
        let conn = self.idle.pop().unwrap_or_else(|| env.connect(self.client, 0));
        let corr = self.next_corr;
        self.next_corr += 1;
        env.send(conn, corr, version, request);
        Sent { conn, corr }
    }

    /// Takes the response to a request, if it has arrived.
    pub(super) fn is_answered(&mut self, sent: Sent) -> Option<Response> {
        let Client::Examiner(letters) = &mut self.world.clients[usize::from(self.client)] else {
            return None;
        };
        let response = letters.take(sent.conn, sent.corr)?;
        if !letters.is_cut(sent.conn) {
            self.idle.push(sent.conn);
        }
        Some(response)
    }

    /// Waits for the response to a request.
    pub(super) fn wait(&mut self, sent: Sent) -> Graded<Response> {
        let until_us = self.world.env.now_us + PATIENCE_US;
        loop {
            if let Some(response) = self.is_answered(sent) {
                return Ok(response);
            }
            self.step(until_us, "timed out waiting for a response")?;
        }
    }

    /// Sends a request and waits for the response, retrying on retriable errors as a client would.
    pub(super) fn ask(&mut self, version: i16, request: Request) -> Graded<Response> {
        for _ in 0..500 {
            let sent = self.send(version, request.clone());
            let response = self.wait(sent)?;
            if !AGAIN.contains(&code_of(&response)) {
                return Ok(response);
            }
            self.rest(20)?;
        }
        Err(Wrong(format!(
            "request still fails with a retriable error after 500 attempts: {request:?}"
        )))
    }

    /// Sends a request and expects the given error code.
    pub(super) fn code(&mut self, version: i16, request: Request, right: i16) -> Graded {
        let response = self.ask(version, request.clone())?;
        if code_of(&response) == right {
            return Ok(());
        }
        Err(Wrong(brief(&format!("expected error code {right}, got {response:?} for {request:?}"))))
    }
}

/// Fails the check unless the actual value equals the expected one.
pub(super) fn same<T: PartialEq + core::fmt::Debug>(what: &str, told: T, right: T) -> Graded {
    if told == right {
        return Ok(());
    }
    Err(Wrong(brief(&format!("{what}: expected {right:?}, got {told:?}"))))
}

/// Removes uninformative fields and wrappers from the debug output of a message.
fn brief(text: &str) -> String {
    let text =
        text.replace(", _unknown_tagged_fields: []", "").replace(", throttle_time_ms: 0", "");
    let mut parts = text.split("KafkaString { inner: b");
    let mut brief = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        brief.push_str(&part.replacen(" }", "", 1));
    }
    brief
}

/// Fails the check with the given message unless the condition holds.
pub(super) fn holds(what: &str, holds: bool) -> Graded {
    if holds { Ok(()) } else { Err(Wrong(what.to_owned())) }
}
