//! InitProducerId (`docs/protocol.md` §3.1 row 4, §3.2, §3.3), including the two-phase commit of
//! KIP-939.
//!
//! # Two-phase commit
//!
//! * With `enable_2pc`, transactions have no timeout. This is stored as `i32::MAX` ms.
//! * `keep_prepared` leaves an open transaction open; it is then called *kept*. It retains the
//!   producer id and epoch of its records. The new producer instance becomes its *owner*, the only
//!   instance that can end it, and gets the next epoch, which fences the previous instance. One
//!   record stores both (`next_producer_id` and `next_producer_epoch` identify the owner). Each
//!   further `keep_prepared` bumps the owner's epoch again, and EndTxn v5 ends the transaction.
//! * Without `keep_prepared`, an open transaction is aborted, even a kept one. This lets an
//!   administrator abort a transaction whose external coordinator is permanently gone.
//!
//! Apache Kafka 4.4.0 rejects `keep_prepared` with UNSUPPORTED_VERSION. This module follows the
//! KIP.

use super::in_flight::{Continuation, EndInitiator};
use super::metadata::{
    EXHAUSTED_EPOCH, NO_TIMEOUT_MS, ProducerIdAndEpoch, TV2, TransactionMetadata,
};
use super::{TransactionalId, TxnCoordinator, TxnError, TxnReply, TxnReplyTo, TxnState};
use crate::mark;
use crate::time::Now;
use crate::types::RequestId;
use crate::types::{NO_PRODUCER_EPOCH, NO_PRODUCER_ID, ProducerEpoch, ProducerId};

/// The parameters of an InitProducerId request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct InitProducerId {
    /// The transactional id; `None` for a producer that is only idempotent.
    pub transactional_id: Option<TransactionalId>,
    /// The transaction timeout in milliseconds.
    pub timeout_ms: i32,
    /// The producer's current id, or -1.
    pub producer_id: ProducerId,
    /// The producer's current epoch, or -1.
    pub producer_epoch: ProducerEpoch,
    /// KIP-939: an external coordinator ends the transaction, and it never times out.
    pub enable_2pc: bool,
    /// KIP-939: leave an open transaction open and become its owner.
    pub keep_prepared: bool,
}

/// The result of a successful InitProducerId request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct InitProducerIdResult {
    /// The producer id to use.
    pub producer_id: ProducerId,
    /// The producer epoch to use.
    pub producer_epoch: ProducerEpoch,
    /// The producer id and epoch of a kept transaction's records, by which the external coordinator
    /// identifies it. `None` if no transaction was open.
    pub ongoing: Option<(ProducerId, ProducerEpoch)>,
}

/// The validated options of an InitProducerId request.
#[derive(Clone, Copy)]
struct InitOptions {
    /// The producer id and epoch that the client wants to resume from.
    expected: Option<ProducerIdAndEpoch>,
    timeout_ms: i32,
    keep: bool,
}

impl TxnCoordinator {
    /// Assigns a producer id and epoch. The response is a [`TxnReply::InitProducerId`], sent once
    /// the record is persisted.
    pub fn init_producer_id(&mut self, now: Now, to: RequestId, request: InitProducerId) {
        match self.try_init(now, to, request) {
            Ok(None) => {}
            Ok(Some(producer_id)) => {
                let fresh = InitProducerIdResult { producer_id, producer_epoch: 0, ongoing: None };
                self.reply(TxnReplyTo::Client(to), TxnReply::InitProducerId(Ok(fresh)));
            }
            Err(error) => {
                self.reply(TxnReplyTo::Client(to), TxnReply::InitProducerId(Err(error)));
            }
        }
        self.schedule_sweeps(now);
    }

