//! Models the states that a power loss may leave with `durability=os`: the state after any turn
//! since the last durable checkpoint.

use alloc::vec::Vec;

use super::world::{Change, State, apply};
use crate::io::{FileOp, FileResult};
use crate::store::files;

/// The states that recovery may find.
#[derive(Debug)]
pub(super) struct Power {
    states: Vec<State>,
    /// Index of the state that the checkpoint in progress makes durable.
    begun: usize,
    /// A checkpoint file has been renamed into place, but the rename is not durable yet.
    named: bool,
    /// Power was lost, and recovery has not been checked yet.
    is_lost: bool,
}

impl Default for Power {
    /// Creates the model for an empty disk.
    fn default() -> Self {
        Self { states: alloc::vec![State::new()], begun: 0, named: false, is_lost: false }
    }
}

impl Power {
    /// Resets the model to a recovered, durable state.
    pub(super) fn found(&mut self, state: &State) {
        *self = Self { states: alloc::vec![state.clone()], ..Self::default() };
    }

    pub(super) fn persisted(&mut self, state: &State) {
        self.states.push(state.clone());
    }

    /// Records turns that failed after `state`. Their data may survive a power loss that loses the
    /// writes over it.
    pub(super) fn failed(&mut self, state: &State, turns: &[Vec<Change>]) {
        let mut state = state.clone();
        for turn in turns {
            apply(&mut state, turn);
            self.states.push(state.clone());
        }
    }

    /// Records a crash of the process or of the machine, which aborts any checkpoint.
    pub(super) const fn died(&mut self, with_machine: bool) {
        self.is_lost |= with_machine;
        (self.begun, self.named) = (0, false);
    }

    /// Records that a checkpoint of `state` begins.
    pub(super) fn checkpoint(&mut self, state: &State) {
        if self.is_lost {
            // The checkpoint is of the recovered state, which is not known yet.
            return;
        }
        let last = self.states.iter().rposition(|known| known == state);
        (self.begun, self.named) = (last.unwrap_or(0), false);
    }

    /// Records a completed operation, which may make a checkpoint durable.
    pub(super) fn done(&mut self, op: &FileOp, result: &FileResult) {
        match op {
            FileOp::Rename { target, .. } if files::CHECKPOINTS.contains(&target.as_str()) => {
                self.named |= result.is_ok();
            }
            FileOp::SyncFolder { folder }
                if folder.as_str().is_empty() && self.named && result.is_ok() =>
            {
                self.states.drain(..core::mem::take(&mut self.begun));
                self.named = false;
            }
            _ => {}
        }
    }

    /// Returns the states that recovery may find besides the last persisted one. Empty if only the
    /// process crashed.
    pub(super) fn left(&self) -> &[State] {
        if self.is_lost { &self.states } else { &[] }
    }
}
