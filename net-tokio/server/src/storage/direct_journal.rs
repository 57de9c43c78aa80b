//! Synced journal writes that bypass the page cache (`O_DIRECT`).
//!
//! The journal is read only after a crash, so caching it wastes memory, and write-back costs more
//! CPU time than the copy into an aligned buffer.
//!
//! Direct I/O transfers whole blocks. A write therefore repeats the bytes that precede it in its
//! first block, as write-back would, and fills its last block with zeros. The zeros follow the
//! write's trailer and replace only obsolete frames. The simulator's disk has the same behaviour.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use bytes::Bytes;
use memmap2::MmapMut;

use crate::platform::platform;

/// The alignment of positions, lengths and buffers, which suits all common disks.
const BLOCK_BYTES: usize = 4096;
/// The size of the buffer until the first write that exceeds it.
const SMALL_BUFFER_BYTES: usize = 64 << 10;
/// The size of the buffer from then on. Larger writes are split.
const LARGE_BUFFER_BYTES: usize = 4 << 20;
/// The next write begins in one of the last three blocks, because the last one has only the trailer.
const RETAINED_BYTES: usize = 3 * BLOCK_BYTES;

/// Writes to the journal file that is in use.
#[derive(Default)]
pub(super) struct DirectJournal {
    open: Option<OpenJournal>,
    buffer: Option<MmapMut>,
    is_unsupported: bool,
    /// Opening is retried for every write, so only the first failure is logged.
    has_logged_open_error: bool,
}

struct OpenJournal {
    name: String,
    file: File,
    /// The last known length of the file.
    length: u64,
    /// The last blocks of the previous write, and (next field) their position.
    retained: Vec<u8>,
    retained_at: u64,
}

impl DirectJournal {
    /// Closes the file. Call this before any other change to a journal file.
    pub(super) fn close(&mut self) {
        self.open = None;
    }

    /// Writes and syncs. Returns `false` if the caller must write through the page cache instead.
    pub(super) fn write(
        &mut self,
        root: &Path,
        name: &str,
        position: u64,
        data: &[Bytes],
    ) -> io::Result<bool> {
        if self.is_unsupported {
            return Ok(false);
        }
        // After a failure, the retained blocks may differ from the file, so it stays closed.
        let open = self.open.take().filter(|open| open.name == name);
        let Some(mut open) = open.or_else(|| self.open_file(root, name)) else { return Ok(false) };
        let bytes: usize = data.iter().map(Bytes::len).sum();
        let end = (position + bytes as u64).next_multiple_of(BLOCK_BYTES as u64);
        if end > open.length {
            open.length = open.file.metadata()?.len();
        }
        // The zeros must not extend the file.
        let Some(buffer) = self.buffer_for(bytes).filter(|_| end <= open.length) else {
            return Ok(false);
        };
        match open.write(buffer, position, data) {
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                self.disable(&error);
                return Ok(false);
            }
            written => written?,
        }
        open.file.sync_data()?;
        self.open = Some(open);
        Ok(true)
    }

    fn open_file(&mut self, root: &Path, name: &str) -> Option<OpenJournal> {
        match platform().open_direct(&root.join(name)) {
            Ok(file) => return Some(OpenJournal::new(name, file)),
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => self.disable(&error),
            Err(error) => {
                if !std::mem::replace(&mut self.has_logged_open_error, true) {
                    tracing::warn!(
                        name,
                        %error,
                        "failed to open the journal for direct I/O; using the page cache until it succeeds"
                    );
                }
            }
        }
        None
    }

    fn disable(&mut self, error: &io::Error) {
        tracing::info!(%error, "direct I/O is not supported; the journal uses the page cache");
        (self.is_unsupported, self.buffer) = (true, None);
    }

    /// Returns the buffer, or `None` if there is no memory for it.
    fn buffer_for(&mut self, bytes: usize) -> Option<&mut [u8]> {
        let is_small = bytes + 2 * BLOCK_BYTES <= SMALL_BUFFER_BYTES;
        let size = if is_small { SMALL_BUFFER_BYTES } else { LARGE_BUFFER_BYTES };
        if self.buffer.as_ref().is_none_or(|buffer| buffer.len() < size) {
            let buffer = MmapMut::map_anon(size).ok()?;
            if !is_small {
                platform().prefer_huge_pages(&buffer);
            }
            self.buffer = Some(buffer);
        }
        self.buffer.as_deref_mut()
    }
}