    /// Returns `Ok(None)` if it started an append, whose completion sends the response.
    fn try_init(
        &mut self,
        now: Now,
        to: RequestId,
        request: InitProducerId,
    ) -> Result<Option<ProducerId>, TxnError> {
        let expected = match (request.producer_id, request.producer_epoch) {
            (NO_PRODUCER_ID, NO_PRODUCER_EPOCH) => None,
            (NO_PRODUCER_ID, _) | (_, NO_PRODUCER_EPOCH) => return Err(TxnError::InvalidRequest),
            (id, epoch) => Some(ProducerIdAndEpoch::new(id, epoch)),
        };
        // A producer that is only idempotent has no earlier instance to fence, so an unused
        // producer id suffices and the transaction log needs no record.
        let Some(id) = request.transactional_id else {
            return self.take_producer_id().map(Some);
        };
        if id.is_empty() {
            return Err(TxnError::InvalidRequest);
        }
        if request.enable_2pc && !self.config.two_phase_commit {
            return Err(TxnError::TwoPhaseCommitDisabled);
        }
        if request.keep_prepared {
            self.check_keep(expected)?;
        }
        let timeout_ms = if request.enable_2pc {
            NO_TIMEOUT_MS
        } else if (1..=self.config.max_timeout_ms).contains(&request.timeout_ms) {
            request.timeout_ms
        } else {
            return Err(TxnError::InvalidTransactionTimeout);
        };
        let (partition, shard) = self.active_shard(&id)?;
        if shard.get(&id).is_none() {
            let mut metadata =
                TransactionMetadata::new(self.take_producer_id()?, timeout_ms, now.wall_ms);
            // The entry starts one epoch early, normally at -1, so that the ordinary bump in
            // `init_known` writes its first record.
            metadata.producer_epoch = self.first_epoch - 1;
            if let Some(shard) = self.shards.get_mut(&partition) {
                shard.put(now, &id, metadata);
            }
        }
        let options = InitOptions { expected, timeout_ms, keep: request.keep_prepared };
        self.init_known(now, to, &id, options).map(|()| None)
    }

    /// Checks the preconditions of `keep_prepared`. Only a new instance may keep a transaction, so
    /// the request must have no producer id. TV2 is required because only EndTxn v5 can end a kept
    /// transaction.
    fn check_keep(&self, expected: Option<ProducerIdAndEpoch>) -> Result<(), TxnError> {
        if expected.is_some() {
            Err(TxnError::InvalidRequest)
        } else if self.config.transaction_version < TV2 {
            mark!(TxnVersionNotEnabled);
            Err(TxnError::VersionNotEnabled)
        } else {
            Ok(())
        }
    }

    /// Handles the request according to the id's current state (`docs/protocol.md` §3.3). On
    /// success, an append is in flight and its completion sends the response.
    fn init_known(
        &mut self,
        now: Now,
        to: RequestId,
        id: &TransactionalId,
        options: InitOptions,
    ) -> Result<(), TxnError> {
        let (partition, entry) = self.lookup_entry(id)?;
        if entry.pending.is_some() {
            return Err(TxnError::ConcurrentTransactions);
        }
        let mut metadata = entry.metadata.clone();
        // Only an entry that has no record yet lacks a previous producer id and has the epoch before the first.
        let is_new = metadata.previous_producer_id == NO_PRODUCER_ID
            && metadata.producer_epoch == self.first_epoch - 1;
        metadata.was_replaced |= options.expected.is_none() && !is_new;
        if options.expected.is_some_and(|producer| !may_resume(&metadata, producer)) {
            return Err(TxnError::ProducerFenced);
        }
        match metadata.state {
            // The decision is final, but markers may be missing. Moving to Empty would drop the
            // partitions that still need one, and their transactions would stay open.
            TxnState::PrepareCommit | TxnState::PrepareAbort => {
                Err(TxnError::ConcurrentTransactions)
            }
            TxnState::Ongoing if options.keep => {
                mark!(TxnInitKeepsOpen);
                let owner = self.next_owner(&metadata)?;
                let target = metadata.prepare_keep(owner, options.timeout_ms, now.wall_ms);
                self.append_transition(partition, id, target, Continuation::RespondInit(to));
                Ok(())
            }
            TxnState::Ongoing => {
                mark!(TxnInitFencesOpen);
                tracing::info!(target: "verdict_core::txn::init_producer_id", transactional_id = %id, "a new producer fences the previous one and aborts its open transaction");
                self.fence(now, partition, id, EndInitiator::Fence(to))
            }
            TxnState::Empty | TxnState::CompleteCommit | TxnState::CompleteAbort => {
                let (producer_id, (epoch, last_epoch)) =
                    self.next_producer(&metadata, options.expected)?;
                let target = metadata.prepare_init(
                    producer_id,
                    epoch,
                    last_epoch,
                    options.timeout_ms,
                    now.wall_ms,
                );
                self.append_transition(partition, id, target, Continuation::RespondInit(to));
                Ok(())
            }
            TxnState::Dead | TxnState::PrepareEpochFence => Err(TxnError::Unknown),
        }
    }

