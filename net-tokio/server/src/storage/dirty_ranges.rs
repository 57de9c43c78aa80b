//! Tracks the file ranges that are only in the page cache, and selects the next chunk to write
//! back.
//!
//! Files are written sequentially, so one range per file is enough. Bytes that are missed here are
//! written by the next sync, which covers the whole file.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

/// Chunks end at multiples of this size. The last page of a file is not written back, because the
/// next write could block on a page that is under write-back.
pub(super) const BLOCK_BYTES: u64 = 64 << 10;

struct Stretch {
    bytes: Range<u64>,
    is_due: bool,
}

impl Stretch {
    const fn whole_bytes(&self) -> u64 {
        round_down(self.bytes.end).saturating_sub(self.bytes.start)
    }

    const fn due_bytes(&self) -> u64 {
        if self.is_due { self.whole_bytes() } else { 0 }
    }
}

const fn round_down(position: u64) -> u64 {
    position - position % BLOCK_BYTES
}

/// The ranges that have been written since their file's last sync and not yet written back.
#[derive(Default)]
pub(super) struct Backlog {
    files: BTreeMap<Arc<str>, Stretch>,
    /// The files with at least one full chunk, in round-robin order. Some may have been removed
    /// since.
    due: VecDeque<Arc<str>>,
    due_bytes: u64,
}

impl Backlog {
    /// Returns the dirty bytes of the files that have at least one full chunk.
    pub(super) const fn due_bytes(&self) -> u64 {
        self.due_bytes
    }

    /// Records a write.
    pub(super) fn add(&mut self, path: &str, bytes: Range<u64>, piece_bytes: u64) {
        let begun = || round_down(bytes.start)..bytes.end;
        let stretch = match self.files.get_mut(path) {
            Some(stretch) => stretch,
            // Most files of a checkpoint never reach this size.
            None if bytes.end < BLOCK_BYTES => return,
            None => {
                self.files.entry(path.into()).or_insert(Stretch { bytes: begun(), is_due: false })
            }
        };
        self.due_bytes -= stretch.due_bytes();
        let goes_on = (stretch.bytes.start..=stretch.bytes.end).contains(&bytes.start);
        stretch.bytes = if goes_on { stretch.bytes.start..bytes.end } else { begun() };
        if !stretch.is_due && stretch.whole_bytes() >= piece(piece_bytes) {
            stretch.is_due = true;
            self.due.push_back(path.into());
        }
        self.due_bytes += stretch.due_bytes();
    }

    /// Removes and returns the next chunk.
    pub(super) fn next(&mut self, piece_bytes: u64) -> Option<(Arc<str>, Range<u64>)> {
        loop {
            let path = self.due.pop_front()?;
            let Some(stretch) = self.files.get_mut(&path) else { continue };
            let (start, bytes) = (stretch.bytes.start, stretch.due_bytes().min(piece(piece_bytes)));
            self.due_bytes -= stretch.due_bytes();
            stretch.bytes.start += bytes;
            stretch.is_due = stretch.whole_bytes() >= piece(piece_bytes);
            self.due_bytes += stretch.due_bytes();
            if stretch.is_due {
                self.due.push_back(Arc::clone(&path));
            }
            if bytes > 0 {
                return Some((path, start..start + bytes));
            }
        }
    }

    /// Stops tracking a file that was synced or removed.
    pub(super) fn forget(&mut self, path: &str) {
        self.due_bytes -= self.files.remove(path).map_or(0, |stretch| stretch.due_bytes());
    }

    /// Stops tracking the files of a removed directory.
    pub(super) fn forget_folder(&mut self, folder: &str) {
        // '0' is the character after '/'.
        let inside: Range<Arc<str>> = format!("{folder}/").into()..format!("{folder}0").into();
        for (_, stretch) in self.files.extract_if(inside, |_, _| true) {
            self.due_bytes -= stretch.due_bytes();
        }
    }
}

fn piece(bytes: u64) -> u64 {
    round_down(bytes).max(BLOCK_BYTES)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const BLOCK: u64 = BLOCK_BYTES;

    /// Takes all chunks of two blocks, and formats each as its file and block range.
    fn pieces(backlog: &mut Backlog) -> Vec<String> {
        let all = std::iter::from_fn(|| backlog.next(2 * BLOCK));
        all.map(|(path, bytes)| format!("{path} {}-{}", bytes.start / BLOCK, bytes.end / BLOCK))
            .collect()
    }

    #[test]
    fn files_are_written_back_round_robin_in_full_chunks() {
        let mut backlog = Backlog::default();
        backlog.add("a", 0..5 * BLOCK + 1, 2 * BLOCK);
        backlog.add("b", 0..2 * BLOCK, 2 * BLOCK);
        assert_eq!(pieces(&mut backlog), ["a 0-2", "b 0-2", "a 2-4"]);
        backlog.add("a", 5 * BLOCK + 1..6 * BLOCK, 2 * BLOCK);
        assert_eq!(pieces(&mut backlog), ["a 4-6"]);
    }

    #[test]
    fn forgetting_a_directory_affects_only_its_own_files() {
        let mut backlog = Backlog::default();
        for path in ["t-1/a", "t-1-0/a", "t-10/a"] {
            backlog.add(path, 0..2 * BLOCK, 2 * BLOCK);
        }
        backlog.forget_folder("t-1");
        assert_eq!(pieces(&mut backlog), ["t-1-0/a 0-2", "t-10/a 0-2"]);
    }

    proptest! {
        /// Otherwise the write-back thread would never sleep.
        #[test]
        fn no_bytes_are_due_after_the_last_chunk(
            steps in prop::collection::vec((0..4, "[ab]", 0..4 * BLOCK, 0..4 * BLOCK, 0..3 * BLOCK), 0..50),
        ) {
            let mut backlog = Backlog::default();
            for (kind, path, at, bytes, piece) in steps {
                match kind {
                    0 => backlog.forget(&path),
                    1 => drop(backlog.next(piece)),
                    _ => backlog.add(&path, at..at + bytes, piece),
                }
            }
            pieces(&mut backlog);
            prop_assert_eq!(backlog.due_bytes(), 0);
        }
    }
}
