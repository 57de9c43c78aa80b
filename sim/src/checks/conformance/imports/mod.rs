//! Checks the import of Apache Kafka logs, from a directory in any state or by fetching. The result
//! must equal what a clean shutdown would have left, and a store must start on it without reading a
//! segment.

mod by_fetch;
mod kafka_log;
mod verify;

use std::cell::RefCell;

use bytes::Bytes;
use verdict_core::batch::BatchHeader;
use verdict_core::store::import::{ImportError, KafkaLog, LogFolder, describe};
use verdict_core::types::{PartitionId, TopicId, TopicPartition};

use self::verify::check_imported;
use super::files::{ParsedBatch, ParsedSegment, file_name};
use super::harness::check_eq;
use super::{CheckFailure, CheckResult};
use crate::env::Env;
use crate::env::disk::LogDirCopy;
use crate::faults::choices::{Choices, Label, one_of};

/// A reason to reject a log.
#[derive(Clone, Copy)]
enum Defect {
    SwapFile,
    OldFormat,
    DuplicateBatch { missing_bytes: usize },
}

fn pick(env: &mut Env, n: u32) -> u32 {
    env.choices.below(Label::Exam, n)
}

/// Imports one random log by each method.
pub(super) fn import_log(env: &mut Env) -> CheckResult {
    let segments = kafka_log::draw(env);
    let end = kafka_log::end_offset(&segments) as u32;
    let log = KafkaLog {
        id: PartitionId { topic_id: TopicId(u128::MAX / u128::from(end + 2)), partition: 3 },
        topic: TopicPartition::new("of-kafka", 3),
        log_start: i64::from(pick(env, 2) * pick(env, end + 1)),
        clean_end: pick(env, end + 1).checked_sub(1).map(i64::from),
        recovery_point: None,
    };
    let dir = kafka_log::log_dir(&segments);
    let context =
        |method: &'static str| move |CheckFailure(what)| CheckFailure(format!("{method}: {what}"));
    check_after_clean_shutdown(env, &log, &segments, dir.clone())
        .map_err(context("after a clean shutdown"))?;
    check_rejection(env, &log, &segments, dir.clone()).map_err(context("invalid source"))?;
    by_fetch::check_import_by_fetch(env, &log, &segments).map_err(context("by fetching"))?;
    check_after_crash(env, log, segments, dir).map_err(context("after a crash"))
}

/// A log directory that records the positions from which batches are read.
struct ReadTrackingDir<'a>(&'a LogDirCopy, RefCell<Vec<(String, u64)>>);

impl LogFolder for ReadTrackingDir<'_> {
    type Error = String;

    fn names(&self) -> Result<Vec<String>, String> {
        self.0.names()
    }

    fn length(&self, name: &str) -> Result<u64, String> {
        self.0.length(name)
    }

    fn read(&self, name: &str, position: u64, length: u32) -> Result<Bytes, String> {
        if name.ends_with(".log") && length as usize > BatchHeader::LENGTH {
            self.1.borrow_mut().push((name.to_owned(), position));
        }
        self.0.read(name, position, length)
    }
}

fn import_failure(error: ImportError) -> CheckFailure {
    CheckFailure(format!("import failed: {error}"))
}

