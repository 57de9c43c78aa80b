//! Reads single files of a backup, in order to identify its source without restoring it.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use super::error::{BackupError, CopyError};
use super::io::{BucketIo, perform_all, read_decoded};
use super::manifest::{Chunk, FileEntry, Manifest, StorageKind, manifest_key, total_bytes};
use super::source_id::SourceId;
use crate::backup::cluster::identify_bucket;
use crate::backup::directory::identify_directory;
use crate::batch::join;
use crate::cluster::{BucketOp, BucketOutcome};
use crate::io::{FileError, FileOp, FileOutcome, FileResult};

/// Returns the identity of the data in a backup.
pub(super) fn identify_backup(
    backups: &mut BucketIo<'_>,
    number: u64,
    manifest: &Manifest,
) -> Result<SourceId, BackupError> {
    let mut reader = BackupReader { backups, manifest, error: None };
    let result = match manifest.kind {
        StorageKind::Directory => identify_directory(&mut |op| reader.perform_file_op(&op), false),
        StorageKind::Bucket => identify_bucket(&mut |ops| {
            Ok(ops.iter().map(|op| reader.perform_bucket_op(op)).collect())
        }),
    };
    match (reader.error, result) {
        (None, Ok(id)) => Ok(id),
        (Some(error), _) | (None, Err(CopyError::Fatal(error))) => Err(error),
        (None, Err(CopyError::Retry(_))) => {
            let problem = "has no readable metadata";
            Err(BackupError::DamagedBackup { key: manifest_key(number), problem })
        }
    }
}

/// Presents a backup as the directory or the bucket that it was taken from.
struct BackupReader<'a, 'io> {
    backups: &'a mut BucketIo<'io>,
    manifest: &'a Manifest,
    /// The first failed read. The results of file and bucket operations cannot carry it.
    error: Option<BackupError>,
}

impl<'a> BackupReader<'a, '_> {
    fn perform_file_op(&mut self, op: &FileOp) -> FileResult {
        let path = op.path();
        match *op {
            FileOp::Length { .. } => {
                Ok(FileOutcome::Length(self.file(path).map(|file| total_bytes(&file.chunks))))
            }
            FileOp::Read { position, length, .. } => {
                self.read(path, position, length).map(FileOutcome::Bytes).ok_or(FileError::NotFound)
            }
            FileOp::List { .. } => {
                let names = self.paths().filter_map(|it| it.strip_prefix(path)?.strip_prefix('/'));
                Ok(FileOutcome::Names(names.map(String::from).collect()))
            }
            _ => unreachable!("identifying a directory does not change it: {op:?}"),
        }
    }

    fn perform_bucket_op(&mut self, op: &BucketOp) -> BucketOutcome {
        match op {
            BucketOp::Get { key } => {
                self.read(key, 0, u32::MAX).map_or(BucketOutcome::Absent, BucketOutcome::Bytes)
            }
            BucketOp::List { folder } => {
                let keys = self.paths().filter(|key| key.starts_with(folder));
                BucketOutcome::Keys(keys.map(String::from).collect())
            }
            _ => unreachable!("identifying a bucket takes only GET and LIST: {op:?}"),
        }
    }

    fn paths(&self) -> impl Iterator<Item = &'a str> {
        self.manifest.files.iter().map(|file| file.path.as_str())
    }

    fn file(&self, path: &str) -> Option<&'a FileEntry> {
        self.manifest.files.iter().find(|file| file.path == path)
    }

    fn read(&mut self, path: &str, position: u64, length: u32) -> Option<Bytes> {
        let mut to_skip = usize::try_from(position).ok()?;
        let mut to_read = length as usize;
        let mut parts = Vec::new();
        for chunk in &self.file(path)?.chunks {
            let start = to_skip.min(chunk.length as usize);
            let count = to_read.min(chunk.length as usize - start);
            to_skip -= start;
            to_read -= count;
            if count > 0 && self.error.is_none() {
                match self.read_chunk(*chunk) {
                    Ok(bytes) => parts.push(bytes.slice(start..start + count)),
                    Err(error) => self.error = Some(error),
                }
            }
        }
        Some(join(&parts))
    }

    fn read_chunk(&mut self, chunk: Chunk) -> Result<Bytes, BackupError> {
        let location = self.manifest.pieces.iter().find_map(|piece| {
            let (_, position) = piece.chunks.iter().find(|(stored, _)| *stored == chunk)?;
            Some((piece.id.key(), u64::from(*position)))
        });
        let (key, position) = location.expect("every chunk of a decoded manifest is in a piece");
        let op = BucketOp::Read { key: key.clone(), position, length: chunk.length };
        let read = || {
            Ok(perform_all(self.backups, [op.clone()])?.pop().and_then(BucketOutcome::into_bytes))
        };
        let verified = read_decoded(&key, read, |bytes| match bytes {
            Some(bytes) if Chunk::of(&bytes) == chunk => Ok(bytes),
            Some(_) => Err("is corrupt"),
            None => Err("is missing"),
        })?;
        verified.map_err(|problem| BackupError::DamagedBackup { key, problem })
    }
}
