//! Restores or verifies a backup. Each piece is read once, and each chunk is checked against its
//! digest before it is written.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};

use super::catalog::read_manifest;
use super::error::BackupError;
use super::io::{
    BucketIo, FileIo, NewObject, Observer, Storage, create_all, get, list_keys, perform_all,
    perform_file_op,
};
use super::manifest::{Chunk, Manifest, StorageKind, digest, total_bytes};
use super::pieces::{DOWNLOADS_MAX, read_pieces};
use super::restore_time::RestoreTime;
use crate::backup::cluster::{end_incarnations, skip_leader_epochs, starts_metadata};
use crate::batch::join;
use crate::cluster::migration::founding_key;
use crate::cluster::{BucketOp, BucketOutcome};
use crate::damage::Progress;
use crate::io::{FileOp, FilePath, IoQueue};

/// Verified bytes of a file.
struct FilePart<'a> {
    path: &'a str,
    position: u64,
    bytes: Bytes,
}

/// Reads a whole backup and checks every digest.
///
/// # Errors
/// Fails at the first piece that is corrupt or missing.
pub fn verify(
    backups: &mut BucketIo<'_>,
    number: u64,
    observer: &mut dyn Observer,
) -> Result<(), BackupError> {
    let manifest = read_manifest(backups, number)?;
    read_parts(backups, &manifest, observer, |_| Ok(()))
}

/// Restores a backup.
///
/// A directory must be empty, and the caller must keep brokers from starting on it until the call
/// has succeeded. A bucket must be empty or hold an interrupted restore of the same backup; no
/// broker starts on it until the restore is complete. The restored cluster has no live brokers.
///
/// The leader epochs of a bucket are derived from the wall-clock time `now_ms`. A directory gets its
/// epoch from [`recover_restored`](crate::store::maintenance::recover_restored).
///
/// # Errors
/// Fails if the backup is damaged, the destination is unsuitable or an operation fails.
pub fn restore(
    backups: &mut BucketIo<'_>,
    number: u64,
    destination: Storage<'_>,
    now_ms: i64,
    observer: &mut dyn Observer,
) -> Result<(), BackupError> {
    let manifest = read_manifest(backups, number)?;
    match (manifest.kind, destination) {
        (StorageKind::Directory, Storage::Directory(files)) => {
            restore_directory(backups, &manifest, files, observer)
        }
        (StorageKind::Bucket, Storage::Bucket(bucket)) => {
            restore_bucket(backups, &manifest, bucket, now_ms, observer)
        }
        (kind, _) => Err(BackupError::WrongKind(kind)),
    }
}

fn restore_directory(
    backups: &mut BucketIo<'_>,
    manifest: &Manifest,
    files: &mut FileIo<'_>,
    observer: &mut dyn Observer,
) -> Result<(), BackupError> {
    let paths: Vec<FilePath> =
        manifest.files.iter().map(|file| file.path.as_str().into()).collect();
    let dirs: ChunkSet<FilePath> = paths.iter().map(|path| path.parent().into()).collect();
    for dir in &dirs {
        perform_file_op(files, FileOp::CreateFolder { folder: dir.clone() })?;
    }
    let mut write = |FilePart { path, position, bytes }: FilePart<'_>| {
        let path = path.into();
        let data = Vec::from([bytes]);
        let op = FileOp::Write { path, position, data, sync: false, lane: IoQueue::Data };
        perform_file_op(files, op).map(drop)
    };
    for file in manifest.files.iter().filter(|file| file.chunks.is_empty()) {
        write(FilePart { path: &file.path, position: 0, bytes: Bytes::new() })?;
    }
    read_parts(backups, manifest, observer, |parts| parts.into_iter().try_for_each(&mut write))?;
    let sync = FileOp::SyncAll { files: paths, folders: dirs.into_iter().collect() };
    perform_file_op(files, sync).map(drop)
}

