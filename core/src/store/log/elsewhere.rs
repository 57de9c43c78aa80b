//! What a log has outside its folder: files that somebody else keeps, which are read where they are.
//!
//! They begin where the log does and may reach into its segments. So a segment is a copy as soon as they
//! reach behind it, and may go.

use alloc::collections::VecDeque;

use crate::file::Elsewhere;
use crate::types::Offset;

/// Places that are remembered of one log: so many readers can read on without a search.
const PLACES_MAX: usize = 256;

/// The files of a log that are elsewhere.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Away {
    /// Ascending, without gaps.
    pub(crate) files: VecDeque<Elsewhere>,
    /// The offset behind all that ever were.
    pub(crate) end: Offset,
    /// They were compacted below this offset, and the segments were not.
    pub(crate) holes_end: Offset,
    /// Where reads have ended: the file's base, the offset behind a batch, and its position. These
    /// files have no index.
    places: VecDeque<(Offset, Offset, u64)>,
}

impl Away {
    /// Takes files in place of those with the same offsets; whether there were any.
    pub(crate) fn take(&mut self, new: &[Elsewhere]) -> bool {
        let (Some(first), Some(last)) = (new.first(), new.last()) else { return false };
        let [from, to] = [first.base, last.end].map(|end| self.below(end));
        let behind = self.files.split_off(to);
        self.files.truncate(from);
        self.files.extend(new.iter().cloned().chain(behind));
        self.places.retain(|(base, ..)| !(first.base..last.end).contains(base));
        from < to
    }

    /// How many files end at an offset or before it.
    fn below(&self, offset: Offset) -> usize {
        self.files.partition_point(|file| file.end <= offset)
    }

    pub(crate) fn forget_below(&mut self, offset: Offset) {
        self.files.drain(..self.below(offset));
    }

    /// The file that has an offset.
    pub(crate) fn file_of(&self, offset: Offset) -> Option<&Elsewhere> {
        self.files.get(self.below(offset))
    }

    /// The position of a batch at or before the one that holds `offset`, in the file of this base.
    pub(crate) fn position_for(&self, base: Offset, offset: Offset) -> u64 {
        let before = self.places.iter().filter(|(of, at, _)| *of == base && *at <= offset);
        before.map(|(.., position)| *position).max().unwrap_or(0)
    }

    pub(crate) fn remember(&mut self, base: Offset, offset: Offset, position: u64) {
        self.places.truncate(PLACES_MAX - 1);
        self.places.push_front((base, offset, position));
    }

    /// Bytes below an offset. Of the file that it lies in they are estimated.
    pub(crate) fn bytes_below(&self, offset: Offset) -> u64 {
        let share = |file: &Elsewhere| {
            let below = file.end.min(offset).abs_diff(file.base);
            file.bytes.saturating_mul(below) / file.end.abs_diff(file.base).max(1)
        };
        self.files.iter().take_while(|file| file.base < offset).map(share).sum()
    }
}
