//! The coordinator's state for one transactional id, and the effect of each transition on it.
//!
//! See Kafka's `TransactionMetadata`, and `docs/protocol.md` §5.2 (fields per transition) and §5.3
//! (conditions for completing a transition). Each `prepare_*` method returns the *next* metadata
//! without changing the current one. The next metadata takes effect when its record is persisted.
//!
//! One difference from Kafka is deliberate. With transaction versions 0 and 1, Kafka bumps the
//! epoch in memory before it writes the abort of a fenced transaction, and records a failed write
//! in `hasFailedEpochFence` to avoid a second bump (KAFKA-9666). In Verdict the bump is part of the
//! prepared metadata in every version, so a failed write changes nothing.

use verdict_collections::ChunkSet;

use super::{TxnError, TxnState};
use crate::types::{
    NO_PRODUCER_EPOCH, NO_PRODUCER_ID, ProducerEpoch, ProducerId, TopicPartition, TxnDecision,
};

/// The start timestamp of an id without a transaction.
pub(crate) const NO_TIMESTAMP: i64 = -1;
/// The epoch at which the producer id must be rotated (`isEpochExhausted`).
pub(crate) const EXHAUSTED_EPOCH: ProducerEpoch = ProducerEpoch::MAX - 1;
/// The timeout of a transaction that never times out (two-phase commit).
pub(crate) const NO_TIMEOUT_MS: i32 = i32::MAX;
/// The first transaction version in which every transaction has its own epoch (KIP-890).
pub(crate) const TV2: i16 = 2;

/// A producer id with one of its epochs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProducerIdAndEpoch {
    /// The producer id.
    pub(crate) id: ProducerId,
    /// The producer epoch.
    pub(crate) epoch: ProducerEpoch,
}

impl ProducerIdAndEpoch {
    /// Pairs a producer id with an epoch.
    pub(crate) const fn new(id: ProducerId, epoch: ProducerEpoch) -> Self {
        Self { id, epoch }
    }
}

/// The state of one transactional id.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct TransactionMetadata {
    /// The current producer id.
    pub(crate) producer_id: ProducerId,
    /// The producer id before the last transition.
    pub(crate) previous_producer_id: ProducerId,
    /// The producer id to switch to on completion, or -1 to keep the current one. For a kept
    /// transaction, the producer id of its owner; see [`client`](Self::client).
    pub(crate) next_producer_id: ProducerId,
    /// The current epoch, or -1 if the id's first record has not been written yet.
    pub(crate) producer_epoch: ProducerEpoch,
    /// The owner's epoch for a kept transaction (KIP-939), otherwise -1.
    pub(crate) next_producer_epoch: ProducerEpoch,
    /// The owner's epoch before the last bump, used to recognise retries. Apache Kafka 4.4.0 loses
    /// it on reload (KAFKA-20357).
    pub(crate) last_producer_epoch: ProducerEpoch,
    /// The transaction timeout in milliseconds; `i32::MAX` means no timeout.
    pub(crate) timeout_ms: i32,
    /// The state.
    pub(crate) state: TxnState,
    /// The partitions of the transaction. In a prepared state, only those whose marker is
    /// outstanding.
    pub(crate) partitions: ChunkSet<TopicPartition>,
    /// The wall-clock start time of the last transaction, or -1 if there was none since
    /// InitProducerId.
    pub(crate) start_ms: i64,
    /// The wall-clock time of the last transition.
    pub(crate) last_update_ms: i64,
    /// The transaction version of the last client, 0 or 2; the markers carry it.
    pub(crate) client_version: i16,
    /// Whether the coordinator itself aborted the last transaction.
    pub(crate) aborted_by_coordinator: bool,
    /// Whether a second instance has ever initialized the id, so that a fenced one may still be running.
    pub(crate) was_replaced: bool,
}

impl TransactionMetadata {
    /// Creates the metadata for an id that has no record yet.
    pub(crate) fn new(producer_id: ProducerId, timeout_ms: i32, now_ms: i64) -> Self {
        Self {
            producer_id,
            previous_producer_id: NO_PRODUCER_ID,
            next_producer_id: NO_PRODUCER_ID,
            producer_epoch: NO_PRODUCER_EPOCH,
            next_producer_epoch: NO_PRODUCER_EPOCH,
            last_producer_epoch: NO_PRODUCER_EPOCH,
            timeout_ms,
            state: TxnState::Empty,
            partitions: ChunkSet::new(),
            start_ms: NO_TIMESTAMP,
            last_update_ms: now_ms,
            client_version: 0,
            aborted_by_coordinator: false,
            was_replaced: false,
        }
    }

