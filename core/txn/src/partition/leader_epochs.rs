//! The start offset of each leader epoch of a partition (KIP-101, `LeaderEpochFileCache`).

use alloc::vec::Vec;

use crate::types::Offset;

/// Leader epochs with their first offsets, both ascending.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct LeaderEpochCache {
    entries: Vec<(i32, Offset)>,
}

impl LeaderEpochCache {
    pub(super) fn entries(&self) -> &[(i32, Offset)] {
        &self.entries
    }

    /// Records that `epoch` starts at `start`, and removes earlier epochs that have no records.
    /// Does nothing unless `epoch` is newer than all known epochs.
    pub(super) fn assign(&mut self, epoch: i32, start: Offset) {
        if epoch < 0 || self.entries.last().is_some_and(|last| last.0 >= epoch) {
            return;
        }
        while self.entries.last().is_some_and(|last| last.1 >= start) {
            self.entries.pop();
        }
        self.entries.push((epoch, start));
    }

    /// Removes the epochs that ended at or below `log_start`, and moves the start of the first
    /// remaining epoch up to it.
    pub(super) fn truncate_below(&mut self, log_start: Offset) {
        let removed = self.entries.partition_point(|entry| entry.1 <= log_start).saturating_sub(1);
        self.entries.drain(..removed);
        if let Some(first) = self.entries.first_mut() {
            first.1 = first.1.max(log_start);
        }
    }

    /// Returns the largest epoch not above `epoch` and its end offset, or (-1, -1) if unknown.
    pub(super) fn end_of(&self, epoch: i32, log_end: Offset) -> (i32, Offset) {
        if self.entries.last().is_some_and(|last| last.0 == epoch) {
            return (epoch, log_end);
        }
        let above = self.entries.partition_point(|entry| entry.0 <= epoch);
        let Some(next) = self.entries.get(above).filter(|_| epoch != -1) else {
            return (-1, -1);
        };
        let floor = above.checked_sub(1).and_then(|below| self.entries.get(below));
        (floor.map_or(epoch, |floor| floor.0), next.1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn epoch_ends_at_start_of_next_epoch() {
        let mut epochs = LeaderEpochCache::default();
        for (epoch, start) in [(1, 0), (2, 0), (4, 10), (3, 12), (7, 20)] {
            epochs.assign(epoch, start);
        }
        assert_eq!(epochs.entries(), [(2, 0), (4, 10), (7, 20)]);
        for (requested, expected) in [
            (-1, (-1, -1)),
            (-2, (-2, 0)),
            (1, (1, 0)),
            (2, (2, 10)),
            (3, (2, 10)),
            (4, (4, 20)),
            (6, (4, 20)),
            (7, (7, 25)),
            (8, (-1, -1)),
        ] {
            assert_eq!(epochs.end_of(requested, 25), expected, "epoch {requested}");
        }
    }

    #[test]
    fn epoch_containing_log_start_is_kept() {
        let mut epochs = LeaderEpochCache::default();
        for (epoch, start) in [(1, 0), (2, 10), (3, 20)] {
            epochs.assign(epoch, start);
        }
        epochs.truncate_below(15);
        assert_eq!(epochs.entries(), [(2, 15), (3, 20)]);
    }
}
