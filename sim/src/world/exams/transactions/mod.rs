//! Transactions, checked step by step through the admin APIs and through Fetch.

pub(super) mod epochs;

use kacrab_protocol::generated as k;
use verdict_core::wire::Request;

use super::desk::{holds, request, same};
use super::logs::{list, read};
use super::say::{create, produce, text};
use super::{Desk, Graded, HOUR_MS, Wrong};
use crate::clients::records::Writer;
use crate::history::BatchKind;

/// The outcome of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    Commit,
    Abort,
}

/// A transactional id with its producer id and epoch.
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
        let told = request!(desk, 4, InitProducerId(init(Some(id), timeout_ms)));
        same("error code of InitProducerId", told.error_code, 0)?;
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

    /// Ends the transaction with EndTxn v3, which does not bump the epoch.
    pub(super) fn end(&self, desk: &mut Desk<'_>, end: End) -> Graded {
        desk.code(3, self.ending(end), 0)
    }

    fn writer(&self, sequence: i32) -> Writer {
        Writer { pid: self.pid, epoch: self.epoch, sequence, transactional: true }
    }

    /// Builds an AddPartitionsToTxn request, which older clients must send.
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
        let mut told = request!(desk, 0, DescribeTransactions(request));
        told.transaction_states.pop().ok_or_else(|| {
            Wrong("DescribeTransactions response contains no transaction".to_owned())
        })
    }

    /// Checks that DescribeTransactions reports the given state, start time and partitions.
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
        same("DescribeTransactions response", self.described(desk)?, right)
    }

    /// Waits until the transaction is complete and checks its final state.
    fn completes(&self, desk: &mut Desk<'_>, right: &str) -> Graded {
        for _ in 0..200 {
            let told = self.described(desk)?;
            match told.transaction_state.as_str() {
                "PrepareCommit" | "PrepareAbort" | "Ongoing" => desk.rest(20)?,
                state => return same("final transaction state", state, right),
            }
        }
        Err(Wrong("timed out waiting for the transaction to complete".to_owned()))
    }

    /// Returns the producer id and state if ListTransactions with these filters includes the
    /// transaction.
    fn is_listed(
        &self,
        desk: &mut Desk<'_>,
        filters: k::ListTransactionsRequestData,
    ) -> Graded<Option<(i64, String)>> {
        let mut unknown = filters.state_filters.clone();
        unknown.retain(|state| state.as_str() == UNKNOWN_STATE);
        let told = request!(desk, 2, ListTransactions(filters));
        same("error code of ListTransactions", told.error_code, 0)?;
        same("unknown state filters of ListTransactions", &told.unknown_state_filters, &unknown)?;
        let found = told.transaction_states.iter();
        let mut found = found.filter(|one| one.transactional_id.as_str() == self.id);
        Ok(found.next().map(|one| (one.producer_id, one.transaction_state.as_str().to_owned())))
    }
}

const TIMEOUT_MS: i32 = 6_000;
/// A name that is not a valid transaction state.
const UNKNOWN_STATE: &str = "Undecided";

fn every() -> k::ListTransactionsRequestData {
    k::ListTransactionsRequestData { duration_filter: -1, ..Default::default() }
}

/// Returns the state of a producer in a partition, from DescribeProducers.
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
    let mut told = request!(desk, 0, DescribeProducers(request));
    let mut told = told
        .topics
        .pop()
        .ok_or_else(|| Wrong("DescribeProducers response contains no topic".to_owned()))?;
    let told = told
        .partitions
        .pop()
        .ok_or_else(|| Wrong("DescribeProducers response contains no partition".to_owned()))?;
    same("error code of DescribeProducers", told.error_code, 0)?;
    Ok(told.active_producers.into_iter().find(|one| one.producer_id == pid))
}

