//! The actions that wait for turns to be persisted on the local disk.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use super::OnPersisted;
use crate::outstanding::OutstandingWork;
use crate::store::TurnId;

#[derive(Clone, Debug)]
pub(super) struct ClosedTurn {
    pub(super) id: TurnId,
    pub(super) waiting: Vec<OnPersisted>,
    /// Whether it was closed with nothing but the batches of Produce requests.
    is_mergeable: bool,
}

/// The open turn, and the closed turns that are not yet persisted.
#[derive(Clone, Debug, Default)]
pub(crate) struct TurnQueue {
    /// Actions that wait for the appends of the open turn.
    open_turn: Vec<OnPersisted>,
    /// Actions that wait for closed turns that are not yet persisted, oldest first.
    unpersisted: VecDeque<ClosedTurn>,
}

impl TurnQueue {
    /// Registers an action to run when the open turn is persisted.
    pub(crate) fn when_persisted(&mut self, action: OnPersisted) {
        self.open_turn.push(action);
    }

    pub(super) fn take_open(&mut self) -> Vec<OnPersisted> {
        core::mem::take(&mut self.open_turn)
    }

    pub(crate) fn reserve(&mut self, actions: usize) {
        self.open_turn.reserve(actions);
    }

    pub(super) fn close(&mut self, id: TurnId, is_mergeable: bool) {
        let waiting = self.take_open();
        self.unpersisted.push_back(ClosedTurn { id, waiting, is_mergeable });
    }

    pub(super) const fn has_open_actions(&self) -> bool {
        !self.open_turn.is_empty()
    }

    /// Returns whether the open turn has nothing but the batches of Produce requests.
    pub(super) fn has_only_batches(&self) -> bool {
        self.has_open_actions()
            && self.open_turn.iter().all(|action| {
                matches!(action, OnPersisted::HighWatermark { .. } | OnPersisted::Part { .. })
            })
    }

    pub(super) fn newest_mergeable(&self) -> Option<TurnId> {
        self.unpersisted.back().filter(|turn| turn.is_mergeable).map(|turn| turn.id)
    }

    /// Returns whether a single turn is unpersisted, with nothing but the batches of Produce requests.
    pub(super) fn is_one_mergeable_turn(&self) -> bool {
        self.unpersisted.len() == 1 && self.newest_mergeable().is_some()
    }

    pub(super) fn merge_open(&mut self) {
        let newest = self.unpersisted.back_mut().expect("the store has extended a turn");
        verdict_collections::append_to_batch(&mut newest.waiting, &mut self.open_turn);
    }

    pub(super) fn oldest(&self) -> Option<TurnId> {
        self.unpersisted.front().map(|turn| turn.id)
    }

    pub(super) fn newest(&self) -> Option<TurnId> {
        self.unpersisted.back().map(|turn| turn.id)
    }

    /// Returns the actions that wait for the newest closed turn.
    pub(super) fn newest_waiting(&mut self) -> Option<&mut Vec<OnPersisted>> {
        self.unpersisted.back_mut().map(|turn| &mut turn.waiting)
    }

    /// Removes the oldest closed turn, unless it follows `through`.
    pub(super) fn pop_persisted(&mut self, through: TurnId) -> Option<ClosedTurn> {
        if self.oldest()? <= through { self.unpersisted.pop_front() } else { None }
    }

    /// Removes the newest closed turn, unless it precedes `from`.
    pub(super) fn pop_failed(&mut self, from: TurnId) -> Option<ClosedTurn> {
        if self.newest()? >= from { self.unpersisted.pop_back() } else { None }
    }

    pub(super) fn closed_actions(&self) -> impl Iterator<Item = &OnPersisted> {
        self.unpersisted.iter().flat_map(|turn| &turn.waiting)
    }

    pub(super) fn all_actions(&self) -> impl Iterator<Item = &OnPersisted> {
        self.closed_actions().chain(&self.open_turn)
    }

    /// Returns the actions of each turn, from the oldest to the open one.
    pub(super) fn waiting_mut(&mut self) -> impl Iterator<Item = &mut Vec<OnPersisted>> {
        self.unpersisted.iter_mut().map(|turn| &mut turn.waiting).chain([&mut self.open_turn])
    }

    pub(super) fn count_outstanding(&self, work: &mut OutstandingWork) {
        work.add("unpersisted turns", self.unpersisted.len() + self.open_turn.len());
    }

    pub(super) fn check_invariants(&self) {
        assert!(self.open_turn.is_empty(), "actions wait for a turn that has not ended");
        assert!(
            self.unpersisted.iter().is_sorted_by(|a, b| a.id <= b.id),
            "turns are out of order"
        );
    }
}
