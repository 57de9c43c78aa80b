//! Checks that the batches of a log have contiguous offsets.
//!
//! The CRC does not cover the base offset, because the leader assigns it after the producer has
//! computed the CRC. A corrupt base offset can only be detected by comparing neighbouring batches.

use super::BatchHeader;
use crate::types::Offset;

/// Tracks the offset at which the next batch of a file may start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[doc(hidden)]
pub struct ContinuityCheck {
    next: Offset,
    is_exact: bool,
    holes_end: Offset,
    end: Offset,
}

impl ContinuityCheck {
    /// Creates a check for batches from `first` up to `end` (exclusive). Unless `exact` is set, the
    /// first batch may start after `first`. Gaps from compaction are allowed only below
    /// `holes_end`.
    #[doc(hidden)]
    pub const fn new(first: Offset, exact: bool, holes_end: Offset, end: Offset) -> Self {
        Self { next: first, is_exact: exact, holes_end, end }
    }

    /// Returns whether `batch` is a valid next batch, and advances past it.
    #[doc(hidden)]
    pub fn accepts(&mut self, batch: &BatchHeader) -> bool {
        let is_next = batch.base_offset == self.next;
        let may_be_later = !self.is_exact || self.next < self.holes_end;
        let fits = (is_next || (may_be_later && batch.base_offset > self.next))
            && batch.last_offset() >= batch.base_offset
            && batch.last_offset() < self.end;
        (self.next, self.is_exact) = (batch.last_offset().saturating_add(1), true);
        fits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(base_offset: Offset, records: i32) -> BatchHeader {
        let empty = BatchHeader::decode(&[0; BatchHeader::LENGTH]).unwrap();
        BatchHeader { base_offset, last_offset_delta: records - 1, ..empty }
    }

    #[test]
    fn batches_must_be_contiguous_and_below_end_offset() {
        let check = ContinuityCheck::new(5, true, 0, 10);
        let accepts = |batches: &[BatchHeader]| {
            let mut check = check;
            batches.iter().map(|batch| check.accepts(batch)).collect::<alloc::vec::Vec<_>>()
        };
        assert_eq!(accepts(&[batch(5, 2), batch(7, 3)]), [true, true]);
        assert_eq!(accepts(&[batch(5, 2), batch(8, 1)]), [true, false], "gap");
        assert_eq!(
            accepts(&[batch(5, 2), batch(6, 1)]),
            [true, false],
            "overlaps the previous batch"
        );
        assert_eq!(accepts(&[batch(5, 6)]), [false], "beyond the end offset");
        assert_eq!(accepts(&[batch(6, 1)]), [false], "does not start at the file's base offset");
        assert_eq!(accepts(&[batch(i64::MAX, 2)]), [false]);
    }

    #[test]
    fn gaps_are_allowed_in_cleaned_range_and_at_inexact_start() {
        let mut check = ContinuityCheck::new(0, true, 6, 10);
        assert!(check.accepts(&batch(2, 1)), "gap");
        assert!(check.accepts(&batch(5, 2)), "another");
        assert!(!check.accepts(&batch(8, 1)), "gap after the cleaned range");
        let mut check = ContinuityCheck::new(0, false, 0, 10);
        assert!(check.accepts(&batch(4, 1)), "inexact start offset");
        assert!(!check.accepts(&batch(6, 1)));
    }
}
