//! A log's remote files, which are stored outside its directory and read in place.
//!
//! They begin at the start of the log and may overlap its local segments. A segment that they cover
//! completely is only a cached copy and may be evicted.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::io::RemoteFile;
use crate::types::Offset;

/// Number of read positions remembered per log, so this many consumers can continue without a scan.
const READ_POSITIONS_MAX: usize = 256;

/// The remote files of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct RemoteSegments {
    /// In ascending order, without gaps.
    pub(crate) files: VecDeque<RemoteFile>,
    /// The highest end offset of any remote file so far.
    pub(crate) end: Offset,
    /// Below this offset the remote files were compacted, but the local segments were not.
    pub(crate) holes_end: Offset,
    /// The log's leader epochs with their start offsets.
    pub(crate) leader_epochs: Vec<(i32, Offset)>,
    /// Where recent reads ended: the file's base offset, the offset after a batch, and its
    /// position. A reader that continues there needs no index.
    read_positions: VecDeque<(Offset, Offset, u64)>,
}

impl RemoteSegments {
    /// Adds files, replacing those that cover the same offsets. Returns whether any were replaced.
    pub(crate) fn insert(&mut self, new: &[RemoteFile]) -> bool {
        let (Some(first), Some(last)) = (new.first(), new.last()) else { return false };
        let [from, to] = [first.base, last.end].map(|end| self.below(end));
        let after = self.files.split_off(to);
        self.files.truncate(from);
        self.files.extend(new.iter().cloned().chain(after));
        self.read_positions.retain(|(base, ..)| !(first.base..last.end).contains(base));
        from < to
    }

    /// Returns the number of files that end at or before `offset`.
    fn below(&self, offset: Offset) -> usize {
        self.files.partition_point(|file| file.end <= offset)
    }

    pub(crate) fn forget_below(&mut self, offset: Offset) {
        self.files.drain(..self.below(offset));
    }

    /// Returns the file that contains `offset`.
    pub(crate) fn file_of(&self, offset: Offset) -> Option<&RemoteFile> {
        self.files.get(self.below(offset))
    }

    /// Returns the position of a batch at or before the one that contains `offset`, in the file
    /// with this base offset.
    pub(crate) fn position_for(&self, base: Offset, offset: Offset) -> u64 {
        let before = self.read_positions.iter().filter(|(of, at, _)| *of == base && *at <= offset);
        before.map(|(.., position)| *position).max().unwrap_or(0)
    }

    /// Returns whether the position of `offset` in the file with this base offset is known.
    pub(crate) fn knows_position(&self, base: Offset, offset: Offset) -> bool {
        offset <= base || self.read_positions.iter().any(|(of, at, _)| (*of, *at) == (base, offset))
    }

    pub(crate) fn remember(&mut self, base: Offset, offset: Offset, position: u64) {
        self.read_positions.truncate(READ_POSITIONS_MAX - 1);
        self.read_positions.push_front((base, offset, position));
    }

    /// Returns the number of bytes below `offset`. The share of the file that contains it is
    /// estimated.
    pub(crate) fn bytes_below(&self, offset: Offset) -> u64 {
        let share = |file: &RemoteFile| {
            let below = file.end.min(offset).abs_diff(file.base);
            file.bytes.saturating_mul(below) / file.end.abs_diff(file.base).max(1)
        };
        self.files.iter().take_while(|file| file.base < offset).map(share).sum()
    }
}
