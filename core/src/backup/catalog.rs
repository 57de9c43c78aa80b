//! Lists and deletes the backups in a target.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::num::NonZeroUsize;

use super::error::BackupError;
use super::io::{BucketIo, get, list_keys, perform_all};
use super::manifest::{
    MANIFESTS, Manifest, ManifestError, PIECES, PieceId, StorageKind, manifest_key,
    parse_manifest_key, total_bytes,
};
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
    let bytes = get(backups, &key)?.ok_or(BackupError::UnknownBackup(number))?;
    Manifest::decode(&bytes).map_err(|error| match error {
        ManifestError::Corrupt => BackupError::DamagedBackup { key, problem: "is corrupt" },
        ManifestError::UnsupportedFormat(format) => BackupError::UnsupportedFormat(format),
    })
}

pub(super) fn list_pieces(backups: &mut BucketIo<'_>) -> Result<BTreeSet<PieceId>, BackupError> {
    Ok(list_keys(backups, PIECES)?.iter().filter_map(|key| PieceId::parse(key)).collect())
}

/// Deletes all but the newest `keep` backups, and the pieces that no remaining backup uses.
///
/// A backup in progress is not affected: it uses only the pieces of the newest backup and its own,
/// which have a higher number.
///
/// # Errors
/// Fails without deleting anything if the manifest of a remaining backup is unreadable.
pub fn prune(backups: &mut BucketIo<'_>, keep: NonZeroUsize) -> Result<PruneReport, BackupError> {
    let mut old = list(backups)?;
    let kept = old.split_off(old.len().saturating_sub(keep.get()));
    let mut unused = list_pieces(backups)?;
    unused.retain(|piece| Some(&piece.backup) <= kept.last());
    for number in kept {
        for piece in read_manifest(backups, number)?.pieces {
            unused.remove(&piece.id);
        }
    }
    // Delete the manifests first, so that every listed backup stays complete.
    perform_all(backups, old.iter().map(|number| BucketOp::Delete { key: manifest_key(*number) }))?;
    perform_all(backups, unused.iter().map(|piece| BucketOp::Delete { key: piece.key() }))?;
    Ok(PruneReport { backups: old, pieces: unused.len() })
}