    /// Returns whether InitProducerId kept the transaction (KIP-939). Its records then use the
    /// current producer id and epoch, and its owner uses the next ones.
    pub(crate) const fn is_kept(&self) -> bool {
        self.next_producer_epoch != NO_PRODUCER_EPOCH
    }

    /// Returns the producer id and epoch that client requests must carry.
    pub(crate) const fn client(&self) -> (ProducerId, ProducerEpoch) {
        if self.is_kept() {
            (self.next_producer_id, self.next_producer_epoch)
        } else {
            (self.producer_id, self.producer_epoch)
        }
    }

    /// Returns whether the owner's epoch is exhausted, so that it needs a new producer id.
    pub(crate) const fn is_exhausted(&self) -> bool {
        self.client().1 >= EXHAUSTED_EPOCH
    }

    /// Returns whether `epoch` is the owner's epoch. No epoch matches before the id's first record
    /// is written, so only InitProducerId can succeed then.
    pub(crate) const fn is_current(&self, epoch: ProducerEpoch) -> bool {
        epoch == self.client().1 && epoch != NO_PRODUCER_EPOCH
    }

    /// Returns whether an external coordinator decides the transaction (KIP-939).
    pub(crate) const fn is_two_phase(&self) -> bool {
        self.timeout_ms == NO_TIMEOUT_MS || self.is_kept()
    }

    /// Checks that the producer id and epoch are the owner's.
    pub(crate) fn check_owner(
        &self,
        producer_id: ProducerId,
        producer_epoch: ProducerEpoch,
    ) -> Result<(), TxnError> {
        if self.client().0 != producer_id {
            Err(self.wrong_producer_id_error(producer_id))
        } else if self.is_current(producer_epoch) {
            Ok(())
        } else {
            Err(TxnError::ProducerFenced)
        }
    }

    /// Returns the error for a producer id that is not the owner's. The original producer id of a
    /// kept transaction belongs to a previous owner, so it is reported as fenced.
    pub(crate) const fn wrong_producer_id_error(&self, producer_id: ProducerId) -> TxnError {
        if self.is_kept() && self.producer_id == producer_id {
            TxnError::ProducerFenced
        } else {
            TxnError::InvalidProducerIdMapping
        }
    }

    /// Returns the time until an open transaction times out, based on its persisted start time and
    /// the wall clock. A start time in the future gives the full timeout.
    pub(crate) fn remaining_timeout_ms(&self, now_ms: i64) -> Option<u64> {
        let age_ms = u64::try_from(now_ms.saturating_sub(self.start_ms)).unwrap_or(0);
        let timeout_ms = u64::try_from(self.timeout_ms).unwrap_or(0);
        let times_out = self.state == TxnState::Ongoing && self.timeout_ms != NO_TIMEOUT_MS;
        times_out.then(|| timeout_ms.saturating_sub(age_ms))
    }

    /// Returns the decision of a prepared transaction.
    pub(crate) const fn decision(&self) -> Option<TxnDecision> {
        match self.state {
            TxnState::PrepareCommit => Some(TxnDecision::Commit),
            TxnState::PrepareAbort => Some(TxnDecision::Abort),
            _ => None,
        }
    }

    /// Returns the next metadata in `state`, with the fields that every transition sets.
    fn next(&self, state: TxnState, now_ms: i64) -> Self {
        state.assert_may_follow(self.state);
        Self {
            state,
            previous_producer_id: self.producer_id,
            last_update_ms: now_ms,
            aborted_by_coordinator: false,
            ..self.clone()
        }
    }

