//! Direct segment writes with `fsync`, which the core syncs before it writes to the journal.
//!
//! Write-back starts while the rest of a write is still being copied. A file stays open from its write
//! until its sync, because a descriptor that is opened later misses a write error that another
//! thread's sync has already received.

use std::fs::File;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use verdict_collections::ChunkMap;
use verdict_core::io::FilePath;

use super::disk::write_all_vectored_at;
use crate::platform::platform;

/// The bytes of a write after which their write-back starts.
const WRITE_OUT_BYTES: usize = 1 << 20;

/// The segments that were written and not synced yet. The core limits their number.
#[derive(Default)]
pub(super) struct DirectSegments(ChunkMap<FilePath, Arc<File>>);

/// A write to a segment.
pub(super) struct SegmentWrite<'a> {
    pub(super) path: &'a FilePath,
    pub(super) position: u64,
    pub(super) data: &'a [Bytes],
    pub(super) sync: bool,
}

impl DirectSegments {
    /// Performs a write, and calls `open` unless the file is awaiting its sync.
    pub(super) fn write(
        &mut self,
        SegmentWrite { path, mut position, data, sync }: SegmentWrite<'_>,
        open: impl FnOnce() -> io::Result<Arc<File>>,
    ) -> io::Result<()> {
        let file = self.0.remove(path).map_or_else(open, Ok)?;
        let mut bytes = 0;
        for parts in data.split_inclusive(|part| {
            bytes = bytes % WRITE_OUT_BYTES + part.len();
            bytes >= WRITE_OUT_BYTES
        }) {
            let end = write_all_vectored_at(&file, parts, position)?;
            platform().start_write_out(&file, &(position..end));
            position = end;
        }
        if sync {
            return file.sync_data();
        }
        self.0.insert(path.clone(), file);
        Ok(())
    }

    /// Closes the files whose sync will not come, because another write of their group has failed.
    pub(super) fn close(&mut self) {
        self.0.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn write_of_many_buffers_is_complete_and_synced_through_the_same_descriptor() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let (mut segments, path) = (DirectSegments::default(), &FilePath::from("t-0/0.log"));
        let sizes = [61, 3 * WRITE_OUT_BYTES, 0, 61, WRITE_OUT_BYTES / 2, WRITE_OUT_BYTES, 9];
        let data: Vec<Bytes> =
            (1..).zip(sizes).map(|(byte, size)| vec![byte; size].into()).collect();
        let write = SegmentWrite { path, position: 0, data: &data, sync: false };
        segments.write(write, || file.reopen().map(Arc::new)).unwrap();
        let sync = SegmentWrite { path, position: 0, data: &[], sync: true };
        segments.write(sync, || panic!("the file was opened again")).unwrap();
        assert!(std::fs::read(file.path()).unwrap() == data.concat());
        assert!(segments.0.is_empty());
    }
}
