//! Logs: Fetch and ListOffsets find every record, and deletion removes exactly the expected
//! records.

use kacrab_protocol::generated as k;
use verdict_core::wire::{Request, Response};

use super::dynamic_config::{TOPIC, alter_config};
use super::harness::{check_eq, check_that, request};
use super::request_helpers::{TopicPartitionRef, create, produce, text};
use super::{BrokerHarness, CheckFailure, CheckResult, HOUR_MS};
use crate::env::disk::BYSTANDER;
use crate::history::ObservedFetch;
use crate::requests::{delete_topic, fetch_data, fetch_partition};
use crate::workloads::client::error_codes::{
    INVALID_TIMESTAMP, NONE, NOT_ENOUGH_REPLICAS, OFFSET_OUT_OF_RANGE,
    OUT_OF_ORDER_SEQUENCE_NUMBER, POLICY_VIOLATION,
};
use crate::workloads::client::records::{BatchProducer, NO_PRODUCER};
use crate::workloads::read_fetch;

/// A produced batch: its base offset, timestamp and record ids.
#[derive(Clone, Debug)]
struct ProducedBatch {
    base: i64,
    at_ms: i64,
    apps: Vec<u64>,
}

impl ProducedBatch {
    fn end_offset(&self) -> i64 {
        self.base + self.apps.len() as i64
    }
}

fn fetch(at: TopicPartitionRef<'_>, from: i64, max: i32, committed: bool) -> Request {
    let TopicPartitionRef { topic, partition } = at;
    Request::Fetch(fetch_data(
        committed.into(),
        max,
        [(text(topic), vec![fetch_partition(partition, from, max)])],
    ))
}

/// Fetches from the given offset.
pub(super) fn read(
    harness: &mut BrokerHarness<'_>,
    at: TopicPartitionRef<'_>,
    from: i64,
    max: i32,
    committed: bool,
) -> CheckResult<ObservedFetch> {
    let actual = harness.request(12, fetch(at, from, max, committed))?;
    match read_fetch(&actual, from, committed, 0) {
        Ok(Some(fetch)) => Ok(fetch),
        other => Err(CheckFailure(format!(
            "failed to parse the Fetch response from offset {from}: {other:?}, {actual:?}"
        ))),
    }
}

/// Sends ListOffsets and returns the result for the partition.
pub(super) fn list_offset(
    harness: &mut BrokerHarness<'_>,
    at: TopicPartitionRef<'_>,
    timestamp: i64,
    committed: bool,
) -> CheckResult<k::list_offsets_response::ListOffsetsPartitionResponse> {
    let TopicPartitionRef { topic, partition } = at;
    let request = crate::requests::list(topic, partition, timestamp, committed);
    let Response::ListOffsets(mut actual) = harness.request(7, request)? else {
        return Err(CheckFailure("expected a ListOffsets response".to_owned()));
    };
    let actual = actual.topics.pop().and_then(|mut topic| topic.partitions.pop());
    let actual = actual
        .ok_or_else(|| CheckFailure("ListOffsets response contains no partition".to_owned()))?;
    check_eq("error code of ListOffsets", actual.error_code, 0)?;
    Ok(actual)
}

/// Returns the leader epoch of the batch that contains the offset.
fn epoch_at(
    harness: &mut BrokerHarness<'_>,
    at: TopicPartitionRef<'_>,
    offset: i64,
) -> CheckResult<i32> {
    let fetched = read(harness, at, offset, 1, false)?;
    fetched
        .batches
        .first()
        .map(|batch| batch.leader_epoch)
        .ok_or_else(|| CheckFailure("Fetch response contains no batch".to_owned()))
}