    /// Prepares the InitProducerId transition to Empty, with the given producer id, epoch and last
    /// epoch.
    pub(crate) fn prepare_init(
        &self,
        producer_id: ProducerId,
        epoch: ProducerEpoch,
        last_epoch: ProducerEpoch,
        timeout_ms: i32,
        now_ms: i64,
    ) -> Self {
        // A retry changes nothing, so that further retries are recognised too. Apache Kafka loses
        // the producer id from before the rotation on the first retry.
        let is_retry = (producer_id, epoch) == (self.producer_id, self.producer_epoch);
        Self {
            previous_producer_id: if is_retry {
                self.previous_producer_id
            } else {
                self.producer_id
            },
            producer_id,
            producer_epoch: epoch,
            last_producer_epoch: last_epoch,
            timeout_ms,
            partitions: ChunkSet::new(),
            start_ms: NO_TIMESTAMP,
            ..self.next(TxnState::Empty, now_ms)
        }
    }

    /// Prepares the InitProducerId transition that keeps an open transaction Ongoing under a new
    /// owner. This can remove the transaction's timeout, but never adds one.
    pub(crate) fn prepare_keep(
        &self,
        producer: ProducerIdAndEpoch,
        timeout_ms: i32,
        now_ms: i64,
    ) -> Self {
        let ProducerIdAndEpoch { id: next_producer_id, epoch: next_producer_epoch } = producer;
        let no_timeout = timeout_ms == NO_TIMEOUT_MS;
        Self {
            next_producer_id,
            next_producer_epoch,
            timeout_ms: if no_timeout { NO_TIMEOUT_MS } else { self.timeout_ms },
            ..self.next(TxnState::Ongoing, now_ms)
        }
    }

    /// Prepares the AddPartitionsToTxn transition to Ongoing, adding the given partitions.
    pub(crate) fn prepare_add(
        &self,
        partitions: impl IntoIterator<Item = TopicPartition>,
        client_version: i16,
        now_ms: i64,
    ) -> Self {
        let mut next = self.next(TxnState::Ongoing, now_ms);
        // The timeout runs from the first partition. Otherwise a producer could hold back the last
        // stable offset for longer by adding more partitions.
        if self.state != TxnState::Ongoing {
            next.start_ms = now_ms;
        }
        next.partitions.extend(partitions);
        next.client_version = client_version;
        next
    }

    /// Prepares the decision for EndTxn v0-4, which keeps the epoch.
    pub(crate) fn prepare_end_classic(&self, decision: TxnDecision, now_ms: i64) -> Self {
        Self {
            next_producer_id: NO_PRODUCER_ID,
            client_version: 0,
            ..self.next(prepared_state(decision), now_ms)
        }
    }

    /// Prepares the decision with an epoch bump, for EndTxn v5 and for coordinator aborts under
    /// TV2. `after` is the next producer id and epoch to store in the record: (-1, -1) unless the
    /// epoch is exhausted or the transaction is kept.
    pub(crate) fn prepare_end_bumped(
        &self,
        decision: TxnDecision,
        after: (ProducerId, ProducerEpoch),
        client_version: i16,
        now_ms: i64,
    ) -> Self {
        let empty = self.state != TxnState::Ongoing;
        let mut next = self.next(prepared_state(decision), now_ms);
        // KAFKA-20090: an abort at the maximum epoch succeeds without a bump.
        next.producer_epoch = self.producer_epoch.saturating_add(1);
        (next.next_producer_id, next.next_producer_epoch) = after;
        // These identify a retry after the transaction has completed.
        (next.previous_producer_id, next.last_producer_epoch) = self.client();
        next.client_version = client_version;
        if empty {
            next.partitions = ChunkSet::new();
            next.start_ms = now_ms;
        }
        next
    }

    /// Prepares a coordinator abort of an open transaction, which fences its producer
    /// (`docs/protocol.md` §3.4).
    pub(crate) fn prepare_fence(
        &self,
        after: (ProducerId, ProducerEpoch),
        cluster_version: i16,
        now_ms: i64,
    ) -> Self {
        // The state is PrepareEpochFence only within this call, and then PrepareAbort.
        TxnState::PrepareEpochFence.assert_may_follow(self.state);
        let fenced = Self { state: TxnState::PrepareEpochFence, ..self.clone() };
        // Both branches bump the epoch. Otherwise the producer, unaware of the abort, could open a
        // new transaction with its remaining records and commit only those.
        let mut next = if cluster_version >= TV2 {
            Self {
                // `prepare_end_bumped` resets these two, because it treats every state other than
                // Ongoing as an empty transaction.
                start_ms: self.start_ms,
                partitions: self.partitions.clone(),
                ..fenced.prepare_end_bumped(TxnDecision::Abort, after, cluster_version, now_ms)
            }
        } else {
            Self {
                producer_epoch: self.producer_epoch.saturating_add(1),
                last_producer_epoch: NO_PRODUCER_EPOCH,
                ..fenced.prepare_end_classic(TxnDecision::Abort, now_ms)
            }
        };
        next.aborted_by_coordinator = true;
        next
    }

