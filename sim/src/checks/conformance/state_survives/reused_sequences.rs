//! The responses to classic batches with a used sequence, as `docs/manual/protections.md` specifies
//! them, before and after every transition.

use serde_json::{Value, json};
use verdict_core::batch::BatchBuilder;

use super::json::{error_code, field, from_bytes, int};
use super::topics::{Partition, create_with, list_offsets};
use super::transactions::{IDS, Producer, request_of};
use super::{CheckResult, Run, check_code, check_eq, check_that, transitions};
use crate::faults::choices::one_of;

const OUT_OF_ORDER_SEQUENCE_NUMBER: i64 = 45;
const UNKNOWN_PRODUCER_ID: i64 = 59;
/// The number of batches that a partition remembers of each producer.
const WINDOW: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Open,
    Committed,
    Aborted,
}

const OUTCOMES: [Outcome; 2] = [Outcome::Committed, Outcome::Aborted];

/// What a batch consists of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Content {
    sequence: i32,
    records: i32,
    /// The key and the value of the last record are derived from this.
    value: u8,
}

#[derive(Clone, Copy, Debug)]
struct StoredBatch {
    content: Content,
    offset: i64,
    outcome: Outcome,
}

#[derive(Debug, Default)]
struct Writer {
    id: &'static str,
    producer: Producer,
    next_sequence: i32,
    is_open: bool,
    /// Whether it has aborted with this epoch.
    has_aborted: bool,
    /// Whether the broker has restarted since the producer first wrote, and cannot rule out an abort.
    is_recovered: bool,
    batches: Vec<StoredBatch>,
}

struct Log {
    at: Partition,
    start: i64,
}

pub(super) fn check(run: &mut Run<'_>) -> CheckResult {
    let checks_tail = run.one_in(3);
    if checks_tail {
        // A checkpoint at a random time would shorten the tail that a recovery replays.
        run.config.verdict_checkpoint_interval_ms = 60_000;
        transitions::crash(run)?;
    }
    let codec = run.pick(&["producer", "producer", "lz4"]);
    let mut log = Log { at: create_with(run, "reused", &[("compression.type", codec)])?, start: 0 };
    let mut writers = Vec::new();
    for id in run.some(IDS.into()) {
        let mut writer = Writer { id, ..Writer::default() };
        writer.init(run)?;
        writers.push(writer);
    }
    if checks_tail {
        check_first_batch_in_the_tail(run, &mut log, &mut writers)?;
    }
    for _ in 0..50 {
        let index = run.below(writers.len() as i64) as usize;
        let writer = &mut writers[index];
        one_of! { |sum| run.below(sum);
            weight 12 => writer.append(run, &log)?,
            weight 16 => writer.reuse_sequence(run, &log)?,
            weight 8 => writer.end(run, run.pick(&OUTCOMES))?,
            weight 1 => writer.init(run)?,
            weight 2 => log.delete_records(run)?,
            weight 2 => {
                transitions::apply(run, &mut Vec::new())?;
                writers.iter_mut().for_each(|writer| writer.on_recovery(&log));
            },
        }
    }
    check_ids_of_copies(run)
}

/// Checks that a recovery keeps the checksum of the first batch after an abort, if it replays both.
fn check_first_batch_in_the_tail(
    run: &mut Run<'_>,
    log: &mut Log,
    writers: &mut [Writer],
) -> CheckResult {
    let writer = &mut writers[0];
    writer.append(run, log)?;
    writer.end(run, Outcome::Aborted)?;
    writer.append(run, log)?;
    transitions::crash(run)?;
    let end = log.end(run, false)?;
    log.delete_before(run, end)?;
    let stored = writer.batches.last().expect("a batch was appended").content;
    let other = Content { value: stored.value ^ 1, ..stored };
    check_code("Produce with other records", &writer.send(run, log, other)?, UNKNOWN_PRODUCER_ID)?;
    check_code("a retry of a deleted batch", &writer.send(run, log, stored)?, 0)?;
    writers.iter_mut().for_each(|writer| writer.on_recovery(log));
    Ok(())
}

