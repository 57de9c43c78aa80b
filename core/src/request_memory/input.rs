//! The input of one class: the frames that are arriving, and the decoded requests that wait.
//!
//! The largest holder does not count against the budget, and can always grow. Partial frames therefore cannot
//! block each other, and a frame may be larger than the budget. The others get memory in their order of arrival.

use alloc::collections::{BTreeMap, BTreeSet};

use super::ChargeId;

/// A request's position in the order of arrival, and its id.
pub(super) type Holder = (u64, ChargeId);

#[derive(Clone, Debug, Default)]
pub(super) struct InputAccount {
    budget: usize,
    total: usize,
    by_size: BTreeSet<(usize, Holder)>,
    /// What each waiting request holds, and what it wants to hold.
    waiting: BTreeMap<Holder, (usize, usize)>,
}

impl InputAccount {
    pub(super) fn new(budget: usize) -> Self {
        Self { budget, ..Self::default() }
    }

    /// Returns whether a request can grow from `held` to `wanted` now. Otherwise it waits.
    pub(super) fn request(&mut self, holder: Holder, held: usize, wanted: usize) -> bool {
        let is_first = self.waiting.first_key_value().is_none_or(|(first, _)| holder <= *first);
        let is_granted = wanted <= held
            || self.largest() == Some(holder)
            || (is_first && self.fits(held, wanted));
        if !is_granted {
            self.waiting.insert(holder, (held, wanted));
        }
        is_granted
    }

    /// Records what a request holds, even beyond the budget, and ends its wait.
    pub(super) fn set(&mut self, holder: Holder, held: usize, bytes: usize) {
        self.waiting.remove(&holder);
        self.by_size.remove(&(held, holder));
        if bytes > 0 {
            self.by_size.insert((bytes, holder));
        }
        self.total = self.total - held + bytes;
    }

    /// Returns a waiting request that can grow now, and what it wants to hold.
    pub(super) fn next_ready(&self) -> Option<(ChargeId, usize)> {
        let first = self.waiting.first_key_value()?;
        let ((_, id), (_, wanted)) = Some(first)
            .filter(|(_, (held, wanted))| self.fits(*held, *wanted))
            .or_else(|| self.waiting.get_key_value(&self.largest()?))?;
        Some((*id, *wanted))
    }

    /// Returns the memory that the waiting requests wait for, or `None` if none waits.
    pub(super) fn awaited_bytes(&self) -> Option<usize> {
        let held: usize = self.waiting.values().map(|(held, _)| held).sum();
        (!self.waiting.is_empty()).then(|| self.total - held)
    }

    pub(super) fn is_waiting(&self, holder: Holder) -> bool {
        self.waiting.contains_key(&holder)
    }

    fn largest(&self) -> Option<Holder> {
        self.by_size.last().map(|(_, holder)| *holder)
    }

    fn fits(&self, held: usize, wanted: usize) -> bool {
        let largest = self.by_size.last().map_or(0, |(bytes, _)| *bytes).max(wanted);
        self.total - held + wanted - largest <= self.budget
    }
}
