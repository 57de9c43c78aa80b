//! Transactions, checked step by step through the admin APIs and through Fetch.

pub(super) mod deleted_records;
pub(super) mod epoch_exhaustion;

use kacrab_protocol::generated as k;
use verdict_core::wire::Request;

use super::harness::{check_eq, check_that, request};
use super::logs::{list_offset, read};
use super::request_helpers::{TopicPartitionRef, create, produce, text};
use super::{BrokerHarness, CheckFailure, CheckResult, HOUR_MS};
use crate::history::BatchKind;
use crate::requests::{ProducerIdAndEpoch, end_txn};
use crate::workloads::client::error_codes::{
    INVALID_PRODUCER_EPOCH, INVALID_PRODUCER_ID_MAPPING, INVALID_REQUEST,
    INVALID_TRANSACTION_TIMEOUT, INVALID_TXN_STATE, NONE, OUT_OF_ORDER_SEQUENCE_NUMBER,
    PRODUCER_FENCED, TRANSACTIONAL_ID_NOT_FOUND,
};
use crate::workloads::client::records::BatchProducer;

/// The outcome of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TxnEnd {
    Commit,
    Abort,
}

/// A transactional id with its producer id and epoch.
#[derive(Clone, Debug)]
pub(super) struct TxnProducer {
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

impl TxnProducer {
    pub(super) fn new(
        harness: &mut BrokerHarness<'_>,
        id: &str,
        timeout_ms: i32,
    ) -> CheckResult<Self> {
        let actual = request!(harness, 4, InitProducerId(init(Some(id), timeout_ms)));
        check_eq("error code of InitProducerId", actual.error_code, 0)?;
        Ok(Self { id: id.to_owned(), pid: actual.producer_id, epoch: actual.producer_epoch })
    }

    pub(super) fn identity(&self) -> ProducerIdAndEpoch {
        ProducerIdAndEpoch::new(self.pid, self.epoch)
    }

    fn end_request(&self, end: TxnEnd) -> Request {
        end_txn(&self.id, self.identity(), end == TxnEnd::Commit)
    }

    /// Ends the transaction with EndTxn v3, which does not bump the epoch.
    pub(super) fn end(&self, harness: &mut BrokerHarness<'_>, end: TxnEnd) -> CheckResult {
        harness.expect_code(3, self.end_request(end), NONE)
    }

    fn writer(&self, sequence: i32) -> BatchProducer {
        BatchProducer { pid: self.pid, epoch: self.epoch, sequence, transactional: true }
    }