    /// Prepares the transition to CompleteCommit or CompleteAbort, which follows the markers.
    pub(crate) fn prepare_complete(&self, now_ms: i64) -> Self {
        let state = match self.state {
            TxnState::PrepareCommit => TxnState::CompleteCommit,
            _ => TxnState::CompleteAbort,
        };
        state.assert_may_follow(self.state);
        // The producer id changes only now, because the markers need the id of the records.
        let rotates = self.client_version == TV2 && self.next_producer_id != NO_PRODUCER_ID;
        Self {
            producer_id: if rotates { self.next_producer_id } else { self.producer_id },
            producer_epoch: match (rotates, self.is_kept()) {
                (true, true) => self.next_producer_epoch,
                (true, false) => 0,
                (false, _) => self.producer_epoch,
            },
            // For a kept transaction, this is the producer id that its owner ended it with.
            previous_producer_id: if self.is_kept() {
                self.previous_producer_id
            } else {
                self.producer_id
            },
            next_producer_id: NO_PRODUCER_ID,
            next_producer_epoch: NO_PRODUCER_EPOCH,
            last_producer_epoch: self.last_producer_epoch,
            timeout_ms: self.timeout_ms,
            state,
            partitions: ChunkSet::new(),
            start_ms: self.start_ms,
            last_update_ms: now_ms,
            client_version: self.client_version,
            aborted_by_coordinator: self.aborted_by_coordinator,
            was_replaced: self.was_replaced,
        }
    }

    /// Panics unless `next` is a valid successor of the current metadata (Kafka's
    /// `completeTransitionTo`, `docs/protocol.md` §5.3). Written markers may have removed
    /// partitions from `self` since `next` was prepared.
    pub(crate) fn assert_completes_to(&self, next: &Self) {
        let same_producer = next.producer_id == self.producer_id;
        let bump = i32::from(next.producer_epoch) - i32::from(self.producer_epoch);
        let is_valid = match next.state {
            TxnState::Empty => {
                (if same_producer { (0..=1).contains(&bump) } else { next.producer_epoch == 0 })
                    && next.partitions.is_empty()
                    && next.start_ms == NO_TIMESTAMP
            }
            TxnState::Ongoing => {
                same_producer
                    && bump == 0
                    && (next.timeout_ms == self.timeout_ms || next.is_kept())
                    && next.partitions.is_superset(&self.partitions)
            }
            TxnState::PrepareCommit | TxnState::PrepareAbort => {
                same_producer
                    && (0..=1).contains(&bump)
                    && next.timeout_ms == self.timeout_ms
                    && next.partitions == self.partitions
                    && (next.client_version != TV2 || next.last_producer_epoch == self.client().1)
                    && (next.is_kept() == self.is_kept())
            }
            TxnState::CompleteCommit | TxnState::CompleteAbort => {
                next.timeout_ms == self.timeout_ms
                    && next.start_ms == self.start_ms
                    && next.partitions.is_empty()
                    && ((same_producer && bump == 0)
                        || (self.is_kept()
                            && (next.producer_id, next.producer_epoch) == self.client())
                        || (next.client_version == TV2
                            && next.producer_epoch == 0
                            && next.previous_producer_id == self.producer_id))
            }
            TxnState::Dead | TxnState::PrepareEpochFence => false,
        };
        assert!(is_valid, "protocol 5.3: invalid transition from {self:?} to {next:?}");
    }
}

/// Returns the prepared state for a decision.
pub(crate) const fn prepared_state(decision: TxnDecision) -> TxnState {
    match decision {
        TxnDecision::Commit => TxnState::PrepareCommit,
        TxnDecision::Abort => TxnState::PrepareAbort,
    }
}
