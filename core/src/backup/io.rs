//! The callbacks through which backup and restore perform I/O.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_store::repeated_read::{Agreement, RepeatedRead, UNSTABLE, read_until_confirmed};

use super::error::BackupError;
use crate::cluster::resolve_rejected_put;
use crate::cluster::{BucketOp, BucketOutcome};
use crate::damage::Progress;
use crate::io::{FileError, FileOp, FileOutcome, FilePath, FileResult};

/// Performs an operation on a data directory.
pub type FileIo<'a> = dyn FnMut(FileOp) -> FileResult + 'a;

/// Performs independent operations on a bucket, preferably concurrently, and returns their outcomes
/// in order. It retries transient failures itself.
pub type BucketIo<'a> = dyn FnMut(Vec<BucketOp>) -> Result<Vec<BucketOutcome>, String> + 'a;

/// The source of a backup or the destination of a restore.
pub enum Storage<'a> {
    /// The data directory of a standalone broker.
    Directory(&'a mut FileIo<'a>),
    /// The bucket of a cluster.
    Bucket(&'a mut BucketIo<'a>),
}

impl core::fmt::Debug for Storage<'_> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str(match self {
            Self::Directory(_) => "Directory",
            Self::Bucket(_) => "Bucket",
        })
    }
}

/// Receives progress reports and provides the clock.
pub trait Observer {
    /// Reports the progress of the current attempt.
    fn progress(&mut self, progress: Progress);

    /// Returns the time on a monotonic clock.
    fn now_ms(&mut self) -> u64;

    /// Returns after the given time.
    fn sleep_ms(&mut self, ms: u64);
}

pub(crate) fn perform_all(
    bucket: &mut BucketIo<'_>,
    ops: impl IntoIterator<Item = BucketOp>,
) -> Result<Vec<BucketOutcome>, BackupError> {
    let ops: Vec<_> = ops.into_iter().collect();
    if ops.is_empty() { Ok(Vec::new()) } else { bucket(ops).map_err(BackupError::Bucket) }
}

/// Reads whole objects. A missing object yields `None`.
pub(crate) fn get_all(
    bucket: &mut BucketIo<'_>,
    keys: impl IntoIterator<Item = String>,
) -> Result<Vec<Option<Bytes>>, BackupError> {
    let outcomes = perform_all(bucket, keys.into_iter().map(|key| BucketOp::Get { key }))?;
    Ok(outcomes.into_iter().map(BucketOutcome::into_bytes).collect())
}

pub(crate) fn get(bucket: &mut BucketIo<'_>, key: &str) -> Result<Option<Bytes>, BackupError> {
    Ok(get_all(bucket, [key.into()])?.pop().flatten())
}

/// Like [`get_all`], until each object is valid or two reads of it agree.
pub(crate) fn get_all_valid(
    bucket: &mut BucketIo<'_>,
    keys: impl IntoIterator<Item = String>,
    is_valid: impl Fn(&Bytes) -> bool,
) -> Result<Vec<Option<Bytes>>, BackupError> {
    let keys: Vec<_> = keys.into_iter().collect();
    let mut objects = get_all(bucket, keys.iter().cloned())?;
    for (key, object) in keys.iter().zip(&mut objects) {
        let mut first = Some(object.take());
        *object = read_until_confirmed(
            || first.take().map_or_else(|| get(bucket, key), Ok),
            |object| object.as_ref().is_none_or(&is_valid),
            || BackupError::Bucket(alloc::format!("{key} {UNSTABLE}")),
        )?;
    }
    Ok(objects)
}

