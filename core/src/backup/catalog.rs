//! Lists and deletes the backups in a target.

use alloc::vec::Vec;
use core::num::NonZeroUsize;

use verdict_collections::ChunkSet;

use super::error::BackupError;
use super::io::{BucketIo, get, list_keys, perform_all, read_decoded};
use super::manifest::{
    MANIFESTS, Manifest, ManifestError, PIECES, PieceId, StorageKind, manifest_key,
    parse_manifest_key, total_bytes,
};
use super::reader::identify_backup;
use super::source_id::SourceId;
use crate::cluster::BucketOp;

/// The summary of a complete backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupInfo {
    /// The number of the backup in its target, from 1.
    pub number: u64,
    /// What was backed up.
    pub kind: StorageKind,
    /// When the backup began, in ms since the Unix epoch.
    pub started_ms: i64,
    /// The number of partitions, including those of internal topics.
    pub partitions: u32,
    /// The size of a restored copy.
    pub bytes: u64,
}

impl BackupInfo {
    pub(super) fn new(number: u64, manifest: &Manifest) -> Self {
        let Manifest { kind, started_ms, partitions, .. } = *manifest;
        let bytes = total_bytes(manifest.files.iter().flat_map(|file| &file.chunks));
        Self { number, kind, started_ms, partitions, bytes }
    }
}

/// What [`prune`] deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PruneReport {
    /// The numbers of the deleted backups.
    pub backups: Vec<u64>,
    /// The number of deleted pieces.
    pub pieces: usize,
    /// The numbers of the backups that were kept because they are of another cluster.
    pub other_clusters: Vec<u64>,
}

/// Returns the numbers of the complete backups in ascending order.
///
/// # Errors
/// Fails if the bucket cannot be listed.
pub fn list(backups: &mut BucketIo<'_>) -> Result<Vec<u64>, BackupError> {
    Ok(list_keys(backups, MANIFESTS)?.iter().filter_map(|key| parse_manifest_key(key)).collect())
}

/// Returns the summary of the backup with this number, or else of the newest.
///
/// # Errors
/// Fails if there is no such backup or its manifest is unreadable.
pub fn describe(
    backups: &mut BucketIo<'_>,
    number: Option<u64>,
) -> Result<BackupInfo, BackupError> {
    let number = match number {
        Some(number) => number,
        None => list(backups)?.pop().ok_or(BackupError::NoBackup)?,
    };
    Ok(BackupInfo::new(number, &read_manifest(backups, number)?))
}

pub(super) fn read_manifest(
    backups: &mut BucketIo<'_>,
    number: u64,
) -> Result<Manifest, BackupError> {
    let key = manifest_key(number);
    let read = || get(backups, &key)?.ok_or(BackupError::UnknownBackup(number));
    let manifest = read_decoded(&key, read, |bytes| Manifest::decode(&bytes))?;
    manifest.map_err(|error| match error {
        ManifestError::Corrupt => BackupError::DamagedBackup { key, problem: "is corrupt" },
        ManifestError::UnsupportedFormat(format) => BackupError::UnsupportedFormat(format),
    })
}

pub(super) fn list_pieces(backups: &mut BucketIo<'_>) -> Result<ChunkSet<PieceId>, BackupError> {
    Ok(list_keys(backups, PIECES)?.iter().filter_map(|key| PieceId::parse(key)).collect())
}

/// Returns the identity of a backup's source, or `None` if damage makes it unreadable.
pub(super) fn identify(
    backups: &mut BucketIo<'_>,
    number: u64,
) -> Result<Option<SourceId>, BackupError> {
    let manifest = read_manifest(backups, number);
    match manifest.and_then(|manifest| identify_backup(backups, number, &manifest)) {
        Ok(id) => Ok(Some(id)),
        Err(BackupError::DamagedBackup { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Deletes all but the newest `keep` backups of the cluster that the newest backup is of, and the
/// pieces that no remaining backup uses. Backups of other clusters are kept. A backup that is too
/// damaged to identify cannot be restored, and is deleted once there are `keep` newer ones.
///
/// A backup in progress is not affected: it uses only the pieces of the newest backup and its own,
/// which have a higher number.
///
/// # Errors
/// Fails without deleting anything if the newest backup cannot be identified, or if the manifest of
/// a remaining backup is unreadable.
pub fn prune(backups: &mut BucketIo<'_>, keep: NonZeroUsize) -> Result<PruneReport, BackupError> {
    let Some(newest) = list(backups)?.pop() else { return Ok(PruneReport::default()) };
    // That LIST may have missed an older backup that was completed meanwhile, whose pieces must stay.
    let mut numbers = list(backups)?;
    numbers.retain(|number| *number < newest);
    let manifest = read_manifest(backups, newest)?;
    let cluster = identify_backup(backups, newest, &manifest)?;
    let mut kept = Vec::from([newest]);
    let mut damaged = Vec::new();
    let mut other_clusters = Vec::new();
    let mut old = Vec::new();
    for number in numbers.into_iter().rev() {
        match identify(backups, number)? {
            Some(id) if !id.matches(&cluster) => other_clusters.push(number),
            _ if kept.len() == keep.get() => old.push(number),
            Some(_) => kept.push(number),
            None => damaged.push(number),
        }
    }
    old.reverse();
    other_clusters.reverse();
    let mut unused = list_pieces(backups)?;
    unused.retain(|piece| piece.backup <= newest);
    for &number in kept.iter().chain(&damaged).chain(&other_clusters) {
        for piece in read_manifest(backups, number)?.pieces {
            unused.remove(&piece.id);
        }
    }
    // Delete the manifests first, so that every listed backup stays complete.
    perform_all(backups, old.iter().map(|number| BucketOp::Delete { key: manifest_key(*number) }))?;
    perform_all(backups, unused.iter().map(|piece| BucketOp::Delete { key: piece.key() }))?;
    Ok(PruneReport { backups: old, pieces: unused.len(), other_clusters })
}