    /// Builds an AddPartitionsToTxn request, which older clients must send.
    fn add_partitions_request(&self, topic: &str, partitions: &[i32]) -> Request {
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

    fn describe(
        &self,
        harness: &mut BrokerHarness<'_>,
    ) -> CheckResult<k::describe_transactions_response::TransactionState> {
        let transactional_ids = vec![text(&self.id)];
        let request =
            k::DescribeTransactionsRequestData { transactional_ids, ..Default::default() };
        let mut actual = request!(harness, 0, DescribeTransactions(request));
        actual.transaction_states.pop().ok_or_else(|| {
            CheckFailure("DescribeTransactions response contains no transaction".to_owned())
        })
    }

    /// Checks that DescribeTransactions reports the given state, start time and partitions.
    fn expect_state(
        &self,
        harness: &mut BrokerHarness<'_>,
        state: &str,
        started_ms: i64,
        topics: &[(&str, &[i32])],
    ) -> CheckResult {
        let topics =
            topics.iter().map(|(name, partitions)| k::describe_transactions_response::TopicData {
                topic: text(name),
                partitions: partitions.to_vec(),
                ..Default::default()
            });
        let expected = k::describe_transactions_response::TransactionState {
            transactional_id: text(&self.id),
            transaction_state: text(state),
            transaction_timeout_ms: TIMEOUT_MS,
            transaction_start_time_ms: started_ms,
            producer_id: self.pid,
            producer_epoch: self.epoch,
            topics: topics.collect(),
            ..Default::default()
        };
        check_eq("DescribeTransactions response", self.describe(harness)?, expected)
    }

    /// Waits until the transaction is complete and checks its final state.
    fn await_completion(&self, harness: &mut BrokerHarness<'_>, expected: &str) -> CheckResult {
        for _ in 0..200 {
            let actual = self.describe(harness)?;
            match actual.transaction_state.as_str() {
                "PrepareCommit" | "PrepareAbort" | "Ongoing" => harness.sleep(20)?,
                state => return check_eq("final transaction state", state, expected),
            }
        }
        Err(CheckFailure("timed out waiting for the transaction to complete".to_owned()))
    }

    /// Returns the producer id and state if ListTransactions with these filters includes the
    /// transaction.
    fn list(
        &self,
        harness: &mut BrokerHarness<'_>,
        filters: k::ListTransactionsRequestData,
    ) -> CheckResult<Option<(i64, String)>> {
        let mut unknown = filters.state_filters.clone();
        unknown.retain(|state| state.as_str() == UNKNOWN_STATE);
        let actual = request!(harness, 2, ListTransactions(filters));
        check_eq("error code of ListTransactions", actual.error_code, 0)?;
        check_eq(
            "unknown state filters of ListTransactions",
            &actual.unknown_state_filters,
            &unknown,
        )?;
        let found = actual.transaction_states.iter();
        let mut found = found.filter(|one| one.transactional_id.as_str() == self.id);
        Ok(found.next().map(|one| (one.producer_id, one.transaction_state.as_str().to_owned())))
    }
}

const TIMEOUT_MS: i32 = 6_000;
/// A name that is not a valid transaction state.
const UNKNOWN_STATE: &str = "Undecided";

fn no_filters() -> k::ListTransactionsRequestData {
    k::ListTransactionsRequestData { duration_filter: -1, ..Default::default() }
}

/// Returns the state of a producer in a partition, from DescribeProducers.
fn describe_producer(
    harness: &mut BrokerHarness<'_>,
    at: TopicPartitionRef<'_>,
    pid: i64,
) -> CheckResult<Option<k::describe_producers_response::ProducerState>> {
    let TopicPartitionRef { topic, partition } = at;
    let request_topic = k::describe_producers_request::TopicRequest {
        name: text(topic),
        partition_indexes: vec![partition],
        ..Default::default()
    };
    let request =
        k::DescribeProducersRequestData { topics: vec![request_topic], ..Default::default() };
    let mut actual = request!(harness, 0, DescribeProducers(request));
    let mut actual = actual
        .topics
        .pop()
        .ok_or_else(|| CheckFailure("DescribeProducers response contains no topic".to_owned()))?;
    let actual = actual.partitions.pop().ok_or_else(|| {
        CheckFailure("DescribeProducers response contains no partition".to_owned())
    })?;
    check_eq("error code of DescribeProducers", actual.error_code, 0)?;
    Ok(actual.active_producers.into_iter().find(|one| one.producer_id == pid))
}

/// Runs two transactions that write to two partitions and end, followed by one that times out.
pub(super) fn lifecycle(harness: &mut BrokerHarness<'_>) -> CheckResult {
    let id = harness.name("txn");
    let topic = harness.name("log");
    create(harness, &topic, 2, &[("cleanup.policy", "delete"), ("retention.ms", "-1")])?;
    harness.expect_code(
        4,
        Request::InitProducerId(init(Some(&id), 0)),
        INVALID_TRANSACTION_TIMEOUT,
    )?;
    harness.expect_code(
        4,
        Request::InitProducerId(init(Some(&id), 900_001)),
        INVALID_TRANSACTION_TIMEOUT,
    )?;
    harness.expect_code(4, Request::InitProducerId(init(Some(""), TIMEOUT_MS)), INVALID_REQUEST)?;
    let mut txn_producer = TxnProducer::new(harness, &id, TIMEOUT_MS)?;
    check_eq("epoch of a new transactional id", txn_producer.epoch, 0)?;
    txn_producer.expect_state(harness, "Empty", -1, &[])?;
    let mut logs = [0, 1].map(|partition| TxnPartition {
        at: TopicPartitionRef::new(&topic, partition),
        sequence: 0,
        end: 0,
    });
    for round in 0..2 {
        let end = if harness.pick(2) == 0 { TxnEnd::Commit } else { TxnEnd::Abort };
        let began_ms = harness.wall_ms();
        harness.expect_code(3, txn_producer.add_partitions_request(&topic, &[1, 0]), NONE)?;
        let started_ms = txn_producer.describe(harness)?.transaction_start_time_ms;
        check_that(
            "transaction start time must be the time of AddPartitionsToTxn",
            (began_ms..=harness.wall_ms()).contains(&started_ms),
        )?;
        txn_producer.expect_state(harness, "Ongoing", started_ms, &[(&topic, &[0, 1])])?;
        logs.iter_mut().try_for_each(|log| log.write_and_check(harness, &txn_producer, round))?;
        check_list_filters(harness, &txn_producer)?;
        super::metrics::check_metrics(harness)?;
        harness.maybe_restart_or_migrate()?;
        txn_producer.expect_state(harness, "Ongoing", started_ms, &[(&topic, &[0, 1])])?;
        txn_producer.end(harness, end)?;
        let (state, kind) = match end {
            TxnEnd::Commit => ("CompleteCommit", BatchKind::CommitMarker),
            TxnEnd::Abort => ("CompleteAbort", BatchKind::AbortMarker),
        };
        txn_producer.await_completion(harness, state)?;
        txn_producer.expect_state(harness, state, started_ms, &[])?;
        logs.iter_mut().try_for_each(|log| log.check_marker(harness, &txn_producer, kind))?;
        harness.expect_code(3, txn_producer.end_request(end), NONE)?;
        let other = if end == TxnEnd::Commit { TxnEnd::Abort } else { TxnEnd::Commit };
        harness.expect_code(3, txn_producer.end_request(other), INVALID_TXN_STATE)?;
    }
    let sequence = logs[0].sequence;
    check_timeout(harness, &mut txn_producer, &topic, sequence)
}

/// A partition that a transaction writes to.
struct TxnPartition<'a> {
    at: TopicPartitionRef<'a>,
    /// The producer's next sequence number.
    sequence: i32,
    end: i64,
}

impl TxnPartition<'_> {
    /// Produces the first batch of a transaction and checks that it is hidden from `read_committed`
    /// consumers.
    fn write_and_check(
        &mut self,
        harness: &mut BrokerHarness<'_>,
        txn_producer: &TxnProducer,
        round: usize,
    ) -> CheckResult {
        let apps = &[100, 101, 103][..=(round + self.at.partition as usize).min(2)];
        let now_ms = harness.wall_ms();
        let batch = produce(
            Some(&txn_producer.id),
            self.at,
            txn_producer.writer(self.sequence),
            now_ms,
            apps,
            0,
        );
        harness.expect_code(11, batch.clone(), NONE)?;
        // A retry is recognized as a duplicate.
        harness.expect_code(11, batch, NONE)?;
        let actual = describe_producer(harness, self.at, txn_producer.pid)?;
        let actual = actual.ok_or_else(|| {
            CheckFailure("DescribeProducers response does not contain the producer".to_owned())
        })?;
        self.sequence += apps.len() as i32;
        let expected = k::describe_producers_response::ProducerState {
            producer_id: txn_producer.pid,
            producer_epoch: txn_producer.epoch.into(),
            last_sequence: self.sequence - 1,
            last_timestamp: now_ms,
            coordinator_epoch: actual.coordinator_epoch,
            current_txn_start_offset: self.end,
            ..Default::default()
        };
        check_eq("producer state in DescribeProducers", &actual, &expected)?;
        check_eq(
            "whether the coordinator epoch is unset",
            actual.coordinator_epoch < 0,
            round == 0,
        )?;
        check_eq(
            "last stable offset during the transaction",
            list_offset(harness, self.at, -1, true)?.offset,
            self.end,
        )?;
        self.end += apps.len() as i64;
        check_eq(
            "high watermark during the transaction",
            list_offset(harness, self.at, -1, false)?.offset,
            self.end,
        )
    }

