//! Checks the import of Apache Kafka logs, from a directory in any state or by fetching. The result
//! must equal what a clean shutdown would have left, and a store must start on it without reading a
//! segment.

mod fetched;
mod kafka;
mod result;

use std::cell::RefCell;

use bytes::Bytes;
use verdict_core::batch::BatchHeader;
use verdict_core::store::import::{ImportError, KafkaLog, LogFolder, describe};
use verdict_core::types::{PartitionId, TopicId, TopicPartition};

use self::result::is_taken_over;
use super::desk::same;
use super::files::{Batch, Segment, name};
use super::{Graded, Wrong};
use crate::choices::{Choices, Label};
use crate::disk::Folder;
use crate::world::Env;

fn pick(env: &mut Env, n: u32) -> u32 {
    env.choices.below(Label::Exam, n)
}

/// Imports one random log by each method.
pub(super) fn life(env: &mut Env) -> Graded {
    let all = kafka::draw(env);
    let end = kafka::end(&all) as u32;
    let log = KafkaLog {
        id: PartitionId { topic_id: TopicId(u128::MAX / u128::from(end + 2)), partition: 3 },
        topic: TopicPartition::new("of-kafka", 3),
        log_start: i64::from(pick(env, 2) * pick(env, end + 1)),
        clean_end: pick(env, end + 1).checked_sub(1).map(i64::from),
        recovery_point: None,
    };
    let folder = kafka::folder(&all);
    let by = |way: &'static str| move |Wrong(what)| Wrong(format!("{way}: {what}"));
    stopped(env, &log, &all, folder.clone()).map_err(by("after a clean shutdown"))?;
    refused(env, &log, &all, folder.clone()).map_err(by("invalid source"))?;
    fetched::life(env, &log, &all).map_err(by("by fetching"))?;
    died(env, log, all, folder).map_err(by("after a crash"))
}

/// A log directory that records the positions from which batches are read.
struct Watched<'a>(&'a Folder, RefCell<Vec<(String, u64)>>);

impl LogFolder for Watched<'_> {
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

fn unimported(error: ImportError) -> Wrong {
    Wrong(format!("import failed: {error}"))
}

/// Checks that only the last few batches of a cleanly closed log are read, and that invalid indexes
/// are rebuilt.
fn stopped(env: &mut Env, log: &KafkaLog, all: &[Segment], mut folder: Folder) -> Graded {
    let watched = Watched(&folder, RefCell::default());
    describe(log, &watched).map_err(unimported)?;
    let last = all.last().map_or(0, |last| last.base);
    let indexed = folder.bytes(&name(last, "index")).last_chunk().copied().unwrap_or_default();
    let right = vec![(name(last, "log"), u32::from_be_bytes(indexed).into())];
    same("segment positions that the import read", watched.1.into_inner(), right)?;
    for segment in all {
        let beyond = [[0; 4], (segment.size() as u32).to_be_bytes()].concat();
        let index = folder.bytes(&name(segment.base, "index"));
        let again = index[index.len().saturating_sub(8)..].to_vec();
        match pick(env, 9) {
            3 => drop(folder.0.remove(&name(segment.base, "timeindex"))),
            4 => folder.append(name(segment.base, "timeindex"), &[0; 5]),
            5 => folder.append(name(segment.base, "index"), &[0; 3]),
            6 => folder.append(name(segment.base, "index"), &[0; 8]),
            7 => folder.append(name(segment.base, "index"), &beyond),
            8 => folder.append(name(segment.base, "index"), &again),
            _ => {}
        }
    }
    if pick(env, 2) == 1 {
        folder.append(name(kafka::end(all), "snapshot"), &[1]);
    }
    let imported = describe(log, &folder).map_err(unimported)?;
    is_taken_over(env, log, all, (&folder, imported))
}

/// Checks that all files from the recovery point on are revalidated, and that the log is truncated
/// before a torn batch.
fn died(env: &mut Env, mut log: KafkaLog, mut all: Vec<Segment>, mut folder: Folder) -> Graded {
    let first = all.partition_point(|segment| segment.base <= log.log_start) - 1;
    let unsure = first + pick(env, (all.len() - first) as u32) as usize;
    log.recovery_point = Some(all[unsure].base);
    for segment in &all[unsure..] {
        folder.append(name(segment.base, "timeindex"), &[0; 12]);
        folder.0.remove(&name(segment.base, "txnindex"));
    }
    let torn = unsure + pick(env, (all.len() - unsure) as u32 + 1) as usize;
    if let Some(segment) = all.get_mut(torn) {
        let lost = segment.batches.split_off(pick(env, segment.batches.len() as u32) as usize);
        let rest = match pick(env, 3) {
            0 => &lost[0].bytes[..20],
            1 => &lost[0].bytes[..70],
            _ => &[0; 100],
        };
        folder.0.insert(name(segment.base, "log"), [&segment.bytes(), rest].concat().into());
        all.truncate(torn + 1);
    }
    let imported = describe(&log, &folder).map_err(unimported)?;
    if kafka::end(&all) < log.log_start {
        let told = (imported.log_start, imported.log_end, imported.segments.len());
        return same(
            "start, end and segment count of a log truncated below its start offset",
            told,
            (log.log_start, log.log_start, 0),
        );
    }
    is_taken_over(env, &log, &all, (&folder, imported))
}

/// Checks that a log that cannot be imported completely is rejected with the right error.
fn refused(env: &mut Env, log: &KafkaLog, all: &[Segment], mut folder: Folder) -> Graded {
    let Some(last) = all.last() else { return Ok(()) };
    let file = name(last.base, "log");
    let right = match pick(env, 4) {
        0 => {
            folder.append(format!("{file}.swap"), &[]);
            ImportError::Unfinished
        }
        1 => {
            let mut old = last.batches.first().map_or(Vec::new(), |first| first.bytes.to_vec());
            old[16] = pick(env, 2) as u8;
            folder.append(file.clone(), &old);
            ImportError::OldFormat(file)
        }
        how => {
            // Append a duplicate batch, or part of one.
            let size = last.batches.first().map_or(0, Batch::size) as usize;
            folder.append(file.clone(), &last.bytes()[..size + 2 - how as usize]);
            ImportError::Damaged { name: file, position: last.size() }
        }
    };
    same("import error", describe(log, &folder).err(), Some(right))
}
