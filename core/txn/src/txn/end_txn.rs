//! EndTxn without an epoch bump (v0-4, `docs/protocol.md` §4.4.1) and with the KIP-890 epoch bump
//! (v5, §4.4.2), and the steps after the decision is persisted (§4.4.3).

use alloc::sync::Arc;

use super::in_flight::{Continuation, EndInitiator};
use super::metadata::{EXHAUSTED_EPOCH, ProducerIdAndEpoch, TV2, TransactionMetadata};
use super::{TransactionalId, TxnCoordinator, TxnError, TxnReply, TxnReplyTo, TxnState};
use super::{TxnProducer, TxnProtocol};
use crate::invariants::impossible;
use crate::mark;
use crate::time::Now;
use crate::types::RequestId;
use crate::types::{NO_PRODUCER_EPOCH, NO_PRODUCER_ID, ProducerEpoch, ProducerId, TxnDecision};

/// No producer id and no epoch.
const NO_PRODUCER: (ProducerId, ProducerEpoch) = (NO_PRODUCER_ID, NO_PRODUCER_EPOCH);

/// The action for an EndTxn request that passed validation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EndTxnAction {
    /// Write the decision.
    Append,
    /// The request is a retry of a completed one, so send the same response.
    Done,
}

impl TxnCoordinator {
    /// Commits or aborts a producer's transaction. The response is a [`TxnReply::EndTxn`]. It is sent once
    /// the decision is persisted, and precedes the markers unless the log is [ordered](Self::set_ordered_log).
    pub fn end(
        &mut self,
        now: Now,
        to: RequestId,
        producer: TxnProducer<'_>,
        decision: TxnDecision,
    ) {
        let TxnProducer { transactional_id, id, epoch, protocol } = producer;
        let (producer, v5) = (ProducerIdAndEpoch::new(id, epoch), protocol == TxnProtocol::V2);
        match self.try_end(now, to, transactional_id, producer, decision, v5) {
            Ok(None) => {}
            Ok(Some(response)) => {
                mark!(TxnEndRetryAnswered);
                let reply = TxnReply::EndTxn(Ok(response));
                self.respond_from_memory(TxnReplyTo::Client(to), transactional_id, reply);
            }
            Err(error) => self.reply(TxnReplyTo::Client(to), TxnReply::EndTxn(Err(error))),
        }
    }

    /// Returns `Ok(None)` if it started an append, whose completion sends the response.
    fn try_end(
        &mut self,
        now: Now,
        to: RequestId,
        transactional_id: &str,
        producer: ProducerIdAndEpoch,
        decision: TxnDecision,
        v5: bool,
    ) -> Result<Option<(ProducerId, ProducerEpoch)>, TxnError> {
        let (partition, entry) = self.lookup_entry(transactional_id)?;
        let pending = entry.pending.is_some();
        let metadata = entry.metadata.clone();
        let action = if v5 {
            validate_end_bumped(&metadata, pending, producer, decision)?
        } else {
            validate_end_classic(&metadata, pending, producer, decision)?
        };
        if action == EndTxnAction::Done {
            return Ok(Some((metadata.producer_id, metadata.producer_epoch)));
        }
        let target = if v5 {
            if !self.allows_tv2(&metadata) {
                mark!(TxnVersionNotEnabled);
                return Err(TxnError::VersionNotEnabled);
            }
            // The producer may abort before its first batch has reached a leader. There is no
            // marker to write, but the bump keeps that batch from opening a transaction later.
            if metadata.state != TxnState::Ongoing {
                mark!(TxnEndEmptyAbort);
            }
            if metadata.producer_epoch == ProducerEpoch::MAX && decision == TxnDecision::Commit {
                // As in Kafka, the epoch cannot be bumped past its maximum, so only an abort is
                // allowed.
                return Err(TxnError::Unknown);
            }
            let after = self.producer_after_end(&metadata)?;
            metadata.prepare_end_bumped(decision, after, TV2, now.wall_ms)
        } else {
            metadata.prepare_end_classic(decision, now.wall_ms)
        };
        let id: TransactionalId = Arc::from(transactional_id);
        self.append_transition(
            partition,
            &id,
            target,
            Continuation::SendMarkers(EndInitiator::Client(to)),
        );
        Ok(None)
    }

