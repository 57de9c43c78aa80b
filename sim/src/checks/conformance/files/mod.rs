//! Verifies the files of an idle log without using the store's code.
//!
//! A broker that rebuilds an incorrect index on every start, or never deletes a file, still
//! responds correctly to clients. The problem shows only to an operator, or to an Apache Kafka
//! broker that is given the files.

mod producers;
mod segments;

use bytes::Buf;
use verdict_core::store::export::ExportedLog;

pub(super) use self::producers::{ABORTED_BYTES, ProducerModel, parse_snapshot};
pub(super) use self::segments::{ParsedBatch, ParsedSegment, file_name, parse_file_name};
use super::harness::{check_eq, check_that};
use super::{CheckFailure, CheckResult};
use crate::env::disk::{LogDirCopy, SimDisk};

/// The default of `log.index.interval.bytes`.
pub(super) const INDEX_INTERVAL: u32 = 4_096;

/// Checks that a directory contains valid segments, their indexes and no leftover files. Returns
/// the non-empty segments.
pub(super) fn check_log_dir(dir: &LogDirCopy, interval: u32) -> CheckResult<Vec<ParsedSegment>> {
    let mut segments = ParsedSegment::parse_all(dir)?;

    for name in dir.0.keys() {
        let is_needed = match parse_file_name(name) {
            Some((_, "snapshot")) => true,
            Some((base, "log" | "index" | "timeindex" | "txnindex")) => {
                segments.iter().any(|segment| segment.base == base) || dir.bytes(name).is_empty()
            }
            other => other.is_none(),
        };
        if !is_needed {
            return Err(CheckFailure(format!("unexpected leftover file {name}")));
        }
    }

    segments.retain(|segment| !segment.batches.is_empty());
    for (at, segment) in segments.iter().enumerate() {
        segment.check_indexes(dir, interval, at + 1 == segments.len())?;
    }
    Ok(segments)
}

/// Checks that `verdict export` selects the whole log of a directory, with the indexes that Apache
/// Kafka needs.
pub(super) fn check_export(dir: &LogDirCopy, log: &ExportedLog) -> CheckResult {
    let named = log.files.iter().filter_map(|file| parse_file_name(&file.target));
    let bases: Vec<i64> = named.filter(|(_, kind)| *kind == "log").map(|(base, _)| base).collect();
    for file in &log.files {
        let (base, kind) = parse_file_name(&file.target).unwrap_or_default();
        let is_closed = kind == "log" && bases.last() != Some(&base);
        let expected = (&file.target, dir.bytes(&file.source).len() as u64, is_closed);
        check_eq(
            "name, size and closed flag of an exported file",
            (&file.target, file.size, file.is_closed),
            expected,
        )?;
        check_that(
            "an empty transaction index must not be exported",
            kind != "txnindex" || file.size > 0,
        )?;
    }
    let actual = dir.0.iter().filter(|(name, bytes)| {
        !bytes.is_empty() && parse_file_name(name).is_some_and(|(_, kind)| kind != "snapshot")
    });
    let indexes =
        bases.iter().flat_map(|base| ["index", "timeindex"].map(|kind| file_name(*base, kind)));
    let mut needed = actual.map(|(name, _)| name.clone()).chain(indexes);
    let missing = needed.find(|name| log.files.iter().all(|file| file.target != *name));
    check_eq("file missing from the export", missing, None)
}

/// Verifies all logs of a broker after a clean shutdown. `may_postpone` decides whether the timestamp of a
/// producer may be this many milliseconds later than that of its last record.
pub(super) fn check_all_logs(
    disk: &SimDisk,
    may_postpone: &mut dyn FnMut(i64) -> bool,
) -> CheckResult {
    for log in disk.logs().map_err(CheckFailure)? {
        let name = log.topic.to_string();
        let mut dir = disk.copy_dir(&name);
        // Deletions are not synced, so a power loss after the shutdown can undo them. The next
        // start repeats them.
        let counts = |base| log.files.iter().any(|file| file.target == file_name(base, "log"));
        dir.0.retain(|name, _| {
            parse_file_name(name).is_none_or(|(base, kind)| {
                kind == "snapshot" || (counts(base) && !kind.ends_with(".cleaned"))
            })
        });
        // The next start also truncates files to their checkpointed size, and an export reads no
        // further.
        for file in &log.files {
            dir.0.entry(file.source.clone()).or_default().truncate(file.size as usize);
        }
        let is_named = |name: &String| log.files.iter().any(|file| file.source == *name);
        dir.0.retain(|name, _| !name.ends_with(".txnindex") || is_named(name));
        check_log(&dir, &log, may_postpone)
            .map_err(|CheckFailure(what)| CheckFailure(format!("files of {name}: {what}")))?;
    }
    Ok(())
}

fn check_log(
    dir: &LogDirCopy,
    log: &ExportedLog,
    may_postpone: &mut dyn FnMut(i64) -> bool,
) -> CheckResult {
    let segments = check_log_dir(dir, INDEX_INTERVAL)?;
    check_export(dir, log)?;
    let batches = || segments.iter().flat_map(|segment| &segment.batches);
    let Some(last) = batches().next_back() else { return Ok(()) };
    check_eq("log end offset", log.log_end, last.end())?;
    // After record deletion or compaction, the indexes and snapshots cannot be derived from the
    // batches.
    if log.log_start > 0 || dir.0.contains_key("verdict-cleaned") {
        return Ok(());
    }
    let mut producers = ProducerModel::default();
    for segment in &segments {
        let expected = segment.batches.iter().filter_map(|batch| producers.add(batch)).flatten();
        let actual = dir.bytes(&file_name(segment.base, "txnindex"));
        check_eq("contents of the transaction index", actual, &expected.collect::<Vec<u8>>())?;
    }
    if log.id == verdict_core::types::PartitionId::METADATA {
        return Ok(());
    }
    let expected = producers.snapshot();
    let actual = parse_snapshot(dir.bytes(&file_name(log.log_end, "snapshot")));
    for producer in actual.ok_or_else(|| {
        CheckFailure("no valid producer snapshot at the log end offset".to_owned())
    })? {
        // This entry, without an epoch or a timestamp, stands for the expired producers.
        if producer[8..10].iter().chain(&producer[26..]).all(|byte| *byte == 0xff) {
            continue;
        }
        // A producer that expired in the meantime has lost its last batch and coordinator epoch.
        // Compare only the id, epoch, timestamp and open transaction.
        let stable_fields =
            |entry: &[u8; 46]| [&entry[..10], &entry[26..34], &entry[38..]].concat();
        let expected = parse_snapshot(&expected)
            .into_iter()
            .flatten()
            .find(|entry| entry[..8] == producer[..8]);
        let mut producer = *producer;
        let timestamp = |entry: &[u8; 46]| (&entry[26..]).get_i64();
        if let Some(expected) =
            expected.filter(|entry| may_postpone(timestamp(&producer) - timestamp(entry)))
        {
            producer[26..34].copy_from_slice(&expected[26..34]);
        }
        check_eq(
            "producer entry in the snapshot",
            Some(stable_fields(&producer)),
            expected.map(stable_fields),
        )?;
    }
    Ok(())
}
