//! Transactions, as an operator sees them and as readers do, step by step.

pub(super) mod epochs;

use kacrab_protocol::generated as k;
use verdict_core::wire::Request;

use super::desk::{answer, holds, same};
use super::logs::{list, read};
use super::say::{create, produce, text};
use super::{Desk, Graded, HOUR_MS, Wrong};
use crate::clients::records::Writer;
use crate::history::BatchKind;

/// How a transaction ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    Commit,
    Abort,
}

/// A transactional id with its identity.
#[derive(Clone, Debug)]
pub(super) struct Owner {
    id: String,
    pub(super) pid: i64,
    pub(super) epoch: i16,
}

fn init(id: Option<&str>, timeout_ms: i32) -> k::InitProducerIdRequestData {
    k::InitProducerIdRequestData {
        transactional_id: id.map(text),
        transaction_timeout_ms: timeout_ms,
        producer_id: -1,
        producer_epoch: -1,
        ..Default::default()
    }
}

impl Owner {
    pub(super) fn new(desk: &mut Desk<'_>, id: &str, timeout_ms: i32) -> Graded<Self> {
        let told = answer!(desk, 4, InitProducerId(init(Some(id), timeout_ms)));
        same("an identity", told.error_code, 0)?;
        Ok(Self { id: id.to_owned(), pid: told.producer_id, epoch: told.producer_epoch })
    }

    fn ending(&self, end: End) -> Request {
        Request::EndTxn(k::EndTxnRequestData {
            transactional_id: text(&self.id),
            producer_id: self.pid,
            producer_epoch: self.epoch,
            committed: end == End::Commit,
            ..Default::default()
        })
    }

    /// As a client of old does, whose epoch stays.
    pub(super) fn end(&self, desk: &mut Desk<'_>, end: End) -> Graded {
        desk.code(3, self.ending(end), 0)
    }

    fn writer(&self, sequence: i32) -> Writer {
        Writer { pid: self.pid, epoch: self.epoch, sequence, transactional: true }
    }

    /// Adds a partition, as a client of old has to.
    fn add(&self, topic: &str, partitions: &[i32]) -> Request {
        let topic = k::add_partitions_to_txn_request::AddPartitionsToTxnTopic {
            name: text(topic),
            partitions: partitions.to_vec(),
            ..Default::default()
        };
        Request::AddPartitionsToTxn(k::AddPartitionsToTxnRequestData {
            v3_and_below_transactional_id: text(&self.id),
            v3_and_below_producer_id: self.pid,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: vec![topic],
            ..Default::default()
        })
    }

    fn described(
        &self,
        desk: &mut Desk<'_>,
    ) -> Graded<k::describe_transactions_response::TransactionState> {
        let transactional_ids = vec![text(&self.id)];
        let request =
            k::DescribeTransactionsRequestData { transactional_ids, ..Default::default() };
        let mut told = answer!(desk, 0, DescribeTransactions(request));
        told.transaction_states.pop().ok_or_else(|| Wrong("nothing is described".to_owned()))
    }

    /// What is described when it is in this state.
    fn is(
        &self,
        desk: &mut Desk<'_>,
        state: &str,
        (started_ms, topics): (i64, &[(&str, &[i32])]),
    ) -> Graded {
        let topics =
            topics.iter().map(|(name, partitions)| k::describe_transactions_response::TopicData {
                topic: text(name),
                partitions: partitions.to_vec(),
                ..Default::default()
            });
        let right = k::describe_transactions_response::TransactionState {
            transactional_id: text(&self.id),
            transaction_state: text(state),
            transaction_timeout_ms: TIMEOUT_MS,
            transaction_start_time_ms: started_ms,
            producer_id: self.pid,
            producer_epoch: self.epoch,
            topics: topics.collect(),
            ..Default::default()
        };
        same("a transaction", self.described(desk)?, right)
    }