    /// Aborts an open transaction on the coordinator's initiative and fences its producer
    /// (`docs/protocol.md` §3.4). The id must have no pending transition.
    pub(super) fn fence(
        &mut self,
        now: Now,
        partition: i32,
        id: &TransactionalId,
        initiator: EndInitiator,
    ) -> Result<(), TxnError> {
        let (_, entry) = self.lookup_entry(id)?;
        let metadata = entry.metadata.clone();
        // A kept transaction has two epochs, which requires the TV2 record fields.
        let level = if metadata.is_kept() { TV2 } else { self.config.transaction_version };
        let after = if level >= TV2 { self.producer_after_end(&metadata)? } else { NO_PRODUCER };
        let target = metadata.prepare_fence(after, level, now.wall_ms);
        self.append_transition(partition, id, target, Continuation::SendMarkers(initiator));
        Ok(())
    }

    /// Returns the next producer id and epoch to store in the decision record: a new producer id if
    /// the epoch is exhausted, or (-1, -1) for the same id at the next epoch.
    ///
    /// For a kept transaction both are always explicit, and the epoch is bumped again so that a
    /// late EndTxn with the previous epoch cannot end the next transaction.
    fn producer_after_end(
        &mut self,
        metadata: &TransactionMetadata,
    ) -> Result<(ProducerId, ProducerEpoch), TxnError> {
        match (metadata.is_exhausted(), metadata.is_kept()) {
            (true, kept) => {
                mark!(TxnPidRotated);
                // Epoch 32767 is reserved for the markers. If producer 7 commits at 32766, its
                // markers carry (7, 32767) and it continues as, say, (8, 0). The decision record
                // stores the new id, because the producer can receive it before the completion
                // record is durable, and a reloaded coordinator must complete with the same id.
                Ok((self.take_producer_id()?, if kept { 0 } else { NO_PRODUCER_EPOCH }))
            }
            (false, true) => {
                let (producer_id, epoch) = metadata.client();
                Ok((producer_id, epoch + 1))
            }
            (false, false) => Ok(NO_PRODUCER),
        }
    }

    /// Returns whether a TV2 request may change this id.
    ///
    /// Below transaction.version 2, this requires an open TV2 transaction that started before the
    /// downgrade, and version 0 cannot store it at all (Kafka leaves the id stuck in that case). A
    /// kept transaction is always allowed, because a prepared transaction must be able to commit or
    /// abort.
    pub(super) fn allows_tv2(&self, metadata: &TransactionMetadata) -> bool {
        let level = self.config.transaction_version;
        level >= TV2
            || metadata.is_kept()
            || (level == 1 && metadata.state == TxnState::Ongoing && metadata.client_version == TV2)
    }

    /// Sends the response and then the markers, once the decision is durable (`docs/protocol.md`
    /// §4.4.3). The other rows of that table cannot occur, because the pending transition blocked
    /// all requests and the epochs were already checked.
    pub(super) fn decision_persisted(
        &mut self,
        now: Now,
        partition: i32,
        id: &TransactionalId,
        initiator: EndInitiator,
    ) {
        let Some(entry) = self.shards.get(&partition).and_then(|shard| shard.get(id)) else {
            return impossible("the transactional id has no entry");
        };
        mark!(TxnPreparePersisted);
        let complete = entry.metadata.prepare_complete(now.wall_ms);
        match initiator {
            EndInitiator::Client(to) => {
                let producer = (complete.producer_id, complete.producer_epoch);
                self.reply(TxnReplyTo::Client(to), TxnReply::EndTxn(Ok(producer)));
            }
            EndInitiator::Fence(to) => {
                // The new instance gets no epoch until the abort is complete, so it must retry. If
                // the old instance had epoch 4, the markers carry 5 and the retry gets 6.
                let retry_reply = TxnReply::InitProducerId(Err(TxnError::ConcurrentTransactions));
                self.reply(TxnReplyTo::Client(to), retry_reply);
            }
            EndInitiator::Sweep => mark!(TxnTimeoutAbort),
        }
        self.send_markers(partition, id, complete);
    }
}

/// Validates an EndTxn v0-4 request (`docs/protocol.md` §4.4.1 rows 4 to 7).
pub(crate) fn validate_end_classic(
    metadata: &TransactionMetadata,
    pending: bool,
    producer: ProducerIdAndEpoch,
    decision: TxnDecision,
) -> Result<EndTxnAction, TxnError> {
    let ProducerIdAndEpoch { id: producer_id, epoch: producer_epoch } = producer;
    use TxnDecision::{Abort, Commit};
    metadata.check_owner(producer_id, producer_epoch)?;
    if metadata.is_kept() {
        // Only EndTxn v5 can end a kept transaction: without a bump, its two epochs are
        // indistinguishable.
        return Err(TxnError::ProducerFenced);
    }
    if pending {
        return Err(TxnError::ConcurrentTransactions);
    }
    match (metadata.state, decision) {
        // All transactions of a classic producer share one epoch, so only the state reveals a
        // retry. A retry that arrives in the next transaction looks like a new request here, and
        // the caller must filter it out (`docs/manual/protections.md`).
        (TxnState::Ongoing, _) => Ok(EndTxnAction::Append),
        (TxnState::CompleteCommit, Commit) | (TxnState::CompleteAbort, Abort) => {
            Ok(EndTxnAction::Done)
        }
        (TxnState::PrepareCommit, Commit) | (TxnState::PrepareAbort, Abort) => {
            Err(TxnError::ConcurrentTransactions)
        }
        (
            TxnState::Empty
            | TxnState::PrepareCommit
            | TxnState::PrepareAbort
            | TxnState::CompleteCommit
            | TxnState::CompleteAbort,
            _,
        ) => Err(TxnError::InvalidTxnState),
        (TxnState::Dead | TxnState::PrepareEpochFence, _) => Err(TxnError::Unknown),
    }
}

