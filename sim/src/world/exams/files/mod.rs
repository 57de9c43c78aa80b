//! Verifies the files of an idle log without using the store's code.
//!
//! A broker that rebuilds an incorrect index on every start, or never deletes a file, still
//! responds correctly to clients. The problem shows only to an operator, or to an Apache Kafka
//! broker that is given the files.

mod producers;
mod segments;

use verdict_core::store::export::ExportedLog;

pub(super) use self::producers::{ABORTED_BYTES, Producers, in_snapshot};
pub(super) use self::segments::{Batch, Segment, name, parts};
use super::desk::{holds, same};
use super::{Graded, Wrong};
use crate::disk::{Folder, SimDisk};

/// The default of `log.index.interval.bytes`.
pub(super) const INDEX_INTERVAL: u32 = 4_096;

/// Checks that a directory contains valid segments, their indexes and no leftover files. Returns
/// the non-empty segments.
pub(super) fn in_order(folder: &Folder, interval: u32) -> Graded<Vec<Segment>> {
    let mut segments = Segment::all(folder)?;

    for name in folder.0.keys() {
        let is_needed = match parts(name) {
            Some((_, "snapshot")) => true,
            Some((base, "log" | "index" | "timeindex" | "txnindex")) => {
                segments.iter().any(|segment| segment.base == base) || folder.bytes(name).is_empty()
            }
            other => other.is_none(),
        };
        if !is_needed {
            return Err(Wrong(format!("unexpected leftover file {name}")));
        }
    }

    segments.retain(|segment| !segment.batches.is_empty());
    for (at, segment) in segments.iter().enumerate() {
        segment.is_indexed(folder, interval, at + 1 == segments.len())?;
    }
    Ok(segments)
}

/// Checks that `verdict export` selects the whole log of a directory, with the indexes that Apache
/// Kafka needs.
pub(super) fn is_exported(folder: &Folder, log: &ExportedLog) -> Graded {
    let named = log.files.iter().filter_map(|file| parts(&file.target));
    let bases: Vec<i64> = named.filter(|(_, kind)| *kind == "log").map(|(base, _)| base).collect();
    for file in &log.files {
        let (base, kind) = parts(&file.target).unwrap_or_default();
        let is_closed = kind == "log" && bases.last() != Some(&base);
        let right = (&file.target, folder.bytes(&file.source).len() as u64, is_closed);
        same(
            "name, size and closed flag of an exported file",
            (&file.target, file.size, file.is_closed),
            right,
        )?;
        holds(
            "an empty transaction index must not be exported",
            kind != "txnindex" || file.size > 0,
        )?;
    }
    let there = folder.0.iter().filter(|(name, bytes)| {
        !bytes.is_empty() && parts(name).is_some_and(|(_, kind)| kind != "snapshot")
    });
    let indexes =
        bases.iter().flat_map(|base| ["index", "timeindex"].map(|kind| name(*base, kind)));
    let mut needed = there.map(|(name, _)| name.clone()).chain(indexes);
    let missing = needed.find(|name| log.files.iter().all(|file| file.target != *name));
    same("file missing from the export", missing, None)
}

/// Verifies all logs of a broker after a clean shutdown.
pub(super) fn inspect(disk: &SimDisk) -> Graded {
    for log in disk.logs().map_err(Wrong)? {
        let name = log.topic.to_string();
        let mut folder = disk.folder(&name);
        // Deletions are not synced, so a power loss after the shutdown can undo them. The next
        // start repeats them.
        let counts = |base| log.files.iter().any(|file| file.target == self::name(base, "log"));
        folder.0.retain(|name, _| {
            parts(name).is_none_or(|(base, kind)| {
                kind == "snapshot" || (counts(base) && !kind.ends_with(".cleaned"))
            })
        });
        // The next start also truncates files to their checkpointed size, and an export reads no
        // further.
        for file in &log.files {
            folder.0.entry(file.source.clone()).or_default().truncate(file.size as usize);
        }
        let is_named = |name: &String| log.files.iter().any(|file| file.source == *name);
        folder.0.retain(|name, _| !name.ends_with(".txnindex") || is_named(name));
        inspect_log(&folder, &log)
            .map_err(|Wrong(what)| Wrong(format!("files of {name}: {what}")))?;
    }
    Ok(())
}

fn inspect_log(folder: &Folder, log: &ExportedLog) -> Graded {
    let segments = in_order(folder, INDEX_INTERVAL)?;
    is_exported(folder, log)?;
    let batches = || segments.iter().flat_map(|segment| &segment.batches);
    let Some(last) = batches().next_back() else { return Ok(()) };
    same("log end offset", log.log_end, last.end())?;
    // After record deletion or compaction, the indexes and snapshots cannot be derived from the
    // batches.
    if log.log_start > 0 || folder.0.contains_key("verdict-cleaned") {
        return Ok(());
    }
    let mut producers = Producers::default();
    for segment in &segments {
        let right = segment.batches.iter().filter_map(|batch| producers.add(batch)).flatten();
        let there = folder.bytes(&name(segment.base, "txnindex"));
        same("contents of the transaction index", there, &right.collect::<Vec<u8>>())?;
    }
    if log.id == verdict_core::types::PartitionId::METADATA {
        return Ok(());
    }
    let right = producers.snapshot();
    let there = in_snapshot(folder.bytes(&name(log.log_end, "snapshot")));
    for producer in
        there.ok_or_else(|| Wrong("no valid producer snapshot at the log end offset".to_owned()))?
    {
        // A producer that expired in the meantime has lost its last batch and coordinator epoch.
        // Compare only the id, epoch, timestamp and open transaction.
        let sure = |entry: &[u8; 46]| [&entry[..10], &entry[26..34], &entry[38..]].concat();
        let right = in_snapshot(&right).into_iter().flatten().find(|it| it[..8] == producer[..8]);
        same("producer entry in the snapshot", Some(sure(producer)), right.map(sure))?;
    }
    Ok(())
}
