//! Tracks the file ranges that are only in the page cache, and selects the next chunk to write
//! back.
//!
//! Files are written sequentially, so one range per file is enough. Bytes that are missed here are
//! written by the next sync, which covers the whole file.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use verdict_collections::ChunkMap;

/// Chunks end at multiples of this size. The last page of a file is not written back, because the
/// next write could block on a page that is under write-back.
pub(super) const BLOCK_BYTES: u64 = 64 << 10;

struct DirtyRange {
    bytes: Range<u64>,
    is_due: bool,
}

impl DirtyRange {
    const fn full_block_bytes(&self) -> u64 {
        round_down(self.bytes.end).saturating_sub(self.bytes.start)
    }

    const fn due_bytes(&self) -> u64 {
        if self.is_due { self.full_block_bytes() } else { 0 }
    }
}

const fn round_down(position: u64) -> u64 {
    position - position % BLOCK_BYTES
}

/// The ranges that have been written since their file's last sync and not yet written back.
#[derive(Default)]
pub(super) struct DirtyRanges {
    files: ChunkMap<Arc<str>, DirtyRange>,
    /// The files with at least one full chunk, in round-robin order. Some may have been removed
    /// since.
    due: VecDeque<Arc<str>>,
    due_bytes: u64,
}

impl DirtyRanges {
    /// Returns the dirty bytes of the files that have at least one full chunk.
    pub(super) const fn due_bytes(&self) -> u64 {
        self.due_bytes
    }

    /// Records a write.
    pub(super) fn add(&mut self, path: &str, bytes: Range<u64>, chunk_bytes: u64) {
        let new_range = || round_down(bytes.start)..bytes.end;
        let range = match self.files.get_mut(path) {
            Some(range) => range,
            // Most files of a checkpoint never reach this size.
            None if bytes.end < BLOCK_BYTES => return,
            None => self
                .files
                .entry(path.into())
                .or_insert(DirtyRange { bytes: new_range(), is_due: false }),
        };
        self.due_bytes -= range.due_bytes();
        let is_contiguous = (range.bytes.start..=range.bytes.end).contains(&bytes.start);
        range.bytes = if is_contiguous { range.bytes.start..bytes.end } else { new_range() };
        if !range.is_due && range.full_block_bytes() >= chunk_size(chunk_bytes) {
            range.is_due = true;
            self.due.push_back(path.into());
        }
        self.due_bytes += range.due_bytes();
    }

    /// Removes and returns the next chunk.
    pub(super) fn next(&mut self, chunk_bytes: u64) -> Option<(Arc<str>, Range<u64>)> {
        loop {
            let path = self.due.pop_front()?;
            let Some(range) = self.files.get_mut(&path) else { continue };
            let start = range.bytes.start;
            let bytes = range.due_bytes().min(chunk_size(chunk_bytes));
            self.due_bytes -= range.due_bytes();
            range.bytes.start += bytes;
            range.is_due = range.full_block_bytes() >= chunk_size(chunk_bytes);
            self.due_bytes += range.due_bytes();
            if range.is_due {
                self.due.push_back(Arc::clone(&path));
            }
            if bytes > 0 {
                return Some((path, start..start + bytes));
            }
        }
    }

    /// Stops tracking a file that was synced or removed.
    pub(super) fn forget(&mut self, path: &str) {
        self.due_bytes -= self.files.remove(path).map_or(0, |range| range.due_bytes());
    }

    /// Stops tracking the files of a removed directory.
    pub(super) fn forget_dir(&mut self, dir: &str) {
        // '0' is the character after '/'.
        let inside: Range<Arc<str>> = format!("{dir}/").into()..format!("{dir}0").into();
        for (_, range) in self.files.extract_if(inside, |_, _| true) {
            self.due_bytes -= range.due_bytes();
        }
    }
}

fn chunk_size(bytes: u64) -> u64 {
    round_down(bytes).max(BLOCK_BYTES)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const BLOCK: u64 = BLOCK_BYTES;

    /// Takes all chunks of two blocks, and formats each as its file and block range.
    fn take_chunks(dirty: &mut DirtyRanges) -> Vec<String> {
        let all = std::iter::from_fn(|| dirty.next(2 * BLOCK));
        all.map(|(path, bytes)| format!("{path} {}-{}", bytes.start / BLOCK, bytes.end / BLOCK))
            .collect()
    }

    #[test]
    fn files_are_written_back_round_robin_in_full_chunks() {
        let mut dirty = DirtyRanges::default();
        dirty.add("a", 0..5 * BLOCK + 1, 2 * BLOCK);
        dirty.add("b", 0..2 * BLOCK, 2 * BLOCK);
        assert_eq!(take_chunks(&mut dirty), ["a 0-2", "b 0-2", "a 2-4"]);
        dirty.add("a", 5 * BLOCK + 1..6 * BLOCK, 2 * BLOCK);
        assert_eq!(take_chunks(&mut dirty), ["a 4-6"]);
    }

    #[test]
    fn forgetting_a_directory_affects_only_its_own_files() {
        let mut dirty = DirtyRanges::default();
        for path in ["t-1/a", "t-1-0/a", "t-10/a"] {
            dirty.add(path, 0..2 * BLOCK, 2 * BLOCK);
        }
        dirty.forget_dir("t-1");
        assert_eq!(take_chunks(&mut dirty), ["t-1-0/a 0-2", "t-10/a 0-2"]);
    }

    proptest! {
        /// Otherwise the write-back thread would never sleep.
        #[test]
        fn no_bytes_are_due_after_the_last_chunk(
            steps in prop::collection::vec((0..4, "[ab]", 0..4 * BLOCK, 0..4 * BLOCK, 0..3 * BLOCK), 0..50),
        ) {
            let mut backlog = DirtyRanges::default();
            for (kind, path, at, bytes, piece) in steps {
                match kind {
                    0 => backlog.forget(&path),
                    1 => drop(backlog.next(piece)),
                    _ => backlog.add(&path, at..at + bytes, piece),
                }
            }
            take_chunks(&mut backlog);
            prop_assert_eq!(backlog.due_bytes(), 0);
        }
    }
}