    /// Waits until its end is complete.
    fn completes(&self, desk: &mut Desk<'_>, right: &str) -> Graded {
        for _ in 0..200 {
            let told = self.described(desk)?;
            match told.transaction_state.as_str() {
                "PrepareCommit" | "PrepareAbort" | "Ongoing" => desk.rest(20)?,
                state => return same("the end of a transaction", state, right),
            }
        }
        Err(Wrong("a transaction does not end".to_owned()))
    }

    /// Whether it is among those that these filters let through.
    fn is_listed(
        &self,
        desk: &mut Desk<'_>,
        filters: k::ListTransactionsRequestData,
    ) -> Graded<Option<(i64, String)>> {
        let mut unknown = filters.state_filters.clone();
        unknown.retain(|state| state.as_str() == UNKNOWN_STATE);
        let told = answer!(desk, 2, ListTransactions(filters));
        same("a list of transactions", told.error_code, 0)?;
        same("states that are none", &told.unknown_state_filters, &unknown)?;
        let found = told.transaction_states.iter();
        let mut found = found.filter(|one| one.transactional_id.as_str() == self.id);
        Ok(found.next().map(|one| (one.producer_id, one.transaction_state.as_str().to_owned())))
    }
}

const TIMEOUT_MS: i32 = 6_000;
/// No state of a transaction.
const UNKNOWN_STATE: &str = "Undecided";

fn every() -> k::ListTransactionsRequestData {
    k::ListTransactionsRequestData { duration_filter: -1, ..Default::default() }
}

/// What DescribeProducers tells of a producer in a partition.
fn producer(
    desk: &mut Desk<'_>,
    (topic, partition): (&str, i32),
    pid: i64,
) -> Graded<Option<k::describe_producers_response::ProducerState>> {
    let wanted = k::describe_producers_request::TopicRequest {
        name: text(topic),
        partition_indexes: vec![partition],
        ..Default::default()
    };
    let request = k::DescribeProducersRequestData { topics: vec![wanted], ..Default::default() };
    let mut told = answer!(desk, 0, DescribeProducers(request));
    let mut told = told.topics.pop().ok_or_else(|| Wrong("no topic is described".to_owned()))?;
    let told =
        told.partitions.pop().ok_or_else(|| Wrong("no partition is described".to_owned()))?;
    same("producers", told.error_code, 0)?;
    Ok(told.active_producers.into_iter().find(|one| one.producer_id == pid))
}

/// Begins, writes to two partitions, ends; then one that nobody ends.
pub(super) fn life(desk: &mut Desk<'_>) -> Graded {
    let (id, topic) = (desk.name("txn"), desk.name("log"));
    create(desk, &topic, 2, &[("cleanup.policy", "delete"), ("retention.ms", "-1")])?;
    desk.code(4, Request::InitProducerId(init(Some(&id), 0)), 50)?;
    desk.code(4, Request::InitProducerId(init(Some(&id), 900_001)), 50)?;
    desk.code(4, Request::InitProducerId(init(Some(""), TIMEOUT_MS)), 42)?;
    let mut owner = Owner::new(desk, &id, TIMEOUT_MS)?;
    same("a first epoch", owner.epoch, 0)?;
    owner.is(desk, "Empty", (-1, &[]))?;
    let mut logs = [0, 1].map(|partition| Log { at: (&topic, partition), sequence: 0, end: 0 });
    for round in 0..2 {
        let end = if desk.pick(2) == 0 { End::Commit } else { End::Abort };
        let began_ms = desk.wall_ms();
        desk.code(3, owner.add(&topic, &[1, 0]), 0)?;
        let started_ms = owner.described(desk)?.transaction_start_time_ms;
        holds("it began now", (began_ms..=desk.wall_ms()).contains(&started_ms))?;
        owner.is(desk, "Ongoing", (started_ms, &[(&topic, &[0, 1])]))?;
        logs.iter_mut().try_for_each(|log| log.is_written(desk, &owner, round))?;
        is_found(desk, &owner)?;
        super::operator::sees_what_clients_do(desk)?;
        desk.may_move()?;
        owner.is(desk, "Ongoing", (started_ms, &[(&topic, &[0, 1])]))?;
        owner.end(desk, end)?;
        let (state, kind) = match end {
            End::Commit => ("CompleteCommit", BatchKind::CommitMarker),
            End::Abort => ("CompleteAbort", BatchKind::AbortMarker),
        };
        owner.completes(desk, state)?;
        owner.is(desk, state, (started_ms, &[]))?;
        logs.iter_mut().try_for_each(|log| log.is_marked(desk, &owner, kind))?;
        desk.code(3, owner.ending(end), 0)?;
        let other = if end == End::Commit { End::Abort } else { End::Commit };
        desk.code(3, owner.ending(other), 48)?;
    }
    let sequence = logs[0].sequence;
    overdue(desk, &mut owner, (&topic, sequence))
}