    /// Checks the marker that ends the transaction.
    fn check_marker(
        &mut self,
        harness: &mut BrokerHarness<'_>,
        txn_producer: &TxnProducer,
        kind: BatchKind,
    ) -> CheckResult {
        let marker = read(harness, self.at, self.end, 1_000, true)?;
        let marker = marker.batches.first().ok_or_else(|| {
            CheckFailure("Fetch response contains no transaction marker".to_owned())
        })?;
        let actual = (marker.base, marker.kind, marker.pid);
        check_eq(
            "offset, type and producer id of the marker",
            actual,
            (self.end, kind, txn_producer.pid),
        )?;
        self.end += 1;
        check_eq(
            "last stable offset after the marker",
            list_offset(harness, self.at, -1, true)?.offset,
            self.end,
        )?;
        let actual = describe_producer(harness, self.at, txn_producer.pid)?;
        let actual =
            actual.map(|actual| (actual.current_txn_start_offset, actual.coordinator_epoch));
        check_eq(
            "transaction start offset and coordinator epoch after the marker",
            actual,
            Some((-1, marker.coordinator_epoch)),
        )
    }
}

/// Checks that each ListTransactions filter includes or excludes an open transaction.
fn check_list_filters(harness: &mut BrokerHarness<'_>, txn_producer: &TxnProducer) -> CheckResult {
    let found = Some((txn_producer.pid, "Ongoing".to_owned()));
    let states = |names: &[&str]| k::ListTransactionsRequestData {
        state_filters: names.iter().map(|name| text(name)).collect(),
        ..no_filters()
    };
    let pids =
        |pid| k::ListTransactionsRequestData { producer_id_filters: vec![pid], ..no_filters() };
    let lasts = |ms| k::ListTransactionsRequestData { duration_filter: ms, ..no_filters() };
    let named = |pattern: &str| k::ListTransactionsRequestData {
        transactional_id_pattern: Some(text(pattern)),
        ..no_filters()
    };
    let rows = [
        (no_filters(), true),
        (states(&["Empty", "Ongoing"]), true),
        (states(&["Ongoing"]), true),
        (states(&["CompleteCommit"]), false),
        (states(&[UNKNOWN_STATE]), false),
        (pids(txn_producer.pid), true),
        (pids(txn_producer.pid + 1), false),
        (lasts(0), true),
        (lasts(3_600_000), false),
        (named(&format!("{}|y", txn_producer.id)), true),
        (named("x"), false),
    ];
    harness.sleep(3)?;
    for (filters, expected) in rows {
        let what = format!("ListTransactions with {filters:?}");
        check_eq(&what, txn_producer.list(harness, filters)?, found.clone().filter(|_| expected))?;
    }
    Ok(())
}