/// Validates an EndTxn v5 request (`docs/protocol.md` §4.4.2 rows 4 to 7).
pub(crate) fn validate_end_bumped(
    metadata: &TransactionMetadata,
    pending: bool,
    producer: ProducerIdAndEpoch,
    decision: TxnDecision,
) -> Result<EndTxnAction, TxnError> {
    let ProducerIdAndEpoch { id: producer_id, epoch: producer_epoch } = producer;
    use TxnDecision::{Abort, Commit};
    // This precedes the producer checks, because the producer can be ahead of the metadata. After a
    // rotation it already has its new id, while the metadata keeps the old one until the completion
    // record is durable. The checks below would return a fatal error to it.
    if pending {
        return Err(TxnError::ConcurrentTransactions);
    }
    let (owner_id, owner_epoch) = metadata.client();
    // A commit by (7, 32766) leaves the metadata at, say, (8, 0). If the response is lost, the
    // retry still carries producer id 7, and must succeed so that the producer learns its new id.
    let overflow_retry = metadata.previous_producer_id == producer_id
        && producer_epoch == EXHAUSTED_EPOCH
        && owner_epoch == 0
        && !metadata.is_kept();
    if owner_id != producer_id && !overflow_retry {
        return Err(metadata.wrong_producer_id_error(producer_id));
    }
    let same = metadata.is_current(producer_epoch);
    // The previous epoch indicates a retry only if the last EndTxn bumped the epoch. If a legacy
    // producer (EndTxn v0 to v4) ended the transaction, it indicates a fenced producer. Kafka 4.4.0
    // returns the live producer's epoch to it, and their sequences then collide.
    let bump_retry =
        metadata.client_version >= 2 && i32::from(owner_epoch) == i32::from(producer_epoch) + 1;
    let retry = bump_retry || overflow_retry;
    // Suppose that a commit at epoch 4 has bumped the epoch to 5. Another EndTxn then means:
    //
    //   state           epoch 4                     epoch 5
    //   CompleteCommit  a retry                     the end of an empty transaction
    //   Ongoing         a late copy, to be fenced   the end of the next transaction
    //
    // Accepting the late copy would commit the next transaction with only some of its records.
    let valid = match metadata.state {
        TxnState::Ongoing | TxnState::Empty => same,
        TxnState::PrepareCommit | TxnState::PrepareAbort => bump_retry,
        TxnState::CompleteCommit | TxnState::CompleteAbort => retry || same,
        TxnState::Dead | TxnState::PrepareEpochFence => return Err(TxnError::Unknown),
    };
    if !valid {
        return Err(TxnError::ProducerFenced);
    }
    match (metadata.state, decision) {
        (TxnState::Ongoing, _) | (TxnState::Empty, Abort) => Ok(EndTxnAction::Append),
        (TxnState::CompleteCommit, Commit) | (TxnState::CompleteAbort, Abort) if retry => {
            Ok(EndTxnAction::Done)
        }
        (TxnState::CompleteCommit | TxnState::CompleteAbort, Abort) if !retry => {
            Ok(EndTxnAction::Append)
        }
        (TxnState::PrepareCommit, Commit) | (TxnState::PrepareAbort, Abort) => {
            Err(TxnError::ConcurrentTransactions)
        }
        // KAFKA-20785: the coordinator aborted this transaction, so the producer is fenced. Kafka
        // 4.4.0 returns INVALID_TXN_STATE, which clients treat as a client bug.
        (TxnState::CompleteAbort | TxnState::PrepareAbort, Commit)
            if bump_retry && metadata.aborted_by_coordinator =>
        {
            mark!(TxnEndCommitAfterTimeout);
            Err(TxnError::ProducerFenced)
        }
        _ => Err(TxnError::InvalidTxnState),
    }
}
