//! The examiner's desk: asks the broker, waits for answers, and makes it die and come back.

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

/// Asks for an answer of a kind: `answer!(desk, 9, JoinGroup(request))`.
macro_rules! answer {
    ($desk:expr, $version:expr, $api:ident($request:expr)) => {
        match $desk.ask($version, verdict_core::wire::Request::$api($request))? {
            verdict_core::wire::Response::$api(data) => data,
            other => {
                return Err(crate::world::exams::Wrong(format!(
                    "an answer of another kind: {other:?}"
                )))
            }
        }
    };
}
pub(super) use answer;

/// A request that was sent.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sent {
    conn: ConnId,
    corr: u32,
}

/// A desk.
pub(super) struct Desk<'w> {
    world: &'w mut World,
    client: ClientId,
    /// Connections over which nothing is asked.
    idle: Vec<ConnId>,
    next_corr: u32,
    /// How many exams there were.
    exams: u32,
}

/// How long an answer takes at most, in the world's microseconds.
const PATIENCE_US: u64 = 60_000_000;

/// What every client tries again: NOT_LEADER_OR_FOLLOWER, COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE,
/// NOT_COORDINATOR, CONCURRENT_TRANSACTIONS.
const AGAIN: [i16; 5] = [6, 14, 15, 16, 51];

