//! Record validation against the topic configuration, producer sequences after a rejected batch,
//! and compaction scheduling.

use kacrab_protocol::generated as k;
use verdict_core::batch::BatchBuilder;
use verdict_core::wire::Response;

use super::desk::{holds, same};
use super::logs::read;
use super::say::{create, delete, produce, produce_bytes};
use super::settings::{TOPIC, change};
use super::transactions::Owner;
use super::{Desk, Graded, HOUR_MS, Wrong};
use crate::clients::records::Writer;

const MINUTE_MS: i64 = 60_000;

/// Checks that the Produce response lists each rejected record with its reason.
pub(super) fn refused(desk: &mut Desk<'_>) -> Graded {
    let (topic, is_compacted) = (desk.name("strict"), desk.pick(3) > 0);
    let settings = [
        ("cleanup.policy", if is_compacted { "compact" } else { "delete" }),
        ("message.timestamp.before.max.ms", "120000"),
        ("message.timestamp.after.max.ms", "120000"),
    ];
    create(desk, &topic, 1, &settings)?;
    for _ in 0..8 {
        let (now_ms, mut right) = (desk.wall_ms(), Vec::new());
        let mut builder = BatchBuilder::new(now_ms);
        for index in 0..2 {
            let minutes = [0, -1, 1, -3, 3][desk.pick(5) as usize];
            let key = (desk.pick(4) < 3).then_some(&b"k"[..]);
            builder = builder.at(now_ms + minutes * MINUTE_MS);
            builder.push(key, Some(b"v"), &[]);
            if is_compacted && key.is_none() {
                right.push((index, "Compacted"));
            } else if minutes.abs() > 2 {
                right.push((index, "Timestamp"));
            }
        }
        let told = send(desk, &topic, builder)?;
        let named = told.record_errors.iter().map(|error| {
            let words = error.batch_index_error_message.as_ref().map_or("", |it| it.as_str());
            (error.batch_index, words.split(' ').next().unwrap_or_default())
        });
        same("record errors in the Produce response", &named.collect(), &right)?;
        let (code, reason) = match right.iter().map(|(_, word)| *word).max() {
            None => (0, ""),
            Some("Timestamp") => (32, "invalid timestamp"),
            Some(_) => (87, "record errors"),
        };
        same("error code of Produce", told.error_code, code)?;
        let words = told.error_message.as_ref().map_or("", |it| it.as_str());
        holds("Produce error message must state the reason", words.contains(reason))?;
    }
    let timeless = BatchBuilder::new(-1).record(Some("k".into()), Some("v".into()), &[]);
    same(
        "error code for a record without a timestamp",
        send(desk, &topic, timeless)?.error_code,
        0,
    )?;
    goes_on(desk)
}

fn send(
    desk: &mut Desk<'_>,
    topic: &str,
    builder: BatchBuilder,
) -> Graded<k::produce_response::PartitionProduceResponse> {
    let told =
        match desk.ask(11, produce_bytes(None, (topic, 0), builder.build().bytes().clone()))? {
            Response::Produce(mut told) => told.responses.pop(),
            _ => None,
        };
    told.and_then(|mut it| it.partition_responses.pop())
        .ok_or_else(|| Wrong("expected a Produce response with one partition".to_owned()))
}

/// Checks that in an empty log a producer can continue after a batch that was permanently rejected,
/// or that was deleted with an earlier topic of the same name.
fn goes_on(desk: &mut Desk<'_>) -> Graded {
    let topic = desk.name("small");
    let pid = Owner::new(desk, &topic, 1_000)?.pid;
    let send = |desk: &mut Desk<'_>, sequence, records: (&[u64], usize), right| {
        let writer = Writer { pid, epoch: 0, sequence, transactional: false };
        desk.code(11, produce(None, (&topic, 0), writer, desk.wall_ms(), records), right)
    };
    let settings = [("cleanup.policy", "delete"), ("max.message.bytes", "200")];
    create(desk, &topic, 1, &settings)?;
    // A batch of two records is too large, so they are resent separately.
    send(desk, 0, (&[1, 2], 200), 10)?;
    send(desk, 2, (&[1], 0), 45)?;
    send(desk, 0, (&[1], 200), 10)?;
    send(desk, 1, (&[1, 2], 0), 0)?;
    delete(desk, &topic)?;
    create(desk, &topic, 1, &settings)?;
    desk.rest(700)?;
    send(desk, 4, (&[1], 0), 45)?;
    let sequence = [3, 1, 9][desk.pick(3) as usize];
    if sequence == 9 {
        // After a restart the broker no longer knows the expected sequence.
        desk.reopen(10)?;
    }
    send(desk, sequence, (&[1], 0), 0)
}

/// Checks that a log is compacted when its configuration requires it, and not earlier.
pub(super) fn cleaned(desk: &mut Desk<'_>) -> Graded {
    let topic = desk.name("cleaned");
    let (ratio, hour) = ("min.cleanable.dirty.ratio", "3600000");
    let (share, lag) = [
        ("1", ("min.compaction.lag.ms", "0")),
        ("1", ("max.compaction.lag.ms", hour)),
        ("0.5", ("min.compaction.lag.ms", hour)),
    ][desk.pick(3) as usize];
    let settings = [("cleanup.policy", "compact"), ("segment.ms", "60000"), (ratio, share), lag];
    create(desk, &topic, 1, &settings)?;
    let nobody = Writer { pid: -1, epoch: -1, sequence: -1, transactional: false };
    for minutes in [4, 4, 0] {
        let at_ms = desk.wall_ms() - minutes * MINUTE_MS;
        desk.code(11, produce(None, (&topic, 0), nobody, at_ms, (&[1], 0)), 0)?;
    }
    let first = |desk: &mut Desk<'_>| -> Graded<Option<i64>> {
        desk.rest(CLEANER_BACKOFF_MS + 100)?;
        Ok(read(desk, (&topic, 0), 0, 1, false)?.batches.first().map(|batch| batch.base))
    };
    same("first offset before compaction is due", first(desk)?, Some(0))?;
    if lag.1 == hour {
        desk.set_clock(HOUR_MS);
    } else {
        same(
            "error code of IncrementalAlterConfigs",
            change(desk, TOPIC, &topic, ratio, Some("0.9"))?,
            0,
        )?;
    }
    // The cleaner may compact other logs first.
    for _ in 0..10 {
        if first(desk)? == Some(1) {
            return Ok(());
        }
    }
    Err(Wrong(format!("log with configuration {settings:?} was not compacted")))
}

/// `log.cleaner.backoff.ms` during conformance checks.
const CLEANER_BACKOFF_MS: u64 = 600;