/// A partition that a transaction writes to.
struct Log<'a> {
    at: (&'a str, i32),
    /// The producer's next sequence.
    sequence: i32,
    end: i64,
}

impl Log<'_> {
    /// Its first batch of a transaction, which is hidden from who reads what is committed.
    fn is_written(&mut self, desk: &mut Desk<'_>, owner: &Owner, round: usize) -> Graded {
        let apps = &[100, 101, 103][..=(round + self.at.1 as usize).min(2)];
        let now_ms = desk.wall_ms();
        let batch =
            produce(Some(&owner.id), self.at, owner.writer(self.sequence), now_ms, (apps, 0));
        desk.code(11, batch.clone(), 0)?;
        // A repeated one is taken for what it is.
        desk.code(11, batch, 0)?;
        let told = producer(desk, self.at, owner.pid)?;
        let told = told.ok_or_else(|| Wrong("a producer is not known".to_owned()))?;
        self.sequence += apps.len() as i32;
        let right = k::describe_producers_response::ProducerState {
            producer_id: owner.pid,
            producer_epoch: owner.epoch.into(),
            last_sequence: self.sequence - 1,
            last_timestamp: now_ms,
            coordinator_epoch: told.coordinator_epoch,
            current_txn_start_offset: self.end,
            ..Default::default()
        };
        same("a producer", &told, &right)?;
        same("its coordinator", told.coordinator_epoch < 0, round == 0)?;
        same("what is stable", list(desk, self.at, -1, true)?.offset, self.end)?;
        self.end += apps.len() as i64;
        same("what is there", list(desk, self.at, -1, false)?.offset, self.end)
    }

    /// The marker that ends it.
    fn is_marked(&mut self, desk: &mut Desk<'_>, owner: &Owner, kind: BatchKind) -> Graded {
        let marker = read(desk, self.at, self.end, 1_000, true)?;
        let marker = marker.batches.first().ok_or_else(|| Wrong("no marker".to_owned()))?;
        let told = (marker.base, marker.kind, marker.pid);
        same("a marker", told, (self.end, kind, owner.pid))?;
        self.end += 1;
        same("what is stable", list(desk, self.at, -1, true)?.offset, self.end)?;
        let told = producer(desk, self.at, owner.pid)?;
        let told = told.map(|told| (told.current_txn_start_offset, told.coordinator_epoch));
        same("a producer after a marker", told, Some((-1, marker.coordinator_epoch)))
    }
}

/// Each filter lets an open transaction through, or keeps it out.
fn is_found(desk: &mut Desk<'_>, owner: &Owner) -> Graded {
    let found = Some((owner.pid, "Ongoing".to_owned()));
    let states = |names: &[&str]| k::ListTransactionsRequestData {
        state_filters: names.iter().map(|name| text(name)).collect(),
        ..every()
    };
    let pids = |pid| k::ListTransactionsRequestData { producer_id_filters: vec![pid], ..every() };
    let lasts = |ms| k::ListTransactionsRequestData { duration_filter: ms, ..every() };
    let named = |pattern: &str| k::ListTransactionsRequestData {
        transactional_id_pattern: Some(text(pattern)),
        ..every()
    };
    let rows = [
        (every(), true),
        (states(&["Empty", "Ongoing"]), true),
        (states(&["Ongoing"]), true),
        (states(&["CompleteCommit"]), false),
        (states(&[UNKNOWN_STATE]), false),
        (pids(owner.pid), true),
        (pids(owner.pid + 1), false),
        (lasts(0), true),
        (lasts(3_600_000), false),
        (named(&format!("{}|y", owner.id)), true),
        (named("x"), false),
    ];
    desk.rest(3)?;
    for (filters, right) in rows {
        let what = format!("what {filters:?} lets through");
        same(&what, owner.is_listed(desk, filters)?, found.clone().filter(|_| right))?;
    }
    Ok(())
}