/// Until everything else is restored, the first metadata object is a placeholder that brokers
/// reject. Without it, a broker would create a new cluster in the bucket.
fn restore_bucket(
    backups: &mut BucketIo<'_>,
    manifest: &Manifest,
    bucket: &mut BucketIo<'_>,
    now_ms: i64,
    observer: &mut dyn Observer,
) -> Result<(), BackupError> {
    let first_key = founding_key();
    let backup_id = digest(&manifest.encode());
    let placeholder = Bytes::from(format!(
        "the restore of backup {backup_id:032x} did not finish: run `verdict restore` again\n"
    ));
    if get(bucket, &first_key)?.as_ref() != Some(&placeholder) {
        for prefix in ["metadata", "lives", "segments", ""] {
            if let Some(key) = list_keys(bucket, prefix)?.into_iter().next() {
                return Err(BackupError::NotEmpty(key));
            }
        }
        create_new(bucket, Vec::from([object(&first_key, placeholder)]))?;
    }
    let mut last = Vec::new();
    read_parts(backups, manifest, observer, |parts| {
        // A broker would use a redundant copy of the first object in place of the placeholder.
        let objects = parts.into_iter().map(|part| object(part.path, part.bytes));
        let (held, others): (Vec<_>, _) = objects.partition(|it| starts_metadata(&it.key));
        last.extend(held);
        create_new(bucket, others)
    })?;
    let keys: Vec<String> = manifest.files.iter().map(|file| file.path.clone()).collect();
    let (mut ending, state) =
        end_incarnations(&mut |gets| get_with(&last, bucket, gets), &keys, backup_id)?;
    let time = RestoreTime { backup_ms: manifest.started_ms, now_ms };
    ending.extend(skip_leader_epochs(state, time));
    // Only the snapshots depend on the time, so an interrupted restore can be repeated up to here.
    last.extend(ending.extract_if(.., |it| starts_metadata(&it.key)));
    create_new(bucket, ending)?;
    perform_all(bucket, [BucketOp::Delete { key: first_key }])?;
    create_new(bucket, last)
}

/// Performs GETs as if the `unwritten` objects were in the bucket.
fn get_with(
    unwritten: &[NewObject],
    bucket: &mut BucketIo<'_>,
    gets: Vec<BucketOp>,
) -> Result<Vec<BucketOutcome>, String> {
    let mut outcomes = bucket(gets.clone())?;
    for (get, outcome) in gets.iter().zip(&mut outcomes) {
        if let Some(object) = unwritten.iter().find(|object| object.key == get.key()) {
            *outcome = BucketOutcome::Bytes(join(&object.data));
        }
    }
    Ok(outcomes)
}

fn object(key: &str, bytes: Bytes) -> NewObject {
    NewObject { key: String::from(key), data: Vec::from([bytes]) }
}

fn create_new(bucket: &mut BucketIo<'_>, objects: Vec<NewObject>) -> Result<(), BackupError> {
    create_all(bucket, objects)?.pop().map_or(Ok(()), |other| Err(BackupError::NotEmpty(other.key)))
}

/// Passes the contents of all files to `write`, a few pieces at a time.
fn read_parts(
    backups: &mut BucketIo<'_>,
    manifest: &Manifest,
    observer: &mut dyn Observer,
    mut write: impl FnMut(Vec<FilePart<'_>>) -> Result<(), BackupError>,
) -> Result<(), BackupError> {
    let mut uses: ChunkMap<Chunk, Vec<(&str, u64)>> = ChunkMap::new();
    for file in &manifest.files {
        let mut position = 0;
        for chunk in &file.chunks {
            uses.entry(*chunk).or_default().push((&file.path, position));
            position += u64::from(chunk.length);
        }
    }
    let total_bytes = total_bytes(manifest.files.iter().flat_map(|file| &file.chunks));
    let mut progress = Progress { done_bytes: 0, total_bytes };
    for pieces in manifest.pieces.chunks(DOWNLOADS_MAX) {
        let mut parts = Vec::new();
        for content in read_pieces(backups, pieces)? {
            for (chunk, bytes) in content? {
                for (path, position) in uses.remove(&chunk).unwrap_or_default() {
                    progress.done_bytes += u64::from(chunk.length);
                    parts.push(FilePart { path, position, bytes: bytes.clone() });
                }
            }
        }
        write(parts)?;
        observer.progress(progress);
    }
    Ok(())
}
