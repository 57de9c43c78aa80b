//! Logs: Fetch and ListOffsets find every record, and deletion removes exactly the expected
//! records.

use kacrab_protocol::generated as k;
use verdict_core::wire::{Request, Response};

use super::desk::{holds, request, same};
use super::say::{create, produce, text};
use super::{Desk, Graded, HOUR_MS, Wrong};
use crate::clients::records::Writer;
use crate::clients::{self, read_fetch};
use crate::disk::BYSTANDER;
use crate::history::{Fetch, Part};

type Partition<'a> = (&'a str, i32);

const NOBODY: Writer = Writer { pid: -1, epoch: -1, sequence: -1, transactional: false };

/// A produced batch: its base offset, timestamp and record ids.
#[derive(Clone, Debug)]
struct Written {
    base: i64,
    at_ms: i64,
    apps: Vec<u64>,
}

impl Written {
    fn next(&self) -> i64 {
        self.base + self.apps.len() as i64
    }
}

fn fetch((topic, partition): Partition<'_>, from: i64, max: i32, committed: bool) -> Request {
    let partition = k::fetch_request::FetchPartition {
        partition,
        current_leader_epoch: -1,
        fetch_offset: from,
        last_fetched_epoch: -1,
        log_start_offset: -1,
        partition_max_bytes: max,
        ..Default::default()
    };
    let topic = k::fetch_request::FetchTopic {
        topic: text(topic),
        partitions: vec![partition],
        ..Default::default()
    };
    Request::Fetch(k::FetchRequestData {
        replica_id: -1,
        min_bytes: 0,
        max_bytes: max,
        isolation_level: i8::from(committed),
        session_epoch: -1,
        topics: vec![topic],
        ..Default::default()
    })
}

/// Fetches from the given offset.
pub(super) fn read(
    desk: &mut Desk<'_>,
    at: Partition<'_>,
    from: i64,
    max: i32,
    committed: bool,
) -> Graded<Fetch> {
    let told = desk.ask(12, fetch(at, from, max, committed))?;
    match read_fetch(&told, (at.1 as u16, from, committed), 0) {
        Ok(Some(fetch)) => Ok(fetch),
        other => Err(Wrong(format!(
            "failed to parse the Fetch response from offset {from}: {other:?}, {told:?}"
        ))),
    }
}

/// Sends ListOffsets and returns the result for the partition.
pub(super) fn list(
    desk: &mut Desk<'_>,
    (topic, partition): Partition<'_>,
    timestamp: i64,
    committed: bool,
) -> Graded<k::list_offsets_response::ListOffsetsPartitionResponse> {
    let request = clients::list(topic, partition as Part, timestamp, committed);
    let Response::ListOffsets(mut told) = desk.ask(7, request)? else {
        return Err(Wrong("expected a ListOffsets response".to_owned()));
    };
    let told = told.topics.pop().and_then(|mut topic| topic.partitions.pop());
    let told =
        told.ok_or_else(|| Wrong("ListOffsets response contains no partition".to_owned()))?;
    same("error code of ListOffsets", told.error_code, 0)?;
    Ok(told)
}

/// Returns the leader epoch of the batch that contains the offset.
fn epoch_at(desk: &mut Desk<'_>, at: Partition<'_>, offset: i64) -> Graded<i32> {
    let fetched = read(desk, at, offset, 1, false)?;
    fetched
        .batches
        .first()
        .map(|batch| batch.leader_epoch)
        .ok_or_else(|| Wrong("Fetch response contains no batch".to_owned()))
}

/// Produces batches of various sizes, with occasional broker crashes in between.
fn write(desk: &mut Desk<'_>, at: Partition<'_>, count: u32) -> Graded<Vec<Written>> {
    let now_ms = desk.wall_ms();
    let mut log: Vec<Written> = Vec::new();
    for nth in 0..count {
        let base = log.last().map_or(0, Written::next);
        let apps: Vec<u64> = (0..=u64::from(desk.pick(4))).map(|app| app + 1_000).collect();
        // Timestamps are distinct and mostly increasing.
        let at_ms = now_ms - 100_000 + i64::from(nth) * 1_000 - i64::from(desk.pick(3)) * 1_700;
        // A batch must fit in the smallest possible segment.
        let pad = [0, 40, 90][desk.pick(3) as usize];
        let told = desk.ask(11, produce(None, at, NOBODY, at_ms, (&apps, pad)))?;
        let Response::Produce(told) = told else {
            return Err(Wrong("expected a Produce response".to_owned()));
        };
        let told = &told.responses[0].partition_responses[0];
        same(
            "error code and base offset of Produce",
            (told.error_code, told.base_offset),
            (0, base),
        )?;
        log.push(Written { base, at_ms, apps });
        if desk.pick(12) == 11 {
            desk.reopen(10)?;
        }
    }
    Ok(log)
}