/// A transaction that nobody ends is aborted when its time is over, and its owner is fenced.
fn overdue(desk: &mut Desk<'_>, owner: &mut Owner, (topic, sequence): (&str, i32)) -> Graded {
    desk.code(3, owner.add(topic, &[0]), 0)?;
    let batch =
        produce(Some(&owner.id), (topic, 0), owner.writer(sequence), desk.wall_ms(), (&[200], 0));
    desk.code(11, batch.clone(), 0)?;
    desk.rest(TIMEOUT_MS as u64 - 500)?;
    same("before its time is over", owner.described(desk)?.transaction_state.as_str(), "Ongoing")?;
    desk.rest(1_000)?;
    owner.completes(desk, "CompleteAbort")?;
    desk.code(3, owner.add(topic, &[0]), 90)?;
    desk.code(3, owner.ending(End::Commit), 90)?;
    let next = Owner::new(desk, &owner.id, TIMEOUT_MS)?;
    holds(
        "who comes next has a newer epoch",
        next.pid == owner.pid && next.epoch > owner.epoch + 1,
    )?;
    desk.code(11, batch, 47)?;
    *owner = next;
    owner.is(desk, "Empty", (-1, &[]))
}

/// Producers and transactional ids that nobody uses are forgotten, not before their time.
pub(super) fn idle(desk: &mut Desk<'_>) -> Graded {
    let (id, topic) = (desk.name("idle"), desk.name("log"));
    create(desk, &topic, 1, &[("cleanup.policy", "delete"), ("retention.ms", "-1")])?;
    let owner = Owner::new(desk, &id, TIMEOUT_MS)?;
    let told = answer!(desk, 4, InitProducerId(init(None, 0)));
    same("an identity without a name", (told.error_code, told.producer_epoch), (0, 0))?;
    holds("producer ids differ", told.producer_id != owner.pid)?;
    let pid = told.producer_id;
    let writer = |sequence| Writer { pid, epoch: 0, sequence, transactional: false };
    let send = |desk: &mut Desk<'_>, sequence: i32, right: i16| {
        let at_ms = desk.wall_ms();
        let batch = produce(None, (&topic, 0), writer(sequence), at_ms, (&[300, 301], 0));
        desk.code(11, batch, right)
    };
    for sequence in [0, 2, 4, 6, 8, 10] {
        send(desk, sequence, 0)?;
    }
    send(desk, 2, 0)?;
    send(desk, 14, 45)?;
    same("batches that are there", list(desk, (&topic, 0), -1, false)?.offset, 12)?;
    desk.reopen(11 * HOUR_MS)?;
    desk.rest(1_500)?;
    send(desk, 14, 45)?;
    let told = producer(desk, (&topic, 0), pid)?;
    same("a producer that rests", told.map(|told| told.last_sequence), Some(11))?;
    desk.reopen(2 * HOUR_MS)?;
    desk.rest(1_500)?;
    same("a producer that is gone", producer(desk, (&topic, 0), pid)?, None)?;
    owner.is(desk, "Empty", (-1, &[]))?;
    desk.reopen(10 * HOUR_MS)?;
    desk.rest(1_500)?;
    owner.is(desk, "Empty", (-1, &[]))?;
    desk.reopen(2 * HOUR_MS)?;
    desk.rest(1_500)?;
    same("an id that is gone", owner.described(desk)?.error_code, 105)?;
    desk.code(3, owner.add(&topic, &[0]), 49)?;
    desk.may_reopen()?;
    let next = Owner::new(desk, &id, TIMEOUT_MS)?;
    holds("an id that is back is a new one", next.pid != owner.pid && next.epoch == 0)
}