/// Runs two transactions that write to two partitions and end, followed by one that times out.
pub(super) fn life(desk: &mut Desk<'_>) -> Graded {
    let (id, topic) = (desk.name("txn"), desk.name("log"));
    create(desk, &topic, 2, &[("cleanup.policy", "delete"), ("retention.ms", "-1")])?;
    desk.code(4, Request::InitProducerId(init(Some(&id), 0)), 50)?;
    desk.code(4, Request::InitProducerId(init(Some(&id), 900_001)), 50)?;
    desk.code(4, Request::InitProducerId(init(Some(""), TIMEOUT_MS)), 42)?;
    let mut owner = Owner::new(desk, &id, TIMEOUT_MS)?;
    same("epoch of a new transactional id", owner.epoch, 0)?;
    owner.is(desk, "Empty", (-1, &[]))?;
    let mut logs = [0, 1].map(|partition| Log { at: (&topic, partition), sequence: 0, end: 0 });
    for round in 0..2 {
        let end = if desk.pick(2) == 0 { End::Commit } else { End::Abort };
        let began_ms = desk.wall_ms();
        desk.code(3, owner.add(&topic, &[1, 0]), 0)?;
        let started_ms = owner.described(desk)?.transaction_start_time_ms;
        holds(
            "transaction start time must be the time of AddPartitionsToTxn",
            (began_ms..=desk.wall_ms()).contains(&started_ms),
        )?;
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
    /// The producer's next sequence number.
    sequence: i32,
    end: i64,
}

impl Log<'_> {
    /// Produces the first batch of a transaction and checks that it is hidden from `read_committed`
    /// consumers.
    fn is_written(&mut self, desk: &mut Desk<'_>, owner: &Owner, round: usize) -> Graded {
        let apps = &[100, 101, 103][..=(round + self.at.1 as usize).min(2)];
        let now_ms = desk.wall_ms();
        let batch =
            produce(Some(&owner.id), self.at, owner.writer(self.sequence), now_ms, (apps, 0));
        desk.code(11, batch.clone(), 0)?;
        // A retry is recognized as a duplicate.
        desk.code(11, batch, 0)?;
        let told = producer(desk, self.at, owner.pid)?;
        let told = told.ok_or_else(|| {
            Wrong("DescribeProducers response does not contain the producer".to_owned())
        })?;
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
        same("producer state in DescribeProducers", &told, &right)?;
        same("whether the coordinator epoch is unset", told.coordinator_epoch < 0, round == 0)?;
        same(
            "last stable offset during the transaction",
            list(desk, self.at, -1, true)?.offset,
            self.end,
        )?;
        self.end += apps.len() as i64;
        same(
            "high watermark during the transaction",
            list(desk, self.at, -1, false)?.offset,
            self.end,
        )
    }

    /// Checks the marker that ends the transaction.
    fn is_marked(&mut self, desk: &mut Desk<'_>, owner: &Owner, kind: BatchKind) -> Graded {
        let marker = read(desk, self.at, self.end, 1_000, true)?;
        let marker = marker
            .batches
            .first()
            .ok_or_else(|| Wrong("Fetch response contains no transaction marker".to_owned()))?;
        let told = (marker.base, marker.kind, marker.pid);
        same("offset, type and producer id of the marker", told, (self.end, kind, owner.pid))?;
        self.end += 1;
        same(
            "last stable offset after the marker",
            list(desk, self.at, -1, true)?.offset,
            self.end,
        )?;
        let told = producer(desk, self.at, owner.pid)?;
        let told = told.map(|told| (told.current_txn_start_offset, told.coordinator_epoch));
        same(
            "transaction start offset and coordinator epoch after the marker",
            told,
            Some((-1, marker.coordinator_epoch)),
        )
    }
}

/// Checks that each ListTransactions filter includes or excludes an open transaction.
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
        let what = format!("ListTransactions with {filters:?}");
        same(&what, owner.is_listed(desk, filters)?, found.clone().filter(|_| right))?;
    }
    Ok(())
}

/// Checks that a transaction is aborted when it times out, and that its producer is fenced.
fn overdue(desk: &mut Desk<'_>, owner: &mut Owner, (topic, sequence): (&str, i32)) -> Graded {
    desk.code(3, owner.add(topic, &[0]), 0)?;
    let batch =
        produce(Some(&owner.id), (topic, 0), owner.writer(sequence), desk.wall_ms(), (&[200], 0));
    desk.code(11, batch.clone(), 0)?;
    desk.rest(TIMEOUT_MS as u64 - 500)?;
    same(
        "transaction state before the timeout",
        owner.described(desk)?.transaction_state.as_str(),
        "Ongoing",
    )?;
    desk.rest(1_000)?;
    owner.completes(desk, "CompleteAbort")?;
    desk.code(3, owner.add(topic, &[0]), 90)?;
    desk.code(3, owner.ending(End::Commit), 90)?;
    let next = Owner::new(desk, &owner.id, TIMEOUT_MS)?;
    holds(
        "after a timeout the next producer must get the same producer id and an epoch at \
             least 2 higher",
        next.pid == owner.pid && next.epoch > owner.epoch + 1,
    )?;
    desk.code(11, batch, 47)?;
    *owner = next;
    owner.is(desk, "Empty", (-1, &[]))
}

/// Checks that idle producer ids and transactional ids expire, and not too early.
pub(super) fn idle(desk: &mut Desk<'_>) -> Graded {
    let (id, topic) = (desk.name("idle"), desk.name("log"));
    create(desk, &topic, 1, &[("cleanup.policy", "delete"), ("retention.ms", "-1")])?;
    let owner = Owner::new(desk, &id, TIMEOUT_MS)?;
    let told = request!(desk, 4, InitProducerId(init(None, 0)));
    same(
        "error code and epoch of InitProducerId without a transactional id",
        (told.error_code, told.producer_epoch),
        (0, 0),
    )?;
    holds("producer ids must be unique", told.producer_id != owner.pid)?;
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
    same(
        "log end offset after a duplicate and an out-of-order batch",
        list(desk, (&topic, 0), -1, false)?.offset,
        12,
    )?;
    desk.reopen(11 * HOUR_MS)?;
    desk.rest(1_500)?;
    send(desk, 14, 45)?;
    let told = producer(desk, (&topic, 0), pid)?;
    same(
        "last sequence of an idle producer before it expires",
        told.map(|told| told.last_sequence),
        Some(11),
    )?;
    desk.reopen(2 * HOUR_MS)?;
    desk.rest(1_500)?;
    same("producer state after it expired", producer(desk, (&topic, 0), pid)?, None)?;
    owner.is(desk, "Empty", (-1, &[]))?;
    desk.reopen(10 * HOUR_MS)?;
    desk.rest(1_500)?;
    owner.is(desk, "Empty", (-1, &[]))?;
    desk.reopen(2 * HOUR_MS)?;
    desk.rest(1_500)?;
    same(
        "error code of DescribeTransactions for an expired transactional id",
        owner.described(desk)?.error_code,
        105,
    )?;
    desk.code(3, owner.add(&topic, &[0]), 49)?;
    desk.may_reopen()?;
    let next = Owner::new(desk, &id, TIMEOUT_MS)?;
    holds(
        "an expired transactional id must get a new producer id with epoch 0",
        next.pid != owner.pid && next.epoch == 0,
    )
}