impl OpenJournal {
    fn new(name: &str, file: File) -> Self {
        Self { name: name.to_owned(), file, length: 0, retained: Vec::new(), retained_at: 0 }
    }

    fn write(&mut self, buffer: &mut [u8], position: u64, data: &[Bytes]) -> io::Result<()> {
        let mut filled = (position % BLOCK_BYTES as u64) as usize;
        let mut at = position - filled as u64;
        if filled > 0 {
            self.read_block(&mut buffer[..BLOCK_BYTES], at)?;
        }
        for mut part in data.iter().map(|part| &part[..]) {
            while !part.is_empty() {
                if filled == buffer.len() {
                    self.file.write_all_at(buffer, at)?;
                    (at, filled) = (at + filled as u64, 0);
                }
                let (now, later) = part.split_at(part.len().min(buffer.len() - filled));
                buffer[filled..][..now.len()].copy_from_slice(now);
                (filled, part) = (filled + now.len(), later);
            }
        }
        let blocks = &mut buffer[..filled.next_multiple_of(BLOCK_BYTES)];
        blocks[filled..].fill(0);
        self.file.write_all_at(blocks, at)?;
        let skipped = blocks.len().saturating_sub(RETAINED_BYTES);
        blocks[skipped..].clone_into(&mut self.retained);
        self.retained_at = at + skipped as u64;
        Ok(())
    }

    fn read_block(&self, block: &mut [u8], at: u64) -> io::Result<()> {
        let index = at.checked_sub(self.retained_at).and_then(|it| usize::try_from(it).ok());
        match index.and_then(|index| self.retained.get(index..)?.get(..BLOCK_BYTES)) {
            Some(retained) => block.copy_from_slice(retained),
            None => self.file.read_exact_at(block, at)?,
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::{Config, RngSeed};

    use super::*;

    const NAME: &str = "journal-0";
    const STALE: u8 = 0xee;

    /// Applies writes of `(bytes back from the previous end, length)` and returns the file and the
    /// expected contents. A file system without direct I/O gets the same writes through its cache.
    fn apply(file_bytes: usize, writes: &[(usize, usize)]) -> [Vec<u8>; 2] {
        let dir = tempfile::tempdir().unwrap();
        let (mut journal, mut expected) = (DirectJournal::default(), vec![STALE; file_bytes]);
        let path = dir.path().join(NAME);
        std::fs::write(&path, &expected).unwrap();
        let has_direct_io = platform().open_direct(&path).is_ok();
        let mut end = 0_usize;
        for (number, &(back, length)) in writes.iter().enumerate() {
            let position = end.saturating_sub(back);
            end = position + length;
            let bytes: Bytes = (0..length).map(|at| (at % 251 + number) as u8).collect();
            let data = [bytes.slice(..length / 3), Bytes::new(), bytes.slice(length / 3..)];
            if !has_direct_io && journal.open.is_none() {
                let file = File::options().read(true).write(true).open(&path).unwrap();
                journal.open = Some(OpenJournal::new(NAME, file));
            }
            let is_written = journal.write(dir.path(), NAME, position as u64, &data).unwrap();
            let padded_end = end.next_multiple_of(BLOCK_BYTES);
            assert_eq!(is_written, padded_end <= file_bytes, "write {number}");
            if is_written {
                expected[position..end].copy_from_slice(&bytes);
                expected[end..padded_end].fill(0);
            }
        }
        [std::fs::read(&path).unwrap(), expected]
    }

    proptest! {
        #![proptest_config(Config { cases: 48, rng_seed: RngSeed::Fixed(1), ..Config::default() })]

        #[test]
        fn write_changes_only_its_range_and_the_rest_of_its_last_block(
            writes in prop::collection::vec((0..5 * BLOCK_BYTES, 1..20 * BLOCK_BYTES), 1..8),
        ) {
            let [found, expected] = apply(50 * BLOCK_BYTES + 48, &writes);
            prop_assert!(found == expected);
        }
    }

    #[test]
    fn write_that_exceeds_the_buffer_is_complete() {
        let writes = [(0, 100), (0, 2 * LARGE_BUFFER_BYTES), (5_000, LARGE_BUFFER_BYTES), (50, 9)];
        let [found, expected] = apply(4 * LARGE_BUFFER_BYTES, &writes);
        assert!(found == expected);
    }
}
