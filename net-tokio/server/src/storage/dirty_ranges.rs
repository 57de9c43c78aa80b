//! Which bytes of which files are in the page cache only, and the piece of them that goes next.
//!
//! Files are written front to back, so one stretch for each is enough. What is missed here is left to
//! the sync, which looks after all of a file anyway.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

/// Pieces end at multiples of this. The page at a file's end stays: the next write may have to wait
/// for a page that is on its way to the disk.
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

/// What was written since its file's last sync, and not written back.
#[derive(Default)]
pub(super) struct Backlog {
    files: BTreeMap<Arc<str>, Stretch>,
    /// Files that have a piece's worth, in turn; some may have been forgotten since.
    due: VecDeque<Arc<str>>,
    due_bytes: u64,
}

impl Backlog {
    /// Bytes of the files that have a piece's worth.
    pub(super) const fn due_bytes(&self) -> u64 {
        self.due_bytes
    }

    /// Takes note of a write.
    pub(super) fn add(&mut self, path: &str, bytes: Range<u64>, piece_bytes: u64) {
        let begun = || round_down(bytes.start)..bytes.end;
        let stretch = match self.files.get_mut(path) {
            Some(stretch) => stretch,
            // Most files of a checkpoint never come so far.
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

    /// Takes the next piece out.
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

    /// A file is synced, or gone.
    pub(super) fn forget(&mut self, path: &str) {
        self.due_bytes -= self.files.remove(path).map_or(0, |stretch| stretch.due_bytes());
    }

    /// A folder is gone.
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

    /// All pieces of two blocks, as the file and its blocks.
    fn pieces(backlog: &mut Backlog) -> Vec<String> {
        let all = std::iter::from_fn(|| backlog.next(2 * BLOCK));
        all.map(|(path, bytes)| format!("{path} {}-{}", bytes.start / BLOCK, bytes.end / BLOCK))
            .collect()
    }

    #[test]
    fn files_take_turns_and_keep_what_is_less_than_a_piece() {
        let mut backlog = Backlog::default();
        backlog.add("a", 0..5 * BLOCK + 1, 2 * BLOCK);
        backlog.add("b", 0..2 * BLOCK, 2 * BLOCK);
        assert_eq!(pieces(&mut backlog), ["a 0-2", "b 0-2", "a 2-4"]);
        backlog.add("a", 5 * BLOCK + 1..6 * BLOCK, 2 * BLOCK);
        assert_eq!(pieces(&mut backlog), ["a 4-6"]);
    }

    #[test]
    fn a_folder_takes_its_own_files_along_and_no_others() {
        let mut backlog = Backlog::default();
        for path in ["t-1/a", "t-1-0/a", "t-10/a"] {
            backlog.add(path, 0..2 * BLOCK, 2 * BLOCK);
        }
        backlog.forget_folder("t-1");
        assert_eq!(pieces(&mut backlog), ["t-1-0/a 0-2", "t-10/a 0-2"]);
    }

    proptest! {
        /// Else the thread that takes them would never rest.
        #[test]
        fn nothing_is_due_when_no_piece_is_left(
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
