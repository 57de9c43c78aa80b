//! Verification of a transaction before its first write to a partition (KIP-890, `docs/protocol.md`
//! §7.2, §7.6).
//!
//! A leader that has no open transaction for the producer checks with the coordinator before it
//! appends. The result is valid only if the producer's state has not changed in the meantime, which
//! the verification guard detects. An abort marker that arrives in between removes the guard, so a
//! late write cannot open a hanging transaction.

use verdict_collections::ChunkMap;

use crate::mark;
use crate::types::{ProducerEpoch, ProducerId};

/// A token that identifies one verification. It is unique within one run of the partition's leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct VerificationGuard(pub u64);

/// Whether a write must be verified with the coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum VerificationRequirement {
    /// The transaction is already open on this partition, or verification is disabled.
    NotNeeded,
    /// The caller must verify with the coordinator and then append with this guard.
    Needed(VerificationGuard),
}

/// An in-flight verification (`VerificationStateEntry`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct VerificationState {
    /// The guard that the append must present.
    pub(super) guard: VerificationGuard,
    /// The start time, in ms.
    pub(super) created_ms: i64,
    /// The lowest base sequence of the requests that wait for it.
    pub(super) lowest_sequence: i32,
    /// The producer epoch of those requests.
    pub(super) producer_epoch: ProducerEpoch,
    /// Whether all of them came from transaction version 2 clients.
    pub(super) supports_epoch_bump: bool,
    /// The highest epoch whose marker has arrived since. The guard is valid only for later epochs.
    pub(super) ended_epoch: Option<ProducerEpoch>,
}

/// The in-flight verifications, one per producer.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct InFlightVerifications {
    states: ChunkMap<ProducerId, VerificationState>,
    first_guard: VerificationGuard,
    next_guard: u64,
}

impl InFlightVerifications {
    /// Creates an empty set. Guards are unique across leader epochs.
    pub(super) const fn new(leader_epoch: i32) -> Self {
        let next_guard = (leader_epoch.cast_unsigned() as u64) << 32;
        Self { states: ChunkMap::new(), first_guard: VerificationGuard(next_guard), next_guard }
    }

    pub(super) fn is_from_earlier_leader(&self, guard: VerificationGuard) -> bool {
        guard < self.first_guard
    }

    pub(super) fn get(&self, producer_id: ProducerId) -> Option<&VerificationState> {
        self.states.get(&producer_id)
    }

    pub(super) fn remove(&mut self, producer_id: ProducerId) -> Option<VerificationState> {
        self.states.remove(&producer_id)
    }

    /// Restores a verification that a failed append removed, unless a newer one has started.
    pub(super) fn restore(&mut self, producer_id: ProducerId, state: VerificationState) {
        self.states.entry(producer_id).or_insert(state);
    }

    /// Starts a verification, or joins the one in flight.
    ///
    /// `supports_epoch_bump` is updated along with the epoch, whereas Apache Kafka 4.4.0 keeps the
    /// first request's value. Otherwise, when a legacy producer joins the verification of an
    /// earlier TV2 producer, its own abort marker mistakes the verification for that of the next
    /// TV2 transaction, and its late write is appended after the marker.
    pub(super) fn begin(
        &mut self,
        now_ms: i64,
        producer_id: ProducerId,
        producer_epoch: ProducerEpoch,
        base_sequence: i32,
        supports_epoch_bump: bool,
    ) -> VerificationGuard {
        if let Some(state) = self.states.get_mut(&producer_id) {
            mark!(VerificationJoined);
            if producer_epoch > state.producer_epoch {
                state.producer_epoch = producer_epoch;
                state.lowest_sequence = base_sequence;
                state.supports_epoch_bump = supports_epoch_bump;
            } else if producer_epoch == state.producer_epoch {
                state.lowest_sequence = state.lowest_sequence.min(base_sequence);
                state.supports_epoch_bump &= supports_epoch_bump;
            }
            return state.guard;
        }
        let guard = VerificationGuard(self.next_guard);
        self.next_guard = self.next_guard.wrapping_add(1);
        let state = VerificationState {
            guard,
            created_ms: now_ms,
            lowest_sequence: base_sequence,
            producer_epoch,
            supports_epoch_bump,
            ended_epoch: None,
        };
        self.states.insert(producer_id, state);
        guard
    }

    /// Removes the producer's verification when a marker arrives, unless it belongs to the next
    /// transaction: a TV2 marker carries the epoch that the next transaction uses
    /// (`docs/protocol.md` §6.4).
    pub(super) fn remove_for_marker(
        &mut self,
        producer_id: ProducerId,
        marker_epoch: ProducerEpoch,
    ) -> Option<VerificationState> {
        let state = self.states.get(&producer_id)?;
        if state.supports_epoch_bump && state.producer_epoch == marker_epoch {
            mark!(VerificationKeptByMarker);
            return None;
        }
        mark!(VerificationEndedByMarker);
        self.states.remove(&producer_id)
    }

    /// Ends a verification only up to a marker's epoch, if a later epoch waits for it. Returns whether
    /// it did.
    ///
    /// Apache Kafka 4.4.0 removes it. A marker that was sent twice then fails the first batch of the
    /// producer's next instance with INVALID_TXN_STATE.
    pub(super) fn keep_for_later_epoch(
        &mut self,
        producer_id: ProducerId,
        marker_epoch: ProducerEpoch,
    ) -> bool {
        let state = self.states.get_mut(&producer_id);
        let Some(state) = state.filter(|state| marker_epoch < state.producer_epoch) else {
            return false;
        };
        state.ended_epoch = state.ended_epoch.max(Some(marker_epoch));
        true
    }

    /// Removes expired verifications.
    pub(super) fn expire(&mut self, now_ms: i64, expiration_ms: i64) {
        self.states.retain(|_, state| now_ms.saturating_sub(state.created_ms) < expiration_ms);
    }
}