/// Produces batches of various sizes, with occasional broker crashes in between.
fn write(
    harness: &mut BrokerHarness<'_>,
    at: TopicPartitionRef<'_>,
    count: u32,
) -> CheckResult<Vec<ProducedBatch>> {
    let now_ms = harness.wall_ms();
    let mut log: Vec<ProducedBatch> = Vec::new();
    for nth in 0..count {
        let base = log.last().map_or(0, ProducedBatch::end_offset);
        let apps: Vec<u64> = (0..=u64::from(harness.pick(4))).map(|app| app + 1_000).collect();
        // Timestamps are distinct and mostly increasing.
        let at_ms = now_ms - 100_000 + i64::from(nth) * 1_000 - i64::from(harness.pick(3)) * 1_700;
        // A batch must fit in the smallest possible segment.
        let pad = [0, 40, 90][harness.pick(3) as usize];
        let actual = harness.request(11, produce(None, at, NO_PRODUCER, at_ms, &apps, pad))?;
        let Response::Produce(actual) = actual else {
            return Err(CheckFailure("expected a Produce response".to_owned()));
        };
        let actual = &actual.responses[0].partition_responses[0];
        check_eq(
            "error code and base offset of Produce",
            (actual.error_code, actual.base_offset),
            (0, base),
        )?;
        log.push(ProducedBatch { base, at_ms, apps });
        if harness.pick(12) == 11 {
            harness.restart(10)?;
        }
    }
    Ok(log)
}

/// Checks that a fetch of any size returns the batch that contains the offset, followed by the next
/// ones in order.
fn check_fetch(
    harness: &mut BrokerHarness<'_>,
    at: TopicPartitionRef<'_>,
    log: &[ProducedBatch],
    from: i64,
) -> CheckResult {
    let max = [1, 150, 1_000, 20_000][harness.pick(4) as usize];
    let actual = read(harness, at, from, max, uses_read_committed(from))?;
    let end = log.last().map_or(0, ProducedBatch::end_offset);
    check_eq(
        "high watermark and last stable offset",
        (actual.high_watermark, actual.last_stable),
        (end, end),
    )?;
    let mut expected = log.iter().filter(|batch| batch.end_offset() > from);
    if from < end {
        check_that(
            "a fetch below the log end offset must return a batch",
            !actual.batches.is_empty(),
        )?;
    }
    for batch in &actual.batches {
        let expected = expected.next().map(|expected| (expected.base, expected.apps.clone()));
        check_eq(
            "base offset and records of a fetched batch",
            Some((batch.base, batch.apps.clone())),
            expected,
        )?;
    }
    Ok(())
}

const fn uses_read_committed(from: i64) -> bool {
    from % 2 == 0
}

/// Checks that Fetch and ListOffsets find every record, by offset and by timestamp.
pub(super) fn fetch_and_list_offsets(harness: &mut BrokerHarness<'_>) -> CheckResult {
    // Sometimes the topic's name collides with an unknown directory, which must not be modified.
    let topic = if harness.pick(2) == 1 { BYSTANDER.to_owned() } else { harness.name("read") };
    create(harness, &topic, 1, &[("cleanup.policy", "delete"), ("retention.ms", "-1")])?;
    let at = TopicPartitionRef::new(&topic, 0);
    let count = 8 + harness.pick(16);
    let log = write(harness, at, count)?;
    harness.maybe_restart_or_migrate()?;
    let end = log.last().map_or(0, ProducedBatch::end_offset);
    for _ in 0..8 {
        let from = i64::from(harness.pick(end as u32 + 1));
        check_fetch(harness, at, &log, from)?;
    }
    harness.expect_code(12, fetch(at, end + 1, 1_000, false), OFFSET_OUT_OF_RANGE)?;
    for _ in 0..6 {
        let target_ms = log[harness.pick(count) as usize].at_ms + i64::from(harness.pick(3)) - 1;
        check_timestamp_lookup(harness, at, &log, target_ms)?;
    }
    let newest = log.iter().rev().max_by_key(|batch| batch.at_ms);
    let newest = newest.map(|batch| (batch.at_ms, batch.base..batch.end_offset()));
    let actual = list_offset(harness, at, -3, false)?;
    let is_newest =
        newest.is_some_and(|(at_ms, of)| actual.timestamp == at_ms && of.contains(&actual.offset));
    check_that(
        &format!(
            "ListOffsets with MAX_TIMESTAMP must return the record with the largest timestamp, got \
         {actual:?}"
        ),
        is_newest,
    )?;
    check_eq("log start offset", list_offset(harness, at, -2, false)?.offset, 0)
}

