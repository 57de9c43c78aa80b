//! Finds the last deleted offset that had a record for `read_committed` consumers.
//!
//! A consumer that has read everything is still behind the markers and aborted records at the end of
//! the log, so a log start offset above its position does not show that it has lost anything. The log
//! cannot be read after its deletion. The partition therefore keeps the latest ranges without such records.

use alloc::vec::Vec;
use core::ops::Range;

use crate::types::{Offset, ProducerId, TxnDecision};

/// The end of the log matters most, because a group that is further behind has lost records anyway.
const GAPS_MAX: usize = 16;

/// What a batch contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum BatchContent {
    Records,
    TransactionalRecords(ProducerId),
    Marker(ProducerId, TxnDecision),
}

/// Offsets that a `read_committed` consumer does not receive, or not yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Gap {
    offsets: Range<Offset>,
    /// The producer whose open transaction has these offsets.
    open: Option<ProducerId>,
}

impl Gap {
    /// Extends this gap if the other continues it.
    fn absorb(&mut self, next: &Self) -> bool {
        let continues = self.open == next.open && self.offsets.end == next.offsets.start;
        if continues {
            self.offsets.end = next.offsets.end;
        }
        continues
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct DeletedRecords {
    /// The offsets that `gaps` describes. Those outside a gap have visible records.
    known: Range<Offset>,
    gaps: Vec<Gap>,
    /// The number of gaps of open transactions. They are usually the last ones.
    open_gaps: usize,
    last: Option<Offset>,
}

impl DeletedRecords {
    /// Starts with a log of which only these offsets are known.
    pub(super) const fn new(log: Range<Offset>) -> Self {
        let last = if log.start == 0 { Some(-1) } else { None };
        Self { known: log.end..log.end, gaps: Vec::new(), open_gaps: 0, last }
    }

    pub(super) const fn last(&self) -> Option<Offset> {
        self.last
    }

    /// Adds the next persisted batch.
    #[inline]
    pub(super) fn append(&mut self, last_offset: Offset, content: BatchContent) {
        let offsets = self.known.end..last_offset + 1;
        self.known.end = offsets.end;
        match content {
            BatchContent::Records => {}
            BatchContent::TransactionalRecords(id) => self.add_gap(Gap { offsets, open: Some(id) }),
            BatchContent::Marker(id, decision) => {
                self.end_transaction(id, decision);
                self.add_gap(Gap { offsets, open: None });
            }
        }
    }

    #[inline(never)]
    fn add_gap(&mut self, gap: Gap) {
        if self.gaps.last_mut().is_some_and(|last| last.absorb(&gap)) {
            return;
        }
        if self.gaps.len() == GAPS_MAX {
            let oldest = self.gaps.remove(0);
            self.known.start = oldest.offsets.end;
            self.open_gaps -= usize::from(oldest.open.is_some());
        }
        self.open_gaps += usize::from(gap.open.is_some());
        self.gaps.push(gap);
    }

    #[inline(never)]
    fn end_transaction(&mut self, id: ProducerId, decision: TxnDecision) {
        let mut index = self.gaps.len();
        let mut unvisited = self.open_gaps;
        while unvisited > 0 {
            index -= 1;
            let gap = &mut self.gaps[index];
            unvisited -= usize::from(gap.open.is_some());
            if gap.open.take_if(|open| *open == id).is_some() {
                self.open_gaps -= 1;
                if decision == TxnDecision::Commit {
                    self.gaps.remove(index);
                }
            }
        }
        if decision == TxnDecision::Abort {
            self.gaps.dedup_by(|next, gap| gap.open.is_none() && gap.absorb(next));
        }
    }

    /// Records the deletion of these offsets at the start of the log.
    pub(super) fn delete(&mut self, deleted: Range<Offset>) {
        let mut end = deleted.end;
        let mut is_decided = true;
        for gap in self.gaps.iter().rev() {
            if end > deleted.start && gap.offsets.contains(&(end - 1)) {
                is_decided &= gap.open.is_none();
                end = gap.offsets.start;
            }
        }
        if !is_decided {
            self.last = None;
        } else if end > deleted.start {
            self.last = self.known.contains(&(end - 1)).then_some(end - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Returns whether the offset has a visible record, or `None` if its transaction is open.
    fn is_visible(log: &[BatchContent], offset: usize) -> Option<bool> {
        match log[offset] {
            BatchContent::Records => Some(true),
            BatchContent::Marker(..) => Some(false),
            BatchContent::TransactionalRecords(id) => {
                log[offset..].iter().find_map(|it| match it {
                    BatchContent::Marker(of, decision) if *of == id => {
                        Some(*decision == TxnDecision::Commit)
                    }
                    _ => None,
                })
            }
        }
    }

    fn contents() -> impl Strategy<Value = BatchContent> {
        prop_oneof![
            Just(BatchContent::Records),
            (0..3_i64).prop_map(BatchContent::TransactionalRecords),
            (0..3_i64).prop_map(|id| BatchContent::Marker(id, TxnDecision::Commit)),
            (0..3_i64).prop_map(|id| BatchContent::Marker(id, TxnDecision::Abort)),
        ]
    }

    proptest! {
        #[test]
        fn last_deleted_record_is_right_or_unknown(
            steps in prop::collection::vec((contents(), prop::option::weighted(0.1, 1..30_usize)), 0..120),
            unseen in 0..4_usize,
        ) {
            let mut log = alloc::vec![BatchContent::TransactionalRecords(0); unseen];
            let mut start = 0;
            let mut records = DeletedRecords::new(0..unseen as Offset);
            for (content, deleted) in steps {
                records.append(log.len() as Offset, content);
                log.push(content);
                if let Some(count) = deleted {
                    let end = log.len().min(start + count);
                    records.delete(start as Offset..end as Offset);
                    start = end;
                }
                let last = (0..start).rev().find(|offset| is_visible(&log, *offset) != Some(false));
                let expected = last.map_or(-1, |offset| offset as Offset);
                prop_assert!(records.last().is_none_or(|it| it == expected), "{records:?}");
            }
        }
    }

    #[test]
    fn record_before_many_aborted_transactions_stays_known() {
        let mut records = DeletedRecords::new(0..0);
        records.append(4, BatchContent::Records);
        for first in (5..1_005).step_by(10) {
            records.append(first + 8, BatchContent::TransactionalRecords(7));
            records.append(first + 9, BatchContent::Marker(7, TxnDecision::Abort));
        }
        records.delete(0..500);
        records.delete(500..1_005);
        assert_eq!(records.last(), Some(4));
    }
}