/// Checks that two brokers that start from the same data give out different producer ids.
fn check_ids_of_copies(run: &mut Run<'_>) -> CheckResult {
    let mut first_id = |run: &mut Run<'_>| {
        transitions::crash(run)?;
        let request = json!({"producer_id": -1, "producer_epoch": -1});
        Ok(Producer::of(&run.call("InitProducerId", 0, &request)?).id)
    };
    let survivor = run.on_copy(&mut first_id)?;
    check_that("a restored broker reuses no producer id", first_id(run)? != survivor)
}

impl Log {
    fn end(&self, run: &mut Run<'_>, is_stable: bool) -> CheckResult<i64> {
        let response = run.call("ListOffsets", 2, &list_offsets(&self.at, -1, is_stable))?;
        Ok(int(field(&response, "offset")))
    }

    fn delete_records(&mut self, run: &mut Run<'_>) -> CheckResult {
        let end = self.end(run, run.one_in(2))?;
        self.delete_before(run, end - run.below(4))
    }

    fn delete_before(&mut self, run: &mut Run<'_>, offset: i64) -> CheckResult {
        self.start = self.start.max(offset);
        let request = json!({"timeout_ms": 5_000, "topics": {"name": self.at.topic,
            "partitions": {"partition_index": 0, "offset": self.start}}});
        run.call("DeleteRecords", 0, &request).map(drop)
    }
}

impl Writer {
    fn init(&mut self, run: &mut Run<'_>) -> CheckResult {
        let mut request = request_of(self.id, Producer { id: -1, epoch: -1 });
        request["transaction_timeout_ms"] = 900_000.into();
        let producer = Producer::of(&run.call("InitProducerId", 0, &request)?);
        // The abort of an open transaction has an earlier epoch than the new one.
        *self = Self { id: self.id, producer, is_recovered: self.is_recovered, ..Self::default() };
        Ok(())
    }

    fn on_recovery(&mut self, log: &Log) {
        self.is_recovered = true;
        // As in Kafka, a recovery may drop a producer whose batches have all been deleted.
        let is_gone = |last: &StoredBatch| last.offset < log.start && last.outcome != Outcome::Open;
        if self.batches.last().is_some_and(is_gone) {
            self.batches.clear();
        }
    }

    fn send(&mut self, run: &mut Run<'_>, log: &Log, content: Content) -> CheckResult<Value> {
        let Producer { id, epoch } = self.producer;
        if !std::mem::replace(&mut self.is_open, true) {
            let request = json!({"v3_and_below_transactional_id": self.id,
                "v3_and_below_producer_id": id, "v3_and_below_producer_epoch": epoch,
                "v3_and_below_topics": {"name": log.at.topic, "partitions": 0}});
            let response = run.send_at("AddPartitionsToTxn", run.version(0, 3), &request)?;
            check_code("AddPartitionsToTxn", &response, 0)?;
        }
        // KafkaJS gives each retry a new timestamp.
        let timestamp = run.pick(&[1_700_000_000_000, run.broker.now.wall_ms]);
        let mut batch =
            BatchBuilder::new(timestamp).producer(id, epoch, content.sequence).transactional();
        for index in 1..=content.records {
            // Only the last record differs between two batches.
            let value = if index == content.records { content.value } else { 0 };
            batch.push(Some(&[value & 1]), Some(&[value >> 1; 40]), &[]);
        }
        let request = json!({"transactional_id": self.id, "acks": -1, "timeout_ms": 5_000,
            "topic_data": {"name": log.at.topic,
                "partition_data": {"records": from_bytes(batch.build().bytes())}}});
        run.send_at("Produce", run.version(3, 11), &request)
    }