/// Checks that a fetch of any size returns the batch that contains the offset, followed by the next
/// ones in order.
fn is_read(desk: &mut Desk<'_>, at: Partition<'_>, log: &[Written], from: i64) -> Graded {
    let max = [1, 150, 1_000, 20_000][desk.pick(4) as usize];
    let told = read(desk, at, from, max, desk_isolation(from))?;
    let end = log.last().map_or(0, Written::next);
    same(
        "high watermark and last stable offset",
        (told.high_watermark, told.last_stable),
        (end, end),
    )?;
    let mut right = log.iter().filter(|batch| batch.next() > from);
    if from < end {
        holds("a fetch below the log end offset must return a batch", !told.batches.is_empty())?;
    }
    for batch in &told.batches {
        let right = right.next().map(|right| (right.base, right.apps.clone()));
        same(
            "base offset and records of a fetched batch",
            Some((batch.base, batch.apps.clone())),
            right,
        )?;
    }
    Ok(())
}

const fn desk_isolation(from: i64) -> bool {
    from % 2 == 0
}

/// Checks that Fetch and ListOffsets find every record, by offset and by timestamp.
pub(super) fn reading(desk: &mut Desk<'_>) -> Graded {
    // Sometimes the topic's name collides with an unknown directory, which must not be modified.
    let topic = if desk.pick(2) == 1 { BYSTANDER.to_owned() } else { desk.name("read") };
    create(desk, &topic, 1, &[("cleanup.policy", "delete"), ("retention.ms", "-1")])?;
    let at = (topic.as_str(), 0);
    let count = 8 + desk.pick(16);
    let log = write(desk, at, count)?;
    desk.may_move()?;
    let end = log.last().map_or(0, Written::next);
    for _ in 0..8 {
        let from = i64::from(desk.pick(end as u32 + 1));
        is_read(desk, at, &log, from)?;
    }
    desk.code(12, fetch(at, end + 1, 1_000, false), 1)?;
    for _ in 0..6 {
        let wanted = log[desk.pick(count) as usize].at_ms + i64::from(desk.pick(3)) - 1;
        is_listed(desk, at, &log, wanted)?;
    }
    let newest = log.iter().rev().max_by_key(|batch| batch.at_ms);
    let newest = newest.map(|batch| (batch.at_ms, batch.base..batch.next()));
    let told = list(desk, at, -3, false)?;
    let is_it =
        newest.is_some_and(|(at_ms, of)| told.timestamp == at_ms && of.contains(&told.offset));
    holds(
        &format!(
            "ListOffsets with MAX_TIMESTAMP must return the record with the largest timestamp, got \
         {told:?}"
        ),
        is_it,
    )?;
    same("log start offset", list(desk, at, -2, false)?.offset, 0)
}

/// Checks that ListOffsets returns the first record with a timestamp of at least `wanted_ms`.
fn is_listed(desk: &mut Desk<'_>, at: Partition<'_>, log: &[Written], wanted_ms: i64) -> Graded {
    let told = list(desk, at, wanted_ms, false)?;
    let right = log.iter().find(|batch| batch.at_ms >= wanted_ms);
    let right = right.map_or((-1, -1), |batch| (batch.base, batch.at_ms));
    same(
        &format!("offset and timestamp from ListOffsets for timestamp {wanted_ms}"),
        (told.offset, told.timestamp),
        right,
    )?;
    let epoch = if right.0 < 0 { -1 } else { epoch_at(desk, at, right.0)? };
    same("leader epoch from ListOffsets", told.leader_epoch, epoch)
}