/// Checks that ListOffsets returns the first record with a timestamp of at least `wanted_ms`.
fn check_timestamp_lookup(
    harness: &mut BrokerHarness<'_>,
    at: TopicPartitionRef<'_>,
    log: &[ProducedBatch],
    target_ms: i64,
) -> CheckResult {
    let actual = list_offset(harness, at, target_ms, false)?;
    let expected = log.iter().find(|batch| batch.at_ms >= target_ms);
    let expected = expected.map_or((-1, -1), |batch| (batch.base, batch.at_ms));
    check_eq(
        &format!("offset and timestamp from ListOffsets for timestamp {target_ms}"),
        (actual.offset, actual.timestamp),
        expected,
    )?;
    let epoch = if expected.0 < 0 { -1 } else { epoch_at(harness, at, expected.0)? };
    check_eq("leader epoch from ListOffsets", actual.leader_epoch, epoch)
}

/// Fifty hours.
const RETENTION_MS: &str = "180000000";

/// Checks that DeleteRecords and retention delete exactly the expected records.
pub(super) fn deletion_and_retention(harness: &mut BrokerHarness<'_>) -> CheckResult {
    let topic = harness.name("kept");
    let days = ("retention.ms", RETENTION_MS);
    let configs = [("cleanup.policy", "delete"), days, ("message.timestamp.type", "CreateTime")];
    create(harness, &topic, 1, &configs)?;
    let at = TopicPartitionRef::new(&topic, 0);
    let count = 6 + harness.pick(10);
    let log = write(harness, at, count)?;
    let end = log.last().map_or(0, ProducedBatch::end_offset);
    let start = i64::from(harness.pick(end as u32 + 1));
    check_deletion_protection(harness, at, end)?;
    let low = delete_to(harness, at, start)?;
    check_eq("low watermark of DeleteRecords", low, start)?;
    harness.expect_code(2, delete_records_request(at, end + 1), OFFSET_OUT_OF_RANGE)?;
    harness.maybe_restart_or_migrate()?;
    check_eq(
        "log start offset after DeleteRecords",
        list_offset(harness, at, -2, false)?.offset,
        start,
    )?;
    if start > 0 {
        harness.expect_code(12, fetch(at, start - 1, 1_000, false), OFFSET_OUT_OF_RANGE)?;
    }
    check_fetch(harness, at, &log, start)?;
    harness.restart(48 * HOUR_MS)?;
    harness.sleep(1_500)?;
    check_eq(
        "log start offset after 48 hours, with a retention of 50 hours",
        list_offset(harness, at, -2, false)?.offset,
        start,
    )?;
    harness.restart(3 * HOUR_MS)?;
    harness.sleep(1_500)?;
    check_eq(
        "log start offset after 51 hours, with a retention of 50 hours",
        list_offset(harness, at, -2, false)?.offset,
        end,
    )?;
    check_eq("log end offset after retention", list_offset(harness, at, -1, false)?.offset, end)?;
    let actual = harness.request(11, produce(None, at, NO_PRODUCER, harness.wall_ms(), &[1], 0))?;
    let Response::Produce(actual) = actual else {
        return Err(CheckFailure("expected a Produce response".to_owned()));
    };
    let actual = &actual.responses[0].partition_responses[0];
    check_eq(
        "base offset and log start offset of Produce after retention",
        (actual.base_offset, actual.log_start_offset),
        (end, end),
    )
}

/// Checks that a protected topic keeps its records, also after a restart or a migration, and then removes the protection.
fn check_deletion_protection(
    harness: &mut BrokerHarness<'_>,
    at: TopicPartitionRef<'_>,
    end: i64,
) -> CheckResult {
    let alter = |harness: &mut BrokerHarness<'_>, name: &str, value: &str, expected: i16| {
        let code = alter_config(harness, TOPIC, at.topic, name, Some(value))?;
        check_eq(&format!("error code of setting {name}={value}"), code, expected)
    };
    alter(harness, "verdict.deletion.protection", "true", NONE)?;
    harness.maybe_restart_or_migrate()?;
    harness.expect_code(5, delete_topic(at.topic), POLICY_VIOLATION)?;
    harness.expect_code(2, delete_records_request(at, end), POLICY_VIOLATION)?;
    alter(harness, "retention.ms", "1", POLICY_VIOLATION)?;
    // A retention of -1 is the longest, and the default of `retention.bytes`.
    alter(harness, "retention.bytes", "1", POLICY_VIOLATION)?;
    alter(harness, "retention.ms", "-1", NONE)?;
    alter(harness, "retention.ms", RETENTION_MS, POLICY_VIOLATION)?;
    alter(harness, "cleanup.policy", "compact", POLICY_VIOLATION)?;
    check_eq(
        "log start offset of a protected topic",
        list_offset(harness, at, -2, false)?.offset,
        0,
    )?;
    alter(harness, "verdict.deletion.protection", "false", NONE)?;
    alter(harness, "retention.ms", RETENTION_MS, NONE)
}

