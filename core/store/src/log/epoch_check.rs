//! Finds the batches whose leader epoch has changed, which the CRC of a batch does not cover.
//!
//! The log's list of leader epochs has a checksum, so it also gives the correct value.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;

use super::block::LogBatch;
use super::walk::SegmentPart;
use crate::io::FilePath;
use crate::types::Offset;

/// The position of the leader epoch in a batch.
const EPOCH_POSITION: u64 = 12;

/// A batch whose leader epoch is not the one in which it was written.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ChangedEpoch {
    /// The position of the epoch in the segment.
    pub position: u64,
    pub offsets: Range<Offset>,
    found: i32,
    pub expected: i32,
}

impl ChangedEpoch {
    /// Describes the batch for [`Damage::problem`](crate::damage::Damage::problem).
    pub fn problem(&self, path: &FilePath) -> String {
        let Self { found, expected, .. } = self;
        let position = path.object_range().map_or(0, |range| range.position) + self.position;
        format!("has leader epoch {found} instead of {expected} at byte {position}")
    }
}

/// The comparison of a segment's batches with the leader epochs of their log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct EpochCheck {
    /// The epochs with their start offsets, and (next field) the offset up to which they are complete.
    epochs: Vec<(i32, Offset)>,
    end: Offset,
    position: u64,
    /// The epoch of the previous batch if it is unexpected, and the number of adjacent batches with it.
    unexpected: Option<(i32, u64)>,
    changed: Vec<ChangedEpoch>,
}

impl EpochCheck {
    pub fn new(epochs: &[(i32, Offset)], end: Offset) -> Self {
        Self { epochs: epochs.to_vec(), end, ..Self::default() }
    }

    /// Returns the same check for another walk over the segment.
    pub(crate) fn restarted(&self) -> Self {
        Self::new(&self.epochs, self.end)
    }

    /// Returns the findings, which are final at the end of the segment.
    pub fn changed(&self) -> &[ChangedEpoch] {
        &self.changed
    }

    /// Processes the next part of the segment.
    pub fn visit(&mut self, part: &SegmentPart) {
        let batch = match part {
            SegmentPart::Batch(batch) => batch,
            SegmentPart::Damaged(range) => return self.position = range.bytes.end,
        };
        let position = self.position + EPOCH_POSITION;
        self.position += batch.size();
        let found = batch.header.partition_leader_epoch;
        let Some(expected) = self.contradicting_epoch(batch) else { return self.unexpected = None };
        match &mut self.unexpected {
            // Adjacent batches confirm each other. The list of an imported log can be incomplete, and
            // no list can describe epochs that decrease.
            Some((epoch, count)) if *epoch == found => {
                *count += 1;
                if *count == 2 {
                    self.changed.pop();
                }
            }
            other => {
                *other = Some((found, 1));
                let offsets = batch.header.base_offset..batch.end();
                self.changed.push(ChangedEpoch { position, offsets, found, expected });
            }
        }
    }

    /// Returns the epoch that the list has for a batch, if the batch cannot have been written with its own.
    fn contradicting_epoch(&self, batch: &LogBatch) -> Option<i32> {
        let found = batch.header.partition_leader_epoch;
        // The list begins at the log start offset, which can be within a batch.
        let begun = self.epochs.partition_point(|(_, start)| *start < batch.end());
        let (expected, _) = *self.epochs[..begun].last().filter(|_| batch.end() <= self.end)?;
        // A repair writes batches without an epoch, or with that of the batch before the lost offsets.
        let may_be_filler = || {
            batch.header.record_count == 0
                || batch.marker().is_some_and(|(_, coordinator_epoch)| coordinator_epoch == 0)
        };
        let is_possible =
            found == expected || found == -1 || ((0..expected).contains(&found) && may_be_filler());
        (!is_possible).then_some(expected)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::batch_at;

    /// Returns the offsets that are reported in a log whose epoch 2 begins at offset 1, and epoch 5 at
    /// offset 4. The list is complete up to offset 7.
    fn reported(batches: impl IntoIterator<Item = LogBatch>) -> Vec<Offset> {
        let mut check = EpochCheck::new(&[(2, 1), (5, 4)], 7);
        batches.into_iter().for_each(|batch| check.visit(&SegmentPart::Batch(batch)));
        check.changed().iter().map(|it| it.offsets.start).collect()
    }

    fn in_epoch(mut batch: LogBatch, epoch: i32) -> LogBatch {
        batch.header.partition_leader_epoch = epoch;
        batch
    }

    fn log(epochs: [i32; 8]) -> impl Iterator<Item = LogBatch> {
        (0..).zip(epochs).map(|(offset, epoch)| in_epoch(batch_at(offset, 1, b"x", 0), epoch))
    }

    #[test]
    fn every_flipped_bit_is_found() {
        for (at, bit) in (1..7).flat_map(|at| (0..32).map(move |bit| (at, bit))) {
            let mut epochs = [2, 2, 2, 2, 5, 5, 5, 5];
            epochs[at] ^= 1 << bit;
            assert_eq!(reported(log(epochs)), [at as Offset], "{epochs:?}");
        }
    }

    #[test]
    fn batch_with_the_epoch_of_its_neighbour_is_found() {
        assert_eq!(reported(log([2, 2, 2, 5, 5, 5, 5, 5])), [3]);
    }

    #[test]
    fn offsets_outside_the_list_are_not_checked() {
        assert_eq!(reported(log([0, 2, 2, 2, 5, 5, 5, 9])), [0; 0]);
    }

    #[test]
    fn epoch_that_an_imported_list_lacks_is_accepted() {
        assert_eq!(reported(log([2, 2, 3, 3, 5, 5, 5, 5])), [0; 0]);
    }

    #[test]
    fn fillers_of_a_repair_are_accepted() {
        let filler = |offsets| LogBatch::empty_at(offsets, 0);
        assert_eq!(reported([filler(1..2), in_epoch(filler(2..6), 2)]), [0; 0]);
    }
}
