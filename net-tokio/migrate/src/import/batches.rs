//! Reads the record batches of a segment file sequentially.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use bytes::{Bytes, BytesMut};
use verdict_core::batch::{self, CheckedBatch};
use verdict_core::store::repeated_read::{UNSTABLE, read_until_confirmed};

use super::error::ImportFailure;

/// The number of bytes per read. Reads grow if a batch is larger.
const CHUNK_BYTES: usize = 4 << 20;

/// An iterator over the batches of one file that verifies each CRC.
pub(crate) struct FileBatches {
    path: PathBuf,
    file: File,
    /// The file position of the next batch.
    position: u64,
    batches: batch::BatchIter,
    /// The size of the last read, in bytes.
    last_read_len: usize,
}

impl FileBatches {
    pub(crate) fn open(path: &Path) -> Result<Self, ImportFailure> {
        let file = File::open(path).map_err(ImportFailure::io(path))?;
        let batches = batch::batches(Bytes::new());
        Ok(Self { path: path.to_owned(), file, position: 0, batches, last_read_len: 0 })
    }

    fn corruption_error(&self) -> ImportFailure {
        ImportFailure::Damaged { path: self.path.clone(), position: self.position }
    }

    /// Reads more data, starting after the last complete batch. Returns `false` at the end of the
    /// file. `was_short` means that the previous read did not contain a complete batch.
    fn refill(&mut self, was_short: bool) -> io::Result<bool> {
        let wanted = if was_short { self.last_read_len.saturating_mul(2) } else { CHUNK_BYTES };
        let remaining = self.file.metadata()?.len().saturating_sub(self.position);
        let length = usize::try_from(remaining).unwrap_or(usize::MAX).min(wanted);
        if length == 0 || (was_short && length <= self.last_read_len) {
            return Ok(false);
        }
        let read = || {
            let mut bytes = BytesMut::zeroed(length);
            self.file.read_exact_at(&mut bytes, self.position).map(|()| bytes.freeze())
        };
        // The CRC of a batch covers neither its base offset nor its leader epoch.
        let unstable = || io::Error::other(format!("the file {UNSTABLE}"));
        let bytes = read_until_confirmed(read, |_| false, unstable)?;
        self.last_read_len = length;
        self.batches = batch::batches(bytes);
        Ok(true)
    }
}

impl Iterator for FileBatches {
    type Item = Result<CheckedBatch, ImportFailure>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let was_short =
                self.last_read_len > 0 && self.batches.rest().len() == self.last_read_len;
            match self.batches.next() {
                Some(Ok(batch)) => {
                    self.position += batch.size() as u64;
                    return Some(Ok(batch));
                }
                Some(Err(_)) => return Some(Err(self.corruption_error())),
                None => match self.refill(was_short) {
                    Ok(true) => {}
                    Ok(false) if self.batches.rest().is_empty() => return None,
                    Ok(false) => {
                        // The file ends in the middle of a batch.
                        self.batches = batch::batches(Bytes::new());
                        return Some(Err(self.corruption_error()));
                    }
                    Err(error) => {
                        return Some(Err(ImportFailure::Io { path: self.path.clone(), error }));
                    }
                },
            }
        }
    }
}
