//! Lists the logs of a data directory that no broker uses.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use verdict_core::store::export::{self, ExportError, ExportedLog};

/// Returns the logs, or the reason why the directory's checkpoint does not describe them.
///
/// # Errors
/// Returns the file that could not be read, and the cause.
pub fn stopped_logs(
    root: &Path,
) -> Result<Result<Vec<ExportedLog>, ExportError>, (PathBuf, io::Error)> {
    export::logs(&mut |name, position, length| {
        let path = root.join(name);
        match read_at(&path, position, length) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Bytes::new()),
            result => result.map_err(|error| (path, error)),
        }
    })
}

fn read_at(path: &Path, position: u64, length: u32) -> io::Result<Bytes> {
    let mut file = File::open(path)?;
    file.seek(SeekFrom::Start(position))?;
    let mut bytes = Vec::new();
    file.take(length.into()).read_to_end(&mut bytes)?;
    Ok(bytes.into())
}