/// Calls `read` until `decode` accepts its bytes, or has rejected the same bytes twice.
pub(crate) fn read_decoded<B: Clone + PartialEq, T, E>(
    key: &str,
    mut read: impl FnMut() -> Result<B, BackupError>,
    decode: impl Fn(B) -> Result<T, E>,
) -> Result<Result<T, E>, BackupError> {
    let mut bad_reads = RepeatedRead::default();
    loop {
        let bytes = read()?;
        let decoded = decode(bytes.clone());
        if decoded.is_ok() {
            return Ok(decoded);
        }
        match bad_reads.add(bytes) {
            Agreement::Confirmed => return Ok(decoded),
            Agreement::ReadAgain => {}
            Agreement::Unstable => {
                return Err(BackupError::Bucket(alloc::format!("{key} {UNSTABLE}")));
            }
        }
    }
}

pub(crate) fn keys_of(outcome: BucketOutcome) -> Vec<String> {
    if let BucketOutcome::Keys(keys) = outcome { keys } else { Vec::new() }
}

pub(crate) fn list_keys(
    bucket: &mut BucketIo<'_>,
    prefix: &str,
) -> Result<Vec<String>, BackupError> {
    let outcomes = perform_all(bucket, [BucketOp::List { folder: prefix.into() }])?;
    Ok(outcomes.into_iter().flat_map(keys_of).collect())
}

/// An object to create.
#[derive(Clone, Debug)]
pub(crate) struct NewObject {
    pub(crate) key: String,
    pub(crate) data: Vec<Bytes>,
}

/// Creates objects. Returns those whose keys already exist with different contents.
pub(crate) fn create_all(
    bucket: &mut BucketIo<'_>,
    objects: Vec<NewObject>,
) -> Result<Vec<NewObject>, BackupError> {
    let put = |NewObject { key, data }| BucketOp::Create { key, data };
    let outcomes = perform_all(bucket, objects.iter().cloned().map(put))?;
    let perform = &mut |op| Ok(bucket(Vec::from([op]))?.remove(0));
    let mut conflicts = Vec::new();
    for (object, _) in
        objects.into_iter().zip(outcomes).filter(|(_, it)| *it != BucketOutcome::Done)
    {
        if !resolve_rejected_put(perform, &put(object.clone())).map_err(BackupError::Bucket)? {
            conflicts.push(object);
        }
    }
    Ok(conflicts)
}

pub(crate) fn perform_file_op(
    files: &mut FileIo<'_>,
    op: FileOp,
) -> Result<FileOutcome, BackupError> {
    let path = String::from(op.path());
    files(op).map_err(|error| BackupError::File { path, error })
}

/// Reads from a file. Returns `None` if it does not exist.
pub(crate) fn read_file(
    files: &mut FileIo<'_>,
    path: &FilePath,
    position: u64,
    length: u64,
) -> Result<Option<Bytes>, BackupError> {
    let length = u32::try_from(length).unwrap_or(u32::MAX);
    match perform_file_op(files, FileOp::Read { path: path.clone(), position, length }) {
        Ok(FileOutcome::Bytes(bytes)) => Ok(Some(bytes)),
        Ok(_) | Err(BackupError::File { error: FileError::NotFound, .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Reads a whole file. Returns `None` if it does not exist.
pub(crate) fn read_whole_file(
    files: &mut FileIo<'_>,
    path: &FilePath,
) -> Result<Option<Bytes>, BackupError> {
    match perform_file_op(files, FileOp::Length { path: path.clone() })? {
        FileOutcome::Length(Some(length)) => read_file(files, path, 0, length),
        _ => Ok(None),
    }
}

/// Lists the top level of a data directory.
pub(crate) fn list_root(files: &mut FileIo<'_>) -> Result<Vec<String>, BackupError> {
    list_dir(files, "")
}

/// Lists a directory. A missing one is empty.
pub(crate) fn list_dir(files: &mut FileIo<'_>, dir: &str) -> Result<Vec<String>, BackupError> {
    match perform_file_op(files, FileOp::List { folder: FilePath::from(dir) }) {
        Ok(FileOutcome::Names(names)) => Ok(names),
        Ok(_) | Err(BackupError::File { error: FileError::NotFound, .. }) => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}