/// Checks that a transaction is aborted when it times out, and that its producer is fenced.
fn check_timeout(
    harness: &mut BrokerHarness<'_>,
    txn_producer: &mut TxnProducer,
    topic: &str,
    sequence: i32,
) -> CheckResult {
    harness.expect_code(3, txn_producer.add_partitions_request(topic, &[0]), NONE)?;
    let batch = produce(
        Some(&txn_producer.id),
        TopicPartitionRef::new(topic, 0),
        txn_producer.writer(sequence),
        harness.wall_ms(),
        &[200],
        0,
    );
    harness.expect_code(11, batch.clone(), NONE)?;
    harness.sleep(TIMEOUT_MS as u64 - 500)?;
    check_eq(
        "transaction state before the timeout",
        txn_producer.describe(harness)?.transaction_state.as_str(),
        "Ongoing",
    )?;
    harness.sleep(1_000)?;
    txn_producer.await_completion(harness, "CompleteAbort")?;
    harness.expect_code(3, txn_producer.add_partitions_request(topic, &[0]), PRODUCER_FENCED)?;
    harness.expect_code(3, txn_producer.end_request(TxnEnd::Commit), PRODUCER_FENCED)?;
    let next = TxnProducer::new(harness, &txn_producer.id, TIMEOUT_MS)?;
    check_that(
        "after a timeout the next producer must get the same producer id and an epoch at \
             least 2 higher",
        next.pid == txn_producer.pid && next.epoch > txn_producer.epoch + 1,
    )?;
    harness.expect_code(11, batch, INVALID_PRODUCER_EPOCH)?;
    *txn_producer = next;
    txn_producer.expect_state(harness, "Empty", -1, &[])
}

