//! File access for backup and restore. It takes no lock and caches no file handle, because a broker
//! may be renaming files in the directory.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::Path;

use verdict_core::io::{FileError, FileOp, FileOutcome, FileResult};
use verdict_server::storage::{DirNames, private_files};

use crate::import::ImportFailure;

/// The files under a directory.
pub(super) struct PlainFiles<'a> {
    root: &'a Path,
    names: DirNames,
}

impl<'a> PlainFiles<'a> {
    pub(super) fn open(root: &'a Path) -> Result<Self, ImportFailure> {
        Ok(Self { root, names: DirNames::read(root).map_err(ImportFailure::io(root))? })
    }

    pub(super) fn perform(&mut self, op: FileOp) -> FileResult {
        // Each attempt of a backup begins with this listing, and the broker may have added names.
        if matches!(op, FileOp::List { .. }) && op.path().is_empty() {
            self.names =
                DirNames::read(self.root).map_err(|error| file_error(self.root, &error))?;
        }
        self.names.perform(op, |op| {
            let path = self.root.join(op.path());
            perform_at(&path, op).map_err(|error| file_error(&path, &error))
        })
    }
}

fn file_error(path: &Path, error: &io::Error) -> FileError {
    match error.kind() {
        io::ErrorKind::NotFound => FileError::NotFound,
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => FileError::NoSpace,
        _ => {
            // `FileError` cannot carry the cause.
            tracing::error!(path = %path.display(), %error, "file operation failed");
            FileError::Io
        }
    }
}

fn perform_at(path: &Path, op: &FileOp) -> io::Result<FileOutcome> {
    match op {
        FileOp::List { .. } => {
            let names = fs::read_dir(path)?
                .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
            let mut names = names.collect::<io::Result<Vec<_>>>()?;
            names.sort_unstable();
            return Ok(FileOutcome::Names(names));
        }
        FileOp::Length { .. } => {
            return match fs::metadata(path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    Ok(FileOutcome::Length(None))
                }
                metadata => Ok(FileOutcome::Length(Some(metadata?.len()))),
            };
        }
        FileOp::Read { position, length, .. } => {
            let mut file = File::open(path)?;
            let mut bytes = Vec::with_capacity(*length as usize);
            file.seek(SeekFrom::Start(*position))?;
            file.take((*length).into()).read_to_end(&mut bytes)?;
            return Ok(FileOutcome::Bytes(bytes.into()));
        }
        FileOp::Write { position, data, .. } => {
            let mut file =
                private_files::options().create(true).truncate(false).write(true).open(path)?;
            file.seek(SeekFrom::Start(*position))?;
            data.iter().try_for_each(|part| file.write_all(part))?;
        }
        FileOp::CreateFolder { .. } => private_files::create_dir_all(path)?,
        FileOp::SyncAll { .. } => {
            crate::import::sync_tree(path).map_err(io::Error::other)?;
        }
        _ => return Err(io::ErrorKind::Unsupported.into()),
    }
    Ok(FileOutcome::Done)
}