/// Checks that DeleteRecords and retention delete exactly the expected records.
pub(super) fn keeping(desk: &mut Desk<'_>) -> Graded {
    let topic = desk.name("kept");
    let days = ("retention.ms", "180000000");
    let settings = [("cleanup.policy", "delete"), days, ("message.timestamp.type", "CreateTime")];
    create(desk, &topic, 1, &settings)?;
    let at = (topic.as_str(), 0);
    let count = 6 + desk.pick(10);
    let log = write(desk, at, count)?;
    let end = log.last().map_or(0, Written::next);
    let start = i64::from(desk.pick(end as u32 + 1));
    let low = delete_to(desk, at, start)?;
    same("low watermark of DeleteRecords", low, start)?;
    desk.code(2, deletion(at, end + 1), 1)?;
    desk.may_move()?;
    same("log start offset after DeleteRecords", list(desk, at, -2, false)?.offset, start)?;
    if start > 0 {
        desk.code(12, fetch(at, start - 1, 1_000, false), 1)?;
    }
    is_read(desk, at, &log, start)?;
    desk.reopen(48 * HOUR_MS)?;
    desk.rest(1_500)?;
    same(
        "log start offset after 48 hours, with a retention of 50 hours",
        list(desk, at, -2, false)?.offset,
        start,
    )?;
    desk.reopen(3 * HOUR_MS)?;
    desk.rest(1_500)?;
    same(
        "log start offset after 51 hours, with a retention of 50 hours",
        list(desk, at, -2, false)?.offset,
        end,
    )?;
    same("log end offset after retention", list(desk, at, -1, false)?.offset, end)?;
    let told = desk.ask(11, produce(None, at, NOBODY, desk.wall_ms(), (&[1], 0)))?;
    let Response::Produce(told) = told else {
        return Err(Wrong("expected a Produce response".to_owned()));
    };
    let told = &told.responses[0].partition_responses[0];
    same(
        "base offset and log start offset of Produce after retention",
        (told.base_offset, told.log_start_offset),
        (end, end),
    )
}

fn deletion((topic, partition): Partition<'_>, offset: i64) -> Request {
    clients::delete_records(topic, partition as Part, offset)
}

fn delete_to(desk: &mut Desk<'_>, at: Partition<'_>, offset: i64) -> Graded<i64> {
    match desk.ask(2, deletion(at, offset))? {
        Response::DeleteRecords(told) => {
            let told = &told.topics[0].partitions[0];
            same("error code of DeleteRecords", told.error_code, 0)?;
            Ok(told.low_watermark)
        }
        other => Err(Wrong(format!("expected a DeleteRecords response, got {other:?}"))),
    }
}

/// Deletes and recreates a topic while a producer writes to it. That producer continues with its
/// next sequence, and a new producer must start at 0.
pub(super) fn again(desk: &mut Desk<'_>) -> Graded {
    let topic = desk.name("again");
    let (mut pids, mut next) = ([0; 3], 0);
    for pid in &mut pids {
        let request = k::InitProducerIdRequestData {
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        };
        *pid = request!(desk, 4, InitProducerId(request)).producer_id;
    }
    let settings = [("cleanup.policy", "delete"), ("message.timestamp.after.max.ms", "60000")];
    let mut send = |desk: &mut Desk<'_>, who: usize, sequence: i32, late_ms: i64, right: i16| {
        next += 1;
        let writer = Writer { pid: pids[who], epoch: 0, sequence, transactional: false };
        let at_ms = desk.wall_ms() + late_ms;
        desk.code(11, produce(None, (&topic, 0), writer, at_ms, (&[next], 0)), right)
            .map_err(|Wrong(what)| Wrong(format!("producer {who}, sequence {sequence}: {what}")))
    };
    create(desk, &topic, 1, &settings)?;
    for sequence in 0..3 {
        send(desk, 0, sequence, 0, 0)?;
    }
    // A log that has never held a record rejects a batch that arrives out of order.
    super::say::delete(desk, &topic)?;
    create(desk, &topic, 1, &settings)?;
    send(desk, 1, 1, 0, 45)?;
    // After a non-retriable rejection, the next batch does not have to wait for that sequence.
    send(desk, 1, 0, 100_000_000, 32)?;
    send(desk, 0, 4, 0, 45)?;
    if desk.pick(2) == 1 {
        // These sequences expire after `producer.id.expiration.ms`, like other producer state.
        desk.set_clock(11 * HOUR_MS);
        desk.rest(1_000)?;
        send(desk, 1, 2, 0, 45)?;
        desk.set_clock(2 * HOUR_MS);
        desk.rest(1_000)?;
        send(desk, 0, 3, 0, 45)?;
        send(desk, 1, 1, 0, 45)?;
        return send(desk, 2, 0, 0, 0);
    }
    send(desk, 1, 1, 0, 0)?;
    send(desk, 2, 0, 0, 0)?;
    send(desk, 2, 2, 0, 45)
}
