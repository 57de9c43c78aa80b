//! Loads the cluster metadata from the latest KRaft snapshot and the metadata log records that
//! follow it.

use std::fs;
use std::path::{Path, PathBuf};

use verdict_core::batch::{self, CheckedBatch};
use verdict_core::metadata::import::KafkaMetadata;
use verdict_core::types::Offset;

use super::batches::FileBatches;
use super::error::ImportFailure;
use super::source::KafkaLogDir;

/// The metadata of the source cluster.
pub(crate) struct MigratedMetadata {
    pub(crate) kafka: KafkaMetadata,
    pub(crate) node_id: i32,
    pub(crate) cluster_id: String,
}

impl MigratedMetadata {
    /// Reads the cluster metadata from the source directories. If several have a metadata log, uses
    /// the one with the highest end offset.
    pub(super) fn read(dirs: &[KafkaLogDir]) -> Result<Self, ImportFailure> {
        let cluster_id = cluster_id(dirs)?;
        let mut best: Option<(Offset, Self)> = None;
        for dir in dirs {
            let Some(metadata_dir) = dir.metadata_dir() else { continue };
            let (end, kafka) = read_metadata_dir(&metadata_dir, dir.stopped_cleanly)?;
            if best.as_ref().is_none_or(|(best_end, _)| end > *best_end) {
                let node_id = dir.node_id.unwrap_or(1);
                best = Some((end, Self { kafka, node_id, cluster_id: cluster_id.clone() }));
            }
        }
        let Some((_, metadata)) = best else {
            let root = |dir: &KafkaLogDir| dir.root.clone();
            let zookeeper_dir = dirs.iter().find(|dir| dir.uses_zookeeper).map(root);
            let first = dirs.first().map(root).unwrap_or_default();
            return Err(zookeeper_dir
                .map_or_else(|| ImportFailure::NoMetadata(first), ImportFailure::ZooKeeper));
        };
        match metadata.kafka.too_new() {
            Some((name, level)) => Err(ImportFailure::TooNew(name.to_owned(), level)),
            None => Ok(metadata),
        }
    }
}

fn cluster_id(dirs: &[KafkaLogDir]) -> Result<String, ImportFailure> {
    let mut ids = dirs.iter().filter_map(|dir| dir.cluster_id.as_ref());
    let first = ids.next().cloned().unwrap_or_default();
    match ids.find(|id| **id != first) {
        Some(other) => Err(ImportFailure::TwoClusters(first, other.clone())),
        None => Ok(first),
    }
}

/// Replays the snapshot and segments in a metadata log directory. Returns the log end offset and
/// the metadata.
fn read_metadata_dir(
    metadata_dir: &Path,
    stopped_cleanly: bool,
) -> Result<(Offset, KafkaMetadata), ImportFailure> {
    let mut snapshots = Vec::new();
    let mut segments = Vec::new();
    for entry in fs::read_dir(metadata_dir).map_err(ImportFailure::io(metadata_dir))? {
        let path = entry.map_err(ImportFailure::io(metadata_dir))?.path();
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        if let Some(offset) = name.strip_suffix(".log").and_then(|base| base.parse().ok()) {
            segments.push((offset, path));
        } else if let Some(at) = name.strip_suffix(".checkpoint").and_then(parse_snapshot) {
            snapshots.push((at, path));
        }
    }
    snapshots.sort_unstable();
    segments.sort_unstable();
    let mut kafka = KafkaMetadata::default();
    let mut end = 0;
    if let Some(((offset, _), path)) = snapshots.pop() {
        for found in FileBatches::open(&path)? {
            apply(&mut kafka, &path, &found?, Offset::MIN)?;
        }
        end = offset;
    }
    let first = segments.first().map_or(0, |(base, _)| *base);
    if first > end {
        return Err(ImportFailure::NoMetadata(metadata_dir.to_owned()));
    }
    read_log(&mut kafka, &segments, end, stopped_cleanly).map(|end| (end, kafka))
}

/// Applies the records from offset `end` onwards and returns the new end offset.
fn read_log(
    kafka: &mut KafkaMetadata,
    segments: &[(Offset, PathBuf)],
    mut end: Offset,
    stopped_cleanly: bool,
) -> Result<Offset, ImportFailure> {
    for (at, (_, path)) in segments.iter().enumerate() {
        if segments.get(at + 1).is_some_and(|(next, _)| *next <= end) {
            continue;
        }
        for found in FileBatches::open(path)? {
            let batch = match found {
                // A batch that was torn by a crash was never acknowledged, so it can be ignored.
                Err(ImportFailure::Damaged { .. })
                    if !stopped_cleanly && at + 1 == segments.len() =>
                {
                    return Ok(end);
                }
                found => found?,
            };
            apply(kafka, path, &batch, end)?;
            end = end.max(batch.header().last_offset().saturating_add(1));
        }
    }
    Ok(end)
}

/// Applies the records of a batch whose offset is at least `begin`.
fn apply(
    kafka: &mut KafkaMetadata,
    path: &Path,
    batch: &CheckedBatch,
    begin: Offset,
) -> Result<(), ImportFailure> {
    let header = *batch.header();
    if header.is_control() || header.last_offset() < begin {
        return Ok(());
    }
    for record in batch::records(batch) {
        let corrupt = || ImportFailure::Damaged { path: path.to_owned(), position: 0 };
        let record = record.map_err(|_| corrupt())?;
        let offset = header.base_offset.saturating_add(i64::from(record.offset_delta));
        if offset >= begin
            && let Some(value) = record.value
        {
            kafka
                .apply(&value)
                .map_err(|fault| ImportFailure::Metadata { path: path.to_owned(), fault })?;
        }
    }
    Ok(())
}

/// Parses the offset and epoch from a snapshot's file name.
fn parse_snapshot(name: &str) -> Option<(Offset, i32)> {
    let (offset, epoch) = name.split_once('-')?;
    Some((offset.parse().ok()?, epoch.parse().ok()?))
}