    fn append(&mut self, run: &mut Run<'_>, log: &Log) -> CheckResult {
        let records = 1 + run.below(3) as i32;
        let content = Content { sequence: self.next_sequence, records, value: run.below(4) as u8 };
        let response = self.send(run, log, content)?;
        check_code("Produce with the next sequence", &response, 0)?;
        let offset = int(field(&response, "base_offset"));
        check_eq("log end after a new batch", log.end(run, false)?, offset + i64::from(records))?;
        self.next_sequence += records;
        self.batches.push(StoredBatch { content, offset, outcome: Outcome::Open });
        Ok(())
    }

    fn end(&mut self, run: &mut Run<'_>, outcome: Outcome) -> CheckResult {
        if !std::mem::take(&mut self.is_open) {
            return Ok(());
        }
        let mut request = request_of(self.id, self.producer);
        request["committed"] = (outcome == Outcome::Committed).into();
        check_code("EndTxn", &run.send_at("EndTxn", run.version(0, 4), &request)?, 0)?;
        self.has_aborted |= outcome == Outcome::Aborted;
        for batch in self.batches.iter_mut().filter(|batch| batch.outcome == Outcome::Open) {
            batch.outcome = outcome;
        }
        run.broker.pass_ms(50)
    }

    fn reuse_sequence(&mut self, run: &mut Run<'_>, log: &Log) -> CheckResult {
        let age = run.pick(&[0, 0, 0, 1, 1, 2, 3, 4, WINDOW]);
        let Some(&stored) = self.batches.iter().rev().nth(age) else { return Ok(()) };
        let mut content = stored.content;
        one_of! { |sum| run.below(sum);
            weight 2 => {},
            weight 3 => content.value ^= run.pick(&[1, 2]),
            weight 1 => content.records += 1,
            weight 1 => content.sequence += content.records - 1,
        }
        let end = log.end(run, false)?;
        let response = self.send(run, log, content)?;
        let allowed = if age < WINDOW {
            self.allowed_codes(log, stored, content)
        } else {
            vec![OUT_OF_ORDER_SEQUENCE_NUMBER]
        };
        let code = error_code(&response);
        let rule = format!(
            "{content:?} gets one of {allowed:?}, not {code}, with the log start offset {} and {self:?}",
            log.start
        );
        check_that(&rule, allowed.contains(&code))?;
        if code == 0 {
            check_eq("offset of a duplicate", int(field(&response, "base_offset")), stored.offset)?;
        }
        check_eq("log end after a used sequence", log.end(run, false)?, end)?;
        // As in Kafka, no later sequence can begin the transaction once this one has been verified.
        if self.batches.iter().all(|batch| batch.outcome != Outcome::Open) {
            self.end(run, run.pick(&OUTCOMES))?;
        }
        Ok(())
    }

    fn allowed_codes(&self, log: &Log, stored: StoredBatch, content: Content) -> Vec<i64> {
        let has_same_range = (content.sequence, content.records)
            == (stored.content.sequence, stored.content.records);
        let of_kafka = if has_same_range { 0 } else { OUT_OF_ORDER_SEQUENCE_NUMBER };
        let is_deleted = stored.offset + i64::from(stored.content.records) <= log.start;
        let is_first =
            self.batches.iter().find(|batch| batch.outcome == Outcome::Open).map(|it| it.offset)
                == Some(stored.offset);
        let is_suspect = match stored.outcome {
            Outcome::Aborted => return vec![UNKNOWN_PRODUCER_ID],
            Outcome::Committed => is_deleted,
            // Only the checksum of the first batch outlasts a deletion, and a recovery may drop it.
            Outcome::Open if is_deleted && has_same_range && content != stored.content => {
                if is_first && self.is_recovered {
                    return vec![UNKNOWN_PRODUCER_ID, of_kafka];
                }
                is_first
            }
            Outcome::Open => content != stored.content,
        };
        if is_suspect && self.has_aborted {
            vec![UNKNOWN_PRODUCER_ID]
        } else if is_suspect && self.is_recovered {
            vec![UNKNOWN_PRODUCER_ID, of_kafka]
        } else {
            vec![of_kafka]
        }
    }
}
