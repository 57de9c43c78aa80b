//! A model of a compacted log whose timestamps are out of order.

use bytes::Bytes;
use verdict_collections::ChunkMap;
use verdict_core::batch::{self, BatchBuilder};

use super::json::{field, int};
use super::reconfigured::Setting;
use super::topics::{Partition, create_with, list_offsets, send_batch};
use super::{
    CheckResult, Run, check_code, check_eq, check_that, describe, failure, reconfigured,
    transitions,
};

const LAG_MS: i64 = 1_500;
const TOMBSTONE_MS: i64 = 4_000;
const SEGMENT_MS: i64 = 900;
/// The most that a timestamp may differ from the broker's clock.
const SKEW_MS: i64 = 2_000;
const INVALID_TIMESTAMP: i64 = 32;

#[derive(Clone, Debug, PartialEq)]
struct Record {
    key: Bytes,
    value: Option<Bytes>,
    timestamp: i64,
}

/// Records by offset.
type Records = ChunkMap<i64, Record>;

/// Checks that compaction removes what its settings allow and nothing else, and that lookups by
/// timestamp agree with the remaining records.
pub(super) fn check(run: &mut Run<'_>) -> CheckResult {
    run.config.log_cleaner_dedupe_buffer_size = run.pick(&[1 << 20, 60, 120]);
    transitions::crash(run)?;
    let at =
        create_with(run, "table", &[("index.interval.bytes", run.pick(&["4096", "0", "200"]))])?;
    let settings = [
        Setting::new("cleanup.policy", &"compact", &["delete", "compact,delete"]),
        Setting::new("min.cleanable.dirty.ratio", &0, &["1"]),
        Setting::new("min.compaction.lag.ms", &LAG_MS, &["0", "9000000"]),
        Setting::new("delete.retention.ms", &TOMBSTONE_MS, &["0", "9000000"]),
        Setting::new("segment.ms", &SEGMENT_MS, &["9000000"]),
        Setting::new("message.timestamp.before.max.ms", &SKEW_MS, &["1", "9000000"]),
        Setting::new("message.timestamp.after.max.ms", &SKEW_MS, &["1", "9000000"]),
        Setting::new("compression.type", &run.pick(&["producer", "lz4"]), &["snappy"]),
    ];
    reconfigured::topic(run, at.topic, &settings)?;
    let mut written = Records::new();
    for _ in 0..20 + run.below(30) {
        append(run, &at, &mut written)?;
        run.broker.pass_ms(run.pick(&[1, 100, 400, 700]))?;
        if run.one_in(15) {
            transitions::apply(run, &mut Vec::new())?;
        }
        if run.one_in(3) {
            check_log(run, &at, &written)?;
        }
    }
    // A bucket's records are compacted only after they have left the journal.
    if run.broker.node.view().is_in_bucket() {
        return Ok(());
    }
    let closed_end = written.len() as i64;
    run.broker.pass_ms(2 * SKEW_MS as u64)?;
    while written.len() as i64 == closed_end {
        append(run, &at, &mut written)?;
    }
    run.broker.pass_ms(20_000)?;
    let mut closed = check_log(run, &at, &written)?;
    closed.retain(|offset, _| *offset < closed_end);
    check_eq(
        "records in the closed segments, against their keys",
        closed.len(),
        latest(&closed).len(),
    )
}

fn append(run: &mut Run<'_>, at: &Partition, written: &mut Records) -> CheckResult {
    let now_ms = run.broker.now.wall_ms;
    let mut batch = BatchBuilder::new(now_ms);
    let mut records = Vec::new();
    for _ in 0..=run.below(4) {
        let skew =
            if run.one_in(30) { run.pick(&[-SKEW_MS - 1, SKEW_MS + 1]) } else { -run.below(300) };
        let record = Record {
            key: run.below(12).to_string().into(),
            value: if run.one_in(5) { None } else { Some(format!("{now_ms:300}").into()) },
            timestamp: now_ms + skew,
        };
        batch = batch.at(record.timestamp);
        batch.push(Some(&record.key), record.value.as_deref(), &[]);
        records.push(record);
    }
    let response = send_batch(run, at, &batch.build())?;
    if records.iter().any(|record| (record.timestamp - now_ms).abs() > SKEW_MS) {
        return check_code("Produce", &response, INVALID_TIMESTAMP);
    }
    written.extend((written.len() as i64..).zip(records));
    check_code("Produce", &response, 0)
}

fn read(run: &mut Run<'_>, at: &Partition) -> CheckResult<Records> {
    let mut records = Records::new();
    for batch in describe::read(run, at, false)? {
        let header = batch.header();
        for record in batch::records(&batch) {
            let record = record.map_err(failure)?;
            let offset = header.base_offset + i64::from(record.offset_delta);
            let key = record.key.unwrap_or_default();
            records
                .insert(offset, Record { key, value: record.value, timestamp: record.timestamp });
        }
    }
    Ok(records)
}

/// Returns the last offset of each key.
fn latest(records: &Records) -> ChunkMap<Bytes, i64> {
    records.iter().map(|(offset, record)| (record.key.clone(), *offset)).collect()
}

fn check_log(run: &mut Run<'_>, at: &Partition, written: &Records) -> CheckResult<Records> {
    let kept = read(run, at)?;
    let latest_written = latest(written);
    let latest_kept = latest(&kept);
    for (offset, record) in &kept {
        check_eq("a compacted record", Some(record), written.get(offset))?;
    }
    for (offset, record) in written.iter().filter(|(offset, _)| !kept.contains_key(offset)) {
        let age_ms = run.broker.now.wall_ms - record.timestamp;
        check_that("a record is kept for min.compaction.lag.ms", age_ms >= LAG_MS)?;
        if latest_written[&record.key] == *offset {
            check_that("the latest value of a key is kept", record.value.is_none())?;
            check_that(
                "a tombstone is kept for delete.retention.ms",
                age_ms >= LAG_MS + TOMBSTONE_MS,
            )?;
            check_eq("a value that outlasts its tombstone", latest_kept.get(&record.key), None)?;
        }
    }
    let timestamps: Vec<i64> = written.values().map(|record| record.timestamp).collect();
    for _ in 0..timestamps.len().min(6) {
        let timestamp = run.pick(&timestamps) + run.pick(&[0, 0, 1]);
        let response = run.call("ListOffsets", 1, &list_offsets(at, timestamp, false))?;
        let expected = kept.iter().find(|(_, record)| record.timestamp >= timestamp);
        let what = format!("the offset for timestamp {timestamp}");
        check_eq(
            &what,
            int(field(&response, "offset")),
            expected.map_or(-1, |(offset, _)| *offset),
        )?;
    }
    Ok(kept)
}