/// Checks that idle producer ids and transactional ids expire, and not too early.
pub(super) fn expiration(harness: &mut BrokerHarness<'_>) -> CheckResult {
    let id = harness.name("idle");
    let topic = harness.name("log");
    create(harness, &topic, 1, &[("cleanup.policy", "delete"), ("retention.ms", "-1")])?;
    let at = TopicPartitionRef::new(&topic, 0);
    let txn_producer = TxnProducer::new(harness, &id, TIMEOUT_MS)?;
    let actual = request!(harness, 4, InitProducerId(init(None, 0)));
    check_eq(
        "error code and epoch of InitProducerId without a transactional id",
        (actual.error_code, actual.producer_epoch),
        (0, 0),
    )?;
    check_that("producer ids must be unique", actual.producer_id != txn_producer.pid)?;
    let pid = actual.producer_id;
    let writer = |sequence| BatchProducer { pid, epoch: 0, sequence, transactional: false };
    let send = |harness: &mut BrokerHarness<'_>, sequence: i32, expected: i16| {
        let at_ms = harness.wall_ms();
        let batch = produce(None, at, writer(sequence), at_ms, &[300, 301], 0);
        harness.expect_code(11, batch, expected)
    };
    for sequence in [0, 2, 4, 6, 8, 10] {
        send(harness, sequence, NONE)?;
    }
    send(harness, 2, NONE)?;
    send(harness, 14, OUT_OF_ORDER_SEQUENCE_NUMBER)?;
    check_eq(
        "log end offset after a duplicate and an out-of-order batch",
        list_offset(harness, at, -1, false)?.offset,
        12,
    )?;
    let written_ms = harness.wall_ms();
    harness.restart(11 * HOUR_MS)?;
    harness.sleep(1_500)?;
    send(harness, 14, OUT_OF_ORDER_SEQUENCE_NUMBER)?;
    let actual = describe_producer(harness, at, pid)?;
    check_eq(
        "last sequence of an idle producer before it expires",
        actual.map(|actual| actual.last_sequence),
        Some(11),
    )?;
    harness.restart(2 * HOUR_MS)?;
    harness.sleep(1_500)?;
    let actual = describe_producer(harness, at, pid)?;
    // With the protections, a recovery that replays an old batch counts as the time of its append.
    if !actual
        .as_ref()
        .is_some_and(|state| harness.may_postpone_expiry(state.last_timestamp - written_ms))
    {
        check_eq("producer state after it expired", actual, None)?;
    }
    txn_producer.expect_state(harness, "Empty", -1, &[])?;
    harness.restart(10 * HOUR_MS)?;
    harness.sleep(1_500)?;
    txn_producer.expect_state(harness, "Empty", -1, &[])?;
    harness.restart(2 * HOUR_MS)?;
    harness.sleep(1_500)?;
    check_eq(
        "producer state 14 hours after its recovery",
        describe_producer(harness, at, pid)?,
        None,
    )?;
    check_expired_id(harness, &txn_producer, &id, &topic)
}

fn check_expired_id(
    harness: &mut BrokerHarness<'_>,
    txn_producer: &TxnProducer,
    id: &str,
    topic: &str,
) -> CheckResult {
    check_eq(
        "error code of DescribeTransactions for an expired transactional id",
        txn_producer.describe(harness)?.error_code,
        TRANSACTIONAL_ID_NOT_FOUND,
    )?;
    harness.expect_code(
        3,
        txn_producer.add_partitions_request(topic, &[0]),
        INVALID_PRODUCER_ID_MAPPING,
    )?;
    harness.maybe_restart()?;
    let next = TxnProducer::new(harness, id, TIMEOUT_MS)?;
    check_that(
        "an expired transactional id must get a new producer id with epoch 0",
        next.pid != txn_producer.pid && next.epoch == 0,
    )
}
