//! The stored state of a share partition, and the operations on it.

use alloc::vec::Vec;
use core::ops::Range;

use super::ShareError;
use super::ranges::RangeMap;
use crate::types::Offset;

/// The state of a record that is not acquired. The numbers are persisted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeliveryState {
    Available = 0,
    Acknowledged = 2,
    /// The record must still be written to the dead-letter queue.
    Archiving = 3,
    Archived = 4,
}

impl DeliveryState {
    /// Returns whether the start offset may pass the record.
    pub(super) const fn is_final(self) -> bool {
        matches!(self, Self::Acknowledged | Self::Archived)
    }

    /// Returns a number that never decreases for a record.
    const fn progress(self) -> u8 {
        match self {
            Self::Available => 0,
            Self::Archiving => 1,
            Self::Acknowledged | Self::Archived => 2,
        }
    }
}

/// Consecutive records with the same state and delivery count.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StateBatch {
    pub(crate) offsets: Range<Offset>,
    pub(crate) state: DeliveryState,
    pub(crate) count: i16,
}

impl StateBatch {
    /// Validates the fields of a batch in a request or a record.
    pub(crate) fn from_fields(first: Offset, last: Offset, state: i8, count: i16) -> Option<Self> {
        let state = match state {
            // An acquisition does not survive its leader.
            0 | 1 => DeliveryState::Available,
            2 => DeliveryState::Acknowledged,
            3 => DeliveryState::Archiving,
            4 => DeliveryState::Archived,
            _ => return None,
        };
        let offsets = first..last.checked_add(1)?;
        (0 <= first && first <= last && count >= 0).then_some(Self { offsets, state, count })
    }
}

/// A change that the leader of a share partition stores.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StateUpdate {
    pub(crate) leader_epoch: i32,
    /// The new start offset, or -1 to keep it.
    pub(crate) start: Offset,
    /// The number of records from the start offset on that need no further delivery. It is -1 if it is
    /// unknown, and [`StateUpdate::UNCOUNTED`] if the coordinator must count them.
    pub(crate) complete: i32,
    pub(crate) batches: Vec<StateBatch>,
}

/// A request to the share coordinator about one share partition. An epoch of -1 is not checked.
#[derive(Clone, Debug)]
pub(crate) enum StateOperation {
    /// Replaces any state that has a lower epoch.
    Initialize {
        state_epoch: i32,
        start: Offset,
    },
    /// Like `Initialize`, but keeps existing state. The group epoch may grow between two attempts,
    /// so the epoch does not tell a late attempt from a reset of the offset.
    Create {
        state_epoch: i32,
        start: Offset,
    },
    Read {
        leader_epoch: i32,
    },
    Write {
        state_epoch: i32,
        /// The [`ShareState::created_ms`] of the writer's copy, if it knows that.
        created_ms: Option<i64>,
        update: StateUpdate,
    },
    Summarize,
    Delete,
    /// Writes the whole state again, so that the older records can be deleted.
    Snapshot,
}

/// The stored state of a share partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ShareState {
    /// Increases when the group's offset is set. This fences the leader's copy of the state.
    pub(crate) state_epoch: i32,
    /// The time of the initialization. It distinguishes the states of a deleted group and of a new one
    /// with the same name, whose epochs start again.
    pub(crate) created_ms: i64,
    pub(crate) leader_epoch: i32,
    /// The first offset that may need a delivery, or -1 until the leader has chosen it.
    pub(crate) start: Offset,
    pub(crate) complete: i32,
    ranges: RangeMap<(DeliveryState, i16)>,
}

impl StateUpdate {
    /// Apache Kafka's leaders never send this value.
    pub(super) const UNCOUNTED: i32 = -2;
}

impl ShareState {
    pub(crate) fn new(state_epoch: i32, start: Offset) -> Self {
        let complete = if start < 0 { -1 } else { 0 };
        Self {
            state_epoch,
            created_ms: 0,
            leader_epoch: 0,
            start,
            complete,
            ranges: RangeMap::default(),
        }
    }

    pub(crate) fn batches(&self) -> impl Iterator<Item = StateBatch> {
        self.ranges.iter().map(|(offsets, &(state, count))| StateBatch { offsets, state, count })
    }

    pub(super) fn apply(&mut self, update: &StateUpdate) {
        if update.leader_epoch != -1 {
            self.leader_epoch = update.leader_epoch;
        }
        if update.start != -1 {
            self.start = update.start;
        }
        self.complete = update.complete;
        for batch in &update.batches {
            self.ranges.set(batch.offsets.clone(), (batch.state, batch.count));
        }
        self.ranges.remove_below(self.start);
    }

    pub(super) const fn check_epochs(
        &self,
        state_epoch: i32,
        leader_epoch: i32,
    ) -> Result<(), ShareError> {
        if leader_epoch != -1 && leader_epoch < self.leader_epoch {
            return Err(ShareError::FencedLeaderEpoch);
        }
        if state_epoch != -1 && state_epoch < self.state_epoch {
            return Err(ShareError::FencedStateEpoch);
        }
        Ok(())
    }

    /// Removes the parts of an update that a newer one has overtaken. Writes can arrive out of order,
    /// and a late release must not make an accepted record available again. Also counts the complete
    /// records, unless the update has their number.
    pub(super) fn effective(&self, mut update: StateUpdate) -> StateUpdate {
        if update.start < self.start {
            update.start = self.start;
        }
        for batch in core::mem::take(&mut update.batches) {
            for (offsets, stored) in self.ranges.split(batch.offsets.clone()) {
                let is_outdated = stored.is_some_and(|&(state, count)| {
                    batch.state.progress() < state.progress() && batch.count <= count
                });
                if !is_outdated {
                    update.batches.push(StateBatch { offsets, ..batch.clone() });
                }
            }
        }
        if update.complete == StateUpdate::UNCOUNTED {
            let mut after = self.clone();
            after.apply(&update);
            let complete = after.batches().filter(|it| it.state != DeliveryState::Available);
            let complete = complete
                .fold(0_i64, |sum, it| sum.saturating_add(it.offsets.end - it.offsets.start));
            update.complete = i32::try_from(complete).unwrap_or(i32::MAX);
        }
        update
    }
}