/// The first error code of an answer, 0 for none.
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

    /// The broker comes back with the settings of the exams.
    pub(super) fn open(&mut self) -> Graded {
        for (name, value) in SETTINGS {
            self.world.brokers[0].configure(name, value);
        }
        self.reopen(1)?;
        // Whoever looks for a coordinator first has its topic created.
        for kind in [0, 1] {
            self.code(4, find_coordinator("x", kind), 0)?;
        }
        Ok(())
    }

    pub(super) fn begin(&mut self, name: &str) {
        self.exams += 1;
        self.world.env.say(self.client, || format!("exam: {name}"));
    }

    /// A name that nothing else has.
    pub(super) fn name(&self, what: &str) -> String {
        format!("x{}-{what}", self.exams)
    }

    /// A number below `n`, drawn for this run.
    pub(super) fn pick(&mut self, n: u32) -> u32 {
        self.world.env.choices.below(Label::Exam, n)
    }

    /// The wall clock of the broker, in ms.
    pub(super) fn wall_ms(&self) -> i64 {
        self.world.brokers[0].wall_ms(&self.world.env)
    }

    /// The broker dies, and is back after so many ms.
    pub(super) fn reopen(&mut self, down_ms: u64) -> Graded {
        self.idle.clear();
        self.world.brokers[0].crash(&mut self.world.env, down_ms * 1_000);
        let until_us = self.world.env.now_us + down_ms * 1_000 + PATIENCE_US;
        while !self.world.brokers[0].ready {
            self.step(until_us, "the broker does not come back")?;
        }
        self.has_read()
    }

    /// Waits until the coordinator of groups has read its log: heartbeats are answered before.
    fn has_read(&mut self) -> Graded {
        self.code(5, Request::ListGroups(Default::default()), 0)
    }

    /// The same, in every second run.
    pub(super) fn may_reopen(&mut self) -> Graded {
        if self.pick(2) == 1 { self.reopen(10) } else { Ok(()) }
    }

    /// The wall clock goes on by so many ms at once, while the broker serves.
    pub(super) fn set_clock(&mut self, by_ms: u64) {
        let World { env, brokers, .. } = &mut *self.world;
        brokers[0].jump(env, by_ms as i64);
    }

    /// In one run of four the broker dies, and in another one it is stopped, and its logs move to another disk by way of Apache Kafka's.
    pub(super) fn may_move(&mut self) -> Graded {
        match self.pick(4) {
            3 => self.move_house(),
            2 => self.reopen(10),
            _ => Ok(()),
        }
    }

    /// The broker is stopped, and its files are looked at, unless somebody has damaged them.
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

    /// What an operator is shown now.
    pub(super) fn figures(&self) -> Figures {
        self.world.brokers[0].node.as_ref().map(|node| node.view().figures()).unwrap_or_default()
    }

    /// Does something for whose first write, one time in three, the disk has no room.
    pub(super) fn may_fail_a_write<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> T {
        self.world.brokers[0].fails_next_turn = self.pick(3) == 2;
        let result = work(self);
        self.world.brokers[0].fails_next_turn = false;
        result
    }

    /// The broker is stopped, and comes back with all producer epochs near their end.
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
            self.step(until_us, "the broker does not stop")?;
        }
        Ok(())
    }

    fn move_house(&mut self) -> Graded {
        self.stop()?;
        let until_us = self.world.env.now_us + PATIENCE_US;
        let way = [Way::Clean, Way::Torn, Way::Fetched][self.pick(3) as usize];
        self.world.env.say(self.client, || format!("moves the logs: {way:?}"));
        let (moved, told) = self.world.brokers[0].disk.moved(way).map_err(Wrong)?;
        self.world.brokers[0].disk = moved;
        while !self.world.brokers[0].ready {
            self.step(until_us, "the broker does not come back from its new disk")?;
        }
        self.has_read()?;
        self.is_told(&told)
    }

    /// What was said of the transactional ids is what there is.
    fn is_told(&mut self, told: &TxnSummary) -> Graded {
        let every = ListTransactionsRequestData { duration_filter: -1, ..Default::default() };
        let listed = answer!(self, 2, ListTransactions(every)).transaction_states;
        let is_open = |state: &str| state == "Ongoing" || state.starts_with("Prepare");
        let open = listed.iter().filter(|one| is_open(one.transaction_state.as_str())).count();
        let right = match listed.len() {
            0 => String::new(),
            ids => format!("{ids} transactional ids, {open} with an open transaction\n"),
        };
        same("transactions that moved", told.to_string(), right)
    }

    /// Time passes.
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
        if self.world.step() { Ok(()) } else { Err(Wrong("nothing happens any more".to_owned())) }
    }

    /// Sends a request, over a connection on which nothing else is asked.
    pub(super) fn send(&mut self, version: i16, request: Request) -> Sent {
        let env = &mut self.world.env;
        let conn = self.idle.pop().unwrap_or_else(|| env.connect(self.client, 0));
        let corr = self.next_corr;
        self.next_corr += 1;
        env.send(conn, corr, version, request);
        Sent { conn, corr }
    }

    /// Whether a request is answered by now.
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

    /// Waits for the answer.
    pub(super) fn wait(&mut self, sent: Sent) -> Graded<Response> {
        let until_us = self.world.env.now_us + PATIENCE_US;
        loop {
            if let Some(response) = self.is_answered(sent) {
                return Ok(response);
            }
            self.step(until_us, "an answer does not come")?;
        }
    }

    /// Asks and waits, and asks again as every client does.
    pub(super) fn ask(&mut self, version: i16, request: Request) -> Graded<Response> {
        for _ in 0..500 {
            let sent = self.send(version, request.clone());
            let response = self.wait(sent)?;
            if !AGAIN.contains(&code_of(&response)) {
                return Ok(response);
            }
            self.rest(20)?;
        }
        Err(Wrong(format!("{request:?} is put off for ever")))
    }

    /// Asks, and wants this code.
    pub(super) fn code(&mut self, version: i16, request: Request, right: i16) -> Graded {
        let response = self.ask(version, request.clone())?;
        if code_of(&response) == right {
            return Ok(());
        }
        Err(Wrong(brief(&format!("{right} is the code, not {response:?}, for {request:?}"))))
    }
}

/// What is told has to be what is right.
pub(super) fn same<T: PartialEq + core::fmt::Debug>(what: &str, told: T, right: T) -> Graded {
    if told == right {
        return Ok(());
    }
    Err(Wrong(brief(&format!("{what}: {right:?} is right, not {told:?}"))))
}

/// Without what says nothing in a message's fields.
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

/// What has to hold.
pub(super) fn holds(what: &str, holds: bool) -> Graded {
    if holds { Ok(()) } else { Err(Wrong(what.to_owned())) }
}
