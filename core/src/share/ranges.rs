//! A map from ranges of offsets to values.

use alloc::vec::Vec;
use core::ops::Range;

use verdict_collections::ChunkMap;

use crate::types::Offset;

/// Disjoint ranges with their values. Adjacent ranges with equal values are merged, so the size does
/// not depend on the number of offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RangeMap<T> {
    /// The start and the value of each range, by its end.
    by_end: ChunkMap<Offset, (Offset, T)>,
}

impl<T> Default for RangeMap<T> {
    fn default() -> Self {
        Self { by_end: ChunkMap::new() }
    }
}

impl<T: Clone + PartialEq> RangeMap<T> {
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Range<Offset>, &T)> {
        self.by_end.iter().map(|(end, (start, value))| (*start..*end, value))
    }

    /// Returns the end of the last range.
    pub(super) fn end(&self) -> Option<Offset> {
        self.by_end.last_key_value().map(|(end, _)| *end)
    }

    /// Divides `within` into its ranges and the gaps between them, which have no value.
    pub(super) fn split(
        &self,
        within: Range<Offset>,
    ) -> impl Iterator<Item = (Range<Offset>, Option<&T>)> {
        let mut at = within.start;
        core::iter::from_fn(move || {
            if at >= within.end {
                return None;
            }
            let (end, value) = match self.by_end.range(at + 1..).next() {
                Some((end, (start, value))) if *start <= at => (*end, Some(value)),
                Some((_, (start, _))) => (*start, None),
                None => (within.end, None),
            };
            let start = at;
            at = end.min(within.end);
            Some((start..at, value))
        })
    }

    /// Sets the value of a range, in place of what it overlaps.
    pub(super) fn set(&mut self, range: Range<Offset>, value: T) {
        let mut start = range.start;
        let mut end = range.end;
        if start >= end {
            return;
        }
        // This includes the adjacent ranges, which are merged if they have the same value.
        let touched = self.by_end.range(start..).take_while(|(_, (from, _))| *from <= range.end);
        for to in touched.map(|(to, _)| *to).collect::<Vec<_>>() {
            let Some((from, old)) = self.by_end.remove(&to) else { continue };
            if old == value {
                start = start.min(from);
                end = end.max(to);
                continue;
            }
            if from < range.start {
                self.by_end.insert(range.start, (from, old.clone()));
            }
            if to > range.end {
                self.by_end.insert(to, (range.end, old));
            }
        }
        self.by_end.insert(end, (start, value));
    }

    pub(super) fn remove_below(&mut self, offset: Offset) {
        while let Some(mut first) = self.by_end.first_entry() {
            if *first.key() > offset {
                let (start, _) = first.get_mut();
                *start = offset.max(*start);
                return;
            }
            first.remove();
        }
    }
}