    /// Returns the next producer id, epoch and last epoch when no transaction is open.
    fn next_producer(
        &mut self,
        metadata: &TransactionMetadata,
        expected: Option<ProducerIdAndEpoch>,
    ) -> Result<(ProducerId, (ProducerEpoch, ProducerEpoch)), TxnError> {
        let epoch = metadata.producer_epoch;
        // A producer never gets epoch 32767, because the coordinator needs one more epoch to fence
        // it. A request with an outdated epoch must not rotate the id, which would fence the
        // current producer.
        let rotates =
            metadata.is_exhausted() && expected.is_none_or(|expected| expected.epoch == epoch);
        if rotates {
            mark!(TxnPidRotated);
            let last = if expected.is_some() { epoch } else { NO_PRODUCER_EPOCH };
            Ok((self.take_producer_id()?, (0, last)))
        } else {
            Ok((metadata.producer_id, increment_epoch(metadata, expected)?))
        }
    }

    /// Returns the producer id and epoch for the next owner of an open transaction.
    fn next_owner(
        &mut self,
        metadata: &TransactionMetadata,
    ) -> Result<ProducerIdAndEpoch, TxnError> {
        if metadata.is_exhausted() {
            mark!(TxnPidRotated);
            Ok(ProducerIdAndEpoch::new(self.take_producer_id()?, 0))
        } else {
            let (producer_id, epoch) = metadata.client();
            Ok(ProducerIdAndEpoch::new(producer_id, epoch + 1))
        }
    }
}

/// Returns whether a client may resume from the given producer id and epoch (`docs/protocol.md`
/// §3.3 row 2). For an open two-phase transaction, only the owner may. Apache Kafka accepts any
/// epoch of the producer id, which would let a fenced instance abort a prepared transaction.
fn may_resume(metadata: &TransactionMetadata, producer: ProducerIdAndEpoch) -> bool {
    let ProducerIdAndEpoch { id: producer_id, epoch } = producer;
    if metadata.state == TxnState::Ongoing && metadata.is_two_phase() {
        return metadata.client() == (producer_id, epoch);
    }
    metadata.producer_epoch == NO_PRODUCER_EPOCH
        || producer_id == metadata.producer_id
        || (producer_id == metadata.previous_producer_id && epoch >= EXHAUSTED_EPOCH)
}

/// Returns the next epoch and last epoch (Kafka's `prepareIncrementProducerEpoch`).
fn increment_epoch(
    metadata: &TransactionMetadata,
    expected: Option<ProducerIdAndEpoch>,
) -> Result<(ProducerEpoch, ProducerEpoch), TxnError> {
    let epoch = metadata.producer_epoch;
    if metadata.is_exhausted() {
        return Err(TxnError::Unknown);
    }
    match expected {
        // A new instance. Clearing the last epoch keeps the instance that it replaces from being
        // treated as a retry below, which would give both the same epoch.
        None => Ok((epoch + 1, NO_PRODUCER_EPOCH)),
        // The id has no record, for example because it expired while the producer was idle.
        Some(_) if epoch == NO_PRODUCER_EPOCH => Ok((0, NO_PRODUCER_EPOCH)),
        // A running producer bumps its own epoch after an error (KIP-360). A request with epoch 4
        // stores (5, 4). If the response is lost, the retry matches the last epoch and also gets 5.
        Some(expected) if expected.epoch == epoch => Ok((epoch + 1, epoch)),
        Some(expected) if expected.epoch == metadata.last_producer_epoch => {
            mark!(TxnInitRetryAnswered);
            Ok((epoch, metadata.last_producer_epoch))
        }
        Some(_) => Err(TxnError::ProducerFenced),
    }
}