/// Checks that only the last few batches of a cleanly closed log are read, and that invalid indexes
/// are rebuilt.
fn check_after_clean_shutdown(
    env: &mut Env,
    log: &KafkaLog,
    segments: &[ParsedSegment],
    mut dir: LogDirCopy,
) -> CheckResult {
    let tracked = ReadTrackingDir(&dir, RefCell::default());
    describe(log, &tracked).map_err(import_failure)?;
    let last = segments.last().map_or(0, |last| last.base);
    let indexed = dir.bytes(&file_name(last, "index")).last_chunk().copied().unwrap_or_default();
    let expected = vec![(file_name(last, "log"), u32::from_be_bytes(indexed).into())];
    check_eq("segment positions that the import read", tracked.1.into_inner(), expected)?;
    for segment in segments {
        let beyond = [[0; 4], (segment.size() as u32).to_be_bytes()].concat();
        let index = dir.bytes(&file_name(segment.base, "index"));
        let again = index[index.len().saturating_sub(8)..].to_vec();
        one_of! { |sum| pick(env, sum);
            weight 3 => {},
            weight 1 => drop(dir.0.remove(&file_name(segment.base, "timeindex"))),
            weight 1 => dir.append(file_name(segment.base, "timeindex"), &[0; 5]),
            weight 1 => dir.append(file_name(segment.base, "index"), &[0; 3]),
            weight 1 => dir.append(file_name(segment.base, "index"), &[0; 8]),
            weight 1 => dir.append(file_name(segment.base, "index"), &beyond),
            weight 1 => dir.append(file_name(segment.base, "index"), &again),
        }
    }
    if pick(env, 2) == 1 {
        dir.append(file_name(kafka_log::end_offset(segments), "snapshot"), &[1]);
    }
    let imported = describe(log, &dir).map_err(import_failure)?;
    check_imported(env, log, segments, &dir, imported)
}

/// Checks that all files from the recovery point on are revalidated, and that the log is truncated
/// before a torn batch.
fn check_after_crash(
    env: &mut Env,
    mut log: KafkaLog,
    mut segments: Vec<ParsedSegment>,
    mut dir: LogDirCopy,
) -> CheckResult {
    let first = segments.partition_point(|segment| segment.base <= log.log_start) - 1;
    let first_unflushed = first + pick(env, (segments.len() - first) as u32) as usize;
    log.recovery_point = Some(segments[first_unflushed].base);
    for segment in &segments[first_unflushed..] {
        dir.append(file_name(segment.base, "timeindex"), &[0; 12]);
        dir.0.remove(&file_name(segment.base, "txnindex"));
    }
    let torn = first_unflushed + pick(env, (segments.len() - first_unflushed) as u32 + 1) as usize;
    if let Some(segment) = segments.get_mut(torn) {
        let lost = segment.batches.split_off(pick(env, segment.batches.len() as u32) as usize);
        let rest = match pick(env, 3) {
            0 => &lost[0].bytes[..20],
            1 => &lost[0].bytes[..70],
            _ => &[0; 100],
        };
        dir.0.insert(file_name(segment.base, "log"), [&segment.bytes(), rest].concat().into());
        segments.truncate(torn + 1);
    }
    let imported = describe(&log, &dir).map_err(import_failure)?;
    if kafka_log::end_offset(&segments) < log.log_start {
        let actual = (imported.log_start, imported.log_end, imported.segments.len());
        return check_eq(
            "start, end and segment count of a log truncated below its start offset",
            actual,
            (log.log_start, log.log_start, 0),
        );
    }
    check_imported(env, &log, &segments, &dir, imported)
}

/// Checks that a log that cannot be imported completely is rejected with the right error.
fn check_rejection(
    env: &mut Env,
    log: &KafkaLog,
    segments: &[ParsedSegment],
    mut dir: LogDirCopy,
) -> CheckResult {
    let Some(last) = segments.last() else { return Ok(()) };
    let file = file_name(last.base, "log");
    let defects = [
        (1, Defect::SwapFile),
        (1, Defect::OldFormat),
        (1, Defect::DuplicateBatch { missing_bytes: 0 }),
        (1, Defect::DuplicateBatch { missing_bytes: 1 }),
    ];
    let expected = match env.choices.weighted(Label::Exam, &defects) {
        Defect::SwapFile => {
            dir.append(format!("{file}.swap"), &[]);
            ImportError::Unfinished
        }
        Defect::OldFormat => {
            let mut old = last.batches.first().map_or(Vec::new(), |first| first.bytes.to_vec());
            old[16] = pick(env, 2) as u8;
            dir.append(file.clone(), &old);
            ImportError::OldFormat(file)
        }
        Defect::DuplicateBatch { missing_bytes } => {
            let size = last.batches.first().map_or(0, ParsedBatch::size) as usize;
            dir.append(file.clone(), &last.bytes()[..size - missing_bytes]);
            ImportError::Damaged { name: file, position: last.size() }
        }
    };
    check_eq("import error", describe(log, &dir).err(), Some(expected))
}