fn delete_records_request(at: TopicPartitionRef<'_>, offset: i64) -> Request {
    let TopicPartitionRef { topic, partition } = at;
    crate::requests::delete_records(topic, partition, offset)
}

fn delete_to(
    harness: &mut BrokerHarness<'_>,
    at: TopicPartitionRef<'_>,
    offset: i64,
) -> CheckResult<i64> {
    match harness.request(2, delete_records_request(at, offset))? {
        Response::DeleteRecords(actual) => {
            let actual = &actual.topics[0].partitions[0];
            check_eq("error code of DeleteRecords", actual.error_code, 0)?;
            Ok(actual.low_watermark)
        }
        other => Err(CheckFailure(format!("expected a DeleteRecords response, got {other:?}"))),
    }
}

/// Deletes and recreates a topic while a producer writes to it. That producer continues with its
/// next sequence, and a new producer must start at 0.
pub(super) fn recreated_topic(harness: &mut BrokerHarness<'_>) -> CheckResult {
    let topic = harness.name("again");
    let (mut pids, mut next) = ([0; 3], 0);
    for pid in &mut pids {
        let request = k::InitProducerIdRequestData {
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        };
        *pid = request!(harness, 4, InitProducerId(request)).producer_id;
    }
    let configs = [("cleanup.policy", "delete"), ("message.timestamp.after.max.ms", "60000")];
    let mut send = |harness: &mut BrokerHarness<'_>,
                    producer: usize,
                    sequence: i32,
                    late_ms: i64,
                    expected: i16| {
        next += 1;
        let writer =
            BatchProducer { pid: pids[producer], epoch: 0, sequence, transactional: false };
        let at_ms = harness.wall_ms() + late_ms;
        harness
            .expect_code(
                11,
                produce(None, TopicPartitionRef::new(&topic, 0), writer, at_ms, &[next], 0),
                expected,
            )
            .map_err(|CheckFailure(what)| {
                CheckFailure(format!("producer {producer}, sequence {sequence}: {what}"))
            })
    };
    create(harness, &topic, 1, &configs)?;
    for sequence in 0..3 {
        send(harness, 0, sequence, 0, NONE)?;
    }
    // A log that has never held a record rejects a batch that arrives out of order.
    super::request_helpers::delete(harness, &topic)?;
    create(harness, &topic, 1, &configs)?;
    send(harness, 1, 1, 0, OUT_OF_ORDER_SEQUENCE_NUMBER)?;
    // After a non-retriable rejection, the next batch does not have to wait for that sequence.
    send(harness, 1, 0, 100_000_000, INVALID_TIMESTAMP)?;
    send(harness, 0, 4, 0, OUT_OF_ORDER_SEQUENCE_NUMBER)?;
    if harness.pick(2) == 1 {
        // These sequences expire after `producer.id.expiration.ms`, like other producer state.
        harness.advance_clock(11 * HOUR_MS);
        harness.sleep(1_000)?;
        send(harness, 1, 2, 0, NOT_ENOUGH_REPLICAS)?;
        harness.advance_clock(2 * HOUR_MS);
        harness.sleep(1_000)?;
        send(harness, 0, 3, 0, OUT_OF_ORDER_SEQUENCE_NUMBER)?;
        send(harness, 1, 1, 0, NOT_ENOUGH_REPLICAS)?;
        return send(harness, 2, 0, 0, NONE);
    }
    send(harness, 1, 1, 0, NONE)?;
    send(harness, 2, 0, 0, NONE)?;
    send(harness, 2, 2, 0, OUT_OF_ORDER_SEQUENCE_NUMBER)
}
