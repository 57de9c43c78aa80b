//! Record validation against the topic configuration, producer sequences after a rejected batch,
//! and compaction scheduling.

use kacrab_protocol::generated as k;
use verdict_core::batch::BatchBuilder;
use verdict_core::wire::Response;

use super::dynamic_config::{TOPIC, alter_config};
use super::harness::{check_eq, check_that};
use super::logs::read;
use super::request_helpers::{TopicPartitionRef, create, delete, produce, produce_bytes};
use super::transactions::TxnProducer;
use super::{BrokerHarness, CheckFailure, CheckResult, HOUR_MS};
use crate::workloads::client::error_codes::{
    MESSAGE_TOO_LARGE, NONE, NOT_ENOUGH_REPLICAS, OUT_OF_ORDER_SEQUENCE_NUMBER,
};
use crate::workloads::client::records::{BatchProducer, NO_PRODUCER};

const MINUTE_MS: i64 = 60_000;

/// Checks that the Produce response lists each rejected record with its reason.
pub(super) fn validation(harness: &mut BrokerHarness<'_>) -> CheckResult {
    let topic = harness.name("strict");
    let is_compacted = harness.pick(3) > 0;
    let configs = [
        ("cleanup.policy", if is_compacted { "compact" } else { "delete" }),
        ("message.timestamp.before.max.ms", "120000"),
        ("message.timestamp.after.max.ms", "120000"),
    ];
    create(harness, &topic, 1, &configs)?;
    for _ in 0..8 {
        let now_ms = harness.wall_ms();
        let mut expected = Vec::new();
        let mut builder = BatchBuilder::new(now_ms);
        for index in 0..2 {
            let minutes = [0, -1, 1, -3, 3][harness.pick(5) as usize];
            let key = (harness.pick(4) < 3).then_some(&b"k"[..]);
            builder = builder.at(now_ms + minutes * MINUTE_MS);
            builder.push(key, Some(b"v"), &[]);
            if is_compacted && key.is_none() {
                expected.push((index, "Compacted"));
            } else if minutes.abs() > 2 {
                expected.push((index, "Timestamp"));
            }
        }
        let actual = send(harness, &topic, builder)?;
        let named = actual.record_errors.iter().map(|error| {
            let message = error.batch_index_error_message.as_ref().map_or("", |text| text.as_str());
            (error.batch_index, message.split(' ').next().unwrap_or_default())
        });
        check_eq("record errors in the Produce response", &named.collect(), &expected)?;
        let (code, reason) = match expected.iter().map(|(_, word)| *word).max() {
            None => (0, ""),
            Some("Timestamp") => (32, "invalid timestamp"),
            Some(_) => (87, "record errors"),
        };
        check_eq("error code of Produce", actual.error_code, code)?;
        let message = actual.error_message.as_ref().map_or("", |text| text.as_str());
        check_that("Produce error message must state the reason", message.contains(reason))?;
    }
    let no_timestamp = BatchBuilder::new(-1).record(Some("k".into()), Some("v".into()), &[]);
    check_eq(
        "error code for a record without a timestamp",
        send(harness, &topic, no_timestamp)?.error_code,
        0,
    )?;
    check_sequence_after_rejection(harness)
}

fn send(
    harness: &mut BrokerHarness<'_>,
    topic: &str,
    builder: BatchBuilder,
) -> CheckResult<k::produce_response::PartitionProduceResponse> {
    let actual = match harness.request(
        11,
        produce_bytes(None, TopicPartitionRef::new(topic, 0), builder.build().bytes().clone()),
    )? {
        Response::Produce(mut actual) => actual.responses.pop(),
        _ => None,
    };
    actual
        .and_then(|mut topic| topic.partition_responses.pop())
        .ok_or_else(|| CheckFailure("expected a Produce response with one partition".to_owned()))
}

/// Checks that in an empty log a producer can continue after a batch that was permanently rejected,
/// or that was deleted with an earlier topic of the same name.
fn check_sequence_after_rejection(harness: &mut BrokerHarness<'_>) -> CheckResult {
    let topic = harness.name("small");
    let pid = TxnProducer::new(harness, &topic, 1_000)?.pid;
    let send = |harness: &mut BrokerHarness<'_>, sequence, apps: &[u64], pad, expected| {
        let writer = BatchProducer { pid, epoch: 0, sequence, transactional: false };
        harness.expect_code(
            11,
            produce(None, TopicPartitionRef::new(&topic, 0), writer, harness.wall_ms(), apps, pad),
            expected,
        )
    };
    let configs = [("cleanup.policy", "delete"), ("max.message.bytes", "200")];
    create(harness, &topic, 1, &configs)?;
    // A batch of two records is too large, so they are resent separately.
    send(harness, 0, &[1, 2], 200, MESSAGE_TOO_LARGE)?;
    send(harness, 2, &[1], 0, NOT_ENOUGH_REPLICAS)?;
    send(harness, 0, &[1], 200, MESSAGE_TOO_LARGE)?;
    send(harness, 1, &[1, 2], 0, NONE)?;
    delete(harness, &topic)?;
    create(harness, &topic, 1, &configs)?;
    harness.sleep(700)?;
    send(harness, 4, &[1], 0, OUT_OF_ORDER_SEQUENCE_NUMBER)?;
    let sequence = [3, 1, 9][harness.pick(3) as usize];
    if sequence == 9 {
        // After a restart the broker no longer knows the expected sequence.
        harness.restart(10)?;
    }
    send(harness, sequence, &[1], 0, NONE)
}

/// Checks that a log is compacted when its configuration requires it, and not earlier.
pub(super) fn compaction_schedule(harness: &mut BrokerHarness<'_>) -> CheckResult {
    let topic = harness.name("cleaned");
    let ratio = "min.cleanable.dirty.ratio";
    let hour = "3600000";
    let (dirty_ratio, lag) = [
        ("1", ("min.compaction.lag.ms", "0")),
        ("1", ("max.compaction.lag.ms", hour)),
        ("0.5", ("min.compaction.lag.ms", hour)),
    ][harness.pick(3) as usize];
    let configs =
        [("cleanup.policy", "compact"), ("segment.ms", "60000"), (ratio, dirty_ratio), lag];
    create(harness, &topic, 1, &configs)?;
    for minutes in [4, 4, 0] {
        let at_ms = harness.wall_ms() - minutes * MINUTE_MS;
        harness.expect_code(
            11,
            produce(None, TopicPartitionRef::new(&topic, 0), NO_PRODUCER, at_ms, &[1], 0),
            NONE,
        )?;
    }
    let first = |harness: &mut BrokerHarness<'_>| -> CheckResult<Option<i64>> {
        harness.sleep(CLEANER_BACKOFF_MS + 100)?;
        Ok(read(harness, TopicPartitionRef::new(&topic, 0), 0, 1, false)?
            .batches
            .first()
            .map(|batch| batch.base))
    };
    check_eq("first offset before compaction is due", first(harness)?, Some(0))?;
    if lag.1 == hour {
        harness.advance_clock(HOUR_MS);
    } else {
        check_eq(
            "error code of IncrementalAlterConfigs",
            alter_config(harness, TOPIC, &topic, ratio, Some("0.9"))?,
            0,
        )?;
    }
    // The cleaner may compact other logs first.
    for _ in 0..10 {
        if first(harness)? == Some(1) {
            return Ok(());
        }
    }
    Err(CheckFailure(format!("log with configuration {configs:?} was not compacted")))
}

/// `log.cleaner.backoff.ms` during conformance checks.
const CLEANER_BACKOFF_MS: u64 = 600;
